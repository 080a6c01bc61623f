//! Writes a run's `results.json` and reports.

use std::io::ErrorKind;
use std::path::Path;

use anyhow::{Context, Result};
use checker::Analysis;
use checker::history::Nanos;
use ordeal_judge::results::Violation;
use ordeal_judge::{Check, Conduct, Coverage, results, violation};
use ordeal_model::redacted::{remember, write_report};
use ordeal_model::{Validity, script_file, write_whole};
use ordeal_report::{Brief, Details, Diagnosis, ReportInput};

use super::examine::Examined;
use super::json;

type Results<'a> =
    results::Results<ordeal_report::Figures, Option<Check<'a>>, &'a Conduct, &'a Coverage, &'a Diagnosis>;

/// The files that every analysis writes.
pub(super) const OUTPUTS: [&str; 5] = [
    results::FILE,
    "report.html",
    "over-time.svg",
    "junit.xml",
    "summary.md",
];

fn first_violation(
    analysis: &Analysis,
    conduct: &Conduct,
    diagnosis: Option<&Diagnosis>,
) -> Option<Violation> {
    let (_, at) = violation(analysis)?;
    let mut earlier = conduct.faults.iter().filter(|fault| fault.from_ns <= at.0);
    let blamed = diagnosis.and_then(|diagnosis| diagnosis.fault.as_ref());
    let blamed = blamed.and_then(|blamed| earlier.clone().find(|fault| fault.from_ns == blamed.from_ns));
    let fault = blamed.or_else(|| earlier.next_back());
    Some(Violation {
        at_s: at.as_seconds(),
        fault: fault.map(|fault| fault.description.clone()),
        since_fault_s: fault.map(|fault| Nanos(at.0 - fault.from_ns).as_seconds()),
    })
}

/// Writes `results.json` and the reports.
pub(super) fn save(dir: &Path, input: ReportInput<'_>, examined: &Examined<'_>, brief: &Brief) -> Result<()> {
    let Examined {
        checked,
        metadata,
        anomalies,
        details,
        scripts,
        ..
    } = examined;
    let (conduct, coverage, assessment) = (&checked.conduct, &checked.coverage, &details.assessment);
    for (index, script) in scripts.iter().enumerate() {
        write_whole(&dir.join(script_file(index)), &serde_json::to_vec_pretty(script)?)?;
    }
    let (history, outcome) = (input.history, assessment.validity());
    let header = history.header();
    let mut notes = details.follow_up.notes.clone();
    if let (Validity::Valid, Some(analysis)) = (outcome, checked.analysis()) {
        notes.extend(analysis.notes.iter().cloned());
    }
    let results = Results {
        ordeal: results::VERSION,
        valid: outcome,
        sentence: brief.sentence(),
        proof: brief.proof(),
        test: metadata.test.clone(),
        started: header.started.clone(),
        seed: header.seed,
        settings: metadata.settings.iter().cloned().collect(),
        versions: metadata.versions.iter().cloned().collect(),
        anomalies: anomalies.clone(),
        findings: assessment.findings.clone(),
        doubts: assessment.listed_doubts(),
        reasons: Some(assessment.doubts().to_vec()),
        checklist: details.checklist.clone(),
        notes,
        violation: checked
            .analysis()
            .and_then(|it| first_violation(it, conduct, details.diagnosis.as_ref())),
        cause: input.run.cause.clone(),
        diagnosis: details.diagnosis.as_ref(),
        analysis: checked.check(),
        conduct,
        coverage,
        situations: Some(coverage.situations.clone()),
        figures: ordeal_report::figures(&input),
        again: metadata.again.clone(),
    };
    write(dir, &results, &input, details, brief)?;
    remember(dir)
}

pub(super) fn complain_unsaved(dir: &Path, error: &anyhow::Error) {
    let causes = error
        .chain()
        .filter_map(|cause| cause.downcast_ref::<std::io::Error>());
    let fix = match causes
        .map(std::io::Error::kind)
        .any(|kind| kind == ErrorKind::StorageFull)
    {
        true => "make room",
        false => "fix that",
    };
    nemesis::complain!("{error:#}; {fix}, then run `workloads analyze {}`", dir.display());
}

/// Writes the results and every report format.
fn write(
    dir: &Path,
    results: &Results<'_>,
    input: &ReportInput<'_>,
    details: &Details,
    brief: &Brief,
) -> Result<()> {
    let results = json::to_vec(results).context("results.json")?;
    write_report(&dir.join("results.json"), &results)?;
    write_report(&dir.join("report.html"), ordeal_report::html(input, details))?;
    write_report(&dir.join("over-time.svg"), ordeal_report::plot(input))?;
    write_report(&dir.join("junit.xml"), ordeal_report::junit(input, brief))?;
    write_report(&dir.join("summary.md"), ordeal_report::summary(input, brief))
}
