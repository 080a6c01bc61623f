//! The `watch` workload: watchers must receive every change once, in order.

use std::collections::{BTreeMap, VecDeque};

use checker::history::Value;
use rand::rngs::ChaCha12Rng;
use rand::{RngExt, SeedableRng};

use super::{Load, LoadOptions, Say, Workload, get};
use crate::generator::{Context, Generator, Invocation, Next, Unused, Window, at_once, is_to_be, soon};
use crate::system::{ErrorCode, Outcome};

/// `set`, `cas` and `get` of keys, and `watch` of all of them from a revision on.
pub(super) static WATCH: Workload = Workload {
    name: "watch",
    about: "a few clients watch all changes and keep reconnecting, while the others write and read",
    model: "watch",
    needs: &["get", "set", "cas", "watch"],
    load: |options| Box::new(Listen::new(options)),
    speak,
};

/// The prefix of all keys.
const PREFIX: &str = "k";
/// How many streams of changes are followed at once. Any free worker continues a stream, so it can resume at a
/// different node from the one where it broke.
const STREAMS: usize = 4;
/// Share of watches, 0 to 1, as long as a stream is free.
const WATCHES: f64 = 0.05;
/// Share of reads, 0 to 1.
const READS: f64 = 0.4;
/// Share of compare-and-sets among the writes, 0 to 1.
const CAS: f64 = 0.4;
/// A stream starts over after this many watches that returned nothing despite newer writes. The nodes may have
/// compacted the changes that it missed.
const FRUITLESS: u32 = 8;

fn speak(invocation: &Invocation, answers: &[Outcome]) -> Say {
    match (invocation.f, answers.last()) {
        (_, None) => Say::Ask(invocation.clone()),
        // A nil result means that the system has compacted the requested changes.
        ("watch", Some(Outcome::Ok { value, .. })) if value.as_ref().is_none_or(Value::is_nil) => {
            Say::Over(match invocation.value.to_json().get("to") {
                None => Outcome::told(Value::List(Vec::new())),
                // A watch with `to` had to reach that revision, so it has failed.
                Some(_) => Outcome::fail(ErrorCode::Compacted.with("")),
            })
        }
        (_, Some(outcome)) => Say::Over(outcome.clone()),
    }
}

/// The position of one stream of changes.
#[derive(Debug, Clone, Default)]
struct Stream {
    /// The revision from which it resumes.
    at: i64,
    /// The number of consecutive watches that returned nothing despite newer writes.
    fruitless: u32,
}

/// A key as the generator knows it.
#[derive(Debug, Default)]
struct Known {
    /// The last value that any client saw.
    seen: Value,
}

struct Listen {
    rng: ChaCha12Rng,
    lives: u32,
    window: Window<Known>,
    /// The streams that no worker is following, longest idle first.
    free: VecDeque<Stream>,
    /// The stream that each worker is following.
    followed: BTreeMap<usize, Stream>,
    /// The highest revision returned to a write.
    newest: i64,
}

impl Listen {
    fn new(options: &LoadOptions) -> Self {
        let lives = options.operations_per_key;
        Self {
            rng: ChaCha12Rng::seed_from_u64(options.seed),
            lives,
            window: Window::new(options.keys, options.choice, || (Known::default(), lives)),
            free: vec![Stream::default(); STREAMS].into(),
            followed: BTreeMap::new(),
            newest: 0,
        }
    }

    fn change_or_read(&mut self, wanted: Option<&str>) -> Invocation {
        let place = self.window.draw(&mut self.rng);
        let (dice, cas): (f64, bool) = (self.rng.random(), self.rng.random_bool(CAS));
        let lives = self.lives;
        let (name, key, last) = self.window.take_numbered(place, || (Known::default(), lives));
        if is_to_be("get", wanted, dice < READS) {
            return get(name);
        }
        *last += 1;
        let new = Value::Int(*last);
        if is_to_be("cas", wanted, cas) {
            Invocation::new("cas", name, Value::List(vec![key.seen.clone(), new]))
        } else {
            Invocation::new("set", name, new)
        }
    }
}

pub(super) fn watch(from: i64, to: Option<i64>) -> Invocation {
    let to = to.map(|to| (Value::from("to"), Value::Int(to)));
    let asked = [
        (Value::from("prefix"), Value::from(PREFIX)),
        (Value::from("from"), Value::Int(from)),
    ];
    Invocation::new("watch", "", Value::map(asked.into_iter().chain(to)))
}

/// The highest revision among the changes that a watch returned.
pub(super) fn last_revision(outcome: &Outcome) -> Option<i64> {
    let Outcome::Ok {
        value: Some(value), ..
    } = outcome
    else {
        return None;
    };
    let revisions = value
        .as_list()?
        .iter()
        .filter_map(|change| change.as_list()?.first()?.as_int());
    revisions.max()
}

impl Generator for Listen {
    fn next(&mut self, context: Context) -> Next {
        let listens = is_to_be("watch", context.wanted, self.rng.random_bool(WATCHES));
        let stream = if listens { self.free.pop_front() } else { None };
        let invocation = match stream {
            Some(stream) => {
                let asked = watch(stream.at, None);
                self.followed.insert(context.worker, stream);
                asked
            }
            None if context.wanted == Some("watch") => return soon(context),
            None => self.change_or_read(context.wanted),
        };
        at_once(context, invocation)
    }

    fn update(&mut self, context: Context, invocation: &Invocation, outcome: &Outcome) {
        if invocation.f == "watch" {
            let Some(mut stream) = self.followed.remove(&context.worker) else {
                return;
            };
            match last_revision(outcome) {
                Some(last) => {
                    stream.at = stream.at.max(last);
                    stream.fruitless = 0;
                }
                None if stream.at < self.newest => stream.fruitless += 1,
                None => {}
            }
            if stream.fruitless >= FRUITLESS {
                stream = Stream {
                    at: self.newest,
                    fruitless: 0,
                };
            }
            self.free.push_back(stream);
            return;
        }
        if let Outcome::Ok { rev: Some(rev), .. } = outcome {
            self.newest = self.newest.max(*rev);
        }
        let seen = match (outcome, invocation.value.as_list()) {
            (
                Outcome::Ok {
                    value: Some(value), ..
                },
                _,
            ) => value.clone(),
            (Outcome::Ok { value: None, .. }, Some([_, new])) => new.clone(),
            (Outcome::Ok { value: None, .. }, _) => invocation.value.clone(),
            (Outcome::Mismatch { current: Some(value) }, _) => value.clone(),
            _ => return,
        };
        if let Some(key) = self.window.known(&invocation.key) {
            key.seen = seen;
        }
    }
}

impl Load for Listen {
    fn reserve(&mut self, wanted: Unused<'_>) -> Option<i64> {
        self.window.reserve(wanted)
    }

    fn final_reads(&self, node: usize) -> Vec<Invocation> {
        // Each node delivers the rest of some stream, up to the last acknowledged write.
        let streams: Vec<&Stream> = self.free.iter().chain(self.followed.values()).collect();
        let from = streams.get(node % STREAMS).map_or(0, |stream| stream.at);
        let last = (self.newest > 0).then_some(self.newest);
        let reads = self.window.used().into_iter().map(get);
        // Request at least the last change, even if the stream has had it: otherwise the node sends nothing.
        let before_last = (self.newest - 1).max(0);
        let from = from.min(before_last);
        // Also ask for the last change alone: a node that has compacted the older changes may still have that one.
        let again = (from < before_last).then(|| watch(before_last, last));
        std::iter::once(watch(from, last))
            .chain(again)
            .chain(reads)
            .collect()
    }

    fn shares(&self) -> Vec<(&'static str, f64)> {
        let rest = 1.0 - WATCHES;
        vec![
            ("watch", WATCHES),
            ("get", rest * READS),
            ("set", rest * (1.0 - READS) * (1.0 - CAS)),
            ("cas", rest * (1.0 - READS) * CAS),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listening() -> Listen {
        Listen::new(&LoadOptions {
            seed: 3,
            keys: 2,
            choice: crate::generator::KeyChoice::Uniform,
            operations_per_key: 30,
            appends: false,
            deletes: false,
            swaps: true,
            repeats: false,
            transactions: false,
        })
    }

    /// A generator that has seen a write at this revision.
    fn after_a_write_at(rev: i64) -> Listen {
        let mut listen = listening();
        let set = Invocation::new("set", "k0", Value::Int(1));
        let done = Outcome::Ok {
            value: None,
            rev: Some(rev),
        };
        listen.update(context(), &set, &done);
        listen
    }

    /// The next watch of worker 0 that the generator asks for.
    fn next_watch(listen: &mut Listen) -> Invocation {
        let context = context();
        loop {
            let Next::Invoke { invocation, .. } = listen.next(context) else {
                panic!("endless")
            };
            if invocation.f == "watch" {
                return invocation;
            }
        }
    }

    fn context() -> Context {
        Context::at(0, 0, 0)
    }

    fn from(invocation: &Invocation) -> i64 {
        invocation.value.to_json()["from"].as_i64().expect("a revision")
    }

    fn delivered(revisions: &[i64]) -> Outcome {
        let change = |rev: &i64| Value::List(vec![Value::Int(*rev), Value::from("k0"), Value::Int(1)]);
        Outcome::told(Value::List(revisions.iter().map(change).collect()))
    }

    #[test]
    fn a_stream_resumes_after_its_last_change_and_does_not_advance_on_failure() {
        let mut listen = listening();
        for _ in 0..STREAMS {
            let watch = next_watch(&mut listen);
            assert_eq!(from(&watch), 0);
            listen.update(context(), &watch, &delivered(&[3, 7]));
        }
        for round in 0..3 * STREAMS {
            let watch = next_watch(&mut listen);
            assert_eq!(from(&watch), 7, "round {round}");
            let error = "refused".to_owned();
            listen.update(context(), &watch, &Outcome::Fail { error });
        }
    }

    #[test]
    fn a_stream_that_nobody_can_go_on_with_begins_anew() {
        let mut listen = after_a_write_at(40);
        for _ in 0..FRUITLESS as usize * STREAMS {
            let watch = next_watch(&mut listen);
            assert_eq!(from(&watch), 0);
            listen.update(context(), &watch, &delivered(&[]));
        }
        assert_eq!(from(&next_watch(&mut listen)), 40);
    }

    #[test]
    fn at_the_end_every_node_has_something_to_tell() {
        let mut listen = after_a_write_at(40);
        for at in [12, 40, 41] {
            for _ in 0..STREAMS {
                let watch = next_watch(&mut listen);
                listen.update(context(), &watch, &delivered(&[at]));
            }
            let last = &listen.final_reads(1)[0];
            assert_eq!((last.f, from(last)), ("watch", at.min(39)));
            assert_eq!(last.value.to_json()["to"], 40);
        }
    }

    #[test]
    fn a_compacted_watch_returns_no_changes() {
        let asked = watch(3, None);
        let gone = speak(&asked, &[Outcome::told(Value::Nil)]);
        assert_eq!(gone, Say::Over(delivered(&[])));
        // A final watch fails instead, because it must deliver the last change.
        let last = speak(&watch(3, Some(9)), &[Outcome::told(Value::Nil)]);
        assert!(matches!(last, Say::Over(Outcome::Fail { .. })), "{last:?}");
    }
}
