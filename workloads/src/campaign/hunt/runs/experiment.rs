//! One run of a hunt: its parameters and its result.

use std::path::{Path, PathBuf};
use std::time::Duration;

use nemesis::Span;
use nemesis::plan::{FaultPlan, FaultStep};
use ordeal_judge::search::Contribution;
use ordeal_model::DoubtKind;
use ordeal_model::scenario::PREFIX;
use ordeal_runner::STREAM;
use serde::{Deserialize, Serialize};

use super::executed::Executed;
use super::load_spec::Load;
use super::observe::Observation;
use crate::campaign::{Trial, Verdict};

/// The search's random number generator. It is reseeded for each run, so a resumed hunt needs only its journal.
pub(crate) type Random = rand::rngs::ChaCha8Rng;

/// The name of a row of `table.rs`: a family of fault plans, aimed at one kind of bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, derive_more::Display)]
pub(crate) struct Scenario(pub(crate) &'static str);

/// The faults of a run.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Faults {
    /// A name for `--nemesis`; the run holds each fault until the system has failed over.
    Paced(String),
    /// Steps at fixed times.
    Planned(Vec<FaultStep>),
}

/// A scenario that follows another on the same cluster.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(crate) struct Stage {
    pub(crate) scenario: Scenario,
    /// The index of its first step in the run's plan.
    pub(crate) step: usize,
}

/// The choices for one run, which is the life of one cluster.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Experiment {
    /// The first scenario.
    pub(crate) scenario: Scenario,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) later: Vec<Stage>,
    pub(crate) workload: String,
    pub(crate) nodes: u8,
    pub(crate) seed: u64,
    pub(crate) load: Load,
    pub(crate) length: Span,
    pub(crate) faults: Faults,
}

impl Experiment {
    /// Its plan, if it has planned faults.
    pub(crate) fn plan(&self) -> Option<FaultPlan> {
        match &self.faults {
            Faults::Planned(steps) if !steps.is_empty() => {
                let mut plan = FaultPlan::calm(self.seed ^ STREAM, self.length.0);
                plan.steps.clone_from(steps);
                Some(plan)
            }
            _ => None,
        }
    }

    /// The scenarios that begin within the first `steps` steps of the plan.
    pub(crate) fn scenarios_within(&self, steps: usize) -> impl Iterator<Item = Scenario> {
        let later = self.later.iter().filter(move |stage| stage.step < steps);
        std::iter::once(self.scenario).chain(later.map(|stage| stage.scenario))
    }

    pub(crate) fn includes(&self, scenario: Scenario) -> bool {
        self.scenarios_within(usize::MAX).any(|other| other == scenario)
    }

    /// Whether this run must finish before `next` can start, because they share a scenario in which each run builds on
    /// the results of the previous one.
    pub(crate) fn must_precede(&self, next: &Self) -> bool {
        let is_continued = |it: Scenario| it.row().is_continued && next.includes(it);
        self.scenarios_within(usize::MAX).any(is_continued)
    }

    /// The name of the built-in or user's scenario whose steps it takes.
    pub(crate) fn script(&self) -> Option<&str> {
        match &self.faults {
            Faults::Paced(name) => name.strip_prefix(PREFIX),
            Faults::Planned(_) => None,
        }
    }

    /// Whether the run has no faults.
    pub(crate) fn is_calm(&self) -> bool {
        self.faults == Faults::Planned(Vec::new())
    }

    /// Ends the load after `length`, and the faults shortly before that.
    pub(crate) fn end_at(&mut self, length: Duration) {
        self.length = Span(length);
        if let Faults::Planned(steps) = &mut self.faults {
            let end = length.saturating_sub(Duration::from_millis(500));
            steps.retain(|step| step.at.0 < end);
            for step in steps {
                step.lasting.0 = step.lasting.0.min(end - step.at.0);
            }
        }
    }
}

/// A finished run; one line of the journal.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) experiment: Experiment,
    pub(crate) trial: Trial,
    pub(crate) observation: Observation,
    /// `None` if the run had no verdict, or the journal is of a release that did not record this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) executed: Option<Executed>,
    /// How long the hunt had searched when the run ended, in seconds.
    pub(crate) elapsed_s: f64,
    /// The seconds of processor time that it has used. `None` if the hunt was running one cluster at a time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) processor_s: Option<f64>,
}

impl Entry {
    /// Creates a placeholder entry for an unfinished run. The search assumes that the run passes and lasts `took`.
    pub(crate) fn assumed(experiment: Experiment, took: Duration) -> Self {
        Self {
            trial: Trial {
                digest: String::new(),
                seed: experiment.seed,
                verdict: Verdict::Valid,
                anomaly: None,
                sentence: String::new(),
                load_s: 0.0,
                operations: 0,
                wall_s: took.as_secs_f64(),
                again: String::new(),
                folder: None,
            },
            experiment,
            observation: Observation::default(),
            executed: Some(Executed {
                steps: usize::MAX,
                ..Executed::default()
            }),
            elapsed_s: 0.0,
            processor_s: None,
        }
    }

    /// The run's directory, given that of the hunt.
    pub(crate) fn folder(&self, out: &Path) -> Option<PathBuf> {
        Some(out.join("runs").join(self.trial.folder.as_ref()?))
    }

    /// The scenarios that the run began. It may have ended before the others.
    pub(crate) fn scenarios(&self) -> impl Iterator<Item = Scenario> {
        (self.experiment).scenarios_within(self.executed.as_ref().map_or(0, |executed| executed.steps))
    }

    pub(crate) fn reached(&self, scenario: Scenario) -> bool {
        self.scenarios().any(|other| other == scenario)
    }

    /// The scenario of the fault that led to the violation, or else the first.
    pub(crate) fn failed_in(&self) -> Scenario {
        let suspect = self
            .executed
            .as_ref()
            .and_then(|executed| executed.suspect.as_ref());
        let begun = (self.experiment).scenarios_within(suspect.map_or(0, |suspect| suspect.steps));
        begun.last().unwrap_or(self.experiment.scenario)
    }

    /// Whether the run is valid, or is unknown only because some of its faults did not take effect. Such a run still
    /// counts as a test of the faults that did.
    pub(crate) fn has_passed(&self) -> bool {
        match &self.trial.verdict {
            _ if self.is_finding() => false,
            Verdict::Unknown(reasons) => {
                let Observation {
                    doubts,
                    faults,
                    missing_faults,
                    ..
                } = &self.observation;
                let lacks_only_faults = match doubts.is_empty() {
                    true => reasons.iter().all(|reason| missing_faults.contains(reason)),
                    false => !faults.is_empty() && doubts.iter().all(|it| *it == DoubtKind::FaultHadNoEffect),
                };
                lacks_only_faults && self.executed.as_ref().is_some_and(|it| it.is_history_valid)
            }
            verdict => *verdict == Verdict::Valid,
        }
    }

    pub(crate) fn is_conclusive(&self) -> bool {
        self.is_finding() || self.has_passed()
    }

    /// Whether a user's rule was left undecided under the usual load, in a run that is otherwise conclusive. The rule
    /// may be broken, as opposed to waiting for a backlog.
    fn leaves_rule_open(&self) -> bool {
        let is_undecided = match &self.observation.doubts[..] {
            // An entry from an older journal has no `doubts`. Such a run was undecided if its only reason for being
            // inconclusive is the same text as its summary sentence.
            [] => self.trial.verdict == Verdict::Unknown(vec![self.trial.sentence.clone()]),
            doubts => doubts == [DoubtKind::CheckUndecided],
        };
        self.experiment.scenario.row().style.is_usual()
            && !self.is_cut_short()
            && self.experiment.workload != ordeal_model::EXERCISE
            && ordeal_model::Workload::named(&self.experiment.workload).is_none()
            && self.executed.as_ref().is_some_and(|it| !it.is_history_valid)
            && is_undecided
    }

    pub(crate) fn contribution(&self) -> Contribution {
        if self.is_new_finding() {
            Contribution::NewBug
        } else if self.is_finding() {
            Contribution::KnownBug
        } else if self.is_broken() {
            Contribution::Broken
        } else if self.observation.unrecovered
            || self.observation.doubts.iter().any(|it| it.is_suspicion())
            || self.leaves_rule_open()
        {
            Contribution::Suspicion
        } else if self.is_cut_short() {
            Contribution::CutShort
        } else if self.has_passed() {
            Contribution::Pass
        } else {
            Contribution::Inconclusive
        }
    }

    /// Whether the run was stopped before it had a verdict, as happens when the hunt's budget ends.
    pub(crate) fn is_cut_short(&self) -> bool {
        self.observation.is_stopped && matches!(self.trial.verdict, Verdict::Unknown(_)) && !self.is_finding()
    }

    /// How long its load lasted.
    pub(crate) fn load(&self) -> Duration {
        (self.observation.load_ms).map_or(self.experiment.length.0, Duration::from_millis)
    }

    pub(crate) fn is_broken(&self) -> bool {
        matches!(self.trial.verdict, Verdict::Broken(_))
    }

    /// Whether the run found a bug that the search must avoid: a new one, or a known one that may hide others.
    pub(crate) fn is_finding(&self) -> bool {
        self.trial.has_finding() && !self.executed.as_ref().is_some_and(|it| it.passed_despite_bugs)
    }

    pub(crate) fn is_new_finding(&self) -> bool {
        self.trial.verdict == Verdict::Illegal
    }
}
