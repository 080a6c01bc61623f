//! The acknowledged writes of a recording, after which a pass requires power failures.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::ops::Range;
use std::time::Instant;

use checker::history::{History, Nanos, OpId, Outcome};
use ordeal_judge::mutates;
use ordeal_runner::Player;

/// An acknowledged write of the recording.
pub(super) struct Acknowledged {
    pub(super) function: String,
    /// With `exercise`, the name of its template.
    pub(super) template: Option<String>,
    /// Whether it changes a key that has a value.
    pub(super) had_value: bool,
    pub(super) during: Range<Instant>,
    /// Whether no other write to its key overlaps or repeats it. One that does could hide its loss.
    pub(super) is_alone: bool,
}

pub(super) fn acknowledged_writes(history: &History, player: &Player<'_>) -> Vec<Acknowledged> {
    let mut present = BTreeSet::new();
    let mut writes = Vec::new();
    let overlapping = overlapping_writes(history);
    for operation in history.operations() {
        let is_acknowledged = operation.outcome() == Outcome::Ok && mutates(operation);
        let Some(end) = operation.completed_at().filter(|_| is_acknowledged) else {
            continue;
        };
        let had_value = match operation.f() {
            "delete" => present.remove(&operation.key()),
            _ => !present.insert(operation.key()),
        };
        writes.push(Acknowledged {
            function: ordeal_judge::checklist::name_of_write(operation).to_owned(),
            template: None,
            had_value,
            during: player.instant(operation.invoked_at())..player.instant(end),
            is_alone: !overlapping.contains(&operation.id()),
        });
    }
    writes
}

/// The writes that overlap another one on the same key, unless that has failed.
fn overlapping_writes(history: &History) -> HashSet<OpId> {
    let (mut overlapping, mut latest) = (HashSet::new(), HashMap::new());
    for write in (history.operations()).filter(|it| mutates(*it) && it.outcome() != Outcome::Fail) {
        let end = write.completed_at().filter(|_| write.outcome() == Outcome::Ok);
        let own = (end.unwrap_or(Nanos(u64::MAX)), write.id());
        let last = latest.entry(write.key()).or_insert((Nanos(0), write.id()));
        if last.0 > write.invoked_at() {
            overlapping.extend([last.1, write.id()]);
        }
        *last = own.max(*last);
    }
    overlapping
}
