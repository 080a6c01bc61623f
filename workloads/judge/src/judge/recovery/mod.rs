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
use ordeal_model::{Contrast, Doubt, DoubtKind, IncidentKind, Mark, Stall, WITNESSES, is_rejection};

use self::outage::{Extent, Outage};
use super::incident::Incident;
use crate::analysis::NEEDS_REPAIR;
use crate::analysis::audit::{Audit, error_kind};
use crate::analysis::coverage::Coverage;
use crate::analysis::events::{Entry, Note};
use crate::analysis::exercise::{is_exercise, name_of};
use crate::analysis::faults::FaultRecord;
use crate::analysis::numbers::seconds;
use crate::analysis::rule::unfinished_work;
use crate::analysis::summary::Conduct;

pub(crate) use stored::{has_stalls_without_control, keep_stored_recovery};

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
    /// The run had no faults, so a control would only repeat it.
    NoFaults,
}

impl Baseline<'_> {
    /// Why no control shows that the request of `stall` can work, and what to do about it. The words of an error may
    /// differ each time, so it is enough that the control fails the same function.
    pub(super) fn why_not_a_bug(self, stall: &Stall) -> Option<String> {
        match self {
            Self::Control(Some(Contrast::Skipped)) | Self::SameRequest => None,
            Self::NoFaults => Some(
                "The store has a limit, is overloaded, or has a bug that needs no fault. See its logs, and raise the \
                 limit, or lower --rate or --ops-per-key"
                    .to_owned(),
            ),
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
    let (mut incidents, doubt) = match unresponsive(history) {
        Some((incident, starved_ms)) => {
            let excuse = excuse(history, conduct, coverage, Nanos(u64::MAX));
            let failure = &incident.finding.sentence;
            match (starved_ms, excuse) {
                (0, None) => (vec![incident], None),
                (0, Some(excuse)) => (Vec::new(), Some(excused(failure, excuse))),
                _ => {
                    let starved = seconds(starved_ms);
                    let why =
                        format!("{failure}, but this machine was overloaded for {starved} of that time");
                    (Vec::new(), Some(doubt_kind(excuse).because(why)))
                }
            }
        }
        None => failed_audits(history, conduct, coverage, baseline),
    };
    for incident in &mut incidents {
        incident
            .stuck
            .extend(notes(history).filter_map(|(_, note)| match note {
                Note::Absent { node } => Some(node),
                _ => None,
            }));
    }
    (incidents, doubt)
}

fn doubt_kind(excuse: Option<&str>) -> DoubtKind {
    excuse.map_or(DoubtKind::Unrecovered, |_| DoubtKind::UnrecoveredWithExcuse)
}

fn excused(failure: &str, excuse: &str) -> Doubt {
    DoubtKind::UnrecoveredWithExcuse.because(format!("{failure}; that is no finding, because {excuse}"))
}

/// Whether a control would decide if a failed audit is a finding.
pub(crate) fn needs_control(history: &History, conduct: &Conduct, coverage: &Coverage) -> bool {
    let is_open = |it: &Outage<'_>| {
        it.why_not_stalled().is_none() && excuse(history, conduct, coverage, it.end()).is_none()
    };
    with_outages(history, conduct, |outages| outages.iter().any(is_open))
}

pub(super) fn has_failed_audit(history: &History) -> bool {
    audits(history).any(|(_, it)| !it.failures.is_empty())
}

pub(super) fn has_last_audit(history: &History) -> bool {
    audits(history).any(|(_, it)| it.is_last)
}

/// The functions that a control has sent, and that never worked in it. Its audit does not repeat those.
pub fn never_served(history: &History) -> Vec<String> {
    let mut functions = BTreeMap::<&str, bool>::new();
    for operation in history.operations() {
        *functions.entry(operation.f()).or_default() |= operation.outcome() == Outcome::Ok;
    }
    let unserved = functions.into_iter().filter(|(_, has_worked)| !has_worked);
    unserved.map(|(f, _)| f.to_owned()).collect()
}

/// What has failed an audit of a control. `None` if it ended before it could tell, or if nothing ever worked in it.
pub fn lasting_errors(history: &History) -> Option<Vec<Stall>> {
    // A store that is full may pass its last audit, which adds little to it.
    let failures = audits(history).flat_map(|(_, it)| it.failures);
    let mut stalls = Vec::from_iter(failures.map(|it| it.stall()));
    match audits(history).find(|(_, it)| it.is_last) {
        // An audit repeats only what has worked, so one without requests shows nothing.
        Some((_, audit)) if audit.requests > 0 => stalls.extend(unfinished_work(history)),
        Some(_) if stalls.is_empty() => return None,
        None if stalls.is_empty() => return lasting_errors_of_exercise(history),
        _ => {}
    }
    Some(stalls)
}

/// The kinds of request whose last responses were all failures. `None` for another workload, and for a
/// load that did not finish.
fn lasting_errors_of_exercise(history: &History) -> Option<Vec<Stall>> {
    (is_exercise(history) && Conduct::of(history).cut_short.is_none()).then_some(())?;
    let mut streaks = BTreeMap::<String, Vec<&str>>::new();
    for operation in history.operations() {
        let name = name_of(operation);
        match operation.error() {
            Some(error) => streaks.entry(name).or_default().push(error),
            None => drop(streaks.remove(&name)),
        }
    }
    let lasting = streaks
        .into_iter()
        .filter(|(_, errors)| errors.len() >= WITNESSES);
    let stall = |(function, errors): (String, Vec<&str>)| {
        let error = format!("{:.1000}", errors.last()?);
        Some(Stall { function, error })
    };
    Some(lasting.filter_map(stall).collect())
}

/// Why the system is allowed to be stalled at `time`. A later fault is no excuse.
fn excuse(history: &History, conduct: &Conduct, coverage: &Coverage, time: Nanos) -> Option<&'static str> {
    if stored::has_stalls_of_exercise(history) {
        return None;
    }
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
        fault.applied
            && fault.from_ns <= time.0
            && NEEDS_REPAIR.contains(&fault.plain_family())
            && !is_repaired(fault)
    };
    if conduct.faults.iter().any(needs_repair) {
        Some("a store may wait for repair after a fault of its disk")
    } else if !conduct.suspended.is_empty() {
        Some("a signal from outside had suspended a node")
    } else if !conduct.crashes.is_empty() || !conduct.suspect.is_empty() {
        Some("a node had exited")
    } else {
        let next_measured = notes(history).find_map(|(at, note)| match note {
            Note::Measured(measured) if at >= time => Some(measured),
            _ => None,
        });
        next_measured
            .or(coverage.measured)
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
    coverage: &Coverage,
    baseline: Baseline<'_>,
) -> (Vec<Incident>, Option<Doubt>) {
    with_outages(history, conduct, |outages| {
        let mut incidents = Vec::new();
        let mut doubt = None;
        let mut excused_stall = None;
        let (mut seen, mut down) = (BTreeSet::new(), BTreeSet::new());
        for outage in &outages {
            let failure = outage.failure;
            if down.contains(&failure.node) || !seen.insert((&failure.function, error_kind(&failure.error))) {
                continue;
            }
            let excuse = excuse(history, conduct, coverage, outage.end());
            let mut advice = outage.why_not_stalled();
            // A store that may stay stalled gets no control.
            if advice.is_none() && excuse.is_none() {
                advice = outage.why_not_a_bug(baseline);
            }
            if let Some(advice) = advice {
                doubt
                    .get_or_insert(doubt_kind(excuse).because(format!("{}. {advice}", outage.observation())));
                continue;
            }
            let incident = outage.incident();
            if let Some(excuse) = excuse {
                excused_stall.get_or_insert(excused(&incident.finding.sentence, excuse));
            } else {
                incidents.push(incident);
            }
            if outage.extent == Extent::Everything {
                down.extend(&failure.nodes);
            }
        }
        (incidents, excused_stall.or(doubt))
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
pub(super) fn audits(history: &History) -> impl Iterator<Item = (Nanos, Audit)> {
    notes(history).filter_map(|(at, note)| match note {
        Note::Audit(audit) => Some((at, audit)),
        Note::Exercise(Mark::Stuck(stuck)) => Some((at, stored::audit_of(&stuck))),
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
