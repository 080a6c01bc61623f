//! The results of `crash`, in the forms that CI systems show.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use serde::Deserialize;

use crate::report::{Escaped, markdown};

/// A part of `crash.json`.
#[derive(Debug, Deserialize)]
pub(super) struct Exploration {
    pub(super) verdict: Verdict,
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
        for (number, finding) in (1..).zip(&self.findings) {
            text += &format!(
                "{number}. {}\n   - Cause: {}\n",
                markdown(&finding.effect),
                markdown(&finding.cause)
            );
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
