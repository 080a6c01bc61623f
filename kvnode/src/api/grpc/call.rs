//! One call: its request message, its deadline and its responses.

use std::fmt::Display;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use hyper::body::Frame;
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use hyper::{Response, StatusCode};
use prost::Message;
use prost::encoding::{DecodeContext, decode_key, skip_field};
use tonic::Status;
use tonic::body::Body;
use tonic::codec::{BufferSettings, EncodeBody};
use tonic_prost::ProstEncoder;

use crate::api::http::context::MAX_DEADLINE_MS;
use crate::api::http::reply::{Failure, Fate};
use crate::api::http::request::MAX_NUMBER;
use crate::env::clock::{self, Instant};
use crate::node::service::Service;

/// The length of a message's prefix: one byte for the compression flag, and four for the message's length.
const PREFIX: usize = 5;
/// The maximum number of fields in a request, counting each element of a list. This limits memory: an element of two
/// bytes takes about a hundred once it is decoded.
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
    pub(super) fn request<M: Message + Default>(&self) -> Result<M, Failure> {
        M::decode(message_of(self.body)?).map_err(invalid)
    }

    /// The call's timeout and deadline. The node uses nine tenths of the client's timeout, so that its own
    /// timeout error reaches the client in time.
    pub(super) fn deadline(&self) -> Result<(Duration, Instant), Failure> {
        let Some(timeout) = self.timeout()? else {
            let limit = self.service.node().config.deadline;
            return Ok((limit, clock::now() + limit));
        };
        let limit = (timeout / 10 * 9).min(Duration::from_millis(MAX_DEADLINE_MS));
        match self.begun.elapsed() < limit {
            true => Ok((limit, self.begun + limit)),
            false => Err(Failure::deadline(limit, Fate::NotApplied)),
        }
    }

    fn timeout(&self) -> Result<Option<Duration>, Failure> {
        let invalid =
            || Failure::bad_request("grpc-timeout must be up to 8 digits and a unit: H, M, S, m, u or n");
        let header = self.metadata.get("grpc-timeout");
        let timeout = header.map(|header| header.to_str().ok().and_then(parse_timeout).ok_or_else(invalid));
        timeout.transpose()
    }

    /// When a streamed response must end. A stream changes nothing, so it gets the whole of the client's timeout.
    pub(super) fn stream_deadline(&self) -> Result<StreamDeadline, Failure> {
        let timeout = self.timeout()?;
        Ok(StreamDeadline(timeout.map(|limit| (limit, self.begun + limit))))
    }
}

/// A stream's timeout and deadline, if the client has set one.
#[derive(Clone, Copy)]
pub(super) struct StreamDeadline(Option<(Duration, Instant)>);

impl StreamDeadline {
    /// Runs one step of the stream, unless the deadline passes first.
    pub(super) async fn run<T>(self, step: impl Future<Output = T>) -> Result<T, Failure> {
        let Some((limit, deadline)) = self.0 else {
            return Ok(step.await);
        };
        // Check the deadline first, because `until` never times out a step that is ready at once.
        if clock::now() < deadline
            && let Ok(result) = clock::until(deadline, step).await
        {
            return Ok(result);
        }
        Err(Failure::deadline(limit, Fate::NotApplied))
    }
}

fn invalid(why: impl Display) -> Failure {
    Failure::bad_request(format!("the request is not a valid message: {why}"))
}

/// Extracts the message from a request's body. Fails unless the body is exactly one uncompressed message with at most
/// [`MAX_FIELDS`] fields. All other errors are left to the decoder.
fn message_of(body: &[u8]) -> Result<&[u8], Failure> {
    match body.first() {
        None => return Err(Failure::bad_request("the request has no message")),
        Some(0) => {}
        Some(1) => {
            let message = "compressed messages are not supported: turn compression off";
            return Err(Failure::new(StatusCode::NOT_IMPLEMENTED, "bad_request", message));
        }
        Some(flag) => return Err(invalid(format_args!("its compression flag is {flag}"))),
    }
    let Some((&[_, length @ ..], message)) = body.split_first_chunk::<PREFIX>() else {
        return Err(invalid("it ends within its prefix"));
    };
    if u32::from_be_bytes(length) as usize != message.len() {
        return Err(Failure::bad_request("the request must be exactly one message"));
    }
    let mut rest = message;
    let skip = |rest: &mut &[u8]| {
        decode_key(rest)
            .and_then(|(tag, wire_type)| skip_field(wire_type, tag, rest, DecodeContext::default()))
    };
    if message.len() > MAX_FIELDS && (0..=MAX_FIELDS).all(|_| skip(&mut rest).is_ok()) {
        return Err(Failure::too_large(format!(
            "the request has more than {MAX_FIELDS} fields"
        )));
    }
    Ok(message)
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
    pub(super) fn unary(message: impl Message) -> Answer {
        let bytes = message.encoded_len();
        let mut framed = Vec::with_capacity(PREFIX + bytes);
        framed.push(0);
        framed.extend_from_slice(&(bytes as u32).to_be_bytes());
        message.encode(&mut framed).expect("a vector grows");
        let body = Unary {
            message: Some(framed.into()),
            has_ended: false,
        };
        Answer::new(Body::new(body), bytes)
    }

    /// A streamed response, which ends at the first error.
    pub(super) fn stream<M: Message + 'static>(
        messages: impl Stream<Item = Result<M, Status>> + Send + 'static,
    ) -> Answer {
        // tonic's default would allocate a buffer of 8 KiB for every stream. With these settings, each message is sent
        // as soon as it is encoded.
        let encoder = ProstEncoder::new(BufferSettings::new(PREFIX, 0));
        let body = EncodeBody::new_server(encoder, messages.fuse(), None, Default::default(), None);
        Answer::new(Body::new(body), 0)
    }

    fn new(body: Body, bytes: usize) -> Answer {
        let mut response = Response::new(body);
        let content_type = const { HeaderValue::from_static("application/grpc") };
        response.headers_mut().insert(CONTENT_TYPE, content_type);
        Answer {
            bytes,
            ..Answer::from(response)
        }
    }
}

/// One encoded message, followed by the status OK.
struct Unary {
    message: Option<Bytes>,
    has_ended: bool,
}

impl hyper::body::Body for Unary {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if let Some(message) = self.message.take() {
            return Poll::Ready(Some(Ok(Frame::data(message))));
        }
        if std::mem::replace(&mut self.has_ended, true) {
            return Poll::Ready(None);
        }
        let mut trailers = HeaderMap::with_capacity(1);
        trailers.insert(
            const { HeaderName::from_static("grpc-status") },
            const { HeaderValue::from_static("0") },
        );
        Poll::Ready(Some(Ok(Frame::trailers(trailers))))
    }

    fn is_end_stream(&self) -> bool {
        self.has_ended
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
