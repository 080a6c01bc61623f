//! gRPC calls over one HTTP/2 connection.
//!
//! gRPC libraries report a broken connection as a status such as UNAVAILABLE, which cannot be told from a server's
//! refusal. A rule that calls that status `fail` would then deny a write that took effect. So this is written directly on
//! HTTP/2, and a status is always one that the server sent.

use std::io::Read;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use flate2::read::MultiGzDecoder;
use h2::client::SendRequest;
use h2::{RecvStream, SendStream};
use http::HeaderMap;
use percent_encoding::percent_decode;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

/// A message is preceded by a flag for compression and its length.
const PREFIX: usize = 5;
/// The usual limit of gRPC libraries.
const LARGEST_MESSAGE: usize = 4 << 20;
const TOO_LARGE: &str = "the response is larger than 4 MiB";

/// Why a call has no status.
pub(super) enum CallError {
    /// The request is wrong, and will be wrong again.
    Invalid(String),
    /// The request did not reach the server.
    Unsent(String),
    /// The request may have reached the server.
    Broken(String),
}

fn unsent(error: impl ToString) -> CallError {
    CallError::Unsent(error.to_string())
}

fn broken(error: impl ToString) -> CallError {
    CallError::Broken(error.to_string())
}

/// What the server sent next.
pub(super) enum Event {
    Message(Bytes),
    Status(u16, String),
}

/// A connection that is opened when it is needed.
pub(super) struct Channel {
    address: String,
    server_name: Option<String>,
    tls: Option<TlsConnector>,
    connection: Option<SendRequest<Bytes>>,
}

impl Channel {
    pub(super) fn new(address: String, server_name: Option<String>, tls: Option<ClientConfig>) -> Self {
        let tls = tls.map(|mut config| {
            config.alpn_protocols = vec![b"h2".to_vec()];
            TlsConnector::from(Arc::new(config))
        });
        let connection = None;
        Self {
            address,
            server_name,
            tls,
            connection,
        }
    }

    /// Sends one message, and waits for the response's headers.
    pub(super) async fn call(
        &mut self,
        method: &str,
        metadata: &[(String, String)],
        message: Vec<u8>,
        keep_open: bool,
    ) -> Result<Call, CallError> {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        let (host, port) = self.address.rsplit_once(':').unwrap_or_default();
        let host = self.server_name.as_deref().unwrap_or(host);
        let mut request = http::Request::post(format!("{scheme}://{host}:{port}/{method}"))
            .header("grpc-accept-encoding", "gzip")
            .header("content-type", "application/grpc")
            .header("te", "trailers");
        for (name, value) in metadata {
            request = request.header(name, value);
        }
        let request = (request.body(())).map_err(|error| CallError::Invalid(format!("{method}: {error}")))?;
        let mut frame = BytesMut::with_capacity(PREFIX + message.len());
        frame.put_u8(0);
        frame.put_u32(message.len() as u32);
        frame.put_slice(&message);

        let (response, mut sender) = self.ready().await?.send_request(request, false).map_err(unsent)?;
        // This fails if the server has already ended the call, and the response says why.
        let _ = sender.send_data(frame.freeze(), !keep_open);
        let (head, body) = response.await.map_err(broken)?.into_parts();
        if head.status != 200 {
            return Err(broken(format!(
                "HTTP status {} instead of a gRPC status",
                head.status
            )));
        }
        Ok(Call {
            _sender: sender,
            headers: head.headers,
            body,
            buffer: BytesMut::new(),
        })
    }

    async fn ready(&mut self) -> Result<&mut SendRequest<Bytes>, CallError> {
        if let Some(connection) = self.connection.take()
            && let Ok(connection) = connection.ready().await
        {
            return Ok(self.connection.insert(connection));
        }
        let socket = TcpStream::connect(&self.address).await.map_err(unsent)?;
        socket.set_nodelay(true).map_err(unsent)?;
        let connection = match &self.tls {
            Some(tls) => {
                let name = match &self.server_name {
                    Some(name) => ServerName::try_from(name.clone()).map_err(unsent)?,
                    None => socket.peer_addr().map_err(unsent)?.ip().into(),
                };
                let stream = tls.connect(name, socket).await;
                handshake(stream.map_err(|error| unsent(format!("TLS handshake: {error}")))?).await?
            }
            None => handshake(socket).await?,
        };
        Ok(self.connection.insert(connection))
    }
}

async fn handshake(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) -> Result<SendRequest<Bytes>, CallError> {
    let (connection, driver) = h2::client::handshake(stream).await.map_err(unsent)?;
    // The task's result is not needed: a connection error also fails the calls on the connection.
    tokio::spawn(driver);
    connection.ready().await.map_err(unsent)
}

/// A call in progress. Dropping it cancels it.
pub(super) struct Call {
    _sender: SendStream<Bytes>,
    headers: HeaderMap,
    body: RecvStream,
    buffer: BytesMut,
}

impl Call {
    pub(super) async fn next(&mut self) -> Result<Event, CallError> {
        // A call that fails at once has its status in the headers.
        if let Some(status) = status(&self.headers) {
            return Ok(status);
        }
        loop {
            if let Some(message) = self.take_message()? {
                return Ok(Event::Message(message));
            }
            let Some(chunk) = self.body.data().await else {
                break;
            };
            let chunk = chunk.map_err(broken)?;
            self.body
                .flow_control()
                .release_capacity(chunk.len())
                .map_err(broken)?;
            self.buffer.extend_from_slice(&chunk);
        }
        let trailers = self.body.trailers().await.map_err(broken)?;
        let status = trailers
            .as_ref()
            .and_then(status)
            .filter(|_| self.buffer.is_empty());
        status.ok_or_else(|| broken("the response is incomplete"))
    }

    fn take_message(&mut self) -> Result<Option<Bytes>, CallError> {
        let Some(mut prefix) = self.buffer.get(..PREFIX) else {
            return Ok(None);
        };
        let (compressed, length) = (prefix.get_u8() != 0, prefix.get_u32() as usize);
        if length > LARGEST_MESSAGE {
            return Err(broken(TOO_LARGE));
        }
        if self.buffer.len() < PREFIX + length {
            return Ok(None);
        }
        let message = self.buffer.split_to(PREFIX + length).freeze().slice(PREFIX..);
        if compressed {
            self.decompress(&message).map(Some)
        } else {
            Ok(Some(message))
        }
    }

    fn decompress(&self, message: &[u8]) -> Result<Bytes, CallError> {
        let encoding = self
            .headers
            .get("grpc-encoding")
            .and_then(|name| name.to_str().ok());
        if encoding != Some("gzip") {
            return Err(broken(format!(
                "the response is compressed with `{}`, and only gzip is supported",
                encoding.unwrap_or_default()
            )));
        }
        let mut plain = Vec::new();
        let mut decoder = MultiGzDecoder::new(message).take(LARGEST_MESSAGE as u64 + 1);
        (decoder.read_to_end(&mut plain))
            .map_err(|error| broken(format!("invalid gzip response: {error}")))?;
        if plain.len() > LARGEST_MESSAGE {
            return Err(broken(TOO_LARGE));
        }
        Ok(plain.into())
    }
}

fn status(headers: &HeaderMap) -> Option<Event> {
    let code = headers.get("grpc-status")?.to_str().ok()?.parse().ok()?;
    let message = headers
        .get("grpc-message")
        .map(|text| percent_decode(text.as_bytes()).decode_utf8_lossy());
    Some(Event::Status(code, message.unwrap_or_default().into_owned()))
}
