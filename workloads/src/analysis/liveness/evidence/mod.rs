//! Tracks whether everything that worked before a fault works again after it. These conditions must hold after each
//! heal:
//!
//! 1. Each function that ever succeeded must succeed again at some node.
//! 2. Each node that ever served a read or redirected a client must respond again.
//! 3. A function that every node serves must succeed at each node again. A redirect suffices if (1) holds. The same goes
//!    for several nodes that served a function side by side before the first fault, while the others refuse it.
//! 4. No function may keep failing on some keys, while requests succeed on others. This also holds for each node by
//!    itself, except for the keys that the node redirects or does not seem to own.
//!
//! The runner updates this evidence during the load to decide what to wait for. The analysis rebuilds it from the
//! history.

mod keys;
mod ownership;

use std::collections::{BTreeMap, BTreeSet};

use checker::history::{Nanos, Value};

use crate::system::{ErrorCode, is_unavailable, is_unconfirmed_ack, reply_status};
pub(crate) use keys::{BASIC, OF_COLLECTIONS, blames_value, may_be_quota, tracked_key};
use keys::{FirstFailures, KeyViews, Redirects};
use ownership::Ownership;
pub(crate) use ownership::error_kind;

/// The functions that a workload may build from `get` and `cas`.
pub(crate) const COMPOSITE: [&str; 6] = ["acquire", "release", "inc", "dequeue", "txn", "transfer"];

/// How many correct responses without an effect (`Reply::Answer`) count as one success, if no request has failed. Some
/// functions legitimately never succeed again.
const FEW_ANSWERS: u32 = 3;
/// The number of responses without an effect that count as one success once a request has failed. It is higher than
/// `FEW_ANSWERS` because a node that cannot write may still report mismatches. For the same reason, each failure
/// subtracts two from the count of such responses.
const MANY_ANSWERS: u32 = 20;
/// Replaces [`MANY_ANSWERS`] for a cas that has failed at a node while it kept succeeding at the others. These answers
/// must be consecutive. Most requests may mismatch before they reach the broken write, so a smaller number of answers
/// would occur by chance.
const ANSWERS_IF_OUTPACED: u32 = 100;
/// A node that fails a function this many times before the first fault, and never succeeds, is assumed not to serve it.
const REFUSALS: u32 = 5;

/// The number of consecutive successes needed to conclude that a node serves a function, or of consecutive failures to
/// conclude that it does not.
const STEADY: u32 = 3;

/// A node's declines count as failures once it has declined a function this many times without a success, while the
/// other nodes have meanwhile completed that function this many times each, on average.
pub(super) const MANY_DECLINES: usize = 12;

/// The outcome of a request, classified by what it shows about whether the function works.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reply {
    Success,
    /// A correct response that changed nothing, such as a mismatch.
    Answer,
    /// A refusal of a user's own function that may be correct, as when a show is sold out.
    Decline,
    /// A cas failed in a way that other clients' writes can explain: it read another value ([`ErrorCode::GaveUp`]), or
    /// it probably lost a race. Many correct requests end like this, so it does not count against their key. It
    /// does count against the function, because no check would notice a node whose reads stay stale for ever.
    Contended,
    Redirect,
    Failure,
}

impl Reply {
    /// Classifies a request that ended with `error`. `may_decline` is true if the request is a user's own function and
    /// definitely failed.
    pub(crate) fn of_error(f: &str, error: &str, may_decline: bool) -> Self {
        match ErrorCode::of(error) {
            Some(ErrorCode::Elsewhere) => Self::Redirect,
            Some(ErrorCode::InVain | ErrorCode::Compacted) => Self::Answer,
            Some(ErrorCode::GaveUp) => Self::Contended,
            Some(ErrorCode::Lost | ErrorCode::Unmatched) => Self::Failure,
            None if is_unconfirmed_ack(f, error) => Self::Success,
            None if error == "mismatch" => Self::Answer,
            None if may_decline && !is_unavailable(error) => Self::Decline,
            None => Self::Failure,
        }
    }

    /// Whether a request that definitely failed with `error` may have lost a race with another client.
    pub(crate) fn may_be_conflict(f: &str, error: &str) -> bool {
        (f == "cas" || COMPOSITE.contains(&f))
            && matches!(reply_status(error), Some((200..300 | 409 | 412, _)))
    }

    /// Whether a definite failure with `error` may have come from the client without a request being sent, and so shows
    /// nothing about the node. This happens to a cas that expects its key to be absent: the client rejects it if the
    /// system has no way to create a key conditionally.
    pub(crate) fn may_be_unsent(f: &str, input: &Value, error: &str) -> bool {
        Request::is_create(f, input)
            && reply_status(error).is_none()
            && Self::of_error(f, error, false) == Self::Failure
    }
}

/// Identifies a function. Transactions that write and read-only transactions count as separate functions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Function<'a> {
    pub(crate) name: &'a str,
    pub(crate) writes: bool,
}

impl std::fmt::Display for Function<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match (self.name, self.writes) {
            ("txn", true) => f.write_str("writing txn"),
            ("txn", false) => f.write_str("read-only txn"),
            (name, _) => f.write_str(name),
        }
    }
}

/// A completed request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Request<'a> {
    pub(crate) node: usize,
    pub(crate) function: Function<'a>,
    /// The hash of the request's key, or `None` if the request is not tracked per key. See [`tracked_key`].
    pub(crate) key: Option<u64>,
    pub(crate) from: Nanos,
    pub(crate) to: Nanos,
    pub(crate) reply: Reply,
    /// The [`error_kind`] of the request's error.
    pub(crate) error: Option<u64>,
    /// See [`Reply::may_be_conflict`].
    pub(crate) may_be_conflict: bool,
    /// See [`Request::is_create`].
    pub(crate) is_create: bool,
}

impl Request<'_> {
    /// Whether a request is a cas that expects its key to be absent. Many stores have a separate operation for that.
    pub(crate) fn is_create(f: &str, input: &Value) -> bool {
        f == "cas" && matches!(input.as_list(), Some([Value::Nil, _]))
    }

    /// Whether this is a cas that has replaced an existing value.
    pub(super) fn is_swap(&self) -> bool {
        self.function.name == "cas" && self.reply == Reply::Success && !self.is_create
    }
}

/// Tracks whether one function is working or failing at one node since the last heal.
#[derive(Debug, Clone, Copy, Default)]
struct Streak {
    /// The start of the last request which showed that the function works.
    worked: Option<Nanos>,
    answers: u32,
    /// The number of failures since `worked`.
    failures: u32,
    /// Those of the `failures` that are not [`Reply::Contended`]. Only they suggest that the node does not serve the
    /// function.
    refusals: u32,
    /// See [`ANSWERS_IF_OUTPACED`].
    is_outpaced: bool,
    first_failed: Nanos,
    /// The latest start and the latest end of the failures. If requests overlap, these belong to different ones.
    last: (Nanos, Nanos),
}

impl Streak {
    fn add(&mut self, request: &Request<'_>, reply: Reply) {
        if self.worked > Some(request.from) {
            return;
        }
        match reply {
            Reply::Failure | Reply::Redirect | Reply::Contended => {
                if self.failures == 0 {
                    self.first_failed = request.to;
                }
                self.failures += 1;
                self.refusals += u32::from(reply != Reply::Contended);
                self.answers = self.answers.saturating_sub(2);
                self.last = (request.from.max(self.last.0), request.to);
            }
            Reply::Answer | Reply::Decline if self.answers + 1 < self.answers_needed() => {
                self.answers += 1;
            }
            Reply::Answer | Reply::Decline | Reply::Success => {
                *self = Self {
                    worked: Some(request.from),
                    ..Self::default()
                };
            }
        }
    }

    /// How many responses without an effect count as one success.
    fn answers_needed(&self) -> u32 {
        match self.failures {
            0 => FEW_ANSWERS,
            _ if self.is_outpaced => ANSWERS_IF_OUTPACED,
            _ => MANY_ANSWERS,
        }
    }

    /// Whether the function has worked, and was not failing at `checkpoint`.
    fn holds(&self, checkpoint: Nanos) -> bool {
        self.worked.is_some() && (self.failures == 0 || self.first_failed > checkpoint)
    }
}

/// What is known about one function at one node.
#[derive(Debug, Clone, Copy, Default)]
struct Pair {
    /// The last fault-free period in which the function succeeded at this node.
    period: Option<usize>,
    has_succeeded: bool,
    has_redirected: bool,
    /// The last fault-free period in which the node refused a key that it does not seem to own.
    refused_in: Option<usize>,
    /// When the function first succeeded at this node in `period`. Set only if it had been failing repeatedly until
    /// then.
    resumed: Option<Nanos>,
    /// The number of successes before the first fault. `has_failed_first` is whether any request failed or was
    /// redirected in that time.
    first_successes: u32,
    has_failed_first: bool,
    /// The number of declines, or of unsuccessful cas requests, since the last success. `successes_elsewhere` counts
    /// the successes at other nodes since the first of them.
    declines: usize,
    successes_elsewhere: usize,
    /// Tracks whether the node itself serves the function: a redirect counts as a failure.
    service: Streak,
    /// Tracks whether the node responds properly: a redirect counts as a success.
    response: Streak,
}

/// Identifies which of the conditions in the module documentation is not met.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    Function,
    Node,
    FunctionAtNode,
    Keys,
    KeysAtNode,
    /// Like `KeysAtNode`, where it is only inferred that the node owns the keys. This never makes a run invalid.
    KeysAtPresumedOwner,
}

impl Scope {
    pub(crate) fn is_of_keys(self) -> bool {
        matches!(self, Self::Keys | Self::KeysAtNode | Self::KeysAtPresumedOwner)
    }
}

/// A recovery condition that is not met. A successful request for `function` at `node` would meet it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Missing<'a> {
    pub(crate) scope: Scope,
    pub(crate) node: usize,
    pub(crate) function: Function<'a>,
    /// The failing key, if the condition is about keys. See [`tracked_key`].
    pub(crate) key: Option<u64>,
    /// The last heal, or the last time after it that the condition was met.
    pub(crate) since: Nanos,
    /// The number of failures after `since`. Zero if the function has not been tried.
    pub(crate) failures: u32,
    /// The latest start and the latest end of the failures. If requests overlap, these belong to different ones.
    pub(crate) last: (Nanos, Nanos),
}

impl Missing<'_> {
    /// Whether the problem affects only one node or some keys, rather than a function that works at no node.
    pub(crate) fn is_partial(&self) -> bool {
        self.scope != Scope::Function
    }

    /// Whether the problem is that some keys succeed at no node.
    pub(crate) fn is_of_keys_everywhere(&self) -> bool {
        self.scope == Scope::Keys
    }

    /// Describes the failing requests for a message, such as `cas` or `set of some keys`.
    pub(crate) fn requests(&self) -> String {
        let keys = if self.scope.is_of_keys() {
            " of some keys"
        } else {
            ""
        };
        format!("{}{keys}", self.function)
    }
}

/// What the requests of a run have shown so far. Nodes are identified by their index.
#[derive(Debug, Default)]
pub(crate) struct Evidence<'a> {
    pairs: BTreeMap<(Function<'a>, usize), Pair>,
    /// The index of the current fault-free period, or of the next one while a fault is active. Period 0 lasts until the
    /// first fault.
    period: usize,
    is_disturbed: bool,
    healed: Nanos,
    /// For each function, the largest number of nodes at which it succeeded within one fault-free period. Periods are
    /// not combined, because a different node may have been the leader in each.
    reach: BTreeMap<Function<'a>, usize>,
    /// The functions that some node did not serve before the first fault.
    restricted: BTreeSet<Function<'a>>,
    /// Per-key outcomes since the last heal, across all nodes.
    keys: KeyViews<'a>,
    /// Like `keys`, but separately for each node.
    node_keys: BTreeMap<usize, KeyViews<'a>>,
    /// The failures of reads (index 0) and writes (index 1) before the first fault. If they suggest that each node owns
    /// only some keys, `node_keys` ignores the refusals that `ownership` explains.
    first_failures: [FirstFailures; 2],
    ownership: Ownership<'a>,
    redirects: Redirects,
    /// The (node, function, key) triples whose last request failed since the last heal, before the node had served that
    /// function again. Such a failure does not show whether the node or the key was at fault.
    untested: BTreeSet<(usize, Function<'a>, u64)>,
    /// The keys on which a write has succeeded.
    written: BTreeSet<u64>,
    /// Whether any cas has replaced an existing value.
    has_swapped: bool,
}

impl<'a> Evidence<'a> {
    /// Notes that a fault starts.
    pub(crate) fn disturb(&mut self) {
        if std::mem::replace(&mut self.is_disturbed, true) {
            return;
        }
        self.keys.end_period(self.period == 0);
        self.node_keys.clear();
        self.untested.clear();
        self.first_failures.iter_mut().for_each(FirstFailures::end_period);
        self.redirects.end_period();
        let (mut counts, replaced) = (BTreeMap::new(), self.replaced());
        for (key @ (function, _), pair) in &mut self.pairs {
            if pair.period == Some(self.period) {
                *counts.entry(*function).or_default() += usize::from(!replaced.contains(key));
            } else if self.period == 0 && pair.service.refusals > 0 {
                self.restricted.insert(*function);
            }
            (pair.service, pair.response) = Default::default();
        }
        for (function, count) in counts {
            let reach = self.reach.entry(function).or_default();
            *reach = (*reach).max(count);
        }
        self.period += 1;
    }

    /// Returns the (function, node) pairs for which the node served the function in this fault-free period, but another
    /// node then seems to have taken over, as after a leader change. Either the function now fails repeatedly at the
    /// node, or it has not succeeded there since it began to succeed at another node where it had been failing.
    fn replaced(&self) -> Vec<(Function<'a>, usize)> {
        let current = || {
            self.pairs
                .iter()
                .filter(|(_, pair)| pair.period == Some(self.period))
        };
        let replaced = current().filter(|((function, node), pair)| {
            let mut others = current().filter(|(key, _)| key.0 == *function && key.1 != *node);
            pair.service.refusals >= STEADY || others.any(|(_, other)| other.resumed > pair.service.worked)
        });
        replaced.map(|(key, _)| *key).collect()
    }

    /// Notes that no fault is active at `at`.
    pub(crate) fn heal(&mut self, at: Nanos) {
        if std::mem::take(&mut self.is_disturbed) {
            self.healed = at;
        }
    }

    /// When the last fault was healed. `None` before the first fault, and while one is active.
    pub(crate) fn healed(&self) -> Option<Nanos> {
        (self.period > 0 && !self.is_disturbed).then_some(self.healed)
    }

    pub(crate) fn add(&mut self, request: &Request<'a>) {
        // Failures before the first fault show which nodes and keys the store does not serve. A lost race shows
        // neither. At any time, a store is right to refuse to create a key that exists.
        let exists = request.is_create && request.key.is_some_and(|key| self.written.contains(&key));
        if (self.period == 0 || exists) && request.reply == Reply::Failure && request.may_be_conflict {
            return self.add(&Request {
                reply: Reply::Contended,
                ..*request
            });
        }
        if request.reply == Reply::Success && request.function.writes {
            self.written.extend(request.key);
            self.has_swapped |= request.is_swap();
        }
        let is_mere_create = self.is_mere_create(request);
        let reply = self.weigh(request);
        let serves_any = (self.pairs.iter())
            .any(|((_, node), it)| *node == request.node && it.period == Some(self.period));
        let pair = self.pairs.entry((request.function, request.node)).or_default();
        pair.has_succeeded |= reply == Reply::Success;
        pair.has_redirected |= reply == Reply::Redirect;
        if self.is_disturbed || request.from < self.healed {
            return;
        }
        if reply == Reply::Success && pair.period.replace(self.period) != Some(self.period) {
            pair.resumed = (pair.service.refusals >= STEADY).then_some(request.to);
        }
        let kind = usize::from(request.function.writes);
        if self.period == 0 {
            pair.first_successes += u32::from(reply == Reply::Success);
            pair.has_failed_first |= matches!(reply, Reply::Failure | Reply::Redirect);
        }
        self.first_failures[kind].add(request, reply, self.period == 0);
        let node_works = pair.period == Some(self.period);
        if let Some(key) = request.key.filter(|_| self.period > 0) {
            let target = (request.node, request.function, key);
            match reply {
                Reply::Failure if !node_works => self.untested.insert(target),
                _ => self.untested.remove(&target),
            };
        }
        let anywhere = Request {
            reply: self.redirects.weigh(request),
            ..*request
        };
        // A node whose only shard is stuck never serves the function again, so its other functions must show that it
        // is up.
        let is_uniform = self.first_failures[kind].is_uniform();
        self.keys
            .add(Scope::Keys, &anywhere, node_works || is_uniform && serves_any);
        pair.service.add(request, reply);
        let as_response = |reply| match reply {
            Reply::Redirect => Reply::Success,
            reply => reply,
        };
        pair.response.add(
            request,
            if is_mere_create {
                Reply::Answer
            } else {
                as_response(reply)
            },
        );
        let is_not_owner = self.ownership.add(request, self.period);
        let (scope, reply) = match is_uniform {
            true => (Scope::KeysAtNode, as_response(request.reply)),
            false if is_not_owner => {
                pair.refused_in = Some(self.period);
                (Scope::KeysAtPresumedOwner, Reply::Success)
            }
            false => (Scope::KeysAtPresumedOwner, as_response(request.reply)),
        };
        let node_responds = node_works
            || pair.has_redirected && pair.response.worked.is_some()
            || pair.has_succeeded && pair.refused_in == Some(self.period);
        let keys = self.node_keys.entry(request.node).or_default();
        keys.add(scope, &Request { reply, ..*request }, node_responds);
    }

    /// Whether every node serves or redirects every key, for writes or else for reads.
    pub(super) fn is_uniform(&self, writes: bool) -> bool {
        self.first_failures[usize::from(writes)].is_uniform()
    }

    /// Whether `request` has created a key, in a load whose cas also replaces values. That does not show that the node
    /// can replace a value.
    fn is_mere_create(&self, request: &Request<'_>) -> bool {
        request.reply == Reply::Success && request.is_create && self.has_swapped
    }

    /// Returns the request's reply. A decline becomes a failure if this node has declined many times while other nodes
    /// succeeded.
    fn weigh(&mut self, request: &Request<'a>) -> Reply {
        let Request {
            function,
            node,
            reply,
            ..
        } = *request;
        let is_mere_create = self.is_mere_create(request);
        let (mut others, is_calm) = (0, !self.is_disturbed);
        for (_, pair) in
            (self.pairs.range_mut((function, 0)..=(function, usize::MAX))).filter(|((_, at), _)| *at != node)
        {
            others += 1;
            pair.successes_elsewhere += usize::from(is_calm && reply == Reply::Success && pair.declines > 0);
        }
        let pair = self.pairs.entry((function, node)).or_default();
        match reply {
            Reply::Success if !is_mere_create => (pair.declines, pair.successes_elsewhere) = (0, 0),
            Reply::Decline => pair.declines += usize::from(is_calm),
            _ => pair.declines += usize::from(is_calm && function.name == "cas"),
        }
        let is_alone =
            pair.declines >= MANY_DECLINES && pair.successes_elsewhere >= MANY_DECLINES * others.max(1);
        if reply == Reply::Failure && is_alone && function.name == "cas" {
            (pair.response.is_outpaced, pair.response.answers) = (true, 0);
        }
        if reply == Reply::Decline && is_alone {
            Reply::Failure
        } else {
            reply
        }
    }

    /// Whether the load should send more requests for the function `name` to `node`, to learn which nodes serve it.
    /// Always false once the first fault has started.
    pub(crate) fn is_untried(&self, node: usize, name: &str) -> bool {
        let pairs = || {
            self.pairs
                .iter()
                .filter(|((function, _), _)| function.name == name)
        };
        let is_refused =
            |pair: &Pair| pair.has_redirected || !pair.has_succeeded && pair.service.refusals >= REFUSALS;
        let mut here = pairs().filter(|((_, at), _)| *at == node).peekable();
        let has_refusal = pairs().any(|(_, pair)| is_refused(pair));
        let is_open = |pair: &Pair| match has_refusal {
            true => !pair.has_failed_first && pair.first_successes < STEADY,
            false => !pair.has_succeeded,
        };
        self.period == 0 && (here.peek().is_none() || here.any(|(_, pair)| is_open(pair)))
    }

    /// Returns the unmet conditions: whatever has not worked since the last heal, or was failing at `checkpoint` and
    /// has not worked since. Failures that began after `checkpoint` are ignored. Otherwise a flaky system, in which
    /// some function has always just failed, would never count as recovered.
    pub(crate) fn missing(&self, checkpoint: Nanos) -> Vec<Missing<'a>> {
        let Some(healed) = self.healed() else {
            return Vec::new();
        };
        let nodes = BTreeSet::from_iter(self.pairs.keys().map(|(_, node)| *node));
        let mut missing = Vec::new();
        let mut push = |scope, (function, node), streak: &Streak, worked: Option<Nanos>| {
            missing.push(Missing {
                scope,
                node,
                function,
                key: None,
                since: worked.unwrap_or(healed),
                failures: streak.failures,
                last: streak.last,
            });
        };
        for function in BTreeSet::from_iter(self.pairs.keys().map(|(function, _)| *function)) {
            let pairs = || self.pairs.range((function, 0)..=(function, usize::MAX));
            if !pairs().any(|(_, pair)| pair.service.holds(checkpoint)) {
                let worked = pairs().filter_map(|(_, pair)| pair.service.worked).max();
                for (key, pair) in pairs().filter(|(_, pair)| pair.has_succeeded) {
                    push(Scope::Function, *key, &pair.service, worked);
                }
            } else {
                let is_everywhere =
                    self.reach.get(&function) == Some(&nodes.len()) && !self.restricted.contains(&function);
                // `is_shared` covers a function that several nodes served side by side before the first fault. Each of
                // them must serve it again, unless an additional node has since begun to serve it, because that node
                // may have replaced one of them.
                let servers = || pairs().filter(|(_, pair)| pair.has_succeeded);
                let is_shared = servers().count() > 1
                    && servers().all(|(_, pair)| pair.first_successes >= STEADY && !pair.has_failed_first);
                let due = pairs().filter(|(_, pair)| is_everywhere || is_shared && pair.has_succeeded);
                for (key, pair) in due.filter(|(_, pair)| !pair.response.holds(checkpoint)) {
                    push(Scope::FunctionAtNode, *key, &pair.response, pair.response.worked);
                }
            }
        }
        for node in nodes {
            let pairs = || self.pairs.iter().filter(|((_, at), _)| *at == node);
            if !pairs().any(|(_, pair)| pair.response.holds(checkpoint)) {
                let worked = pairs().filter_map(|(_, pair)| pair.response.worked).max();
                // The node must again serve a read or redirect a request, as it did before. Writes that it once served
                // are not required, because a former leader may refuse them permanently.
                for (key, pair) in pairs() {
                    if pair.has_redirected || pair.has_succeeded && !key.0.writes {
                        push(Scope::Node, *key, &pair.response, worked);
                    }
                }
            }
        }
        missing.extend(self.missing_keys(checkpoint));
        missing
    }

    /// Returns the (node, function, key) triples that failed while the whole node was failing, and have not been tried
    /// since the node recovered.
    pub(crate) fn untested_keys(&self) -> impl Iterator<Item = (usize, Function<'a>, u64)> {
        let has_recovered = |(node, function, _): &(usize, Function<'a>, u64)| {
            self.pairs[&(*function, *node)].period == Some(self.period)
        };
        self.untested.iter().copied().filter(has_recovered)
    }

    /// Removes one of the [`Self::untested_keys`] of `node`, and returns its function and key.
    pub(crate) fn take_untested_key(&mut self, node: usize) -> Option<(Function<'a>, u64)> {
        let target @ (_, function, key) = self.untested_keys().find(|it| it.0 == node)?;
        self.untested.remove(&target);
        Some((function, key))
    }

    /// The part of [`Self::missing`] that is about keys.
    pub(crate) fn missing_keys(&self, checkpoint: Nanos) -> impl Iterator<Item = Missing<'a>> {
        let keys = std::iter::once(&self.keys).chain(self.node_keys.values());
        (keys.filter(|_| self.healed().is_some())).flat_map(move |keys| keys.missing(checkpoint))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Replays `story`, a list of events: `kill` starts a fault, `heal` ends it, and `0set+` is a set at node 0 that
    /// succeeds. In place of `+`, `-` is a failure, `*` a failure with another error, `=` a mismatch, `!` a decline,
    /// `~` a cas that gave up, `#` one that lost a race, and `>` a redirect. A letter after the symbol is a key.
    /// A final `0` makes the request a create.
    fn replay(story: &str) -> Evidence<'_> {
        let mut evidence = Evidence::default();
        for (at, word) in (0..).map(Nanos).zip(story.split_whitespace()) {
            match word {
                "kill" => evidence.disturb(),
                "heal" => evidence.heal(at),
                _ => evidence.add(&Request {
                    node: word[..1].parse().expect("a node"),
                    function: Function {
                        name: &word[1..4],
                        writes: &word[1..4] != "get",
                    },
                    key: word.as_bytes().get(5).copied().map(u64::from),
                    from: at,
                    to: at,
                    error: Some(word.as_bytes()[4].into()),
                    may_be_conflict: &word[4..5] == "#",
                    is_create: word.ends_with('0'),
                    reply: match &word[4..5] {
                        "+" => Reply::Success,
                        "=" => Reply::Answer,
                        "!" => Reply::Decline,
                        "~" => Reply::Contended,
                        ">" => Reply::Redirect,
                        _ => Reply::Failure,
                    },
                }),
            }
        }
        evidence
    }

    /// Returns the recovery conditions that are unmet after `story`, with `?` after those that no request has tested.
    fn missing(story: &str) -> String {
        let missing = replay(story).missing(Nanos(u64::MAX));
        let named = |it: &Missing<'_>| {
            let mark = if it.failures == 0 { "?" } else { "" };
            format!("{}{}{mark}", it.node, it.function)
        };
        Vec::from_iter(BTreeSet::from_iter(missing.iter().map(named))).join(" ")
    }

    #[test]
    fn function_that_every_node_served_is_due_at_each() {
        let after = |rest: &str| missing(&format!("0get+ 1get+ 0cas+ 1cas+ kill heal 0get+ 1get+ {rest}"));
        assert_eq!(after("0cas+ 1cas+"), "");
        assert_eq!(after("0cas+ 1cas-"), "1cas");
        assert_eq!(after("0cas+"), "1cas?");
        assert_eq!(after("0cas+ 1cas+ 1cas-"), "1cas");
        assert_eq!(after("0cas+ 1cas>"), "");
        assert_eq!(after("0cas> 1cas>"), "0cas 1cas");
    }

    #[test]
    fn followers_and_former_leaders_may_refuse_writes() {
        let start = "0get+ 1get+ 0set+ 1set- kill 1set+ heal 0get+ 1get+";
        assert_eq!(missing(&format!("{start} 0set- 1set+")), "");
        assert_eq!(missing(&format!("{start} 0set- 1set-")), "0set 1set");
        let split_brain = format!("{start} 0set+ 1set+ kill heal 0get+ 1get+ 0set- 1set+");
        assert_eq!(missing(&split_brain), "");
        assert_eq!(missing("0set+ 1set- kill heal 0set- 1set+"), "");
    }

    #[test]
    fn nodes_that_served_side_by_side_are_due_beside_a_follower() {
        let start = "0set+ 1set+ 2set- ".repeat(3);
        assert_eq!(missing(&format!("{start} kill heal 0set+ 1set- 2set-")), "1set");
        assert_eq!(missing(&format!("{start} kill heal 0set+ 1set+ 2set-")), "");
        assert_eq!(
            missing(&format!("{start} kill heal 0set+ 1set- 2set+")),
            "",
            "replaced"
        );
        assert_eq!(
            missing(&format!("1set- {start} kill heal 0set+ 1set-")),
            "",
            "leaders in turn"
        );
    }

    #[test]
    fn key_is_due_at_each_node_if_no_node_refused_a_request_before_the_first_fault() {
        let stuck = "kill heal 0set+a 1set+a 1set-b 0set+b 1set+a";
        assert_eq!(missing(&format!("0set+a 1set+a {stuck}")), "1set");
        assert_eq!(missing(&format!("0set+a 1set+a {stuck} 1set+b")), "");
        assert_eq!(missing(&format!("0set+a 1set+a 1set-b {stuck}")), "", "sharded");
        let deposed = "0set+a kill heal 0set+a 0set-b 0set+a 0set-a 0set-b 0set-a 0set-b 1set+a 1set+b";
        assert_eq!(missing(deposed), "");
    }

    #[test]
    fn keys_that_only_fail_are_due_until_they_succeed_or_are_replaced() {
        let after = |rest: &str| missing(&format!("0set+a 1set-a kill heal {rest} 0set+a"));
        assert_eq!(after("0set+a 0set-b 0set-b"), "0set");
        assert_eq!(after("0set+a 0set-b 0set-b 0set+b"), "");
        assert_eq!(after("0set+b 0set-b"), "0set", "it broke after a success");
        assert_eq!(
            after("0set+a 0set-b 0set-b 0set-c 0set+c"),
            "0set",
            "another key has recovered"
        );
        assert_eq!(after("0set+a 1set-b 1set-b"), "", "a follower");
        assert_eq!(
            after(&format!("0set+a 0set-b 0set-b {}", "0set+c ".repeat(100))),
            ""
        );
        let always = "0set+a 0set-b 0set-b 0set+a";
        assert_eq!(
            missing(&format!("{always} kill heal {always}")),
            "",
            "it never worked"
        );
    }

    #[test]
    fn key_refused_by_a_non_owner_before_the_first_fault_does_not_excuse_other_keys() {
        let start = "0set+a 0set+b 1set+d 1set-c 1set-c kill heal 0set+a 1set+d";
        let after = |rest: &str| missing(&format!("{start} {rest} 0set+a 1set+d"));
        assert_eq!(after("1set-b 0set-b"), "0set", "b worked before");
        assert_eq!(
            after("1set-e 0set-e"),
            "",
            "the store may reject c and e by design"
        );
        assert_eq!(after("0set+c 1set-e 0set-e"), "0set", "c works at its owner");
    }

    /// The unmet conditions after a fault in a store whose key `a` is on nodes 0 and 1, and `b` on nodes 1 and 2.
    fn in_sharded_store(rest: &str) -> Vec<(usize, Scope)> {
        let calm = "2set-a 0set+a 1set+a 0set-b 1set+b 2set+b ".repeat(3);
        let story = format!("{calm} kill heal 0set+a 1set+b 2set+b {rest} 0set+a 1set+b");
        let missing = replay(&story).missing(Nanos(u64::MAX));
        let mut conditions = Vec::from_iter(missing.iter().map(|it| (it.node, it.scope)));
        conditions.dedup();
        conditions
    }

    #[test]
    fn key_that_gets_a_new_error_at_one_node_of_a_sharded_store_is_due() {
        assert_eq!(in_sharded_store("1set*a"), [(1, Scope::KeysAtPresumedOwner)]);
        assert_eq!(in_sharded_store("1set*a 1set+a"), []);
        assert_eq!(in_sharded_store("0set*b 0set-b"), [], "it refuses as usual");
    }

    #[test]
    fn key_that_a_replica_refuses_is_due_until_another_node_takes_over() {
        assert_eq!(in_sharded_store("1set-a"), [(1, Scope::KeysAtPresumedOwner)]);
        assert_eq!(in_sharded_store("1set-a 2set+a 1set-a"), []);
    }

    #[test]
    fn keys_of_collections_are_tracked_unless_the_function_may_block() {
        let is_tracked = |f, key| tracked_key(f, false, key, Some("timeout"), false).is_some();
        assert!(is_tracked("add", "k") && is_tracked("read", "k"));
        assert!(!is_tracked("acquire", "k") && !is_tracked("read", ""));
    }

    #[test]
    fn cas_that_reads_another_value_counts_against_its_function_but_not_its_key() {
        let after = |rest: &str| missing(&format!("0cas+a kill heal {rest}"));
        assert_eq!(after("0cas+a 0cas-b 0cas-b 0cas+a"), "0cas");
        assert_eq!(after("0cas+a 0cas~b 0cas~b 0cas+a"), "");
        assert_eq!(after(&"0cas~a ".repeat(30)), "0cas");
    }

    #[test]
    fn lost_races_before_the_first_fault_do_not_excuse_a_node() {
        for lost in ["1cas~a ", "1cas#a "] {
            let story = format!("0cas+a 1cas+a {} kill heal 0cas+a 1cas-a", lost.repeat(5));
            assert_eq!(missing(&story), "1cas", "{story}");
            assert!(replay(&story).is_uniform(true), "{story}");
        }
    }

    #[test]
    fn mismatches_do_not_hide_a_cas_that_succeeds_only_at_other_nodes() {
        let round = format!("{}1cas- {}", "0cas+ ".repeat(12), "1cas= ".repeat(12));
        let story = format!("0cas+ 1cas+ kill heal {}", round.repeat(2));
        assert_eq!(missing(&story), "1cas");
        assert_eq!(missing(&(story + &"1cas= ".repeat(100))), "");
    }

    #[test]
    fn lost_races_on_different_keys_are_not_one_outage() {
        let most_failures = |symbol: &str| {
            let story = "0cas+a kill heal 0cas+a 0cas-b 0cas-b 0cas-c 0cas-c 0cas+a".replace('-', symbol);
            let evidence = replay(&story);
            evidence.missing_keys(Nanos(u64::MAX)).map(|it| it.failures).max()
        };
        assert_eq!(["-", "#"].map(most_failures), [Some(3), Some(2)]);
    }

    #[test]
    fn create_may_be_refused_only_on_a_key_that_was_written() {
        let after = |rest: &str| missing(&format!("0cas+a 0cas+b kill heal 0cas+a {rest} 0cas+a"));
        assert_eq!(after("0cas#b0 0cas#b0"), "");
        assert_eq!(after("0cas#c0 0cas#c0"), "0cas");
    }

    #[test]
    fn create_does_not_show_that_a_node_can_replace_a_value() {
        assert_eq!(missing("0cas+a 1cas+a kill heal 0cas+a 1cas-a 1cas+b0"), "1cas");
        assert_eq!(missing("0cas+a0 1cas+b0 kill heal 0cas+c0 1cas-d0 1cas+e0"), "");
    }

    #[test]
    fn function_is_due_on_a_key_that_another_function_still_writes() {
        let after =
            |first: &str, rest: &str| missing(&format!("{first} kill heal 0set+a 0cas+a {rest} 0set+a"));
        let stuck = "0set-b 0cas+b 0set-b 0cas+b";
        assert_eq!(after("0set+a", stuck), "0set");
        assert_eq!(after("0set+a", &format!("{stuck} 0set+b")), "");
        let always = format!("0set+a 0cas+a {stuck}");
        assert_eq!(after(&always, stuck), "", "it never worked");
        assert_eq!(after(&always, "0set-c 0set-c"), "0set", "no write of c works");
    }

    #[test]
    fn key_is_due_at_each_node_despite_a_stray_error_before_the_first_fault() {
        let calm = "0set+a 1set+a ".repeat(5);
        let after = |first: &str| {
            missing(&format!(
                "{calm} {first} kill heal 0set+a 1set+a 1set-b 0set+b 1set+a"
            ))
        };
        assert_eq!(after("1set-c 1set+c"), "1set");
        assert_eq!(after("1set-c"), "", "it may belong to another node");
        assert_eq!(after("1set-c 1set-c 1set-c 1set+c"), "", "too many");
    }

    #[test]
    fn key_is_due_at_each_node_of_a_flaky_store_unless_it_may_be_sharded() {
        let flaky = "0set-a 0set+a 1set+a 0set+b 1set-b 1set+b 0set-c 0set+c 1set+c";
        let after = |first: &str| missing(&format!("{first} kill heal 0set+a 1set+a 1set-b 0set+b 1set+a"));
        assert_eq!(after(flaky), "1set");
        assert_eq!(after(&format!("{flaky} 1set-d")), "1set");
        assert_eq!(after(&format!("0set-a kill heal {flaky}")), "1set", "seen later");
        assert_eq!(
            after(&format!("{flaky} 1set-d 0set-e 1set-f")),
            "",
            "many keys are refused"
        );
        let refused = "1set-d ".repeat(5);
        assert_eq!(
            after(&format!("{flaky} {refused}")),
            "",
            "one key is always refused"
        );
        assert_eq!(
            after(&format!("2set-d {flaky}")),
            "",
            "no key succeeded at every node"
        );
        let (before, moved) = ("0set+a 0set+b 0set+c 1set-a ", "1set+a 1set+b 1set+c ");
        assert_eq!(
            after(&(before.repeat(3) + &moved.repeat(3))),
            "",
            "a shard has moved"
        );
    }

    #[test]
    fn key_that_has_failed_longest_is_due_beside_an_outage() {
        let evidence = replay("0set+a kill heal 0set+a 0set-b 0set-b 0set-c 0set-c 0set+a");
        let keys = evidence.missing_keys(Nanos(u64::MAX)).filter_map(|it| it.key);
        assert_eq!(
            BTreeSet::from_iter(keys),
            BTreeSet::from([b'b', b'c'].map(u64::from))
        );
    }

    #[test]
    fn key_that_failed_with_its_node_is_untested_once_the_node_has_recovered() {
        let untested = |rest: &str| {
            replay(&format!("0set+a kill heal {rest}"))
                .untested_keys()
                .count()
        };
        assert_eq!(untested("0set-b 0set+a"), 1);
        assert_eq!(untested("0set-b"), 0, "the node is still failing");
        assert_eq!(untested("0set-b 0set+a 0set+b"), 0);
        assert_eq!(untested("0set-b 0set+a kill heal 0set+a"), 0);
        let mut evidence = replay("0set+a kill heal 0set-b 0set+a");
        assert_eq!(evidence.take_untested_key(1), None);
        assert_eq!(evidence.take_untested_key(0).map(|it| it.1), Some(b'b'.into()));
        assert_eq!(evidence.take_untested_key(0), None);
    }

    #[test]
    fn refusal_without_a_status_is_an_outage_unless_the_value_may_explain_it() {
        let is_tracked = |f, is_own| tracked_key(f, is_own, "k", Some("shard offline"), true).is_some();
        assert!(is_tracked("get", false) && is_tracked("cas", false));
        assert!(!is_tracked("append", false) && !is_tracked("set", true));
    }

    #[test]
    fn redirects_of_other_keys_do_not_hide_a_key_that_fails_at_a_node() {
        let after = |rest: &str| {
            missing(&format!(
                "0set+a 1set>a 1set+b kill heal 0set+a 1set>a {rest} 1set>a"
            ))
        };
        assert_eq!(after("1set-b 0set+b"), "1set");
        assert_eq!(after("1set-b 0set+b 1set>b"), "");
    }

    #[test]
    fn key_is_due_at_an_owner_that_now_serves_only_other_functions() {
        let story = "0set+a 1set>a 1get+b kill heal 1get+b 1set-b 0set+a";
        assert_eq!(missing(story), "1set");
    }

    #[test]
    fn key_that_every_node_redirects_is_due() {
        let after = |rest: &str| {
            missing(&format!(
                "0set+a 1set>a 1set+c kill heal 0set+a 1set+c {rest} 0set+a"
            ))
        };
        assert_eq!(after("0set>b 0set>b"), "");
        assert_eq!(after("0set>b 1set>b"), "1set");
        assert_eq!(after("0set>b 1set>b 0set+b"), "");
    }

    #[test]
    fn leader_that_hands_over_without_a_fault_may_refuse_writes() {
        let after = |calm: &str| missing(&format!("{calm} kill heal 0set+ 1set-"));
        assert_eq!(after("1set+ 0set- 0set- 0set- 0set+"), "");
        assert_eq!(after("1set+ 0set+ 1set- 1set- 1set-"), "");
        assert_eq!(
            after("1set+ 0set- 0set- 0set- 0set+ 1set+"),
            "1set",
            "both served"
        );
    }

    #[test]
    fn later_calm_period_shows_that_every_node_serves_a_function() {
        let story = "0cas+ 1cas= kill heal 0cas+ 1cas+ kill heal 0cas+ 1cas-";
        assert_eq!(missing(story), "1cas");
        assert_eq!(
            missing(&story.replace("heal 0cas+ 1cas+", "0cas+ 1cas+ heal")),
            ""
        );
    }

    #[test]
    fn node_that_redirected_must_respond_again() {
        assert_eq!(missing("0set+ 1set> kill heal 0set+ 1set-"), "1set");
        assert_eq!(missing("0set+ 1set> kill heal 0set+ 1set>"), "");
    }

    #[test]
    fn mismatches_stand_for_a_success_only_if_they_outweigh_the_failures() {
        let after = |rest: String| missing(&format!("0cas+ kill heal {rest}"));
        assert_eq!(after("0cas= ".repeat(3)), "");
        assert_eq!(after("0cas- 0cas= 0cas= ".repeat(100)), "0cas");
        assert_eq!(after("0cas- 0cas= 0cas= 0cas= 0cas= ".repeat(9)), "");
    }

    #[test]
    fn cas_on_a_missing_key_fails_at_a_node_only_if_the_node_replies() {
        let is_unsent =
            |old, error| Reply::may_be_unsent("cas", &Value::List(vec![old, Value::Int(2)]), error);
        assert!(is_unsent(Value::Nil, "the system cannot create a key"));
        assert!(!is_unsent(Value::Nil, "503 read-only") && !is_unsent(Value::Nil, "mismatch"));
        assert!(!is_unsent(Value::Int(1), "connection refused"));
    }

    #[test]
    fn own_function_may_be_declined_but_not_by_a_node_that_is_unavailable() {
        for error in ["409 sold out", "sold out"] {
            assert_eq!(Reply::of_error("book", error, true), Reply::Decline);
            assert_eq!(Reply::of_error("set", error, false), Reply::Failure);
        }
        for error in [
            "503 read-only",
            "429 later",
            "no rule matches: 404",
            "Connection refused (os error 111)",
            "ConnectionRefusedError",
        ] {
            assert_eq!(Reply::of_error("book", error, true), Reply::Failure, "{error}");
        }
    }

    #[test]
    fn node_that_declines_while_the_others_succeed_is_failing() {
        let after = |rest: &str| missing(&format!("0buy+ 1buy+ kill heal {}", rest.repeat(20)));
        assert_eq!(after("0buy+ 1buy! "), "1buy");
        assert_eq!(after("0buy! 1buy! "), "", "sold out");
        assert_eq!(after("0buy+ 0buy! 1buy! 1buy+ 1buy! "), "");
    }
}
