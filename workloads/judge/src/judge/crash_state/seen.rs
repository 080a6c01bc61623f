//! What was seen of a store or a check on one crash state.

use std::collections::HashSet;
use std::path::Path;
use std::sync::Arc;

use checker::history::Value;
use ordeal_model::{IncidentKind, Signature, is_separator};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::{ExitLog, Finding, failed_check_in};

/// The function, key and argument of an operation.
pub type Read = (&'static str, String, Value);
/// Reads with their results.
pub type Observed = Vec<(Read, Value)>;
/// The results of the reads after a start.
pub type Opening = Result<Observed, Unusable>;

#[derive(Debug, Clone)]
pub enum Seen {
    Recovery(Arc<Recovery>),
    /// What the store served during its load.
    Reads {
        found: Observed,
        is_restarted: bool,
    },
    Failure(Failure),
}

/// Why a store could not be used.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Unusable {
    pub why: String,
    /// Whether it was still running when the time was up.
    pub timed_out: bool,
    pub has_exited: bool,
}

/// What a store recovered from one state of its disks.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Recovery {
    pub first: Opening,
    /// The writes that followed. There are none if the store has no room for them even without a crash.
    pub further: Vec<Read>,
    /// With a user's own workload, what the last of those writes returned. The earlier ones are indeterminate.
    pub results: Vec<Value>,
    /// The start after those writes and a kill.
    pub again: Opening,
    /// The first failed check that the store has logged.
    pub assertion: Option<Failure>,
}

impl Recovery {
    pub fn timed_out(&self) -> bool {
        self.again.as_ref().is_err_and(|unusable| unusable.timed_out)
    }
}

/// An observation that does not depend on the writes before the crash.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Failure {
    /// The command of `--check` has failed.
    Check { quote: String, check: CheckFailure },
    /// A node has exited by itself.
    Exit { quote: String, check: CheckFailure },
    /// A node has logged a failed check of its own.
    Logged { line: String, check: CheckFailure },
    /// A node has not served its dump.
    Unavailable { node: String, why: String },
    /// A node shows the keys of a sequence of `exercise` as `found`. The recording ended with them as `expected`.
    Sequence {
        node: String,
        prefix: String,
        requests: Vec<String>,
        expected: Json,
        found: Json,
    },
}

impl Failure {
    /// The command of `--check` has ended with `status`. `data` has the words that its `log` may take from the data.
    pub fn of_check(status: String, quote: String, log: &Path, data: Option<&HashSet<String>>) -> Self {
        let check = CheckFailure::of_exit(status, log, data);
        Self::Check { quote, check }
    }

    pub fn of_exit(quote: String, log: &Path) -> Self {
        let check = CheckFailure::of_exit("exited".to_owned(), log, None);
        Self::Exit { quote, check }
    }

    /// The first failed check in a node's `log`. `fatal` has the patterns of `fatal_log`.
    pub fn in_log(log: &Path, fatal: &[String]) -> Option<Self> {
        let (finding, line) = failed_check_in(log, fatal)?;
        let check = CheckFailure::of_assertion(&finding);
        Some(Self::Logged { line, check })
    }
}

/// How a command or a node has failed.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CheckFailure {
    pub status: String,
    /// Its error message.
    pub line: String,
    /// The words of that message that do not depend on the data.
    pub words: String,
}

impl CheckFailure {
    pub(super) fn of_assertion(finding: &Finding) -> Self {
        Self {
            status: IncidentKind::Assertion.name().to_owned(),
            line: finding.messages.first().cloned().unwrap_or_default(),
            words: finding.signature.line.clone().unwrap_or_default(),
        }
    }

    pub(super) fn of_exit(status: String, log: &Path, data: Option<&HashSet<String>>) -> Self {
        let line = ExitLog::read(log).and_then(ExitLog::line).unwrap_or_default();
        Self {
            status,
            words: stable_words(&line, data),
            line,
        }
    }
}

/// The words of a message or of a command's output.
pub fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c| is_separator(c) || "[]{}`".contains(c))
        .map(|word| word.trim_end_matches('.'))
}

/// The words of an error message, with placeholders for numbers, paths, quoted values and `data`.
fn stable_words(line: &str, data: Option<&HashSet<String>>) -> String {
    let quoted = regex_lite::Regex::new(r#"(^|[\s(\[{=])b?('[^']*'|"[^"]*")"#).expect("valid");
    let line = quoted.replace_all(line, " * ");
    let is_data = |word: &str| {
        !word.is_empty() && !word.contains(char::is_numeric) && data.is_some_and(|data| data.contains(word))
    };
    let kept = Vec::from_iter(words(&line).map(|word| if is_data(word) { "*" } else { word }));
    Signature::new("")
        .with_message(&kept.join(" "))
        .line
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    #[test]
    fn message_of_a_check_loses_its_data() {
        let data = ["seg_qwerty", "alice"].map(String::from).into();
        for (line, words) in [
            ("cannot read seg_qwerty.", "cannot read *"),
            ("user alice: 3 rows are lost", "user * rows are lost"),
            (
                "ValueError: bad record b'pa' in [\"x y\"]",
                "ValueError bad record * in *",
            ),
        ] {
            assert_eq!(super::stable_words(line, Some(&data)), words);
        }
    }
}
