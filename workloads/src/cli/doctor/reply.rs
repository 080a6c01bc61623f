//! What a response seems to mean, before any rule has classified it.

use ordeal_model::reply_status;
use serde_json::Value as Json;

/// The words of a node that cannot serve a request now, in lower case and without separators.
const UNAVAILABLE: [&str; 16] = [
    "notleader",
    "nottheleader",
    "noleader",
    "leadernot",
    "leaderchanged",
    "notprimary",
    "notmaster",
    "quorum",
    "unavailable",
    "timedout",
    "deadline",
    "tryagain",
    "notready",
    "loading",
    "readonly",
    "shuttingdown",
];
const MISSING: [&str; 6] = [
    "notfound",
    "nosuch",
    "nonode",
    "notexist",
    "missingkey",
    "unknownkey",
];
const CONFLICT: [&str; 8] = [
    "mismatch",
    "conflict",
    "precondition",
    "compar",
    "badversion",
    "wronglast",
    "alreadyexists",
    "nodeexists",
];

#[derive(Debug, Clone, Copy)]
pub(super) enum Reply {
    /// A timeout or a broken connection.
    None,
    Redirect,
    Success,
    /// The key does not exist.
    Missing,
    /// A comparison failed.
    Conflict,
    Error,
}

impl Reply {
    /// `error` is that of an outcome, which quotes the response.
    pub(super) fn of(error: &str) -> Self {
        let Some((status, body)) = reply_status(error) else {
            return Self::None;
        };
        let letters = body.to_lowercase().replace(|c: char| !c.is_alphabetic(), "");
        let says = |words: &[&str]| words.iter().any(|word| letters.contains(word));
        match status {
            301..=303 | 307 | 308 | 421 => Self::Redirect,
            // After a 202, the request has yet to be carried out. The errors of clients without HTTP have the status 500.
            202 | 401 | 403 | 408 | 429 | 501.. => Self::Error,
            _ if says(&UNAVAILABLE) => Self::Error,
            200..=299 if !has_error_field(body) => Self::Success,
            _ if status == 404 || says(&MISSING) => Self::Missing,
            _ if matches!(status, 409 | 412) || says(&CONFLICT) => Self::Conflict,
            _ => Self::Error,
        }
    }
}

fn has_error_field(body: &str) -> bool {
    let json: Json = serde_json::from_str(body).unwrap_or_default();
    ["error", "errors", "err"].iter().any(|name| match &json[name] {
        Json::Null => false,
        Json::Bool(is_error) => *is_error,
        Json::Number(code) => code.as_i64() != Some(0),
        Json::String(text) => !text.is_empty(),
        Json::Array(errors) => !errors.is_empty(),
        Json::Object(fields) => !fields.is_empty(),
    })
}
