//! Verifies a witness by replaying each key's linearization through the model.

use serde_json::Value as Json;

use super::claim::numbers;
use super::outcome::{Fault, Proof};
use crate::history::{History, OpId, Subhistories};
use crate::model::Domain;
use crate::reference::{ReplayError, must_count, replay_on_values};
use crate::verdict::Asked;

/// A streamed check produces no linearization.
pub(super) const NO_ORDER: &str = "the results name no order of the operations, so there is nothing to check";

/// Checks that every subhistory has an order and that each order replays correctly.
pub(super) fn verify<D: Domain>(
    witness: &Json,
    history: &History,
    domain: &D,
    subhistories: &Subhistories,
) -> Proof {
    if witness["orders"].as_array().is_some_and(Vec::is_empty) && !history.is_empty() {
        return Proof::Undecided(NO_ORDER.to_owned());
    }
    match orders(witness, history, domain, subhistories) {
        Ok(explained) => Proof::Holds {
            question: Asked::Linearizable,
            shown: match explained {
                1 => "valid: the one operation is linearizable".to_owned(),
                _ => format!("valid: the linearization of {explained} operations replays correctly"),
            },
            notes: Vec::new(),
        },
        Err(fault) => fault.into(),
    }
}

fn orders<D: Domain>(
    witness: &Json,
    history: &History,
    domain: &D,
    subhistories: &Subhistories,
) -> Result<usize, Fault> {
    let orders = witness["orders"]
        .as_array()
        .ok_or_else(|| Fault::new("witness.orders", "is not a list"))?;
    let numbers = numbers(history, subhistories);
    let mut seen = vec![false; subhistories.len()];
    let mut explained = 0;
    for (number, linearization) in orders.iter().enumerate() {
        let place = |field: &str| format!("witness.orders[{number}].{field}");
        let at = numbers.get(&linearization.get("key").map(Json::to_string));
        let at = *at.ok_or_else(|| Fault::new(place("key"), "the history has no such key"))?;
        if std::mem::replace(&mut seen[at], true) {
            return Err(Fault::new(place("key"), "there is another order of this key"));
        }
        let ops = operations(&linearization["order"], &place("order"), history)?;
        explained += ops.len();
        let moments = subhistories.moments(history, at);
        replay_on_values(domain, &moments, &ops).map_err(|error| fault(&error, history, &place("order")))?;
    }
    for at in (0..seen.len()).filter(|&at| !seen[at]) {
        let moments = subhistories.moments(history, at);
        if let Some(op) = moments.invoked().find(|&op| must_count(domain, &moments, op)) {
            let problem = match history.operation(op).key() {
                Some(key) => format!("no order of key {key}"),
                None => "no order of the operations without a key".to_owned(),
            };
            return Err(Fault::at(history, op, "witness.orders", problem));
        }
    }
    Ok(explained)
}

/// The operations that an order names.
pub(super) fn operations(order: &Json, place: &str, history: &History) -> Result<Vec<OpId>, Fault> {
    let order = order
        .as_array()
        .ok_or_else(|| Fault::new(place, "is not a list"))?;
    let operation = |(step, op): (usize, &Json)| {
        let op = op.as_u64().and_then(|op| u32::try_from(op).ok());
        let op = op.filter(|&op| (op as usize) < history.len());
        let problem = "the history has no such operation";
        op.map(OpId)
            .ok_or_else(|| Fault::new(format!("{place}[{step}]"), problem))
    };
    order.iter().enumerate().map(operation).collect()
}

/// Converts a replay error to a fault at `place` in the results.
pub(super) fn fault(error: &ReplayError, history: &History, place: &str) -> Fault {
    let (ReplayError::OutOfPlace(op)
    | ReplayError::Missing(op)
    | ReplayError::OutOfTime(_, op)
    | ReplayError::Impossible(op)) = *error;
    Fault::at(history, op, place, error.to_string())
}
