//! Tries a crash state: runs the cluster on it, and has the judge decide that run.

use std::path::Path;
use std::sync::OnceLock;
use std::time::Duration;

use anyhow::Result;
use checker::history::History;
use nemesis::Target;
use nemesis::backend::lab::NodeSpec;
use nemesis::disk::Image;
use nemesis::fault::effect::ProcessChange;
use nemesis::fault::script::{Condition, Script, Step, Verb};
use ordeal_cluster::{LabProvisioner, SavedDisks};
use ordeal_judge::crash_state::Violation;
use ordeal_judge::node_log;
use ordeal_model::{Contrast, DurationRange, Grade, RunDir, redact};
use ordeal_runner::{Judged, Settings, Trial, judge_silently};

use super::record::{DATA, Recorder};
use super::state::{ClusterState, Patience};
use super::volume::Volume;
use super::{Scene, name};
use crate::explore::LOG_LINES;
use crate::on_thread;

/// The fewest writes after the recovery.
const WRITES: usize = 10;
/// The rate of a trial's load, unless it needs many writes. The load also runs during every wait, where more requests
/// would only take the processors from other states.
const LOW_RATE: usize = 40;

/// The most keys that follow the logs of a failed trial.
const LISTED_KEYS: usize = 200;

/// What all trials of one recording share.
pub(super) struct Trials<'a> {
    recorder: Recorder<'a>,
    dir: &'a RunDir,
    recorded: Volume,
    control: OnceLock<Contrast>,
}

/// The result of a check on the whole cluster.
#[derive(Default)]
pub(super) struct Tried {
    pub(super) judged: Judged,
    /// The judge's first new finding, in the terms of a signature of `crash`.
    pub(super) violation: Option<Violation>,
    /// The node whose exit is that finding.
    pub(super) exited: Option<usize>,
    /// Whether the nodes that started first served without the late ones.
    pub(super) served_early: bool,
    /// The folder of the run, unless it has passed.
    pub(super) folder: Option<Image>,
    /// The ends of the nodes' logs, unless it has passed.
    pub(super) log: String,
}

impl<'a> Trials<'a> {
    pub(super) fn new(recorder: Recorder<'a>, dir: &'a RunDir, recorded: Volume) -> Self {
        Self {
            recorder,
            dir,
            recorded,
            control: OnceLock::new(),
        }
    }

    /// The outcome of the run without faults. It runs once, when it is first needed.
    pub(super) fn control(&self) -> Contrast {
        let run = || self.recorder.without_faults(self.dir, self.recorded.of_control());
        self.control.get_or_init(run).clone()
    }

    pub(super) fn run(&self, state: &ClusterState<'_>, patience: Patience) -> Result<Tried> {
        on_thread(|| self.run_here(state, patience))
    }

    /// Moves the calling thread into namespaces of its own, where the exploration's folder is an empty one in memory. A
    /// store may have recorded its paths in its files, so every trial has those of the recording.
    fn run_here(&self, state: &ClusterState<'_>, patience: Patience) -> Result<Tried> {
        let Recorder { subject, handle, .. } = self.recorder;
        let dir = self.dir.path();
        let handle = handle.isolate_thread(&[dir.to_owned()])?;
        let disks = SavedDisks {
            data: state.data.clone(),
            dirs: state.dirs.to_vec(),
            renewed: subject.renewed_files(),
        };
        let adapt = Box::new(|spec: &mut NodeSpec| spec.forward.clear());
        let mut provisioner = LabProvisioner::entered(
            handle,
            subject.binary().clone(),
            subject.source.bug.clone(),
            adapt,
        )
        .on_disks(disks);

        let config = self.settings(state, patience);
        let scene = &state.scene;
        let absent = scene.absent.map(name);
        let trial = Trial {
            history: &History::read(&scene.history[..], None, &Default::default())?,
            calls: &scene.calls,
            failure: scene.failure.unwrap_or(ProcessChange::Kill),
            late: &Vec::from_iter(scene.late.iter().copied().map(name)),
            delay: state.limit(),
            absent: absent.as_ref(),
            script: &script(scene),
            startup: state.startup,
            is_brief: patience == Patience::Brief,
        };
        let served_early = trial.perform(&config, &mut provisioner, self.dir)?;
        if let Some(own) = &config.own {
            own.require_success()?;
        }
        let judged = judge_silently(dir, config.program(), config.check_limit, || match patience {
            // A stall is only a suspicion until a full trial has it too.
            Patience::Brief => Contrast::Skipped,
            Patience::Full => self.control(),
        })?;
        let mut tried = Tried {
            served_early,
            ..Tried::default()
        };
        if judged.assessment.grade() == Grade::Pass {
            return Ok(tried);
        }
        let new = judged.assessment.findings.iter().find(|it| it.known.is_none());
        let crashed = (judged.crashed.as_ref()).map(|node| dir.join(node).join(node_log::LOG));
        let has_missed_writes = !judged.missed_keys.is_empty();
        tried.violation =
            new.map(|it| Violation::of_run(it, &judged.sentence, crashed.as_deref(), has_missed_writes));
        tried.exited = (0..config.nodes).find(|it| Some(name(*it).as_str()) == judged.crashed.as_deref());
        for node in (0..config.nodes).map(name) {
            std::fs::remove_dir_all(dir.join(node.as_str()).join(DATA))?;
            tried.log += &log_tail(dir, node.as_str());
        }
        if !judged.missed_keys.is_empty() {
            let keys = Vec::from_iter(judged.missed_keys.iter().take(LISTED_KEYS).map(String::as_str));
            tried.log += &format!("reads missed writes to these keys: {}\n", keys.join(", "));
        }
        tried.folder = Some(Image::load(dir, &[])?);
        Ok(Tried { judged, ..tried })
    }

    fn settings(&self, state: &ClusterState<'_>, patience: Patience) -> Settings {
        let mut config = self.recorder.setup.config.clone();
        config.keep_going = false;
        if state.scene.repeated.is_empty() {
            config.rate = config.rate.min(LOW_RATE.max(state.scene.further_writes) as f64);
        }
        if state.scene.has_large_values {
            config.system.pad_some_values();
        }
        // Only the search for its cause shows whether a lost write is the known one.
        let is_for_judge = |it: &ordeal_model::KnownBug| !it.signature.what.contains(LOST_WRITE);
        config.known_bug.retain(is_for_judge);
        config.system.known_bugs.retain(is_for_judge);
        let limit = match patience {
            Patience::Brief => state.limit(),
            Patience::Full => state.limit().max(config.least_recovery_limit()),
        };
        config.recovery = Some(DurationRange {
            min: Duration::ZERO,
            max: Some(limit),
        });
        config
    }
}

/// What follows the recovery: further writes, perhaps the interrupted situation, and another restart. Some damage
/// shows only then.
fn script(scene: &Scene) -> Script {
    let writes = |count: usize, optional| {
        let mut step = Step::from(Verb::Await(Condition::Write));
        step.options.count = Some(count as u64);
        step.options.optional = optional;
        step
    };
    let mut steps = vec![writes(WRITES, false)];
    if scene.further_writes > WRITES {
        steps.push(writes(scene.further_writes - WRITES, true));
    }
    steps.extend_from_slice(&scene.repeated);
    steps.extend([
        Verb::Heal("all".to_owned()).into(),
        Verb::Audit(true).into(),
        Verb::Restart(Target::All).into(),
        Verb::Await(Condition::Ready).into(),
    ]);
    Script {
        name: "after the crash".to_owned(),
        repeat: 1,
        steps,
    }
}

const LOST_WRITE: &str = "lost-write";

fn log_tail(dir: &Path, node: &str) -> String {
    let log = std::fs::read(dir.join(node).join(node_log::LOG)).unwrap_or_default();
    let log = redact(&String::from_utf8_lossy(&log));
    let lines = Vec::from_iter(log.lines());
    let last = &lines[lines.len().saturating_sub(LOG_LINES)..];
    last.iter().map(|line| format!("{node} | {line}\n")).collect()
}
