//! Plans the crash states of a hunt: turns of `workloads crash`, which together get a share of the budget.

use std::time::Duration;

use ordeal_crash::{Crash, CrashArgs};
use ordeal_runner::{CRASH_STATES, Flag, RunSpec, fuse_error};

use super::args::HuntArgs;
use super::space::Space;
use super::turns::{Allotment, Turn, Turns};
use crate::campaign::{Job, Task, bound};

/// The turns get the hunt's budget divided by this. A turn counts half if other runs execute beside it.
const SHARE: u32 = 5;
/// The longest that one turn counts.
const LONGEST: Duration = Duration::from_secs(60);
/// The shortest turn without trials, and with them.
const SHORTEST: [Duration; 2] = [Duration::from_secs(6), Duration::from_secs(20)];
/// A turn must have time for this many starts of the store. Its recording alone takes about half of them.
const STARTS: u32 = 6;
/// Diagnoses and stacks do not count against a turn's budget, but its search ends after this multiple of it.
const OVERRUN: u32 = 3;
/// The range for the number of writes in a shortened load. Checking one crash state requires starting the system once,
/// so the budget limits how many states can be checked. If it allows fewer starts than the upper limit, the load is
/// shortened to one write per start, but to no fewer writes than the lower limit. A longer load would produce many more
/// crash states than could be checked.
const FEW_WRITES: (u32, u32) = (16, 64);

/// Why a hunt has no crash states.
#[derive(Debug, derive_more::Display)]
pub(super) enum Absence {
    /// The flags or the system file rule them out.
    Excluded(String),
    /// The store promises to survive them, but this machine or these flags cannot test that.
    Impossible(String),
}

/// The turns that a hunt may run.
#[derive(Debug)]
pub(super) struct Planned {
    /// The workloads, which take turns.
    loads: Vec<Load>,
    /// The hunt's budget.
    budget: Duration,
    /// Whether `--budget` has set it, so that no turn may exceed it.
    is_limited: bool,
    /// How long a turn may wait for the store to recover from one state.
    recovery_limit: Duration,
    pub(super) is_cluster: bool,
}

/// One way to record the store.
#[derive(Debug)]
struct Load {
    args: CrashArgs,
    /// Whether its states get trials, which need a longer turn than those of a single store's own load.
    has_trials: bool,
}

impl Load {
    fn new(args: CrashArgs) -> Result<Self, String> {
        let crash = Crash::new(args.clone()).map_err(|error| format!("{error:#}"))?;
        Ok(Self {
            args,
            has_trials: crash.has_situations(),
        })
    }

    /// The arguments with which it continues these turns.
    fn after(&self, turns: &Turns) -> CrashArgs {
        CrashArgs {
            seed: self.args.seed.wrapping_add(turns.judged.len() as u64),
            after: turns.judged.last().map(|it| it.folder.clone()),
            ..self.args.clone()
        }
    }

    fn shortest(&self) -> Duration {
        SHORTEST[usize::from(self.has_trials)]
    }
}

/// Why the flags or the place of the nodes rule out crash states, if they do.
fn obstacle(typed: &RunSpec, space: &Space) -> Option<&'static str> {
    let config = &space.config;
    let reasons = [
        (space.excludes(CRASH_STATES), "they are excluded"),
        (!typed.omits(Flag::Nemesis), "--nemesis names the faults"),
        (
            typed.except.iter().any(|name| name == "power-failure"),
            "--except has power-failure",
        ),
        (!config.is_in_lab(), "the nodes are not in the lab"),
        (
            !space.sizes[0].survives_outage(),
            "the store need not survive a kill of all nodes",
        ),
    ];
    reasons.into_iter().find(|it| it.0).map(|it| it.1)
}

/// What the hunt knows when it considers a turn.
#[derive(Clone, Copy)]
pub(super) struct Moment {
    pub(super) elapsed: Duration,
    /// The number of clusters that run at once.
    pub(super) width: usize,
    pub(super) startup: Duration,
}

impl Moment {
    fn stretch(self) -> u32 {
        if self.width > 1 { 2 } else { 1 }
    }
}

impl Planned {
    pub(super) fn new(args: &HuntArgs, typed: &RunSpec, space: &Space) -> Result<Self, Absence> {
        let mut planned = Self::in_scope(args, typed, space).map_err(Absence::Excluded)?;
        let shortest = planned.loads.iter().map(Load::shortest).min().unwrap_or_default();
        planned.loads.retain(|it| it.shortest() <= args.budget() / SHARE);
        let lack = if space.config.is_on_loopback() {
            Some("the nodes are plain processes".to_owned())
        } else if typed.simulate {
            Some("they do not work with --simulate".to_owned())
        } else if args.runs.is_some() {
            Some("--runs counts only runs".to_owned())
        } else if planned.loads.is_empty() {
            Some(format!(
                "they need a budget of {}",
                nemesis::Span(shortest * SHARE)
            ))
        } else {
            fuse_error()
        };
        match lack {
            None => Ok(planned),
            Some(why) if space.excludes("power-failure") => Err(Absence::Excluded(why)),
            Some(why) => Err(Absence::Impossible(why)),
        }
    }

    /// Fails with the reason why no machine would give this hunt crash states.
    fn in_scope(args: &HuntArgs, typed: &RunSpec, space: &Space) -> Result<Self, String> {
        if let Some(why) = obstacle(typed, space) {
            return Err(why.to_owned());
        }
        let config = &space.config;
        let is_cluster = config.nodes > 1;
        let common = CrashArgs {
            system: Some(config.system_name.clone()),
            nodes: u8::try_from(config.nodes).ok(),
            // The hunt's other runs also inject no fault before the store has been created.
            skip_creation: true,
            stop_on_first: !args.keep_going,
            except: typed.except.clone(),
            recovery: typed.recovery,
            consistency: typed.consistency.clone(),
            param: typed.param.clone(),
            bug: config.bug.clone(),
            known_bug: config.known_bug.clone(),
            seed: args.seed,
            ..CrashArgs::parse(&["crash".to_owned()]).map_err(|error| error.to_string())?
        };
        // The default of `crash` comes first, since it sends each of the basic operations.
        let has_default = typed.omits(Flag::Workload);
        let named = (space.workloads.iter())
            .filter(|it| !has_default || !is_cluster || it.workload != config.workload)
            .map(|it| Some(it.workload.name().to_owned()));
        let fitting = |workload| {
            let load = Load::new(CrashArgs {
                workload,
                ..common.clone()
            })?;
            if is_cluster && !load.has_trials {
                Err("the nodes cannot be recorded as a cluster; try `workloads crash`".to_owned())
            } else {
                Ok(load)
            }
        };
        let all = Vec::from_iter(has_default.then_some(None).into_iter().chain(named).map(fitting));
        if let Some(Err(why)) = all.first().filter(|_| all.iter().all(Result::is_err)) {
            return Err(why.clone());
        }
        Ok(Self {
            loads: all.into_iter().flatten().collect(),
            budget: args.budget(),
            is_limited: args.budget.is_some(),
            recovery_limit: config.least_recovery_limit(),
            is_cluster,
        })
    }

    /// The load of the next turn. That of a single store is continued until its required states are checked, and has
    /// no second turn after that.
    fn next_load(&self, turns: &Turns) -> Option<&Load> {
        let moves_on = |turn: &&Turn| !turn.summary.by_situation.is_empty() || !turn.is_unfinished();
        let place = turns.judged.iter().filter(moves_on).count();
        let load = self.loads.get(place % self.loads.len().max(1))?;
        (self.is_cluster || place < self.loads.len()).then_some(load)
    }

    /// How much of the share the next turn takes. The share is divided into equal turns.
    fn portion(&self, turns: &Turns) -> Duration {
        let left = (self.budget / SHARE).saturating_sub(turns.used());
        left / (left.div_duration_f64(LONGEST).round() as u32).max(1)
    }

    /// Whether a turn should start now. The turns are spread over the budget. Those of a cluster begin a little later,
    /// because they keep the processors busy, and the first scenarios find shallow bugs sooner.
    pub(super) fn is_due(&self, turns: &Turns, elapsed: Duration) -> bool {
        let delay = if self.is_cluster {
            self.portion(turns) / 2
        } else {
            Duration::ZERO
        };
        elapsed >= turns.used() * SHARE + delay
    }

    /// What a turn gets that begins `now`.
    pub(super) fn allotment(&self, turns: &Turns, now: Moment) -> Allotment {
        Allotment {
            began_s: now.elapsed.as_secs_f64(),
            portion_s: self.portion(turns).as_secs_f64(),
            stretch: now.stretch(),
        }
    }

    /// Returns the job of the next turn, or `None` if the share or the budget has too little time for it.
    ///
    /// The hunt's deadline does not stop the job, because that would lose a failure that it is diagnosing. The job
    /// ends its search in time by itself.
    pub(super) fn job(&self, turns: &Turns, now: Moment) -> Option<Job> {
        let left = self.budget.saturating_sub(now.elapsed);
        let budget = (self.portion(turns) * now.stretch()).min(left * 2 / 3);
        let starts = budget.div_duration_f64(now.startup) as u32;
        let within = (left * 9 / 10).min(budget * OVERRUN);
        let load = self.next_load(turns)?;
        let is_slow = !load.has_trials && starts < FEW_WRITES.1;
        let args = CrashArgs {
            budget: Some(Duration::from_secs(budget.as_secs())),
            within: Some(within),
            writes: is_slow.then_some(starts.max(FEW_WRITES.0)),
            ..load.after(turns)
        };
        let job = Job {
            // A cancelled turn loses all its work, which by then costs more than the wait for its end.
            kept_after: Some(budget / 2),
            // After `within`, a diagnosis may take another budget, and then finish the checks that it has begun.
            timeout: bound(within + budget, self.recovery_limit * 4),
            ..job_of(args, turns)
        };
        (budget >= load.shortest() && starts >= STARTS).then_some(job)
    }

    /// Whether a closing turn may start beside the runs. That of a cluster is costly: it leaves the first half of the
    /// budget to the usual turns, and needs a `--budget` in which it could finish.
    pub(super) fn may_close(&self, turns: &Turns, elapsed: Duration) -> bool {
        let (earliest, needed) = match self.is_cluster {
            true => (self.budget / 2, ordeal_crash::LONGEST / 3),
            false => (Duration::ZERO, SHORTEST[1]),
        };
        let has_time = !self.is_limited || self.budget.saturating_sub(elapsed) >= needed;
        !turns.judged.is_empty() && elapsed >= earliest && has_time
    }

    /// The turn that checks only the states that the checklist still needs, if it needs any.
    pub(super) fn closing_job(&self, turns: &Turns, elapsed: Duration) -> Option<Job> {
        let load = self.loads.first().filter(|_| !turns.checklist().is_complete())?;
        let args = CrashArgs {
            enough: Some(0),
            within: self
                .is_limited
                .then(|| self.budget.saturating_sub(elapsed) * 9 / 10),
            ..load.after(turns)
        };
        Some(Job {
            timeout: bound(ordeal_crash::LONGEST * 2, self.recovery_limit * 4),
            ..job_of(args, turns)
        })
    }
}

fn job_of(args: CrashArgs, turns: &Turns) -> Job {
    Job {
        label: format!("{:38}", "crash states"),
        task: Some(Task::Explore(Box::new(args))),
        store: Some(turns.store()),
        ..Job::default()
    }
}
