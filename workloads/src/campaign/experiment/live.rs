//! Runs recipes on real clusters.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use rand::RngExt;

use super::{Failure, Outcome, Recipe};
use crate::campaign::{Executor, Job, Ran, Results, Verdict, bound, fits, forget};
use crate::config::{ClusterKind, Settings};
use crate::finding::{ANY, Finding, KnownBug, Signature};
use crate::record::folder::write_whole;
use crate::workload::{AnyWorkload, DEFAULT};

/// The least time that a run takes in addition to its load.
const OVERHEAD: Duration = Duration::from_secs(1);
/// What an inconclusive run adds to the next of its recipe. A pass takes more operations than a failure.
const MORE_LOAD: Duration = Duration::from_secs(4);
/// A slow system may extend a recipe's load to this multiple.
const EXTENSION: u32 = 6;
/// The checker's time limit in the first run of a recipe. It doubles after each inconclusive one.
const CHECK_LIMIT: Duration = Duration::from_secs(8);
/// A run is abandoned when it outlasts its load by this, and by three times as much as any finished run did. That
/// doubles too.
const OVERTIME: Duration = Duration::from_secs(25);

pub(crate) struct LiveRunner<'a> {
    pub(crate) executor: Executor<'a>,
    pub(crate) config: &'a Settings,
    /// The symptoms that count as the finding.
    symptoms: Vec<Signature>,
    /// The recipe of each inconclusive run so far.
    inconclusive: Vec<Recipe>,
    /// Whether some recipe passed only with more load. Then all start with it.
    needs_more_load: bool,
    /// The recipes that another symptom has ended.
    masked: Vec<Recipe>,
    /// The most that a run with a verdict took in addition to its load.
    overtime: Option<Duration>,
}

impl<'a> LiveRunner<'a> {
    pub(crate) fn new(executor: Executor<'a>, config: &'a Settings, symptoms: Vec<Signature>) -> Self {
        Self {
            executor,
            config,
            symptoms,
            inconclusive: Vec::new(),
            needs_more_load: false,
            masked: Vec::new(),
            overtime: None,
        }
    }

    /// The settings that run `recipe`, whose plan is written to `plan`.
    pub(crate) fn configure(&self, recipe: &Recipe, plan: &Path) -> Result<Settings> {
        write_whole(plan, recipe.plan.to_json().as_bytes())?;
        let mut config = Settings {
            nemesis: Vec::new(),
            families: vec![recipe.faults().into_iter().cloned().collect()],
            plan: Some((plan.to_owned(), recipe.plan.clone())),
            nodes: recipe.nodes,
            keys: recipe.keys,
            concurrency: recipe.clients,
            time_limit: recipe.length(),
            open_ended: true,
            extend_to: self
                .config
                .extend_to
                .map(|limit| limit.max(recipe.length() * EXTENSION)),
            ..self.config.clone()
        };
        // `churn` is the default load with membership changes, and refuses to run without them.
        if config.workload.is_about_members() && !recipe.kinds().contains("membership") {
            config.workload = AnyWorkload::BuiltIn(DEFAULT);
        }
        let spare = recipe.spare.as_deref().map(str::parse).transpose();
        config.system.defaults.spare = spare.map_err(anyhow::Error::msg)?;
        if config
            .reserve
            .iter()
            .map(|reserved| reserved.clients)
            .sum::<usize>()
            > recipe.clients
        {
            config.reserve.clear();
        }
        Ok(config)
    }

    /// Like [`Runner::run`](super::Runner::run), and prints a line that starts with `label`. Also returns the run's
    /// folder, which is kept only if the run found a bug.
    pub(in crate::campaign) fn run(
        &mut self,
        label: &str,
        recipe: &Recipe,
    ) -> Result<Option<(Outcome, Option<PathBuf>)>> {
        let retries = self
            .inconclusive
            .iter()
            .filter(|it| *it == recipe)
            .take(3)
            .count();
        let longer =
            recipe.lasting(recipe.length() + MORE_LOAD * retries.max(self.needs_more_load.into()) as u32);
        let (store, estimate) = (self.executor.store, longer.length() + OVERHEAD);
        if !fits(estimate, self.executor.deadline) {
            return Ok(None);
        }
        let mut config = self.configure(&longer, &store.join("candidate.json"))?;
        if let Some(simulation) = &mut config.simulation {
            // With the same timing, every run of a recipe would be the same run.
            simulation.timing_seed =
                rand::make_rng::<rand::rngs::ChaCha12Rng>().random_range(1..1_000_000_000);
        }
        config.check_limit = config.check_limit.min(CHECK_LIMIT * (1 << retries));
        // What shows without faults can show in every run.
        if (self.masked.iter()).any(|it| it == recipe || it.plan.steps.is_empty()) {
            config.known_bug.push(KnownBug {
                signature: Signature::new(ANY),
                reason: "this experiment looks for another symptom".to_owned(),
            });
        }
        let mut job = job(label, &config);
        if let Some(overtime) = self.overtime_limit() {
            job.timeout = job.timeout.min(longer.length() + overtime * (1 << retries));
        }
        let Some(mut ran) = self.executor.run(&job)? else {
            return Ok(None);
        };
        let outcome = match ran.code {
            None if ran.took >= job.timeout => {
                Outcome::Inconclusive(format!("abandoned after {:.0?}", ran.took))
            }
            _ => outcome(&ran, &self.symptoms, &self.config.known_bugs()),
        };
        if ran.results.is_some() {
            self.overtime = self.overtime.max(Some(ran.took.saturating_sub(longer.length())));
        }
        let line = format!("{label}: {outcome} ({:.0} s)", ran.took.as_secs_f64());
        nemesis::say!("  {}", nemesis::out::one_line(&line));
        match outcome {
            Outcome::Inconclusive(_) => self.inconclusive.push(recipe.clone()),
            Outcome::Passed | Outcome::PassedDespite(_) => self.needs_more_load |= retries > 0,
            Outcome::AnotherBug(_) => self.masked.push(recipe.clone()),
            _ => {}
        }
        let is_kept = matches!(outcome, Outcome::Failed(_)) || !outcome.others().is_empty();
        if let Some(folder) = ran.folder.take_if(|_| !is_kept) {
            forget(store, &folder);
        }
        Ok(Some((outcome, ran.folder)))
    }

    /// How long a run may outlast its load, unless it must be waited for. Only the lab can be killed without a trace.
    fn overtime_limit(&self) -> Option<Duration> {
        let config = self.config;
        let is_lab = config.cluster == ClusterKind::Lab && !config.placement.is_own();
        let may_kill =
            is_lab && config.simulation.is_none() && !self.symptoms.iter().any(Signature::is_stall);
        may_kill.then_some(OVERTIME.max(self.overtime? * 3))
    }
}

pub(super) fn job(label: &str, config: &Settings) -> Job {
    Job {
        label: label.to_owned(),
        arguments: config.arguments(),
        estimate: config.time_limit + OVERHEAD,
        timeout: bound(config.longest_real_load(), config.check_limit),
        log: None,
    }
}

/// What a run shows about the finding with these `symptoms`. `known` are the bugs that the user accepts.
pub(super) fn outcome(ran: &Ran, symptoms: &[Signature], known: &[KnownBug]) -> Outcome {
    let findings = ran.results.as_ref().map(Results::findings).unwrap_or_default();
    let is_other = |it: &&Finding| !it.shows(symptoms) && !known.iter().any(|bug| it.fits(&bug.signature));
    let others = Vec::from_iter(findings.iter().filter(is_other).map(|it| it.signature.symptom()));
    if let Some(same) = findings.iter().find(|finding| finding.shows(symptoms)) {
        let lost_files = same.circumstances.lost_files.clone();
        return Outcome::Failed(Failure { lost_files, others });
    }
    match (ran.verdict(), others.is_empty()) {
        (Verdict::Valid, true) => Outcome::Passed,
        (Verdict::Valid, false) => Outcome::PassedDespite(others),
        (_, false) => Outcome::AnotherBug(others),
        (Verdict::Illegal, true) => Outcome::AnotherBug(vec![Signature::new("violation")]),
        (Verdict::Unknown(reasons), true) => {
            Outcome::Inconclusive(reasons.into_iter().next().unwrap_or_default())
        }
        (Verdict::Broken(why), true) => Outcome::Broken(why),
    }
}
