//! Reads the recently written keys through the nodes that return from a fault.
//!
//! A lost write is visible only until the key is written again, which takes milliseconds under load. So the clients of
//! a returning node read those keys before anything else.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use checker::history::Nanos;
use ordeal_judge::is_mutation;
use ordeal_model::{Context, Generator, Invocation, Load, Next, Outcome, at_once, is_elsewhere};
use parking_lot::Mutex;

use crate::runner::policy::sides::Nodes;

/// How many of the last written keys are read.
const RECENT_KEYS: usize = 16;
/// The time between two attempts at a node that does not serve yet.
const RETRY_NS: u64 = 100_000_000;
/// How long a node's clients do only these reads. After that they continue the load between attempts.
const EXCLUSIVE_NS: u64 = 1_000_000_000;
/// How long to keep trying a node.
const LIMIT_NS: u64 = 60_000_000_000;

/// The nodes whose fault has ended since the load last checked.
pub(crate) type Returned = Arc<Mutex<Nodes>>;

/// The outstanding rereads of one node.
struct Pending {
    reads: VecDeque<Invocation>,
    since: Nanos,
    next_attempt: Nanos,
}

/// Wraps a load and inserts the rereads.
pub(crate) struct Rereads {
    pub load: Box<dyn Load>,
    returned: Returned,
    /// The read functions that may be used. Empty if rereads are disabled.
    reads: Vec<&'static str>,
    /// The recently written keys, newest first.
    written: VecDeque<String>,
    pending: BTreeMap<usize, Pending>,
    /// The workers that have a reread in flight.
    reading: BTreeSet<usize>,
    /// Whether the load has returned `Next::Done` to any worker.
    is_over: bool,
}

impl Rereads {
    /// Adds reads only if `is_allowed` and the load has such reads itself.
    pub(crate) fn new(load: Box<dyn Load>, returned: Returned, is_allowed: bool) -> Self {
        let functions = load.shares().into_iter().map(|(f, _)| f);
        Self {
            reads: functions
                .filter(|f| is_allowed && matches!(*f, "get" | "read"))
                .collect(),
            load,
            returned,
            written: VecDeque::new(),
            pending: BTreeMap::new(),
            reading: BTreeSet::new(),
            is_over: false,
        }
    }

    fn take_returned(&mut self, now: Nanos) {
        let returned = std::mem::take(&mut *self.returned.lock());
        for node in returned {
            let mut reads = self.load.final_reads(node);
            reads.retain(|read| self.reads.contains(&read.f) && self.written.contains(&read.key));
            let pending = Pending {
                reads: reads.into(),
                since: now,
                next_attempt: now,
            };
            self.pending.insert(node, pending);
        }
    }
}

impl Generator for Rereads {
    fn next(&mut self, context: Context) -> Next {
        if self.reads.is_empty() {
            return self.load.next(context);
        }
        let now = context.now;
        self.take_returned(now);
        let is_due = |pending: &&mut Pending| !pending.reads.is_empty() && now.0 < pending.since.0 + LIMIT_NS;
        if let Some(pending) = self
            .pending
            .get_mut(&context.node)
            .filter(is_due)
            .filter(|_| !self.is_over)
        {
            let is_exclusive = now.0 < pending.since.0 + EXCLUSIVE_NS;
            if now >= pending.next_attempt {
                if !is_exclusive {
                    // Allow only one reread at a time, so that reads that hang cannot keep every client from writing.
                    pending.next_attempt = Nanos(u64::MAX);
                }
                self.reading.insert(context.worker);
                return at_once(context, pending.reads.pop_front().expect("it is not empty"));
            } else if is_exclusive {
                // Wait no longer than the exclusive period. The load's clock goes back after an audit, so that period
                // can apply again while a later reread is in flight, and `next_attempt` is then `u64::MAX`.
                let until = Nanos(pending.next_attempt.0.min(pending.since.0 + EXCLUSIVE_NS));
                return Next::Wait { until };
            }
        }
        let next = self.load.next(context);
        self.is_over |= matches!(next, Next::Done);
        next
    }

    fn update(&mut self, context: Context, invocation: &Invocation, outcome: &Outcome) {
        if !self.reading.remove(&context.worker) {
            let is_ok = matches!(outcome, Outcome::Ok { .. });
            if !self.reads.is_empty() && is_ok && is_mutation(invocation.f, &invocation.value) {
                self.written.retain(|key| *key != invocation.key);
                self.written.push_front(invocation.key.clone());
                self.written.truncate(RECENT_KEYS);
            }
            return self.load.update(context, invocation, outcome);
        }
        let Some(pending) = self.pending.get_mut(&context.node) else {
            return;
        };
        pending.next_attempt = context.now;
        match outcome {
            Outcome::Fail { error } if is_elsewhere(error) => pending.reads.clear(),
            Outcome::Fail { .. } | Outcome::Info { .. } => {
                pending.reads.push_back(invocation.clone());
                pending.next_attempt.0 += RETRY_NS;
            }
            Outcome::Ok { .. } | Outcome::Mismatch { .. } => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Settings;

    /// Performs the next operation of a worker at node 1, and returns it.
    fn perform(load: &mut Rereads, ms: u64, outcome: &Outcome) -> Option<Invocation> {
        let context = Context {
            now: Nanos(ms * 1_000_000),
            worker: 1,
            node: 1,
            wanted: None,
        };
        let Next::Invoke { invocation, .. } = load.next(context) else {
            return None;
        };
        load.update(context, &invocation, outcome);
        Some(invocation)
    }

    #[test]
    fn worker_does_not_wait_for_ever_if_the_clock_goes_back() {
        let load = Settings::typed("--workload register --seed 1")
            .expect("consistent")
            .load()
            .expect("a load");
        let mut load = Rereads::new(load, Returned::default(), true);
        (0..100).for_each(|ms| drop(perform(&mut load, ms, &Outcome::DONE)));
        load.returned.lock().insert(1);
        perform(&mut load, 100, &Outcome::fail("refused"));
        let mut next = |ms: u64, worker| {
            load.next(Context {
                now: Nanos(ms * 1_000_000),
                worker,
                node: 1,
                wanted: None,
            })
        };
        assert!(matches!(next(5000, 1), Next::Invoke { .. }));
        assert!(matches!(
            next(500, 2),
            Next::Wait {
                until: Nanos(1_100_000_000)
            }
        ));
    }

    #[test]
    fn a_node_that_returns_is_read_until_it_has_shown_every_recent_key() {
        let load = Settings::typed("--workload register --seed 1")
            .expect("consistent")
            .load()
            .expect("a load");
        let returned = Returned::default();
        let mut load = Rereads::new(load, returned.clone(), true);
        let earlier = (0..100).filter_map(|ms| perform(&mut load, ms, &Outcome::DONE));
        let written: BTreeSet<String> = earlier
            .filter(|done| done.f == "set")
            .map(|set| set.key)
            .collect();
        assert!(written.len() > 5);

        returned.lock().insert(1);
        let refused = perform(&mut load, 100, &Outcome::fail("refused")).expect("a read");
        assert_eq!(
            (refused.f, perform(&mut load, 150, &Outcome::DONE)),
            ("get", None)
        );
        let reads: Vec<_> = written
            .iter()
            .filter_map(|_| perform(&mut load, 200, &Outcome::DONE))
            .collect();
        assert!(reads.iter().all(|read| read.f == "get"));
        assert_eq!(
            reads.into_iter().map(|read| read.key).collect::<BTreeSet<_>>(),
            written
        );
        assert!(
            (200..300).any(|ms| perform(&mut load, ms, &Outcome::DONE).is_some_and(|next| next.f == "set"))
        );
    }
}
