//! The values that each operation of a subhistory read and wrote.

use crate::history::{History, Moments, NEVER, OpId, Operation, Outcome, Value};
use crate::model::{Domain, Effect, Invocation, Observed};

/// One operation with the values that it read and wrote.
#[derive(Clone)]
pub(super) struct Fact<'a> {
    pub(super) operation: Operation<'a>,
    pub(super) call: Invocation,
    /// The value that it saw.
    pub(super) saw: Option<Value>,
    /// A value that it found not to be the current one.
    pub(super) missed: Option<Value>,
    /// The value that it wrote.
    pub(super) made: Option<Value>,
    /// The element that it added or appended.
    pub(super) added: Option<Value>,
}

/// All operations on one key, in order of invocation. Those after a violation are included, because they show
/// what happened to a value.
pub(super) struct Facts<'a> {
    all: Vec<Fact<'a>>,
    /// The writes that definitely failed.
    failed: Vec<Operation<'a>>,
}

impl<'a> Fact<'a> {
    /// Whether a cas failed even though it reported its expected value as the current one.
    pub(super) fn contradicts_itself(&self) -> bool {
        let refused = self.call.f == "cas" && self.operation.outcome() == Outcome::Fail;
        let input = self.operation.input();
        let expected = input.as_list().and_then(<[Value]>::first);
        refused && expected.is_some() && expected == self.saw.as_ref()
    }

    /// The fact for an operation, or `None` if the operation carries no information.
    pub(super) fn of<D: Domain>(history: &'a History, domain: &D, op: OpId) -> Option<Fact<'a>> {
        let operation = history.operation(op);
        let complete = operation.end() != NEVER;
        let call = domain.call(operation, complete).ok().flatten()?;
        let effect = Effect::of(domain.name(), &call);
        Some(Fact {
            operation,
            call,
            saw: effect.saw,
            missed: effect.missed,
            made: effect.made,
            added: effect.added,
        })
    }

    pub(super) fn id(&self) -> OpId {
        self.operation.id()
    }

    /// The position of its invocation in the checked event order.
    pub(super) fn start(&self) -> u32 {
        self.operation.start()
    }

    /// The position of its completion, or [`NEVER`].
    pub(super) fn end(&self) -> u32 {
        self.operation.end()
    }

    /// The value after the operation: the one it wrote, or else the one it saw.
    pub(super) fn left(&self) -> Option<&Value> {
        self.made.as_ref().or(self.saw.as_ref())
    }

    /// Whether it completed before `other` was invoked.
    pub(super) fn before(&self, other: &Fact<'_>) -> bool {
        self.operation.precedes(other.operation)
    }

    /// Whether it is a cas that replaced one value with a different one, or may have.
    pub(super) fn exchanged(&self) -> bool {
        self.saw.is_some() && self.made.is_some() && self.saw != self.made
    }

    /// Whether it may have changed anything.
    pub(super) fn changes(&self) -> bool {
        self.made.is_some() || self.added.is_some()
    }
}

impl<'a> Facts<'a> {
    /// Collects the facts of a subhistory.
    pub(super) fn of<D: Domain>(history: &'a History, domain: &D, moments: &Moments<'_>) -> Facts<'a> {
        let mut facts = Facts {
            all: Vec::new(),
            failed: Vec::new(),
        };
        for op in moments.invoked() {
            match Fact::of(history, domain, op) {
                Some(fact) => facts.all.push(fact),
                None if history.operation(op).outcome() == Outcome::Fail
                    && asks_to_change(history.operation(op)) =>
                {
                    facts.failed.push(history.operation(op));
                }
                None => {}
            }
        }
        facts
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Fact<'a>> {
        self.all.iter()
    }

    /// The operations that wrote this value, or may have.
    pub(super) fn makers(&self, value: &Value) -> impl Iterator<Item = &Fact<'a>> {
        self.all
            .iter()
            .filter(move |fact| fact.made.as_ref() == Some(value))
    }

    /// Whether a set, cas or delete may have taken effect between the two operations. If so, `later` need not
    /// reflect `earlier`.
    pub(super) fn replaced(&self, earlier: &Fact<'a>, later: &Fact<'a>) -> bool {
        let (from, to) = (earlier.start(), later.end());
        self.all.iter().any(|fact| {
            let record = fact.operation.record();
            let replaces =
                matches!(&*fact.call.f, "set" | "cas" | "delete") && record.outcome != Outcome::Fail;
            replaces && record.completed > from && record.invoked < to
        })
    }

    /// Explains that a value was never written and is not the initial one. If a value of another type prints the
    /// same, names both types.
    pub(super) fn never_made(&self, value: &Value, init: &Value) -> String {
        let shown = value.to_string();
        let made = self.all.iter().filter_map(|fact| fact.made.as_ref());
        let kind = |value: &Value| match value {
            Value::Str(_) => "a string",
            Value::Nil => "nil",
            _ => "not a string",
        };
        let alike = made
            .chain([init])
            .find(|other| other.to_string() == shown && kind(other) != kind(value));
        match alike {
            Some(other) => format!(
                "that is {}, whereas the stored {shown} is {}",
                kind(value),
                kind(other)
            ),
            None => format!("no client ever wrote {shown}; the initial value was {init}"),
        }
    }

    /// Finds a write of this value that was reported as failed, with an error or a cas mismatch.
    pub(super) fn refused(&self, value: &Value) -> Option<Refusal<'a>> {
        let wanted = |input: &Value| match input.as_list() {
            Some([_, new]) => new == value,
            _ => input == value,
        };
        let mismatched = self.all.iter().filter(|fact| {
            fact.call.f == "cas"
                && matches!(fact.call.result, Observed::Mismatch(_))
                && wanted(&fact.call.input)
        });
        let failed = self.failed.iter().copied();
        let mut failed = failed.filter(|operation| wanted(&operation.input()));
        let by = |operation, found| Refusal { operation, found };
        failed.next().map(|operation| by(operation, None)).or_else(|| {
            let found = |fact: &Fact<'a>| match &fact.call.result {
                Observed::Mismatch(found) => found.clone(),
                Observed::Ok(..) | Observed::Unknown => None,
            };
            mismatched.map(|fact| by(fact.operation, found(fact))).next()
        })
    }
}

/// Whether an operation requests a write.
fn asks_to_change(operation: Operation<'_>) -> bool {
    !matches!(operation.f(), "get" | "read" | "r" | "dequeue")
}

/// A write that was reported as failed.
pub(super) struct Refusal<'a> {
    pub(super) operation: Operation<'a>,
    /// The current value that a mismatched cas reported, if any.
    pub(super) found: Option<Value>,
}
