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

/// The identity of a request's key, if the request can show whether that key is served. Other functions may block by
/// design, and other errors may be about the key's value, such as one that has grown too large.
pub(crate) fn tracked_key(f: &str, key: &str, error: Option<&str>, is_definite: bool) -> Option<u64> {
    let is_outage = error.is_none_or(|error| match reply_status(error) {
        Some((status, _)) => status >= 500,
        None => !is_definite,
    });
    (is_outage && matches!(f, "get" | "set" | "cas" | "append" | "delete")).then(|| {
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
    /// The requests since the last failure of that outage.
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
                if self.failures.remove(&key) >= Some(FAILURES) {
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
