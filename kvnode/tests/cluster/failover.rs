//! Leaders die and come back.

use nix::sys::signal::Signal;

use crate::harness::{Cluster, eventually};

#[test]
fn writes_go_on_when_the_leader_is_killed() {
    let mut cluster = Cluster::started(3, &[]);
    for round in 0..5 {
        let leader = cluster.leader();
        let other = leader % 3 + 1;
        assert_eq!(
            cluster
                .get(other, &format!("/set?key=before&value={round}"))
                .status,
            200
        );
        cluster.kill(leader);
        // Without a leader nothing is proposed, so the node retries until its deadline. A write already sent
        // to the dead leader has an unknown outcome, and the client decides whether to retry.
        let set = format!("/set?key=after&value={round}");
        let set = eventually("a write by the remaining nodes", || cluster.try_get(other, &set));
        assert!(set.json()["version"].is_u64());
        cluster.start(leader);
        for node in cluster.numbers() {
            let get = eventually("a read", || cluster.try_get(node, "/get?key=after"));
            assert_eq!(get.json()["value"], round.to_string(), "n{node}");
        }
    }
    cluster.converged();
}

/// A cut-off node reports `not_applied` long before the deadline, so that the client can try another node.
#[test]
fn a_node_that_is_cut_off_sends_its_clients_away() {
    let cluster = Cluster::started(3, &["--deadline-ms", "600000"]);
    let leader = cluster.leader();
    let alone = leader % 3 + 1;
    let others = || cluster.numbers().filter(|node| *node != alone);
    others().for_each(|node| cluster.signal(node, Signal::SIGSTOP));
    for target in ["/set?key=k&value=1", "/get?key=k", "/get?key=k&level=lease"] {
        eventually("a word that there is no leader", || {
            let answer = cluster.get(alone, target).json();
            (answer["error"] == "no_leader" && answer["outcome"] == "not_applied").then_some(())
        });
    }
    others().for_each(|node| cluster.signal(node, Signal::SIGCONT));
    eventually("a write when it is back", || {
        cluster.try_get(alone, "/set?key=k&value=2")
    });
}
