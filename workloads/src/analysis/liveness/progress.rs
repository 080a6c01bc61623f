//! Finds keys and nodes at which a transaction, a lock or a similar function stopped making progress after a fault.
//!
//! A correct store often aborts or delays such a request, so no single response shows an outage. When clients compete
//! for a key, however, one of them wins. This rule therefore counts every attempt that should have succeeded, even if
//! the store called it an abort or a mismatch. The load cannot retry these keys, so the run is inconclusive rather
//! than invalid.

use std::collections::{BTreeMap, BTreeSet};

use checker::history::{Nanos, Operation, Outcome, Value};

use super::accesses::{all_keys, is_transaction, keys_of};
use super::calm::Calm;
use super::evidence::{COMPOSITE, Reply, Request, blames_value};
use super::recorded::{is_empty_dequeue, requests};
use super::refusals::refusal;
use super::series::{Attempt, MANY_FAILURES, split_at_faults, split_series};
use super::{FEWEST_FAILURES, Healed};
use crate::analysis::incident::node_of;
use crate::record::notation::IS_WRITE;
use crate::system::{is_overdraft, is_rejection};

/// An outage of some keys is over once this many successes have followed it before the next fault.
const OVER_AFTER: usize = 2 * MANY_FAILURES;
/// Failures are not put down to a flaky store if it would produce them with a lower probability than this.
const UNLIKELY: f64 = 1e-3;

/// How an attempt ended. The two kinds of failure are counted separately, so that frequent conflicts do not hide a few
/// timeouts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ending {
    Success,
    /// An abort, a mismatch or a rejection, although no other write to its keys was in progress.
    Conflict,
    /// A timeout, or an error which says that the node is unavailable.
    Outage,
}

/// A write that succeeded, or that should have.
struct Write<'a> {
    /// The request, as if it had ended when it began. A request that hangs may end only during the next fault.
    start: Request<'a>,
    operation: Operation<'a>,
    ending: Ending,
    /// Whether it failed on a lock that may stay taken for ever. A flaky store leaves such locks too.
    is_orphaned: bool,
}

/// The writes of each key that may have taken effect, in the order of their starts. Each comes with the time by which
/// it and all earlier ones had ended.
struct Effects<'a>(BTreeMap<Value, Vec<(Operation<'a>, Nanos)>>);

impl<'a> Effects<'a> {
    fn of(requests: &[(Request<'a>, Operation<'a>)]) -> Self {
        let mut last_reads = BTreeMap::new();
        for (_, read) in requests
            .iter()
            .filter(|(it, _)| it.function.name == "read" && it.reply == Reply::Success)
        {
            last_reads.insert(read.key(), *read);
        }
        // A client never releases a lock after an indeterminate acquire, so a later read shows whether it got the lock.
        let had_no_effect = |write: Operation<'_>| match (write.outcome(), write.f()) {
            (Outcome::Info, "acquire") => last_reads
                .get(&write.key())
                .is_some_and(|it| it.output() != write.input()),
            (outcome, _) => outcome == Outcome::Fail,
        };
        let mut by_key = BTreeMap::<_, Vec<(_, Nanos)>>::new();
        for (request, write) in requests
            .iter()
            .filter(|(it, write)| it.function.writes && !had_no_effect(*write))
        {
            for key in keys_of(*write) {
                let writes = by_key.entry(key).or_default();
                writes.push((
                    *write,
                    writes.last().map_or(request.to, |(_, end)| request.to.max(*end)),
                ));
            }
        }
        Self(by_key)
    }

    fn begun_by(&self, key: &Value, at: Nanos) -> &[(Operation<'a>, Nanos)] {
        let writes = self.0.get(key).map_or(&[][..], Vec::as_slice);
        &writes[..writes.partition_point(|(it, _)| it.invoked_at() <= at)]
    }

    /// Whether no write to the keys of `operation` overlapped it.
    fn is_alone(&self, request: &Request<'_>, operation: Operation<'_>) -> bool {
        let is_idle = |key| {
            self.begun_by(key, request.to)
                .last()
                .is_none_or(|(_, end)| *end < request.from)
        };
        all_keys(operation).iter().all(is_idle)
    }

    /// Whether the lock was certainly free for as long as `acquire` lasted.
    fn is_free(&self, request: &Request<'_>, acquire: Operation<'_>) -> bool {
        let writes = self.begun_by(&acquire.key().unwrap_or_default(), request.to);
        let releases = writes
            .iter()
            .filter(|(it, _)| it.f() == "release" && it.outcome() == Outcome::Ok);
        self.is_alone(request, acquire) && 2 * releases.count() == writes.len()
    }
}

/// Returns the writes of the function `f` that succeeded, and those that began with no fault active and should have.
fn writes_of<'a>(
    f: &str,
    requests: &[(Request<'a>, Operation<'a>)],
    effects: &Effects<'_>,
    calm: &Calm<'a>,
) -> Vec<Write<'a>> {
    let requests = requests
        .iter()
        .filter(|(it, _)| it.function.name == f && it.function.writes);
    let answered = requests
        .clone()
        .filter(|(it, _)| it.reply != Reply::Failure && calm.period_of(it).is_some());
    let slowest = answered
        .map(|(it, _)| it.to.0 - it.from.0)
        .max()
        .unwrap_or_default();
    // A store that never says that a lock is taken may make the client wait for it instead.
    let may_wait = requests.clone().all(|(it, _)| it.reply != Reply::Answer);
    let ending = |it: &Request<'a>, operation: Operation<'_>| {
        let error = operation.error().unwrap_or_default();
        let is_free = || f != "acquire" || effects.is_free(it, operation);
        if it.reply == Reply::Success {
            Some(Ending::Success)
        } else if it.reply == Reply::Redirect || is_overdraft(error) || blames_value(error) {
            None
        } else if it.reply == Reply::Answer || operation.outcome() == Outcome::Fail && is_rejection(error) {
            (calm.period_of(it).is_some() && effects.is_alone(it, operation) && is_free())
                .then_some(Ending::Conflict)
        } else {
            // A fault does not explain the failure of a request that was already overdue when the fault began.
            let to = it.to.min(Nanos(it.from.0 + slowest));
            (calm.period_of(&Request { to, ..*it }).is_some() && (!may_wait || is_free()))
                .then_some(Ending::Outage)
        }
    };
    let write = |&(it, operation): &(Request<'a>, Operation<'a>)| {
        Some(Write {
            start: Request { to: it.from, ..it },
            operation,
            ending: ending(&it, operation)?,
            is_orphaned: it.reply != Reply::Success
                && (f == "release" || f == "acquire" && !effects.is_free(&it, operation)),
        })
    };
    requests.filter_map(write).collect()
}

impl Write<'_> {
    fn attempt(&self, request: usize, target: usize, calm: &Calm<'_>) -> Attempt {
        Attempt {
            request,
            target,
            period: calm.faults_begun(self.start.from),
            node: self.start.node,
            error: (self.ending != Ending::Success).then(|| self.start.error.unwrap_or_default()),
        }
    }
}

/// Returns the successes and the failures of one `kind`, as attempts on the `keys` of each write. With `is_per_node`, a
/// key recovers only at the node where it succeeds.
///
/// A failure counts only if another request has succeeded since the key's previous failure. An outage of the whole
/// store thus counts once.
fn by_key<'a>(
    writes: &[Write<'a>],
    kind: Ending,
    keys: fn(Operation<'_>) -> BTreeSet<Value>,
    is_per_node: bool,
    calm: &Calm<'a>,
) -> Vec<Attempt> {
    let (mut targets, mut attempts, mut just_failed) = (BTreeMap::new(), Vec::new(), BTreeSet::new());
    let mut ready = BTreeSet::new();
    for (index, write) in writes.iter().enumerate() {
        let place = (calm.period_of(&write.start), write.start.node);
        let is_serving = ready.contains(&place) && calm.was_served_after(&write.start);
        let may_not_own =
            is_per_node && write.start.reply != Reply::Answer && refusal(write.operation).is_some();
        if write.ending == Ending::Success {
            ready.insert(place);
            just_failed.clear();
        } else if write.ending != kind || may_not_own || !is_serving {
            continue;
        }
        for key in keys(write.operation) {
            let next = targets.len();
            let target = *targets
                .entry((key, is_per_node.then_some(write.start.node)))
                .or_insert(next);
            if write.ending == Ending::Success || just_failed.insert(target) {
                attempts.push(write.attempt(index, target, calm));
            }
        }
    }
    attempts
}

/// Returns the writes as attempts on their nodes. The first write of a key is left out, because a node that can only
/// create keys has not recovered.
fn by_node<'a>(writes: &[Write<'a>], calm: &Calm<'a>) -> Vec<Attempt> {
    let (mut written, mut attempts) = (BTreeSet::new(), Vec::new());
    for (index, write) in writes.iter().enumerate() {
        let (it, keys) = (&write.start, keys_of(write.operation));
        // Unless all nodes serve the function, this node may be a follower by now.
        let is_due = || calm.was_first_served_everywhere(it.function);
        let counts = match write.ending {
            Ending::Success => true,
            _ if calm.was_served_around(it) => true,
            Ending::Conflict => {
                is_due() && (it.reply == Reply::Answer || calm.was_served_anywhere_around(it))
            }
            // The node has served the function since the last fault, but has stopped while the others continue.
            Ending::Outage => {
                is_due()
                    && calm.was_served_in_period(it)
                    && !calm.was_served_after(it)
                    && calm.was_served_anywhere_around(it)
                    && refusal(write.operation).is_none()
            }
        };
        if counts && !written.is_disjoint(&keys) {
            attempts.push(write.attempt(index, it.node, calm));
        }
        if write.ending == Ending::Success {
            written.extend(keys);
        }
    }
    attempts
}

/// The series of failures in a list of attempts.
struct Stalls {
    /// The requests in the series that lasted until a fault or the end of the run. Each such series is more than twice
    /// as long as `usual`.
    requests: BTreeSet<usize>,
    /// The length of the longest series that ended by itself, or that preceded the first fault.
    usual: usize,
    /// Whether a series ended by itself after a fault, and the failures then ceased, as when a shard is slow to load.
    is_temporary: bool,
}

impl Stalls {
    fn of(attempts: &[Attempt]) -> Self {
        let (mut ended, mut stuck) = split_at_faults(attempts);
        let period = |index: &usize| attempts[*index].period;
        for series in &mut stuck {
            ended.push(
                series
                    .drain(..series.partition_point(|it| period(it) == 0))
                    .collect(),
            );
        }
        let requests_in = |shortest: usize| {
            let long = stuck
                .iter()
                .filter(|it| it.len() >= shortest.max(FEWEST_FAILURES as usize));
            BTreeSet::from_iter(long.flatten().map(|index| attempts[*index].request))
        };
        // A transaction with one stuck key fails on its other keys too, which does not make the store flaky.
        let explained = requests_in(0);
        for series in &mut ended {
            series.retain(|index| !explained.contains(&attempts[*index].request));
        }
        let has_ceased = |period: usize| {
            let until_fault = &attempts[..attempts.partition_point(|it| it.period <= period)];
            period > 0
                && until_fault
                    .iter()
                    .rev()
                    .take(OVER_AFTER)
                    .all(|it| it.error.is_none())
        };
        let usual = ended.iter().map(Vec::len).max().unwrap_or_default();
        Self {
            requests: requests_in(2 * usual + 1),
            usual,
            is_temporary: ended
                .iter()
                .any(|it| it.len() >= FEWEST_FAILURES as usize && has_ceased(period(&it[0]))),
        }
    }
}

/// Returns the requests that failed, if there are many and no key ever recovered from one. This finds stuck keys that
/// the load replaces before they have a long series of failures.
///
/// With `are_mismatches`, a few failures suffice, because a flaky store does not claim that an idle key has changed.
fn scattered(attempts: &[Attempt], are_mismatches: bool) -> Option<BTreeSet<usize>> {
    let (successes, failures): (Vec<&Attempt>, Vec<_>) = attempts.iter().partition(|it| it.error.is_none());
    let requests = BTreeSet::from_iter(failures.iter().map(|it| it.request));
    // In a flaky store, a failure is the last use of its key before a fault about as often as a success is.
    let last_uses = BTreeSet::from_iter(successes.iter().map(|it| (it.target, it.period))).len();
    let chance = (last_uses as f64 / successes.len() as f64).powf(requests.len() as f64);
    let is_new = failures.iter().all(|it| it.period > 0);
    let are_enough = match are_mismatches {
        true => requests.len() >= FEWEST_FAILURES as usize,
        false => requests.len() >= MANY_FAILURES && chance < UNLIKELY,
    };
    (are_enough && is_new && split_series(attempts).0.is_empty()).then_some(requests)
}

/// Returns the indices of the releases that were told, after a fault, that their client does not own the lock. The load
/// releases only the locks that it has acquired, and does not repeat such a release.
fn disowned(writes: &[Write<'_>], calm: &Calm<'_>) -> Option<BTreeSet<usize>> {
    let refused = BTreeSet::from_iter((0..writes.len()).filter(|index| {
        let it = &writes[*index].start;
        it.function.name == "release" && it.reply == Reply::Answer && calm.faults_begun(it.from) > 0
    }));
    (!refused.is_empty()).then_some(refused)
}

/// Returns the indices of the `writes` that show a lack of progress, and where, such as `on some keys`.
fn stalled<'a>(writes: &[Write<'a>], calm: &Calm<'a>) -> Option<(BTreeSet<usize>, &'static str)> {
    let has_one_key = !is_transaction(writes.first()?.operation);
    for (kind, is_per_node) in [false, true]
        .into_iter()
        .flat_map(|it| [(Ending::Conflict, it), (Ending::Outage, it)])
    {
        // A stuck key may or may not block the transactions that only read it.
        for keys in [keys_of, all_keys]
            .into_iter()
            .take(if has_one_key { 1 } else { 2 })
        {
            let mut attempts = by_key(writes, kind, keys, is_per_node, calm);
            let stalls = Stalls::of(&attempts);
            let needed = match has_one_key && (!is_per_node || kind == Ending::Conflict) && stalls.usual == 0
            {
                true => FEWEST_FAILURES as usize,
                false => MANY_FAILURES,
            };
            if stalls.requests.len() >= needed && !(kind == Ending::Outage && stalls.is_temporary) {
                return Some((stalls.requests, "on some keys"));
            }
            attempts.retain(|it| !writes[it.request].is_orphaned);
            let is_answered =
                |it: &Attempt| it.error.is_none() || writes[it.request].start.reply == Reply::Answer;
            if let Some(requests) = scattered(&attempts, has_one_key && attempts.iter().all(is_answered)) {
                return Some((requests, "on some keys"));
            }
        }
    }
    let requests = Stalls::of(&by_node(writes, calm)).requests;
    (requests.len() >= MANY_FAILURES)
        .then_some((requests, "at a node"))
        .or_else(|| Some((disowned(writes, calm)?, "on some locks")))
}

impl Healed<'_> {
    /// Why the run is inconclusive, if a [`COMPOSITE`] function stopped succeeding on some keys or at a node.
    pub(super) fn lack_of_progress(&self) -> Option<String> {
        self.history.operations().find(|it| COMPOSITE.contains(&it.f()))?;
        let mut requests = requests(self.history);
        requests.retain(|(_, it)| it.said(IS_WRITE).is_none() && !is_empty_dequeue(*it));
        let calm = Calm::new(self.history, &requests);
        requests.sort_by_key(|(it, _)| it.from);
        let effects = Effects::of(&requests);
        COMPOSITE.into_iter().find_map(|f| {
            let writes = writes_of(f, &requests, &effects, &calm);
            let (failures, place) = stalled(&writes, &calm)?;
            let last = writes[*failures.last()?].operation;
            Some(format!(
                "after a fault, {f} stopped succeeding {place}, and was not seen to recover by itself. Other \
                 clients' writes do not seem to explain {} of the failures. The last one, at {}, is in line {} of \
                 history.jsonl: {}. Check whether the store is stuck, or needs more time between faults",
                failures.len(),
                node_of(last),
                last.line(),
                last.error().unwrap_or("no response"),
            ))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// In `story`, a lowercase letter is a success on that key, an uppercase letter is a failure, and `|` is a fault.
    fn attempts(story: &str) -> Vec<Attempt> {
        let letters = story
            .split('|')
            .enumerate()
            .flat_map(|(period, part)| part.bytes().map(move |it| (period, it)));
        let attempt = |(request, (period, letter)): (usize, (usize, u8))| Attempt {
            request,
            target: letter.to_ascii_lowercase().into(),
            period,
            node: 0,
            error: letter.is_ascii_uppercase().then_some(1),
        };
        letters.enumerate().map(attempt).collect()
    }

    #[test]
    fn single_failures_count_only_if_keys_are_reused_and_none_recovers() {
        let is_suspicious = |story| scattered(&attempts(story), false).is_some();
        assert!(is_suspicious("zz|ABCDEFGHIJKLzzz"));
        assert!(!is_suspicious("zz|ABCDEFGHIJKLzzza"));
        assert!(!is_suspicious("vw|ABCDEFGHIJKLxyz"));
    }

    #[test]
    fn stray_failure_after_the_next_fault_does_not_excuse_a_stuck_key() {
        assert_eq!(Stalls::of(&attempts("a|AAAAA|Aa")).requests.len(), 5);
        assert_eq!(
            Stalls::of(&attempts("a|AAAAA|AAAa")).requests.len(),
            0,
            "it is slow to recover"
        );
    }
}
