//! Items for Ordeal's own programs. They may change in any release.

use super::{Program, ProgramError};
use crate::history::{History, OpId};

/// A violation of a program's invariants.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// The program's words.
    pub message: String,
    /// The operations that it names.
    pub operations: Vec<OpId>,
}

/// Every violation of the program's invariants. No second process confirms them, so they are not a verdict.
///
/// # Errors
/// If the program fails, or has no invariants.
pub fn violations(program: &mut Program, history: &History) -> Result<Vec<Violation>, ProgramError> {
    program.violations(history)
}
