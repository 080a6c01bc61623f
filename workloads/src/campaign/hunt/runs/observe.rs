//! Observations from a finished run: the system's pace, and the behaviours that count as coverage.
//!
//! A behaviour is the template of a log line or of an error, a change of role, a reached assertion, or one of these
//! directly after another, as in Mallory (Meng et al., CCS 2023). Only `hunt.json` reports them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::path::Path;

use checker::history::{History, Nanos, Operation};
use nemesis::{FaultKind, Record, Target};
use ordeal_judge::{Coverage, Entry, Note, Role};
use ordeal_model::functions::{FunctionCoverage, Reach};
use ordeal_model::{DoubtKind, Situations};
use ordeal_runner::{UNTRIED_FILE, Untried};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::campaign::hunt::space::faults::killed;

/// The most words in a template. Later ones are mostly values.
const WORDS: usize = 12;
/// The most bytes that are read of one log.
const LOG_BYTES: u64 = 4 << 20;
/// The most new behaviours of one kind that a run adds, in case a store logs arbitrary text.
const MOST_NEW: usize = 200;

/// A kind of behaviour.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Kind {
    Assertion,
    Log,
    Role,
    Error,
    Order,
}

/// A set of behaviours.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Behaviours(BTreeMap<Kind, BTreeSet<String>>);

impl Behaviours {
    pub(crate) fn insert(&mut self, kind: Kind, text: String) {
        self.0.entry(kind).or_default().insert(text);
    }

    pub(crate) fn extend(&mut self, other: &Self) {
        for (kind, texts) in &other.0 {
            self.0.entry(*kind).or_default().extend(texts.iter().cloned());
        }
    }

    pub(crate) fn counts(&self) -> BTreeMap<Kind, usize> {
        self.0.iter().map(|(kind, texts)| (*kind, texts.len())).collect()
    }

    pub(crate) fn assertions(&self) -> impl Iterator<Item = &String> {
        self.0.get(&Kind::Assertion).into_iter().flatten()
    }

    pub(crate) fn count(&self) -> usize {
        self.0.values().map(BTreeSet::len).sum()
    }

    fn without(mut self, known: &Self) -> Self {
        for (kind, texts) in &mut self.0 {
            let is_new = |text: &String| !known.0.get(kind).is_some_and(|known| known.contains(text));
            *texts = std::mem::take(texts)
                .into_iter()
                .filter(is_new)
                .take(MOST_NEW)
                .collect();
        }
        self.0.retain(|_, texts| !texts.is_empty());
        self
    }

    /// Records that `second` directly followed `first`. Only a hash is kept, since there are many such pairs.
    fn follow(&mut self, first: &str, second: &str) {
        if first != second {
            let hash = Sha256::digest(format!("{first}\n{second}"));
            self.insert(
                Kind::Order,
                hash[..5].iter().map(|byte| format!("{byte:02x}")).collect(),
            );
        }
    }
}

/// The observations from one run. Times are in milliseconds.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Observation {
    /// The behaviours that no earlier run had.
    pub(crate) new: Behaviours,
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
    /// Reads the run in `folder`. Returns an empty observation if it has no readable history.
    pub(crate) fn of(folder: &Path, known: &Behaviours) -> Self {
        let mut observation = Self::default();
        let Ok(history) = History::open(folder.join("history.jsonl"), &Default::default()) else {
            return observation;
        };
        observation.situations = Coverage::of(&history).situations;
        let untried = std::fs::read(folder.join(UNTRIED_FILE)).unwrap_or_default();
        observation.untried_holds = serde_json::from_slice(&untried).unwrap_or_default();
        observation.functions_run = FunctionCoverage::read(folder).map(|it| it.count(Reach::Ran));
        let faults = observation.read_events(&history);
        observation.read_errors(&history, &faults);
        for node in &history.header().nodes {
            let commands = std::fs::read(folder.join(node).join("exchanges.json")).unwrap_or_default();
            if let Ok(commands) = serde_json::from_slice(&commands) {
                observation.commands.insert(node.clone(), commands);
            }
            if let Ok(log) = File::open(folder.join(node).join("node.log")) {
                observation.read_log(log);
            }
        }
        observation.new = observation.new.without(known);
        observation
    }

    /// Returns when each fault was applied, and its family.
    fn read_events(&mut self, history: &History) -> Vec<(Nanos, String)> {
        let mut faults: Vec<(Nanos, String)> = Vec::new();
        let mut roles: BTreeMap<String, Role> = BTreeMap::new();
        let mut last_change = String::new();
        let mut restarts = Vec::new();
        // The ids of the active faults that let a leader hand over its role, such as a graceful stop.
        let mut graceful = Vec::new();
        for event in history.nemesis_events() {
            match Entry::of(event) {
                Entry::Record(Record::Applied(applied)) if applied.bit => {
                    *self.faults.entry(applied.fault.label()).or_default() += 1;
                    faults.push((event.time, applied.fault.label()));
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
                Entry::Note(Note::Standing(standing)) => {
                    let before = roles.insert(standing.node, standing.role);
                    let leaders = roles.values().filter(|role| **role == Role::Leader).count();
                    let fault = faults.last().map_or("start", |(_, label)| label);
                    let change = format!("{before:?} to {:?} with {leaders} leaders", standing.role);
                    self.new.insert(Kind::Role, format!("{change} after {fault}"));
                    self.new.follow(&last_change, &change);
                    last_change = change;
                }
                Entry::Note(Note::Assertion(assertion)) => {
                    self.new.insert(Kind::Assertion, assertion.message);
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
        faults
    }

    fn read_errors(&mut self, history: &History, faults: &[(Nanos, String)]) {
        let mut seen = BTreeSet::new();
        for operation in history.operations() {
            let Some(error) = operation.error() else { continue };
            let at = operation.completed_at().unwrap_or(operation.invoked_at());
            let fault = faults[..faults.partition_point(|(from, _)| *from <= at)].last();
            let fault = fault.map_or("start", |(_, label)| label);
            if seen.insert((fault, error)) {
                let class = template(error);
                self.new.follow(fault, &class);
                self.new.insert(Kind::Error, class);
            }
        }
    }

    fn read_log(&mut self, log: impl Read) {
        let lines = BufReader::new(log.take(LOG_BYTES))
            .split(b'\n')
            .map_while(Result::ok);
        let templates = lines.map(|line| {
            let line = String::from_utf8_lossy(&line);
            self.logs_snapshots |= line.contains("snapshot") || line.contains("Snapshot");
            if line.contains(nemesis::os::node_log::RESTART_LINE) {
                String::new()
            } else {
                template(&ordeal_model::redact(&line))
            }
        });
        let mut pairs = BTreeSet::new();
        let mut last = String::new();
        for template in templates.filter(|template| !template.is_empty()) {
            pairs.insert((std::mem::replace(&mut last, template.clone()), template));
        }
        for (first, second) in pairs {
            self.new.follow(&first, &second);
            self.new.insert(Kind::Log, second);
        }
    }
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

/// The first words of a line that are likely to be constant: no numbers, times, ids, addresses or paths.
fn template(line: &str) -> String {
    let is_path = |token: &&str| token.matches('/').count() > 2;
    let tokens = line
        .split(|c: char| c.is_whitespace() || c == '"')
        .filter(|token| !is_path(token));
    let words = tokens.flat_map(|token| token.split(|c: char| !c.is_ascii_alphanumeric()));
    let is_constant = |word: &&str| word.len() > 1 && word.bytes().all(|byte| byte.is_ascii_alphabetic());
    words
        .filter(is_constant)
        .take(WORDS)
        .collect::<Vec<_>>()
        .join(" ")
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

    fn behaviours(log: &str) -> Behaviours {
        let mut observation = Observation::default();
        observation.read_log(log.as_bytes());
        observation.new
    }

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
        Observation::of(folder.path(), &Behaviours::default())
    }

    #[test]
    fn lines_that_differ_in_values_have_one_template() {
        for (one, other, expected) in [
            (
                "2024-05-01T10:00:01.5Z INFO 8e9e05c52164694d became leader at term 2",
                "2025-06-02T11:30:09.1Z INFO 91bc3c398fb3c146 became leader at term 17",
                "INFO became leader at term",
            ),
            (
                r#"{"msg":"saved snapshot","path":"/runs/mix/n1/data/snap","peer":"10.0.0.1:80"}"#,
                r#"{"msg":"saved snapshot","path":"/runs/append/n2/data/snap","peer":"10.0.0.2:80"}"#,
                "msg saved snapshot path peer",
            ),
        ] {
            assert_eq!([template(one), template(other)], [expected; 2]);
        }
    }

    #[test]
    fn a_new_line_and_a_new_order_are_new_and_nothing_else_is() {
        let known = behaviours("voted for n1\nsnapshot 10 installed\n");
        let new = |log: &str| behaviours(log).without(&known);
        assert_eq!(
            new("voted for n3\nvoted for n2\nsnapshot 99 installed\n").count(),
            0
        );
        let reordered = new("voted for n1\nsnapshot 10 installed\nvoted for n1\n");
        assert_eq!(reordered.counts(), [(Kind::Order, 1)].into());
        let unseen = new("voted for n1\nlog truncated at 7\n");
        assert_eq!(unseen.0[&Kind::Log], ["log truncated at".to_owned()].into());
    }
}
