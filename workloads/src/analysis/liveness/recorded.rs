//! Reads the requests and faults of a history, in the form that the recovery rules use.

use checker::history::{History, Nanos, Operation, Outcome};

use super::evidence::{Evidence, Function, Reply, Request, error_kind, tracked_key};
use crate::analysis::events::Entry;
use crate::analysis::faults::{FaultLog, Interval};
use crate::analysis::incident::{is_write, node_of};
use crate::record::notation::IS_WRITE;

pub(super) fn fault_log(history: &History) -> FaultLog {
    let mut log = FaultLog::default();
    for event in history.nemesis_events() {
        log.read(event.time, &Entry::of(event));
    }
    log
}

/// The completed operations, in the order in which they ended.
pub(super) fn requests(history: &History) -> Vec<(Request<'_>, Operation<'_>)> {
    let mut requests = requests_with_unsent(history);
    requests.retain(|(_, operation)| {
        let is_unsent = |error| Reply::may_be_unsent(operation.f(), &operation.input(), error);
        operation.outcome() != Outcome::Fail || !operation.error().is_some_and(is_unsent)
    });
    requests
}

/// Like [`requests`], but includes those that the client may have rejected itself. See [`Reply::may_be_unsent`].
pub(super) fn requests_with_unsent(history: &History) -> Vec<(Request<'_>, Operation<'_>)> {
    let nodes = &history.header().nodes;
    let requests = history.operations().filter_map(|operation| {
        let may_decline = operation.outcome() == Outcome::Fail && operation.said(IS_WRITE).is_some();
        let (key, is_own) = (operation.key(), operation.said(IS_WRITE).is_some());
        let error = operation.error().filter(|it| *it != "mismatch");
        let is_definite = operation.outcome() != Outcome::Info;
        let request = Request {
            key: key.and_then(|key| tracked_key(operation.f(), is_own, key.as_str()?, error, is_definite)),
            node: nodes.iter().position(|it| it == node_of(operation))?,
            function: Function {
                name: operation.f(),
                writes: is_write(operation),
            },
            error: error.map(error_kind),
            is_create: Request::is_create(operation.f(), &operation.input()),
            may_be_conflict: is_definite && error.is_some_and(|it| Reply::may_be_conflict(operation.f(), it)),
            from: operation.invoked_at(),
            to: operation.completed_at()?,
            reply: match (operation.outcome(), operation.error()) {
                (Outcome::Ok, _) => Reply::Success,
                (_, error) => Reply::of_error(operation.f(), error.unwrap_or_default(), may_decline),
            },
        };
        Some((request, operation))
    });
    let mut requests = Vec::from_iter(requests);
    requests.sort_by_key(|(request, _)| request.to);
    requests
}

/// Whether a dequeue found its queue empty, and so wrote nothing.
pub(super) fn is_empty_dequeue(operation: Operation<'_>) -> bool {
    operation.f() == "dequeue" && operation.outcome() == Outcome::Ok && operation.output().is_nil()
}

/// Replays the requests and faults, and returns what they show about recovery. Failures after
/// `load_end` are ignored: the final reads retry every request that fails, so a few failing requests would be counted
/// many times.
pub(super) fn replay<'a>(
    requests: impl Iterator<Item = Request<'a>>,
    faults: &[&Interval],
    load_end: Nanos,
) -> Evidence<'a> {
    let edges = |it: &&Interval| {
        [
            (it.record.from_ns, false),
            (it.record.to_ns.unwrap_or(u64::MAX), true),
        ]
    };
    let mut edges = Vec::from_iter(faults.iter().flat_map(edges));
    edges.sort_unstable();
    let (mut evidence, mut edges, mut active) = (Evidence::default(), edges.into_iter().peekable(), 0);
    let requests = requests.filter(|it| it.from <= load_end || it.reply != Reply::Failure);
    for request in requests.map(Some).chain([None]) {
        while let Some((at, is_end)) = edges.next_if(|(at, _)| request.is_none_or(|it| *at <= it.to.0)) {
            active += if is_end { -1 } else { 1 };
            match active {
                0 => evidence.heal(Nanos(at)),
                _ => evidence.disturb(),
            }
        }
        request.inspect(|request| evidence.add(request));
    }
    evidence
}
