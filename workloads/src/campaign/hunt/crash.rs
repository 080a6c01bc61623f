//! The crash states of a hunt: turns of `workloads crash`, which together get a share of the budget.

use std::path::{Path, PathBuf};
use std::time::Duration;

use ordeal_crash::{Coverage, Crash, FindingResult, Summary};
use ordeal_judge::search::prevents_pass;
use ordeal_judge::{Assessment, Demands, Review};
use ordeal_model::{DoubtKind, Grade, folders, owned};
use ordeal_runner::{Flag, RunSpec};
use serde::Serialize;

use super::args::HuntArgs;
use super::space::Space;
use crate::campaign::{Finished, Job, bound};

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
/// The turns' results directory, inside the hunt's.
pub(super) const FOLDER: &str = "crash";
/// The file in that directory that has a line for each turn: how many seconds into the hunt it began, its part of the
/// share in seconds, and how many times as long it may take.
const BEGAN: &str = "began";
/// The range for the number of writes in a shortened load. Checking one crash state requires starting the system once,
/// so the budget limits how many states can be checked. If it allows fewer starts than the upper limit, the load is
/// shortened to one write per start, but to no fewer writes than the lower limit. A longer load would produce many more
/// crash states than could be checked.
const FEW_WRITES: (u32, u32) = (16, 64);

/// The result of the worst turn, with the totals and the findings of all.
#[derive(Debug, Clone, Serialize)]
pub(super) struct CrashStage {
    headline: String,
    states_checked: u64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) by_situation: Vec<Coverage>,
    findings: Vec<FindingResult>,
    report: PathBuf,
    began_s: f64,
    /// Why the turn is inconclusive, regardless of its findings.
    inconclusive: Option<String>,
    #[serde(skip)]
    pub(super) assessment: Assessment,
}

/// The turns that a hunt may run.
#[derive(Debug)]
pub(super) struct Planned {
    /// The workloads, which take turns.
    loads: Vec<Load>,
    seed: u64,
    /// The hunt's budget.
    budget: Duration,
    /// How long a turn may wait for the store to recover from one state.
    recovery_limit: Duration,
    pub(super) is_cluster: bool,
}

/// One way to record the store.
#[derive(Debug)]
struct Load {
    arguments: Vec<String>,
    /// Whether its states get trials, which need a longer turn than those of a single store's own load.
    has_trials: bool,
}

impl Load {
    fn new(arguments: Vec<String>) -> Result<Self, String> {
        let crash = Crash::parse(&arguments).map_err(|error| format!("{error:#}"))?;
        Ok(Self {
            arguments,
            has_trials: crash.has_situations(),
        })
    }

    fn shortest(&self) -> Duration {
        SHORTEST[usize::from(self.has_trials)]
    }
}

/// Why the flags or the place of the nodes rule out crash states, if they do.
fn obstacle(args: &HuntArgs, typed: &RunSpec, space: &Space) -> Option<&'static str> {
    let config = &space.config;
    let reasons = [
        (args.runs.is_some(), "--runs counts only runs"),
        (!typed.omits(Flag::Nemesis), "--nemesis names the faults"),
        (!typed.param.is_empty(), "they take no --param"),
        (typed.simulate, "they do not work with --simulate"),
        (
            typed.except.iter().any(|name| name == "power-failure"),
            "--except has power-failure",
        ),
        (
            !config.is_in_lab() || config.is_on_loopback(),
            "the nodes are not in the lab",
        ),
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

/// A turn that ran to its end, or has a finding.
struct Turn {
    folder: PathBuf,
    summary: Summary,
    began_s: f64,
    /// How much of the share it has used.
    used_s: f64,
}

impl Planned {
    /// Fails with the reason why this hunt has no crash states.
    pub(super) fn new(args: &HuntArgs, typed: &RunSpec, space: &Space) -> Result<Self, String> {
        if let Some(why) = obstacle(args, typed, space) {
            return Err(why.to_owned());
        }
        let (config, is_cluster) = (&space.config, space.config.nodes > 1);
        // Pass `--skip-creation` to match the hunt's other runs, which inject no fault before the store has been created.
        let flags = [
            "crash".to_owned(),
            "--skip-creation".to_owned(),
            format!("--nodes={}", config.nodes),
            format!("--system={}", config.system_name),
        ];
        let flags = (flags.into_iter())
            .chain((!args.keep_going).then(|| "--stop-on-first".to_owned()))
            .chain(typed.except.iter().map(|name| format!("--except={name}")))
            .chain(typed.recovery.map(|range| format!("--recovery={range}")))
            .chain(
                typed
                    .consistency
                    .iter()
                    .map(|name| format!("--consistency={name}")),
            )
            .chain(config.bug.iter().map(|bug| format!("--bug={bug}")))
            .chain(config.known_bug.iter().map(|bug| format!("--known-bug={bug}")));
        let flags = Vec::from_iter(flags);
        // The default of `crash` comes first, since it sends each of the basic operations.
        let default = typed.omits(Flag::Workload).then(Vec::new);
        let named = (space.workloads.iter())
            .filter(|it| default.is_none() || !is_cluster || it.workload != config.workload)
            .map(|it| vec![format!("--workload={}", it.workload.name())]);
        let fitting = |more: Vec<String>| {
            let load = Load::new([flags.clone(), more].concat())?;
            if is_cluster && !load.has_trials {
                Err("the nodes cannot be recorded as a cluster; try `workloads crash`".to_owned())
            } else if args.budget() / SHARE < load.shortest() {
                Err(format!(
                    "they need a budget of {}",
                    nemesis::Span(load.shortest() * SHARE)
                ))
            } else {
                Ok(load)
            }
        };
        let all = Vec::from_iter(default.clone().into_iter().chain(named).map(fitting));
        if let Some(Err(why)) = all.first().filter(|_| all.iter().all(Result::is_err)) {
            return Err(why.clone());
        }
        Ok(Self {
            loads: all.into_iter().flatten().collect(),
            seed: args.seed,
            budget: args.budget(),
            recovery_limit: config.least_recovery_limit(),
            is_cluster,
        })
    }

    /// The load of the next turn. That of a single store is continued until its required states are checked, and has
    /// no second turn after that.
    fn next_load(&self, turns: &[Turn]) -> Option<&Load> {
        let mut place = 0;
        for turn in turns {
            let has_trials = !turn.summary.by_situation.is_empty();
            place += usize::from(has_trials || !turn.has_doubt(DoubtKind::OutOfTime));
        }
        let load = self.loads.get(place % self.loads.len().max(1))?;
        (self.is_cluster || place < self.loads.len()).then_some(load)
    }

    /// How much of the share the next turn takes. The share is divided into equal turns.
    fn portion(&self, used: Duration) -> Duration {
        let left = (self.budget / SHARE).saturating_sub(used);
        left / (left.div_duration_f64(LONGEST).round() as u32).max(1)
    }

    /// Whether a turn should start now. The turns are spread over the budget. Those of a cluster begin a little later,
    /// because they keep the processors busy, and the classic scenarios find shallow bugs sooner.
    pub(super) fn is_due(&self, out: &Path, elapsed: Duration) -> bool {
        let used = used(out);
        let delay = if self.is_cluster {
            self.portion(used) / 2
        } else {
            Duration::ZERO
        };
        elapsed >= used * SHARE + delay
    }

    /// Returns the job of the next turn, or `None` if the share or the budget has too little time for it.
    ///
    /// The hunt's deadline does not stop the job, because that would lose a failure that it is diagnosing. The job
    /// ends its search in time by itself.
    pub(super) fn job(&self, out: &Path, now: Moment) -> Option<Job> {
        let (portion, left) = (self.portion(used(out)), self.budget.saturating_sub(now.elapsed));
        let budget = (portion * now.stretch()).min(left * 2 / 3);
        let (starts, turns) = (budget.div_duration_f64(now.startup) as u32, turns(out));
        let within = (left * 9 / 10).min(budget * OVERRUN);
        let load = self.next_load(&turns)?;
        let mut arguments = load.arguments.clone();
        arguments.extend([
            format!("--seed={}", self.seed.wrapping_add(turns.len() as u64)),
            format!("--budget={}s", budget.as_secs()),
            format!("--within={}s", within.as_secs()),
        ]);
        arguments.extend(turns.last().map(|it| format!("--after={}", it.folder.display())));
        if !load.has_trials && starts < FEW_WRITES.1 {
            arguments.push(format!("--writes={}", starts.max(FEW_WRITES.0)));
        }
        let job = Job {
            // A cancelled turn loses all its work, which by then costs more than the wait for its end.
            kept_after: Some(budget / 2),
            // After `within`, a diagnosis may take another budget, and then finish the checks that it has begun.
            timeout: bound(within + budget, self.recovery_limit * 4),
            ..job_of(arguments, out)
        };
        (budget >= load.shortest() && starts >= STARTS).then_some(job)
    }

    /// The turn with which a hunt without `--budget` ends, if it has had none. It takes as long as `crash` does.
    pub(super) fn last_job(&self, out: &Path) -> Option<Job> {
        let mut arguments = self
            .loads
            .first()
            .filter(|_| turns(out).is_empty())?
            .arguments
            .clone();
        arguments.push(format!("--seed={}", self.seed));
        Some(Job {
            timeout: bound(ordeal_crash::LONGEST * 2, self.recovery_limit * 4),
            ..job_of(arguments, out)
        })
    }

    /// Records that a turn begins. It takes the place of one that did not finish.
    pub(super) fn begin(&self, out: &Path, now: Moment) -> std::io::Result<()> {
        let path = out.join(FOLDER).join(BEGAN);
        let earlier = std::fs::read_to_string(&path).unwrap_or_default();
        let [began, portion] = [now.elapsed, self.portion(used(out))].map(|it| it.as_secs_f64());
        let line = format!("{began} {portion} {}", now.stretch());
        let lines = earlier.lines().take(turns(out).len()).chain([line.as_str()]);
        std::fs::create_dir_all(out.join(FOLDER))?;
        std::fs::write(path, Vec::from_iter(lines).join("\n"))
    }
}

fn job_of(arguments: Vec<String>, out: &Path) -> Job {
    Job {
        label: format!("{:38}", "crash states"),
        arguments,
        store: Some(out.join(FOLDER)),
        ..Job::default()
    }
}

impl Turn {
    fn has_doubt(&self, kind: DoubtKind) -> bool {
        self.summary
            .assessment()
            .doubts()
            .iter()
            .any(|it| it.kind == kind)
    }
}

/// The turns of the hunt in `out`, oldest first.
fn turns(out: &Path) -> Vec<Turn> {
    let text = std::fs::read_to_string(out.join(FOLDER).join(BEGAN)).unwrap_or_default();
    let turn = |(folder, line): (PathBuf, &str)| {
        let summary = Summary::read(&folder).ok()??;
        let mut numbers = line.split(' ').flat_map(str::parse);
        let [began_s, portion, stretch] =
            [0.0, f64::MAX, 1.0].map(|default| numbers.next().unwrap_or(default));
        Some(Turn {
            folder: folder.canonicalize().ok()?,
            began_s,
            used_s: (summary.seconds / stretch).min(portion),
            summary,
        })
    };
    let all = folders(&out.join(FOLDER));
    let all = all
        .iter()
        .flat_map(|test| folders(test))
        .zip(text.lines())
        .filter_map(turn);
    all.filter(|it| !it.summary.findings.is_empty() || !it.has_doubt(DoubtKind::Interrupted))
        .collect()
}

/// How much of the share the turns have used.
fn used(out: &Path) -> Duration {
    Duration::try_from_secs_f64(turns(out).iter().map(|it| it.used_s).sum()).unwrap_or_default()
}

impl CrashStage {
    pub(super) fn turn_count(out: &Path) -> usize {
        turns(out).len()
    }

    /// How long the hunt in `out` had searched when its last turn ended.
    pub(super) fn ended(out: &Path) -> Option<Duration> {
        Duration::try_from_secs_f64(turns(out).last().map(|it| it.began_s + it.summary.seconds)?).ok()
    }

    /// Decides whether to accept a turn's result, or to repeat the turn alone because parallel runs may have disturbed
    /// it. A turn that merely ran out of time is not repeated.
    pub(super) fn review(run: &Finished) -> Review {
        let folder = run.ran.folder.as_deref();
        let Some(stage) = folder.and_then(|it| Some(Self::of(it, Summary::read(it).ok()??))) else {
            return Review::Accept;
        };
        let demands = Demands {
            has_deadlines: stage.findings.iter().all(|it| it.may_be_slowness),
            must_pass: prevents_pass(&stage.assessment),
            ..Demands::default()
        };
        match run.company.review(Some(&stage.assessment), demands) {
            Review::Accept => Review::Accept,
            Review::Repeat | Review::Confirm => Review::Repeat,
        }
    }

    fn of(folder: &Path, summary: Summary) -> Self {
        let (whole, is_cluster) = (summary.assessment(), !summary.by_situation.is_empty());
        // A cluster's situation may fail to come about, as a scenario's may.
        let doubts = whole
            .doubts()
            .iter()
            .filter(|it| !is_cluster || it.kind != DoubtKind::SituationMissed);
        let assessment = Assessment::new(whole.findings.clone(), doubts.cloned());
        Self {
            headline: summary.headline,
            states_checked: summary.states_checked,
            by_situation: summary.by_situation,
            findings: summary.findings,
            report: folder.join("report.html"),
            began_s: 0.0,
            inconclusive: whole.listed_doubts().pop(),
            assessment,
        }
    }

    /// The results of the turns of the hunt in `out`, if one has ended.
    pub(super) fn read(out: &Path) -> Option<Self> {
        let of_turn = |it: Turn| Self {
            began_s: it.began_s,
            ..Self::of(&it.folder, it.summary)
        };
        let mut all = Vec::from_iter(turns(out).into_iter().map(of_turn));
        let worst = all.iter().position(|it| it.assessment.grade() == Grade::Fail);
        let worst = worst.or_else(|| all.iter().position(|it| prevents_pass(&it.assessment)));
        let mut stage = all.remove(worst.or(all.len().checked_sub(1))?);
        all.into_iter().for_each(|it| stage.add(it));
        Some(stage)
    }

    fn add(&mut self, other: Self) {
        self.states_checked += other.states_checked;
        for more in other.by_situation {
            match self
                .by_situation
                .iter_mut()
                .find(|it| it.situation == more.situation)
            {
                Some(total) => total.add(&more),
                None => self.by_situation.push(more),
            }
        }
        for mut finding in other.findings {
            finding.seconds += other.began_s - self.began_s;
            let is_new = self.findings.iter().all(|it| it.signature != finding.signature);
            self.findings.extend(is_new.then_some(finding));
        }
    }

    /// The result of a turn that ended by itself without a verdict. `why` has its last words.
    pub(super) fn failed(out: &Path, why: &str) -> Self {
        let mut summary = Summary::default();
        summary.headline = format!("no verdict; `workloads crash` shows why. It ended with: {why}");
        Self::of(&out.join(FOLDER), summary)
    }

    /// Deletes what an unfinished turn has left.
    pub(super) fn tidy(out: &Path) {
        let (kept, all) = (turns(out), folders(&out.join(FOLDER)));
        let is_kept = |it: &PathBuf| kept.iter().any(|turn| turn.folder.file_name() == it.file_name());
        let left = all
            .iter()
            .flat_map(|test| folders(test))
            .filter(|it| !is_kept(it));
        left.for_each(|it| owned::remove(&it));
    }

    /// Describes the first new finding or, if there is none, the reason why the last turn is inconclusive.
    pub(super) fn problem(&self) -> Option<String> {
        let new = self.findings.iter().find(|finding| finding.known.is_none());
        new.map(|it| format!("{}; see {}", it.cause, self.report.display()))
            .or(self.inconclusive.clone())
    }

    /// The folders of the turns that have findings.
    pub(super) fn folders(out: &Path) -> impl Iterator<Item = PathBuf> {
        let turns = turns(out).into_iter();
        turns.filter_map(|it| (!it.summary.findings.is_empty()).then_some(it.folder))
    }

    pub(super) fn line(&self) -> String {
        format!("{} ({} states)", self.headline, self.states_checked)
    }
}
