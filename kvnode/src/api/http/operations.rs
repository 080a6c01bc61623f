//! Reads, writes and their limits, without an encoding. The HTTP handlers and the gRPC methods both call these.

use std::sync::Arc;
use std::time::Duration;

use hyper::StatusCode;

use super::reply::{Failure, Fate};
use crate::env::clock::Instant;
use crate::node::error::RouteError;
use crate::node::read::{self, Entries, Freshness};
pub(crate) use crate::node::read::{Read, Scan};
use crate::node::service::{Level, Service};
use crate::shard::route;
use crate::state::command::{
    Applied, Command, Expected, MAX_TXN_BYTES, MAX_TXN_STEPS, Operation, Outcome, Txn, Versioned,
};

/// Entries in a page of a scan, by default.
const DEFAULT_SCAN: u64 = 100;
/// Most entries in a page.
const MAX_SCAN: u64 = 1000;
/// Longest time to live: 100 years, ms.
const MAX_TTL_MS: u64 = 100 * 365 * 24 * 60 * 60 * 1000;

/// Validates a time to live.
pub(crate) fn checked_ttl(ttl_ms: Option<u64>) -> Result<Option<u64>, Failure> {
    if ttl_ms.is_some_and(|ttl| ttl == 0 || ttl > MAX_TTL_MS) {
        return Err(Failure::bad_request(format!(
            "'ttl_ms' must be 1 to {MAX_TTL_MS}"
        )));
    }
    Ok(ttl_ms)
}

/// The comparison with a version. No write has index 0, so version 0 stands for a missing key.
pub(crate) fn expected_version(version: u64) -> Expected {
    match version {
        0 => Expected::Absent,
        _ => Expected::Version(version),
    }
}

/// Checks the number of comparisons and steps in a transaction.
pub(crate) fn check_txn_length(count: usize) -> Result<(), Failure> {
    if count == 0 {
        return Err(Failure::bad_request(
            "a transaction needs at least one item in 'compare', 'then' or 'else'",
        ));
    }
    if count > MAX_TXN_STEPS {
        return Err(Failure::too_large(format!(
            "the transaction has {count} comparisons and steps; the limit is {MAX_TXN_STEPS}"
        )));
    }
    Ok(())
}

/// Checks a transaction against its size limit.
pub(crate) fn checked_txn(txn: Txn) -> Result<Operation, Failure> {
    let operation = Operation::Txn(Arc::new(txn));
    if operation.weight() > MAX_TXN_BYTES {
        return Err(Failure::too_large(format!(
            "the transaction has more than {MAX_TXN_BYTES} bytes"
        )));
    }
    Ok(operation)
}

/// Submits a command and waits until it is applied. Callers pass unexpected outcomes to [`refusal`].
pub(crate) async fn write<S: Service>(
    service: &Arc<S>,
    command: Command,
    deadline: Instant,
) -> Result<Applied, Failure> {
    route::write(service, command, deadline)
        .await
        .map_err(|error| match error {
            RouteError::Write(error) => service.as_told(error).into(),
            error => error.into(),
        })
}

/// The error for a write that the state machine did not execute.
pub(crate) fn refusal(outcome: &Outcome) -> Failure {
    match outcome {
        Outcome::TooLong => Failure::too_large("the value would be longer than 1 MiB; nothing was written"),
        Outcome::TooMuchRead => Failure::too_large(
            "the transaction would return more than 4 MiB; nothing was written: read fewer keys at once",
        ),
        Outcome::TooMuchWritten => Failure::too_large(
            "the transaction would write more than 4 MiB, counting the full size of each value it appends to; \
             nothing was written: append to fewer large values at once",
        ),
        Outcome::Reused => Failure::new(
            StatusCode::UNPROCESSABLE_ENTITY,
            "key_reused",
            "this Idempotency-Key was already used for a different request; nothing was written",
        ),
        Outcome::Forgotten => Failure {
            fate: Fate::Unknown,
            ..Failure::new(
                StatusCode::GONE,
                "key_expired",
                "this Idempotency-Key has expired: an earlier attempt may have been applied, and this one was not; \
                 use a new client name for new requests",
            )
        },
        Outcome::TooManyClients => Failure::unavailable(
            "too_many_clients",
            "too many distinct client names in Idempotency-Key; nothing was written: reuse a name, or retry later",
        ),
        _ => unreachable!("no write is refused with {outcome:?}"),
    }
}

/// Where a read comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReadLevel {
    /// The local state, once it is as fresh as the level requires.
    Local(Level),
    /// A log entry of its own.
    Log,
}

/// The options that all reads share.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReadOptions {
    pub(crate) level: ReadLevel,
    /// An index that this node must have applied first.
    pub(crate) min_index: Option<u64>,
    /// The request's timeout and deadline.
    pub(crate) until: (Duration, Instant),
}

impl ReadOptions {
    fn freshness(self, level: Level) -> Freshness {
        let min_index = self.min_index;
        Freshness { level, min_index }
    }
}

/// Reads one key.
pub(crate) async fn get<S: Service>(
    service: &Arc<S>,
    key: &Arc<str>,
    options: ReadOptions,
) -> Result<Read<Option<Versioned>>, Failure> {
    let deadline = options.until.1;
    match options.level {
        ReadLevel::Local(level) => Ok(route::get(service, key, options.freshness(level), deadline).await?),
        ReadLevel::Log => {
            read::freshen(service, options.freshness(Level::Stale), deadline).await?;
            get_through_log(service, key, deadline).await
        }
    }
}

async fn get_through_log<S: Service>(
    service: &Arc<S>,
    key: &Arc<str>,
    deadline: Instant,
) -> Result<Read<Option<Versioned>>, Failure> {
    let command = Command::new(Operation::Get { key: key.clone() });
    let applied = route::write(service, command, deadline).await.map_err(|error| {
        // A read changes nothing even if its log entry was committed, so every failure counts as not applied.
        Failure {
            fate: Fate::NotApplied,
            ..Failure::from(error)
        }
    })?;
    let Outcome::Read(found) = applied.outcome else {
        unreachable!("a read answers with a value")
    };
    Ok(Read {
        found,
        term: applied.term,
        index: applied.index,
        lag_ms: None,
    })
}

impl Scan {
    /// Creates a scan. Fails unless `limit` is from 1 to [`MAX_SCAN`].
    pub(crate) fn new(prefix: String, after: Option<String>, limit: Option<u64>) -> Result<Scan, Failure> {
        match limit.unwrap_or(DEFAULT_SCAN) {
            limit @ 1..=MAX_SCAN => Ok(Scan {
                prefix,
                after,
                limit: limit as usize,
            }),
            _ => Err(Failure::bad_request(format!("'limit' must be 1 to {MAX_SCAN}"))),
        }
    }
}

/// Reads one page of keys.
pub(crate) async fn scan<S: Service>(
    service: &Arc<S>,
    scan: &Scan,
    options: ReadOptions,
) -> Result<Read<Entries>, Failure> {
    let ReadLevel::Local(level) = options.level else {
        return Err(Failure::bad_request(
            "a scan does not support level 'log': use linearizable, lease or stale",
        ));
    };
    // Boxed, so that the state for merging several groups does not enlarge every request's future.
    Ok(Box::pin(route::scan(
        service,
        scan,
        options.freshness(level),
        options.until.1,
    ))
    .await?)
}
