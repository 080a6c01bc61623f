//! Runs recipes on real clusters.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::Result;
use ordeal_judge::{Finding, Observation, Recurrence, Required, Review};
use ordeal_model::{ANY, Arrivals, DurationRange, KnownBug, Signature};
use ordeal_runner::{RunSpec, Settings};
use rand::{RngExt, SeedableRng};

use super::Recipe;
use super::ahead::assign;
use super::pressure::Pressure;
use crate::campaign::execute::{Pool, Ticket, announce_repetition, has_deadlines};
use crate::campaign::stop::Stop;
use crate::campaign::{Executor, Finished, Job, Limit, Ran, Results, Verdict, bound, fits, forget};

/// The least time that a run takes in addition to its load.
const OVERHEAD: Duration = Duration::from_secs(1);
/// The checker's time limit in the first run of a recipe. It doubles after each inconclusive one.
const CHECK_LIMIT: Duration = Duration::from_secs(8);
/// A run is abandoned when it outlasts its load by this, and by three times as much as any finished run did. That
/// doubles too.
const OVERTIME: Duration = Duration::from_secs(25);
/// The maximum delay, in milliseconds, that a nonzero `variation` adds to a run's faults.
const MOST_DELAY_MS: u64 = 1000;
/// The prefix of the names of the runs' plan files.
pub(crate) const CANDIDATE: &str = "candidate-";

/// A run that a search asks for.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Order {
    pub(crate) recipe: Recipe,
    /// A nonzero value selects a different seed and different fault times.
    pub(crate) variation: u64,
    /// Replaces the time that the system gets to recover.
    pub(crate) recovery_limit: Option<Duration>,
    /// Whether a user's rule gets only the short wait for missing work.
    pub(crate) short_wait: bool,
}

impl From<Recipe> for Order {
    fn from(recipe: Recipe) -> Self {
        Self {
            recipe,
            variation: 0,
            recovery_limit: None,
            short_wait: false,
        }
    }
}

/// An `Order` together with the adjustments that earlier results call for, such as longer faults. A run may be started
/// before the search requests it. Its result is used only if the terms computed at the time of the request equal those
/// that it was started with.
#[derive(Clone, PartialEq)]
struct Terms {
    order: Order,
    /// The order's recipe after adjustment, including any delay that its variation adds.
    recipe: Recipe,
    retries: u32,
    has_bursts: bool,
    is_masked: bool,
}

struct Started {
    terms: Terms,
    ticket: Ticket,
    job: Job,
    plan: PathBuf,
}

/// Runs recipes and returns their results in order. Recipes that are likely to be requested next may be started early,
/// in parallel.
pub(crate) struct LiveRunner<'a> {
    pub(crate) executor: Executor<'a>,
    pub(crate) config: &'a Settings,
    /// The symptoms that count as the finding.
    symptoms: Vec<Signature>,
    /// Whether the next failing run decides the command's verdict. Such a failure must be confirmed by a repetition
    /// alone if parallel runs may have caused it.
    pub(crate) awaits_verdict: bool,
    /// Whether a run that would decide the verdict failed in parallel with other runs, but did not fail alone.
    pub(crate) has_unconfirmed_failure: bool,
    /// How long the last run took.
    pub(crate) took: Duration,
    /// What the passes have left open, such as what a known bug may have hidden.
    pub(crate) not_checked: BTreeSet<String>,
    /// The most operations that succeeded in one pass.
    pub(crate) most_successes: u64,
    pressure: Pressure,
    /// What each run with a verdict took in addition to its load.
    overtimes: Vec<Duration>,
    pool: Rc<RefCell<Pool<'a>>>,
    /// The runs that were started before their results were requested, oldest first.
    ahead: Vec<Started>,
}

impl<'a> LiveRunner<'a> {
    pub(crate) fn new(executor: Executor<'a>, config: &'a Settings, symptoms: Vec<Signature>) -> Self {
        let limit = Limit::of(executor.attempts.jobs, [config]);
        Self::in_pool(
            Rc::new(RefCell::new(Pool::new(executor, limit))),
            executor,
            config,
            symptoms,
        )
    }

    /// Creates a runner for another system. Both runners use the same pool, and so share its limit on parallel runs.
    pub(crate) fn beside(&self, config: &'a Settings) -> Self {
        Self::in_pool(self.pool.clone(), self.executor, config, self.symptoms.clone())
    }

    fn in_pool(
        pool: Rc<RefCell<Pool<'a>>>,
        executor: Executor<'a>,
        config: &'a Settings,
        symptoms: Vec<Signature>,
    ) -> Self {
        Self {
            pool,
            ahead: Vec::new(),
            executor,
            config,
            symptoms,
            awaits_verdict: false,
            has_unconfirmed_failure: false,
            took: Duration::ZERO,
            not_checked: BTreeSet::new(),
            most_successes: 0,
            pressure: Pressure::default(),
            overtimes: Vec::new(),
        }
    }

    /// Like [`Runner::run`](super::Runner::run), and prints a line that starts with `label`. Later runs try to reach what
    /// this one lacks of `required`. Also returns the run's folder, if that is kept.
    pub(in crate::campaign) fn run(
        &mut self,
        label: &str,
        recipe: &Recipe,
        required: &Required,
    ) -> Result<Option<(Observation, Option<PathBuf>)>> {
        self.run_first(label, &[recipe.clone().into()], required)
    }

    /// Returns how many orders to pass to [`LiveRunner::run_first`] in addition to the first. While the first order
    /// runs, each other slot in the pool may have time for more than one short run, so this allows two orders per slot.
    pub(crate) fn lookahead(&self) -> usize {
        2 * (self.pool.borrow().width() - 1)
    }

    /// Like [`LiveRunner::run`], but runs the first of `orders`. The rest are the orders expected next, which may be
    /// started early if the pool has room.
    pub(in crate::campaign) fn run_first(
        &mut self,
        label: &str,
        orders: &[Order],
        required: &Required,
    ) -> Result<Option<(Observation, Option<PathBuf>)>> {
        let Some((started, ran)) = self.next_result(label, orders)? else {
            return Ok(None);
        };
        let Terms {
            order,
            recipe: longer,
            ..
        } = &started.terms;
        let mut run = match ran.code {
            None if ran.took >= started.job.timeout => {
                Recurrence::Inconclusive(format!("abandoned after {:.0?}", ran.took)).into()
            }
            _ => observe(&ran, &self.symptoms, &self.config.known_bugs()),
        };
        (run.is_varied, self.took) = (order.variation > 0, ran.took);
        self.awaits_verdict &= !run.outcome.is_failure();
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
        let note = match longer.plan.steps == order.recipe.plan.steps {
            _ if run.is_varied => ", with another seed and timing",
            true => "",
            false => ", with longer faults",
        };
        announce(&format!("{label}{note}"), &outcome, ran.took);
        if !run.is_varied {
            self.pressure.0.push((order.recipe.clone(), outcome));
        }
        let folder = keep_if_telling(self.executor.store, ran.folder, &run.outcome);
        if folder.is_none() {
            remove_plan(&started);
        }
        Ok(Some((run, folder)))
    }

    fn terms(&self, order: &Order) -> Terms {
        let mut recipe = self.pressure.applied(&order.recipe);
        if order.variation > 0 {
            let delay =
                rand::rngs::ChaCha8Rng::seed_from_u64(order.variation).random_range(1..=MOST_DELAY_MS);
            recipe = recipe.delayed(Duration::from_millis(delay));
        }
        Terms {
            order: order.clone(),
            recipe,
            retries: self.pressure.retries(&order.recipe),
            has_bursts: self.pressure.needs_bursts(&order.recipe),
            is_masked: self.pressure.is_masked(&order.recipe),
        }
    }

    /// Runs the `orders` in the pool until the first of them has ended. Returns `None` if the first cannot be started.
    fn await_first(&mut self, label: &str, orders: &[Order]) -> Result<Option<Started>> {
        let wanted = Vec::from_iter(orders.iter().map(|order| self.terms(order)));
        let mut runs = assign(&wanted, &mut self.ahead, |terms, run| run.terms == *terms);
        self.cancel_ahead();
        loop {
            for (place, (run, terms)) in runs.iter_mut().zip(&wanted).enumerate() {
                if run.is_none() && self.pool.borrow().has_room() && self.may_start(terms) {
                    let label = if place == 0 {
                        label.to_owned()
                    } else {
                        format!("next: {}", terms.recipe)
                    };
                    *run = Some(self.start(&label, terms)?);
                }
            }
            match &runs[0] {
                Some(first) if !self.pool.borrow().is_running(first.ticket) => break,
                None if !self.may_start(&wanted[0]) => break,
                _ => self.pool.borrow_mut().wait(),
            }
        }
        self.ahead.extend(runs.drain(1..).flatten());
        self.ahead.sort_by_key(|run| run.ticket);
        Ok(runs.remove(0))
    }

    fn may_start(&self, terms: &Terms) -> bool {
        let estimate = match self.config.simulation {
            Some(_) => OVERHEAD,
            None => {
                terms.recipe.length() + OVERHEAD.max(self.overtimes.iter().copied().min().unwrap_or_default())
            }
        };
        fits(estimate, self.executor.deadline) && !self.executor.attempts.interrupted()
    }

    fn start(&self, label: &str, terms: &Terms) -> Result<Started> {
        let Terms {
            order,
            recipe,
            retries,
            ..
        } = terms;
        let mut plans =
            (1..).map(|number: u32| self.executor.store.join(format!("{CANDIDATE}{number}.json")));
        let plan = plans.find(|it| !it.exists()).expect("some name is free");
        let mut spec = recipe.apply(self.config, &plan)?;
        spec.seed = spec.seed.wrapping_add(order.variation);
        if terms.has_bursts && !matches!(spec.arrivals, Arrivals::Burst(_)) {
            spec.arrivals = Arrivals::Burst(recipe.clients.max(2) as u32);
        }
        spec.short_wait = order.short_wait;
        if let Some(limit) = order.recovery_limit {
            let min = spec.recovery.map_or(Duration::from_millis(1), |it| it.min);
            let max = Some(limit.max(min));
            spec.recovery = Some(DurationRange { min, max });
        }
        if spec.simulate {
            // With the same timing, every run of a recipe would be the same run.
            spec.timing_seed =
                Some(rand::make_rng::<rand::rngs::ChaCha12Rng>().random_range(1..1_000_000_000));
        }
        spec.check_limit = spec.check_limit.min(CHECK_LIMIT * (1 << retries));
        if terms.is_masked {
            spec.known_bug.push(KnownBug {
                signature: Signature::new(ANY),
                reason: "this experiment looks for another symptom".to_owned(),
            });
        }
        let mut job = job(label, spec);
        if let Some(overtime) = self.overtime_limit(order) {
            job.timeout = job.timeout.min(recipe.length() + overtime * (1 << retries));
        }
        let ticket = self
            .pool
            .borrow_mut()
            .start(&in_budget(&self.executor, &job, self.config))?;
        Ok(Started {
            terms: terms.clone(),
            ticket,
            job,
            plan,
        })
    }

    /// Runs the first of the `orders` until it gives a usable result. Returns `None` after a signal, or when the budget
    /// ends.
    fn next_result(&mut self, label: &str, orders: &[Order]) -> Result<Option<(Started, Ran)>> {
        while let Some(started) = self.await_first(label, orders)? {
            let run = self.pool.borrow_mut().take(started.ticket)?;
            let ran = match unless_late(&self.executor, run).map(|run| (self.review(&started, &run), run)) {
                Some((Review::Accept, run)) => Some(run.ran),
                // The run was starved of CPU. The pool reacts to that by running fewer clusters at once, so an ordinary
                // retry is enough, and the run need not be repeated alone.
                Some((Review::Repeat, run)) if run.company.is_starved => {
                    nemesis::say!(
                        "  {}: does not count: it waited too long for a processor",
                        nemesis::os::out::one_line(label)
                    );
                    run.discard();
                    remove_plan(&started);
                    continue;
                }
                Some((review, run)) => {
                    announce_repetition(label, "may have been disturbed by");
                    run.discard();
                    self.repeat_alone(&started, review)?
                }
                None => None,
            };
            if ran.is_none() {
                remove_plan(&started);
            }
            return Ok(ran.map(|ran| (started, ran)));
        }
        Ok(None)
    }

    fn review(&self, started: &Started, run: &Finished) -> Review {
        let mut assessment = run.ran.results.as_ref().map(Results::assessment);
        // A masked run is told to treat every bug as known, so that an unrelated symptom cannot stop it early. The
        // review ignores known findings, so clear that mark here, or the run would not be reviewed as a failure.
        for finding in assessment.iter_mut().flat_map(|it| &mut it.findings) {
            finding.known.take_if(|_| started.terms.is_masked);
        }
        (run.company).review_experiment(
            assessment.as_ref(),
            has_deadlines(self.config),
            self.awaits_verdict,
        )
    }

    fn repeat_alone(&mut self, started: &Started, review: Review) -> Result<Option<Ran>> {
        self.cancel_ahead();
        let second =
            self.pool
                .borrow_mut()
                .run_alone(&in_budget(&self.executor, &started.job, self.config))?;
        let second = unless_late(&self.executor, second).map(|it| it.ran);
        let has_failed = second
            .iter()
            .flat_map(|it| &it.results)
            .any(|it| !it.findings.is_empty());
        self.has_unconfirmed_failure |= review == Review::Confirm && !has_failed;
        Ok(second)
    }

    /// Kills and deletes the runs that were started ahead.
    pub(crate) fn cancel_ahead(&mut self) {
        self.pool
            .borrow_mut()
            .cancel(&Vec::from_iter(self.ahead.iter().map(|it| it.ticket)));
        self.ahead.drain(..).for_each(|run| remove_plan(&run));
    }

    /// How long a run may outlast its load, unless it must be waited for.
    fn overtime_limit(&self, order: &Order) -> Option<Duration> {
        let must_wait = self.config.simulation.is_some()
            || self.symptoms.iter().any(Signature::is_stall)
            || self.config.own.is_some() && !order.short_wait;
        // Only a run in the lab can be abandoned, because killing it leaves nothing behind.
        (self.config.is_in_lab() && !must_wait).then_some(OVERTIME.max(*self.overtimes.iter().max()? * 3))
    }
}

impl Drop for LiveRunner<'_> {
    fn drop(&mut self) {
        self.cancel_ahead();
    }
}

fn remove_plan(run: &Started) {
    // A leftover plan file does no harm.
    let _ = std::fs::remove_file(&run.plan);
}

/// Like [`Executor::run`], but the end of the budget also stops the run, which then counts only if it is invalid.
pub(super) fn run_in_budget(executor: &Executor<'_>, job: Job, config: &Settings) -> Result<Option<Ran>> {
    let run = Pool::new(*executor, Limit::ONE).run_alone(&in_budget(executor, &job, config))?;
    Ok(unless_late(executor, run).map(|it| it.ran))
}

/// Returns a copy of `job` that is stopped when the budget ends.
fn in_budget(executor: &Executor<'_>, job: &Job, config: &Settings) -> Job {
    let left = (executor.deadline.filter(|_| config.is_in_lab()))
        .map(|it| it.saturating_duration_since(Instant::now()));
    Job {
        timeout: left.map_or(job.timeout, |left| job.timeout.min(left + OVERHEAD)),
        stop: executor.deadline.map(Stop::At),
        ..job.clone()
    }
}

/// Returns `run` if it finished within the budget or is invalid. Otherwise deletes the run and returns `None`.
fn unless_late(executor: &Executor<'_>, mut run: Option<Finished>) -> Option<Finished> {
    let is_late =
        |run: &mut Finished| executor.deadline.is_some_and(|it| it <= run.at) && run.ran.code != Some(1);
    run.take_if(is_late).into_iter().for_each(Finished::discard);
    run
}

/// Prints the line of one run.
pub(crate) fn announce(label: &str, outcome: &Recurrence, took: Duration) {
    let line = format!("{label}: {outcome} ({:.0} s)", took.as_secs_f64());
    nemesis::say!("  {}", nemesis::os::out::one_line(&line));
}

/// Deletes a run's folder, unless it has a bug, or the logs of a system that did not start.
pub(crate) fn keep_if_telling(
    store: &Path,
    mut folder: Option<PathBuf>,
    outcome: &Recurrence,
) -> Option<PathBuf> {
    let is_kept =
        matches!(outcome, Recurrence::Failed(_) | Recurrence::Broken(_)) || !outcome.others().is_empty();
    folder.take_if(|_| !is_kept).inspect(|it| forget(store, it));
    folder
}

/// The job of an experiment, which needs no control.
pub(super) fn job(label: &str, spec: RunSpec) -> Job {
    Job {
        label: label.to_owned(),
        estimate: spec.time_limit + OVERHEAD,
        timeout: bound(spec.longest_real_load(), spec.check_limit),
        task: Some(crate::campaign::Task::Run(
            Box::new(spec),
            ordeal_runner::RunTerms::EXPERIMENT,
        )),
        ..Job::default()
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
        Verdict::Broken(why) => return Recurrence::Broken(why).into(),
    };
    let reached = ran.results.iter().flat_map(|it| it.situations.iter().flatten());
    Observation {
        outcome: Recurrence::of(&findings, |it| it.shows(symptoms), known, checked),
        reached: reached.map(|(situation, _)| situation.clone()).collect(),
        is_varied: false,
    }
}
