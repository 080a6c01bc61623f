//! Output of `checker check` for a broker's queue or log.

use std::path::Path;

use checker::broker::BrokerAnalysis;
use itertools::Itertools;

use super::note;
use super::output::explain_verdict;

/// Prints the reason for the verdict, the numbers of messages and the anomalies on stderr.
pub(crate) fn explain_findings(file: &Path, result: &BrokerAnalysis) {
    explain_verdict(file, &result.analysis.verdict);
    let counts = result
        .messages
        .iter()
        .map(|(what, count)| format!("{count} {what}"))
        .join(", ");
    match &result.promise {
        Some(promise) => note(file, format!("checked as {promise}; messages: {counts}")),
        None => note(file, format!("messages: {counts}")),
    }
    result.analysis.notes.iter().for_each(|line| note(file, line));
    let mut findings = result.findings.iter().map(|finding| {
        let allowed = if finding.forbidden { "" } else { ", allowed" };
        format!("{} ({}{allowed})", finding.anomaly, finding.count)
    });
    if !result.findings.is_empty() {
        note(file, format!("found {}", findings.join(", ")));
    }
}
