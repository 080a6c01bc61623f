//! gRPC statuses in rules. OK is status 200, and any other is 500 with its name in the body, as for native clients.

use serde::Deserialize;
use serde_json::json;

use super::{Answer, StatusPattern};
use crate::system::pointer::Pointer;
use crate::system::problem::nearest;
use crate::system::template::JsonTemplate;

/// The field of an error's body that holds the name of its status.
const STATUS_FIELD: &str = "grpc-status";
/// The names of the status codes, from 0.
const STATUSES: [&str; 17] = [
    "OK",
    "CANCELLED",
    "UNKNOWN",
    "INVALID_ARGUMENT",
    "DEADLINE_EXCEEDED",
    "NOT_FOUND",
    "ALREADY_EXISTS",
    "PERMISSION_DENIED",
    "RESOURCE_EXHAUSTED",
    "FAILED_PRECONDITION",
    "ABORTED",
    "OUT_OF_RANGE",
    "UNIMPLEMENTED",
    "INTERNAL",
    "UNAVAILABLE",
    "DATA_LOSS",
    "UNAUTHENTICATED",
];

impl Answer {
    /// A gRPC status other than OK.
    pub fn of_grpc_status(code: usize, message: &str) -> Self {
        let name = STATUSES.get(code).map_or_else(|| json!(code), |name| json!(name));
        Self::refused(json!({ STATUS_FIELD: name, "message": message }))
    }
}

/// The `status` of a rule: a pattern of HTTP statuses, or the name of a gRPC status.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(try_from = "toml::Value")]
pub(in crate::system) struct Status {
    pub(super) pattern: StatusPattern,
    /// The code of a gRPC status other than OK.
    error: Option<usize>,
}

impl Status {
    /// The condition on the body that tells its gRPC error from the others.
    pub(super) fn condition(self) -> Option<(Pointer, JsonTemplate)> {
        Some((
            status_pointer(),
            JsonTemplate::Plain(STATUSES[self.error?].into()),
        ))
    }
}

/// Where an error's body has the name of its status.
pub(in crate::system) fn status_pointer() -> Pointer {
    Pointer::try_from(format!("/{STATUS_FIELD}")).expect("it starts with a slash")
}

impl TryFrom<toml::Value> for Status {
    type Error = String;

    fn try_from(written: toml::Value) -> Result<Self, String> {
        let text = written.as_str().unwrap_or_default().to_uppercase();
        let (pattern, error) = match STATUSES.into_iter().position(|name| name == text) {
            Some(0) => (StatusPattern::Exactly(200), None),
            Some(code) => (StatusPattern::Exactly(500), Some(code)),
            None => {
                let example = nearest(&text, STATUSES).unwrap_or("NOT_FOUND");
                let advice = |error| format!("{error}; for gRPC, a name such as \"{example}\"");
                (StatusPattern::try_from(written).map_err(advice)?, None)
            }
        };
        Ok(Self { pattern, error })
    }
}
