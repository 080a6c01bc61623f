//! The workers that send operations, and the changes that a run makes to their load.

pub(super) mod attempts;
pub(super) mod backoff;
pub(super) mod checks;
pub(super) mod rereads;
pub(super) mod sampled;
pub(super) mod scheduling;
pub(super) mod steering;
pub(super) mod timer;
pub(super) mod trickle;
pub(super) mod workers;
