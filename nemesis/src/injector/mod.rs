//! The fault injector, [`Nemesis`]: journals, applies, verifies and undoes faults.

pub(crate) mod action;
mod apply;
mod clients;
mod dependencies;
mod election;
mod enforce;
mod exclusions;
pub(crate) mod exits;
pub(crate) mod holds;
mod inherited;
mod instances;
pub(crate) mod journal;
mod losses;
pub(crate) mod membership;
mod periodic;
mod resolve;
pub(crate) mod supervisor;
pub(crate) mod ticker;
mod undo;
pub(crate) mod versions;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rand::SeedableRng;
use rand::rngs::ChaCha8Rng;

use crate::backend::admin::AdminClient;
use crate::backend::lab::replies::Replies;
use crate::backend::proxy::Proxy;
use crate::backend::{Backend, BackendError, Unsupported};
use crate::fault::effect::Effect;
use crate::fault::grudge::ShapeError;
use crate::fault::link::LinkMatrix;
use crate::fault::node::{NodeId, NodeState};
use crate::fault::probe::Probe;
use crate::fault::record::{FaultId, InForce, Record, Status};
use crate::fault::{Ability, ClockFault, DiskFault, Exclusions, FaultKind};
use crate::injector::journal::{Entry, Instances, Journal, JournalError};

/// The state of a process that the nemesis killed.
const KILLED: NodeState = NodeState::Dead {
    asked: true,
    status: None,
};
/// Timeout for finding the leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(1);
/// Delay before a failed undo or enforcement is retried.
const AGAIN: Duration = Duration::from_secs(2);
/// See [`Nemesis::set_member_timeout`].
const MEMBER_TIMEOUT: Duration = Duration::from_secs(20);
/// How long after a disk fault ends a node's exit is still attributed to it.
const LAST_WORDS: Duration = Duration::from_secs(2);

/// Why a fault could not be applied or undone.
#[derive(Debug, thiserror::Error)]
pub enum NemesisError {
    /// The fault names unknown nodes, does not fit the cluster, or needs a leader and none is known.
    #[error(transparent)]
    Shape(#[from] ShapeError),
    /// The cluster does not support this kind of fault.
    #[error("{ability} faults are not supported on this cluster: {why}")]
    Unsupported {
        /// The missing ability.
        ability: Ability,
        /// The reason, and how to fix it.
        why: Unsupported,
    },
    /// The user has excluded the fault, under this name.
    #[error("`{0}` is excluded by [scope] or --except")]
    Excluded(String),
    /// The backend failed. Anything already applied was undone, if possible.
    #[error(transparent)]
    Backend(#[from] BackendError),
    /// The journal cannot be used; nothing was applied.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// The membership could not be restored. The fault stays active.
    #[error("could not restore the membership of {node}: {why}; fix the cluster, then run: nemesis heal")]
    Membership {
        /// The node whose membership changed.
        node: NodeId,
        /// The cluster's error.
        why: String,
    },
    /// A plan has steps that cannot run here, each described by one line.
    #[error("the plan was not started: {} of its steps cannot run on this cluster:{}", .0.len(), .0.concat())]
    Plan(Vec<String>),
    /// No active fault has this ID.
    #[error("fault {0} is not active; `nemesis status` lists the active faults")]
    NotInForce(FaultId),
}

type Observer = Box<dyn FnMut(&Record) + Send>;

/// Applies faults to one cluster and undoes them.
///
/// The desired state is one full link matrix and a state for each node: the sum of the active faults. Applying or
/// undoing a fault changes the sum, and the cluster is then reconciled with it. So faults may overlap, and may be
/// undone in any order.
///
/// Invariants:
/// - a fault is in the journal's file before any of it is applied;
/// - it leaves the journal only after it has been undone, or its containers are gone;
/// - every application and every undo is verified by probes.
pub struct Nemesis {
    backend: Box<dyn Backend>,
    admin: Option<Arc<AdminClient>>,
    journal: Journal,
    seed: u64,
    /// The RNG stream of the next fault. Each fault has its own, so that its draws do not affect later faults.
    choices: u64,
    active: Vec<Active>,
    /// The link matrix that was last applied, or `None` if the links' state is unknown.
    laid: Option<LinkMatrix>,
    /// Nodes that the nemesis keeps killed or paused.
    held: BTreeMap<NodeId, NodeState>,
    /// Power failures that were already injected, by fault and node.
    cut_off: BTreeSet<(FaultId, NodeId)>,
    disks: BTreeMap<NodeId, DiskState>,
    clocks: BTreeMap<NodeId, ClockFault>,
    /// When each node's disk fault ended. An entry is removed once the node has survived for [`LAST_WORDS`], or was
    /// restarted.
    repaired_disks: BTreeMap<NodeId, Instant>,
    /// When a fault was last seen to be active.
    last_faulty: Option<Instant>,
    /// Nodes whose most recent disk fault held their fsyncs. Only faults that may make a node exit count.
    stalled: BTreeSet<NodeId>,
    /// Nodes whose files were permanently damaged.
    damaged: BTreeSet<NodeId>,
    crashed: BTreeMap<NodeId, NodeState>,
    /// Nodes whose allowed exit was already reported.
    ended: BTreeSet<NodeId>,
    /// Replaced nodes that have not rejoined the cluster yet. Their fault stays active until they do.
    outside: BTreeSet<NodeId>,
    /// Nodes whose last membership change was not confirmed, so that they may still be members.
    unconfirmed: BTreeSet<NodeId>,
    member_timeout: Duration,
    /// When to retry a failed enforcement.
    again: Option<Instant>,
    observers: Vec<Observer>,
    loss_observers: Vec<losses::LossObserver>,
    actions: BTreeMap<String, action::Action>,
    has_panicked: exits::PanicDetector,
    watch_shutdown: exits::ShutdownWatcher,
    /// The proxies through which clients reach the nodes.
    proxies: BTreeMap<NodeId, Proxy>,
    /// The switch's filter for replies between nodes, if the cluster has one.
    replies: Option<Arc<Replies>>,
    pause_clients: Option<clients::Pauser>,
    dependencies: dependencies::Dependencies,
    supervisor: supervisor::Supervisor,
    /// How a member returns, if the system file says so.
    rejoin: Option<membership::Rejoin>,
    /// Whether a node stops itself on purpose when a file call hangs.
    exits_on_stall: bool,
    exclusions: Exclusions,
    /// Whether its cluster is being taken down.
    over: Arc<AtomicBool>,
}

/// What the active faults make one node's disk do.
#[derive(Clone, Default, PartialEq)]
struct DiskState {
    faults: Vec<DiskFault>,
    holds_fsyncs: bool,
}

impl DiskState {
    fn add(&mut self, kind: &FaultKind) {
        match kind {
            FaultKind::HoldFsync { .. } => self.holds_fsyncs = true,
            // A bit flip happens once and is momentary, so it is not part of the desired state.
            FaultKind::Disk { disk, .. } if !kind.is_momentary() => self.faults.push(*disk),
            _ => {}
        }
    }

    fn may_end_its_node(&self) -> bool {
        self.holds_fsyncs || self.faults.iter().any(DiskFault::may_end_its_node)
    }
}

/// An active fault.
struct Active {
    kind: FaultKind,
    entry: Entry,
    /// The instances that it was applied to and that still exist; empty where the backend has none.
    instances: Instances,
    /// Whether its undo has begun but not succeeded. It is no longer part of the desired state.
    withdrawn: bool,
    /// When it became active; `None` during injection. The on/off cycle of a flap or a crash loop starts only after
    /// verification, because a slow machine could otherwise miss the first on phase.
    since: Option<Instant>,
    until: Option<Instant>,
    /// Restarts still to come, soonest first.
    restarts: Vec<(Instant, NodeId)>,
    /// Probes made after it was applied, such as those of later restarts.
    later: Vec<Probe>,
    hold: Option<holds::ArmedHold>,
}

impl Active {
    /// A fault of the journal that has not taken effect yet, and has no end.
    fn new(kind: FaultKind, entry: Entry, instances: Instances) -> Active {
        Active {
            kind,
            entry,
            instances,
            withdrawn: false,
            since: None,
            until: None,
            restarts: Vec::new(),
            later: Vec::new(),
            hold: None,
        }
    }
    fn elapsed(&self) -> Duration {
        self.since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Takes a node out of the fault. A membership change stays: it is stored by the other members.
    fn release(&mut self, node: &NodeId) {
        let effect = &mut self.entry.effect;
        effect.links.retain(|link| link.from != *node && link.to != *node);
        effect.processes.remove(node);
        effect.disks.remove(node);
        effect.damaged.remove(node);
        effect.clocks.remove(node);
        self.restarts.retain(|(_, restarted)| restarted != node);
    }

    fn is_spent(&self) -> bool {
        let nothing = Effect {
            rhythm: self.entry.effect.rhythm,
            ..Effect::default()
        };
        self.entry.effect == nothing && !self.lacks_effect()
    }

    /// Whether this fault is a hold or a fault of the clients' connections. Their [`Effect`] is empty even while they
    /// are active.
    fn lacks_effect(&self) -> bool {
        matches!(self.kind, FaultKind::Clients { .. } | FaultKind::Hold { .. })
    }
}

impl Nemesis {
    /// A number that grows with each fault, or `None` while a fault is active.
    pub fn faults_if_calm(&self) -> Option<u64> {
        self.active.is_empty().then(|| self.journal.next())
    }

    /// Creates a nemesis for the cluster behind `backend`, with its journal at `journal`. Faults that a crashed
    /// process left there stay active until undone: see [`Nemesis::heal`]. `seed` determines every random choice.
    ///
    /// # Errors
    /// If another nemesis holds the journal, or it is damaged or not writable.
    pub fn new(backend: Box<dyn Backend>, journal: &Path, seed: u64) -> Result<Nemesis, NemesisError> {
        let (mut journal, found) = Journal::open(journal)?;
        // A sync can take longer than an election, and would make the fault that waits for it late.
        journal.needs_sync = backend.name() != "lab";
        let choices = journal.next();
        let mut nemesis = Nemesis {
            backend,
            admin: None,
            journal,
            seed,
            choices,
            active: Vec::new(),
            laid: None,
            held: BTreeMap::new(),
            cut_off: BTreeSet::new(),
            disks: BTreeMap::new(),
            clocks: BTreeMap::new(),
            repaired_disks: BTreeMap::new(),
            last_faulty: None,
            stalled: BTreeSet::new(),
            damaged: BTreeSet::new(),
            crashed: BTreeMap::new(),
            ended: BTreeSet::new(),
            outside: BTreeSet::new(),
            unconfirmed: BTreeSet::new(),
            member_timeout: MEMBER_TIMEOUT,
            again: None,
            observers: Vec::new(),
            loss_observers: Vec::new(),
            actions: BTreeMap::new(),
            has_panicked: Box::new(|_, _| false),
            watch_shutdown: Box::new(|_| Box::new(|| exits::ShutdownLog::Quiet)),
            proxies: BTreeMap::new(),
            replies: None,
            pause_clients: None,
            dependencies: dependencies::Dependencies::default(),
            supervisor: supervisor::Supervisor::default(),
            rejoin: None,
            exits_on_stall: false,
            exclusions: Exclusions::default(),
            over: Arc::default(),
        };
        for begun in found {
            nemesis.adopt(begun);
        }
        nemesis.notice_removals()?;
        nemesis.release_running_nodes()?;
        Ok(nemesis)
    }

    /// Sets the client for leader queries and membership changes.
    pub fn set_admin(&mut self, admin: AdminClient) {
        self.admin = Some(Arc::new(admin));
    }

    /// Sets the timeout for a membership request, and for the member list to show the change. The default is 20 s,
    /// because a new member first copies all data.
    pub fn set_member_timeout(&mut self, timeout: Duration) {
        self.member_timeout = timeout;
    }

    /// Calls `observer` with every [`Record`], whether a schedule, the control socket or a timer caused it. Nodes
    /// that crashed earlier and are still dead are reported immediately. The observer runs with the nemesis locked
    /// and must not call back into it.
    pub fn observe(&mut self, mut observer: impl FnMut(&Record) + Send + 'static) {
        for (node, state) in &self.crashed {
            let node = node.clone();
            let status = state.end_status();
            observer(&Record::Crashed { node, status });
        }
        self.observers.push(Box::new(observer));
    }

    /// Seeds the next fault's random choices with its position in a schedule. A replay then targets the same nodes,
    /// whatever happened to earlier faults.
    pub fn set_turn(&mut self, turn: u64) {
        self.choices = turn;
    }

    /// The shutdown flag. Setting it aborts any current wait and stops reports to observers.
    pub(crate) fn over(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.over)
    }

    /// Whether to keep waiting: `deadline` has not passed, and the cluster is not being taken down.
    fn may_wait(&self, deadline: Instant) -> bool {
        Instant::now() < deadline && !self.over.load(Ordering::Acquire)
    }

    /// The nodes of the cluster.
    pub fn nodes(&self) -> &[NodeId] {
        self.backend.nodes()
    }

    /// The active faults that have not been withdrawn.
    fn desired(&self) -> impl Iterator<Item = &Active> {
        self.active.iter().filter(|active| !active.withdrawn)
    }

    fn rng(&self) -> ChaCha8Rng {
        let mut rng = ChaCha8Rng::seed_from_u64(self.seed);
        rng.set_stream(self.choices);
        rng
    }

    /// The active faults.
    pub fn in_force(&self) -> Vec<InForce> {
        let now = Instant::now();
        self.active
            .iter()
            .map(|active| InForce {
                id: active.entry.id,
                fault: active.entry.fault.clone(),
                description: active.entry.sentence.clone(),
                since_ms: millis(active.elapsed()),
                left_ms: active
                    .until
                    .map(|until| millis(until.saturating_duration_since(now))),
            })
            .collect()
    }

    /// Probes every process and every link, and finds the leader.
    pub fn status(&mut self) -> Result<Status, NemesisError> {
        self.notice_removals()?;
        let nodes = self.backend.nodes().to_vec();
        let states = nodes
            .iter()
            .map(|node| Ok((node.clone(), self.backend.state(node)?)))
            .collect::<Result<Vec<_>, NemesisError>>()?;
        let links = self.desired_links();
        let reach = self.backend.probe_links(&links, &all_pairs(&links))?;
        // Followers keep reporting a dead leader until they have elected another.
        let is_alive = |leader: &NodeId| {
            states
                .iter()
                .any(|(node, state)| node == leader && state.is_alive())
        };
        Ok(Status {
            backend: self.backend.name().to_owned(),
            leader: self.leader().filter(is_alive),
            nodes: states,
            links,
            reach,
            faults: self.in_force(),
        })
    }

    fn trouble(&mut self, message: String) {
        tracing::warn!("{message}");
        self.notify(&Record::Trouble { message });
    }

    fn notify(&mut self, record: &Record) {
        if self.over.load(Ordering::Acquire) {
            return;
        }
        for observer in &mut self.observers {
            observer(record);
        }
    }

    /// The current effect of an active fault.
    fn effect_of(&self, id: FaultId) -> Effect {
        let effect = self.find(id).map(|active| active.entry.effect.clone());
        effect.unwrap_or_default()
    }

    fn find(&self, id: FaultId) -> Option<&Active> {
        self.active.iter().find(|active| active.entry.id == id)
    }

    fn find_mut(&mut self, id: FaultId) -> Option<&mut Active> {
        self.active.iter_mut().find(|active| active.entry.id == id)
    }

    /// The IDs of the active faults that match `wanted`, oldest first.
    fn ids(&self, wanted: impl Fn(&Active) -> bool) -> Vec<FaultId> {
        let wanted = self.active.iter().filter(|active| wanted(active));
        wanted.map(|active| active.entry.id).collect()
    }
}

fn all_pairs(links: &LinkMatrix) -> Vec<(NodeId, NodeId)> {
    let pairs = links.pairs();
    pairs.map(|(from, to, _)| (from.clone(), to.clone())).collect()
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Milliseconds since the Unix epoch, for deadlines that must outlive this process.
fn since_1970_ms() -> u64 {
    std::time::SystemTime::now()
        .duration_since(std::time::UNIX_EPOCH)
        .map_or(0, millis)
}
