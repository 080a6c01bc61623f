//! What follows a verdict: the signatures of its findings, the results of experiments, and the next commands.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use nemesis::FaultPlan;

use crate::analysis::{Diagnosis, FaultRecord};
use crate::config::command_on;
use crate::finding::{Control, Finding, KnownBug, fault_kind, principal, unseen_in_run};
use crate::report::FollowUp;

/// Adds what `reduce` has found out about the run in `dir`.
pub(super) fn add_experiments(
    dir: &Path,
    findings: &mut [Finding],
    diagnosis: &mut Diagnosis,
    faults: &[FaultRecord],
) {
    let Some(explained) = Finding::explained(dir) else {
        return;
    };
    let symptom = explained.all_symptoms().remove(0);
    let is_it = |finding: &Finding| finding.known == explained.known && finding.fits(&symptom);
    let Some(place) = findings.iter().position(is_it) else {
        return;
    };
    let plan = fs::read_to_string(dir.join("reduced/plan.json")).unwrap_or_default();
    // The diagnosis is about the first finding. It may rely on the plan only if each of its faults is needed.
    if let (0, Ok(plan), Some(needs)) = (place, FaultPlan::from_json(&plan), &explained.signature.needs)
        && plan
            .steps
            .iter()
            .all(|step| needs.contains(fault_kind(&step.fault.label())))
    {
        diagnosis.narrow(needs, explained.signature.file.as_deref());
    }
    if let (0, Some(needs)) = (place, &explained.signature.needs) {
        diagnosis.keep_in_view(needs, faults);
    }
    let finding = &mut findings[place];
    (finding.signature, finding.evidence) = (explained.signature, explained.evidence);
}

pub(super) fn of(dir: &Path, findings: &[Finding], known: &[KnownBug], doubts: &[String]) -> FollowUp {
    let mut notes = unseen_in_run(known, findings);
    let Some(principal) = principal(findings) else {
        return FollowUp {
            notes,
            ..FollowUp::default()
        };
    };
    for (place, other) in findings
        .iter()
        .enumerate()
        .filter(|(_, other)| *other != principal)
    {
        let signature = &other.signature;
        notes.push(match &other.known {
            Some(reason) if place == 0 => format!(
                "The proof above is of a known bug: {signature} ({reason}). The new finding is {}",
                principal.describe()
            ),
            Some(reason) => format!("Also found, and known: {signature} ({reason})"),
            None => format!("Further signature: {signature}"),
        });
    }
    if principal.known.is_some() {
        notes.extend(doubts.iter().map(|doubt| format!("Not a pass: {doubt}")));
        let blind_spots = BTreeSet::from_iter(findings.iter().flat_map(|it| &it.not_checked));
        notes.extend(blind_spots.iter().map(|it| format!("Not checked: {it}")));
    }
    let dir = &Control::failed_run(dir).unwrap_or_else(|| dir.to_owned());
    let command = |name| dir.join("test.toml").is_file().then(|| command_on(name, dir));
    FollowUp {
        signature: Some(principal.signature.to_string()),
        needs: principal.evidence.clone(),
        known: principal.known.clone(),
        replay: command("replay"),
        reduce: command("reduce").filter(|_| principal.signature.needs.is_none()),
        notes,
    }
}
