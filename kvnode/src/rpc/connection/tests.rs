//! Tests of `Line` against a mock peer that replies on demand.

use std::sync::atomic::{AtomicUsize, Ordering};

use clap::{Args, FromArgMatches};
use openraft::raft::{AppendEntriesRequest, VoteRequest, VoteResponse};
use tokio::io::{AsyncWriteExt, BufReader};
use tokio::sync::{Mutex, mpsc};
use tokio::task::JoinHandle;

use super::*;
use crate::cli::NodeArgs;
use crate::env::net;
use crate::raft::Vote;
use crate::rpc::frame;
use crate::rpc::message::{Hello, Welcome};
use crate::secure::keyring::{Keyring, SecureFiles};

/// A timeout that only a hung test exceeds.
const LIMIT: Duration = Duration::from_secs(20);

/// A peer that accepts every handshake, records the requests, and sends the test's replies in order.
struct Slow {
    peer: Peer,
    connections: Arc<AtomicUsize>,
    open: Arc<parking_lot::Mutex<Vec<JoinHandle<()>>>>,
    asked: mpsc::UnboundedReceiver<Request>,
    answers: mpsc::UnboundedSender<Reply>,
}

impl Slow {
    async fn listening() -> Slow {
        let listener = net::listen("127.0.0.1:0").await.expect("a port");
        let raft = listener.local_addr().expect("an address").to_string();
        let (request_sender, asked) = mpsc::unbounded_channel();
        let (answers, given) = mpsc::unbounded_channel();
        let (connections, given) = (Arc::new(AtomicUsize::new(0)), Arc::new(Mutex::new(given)));
        let open = Arc::new(parking_lot::Mutex::new(Vec::new()));
        let (count, serving) = (connections.clone(), open.clone());
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                count.fetch_add(1, Ordering::SeqCst);
                let served = tokio::spawn(serve(stream, request_sender.clone(), given.clone()));
                serving.lock().push(served);
            }
        });
        Slow {
            peer: Peer {
                raft,
                ..Peer::default()
            },
            connections,
            open,
            asked,
            answers,
        }
    }

    fn line(&self) -> Line {
        let to: NodeId = "n2".parse().expect("a name");
        Line::new(caller(), to, self.peer.clone())
    }

    /// A short description of the next request.
    async fn asked(&mut self) -> String {
        match self.asked.recv().await.expect("it listens") {
            Request::PreVote(ballot) => format!("pre-vote {}", ballot.vote.leader_id.term),
            Request::Append(_) => "heartbeat".to_owned(),
            other => format!("{other:?}"),
        }
    }

    /// Closes all connections, as a killed and restarted process would.
    async fn restarts(&self) {
        let open = std::mem::take(&mut *self.open.lock());
        for served in open {
            served.abort();
            let _ = served.await;
        }
    }

    fn answers(&self, term: u64) {
        let voted = Vote::new(term, "n2".parse().expect("a name"));
        let reply = Reply::Vote(VoteResponse::new(voted, None, true));
        self.answers.send(reply).expect("it listens");
    }
}

async fn serve(
    stream: net::TcpStream,
    request_sender: mpsc::UnboundedSender<Request>,
    answers: Arc<Mutex<mpsc::UnboundedReceiver<Reply>>>,
) {
    let (mut stream, mut bytes) = (BufReader::new(stream), Vec::new());
    let _: Option<Hello> = frame::read(&mut stream).await.expect("a greeting");
    frame::encode(&Welcome::Ready { incarnation: 1 }, &mut bytes);
    stream.write_all(&bytes).await.expect("it is there");
    while let Ok(Some((number, request))) = frame::read::<(u64, Request)>(&mut stream).await {
        let _ = request_sender.send(request);
        let Some(reply) = answers.lock().await.recv().await else {
            return;
        };
        bytes.clear();
        frame::encode(&(number, &reply), &mut bytes);
        if stream.write_all(&bytes).await.is_err() {
            return;
        }
    }
}

fn caller() -> Caller {
    let flags = [
        "kvnode",
        "--node",
        "n1",
        "--cluster",
        "n1=127.0.0.1:1:2",
        "--data-dir",
        "nowhere",
    ];
    let matches = NodeArgs::augment_args(clap::Command::new("kvnode")).get_matches_from(flags);
    let cli = NodeArgs::from_arg_matches(&matches).expect("flags");
    let config = cli.plan(&matches).expect("a plan").config;
    let keyring = Keyring::read(SecureFiles::default(), "").expect("nothing to read");
    Caller::new(&config, Arc::new(keyring))
}

fn pre_vote(term: u64) -> Request {
    let vote = Vote::new(term, "n1".parse().expect("a name"));
    Request::PreVote(VoteRequest::new(vote, None))
}

fn heartbeat() -> Request {
    Request::Append(AppendEntriesRequest {
        vote: Vote::new_committed(1, "n1".parse().expect("a name")),
        prev_log_id: None,
        entries: Vec::new(),
        leader_commit: None,
    })
}

fn term(reply: io::Result<Reply>) -> u64 {
    match reply {
        Ok(Reply::Vote(answer)) => answer.vote.leader_id.term,
        other => panic!("no answer: {other:?}"),
    }
}

/// A vote that a slow peer has not answered does not delay the next election's.
#[tokio::test]
async fn overlapping_calls_open_connections_that_later_calls_reuse() {
    let mut slow = Slow::listening().await;
    let line = slow.line();
    let mut calls = Vec::new();
    for round in 1..=3 {
        let line = line.clone();
        calls.push(tokio::spawn(async move {
            line.call_with_retry(&pre_vote(round), LIMIT).await
        }));
        assert_eq!(slow.asked().await, format!("pre-vote {round}"));
    }
    for (round, call) in (1..).zip(calls) {
        slow.answers(round);
        assert_eq!(term(call.await.expect("no panic")), round);
    }
    slow.answers(4);
    assert_eq!(term(line.call(&heartbeat(), LIMIT).await), 4);
    assert_eq!(slow.connections.load(Ordering::SeqCst), 3);
}

/// After the timeout, the next call uses a new connection.
#[tokio::test]
async fn a_connection_that_outlives_the_limit_is_not_used_again() {
    let mut slow = Slow::listening().await;
    let line = slow.line();
    slow.answers(1);
    assert_eq!(term(line.call_with_retry(&pre_vote(5), LIMIT).await), 1);
    let silent = line
        .call_with_retry(&pre_vote(6), Duration::from_millis(20))
        .await;
    assert_eq!(
        silent.expect_err("nobody answers").kind(),
        io::ErrorKind::TimedOut
    );
    // The first reply goes to the abandoned connection.
    slow.answers(2);
    slow.answers(3);
    assert_eq!(term(line.call_with_retry(&pre_vote(6), LIMIT).await), 3);
    assert_eq!(slow.connections.load(Ordering::SeqCst), 2);
    let asked = [slow.asked().await, slow.asked().await, slow.asked().await];
    assert_eq!(asked, ["pre-vote 5", "pre-vote 6", "pre-vote 6"]);
}

/// If the peer has closed the connection, the vote request is resent on a new one.
#[tokio::test]
async fn a_peer_that_was_restarted_is_asked_on_a_new_connection() {
    let slow = Slow::listening().await;
    let line = slow.line();
    slow.answers(1);
    assert_eq!(term(line.call_with_retry(&pre_vote(5), LIMIT).await), 1);
    slow.restarts().await;
    slow.answers(2);
    assert_eq!(term(line.call_with_retry(&pre_vote(6), LIMIT).await), 2);
    slow.restarts().await;
    slow.answers(3);
    assert_eq!(term(line.call_with_retry(&heartbeat(), LIMIT).await), 3);
    assert_eq!(slow.connections.load(Ordering::SeqCst), 3);
}
