//! Property tests: the online and offline checkers agree as a history grows.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use super::late::late;
use super::shrink::{Held, hold};
use super::{cases, each_is_common, first_seed};
use crate::check;
use crate::history::{Event, EventKind, Header, History, Nanos, Process, ProcessId, Value};
use crate::monitor::{Monitor, Status};
use crate::transactions::{Store, TransactionSimulation, Workload};
use crate::verdict::{CheckOptions, Explain, ModelName, Verdict};

/// Feeds a history to a monitor that checks after every event, and compares its verdict with the offline checker's.
/// Returns when the monitor noticed a violation, if it did.
pub(super) fn noticed(history: &History, options: &CheckOptions) -> Held<Noticed> {
    let wrong = |error: &dyn std::fmt::Display| error.to_string();
    let expected = check(history, options).map_err(|error| wrong(&error))?.verdict;
    let illegal = matches!(expected, Verdict::Illegal(_));
    let mut monitor = Monitor::looking_always(history.header(), options).map_err(|error| wrong(&error))?;
    let mut events = history.events();
    let count = events.len();
    // The monitor processes the last completion only when a later event arrives.
    if let Some(mut later) = events.last().cloned() {
        (later.index, later.time) = (later.index + 1, Nanos(later.time.0 + 1));
        (later.process, later.kind) = (Process::Nemesis, EventKind::Info);
        events.push(later);
    }
    let mut noticed = Noticed::Never;
    for (at, event) in events.iter().enumerate() {
        if monitor.push(event).map_err(|error| wrong(&error))? != Status::Fine {
            noticed = if at + 1 < count {
                Noticed::Early
            } else {
                Noticed::AtTheEnd
            };
            break;
        }
    }
    if illegal != (noticed != Noticed::Never) {
        return Err(format!(
            "the whole is {expected:?}, and the monitor noticed: {noticed:?}"
        ));
    }
    let found = monitor.finish().map_err(|error| wrong(&error))?.verdict;
    match found.exit_code() == expected.exit_code() {
        true => Ok(noticed),
        false => Err(format!(
            "the monitor says {found:?}, and the checker {expected:?}"
        )),
    }
}

/// When a violation was noticed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Noticed {
    Never,
    Early,
    AtTheEnd,
}

/// Counts the outcomes of many histories. Valid ones and early detections must both be common.
#[derive(Debug, Default)]
struct Tally {
    legal: u64,
    early: u64,
    late: u64,
}

impl Tally {
    /// Checks a history, and a variant of it with delayed or missing completions.
    fn add(&mut self, history: &History, seed: u64, context: &str) {
        self.add_one(history, context);
        let events = late(&history.events(), seed);
        let later = History::from_events(history.header().clone(), events).expect("the events pair");
        self.add_one(&later, &format!("{context}, late"));
    }

    fn add_one(&mut self, history: &History, context: &str) {
        let options = CheckOptions {
            explain: Explain::Nothing,
            ..CheckOptions::default()
        };
        match hold(history, context, |history| noticed(history, &options)) {
            Noticed::Never => self.legal += 1,
            Noticed::Early => self.early += 1,
            Noticed::AtTheEnd => self.late += 1,
        }
    }

    fn are_common(&self, what: &str) {
        println!("{what}: {self:?}");
        let all = self.legal + self.early + self.late;
        each_is_common(&[self.legal, self.early], all, 20);
    }
}

#[test]
fn transactions_are_checked_as_they_arrive() {
    let stores = [
        Store::StrictSerializable,
        Store::StaleReads(5),
        Store::StrictSerializable,
        Store::SnapshotIsolation,
        Store::ReadUncommitted,
        Store::LostUpdates,
    ];
    for workload in [Workload::ListAppend, Workload::RwRegister] {
        let mut tally = Tally::default();
        for (at, seed) in crate::generate::seeds(first_seed() ^ 0x6701, cases() / 10).enumerate() {
            let simulation = TransactionSimulation {
                seed,
                transactions: 5 + seed % 30,
                processes: 2 + at % 5,
                keys: 1 + seed % 3,
                writes_per_key: 8,
                workload,
                store: stores[at % stores.len()],
                unknown: [0.0, 0.1][at / 6 % 2],
                aborted: [0.0, 0.1][at / 12 % 2],
                ..TransactionSimulation::default()
            };
            tally.add(&simulation.run(), seed, &format!("{simulation:?}"));
        }
        tally.are_common(&format!("{workload:?}"));
    }
}

/// A simulated store of integers: its state at every revision, and the key that each revision wrote.
struct Numbers {
    states: Vec<BTreeMap<i64, i64>>,
    written: Vec<i64>,
    /// The probability that a read is stale. It also scales the probability that a watch skips a change.
    broken: f64,
}

impl Numbers {
    /// What a read sees of a key.
    fn seen(&self, key: i64, random: &mut ChaCha8Rng) -> Value {
        let last = self.states.len() - 1;
        let back = if random.random_bool(self.broken) {
            random.random_range(0..=last.min(4))
        } else {
            0
        };
        self.states[last - back].get(&key).copied().into()
    }

    fn write(&mut self, writes: &[(i64, i64)]) -> Option<i64> {
        let mut next = self.states.last().expect("the first").clone();
        next.extend(writes.iter().copied());
        self.states.push(next);
        self.written.push(writes[0].0);
        Some(self.states.len() as i64 - 1)
    }
}

/// An operation in flight.
struct Running {
    process: u64,
    f: &'static str,
    key: Option<i64>,
    input: Value,
    /// What it returns, with its revision, once it took effect.
    result: Option<(Value, Option<i64>)>,
}

/// A random next request. No value is written twice.
fn ask(model: ModelName, fresh: i64, random: &mut ChaCha8Rng) -> (&'static str, Option<i64>, Value) {
    let key = random.random_range(0..3);
    // A long fork needs two reads between the same two writes.
    let reads = random.random_bool(if model == ModelName::LongFork { 0.8 } else { 0.5 });
    let step = |f: &str, key: i64, value: Value| Value::List(vec![f.into(), key.into(), value]);
    match model {
        ModelName::Bank if reads => ("read", None, Value::Nil),
        ModelName::Bank => (
            "transfer",
            None,
            Value::List(vec![key.into(), ((key + 1) % 3).into()]),
        ),
        // Keys come in pairs, and each is written once. Read the last pair whose writes were both invoked.
        ModelName::LongFork if reads => {
            let group = (fresh - 2).max(0) / 2 * 2;
            let read = |key| step("r", key, Value::Nil);
            ("txn", None, Value::List(vec![read(group), read(group + 1)]))
        }
        ModelName::LongFork => ("txn", None, Value::List(vec![step("w", fresh, fresh.into())])),
        ModelName::Monotonic if reads => ("read", None, Value::Nil),
        ModelName::Monotonic => ("inc", Some(key), Value::Nil),
        _ if !reads => ("set", Some(key), fresh.into()),
        _ if random.random_bool(0.5) => ("get", Some(key), Value::Nil),
        _ => {
            let from = random.random_range(0..=fresh / 2);
            ("watch", None, Value::map([(Value::from("from"), from.into())]))
        }
    }
}

/// Lets an operation take effect.
fn apply(numbers: &mut Numbers, operation: &Running, random: &mut ChaCha8Rng) -> (Value, Option<i64>) {
    let now = |numbers: &Numbers, key: i64| numbers.states.last().and_then(|all| all.get(&key).copied());
    let steps = operation.input.as_list().unwrap_or_default();
    match (operation.f, operation.key) {
        ("transfer", _) => {
            let [from, to] = [0, 1].map(|at| steps[at].as_int().expect("an account"));
            let (less, more) = (now(numbers, from).unwrap_or(0), now(numbers, to).unwrap_or(0));
            if less > 0 {
                numbers.write(&[(from, less - 1), (to, more + 1)]);
            }
            (operation.input.clone(), None)
        }
        ("inc", Some(key)) => {
            let next = now(numbers, key).unwrap_or(0) + 1;
            (next.into(), numbers.write(&[(key, next)]))
        }
        ("set", Some(key)) => {
            let value = operation.input.as_int().expect("a number");
            (operation.input.clone(), numbers.write(&[(key, value)]))
        }
        ("get", Some(key)) => (numbers.seen(key, random), None),
        ("watch", _) => {
            let from = operation.input.as_map().and_then(|fields| fields[0].1.as_int());
            let after = from.expect("a revision") as usize + 1;
            let mut changes = Vec::new();
            for rev in after..numbers.states.len() {
                let key = numbers.written[rev - 1];
                if !random.random_bool(numbers.broken / 4.0) {
                    let value = numbers.states[rev][&key];
                    changes.push(Value::List(vec![(rev as i64).into(), key.into(), value.into()]));
                }
            }
            (Value::List(changes), None)
        }
        ("read", _) => {
            let seen = (0..3).map(|key| (Value::Int(key), numbers.seen(key, random)));
            (Value::map(seen.collect::<Vec<_>>()), None)
        }
        _ => {
            let mut done = Vec::new();
            for step in steps {
                let [f, key, value] = step.as_list().expect("a step") else {
                    unreachable!("steps have three parts")
                };
                let number = key.as_int().expect("a key");
                let result = if f.as_str() == Some("w") {
                    numbers.write(&[(number, value.as_int().expect("a number"))]);
                    value.clone()
                } else {
                    numbers.seen(number, random)
                };
                done.push(Value::List(vec![f.clone(), key.clone(), result]));
            }
            (Value::List(done), None)
        }
    }
}

/// A history of a sequential store of integers. About half of the seeds give a buggy store.
fn of_numbers(model: ModelName, seed: u64) -> History {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let begin = match model {
        ModelName::Bank => (0..3).map(|account| (account, 4)).collect(),
        _ => BTreeMap::new(),
    };
    let mut numbers = Numbers {
        states: vec![begin],
        written: Vec::new(),
        broken: [0.0, 0.3][random.random_range(0..2)],
    };
    let unknown = [0.0, 0.2][random.random_range(0..2)];
    let (mut events, mut running, mut idle) = (Vec::new(), Vec::<Running>::new(), vec![0, 1, 2, 3]);
    let (mut next_process, mut fresh, mut time) = (4, 1, 0);
    let mut left = random.random_range(5..40);
    while left > 0 || !running.is_empty() {
        time += random.random_range(0..3);
        let mut push = |kind, of: &Running, value: Value, rev| {
            let index = events.len() as u64;
            let mut event = Event::new(index, Nanos(time), ProcessId(of.process), kind, of.f, value);
            (event.key, event.rev) = (of.key.map(Value::Int), rev);
            events.push(event);
        };
        if left > 0 && !idle.is_empty() && (running.is_empty() || random.random()) {
            left -= 1;
            let (f, key, input) = ask(model, fresh, &mut random);
            let reads = input.as_list().is_none_or(|steps| steps.len() > 1);
            fresh += i64::from(f == "set" || f == "txn" && !reads);
            let process = idle.swap_remove(random.random_range(0..idle.len()));
            let operation = Running {
                process,
                f,
                key,
                input,
                result: None,
            };
            push(EventKind::Invoke, &operation, operation.input.clone(), None);
            running.push(operation);
            continue;
        }
        let at = random.random_range(0..running.len());
        if running[at].result.is_none() && random.random_bool(0.9) {
            let result = apply(&mut numbers, &running[at], &mut random);
            running[at].result = Some(result);
            continue;
        }
        let done = running.swap_remove(at);
        match &done.result {
            Some((value, rev)) if !random.random_bool(unknown) => {
                push(EventKind::Ok, &done, value.clone(), *rev);
                idle.push(done.process);
            }
            Some(_) => {
                push(EventKind::Info, &done, done.input.clone(), None);
                idle.push(next_process);
                next_process += 1;
            }
            None => {
                push(EventKind::Fail, &done, done.input.clone(), None);
                idle.push(done.process);
            }
        }
    }
    History::from_events(Header::for_model(model.as_str()), events).expect("the events pair")
}

#[test]
fn stores_that_report_revisions_are_checked_online() {
    for model in [
        ModelName::Bank,
        ModelName::LongFork,
        ModelName::Monotonic,
        ModelName::Watch,
    ] {
        let mut tally = Tally::default();
        for seed in crate::generate::seeds(first_seed() ^ 0x6702, cases() / 10) {
            tally.add(&of_numbers(model, seed), seed, &format!("{model}, seed {seed}"));
        }
        tally.are_common(model.as_str());
    }
}

/// With two owners of one lock, the monitor finds the violation long before the end, without an explicit `look`.
#[test]
fn nobody_has_to_ask_for_a_look() {
    let mut monitor = Monitor::new(&Header::for_model("lock"), &CheckOptions::default()).expect("a model");
    let (mut index, begun) = (0, Instant::now());
    let mut push = |kind, f, owner: i64, key: &str| {
        let process = ProcessId(owner as u64);
        let mut event = Event::new(index, Nanos(index), process, kind, f, Value::Int(owner));
        event.key = Some(key.into());
        index += 1;
        monitor.push(&event).expect("an event")
    };
    for owner in [1, 2] {
        push(EventKind::Invoke, "acquire", owner, "a");
        push(EventKind::Ok, "acquire", owner, "a");
    }
    while begun.elapsed() < Duration::from_secs(60) {
        for f in ["acquire", "release"] {
            push(EventKind::Invoke, f, 3, "b");
            if let Status::Violated { key } = push(EventKind::Ok, f, 3, "b") {
                assert_eq!(key, Some("a".into()));
                return;
            }
        }
    }
    panic!("nothing was noticed in a minute");
}
