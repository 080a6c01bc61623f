//! Checks a history, and collects the findings and doubts of its run.

use std::fs::File;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use checker::history::{History, Nanos};
use checker::{Analysis, CheckOptions, Verdict};
use serde::Serialize;

use super::interruptible::{GLANCE, checked};
use super::metadata::RunMetadata;
use crate::analysis::exercise::{DumpCheck, Exercised};
use crate::analysis::findings::{CheckedRun, PROVED_PART};
use crate::analysis::{
    AnomalyRecord, Baseline, Conduct, Coverage, HAS_CONTROLS, Incident, Note, Plan, bypassed_links, diagnose,
    incidents, keep_stored_recovery, missing_commits, needs_control, refused_keys_note, rule, sessions,
    shortfalls,
};
use crate::exercise::Script;
use crate::finding::{Blamed, Contrast, Signature};
use crate::record::results::Results;
use crate::report::{self, Details, LogExcerpt, OnsetDetails};
use crate::runner::signals::Signals;
use crate::runner::{control, follow_up, node_logs, suspicion};
use crate::simulation;
use crate::system::ProgramCommand;
use crate::verdict::{Assessment, Doubt, DoubtKind, Grade};

/// How a history was checked.
#[derive(Serialize)]
#[serde(untagged)]
pub(super) enum Check {
    Model(Box<Analysis>),
    Dumps(DumpCheck),
}

impl Check {
    pub(super) fn analysis(&self) -> Option<&Analysis> {
        match self {
            Self::Model(analysis) => Some(analysis),
            Self::Dumps(_) => None,
        }
    }
}

/// Everything that is concluded from a history.
pub(super) struct Examined {
    pub(super) metadata: RunMetadata,
    pub(super) check: Check,
    pub(super) conduct: Conduct,
    pub(super) coverage: Coverage,
    pub(super) assessment: Assessment,
    /// For the workload `exercise`, the script of each finding.
    pub(super) scripts: Vec<Script>,
    pub(super) anomalies: Vec<AnomalyRecord>,
    pub(super) details: Details,
}

/// The inputs and state for checking one run.
pub(super) struct Checking<'a> {
    pub(super) dir: &'a Path,
    pub(super) history: &'a Arc<History>,
    pub(super) limit: Duration,
    /// The program of a user's own workload.
    pub(super) program: Option<&'a ProgramCommand>,
    pub(super) signals: Option<&'a Signals>,
    /// The signal that interrupted the model check, if any. Once it is set, later steps skip their slow checks.
    pub(super) interrupted: Option<String>,
}

impl Checking<'_> {
    /// Checks the history, then looks for what else makes the run invalid or inconclusive.
    pub(super) fn examine(mut self) -> Result<Examined> {
        let (dir, history) = (self.dir, self.history);
        let (exercised, mut notes) = (Exercised::of(history), Vec::new());
        let mut details = Details {
            dumps: exercised.as_ref().map(Exercised::check),
            ..Details::default()
        };
        let check = match details.dumps {
            Some(dumps) => Check::Dumps(dumps),
            None => Check::Model(Box::new(self.check_model(&mut notes)?)),
        };
        let analysis = check.analysis();
        let (mut metadata, unread) = RunMetadata::of(history.header());
        let (conduct, coverage) = (Conduct::of(history), Coverage::of(history));
        let failed_at = analysis.and_then(violation).map(|(_, at)| at);
        // Reading the logs is slow, so skip it unless something went wrong.
        let is_suspicious = failed_at.is_some() || conduct.cut_short.is_some() || !conduct.crashes.is_empty();
        if is_suspicious {
            details.logs = node_logs::digests(dir, history, &conduct, failed_at);
        }
        let is_decided = metadata.known_bugs.is_empty() && failed_at.is_some();
        let (incidents, unrecovered) = self.incidents(&conduct, &coverage, &details, is_decided);
        let mut anomalies = Vec::from_iter(incidents.iter().map(|it| it.finding.clone()));

        let mut assessment = Assessment::new(Vec::new(), unrecovered);
        assessment.add_doubts(coverage_doubts(history, &conduct, &coverage, &metadata.plan));
        assessment.add_doubts(unread.map(|why| DoubtKind::Unreadable.because(why)));
        if let Some(exercised) = &exercised {
            let (listed, own) = (assessment.listed_doubts(), exercised.doubts().into_iter());
            let own = own.filter(|it| !listed.contains(it));
            assessment.add_doubts(own.map(|it| DoubtKind::DumpsNotCompared.because(it)));
            notes.extend(exercised.notes());
        }
        if history.operations().len() == 0 && assessment.doubts().is_empty() {
            assessment.add_doubts([DoubtKind::TooFewOperations.because("the history has no operations")]);
        }
        if let Some(analysis) = analysis {
            anomalies.extend(self.review_model(analysis, &conduct, &mut assessment, &mut notes)?);
        }
        if !is_suspicious && (!anomalies.is_empty() || !assessment.listed_doubts().is_empty()) {
            details.logs = node_logs::digests(dir, history, &conduct, None);
        }
        // If a node crashed, pass no logged errors to the diagnosis. The crash's finding already quotes the fatal line,
        // and the other errors were not fatal.
        let errors: Vec<String> = details
            .logs
            .values()
            .filter(|_| conduct.crashes.is_empty())
            .flat_map(|log| log.complaints.clone())
            .collect();
        let verdict = analysis.map(|it| &it.verdict);
        details.diagnosis = diagnose(history, verdict, &conduct, &anomalies, &errors);
        let known = &metadata.known_bugs;
        if let Some(diagnosis) = &mut details.diagnosis {
            let run = CheckedRun {
                history,
                analysis,
                conduct: &conduct,
                incidents: &incidents,
                has_proved_part: anomalies.len() > incidents.len(),
                diagnosis,
                known,
                program: self.program.filter(|_| self.interrupted.is_none()),
                options: self.options(),
            };
            let unchecked;
            (assessment.findings, unchecked) = run.findings();
            assessment.add_doubts(unchecked);
            follow_up::add_experiments(dir, &mut assessment.findings, diagnosis, &conduct.faults);
            self.check_addresses(&mut assessment);
            control::apply(dir, known, &coverage.situations, self.signals, &mut assessment);
        }
        // If there is a violation but no finding was derived for it above, add a generic finding so that the run is
        // still invalid.
        if assessment.findings.is_empty()
            && !assessment.has_doubt(DoubtKind::AddressesChanged)
            && (!anomalies.is_empty() || matches!(verdict, Some(Verdict::Illegal(_))))
        {
            assessment.findings.push(Signature::new(PROVED_PART).into());
        }
        let simulation = simulation::Record::read(dir)?;
        let failure = simulation.as_ref().and_then(|it| it.failure.as_ref());
        assessment.add_doubts(failure.map(|why| DoubtKind::SimulationFailed.because(why)));
        let findings = &assessment.findings;
        details.follow_up = follow_up::of(dir, findings, known, &assessment.listed_doubts());
        details.follow_up.notes.splice(..0, notes);
        if findings.is_empty() {
            (details.follow_up.notes).extend(node_logs::exception_note(dir, history));
            let not_tested = history.header().other.get(super::NOT_TESTED);
            (details.follow_up.notes).extend(not_tested.and_then(|note| Some(note.as_str()?.to_owned())));
        }
        if let Some(simulation) = simulation {
            (details.follow_up.notes).push(simulation.note(!findings.is_empty()));
            details.onset = (simulation.onset).map(|it| OnsetDetails::read(it, dir, history.header()));
            metadata.again = simulation.again;
            metadata.notes.extend(simulation.notes);
        }
        details.incidents = incidents;
        details.assessment = assessment.clone();
        Ok(Examined {
            scripts: exercised
                .iter()
                .flat_map(|it| findings.iter().map(move |finding| it.script(finding)))
                .collect(),
            assessment,
            details,
            metadata,
            check,
            conduct,
            coverage,
            anomalies,
        })
    }

    /// The findings that need no counterexample, and the doubt about recovery. Asks for the control of a stall, unless
    /// the run `is_decided` without it.
    fn incidents(
        &self,
        conduct: &Conduct,
        coverage: &Coverage,
        details: &Details,
        is_decided: bool,
    ) -> (Vec<Incident>, Option<Doubt>) {
        let (dir, history, header) = (self.dir, &**self.history, self.history.header());
        let has_controls = header
            .other
            .get(HAS_CONTROLS)
            .and_then(serde_json::Value::as_bool);
        let is_old = has_controls.is_none() && details.dumps.is_none();
        let stored = is_old
            .then(|| <Results>::read(dir).ok())
            .flatten()
            .filter(|it| it.started == header.started);
        let control = match has_controls {
            Some(true) if !is_decided && needs_control(history, conduct, coverage) => {
                control::contrast(dir, Blamed::Faults, self.signals)
            }
            _ => stored.as_ref().map(|_| Contrast::Skipped),
        };
        let baseline = match has_controls == Some(true) || stored.is_some() {
            true => Baseline::Control(control.as_ref()),
            false => Baseline::SameRequest,
        };
        let last_log_line = |node: &str| details.crash_quote(node, &excerpt(dir, node, None).tail);
        let (mut incidents, mut doubt) = incidents(history, conduct, coverage, baseline, last_log_line);
        if let Some(stored) = &stored {
            keep_stored_recovery(stored, &mut incidents, &mut doubt);
        }
        incidents.splice(..0, node_logs::failed_checks(dir, history, conduct, &incidents));
        (incidents, doubt)
    }

    /// If Ordeal gave each node other addresses for its peers, a new finding needs a control that also fails without
    /// that change.
    fn check_addresses(&self, assessment: &mut Assessment) {
        let has = |field| self.history.header().other.contains_key(field);
        if has(super::DIFFERENT_ADDRESSES) && has(HAS_CONTROLS) && assessment.grade() == Grade::Fail {
            assessment
                .apply_address_control(control::contrast(self.dir, Blamed::Addresses, self.signals).as_ref());
        }
    }

    fn options(&self) -> CheckOptions {
        CheckOptions {
            time_limit: Some(self.interrupted.as_ref().map_or(self.limit, |_| GLANCE)),
            ..CheckOptions::default()
        }
    }

    fn check_model(&mut self, notes: &mut Vec<String>) -> Result<Analysis> {
        let mut analysis;
        (analysis, self.interrupted) = checked(self.history, self.options(), self.program, self.signals)?;
        if let Some(command) = self.program.filter(|_| self.interrupted.is_none()) {
            notes.extend(rule::review_violation(command, self.history, &mut analysis));
        }
        Ok(analysis)
    }

    /// Adds to `assessment` any reasons to doubt the checker's verdict. Returns a finding if the online checker
    /// reported a violation during the load that the check of the whole history did not confirm, but a separate check
    /// of the affected key does.
    fn review_model(
        &self,
        analysis: &Analysis,
        conduct: &Conduct,
        assessment: &mut Assessment,
        notes: &mut Vec<String>,
    ) -> Result<Option<AnomalyRecord>> {
        assessment.add_doubts(report::undecided(Some(analysis)));
        assessment.add_doubts(self.interrupted.as_ref().map(|signal| {
            DoubtKind::Interrupted.because(format!(
                "the check was cut short: {signal}. Repeat it with `workloads analyze {}`",
                self.dir.display()
            ))
        }));
        if let Some(violated) = &conduct.violated {
            let signals = self.signals.filter(|_| self.interrupted.is_none());
            let check = |part| {
                Some(
                    checked(&Arc::new(part), self.options(), self.program, signals)
                        .ok()?
                        .0,
                )
            };
            if let Some(sentence) = suspicion::proved(self.history, analysis, violated, check) {
                let kind = PROVED_PART.to_owned();
                return Ok(Some(AnomalyRecord { kind, sentence }));
            }
            assessment
                .add_doubts(suspicion::left(analysis, violated).map(|it| DoubtKind::Unconfirmed.because(it)));
        }
        if matches!(analysis.verdict, Verdict::Linearizable(_)) && assessment.doubts().is_empty() {
            assessment.add_doubts(
                missing_commits(self.history, conduct).map(|it| DoubtKind::Unconfirmed.because(it)),
            );
        }
        if let (Some(command), Verdict::Linearizable(_), []) =
            (self.program, &analysis.verdict, assessment.doubts())
        {
            let is_interrupted = || self.signals.and_then(Signals::came).is_some();
            let review = rule::review_pass(command, self.history, self.limit, &is_interrupted)?;
            assessment.add_doubts(review.doubt.map(|it| DoubtKind::CheckCannotFail.because(it)));
            notes.extend(review.notes);
            notes.extend(refused_keys_note(self.history, conduct));
        }
        Ok(None)
    }
}

/// Returns a doubt, which makes the run inconclusive, for each way in which the run tested less than it should have.
fn coverage_doubts(history: &History, conduct: &Conduct, coverage: &Coverage, plan: &Plan) -> Vec<Doubt> {
    let mut doubts = shortfalls(conduct, &coverage.adjust(plan));
    doubts.extend(Note::incomplete_faults(history).map(|it| DoubtKind::FaultHadNoEffect.because(it)));
    doubts.extend(bypassed_links(history));
    if conduct.cut_short.is_none() {
        doubts.extend(coverage.doubt(plan));
        doubts.extend(sessions::never_moved(history));
    }
    doubts
}

/// The time span of the operations in the counterexample.
pub(super) fn violation(analysis: &Analysis) -> Option<(Nanos, Nanos)> {
    let Verdict::Illegal(found) = &analysis.verdict else {
        return None;
    };
    let from = found
        .operations
        .iter()
        .map(|operation| operation.invoked_at)
        .min()?;
    let ends = found.operations.iter().filter(|operation| !operation.weakened);
    let to = ends
        .filter_map(|operation| operation.completed_at)
        .max()
        .unwrap_or(found.prefix.last_time);
    Some((from, to))
}

/// The relevant part of a log. A missing log gives an empty excerpt.
pub(super) fn excerpt(
    dir: &Path,
    node: &str,
    window: Option<(jiff::Timestamp, jiff::Timestamp)>,
) -> LogExcerpt {
    let path = dir.join(node).join("node.log");
    match File::open(&path).and_then(|file| LogExcerpt::read_in(file, window, &simulation::log_zone(dir))) {
        Ok(excerpt) => excerpt,
        Err(error) if error.kind() == ErrorKind::NotFound => LogExcerpt::default(),
        Err(error) => LogExcerpt {
            tail: vec![format!("{}: {error}", path.display())],
            ..LogExcerpt::default()
        },
    }
}
