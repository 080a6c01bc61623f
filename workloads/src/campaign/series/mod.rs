//! A resumable list of runs with automatic reduction: the strategy of `soak` and `matrix`.

mod pods;

use std::collections::{BTreeSet, VecDeque};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use clap::Args;
use ordeal_judge::Review;
use ordeal_model::owned;
use ordeal_runner::{RunSpec, Settings, command_on, duration};

use super::reduce::{Reduced, ReductionArgs};
use super::{
    Attempts, Edition, Ending, Executor, Finished, Job, Jobs, Journal, Limit, Ran, Strategy, Trial, Verdict,
    keep, reduce, timeout_of,
};
pub(crate) use pods::Pods;

/// What `soak` and `matrix` write in their folder.
const NAMES: [&str; 6] = [
    "trials.jsonl",
    "runs",
    "soak.json",
    "soak.md",
    "matrix.json",
    "matrix.md",
];

/// The estimated time that a run takes in addition to its load, for budgeting.
const AROUND: Duration = Duration::from_secs(15);

/// Flags that `soak` and `matrix` share.
#[derive(Debug, Clone, Args)]
pub(crate) struct ManyArgs {
    /// Total time budget. Runs that might exceed it are not started; repeat the command to resume
    #[arg(long, value_parser = duration, value_name = "TIME")]
    pub budget: Option<Duration>,
    /// Stop after the first invalid run
    #[arg(long)]
    pub stop_on_first: bool,
    /// Also keep the histories and node logs of valid runs (about 20 MB per minute)
    #[arg(long)]
    pub keep_all: bool,
    /// Reduce every invalid run (see `reduce`). Default: only the first
    #[arg(long)]
    pub reduce: bool,
    /// Do not reduce invalid runs
    #[arg(long, conflicts_with = "reduce")]
    pub no_reduce: bool,
    /// The limits of a reduction.
    #[command(flatten)]
    pub reduction: ReductionArgs,
    /// Start from scratch: discard the earlier runs instead of resuming
    #[arg(long)]
    pub fresh: bool,
    /// Directory for the journal, the summary and the runs. Default: one under --store, named after the settings
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// The flags of `run`.
    #[command(flatten)]
    pub run: RunSpec,
}

/// One run of a campaign.
pub(super) struct NamedRun {
    /// Its name in the output, such as `seed 7`.
    pub(super) name: String,
    pub(super) config: Settings,
}

impl NamedRun {
    /// The run `config` with another seed.
    pub(super) fn new(name: String, config: &Settings, seed: u64) -> Self {
        let mut config = config.clone();
        config.seed = seed;
        Self { name, config }
    }
}

/// A series of runs in progress.
#[derive(Debug)]
pub(crate) struct Campaign<'a> {
    args: &'a ManyArgs,
    out: &'a Path,
    runs: PathBuf,
    journal: Journal<Trial>,
    attempts: Arc<Attempts>,
    begun: Instant,
}

impl<'a> Campaign<'a> {
    /// Opens or creates the campaign in `out`, and removes runs that a killed command left incomplete.
    pub(super) fn open(args: &'a ManyArgs, out: &'a Path, edition: &Edition, jobs: Jobs) -> Result<Self> {
        let runs = owned::claim(out, &NAMES)?.join("runs");
        fs::create_dir_all(&runs).with_context(|| format!("cannot create {}", runs.display()))?;
        let path = out.join("trials.jsonl");
        if args.fresh {
            Journal::<Trial>::begin_anew(&path)?;
        }
        let journal = Journal::open(&path, edition)?;
        let campaign = Self {
            args,
            out,
            runs,
            journal,
            attempts: Arc::new(Attempts::new()?.with_jobs(jobs)),
            begun: Instant::now(),
        };
        let known: BTreeSet<PathBuf> = campaign
            .journal
            .entries()
            .iter()
            .filter_map(|trial| campaign.folder(trial))
            .collect();
        keep::sweep(&campaign.runs, &known);
        Ok(campaign)
    }

    /// The latest trial of this task, if it has run.
    pub(super) fn trial_of(&self, task: &NamedRun) -> Option<&Trial> {
        let digest = task.config.digest();
        let mut made = self.journal.entries().iter().rev();
        made.find(|trial| trial.digest == digest)
    }

    /// The latest trial of this task, if it has a verdict. Otherwise the task is repeated, since the cause may have
    /// been fixed.
    fn judged(&self, task: &NamedRun) -> Option<&Trial> {
        self.trial_of(task)
            .filter(|trial| !matches!(trial.verdict, Verdict::Broken(_)))
    }

    /// The folder of a trial.
    #[must_use]
    pub(crate) fn folder(&self, trial: &Trial) -> Option<PathBuf> {
        trial.folder.as_ref().map(|folder| self.runs.join(folder))
    }

    /// The result of reducing a trial, if it was reduced.
    #[must_use]
    pub(crate) fn reduced(&self, trial: &Trial) -> Option<Reduced> {
        Reduced::read(&self.folder(trial)?)
    }

    /// Runs the tasks that have no verdict yet, in `pods` if there are any, and prints a line for each.
    pub(super) fn execute(&mut self, tasks: &[NamedRun], pods: Option<&Pods<'_>>) -> Result<Ending> {
        let done = tasks.iter().filter(|task| self.judged(task).is_some()).count();
        if done > 0 {
            let next = match done == tasks.len() {
                true => "nothing to run (--fresh starts from scratch)",
                false => "resuming",
            };
            nemesis::say!(
                "{done} of {} runs are already done in {}; {next}",
                tasks.len(),
                self.out.display()
            );
        }
        if let Some(pods) = pods {
            return pods.execute(self, tasks);
        }
        let (attempts, store) = (self.attempts.clone(), self.runs.clone());
        let executor = Executor {
            attempts: &attempts,
            store: &store,
            deadline: self.args.budget.and_then(|budget| self.begun.checked_add(budget)),
        };
        let mut trials = tasks.iter().filter_map(|task| self.trial_of(task));
        let mut remaining = Remaining {
            found: trials.any(|trial| trial.verdict == Verdict::Illegal),
            campaign: self,
            tasks,
            position: 0,
            width: tasks.iter().map(|task| task.name.len()).max().unwrap_or(0),
            skipped: 0,
            to_reduce: VecDeque::new(),
        };
        let ending = executor.execute(
            Limit::of(attempts.jobs, tasks.iter().map(|it| &it.config)),
            &mut remaining,
        )?;
        Ok(Ending {
            left_out: ending.left_out + remaining.skipped,
            interrupted: attempts.interrupted(),
        })
    }

    fn job(&self, task: &NamedRun, label: String) -> Job {
        let mut estimate = task.config.time_limit + AROUND;
        if task.config.open_ended {
            // The load of a slow system is extended, so expect a run to take as long as the longest one so far.
            let earlier = self.journal.entries().iter().map(|trial| trial.wall_s);
            estimate = estimate.max(Duration::from_secs_f64(earlier.fold(0.0, f64::max)));
        }
        Job {
            label,
            task: Some(super::Task::run(task.config.spec.clone())),
            estimate,
            timeout: timeout_of(&task.config),
            ..Job::default()
        }
    }

    /// The command that reproduces a trial: `replay` for a finding, and otherwise its own.
    pub(super) fn command(&self, trial: &Trial) -> String {
        let folder = self.folder(trial).filter(|_| trial.has_finding());
        folder.map_or_else(|| trial.again.clone(), |folder| command_on("replay", &folder))
    }

    /// Prints a run's line and writes it to the journal.
    fn keep(&mut self, label: &str, trial: &Trial) -> Result<()> {
        nemesis::say!("{label}  {}", trial.line());
        if trial.verdict == Verdict::Illegal && is_first_violation(self.journal.entries(), trial) {
            self.folder(trial)
                .iter()
                .for_each(|folder| super::bugs::print_proof(folder));
        }
        if trial.verdict != Verdict::Valid {
            nemesis::say!("{:11}reproduce with: {}", "", self.command(trial));
        }
        self.journal.keep(trial.clone())?;
        self.lighten(trial);
        Ok(())
    }

    /// Deletes the large files of a valid run, and the oldest valid runs entirely.
    fn lighten(&self, trial: &Trial) {
        if self.args.keep_all || trial.has_finding() || trial.verdict != Verdict::Valid {
            return;
        }
        if let Some(folder) = self.folder(trial) {
            keep::lighten(&folder);
        }
        let valid: Vec<PathBuf> = self
            .journal
            .entries()
            .iter()
            .filter(|trial| trial.verdict == Verdict::Valid && !trial.has_finding())
            .filter_map(|trial| self.folder(trial))
            .collect();
        keep::thin_out(&valid);
    }

    /// Whether `trial` should be reduced. With `--reduce`, every invalid trial is reduced, and with `--no-reduce`, none
    /// is. By default, only the first invalid trial is reduced.
    fn wants_reduction(&self, trial: &Trial) -> bool {
        let is_chosen = self.args.reduce || is_first_violation(self.journal.entries(), trial);
        !self.args.no_reduce && trial.verdict == Verdict::Illegal && is_chosen
    }

    /// Reduces an invalid trial that has not been reduced yet. Without `--reduce`, the reduction is limited to what is
    /// left of the campaign's budget.
    fn reduce(&self, task: &NamedRun, trial: &Trial) -> Result<()> {
        if !self.wants_reduction(trial) || self.attempts.interrupted() {
            return Ok(());
        }
        let mut reduction = self.args.reduction.clone();
        if !self.args.reduce {
            if let Some(budget) = self.args.budget {
                let left = budget.saturating_sub(self.begun.elapsed());
                reduction.reduce_budget = reduction.reduce_budget.min(left);
            }
            if reduction.reduce_budget.is_zero() {
                return Ok(());
            }
        }
        let Some(folder) = self
            .folder(trial)
            .filter(|folder| Reduced::read(folder).is_none())
        else {
            return Ok(());
        };
        if let Some(reduced) = reduce::reduce(&folder, &task.config, &reduction, &self.attempts)? {
            nemesis::say!("{:11}{}", "", reduced.sentence());
        }
        Ok(())
    }
}

/// The tasks that have no verdict yet, in order.
struct Remaining<'c, 'a> {
    campaign: &'c mut Campaign<'a>,
    tasks: &'c [NamedRun],
    position: usize,
    /// Length of the longest name.
    width: usize,
    /// Whether any run was invalid.
    found: bool,
    /// Tasks that `--stop-on-first` skipped.
    skipped: usize,
    /// The invalid runs that are waiting to be passed to `Campaign::reduce`, which decides whether to reduce them.
    to_reduce: VecDeque<&'c NamedRun>,
}

impl<'c> Strategy for Remaining<'c, '_> {
    type Pending = (&'c NamedRun, String);

    fn next(&mut self, running: &[&Self::Pending], _: usize) -> Result<Option<(Job, Self::Pending)>> {
        loop {
            // A reduction runs alone, so wait for the running trials to finish.
            if !self.to_reduce.is_empty() && !running.is_empty() {
                return Ok(None);
            }
            while let Some(task) = self.to_reduce.pop_front() {
                self.campaign
                    .judged(task)
                    .map(|trial| self.campaign.reduce(task, trial))
                    .transpose()?;
            }
            let Some(task) = self
                .tasks
                .get(self.position)
                .filter(|_| !self.campaign.attempts.interrupted())
            else {
                return Ok(None);
            };
            self.position += 1;
            if self.campaign.judged(task).is_some() {
                // The task has run already, but its reduction may have been interrupted.
                self.queue_reduction(task);
            } else if self.is_decided() {
                self.skipped += 1;
            } else {
                let width = self.width;
                let label = format!("{:>5}/{}  {:width$}", self.position, self.tasks.len(), task.name);
                return Ok(Some((self.campaign.job(task, label.clone()), (task, label))));
            }
        }
    }

    fn review(&self, (task, _): &Self::Pending, run: &Finished) -> Review {
        run.review(&task.config, true)
    }

    fn is_decided(&self) -> bool {
        self.found && self.campaign.args.stop_on_first
    }

    fn record(&mut self, (task, label): Self::Pending, ran: Ran) -> Result<()> {
        let trial = Trial::of(&task.config, ran, &self.campaign.runs);
        self.found |= trial.verdict == Verdict::Illegal;
        self.campaign.keep(&label, &trial)?;
        self.queue_reduction(task);
        Ok(())
    }
}

impl<'c> Remaining<'c, '_> {
    fn queue_reduction(&mut self, task: &'c NamedRun) {
        if self
            .campaign
            .judged(task)
            .is_some_and(|trial| self.campaign.wants_reduction(trial))
        {
            self.to_reduce.push_back(task);
        }
    }
}

/// Whether no trial before this one was invalid.
fn is_first_violation(trials: &[Trial], trial: &Trial) -> bool {
    let first = trials.iter().find(|other| other.verdict == Verdict::Illegal);
    first.is_none_or(|first| first.digest == trial.digest)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::campaign::child::tests::program;
    use crate::campaign::tally::tests::trial;
    use crate::cli::Command;

    /// Runs seeds 1 to 3 with a program that exits with `code`. Returns how many runs were started.
    fn runs_started(out: &Path, flags: &str, code: u8) -> usize {
        let line = format!("workloads soak --nemesis none --no-reduce {flags}");
        let Ok(Command::Soak { flags: soak, .. }) = Command::parse(line.split_whitespace()) else {
            panic!("not a soak");
        };
        let config = Settings::new(&soak.many.run).expect("valid");
        let tasks = [1, 2, 3].map(|seed| NamedRun::new(seed.to_string(), &config, seed));
        let edition = Edition {
            settings: Vec::new(),
            programs: [].into(),
        };
        let mut campaign = Campaign::open(&soak.many, out, &edition, Jobs::ONE).expect("opens");
        campaign.attempts = Arc::new(program(out, &format!("exit {code}")));
        let before = campaign.journal.entries().len();
        campaign.execute(&tasks, None).expect("executed");
        campaign.journal.entries().len() - before
    }

    #[test]
    fn resumed_series_runs_only_the_seeds_without_a_verdict() {
        let out = tempfile::tempdir().expect("a folder");
        for (flags, code, started) in [
            ("--budget 1s", 1, 0),
            ("", 255, 3),
            ("--stop-on-first", 1, 1),
            ("--stop-on-first", 1, 0),
            ("", 1, 2),
            ("", 1, 0),
            ("--fresh", 1, 3),
        ] {
            assert_eq!(runs_started(out.path(), flags, code), started, "{flags}");
        }
    }

    #[test]
    fn the_first_violation_is_the_first_that_was_noted() {
        let [valid, one, two] = [
            trial(1, Verdict::Valid),
            trial(2, Verdict::Illegal),
            trial(3, Verdict::Illegal),
        ];
        let noted = [valid.clone(), one.clone(), two.clone()];
        assert!(is_first_violation(&noted, &one) && !is_first_violation(&noted, &two));
        assert!(is_first_violation(&[valid], &two));
    }
}
