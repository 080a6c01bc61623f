//! The HTTP response, with the headers that every one carries.

use std::convert::Infallible;

use bytes::Bytes;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::{Response, StatusCode};

use super::frame::Policy;

pub(super) type Body = UnsyncBoxBody<Bytes, Infallible>;

pub(super) fn response(
    status: StatusCode,
    kind: &str,
    policy: Policy,
    length: Option<u64>,
    body: Body,
) -> Response<Body> {
    let mut response = Response::builder()
        .status(status)
        .header("content-type", kind)
        .header("content-security-policy", policy.text())
        .header("cross-origin-resource-policy", "same-origin")
        .header("x-content-type-options", "nosniff")
        .header("x-frame-options", "DENY")
        .header("referrer-policy", "no-referrer")
        .header("cache-control", "no-cache");
    if let Some(length) = length {
        response = response.header("content-length", length);
    }
    response.body(body).expect("the headers are plain text")
}
