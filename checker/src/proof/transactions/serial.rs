//! Replays transactions in a serial order.

use rustc_hash::FxHashMap;

use super::facts::Facts;
use crate::history::{NEVER, OpId, Outcome, Value};
use crate::verdict::Evidence;

/// Why an order is invalid: the offending transaction and the problem.
pub(super) struct Broken {
    pub(super) by: OpId,
    pub(super) problem: String,
}

/// Runs the transactions in `order` and checks every read.
///
/// A committed transaction must appear once, a failed one never, and an indeterminate one at most once. If
/// the order must respect process order or real time, no transaction may precede one that had ended when it
/// began.
pub(super) fn run(facts: &Facts<'_>, order: &[OpId], respects: Evidence) -> Result<(), Broken> {
    let broken = |by: OpId, problem: String| Err(Broken { by, problem });
    let mut there = vec![false; facts.all.len()];
    for &id in order {
        if std::mem::replace(&mut there[id.0 as usize], true) {
            return broken(id, format!("T{id} appears twice in the order"));
        }
        if facts.of_id(id).outcome == Outcome::Fail {
            return broken(id, format!("T{id} failed"));
        }
    }
    for id in (0..facts.all.len() as u32).map(OpId) {
        if facts.of_id(id).outcome == Outcome::Ok && !there[id.0 as usize] {
            return broken(id, format!("T{id} is missing"));
        }
    }
    in_order(facts, order, respects)?;
    let mut registers: FxHashMap<&Value, &Value> = FxHashMap::default();
    let mut lists: FxHashMap<&Value, Vec<Value>> = FxHashMap::default();
    for &id in order {
        let transaction = facts.of_id(id);
        for step in &transaction.steps {
            match (facts.lists, step.writes) {
                (true, true) => lists.entry(&step.key).or_default().push(step.value.clone()),
                (false, true) => {
                    registers.insert(&step.key, &step.value);
                }
                (_, false) if transaction.outcome != Outcome::Ok => {}
                (true, false) => {
                    let there = lists.entry(&step.key).or_default();
                    if facts.shown(&step.value) != there.as_slice() {
                        return broken(id, reads(id, step, &Value::List(there.clone())));
                    }
                }
                (false, false) => {
                    let there = registers
                        .get(&step.key)
                        .copied()
                        .unwrap_or(facts.start(&step.key));
                    if step.value != *there {
                        return broken(id, reads(id, step, there));
                    }
                }
            }
        }
    }
    Ok(())
}

fn reads(id: OpId, step: &super::facts::Step, there: &Value) -> String {
    format!(
        "T{id} read key {} = {}, but in this order the value is {there}",
        step.key, step.value
    )
}

/// Checks that the order respects real time or process order, as `respects` requires.
fn in_order(facts: &Facts<'_>, order: &[OpId], respects: Evidence) -> Result<(), Broken> {
    // The transaction with the latest invocation so far, overall or by process.
    let mut latest: FxHashMap<Option<u64>, OpId> = FxHashMap::default();
    // For each process, the highest transaction ID so far. IDs are compared because times cannot order transactions
    // with equal timestamps.
    let mut turns: FxHashMap<u64, OpId> = FxHashMap::default();
    for &id in order {
        let transaction = facts.of_id(id);
        let of = match respects {
            Evidence::Data => return Ok(()),
            Evidence::Process => Some(transaction.process),
            Evidence::Realtime => None,
        };
        let last = latest.entry(of).or_insert(id);
        let ended = transaction.outcome == Outcome::Ok && transaction.completed != NEVER;
        let turn = turns.entry(transaction.process).or_insert(id);
        if ended && id < *turn {
            let problem = format!("T{id} came before T{turn} in their process, but comes after it");
            return Err(Broken { by: id, problem });
        }
        *turn = id.max(*turn);
        if ended && transaction.completed < facts.of_id(*last).invoked {
            let problem = format!("T{id} had ended before T{last} began, but comes after it");
            return Err(Broken { by: id, problem });
        }
        if facts.of_id(*last).invoked < transaction.invoked {
            *last = id;
        }
    }
    Ok(())
}
