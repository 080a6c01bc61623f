//! The outcome of verifying a proof.

use std::fmt;

use derive_more::From;

use crate::history::{History, OpId};
use crate::verdict::Asked;

/// The result of verifying a proof.
#[derive(Clone, Debug, From, PartialEq, Eq)]
pub enum Proof {
    /// The proof is correct.
    Holds {
        /// The property that was verified.
        question: Asked,
        /// What was proved: that the history is valid or invalid, and in what sense.
        shown: String,
        /// Details that were left undecided and do not affect the proof.
        notes: Vec<String>,
    },
    /// The proof is wrong, for this reason.
    #[from]
    Wrong(Fault),
    /// The proof could be neither confirmed nor refuted, for this reason.
    Undecided(String),
}

/// What is wrong with a proof.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// The path in the results, such as `counterexample.operations[2].output`.
    pub place: String,
    /// The line of the history that contradicts the proof, if any.
    pub line: Option<u64>,
    /// What is wrong.
    pub problem: String,
}

impl Proof {
    /// A proof that holds without notes.
    pub(super) fn holds(question: Asked, shown: impl Into<String>) -> Proof {
        Proof::Holds {
            question,
            shown: shown.into(),
            notes: Vec::new(),
        }
    }

    /// The exit code: 0 if the proof holds, 1 if it is wrong, 2 if it is undecided.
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

    /// Creates a fault that points to the history line of `op`.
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

pub(super) const UNKNOWN: &str = "the results say that the verdict is unknown, so there is nothing to check";
