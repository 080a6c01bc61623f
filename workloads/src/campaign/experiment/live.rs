//! Runs recipes on real clusters.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Result;
use rand::RngExt;

use super::Recipe;
use super::pressure::Pressure;
use crate::campaign::stop::Stop;
use crate::campaign::{Executor, Job, Ran, Results, Verdict, bound, fits, forget};
use crate::config::{ClusterKind, Settings};
use crate::finding::{ANY, Finding, KnownBug, Signature};
use crate::generator::Arrivals;
use crate::record::folder::write_whole;
use crate::system::DurationRange;
use crate::verdict::absence::{Observation, Outcome, Required};
use crate::workload::{AnyWorkload, DEFAULT};

/// The least time that a run takes in addition to its load.
const OVERHEAD: Duration = Duration::from_secs(1);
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
    /// Replaces the time that the system gets to recover.
    pub(crate) recovery_limit: Option<Duration>,
    /// Whether a user's rule gets only the short wait for missing work.
    pub(crate) short_wait: bool,
    /// What the passes have left open, such as what a known bug may have hidden.
    pub(crate) not_checked: BTreeSet<String>,
    /// The most operations that succeeded in one pass.
    pub(crate) most_successes: u64,
    pressure: Pressure,
    /// What each run with a verdict took in addition to its load.
    overtimes: Vec<Duration>,
}

impl<'a> LiveRunner<'a> {
    pub(crate) fn new(executor: Executor<'a>, config: &'a Settings, symptoms: Vec<Signature>) -> Self {
        Self {
            executor,
            config,
            symptoms,
            recovery_limit: None,
            short_wait: false,
            not_checked: BTreeSet::new(),
            most_successes: 0,
            pressure: Pressure::default(),
            overtimes: Vec::new(),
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
        config.system.vary.chosen.clone_from(&recipe.params);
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

    /// Like [`Runner::run`](super::Runner::run), and prints a line that starts with `label`. Later runs try to reach what
    /// this one lacks of `required`. Also returns the run's folder, if that is kept.
    pub(in crate::campaign) fn run(
        &mut self,
        label: &str,
        recipe: &Recipe,
        required: &Required,
    ) -> Result<Option<(Observation, Option<PathBuf>)>> {
        let (retries, longer) = (self.pressure.retries(recipe), self.pressure.applied(recipe));
        let estimate = match self.config.simulation {
            Some(_) => OVERHEAD,
            None => longer.length() + OVERHEAD.max(self.overtimes.iter().copied().min().unwrap_or_default()),
        };
        if !fits(estimate, self.executor.deadline) {
            return Ok(None);
        }
        let mut config = self.configure(&longer, &self.executor.store.join("candidate.json"))?;
        if self.pressure.needs_bursts(recipe) && !matches!(config.arrivals, Arrivals::Burst(_)) {
            config.arrivals = Arrivals::Burst(recipe.clients.max(2) as u32);
        }
        config.short_wait = self.short_wait;
        if let Some(limit) = self.recovery_limit {
            let min = config.recovery.map_or(Duration::from_millis(1), |it| it.min);
            let max = Some(limit.max(min));
            config.recovery = Some(DurationRange { min, max });
        }
        if let Some(simulation) = &mut config.simulation {
            // With the same timing, every run of a recipe would be the same run.
            simulation.timing_seed =
                rand::make_rng::<rand::rngs::ChaCha12Rng>().random_range(1..1_000_000_000);
        }
        config.check_limit = config.check_limit.min(CHECK_LIMIT * (1 << retries));
        if self.pressure.is_masked(recipe) {
            config.known_bug.push(KnownBug {
                signature: Signature::new(ANY),
                reason: "this experiment looks for another symptom".to_owned(),
            });
        }
        let mut job = job(label, &config);
        if let Some(overtime) = self.overtime_limit() {
            job.timeout = job.timeout.min(longer.length() + overtime * (1 << retries));
        }
        let timeout = job.timeout;
        let Some(ran) = run_in_budget(&self.executor, job, &config)? else {
            return Ok(None);
        };
        let run = match ran.code {
            None if ran.took >= timeout => {
                Outcome::Inconclusive(format!("abandoned after {:.0?}", ran.took)).into()
            }
            _ => observe(&ran, &self.symptoms, &self.config.known_bugs()),
        };
        if ran.results.is_some() {
            self.overtimes.push(ran.took.saturating_sub(longer.length()));
        }
        let outcome = required.judge(&run);
        if let Some(results) = ran.results.as_ref().filter(|_| outcome.is_pass()) {
            self.not_checked
                .extend(results.findings.iter().flat_map(Finding::blind_spots));
            let successes = results
                .situations
                .iter()
                .flatten()
                .filter(|(it, _)| it.is_success());
            self.most_successes = self.most_successes.max(successes.map(|(_, count)| *count).sum());
        }
        let held = if longer.plan.steps == recipe.plan.steps {
            ""
        } else {
            ", with longer faults"
        };
        announce(&format!("{label}{held}"), &outcome, ran.took);
        self.pressure.0.push((recipe.clone(), outcome));
        let folder = keep_if_telling(self.executor.store, ran.folder, &run.outcome);
        Ok(Some((run, folder)))
    }

    /// How long a run may outlast its load, unless it must be waited for.
    fn overtime_limit(&self) -> Option<Duration> {
        let must_wait = self.config.simulation.is_some()
            || self.symptoms.iter().any(Signature::is_stall)
            || self.config.own.is_some() && !self.short_wait;
        (may_kill(self.config) && !must_wait).then_some(OVERTIME.max(*self.overtimes.iter().max()? * 3))
    }
}

/// Only the lab can be killed without a trace.
fn may_kill(config: &Settings) -> bool {
    config.cluster == ClusterKind::Lab && !config.placement.is_own()
}

/// Like [`Executor::run`], but the end of the budget also stops the run, which then counts only if it is invalid.
pub(super) fn run_in_budget(executor: &Executor<'_>, mut job: Job, config: &Settings) -> Result<Option<Ran>> {
    if let Some(deadline) = executor.deadline.filter(|_| may_kill(config)) {
        job.timeout = (job.timeout).min(deadline.saturating_duration_since(Instant::now()) + OVERHEAD);
    }
    executor.attempts.interrupt_at(executor.deadline.map(Stop::At));
    let ran = executor.run(&job);
    executor.attempts.interrupt_at(None);
    let (mut ran, is_late) = (ran?, executor.deadline.is_some_and(|it| it <= Instant::now()));
    if let Some(folder) = ran
        .take_if(|it| is_late && it.code != Some(1))
        .and_then(|it| it.folder)
    {
        forget(executor.store, &folder);
    }
    Ok(ran)
}

/// Prints the line of one run.
pub(crate) fn announce(label: &str, outcome: &Outcome, took: Duration) {
    let line = format!("{label}: {outcome} ({:.0} s)", took.as_secs_f64());
    nemesis::say!("  {}", nemesis::out::one_line(&line));
}

/// Deletes a run's folder, unless it has a bug, or the logs of a system that did not start.
pub(crate) fn keep_if_telling(
    store: &Path,
    mut folder: Option<PathBuf>,
    outcome: &Outcome,
) -> Option<PathBuf> {
    let is_kept = matches!(outcome, Outcome::Failed(_) | Outcome::Broken(_)) || !outcome.others().is_empty();
    folder.take_if(|_| !is_kept).inspect(|it| forget(store, it));
    folder
}

pub(super) fn job(label: &str, config: &Settings) -> Job {
    Job {
        label: label.to_owned(),
        arguments: [config.arguments(), vec!["--no-control".to_owned()]].concat(),
        estimate: config.time_limit + OVERHEAD,
        timeout: bound(config.longest_real_load(), config.check_limit),
        log: None,
    }
}

/// What a run shows about the finding with these `symptoms`. `known` are the bugs that the user accepts.
pub(super) fn observe(ran: &Ran, symptoms: &[Signature], known: &[KnownBug]) -> Observation {
    let findings = ran.results.as_ref().map(Results::findings).unwrap_or_default();
    let checked = match ran.verdict() {
        Verdict::Valid => match findings.iter().find(|it| it.may_hide(symptoms)) {
            Some(hiding) => Err(format!("the known bug `{}` may hide this one", hiding.signature)),
            None => Ok(()),
        },
        Verdict::Illegal => Err("it stopped at another violation".to_owned()),
        Verdict::Unknown(reasons) => Err(reasons.into_iter().next().unwrap_or_default()),
        Verdict::Broken(why) => return Outcome::Broken(why).into(),
    };
    let reached = ran.results.iter().flat_map(|it| it.situations.iter().flatten());
    Observation {
        outcome: Outcome::of(&findings, |it| it.shows(symptoms), known, checked),
        reached: reached.map(|(situation, _)| situation.clone()).collect(),
    }
}
