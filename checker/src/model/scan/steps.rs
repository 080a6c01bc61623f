//! The operations of model `scan`, parsed as steps.

use std::mem::discriminant;

use rustc_hash::FxHashMap;

use super::DELETE_RESULTS;
use crate::history::{
    Flaw, History, HistoryError, OpId, Operation, Outcome, Packed, Packer, Parts, Value, Word, is_scan,
};
use crate::model::Function;

/// What an operation observed of a key, or did to it. Nil stands for a missing key.
#[derive(Clone, Copy)]
pub(super) enum Step<'a> {
    Read(Packed<'a>),
    Exists(bool),
    /// A failed cas found some value other than this one.
    Differs(Packed<'a>),
    /// An indeterminate cas had its effect only if it found this value.
    Expects(Packed<'a>),
    Write(Packed<'a>),
    Delete,
    /// The result of a scan, which has a range in place of a key.
    Scan(Packed<'a>),
}

/// The steps of a history, and its keys.
pub(super) struct Steps<'a> {
    /// Each step with its operation and its key.
    pub(super) all: Vec<(OpId, Packed<'a>, Step<'a>)>,
    /// The distinct keys, in ascending order.
    pub(super) keys: Vec<Value>,
    /// The index of each key in `keys`.
    pub(super) numbers: FxHashMap<Packed<'a>, u32>,
}

impl<'a> Steps<'a> {
    /// Parses the steps of every operation. `packed` must be the result of [`pack`] for the same history.
    pub(super) fn of(history: &History, packed: &'a Packer) -> Result<Steps<'a>, HistoryError> {
        let checks_deletes = history.declares(DELETE_RESULTS);
        let mut values = packed.elements(3 * history.len()).iter();
        let (mut all, mut numbers) = (Vec::with_capacity(history.len()), FxHashMap::default());
        for operation in history.operations() {
            let three = [(); 3].map(|()| values.next().expect("three for each operation"));
            let parsed = parse(operation, three, checks_deletes, &mut |key, step| {
                if !matches!(step, Step::Scan(_)) {
                    numbers.insert(key, 0_u32);
                }
                all.push((operation.id(), key, step));
            });
            parsed.map_err(|flaw| operation.malformed(flaw))?;
        }
        let mut keys: Vec<Packed<'_>> = numbers.keys().copied().collect();
        keys.sort_by_cached_key(|key| key.to_value());
        numbers.extend(keys.iter().copied().zip(0_u32..));
        let keys = keys.into_iter().map(Packed::to_value).collect();
        Ok(Steps { all, keys, numbers })
    }
}

/// The key, the argument and the result of each operation, one after another.
pub(super) fn pack(history: &History) -> Packer {
    let mut all = Packer::default();
    for operation in history.operations() {
        let record = operation.record();
        let result = current(operation).unwrap_or(record.output);
        for word in [
            operation.key_word().present().unwrap_or(Word::NIL),
            record.input,
            result,
        ] {
            match history.pool.parts(word) {
                Parts::Packed(value) => all.copy(value),
                Parts::Shared(value) => all.value(value),
                Parts::Int(_) | Parts::Pair(..) => all.value(&history.pool.value(word)),
            }
        }
    }
    all
}

/// The value that a cas found in place of the expected one.
fn current(operation: Operation<'_>) -> Option<Word> {
    operation
        .details()?
        .current
        .present()
        .filter(|_| operation.record().mismatched && operation.outcome() == Outcome::Fail)
}

pub(super) fn wrong(f: &str, wanted: &'static str, found: Packed<'_>) -> Flaw {
    Flaw::wrong_value(f, wanted, found.to_value())
}

/// Calls `add` with each step of an operation and its key. Without a result, an operation has only its writes.
fn parse<'a>(
    operation: Operation<'_>,
    [key, input, output]: [Packed<'a>; 3],
    checks_deletes: bool,
    add: &mut impl FnMut(Packed<'a>, Step<'a>),
) -> Result<(), Flaw> {
    let (f, is_ok) = (operation.f(), operation.outcome() == Outcome::Ok);
    if let (Some(Function::Cas), [Some(expected), Some(_), None]) = (Function::named(f), fields(input))
        && operation.asked_rev().is_none()
    {
        match operation.outcome() {
            Outcome::Info => add(key, Step::Expects(expected)),
            // If the failed cas reported the value that it found, that value says more than `Differs` does. So use
            // `Differs` only if the cas reported no value, or reported the very value that it expected.
            Outcome::Fail
                if operation.record().mismatched && (current(operation).is_none() || output == expected) =>
            {
                add(key, Step::Differs(expected));
            }
            _ => {}
        }
    }
    let mut step = |f: &str, key: Packed<'a>, value: Option<Packed<'a>>| -> Result<(), Flaw> {
        let required = || value.ok_or_else(|| wrong(f, "a step of the form [f, key, value]", key));
        match Function::named(f) {
            Some(Function::Get) if is_ok || current(operation).is_some() => add(key, Step::Read(required()?)),
            Some(Function::Get) => {}
            Some(Function::Set) if required()?.is_nil() => {
                return Err(wrong(
                    f,
                    "a value other than nil; `delete` removes a key",
                    required()?,
                ));
            }
            Some(Function::Set) => add(key, Step::Write(required()?)),
            Some(Function::Delete) => match value.filter(|_| is_ok && checks_deletes).map(Packed::to_value) {
                None | Some(Value::Nil) => add(key, Step::Delete),
                Some(Value::Bool(false) | Value::Int(0)) => add(key, Step::Exists(false)),
                Some(Value::Bool(true) | Value::Int(1)) => {
                    add(key, Step::Exists(true));
                    add(key, Step::Delete);
                }
                Some(_) => return Err(wrong(f, "a result of true, false, 1, 0 or null", required()?)),
            },
            None if is_scan(f) && is_ok => add(key, Step::Scan(required()?)),
            None if is_scan(f) => {}
            _ => {
                return Err(Flaw::unknown_function(
                    f,
                    "scan",
                    "get, set, cas, delete, scan (range), and txn of r, w, delete and scan",
                ));
            }
        }
        Ok(())
    };
    match Function::named(f) {
        Some(Function::Set) => step(f, key, Some(input)),
        Some(Function::Cas) if current(operation).is_some() => step("r", key, Some(output)),
        Some(Function::Cas) => match fields(input) {
            [old, Some(new), None] if operation.asked_rev().is_none() => {
                step("r", key, old).and_then(|()| step("w", key, Some(new)))
            }
            _ => Err(wrong(f, "[expected, new], without a revision", input)),
        },
        None if is_scan(f) && !key.is_nil() => Err(wrong(f, "its range as the value, and no key", key)),
        None if is_scan(f) => step(f, input, Some(output)),
        None if f == "txn" => {
            let list = if is_ok && !output.is_nil() { output } else { input };
            let steps = list.elements().ok_or_else(|| wrong(f, "a list of steps", list))?;
            let request = |one: Packed<'a>| {
                let [f, key, value] = fields(one);
                (f, key, value.filter(|_| f.and_then(Packed::as_str) == Some("w")))
            };
            if input
                .elements()
                .is_some_and(|asked| !asked.iter().map(request).eq(steps.iter().map(request)))
            {
                return Err(wrong(f, "the invoked steps, with their results filled in", list));
            }
            steps.iter().try_for_each(|one| match fields(one) {
                [Some(f), Some(key), value] => step(f.as_str().unwrap_or_default(), key, value),
                _ => Err(wrong(f, "steps of the form [f, key, value]", one)),
            })
        }
        _ => step(f, key, Some(output)),
    }
}

/// The first three elements of a list.
#[inline]
pub(super) fn fields(list: Packed<'_>) -> [Option<Packed<'_>>; 3] {
    let Some(elements) = list.elements() else {
        return [None; 3];
    };
    let mut each = elements.iter();
    [each.next(), each.next(), each.next()]
}

/// The keys that a scan requests: those from `start` up to but excluding `end`, among the sorted keys of the history.
#[derive(Clone, Copy)]
pub(super) struct KeyRange {
    pub(super) start: usize,
    pub(super) end: usize,
    pub(super) limit: usize,
}

impl KeyRange {
    pub(super) fn parse(request: Packed<'_>, keys: &[Value]) -> Result<KeyRange, Flaw> {
        let malformed = || {
            let wanted =
                "null, or a map with any of prefix, from and to, of the keys' type, and an integer limit";
            wrong("scan", wanted, request)
        };
        let (mut start, mut end, mut limit) = (0, keys.len(), usize::MAX);
        let fields = match request.to_value() {
            Value::Nil => Vec::new(),
            Value::Map(fields) => fields,
            _ => return Err(malformed()),
        };
        // Ignore bounds that mean "unrestricted": Go's zero values ("" and a limit of 0), and Redis's limit of -1.
        for (name, bound) in fields
            .iter()
            .filter(|(_, bound)| !bound.is_nil() && bound.as_str() != Some(""))
        {
            let below = keys.partition_point(|key| key < bound);
            match (name.as_str(), bound) {
                (Some("limit"), &Value::Int(most @ 1..)) => limit = most as usize,
                (Some("limit"), Value::Int(-1 | 0)) => {}
                _ if !is_like(keys, bound) => return Err(malformed()),
                (Some("from"), _) => start = start.max(below),
                (Some("to"), _) => end = end.min(below),
                (Some("prefix"), Value::Str(prefix)) => {
                    let fits = |key: &Value| key.as_str().is_some_and(|key| key.starts_with(&**prefix));
                    (start, end) = (
                        start.max(below),
                        end.min(below + keys[below..].partition_point(fits)),
                    );
                }
                _ => return Err(malformed()),
            }
        }
        Ok(KeyRange {
            start,
            end: end.max(start),
            limit,
        })
    }
}

/// Whether all of the sorted `keys` have the type of `other`.
pub(super) fn is_like(keys: &[Value], other: &Value) -> bool {
    keys.first()
        .into_iter()
        .chain(keys.last())
        .all(|key| discriminant(key) == discriminant(other))
}
