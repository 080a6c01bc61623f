//! The first stage of a hunt on a single node: `workloads crash`, with a share of the budget.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use serde::Serialize;

use super::args::{Flags, HuntArgs};
use crate::campaign::{Attempts, bound};
use crate::config::{ClusterKind, Settings, fuse_error};
use crate::crash::{FindingResult, Summary, unsupported};
use crate::verdict::{Assessment, DoubtKind};

/// The stage gets the hunt's budget divided by this.
const SHARE: u32 = 5;
/// The stage is skipped if its share is below the first limit, and never gets more than the second.
const LIMITS: (Duration, Duration) = (Duration::from_secs(6), Duration::from_secs(60));
/// How long after the hunt's budget the stage is killed. It may be confirming that the store hangs.
const GRACE: Duration = Duration::from_secs(15);
/// The stage's results directory, inside the hunt's.
const FOLDER: &str = "crash";

/// The part of `crash.json` that a hunt reports.
#[derive(Debug, Clone, Serialize)]
pub(super) struct CrashStage {
    headline: String,
    states_checked: u64,
    findings: Vec<FindingResult>,
    report: PathBuf,
    /// Why the stage is no pass, apart from its findings.
    inconclusive: Option<String>,
    #[serde(skip)]
    pub(super) assessment: Assessment,
}

/// The command line of the stage, unless the system or the user's flags rule it out.
pub(super) fn arguments(args: &HuntArgs, typed: &Flags, config: &Settings) -> Option<Vec<String>> {
    let budget = (args.budget / SHARE).min(LIMITS.1);
    let is_narrowed = args.runs.is_some()
        || ["nemesis", "workload", "simulate"]
            .iter()
            .any(|flag| typed.contains_key(*flag))
        || args
            .except
            .iter()
            .any(|name| name == "power-failure" || name == "torn-write");
    let is_single = config.nodes == 1 && config.cluster == ClusterKind::Lab && !config.placement.is_own();
    if is_narrowed || !is_single || budget < LIMITS.0 || unsupported(&config.system).is_some() {
        return None;
    }
    // Pass `--skip-creation` to match the hunt's other runs, which inject no fault before the store has been created.
    let flags = [
        "crash".to_owned(),
        "--skip-creation".to_owned(),
        "--nodes=1".to_owned(),
        format!("--system={}", config.system_name),
        format!("--seed={}", args.seed),
        format!("--budget={}s", budget.as_secs()),
        format!("--within={}s", args.budget.as_secs() / 4 * 3),
    ];
    Some(
        flags
            .into_iter()
            .chain(config.bug.iter().map(|bug| format!("--bug={bug}")))
            .chain(config.known_bug.iter().map(|bug| format!("--known-bug={bug}")))
            .collect(),
    )
}

impl CrashStage {
    /// Runs the stage, unless this machine cannot simulate disks.
    pub(super) fn run(arguments: &[String], attempts: &Attempts, out: &Path, budget: Duration) -> Result<()> {
        if let Some(why) = fuse_error() {
            nemesis::say!("  a power failure at each call: skipped ({why})");
            return Ok(());
        }
        let limit = budget.saturating_add(GRACE).min(bound(LIMITS.1, LIMITS.1));
        let spinner = crate::campaign::execute::spinner("  crash states");
        let ran = attempts.run(arguments, &out.join(FOLDER), limit, |line| {
            spinner.set_message(line.to_owned());
        })?;
        spinner.finish_and_clear();
        let outcome = Self::summary(out)
            .and(Self::read(out))
            .map_or(ran.last_words, |stage| stage.line());
        nemesis::say!("  a power failure at each call: {outcome}");
        Ok(())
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
        Some(Self {
            headline: summary.headline,
            states_checked: summary.states_checked,
            findings: summary.findings,
            report: folder.join("report.html"),
            inconclusive: assessment.listed_doubts().pop(),
            assessment,
        })
    }

    pub(super) fn discard(out: &Path) {
        // The directory may not exist.
        let _ = std::fs::remove_dir_all(out.join(FOLDER));
    }

    /// Its first new finding, or else why it is inconclusive.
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
