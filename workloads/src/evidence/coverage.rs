//! What a run put to the test, counted from its history.

use std::collections::BTreeMap;

use checker::history::{History, Nanos, Operation, Outcome, Value};
use nemesis::effect::{Effect, ProcessChange};
use nemesis::{FaultId, Record};
use serde::{Deserialize, Serialize};

use super::{LOAD, Note, Plan};
use crate::report::{count, percent};
use crate::system::{is_elsewhere, is_read};

/// How a note in a history's header starts if it is about a fault that the run leaves out.
pub(crate) const SKIPPED: &str = "skipped, not passed: ";
/// The fewest operations of a kind that a run needs, however slow the system is.
pub(crate) const FEWEST_OPERATIONS: u64 = 5;
/// What a run needs beside one fault of full length, in seconds.
const AROUND_A_FAULT_S: u64 = 10;

/// A fault isolated the node that the others depend on.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(crate) struct Isolation {
    /// Whether the fault was aimed at the leader.
    pub(crate) aimed: bool,
    pub(crate) lasted_ms: u64,
    /// When the others had taken over, from the start of the fault; none if they never did.
    pub(crate) failover_ms: Option<u64>,
    /// The longest that this run waits for a failover.
    pub(crate) limit_ms: u64,
}

/// The pace of the system, as the runner measured it.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(crate) struct Measurements {
    pub(crate) startup_ms: u64,
    /// The longest time from a heal to an acknowledged write.
    pub(crate) recovery_ms: Option<u64>,
    /// How long after the last heal errors are a finding.
    pub(crate) recovery_limit_ms: u64,
    /// The operations a second from which the minimums of the run's [`Plan`] were computed.
    pub(crate) planned_rate: u64,
}

/// `coverage` in `results.json`; `docs/results.md` describes the fields.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub(crate) struct Coverage {
    faults_applied: u64,
    faults_skipped: u64,
    skipped: Vec<String>,
    failovers: Option<u64>,
    never_failed_over: bool,
    restarts: u64,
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
    pub(super) measured: Option<Measurements>,
}

/// Whether an operation asks for a change of any kind, a removal included.
pub(crate) fn is_mutation(f: &str, input: &Value) -> bool {
    let reads = |step: &Value| step.as_list().and_then(<[Value]>::first).and_then(Value::as_str) == Some("r");
    match f {
        "txn" => !input.as_list().unwrap_or_default().iter().all(reads),
        f => !is_read(f),
    }
}

impl Coverage {
    pub(crate) fn of(history: &History) -> Self {
        let mut coverage = Self::default();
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

        let failovers = || coverage.isolations.iter().filter_map(|(_, it)| it.failover_ms);
        // Older histories do not record failovers.
        let recorded =
            coverage.measured.is_some() || !coverage.isolations.is_empty() || coverage.faults_applied == 0;
        (coverage.failovers, coverage.failover_ms) =
            (recorded.then(|| failovers().count() as u64), failovers().max());
        let reached_limit = (coverage.isolations.iter()).any(|(_, it)| it.lasted_ms >= it.limit_ms);
        coverage.never_failed_over = reached_limit && coverage.failover_ms.is_none();
        coverage.startup_ms = coverage.measured.map(|it| it.startup_ms);
        coverage.recovery_ms = coverage.measured.and_then(|it| it.recovery_ms);
        coverage.summary = coverage.sentences();
        coverage
    }

    /// Returns the disjoint intervals in which some fault was active, and when the first fault started or the load ended.
    fn count_faults(&mut self, history: &History) -> (Vec<(Nanos, Nanos)>, Option<Nanos>) {
        let mut active = BTreeMap::<FaultId, u64>::new();
        let (mut faulty, mut calm_until) = (Vec::new(), None);
        for event in history.nemesis_events() {
            let json = event.value.to_json();
            match (Record::deserialize(&json), Note::deserialize(&json)) {
                (Ok(Record::Applied(applied)), _) if applied.idle => {
                    self.skipped
                        .push(format!("{} (its nodes were already down)", applied.fault));
                }
                (Ok(Record::Applied(applied)), _) => {
                    self.faults_applied += 1;
                    if applied.over {
                        self.restarts += killed(&applied.effect);
                    } else if applied.bit {
                        faulty.extend(active.is_empty().then_some((event.time, Nanos(u64::MAX))));
                        active.insert(applied.id, killed(&applied.effect));
                    }
                }
                (Ok(Record::Undone(undone)), _) => {
                    let Some(killed) = active.remove(&undone.id) else {
                        continue;
                    };
                    self.restarts += if undone.healed { killed } else { 0 };
                    if let Some((_, end)) = faulty.last_mut().filter(|_| active.is_empty()) {
                        *end = event.time;
                    }
                }
                (_, Ok(Note::Refused { fault, why })) => self.skipped.push(format!("{fault} ({why})")),
                (_, Ok(Note::Isolation(isolation))) => self.isolations.push((event.time, isolation)),
                (_, Ok(Note::Measured(measured))) => self.measured = Some(measured),
                (_, Ok(Note::Begin {} | Note::LoadOver { .. })) => {
                    calm_until = calm_until.or(Some(event.time));
                }
                _ => {}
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
            if is_mutation(operation.f(), &operation.input()) {
                self.writes += 1;
                self.writes_acknowledged += u64::from(ok);
                self.writes_during_faults += u64::from(ok && during_a_fault(operation));
                self.writes_indeterminate += u64::from(info);
            }
            // A node that sends its clients to another does none of the work.
            let redirected = operation.error().is_some_and(is_elsewhere);
            if !redirected && operation.completed_at().is_some_and(|at| Some(at) <= calm_until) {
                calm += 1;
                calm_succeeded += u64::from(succeeded);
            }
        }
        // A system that fails most requests is not slow, and sustains no rate.
        let calm_until = calm_until.filter(|until| until.0 > 0 && calm_succeeded * 2 > calm);
        self.sustained_rate = calm_until.map(|until| (calm as f64 / until.as_seconds()).round());
    }

    /// The coverage for people, a line for each topic.
    pub(crate) fn summary(&self) -> &[String] {
        &self.summary
    }

    fn sentences(&self) -> Vec<String> {
        let share = |part, whole| format!("{} of {} ({})", count(part), count(whole), percent(part, whole));
        let mut faults = format!(
            "Faults: {} applied, {} skipped",
            self.faults_applied, self.faults_skipped
        );
        if !self.skipped.is_empty() {
            let names = self.skipped.iter().filter_map(|note| note.split(" (").next());
            faults += &format!(" ({})", names.collect::<Vec<_>>().join(", "));
        }
        let longest = self.isolations.iter().map(|(_, it)| it.lasted_ms).max();
        let failovers = match (self.failovers, self.failover_ms, longest) {
            (None, ..) => "not recorded".to_owned(),
            (Some(number), Some(slowest), _) => format!("{number} (the slowest took {})", seconds(slowest)),
            (_, None, Some(longest)) if self.never_failed_over => {
                format!(
                    "0 (the system never failed over, not even in {})",
                    seconds(longest)
                )
            }
            (_, None, Some(longest)) => {
                format!(
                    "0 (no node took over, but none had more than {} to do so)",
                    seconds(longest)
                )
            }
            (_, None, None) => "0".to_owned(),
        };
        vec![
            faults,
            format!("Failovers: {failovers}; node restarts: {}", self.restarts),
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

    /// What the run must do to count, given what it measured: a slow system owes fewer operations, and one that did not
    /// fail over at the limit owes no takeover.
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
        if self.failover_ms.is_some() || self.never_failed_over {
            return None;
        }
        let aimed = || self.isolations.iter().filter(|(_, it)| it.aimed);
        let (ended, first) = aimed().next()?;
        let started_ms = (ended.0 / 1_000_000).saturating_sub(first.lasted_ms);
        Some(format!(
            "no failover was seen: the faults aimed at the leader lasted at most {}, and a failover may take {limit}. \
             Omit --time-limit or give at least {}s; under --ops the load must last as long, and a --plan needs such a \
             fault of {limit}",
            seconds(aimed().map(|(_, it)| it.lasted_ms).max()?),
            (started_ms + first.limit_ms).div_ceil(1000) + AROUND_A_FAULT_S,
            limit = seconds(first.limit_ms),
        ))
    }
}

/// How many nodes a fault kills, and so restarts when it ends.
fn killed(effect: &Effect) -> u64 {
    let is_kill = |change: &&ProcessChange| match change {
        ProcessChange::Pause => false,
        // The later nodes of a rolling restart may never have their turn.
        ProcessChange::Restart { after } => after.0.is_zero(),
        _ => true,
    };
    effect.processes.values().filter(is_kill).count() as u64
}

pub(super) fn seconds(millis: u64) -> String {
    format!("{:.1} s", millis as f64 / 1e3)
}
