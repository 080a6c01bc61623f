//! Errors of a user's program.

use std::time::Duration;

use thiserror::Error;

use crate::model::CheckError;
use crate::proof::ProofError;

/// Why a program gave no operations, or no verdict.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum ProgramError {
    /// The program could not be started.
    #[error("cannot start the workload program {command}: {problem}")]
    Start {
        /// The program's name.
        command: String,
        /// The operating system's error.
        problem: std::io::Error,
    },
    /// The program exited, or closed its output.
    #[error("the workload program stopped ({status}) before {awaited}; see its standard error")]
    Crashed {
        /// What it should have sent.
        awaited: String,
        /// Its exit status.
        status: String,
    },
    /// The program did not respond in time.
    #[error(
        "the workload program did not send {awaited} within {timeout:?}; it must flush each line, and if it is only \
         slow, increase its timeout"
    )]
    Hung {
        /// What it should have sent.
        awaited: String,
        /// The time that it had.
        timeout: Duration,
    },
    /// The program responded with an error.
    #[error("the workload program failed at {request}: {message}")]
    Failed {
        /// The request.
        request: String,
        /// The program's message.
        message: String,
    },
    /// The program broke the protocol.
    #[error("the workload program broke the protocol in {place}: {problem}; it sent {sent}")]
    Protocol {
        /// The greeting or the response that is wrong.
        place: String,
        /// What is wrong.
        problem: String,
        /// What it sent.
        sent: String,
    },
    /// Two processes of the program gave different responses to one request.
    #[error(
        "the workload program is not deterministic: {request} gave {first} and then {second}; a response must depend \
         only on its request, so use no clock, randomness or earlier request, and sort what comes from a set"
    )]
    NotDeterministic {
        /// The request.
        request: String,
        /// The first response.
        first: String,
        /// The second response.
        second: String,
    },
    /// The program does not fit the history or the task, or its model contradicts itself.
    #[error("{0}")]
    Unfit(String),
    /// The history cannot be checked.
    #[error(transparent)]
    Check(Box<CheckError>),
    /// The results cannot be verified.
    #[error(transparent)]
    Proof(Box<ProofError>),
}

impl From<CheckError> for ProgramError {
    fn from(error: CheckError) -> Self {
        ProgramError::Check(Box::new(error))
    }
}

impl From<ProofError> for ProgramError {
    fn from(error: ProofError) -> Self {
        ProgramError::Proof(Box::new(error))
    }
}

impl ProgramError {
    pub(super) fn protocol(place: &str, problem: &str, sent: &str) -> ProgramError {
        ProgramError::Protocol {
            place: place.to_owned(),
            problem: problem.to_owned(),
            sent: shortened(sent),
        }
    }
}

/// The most characters of a request or response that a message quotes.
const QUOTED: usize = 240;

/// The beginning of a text, for a message.
pub(super) fn shortened(text: &str) -> String {
    match text.char_indices().nth(QUOTED) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
