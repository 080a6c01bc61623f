//! The doctor's trial requests and their expected outcomes.

use checker::history::Value;
use ordeal_model::transactions::{Step, results, transaction};
use ordeal_model::{ErrorCode, Invocation, Operation, Outcome, Repeat, System, reply_status};

use super::reply::Reply;

/// A request and its expected outcome.
#[derive(Debug, Clone)]
pub(crate) struct Trial {
    /// A human-readable description.
    pub what: String,
    /// The request to send.
    pub invocation: Invocation,
    expected: Expected,
}

/// The expected outcome of a trial.
#[derive(Debug, Clone, PartialEq)]
enum Expected {
    /// A read of this value.
    Read(Value),
    /// A read of this value, which shows that a request repeated with the same id was applied only once.
    Once(Value),
    /// A success.
    Done,
    /// A mismatch, with `holds` as the current value if one is reported. A plain fail is also accepted.
    Missed { holds: Value },
    /// A mismatch with any current value. A plain fail is also accepted.
    Refused,
    /// A successful comparison. A plain fail is also accepted, since the system may not support it.
    Hit,
    /// A success that returns results.
    Results,
    /// Any definite outcome.
    Certain,
    /// Any outcome, as long as some rule matches.
    Anything,
}

/// The trials of a system, in their order.
#[must_use]
pub(crate) fn trials(system: &System) -> Vec<Trial> {
    let has = |f: &str| system.operation.contains_key(f);
    let mut trials = Vec::new();
    let mut trial = |f: &'static str, what: &str, value: Value, expected: Expected| {
        trials.push(Trial::new(what, Invocation::new(f, "doctor", value), expected));
    };
    let pair = |old: Value, new: i64| Value::List(vec![old, Value::Int(new)]);
    let read = |n: i64| Expected::Read(Value::Int(n));
    let after_cas = if has("cas") { 3 } else { 2 };
    trial(
        "get",
        "get of a key that was never written",
        Value::Nil,
        Expected::Read(Value::Nil),
    );
    trial("set", "set to 1", Value::Int(1), Expected::Done);
    trial("get", "get afterwards", Value::Nil, read(1));
    trial("set", "set to 2", Value::Int(2), Expected::Done);
    trial("get", "get afterwards", Value::Nil, read(2));
    trial(
        "cas",
        "cas from 2 to 3 (should succeed)",
        pair(Value::Int(2), 3),
        Expected::Done,
    );
    trial("get", "get afterwards", Value::Nil, read(after_cas));
    let missed = Expected::Missed { holds: Value::Int(3) };
    trial(
        "cas",
        "cas from 2 to 4 (should mismatch)",
        pair(Value::Int(2), 4),
        missed.clone(),
    );
    trial("get", "get afterwards", Value::Nil, read(after_cas));
    trial(
        "cas",
        "cas from missing to 5 (should mismatch)",
        pair(Value::Nil, 5),
        missed,
    );
    if !has("set") {
        // Without `set`, there is no value to read or to compare with.
        trials.truncate(1);
    }
    if has("delete") {
        let trial = |f, what, expected| Trial::new(what, Invocation::new(f, "doctor", Value::Nil), expected);
        trials.push(trial("delete", "delete", Expected::Done));
        trials.push(trial("get", "get afterwards", Expected::Read(Value::Nil)));
    }
    trials.extend(others(system));
    trials.retain(|trial| has(trial.invocation.f));
    trials
}

/// The trials of the remaining known operations, and of operations with unknown semantics.
fn others(system: &System) -> Vec<Trial> {
    let mut trials = Vec::new();
    let mut trial = |what: &str, invocation, expected| trials.push(Trial::new(what, invocation, expected));
    if system.operation.contains_key("append") {
        for (piece, whole) in [("1,", "1,"), ("2,", "1,2,")] {
            let append = Invocation::new("append", "doctor-append", Value::from(piece));
            trial(&format!("append of {piece}"), append, Expected::Done);
            let get = Invocation::new("get", "doctor-append", Value::Nil);
            trial("get afterwards", get, Expected::Read(Value::from(whole)));
        }
    }
    let can_repeat = |f| system.operation.get(f).is_some_and(Operation::can_repeat);
    if can_repeat("append") {
        let named = Invocation {
            repeat: Some(Repeat {
                name: "doctor:1".to_owned(),
                lost: None,
            }),
            ..Invocation::new("append", "doctor-repeated", Value::from("1,"))
        };
        trial("append with a request id", named.clone(), Expected::Done);
        trial(
            "repeated append with the same request id",
            named,
            Expected::Certain,
        );
        let get = Invocation::new("get", "doctor-repeated", Value::Nil);
        trial("get after both appends", get, Expected::Once(Value::from("1,")));
    }
    let from_three = Value::List(vec![Value::Int(3), Value::Int(4)]);
    trial(
        "cas of a missing key (should mismatch)",
        Invocation::new("cas", "doctor-nothing", from_three),
        Expected::Missed { holds: Value::Nil },
    );
    trial(
        "delete of a missing key",
        Invocation::new("delete", "doctor-nothing", Value::Nil),
        Expected::Certain,
    );
    let from_nothing = Value::List(vec![Value::Nil, Value::Int(1)]);
    if system.speaks("cas", &from_nothing).is_some() {
        let cas = Invocation::new("cas", "doctor-first", from_nothing);
        trial("cas from missing to 1 (should succeed)", cas, Expected::Hit);
    }
    let key = || "doctor-txn".to_owned();
    let steps = [Step::Set(key(), Value::Int(1)), Step::Get(key())];
    let fresh = || "doctor-fresh".to_owned();
    trial(
        "txn expecting a missing key (should succeed)",
        transaction(
            &[(fresh(), Value::Nil)],
            &[Step::Set(fresh(), Value::Int(1)), Step::Get(fresh())],
        ),
        Expected::Results,
    );
    let one = (key(), Value::Int(1));
    trial(
        "txn that sets and reads",
        transaction(&[], &steps),
        Expected::Results,
    );
    trial(
        "txn with a true condition (should succeed)",
        transaction(&[one], &steps),
        Expected::Results,
    );
    let two = (key(), Value::Int(2));
    trial(
        "txn with a false condition (should mismatch)",
        transaction(&[two], &steps),
        Expected::Refused,
    );
    let all = [
        (Value::from("prefix"), Value::from("doctor")),
        (Value::from("from"), Value::Int(0)),
    ];
    let watch = Invocation::new("watch", "", Value::map(all));
    trial("watch of these writes from revision 0", watch, Expected::Results);
    if system
        .operation
        .get("scan")
        .is_some_and(|scan| scan.names("prefix") || scan.names("to"))
    {
        trial(
            "set of a key to scan",
            Invocation::new("set", "doctorx1", Value::Int(1)),
            Expected::Done,
        );
        let scan = |prefix: &str| ordeal_model::scan_request(&Value::map([("prefix".into(), prefix.into())]));
        trial("scan of its prefix", scan("doctorx"), Expected::Results);
        trial("scan of an empty range", scan("doctory"), Expected::Done);
    }
    for f in ["grant", "lock", "revoke"] {
        let invocation = Invocation::new(f, format!("doctor-{f}"), Value::Int(1));
        trial(&format!("{f} with the value 1"), invocation, Expected::Anything);
    }
    trials
}

/// Whether the result of a set-then-read transaction ends with the 1 that was set.
fn ends_with_one(answer: Option<&Value>) -> bool {
    results(answer, 2).is_ok_and(|read| read.last() == Some(&Value::Int(1)))
}

impl Trial {
    fn new(what: &str, invocation: Invocation, expected: Expected) -> Self {
        Self {
            what: what.to_owned(),
            invocation,
            expected,
        }
    }
    /// Whether the trial is inconclusive: it expects no particular outcome, and the request failed or was
    /// indeterminate.
    #[must_use]
    pub(crate) fn is_open(&self, outcome: &Outcome) -> bool {
        self.expected == Expected::Anything && matches!(outcome, Outcome::Fail { .. } | Outcome::Info { .. })
    }

    /// Whether this trial's request must succeed. Later trials may rely on its effect.
    pub(super) fn must_succeed(&self) -> bool {
        self.expected == Expected::Done
    }

    /// The value that this trial expects to read, or `None` if it expects no particular value.
    pub(super) fn wanted_read(&self) -> Option<&Value> {
        match &self.expected {
            Expected::Read(value) | Expected::Once(value) => Some(value),
            _ => None,
        }
    }

    /// What is wrong with `outcome`, if anything, and how to fix the rules.
    #[must_use]
    pub(crate) fn complaint(&self, outcome: &Outcome) -> Option<String> {
        self.complaint_about(outcome, false)
    }

    /// Like [`Self::complaint`]. A client program has no rules, so it gets other advice.
    pub(super) fn complaint_about(&self, outcome: &Outcome, is_program: bool) -> Option<String> {
        Some(match self.problem(outcome)? {
            (seen, None) => seen,
            (seen, Some(_)) if is_program => {
                format!("{seen}: check the program, and that it has all of `operations`")
            }
            (seen, Some(advice)) => format!("{seen}: {advice}"),
        })
    }

    /// What to do about a response that the rules leave open. A rule that claims too much makes a correct store fail,
    /// so a definite outcome is advised only for a response that looks like the expected one, and with its condition.
    fn advice_on(&self, error: &str) -> &'static str {
        match (Reply::of(error), &self.expected) {
            (Reply::None, _) => {
                "no rule applies without a response. Check the node's log, or raise --timeout"
            }
            (Reply::Redirect, _) => {
                "if the node redirects without applying the request, add a rule with outcome \"elsewhere\" that matches it"
            }
            (Reply::Missing | Reply::Success, Expected::Read(Value::Nil)) => {
                "if only a missing key gets this response, add a rule with outcome \"ok\" and `missing = true` that \
                 requires its status and body"
            }
            (Reply::Success, Expected::Read(_) | Expected::Once(_) | Expected::Results) => {
                "if it holds the result, add a rule with outcome \"ok\" whose `value` points at that"
            }
            (
                Reply::Success | Reply::Conflict | Reply::Missing,
                Expected::Missed { .. } | Expected::Refused,
            ) => {
                "if only a failed comparison gets this response, add a rule with outcome \"mismatch\" that requires \
                 its status and body"
            }
            (Reply::Success, _) | (Reply::Missing, Expected::Certain) => {
                "if the system sends this only after it has carried out the request, add a rule with outcome \"ok\" \
                 that requires its status and body"
            }
            (_, Expected::Hit) => {
                "define how to create a key in [operation.create]. If the system cannot, and so never applies this \
                 request, classify its response as \"fail\" there"
            }
            _ => {
                "this is an error, and no rule may treat it as a result. Check the request and the node's log. \
                 Classify it as \"fail\" only if the system never applies a request that it answers so"
            }
        }
    }

    /// What is wrong with `outcome`, and the change to the rules that would fix it.
    fn problem(&self, outcome: &Outcome) -> Option<(String, Option<&'static str>)> {
        let plain = |seen| Some((seen, None));
        let advised = |seen, advice| Some((seen, Some(advice)));
        let what = &self.what;
        let error_text = match outcome {
            Outcome::Fail { error } | Outcome::Info { error } => error.as_str(),
            _ => "",
        };
        let read = match outcome {
            Outcome::Ok {
                value: Some(value), ..
            } => value.to_string(),
            _ => "no value".to_owned(),
        };
        let status = reply_status(error_text).map(|(status, _)| status);
        if let (Some(ErrorCode::Unmatched), answer) = ErrorCode::split(error_text) {
            let fix_hint = self.advice_on(error_text);
            return plain(format!(
                "no rule for {what}: the system returned {answer}; {fix_hint}"
            ));
        }
        match (&self.expected, outcome) {
            (Expected::Anything, _) => None,
            (Expected::Certain, Outcome::Info { error }) => advised(format!("{what} was indeterminate ({error})"), self.advice_on(error)),
            (Expected::Certain, _) => None,
            (Expected::Once(once), Outcome::Ok { value, .. }) => (value.as_ref() != Some(once)).then(|| {
                (format!(
                    "{what} read {read}, but two appends with one request id should apply once. Runs retry \
                     requests that have `{{request}}` in a header: remove it from [operation.append] if the \
                     system does not deduplicate them"
                ), None)
            }),
            (Expected::Read(_), Outcome::Fail { error }) if matches!(status, Some(200..300)) => {
                plain(format!("{what} was classified as fail, though the system returned {error}: no rule with outcome \"ok\" \
                 matched. Check its `value` pointer, and `encode` in [values]"))
            }
            (Expected::Read(wanted), Outcome::Ok { value, .. }) if value.as_ref() == Some(wanted) => None,
            (Expected::Read(Value::Nil), Outcome::Ok { .. }) => advised(format!("{what} read {read}, but the key does not exist"), "if the response says that the key is missing, put a rule with `missing = true` before the one that matched. If it has a value, the rules are right, and the store has kept the key"),
            (Expected::Read(wanted), Outcome::Ok { value, .. }) if *value == Some(Value::Nil) => {
                advised(format!("{what} found no key, but {wanted} was written"), "either the store has not applied the write, or a rule with `missing = true` matches too much")
            }
            (Expected::Read(wanted), Outcome::Ok { .. }) => advised(format!("{what} read {read}, but {wanted} was written"), "check the rule's `value`, and `encode` in [values]"),
            (Expected::Done | Expected::Hit, Outcome::Ok { .. }) | (Expected::Hit, Outcome::Fail { .. }) => {
                None
            }
            (Expected::Hit, Outcome::Mismatch { .. }) => advised(format!("{what} was classified as mismatch"), "define how to create a key in [operation.create], or use outcome \"fail\" there if the system \
                 cannot"),
            (Expected::Hit, Outcome::Info { error }) => advised(format!("{what} was indeterminate ({error})"), self.advice_on(error)),
            // Every transaction that is tried ends with a read of what it wrote.
            (Expected::Results, Outcome::Ok { value, .. })
                if self.invocation.f == "txn" && !ends_with_one(value.as_ref()) =>
            {
                advised(format!("{what} did not return the 1 that it wrote"), "check `value` in the rule and in `parts`")
            }
            (
                Expected::Results,
                Outcome::Ok {
                    value: Some(value), ..
                },
            ) if value.as_list().is_some_and(|value| !value.is_empty()) => None,
            (Expected::Results, Outcome::Ok { .. }) => advised(format!("{what} returned no results, but there should be some"), "check the rule's `value`, or `stream`"),
            (Expected::Refused, Outcome::Mismatch { .. } | Outcome::Fail { .. }) => None,
            (Expected::Refused, Outcome::Ok { .. }) => advised(format!("{what} was classified as ok"), "make the ok rule match only when the comparison succeeded"),
            (Expected::Refused, Outcome::Info { error }) => advised(format!("{what} was indeterminate ({error})"), self.advice_on(error)),
            (
                Expected::Missed { holds },
                Outcome::Mismatch {
                    current: Some(current),
                },
            ) if current != holds => advised(format!("{what} reported the current value as {current}, but it was {holds}"), "check the rule's `current`"),
            (Expected::Missed { .. }, Outcome::Mismatch { .. } | Outcome::Fail { .. }) => None,
            (Expected::Missed { .. }, Outcome::Ok { .. }) => advised(format!("{what} was classified as ok"), "check that the request sends {old}, and that the ok rule matches only when the comparison \
                 succeeded"),
            (Expected::Missed { .. }, Outcome::Info { error }) => advised(format!("{what} was indeterminate ({error})"), self.advice_on(error)),
            (Expected::Done | Expected::Results, Outcome::Mismatch { .. }) => advised(format!("{what} was classified as mismatch, but the expected value was there"), "check the request and the mismatch rule"),
            (
                Expected::Done | Expected::Results | Expected::Read(_) | Expected::Once(_),
                Outcome::Fail { error } | Outcome::Info { error },
            ) => plain(format!("{what} did not succeed: {error}")),
            (Expected::Read(_) | Expected::Once(_), Outcome::Mismatch { .. }) => plain(format!("{what} was classified as mismatch, which a read cannot be")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The complaints about `reply`, when no rule matches it and when an `info` rule does.
    fn complaints(expected: &Expected, reply: &str) -> [String; 2] {
        let trial = Trial::new("it", Invocation::new("get", "k", Value::Nil), expected.clone());
        [ErrorCode::Unmatched.with(reply), reply.to_owned()]
            .map(|error| trial.complaint(&Outcome::Info { error }).unwrap_or_default())
    }

    #[test]
    fn error_is_never_advised_as_a_result() {
        let one = Value::Int(1);
        for expected in [
            Expected::Read(Value::Nil),
            Expected::Read(one.clone()),
            Expected::Once(one.clone()),
            Expected::Done,
            Expected::Missed { holds: one },
            Expected::Refused,
            Expected::Hit,
            Expected::Results,
            Expected::Certain,
            Expected::Anything,
        ] {
            for reply in [
                r#"409 {"error": "not leader"}"#,
                r#"200 {"error": "disk on fire"}"#,
                "200 NOT_LEADER",
                "404 leader not found",
                "401 who are you",
                "400 bad JSON",
                "500 LOADING the dataset",
                "500 ",
                "503 not found",
                "504 ",
                "429 ",
                "202 queued",
                "timeout",
            ] {
                for advice in complaints(&expected, reply) {
                    assert!(
                        !advice.contains("\"ok\"") && !advice.contains("\"mismatch\""),
                        "{expected:?}: {advice}"
                    );
                }
            }
        }
    }

    #[test]
    fn expected_response_gets_its_rule() {
        for (expected, reply, rule) in [
            (Expected::Read(Value::Nil), "404 ", "`missing = true`"),
            (
                Expected::Read(Value::Nil),
                r#"500 {"grpc-status":"NOT_FOUND"}"#,
                "`missing = true`",
            ),
            (
                Expected::Read(Value::Int(1)),
                r#"200 {"error":null,"leader":"n1","v":1}"#,
                "`value`",
            ),
            (
                Expected::Read(Value::Int(1)),
                "404 no such key",
                "this is an error",
            ),
            (Expected::Refused, r#"409 {"error":"conflict"}"#, "\"mismatch\""),
            (Expected::Refused, "500 BadVersion", "\"mismatch\""),
            (Expected::Done, "204 ", "\"ok\""),
            (Expected::Done, "307 not leader", "\"elsewhere\""),
        ] {
            let [advice, _] = complaints(&expected, reply);
            assert!(advice.contains(rule), "{advice}");
        }
    }
}
