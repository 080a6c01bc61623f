//! The doubts about a run that no item of its checklist explains.

use std::collections::BTreeSet;

use checker::history::{History, Nanos, Operation};
use ordeal_model::{Doubt, DoubtKind, EXERCISE, ErrorCode, is_rejection};

use super::recovery::{FEWEST_FAILURES, has_last_audit};
use crate::analysis::operations::{has_result, mutates};
use crate::analysis::{Conduct, FINAL, LOAD};

/// A shorter gap in the writes may be a hiccup of a busy machine, in nanoseconds.
const SHORTEST_GAP_NS: u64 = 1_000_000_000;
/// A gap must also span this many average intervals between writes.
const GAP_INTERVALS: u64 = 10;

/// In a run without faults or an audit, nothing shows whether requests that failed until its end would work again.
pub(super) fn stopped_serving(history: &History, conduct: &Conduct) -> Option<Doubt> {
    let is_exercise = history.header().model.as_deref() == Some(EXERCISE);
    if !conduct.faults.is_empty() || conduct.cut_short.is_some() || is_exercise || has_last_audit(history) {
        return None;
    }
    let load = || (history.operations()).filter(|it| it.invoked_at().0 < conduct.load_end_ns);
    let of_writes = Ending::of(history, load().filter(|it| mutates(*it)));
    // A brief run of failures is usual only in a store that has had failures before, or in a race between clients.
    let is_usual =
        |it: &Ending<'_>| it.has_failed_before || ErrorCode::of(it.error) == Some(ErrorCode::InVain);
    let of_writes = of_writes.filter(|it| it.is_long || !is_usual(it));
    let of_function = |f| {
        Some((
            f,
            Ending::of(history, load().filter(|it| it.f() == f)).filter(|it| it.is_long)?,
        ))
    };
    let functions = || BTreeSet::from_iter(load().map(Operation::f));
    let (what, ending) =
        (of_writes.map(|it| ("write", it))).or_else(|| functions().into_iter().find_map(of_function))?;
    Some(DoubtKind::Unrecovered.because(format!(
        "no {what} succeeded from {} to the end of the load: {}. The store has a limit, is overloaded, or has a bug \
         that needs no fault. See its logs, and raise the limit, or lower --rate or --ops-per-key",
        ending.last_success, ending.error
    )))
}

/// The failures with which a series of operations ends.
struct Ending<'a> {
    last_success: Nanos,
    error: &'a str,
    /// Whether they lasted much longer than the usual time between two successes.
    is_long: bool,
    has_failed_before: bool,
}

impl<'a> Ending<'a> {
    /// `None` if they are too few, or nothing has succeeded.
    fn of(history: &History, operations: impl Iterator<Item = Operation<'a>>) -> Option<Self> {
        // A user's own workload may be refused for good, as when a product is sold out.
        let is_own = history.header().model.as_deref() == Some("program");
        let is_refused = |it: &Operation<'_>| is_own && it.error().is_some_and(is_rejection);
        let (served, mut failed): (Vec<_>, Vec<_>) =
            operations.partition(|it| has_result(*it) || is_refused(it));
        let last = served.iter().filter_map(|it| it.completed_at()).max()?;
        let has_failed_before = failed
            .iter()
            .any(|it| it.completed_at() < Some(Nanos(last.0.saturating_sub(SHORTEST_GAP_NS))));
        failed.retain(|it| it.completed_at() > Some(last));
        let gap = SHORTEST_GAP_NS.max(last.0 / served.len() as u64 * GAP_INTERVALS);
        let latest = failed.iter().max_by_key(|it| it.completed_at())?;
        (failed.len() >= FEWEST_FAILURES as usize).then(|| Self {
            last_success: last,
            error: latest.error().unwrap_or_default(),
            is_long: latest.completed_at() >= Some(Nanos(last.0 + gap)),
            has_failed_before,
        })
    }
}

/// The reasons that concern the run itself, such as a node that was killed from outside. They usually explain why
/// operations or faults are missing.
pub(super) fn disruptions(conduct: &Conduct) -> Vec<Doubt> {
    let mut doubts = Vec::new();
    for (node, how) in conduct.killed_by_others() {
        let advice = match how.contains("SIGKILL") || how == "exit code 137" {
            true => {
                "it may have run out of memory. Check `dmesg`, then give it more memory or run fewer nodes"
            }
            false => "check its log, and whether something else signals it. Then repeat the run",
        };
        let verb = if how == "exit code 0" { "stopped" } else { "killed" };
        doubts.push(
            DoubtKind::KilledFromOutside
                .because(format!("{node} was {verb} ({how}), but not by Ordeal: {advice}")),
        );
    }
    doubts.extend(conduct.suspended.iter().map(|node| {
        DoubtKind::KilledFromOutside.because(format!(
            "{node} was suspended by a signal that Ordeal did not send: find its sender, and repeat the run"
        ))
    }));
    for node in &conduct.trapped {
        doubts.push(DoubtKind::KilledByTracer.because(format!(
            "{node} stopped at a breakpoint that Ordeal could not remove, as when a program copies its own code. \
             Remove `functions` from [node], or choose a pattern that leaves that code out"
        )));
    }
    if let Some(why) = &conduct.cut_short {
        doubts.push(DoubtKind::CutShort.because(format!("the run was cut short: {why}")));
    }
    if conduct.unknown_events > 0 {
        doubts.push(DoubtKind::Unreadable.because(format!(
            "{} nemesis events are unknown to this version of Ordeal. Analyze the history with the version that wrote it",
            conduct.unknown_events
        )));
    }
    doubts.extend_from_slice(&conduct.suspect);
    for fault in conduct.faults.iter().filter(|fault| !fault.healed) {
        let seen = if fault.seen_healed.is_empty() {
            "no probe confirmed it"
        } else {
            &fault.seen_healed
        };
        doubts.push(DoubtKind::NotHealed.because(format!("{} was not healed: {seen}", fault.description)));
    }
    for what in &conduct.not_ready {
        doubts.push(
            DoubtKind::NotHealed.because(format!("the cluster was not ready after the final heal: {what}")),
        );
    }
    let has_served = |phase: &str| conduct.done.contains_key(phase);
    let is_complete = conduct.cut_short.is_none() && conduct.unread > 0;
    if is_complete && has_served(LOAD) && conduct.done_struck.is_empty() && !has_served(FINAL) {
        doubts.push(DoubtKind::NotHealed.because(
            "the system served before the first fault, and never again after it. See the nodes' logs",
        ));
    }
    doubts
}
