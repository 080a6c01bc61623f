//! The results of `crash`, in the forms that CI systems show.

use super::indented;
use nemesis::os::shell::quoted;
use ordeal_crash::{Summary, Verdict};
use ordeal_report::{junit_of_one, markdown};

/// A line with the command that was run, unless the results are too old to record it.
pub(super) fn command_line(crash: &Summary) -> Option<String> {
    let words = Vec::from_iter(crash.arguments.iter().map(|word| quoted(word)));
    (!words.is_empty()).then(|| format!("command: workloads {}", words.join(" ")))
}

pub(super) fn summary(crash: &Summary) -> String {
    let mark = match crash.verdict {
        Verdict::Valid => "✅",
        Verdict::Invalid => "❌",
        Verdict::Unknown => "⚠️",
    };
    let mut text = format!(
        "### {mark} Crash test of {}\n\n**{}**\n\n",
        markdown(&crash.system),
        markdown(&crash.headline)
    );
    text += &indented(command_line(crash).into_iter());
    for (number, finding) in (1..).zip(&crash.findings) {
        text += &format!(
            "\n**Finding {number}:** {}\n\nCause: {}\n\n",
            markdown(&finding.effect),
            markdown(&finding.cause)
        );
        let signature = finding.signature.iter().map(|it| format!("signature: {it}"));
        text += &indented(finding.code.iter().cloned().chain(signature));
    }
    crash
        .notes
        .iter()
        .fold(text, |text, note| text + "\nNote: " + &markdown(note) + "\n")
}

/// A JUnit test suite of one case.
pub(super) fn junit(crash: &Summary) -> String {
    let mut lines = vec![crash.headline.clone()];
    lines.extend(crash.findings.iter().map(|it| it.cause.clone()));
    // Add the reason for an inconclusive result only if there are findings. Without findings, the headline already
    // states that reason.
    lines.extend(crash.inconclusive.clone().filter(|_| !crash.findings.is_empty()));
    junit_of_one(
        &crash.system,
        "crash",
        crash.seconds,
        crash.assessment().grade(),
        &lines,
    )
}
