//! Recognises and splits the `[key value]` pairs that `jepsen.independent` writes.

use super::pool::Word;
use super::repeats::writes;
use super::{History, HistoryError, Layout, OpId, Operation, Outcome, reads};

impl History {
    /// Whether the values could be `[key value]` pairs: no operation has a key, and each is invoked with a list of two.
    /// If the file has no invocations, a read may return that list instead.
    pub fn has_pairs(&self) -> bool {
        let returns_pair = |operation: Operation<'_>| {
            let is_silent = operation.outcome() != Outcome::Ok;
            self.layout != Layout::Events
                && reads(operation.f())
                && (is_silent || operation.record().output.is_pair())
        };
        self.all_without_key(|operation| operation.record().input.is_pair() || returns_pair(operation))
    }

    pub(super) fn is_invoked_with_pairs(&self) -> bool {
        self.all_without_key(|operation| operation.record().input.is_pair())
    }

    fn all_without_key(&self, holds: impl Fn(Operation<'_>) -> bool) -> bool {
        !self.is_empty()
            && self
                .operations()
                .all(|it| it.key_word() == Word::ABSENT && holds(it))
    }

    /// Whether the values are `[key value]` pairs. Some operation must make sense only that way: a read invoked with
    /// `[key nil]`, or a cas with `[key [expected new]]`.
    pub(crate) fn is_independent(&self) -> bool {
        let shows_key = |operation: Operation<'_>| {
            let Some((key, value)) = self.pool.pair(operation.record().input) else {
                return false;
            };
            let shaped = match operation.f() {
                "read" | "get" | "r" | "dequeue" => value == Word::NIL,
                "cas" | "compare-and-set" => key != Word::NIL && self.pool.pair(value).is_some(),
                _ => false,
            };
            shaped && self.pool.value(key).as_list().is_none()
        };
        let is_plain_cas = |operation: Operation<'_>| {
            let value = self.pool.pair(operation.record().input).map(|(_, value)| value);
            matches!(operation.f(), "cas" | "compare-and-set") && value.is_some_and(|value| !value.is_pair())
        };
        !self.header.names_program()
            && self.is_invoked_with_pairs()
            && self.operations().any(shows_key)
            && !self.operations().any(is_plain_cas)
    }

    /// Moves the first element of each `[key value]` pair into its operation's key.
    ///
    /// # Errors
    /// [`HistoryError::Malformed`] if an operation succeeds with another key than it was invoked with.
    pub fn split_pairs(mut self) -> Result<History, HistoryError> {
        for at in 0..self.records.len() {
            let mut record = self.records[at];
            let of_result = || Some((self.pool.pair(record.output)?.0, Word::NIL));
            let Some((key, input)) = self.pool.pair(record.input).or_else(of_result) else {
                continue;
            };
            let key = self.pool.settled(key);
            record.input = input;
            if let Some((completed_key, output)) = self.pool.pair(record.output) {
                if self.pool.settled(completed_key) == key {
                    record.output = output;
                } else if record.outcome == Outcome::Ok {
                    let operation = self.operation(OpId(at as u32));
                    let (found, invoked) = (self.pool.value(completed_key), self.pool.value(key));
                    return Err(operation.malformed(operation.completes_another("key", found, invoked)));
                }
            }
            // As in the EDN reader, a write may name its value only when it completes.
            if input == Word::NIL
                && record.outcome == Outcome::Ok
                && writes(&self.functions[usize::from(record.f)])
            {
                record.input = record.output;
            }
            (self.keys[at], self.records[at]) = (key, record);
        }
        self.split = true;
        Ok(self)
    }

    /// Whether [`History::split_pairs`] was applied, by the caller or because the reader recognised pairs.
    pub fn was_split(&self) -> bool {
        self.split
    }
}
