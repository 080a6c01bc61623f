//! Gives the verdict of a run: a pure function from its stored files to findings and doubts.
//!
//! A run is invalid only if there is evidence that the user can check, and valid only if it tested what it set out to
//! test. Anything else is unknown. Only this module constructs findings, from four kinds of evidence:
//!
//! | evidence | files |
//! |---|---|
//! | a counterexample that the verifier accepts | `counterexample.rs`, `findings.rs` |
//! | two recorded facts that cannot both hold | `contradictions.rs`, `revision_order.rs`, `exercise.rs`, `crash_state/` |
//! | the store's own word | `crashes.rs`, `self_checks.rs` |
//! | a contrast with a control | `recovery/`, `controls.rs` |
//!
//! The judge starts no cluster and writes no file. It says which control it lacks, and is asked again once that is stored.

pub(crate) mod checklist;
mod contradictions;
mod controls;
mod counterexample;
pub mod crash_state;
pub(crate) mod crashes;
mod doubts;
mod exercise;
pub(crate) mod failure;
pub(crate) mod findings;
mod full_disk;
mod incident;
mod intermittent;
mod interruptible;
mod recovery;
pub(crate) mod revision_order;
mod self_checks;
pub(crate) mod suspicion;
mod wrong_reads;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use checker::Analysis;
use checker::history::History;
use ordeal_model::{Blamed, Contrast, Doubt, DoubtKind, ProgramCommand, Signature, simulation};
use serde::Serialize;

use self::checklist::Ticked;
pub use self::controls::{DIFFERENT_ADDRESSES, KnownBugRequest, Request};
use self::counterexample::ModelCheck;
pub use self::counterexample::{NOT_CHECKED, gave_up, undecided, violation};
use self::crash_state::Rejudged;
pub use self::exercise::{DumpCheck, Exercised};
use self::failure::Breakage;
pub use self::findings::may_be_known;
use self::findings::{CheckedRun, PROVED_PART};
pub use self::incident::Incident;
use self::interruptible::Signal;
pub use self::recovery::{Baseline, FEWEST_FAILURES, HAS_CONTROLS, lasting_errors, never_served};
pub use self::self_checks::{FATAL_LOG, failed_check_in, is_about_io};
use crate::analysis::metadata::RunMetadata;
use crate::analysis::{AnomalyRecord, Conduct, Coverage, Timeline, bypassed_links, disk_losses};
use crate::logs;
use crate::results::Results;
use crate::verdict::checklist::Checklist;
use crate::{Assessment, Finding};

/// A stored run.
pub struct Run<'a> {
    pub dir: &'a Path,
    pub history: &'a Arc<History>,
    /// The checker's time limit.
    pub limit: Duration,
    /// The program of a user's own workload.
    pub program: Option<&'a ProgramCommand>,
    pub signal: Option<Signal<'a>>,
}

/// A run whose history has been read and checked. This is the slow part, which no control changes.
pub struct Checked<'a> {
    pub run: Run<'a>,
    pub metadata: RunMetadata,
    /// Why the metadata could not be read.
    unread: Option<String>,
    pub conduct: Conduct,
    pub coverage: Coverage,
    /// A run has one of these three, depending on its workload.
    model: Option<ModelCheck>,
    pub exercised: Option<Exercised<'a>>,
    crash_state: Option<Rejudged>,
}

/// `analysis` in `results.json`.
#[derive(Serialize)]
#[serde(untagged)]
pub enum Check<'a> {
    Model(&'a Analysis),
    Dumps(DumpCheck),
}

#[derive(Default)]
pub struct Judgement<'a> {
    pub assessment: Assessment,
    pub checklist: Checklist,
    /// The findings that have no counterexample.
    pub incidents: Vec<Incident>,
    /// The `incidents`, and a violation that was proved on one key only.
    pub anomalies: Vec<AnomalyRecord>,
    /// Set if the run shows a bug.
    pub failure: Option<Breakage<'a>>,
    /// The finding as `reduce` has left it, if that is the run's first.
    pub reduced: Option<Signature>,
    pub notes: Vec<String>,
    /// The controls that the verdict needs, and that are not stored. Later ones depend on the outcome of the first.
    pub lacks: Vec<Request>,
}

impl<'a> Run<'a> {
    pub fn check(self) -> Result<Checked<'a>> {
        let history: &'a History = self.history;
        let ((metadata, unread), exercised) = (RunMetadata::of(history.header()), Exercised::of(history));
        let crash_state = Rejudged::of(history, self.program)?;
        let has_model = exercised.is_none() && crash_state.is_none();
        Ok(Checked {
            model: has_model.then(|| self.check_model()).transpose()?,
            crash_state,
            run: self,
            metadata,
            unread,
            conduct: Conduct::of(history),
            coverage: Coverage::of(history),
            exercised,
        })
    }
}

impl Checked<'_> {
    pub fn analysis(&self) -> Option<&Analysis> {
        self.model.as_ref().map(|it| &it.analysis)
    }

    pub fn check(&self) -> Option<Check<'_>> {
        (self.analysis().map(Check::Model)).or(self.dump_check().map(Check::Dumps))
    }

    pub fn dump_check(&self) -> Option<DumpCheck> {
        let of_state = self.crash_state.as_ref().map(|it| it.check);
        self.exercised.as_ref().map(Exercised::check).or(of_state)
    }

    /// The findings and doubts of the run, whose faults are in `timeline`.
    pub fn judge<'a>(&'a self, timeline: &'a Timeline<'a>) -> Result<Judgement<'a>> {
        let (history, conduct) = (&**self.run.history, &self.conduct);
        let mut judgement = Judgement::default();
        match self.crash_state.as_ref().map(|it| &it.incident) {
            None => {
                self.add_incidents(&mut judgement);
                self.add_gaps(timeline, &mut judgement);
            }
            Some(Some(incident)) => {
                judgement.anomalies.push(incident.finding.clone());
                judgement.incidents.push(incident.clone());
            }
            // Only the trial of a failing state is stored.
            Some(None) => (judgement.assessment).add_doubts([DoubtKind::Unconfirmed
                .because("this state failed its check once, but passes it now. Repeat `workloads crash`")]),
        }
        if let Some(model) = &self.model {
            judgement.notes.extend(model.notes.iter().cloned());
            self.review_model(model, conduct, &mut judgement)?;
        }
        let verdict = self.analysis().map(|it| &it.verdict);
        if let Some(failure) = Breakage::of(history, verdict, conduct, timeline, &judgement.anomalies) {
            self.add_findings(&failure, &mut judgement);
            judgement.failure = Some(failure);
            self.withhold_unseen_losses(&mut judgement.assessment);
            self.control_background_work(&mut judgement);
            self.control_addresses(&mut judgement);
            self.control_known_bug(&mut judgement);
        }
        let simulation = simulation::Record::read(self.run.dir)?.and_then(|it| it.failure);
        (judgement.assessment).add_doubts(simulation.map(|why| DoubtKind::SimulationFailed.because(why)));
        Ok(judgement)
    }

    /// Replaces each new finding that follows a loss of files by a doubt, if an unseen `sync` may have saved them.
    fn withhold_unseen_losses(&self, assessment: &mut Assessment) {
        let losses = disk_losses(self.run.history).into_iter();
        let mut limits = losses.flat_map(|(_, loss)| loss.unmodelled);
        let Some(limit) = limits.find(|it| it.starts_with(nemesis::disk::UNSEEN_SYNCS)) else {
            return;
        };
        let needs_loss = |it: &mut Finding| it.known.is_none() && !it.circumstances.lost_files.is_empty();
        let withheld = assessment.findings.extract_if(.., needs_loss);
        let doubts = Vec::from_iter(withheld.map(|it| {
            DoubtKind::Unconfirmed.because(format!(
                "`{}` followed a power failure, but {limit}",
                it.signature
            ))
        }));
        assessment.add_doubts(doubts);
    }

    /// Adds the findings that need no counterexample, and the doubt about recovery.
    fn add_incidents(&self, judgement: &mut Judgement<'_>) {
        let (dir, history, conduct) = (self.run.dir, &**self.run.history, &self.conduct);
        let failed_at = self.analysis().and_then(violation).map(|(_, at)| at);
        let has_controls = history
            .header()
            .other
            .get(HAS_CONTROLS)
            .and_then(serde_json::Value::as_bool);
        let is_old = has_controls.is_none() && self.exercised.is_none();
        let stored = (is_old.then(|| <Results>::read(dir).ok()).flatten())
            .filter(|it| it.started == history.header().started);
        let of_exercise = Vec::from_iter(self.exercised.iter().flat_map(Exercised::incidents));
        let is_calm = self.exercised.is_none() && conduct.faults.is_empty() && self.metadata.plan.is_calm;
        let has_stall = !is_calm && recovery::needs_control(history, conduct, &self.coverage);
        let is_settled = stored.is_some() || recovery::has_stalls_without_control(history);
        // A new violation decides the run without a control.
        let is_decided = self.metadata.known_bugs.is_empty() && failed_at.is_some();
        let control = match has_controls {
            _ if is_settled => Some(Contrast::Skipped),
            Some(true) if has_stall && !is_decided => self.contrast(Blamed::Faults, judgement),
            _ => None,
        };
        let baseline = match has_controls == Some(true) || is_settled {
            _ if is_calm => Baseline::NoFaults,
            true => Baseline::Control(control.as_ref()),
            false => Baseline::SameRequest,
        };
        let quote =
            |node: &str| match logs::digest(dir, history, conduct, node, failed_at).and_then(|it| it.fatal) {
                Some(line) => Some(format!("it logged: {line}")),
                None => Some(format!(
                    "last log line: {}",
                    logs::excerpt(dir, node, None).tail.last()?
                )),
            };
        let (mut incidents, mut doubt) =
            incidents(history, conduct, &self.coverage, baseline, of_exercise, quote);
        if let Some(stored) = &stored {
            recovery::keep_stored_recovery(stored, &mut incidents, &mut doubt);
        }
        incidents.splice(..0, self_checks::failed_checks(dir, history, conduct, &incidents));
        let out_of_space = full_disk::remove_failures(history, conduct, &mut incidents);
        judgement.assessment.add_doubts(out_of_space);
        judgement.anomalies = incidents.iter().map(|it| it.finding.clone()).collect();
        judgement.incidents = incidents;
        judgement.assessment.add_doubts(doubt);
    }

    /// Ticks the checklist, and adds a doubt for each way in which the run tested less than it should have.
    fn add_gaps(&self, timeline: &Timeline<'_>, judgement: &mut Judgement<'_>) {
        let (history, assessment) = (&**self.run.history, &mut judgement.assessment);
        let ticked = Ticked::of(
            history,
            &self.conduct,
            &self.coverage,
            timeline,
            &self.metadata.plan,
        );
        judgement.checklist = ticked.checklist;
        assessment.add_doubts(doubts::disruptions(&self.conduct));
        assessment.add_doubts(ticked.doubts);
        assessment.add_doubts(bypassed_links(history));
        assessment.add_doubts(doubts::stopped_serving(history, &self.conduct));
        assessment.add_doubts(intermittent::doubt(history, &self.conduct));
        assessment.add_doubts(self.unread.iter().map(|why| DoubtKind::Unreadable.because(why)));
        if let Some(exercised) = &self.exercised {
            let (listed, own) = (assessment.listed_doubts(), exercised.doubts().into_iter());
            let own = own.filter(|it| !listed.contains(it));
            assessment.add_doubts(own.map(|it| DoubtKind::DumpsNotCompared.because(it)));
            judgement.notes.extend(exercised.notes());
        }
        if history.is_empty() && assessment.doubts().is_empty() {
            assessment.add_doubts([DoubtKind::TooFewOperations.because("the history has no operations")]);
        }
    }

    fn add_findings(&self, failure: &Breakage<'_>, judgement: &mut Judgement<'_>) {
        let is_interrupted = self.model.as_ref().is_some_and(|it| it.interrupted.is_some());
        let run = CheckedRun {
            history: self.run.history,
            analysis: self.analysis(),
            conduct: &self.conduct,
            incidents: &judgement.incidents,
            has_proved_part: judgement.anomalies.len() > judgement.incidents.len(),
            failure,
            known: &self.metadata.known_bugs,
            program: self.run.program.filter(|_| !is_interrupted),
            options: self.run.options(is_interrupted),
        };
        let (mut findings, unchecked) = run.findings();
        // A failure must make the run invalid, even if nothing above could name it.
        findings.extend(
            findings
                .is_empty()
                .then(|| Finding::new(Signature::new(PROVED_PART))),
        );
        if let Some(explained) = Finding::explained(self.run.dir) {
            let symptom = explained.all_symptoms().remove(0);
            if let Some(place) = findings
                .iter()
                .position(|it| it.known == explained.known && it.fits(&symptom))
            {
                judgement.reduced = (place == 0).then(|| explained.signature.clone());
                (findings[place].signature, findings[place].evidence) =
                    (explained.signature, explained.evidence);
            }
        }
        judgement.assessment.findings = findings;
        judgement.assessment.add_doubts(unchecked);
    }
}

/// Everything in a history that makes its run invalid whatever the checker says, and a doubt if the system may not have
/// recovered. `quote` quotes the log of the node of that name.
pub fn incidents(
    history: &History,
    conduct: &Conduct,
    coverage: &Coverage,
    baseline: Baseline<'_>,
    of_exercise: Vec<Incident>,
    quote: impl Fn(&str) -> Option<String>,
) -> (Vec<Incident>, Option<Doubt>) {
    // A node that the tracer has killed stays down, so the system need not recover.
    let (stalls, doubt) = match conduct.trapped.is_empty() {
        true => recovery::check(history, conduct, coverage, baseline),
        false => Default::default(),
    };
    let crashes = conduct.died_by_themselves();
    let all = self_checks::failed_assertions(history, conduct)
        .chain(contradictions::two_leaders(history))
        .chain(contradictions::forbidden_event(history))
        .chain(crashes.map(|(node, how)| crashes::crash(history, node, how, || quote(node))))
        .chain(contradictions::diverged_replicas(conduct))
        .chain(of_exercise)
        .chain(contradictions::reported_loss(history))
        .chain(revision_order::incident(history))
        .chain(stalls);
    (all.collect(), doubt)
}
