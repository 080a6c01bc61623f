//! Known bugs: findings that the user has accepted.

use std::fmt;
use std::str::FromStr;

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};

use super::{Finding, Signature};

const NO_REASON: &str = "a known bug requires a reason, such as the address of its report";

/// A `[[known_bug]]` of a system file, or a value of `--known-bug`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct KnownBug {
    pub(crate) signature: Signature,
    #[serde(deserialize_with = "reason")]
    pub(crate) reason: String,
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
        Ok(Self {
            signature: signature.parse()?,
            reason: reason.trim().to_owned(),
        })
    }
}

impl fmt::Display for KnownBug {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.signature, self.reason)
    }
}

/// A sentence for each known bug that none of the findings fits.
pub(crate) fn unseen(known: &[KnownBug], findings: &[Finding]) -> Vec<String> {
    let is_unseen = |bug: &&KnownBug| !findings.iter().any(|finding| finding.fits(&bug.signature));
    let sentence = |bug: &KnownBug| format!("Known bug not seen: {} ({})", bug.signature, bug.reason);
    known.iter().filter(is_unseen).map(sentence).collect()
}
