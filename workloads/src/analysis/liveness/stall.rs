//! Finds stalls that no audit has examined: a node that serves no final read, and any stall of a run without an audit.
//!
//! A stall is a finding only if the requests that fail at its end are of a kind that succeeded earlier. Otherwise a
//! mistake in the system file would look like a stall. Time in which the runner itself was starved does not count.

use std::collections::{BTreeMap, BTreeSet};

use checker::history::{History, Nanos, Operation, Outcome};

use super::{error_kind, first_fault, notes, starved_ms};
use crate::analysis::coverage::Coverage;
use crate::analysis::events::{Measurements, Note};
use crate::analysis::incident::{Incident, is_write, last_write, node_of};
use crate::analysis::numbers::seconds;
use crate::analysis::operations::has_result;
use crate::analysis::summary::Conduct;
use crate::finding::IncidentKind;
use crate::system::{ErrorCode, is_elsewhere, is_reply, is_unconfirmed_ack};

/// The shortest stall at the end of the load that makes a run inconclusive, in milliseconds.
const SHORTEST_STALL_MS: u64 = 10_000;
/// Such a stall must also last at least this multiple of the slowest recovery.
const STALL_FACTOR: u64 = 3;
/// A key is unserved if this many of its last requests were.
const UNSERVED: usize = 5;
/// The stall of a shard lasts until the end if one of its requests is among this many last ones.
const LAST_REQUESTS: usize = 50;

/// A time without progress that lasts until the history ends.
struct Stall<'a> {
    since: Nanos,
    /// The last request that failed.
    last: Operation<'a>,
    /// The time from `since` to that request, without the time in which the runner was starved.
    counted_ms: u64,
}

/// A run whose faults were all healed.
pub(super) struct Healed<'a> {
    history: &'a History,
    /// When the last fault was healed.
    at: Nanos,
    measured: Measurements,
    first_fault: Nanos,
}

/// Whether the system answered as it should, even if that changed nothing.
fn is_served(operation: Operation<'_>) -> bool {
    let is_answer = |error| {
        matches!(
            ErrorCode::of(error),
            Some(ErrorCode::InVain | ErrorCode::Compacted)
        ) || is_unconfirmed_ack(operation.f(), error)
    };
    has_result(operation) || operation.error().is_some_and(is_answer)
}

/// Whether nodes redirect writes, and take turns to acknowledge them far more often than a leader changes.
fn is_sharded(history: &History) -> bool {
    let writes = || history.operations().filter(|it| is_write(*it));
    let owners = Vec::from_iter(writes().filter(|it| it.outcome() == Outcome::Ok).map(node_of));
    let turns = |few: &[&str]| few.windows(2).filter(|pair| pair[0] != pair[1]).count();
    owners.chunks(30).any(|few| turns(few) >= 10) && writes().any(|it| it.error().is_some_and(is_elsewhere))
}

impl<'a> Healed<'a> {
    /// None unless there were faults, all are healed, and the system has acknowledged a write.
    pub(super) fn of(history: &'a History, conduct: &Conduct, coverage: &Coverage) -> Option<Self> {
        let applied = conduct.faults.iter().filter(|fault| fault.applied);
        let ends: Option<Vec<u64>> = applied
            .map(|fault| fault.to_ns.filter(|_| fault.healed))
            .collect();
        last_write(history, Nanos(u64::MAX))?;
        Some(Self {
            history,
            at: Nanos(ends?.into_iter().max()?),
            measured: coverage.measured?,
            first_fault: first_fault(conduct),
        })
    }

    /// The stall at the end of `operations`, if any. It starts at the last heal or at the last operation that made
    /// `progress`, whichever is later. There is a stall only if an operation has failed since then.
    fn stall(
        &self,
        operations: &[Operation<'a>],
        progress: impl Fn(Operation<'_>) -> bool,
    ) -> Option<Stall<'a>> {
        let served = operations.iter().filter(|operation| progress(**operation));
        let worked: BTreeSet<&str> = served.clone().map(|operation| operation.f()).collect();
        let since = served
            .filter_map(|operation| operation.completed_at())
            .max()?
            .max(self.at);
        let last = *operations.iter().rfind(|operation| {
            operation.invoked_at() > since && !is_served(**operation) && worked.contains(operation.f())
        })?;
        Some(Stall {
            since,
            last,
            counted_ms: self.counted_ms(since, last.invoked_at()),
        })
    }

    /// The milliseconds from `since` to `until`, minus the periods in which the runner was starved of CPU time.
    fn counted_ms(&self, since: Nanos, until: Nanos) -> u64 {
        (until.0.saturating_sub(since.0) / 1_000_000)
            .saturating_sub(starved_ms(self.history, since..Nanos(u64::MAX)))
    }

    fn stalled_writes(&self) -> Option<Stall<'a>> {
        let writes: Vec<_> = self
            .history
            .operations()
            .filter(|operation| is_write(*operation))
            .collect();
        self.stall(&writes, |write| write.outcome() == Outcome::Ok)
    }

    fn is_overdue(&self, stall: &Stall<'_>) -> bool {
        stall.counted_ms >= self.measured.recovery_limit_ms
    }

    /// Whether some node gave the same response before the first fault, as a standby does.
    fn is_usual(&self, stall: &Stall<'_>) -> bool {
        let kind = stall.last.error().filter(|it| is_reply(it)).map(error_kind);
        let mut early = self
            .history
            .operations()
            .take_while(|it| it.invoked_at() < self.first_fault);
        kind.is_some()
            && early
                .any(|it| it.completed_at() < Some(self.first_fault) && it.error().map(error_kind) == kind)
    }

    /// The finding, if no node has acknowledged a write within the recovery limit.
    pub(super) fn stalled_cluster(&self) -> Option<Incident> {
        let stall = self.stalled_writes().filter(|stall| self.is_overdue(stall))?;
        Some(self.incident(&stall, None, "no node acknowledged a write"))
    }

    /// The finding, if some nodes have served no request within the recovery limit. That includes the final reads,
    /// which start at `load_end`. If the run `is_audited`, enough nodes serve, so the others may be standbys.
    pub(super) fn stalled_nodes(&self, load_end: Nanos, is_audited: bool) -> Option<Incident> {
        let mut by_node: BTreeMap<&str, Vec<Operation<'a>>> = BTreeMap::new();
        for operation in self.history.operations() {
            by_node.entry(node_of(operation)).or_default().push(operation);
        }
        let is_final = |operation: &Operation<'_>| operation.invoked_at() > load_end.max(self.at);
        // A redirect counts as progress, provided that some node serves requests.
        let has_server = self.history.operations().filter(is_final).any(is_served);
        let progress = |operation: Operation<'_>| {
            is_served(operation) || has_server && operation.error().is_some_and(is_elsewhere)
        };
        let all: Vec<_> = self.history.operations().collect();
        let is_long =
            |stall: &Stall<'_>| self.is_overdue(stall) && !(is_audited && has_server && self.is_usual(stall));
        if !has_server {
            return Some(self.incident(
                &self.stall(&all, progress).filter(is_long)?,
                None,
                "no node served a request",
            ));
        }
        by_node.retain(|_, operations| {
            !operations
                .iter()
                .filter(|it| is_final(it))
                .any(|it| progress(*it))
        });
        let stalls = by_node
            .iter()
            .filter_map(|(node, operations)| Some((*node, self.stall(operations, progress)?)));
        let (nodes, stalls): (Vec<&str>, Vec<_>) = stalls.filter(|(_, stall)| is_long(stall)).unzip();
        let names = nodes.join(", ");
        let incident = self.incident(
            stalls.first()?,
            Some(&names),
            &format!("{names} served no request"),
        );
        Some(incident.with_stuck(nodes))
    }

    /// The finding for a stall of these `nodes`, or else of the whole system.
    fn incident(&self, stall: &Stall<'_>, nodes: Option<&str>, what: &str) -> Incident {
        let (node, f) = (node_of(stall.last), stall.last.f());
        let failure = match stall.last.error() {
            Some(error) if is_reply(error) => format!("{node} returned an error to a {f}: {error}"),
            error => format!("a {f} at {node} failed: {}", error.unwrap_or("no response")),
        };
        let at = stall.last.completed_at().unwrap_or(stall.last.invoked_at());
        let outage = format!(
            "{what} for {}, with every fault healed (the slowest start or recovery took {})",
            seconds(stall.counted_ms),
            seconds(self.slowest_ms()),
        );
        let sentence = format!("the system worked before, but {outage}; {failure}");
        let mut facts = Vec::from_iter(last_write(self.history, at).filter(|_| nodes.is_none()));
        if nodes.is_some() && stall.since > self.at {
            facts.push((stall.since, format!("{node} served its last request")));
        }
        facts.extend([
            (self.at, "the last fault was healed".to_owned()),
            (at, failure),
            (at, outage),
        ]);
        facts.sort_by_key(|(at, _)| *at);
        let headline = match nodes {
            Some(nodes) => format!("No recovery of {nodes} after the faults were healed"),
            None => "No recovery after the faults were healed".to_owned(),
        };
        Incident::new(IncidentKind::NoRecovery, headline, sentence, facts)
    }

    fn slowest_ms(&self) -> u64 {
        self.measured
            .recovery_ms
            .unwrap_or(0)
            .max(self.measured.startup_ms)
    }

    /// The shortest stall that makes a run inconclusive.
    fn doubtful_ms(&self) -> u64 {
        SHORTEST_STALL_MS
            .max(self.slowest_ms() * STALL_FACTOR)
            .min(self.measured.recovery_limit_ms)
    }

    /// The doubt, if no node serves the `writes`, or else the reads, of some keys. Other shards hide that from the
    /// rules for the cluster, and redirects from those for a node.
    pub(super) fn stalled_shard(&self, writes: bool) -> Option<String> {
        let history = Some(self.history).filter(|it| is_sharded(it))?;
        let is_wanted = |it: &Operation<'a>| is_write(*it) == writes && it.invoked_at() > self.at;
        let requests = Vec::from_iter(history.operations().filter(is_wanted));
        let mut by_key: BTreeMap<String, Vec<Operation<'a>>> = BTreeMap::new();
        for (key, request) in requests.iter().filter_map(|it| Some((it.key()?, *it))) {
            let unserved = by_key.entry(key.to_string()).or_default();
            // Any other failure may be the right answer, as for a lock that is taken.
            let is_refused = request.outcome() == Outcome::Info
                || request.f() == "set"
                || request.error().is_some_and(is_elsewhere);
            if is_refused && !is_served(request) {
                unserved.push(request);
            } else if request.error() != Some("mismatch") {
                unserved.clear();
            }
        }
        let unserved = by_key.values().filter(|it| it.len() >= UNSERVED);
        let mut stalls = Vec::from_iter(unserved.map(|it| (it[0].invoked_at(), it[it.len() - 1])));
        stalls.sort_by_key(|(_, last)| last.invoked_at());
        let (mut since, last) = stalls.pop()?;
        // Keys are replaced, so join the stalls that overlap.
        while let Some((start, _)) = stalls.pop().filter(|(_, end)| end.invoked_at() >= since) {
            since = since.min(start);
        }
        let lasted_ms = (last.invoked_at().0 - since.0) / 1_000_000;
        let end = requests[requests.len().saturating_sub(LAST_REQUESTS)].invoked_at();
        (last.invoked_at() >= end && lasted_ms >= self.doubtful_ms()).then_some(format!(
            "a shard seems stuck: no {} of some keys succeeded in the last {}, with every fault healed; a {} of {} at {} failed: {}",
            if writes { "write" } else { "read" },
            seconds(lasted_ms),
            last.f(),
            last.key()?,
            node_of(last),
            last.error().unwrap_or("no response"),
        ))
    }

    pub(super) fn doubt(&self, excuse: Option<&str>) -> Option<String> {
        let stall = self.stalled_writes()?;
        let lasted_ms = (stall.last.invoked_at().0 - stall.since.0) / 1_000_000;
        if lasted_ms < self.doubtful_ms() {
            return None;
        }
        Some(format!(
            "no write was acknowledged in the last {} of the load, with every fault healed; {}",
            seconds(lasted_ms),
            self.why_no_finding(excuse, lasted_ms - stall.counted_ms, "writes")
        ))
    }

    /// Returns why the run is inconclusive, if the runner stopped waiting for a function that was still failing. If a
    /// signal stopped the run (`is_stopped`), a failure that had lasted only briefly is ignored.
    pub(super) fn unrecovered(&self, excuse: Option<&str>, is_stopped: bool) -> Option<String> {
        notes(self.history).find_map(|(at, note)| {
            let Note::Unrecovered {
                node,
                function,
                lasted_ms,
            } = note
            else {
                return None;
            };
            if is_stopped && lasted_ms < self.doubtful_ms() {
                return None;
            }
            let counted_ms = self.counted_ms(Nanos(at.0.saturating_sub(lasted_ms * 1_000_000)), at);
            // The history names only the last node of a chain of redirects, so it may show less than the runner saw.
            let why = match excuse.is_none() && counted_ms >= self.measured.recovery_limit_ms {
                true => "the history does not prove that the store is stuck, so check those requests in the report".to_owned(),
                false => self.why_no_finding(excuse, lasted_ms.saturating_sub(counted_ms), "such requests"),
            };
            Some(format!(
                "no {function} succeeded at {node} in the last {} of the load, with every fault healed; {why}",
                seconds(lasted_ms)
            ))
        })
    }

    /// Explains why a stall makes the run inconclusive rather than invalid. `what` names the stalled requests.
    fn why_no_finding(&self, excuse: Option<&str>, starved_ms: u64, what: &str) -> String {
        match excuse {
            Some(excuse) => format!("that is no finding, because {excuse}"),
            None if starved_ms > 0 => format!(
                "this machine was overloaded for {} of that time, so repeat the run on an idle one",
                seconds(starved_ms)
            ),
            None => format!(
                "the run would be invalid if {what} still failed after {}",
                seconds(self.measured.recovery_limit_ms)
            ),
        }
    }
}
