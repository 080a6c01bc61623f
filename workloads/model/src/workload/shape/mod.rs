//! Changes to a workload's load: reserved clients, weights, values and timing.

pub(crate) mod reserve;
pub(crate) mod shaped;
pub(crate) mod timing;
pub(crate) mod values;
pub(crate) mod weigh;
