//! Withholds a verdict that depends on calls which the simulated disk could not observe.

use nemesis::disk::Trace;

use super::explore::Explored;
use super::findings::FailureGroup;

/// Turns each new finding that an unseen `sync` could refute into a note and a doubt. Also doubts a pass that an unseen
/// range of an `msync` could refute.
pub(super) fn review(traces: &[Trace], explored: &mut Explored) {
    if let Some(why) = traces.iter().find_map(Trace::unseen_ranges) {
        explored.doubt = Some(format!(
            "the store syncs a mapped file, but the range of an `msync` cannot be seen here: {why}"
        ));
    }
    let Some(why) = traces.iter().find_map(Trace::unseen_syncs) else {
        return;
    };
    let needs_loss =
        |it: &FailureGroup| it.recovery.is_some() || !(it.cause.kill_is_enough || it.cause.state.is_empty());
    for finding in (explored.findings).extract_if(.., |it| it.finding().known.is_none() && needs_loss(it)) {
        explored.notes.push(format!(
            "a bug, unless `sync` or `syncfs` prevents it: {}",
            finding.cause.sentence
        ));
        explored.doubt = Some(format!(
            "a check fails if unsynced changes are lost, but calls of `sync` and `syncfs` cannot be seen here: {why}"
        ));
    }
}
