//! Finds the replies of an imported history that may have another meaning than the one they were checked with.

use std::cell::LazyCell;
use std::cmp::Reverse;
use std::collections::BTreeMap;

use itertools::Itertools;
use rustc_hash::FxHashSet;

use super::outages::{Outages, pattern};
use super::replies::{
    Meaning, Replies, is_denial, is_mismatch_code, is_plain_write, looks_like_failure, may_report_outcome,
    means_missing_key, means_no_error, means_no_response, zero,
};
use super::{Form, History, Layout, Operation, Outcome, Word, is_cas, is_read};

/// A reply that may have another meaning.
#[derive(Clone, Debug)]
pub struct Unclear {
    /// The other meaning.
    pub meaning: Meaning,
    /// The part of the reply that does not differ between requests.
    pub text: String,
    /// The meaning that it was checked with, unless its operations were taken to have succeeded.
    pub checked_as: Option<Meaning>,
}

/// The replies whose other meaning may reverse the verdict `is_valid`, those that look like errors first, and then the
/// most frequent.
pub fn unclear_replies(history: &History, is_valid: bool) -> Vec<Unclear> {
    let replies = Replies::new(history, !is_valid);
    let outages = LazyCell::new(|| Outages::of(history));
    let absence = LazyCell::new(|| error_before_writes(history));
    let answered = LazyCell::new(|| AnsweredReads::of(history, &replies));
    let mut counts = BTreeMap::new();
    let mut successes = vec![0; history.functions.len()];
    for operation in history.operations() {
        let f = usize::from(operation.record().f);
        let is_ok = operation.outcome() == Outcome::Ok;
        successes[f] += usize::from(is_ok);
        // A meaning can only add constraints to an operation that did not succeed.
        if !is_ok && !is_valid {
            continue;
        }
        for reply in replies.of(operation) {
            let is_alarming = !is_ok || is_alarming(operation, &reply);
            let meaning = if !is_ok {
                let is_absence = || absence.as_ref() == Some(&pattern(operation, &reply));
                let is_unclear = !outages.explain(operation, &reply)
                    && (!is_unanswered(operation, &reply) || is_absence());
                meaning_of_failure(operation, &reply).filter(|_| is_unclear)
            } else if replies.is_constant(&reply) && history.functions.len() > 1 {
                None
            } else {
                let meaning = meaning_of_success(operation, &reply, is_valid);
                meaning.filter(|_| !answered.show_harmless(&reply, is_alarming))
            };
            let Some(meaning) = meaning else { continue };
            let text = Some(constant_part(&reply)).filter(|part| is_ok || !outages.mention(part));
            let text = text.unwrap_or(&reply).to_owned();
            // If reads saw the writes that all have this reply, it is how writes succeed.
            let may_be_success = !is_alarming || is_valid && is_plain_write(operation.f());
            let (count, checked_as) = counts
                .entry((may_be_success, meaning, text, f))
                .or_insert((0, None));
            *count += 1;
            if operation.outcome() == Outcome::Info && is_cas(operation.f()) {
                *checked_as = Some(Meaning::Indeterminate);
            } else if !is_ok {
                checked_as.get_or_insert(Meaning::NoEffect);
            }
        }
    }
    let least = if is_valid { 1 } else { 2 };
    counts.retain(|&(may_be_success, .., f), (count, _)| !may_be_success || *count < successes[f].max(least));
    let sorted = counts
        .into_iter()
        .sorted_by_key(|(key, (count, _))| (key.0, Reverse(*count)));
    let unclear = sorted.map(|((_, meaning, text, _), (_, checked_as))| Unclear {
        meaning,
        text,
        checked_as,
    });
    unclear.collect()
}

/// Whether the reply to a successful operation is more than a word such as `STORED`.
fn is_alarming(operation: Operation<'_>, reply: &str) -> bool {
    reply.split('=').any(looks_like_failure)
        || is_denial(reply)
        || reply.starts_with("read=")
        || is_cas(operation.f())
}

/// Whether an operation that did not succeed got no response, as far as its error and its recorder say.
fn is_unanswered(operation: Operation<'_>, reply: &str) -> bool {
    // A record with any error is indeterminate, whereas an event is so only if its recorder decided that.
    let is_stated = operation.outcome() == Outcome::Info && operation.history.layout != Layout::Records;
    let is_definite = means_missing_key(reply) || is_mismatch_code(reply) || is_denial(reply);
    let is_silence = means_no_response(reply) && !means_missing_key(reply);
    is_silence || is_stated && !is_definite && operation.history.dialect() != Form::Ordeal
}

fn meaning_of_failure(operation: Operation<'_>, reply: &str) -> Option<Meaning> {
    match is_cas(operation.f()) {
        true if means_missing_key(reply) => Some(Meaning::MissingKey),
        true => Some(Meaning::Mismatch),
        // Jepsen's clients record every read that went wrong as a plain failure.
        false if reply.is_empty() => None,
        false => Some(Meaning::MissingKey),
    }
}

fn meaning_of_success(operation: Operation<'_>, reply: &str, is_valid: bool) -> Option<Meaning> {
    let f = operation.f();
    // In a valid history, most responses to a successful operation are revisions and the like.
    if is_valid && !is_denial(reply) {
        return None;
    }
    if is_plain_write(f) {
        return Some(if is_valid {
            Meaning::NoEffect
        } else {
            Meaning::Indeterminate
        });
    }
    if is_cas(f) {
        return Some(match reply {
            _ if means_no_response(reply) => Meaning::Indeterminate,
            _ if means_missing_key(reply) => Meaning::MissingKey,
            _ => Meaning::Mismatch,
        });
    }
    match reply.strip_prefix("read=") {
        Some(result) if looks_like_failure(result) && !means_missing_key(result) => {
            Some(Meaning::Indeterminate)
        }
        Some(_) => Some(Meaning::MissingKey),
        None if matches!(reply, "found=false" | "exists=false") => Some(Meaning::MissingKey),
        // A read that returned a value has found its key, whichever other flag is false.
        None if reply.ends_with("=false") => (!has_value(operation)).then_some(Meaning::MissingKey),
        None if reply.ends_with("=404") || means_missing_key(reply) => Some(Meaning::MissingKey),
        None => Some(Meaning::Indeterminate),
    }
}

fn has_value(read: Operation<'_>) -> bool {
    read.record().output != Word::NIL && zero(&read.output()).is_none()
}

/// The pattern of the error that reads get before their key is first written, if they all get the same. It is probably
/// how this recorder reports a missing key, whatever its words.
fn error_before_writes(history: &History) -> Option<String> {
    let mut written = FxHashSet::default();
    let mut found = None;
    for operation in history.operations() {
        if !is_read(operation.f()) {
            written.insert(operation.key_word());
            continue;
        }
        let is_ok = operation.outcome() == Outcome::Ok;
        if written.contains(&operation.key_word()) || is_ok && has_value(operation) {
            continue;
        }
        let error = pattern(operation, operation.error().filter(|_| !is_ok)?);
        if *found.get_or_insert_with(|| error.clone()) != error {
            return None;
        }
    }
    found
}

/// What the reads that returned a value have beside it. Those reads succeeded, so none of it reports a failure.
#[derive(Default)]
struct AnsweredReads {
    replies: FxHashSet<String>,
    /// The ignored fields in which they have a text.
    labels: FxHashSet<String>,
}

impl AnsweredReads {
    fn of(history: &History, replies: &Replies) -> AnsweredReads {
        let mut answered = AnsweredReads::default();
        let written = history.written_values();
        let reads = history
            .operations()
            .filter(|it| is_read(it.f()) && it.outcome() == Outcome::Ok);
        for read in reads.filter(|it| has_value(*it) && written.contains(&it.record().output)) {
            answered.replies.extend(replies.of(read));
            for (path, value) in read.labels(true).iter() {
                if !means_no_error(value) && !answered.labels.contains(path) {
                    answered.labels.insert(path.to_owned());
                }
            }
        }
        answered
    }

    /// Whether these reads have the same reply, or use its field as a label, such as the phase of a test.
    fn show_harmless(&self, reply: &str, is_alarming: bool) -> bool {
        let Some((path, text)) = reply.split_once('=') else {
            return false;
        };
        let is_label = self.labels.contains(path) && !may_report_outcome(path) && text != "false";
        let is_flag = text == "false" && !is_alarming;
        is_label || is_flag && self.replies.contains(reply)
    }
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
