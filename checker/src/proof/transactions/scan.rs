//! Verifies results of model `scan`: replays a witness, or tries every order of a counterexample.

use rustc_hash::FxHashMap;
use serde_json::{Value as Json, json};

use super::cases::ClaimedCase;
use super::holds;
use crate::history::{History, NEVER, available};
use crate::model::CheckError;
use crate::model::scan::{KeyState, OrderKind, ScanHistory};
use crate::proof::claim::ClaimedVerdict;
use crate::proof::outcome::{Fault, Proof, UNKNOWN};
use crate::proof::witness::operations;
use crate::reference::scan::{has_order, reads_of};
use crate::verdict::{AnomalyKind, ConsistencyModel, Evidence};

pub(super) fn verify(
    verdict: &ClaimedVerdict,
    history: &History,
    models: &[ConsistencyModel],
) -> Result<Proof, CheckError> {
    let (kind, memory) = (
        OrderKind::of(history, models).map_err(CheckError::NoMeasure)?,
        available().unwrap_or(u64::MAX),
    );
    let proof = match (
        ScanHistory::of(history, kind, &mut |bytes| bytes < memory)?,
        verdict,
    ) {
        (None, _) => Ok(Proof::Undecided("the scans do not fit in memory".to_owned())),
        (Some(scans), ClaimedVerdict::Legal(witness)) => replay(witness, history, &scans, models),
        (Some(scans), ClaimedVerdict::Illegal(found)) => refute(found, history, &scans, models),
        _ => Ok(Proof::Undecided(UNKNOWN.to_owned())),
    };
    Ok(proof.unwrap_or_else(Proof::from))
}

fn replay(
    witness: &Json,
    history: &History,
    scans: &ScanHistory,
    models: &[ConsistencyModel],
) -> Result<Proof, Fault> {
    if witness["orders"][0].is_null()
        && !scans.kind.is_required_by(models)
        && scans.forbidden(models).is_none()
    {
        return Ok(Proof::Undecided(
            "the results contain no order; they claim only that no forbidden anomaly was found".to_owned(),
        ));
    }
    if let Some(wrong) = scans.wrong.first() {
        return Err(Fault::at(
            history,
            wrong.operations[0],
            "valid",
            wrong.sentence.clone(),
        ));
    }
    let (mut done, mut states) = (vec![false; scans.parts.len()], FxHashMap::<u32, u32>::default());
    for (number, (_, group)) in scans.groups.iter().enumerate() {
        let place = format!("witness.orders[{number}].order");
        let fault = |op, problem: &str| Fault::at(history, op, place.clone(), problem);
        // Of the parts so far, the one that was invoked last, and that of each process.
        let (mut latest, mut of_process) = (None::<u32>, FxHashMap::<u64, u32>::default());
        for op in operations(&witness["orders"][number]["order"], &place, history)? {
            let part = scans.parts_of(op, group).find(|&part| !done[part as usize]);
            let part = part.ok_or_else(|| fault(op, "an operation is listed too often, or had no effect"))?;
            done[part as usize] = true;
            let own = of_process.entry(scans.part(part).process).or_insert(part);
            if latest
                .into_iter()
                .chain([*own])
                .any(|before| scans.precedes(part, before, scans.kind.respects))
            {
                return Err(fault(
                    op,
                    "an operation follows one that began after it had completed",
                ));
            }
            *own = part.max(*own);
            latest = latest
                .into_iter()
                .chain([part])
                .max_by_key(|&part| scans.part(part).invoked);
            let state = |key: u32| states.get(&key).copied().unwrap_or(KeyState::missing(key).state);
            if !scans.reads(part).iter().all(|read| read.accepts(state(read.key))) {
                return Err(fault(op, "an operation cannot have its result at this place"));
            }
            states.extend(scans.writes(part).iter().map(|write| (write.key, write.state)));
        }
        if let Some(part) = group
            .clone()
            .find(|&part| !done[part as usize] && scans.part(part).completed != NEVER)
        {
            return Err(fault(scans.part(part).op, "a completed operation is missing"));
        }
    }
    Ok(holds(match scans.kind.per_key {
        true => "valid: an order of each key explains every read and scan".to_owned(),
        false => format!(
            "valid: one order explains every read and scan, so {}",
            scans.kind.model()
        ),
    }))
}

fn refute(
    found: &Json,
    history: &History,
    scans: &ScanHistory,
    models: &[ConsistencyModel],
) -> Result<Proof, Fault> {
    let (place, kind) = ("counterexample", AnomalyKind::NoSerialOrder(Evidence::Data));
    let ClaimedCase { key, mut named, .. } = ClaimedCase::read(found, kind, place, "operations", history)?;
    if let Some(wrong) = scans.forbidden(models) {
        return match json!(wrong.anomaly) == found["anomaly"]
            && wrong.operations.iter().all(|op| named.contains(op))
        {
            true => Ok(holds(format!("invalid: {}", wrong.sentence))),
            false => Err(Fault::new(
                place,
                format!("does not show the first violation: {}", wrong.sentence),
            )),
        };
    }
    if !scans.kind.is_required_by(models) {
        return Err(Fault::new(
            place,
            "the requested consistency models need no order",
        ));
    }
    let group = scans
        .groups
        .iter()
        .find(|group| group.0.is_none() || group.0 == key);
    let (_, group) = group.ok_or_else(|| Fault::new(place, "names no key of the history"))?;
    named.sort_unstable();
    named.dedup();
    let parts: Vec<u32> = named.iter().flat_map(|&op| scans.parts_of(op, group)).collect();
    match has_order(
        scans,
        &parts,
        &reads_of(scans, &parts),
        scans.kind.respects,
        &mut (1 << 21),
    ) {
        Some(false) => Ok(holds(format!(
            "invalid: no order of {} operations explains their results, even with the help of the others",
            named.len()
        ))),
        Some(true) => Err(Fault::new(
            place,
            "an order of these operations explains their results",
        )),
        None => Ok(Proof::Undecided(
            "the counterexample has too many orders to try".to_owned(),
        )),
    }
}
