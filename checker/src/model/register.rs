//! The register model, behind `register`, `cas-register` and (per key) `kv`.

use std::borrow::Cow;

use super::{Invocation, Model, Observed};
use crate::history::{Flaw, Name, Operation, Outcome, Value};
use crate::verdict::CasFail;

/// The unoptimized register model, used for replay and brute force. The searches use a compiled version
/// (`register_machine`), and tests compare the two.
#[derive(Clone, Debug)]
pub(crate) struct RegisterRules {
    /// The value before the first operation.
    pub(crate) init: Value,
    /// How to interpret a failed cas that has no error field.
    pub(crate) cas_fail: CasFail,
    /// Whether revisions are counted: an absent key has revision 0, and a successful cas that compares revisions
    /// increments the key's revision by 1.
    pub(crate) counts_versions: bool,
}

/// The supported functions and their aliases, for error messages.
pub(crate) const FUNCTIONS: &str = "get (read), set (write, put), cas (compare-and-set), append, delete";

/// A function of the register.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, strum::IntoStaticStr)]
#[strum(serialize_all = "lowercase")]
pub(crate) enum Function {
    Get,
    Set,
    Cas,
    Append,
    Delete,
}

impl Function {
    /// Parses a function name or alias.
    pub(crate) fn named(f: &str) -> Option<Function> {
        match f {
            "get" | "read" | "r" => Some(Function::Get),
            "set" | "write" | "put" | "w" => Some(Function::Set),
            "cas" | "compare-and-set" => Some(Function::Cas),
            "append" => Some(Function::Append),
            "delete" | "del" => Some(Function::Delete),
            _ => None,
        }
    }
}

/// Whether a failed cas observed a different value. The error `mismatch` means so in every format. Any other error,
/// such as a refused connection, implies nothing about the value.
pub(crate) fn is_mismatch(operation: Operation<'_>, rules: &RegisterRules) -> bool {
    let own = operation.history.dialect() == crate::history::Form::Ordeal;
    let by_form = || !own && rules.cas_fail == CasFail::Mismatch && operation.error().is_none();
    operation.record().mismatched || by_form()
}

/// An operation's request and result, or `None` if it certainly had no effect and observed nothing. If `complete`
/// is false, the operation is treated as indeterminate.
pub(crate) fn register_call(
    operation: Operation<'_>,
    rules: &RegisterRules,
    complete: bool,
) -> Result<Option<Invocation>, Flaw> {
    let function = Function::named(operation.f())
        .ok_or_else(|| Flaw::unknown_function(operation.f(), "register", FUNCTIONS))?;
    let asked_rev = operation.asked_rev().filter(|_| function == Function::Cas);
    let mut input = operation.input();
    match function {
        Function::Get | Function::Delete => input = Value::Nil,
        Function::Cas if asked_rev.is_some() && input.as_list().is_none_or(|pair| pair.len() != 2) => {
            input = Value::List(vec![Value::Nil, input]);
        }
        Function::Cas if input.as_list().is_none_or(|pair| pair.len() != 2) => {
            let wanted = "a pair [expected, new]";
            return Err(Flaw::wrong_value(operation.f(), wanted, &input));
        }
        _ => {}
    }
    let result = match operation.outcome() {
        _ if !complete => Observed::Unknown,
        Outcome::Info => Observed::Unknown,
        Outcome::Ok if function == Function::Get => Observed::Ok(operation.output(), operation.told_rev()),
        Outcome::Ok => Observed::Ok(Value::Nil, operation.told_rev()),
        Outcome::Fail if function == Function::Cas && is_mismatch(operation, rules) => {
            Observed::Mismatch(operation.current())
        }
        Outcome::Fail => return Ok(None),
    };
    // A failed operation had no effect, even if its completion lies beyond the end of the checked prefix.
    let did_nothing = result == Observed::Unknown && operation.outcome() == Outcome::Fail;
    Ok((!did_nothing).then(|| Invocation {
        f: Name::from(<&str>::from(function)),
        input,
        asked_rev,
        result,
    }))
}

/// A value and its revision, if known.
pub(crate) type Versioned = (Value, Option<i64>);

impl Model for RegisterRules {
    type State = Versioned;

    fn init(&self) -> Versioned {
        (self.init.clone(), self.first_rev())
    }

    fn step(&self, (value, rev): &Versioned, operation: &Invocation) -> Option<Versioned> {
        let reported_rev = match &operation.result {
            Observed::Ok(_, reported_rev) => *reported_rev,
            Observed::Mismatch(_) | Observed::Unknown => None,
        };
        match &*operation.f {
            "get" => match &operation.result {
                Observed::Ok(seen, _) if seen != value => None,
                _ => Some((value.clone(), *rev)),
            },
            "set" => Some((operation.input.clone(), reported_rev)),
            "delete" => Some((Value::Nil, gone_at(reported_rev))),
            "append" => Some((appended(value, &operation.input), reported_rev)),
            _ => self.compare_and_set(value, *rev, operation, reported_rev),
        }
    }

    fn only_observes(&self, operation: &Invocation) -> bool {
        // A successful cas is never read-only: even a cas of a value to itself gives it a new revision.
        operation.f == "get" || matches!(operation.result, Observed::Mismatch(_))
    }

    fn only_grows(&self, operation: &Invocation) -> bool {
        matches!(&*operation.f, "get" | "append")
    }

    fn outgrown(&self, (value, _): &Versioned, operation: &Invocation) -> bool {
        match &operation.result {
            Observed::Ok(seen, _) if operation.f == "get" && seen != value => {
                let now = as_text(value);
                seen.as_str().is_none_or(|seen| !seen.starts_with(&*now))
            }
            _ => false,
        }
    }

    fn describe(&self, (value, rev): &Versioned) -> String {
        match rev {
            Some(gone) if *gone < 0 => format!("the value is {value} since revision {}", -gone),
            Some(rev) => format!("the value is {value} at revision {rev}"),
            None => format!("the value is {value}"),
        }
    }
}

impl RegisterRules {
    /// The revision of a key before the first operation, if it is known.
    pub(crate) fn first_rev(&self) -> Option<i64> {
        (self.counts_versions && self.init.is_nil()).then_some(0)
    }

    /// The revision after a cas that required revision `asked` took effect, if it is known.
    pub(crate) fn next_rev(&self, asked: Option<i64>, reported: Option<i64>) -> Option<i64> {
        let counted = asked.filter(|_| self.counts_versions);
        reported.or_else(|| counted?.checked_add(1))
    }

    fn compare_and_set(
        &self,
        value: &Value,
        rev: Option<i64>,
        operation: &Invocation,
        reported_rev: Option<i64>,
    ) -> Option<Versioned> {
        let pair = operation.input.as_list()?;
        let (expected, new) = (pair.first()?, pair.get(1)?);
        let matches = matches_expected(value, rev, expected, operation.asked_rev);
        match &operation.result {
            Observed::Mismatch(current) => {
                let current_matches = current.as_ref().is_none_or(|current| current == value);
                (current_matches && matches != Some(true)).then(|| (value.clone(), rev))
            }
            // If the revision is unknown, the comparison may have gone either way. Assume that the write happens.
            Observed::Ok(..) | Observed::Unknown => (matches != Some(false))
                .then(|| (new.clone(), self.next_rev(operation.asked_rev, reported_rev))),
        }
    }
}

/// Whether a cas finds what it expects, or `None` if that depends on an unknown revision.
fn matches_expected(value: &Value, rev: Option<i64>, expected: &Value, asked: Option<i64>) -> Option<bool> {
    match asked {
        None => Some(expected == value),
        Some(_) if !expected.is_nil() && expected != value => Some(false),
        Some(asked) => is_at(rev, asked),
    }
}

/// The revision to store after a delete that returned revision `reported`. Stores disagree on the revision of an absent
/// key, so all that is known is that the key's earlier revisions no longer match. The revision is negated to mark this
/// case.
pub(crate) fn gone_at(reported: Option<i64>) -> Option<i64> {
    reported
        .filter(|&reported| reported > 0)
        .map(|reported| -reported)
}

/// Whether a key with revision `rev` matches the requested revision, or `None` if that is unknown.
pub(crate) fn is_at(rev: Option<i64>, asked: i64) -> Option<bool> {
    match rev? {
        gone if gone < 0 => (0 < asked && asked < -gone).then_some(false),
        rev => Some(rev == asked),
    }
}

/// The string that an append to this value extends.
fn as_text(value: &Value) -> Cow<'_, str> {
    match value {
        Value::Nil => Cow::Borrowed(""),
        Value::Str(text) => Cow::Borrowed(text),
        other => Cow::Owned(other.to_string()),
    }
}

/// Concatenates two values as strings. Nil counts as the empty string, and other values as their display form.
pub(crate) fn appended(value: &Value, more: &Value) -> Value {
    Value::from([as_text(value), as_text(more)].concat())
}
