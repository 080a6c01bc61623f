//! Tests of membership changes, with in-process nodes on loopback ports.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use clap::{Args, FromArgMatches};
use openraft::EntryPayload;
use openraft::raft::AppendEntriesRequest;
use tokio::sync::watch;

use super::*;
use crate::api::peer;
use crate::cli::NodeArgs;
use crate::env::fs::RealDisk;
use crate::env::net;
use crate::node::service::Service;
use crate::raft::Entry;
use crate::raft::data_dir::DataDir;
use crate::raft::hooks::Seams;
use crate::rpc::appended::Appended;
use crate::rpc::message::{Proof, Refusal};
use crate::secure::keyring::{Keyring, SecureFiles};
use crate::state::command::{Applied, Command, Operation};

/// A timeout that only a hung test exceeds.
const LIMIT: Duration = Duration::from_secs(60);

/// Running nodes, of which the first few are members.
struct Cluster {
    nodes: Vec<Arc<Node>>,
    members: BTreeMap<NodeId, Peer>,
    /// When set, non-members may accept entries.
    gate: watch::Sender<bool>,
    /// The number of append requests, including heartbeats, sent to non-members.
    sent: Arc<AtomicUsize>,
    /// When set, all nodes block the second step of the change that promotes n4.
    half_way: Arc<AtomicBool>,
    _folder: tempfile::TempDir,
}

/// A node whose appends the test can hold back.
struct Held {
    node: Arc<Node>,
    gate: watch::Receiver<bool>,
    sent: Arc<AtomicUsize>,
    half_way: Arc<AtomicBool>,
}

/// Whether the entry is the second, final step of a change that promotes n4.
fn ends_the_change(entry: &Entry) -> bool {
    match &entry.payload {
        EntryPayload::Membership(members) => {
            matches!(&members.get_joint_config()[..], [voters] if voters.contains(&name(4)))
        }
        _ => false,
    }
}

impl Service for Held {
    fn node(self: &Arc<Self>) -> &Arc<Node> {
        &self.node
    }

    async fn propose(&self, command: Command) -> Result<Applied, Refusal> {
        self.node.propose(command).await
    }

    async fn confirm(&self, proof: Proof) -> Result<u64, Refusal> {
        self.node.confirm(proof).await
    }

    async fn append_entries(
        self: &Arc<Self>,
        mut request: AppendEntriesRequest<TypeConfig>,
    ) -> Result<Appended, String> {
        self.sent.fetch_add(1, Ordering::SeqCst);
        let mut gate = self.gate.clone();
        gate.wait_for(|open| *open)
            .await
            .map_err(|error| error.to_string())?;
        let second = request.entries.iter().position(ends_the_change);
        let Some(second) = second.filter(|_| self.half_way.load(Ordering::SeqCst)) else {
            return self.node.append_entries(request).await;
        };
        // A node that lags gets both steps in one request, and accepts the first.
        request.entries.truncate(second);
        let last = request.entries.last().ok_or("not this half")?.log_id;
        Ok(match self.node.append_entries(request).await? {
            Appended::Success => Appended::PartialSuccess(Some(last)),
            refused => refused,
        })
    }
}

fn name(number: usize) -> NodeId {
    format!("n{number}").parse().expect("a name")
}

async fn eventually<T>(what: &str, mut found: impl FnMut() -> Option<T>) -> T {
    let look = async {
        loop {
            if let Some(found) = found() {
                return found;
            }
            clock::sleep(POLL).await;
        }
    };
    let looked = clock::timeout(LIMIT, look).await;
    looked.unwrap_or_else(|_| panic!("{what}: not within {LIMIT:?}"))
}

impl Cluster {
    /// Starts `members` members and `others` non-members, and initializes the cluster on n1.
    async fn begun(members: usize, others: usize) -> Cluster {
        let folder = tempfile::tempdir().expect("a folder");
        let (mut listeners, mut spec) = (Vec::new(), Vec::new());
        for number in 1..=members + others {
            let listener = net::listen("127.0.0.1:0").await.expect("a port");
            let port = listener.local_addr().expect("an address").port();
            spec.push(format!("n{number}=127.0.0.1:1:{port}"));
            listeners.push(listener);
        }
        let (gate, opened) = watch::channel(false);
        let (_, open) = watch::channel(true);
        let sent = Arc::new(AtomicUsize::new(0));
        let half_way = Arc::new(AtomicBool::new(false));
        let mut nodes = Vec::new();
        for (number, listener) in (1..).zip(listeners) {
            let data = folder.path().join(format!("n{number}"));
            let node = started(&name(number), &spec.join(","), &data).await;
            let member = number <= members;
            let held = Held {
                node: node.clone(),
                gate: if member { open.clone() } else { opened.clone() },
                sent: if member { Arc::default() } else { sent.clone() },
                half_way: half_way.clone(),
            };
            tokio::spawn(peer::serve(Arc::new(held), listener));
            nodes.push(node);
        }
        let all = nodes[0].config.cluster.members().clone();
        let first = all.clone().into_iter().take(members).collect::<BTreeMap<_, _>>();
        nodes[0].raft.initialize(first).await.expect("a cluster");
        Cluster {
            nodes,
            members: all,
            gate,
            sent,
            half_way,
            _folder: folder,
        }
    }

    /// The leader, once its membership is committed and a quorum has confirmed it.
    async fn leader(&self) -> Arc<Node> {
        let leads = |node: &&Arc<Node>| {
            let metrics = node.metrics();
            let settled = metrics.committed_membership_config == metrics.membership_config;
            node.is_leader() && settled && voters(node).contains(node.id())
        };
        loop {
            let found = eventually("a leader", || self.nodes.iter().find(leads).cloned()).await;
            if found.confirm(Proof::Quorum).await.is_ok() {
                return found;
            }
        }
    }

    fn add(&self, number: usize) -> Admin {
        let Peer { http, raft, .. } = self.members[&name(number)].clone();
        Admin::Add {
            id: name(number),
            http,
            raft,
            voter: true,
        }
    }
}

async fn started(id: &NodeId, cluster: &str, data: &std::path::Path) -> Arc<Node> {
    let data = data.to_str().expect("a path in UTF-8");
    let flags = [
        "kvnode",
        "--node",
        id.as_str(),
        "--cluster",
        cluster,
        "--data-dir",
        data,
        // Long enough that a busy machine causes no election.
        "--heartbeat-ms",
        "200",
        "--election-min-ms",
        "3000",
        "--election-max-ms",
        "4000",
    ];
    let matches = NodeArgs::augment_args(clap::Command::new("kvnode")).get_matches_from(flags);
    let cli = NodeArgs::from_arg_matches(&matches).expect("flags");
    let config = cli.plan(&matches).expect("settings").config;
    let seams = Seams::default();
    let data = DataDir::open(&config, Arc::new(RealDisk), seams.keeping).expect("a directory");
    let keyring = Keyring::read(SecureFiles::default(), "").expect("nothing to read");
    Node::start(config, Arc::new(keyring), data, seams.rules)
        .await
        .expect("it starts")
}

fn a_learner(number: usize) -> ChangeMembers<NodeId, Peer> {
    ChangeMembers::AddNodes(BTreeMap::from([(name(number), Peer::default())]))
}

fn removal(id: &NodeId) -> Admin {
    Admin::Remove {
        id: id.clone(),
        force: false,
    }
}

fn in_background(leader: &Arc<Node>, admin: Admin) -> tokio::task::JoinHandle<Result<(), AdminError>> {
    let leader = leader.clone();
    tokio::spawn(async move { carry_out(&leader, admin).await })
}

#[tokio::test]
async fn a_change_is_made_only_to_the_members_it_was_decided_on() {
    let cluster = Cluster::begun(3, 1).await;
    cluster.gate.send_replace(true);
    let leader = cluster.leader().await;
    let before = Basis::now(&leader).unwrap();
    assert_eq!(carry_out(&leader, cluster.add(4)).await, Ok(()));
    assert!(voters(&leader).contains(&name(4)));

    let late = before.change(&leader, a_learner(5), Departing::Stay).await;
    assert!(
        matches!(&late, Err(AdminError::Refused(why)) if why.contains("changed concurrently")),
        "{late:?}"
    );
    let now = Basis::now(&leader).unwrap();
    assert_eq!(now.peer(&name(5)), None);
    assert_eq!(now.voters().len(), 4);
    // A change based on the current membership succeeds.
    assert_eq!(carry_out(&leader, removal(&name(4))).await, Ok(()));
    assert_eq!(Basis::now(&leader).unwrap().peer(&name(4)), None);
}

/// A leader that has removed itself refuses further changes. In builds with assertions, one would make openraft's core
/// panic.
#[tokio::test]
async fn a_leader_that_has_removed_itself_changes_nothing_more() {
    let cluster = Cluster::begun(3, 1).await;
    cluster.gate.send_replace(true);
    let leader = cluster.leader().await;
    let before = Basis::now(&leader).unwrap();
    assert_eq!(carry_out(&leader, removal(leader.id())).await, Ok(()));
    // This change was checked before the removal, but is requested after it.
    let late = before.change(&leader, a_learner(5), Departing::Stay).await;
    assert!(
        matches!(late, Err(AdminError::Refused(_) | AdminError::NotLeader(_))),
        "{late:?}"
    );
    let asked = carry_out(&leader, cluster.add(4)).await;
    assert!(matches!(asked, Err(AdminError::NotLeader(_))), "{asked:?}");
    assert_eq!(leader.metrics().running_state, Ok(()));

    let successor = cluster.leader().await;
    assert_ne!(successor.id(), leader.id());
    assert_eq!(carry_out(&successor, cluster.add(4)).await, Ok(()));
    assert!(voters(&successor).contains(&name(4)));
    assert_eq!(leader.metrics().running_state, Ok(()));
}

/// An idle link is silent, and that must not count as a failure.
#[tokio::test]
async fn an_idle_link_bears_a_long_request() {
    let cluster = Cluster::begun(3, 1).await;
    let leader = cluster.leader().await;
    let follower = cluster.nodes.iter().find(|node| node.id() != leader.id());
    let follower = follower.expect("another member").clone();
    let asked = follower.ask(leader.id(), Request::ReadIndex(Proof::Quorum)).await;
    assert!(matches!(asked, Ok(Reply::ReadIndex(Ok(_)))), "{asked:?}");
    // Longer than a link with unanswered requests may be silent.
    clock::sleep(Duration::from_millis(1500)).await;
    let adding = tokio::spawn({
        let add = cluster.add(4);
        async move { request(&follower, add).await }
    });
    eventually("it is a learner", || {
        (cluster.sent.load(Ordering::SeqCst) > 0).then_some(())
    })
    .await;
    // Longer than the link's check interval.
    clock::sleep(Duration::from_millis(600)).await;
    cluster.gate.send_replace(true);
    assert_eq!(adding.await.expect("an answer"), Ok(()));
}

/// A leader that is deposed before the new node catches up has still added it as a learner.
#[tokio::test]
async fn a_change_that_added_a_learner_is_not_reported_as_not_applied() {
    let cluster = Cluster::begun(3, 1).await;
    let leader = cluster.leader().await;
    let adding = in_background(&leader, cluster.add(4));
    // The leader refuses another change until this one is committed.
    eventually("the learner is committed", || {
        let committed = leader.metrics().committed_membership_config;
        committed.membership().get_node(&name(4)).map(drop)
    })
    .await;
    assert_eq!(carry_out(&leader, removal(leader.id())).await, Ok(()));
    cluster.gate.send_replace(true);
    let result = adding.await.expect("an answer");
    let begun = matches!(result, Err(AdminError::Unknown(_) | AdminError::HalfWay(_)));
    assert!(begun, "{result:?}");
}

/// With one voter, writes continue while an empty second node is still a learner.
#[tokio::test]
async fn a_new_node_votes_when_it_has_caught_up_and_holds_nobody_up_before() {
    let cluster = Cluster::begun(1, 1).await;
    let leader = cluster.leader().await;
    let set = || async {
        let operation = Operation::Set {
            key: "k".into(),
            value: "v".into(),
            ttl_ms: None,
        };
        let applied = clock::timeout(LIMIT, leader.propose(Command::new(operation))).await;
        assert!(
            matches!(applied, Ok(Ok(_))),
            "a write waits for the new node: {applied:?}"
        );
    };
    set().await;
    let adding = in_background(&leader, cluster.add(2));
    eventually("it is a learner, and is sent entries", || {
        (cluster.sent.load(Ordering::SeqCst) > 2).then_some(())
    })
    .await;
    set().await;
    assert!(!voters(&leader).contains(&name(2)), "it has nothing yet");
    assert!(!adding.is_finished());

    cluster.gate.send_replace(true);
    assert_eq!(adding.await.unwrap(), Ok(()));
    assert!(voters(&leader).contains(&name(2)));
    let learner = &cluster.nodes[1];
    assert!(learner.machine.look(|state| state.get("k").is_some()));
    set().await;
}

/// A leader dies between the two steps of a change, and repeating the request at its successor completes it.
/// A node that votes in only the new half does not count as added.
#[tokio::test]
async fn a_change_that_was_left_half_way_is_ended_by_asking_again() {
    let cluster = Cluster::begun(3, 2).await;
    cluster.gate.send_replace(true);
    let first = cluster.leader().await;
    cluster.half_way.store(true, Ordering::SeqCst);
    // One more voter needs no joint membership, but two do.
    let new = BTreeMap::from([4, 5].map(|number| (name(number), cluster.members[&name(number)].clone())));
    let (leader, change) = (first.clone(), ChangeMembers::AddVoters(new));
    let asked = tokio::spawn(async move {
        Basis::now(&leader)?
            .change(&leader, change, Departing::Stay)
            .await
    });
    let joint = |node: &Arc<Node>| {
        let metrics = node.metrics();
        metrics.committed_membership_config.get_joint_config().len() == 2
    };
    let rest: Vec<_> = cluster
        .nodes
        .iter()
        .filter(|node| node.id() != first.id())
        .collect();
    eventually("all others have the first half", || {
        rest.iter().all(|node| joint(node)).then_some(())
    })
    .await;
    first.raft.shutdown().await.expect("it ends");
    let lost = asked.await.expect("an answer");
    assert!(matches!(lost, Err(AdminError::Unknown(_))), "{lost:?}");

    // Wait until the successor knows that it leads; before that it refuses the request.
    let leads = || rest.iter().find(|node| node.is_leader()).copied().cloned();
    let successor = loop {
        let found = eventually("another leads", leads).await;
        if found.confirm(Proof::Quorum).await.is_ok() {
            break found;
        }
    };
    assert!(joint(&successor));
    assert!(voters(&successor).contains(&name(4)));
    cluster.half_way.store(false, Ordering::SeqCst);
    assert_eq!(carry_out(&successor, cluster.add(4)).await, Ok(()));
    let config = successor.metrics().membership_config;
    let wanted = BTreeSet::from([1, 2, 3, 4, 5].map(name));
    assert_eq!(*config.get_joint_config(), [wanted]);
}
