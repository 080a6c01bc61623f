//! Verifies a counterexample to linearizability.

use std::collections::BTreeSet;

use itertools::Itertools;
use rustc_hash::FxHashSet;
use serde_json::Value as Json;
use serde_json::json;

use super::claim::{numbers, same};
use super::cycle;
use super::outcome::{Fault, Proof};
use crate::history::{History, Moments, NEVER, OpId, Operation, Subhistories, Value};
use crate::model::{Domain, Observed};
use crate::reference::{Ruling, reference_search, refutes};
use crate::verdict::{Asked, Counterexample};

/// Step budget of one reference search.
const STEPS: u64 = 2_000_000;
/// Step budget when a cycle already proves the violation, or when the proof does not depend on the search.
const FEW_STEPS: u64 = 100_000;
/// The reference search is skipped for a key or a counterexample with more operations than this.
const MAX_SEARCHED: usize = 5000;
/// Minimality takes one search per operation. For a collection with more than `LONG_COLLECTION` events, it is
/// verified only if the counterexample has at most `MOST_RELAXED` operations.
const LONG_COLLECTION: usize = 500;
const MOST_RELAXED: usize = 4;

/// A counterexample has no operations if none were requested or the checker had discarded most of them.
pub(super) const NO_OPERATIONS: &str = "the counterexample names no operations, so there is nothing to check";

/// Describes a counterexample, given its operations and whether they are minimal. The description affects only a note,
/// never whether the proof holds.
pub(super) type Describe<'a> = &'a dyn Fn(&Moments<'_>, &[OpId], bool) -> Counterexample;

/// The operations that a counterexample names, looked up in the history.
#[derive(Default)]
pub(super) struct Listed {
    /// The operations that contradict each other.
    pub(super) needed: Vec<OpId>,
    /// Operations listed for context, which prove nothing.
    weakened: Vec<OpId>,
}

/// Checks that the operations match the history and are not linearizable, and checks the other keys reported
/// as invalid.
pub(super) fn verify<D: Domain>(
    found: &Json,
    illegal_keys: &[Json],
    history: &History,
    domain: &D,
    subhistories: &Subhistories,
    describe: Describe<'_>,
) -> Proof {
    let mut proof = examine(found, history, domain, subhistories, describe).unwrap_or_else(Proof::from);
    let keys = check_keys(illegal_keys, found, history, domain, subhistories);
    match (&mut proof, keys) {
        (Proof::Wrong(_), _) | (Proof::Undecided(_), Ok(_)) => {}
        (_, Err(fault)) => return fault.into(),
        (Proof::Holds { notes, .. }, Ok(note)) => notes.extend(note),
    }
    proof
}

/// Whether the counterexample lists no operations and does not claim to be minimal.
pub(super) fn lists_nothing(found: &Json) -> bool {
    found["operations"].as_array().is_some_and(Vec::is_empty) && found["minimal"] == false
}

fn examine<D: Domain>(
    found: &Json,
    history: &History,
    domain: &D,
    subhistories: &Subhistories,
    describe: Describe<'_>,
) -> Result<Proof, Fault> {
    if lists_nothing(found) {
        return Ok(Proof::Undecided(NO_OPERATIONS.to_owned()));
    }
    let listed = listed(found, history, domain)?;
    let needed = &listed.needed;
    let moments = subhistories.moments(history, subhistory(&listed, history, subhistories)?);
    let last = check_ending(found, history, needed)?;
    let end = moments.completion(last).expect("what is in a core completes");
    let prefix = &moments.packed()[..=end];
    let complete: FxHashSet<OpId> = needed.iter().copied().collect();
    let known = Moments::some(history, prefix, &complete);
    let around = cycle::check(&found["cycle"], history, domain, &known, needed)?;
    let explained = |known: &[OpId], steps: u64| {
        let complete: FxHashSet<OpId> = known.iter().copied().collect();
        let known = Moments::some(history, prefix, &complete);
        if refutes(domain, &known) {
            return Some(false);
        }
        match (complete.len() <= MAX_SEARCHED).then(|| reference_search(domain, &known, steps))? {
            Ruling::Legal => Some(true),
            Ruling::Illegal(_) => Some(false),
            Ruling::TooLarge => None,
        }
    };
    let mut notes = Vec::new();
    match explained(needed, if around { FEW_STEPS } else { STEPS }) {
        Some(false) => {}
        Some(true) => {
            let problem = "an order explains these operations: they are not a counterexample";
            return Err(Fault::at(history, last, "counterexample.operations", problem));
        }
        None if around => {
            notes.push("there are too many operations to search; the cycle alone proves it".to_owned());
        }
        None => {
            let problem = "the counterexample has too many operations to search, and no cycle";
            return Ok(Proof::Undecided(problem.to_owned()));
        }
    }
    let is_long = domain.collection().is_some() && prefix.len() > LONG_COLLECTION;
    if found["minimal"] == true && is_long && needed.len() > MOST_RELAXED {
        notes.push("there are too many operations to verify minimality".to_owned());
    } else {
        notes.extend(check_minimal(found, history, needed, |less| {
            explained(less, FEW_STEPS)
        })?);
    }
    notes.extend(check_telling(found, history, domain, &moments, needed, describe)?);
    Ok(Proof::Holds {
        question: Asked::Linearizable,
        shown: match needed.len() {
            1 => "invalid: the operation's result is impossible".to_owned(),
            count => format!("invalid: no order explains the {count} operations"),
        },
        notes,
    })
}

/// Checks the other keys reported as invalid. Returns a note with the number left undecided, if any.
fn check_keys<D: Domain>(
    illegal_keys: &[Json],
    found: &Json,
    history: &History,
    domain: &D,
    subhistories: &Subhistories,
) -> Result<Option<String>, Fault> {
    if illegal_keys.is_empty() {
        return Ok(None);
    }
    let fault = |number: usize, problem: &str| Fault::new(format!("illegal_keys[{number}]"), problem);
    let of_found = found.get("key").unwrap_or(&Json::Null);
    if !illegal_keys.iter().any(|key| same(key, of_found)) {
        return Err(Fault::new(
            "illegal_keys",
            "the key of the counterexample is missing",
        ));
    }
    let numbers = numbers(history, subhistories);
    let (mut seen, mut open) = (FxHashSet::default(), 0);
    for (number, key) in illegal_keys.iter().enumerate() {
        let at = numbers.get(&Some(key.to_string())).copied();
        let at = at.ok_or_else(|| fault(number, "the history has no such key"))?;
        if !seen.insert(at) {
            return Err(fault(number, "it is listed twice"));
        }
        if same(key, of_found) {
            continue;
        }
        let moments = subhistories.moments(history, at);
        if refutes(domain, &moments) {
            continue;
        }
        let steps = (STEPS / illegal_keys.len() as u64).clamp(1000, FEW_STEPS);
        let ruling =
            (moments.operations() <= MAX_SEARCHED).then(|| reference_search(domain, &moments, steps));
        match ruling {
            Some(Ruling::Illegal(_)) => {}
            Some(Ruling::Legal) => return Err(fault(number, "an order explains all operations of this key")),
            Some(Ruling::TooLarge) | None => open += 1,
        }
    }
    Ok((open > 0).then(|| format!("{open} more of the keys reported as invalid could not be verified")))
}

/// Looks the operations up in the history and compares every field.
pub(super) fn listed<D: Domain>(found: &Json, history: &History, domain: &D) -> Result<Listed, Fault> {
    let entries = found["operations"]
        .as_array()
        .ok_or_else(|| Fault::new("counterexample.operations", "is not a list"))?;
    let (mut listed, mut seen) = (Listed::default(), FxHashSet::default());
    for (number, entry) in entries.iter().enumerate() {
        let place = |field: &str| format!("counterexample.operations[{number}].{field}");
        let op = named_operation(entry, &format!("counterexample.operations[{number}]"), history)?.id();
        if !seen.insert(op) {
            return Err(Fault::at(history, op, place("id"), "it is listed twice"));
        }
        let call = domain.call(history.operation(op), true).ok().flatten();
        let counts = call.is_some_and(|call| call.result != Observed::Unknown);
        match entry["weakened"].as_bool() {
            Some(false) if counts => listed.needed.push(op),
            Some(false) if history.operation(op).end() == NEVER => listed.weakened.push(op),
            Some(false) => {
                let problem =
                    "the operation had no effect and observed nothing, so it cannot be part of a violation";
                return Err(Fault::at(history, op, place("weakened"), problem));
            }
            Some(true) => listed.weakened.push(op),
            None => return Err(Fault::new(place("weakened"), "is neither true nor false")),
        }
    }
    if listed.needed.is_empty() {
        let problem = "are all weakened, so they show no violation";
        return Err(Fault::new("counterexample.operations", problem));
    }
    Ok(listed)
}

/// The subhistory that contains all the listed operations.
fn subhistory(listed: &Listed, history: &History, subhistories: &Subhistories) -> Result<usize, Fault> {
    let of = |op: OpId| {
        let key = history.operation(op).key_word();
        (0..subhistories.len()).find(|&at| subhistories.len() == 1 || subhistories.key(at) == key)
    };
    let at = of(listed.needed[0]).expect("every operation is in a subhistory");
    let mut all = listed.needed.iter().chain(&listed.weakened);
    if let Some(&other) = all.find(|&&op| of(op) != Some(at)) {
        let problem = "its key differs from the first operation's";
        return Err(Fault::at(history, other, "counterexample.operations", problem));
    }
    Ok(at)
}

/// Checks that the reported prefix ends at the last completion among `needed`, and returns that operation.
pub(super) fn check_ending(found: &Json, history: &History, needed: &[OpId]) -> Result<OpId, Fault> {
    let last = needed
        .iter()
        .map(|&op| history.operation(op))
        .max_by_key(|operation| Some(operation.end()).filter(|&at| at != NEVER))
        .expect("something is needed");
    for (field, truth) in [
        ("last_index", last.completed_index().unwrap_or(0)),
        ("last_time", last.completed_at().unwrap_or_default().0),
    ] {
        let claimed = &found["prefix"][field];
        if claimed.as_u64() != Some(truth) {
            let problem = format!("is {claimed}, but the last of the operations completed at {truth}");
            let place = format!("counterexample.prefix.{field}");
            return Err(Fault::at(history, last.id(), place, problem));
        }
    }
    Ok(last.id())
}

/// Minimality is no longer checked after this many searches have reached their limit. The rest would be as long.
const MOST_UNDECIDED: usize = 3;

/// Checks that every operation is needed, if minimality is claimed. Returns a note with the number left
/// undecided, if any. `explained` reports whether a set of operations has a valid order.
pub(super) fn check_minimal(
    found: &Json,
    history: &History,
    needed: &[OpId],
    explained: impl Fn(&[OpId]) -> Option<bool>,
) -> Result<Option<String>, Fault> {
    let minimal = found["minimal"]
        .as_bool()
        .ok_or_else(|| Fault::new("counterexample.minimal", "is neither true nor false"))?;
    let mut open = 0;
    for (at, &weaker) in needed.iter().enumerate().filter(|_| minimal) {
        let mut less = needed.to_vec();
        less.remove(at);
        match (open < MOST_UNDECIDED).then(|| explained(&less)).flatten() {
            Some(true) => {}
            None => open += 1,
            Some(false) => {
                let problem = format!("it is not minimal: operation {} is not needed", weaker.0);
                return Err(Fault::at(history, weaker, "counterexample.minimal", problem));
            }
        }
    }
    Ok((open > 0).then(|| format!("minimality could not be verified for {open} of the operations")))
}

/// The operation that the entry at `place` in the results names, if the entry agrees with the history about it.
pub(super) fn named_operation<'h>(
    entry: &Json,
    place: &str,
    history: &'h History,
) -> Result<Operation<'h>, Fault> {
    let id = entry["id"].as_u64().filter(|&id| id < history.len() as u64);
    let id = id.ok_or_else(|| Fault::new(format!("{place}.id"), "the history has no such operation"))?;
    let operation = history.operation(OpId(id as u32));
    let fields: [(&str, Json); 9] = [
        ("index", operation.invoked_index().into()),
        ("process", operation.process().0.into()),
        ("f", operation.f().into()),
        ("input", operation.input().to_json()),
        ("output", operation.output().to_json()),
        ("invoked_at", operation.invoked_at().0.into()),
        ("completed_at", operation.completed_at().map(|at| at.0).into()),
        ("outcome", json!(operation.outcome())),
        ("node", operation.node().into()),
    ];
    for (field, truth) in fields {
        let claimed = &entry[field];
        if !same(claimed, &truth) {
            let problem = format!("is {claimed}, but the history says {truth}");
            return Err(Fault::at(
                history,
                operation.id(),
                format!("{place}.{field}"),
                problem,
            ));
        }
    }
    Ok(operation)
}

/// Checks that a field of the counterexample equals `truth`.
pub(super) fn check_field(found: &Json, field: &str, truth: &Json) -> Result<(), Fault> {
    let claimed = &found[field];
    match same(claimed, truth) {
        true => Ok(()),
        false => {
            let problem = format!("is {claimed}, but the history says {truth}");
            Err(Fault::new(format!("counterexample.{field}"), problem))
        }
    }
}

/// Compares the remaining fields with this version's description of the operations. The key and the initial
/// value must match. The other fields are for human readers, prove nothing and may vary between versions, so
/// a difference only yields a note with this version's wording.
fn check_telling<D: Domain>(
    found: &Json,
    history: &History,
    domain: &D,
    moments: &Moments<'_>,
    needed: &[OpId],
    describe: Describe<'_>,
) -> Result<Option<String>, Fault> {
    let key = history.operation(needed[0]).key();
    check_field(found, "key", &key.as_ref().map_or(Json::Null, Value::to_json))?;
    check_field(found, "init", &domain.init_value().to_json())?;
    let minimal = found["minimal"] == true;
    let rebuilt = describe(moments, needed, minimal);
    let truth = serde_json::to_value(&rebuilt).expect("a counterexample is JSON");
    // A field that only the results have also counts as a difference.
    let objects = [&truth, found].into_iter().filter_map(Json::as_object);
    let names: BTreeSet<&String> = objects.flat_map(|object| object.keys()).collect();
    let others = names
        .iter()
        .filter(|&&name| !same(&found[name], &truth[name]))
        .join(", ");
    let sentence = rebuilt.sentence;
    Ok((!others.is_empty()).then(|| {
format!("the results word this differently ({others}), which does not affect the proof; this version says: {sentence}")
}))
}
