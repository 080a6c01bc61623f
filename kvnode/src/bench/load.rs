//! Load generators over persistent connections.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Empty};
use hyper::Request;
use hyper::client::conn::http1::SendRequest;
use tokio::task::JoinHandle;

use super::grpc::{Grpc, Methods};
use crate::client;
use crate::env::{clock, net};
use crate::secure::stream::Stream;

/// How many keys are used.
const KEYS: usize = 1000;
/// Connections over which a store is filled.
pub(super) const FILLERS: usize = 128;
/// How long a filler retries one key, enough to outlast an election or a snapshot.
pub(super) const FILL_TIMEOUT: Duration = Duration::from_secs(10);
const FILL_PAUSE: Duration = Duration::from_millis(20);
/// Bytes of a value.
pub(super) const VALUE_BYTES: usize = 64;

/// The operation to measure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Set,
    Get,
}

/// The protocol and address to send requests to.
#[derive(Debug, Clone)]
pub(super) enum Target {
    Http(String),
    Grpc(String, Methods),
}

/// The result of one timed measurement.
pub(super) struct Turn {
    pub(super) count: usize,
    pub(super) errors: usize,
    pub(super) p50_ms: f64,
    pub(super) p99_ms: f64,
    /// Successes per second.
    pub(super) rate: f64,
}

/// A quantile of sorted durations, in milliseconds; 0 if there are none.
pub(super) fn at(sorted: &[Duration], share: f64) -> f64 {
    let found = sorted
        .get((sorted.len() as f64 * share) as usize)
        .or(sorted.last());
    found.map_or(0.0, |took| took.as_secs_f64() * 1e3)
}

pub(super) async fn turn(
    target: &Target,
    kind: Kind,
    connections: usize,
    limit: Duration,
) -> io::Result<Turn> {
    let mut open = Vec::new();
    for _ in 0..connections {
        open.push(Connection::open(target).await?);
    }
    let begun = clock::now();
    let loops: Vec<_> = open
        .into_iter()
        .enumerate()
        .map(|(number, connection)| tokio::spawn(connection.run(kind, number * 37, begun + limit)))
        .collect();
    let (mut latencies, errors) = joined(loops).await?;
    let took = begun.elapsed();
    latencies.sort_unstable();
    Ok(Turn {
        count: latencies.len(),
        errors,
        p50_ms: at(&latencies, 0.5),
        p99_ms: at(&latencies, 0.99),
        rate: latencies.len() as f64 / took.as_secs_f64(),
    })
}

enum Connection {
    Http(Http),
    Grpc(Grpc),
}

impl Connection {
    async fn open(target: &Target) -> io::Result<Connection> {
        match target {
            Target::Http(address) => Http::open(address).await.map(Connection::Http),
            Target::Grpc(address, methods) => Grpc::connect(address, *methods).await.map(Connection::Grpc),
        }
    }

    /// Sends requests until `end`. Returns the latencies of the successes and the number of failures.
    async fn run(mut self, kind: Kind, mut number: usize, end: clock::Instant) -> (Vec<Duration>, usize) {
        let value = "v".repeat(VALUE_BYTES);
        let (mut latencies, mut errors) = (Vec::new(), 0);
        while clock::now() < end {
            number += 1;
            let key = format!("bench-{}", number % KEYS);
            let begun = clock::now();
            match self.ask(kind, &key, &value).await {
                Ok(()) => latencies.push(begun.elapsed()),
                Err(_) => {
                    errors += 1;
                    clock::sleep(Duration::from_millis(5)).await;
                }
            }
        }
        (latencies, errors)
    }

    async fn ask(&mut self, kind: Kind, key: &str, value: &str) -> io::Result<()> {
        match (self, kind) {
            (Connection::Grpc(node), Kind::Set) => node.set(key, value).await,
            (Connection::Grpc(node), Kind::Get) => node.get(key).await,
            (Connection::Http(node), Kind::Set) => node.get(format!("/set?key={key}&value={value}")).await,
            (Connection::Http(node), Kind::Get) => node.get(format!("/get?key={key}")).await,
        }
    }
}

/// A persistent connection to a kvnode.
pub(super) struct Http(SendRequest<Empty<Bytes>>);

impl Http {
    pub(super) async fn open(address: &str) -> io::Result<Http> {
        let stream: Stream = Box::new(net::connect(address).await?);
        client::connect(stream).await.map(Http)
    }

    /// Sends a GET and waits for the whole response.
    ///
    /// # Errors
    /// If the request fails or the status is not 2xx.
    pub(super) async fn get(&mut self, target: String) -> io::Result<()> {
        self.ask(target).await.map(drop)
    }

    /// Sends a GET and returns the response body.
    ///
    /// # Errors
    /// If the request fails or the status is not 2xx.
    pub(super) async fn ask(&mut self, target: String) -> io::Result<Bytes> {
        self.0.ready().await.map_err(io::Error::other)?;
        let request = Request::get(target)
            .header("host", "bench")
            .body(Empty::new())
            .map_err(io::Error::other)?;
        let response = self.0.send_request(request).await.map_err(io::Error::other)?;
        let status = response.status();
        let body = response.into_body().collect().await.map_err(io::Error::other)?;
        if status.is_success() {
            Ok(body.to_bytes())
        } else {
            Err(io::Error::other(status.to_string()))
        }
    }
}

/// Sets keys at a fixed rate. Returns the latencies and the number of failures. Latency is measured from each
/// request's scheduled start, so that stalls count (avoids coordinated omission).
///
/// # Errors
/// When a connection cannot be opened.
pub(super) async fn paced(
    address: &str,
    per_second: f64,
    connections: usize,
    limit: Duration,
) -> io::Result<(Vec<Duration>, usize)> {
    let value = "v".repeat(VALUE_BYTES);
    let between = Duration::from_secs_f64(connections as f64 / per_second.max(1.0));
    let mut open = Vec::new();
    for _ in 0..connections {
        open.push(Http::open(address).await?);
    }
    let begun = clock::now();
    let loops: Vec<_> = open
        .into_iter()
        .enumerate()
        .map(|(number, mut node)| {
            let value = value.clone();
            let mut due = begun + between.mul_f64(number as f64 / connections as f64);
            tokio::spawn(async move {
                let (mut took, mut failed, mut key) = (Vec::new(), 0, number * 37);
                while due < begun + limit {
                    clock::sleep(due.saturating_duration_since(clock::now())).await;
                    key += 1;
                    let target = format!("/set?key=bench-{}&value={value}", key % KEYS);
                    match node.get(target).await {
                        Ok(()) => took.push(due.elapsed()),
                        Err(_) => failed += 1,
                    }
                    due += between;
                }
                (took, failed)
            })
        })
        .collect();
    joined(loops).await
}

/// The latencies and the number of errors of all loops together.
async fn joined(loops: Vec<JoinHandle<(Vec<Duration>, usize)>>) -> io::Result<(Vec<Duration>, usize)> {
    let (mut latencies, mut errors) = (Vec::new(), 0);
    for ended in loops {
        let (done, failed) = ended.await.map_err(io::Error::other)?;
        latencies.extend(done);
        errors += failed;
    }
    Ok((latencies, errors))
}

/// Sends `writes` sets, cycling through `keys` keys.
pub(super) async fn fill(address: &str, writes: usize, keys: usize) -> io::Result<()> {
    let value = "v".repeat(VALUE_BYTES);
    let loops: Vec<_> = (0..FILLERS)
        .map(|first| {
            let (address, value) = (address.to_owned(), value.clone());
            tokio::spawn(async move {
                let mut node = Http::open(&address).await?;
                for number in (first..writes).step_by(FILLERS) {
                    let key = number % keys;
                    let begun = clock::now();
                    while let Err(error) = node.get(format!("/set?key=fill-{key}&value={value}")).await {
                        if begun.elapsed() > FILL_TIMEOUT {
                            return Err(io::Error::other(format!(
                                "filling key {key} at {address}: {error}"
                            )));
                        }
                        clock::sleep(FILL_PAUSE).await;
                        node = Http::open(&address).await?;
                    }
                }
                io::Result::Ok(())
            })
        })
        .collect();
    for filled in loops {
        filled.await.map_err(io::Error::other)??;
    }
    Ok(())
}
