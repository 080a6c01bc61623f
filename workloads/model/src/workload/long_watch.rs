//! The `long-watch` workload: watches stay open at one node while it falls behind and catches up.
//!
//! Each node has up to two streams, each read by one client in a series of `watch` operations. The first follows the
//! writes. The second starts at a revision far in the future, and must deliver nothing before it.

use std::collections::BTreeMap;

use checker::history::Value;
use rand::rngs::ChaCha12Rng;
use rand::{RngExt, SeedableRng};

use super::watch::{WATCH, last_revision, watch};
use super::{Load, LoadOptions, Say, Workload, get, in_vain};
use crate::generator::{Context, Generator, Invocation, Next, Unused, Window, at_once, is_to_be};
use crate::system::{ErrorCode, Outcome};

/// `set`, `get`, and `watch` with a `stream` number.
pub(super) static LONG_WATCH: Workload = Workload {
    name: "long-watch",
    about: "watches stay open at each node, some from a future revision, while the other clients mostly write",
    model: "watch",
    needs: &["get", "set", "watch"],
    load: |options| Box::new(LongWatches::new(options)),
    speak,
};

/// The share of reads. It is small, so that an isolated node soon misses enough writes to need a snapshot.
const READS: f64 = 0.1;
/// How many revisions ahead a node's second stream starts: more than a node can miss during a fault.
const AHEAD: i64 = 1 << 20;

fn speak(invocation: &Invocation, answers: &[Outcome]) -> Say {
    match (invocation.f, answers.last()) {
        ("watch", Some(Outcome::Ok { value, .. })) => match value.as_ref().and_then(Value::as_list) {
            None => Say::Over(Outcome::fail(ErrorCode::Compacted.with(""))),
            // An empty result does not count as a response: a connection to a paused node is just as silent.
            Some([]) => Say::Over(in_vain("no change")),
            Some(_) => (WATCH.speak)(invocation, answers),
        },
        _ => (WATCH.speak)(invocation, answers),
    }
}

struct Stream {
    node: usize,
    /// The revision after which it wants changes; none if it must start again.
    from: Option<i64>,
    /// How many revisions beyond the newest one the stream starts.
    ahead: i64,
}

struct LongWatches {
    rng: ChaCha12Rng,
    operations_per_key: u32,
    window: Window<()>,
    /// Every worker seen so far, and its stream if it has one. A stream has the same number as its worker.
    workers: BTreeMap<usize, Option<Stream>>,
    /// The highest revision of an acknowledged write.
    newest: i64,
}

impl LongWatches {
    fn new(options: &LoadOptions) -> Self {
        let operations_per_key = options.operations_per_key;
        Self {
            rng: ChaCha12Rng::seed_from_u64(options.seed),
            operations_per_key,
            window: Window::new(options.keys, options.choice, || ((), operations_per_key)),
            workers: BTreeMap::new(),
            newest: 0,
        }
    }

    fn streams_at(&self, node: usize) -> usize {
        let streams = self.workers.values().flatten();
        streams.filter(|stream| stream.node == node).count()
    }

    /// Whether this worker watches. At most half of the workers do.
    fn is_watcher(&self, context: Context) -> bool {
        match self.workers.get(&context.worker) {
            Some(stream) => stream.is_some(),
            None => {
                let watchers = self.workers.values().flatten().count();
                2 * watchers < self.workers.len() && self.streams_at(context.node) < 2
            }
        }
    }

    fn watch(&mut self, context: Context) -> Invocation {
        let ahead = [0, AHEAD][self.streams_at(context.node) % 2];
        let stream = self.workers.entry(context.worker).or_default();
        let stream = stream.get_or_insert(Stream {
            node: context.node,
            from: None,
            ahead,
        });
        let start = self.newest + stream.ahead;
        let mut invocation = watch(*stream.from.get_or_insert(start), None);
        let number = (Value::from("stream"), Value::Int(context.worker as i64));
        let fields = invocation.value.as_map().unwrap_or_default().iter().cloned();
        invocation.value = Value::map(fields.chain([number]));
        invocation
    }
}

impl Generator for LongWatches {
    fn next(&mut self, context: Context) -> Next {
        if is_to_be("watch", context.wanted, self.is_watcher(context)) {
            return at_once(context, self.watch(context));
        }
        self.workers.entry(context.worker).or_default();
        let (place, reads) = (self.window.draw(&mut self.rng), self.rng.random_bool(READS));
        let fresh = ((), self.operations_per_key);
        let (key, (), last) = self.window.take_numbered(place, || fresh);
        if is_to_be("get", context.wanted, reads) {
            return at_once(context, get(key));
        }
        *last += 1;
        at_once(context, Invocation::new("set", key, Value::Int(*last)))
    }

    fn update(&mut self, context: Context, invocation: &Invocation, outcome: &Outcome) {
        if let Outcome::Ok { rev: Some(rev), .. } = outcome {
            self.newest = self.newest.max(*rev);
        }
        let ("watch", Some(Some(stream))) = (invocation.f, self.workers.get_mut(&context.worker)) else {
            return;
        };
        stream.from = match outcome {
            Outcome::Fail { error } if ErrorCode::of(error) == Some(ErrorCode::Compacted) => None,
            Outcome::Ok { .. } if stream.ahead > 0 => None,
            // Continue after the last change received. If the stream broke, the client reconnects from that revision.
            _ => stream.from.max(last_revision(outcome)),
        };
    }
}

impl Load for LongWatches {
    fn reserve(&mut self, wanted: Unused<'_>) -> Option<i64> {
        self.window.reserve(wanted)
    }

    fn final_reads(&self, _node: usize) -> Vec<Invocation> {
        let last = (self.newest > 0).then(|| watch(self.newest - 1, Some(self.newest)));
        last.into_iter()
            .chain(self.window.used().into_iter().map(get))
            .collect()
    }

    fn shares(&self) -> Vec<(&'static str, f64)> {
        // The watches' share is tiny, because the number of streams limits them, not the rate.
        vec![("set", 0.99 - READS), ("get", READS), ("watch", 0.001)]
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::system::System;

    /// A load whose twelve workers, on two nodes, have each asked once, and which then saw a write at revision 40.
    fn started() -> (LongWatches, Vec<Context>) {
        let system = System::find("etcd").expect("shipped");
        let mut load = LongWatches::new(&LoadOptions::for_system(&system, 1, 10, 400));
        let workers = (0..12).map(|worker| Context::at(0, worker, worker % 2));
        let watchers = workers.filter(|context| next(&mut load, *context).f == "watch");
        let watchers = watchers.collect();
        let done = Outcome::Ok {
            value: None,
            rev: Some(40),
        };
        load.update(
            Context::at(0, 0, 0),
            &Invocation::new("set", "k0", Value::Int(1)),
            &done,
        );
        (load, watchers)
    }

    fn next(load: &mut LongWatches, context: Context) -> Invocation {
        match load.next(context) {
            Next::Invoke { invocation, .. } => invocation,
            other => panic!("{other:?}"),
        }
    }

    /// Gives the worker's next watch the client's `response`, and returns where the watch after it starts.
    fn after(load: &mut LongWatches, context: Context, response: Outcome) -> serde_json::Value {
        let asked = next(load, context);
        let Say::Over(outcome) = speak(&asked, &[response]) else {
            panic!("one request is enough")
        };
        load.update(context, &asked, &outcome);
        let value = next(load, context).value.to_json();
        assert_eq!(value["stream"], context.worker);
        value["from"].clone()
    }

    fn delivered(changes: serde_json::Value) -> Outcome {
        Outcome::told(Value::from(changes))
    }

    #[test]
    fn each_node_gets_two_streams() {
        let nodes: Vec<usize> = started().1.iter().map(|context| context.node).collect();
        assert_eq!(nodes, [1, 1, 0, 0]);
    }

    #[test]
    fn a_following_stream_keeps_its_place_until_that_is_compacted() {
        let (mut load, watchers) = started();
        for (response, from) in [
            (delivered(json!([[3, "k0", 1], [7, "k0", 2]])), 7),
            (delivered(json!([])), 7),
            (Outcome::fail("connection refused"), 7),
            (delivered(json!(null)), 40),
        ] {
            assert_eq!(after(&mut load, watchers[0], response), from);
        }
    }

    #[test]
    fn a_future_stream_starts_again_when_it_is_reached() {
        let (mut load, watchers) = started();
        assert_eq!(after(&mut load, watchers[1], delivered(json!([]))), AHEAD);
        let reached = delivered(json!([[AHEAD + 1, "k0", 1]]));
        assert_eq!(after(&mut load, watchers[1], reached), AHEAD + 40);
    }
}
