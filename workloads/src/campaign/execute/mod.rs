//! Starts the runs of all commands with many runs. A [`Strategy`] chooses each run from the results so far. The
//! [`Executor`] keeps as many in progress as its [`Limit`] allows, enforces the time budget and handles Ctrl-C.
//!
//! Invariants:
//! - The result of each run that a strategy chooses is recorded at most once.
//! - If interference from parallel runs may have caused a result, the run is repeated alone before it is recorded.

mod limit;
mod pool;
mod progress;
mod shared_files;
#[cfg(test)]
mod tests;
mod usage;

use std::collections::VecDeque;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Result;
use ordeal_judge::{Demands, Review};
use ordeal_model::{DoubtKind, Signature, Validity, Workload};
use ordeal_runner::Settings;

pub(crate) use limit::Limit;
pub(crate) use pool::{Finished, Pool, Ticket};
pub(crate) use progress::spinner;

use super::child::{Attempts, Ran, bound};
use super::job::Job;
use super::keep::forget;
use super::results::{Results, Verdict};
use super::stop::Stop;

/// What a command prints when Ctrl-C has stopped it.
pub(crate) const STOPPED: &str = "stopped; repeat the command to resume";
/// The maximum number of times that a run is repeated alone to confirm a finding that it made in parallel with others.
const CONFIRMATIONS: usize = 2;

/// Chooses runs and records their results.
pub(crate) trait Strategy {
    /// What the strategy needs in order to record a run.
    type Pending;
    /// Whether a resumed command confirms the findings that were left unrecorded. If so, a signal or a full disk ends
    /// the series at once. Otherwise a confirmation that a signal interrupts is recorded as unknown.
    const RESUMES_FINDINGS: bool = false;

    /// Chooses the next run. `running` describes the runs that are in progress or wait for a repetition, and
    /// `width` is how many may run at once.
    ///
    /// If this returns `None` while runs are in progress, it is called again when one of them has ended. If the chosen
    /// run does not fit the budget, the executor drops it without calling [`Strategy::record`]. The strategy must not
    /// choose that run again.
    fn next(&mut self, running: &[&Self::Pending], width: usize) -> Result<Option<(Job, Self::Pending)>>;

    /// Decides whether to accept the result of `run`, or to repeat the run alone because parallel runs may have
    /// disturbed it.
    fn review(&self, pending: &Self::Pending, run: &Finished) -> Review;

    /// Records the result of a run. Runs may end in a different order than they started.
    fn record(&mut self, pending: Self::Pending, ran: Ran) -> Result<()>;

    /// Whether the strategy needs no more results, for example because it has found a bug. The executor then cancels
    /// the runs in progress.
    fn is_decided(&self) -> bool;
}

/// How a series of runs ended.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Ending {
    /// Runs that were skipped because of `--budget` or `--stop-on-first`.
    pub left_out: usize,
    /// A signal stopped the series.
    pub interrupted: bool,
}

/// Starts runs as child processes, within a time budget.
#[derive(Clone, Copy)]
pub(crate) struct Executor<'a> {
    pub(crate) attempts: &'a Attempts,
    /// The results directory of the runs.
    pub(crate) store: &'a Path,
    /// When the time budget ends.
    pub(crate) deadline: Option<Instant>,
}

impl Executor<'_> {
    /// Executes the runs of `strategy` until it has no more, or a signal arrives.
    pub(crate) fn execute<S: Strategy>(&self, limit: Limit, strategy: &mut S) -> Result<Ending> {
        let (mut pool, mut left_out) = (Pool::new(*self, limit), 0);
        pool.needs_space = S::RESUMES_FINDINGS;
        let mut running: Vec<(Ticket, Job, S::Pending)> = Vec::new();
        // Finished runs that must be repeated alone. No new run starts while this queue is not empty, so that the runs
        // in progress finish and leave the machine free. The exception is while a run is overdue: the machine
        // will not be free until that run ends, so other runs may use it meanwhile. If the queue has a new finding,
        // the exception applies only to a run that cannot be cancelled.
        let mut suspects: VecDeque<(Review, Finished, Job, S::Pending)> = VecDeque::new();
        // The runs that replace one without a verdict, and the signatures that a repetition alone has confirmed.
        let (mut retries, mut confirmed) = (Vec::new(), Vec::new());
        // Overdue runs that were cancelled to free the machine for a confirmation. They start again before new runs.
        let mut displaced: VecDeque<(Job, S::Pending)> = VecDeque::new();
        loop {
            let unrecorded = running.len() + suspects.len() + displaced.len();
            if unrecorded > 0 && strategy.is_decided() {
                left_out += unrecorded;
                displaced.clear();
                pool.cancel(&Vec::from_iter(running.drain(..).map(|(ticket, ..)| ticket)));
                suspects.drain(..).for_each(|(_, run, ..)| run.discard());
            }
            // If a store gets stuck often, some run is always overdue. A new finding would then wait for its
            // confirmation until the budget ends, so overdue runs must give way to it.
            let new_finding = suspects
                .iter()
                .position(|(review, run, ..)| *review == Review::Confirm && !is_among(&run.ran, &confirmed));
            if new_finding.is_some()
                && pool.can_give_way()
                && running.iter().all(|(_, job, _)| self.has_time_for(job))
                && !self.attempts.interrupted()
            {
                pool.cancel(&Vec::from_iter(running.iter().map(|(ticket, ..)| *ticket)));
                let cancelled = running.drain(..).map(|(_, job, pending)| (job, pending));
                displaced.extend(cancelled.filter(|(job, _)| job.kept_after.is_none()));
            }
            let may_overtake = pool.has_kept_run() || new_finding.is_none() && pool.has_overdue_run();
            // A cluster may have failed to start by chance. Such a run is normally repeated alone. If another run is
            // overdue, retry it once without waiting, because the strategy may need the retry's result to choose the
            // next run.
            while may_overtake
                && pool.has_room()
                && !self.attempts.interrupted()
                && let Some(place) = suspects.iter().position(|(_, run, job, _)| {
                    run.may_have_failed_by_chance()
                        && !retries.contains(&run.ticket)
                        && self.has_time_for(job)
                })
                && let Some((_, first, job, pending)) = suspects.remove(place)
            {
                first.discard();
                let ticket = pool.start(&job)?;
                retries.push(ticket);
                running.push((ticket, job, pending));
            }
            while (suspects.is_empty() || may_overtake) && pool.has_room() && !self.attempts.interrupted() {
                let unrecorded =
                    (running.iter().map(|(.., it)| it)).chain(suspects.iter().map(|(.., it)| it));
                let next = match displaced.pop_front() {
                    Some((job, _)) if !self.has_time_for(&job) => {
                        left_out += 1;
                        continue;
                    }
                    Some(run) => Some(run),
                    None => strategy.next(&Vec::from_iter(unrecorded), pool.width())?,
                };
                let Some((job, pending)) = next else { break };
                match fits(job.estimate, self.deadline) {
                    true => running.push((pool.start(&job)?, job, pending)),
                    false => left_out += 1,
                }
            }
            if running.is_empty() {
                let Some((review, first, job, pending)) = suspects.remove(new_finding.unwrap_or(0)) else {
                    let interrupted = self.attempts.interrupted();
                    return Ok(Ending {
                        left_out,
                        interrupted,
                    });
                };
                let ran = match review {
                    Review::Confirm => {
                        let ran = self.confirm(&mut pool, first.ran, job, &mut confirmed)?;
                        Some(ran).filter(|ran| !(S::RESUMES_FINDINGS && self.is_postponed(ran)))
                    }
                    _ => self.repeat(&mut pool, first, &job)?,
                };
                ran.map(|ran| strategy.record(pending, ran)).transpose()?;
                continue;
            }
            pool.wait();
            pool.require_space()?;
            for (ticket, job, pending) in Vec::from_iter(running.extract_if(.., |it| !pool.is_running(it.0)))
            {
                let Some(run) = pool.take(ticket)? else { continue };
                match strategy.review(&pending, &run) {
                    Review::Accept => strategy.record(pending, run.ran)?,
                    review => suspects.push_back((review, run, job, pending)),
                }
            }
        }
    }

    fn has_time_for(&self, job: &Job) -> bool {
        fits(job.estimate, self.deadline.or(job.stop.map(Stop::at)))
    }

    /// Tries to confirm the findings of `first`, which ran in parallel with other runs, by repeating `job` alone.
    ///
    /// Returns the first repetition that is invalid, and adds its signatures to `confirmed`. If there is none, returns
    /// `first` as unknown. The repetitions run even if the time budget has ended, unless `first` shows only signatures
    /// that are already confirmed.
    fn confirm(
        &self,
        pool: &mut Pool<'_>,
        first: Ran,
        job: Job,
        confirmed: &mut Vec<Signature>,
    ) -> Result<Ran> {
        if !self.has_time_for(&job) && is_among(&first, confirmed) {
            return Ok(unconfirmed(first));
        }
        let job = Job { stop: None, ..job };
        announce_repetition(&job.label, "failed beside");
        nemesis::say!(
            "{:11}this takes up to {CONFIRMATIONS} runs, which may outlast the budget",
            ""
        );
        for _ in 0..CONFIRMATIONS {
            match pool.run_alone(&job)? {
                Some(second) if second.ran.verdict() == Verdict::Illegal => {
                    let store = job.store.as_deref().unwrap_or(self.store).canonicalize()?;
                    first.folder.iter().for_each(|folder| forget(&store, folder));
                    confirmed.extend(signatures(&second.ran));
                    return Ok(second.ran);
                }
                second => second.into_iter().for_each(Finished::discard),
            }
        }
        Ok(unconfirmed(first))
    }

    /// Whether a signal came before the confirmation that gave this result had succeeded.
    fn is_postponed(&self, ran: &Ran) -> bool {
        self.attempts.interrupted() && ran.verdict() != Verdict::Illegal
    }

    /// Confirms a finding that an earlier command left unrecorded. Returns `None` if a signal postpones it again.
    pub(crate) fn confirm_postponed(&self, first: Ran, job: Job) -> Result<Option<Ran>> {
        let mut pool = Pool::new(*self, Limit::ONE);
        pool.needs_space = true;
        let ran = self.confirm(&mut pool, first, job, &mut Vec::new())?;
        Ok(Some(ran).filter(|ran| !self.is_postponed(ran)))
    }

    /// Repeats `job` alone and returns the new result, which replaces `first`. Returns the result of `first` instead if
    /// the budget has no time for a repetition, and `None` if a signal interrupts the repetition.
    fn repeat(&self, pool: &mut Pool<'_>, first: Finished, job: &Job) -> Result<Option<Ran>> {
        if !self.has_time_for(job) {
            return Ok(Some(first.ran));
        }
        announce_repetition(&job.label, "may have been disturbed by");
        first.discard();
        Ok(pool.run_alone(job)?.map(|it| it.ran))
    }

    /// Executes one run. After a signal it returns `None` and deletes the run, unless that had found a violation.
    pub(crate) fn run(&self, job: &Job) -> Result<Option<Ran>> {
        Ok(Pool::new(*self, Limit::ONE).run_alone(job)?.map(|it| it.ran))
    }
}

impl Finished {
    /// Whether the run has no verdict, although it was neither starved nor able to collide with another run.
    fn may_have_failed_by_chance(&self) -> bool {
        self.ran.results.is_none() && !self.company.is_starved && !self.company.may_collide
    }

    /// Decides whether to accept this run, which used the settings `config`, or to repeat it alone. Set `must_pass` if
    /// any inconclusive run prevents the command from passing.
    pub(crate) fn review(&self, config: &Settings, must_pass: bool) -> Review {
        let has_no_incident = (self.ran.results.as_ref()).is_some_and(|it| it.anomalies.is_empty());
        let demands = Demands {
            has_deadlines: has_deadlines(config),
            is_proven: has_no_incident && config.known_bugs().is_empty(),
            must_pass,
            // The clock of a simulated run does not measure real time.
            recovery_limit: config.simulation.is_none().then(|| config.least_recovery_limit()),
        };
        let mut company = self.company;
        if company.has_others && !company.may_collide && self.ran.verdict() == Verdict::Illegal {
            let beside_system = || {
                let here = config.system.here.as_deref()?;
                shared_files::changed_below(here, self.ran.took + self.at.elapsed(), &self.store)
            };
            let shared = self.shared_file.clone().or_else(beside_system);
            company.may_collide = shared.is_some();
            let what = match shared {
                Some(file) => format!("{} was written while several clusters ran. If the nodes use it,", file.display()),
                None => "other clusters ran beside this finding. If the nodes share a file outside {data} or a server,".to_owned(),
            };
            nemesis::say!(
                "{:11}{what} remove `parallel_runs = true` from the system file",
                ""
            );
        }
        company.review(
            self.ran.results.as_ref().map(Results::assessment).as_ref(),
            demands,
        )
    }
}

/// Whether a slow but correct system can fail the run's check. This is the case if the check waits a limited time for a
/// value, a message or a job, or assumes that a client acts before its lease expires.
pub(crate) fn has_deadlines(config: &Settings) -> bool {
    let is_eventual = config
        .consistency
        .as_deref()
        .is_some_and(|it| it.starts_with("eventual"));
    let waits = |it: &Workload| {
        it.is_checked_at_the_end()
            || ["lease", "lock", "watch"]
                .iter()
                .any(|name| it.name.contains(name))
    };
    is_eventual || config.own.is_some() || config.workload.built_in().is_some_and(waits)
}

pub(crate) fn announce_repetition(label: &str, what: &str) {
    let label = Vec::from_iter(label.split_whitespace()).join(" ");
    nemesis::say!("{:11}{label}: {what} other runs; repeating it alone", "");
}

fn signatures(ran: &Ran) -> Vec<Signature> {
    let findings = ran.results.iter().flat_map(Results::findings);
    findings.map(|it| it.signature).collect()
}

/// Whether every finding of `ran` has one of the `confirmed` signatures.
fn is_among(ran: &Ran, confirmed: &[Signature]) -> bool {
    signatures(ran).iter().all(|it| confirmed.contains(it))
}

/// Removes the findings of `ran`, and changes its verdict to unknown.
fn unconfirmed(mut ran: Ran) -> Ran {
    let results = ran.results.get_or_insert_default();
    let message = format!(
        "it failed beside other runs, but no repetition alone confirmed that; try `workloads replay` on it, or --jobs 1. \
         The failure: {}",
        results.sentence
    );
    results.reasons = Some(vec![DoubtKind::FailedBesideOthers.because(&message)]);
    (results.valid, results.findings) = (Validity::Unknown, Vec::new());
    (results.doubts, results.sentence) = (vec![message.clone()], message);
    ran.code = Some(results.assessment().grade().exit_code().into());
    ran
}

/// Whether a run that takes `estimate` would end before the deadline.
pub(crate) fn fits(estimate: Duration, deadline: Option<Instant>) -> bool {
    deadline.is_none_or(|deadline| estimate <= deadline.saturating_duration_since(Instant::now()))
}

/// The time after which a run counts as hung. It leaves room for the control of a stall, and for several of
/// known bugs.
pub(crate) fn timeout_of(config: &Settings) -> Duration {
    let runs = if config.known_bugs().is_empty() { 3 } else { 8 };
    bound(config.longest_real_load(), config.check_limit) * runs
}
