//! Relates the findings of a run to the bugs that the user has accepted.

use std::collections::BTreeSet;

use ordeal_model::words::{is_variable, named_file, tokens};
use ordeal_model::{ANY, IncidentKind, KnownBug, Signature, fault_kind, file_pattern};
use serde::{Deserialize, Serialize};

use super::Finding;

/// Returns notes for the user about the `known` bugs. A known bug gets a note if it matches no finding, if part of its
/// signature is interpreted more broadly than it was typed, or if it may be accepting several different bugs.
pub fn unseen(known: &[KnownBug], findings: &[Finding]) -> Vec<String> {
    notes(known, findings, "")
}

/// Like [`unseen`], but for a single run. The check of a run stops at a finding that is not a known bug, so if there is
/// such a finding, the note about an unseen known bug adds that the finding may hide it.
pub fn unseen_in_run(known: &[KnownBug], findings: &[Finding]) -> Vec<String> {
    match findings.iter().any(|it| it.known.is_none()) {
        true => notes(known, findings, ". The new finding may hide it"),
        false => unseen(known, findings),
    }
}

/// Returns a warning if the known bug `bug` matched findings whose signatures have a more specific location, because it
/// may then be accepting several different bugs.
fn covered(bug: &Signature, findings: &[Finding]) -> Option<String> {
    let accepted = findings
        .iter()
        .filter(|it| it.fits(bug) && it.signature.frame.is_some() && it.signature.frame != bug.frame);
    let symptoms = BTreeSet::from_iter(accepted.map(|it| format!("`{}`", it.signature.symptom())));
    (bug.what != ANY && !symptoms.is_empty()).then(|| {
        format!(
            "Known bug `{bug}` is broad enough to accept several bugs. It covered {}",
            Vec::from_iter(symptoms).join(", ")
        )
    })
}

fn notes(known: &[KnownBug], findings: &[Finding], if_unseen: &str) -> Vec<String> {
    let sentence = |KnownBug { signature, reason }: &KnownBug| {
        let is_unmatched = signature.is_vague() || !findings.iter().any(|finding| finding.fits(signature));
        if signature.lacks_reason() && is_unmatched {
            let crashes = findings.iter().map(|it| it.signature.symptom());
            let new = crashes.filter(|it| it.what == IncidentKind::Crash.name() && !it.is_vague());
            let advice = new
                .map(|it| format!(" If this run's crash is that bug, use `{it}`"))
                .next();
            return Some(format!(
                "Known bug `{signature}` is refused, because different crashes share those words.{}",
                advice.unwrap_or_default()
            ));
        }
        if is_unmatched {
            return Some(format!("Known bug not seen: {signature} ({reason}){if_unseen}"));
        }
        let faults = signature
            .needs
            .iter()
            .flatten()
            .map(|it| (it.as_str(), fault_kind(it).to_owned()));
        let file = signature.file.iter().map(|it| (it.as_str(), file_pattern(it)));
        let values = signature.line.iter().flat_map(|line| tokens(line));
        let values = values.filter(|it| is_variable(it) && named_file(it).is_none());
        let parts = faults.chain(file).chain(values.map(|it| (it, ANY.to_owned())));
        let widened = Vec::from_iter(
            parts
                .filter(|(typed, read)| typed != read)
                .map(|(typed, read)| format!("`{typed}` as `{read}`")),
        );
        (!widened.is_empty())
            .then(|| format!("Known bug `{signature}` is matched with {}", widened.join(", ")))
    };
    let broad = known.iter().filter_map(|bug| covered(&bug.signature, findings));
    let vague = findings
        .iter()
        .find(|it| it.known.is_none() && it.signature.is_vague());
    let vague = vague.map(|it| {
        format!(
            "`{}` gives no reason, so it accepts nothing as a known bug. Replace its words with some from the quoted log line",
            it.signature.symptom()
        )
    });
    known
        .iter()
        .filter_map(sentence)
        .chain(broad)
        .chain(vague)
        .collect()
}

/// What a run must lack for a known bug not to show.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct Trigger {
    pub faults: BTreeSet<String>,
    pub file: Option<String>,
}

impl Trigger {
    /// `None` if the finding is new or needs no fault. If its known bug does not say, the nearest faults are suspected.
    pub fn of(finding: &Finding, known: &[KnownBug]) -> Option<Self> {
        let bug = &finding.known_as(known)?.signature;
        let needs = bug.needs.as_ref().or(finding.signature.needs.as_ref());
        let faults = needs.unwrap_or(&finding.circumstances.nearest_faults);
        // The other sequences of an exercise are checked in any case.
        let is_isolated =
            finding.signature.what == IncidentKind::StateDiffers.name() && finding.signature.frame.is_some();
        (!faults.is_empty() && !is_isolated).then(|| Self {
            faults: faults.iter().map(|it| fault_kind(it).to_owned()).collect(),
            file: bug.file.as_deref().map(file_pattern),
        })
    }
}
