//! The `crash` stage of a hunt: `workloads crash` on a single node, with a share of the budget.

use std::path::{Path, PathBuf};
use std::time::Duration;

use nemesis::Ability;
use serde::Serialize;

use super::args::HuntArgs;
use super::space::Space;
use crate::campaign::{Finished, Job, bound};
use crate::config::{Flag, RunSpec};
use crate::crash::{FindingResult, Summary, unsupported};
use crate::record::owned;
use crate::verdict::company::{Demands, Review};
use crate::verdict::{Assessment, DoubtKind};

/// The stage's budget is the hunt's budget divided by this. That budget is doubled if other runs execute in parallel
/// with the stage.
const SHARE: u32 = 5;
/// The stage is skipped if its share is below the first limit, and never gets more than the second.
const LIMITS: (Duration, Duration) = (Duration::from_secs(6), Duration::from_secs(60));
/// The stage's results directory, inside the hunt's.
pub(super) const FOLDER: &str = "crash";
/// The file in the stage's directory that records how many seconds into the hunt the stage began.
const BEGAN: &str = "began";
/// The file in the stage's directory that records its [share](Planned::share), in seconds.
const ALLOWED: &str = "share";
/// The range for the number of writes in a shortened load. Checking one crash state requires starting the system once,
/// so the budget limits how many states can be checked. If it allows fewer starts than the upper limit, the load is
/// shortened to one write per start, but to no fewer writes than the lower limit. A longer load would produce many more
/// crash states than could be checked.
const FEW_WRITES: (u32, u32) = (16, 64);
/// The kind of finding that a slow start of the store can cause even if the store has no bug.
const DOES_NOT_OPEN: &str = "does-not-open";

/// The part of `crash.json` that a hunt reports.
#[derive(Debug, Clone, Serialize)]
pub(super) struct CrashStage {
    headline: String,
    states_checked: u64,
    findings: Vec<FindingResult>,
    report: PathBuf,
    began_s: f64,
    /// Why the stage is inconclusive, regardless of its findings.
    inconclusive: Option<String>,
    #[serde(skip)]
    pub(super) assessment: Assessment,
}

/// A `crash` stage that the hunt has planned but not yet run.
#[derive(Debug)]
pub(super) struct Planned {
    arguments: Vec<String>,
    /// The hunt's budget.
    budget: Duration,
    /// Whether the hunt's other runs also use a single node. If so, the stage runs first and must reach a verdict.
    pub(super) is_main: bool,
}

impl Planned {
    /// Plans the stage. Returns `None` if the system does not support it, or the user's flags exclude it.
    pub(super) fn new(args: &HuntArgs, typed: &RunSpec, space: &Space) -> Option<Self> {
        let config = &space.config;
        let is_narrowed = args.runs.is_some()
            || !typed.omits(Flag::Nemesis)
            || !typed.omits(Flag::Workload)
            || typed.simulate
            || (args.except.iter()).any(|name| name == "power-failure" || name == "torn-write");
        // Skip the stage for a clustered system, which need not be durable on a single node. The exception is a hunt
        // whose other runs already test power failures on a single node.
        let mut alone = space
            .sizes
            .iter()
            .filter(|set| set.nodes == 1 && typed.consistency.is_none());
        let has_single_node = config.nodes == 1
            || alone.any(|set| {
                set.all()
                    .iter()
                    .any(|it| it.kind.needs() == Ability::PowerFailure)
            });
        let is_possible = has_single_node
            && config.is_in_lab()
            && !config.is_on_loopback()
            && unsupported(&config.system).is_none();
        // Pass `--skip-creation` to match the hunt's other runs, which inject no fault before the store has been created.
        let flags = [
            "crash".to_owned(),
            "--skip-creation".to_owned(),
            "--nodes=1".to_owned(),
            format!("--system={}", config.system_name),
            format!("--seed={}", args.seed),
        ];
        let flags = (flags.into_iter())
            .chain((!args.keep_going).then(|| "--stop-on-first".to_owned()))
            .chain(config.bug.iter().map(|bug| format!("--bug={bug}")))
            .chain(config.known_bug.iter().map(|bug| format!("--known-bug={bug}")));
        (is_possible && !is_narrowed && args.budget() / SHARE >= LIMITS.0).then(|| Self {
            arguments: flags.collect(),
            budget: args.budget(),
            is_main: config.nodes == 1,
        })
    }

    /// The part of the hunt's budget that the stage gets.
    fn share(&self) -> Duration {
        (self.budget / SHARE).min(LIMITS.1)
    }

    /// Creates an empty directory for the stage, and records in it that the stage begins `elapsed` into the hunt.
    pub(super) fn begin(&self, out: &Path, elapsed: Duration) -> std::io::Result<()> {
        CrashStage::discard(out);
        let folder = out.join(FOLDER);
        std::fs::create_dir_all(&folder)?;
        std::fs::write(folder.join(ALLOWED), self.share().as_secs().to_string())?;
        std::fs::write(folder.join(BEGAN), elapsed.as_secs_f64().to_string())
    }

    /// Whether the hunt in `out` still needs the stage. A complete one is repeated only if it ran out of time without a
    /// finding, and would now get more.
    pub(super) fn is_needed(&self, out: &Path) -> bool {
        let is_out_of_time = CrashStage::read(out).is_some_and(|stage| {
            let mut doubts = stage.assessment.doubts().iter();
            stage.findings.is_empty() && doubts.any(|it| it.kind == DoubtKind::OutOfTime)
        });
        let allowed = std::fs::read_to_string(out.join(FOLDER).join(ALLOWED));
        let gets_more = allowed.is_ok_and(|it| it.parse().is_ok_and(|it: u64| it < self.share().as_secs()));
        !CrashStage::is_complete(out) || is_out_of_time && gets_more
    }

    /// Whether the crash stage should start now. In a single-node hunt, it starts at once. Otherwise it waits for the
    /// ordinary runs, because it keeps a processor busy. It is then due once the startup time has been measured, and
    /// either the hunt has tried everything or at most half of the budget would be `left` after the next run.
    pub(super) fn is_due(&self, is_measured: bool, left: Duration, has_tried_all: impl Fn() -> bool) -> bool {
        self.is_main || is_measured && (left <= self.budget / 2 || has_tried_all())
    }

    /// Returns the job that runs the stage, or `None` if there is too little time for it. `left` is the hunt's
    /// remaining budget, and `width` is the number of clusters that run at once. `startup` is the store's startup time,
    /// or `None` if no run has measured it yet.
    pub(super) fn job(
        &self,
        out: &Path,
        left: Duration,
        width: usize,
        startup: Option<Duration>,
    ) -> Option<Job> {
        let budget = (self.share() * if width > 1 { 2 } else { 1 }).min(left / 2);
        let starts = startup.map_or(u32::MAX, |it| budget.div_duration_f64(it) as u32);
        let mut arguments = self.arguments.clone();
        arguments.push(format!("--budget={}s", budget.as_secs()));
        arguments.push(format!("--within={}s", left.as_secs() / 4 * 3));
        arguments.extend((starts < FEW_WRITES.1).then(|| format!("--writes={}", starts.max(FEW_WRITES.0))));
        (budget >= LIMITS.0).then(|| Job {
            label: format!("{:38}", "crash states"),
            arguments,
            timeout: bound(LIMITS.1 * 2, LIMITS.1),
            store: Some(out.join(FOLDER)),
            ..Job::default()
        })
    }
}

impl CrashStage {
    /// Whether the hunt in `out` has a stage that ran to its end.
    pub(super) fn is_complete(out: &Path) -> bool {
        let is_whole = |it: &Summary| {
            it.assessment()
                .doubts()
                .iter()
                .all(|it| it.kind != DoubtKind::Interrupted)
        };
        Self::summary(out).is_some_and(|(_, it)| !it.findings.is_empty() || is_whole(&it))
    }

    /// How long the hunt in `out` had searched when its stage ended. `None` unless the stage is complete.
    pub(super) fn ended(out: &Path) -> Option<Duration> {
        let (_, summary) = Self::summary(out).filter(|_| Self::is_complete(out))?;
        Duration::try_from_secs_f64(Self::read(out)?.began_s + summary.seconds).ok()
    }

    /// Decides whether to accept the stage's result, or to repeat the stage alone because parallel runs may have
    /// disturbed it. A stage that merely ran out of time is not repeated.
    pub(super) fn review(out: &Path, run: &Finished) -> Review {
        let Some(Self { assessment, .. }) = Self::read(out) else {
            return Review::Accept;
        };
        let demands = Demands {
            has_deadlines: assessment
                .findings
                .iter()
                .all(|it| it.signature.what == DOES_NOT_OPEN),
            must_pass: assessment
                .doubts()
                .iter()
                .any(|it| it.kind != DoubtKind::OutOfTime),
            ..Demands::default()
        };
        match run.company.review(Some(&assessment), demands) {
            Review::Accept => Review::Accept,
            Review::Repeat | Review::Confirm => Review::Repeat,
        }
    }

    fn summary(out: &Path) -> Option<(PathBuf, Summary)> {
        let folder = out.join(FOLDER).join("latest").canonicalize().ok()?;
        Summary::read(&folder).ok()?.map(|summary| (folder, summary))
    }

    /// The results of the stage of the hunt in `out`, if it had one.
    pub(super) fn read(out: &Path) -> Option<Self> {
        let (folder, summary, assessment) = match Self::summary(out) {
            Some((folder, summary)) => {
                let assessment = summary.assessment();
                (folder, summary, assessment)
            }
            None => {
                let folder = out.join(FOLDER).canonicalize().ok()?;
                let mut summary = Summary::default();
                "it ended without a verdict".clone_into(&mut summary.headline);
                let doubt = DoubtKind::CutShort
                    .because(format!("{}; see why with `workloads crash`", summary.headline));
                (folder, summary, Assessment::new(Vec::new(), [doubt]))
            }
        };
        let began = std::fs::read_to_string(out.join(FOLDER).join(BEGAN));
        Some(Self {
            headline: summary.headline,
            states_checked: summary.states_checked,
            findings: summary.findings,
            report: folder.join("report.html"),
            began_s: began.ok().and_then(|it| it.parse().ok()).unwrap_or(0.0),
            inconclusive: assessment.listed_doubts().pop(),
            assessment,
        })
    }

    pub(super) fn discard(out: &Path) {
        owned::remove(&out.join(FOLDER));
    }

    /// Describes the stage's first new finding or, if it has none, the reason why the stage is inconclusive.
    pub(super) fn problem(&self) -> Option<String> {
        let new = self.findings.iter().find(|finding| finding.known.is_none());
        new.map(|it| format!("{}; see {}", it.cause, self.report.display()))
            .or(self.inconclusive.clone())
    }

    pub(super) fn folder(&self) -> Option<PathBuf> {
        self.report.parent().map(Path::to_owned)
    }

    pub(super) fn line(&self) -> String {
        format!("{} ({} states)", self.headline, self.states_checked)
    }
}
