//! Asks the user for consent.

use std::io::{IsTerminal, stdin};

/// Asks a yes-or-no question on the terminal; the default is no. Returns `None` if standard input is not a terminal.
#[must_use]
pub fn confirm(question: &str) -> Option<bool> {
    stdin().is_terminal().then(|| {
        crate::complain!("{question} [y/N]");
        let mut answer = String::new();
        stdin().read_line(&mut answer).is_ok() && matches!(&*answer.trim().to_lowercase(), "y" | "yes")
    })
}
