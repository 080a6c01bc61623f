//! One call: its request message, its deadline and its responses.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use http_body_util::Full;
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use hyper::{Response, StatusCode};
use prost::Message;
use prost::encoding::{DecodeContext, decode_key, skip_field};
use tonic::body::Body;
use tonic::codec::{BufferSettings, EncodeBody};
use tonic::{Status, Streaming};
use tonic_prost::{ProstDecoder, ProstEncoder};

use crate::api::http::context::MAX_DEADLINE_MS;
use crate::api::http::reply::{Failure, Fate};
use crate::api::http::request::MAX_NUMBER;
use crate::env::clock::{self, Instant};
use crate::node::service::Service;

/// A message is preceded by a flag for compression and its length.
const PREFIX: usize = 5;
/// Most fields in a request, counting each element of a list. Two bytes of an element decode to about a hundred.
const MAX_FIELDS: usize = 8192;

/// A call whose request has arrived.
pub(super) struct Call<'a, S> {
    pub(super) service: &'a Arc<S>,
    pub(super) metadata: &'a HeaderMap,
    pub(super) body: &'a Bytes,
    pub(super) begun: Instant,
}

impl<S: Service> Call<'_, S> {
    /// The request message.
    pub(super) async fn request<M: Message + Default + 'static>(&self) -> Result<M, Failure> {
        check_encoding(self.body)?;
        let decoder = ProstDecoder::<M>::new(buffer(self.body.len()));
        let body = Full::new(self.body.clone());
        let mut messages = Streaming::new_request(decoder, body, None, Some(self.body.len()));
        let message = messages.message().await.map_err(|status| {
            Failure::bad_request(format!(
                "the request is not a valid message: {}",
                status.message()
            ))
        })?;
        message.ok_or_else(|| Failure::bad_request("the request has no message"))
    }

    /// The call's timeout and deadline. The node uses nine tenths of the client's timeout, so that its own
    /// timeout error reaches the client in time.
    pub(super) fn deadline(&self) -> Result<(Duration, Instant), Failure> {
        let Some(timeout) = self.metadata.get("grpc-timeout") else {
            let limit = self.service.node().config().deadline;
            return Ok((limit, clock::now() + limit));
        };
        let timeout = timeout.to_str().ok().and_then(parse_timeout).ok_or_else(|| {
            Failure::bad_request("grpc-timeout must be up to 8 digits and a unit: H, M, S, m, u or n")
        })?;
        let limit = (timeout / 10 * 9).min(Duration::from_millis(MAX_DEADLINE_MS));
        match self.begun.elapsed() < limit {
            true => Ok((limit, self.begun + limit)),
            false => Err(Failure::deadline(limit, Fate::NotApplied)),
        }
    }
}

/// Rejects messages that must not be decoded. The decoder reports all other errors.
fn check_encoding(body: &[u8]) -> Result<(), Failure> {
    if body.first() == Some(&1) {
        let message = "compressed messages are not supported: turn compression off";
        return Err(Failure::new(StatusCode::NOT_IMPLEMENTED, "bad_request", message));
    }
    let Some((&[_, length @ ..], mut rest)) = body.split_first_chunk::<PREFIX>() else {
        return Ok(());
    };
    if u32::from_be_bytes(length) as usize != rest.len() {
        return Err(Failure::bad_request("the request must be exactly one message"));
    }
    let skip = |rest: &mut &[u8]| {
        decode_key(rest)
            .and_then(|(tag, wire_type)| skip_field(wire_type, tag, rest, DecodeContext::default()))
    };
    match (0..=MAX_FIELDS).all(|_| skip(&mut rest).is_ok()) {
        true => Err(Failure::too_large(format!(
            "the request has more than {MAX_FIELDS} fields"
        ))),
        false => Ok(()),
    }
}

fn parse_timeout(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let count: u32 = digits.parse().ok().filter(|_| digits.len() <= 8)?;
    let unit = match unit {
        "H" => Duration::from_secs(3600),
        "M" => Duration::from_secs(60),
        "S" => Duration::from_secs(1),
        "m" => Duration::from_millis(1),
        "u" => Duration::from_micros(1),
        "n" => Duration::from_nanos(1),
        _ => return None,
    };
    Some(unit * count)
}

/// Validates a log index from a request.
pub(super) fn checked_index(name: &str, index: Option<u64>) -> Result<Option<u64>, Failure> {
    match index {
        Some(index) if index > MAX_NUMBER => Err(Failure::bad_request(format!(
            "the field '{name}' must be at most {MAX_NUMBER}"
        ))),
        _ => Ok(index),
    }
}

/// A buffer of this size, in place of tonic's 8 KiB for every call. Each message is sent as soon as it is encoded.
fn buffer(bytes: usize) -> BufferSettings {
    BufferSettings::new(bytes.max(PREFIX), 0)
}

/// The successful response to a call.
pub(super) struct Answer {
    pub(super) response: Response<Body>,
    /// The length of its message; 0 for a stream.
    pub(super) bytes: usize,
    /// The status under which the metrics count it.
    pub(super) status: StatusCode,
}

impl Answer {
    /// A response with a single message.
    pub(super) fn unary<M: Message + 'static>(message: M) -> Answer {
        Answer::encoded(message.encoded_len(), stream::iter([Ok(message)]))
    }

    /// A streamed response, which ends at the first error.
    pub(super) fn stream<M: Message + 'static>(
        messages: impl Stream<Item = Result<M, Status>> + Send + 'static,
    ) -> Answer {
        Answer::encoded(0, messages.fuse())
    }

    fn encoded<M: Message + 'static>(
        bytes: usize,
        messages: impl Stream<Item = Result<M, Status>> + Send + 'static,
    ) -> Answer {
        let encoder = ProstEncoder::new(buffer(PREFIX + bytes));
        let body = EncodeBody::new_server(encoder, messages, None, Default::default(), None);
        let mut response = Response::new(Body::new(body));
        let content_type = HeaderValue::from_static("application/grpc");
        response.headers_mut().insert(CONTENT_TYPE, content_type);
        Answer {
            bytes,
            ..Answer::from(response)
        }
    }
}

impl From<Response<Body>> for Answer {
    fn from(response: Response<Body>) -> Answer {
        Answer {
            response,
            bytes: 0,
            status: StatusCode::OK,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_are_parsed_as_the_protocol_specifies() {
        for (text, ms) in [
            ("2H", 7_200_000),
            ("1M", 60_000),
            ("5S", 5000),
            ("7m", 7),
            ("3000u", 3),
            ("99000000n", 99),
        ] {
            assert_eq!(parse_timeout(text), Some(Duration::from_millis(ms)), "{text}");
        }
        assert!(parse_timeout("99999999H").is_some());
        for wrong in ["", "S", "5", "5s", "-5S", "1.5S", "123456789m"] {
            assert_eq!(parse_timeout(wrong), None, "{wrong}");
        }
    }
}
