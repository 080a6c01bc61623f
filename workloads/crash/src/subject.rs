//! What an exploration needs from the thing that it tests: a store (`system.rs`) or a command (`command.rs`).

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Result, anyhow};
use nemesis::backend::lab::LabHandle;
use nemesis::disk::{Image, Rules, Trace};
use ordeal_cluster::Restartable;
use ordeal_judge::checklist::Topic;
use ordeal_judge::crash_state::{Failure, Rule, Violation};
use ordeal_judge::{ExitLog, Finding, failed_check_in};
use ordeal_model::{Durability, KnownBug, RunDir, System};
use parking_lot::Mutex;

use super::injection::Injection;
use super::recording::{CrashState, Recording};
use super::stacks::Tracer;
use super::timeline::Timeline;

/// The settings of a subject that the exploration follows and reports.
#[derive(Default)]
pub(super) struct Profile {
    pub(super) name: String,
    /// What must hold in every state, as a clause.
    pub(super) promise: String,
    pub(super) durability: Durability,
    pub(super) disk: Rules,
    /// The faults for which it promises nothing, and those after which it need not open.
    pub(super) except: Vec<String>,
    pub(super) no_recovery: Vec<String>,
    pub(super) known_bugs: Vec<KnownBug>,
    /// The system's own faults, which a known bug may name.
    pub(super) actions: Vec<String>,
    pub(super) is_server: bool,
}

impl Profile {
    /// The topic of the writes that its crash states read back.
    pub(super) fn kept(&self) -> Topic {
        match self.except.iter().any(|it| it == "power-failure") {
            true => Topic::KeptAfterKill,
            false => Topic::KeptAfterPowerFailure,
        }
    }
}

/// Where a subject runs.
pub(super) type Place<'a> = (&'a RunDir, &'a LabHandle);

/// The settings of a second recording. It may end early, since the start of the load is useful too.
pub(super) struct Rerun {
    pub(super) tracer: Option<Arc<Tracer>>,
    pub(super) limit: Duration,
    /// How many of a store's writes are needed.
    pub(super) writes: usize,
}

pub(super) trait Subject: Send + Sync {
    fn profile(&self) -> Profile;

    /// Whether the states before the first acknowledged write cannot be tested.
    fn skips_creation(&self) -> bool {
        false
    }

    /// Finds or builds its programs. Called once, outside the lab.
    fn prepare(&self) -> Result<()> {
        Ok(())
    }

    /// What identifies those programs, by the names that `results.json` uses.
    fn versions(&self) -> Vec<(&'static str, String)> {
        Vec::new()
    }

    /// The programs and other files that determine its behaviour, as far as they are known.
    fn files(&self) -> Result<Vec<PathBuf>>;

    /// A copy that has not been started. It rewrites files that all copies share, so none of them may be running.
    fn tester<'a>(&'a self, dir: &RunDir, handle: &'a LabHandle) -> Result<Box<dyn Tester + 'a>>;

    /// Why its checks may be unable to fail. Called after the exploration, on a thread of its own.
    fn doubt(&self, place: Place<'_>, timeline: &Timeline<'_>, has_failed: bool) -> Result<Option<String>>;

    /// Set once its reads have changed by themselves, so that a state's failure proves nothing. Says what to do.
    fn lag(&self) -> Option<String> {
        None
    }

    /// The judge's rule for the data that it recovers.
    fn rule(&self) -> Rule<'_> {
        Rule::KeyValue
    }

    /// Discards the results of all tests.
    fn forget(&self);

    /// The number of distinct states that have been tested.
    fn distinct_states(&self) -> usize;
}

/// Whether a test may reuse earlier work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Attempt {
    Cached,
    /// In a new process, with ample time. The result replaces the cached one.
    Fresh,
}

/// One copy of a subject. It needs a thread of its own, which it moves into new namespaces.
pub(super) trait Tester: Send {
    /// Runs the load once, on disks that record every call.
    fn record(&mut self, budget: Duration) -> Result<Recording>;

    fn record_again(&mut self, rerun: &Rerun) -> Result<Recording>;

    /// Repeats the load of `first` with an injection. The subject may fail, and a command is killed after `limit`.
    fn record_with(
        &mut self,
        injection: &Arc<Injection>,
        first: &Timeline<'_>,
        limit: Duration,
    ) -> Result<Recording>;

    /// Fails if a copy of the disks misbehaves without any crash, since every finding would then be false.
    /// `worker` spreads the work over the threads.
    fn calibrate(&mut self, _timeline: &Timeline<'_>, _worker: usize) -> Result<()> {
        Ok(())
    }

    fn test(&mut self, state: &CrashState<'_>, attempt: Attempt) -> Result<Option<Violation>>;

    /// The calls of a successful recovery from `state`, if the subject has a recovery that may be interrupted.
    fn record_recovery(&mut self, _state: &CrashState<'_>) -> Result<Option<Vec<Trace>>> {
        Ok(None)
    }

    /// The last lines that the latest uncached test logged.
    fn log(&self, lines: usize) -> String;
}

/// `how` a process exited, followed by the reason that its `log` gives.
pub(super) fn with_quote(how: String, log: &Path) -> String {
    match ExitLog::read(log) {
        Some(log) => format!("{how}; {:.400}", log.quote()),
        None => how,
    }
}

/// The first failed check that a node of `cluster` has logged, as the judge finds it in any run.
pub(super) fn failed_check(cluster: &Restartable, system: &System) -> Option<(Finding, String)> {
    let mut logs = cluster.specs.iter().map(|it| &it.log);
    logs.find_map(|log| failed_check_in(log, &system.fatal_log))
}

pub(super) fn logged_assertion(cluster: &Restartable, system: &System) -> Option<Failure> {
    (cluster.specs.iter()).find_map(|it| Failure::in_log(&it.log, &system.fatal_log))
}

/// A result, or an error of the harness. Other threads wait while one computes it.
type Entry<T> = Arc<OnceLock<Result<T, String>>>;

/// The results of tests, by the contents of the disks and by the test's other input.
pub(super) struct Cache<T>(Mutex<HashMap<u64, Entry<T>>>);

impl<T: Clone> Cache<T> {
    pub(super) fn new() -> Self {
        Self(Mutex::default())
    }

    pub(super) fn get(
        &self,
        data: &[Image],
        input: impl Hash,
        attempt: Attempt,
        test: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        let mut hasher = DefaultHasher::new();
        (Vec::from_iter(data.iter().map(Image::digest)), input).hash(&mut hasher);
        let mut entries = self.0.lock();
        if attempt == Attempt::Fresh {
            entries.remove(&hasher.finish());
        }
        let entry = entries.entry(hasher.finish()).or_default().clone();
        drop(entries);
        let result = entry.get_or_init(|| test().map_err(|error| format!("{error:#}")));
        result.clone().map_err(|error| anyhow!(error))
    }

    pub(super) fn clear(&self) {
        self.0.lock().clear();
    }

    pub(super) fn count(&self) -> usize {
        self.0.lock().len()
    }
}
