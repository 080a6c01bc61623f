//! Starts the runs whose load takes place in a pod or a guest.

pub(super) mod pods;
pub(super) mod simulated;
