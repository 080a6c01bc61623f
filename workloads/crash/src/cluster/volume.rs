//! How much a cluster has stored. The control of a stall must store more than the recording, to meet the same limits.

use std::collections::HashSet;

use checker::history::{History, Operation, Outcome};
use ordeal_judge::mutates;

/// A control gets this many writes more than the recording had, since a trial goes on after its crash.
const MORE_WRITES: usize = 500;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Volume {
    /// The number of acknowledged writes, and of their keys.
    pub(super) writes: usize,
    keys: usize,
}

impl Volume {
    pub(super) fn of(history: &History) -> Self {
        let writes = || (history.operations()).filter(|it| it.outcome() == Outcome::Ok && mutates(*it));
        Self {
            writes: writes().count(),
            keys: HashSet::<_>::from_iter(writes().filter_map(Operation::key)).len(),
        }
    }

    /// What the control of a recording with this volume must store.
    pub(super) fn of_control(self) -> Self {
        Self {
            writes: self.writes + MORE_WRITES,
            keys: self.keys + self.keys.div_ceil(4),
        }
    }

    /// Whether this is at least `wanted`. A load that has added no key since `earlier` needs no more keys.
    pub(super) fn covers(self, wanted: Self, earlier: Self) -> bool {
        self.writes >= wanted.writes && (self.keys >= wanted.keys || self.keys == earlier.keys)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_needs_more_writes_and_keys_than_the_recording() {
        let volume = |writes, keys| Volume { writes, keys };
        let wanted = volume(1000, 200).of_control();
        let earlier = volume(900, 100);
        assert!(!volume(1000, 300).covers(wanted, earlier));
        assert!(!volume(2000, 200).covers(wanted, earlier));
        assert!(volume(2000, 300).covers(wanted, earlier));
        assert!(volume(2000, 100).covers(wanted, earlier));
    }
}
