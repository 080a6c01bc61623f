//! The wall clocks of nodes. Monotonic clocks are never changed, because they do not jump on a real machine.
//!
//! The tracer changes the clock of any program. Where it cannot work, libfaketime changes those that use libc.

mod preload;

use std::path::Path;

use crate::backend::linux::vdso::can_shift_clocks;
use crate::backend::{Unsupported, doctor};

/// How a node's clock is changed.
#[derive(Debug)]
pub(crate) enum Clock {
    Traced,
    Preloaded(preload::Clock),
}

impl Clock {
    /// A clock without a fault, for the node whose files are in `folder`.
    pub(super) fn new(folder: &Path) -> std::io::Result<Self> {
        if can_shift_clocks() {
            return Ok(Self::Traced);
        }
        let library = doctor::find_faketime().map_err(std::io::Error::other)?;
        preload::Clock::new(&library, folder).map(Self::Preloaded)
    }
}

/// Checks that clock faults can affect a program on this machine.
///
/// # Errors
/// If the program cannot be traced here, and libfaketime is missing or does not suit it.
pub fn can_change_clock_of(program: &Path) -> Result<(), Unsupported> {
    if can_shift_clocks() {
        return Ok(());
    }
    preload::can_intercept(program)?;
    doctor::find_faketime().map(drop)
}
