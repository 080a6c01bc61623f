//! A minimal gRPC client. kvnode's Set and Get are encoded like etcd's Put and Range, so both are measured with this
//! one.

use std::io;

use bytes::{BufMut, Bytes, BytesMut};
use h2::client::SendRequest;
use hyper::header::{CONTENT_TYPE, HeaderValue, TE};
use hyper::{Request, Uri};
use prost::encoding::{WireType, encode_key, encode_varint};

use crate::env::net;

/// The methods that write and read one key; the read is linearizable.
pub(super) type Methods = [&'static str; 2];
pub(super) const KVNODE: Methods = ["kvnode.v1.KV/Set", "kvnode.v1.KV/Get"];
pub(super) const ETCD: Methods = ["etcdserverpb.KV/Put", "etcdserverpb.KV/Range"];

/// A connection.
pub(super) struct Grpc {
    sender: SendRequest<Bytes>,
    set: Uri,
    get: Uri,
}

impl Grpc {
    pub(super) async fn connect(address: &str, [set, get]: Methods) -> io::Result<Grpc> {
        let stream = net::connect(address).await?;
        let (sender, connection) = h2::client::handshake(stream).await.map_err(io::Error::other)?;
        tokio::spawn(connection);
        let uri = |method| {
            format!("http://{address}/{method}")
                .parse()
                .map_err(io::Error::other)
        };
        Ok(Grpc {
            sender,
            set: uri(set)?,
            get: uri(get)?,
        })
    }

    pub(super) async fn set(&mut self, key: &str, value: &str) -> io::Result<()> {
        self.call(self.set.clone(), &[key, value]).await
    }

    pub(super) async fn get(&mut self, key: &str) -> io::Result<()> {
        self.call(self.get.clone(), &[key]).await
    }

    async fn call(&mut self, method: Uri, fields: &[&str]) -> io::Result<()> {
        let request = Request::post(method)
            .header(CONTENT_TYPE, HeaderValue::from_static("application/grpc"))
            .header(TE, HeaderValue::from_static("trailers"))
            .body(())
            .map_err(io::Error::other)?;
        match self
            .status(request, message(fields))
            .await
            .map_err(io::Error::other)?
        {
            Some(status) if status == "0" => Ok(()),
            status => Err(io::Error::other(format!("gRPC status {status:?}"))),
        }
    }

    /// Sends a request, and reads the whole response.
    async fn status(
        &mut self,
        request: Request<()>,
        message: Bytes,
    ) -> Result<Option<HeaderValue>, h2::Error> {
        std::future::poll_fn(|context| self.sender.poll_ready(context)).await?;
        let (response, mut stream) = self.sender.send_request(request, false)?;
        stream.send_data(message, true)?;
        let (head, mut body) = response.await?.into_parts();
        while let Some(data) = body.data().await {
            body.flow_control().release_capacity(data?.len())?;
        }
        let mut trailers = body.trailers().await?.unwrap_or(head.headers);
        Ok(trailers.remove("grpc-status"))
    }
}

/// Encodes strings as protobuf fields 1, 2, …, after gRPC's five-byte prefix.
fn message(fields: &[&str]) -> Bytes {
    let mut body = BytesMut::new();
    for (number, field) in fields.iter().enumerate() {
        encode_key(number as u32 + 1, WireType::LengthDelimited, &mut body);
        encode_varint(field.len() as u64, &mut body);
        body.put_slice(field.as_bytes());
    }
    let mut framed = BytesMut::with_capacity(5 + body.len());
    framed.put_u8(0);
    framed.put_u32(body.len() as u32);
    framed.put_slice(&body);
    framed.freeze()
}
