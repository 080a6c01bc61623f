//! Errors as gRPC statuses.
//!
//! Client libraries generate statuses of their own: UNAVAILABLE or INTERNAL for a broken connection, DEADLINE_EXCEEDED
//! for a timeout, RESOURCE_EXHAUSTED for a response that is too long. Those codes cannot prove that a write was not
//! applied. So a write that was not applied gets a code that only servers send. A write whose outcome is unknown never
//! gets such a code, and never gets UNAVAILABLE, which many clients retry.

use hyper::StatusCode;
use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use tonic::metadata::MetadataMap;
use tonic::{Code, Status};

use crate::api::http::reply::{Failure, Fate};

/// The maximum length of a status message, in bytes. Escaping can triple it, and libraries accept only 8 KiB of
/// trailers.
const MAX_MESSAGE_BYTES: usize = 1 << 10;

/// Converts an error to a status. The trailers carry the `error`, `outcome` and numeric fields of the HTTP
/// error body.
pub(super) fn of(failure: Failure, is_write: bool) -> Status {
    let code = code(&failure, is_write);
    let outcome = match failure.fate {
        Fate::NotApplied => "not_applied",
        Fate::Unknown => "unknown",
    };
    let mut trailers = HeaderMap::new();
    trailers.insert("x-ordeal-error", HeaderValue::from_static(failure.code));
    trailers.insert("x-ordeal-outcome", HeaderValue::from_static(outcome));
    for (name, value) in &failure.details {
        if let (Ok(name), Some(number)) = (HeaderName::try_from(format!("x-ordeal-{name}")), value.as_u64()) {
            trailers.insert(name, number.into());
        }
    }
    if code == Code::Unimplemented {
        trailers.insert("grpc-accept-encoding", HeaderValue::from_static("identity"));
    }
    let mut message = failure.message;
    message.truncate(message.floor_char_boundary(MAX_MESSAGE_BYTES));
    Status::with_metadata(code, message, MetadataMap::from_headers(trailers))
}

fn code(failure: &Failure, is_write: bool) -> Code {
    match (failure.fate, failure.status) {
        (Fate::Unknown, StatusCode::GATEWAY_TIMEOUT) => Code::DeadlineExceeded,
        (Fate::Unknown, _) => Code::Unknown,
        (_, StatusCode::BAD_REQUEST | StatusCode::PAYLOAD_TOO_LARGE) => Code::InvalidArgument,
        (_, StatusCode::UNAUTHORIZED) => Code::Unauthenticated,
        (_, StatusCode::FORBIDDEN) => Code::PermissionDenied,
        (_, StatusCode::NOT_FOUND) => Code::NotFound,
        (_, StatusCode::GONE) => Code::OutOfRange,
        (_, StatusCode::UNPROCESSABLE_ENTITY) => Code::AlreadyExists,
        (_, StatusCode::NOT_IMPLEMENTED) => Code::Unimplemented,
        (_, StatusCode::SERVICE_UNAVAILABLE | StatusCode::GATEWAY_TIMEOUT) if is_write => Code::Aborted,
        (_, StatusCode::SERVICE_UNAVAILABLE) => Code::Unavailable,
        (_, StatusCode::GATEWAY_TIMEOUT) => Code::DeadlineExceeded,
        _ => Code::FailedPrecondition,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::http::operations::refusal;
    use crate::node::service::WriteError;
    use crate::state::command::Outcome;

    #[test]
    fn the_code_of_a_write_says_whether_it_was_applied() {
        let errors = [
            WriteError::NoLeader,
            WriteError::DiskFull,
            WriteError::DataFull,
            WriteError::Busy,
            WriteError::Timeout,
            WriteError::Unknown(String::new()),
        ];
        let outcomes = [
            Outcome::TooLong,
            Outcome::TooMuchRead,
            Outcome::TooMuchWritten,
            Outcome::Reused,
            Outcome::Forgotten,
            Outcome::TooManyClients,
        ];
        let slow_body = Failure::deadline(Default::default(), Fate::NotApplied);
        let failures = errors.into_iter().map(Failure::from);
        for failure in failures.chain(outcomes.iter().map(refusal)).chain([slow_body]) {
            let allowed: &[Code] = match failure.fate {
                Fate::Unknown => &[Code::Unknown, Code::DeadlineExceeded],
                Fate::NotApplied => &[
                    Code::InvalidArgument,
                    Code::AlreadyExists,
                    Code::FailedPrecondition,
                    Code::Aborted,
                ],
            };
            assert!(allowed.contains(&code(&failure, true)), "{failure:?}");
        }
    }

    #[test]
    fn a_long_message_is_cut_between_characters() {
        let status = of(Failure::no_key(&"é".repeat(2048)), false);
        assert!(status.message().len() <= MAX_MESSAGE_BYTES && status.message().ends_with('é'));
    }
}
