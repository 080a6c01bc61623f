//! Known bugs: findings that the user has accepted.

use std::str::FromStr;

use nemesis::plan::{FAULT_NAMES, OVERRIDABLE_FAULT_NAMES, specs_named};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};

use super::{ANY, Signature, fault_kind};

const NO_REASON: &str = "a known bug requires a reason, such as the address of its report";
/// What a signature can start with. A cycle or a missing order may also end in `-process` or `-realtime`.
const ANOMALIES: &str = "stale-read phantom-value read-from-the-future lost-write missing-write duplicate \
    failed-write-visible divergence non-atomic-cas wrong-cas wrong-mismatch no-order invariant violation \
    forbidden-event two-leaders assertion crash data-lost no-recovery revision-decreased revision-reused does-not-open wrong-data check-failed \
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
