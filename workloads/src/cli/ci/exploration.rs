//! The results of `crash`, in the forms that CI systems show.

use super::indented;
use crate::crash::{Summary, Verdict};
use crate::report::{Escaped, markdown};
use crate::system::quoted;

impl Summary {
    pub(super) fn has_only_known_bugs(&self) -> bool {
        !self.findings.is_empty() && self.findings.iter().all(|finding| finding.known.is_some())
    }

    /// A line with the command that was run, unless the results are too old to record it.
    pub(super) fn command_line(&self) -> Option<String> {
        let words = Vec::from_iter(self.arguments.iter().map(|word| quoted(word)));
        (!words.is_empty()).then(|| format!("command: workloads {}", words.join(" ")))
    }

    pub(super) fn markdown(&self) -> String {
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
