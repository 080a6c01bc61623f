//! The syntax of durations and sizes in Ordeal's flags and files.

mod size;
mod span;

pub use size::size;
pub use span::{BadSpan, Span};
