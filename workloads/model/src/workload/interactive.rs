//! Interactive transactions: a client program that lists a workload's name runs each of its operations whole.

use checker::history::Value;

use super::random_steps::{Transactions, Write};
use super::scan::{self, Groups, SCAN_TXN};
use super::{Load, LoadOptions, Say, Workload, bank, in_vain, scalar};
use crate::generator::Invocation;
use crate::system::{Outcome, System};

/// How a program's error starts if a healthy system rolled the transaction back.
const ABORTED: &str = "aborted";

impl Workload {
    /// Whether a client program can list this workload among its operations.
    pub(crate) fn can_be_interactive(&self) -> bool {
        matches!(self.name, "list-append" | "rw-register" | "bank")
    }

    /// Whether the client program of `system` lists this workload.
    pub fn is_interactive(&self, system: &System) -> bool {
        self.can_be_interactive() && system.operation.contains_key(self.name)
            || self.name == "scan" && system.operation.contains_key(SCAN_TXN)
    }

    /// The load to run on `system`.
    pub fn load_for(&self, system: &System, options: &LoadOptions) -> Box<dyn Load> {
        match (self.name, self.is_interactive(system)) {
            ("list-append", true) => Box::new(Transactions::interactive(options, Write::Append)),
            ("rw-register", true) => Box::new(Transactions::interactive(options, Write::Set)),
            ("scan", _) => Box::new(Groups::new(options, Some(system))),
            _ => (self.load)(options),
        }
    }

    /// The request that must succeed before the load starts. It may be repeated, and is not part of the history.
    pub fn preparation(&self, system: &System) -> Option<Invocation> {
        (self.name == "bank" && self.is_interactive(system)).then(bank::open)
    }
}

/// Sends the operation as it is, except that keys are numbers, and verifies the form of the response.
pub(super) fn speak(workload: &Workload, invocation: &Invocation, answers: &[Outcome]) -> Say {
    let steps = invocation.value.as_list().unwrap_or_default();
    Say::Over(match (answers.last(), invocation.f) {
        (None | Some(Outcome::Ok { .. }), _) if workload.name == "scan" => {
            return scan::speak(invocation, answers);
        }
        (None, "txn") => {
            let steps = steps.iter().filter_map(numbered).collect();
            return Say::Ask(Invocation::new("txn", "", Value::List(steps)));
        }
        (None, _) => return Say::Ask(invocation.clone()),
        (Some(Outcome::Ok { value, .. }), "txn") => {
            let response = value.clone().unwrap_or_default();
            let filled = filled(steps, &response, workload.model == "list-append");
            let malformed = || {
                format!("the client program did not return the steps with their reads filled in: {response}")
            };
            filled.map_or_else(|| Outcome::info(malformed()), Outcome::told)
        }
        (Some(Outcome::Ok { value, .. }), "read") => {
            let response = value.clone().unwrap_or_default();
            let malformed =
                || format!("the client program did not return a map of accounts to balances: {response}");
            balances(&response).map_or_else(|| Outcome::fail(malformed()), Outcome::told)
        }
        (Some(Outcome::Ok { .. }), _) => Outcome::DONE,
        (Some(Outcome::Mismatch { .. }), _) => in_vain(ABORTED),
        (Some(Outcome::Fail { error }), _) if error.starts_with(ABORTED) => in_vain(error),
        (Some(outcome), _) => outcome.clone(),
    })
}

/// A step with the key `k3` replaced by 3.
fn numbered(step: &Value) -> Option<Value> {
    let [f, key, value] = step.as_list()? else {
        return None;
    };
    let number = key.as_str()?.strip_prefix('k')?.parse().ok()?;
    Some(Value::List(vec![f.clone(), Value::Int(number), value.clone()]))
}

/// `steps` with the values that `response` has for their reads; none if it holds other steps.
fn filled(steps: &[Value], response: &Value, lists: bool) -> Option<Value> {
    let returned = response
        .as_list()
        .filter(|returned| returned.len() == steps.len())?;
    let fill = |(step, returned): (&Value, &Value)| {
        let sent = numbered(step)?;
        let ([f, key, _], [returned_f, number, value]) = (step.as_list()?, returned.as_list()?) else {
            return None;
        };
        if returned_f != f || *number != sent.as_list()?[1] {
            return None;
        }
        let read = match value {
            _ if f.as_str() != Some("r") => return Some(step.clone()),
            Value::List(elements) if lists => Value::List(elements.iter().map(scalar).collect()),
            Value::Nil if lists => Value::List(Vec::new()),
            _ if lists => return None,
            value => scalar(value),
        };
        Some(Value::List(vec![f.clone(), key.clone(), read]))
    };
    steps
        .iter()
        .zip(returned)
        .map(fill)
        .collect::<Option<_>>()
        .map(Value::List)
}

/// The balances in `response`, with nil for each account that it lacks.
fn balances(response: &Value) -> Option<Value> {
    let found = response.as_map()?;
    let is_missing = |account: &Value| found.iter().all(|(name, _)| name != account);
    let missing = bank::accounts()
        .filter(is_missing)
        .map(|account| (account, Value::Nil));
    let found = found
        .iter()
        .map(|(account, balance)| (account.clone(), scalar(balance)));
    let all: Vec<(Value, Value)> = found.chain(missing).collect();
    let is_balance = |(_, balance): &(Value, Value)| matches!(balance, Value::Int(_) | Value::Nil);
    all.iter().all(is_balance).then(|| Value::map(all))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value as Json, json};

    use super::*;

    fn outcome(workload: &str, f: &'static str, value: &Json, answer: Outcome) -> Outcome {
        let workload = Workload::named(workload).expect("it exists");
        match speak(workload, &Invocation::new(f, "", value.clone().into()), &[answer]) {
            Say::Over(outcome) => outcome,
            Say::Ask(again) => panic!("{again:?}"),
        }
    }

    fn ok(value: Json) -> Outcome {
        Outcome::told(value.into())
    }

    #[test]
    fn a_transaction_is_ok_only_if_its_own_steps_come_back() {
        let steps = json!([["r", "k3", null], ["append", "k4", 7]]);
        let answered = |response| outcome("list-append", "txn", &steps, ok(response));
        for (returned, recorded) in [
            (json!(null), json!([])),
            (json!([1, "2", "x"]), json!([1, 2, "x"])),
        ] {
            let expected = ok(json!([["r", "k3", recorded], ["append", "k4", 7]]));
            assert_eq!(answered(json!([["r", 3, returned], ["append", 4, 7]])), expected);
        }
        for wrong in [
            json!(null),
            json!([["r", 3, []]]),
            json!([["append", 4, 7], ["r", 3, []]]),
            json!([["r", 4, []], ["append", 4, 7]]),
            json!([["r", 3, "1,2"], ["append", 4, 7]]),
        ] {
            assert!(matches!(answered(wrong.clone()), Outcome::Info { .. }), "{wrong}");
        }
    }

    #[test]
    fn a_missing_account_is_recorded_as_nil() {
        let read = |response| outcome("bank", "read", &Json::Null, ok(response));
        let mut expected = Json::from_iter((0..8).map(|account| (account.to_string(), Json::Null)));
        (expected["1"], expected["9"]) = (json!(5), json!(6));
        assert_eq!(read(json!({"1": "5", "9": 6})), ok(expected));
        assert!(matches!(read(json!([5])), Outcome::Fail { .. }));
        assert!(matches!(read(json!({"1": 0.5})), Outcome::Fail { .. }));
    }

    #[test]
    fn an_abort_is_not_unavailability() {
        let transfer = |answer| outcome("bank", "transfer", &json!({}), answer);
        assert_eq!(
            transfer(Outcome::fail("aborted: 40001")),
            in_vain("aborted: 40001")
        );
        assert_eq!(transfer(Outcome::fail("refused")), Outcome::fail("refused"));
        assert_eq!(transfer(Outcome::info("aborted?")), Outcome::info("aborted?"));
    }
}
