//! The gRPC API, and that it behaves as the HTTP API does. `ci/grpc` tests it with other projects' clients.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::Request;
use kvnode::env::{clock, net};
use kvnode::secure::pem;
use kvnode::secure::tokens::{Role, fresh};
use nix::sys::signal::Signal;
use prost::Message;
use serde_json::json;
use tonic::Code;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;
use tonic_reflection::pb::v1::{ServerReflectionRequest, ServerReflectionResponse};

use crate::certs::{Authority, write};
use crate::grpc_client::pb::{self, cas_request, comparison, step, watch_request};
use crate::grpc_client::{Channel, Responses, framed, trailer};
use crate::harness::{Cluster, TIMEOUT, eventually};
use crate::shards::{HIGH, LOW, two_groups};

/// A deadline that a slow machine meets.
const PATIENT: [&str; 2] = ["--deadline-ms", "20000"];

fn set(key: &str, value: &str) -> pb::SetRequest {
    pb::SetRequest {
        key: key.to_owned(),
        value: value.to_owned(),
        ttl_ms: None,
    }
}

fn get(key: &str) -> pb::GetRequest {
    pb::GetRequest {
        key: key.to_owned(),
        ..Default::default()
    }
}

fn steps(ops: impl IntoIterator<Item = step::Op>) -> Vec<pb::Step> {
    ops.into_iter().map(|op| pb::Step { op: Some(op) }).collect()
}

async fn written(channel: &Channel, method: &str, key: &str, value: &str) -> pb::WriteResponse {
    channel
        .call(method, &set(key, value))
        .await
        .expect("it is written")
}

async fn cas(
    channel: &Channel,
    key: &str,
    condition: cas_request::Condition,
    value: &str,
) -> pb::CasResponse {
    let request = pb::CasRequest {
        key: key.to_owned(),
        value: value.to_owned(),
        condition: Some(condition),
    };
    channel.call("Cas", &request).await.expect("a response")
}

async fn health(channel: &Channel, service: &str) -> Result<ServingStatus, Code> {
    let service = service.to_owned();
    let request = HealthCheckRequest { service };
    let response = channel
        .call::<HealthCheckResponse>("grpc.health.v1.Health/Check", &request)
        .await;
    response
        .map(|response| response.status())
        .map_err(|status| status.code())
}

/// Like `eventually`, but the connections' tasks keep running.
async fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let waiting = async {
        while !holds().await {
            clock::sleep(Duration::from_millis(20)).await;
        }
    };
    assert!(
        clock::timeout(TIMEOUT, waiting).await.is_ok(),
        "{what}: not within {TIMEOUT:?}"
    );
}

async fn is_closed(channel: &Channel) -> bool {
    channel.sender.clone().ready().await.is_err()
}

#[tokio::test]
async fn keys_are_read_and_written_and_shared_with_http() {
    let cluster = Cluster::started(1, &PATIENT);
    let channel = Channel::open(cluster.http(1)).await;
    let first = written(&channel, "Set", "color", "red").await;
    let over_http = cluster.get(1, "/get?key=color").json();
    assert_eq!(
        over_http,
        json!({ "key": "color", "value": "red", "version": first.version })
    );

    let mismatch = cas(
        &channel,
        "color",
        cas_request::Condition::Expected(String::new()),
        "x",
    )
    .await;
    assert_eq!(
        (mismatch.succeeded, mismatch.current(), mismatch.version),
        (false, "red", first.version)
    );
    let absent = || cas_request::Condition::ExpectedVersion(0);
    assert!(!cas(&channel, "color", absent(), "x").await.succeeded);
    assert!(cas(&channel, "cold", absent(), "").await.succeeded);
    let by_version = cas_request::Condition::ExpectedVersion(first.version);
    assert!(cas(&channel, "color", by_version, "blue").await.succeeded);
    let last = written(&channel, "Append", "color", "ish").await;
    for level in [
        pb::Level::Linearizable,
        pb::Level::Lease,
        pb::Level::Stale,
        pb::Level::Log,
    ] {
        let request = pb::GetRequest {
            level: level.into(),
            min_index: Some(last.index),
            ..get("color")
        };
        let read: pb::GetResponse = channel.call("Get", &request).await.unwrap();
        assert_eq!((&*read.value, read.version), ("blueish", last.version));
        assert_eq!(read.lag_ms.is_some(), level == pb::Level::Stale);
        assert_eq!(read.index > last.index, level == pb::Level::Log);
    }

    let mut scan = pb::ScanRequest {
        prefix: "col".to_owned(),
        limit: Some(1),
        ..Default::default()
    };
    for (key, more) in [("cold", true), ("color", false)] {
        let page: pb::ScanResponse = channel.call("Scan", &scan).await.unwrap();
        assert_eq!(
            (page.entries.len(), &*page.entries[0].key, page.more),
            (1, key, more)
        );
        scan.after = Some(key.to_owned());
    }

    let read = |key: &str| step::Op::Get(step::Get { key: key.to_owned() });
    let txn = pb::TxnRequest {
        compare: vec![pb::Comparison {
            key: "color".to_owned(),
            condition: Some(comparison::Condition::Expected("blueish".to_owned())),
        }],
        then: steps([step::Op::Set(set("color", "green")), read("cold"), read("none")]),
        otherwise: steps([read("color")]),
    };
    for (succeeded, values) in [(true, &[None, Some(""), None][..]), (false, &[Some("green")])] {
        let done: pb::TxnResponse = channel.call("Txn", &txn).await.unwrap();
        let found: Vec<_> = done
            .results
            .iter()
            .map(|result| result.value.as_deref())
            .collect();
        assert_eq!((done.succeeded, &found[..]), (succeeded, values));
    }

    for existed in [true, false] {
        let response: pb::DeleteResponse = channel.call("Delete", &get("color")).await.unwrap();
        assert_eq!(response.deleted, existed);
    }
    let missing = channel
        .with("x-request-id", "mine")
        .error("Get", &get("color"))
        .await;
    assert_eq!(missing.code(), Code::NotFound);
    assert!(trailer(&missing, "x-ordeal-index").parse::<u64>().unwrap() > last.index);
    assert_eq!(trailer(&missing, "x-request-id"), "mine");
    assert_eq!(trailer(&missing, "x-ordeal-served-by"), "n1");

    let metrics = String::from_utf8(cluster.get(1, "/metrics").body).unwrap();
    for counted in [
        r#"{route="cas",status="409"} 2"#,
        r#"{route="get",status="404"} 1"#,
    ] {
        assert!(metrics.contains(counted), "{metrics}");
    }

    let expiring = pb::SetRequest {
        ttl_ms: Some(1),
        ..set("session", "me")
    };
    channel.call::<()>("Set", &expiring).await.unwrap();
    eventually("the key expires", || {
        (cluster.get(1, "/get?key=session").status == 404).then_some(())
    });
}

#[tokio::test]
async fn an_idempotency_key_holds_across_both_protocols() {
    let cluster = Cluster::started(1, &PATIENT);
    let named = Channel::open(cluster.http(1))
        .await
        .with("idempotency-key", "me:1");
    let first = cluster.post_named(1, "/append", "me:1", &json!({ "key": "log", "value": "x" }));
    let again = written(&named, "Append", "log", "x").await;
    assert!(again.repeated && first.json()["index"] == again.index);
    let reused = named.error("Append", &set("log", "y")).await;
    assert_eq!(
        (reused.code(), trailer(&reused, "x-ordeal-error")),
        (Code::AlreadyExists, "key_reused")
    );
    assert_eq!(cluster.get(1, "/get?key=log").json()["value"], "x");
}

#[tokio::test]
async fn bad_requests_are_refused_and_change_nothing() {
    let cluster = Cluster::started(1, &PATIENT);
    let channel = Channel::open(cluster.http(1)).await;
    let encoded = |message: Vec<u8>| framed(&message);
    let set_of = |key: &str, value: &str| encoded(set(key, value).encode_to_vec());
    let txn_of = |count, value: &str| {
        let then = steps(vec![step::Op::Set(set("k", value)); count]);
        encoded(
            pb::TxnRequest {
                then,
                ..Default::default()
            }
            .encode_to_vec(),
        )
    };
    let (valid, longest) = (set_of("k", "v"), "v".repeat(1 << 20));
    let never = pb::SetRequest {
        ttl_ms: Some(0),
        ..set("k", "v")
    };
    let far = pb::WatchRequest {
        keys: None,
        after_index: Some(u64::MAX),
    };
    for (method, body, message) in [
        ("Set", set_of("", "v"), "the key is empty"),
        ("Set", set_of(&"k".repeat(4097), "v"), "the key has 4097 bytes"),
        (
            "Set",
            set_of("k", &format!("{longest}v")),
            "the value has 1048577 bytes",
        ),
        ("Set", set_of("k", &longest.repeat(8)), "the body has more than"),
        ("Set", encoded(never.encode_to_vec()), "'ttl_ms' must be"),
        ("Set", framed(b"\x0a\x01\xff"), "UTF-8"),
        ("Set", framed(b"\x0a\x7f"), "not a valid message"),
        ("Set", Bytes::new(), "no message"),
        ("Set", valid.slice(..8), "exactly one message"),
        ("Set", valid.repeat(2).into(), "exactly one message"),
        ("Cas", valid.clone(), "'expected'"),
        ("Get", framed(b"\x0a\x01k\x10\x09"), "'level' must be"),
        ("Scan", framed(b"\x18\x00"), "'limit' must be"),
        ("Txn", txn_of(0, "v"), "at least one item"),
        ("Txn", txn_of(257, "v"), "the limit is 256"),
        ("Txn", txn_of(5, &longest), "more than 4194304 bytes"),
        ("Txn", framed(b"\x12\x00"), "a step needs"),
        (
            "Txn",
            framed(&b"\x12\x00".repeat(100_000)),
            "more than 8192 fields",
        ),
        ("Watch", encoded(far.encode_to_vec()), "'after_index' must be"),
    ] {
        let status = channel.raw(method, body, true).await.end().await;
        assert!(
            status.code() == Code::InvalidArgument && status.message().contains(message),
            "{message}: {status:?}"
        );
        assert_eq!(trailer(&status, "x-ordeal-outcome"), "not_applied");
    }
    for (name, value, code) in [
        ("idempotency-key", "no-number", Code::InvalidArgument),
        ("grpc-timeout", "soon", Code::InvalidArgument),
        ("grpc-timeout", "1n", Code::Aborted),
    ] {
        assert_eq!(
            channel
                .with(name, value)
                .error("Set", &set("k", "v"))
                .await
                .code(),
            code,
            "{value}"
        );
    }
    let compressed = [&[1], &valid[1..]].concat().into();
    assert_eq!(
        channel.raw("Set", compressed, true).await.end().await.code(),
        Code::Unimplemented
    );
    assert_eq!(
        channel.error("Put", &set("k", "v")).await.code(),
        Code::Unimplemented
    );
    let plain = Request::get("http://node/set?key=k&value=v").body(()).unwrap();
    let (response, _) = channel.sender.clone().send_request(plain, true).unwrap();
    assert_eq!(response.await.unwrap().status(), 415);
    assert_eq!(cluster.get(1, "/scan").json()["entries"], json!([]));

    written(&channel, "Set", "k", &longest).await;
    assert_eq!(
        channel.error("Append", &set("k", "v")).await.code(),
        Code::InvalidArgument
    );
    assert_eq!(
        channel
            .call::<pb::GetResponse>("Get", &get("k"))
            .await
            .unwrap()
            .value,
        longest
    );
}

#[tokio::test]
async fn without_a_quorum_the_status_says_whether_a_write_may_apply() {
    // With these timeouts the leader still accepts the first write after its followers have stopped.
    let flags = [
        "--election-min-ms",
        "1500",
        "--election-max-ms",
        "2000",
        PATIENT[0],
        PATIENT[1],
    ];
    let mut cluster = Cluster::started(3, &flags);
    let leader = cluster.leader();
    let [follower, other] = [leader % 3 + 1, (leader + 1) % 3 + 1];
    let at_leader = Channel::open(cluster.http(leader)).await;
    let at_follower = Channel::open(cluster.http(follower)).await;
    written(&at_follower, "Set", "k", "forwarded").await;
    assert_eq!(health(&at_follower, "").await, Ok(ServingStatus::Serving));

    cluster.signal(follower, Signal::SIGSTOP);
    cluster.kill(other);
    let pending = at_leader
        .with("grpc-timeout", "500m")
        .error("Set", &set("k", "pending"))
        .await;
    assert_eq!(
        (pending.code(), trailer(&pending, "x-ordeal-outcome")),
        (Code::DeadlineExceeded, "unknown")
    );

    cluster.kill(leader);
    cluster.signal(follower, Signal::SIGCONT);
    until("the follower is not ready", async || {
        health(&at_follower, "kvnode.v1.KV").await == Ok(ServingStatus::NotServing)
    })
    .await;
    assert_eq!(health(&at_follower, "liveness").await, Ok(ServingStatus::Serving));
    assert_eq!(health(&at_follower, "other").await, Err(Code::NotFound));
    let hurried = at_follower.with("grpc-timeout", "500m");
    // If the node is descheduled during its last attempt, the deadline passes first and the outcome is rightly unknown.
    let mut attempt = 0;
    until("a write is refused", async || {
        attempt += 1;
        let error = hurried
            .error("Set", &set(&format!("refused{attempt}"), "v"))
            .await;
        let outcome = (error.code(), trailer(&error, "x-ordeal-outcome"));
        let is_refused = outcome == (Code::Aborted, "not_applied");
        assert!(
            is_refused || outcome == (Code::DeadlineExceeded, "unknown"),
            "{error:?}"
        );
        is_refused
    })
    .await;
    let unread = hurried.error("Get", &get("k")).await;
    assert!(
        matches!(unread.code(), Code::Unavailable | Code::DeadlineExceeded),
        "{unread:?}"
    );

    cluster.start_all();
    assert_eq!(
        cluster
            .get(cluster.leader(), &format!("/get?key=refused{attempt}"))
            .status,
        404
    );
}

async fn next_changes(watch: &mut Responses) -> (u64, Vec<(String, Option<String>)>) {
    loop {
        let response: pb::WatchResponse = watch.next().await.expect("the watch continues");
        if !response.changes.is_empty() {
            let changes = response
                .changes
                .into_iter()
                .map(|change| (change.key, change.value));
            return (response.index, changes.collect());
        }
    }
}

#[tokio::test]
async fn calls_are_routed_between_groups() {
    let (one, two) = two_groups();
    let (channel, other) = (Channel::open(one.http(1)).await, Channel::open(two.http(1)).await);
    let mut watch = other.start("Watch", &pb::WatchRequest::default()).await;
    watch.next::<pb::WatchResponse>().await.expect("the watch starts");
    for key in [HIGH, LOW] {
        written(&channel, "Set", key, "1").await;
        let read: pb::GetResponse = other.call("Get", &get(key)).await.unwrap();
        assert_eq!(read.value, "1");
        let change = (key.to_owned(), Some("1".to_owned()));
        assert_eq!(next_changes(&mut watch).await.1, [change]);
    }

    let across = pb::TxnRequest {
        then: steps([HIGH, LOW].map(|key| step::Op::Set(set(key, "2")))),
        ..Default::default()
    };
    let refused = channel.error("Txn", &across).await;
    assert_eq!(trailer(&refused, "x-ordeal-error"), "cross_group", "{refused:?}");
    let page: pb::ScanResponse = channel.call("Scan", &pb::ScanRequest::default()).await.unwrap();
    let entries: Vec<_> = page.entries.iter().map(|it| (&*it.key, &*it.value)).collect();
    assert_eq!(entries, [(HIGH, "1"), (LOW, "1")]);
}

#[tokio::test]
async fn a_watch_resumes_and_ends_when_the_node_stops() {
    let mut cluster = Cluster::started(1, &PATIENT);
    let channel = Channel::open(cluster.http(1)).await;
    let before = written(&channel, "Set", "a0", "old").await;
    let request = |after_index| pb::WatchRequest {
        keys: Some(watch_request::Keys::Prefix("a".to_owned())),
        after_index,
    };
    let mut watch = channel.start("Watch", &request(None)).await;
    assert_eq!(watch.headers["x-ordeal-served-by"], "n1");
    let start: pb::WatchResponse = watch.next().await.unwrap();
    assert!(start.index >= before.index && start.changes.is_empty());

    written(&channel, "Set", "b", "unwatched").await;
    let first = written(&channel, "Set", "a1", "").await;
    let delete = step::Op::Delete(pb::DeleteRequest { key: "a0".to_owned() });
    let then = steps([step::Op::Set(set("a2", "2")), delete]);
    let txn: pb::TxnResponse = channel
        .call(
            "Txn",
            &pb::TxnRequest {
                then,
                ..Default::default()
            },
        )
        .await
        .unwrap();
    let change = |key: &str, value: Option<&str>| (key.to_owned(), value.map(str::to_owned));
    let of_txn = (txn.index, vec![change("a2", Some("2")), change("a0", None)]);
    assert_eq!(
        next_changes(&mut watch).await,
        (first.index, vec![change("a1", Some(""))])
    );
    assert_eq!(next_changes(&mut watch).await, of_txn);
    let mut resumed = channel.start("Watch", &request(Some(first.index))).await;
    assert_eq!(next_changes(&mut resumed).await, of_txn);

    // These writes overflow the 16 MiB of changes that a node keeps, so the first change is dropped.
    for _ in 0..17 {
        written(&channel, "Set", "b", &"v".repeat(1 << 20)).await;
    }
    assert_eq!(
        channel.error("Watch", &request(Some(first.index))).await.code(),
        Code::OutOfRange
    );

    let mut statuses = channel.start("grpc.health.v1.Health/Watch", &()).await;
    assert_eq!(
        statuses.next::<HealthCheckResponse>().await.unwrap().status(),
        ServingStatus::Serving
    );
    cluster.terminate(1);
    assert_eq!(
        statuses.next::<HealthCheckResponse>().await.unwrap().status(),
        ServingStatus::NotServing
    );
    let stopped = loop {
        match watch.next::<pb::WatchResponse>().await {
            Ok(progress) => assert_eq!(progress.changes, []),
            Err(status) => break status,
        }
    };
    assert_eq!(stopped.code(), Code::Unavailable);
    // This wait blocks the client's runtime, so the node must exit although the client never confirms the GOAWAY.
    assert_eq!(cluster.ended(1), 0);
    assert!(!cluster.stderr(1).contains("still in flight"));
}

#[tokio::test]
async fn tls_and_tokens_apply_and_clients_that_offer_http1_get_it() {
    let folder = tempfile::tempdir().unwrap();
    let authority = Authority::new(folder.path());
    let (own, tokens) = (authority.certificate("node"), folder.path().join("tokens"));
    let [(reader, read_line), (writer, write_line)] = [Role::Read, Role::Write].map(fresh);
    write(&tokens, &format!("{read_line}\n{write_line}\n"));
    let [cert, key, tokens] = [&own.cert, &own.key, &tokens].map(|path| path.to_str().unwrap());
    let mut cluster = Cluster::planned(
        1,
        &[
            "--tls-cert",
            cert,
            "--tls-key",
            key,
            "--tokens",
            tokens,
            PATIENT[0],
            PATIENT[1],
        ],
    );
    cluster.start_all();
    let address = cluster.http(1).to_string();
    until("the node listens", async || net::connect(&address).await.is_ok()).await;
    let connect = async |offered: &[&str], chosen: &str| {
        let config = pem::connecting(pem::authorities(&authority.ca()).unwrap(), None).unwrap();
        let mut config = Arc::unwrap_or_clone(config);
        config.alpn_protocols = offered.iter().copied().map(Vec::from).collect();
        let (name, socket) = (
            pem::server_name(&address).unwrap(),
            net::connect(&address).await.unwrap(),
        );
        let stream = tokio_rustls::TlsConnector::from(Arc::new(config))
            .connect(name, socket)
            .await
            .unwrap();
        assert_eq!(stream.get_ref().1.alpn_protocol(), Some(chosen.as_bytes()));
        stream
    };
    connect(&["h2", "http/1.1"], "http/1.1").await;
    let anonymous = Channel::over(connect(&["h2"], "h2").await).await;

    until("the node is ready", async || {
        health(&anonymous, "").await == Ok(ServingStatus::Serving)
    })
    .await;
    let list = ServerReflectionRequest {
        host: String::new(),
        message_request: Some(MessageRequest::ListServices(String::new())),
    };
    for version in ["v1", "v1alpha"] {
        let method = format!("grpc.reflection.{version}.ServerReflection/ServerReflectionInfo");
        let listed: ServerReflectionResponse = anonymous.call(&method, &list).await.unwrap();
        let Some(MessageResponse::ListServicesResponse(listed)) = listed.message_response else {
            panic!("{listed:?}");
        };
        assert!(
            listed
                .service
                .iter()
                .any(|service| service.name == "kvnode.v1.KV")
        );
    }

    let [guesser, reader, writer] =
        ["guess", &reader, &writer].map(|token| anonymous.with("authorization", &format!("Bearer {token}")));
    for method in ["Get", "Scan", "Watch", "Set", "Cas", "Append", "Delete", "Txn"] {
        assert_eq!(
            anonymous.error(method, &get("k")).await.code(),
            Code::Unauthenticated,
            "{method}"
        );
        assert_eq!(
            guesser.error(method, &get("k")).await.code(),
            Code::Unauthenticated,
            "{method}"
        );
        let first = reader.start(method, &get("k")).await.next::<()>().await;
        let is_denied = first.is_err_and(|status| status.code() == Code::PermissionDenied);
        assert_eq!(is_denied, !["Get", "Scan", "Watch"].contains(&method), "{method}");
    }
    written(&writer, "Set", "k", "v").await;
    assert_eq!(
        reader
            .call::<pb::GetResponse>("Get", &get("k"))
            .await
            .unwrap()
            .value,
        "v"
    );
}

#[tokio::test]
async fn slow_and_idle_clients_are_disconnected_but_a_quiet_watch_is_not() {
    let cluster = Cluster::started(
        1,
        &[
            "--idle-ms",
            "1500",
            "--patience-ms",
            "1000",
            PATIENT[0],
            PATIENT[1],
        ],
    );
    // The value is slightly larger than HTTP/2's initial window, so the node cannot finish sending it to a client that
    // does not read.
    let body = json!({ "key": "long", "value": "v".repeat(66_000) }).to_string();
    assert_eq!(cluster.ask(1, "POST", "/set", body.as_bytes()).status, 200);
    let watching = Channel::open(cluster.http(1)).await;
    let mut watch = watching.start("Watch", &get("k")).await;

    let slow = Channel::open(cluster.http(1)).await;
    let _keeps_it_busy = slow.start("Watch", &get("k")).await;
    let _unread = slow.start("Get", &get("long")).await;
    let idle = Channel::open(cluster.http(1)).await;
    let unfinished = idle
        .raw("Set", framed(&set("k", "late").encode_to_vec()), false)
        .await
        .end()
        .await;
    assert_eq!(
        (unfinished.code(), trailer(&unfinished, "x-ordeal-error")),
        (Code::Aborted, "deadline")
    );
    until("the idle connection closes", async || is_closed(&idle).await).await;
    until("the slow connection closes", async || is_closed(&slow).await).await;

    let index = written(&watching, "Set", "k", "v").await.index;
    assert_eq!(next_changes(&mut watch).await.0, index);
}

#[tokio::test]
async fn calls_in_flight_are_limited_like_connections() {
    let cluster = Cluster::started(1, &["--max-connections", "4", PATIENT[0], PATIENT[1]]);
    let channel = Channel::open(cluster.http(1)).await;
    let (mut watches, mut health_watches) = (Vec::new(), Vec::new());
    for _ in 0..4 {
        watches.push(channel.start("Watch", &()).await);
        health_watches.push(channel.start("grpc.health.v1.Health/Watch", &()).await);
    }
    let busy = channel.error("Set", &set("k", "v")).await;
    assert_eq!(
        (busy.code(), trailer(&busy, "x-ordeal-error")),
        (Code::Aborted, "busy")
    );
    assert_eq!(health(&channel, "liveness").await, Ok(ServingStatus::Serving));
    watches.pop();
    until("a cancelled call frees its place", async || {
        channel.call::<()>("Set", &set("k", "v")).await.is_ok()
    })
    .await;
}

#[tokio::test]
async fn calls_that_time_out_during_a_stall_leave_the_connection_open() {
    let cluster = Cluster::started(1, &PATIENT);
    let channel = Channel::open(cluster.http(1)).await;
    let mut watch = channel.start("Watch", &pb::WatchRequest::default()).await;
    watch.next::<pb::WatchResponse>().await.expect("the watch starts");
    cluster.signal(1, Signal::SIGSTOP);
    for _ in 0..300 {
        let request =
            Request::post("http://node/kvnode.v1.KV/Get").header("content-type", "application/grpc");
        let mut sender = channel.sender.clone().ready().await.unwrap();
        let (_response, mut body) = sender.send_request(request.body(()).unwrap(), false).unwrap();
        // Let the request be sent first. An unsent call would be dropped instead of cancelled.
        tokio::task::yield_now().await;
        body.send_reset(h2::Reason::CANCEL);
    }
    tokio::task::yield_now().await;
    cluster.signal(1, Signal::SIGCONT);
    let write = written(&channel, "Set", "k", "v").await;
    assert_eq!(next_changes(&mut watch).await.0, write.index);
}

#[tokio::test]
async fn a_stream_ends_at_its_timeout() {
    let cluster = Cluster::started(1, &PATIENT);
    let channel = Channel::open(cluster.http(1)).await;
    for method in ["Watch", "grpc.health.v1.Health/Watch"] {
        let begun = clock::now();
        let mut stream = channel.with("grpc-timeout", "300m").start(method, &()).await;
        let ending = async {
            loop {
                if let Err(status) = stream.next::<()>().await {
                    return status;
                }
            }
        };
        let status = clock::timeout(TIMEOUT, ending).await.expect("the stream ends");
        assert_eq!(status.code(), Code::DeadlineExceeded, "{method}");
        assert!(begun.elapsed() >= Duration::from_millis(300));
        let invalid = channel.with("grpc-timeout", "soon").error(method, &()).await;
        assert_eq!(invalid.code(), Code::InvalidArgument);
    }
}
