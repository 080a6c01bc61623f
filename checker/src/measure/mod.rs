//! Measurements of a history other than linearizability: lost set elements, staleness, duplicate ids, statistics.

mod audit;
mod final_sum;
mod quantiles;
mod set_full;
mod stale_bound;
pub mod stats;

pub(crate) use audit::check_unique_ids;
pub use audit::{Audit, comments, subkeys, unique_ids};
pub use final_sum::pn_counter;
pub use quantiles::Quantiles;
pub use set_full::{Duplicate, Element, SetFull, Stale, set_full};
pub use stale_bound::{StaleBound, StaleLimits, StaleRead, stale_bound};
