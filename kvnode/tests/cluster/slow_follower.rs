//! Tests of a follower on a slow link, which receives entries more slowly than they are written.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use serde_json::json;

use crate::harness::{Cluster, eventually};
use crate::http;

/// The chunk size and the pause after each chunk, which give 1 MB/s per connection.
const PIECE: usize = 20_000;
const PAUSE: Duration = Duration::from_millis(20);
/// The load overwrites the same keys, and far exceeds the log's size limit.
const VALUE_BYTES: usize = 200_000;
const WRITES: u64 = 1300;
const WRITERS: u64 = 4;
/// The log that the leader may keep, in bytes: twice the limit, plus one partly filled file.
const KEPT_BYTES: u64 = 120 << 20;

static SLOW: AtomicBool = AtomicBool::new(true);

/// Copies bytes in one direction until either end closes.
#[expect(clippy::disallowed_methods, reason = "the tests are the outside world")]
fn carry(mut from: TcpStream, mut to: TcpStream, pause: Duration) {
    let mut piece = vec![0; PIECE];
    while let Ok(length @ 1..) = from.read(&mut piece) {
        if to.write_all(&piece[..length]).is_err() {
            break;
        }
        if SLOW.load(Ordering::Relaxed) {
            std::thread::sleep(pause.mul_f64(length as f64 / PIECE as f64));
        }
    }
    let _ = to.shutdown(std::net::Shutdown::Both);
    let _ = from.shutdown(std::net::Shutdown::Both);
}

/// Starts a throttling proxy for `to`, and returns its address.
#[expect(clippy::disallowed_methods, reason = "the tests are the outside world")]
fn slow_line(to: SocketAddr) -> SocketAddr {
    let listener = TcpListener::bind(("127.0.0.1", 0)).expect("a port");
    let address = listener.local_addr().expect("bound");
    std::thread::spawn(move || {
        for caller in listener.incoming().flatten() {
            let Ok(node) = TcpStream::connect(to) else {
                continue;
            };
            let both = |stream: &TcpStream| stream.try_clone().expect("a second handle");
            let (back, forth) = ((both(&node), both(&caller)), (caller, node));
            std::thread::spawn(move || carry(back.0, back.1, Duration::ZERO));
            std::thread::spawn(move || carry(forth.0, forth.1, PAUSE));
        }
    });
    address
}

/// The leader purges the entries that the follower lacks, and sends a snapshot instead.
#[test]
fn a_slow_follower_does_not_make_the_log_of_its_leader_grow() {
    let mut cluster = Cluster::planned(3, &[]);
    cluster.start(3);
    let raft = cluster.raft(3);
    let slow = slow_line(raft);
    let spec = cluster
        .spec()
        .replace(&format!(":{}", raft.port()), &format!(":{}", slow.port()));
    cluster.set_spec(spec);
    cluster.start(1);
    cluster.start(2);
    eventually("n1 leads", || {
        if cluster.leader() == 1 {
            return Some(());
        }
        cluster.ask(cluster.leader(), "POST", "/cluster/transfer", br#"{"to":"n1"}"#);
        None
    });
    let (node, written) = (cluster.http(1), Arc::new(AtomicU64::new(0)));
    let value = "v".repeat(VALUE_BYTES);
    std::thread::scope(|scope| {
        for writer in 0..WRITERS {
            let (written, value) = (written.clone(), &value);
            scope.spawn(move || {
                while written.fetch_add(1, Ordering::Relaxed) < WRITES {
                    let body = json!({ "key": format!("k{writer}"), "value": value }).to_string();
                    let answer = http::request(node, "POST", "/set", body.as_bytes()).expect("an answer");
                    assert_eq!(answer.status, 200, "{answer:?}");
                }
            });
        }
    });
    let log = cluster.data(1).join("log");
    eventually("the log is short", || {
        let bytes = kvnode::env::fs::bytes_below(&log).expect("a log");
        (bytes < KEPT_BYTES).then_some(())
    });
    // The follower eventually catches up.
    SLOW.store(false, Ordering::Relaxed);
    cluster.converged();
}
