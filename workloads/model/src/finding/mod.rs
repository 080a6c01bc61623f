//! The identity of a bug, shared by `run`, `hunt`, `soak` and `crash`.
//!
//! Invariants:
//! - A [`Signature`] holds no key, node, time or seed, so that two runs give one bug the same signature.
//! - It names a fault or a file only if experiments showed that the bug needs it. Faults and files that were merely
//!   there are the circumstances of a finding.
//! - Two symptoms are one bug only if experiments made them come and go together. A known bug accepts only the symptoms
//!   that it lists.
//! - A signature that a release printed still fits its bug, unless it fits any crash of a runtime.

mod backtrace;
mod contrast;
mod death;
mod incident;
mod known;
mod runtime;
mod signature;
pub(crate) mod words;

pub use contrast::{Blamed, Contrast, Contrasts, Stall};
pub use death::{Death, EARLIER_ERROR};
pub use incident::IncidentKind;
pub use known::{KnownBug, validate};
pub use runtime::{is_runtime_abort, with_reasons_joined};
pub use signature::{ANY, Signature, fault_kind, includes, weaker};
pub use words::{PANICKED, file_pattern};
