//! Finds the keys that an operation reads and writes.

use std::collections::{BTreeMap, BTreeSet};

use checker::history::{Operation, Value};

use crate::record::notation::IS_WRITE;

/// The keys of a transaction or of another built-in write, each with whether the operation writes it.
pub(crate) fn accesses(f: &str, key: Option<Value>, input: &Value) -> BTreeMap<Value, bool> {
    let mut keys = BTreeMap::<Value, bool>::new();
    match (f, input) {
        ("txn", Value::List(steps)) => {
            for step in steps {
                if let Some([f, key, ..]) = step.as_list() {
                    *keys.entry(key.clone()).or_default() |= !matches!(f.as_str(), Some("r" | "scan"));
                }
            }
        }
        ("transfer", Value::Map(fields)) => {
            let accounts = fields
                .iter()
                .filter(|(name, _)| matches!(name.as_str(), Some("from" | "to")));
            keys.extend(accounts.map(|(_, account)| (account.clone(), true)));
        }
        _ => keys.extend(key.map(|key| (key, true))),
    }
    keys
}

pub(super) fn is_transaction(operation: Operation<'_>) -> bool {
    matches!(operation.f(), "txn" | "transfer") && operation.said(IS_WRITE).is_none()
}

/// The keys that a built-in operation reads or writes.
pub(super) fn all_keys(operation: Operation<'_>) -> BTreeSet<Value> {
    accesses(operation.f(), operation.key(), &operation.input())
        .into_keys()
        .collect()
}

/// The keys that the operation writes, or else those that it reads.
pub(super) fn keys_of(operation: Operation<'_>) -> BTreeSet<Value> {
    if !is_transaction(operation) {
        return operation.key().into_iter().collect();
    }
    let mut keys = accesses(operation.f(), None, &operation.input());
    if keys.values().any(|writes| *writes) {
        keys.retain(|_, writes| *writes);
    }
    keys.into_keys().collect()
}
