//! The outcome of verifying a proof.

use std::fmt;

use crate::history::{History, OpId};
use crate::verdict::Asked;

/// What became of a proof.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Proof {
    /// It proves what it claims; with what a person should know about that.
    Holds {
        /// Which question it answers.
        question: Asked,
        /// What was shown: that the history is legal, or illegal, and in what sense.
        shown: String,
        /// What could not be decided on the way, and does not matter to what was shown.
        notes: Vec<String>,
    },
    /// It does not, and this is why.
    Wrong(Fault),
    /// It cannot be told.
    Undecided(String),
}

/// What is wrong with a proof.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// Where in the results: `counterexample.operations[2].output`.
    pub place: String,
    /// The line of the history that says otherwise, if one does.
    pub line: Option<u64>,
    /// What is wrong.
    pub problem: String,
}

impl Proof {
    /// The exit code: 0 if it holds, 1 if it is wrong, 2 if it cannot be told.
    pub fn exit_code(&self) -> u8 {
        match self {
            Proof::Holds { .. } => 0,
            Proof::Wrong(_) => 1,
            Proof::Undecided(_) => 2,
        }
    }
}

impl Fault {
    pub(super) fn new(place: impl Into<String>, problem: impl Into<String>) -> Fault {
        Fault {
            place: place.into(),
            line: None,
            problem: problem.into(),
        }
    }

    /// One that a line of the history shows.
    pub(super) fn at(
        history: &History,
        op: OpId,
        place: impl Into<String>,
        problem: impl Into<String>,
    ) -> Fault {
        Fault {
            line: Some(history.operation(op).line()),
            ..Fault::new(place, problem)
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}: {}", self.place, self.problem)?;
        match self.line {
            Some(line) => write!(out, " (line {line} of the history)"),
            None => Ok(()),
        }
    }
}

impl From<Fault> for Proof {
    fn from(fault: Fault) -> Proof {
        Proof::Wrong(fault)
    }
}

pub(super) const UNKNOWN: &str = "the results say that the verdict is unknown, so there is nothing to check";
