//! Blocks a node's fsyncs, renames, truncations and deletions while fsyncs are held or a trap has caught a call.
//!
//! A call that waits here never reports success without having been performed. A process cannot exit or stop while
//! the disk owes it a reply, so killing or pausing a node also ends the wait, with an [`Interrupt`].

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use nix::errno::Errno;
use parking_lot::MutexGuard;

use super::caller::calling_thread;
use super::step::{CallStep, Interrupt};
use super::{Shared, State, holds};
use crate::backend::latch::Latch;
use crate::backend::{DiskTrap, OnDiskCall};
use crate::disk::Image;
use crate::fault::node::NodeId;
use crate::fault::{Event, FileCall as Call, Side, Trigger};

/// The longest that a caught call waits for its fault.
const LONGEST_CATCH: Duration = Duration::from_secs(5);

/// Decides whether a trap catches a call. It runs while the disk is locked.
pub type Catcher = Box<dyn FnMut(CallStep<'_>) -> bool + Send>;

/// The state that decides whether a call must wait: the hold on fsyncs, the traps and the latches.
#[derive(Debug, Default)]
pub(super) struct Gate {
    pub(super) holds_fsyncs: bool,
    /// How many fsyncs have waited in the current hold.
    pub(super) held_fsyncs: u64,
    pub(super) interrupt: Option<Interrupt>,
    traps: Vec<Trap>,
    traps_set: u64,
    /// The latches of the holds that watch this disk, each with the name of the disk's node.
    pub(super) latches: Vec<(NodeId, Arc<Latch>)>,
    /// The threads whose latest rename or deletion entered the kernel before any hold watched this disk. The kernel has
    /// already locked the folder for such a call, so holding it would block other calls in that folder too. A hold
    /// therefore skips it, and waits for a later call.
    pub(super) too_early: BTreeSet<u32>,
}

struct Trap {
    id: u64,
    catches: Catcher,
    /// The deadline for releasing the call that this trap caught.
    caught_until: Option<Instant>,
}

impl std::fmt::Debug for Trap {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "trap {}", self.id)
    }
}

impl Gate {
    /// Whether a call may have to wait.
    pub(super) fn is_active(&self) -> bool {
        self.holds_fsyncs || !self.traps.is_empty() || !self.latches.is_empty()
    }

    /// Whether an fsync would wait now.
    pub(super) fn is_closed(&self) -> bool {
        self.holds_fsyncs || self.caught_until().is_some()
    }

    fn caught_until(&self) -> Option<Instant> {
        let ends = self.traps.iter().filter_map(|trap| trap.caught_until);
        ends.max().filter(|end| *end > Instant::now())
    }

    /// Shows a call to each trap.
    fn count(&mut self, call: Call, side: Side, paths: &[PathBuf]) {
        for trap in &mut self.traps {
            if (trap.catches)(CallStep { call, side, paths }) {
                trap.caught_until = Some(Instant::now() + LONGEST_CATCH);
            }
        }
    }
}

/// Sets a trap for the disk call that `trigger` waits for.
pub(super) fn set_trap(shared: &Arc<Shared>, trigger: &Trigger, on_call: OnDiskCall) -> DiskTrap {
    let (trigger, mut on_call, mut count) = (trigger.clone(), Some(on_call), 0_u32);
    let catches = move |step: CallStep<'_>| {
        let ((Event::Fsync { side, files }, Call::Fsync) | (Event::Rename { side, files }, Call::Rename)) =
            (&trigger.event, step.call)
        else {
            return false;
        };
        let has_file = (files.as_ref()).is_none_or(|files| step.paths.iter().any(|path| files.matches(path)));
        if *side != step.side || !has_file {
            return false;
        }
        count = count.saturating_add(1);
        on_call
            .take_if(|_| count >= trigger.nth)
            .is_some_and(|on_call| on_call(step.to_string()))
    };
    catch_calls(shared, Box::new(catches))
}

/// Sets a trap for the calls that `catches` selects.
pub(super) fn catch_calls(shared: &Arc<Shared>, catches: Catcher) -> DiskTrap {
    let gate = &mut shared.state.lock().gate;
    gate.traps_set += 1;
    let id = gate.traps_set;
    gate.traps.push(Trap {
        id,
        catches,
        caught_until: None,
    });
    let shared = Arc::clone(shared);
    DiskTrap::new(move || {
        shared.state.lock().gate.traps.retain(|trap| trap.id != id);
        shared.changed.notify_all();
    })
}

/// Performs a call once nothing makes it wait. `paths` names its files, for the traps.
pub(super) fn pass(
    shared: &Shared,
    call: Call,
    paths: impl FnOnce(&Image) -> Vec<PathBuf>,
    perform: impl FnOnce() -> Result<(), Errno>,
) -> Result<(), Errno> {
    let mut state = shared.state.lock();
    // While one call is caught, the others wait uncounted, so that the fault sees the disk in the same state
    // as that call.
    wait(shared, &mut state, false)?;
    let has_watchers = !state.gate.traps.is_empty() || !state.gate.latches.is_empty();
    let is_watched = has_watchers && !state.off && state.gate.interrupt.is_none();
    let paths = is_watched.then(|| paths(state.model.live()));
    if let Some(paths) = &paths {
        let is_too_early = matches!(call, Call::Rename | Call::Delete)
            && calling_thread().is_some_and(|thread| state.gate.too_early.remove(&thread));
        if !is_too_early {
            let side = Side::Before;
            holds::offer(shared, &mut state, CallStep { call, side, paths })?;
        }
        state.gate.count(call, Side::Before, paths);
    }
    let is_fsync = call == Call::Fsync;
    state.gate.held_fsyncs += u64::from(is_fsync && state.gate.holds_fsyncs);
    wait(shared, &mut state, is_fsync)?;
    MutexGuard::unlocked(&mut state, perform)?;
    if let Some(paths) = &paths {
        state.gate.count(call, Side::After, paths);
        holds::offer(
            shared,
            &mut state,
            CallStep {
                call,
                side: Side::After,
                paths,
            },
        )?;
    }
    wait(shared, &mut state, false)
}

/// Waits while a trap has caught a call. With `can_be_held`, also waits while fsyncs are held.
fn wait(shared: &Shared, state: &mut MutexGuard<'_, State>, can_be_held: bool) -> Result<(), Errno> {
    let mut has_waited = false;
    loop {
        let caught = state.gate.caught_until();
        let must_wait = caught.is_some() || can_be_held && state.gate.holds_fsyncs;
        let is_dying = state.off || state.gate.interrupt == Some(Interrupt::Fail);
        if is_dying && (must_wait || has_waited) {
            return Err(Errno::EIO);
        }
        if !must_wait || state.gate.interrupt.is_some() {
            return Ok(());
        }
        has_waited = true;
        match caught {
            Some(end) => drop(shared.changed.wait_until(state, end)),
            None => shared.changed.wait(state),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::sync::mpsc::{Receiver, channel};
    use std::thread::JoinHandle;

    use super::*;
    use crate::backend::lab::DiskSpec;

    struct Running {
        performed: Arc<AtomicBool>,
        thread: JoinHandle<Result<(), Errno>>,
    }

    impl Running {
        fn start(shared: &Arc<Shared>, call: Call, path: &'static str) -> Running {
            let (shared, performed) = (Arc::clone(shared), Arc::new(AtomicBool::new(false)));
            let flag = Arc::clone(&performed);
            let perform = move || {
                flag.store(true, Ordering::SeqCst);
                Ok(())
            };
            let thread = std::thread::spawn(move || pass(&shared, call, |_| vec![path.into()], perform));
            Running { performed, thread }
        }

        /// Whether it succeeded, and whether it was performed.
        fn end(self) -> (bool, bool) {
            let result = self.thread.join().expect("no panic");
            (result.is_ok(), self.performed.load(Ordering::SeqCst))
        }
    }

    fn change(shared: &Shared, change: impl FnOnce(&mut State)) {
        change(&mut shared.state.lock());
        shared.changed.notify_all();
    }

    fn trap(shared: &Arc<Shared>, side: Side, nth: u32) -> (DiskTrap, Receiver<String>) {
        let files = Some("*.wal".parse().expect("a pattern"));
        let mut trigger = Trigger::new(Event::Fsync { side, files });
        trigger.nth = nth;
        let (caught, details) = channel();
        let on_call = Box::new(move |detail| caught.send(detail).is_ok());
        (set_trap(shared, &trigger, on_call), details)
    }

    #[test]
    fn a_held_fsync_succeeds_only_if_it_was_performed_and_every_way_out_ends_the_wait() {
        type End = fn(&mut State);
        let ends: [(End, bool); 4] = [
            (|state| state.gate.holds_fsyncs = false, true),
            (|state| state.gate.interrupt = Some(Interrupt::Complete), true),
            (|state| state.gate.interrupt = Some(Interrupt::Fail), false),
            (|state| state.off = true, false),
        ];
        for (end, succeeds) in ends {
            let shared = Shared::new(Image::empty(0, 0), &DiskSpec::default(), 1);
            change(&shared, |state| state.gate.holds_fsyncs = true);
            let fsync = Running::start(&shared, Call::Fsync, "a");
            while shared.state.lock().gate.held_fsyncs == 0 {
                std::thread::yield_now();
            }
            assert_eq!(Running::start(&shared, Call::Rename, "a").end(), (true, true));
            assert!(!fsync.performed.load(Ordering::SeqCst));
            change(&shared, end);
            assert_eq!(fsync.end(), (succeeds, succeeds));
        }
    }

    #[test]
    fn hold_skips_a_rename_that_has_locked_its_folder_already() {
        let shared = Shared::new(Image::empty(0, 0), &DiskSpec::default(), 1);
        change(&shared, |state| state.gate.too_early.extend([7]));
        let latch = Latch::new(
            "before rename *".parse().expect("a point"),
            false,
            Default::default(),
        );
        let watch = holds::watch(&shared, &NodeId::numbered(1), &latch);
        let renames = std::thread::spawn(move || {
            let _caller = super::super::caller::Caller::enter(7);
            ["early", "late"].map(|name| pass(&shared, Call::Rename, |_| vec![name.into()], || Ok(())))
        });
        while latch.caught.get().is_none() {
            std::thread::yield_now();
        }
        assert_eq!(
            latch.caught.get().expect("caught").what,
            "n1 was about to rename late"
        );
        latch.release();
        drop(watch);
        assert_eq!(renames.join().expect("no panic"), [Ok(()); 2]);
    }

    #[test]
    fn a_trap_catches_the_nth_matching_call_on_its_side() {
        for (side, expected) in [
            (Side::Before, "was about to sync log/2.wal"),
            (Side::After, "synced log/2.wal"),
        ] {
            let shared = Shared::new(Image::empty(0, 0), &DiskSpec::default(), 1);
            let (_trap, details) = trap(&shared, side, 2);
            for (call, path) in [
                (Call::Fsync, "1.wal"),
                (Call::Fsync, "db"),
                (Call::Rename, "1.wal"),
            ] {
                assert_eq!(Running::start(&shared, call, path).end(), (true, true));
            }
            assert!(details.try_recv().is_err());
            let caught = Running::start(&shared, Call::Fsync, "log/2.wal");
            assert_eq!(details.recv().as_deref(), Ok(expected));
            change(&shared, |state| state.off = true);
            assert_eq!(caught.end(), (false, side == Side::After));
        }
    }

    #[test]
    fn a_caught_call_goes_on_when_its_trap_is_dropped() {
        let shared = Shared::new(Image::empty(0, 0), &DiskSpec::default(), 1);
        let (trap, details) = trap(&shared, Side::Before, 1);
        let caught = Running::start(&shared, Call::Fsync, "1.wal");
        details.recv().expect("it is caught");
        drop(trap);
        assert_eq!(caught.end(), (true, true));
        assert!(!shared.state.lock().gate.is_active());
    }
}
