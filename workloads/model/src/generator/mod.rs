//! Generators: pure values that decide each client's next operation.
//!
//! A [`Generator`] returns the next operation for an idle worker, and is notified of every completion. It reads no
//! clock and has its own seeded random number generator, so the same seed and the same calls give the same
//! operations. Each operation comes with its start time: the runner waits, and the generator never blocks.
//!
//! Every written value is unique for its key. A value therefore identifies its write, which makes checking both
//! precise and fast.

mod choice;
mod compose;
mod final_reads;
#[cfg(test)]
mod golden;
mod mixed;
mod pace;
mod unused;
mod window;
mod zipf;

pub use choice::KeyChoice;
pub(crate) use choice::Places;
pub(crate) use compose::{AnyGenerator, Limit, Mix, Only, Shared, Then};
pub use final_reads::FinalReads;
pub(crate) use mixed::{Kind, Mixed, MixedOptions};
pub use pace::{Arrivals, Pace};
pub(crate) use pace::{Paced, TimeLimit};
pub(crate) use unused::{Unused, key_number};
pub(crate) use window::Window;
pub(crate) use zipf::Zipf;

use std::time::Duration;

use checker::history::{Nanos, Value};

use crate::system::Outcome;

/// An operation to be invoked.
#[derive(Debug, Clone, PartialEq)]
pub struct Invocation {
    /// The operation's name in histories: `get`, `set`, `cas`.
    pub f: &'static str,
    /// The key. Empty for multi-key operations, which name their keys in the value.
    pub key: String,
    /// The input value, in the format of the history's model.
    pub value: Value,
    /// Whether it may be sent more than once.
    pub repeat: Option<Repeat>,
}

impl Invocation {
    /// An operation that is sent once.
    #[must_use]
    pub fn new(f: &'static str, key: impl Into<String>, value: Value) -> Self {
        Self {
            f,
            key: key.into(),
            value,
            repeat: None,
        }
    }
}

/// Allows an operation to be retried under one request id until it gets a response. The system must apply it only once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Repeat {
    /// The request id that all attempts share: `client:number`.
    pub name: String,
    /// If set, the client discards the first response as if it were lost, and retries after this delay.
    pub lost: Option<Duration>,
}

/// The worker that calls a generator, and the time of the call.
#[derive(Debug, Clone, Copy)]
pub struct Context {
    /// Now, on the run's clock.
    pub now: Nanos,
    /// The worker, from 0.
    pub worker: usize,
    /// The index of the node that the worker sends to.
    pub node: usize,
    /// The only operation that the worker may perform. A load that has none of them yet returns a wait.
    pub wanted: Option<&'static str>,
}

impl Context {
    /// The context of this worker and node at `now_ns`.
    pub fn at(now_ns: u64, worker: usize, node: usize) -> Self {
        let now = Nanos(now_ns);
        Self {
            now,
            worker,
            node,
            wanted: None,
        }
    }
}

/// What a worker should do next.
#[derive(Debug, Clone, PartialEq)]
pub enum Next {
    /// Invoke this, no earlier than `at`.
    Invoke {
        /// The start time on the run's clock. A time in the past means now.
        at: Nanos,
        /// The scheduled start in an open loop, from which latency is measured.
        intended: Option<Nanos>,
        /// The operation to invoke.
        invocation: Invocation,
    },
    /// Nothing for this worker now; ask again at `until` or later.
    Wait {
        /// When to ask again, on the run's clock.
        until: Nanos,
    },
    /// The generator has ended for this worker.
    Done,
}

/// How long an idle worker waits before it polls the generator again, in nanoseconds.
const AGAIN_NS: u64 = 1_000_000;

/// Invokes this operation without delay.
pub fn at_once(context: Context, invocation: Invocation) -> Next {
    Next::Invoke {
        at: context.now,
        intended: None,
        invocation,
    }
}

/// Makes the worker wait briefly and poll again.
pub fn soon(context: Context) -> Next {
    Next::Wait {
        until: Nanos(context.now.0 + AGAIN_NS),
    }
}

/// Whether the next operation is `f`. `wanted` decides if it is set, and `by_chance` otherwise.
pub(crate) fn is_to_be(f: &str, wanted: Option<&str>, by_chance: bool) -> bool {
    wanted.map_or(by_chance, |wanted| wanted == f)
}

/// A source of operations.
pub trait Generator: Send {
    /// The next operation for the worker in `context`.
    fn next(&mut self, context: Context) -> Next;

    /// The next operation named `f`, for workers that perform only that one. Returns a wait if there is none yet.
    fn next_of(&mut self, mut context: Context, f: &'static str) -> Next {
        context.wanted = Some(f);
        self.next(context)
    }

    /// Called for each completion, so that later operations can depend on earlier results.
    fn update(&mut self, _context: Context, _invocation: &Invocation, _outcome: &Outcome) {}
}

impl<G: Generator + ?Sized> Generator for Box<G> {
    fn next(&mut self, context: Context) -> Next {
        (**self).next(context)
    }

    fn update(&mut self, context: Context, invocation: &Invocation, outcome: &Outcome) {
        (**self).update(context, invocation, outcome);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(seed: u64) -> MixedOptions {
        MixedOptions {
            seed,
            keys: 4,
            operations_per_key: 50,
            kinds: vec![
                (Kind::Register, 2),
                (Kind::Mortal, 1),
                (Kind::Text, 1),
                (Kind::Repeated, 1),
            ],
            ..MixedOptions::default()
        }
    }

    /// Longer than any test runs.
    const LONG: Duration = Duration::from_secs(3600);

    /// The first `n` invocations when every operation succeeds.
    fn trace(seed: u64, n: usize) -> Vec<Invocation> {
        let mut generator = Mixed::new(options(seed));
        (0..n)
            .map(|i| {
                let context = Context::at(i as u64, i % 3, 0);
                let Next::Invoke { invocation, .. } = generator.next(context) else {
                    panic!("endless")
                };
                let outcome = Outcome::Ok {
                    value: (invocation.f == "get").then_some(Value::Nil),
                    rev: None,
                };
                generator.update(context, &invocation, &outcome);
                invocation
            })
            .collect()
    }

    #[test]
    fn one_seed_gives_one_sequence() {
        assert_eq!(trace(7, 2000), trace(7, 2000));
        assert_ne!(trace(7, 2000), trace(8, 2000));
    }

    #[test]
    fn written_values_are_unique_per_key_and_keys_retire() {
        let mut written = std::collections::BTreeSet::new();
        let mut per_key = std::collections::BTreeMap::<String, usize>::new();
        let mut seen = std::collections::BTreeSet::new();
        for invocation in trace(7, 5000) {
            *per_key.entry(invocation.key.clone()).or_default() += 1;
            seen.insert(invocation.f);
            let new = match (&invocation.f, &invocation.value) {
                (&("set" | "append"), value) => value.clone(),
                (&"cas", Value::List(pair)) => pair[1].clone(),
                (&("get" | "delete"), Value::Nil) => continue,
                other => panic!("{other:?}"),
            };
            assert!(written.insert((invocation.key, new)), "written twice");
        }
        assert_eq!(
            seen.into_iter().collect::<Vec<_>>(),
            ["append", "cas", "delete", "get", "set"]
        );
        assert!(per_key.len() >= 5000 / 50, "{} keys", per_key.len());
        assert!(per_key.values().all(|n| *n <= 50));
    }

    #[test]
    fn a_closed_load_never_catches_up_and_an_open_one_remembers_what_was_due() {
        let at = |pace, asked: &[u64]| {
            let mut generator = Paced::new(Mixed::new(options(1)), pace, 1_000_000_000.0 / 100.0);
            asked
                .iter()
                .map(|now| match generator.next(Context::at(*now, 0, 0)) {
                    Next::Invoke { at, intended, .. } => (at.0, intended.map(|n| n.0)),
                    other => panic!("{other:?}"),
                })
                .collect::<Vec<_>>()
        };
        let asked = [0, 0, 1000, 1000];
        assert_eq!(
            at(Pace::Closed, &asked),
            [(0, None), (100, None), (1000, None), (1100, None)]
        );
        assert_eq!(
            at(Pace::Open, &asked),
            [(0, Some(0)), (100, Some(100)), (200, Some(200)), (300, Some(300))]
        );
    }

    #[test]
    fn the_time_limit_cuts_what_is_due_later() {
        let paced = Paced::new(Mixed::new(options(1)), Pace::Closed, 1e7);
        let mut generator = TimeLimit::new(paced, Nanos(250));
        let mut count = 0;
        while let Next::Invoke { .. } = generator.next(Context::at(0, 0, 0)) {
            count += 1;
        }
        assert_eq!(count, 3);
    }

    /// The only worker of a node.
    fn context(now: u64, node: usize) -> Context {
        Context::at(now, node, node)
    }

    #[test]
    fn final_reads_read_every_key_through_every_node_until_one_succeeds() {
        let reads = ["a", "b"].map(|key| Invocation::new("get", key, Value::Nil));
        let mut generator = FinalReads::new(|_| reads.to_vec(), 2, Nanos(0), LONG, Nanos(10_000_000_000));
        let context = |now, worker| Context::at(now, worker, worker % 2);
        let mut read = Vec::new();
        let mut first = true;
        for now in (0..).step_by(10_000_000) {
            let mut done = 0;
            for worker in 0..4 {
                match generator.next(context(now, worker)) {
                    Next::Invoke { invocation, .. } => {
                        let failed = std::mem::take(&mut first);
                        let outcome = if failed {
                            Outcome::fail("no leader")
                        } else {
                            read.push((worker % 2, invocation.key.clone()));
                            Outcome::told(Value::Nil)
                        };
                        generator.update(context(now, worker), &invocation, &outcome);
                    }
                    Next::Wait { .. } => {}
                    Next::Done => done += 1,
                }
            }
            if done == 4 {
                break;
            }
        }
        read.sort();
        assert_eq!(
            read,
            [(0, "a".into()), (0, "b".into()), (1, "a".into()), (1, "b".into())]
        );
    }

    #[test]
    fn final_reads_leave_a_node_alone_that_does_not_answer() {
        let reads = ["a", "b"].map(|key| Invocation::new("get", key, Value::Nil));
        let mut generator = FinalReads::new(|_| reads.to_vec(), 2, Nanos(0), LONG, Nanos(10_000_000_000));
        let Next::Invoke { invocation, .. } = generator.next(context(0, 0)) else {
            panic!("a read")
        };
        let error = "connection refused".into();
        generator.update(context(5, 0), &invocation, &Outcome::Fail { error });
        let Next::Wait { until } = generator.next(context(6, 0)) else {
            panic!("left alone, though another read is due")
        };
        assert!(
            matches!(generator.next(context(6, 1)), Next::Invoke { .. }),
            "the other node"
        );
        assert!(matches!(
            generator.next(Context {
                now: until,
                ..context(0, 0)
            }),
            Next::Invoke { .. }
        ));
    }

    #[test]
    fn final_reads_ask_a_redirecting_node_only_for_unread_keys() {
        let reads = ["a", "b"].map(|key| Invocation::new("get", key, Value::Nil));
        let mut generator = FinalReads::new(|_| reads.to_vec(), 2, Nanos(0), LONG, Nanos(10_000_000_000));
        let mut asked = Vec::new();
        // Node 0 is the leader for its first response. After that, node 1 is.
        for (now, node, leads) in [
            (0, 1, false),
            (1, 0, true),
            (2, 0, false),
            (1_000_000_000, 1, true),
            // Node 1 no longer redirects, so it also gets the read that node 0 had served.
            (1_000_000_001, 1, true),
        ] {
            let Next::Invoke { invocation, .. } = generator.next(context(now, node)) else {
                panic!("node {node} is asked at {now}")
            };
            let outcome = if leads {
                Outcome::told(Value::Nil)
            } else {
                Outcome::elsewhere("307")
            };
            generator.update(context(now, node), &invocation, &outcome);
            asked.push((node, invocation.key));
        }
        assert_eq!(
            asked,
            [(1, "b"), (0, "a"), (0, "b"), (1, "b"), (1, "a")].map(|(node, key)| (node, key.to_owned()))
        );
        for node in [0, 1] {
            assert_eq!(generator.next(context(2_000_000_000, node)), Next::Done);
        }
        assert_eq!(generator.unread(), 0);
    }

    #[test]
    fn final_reads_go_on_while_some_succeed_and_end_at_their_deadline() {
        const PATIENCE: u64 = 10;
        let reads = |_| vec![Invocation::new("get", "a", Value::Nil); 9];
        let patience = Duration::from_nanos(PATIENCE);
        let mut generator = FinalReads::new(reads, 2, Nanos(0), patience, Nanos(50));
        let mut ask = |now, node, outcome: Outcome| match generator.next(context(now, node)) {
            Next::Invoke { invocation, .. } => generator.update(context(now, node), &invocation, &outcome),
            Next::Done => panic!("given up at {now}"),
            Next::Wait { .. } => {}
        };
        let refused = || Outcome::fail("no leader");
        // The first node makes progress, and the second does not.
        for now in [8, 16, 24, 32, 40, 48] {
            ask(now, 0, Outcome::told(Value::Nil));
            if now < PATIENCE {
                ask(now, 1, refused());
            }
        }
        assert_eq!(generator.next(context(PATIENCE, 1)), Next::Done);
        assert_eq!(
            generator.next(context(50, 0)),
            Next::Done,
            "the deadline is for all"
        );
        assert_eq!(generator.unread(), 3 + 9);
    }
}
