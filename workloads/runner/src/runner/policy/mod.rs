//! Decides when and where faults are injected, and whether the store has recovered. The driver carries that out.

pub(super) mod absent;
pub(super) mod audit;
pub(super) mod function_points;
pub(super) mod held_fsync;
pub(super) mod named;
pub(super) mod observer;
pub(super) mod pacing;
pub(super) mod points;
pub(super) mod sides;
pub(super) mod storm;
pub(super) mod takeover;
pub(super) mod tempo;
