//! Makes a node's file calls wait: its fsyncs while they are held, and the call that a [`Latch`] has caught.
//!
//! A call that waits here never reports success without having been performed. A process cannot exit or stop while
//! the disk owes it a reply, so killing or pausing a node also ends the wait, with an [`Interrupt`].
//!
//! The kernel locks a folder while FUSE renames or deletes in it, so holding such a call in FUSE would block other
//! calls in that folder too. Where it can, `syscalls.rs` therefore intercepts renames and deletions with seccomp, and
//! holds them before the kernel takes that lock.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use nix::errno::Errno;
use parking_lot::MutexGuard;

use super::caller::calling_thread;
use super::{Shared, State};
use crate::backend::DiskTrap;
use crate::backend::latch::Latch;
use crate::disk::Image;
use crate::fault::node::NodeId;
use crate::fault::{CallStep, FileCall as Call, Side};

/// What happens to blocked calls while a signal is delivered to the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Interrupt {
    /// They fail without being performed. Only for a node that was sent SIGKILL, and so never sees the error.
    Fail,
    /// They are performed.
    Complete,
}

/// The state that decides whether a call must wait.
#[derive(Debug, Default)]
pub(super) struct Gate {
    pub(super) holds_fsyncs: bool,
    /// How many fsyncs have waited in the current hold.
    pub(super) held_fsyncs: u64,
    pub(super) interrupt: Option<Interrupt>,
    /// The latches that watch this disk, each with the name of the disk's node.
    latches: Vec<(NodeId, Arc<Latch>)>,
    /// The threads whose latest rename or deletion entered the kernel before any hold watched this disk. The kernel has
    /// already locked the folder for such a call, so holding it would block other calls in that folder too. A hold
    /// therefore skips it, and waits for a later call.
    pub(super) too_early: BTreeSet<u32>,
}

impl Gate {
    /// Whether a call may have to wait.
    pub(super) fn is_active(&self) -> bool {
        self.holds_fsyncs || !self.latches.is_empty()
    }

    /// Whether a call may have to wait while the disk serves all others.
    pub(super) fn has_hold(&self) -> bool {
        self.latches.iter().any(|(_, latch)| !latch.has_selector())
    }

    /// Whether an fsync would wait now.
    pub(super) fn is_closed(&self) -> bool {
        self.holds_fsyncs || self.stopped_until().is_some()
    }

    fn stopped_until(&self) -> Option<Instant> {
        self.latches
            .iter()
            .filter_map(|(node, latch)| latch.stops_until(node))
            .max()
    }
}

/// Lets `latch` count the disk's calls and catch one of them, until the returned guard is dropped.
pub(super) fn watch(shared: &Arc<Shared>, node: &NodeId, latch: &Arc<Latch>) -> DiskTrap {
    let (shared, latch) = (Arc::clone(shared), Arc::clone(latch));
    (shared.state.lock().gate.latches).push((node.clone(), Arc::clone(&latch)));
    DiskTrap::new(move || {
        (shared.state.lock().gate.latches).retain(|(_, other)| !Arc::ptr_eq(other, &latch));
        shared.changed.notify_all();
    })
}

/// Returns the latch that catches this step of a call, among those with a selector or among those without.
pub(super) fn catch(state: &State, step: CallStep<'_>, by_selector: bool) -> Option<Arc<Latch>> {
    let is_on = !state.off && state.gate.interrupt.is_none();
    let mut latches = (state.gate.latches.iter()).filter(|(_, it)| is_on && it.has_selector() == by_selector);
    let (_, latch) = latches.find(|(node, latch)| latch.catch_call(node, step))?;
    Some(Arc::clone(latch))
}

/// Waits until the latch is released, or a signal must reach the node. Fails if the node is being killed.
pub(super) fn await_release(
    shared: &Shared,
    state: &mut MutexGuard<'_, State>,
    latch: &Latch,
) -> Result<(), Errno> {
    loop {
        if state.off || state.gate.interrupt == Some(Interrupt::Fail) {
            return Err(Errno::EIO);
        } else if latch.is_released() || state.gate.interrupt.is_some() {
            return Ok(());
        }
        shared.changed.wait(state);
    }
}

/// Blocks the call if a hold catches it at this step. The wait ends as described for [`await_release`].
pub(super) fn offer(
    shared: &Shared,
    state: &mut MutexGuard<'_, State>,
    step: CallStep<'_>,
) -> Result<(), Errno> {
    catch(state, step, false).map_or(Ok(()), |latch| await_release(shared, state, &latch))
}

/// Performs a call once nothing makes it wait. `paths` names its files, for the latches.
pub(super) fn pass(
    shared: &Shared,
    call: Call,
    paths: impl FnOnce(&Image) -> Vec<PathBuf>,
    perform: impl FnOnce() -> Result<(), Errno>,
) -> Result<(), Errno> {
    let mut state = shared.state.lock();
    // While a selected call waits, the others wait uncounted, so that the fault sees the disk in the same state
    // as that call.
    wait(shared, &mut state, false)?;
    let is_watched = !state.gate.latches.is_empty() && !state.off && state.gate.interrupt.is_none();
    let paths = is_watched.then(|| paths(state.model.live()));
    if let Some(paths) = &paths {
        let is_too_early = matches!(call, Call::Rename | Call::Delete)
            && calling_thread().is_some_and(|thread| state.gate.too_early.remove(&thread));
        let side = Side::Before;
        if !is_too_early {
            offer(shared, &mut state, CallStep { call, side, paths })?;
        }
        catch(&state, CallStep { call, side, paths }, true);
    }
    let is_fsync = call == Call::Fsync;
    state.gate.held_fsyncs += u64::from(is_fsync && state.gate.holds_fsyncs);
    wait(shared, &mut state, is_fsync)?;
    MutexGuard::unlocked(&mut state, perform)?;
    if let Some(paths) = &paths {
        let side = Side::After;
        catch(&state, CallStep { call, side, paths }, true);
        offer(shared, &mut state, CallStep { call, side, paths })?;
    }
    wait(shared, &mut state, false)
}

/// Waits while the disk stands still at a selected call. With `can_be_held`, also waits while fsyncs are held.
fn wait(shared: &Shared, state: &mut MutexGuard<'_, State>, can_be_held: bool) -> Result<(), Errno> {
    let mut has_waited = false;
    loop {
        let caught = state.gate.stopped_until();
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
        let (mut left, (caught, details)) = (nth, channel());
        let latch = Latch::selecting(Box::new(move |_, step| {
            let is_log = step.paths[0].extension().is_some_and(|it| it == "wal");
            left -= u32::from((step.call, step.side) == (Call::Fsync, side) && is_log);
            left == 0 && caught.send(step.to_string()).is_ok()
        }));
        (watch(shared, &NodeId::numbered(1), &latch), details)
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
        let watch = watch(&shared, &NodeId::numbered(1), &latch);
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
