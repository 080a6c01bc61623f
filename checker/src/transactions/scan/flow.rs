//! Finds circular information flow (`G1c`) among reads that several writes could explain.
//!
//! Some reads do not identify the write that they saw: a listing of keys, the result of a delete, and a read of a value
//! that was written more than once. They therefore add no edge to a dependency graph. Read committed only requires that
//! one of the possible writers commits before the reader. Such a commit order can be built greedily, since committing
//! an operation never prevents another from committing.

use rustc_hash::{FxHashMap, FxHashSet};

use super::describe::illegal;
use crate::history::{History, OpId, Operation, Outcome};
use crate::model::scan::{CIRCULAR_FLOW, KeyState, ScanHistory};
use crate::verdict::{Anomaly, Verdict};

/// The maximum number of reads that the explanation describes.
const MOST_DESCRIBED: usize = 8;

/// Maps each operation that cannot commit to one of its reads for which no possible writer can commit first.
type Blocked = FxHashMap<OpId, KeyState>;

/// Looks for a set of operations in which each has read a value that only operations in the set can have written.
/// Returns an invalid verdict if there is one.
pub(super) fn circular_flow(history: &History, scans: &ScanHistory) -> Option<Verdict> {
    let blocked = blocked(history, scans);
    let is_ok = |op: &OpId| history.operation(*op).outcome() == Outcome::Ok;
    let mut core = awaited(scans, &blocked, blocked.keys().copied().filter(is_ok).min()?);
    // The starting operation may depend on the cycle without being part of it. Restart from a later operation for as
    // long as that shrinks the set.
    while let Some(smaller) = (core.iter().copied().rfind(is_ok))
        .map(|last| awaited(scans, &blocked, last))
        .filter(|smaller| smaller.len() < core.len())
    {
        core = smaller;
    }
    core.sort_unstable();
    let reads = core.iter().take(MOST_DESCRIBED).map(|op| {
        let (read, line) = (blocked[op], history.operation(*op).line());
        let names = writers(scans, read)
            .take(MOST_DESCRIBED)
            .map(|it| format!("T{it}"));
        let more = if scans.sources(read).len() > MOST_DESCRIBED {
            " or a later one of these operations"
        } else {
            ""
        };
        format!(
            "T{op} (line {line}) found {}, which only {}{more} wrote",
            scans.show(read),
            Vec::from_iter(names).join(" or ")
        )
    });
    let sentence = format!(
        "No operation can have committed first: {}",
        Vec::from_iter(reads).join("; ")
    );
    Some(illegal(
        history,
        Anomaly::Isolation(CIRCULAR_FLOW),
        sentence,
        None,
        &core,
    ))
}

fn writers(scans: &ScanHistory, read: KeyState) -> impl Iterator<Item = OpId> {
    scans.sources(read).iter().map(|&part| scans.part(part).op)
}

/// Repeatedly commits the operations whose reads all have a committed source, and returns those that never commit.
fn blocked(history: &History, scans: &ScanHistory) -> Blocked {
    let all = 0..scans.parts.len() as u32;
    let states = |op: OpId| {
        let writes = scans.parts_of(op, &all).flat_map(|part| scans.writes(part));
        let values = writes.filter(|write| !write.is_missing());
        values.flat_map(|write| [write.state, KeyState::existing(write.key).state])
    };
    // `waiting` maps each state to the reads that wait for it to be written. `counts` holds the number of waiting reads
    // of each operation.
    let (mut waiting, mut counts) = (FxHashMap::<_, Vec<_>>::default(), vec![0_u32; history.len()]);
    for op in history.operations().map(Operation::id) {
        for &read in scans.parts_of(op, &all).flat_map(|part| scans.reads(part)) {
            if scans.needs_writer(read) {
                waiting.entry(read.state).or_default().push((op, read));
                counts[op.0 as usize] += 1;
            }
        }
    }
    let ops = history.operations().map(Operation::id);
    let mut ready = Vec::from_iter(ops.filter(|op| counts[op.0 as usize] == 0));
    while let Some(op) = ready.pop() {
        for (reader, _) in states(op).filter_map(|state| waiting.remove(&state)).flatten() {
            counts[reader.0 as usize] -= 1;
            ready.extend((counts[reader.0 as usize] == 0).then_some(reader));
        }
    }
    // For each blocked operation, keep the read with the fewest sources, which keeps the counterexample small. The sort
    // is descending because later entries overwrite earlier ones in the map.
    let mut reads = Vec::from_iter(waiting.into_values().flatten());
    reads.sort_unstable_by_key(|&(_, read)| std::cmp::Reverse((scans.sources(read).len(), read.state)));
    reads.into_iter().collect()
}

/// Returns `first` and every operation that it waits for, directly or indirectly, in breadth-first order.
fn awaited(scans: &ScanHistory, blocked: &Blocked, first: OpId) -> Vec<OpId> {
    let (mut found, mut next) = (vec![first], 0);
    let (mut seen, mut states) = (FxHashSet::from_iter([first]), FxHashSet::default());
    while let Some(read) = found.get(next).map(|op| blocked[op]) {
        if states.insert(read.state) {
            found.extend(writers(scans, read).filter(|op| seen.insert(*op)));
        }
        next += 1;
    }
    found
}
