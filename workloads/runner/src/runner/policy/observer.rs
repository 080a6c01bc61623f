//! Tracks recent requests and leaders. The fault driver uses this information to time its faults.
//!
//! All times are on the run's clock. Nodes are identified by their index in the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use checker::history::Nanos;
use nemesis::NodeId;
use ordeal_cluster::{Leader, Standing};
use ordeal_judge::is_mutation;
use ordeal_model::{Invocation, Outcome, is_lost, is_rejection};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::sides::Nodes;
use super::storm::traffic::Traffic;
use super::tempo::Tempo;

/// A write that takes longer than this counts as stalled.
const SLOW: Duration = Duration::from_millis(500);

/// Collects what the workers and the leader probe report.
#[derive(Debug, Default)]
pub(crate) struct Observer {
    state: Mutex<State>,
    /// Set while a storm is in progress.
    pub storm: Mutex<Option<Traffic>>,
    pub(crate) tempo: Tempo,
    /// Ends the load when a node reports lost data.
    stop: Option<watch::Sender<bool>>,
}

#[derive(Debug, Default)]
struct State {
    nodes: BTreeMap<usize, Writes>,
    /// Each worker's write in flight: its node, and its start time unless the client delays it on purpose.
    open: BTreeMap<usize, (usize, Option<Duration>)>,
    /// Whether the store may rightly turn down every write, as when it is sold out. An acknowledged write resets this.
    accepts_refusals: bool,
    /// The writes that it has turned down meanwhile, and the latest start of one.
    refusals: (u64, Option<Duration>),
    leaders: Nodes,
    /// What each node last reported, even if it no longer responds.
    claims: BTreeMap<usize, Claim>,
    first_acknowledged: Option<Duration>,
    lost: bool,
    /// How many reads have succeeded.
    reads: u64,
}

/// What a node reports about itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Claim {
    pub(crate) leads: bool,
    pub term: Option<u64>,
}

impl Claim {
    pub(crate) fn of(node: &NodeId, standing: &Standing) -> Self {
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
    pub(crate) fn new(stop: Option<watch::Sender<bool>>) -> Self {
        Self {
            state: Mutex::default(),
            storm: Mutex::default(),
            tempo: Tempo::default(),
            stop,
        }
    }

    pub(crate) fn invoked(&self, worker: usize, node: usize, invocation: &Invocation, at: Nanos) {
        self.own_invoked(worker, node, invocation, None, at);
    }

    /// Like [`Self::invoked`], but also handles functions that a user's workload defines. For such a function, `writes`
    /// says whether it is a write. For a built-in function, `writes` is `None`.
    pub(crate) fn own_invoked(
        &self,
        worker: usize,
        node: usize,
        invocation: &Invocation,
        writes: Option<bool>,
        at: Nanos,
    ) {
        if writes.unwrap_or_else(|| is_mutation(invocation.f, &invocation.value)) {
            let is_delayed = (invocation.repeat.as_ref()).is_some_and(|repeat| repeat.lost.is_some());
            let since = (!is_delayed).then_some(Duration::from_nanos(at.0));
            self.state.lock().open.insert(worker, (node, since));
        }
    }

    /// Counts refused writes as service, until a write is acknowledged. Called if an audit passes without one.
    pub(crate) fn accept_refusals(&self, now: Duration) {
        let state = &mut *self.state.lock();
        (state.accepts_refusals, state.refusals.1) = (true, Some(now));
    }

    /// Whether a write that started at `since` or later was acknowledged, or rightly refused.
    pub(crate) fn has_served(&self, since: Duration) -> bool {
        !self.writers(since).is_empty() || self.state.lock().refusals.1 >= Some(since)
    }

    /// How many writes were acknowledged or rightly refused.
    pub(crate) fn served(&self) -> u64 {
        self.acknowledged() + self.state.lock().refusals.0
    }

    /// Records a completion. `node` is the one that responded, which after retries may not be the first one tried.
    pub(crate) fn completed(&self, worker: usize, node: usize, outcome: &Outcome, from: Nanos, to: Nanos) {
        let state = &mut *self.state.lock();
        let (from, to) = (Duration::from_nanos(from.0), Duration::from_nanos(to.0));
        if matches!(outcome, Outcome::Info { error } | Outcome::Fail { error } if is_lost(error))
            && state.first_acknowledged.is_some_and(|first| first < from)
            && let Some(stop) = &self.stop
        {
            state.lost = true;
            stop.send_replace(true);
        }
        let Some((asked, start)) = state.open.remove(&worker) else {
            state.reads += u64::from(matches!(outcome, Outcome::Ok { .. }));
            return;
        };
        let is_refusal = matches!(outcome, Outcome::Mismatch { .. })
            || matches!(outcome, Outcome::Fail { error } if is_rejection(error));
        match outcome {
            Outcome::Ok { .. } => {
                let writes = state.nodes.entry(node).or_default();
                writes.acknowledged += 1;
                writes.latest = writes.latest.max(Some(from));
                state.first_acknowledged.get_or_insert(to);
                state.accepts_refusals = false;
                self.tempo.acknowledged(to);
            }
            _ if state.accepts_refusals && is_refusal => {
                state.refusals = (state.refusals.0 + 1, state.refusals.1.max(Some(from)));
                self.tempo.acknowledged(to);
            }
            Outcome::Fail { .. } | Outcome::Info { .. } if start.is_some() && to - from > SLOW => {
                state.nodes.entry(asked).or_default().stuck = Some((from, to));
            }
            _ => {}
        }
    }

    /// Records what a node reports about itself; `None` if it did not respond.
    pub(crate) fn role(&self, node: usize, claim: Option<Claim>) {
        let state = &mut *self.state.lock();
        match claim.is_some_and(|claim| claim.leads) {
            true => state.leaders.insert(node),
            false => state.leaders.remove(&node),
        };
        state.claims.extend(claim.map(|claim| (node, claim)));
    }

    /// What a node last reported about itself.
    pub(crate) fn claim(&self, node: usize) -> Option<Claim> {
        self.state.lock().claims.get(&node).copied()
    }

    pub(crate) fn claims(&self) -> BTreeMap<usize, Claim> {
        self.state.lock().claims.clone()
    }

    /// Whether any node has reported its role yet.
    pub(crate) fn has_claims(&self) -> bool {
        !self.state.lock().claims.is_empty()
    }

    /// The highest term of a node that last reported being the leader.
    pub(crate) fn leader_term(&self) -> Option<u64> {
        let state = self.state.lock();
        state
            .claims
            .values()
            .filter(|it| it.leads)
            .filter_map(|it| it.term)
            .max()
    }

    /// The nodes that say that they are the leader.
    pub(crate) fn leaders(&self) -> Nodes {
        self.state.lock().leaders.clone()
    }

    /// Why the load was ended, if a node reported lost data.
    pub(crate) fn ended_by(&self) -> Option<String> {
        (self.state.lock().lost).then(|| "a node reported lost data".to_owned())
    }

    /// The nodes that acknowledged a write which started at `since` or later.
    pub(crate) fn writers(&self, since: Duration) -> Nodes {
        let state = self.state.lock();
        let writers = state.nodes.iter().filter(|(_, it)| it.latest >= Some(since));
        writers.map(|(node, _)| *node).collect()
    }

    pub(crate) fn reads(&self) -> u64 {
        self.state.lock().reads
    }

    /// How many writes these nodes have acknowledged.
    pub(crate) fn acknowledged_by(&self, nodes: &[usize]) -> u64 {
        let state = self.state.lock();
        nodes
            .iter()
            .filter_map(|node| state.nodes.get(node))
            .map(|it| it.acknowledged)
            .sum()
    }

    /// How many writes were acknowledged in all.
    pub(crate) fn acknowledged(&self) -> u64 {
        self.state.lock().nodes.values().map(|it| it.acknowledged).sum()
    }

    /// Whether writes that started after `since` still hang at one of these nodes. In a sharded system they do while some
    /// shards serve and others wait for a failover.
    pub(crate) fn writes_hang(&self, nodes: &BTreeSet<usize>, since: Duration, now: Duration) -> bool {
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
    fn a_write_that_the_client_delays_before_it_repeats_it_does_not_hang() {
        let (observer, at) = (Observer::default(), Duration::from_secs);
        let mut append = invocation("append");
        append.repeat = Some(ordeal_model::Repeat {
            name: "0:1".into(),
            lost: Some(at(3)),
        });
        observer.invoked(0, 0, &append, Nanos(0));
        assert!(!observer.writes_hang(&Nodes::from([0]), at(0), at(2)));
    }
}
