//! The `write-once` workload: no key is written twice, so no later write can hide a loss.

use std::collections::BTreeSet;

use checker::history::Value;
use rand::rngs::ChaCha12Rng;
use rand::{RngExt, SeedableRng};

use super::{Load, LoadOptions, SEARCHABLE, Workload, get, plainly};
use crate::generator::{Context, Generator, Invocation, Next, Unused, at_once, is_to_be};
use crate::system::Outcome;

/// `set` on a new key each time, and `get`.
pub static WRITE_ONCE: Workload = Workload {
    name: "write-once",
    about: "each key is set once, and read soon afterwards and much later",
    model: "kv",
    needs: &["get", "set"],
    load: |options| Box::new(FreshKeys::new(options)),
    speak: plainly,
};

/// The share of reads.
const READS: f64 = 0.45;
/// The share of reads that go to one of the latest writes, whether or not it has completed.
const RACING: f64 = 0.3;

struct FreshKeys {
    rng: ChaCha12Rng,
    /// The number of writes so far, including those that wait for their turn.
    drawn: usize,
    /// The keys whose write may have reached a node, whatever its outcome. The final reads cover these.
    sent: Vec<String>,
    /// The workers whose latest operation failed for lack of a connection.
    disconnected: BTreeSet<usize>,
    /// The keys that must exist, oldest first.
    acknowledged: Vec<String>,
}

impl FreshKeys {
    fn new(options: &LoadOptions) -> Self {
        Self {
            rng: ChaCha12Rng::seed_from_u64(options.seed),
            drawn: 0,
            sent: Vec::new(),
            disconnected: BTreeSet::new(),
            acknowledged: Vec::new(),
        }
    }

    /// An index below `count`, or 0. Each order of magnitude of its distance from the end is equally likely.
    fn recent(&mut self, count: usize) -> usize {
        let age = (count as f64 + 1.0).powf(self.rng.random());
        count.saturating_sub(age as usize)
    }

    /// A long value, which is easy to find in the nodes' logs and messages.
    fn value(&mut self) -> i64 {
        self.rng.random_range(SEARCHABLE)
    }
}

impl Generator for FreshKeys {
    fn next(&mut self, context: Context) -> Next {
        let invocation = if !is_to_be("get", context.wanted, self.rng.random_bool(READS)) {
            let value = Value::Int(self.value());
            self.drawn += 1;
            Invocation::new("set", format!("k{}", self.drawn - 1), value)
        } else if self.acknowledged.is_empty() || self.rng.random_bool(RACING) {
            get(format!("k{}", self.recent(self.drawn)))
        } else {
            let place = self.recent(self.acknowledged.len());
            get(&self.acknowledged[place])
        };
        at_once(context, invocation)
    }

    fn update(&mut self, context: Context, invocation: &Invocation, outcome: &Outcome) {
        // During an outage, thousands of writes fail without being sent, and reading them all would take longer than the
        // load. A worker's first such failure is still read, because its client may wrongly report a write as failed
        // when the connection breaks under it.
        if !outcome.is_unsent() {
            self.disconnected.remove(&context.worker);
        } else if !self.disconnected.insert(context.worker) {
            return;
        }
        if invocation.f == "set" {
            self.sent.push(invocation.key.clone());
            if matches!(outcome, Outcome::Ok { .. }) {
                self.acknowledged.push(invocation.key.clone());
            }
        }
    }
}

impl Load for FreshKeys {
    fn reserve(&mut self, wanted: Unused<'_>) -> Option<i64> {
        if wanted != Unused::Key {
            return Some(self.value());
        }
        self.drawn += 1;
        Some(self.drawn as i64 - 1)
    }

    fn final_reads(&self, _node: usize) -> Vec<Invocation> {
        match &self.sent[..] {
            [] => vec![get("k0")],
            sent => sent.iter().map(get).collect(),
        }
    }

    fn shares(&self) -> Vec<(&'static str, f64)> {
        vec![("get", READS), ("set", 1.0 - READS)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system::System;

    #[test]
    fn no_key_is_written_twice_and_refused_writes_are_read_too() {
        let system = System::find("kvnode").expect("built in");
        let mut load = FreshKeys::new(&LoadOptions::for_system(&system, 1, 10, 400));
        let (context, mut written) = (Context::at(0, 0, 0), BTreeSet::new());
        for outcome in [Outcome::DONE, Outcome::fail("refused")].iter().cycle().take(500) {
            let Next::Invoke { invocation, .. } = load.next(context) else {
                panic!("the load never waits");
            };
            assert!(invocation.f == "get" || written.insert(invocation.key.clone()));
            load.update(context, &invocation, outcome);
        }
        assert_eq!(
            BTreeSet::from_iter(load.final_reads(0).into_iter().map(|it| it.key)),
            written
        );
    }

    #[test]
    fn final_reads_leave_out_the_writes_of_a_worker_that_was_already_disconnected() {
        let system = System::find("kvnode").expect("built in");
        let mut load = FreshKeys::new(&LoadOptions::for_system(&system, 1, 10, 400));
        let unsent = || Outcome::fail("connection refused");
        for (worker, key, outcome) in [
            (0, "first", unsent()),
            (1, "other worker", unsent()),
            (0, "second", unsent()),
            (0, "refused", Outcome::fail("503 no leader")),
            (0, "first again", unsent()),
            (0, "unknown", Outcome::info("connection reset")),
        ] {
            let write = Invocation::new("set", key, Value::Int(1));
            load.update(Context::at(0, worker, 0), &write, &outcome);
        }
        assert_eq!(
            Vec::from_iter(load.final_reads(0).into_iter().map(|it| it.key)),
            ["first", "other worker", "refused", "first again", "unknown"]
        );
    }
}
