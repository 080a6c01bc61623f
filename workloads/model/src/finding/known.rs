//! Known bugs: findings that the user has accepted.

use std::collections::BTreeSet;
use std::str::FromStr;

use nemesis::plan::{FAULT_NAMES, OVERRIDABLE_FAULT_NAMES, specs_named};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};

use super::words::{is_variable, named_file, tokens};
use super::{ANY, Finding, IncidentKind, Signature, fault_kind, file_pattern};

const NO_REASON: &str = "a known bug requires a reason, such as the address of its report";
/// What a signature can start with. A cycle or a missing order may also end in `-process` or `-realtime`.
const ANOMALIES: &str = "stale-read phantom-value read-from-the-future lost-write missing-write duplicate \
    failed-write-visible divergence non-atomic-cas wrong-cas wrong-mismatch no-order invariant violation \
    two-leaders assertion crash data-lost no-recovery revision-decreased revision-reused does-not-open wrong-data check-failed \
    garbage-read duplicate-elements cyclic-versions incompatible-order G0 G1a G1b G1c G-single G-nonadjacent G2-item \
    dirty-update future-read internal non-repeatable-read lost-update no-serial-order no-snapshot-order long-fork \
    wrong-total negative-value nil-balance unexpected-key watch-gap watch-duplicate watch-order watch-disagreement \
    revision-order inconsistent-offsets unexpected redelivered-after-ack redelivered out-of-order precommitted-read \
    int-nonmonotonic-poll int-poll-skip nonmonotonic-poll poll-skip int-nonmonotonic-send nonmonotonic-send \
    int-send-skip state-differs fractured-read missed-own-write writes-out-of-order causality-violation missing-key \
    resurrected-key repeated-key misordered-keys unrequested-key torn-scan phantom wrong-delete";

/// A `[[known_bug]]` of a system file, or a value of `--known-bug`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[serde(deny_unknown_fields)]
#[display("{signature}={reason}")]
pub struct KnownBug {
    pub signature: Signature,
    #[serde(deserialize_with = "reason")]
    pub reason: String,
}

impl KnownBug {
    pub(super) fn accepts(&self, finding: &Finding) -> bool {
        !self.signature.is_vague() && finding.fits(&self.signature)
    }
}

fn reason<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    let reason = Some(String::deserialize(deserializer)?).filter(|reason| !reason.trim().is_empty());
    reason.ok_or_else(|| D::Error::custom(NO_REASON))
}

impl FromStr for KnownBug {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parts = text
            .split_once('=')
            .filter(|(_, reason)| !reason.trim().is_empty());
        let (signature, reason) = parts
            .ok_or_else(|| format!("{NO_REASON}: write SIGNATURE=REASON, with `;` only between two bugs"))?;
        let signature: Signature = signature.parse()?;
        check_anomalies(&signature)?;
        Ok(Self {
            signature,
            reason: reason.trim().to_owned(),
        })
    }
}

/// Refuses a known bug that can never fit. `actions` are the names of the system's own faults.
pub fn validate(known: &[KnownBug], actions: &[&str]) -> Result<(), String> {
    let built_in = FAULT_NAMES
        .iter()
        .chain(OVERRIDABLE_FAULT_NAMES)
        .filter_map(|name| specs_named(name));
    let families = built_in.flatten().map(|fault| fault_kind(fault.kind.family()));
    let kinds = Vec::from_iter(
        families
            .chain(["hold-fsync", "cut", "links"])
            .chain(actions.iter().copied()),
    );
    known.iter().try_for_each(|KnownBug { signature, .. }| {
        let mut needs = signature.needs.iter().flatten();
        check_anomalies(signature)
            .and_then(|()| needs.try_for_each(|need| check_name("kind of fault", fault_kind(need), &kinds)))
            .map_err(|why| format!("known bug `{signature}`: {why}"))
    })
}

fn check_anomalies(signature: &Signature) -> Result<(), String> {
    let names = Vec::from_iter(ANOMALIES.split(' ').chain([ANY]));
    signature.what.split('|').try_for_each(|what| {
        check_name(
            "anomaly",
            what.trim_end_matches("-process").trim_end_matches("-realtime"),
            &names,
        )
    })
}

fn check_name(noun: &str, typed: &str, names: &[&str]) -> Result<(), String> {
    let likeness = |name: &&&str| (strsim::jaro_winkler(typed, name) * 1e6) as u32;
    match names.iter().max_by_key(likeness).filter(|it| **it != typed) {
        Some(meant) => Err(format!(
            "unknown {noun} `{typed}`; did you mean `{meant}`? Copy the signature from a report"
        )),
        None => Ok(()),
    }
}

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
        let bug = &known.iter().find(|bug| bug.accepts(finding))?.signature;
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
