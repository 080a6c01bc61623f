//! Checks that a write's completion does not contradict the value in its invocation.
//!
//! The invocation gives the written value. The `ok` may carry any response, such as "OK", the new total or the
//! previous value, and that is ignored. An `ok` is rejected only if it makes the written value ambiguous.

use super::packed::Packed;
use super::pool::{Parts, Pool, Word};
use super::{Flaw, Form, History, HistoryError, OpId, Outcome, Value};

/// What the `ok` of a write must not do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Forbidden {
    /// It must not supply a value where the invocation had nil, because a model that uses the invocation would treat
    /// the write as a write of nil.
    Filling,
    /// As for `Filling`, and it must not report a different cas pair than the invocation either.
    Exchanging,
}

/// The restriction on the `ok` of a function, if it is a write. Unknown models have no restrictions.
pub(super) fn forbidden(model: &str, f: &str) -> Option<Forbidden> {
    match (model, f) {
        ("register" | "cas-register" | "kv" | "watch", "cas" | "compare-and-set") => {
            Some(Forbidden::Exchanging)
        }
        ("watch", "set" | "write" | "put" | "w") | ("set" | "counter", "add") | ("queue", "enqueue") => {
            Some(Forbidden::Filling)
        }
        _ => None,
    }
}

/// The part of a request that may be recorded only in its completion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Late {
    /// Nothing.
    Never,
    /// The value written to a register.
    Value,
    /// The writes of a transaction.
    Steps,
}

/// The part of a request for `f` that this format may record only in the completion. Some imported logs do that with
/// the written value. In Ordeal's format the invocation of a register write always has the value, so null there means
/// a write of null.
pub(super) fn late_input(form: Form, f: &str) -> Late {
    match f {
        "txn" => Late::Steps,
        f if form != Form::Ordeal && writes(f) => Late::Value,
        _ => Late::Never,
    }
}

/// If a transaction's invocation omits written values, rebuilds its request from the completion, with the read
/// results removed.
pub(super) fn recover_request(pool: &mut Pool, asked: Word, output: Word) -> Option<Word> {
    let reads = |f: &Value| {
        matches!(
            f.as_str(),
            Some("r" | "read" | "get" | "scan" | "range" | "delete")
        )
    };
    let is_open = |step: &Value| matches!(step.as_list(), Some([f, _, Value::Nil]) if !reads(f));
    let open = match pool.parts(asked) {
        Parts::Shared(Value::Nil) => true,
        Parts::Shared(steps) => steps.as_list()?.is_empty() || steps.as_list()?.iter().any(is_open),
        // A transaction of two steps is stored as a pair. A write step is a list of three, so it is an interned
        // value, not another pair.
        Parts::Pair(one, two) => [one, two]
            .into_iter()
            .any(|step| matches!(pool.parts(step), Parts::Shared(step) if is_open(step))),
        Parts::Packed(steps) => steps.elements()?.iter().any(is_open_write),
        Parts::Int(_) => false,
    };
    if !open {
        return None;
    }
    let steps = pool.value(output);
    let without_reads = steps.as_list()?.iter().map(|step| match step.as_list() {
        Some([f, key, ..]) if reads(f) => Value::List(vec![f.clone(), key.clone(), Value::Nil]),
        _ => step.clone(),
    });
    let asked = Value::List(without_reads.collect());
    Some(pool.add_for("txn", asked))
}

/// Whether a step is a write whose value is nil.
fn is_open_write(step: Packed<'_>) -> bool {
    let Some(parts) = step.elements().filter(|parts| parts.len() == 3) else {
        return false;
    };
    let f = parts.iter().next().and_then(Packed::as_str);
    !matches!(f, Some("r" | "read" | "get" | "scan" | "range" | "delete"))
        && parts.last().is_some_and(Packed::is_nil)
}

/// Whether a function puts its value into a register.
pub(crate) fn writes(f: &str) -> bool {
    matches!(f, "set" | "write" | "put" | "w" | "append")
}

impl Forbidden {
    /// Whether a completion with value `output` violates this restriction for an invocation with value `asked`.
    #[inline]
    pub(super) fn is_done(self, pool: &Pool, asked: Word, output: Word) -> bool {
        if asked == output || output == Word::NIL {
            return false;
        }
        // Equal lists of two may have different words.
        let pairs = || pool.pair(asked).is_some() && pool.pair(output).is_some();
        asked == Word::NIL
            || self == Forbidden::Exchanging && pairs() && pool.value(asked) != pool.value(output)
    }
}

impl History {
    /// Rejects a history in which the `ok` of a write makes the written value ambiguous under this model. If the
    /// header names the model, the builder has already checked this.
    pub(crate) fn refuse_other_values(&self, model: &str) -> Result<(), HistoryError> {
        if self.header.model.as_deref() == Some(model) {
            return Ok(());
        }
        let all: Vec<Option<Forbidden>> = self.functions.iter().map(|f| forbidden(model, f)).collect();
        let wrong = self.records.iter().position(|record| {
            record.outcome == Outcome::Ok
                && all[usize::from(record.f)]
                    .is_some_and(|forbidden| forbidden.is_done(&self.pool, record.input, record.output))
        });
        match wrong {
            None => Ok(()),
            Some(at) => {
                let op = OpId(at as u32);
                Err(self.malformed(op, self.other_value(op, self.records[at].output)))
            }
        }
    }

    /// The flaw for a completion whose value contradicts its invocation.
    pub(super) fn other_value(&self, op: OpId, output: Word) -> Flaw {
        let operation = self.operation(op);
        operation.completes_another("value", self.pool.value(output), operation.input())
    }
}
