//! Has the judge decide a run that is one of many in this process, such as the trial of a crash state.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use checker::history::History;
use ordeal_judge::{Assessment, Control, Request, violation};
use ordeal_model::{Contrast, Grade, ProgramCommand, program_copy};
use ordeal_report::{Brief, ReportInput};

use super::control;
use super::examine::examine;
use super::run_info::run_info;
use super::save::save;

/// What the judge says about a run.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Judged {
    pub assessment: Assessment,
    /// What went wrong, if there is a finding.
    pub sentence: String,
    /// The keys of the acknowledged writes that a read has missed.
    pub missed_keys: BTreeSet<String>,
    /// The first node that exited by itself.
    pub crashed: Option<String>,
}

/// Judges the run in `dir`, and prints nothing. Only a run that does not pass gets its results and its report.
/// `without_faults` gives the control of a stall.
pub fn judge_silently(
    dir: &Path,
    program: Option<&ProgramCommand>,
    check_limit: Duration,
    without_faults: impl Fn() -> Contrast,
) -> Result<Judged> {
    let history = Arc::new(History::open(dir.join("history.jsonl"), &Default::default())?);
    let run = ordeal_judge::Run {
        dir,
        history: &history,
        limit: check_limit,
        program,
        signal: None,
    };
    let checked = run.check()?;
    let examined = examine(&checked, |request| match request {
        Request::Contrast { blamed, .. } => control::save_contrast(dir, *blamed, without_faults()).is_ok(),
        Request::KnownBug(_) => control::save(dir, &Control::Skipped).is_ok(),
    })?;
    let assessment = examined.details.assessment.clone();
    if assessment.grade() == Grade::Pass {
        return Ok(Judged::default());
    }
    let run = run_info(dir, &history, &examined);
    let input = ReportInput {
        history: &history,
        analysis: checked.analysis(),
        run: &run,
    };
    let brief = Brief::with(&input, &examined.details);
    let sentence = match (checked.analysis().and_then(violation), examined.anomalies.first()) {
        (None, Some(incident)) => incident.sentence.clone(),
        _ => brief.sentence().trim_start_matches("Invalid: ").to_owned(),
    };
    save(dir, input, &examined, &brief)?;
    if let Some(program) = program {
        program_copy::keep(program, dir)?;
    }
    Ok(Judged {
        assessment,
        sentence,
        missed_keys: examined.missed_keys,
        crashed: checked.conduct.crashes.first().map(|(node, _)| node.clone()),
    })
}
