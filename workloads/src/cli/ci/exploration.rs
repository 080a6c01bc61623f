//! The results of `crash`, in the forms that CI systems show.

use super::indented;
use crate::crash::{Summary, Verdict};
use crate::report::{junit_of_one, markdown};
use nemesis::os::shell::quoted;

impl Summary {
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
        let mut lines = vec![self.headline.clone()];
        lines.extend(self.findings.iter().map(|it| it.cause.clone()));
        // Add the reason for an inconclusive result only if there are findings. Without findings, the headline already
        // states that reason.
        lines.extend(self.inconclusive.clone().filter(|_| !self.findings.is_empty()));
        junit_of_one(
            &self.system,
            "crash",
            self.seconds,
            self.assessment().grade(),
            &lines,
        )
    }
}
