//! Slow, simple code that the search is checked against. It imports nothing from `search`.

#[cfg(test)]
pub(crate) mod brute_force;
mod collections;
mod replay;
pub(crate) mod scan;
mod search;

pub(crate) use collections::{LostElements, lost_elements, out_of_bounds, refutes};
pub(crate) use replay::{ReplayError, must_count, replay, replay_on_values, replay_processes};
pub(crate) use search::{Ruling, Standstill, UNSEEN, reference_search};
