//! The bank checker: every read must show the same total, and balances that the transfers allow.
//!
//! Operations are Jepsen's: `transfer` of `{"from", "to", "amount"}`, and `read` of all accounts, a map from
//! account to balance. A read may also return a vector of the balances of the accounts 0, 1, ..., or be a `txn` of
//! `[["r", account, balance], ...]`.

mod flows;

use std::collections::{BTreeMap, BTreeSet};

use crate::history::{Amount, History, HistoryError, OpId, Operation, Outcome, Value, by_name};
use crate::transactions::analysis::{Frame, TransactionAnalysis};
use crate::transactions::budget::WorkBudget;
use crate::transactions::finding::{Finding, Findings};
use crate::verdict::{AnomalyKind, TransactionOptions};
use flows::Flows;

/// A note on the limits of a valid verdict.
const BY_BALANCES: &str = "the bank check verifies the total and each account's possible balance; it does not search for a \
     serial order (use list-append for that)";
/// Number of recent transfers shown with contradictory balances.
const LAST: usize = 3;

/// Checks the reads of a bank.
///
/// # Errors
/// [`HistoryError::Malformed`] if an operation is neither a read nor a transfer.
pub(in crate::transactions) fn check(
    history: &History,
    options: &TransactionOptions,
    budget: &mut WorkBudget,
) -> Result<TransactionAnalysis, HistoryError> {
    refuse_accounts_beyond_vector(history)?;
    let bank = &options.bank;
    let mut findings = Findings::default();
    let tolerance = Amount::tolerance(history);
    let untouched = Untouched::of(history, options);
    let configured = bank.total.map(Amount::from);
    let configured = configured.or_else(|| Amount::in_header(history, "total-amount"));
    let mut total = configured.map(|total| (total, None));
    let mut accounts: Option<(Vec<Value>, OpId)> = None;
    let flows = Flows::of(history);
    let mut origins = Origins {
        accounts: BTreeMap::new(),
        tolerance,
    };
    for operation in history.operations() {
        let Some(mut balances) = seen(operation)? else {
            continue;
        };
        untouched.fill(operation, &mut balances);
        if !budget.goes_on(1 + balances.len()) {
            break;
        }
        let id = operation.id();
        let names: Vec<Value> = balances.iter().map(|(account, _)| account.clone()).collect();
        let (known, first) = accounts.get_or_insert_with(|| (names.clone(), id));
        if *known != names {
            findings.add(AnomalyKind::UnexpectedKey, || {
                let sentence = format!(
                    "T{first} read the accounts {}, T{id} read {}",
                    Value::List(known.clone()),
                    Value::List(names.clone())
                );
                Finding::new(None, sentence, vec![*first, id])
            });
        }
        if let Some((account, _)) = balances.iter().find(|(_, balance)| balance.is_none()) {
            findings.add(AnomalyKind::NilBalance, || {
                let (sentence, named) = match untouched.touched.get(account) {
                    Some((_, by)) => (
                        format!(
                            "T{id} read no balance of account {account}, although T{by} had transferred money \
                             from or to it"),
                        vec![*by, id],
                    ),
                    None => (
                        format!("T{id} read no balance of account {account}"),
                        vec![id],
                    ),
                };
                Finding::new(Some(account.clone()), sentence, named)
            });
            continue;
        }
        let sum: Amount = balances.iter().filter_map(|(_, balance)| *balance).sum();
        let (expected, from) = *total.get_or_insert((sum, Some(id)));
        if (sum - expected).abs() > tolerance {
            findings.add(AnomalyKind::WrongTotal, || {
                let (says, named) = match from {
                    Some(first) => (format!("T{first} read {expected}"), vec![first, id]),
                    None => (format!("the total should be {expected}"), vec![id]),
                };
                let sentence = format!("T{id} read accounts that add up to {sum}, but {says}");
                Finding::new(None, sentence, named)
            });
        }
        let negative = balances
            .iter()
            .find(|(_, balance)| balance.is_some_and(|balance| balance < -tolerance));
        if let Some((account, Some(balance))) = negative
            && !bank.allow_negative_balances
        {
            findings.add(AnomalyKind::NegativeValue, || {
                let sentence = format!("T{id} read a balance of {balance} in account {account}");
                Finding::new(Some(account.clone()), sentence, vec![id])
            });
        }
        for (account, balance) in &balances {
            if let (Some(flows), Some(balance)) = (&flows, *balance) {
                origins.hold(
                    flows,
                    account,
                    Seen {
                        read: operation,
                        balance,
                    },
                    !bank.allow_negative_balances,
                    &mut findings,
                );
            }
        }
    }
    let mut frame = Frame::without_graph(history, "bank", options, budget);
    frame.notes = vec![BY_BALANCES.to_owned()];
    if tolerance != Amount::ZERO {
        frame.notes.push(format!(
            "the amounts show floating-point rounding errors, so differences of up to {tolerance} are ignored"
        ));
    }
    let describe = |id: OpId| match history.operation(id) {
        transfer if transfer.f() == "transfer" => format!("transfer {}", transfer.input()),
        read => format!("read {}", read.output()),
    };
    Ok(TransactionAnalysis::new(frame, findings, describe))
}

/// The lowest and highest possible initial balance of each account, each with the read that implies it.
struct Origins<'a> {
    accounts: BTreeMap<Value, [(Amount, Seen<'a>); 2]>,
    tolerance: Amount,
}

/// The balance of one account in one read.
#[derive(Clone, Copy)]
struct Seen<'a> {
    read: Operation<'a>,
    balance: Amount,
}

impl<'a> Origins<'a> {
    /// Checks a balance against earlier reads and, if `never_below` is set, against a minimum initial balance
    /// of zero.
    fn hold(
        &mut self,
        flows: &Flows,
        account: &Value,
        seen: Seen<'a>,
        never_below: bool,
        findings: &mut Findings,
    ) {
        let (least, most) = flows.gained(account, seen.read);
        let now = [most, least].map(|gained| seen.balance - gained);
        // A balance that is itself negative is reported as a negative value instead.
        if never_below && now[1] < -self.tolerance && seen.balance >= -self.tolerance {
            findings.add(AnomalyKind::StaleRead, || {
                let read = seen.read.id();
                let sentence = format!(
                    "T{read} read a balance of {} in account {account}, but the transfers had brought at least \
                     {least} there, and no account starts below 0", seen.balance);
                let mut named = vec![read];
                named.extend(flows.last(account, seen.read, LAST));
                Finding::new(Some(account.clone()), sentence, named)
            });
            return;
        }
        let Some(known) = self.accounts.get_mut(account) else {
            self.accounts
                .insert(account.clone(), now.map(|origin| (origin, seen)));
            return;
        };
        let other = match (
            now[0] - known[1].0 > self.tolerance,
            known[0].0 - now[1] > self.tolerance,
        ) {
            (true, _) => known[1].1,
            (_, true) => known[0].1,
            _ => {
                if now[0] > known[0].0 {
                    known[0] = (now[0], seen);
                }
                if now[1] < known[1].0 {
                    known[1] = (now[1], seen);
                }
                return;
            }
        };
        findings.add(AnomalyKind::StaleRead, || {
            contradiction(flows, account, other, seen)
        });
    }
}

/// Explains that the transfers cannot lead from one balance to the other.
fn contradiction(flows: &Flows, account: &Value, before: Seen<'_>, after: Seen<'_>) -> Finding {
    let (then, now) = (
        flows.gained(account, before.read),
        flows.gained(account, after.read),
    );
    let balance = before.balance;
    let (least, most) = (balance + now.0 - then.1, balance + now.1 - then.0);
    let left = match least == most {
        true => format!("{least}"),
        false => format!("between {least} and {most}"),
    };
    let (one, two) = (before.read.id(), after.read.id());
    let sentence = format!(
        "T{two} read a balance of {} in account {account}, but T{one} read {balance}, and the transfers in \
         between lead to {left}",
        after.balance
    );
    let mut named = vec![one, two];
    named.extend(flows.last(account, after.read, LAST));
    Finding::new(Some(account.clone()), sentence, named)
}

/// The balance to assume for an account that a read omits and that no transfer has touched yet. It comes from the
/// header's `untouched-balance`.
struct Untouched {
    balance: Option<Amount>,
    /// By account, the completion position and ID of the first completed transfer.
    touched: BTreeMap<Value, (u32, OpId)>,
}

impl Untouched {
    /// Records when each account was first touched, but only if a requested model forbids stale reads. Otherwise any
    /// read may be ordered before all transfers, so every account counts as untouched.
    fn of(history: &History, options: &TransactionOptions) -> Untouched {
        let mut untouched = Untouched {
            balance: Amount::in_header(history, "untouched-balance"),
            touched: BTreeMap::new(),
        };
        if untouched.balance.is_none() || !options.forbids(AnomalyKind::StaleRead) {
            return untouched;
        }
        for operation in history.operations() {
            if operation.f() != "transfer" || operation.outcome() != Outcome::Ok {
                continue;
            }
            let done = (operation.end(), operation.id());
            let input = operation.input();
            let ends = input.as_map().unwrap_or_default().iter();
            for (_, account) in ends.filter(|(field, _)| matches!(field.as_str(), Some("from" | "to"))) {
                let first = untouched.touched.entry(by_name(account.clone())).or_insert(done);
                *first = done.min(*first);
            }
        }
        untouched
    }

    /// Fills in the missing balances of accounts that may still have been untouched.
    fn fill(&self, read: Operation<'_>, balances: &mut [Balance]) {
        let Some(untouched) = self.balance else { return };
        for (account, balance) in balances.iter_mut().filter(|(_, balance)| balance.is_none()) {
            let touched = self.touched.get(account);
            if touched.is_none_or(|&(done, _)| done >= read.start()) {
                *balance = Some(untouched);
            }
        }
    }
}

/// Rejects the same malformed histories as [`check`].
pub(in crate::transactions) fn validate(history: &History) -> Result<(), HistoryError> {
    refuse_accounts_beyond_vector(history)?;
    history
        .operations()
        .try_for_each(|operation| seen(operation).map(|_| ()))
}

/// The balances of a read that returned them by position.
fn as_vector(output: &Value) -> Option<&[Value]> {
    let is_vector =
        |list: &&[Value]| !list.is_empty() && list.iter().all(|element| element.as_list().is_none());
    output.as_list().filter(is_vector)
}

/// Rejects transfers that name an account outside the vector of balances that reads return. A vector does not name its
/// accounts, so balances would be misread if transfers did not number them from 0.
fn refuse_accounts_beyond_vector(history: &History) -> Result<(), HistoryError> {
    let reads = history
        .operations()
        .filter(|op| op.f() == "read" && op.outcome() == Outcome::Ok);
    let lengths = reads.map_while(|read| as_vector(&read.output()).map(<[Value]>::len));
    let Some(count) = lengths.max() else {
        return Ok(());
    };
    let accounts: BTreeSet<Value> = (0..count as i64)
        .map(|account| by_name(Value::Int(account)))
        .collect();
    for transfer in history
        .operations()
        .filter(|op| op.f() == "transfer" && op.outcome() != Outcome::Fail)
    {
        for (field, account) in transfer.input().as_map().unwrap_or_default() {
            if matches!(field.as_str(), Some("from" | "to")) && !accounts.contains(&by_name(account.clone()))
            {
                let problem = format!(
                    "this transfer names account {account}, but reads return a vector of the accounts 0 to {}; \
                     record reads as maps from account to balance",
                    count - 1
                );
                return Err(transfer.refuse(problem));
            }
        }
    }
    Ok(())
}

/// The balances that an operation saw, if it is a successful read.
fn seen(operation: Operation<'_>) -> Result<Option<Vec<Balance>>, HistoryError> {
    let read = match operation.f() {
        "read" => true,
        "transfer" => false,
        "txn" => is_read(operation),
        _ => return Err(operation.unknown_function("bank", "read, transfer, txn")),
    };
    match read && operation.outcome() == Outcome::Ok {
        true => balances(operation).map(Some),
        false => Ok(None),
    }
}

/// Whether a transaction only reads.
fn is_read(operation: Operation<'_>) -> bool {
    let input = operation.input();
    let steps = input.items();
    steps.iter().all(|step| {
        let f = step.as_list().and_then(<[Value]>::first);
        f.and_then(Value::as_str) == Some("r")
    })
}

/// An account and its balance, if one was returned.
type Balance = (Value, Option<Amount>);

/// What a read saw, sorted by account.
fn balances(operation: Operation<'_>) -> Result<Vec<Balance>, HistoryError> {
    let output = operation.output();
    let wanted = "numeric balances by account, such as {\"0\": 10, \"1\": 0.5}";
    let wrong = || operation.wrong_value(wanted, &output);
    let balance = |value: &Value| match value {
        Value::Nil => Ok(None),
        other => Amount::of(other).map(Some).ok_or_else(wrong),
    };
    let mut balances = Vec::new();
    if let Some(entries) = output.as_map() {
        for (account, value) in entries {
            balances.push((by_name(account.clone()), balance(value)?));
        }
    } else if let Some(vector) = as_vector(&output) {
        for (account, value) in (0..).zip(vector) {
            balances.push((by_name(Value::Int(account)), balance(value)?));
        }
    } else {
        for step in output.as_list().ok_or_else(wrong)? {
            match step.as_list() {
                Some([_, account, value]) => balances.push((by_name(account.clone()), balance(value)?)),
                _ => return Err(wrong()),
            }
        }
    }
    balances.sort();
    Ok(balances)
}
