//! Postpones the reduction of failures that resemble an earlier one.
//!
//! A reduction starts the store many times. If one bug makes most states fail and the store starts slowly, reducing each
//! of those states would use up the budget before the other kinds of crash point have been checked.

use std::collections::{BTreeSet, VecDeque};

use ordeal_judge::crash_state::Violation;

use super::timeline::Loss;

/// The failing states that still have to be reduced, each with its crash point.
#[derive(Default)]
pub(super) struct Postponed {
    /// The descriptions of the failures so far, without their digits.
    seen: BTreeSet<String>,
    states: VecDeque<(usize, Vec<Loss>)>,
}

impl Postponed {
    /// Queues `state` if an earlier failure had the same description, apart from numbers. Returns whether it was queued.
    pub(super) fn offer(&mut self, point: usize, state: &[Loss], violation: &Violation) -> bool {
        let is_repeat = !self.seen.insert(violation.text.replace(char::is_numeric, ""));
        self.states.extend(is_repeat.then(|| (point, state.to_vec())));
        is_repeat
    }

    /// Removes and returns the oldest queued state.
    pub(super) fn take(&mut self) -> Option<(usize, Vec<Loss>)> {
        self.states.pop_front()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ordeal_judge::crash_state::Failure;

    #[test]
    fn only_failures_that_resemble_an_earlier_one_are_postponed() {
        let mut postponed = Postponed::default();
        let texts = ["log.1 is empty", "no snapshot", "log.19 is empty", "no snapshot"];
        let queued = (0..).zip(texts).map(|(point, text)| {
            let violation = Violation::of(Failure::Unavailable {
                node: "n1".to_owned(),
                why: text.to_owned(),
            });
            let violation = violation.expect("a failure");
            postponed.offer(point, &[], &violation)
        });
        assert_eq!(Vec::from_iter(queued), [false, false, true, true]);
        let points = std::iter::from_fn(|| postponed.take()).map(|(point, _)| point);
        assert_eq!(Vec::from_iter(points), [2, 3]);
    }
}
