//! What follows a verdict: the signatures of its findings, the results of experiments, and the next commands.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use nemesis::FaultPlan;
use nemesis::plan::FaultStep;
use ordeal_judge::{Breakage, Control, Finding, principal, unseen_in_run};
use ordeal_model::{KnownBug, Signature, fault_kind};
use ordeal_report::{Diagnosis, FollowUp};

use crate::config::command_on;

/// Adds what `reduce` has found out about the run in `dir`, whose main `failure` it has given the signature `reduced`.
pub(crate) fn add_experiments(
    dir: &Path,
    reduced: &Signature,
    failure: &Breakage<'_>,
    diagnosis: &mut Diagnosis,
) {
    let Some(needs) = &reduced.needs else { return };
    let plan = fs::read_to_string(dir.join("reduced/plan.json")).unwrap_or_default();
    let is_needed = |step: &FaultStep| needs.contains(fault_kind(&step.fault.label()));
    let without_others = FaultPlan::from_json(&plan).is_ok_and(|plan| plan.steps.iter().all(is_needed));
    diagnosis.add_experiments(failure, (needs, reduced.file.as_deref()), without_others);
}

pub(crate) fn of(dir: &Path, findings: &[Finding], known: &[KnownBug], doubts: &[String]) -> FollowUp {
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
