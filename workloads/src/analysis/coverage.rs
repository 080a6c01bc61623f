//! Coverage: what a run tested, counted from its history.

use std::collections::BTreeSet;

use checker::history::{History, Nanos, Operation, Outcome, Value};
use serde::Serialize;

use super::events::{Entry, Isolation, Measurements, Note};
use super::faults::{FaultLog, Interval};
use super::lost_file::disk_losses;
use super::numbers::{count, percent, seconds};
use super::restarts::{pod_failovers, restarts};
use super::{LOAD, Plan};
use crate::record::notation::IS_WRITE;
use crate::system::{is_elsewhere, is_read};

/// The prefix of a header note about a fault that the run skips.
pub(crate) const SKIPPED: &str = "skipped, not passed: ";
/// Parts of the reasons for which a fault cannot apply to a system. The summary does not list such faults as skipped.
const INAPPLICABLE: [&str; 5] = [
    "nodes, and the cluster has 1)",
    "has no [leader]",
    "does not use {data}",
    "excluded by [scope]",
    "`durability` allows",
];
/// The field of a history's header that maps each dependency to its nodes.
pub(crate) const DEPENDENCIES: &str = "dependencies";
/// The fewest operations of a kind that a run needs, however slow the system is.
pub(crate) const FEWEST_OPERATIONS: u64 = 5;
/// The seconds that a run needs besides one fault of the maximum length. Used to suggest a longer time limit.
const AROUND_A_FAULT_S: u64 = 10;

/// `coverage` in `results.json`; `docs/formats.md` describes the fields.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub(crate) struct Coverage {
    faults_applied: u64,
    faults_skipped: u64,
    skipped: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) never_faulted: Vec<String>,
    failovers: Option<u64>,
    never_failed_over: bool,
    restarts: u64,
    restarts_while_starting: u64,
    operations: u64,
    succeeded: u64,
    indeterminate: u64,
    writes: u64,
    writes_acknowledged: u64,
    writes_during_faults: u64,
    writes_indeterminate: u64,
    startup_ms: Option<u64>,
    failover_ms: Option<u64>,
    recovery_ms: Option<u64>,
    sustained_rate: Option<f64>,
    summary: Vec<String>,
    #[serde(skip)]
    isolations: Vec<(Nanos, Isolation)>,
    /// How long each failover took that followed the deletion of a pod.
    #[serde(skip)]
    pod_failovers_ms: Vec<u64>,
    /// Whether the nodes were asked for a leader.
    #[serde(skip)]
    has_leader: bool,
    #[serde(skip)]
    is_single_node: bool,
    #[serde(skip)]
    pub(super) measured: Option<Measurements>,
}

/// Whether an operation asks for a change of any kind, a removal included.
pub(crate) fn is_mutation(f: &str, input: &Value) -> bool {
    let reads = |step: &Value| step.as_list().and_then(<[Value]>::first).and_then(Value::as_str) == Some("r");
    match f {
        "txn" => !input.as_list().unwrap_or_default().iter().all(reads),
        "receive" | "ack" | "drain" => false,
        f => !is_read(f),
    }
}

/// Like [`is_mutation`], for a recorded operation, which may be one of a user's own workload.
pub(super) fn mutates(operation: Operation<'_>) -> bool {
    let marked = operation.said(IS_WRITE).and_then(serde_json::Value::as_bool);
    marked.unwrap_or_else(|| is_mutation(operation.f(), &operation.input()))
}

/// The dependencies that no fault killed, paused or cut off.
fn never_faulted(history: &History, faults: &[Interval]) -> Vec<String> {
    let effects = faults
        .iter()
        .filter(|fault| fault.record.bit)
        .map(|fault| &fault.effect);
    let faulted: Vec<&str> = effects
        .flat_map(|effect| {
            // Partitioning a dependency cuts its links to every other node. So the target of a partition is the node
            // that the most cut links lead to.
            let cuts = || effect.links.iter().filter(|change| change.link.cut);
            let count = move |node: &nemesis::NodeId| cuts().filter(|change| change.to == *node).count();
            let most = cuts().map(|change| count(&change.to)).max();
            let isolated = cuts()
                .map(|change| &change.to)
                .filter(move |node| Some(count(node)) == most);
            effect
                .processes
                .keys()
                .chain(isolated)
                .map(nemesis::NodeId::as_str)
        })
        .collect();
    let is_spared = |nodes: &serde_json::Value| {
        let mut nodes = nodes
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(serde_json::Value::as_str);
        !nodes.any(|node| faulted.contains(&node))
    };
    let dependencies = history
        .header()
        .other
        .get(DEPENDENCIES)
        .and_then(serde_json::Value::as_object);
    let spared = dependencies
        .into_iter()
        .flatten()
        .filter(|(_, nodes)| is_spared(nodes));
    spared.map(|(name, _)| name.clone()).collect()
}

impl Coverage {
    pub(crate) fn of(history: &History) -> Self {
        let mut coverage = Self {
            is_single_node: history.header().nodes.len() == 1,
            ..Self::default()
        };
        let notes = history
            .header()
            .other
            .get("notes")
            .and_then(serde_json::Value::as_array);
        let left_out = notes
            .into_iter()
            .flatten()
            .filter_map(|note| note.as_str()?.strip_prefix(SKIPPED));
        coverage.skipped = left_out.map(str::to_owned).collect();
        let (faulty, calm_until) = coverage.count_faults(history);
        coverage.count_operations(history, &faulty, calm_until);
        coverage.faults_skipped = coverage.skipped.len() as u64;

        let failovers = || {
            coverage
                .takeovers_ms()
                .chain(coverage.pod_failovers_ms.iter().copied())
        };
        // Older histories do not record failovers.
        let recorded =
            coverage.measured.is_some() || !coverage.isolations.is_empty() || coverage.faults_applied == 0;
        (coverage.failovers, coverage.failover_ms) =
            (recorded.then(|| failovers().count() as u64), failovers().max());
        let reached_limit = (coverage.isolations.iter()).any(|(_, it)| it.lasted_ms >= it.limit_ms);
        coverage.never_failed_over = reached_limit && coverage.failover_ms.is_none();
        coverage.startup_ms = coverage.measured.map(|it| it.startup_ms);
        coverage.recovery_ms = coverage.measured.and_then(|it| it.recovery_ms);
        coverage.summary = [coverage.sentences(), std::mem::take(&mut coverage.summary)].concat();
        let unmodelled = disk_losses(history)
            .into_iter()
            .flat_map(|(_, loss)| loss.unmodelled);
        let lines = BTreeSet::from_iter(unmodelled).into_iter();
        coverage
            .summary
            .extend(lines.map(|sentence| format!("Disk: {sentence}")));
        coverage
    }

    /// The duration of each failover that followed the isolation of a node.
    fn takeovers_ms(&self) -> impl Iterator<Item = u64> {
        self.isolations
            .iter()
            .filter_map(|(_, isolation)| isolation.failover_ms)
    }

    /// Counts the faults. Returns the disjoint intervals in which some fault was active, and the end of the initial
    /// fault-free period: the start of the first fault, or else the end of the load.
    fn count_faults(&mut self, history: &History) -> (Vec<(Nanos, Nanos)>, Option<Nanos>) {
        let (mut log, mut calm_until) = (FaultLog::default(), None);
        let (mut ready, mut standings) = (Vec::new(), Vec::new());
        for event in history.nemesis_events() {
            let entry = Entry::of(event);
            log.read(event.time, &entry);
            match entry {
                Entry::Note(Note::Isolation(isolation)) => self.isolations.push((event.time, isolation)),
                Entry::Note(Note::Measured(measured)) => self.measured = Some(measured),
                Entry::Note(Note::Ready {}) => ready.push(event.time),
                Entry::Note(Note::Standing(standing)) => standings.push((event.time, standing)),
                Entry::Note(Note::Begin {} | Note::LoadOver { .. }) => {
                    calm_until = calm_until.or(Some(event.time));
                }
                _ => {}
            }
        }
        (self.restarts, self.restarts_while_starting) =
            restarts(history, log.intervals(), &ready, &standings);
        self.pod_failovers_ms = pod_failovers(log.intervals(), &standings);
        self.summary = log.stop_summary(&history.header().nodes);
        self.has_leader = !standings.is_empty();
        self.never_faulted = never_faulted(history, log.intervals());
        let mut faulty: Vec<(Nanos, Nanos)> = Vec::new();
        for fault in log.intervals() {
            let record = &fault.record;
            self.skipped.extend(fault.skipped.clone());
            self.faults_applied += u64::from(record.applied);
            if record.applied && record.bit && !fault.instant {
                let to = Nanos(record.to_ns.unwrap_or(u64::MAX));
                match faulty.last_mut() {
                    Some((_, end)) if fault.confirmed < *end => *end = to.max(*end),
                    _ => faulty.push((fault.confirmed, to)),
                }
            }
        }
        (faulty, calm_until)
    }

    fn count_operations(&mut self, history: &History, faulty: &[(Nanos, Nanos)], calm_until: Option<Nanos>) {
        let during_a_fault = |operation: Operation<'_>| {
            let after = faulty.partition_point(|(from, _)| *from <= operation.invoked_at());
            let end = faulty[..after].last().map(|(_, end)| *end);
            operation.completed_at() <= end
        };
        let (mut calm, mut calm_succeeded) = (0_u64, 0_u64);
        for operation in history.operations() {
            let (ok, info) = (
                operation.outcome() == Outcome::Ok,
                operation.outcome() == Outcome::Info,
            );
            let succeeded = ok || operation.error() == Some("mismatch");
            self.operations += 1;
            self.succeeded += u64::from(succeeded);
            self.indeterminate += u64::from(info);
            if mutates(operation) {
                self.writes += 1;
                self.writes_acknowledged += u64::from(ok);
                self.writes_during_faults += u64::from(ok && during_a_fault(operation));
                self.writes_indeterminate += u64::from(info);
            }
            // Redirects do not count toward the sustained rate.
            let redirected = operation.error().is_some_and(is_elsewhere);
            if !redirected && operation.completed_at().is_some_and(|at| Some(at) <= calm_until) {
                calm += 1;
                calm_succeeded += u64::from(succeeded);
            }
        }
        // Record a sustained rate only if most requests succeeded. Otherwise the system is failing, not slow.
        let calm_until = calm_until.filter(|until| until.0 > 0 && calm_succeeded * 2 > calm);
        self.sustained_rate = calm_until.map(|until| (calm as f64 / until.as_seconds()).round());
    }

    /// A human-readable summary, one line per topic.
    pub(crate) fn summary(&self) -> &[String] {
        &self.summary
    }

    fn sentences(&self) -> Vec<String> {
        let share = |part, whole| format!("{} of {} ({})", count(part), count(whole), percent(part, whole));
        let mut faults = format!("Faults: {} applied", self.faults_applied);
        let skipped = (self.skipped.iter()).filter(|note| !INAPPLICABLE.iter().any(|why| note.contains(why)));
        let names: Vec<&str> = skipped.filter_map(|note| note.split(" (").next()).collect();
        if !names.is_empty() {
            faults += &format!(", {} skipped ({})", names.len(), names.join(", "));
        }
        let longest = self.isolations.iter().map(|(_, it)| it.lasted_ms).max();
        let failovers = match (self.failovers, self.failover_ms, longest) {
            (None, ..) => "not recorded".to_owned(),
            (Some(number), Some(slowest), _) => format!("{number} (the slowest took {})", seconds(slowest)),
            (_, None, Some(longest)) if self.never_failed_over => {
                format!(
                    "0 (the system never failed over, even after {})",
                    seconds(longest)
                )
            }
            (_, None, Some(longest)) => {
                format!(
                    "0 (no node took over, but {} was never gone for more than {})",
                    if self.has_leader {
                        "the leader"
                    } else {
                        "the isolated node"
                    },
                    seconds(longest)
                )
            }
            (_, None, None) => "0".to_owned(),
        };
        let mut restarts = (self.restarts - self.restarts_while_starting).to_string();
        if self.restarts_while_starting > 0 {
            restarts += &format!(
                ", and {} more of nodes that were still starting",
                self.restarts_while_starting
            );
        }
        if !self.never_faulted.is_empty() {
            faults += &format!("; never faulted: {}", self.never_faulted.join(", "));
        }
        let can_fail_over = self.has_leader
            || self.failover_ms.is_some()
            || self.never_failed_over
            || self.isolations.iter().any(|(_, it)| it.aimed);
        vec![
            faults,
            if self.is_single_node || !can_fail_over {
                format!("Node restarts: {restarts}")
            } else {
                format!("Failovers: {failovers}; node restarts: {restarts}")
            },
            format!(
                "Writes: {} acknowledged, {} of them during faults; {} indeterminate",
                count(self.writes_acknowledged),
                count(self.writes_during_faults),
                share(self.writes_indeterminate, self.writes)
            ),
            format!(
                "Operations: {} succeeded, {} indeterminate",
                share(self.succeeded, self.operations),
                share(self.indeterminate, self.operations)
            ),
        ]
    }

    /// Adjusts the plan to the measurements: a slow system needs fewer operations, and no takeover is required of
    /// one that did not fail over within the limit.
    pub(crate) fn adjust(&self, plan: &Plan) -> Plan {
        let mut plan = plan.clone();
        plan.takes_over &= !self.never_failed_over;
        if let (Some(measured), Some(sustained)) = (self.measured, self.sustained_rate)
            && sustained < measured.planned_rate as f64 / 2.0
        {
            for minimum in plan.minimum.iter_mut().filter(|it| it.phase == LOAD) {
                let scaled = minimum.ok as f64 * sustained / measured.planned_rate as f64;
                minimum.ok = (scaled as u64).max(FEWEST_OPERATIONS);
            }
        }
        plan
    }

    /// Why the run is inconclusive, if its faults were too short for a failover.
    pub(crate) fn doubt(&self) -> Option<String> {
        if self.takeovers_ms().next().is_some() || self.never_failed_over {
            return None;
        }
        let aimed = || self.isolations.iter().filter(|(_, it)| it.aimed);
        let (ended, first) = aimed().next()?;
        let started_ms = (ended.0 / 1_000_000).saturating_sub(first.lasted_ms);
        let fault = if self.has_leader { "leader fault" } else { "fault" };
        Some(format!(
            "no failover was seen: {fault}s lasted at most {}, and a failover may take {limit}. Omit --time-limit \
             or give at least {}s. With --ops the load must last that long; a --plan needs a {fault} of {limit}",
            seconds(aimed().map(|(_, it)| it.lasted_ms).max()?),
            (started_ms + first.limit_ms).div_ceil(1000) + AROUND_A_FAULT_S,
            limit = seconds(first.limit_ms),
        ))
    }
}
