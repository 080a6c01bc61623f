//! Measurements of a history other than linearizability: lost set elements, staleness, statistics.

mod quantiles;
mod set_full;
mod stale_bound;
pub mod stats;

pub use quantiles::Quantiles;
pub use set_full::{Duplicate, Element, SetFull, Stale, set_full};
pub use stale_bound::{StaleBound, StaleLimits, StaleRead, stale_bound};
