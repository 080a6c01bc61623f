//! Observations from a finished run: the system's pace, and what the run has shown.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::path::Path;

use checker::history::{History, Nanos, Operation};
use nemesis::{FaultKind, Record, Target};
use ordeal_judge::checklist::{Item, Topic};
use ordeal_judge::{Coverage, Entry, Note};
use ordeal_model::functions::{FunctionCoverage, Reach};
use ordeal_model::{DoubtKind, Situations};
use ordeal_runner::{UNTRIED_FILE, Untried};
use serde::{Deserialize, Serialize};

use crate::campaign::hunt::space::faults::killed;

/// The most bytes that are read of one log.
const LOG_BYTES: u64 = 4 << 20;

/// The observations from one run. Times are in milliseconds.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Observation {
    /// The items of the checklist that it has ticked.
    pub(crate) ticks: BTreeSet<Item>,
    /// The store's assertions that it reached.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) assertions: BTreeSet<String>,
    /// The assertions that the nodes declared, and did not reach.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) unreached: BTreeSet<String>,
    /// How many faults of each family took effect.
    pub(crate) faults: BTreeMap<String, usize>,
    /// Empty in the journal of a release that did not record them.
    pub(crate) situations: Situations,
    /// The most operations that succeeded in one second of the load, and the rate that the run asked for.
    pub(crate) peak_rate: u64,
    pub(crate) planned_rate: u64,
    pub(crate) startup_ms: Option<u64>,
    /// The median time from the restart of all nodes to a successful operation.
    pub(crate) restart_ms: Option<u64>,
    /// How long the load lasted.
    pub(crate) load_ms: Option<u64>,
    /// The duration of the slowest failover, excluding those in which the leader may have handed over voluntarily.
    pub(crate) failover_ms: Option<u64>,
    /// The longest that the leader was isolated without a failover.
    pub(crate) stalled_ms: Option<u64>,
    /// The kinds of reasons for which the run is inconclusive.
    pub(crate) doubts: Vec<DoubtKind>,
    /// Whether the system failed to recover although it promises to. Only older journals, which have no `doubts`, set
    /// this field.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) unrecovered: bool,
    /// Whether a signal stopped the run.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_stopped: bool,
    /// Whether a node's log mentions a snapshot.
    pub(crate) logs_snapshots: bool,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) untried_holds: Untried,
    /// How many of the traced functions ran. `None` if the run did not try to trace any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) functions_run: Option<usize>,
    /// How often each node sent each command to another.
    pub(crate) commands: BTreeMap<String, BTreeMap<String, u64>>,
    /// The reasons for an inconclusive verdict that say that a fault had no effect. Empty unless some other fault of
    /// the run did take effect. Only older journals, which have no `doubts`, set this field.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) missing_faults: Vec<String>,
}

impl Observation {
    /// Whether it has ticked `item`. A power failure is also a kill.
    pub(crate) fn has_ticked(&self, item: &Item) -> bool {
        let is_implied = || self.ticks.contains(&Topic::KeptAfterPowerFailure.of(&item.name));
        self.ticks.contains(item) || item.topic == Topic::KeptAfterKill && is_implied()
    }

    /// Reads the run in `folder`. Returns an empty observation if it has no readable history.
    pub(crate) fn of(folder: &Path) -> Self {
        let mut observation = Self::default();
        let Ok(history) = History::open(folder.join("history.jsonl"), &Default::default()) else {
            return observation;
        };
        observation.situations = Coverage::of(&history).situations;
        let untried = std::fs::read(folder.join(UNTRIED_FILE)).unwrap_or_default();
        observation.untried_holds = serde_json::from_slice(&untried).unwrap_or_default();
        observation.functions_run = FunctionCoverage::read(folder).map(|it| it.count(Reach::Ran));
        observation.read_events(&history);
        for node in &history.header().nodes {
            let commands = std::fs::read(folder.join(node).join("exchanges.json")).unwrap_or_default();
            if let Ok(commands) = serde_json::from_slice(&commands) {
                observation.commands.insert(node.clone(), commands);
            }
            if let Ok(log) = File::open(folder.join(node).join("node.log")) {
                observation.logs_snapshots |= mentions_snapshots(log);
            }
        }
        observation
    }

    fn read_events(&mut self, history: &History) {
        let mut restarts = Vec::new();
        // The ids of the active faults that let a leader hand over its role, such as a graceful stop.
        let mut graceful = Vec::new();
        for event in history.nemesis_events() {
            match Entry::of(event) {
                Entry::Record(Record::Applied(applied)) if applied.bit => {
                    *self.faults.entry(applied.fault.label()).or_default() += 1;
                    graceful.extend(is_graceful(&applied.fault.kind).then_some(applied.id));
                }
                Entry::Record(Record::Undone(undone)) => {
                    graceful.retain(|id| *id != undone.id);
                    let is_all = |target| match target {
                        Target::Named(nodes) => nodes.len() == history.header().nodes.len(),
                        target => target == Target::All,
                    };
                    if killed(&undone.fault).is_some_and(is_all) {
                        restarts.extend(millis_to_success(history, event.time));
                    }
                }
                Entry::Note(Note::Assertion(assertion)) => {
                    self.assertions.insert(assertion.message);
                }
                Entry::Note(Note::Unreached { assertions }) => self.unreached.extend(assertions),
                Entry::Note(Note::Isolation(isolation)) => match isolation.failover_ms {
                    // Ignore a failover during a graceful fault, because it may be a voluntary handover. The fault is
                    // still in `graceful` here, since a run records the isolation before undoing it.
                    Some(_) if !graceful.is_empty() => {}
                    Some(_) => self.failover_ms = self.failover_ms.max(isolation.failover_ms),
                    None => self.stalled_ms = self.stalled_ms.max(Some(isolation.lasted_ms)),
                },
                Entry::Note(Note::LoadOver { .. }) => {
                    self.load_ms = Some(event.time.0 / 1_000_000);
                    let during = history.operations().filter(|it| it.invoked_at() < event.time);
                    let mut by_second = BTreeMap::new();
                    for operation in during.filter(|it| it.error().is_none_or(|it| it == "mismatch")) {
                        *by_second
                            .entry(operation.completed_at().map(|at| at.0 / 1_000_000_000))
                            .or_insert(0) += 1;
                    }
                    self.peak_rate = by_second.into_values().max().unwrap_or(0);
                }
                Entry::Note(Note::CutShort { .. }) => self.is_stopped = true,
                Entry::Note(Note::Measured(measured)) => {
                    (self.startup_ms, self.planned_rate) = (Some(measured.startup_ms), measured.planned_rate);
                }
                _ => {}
            }
        }
        restarts.sort_unstable();
        self.restart_ms = restarts.get(restarts.len() / 2).copied();
    }
}

fn mentions_snapshots(log: File) -> bool {
    let mut lines = BufReader::new(log.take(LOG_BYTES))
        .split(b'\n')
        .map_while(Result::ok);
    lines.any(|line| String::from_utf8_lossy(&line).to_lowercase().contains("snapshot"))
}

fn is_graceful(fault: &FaultKind) -> bool {
    matches!(
        fault,
        FaultKind::Stop { .. }
            | FaultKind::Upgrade { .. }
            | FaultKind::Downgrade { .. }
            | FaultKind::Membership { .. }
    )
}

/// The time from `since` until an operation that began after it has succeeded.
fn millis_to_success(history: &History, since: Nanos) -> Option<u64> {
    let later = history
        .operations()
        .filter(|it| it.invoked_at() >= since && it.error().is_none());
    let first = later.filter_map(Operation::completed_at).min()?;
    Some((first.0 - since.0) / 1_000_000)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_restart_that_outlasts_the_load_is_measured_by_the_final_reads() {
        let nemesis = |second: u64, value| json!({"time": second * 1_000_000_000, "process": "nemesis", "type": "info", "f": "kill", "value": value});
        let get = |second: u64, kind, error: Option<&str>| json!({"time": second * 1_000_000_000, "process": 0, "type": kind, "f": "get", "key": "k", "value": null, "error": error});
        let fault = json!({"fault": "kill", "target": "all"});
        let undone = json!({"event": "undone", "id": 1, "fault": fault, "description": "n1", "healed": true, "seen": []});
        let measured = json!({"event": "measured", "startup_ms": 500, "recovery_ms": null, "recovery_limit_ms": 60_000, "planned_rate": 1});
        let events = [
            get(0, "invoke", None),
            get(1, "ok", None),
            nemesis(2, undone),
            get(3, "invoke", None),
            get(3, "fail", Some("refused")),
            nemesis(4, measured),
            get(20, "invoke", None),
            get(21, "ok", None),
        ];
        assert_eq!(observed(events).restart_ms, Some(19_000));
    }

    #[test]
    fn graceful_handover_is_not_the_failover_time() {
        let events = |id: u64, kind: &str, failover_ms: u64| {
            let fault = json!({"fault": kind, "target": "leader"});
            [
                json!({"event": "applied", "id": id, "fault": fault, "effect": {}, "over": false, "description": "n1", "bit": true, "seen": []}),
                json!({"event": "isolation", "aimed": true, "lasted_ms": 5000, "failover_ms": failover_ms, "limit_ms": 30_000}),
                json!({"event": "undone", "id": id, "fault": fault, "description": "n1", "healed": true, "seen": []}),
            ]
            .map(|value| json!({"time": id, "process": "nemesis", "type": "info", "f": kind, "value": value}))
        };
        let stop = observed(events(1, "stop", 330));
        assert_eq!((stop.faults["stop"], stop.failover_ms), (1, None));
        let both = events(1, "stop", 330).into_iter().chain(events(2, "kill", 1500));
        assert_eq!(observed(both).failover_ms, Some(1500));
    }

    fn observed(events: impl IntoIterator<Item = serde_json::Value>) -> Observation {
        let mut text = json!({"ordeal": 1, "model": "kv"}).to_string();
        for (index, mut event) in events.into_iter().enumerate() {
            event["index"] = index.into();
            text += &format!("\n{event}");
        }
        let folder = tempfile::tempdir().expect("a folder");
        std::fs::write(folder.path().join("history.jsonl"), text + "\n").expect("written");
        Observation::of(folder.path())
    }
}
