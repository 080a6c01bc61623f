//! Verifies the range of balances that a bank's transfers allow.
//!
//! Sweeps the history in time order, tracking the lowest and highest possible balance.

use std::collections::BTreeMap;

use itertools::Itertools;

use crate::history::{Amount, History, OpId, Operation, Outcome, Value, by_name};
use crate::sort::ColdSort;

/// Whether some initial balance of `account`, at least `lowest`, explains every `balance` that reads
/// returned, within `tolerance`.
pub(super) fn agree(
    history: &History,
    account: &Value,
    lowest: Option<Amount>,
    tolerance: Amount,
    balance: &dyn Fn(OpId, &Value) -> Option<Amount>,
) -> bool {
    // Skip histories that record only reads, and those with several banks.
    if !history.operations().map(Operation::key).all_equal()
        || history.operations().all(|operation| operation.f() != "transfer")
    {
        return true;
    }
    let mut moments: Vec<(u32, OpId)> = Vec::new();
    for operation in history.operations().filter(|op| op.outcome() != Outcome::Fail) {
        moments.push((operation.start(), operation.id()));
        if operation.outcome() == Outcome::Ok {
            moments.push((operation.end(), operation.id()));
        }
    }
    moments.cold_sort();
    // The `[outgoing, incoming]` amounts that may have moved by now, and those that certainly have.
    let (mut may, mut surely) = ([Amount::ZERO; 2], [Amount::ZERO; 2]);
    let mut at_first: BTreeMap<OpId, [Amount; 2]> = BTreeMap::new();
    let (mut least, mut most) = (lowest, None::<Amount>);
    for (moment, id) in moments {
        let begins = history.operation(id).start() == moment;
        match moved(history, id, account) {
            Moved::Nothing if begins => drop(at_first.insert(id, surely)),
            Moved::Nothing => {
                let shown = balance(id, account);
                let (Some(balance), Some([gone, come])) = (shown, at_first.remove(&id)) else {
                    continue;
                };
                most = most.into_iter().chain([balance - (come + may[0])]).min();
                least = least.max(Some(balance - (gone + may[1])));
            }
            Moved::Some(amount) => {
                let sum = if begins { &mut may } else { &mut surely };
                sum[usize::from(amount > Amount::ZERO)] += amount;
            }
            // An unknown transfer makes every balance unknown.
            Moved::Unknown => return true,
        }
    }
    least
        .zip(most)
        .is_none_or(|(least, most)| least - most <= tolerance)
}

/// What an operation did to an account.
enum Moved {
    Nothing,
    Some(Amount),
    Unknown,
}

fn moved(history: &History, id: OpId, account: &Value) -> Moved {
    let operation = history.operation(id);
    let input = operation.input();
    match operation.f() {
        "txn" => {
            let f = |step: &Value| step.as_list()?.first()?.as_str().map(|f| f == "r");
            let steps = input.items();
            match steps.iter().all(|step| f(step) == Some(true)) {
                true => Moved::Nothing,
                false => Moved::Unknown,
            }
        }
        "transfer" => {
            let (Some(from), Some(to)) = (input.field("from"), input.field("to")) else {
                return Moved::Unknown;
            };
            let Some(amount) = input.field("amount").and_then(Amount::of) else {
                return Moved::Unknown;
            };
            let here = |end: &Value| by_name(end.clone()) == *account;
            match (here(from), here(to)) {
                (false, true) => Moved::Some(amount),
                (true, false) => Moved::Some(-amount),
                _ => Moved::Nothing,
            }
        }
        _ => Moved::Nothing,
    }
}
