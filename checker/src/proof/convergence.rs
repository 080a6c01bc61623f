//! Verifies results about eventual consistency, by applying its rules to the operations that they list.

use serde_json::{Value as Json, json};

use super::claim::{Claim, ClaimedVerdict};
use super::counterexample::check_field;
use super::counterexample::named_operation;
use super::outcome::{Fault, Proof, UNKNOWN};
use crate::history::History;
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
                    let problem = format!("a read violates {promise}");
                    return Err(Fault::at(history, breach.read.op.id(), "valid", problem));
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
                let operation = named_operation(entry, &format!("counterexample.operations[{at}]"), history)?;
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
    Ok(Proof::holds(Asked::Transactions, shown))
}
