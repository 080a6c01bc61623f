//! What sets, queues and counters have in common: their kinds, their functions and numbered elements.

use std::borrow::Cow;

use rustc_hash::FxHashMap;

use super::{Invocation, Observed};
use crate::history::{History, NEVER, Operation, Parts, Pool, Value, Word};

/// A built-in model that has its own decision procedure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Collection {
    Set,
    Counter,
    Fifo,
    Bag,
}

/// What a function does to a collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// `add` or `enqueue`.
    Insert,
    /// `read` or `dequeue`.
    Query,
    /// `drain`: one dequeue after another, until one finds the queue empty. It is not atomic, because Jepsen's
    /// clients drain in a loop, often several at once.
    Drain,
}

impl Role {
    pub(crate) fn named(f: &str) -> Role {
        match f {
            "add" | "enqueue" => Role::Insert,
            "drain" => Role::Drain,
            _ => Role::Query,
        }
    }

    /// The role of each of a history's functions, indexed by function number.
    pub(crate) fn all(history: &History) -> Vec<Role> {
        history.functions.iter().map(|f| Role::named(f)).collect()
    }
}

/// The elements that a read or a drain returned. Long lists are borrowed.
pub(crate) fn returned(operation: Operation<'_>) -> Cow<'_, [Value]> {
    let pool = &operation.history.pool;
    match pool.parts(operation.record().output) {
        Parts::Shared(value) => Cow::Borrowed(value.items()),
        _ => Cow::Owned(operation.output().items().to_vec()),
    }
}

/// The argument or result of a counter's operation. A counter that does not exist yet reads nil, which counts as 0.
pub(crate) fn amount(pool: &Pool, word: Word) -> i64 {
    match pool.parts(word) {
        Parts::Int(number) => number,
        _ => pool.value(word).as_int().unwrap_or(0),
    }
}

/// One step of a drain: a dequeue with this result, or an indeterminate one.
pub(crate) fn dequeue(result: Option<Value>) -> Invocation {
    Invocation {
        f: "dequeue".into(),
        input: Value::Nil,
        asked_rev: None,
        result: result.map_or(Observed::Unknown, |value| Observed::Ok(value, None)),
    }
}

/// Numbers distinct values from 0, in order of first appearance.
#[derive(Debug)]
pub(crate) struct Numbering<'h> {
    pool: &'h Pool,
    /// For each integer below `dense`, its number, or [`NEVER`] if it has none yet. Most histories use only such
    /// values.
    integers: Vec<u32>,
    dense: usize,
    words: FxHashMap<Word, u32>,
    /// The numbers of values without a unique word: pairs, and values that are not in the pool.
    others: FxHashMap<Value, u32>,
    count: u32,
}

impl<'h> Numbering<'h> {
    /// A numbering for a subhistory with about `operations` operations.
    pub(crate) fn new(history: &'h History, operations: usize) -> Numbering<'h> {
        Numbering {
            pool: &history.pool,
            integers: Vec::new(),
            dense: 4 * operations + 64,
            words: FxHashMap::default(),
            others: FxHashMap::default(),
            count: 0,
        }
    }

    /// How many values have a number.
    pub(crate) fn count(&self) -> usize {
        self.count as usize
    }

    pub(crate) fn word(&mut self, word: Word) -> u32 {
        let number = match word.as_small().filter(|small| *small < self.dense) {
            Some(small) => {
                if small >= self.integers.len() {
                    self.integers.resize(small + 1, NEVER);
                }
                &mut self.integers[small]
            }
            None => match self.pool.parts(word) {
                Parts::Pair(..) => self.others.entry(self.pool.value(word)).or_insert(NEVER),
                Parts::Shared(pair @ Value::List(elements)) if elements.len() == 2 => {
                    self.others.entry(pair.clone()).or_insert(NEVER)
                }
                _ => self.words.entry(word).or_insert(NEVER),
            },
        };
        assigned(number, &mut self.count)
    }

    pub(crate) fn value(&mut self, value: &Value) -> u32 {
        match self.pool.find(value) {
            Some(word) => self.word(word),
            None => assigned(self.others.entry(value.clone()).or_insert(NEVER), &mut self.count),
        }
    }
}

fn assigned(number: &mut u32, count: &mut u32) -> u32 {
    if *number == NEVER {
        *number = *count;
        *count += 1;
    }
    *number
}

/// The entry for a numbered value in a table that grows as needed.
pub(crate) fn slot<T: Clone + Default>(table: &mut Vec<T>, number: u32) -> &mut T {
    if number as usize >= table.len() {
        table.resize(number as usize + 1, T::default());
    }
    &mut table[number as usize]
}
