//! Output of `checker check` for a broker's queue or log.

use std::path::Path;

use checker::broker::BrokerAnalysis;

use super::inform;
use super::output::explain_verdict;

/// Prints the reason for the verdict, the numbers of messages and the anomalies on stderr.
pub(crate) fn explain_findings(file: &Path, result: &BrokerAnalysis) {
    explain_verdict(file, &result.analysis.verdict);
    let name = file.display();
    let counts = result
        .messages
        .iter()
        .map(|(what, count)| format!("{count} {what}"));
    let promise = result
        .promise
        .as_ref()
        .map(|promise| format!("checked as {promise}; "));
    let counts = counts.collect::<Vec<_>>().join(", ");
    inform(format_args!(
        "{name}: {}messages: {counts}",
        promise.unwrap_or_default()
    ));
    for note in &result.analysis.notes {
        inform(format_args!("{name}: {note}"));
    }
    let findings = result.findings.iter().map(|finding| {
        let allowed = if finding.forbidden { "" } else { ", allowed" };
        format!("{} ({}{allowed})", finding.anomaly, finding.count)
    });
    if !result.findings.is_empty() {
        inform(format_args!(
            "{name}: found {}",
            findings.collect::<Vec<_>>().join(", ")
        ));
    }
}
