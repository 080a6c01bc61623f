//! What follows a verdict: the signatures of its findings, the results of experiments, and the next commands.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use nemesis::FaultPlan;
use serde::Deserialize;

use crate::analysis::{CauseKind, Diagnosis};
use crate::config::command_on;
use crate::finding::{Control, Finding, KnownBug, Signature, fault_kind, principal, unseen};
use crate::report::FollowUp;

/// Adds what `reduce` has found out about the run in `dir`.
pub(super) fn add_experiments(dir: &Path, findings: &mut [Finding], diagnosis: &mut Diagnosis) {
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
        let mut kinds = Vec::from_iter(plan.steps.iter().map(|step| step.fault.kind.name().to_owned()));
        // A held fsync ends in a power failure, which has no step of its own.
        if plan
            .steps
            .iter()
            .any(|step| matches!(step.fault.kind, nemesis::FaultKind::HoldFsync { .. }))
        {
            kinds.push("power-failure".to_owned());
        }
        diagnosis.narrow(&kinds);
    }
    if place == 0 {
        causes_of_reduced_runs(dir, &symptom).for_each(|causes| diagnosis.keep_common(&causes));
    }
    let finding = &mut findings[place];
    (finding.signature, finding.evidence) = (explained.signature, explained.evidence);
}

/// For each run that the reduction kept and whose diagnosis is about `symptom`, the causes that fit that run.
fn causes_of_reduced_runs(dir: &Path, symptom: &Signature) -> impl Iterator<Item = Vec<CauseKind>> {
    #[derive(Deserialize)]
    struct Run {
        findings: Vec<Finding>,
        diagnosis: Candidates,
    }
    #[derive(Deserialize)]
    struct Candidates {
        candidates: Vec<Candidate>,
    }
    #[derive(Deserialize)]
    struct Candidate {
        cause: CauseKind,
    }
    let entries = |folder: PathBuf| {
        fs::read_dir(folder)
            .into_iter()
            .flatten()
            .flatten()
            .map(|it| it.path())
    };
    let runs = entries(dir.join("reduced/runs")).flat_map(entries);
    runs.filter_map(|run| serde_json::from_slice::<Run>(&fs::read(run.join("results.json")).ok()?).ok())
        .filter(|run| run.findings.first().is_some_and(|it| it.fits(symptom)))
        .map(|run| Vec::from_iter(run.diagnosis.candidates.iter().map(|it| it.cause)))
}

pub(super) fn of(dir: &Path, findings: &[Finding], known: &[KnownBug], doubts: &[String]) -> FollowUp {
    let mut notes = unseen(known, findings);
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

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_reduced_runs_that_diagnose_the_same_symptom_give_causes() {
        let dir = tempfile::tempdir().unwrap();
        for (name, symptoms, cause) in [
            ("1", ["divergence", "crash"], "replica-divergence"),
            ("2", ["lost-write", "divergence"], "dropped-write"),
        ] {
            let run = dir.path().join("reduced/runs/test").join(name);
            let findings = symptoms.map(|it| Finding::from(Signature::new(it)));
            let results = json!({"findings": findings, "diagnosis": {"candidates": [{"cause": cause}]}});
            fs::create_dir_all(&run).unwrap();
            fs::write(run.join("results.json"), results.to_string()).unwrap();
        }
        assert_eq!(
            Vec::from_iter(causes_of_reduced_runs(dir.path(), &Signature::new("divergence"))),
            [[CauseKind::ReplicaDivergence]]
        );
    }
}
