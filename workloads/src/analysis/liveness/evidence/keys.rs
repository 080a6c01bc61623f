//! Tracks the keys that have only failed since the last heal, at nodes that serve other keys. A lost shard or a corrupt
//! file looks like that, and the successes on other keys would hide it.

use std::collections::{HashMap, HashSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use checker::history::Nanos;

use super::{Missing, Reply, Request, Scope};
use crate::system::reply_status;

/// A key is failing after this many failures without a success.
const FAILURES: u32 = 2;
/// The failing keys count as replaced once this many requests have gone to other keys.
const REPLACED_AFTER: u32 = 100;

/// Statuses that may be about the key's value, such as one that has grown too large.
const OF_A_VALUE: [u16; 5] = [400, 413, 414, 422, 431];

/// The identity of a request's key, if the request can show whether that key is served. Most built-in functions and any
/// of a user's own may block by design, or be refused because of the key's state.
pub(crate) fn tracked_key(
    f: &str,
    is_own: bool,
    key: &str,
    error: Option<&str>,
    is_definite: bool,
) -> Option<u64> {
    let is_outage = error.is_none_or(|error| match reply_status(error) {
        Some((status, _)) => status >= 500 || !is_own && !OF_A_VALUE.contains(&status),
        None => !is_definite && !is_own,
    });
    (is_outage && (is_own || matches!(f, "get" | "set" | "cas" | "append" | "delete"))).then(|| {
        let mut hasher = DefaultHasher::new();
        key.hash(&mut hasher);
        hasher.finish()
    })
}

/// The reads or the writes of one period without faults.
#[derive(Debug, Default)]
pub(super) struct Keys<'a> {
    served: HashSet<u64>,
    failures: HashMap<u64, u32>,
    /// The time for which some keys have been failing without any of them recovering.
    outage: Option<Missing<'a>>,
    /// The number of requests to other keys since the last failure in `outage`.
    others: u32,
}

impl<'a> Keys<'a> {
    /// `node_works` says whether the request's node has served its function since the last heal.
    pub(super) fn add(&mut self, request: &Request<'a>, node_works: bool) {
        let Some(key) = request.key else { return };
        self.others += 1;
        match request.reply {
            Reply::Success => {
                self.served.insert(key);
                // The store is flaky or recovering. Some keys of a flaky store fail every time by chance.
                if self.failures.remove(&key).is_some() {
                    self.outage = None;
                }
            }
            Reply::Failure if node_works && !self.served.contains(&key) => {
                let failures = self.failures.entry(key).or_default();
                *failures += 1;
                if *failures >= FAILURES {
                    self.others = 0;
                    self.outage = Some(Missing {
                        scope: Scope::Keys,
                        node: request.node,
                        function: request.function,
                        since: self.outage.map_or(request.to, |it| it.since),
                        failures: self.outage.map_or(FAILURES, |it| it.failures + 1),
                        last: (request.from, request.to),
                    });
                }
            }
            _ => {}
        }
        self.outage.take_if(|_| self.others > REPLACED_AFTER);
    }

    /// The outage, if it had begun at `checkpoint`.
    pub(super) fn missing(&self, checkpoint: Nanos) -> Option<Missing<'a>> {
        self.outage.filter(|it| it.since <= checkpoint)
    }
}
