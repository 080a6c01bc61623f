//! The context that a handler receives: one request, and the service that serves it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::http::request::Parts;
use hyper::{HeaderMap, Method, StatusCode};

use super::reply::Failure;
use super::request::Fields;
use crate::env::clock::{self, Instant};
use crate::node::service::Service;
use crate::state::command::RequestId;

/// Longest deadline that a client may ask for, ms.
pub(crate) const MAX_DEADLINE_MS: u64 = 60_000;
/// Longest client name in an `Idempotency-Key`, bytes.
const MAX_CLIENT_BYTES: usize = 128;

/// A fully received request.
pub(crate) struct Ask<'a, S> {
    /// The service that handles it.
    pub service: &'a Arc<S>,
    /// The method, URI and headers.
    pub parts: &'a Parts,
    /// The request body.
    pub body: &'a Bytes,
}

impl<S: Service> Ask<'_, S> {
    /// Refuses methods other than these (HEAD counts as GET).
    ///
    /// # Errors
    /// 405, listing the allowed methods.
    pub(crate) fn only(&self, methods: &[Method], allow: &'static str) -> Result<(), Failure> {
        let method = if self.parts.method == Method::HEAD {
            &Method::GET
        } else {
            &self.parts.method
        };
        if methods.contains(method) {
            Ok(())
        } else {
            Err(Failure::method(allow))
        }
    }

    /// Parses the request's fields, allowing only `names`. The body is read only for a POST.
    ///
    /// # Errors
    /// 400, naming the part that is invalid.
    pub(crate) fn fields(&self, names: &[&str]) -> Result<Fields, Failure> {
        let body = if self.parts.method == Method::POST {
            &self.body[..]
        } else {
            &[]
        };
        let content_type = self.parts.headers.get(hyper::header::CONTENT_TYPE);
        let media_type = content_type.and_then(|value| value.as_bytes().split(|&byte| byte == b';').next());
        if media_type.is_some_and(|name| name.eq_ignore_ascii_case(b"application/x-www-form-urlencoded")) {
            return Fields::parse_form(self.parts.uri.query(), body, names);
        }
        Fields::parse(self.parts.uri.query(), body, names)
    }

    /// The request's timeout and deadline.
    ///
    /// # Errors
    /// 400 if `deadline_ms` is invalid.
    pub(crate) fn deadline(&self, fields: &mut Fields) -> Result<(Duration, Instant), Failure> {
        let limit = match fields.number("deadline_ms")? {
            None => self.service.node().config.deadline,
            Some(0) => return Err(Failure::bad_request("'deadline_ms' must be at least 1")),
            Some(ms) => Duration::from_millis(ms.min(MAX_DEADLINE_MS)),
        };
        Ok((limit, clock::now() + limit))
    }

    /// Redirects to the leader if the client has turned forwarding off and this node is not the leader.
    ///
    /// # Errors
    /// 307 with the leader's address, or 503 if no leader is known.
    pub(crate) fn redirect(&self, fields: &mut Fields) -> Result<(), Failure> {
        let node = self.service.node();
        if fields.flag("forward", true)? || node.is_leader() {
            return Ok(());
        }
        let leader = node
            .leader()
            .and_then(|leader| node.http_of(&leader).map(|http| (leader, http)));
        let Some((leader, http)) = leader else {
            return Err(Failure::unavailable("no_leader", "no leader is known"));
        };
        let target = self.parts.uri.path_and_query().map_or("/", |path| path.as_str());
        let mut failure = Failure::new(
            StatusCode::TEMPORARY_REDIRECT,
            "not_leader",
            format!("{leader} is the leader: send the request there"),
        );
        let scheme = if node.keyring.http().is_some() {
            "https"
        } else {
            "http"
        };
        // A client that has used another address than this node's own has come through a forwarded port.
        let host = self
            .parts
            .headers
            .get(hyper::header::HOST)
            .and_then(|host| host.to_str().ok());
        let mut forwarded = node.config.forwarded_ports.split(',');
        let outside = forwarded.find_map(|pair| pair.strip_prefix(&http)?.strip_prefix('='));
        let http = outside
            .filter(|_| host != node.http_of(node.id()).as_deref())
            .unwrap_or(&http);
        failure.location = Some(format!("{scheme}://{http}{target}"));
        Err(failure)
    }

    /// The request's id from `Idempotency-Key: client:number`, if the client sent that header.
    ///
    /// # Errors
    /// 400 if the header is malformed.
    pub(crate) fn request_id(&self) -> Result<Option<RequestId>, Failure> {
        idempotency_key(&self.parts.headers)
    }
}

/// The `Idempotency-Key` among HTTP headers or gRPC metadata.
pub(crate) fn idempotency_key(headers: &HeaderMap) -> Result<Option<RequestId>, Failure> {
    let Some(header) = headers.get("idempotency-key") else {
        return Ok(None);
    };
    let wrong = || {
        Failure::bad_request(format!(
            "Idempotency-Key must be CLIENT:NUMBER, a name of 1 to {MAX_CLIENT_BYTES} bytes and a whole number"
        ))
    };
    let (client, number) = header
        .to_str()
        .ok()
        .and_then(|text| text.rsplit_once(':'))
        .ok_or_else(wrong)?;
    if client.is_empty() || client.len() > MAX_CLIENT_BYTES {
        return Err(wrong());
    }
    Ok(Some(RequestId {
        client: client.into(),
        number: number.parse().map_err(|_| wrong())?,
    }))
}
