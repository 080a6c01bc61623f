//! Verifies by brute force that a few transactions have no serial or snapshot order.

use rustc_hash::{FxHashMap, FxHashSet};

use super::cases::ClaimedCase;
use super::facts::{Facts, Step};
use crate::history::{OpId, Outcome, Value};
use crate::proof::outcome::Fault;
use crate::sort::ColdSort;
use crate::verdict::{AnomalyKind, Evidence};

/// Maximum number of states that one search may visit.
const MOST: usize = 1_000_000;

/// Checks that no order of the named transactions explains their reads. Other transactions may have done
/// anything, so only reads of the initial value or of a named transaction's write count. In a list, only the
/// elements that named transactions appended count.
pub(super) fn check(
    claimed: &ClaimedCase<'_>,
    facts: &Facts<'_>,
    respects: Evidence,
    snapshots: bool,
) -> Result<(), Fault> {
    let mut named = claimed.named.clone();
    named.cold_sort();
    named.dedup();
    for &id in &named {
        let fault = |problem: String| Fault::at(facts.history, id, claimed.place.clone(), problem);
        if !facts.happened(id) {
            return Err(fault(format!("T{id} may not have happened")));
        }
    }
    let mut orders = Orders {
        facts,
        named,
        respects,
        snapshots,
        allows_conflicts: claimed.kind == AnomalyKind::LongFork,
        dead: FxHashSet::default(),
    };
    let mut stages = vec![Stage::Left; orders.named.len()];
    match orders.any(&mut stages, &FxHashMap::default()) {
        Some(false) => Ok(()),
        Some(true) => Err(claimed.fault("an order explains what these transactions read")),
        None => Err(claimed.fault("there are too many transactions to try every order")),
    }
}

/// Whether a read constrains the order. It does not if it returned neither a written value nor the key's
/// initial value, or if it contradicts the transaction's own previous step on the key.
fn binds(facts: &Facts<'_>, id: OpId, at: usize) -> bool {
    let steps = &facts.of_id(id).steps;
    let step = &steps[at];
    let own = steps[..at].iter().rfind(|earlier| earlier.key == step.key);
    let is_known = step.value == *facts.start(&step.key) || facts.writer(&step.key, &step.value).is_some();
    is_known && own.is_none_or(|own| own.value == step.value)
}

/// The progress of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Stage {
    Left,
    /// It has taken its snapshot.
    Begun,
    Done,
}

/// A search state: the stage of each transaction, and the sorted contents of the store.
type Stand = (Vec<Stage>, Vec<(Value, Value)>);

struct Orders<'f, 'a> {
    facts: &'f Facts<'a>,
    named: Vec<OpId>,
    respects: Evidence,
    snapshots: bool,
    /// Whether writers of one key may overlap, as under prefix consistency.
    allows_conflicts: bool,
    /// States already known to be dead ends.
    dead: FxHashSet<Stand>,
}

impl Orders<'_, '_> {
    /// Whether some order of the remaining transactions is valid; `None` if the search limit is reached.
    fn any(&mut self, stages: &mut Vec<Stage>, state: &FxHashMap<Value, Value>) -> Option<bool> {
        if stages.iter().all(|&stage| stage == Stage::Done) {
            return Some(true);
        }
        let mut sorted: Vec<(Value, Value)> = state.clone().into_iter().collect();
        sorted.cold_sort();
        let here = (stages.clone(), sorted);
        if self.dead.contains(&here) {
            return Some(false);
        }
        if self.dead.len() >= MOST {
            return None;
        }
        for at in 0..self.named.len() {
            let id = self.named[at];
            let waits = self.named.iter().zip(&*stages).any(|(&other, &stage)| {
                let process = self.facts.of_id(other).process == self.facts.of_id(id).process;
                let counts = match self.respects {
                    Evidence::Data => false,
                    Evidence::Process => process,
                    Evidence::Realtime => true,
                };
                stage != Stage::Done && counts && self.facts.in_time(other, id)
            });
            let stage = stages[at];
            let next = match stage {
                Stage::Done => None,
                Stage::Left if waits => None,
                // A read-only transaction needs no separate commit.
                Stage::Left if self.snapshots && self.writes(id) => {
                    self.run(id, state).map(|_| (Stage::Begun, state.clone()))
                }
                Stage::Left => self.run(id, state).map(|after| (Stage::Done, after)),
                // A concurrent writer of the same key would not have seen this commit.
                Stage::Begun if !self.allows_conflicts && self.interferes(at, stages) => None,
                Stage::Begun => Some((Stage::Done, self.written(id, state))),
            };
            if let Some((stage_after, after)) = next {
                stages[at] = stage_after;
                let found = self.any(stages, &after);
                stages[at] = stage;
                if found != Some(false) {
                    return found;
                }
            }
        }
        self.dead.insert(here);
        Some(false)
    }

    fn writes(&self, id: OpId) -> bool {
        self.facts.of_id(id).steps.iter().any(|step| step.writes)
    }

    /// Whether transaction `at` writes a key that another transaction, begun but not committed, also writes.
    fn interferes(&self, at: usize, stages: &[Stage]) -> bool {
        let writes = |id: OpId| self.facts.of_id(id).steps.iter().filter(|step| step.writes);
        let others = (0..stages.len()).filter(|&other| other != at && stages[other] == Stage::Begun);
        others.into_iter().any(|other| {
            writes(self.named[other]).any(|theirs| writes(self.named[at]).any(|own| own.key == theirs.key))
        })
    }

    /// The state after applying a transaction's writes.
    fn written(&self, id: OpId, state: &FxHashMap<Value, Value>) -> FxHashMap<Value, Value> {
        let mut state = state.clone();
        for step in self.facts.of_id(id).steps.iter().filter(|step| step.writes) {
            self.write(step, &mut state);
        }
        state
    }

    fn write(&self, step: &Step, state: &mut FxHashMap<Value, Value>) {
        let there = state.entry(step.key.clone()).or_default();
        *there = match self.facts.lists {
            true => Value::List([self.facts.shown(there), std::slice::from_ref(&step.value)].concat()),
            false => step.value.clone(),
        };
    }

    /// Whether the read at step `at` of a transaction agrees with `state`.
    fn finds(&self, id: OpId, at: usize, state: &FxHashMap<Value, Value>) -> bool {
        let Step { key, value, .. } = &self.facts.of_id(id).steps[at];
        let there = state.get(key).unwrap_or(self.facts.start(key));
        if !self.facts.lists {
            let writer = self.facts.writer(key, value);
            let is_of_other = writer.is_some_and(|(by, _)| !self.named.contains(&by));
            return there == value || is_of_other || !binds(self.facts, id, at);
        }
        let is_named = |element: &&Value| {
            let writer = self.facts.writer(key, element);
            writer.is_some_and(|(by, _)| self.named.contains(&by))
        };
        self.facts
            .shown(value)
            .iter()
            .filter(is_named)
            .eq(self.facts.shown(there))
    }

    /// Runs a transaction on `state`. Returns the new state, or `None` if a read disagrees.
    fn run(&self, id: OpId, state: &FxHashMap<Value, Value>) -> Option<FxHashMap<Value, Value>> {
        let mut state = state.clone();
        let transaction = self.facts.of_id(id);
        for (at, step) in transaction.steps.iter().enumerate() {
            if step.writes {
                self.write(step, &mut state);
            } else if transaction.outcome == Outcome::Ok && !self.finds(id, at, &state) {
                return None;
            }
        }
        Some(state)
    }
}
