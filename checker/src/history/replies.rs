//! Interprets the words in which other recorders report a missing key, a mismatch or a write that did not succeed.
//!
//! A *reply* is the error of an operation, or a field of its completion, written as in `swapped=false`.

use std::collections::{BTreeMap, BTreeSet};

use rustc_hash::FxHashSet;
use serde_json::Value as Json;

use super::builder::irregular::reordered;
use super::reinterpret::{is_cas, is_read};
use super::{Form, History, HistoryError, ImportRules, NEVER, Operation, Outcome, Value, Word, writes};

/// The fields of a completion that may say how its operation ended.
const FIELDS: &str = "swapped found exists applied succeeded success ok value result status reason err code";
/// Parts of the words that report a failure.
const FAILURES: &str = "error fail timeout timedout reject denied abort refus conflict unavailable exception";

/// The error of an operation whose reply was taken to mean that it had no effect.
const NO_EFFECT: &str = "no effect";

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
            || is_mismatch_code(reply);
        let is_missing =
            |text| is_missing_key_code(text) || rules == ImportRules::Release05 && means_missing_key(text);
        match operation.outcome() {
            // The reply may be to a retry, after an attempt that took effect.
            Outcome::Info if is_cas(operation.f()) => None,
            Outcome::Ok if !is_cas(operation.f()) && rules < ImportRules::Release07 => None,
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
pub(super) fn zero(value: &Value) -> Option<&str> {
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

pub(super) fn looks_like_failure(text: &str) -> bool {
    letters(text).starts_with("err") || has_any(text, FAILURES) || means_missing_key(text)
}

/// The name in [`FIELDS`] that a field has, apart from case and punctuation.
fn known_field(name: &str) -> Option<&'static str> {
    let letters = letters(name);
    FIELDS.split(' ').find(|it| *it == letters)
}

fn names_failure(name: &str) -> bool {
    looks_like_failure(name) || has_any(name, "cancel pending")
}

fn names_outcome(name: &str) -> bool {
    has_any(name, "result output outcome status state reason response code")
}

/// Whether the name of the field at `path` suggests that it says how its operation ended.
pub(super) fn may_report_outcome(path: &str) -> bool {
    let name = path.rsplit('.').next().unwrap_or(path);
    names_failure(name) || names_outcome(name) || known_field(name).is_some()
}

/// Adds a reply for each field at or below `path` that may say that a successful operation did not succeed. Text with
/// digits, such as an ETag, is left out of its reply, unless it looks like an error.
pub(crate) fn unclear_fields(path: &str, value: &Json, replies: &mut Vec<String>) {
    let name = path.rsplit('.').next().unwrap_or(path);
    let text = match value {
        Json::Object(fields) => {
            return fields
                .iter()
                .for_each(|(name, value)| unclear_fields(&format!("{path:.200}.{name}"), value, replies));
        }
        Json::Array(items) if names_failure(name) => {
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
        Json::Bool(truth) if *truth == names_failure(name) => truth.to_string(),
        Json::Number(code)
            if code.as_u64().is_some_and(|it| (400..600).contains(&it)) && has_any(name, "status code") =>
        {
            code.to_string()
        }
        Json::String(text) if means_no_error(text) => return,
        Json::String(text) if names_failure(name) || looks_like_failure(text) => text.clone(),
        Json::String(text) if names_outcome(name) && text.contains(char::is_numeric) => String::new(),
        Json::String(text) if names_outcome(name) => text.clone(),
        _ => return,
    };
    replies.push(format!("{}={text}", known_field(path).unwrap_or(path)));
}

/// The letters of a message, in lower case.
fn letters(message: &str) -> String {
    let mut letters = String::with_capacity(message.len().min(256));
    let found = message.bytes().filter(u8::is_ascii_alphabetic).take(256);
    letters.extend(found.map(|letter| char::from(letter.to_ascii_lowercase())));
    letters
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

/// Whether a reply is one of the codes with which stores report that a cas found another value.
pub(super) fn is_mismatch_code(reply: &str) -> bool {
    let text = reply.split_once('=').map_or(reply, |(_, text)| text);
    reply.contains("precondition-failed")
        || matches!(&*letters(text), "mismatch" | "casmismatch" | "valuemismatch")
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
    if message.len() < WHOLE[0].len() {
        return false;
    }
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
    let cas = history.functions.iter().map(|f| is_cas(f)).collect::<Vec<_>>();
    let has_fields = |it: &Operation<'_>| {
        cas[usize::from(it.record().f)] && !(history.other.is_empty() && it.record().output.is_pair())
    };
    for (name, value) in history.operations().filter(has_fields).flat_map(fields) {
        *always_true.entry(name).or_insert(true) &= value == true;
    }
    always_true.retain(|name, is_true| *is_true && known_field(name).is_some());
    always_true.into_keys().collect()
}

/// Adds a reply for each of the `fields` of an operation that may say how it ended.
fn field_replies(
    operation: Operation<'_>,
    fields: &serde_json::Map<String, Json>,
    replies: &mut Vec<String>,
) {
    let is_plain_success = operation.outcome() == Outcome::Ok && !is_cas(operation.f());
    for (name, value) in fields {
        let Some(name) = known_field(name).filter(|_| !is_plain_success) else {
            unclear_fields(name, value, replies);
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
}

/// The replies of an operation that did not succeed: its error, or else the fields that say why it failed.
pub(super) fn failure_replies(operation: Operation<'_>) -> Vec<String> {
    let mut replies = Vec::new();
    match operation.error().filter(|it| !means_no_error(it)) {
        Some(error) => replies.push(error.to_owned()),
        None if operation.outcome() == Outcome::Fail => {
            field_replies(operation, &fields(operation), &mut replies);
        }
        None => {}
    }
    replies
}

/// Lists the replies of a history's operations.
pub(super) struct Replies {
    /// See [`omitted_fields`].
    omitted: Vec<String>,
    /// The ignored fields that have one value in all operations, by the names that their replies have.
    constant: BTreeSet<String>,
    /// `None` if the results of reads do not count as replies.
    results: Option<Results>,
    /// For each function, whether it is a read.
    reads: Vec<bool>,
    /// Whether no error, ignored field or result of a read can be the reply of a successful operation.
    is_plain: bool,
}

/// What tells the results of reads that may not be values from those that are.
struct Results {
    written: FxHashSet<Word>,
    /// The first result that was never written, which may be how this recorder spells an empty read.
    first_unwritten: Option<Value>,
    has_deletes: bool,
}

impl Results {
    fn of(history: &History) -> Results {
        let mut results = Results {
            written: FxHashSet::default(),
            first_unwritten: None,
            has_deletes: history.knows("delete") || history.knows("del"),
        };
        if history.rules < ImportRules::Current {
            return results;
        }
        results.written = history.written_values();
        let writes_pairs = results.written.iter().any(|word| word.is_pair());
        let reads = history
            .operations()
            .filter(|it| is_read(it.f()) && it.outcome() == Outcome::Ok);
        let init = history
            .header
            .init
            .as_ref()
            .and_then(|init| history.pool_word(init));
        for result in reads.map(|it| it.record().output) {
            if result == Word::NIL || history.dialect() == Form::KeyValueLog {
                results.first_unwritten = None;
                break;
            }
            // A natural number is more likely an initial value.
            let is_value =
                result.as_small().is_some() || Some(result) == init || results.written.contains(&result);
            if !is_value && results.first_unwritten.is_none() {
                let value = history.pool.value(result);
                let is_written = |item: &Value| {
                    history
                        .pool_word(item)
                        .is_some_and(|it| results.written.contains(&it))
                };
                // Equal pairs may have different words.
                let may_be_written = result.is_pair() && writes_pairs || value.items().iter().any(is_written);
                results.first_unwritten = (!may_be_written).then_some(value);
            }
        }
        results
    }

    /// The word for the result of a read, if it may not be a value.
    fn word(&self, read: Operation<'_>) -> Option<String> {
        let result = read.output();
        let zero = zero(&result);
        if self.first_unwritten.as_ref() == Some(&result) {
            return Some(zero.map_or_else(|| result.key_text(), str::to_owned));
        }
        let word = match zero {
            // Without deletes, a key that reads as empty or zero has that initial value.
            Some("zero" | "empty") => zero.filter(|_| self.has_deletes),
            _ if self.written.contains(&read.record().output) => None,
            _ => zero.or(result.as_str().filter(|it| looks_like_failure(it))),
        };
        word.map(str::to_owned)
    }
}

impl Replies {
    /// With `of_results`, a read whose result may not be a value has a reply such as `read=empty`.
    pub(super) fn new(history: &History, of_results: bool) -> Replies {
        let mut constant = BTreeSet::new();
        if history.rules == ImportRules::Current {
            let paths = history.constant_fields().into_iter();
            constant.extend(paths.map(|path| known_field(&path).map_or(path, str::to_owned)));
        }
        let omitted = omitted_fields(history);
        let has_errors = history.errors.iter().any(|error| error != "mismatch");
        Replies {
            is_plain: !(has_errors || of_results) && omitted.is_empty() && history.other.is_empty(),
            reads: history.functions.iter().map(|f| is_read(f)).collect(),
            omitted,
            constant,
            results: of_results.then(|| Results::of(history)),
        }
    }

    /// Whether a reply is that of a field which is the same in all operations.
    pub(super) fn is_constant(&self, reply: &str) -> bool {
        reply
            .split_once('=')
            .is_some_and(|(name, _)| self.constant.contains(name))
    }

    /// The replies of an operation, unless it is already known to have found a mismatch. A failure that gives no reason
    /// has the empty reply. If a successful cas lacks an omitted field, it has a reply such as `swapped=absent`.
    #[inline]
    pub(super) fn of(&self, operation: Operation<'_>) -> Vec<String> {
        let record = operation.record();
        match record.outcome {
            Outcome::Fail if record.mismatched => Vec::new(),
            Outcome::Ok if self.is_plain && !record.mismatched && self.has_no_response(operation) => {
                Vec::new()
            }
            Outcome::Ok => self.of_success(operation),
            Outcome::Fail | Outcome::Info => self.of_failure(operation),
        }
    }

    /// Whether the result of a successful operation is only its argument, or the value that it read.
    #[inline]
    fn has_no_response(&self, operation: Operation<'_>) -> bool {
        let record = operation.record();
        (record.output == record.input) | record.output.is_pair() | self.reads[usize::from(record.f)]
    }

    fn of_failure(&self, operation: Operation<'_>) -> Vec<String> {
        if !(is_cas(operation.f()) || is_read(operation.f())) || operation.error() == Some(NO_EFFECT) {
            return Vec::new();
        }
        let mut replies = failure_replies(operation);
        replies.retain(|reply| !self.is_constant(reply));
        if replies.is_empty() && operation.outcome() == Outcome::Fail {
            replies.push(String::new());
        }
        replies
    }

    fn of_success(&self, operation: Operation<'_>) -> Vec<String> {
        let f = operation.f();
        let mut replies = Vec::new();
        if !(is_read(f) || is_cas(f) || is_plain_write(f)) {
            return replies;
        }
        if let Some(error) = operation.error().filter(|it| !means_no_error(it)) {
            replies.extend(error.split("; ").map(str::to_owned));
        }
        // Most operations simply succeeded, and need no allocation.
        if !(self.has_no_response(operation) && self.omitted.is_empty() && operation.history.other.is_empty())
        {
            let mut fields = fields(operation);
            for name in self.omitted.iter().filter(|_| is_cas(f)) {
                fields.entry(name).or_insert("absent".into());
            }
            field_replies(operation, &fields, &mut replies);
        }
        if let Some(results) = self.results.as_ref().filter(|_| is_read(f)) {
            replies.extend(results.word(operation).map(|word| format!("read={word}")));
        }
        replies
    }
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
    let replies = Replies::new(&history, of_results);
    let changes = Vec::from_iter(history.operations().filter_map(|operation| {
        replies.of(operation).into_iter().find_map(|reply| {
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
        .extend(["mismatch".to_owned(), NO_EFFECT.to_owned()]);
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
pub(super) fn is_denial(reply: &str) -> bool {
    reply.strip_suffix("=false").and_then(known_field).is_some()
}
