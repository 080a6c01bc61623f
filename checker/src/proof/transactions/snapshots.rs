//! Replays transactions in an order of snapshots and commits.

use rustc_hash::FxHashMap;

use super::facts::{Facts, Step};
use super::serial::Broken;
use crate::history::{OpId, Outcome, Value};
use crate::verdict::Evidence;

/// Replays `order`. A transaction takes its snapshot at its first appearance and commits at its second.
///
/// A committed transaction must appear twice, a failed one never, and an indeterminate one twice or never.
/// Its reads must come from its snapshot or its own writes. No other transaction may commit to a key that it
/// writes between its snapshot and its commit. If the order must respect process order or real time, every
/// transaction that had ended when it began must commit before its snapshot.
pub(super) fn run(facts: &Facts<'_>, order: &[OpId], respects: Evidence) -> Result<(), Broken> {
    let broken = |by: OpId, problem: String| Err(Broken { by, problem });
    let mut places: Vec<Vec<usize>> = vec![Vec::new(); facts.all.len()];
    for (place, &id) in order.iter().enumerate() {
        places[id.0 as usize].push(place);
    }
    for id in (0..facts.all.len() as u32).map(OpId) {
        let (outcome, times) = (facts.of_id(id).outcome, places[id.0 as usize].len());
        let right = match outcome {
            Outcome::Ok => times == 2,
            Outcome::Fail => times == 0,
            Outcome::Info => times == 0 || times == 2,
        };
        if !right {
            let problem =
                format!("T{id} appears {times} times in the order; expected twice (snapshot and commit)");
            return broken(id, problem);
        }
    }
    in_order(facts, order, &places, respects)?;
    let mut there: FxHashMap<&Value, Vec<Value>> = FxHashMap::default();
    // By key, the position and transaction of the last commit.
    let mut changed: FxHashMap<&Value, (usize, OpId)> = FxHashMap::default();
    for (place, &id) in order.iter().enumerate() {
        let steps = &facts.of_id(id).steps;
        let snapshot = places[id.0 as usize][0];
        if place == snapshot {
            reads(facts, id, &there)?;
            continue;
        }
        for step in steps.iter().filter(|step| step.writes) {
            if let Some(&(at, by)) = changed.get(&step.key)
                && at > snapshot
                && by != id
            {
                let problem = format!(
                    "T{by} wrote key {} and committed after T{id} took its snapshot and before it wrote it too",
                    step.key
                );
                return broken(id, problem);
            }
            changed.insert(&step.key, (place, id));
            let now = there.entry(&step.key).or_default();
            if !facts.lists {
                now.clear();
            }
            now.push(step.value.clone());
        }
    }
    Ok(())
}

/// Checks a transaction's reads against its snapshot and its own earlier writes.
fn reads(facts: &Facts<'_>, id: OpId, there: &FxHashMap<&Value, Vec<Value>>) -> Result<(), Broken> {
    let transaction = facts.of_id(id);
    if transaction.outcome != Outcome::Ok {
        return Ok(());
    }
    for (at, step) in transaction
        .steps
        .iter()
        .enumerate()
        .filter(|(_, step)| !step.writes)
    {
        let of_key = |earlier: &&Step| earlier.writes && earlier.key == step.key;
        let own = transaction.steps[..at]
            .iter()
            .filter(of_key)
            .map(|write| &write.value);
        let mut now: Vec<&Value> = there.get(&step.key).into_iter().flatten().chain(own).collect();
        let fits = if facts.lists {
            facts.shown(&step.value).iter().eq(now.iter().copied())
        } else {
            now = now.pop().into_iter().collect();
            step.value == *now.first().copied().unwrap_or(facts.start(&step.key))
        };
        if !fits {
            let now: Vec<String> = now.into_iter().map(Value::to_string).collect();
            let problem = format!(
                "T{id} read key {} = {}, but by this order its snapshot has [{}]",
                step.key,
                step.value,
                now.join(" ")
            );
            return Err(Broken { by: id, problem });
        }
    }
    Ok(())
}

/// Checks that a transaction that ended before another began commits before the other's snapshot, overall or
/// within a process.
fn in_order(
    facts: &Facts<'_>,
    order: &[OpId],
    places: &[Vec<usize>],
    respects: Evidence,
) -> Result<(), Broken> {
    if respects == Evidence::Data {
        return Ok(());
    }
    // The transaction with the latest invocation among those with a snapshot, by process and overall.
    let mut latest: FxHashMap<Option<u64>, OpId> = FxHashMap::default();
    for (place, &id) in order.iter().enumerate() {
        let everybody = (respects == Evidence::Realtime).then_some(None);
        for of in everybody.into_iter().chain([Some(facts.of_id(id).process)]) {
            let last = latest.entry(of).or_insert(id);
            if places[id.0 as usize][0] != place && facts.in_time(id, *last) {
                let problem = format!("T{id} had ended before T{last} began, but commits after its snapshot");
                return Err(Broken { by: id, problem });
            }
            if facts.of_id(*last).invoked < facts.of_id(id).invoked {
                *last = id;
            }
        }
    }
    Ok(())
}
