//! Starts the runs of all commands with many runs. A [`Strategy`] chooses each run from the results so far. The
//! [`Executor`] starts it, shows its progress, enforces the time budget and handles Ctrl-C.

use std::fs::{self, File};
use std::io::{IsTerminal, Write, stderr, stdout};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use indicatif::{ProgressBar, ProgressStyle};

use super::child::{Attempts, Ran, bound};
use super::keep::forget;
use super::stop::Stop;
use crate::config::Settings;

/// What a command prints when Ctrl-C has stopped it.
pub(crate) const STOPPED: &str = "stopped; repeat the command to resume";

/// Chooses runs and records their results.
pub(crate) trait Strategy {
    /// What the strategy needs in order to record a run.
    type Pending;

    /// The next run, or `None` at the end. A run that does not fit the budget is dropped without a call of
    /// [`Strategy::record`], and must not be offered again.
    fn next(&mut self) -> Result<Option<(Job, Self::Pending)>>;

    /// How long the cluster of the run that [`Strategy::next`] returned last may take to start, if less than usual.
    fn start_limit(&self) -> Option<Duration> {
        None
    }

    /// When that run is stopped as by Ctrl-C. What it has done by then is checked and recorded.
    fn stop(&self) -> Option<Stop> {
        None
    }

    /// Takes the result of the run that [`Strategy::next`] returned last.
    fn record(&mut self, pending: Self::Pending, ran: Ran) -> Result<()>;
}

/// A run to start.
pub(crate) struct Job {
    /// Its name beside the progress spinner.
    pub(crate) label: String,
    /// The arguments of `workloads`, without `--store`.
    pub(crate) arguments: Vec<String>,
    /// How much of the budget must be left for it to start.
    pub(crate) estimate: Duration,
    /// The time after which it counts as hung and is killed.
    pub(crate) timeout: Duration,
    /// A file for its standard output.
    pub(crate) log: Option<PathBuf>,
}

/// How a series of runs ended.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Ending {
    /// Runs that were skipped because of `--budget` or `--stop-on-first`.
    pub left_out: usize,
    /// A signal stopped the series.
    pub interrupted: bool,
}

/// Starts runs, one after another.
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
    pub(crate) fn execute(&self, strategy: &mut impl Strategy) -> Result<Ending> {
        let mut ending = Ending::default();
        while let Some((job, pending)) = strategy.next()? {
            self.attempts.interrupt_at(strategy.stop());
            if !fits(job.estimate, self.deadline) {
                ending.left_out += 1;
            } else if let Some(ran) = self.run_within(&job, strategy.start_limit())? {
                strategy.record(pending, ran)?;
            } else {
                ending.interrupted = true;
                break;
            }
        }
        self.attempts.interrupt_at(None);
        Ok(ending)
    }

    /// Executes one run. After a signal it returns `None` and deletes the run, unless that had found a violation.
    pub(crate) fn run(&self, job: &Job) -> Result<Option<Ran>> {
        self.run_within(job, None)
    }

    fn run_within(&self, job: &Job, start: Option<Duration>) -> Result<Option<Ran>> {
        if self.attempts.interrupted() {
            return Ok(None);
        }
        // `forget` recognises the links to a run by its canonical path.
        let store = fs::create_dir_all(self.store)
            .and_then(|()| self.store.canonicalize())
            .with_context(|| format!("cannot create {}", self.store.display()))?;
        let unwritable = || format!("cannot write {}", job.log.clone().unwrap_or_default().display());
        let log = job.log.as_ref().map(File::create).transpose();
        let mut log = log.with_context(unwritable)?;
        let mut logged = Ok(());
        let spinner = spinner(&job.label);
        let ran = self
            .attempts
            .run_within(&job.arguments, &store, job.timeout, start, |line| {
                spinner.set_message(line.trim().to_owned());
                if let (Some(log), Ok(())) = (&mut log, &logged) {
                    logged = writeln!(log, "{line}");
                }
            });
        spinner.finish_and_clear();
        let ran = ran?;
        if self.attempts.cut_short(&ran) {
            ran.folder.iter().for_each(|folder| forget(&store, folder));
            return Ok(None);
        }
        logged.with_context(unwritable)?;
        Ok(Some(ran))
    }
}

/// Whether a run that takes `estimate` would end before the deadline.
pub(crate) fn fits(estimate: Duration, deadline: Option<Instant>) -> bool {
    deadline.is_none_or(|deadline| estimate <= deadline.saturating_duration_since(Instant::now()))
}

/// The time after which a run counts as hung. With known bugs, it leaves room for several controls.
pub(crate) fn timeout_of(config: &Settings) -> Duration {
    let runs = if config.known_bugs().is_empty() { 1 } else { 8 };
    bound(config.longest_real_load(), config.check_limit) * runs
}

pub(super) fn is_terminal() -> bool {
    stdout().is_terminal() && stderr().is_terminal()
}

/// Hidden unless the output is a terminal.
pub(super) fn spinner(label: &str) -> ProgressBar {
    if !is_terminal() {
        return ProgressBar::hidden();
    }
    let style = ProgressStyle::with_template("{prefix}  {spinner} {elapsed} {wide_msg:.dim}");
    let bar = ProgressBar::new_spinner()
        .with_style(style.expect("a valid template"))
        .with_prefix(label.to_owned());
    bar.enable_steady_tick(Duration::from_millis(120));
    bar
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::campaign::child::tests::program;

    /// Offers runs with these estimates in seconds, and passes each the exit code of the last one that ran.
    struct Chain(std::vec::IntoIter<u64>, Vec<i32>, PathBuf);

    impl Strategy for Chain {
        type Pending = ();

        fn next(&mut self) -> Result<Option<(Job, ())>> {
            let job = self.0.next().map(|seconds| Job {
                label: String::new(),
                arguments: vec![self.1.last().unwrap_or(&10).to_string()],
                estimate: Duration::from_secs(seconds),
                timeout: Duration::from_secs(100),
                log: Some(self.2.clone()),
            });
            Ok(job.map(|job| (job, ())))
        }

        fn record(&mut self, (): (), ran: Ran) -> Result<()> {
            self.1.extend(ran.code);
            Ok(())
        }
    }

    #[test]
    fn each_run_follows_from_the_last_and_one_that_exceeds_the_budget_is_skipped() {
        let folder = tempfile::tempdir().expect("a folder");
        let executor = Executor {
            attempts: &program(folder.path(), "echo given $1; exit $(($1 + 1))"),
            store: &folder.path().join("runs"),
            deadline: Some(Instant::now() + Duration::from_secs(1000)),
        };
        let log = folder.path().join("log");
        let mut chain = Chain(vec![1, 2000, 1].into_iter(), Vec::new(), log.clone());
        let ending = executor.execute(&mut chain).expect("executed");
        assert_eq!((ending.left_out, ending.interrupted), (1, false));
        assert_eq!(chain.1, [11, 12]);
        assert_eq!(fs::read_to_string(log).expect("written"), "given 11\n");
    }
}
