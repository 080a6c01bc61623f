//! Reads the histories of the course MIT 6.5840, whose puts require a version.

use super::operation::{Meaning, function, truth};
use super::row::Row;
use crate::history::replies::means_no_error;
use crate::history::{EventKind, ImportRules, Value};
use crate::read::ReadOptions;
use crate::read::names::Role;

/// The response of a record, if it is one of those in the course's labs.
fn response(row: &Row) -> Option<&str> {
    let known = [
        "OK",
        "ErrVersion",
        "ErrMaybe",
        "ErrNoKey",
        "ErrWrongLeader",
        "ErrWrongGroup",
    ];
    row.get(Role::Error)?.as_str().filter(|it| known.contains(it))
}

/// Whether a record is a put that shows that puts require a version: it has one, or its response is about one.
pub(super) fn is_versioned_put(row: &Row, f: &str) -> bool {
    let is_bare = || row.has(Role::Input) && row.unused(true).next().is_none();
    let has_version =
        row.has(Role::Version) && response(row).is_some() || response(row) == Some("ErrVersion") && is_bare();
    has_version
        && matches!(f, "put" | "set" | "write" | "cas")
        && !row.has(Role::Status)
        && !row.has(Role::From)
}

/// Reads a put or a get as an operation of the model `versioned-kv`. Go omits an empty value and a version of 0.
pub(super) fn of_course(row: &mut Row, returned: bool, options: &ReadOptions) -> Option<Meaning> {
    let f = function(row, &options.renames).ok()?;
    let outcomes = [Role::Error, Role::Status, Role::Outcome, Role::Success];
    let is_silent = outcomes.iter().all(|&role| {
        row.get(role)
            .is_none_or(|it| truth(it) == Some(true) || it.as_str().is_some_and(means_no_error))
    });
    let response = Value::from(response(row).or(is_silent.then_some("OK")).filter(|_| returned));
    let mut value = |roles| {
        row.take_first(roles)
            .filter(|it| !it.is_nil())
            .unwrap_or_else(|| "".into())
    };
    let (f, input, output) = match &*f {
        "get" | "read" if !response.is_nil() => ("get", Value::Nil, value(&[Role::Output, Role::Value])),
        "put" | "set" | "write" | "cas" => {
            let value = value(&[Role::Input, Role::Value]);
            let version = row.take(Role::Version).unwrap_or(Value::Int(0));
            ("put-if-version", (version, value).into(), response.clone())
        }
        _ => return None,
    };
    Some(Meaning {
        f: f.into(),
        kind: if response.is_nil() {
            EventKind::Info
        } else {
            EventKind::Ok
        },
        input: Some(input),
        output,
        error: None,
        assumption: None,
    })
}

/// By the rules of release 0.6, rewrites a put with a version as a cas.
/// Returns the version that the put requires, or `None` if the row is left unchanged.
pub(super) fn put_as_cas(row: &mut Row, options: &ReadOptions) -> Option<i64> {
    let version = row.get(Role::Version)?.as_int().filter(|it| *it >= 0)?;
    let is_put = is_versioned_put(row, &function(row, &options.renames).ok()?);
    (is_put && options.rules == ImportRules::Release06).then_some(())?;
    if matches!(row.get(Role::Error)?.as_str()?, "ErrVersion" | "ErrNoKey") {
        row.set(Role::Status, "fail".into());
        row.set(Role::Error, "mismatch".into());
    }
    // Go may omit an empty value.
    let value = row
        .take_first(&[Role::Input, Role::Value])
        .unwrap_or_else(|| "".into());
    row.set(Role::Input, Value::List(vec![Value::Nil, value]));
    row.set(Role::Function, "cas".into());
    row.take(Role::Output);
    row.take(Role::Version);
    Some(version)
}
