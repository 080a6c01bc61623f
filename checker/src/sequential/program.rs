//! A history as one sequence of operations per process.

use rustc_hash::{FxHashMap, FxHashSet};

use crate::history::{History, NEVER, OpId, ProcessId, Word};
use crate::model::{Domain, Invocation, Model, Observed};
use crate::search::{Catalogue, Exhausted};

/// Whether an operation must take effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Need {
    /// At its place in its process's order.
    Required,
    /// There, or never.
    Optional,
}

/// Where an operation stands to which its process did not hold on: it comes after the first so many of another, and
/// nothing there waits for it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Branch {
    pub(super) process: usize,
    pub(super) position: u32,
}

/// One operation that counts.
#[derive(Clone, Copy, Debug)]
pub(super) struct Piece {
    pub(super) op: OpId,
    pub(super) key: u32,
    pub(super) class: u32,
    pub(super) need: Need,
    pub(super) observes: bool,
}

/// The processes of one component of a history: those that share keys, with their keys.
///
/// States and operations are numbered as they are met, so that a configuration is a few small numbers.
#[derive(Debug)]
pub(crate) struct Program<'d, D: Domain> {
    pub(super) domain: &'d D,
    /// By process, each in its own order. An operation of unknown outcome after which its process went on is a process
    /// of its own: it may take effect much later. So only what comes last in a process can have an unknown outcome.
    pub(super) processes: Vec<Vec<Piece>>,
    /// By process: where it branches off, if it is such an operation.
    pub(super) branches: Vec<Option<Branch>>,
    pub(super) keys: usize,
    states: Catalogue<<D::Rules as Model>::State>,
    classes: Catalogue<Invocation>,
    steps: FxHashMap<(u32, u32), Option<u32>>,
    /// About how many bytes the states and steps take that were met.
    pub(super) bytes: u64,
    /// About how many words the steps have gone through.
    pub(super) effort: u64,
}

/// How many bytes a word takes.
const WORD: u64 = size_of::<usize>() as u64;
/// About how many bytes a step takes that is remembered.
const STEP: u64 = 2 * size_of::<((u32, u32), Option<u32>)>() as u64;

impl<'d, D: Domain> Program<'d, D> {
    /// Every component of a history.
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
        components.sort_unstable();
        let programs = components
            .iter()
            .map(|ops| Program::new(history, domain, ops, None));
        programs.collect()
    }

    /// Some operations of a history, by their numbers; those that are not among `required`, where it is given,
    /// are weakened: pure observations are left out, the rest is optional.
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
            states: Catalogue::new(),
            classes: Catalogue::new(),
            steps: FxHashMap::default(),
            bytes: 0,
            effort: 0,
        };
        let init = program.states.of(domain.rules().init());
        assert_eq!(init, 0, "every key begins in the first state");
        let mut processes: FxHashMap<ProcessId, usize> = FxHashMap::default();
        let mut keys: FxHashMap<Word, u32> = FxHashMap::default();
        for &op in ops {
            let operation = history.operation(op);
            // What is weakened has no result.
            let is_weakened = required.is_some_and(|required| !required.contains(&op));
            let complete = operation.record().completed != NEVER && !is_weakened;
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
                class: program.classes.of(call),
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
            let is_unknown = |last: &mut Piece| history.operation(last.op).record().completed == NEVER;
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

    /// What is done, by class.
    pub(super) fn classes(&self) -> &[Invocation] {
        self.classes.things()
    }

    /// How many operations count.
    pub(super) fn len(&self) -> usize {
        self.processes.iter().map(Vec::len).sum()
    }

    /// How many of them must take effect.
    pub(super) fn required(&self) -> usize {
        let pieces = self.processes.iter().flatten();
        pieces.filter(|piece| piece.need == Need::Required).count()
    }

    /// Whether operations that are done in this order give their results.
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
        let call = &self.classes.things()[class as usize];
        let rules = self.domain.rules();
        let before = &self.states.things()[state as usize];
        let next = rules.step(before, call);
        let size = rules.size(next.as_ref().unwrap_or(before)) as u64;
        self.effort += 1 + size / WORD + call.length();
        let known = self.states.things().len();
        let next = next.map(|next| self.states.of(next));
        self.bytes += STEP + size * (self.states.things().len() - known) as u64;
        self.steps.insert((state, class), next);
        next
    }
}

/// Which processes and keys belong together, by union and find.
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
    /// An order.
    Legal(Vec<OpId>),
    /// There is none.
    Illegal,
    /// Something ran out when at best so many of the operations had been taken that must be.
    Exhausted { limit: Exhausted, taken: usize },
}
