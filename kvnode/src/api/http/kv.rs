//! Handlers that read, write and scan keys.

use std::sync::Arc;
use std::time::Duration;

use hyper::{Method, StatusCode};
use serde::{Serialize, Serializer};
use serde_json::{Value, json};

use super::context::Ask;
use super::operations::{self, Read, ReadLevel, ReadOptions, Scan};
use super::reply::{Failure, Fate, Reply, at, json_reply, typed};
use super::request::{Fields, checked_key, checked_value, percent_decoded};
use crate::env::clock;
use crate::env::worker::aside;
use crate::node::Node;
use crate::node::service::{Level, Service};
use crate::state::command::{Applied, Command, Expected, Operation, Outcome, Txn, Versioned};

/// Responses with at least this many bytes of keys and values are encoded off the worker thread. Several at
/// once would otherwise delay heartbeats, which can cost the leader its leadership.
pub(super) const LONG_BYTES: usize = 64 << 10;

/// A write route: the fields that it accepts, and the function that builds its operation from them.
pub(crate) struct WriteRoute {
    fields: &'static [&'static str],
    operation: fn(&mut Fields) -> Result<Operation, Failure>,
}

/// `/set`
pub(crate) const SET: WriteRoute = WriteRoute {
    fields: &["key", "value", "ttl_ms", "deadline_ms", "forward"],
    operation: set,
};
/// `/cas`
pub(crate) const CAS: WriteRoute = WriteRoute {
    fields: &[
        "key",
        "value",
        "expected",
        "expected_version",
        "deadline_ms",
        "forward",
    ],
    operation: cas,
};
/// `/append`
pub(crate) const APPEND: WriteRoute = WriteRoute {
    fields: &["key", "value", "deadline_ms", "forward"],
    operation: append,
};
/// `/delete`
pub(crate) const DELETE: WriteRoute = WriteRoute {
    fields: &["key", "deadline_ms", "forward"],
    operation: delete,
};
/// `/txn`
pub(crate) const TXN: WriteRoute = WriteRoute {
    fields: &["compare", "then", "else", "deadline_ms", "forward"],
    operation: txn,
};

/// Handles a write request.
pub(crate) async fn write<S: Service>(ask: &Ask<'_, S>, route: WriteRoute) -> Result<Reply, Failure> {
    // HEAD is normally treated as GET, but a client that sends HEAD does not intend to write.
    if ask.parts.method == Method::HEAD {
        return Err(Failure::method("GET, POST"));
    }
    ask.only(&[Method::GET, Method::POST], "GET, POST")?;
    let mut fields = ask.fields(route.fields)?;
    let request = ask.request_id()?;
    let operation = (route.operation)(&mut fields)?;
    let (_, deadline) = ask.deadline(&mut fields)?;
    ask.redirect(&mut fields)?;
    let command = Command {
        request,
        ..Command::new(operation)
    };
    let applied = operations::write(ask.service, command, deadline).await?;
    let answer = |applied: &Applied| {
        result_of(applied).map_or_else(Reply::from, |body| json_reply(StatusCode::OK, &body))
    };
    if applied.outcome.weight() < LONG_BYTES {
        return Ok(located(answer(&applied), &applied));
    }
    // The write has been applied, so wait for a permit regardless of the deadline.
    let turn = ask.service.node().long_answers.acquire().await;
    let written = aside(move || located(answer(&applied), &applied)).await;
    drop(turn);
    Ok(written.expect("answers encode"))
}

fn set(fields: &mut Fields) -> Result<Operation, Failure> {
    let ttl_ms = operations::checked_ttl(fields.number("ttl_ms")?)?;
    Ok(Operation::Set {
        key: fields.key()?,
        value: fields.value()?,
        ttl_ms,
    })
}

fn cas(fields: &mut Fields) -> Result<Operation, Failure> {
    let expected = expected(fields)?;
    Ok(Operation::Cas {
        key: fields.key()?,
        expected,
        value: fields.value()?,
    })
}

fn append(fields: &mut Fields) -> Result<Operation, Failure> {
    Ok(Operation::Append {
        key: fields.key()?,
        value: fields.value()?,
    })
}

fn delete(fields: &mut Fields) -> Result<Operation, Failure> {
    Ok(Operation::Delete { key: fields.key()? })
}

fn expected(fields: &mut Fields) -> Result<Expected, Failure> {
    if fields.has("expected") && fields.has("expected_version") {
        return Err(Failure::bad_request(
            "give 'expected' or 'expected_version', not both",
        ));
    }
    if fields.is_null("expected") {
        return Ok(Expected::Absent);
    }
    if let Some(value) = fields.text("expected")? {
        return Ok(Expected::Value(checked_value(&value)?));
    }
    match fields.number("expected_version")? {
        Some(version) => Ok(operations::expected_version(version)),
        None => Err(Failure::bad_request(
            "the field 'expected' (or 'expected_version') is missing",
        )),
    }
}

fn txn(fields: &mut Fields) -> Result<Operation, Failure> {
    let compare = fields.objects("compare", &["key", "expected", "expected_version"])?;
    let steps = &["op", "key", "value", "ttl_ms"];
    let (then, otherwise) = (fields.objects("then", steps)?, fields.objects("else", steps)?);
    operations::check_txn_length(compare.len() + then.len() + otherwise.len())?;
    let compare = compare
        .into_iter()
        .map(|mut fields| Ok((fields.key()?, expected(&mut fields)?)));
    let txn = Txn {
        compare: compare.collect::<Result<_, Failure>>()?,
        then: then.into_iter().map(step).collect::<Result<_, _>>()?,
        otherwise: otherwise.into_iter().map(step).collect::<Result<_, _>>()?,
    };
    operations::checked_txn(txn)
}

fn step(mut fields: Fields) -> Result<Operation, Failure> {
    let name = fields.text("op")?;
    let operation = match name.as_deref() {
        Some("get") => Operation::Get { key: fields.key()? },
        Some("set") => set(&mut fields)?,
        Some("append") => append(&mut fields)?,
        Some("delete") => delete(&mut fields)?,
        _ => return Err(Failure::bad_request("'op' must be get, set, append or delete")),
    };
    match fields.rest() {
        None => Ok(operation),
        Some(field) => Err(Failure::bad_request(format!(
            "the step '{}' has no field '{field}'",
            name.unwrap_or_default()
        ))),
    }
}

fn located(reply: Reply, applied: &Applied) -> Reply {
    let mut reply = at(reply, applied.term, applied.index);
    if applied.repeated {
        reply.headers_mut().insert("x-ordeal-repeated", 1.into());
    }
    reply
}

/// The response body or error for an applied command.
fn result_of(applied: &Applied) -> Result<Value, Failure> {
    let index = applied.index;
    match &applied.outcome {
        Outcome::Written => Ok(json!({ "ok": true, "version": index, "index": index })),
        Outcome::Deleted(existed) => Ok(json!({ "ok": true, "deleted": existed, "index": index })),
        Outcome::Txn { succeeded, steps } => {
            let steps: Vec<Value> = steps.iter().map(|step| step_json(step, index)).collect();
            Ok(json!({ "ok": true, "succeeded": succeeded, "results": steps, "index": index }))
        }
        Outcome::Mismatch { current } => {
            let value = current.as_ref().map(|current| &*current.value);
            let version = current.as_ref().map(|current| current.version);
            let message = "the key is not as expected; nothing was written";
            Err(Failure::new(StatusCode::CONFLICT, "mismatch", message)
                .with("current", json!(value))
                .with("version", json!(version))
                .with("index", json!(index)))
        }
        other => Err(operations::refusal(other)),
    }
}

fn step_json(step: &Outcome, index: u64) -> Value {
    match step {
        Outcome::Written => json!({ "version": index }),
        Outcome::Deleted(existed) => json!({ "deleted": existed }),
        Outcome::Read(entry) => {
            let version = entry.as_ref().map(|entry| entry.version);
            json!({ "value": entry.as_ref().map(|entry| &*entry.value), "version": version })
        }
        other => unreachable!("no step answers {other:?}"),
    }
}

const GET_FIELDS: &[&str] = &["key", "level", "raw", "min_index", "deadline_ms", "forward"];

/// `/get`
pub(crate) async fn get<S: Service>(ask: &Ask<'_, S>) -> Result<Reply, Failure> {
    ask.only(&[Method::GET], "GET")?;
    let mut fields = ask.fields(GET_FIELDS)?;
    let key = fields.key()?;
    let raw = fields.flag("raw", false)?;
    let options = read_options(ask, &mut fields)?;
    let read = operations::get(ask.service, &key, options).await?;
    let reply = match read.found.clone() {
        None => Failure::no_key(&key).into(),
        Some(entry) if raw => typed(
            StatusCode::OK,
            "text/plain; charset=utf-8",
            entry.value.as_bytes().to_vec(),
        ),
        Some(entry) => {
            let length = entry.value.len();
            let written = move || {
                let body = json!({ "key": &*key, "value": &*entry.value, "version": entry.version });
                json_reply(StatusCode::OK, &body)
            };
            in_turn(ask.service.node(), length, options.until, written).await?
        }
    };
    Ok(dated(reply, &read))
}

/// Encodes a response. A large one waits for a permit and is encoded off the worker thread, which also sends
/// and answers heartbeats.
async fn in_turn(
    node: &Node,
    length: usize,
    (timeout, deadline): (Duration, clock::Instant),
    write: impl FnOnce() -> Reply + Send + 'static,
) -> Result<Reply, Failure> {
    if length < LONG_BYTES {
        return Ok(write());
    }
    let turn = clock::until(deadline, node.long_answers.acquire());
    let _turn = turn
        .await
        .map_err(|_| Failure::deadline(timeout, Fate::NotApplied))?;
    Ok(aside(write).await.expect("answers encode"))
}

fn dated(reply: Reply, read: &Read<Option<Versioned>>) -> Reply {
    lagging(at(reply, read.term, read.index), read.lag_ms)
}

fn lagging(mut reply: Reply, lag_ms: Option<u64>) -> Reply {
    if let Some(lag) = lag_ms {
        reply.headers_mut().insert("x-ordeal-lag-ms", lag.into());
    }
    reply
}

fn read_options<S: Service>(ask: &Ask<'_, S>, fields: &mut Fields) -> Result<ReadOptions, Failure> {
    let level = match fields.text("level")?.as_deref() {
        None | Some("linearizable") => ReadLevel::Local(Level::Linearizable),
        Some("lease") => ReadLevel::Local(Level::Lease),
        Some("stale") => ReadLevel::Local(Level::Stale),
        Some("log") => ReadLevel::Log,
        Some(_) => {
            return Err(Failure::bad_request(
                "'level' must be linearizable, lease, stale or log",
            ));
        }
    };
    let options = ReadOptions {
        level,
        until: ask.deadline(fields)?,
        min_index: fields.number("min_index")?,
    };
    if level != ReadLevel::Local(Level::Stale) {
        ask.redirect(fields)?;
    }
    Ok(options)
}

/// `/scan`
pub(crate) async fn scan<S: Service>(ask: &Ask<'_, S>) -> Result<Reply, Failure> {
    ask.only(&[Method::GET], "GET")?;
    let mut fields = ask.fields(&[
        "prefix",
        "after",
        "limit",
        "level",
        "min_index",
        "deadline_ms",
        "forward",
    ])?;
    let prefix = fields.text("prefix")?.unwrap_or_default();
    let after = fields.text("after")?;
    let scan = Scan::new(prefix, after, fields.number("limit")?)?;
    let options = read_options(ask, &mut fields)?;
    let read = operations::scan(ask.service, &scan, options).await?;
    let page = Page {
        entries: read.found.entries,
        index: read.index,
        more: read.found.more,
    };
    let written = move || json_reply(StatusCode::OK, &page);
    let reply = in_turn(ask.service.node(), read.found.bytes, options.until, written).await?;
    Ok(lagging(at(reply, read.term, read.index), read.lag_ms))
}

/// The response to a scan.
#[derive(Serialize)]
struct Page {
    #[serde(serialize_with = "listed")]
    entries: Vec<(Arc<str>, Versioned)>,
    index: u64,
    more: bool,
}

fn listed<S: Serializer>(entries: &[(Arc<str>, Versioned)], serializer: S) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    struct Entry<'a> {
        key: &'a str,
        value: &'a str,
        version: u64,
    }
    serializer.collect_seq(entries.iter().map(|(key, entry)| Entry {
        key,
        value: &entry.value,
        version: entry.version,
    }))
}

/// `/kvraft/:key`
pub(crate) async fn kvraft<S: Service>(ask: &Ask<'_, S>, key: &str) -> Result<Reply, Failure> {
    ask.only(&[Method::GET, Method::POST, Method::DELETE], "GET, POST, DELETE")?;
    let key = checked_key(&percent_decoded(key)?)?;
    if matches!(ask.parts.method, Method::GET | Method::HEAD) {
        let mut fields = ask.fields(&["level", "min_index", "deadline_ms", "forward"])?;
        let options = read_options(ask, &mut fields)?;
        let read = operations::get(ask.service, &key, options).await?;
        let reply = match read.found.clone() {
            None => Failure::no_key(&key).into(),
            Some(entry) => {
                let length = entry.value.len();
                let written = move || json_reply(StatusCode::OK, &json!({ "value": &*entry.value }));
                in_turn(ask.service.node(), length, options.until, written).await?
            }
        };
        return Ok(dated(reply, &read));
    }
    let mut fields = ask.fields(&["value", "deadline_ms", "forward"])?;
    let operation = if ask.parts.method == Method::DELETE {
        Operation::Delete { key: key.clone() }
    } else {
        Operation::Set {
            key: key.clone(),
            value: fields.value()?,
            ttl_ms: None,
        }
    };
    let (_, deadline) = ask.deadline(&mut fields)?;
    ask.redirect(&mut fields)?;
    let command = Command {
        request: ask.request_id()?,
        ..Command::new(operation)
    };
    let applied = operations::write(ask.service, command, deadline).await?;
    let reply = match (&applied.outcome, result_of(&applied)) {
        (Outcome::Deleted(false), _) => Failure::no_key(&key).into(),
        (_, Ok(_)) => json_reply(StatusCode::OK, &json!({ "success": true })),
        (_, Err(failure)) => failure.into(),
    };
    Ok(located(reply, &applied))
}
