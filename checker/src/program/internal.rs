//! Items for Ordeal's own programs. They may change in any release.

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

/// The end of a sentence that counts the violations.
const IN_ALL: &str = " violations in all)";

/// The sentence for the first of `count` violations. A counterexample has no field for the message alone.
pub(super) fn counted(message: String, count: usize) -> String {
    match count {
        1 => message,
        _ => format!("{message} ({count}{IN_ALL}"),
    }
}

/// What the program said of the violated invariant in `found`.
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
