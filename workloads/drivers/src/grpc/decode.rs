//! `ordeal-drivers decode`: turns captured gRPC messages into JSON.
//!
//! Its client is `workloads/model/src/record/protos.rs`. The first line of input names the .proto files, and the reply is
//! their compilation error, if any. Each further line is a [`Request`] followed by a message's bytes, and the reply is
//! the decoded message. A reply is one line, with a JSON string or `null`.

use std::io::{self, BufRead, Read, Write};

use anyhow::{Context, Result};
use prost_reflect::{
    DescriptorPool, DynamicMessage, MessageDescriptor, ReflectMessage, SerializeOptions, Value,
};
use serde::Deserialize;

use super::schema::Protos;

/// The deepest nesting of `Any`. Each level holds a copy of the bytes within it.
const MOST_NESTED: usize = 8;

#[derive(Deserialize)]
pub(super) struct Request {
    /// The call's path, `/package.Service/Method`. `None` if the call's headers were sent before the capture began.
    path: Option<String>,
    is_response: Option<bool>,
    length: usize,
}

/// Serves requests until standard input ends.
pub(crate) fn serve() -> Result<()> {
    let reply = |text: Option<String>| writeln!(io::stdout(), "{}", serde_json::json!(text));
    let (mut input, mut line) = (io::stdin().lock(), String::new());
    input.read_line(&mut line)?;
    let protos: Protos = serde_json::from_str(&line).context("malformed first line")?;
    let pool = match protos.compile().transpose() {
        Ok(pool) => pool.unwrap_or_default(),
        Err(error) => return Ok(reply(Some(error))?),
    };
    reply(None)?;
    loop {
        line.clear();
        if input.read_line(&mut line)? == 0 {
            return Ok(());
        }
        let request: Request = serde_json::from_str(&line).context("malformed request")?;
        let mut bytes = Vec::new();
        (&mut input).take(request.length as u64).read_to_end(&mut bytes)?;
        reply(decode(&pool, &request, &bytes))?;
    }
}

/// Tries to decode `bytes` as each candidate type. Returns the message as JSON if exactly one type declares all the
/// fields in it.
pub(super) fn decode(pool: &DescriptorPool, request: &Request, bytes: &[u8]) -> Option<String> {
    let decoded = candidates(pool, request)
        .into_iter()
        .map(|it| DynamicMessage::decode(it, bytes));
    // A decoded message can be far larger than its bytes, so stop at the second one.
    let [message] = &Vec::from_iter(decoded.flatten().filter(|it| is_fully_declared(it, 0)).take(2))[..]
    else {
        return None;
    };
    let options = SerializeOptions::new()
        .use_proto_field_name(true)
        .stringify_64_bit_integers(false);
    let mut serializer = serde_json::Serializer::new(Vec::new());
    message.serialize_with_options(&mut serializer, &options).ok()?;
    let json = String::from_utf8(serializer.into_inner()).ok()?;
    Some(match request.path {
        Some(_) => json,
        None => format!("probably {} {json}", message.descriptor().name()),
    })
}

/// Returns the request and response types that fit what is known about the message: its method and its direction.
fn candidates(pool: &DescriptorPool, request: &Request) -> Vec<MessageDescriptor> {
    let mut types = Vec::new();
    for service in pool.services() {
        for method in service.methods() {
            let path = format!("/{}/{}", service.full_name(), method.name());
            if request.path.as_ref().is_none_or(|it| *it == path) {
                types.extend((request.is_response != Some(true)).then(|| method.input()));
                types.extend((request.is_response != Some(false)).then(|| method.output()));
            }
        }
    }
    types.sort_by(|a, b| a.full_name().cmp(b.full_name()));
    types.dedup();
    types
}

/// Whether the schema declares every field of `message`, at any depth. The JSON form would silently drop the others.
/// `nested` counts the messages of the type `Any` around this one.
fn is_fully_declared(message: &DynamicMessage, nested: usize) -> bool {
    fn is_declared(value: &Value, nested: usize) -> bool {
        match value {
            Value::Message(inner) => is_fully_declared(inner, nested),
            Value::List(items) => items.iter().all(|it| is_declared(it, nested)),
            Value::Map(entries) => entries.values().all(|it| is_declared(it, nested)),
            _ => true,
        }
    }
    if message.descriptor().full_name() == "google.protobuf.Any" {
        return nested < MOST_NESTED && unpack(message).is_some_and(|it| is_fully_declared(&it, nested + 1));
    }
    message.unknown_fields().next().is_none() && message.fields().all(|(_, value)| is_declared(value, nested))
}

/// The message within an `Any`.
fn unpack(any: &DynamicMessage) -> Option<DynamicMessage> {
    let url = any.get_field_by_name("type_url")?;
    let name = url.as_str()?.rsplit('/').next()?;
    let descriptor = any.descriptor().parent_pool().get_message_by_name(name)?;
    DynamicMessage::decode(descriptor, any.get_field_by_name("value")?.as_bytes()?.clone()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deeply_nested_any_is_not_decoded() {
        let source = "syntax = 'proto3'; package r; import 'google/protobuf/any.proto';
            service R { rpc Send(Box) returns (Box); }
            message Box { google.protobuf.Any inner = 1; }";
        let protos =
            serde_json::json!({"files": ["r.proto"], "includes": [], "sources": {"r.proto": source}});
        let protos: Protos = serde_json::from_value(protos).expect("valid");
        let pool = protos.compile().expect("files").expect("compiled");
        let field = |number, bytes: Vec<u8>| {
            let mut encoded = Vec::new();
            prost::encoding::bytes::encode(number, &bytes, &mut encoded);
            encoded
        };
        let wrap = |inner| {
            field(
                1,
                [field(1, b"type.googleapis.com/r.Box".into()), field(2, inner)].concat(),
            )
        };
        let request = Request {
            path: Some("/r.R/Send".to_owned()),
            is_response: None,
            length: 0,
        };
        let nested = |depth| {
            decode(
                &pool,
                &request,
                &(0..depth).fold(Vec::new(), |inner, _| wrap(inner)),
            )
        };
        assert!(nested(MOST_NESTED).is_some_and(|json| json.matches("r.Box").count() == MOST_NESTED));
        assert_eq!(nested(MOST_NESTED + 1), None);
    }

    #[test]
    fn message_is_named_only_if_one_type_declares_all_of_its_fields() {
        let source = "syntax = 'proto3'; package r;
            service R { rpc Vote(Ballot) returns (Reply); rpc Append(Batch) returns (Reply); }
            message Ballot { uint64 term = 1; }
            message Batch { uint64 term = 1; repeated Ballot entries = 2; }
            message Reply { bool ok = 1; }";
        let protos =
            serde_json::json!({"files": ["r.proto"], "includes": [], "sources": {"r.proto": source}});
        let protos: Protos = serde_json::from_value(protos).expect("valid");
        let pool = protos.compile().expect("files").expect("compiled");
        let decode = |path: Option<&str>, is_response, bytes: &[u8]| {
            let request = Request {
                path: path.map(str::to_owned),
                is_response,
                length: 0,
            };
            decode(&pool, &request, bytes).unwrap_or_default()
        };
        assert_eq!(
            decode(Some("/r.R/Vote"), Some(false), b"\x08\x01"),
            r#"{"term":1}"#
        );
        assert_eq!(
            decode(Some("/r.R/Vote"), Some(true), b"\x08\x01"),
            r#"{"ok":true}"#
        );
        assert_eq!(
            decode(None, Some(true), b"\x08\x01"),
            r#"probably Reply {"ok":true}"#
        );
        assert_eq!(
            decode(None, None, b"\x12\x02\x08\x07"),
            r#"probably Batch {"entries":[{"term":7}]}"#
        );
        assert_eq!(decode(None, Some(false), b"\x08\x01"), "");
        assert_eq!(decode(Some("/r.R/Append"), Some(false), b"\x12\x02\x10\x07"), "");
        assert_eq!(decode(Some("/r.R/Other"), Some(false), b"\x08\x01"), "");
    }
}
