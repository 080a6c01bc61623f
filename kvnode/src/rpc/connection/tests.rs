//! Tests of `Line` against a mock peer that replies on demand.

use std::sync::atomic::AtomicUsize;

use clap::{Args, FromArgMatches};
use openraft::raft::{AppendEntriesRequest, VoteRequest, VoteResponse};
use tokio::io::{AsyncWriteExt, BufReader};
use tokio::sync::{Mutex, mpsc};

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

/// Starts a call and abandons it once the peer has the request. Returns the request's description.
async fn given_up(line: &mut Line, slow: &mut Slow, request: Request, late: Late) -> String {
    tokio::select! {
        reply = line.ask(request, LIMIT, late) => panic!("nobody answered: {reply:?}"),
        asked = slow.asked() => asked,
    }
}

/// The term in an answer.
fn term(reply: io::Result<Reply>) -> u64 {
    match reply {
        Ok(Reply::Vote(answer)) => answer.vote.leader_id.term,
        other => panic!("no answer: {other:?}"),
    }
}

#[tokio::test]
async fn a_heartbeat_that_is_given_up_leaves_its_connection_and_no_answer() {
    let mut slow = Slow::listening().await;
    let mut line = slow.line();
    let asked = given_up(&mut line, &mut slow, heartbeat(), Late::Useless).await;
    assert_eq!(asked, "heartbeat");
    slow.answers(1);
    slow.answers(2);
    let reply = line.ask(heartbeat(), LIMIT, Late::Useless).await;
    assert_eq!(
        term(reply),
        2,
        "the answer to the first proves nothing of the second"
    );
    assert_eq!(slow.asked().await, "heartbeat");
    // `call` reuses the same connection.
    slow.answers(3);
    assert_eq!(term(line.call(&heartbeat(), LIMIT).await), 3);
    assert_eq!(slow.connections.load(Ordering::SeqCst), 1);
}

/// However many rounds openraft abandons, the request is sent once, and its reply serves the round in which
/// it arrives.
#[tokio::test]
async fn a_late_answer_is_the_next_rounds() {
    let mut slow = Slow::listening().await;
    let mut line = slow.line();
    let asked = given_up(&mut line, &mut slow, pre_vote(5), Late::Serves).await;
    assert_eq!(asked, "pre-vote 5");
    for round in 2..5 {
        let asked = line.ask(pre_vote(5), LIMIT, Late::Serves);
        let given_up = clock::timeout(Duration::from_millis(5), asked).await;
        assert!(given_up.is_err(), "round {round}: nobody answered");
    }
    slow.answers(7);
    let reply = line.ask(pre_vote(5), LIMIT, Late::Serves).await;
    assert_eq!(term(reply), 7);
    assert!(slow.asked.try_recv().is_err(), "it was asked again");
    assert_eq!(slow.connections.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn a_late_answer_is_not_that_of_another_question() {
    let mut slow = Slow::listening().await;
    let mut line = slow.line();
    given_up(&mut line, &mut slow, pre_vote(5), Late::Serves).await;
    slow.answers(7);
    slow.answers(8);
    let reply = line.ask(pre_vote(6), LIMIT, Late::Serves).await;
    assert_eq!(term(reply), 8);
    assert_eq!(slow.asked().await, "pre-vote 6");
    assert_eq!(slow.connections.load(Ordering::SeqCst), 1);
}

/// After the timeout, the next call uses a new connection.
#[tokio::test]
async fn a_connection_that_outlives_the_limit_is_not_used_again() {
    let mut slow = Slow::listening().await;
    let mut line = slow.line();
    slow.answers(1);
    assert_eq!(term(line.ask(pre_vote(5), LIMIT, Late::Serves).await), 1);
    let silent = line
        .ask(pre_vote(6), Duration::from_millis(20), Late::Serves)
        .await;
    assert_eq!(
        silent.expect_err("nobody answers").kind(),
        io::ErrorKind::TimedOut
    );
    // The first reply goes to the abandoned connection.
    slow.answers(2);
    slow.answers(3);
    assert_eq!(term(line.ask(pre_vote(6), LIMIT, Late::Serves).await), 3);
    assert_eq!(slow.connections.load(Ordering::SeqCst), 2);
    let asked = [slow.asked().await, slow.asked().await, slow.asked().await];
    assert_eq!(asked, ["pre-vote 5", "pre-vote 6", "pre-vote 6"]);
}

/// If the peer has closed the connection, the vote request is resent on a new one.
#[tokio::test]
async fn a_peer_that_was_restarted_is_asked_on_a_new_connection() {
    let slow = Slow::listening().await;
    let mut line = slow.line();
    slow.answers(1);
    assert_eq!(term(line.ask(pre_vote(5), LIMIT, Late::Serves).await), 1);
    slow.restarts().await;
    slow.answers(2);
    assert_eq!(term(line.ask(pre_vote(6), LIMIT, Late::Serves).await), 2);
    slow.restarts().await;
    slow.answers(3);
    assert_eq!(term(line.ask(heartbeat(), LIMIT, Late::Useless).await), 3);
    assert_eq!(slow.connections.load(Ordering::SeqCst), 3);
}

/// A follower with a stalled disk still receives heartbeats.
#[tokio::test]
async fn a_heartbeat_overtakes_those_that_are_not_answered() {
    let mut slow = Slow::listening().await;
    let mut line = slow.line();
    for sent in 1..=4 {
        let asked = given_up(&mut line, &mut slow, heartbeat(), Late::Overtaken).await;
        assert_eq!(asked, "heartbeat");
        assert_eq!(slow.connections.load(Ordering::SeqCst), sent);
    }
    (1..=4).for_each(|term| slow.answers(term));
    while !line.overtaken.iter().all(|asked| asked.answer.is_finished()) {
        tokio::task::yield_now().await;
    }
    // Late replies are noticed at the next call.
    let asked = given_up(&mut line, &mut slow, heartbeat(), Late::Overtaken).await;
    assert_eq!(asked, "heartbeat");
    assert!(line.late >= 3, "the last may not have come yet");
    slow.answers(5);
    // Their connections are reused, and no more are opened.
    for term in 6..10 {
        slow.answers(term);
        assert!(line.ask(heartbeat(), LIMIT, Late::Overtaken).await.is_ok());
        assert_eq!(slow.asked().await, "heartbeat");
        assert_eq!(line.late, 0);
    }
    assert!(line.overtaken.is_empty());
    assert_eq!(slow.connections.load(Ordering::SeqCst), 4);
}

/// A peer that completes no handshake gets one call at a time.
#[tokio::test]
async fn a_peer_that_is_not_there_is_not_overwhelmed() {
    // The listener never accepts, so only the kernel responds.
    let listener = net::listen("127.0.0.1:0").await.expect("a port");
    let raft = listener.local_addr().expect("an address").to_string();
    let peer = Peer {
        raft,
        ..Peer::default()
    };
    let mut line = Line::new(caller(), "n2".parse().expect("a name"), peer);
    for _ in 0..5 {
        let asked = line.ask(heartbeat(), LIMIT, Late::Overtaken);
        assert!(clock::timeout(Duration::from_millis(5), asked).await.is_err());
        assert!(line.overtaken.is_empty());
    }
}
