//! Verifies results about eventual consistency, by applying its rules to the operations that they list.

use serde_json::{Value as Json, json};

use super::claim::{Claim, ClaimedVerdict};
use super::counterexample::{check_field, compare};
use super::outcome::{Fault, Proof, UNKNOWN};
use crate::history::{History, OpId};
use crate::model::eventual::{Eventual, Replicated};
use crate::verdict::Asked;

pub(super) fn verify(
    claim: &Claim,
    history: &History,
    state: &Replicated<'_>,
    promise: Eventual,
) -> Result<Proof, Fault> {
    claim.check_settings(&state.init, state.keys.len())?;
    let shown = match &claim.verdict {
        ClaimedVerdict::Legal(witness) => {
            for (at, key) in state.keys.values().enumerate() {
                if let Some(breach) = state.breach(key, &Vec::from_iter(key), promise) {
                    return Err(Fault::at(
                        history,
                        breach.read.op.id(),
                        "valid",
                        format!("a read violates {promise}"),
                    ));
                }
                let place = format!("witness.orders[{at}]");
                let last = state.agreement(key).map_err(|why| Fault::new(&place, why))?;
                if witness["orders"][at]["order"] != Json::from_iter(last.iter().map(|read| read.op.id().0)) {
                    return Err(Fault::new(
                        place,
                        "these are not the last reads of the key's replicas",
                    ));
                }
            }
            format!(
                "valid under {promise}: reads returned written values, and the replicas' last reads agree"
            )
        }
        ClaimedVerdict::Illegal(found) => {
            let (mut ids, mut key) = (Vec::new(), None);
            for (at, entry) in found["operations"].as_array().into_iter().flatten().enumerate() {
                let fault = |field: &str, problem: String| {
                    Fault::new(format!("counterexample.operations[{at}].{field}"), problem)
                };
                let id = entry["id"].as_u64().filter(|&id| id < history.len() as u64);
                let id = id.ok_or_else(|| fault("id", "the history has no such operation".to_owned()))?;
                let operation = history.operation(OpId(id as u32));
                compare(entry, operation, fault)?;
                check_field(found, "key", &operation.key().unwrap_or_default().to_json())?;
                key = state.keys.get(&operation.key());
                ids.push(operation.id());
            }
            let breach = key.and_then(|key| {
                state.breach(
                    key,
                    &Vec::from_iter(key.iter().filter(|it| ids.contains(&it.op.id()))),
                    promise,
                )
            });
            let breach = breach.ok_or_else(|| {
                Fault::new(
                    "counterexample.operations",
                    format!("they do not violate {promise}"),
                )
            })?;
            check_field(found, "anomaly", &json!(breach.anomaly))?;
            format!("invalid: the listed operations violate {promise}")
        }
        _ => return Ok(Proof::Undecided(UNKNOWN.to_owned())),
    };
    Ok(Proof::Holds {
        question: Asked::Transactions,
        shown,
        notes: Vec::new(),
    })
}
