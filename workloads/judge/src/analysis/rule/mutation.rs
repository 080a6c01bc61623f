//! Changes to the recorded operations of one function, such as a faulty system could cause.
//!
//! A change keeps the type of a value. In particular a result that is always null stays null, because a rule that
//! objects only to a value that the system file never extracts has tested nothing.

use std::collections::BTreeMap;

use checker::history::{EventKind, Nanos, Real, Value};
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use super::edited::{Op, keep_sample};

/// What is added to a number: more than any likely limit, and odd.
const FAR: i64 = 1_000_000_000_001;
/// How many elements are added to a list.
const EXTRA_ELEMENTS: i64 = 1000;
/// The most places in a function's results that are changed.
const PLACES: usize = 12;
/// The deepest such place.
const DEPTH: usize = 4;

#[derive(Debug, Clone)]
pub(super) struct Mutation {
    pub(super) f: String,
    change: Change,
    scope: Scope,
}

#[derive(Debug, Clone)]
enum Change {
    Result(Vec<Step>, Edit),
    /// Failed and indeterminate operations succeed, with this result.
    Succeed(Option<Value>),
    /// Operations of the load fail. Some must still succeed, or a mere check that the system is up would object.
    Fail,
    /// Operations complete as soon as they are invoked, as if none waited for a lock.
    Hurry,
}

/// A change to all operations breaks a limit. Only a change to some breaks their agreement or order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Scope {
    All,
    Half,
    Last,
}

/// From a value to those inside it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    Field(Value),
    Elements,
}

#[derive(Debug, Clone, PartialEq)]
enum Edit {
    Set(Value),
    /// Adds to a number, or appends to a string.
    Shift(i64),
    DropFirst,
    Repeat,
    Reverse,
    /// Appends many new elements that resemble this one.
    Extend(Value),
}

impl Mutation {
    /// The changes to the operations of `f`, those that rules notice most often first.
    pub(super) fn all(f: &str, ops: &[Op]) -> Vec<Self> {
        let mut seen = BTreeMap::new();
        for result in ops.iter().filter(|op| op.f() == f).filter_map(Op::result) {
            collect(result, &mut Vec::new(), &mut seen);
        }
        let mut places = Vec::from_iter(&seen);
        places.sort_by_key(|(path, _)| path.len());
        let mut changes = Vec::new();
        for (path, samples) in places.into_iter().take(PLACES) {
            // The elements of a list that is always empty probably resemble an argument.
            let element = (seen.get(&[&path[..], &[Step::Elements]].concat()))
                .and_then(|elements| elements.first())
                .or_else(|| ops.iter().map(|op| &op.invocation.value).find(|it| !it.is_nil()));
            let edits = edits(samples, element.unwrap_or(&Value::Int(0))).into_iter();
            changes.extend(edits.map(|edit| Change::Result(path.clone(), edit)));
        }
        match seen.get(&Vec::new()) {
            Some(results) => changes.extend(results.iter().map(|it| Change::Succeed(Some(it.clone())))),
            None => changes.push(Change::Succeed(None)),
        }
        changes.extend([Change::Fail, Change::Hurry]);
        let mutation = |change: &Change, scope| {
            let scope = match (change, scope) {
                (Change::Result(_, Edit::Extend(_)) | Change::Fail, Scope::All) => Scope::Last,
                (Change::Result(_, Edit::Extend(_)), _) => return None,
                _ => scope,
            };
            let (f, change) = (f.to_owned(), change.clone());
            Some(Self { f, change, scope })
        };
        let of_scope = |scope| changes.iter().filter_map(move |change| mutation(change, scope));
        of_scope(Scope::All).chain(of_scope(Scope::Half)).collect()
    }

    /// Makes every successful operation of `f` return `result`.
    pub(super) fn returning(f: &str, result: Value) -> Self {
        Self {
            f: f.to_owned(),
            change: Change::Result(Vec::new(), Edit::Set(result)),
            scope: Scope::All,
        }
    }

    /// Whether it changes results, and not outcomes or times.
    pub(super) fn is_of_results(&self) -> bool {
        matches!(self.change, Change::Result(..))
    }

    /// Whether a rule that only requires successes may object. One that has accepted failures of the function in
    /// `ops`, and objects to a single further one, checks when they occur.
    pub(super) fn tests_availability(&self, ops: &[Op]) -> bool {
        let has_failed = |op: &Op| op.f() == self.f && op.kind() == EventKind::Fail;
        matches!(self.change, Change::Fail) && !(self.scope == Scope::Last && ops.iter().any(has_failed))
    }

    /// The changed operations, or `None` if nothing changes.
    pub(super) fn apply(&self, ops: &[Op], only_final: bool) -> Option<Vec<Op>> {
        let mut random = ChaCha8Rng::seed_from_u64(0);
        let mut is_chosen = || self.scope != Scope::Half || random.random_bool(0.5);
        let (mut ops, mut has_changed) = (ops.to_vec(), false);
        for op in ops.iter_mut().rev() {
            if op.f() != self.f || only_final && !op.is_final() {
                continue;
            }
            let (before, is_ok) = (op.completion.clone(), op.kind() == EventKind::Ok);
            let is_final = op.is_final();
            match (&self.change, &mut op.completion) {
                (Change::Result(path, edit), Some(end)) if is_ok => {
                    edit_at(&mut end.value, path, edit, &mut is_chosen);
                }
                (Change::Hurry, Some(end)) if is_ok && is_chosen() => {
                    end.time = end.time.min(Nanos(op.invocation.time.0 + 1));
                }
                (Change::Succeed(result), _) if !is_ok && is_chosen() => op.succeed(result.as_ref()),
                (Change::Fail, _) if is_ok && !is_final && is_chosen() => op.fail(),
                _ => {}
            }
            has_changed |= op.completion != before;
            if has_changed && self.scope == Scope::Last {
                break;
            }
        }
        has_changed.then_some(ops)
    }
}

/// Keeps some of the values at `path` and at each place below it.
fn collect(value: &Value, path: &mut Vec<Step>, seen: &mut BTreeMap<Vec<Step>, Vec<Value>>) {
    keep_sample(seen.entry(path.clone()).or_default(), value);
    let inner: Vec<(Step, &Value)> = match value {
        _ if path.len() == DEPTH => return,
        Value::List(elements) => elements
            .iter()
            .map(|it| (Step::Elements, it))
            .take(PLACES)
            .collect(),
        Value::Map(entries) => (entries.iter().take(PLACES))
            .map(|(name, it)| (Step::Field(name.clone()), it))
            .collect(),
        _ => return,
    };
    for (step, value) in inner {
        path.push(step);
        collect(value, path, seen);
        path.pop();
    }
}

/// The edits for a place that held `samples`. `element` is a likely element, if they are lists.
fn edits(samples: &[Value], element: &Value) -> Vec<Edit> {
    let by_type = |sample: &Value| match sample {
        Value::Bool(_) => vec![Edit::Set(Value::Bool(true)), Edit::Set(Value::Bool(false))],
        Value::Int(_) | Value::Float(_) => vec![Edit::Shift(FAR), Edit::Shift(-FAR)],
        Value::Str(_) => vec![Edit::Shift(1)],
        Value::List(_) => vec![
            Edit::Set(Value::List(Vec::new())),
            Edit::Extend(element.clone()),
            Edit::Repeat,
            Edit::Reverse,
            Edit::DropFirst,
        ],
        Value::Map(_) => vec![Edit::DropFirst],
        Value::Nil | Value::Big(_) => Vec::new(),
    };
    let mut edits = Vec::new();
    for edit in (samples.iter().flat_map(by_type)).chain(samples.iter().cloned().map(Edit::Set)) {
        if !edits.contains(&edit) {
            edits.push(edit);
        }
    }
    edits
}

fn edit_at(value: &mut Value, path: &[Step], edit: &Edit, is_chosen: &mut dyn FnMut() -> bool) {
    match (path, value) {
        ([Step::Elements, rest @ ..], Value::List(elements)) => {
            (elements.iter_mut()).for_each(|it| edit_at(it, rest, edit, is_chosen));
        }
        ([Step::Field(field), rest @ ..], Value::Map(entries)) => {
            let named = entries.iter_mut().filter(|(name, _)| name == field);
            named.for_each(|(_, it)| edit_at(it, rest, edit, is_chosen));
        }
        ([], value) if is_chosen() => match (edit, value) {
            (Edit::Set(new), value) => value.clone_from(new),
            (Edit::Shift(by), value) => *value = shifted(value, *by),
            (Edit::DropFirst, Value::List(elements)) if !elements.is_empty() => drop(elements.remove(0)),
            (Edit::DropFirst, Value::Map(entries)) if !entries.is_empty() => drop(entries.remove(0)),
            (Edit::Repeat, Value::List(elements)) => elements.extend_from_within(..),
            (Edit::Reverse, Value::List(elements)) => elements.reverse(),
            (Edit::Extend(element), Value::List(elements)) => {
                elements.extend((0..EXTRA_ELEMENTS).map(|number| shifted(element, FAR + number)));
            }
            _ => {}
        },
        _ => {}
    }
}

/// A value of the same shape, with other numbers and strings.
fn shifted(value: &Value, by: i64) -> Value {
    match value {
        Value::Int(number) => Value::Int(number.saturating_add(by)),
        Value::Float(Real(number)) => Value::Float(Real(number + by as f64)),
        Value::Str(text) => Value::from(format!("{text}{by}").as_str()),
        Value::List(elements) => Value::List(elements.iter().map(|it| shifted(it, by)).collect()),
        Value::Map(entries) => Value::map(entries.iter().map(|(name, it)| (name.clone(), shifted(it, by)))),
        Value::Nil | Value::Bool(_) | Value::Big(_) => value.clone(),
    }
}
