//! Tracks the keys whose requests keep failing after a fault is healed, at nodes that serve other keys. This is the
//! symptom of a lost shard, a corrupt file or a lock that is never released. Without per-key tracking, the successes on
//! other keys would hide these failures.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use checker::history::Nanos;

use super::{Missing, REFUSALS, Reply, Request, Scope, is_unavailable};
use crate::system::{is_elsewhere, reply_status};

/// A key on which no request has succeeded in the current fault-free period counts as part of an outage after this many
/// failures.
const FAILURES: u32 = 2;
/// A failing key is forgotten once this many requests have followed its last failure, because the load has presumably
/// moved on to other keys.
const REPLACED_AFTER: u32 = 100;

/// Keys must have succeeded at every node at least this many times to show that a flaky store is not sharded.
const SHARED_KEYS: usize = 3;

/// The functions of the key-value workloads, which can retry a failing key.
pub(crate) const BASIC: [&str; 5] = ["get", "set", "cas", "append", "delete"];
/// The functions of sets, counters, queues and logs that do not wait for another client.
pub(crate) const OF_COLLECTIONS: [&str; 6] = ["add", "inc", "read", "enqueue", "publish", "send"];

/// Whether `error` has a status that blames the key's value (one that is too large, for example). Such an error does not
/// indicate an outage.
pub(crate) fn blames_value(error: &str) -> bool {
    matches!(reply_status(error), Some((413 | 414 | 422 | 431, _)))
}

/// Whether `error` is one that a correct store may return for good when a quota is used up.
pub(crate) fn may_be_quota(error: &str) -> bool {
    matches!(reply_status(error), Some((429 | 507, _))) || error.to_lowercase().contains("quota")
}

/// Returns a hash of `key`, or `None` if the outcome of this request does not show whether the key is available.
/// `is_own` is true if `f` is a function of a user's own workload, and `is_definite` if the request's outcome is known.
///
/// A request shows nothing if it may block by design or be refused because of the key's state. That excludes the
/// built-in functions other than [`BASIC`] and [`OF_COLLECTIONS`], and the refusals of a user's own functions. For
/// `append` and [`OF_COLLECTIONS`], a refusal with status 400 or without a status does not count either, because the
/// value may have grown too large.
pub(crate) fn tracked_key(
    f: &str,
    is_own: bool,
    key: &str,
    error: Option<&str>,
    is_definite: bool,
) -> Option<u64> {
    let works_in_any_state = !is_own && f != "append" && BASIC.contains(&f);
    let is_outage = error.is_none_or(|error| match reply_status(error) {
        _ if is_elsewhere(error) => true,
        _ if may_be_quota(error) => false,
        Some(_) if is_own => is_unavailable(error),
        Some((400, _)) => works_in_any_state,
        Some(_) => !blames_value(error),
        None => !is_definite || works_in_any_state,
    });
    let is_tracked = is_own || BASIC.contains(&f) || OF_COLLECTIONS.contains(&f) && !key.is_empty();
    (is_outage && is_tracked).then(|| hash(key))
}

pub(super) fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// The failures of either the reads or the writes before the first fault. They show whether each node may own only some
/// of the keys.
#[derive(Debug, Default)]
pub(super) struct FirstFailures {
    requests: u32,
    failures: u32,
    /// Whether a request failed in a way that is not tracked by key.
    has_refusal: bool,
    /// The number of failures of each (key, node) pair that failed then, and has not succeeded since.
    unrecovered: BTreeMap<(u64, usize), u32>,
    /// The hashes of the functions that failed then. Other functions may work everywhere although these are sharded.
    failed: HashSet<u64>,
    spread: Spread,
}

impl FirstFailures {
    /// Records a request. `is_first` is true before the first fault.
    pub(super) fn add(&mut self, request: &Request<'_>, reply: Reply, is_first: bool) {
        self.requests += u32::from(is_first);
        self.spread.nodes.insert(request.node);
        match (reply, request.key) {
            (Reply::Success, Some(key)) if self.failed.contains(&hash(request.function.name)) => {
                self.unrecovered.remove(&(key, request.node));
                self.spread.add(key, request.node);
            }
            (Reply::Failure, Some(key)) if is_first => {
                self.failures += 1;
                self.failed.insert(hash(request.function.name));
                *self.unrecovered.entry((key, request.node)).or_default() += 1;
            }
            (Reply::Redirect, Some(key)) => _ = self.unrecovered.remove(&(key, request.node)),
            (Reply::Failure, _) => self.has_refusal |= is_first,
            _ => {}
        }
    }

    /// Whether every node serves or redirects every key. A few stray errors are allowed, if those keys later worked at those nodes.
    /// So are many, if they are scattered.
    pub(super) fn is_uniform(&self) -> bool {
        let has_few_failures = self.unrecovered.is_empty() && 10 * self.failures <= self.requests;
        !self.has_refusal && (has_few_failures || self.are_scattered())
    }

    /// Whether the failures look random, and not like a node refusing keys that it does not own. That requires that the
    /// nodes serve most keys side by side, and that no node kept refusing a key.
    fn are_scattered(&self) -> bool {
        self.spread.shared >= SHARED_KEYS.max(2 * self.unrecovered.len())
            && 2 * self.spread.moves >= self.spread.stays
            && self.unrecovered.values().all(|failures| *failures < REFUSALS)
    }

    pub(super) fn end_period(&mut self) {
        self.spread.servers.clear();
    }
}

/// How the successes on each key are spread over the nodes. Successes are compared only within one fault-free period,
/// because a fault may give a key a new owner.
#[derive(Debug, Default)]
struct Spread {
    /// Every node that has received a request.
    nodes: BTreeSet<usize>,
    /// For each key, the nodes at which it has succeeded in this period, and the latest of them.
    servers: HashMap<u64, (BTreeSet<usize>, usize)>,
    /// How often a key has succeeded at every node within one period.
    shared: usize,
    /// How often a key succeeded at another node than the time before, and how often at the same node. A key that has
    /// one owner at a time rarely moves.
    moves: u64,
    stays: u64,
}

impl Spread {
    fn add(&mut self, key: u64, node: usize) {
        let (servers, latest) = self.servers.entry(key).or_default();
        if !servers.is_empty() {
            self.moves += u64::from(*latest != node);
            self.stays += u64::from(*latest == node);
        }
        *latest = node;
        let is_new = servers.insert(node);
        self.shared += usize::from(is_new && servers.len() == self.nodes.len().max(2));
    }
}

/// Detects keys for which every node redirects the client to another one.
#[derive(Debug, Default)]
pub(super) struct Redirects {
    /// Every node that has received a request.
    nodes: BTreeSet<usize>,
    /// For each function and key, the nodes that have redirected it since its last success in this period.
    by_key: HashMap<u64, BTreeSet<usize>>,
}

impl Redirects {
    /// Records a request, and returns its reply. A redirect becomes a failure once every node has redirected the key.
    pub(super) fn weigh(&mut self, request: &Request<'_>) -> Reply {
        self.nodes.insert(request.node);
        let Some(key) = request.key.map(|key| hash((key, request.function.name))) else {
            return request.reply;
        };
        match request.reply {
            Reply::Redirect => {
                let nodes = self.by_key.entry(key).or_default();
                nodes.insert(request.node);
                if *nodes == self.nodes {
                    return Reply::Failure;
                }
            }
            Reply::Failure => {}
            Reply::Success | Reply::Answer | Reply::Decline | Reply::Contended => {
                self.by_key.remove(&key);
            }
        }
        request.reply
    }

    pub(super) fn end_period(&mut self) {
        self.by_key.clear();
    }
}

/// Per-key outcomes in the current fault-free period, in two views. In the first view, any write that succeeds shows
/// that the key can be written, and likewise for reads. In the second, each function must succeed by itself, so that a
/// working `cas` does not hide a failing `set`.
#[derive(Debug, Default)]
pub(super) struct KeyViews<'a> {
    /// Indexed by view, and then by whether the requests write.
    views: [[Keys<'a>; 2]; 2],
}

impl<'a> KeyViews<'a> {
    /// Records a request. See [`Keys::add`].
    pub(super) fn add(&mut self, scope: Scope, request: &Request<'a>, node_works: bool) {
        let Some(key) = request.key else { return };
        let keys = [key, hash((key, request.function.name))];
        for (view, key) in self.views.iter_mut().zip(keys) {
            view[usize::from(request.function.writes)].add(scope, key, request, node_works);
        }
    }

    /// Forgets the failures of the period that has ended. `is_first` is true for the period before the first fault.
    pub(super) fn end_period(&mut self, is_first: bool) {
        for keys in self.views.iter_mut().flatten() {
            keys.end_period(is_first);
        }
    }

    /// Returns the series of failures that had begun by `checkpoint`. See [`Keys::missing`].
    pub(super) fn missing(&self, checkpoint: Nanos) -> impl Iterator<Item = Missing<'a>> {
        (self.views.iter().flatten()).flat_map(move |keys| keys.missing(checkpoint))
    }
}

/// Per-key outcomes of either the reads or the writes, at one node or across all nodes. All fields except `has_worked`
/// and `never_worked` describe the current fault-free period.
#[derive(Debug, Default)]
struct Keys<'a> {
    requests: u32,
    last_success: Nanos,
    served: HashSet<u64>,
    /// The number of failures of each key that has not succeeded in this period.
    failures: HashMap<u64, u32>,
    /// The current outage: a span in which keys that never succeeded keep failing, and none of them recovers. It
    /// continues when the load moves from one failing key to another.
    outage: Option<Failing<'a>>,
    /// The keys whose last request failed, except those that the load no longer uses (see `REPLACED_AFTER`).
    failing: BTreeMap<u64, Failing<'a>>,
    /// The keys that have succeeded in any fault-free period.
    has_worked: HashSet<u64>,
    /// The keys that kept failing before the first fault, and have not succeeded since. While there are any, the store
    /// may reject some keys by design, so only the keys in `has_worked` are required to work.
    never_worked: HashSet<u64>,
}

/// A series of failures with no success in between.
#[derive(Debug, Clone, Copy)]
struct Failing<'a> {
    missing: Missing<'a>,
    /// The value of `Keys::requests` at the last failure.
    number: u32,
}

impl<'a> Keys<'a> {
    /// Records a request. Its failure counts only if `node_works`, which means that the node has been seen to work
    /// since the last heal.
    fn add(&mut self, scope: Scope, key: u64, request: &Request<'a>, node_works: bool) {
        self.requests += 1;
        let number = self.requests;
        let extended = |before: Option<Failing<'a>>, first: u32| Failing {
            number,
            missing: Missing {
                scope,
                node: request.node,
                function: request.function,
                key: request.key,
                since: before.map_or(request.from, |it| it.missing.since),
                failures: before.map_or(first, |it| it.missing.failures + 1),
                last: (request.from, request.to),
            },
        };
        match request.reply {
            Reply::Success => {
                self.last_success = request.to;
                self.served.insert(key);
                self.has_worked.insert(key);
                self.never_worked.remove(&key);
                self.failing.remove(&key);
                // If this key had only failed until now, the system is flaky or recovering, so end the outage. Other
                // keys that have failed every time do not prolong it: in a flaky system, some do so purely by chance.
                if self.failures.remove(&key).is_some() {
                    self.outage = None;
                }
            }
            Reply::Failure if node_works && self.must_work(key) => {
                self.failing
                    .insert(key, extended(self.failing.get(&key).copied(), 1));
                // Clients lose races on many short-lived keys, so conflicts count only if they persist on one key.
                if !self.served.contains(&key) && !request.may_be_conflict {
                    let failures = self.failures.entry(key).or_default();
                    *failures += 1;
                    if *failures >= FAILURES {
                        self.outage = Some(extended(self.outage, FAILURES));
                    }
                }
            }
            _ => {}
        }
        let is_current = |it: &Failing<'_>| number - it.number <= REPLACED_AFTER;
        self.outage = self.outage.filter(is_current);
        self.failing.retain(|_, it| is_current(it));
    }

    fn must_work(&self, key: u64) -> bool {
        self.never_worked.is_empty() || self.has_worked.contains(&key)
    }

    fn end_period(&mut self, is_first: bool) {
        let ended = std::mem::take(self);
        (self.has_worked, self.never_worked) = (ended.has_worked, ended.never_worked);
        if is_first {
            let failed = ended.failures.into_iter().filter(|(_, count)| *count >= FAILURES);
            self.never_worked.extend(failed.map(|(key, _)| key));
        }
    }

    /// Returns the outage and the key that has been failing longest, if they had begun by `checkpoint`. The load
    /// retries both, because the outage ends when any key recovers. A series counts only if a request on
    /// another key succeeded after the series' midpoint in time. Otherwise the failures may not be specific to these
    /// keys: a node that has lost its leadership, for example, fails on every key.
    fn missing(&self, checkpoint: Nanos) -> impl Iterator<Item = Missing<'a>> + use<'a> {
        let is_due = |it: &Missing<'_>| {
            it.since <= checkpoint && self.last_success.0 > it.since.0.midpoint(it.last.0.0)
        };
        let keys = self.failing.values().map(|it| it.missing).filter(is_due);
        let outage = self.outage.map(|it| it.missing).filter(is_due);
        outage.into_iter().chain(keys.min_by_key(|it| it.since))
    }
}
