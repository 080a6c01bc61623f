//! Register operations on interned values, for the online checker.

use crate::history::{History, HistoryError, OpId, Outcome, Pool, Record, Word};
use crate::model::{FUNCTIONS, Function, RegisterRules, appended, gone_at, is_at, is_mismatch};

/// The state of a register: its value and, if known, its revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct State {
    pub(super) value: Word,
    pub(super) rev: Option<i64>,
}

/// The effect of an operation. Mirrors the rules of `model::register`; a test compares the two.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Action {
    /// Observes this value.
    Reads(Word),
    /// Observes that the value is not this one.
    Differs(Word),
    /// Impossible in every state: a cas that reported a mismatch but found the expected value.
    Impossible,
    /// Observes that the revision is not `asked` or the value is not `from` (if given). If `current` was
    /// reported, the value must equal it.
    DiffersRevision {
        from: Option<Word>,
        asked: i64,
        current: Option<Word>,
    },
    /// Sets the state.
    Writes(State),
    /// Sets the state to `to` if the value is `from` and the revision is `asked` (each checked only if
    /// given).
    Exchanges {
        from: Option<Word>,
        asked: Option<i64>,
        to: State,
    },
    /// Appends `piece` to the string.
    Appends { piece: Word, reported_rev: Option<i64> },
}

impl Action {
    /// Whether the action is read-only.
    pub(super) fn observes(self) -> bool {
        use Action::{Differs, DiffersRevision, Impossible, Reads};
        matches!(self, Reads(_) | Differs(_) | Impossible | DiffersRevision { .. })
    }

    /// Whether it is possible in every state.
    pub(super) fn is_total(self) -> bool {
        matches!(self, Action::Writes(_) | Action::Appends { .. })
    }

    /// Returns the next state, or `None` if the action is impossible in `state`.
    #[inline]
    pub(super) fn step(self, state: State, pool: &mut Pool) -> Option<State> {
        match self {
            Action::Reads(value) => (state.value == value).then_some(state),
            Action::Differs(value) => (state.value != value).then_some(state),
            Action::Impossible => None,
            Action::DiffersRevision { from, asked, current } => {
                let right =
                    from.is_none_or(|from| from == state.value) && is_at(state.rev, asked) == Some(true);
                let current_matches = current.is_none_or(|current| current == state.value);
                (!right && current_matches).then_some(state)
            }
            Action::Writes(to) => Some(to),
            Action::Exchanges { from, asked, to } => {
                let other_rev = asked.is_some_and(|asked| is_at(state.rev, asked) == Some(false));
                let wrong = from.is_some_and(|from| from != state.value) || other_rev;
                (!wrong).then_some(to)
            }
            Action::Appends { piece, reported_rev } => {
                let text = appended(&pool.value(state.value), &pool.value(piece));
                Some(State {
                    value: pool.add(text),
                    rev: reported_rev,
                })
            }
        }
    }

    /// Applies `f` to every word in the action.
    pub(super) fn map(self, mut f: impl FnMut(Word) -> Word) -> Action {
        let mut state = |State { value, rev }| State { value: f(value), rev };
        match self {
            Action::Writes(to) => Action::Writes(state(to)),
            Action::Exchanges { from, asked, to } => {
                let to = state(to);
                Action::Exchanges {
                    from: from.map(f),
                    asked,
                    to,
                }
            }
            Action::Reads(value) => Action::Reads(f(value)),
            Action::Differs(value) => Action::Differs(f(value)),
            Action::Impossible => Action::Impossible,
            Action::DiffersRevision { from, asked, current } => Action::DiffersRevision {
                from: from.map(&mut f),
                asked,
                current: current.map(f),
            },
            Action::Appends { piece, reported_rev } => Action::Appends {
                piece: f(piece),
                reported_rev,
            },
        }
    }
}

/// Returns the operation's action and whether it must take effect (`false` if the outcome is unknown).
/// Returns `None` if the operation certainly had no effect and observed nothing.
pub(super) fn action(history: &mut History, op: OpId, rules: &RegisterRules) -> Option<(Action, bool)> {
    let record = history.records[op.0 as usize];
    let known = record.outcome != Outcome::Info;
    let failed = record.outcome == Outcome::Fail;
    let function = Function::named(history.operation(op).f()).expect("looked at when it was invoked");
    if failed && function != Function::Cas {
        return None;
    }
    let reported_rev = if known {
        history.operation(op).told_rev()
    } else {
        None
    };
    let action = match function {
        Function::Get if !known => return None,
        Function::Get => Action::Reads(history.pool.settled(record.output)),
        Function::Set => Action::Writes(State {
            value: history.pool.settled(record.input),
            rev: reported_rev,
        }),
        Function::Delete => Action::Writes(State {
            value: Word::NIL,
            rev: gone_at(reported_rev),
        }),
        Function::Append => Action::Appends {
            piece: history.pool.settled(record.input),
            reported_rev,
        },
        Function::Cas => {
            if failed && !is_mismatch(history.operation(op), rules) {
                return None;
            }
            cas(history, op, &record, reported_rev)?
        }
    };
    Some((action, known))
}

fn cas(history: &mut History, op: OpId, record: &Record, reported_rev: Option<i64>) -> Option<Action> {
    let failed = record.outcome == Outcome::Fail;
    let operation = history.operation(op);
    let asked = operation.asked_rev();
    let current = operation.details().and_then(|details| details.current.present());
    let current = current.filter(|_| failed);
    let (from, to) = history
        .pool
        .pair(record.input)
        .unwrap_or((Word::NIL, record.input));
    let (from, to) = (history.pool.settled(from), history.pool.settled(to));
    let current = current.map(|current| history.pool.settled(current));
    let to = State {
        value: to,
        rev: reported_rev,
    };
    let expected = (asked.is_none() || from != Word::NIL).then_some(from);
    Some(match (asked, current) {
        _ if !failed => Action::Exchanges {
            from: expected,
            asked,
            to,
        },
        (Some(asked), _) => Action::DiffersRevision {
            from: expected,
            asked,
            current,
        },
        (None, Some(current)) if current == from => Action::Impossible,
        (None, Some(current)) => Action::Reads(current),
        (None, None) => Action::Differs(from),
    })
}

/// Rejects an invocation that the model does not support.
pub(super) fn validate(history: &History, op: OpId, model: &str) -> Result<(), HistoryError> {
    let operation = history.operation(op);
    let is_pair = history.pool.pair(operation.record().input).is_some();
    match Function::named(operation.f()) {
        None => Err(operation.unknown_function(model, FUNCTIONS)),
        Some(Function::Cas) if operation.asked_rev().is_none() && !is_pair => {
            Err(operation.wrong_value("a pair [expected, new]", operation.input()))
        }
        Some(_) => Ok(()),
    }
}
