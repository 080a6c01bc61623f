//! Lets the fault driver ask the load for specific operations, whose success would show that the system has recovered
//! from a fault.
//!
//! The requested operations replace ones that the load would have generated, so the load's rate and limits still apply.
//! The driver can also queue reads of its own, which are sent in addition to the load.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use checker::history::Nanos;
use parking_lot::Mutex;

use super::observer::Observer;
use crate::generator::{Context, Generator, Invocation, Next, at_once};
use crate::system::Outcome;
use crate::workload::{Load, Retry};

/// Functions that the driver may not request. A worker that is told to `watch` would keep watching, and one that is
/// told to `release` would release another worker's lock.
const UNSTEERED: [&str; 2] = ["watch", "release"];
/// The maximum number of operations to read ahead in a user's own workload when looking for a wanted function.
const LOOK_AHEAD: usize = 1000;
/// While a key keeps failing at a node, one in this many operations at that node retries the key.
const RETRY_EVERY: usize = 7;
/// How often a worker checks whether a paused load has resumed, in nanoseconds.
const POLL_NS: u64 = 20_000_000;

/// A handle to a load that the fault driver can steer. All clones share the same load.
#[derive(Clone)]
pub(super) struct Steering(Arc<Mutex<State>>);

struct State {
    load: Box<dyn Load>,
    /// Whether the load is a user's own workload. Its operations may be reordered, but never skipped.
    is_own: bool,
    /// Operations of a user's own workload that were passed over to reach a wanted one. They are sent later, in order.
    overtaken: VecDeque<Invocation>,
    /// The only functions that the load may generate. If this is empty, there is no restriction.
    only: Vec<&'static str>,
    /// The (node, function) pairs that the driver has requested. A worker takes the first pair for its node and moves
    /// that pair to the back, so that the functions requested for a node take turns.
    wanted: VecDeque<(usize, &'static str)>,
    /// Reports the keys that keep failing.
    observer: Option<Arc<Observer>>,
    draws: usize,
    /// The driver's own reads that are still to be sent. `reading` holds the workers that have one in flight.
    reads: VecDeque<Invocation>,
    reading: BTreeSet<usize>,
    is_paused: bool,
}

impl Steering {
    pub(super) fn new(load: Box<dyn Load>, is_own: bool) -> Self {
        Self(Arc::new(Mutex::new(State {
            load,
            is_own,
            overtaken: VecDeque::new(),
            only: Vec::new(),
            wanted: VecDeque::new(),
            observer: None,
            draws: 0,
            reads: VecDeque::new(),
            reading: BTreeSet::new(),
            is_paused: false,
        })))
    }

    /// Makes the load retry the keys that `observer` sees failing after a heal. Otherwise the load would soon replace
    /// such a key, and the run could not tell whether the key ever recovers. A key that failed together with its whole
    /// node is retried once, as soon as the node works again.
    pub(super) fn retry_failing_keys(&self, observer: Arc<Observer>) {
        self.0.lock().observer = Some(observer);
    }

    /// Asks the load to prefer these (node, function) pairs. Replaces the pairs of the previous call.
    pub(super) fn want(&self, wanted: &[(usize, &'static str)]) {
        let state = &mut *self.0.lock();
        state.wanted.retain(|it| wanted.contains(it));
        for it in wanted.iter().filter(|(_, f)| !UNSTEERED.contains(f)) {
            if !state.wanted.contains(it) {
                state.wanted.push_front(*it);
            }
        }
    }

    /// Queues `reads` to be sent before any other operation. If `pause` is set, the load generates no operations of its
    /// own until the next call.
    pub(super) fn send(&self, reads: Vec<Invocation>, pause: bool) {
        let state = &mut *self.0.lock();
        (state.reads, state.is_paused) = (reads.into(), pause);
    }

    /// Takes the next of the driver's queued reads. The worker must perform it, because it is now counted as in flight.
    fn next_read(&self, context: Context) -> Option<Next> {
        let state = &mut *self.0.lock();
        let read = state.reads.pop_front()?;
        state.reading.insert(context.worker);
        Some(at_once(context, read))
    }

    /// Whether any of the driver's reads is still queued or in flight.
    pub(super) fn is_sending(&self) -> bool {
        let state = self.0.lock();
        !state.reads.is_empty() || !state.reading.is_empty()
    }

    /// Restricts the load to these functions from now on.
    pub(super) fn restrict(&self, functions: Vec<&'static str>) {
        let state = &mut *self.0.lock();
        if state.load.shares().iter().any(|(f, _)| !functions.contains(f)) {
            state.only = functions;
        }
    }
}

impl State {
    fn retry(&mut self, context: Context) -> Option<Next> {
        let observer = self.observer.as_ref()?;
        let is_due = self.draws.is_multiple_of(RETRY_EVERY);
        let failing = is_due.then(|| observer.failing_key(context.node)).flatten();
        let untested = std::iter::from_fn(|| observer.take_untested_key(context.node));
        let mut candidates = failing.into_iter().chain(untested);
        let invocation = candidates.find_map(|(f, key)| {
            self.load.retry(Retry {
                context,
                f,
                key: &key,
            })
        })?;
        Some(at_once(context, invocation))
    }

    fn steered(&mut self, context: Context) -> Option<Next> {
        let place = self.wanted.iter().position(|(node, _)| *node == context.node)?;
        // Let the load choose every third operation, because a wanted operation may succeed only after other operations
        // have run.
        let (node, f) = (!self.draws.is_multiple_of(3)).then(|| self.wanted.remove(place))??;
        self.wanted.push_back((node, f));
        if !self.is_own {
            return Some(self.load.next_of(context, f)).filter(|next| matches!(next, Next::Invoke { .. }));
        }
        let mut place = self.overtaken.iter().position(|it| it.f == f);
        while place.is_none()
            && self.overtaken.len() < LOOK_AHEAD
            && let Next::Invoke { invocation, .. } = self.load.next(context)
        {
            place = (invocation.f == f).then_some(self.overtaken.len());
            self.overtaken.push_back(invocation);
        }
        Some(at_once(context, self.overtaken.remove(place?)?))
    }
}

impl Generator for Steering {
    fn next(&mut self, context: Context) -> Next {
        let state = &mut *self.0.lock();
        state.draws += 1;
        if state.is_paused {
            let until = Nanos(context.now.0 + POLL_NS);
            Next::Wait { until }
        } else if let Some(next) = state.retry(context).or_else(|| state.steered(context)) {
            next
        } else if !state.only.is_empty() {
            (state.load).next_of(context, state.only[state.draws / 3 % state.only.len()])
        } else if let Some(invocation) = state.overtaken.pop_front() {
            at_once(context, invocation)
        } else {
            state.load.next(context)
        }
    }

    fn next_of(&mut self, context: Context, f: &'static str) -> Next {
        self.0.lock().load.next_of(context, f)
    }

    fn update(&mut self, context: Context, invocation: &Invocation, outcome: &Outcome) {
        self.0.lock().load.update(context, invocation, outcome);
    }
}

/// Wraps a paced load, and sends the driver's reads ahead of the load's own operations.
pub(super) struct WithReads<G> {
    pub(super) inner: G,
    pub(super) steering: Steering,
}

impl<G: Generator> Generator for WithReads<G> {
    fn next(&mut self, context: Context) -> Next {
        (self.steering.next_read(context)).unwrap_or_else(|| self.inner.next(context))
    }

    fn update(&mut self, context: Context, invocation: &Invocation, outcome: &Outcome) {
        let was_read = self.steering.0.lock().reading.remove(&context.worker);
        if !was_read {
            self.inner.update(context, invocation, outcome);
        }
    }
}

impl Load for Steering {
    fn final_reads(&self, node: usize) -> Vec<Invocation> {
        self.0.lock().load.final_reads(node)
    }

    fn shares(&self) -> Vec<(&'static str, f64)> {
        self.0.lock().load.shares()
    }

    fn parts(&self) -> Vec<(&'static str, &'static str, f64)> {
        self.0.lock().load.parts()
    }
}

#[cfg(test)]
mod tests {
    use checker::history::Value;

    use super::*;

    /// Twelve numbered operations, of which only the tenth is `rare`.
    struct Script(i64);

    impl Generator for Script {
        fn next(&mut self, context: Context) -> Next {
            self.0 += 1;
            let f = if self.0 == 10 { "rare" } else { "usual" };
            match self.0 {
                ..=12 => at_once(context, Invocation::new(f, "k", Value::Int(self.0))),
                _ => Next::Done,
            }
        }
    }

    impl Load for Script {
        fn final_reads(&self, _: usize) -> Vec<Invocation> {
            Vec::new()
        }

        fn shares(&self) -> Vec<(&'static str, f64)> {
            Vec::new()
        }
    }

    #[test]
    fn wanted_operation_of_an_own_workload_overtakes_others_and_none_is_lost() {
        let mut steering = Steering::new(Box::new(Script(0)), true);
        steering.want(&[(1, "rare")]);
        let drawn = (0..).map_while(|turn| match steering.next(Context::at(0, 0, turn % 2)) {
            Next::Invoke { invocation, .. } => Some(invocation.value),
            _ => None,
        });
        let expected = [1, 10, 2, 3, 4, 5, 6, 7, 8, 9, 11, 12];
        assert_eq!(Vec::from_iter(drawn), expected.map(Value::Int));
    }
}
