//! The terms in which verdicts are given: grades, doubts and situations. The judge's crate decides them.

mod doubt;
mod grade;
pub(crate) mod situation;

pub use doubt::{Doubt, DoubtKind};
pub use grade::{Grade, Validity};
