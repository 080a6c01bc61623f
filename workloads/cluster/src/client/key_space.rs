//! Confines a run to keys of its own, in a store that may hold other data.
//!
//! Keys are translated on their way to the store and back, so the history has the workload's own keys.

use std::sync::{Arc, LazyLock, OnceLock};

use checker::history::Value;
use ordeal_model::{Invocation, Outcome};
use rand::RngExt;
use rand::rngs::ChaCha12Rng;
use serde_json::Value as Json;

/// How many integer keys a run has.
const INTEGER_KEYS: i64 = 1 << 20;
/// Every JSON parser represents integers below this exactly.
const EXACT: i64 = 1 << 53;

/// How every prefix starts. The id of the run follows.
const STEM: &str = "ordeal";

/// A fresh prefix for string keys, and a fresh range for integer keys.
#[derive(Debug, Clone)]
pub struct KeySpace {
    prefix: String,
    offset: i64,
    /// A revision of the store from before the run's first operation.
    first_revision: Arc<OnceLock<i64>>,
}

impl KeySpace {
    /// Random, and independent of the run's seed: a repeated run must not see the data of the first.
    pub fn fresh() -> Self {
        let mut rng = rand::make_rng::<ChaCha12Rng>();
        Self {
            // Lower-case letters and digits are valid in the keys of every store.
            prefix: format!("{STEM}{:012x}", rng.random::<u64>() >> 16),
            offset: rng.random_range(1..EXACT / INTEGER_KEYS) * INTEGER_KEYS,
            first_revision: Arc::default(),
        }
    }

    pub fn prefix(&self) -> &str {
        &self.prefix
    }

    /// The id that makes the names of a run's tables and similar resources unique. It is random even without a key
    /// space, because a lab node may keep its data outside the run's directory.
    pub(crate) fn run_id(keys: Option<&Self>) -> &str {
        static OF_PROCESS: LazyLock<KeySpace> = LazyLock::new(KeySpace::fresh);
        keys.unwrap_or(&OF_PROCESS).prefix.trim_start_matches(STEM)
    }

    /// Makes watches start no earlier than `revision`. Older revisions hold none of this run's keys, and the store may
    /// have compacted them.
    pub(crate) fn start_at(&self, revision: i64) {
        self.first_revision.get_or_init(|| revision);
    }

    /// Translates `invocation` from the workload's keys to the store's.
    pub(super) fn enter(&self, invocation: &Invocation) -> Invocation {
        let mut sent = invocation.clone();
        if let Some(repeat) = &mut sent.repeat {
            // Prefix the request id too, or the store could deduplicate it against a request of an earlier run.
            repeat.name.insert_str(0, &self.prefix);
        }
        // Lease ids are global, so offset them too. Otherwise revoking lease 1 could end another application's lease.
        if let ("grant" | "lock" | "revoke", Value::Int(lease)) = (sent.f, &mut sent.value) {
            *lease += self.offset;
        }
        if !sent.key.is_empty() {
            sent.key.insert_str(0, &self.prefix);
            return sent;
        }
        let mut value = sent.value.to_json();
        match (sent.f, &mut value) {
            ("scan", range) => self.enter_key(range),
            ("txn" | "scan-txn", Json::Array(steps)) => {
                let keys = steps.iter_mut().filter_map(|step| step.get_mut(1));
                keys.for_each(|key| self.enter_key(key));
            }
            ("txn", Json::Object(parts)) => {
                let steps = parts.values_mut().filter_map(Json::as_array_mut).flatten();
                (steps.filter_map(|step| step.get_mut("key"))).for_each(|key| self.enter_key(key));
            }
            ("watch", watch) => {
                watch["prefix"] =
                    format!("{}{}", self.prefix, watch["prefix"].as_str().unwrap_or_default()).into();
                if let (Some(from), Some(first)) = (watch["from"].as_i64(), self.first_revision.get()) {
                    watch["from"] = from.max(*first).into();
                }
            }
            ("transfer", transfer) => ["from", "to"]
                .iter()
                .for_each(|end| self.enter_key(&mut transfer[end])),
            ("open", Json::Object(accounts)) => {
                let moved = |(account, balance): (&String, &Json)| {
                    let account = account.parse::<i64>().ok()? + self.offset;
                    Some((account.to_string(), balance.clone()))
                };
                *accounts = accounts.iter().filter_map(moved).collect();
            }
            _ => return sent,
        }
        sent.value = Value::from(value);
        sent
    }

    /// Translates the outcome of `invocation` from the store's keys back to the workload's.
    pub(super) fn leave(&self, invocation: &Invocation, outcome: Outcome) -> Outcome {
        let (
            Outcome::Ok {
                value: Some(value),
                rev,
            },
            "",
        ) = (&outcome, invocation.key.as_str())
        else {
            return outcome;
        };
        let mut value = value.to_json();
        match (invocation.f, &mut value) {
            // The key is the second element of both a transaction's step and a watch's change. A key from outside this
            // run is left unchanged, so that the checker rejects it.
            ("txn" | "watch", Json::Array(entries)) => {
                for key in entries.iter_mut().filter_map(|entry| entry.get_mut(1)) {
                    if let Some(own) = self.own_key(key) {
                        *key = own;
                    }
                }
            }
            ("scan", entries) => self.leave_entries(entries),
            ("scan-txn", Json::Array(steps)) => steps
                .iter_mut()
                .filter_map(|step| step.get_mut(2))
                .for_each(|found| self.leave_entries(found)),
            // A bank's read also returns the accounts of earlier runs. Keep only those of this run.
            ("read", Json::Object(accounts)) => {
                let own = |(account, balance): (&String, &Json)| {
                    let account = self.own_key(&account.parse::<i64>().ok()?.into())?;
                    Some((account.to_string(), balance.clone()))
                };
                *accounts = accounts.iter().filter_map(own).collect();
            }
            _ => return outcome,
        }
        Outcome::Ok {
            value: Some(Value::from(value)),
            rev: *rev,
        }
    }

    fn enter_key(&self, key: &mut Json) {
        if let Some(number) = key.as_i64() {
            *key = (number + self.offset).into();
        } else if let Json::String(text) = key {
            text.insert_str(0, &self.prefix);
        } else if let Json::Object(range) = key {
            range
                .iter_mut()
                .filter(|(name, _)| *name != "limit")
                .for_each(|(_, bound)| self.enter_key(bound));
        }
    }

    /// Translates the result of a scan, whose entries are keys or start with one.
    fn leave_entries(&self, entries: &mut Json) {
        if let Some(page) = entries.get_mut("entries") {
            return self.leave_entries(page);
        }
        for entry in entries.as_array_mut().into_iter().flatten() {
            let key = if entry.get(0).is_some() {
                &mut entry[0]
            } else {
                entry
            };
            if let Some(own) = self.own_key(key) {
                *key = own;
            }
        }
    }

    /// The workload's name for a key of the store, if it is one of this run.
    fn own_key(&self, key: &Json) -> Option<Json> {
        match key {
            Json::String(text) => text.strip_prefix(&self.prefix).map(Json::from),
            number => {
                let own = number.as_i64()?.checked_sub(self.offset)?;
                (0..INTEGER_KEYS).contains(&own).then(|| own.into())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn keys() -> KeySpace {
        KeySpace {
            prefix: "p".to_owned(),
            offset: 100,
            first_revision: Arc::new(40.into()),
        }
    }

    #[test]
    fn every_key_of_a_request_is_translated() {
        for (f, value, sent) in [
            (
                "txn",
                json!({ "compare": [{ "key": "a", "expected": "b" }], "then": [{ "op": "get", "key": "c" }] }),
                json!({ "compare": [{ "key": "pa", "expected": "b" }], "then": [{ "op": "get", "key": "pc" }] }),
            ),
            (
                "txn",
                json!([["r", 3, null], ["append", 4, 7]]),
                json!([["r", 103, null], ["append", 104, 7]]),
            ),
            (
                "watch",
                json!({ "prefix": "k", "from": 0 }),
                json!({ "prefix": "pk", "from": 40 }),
            ),
            (
                "watch",
                json!({ "prefix": "k", "from": 41 }),
                json!({ "prefix": "pk", "from": 41 }),
            ),
            ("open", json!({ "0": 5 }), json!({ "100": 5 })),
            (
                "transfer",
                json!({ "from": 0, "to": 1, "amount": 5 }),
                json!({ "from": 100, "to": 101, "amount": 5 }),
            ),
        ] {
            let entered = keys().enter(&Invocation::new(f, "", Value::from(value)));
            assert_eq!((entered.key.as_str(), entered.value.to_json()), ("", sent));
        }
    }

    #[test]
    fn a_lease_id_is_translated_and_a_written_value_is_not() {
        for (f, sent) in [("revoke", 101), ("set", 1)] {
            let entered = keys().enter(&Invocation::new(f, "k", Value::Int(1)));
            assert_eq!(entered, Invocation::new(f, "pk", Value::Int(sent)));
        }
    }

    #[test]
    fn every_key_of_a_response_is_translated_back() {
        for (f, returned, seen) in [
            (
                "watch",
                json!([[41, "pk1", 1], [42, "other", 2]]),
                json!([[41, "k1", 1], [42, "other", 2]]),
            ),
            (
                "scan",
                json!([["pa", "p1"], "pb", "c"]),
                json!([["a", "p1"], "b", "c"]),
            ),
            (
                "scan-txn",
                json!([["scan", {}, [[103, 101]]]]),
                json!([["scan", {}, [[3, 101]]]]),
            ),
            ("txn", json!([["r", 103, [101]]]), json!([["r", 3, [101]]])),
            ("txn", json!([{ "value": "pa" }]), json!([{ "value": "pa" }])),
            (
                "read",
                json!({ "7": 1, "100": 95, "9000000": 2 }),
                json!({ "0": 95 }),
            ),
        ] {
            let left = keys().leave(
                &Invocation::new(f, "", Value::Nil),
                Outcome::told(Value::from(returned)),
            );
            assert_eq!(left, Outcome::told(Value::from(seen)));
        }
    }
}
