//! Summary of a run: operation counts, faults, crashes and phases, read from its history.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use checker::history::{Event, History, Nanos, Operation, Outcome};
use nemesis::fault::MembershipChange;
use nemesis::fault::effect::{Effect, ProcessChange};
use nemesis::fault::node::EndStatus;
use nemesis::{FaultKind, LinkMatrix, NodeId, Record};
use ordeal_model::notation::IS_WRITE;
use ordeal_model::recorder::REQUEST;
use ordeal_model::{
    Death, Doubt, DoubtKind, READ_TOGETHER, READING_TXN, REPEATED_APPEND, ReplicaState, WRITING_TXN, is_write,
};
use serde::Serialize;

use super::availability::{Availability, Reach};
use super::events::{Entry, Note, Role, Standing, Violated};
use super::faults::{FaultLog, FaultRecord};
use super::operations::mutates;
use super::{FINAL, LOAD};

/// The messages that mean "no leader" in older histories, whose refusals lack the `no_leader` field.
const NO_LEADER: [&str; 2] = [
    "no leader is known right now: try again, or name a node",
    "no node reports a leader: try again, or name a node",
];
/// The placeholder for an exit status that was not recorded.
const NO_STATUS: &str = "exit status unknown";

/// What a run did.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Conduct {
    /// `ok` and mismatch counts by phase and operation.
    pub done: BTreeMap<String, BTreeMap<String, u64>>,
    /// The number of successful writes during the load.
    #[serde(skip)]
    pub changes: u64,
    /// How many of `changes` started after the first fault took effect; all of them if none did.
    #[serde(skip)]
    pub changes_struck: u64,
    /// The load's counts by operation, from when the first fault took effect; the whole load's if none did.
    #[serde(skip)]
    pub done_struck: BTreeMap<String, u64>,
    /// Counts for kinds of operation that share a name, such as single-key and multi-key reads: during the whole
    /// load, and after the first fault took effect.
    #[serde(skip)]
    pub parts: BTreeMap<String, (u64, u64)>,
    /// By node, how many operations were `ok` or a definite mismatch while the load was on.
    #[serde(skip)]
    pub served: BTreeMap<String, u64>,
    /// If only one node accepted writes: its name, and the longest period of the load in which the others formed a
    /// majority without it.
    #[serde(skip)]
    pub alone: Option<(String, Duration)>,
    /// The faults of the run.
    pub faults: Vec<FaultRecord>,
    /// How many leader faults were skipped, in a run in which no node ever reported a leader.
    #[serde(skip)]
    pub leaderless: usize,
    /// The violation that the online checker found.
    #[serde(skip)]
    pub violated: Option<Violated>,
    /// The number of observed membership changes. A leadership transfer is not one.
    pub member_changes: u64,
    /// The nodes that exited unexpectedly, with their exit statuses.
    pub crashes: Vec<(String, String)>,
    /// Those of them that logged no failure. With exit code 0, that is how a node obeys a signal.
    #[serde(skip)]
    pub quiet_exits: BTreeSet<String>,
    /// Those that logged a signal to stop as their last words.
    #[serde(skip)]
    pub signalled: BTreeSet<String>,
    /// The nodes that a signal from outside had suspended.
    #[serde(skip)]
    pub suspended: BTreeSet<String>,
    /// Why a scenario did not get to its end.
    #[serde(skip)]
    pub missed_step: Option<String>,
    /// The nodes that Ordeal's own tracer has killed. They are not among the `crashes`.
    #[serde(skip)]
    pub trapped: BTreeSet<String>,
    /// Other things that went wrong with the nemesis.
    pub troubles: Vec<String>,
    /// Why the run ended before its time limit: an interruption or an error.
    pub cut_short: Option<String>,
    /// What had not recovered after the final heal.
    pub not_ready: Vec<String>,
    /// Final reads that never got an answer.
    pub unread: u64,
    /// The state that each replica reported at the end.
    pub replicas: Vec<ReplicaState>,
    /// The most frequent error of each operation, and its count.
    pub excuses: BTreeMap<String, (String, u64)>,
    /// Like `excuses`, for the final phase.
    #[serde(skip)]
    pub final_excuses: BTreeMap<String, (String, u64)>,
    /// Nodes that exited under a fault that may or may not have caused the exit.
    #[serde(skip)]
    pub suspect: Vec<Doubt>,
    /// Events of the nemesis that this version does not know.
    #[serde(skip)]
    pub unknown_events: usize,
    /// Each change in a node's reported role or term, with its time in nanoseconds on the run's clock.
    pub standings: Vec<(u64, Standing)>,
    /// How operations fared on nodes of a connected majority while the load was on.
    pub available: Availability,
    /// When the load ended, in nanoseconds on the run's clock.
    pub load_end_ns: u64,
    /// When the run ended.
    pub end_ns: u64,
}

impl Conduct {
    /// Summarizes a run from its history.
    #[must_use]
    pub fn of(history: &History) -> Self {
        let mut reader = Reader::new(history);
        for event in history.nemesis_events() {
            reader.read(event);
        }
        reader.finish(history)
    }

    /// Nodes that got a signal to stop that Ordeal did not send, as from the kernel's OOM killer. That is no evidence
    /// against the system.
    pub(crate) fn killed_by_others(&self) -> impl Iterator<Item = &(String, String)> {
        self.crashes.iter().filter(|it| self.was_stopped(it))
    }

    /// Nodes that crashed, with their exit statuses.
    pub(crate) fn died_by_themselves(&self) -> impl Iterator<Item = &(String, String)> {
        self.crashes.iter().filter(|it| !self.was_stopped(it))
    }

    fn was_stopped(&self, (node, how): &(String, String)) -> bool {
        // Shells and containers report a signal as 128 plus its number.
        let signals = [
            ("SIGHUP", 129),
            ("SIGINT", 130),
            ("SIGKILL", 137),
            ("SIGTERM", 143),
        ];
        signals
            .iter()
            .any(|(name, code)| how.contains(name) || *how == format!("exit code {code}"))
            || how == "exit code 0" && self.quiet_exits.contains(node)
            || how.starts_with("exit code") && self.signalled.contains(node)
    }
}

/// Whether an operation writes a value.
fn is_change(operation: Operation<'_>) -> bool {
    (operation.said(IS_WRITE).is_some() || is_write(operation.f())) && mutates(operation)
}

/// The kind of an operation, if several kinds share its name.
fn part(operation: Operation<'_>) -> Option<&'static str> {
    match operation.f() {
        "txn" if is_change(operation) => Some(WRITING_TXN),
        "txn" => Some(READING_TXN),
        "append" if operation.said(REQUEST).is_some() => Some(REPEATED_APPEND),
        "read" if operation.key().is_none_or(|key| key.as_str() == Some("")) => Some(READ_TOGETHER),
        _ => None,
    }
}

/// Builds a summary from the nemesis events.
#[derive(Default)]
struct Reader {
    conduct: Conduct,
    nodes: Vec<NodeId>,
    faults: FaultLog,
    /// The effects of healed process faults whose nodes are not ready yet.
    recovering: Vec<Effect>,
    reach: Reach,
    /// Like `reach`, but only dead, paused and partitioned nodes count as gone. A slow node may remain the leader.
    gone: Reach,
    /// When the first fault took effect.
    struck: Option<Nanos>,
    /// Whether some leader fault found a leader.
    led: bool,
    load_over: bool,
    over: bool,
}

impl Reader {
    fn new(history: &History) -> Self {
        let nodes: Vec<NodeId> = history
            .header()
            .nodes
            .iter()
            .filter_map(|name| name.parse().ok())
            .collect();
        let mut reader = Self {
            nodes,
            ..Self::default()
        };
        reader.changed(Nanos(0));
        reader
    }

    fn read(&mut self, event: &Event) {
        let (at, entry) = (event.time, Entry::of(event));
        if let Entry::Record(Record::Crashed { node, .. }) = &entry {
            let death = serde_json::from_value::<Death>(event.value.to_json()["death"].take());
            (self.conduct.signalled).extend(
                death
                    .as_ref()
                    .is_ok_and(Death::names_a_stop_signal)
                    .then(|| node.to_string()),
            );
            (self.conduct.quiet_exits)
                .extend((!death.is_ok_and(|it| it.is_failure())).then(|| node.to_string()));
        }
        if let Some(fault) = self.faults.read(at, &entry) {
            let ended = fault.record.to_ns.is_some();
            if ended && !fault.effect.processes.is_empty() {
                self.recovering.push(fault.effect.clone());
            }
            let since = match ended && !fault.instant {
                true => at,
                false => Nanos(fault.record.from_ns),
            };
            self.changed(since);
        }
        match entry {
            Entry::Record(record) => self.record(at, record),
            Entry::Note(note) => self.note(at, note),
            Entry::Unknown => self.conduct.unknown_events += 1,
            Entry::Foreign => {}
        }
    }

    fn record(&mut self, at: Nanos, record: Record) {
        match record {
            Record::Applied(applied) => {
                if applied.bit {
                    self.struck.get_or_insert(at);
                }
                self.led |= applied.fault.needs_leader();
                let stays = |change| change == MembershipChange::Transfer;
                if let FaultKind::Membership { change, .. } = applied.fault.kind {
                    self.conduct.member_changes += u64::from(applied.bit && !stays(change));
                }
            }
            Record::Undone(_) => {}
            Record::Crashed { node, status } | Record::Ended { node, status, .. }
                if status == Some(EndStatus::Breakpoint) =>
            {
                self.conduct.trapped.insert(node.to_string());
            }
            Record::Crashed { node, status } => {
                let status = status.map_or_else(|| NO_STATUS.to_owned(), |status| status.to_string());
                self.conduct.crashes.push((node.to_string(), status));
            }
            Record::Ended {
                node,
                status,
                reason,
                certain,
            } => {
                if !certain {
                    let how = status.map_or_else(String::new, |status| format!(" with {status}"));
                    let kind = match reason.as_str() {
                        Record::FSYNCS_HELD | Record::FILES_DAMAGED => DoubtKind::ExitAfterDiskFault,
                        _ => DoubtKind::SuspectExit,
                    };
                    let suspect = kind.because(format!(
                        "{node} exited{how} after {reason}, which may explain it; check its log for a crash"
                    ));
                    // The node may exit again after every restart, so report it once.
                    if !self.conduct.suspect.contains(&suspect) {
                        self.conduct.suspect.push(suspect);
                    }
                }
                self.conduct
                    .troubles
                    .push(Record::as_it_may(&node, status, &reason));
            }
            Record::Trouble { message } => self.conduct.troubles.push(message),
        }
    }

    fn note(&mut self, at: Nanos, note: Note) {
        match note {
            Note::Refused { why, no_leader, .. } => {
                self.conduct.leaderless += usize::from(no_leader || NO_LEADER.contains(&&*why));
            }
            Note::Standing(standing) => self.conduct.standings.push((at.0, standing)),
            Note::Begin {} | Note::Triggered { .. } | Note::Isolation(_) | Note::Measured(_) => {}
            Note::Assertion(_)
            | Note::Unreached { .. }
            | Note::DiskLoss(_)
            | Note::SnapshotTransfer { .. }
            | Note::Starved { .. } => {}
            Note::Exercise(_)
            | Note::TwoLeaders(_)
            | Note::Forbidden { .. }
            | Note::Incomplete { .. }
            | Note::Delayed { .. }
            | Note::Audit(_)
            | Note::Unrecovered { .. }
            | Note::Absent { .. }
            | Note::Bypassed { .. }
            | Note::Unresponsive { .. } => {}
            Note::Ready {} => {
                self.recovering.clear();
                self.changed(at);
            }
            Note::LoadOver { cut_short } => {
                self.conduct.cut_short = cut_short;
                self.conduct.load_end_ns = at.0;
                self.load_over = true;
            }
            Note::Step {
                scenario,
                round,
                step,
                failure,
                ..
            } => {
                let missed =
                    failure.map(|why| format!("scenario {scenario} ended in round {round} at {step}: {why}"));
                self.conduct.missed_step = self.conduct.missed_step.take().or(missed);
            }
            Note::Suspended { node } => drop(self.conduct.suspended.insert(node)),
            Note::Violated(violated) => self.conduct.violated = Some(violated),
            Note::CutShort { by } => self.conduct.cut_short = Some(by),
            Note::Healed { not_ready } => self.conduct.not_ready = not_ready,
            Note::Over { unread, replicas } => {
                self.conduct.unread = unread;
                self.conduct.replicas = replicas;
                self.conduct.end_ns = at.0;
                self.over = true;
            }
        }
    }

    /// Records the nodes' connectivity from `at` on.
    fn changed(&mut self, at: Nanos) {
        let Self {
            nodes,
            faults,
            recovering,
            reach,
            gone,
            ..
        } = self;
        let active = || faults.active().map(|fault| &fault.effect);
        let mut links = LinkMatrix::good(nodes);
        for effect in active() {
            effect.worsen(&mut links, Duration::ZERO);
        }
        let down = |node: &NodeId| {
            let mut effects = active().chain(recovering.iter());
            effects.any(|effect| effect.processes.contains_key(node))
        };
        let up = |node: usize| !down(&nodes[node]);
        reach.change(at, nodes.len(), up, |from, to| links.at(from, to).is_good());
        // For `gone`, ignore intermittent faults, which leave no time for a takeover.
        let steady = || active().filter(|effect| effect.rhythm.is_none());
        let mut links = LinkMatrix::good(nodes);
        steady().for_each(|effect| effect.worsen(&mut links, Duration::ZERO));
        let stands = |node: usize| {
            let changes = steady().filter_map(|effect| effect.processes.get(&nodes[node]));
            let mut changes = changes.filter(|change| {
                !matches!(
                    change,
                    ProcessChange::Restart { .. } | ProcessChange::CrashLoop { .. }
                )
            });
            changes.next().is_none()
        };
        gone.change(at, nodes.len(), stands, |from, to| !links.at(from, to).cut);
    }

    fn finish(mut self, history: &History) -> Conduct {
        let last = history
            .operations()
            .map(|operation| operation.completed_at().unwrap_or(operation.invoked_at()));
        let last = last
            .chain(history.nemesis_events().iter().map(|event| event.time))
            .max()
            .unwrap_or_default();
        if !self.over {
            self.conduct.end_ns = last.0;
            self.conduct
                .cut_short
                .get_or_insert_with(|| "the history has no end marker: was the runner killed?".to_owned());
        }
        if !self.load_over {
            self.conduct.load_end_ns = last.0;
        }
        let said_to_lead = |(_, standing): &(u64, Standing)| standing.role == Role::Leader;
        if self.led || self.conduct.standings.iter().any(said_to_lead) {
            self.conduct.leaderless = 0;
        }
        let faults = self.faults.intervals().iter();
        self.conduct.faults = faults.map(|fault| fault.record.clone()).collect();
        let struck = self.struck.unwrap_or_default();
        let load_end = Nanos(self.conduct.load_end_ns);
        let names: Vec<String> = self.nodes.iter().map(ToString::to_string).collect();
        self.conduct.served = names.iter().map(|name| (name.clone(), 0)).collect();
        let mut excuses = BTreeMap::<(&str, &str, &str), u64>::new();
        let mut wrote = BTreeSet::new();
        for operation in history.operations() {
            let is_answer =
                |error| error == "mismatch" || ordeal_model::is_unconfirmed_ack(operation.f(), error);
            let definite = operation.outcome() == Outcome::Ok || operation.error().is_some_and(is_answer);
            let phase = if operation.invoked_at() < load_end {
                LOAD
            } else {
                FINAL
            };
            if definite {
                // Operations before the first fault show nothing about fault tolerance.
                let counts = phase == LOAD && operation.invoked_at() >= struck;
                let by_f = self.conduct.done.entry(phase.to_owned()).or_default();
                *by_f.entry(operation.f().to_owned()).or_default() += 1;
                if counts {
                    let by_f = &mut self.conduct.done_struck;
                    *by_f.entry(operation.f().to_owned()).or_default() += 1;
                }
                let changed = operation.outcome() == Outcome::Ok && phase == LOAD && is_change(operation);
                if phase == LOAD {
                    if let Some(part) = part(operation) {
                        let (all, later) = self.conduct.parts.entry(part.to_owned()).or_default();
                        (*all, *later) = (*all + 1, *later + u64::from(counts));
                    }
                    let served = operation
                        .node()
                        .and_then(|node| self.conduct.served.get_mut(node));
                    served.into_iter().for_each(|served| *served += 1);
                }
                wrote.extend(operation.node().filter(|_| changed));
                self.conduct.changes += u64::from(changed);
                self.conduct.changes_struck += u64::from(changed && counts);
            } else if let Some(error) = operation.error() {
                *excuses.entry((phase, operation.f(), error)).or_default() += 1;
            }
        }
        for ((phase, f, error), count) in excuses {
            let of_phase = match phase {
                LOAD => &mut self.conduct.excuses,
                _ => &mut self.conduct.final_excuses,
            };
            let most = of_phase.entry(f.to_owned()).or_default();
            if count > most.1 {
                *most = (error.to_owned(), count);
            }
        }
        self.conduct.available = self.reach.availability(history, &names, load_end);
        let writers = |(_, name): &(usize, &String)| wrote.contains(name.as_str());
        let mut writers = names.iter().enumerate().filter(writers);
        if let (Some((node, name)), None) = (writers.next(), writers.next()) {
            self.conduct.alone = Some((name.clone(), self.gone.longest_without(node, load_end)));
        }
        self.conduct
    }
}

/// When the final reads began. The last audit comes between the load and them.
pub(crate) fn final_reads_start(history: &History, conduct: &Conduct) -> Nanos {
    let audit = history.nemesis_events().iter().rfind(|it| &*it.f == "audit");
    Nanos(conduct.load_end_ns).max(audit.map_or(Nanos(0), |it| it.time))
}

#[cfg(test)]
mod tests {
    use super::*;
    use checker::history::{EventKind, Header, Process, ProcessId, Value};
    use serde_json::json;

    fn event(index: u64, process: Process, kind: EventKind, f: &'static str, value: Value) -> Event {
        let mut event = Event::new(index, Nanos(index * 10), ProcessId(0), kind, f, value);
        if let Process::Client(_) = process {
            event.key = Some("k0".into());
            event.node = Some("n1".into());
        }
        event.process = process;
        event
    }

    fn history(events: Vec<(Process, EventKind, &'static str, Value)>) -> History {
        let header = Header {
            nodes: vec!["n1".into(), "n2".into(), "n3".into()],
            ..Header::for_model("kv")
        };
        let events = events
            .into_iter()
            .zip(0..)
            .map(|((p, k, f, v), i)| event(i, p, k, f, v))
            .collect();
        History::from_events(header, events).expect("valid")
    }

    #[test]
    fn a_history_without_an_end_was_cut_short() {
        let conduct = Conduct::of(&history(Vec::new()));
        assert!(conduct.cut_short.expect("said").contains("no end"));
    }

    #[test]
    fn faults_phases_and_availability_are_read_from_the_history() {
        let client = Process::Client(ProcessId(0));
        let note = |note: Note| Value::from(serde_json::to_value(note).expect("plain data"));
        let applied = Value::from(json!({
            "event": "applied", "id": 1, "fault": {"fault": "kill", "target": "n1"}, "description": "n1",
            "effect": {"processes": {"n1": {"process": "kill"}}},
            "seen": [{"probe": "process", "node": "n1", "state": "dead", "asked": true, "status": null, "as_wanted": true}],
            "bit": true, "over": false,
        }));
        let undone = Value::from(json!({
            "event": "undone", "id": 1, "fault": {"fault": "kill", "target": "n1"}, "description": "n1",
            "seen": [], "healed": true,
        }));
        let nemesis = |f: &'static str, value: Value| (Process::Nemesis, EventKind::Info, f, value);
        let get = || (client, EventKind::Invoke, "get", Value::Nil);
        let conduct = Conduct::of(&history(vec![
            get(),
            (client, EventKind::Ok, "get", Value::Nil),
            nemesis("kill", note(Note::Begin {})),
            get(),
            nemesis("kill", applied),
            (client, EventKind::Fail, "get", Value::Nil),
            nemesis("kill", undone),
            nemesis("ready", note(Note::Ready {})),
            get(),
            (client, EventKind::Fail, "get", Value::Nil),
            nemesis("load-over", note(Note::LoadOver { cut_short: None })),
            get(),
            (client, EventKind::Ok, "get", Value::Nil),
            nemesis(
                "over",
                note(Note::Over {
                    unread: 1,
                    replicas: vec![],
                }),
            ),
        ]));
        let [fault] = &conduct.faults[..] else {
            panic!("{:?}", conduct.faults)
        };
        assert_eq!(
            (fault.from_ns, fault.to_ns, fault.bit, fault.healed),
            (20, Some(60), true, true)
        );
        assert_eq!(fault.seen, "n1 is dead");
        let count = |phase: &str| conduct.done.get(phase).and_then(|by_f| by_f.get("get")).copied();
        assert_eq!((count(LOAD), count(FINAL)), (Some(1), Some(1)));
        assert!(conduct.done_struck.is_empty(), "all of it before the kill");
        assert_eq!((conduct.unread, conduct.cut_short.as_deref()), (1, None));
        // The read during the kill does not count; the one that failed after it does.
        assert_eq!(conduct.available, Availability { owed: 2, kept: 1 });
    }

    #[test]
    fn faults_that_found_no_leader_matter_only_where_nobody_ever_led() {
        let refused = |why: &str, no_leader| Note::Refused {
            fault: FaultKind::Kill {
                target: nemesis::Target::Leader,
            }
            .into(),
            why: why.to_owned(),
            no_leader,
        };
        let leaderless = |notes: &[&Note]| {
            let events = notes.iter().map(|note| {
                let value = serde_json::to_value(note).expect("plain data");
                (Process::Nemesis, EventKind::Info, "kill", Value::from(value))
            });
            Conduct::of(&history(events.collect())).leaderless
        };
        let nobody = refused("in any words", true);
        assert_eq!(leaderless(&[&nobody, &nobody]), 2);
        assert_eq!(leaderless(&[&refused(NO_LEADER[0], false)]), 1);
        assert_eq!(leaderless(&[&refused("the disk is full", false)]), 0);
        let leads = Note::Standing(Standing {
            node: "n1".to_owned(),
            role: Role::Leader,
            term: None,
        });
        assert_eq!(leaderless(&[&leads, &nobody]), 0);
    }
}
