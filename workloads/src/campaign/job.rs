//! The description of a run to start, and the `--jobs` flag, which limits how many run at once.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use ordeal_crash::CrashArgs;
use ordeal_runner::RunTerms;

use super::stop::Stop;

pub(crate) type Task = ordeal_runner::Task<CrashArgs>;

/// A run to start.
#[derive(Debug, Clone, Default)]
pub(crate) struct Job {
    /// Its name beside the progress spinner.
    pub(crate) label: String,
    /// The child reads it from its standard input.
    pub(crate) task: Option<Task>,
    /// For a job without a task, such as the whole hunt of a pod: the arguments of `workloads`, without `--store`.
    pub(crate) arguments: Vec<String>,
    /// How much of the budget must be left for it to start.
    pub(crate) estimate: Duration,
    /// Once it has run this long, the confirmation of a finding waits for its end instead of cancelling it. If it is
    /// cancelled earlier, it does not start again: its strategy makes a new job for the time that is left.
    pub(crate) kept_after: Option<Duration>,
    /// The time after which it counts as hung and is killed.
    pub(crate) timeout: Duration,
    /// A shorter time limit for starting the run's cluster. `None` keeps the usual limit.
    pub(crate) start_limit: Option<Duration>,
    /// When to stop the run early, as Ctrl-C would. The history up to that point is still checked and recorded.
    pub(crate) stop: Option<Stop>,
    /// A file for its standard output.
    pub(crate) log: Option<PathBuf>,
    /// The run's results directory. `None` uses the executor's.
    pub(crate) store: Option<PathBuf>,
}

impl Job {
    /// Its task, with the deadline of its `stop`.
    pub(super) fn timed_task(&self) -> Option<Task> {
        match (self.task.clone()?, self.stop) {
            (Task::Run(spec, _), Some(Stop::Load(at))) => Some(Task::Run(spec, RunTerms::until(at))),
            (task, _) => Some(task),
        }
    }
}

/// The flag `--jobs`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Args)]
#[group(skip)]
pub(crate) struct Jobs {
    /// Most clusters to run at once; fewer while their nodes wait for a processor. Default: as many as fit this machine
    /// if the system file has `parallel_runs = true`, otherwise 1. Always 1 outside the lab
    #[arg(long, env = Self::VARIABLE, value_parser = clap::value_parser!(u16).range(1..=256), value_name = "N")]
    pub(crate) jobs: Option<u16>,
}

impl Jobs {
    pub(crate) const ONE: Self = Self { jobs: Some(1) };
    pub(crate) const VARIABLE: &str = "ORDEAL_JOBS";
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use ordeal_runner::RunSpec;

    use super::*;

    #[test]
    fn run_has_a_deadline_only_while_its_job_has_one() {
        let job = Job {
            task: Some(Task::run(RunSpec::parse(["run"]).expect("valid"))),
            stop: Some(Stop::Load(Instant::now())),
            ..Job::default()
        };
        let has_deadline =
            |job: &Job| matches!(job.timed_task(), Some(Task::Run(_, it)) if it != RunTerms::default());
        assert!(has_deadline(&job));
        assert!(!has_deadline(&Job { stop: None, ..job }));
    }
}
