//! The grpc driver against tonic's reflection service, and against a scripted HTTP/2 server.

use std::io::Write;
use std::net::TcpListener;

use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use http::{HeaderMap, Response};
use serde_json::{Value as Json, json};
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;

use crate::process::Driver;

const TYPES: &str =
    r#"syntax = "proto3"; package kv; message Pair { string key_name = 1; int64 n = 2; bool found = 3; }"#;
const SERVICE: &str = r#"syntax = "proto3"; package kv; import "types.proto";
    service Store { rpc Get(Pair) returns (Pair); rpc Watch(Pair) returns (stream Pair); }"#;

/// Runs a server on a thread of its own, and returns its address.
fn spawn<F: Future>(serve: impl FnOnce(tokio::net::TcpListener) -> F + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("bound").to_string();
    listener.set_nonblocking(true).expect("set");
    std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.expect("a runtime").block_on(async {
            serve(tokio::net::TcpListener::from_std(listener).expect("a listener")).await;
        });
    });
    address
}

/// A server that echoes each request's message and ends the call as its header `script` says.
fn scripted() -> String {
    spawn(|listener| async move {
        while let Ok((socket, _)) = listener.accept().await {
            let mut connection = h2::server::handshake(socket).await.expect("HTTP/2");
            while let Some(Ok((request, respond))) = connection.accept().await {
                if request
                    .headers()
                    .get("script")
                    .is_some_and(|script| script == "hang-up")
                {
                    break;
                }
                tokio::spawn(answer(request, respond));
            }
        }
    })
}

async fn answer(request: http::Request<h2::RecvStream>, mut respond: h2::server::SendResponse<Bytes>) {
    let (head, mut body) = request.into_parts();
    let script = head.headers.get("script").map(|it| it.to_str().expect("text"));
    let frame = body.data().await.expect("a message").expect("intact");
    let response = match script {
        None => Response::builder().header("grpc-status", "12"),
        Some("refuse") => Response::builder()
            .header("grpc-status", "14")
            .header("grpc-message", "no%20leader"),
        Some("proxy") => Response::builder().status(503),
        Some("gzip" | "gzip-huge" | "gzip-corrupt") => Response::builder().header("grpc-encoding", "gzip"),
        Some("zstd") => Response::builder().header("grpc-encoding", "zstd"),
        Some(_) => Response::builder(),
    };
    let mut stream = respond
        .send_response(response.body(()).expect("valid"), false)
        .expect("sent");
    let chunks = match script {
        Some("truncated") => vec![frame.slice(..6)],
        Some("empty") => vec![],
        Some("gzip" | "zstd") => vec![compressed(&frame[5..])],
        // Repeating the message's bytes gives a huge but valid message: in protobuf, a field's last value wins.
        Some("gzip-huge") => vec![compressed(&frame[5..].repeat(1 << 20))],
        Some("gzip-corrupt") => vec![[&[1], &frame[1..]].concat().into()],
        Some("stream") => vec![frame.slice(..3), [&frame[3..], &frame[..]].concat().into()],
        _ => vec![frame],
    };
    for chunk in chunks {
        let _ = stream.send_data(chunk, false);
    }
    let _ = match script {
        Some("stream") => std::future::poll_fn(|context| stream.poll_reset(context))
            .await
            .map(drop),
        Some("no-trailers") => stream.send_data(Bytes::new(), true),
        _ => stream.send_trailers(HeaderMap::from_iter([(
            "grpc-status".parse().expect("a name"),
            0.into(),
        )])),
    };
}

/// The frame of a message in gzip.
fn compressed(message: &[u8]) -> Bytes {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(message).expect("written");
    let body = encoder.finish().expect("finished");
    [&[1], &(body.len() as u32).to_be_bytes()[..], &body]
        .concat()
        .into()
}

fn start(address: &str, files: &[&str]) -> Driver {
    let mut driver = Driver::start(&["grpc"]);
    let sources = json!({"types.proto": TYPES, "kv.proto": SERVICE, "bad.proto": "\nmessage {"});
    driver.send(&json!({"address": address, "files": files, "includes": [], "sources": sources}));
    driver
}

fn call(method: &str, script: &str) -> Json {
    json!({
        "id": 1, "method": method, "metadata": [["script", script]], "message": {"keyName": "a", "n": 7},
        "stream": method.ends_with("Watch"), "check": false,
    })
}

fn check(method: &str, message: Json) -> Json {
    json!({"id": 1, "method": method, "metadata": [], "message": message, "stream": false, "check": true})
}

fn assert_invalid(reply: &Json, text: &str) {
    let matches = reply["error"].as_str().is_some_and(|error| error.contains(text));
    assert!(
        reply["type"] == "invalid" && matches,
        "{reply} should contain {text}"
    );
}

#[test]
fn a_status_is_reported_only_if_the_server_sent_it() {
    let mut driver = start(&scripted(), &["kv.proto"]);
    let mut end = |script| {
        driver.send(&call("kv.Store/Get", script));
        let mut replies = std::iter::repeat_with(|| driver.receive());
        replies.find(|reply| reply["type"] != "message").expect("an end")
    };
    assert_eq!(
        end("refuse"),
        json!({"id": 1, "type": "status", "code": 14, "message": "no leader"})
    );
    for script in ["hang-up", "proxy", "truncated", "empty", "no-trailers", "stream"] {
        let reply = end(script);
        assert!(
            reply["type"] == "lost" && reply["sent"] == true,
            "{script}: {reply}"
        );
        assert_eq!(end("echo")["code"], 0, "after {script}");
    }
}

#[test]
fn a_response_in_gzip_is_decompressed_within_the_limit() {
    let mut driver = start(&scripted(), &["kv.proto"]);
    assert_eq!(
        driver.ask(&call("kv.Store/Get", "gzip"))["message"]["key_name"],
        "a"
    );
    assert_eq!(driver.receive()["code"], 0);
    for (script, cause) in [
        ("gzip-huge", "4 MiB"),
        ("gzip-corrupt", "invalid gzip"),
        ("zstd", "`zstd`"),
    ] {
        let reply = driver.ask(&call("kv.Store/Get", script));
        assert!(
            reply["sent"] == true && reply["error"].to_string().contains(cause),
            "{reply}"
        );
    }
}

#[test]
fn reflection_carries_the_metadata_of_the_call_and_of_the_file() {
    let service = tonic_reflection::server::Builder::configure()
        .build_v1()
        .expect("built");
    let authorize = |request: tonic::Request<()>| {
        let tokens: Vec<_> = request.metadata().get_all("token").iter().collect();
        if tokens == ["right"] {
            Ok(request)
        } else {
            Err(tonic::Status::unauthenticated("no token"))
        }
    };
    let service = InterceptedService::new(service, authorize);
    let address =
        spawn(|listener| Server::builder().serve_with_incoming(service, TcpIncoming::from(listener)));
    let token = |value: &str| json!([["token", value]]);
    for (of_call, of_file, expected) in [
        (json!([]), json!([]), "status 16 no token"),
        (token("right"), token("wrong"), "choose from"),
        (json!([]), token("right"), "choose from"),
    ] {
        let mut driver = Driver::start(&["grpc"]);
        driver.send(&json!({"address": address, "files": [], "includes": [], "sources": {}, "reflection_metadata": of_file}));
        let mut request = check("kv.Store/Get", json!({}));
        request["metadata"] = of_call;
        // With the token, the driver learns which services there are.
        let reply = driver.ask(&request);
        assert!(
            reply["error"].to_string().contains(expected),
            "{request}: {reply}"
        );
    }
}

#[test]
fn a_refused_connection_means_that_nothing_was_sent() {
    // A socket that is bound and does not listen refuses connections, and keeps its port.
    let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
    socket.bind(([127, 0, 0, 1], 0).into()).expect("bound");
    let address = socket.local_addr().expect("bound").to_string();
    for files in [&["kv.proto"][..], &[]] {
        let reply = start(&address, files).ask(&call("kv.Store/Get", "echo"));
        assert!(reply["type"] == "lost" && reply["sent"] == false, "{reply}");
    }
}

#[test]
fn a_stream_yields_each_message_until_the_next_request() {
    let mut driver = start(&scripted(), &["kv.proto"]);
    let pair = json!({"key_name": "a", "n": "7", "found": false});
    assert_eq!(driver.ask(&call("kv.Store/Watch", "stream"))["message"], pair);
    assert_eq!(driver.receive()["message"], pair);
    assert_eq!(driver.ask(&call("kv.Store/Get", "refuse"))["code"], 14);
}

#[test]
fn both_versions_of_reflection_supply_the_schema_with_its_imports() {
    let folder = tempfile::tempdir().expect("a folder");
    std::fs::write(folder.path().join("types.proto"), TYPES).expect("written");
    std::fs::write(folder.path().join("kv.proto"), SERVICE).expect("written");
    let schema = protox::compile(["kv.proto"], [folder.path()]).expect("compiled");
    for version in ["v1", "v1alpha"] {
        let builder =
            tonic_reflection::server::Builder::configure().register_file_descriptor_set(schema.clone());
        let address = spawn(move |listener| async move {
            let (server, incoming) = (Server::builder(), TcpIncoming::from(listener));
            match version {
                "v1" => {
                    server
                        .serve_with_incoming(builder.build_v1().expect("built"), incoming)
                        .await
                }
                _ => {
                    server
                        .serve_with_incoming(builder.build_v1alpha().expect("built"), incoming)
                        .await
                }
            }
        });
        let mut driver = start(&address, &[]);
        assert_eq!(
            driver.ask(&check("kv.Store/Get", json!({"key_name": null})))["code"],
            0
        );
        assert_invalid(
            &driver.ask(&check("kv.Store/Got", json!({}))),
            "choose from Get, Watch",
        );
        assert_invalid(&driver.ask(&check("kv.Shop/Get", json!({}))), "kv.Store");
        // The reflection service describes itself too, so it can be called like any other.
        let mut list = call(
            &format!("grpc.reflection.{version}.ServerReflection/ServerReflectionInfo"),
            "",
        );
        (list["message"], list["stream"]) = (json!({"list_services": "*"}), json!(true));
        let reply = driver.ask(&list);
        assert!(
            reply["message"]["list_services_response"]
                .to_string()
                .contains("kv.Store"),
            "{reply}"
        );
    }
}

#[test]
fn mistakes_in_the_schema_or_the_request_are_explained() {
    let address = scripted();
    for (files, method, message, advice) in [
        (&[][..], "kv.Store/Get", json!({}), "no gRPC reflection"),
        (&["none.proto"], "kv.Store/Get", json!({}), "none.proto"),
        (&["bad.proto"], "kv.Store/Get", json!({}), "bad.proto:2:9"),
        (&["kv.proto"], "Get", json!({}), "write package.Service/Method"),
        (&["kv.proto"], "kv.Store/Watch", json!({}), "returns a stream"),
        (
            &["kv.proto"],
            "kv.Store/Get",
            json!({"key": 1}),
            "`Pair.key`; choose from key_name",
        ),
    ] {
        assert_invalid(&start(&address, files).ask(&check(method, message)), advice);
    }
}
