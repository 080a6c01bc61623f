//! Keeps the recovery verdicts of runs that 0.6.0 or an older release stored.
//!
//! Those runs have no control, and the oldest have no audit, so their `results.json` says which stalls are findings.

use crate::results::Results;
use checker::history::Nanos;
use ordeal_model::{Doubt, DoubtKind, IncidentKind};

use crate::Finding;
use crate::judge::incident::Incident;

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
