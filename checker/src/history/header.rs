//! The header line of a history.

use serde::{Deserialize, Serialize};

use super::Value;
use super::value::exactly;

/// The version of the history format that this crate writes, and the newest that it reads.
pub const FORM_VERSION: u64 = 1;

/// The description of a run in the first line of a history. Only the format version is required.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Header {
    /// The model to check the history against, such as `kv`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub model: Option<String>,
    /// The seed of the generator and the fault schedule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seed: Option<u64>,
    /// When the run began, in RFC 3339 format. For display only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started: Option<String>,
    /// The store under test.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub system: Option<String>,
    /// The nodes of the cluster.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<String>,
    /// The initial value of every key. `None` selects the format's default; `Some(Value::Nil)` means that keys
    /// start without a value.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "present",
        serialize_with = "exactly"
    )]
    pub init: Option<Value>,
    /// All other fields of the header.
    #[serde(flatten)]
    pub other: serde_json::Map<String, serde_json::Value>,
}

impl Header {
    /// Whether the model is a user's own program. A reader must then not guess what the values mean.
    pub(crate) fn names_program(&self) -> bool {
        self.model.as_deref() == Some("program")
    }

    /// The header line: the format version, then the header's fields.
    pub(crate) fn line(&self) -> impl Serialize {
        #[derive(Serialize)]
        struct Line<'a> {
            ordeal: u64,
            #[serde(flatten)]
            header: &'a Header,
        }
        Line {
            ordeal: FORM_VERSION,
            header: self,
        }
    }

    /// A header that names its model.
    pub fn for_model(model: impl Into<String>) -> Header {
        Header {
            model: Some(model.into()),
            ..Header::default()
        }
    }
}

/// Deserializes an explicit `null` as `Some(Value::Nil)` instead of `None`.
fn present<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Option<Value>, D::Error> {
    Value::deserialize(deserializer).map(Some)
}
