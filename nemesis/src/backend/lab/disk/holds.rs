//! Makes one file call wait until a [`Latch`] is released, while the disk keeps serving all other calls.
//!
//! The kernel locks a folder while FUSE renames or deletes in it, so holding such a call in FUSE would block other
//! calls in that folder too. Where it can, `syscalls.rs` therefore intercepts renames and deletions with seccomp, and
//! holds them before the kernel takes that lock.

use std::sync::Arc;

use nix::errno::Errno;
use parking_lot::MutexGuard;

use super::step::{CallStep, Interrupt};
use super::{Shared, State};
use crate::backend::DiskTrap;
use crate::backend::latch::Latch;
use crate::fault::node::NodeId;
use crate::fault::{HoldPoint, Side};

/// Lets `latch` count the disk's calls and catch one of them, until the returned guard is dropped.
pub(super) fn watch(shared: &Arc<Shared>, node: &NodeId, latch: &Arc<Latch>) -> DiskTrap {
    let (shared, latch) = (Arc::clone(shared), Arc::clone(latch));
    (shared.state.lock().gate.latches).push((node.clone(), Arc::clone(&latch)));
    DiskTrap::new(move || {
        (shared.state.lock().gate.latches).retain(|(_, other)| !Arc::ptr_eq(other, &latch));
        shared.changed.notify_all();
    })
}

/// Returns the latch that catches this step of a call, if any. Also counts a completed call in the latches that it
/// checks.
pub(super) fn catch(state: &State, step: CallStep<'_>) -> Option<Arc<Latch>> {
    let path = step
        .paths
        .first()
        .filter(|_| !state.off && state.gate.interrupt.is_none())?;
    let catches = |(node, latch): &&(NodeId, Arc<Latch>)| {
        if step.side == Side::After {
            *latch.calls.lock().entry((step.call, path.clone())).or_default() += 1;
        }
        matches!(&latch.point, HoldPoint::Call { side, call, files }
            if (*side, *call) == (step.side, step.call) && files.matches(path))
            && latch.catch(node, None, step)
    };
    state
        .gate
        .latches
        .iter()
        .find(catches)
        .map(|(_, latch)| Arc::clone(latch))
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

/// Blocks the call if a latch catches it at this step. The wait ends as described for [`await_release`].
pub(super) fn offer(
    shared: &Shared,
    state: &mut MutexGuard<'_, State>,
    step: CallStep<'_>,
) -> Result<(), Errno> {
    catch(state, step).map_or(Ok(()), |latch| await_release(shared, state, &latch))
}
