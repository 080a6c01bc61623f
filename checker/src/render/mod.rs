//! Renders a history as an interactive HTML timeline.
//!
//! The page has one lane per client and per fault, and one bar per operation from invocation to completion. It marks
//! the linearization points of a witness, or the operations and the cycle of a counterexample. The data is embedded
//! (`pack`), so the page is self-contained. A canvas draws only the visible part, so navigating a hundred thousand
//! operations is as fast as navigating a hundred.
//!
//! The timestamps of imported formats are only for display, and may go backwards. For these, the axis is the order of
//! events, and times are shown as details.

mod found;
mod html;
mod lanes;
mod pack;
mod points;

pub use found::{Found, RenderError};
pub use html::page;

use crate::history::{Event, Form, History, OpId};

/// The horizontal axis.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::IntoStaticStr)]
#[strum(serialize_all = "lowercase")]
enum Axis {
    /// Nanoseconds of the run.
    Time,
    /// Event indexes, whose order decides the verdict.
    Events,
}

impl Axis {
    fn of(history: &History) -> Axis {
        match history.form() {
            Form::Ordeal => Axis::Time,
            Form::Edn | Form::KeyValueLog | Form::JepsenLog => Axis::Events,
        }
    }

    /// The position of a nemesis event.
    fn of_event(self, event: &Event) -> u64 {
        match self {
            Axis::Time => event.time.0,
            Axis::Events => event.index,
        }
    }

    /// The position of an operation's invocation.
    fn start(self, history: &History, op: OpId) -> u64 {
        let operation = history.operation(op);
        match self {
            Axis::Time => operation.invoked_at().0,
            Axis::Events => operation.invoked_index(),
        }
    }

    /// The position of an operation's completion, if it has one.
    fn end(self, history: &History, op: OpId) -> Option<u64> {
        let operation = history.operation(op);
        match self {
            Axis::Time => operation.completed_at().map(|at| at.0),
            Axis::Events => operation.completed_index(),
        }
    }
}
