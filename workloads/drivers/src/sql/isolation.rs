//! SQL isolation levels, and the consistency models that select them.

use std::str::FromStr;

/// An isolation level of the SQL standard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Isolation {
    ReadUncommitted,
    ReadCommitted,
    RepeatableRead,
    Serializable,
}

impl Isolation {
    pub(super) fn sql(self) -> &'static str {
        match self {
            Self::ReadUncommitted => "READ UNCOMMITTED",
            Self::ReadCommitted => "READ COMMITTED",
            Self::RepeatableRead => "REPEATABLE READ",
            Self::Serializable => "SERIALIZABLE",
        }
    }
}

impl FromStr for Isolation {
    type Err = &'static str;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        let name = name.split(',').find(|it| !it.is_empty()).unwrap_or_default();
        let name = name.to_lowercase().replace([' ', '_'], "-");
        // These prefixes add guarantees about order, for which SQL has no setting.
        let base = ["strong-session-", "strong-", "strict-"]
            .iter()
            .find_map(|prefix| name.strip_prefix(prefix));
        Ok(match base.unwrap_or(&name) {
            "read-uncommitted" => Self::ReadUncommitted,
            "read-committed" | "monotonic-atomic-view" => Self::ReadCommitted,
            "repeatable-read" | "snapshot-isolation" => Self::RepeatableRead,
            "serializable" | "linearizable" => Self::Serializable,
            _ => {
                return Err(
                    "no SQL isolation level has this name; use read-uncommitted, read-committed, \
                     repeatable-read, snapshot-isolation or serializable",
                );
            }
        })
    }
}
