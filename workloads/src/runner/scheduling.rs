//! Adapts the scheduling of a client thread to whether it keeps up with its load.
//!
//! While clients wait for their moments the thread must run at once, or the store is charged for the delay. When none
//! has waited for long, there is no moment to miss, and to run at once for every answer only interrupts the switch
//! and the nodes in the middle of theirs. Verdicts do not hang on it: an answer that is read later makes its operation
//! longer, never shorter.

use std::cell::Cell;

use nemesis::punctual::{be_patient, be_punctual};

/// So many operations without a wait between them are a rush: more than a paced load catches up on after a hiccup.
const IN_A_ROW: u64 = 1000;

thread_local! {
    /// Operations that this thread has begun since one of its clients last waited.
    static BEGUN: Cell<u64> = const { Cell::new(0) };
}

/// A client of this thread begins an operation.
pub(super) fn invokes() {
    BEGUN.set(BEGUN.get() + 1);
    if BEGUN.get() == IN_A_ROW {
        be_patient();
    }
}

/// A client of this thread waits for its moment.
pub(super) fn waits() {
    if BEGUN.replace(0) >= IN_A_ROW {
        be_punctual();
    }
}

#[cfg(test)]
mod tests {
    use nix::libc::{SCHED_BATCH, SCHED_OTHER, sched_getscheduler};

    use super::*;

    #[test]
    fn a_thread_gives_way_in_a_rush_and_no_longer() {
        let policy_after = |operations| {
            (0..operations).for_each(|_| invokes());
            // SAFETY: it reads what this thread has.
            unsafe { sched_getscheduler(0) }
        };
        be_punctual();
        for _ in 0..2 {
            assert_eq!(policy_after(IN_A_ROW - 1), SCHED_OTHER);
            waits();
            assert_eq!(
                policy_after(IN_A_ROW - 1),
                SCHED_OTHER,
                "a wait begins the count anew"
            );
            assert_eq!(policy_after(1), SCHED_BATCH);
            assert_eq!(policy_after(IN_A_ROW), SCHED_BATCH);
            waits();
        }
    }
}
