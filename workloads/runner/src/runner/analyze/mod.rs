//! The end of a run: checks its history, prints the verdict, writes the reports, and picks the exit code.
//!
//! A run that has just ended is checked by the same code as one that is analyzed again later, because all input comes
//! from the run's folder: `history.jsonl`, the nodes' logs, and the records of its controls and its simulation.

pub(crate) mod control;
mod examine;
pub(super) mod follow_up;
pub(super) mod json;
pub(super) mod node_data;
mod run_info;
mod save;
pub(crate) mod silent;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use checker::ModelName;
use checker::history::History;
use nemesis::os::out::one_line;
use ordeal_judge::results;
use ordeal_model::disks::DiskRecord;
use ordeal_model::{Grade, ProgramCommand, Validity, owned, program_copy, redacted};
use ordeal_report::{Brief, ReportInput};

use super::process::signals::Signals;
use examine::{Examined, examine};
use run_info::run_info;
use save::{OUTPUTS, complain_unsaved, save};

/// Checks the run in `dir`, prints the verdict and writes `results.json` and the reports there. Returns the exit code:
/// 0 valid, 1 invalid, 2 unknown. A run that has just ended passes its record of the `disks`, if it has one.
///
/// # Errors
/// When the history cannot be read, or the files cannot be written. An invalid run stays invalid without its files.
pub(super) fn conclude(
    dir: &Path,
    check_limit: Duration,
    program: Option<&ProgramCommand>,
    signals: Option<&Signals>,
    disks: Option<DiskRecord>,
) -> Result<u8> {
    let history = Arc::new(History::open(dir.join("history.jsonl"), &Default::default())?);
    if program.is_none() && history.header().model.as_deref() == Some(ModelName::Program.as_str()) {
        bail!(
            "this run is checked by a program in its folder, `{}`. If you trust it, add --run-program",
            program_copy::open(dir)?.words.join(" ")
        );
    }
    let signal = signals.map(|signals| || signals.came());
    let run = ordeal_judge::Run {
        dir,
        history: &history,
        limit: check_limit,
        program,
        signal: signal.as_ref().map(|it| it as _),
    };
    let checked = run.check()?;
    let mut examined = examine(&checked, |request| control::perform(dir, request, signals))?;
    let run = run_info(dir, &history, &examined);
    let input = ReportInput {
        history: &history,
        analysis: checked.analysis(),
        run: &run,
    };
    examined.details.exhibits = super::recording::capture::exhibits(dir, &input, &examined.details, signals);
    if let Some(diagnosis) = &mut examined.details.diagnosis {
        diagnosis.life = super::recording::disk_capture::life(dir, &input, diagnosis, disks);
    }
    let (assessment, brief) = (
        &examined.details.assessment,
        Brief::with(&input, &examined.details),
    );
    // Print first, so that a full disk cannot suppress the verdict.
    print(&brief, &examined);
    match save(dir, input, &examined, &brief) {
        Err(error) if assessment.validity() == Validity::Invalid => complain_unsaved(dir, &error),
        saved => saved?,
    }
    Ok(assessment.grade().exit_code())
}

fn print(brief: &Brief, examined: &Examined<'_>) {
    let outcome = examined.details.assessment.validity();
    let verdict = Vec::from_iter(brief.lines().iter().map(|line| one_line(line))).join("\n");
    let coverage = examined.checked.coverage.summary().join("\n");
    match outcome {
        // End with the next command.
        Validity::Invalid => nemesis::say!("\n{coverage}\n\n{verdict}"),
        Validity::Valid | Validity::Unknown => {
            nemesis::say!("\n{verdict}\n\n{}\n{coverage}", examined.details.checklist.text());
        }
    }
    let again = &examined.metadata.again;
    if !again.is_empty() && outcome != Validity::Valid && examined.details.follow_up.replay.is_none() {
        nemesis::say!("reproduce with: {again}");
    }
}

/// The last line to print for the run in `dir`. A run exits with 0 both if it found nothing and if it found only known
/// bugs, so for that exit code the stored results are read to tell the two cases apart.
pub(crate) fn closing_line(code: u8, dir: &Path) -> &'static str {
    let stored = || {
        <results::Results>::read(dir)
            .ok()
            .map(|it| it.assessment().grade())
    };
    let grade = Grade::of_exit_code(code);
    grade
        .is_pass()
        .then(stored)
        .flatten()
        .unwrap_or(grade)
        .last_line()
}

/// Checks a recorded run again, given its directory or its `history.jsonl`. With `runs_program`, a user's own workload is checked by the program in the run's folder.
pub fn analyze(path: &Path, check_limit: Duration, runs_program: bool) -> Result<u8> {
    let dir = if path.is_dir() {
        path
    } else {
        path.parent()
            .filter(|it| *it != Path::new(""))
            .unwrap_or(Path::new("."))
    };
    if !dir.join("history.jsonl").is_file() || (path.is_file() && !path.ends_with("history.jsonl")) {
        bail!(
            "{} is not a run: give a run directory or its history.jsonl",
            path.display()
        );
    }
    owned::claim(dir, &OUTPUTS)?;
    redacted::recall(dir, &mut ordeal_model::all_secrets());
    let program = runs_program.then(|| program_copy::open(dir)).transpose()?;
    let code = conclude(dir, check_limit, program.as_ref(), None, None)?;
    report_is_in(dir);
    nemesis::say!("{}", closing_line(code, dir));
    Ok(code)
}

/// Prints the report's path, if the report exists.
pub(super) fn report_is_in(folder: &Path) {
    let report = folder.join("report.html");
    if report.is_file() {
        nemesis::say!("report: {}", report.display());
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const WRITE: &str = r#"{"ordeal":1,"model":"kv"}
{"index":0,"time":0,"process":0,"type":"invoke","f":"set","key":"k1","value":1}
{"index":1,"time":1,"process":0,"type":"ok","f":"set","key":"k1","value":1}
"#;
    const STALE_READ: &str = r#"{"index":2,"time":2,"process":1,"type":"invoke","f":"get","key":"k1","value":null}
{"index":3,"time":3,"process":1,"type":"ok","f":"get","key":"k1","value":null}
"#;

    #[test]
    fn a_violation_is_reported_even_if_results_cannot_be_written() {
        let dir = tempfile::tempdir().expect("a folder");
        let history = dir.path().join("history.jsonl");
        // Make writing `results.json` fail, by putting a directory in its place.
        fs::create_dir(dir.path().join("results.json")).expect("a folder");
        fs::write(&history, [WRITE, STALE_READ].concat()).expect("written");
        let limit = Duration::from_secs(60);
        assert_eq!(
            conclude(dir.path(), limit, None, None, None).expect("a verdict"),
            1
        );
        fs::write(&history, WRITE).expect("written");
        assert!(conclude(dir.path(), limit, None, None, None).is_err());
    }
}
