//! A running node: its Raft instance, storage and admission control.

pub(crate) mod backup_status;
pub(crate) mod body_budget;
pub(crate) mod bootstrap;
pub(crate) mod error;
pub(crate) mod export;
mod fence;
pub(crate) mod groups;
pub(crate) mod in_flight;
pub(crate) mod membership;
pub(crate) mod read;
pub(crate) mod request_stats;
pub(crate) mod service;
pub(crate) mod throttle;
pub(crate) mod watch;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::{Instant as _, WatchReceiver};
use openraft::errors::{ClientWriteError, ForwardReason, LinearizableReadError, RaftError};
use openraft::raft::linearizable_read::LinearizerOption;
use openraft::{RaftMetrics, ServerState};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use self::backup_status::Backups;
use self::body_budget::Intake;
use self::fence::Fence;
use self::groups::Groups;
use self::in_flight::Work;
use self::request_stats::Requests;
use self::service::{CONFIRM, RETRY, ReadGate, Service};
use self::throttle::Throttle;
use crate::config::Config;
use crate::config::cluster::{NodeId, Peer};
use crate::config::timeout::Timeout;
use crate::env::clock::{self, Instant};
use crate::env::fs;
use crate::raft::data_dir::DataDir;
use crate::raft::hooks::Rules;
use crate::raft::log::{LogStore, Room};
use crate::raft::machine::Machine;
use crate::raft::proposals::{Proposals, Refused};
use crate::raft::{self, Raft, StoredMembership, TypeConfig};
use crate::rpc::dial::Caller;
use crate::rpc::link::{LinkError, Links};
use crate::rpc::message::{Proof, Refusal, Reply, Request, Standing};
use crate::rpc::network::Network;
use crate::rpc::request_id;
use crate::secure::keyring::Keyring;
use crate::state::command::{Applied, Command, MAX_TXN_STEPS, Operation};
use crate::state::control;
use crate::state::leader_clock::LeaderClock;
use crate::state::shard::Shard;
use crate::state::table::Members;
use crate::state::{KEY_BYTES, State};

/// How often to check for expired keys.
const TICK: Duration = Duration::from_millis(50);
/// How far the replicated clock may lag the leader's while keys have a TTL, in milliseconds. The next leader
/// knows only the replicated clock, so keys would never expire if leaders changed more often than this and no
/// client wrote.
const MAX_BEHIND_MS: u64 = 2_000;
/// The maximum per-key overhead that one transaction can add, in bytes.
const MOST_GROWTH: u64 = MAX_TXN_STEPS as u64 * KEY_BYTES;
/// How long another node's disk report stays valid. Reports are sent every half second.
const REPORT_TTL: Timeout = Timeout::at_least_ms(3_000).round_trips(4);

/// How long a node may go without hearing from a leader (or, as the leader, from a quorum) before it considers itself
/// cut off. An election takes only a fraction of this.
const CUT_OFF: Timeout = Timeout::at_least_ms(1_000).elections(4);
/// How long a cut-off node holds a request before refusing it. A client that is refused at once would retry at once.
const MIN_WAIT: Duration = Duration::from_millis(500);

/// The unit in which commands in flight are counted, in bytes.
const UNIT: usize = 256;
/// The number of large responses encoded at once. It is low so that the worker thread keeps a core.
const LONG_ANSWERS: usize = 1;
/// The limit on commands in flight, in units (64 MiB).
const UNDER_WAY: usize = (64 << 20) / UNIT;
/// The number of append requests, each with up to a batch of entries, that openraft may hold while the disk
/// is stalled.
const CALLS: usize = 16;
/// The same limit for heartbeats, about ten minutes' worth. A follower that stopped accepting them would
/// assume that its leader had failed.
const HEARTBEATS: usize = 1 << 14;
/// The maximum bytes of commands that may wait for the leader's own disk. Beyond it, proposals are refused.
const MOST_BEHIND: u64 = 64 << 20;

/// Tracks how up to date this node is, from the leader's messages.
#[derive(Debug, Default)]
struct Recency {
    /// The latest time such that every write acknowledged before it has been applied here.
    current: Option<Instant>,
    /// The next value of `current`, preceded by the commit index that must be applied first.
    pending: Option<(u64, Instant)>,
}

impl Recency {
    fn settle(&mut self, applied: u64) {
        if let Some((_, at)) = self.pending.take_if(|(committed, _)| *committed <= applied) {
            // `at` may be older than `current`: it is only a lower bound, the time at which the message's connection
            // was last used.
            self.current = self.current.max(Some(at));
        }
    }
}

/// A running node.
pub struct Node {
    id: NodeId,
    /// The node's configuration.
    pub(crate) config: Config,
    /// The random number in its data directory.
    pub(crate) incarnation: u64,
    /// The consensus engine.
    pub(crate) raft: Raft,
    proposals: Proposals,
    /// The replicated state.
    pub(crate) machine: Machine,
    rules: Arc<dyn Rules>,
    time: Mutex<LeaderClock>,
    /// The log.
    pub(crate) log: LogStore,
    /// Held, so that no other process uses the directory.
    _lock: fs::File,
    /// The dialer for connections to other nodes.
    pub(crate) caller: Caller,
    links: Links,
    /// The connections to other groups.
    pub(crate) groups: Groups,
    fence: Fence,
    /// The limit on writes to slots that are being copied.
    pub(crate) throttle: Throttle,
    /// The node's certificates, trusted CAs and tokens.
    pub(crate) keyring: Arc<Keyring>,
    /// The requests in flight.
    pub(crate) work: Work,
    /// The reads that wait for a confirmation.
    pub(crate) gate: ReadGate,
    under_way: Arc<Semaphore>,
    entries_calls: Arc<Semaphore>,
    heartbeat_calls: Arc<Semaphore>,
    /// The request counters and latencies.
    pub(crate) requests: Requests,
    /// The memory budget for request and response bodies.
    pub(crate) intake: Intake,
    /// The semaphore that limits concurrent encoding of large responses.
    pub(crate) long_answers: Semaphore,
    /// The status of this node's backups.
    pub(crate) backups: Backups,
    recency: Mutex<Recency>,
    /// When this node last heard from a leader; initially, when it started.
    called: Mutex<Instant>,
    /// The disk reports of other nodes that are short of space, with the time of each.
    rooms: Mutex<BTreeMap<NodeId, (Room, Instant)>>,
}

impl Node {
    /// Starts consensus on what is in the data directory.
    ///
    /// # Errors
    /// When the storage is damaged, or the settings contradict each other.
    pub async fn start(
        config: Config,
        keyring: Arc<Keyring>,
        data: DataDir,
        rules: Arc<dyn Rules>,
    ) -> anyhow::Result<Arc<Node>> {
        let caller = Caller::new(&config, keyring.clone());
        let machine = Machine::new(data.snapshots, rules.clone());
        let network = Network::new(caller.clone(), data.log.clone());
        let settings = Arc::new(raft::settings(&config)?);
        let raft = Raft::new(
            config.id.clone(),
            settings,
            network,
            data.log.clone(),
            machine.clone(),
        )
        .await?;
        let fence = Fence::open(&config.data_dir, machine.look(|state| state.shard().is_some()))?;
        Ok(Arc::new(Node {
            id: config.id.clone(),
            incarnation: data.incarnation,
            proposals: Proposals::new(raft.clone()),
            raft,
            machine,
            rules,
            time: Mutex::default(),
            log: data.log,
            _lock: data.lock,
            links: Links::new(caller.clone()),
            groups: Groups::new(&caller),
            fence,
            throttle: Throttle::default(),
            caller,
            keyring,
            work: Work::default(),
            gate: ReadGate::default(),
            under_way: Arc::new(Semaphore::new(UNDER_WAY)),
            entries_calls: Arc::new(Semaphore::new(CALLS)),
            heartbeat_calls: Arc::new(Semaphore::new(HEARTBEATS)),
            requests: Requests::default(),
            intake: Intake::default(),
            long_answers: Semaphore::new(LONG_ANSWERS),
            backups: Backups::default(),
            recency: Mutex::default(),
            called: Mutex::new(clock::now()),
            rooms: Mutex::default(),
            config,
        }))
    }

    /// This node's name.
    pub fn id(&self) -> &NodeId {
        &self.id
    }

    /// openraft's view of itself, now.
    pub fn metrics(&self) -> RaftMetrics<TypeConfig> {
        self.raft.metrics().borrow_watched().clone()
    }

    /// The leader, as far as this node knows.
    pub fn leader(&self) -> Option<NodeId> {
        self.raft.server_metrics().borrow_watched().current_leader.clone()
    }

    /// The current term.
    pub fn term(&self) -> u64 {
        self.raft.server_metrics().borrow_watched().vote.leader_id.term
    }

    /// Whether this node leads, as far as it knows.
    pub fn is_leader(&self) -> bool {
        self.raft.server_metrics().borrow_watched().state == ServerState::Leader
    }

    /// Whether this node has never been part of a cluster.
    pub fn is_pristine(&self) -> bool {
        self.log.is_pristine()
    }

    /// A member's addresses, according to the membership that this node knows.
    pub fn peer(&self, id: &NodeId) -> Option<Peer> {
        self.membership().membership().get_node(id).cloned()
    }

    /// The newest membership that this node knows, whether or not it is committed.
    pub(crate) fn membership(&self) -> Arc<StoredMembership> {
        self.raft
            .server_metrics()
            .borrow_watched()
            .membership_config
            .clone()
    }

    /// A member's HTTP address. The configuration takes precedence over the membership, since the node may
    /// have moved.
    pub fn http_of(&self, id: &NodeId) -> Option<String> {
        let moved = self
            .config
            .cluster
            .members()
            .get(id)
            .map(|peer| peer.http.clone());
        moved.or_else(|| self.peer(id).map(|peer| peer.http))
    }

    /// The members of this node's group, at the addresses that it uses for them.
    pub(crate) fn members(&self) -> Members {
        let stored = self.membership();
        let members = stored.membership().nodes().map(|(id, peer)| {
            let peer = self.config.cluster.members().get(id).unwrap_or(peer).clone();
            (
                id.clone(),
                Peer {
                    incarnation: None,
                    ..peer
                },
            )
        });
        members.collect()
    }

    /// The shard state of this node's group; `None` unless the cluster is sharded.
    pub(crate) fn shard(&self) -> Option<Arc<Shard>> {
        self.machine.look(|state| state.shard().cloned())
    }

    /// The random numbers in the data directories of this node and of its group's members.
    pub(crate) fn incarnations(&self) -> BTreeSet<u64> {
        let stored = self.membership();
        let members = stored.membership().nodes();
        let recorded = members.filter_map(|(_, peer)| peer.incarnation);
        recorded.chain([self.incarnation]).collect()
    }

    /// This node's reply to a probe from `asker`.
    pub fn standing(&self, asker: &NodeId) -> Standing {
        let members = self.membership();
        let known = members.membership().get_node(asker);
        Standing {
            incarnation: self.incarnation,
            pristine: self.is_pristine(),
            expects: known.and_then(|peer| peer.incarnation),
            members_since: *members.log_id(),
        }
    }

    /// Sends a command one hop to the leader.
    ///
    /// # Errors
    /// [`Refusal::Unknown`] if the leader may have proposed the command; any other refusal if it has not.
    pub async fn forward(&self, leader: &NodeId, command: Command) -> Result<Applied, Refusal> {
        match self
            .ask(leader, Request::Propose(command, request_id::current()))
            .await
        {
            Ok(Reply::Propose(answer)) => answer,
            Ok(other) => Err(Refusal::Unknown(format!(
                "unexpected reply from {leader}: {other:?}"
            ))),
            Err(LinkError::NotSent { .. }) => Err(Refusal::NotLeader(None)),
            Err(error @ LinkError::Broken { .. }) => Err(Refusal::Unknown(error.to_string())),
        }
    }

    /// Sends a request to another member.
    ///
    /// # Errors
    /// [`LinkError`] says whether the request may have been executed.
    pub async fn ask(&self, to: &NodeId, request: Request) -> Result<Reply, LinkError> {
        let peer = self.peer(to).ok_or_else(|| LinkError::NotSent {
            to: to.clone(),
            why: "it is not a member".to_owned(),
        })?;
        self.links.call(to, &peer, request).await
    }

    /// The time used for key expiry: the leader's clock on the leader, and the replicated clock elsewhere.
    pub(crate) fn time_ms(&self) -> u64 {
        let replicated_ms = self.machine.look(State::clock_ms);
        let term = {
            let metrics = self.raft.server_metrics();
            let metrics = metrics.borrow_watched();
            (metrics.state == ServerState::Leader).then_some(metrics.vote.leader_id.term)
        };
        let Some(term) = term else { return replicated_ms };
        // Lock before reading the clock, so that readings are applied in order.
        let mut time = self.time.lock();
        time.read(term, replicated_ms, clock::now())
    }

    /// Whether the command is a retry whose response is stored.
    fn has_answered(&self, command: &Command) -> bool {
        let request = command.request.as_ref();
        request.is_some_and(|request| self.machine.look(|state| state.sessions().has_answer(request)))
    }

    /// Whether the command would exceed this node's data limit. Other commands in flight are not counted, but
    /// their size is bounded.
    fn is_too_much(&self, command: &Command) -> bool {
        let (limit, weight) = (self.config.max_data_bytes, command.weight() as u64);
        let near = |state: &State| (state.held() + weight + MOST_GROWTH > limit).then(|| state.clone());
        let state = self.machine.look(near);
        state.is_some_and(|state| state.outgrows(limit, command))
    }

    /// Proposes ticks while this node leads and keys have a TTL: when a key is due, so that it expires
    /// without client writes, and when the replicated clock lags.
    pub async fn let_keys_end<S: Service>(service: Arc<S>) {
        let node = service.node();
        let mut more = false;
        loop {
            // One entry expires a limited number of keys, so continue at once after a tick.
            if !more {
                clock::sleep(TICK).await;
            }
            // Count leading as contact with a leader, so that a deposed leader does not appear to be cut off.
            if node.is_leader() {
                node.note_call();
            }
            // Read even if no key has a TTL, because the leader's clock advances only between readings.
            let time_ms = node.time_ms();
            let (next_end_ms, replicated_ms) =
                node.machine.look(|state| (state.next_end_ms(), state.clock_ms()));
            let behind = time_ms >= replicated_ms.saturating_add(MAX_BEHIND_MS);
            let is_due = next_end_ms.is_some_and(|end| end <= time_ms || behind);
            more = is_due && service.propose(Command::new(Operation::Tick)).await.is_ok();
        }
    }

    /// Records another node's disk report.
    pub fn note_room_of(&self, id: &NodeId, room: Room) {
        self.rooms.lock().insert(id.clone(), (room, clock::now()));
    }

    /// The disk space available on a majority. Entries that a majority cannot store would also delay
    /// heartbeats, and therefore reads. A node that has not responded recently counts as full.
    fn room_of_majority(&self) -> Room {
        let ttl = REPORT_TTL.of(&self.config);
        let mut rooms = self.rooms.lock();
        rooms.retain(|_, (room, reported_at)| *room != Room::Plenty && reported_at.elapsed() < ttl);
        if rooms.is_empty() {
            return Room::Plenty;
        }
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let Some(heard) = &metrics.heartbeat else {
            return Room::Plenty; // Only the leader can tell.
        };
        let is_silent = |id: &NodeId| {
            let heard = heard.get(id).and_then(Option::as_ref);
            *id != self.id && heard.is_none_or(|at| at.elapsed() > ttl)
        };
        let voters = metrics.membership_config.membership().voter_ids();
        let mut of_voters: Vec<Room> = voters
            .map(|id| match rooms.get(&id) {
                Some((room, _)) => *room,
                None if is_silent(&id) => Room::None,
                None => Room::Plenty,
            })
            .collect();
        of_voters.sort_unstable();
        of_voters.get(of_voters.len() / 2).copied().unwrap_or_default()
    }

    /// The permits for incoming heartbeats or appends. Each is held until Raft has responded.
    pub fn calls(&self, heartbeats: bool) -> Arc<Semaphore> {
        match heartbeats {
            true => self.heartbeat_calls.clone(),
            false => self.entries_calls.clone(),
        }
    }

    /// Records contact from a leader, whether or not the disk accepts its entries.
    pub fn note_call(&self) {
        *self.called.lock() = clock::now();
    }

    /// Records that the leader's message from time `at` is in the log, and that its commit index was
    /// `committed`.
    pub fn note_heard(&self, at: Instant, committed: u64) {
        let applied = self.machine.look(State::applied);
        let mut recency = self.recency.lock();
        recency.settle(applied);
        recency.pending.get_or_insert((committed, at));
    }

    /// An upper bound on the age of this node's state, if one is known. On a follower, it is the time since
    /// the leader sent a commit index that is now applied. On the leader, it is the time since a quorum last
    /// responded.
    pub fn lag(&self) -> Option<Duration> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        if metrics.state == ServerState::Leader {
            // A single voter is its own quorum.
            let mut voters = metrics.membership_config.membership().voter_ids();
            let asked = metrics
                .last_quorum_acked
                .filter(|_| voters.any(|voter| voter != self.id));
            return Some(asked.map_or(Duration::ZERO, |at| at.elapsed()));
        }
        let applied = self.machine.look(State::applied);
        let mut recency = self.recency.lock();
        recency.settle(applied);
        recency.current.map(|at| at.elapsed())
    }

    /// The leader, unless it is another node that has been silent for so long that a request would probably
    /// be lost.
    pub fn leader_in_reach(&self) -> Option<NodeId> {
        self.leader()
            .filter(|leader| *leader == self.id || !self.is_cut_off())
    }

    /// Whether to stop waiting for a leader on behalf of a request that started at `begun`. A cut-off node
    /// gives up before the deadline, so that the client can try another node.
    pub fn gives_up(&self, begun: Instant, deadline: Instant) -> bool {
        clock::now() + RETRY >= deadline || (begun.elapsed() >= MIN_WAIT && self.is_cut_off())
    }

    fn is_cut_off(&self) -> bool {
        let silence = match self.is_leader() {
            true => self.lag().unwrap_or_default(),
            false => self.called.lock().elapsed(),
        };
        silence > CUT_OFF.of(&self.config)
    }
}

impl Service for Node {
    fn node(self: &Arc<Self>) -> &Arc<Node> {
        self
    }

    async fn propose(&self, command: Command) -> Result<Applied, Refusal> {
        if self.throttle.applies_to(&command) {
            Box::pin(self.throttle.pay(&self.machine, &command, &self.config)).await?;
        }
        let coming = (UNDER_WAY - self.under_way.available_permits()) * UNIT + command.weight();
        let room = self.log.room_for(&command.operation, coming as u64);
        match room.max(self.room_of_majority()) {
            Room::Plenty => {}
            // Accept these on a nearly full disk: a delete frees space, and a retry needs space only in the log.
            Room::Little if !command.operation.adds() || self.has_answered(&command) => {}
            Room::Little | Room::None => return Err(Refusal::DiskFull),
        }
        if command.operation.adds() && self.is_too_much(&command) {
            return Err(Refusal::DataFull);
        }
        // The followers can commit entries that this node's disk has not written yet. Those entries stay in memory, so
        // limit them.
        if self.log.behind() > MOST_BEHIND {
            return Err(Refusal::Busy);
        }
        // The permit is held until the command is applied, even if its client leaves. Commands in flight
        // occupy memory on all nodes, so they must be bounded.
        let weight = command.weight().div_ceil(UNIT) as u32;
        let Ok(room) = self.under_way.clone().try_acquire_many_owned(weight) else {
            return Err(Refusal::Busy);
        };
        // Always use the leader's clock, whichever node received the request.
        let command = Command {
            stamp_ms: self.rules.stamp_ms(self.time_ms()),
            ..command
        };
        match self.proposals.propose(command, room).await {
            Ok(response) => {
                let id = response.log_id;
                Ok(control::applied(id.leader_id.term, id.index, response.response))
            }
            Err(Refused::Write(ClientWriteError::ForwardToLeader(forward))) => {
                if forward.reason == ForwardReason::LeaseExpired {
                    // The lease lapses after a brief disk stall. Renew it now, so that a retry need not wait
                    // for the next heartbeat.
                    let _ = self.raft.trigger().heartbeat().await;
                }
                Err(Refusal::NotLeader(forward.leader_id))
            }
            Err(Refused::Write(error)) => Err(Refusal::Unknown(error.to_string())),
            Err(Refused::Stopped(fatal)) => Err(Refusal::Unknown(fatal.to_string())),
        }
    }

    async fn confirm(&self, proof: Proof) -> Result<u64, Refusal> {
        let wanted = match proof {
            Proof::Quorum => LinearizerOption::new(Some(Duration::ZERO), true),
            Proof::Lease => LinearizerOption::new(None, true),
        };
        match self
            .raft
            .get_read_linearizer(wanted.with_wait_timeout(CONFIRM.of(&self.config)))
            .await
        {
            Ok(linearizer) => Ok(linearizer.read_log_id().index()),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => {
                Err(Refusal::NotLeader(forward.leader_id))
            }
            Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => Err(Refusal::NoQuorum),
            Err(RaftError::Fatal(fatal)) => Err(Refusal::Unknown(fatal.to_string())),
        }
    }
}
