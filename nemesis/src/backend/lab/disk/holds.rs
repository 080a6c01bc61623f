//! Makes one file call wait for a [`Latch`], while the disk serves the others.
//!
//! The kernel locks a folder while FUSE renames or deletes in it, which stops other calls in that folder too. So
//! `syscalls.rs` offers those two calls before they reach the kernel's file system, where it can.

use std::sync::Arc;

use nix::errno::Errno;
use parking_lot::MutexGuard;

use super::step::{CallStep, Interrupt};
use super::{Shared, State};
use crate::backend::DiskTrap;
use crate::backend::latch::Latch;
use crate::fault::node::NodeId;
use crate::fault::{HoldPoint, Side};

/// Shows the disk's calls to `latch` until the result is dropped.
pub(super) fn watch(shared: &Arc<Shared>, node: &NodeId, latch: &Arc<Latch>) -> DiskTrap {
    let (shared, latch) = (Arc::clone(shared), Arc::clone(latch));
    (shared.state.lock().gate.latches).push((node.clone(), Arc::clone(&latch)));
    DiskTrap::new(move || {
        (shared.state.lock().gate.latches).retain(|(_, other)| !Arc::ptr_eq(other, &latch));
        shared.changed.notify_all();
    })
}

/// Shows a call to each latch, and returns the one that catches it.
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

/// Shows a call to each latch, and waits if one catches it.
pub(super) fn offer(
    shared: &Shared,
    state: &mut MutexGuard<'_, State>,
    step: CallStep<'_>,
) -> Result<(), Errno> {
    catch(state, step).map_or(Ok(()), |latch| await_release(shared, state, &latch))
}
