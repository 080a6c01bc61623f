//! Keeps the recovery verdicts of runs that older releases stored.
//!
//! Runs of 0.6.0 or older have no control, and the oldest have no audit, so their `results.json` says which stalls are
//! findings. Up to 0.7.0, the workload `exercise` recorded a stall as a [`Stuck`], and only if it had no excuse.

use std::time::Duration;

use checker::history::{History, Nanos};
use ordeal_model::{Doubt, DoubtKind, Failing, IncidentKind, Mark, Stuck};

use super::{HAS_CONTROLS, notes};
use crate::Finding;
use crate::analysis::audit::{Audit, FailingRequest};
use crate::analysis::events::Note;
use crate::analysis::exercise::{is_exercise, setting};
use crate::judge::incident::Incident;
use crate::results::Results;

fn stalls_of_exercise(history: &History) -> impl Iterator<Item = Stuck> {
    notes(history).filter_map(|(_, note)| match note {
        Note::Exercise(Mark::Stuck(stuck)) => Some(stuck),
        _ => None,
    })
}

pub(super) fn has_stalls_of_exercise(history: &History) -> bool {
    is_exercise(history) && stalls_of_exercise(history).next().is_some()
}

/// Whether the release that recorded the stalls of `exercise` ran no control for them.
pub(crate) fn has_stalls_without_control(history: &History) -> bool {
    has_stalls_of_exercise(history)
        && (!history.header().other.contains_key(HAS_CONTROLS)
            || setting(history, "script").is_some()
            || stalls_of_exercise(history).all(|it| it.failing == Failing::Start))
}

pub(super) fn audit_of(stuck: &Stuck) -> Audit {
    let failure = FailingRequest::of_exercise(&stuck.node, &stuck.failing, &stuck.error);
    // The wait ended at the limit, so the limit itself would let any pause of the machine undo the finding.
    Audit::of_one(failure, Duration::from_millis(stuck.lasted_ms), Duration::ZERO)
}

/// Limits the stalls among `incidents` to those that `stored` has, and takes its doubt.
pub(crate) fn keep_stored_recovery(
    stored: &Results,
    incidents: &mut Vec<Incident>,
    doubt: &mut Option<Doubt>,
) {
    let (name, mut stalls) = (IncidentKind::NoRecovery.name(), stored.findings());
    stalls.retain(|it| it.signature.is_stall());
    let is_stored = |it: &Incident| {
        let symptom = it.occurrence().signature.symptom();
        stalls.iter().any(|it| it.signature.symptom() == symptom)
    };
    incidents.retain(|it| it.finding.kind != name || is_stored(it));
    let anomaly = stored.anomalies.iter().find(|it| it.kind == name);
    if let Some((anomaly, finding)) = anomaly.zip(stalls.first())
        && !incidents.iter().any(|it| it.finding.kind == name)
    {
        let times = finding
            .circumstances
            .between_s
            .into_iter()
            .flat_map(<[f64; 2]>::from);
        let facts = times.map(|at| (Nanos((at * 1e9).round() as u64), anomaly.sentence.clone()));
        let mut incident = Incident::new(
            IncidentKind::NoRecovery,
            stored.sentence.clone(),
            anomaly.sentence.clone(),
            facts.collect(),
        );
        incident.identity = Some(Finding::new(finding.signature.symptom()));
        incidents.push(incident);
    }
    // The oldest results have only the messages of their doubts.
    let untyped = (stored.doubts.iter())
        .filter(|it| stored.reasons.is_none() && it.contains("with every fault healed"));
    *doubt = (stored.reasons.iter().flatten())
        .find(|it| matches!(it.kind, DoubtKind::Unrecovered | DoubtKind::UnrecoveredWithExcuse))
        .cloned()
        .or_else(|| untyped.map(|it| DoubtKind::Unrecovered.because(it)).next());
}
