//! The final reads: every key through every node, after all faults are healed.

use std::collections::{HashSet, VecDeque};
use std::time::Duration;

use checker::history::{Nanos, Value};

use super::{Context, Generator, Invocation, Next, at_once};
use crate::system::{ErrorCode, Outcome, is_elsewhere};

/// How long a worker waits before it looks again whether a read under way came back, in nanoseconds.
const AGAIN_NS: u64 = 20_000_000;
/// How long a node is left alone that could not answer, in nanoseconds: one that is down for good would be asked a
/// thousand times a second, and the history would be full of it.
const LEFT_ALONE_NS: u64 = 200_000_000;

/// Reads everything through every node, each until it succeeds, for as long as the node gets anywhere. A node that sends
/// its clients to another is asked only for what no other has told yet.
///
/// This is what finds an acknowledged write that was lost while nobody looked.
#[derive(Debug)]
pub struct FinalReads {
    /// Per node, what it was not yet asked.
    left: Vec<VecDeque<Invocation>>,
    /// Per node, how many reads are under way.
    open: Vec<usize>,
    /// Per node, when it may be asked again.
    from: Vec<Nanos>,
    /// Per node, when it is given up unless a read succeeds before.
    until: Vec<Nanos>,
    /// Per node, whether it sent its last client to another.
    sends_on: Vec<bool>,
    /// What some node has told.
    told: HashSet<(&'static str, String, Value)>,
    patience: Duration,
    deadline: Nanos,
}

impl FinalReads {
    /// What `reads` says is read through each of `nodes` nodes, from `now` on. A node through which no read succeeds
    /// for as long as `patience` is given up, and all are at `deadline`; both are on the run's clock.
    #[must_use]
    pub fn new(
        reads: impl Fn(usize) -> Vec<Invocation>,
        nodes: usize,
        now: Nanos,
        patience: Duration,
        deadline: Nanos,
    ) -> Self {
        // Nodes begin at different places, so that they do not all read the same key at the same time.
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
            told: HashSet::new(),
            patience,
            deadline,
        }
    }

    /// Keeps asking a node until `deadline` as long as no read through it has succeeded.
    pub(crate) fn awaiting_nodes_until(mut self, deadline: Nanos) -> Self {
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

    /// Whether the node still has to be asked that.
    fn is_due(&self, node: usize, read: &Invocation) -> bool {
        !self.sends_on[node] || takes(read) || !self.told.contains(&about(read))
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
        // What others have told stays: who sends clients on may lead before all is read, and is asked for it then.
        let due = self.left[context.node]
            .iter()
            .position(|read| self.is_due(context.node, read));
        match due.and_then(|due| self.left[context.node].remove(due)) {
            Some(invocation) => {
                self.open[context.node] += 1;
                at_once(context, invocation)
            }
            // A read under way may fail and come back, or what was to be taken out elsewhere may come here.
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
            self.told.insert(about(invocation));
            // Who sends clients on waits for the one that serves them.
            for (node, until) in self.until.iter_mut().enumerate() {
                if node == context.node || self.sends_on[node] {
                    *until = after(context.now, self.patience);
                }
            }
        } else if !matches!(outcome, Outcome::Fail { error } if ErrorCode::of(error) == Some(ErrorCode::Compacted))
        {
            self.left[context.node].push_back(invocation.clone());
            // What one node takes out no other finds, so all of it is due, at whoever serves.
            if self.sends_on[context.node] && takes(invocation) {
                let all = std::mem::take(&mut self.left[context.node]);
                let next = (context.node + 1) % self.left.len();
                self.left[next].extend(all);
            }
            self.from[context.node] = Nanos(context.now.0 + LEFT_ALONE_NS);
        }
    }
}

/// Whether it takes out what it tells.
fn takes(read: &Invocation) -> bool {
    read.f == "dequeue"
}

fn about(read: &Invocation) -> (&'static str, String, Value) {
    (read.f, read.key.clone(), read.value.clone())
}

fn after(now: Nanos, time: Duration) -> Nanos {
    Nanos(now.0.saturating_add(time.as_nanos() as u64))
}
