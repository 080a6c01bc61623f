//! Rewrites a history to follow the conventions of Knossos where they differ from ours.

use rustc_hash::{FxHashMap, FxHashSet};

use super::pool::Word;
use super::{History, Operation, Outcome, Value};

pub(crate) fn is_read(f: &str) -> bool {
    matches!(f, "read" | "get" | "r")
}

fn is_write(f: &str) -> bool {
    matches!(f, "write" | "set" | "put" | "w")
}

pub(crate) fn is_cas(f: &str) -> bool {
    matches!(f, "cas" | "compare-and-set")
}

impl History {
    /// The values that its writes and cas operations may have stored. Equal pairs may have different words.
    pub(super) fn written_values(&self) -> FxHashSet<Word> {
        let written = |op: Operation<'_>| match op.f() {
            f if is_cas(f) => Some(self.pool.pair(op.record().input)?.1),
            f => super::writes(f).then_some(op.record().input),
        };
        self.operations().filter_map(written).collect()
    }

    /// Applies Knossos's rule that a register read of nil observed nothing: such a read counts as failed, and such a
    /// step of a transaction is removed.
    #[must_use]
    pub fn without_nil_reads(mut self) -> History {
        let observed =
            |step: &Value| !matches!(step.as_list(), Some([Value::Str(f), _, Value::Nil]) if is_read(f));
        for record in self
            .records
            .iter_mut()
            .filter(|record| record.outcome == Outcome::Ok)
        {
            let f: &str = &self.functions[usize::from(record.f)];
            if is_read(f) && record.output == Word::NIL {
                record.outcome = Outcome::Fail;
            } else if f == "txn"
                && let Value::List(steps) = self.pool.value(record.output)
                && !steps.iter().all(observed)
            {
                record.output = self
                    .pool
                    .add(Value::List(steps.into_iter().filter(observed).collect()));
                record.input = record.output;
            }
        }
        self
    }

    /// Applies Knossos's rule that a successful register write stored the value in its completion, if there is one.
    #[must_use]
    pub fn with_completed_writes(mut self) -> History {
        for record in &mut self.records {
            let f = &self.functions[usize::from(record.f)];
            if is_write(f) && record.outcome == Outcome::Ok && record.output != Word::NIL {
                record.input = record.output;
            }
        }
        self
    }

    /// Finds a register write for which [`History::with_completed_writes`] matters. The value in its completion was
    /// observed afterwards, although no invocation writes that value and it is not one of the possible `initial`
    /// values.
    pub fn ambiguous_write(&self, initial: &[Value]) -> Option<Operation<'_>> {
        let mut completed: FxHashMap<(Word, Value), Operation<'_>> = FxHashMap::default();
        for op in self.operations() {
            let differs = op.record().output != op.record().input && op.record().output != Word::NIL;
            if differs && op.outcome() == Outcome::Ok && is_write(op.f()) && !initial.contains(&op.output()) {
                completed.entry((op.key_word(), op.output())).or_insert(op);
            }
        }
        // Give up if there are appends, because they produce values that appear in no invocation.
        if completed.is_empty() || self.knows("append") {
            return None;
        }
        let cas = |op: Operation<'_>| self.pool.pair(op.record().input).filter(|_| is_cas(op.f()));
        let invoked: FxHashSet<(Word, Value)> = self
            .operations()
            .filter_map(|op| {
                let word = match is_write(op.f()) {
                    true => op.record().input,
                    false => cas(op)?.1,
                };
                Some((op.key_word(), self.pool.value(word)))
            })
            .collect();
        let mut succeeded = self.operations().filter(|op| op.outcome() == Outcome::Ok);
        succeeded.find_map(|op| {
            let word = match is_read(op.f()) {
                true => op.record().output,
                false => cas(op)?.0,
            };
            let observed = (op.key_word(), self.pool.value(word));
            let write = *completed.get(&observed)?;
            (!invoked.contains(&observed) && write.start() < op.end()).then_some(write)
        })
    }
}
