//! The situations that a run reached. A pass says nothing about a bug that needs another one.
//!
//! Their names appear in `results.json` and on command lines, so they must not change.

use std::collections::BTreeMap;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize};

/// Something that happened in a run. It names no key, node or time, so that runs can be compared.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, derive_more::Display)]
#[serde(try_from = "String", into = "String")]
pub enum Situation {
    /// `fault:kill`: a fault of this family took effect.
    #[display("fault:{_0}")]
    Fault(String),
    /// Another node took over the keys of a node that a fault had removed.
    #[display("failover")]
    Failover,
    /// The nodes that a fault had stopped or cut off responded again.
    #[display("recovery")]
    Recovery,
    /// A node logged the line that the system file gives for the receipt of a snapshot.
    #[display("snapshot-transfer")]
    SnapshotTransfer,
    /// A power failure discarded data that had not been synced.
    #[display("unsynced-data-lost")]
    UnsyncedDataLost,
    /// A write overlapped another operation on its key.
    #[display("overlap")]
    Overlap,
    /// `result:book:true`: a function had this kind of result.
    #[display("result:{f}:{kind}")]
    Result { f: String, kind: String },
    /// `crash-state:NAME`: `workloads crash` checked a disk state of this kind.
    #[display("crash-state:{_0}")]
    CrashState(String),
}

impl Situation {
    /// The kind of result of a read that found nothing.
    pub const EMPTY: &str = "empty";
    /// The kind of result of an operation that had no effect.
    pub const FAILED: &str = "failed";
    /// The kind of result of an operation that may have had an effect.
    pub const INDETERMINATE: &str = "indeterminate";

    const PLAIN: [Self; 5] = [
        Self::Failover,
        Self::Recovery,
        Self::SnapshotTransfer,
        Self::UnsyncedDataLost,
        Self::Overlap,
    ];

    /// Whether the load or a fault brings it about, so that a fixed system must still reach it. The others may be the
    /// work of the defect, and vanish with it.
    pub fn survives_fix(&self) -> bool {
        match self {
            Self::UnsyncedDataLost => false,
            Self::Result { kind, .. } => ![Self::EMPTY, Self::FAILED, Self::INDETERMINATE].contains(&&**kind),
            _ => true,
        }
    }

    /// Whether it is the result of an operation that the system served.
    pub fn is_success(&self) -> bool {
        matches!(self, Self::Result { kind, .. } if ![Self::FAILED, Self::INDETERMINATE].contains(&&**kind))
    }

    /// Whether a longer fault makes it more likely.
    pub fn needs_long_fault(&self) -> bool {
        matches!(self, Self::Failover | Self::SnapshotTransfer)
    }

    /// A clause that says that it has stopped happening.
    pub fn no_longer(&self) -> String {
        match self {
            Self::Fault(family) => format!("{family} no longer takes effect"),
            Self::Failover => "the system no longer fails over".to_owned(),
            Self::Recovery => "nodes no longer respond after their fault".to_owned(),
            Self::SnapshotTransfer => "nodes no longer receive a snapshot".to_owned(),
            Self::UnsyncedDataLost => "unsynced data is no longer lost".to_owned(),
            Self::Overlap => "operations on one key no longer overlap".to_owned(),
            Self::Result { f, kind } => format!("`{f}` no longer returns {kind}"),
            Self::CrashState(name) => format!("the crash state {name} is no longer checked"),
        }
    }
}

impl FromStr for Situation {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let parsed = match name.split_once(':').filter(|_| !name.ends_with(':')) {
            Some(("fault", family)) => Some(Self::Fault(family.to_owned())),
            Some(("crash-state", state)) => Some(Self::CrashState(state.to_owned())),
            Some(("result", rest)) => rest.rsplit_once(':').map(|(f, kind)| Self::Result {
                f: f.to_owned(),
                kind: kind.to_owned(),
            }),
            _ => Self::PLAIN.into_iter().find(|it| it.to_string() == name),
        };
        parsed.ok_or_else(|| {
            format!(
                "`{name}` is not a situation. Use {}, fault:NAME, result:FUNCTION:KIND or crash-state:NAME",
                Self::PLAIN.map(String::from).join(", ")
            )
        })
    }
}

impl TryFrom<String> for Situation {
    type Error = String;

    fn try_from(name: String) -> Result<Self, String> {
        name.parse()
    }
}

impl From<Situation> for String {
    fn from(situation: Situation) -> Self {
        situation.to_string()
    }
}

/// How often a run reached each situation. No count is zero.
pub type Situations = BTreeMap<Situation, u64>;

/// Reads situations, without those that only a later version knows.
pub fn known_situations<'de, D: Deserializer<'de>>(input: D) -> Result<Option<Situations>, D::Error> {
    let parse = |(name, count): (String, u64)| Some((name.parse::<Situation>().ok()?, count));
    let named = Option::<BTreeMap<String, u64>>::deserialize(input)?;
    Ok(named.map(|named| named.into_iter().filter_map(parse).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_round_trip_and_tell_faults_from_defects() {
        for (name, survives_fix) in [
            ("fault:kill", true),
            ("failover", true),
            ("recovery", true),
            ("snapshot-transfer", true),
            ("overlap", true),
            ("result:seats:book:true", true),
            ("crash-state:all-lost", true),
            ("unsynced-data-lost", false),
            ("result:get:empty", false),
            ("result:set:indeterminate", false),
        ] {
            let situation: Situation = name.parse().expect(name);
            assert_eq!(situation.to_string(), name);
            assert_eq!(situation.survives_fix(), survives_fix, "{name}");
        }
        for name in ["", "failovers", "fault:", "result:book", "result:book:"] {
            assert!(name.parse::<Situation>().is_err(), "{name}");
        }
    }
}
