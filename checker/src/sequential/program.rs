//! A history as one sequence of operations per process.

use rustc_hash::{FxHashMap, FxHashSet};

use crate::FxIndexSet;
use crate::history::{History, NEVER, OpId, ProcessId, Word};
use crate::model::{Domain, Invocation, Model, Observed};
use crate::search::Exhausted;
use crate::sort::ColdSort;

/// Whether an operation must take effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Need {
    /// It must take effect, at its place in process order.
    Required,
    /// It may take effect at that place, or never.
    Optional,
}

/// The place of an indeterminate operation that its process did not wait for. It follows the first `position`
/// operations of `process`, and no later one has to follow it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Branch {
    pub(super) process: usize,
    pub(super) position: u32,
}

/// An operation that takes part in the search.
#[derive(Clone, Copy, Debug)]
pub(super) struct Piece {
    pub(super) op: OpId,
    pub(super) key: u32,
    pub(super) class: u32,
    pub(super) need: Need,
    pub(super) observes: bool,
}

/// One connected component of a history: a group of processes and the keys that they share.
///
/// States and operations are interned, so that a configuration is a few small numbers.
#[derive(Debug)]
pub(crate) struct Program<'d, D: Domain> {
    pub(super) domain: &'d D,
    /// The operations of each process, in order. An indeterminate operation after which its process continued
    /// becomes a process of its own, because it may take effect much later. Only the last operation of a
    /// process can therefore be indeterminate.
    pub(super) processes: Vec<Vec<Piece>>,
    /// For each process that stands for such an indeterminate operation, where it branches off its original process.
    pub(super) branches: Vec<Option<Branch>>,
    pub(super) keys: usize,
    states: FxIndexSet<<D::Rules as Model>::State>,
    classes: FxIndexSet<Invocation>,
    steps: FxHashMap<(u32, u32), Option<u32>>,
    /// Approximate size of the cached states and steps, in bytes.
    pub(super) bytes: u64,
    /// Approximate work so far, in machine words processed.
    pub(super) effort: u64,
}

/// Size of a machine word, in bytes.
const WORD: u64 = size_of::<usize>() as u64;
/// Approximate size of a cached step, in bytes.
const STEP: u64 = 2 * size_of::<((u32, u32), Option<u32>)>() as u64;

impl<'d, D: Domain> Program<'d, D> {
    /// Splits a history into its components.
    pub(super) fn split(history: &History, domain: &'d D) -> Vec<Program<'d, D>> {
        let all: Vec<OpId> = history.operations().map(crate::history::Operation::id).collect();
        let mut parts = Parts::default();
        for operation in history.operations() {
            parts.join(operation.process(), operation.key_word());
        }
        let mut components: FxHashMap<usize, Vec<OpId>> = FxHashMap::default();
        for op in all {
            let process = history.operation(op).process();
            components.entry(parts.of(process)).or_default().push(op);
        }
        let mut components: Vec<Vec<OpId>> = components.into_values().collect();
        components.cold_sort();
        let programs = components
            .iter()
            .map(|ops| Program::new(history, domain, ops, None));
        programs.collect()
    }

    /// Builds a program from `ops`. If `required` is given, all other operations are treated as
    /// indeterminate: read-only ones are dropped and the rest become optional.
    pub(super) fn new(
        history: &History,
        domain: &'d D,
        ops: &[OpId],
        required: Option<&FxHashSet<OpId>>,
    ) -> Program<'d, D> {
        let mut program = Program {
            domain,
            processes: Vec::new(),
            branches: Vec::new(),
            keys: 0,
            states: FxIndexSet::default(),
            classes: FxIndexSet::default(),
            steps: FxHashMap::default(),
            bytes: 0,
            effort: 0,
        };
        let init = program.states.insert_full(domain.rules().init()).0 as u32;
        assert_eq!(init, 0, "every key begins in the first state");
        let mut processes: FxHashMap<ProcessId, usize> = FxHashMap::default();
        let mut keys: FxHashMap<Word, u32> = FxHashMap::default();
        for &op in ops {
            let operation = history.operation(op);
            // An operation treated as indeterminate has no result.
            let is_weakened = required.is_some_and(|required| !required.contains(&op));
            let complete = operation.end() != NEVER && !is_weakened;
            let Ok(Some(call)) = domain.call(operation, complete) else {
                continue;
            };
            let observes = domain.rules().only_observes(&call);
            let known = call.result != Observed::Unknown;
            if observes && !known {
                continue;
            }
            let next = keys.len() as u32;
            let piece = Piece {
                op,
                key: *keys.entry(operation.key_word()).or_insert(next),
                class: program.classes.insert_full(call).0 as u32,
                need: if known { Need::Required } else { Need::Optional },
                observes,
            };
            let next = program.processes.len();
            let process = *processes.entry(operation.process()).or_insert(next);
            if process == next {
                program.processes.push(Vec::new());
                program.branches.push(None);
            }
            let own = &mut program.processes[process];
            let is_unknown = |last: &mut Piece| history.operation(last.op).end() == NEVER;
            if let Some(unknown) = own.pop_if(is_unknown) {
                let position = own.len() as u32;
                own.push(piece);
                program.processes.push(vec![unknown]);
                program.branches.push(Some(Branch { process, position }));
            } else {
                own.push(piece);
            }
        }
        program.keys = keys.len();
        program
    }

    /// The distinct invocations, indexed by class.
    pub(super) fn classes(&self) -> &FxIndexSet<Invocation> {
        &self.classes
    }

    /// Number of operations.
    pub(super) fn len(&self) -> usize {
        self.processes.iter().map(Vec::len).sum()
    }

    /// Number of operations that must take effect.
    pub(super) fn required(&self) -> usize {
        let pieces = self.processes.iter().flatten();
        pieces.filter(|piece| piece.need == Need::Required).count()
    }

    /// Whether running the operations in `order` yields their recorded results.
    pub(super) fn explains(&mut self, order: &[OpId]) -> bool {
        let pieces = self.processes.iter().flatten();
        let pieces: FxHashMap<OpId, Piece> = pieces.map(|piece| (piece.op, *piece)).collect();
        let mut states = vec![0; self.keys];
        order.iter().all(|op| {
            let Piece { key, class, .. } = pieces[op];
            let next = self.step(states[key as usize], class);
            states[key as usize] = next.unwrap_or_default();
            next.is_some()
        })
    }

    /// The state of a key after an operation, or none if it is not possible.
    pub(super) fn step(&mut self, state: u32, class: u32) -> Option<u32> {
        if let Some(&known) = self.steps.get(&(state, class)) {
            return known;
        }
        let call = &self.classes[class as usize];
        let rules = self.domain.rules();
        let before = &self.states[state as usize];
        let next = rules.step(before, call);
        let size = rules.size(next.as_ref().unwrap_or(before)) as u64;
        self.effort += 1 + size / WORD + call.length();
        let known = self.states.len();
        let next = next.map(|next| self.states.insert_full(next).0 as u32);
        self.bytes += STEP + size * (self.states.len() - known) as u64;
        self.steps.insert((state, class), next);
        next
    }
}

/// A union-find structure over processes and keys.
#[derive(Debug, Default)]
struct Parts {
    parents: Vec<usize>,
    processes: FxHashMap<ProcessId, usize>,
    keys: FxHashMap<Word, usize>,
}

impl Parts {
    fn root(&mut self, mut at: usize) -> usize {
        while self.parents[at] != at {
            self.parents[at] = self.parents[self.parents[at]];
            at = self.parents[at];
        }
        at
    }

    fn join(&mut self, process: ProcessId, key: Word) {
        let parents = &mut self.parents;
        let mut fresh = || {
            parents.push(parents.len());
            parents.len() - 1
        };
        let process = *self.processes.entry(process).or_insert_with(&mut fresh);
        let key = *self.keys.entry(key).or_insert_with(&mut fresh);
        let (process, key) = (self.root(process), self.root(key));
        self.parents[key] = process;
    }

    fn of(&mut self, process: ProcessId) -> usize {
        self.root(self.processes[&process])
    }
}

/// What a search found.
#[derive(Clone, Debug)]
pub(super) enum Answer {
    /// A valid order.
    Legal(Vec<OpId>),
    /// No valid order exists.
    Illegal,
    /// A limit was reached. `taken` is the largest number of required operations that had been ordered.
    Exhausted { limit: Exhausted, taken: usize },
}
