//! What a follower acknowledges while its log's disk hangs. The tests take the leader's part.

use std::time::Duration;

use kvnode::env::{clock, fs, net};
use kvnode::raft::{Entry, LogId, SnapshotMeta, Vote, snapshot};
use kvnode::rpc::appended::Appended;
use kvnode::rpc::frame;
use kvnode::rpc::message::{Hello, PROTOCOL, Reply, Request, Welcome};
use kvnode::state::State;
use kvnode::state::sessions::Sessions;
use openraft::entry::RaftEntry;
use openraft::raft::AppendEntriesRequest;
use openraft::vote::leader_id_std::CommittedLeaderId;
use tokio::io::AsyncWriteExt;

use crate::disk::{Failure, HANGS};
use crate::{Place, eventually, get};

/// How long a reply that must not come is waited for.
const SILENCE: Duration = Duration::from_millis(500);

/// A connection from the leader n1 to the follower n2.
struct Leader {
    stream: net::TcpStream,
    calls: u64,
}

impl Leader {
    async fn send(&mut self, message: &impl serde::Serialize) {
        let mut bytes = Vec::new();
        frame::encode(message, &mut bytes);
        self.stream.write_all(&bytes).await.expect("the follower reads");
    }

    async fn request(&mut self, request: Request) {
        self.calls += 1;
        self.send(&(self.calls, request)).await;
    }

    async fn reply(&mut self) -> Reply {
        let reply = frame::read::<(u64, Reply)>(&mut self.stream).await;
        reply.expect("a frame").expect("a reply").1
    }

    /// Whether the follower acknowledges these entries, or a heartbeat if there are none.
    async fn appends(&mut self, prev_log_id: Option<LogId>, entries: Vec<Entry>) -> bool {
        let request = AppendEntriesRequest {
            vote: vote(),
            prev_log_id,
            entries,
            leader_commit: None,
        };
        self.request(Request::Append(request)).await;
        matches!(self.reply().await, Reply::Append(Appended::Success))
    }

    async fn is_followed(&mut self, last: Option<LogId>) {
        let heartbeats = async { while !self.appends(last, Vec::new()).await {} };
        clock::timeout(crate::TIMEOUT, heartbeats)
            .await
            .expect("a heartbeat is acknowledged");
    }
}

fn vote() -> Vote {
    Vote::new_committed(1, "n1".parse().expect("a name"))
}

fn at(index: u64) -> LogId {
    LogId::new(CommittedLeaderId::new(1), index)
}

/// Runs `test` against a follower whose disk hangs with one entry unwritten. Its second argument ends the hang.
fn with_hanging_follower(test: impl AsyncFnOnce(&mut Leader, &dyn Fn())) {
    let [_, place, _] = Place::cluster();
    let _node = place.start(Failure::HangLog, 0);
    eventually("the node responds", || get(place.http, "/health"));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime").block_on(async {
        let stream = net::connect(&place.raft.to_string()).await.expect("it listens");
        let mut leader = Leader { stream, calls: 0 };
        let hello = Hello {
            protocol: PROTOCOL,
            cluster: "ordeal".to_owned(),
            from: vote().leader_id.voted_for,
            to: "n2".parse().expect("a name"),
            to_incarnation: None,
        };
        leader.send(&hello).await;
        let welcome = frame::read(&mut leader.stream).await.expect("a frame");
        assert!(matches!(welcome, Some(Welcome::Ready { .. })), "{welcome:?}");
        leader.is_followed(None).await;
        let hangs = place.folder.path().join(HANGS);
        fs::create(&hangs).expect("a file");
        assert!(!leader.appends(None, vec![Entry::new_blank(at(0))]).await);
        test(&mut leader, &|| fs::remove(&hangs).expect("the file is removed")).await;
    });
}

/// Without the node's own flush, openraft would acknowledge the snapshot at once.
pub(crate) fn a_snapshot_is_acknowledged_only_once_the_log_is_flushed() {
    with_hanging_follower(async |leader, resume| {
        let meta = SnapshotMeta {
            last_log_id: Some(at(5)),
            ..SnapshotMeta::default()
        };
        let mut bytes = Vec::new();
        let state = State::from_parts(5, 0, [], Sessions::default());
        snapshot::write_to(&mut bytes, &meta, &state).expect("it encodes");
        for request in [
            Request::SnapshotBegin { vote: vote(), meta },
            Request::SnapshotBytes(bytes),
        ] {
            leader.request(request).await;
            assert!(matches!(leader.reply().await, Reply::More));
        }
        leader.request(Request::SnapshotEnd).await;
        let early = clock::timeout(SILENCE, leader.reply()).await;
        assert!(early.is_err(), "{early:?}");
        resume();
        assert!(matches!(leader.reply().await, Reply::Snapshot(_)));
    });
}

/// The leader can thus confirm reads, but does not learn that the entry is safe.
pub(crate) fn a_heartbeat_waits_only_for_the_entry_that_it_names() {
    with_hanging_follower(async |leader, resume| {
        leader.is_followed(None).await;
        assert!(!leader.appends(Some(at(0)), Vec::new()).await);
        resume();
        leader.is_followed(Some(at(0))).await;
    });
}
