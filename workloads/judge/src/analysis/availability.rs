//! Availability: how operations fared at nodes that were in a connected majority.

use std::time::Duration;

use checker::history::{History, Nanos, Outcome};
use ordeal_model::{ErrorCode, is_elsewhere, is_unconfirmed_ack};
use serde::Serialize;

/// Which nodes were in a connected majority, over time.
#[derive(Debug, Clone, Default)]
pub(super) struct Reach {
    /// The start of each span, and for each node whether it was in a connected majority during it.
    spans: Vec<(Nanos, Vec<bool>)>,
}

/// How many operations succeeded among those that were expected to.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize)]
pub struct Availability {
    /// Operations whose node was in a connected majority from invocation to completion.
    pub owed: u64,
    /// Of those, the ones that were `ok` or a definite mismatch.
    pub kept: u64,
}

impl Availability {}

impl Reach {
    /// Records the state from `at` on: `sees(a, b)` is whether packets pass from node `a` to node `b`, and `up(a)`
    /// whether node `a` is running. Times must not decrease between calls.
    pub(super) fn change(
        &mut self,
        at: Nanos,
        nodes: usize,
        up: impl Fn(usize) -> bool,
        sees: impl Fn(usize, usize) -> bool,
    ) {
        let in_majority = (0..nodes)
            .map(|a| {
                let peers = (0..nodes)
                    .filter(|&b| a == b || (up(b) && sees(a, b) && sees(b, a)))
                    .count();
                up(a) && peers > nodes / 2
            })
            .collect();
        self.spans.push((at, in_majority));
    }

    /// Whether the node was in a connected majority for the whole of `from..=to`.
    fn throughout(&self, node: usize, from: Nanos, to: Nanos) -> bool {
        let first = self
            .spans
            .partition_point(|(at, _)| *at <= from)
            .saturating_sub(1);
        let mut spans = self.spans[first..].iter().take_while(|(at, _)| *at <= to);
        spans.all(|(_, in_majority)| in_majority[node])
    }

    /// The longest period before `end` in which a connected majority existed and excluded this node.
    #[must_use]
    pub(super) fn longest_without(&self, node: usize, end: Nanos) -> Duration {
        let (mut longest, mut since) = (0, None);
        let spans = self.spans.iter().map(|(at, in_majority)| (*at, &in_majority[..]));
        for (at, in_majority) in spans.chain([(end, &[][..])]) {
            let gone = in_majority.get(node) == Some(&false) && in_majority.contains(&true);
            let from = since.unwrap_or(at);
            longest = at.0.min(end.0).saturating_sub(from.0).max(longest);
            since = gone.then_some(from);
        }
        Duration::from_nanos(longest)
    }

    /// The availability of the operations invoked before `end`.
    #[must_use]
    pub(super) fn availability(&self, history: &History, nodes: &[String], end: Nanos) -> Availability {
        let mut availability = Availability::default();
        for operation in history
            .operations()
            .take_while(|operation| operation.invoked_at() < end)
        {
            let node = operation
                .node()
                .and_then(|name| nodes.iter().position(|n| n == name));
            let Some(node) = node else { continue };
            let to = operation.completed_at().unwrap_or(Nanos(u64::MAX));
            // A redirect to another node counts neither for nor against availability.
            let sent_on = operation.error().is_some_and(is_elsewhere);
            if sent_on || !self.throughout(node, operation.invoked_at(), to) {
                continue;
            }
            availability.owed += 1;
            let answered = |error: &str| {
                error == "mismatch"
                    || ErrorCode::of(error) == Some(ErrorCode::InVain)
                    || is_unconfirmed_ack(operation.f(), error)
            };
            let kept = operation.outcome() == Outcome::Ok || operation.error().is_some_and(answered);
            availability.kept += u64::from(kept);
        }
        availability
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_majority_is_owed_service_only_while_it_is_one() {
        let mut reach = Reach::default();
        reach.change(Nanos(0), 3, |_| true, |_, _| true);
        // Node 0 is cut off, one way only: it still counts as cut off.
        reach.change(Nanos(10), 3, |_| true, |a, _| a != 0);
        // Then node 1 dies, and there is no majority.
        reach.change(Nanos(20), 3, |n| n != 1, |a, _| a != 0);
        reach.change(Nanos(30), 3, |_| true, |_, _| true);
        let cases = [
            (0, 0, 9, true),
            (0, 5, 15, false),
            (0, 30, 40, true),
            (1, 5, 15, true),
            (1, 15, 25, false),
            (2, 15, 19, true),
            (2, 19, 20, false),
            (2, 25, 35, false),
        ];
        for (node, from, to, expected) in cases {
            assert_eq!(
                reach.throughout(node, Nanos(from), Nanos(to)),
                expected,
                "node {node} {from}..{to}"
            );
        }
        let without = |reach: &Reach, node, end| reach.longest_without(node, Nanos(end)).as_nanos();
        assert_eq!(
            [(0, 40), (0, 15), (1, 40)].map(|(node, end)| without(&reach, node, end)),
            [10, 5, 0]
        );
        reach.change(Nanos(40), 3, |n| n != 1, |_, _| true);
        reach.change(Nanos(45), 3, |n| n != 1, |_, _| true);
        assert_eq!(
            [60, 43].map(|end| without(&reach, 1, end)),
            [20, 3],
            "in one piece"
        );
    }
}
