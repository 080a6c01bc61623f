//! Tracks recent requests and leaders. The fault driver uses this information to time its faults.
//!
//! All times are on the run's clock. Nodes are identified by their index in the cluster.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use checker::history::Nanos;
use nemesis::NodeId;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

use super::relapses::Relapses;
use super::sides::Nodes;
use super::storm::traffic::Traffic;
use crate::analysis::{COMPOSITE, Evidence, Function, Reply, Request, error_kind, is_mutation, tracked_key};
use crate::client::{Leader, Standing};
use crate::generator::Invocation;
use crate::system::{Outcome, is_lost};

/// A write that takes longer than this counts as stalled.
const SLOW: Duration = Duration::from_millis(500);

/// Collects what the workers and the leader probe report.
#[derive(Debug, Default)]
pub(super) struct Observer {
    state: Mutex<State>,
    /// Set while a storm is in progress.
    pub(super) storm: Mutex<Option<Traffic>>,
    evidence: Mutex<Evidence<'static>>,
    /// The names of the keys on which a built-in function has failed, by their hashes in the evidence.
    failed_keys: Mutex<BTreeMap<u64, String>>,
    /// For each node, the functions and keys that it is to retry, the next one first.
    retries: Mutex<BTreeMap<usize, VecDeque<(&'static str, u64)>>>,
    /// Ends the load when a node reports lost data.
    stop: Option<watch::Sender<bool>>,
}

#[derive(Debug, Default)]
struct State {
    nodes: BTreeMap<usize, Writes>,
    /// Each worker's write in flight: its node, and its start time unless the client delays it on purpose.
    open: BTreeMap<usize, (usize, Option<Duration>)>,
    /// Each worker's request in flight.
    requests: BTreeMap<usize, Open>,
    relapses: Relapses,
    leaders: Nodes,
    /// What each node last reported, even if it no longer responds.
    claims: BTreeMap<usize, Claim>,
    first_acknowledged: Option<Duration>,
    lost: bool,
}

/// A request in flight.
#[derive(Debug)]
struct Open {
    node: usize,
    function: Function<'static>,
    key: String,
    since: Duration,
    /// Whether `function` is defined by a user's workload, as opposed to a built-in one.
    is_own: bool,
    is_create: bool,
    /// Whether the client may resend the request to another node after any failure. If so, a response from another node
    /// does not count as a redirect.
    repeats: bool,
    /// Whether the client discards the first response on purpose, and may wait for seconds before it asks again.
    is_delayed: bool,
}

impl Open {
    /// Whether it is a transaction, a lock operation or another write whose key the load cannot retry.
    fn is_composite_write(&self) -> bool {
        !self.is_own && self.function.writes && COMPOSITE.contains(&self.function.name)
    }
}

/// What a node reports about itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Claim {
    pub(super) leads: bool,
    pub(super) term: Option<u64>,
}

impl Claim {
    pub(super) fn of(node: &NodeId, standing: &Standing) -> Self {
        let leads = match &standing.leader {
            Leader::Itself => true,
            Leader::Named(name) => name == node.as_str(),
            Leader::Another => false,
        };
        Self {
            leads,
            term: standing.term,
        }
    }
}

/// The writes sent to one node.
#[derive(Debug, Default, Clone, Copy)]
struct Writes {
    acknowledged: u64,
    /// The latest start of an acknowledged write.
    latest: Option<Duration>,
    /// Start and end of the last write that was slow and then not acknowledged.
    stuck: Option<(Duration, Duration)>,
}

impl Observer {
    pub(super) fn new(stop: Option<watch::Sender<bool>>) -> Self {
        Self {
            state: Mutex::default(),
            storm: Mutex::default(),
            evidence: Mutex::default(),
            failed_keys: Mutex::default(),
            retries: Mutex::default(),
            stop,
        }
    }

    pub(super) fn invoked(&self, worker: usize, node: usize, invocation: &Invocation, at: Nanos) {
        self.own_invoked(worker, node, invocation, None, at);
    }

    /// Like [`Self::invoked`], but also handles functions that a user's workload defines. For such a function, `writes`
    /// says whether it is a write. For a built-in function, `writes` is `None`.
    pub(super) fn own_invoked(
        &self,
        worker: usize,
        node: usize,
        invocation: &Invocation,
        writes: Option<bool>,
        at: Nanos,
    ) {
        let open = Open {
            node,
            function: Function {
                name: invocation.f,
                writes: writes.unwrap_or_else(|| is_mutation(invocation.f, &invocation.value)),
            },
            key: invocation.key.clone(),
            since: Duration::from_nanos(at.0),
            is_own: writes.is_some(),
            is_create: Request::is_create(invocation.f, &invocation.value),
            repeats: invocation.repeat.is_some(),
            is_delayed: (invocation.repeat.as_ref()).is_some_and(|repeat| repeat.lost.is_some()),
        };
        let state = &mut *self.state.lock();
        if open.function.writes {
            state
                .open
                .insert(worker, (node, (!open.is_delayed).then_some(open.since)));
        }
        if open.function.writes && !open.is_own {
            state.relapses.invoked(worker, invocation);
        }
        state.requests.insert(worker, open);
    }

    /// What the requests so far show about the system's recovery.
    pub(super) fn evidence(&self) -> MutexGuard<'_, Evidence<'static>> {
        self.evidence.lock()
    }

    /// A function and a key on which it has been failing, while other keys work, and that `node` should retry. A key that
    /// has succeeded at no node is retried at each, because any of them may own it. Each node takes the keys in turn.
    pub(super) fn failing_key(&self, node: usize) -> Option<(&'static str, String)> {
        let evidence = self.evidence();
        let failing = evidence
            .missing_keys(Nanos(u64::MAX))
            .filter(|it| it.node == node || it.is_of_keys_everywhere());
        let mut failing = Vec::from_iter(failing);
        failing.sort_by_key(|it| it.since);
        let failing = Vec::from_iter(failing.iter().filter_map(|it| Some((it.function.name, it.key?))));
        // Queue new keys behind the others, so that the short failures of a flaky store do not displace a stuck key.
        let mut queues = self.retries.lock();
        let queue = queues.entry(node).or_default();
        queue.retain(|it| failing.contains(it));
        for it in failing {
            if !queue.contains(&it) {
                queue.push_back(it);
            }
        }
        let (function, key) = queue.pop_front()?;
        queue.push_back((function, key));
        Some((function, self.failed_keys.lock().get(&key)?.clone()))
    }

    /// Whether [`Self::take_untested_key`] has a key for any node.
    pub(super) fn has_untested_key(&self) -> bool {
        self.evidence().untested_keys().next().is_some()
    }

    /// Returns a function and a key that failed at `node` before the node recovered. Each is returned only once.
    pub(super) fn take_untested_key(&self, node: usize) -> Option<(&'static str, String)> {
        let (function, key) = self.evidence().take_untested_key(node)?;
        Some((function.name, self.failed_keys.lock().get(&key)?.clone()))
    }

    /// Whether a request that began in `period` is still in flight, and its outcome may show whether its key works.
    pub(super) fn has_open_key_request(&self, period: std::ops::Range<Duration>) -> bool {
        let is_tracked = |it: &Open| tracked_key(it.function.name, it.is_own, &it.key, None, true).is_some();
        (self.state.lock().requests.values())
            .any(|it| period.contains(&it.since) && !it.is_delayed && is_tracked(it))
    }

    /// Whether a composite write that began in `period` is still in flight.
    pub(super) fn has_open_composite(&self, period: std::ops::Range<Duration>) -> bool {
        (self.state.lock().requests.values())
            .any(|it| period.contains(&it.since) && !it.is_delayed && it.is_composite_write())
    }

    /// When a composite write, a receive or a poll last ended in a way that may mean that its key or node is stuck.
    pub(super) fn last_relapse(&self) -> Option<Duration> {
        self.state
            .lock()
            .relapses
            .last()
            .map(|at| Duration::from_nanos(at.0))
    }

    /// Whether `node` has a request for `function` in flight, or any request that started before `slow`.
    pub(super) fn is_occupied(&self, node: usize, function: Function<'_>, slow: Option<Duration>) -> bool {
        let state = self.state.lock();
        let mut open = state.requests.values().filter(|it| it.node == node);
        open.any(|it| it.function == function || Some(it.since) < slow)
    }

    fn add_evidence(&self, open: &Open, node: usize, outcome: &Outcome, from: Nanos, to: Nanos) {
        let function = open.function;
        let reply = match outcome {
            Outcome::Ok { .. } => Reply::Success,
            Outcome::Mismatch { .. } => Reply::Answer,
            Outcome::Fail { error } => Reply::of_error(function.name, error, open.is_own),
            Outcome::Info { error } => Reply::of_error(function.name, error, false),
        };
        let (error, is_definite) = match outcome {
            Outcome::Fail { error } => (Some(&**error), true),
            Outcome::Info { error } => (Some(&**error), false),
            _ => (None, true),
        };
        let key = tracked_key(function.name, open.is_own, &open.key, error, is_definite);
        if let Some(key) = key.filter(|_| matches!(reply, Reply::Failure | Reply::Redirect) && !open.is_own) {
            self.failed_keys
                .lock()
                .entry(key)
                .or_insert_with(|| open.key.clone());
        }
        let redirect = (node != open.node && !open.repeats).then_some((open.node, Reply::Redirect));
        for (node, reply) in redirect.into_iter().chain([(node, reply)]) {
            self.evidence().add(&Request {
                node,
                function,
                key,
                from,
                to,
                reply,
                error: error.map(error_kind),
                is_create: open.is_create,
                may_be_conflict: is_definite
                    && error.is_some_and(|it| Reply::may_be_conflict(function.name, it)),
            });
        }
    }

    /// Records a completion. `node` is the one that responded, which after retries may not be the first one tried.
    pub(super) fn completed(&self, worker: usize, node: usize, outcome: &Outcome, from: Nanos, to: Nanos) {
        let state = &mut *self.state.lock();
        if let Some(open) = state.requests.remove(&worker) {
            self.add_evidence(&open, node, outcome, from, to);
            let healed = self.evidence().healed().filter(|healed| from >= *healed);
            state.relapses.completed(worker, node, outcome, to, healed);
            if let (
                "receive" | "poll",
                Outcome::Ok {
                    value: Some(messages),
                    ..
                },
            ) = (open.function.name, outcome)
                && !open.is_own
            {
                state.relapses.received(node, &open.key, messages, to, healed);
            }
        }
        let (from, to) = (Duration::from_nanos(from.0), Duration::from_nanos(to.0));
        if matches!(outcome, Outcome::Info { error } | Outcome::Fail { error } if is_lost(error))
            && state.first_acknowledged.is_some_and(|first| first < from)
            && let Some(stop) = &self.stop
        {
            state.lost = true;
            stop.send_replace(true);
        }
        let Some((asked, start)) = state.open.remove(&worker) else {
            return;
        };
        match outcome {
            Outcome::Ok { .. } => {
                let writes = state.nodes.entry(node).or_default();
                writes.acknowledged += 1;
                writes.latest = writes.latest.max(Some(from));
                state.first_acknowledged.get_or_insert(to);
            }
            Outcome::Fail { .. } | Outcome::Info { .. } if start.is_some() && to - from > SLOW => {
                state.nodes.entry(asked).or_default().stuck = Some((from, to));
            }
            _ => {}
        }
    }

    /// Forgets a worker's request in flight, so that its outcome is not used as evidence of recovery. Call this if the
    /// client may have rejected the request without sending it to the node.
    pub(super) fn discard(&self, worker: usize) {
        self.state.lock().requests.remove(&worker);
    }

    /// Records what a node reports about itself; `None` if it did not respond.
    pub(super) fn role(&self, node: usize, claim: Option<Claim>) {
        let state = &mut *self.state.lock();
        match claim.is_some_and(|claim| claim.leads) {
            true => state.leaders.insert(node),
            false => state.leaders.remove(&node),
        };
        state.claims.extend(claim.map(|claim| (node, claim)));
    }

    /// What a node last reported about itself.
    pub(super) fn claim(&self, node: usize) -> Option<Claim> {
        self.state.lock().claims.get(&node).copied()
    }

    pub(super) fn claims(&self) -> BTreeMap<usize, Claim> {
        self.state.lock().claims.clone()
    }

    /// Whether any node has reported its role yet.
    pub(super) fn has_claims(&self) -> bool {
        !self.state.lock().claims.is_empty()
    }

    /// The highest term of a node that last reported being the leader.
    pub(super) fn leader_term(&self) -> Option<u64> {
        let state = self.state.lock();
        state
            .claims
            .values()
            .filter(|it| it.leads)
            .filter_map(|it| it.term)
            .max()
    }

    /// The nodes that say that they are the leader.
    pub(super) fn leaders(&self) -> Nodes {
        self.state.lock().leaders.clone()
    }

    /// Why the load was ended, if a node reported lost data.
    pub(super) fn ended_by(&self) -> Option<String> {
        (self.state.lock().lost).then(|| "a node reported lost data".to_owned())
    }

    /// The nodes that acknowledged a write which started at `since` or later.
    pub(super) fn writers(&self, since: Duration) -> Nodes {
        let state = self.state.lock();
        let writers = state.nodes.iter().filter(|(_, it)| it.latest >= Some(since));
        writers.map(|(node, _)| *node).collect()
    }

    /// How many writes were acknowledged in all.
    pub(super) fn acknowledged(&self) -> u64 {
        self.state.lock().nodes.values().map(|it| it.acknowledged).sum()
    }

    /// Whether writes that started after `since` still hang at one of these nodes. In a sharded system they do while some
    /// shards serve and others wait for a failover.
    pub(super) fn writes_hang(&self, nodes: &BTreeSet<usize>, since: Duration, now: Duration) -> bool {
        let state = self.state.lock();
        let open = (state.open.values()).filter_map(|(node, from)| Some((node, (*from)?, now)));
        let stuck = (state.nodes.iter()).filter_map(|(node, it)| it.stuck.map(|(from, to)| (node, from, to)));
        open.chain(stuck).any(|(node, from, to)| {
            nodes.contains(node) && from >= since && to > from + SLOW && now <= to + SLOW
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use checker::history::Value;

    fn invocation(f: &'static str) -> Invocation {
        Invocation::new(f, "k", Value::Int(1))
    }

    #[test]
    fn only_writes_that_started_late_enough_count_as_service() {
        let ms = |ms: u64| Nanos(ms * 1_000_000);
        let at = Duration::from_millis;
        let observer = Observer::default();
        for (node, f) in ["set", "get"].into_iter().enumerate() {
            observer.invoked(node, node, &invocation(f), ms(10));
            observer.completed(node, node, &Outcome::DONE, ms(10), ms(30));
        }
        assert_eq!(observer.writers(at(10)), Nodes::from([0]));
        assert_eq!(observer.writers(at(20)), Nodes::new());

        let node = Nodes::from([1]);
        observer.invoked(1, 1, &invocation("set"), ms(100));
        assert!(!observer.writes_hang(&node, at(0), at(200)), "it is not slow yet");
        assert!(observer.writes_hang(&node, at(0), at(900)));
        assert!(
            !observer.writes_hang(&node, at(150), at(900)),
            "it started earlier"
        );
        let timeout = Outcome::info("timeout");
        observer.completed(1, 1, &timeout, ms(100), ms(2100));
        assert!(
            observer.writes_hang(&node, at(0), at(2200)),
            "the next one may hang as well"
        );
        assert!(!observer.writes_hang(&node, at(0), at(3000)));
    }

    #[test]
    fn each_node_retries_each_key_that_fails_everywhere() {
        let (observer, mut now) = (Observer::default(), 0);
        observer.evidence().disturb();
        observer.evidence().heal(Nanos(0));
        let mut perform = |node, f, key: &str| {
            now += 1;
            let outcome = if key == "good" {
                Outcome::DONE
            } else {
                Outcome::fail("503")
            };
            observer.invoked(0, node, &Invocation::new(f, key, Value::Int(1)), Nanos(now));
            observer.completed(0, node, &outcome, Nanos(now), Nanos(now));
        };
        for key in ["good", "bad", "good"] {
            for (node, f) in [(0, "get"), (1, "get"), (0, "set"), (1, "set")] {
                perform(node, f, key);
            }
        }
        let retries = [0, 1, 0, 1].map(|node| {
            let (f, key) = observer.failing_key(node).expect("a failing key");
            perform(node, f, &key);
            perform(node, f, "good");
            (node, f)
        });
        assert_eq!(BTreeSet::from(retries).len(), 4, "{retries:?}");
    }

    #[test]
    fn a_write_that_the_client_delays_before_it_repeats_it_does_not_hang() {
        let (observer, at) = (Observer::default(), Duration::from_secs);
        let mut append = invocation("append");
        append.repeat = Some(crate::generator::Repeat {
            name: "0:1".into(),
            lost: Some(at(3)),
        });
        observer.invoked(0, 0, &append, Nanos(0));
        assert!(!observer.writes_hang(&Nodes::from([0]), at(0), at(2)));
        assert!(!observer.has_open_key_request(at(0)..at(2)));
        observer.invoked(1, 0, &invocation("append"), Nanos(0));
        assert!(observer.has_open_key_request(at(0)..at(2)));
    }
}
