//! The `monotonic` workload: numbers only grow, so no read may go backwards.

use checker::history::Value;
use rand::rngs::ChaCha12Rng;
use rand::{RngExt, SeedableRng};

use super::READ_TOGETHER;
use super::transactions::{reads, results};
use super::{Load, LoadOptions, Say, Workload, get, in_vain, nothing_done};
use crate::generator::{Context, Generator, Invocation, Next, Places, Unused, at_once, is_to_be};
use crate::system::Outcome;

/// `inc`, sent as `get` and `cas`, and `read` of one key. If the system has transactions, reads also cover whole
/// groups of keys.
pub(super) static MONOTONIC: Workload = Workload {
    name: "monotonic",
    about: "numbers are incremented with cas, and read singly and together",
    model: "monotonic",
    needs: &["get", "cas"],
    load: |options| Box::new(Growing::new(options)),
    speak,
};

/// Keys of one group.
const GROUP: usize = 3;
/// Share of reads, 0 to 1.
const READS: f64 = 0.5;
/// The share of reads that are transactions, if the system has them, from 0 to 1. The rest are plain reads, which
/// a system may serve by a different path.
const TOGETHER: f64 = 0.5;
/// The number of operations after which a group is retired.
const OPERATIONS_PER_GROUP: u32 = 300;

fn speak(invocation: &Invocation, answers: &[Outcome]) -> Say {
    let key = || invocation.key.clone();
    match (invocation.f, answers) {
        ("inc", []) => Say::Ask(get(key())),
        ("inc", [Outcome::Ok { value, .. }, rest @ ..]) => {
            let there = value.clone().unwrap_or_default();
            let number = match &there {
                Value::Nil => Some(0),
                value => value.as_int(),
            };
            let Some(number) = number else {
                return Say::Over(Outcome::fail(format!("{there} is not a number")));
            };
            let more = Value::Int(number + 1);
            match rest {
                [] => Say::Ask(Invocation::new("cas", key(), Value::List(vec![there, more]))),
                [Outcome::Ok { rev, .. }, ..] => Say::Over(Outcome::Ok {
                    value: Some(more),
                    rev: *rev,
                }),
                [Outcome::Mismatch { .. }, ..] => Say::Over(in_vain("another client was faster")),
                [other, ..] => Say::Over(other.clone()),
            }
        }
        ("inc", [outcome, ..]) => Say::Over(nothing_done(outcome)),
        ("read", []) if !invocation.key.is_empty() => Say::Ask(get(key())),
        ("read", []) => Say::Ask(reads(group(invocation))),
        ("read", [Outcome::Ok { value, .. }, ..]) if invocation.key.is_empty() => {
            let keys = group(invocation);
            let returned = match results(value.as_ref(), keys.len()) {
                Ok(returned) => returned,
                Err(error) => return Say::Over(Outcome::Fail { error }),
            };
            let numbers = keys.into_iter().map(Value::from).zip(returned);
            Say::Over(Outcome::told(Value::map(numbers)))
        }
        (_, [outcome, ..]) => Say::Over(outcome.clone()),
        (_, []) => Say::Ask(invocation.clone()),
    }
}

/// The keys that a read covers.
fn group(read: &Invocation) -> Vec<String> {
    let keys = read.value.as_list().unwrap_or_default().iter();
    keys.filter_map(|key| key.as_str().map(str::to_owned)).collect()
}

/// Works through groups of keys, a few at a time.
struct Growing {
    rng: ChaCha12Rng,
    places: Places,
    together: bool,
    /// Per group in use: its number, and how many operations it has left.
    active: Vec<(u64, u32)>,
    next: u64,
}

impl Growing {
    fn new(options: &LoadOptions) -> Self {
        let groups = options.keys.div_ceil(GROUP) as u64;
        // Stagger the groups, so that they are not all retired at once.
        let lives = |place: u64| OPERATIONS_PER_GROUP * (place as u32 + 1) / groups as u32;
        Self {
            rng: ChaCha12Rng::seed_from_u64(options.seed),
            places: options.choice.among(options.keys.div_ceil(GROUP)),
            together: options.transactions,
            active: (0..groups).map(|place| (place, lives(place))).collect(),
            next: groups,
        }
    }
}

/// A plain read of one key.
fn read(group: u64, place: usize) -> Invocation {
    Invocation::new("read", key(group, place), Value::Nil)
}

/// Reads all keys of a group at once.
fn read_together(group: u64) -> Invocation {
    let keys = (0..GROUP).map(|place| Value::from(key(group, place)));
    Invocation::new("read", "", Value::List(keys.collect()))
}

fn key(group: u64, place: usize) -> String {
    format!("m{group}.{place}")
}

impl Generator for Growing {
    fn next(&mut self, context: Context) -> Next {
        let at = self.places.draw(&mut self.rng);
        let reads = is_to_be("read", context.wanted, self.rng.random_bool(READS));
        let together = self.rng.random_bool(TOGETHER) && self.together;
        let place = self.rng.random_range(0..GROUP);
        if self.active[at].1 == 0 {
            self.active[at] = (self.next, OPERATIONS_PER_GROUP);
            self.next += 1;
        }
        let (group, left) = &mut self.active[at];
        *left -= 1;
        let group = *group;
        let invocation = match (reads, together) {
            (true, true) => read_together(group),
            (true, false) => read(group, place),
            (false, _) => Invocation::new("inc", key(group, place), Value::Nil),
        };
        at_once(context, invocation)
    }
}

impl Load for Growing {
    fn reserve(&mut self, wanted: Unused<'_>) -> Option<i64> {
        (wanted == Unused::Key).then(|| {
            self.next += 1;
            self.next.cast_signed() - 1
        })
    }

    fn final_reads(&self, _node: usize) -> Vec<Invocation> {
        // Also read each key alone, since plain reads may be served by a different path.
        let alone = |group| (0..GROUP).map(move |place| read(group, place));
        let together = |group| self.together.then(|| read_together(group));
        (0..self.next)
            .flat_map(|group| together(group).into_iter().chain(alone(group)))
            .collect()
    }

    fn shares(&self) -> Vec<(&'static str, f64)> {
        // Only a fifth of the increments is expected to succeed: of concurrent ones on one key, all but one fail.
        vec![("read", READS), ("inc", (1.0 - READS) / 5.0)]
    }

    fn parts(&self) -> Vec<(&'static str, &'static str, f64)> {
        let together = self.together.then_some(("read", READ_TOGETHER, TOGETHER));
        together.into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn an_increment_returns_the_new_value_and_the_reported_revision() {
        let inc = Invocation::new("inc", "m0.1", Value::Nil);
        let four = Outcome::told(Value::Int(4));
        let Say::Ask(asked) = speak(&inc, std::slice::from_ref(&four)) else {
            panic!("a cas follows")
        };
        assert_eq!(asked.value.to_json(), json!([4, 5]));
        let done = Outcome::Ok {
            value: None,
            rev: Some(70),
        };
        let made = Outcome::Ok {
            value: Some(Value::Int(5)),
            rev: Some(70),
        };
        assert_eq!(speak(&inc, &[four.clone(), done]), Say::Over(made));
        let late = speak(&inc, &[four.clone(), Outcome::Mismatch { current: None }]);
        assert!(matches!(late, Say::Over(Outcome::Fail { .. })));
        let error = "timeout".to_owned();
        let unknown = speak(&inc, &[four, Outcome::Info { error }]);
        assert!(matches!(unknown, Say::Over(Outcome::Info { .. })));
    }

    #[test]
    fn a_read_of_a_group_names_what_each_key_holds() {
        let keys = ["m0.0", "m0.1"].map(Value::from);
        let read = Invocation::new("read", "", Value::List(keys.to_vec()));
        let answer = Value::from(json!([{ "value": "3" }, { "value": null }]));
        let Say::Over(Outcome::Ok {
            value: Some(returned),
            ..
        }) = speak(&read, &[Outcome::told(answer)])
        else {
            panic!("over")
        };
        assert_eq!(returned.to_json(), json!({ "m0.0": 3, "m0.1": null }));
        let short = Value::from(json!([{ "value": "3" }]));
        assert!(matches!(
            speak(&read, &[Outcome::told(short)]),
            Say::Over(Outcome::Fail { .. })
        ));
    }
}
