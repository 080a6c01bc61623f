//! Recognises the refusals of a node that does not own a key, in a sharded store whose system file does not mark them
//! as `elsewhere`.
//!
//! Such a refusal has an error that already occurred before the first fault. A replica that has lost its shard may
//! return the same error, so a refusal must also leave the key with its usual number of replicas.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use super::keys::hash;
use super::{Function, Reply, Request};

/// A replica count is usual if it was observed at least twice, and in at least one of every `USUAL_SHARE` observations.
/// While a shard moves, it may briefly have one replica more.
const USUAL_SHARE: u32 = 10;

/// A hash of `error` without the words that contain a digit, which may name a key, a node or a request. The status is
/// kept.
pub(crate) fn error_kind(error: &str) -> u64 {
    let words = error.split(|it: char| !it.is_alphanumeric() && it != '-');
    let words = words.filter(|word| !word.is_empty() && !word.contains(|it: char| it.is_ascii_digit()));
    let status = crate::system::reply_status(error).map(|(status, _)| status);
    hash((status, Vec::from_iter(words)))
}

/// What the requests in fault-free periods show about the owners of keys.
#[derive(Debug, Default)]
pub(super) struct Ownership<'a> {
    nodes: BTreeSet<usize>,
    /// The kinds of error that occurred before the first fault.
    usual_errors: HashSet<u64>,
    functions: BTreeMap<Function<'a>, Placements>,
}

/// Where the keys of one function are served.
#[derive(Debug, Default)]
struct Placements {
    keys: HashMap<u64, Placement>,
    /// A histogram of replica counts: `widths[n]` is how often `n` nodes were seen to serve one key side by side.
    widths: BTreeMap<usize, u32>,
}

#[derive(Debug, Default)]
struct Placement {
    /// The nodes that have ever served the key.
    servers: BTreeSet<usize>,
    /// The nodes that have served it in `period`, the latest first.
    recent: Vec<usize>,
    period: usize,
    /// The nodes that have refused it with a usual error, and not served it since.
    refusers: BTreeSet<usize>,
}

impl Placements {
    fn add_success(&mut self, key: u64, node: usize, period: usize) {
        let placement = self.keys.entry(key).or_default();
        if std::mem::replace(&mut placement.period, period) != period {
            placement.recent.clear();
        }
        // A change of node may be a handover. But the nodes that served the key between two successes at this node
        // have served it side by side with this one.
        if let Some(between) = placement.recent.iter().position(|it| *it == node) {
            placement.recent.remove(between);
            *self.widths.entry(between + 1).or_default() += 1;
        }
        placement.recent.insert(0, node);
        placement.servers.insert(node);
        placement.refusers.remove(&node);
    }

    /// The usual number of replicas of a key, if that is more than one.
    fn replicas(&self) -> Option<usize> {
        let least = (self.widths.values().sum::<u32>() / USUAL_SHARE).max(2);
        let widest = self.widths.range(2..).rfind(|(_, count)| **count >= least);
        widest.map(|(width, _)| *width)
    }
}

impl<'a> Ownership<'a> {
    /// Records a request of the fault-free period `period`. Returns whether it looks like the correct refusal of a node
    /// that does not own the key.
    pub(super) fn add(&mut self, request: &Request<'a>, period: usize) -> bool {
        self.nodes.insert(request.node);
        let error = request.error.filter(|_| request.reply == Reply::Failure);
        self.usual_errors.extend(error.filter(|_| period == 0));
        let Some(key) = request.key.filter(|_| !self.usual_errors.is_empty()) else {
            return false;
        };
        let placements = self.functions.entry(request.function).or_default();
        if request.reply == Reply::Success {
            placements.add_success(key, request.node, period);
        }
        if !error.is_some_and(|it| self.usual_errors.contains(&it)) {
            return false;
        }
        let replicas = placements.replicas();
        let placement = placements.keys.entry(key).or_default();
        placement.recent.retain(|it| *it != request.node);
        placement.refusers.insert(request.node);
        let remaining = self.nodes.len() - placement.refusers.len();
        !placement.servers.contains(&request.node) || replicas.is_none_or(|usual| remaining >= usual)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_kind_ignores_names_and_ids_but_not_the_status() {
        let kind = error_kind("503 n1 does not own k7 (request 1f3a-bead)");
        assert_eq!(kind, error_kind("503 n2 does not own k12 (request c0de-77)"));
        assert_ne!(kind, error_kind("500 n1 does not own k7 (request 1f3a-bead)"));
        assert_ne!(kind, error_kind("503 n1 has lost k7"));
    }
}
