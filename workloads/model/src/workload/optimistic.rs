//! Emulates transactions with optimistic concurrency: read, then write if nothing has changed.
//!
//! The write succeeds only if the values read are still current. A read-only transaction needs just the read. After a
//! conflict nothing was written, and an indeterminate write makes the transaction indeterminate.

use std::collections::{BTreeMap, BTreeSet};

use checker::history::Value;
use serde_json::{Value as Json, json};

use super::transactions::{Step, reads, results, transaction};
use super::{Say, get, in_vain, nothing_done};
use crate::generator::Invocation;
use crate::system::Outcome;

/// The primitive with which transactions are emulated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Means {
    /// A cas on one key. All keys of a transaction are stored together in its value.
    Cas,
    /// Transactions that compare and set, and do not append.
    CompareAndSet,
}

/// Runs `speak`, emulating the transactions that it requests with `means`.
pub(super) fn converse(
    means: Means,
    speak: fn(&Invocation, &[Outcome]) -> Say,
    invocation: &Invocation,
    answers: &[Outcome],
) -> Say {
    let mut answers = answers.iter();
    // The outcomes of the transactions that `speak` has requested so far.
    let mut returned = Vec::new();
    loop {
        let asked = match speak(invocation, &returned) {
            Say::Ask(asked) => asked,
            over @ Say::Over(_) => return over,
        };
        let wanted = asked.value.to_json();
        if means.can(&wanted) {
            match answers.next() {
                None => return Say::Ask(asked),
                Some(answer) => returned.push(answer.clone()),
            }
            continue;
        }
        let there = match answers.next() {
            None => return Say::Ask(means.look(&wanted)),
            Some(Outcome::Ok { value, .. }) => value.clone().unwrap_or_default(),
            Some(other) => {
                returned.push(nothing_done(other));
                continue;
            }
        };
        let before = match means.seen(&wanted, &there) {
            Ok(before) => before,
            Err(error) => {
                returned.push(Outcome::Fail { error });
                continue;
            }
        };
        let mut after = before.clone();
        returned.push(match after.execute(&wanted) {
            None => Outcome::Mismatch { current: None },
            Some(results) if after == before => Outcome::told(results),
            Some(results) => match answers.next() {
                None => return Say::Ask(means.write(&wanted, there, &before, &after)),
                Some(Outcome::Ok { .. }) => Outcome::told(results),
                Some(Outcome::Mismatch { .. }) => in_vain("another transaction was faster"),
                Some(other) => other.clone(),
            },
        });
    }
}

impl Means {
    /// Whether the system can run this transaction without emulation.
    fn can(self, wanted: &Json) -> bool {
        self == Self::CompareAndSet && !list(wanted, "then").any(|step| step["op"] == "append")
    }

    /// The request that reads all keys of the transaction.
    fn look(self, wanted: &Json) -> Invocation {
        match self {
            Self::Cas => get(together(wanted)),
            Self::CompareAndSet => reads(names(wanted)),
        }
    }

    /// Decodes the response to that read.
    fn seen(self, wanted: &Json, there: &Value) -> Result<Keys, String> {
        if self == Self::Cas {
            return Ok(Keys::of(there));
        }
        let names = names(wanted);
        let returned = results(Some(there), names.len())?
            .into_iter()
            .map(|value| match value {
                Value::Nil => None,
                Value::Str(text) => Some(text.to_string()),
                other => Some(other.to_string()),
            });
        let held = names.into_iter().zip(returned);
        Ok(Keys(held.filter_map(|(key, text)| Some((key, text?))).collect()))
    }

    /// The request that writes the changes, provided that nothing else has changed.
    fn write(self, wanted: &Json, there: Value, before: &Keys, after: &Keys) -> Invocation {
        match self {
            Self::Cas => {
                let pair = Value::List(vec![there, after.text()]);
                Invocation::new("cas", together(wanted), pair)
            }
            Self::CompareAndSet => {
                let text = |keys: &Keys, key: &String| {
                    keys.0.get(key).map_or(Value::Nil, |text| text.as_str().into())
                };
                let compare = names(wanted)
                    .into_iter()
                    .map(|key| (key.clone(), text(before, &key)));
                let changed = after
                    .0
                    .keys()
                    .filter(|key| after.0.get(*key) != before.0.get(*key));
                let steps = changed.map(|key| Step::Set(key.clone(), text(after, key)));
                transaction(&compare.collect::<Vec<_>>(), &steps.collect::<Vec<_>>())
            }
        }
    }
}

/// The steps of a part of a transaction.
fn list<'a>(of: &'a Json, part: &str) -> impl Iterator<Item = &'a Json> {
    of[part].as_array().into_iter().flatten()
}

/// The keys that a transaction uses.
fn names(wanted: &Json) -> BTreeSet<String> {
    let steps = list(wanted, "compare").chain(list(wanted, "then"));
    steps
        .filter_map(|step| step["key"].as_str().map(str::to_owned))
        .collect()
}

/// The system key that stores a transaction's keys: their common prefix before the dot, or `all` if their names
/// have no dot.
fn together(wanted: &Json) -> String {
    let first = wanted["then"][0]["key"].as_str().unwrap_or_default();
    first.split_once('.').map_or("all", |(name, _)| name).to_owned()
}

/// Several keys and their values. They are encoded as `k1=5,6,;k2=7;`, which no system needs to quote.
#[derive(Debug, Clone, Default, PartialEq)]
struct Keys(BTreeMap<String, String>);

impl Keys {
    /// Decodes a value. Malformed parts are dropped, so the checker reports their writes as missing.
    fn of(text: &Value) -> Self {
        let pairs = text.as_str().unwrap_or_default().split_terminator(';');
        let pairs = pairs.filter_map(|pair| pair.split_once('='));
        Self(
            pairs
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .collect(),
        )
    }

    fn text(&self) -> Value {
        let pairs = self.0.iter().map(|(key, value)| format!("{key}={value};"));
        Value::from(pairs.collect::<String>())
    }

    /// Applies a transaction, and returns the response that a system with transactions would give. `None` if a
    /// comparison fails.
    fn execute(&mut self, asked: &Json) -> Option<Value> {
        let there = |keys: &Self, step: &Json| keys.0.get(step["key"].as_str()?).cloned();
        if !list(asked, "compare").all(|step| there(self, step).as_deref() == step["expected"].as_str()) {
            return None;
        }
        let results = list(asked, "then").map(|step| {
            let (key, value) = (step["key"].as_str(), step["value"].as_str());
            let [key, value] = [key, value].map(|text| text.unwrap_or_default().to_owned());
            match step["op"].as_str() {
                Some("set") => drop(self.0.insert(key, value)),
                Some("append") => self.0.entry(key).or_default().push_str(&value),
                _ => return json!({ "value": there(self, step) }),
            }
            json!({})
        });
        Some(Value::from(results.collect::<Json>()))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use checker::history::{History, ProcessId};
    use checker::{CheckOptions, Verdict};
    use rand::rngs::ChaCha12Rng;
    use rand::{RngExt, SeedableRng};

    use super::*;
    use crate::generator::{Context, KeyChoice, Next};
    use crate::record::recorder::Recorder;
    use crate::workload::{LoadOptions, Workload};

    /// The number of clients, which take turns at random.
    const CLIENTS: usize = 5;

    /// A mock system. Some of its writes have an indeterminate outcome.
    struct Store {
        keys: Keys,
        /// Whether it enforces comparisons.
        atomic: bool,
        rng: ChaCha12Rng,
    }

    impl Store {
        fn answer(&mut self, asked: &Invocation) -> Outcome {
            let key = &asked.key;
            let mut wanted = match (asked.f, asked.value.as_list()) {
                ("get", _) => {
                    return Outcome::told(
                        self.keys
                            .0
                            .get(key)
                            .map_or(Value::Nil, |text| text.as_str().into()),
                    );
                }
                ("cas", Some([old, new])) => json!({
                    "compare": [{ "key": key, "expected": old.to_json() }],
                    "then": [{ "op": "set", "key": key, "value": new.to_json() }],
                }),
                ("txn", _) => asked.value.to_json(),
                _ => panic!("{asked:?}"),
            };
            if !self.atomic {
                wanted["compare"] = json!([]);
            }
            let lost = self.rng.random_bool(0.05);
            let mut after = self.keys.clone();
            let returned = after.execute(&wanted);
            if !lost || self.rng.random_bool(0.5) {
                self.keys = after;
            }
            match returned {
                _ if lost => Outcome::info("timeout"),
                Some(results) => Outcome::told(results),
                None => Outcome::Mismatch { current: None },
            }
        }
    }

    /// The checker's verdict on a few thousand turns, and how many operations were ok.
    fn judged(workload: &Workload, means: Means, seed: u64, atomic: bool) -> (Verdict, usize) {
        let mut load = (workload.load)(&LoadOptions {
            seed,
            keys: 2,
            choice: KeyChoice::Uniform,
            operations_per_key: 40,
            appends: false,
            deletes: false,
            swaps: true,
            repeats: false,
            transactions: means == Means::CompareAndSet,
        });
        let mut rng = ChaCha12Rng::seed_from_u64(seed);
        let mut store = Store {
            keys: Keys::default(),
            atomic,
            rng: ChaCha12Rng::seed_from_u64(seed + 1),
        };
        let dir = tempfile::tempdir().expect("a folder");
        let path = dir.path().join("history.jsonl");
        let mut header = checker::history::Header::for_model(workload.model);
        for (name, value) in workload.header() {
            header.other.insert((*name).to_owned(), (*value).into());
        }
        let recorder = Recorder::create(&path, &header, None).expect("a recorder");
        let mut ids: Vec<u64> = (0..CLIENTS as u64).collect();
        let mut open: Vec<Option<(Invocation, Vec<Outcome>)>> = vec![None; CLIENTS];
        let mut ok = 0;
        for _ in 0..4000 {
            let client = rng.random_range(0..CLIENTS);
            let context = Context {
                now: recorder.now(),
                worker: client,
                node: 0,
                wanted: None,
            };
            let (invocation, mut answers) = open[client].take().unwrap_or_else(|| {
                let Next::Invoke { invocation, .. } = load.next(context) else {
                    panic!("endless")
                };
                recorder.invoke(ProcessId(ids[client]), "n1", &invocation, None);
                (invocation, Vec::new())
            });
            match converse(means, workload.speak, &invocation, &answers) {
                Say::Ask(asked) => {
                    answers.push(store.answer(&asked));
                    open[client] = Some((invocation, answers));
                }
                Say::Over(outcome) => {
                    recorder.complete(ProcessId(ids[client]), "n1", &invocation, &outcome);
                    load.update(context, &invocation, &outcome);
                    ok += usize::from(matches!(outcome, Outcome::Ok { .. }));
                    if matches!(outcome, Outcome::Info { .. }) {
                        ids[client] += CLIENTS as u64;
                    }
                }
            }
        }
        recorder.flush().expect("written");
        let history = Arc::new(History::open(&path, &Default::default()).expect("a history"));
        let analysis = checker::check(&history, &CheckOptions::default()).expect("checked");
        (analysis.verdict, ok)
    }

    #[test]
    fn transactions_are_as_good_as_what_they_are_made_of() {
        // The bank is not tested over cas: with all accounts in one value, a lost update keeps the total.
        for (workload, means) in [
            ("list-append", Means::Cas),
            ("list-append", Means::CompareAndSet),
            ("bank", Means::CompareAndSet),
        ] {
            let workload = Workload::named(workload).expect("there");
            for seed in 0..6 {
                let (verdict, ok) = judged(workload, means, seed, true);
                assert!(
                    matches!(verdict, Verdict::Linearizable(_)) && ok > 300,
                    "{workload:?} by {means:?}, seed {seed}: {ok} ok, {verdict:?}"
                );
                let (verdict, _) = judged(workload, means, seed, false);
                assert!(
                    matches!(verdict, Verdict::Illegal(_)),
                    "{workload:?} by {means:?}, seed {seed}: {verdict:?}"
                );
            }
        }
    }

    #[test]
    fn a_text_holds_what_was_put_into_it_and_garbage_holds_nothing() {
        let mut keys = Keys::of(&Value::Nil);
        let asked = json!({ "compare": [{ "key": "a", "expected": null }], "then": [
            { "op": "set", "key": "a", "value": "3" }, { "op": "append", "key": "b", "value": "1," },
            { "op": "get", "key": "b" }, { "op": "get", "key": "c" }] });
        let returned = keys.execute(&asked).expect("nothing is there yet");
        assert_eq!(
            returned.to_json(),
            json!([{}, {}, { "value": "1," }, { "value": null }])
        );
        assert_eq!(keys.text(), Value::from("a=3;b=1,;"));
        assert_eq!(Keys::of(&keys.text()), keys);
        assert_eq!(keys.execute(&asked), None, "there is an a now");
        assert_eq!(Keys::of(&Value::from("<html>")), Keys::default());
    }
}
