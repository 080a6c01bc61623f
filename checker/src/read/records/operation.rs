//! Interprets one record: its function, its values and its outcome.

use std::borrow::Cow;

use super::row::{Row, is_zero};
use crate::history::replies::{
    is_missing_key_code, is_plain_write, means_missing_key, means_no_error, means_no_response, unclear_fields,
};
use crate::history::{EventKind, ImportRules, RECIPE, Value, is_cas, is_read, is_scan, reads, writes};
use crate::read::names::Role;
use crate::read::{ReadOptions, Renames};

/// The content of a record, without its process, key and times.
#[derive(Debug)]
pub(super) struct Meaning {
    pub(super) f: Cow<'static, str>,
    pub(super) kind: EventKind,
    /// The argument, or `None` if it can be derived from the result.
    pub(super) input: Option<Value>,
    pub(super) output: Value,
    pub(super) error: Option<String>,
    pub(super) assumption: Option<Assumption>,
}

/// Tells whether an earlier record has a value.
pub(super) type WasSeen<'a> = &'a dyn Fn(&Value) -> bool;

/// An assumption about an ambiguous response: the records that it applies to, and what they count as.
pub(super) type Assumption = &'static str;

pub(super) const MISSING_KEY: Assumption =
    "reads whose error says that the key does not exist count as reads of null";
const FAILED_WRITE: Assumption =
    "operations that returned an error or false count as indeterminate, unless their status is \"fail\"";
pub(super) const OMITTED_FALSE: Assumption = "an absent \"swapped\", \"found\", \"ok\" or \"applied\" counts as false where other \
    records have it only as true, as with Go's omitempty";

/// Whether the error, status or result of a register read says that the key does not exist. A result that an
/// earlier record wrote counts as an ordinary value. An error such as "not found" counts only in a successful read.
fn found_no_key(row: &Row, f: &str, was_seen: WasSeen<'_>, options: &ReadOptions) -> bool {
    let says_so = |role| {
        row.get(role)
            .and_then(Value::as_str)
            .is_some_and(means_missing_key)
    };
    let was_written = || row.get(Role::Output).is_some_and(was_seen);
    let is_certain = || {
        let is_ok = row.get(Role::Status).and_then(outcome) == Some(EventKind::Ok)
            || row.get(Role::Success).and_then(truth) == Some(true);
        // From 0.8 on, the error of a failed read is interpreted with the whole history, since writes may get it too.
        let error = row.get(Role::Error).and_then(Value::as_str);
        is_ok
            || options.rules == ImportRules::Release05
            || options.rules < ImportRules::Current && error.is_some_and(is_missing_key_code)
    };
    is_read(f)
        && (says_so(Role::Error) && is_certain()
            || says_so(Role::Status)
            || says_so(Role::Output) && !was_written())
}

/// The outcome that a word stands for. An error or a timeout is indeterminate, because the operation may have taken
/// effect first.
pub(super) fn outcome(value: &Value) -> Option<EventKind> {
    let word = value.as_str().filter(|word| word.len() < 16)?;
    let mut lower = [0; 16];
    let word = word.trim_start_matches(':');
    let lower = &mut lower[..word.len()];
    lower.copy_from_slice(word.as_bytes());
    lower.make_ascii_lowercase();
    match &*lower {
        b"ok" | b"success" | b"succeeded" | b"done" | b"committed" | b"found" => Some(EventKind::Ok),
        b"fail" | b"failed" | b"failure" | b"aborted" | b"rejected" | b"mismatch" => Some(EventKind::Fail),
        b"info" | b"unknown" | b"indeterminate" | b"timeout" | b"timed-out" | b"timed_out" | b"timed out"
        | b"error" | b"pending" | b"crashed" => Some(EventKind::Info),
        _ => None,
    }
}

/// The type of an event.
pub(super) fn event_kind(value: &Value) -> Option<EventKind> {
    match value
        .as_str()?
        .trim_start_matches(':')
        .to_ascii_lowercase()
        .as_str()
    {
        "invoke" | "call" => Some(EventKind::Invoke),
        "return" => Some(EventKind::Ok),
        _ => outcome(value),
    }
}

pub(super) fn truth(value: &Value) -> Option<bool> {
    match value {
        Value::Bool(truth) => Some(*truth),
        Value::Int(number @ (0 | 1)) => Some(*number == 1),
        Value::Str(word) => match &*word.to_ascii_lowercase() {
            "true" | "t" | "yes" | "y" | "1" => Some(true),
            "false" | "f" | "no" | "n" | "0" => Some(false),
            _ => None,
        },
        _ => None,
    }
}

pub(super) fn is_delete(f: &str) -> bool {
    matches!(f, "delete" | "del")
}

/// Whether `f` returns no value, so that it reports only success or failure.
pub(super) fn only_writes(f: &str) -> bool {
    writes(f)
        || is_cas(f)
        || matches!(
            f,
            "add" | "enqueue" | "acquire" | "release" | "transfer" | "publish" | "ack" | "broadcast"
        )
}

pub(super) fn function(row: &Row, renames: &Renames) -> Result<Cow<'static, str>, String> {
    /// These need no allocation.
    const USUAL: [&str; 7] = ["get", "put", "set", "cas", "read", "write", "append"];
    match row.get(Role::Function).or(row.get(Role::Type)) {
        Some(Value::Int(code)) => renames.get(&code.to_string()).map(|name| name.to_owned().into()).ok_or_else(|| {
            format!(
                "a record with call and return times must name its function, such as \"get\", not {code}; use \
                 --rename {code}=NAME"
            )
        }),
        Some(Value::Str(name)) if !name.trim_start_matches(':').is_empty() => {
            let name = renames.apply(name.trim_start_matches(':'));
            let usual = USUAL.into_iter().find(|it| it.eq_ignore_ascii_case(name));
            Ok(usual.map_or_else(|| name.to_lowercase().into(), Cow::Borrowed))
        }
        None => {
            Err(format!("the record has a call time but no function, such as \"op\"; {RECIPE}"))
        }
        Some(other) => Err(format!(
            "a record with call and return times must name its function, such as \"get\", not {other}"
        )),
    }
}

pub(super) fn error(row: &mut Row, options: &ReadOptions) -> Option<String> {
    match row.take(Role::Error)? {
        Value::Nil | Value::Bool(false) | Value::Int(0) => None,
        Value::Str(text) if text.is_empty() || text.eq_ignore_ascii_case("ok") => None,
        Value::Str(text) if means_no_error(&text) && options.rules >= ImportRules::Release07 => None,
        Value::Str(text) => Some(text.into()),
        Value::List(items) if items.is_empty() && options.rules >= ImportRules::Release07 => None,
        Value::Map(fields)
            if fields.iter().all(|it| is_zero(&it.1)) && options.rules >= ImportRules::Release07 =>
        {
            None
        }
        other => Some(other.to_string()),
    }
}

impl Meaning {
    /// `returned` says whether the record has a return time.
    pub(super) fn of(
        row: &mut Row,
        returned: bool,
        was_seen: WasSeen<'_>,
        options: &ReadOptions,
    ) -> Result<Meaning, String> {
        let code = take_status_code(row).filter(|_| options.rules != ImportRules::Release05);
        let is_mismatch = |word: &Value| {
            word.as_str()
                .is_some_and(|word| word.eq_ignore_ascii_case("mismatch"))
        };
        let says_mismatch = [Role::Type, Role::Status, Role::Output]
            .iter()
            .any(|&role| row.get(role).is_some_and(is_mismatch));
        let in_type = status_in_type(row);
        let f = function(row, &options.renames)?;
        if returned && found_no_key(row, &f, was_seen, options) {
            return Ok(Meaning {
                f,
                kind: EventKind::Ok,
                input: None,
                output: Value::Nil,
                error: None,
                assumption: Some(MISSING_KEY),
            });
        }
        let is_false = row.get(Role::Status) == Some(&Value::Bool(false));
        let status = in_type.or(status(row)?);
        let mut error =
            error(row, options).or_else(|| (is_cas(&f) && says_mismatch).then(|| "mismatch".to_owned()));
        let in_output = status
            .is_none()
            .then(|| status_in_output(row, &f, was_seen))
            .flatten();
        let status = status.or(in_output);
        // If the record has no error text, use its non-success status code as that text. A record with an error but no
        // explicit outcome is indeterminate.
        error = error.or(code);
        let is = |role, wanted| row.get(role).and_then(truth) == Some(wanted);
        let returned_false = row.get(Role::Output) == Some(&Value::Bool(false));
        let refused = returned_false && !reads(&f) && !is_delete(&f);
        // Porcupine's model of etcd has `ok` in every output, and sets it only for a cas.
        let ok_is_of_cas = row.has(Role::Unknown) && row.has(Role::Exists);
        let is_unswapped = is(Role::Swapped, false) && !is(Role::Success, false);
        let kind = match status {
            Some(kind @ (EventKind::Fail | EventKind::Info)) => kind,
            Some(EventKind::Ok) if !returned => {
                return Err("the operation succeeded but has no return time".to_owned());
            }
            _ if !returned || is(Role::Unknown, true) || status.is_none() && error.is_some() => {
                EventKind::Info
            }
            _ if is_cas(&f) && (refused || is_unswapped || ok_is_of_cas && is(Role::Success, false)) => {
                error = Some("mismatch".to_owned());
                EventKind::Fail
            }
            _ if refused && f == "acquire" => EventKind::Fail,
            _ if refused || !ok_is_of_cas && is(Role::Success, false) => EventKind::Info,
            _ => EventKind::Ok,
        };
        if let Some(success) = row.get(Role::Success).filter(|success| truth(success).is_none()) {
            return Err(format!("success must be true or false, not {success}"));
        }
        let is_unclear = kind == EventKind::Info
            && returned
            && (status.is_none() || is_false)
            && !is(Role::Unknown, true)
            && !error.as_deref().is_some_and(means_no_response);
        let assumption = (is_unclear && !is_read(&f)).then_some(FAILED_WRITE);
        // Keep what may have another meaning, so that the checker can try it, and a flag can settle it.
        let mut replies = Vec::from_iter(error);
        let is_confirmed = is(Role::Swapped, true) || is(Role::Success, true);
        let answers = [Role::Output, Role::Swapped, Role::Success];
        let is_unconfirmed = row.has(Role::Output) && answers.iter().all(|&role| row.get(role).is_none());
        let is_ok = kind == EventKind::Ok;
        for (reply, applies) in [
            (
                "ok=false",
                is_unclear && replies.is_empty() && (is_false || is(Role::Success, false)),
            ),
            ("applied=false", is_ok && is(Role::Applied, false)),
            (
                "found=false",
                is_ok && is_cas(&f) && is(Role::Exists, false) && !is_confirmed,
            ),
            ("swapped=absent", is_ok && is_cas(&f) && is_unconfirmed),
        ] {
            if applies {
                replies.push(reply.to_owned());
            }
        }
        let is_decided = status.is_some() || row.has(Role::Success) || row.has(Role::Swapped) || !is_ok;
        let (input, output) = values(row, &f, kind, is_decided)?;
        if is_ok {
            replies.append(&mut row.replies);
            // A write may also return the new value or an earlier one.
            let is_response = |it: &&Value| it.as_str().is_none() || **it != output && !was_seen(it);
            let response = row
                .get(Role::Output)
                .filter(|_| !is_decided && is_plain_write(&f))
                .filter(is_response);
            for (path, value) in row.unused(false).chain(response.map(|it| ("output", it))) {
                unclear_fields(path, &value.to_json(), &mut replies);
            }
        }
        let error = replies.into_iter().reduce(|all, next| all + "; " + &next);
        Ok(Meaning {
            f,
            kind,
            input,
            output,
            error,
            assumption,
        })
    }
}

/// Separates a response's status code from the operation's outcome. Replaces the row's status by its `outcome` field,
/// or else clears the status if it is an HTTP code. Returns the replaced status, as in `status=404`, unless it means
/// success.
fn take_status_code(row: &mut Row) -> Option<String> {
    let may_be_code = |it: &Value| {
        it.as_str()
            .is_none_or(|text| !text.starts_with(char::is_alphabetic))
    };
    if row.get(Role::Outcome).is_none() && !row.get(Role::Status).is_some_and(may_be_code) {
        return None;
    }
    let text = |it: &Value| it.as_str().map_or_else(|| it.to_string(), str::to_owned);
    let status = row.get(Role::Status).map(text).unwrap_or_default();
    let http: u16 = status.split(' ').next()?.parse().unwrap_or(0);
    match row.take(Role::Outcome).filter(|it| !it.is_nil()) {
        Some(outcome) => row.set(Role::Status, outcome),
        None if (100..600).contains(&http) => row.set(Role::Status, Value::Nil),
        None => return None,
    }
    if http == 404 || means_missing_key(&status) {
        // Mark the key as missing. The mark matters only if the record's outcome says that the operation succeeded.
        row.set(Role::Exists, Value::Bool(false));
    }
    let is_success = http / 100 == 2 || matches!(&*status.to_lowercase(), "" | "0" | "ok" | "success");
    (!is_success).then(|| format!("status={status}"))
}

/// Takes the outcome from the `type` column, if that column holds one and the record has no status.
fn status_in_type(row: &mut Row) -> Option<EventKind> {
    let kind = outcome(row.get(Role::Type)?).filter(|_| row.get(Role::Status).is_none())?;
    row.take(Role::Type);
    Some(kind)
}

/// The outcome in a `status` column.
fn status(row: &mut Row) -> Result<Option<EventKind>, String> {
    match row.take(Role::Status) {
        None | Some(Value::Nil) => Ok(None),
        Some(Value::Bool(truth)) => Ok(Some(if truth { EventKind::Ok } else { EventKind::Info })),
        Some(status) => match outcome(&status) {
            None => Err(format!(
                "status {status} is not one of ok, fail, info, timeout, unknown"
            )),
            kind => Ok(kind),
        },
    }
}

/// Takes the outcome from the `result` column, if that column holds a word for one. For a read, the word counts as
/// the value read instead in two cases: an earlier record has it as a value, or it means success and no other column
/// holds the value.
fn status_in_output(row: &mut Row, f: &str, was_seen: WasSeen<'_>) -> Option<EventKind> {
    let word = row.get(Role::Output)?;
    let kind = outcome(word)?;
    if reads(f) && (was_seen(word) || kind == EventKind::Ok && !row.has(Role::Value)) {
        return None;
    }
    row.take(Role::Output);
    Some(kind)
}

/// The argument and the result. `is_decided` says whether the outcome is known without the result.
fn values(
    row: &mut Row,
    f: &str,
    kind: EventKind,
    is_decided: bool,
) -> Result<(Option<Value>, Value), String> {
    if reads(f) || matches!(f, "txn" | "inc") {
        let is_absent = row.get(Role::Exists).and_then(truth) == Some(false);
        let roles: &[Role] = match f {
            "txn" => &[Role::Output, Role::Value, Role::Input],
            _ => &[Role::Output, Role::Value],
        };
        return match row.take_first(roles) {
            _ if is_absent => Ok((None, Value::Nil)),
            None if kind == EventKind::Ok => Err(format!(
                "this {f} has no result, such as \"value\" or \"output\"; {RECIPE}"
            )),
            result => Ok((None, result.unwrap_or_default())),
        };
    }
    if is_scan(f) || f == "watch" {
        // The generic value column may hold either the range or the result. It is taken as the result unless it is a
        // map that looks like the range: either the row has a separate output, or the map has only range bounds and no
        // other column gives the range.
        let is_bound =
            |(name, _): &(Value, Value)| matches!(name.as_str(), Some("prefix" | "from" | "to" | "limit"));
        let has_range = [Role::Input, Role::Prefix, Role::From]
            .iter()
            .any(|&role| row.get(role).is_some());
        let has_result = row
            .get(Role::Value)
            .and_then(Value::as_map)
            .is_none_or(|fields| !row.has(Role::Output) && (has_range || !fields.iter().all(is_bound)));
        let roles = [Role::Output, Role::Value];
        let result = row.take_first(&roles[..1 + usize::from(has_result)]);
        return match result {
            None if kind == EventKind::Ok => Err(format!("this {f} has no result; add \"output\"")),
            result => Ok((Some(argument(row, f)?), result.unwrap_or_default())),
        };
    }
    if let Some(result) = result(row, f) {
        return Ok((Some(argument(row, f)?), result));
    }
    let input = argument(row, f)?;
    match row.get(Role::Output) {
        Some(output) if is_cas(f) && !is_decided && *output != Value::Bool(true) && *output != input => {
            Err(format!("the result of a cas must be true or false, not {output}"))
        }
        _ => Ok((Some(input.clone()), input)),
    }
}

/// Returns the result that the row records for `f`, a function whose result is separate from its argument. For a
/// delete, the result may be whether the key existed.
pub(super) fn result(row: &mut Row, f: &str) -> Option<Value> {
    let existed = row.get(Role::Exists).and_then(truth).filter(|_| is_delete(f));
    let result = row.get(Role::Output).filter(|_| !only_writes(f)).cloned();
    result.or(existed.map(Value::Bool))
}

/// The argument of a function that takes one.
pub(super) fn argument(row: &mut Row, f: &str) -> Result<Value, String> {
    if (is_scan(f) || f == "watch") && row.get(Role::Input).or(row.get(Role::Value)).is_none() {
        let fields = [
            ("prefix", Role::Prefix),
            ("from", Role::From),
            ("to", Role::To),
            ("limit", Role::Limit),
        ];
        let given = fields
            .into_iter()
            .filter_map(|(name, role)| Some((name.into(), row.get(role)?.clone())));
        return Ok(Value::map(given));
    }
    if f == "transfer" && row.has(Role::Amount) {
        let fields = [("from", Role::From), ("to", Role::To), ("amount", Role::Amount)];
        return Ok(Value::map(
            fields.map(|(name, role)| (name.into(), row.take(role).unwrap_or_default())),
        ));
    }
    let is_pair = |value: &Value| value.as_list().is_some();
    let value = row.take_first(&[Role::Input, Role::Value]);
    match value {
        Some(pair) if is_cas(f) && is_pair(&pair) => Ok(pair),
        value if is_cas(f) && row.has(Role::From) => {
            let new = row.take(Role::To).filter(|new| !new.is_nil()).or(value);
            Ok((row.take(Role::From), new).into())
        }
        None | Some(Value::Nil) if writes(f) && row.get(Role::To).is_some() && !row.has(Role::Exists) => {
            Ok(row.take(Role::To).unwrap_or_default())
        }
        None if writes(f) => row
            .take(Role::From)
            .ok_or_else(|| format!("this {f} has no \"value\"; {RECIPE}")),
        value => Ok(value.unwrap_or_default()),
    }
}
