//! Decides whether a system has recovered from its faults.
//!
//! The runner's audits ask the store, and record the answer as an [`Audit`]. `outage.rs` describes what failed them.
//! A failed audit is a finding only if a [`Baseline`] shows that the request can work.

mod outage;
mod stored;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use checker::history::{History, Nanos, Outcome};
use ordeal_model::{Contrast, Doubt, DoubtKind, IncidentKind, Stall, is_rejection};

use self::outage::{Extent, Outage};
use super::incident::Incident;
use crate::analysis::NEEDS_REPAIR;
use crate::analysis::audit::{Audit, FailingRequest, error_kind};
use crate::analysis::coverage::Coverage;
use crate::analysis::events::{Entry, Note};
use crate::analysis::faults::FaultRecord;
use crate::analysis::numbers::seconds;
use crate::analysis::rule::unfinished_work;
use crate::analysis::summary::Conduct;

pub(crate) use stored::keep_stored_recovery;

/// Fewer failures in a row than this may be chance.
pub const FEWEST_FAILURES: u32 = 3;

/// The field of a history's header that says whether Ordeal can start the cluster again, for a control. Histories of
/// 0.6.0 and older lack it.
pub const HAS_CONTROLS: &str = "controls";

/// What shows that a request which stalled can work.
#[derive(Debug, Clone, Copy)]
pub enum Baseline<'a> {
    /// A control without faults, unless that has not run.
    Control(Option<&'a Contrast>),
    /// No control is possible, so the very same request must have worked earlier in the run.
    SameRequest,
}

impl Baseline<'_> {
    /// Why no control shows that the request of `stall` can work, and what to do about it. The words of an error may
    /// differ each time, so it is enough that the control fails the same function.
    pub(super) fn why_not_a_bug(self, stall: &Stall) -> Option<String> {
        match self {
            Self::Control(Some(Contrast::Skipped)) | Self::SameRequest => None,
            Self::Control(Some(Contrast::Finished {
                folder,
                failures,
                functions,
            })) => {
                let has_error = failures
                    .iter()
                    .any(|it| error_kind(it) == error_kind(&stall.error));
                (has_error || functions.contains(&stall.function)).then(|| {
                    format!(
                        "It also fails in a control run without faults ({}), so the store has a limit, is overloaded, \
                         or has a bug that needs no fault. Raise the limit, or lower --rate, --ops-per-key or \
                         --time-limit",
                        folder.display()
                    )
                })
            }
            Self::Control(Some(Contrast::Inconclusive { reason })) => Some(format!(
                "The store may have a limit, and the control run without faults could not tell: {reason}"
            )),
            Self::Control(None) => Some(
                "The store may have a limit, and no control run without faults has finished. Repeat the run"
                    .to_owned(),
            ),
        }
    }
}

/// The failures to recover, and the reason if the run leaves open whether the system has recovered.
pub(super) fn check(
    history: &History,
    conduct: &Conduct,
    coverage: &Coverage,
    baseline: Baseline<'_>,
) -> (Vec<Incident>, Option<Doubt>) {
    let excuse = excuse(conduct, coverage);
    let (mut incidents, mut why) = match unresponsive(history) {
        Some((incident, 0)) => (vec![incident], None),
        Some((incident, starved_ms)) => {
            let (failure, starved) = (incident.finding.sentence, seconds(starved_ms));
            (
                Vec::new(),
                Some(format!(
                    "{failure}, but this machine was overloaded for {starved} of that time"
                )),
            )
        }
        // A store that may stay stalled gets no control.
        None if excuse.is_some() => {
            failed_audits(history, conduct, Baseline::Control(Some(&Contrast::Skipped)))
        }
        None => failed_audits(history, conduct, baseline),
    };
    if let Some(excuse) = excuse
        && !incidents.is_empty()
    {
        why = Some(format!(
            "{}; that is no finding, because {excuse}",
            incidents[0].finding.sentence
        ));
        incidents.clear();
    }
    for incident in &mut incidents {
        incident
            .stuck
            .extend(notes(history).filter_map(|(_, note)| match note {
                Note::Absent { node } => Some(node),
                _ => None,
            }));
    }
    let kind = excuse.map_or(DoubtKind::Unrecovered, |_| DoubtKind::UnrecoveredWithExcuse);
    (incidents, why.map(|why| kind.because(why)))
}

/// Whether a control would decide if a failed audit is a finding.
pub(crate) fn needs_control(history: &History, conduct: &Conduct, coverage: &Coverage) -> bool {
    let is_open = |outages: Vec<Outage<'_>>| outages.iter().any(|it| it.why_not_stalled().is_none());
    excuse(conduct, coverage).is_none() && with_outages(history, conduct, is_open)
}

/// What a control did not recover from. `None` if it ended before it could tell.
pub fn lasting_errors(history: &History) -> Option<Vec<Stall>> {
    let Some((_, audit)) = audits(history).find(|(_, it)| it.is_last) else {
        return super::exercise::lasting_errors(history);
    };
    let requests = audit.failures.iter().map(FailingRequest::stall);
    Some(requests.chain(unfinished_work(history)).collect())
}

/// Why the system is allowed to stay stalled.
fn excuse(conduct: &Conduct, coverage: &Coverage) -> Option<&'static str> {
    // After a full disk, room and a restart are all the repair that a store may need.
    let is_repaired = |fault: &FaultRecord| {
        // The end of a kill restarts its nodes, even those that had already exited.
        let kills = conduct.faults.iter().filter(|it| it.kind == "kill");
        let later = kills.filter(|it| fault.to_ns.is_some() && it.to_ns >= fault.to_ns);
        let restarted = BTreeSet::from_iter(later.flat_map(|it| &it.nodes));
        let has_restarted = !restarted.is_empty() && fault.nodes.iter().all(|it| restarted.contains(it));
        fault.plain_family() == "disk-full" && has_restarted
    };
    let needs_repair = |fault: &FaultRecord| {
        fault.applied && NEEDS_REPAIR.contains(&fault.plain_family()) && !is_repaired(fault)
    };
    if conduct.faults.iter().any(needs_repair) {
        Some("a store may wait for repair after a fault of its disk")
    } else if !conduct.suspended.is_empty() {
        Some("a signal from outside had suspended a node")
    } else if !conduct.crashes.is_empty() || !conduct.suspect.is_empty() {
        Some("a node had exited")
    } else {
        coverage
            .measured
            .is_some_and(|it| it.no_recovery_promised)
            .then_some("`no_recovery` of [scope] covers one of the faults")
    }
}

/// Calls `examine` with the requests that failed an audit, the broadest outage first.
fn with_outages<T>(history: &History, conduct: &Conduct, examine: impl FnOnce(Vec<Outage<'_>>) -> T) -> T {
    let audits = Vec::from_iter(audits(history));
    let mut outages = Vec::new();
    for audit in &audits {
        outages.extend(
            audit
                .1
                .failures
                .iter()
                .map(|it| Outage::of(history, conduct, audit, it)),
        );
    }
    outages.sort_by_key(|it| it.extent);
    examine(outages)
}

/// One finding for each stuck function and kind of error, and the first failure that may be no bug.
fn failed_audits(
    history: &History,
    conduct: &Conduct,
    baseline: Baseline<'_>,
) -> (Vec<Incident>, Option<String>) {
    with_outages(history, conduct, |outages| {
        let (mut incidents, mut doubt) = (Vec::new(), None);
        let (mut seen, mut down) = (BTreeSet::new(), BTreeSet::new());
        for outage in &outages {
            let failure = outage.failure;
            if down.contains(&failure.node) || !seen.insert((&failure.function, error_kind(&failure.error))) {
                continue;
            }
            if let Some(advice) = outage
                .why_not_stalled()
                .or_else(|| outage.why_not_a_bug(baseline))
            {
                doubt.get_or_insert(format!("{}. {advice}", outage.observation()));
            } else {
                incidents.push(outage.incident());
                down.extend(
                    failure
                        .nodes
                        .iter()
                        .filter(|_| outage.extent == Extent::Everything),
                );
            }
        }
        (incidents, doubt)
    })
}

/// The last success and the first failure of an outage that began before any fault.
pub(super) fn outage_before_any_fault(history: &History, conduct: &Conduct) -> Option<(Nanos, Nanos)> {
    with_outages(history, conduct, |outages| outages.first()?.before_any_fault())
}

/// A note for the user, if a function of their own workload ends up refused on a key, with an error that is new since
/// the first fault. No audit can tell whether that is right.
pub(crate) fn refused_keys_note(history: &History, conduct: &Conduct) -> Option<String> {
    let (mut usual, mut refused, calm_until) = (BTreeSet::new(), BTreeMap::new(), first_fault(conduct));
    for operation in history.operations() {
        let subject = (operation.f(), operation.key());
        match (
            operation.outcome(),
            operation.error().filter(|it| is_rejection(it)),
        ) {
            (Outcome::Ok, _) => drop(refused.remove(&subject)),
            (Outcome::Fail, Some(error)) if operation.invoked_at() < calm_until => {
                usual.insert(error_kind(error));
            }
            (Outcome::Fail, Some(error)) if !usual.contains(&error_kind(error)) => {
                refused.entry(subject).or_insert((0, error)).0 += 1;
            }
            _ => {}
        }
    }
    let ((f, key), (_, error)) = refused
        .into_iter()
        .find(|(_, (count, _))| *count >= FEWEST_FAILURES)?;
    Some(format!(
        "Not checked: whether the store is right to keep refusing {f} of {}: {error}. If it is, give that \
         response the outcome `mismatch`",
        key?
    ))
}

fn first_fault(conduct: &Conduct) -> Nanos {
    let starts = conduct.faults.iter().filter(|it| it.applied).map(|it| it.from_ns);
    Nanos(starts.min().unwrap_or(u64::MAX))
}

/// The audits, each with the time at which it ended.
fn audits(history: &History) -> impl Iterator<Item = (Nanos, Audit)> {
    notes(history).filter_map(|(at, note)| match note {
        Note::Audit(audit) => Some((at, audit)),
        _ => None,
    })
}

/// How long the runner was starved of CPU time, or its proxies or switch were behind, during `span`.
fn starved_ms(history: &History, span: Range<Nanos>) -> u64 {
    let periods = notes(history).filter_map(|(at, note)| match note {
        Note::Starved { lasted_ms } if span.contains(&at) => Some(lasted_ms),
        _ => None,
    });
    periods.sum()
}

fn notes(history: &History) -> impl Iterator<Item = (Nanos, Note)> {
    let events = history.nemesis_events().iter();
    events.filter_map(|event| match Entry::of(event) {
        Entry::Note(note) => Some((event.time, note)),
        _ => None,
    })
}

/// If a node kept failing its liveness probe, returns that finding, and the milliseconds for which the runner was
/// starved during the failure (see [`starved_ms`]).
fn unresponsive(history: &History) -> Option<(Incident, u64)> {
    notes(history).find_map(|(at, note)| {
        let Note::Unresponsive { node, lasted_ms, why } = note else {
            return None;
        };
        let since = Nanos(at.0.saturating_sub(lasted_ms * 1_000_000));
        let failure = format!(
            "the liveness probe of {node} failed for {} with no fault active ({why})",
            seconds(lasted_ms)
        );
        let facts = vec![
            (since, format!("{node} began to fail its liveness probe")),
            (at, failure.clone()),
        ];
        let headline = format!("{node} runs, but has stopped working");
        let incident = Incident::new(IncidentKind::NoRecovery, headline, failure, facts);
        Some((
            incident.with_stuck([node.as_str()]),
            starved_ms(history, since..at),
        ))
    })
}
