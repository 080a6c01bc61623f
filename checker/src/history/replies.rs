//! Interprets the words in which other recorders report a missing key, or a cas that found another value.
//!
//! A *reply* is the error of a register's read or cas, or a field of its completion, written as in `swapped=false`.

use std::collections::BTreeMap;

use super::builder::irregular::reordered;
use super::reinterpret::{is_cas, is_read};
use super::{Form, History, HistoryError, Operation, Outcome, Value, Word};

/// The fields of a completion that may say how its operation ended.
const FIELDS: &str = "swapped found exists applied succeeded success ok value result status reason err code";
/// Parts of the errors with which a store refuses a request without looking at its key.
const REFUSALS: &str = "leader primary quorum refused abort overload busy retry shutdown crash";

/// Substrings that suggest that an error reports a missing key or a mismatch, even though the operation was recorded as
/// indeterminate.
const DEFINITE: &str =
    "found exist nokey nosuch missing absent match conflict condition version expect compare differ";

/// What a reply can mean.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Meaning {
    /// The key does not exist.
    MissingKey,
    /// A cas found another value than it expected.
    Mismatch,
}

impl Meaning {
    /// The meaning of a reply that can have no other. HTTP's "Precondition Failed" may be about a version, and so
    /// differs from Maelstrom's `precondition-failed`.
    pub fn certain(operation: Operation<'_>, reply: &str) -> Option<Meaning> {
        let text = reply.split_once('=').map_or(reply, |(_, text)| text);
        // A recorder may leave a field at false after any error.
        let is_clean = operation.outcome() == Outcome::Ok && operation.error().is_none_or(str::is_empty);
        let is_mismatch = is_clean && matches!(reply, "swapped=false" | "value=false" | "result=false")
            || is_clean && reply == "swapped=absent" && !operation.history.is_legacy
            || reply.contains("precondition-failed")
            || matches!(&*letters(text), "mismatch" | "casmismatch" | "valuemismatch");
        let is_missing =
            |text| is_missing_key_code(text) || operation.history.is_legacy && means_missing_key(text);
        match operation.outcome() {
            // The reply may be to a retry, after an attempt that took effect.
            Outcome::Info if is_cas(operation.f()) => None,
            _ if is_mismatch => Some(Meaning::Mismatch),
            _ => (is_missing(reply) || is_missing(text)).then_some(Meaning::MissingKey),
        }
    }
}

/// The letters of a message, in lower case.
fn letters(message: &str) -> String {
    let letters = message.chars().filter(char::is_ascii_alphabetic).take(256);
    letters.map(|letter| letter.to_ascii_lowercase()).collect()
}

/// Whether an error is one of the codes with which stores report a missing key. A plain "not found" does not qualify,
/// because it may come from a proxy.
pub(crate) fn is_missing_key_code(message: &str) -> bool {
    ["key-does-not-exist", "ErrNoKey", "NoSuchKey"]
        .iter()
        .any(|code| message.contains(code))
        || matches!(
            &*letters(message),
            "nokey" | "errnokey" | "nosuchkey" | "keydoesnotexist" | "redisnil"
        )
}

/// Whether an operation is a read that returned nil, or whose error may mean that.
pub(crate) fn may_read_nil(operation: Operation<'_>) -> bool {
    is_read(operation.f())
        && match operation.outcome() {
            Outcome::Ok => operation.record().output == Word::NIL,
            _ => operation
                .error()
                .is_some_and(|it| means_missing_key(it) || it.contains("404")),
        }
}

/// Whether an error may say that the key does not exist. "Leader not found" does not.
pub(crate) fn means_missing_key(message: &str) -> bool {
    const WHOLE: [&str; 5] = ["nokey", "notfound", "notexist", "doesnotexist", "redisnil"];
    const PARTS: [&str; 5] = [
        "errnokey",
        "keynotfound",
        "nosuchkey",
        "keynotexist",
        "keydoesnotexist",
    ];
    let letters = letters(message);
    let mut names = ["", "err", "error"]
        .iter()
        .filter_map(|prefix| letters.strip_prefix(prefix));
    names.any(|name| WHOLE.contains(&name)) || PARTS.iter().any(|part| letters.contains(part))
}

/// Whether an error says that no response arrived, so that the outcome is certainly unknown.
pub(crate) fn means_no_response(message: &str) -> bool {
    const PARTS: [&str; 7] = [
        "timeout",
        "timedout",
        "deadline",
        "connection",
        "brokenpipe",
        "unavailable",
        "errmaybe",
    ];
    let letters = letters(message);
    letters == "eof" || PARTS.iter().any(|part| letters.contains(part))
}

/// Returns the fields of an operation's completion event that the reader did not recognize. For a cas, adds its result:
/// the fields of an object, or any other result under the name `value`.
fn fields(operation: Operation<'_>) -> serde_json::Map<String, serde_json::Value> {
    let other = operation
        .completed_index()
        .and_then(|index| operation.history.other.get(&index));
    let mut fields = other.cloned().unwrap_or_default();
    if is_cas(operation.f()) && !operation.record().output.is_pair() {
        // A result that equals the expected or the new value does not show whether the cas succeeded, so skip it.
        let output = operation.output();
        match output.to_json() {
            _ if operation
                .input()
                .as_list()
                .is_some_and(|pair| pair.contains(&output)) => {}
            serde_json::Value::Object(result) => fields.extend(result),
            result => drop(fields.insert("value".to_owned(), result)),
        }
    }
    fields
}

/// Returns the names in [`FIELDS`] whose value is true in every cas that has the field. The recorder has probably
/// omitted such a field wherever it was false, as Go's `omitempty` does.
fn omitted_fields(history: &History) -> Vec<String> {
    let mut always_true = BTreeMap::new();
    for (name, value) in history.operations().filter(|it| is_cas(it.f())).flat_map(fields) {
        *always_true.entry(name).or_insert(true) &= value == true;
    }
    always_true.retain(|name, is_true| *is_true && FIELDS.split(' ').any(|it| it == letters(name)));
    always_true.into_keys().collect()
}

/// Returns the replies of an operation (its error, or fields such as `swapped=false`), unless it is already known to
/// have found a missing key or a mismatch. A failure that gives no reason has the empty reply. If a successful cas
/// lacks one of the `omitted` fields, it gets a reply such as `swapped=absent`.
fn replies(operation: Operation<'_>, omitted: &[String]) -> Vec<String> {
    let (record, is_cas) = (operation.record(), is_cas(operation.f()));
    // A read that returned a value may still have found no key: Go writes a zero value beside `found: false`.
    if record.outcome == Outcome::Ok && record.output != Word::NIL && is_read(operation.f()) {
        let fields = fields(operation).into_iter();
        let absent =
            fields.filter(|(name, value)| matches!(&*letters(name), "found" | "exists") && value == false);
        return absent
            .map(|(name, _)| format!("{}=false", letters(&name)))
            .collect();
    }
    let is_settled = match record.outcome {
        Outcome::Ok => !is_cas,
        Outcome::Fail => record.mismatched,
        Outcome::Info => operation.error().is_none_or(str::is_empty),
    };
    if is_settled || !is_cas && !is_read(operation.f()) {
        return Vec::new();
    }
    if let Some(error) = operation
        .error()
        .filter(|it| !it.is_empty() && record.outcome != Outcome::Ok)
    {
        return vec![error.to_owned()];
    }
    let mut fields = fields(operation);
    for name in omitted.iter().filter(|_| record.outcome == Outcome::Ok) {
        fields.entry(name).or_insert("absent".into());
    }
    let fields = fields.iter().filter_map(|(name, value)| {
        let name = FIELDS.split(' ').find(|it| *it == letters(name))?;
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        (!matches!(
            &*text.to_lowercase(),
            "null" | "true" | "ok" | "success" | "" | "1" | "200"
        ))
        .then(|| format!("{name}={text}"))
    });
    let error = operation.error().filter(|it| !it.is_empty());
    let mut replies = Vec::from_iter(error.map(str::to_owned).into_iter().chain(fields));
    if replies.is_empty() && record.outcome == Outcome::Fail {
        replies.push(String::new());
    }
    replies
}

/// Gives each operation the meaning that `meaning_of` finds in one of its replies. Also returns a note on each meaning
/// that was given.
///
/// # Errors
/// If the history then has too many events.
pub fn with_replies(
    mut history: History,
    meaning_of: impl Fn(Operation<'_>, &str) -> Option<Meaning>,
) -> Result<(History, Vec<String>), HistoryError> {
    let omitted = omitted_fields(&history);
    let changes = Vec::from_iter(history.operations().filter_map(|operation| {
        let (meaning, reply) = (replies(operation, &omitted).into_iter())
            .find_map(|it| Some((meaning_of(operation, &it)?, it)))?;
        let applies = match (is_cas(operation.f()), meaning) {
            // A store may refuse to create a key with a cas, even if that expects nil.
            (true, Meaning::MissingKey) => history.pool.pair(operation.record().input)?.0 != Word::NIL,
            (false, Meaning::Mismatch) => false,
            _ => true,
        };
        applies.then_some((operation.id(), meaning, reply))
    }));
    if changes.is_empty() {
        return Ok((history, Vec::new()));
    }
    let missing = match history.dialect() {
        Form::KeyValueLog => history.pool.add(Value::from("")),
        _ => Word::NIL,
    };
    let mismatch = history.errors.len() as u32;
    history.errors.push("mismatch".to_owned());
    let mut counts = BTreeMap::new();
    for (id, meaning, reply) in changes {
        let (record, margin) = (
            &mut history.records[id.0 as usize],
            &mut history.margins[id.0 as usize],
        );
        counts.entry(meaning).or_insert((0, margin.line, reply)).0 += 1;
        if is_read(&history.functions[usize::from(record.f)]) {
            (record.outcome, record.output) = (Outcome::Ok, missing);
            continue;
        }
        (record.outcome, record.output, margin.error) = (Outcome::Fail, record.input, mismatch);
        if meaning == Meaning::MissingKey {
            history.details_mut(id).current = missing;
        }
    }
    let notes = counts.into_iter().map(|(meaning, (count, line, reply))| {
        let what = match meaning {
            Meaning::MissingKey => "the key does not exist",
            Meaning::Mismatch => "a cas found another value",
        };
        format!("responses such as `{reply:.80}` are taken to mean that {what} ({count} in all; the first is of the operation on line {line})")
    });
    Ok((reordered(history)?, notes.collect()))
}

/// The replies that may have a meaning, the most frequent first. Each is cut down to its constant part.
/// `only_ok` leaves out those of failures, whose meaning can only add constraints.
pub fn unclear_replies(history: &History, only_ok: bool) -> Vec<(Meaning, String)> {
    let (mut counts, omitted) = (BTreeMap::new(), omitted_fields(history));
    for operation in history
        .operations()
        .filter(|it| !only_ok || it.outcome() == Outcome::Ok)
    {
        for reply in replies(operation, &omitted) {
            let words = letters(&reply);
            let may_be_definite = DEFINITE.split(' ').any(|it| words.contains(it))
                || ["404", "409", "412"].iter().any(|it| reply.contains(it));
            let meaning = match is_cas(operation.f()) {
                _ if operation.outcome() == Outcome::Info && !may_be_definite => continue,
                _ if means_no_response(&reply) || REFUSALS.split(' ').any(|it| words.contains(it)) => {
                    continue;
                }
                // In a valid history, most results of a successful cas are revisions and the like.
                true if !only_ok && operation.outcome() == Outcome::Ok && !reply.ends_with("=false") => {
                    continue;
                }
                true if means_missing_key(&reply) => Meaning::MissingKey,
                true => Meaning::Mismatch,
                // Jepsen's clients record every read that went wrong as a plain failure.
                false if reply.is_empty() => continue,
                false => Meaning::MissingKey,
            };
            *counts
                .entry((meaning, constant_part(&reply).to_owned()))
                .or_insert(0) += 1;
        }
    }
    let mut replies = Vec::from_iter(counts);
    replies.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
    replies.into_iter().map(|(reply, _)| reply).collect()
}

/// The longest stretch of words in a reply, since numbers and quotes tend to be keys and values. A single word or code
/// stays whole.
fn constant_part(reply: &str) -> &str {
    let parts = reply.split(|c: char| !c.is_alphabetic() && !" -_".contains(c));
    let longest = parts.map(str::trim).max_by_key(|part| part.len());
    longest
        .filter(|part| reply.contains(' ') && !part.is_empty())
        .unwrap_or(reply)
}
