//! Size limits on request bodies, per request and for all requests together.
//!
//! Many clients may each send a maximum-size request at once. The limits count the bytes received, not the
//! declared length, so a client cannot reserve memory just by declaring a large body.

use std::sync::atomic::Ordering;

use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::Method;
use hyper::body::{Body, Incoming};

use super::reply::Failure;
use super::request::MAX_BODY_BYTES;
use super::role;
use crate::node::body_budget::{Intake, MAX_HELD_BYTES};

/// The size in bytes up to which a request or response body counts as small.
pub(crate) const SHORT_BYTES: usize = 4 << 10;

/// A request body, which counts against the budget until it is dropped.
#[derive(Debug)]
pub(crate) struct Held<'a> {
    intake: &'a Intake,
    counted: usize,
    /// The bytes received.
    pub bytes: Bytes,
}

impl Drop for Held<'_> {
    fn drop(&mut self) {
        self.intake.held.fetch_sub(self.counted, Ordering::Relaxed);
    }
}

fn too_large() -> Failure {
    Failure::too_large(format!("the body has more than {MAX_BODY_BYTES} bytes"))
}

impl Held<'_> {
    fn count(&mut self, bytes: usize) -> Result<(), Failure> {
        self.counted += bytes;
        let held = self.intake.held.fetch_add(bytes, Ordering::Relaxed) + bytes;
        if self.counted > MAX_BODY_BYTES {
            return Err(too_large());
        }
        if held > MAX_HELD_BYTES && self.counted > SHORT_BYTES {
            return Err(Failure::unavailable(
                "busy",
                "too many large requests are in flight: retry later",
            ));
        }
        Ok(())
    }
}

impl Intake {
    /// Reads the whole body of a POST. Other methods, and routes that need no token, get an empty body.
    ///
    /// # Errors
    /// 413 if the body is too large, 503 if all bodies together exceed the budget, 400 if it is truncated.
    pub(crate) async fn whole(
        &self,
        method: &Method,
        path: &str,
        mut body: Incoming,
    ) -> Result<Held<'_>, Failure> {
        let mut held = Held {
            intake: self,
            counted: 0,
            bytes: Bytes::new(),
        };
        if *method != Method::POST || role::is_open(path) {
            return Ok(held);
        }
        // Check the declared length before the first read, because reading would send `100 Continue`.
        if body.size_hint().lower() > MAX_BODY_BYTES as u64 {
            return Err(too_large());
        }
        let mut pieces = BytesMut::new();
        while let Some(frame) = body.frame().await {
            let frame = frame
                .map_err(|error| Failure::bad_request(format!("the request body is incomplete: {error}")))?;
            let Ok(piece) = frame.into_data() else { continue };
            held.count(piece.len())?;
            if pieces.is_empty() && body.is_end_stream() {
                held.bytes = piece;
                return Ok(held);
            }
            pieces.extend_from_slice(&piece);
        }
        held.bytes = pieces.freeze();
        Ok(held)
    }
}
