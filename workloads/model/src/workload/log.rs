//! The `log` workload: messages are appended to Kafka-style logs, and each client reads them in order.
//!
//! The clients' positions are kept here, so a system needs only an append and a read from an offset.

use std::collections::HashMap;

use checker::history::Value;
use rand::rngs::ChaCha12Rng;
use rand::{RngExt, SeedableRng};

use super::scalar;
use super::{Load, LoadOptions, Say, Workload};
use crate::generator::{Context, Generator, Invocation, Next, Unused, Window, at_once, is_to_be};
use crate::system::Outcome;

/// `send`, which returns an offset, and `poll` from an offset. A `poll` without an offset reads the whole log.
pub(super) static LOG: Workload = Workload {
    name: "log",
    about: "messages are appended to Kafka-style logs, which every client polls in order",
    model: "kafka-log",
    needs: &["send", "poll"],
    load: |options| Box::new(Logs::new(options)),
    speak,
};

const SENDS: f64 = 0.6;
/// A read of a whole log ends after this many empty polls in a row. A single one may come before the end.
const EMPTY_POLLS: usize = 3;

/// The offsets and messages in the result of a poll; `None` if it is malformed.
fn entries(polled: &Value) -> Option<Vec<(i64, Value)>> {
    let entry = |pair: &Value| match pair.as_list()? {
        [offset, message] => Some((scalar(offset).as_int()?, scalar(message))),
        _ => None,
    };
    match polled {
        Value::Nil => Some(Vec::new()),
        polled => polled.as_list()?.iter().map(entry).collect(),
    }
}

fn speak(invocation: &Invocation, answers: &[Outcome]) -> Say {
    let is_whole = invocation.f == "poll" && invocation.value.is_nil();
    let poll = |from| Say::Ask(Invocation::new("poll", invocation.key.clone(), Value::Int(from)));
    let (mut all, mut from, mut empty) = (Vec::new(), 0, 0);
    for answer in answers {
        let value = match answer {
            Outcome::Ok { value, .. } => value.clone().unwrap_or_default(),
            Outcome::Mismatch { .. } => return Say::Over(Outcome::fail("mismatch")),
            failure => return Say::Over(failure.clone()),
        };
        if invocation.f == "send" {
            return Say::Over(match scalar(&value) {
                offset @ (Value::Int(_) | Value::Nil) => Outcome::told(offset),
                _ => Outcome::info(format!("`send` must return an integer offset, not {value}")),
            });
        }
        let Some(entries) = entries(&value) else {
            return Say::Over(Outcome::fail(format!(
                "`poll` must return a list of [offset, message], not {value}"
            )));
        };
        let next = entries.iter().map(|(offset, _)| offset.saturating_add(1)).max();
        empty = if entries.is_empty() { empty + 1 } else { 0 };
        all.extend(
            entries
                .into_iter()
                .map(|(offset, message)| Value::List(vec![Value::Int(offset), message])),
        );
        match next.filter(|next| is_whole && *next > from) {
            Some(next) => from = next,
            None if is_whole && (1..EMPTY_POLLS).contains(&empty) => {}
            None => return Say::Over(Outcome::told(Value::List(all))),
        }
    }
    if is_whole {
        poll(from)
    } else {
        Say::Ask(invocation.clone())
    }
}

struct Logs {
    rng: ChaCha12Rng,
    operations_per_key: u32,
    window: Window<Log>,
}

#[derive(Default)]
struct Log {
    /// The offset from which each worker polls next.
    positions: HashMap<usize, i64>,
}

impl Logs {
    fn new(options: &LoadOptions) -> Self {
        let operations_per_key = options.operations_per_key;
        Self {
            rng: ChaCha12Rng::seed_from_u64(options.seed),
            operations_per_key,
            window: Window::new(options.keys, options.choice, || {
                (Log::default(), operations_per_key)
            }),
        }
    }
}

impl Generator for Logs {
    fn next(&mut self, context: Context) -> Next {
        let place = self.window.draw(&mut self.rng);
        let sends = is_to_be("send", context.wanted, self.rng.random_bool(SENDS));
        let (key, log, sent) = self
            .window
            .take_numbered(place, || (Log::default(), self.operations_per_key));
        *sent += i64::from(sends);
        let (f, value) = match sends {
            true => ("send", *sent),
            false => ("poll", log.positions.get(&context.worker).copied().unwrap_or(0)),
        };
        at_once(context, Invocation::new(f, key, Value::Int(value)))
    }

    fn update(&mut self, context: Context, invocation: &Invocation, outcome: &Outcome) {
        if let (
            "poll",
            Outcome::Ok {
                value: Some(polled), ..
            },
        ) = (invocation.f, outcome)
            && let Some((last, _)) = entries(polled).unwrap_or_default().pop()
            && let Some(log) = self.window.known(&invocation.key)
        {
            log.positions.insert(context.worker, last.saturating_add(1));
        }
    }
}

impl Load for Logs {
    fn reserve(&mut self, wanted: Unused<'_>) -> Option<i64> {
        self.window.reserve(wanted)
    }

    fn final_reads(&self, _node: usize) -> Vec<Invocation> {
        let keys = self.window.used().into_iter();
        keys.map(|key| Invocation::new("poll", key, Value::Nil)).collect()
    }

    fn shares(&self) -> Vec<(&'static str, f64)> {
        vec![("send", SENDS), ("poll", 1.0 - SENDS)]
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_final_poll_reads_on_until_the_log_returns_nothing() {
        let whole = Invocation::new("poll", "k", Value::Nil);
        let answers = [
            json!([[3, "1"], [5, 2]]),
            json!([]),
            json!([[9, 3]]),
            json!([]),
            json!([]),
            json!([]),
        ]
        .map(|it| Outcome::told(it.into()));
        for (done, from) in [(0, 0), (1, 6), (2, 6), (3, 10), (5, 10)] {
            assert_eq!(
                speak(&whole, &answers[..done]),
                Say::Ask(Invocation::new("poll", "k", Value::Int(from)))
            );
        }
        let all = json!([[3, 1], [5, 2], [9, 3]]);
        assert_eq!(speak(&whole, &answers), Say::Over(Outcome::told(all.into())));
        let broken = [answers[0].clone(), Outcome::fail("timeout")];
        assert_eq!(speak(&whole, &broken), Say::Over(Outcome::fail("timeout")));
    }
}
