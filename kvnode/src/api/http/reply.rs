//! HTTP responses: JSON bodies, and errors that say whether the request took effect.

use std::time::Duration;

use bytes::Bytes;
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderValue, LOCATION, WWW_AUTHENTICATE};
use hyper::{Response, StatusCode};
use serde::Serialize;
use serde_json::{Value, json};

use super::body::Body;
use crate::node::error::RouteError;
use crate::node::service::{ReadError, WriteError};
use crate::state::control::Rejection;

/// A response ready to be sent.
pub(crate) type Reply = Response<Body>;

/// Whether a failed request took effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Fate {
    /// It had no effect and will have none.
    NotApplied,
    /// It may have taken effect, or may yet.
    Unknown,
}

/// A request that failed.
#[derive(Debug, Clone, PartialEq)]
pub struct Failure {
    /// The HTTP status.
    pub status: StatusCode,
    /// A machine-readable error code.
    pub code: &'static str,
    /// A human-readable description of the problem and how to fix it.
    pub message: String,
    /// Whether the request took effect.
    pub fate: Fate,
    /// Further fields of the body.
    pub details: Vec<(&'static str, Value)>,
    /// The methods that the path allows, for a 405 response.
    pub allow: Option<&'static str>,
    /// The target of a redirect.
    pub location: Option<String>,
}

impl Failure {
    /// A failure that had no effect.
    pub fn new(status: StatusCode, code: &'static str, message: impl Into<String>) -> Failure {
        Failure {
            status,
            code,
            message: message.into(),
            fate: Fate::NotApplied,
            details: Vec::new(),
            allow: None,
            location: None,
        }
    }

    /// 400: the request is invalid.
    pub fn bad_request(message: impl Into<String>) -> Failure {
        Failure::new(StatusCode::BAD_REQUEST, "bad_request", message)
    }

    /// 413: a size limit was exceeded.
    pub fn too_large(message: impl Into<String>) -> Failure {
        Failure::new(StatusCode::PAYLOAD_TOO_LARGE, "too_large", message)
    }

    /// 503: the node cannot serve the request now.
    pub(crate) fn unavailable(code: &'static str, message: impl Into<String>) -> Failure {
        Failure::new(StatusCode::SERVICE_UNAVAILABLE, code, message)
    }

    /// 404: there is no such key.
    pub fn no_key(key: &str) -> Failure {
        Failure::new(
            StatusCode::NOT_FOUND,
            "not_found",
            format!("there is no key '{key}'"),
        )
    }

    /// 405: the path exists, the method does not.
    pub fn method(allow: &'static str) -> Failure {
        let mut failure = Failure::new(
            StatusCode::METHOD_NOT_ALLOWED,
            "method_not_allowed",
            format!("method not allowed; use one of: {allow}"),
        );
        failure.allow = Some(allow);
        failure
    }

    /// 504: the deadline passed.
    pub fn deadline(after: Duration, fate: Fate) -> Failure {
        let message = format!("timed out after {} ms", after.as_millis());
        Failure {
            fate,
            ..Failure::new(StatusCode::GATEWAY_TIMEOUT, "deadline", message)
        }
    }

    /// Adds a field to the error's body.
    #[must_use]
    pub fn with(mut self, name: &'static str, value: Value) -> Failure {
        self.details.push((name, value));
        self
    }
}

impl From<WriteError> for Failure {
    fn from(error: WriteError) -> Failure {
        let message = error.to_string();
        match error {
            WriteError::NoLeader => Failure::unavailable("no_leader", message),
            WriteError::DiskFull => Failure::new(StatusCode::INSUFFICIENT_STORAGE, "disk_full", message),
            WriteError::DataFull => Failure::new(StatusCode::INSUFFICIENT_STORAGE, "data_full", message),
            WriteError::Busy => Failure::unavailable("busy", message),
            WriteError::Timeout => Failure {
                fate: Fate::Unknown,
                ..Failure::new(StatusCode::GATEWAY_TIMEOUT, "deadline", message)
            },
            WriteError::Unknown(_) => Failure {
                fate: Fate::Unknown,
                ..Failure::unavailable("unknown", message)
            },
        }
    }
}

impl From<ReadError> for Failure {
    fn from(error: ReadError) -> Failure {
        let message = error.to_string();
        match error {
            ReadError::NoLeader => Failure::unavailable("no_leader", message),
            ReadError::Timeout => Failure::new(StatusCode::GATEWAY_TIMEOUT, "deadline", message),
        }
    }
}

impl From<RouteError> for Failure {
    fn from(error: RouteError) -> Failure {
        let message = error.to_string();
        match error {
            RouteError::Write(error) => error.into(),
            RouteError::Read(error) => error.into(),
            RouteError::Behind(_) => Failure::new(StatusCode::GATEWAY_TIMEOUT, "deadline", message),
            RouteError::Elsewhere(_) => Failure::unavailable("slot_moving", message),
            RouteError::Fenced(_) => Failure::unavailable("fenced", message),
            RouteError::Unreachable(_) => Failure::unavailable("no_leader", message),
            RouteError::Rejected(Rejection::CrossGroup(..)) => {
                Failure::new(StatusCode::BAD_REQUEST, "cross_group", message)
            }
            RouteError::Rejected(_) => Failure::new(StatusCode::CONFLICT, "refused", message),
        }
    }
}

impl From<Failure> for Reply {
    fn from(failure: Failure) -> Reply {
        let mut body = json!({ "error": failure.code, "message": failure.message, "outcome": failure.fate });
        for (name, value) in failure.details {
            body[name] = value;
        }
        let mut reply = json_reply(failure.status, &body);
        if let Some(allow) = failure.allow {
            reply.headers_mut().insert(ALLOW, HeaderValue::from_static(allow));
        }
        if failure.status == StatusCode::UNAUTHORIZED {
            let scheme = HeaderValue::from_static("Bearer");
            reply.headers_mut().insert(WWW_AUTHENTICATE, scheme);
        }
        if let Some(location) = failure
            .location
            .and_then(|location| HeaderValue::from_str(&location).ok())
        {
            reply.headers_mut().insert(LOCATION, location);
        }
        reply
    }
}

/// Adds headers with the term and log index that the response reflects.
pub(crate) fn at(mut reply: Reply, term: u64, index: u64) -> Reply {
    reply.headers_mut().insert("x-ordeal-term", term.into());
    reply.headers_mut().insert("x-ordeal-index", index.into());
    reply
}

/// Builds a JSON response.
pub(crate) fn json_reply(status: StatusCode, body: &impl Serialize) -> Reply {
    let bytes = serde_json::to_vec(body).expect("answers encode");
    typed(status, "application/json", bytes)
}

/// Builds a response with the given content type.
pub(crate) fn typed(status: StatusCode, content_type: &'static str, body: impl Into<Bytes>) -> Reply {
    let mut reply = Response::new(Body::Whole(Some(body.into())));
    *reply.status_mut() = status;
    reply
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    reply
}
