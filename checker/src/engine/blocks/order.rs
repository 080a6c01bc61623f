//! The calls of sorted blocks one after the other, and the places that failed cas find between them.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::{Block, Clusters, Placed};
use crate::engine::machine::StateId;
use crate::engine::problem::{CallId, NEVER};

/// Calls in an order. Gap g is before the g-th of them. It is laid out again after every repair, in the same room.
pub(super) struct Order {
    calls: Vec<Placed>,
    /// For each gap the latest invocation before it.
    latest: Vec<u32>,
    /// For each gap the earliest completion behind it.
    earliest: Vec<u32>,
}

/// An observation that a value was not there, which found no place from this gap on.
pub(super) struct Homeless {
    pub(super) differs: CallId,
    pub(super) value: StateId,
    pub(super) gap: usize,
}

impl Order {
    pub(super) fn with_room(calls: usize) -> Order {
        Order {
            calls: Vec::with_capacity(calls),
            latest: Vec::with_capacity(calls + 1),
            earliest: Vec::with_capacity(calls + 1),
        }
    }

    /// Becomes that of these blocks. False if something had completed before something earlier was invoked.
    pub(super) fn lay_out(&mut self, clusters: &Clusters, blocks: &[Block], calls: &[Placed]) -> bool {
        self.calls.clear();
        self.latest.clear();
        self.earliest.clear();
        let mut last_invoked = 0;
        for block in blocks {
            for &placed in block.of(calls) {
                let span = clusters.span(placed.call);
                if span.completed < last_invoked {
                    return false;
                }
                self.calls.push(placed);
                self.latest.push(last_invoked);
                self.earliest.push(span.completed);
                last_invoked = last_invoked.max(span.invoked);
            }
        }
        self.latest.push(last_invoked);
        self.earliest.push(NEVER);
        let mut first = NEVER;
        for completed in self.earliest.iter_mut().rev() {
            first = first.min(*completed);
            *completed = first;
        }
        true
    }

    /// All calls, with the observations that a value was not there put where it was not; or those that have no place.
    pub(super) fn with_differs(&self, clusters: &Clusters) -> Result<Vec<CallId>, Vec<Homeless>> {
        let value_in = |gap: usize| {
            gap.checked_sub(1)
                .map_or(clusters.init, |before| self.calls[before].value)
        };
        let mut placed: Vec<(u32, CallId)> = Vec::with_capacity(clusters.differs.len());
        let mut homeless = Vec::new();
        // They come by invocation, so these gaps only grow: the first behind all that had completed, the last that an
        // observation took which had completed, and the next in which the value changes.
        let (mut least, mut after_done, mut change) = (0, 0, 0);
        // Those that had to wait for a change: whoever is invoked after them must not come before.
        let mut waiting = BinaryHeap::new();
        for &(differs, value) in &clusters.differs {
            let span = clusters.span(differs);
            while let Some(&Reverse((completed, gap))) = waiting.peek()
                && completed <= span.invoked
            {
                waiting.pop();
                after_done = after_done.max(gap);
            }
            while self.earliest[least] < span.invoked {
                least += 1;
            }
            let first = least.max(after_done);
            let mut gap = first;
            if value_in(first) == value {
                change = change.max(first);
                while change <= self.calls.len() && value_in(change) == value {
                    change += 1;
                }
                gap = change;
            }
            // And before everything that was invoked after it had completed.
            if self.latest.get(gap).is_none_or(|&latest| latest > span.completed) {
                homeless.push(Homeless {
                    differs,
                    value,
                    gap: least,
                });
                continue;
            }
            if gap > first {
                waiting.push(Reverse((span.completed, gap)));
            }
            placed.push((gap as u32, differs));
        }
        match homeless.is_empty() {
            true => Ok(self.merged(placed)),
            false => Err(homeless),
        }
    }

    fn merged(&self, mut more: Vec<(u32, CallId)>) -> Vec<CallId> {
        more.sort_by_key(|&(gap, _)| gap);
        let mut whole = Vec::with_capacity(self.calls.len() + more.len());
        let mut from = 0;
        for (gap, call) in more {
            let to = gap as usize;
            whole.extend(self.calls[from..to].iter().map(|placed| placed.call));
            whole.push(call);
            from = to;
        }
        whole.extend(self.calls[from..].iter().map(|placed| placed.call));
        whole
    }
}
