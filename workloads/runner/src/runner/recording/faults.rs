//! Records the nemesis' events in the history and the progress display.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use checker::history::Nanos;
use nemesis::backend::lab::Lab;
use nemesis::fault::effect::ProcessChange;
use nemesis::{FaultId, Nemesis, NodeId, Record, is_forced_stop};
use nix::sys::statvfs::statvfs;
use ordeal_judge::{DISK_FULL, DiskLoss, ExitLog, LAST_CALLS, Note};
use ordeal_model::recorder::Recorder;
use ordeal_model::{Member, redact};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::runner::policy::observer::Observer;
use crate::runner::process::progress::Live;

/// How many file calls of a killed node the history keeps.
const CALLS_BEFORE_A_KILL: usize = 4;
/// A disk with fewer free bytes is full.
const LEAST_FREE: u64 = 1 << 20;

/// Whether the disk of `file` has no room for data, or for more files. A node there cannot even log why it exits.
fn is_on_full_disk(file: &Path) -> bool {
    // A file system without a limit reports a total of 0.
    statvfs(file).is_ok_and(|disk| {
        disk.blocks() > 0 && disk.blocks_available() * disk.fragment_size() < LEAST_FREE
            || disk.files() > 0 && disk.files_available() == 0
    })
}

/// Records what the nemesis does, whether the schedule or a user of the `nemesis` command requested it.
#[derive(Clone)]
pub(crate) struct Watch {
    recorder: Arc<Recorder>,
    live: Arc<Live>,
    observer: Arc<Observer>,
    in_force: Arc<Mutex<BTreeMap<FaultId, String>>>,
    /// How often a fault has begun or ended.
    pub(crate) changes: Arc<AtomicUsize>,
    /// Set to true when a node crashes.
    stop: Option<watch::Sender<bool>>,
    died: watch::Sender<Option<String>>,
}

impl Watch {
    /// If `stop` is given, a node crash ends the load through it, since the run is then invalid in any case.
    pub(crate) fn new(
        recorder: Arc<Recorder>,
        live: Arc<Live>,
        observer: Arc<Observer>,
        stop: Option<watch::Sender<bool>>,
    ) -> Self {
        Self {
            recorder,
            live,
            observer,
            in_force: Arc::default(),
            changes: Arc::default(),
            stop,
            died: watch::Sender::new(None),
        }
    }

    /// Why the load was stopped, if a node failed.
    pub(crate) fn ended_by(&self) -> Option<String> {
        self.died.borrow().clone().filter(|_| self.stop.is_some())
    }

    /// Whether a node has crashed or failed its liveness probe.
    pub(crate) fn has_failed(&self) -> bool {
        self.died.borrow().is_some()
    }

    /// Ends the load for this reason, unless the run is to keep going.
    pub(crate) fn node_failed(&self, why: String) {
        self.died.send_replace(Some(why));
        if let Some(stop) = &self.stop {
            stop.send_replace(true);
        }
    }

    /// Subscribes to the records and disk losses of `nemesis`.
    pub(crate) fn over(&self, nemesis: &mut Nemesis, members: &[Member], lab: Option<Lab>) {
        lab.iter().for_each(Lab::log_disk_calls);
        let members = members.to_vec();
        let log_of = move |node: &NodeId| members.iter().find(|it| it.id == *node)?.log.clone();
        let path_of = log_of.clone();
        nemesis.detect_panics(move |node, status| {
            let log = path_of(node).and_then(|path| ExitLog::read(&path));
            log.is_some_and(|log| log.has_panicked(status))
        });
        let path_of = log_of.clone();
        nemesis.watch_shutdowns(move |node| {
            let path = path_of(node).unwrap_or_default();
            let size = path.metadata().map_or(0, |it| it.len());
            Box::new(move || ExitLog::of_shutdown(&path, size))
        });
        let watch = self.clone();
        nemesis.observe(move |record| watch.notice(record, &log_of, lab.as_ref()));
        let recorder = self.recorder.clone();
        nemesis.observe_losses(move |node, files, unmodelled| {
            let loss = DiskLoss::new(node, files, unmodelled, recorder.instant(Nanos(0)));
            Note::DiskLoss(loss).record(&recorder, "disk-loss");
        });
    }

    fn notice(&self, record: &Record, log_of: impl Fn(&NodeId) -> Option<PathBuf>, lab: Option<&Lab>) {
        let mut value = serde_json::to_value(record).expect("a record is plain data");
        if let Record::Crashed { node, status } = record
            && let Some(path) = log_of(node)
        {
            if let Some(log) = ExitLog::read(&path) {
                value["quote"] = log.quote_for(*status).into();
                value["death"] = serde_json::json!(log.death(*status));
            }
            if is_on_full_disk(&path) {
                value[DISK_FULL] = true.into();
            }
        }
        if let (Record::Applied(applied), Some(lab)) = (record, lab) {
            for (node, _) in applied
                .effect
                .processes
                .iter()
                .filter(|(_, it)| **it != ProcessChange::Pause)
            {
                if let Some(calls) = lab.last_disk_calls(node, CALLS_BEFORE_A_KILL) {
                    value[LAST_CALLS][node.as_str()] = calls.iter().map(|it| redact(it.trim_end())).collect();
                }
            }
        }
        let f = match record {
            Record::Applied(applied) => applied.fault.kind.name(),
            Record::Undone(undone) => undone.fault.kind.name(),
            Record::Crashed { .. } => "crash",
            Record::Ended { .. } => "end",
            Record::Trouble { .. } => "trouble",
        };
        let now = self.recorder.nemesis(f, value);
        let line = match record {
            Record::Applied(applied) => {
                let mut line = format!("{}: {}{}", applied.fault, applied.description, applied.doubt());
                let forced = applied.seen.iter().filter(|probe| is_forced_stop(probe));
                line.extend(forced.map(|probe| format!(" ({probe})")));
                line
            }
            Record::Undone(undone) => {
                let doubt = if undone.healed { "" } else { "  (NOT healed)" };
                format!("healed {}: {}{doubt}", undone.fault, undone.description)
            }
            Record::Crashed { node, status } => {
                let status = status.map_or_else(String::new, |status| format!(": {status}"));
                format!("{node} CRASHED{status}")
            }
            Record::Ended {
                node, status, reason, ..
            } => Record::as_it_may(node, *status, reason),
            Record::Trouble { message } => format!("nemesis error: {message}"),
        };
        self.live.say(&format!("{:>6.1} s  {line}", now.as_seconds()));
        if let Record::Crashed { node, .. } = record {
            self.node_failed(format!("{node} died"));
        }
        if matches!(record, Record::Applied(_) | Record::Undone(_)) {
            self.changes.fetch_add(1, Ordering::Relaxed);
            self.observer.tempo.event(Duration::from_nanos(now.0));
        }
        let mut in_force = self.in_force.lock();
        match record {
            Record::Applied(applied) if !applied.over => {
                in_force.insert(
                    applied.id,
                    format!("{} {}", applied.fault.kind.name(), applied.description),
                );
            }
            Record::Undone(undone) => {
                in_force.remove(&undone.id);
            }
            _ => {}
        }
        self.live.faults(in_force.values().cloned().collect());
    }
}
