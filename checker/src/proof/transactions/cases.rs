//! Verifies one case of an anomaly from the transactions that it names.

use itertools::Itertools;
use rustc_hash::FxHashMap;
use serde_json::Value as Json;

use super::edges::kind_of;
use super::facts::Facts;
use super::facts::Step;
use crate::history::{OpId, Outcome, Value};
use crate::proof::counterexample::named_operation;
use crate::proof::outcome::Fault;
use crate::verdict::{AnomalyKind, Evidence, Relation, Shape, Unwritten};

/// One case of an anomaly, as reported in the results.
pub(super) struct ClaimedCase<'a> {
    /// Its path in the results.
    pub(super) place: String,
    pub(super) kind: AnomalyKind,
    pub(super) key: Option<Value>,
    pub(super) cycle: &'a [Json],
    pub(super) named: Vec<OpId>,
}

impl<'a> ClaimedCase<'a> {
    /// Parses a case and compares its transactions, found in the field `listed`, with the history.
    pub(super) fn read(
        case: &'a Json,
        kind: AnomalyKind,
        place: &str,
        listed: &str,
        history: &crate::history::History,
    ) -> Result<ClaimedCase<'a>, Fault> {
        let transactions = case[listed]
            .as_array()
            .ok_or_else(|| Fault::new(format!("{place}.{listed}"), "is not a list"))?;
        let mut named = Vec::new();
        for (number, entry) in transactions.iter().enumerate() {
            named.push(named_operation(entry, &format!("{place}.{listed}[{number}]"), history)?.id());
        }
        let cycle = match &case["cycle"] {
            Json::Null => &[],
            Json::Array(edges) => edges.as_slice(),
            _ => return Err(Fault::new(format!("{place}.cycle"), "is not a list")),
        };
        Ok(ClaimedCase {
            place: place.to_owned(),
            kind,
            key: case.get("key").map(|key| Value::from(key.clone())),
            cycle,
            named,
        })
    }

    pub(super) fn fault(&self, problem: impl Into<String>) -> Fault {
        Fault::new(self.place.clone(), problem)
    }

    /// Fails unless the case's operations were found to show its anomaly.
    pub(super) fn confirm(&self, holds: bool) -> Result<(), Fault> {
        let problem = || format!("these operations do not show the anomaly {}", self.kind);
        holds.then_some(()).ok_or_else(|| self.fault(problem()))
    }

    /// The key of the case.
    pub(super) fn about(&self) -> Result<&Value, Fault> {
        self.key.as_ref().ok_or_else(|| self.fault("names no key"))
    }
}

/// Parses an operation ID, which must be less than `of`.
pub(super) fn operation(id: &Json, of: usize) -> Option<OpId> {
    let id = id.as_u64().and_then(|id| u32::try_from(id).ok())?;
    ((id as usize) < of).then_some(OpId(id))
}

/// Checks a case of lists or registers.
pub(super) fn check(claimed: &ClaimedCase<'_>, facts: &Facts<'_>) -> Result<(), Fault> {
    if let AnomalyKind::Cycle(..) = claimed.kind {
        return cycle(claimed, facts);
    }
    let key = claimed.about()?;
    let named = &claimed.named;
    let holds = match claimed.kind {
        AnomalyKind::GarbageRead => any(named, |id| garbage(facts, id, key)),
        AnomalyKind::DuplicateElements => any(named, |id| {
            facts.lists
                && facts
                    .reads(id, key)
                    .any(|(_, read)| !facts.shown(read).iter().all_unique())
        }),
        AnomalyKind::IncompatibleOrder => {
            any(named, |one| any(named, |two| incompatible(facts, one, two, key)))
        }
        AnomalyKind::G1a => any(named, |reader| {
            reads_of(facts, reader, key, |by, _| {
                named.contains(&by) && facts.of_id(by).outcome == Outcome::Fail
            })
        }),
        AnomalyKind::G1b => any(named, |reader| intermediate(facts, reader, key, named)),
        AnomalyKind::DirtyUpdate => any(named, |witness| dirty(facts, witness, key, named)),
        AnomalyKind::FutureRead => any(named, |id| future(facts, id, key)),
        AnomalyKind::Internal => any(named, |id| {
            internal(facts, id, key) || reversed(facts, id, key, named)
        }),
        AnomalyKind::NonRepeatableRead => any(named, |id| unrepeated(facts, id, key)),
        AnomalyKind::LostUpdate => lost_update(facts, named, key),
        AnomalyKind::CyclicVersions => cyclic_versions(facts, named, key),
        _ => return Err(claimed.fault(format!("{} is not an anomaly of this model", claimed.kind))),
    };
    if holds {
        return Ok(());
    }
    let (names, kind) = (named.iter().map(|id| format!("T{id}")).join(", "), claimed.kind);
    Err(claimed.fault(format!(
        "what {names} did to key {key} does not show the anomaly {kind}"
    )))
}

fn any(ids: &[OpId], holds: impl Fn(OpId) -> bool) -> bool {
    ids.iter().any(|&id| holds(id))
}

/// Checks that every edge follows from its two transactions and the history, and that the edges form a cycle
/// that implies the reported kind.
fn cycle(claimed: &ClaimedCase<'_>, facts: &Facts<'_>) -> Result<(), Fault> {
    let mut edges = Vec::new();
    let count = facts.all.len();
    for (number, edge) in claimed.cycle.iter().enumerate() {
        let place = |field: &str| format!("{}.cycle[{number}].{field}", claimed.place);
        let end = |field: &str, edge: &Json| {
            operation(&edge[field], count)
                .filter(|op| claimed.named.contains(op))
                .ok_or_else(|| Fault::new(place(field), "is not among the transactions that the case names"))
        };
        let (from, to) = (end("from", edge)?, end("to", edge)?);
        let next = end("from", &claimed.cycle[(number + 1) % claimed.cycle.len()])?;
        if next != to {
            let problem = "does not lead to where the next edge begins, so this is not a cycle";
            return Err(Fault::new(place("to"), problem));
        }
        let relation = relation(&edge["relation"])
            .ok_or_else(|| Fault::new(place("relation"), "is not one of ww, wr, rw, process, realtime"))?;
        let rests = facts.precedes(from, to, relation).ok_or_else(|| {
            let problem = format!(
                "nothing in the history implies this edge: {} T{from} before T{to}",
                edge["relation"]
            );
            Fault::at(
                facts.history,
                to,
                format!("{}.cycle[{number}]", claimed.place),
                problem,
            )
        })?;
        edges.push((relation, rests));
    }
    if edges.is_empty() {
        return Err(claimed.fault("there is no cycle"));
    }
    let is = kind_of(&edges);
    // The checker reports a cycle through an inferred order of versions as G-single. That order may also be certain,
    // which makes the cycle a stronger anomaly here, so accept the weaker claim.
    let understated = matches!(claimed.kind, AnomalyKind::Cycle(Shape::GSingle, evidence)
        if !facts.lists
            && facts.options.orders_versions(evidence) == Some(false)
            && is.implies(AnomalyKind::Cycle(Shape::G1c, evidence)));
    if !is.implies(claimed.kind) && !understated {
        return Err(claimed.fault(format!("the cycle is a {is}, not a {}", claimed.kind)));
    }
    Ok(())
}

fn relation(name: &Json) -> Option<Relation> {
    let all = [
        Relation::Ww,
        Relation::Wr,
        Relation::Rw,
        Relation::Process,
        Relation::Realtime,
    ];
    all.into_iter()
        .find(|relation| Some(relation.as_str()) == name.as_str())
}

/// Whether the transaction read a value of `key` whose writer and step index satisfy `fits`.
fn reads_of(facts: &Facts<'_>, id: OpId, key: &Value, fits: impl Fn(OpId, usize) -> bool) -> bool {
    facts.reads(id, key).any(|(_, read)| {
        let mut written = facts
            .shown(read)
            .iter()
            .filter_map(|value| facts.writer(key, value));
        written.any(|(by, at)| fits(by, at))
    })
}

/// Whether a transaction read an unwritten, aborted, intermediate or future value. If it `is_atomic`, its reads must
/// also agree with its own earlier steps.
pub(super) fn has_bad_read(facts: &Facts<'_>, id: OpId, is_atomic: bool) -> bool {
    facts.keys(id).into_iter().any(|key| {
        let is_replaced =
            |by, at| !facts.lists && by != id && facts.writes(by, key).any(|(later, _)| later > at);
        garbage(facts, id, key)
            || future(facts, id, key)
            || is_atomic && internal(facts, id, key)
            || reads_of(facts, id, key, |by, at| {
                facts.of_id(by).outcome == Outcome::Fail || is_replaced(by, at)
            })
    })
}

fn garbage(facts: &Facts<'_>, id: OpId, key: &Value) -> bool {
    let known = facts.lists || facts.garbage == Unwritten::Garbage;
    known
        && facts.reads(id, key).any(|(_, read)| {
            facts
                .shown(read)
                .iter()
                .any(|value| facts.writer(key, value).is_none() && (facts.lists || *value != facts.init))
        })
}

/// Whether the two transactions read lists of which neither is a prefix of the other.
fn incompatible(facts: &Facts<'_>, one: OpId, two: OpId, key: &Value) -> bool {
    facts.lists
        && facts.reads(one, key).any(|(_, a)| {
            let a = facts.shown(a);
            facts.reads(two, key).any(|(_, b)| {
                let b = facts.shown(b);
                !a.starts_with(b) && !b.starts_with(a)
            })
        })
}

/// Whether `reader` saw an intermediate write: another named transaction wrote the value and then wrote the key again.
fn intermediate(facts: &Facts<'_>, reader: OpId, key: &Value, named: &[OpId]) -> bool {
    facts.reads(reader, key).any(|(_, read)| {
        let last = facts.shown(read).last();
        let Some((by, at)) = last.and_then(|value| facts.writer(key, value)) else {
            return false;
        };
        let fits = by != reader && named.contains(&by) && facts.of_id(by).outcome != Outcome::Fail;
        fits && facts.writes(by, key).any(|(later, _)| later > at)
    })
}

/// Whether `witness` read an element from an aborted transaction followed by one from a committed
/// transaction, both named.
fn dirty(facts: &Facts<'_>, witness: OpId, key: &Value, named: &[OpId]) -> bool {
    let by = |value: &Value, outcome: Outcome| {
        let by = facts.writer(key, value).map(|(by, _)| by);
        by.is_some_and(|by| named.contains(&by) && facts.of_id(by).outcome == outcome)
    };
    facts.lists
        && facts.reads(witness, key).any(|(_, read)| {
            let shown = facts.shown(read);
            let aborted = shown.iter().position(|value| by(value, Outcome::Fail));
            aborted.is_some_and(|at| shown[at..].iter().any(|value| by(value, Outcome::Ok)))
        })
}

fn future(facts: &Facts<'_>, id: OpId, key: &Value) -> bool {
    facts.reads(id, key).any(|(at, read)| {
        let mut written = facts
            .shown(read)
            .iter()
            .filter_map(|value| facts.writer(key, value));
        written.any(|(by, step)| by == id && step > at)
    })
}

/// Whether a read of `key` disagrees with the transaction's own earlier reads and writes.
fn internal(facts: &Facts<'_>, id: OpId, key: &Value) -> bool {
    let mut known: Option<Vec<Value>> = None;
    let mut own: Vec<Value> = Vec::new();
    for step in facts.of_id(id).steps.iter().filter(|step| step.key == *key) {
        if step.writes {
            match facts.lists {
                true => own.push(step.value.clone()),
                false => known = Some(vec![step.value.clone()]),
            }
            continue;
        }
        let shown = facts.shown(&step.value);
        let fits = match &known {
            Some(before) => shown == [before.as_slice(), &own].concat(),
            None => shown.ends_with(&own),
        };
        if !fits && facts.of_id(id).outcome == Outcome::Ok {
            return true;
        }
        known = Some(shown.to_vec());
        own.clear();
    }
    false
}

/// Whether the transaction read two different values of `key` with no write of its own in between. Neither
/// may come from itself or from a failed transaction.
fn unrepeated(facts: &Facts<'_>, id: OpId, key: &Value) -> bool {
    let transaction = facts.of_id(id);
    let foreign = |value: &Value| match facts.writer(key, value) {
        Some((by, _)) => by != id && facts.of_id(by).outcome != Outcome::Fail,
        None => facts.predates(key, value),
    };
    let of_key = transaction.steps.iter().filter(|step| step.key == *key);
    let differ = |(one, two): (&Step, &Step)| {
        !one.writes && !two.writes && one.value != two.value && foreign(&one.value) && foreign(&two.value)
    };
    !facts.lists && transaction.outcome == Outcome::Ok && of_key.tuple_windows().any(differ)
}

/// Whether `reader` saw two appends of one named transaction in reverse order.
fn reversed(facts: &Facts<'_>, reader: OpId, key: &Value, named: &[OpId]) -> bool {
    facts.lists
        && facts.reads(reader, key).any(|(_, read)| {
            let writers = facts.shown(read).iter().map(|value| facts.writer(key, value));
            let writers: Vec<(OpId, usize)> = writers.flatten().collect();
            let steps_of = |id: OpId| writers.iter().filter(move |(by, _)| *by == id).map(|(_, at)| at);
            any(named, |id| {
                facts.of_id(id).outcome != Outcome::Fail && !steps_of(id).is_sorted()
            })
        })
}

/// Whether there are at least two named transactions, and all read the same version of `key` and then wrote
/// it.
fn lost_update(facts: &Facts<'_>, named: &[OpId], key: &Value) -> bool {
    let mut read = named.iter().map(|&id| facts.updated(id, key));
    !named.iter().all_equal() && matches!(read.all_equal_value(), Ok(Some(_)))
}

/// Whether these transactions imply a cycle in the register's version order, assuming that the key is
/// consistent on its own.
fn cyclic_versions(facts: &Facts<'_>, named: &[OpId], key: &Value) -> bool {
    let mut follows: FxHashMap<&Value, Vec<&Value>> = FxHashMap::default();
    for &id in named {
        if let (Some(read), Some(wrote)) = facts.replaced(id, key) {
            follows.entry(read).or_default().push(wrote);
        }
    }
    let given = |evidence| facts.options.orders_versions(evidence) == Some(true);
    let touches = facts
        .touches(key)
        .iter()
        .filter(|touch| named.contains(&touch.by));
    let touches: Vec<_> = touches.collect();
    for one in &touches {
        for two in touches.iter().filter(|two| facts.in_time(one.by, two.by)) {
            let process = facts.of_id(one.by).process == facts.of_id(two.by).process;
            let ordered = given(Evidence::Realtime) || process && given(Evidence::Process);
            if ordered && one.last != two.first {
                follows.entry(&one.last).or_default().push(&two.first);
            }
        }
    }
    // No version can precede the initial one.
    let is_first = |value: &&Value| facts.predates(key, value);
    if follows.values().flatten().any(is_first) {
        return true;
    }
    // Repeatedly remove the versions without a successor. Any that remain imply a cycle.
    let mut left: Vec<&Value> = follows.keys().copied().collect();
    loop {
        let before = left.len();
        let leads = |value: &&Value| follows[*value].iter().any(|next| left.contains(next));
        let next: Vec<&Value> = left.iter().copied().filter(leads).collect();
        left = next;
        if left.len() == before {
            return before > 0;
        }
    }
}
