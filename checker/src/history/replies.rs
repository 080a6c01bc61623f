//! Interprets the words in which other recorders report a missing key, a mismatch or a write that did not succeed.
//!
//! A *reply* is the error of an operation, or a field of its completion, written as in `swapped=false`.

use std::collections::BTreeMap;

use serde_json::Value as Json;

use super::builder::irregular::reordered;
use super::reinterpret::{is_cas, is_read};
use super::{Form, History, HistoryError, ImportRules, NEVER, Operation, Outcome, Value, Word, writes};

/// The fields of a completion that may say how its operation ended.
const FIELDS: &str = "swapped found exists applied succeeded success ok value result status reason err code";
/// Parts of the errors with which a store refuses a request without looking at its key.
const REFUSALS: &str = "leader primary quorum refused abort overload busy retry shutdown crash noeffect";
/// Parts of the words that report a failure.
const FAILURES: &str = "error fail timeout timedout reject denied abort refus conflict unavailable exception";

/// Substrings that suggest that an error reports a missing key or a mismatch, even though the operation was recorded as
/// indeterminate.
const DEFINITE: &str = "found exist nokey nosuch missing absent match conflict condition version expect compare differ noent keyerror unknownkey \
                        norow nonode noitem norecord noresult nodocument novalue cachemiss";

/// What a reply can mean.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Meaning {
    /// The key does not exist.
    MissingKey,
    /// A cas found another value than it expected.
    Mismatch,
    /// The operation may or may not have taken effect.
    Indeterminate,
    /// The operation had no effect, and observed nothing.
    NoEffect,
}

impl Meaning {
    /// The meaning of a reply that can have no other. HTTP's "Precondition Failed" may be about a version, and so
    /// differs from Maelstrom's `precondition-failed`.
    pub fn certain(operation: Operation<'_>, reply: &str) -> Option<Meaning> {
        let text = reply.split_once('=').map_or(reply, |(_, text)| text);
        let rules = operation.history.rules;
        // A recorder may leave a field at false after any error.
        let is_clean = operation.outcome() == Outcome::Ok && operation.error().is_none_or(str::is_empty);
        let is_mismatch = is_clean && matches!(reply, "swapped=false" | "value=false" | "result=false")
            || is_clean && reply == "swapped=absent" && rules != ImportRules::Release05
            || reply.contains("precondition-failed")
            || matches!(&*letters(text), "mismatch" | "casmismatch" | "valuemismatch");
        let is_missing =
            |text| is_missing_key_code(text) || rules == ImportRules::Release05 && means_missing_key(text);
        match operation.outcome() {
            // The reply may be to a retry, after an attempt that took effect.
            Outcome::Info if is_cas(operation.f()) => None,
            Outcome::Ok if !is_cas(operation.f()) && rules != ImportRules::Current => None,
            // Go writes a zero value beside `found: false`.
            Outcome::Ok if is_read(operation.f()) => {
                let is_absent = matches!(reply, "found=false" | "exists=false") || is_missing(text);
                (is_absent && zero(&operation.output()).is_some()).then_some(Meaning::MissingKey)
            }
            _ if is_mismatch => Some(Meaning::Mismatch),
            _ => (is_missing(reply) || is_missing(text)).then_some(Meaning::MissingKey),
        }
    }

    /// Whether a reply to this operation can have this meaning.
    pub fn applies_to(self, operation: Operation<'_>) -> bool {
        let (f, record) = (operation.f(), operation.record());
        match self {
            // A store may refuse to create a key with a cas, even if that expects nil.
            Meaning::MissingKey if is_cas(f) => operation
                .history
                .pool
                .pair(record.input)
                .is_some_and(|it| it.0 != Word::NIL),
            Meaning::MissingKey => is_read(f) && (record.outcome, record.output) != (Outcome::Ok, Word::NIL),
            Meaning::Mismatch => is_cas(f),
            Meaning::Indeterminate | Meaning::NoEffect => true,
        }
    }

    /// What it means, to follow "means that".
    pub fn in_words(self) -> &'static str {
        match self {
            Meaning::MissingKey => "the key does not exist",
            Meaning::Mismatch => "a cas found another value",
            Meaning::Indeterminate => "the outcome is unknown",
            Meaning::NoEffect => "the operation had no effect",
        }
    }
}

/// Whether `f` changes the state and returns nothing of it.
pub(crate) fn is_plain_write(f: &str) -> bool {
    writes(f) || matches!(f, "delete" | "del" | "add" | "enqueue")
}

/// The word for a value that Go gives to a field that was not set, or that a recorder prints for nil.
fn zero(value: &Value) -> Option<&str> {
    match value {
        Value::Int(0) => Some("zero"),
        Value::Str(text) if text.is_empty() => Some("empty"),
        Value::Str(text) if matches!(&*letters(text), "nil" | "null" | "none" | "undefined") => Some(text),
        _ => None,
    }
}

/// Whether the text in an error field says that there was no error, as Go's `<nil>` and Python's `None` do.
pub(crate) fn means_no_error(text: &str) -> bool {
    matches!(text.trim(), "" | "0" | "-" | "[]" | "{}")
        || matches!(
            &*letters(text),
            "nil" | "null" | "none" | "undefined" | "ok" | "success" | "noerror" | "false" | "na" | "nan"
        )
}

/// Whether a text contains one of the space-separated `words`, apart from case and punctuation.
fn has_any(text: &str, words: &str) -> bool {
    let letters = letters(text);
    words.split(' ').any(|it| letters.contains(it))
}

fn looks_like_failure(text: &str) -> bool {
    letters(text).starts_with("err") || has_any(text, FAILURES) || means_missing_key(text)
}

/// The name in [`FIELDS`] that a field has, apart from case and punctuation.
fn known_field(name: &str) -> Option<&'static str> {
    let letters = letters(name);
    FIELDS.split(' ').find(|it| *it == letters)
}

/// Adds a reply for each field at or below `path` that may say that a successful operation did not succeed. Text with
/// digits, such as an ETag, is left out of its reply, unless it looks like an error.
pub(crate) fn unclear_fields(path: &str, value: &Json, replies: &mut Vec<String>) {
    let name = path.rsplit('.').next().unwrap_or(path);
    let names_failure = || looks_like_failure(name) || has_any(name, "cancel pending");
    let names_outcome = || has_any(name, "result output outcome status state reason response code");
    let text = match value {
        Json::Object(fields) => {
            return fields
                .iter()
                .for_each(|(name, value)| unclear_fields(&format!("{path:.200}.{name}"), value, replies));
        }
        Json::Array(items) if names_failure() => {
            return items
                .iter()
                .take(1)
                .for_each(|item| unclear_fields(path, item, replies));
        }
        Json::Number(code)
            if code.as_i64() != Some(0)
                && (letters(name).starts_with("err")
                    || matches!(&*letters(name), "rc" | "exit" | "exitcode" | "returncode")) =>
        {
            code.to_string()
        }
        Json::Bool(truth) if *truth == names_failure() => truth.to_string(),
        Json::Number(code)
            if code.as_u64().is_some_and(|it| (400..600).contains(&it)) && has_any(name, "status code") =>
        {
            code.to_string()
        }
        Json::String(text) if means_no_error(text) => return,
        Json::String(text) if names_failure() || looks_like_failure(text) => text.clone(),
        Json::String(text) if names_outcome() && text.contains(char::is_numeric) => String::new(),
        Json::String(text) if names_outcome() => text.clone(),
        _ => return,
    };
    replies.push(format!("{}={text}", known_field(path).unwrap_or(path)));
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
    letters(message) == "eof"
        || has_any(
            message,
            "timeout timedout deadline connection brokenpipe unavailable errmaybe",
        )
}

/// Returns the fields of an operation's completion event that the reader did not recognize. For a cas or a write,
/// adds its result: the fields of an object, or any other result under the name `value`.
fn fields(operation: Operation<'_>) -> serde_json::Map<String, serde_json::Value> {
    let other = operation
        .completed_index()
        .and_then(|index| operation.history.other.get(&index));
    let mut fields = other.cloned().unwrap_or_default();
    let (f, record) = (operation.f(), operation.record());
    let is_checked =
        matches!(f, "delete" | "del") && operation.history.header.other.contains_key("delete-results");
    if is_cas(f) && !record.output.is_pair()
        || is_plain_write(f) && record.output != record.input && !is_checked
    {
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
    always_true.retain(|name, is_true| *is_true && known_field(name).is_some());
    always_true.into_keys().collect()
}

/// Returns the replies of an operation, unless it is already known to have found a missing key or a mismatch. A failure
/// that gives no reason has the empty reply. If a successful cas lacks one of the `omitted` fields, it gets a reply
/// such as `swapped=absent`. With `of_results`, a read whose result may not be a value gets one such as `read=empty`.
fn replies(operation: Operation<'_>, omitted: &[String], of_results: bool) -> Vec<String> {
    let (f, record, history) = (operation.f(), operation.record(), operation.history);
    if record.mismatched && record.outcome == Outcome::Fail {
        return Vec::new();
    }
    let error = operation.error().filter(|it| !means_no_error(it));
    let is_ok = record.outcome == Outcome::Ok;
    // Most operations simply succeeded, and need no allocation.
    let has_no_response = || record.output == record.input || record.output.is_pair() || is_read(f);
    if is_ok
        && !of_results
        && error.is_none()
        && omitted.is_empty()
        && history.other.is_empty()
        && has_no_response()
    {
        return Vec::new();
    }
    let is_settled = record.outcome == Outcome::Info && error.is_none();
    if is_settled || !(is_cas(f) || is_read(f) || is_ok && is_plain_write(f)) {
        return Vec::new();
    }
    if let Some(error) = error.filter(|_| !is_ok) {
        return vec![error.to_owned()];
    }
    let mut replies = Vec::from_iter(error.iter().flat_map(|it| it.split("; ")).map(str::to_owned));
    let mut fields = fields(operation);
    for name in omitted.iter().filter(|_| is_ok && is_cas(f)) {
        fields.entry(name).or_insert("absent".into());
    }
    for (name, value) in &fields {
        let Some(name) = known_field(name).filter(|_| is_cas(f) || !is_ok) else {
            unclear_fields(name, value, &mut replies);
            continue;
        };
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        if !matches!(
            &*text.to_lowercase(),
            "null" | "true" | "ok" | "success" | "" | "1" | "200"
        ) {
            replies.push(format!("{name}={text}"));
        }
    }
    if of_results && is_ok && is_read(f) {
        let result = operation.output();
        // Without deletes, a key that reads as empty or zero has that initial value.
        let has_deletes = history.knows("delete") || history.knows("del");
        let word = zero(&result).filter(|it| has_deletes || !matches!(*it, "zero" | "empty"));
        let word = word.or(result.as_str().filter(|it| looks_like_failure(it)));
        replies.extend(word.map(|word| format!("read={word}")));
    }
    if replies.is_empty() && record.outcome == Outcome::Fail {
        replies.push(String::new());
    }
    replies
}

/// Gives each operation the meaning that `meaning_of` finds in one of its replies. The results of reads count as
/// replies only with `of_results`. Also returns a note on each meaning that was given.
///
/// # Errors
/// If the history then has too many events.
pub fn with_replies(
    mut history: History,
    of_results: bool,
    meaning_of: impl Fn(Operation<'_>, &str) -> Option<Meaning>,
) -> Result<(History, Vec<String>), HistoryError> {
    let omitted = omitted_fields(&history);
    let changes = Vec::from_iter(history.operations().filter_map(|operation| {
        replies(operation, &omitted, of_results)
            .into_iter()
            .find_map(|reply| {
                let meaning = meaning_of(operation, &reply).filter(|it| it.applies_to(operation))?;
                Some((operation.id(), meaning, reply))
            })
    }));
    if changes.is_empty() {
        return Ok((history, Vec::new()));
    }
    let missing = match history.dialect() {
        Form::KeyValueLog => history.pool.add(Value::from("")),
        _ => Word::NIL,
    };
    let mismatch = history.errors.len() as u32;
    history
        .errors
        .extend(["mismatch".to_owned(), "no effect".to_owned()]);
    let mut counts = BTreeMap::new();
    for (id, meaning, reply) in changes {
        let (record, margin) = (
            &mut history.records[id.0 as usize],
            &mut history.margins[id.0 as usize],
        );
        counts.entry(meaning).or_insert((0, margin.line, reply)).0 += 1;
        (record.outcome, record.output, margin.error) = match meaning {
            Meaning::Indeterminate => (Outcome::Info, record.input, NEVER),
            Meaning::NoEffect => (Outcome::Fail, record.input, mismatch + 1),
            _ if is_read(&history.functions[usize::from(record.f)]) => (Outcome::Ok, missing, NEVER),
            _ => (Outcome::Fail, record.input, mismatch),
        };
        if meaning == Meaning::MissingKey && record.outcome == Outcome::Fail {
            history.details_mut(id).current = missing;
        }
    }
    let notes = counts.into_iter().map(|(meaning, (count, line, reply))| {
        let what = meaning.in_words();
        format!("responses such as `{reply:.80}` are taken to mean that {what} ({count} in all; the first is of the operation on line {line})")
    });
    Ok((reordered(history)?, notes.collect()))
}

/// Whether a reply is one of [`FIELDS`] with the value false.
fn is_denial(reply: &str) -> bool {
    reply.strip_suffix("=false").and_then(known_field).is_some()
}

/// The other meaning that a reply may have, if that could make a valid history invalid, or an invalid one valid.
fn other_meaning(operation: Operation<'_>, reply: &str, is_valid: bool) -> Option<Meaning> {
    let (f, outcome) = (operation.f(), operation.outcome());
    let is_unanswered = means_no_response(reply) || has_any(reply, REFUSALS);
    let is_definite = has_any(reply, DEFINITE)
        || is_denial(reply)
        || ["404", "409", "412"].iter().any(|it| reply.contains(it));
    let is_absence = || {
        let result = reply
            .strip_prefix("read=")
            .is_some_and(|it| !looks_like_failure(it));
        result || reply.ends_with("=false") || reply.ends_with("=404") || means_missing_key(reply)
    };
    Some(match outcome {
        // A meaning can only add constraints to an operation that did not succeed.
        Outcome::Fail | Outcome::Info if !is_valid || is_unanswered => return None,
        Outcome::Info if !is_definite => return None,
        // Jepsen's clients record every read that went wrong as a plain failure.
        Outcome::Fail if reply.is_empty() && !is_cas(f) => return None,
        // In a valid history, most responses to a successful operation are revisions and the like.
        Outcome::Ok if is_valid && !is_denial(reply) => return None,
        Outcome::Ok if is_plain_write(f) && is_valid => Meaning::NoEffect,
        Outcome::Ok if is_plain_write(f) || is_read(f) && !is_absence() || is_cas(f) && is_unanswered => {
            Meaning::Indeterminate
        }
        _ if is_cas(f) && !means_missing_key(reply) => Meaning::Mismatch,
        _ => Meaning::MissingKey,
    })
}

/// The replies whose other meaning may reverse the verdict `is_valid`, those that look like errors first, and then the
/// most frequent. Each is cut down to its constant part.
///
/// A harmless reply that every success of a function has, such as `output=STORED`, is how that function succeeds.
pub fn unclear_replies(history: &History, is_valid: bool) -> Vec<(Meaning, String)> {
    let (mut counts, omitted) = (BTreeMap::new(), omitted_fields(history));
    let mut successes = vec![0; history.functions.len()];
    for operation in history.operations() {
        let (f, is_ok) = (
            usize::from(operation.record().f),
            operation.outcome() == Outcome::Ok,
        );
        successes[f] += usize::from(is_ok);
        for reply in replies(operation, &omitted, !is_valid) {
            let Some(meaning) = other_meaning(operation, &reply, is_valid) else {
                continue;
            };
            let is_harmless = is_ok
                && !(reply.split('=').any(looks_like_failure)
                    || is_denial(&reply)
                    || reply.starts_with("read=")
                    || is_cas(operation.f()));
            *counts
                .entry((is_harmless, meaning, constant_part(&reply).to_owned(), f))
                .or_insert(0) += 1;
        }
    }
    counts.retain(|&(is_harmless, .., f), count| !is_harmless || *count < successes[f].max(2));
    let mut replies = Vec::from_iter(counts);
    replies.sort_by_key(|&((is_harmless, ..), count)| (is_harmless, std::cmp::Reverse(count)));
    replies
        .into_iter()
        .map(|((_, meaning, reply, _), _)| (meaning, reply))
        .collect()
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
