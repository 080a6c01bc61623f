//! Rewrites the reads of a bank as Jepsen's bank checker expects them.

use rustc_hash::FxHashMap;

use crate::history::{Event, EventKind, Header, Process, Value, by_name};
use crate::verdict::{AnomalyKind, ConsistencyModel};

/// Turns numeric account names, which JSON stores as strings, into numbers, and replaces nil balances with the
/// header's `untouched-balance`.
///
/// A nil is kept if a transfer involving the account completed before the read began, and the header's consistency
/// model does not allow stale reads. Such a nil is a violation, which the conversion must preserve.
pub(super) fn as_in_jepsen(header: &Header, events: &mut [Event]) {
    let untouched = header
        .other
        .get("untouched-balance")
        .and_then(serde_json::Value::as_i64);
    let consistency = header
        .other
        .get("consistency")
        .and_then(serde_json::Value::as_str);
    let may_be_stale = consistency
        .and_then(|name| name.parse::<ConsistencyModel>().ok())
        .is_some_and(|model| !model.forbids(AnomalyKind::StaleRead));
    let mut invocations: FxHashMap<Process, (u64, Value)> = FxHashMap::default();
    let mut first_transfer: FxHashMap<Value, u64> = FxHashMap::default();
    for event in events {
        if event.kind == EventKind::Invoke {
            invocations.insert(event.process, (event.index, event.value.clone()));
            continue;
        }
        let Some((invoked, input)) = invocations.remove(&event.process) else {
            continue;
        };
        match (event.kind, &*event.f, event.value.as_map()) {
            (EventKind::Ok, "transfer", _) => {
                for (field, account) in input.as_map().unwrap_or_default() {
                    if matches!(field.as_str(), Some("from" | "to")) {
                        first_transfer
                            .entry(by_name(account.clone()))
                            .or_insert(event.index);
                    }
                }
            }
            (EventKind::Ok, "read", Some(balances)) => {
                event.value = Value::map(balances.iter().map(|(account, balance)| {
                    let touched = first_transfer.get(&by_name(account.clone()));
                    let may_be_missing = may_be_stale || touched.is_none_or(|&done| done > invoked);
                    let balance = match (balance, untouched) {
                        (Value::Nil, Some(untouched)) if may_be_missing => Value::Int(untouched),
                        _ => balance.clone(),
                    };
                    (numeric(account), balance)
                }));
            }
            _ => {}
        }
    }
}

fn numeric(account: &Value) -> Value {
    let number = account
        .as_str()
        .and_then(|name| name.parse().ok())
        .map(Value::Int);
    // Convert only if the number prints as the same name: "07" and 7 are different accounts.
    number
        .filter(|number| by_name(number.clone()) == *account)
        .unwrap_or_else(|| account.clone())
}
