//! Single-pass checkers from Jepsen, Maelstrom and elle-cli: unique ids, comments and subkeys.

use rustc_hash::{FxHashMap, FxHashSet};
use serde::Serialize;

use crate::history::{History, HistoryError, Operation, Outcome, Value, Word};
use crate::sort::ColdSort;
use crate::verdict::Validity;

/// At most this many violations are described.
const LISTED: usize = 32;

/// The result of checking each successful operation against one rule.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Audit {
    /// False if an operation breaks the rule, and unknown if there was none to check.
    pub valid: Validity,
    /// The checker's name.
    pub question: &'static str,
    /// How many operations were checked.
    pub checked_count: usize,
    /// How many of them break the rule.
    pub violation_count: usize,
    /// The first violations, one sentence each.
    pub violations: Vec<String>,
}

/// Applies `rule` to each successful operation of `functions[0]` that is `selected`. The rule returns a description of
/// any violation.
pub(super) fn audit<'a>(
    history: &'a History,
    question: &'static str,
    functions: &[&str],
    selected: impl Fn(Operation<'a>) -> bool,
    mut rule: impl FnMut(Operation<'a>) -> Result<Option<String>, HistoryError>,
) -> Result<Audit, HistoryError> {
    let (mut checked_count, mut violation_count, mut violations) = (0, 0, Vec::new());
    for operation in history.operations() {
        if !functions.contains(&operation.f()) {
            return Err(operation.unknown_function(question, &functions.join(", ")));
        }
        if operation.f() != functions[0] || operation.outcome() != Outcome::Ok || !selected(operation) {
            continue;
        }
        checked_count += 1;
        if let Some(violation) = rule(operation)? {
            violation_count += 1;
            if violations.len() < LISTED {
                violations.push(format!("{} {violation}", describe(operation)));
            }
        }
    }
    let valid = match (checked_count, violation_count) {
        (0, _) => Validity::Unknown,
        (_, 0) => Validity::True,
        _ => Validity::False,
    };
    Ok(Audit {
        valid,
        question,
        checked_count,
        violation_count,
        violations,
    })
}

fn describe(operation: Operation<'_>) -> String {
    format!("process {} (line {})", operation.process(), operation.line())
}

/// Checks that no two `generate` operations on one key returned the same id.
///
/// # Errors
/// [`HistoryError::Malformed`] if there is another function.
pub fn unique_ids(history: &History) -> Result<Audit, HistoryError> {
    let mut first: FxHashMap<(Word, Value), Operation<'_>> = FxHashMap::default();
    audit(
        history,
        "unique-ids",
        &["generate"],
        |_| true,
        |operation| {
            let id = operation.output();
            let earlier = *first
                .entry((operation.key_word(), id.clone()))
                .or_insert(operation);
            Ok((earlier.id() != operation.id())
                .then(|| format!("got the id {id}, as did {}", describe(earlier))))
        },
    )
}

/// Checks that a `read` that returns a written value also returns every value whose `write` had completed before that
/// write was invoked. Reads may be stale. This is the comments workload of Jepsen's CockroachDB test.
///
/// # Errors
/// [`HistoryError::Malformed`] if there is another function, or a read returns no list.
pub fn comments(history: &History) -> Result<Audit, HistoryError> {
    let mut invoked: FxHashMap<(Word, Value), u32> = FxHashMap::default();
    let mut acknowledged: FxHashMap<Word, Vec<(u32, Value)>> = FxHashMap::default();
    for write in history.operations().filter(|op| op.f() == "write") {
        let (key, record) = (write.key_word(), write.record());
        invoked.entry((key, write.input())).or_insert(record.invoked);
        if write.outcome() == Outcome::Ok {
            acknowledged
                .entry(key)
                .or_default()
                .push((record.completed, write.input()));
        }
    }
    acknowledged.values_mut().for_each(|writes| writes.cold_sort());
    audit(
        history,
        "comments",
        &["read", "write"],
        |_| true,
        |read| {
            let (key, output) = (read.key_word(), read.output());
            let values = match &output {
                Value::Nil => &[][..],
                Value::List(values) => values,
                _ => return Err(read.wrong_value("no argument and returns a list", &output)),
            };
            let written = values
                .iter()
                .filter_map(|value| Some((*invoked.get(&(key, value.clone()))?, value)));
            let Some((began, latest)) = written.max() else {
                return Ok(None);
            };
            let seen: FxHashSet<&Value> = values.iter().collect();
            let writes = acknowledged.get(&key).into_iter().flatten();
            let missing = writes
                .take_while(|(completed, _)| *completed < began)
                .find(|(_, value)| !seen.contains(value));
            Ok(missing.map(|(_, value)| {
                format!(
                    "read {latest} but not {value}, whose write completed before the write of {latest} began"
                )
            }))
        },
    )
}

/// Checks reads of subkeys that one process wrote in order. A `read` returns `[key [values]]`, last subkey first, so no
/// nil may follow a value. This is Jepsen's sequential workload.
///
/// # Errors
/// [`HistoryError::Malformed`] if there is a function other than `read` and `write`, or a read has another shape.
pub fn subkeys(history: &History) -> Result<Audit, HistoryError> {
    const WANTED: &str =
        "a key and returns [key [values]] (for sequential consistency, use --checker sequential)";
    audit(
        history,
        "subkeys",
        &["read", "write"],
        |_| true,
        |read| {
            let output = read.output();
            let values = match (read.key(), output.as_list()) {
                (Some(_), Some(values)) => values,
                (None, Some([_, Value::List(values)])) => values,
                _ => return Err(read.wrong_value(WANTED, &output)),
            };
            let gap = values
                .iter()
                .skip_while(|value| value.is_nil())
                .any(Value::is_nil);
            Ok(gap.then(|| {
                format!("read {output}: a subkey is visible without one that was written before it")
            }))
        },
    )
}
