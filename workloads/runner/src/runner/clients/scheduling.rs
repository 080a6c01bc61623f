//! Adapts the scheduling of a client thread to whether it keeps up with its load.
//!
//! While clients wait for scheduled start times, the thread must run as soon as it wakes, or the delay counts as the
//! system's latency. When no client has waited for a while, there is no start time to miss, and waking at once for
//! every response only preempts the switch and the nodes. Verdicts are unaffected: reading a response later can only
//! lengthen its operation.

use std::cell::Cell;

use nemesis::os::scheduling::{be_patient, be_punctual};

/// This many operations without a wait count as a burst. A paced load that catches up after a short stall has fewer.
const IN_A_ROW: u64 = 1000;

thread_local! {
    /// Operations that this thread has begun since one of its clients last waited.
    static BEGUN: Cell<u64> = const { Cell::new(0) };
}

/// Records that a client of this thread starts an operation.
pub(crate) fn invokes() {
    BEGUN.set(BEGUN.get() + 1);
    if BEGUN.get() == IN_A_ROW {
        be_patient();
    }
}

/// Records that a client of this thread waits for a scheduled time.
pub(crate) fn waits() {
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
            // SAFETY: the call takes no pointers, and only reads this thread's scheduling policy.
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
