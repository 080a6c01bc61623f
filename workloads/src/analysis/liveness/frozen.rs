//! Finds keys on which the read step of a cas keeps returning the same response, although the key has changed.
//!
//! The system file allows that read to be stale. A read that only lags soon returns a newer value, however, and a
//! frozen one never does. The run does not wait for such keys, so it is inconclusive rather than invalid.

use std::collections::BTreeMap;

use checker::history::{Nanos, Operation};

use super::FEWEST_FAILURES;
use super::calm::Calm;
use super::evidence::{Reply, Request};
use super::series::{Attempt, MANY_FAILURES, split_series};
use crate::analysis::incident::node_of;

/// Returns the read steps as attempts on a key at a node. An attempt fails if it repeats a response that an
/// acknowledged write has since made outdated. It succeeds if the response is new, or the cas goes through.
fn read_steps<'a>(requests: &[(Request<'a>, Operation<'_>)], calm: &Calm<'a>) -> Vec<Attempt> {
    // The start and end of each key's acknowledged writes.
    let mut writes = BTreeMap::<_, Vec<(Nanos, Nanos)>>::new();
    // For each key and node: its target, the last response, and when that response was first received.
    let mut responses = BTreeMap::new();
    let mut attempts = Vec::new();
    for (index, (it, operation)) in requests.iter().enumerate() {
        if it.reply == Reply::Success && it.function.writes {
            writes.entry(it.key).or_default().push((it.from, it.to));
        }
        let has_given_up = it.function.name == "cas" && it.reply == Reply::Contended && !it.is_create;
        if !has_given_up && !it.is_swap() {
            continue;
        }
        let first = (responses.len(), None, it.to);
        let (target, response, since) = responses.entry((it.key, it.node)).or_insert(first);
        let is_repeated = has_given_up && *response == operation.error();
        if is_repeated {
            let last_write = (writes.get(&it.key).into_iter().flatten()).rfind(|(_, to)| *to < it.from);
            if last_write.is_none_or(|(from, _)| *from <= *since) || !calm.was_served_in_period(it) {
                continue;
            }
        } else {
            (*response, *since) = (operation.error(), it.to);
        }
        attempts.push(Attempt {
            request: index,
            target: *target,
            period: calm.faults_begun(it.to),
            node: it.node,
            error: it.error.filter(|_| is_repeated),
        });
    }
    attempts
}

/// Why the run is inconclusive, if a read step stayed outdated until the next fault or the end of the run.
///
/// A series of outdated reads counts if it is more than twice as long as any that ended by itself. If none ever ended
/// by itself, the store does not normally lag, and fewer reads suffice.
pub(super) fn frozen_reads<'a>(requests: &[(Request<'a>, Operation<'_>)], calm: &Calm<'a>) -> Option<String> {
    let attempts = read_steps(requests, calm);
    let (recovered, mut stuck) = split_series(&attempts);
    let lag = recovered.iter().map(Vec::len).max().unwrap_or_default();
    stuck.retain(|series| series.len() > 2 * lag && attempts[series[0]].period > 0);
    let count = stuck.iter().map(Vec::len).sum::<usize>();
    let needed = if lag == 0 {
        FEWEST_FAILURES as usize
    } else {
        MANY_FAILURES
    };
    let longest = stuck.iter().max_by_key(|series| series.len())?;
    let last = requests[attempts[*longest.last()?].request].1;
    let (key, node, error) = (last.key()?, node_of(last), last.error()?);
    (count >= needed && longest.len() > 1).then(|| {
        format!(
            "with no fault active, the read step of {count} cas requests repeated a value that had been overwritten, \
             and was not seen to catch up. One was a cas of {key} at {node}: {error}. Check whether that read is \
             served from a copy that is no longer updated"
        )
    })
}
