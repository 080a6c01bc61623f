//! Compiles any [`Model`]: states and operations are numbered as they are met.

use std::cell::LazyCell;
use std::fmt;

use hashbrown::HashMap;
use rustc_hash::{FxBuildHasher, FxHashMap, FxHashSet};

use super::Compile;
use crate::FxIndexSet;
use crate::history::{History, Moments, OpId, Value};
use crate::model::{Domain, General, Invocation, Model, Observed, needed};
use crate::search::problem::{Call, CallId, ClassId, DynMachine, Need, Packed, Problem, Shape, StateId};

impl<M: Model> Compile for General<M> {
    type Compiled<'a>
        = Box<dyn DynMachine + 'a>
    where
        M: 'a;

    fn compile<'a>(
        &'a self,
        history: &'a History,
        moments: &Moments<'a>,
    ) -> Problem<Box<dyn DynMachine + 'a>> {
        compile_general(self, history, moments)
    }
}

/// Compiles a subhistory using only its domain's model.
pub(crate) fn compile_general<'a, D: Domain>(
    domain: &'a D,
    history: &'a History,
    moments: &Moments<'a>,
) -> Problem<Box<dyn DynMachine + 'a>> {
    let mut machine = Interned::new(domain.rules());
    let needed = LazyCell::new(|| needed(domain, moments));
    let mut classes: HashMap<Invocation, ClassId, FxBuildHasher> = HashMap::with_hasher(FxBuildHasher);
    // The first and the last call of each operation that must take effect.
    let mut numbers: FxHashMap<OpId, (CallId, CallId)> = FxHashMap::default();
    let (mut calls, mut packed) = (Vec::new(), Vec::new());
    for (op, completes) in moments.iter() {
        if completes {
            if let Some((first, last)) = numbers.get(&op) {
                packed.extend((first.0..=last.0).map(|call| Packed::completed(CallId(call))));
            }
            continue;
        }
        let call = domain.call(history.operation(op), moments.is_complete(op));
        let Some(call) = call.expect("histories are validated first") else {
            continue;
        };
        let optional = call.result == Observed::Unknown;
        if optional && (domain.rules().only_observes(&call) || is_in_vain(domain, &call, &needed)) {
            continue;
        }
        let mut after = moments.after(op, |before| numbers.get(&before).map(|&(_, last)| last));
        let first = CallId(calls.len() as u32);
        for step in domain.steps(call, moments) {
            let class = if after.is_some() {
                machine.class(step)
            } else {
                *classes.entry(step.clone()).or_insert_with(|| machine.class(step))
            };
            let call = CallId(calls.len() as u32);
            let need = if optional { Need::Optional } else { Need::Required };
            calls.push(Call {
                op,
                class,
                need,
                after,
            });
            packed.push(Packed::invoked(call));
            if !optional {
                numbers.insert(op, (first, call));
                after = Some(call);
            }
        }
    }
    Problem {
        machine: Box::new(machine),
        calls,
        moments: packed,
    }
}

/// Whether an indeterminate operation can be omitted, because no operation needs a value that it offers.
fn is_in_vain<D: Domain>(
    domain: &D,
    unknown: &Invocation,
    needed: &LazyCell<FxHashSet<Value>, impl FnOnce() -> FxHashSet<Value>>,
) -> bool {
    let offers = domain.rules().offers(unknown);
    offers.is_some_and(|offers| !offers.iter().any(|value| needed.contains(value)))
}

/// A model with interned states and memoized steps.
pub(crate) struct Interned<'m, M: Model> {
    model: &'m M,
    states: FxIndexSet<M::State>,
    operations: Vec<Invocation>,
    steps: FxHashMap<(StateId, ClassId), Option<StateId>>,
    /// The approximate size of the states, in bytes.
    bytes: u64,
    /// The work done by steps, in machine words processed.
    effort: u64,
}

/// The size of a machine word, in bytes.
const WORD: u64 = size_of::<usize>() as u64;

/// The size of a memoized step, in bytes.
const STEP: u64 = 2 * size_of::<((StateId, ClassId), Option<StateId>)>() as u64;

impl<'m, M: Model> Interned<'m, M> {
    fn new(model: &'m M) -> Self {
        Interned {
            model,
            states: FxIndexSet::from_iter([model.init()]),
            operations: Vec::new(),
            steps: FxHashMap::default(),
            bytes: 0,
            effort: 0,
        }
    }

    fn class(&mut self, operation: Invocation) -> ClassId {
        self.operations.push(operation);
        ClassId(self.operations.len() as u32 - 1)
    }
}

impl<M: Model> DynMachine for Interned<'_, M> {
    fn dyn_init(&self) -> StateId {
        StateId(0)
    }

    fn dyn_step(&mut self, state: StateId, class: ClassId) -> Option<StateId> {
        if let Some(&known) = self.steps.get(&(state, class)) {
            return known;
        }
        let operation = &self.operations[class.0 as usize];
        let before = &self.states[state.0 as usize];
        let next = self.model.step(before, operation);
        let size = self.model.size(next.as_ref().unwrap_or(before)) as u64;
        self.effort += 1 + size / WORD + operation.length();
        let known = self.states.len();
        let next = next.map(|next| StateId(self.states.insert_full(next).0 as u32));
        self.bytes += size * (self.states.len() - known) as u64;
        self.steps.insert((state, class), next);
        next
    }

    fn dyn_shape(&self, class: ClassId) -> Shape {
        let operation = &self.operations[class.0 as usize];
        match self.model.only_observes(operation) {
            true => Shape::Observation,
            false if self.model.always_possible(operation) => Shape::Total,
            false => Shape::General,
        }
    }

    fn dyn_bytes(&self) -> u64 {
        self.bytes + self.steps.capacity() as u64 * STEP
    }

    fn dyn_effort(&self) -> u64 {
        self.effort
    }
}

impl<M: Model> fmt::Debug for Interned<'_, M> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Interned")
            .field("states", &self.states)
            .finish_non_exhaustive()
    }
}
