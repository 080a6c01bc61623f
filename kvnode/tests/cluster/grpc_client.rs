//! A gRPC client directly on HTTP/2, which can also send what a library would not, and never makes up a status.

use std::net::SocketAddr;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use h2::client::SendRequest;
use h2::{RecvStream, SendStream};
use hyper::{HeaderMap, Request};
use kvnode::env::{clock, net};
use prost::Message;
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::{Code, Status};

use crate::harness::TIMEOUT;

#[allow(unreachable_pub, clippy::all)]
#[rustfmt::skip]
#[path = "../../src/api/grpc/pb.rs"]
pub(crate) mod pb;

/// A message with its prefix.
pub(crate) fn framed(message: &[u8]) -> Bytes {
    let mut frame = vec![0];
    frame.put_u32(message.len() as u32);
    frame.put_slice(message);
    frame.into()
}

/// A trailer of an error.
pub(crate) fn trailer<'a>(status: &'a Status, name: &str) -> &'a str {
    let value = status.metadata().get(name);
    value.and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// A connection, and the metadata to send on it.
#[derive(Clone)]
pub(crate) struct Channel {
    pub(crate) sender: SendRequest<Bytes>,
    metadata: Vec<(&'static str, String)>,
}

impl Channel {
    pub(crate) async fn open(address: SocketAddr) -> Channel {
        Channel::over(net::connect(&address.to_string()).await.expect("a connection")).await
    }

    pub(crate) async fn over(stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static) -> Channel {
        let (sender, connection) = h2::client::handshake(stream).await.expect("HTTP/2");
        tokio::spawn(connection);
        let metadata = vec![("content-type", "application/grpc".to_owned())];
        Channel { sender, metadata }
    }

    /// The same connection with more metadata.
    pub(crate) fn with(&self, name: &'static str, value: &str) -> Channel {
        let mut channel = self.clone();
        channel.metadata.push((name, value.to_owned()));
        channel
    }

    /// Sends these bytes to a method, by its full name or its name in `kvnode.v1.KV`.
    pub(crate) async fn raw(&self, method: &str, body: Bytes, ends: bool) -> Responses {
        let service = if method.contains('/') { "" } else { "kvnode.v1.KV/" };
        let mut request = Request::post(format!("http://node/{service}{method}"));
        for (name, value) in &self.metadata {
            request = request.header(*name, value);
        }
        let mut sender = self.sender.clone().ready().await.expect("the connection is open");
        let request = request.body(()).expect("a request");
        let (response, mut requests) = sender.send_request(request, false).expect("a stream");
        requests.send_data(body, ends).expect("the stream is open");
        let response = clock::timeout(TIMEOUT, response)
            .await
            .expect("a response in time");
        let (head, body) = response.expect("a response").into_parts();
        Responses {
            _requests: requests,
            headers: head.headers,
            body,
            buffer: BytesMut::new(),
        }
    }

    pub(crate) async fn start(&self, method: &str, request: &impl Message) -> Responses {
        self.raw(method, framed(&request.encode_to_vec()), true).await
    }

    /// A call with one response.
    pub(crate) async fn call<R: Message + Default>(
        &self,
        method: &str,
        request: &impl Message,
    ) -> Result<R, Status> {
        let mut responses = self.start(method, request).await;
        let response = responses.next().await?;
        assert_eq!(responses.end().await.code(), Code::Ok);
        Ok(response)
    }

    /// The status of a call that has no response.
    pub(crate) async fn error(&self, method: &str, request: &impl Message) -> Status {
        self.start(method, request).await.end().await
    }
}

/// A call in progress. Dropping it cancels it.
pub(crate) struct Responses {
    _requests: SendStream<Bytes>,
    pub(crate) headers: HeaderMap,
    body: RecvStream,
    buffer: BytesMut,
}

impl Responses {
    /// The next message, or the status that ended the call.
    pub(crate) async fn next<R: Message + Default>(&mut self) -> Result<R, Status> {
        loop {
            if let Some(length) = self.buffer.get(1..5).map(|mut length| length.get_u32() as usize)
                && self.buffer.len() >= 5 + length
            {
                return Ok(R::decode(&self.buffer.split_to(5 + length)[5..]).expect("a valid message"));
            }
            if let Some(status) = Status::from_header_map(&self.headers) {
                return Err(status);
            }
            match clock::timeout(TIMEOUT, self.body.data())
                .await
                .expect("data in time")
            {
                Some(data) => {
                    let data = data.expect("the stream is intact");
                    let _ = self.body.flow_control().release_capacity(data.len());
                    self.buffer.put(data);
                }
                None => {
                    let trailers = self.body.trailers().await.expect("the stream is intact");
                    return Err(trailers
                        .as_ref()
                        .and_then(Status::from_header_map)
                        .expect("a status"));
                }
            }
        }
    }

    /// The status, which must come next.
    pub(crate) async fn end(&mut self) -> Status {
        self.next::<()>().await.expect_err("no further message")
    }
}
