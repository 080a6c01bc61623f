//! Reads at `level=lease`.

use kvnode::raft::{LogId, Vote};
use kvnode::rpc::frame;
use kvnode::rpc::message::{Reply, Request};
use openraft::raft::{AppendEntriesRequest, VoteRequest};
use openraft::vote::leader_id_std::CommittedLeaderId;

use crate::harness::{Cluster, eventually};
use crate::partition::Links;
use crate::peers::{block_on, framed, greet, hello, plain, send};

#[test]
fn a_restarted_follower_grants_no_vote_within_the_lease() {
    let mut cluster = Cluster::started(3, &["--election-min-ms", "1000", "--election-max-ms", "15000"]);
    cluster.converged();
    let follower = cluster.leader() % 3 + 1;
    let candidate = format!("n{}", follower % 3 + 1);
    cluster.kill_all();
    cluster.start(follower);
    eventually("it is back", || cluster.status(follower));
    let ballot = || {
        let last = LogId::new(CommittedLeaderId::new(8), 1000);
        VoteRequest::new(Vote::new(9, candidate.parse().unwrap()), Some(last))
    };
    block_on(async {
        let mut stream = plain(cluster.raft(follower)).await;
        greet(&mut stream, &hello("ordeal", &format!("n{follower}")))
            .await
            .expect("a welcome");
        for request in [(1_u64, Request::PreVote(ballot())), (2, Request::Vote(ballot()))] {
            send(&mut stream, &framed(&request)).await.unwrap();
            let reply = frame::read::<(u64, Reply)>(&mut stream).await.unwrap();
            assert!(
                matches!(&reply, Some((_, Reply::Vote(vote))) if !vote.vote_granted),
                "{reply:?}"
            );
        }
    });
}

/// A follower promises its leader not to help elect another for the length of a lease. A restart must not end that
/// promise.
///
/// The test uses a long lease and a short minimum election timeout, so that followers that forgot the promise would
/// elect a leader within the lease.
#[test]
fn a_lease_read_is_not_stale_after_the_followers_restart() {
    let (mut cluster, links) = Links::cluster(
        3,
        &[
            "--heartbeat-ms",
            "150",
            "--election-min-ms",
            "400",
            "--election-max-ms",
            "4000",
        ],
    );
    eventually("the first write", || cluster.try_get(1, "/set?key=k&value=old"));
    cluster.converged();
    let leader = cluster.leader();
    let lease_read = "/get?key=k&level=lease&deadline_ms=500";
    let before = eventually("a lease read", || cluster.try_get(leader, lease_read));
    assert_eq!(before.json()["value"], "old");
    links.isolate(&[leader]);
    let followers = [leader % 3 + 1, (leader + 1) % 3 + 1];
    for node in followers {
        cluster.kill(node);
        links.start(&mut cluster, node);
    }
    eventually("a write under a new leader", || {
        cluster.try_get(followers[0], "/set?key=k&value=new&deadline_ms=500")
    });
    let after = cluster.get(leader, lease_read);
    assert!(
        matches!(after.status, 503 | 504),
        "a stale read: {}",
        after.json()
    );
}

/// The vote request of a leadership transfer is exempt from the lease, but a delayed one must not override a later
/// leader's lease. Its term is one above that of the leader that authorised it. Any later leader has at least that
/// term, so its followers refuse the request.
#[test]
fn a_delayed_transfer_vote_does_not_override_the_next_leaders_lease() {
    let mut cluster = Cluster::planned(3, &["--election-min-ms", "10000", "--election-max-ms", "15000"]);
    cluster.start(2);
    eventually("the node responds", || cluster.status(2));
    let heartbeat = Request::Append(AppendEntriesRequest {
        vote: Vote::new_committed(9, "n1".parse().unwrap()),
        prev_log_id: None,
        entries: Vec::new(),
        leader_commit: None,
    });
    let transfer = |term| {
        Request::Vote(VoteRequest {
            leadership_transfer_from: Some(Vote::new_committed(term - 1, "n1".parse().unwrap())),
            ..VoteRequest::new(Vote::new(term, "n3".parse().unwrap()), None)
        })
    };
    let granted = block_on(async {
        let mut stream = plain(cluster.raft(2)).await;
        greet(&mut stream, &hello("ordeal", "n2"))
            .await
            .expect("a welcome");
        let mut granted = Vec::new();
        for request in (1_u64..).zip([heartbeat, transfer(8), transfer(9), transfer(10)]) {
            send(&mut stream, &framed(&request)).await.unwrap();
            if let Some((_, Reply::Vote(vote))) = frame::read::<(u64, Reply)>(&mut stream).await.unwrap() {
                granted.push(vote.vote_granted);
            }
        }
        granted
    });
    // Only the request for term 10 is granted. The leader of term 9 must have authorised it, and serves no read after
    // that.
    assert_eq!(granted, [false, false, true]);
}
