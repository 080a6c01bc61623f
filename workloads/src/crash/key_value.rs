//! The built-in load: sets, appends, deletes and transactions on a few keys, with values that cross pages.

use checker::history::Value;
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};
use serde_json::json;

use super::workload::{Past, Step, Symptom, Violation, Workload};
use crate::generator::Invocation;
use crate::system::{Durability, Encoding, Pointer, System};

/// The keys. Replays of stored findings read these, so they must not change.
const KEYS: [&str; 8] = ["k0", "k1", "k2", "k3", "k4", "k5", "list", "later"];
/// How many of the [`KEYS`], from the first, are set and deleted.
const REGISTERS: usize = 6;
/// The steps, one letter each: `s` and `S` set a small or a large value, `t` and `T` are transactions of small or large
/// values, `a` appends, `d` deletes, `m` runs maintenance, `r` reopens and `k` kills. Each kind of write follows each
/// kind of maintenance or restart, and writes go to both a new and a reused log.
const SCRIPT: &str = "sSsaTdt m sSaT r sSta m Tsd m sS k saT m s r";
/// The lengths of large values: between one page and three.
const LARGE: std::ops::Range<usize> = 4200..9000;

pub(super) struct KeyValue {
    seed: u64,
    /// Whether values may be strings, and so large.
    has_strings: bool,
    operations: Vec<String>,
}

impl KeyValue {
    pub(super) fn new(system: &System, seed: u64) -> Self {
        let steps = system.operation.get("get").into_iter().flat_map(|get| &get.steps);
        let mut values = steps
            .flat_map(|step| &step.rules)
            .filter_map(|rule| rule.value.as_ref());
        let has_strings = system.values.encode == Encoding::String && !values.any(Pointer::is_integer);
        Self {
            seed,
            has_strings,
            operations: system.operation.keys().cloned().collect(),
        }
    }

    fn has(&self, f: &str) -> bool {
        self.operations.iter().any(|name| name == f)
    }

    /// A value that no other write has. A large one does not compress.
    fn value(&self, number: usize, is_large: bool, rng: &mut ChaCha8Rng) -> Value {
        if !is_large || !self.has_strings {
            return Value::Int(number as i64);
        }
        let letters = (0..rng.random_range(LARGE)).map(|_| char::from(rng.sample(rand::distr::Alphanumeric)));
        Value::from(format!("v{number}-{}", String::from_iter(letters)))
    }
}

impl Workload for KeyValue {
    fn steps(&self) -> Vec<Step> {
        let mut rng = ChaCha8Rng::seed_from_u64(self.seed);
        let mut written = 0;
        let step = |(place, letter): (usize, char)| {
            let (number, is_large) = (place * 10 + 1, letter.is_uppercase());
            let key = |offset: usize| KEYS[(written + offset) % REGISTERS];
            let write = match letter {
                'm' => return self.has("maintain").then_some(Step::Maintain),
                'r' => return Some(Step::Reopen),
                'k' => return Some(Step::Kill),
                'a' if self.has("append") && self.has_strings => {
                    Invocation::new("append", "list", Value::from(format!("{number},")))
                }
                'd' if self.has("delete") => Invocation::new("delete", key(REGISTERS - 1), Value::Nil),
                't' | 'T' if self.has("txn") && self.has_strings => {
                    let set = |part: usize| {
                        let value = self
                            .value(number + part, is_large && part > 0, &mut rng)
                            .to_json();
                        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
                        json!({"op": "set", "key": key(part * 2), "value": text})
                    };
                    Invocation::new(
                        "txn",
                        "",
                        Value::from(json!({"compare": [], "then": Vec::from_iter((0..3).map(set))})),
                    )
                }
                _ => Invocation::new("set", key(0), self.value(number, is_large, &mut rng)),
            };
            written += 1;
            Some(Step::Write(write))
        };
        SCRIPT
            .replace(' ', "")
            .chars()
            .enumerate()
            .filter_map(step)
            .collect()
    }

    fn reads(&self) -> Vec<Invocation> {
        KEYS.iter()
            .map(|key| Invocation::new("get", *key, Value::Nil))
            .collect()
    }

    fn further_writes(&self) -> Vec<Invocation> {
        vec![
            Invocation::new("set", "later", Value::Int(9001)),
            Invocation::new("set", "k0", Value::Int(9002)),
        ]
    }

    fn check(&self, past: Past<'_>, recovered: &[Value], promise: Durability) -> Option<Violation> {
        check_from(vec![Value::Nil; KEYS.len()], past, recovered, promise)
    }

    fn check_again(&self, recovered: &[Value], again: &[Value], promise: Durability) -> Option<Violation> {
        let writes = &self.further_writes();
        check_from(
            recovered.to_vec(),
            Past {
                results: &[],
                writes,
                acknowledged: writes.len(),
            },
            again,
            promise,
        )
    }
}

/// Checks that `found` results from applying a prefix of the writes to `state`, and that `promise` allows that prefix.
fn check_from(
    mut state: Vec<Value>,
    past: Past<'_>,
    found: &[Value],
    promise: Durability,
) -> Option<Violation> {
    let (mut matched, mut expected) = (None, Vec::new());
    for done in 0..=past.writes.len() {
        if state == found {
            matched = Some(done);
        }
        if done == past.acknowledged {
            expected.clone_from(&state);
        }
        past.writes
            .get(done)
            .into_iter()
            .for_each(|write| apply(&mut state, write));
    }
    let (symptom, summary) = match (matched, promise) {
        (_, Durability::Opens) | (Some(_), Durability::Prefix) => return None,
        (Some(done), _) if done >= past.acknowledged => return None,
        (Some(done), _) => (
            Symptom::LostWrite,
            format!(
                "the store has lost the last {} of {} acknowledged writes",
                past.acknowledged - done,
                past.acknowledged
            ),
        ),
        (None, _) => (
            Symptom::WrongData,
            "the store holds data that no prefix of the writes explains".to_owned(),
        ),
    };
    let differing = KEYS
        .iter()
        .zip(found.iter().zip(&expected))
        .filter(|(_, (found, expected))| found != expected);
    let differing = differing
        .map(|(key, (found, expected))| format!("{key} is {} instead of {}", show(found), show(expected)));
    Some(Violation {
        is_delayed: false,
        symptom,
        text: format!("{summary}: {}", Vec::from_iter(differing.take(3)).join(", ")),
    })
}

fn apply(state: &mut [Value], write: &Invocation) {
    let mut change = |key: &str, new: &dyn Fn(&Value) -> Value| {
        if let Some(place) = KEYS.iter().position(|known| *known == key) {
            state[place] = new(&state[place]);
        }
    };
    match write.f {
        "append" => change(&write.key, &|old| {
            Value::from(
                [old, &write.value]
                    .map(|part| part.as_str().unwrap_or_default())
                    .concat(),
            )
        }),
        "txn" => {
            for set in write.value.to_json()["then"].as_array().into_iter().flatten() {
                change(set["key"].as_str().unwrap_or_default(), &|_| {
                    Encoding::String.decode(&set["value"])
                });
            }
        }
        _ => change(&write.key, &|_| write.value.clone()),
    }
}

fn show(value: &Value) -> String {
    match value.as_str() {
        Some(text) if text.len() > 24 => format!(
            "{:?}… ({} bytes)",
            String::from_iter(text.chars().take(8)),
            text.len()
        ),
        _ if *value == Value::Nil => "missing".to_owned(),
        _ => value.to_json().to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recovered_state_must_be_a_prefix_that_the_promise_permits() {
        let load = KeyValue::new(&System::find("kvnode").expect("shipped"), 1);
        let write = |step| {
            if let Step::Write(write) = step {
                Some(write)
            } else {
                None
            }
        };
        let writes: Vec<Invocation> = load.steps().into_iter().filter_map(write).take(5).collect();
        assert_eq!(
            Vec::from_iter(writes.iter().map(|write| write.f)),
            ["set", "set", "set", "append", "txn"]
        );
        let after = |count: usize| {
            let mut state = vec![Value::Nil; KEYS.len()];
            writes[..count].iter().for_each(|write| apply(&mut state, write));
            state
        };
        let symptom = |state: &[Value], promise| {
            load.check(
                Past {
                    results: &[],
                    writes: &writes,
                    acknowledged: 4,
                },
                state,
                promise,
            )
            .map(|violation| violation.symptom)
        };
        let mut half_a_transaction = after(4);
        half_a_transaction[0] = after(5)[0].clone();
        for (state, acknowledged, prefix) in [
            (after(5), None, None),
            (after(4), None, None),
            (after(3), Some(Symptom::LostWrite), None),
            (
                half_a_transaction,
                Some(Symptom::WrongData),
                Some(Symptom::WrongData),
            ),
        ] {
            assert_eq!(symptom(&state, Durability::Acknowledged), acknowledged);
            assert_eq!(symptom(&state, Durability::Prefix), prefix);
            assert_eq!(symptom(&state, Durability::Opens), None);
        }
        assert!(
            load.check_again(&after(2), &after(2), Durability::Acknowledged)
                .is_some()
        );
    }
}
