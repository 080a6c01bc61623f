//! Verifies results of model `scan`: replays a witness, or tries every order of a counterexample.

use std::ops::Range;

use rustc_hash::FxHashMap;
use serde_json::{Value as Json, json};

use super::cases::{ClaimedCase, operation};
use super::holds;
use crate::history::{History, OpId, Outcome, available, is_scan};
use crate::model::CheckError;
use crate::model::scan::{CIRCULAR_FLOW, Gaps, KeyState, OrderKind, ScanHistory};
use crate::proof::claim::ClaimedVerdict;
use crate::proof::outcome::{Fault, Proof, UNKNOWN};
use crate::proof::witness::operations;
use crate::reference::scan::{has_order, reads_of};
use crate::verdict::{Anomaly, AnomalyKind, ConsistencyModel, Evidence};

pub(super) fn verify(
    verdict: &ClaimedVerdict,
    history: &History,
    models: &[ConsistencyModel],
) -> Result<Proof, CheckError> {
    let (kind, memory) = (
        OrderKind::of(history, models).map_err(CheckError::NoMeasure)?,
        available().unwrap_or(u64::MAX),
    );
    let attempt = |kind, gaps: Gaps<'_>| -> Result<Proof, CheckError> {
        let proof = match (
            ScanHistory::of(history, kind, gaps, &mut |bytes| bytes < memory)?,
            verdict,
        ) {
            (None, _) => Ok(Proof::Undecided("the scans do not fit in memory".to_owned())),
            (Some(scans), ClaimedVerdict::Legal(witness)) => replay(witness, history, &scans, models),
            (Some(scans), ClaimedVerdict::Illegal(found)) => refute(found, history, &scans, models),
            _ => Ok(Proof::Undecided(UNKNOWN.to_owned())),
        };
        Ok(proof.unwrap_or_else(Proof::from))
    };
    // First try with scans that read only the keys that may exist at the time, instead of every key in their range.
    // That is enough for most proofs, and takes far less memory.
    let (first, named) = match verdict {
        ClaimedVerdict::Illegal(found) => {
            let named = found["operations"].as_array().into_iter().flatten();
            (
                kind,
                Vec::from_iter(named.filter_map(|it| operation(&it["id"], history.len()))),
            )
        }
        _ => (
            OrderKind {
                respects: Evidence::Realtime,
                ..kind
            },
            Vec::new(),
        ),
    };
    match attempt(first, Gaps::Live(&[]))? {
        proof @ Proof::Holds { .. } => Ok(proof),
        _ if first.respects != kind.respects => attempt(kind, Gaps::All),
        _ if !named.is_empty() => attempt(kind, Gaps::Live(&named)),
        proof => Ok(proof),
    }
}

/// Converts a witness's `order` of operations into the corresponding order of the parts in `group`.
fn listed(
    order: &[OpId],
    history: &History,
    scans: &ScanHistory,
    group: &Range<u32>,
    place: &str,
) -> Result<Vec<u32>, Fault> {
    let (mut parts, mut is_listed) = (Vec::new(), vec![false; group.len()]);
    for &op in order {
        let mut own = scans.parts_of(op, group);
        // When keys are checked separately, each group holds the parts for one key. A scan is not recorded as reading a
        // key that was certainly missing, so it may have no part in this group.
        if own.is_empty() && scans.kind.per_key && is_scan(history.operation(op).f()) {
            continue;
        }
        let part = own.find(|&part| !std::mem::replace(&mut is_listed[(part - group.start) as usize], true));
        let problem = "an operation is listed too often, or had no effect";
        parts.push(part.ok_or_else(|| Fault::at(history, op, place, problem))?);
    }
    for part in group
        .clone()
        .filter(|&part| !is_listed[(part - group.start) as usize])
    {
        let operation = history.operation(scans.part(part).op);
        match operation.outcome() {
            Outcome::Info => {}
            Outcome::Fail => parts.insert(place_of_mismatch(scans, &parts, part), part),
            Outcome::Ok => {
                return Err(Fault::at(
                    history,
                    operation.id(),
                    place,
                    "a completed operation is missing",
                ));
            }
        }
    }
    Ok(parts)
}

/// Finds the first position in `order` at which the failed cas `mismatch` could have found a value other than the one
/// it expected. This lets the verifier accept witnesses that do not list failed cas operations.
fn place_of_mismatch(scans: &ScanHistory, order: &[u32], mismatch: u32) -> usize {
    let read = scans.reads(mismatch)[0];
    let first = order
        .iter()
        .rposition(|&part| scans.precedes(part, mismatch, scans.kind.respects));
    let mut state = KeyState::missing(read.key).state;
    for (at, &part) in order.iter().enumerate() {
        if Some(at) > first && read.accepts(state) {
            return at;
        }
        let write = scans.writes(part).iter().find(|write| write.key == read.key);
        state = write.map_or(state, |write| write.state);
    }
    order.len()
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
    let mut states = FxHashMap::<u32, u32>::default();
    for (number, (_, group)) in scans.groups.iter().enumerate() {
        let place = format!("witness.orders[{number}].order");
        let fault = |op, problem: &str| Fault::at(history, op, place.clone(), problem);
        // Of the parts so far, the one that was invoked last, and that of each process.
        let (mut latest, mut of_process) = (None::<u32>, FxHashMap::<u64, u32>::default());
        let order = operations(&witness["orders"][number]["order"], &place, history)?;
        for part in listed(&order, history, scans, group, &place)? {
            let op = scans.part(part).op;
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
            if scans.reads(part).iter().all(|read| read.accepts(state(read.key))) {
                states.extend(scans.writes(part).iter().map(|write| (write.key, write.state)));
            } else if scans.condition(part).is_none() {
                return Err(fault(op, "an operation cannot have its result at this place"));
            }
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

/// Whether the `named` operations form a circular information flow. Each must have a read whose possible writers are
/// all in `named`, so that none of them can be the first to commit. At least one must nevertheless have succeeded,
/// which is the contradiction. `named` must be sorted.
fn is_circular(history: &History, scans: &ScanHistory, named: &[OpId]) -> bool {
    let all = 0..scans.parts.len() as u32;
    let waits = |&op: &OpId| {
        let mut reads = scans.parts_of(op, &all).flat_map(|part| scans.reads(part));
        reads.any(|&read| {
            let mut writers = scans.sources(read).iter().map(|&part| scans.part(part).op);
            scans.needs_writer(read) && writers.all(|it| named.binary_search(&it).is_ok())
        })
    };
    !scans.kind.per_key
        && named
            .iter()
            .any(|&op| history.operation(op).outcome() == Outcome::Ok)
        && named.iter().all(waits)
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
    named.sort_unstable();
    named.dedup();
    if json!(Anomaly::Isolation(CIRCULAR_FLOW)) == found["anomaly"]
        && models.iter().any(|model| model.forbids(CIRCULAR_FLOW))
        && is_circular(history, scans, &named)
    {
        return Ok(holds(format!(
            "invalid: each of {} operations read a value that none of them can have committed yet",
            named.len()
        )));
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
