//! The HTTP response, with the headers that every one carries.

use std::convert::Infallible;

use bytes::Bytes;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{Response, StatusCode};

use super::frame::Policy;
use super::guard;

pub(super) type Body = UnsyncBoxBody<Bytes, Infallible>;

pub(super) fn response(status: StatusCode, kind: &'static str, policy: Policy, body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    guard::protect(headers, policy.text());
    response
}
