//! `ordeal-drivers grpc`: turns JSON requests into gRPC calls to one node.
//!
//! The other end is `workloads/cluster/src/client/grpc.rs`. The first line of input is a [`Setup`], and each further one a
//! [`Request`], which gets [`Reply`] lines with its id. Any line of input, even an empty one, cancels the call in progress.

mod channel;
pub(crate) mod decode;
mod reflection;
mod schema;

use std::io::{self, Write};
use std::path::PathBuf;

use anyhow::{Context, Result};
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, MethodDescriptor, SerializeOptions};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use tokio::io::{AsyncBufReadExt, BufReader};

use channel::{CallError, Channel, Event};

#[derive(Deserialize)]
struct Setup {
    /// HOST:PORT.
    address: String,
    #[serde(default)]
    tls: bool,
    /// The files of the client's certificate and key.
    identity: Option<(PathBuf, PathBuf)>,
    #[serde(default)]
    trust: crate::tls::Trust,
    /// The name that TLS sends and verifies. Default: the address.
    server_name: Option<String>,
    /// Sent with reflection requests, besides the metadata of the call that needs the schema.
    #[serde(default)]
    reflection_metadata: Vec<(String, String)>,
    #[serde(flatten)]
    protos: schema::Protos,
}

#[derive(Deserialize)]
struct Request {
    id: u64,
    /// `package.Service/Method`.
    method: String,
    metadata: Vec<(String, String)>,
    message: Json,
    /// Whether the caller expects a stream of responses.
    stream: bool,
    /// Only verify the method and the message's field names against the schema.
    check: bool,
}

#[derive(Serialize)]
#[serde(tag = "type", rename_all = "lowercase")]
enum Reply {
    /// A response. A call that is not a stream has at most one.
    Message { message: Json },
    /// The end of the call, with the status that the server sent.
    Status { code: u16, message: String },
    /// The end of the call, without a status from the server.
    Lost { sent: bool, error: String },
    /// The request does not fit the schema, and was not sent.
    Invalid { error: String },
}

impl From<CallError> for Reply {
    fn from(failure: CallError) -> Self {
        match failure {
            CallError::Invalid(error) => Self::Invalid { error },
            CallError::Unsent(error) => Self::Lost { sent: false, error },
            CallError::Broken(error) => Self::Lost { sent: true, error },
        }
    }
}

/// Serves requests until standard input ends.
pub(crate) fn serve() -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let result = runtime.block_on(serve_lines());
    // A read of standard input cannot be cancelled, so it is not waited for.
    runtime.shutdown_background();
    result
}

async fn serve_lines() -> Result<()> {
    let mut lines = BufReader::new(tokio::io::stdin()).lines();
    let Some(first) = lines.next_line().await? else {
        return Ok(());
    };
    let setup: Setup = serde_json::from_str(&first).context("malformed first line")?;
    let identity = (setup.identity.as_ref()).map(|(certificate, key)| (certificate.as_path(), key.as_path()));
    let tls = setup.tls.then(|| crate::tls::tls_config(identity, &setup.trust));
    let mut client = Client {
        channel: Channel::new(
            setup.address,
            setup.server_name.filter(|_| setup.tls),
            tls.transpose()?,
        ),
        reflection_metadata: setup.reflection_metadata,
        compiled: setup.protos.compile(),
        reflected: Vec::new(),
    };
    let mut next = lines.next_line().await?;
    while let Some(line) = next {
        if !line.is_empty() {
            let request: Request = serde_json::from_str(&line).context("malformed request")?;
            tokio::select! {
                biased;
                end = client.perform(&request) => reply(request.id, &end.unwrap_or_else(Reply::from)),
                line = lines.next_line() => {
                    next = line?;
                    continue;
                }
            }
        }
        next = lines.next_line().await?;
    }
    Ok(())
}

fn reply(id: u64, reply: &Reply) {
    let mut line = serde_json::json!(reply);
    line["id"] = id.into();
    // A failed write can be ignored: if the runner has exited, standard input ends too, and this process stops.
    let _ = writeln!(io::stdout(), "{line}");
}

struct Client {
    channel: Channel,
    reflection_metadata: Vec<(String, String)>,
    /// The schema from .proto files, if there are any.
    compiled: Option<Result<DescriptorPool, String>>,
    /// The methods that reflection has described so far.
    reflected: Vec<(String, MethodDescriptor)>,
}

impl Client {
    /// Makes a call, writes its responses, and returns its last line.
    async fn perform(&mut self, request: &Request) -> Result<Reply, CallError> {
        let name = &request.method;
        let method = self.method(name, &request.metadata).await?;
        schema::check_call(&method, request.stream, &request.message)
            .map_err(|error| CallError::Invalid(format!("{name}: {error}")))?;
        if request.check {
            let message = String::new();
            return Ok(Reply::Status { code: 0, message });
        }
        let message = DynamicMessage::deserialize(method.input(), &request.message)
            .map_err(|error| CallError::Invalid(format!("{name}: invalid request: {error}")))?;
        // Some servers end a bidirectional stream as soon as the client has ended its half.
        let keep_open = method.is_client_streaming() && method.is_server_streaming();
        let call = self
            .channel
            .call(name, &request.metadata, message.encode_to_vec(), keep_open);
        let mut call = call.await?;
        let mut responses = 0;
        loop {
            match call.next().await? {
                Event::Message(bytes) if request.stream || responses == 0 => {
                    let message = to_json(&method, &bytes)
                        .map_err(|error| CallError::Broken(format!("undecodable response: {error}")))?;
                    reply(request.id, &Reply::Message { message });
                    responses += 1;
                }
                Event::Message(_) => return Err(CallError::Broken("more than one response".to_owned())),
                Event::Status(0, _) if !request.stream && responses == 0 => {
                    return Err(CallError::Broken("status OK without a response".to_owned()));
                }
                Event::Status(code, message) => return Ok(Reply::Status { code, message }),
            }
        }
    }

    async fn method(
        &mut self,
        name: &str,
        metadata: &[(String, String)],
    ) -> Result<MethodDescriptor, CallError> {
        let (service, method) = name.split_once('/').ok_or_else(|| {
            CallError::Invalid(format!(
                "`{name}` is not a gRPC method name; write package.Service/Method"
            ))
        })?;
        if let Some(compiled) = &self.compiled {
            let pool = compiled.clone().map_err(CallError::Invalid)?;
            return schema::find(&pool, service, method).map_err(CallError::Invalid);
        }
        if let Some((_, known)) = self.reflected.iter().find(|(known, _)| known == name) {
            return Ok(known.clone());
        }
        let mut metadata = metadata.to_vec();
        for header in &self.reflection_metadata {
            if !metadata
                .iter()
                .any(|(name, _)| name.eq_ignore_ascii_case(&header.0))
            {
                metadata.push(header.clone());
            }
        }
        let pool = reflection::describe(&mut self.channel, &metadata, service).await?;
        let found = schema::find(&pool, service, method).map_err(CallError::Invalid)?;
        self.reflected.push((name.to_owned(), found.clone()));
        Ok(found)
    }
}

/// A response with the field names of the schema. Default values are included, so that rules can match `false` and 0.
fn to_json(method: &MethodDescriptor, bytes: &[u8]) -> Result<Json> {
    let options = SerializeOptions::new()
        .use_proto_field_name(true)
        .skip_default_fields(false);
    let message = DynamicMessage::decode(method.output(), bytes)?;
    Ok(message.serialize_with_options(serde_json::value::Serializer, &options)?)
}
