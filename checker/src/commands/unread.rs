//! Errors from opening a history.

use checker::history::{Flaw, HistoryError};
use checker::{Analysis, Limit, Verdict};

/// Why a history was not read.
#[derive(Debug)]
pub(crate) enum Unread {
    Refused(String),
    Failed(HistoryError),
}

impl From<HistoryError> for Unread {
    fn from(error: HistoryError) -> Unread {
        Unread::Failed(error)
    }
}

impl Unread {
    pub(crate) fn is_empty(&self) -> bool {
        let endings = [": the table has no rows", ": the history is empty"];
        matches!(self, Unread::Failed(error) if endings.iter().any(|it| error.to_string().ends_with(it)))
    }

    pub(crate) fn into_message(self) -> String {
        match self {
            Unread::Refused(message) => message,
            Unread::Failed(error) => error.to_string(),
        }
    }

    /// Turns a read that reached the memory limit into an unknown verdict. Any other failure becomes an error
    /// message.
    pub(crate) fn into_unknown(self) -> Result<Analysis, String> {
        let Unread::Failed(HistoryError::Malformed {
            place,
            flaw: flaw @ Flaw::MemoryLimit(_),
        }) = &self
        else {
            return Err(self.into_message());
        };
        let why = format!("reading stopped at line {}: {flaw}", place.line);
        Ok(Analysis::new(Verdict::Unknown(Limit::GivenUp { why }), "", 0))
    }
}
