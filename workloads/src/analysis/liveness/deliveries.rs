//! Finds a broker or log that stops delivering messages after a fault, although it keeps responding.
//!
//! An empty response violates no delivery guarantee, and a later restart or another node may deliver the messages. The
//! run is therefore inconclusive rather than invalid.

use std::collections::{BTreeMap, BTreeSet};

use checker::history::{Nanos, Operation, Value};

use super::Healed;
use super::calm::Calm;
use super::evidence::{Reply, Request};
use super::recorded::requests;
use super::series::{Attempt, MANY_FAILURES, split_at_faults};
use crate::analysis::incident::node_of;
use crate::analysis::numbers::seconds;

/// Empty responses count only if they continue for at least this long, in milliseconds.
const SHORTEST_MS: u64 = 2000;

/// Whether a successful `receive` or `poll` returned a message.
fn has_message(operation: Operation<'_>) -> bool {
    let has_entries = |step: &Value| match step.as_list() {
        Some([_, Value::Map(logs)]) => logs
            .iter()
            .any(|(_, it)| it.as_list().is_some_and(|it| !it.is_empty())),
        _ => false,
    };
    match (operation.f(), operation.output()) {
        ("poll", Value::List(steps)) => steps.iter().any(has_entries),
        (_, message) => !message.is_nil(),
    }
}

/// Returns the deliveries as successes. An empty response during the load is a failure if a message has been
/// acknowledged since the last delivery from its queue or log. All attempts have the same target.
fn attempts(requests: &[(Request<'_>, Operation<'_>)], calm: &Calm<'_>, load_end: Nanos) -> Vec<Attempt> {
    let (mut waiting_since, mut attempts) = (BTreeMap::new(), Vec::new());
    for (index, (it, operation)) in requests.iter().enumerate() {
        let key = operation.key();
        let attempt = |error| Attempt {
            request: index,
            target: 0,
            period: calm.faults_begun(it.to),
            node: it.node,
            error,
        };
        match operation.f() {
            _ if it.reply != Reply::Success => {}
            "publish" | "send" => _ = waiting_since.entry(key).or_insert(it.to),
            "receive" | "poll" if has_message(*operation) => {
                waiting_since.remove(&key);
                attempts.push(attempt(None));
            }
            "receive" | "poll" => {
                let is_due = waiting_since.get(&key).is_some_and(|at| *at < it.from);
                attempts.extend(
                    (is_due && it.to < load_end && calm.period_of(it).is_some()).then(|| attempt(Some(0))),
                );
            }
            _ => {}
        }
    }
    attempts
}

impl Healed<'_> {
    /// Why the run is inconclusive, if the cluster, a node or a key delivered nothing until the next fault or the end.
    pub(super) fn stopped_deliveries(&self, load_end: Nanos) -> Option<String> {
        if !matches!(
            self.history.header().model.as_deref()?,
            "broker-queue" | "kafka-log"
        ) {
            return None;
        }
        let requests = requests(self.history);
        let calm = Calm::new(self.history, &requests);
        let all = attempts(&requests, &calm, load_end);
        // Unless several nodes delivered before the first fault, only the current leader may deliver.
        let first = all.iter().filter(|it| it.period == 0 && it.error.is_none());
        let servers = BTreeSet::from_iter(first.map(|it| it.node));
        let of_servers = all
            .iter()
            .filter(|it| servers.len() > 1 && servers.contains(&it.node));
        let by_node = Vec::from_iter(of_servers.map(|it| Attempt {
            target: it.node,
            ..*it
        }));
        let mut keys = BTreeMap::new();
        let by_key = Vec::from_iter(all.iter().map(|it| {
            let next = keys.len();
            Attempt {
                target: *keys.entry(requests[it.request].1.key()).or_insert(next),
                ..*it
            }
        }));
        [(all, false), (by_node, false), (by_key, true)].iter().find_map(|(attempts, is_by_key)| {
            let request = |index: &usize| requests[attempts[*index].request];
            let lasted_ms = |part: &[usize]| (request(&part[part.len() - 1]).0.to.0 - request(&part[0]).0.to.0) / 1_000_000;
            let same_period = |one: &usize, next: &usize| attempts[*one].period == attempts[*next].period;
            let (ended, stuck) = split_at_faults(attempts);
            let shortest = SHORTEST_MS.max(2 * ended.iter().map(|it| lasted_ms(it)).max().unwrap_or_default());
            let part = stuck.iter()
                .flat_map(|it| it.chunk_by(same_period))
                .find(|it| it.len() >= MANY_FAILURES && attempts[it[0]].period > 0 && lasted_ms(it) >= shortest)?;
            let (_, last) = request(part.last()?);
            let source = match is_by_key {
                true => last.key()?.to_string(),
                false => node_of(last).to_owned(),
            };
            Some(format!(
                "after a fault, {} delivered nothing for {} although messages were waiting, and was not seen to \
                 recover by itself. Its last empty {} is in line {} of history.jsonl. Check whether delivery is stuck, \
                 or needs more time between faults",
                source,
                seconds(lasted_ms(part)),
                last.f(),
                last.line(),
            ))
        })
    }
}
