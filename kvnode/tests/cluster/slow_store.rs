//! A minimal, slow S3 mock, which accepts no upload until the node has sent its whole state.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};

use crate::harness::{Cluster, eventually};
use crate::restored::{fill, kvnode, succeeded, text};

const BEGUN: &str = "<InitiateMultipartUploadResult><Bucket>bucket</Bucket><Key>k</Key><UploadId>1</UploadId>\
     </InitiateMultipartUploadResult>";
const ENDED: &str = "<CompleteMultipartUploadResult><Location>l</Location><Bucket>bucket</Bucket><Key>k</Key>\
     <ETag>1</ETag></CompleteMultipartUploadResult>";

/// Whether this metrics request is the node's only request in flight.
fn is_quiet(node: SocketAddr) -> bool {
    let metrics = crate::http::request(node, "GET", "/metrics", b"").expect("an answer");
    text(&metrics.body).contains("\nkvnode_work_under_way 1\n")
}

/// Answers the one request of a connection.
fn serve(mut stream: TcpStream, node: SocketAddr) {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        let mut byte = [0];
        if stream.read(&mut byte).unwrap_or(0) == 0 {
            return;
        }
        head.extend(byte);
    }
    let head = text(&head).to_lowercase();
    if head.contains("partnumber=") {
        eventually("the node has sent all", || is_quiet(node).then_some(()));
    }
    let length = head
        .lines()
        .find_map(|line| line.strip_prefix("content-length: "));
    let length = length.map_or(0, |length| length.parse().expect("a length"));
    std::io::copy(&mut (&mut stream).take(length), &mut std::io::sink()).expect("a body");
    let body = match head.split(' ').nth(1).expect("an address") {
        target if target.contains("uploadid=") && head.starts_with("post") => ENDED,
        target if target.contains("uploads") => BEGUN,
        _ => "",
    };
    let answer = format!(
        "HTTP/1.1 200 OK\r\netag: \"1\"\r\ncontent-length: {}\r\nconnection: close\r\n\r\n{body}",
        body.len()
    );
    let _ = stream.write_all(answer.as_bytes());
}

/// The node disconnects slow readers, so a slow store must not slow the download.
#[test]
#[expect(clippy::disallowed_methods, reason = "the tests are the outside world")]
fn a_slow_store_does_not_break_a_backup_off() {
    let cluster = Cluster::started(1, &["--patience-ms", "1000"]);
    fill(&cluster, 1, 900, 50_000);
    let listener = TcpListener::bind(("127.0.0.1", 0)).expect("a port");
    let endpoint = format!("--backup-endpoint=http://{}", listener.local_addr().unwrap());
    let node = cluster.http(1);
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            std::thread::spawn(move || serve(stream, node));
        }
    });
    let from = format!("http://{node}");
    let variables = [
        ("AWS_ACCESS_KEY_ID", "k"),
        ("AWS_SECRET_ACCESS_KEY", "s"),
        ("AWS_REGION", "r"),
    ];
    let flags = [
        "backup",
        "--to",
        "s3://bucket/b",
        "--urls",
        &from,
        &endpoint,
        "--backup-allow-http",
    ];
    let stdout = succeeded(&kvnode(&flags, &variables));
    assert!(stdout.contains("900 keys"), "{stdout}");
}
