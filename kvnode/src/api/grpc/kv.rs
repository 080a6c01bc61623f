//! The methods that read, write and scan keys.

use std::sync::Arc;

use hyper::StatusCode;

use super::call::{Answer, Call, checked_index};
use super::pb::{self, cas_request, comparison, step};
use crate::api::http::context::idempotency_key;
use crate::api::http::operations::{self, ReadLevel, ReadOptions, Scan};
use crate::api::http::reply::Failure;
use crate::api::http::request::{checked_key, checked_value};
use crate::node::service::{Level, Service};
use crate::state::command::{Applied, Command, Expected, Operation, Outcome, Txn};

pub(super) async fn get<S: Service>(call: &Call<'_, S>) -> Result<Answer, Failure> {
    let request: pb::GetRequest = call.request()?;
    let key = checked_key(&request.key)?;
    let options = read_options(call, request.level, request.min_index)?;
    let read = operations::get(call.service, &key, options).await?;
    let Some(entry) = read.found else {
        return Err(Failure::no_key(&key).with("index", read.index.into()));
    };
    Ok(Answer::unary(pb::GetResponse {
        value: entry.value.to_string(),
        version: entry.version,
        index: read.index,
        lag_ms: read.lag_ms,
    }))
}

pub(super) async fn scan<S: Service>(call: &Call<'_, S>) -> Result<Answer, Failure> {
    let request: pb::ScanRequest = call.request()?;
    let scan = Scan::new(request.prefix, request.after, request.limit.map(u64::from))?;
    let options = read_options(call, request.level, request.min_index)?;
    let read = operations::scan(call.service, &scan, options).await?;
    let entries = read.found.entries.iter().map(|(key, entry)| pb::Entry {
        key: key.to_string(),
        value: entry.value.to_string(),
        version: entry.version,
    });
    Ok(Answer::unary(pb::ScanResponse {
        entries: entries.collect(),
        more: read.found.more,
        index: read.index,
        lag_ms: read.lag_ms,
    }))
}

fn read_options<S: Service>(
    call: &Call<'_, S>,
    level: i32,
    min_index: Option<u64>,
) -> Result<ReadOptions, Failure> {
    let level = match pb::Level::try_from(level) {
        Ok(pb::Level::Linearizable) => ReadLevel::Local(Level::Linearizable),
        Ok(pb::Level::Lease) => ReadLevel::Local(Level::Lease),
        Ok(pb::Level::Stale) => ReadLevel::Local(Level::Stale),
        Ok(pb::Level::Log) => ReadLevel::Log,
        Err(_) => {
            return Err(Failure::bad_request(
                "'level' must be LINEARIZABLE, LEASE, STALE or LOG",
            ));
        }
    };
    Ok(ReadOptions {
        level,
        min_index: checked_index("min_index", min_index)?,
        until: call.deadline()?,
    })
}

pub(super) async fn set<S: Service>(call: &Call<'_, S>) -> Result<Answer, Failure> {
    written(write(call, set_operation(call.request()?)?).await?)
}

pub(super) async fn append<S: Service>(call: &Call<'_, S>) -> Result<Answer, Failure> {
    written(write(call, append_operation(call.request()?)?).await?)
}

fn written(applied: Applied) -> Result<Answer, Failure> {
    match applied.outcome {
        Outcome::Written => Ok(Answer::unary(pb::WriteResponse {
            version: applied.index,
            index: applied.index,
            repeated: applied.repeated,
        })),
        other => Err(operations::refusal(&other)),
    }
}

pub(super) async fn delete<S: Service>(call: &Call<'_, S>) -> Result<Answer, Failure> {
    let applied = write(call, delete_operation(call.request()?)?).await?;
    match applied.outcome {
        Outcome::Deleted(deleted) => Ok(Answer::unary(pb::DeleteResponse {
            deleted,
            index: applied.index,
            repeated: applied.repeated,
        })),
        other => Err(operations::refusal(&other)),
    }
}

/// Handles `Cas`. A mismatch is reported in a normal response rather than as an error, because the current value may be
/// too long for an error's trailers.
pub(super) async fn cas<S: Service>(call: &Call<'_, S>) -> Result<Answer, Failure> {
    let request: pb::CasRequest = call.request()?;
    let condition = request.condition.map(|condition| match condition {
        cas_request::Condition::Expected(value) => comparison::Condition::Expected(value),
        cas_request::Condition::ExpectedVersion(version) => comparison::Condition::ExpectedVersion(version),
    });
    let operation = Operation::Cas {
        key: checked_key(&request.key)?,
        expected: expected(condition)?,
        value: checked_value(&request.value)?,
    };
    let applied = write(call, operation).await?;
    let (status, version, current) = match applied.outcome {
        Outcome::Written => (StatusCode::OK, applied.index, None),
        Outcome::Mismatch { current: None } => (StatusCode::CONFLICT, 0, None),
        Outcome::Mismatch { current: Some(entry) } => {
            (StatusCode::CONFLICT, entry.version, Some(entry.value.to_string()))
        }
        other => return Err(operations::refusal(&other)),
    };
    let answer = Answer::unary(pb::CasResponse {
        succeeded: status == StatusCode::OK,
        version,
        current,
        index: applied.index,
        repeated: applied.repeated,
    });
    Ok(Answer { status, ..answer })
}

pub(super) async fn txn<S: Service>(call: &Call<'_, S>) -> Result<Answer, Failure> {
    let applied = write(call, txn_operation(call.request()?)?).await?;
    match applied.outcome {
        Outcome::Txn { succeeded, steps } => Ok(Answer::unary(pb::TxnResponse {
            succeeded,
            results: steps
                .iter()
                .map(|step| step_result(step, applied.index))
                .collect(),
            index: applied.index,
            repeated: applied.repeated,
        })),
        other => Err(operations::refusal(&other)),
    }
}

async fn write<S: Service>(call: &Call<'_, S>, operation: Operation) -> Result<Applied, Failure> {
    let command = Command {
        request: idempotency_key(call.metadata)?,
        ..Command::new(operation)
    };
    operations::write(call.service, command, call.deadline()?.1).await
}

fn set_operation(request: pb::SetRequest) -> Result<Operation, Failure> {
    Ok(Operation::Set {
        key: checked_key(&request.key)?,
        value: checked_value(&request.value)?,
        ttl_ms: operations::checked_ttl(request.ttl_ms)?,
    })
}

fn append_operation(request: pb::AppendRequest) -> Result<Operation, Failure> {
    Ok(Operation::Append {
        key: checked_key(&request.key)?,
        value: checked_value(&request.value)?,
    })
}

fn delete_operation(request: pb::DeleteRequest) -> Result<Operation, Failure> {
    checked_key(&request.key).map(|key| Operation::Delete { key })
}

fn txn_operation(request: pb::TxnRequest) -> Result<Operation, Failure> {
    operations::check_txn_length(request.compare.len() + request.then.len() + request.otherwise.len())?;
    let steps = |steps: Vec<pb::Step>| steps.into_iter().map(step_operation).collect::<Result<_, _>>();
    operations::checked_txn(Txn {
        compare: request
            .compare
            .into_iter()
            .map(compared)
            .collect::<Result<_, _>>()?,
        then: steps(request.then)?,
        otherwise: steps(request.otherwise)?,
    })
}

fn compared(comparison: pb::Comparison) -> Result<(Arc<str>, Expected), Failure> {
    Ok((checked_key(&comparison.key)?, expected(comparison.condition)?))
}

fn expected(condition: Option<comparison::Condition>) -> Result<Expected, Failure> {
    match condition {
        Some(comparison::Condition::Expected(value)) => checked_value(&value).map(Expected::Value),
        Some(comparison::Condition::ExpectedVersion(version)) => Ok(operations::expected_version(version)),
        None => Err(Failure::bad_request(
            "the field 'expected' (or 'expected_version') is missing",
        )),
    }
}

fn step_operation(step: pb::Step) -> Result<Operation, Failure> {
    match step.op {
        Some(step::Op::Get(get)) => checked_key(&get.key).map(|key| Operation::Get { key }),
        Some(step::Op::Set(set)) => set_operation(set),
        Some(step::Op::Append(append)) => append_operation(append),
        Some(step::Op::Delete(delete)) => delete_operation(delete),
        None => Err(Failure::bad_request(
            "a step needs one of get, set, append or delete",
        )),
    }
}

fn step_result(step: &Outcome, index: u64) -> pb::StepResult {
    let mut result = pb::StepResult::default();
    match step {
        Outcome::Written => result.version = index,
        Outcome::Deleted(existed) => result.deleted = *existed,
        Outcome::Read(None) => {}
        Outcome::Read(Some(entry)) => {
            result.value = Some(entry.value.to_string());
            result.version = entry.version;
        }
        other => unreachable!("no step answers {other:?}"),
    }
    result
}
