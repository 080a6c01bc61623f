//! Verifies a witness or counterexample for sequential consistency.
//!
//! A counterexample's operations must have no valid order even if every other operation may either take
//! effect at its place in process order or be skipped. An operation without a response may also take effect
//! later, because its process does not wait for it. The search is deliberately simple and uses only the
//! model: a configuration is the position of each process and the state of each key. Irrelevant writes are
//! removed first, or there would be too many orders to try.

use std::rc::Rc;

use hashbrown::HashSet;
use itertools::Itertools;
use rustc_hash::{FxBuildHasher, FxHashMap, FxHashSet};
use serde_json::Value as Json;

use super::counterexample::{NO_OPERATIONS, check_ending, check_field, check_minimal, listed, lists_nothing};
use super::outcome::{Fault, Proof};
use super::witness;
use crate::history::{History, NEVER, OpId, Operation, ProcessId, Value, Word};
use crate::model::{Domain, Effect, Invocation, Model, Observed};
use crate::reference::replay_processes;
use crate::verdict::Asked;

/// Step budget of one search.
const STEPS: usize = 200_000;
/// Approximate memory limit for the configurations of one search, in bytes.
const BYTES: usize = 1 << 27;

/// Checks that the witness is a single order of all operations that respects process order and replays
/// correctly.
pub(super) fn verify_witness<D: Domain>(claimed: &Json, history: &History, domain: &D) -> Proof {
    let order = match claimed["orders"].as_array().map(Vec::as_slice) {
        Some([]) => return Proof::Undecided(witness::NO_ORDER.to_owned()),
        Some([whole]) if whole.get("key").is_none() => &whole["order"],
        _ => return Fault::new("witness.orders", "is not a single order of all operations").into(),
    };
    let place = "witness.orders[0].order";
    let replayed = witness::operations(order, place, history).and_then(|order| {
        replay_processes(history, domain, &order).map_err(|error| witness::fault(&error, history, place))?;
        Ok(order.len())
    });
    match replayed {
        Ok(count) => Proof::holds(
            Asked::Sequential,
            format!(
                "valid: sequentially consistent, by an order of {count} operations that respects process order"
            ),
        ),
        Err(fault) => fault.into(),
    }
}

/// Checks that the operations match the history and have no valid order that respects process order.
pub(super) fn verify_counterexample<D: Domain>(found: &Json, history: &History, domain: &D) -> Proof {
    examine(found, history, domain).unwrap_or_else(Proof::from)
}

fn examine<D: Domain>(found: &Json, history: &History, domain: &D) -> Result<Proof, Fault> {
    if lists_nothing(found) {
        return Ok(Proof::Undecided(NO_OPERATIONS.to_owned()));
    }
    let needed = listed(found, history, domain)?.needed;
    let explained = |needed: &[OpId]| Programs::of(history, domain, needed).have_order(domain);
    match explained(&needed) {
        Some(false) => {}
        Some(true) => {
            let problem = "an order explains these operations: they are not a counterexample";
            return Err(Fault::new("counterexample.operations", problem));
        }
        None => {
            let problem = "search limit reached: the counterexample has too many possible orders";
            return Ok(Proof::Undecided(problem.to_owned()));
        }
    }
    let notes = check_minimal(found, history, &needed, explained)?;
    check_ending(found, history, &needed)?;
    check_field(found, "init", &domain.init_value().to_json())?;
    check_field(found, "key", &Json::Null)?;
    // These counterexamples never have a cycle, and this module could not verify one.
    check_field(found, "cycle", &Json::Null)?;
    Ok(Proof::Holds {
        question: Asked::Sequential,
        shown: format!(
            "invalid: not sequentially consistent, since no order consistent with process order explains \
             the {} operations",
            needed.len()
        ),
        notes: notes.into_iter().collect(),
    })
}

/// An operation, reduced to what the search needs.
struct Piece {
    call: Invocation,
    key: usize,
    /// Whether it must take effect. Otherwise it may be skipped.
    must: bool,
    /// Whether it got no response, so that its process did not wait for it.
    unanswered: bool,
}

/// The operations of each process, in order. An operation without a response forms a process of its own.
#[derive(Default)]
struct Programs {
    processes: Vec<Vec<Piece>>,
    /// For each process, `(other, count)`: it starts after `count` operations of `other`. `(itself, 0)`
    /// starts at once.
    after: Vec<(usize, usize)>,
    keys: usize,
}

impl Programs {
    /// Collects the needed operations and the optional ones on the same keys that can affect them.
    fn of<D: Domain>(history: &History, domain: &D, needed: &[OpId]) -> Programs {
        let needed: FxHashSet<OpId> = needed.iter().copied().collect();
        let touched = needed.iter().map(|&op| history.operation(op).key_word());
        // Operations on other keys cannot affect these.
        let keys: FxHashMap<Word, usize> = touched.unique().zip(0..).collect();
        let piece = |operation: Operation<'_>| {
            let must = needed.contains(&operation.id());
            let complete = must && operation.end() != NEVER;
            let call = domain.call(operation, complete).ok().flatten()?;
            // An optional read-only operation is irrelevant.
            if call.result == Observed::Unknown && domain.rules().only_observes(&call) {
                return None;
            }
            let piece = Piece {
                key: *keys.get(&operation.key_word())?,
                must: call.result != Observed::Unknown,
                unanswered: operation.end() == NEVER,
                call,
            };
            Some((operation.process(), piece))
        };
        let mut pieces: Vec<(ProcessId, Piece)> = history.operations().filter_map(piece).collect();
        for key in 0..keys.len() {
            let own = pieces
                .iter()
                .map(|(_, piece)| piece)
                .filter(|piece| piece.key == key);
            if let Some(values) = values_that_matter(domain, own) {
                let matters = |piece: &Piece| {
                    let made = Effect::of(domain.name(), &piece.call).made;
                    piece.must || made.is_some_and(|made| values.contains(&made))
                };
                pieces.retain(|(_, piece)| piece.key != key || matters(piece));
            }
        }
        let mut programs = Programs {
            keys: keys.len(),
            ..Programs::default()
        };
        let mut numbers: FxHashMap<ProcessId, usize> = FxHashMap::default();
        for (process, piece) in pieces {
            let next = programs.processes.len();
            let number = *numbers.entry(process).or_insert(next);
            if number == next {
                programs.processes.push(Vec::new());
                programs.after.push((number, 0));
            }
            if piece.unanswered {
                let passed = programs.processes[number].len();
                programs.processes.push(vec![piece]);
                programs.after.push((number, passed));
            } else {
                programs.processes[number].push(piece);
            }
        }
        programs
    }

    /// Whether a valid order includes every required operation; `None` if there are too many orders to try.
    fn have_order<D: Domain>(&self, domain: &D) -> Option<bool> {
        let rules = domain.rules();
        let begin = Rc::new((vec![0; self.processes.len()], vec![rules.init(); self.keys]));
        let mut left = vec![Rc::clone(&begin)];
        let mut seen = HashSet::with_hasher(FxBuildHasher);
        seen.insert(begin);
        let (mut steps, mut bytes) = (0, 0);
        while let Some(configuration) = left.pop() {
            let (positions, states) = &*configuration;
            let mut over = true;
            for (process, pieces) in self.processes.iter().enumerate() {
                let rest = &pieces[positions[process]..];
                let Some(piece) = rest.first() else { continue };
                over &= !rest.iter().any(|piece| piece.must);
                let (before, passed) = self.after[process];
                if positions[before] < passed {
                    continue;
                }
                steps += 1;
                if steps > STEPS {
                    return None;
                }
                let mut passed = positions.clone();
                passed[process] += 1;
                let taken = rules.step(&states[piece.key], &piece.call).map(|state| {
                    let mut states = states.clone();
                    states[piece.key] = state;
                    (passed.clone(), states)
                });
                let skipped = (!piece.must).then(|| (passed, states.clone()));
                for next in [skipped, taken].into_iter().flatten() {
                    let held: usize = next.1.iter().map(|state| rules.size(state)).sum();
                    bytes += held + size_of_val(&*next.0);
                    if bytes > BYTES {
                        return None;
                    }
                    let next = Rc::new(next);
                    if seen.insert(Rc::clone(&next)) {
                        left.push(next);
                    }
                }
            }
            if over {
                return Some(true);
            }
        }
        Some(false)
    }
}

/// The register values that can affect the required operations: those they observed and, transitively, those
/// that a cas replaced with one of them. Other values are never observed, so removing their writes keeps an
/// order valid.
///
/// Returns `None` if any value may matter: the model is not a register, or an operation appends, compares
/// revisions, or observes only that a value is absent.
fn values_that_matter<'p, D: Domain>(
    domain: &D,
    pieces: impl Iterator<Item = &'p Piece>,
) -> Option<FxHashSet<Value>> {
    let mut seen: FxHashSet<Value> = FxHashSet::default();
    let mut exchanged: Vec<(Value, Value)> = Vec::new();
    for piece in pieces {
        let effect = Effect::of(domain.name(), &piece.call);
        let plain = effect.missed.is_none() && effect.added.is_none() && piece.call.asked_rev.is_none();
        if !plain || !domain.compares_values() {
            return None;
        }
        match (piece.must, effect.saw, effect.made) {
            (true, saw, _) => seen.extend(saw),
            (false, Some(saw), Some(made)) => exchanged.push((saw, made)),
            _ => {}
        }
    }
    loop {
        let known = seen.len();
        let replaced = exchanged.iter().filter(|(_, made)| seen.contains(made));
        let replaced: Vec<Value> = replaced.map(|(saw, _)| saw.clone()).collect();
        seen.extend(replaced);
        if seen.len() == known {
            return Some(seen);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{General, Guarded};

    /// A counter whose states report the given size in bytes.
    struct Heavy(usize);

    impl Model for Heavy {
        type State = i64;

        fn init(&self) -> i64 {
            0
        }

        fn step(&self, count: &i64, operation: &Invocation) -> Option<i64> {
            match operation.result {
                Observed::Unknown => Some(count + 1),
                _ => None,
            }
        }

        fn size(&self, _count: &i64) -> usize {
            self.0
        }
    }

    #[test]
    fn no_more_is_held_than_there_is_room_for() {
        let piece = |result: Observed| Piece {
            must: result != Observed::Unknown,
            unanswered: result == Observed::Unknown,
            key: 0,
            call: Invocation {
                f: "add".into(),
                input: Value::Nil,
                asked_rev: None,
                result,
            },
        };
        let never = piece(Observed::Ok(Value::Nil, None));
        let perhaps = (0..8).map(|_| vec![piece(Observed::Unknown)]);
        let programs = Programs {
            processes: perhaps.chain([vec![never]]).collect(),
            after: (0..9).map(|process| (process, 0)).collect(),
            keys: 1,
        };
        let have_order = |size| {
            programs.have_order(&General {
                name: "heavy",
                model: Guarded::new(Heavy(size)),
                functions: &[],
                flaw: |_| None,
                collection: None,
                init: Value::Int(0),
            })
        };
        assert_eq!(have_order(8), Some(false));
        assert_eq!(have_order(BYTES / 100), None);
    }
}
