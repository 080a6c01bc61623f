//! The results of `crash`, in the forms that CI systems show.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use serde::Deserialize;

use super::indented;
use crate::report::{Escaped, markdown};
use crate::system::quoted;

/// A part of `crash.json`.
#[derive(Debug, Deserialize)]
pub(super) struct Exploration {
    pub(super) verdict: Verdict,
    #[serde(default)]
    pub(super) arguments: Vec<String>,
    pub(super) headline: String,
    pub(super) system: String,
    pub(super) findings: Vec<CrashFinding>,
    pub(super) notes: Vec<String>,
    #[serde(default)]
    pub(super) versions: BTreeMap<String, String>,
}

#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Verdict {
    Valid,
    Invalid,
    Unknown,
}

#[derive(Debug, Deserialize)]
pub(super) struct CrashFinding {
    pub(super) cause: String,
    pub(super) effect: String,
    pub(super) signature: Option<String>,
    #[serde(default)]
    pub(super) code: Vec<String>,
    /// Why the bug is accepted, if it is a known one.
    pub(super) known: Option<String>,
}

impl Exploration {
    /// `None` if the folder has no such results.
    pub(super) fn read(folder: &Path) -> Result<Option<Self>> {
        let path = folder.join(crate::crash::RESULTS);
        let read = || anyhow::Ok(serde_json::from_slice::<Self>(&fs::read(&path)?)?);
        (path.is_file().then(read).transpose()).with_context(|| format!("cannot read {}", path.display()))
    }

    pub(super) fn has_only_known_bugs(&self) -> bool {
        !self.findings.is_empty() && self.findings.iter().all(|finding| finding.known.is_some())
    }

    /// A line with the command that was run, unless the results are too old to record it.
    pub(super) fn command_line(&self) -> Option<String> {
        let words = Vec::from_iter(self.arguments.iter().map(|word| quoted(word)));
        (!words.is_empty()).then(|| format!("command: workloads {}", words.join(" ")))
    }

    pub(super) fn summary(&self) -> String {
        let mark = match self.verdict {
            Verdict::Valid => "✅",
            Verdict::Invalid => "❌",
            Verdict::Unknown => "⚠️",
        };
        let mut text = format!(
            "### {mark} Crash test of {}\n\n**{}**\n\n",
            markdown(&self.system),
            markdown(&self.headline)
        );
        text += &indented(self.command_line().into_iter());
        for (number, finding) in (1..).zip(&self.findings) {
            text += &format!(
                "\n**Finding {number}:** {}\n\nCause: {}\n\n",
                markdown(&finding.effect),
                markdown(&finding.cause)
            );
            let signature = finding.signature.iter().map(|it| format!("signature: {it}"));
            text += &indented(finding.code.iter().cloned().chain(signature));
        }
        self.notes
            .iter()
            .fold(text, |text, note| text + "\nNote: " + &markdown(note) + "\n")
    }

    /// A JUnit test suite of one case.
    pub(super) fn junit(&self) -> String {
        let causes: String = self.findings.iter().map(|it| format!("\n{}", it.cause)).collect();
        let (name, headline, causes) = (Escaped(&self.system), Escaped(&self.headline), Escaped(&causes));
        let tag = match self.verdict {
            Verdict::Valid => "system-out",
            Verdict::Invalid if self.has_only_known_bugs() => "skipped",
            Verdict::Invalid => "failure",
            Verdict::Unknown => "error",
        };
        format!(
            "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuite name=\"{name}\" tests=\"1\">\n\
             <testcase classname=\"{name}\" name=\"crash\"><{tag}>{headline}{causes}</{tag}></testcase>\n</testsuite>\n"
        )
    }
}
