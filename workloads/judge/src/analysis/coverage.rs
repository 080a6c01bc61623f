//! Coverage: what a run tested, counted from its history.

use std::collections::{BTreeMap, BTreeSet};

use checker::history::{History, Nanos, Operation, Outcome};
use ordeal_model::{Doubt, DoubtKind, Situation, Situations, is_elsewhere};
use serde::Serialize;

use super::events::{Entry, Isolation, Measurements, Note};
use super::failovers::Ownership;
use super::faults::{FaultLog, Interval};
use super::numbers::{count, seconds};
use super::operations::{has_result, mutates};
use super::restarts::restarts;
use super::situations::reached;
use super::timeline::{Injection, injections};
use super::{LOAD, Plan};
use crate::analysis::disk_losses;

/// The prefix of a header note about a fault that the run skips.
pub const SKIPPED: &str = "skipped, not passed: ";
/// Parts of the reasons for which a fault cannot apply to a system. The summary does not list such faults as skipped.
const INAPPLICABLE: [&str; 5] = [
    "nodes, and the cluster has 1)",
    "has no [leader]",
    "does not use {data}",
    "excluded by [scope]",
    "`durability` allows",
];
/// The field of a history's header that maps each dependency to its nodes.
pub const DEPENDENCIES: &str = "dependencies";
/// The fewest operations of a kind that a run needs, however slow the system is.
pub const FEWEST_OPERATIONS: u64 = 5;
/// How long an election may outlast the fault that started it, in nanoseconds.
const ELECTION_NS: u64 = 3_000_000_000;
/// The seconds that a run needs besides one fault of the maximum length. Used to suggest a longer time limit.
const AROUND_A_FAULT_S: u64 = 10;

/// `coverage` in `results.json`; `docs/reference/results-keys.md` describes the fields.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Coverage {
    faults_applied: u64,
    faults_skipped: u64,
    skipped: Vec<String>,
    /// How many of those, from the first, the header names.
    #[serde(skip)]
    left_out: usize,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub never_faulted: Vec<String>,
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
    #[serde(skip)]
    pub situations: Situations,
    /// Whether the nodes were asked for a leader.
    #[serde(skip)]
    has_leader: bool,
    #[serde(skip)]
    is_single_node: bool,
    #[serde(skip)]
    pub(crate) measured: Option<Measurements>,
}

/// The faults in these notes about skipped ones, without those that do not apply to the system.
fn names_of(notes: &[String]) -> Vec<&str> {
    let notes = (notes.iter()).filter(|note| !INAPPLICABLE.iter().any(|why| note.contains(why)));
    Vec::from_iter(BTreeSet::from_iter(
        notes.filter_map(|note| note.split(" (").next()),
    ))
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
    pub fn of(history: &History) -> Self {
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
        coverage.left_out = coverage.skipped.len();
        let (faulty, calm_until) = coverage.count_faults(history);
        coverage.count_operations(history, &faulty, calm_until);
        coverage.faults_skipped = coverage.skipped.len() as u64;

        // Older histories do not record failovers.
        let recorded =
            coverage.measured.is_some() || !coverage.isolations.is_empty() || coverage.faults_applied == 0;
        coverage.failovers = coverage.failovers.filter(|_| recorded);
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

    /// The duration of each failover.
    fn failovers_ms(&self, ownership: &Ownership<'_>, faults: &[Injection]) -> Vec<u64> {
        let found = faults.iter().enumerate().filter_map(|(place, fault)| {
            let next = faults.get(place + 1).map_or(u64::MAX, |next| next.record.from_ns);
            let end = fault.record.to_ns.unwrap_or(u64::MAX);
            let until = match fault.deletes_pods {
                true => next,
                false if ownership.is_sharded && fault.removes_nodes() => {
                    next.clamp(end, end.saturating_add(ELECTION_NS))
                }
                false => return None,
            };
            ownership.failover_ms(fault, until)
        });
        let measured = self.isolations.iter().filter_map(|(_, it)| it.failover_ms);
        found.chain(measured.filter(|_| !ownership.is_sharded)).collect()
    }

    /// Counts the faults. Returns the disjoint intervals in which some fault was active, and the end of the initial
    /// fault-free period: the start of the first fault, or else the end of the load.
    fn count_faults(&mut self, history: &History) -> (Vec<(Nanos, Nanos)>, Option<Nanos>) {
        let (mut log, mut calm_until) = (FaultLog::default(), None);
        let (mut ready, mut standings, mut two_leaders) = (Vec::new(), Vec::new(), None);
        for event in history.nemesis_events() {
            let entry = Entry::of(event);
            log.read(event.time, &entry);
            match entry {
                Entry::Note(Note::Isolation(isolation)) => self.isolations.push((event.time, isolation)),
                Entry::Note(Note::Measured(measured)) => self.measured = Some(measured),
                Entry::Note(Note::TwoLeaders(rivals)) => two_leaders = rivals.note(),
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
        let effective = injections(history, &log);
        let first_fault = Nanos(effective.first().map_or(u64::MAX, |it| it.record.from_ns));
        let ownership = Ownership::of(history, &standings, first_fault);
        let timed = self.failovers_ms(&ownership, &effective);
        // Without one failover that a fault forced, a change of leader is luck, which a replay must not be required to have.
        let failovers = match timed.len() {
            0 => 0,
            timed => timed.max(ownership.leader_changes()),
        };
        self.situations = reached(history, &effective, failovers);
        (self.failovers, self.failover_ms) = (Some(failovers as u64), timed.into_iter().max());
        self.summary = log.stop_summary(&history.header().nodes);
        self.summary.extend(two_leaders.filter(|_| !ownership.is_sharded));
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
            let succeeded = has_result(operation);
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

    /// The faults that apply to the system, and that the run left out from its start.
    pub fn unavailable_faults(&self) -> Vec<&str> {
        names_of(&self.skipped[..self.left_out])
    }

    /// A human-readable summary, one line per topic.
    pub fn summary(&self) -> &[String] {
        &self.summary
    }

    /// A line of the situations that the run reached and missed, and one of its functions' results.
    fn sentences(&self) -> Vec<String> {
        let (mut reached, mut results) = (Vec::new(), BTreeMap::<&str, Vec<String>>::new());
        for (situation, times) in &self.situations {
            let times = count(*times);
            match (situation, self.failover_ms) {
                (Situation::Result { f, kind }, _) => {
                    results
                        .entry(f.as_str())
                        .or_default()
                        .push(format!("{times} {kind}"));
                }
                (Situation::Fault(family), _) => reached.push(format!("{family} ({times})")),
                (Situation::Failover, Some(slowest)) => {
                    reached.push(format!("failover ({times}, within {})", seconds(slowest)));
                }
                _ => reached.push(format!("{situation} ({times})")),
            }
        }
        let mut missed = Vec::from_iter(self.missed_failover());
        if !self.situations.contains_key(&Situation::Overlap) {
            missed.push("overlap (no race on a key was tested)".to_owned());
        }
        let skipped = names_of(&self.skipped);
        let results = results
            .iter()
            .map(|(f, kinds)| format!("{f} ({})", kinds.join(", ")));
        let listed = |label: &str, list: Vec<String>| {
            (!list.is_empty()).then(|| format!("{label}: {}", list.join(", ")))
        };
        let first = [
            listed("Reached", reached),
            listed("Not reached", missed),
            listed("Skipped", skipped.into_iter().map(str::to_owned).collect()),
            listed("Never faulted", self.never_faulted.clone()),
        ];
        let mut lines = vec![Vec::from_iter(first.into_iter().flatten()).join(". ")];
        lines.extend(listed("Results", results.collect()));
        lines
    }

    /// Says that there was no failover, and why, if the system is one that could have had one.
    fn missed_failover(&self) -> Option<String> {
        let can_fail_over =
            self.has_leader || self.never_failed_over || self.isolations.iter().any(|(_, it)| it.aimed);
        if self.is_single_node || !can_fail_over || self.failovers != Some(0) {
            return None;
        }
        let gone = if self.has_leader {
            "the leader"
        } else {
            "the isolated node"
        };
        Some(
            match self
                .isolations
                .iter()
                .map(|(_, it)| it.lasted_ms)
                .max()
                .map(seconds)
            {
                Some(longest) if self.never_failed_over => {
                    format!("failover (the system never failed over, even after {longest})")
                }
                Some(longest) => format!("failover ({gone} was never gone for more than {longest})"),
                None => "failover".to_owned(),
            },
        )
    }

    /// Adjusts the plan to the measurements: a slow system needs fewer operations. One that never failed
    /// over has its own doubt.
    pub fn adjust(&self, plan: &Plan) -> Plan {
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

    /// Why the run is inconclusive, if it waited for a failover and saw none.
    pub fn doubt(&self, plan: &Plan) -> Option<Doubt> {
        if self.failover_ms.is_some() || self.never_failed_over && !plan.fails_over {
            return None;
        }
        if self.never_failed_over {
            return Some(DoubtKind::NeverFailedOver.because(format!(
                "no node took over from an isolated one within {}. If none should, add `failover = false` to [scope]; \
                 if a failover takes longer, raise the second value of --fault-duration",
                seconds(self.isolations.iter().map(|(_, it)| it.lasted_ms).max()?)
            )));
        }
        let aimed = || self.isolations.iter().filter(|(_, it)| it.aimed);
        let (ended, first) = aimed().next()?;
        let started_ms = (ended.0 / 1_000_000).saturating_sub(first.lasted_ms);
        let fault = if self.has_leader { "leader fault" } else { "fault" };
        Some(DoubtKind::SituationMissed.because(format!(
            "no failover was seen: {fault}s lasted at most {}, and a failover may take {limit}. Omit --time-limit \
             or give at least {}s. With --ops the load must last that long; a --plan needs a {fault} of {limit}",
            seconds(aimed().map(|(_, it)| it.lasted_ms).max()?),
            (started_ms + first.limit_ms).div_ceil(1000) + AROUND_A_FAULT_S,
            limit = seconds(first.limit_ms),
        )))
    }
}

#[cfg(test)]
mod tests;
