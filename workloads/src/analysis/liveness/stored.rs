//! Keeps the recovery verdicts of runs that release 0.4.0 stored.
//!
//! That release inferred recovery from the statistics of the load. Its histories have no audit, so its findings and
//! doubts are taken from `results.json`.

use std::path::Path;

use checker::history::{History, Nanos};

use crate::analysis::incident::Incident;
use crate::finding::{Finding, IncidentKind};
use crate::record::results::Results;
use crate::verdict::{Doubt, DoubtKind};

/// Replaces what the history shows about recovery with the results in `dir`, if 0.4.0 made this run.
pub(crate) fn keep_stored_recovery(
    dir: &Path,
    history: &History,
    incidents: &mut Vec<Incident>,
    doubt: &mut Option<Doubt>,
) {
    let header = history.header();
    let mut versions = header
        .other
        .get("versions")
        .and_then(serde_json::Value::as_array)
        .into_iter()
        .flatten();
    if !versions.any(|it| it[0] == "ordeal" && it[1] == "0.4.0")
        || header.model.as_deref() == Some(crate::exercise::EXERCISE)
    {
        return;
    }
    let Some(stored) = <Results>::read(dir)
        .ok()
        .filter(|it| it.started == header.started)
    else {
        return;
    };
    let name = IncidentKind::NoRecovery.name();
    incidents.retain(|it| it.finding.kind != name);
    let anomaly = stored.anomalies.iter().find(|it| it.kind == name);
    if let Some((anomaly, finding)) = anomaly.zip(stored.findings.iter().find(|it| it.signature.is_stall())) {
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
        incident.identity = Some(Finding::from(finding.signature.symptom()));
        incidents.push(incident);
    }
    *doubt = (stored.reasons.into_iter().flatten())
        .find(|it| matches!(it.kind, DoubtKind::Unrecovered | DoubtKind::UnrecoveredWithExcuse));
}
