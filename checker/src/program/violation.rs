//! Violations of the invariants of a program, and the words that it gave for them.

use super::{Program, ProgramError};
use crate::history::{History, OpId};
use crate::verdict::Counterexample;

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

/// The suffix that follows the number of violations in a counterexample's sentence.
const IN_ALL: &str = " violations in all)";

/// Appends the total number of violations to the first one's message, if there are several. A counterexample stores
/// only this combined sentence, so `message` has to strip the count again.
pub(super) fn counted(message: String, count: usize) -> String {
    match count {
        1 => message,
        _ => format!("{message} ({count}{IN_ALL}"),
    }
}

/// The program's own message about the violated invariant in `found`, without the count of violations.
#[must_use]
pub fn message(found: &Counterexample) -> &str {
    let counted = (found.sentence.strip_suffix(IN_ALL)).and_then(|it| it.rsplit_once(" ("));
    counted.map_or(&found.sentence, |it| it.0)
}

/// The operation that the program's model rejected in `found`, and its reasons, if it gave any.
#[must_use]
pub fn rejection(found: &Counterexample) -> Option<(&str, &str)> {
    crate::explain::rejection_in(&found.sentence)
}
