//! `durability`: what a system promises to keep through a power failure.

use serde::{Deserialize, Serialize};

/// The values of `durability`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Durability {
    /// Every acknowledged write.
    #[default]
    Acknowledged,
    /// The writes up to some point, in their order.
    Prefix,
    /// Only that it opens and serves requests.
    Opens,
}

impl Durability {
    /// The promise, as a predicate of "the store".
    pub fn promise(self) -> &'static str {
        match self {
            Self::Acknowledged => "keeps every acknowledged write",
            Self::Prefix => "keeps a prefix of its writes",
            Self::Opens => "opens and serves requests",
        }
    }
}
