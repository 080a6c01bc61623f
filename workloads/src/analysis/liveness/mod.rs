//! Checks that a system makes progress again once every fault is healed.
//!
//! A stall is a finding only if the requests that fail at its end are of a kind that succeeded earlier. Otherwise a
//! mistake in the system file would look like a stall. Time in which the runner itself was starved does not count.

mod abandoned;
mod accesses;
mod calm;
mod cases;
mod declined;
mod declined_keys;
mod deliveries;
mod evidence;
mod frozen;
mod progress;
mod recorded;
mod refusals;
mod series;
mod shapes;
mod stuck;
mod uncontested;
#[cfg(test)]
mod workload_tests;

use std::collections::{BTreeMap, BTreeSet};

use checker::history::{History, Nanos, Operation, Outcome};

use super::coverage::Coverage;
use super::events::{Entry, Measurements, Note};
use super::faults::FaultRecord;
use super::incident::{Incident, is_write, last_write, node_of};
use super::numbers::seconds;
use super::summary::Conduct;
use crate::finding::IncidentKind;
use crate::system::{is_elsewhere, is_reply};

pub(crate) use accesses::accesses;
pub(crate) use evidence::{COMPOSITE, Evidence, Function, Missing, Reply, Request, error_kind, tracked_key};
pub(crate) use series::MANY_FAILURES;

/// Families of faults after which a correct system may refuse to serve until it is repaired.
pub(crate) const NEEDS_REPAIR: [&str; 5] = ["damage", "wipe", "bit-flip", "disk-full", "disk-error"];
/// A function must fail at least this many times to count as stuck, no matter how long it has been failing.
pub(crate) const FEWEST_FAILURES: u32 = 3;
/// The shortest stall at the end of the load that makes a run inconclusive, in milliseconds.
const SHORTEST_STALL_MS: u64 = 10_000;
/// Such a stall must also last at least this multiple of the slowest recovery.
const STALL_FACTOR: u64 = 3;
/// A key is unserved if this many of its last requests were.
const UNSERVED: usize = 5;
/// The stall of a shard lasts until the end if one of its requests is among this many last ones.
const LAST_REQUESTS: usize = 50;

/// What a run shows about recovery.
pub(crate) enum Liveness {
    /// The system recovered, or the run does not show whether it would.
    Unremarkable,
    /// The system was stalled at the end, but that does not make the run invalid.
    Doubtful {
        why: String,
        /// Whether the system is allowed to stay stalled, as opposed to having had too little time.
        is_excused: bool,
    },
    Violated(Box<Incident>),
}

/// A time without progress that lasts until the history ends.
struct Stall<'a> {
    since: Nanos,
    /// The last request that failed.
    last: Operation<'a>,
    /// The time from `since` to that request, without the time in which the runner was starved.
    counted_ms: u64,
}

/// A run whose faults were all healed.
struct Healed<'a> {
    history: &'a History,
    /// When the last fault was healed.
    at: Nanos,
    measured: Measurements,
    /// Each period in which the runner was starved: its end, and its length in milliseconds.
    starved: Vec<(Nanos, u64)>,
}

impl Liveness {
    pub(crate) fn of(history: &History, conduct: &Conduct, coverage: &Coverage) -> Self {
        let run = Healed::of(history, conduct, coverage);
        let needs_repair =
            |fault: &FaultRecord| fault.applied && NEEDS_REPAIR.contains(&fault.plain_family());
        let excuse = if conduct.faults.iter().any(needs_repair) {
            Some("a store may wait for repair after a fault of its disk")
        } else if !conduct.crashes.is_empty() || !conduct.suspect.is_empty() {
            Some("a node had exited")
        } else {
            coverage
                .measured
                .is_some_and(|it| it.no_recovery_promised)
                .then_some("`no_recovery` of [scope] covers one of the faults")
        };
        match (unresponsive(history), excuse) {
            (Some(incident), None) => return Self::Violated(incident.into()),
            (Some(incident), Some(excuse)) => {
                let why = format!(
                    "{}; that is no finding, because {excuse}",
                    incident.finding.sentence
                );
                return Self::Doubtful {
                    why,
                    is_excused: true,
                };
            }
            (None, _) => {}
        }
        let Some(run) = run else {
            return Self::Unremarkable;
        };
        let load_end = Nanos(conduct.load_end_ns);
        let incident = || {
            run.stalled_cluster()
                .or_else(|| run.stalled_nodes(load_end))
                .or_else(|| run.stuck_function(load_end))
        };
        match excuse.is_none().then(incident).flatten() {
            Some(mut incident) => {
                incident.identity = Some(run.signature(load_end).into());
                let absent = Vec::from_iter(notes(history).filter_map(|(_, note)| match note {
                    Note::Absent { node } => Some(node),
                    _ => None,
                }));
                Self::Violated(incident.with_stuck(absent.iter().map(String::as_str)).into())
            }
            None => (excuse.is_none().then(|| run.lasting_refusal(load_end)).flatten())
                .or_else(|| run.doubt(excuse))
                .or_else(|| run.unrecovered(excuse))
                .or_else(|| run.declined_function())
                .or_else(|| run.declined_keys())
                .or_else(|| run.abandoned_keys())
                .or_else(|| run.failing_case().filter(|_| excuse.is_none()))
                .or_else(|| run.stalled_shard(true))
                .or_else(|| run.stalled_shard(false))
                .or_else(|| run.refused_swaps().filter(|_| excuse.is_none()))
                .or_else(|| run.lack_of_progress().filter(|_| excuse.is_none()))
                .or_else(|| run.failing_shape().filter(|_| excuse.is_none()))
                .or_else(|| run.failing_fresh_keys().filter(|_| excuse.is_none()))
                .or_else(|| run.stopped_deliveries(load_end).filter(|_| excuse.is_none()))
                .map_or(Self::Unremarkable, |why| Self::Doubtful {
                    why,
                    is_excused: excuse.is_some(),
                }),
        }
    }
}

fn notes(history: &History) -> impl Iterator<Item = (Nanos, Note)> {
    let events = history.nemesis_events().iter();
    events.filter_map(|event| match Entry::of(event) {
        Entry::Note(note) => Some((event.time, note)),
        _ => None,
    })
}

/// The finding, if a node kept failing its liveness probe.
fn unresponsive(history: &History) -> Option<Incident> {
    notes(history).find_map(|(at, note)| {
        let Note::Unresponsive { node, lasted_ms, why } = note else {
            return None;
        };
        let since = Nanos(at.0.saturating_sub(lasted_ms * 1_000_000));
        let failure = format!(
            "the liveness probe of {node} failed for {} with no fault active ({why})",
            seconds(lasted_ms)
        );
        let facts = vec![
            (since, format!("{node} began to fail its liveness probe")),
            (at, failure.clone()),
        ];
        Some(
            Incident::new(
                IncidentKind::NoRecovery,
                format!("{node} runs, but has stopped working"),
                failure,
                facts,
            )
            .with_stuck([node.as_str()]),
        )
    })
}

/// Whether the system answered as it should, even if that changed nothing.
fn is_served(operation: Operation<'_>) -> bool {
    let is_answer = |error| {
        matches!(
            Reply::of_error(operation.f(), error, false),
            Reply::Success | Reply::Answer
        )
    };
    operation.outcome() == Outcome::Ok || operation.error().is_some_and(is_answer)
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
    fn of(history: &'a History, conduct: &Conduct, coverage: &Coverage) -> Option<Self> {
        let applied = conduct.faults.iter().filter(|fault| fault.applied);
        let ends: Option<Vec<u64>> = applied
            .map(|fault| fault.to_ns.filter(|_| fault.healed))
            .collect();
        last_write(history, Nanos(u64::MAX))?;
        let starved = notes(history).filter_map(|(at, note)| match note {
            Note::Starved { lasted_ms } => Some((at, lasted_ms)),
            _ => None,
        });
        Some(Self {
            history,
            at: Nanos(ends?.into_iter().max()?),
            measured: coverage.measured?,
            starved: starved.collect(),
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
        let starved = self.starved.iter().filter(|(end, _)| *end > since);
        (until.0.saturating_sub(since.0) / 1_000_000).saturating_sub(starved.map(|(_, ms)| ms).sum())
    }

    fn stalled_writes(&self) -> Option<Stall<'a>> {
        let writes: Vec<_> = self
            .history
            .operations()
            .filter(|operation| is_write(*operation))
            .collect();
        self.stall(&writes, |write| write.outcome() == Outcome::Ok)
    }

    /// Whether `stall` has lasted for the whole recovery limit, and its refusals cannot be correct. `is_partial` is
    /// true if other nodes still serve requests.
    fn is_stuck(&self, stall: &Stall<'_>, is_partial: bool) -> bool {
        stall.counted_ms >= self.measured.recovery_limit_ms
            && self
                .reason_to_refuse(stall.last, stall.since, is_partial)
                .is_none()
    }

    /// The finding, if no node has acknowledged a write within the recovery limit.
    fn stalled_cluster(&self) -> Option<Incident> {
        let stall = self
            .stalled_writes()
            .filter(|stall| self.is_stuck(stall, false))?;
        Some(self.incident(&stall, None, "no node acknowledged a write"))
    }

    /// The finding, if some nodes have served no request within the recovery limit. That includes the final reads,
    /// which start at `load_end`.
    fn stalled_nodes(&self, load_end: Nanos) -> Option<Incident> {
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
        let is_long = |stall: &Stall<'_>| self.is_stuck(stall, has_server);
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
    fn stalled_shard(&self, writes: bool) -> Option<String> {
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

    fn doubt(&self, excuse: Option<&str>) -> Option<String> {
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

    /// Why the run is inconclusive, if the runner stopped waiting for a function that was still failing.
    fn unrecovered(&self, excuse: Option<&str>) -> Option<String> {
        notes(self.history).find_map(|(at, note)| {
            let Note::Unrecovered {
                node,
                function,
                lasted_ms,
            } = note
            else {
                return None;
            };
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

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::analysis::made_up::{history, nemesis, operation};

    /// Second, node, function, and the error unless it succeeded. The function may include a key, as in "get other".
    /// The default key is the node's name. `own` is a write of a user's own workload. Every write stores 1. `swap` is a
    /// cas that expects 1, `guess` one that expects 2, and `create` one that expects no value.
    type Did = (u64, &'static str, &'static str, Option<&'static str>);

    const SERVED: [Did; 4] = [
        (1, "n1", "set", None),
        (1, "n2", "set", None),
        (1, "n1", "get", None),
        (1, "n2", "get", None),
    ];
    /// The only response that is not immediate. It takes two seconds.
    const SLOW_CONFLICT: &str = "412 slow conflict";
    const NO_RECOVERY: &str = "No recovery after the faults were healed";

    /// A run with a fault from second 2 to 3 and a recovery limit of 60 s.
    fn history_of(fault: &Value, notes: &[(u64, Value)], operations: &[Did]) -> History {
        let mut events = vec![
            nemesis(
                2,
                &json!({"event": "applied", "id": 1, "fault": fault, "description": "", "effect": {}, "seen": [], "bit": true, "over": false}),
            ),
            nemesis(
                3,
                &json!({"event": "undone", "id": 1, "fault": fault, "description": "", "seen": [], "healed": true}),
            ),
            nemesis(3, &measured()),
        ];
        events.extend(notes.iter().map(|(at, note)| nemesis(*at, note)));
        for (process, &(at, node, f, error)) in operations.iter().enumerate() {
            let (f, key) = f.split_once(' ').unwrap_or((f, node));
            let mut fields = json!({"process": process, "f": f, "key": key, "value": 1, "node": node});
            if matches!(f, "swap" | "guess" | "create") {
                fields["f"] = "cas".into();
                fields["value"] = json!([(f != "create").then_some(1 + u8::from(f == "guess")), 1]);
            }
            if f == "own" {
                fields[crate::record::notation::IS_WRITE] = true.into();
            }
            let end = match error {
                None => json!({"type": "ok"}),
                Some("timeout") => json!({"type": "info", "error": error}),
                Some(_) => json!({"type": "fail", "error": error}),
            };
            let takes = if error == Some(SLOW_CONFLICT) { 2 } else { 0 };
            events.extend(operation(at, at + takes, &fields, &end));
        }
        history(&json!({}), events)
    }

    /// Analyzes the run that [`history_of`] builds. Returns the finding's headline, "doubt" if the run is inconclusive,
    /// or else "".
    fn check(fault: &Value, notes: &[(u64, Value)], operations: &[Did]) -> String {
        let history = history_of(fault, notes, operations);
        match Liveness::of(&history, &Conduct::of(&history), &Coverage::of(&history)) {
            Liveness::Violated(incident) => {
                assert!(incident.facts.is_sorted_by_key(|(at, _)| *at));
                incident.headline
            }
            Liveness::Doubtful { .. } => "doubt".to_owned(),
            Liveness::Unremarkable => String::new(),
        }
    }

    fn measured() -> Value {
        json!({"event": "measured", "startup_ms": 1, "recovery_ms": null, "recovery_limit_ms": 60_000, "planned_rate": 1})
    }

    fn after_kill(notes: &[(u64, Value)], later: &[Did]) -> String {
        check(
            &json!({"fault": "kill", "target": "all"}),
            notes,
            &[&SERVED[..], later].concat(),
        )
    }

    #[test]
    fn writes_that_fail_until_the_limit_are_a_finding_however_they_fail() {
        for error in ["503 down", "timeout", "sent to another node: 307"] {
            assert_eq!(after_kill(&[], &[(70, "n1", "set", Some(error))]), NO_RECOVERY);
        }
        let (slipped, failed) = ((20, "n2", "set", None), |at| (at, "n1", "set", Some("timeout")));
        assert_eq!(after_kill(&[], &[slipped, failed(85)]), NO_RECOVERY);
        assert_eq!(after_kill(&[], &[slipped, failed(70)]), "doubt");
        assert_eq!(after_kill(&[], &[failed(5)]), "", "it had no time");
        assert_eq!(after_kill(&[], &[failed(70), (71, "n2", "set", None)]), "");
        assert_eq!(
            after_kill(&[], &[(70, "n1", "cas", Some("404"))]),
            "",
            "no cas ever worked"
        );
        assert_eq!(
            check(&json!({"fault": "kill", "target": "all"}), &[], &[failed(70)]),
            "",
            "it never served"
        );
    }

    #[test]
    fn a_stall_is_excused_by_a_failed_disk_the_system_file_or_an_overloaded_machine() {
        let late = [(70, "n1", "set", Some("timeout"))];
        let full = json!({"fault": "disk", "target": "all", "disk": {"kind": "full"}});
        assert_eq!(check(&full, &[], &[&SERVED[..], &late].concat()), "doubt");
        let mut unpromised = measured();
        unpromised["no_recovery_promised"] = true.into();
        assert_eq!(after_kill(&[(4, unpromised)], &late), "doubt");
        let starved = |at| [(at, json!({"event": "starved", "lasted_ms": 20_000}))];
        assert_eq!(after_kill(&starved(40), &late), "doubt");
        assert_eq!(after_kill(&starved(2), &late), NO_RECOVERY);
    }

    /// Checks a run in which, after a kill, `f` fails at `node` every 20 s until second `until`, while all other
    /// requests succeed.
    fn with_failing(node: &str, f: &str, error: &'static str, until: u64, notes: &[(u64, Value)]) -> String {
        let all = (4..=until)
            .step_by(20)
            .flat_map(|at| SERVED.map(|(_, node, f, _)| (at, node, f)));
        let later = all.map(|it| {
            (
                it.0,
                it.1,
                it.2,
                (it.1.starts_with(node) && it.2 == f).then_some(error),
            )
        });
        let over = (until + 1, json!({"event": "load-over", "cut_short": null}));
        let final_reads = ["n1", "n2"].map(|node| (until + 2, node, "scan", None));
        after_kill(
            &[notes, &[over]].concat(),
            &Vec::from_iter(later.chain(final_reads)),
        )
    }

    #[test]
    fn function_that_fails_until_the_limit_is_named_with_its_node() {
        assert_eq!(
            with_failing("n2", "set", "503 read-only", 64, &[]),
            "n2 has refused every set since the kill ended at 3.0 s"
        );
        assert_eq!(
            with_failing("n2", "set", "timeout", 64, &[]),
            "n2 has completed no set since the kill ended at 3.0 s"
        );
        assert_eq!(
            with_failing("n", "get", "timeout", 64, &[]),
            "No node has completed any get since the kill ended at 3.0 s"
        );
        assert_eq!(
            with_failing("n2", "set", "sent to another node: 307", 64, &[]),
            ""
        );
    }

    #[test]
    fn shorter_failure_is_a_doubt_only_if_the_runner_waited_for_it() {
        assert_eq!(with_failing("n2", "set", "503", 44, &[]), "");
        let note = json!({"event": "unrecovered", "node": "n2", "function": "set", "lasted_ms": 41_000});
        assert_eq!(with_failing("n2", "set", "503", 44, &[(44, note)]), "doubt");
    }

    #[test]
    fn quota_that_fills_after_the_recovery_is_a_doubt() {
        let full = [30, 60, 90].map(|at| (at, "n1", "set", Some("507 full")));
        assert_eq!(after_kill(&[], &full), NO_RECOVERY);
        let recovered = [(5, "n1", "set", None)];
        assert_eq!(after_kill(&[], &[&recovered[..], &full].concat()), "doubt");
    }

    #[test]
    fn node_that_refuses_as_its_successor_once_did_is_a_doubt() {
        let kill = json!({"fault": "kill", "target": "all"});
        let over = [(70, json!({"event": "load-over", "cut_short": null}))];
        let deposed = |first, later| {
            let mut all: Vec<Did> = vec![(1, "n1", "set", None), (1, "n1", "get", None)];
            all.extend(["get", "set"].map(|f| (1, "n2", f, Some(first))));
            for at in [4, 30, 69, 71] {
                all.extend(["get", "set"].map(|f| (at, "n2", f, None)));
                all.extend(["get", "set"].map(|f| (at, "n1", f, Some(later))));
            }
            check(&kill, &over, &all)
        };
        assert_eq!(deposed("503 n2 is a standby", "503 n1 is a standby"), "doubt");
        assert_eq!(
            deposed("503 n2 is a standby", "503 the log is corrupt"),
            "No recovery of n1 after the faults were healed"
        );
    }

    #[test]
    fn former_owner_that_declines_an_own_function_is_a_doubt() {
        let refused = Some("421 not the owner");
        let mut all: Vec<Did> = Vec::new();
        for error in [refused, None] {
            all.extend(["n1", "n2"].map(|node| (1, node, "own", error)));
        }
        all.extend((4..100).flat_map(|at| [(at, "n1", "own", refused), (at, "n2", "own", None)]));
        let over = [(98, json!({"event": "load-over", "cut_short": null}))];
        assert_eq!(
            check(&json!({"fault": "kill", "target": "all"}), &over, &all),
            "doubt"
        );
    }

    #[test]
    fn stuck_keys_are_named_in_the_signature_beside_a_stuck_function() {
        let signature = |error| {
            let round = |at, set, get| {
                [
                    (at, "n1", "set", set),
                    (at, "n1", "get", None),
                    (at, "n1", "get other", get),
                ]
            };
            let later = (4..70).flat_map(|at| round(at, Some("503 read-only"), error));
            let all = Vec::from_iter(round(1, None, None).into_iter().chain(later));
            let history = history_of(&json!({"fault": "kill", "target": "all"}), &[], &all);
            let run = Healed::of(&history, &Conduct::of(&history), &Coverage::of(&history)).expect("healed");
            run.signature(Nanos(u64::MAX)).to_string()
        };
        assert_eq!(signature(None), "no-recovery at set");
        assert_eq!(signature(Some("500 corrupt")), "no-recovery at set.some-keys");
    }

    #[test]
    fn a_stuck_shard_is_no_pass() {
        let redirect = Some("sent to another node: 307");
        for (f, error, owners, until, expected) in [
            ("set", Some("503 read-only"), ["n1", "n2"], 30, "doubt"),
            ("get", redirect, ["n1", "n2"], 30, "doubt"),
            ("set", redirect, ["n1", "n2"], 25, ""),
            ("set", redirect, ["n1", "n1"], 30, ""),
        ] {
            let mut all: Vec<Did> = vec![(1, "n1", "set", redirect)];
            all.extend((0..20).map(|turn| (1, owners[turn % 2], "set", None)));
            for at in 4..30 {
                all.extend([(at, "n1", f, None), (at, "n2", f, error.filter(|_| at < until))]);
            }
            assert_eq!(after_kill(&[], &all), expected, "{f} {owners:?} {until}");
        }
    }

    #[test]
    fn a_node_that_serves_no_final_read_is_a_finding() {
        let over = [(10, json!({"event": "load-over", "cut_short": null}))];
        let (healthy, down) = ((11, "n1", "get", None), (70, "n2", "get", Some("timeout")));
        assert_eq!(
            after_kill(&over, &[healthy, down]),
            "No recovery of n2 after the faults were healed"
        );
        assert_eq!(after_kill(&over, &[down]), NO_RECOVERY);
        let redirect = (70, "n2", "get", Some("sent to another node: 307"));
        assert_eq!(after_kill(&over, &[healthy, redirect]), "");
        assert_eq!(after_kill(&over, &[redirect]), NO_RECOVERY, "there is no leader");
        let one_bad_key = [
            healthy,
            (11, "n2", "get", None),
            (80, "n2", "get", Some("no rule matches: 404")),
        ];
        assert_eq!(after_kill(&over, &one_bad_key), "");
    }

    const GAVE_UP: Option<&str> = Some("gave up after its read: 200 7");

    /// Repeats `round` every three seconds after a kill, while both nodes keep swapping another key. The times in
    /// `round` are relative to its start.
    fn after_rounds(first: &[Did], round: &[Did], last: &[Did]) -> String {
        let swaps = |at| [(at, "n1", "swap", None), (at, "n2", "swap", None)];
        let mut operations = [first, &swaps(1), &swaps(4)].concat();
        for start in (5..50).step_by(3) {
            operations.extend(round.iter().map(|it| (start + it.0, it.1, it.2, it.3)));
            operations.extend(swaps(start + 2));
        }
        after_kill(&[], &[&operations, last].concat())
    }

    /// A round in which `k` is set, and then `cas` gives up twice. It reads a different value each time, so it is not
    /// frozen.
    fn giving_up(cas: &'static str) -> Vec<Did> {
        let other = Some("gave up after its read: 200 8");
        vec![
            (0, "n1", "set k", None),
            (1, "n1", cas, GAVE_UP),
            (1, "n1", cas, other),
        ]
    }

    #[test]
    fn cas_that_keeps_giving_up_on_the_right_value_is_doubtful() {
        let after =
            |more: &[Did], last: &[Did]| after_rounds(&[], &[&giving_up("swap k"), more].concat(), last);
        assert_eq!(after(&[], &[]), "doubt");
        assert_eq!(
            after(&[(2, "n2", "swap k", None)], &[]),
            "doubt",
            "it is stuck at n1"
        );
        assert_eq!(after(&[], &[(51, "n1", "swap k", None)]), "", "it recovered");
        assert_eq!(after(&[(1, "n2", "set k", None)], &[]), "", "it had a competitor");
        assert_eq!(after_rounds(&[], &giving_up("guess k"), &[]), "");
    }

    #[test]
    fn read_step_that_keeps_repeating_an_overwritten_value_is_doubtful() {
        let round = &giving_up("guess k")[..2];
        assert_eq!(after_rounds(&[], round, &[]), "doubt");
        assert_eq!(after_rounds(&[], &round[1..], &[]), "", "the key has not changed");
        assert_eq!(
            after_rounds(&[], round, &[(51, "n1", "swap k", None)]),
            "",
            "it caught up"
        );
    }

    #[test]
    fn conflict_without_a_competitor_is_doubtful_whatever_its_status() {
        for error in [Some("500 BadVersion"), Some("lost the race")] {
            let race = [(1, "n2", "set j", None), (1, "n1", "swap j", error)];
            let after = |owner| {
                after_rounds(
                    &race,
                    &[(0, owner, "set k", None), (1, "n1", "swap k", error)],
                    &[],
                )
            };
            assert_eq!(after("n1"), "doubt");
            assert_eq!(after("n2"), "", "n1 may not own the key");
        }
    }

    #[test]
    fn read_step_that_lagged_before_the_first_fault_may_keep_lagging() {
        let stale = (1, "n1", "swap j", GAVE_UP);
        let first = [(0, "n1", "set j", None), stale, stale];
        assert_eq!(after_rounds(&first, &giving_up("swap k"), &[]), "");
        assert_eq!(after_rounds(&first[..2], &giving_up("swap k"), &[]), "doubt");
    }

    #[test]
    fn create_that_has_worked_must_not_keep_failing_on_absent_keys() {
        let (created, refused) = (
            (1, "n1", "create j", None),
            (1, "n1", "create k", Some("409 exists")),
        );
        let round = [(0, "n1", "delete k", None), refused, (2, "n1", "set k", None)];
        assert_eq!(after_rounds(&[created], &round, &[]), "doubt");
        assert_eq!(after_rounds(&[created], &round[1..], &[]), "", "the key exists");
        assert_eq!(after_rounds(&[], &round, &[]), "", "it never worked");
        let of_program = round.map(|it| (it.0, it.1, it.2, it.3.and(Some("exists"))));
        assert_eq!(after_rounds(&[created], &of_program, &[]), "doubt");
        assert_eq!(after_rounds(&[], &of_program, &[]), "");
    }

    #[test]
    fn lock_whose_release_keeps_meeting_conflicts_is_doubtful() {
        let round = [
            (0, "n1", "release j", None),
            (1, "n1", "release k", Some("409 conflict")),
        ];
        assert_eq!(after_rounds(&[], &round, &[]), "doubt");
        assert_eq!(after_rounds(&[], &round, &[(51, "n1", "release k", None)]), "");
    }

    #[test]
    fn increment_or_dequeue_that_keeps_giving_up_without_a_competitor_is_doubtful() {
        for (other, stuck) in [("inc j", "inc k"), ("dequeue j", "dequeue k")] {
            let round = [
                (0, "n1", other, None),
                (1, "n1", stuck, GAVE_UP),
                (1, "n2", stuck, None),
            ];
            assert_eq!(after_rounds(&[], &round[..2], &[]), "doubt", "{stuck}");
            assert_eq!(after_rounds(&[], &round, &[]), "", "{stuck} had a competitor");
        }
    }

    const ABORTED: Option<&str> = Some("in vain: another client was faster");

    #[test]
    fn key_on_which_no_client_wins_is_doubtful() {
        for error in [ABORTED, Some("timeout")] {
            let round = [(0, "n1", "dequeue j", None), (1, "n1", "dequeue k", error)];
            assert_eq!(after_rounds(&[], &round, &[]), "doubt", "{error:?}");
            assert_eq!(
                after_rounds(&[], &round, &[(51, "n1", "dequeue k", None)]),
                "",
                "it recovered"
            );
        }
    }

    #[test]
    fn lock_may_be_called_taken_only_if_it_may_have_an_owner() {
        let round = [(0, "n1", "acquire j", None), (1, "n1", "acquire k", ABORTED)];
        let (acquired, released) = ((0, "n1", "acquire k", None), (1, "n1", "release k", None));
        assert_eq!(after_rounds(&[acquired, released], &round, &[]), "doubt");
        assert_eq!(after_rounds(&[acquired], &round, &[]), "");
    }

    #[test]
    fn three_mismatches_on_free_locks_are_doubtful_unless_one_recovers() {
        let after = |error, last: &[Did]| {
            let refused = ["acquire a", "acquire b", "acquire c"].map(|f| (10, "n1", f, error));
            after_rounds(&[], &[(0, "n1", "acquire j", None)], &[&refused, last].concat())
        };
        assert_eq!(after(ABORTED, &[]), "doubt");
        assert_eq!(after(ABORTED, &[(12, "n1", "acquire a", None)]), "");
        assert_eq!(after(Some("409 try again"), &[]), "");
    }

    #[test]
    fn owner_whose_release_mismatches_makes_the_run_doubtful() {
        let after = |error| after_rounds(&[], &[], &[(10, "n1", "release k", error)]);
        assert_eq!(after(ABORTED), "doubt");
        assert_eq!(after(Some("503 busy")), "");
    }

    #[test]
    fn node_that_aborts_without_a_competitor_is_doubtful() {
        let first = [(0, "n1", "inc k", None), (1, "n2", "inc k", None)];
        let after = |at| {
            after_rounds(
                &first,
                &[(at, "n1", "inc k", None), (1, "n2", "inc k", ABORTED)],
                &[],
            )
        };
        assert_eq!(after(0), "doubt");
        assert_eq!(after(1), "", "n1 was faster each time");
    }

    #[test]
    fn increment_that_loses_races_in_a_flaky_store_is_doubtful_but_not_invalid() {
        let after = |error| {
            let mut operations = vec![(1, "n1", "inc", None)];
            for at in (5..90).step_by(3) {
                operations.extend([
                    (at, "n1", "inc", Some(error)),
                    (at + 1, "n1", "inc", Some("503 busy")),
                ]);
                operations.extend(SERVED.map(|it| (at + 2, it.1, it.2, it.3)));
            }
            after_kill(&[], &operations)
        };
        assert_eq!(after("412 conflict"), "doubt");
        assert_eq!(after(SLOW_CONFLICT), "doubt", "the failures end out of order");
        assert!(after("503 busy").contains("inc since"));
    }

    #[test]
    fn free_lock_that_cannot_be_acquired_is_doubtful() {
        let (other, refused) = (
            (0, "n1", "acquire j", None),
            (1, "n1", "acquire k", Some("409 exists")),
        );
        assert_eq!(after_rounds(&[], &[other, refused], &[]), "doubt");
        assert_eq!(
            after_rounds(&[], &[other, refused, (1, "n2", "acquire k", None)], &[]),
            ""
        );
    }

    #[test]
    fn cas_error_of_a_program_proves_nothing_if_other_keys_recover_from_it() {
        let after = |error| {
            let mut operations = vec![(1, "n1", "swap", None)];
            for at in (5..90).step_by(3) {
                operations.extend([(at, "n1", "guess", Some("read 7")), (at + 1, "n1", "swap", None)]);
                operations.push((at, "n1", "swap k", Some(error)));
                operations.extend(SERVED.map(|it| (at + 2, it.1, it.2, it.3)));
            }
            after_kill(&[], &operations)
        };
        assert_eq!(after("read 8"), "doubt");
        assert!(after("the shard is offline").contains("cas of some keys"));
    }

    #[test]
    fn failing_creates_are_not_reported_as_failures_on_existing_keys() {
        let mut operations = vec![(1, "n1", "create j", None)];
        for at in (5..90).step_by(3) {
            operations.extend([
                (at, "n1", "create j", None),
                (at + 1, "n1", "create k", Some("500 broken")),
            ]);
            operations.extend(SERVED.map(|it| (at + 2, it.1, it.2, it.3)));
        }
        let headline = after_kill(&[], &operations);
        assert!(headline.contains("cas of some keys"), "{headline}");
    }

    #[test]
    fn cas_that_only_loses_races_until_the_limit_is_doubtful_but_not_invalid() {
        let after = |error| {
            let mut operations = vec![(1, "n1", "swap", None)];
            for at in (5..90).step_by(3) {
                operations.extend([(at, "n1", "guess", GAVE_UP), (at + 1, "n1", "guess", Some(error))]);
                operations.extend(SERVED.map(|it| (at + 2, it.1, it.2, it.3)));
            }
            after_kill(&[], &operations)
        };
        assert_eq!(after("409 conflict"), "doubt");
        assert!(after("503 read-only").contains("cas since"));
    }
}
