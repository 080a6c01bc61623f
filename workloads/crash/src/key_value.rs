//! The built-in load: sets, appends, deletes, swaps and transactions on a few keys, with values that cross pages.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use anyhow::Result;
use checker::history::Value;
use ordeal_judge::crash_state::{Past, Read, Rule};
use ordeal_model::{Invocation, System};
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};
use serde_json::json;

use super::refusals::name_of;
use super::workload::{Step, Workload};

/// The keys. Replays of stored findings read these, so they must not change.
const KEYS: [&str; 8] = ["k0", "k1", "k2", "k3", "k4", "k5", "list", "later"];
/// How many of the [`KEYS`], from the first, are set and deleted.
const REGISTERS: usize = 6;
/// The steps, one letter each: `s` and `S` set a small or a large value, `t` and `T` are transactions of small or large
/// values, `a` appends, `d` deletes, `c` swaps the value of the `s` before it, `e` creates a key, `m` runs maintenance, `r` reopens and `k` kills. Each kind of write follows each
/// kind of maintenance or restart, and writes go to both a new and a reused log.
const SCRIPT: &str = "sSsaTdt m sSaT r sSta m Tsd m sS k saT m sce r";
/// The numbers that make values unique, for each step. A transaction needs several.
const NUMBERS_PER_STEP: usize = 10;
/// The writes of the growth, repeated. `N` gives a new key a large value. Most bytes become garbage, which stores compact.
const GROWTH: &[u8] = b"NSTNSd";
/// Of the keys other than [`KEYS`], this many of the newest are read, and as many of the older ones.
const SAMPLE: usize = 6;
/// The lengths of large values: between one page and three.
const LARGE: std::ops::Range<usize> = 4200..9000;

pub(super) struct KeyValue {
    seed: u64,
    /// Whether values may be strings, and so large.
    has_strings: bool,
    operations: Vec<String>,
    is_sampling: AtomicBool,
}

impl KeyValue {
    pub(super) fn new(system: &System, seed: u64) -> Self {
        Self {
            seed,
            has_strings: system.has_strings(),
            operations: system.operation.keys().cloned().collect(),
            is_sampling: AtomicBool::new(true),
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

    /// The write for a `letter` of the load. `number` makes its values unique, and `turn` chooses its keys.
    fn write(&self, letter: char, number: usize, turn: usize, rng: &mut ChaCha8Rng) -> Invocation {
        let (is_large, key) = (letter.is_uppercase(), |offset: usize| {
            KEYS[(turn + offset) % REGISTERS]
        });
        match letter {
            'n' | 'N' => Invocation::new("set", format!("k{number}"), self.value(number, is_large, rng)),
            'c' => {
                let values = [number - NUMBERS_PER_STEP, number].map(|it| Value::Int(it as i64));
                Invocation::new("cas", key(REGISTERS - 1), Value::List(values.into()))
            }
            'e' => {
                let values = [Value::Nil, Value::Int(number as i64)];
                Invocation::new("cas", format!("k{number}"), Value::List(values.into()))
            }
            'a' if self.has("append") && self.has_strings => {
                Invocation::new("append", "list", Value::from(format!("{number},")))
            }
            'd' if self.has("delete") => Invocation::new("delete", key(REGISTERS - 1), Value::Nil),
            't' | 'T' if self.has("txn") && self.has_strings => {
                let set = |part: usize| {
                    let value = self.value(number + part, is_large && part > 0, rng).to_json();
                    let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
                    json!({"op": "set", "key": key(part * 2), "value": text})
                };
                Invocation::new(
                    "txn",
                    "",
                    Value::from(json!({"compare": [], "then": Vec::from_iter((0..3).map(set))})),
                )
            }
            _ => Invocation::new("set", key(0), self.value(number, is_large, rng)),
        }
    }

    fn growing_write(&self, letter: u8, number: usize) -> Invocation {
        let unique = 10_000 + number * NUMBERS_PER_STEP;
        let turn = number + number / GROWTH.len();
        self.write(letter.into(), unique, turn, &mut self.rng(unique))
    }

    fn rng(&self, stream: usize) -> ChaCha8Rng {
        let mut rng = ChaCha8Rng::seed_from_u64(self.seed);
        rng.set_stream(stream as u64);
        rng
    }
}

/// The keys of `past` other than [`KEYS`], oldest first.
fn added_keys(past: Past<'_>) -> Vec<&str> {
    let keys = past.writes.iter().map(|write| write.key.as_str());
    keys.filter(|key| !key.is_empty() && !KEYS.contains(key))
        .collect()
}

/// The reads of [`KEYS`] and of the `added` ones.
fn reads_with<'a>(added: impl Iterator<Item = &'a &'a str>) -> Vec<Read> {
    let keys = KEYS.into_iter().chain(added.copied());
    keys.map(|key| ("get", key.to_owned(), Value::Nil)).collect()
}

impl Workload for KeyValue {
    fn steps(&self) -> Vec<Step> {
        let (mut rng, mut turns) = (self.rng(0), 0..);
        let step = |(place, letter): (usize, char)| match letter {
            'm' => self.has("maintain").then_some(Step::Maintain),
            'c' if !self.has("cas") => None,
            'e' if !self.has("create") => None,
            'r' => Some(Step::Reopen),
            'k' => Some(Step::Kill),
            _ => Some(Step::Write(self.write(
                letter,
                place * NUMBERS_PER_STEP + 1,
                turns.next()?,
                &mut rng,
            ))),
        };
        SCRIPT
            .replace(' ', "")
            .chars()
            .enumerate()
            .filter_map(step)
            .collect()
    }

    fn independent_write(&self, number: usize) -> Option<Invocation> {
        let (letter, unique) = (['n', 'n', 'N'][number % 3], 1000 + number);
        Some(self.write(letter, unique, 0, &mut self.rng(unique)))
    }

    fn is_idempotent(&self, write: &Invocation) -> bool {
        !matches!(write.f, "append" | "cas")
    }

    fn growth(&self, number: usize) -> Option<Invocation> {
        Some(self.growing_write(GROWTH[number % GROWTH.len()], number))
    }

    fn small_growth(&self, number: usize) -> Option<Invocation> {
        let letter = GROWTH[number % GROWTH.len()];
        (letter.is_ascii_uppercase() && self.has_strings)
            .then(|| self.growing_write(letter.to_ascii_lowercase(), number))
    }

    fn reads(&self, past: Past<'_>) -> Result<Vec<Read>> {
        let added = added_keys(past);
        if !self.is_sampling.load(Relaxed) {
            return Ok(reads_with(added.iter()));
        }
        let (older, newest) = added.split_at(added.len().saturating_sub(SAMPLE));
        let older = older.iter().step_by(older.len().div_ceil(SAMPLE).max(1));
        Ok(reads_with(older.chain(newest)))
    }

    fn all_reads(&self, past: Past<'_>) -> Option<Vec<Read>> {
        let added = added_keys(past);
        (added.len() > 2 * SAMPLE).then(|| reads_with(added.iter()))
    }

    fn stop_sampling(&self) {
        self.is_sampling.store(false, Relaxed);
    }

    fn further_writes(&self, past: Past<'_>) -> Vec<Invocation> {
        let has_worked = |write: &Invocation| {
            let mut acknowledged = past.writes.iter().take(past.acknowledged);
            acknowledged.any(|it| name_of(it) == name_of(write))
        };
        let swap = Value::List([9001, 9003].map(Value::Int).into());
        let creation = Value::List(vec![Value::Nil, Value::Int(9004)]);
        let transaction = json!({"compare": [], "then": [{"op": "set", "key": "k1", "value": "9005"}]});
        let others = [
            Invocation::new("cas", "later", swap),
            Invocation::new("delete", "k0", Value::Nil),
            Invocation::new("txn", "", Value::from(transaction)),
            Invocation::new("cas", "created", creation),
            // This key is never read, because an append that is retried may take effect twice.
            Invocation::new("append", "appended", Value::from("9006,")),
        ];
        let sets = [
            Invocation::new("set", "later", Value::Int(9001)),
            Invocation::new("set", "k0", Value::Int(9002)),
        ];
        sets.into_iter()
            .chain(others.into_iter().filter(has_worked))
            .collect()
    }

    fn rule(&self) -> Rule<'_> {
        Rule::KeyValue
    }
}

#[cfg(test)]
mod tests {
    use ordeal_judge::crash_state::{Observed, Recovery, Seen, Symptom, apply};
    use ordeal_model::Durability;

    use super::*;

    /// What a store returns if it has only the writes at these places.
    fn observe(load: &KeyValue, past: Past<'_>, kept: impl IntoIterator<Item = usize>) -> Observed {
        let reads = load.reads(past).expect("infallible");
        let mut state = reads.into_iter().map(|read| (read, Value::Nil)).collect();
        kept.into_iter()
            .for_each(|place| apply(&mut state, &past.writes[place]));
        state
    }

    fn symptom(load: &KeyValue, past: Past<'_>, state: &Observed, promise: Durability) -> Option<Symptom> {
        let seen = Seen::Reads {
            found: state.clone(),
            is_restarted: true,
        };
        let violation = load.promise(past, promise).check(seen).expect("infallible");
        violation.map(|violation| violation.symptom)
    }

    #[test]
    fn concurrent_writes_may_survive_in_any_subset_that_has_the_acknowledged_ones() {
        let load = KeyValue::new(&System::find("kvnode").expect("shipped"), 1);
        let writes = Vec::from_iter((0..6).filter_map(|number| load.independent_write(number)));
        let past = Past {
            writes: &writes,
            acknowledged: 4,
            batches: &[0..3, 3..6],
            ..Past::default()
        };
        for kept in 0..64 {
            let state = observe(&load, past, (0..6).filter(|place| (kept >> place) & 1 == 1));
            let passes = |promise| symptom(&load, past, &state, promise).is_none();
            assert_eq!(
                passes(Durability::Acknowledged),
                kept & 0b1111 == 0b1111,
                "{kept:b}"
            );
            assert_eq!(
                passes(Durability::Prefix),
                kept < 0b1000 || kept & 0b111 == 0b111,
                "{kept:b}"
            );
        }
    }

    #[test]
    fn sample_of_a_grown_store_shows_the_loss_of_its_first_or_last_key() {
        let load = KeyValue::new(&System::find("kvnode").expect("shipped"), 1);
        let writes = Vec::from_iter((0..100).filter_map(|number| load.growth(number)));
        let past = Past {
            writes: &writes,
            acknowledged: 100,
            ..Past::default()
        };
        for (kept, expected) in [
            (0..100, None),
            (0..99, Some(Symptom::LostWrite)),
            (1..100, Some(Symptom::WrongData)),
        ] {
            let state = observe(&load, past, kept);
            assert!(state.len() <= KEYS.len() + 2 * SAMPLE);
            assert_eq!(symptom(&load, past, &state, Durability::Acknowledged), expected);
        }
    }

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
        let past = Past {
            writes: &writes,
            acknowledged: 4,
            ..Past::default()
        };
        let after = |count: usize| observe(&load, past, 0..count);
        let symptom = |state: &Observed, promise| symptom(&load, past, state, promise);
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
    }

    #[test]
    fn second_recovery_has_the_further_writes_and_perhaps_an_open_one() {
        let load = KeyValue::new(&System::find("kvnode").expect("shipped"), 1);
        let (set, append) = (
            |key: &str, value| Invocation::new("set", key, Value::Int(value)),
            Invocation::new("append", "list", Value::from("7,")),
        );
        // The first four are acknowledged or open, and the others follow the recovery.
        let writes = [
            &[set("k1", 1), set("k1", 2), set("k0", 3), append],
            &load.further_writes(Past::default())[..],
        ]
        .concat();
        let (past, further) = (
            |acknowledged| Past {
                writes: &writes[..4],
                acknowledged,
                ..Past::default()
            },
            &writes[4..],
        );
        let all = Past {
            writes: &writes,
            ..Past::default()
        };
        for (acknowledged, first, second, is_valid) in [
            (1, &[0][..], &[0, 4, 5][..], true),
            (1, &[0], &[0, 1, 4, 5], true),
            (1, &[0], &[0, 4, 5, 2], true),
            (1, &[0], &[0, 3, 4, 5], true),
            (1, &[0], &[0], false),
            (1, &[0], &[0, 1, 5], false),
            (1, &[0, 1], &[0, 4, 5], false),
            (3, &[0, 1, 2], &[0, 1, 2, 4], false),
            (3, &[0, 1, 2, 3], &[0, 1, 2, 3, 3, 4, 5], false),
        ] {
            let [recovered, again] = [first, second].map(|kept| observe(&load, all, kept.iter().copied()));
            let recovery = Recovery {
                first: Ok(recovered),
                further: further
                    .iter()
                    .map(|it| (it.f, it.key.clone(), it.value.clone()))
                    .collect(),
                results: Vec::new(),
                again: Ok(again),
                assertion: None,
            };
            let promise = load.promise(past(acknowledged), Durability::Acknowledged);
            let violation = promise
                .check(Seen::Recovery(recovery.into()))
                .expect("infallible");
            assert_eq!(violation.is_none(), is_valid, "{first:?}, then {second:?}");
        }
    }
}
