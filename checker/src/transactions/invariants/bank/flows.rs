//! The range of balances that transfers allow in an account.
//!
//! The range holds for any order of the transfers. Those that completed before a read began have taken
//! effect, those invoked after it ended have not, and the others may or may not have.

use std::collections::BTreeMap;

use super::is_read;
use crate::history::{Amount, History, OpId, Operation, Outcome, Value, by_name};

/// What transfers moved, by account.
#[derive(Debug)]
pub(super) struct Flows {
    accounts: BTreeMap<Value, Flow>,
}

/// The transfers into and out of one account.
#[derive(Debug, Default)]
struct Flow {
    /// Running totals of the transfers that did not fail, by invocation.
    begun: Vec<Moved>,
    /// Running totals of the successful transfers, by completion.
    done: Vec<Moved>,
}

/// The total amounts moved up to position `at`.
#[derive(Clone, Copy, Debug)]
struct Moved {
    at: u32,
    by: OpId,
    came: Amount,
    went: Amount,
}

impl Flow {
    /// The incoming and outgoing totals before `moment`.
    fn before(moved: &[Moved], moment: u32) -> (Amount, Amount) {
        let count = moved.partition_point(|moved| moved.at < moment);
        moved[..count]
            .last()
            .map_or((Amount::ZERO, Amount::ZERO), |moved| (moved.came, moved.went))
    }
}

/// Sorts by position and turns the amounts into running totals.
fn add_up(moved: &mut [Moved]) {
    moved.sort_unstable_by_key(|moved| moved.at);
    let (mut came, mut went) = (Amount::ZERO, Amount::ZERO);
    for one in moved {
        came += one.came;
        went += one.went;
        (one.came, one.went) = (came, went);
    }
}

impl Flows {
    /// Returns `None` if there are no transfers, one cannot be parsed, or other operations may move money.
    pub(super) fn of(history: &History) -> Option<Flows> {
        // Some histories record only the reads.
        let writes = |operation: Operation<'_>| {
            operation.f() == "txn" && operation.outcome() != Outcome::Fail && !is_read(operation)
        };
        // Histories with several banks are not supported here.
        let has_keys = history.keys.windows(2).any(|pair| pair[0] != pair[1]);
        if has_keys || !history.knows("transfer") || history.operations().any(writes) {
            return None;
        }
        let mut accounts: BTreeMap<Value, Flow> = BTreeMap::new();
        let transfers = history
            .operations()
            .filter(|operation| operation.f() == "transfer");
        for transfer in transfers.filter(|transfer| transfer.outcome() != Outcome::Fail) {
            let record = transfer.record();
            for (account, amount) in moved_by(transfer)? {
                let flow = accounts.entry(account).or_default();
                let moved = |at| Moved {
                    at,
                    by: transfer.id(),
                    came: amount.max(Amount::ZERO),
                    went: amount.min(Amount::ZERO),
                };
                flow.begun.push(moved(record.invoked));
                if transfer.outcome() == Outcome::Ok {
                    flow.done.push(moved(record.completed));
                }
            }
        }
        for flow in accounts.values_mut() {
            add_up(&mut flow.begun);
            add_up(&mut flow.done);
        }
        Some(Flows { accounts })
    }

    /// The least and the most that an account can have gained when `read` saw it.
    pub(super) fn gained(&self, account: &Value, read: Operation<'_>) -> (Amount, Amount) {
        let Some(flow) = self.accounts.get(account) else {
            return (Amount::ZERO, Amount::ZERO);
        };
        let (surely_came, surely_went) = Flow::before(&flow.done, read.start());
        let (may_have_come, may_have_gone) = Flow::before(&flow.begun, read.end());
        (surely_came + may_have_gone, surely_went + may_have_come)
    }

    /// The last `most` transfers of an account that had completed when `read` began.
    pub(super) fn last(&self, account: &Value, read: Operation<'_>, most: usize) -> Vec<OpId> {
        let done = self.accounts.get(account).map_or(&[][..], |flow| &flow.done);
        let count = done.partition_point(|moved| moved.at < read.start());
        done[count.saturating_sub(most)..count]
            .iter()
            .map(|moved| moved.by)
            .collect()
    }
}

/// The change that a transfer makes to each of its accounts, or `None` if its input cannot be parsed.
fn moved_by(transfer: Operation<'_>) -> Option<[(Value, Amount); 2]> {
    let input = transfer.input();
    let field = |name| input.field(name).cloned();
    let (from, to) = (by_name(field("from")?), by_name(field("to")?));
    let amount = Amount::of(&field("amount")?)?;
    let amount = if from == to { Amount::ZERO } else { amount };
    Some([(from, -amount), (to, amount)])
}
