//! The final reads: every key through every node, after all faults are healed.

use std::collections::{HashSet, VecDeque};
use std::time::Duration;

use checker::history::{Nanos, Value};

use super::{Context, Generator, Invocation, Next, at_once};
use crate::system::{ErrorCode, Outcome, is_elsewhere};

/// How long a worker waits before it checks again for reads to retry, in nanoseconds.
const AGAIN_NS: u64 = 20_000_000;
/// Backoff after a failed read, in nanoseconds. Without it, a dead node would fill the history with a thousand failed
/// reads a second.
const LEFT_ALONE_NS: u64 = 200_000_000;

/// Reads everything through every node, retrying each read for as long as the node makes progress. A node that
/// redirects its clients gets only the reads that no other node has served yet.
///
/// This detects lost writes that no read during the load happened to observe.
#[derive(Debug)]
pub struct FinalReads {
    /// Per node, the reads that remain.
    left: Vec<VecDeque<Invocation>>,
    /// Per node, the number of reads in flight.
    open: Vec<usize>,
    /// Per node, when its backoff ends.
    from: Vec<Nanos>,
    /// Per node, when to give up unless a read succeeds first.
    until: Vec<Nanos>,
    /// Per node, whether its last response was a redirect.
    sends_on: Vec<bool>,
    /// The reads that have succeeded on some node.
    served: HashSet<(&'static str, String, Value)>,
    patience: Duration,
    deadline: Nanos,
}

impl FinalReads {
    /// Performs `reads(node)` through each of `nodes` nodes, starting at `now`. Gives up on a node after `patience`
    /// without a successful read, and on all nodes at `deadline`. Times are on the run's clock.
    #[must_use]
    pub fn new(
        reads: impl Fn(usize) -> Vec<Invocation>,
        nodes: usize,
        now: Nanos,
        patience: Duration,
        deadline: Nanos,
    ) -> Self {
        // Start each node at a different offset, so that they do not all read the same key at the same time.
        let left = (0..nodes)
            .map(|node| {
                let mut reads = VecDeque::from(reads(node));
                reads.rotate_left(node * reads.len() / nodes.max(1));
                reads
            })
            .collect();
        Self {
            left,
            open: vec![0; nodes],
            from: vec![Nanos(0); nodes],
            until: vec![after(now, patience); nodes],
            sends_on: vec![false; nodes],
            served: HashSet::new(),
            patience,
            deadline,
        }
    }

    /// Reads `key` before any other.
    pub fn starting_with(mut self, key: Option<&str>) -> Self {
        for reads in &mut self.left {
            reads
                .make_contiguous()
                .sort_by_key(|read| Some(read.key.as_str()) != key);
        }
        self
    }

    /// Keeps asking a node until `deadline` as long as no read through it has succeeded.
    pub fn awaiting_nodes_until(mut self, deadline: Nanos) -> Self {
        self.until
            .iter_mut()
            .for_each(|until| *until = deadline.max(*until));
        self.deadline = self.deadline.max(deadline);
        self
    }

    /// How many reads never succeeded.
    #[must_use]
    pub fn unread(&self) -> usize {
        let left = |node: usize| self.left[node].iter().filter(move |read| self.is_due(node, read));
        (0..self.left.len())
            .map(|node| left(node).count() + self.open[node])
            .sum()
    }

    /// Whether `read` must still be sent to `node`.
    fn is_due(&self, node: usize, read: &Invocation) -> bool {
        !self.sends_on[node] || takes(read) || !self.served.contains(&about(read))
    }
}

impl Generator for FinalReads {
    fn next(&mut self, context: Context) -> Next {
        if context.now >= self.deadline.min(self.until[context.node]) {
            return Next::Done;
        }
        let from = self.from[context.node];
        if context.now.0 < from.0 && !self.left[context.node].is_empty() {
            return Next::Wait { until: from };
        }
        // Keep the reads that other nodes have served: a redirecting node may become the leader, and then gets
        // them too.
        let due = self.left[context.node]
            .iter()
            .position(|read| self.is_due(context.node, read));
        match due.and_then(|due| self.left[context.node].remove(due)) {
            Some(invocation) => {
                self.open[context.node] += 1;
                at_once(context, invocation)
            }
            // A read in flight may fail and be requeued, or another node's dequeues may move here.
            None if self.open.iter().any(|&open| open > 0) || self.left.iter().flatten().any(takes) => {
                Next::Wait {
                    until: Nanos(context.now.0 + AGAIN_NS),
                }
            }
            None => Next::Done,
        }
    }

    fn update(&mut self, context: Context, invocation: &Invocation, outcome: &Outcome) {
        self.open[context.node] -= 1;
        self.sends_on[context.node] = matches!(outcome, Outcome::Fail { error } if is_elsewhere(error));
        if matches!(outcome, Outcome::Ok { .. }) {
            self.served.insert(about(invocation));
            // Progress here also extends the deadlines of the nodes that redirect.
            for (node, until) in self.until.iter_mut().enumerate() {
                if node == context.node || self.sends_on[node] {
                    *until = after(context.now, self.patience);
                }
            }
        } else if !matches!(outcome, Outcome::Fail { error } if ErrorCode::of(error) == Some(ErrorCode::Compacted))
        {
            self.left[context.node].push_back(invocation.clone());
            // A dequeue removes its element, so none may be skipped. Pass this node's reads to the next node, and so on
            // until they reach a node that serves.
            if self.sends_on[context.node] && takes(invocation) {
                let all = std::mem::take(&mut self.left[context.node]);
                let next = (context.node + 1) % self.left.len();
                self.left[next].extend(all);
            }
            self.from[context.node] = Nanos(context.now.0 + LEFT_ALONE_NS);
        }
    }
}

/// Whether the read removes what it returns.
fn takes(read: &Invocation) -> bool {
    read.f == "dequeue"
}

fn about(read: &Invocation) -> (&'static str, String, Value) {
    (read.f, read.key.clone(), read.value.clone())
}

fn after(now: Nanos, time: Duration) -> Nanos {
    Nanos(now.0.saturating_add(time.as_nanos() as u64))
}
