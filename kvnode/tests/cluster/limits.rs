//! Tests of slow, flooding and idle clients.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use nix::sys::resource::{Resource, getrlimit, setrlimit};

use crate::harness::{Cluster, TIMEOUT, eventually, now, read};
use crate::http::{self, connect};

/// The number of idle connections.
const IDLE: usize = 10_000;
/// The memory that they may use in total, in bytes.
const IDLE_BYTES: u64 = 200 << 20;

/// Waits until the node closes the connection, and returns what it sent before.
fn hung_up(stream: &mut TcpStream) -> Vec<u8> {
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let mut received = Vec::new();
    match stream.read_to_end(&mut received) {
        Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => panic!("the node does not hang up"),
        // A reset also counts as closing.
        _ => received,
    }
}

#[test]
fn whoever_dawdles_is_hung_up_on_and_holds_nobody_up() {
    let cluster = Cluster::started(1, &["--patience-ms", "2000", "--idle-ms", "3000"]);
    let to = cluster.http(1);
    let value = "v".repeat(1 << 20);
    for key in 0..8 {
        let body = serde_json::json!({ "key": format!("big{key}"), "value": value }).to_string();
        assert_eq!(cluster.ask(1, "POST", "/set", body.as_bytes()).status, 200);
    }
    let begun = |bytes: &[u8]| {
        let mut stream = connect(to).unwrap();
        stream.write_all(bytes).unwrap();
        stream
    };
    let mut silent = begun(b"");
    let mut kept = begun(b"GET /health HTTP/1.1\r\nhost: x\r\n\r\n");
    let mut in_head = begun(b"GET /health HT");
    let mut in_body = begun(b"POST /set HTTP/1.1\r\nhost: x\r\ncontent-length: 100\r\n\r\n{\"key\"");
    // Responses of 1 MiB each, none of which is read.
    let mut deaf = begun(&b"GET /get?key=big0 HTTP/1.1\r\nhost: x\r\n\r\n".repeat(80));
    // Slow loris: a byte now and then, so that no single pause is long.
    let loris: Vec<_> = (0..50)
        .map(|_| {
            std::thread::spawn(move || {
                let mut stream = connect(to).unwrap();
                stream.set_read_timeout(Some(Duration::from_millis(50))).unwrap();
                let begun = now();
                let mut byte = [0];
                while stream.write_all(b"x").is_ok() {
                    assert!(begun.elapsed() < TIMEOUT, "a slow head is never ended");
                    match stream.read(&mut byte) {
                        Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {}
                        _ => return,
                    }
                }
            })
        })
        .collect();
    for n in 0..50 {
        assert_eq!(cluster.get(1, &format!("/set?key=k&value={n}")).status, 200);
    }
    assert!(hung_up(&mut in_head).is_empty());
    let response = String::from_utf8(hung_up(&mut in_body)).unwrap();
    assert!(
        response.starts_with("HTTP/1.1 504") && response.contains("not_applied"),
        "{response}"
    );
    assert!(hung_up(&mut silent).is_empty());
    assert!(hung_up(&mut kept).starts_with(b"HTTP/1.1 200"));
    loris.into_iter().for_each(|thread| thread.join().unwrap());
    eventually("only this connection is left", || {
        let metrics = String::from_utf8(cluster.get(1, "/metrics").body).unwrap();
        metrics.contains("\nkvnode_work_under_way 1\n").then_some(())
    });
    // The client that did not read was disconnected too, so it gets only part of the responses.
    assert!(hung_up(&mut deaf).len() < 80 << 20);
}

#[test]
fn connections_beyond_the_limit_are_refused_in_words() {
    let cluster = Cluster::started(1, &["--max-connections", "5"]);
    let to = cluster.http(1);
    let refused = || {
        http::request(to, "GET", "/health", b"")
            .ok()
            .filter(|answer| answer.status == 503)
    };
    let crowd: Vec<TcpStream> = (0..5).map(|_| connect(to).unwrap()).collect();
    let answer = eventually("the sixth is refused", refused);
    assert_eq!(answer.json()["error"], "too_many_connections");
    drop(crowd);
    eventually("there is room again", || cluster.try_get(1, "/health"));
    let metrics = String::from_utf8(cluster.get(1, "/metrics").body).unwrap();
    assert!(
        !metrics.contains("kvnode_connections_refused_total 0\n"),
        "{metrics}"
    );
}

#[test]
fn heads_are_bounded() {
    let cluster = Cluster::started(1, &[]);
    for head in [
        format!(
            "GET /health HTTP/1.1\r\nhost: x\r\nx: {}\r\n\r\n",
            "y".repeat(1 << 20)
        ),
        format!(
            "GET /health HTTP/1.1\r\nhost: x\r\n{}\r\n",
            "x: y\r\n".repeat(100)
        ),
        format!("GET /{} HTTP/1.1\r\nhost: x\r\n\r\n", "y".repeat(1 << 20)),
    ] {
        // Refused, or hung up on while it is still being sent, and never read to its end.
        if let Ok(answer) = http::raw(cluster.http(1), head.as_bytes()) {
            assert!(matches!(answer.status, 400 | 414 | 431), "{}", answer.status);
        }
    }
    // A client that has sent its whole request receives the error.
    let heads = [
        (
            format!("GET /health HTTP/1.1\r\nhost: x\r\n{}\r\n", "x: y\r\n".repeat(70)),
            431,
        ),
        (
            format!("GET /get?key={} HTTP/1.1\r\nhost: x\r\n\r\n", "y".repeat(66_000)),
            414,
        ),
    ];
    for (head, status) in heads {
        let answer = http::raw(cluster.http(1), head.as_bytes()).expect("an answer");
        assert_eq!(answer.status, status);
    }
    assert_eq!(cluster.get(1, "/health").status, 200);
}

/// Some clients send a line break after the body, or the start of their next request.
#[test]
fn what_stands_behind_a_request_does_not_hold_its_answer_back() {
    let cluster = Cluster::started(1, &[]);
    let body = "{\"key\":\"k\",\"value\":\"1\"}";
    let length = body.len();
    for behind in ["\r\n", "GET /get?key=k HT"] {
        let mut stream = connect(cluster.http(1)).unwrap();
        let request =
            format!("POST /set HTTP/1.1\r\nhost: x\r\ncontent-length: {length}\r\n\r\n{body}{behind}");
        stream.write_all(request.as_bytes()).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        let mut status_line = [0; 12];
        stream.read_exact(&mut status_line).expect("an answer");
        assert_eq!(
            &status_line, b"HTTP/1.1 200",
            "behind the request stood {behind:?}"
        );
    }
}

fn resident(pid: u32) -> u64 {
    let status = read(std::path::Path::new(&format!("/proc/{pid}/status")));
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kib = line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok());
    kib.expect("the memory of a process") << 10
}

#[test]
fn ten_thousand_idle_connections_cost_little() {
    let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
    setrlimit(Resource::RLIMIT_NOFILE, hard, hard).unwrap();
    let count = IDLE.min(hard.saturating_sub(1000) as usize);
    let cluster = Cluster::started(1, &[]);
    let before = resident(cluster.pid(1));
    let request = b"GET /health HTTP/1.1\r\nhost: x\r\n\r\n";
    let mut answer = [0; 1024];
    let idle: Vec<TcpStream> = (0..count)
        .map(|_| {
            let mut stream = connect(cluster.http(1)).unwrap();
            // Send one request on each connection, because only a used connection holds buffers.
            stream.write_all(request).unwrap();
            assert!(stream.read(&mut answer).unwrap() > 0);
            stream
        })
        .collect();
    let after = resident(cluster.pid(1));
    let metrics = String::from_utf8(cluster.get(1, "/metrics").body).unwrap();
    let open = format!("\nkvnode_work_under_way {}\n", count + 1);
    assert!(metrics.contains(&open), "they are open: {metrics}");
    println!(
        "{count} idle connections: {} MiB more",
        (after.saturating_sub(before)) >> 20
    );
    let allowed = IDLE_BYTES * count as u64 / IDLE as u64;
    assert!(
        after.saturating_sub(before) < allowed,
        "{before} bytes, then {after}"
    );
    drop(idle);
}

#[test]
fn more_data_than_may_be_is_refused_and_deletes_pass() {
    // Room for ten keys, including their overhead.
    let cluster = Cluster::started(3, &["--max-data-bytes", "102560"]);
    let value = "v".repeat(9_990);
    let set = |node, key: usize| {
        let body = serde_json::json!({ "key": format!("key{key:07}"), "value": value }).to_string();
        cluster.ask(node, "POST", "/set", body.as_bytes())
    };
    for key in 0..10 {
        assert_eq!(set(1, key).status, 200);
    }
    for node in cluster.numbers() {
        let refused = set(node, 10);
        let reply = refused.json();
        assert_eq!(
            (refused.status, &reply["error"]),
            (507, &"data_full".into()),
            "{reply}"
        );
        assert_eq!(reply["outcome"], "not_applied");
        assert!(
            reply["message"].as_str().unwrap().contains("max_data_bytes"),
            "{reply}"
        );
    }
    assert_eq!(set(2, 3).status, 200, "as long as what it replaces");
    assert_eq!(cluster.get(3, "/delete?key=key0000003").status, 200);
    assert_eq!(set(1, 10).status, 200);
    assert_eq!(cluster.converged()["keys"], 10);
}

/// These routes need no token, so they must not make the node wait or hold memory.
#[test]
fn open_routes_take_no_bodies() {
    let cluster = Cluster::started(1, &["--patience-ms", "600000"]);
    for (method, status) in [("GET", 200), ("POST", 405)] {
        let head = format!("{method} /health HTTP/1.1\r\nhost: x\r\ncontent-length: 8000000\r\n\r\n");
        let answer = http::raw(cluster.http(1), head.as_bytes()).expect("an answer without the body");
        assert_eq!(answer.status, status);
    }
}

#[test]
fn all_bodies_together_are_bounded() {
    let cluster = Cluster::started(1, &["--patience-ms", "600000"]);
    let longest = 8 << 20;
    let head = format!("POST /set HTTP/1.1\r\nhost: x\r\ncontent-length: {longest}\r\n\r\n");
    // Each client sends all but the last byte of its body.
    let begun = [head.into_bytes(), vec![b' '; longest - 1]].concat();
    let crowd: Vec<TcpStream> = (0..8)
        .map(|_| {
            let mut stream = connect(cluster.http(1)).unwrap();
            stream.write_all(&begun).unwrap();
            stream
        })
        .collect();
    // Wait until the node holds all eight bodies. Another request sent before then could get one of them rejected.
    eventually("all of it is held", || {
        let metrics = String::from_utf8(cluster.get(1, "/metrics").body).unwrap();
        let held = metrics
            .lines()
            .find_map(|line| line.strip_prefix("kvnode_bodies_bytes "));
        (held.unwrap().parse::<usize>().unwrap() == 8 * (longest - 1)).then_some(())
    });
    let set_to = |length: usize| {
        let body = serde_json::json!({ "key": "k", "value": "v".repeat(length) }).to_string();
        cluster.ask(1, "POST", "/set", body.as_bytes())
    };
    let set = || set_to(100 << 10);
    let refused = eventually("there is no room for another", || {
        Some(set()).filter(|answer| answer.status == 503)
    });
    let reply = refused.json();
    assert_eq!(
        (&reply["error"], &reply["outcome"]),
        (&"busy".into(), &"not_applied".into())
    );
    assert_eq!(set_to(1).status, 200, "a short one does not wait for them");
    drop(crowd);
    eventually("there is room again", || (set().status == 200).then_some(()));
}

/// Changes that a watcher has not read stay in the shared change log.
#[test]
fn watchers_that_take_nothing_hold_little() {
    let cluster = Cluster::started(1, &["--patience-ms", "600000"]);
    let stalled: Vec<TcpStream> = (0..40)
        .map(|_| {
            let mut stream = connect(cluster.http(1)).unwrap();
            stream
                .write_all(b"GET /watch HTTP/1.1\r\nhost: x\r\n\r\n")
                .unwrap();
            assert_eq!(stream.read(&mut [0; 1]).unwrap(), 1, "it is answered");
            stream
        })
        .collect();
    let before = resident(cluster.pid(1));
    let value = "v".repeat(1 << 20);
    for _ in 0..20 {
        let body = serde_json::json!({ "key": "k", "value": value }).to_string();
        assert_eq!(cluster.ask(1, "POST", "/set", body.as_bytes()).status, 200);
    }
    let more = resident(cluster.pid(1)).saturating_sub(before);
    assert!(
        more < 400 << 20,
        "{} watchers hold {} MiB",
        stalled.len(),
        more >> 20
    );
}
