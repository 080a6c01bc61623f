//! Property tests: correct systems with revisions give no false positives.

use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use super::shrink::hold;
use super::{agree, cases, first_seed};
use crate::history::{Event, EventKind, Header, History, Nanos, ProcessId, Value};
use crate::model::appended;
use crate::monitor::{Monitor, Status};
use crate::verdict::CheckOptions;

/// One key of a correct store. Each write that takes effect gets the next revision, and an absent key has revision
/// 0.
#[derive(Default)]
struct Numbered {
    value: Value,
    rev: i64,
    last: i64,
}

impl Numbered {
    /// Applies an operation, and returns the kind, value and revision of its completion.
    fn apply(&mut self, f: &str, input: &Value, asked: Option<i64>) -> (EventKind, Value, Option<i64>) {
        let value = match (f, input) {
            ("get", _) => return (EventKind::Ok, self.value.clone(), Some(self.rev)),
            ("cas", Value::List(pair)) => {
                let found = match asked {
                    Some(asked) => asked == self.rev,
                    None => pair[0] == self.value,
                };
                if !found {
                    return (EventKind::Fail, input.clone(), None);
                }
                pair[1].clone()
            }
            ("append", more) => appended(&self.value, more),
            ("delete", _) => Value::Nil,
            _ => input.clone(),
        };
        self.last += 1;
        self.rev = if value.is_nil() { 0 } else { self.last };
        self.value = value;
        (EventKind::Ok, input.clone(), Some(self.last))
    }
}

/// An operation in flight, with its response once it has taken effect.
struct Running {
    process: u64,
    f: &'static str,
    input: Value,
    asked: Option<i64>,
    answer: Option<(EventKind, Value, Option<i64>)>,
}

fn healthy(seed: u64) -> History {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let mut store = Numbered::default();
    let (mut events, mut running): (Vec<Event>, Vec<Running>) = (Vec::new(), Vec::new());
    let (mut left, mut processes) = (random.random_range(2..=8), 0);
    while left > 0 || !running.is_empty() {
        let at = events.len() as u64;
        let event = |process, kind, f, value| Event::new(at, Nanos(at), ProcessId(process), kind, f, value);
        if left > 0 && running.len() < 4 && random.random() {
            left -= 1;
            processes += 1;
            let f = ["get", "set", "cas", "cas", "cas", "append", "delete"][random.random_range(0..7)];
            let mut one = || Value::Int(random.random_range(0..2));
            let mut input = match f {
                "set" | "append" => one(),
                "cas" => Value::List(vec![one(), one()]),
                _ => Value::Nil,
            };
            let asked = (f == "cas" && random.random()).then(|| random.random_range(0..=store.last));
            if let (Some(_), Value::List(pair)) = (asked, &mut input) {
                pair[0] = Value::Nil;
            }
            let mut invoked = event(processes, EventKind::Invoke, f, input.clone());
            invoked.rev = asked;
            events.push(invoked);
            running.push(Running {
                process: processes,
                f,
                input,
                asked,
                answer: None,
            });
        } else if !running.is_empty() {
            let place = random.random_range(0..running.len());
            let one = &mut running[place];
            let Some((kind, value, rev)) = one.answer.clone() else {
                one.answer = Some(store.apply(one.f, &one.input, one.asked));
                continue;
            };
            let kind = if random.random_range(0..4) == 0 {
                EventKind::Info
            } else {
                kind
            };
            let mut completed = event(one.process, kind, one.f, value);
            match kind {
                EventKind::Ok => completed.rev = rev.filter(|_| random.random_range(0..4) > 0),
                EventKind::Fail => completed.error = Some("mismatch".to_owned()),
                _ => completed.value = one.input.clone(),
            }
            events.push(completed);
            running.remove(place);
        }
    }
    History::from_events(Header::default(), events).expect("the events pair")
}

#[test]
fn a_store_that_numbers_what_it_writes_is_never_accused() {
    for seed in crate::generate::seeds(first_seed() ^ 0x7e7, cases()) {
        let history = healthy(seed);
        let context = format!("seed {seed}");
        let legal = hold(&history, &context, |history| {
            Ok(agree(history, Value::Nil, &context))
        });
        assert!(legal, "{context}: a healthy store is accused: {history:?}");
        let mut monitor =
            Monitor::looking_always(history.header(), &CheckOptions::default()).expect("a model");
        for event in history.events() {
            let status = monitor.push(&event).expect("an event");
            assert!(!matches!(status, Status::Violated { .. }), "{context}: {event:?}");
        }
    }
}
