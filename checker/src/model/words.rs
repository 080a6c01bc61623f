//! The register model on interned values, for fast replay.

use super::register::{Function, RegisterRules, is_mismatch};
use crate::history::{History, Operation, Outcome, Word};

/// A mutable register that applies operations in sequence, as [`RegisterRules`] specifies.
///
/// A history interns its values, so two words are equal exactly if their values are. Pairs are not interned, and
/// revisions and appends need more than equality. For those, a step returns [`Stepped::Undecided`].
#[derive(Debug)]
pub(crate) struct WordRegister<'a> {
    history: &'a History,
    rules: &'a RegisterRules,
    functions: Vec<Option<Function>>,
    /// The current value, or `None` for an initial value that no operation mentions.
    now: Option<Word>,
}

/// The result of applying an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stepped {
    /// The operation is possible and was applied.
    On,
    /// The operation's result is impossible in this state.
    Impossible,
    /// The fast model cannot decide; use the full model.
    Undecided,
}

impl<'a> WordRegister<'a> {
    pub(crate) fn new(history: &'a History, rules: &'a RegisterRules) -> WordRegister<'a> {
        WordRegister {
            history,
            rules,
            functions: history.functions.iter().map(|f| Function::named(f)).collect(),
            now: history.pool_word(&rules.init),
        }
    }

    /// Applies an operation. If `complete` is false, it is treated as indeterminate.
    #[inline]
    pub(crate) fn step(&mut self, operation: Operation<'_>, complete: bool) -> Stepped {
        let record = operation.record();
        let Some(function) = self.functions[usize::from(record.f)] else {
            return Stepped::Undecided;
        };
        // Revisions matter only to operations that request one.
        let details = operation.details();
        if details.is_some_and(|details| details.asked_rev.is_some()) {
            return Stepped::Undecided;
        }
        let known = complete && record.outcome != Outcome::Info;
        match (function, record.outcome) {
            (Function::Get, Outcome::Ok | Outcome::Info) if !known => Stepped::On,
            (Function::Get, Outcome::Ok | Outcome::Info) => self.sees(record.output),
            (Function::Set, Outcome::Ok | Outcome::Info) => self.becomes(record.input),
            (Function::Delete, Outcome::Ok | Outcome::Info) => self.becomes(Word::NIL),
            (Function::Cas, outcome) => {
                let Some((expected, new)) = self.history.pool.pair(record.input) else {
                    return Stepped::Undecided;
                };
                match outcome {
                    Outcome::Ok | Outcome::Info => self.sees(expected).then(|| self.becomes(new)),
                    Outcome::Fail if known && is_mismatch(operation, self.rules) => {
                        let current = details.and_then(|details| details.current.present());
                        let differs = match expected {
                            pair if pair.is_pair() => Stepped::Undecided,
                            expected if self.now == Some(expected) => Stepped::Impossible,
                            _ => Stepped::On,
                        };
                        differs.then(|| current.map_or(Stepped::On, |current| self.sees(current)))
                    }
                    Outcome::Fail => Stepped::Undecided,
                }
            }
            (Function::Append, _) | (_, Outcome::Fail) => Stepped::Undecided,
        }
    }

    /// Checks that the register holds `value`.
    #[inline]
    fn sees(&self, value: Word) -> Stepped {
        match value.is_pair() {
            true => Stepped::Undecided,
            false if self.now == Some(value) => Stepped::On,
            false => Stepped::Impossible,
        }
    }

    /// Sets the register to `value`.
    #[inline]
    fn becomes(&mut self, value: Word) -> Stepped {
        if value.is_pair() {
            return Stepped::Undecided;
        }
        self.now = Some(value);
        Stepped::On
    }
}

impl Stepped {
    /// Runs `next` if this step succeeded.
    #[inline]
    fn then(self, next: impl FnOnce() -> Stepped) -> Stepped {
        match self {
            Stepped::On => next(),
            Stepped::Impossible | Stepped::Undecided => self,
        }
    }
}
