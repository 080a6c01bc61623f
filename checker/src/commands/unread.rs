//! Errors from opening a history.

use checker::history::{Flaw, HistoryError};
use checker::{Analysis, Limit, Verdict};

/// Why a history was not read.
#[derive(Debug, derive_more::Display, derive_more::From)]
pub(crate) enum Unread {
    Refused(String),
    #[from]
    Failed(HistoryError),
}

impl Unread {
    pub(crate) fn is_empty(&self) -> bool {
        let endings = [": the table has no rows", ": the history is empty"];
        matches!(self, Unread::Failed(error) if endings.iter().any(|it| error.to_string().ends_with(it)))
    }

    /// Turns a read that reached the memory limit into an unknown verdict. Any other failure becomes an error
    /// message.
    pub(crate) fn into_unknown(self) -> Result<Analysis, String> {
        let Unread::Failed(HistoryError::Malformed {
            place,
            flaw: flaw @ Flaw::MemoryLimit(_),
        }) = &self
        else {
            return Err(self.to_string());
        };
        let why = format!("reading stopped at line {}: {flaw}", place.line);
        Ok(Analysis::new(Verdict::Unknown(Limit::GivenUp { why }), "", 0))
    }
}
