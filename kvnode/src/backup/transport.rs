//! An HTTP transport for `object_store` over this crate's own sockets and TLS.
//!
//! The library's own client would add a second HTTP client and a second TLS implementation to the binary, and
//! would open sockets that bypass [`mod@crate::env`].

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use http_body_util::{BodyExt, StreamBody};
use hyper::Method;
use hyper::body::Incoming;
use hyper::header::{HOST, HeaderValue};
use object_store::client::{
    ClientConfigKey, ClientOptions, HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest,
    HttpResponse, HttpResponseBody, HttpService,
};
use rustls::{ClientConfig, RootCertStore};
use tokio_rustls::TlsConnector;

use crate::client;
use crate::env::{clock, net};
use crate::secure::pem;
use crate::secure::stream::Stream;

/// How long a connection may take to open, its handshake included.
const CONNECT: Duration = Duration::from_secs(5);
/// The minimum timeout for the response to a large request, such as the upload of one part of a snapshot.
const UPLOAD: Duration = Duration::from_secs(120);

/// Makes clients for `object_store`.
#[derive(Debug, Clone)]
pub struct Connector {
    /// A PEM file of CA certificates to trust instead of the system's.
    pub ca: Option<PathBuf>,
}

/// A client that opens a connection for each request, since requests are few and large.
#[derive(Debug)]
struct OneByOne {
    tls: Arc<ClientConfig>,
    in_plain: bool,
    /// The longest wait for a response's head, and for each piece of its body. `object_store`'s own client applies this
    /// setting (`AWS_TIMEOUT`) to a whole request, which would cut off the download of a large backup.
    timeout: Duration,
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let failed = |source| object_store::Error::Generic { store: "S3", source };
        let roots = match &self.ca {
            Some(path) => pem::authorities(path).map_err(|error| failed(error.into()))?,
            None => {
                let mut roots = RootCertStore::empty();
                roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
                Arc::new(roots)
            }
        };
        let tls = pem::connecting(roots, None).map_err(|error| failed(error.into()))?;
        let in_plain = options.get_config_value(&ClientConfigKey::AllowHttp);
        let timeout = options.get_config_value(&ClientConfigKey::Timeout);
        let timeout = timeout.map_or(Ok(UPLOAD), |text| {
            text.parse()
                .map(|units::Span(timeout)| timeout)
                .map_err(|_| failed(format!("AWS_TIMEOUT is '{text}': use a duration such as 30s").into()))
        })?;
        Ok(HttpClient::new(OneByOne {
            timeout,
            tls,
            in_plain: in_plain.is_some_and(|allowed| allowed == "true"),
        }))
    }
}

#[async_trait]
impl HttpService for OneByOne {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        // Completing a multipart upload is a POST, and may take as long as a part.
        let limit = match *request.method() {
            Method::PUT | Method::POST => self.timeout.max(UPLOAD),
            _ => self.timeout,
        };
        let response = clock::timeout(limit, self.ask(request)).await;
        response.map_err(|_| timed_out(limit))?
    }
}

fn timed_out(limit: Duration) -> HttpError {
    let message = format!("the service sent nothing for {limit:?}");
    HttpError::new(HttpErrorKind::Timeout, std::io::Error::other(message))
}

/// A response body that fails when its next piece takes longer than `limit`.
fn with_idle_timeout(body: Incoming, limit: Duration) -> HttpResponseBody {
    let frames = futures_util::stream::try_unfold(body, move |mut body| async move {
        let frame = clock::timeout(limit, body.frame()).await;
        match frame.map_err(|_| timed_out(limit))? {
            Some(Ok(frame)) => Ok(Some((frame, body))),
            Some(Err(error)) => Err(HttpError::new(HttpErrorKind::Interrupted, error)),
            None => Ok(None),
        }
    });
    HttpResponseBody::new(StreamBody::new(frames))
}

impl OneByOne {
    async fn ask(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let broken = |error| HttpError::new(HttpErrorKind::Interrupted, error);
        let (mut parts, body) = request.into_parts();
        let stream = clock::timeout(CONNECT, self.open(&parts.uri))
            .await
            .map_err(|elapsed| HttpError::new(HttpErrorKind::Connect, elapsed))??;
        let connected = client::connect(stream).await;
        let mut sender = connected.map_err(|error| HttpError::new(HttpErrorKind::Interrupted, error))?;
        // The signed request has an absolute URI, but a server expects the host in the `Host` header and only
        // the path in the request line.
        if let Some(authority) = parts.uri.authority()
            && let Ok(host) = HeaderValue::from_str(authority.as_str())
        {
            parts.headers.entry(HOST).or_insert(host);
        }
        let target = parts.uri.path_and_query().map_or("/", |target| target.as_str());
        parts.uri = target
            .parse()
            .map_err(|error| HttpError::new(HttpErrorKind::Unknown, error))?;
        let answer = sender
            .send_request(HttpRequest::from_parts(parts, body))
            .await
            .map_err(broken)?;
        Ok(answer.map(|body| with_idle_timeout(body, self.timeout)))
    }

    async fn open(&self, uri: &hyper::Uri) -> Result<Stream, HttpError> {
        let unusable = |what: String| HttpError::new(HttpErrorKind::Unknown, std::io::Error::other(what));
        let unreachable = |error| HttpError::new(HttpErrorKind::Connect, error);
        let host = uri
            .host()
            .ok_or_else(|| unusable(format!("'{uri}' has no host")))?;
        let secure = match uri.scheme_str() {
            Some("https") => true,
            Some("http") if self.in_plain => false,
            _ => {
                let what = "the S3 endpoint is not encrypted: use https, or pass --backup-allow-http";
                return Err(unusable(what.to_owned()));
            }
        };
        let port = uri.port_u16().unwrap_or(if secure { 443 } else { 80 });
        let address = format!("{host}:{port}");
        let stream = net::connect(&address).await.map_err(unreachable)?;
        if !secure {
            return Ok(Box::new(stream));
        }
        let name = pem::server_name(&address).map_err(unreachable)?;
        match TlsConnector::from(self.tls.clone()).connect(name, stream).await {
            Ok(stream) => Ok(Box::new(stream)),
            // Retrying cannot fix an untrusted certificate.
            Err(error) if error.kind() == std::io::ErrorKind::InvalidData => {
                Err(unusable(format!("{address}: {error}")))
            }
            Err(error) => Err(unreachable(error)),
        }
    }
}
