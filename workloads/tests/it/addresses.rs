//! Tests that the addresses which a user gets work on the host. No test may send to an address of the lab.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::program::{folder, workloads};
use crate::services::expect;

/// Stops the cluster when dropped.
struct Up<'a>(&'a Path);

impl Drop for Up<'_> {
    fn drop(&mut self) {
        let _ = workloads(self.0).arg("down").output();
    }
}

/// The target of the redirect with which the node at `url` responds, if any.
fn location(url: &str) -> Option<String> {
    let address: SocketAddr = url.strip_prefix("http://").expect(url).parse().expect(url);
    assert!(address.ip().is_loopback(), "{url}");
    let (mut stream, mut response) = (TcpStream::connect(address).expect(url), String::new());
    write!(
        stream,
        "GET /get?key=a&forward=0 HTTP/1.0\r\nHost: {address}\r\n\r\n"
    )
    .unwrap();
    stream.read_to_string(&mut response).unwrap();
    response
        .lines()
        .find_map(|line| Some(line.strip_prefix("location: ")?.to_owned()))
}

#[test]
fn up_prints_stores_and_redirects_to_forwarded_ports() {
    let dir = folder();
    let _up = Up(dir.path());
    let printed = expect(dir.path(), "up --nodes 3", 0) + &expect(dir.path(), "status", 0);
    let stored = std::fs::read_to_string(dir.path().join("store/current/cluster.json")).unwrap();
    assert!(
        !printed.contains("10.99.") && !stored.contains("10.99."),
        "{printed}{stored}"
    );
    let file: Value = serde_json::from_str(&stored).unwrap();
    let urls = Vec::from_iter(
        file["nodes"]
            .as_array()
            .unwrap()
            .iter()
            .map(|node| node["url"].as_str().unwrap()),
    );
    assert!(urls.iter().all(|url| printed.contains(url)), "{printed}{stored}");
    let deadline = Instant::now() + Duration::from_secs(60);
    let (from, to) = loop {
        assert!(Instant::now() < deadline, "no follower knows the leader");
        if let Some(redirect) = urls.iter().find_map(|url| Some((url, location(url)?))) {
            break redirect;
        }
    };
    let mut others = urls.iter().filter(|url| *url != from);
    assert!(
        others.any(|url| to == format!("{url}/get?key=a&forward=0")),
        "{to}"
    );
}
