//! The HTTP client: tries all nodes, follows the leader, and retries writes under one idempotency key.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::{Body, Incoming};
use hyper::client::conn::http1::{self, SendRequest};
use hyper::http::request::Builder;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use serde_json::Value;

use crate::env::{clock, rng};
use crate::secure::access::{Access, NodesArgs, address};
use crate::secure::pem::SecureError;
use crate::secure::stream::Stream;

/// How long one node may take to answer.
const ANSWER: Duration = Duration::from_secs(10);
/// Timeout for a membership change, which is long because a new node first copies all data.
const CHANGE: Duration = Duration::from_secs(65);
/// The total time for retries across all nodes.
const TIMEOUT: Duration = Duration::from_secs(15);
/// The pause after every node has failed once.
const PAUSE: Duration = Duration::from_millis(100);

/// A client of one cluster.
pub struct Client {
    nodes: Vec<String>,
    /// The name that each node has reported.
    names: Vec<Option<String>>,
    /// The index of the node to try first, normally the leader.
    favourite: usize,
    name: String,
    number: u64,
    access: Access,
    /// How long one node may take to answer.
    answer: Duration,
}

/// A node's response.
#[derive(Debug, Clone)]
pub struct Answer {
    /// Its status.
    pub status: StatusCode,
    /// Its body, if it is JSON; else null.
    pub body: Value,
    /// The node that sent the response.
    pub served_by: Option<String>,
    /// The leader, as far as that node knows.
    pub leader: Option<String>,
}

impl Answer {
    /// Changes `not_applied` to `unknown` if an earlier attempt may have been applied (`doubtful`). The node
    /// that refused this attempt cannot know about that one.
    fn after(mut self, doubtful: bool, name: &str) -> Answer {
        // These refusals say nothing about the earlier attempt: another node may have accepted the token, or
        // that attempt may already have removed the member.
        let says_nothing = self.status.is_server_error()
            || matches!(self.status.as_u16(), 401 | 403)
            || self.body["error"] == "refused";
        if doubtful && says_nothing && self.body["outcome"] == "not_applied" {
            let message = self.body["message"].as_str().unwrap_or_default();
            self.body["message"] = Value::from(format!(
                "{message}; an earlier attempt with Idempotency-Key {name} may have been applied"
            ));
            self.body["outcome"] = Value::from("unknown");
        }
        self
    }
}

impl NodesArgs {
    /// A client of these nodes.
    ///
    /// # Errors
    /// [`SecureError`] names the file that cannot be used.
    pub(crate) fn client(self) -> Result<Client, SecureError> {
        let access = self.access.read()?;
        Ok(Client::with(self.urls, access))
    }
}

impl Client {
    /// Creates a client for these nodes (`http://host:port`), without credentials.
    ///
    /// # Panics
    /// If `nodes` is empty.
    pub fn new(nodes: Vec<String>) -> Client {
        Client::with(nodes, Access::default())
    }

    /// Creates a client for these nodes (`http://host:port` or `https://host:port`), with credentials.
    ///
    /// # Panics
    /// If `nodes` is empty.
    pub fn with(nodes: Vec<String>, access: Access) -> Client {
        assert!(!nodes.is_empty(), "a client needs a node to ask");
        let name = format!("cli-{:016x}", rng::random_u64());
        Client {
            names: vec![None; nodes.len()],
            nodes,
            favourite: 0,
            name,
            number: 0,
            access,
            answer: ANSWER,
        }
    }

    /// Raises the timeout to what membership changes need.
    #[must_use]
    pub fn patient(self) -> Client {
        Client {
            answer: CHANGE,
            ..self
        }
    }

    /// Another client of the same nodes, for requests at the same time.
    pub(crate) fn sibling(&self) -> Client {
        Client::with(self.nodes.clone(), self.access.clone())
    }

    /// The nodes' URLs.
    pub fn nodes(&self) -> &[String] {
        &self.nodes
    }

    /// Retries a request until a node gives a final response. Retries are safe, because all attempts carry
    /// the same idempotency key.
    ///
    /// # Errors
    /// When no node answered within 15 s; a write may then have been applied.
    pub async fn ask(&mut self, method: Method, target: &str, body: Option<&Value>) -> io::Result<Answer> {
        self.number += 1;
        let name = format!("{}:{}", self.name, self.number);
        let deadline = clock::now() + TIMEOUT;
        // Whether an earlier attempt may have been applied.
        let mut doubtful = false;
        loop {
            let mut last = None;
            for step in 0..self.nodes.len() {
                let node = (self.favourite + step) % self.nodes.len();
                let asked = send(&self.access, &self.nodes[node], &method, target, &name, body);
                match clock::timeout(self.answer, asked)
                    .await
                    .unwrap_or(Err(io::ErrorKind::TimedOut.into()))
                {
                    Ok(answer) if !is_passing(answer.status) => {
                        self.follow(node, &answer);
                        return Ok(answer.after(doubtful, &name));
                    }
                    Ok(answer) => {
                        doubtful |= answer.body["outcome"] == "unknown";
                        last = Some(Ok(answer));
                    }
                    Err(error) => {
                        doubtful |= method != Method::GET && !is_unsent(&error);
                        last = last.or(Some(Err(error)));
                    }
                }
            }
            let lasts = matches!(&last, Some(Err(error)) if is_lasting(error));
            if lasts || clock::now() + PAUSE >= deadline {
                let last = last.expect("there is at least one node");
                return last.map(|answer| answer.after(doubtful, &name));
            }
            clock::sleep(PAUSE).await;
        }
    }

    /// Prefers the leader for later requests, which saves a hop. If the leader's URL is not known yet, tries
    /// a node whose name is still unknown; any node can serve the request.
    fn follow(&mut self, asked: usize, answer: &Answer) {
        self.names[asked].clone_from(&answer.served_by);
        let known = |name: &Option<String>| self.names.iter().position(|each| each == name);
        self.favourite = match &answer.leader {
            None => asked,
            leader @ Some(_) => known(leader).or_else(|| known(&None)).unwrap_or(asked),
        };
    }

    /// Starts a streaming download from the first node that accepts the request.
    ///
    /// # Errors
    /// The last node's error, if all of them fail.
    pub async fn download(&mut self, target: &str) -> io::Result<Download> {
        let mut last = None;
        for step in 0..self.nodes.len() {
            let node = (self.favourite + step) % self.nodes.len();
            let asked = begin_download(&self.access, &self.nodes[node], target);
            match clock::timeout(ANSWER, asked)
                .await
                .unwrap_or(Err(io::ErrorKind::TimedOut.into()))
            {
                Ok(download) => {
                    self.favourite = node;
                    return Ok(download);
                }
                Err(error) => {
                    last = Some(io::Error::new(
                        error.kind(),
                        format!("{}: {error}", self.nodes[node]),
                    ));
                }
            }
        }
        Err(last.expect("there is at least one node"))
    }
}

/// Starts an HTTP/1.1 client connection on `stream`, driven by a task of its own.
pub(crate) async fn connect<B>(stream: Stream) -> io::Result<SendRequest<B>>
where
    B: Body<Data: Send, Error: Into<Box<dyn std::error::Error + Send + Sync>>> + Send + 'static,
{
    let handshake = http1::handshake(TokioIo::new(stream)).await;
    let (sender, connection) = handshake.map_err(io::Error::other)?;
    tokio::spawn(connection);
    Ok(sender)
}

/// Sends one request to `node` on a connection of its own.
pub(crate) async fn exchange(
    access: &Access,
    node: &str,
    request: Builder,
    body: Bytes,
) -> io::Result<Response<Incoming>> {
    let stream = clock::timeout(ANSWER, access.connect(node)).await;
    let mut sender = connect(stream.map_err(|_| io::ErrorKind::TimedOut)??).await?;
    let request = request.header("host", address(node)).body(Full::new(body));
    let response = sender.send_request(request.map_err(io::Error::other)?).await;
    response.map_err(io::Error::other)
}

async fn get(access: &Access, node: &str, target: &str) -> io::Result<Response<Incoming>> {
    exchange(access, node, authorized(access, target), Bytes::new()).await
}

/// The body as JSON; null if it is something else.
async fn json(body: Incoming) -> io::Result<Value> {
    let bytes = body.collect().await.map_err(io::Error::other)?.to_bytes();
    Ok(serde_json::from_slice(&bytes).unwrap_or(Value::Null))
}

/// The status and message of an error response.
async fn describe_error(status: StatusCode, body: Incoming) -> io::Result<String> {
    let body = json(body).await?;
    let message = body["message"].as_str().unwrap_or("no reason given");
    Ok(format!("{status}: {message}"))
}

async fn begin_download(access: &Access, node: &str, target: &str) -> io::Result<Download> {
    let (head, body) = get(access, node, target).await?.into_parts();
    if head.status.is_success() {
        return Ok(Download { head, body });
    }
    Err(io::Error::other(describe_error(head.status, body).await?))
}

/// A response whose body is read in chunks.
pub struct Download {
    head: hyper::http::response::Parts,
    body: Incoming,
}

impl Download {
    /// A header of the answer.
    pub fn header(&self, name: &str) -> Option<String> {
        Some(self.head.headers.get(name)?.to_str().ok()?.to_owned())
    }

    /// The next chunk, or `None` at the end.
    ///
    /// # Errors
    /// When the connection breaks, or stays silent for ten seconds.
    pub async fn next(&mut self) -> io::Result<Option<Bytes>> {
        loop {
            let frame = clock::timeout(ANSWER, self.body.frame())
                .await
                .map_err(|_| io::Error::from(io::ErrorKind::TimedOut))?;
            match frame {
                None => return Ok(None),
                Some(Err(error)) => return Err(io::Error::other(error)),
                Some(Ok(frame)) => {
                    if let Ok(bytes) = frame.into_data() {
                        return Ok(Some(bytes));
                    }
                }
            }
        }
    }
}

/// Whether an error is permanent, such as an untrusted certificate or an invalid address.
fn is_lasting(error: &io::Error) -> bool {
    use io::ErrorKind::{InvalidData, InvalidInput};
    matches!(error.kind(), InvalidData | InvalidInput)
}

/// Whether the connection failed before the request could be sent.
fn is_unsent(error: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionRefused, HostUnreachable, NetworkUnreachable};
    matches!(
        error.kind(),
        ConnectionRefused | HostUnreachable | NetworkUnreachable
    )
}

/// Whether a status is transient, so that a retry may succeed.
fn is_passing(status: StatusCode) -> bool {
    matches!(
        status,
        StatusCode::SERVICE_UNAVAILABLE | StatusCode::GATEWAY_TIMEOUT
    )
}

async fn send(
    access: &Access,
    node: &str,
    method: &Method,
    target: &str,
    name: &str,
    body: Option<&Value>,
) -> io::Result<Answer> {
    let body = body.map_or_else(Bytes::new, |body| Bytes::from(body.to_string()));
    let request = authorized(access, target)
        .method(method)
        .header("idempotency-key", name);
    let (head, body) = exchange(access, node, request, body).await?.into_parts();
    let header = |name: &str| Some(head.headers.get(name)?.to_str().ok()?.to_owned());
    Ok(Answer {
        status: head.status,
        body: json(body).await?,
        served_by: header("x-ordeal-served-by"),
        leader: header("x-ordeal-leader"),
    })
}

/// The head of a request, with the bearer token if there is one.
fn authorized(access: &Access, target: &str) -> Builder {
    let request = Request::builder().uri(target);
    match access.authorization() {
        Some(token) => request.header("authorization", token),
        None => request,
    }
}

/// Why a watch ended at one node.
#[derive(Debug)]
enum Ended {
    /// An error that retrying cannot fix.
    Fatal(anyhow::Error),
    /// Another node, or a later attempt, may succeed.
    Unavailable(String),
    /// The node no longer has the changes. Another may: a restart or a snapshot empties only one node's change log.
    Compacted(String),
}

impl From<io::Error> for Ended {
    fn from(error: io::Error) -> Ended {
        match is_lasting(&error) {
            true => Ended::Fatal(error.into()),
            false => Ended::Unavailable(error.to_string()),
        }
    }
}

/// The progress of a watch, across nodes.
struct Position {
    /// The index up to which all events were delivered.
    after: Option<u64>,
    /// When a node last served the watch.
    served_at: clock::Instant,
    /// Attempts that have failed since then.
    failures: usize,
}

impl Position {
    fn new() -> Position {
        Position {
            after: None,
            served_at: clock::now(),
            failures: 0,
        }
    }
}

impl Client {
    /// Calls `deliver` with each event of a watch. When a node stops, fails or is cut off from its cluster, the watch
    /// resumes at another: each event is delivered once, and none is left out.
    ///
    /// # Errors
    /// Returns only on error: `deliver` failed, a node refused the watch, all nodes have compacted the changes,
    /// or no node has served the watch for 15 s.
    pub async fn watch(
        &mut self,
        target: &str,
        deliver: &mut (dyn FnMut(&str) -> anyhow::Result<()> + Send),
    ) -> anyhow::Error {
        let mut position = Position::new();
        // The number of consecutive nodes that had compacted the changes.
        let mut compacted = 0;
        loop {
            let node = self.nodes[self.favourite].clone();
            let why;
            (why, compacted) = match self.listen(&node, target, &mut position, deliver).await {
                Ended::Fatal(error) => return error,
                Ended::Unavailable(why) => (why, 0),
                Ended::Compacted(why) if position.failures == 0 => (why, 1),
                Ended::Compacted(why) => (why, compacted + 1),
            };
            position.failures += 1;
            let timed_out = position.failures >= self.nodes.len() && position.served_at.elapsed() > TIMEOUT;
            if timed_out || compacted == self.nodes.len() {
                return anyhow::anyhow!("{node}: {why}");
            }
            self.favourite = (self.favourite + 1) % self.nodes.len();
            clock::sleep(PAUSE).await;
        }
    }

    /// Delivers one node's events for as long as it serves the watch.
    async fn listen(
        &self,
        node: &str,
        target: &str,
        position: &mut Position,
        deliver: &mut (dyn FnMut(&str) -> anyhow::Result<()> + Send),
    ) -> Ended {
        let listened = async {
            let mut request = authorized(&self.access, target);
            if let Some(after) = position.after {
                request = request.header("last-event-id", after);
            }
            let timed_out = |_| io::Error::from(io::ErrorKind::TimedOut);
            let asked = exchange(&self.access, node, request, Bytes::new());
            let response = clock::timeout(ANSWER, asked).await.map_err(timed_out)??;
            let (status, mut body) = (response.status(), response.into_body());
            if !status.is_success() {
                let why = describe_error(status, body).await?;
                return Err(match status {
                    StatusCode::GONE => Ended::Compacted(why),
                    status if is_passing(status) => Ended::Unavailable(why),
                    _ => Ended::Fatal(anyhow::anyhow!("{node}: {why}")),
                });
            }
            let mut events = Events::default();
            // An idle node sends a comment every few seconds.
            while let Some(frame) = clock::timeout(ANSWER, body.frame()).await.map_err(timed_out)? {
                let frame = frame.map_err(io::Error::other)?;
                events.push(frame.data_ref().map_or(&[][..], |bytes| bytes));
                while let Some(event) = events.next() {
                    take(&event, position, deliver)?;
                }
            }
            Ok(())
        };
        let stopped = || Ended::Unavailable("the node ended the watch".to_owned());
        listened.await.err().unwrap_or_else(stopped)
    }
}

/// Reassembles events from chunks, which may end anywhere, even inside a UTF-8 character.
#[derive(Default)]
struct Events {
    bytes: Vec<u8>,
    /// The number of bytes already searched for the end of an event.
    looked: usize,
}

impl Events {
    fn push(&mut self, piece: &[u8]) {
        self.bytes.extend_from_slice(piece);
    }

    /// The next event that has arrived whole.
    fn next(&mut self) -> Option<String> {
        let found = self.bytes[self.looked..]
            .windows(2)
            .position(|two| two == b"\n\n");
        let Some(found) = found else {
            self.looked = self.bytes.len().saturating_sub(1);
            return None;
        };
        let event: Vec<u8> = self.bytes.drain(..self.looked + found + 2).collect();
        self.looked = 0;
        Some(String::from_utf8_lossy(&event).into_owned())
    }
}

/// Handles one event, or one comment that reports the node's progress.
fn take(
    event: &str,
    position: &mut Position,
    deliver: &mut (dyn FnMut(&str) -> anyhow::Result<()> + Send),
) -> Result<(), Ended> {
    let field = |name: &str| {
        let value = event.lines().find_map(|line| line.strip_prefix(name))?;
        Some(value.trim_start())
    };
    let after = field("id:").or_else(|| field(": from")).or_else(|| field(": at"));
    let ended = match field("event:") {
        None => {
            field("data:").map_or(Ok(()), deliver).map_err(Ended::Fatal)?;
            (position.served_at, position.failures) = (clock::now(), 0);
            Ok(())
        }
        Some("gap") => Err(Ended::Compacted(format!(
            "changes after index {} were compacted: read the keys again, and watch from that read's index",
            after.unwrap_or("0")
        ))),
        Some("error") => {
            let data: Value = serde_json::from_str(field("data:").unwrap_or_default()).unwrap_or_default();
            let message = data["message"].as_str().unwrap_or("the watch failed");
            Err(Ended::Unavailable(message.to_owned()))
        }
        // Ignore event types that a later version may add: they are not changes.
        Some(_) => Ok(()),
    };
    // Advance the position only after `deliver`, so that an undelivered event is requested again.
    position.after = after.and_then(|after| after.parse().ok()).or(position.after);
    ended
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_whole_wherever_their_pieces_end() {
        let sent = [
            "id: 1\ndata: {\"value\":\"日本 ✓ é\"}\n\n",
            ": at 2\n\n",
            "id: 3\ndata: ü\n\n",
        ];
        let bytes = sent.concat().into_bytes();
        for size in 1..=bytes.len() {
            let (mut events, mut came) = (Events::default(), Vec::new());
            for piece in bytes.chunks(size) {
                events.push(piece);
                came.extend(std::iter::from_fn(|| events.next()));
            }
            assert_eq!(came, sent, "in pieces of {size}");
        }
    }

    #[test]
    fn a_watch_resumes_after_the_last_delivered_event() {
        let mut position = Position::new();
        let mut delivered = Vec::new();
        for (event, after, count) in [
            (": from 7\n\n", 7, 0),
            ("id: 9\ndata: {\"index\":9}\n\n", 9, 1),
            (": at 12\n\n", 12, 1),
            ("id: 13\ndata: {\"index\":13}\n\n", 13, 2),
        ] {
            let mut deliver = |data: &str| {
                delivered.push(data.to_owned());
                Ok(())
            };
            take(event, &mut position, &mut deliver).unwrap();
            assert_eq!((position.after, delivered.len()), (Some(after), count), "{event}");
        }
        assert_eq!(delivered, ["{\"index\":9}", "{\"index\":13}"]);
        let mut refuse = |_: &str| anyhow::bail!("nobody reads");
        assert!(take("id: 20\ndata: {}\n\n", &mut position, &mut refuse).is_err());
        assert_eq!(position.after, Some(13), "what was not told is not behind us");
        let gap = take("event: gap\nid: 20\ndata: {}\n\n", &mut position, &mut refuse);
        assert!(matches!(gap, Err(Ended::Compacted(why)) if why.contains("after index 20")));
        let error = "event: error\nid: 21\ndata:{\"message\":\"cut off\"}\n\n";
        let error = take(error, &mut position, &mut refuse);
        assert!(matches!(error, Err(Ended::Unavailable(why)) if why == "cut off"));
        assert_eq!(position.after, Some(21));
    }
}
