//! `kvnode health`: a health check for containers without curl.

use std::time::Duration;

use bytes::Bytes;
use hyper::{Request, StatusCode};

use crate::client::exchange;
use crate::env::clock;
use crate::secure::access::Access;

/// How long the node may take to answer.
const LIMIT: Duration = Duration::from_secs(2);

/// Whether the node at `url` (`http://host:port` or `https://host:port`) passes its health check.
pub(super) async fn alive(access: &Access, url: &str) -> bool {
    let request = Request::get("/health");
    let response = clock::timeout(LIMIT, exchange(access, url, request, Bytes::new())).await;
    matches!(response, Ok(Ok(response)) if response.status() == StatusCode::OK)
}
