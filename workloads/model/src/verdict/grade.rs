//! The result of a command, and the forms in which users and their CI systems see it.

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The result of a command. The variants are ordered from worst to best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Grade {
    /// The command found a new bug.
    Fail,
    /// The command reached no verdict, because the harness failed or the system did not start.
    Broken,
    Inconclusive,
    /// The result is conclusive, and every bug found is one that the user has listed as known.
    KnownOnly,
    Pass,
}

impl Grade {
    /// The grade of a command whose runs must all pass: the worst of their grades, or inconclusive if there are no
    /// runs.
    pub fn of_all(runs: impl IntoIterator<Item = Self>) -> Self {
        runs.into_iter().min().unwrap_or(Self::Inconclusive)
    }

    pub fn is_pass(self) -> bool {
        self >= Self::KnownOnly
    }

    pub fn exit_code(self) -> u8 {
        match self {
            Self::Pass | Self::KnownOnly => 0,
            Self::Fail => 1,
            Self::Inconclusive => 2,
            Self::Broken => 255,
        }
    }

    /// Converts a child process's exit code to a grade.
    pub fn of_exit_code(code: u8) -> Self {
        let mut grades = [Self::Pass, Self::Fail, Self::Inconclusive].into_iter();
        grades.find(|it| it.exit_code() == code).unwrap_or(Self::Broken)
    }

    /// The last line that a command prints. It follows Jepsen's wording, because scripts search for it.
    pub fn last_line(self) -> &'static str {
        match self {
            Self::Pass => "Everything looks good! ヽ(‘ー`)ノ",
            Self::KnownOnly => "Only known bugs were found.",
            Self::Fail => "Analysis invalid! (ﾉಥ益ಥ）ﾉ ┻━┻",
            Self::Inconclusive | Self::Broken => {
                "Errors occurred during analysis, but no anomalies found. ಠ~ಠ"
            }
        }
    }

    /// The XML element that reports this grade in a JUnit test case. CI systems count `error` as a failed test, and
    /// `skipped` as a passed one.
    pub fn junit_tag(self) -> &'static str {
        match self {
            Self::Pass => "system-out",
            Self::KnownOnly => "skipped",
            Self::Fail => "failure",
            Self::Inconclusive | Self::Broken => "error",
        }
    }

    /// The severity of an annotation on GitHub.
    pub fn annotation_level(self) -> &'static str {
        match self {
            Self::Pass => "notice",
            Self::KnownOnly | Self::Inconclusive => "warning",
            Self::Fail | Self::Broken => "error",
        }
    }
}

/// Whether the system kept its promises. `results.json` has it as `true`, `false` or `"unknown"`, as in Jepsen.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Value", into = "Value")]
pub enum Validity {
    Valid,
    Invalid,
    #[default]
    Unknown,
}

impl From<Value> for Validity {
    fn from(value: Value) -> Self {
        match value {
            Value::Bool(true) => Self::Valid,
            Value::Bool(false) => Self::Invalid,
            _ => Self::Unknown,
        }
    }
}

impl From<Validity> for Value {
    fn from(validity: Validity) -> Self {
        match validity {
            Validity::Valid => true.into(),
            Validity::Invalid => false.into(),
            Validity::Unknown => "unknown".into(),
        }
    }
}
