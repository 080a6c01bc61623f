//! The fault injector, [`Nemesis`]: journals, applies, verifies and undoes faults.

mod action;
mod clients;
mod dependencies;
mod election;
pub(crate) mod journal;
mod losses;
mod membership;
mod released;
pub(crate) mod ticker;
mod versions;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rand::SeedableRng;
use rand::rngs::ChaCha8Rng;

use crate::backend::admin::AdminClient;
use crate::backend::proxy::Proxy;
use crate::backend::{Backend, BackendError, DiskTrap, OnDiskCall, Unsupported};
use crate::fault::effect::{Effect, ProcessChange};
use crate::fault::grudge::ShapeError;
use crate::fault::link::LinkMatrix;
use crate::fault::node::{EndStatus, NodeId, NodeState};
use crate::fault::probe::Probe;
use crate::fault::record::{Applied, FaultId, Healed, InForce, Record, Status, Undone};
use crate::fault::target::Target;
use crate::fault::{Ability, ClockFault, DiskFault, FaultKind, FaultSpec, MembershipChange, Trigger};
use crate::injector::journal::{Begun, Entry, Instances, Journal, JournalError};
use crate::plan::FaultPlan;

/// The state of a process that the nemesis killed.
const KILLED: NodeState = NodeState::Dead {
    asked: true,
    status: None,
};
/// Timeout for finding the leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(1);
/// Delay before a failed undo or enforcement is retried.
const AGAIN: Duration = Duration::from_secs(2);
/// See [`Nemesis::set_member_patience`].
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
/// - a fault is in the journal, on disk, before any of it is applied;
/// - it leaves the journal only after it has been undone, or its containers are gone;
/// - every application and every undo is verified by probes.
pub struct Nemesis {
    backend: Box<dyn Backend>,
    admin: Option<AdminClient>,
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
    /// Nodes whose most recent disk fault held their fsyncs. Only faults that may make a node exit count.
    stalled: BTreeSet<NodeId>,
    /// Nodes whose files were permanently damaged.
    damaged: BTreeSet<NodeId>,
    crashed: BTreeMap<NodeId, NodeState>,
    /// Nodes whose allowed exit was already reported.
    ended: BTreeSet<NodeId>,
    /// Replaced nodes that have not rejoined the cluster yet. Their fault stays active until they do.
    outside: BTreeSet<NodeId>,
    member_timeout: Duration,
    /// When to retry a failed enforcement.
    again: Option<Instant>,
    observers: Vec<Observer>,
    loss_observers: Vec<losses::LossObserver>,
    actions: BTreeMap<String, action::Action>,
    /// The proxies through which clients reach the nodes.
    proxies: BTreeMap<NodeId, Proxy>,
    dependencies: dependencies::Dependencies,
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
}

impl Active {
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
        self.entry.effect == nothing && !self.is_of_clients()
    }

    /// Whether it is a fault of the clients' connections, which has no [`Effect`].
    fn is_of_clients(&self) -> bool {
        matches!(self.kind, FaultKind::Clients { .. })
    }
}

impl Nemesis {
    /// Creates a nemesis for the cluster behind `backend`, with its journal at `journal`. Faults that a crashed
    /// process left there stay active until undone: see [`Nemesis::heal`]. `seed` determines every random choice.
    ///
    /// # Errors
    /// If another nemesis holds the journal, or it is damaged or not writable.
    pub fn new(backend: Box<dyn Backend>, journal: &Path, seed: u64) -> Result<Nemesis, NemesisError> {
        let (journal, found) = Journal::open_with_instances(journal)?;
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
            stalled: BTreeSet::new(),
            damaged: BTreeSet::new(),
            crashed: BTreeMap::new(),
            ended: BTreeSet::new(),
            outside: BTreeSet::new(),
            member_timeout: MEMBER_TIMEOUT,
            again: None,
            observers: Vec::new(),
            loss_observers: Vec::new(),
            actions: BTreeMap::new(),
            proxies: BTreeMap::new(),
            dependencies: dependencies::Dependencies::default(),
            over: Arc::default(),
        };
        for begun in found {
            nemesis.adopt(begun);
        }
        nemesis.notice_removals()?;
        nemesis.release_running_nodes()?;
        Ok(nemesis)
    }

    /// Removes running nodes from inherited kill faults, so that a status check or a heal does not kill them. The
    /// host may have rebooted, a user may have started them, or the fault may never have been applied.
    fn release_running_nodes(&mut self) -> Result<(), NemesisError> {
        let held_dead = self.held.iter().filter(|(_, held)| !held.is_alive());
        let held_dead: Vec<NodeId> = held_dead.map(|(node, _)| node.clone()).collect();
        // A node whose state cannot be read stays in its fault.
        let lives = |node: &NodeId| self.backend.state(node).is_ok_and(NodeState::is_alive);
        let alive: Vec<NodeId> = held_dead.into_iter().filter(lives).collect();
        if !alive.is_empty() {
            self.release(&alive, |change| !matches!(change, ProcessChange::Pause))?;
            self.held.retain(|node, _| !alive.contains(node));
        }
        Ok(())
    }

    /// Takes over a fault of an earlier nemesis, so that it can be undone. Its expiry time is kept.
    fn adopt(&mut self, Begun { entry, mut instances }: Begun) {
        // Older journals record no instances, so assume the current ones.
        if instances.is_empty() {
            instances = self.backend.instances();
        }
        for node in entry.effect.processes.keys() {
            // A restart requires no state, but an interrupted one may have left its node dead. So treat
            // the node as killed.
            let state = entry.effect.wants(node, Duration::ZERO).unwrap_or(KILLED);
            // A kill takes precedence over a pause.
            if self.held.get(node).is_none_or(|held| held.is_alive()) {
                self.held.insert(node.clone(), state);
            }
        }
        let kind = FaultSpec::from(&entry.fault).kind;
        for node in entry.effect.disks.keys() {
            self.disks.entry(node.clone()).or_default().add(&kind);
        }
        self.damaged.extend(entry.effect.damaged.keys().cloned());
        self.clocks.extend(entry.effect.clocks.clone());
        let until = entry.until_ms.map(|until_ms| {
            let left = until_ms.saturating_sub(since_1970_ms());
            Instant::now() + Duration::from_millis(left)
        });
        self.active.push(Active {
            kind,
            entry,
            instances,
            withdrawn: false,
            since: Some(Instant::now()),
            until,
            restarts: Vec::new(),
            later: Vec::new(),
        });
    }

    /// Sets the client for leader queries and membership changes.
    pub fn set_asker(&mut self, admin: AdminClient) {
        self.admin = Some(admin);
    }

    /// Sets the timeout for a membership request, and for the member list to show the change. The default is 20 s,
    /// because a new member first copies all data.
    pub fn set_member_patience(&mut self, timeout: Duration) {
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

    /// The backend's name: `lab`, `docker`.
    pub fn backend_name(&self) -> &'static str {
        self.backend.name()
    }

    /// Whether faults that need `ability` can be applied here.
    ///
    /// # Errors
    /// The reason why they cannot.
    pub fn can(&self, ability: Ability) -> Result<(), Unsupported> {
        if ability != Ability::Membership {
            return self.backend.can(ability);
        }
        let changes = [
            MembershipChange::Add,
            MembershipChange::Remove,
            MembershipChange::Transfer,
        ];
        let [add, remove, transfer] = changes.map(|change| self.can_change_member(change));
        add.or_else(|why| remove.or(transfer).map_err(|_| why))
    }

    /// Whether this fault can be applied here.
    fn supports(&self, fault: &FaultSpec) -> Result<(), Unsupported> {
        match &fault.kind {
            _ if fault.trigger.is_some() => Err(Unsupported::new(
                "the nemesis alone does not wait for events",
                "run the plan with `workloads run --plan`",
            )),
            FaultKind::Action { name, .. } => self.can_act(name),
            FaultKind::Damage { files: Some(_), .. } if !self.backend.selects_files() => {
                Err(Unsupported::new(
                    format!(
                        "the {} backend cannot select files by a pattern",
                        self.backend.name()
                    ),
                    "remove `files`, or run the cluster in the lab",
                ))
            }
            FaultKind::Membership { change, .. } => self.can_change_member(*change),
            FaultKind::Clients { .. } => self.can_reach_clients(),
            FaultKind::Stop { .. } => self.can_stop(1),
            FaultKind::Upgrade { .. } | FaultKind::Downgrade { .. } => self.can_stop(2),
            kind => self.can(kind.needs()),
        }
    }

    /// Checks that every step of a plan is supported here and would have an effect.
    ///
    /// # Errors
    /// Every step that cannot run. Nothing is applied.
    pub fn check_plan(&self, plan: &FaultPlan) -> Result<(), NemesisError> {
        let mut wrong: Vec<String> = Vec::new();
        for (number, step) in (1..).zip(&plan.steps) {
            // Any node can stand in for the leader when validating a step.
            let leader = self.backend.nodes().first();
            let why = match self.supports(&step.fault) {
                Err(why) => why.to_string(),
                Ok(()) => {
                    match Effect::resolve(
                        &step.fault.kind,
                        &self.nodes_for(&step.fault.kind),
                        leader,
                        &mut self.rng(),
                    ) {
                        Err(error) => error.to_string(),
                        Ok(_) => continue,
                    }
                }
            };
            wrong.push(format!("\n  step {number}, {}: {why}", step.fault));
        }
        if wrong.is_empty() {
            return Ok(());
        }
        Err(NemesisError::Plan(wrong))
    }

    /// The current leader, if the cluster reports one.
    pub fn leader(&self) -> Option<NodeId> {
        self.admin.as_ref()?.leader(LEADER_TIMEOUT)
    }

    /// The nodes that `target` selects now.
    ///
    /// # Errors
    /// If it names unknown nodes, or needs a leader and none is known.
    pub fn select(&self, target: &Target) -> Result<Vec<NodeId>, NemesisError> {
        let leader = target.needs_leader().then(|| self.leader()).flatten();
        let nodes = match target {
            Target::Named(_) => self.backend.nodes().to_vec(),
            _ => self.members(),
        };
        Ok(target.resolve(&nodes, leader.as_ref(), &mut self.rng())?)
    }

    /// See [`Backend::trap_disk_call`]. A trap is not a fault, and is not journalled.
    ///
    /// # Errors
    /// If the node has no simulated disk.
    pub fn trap_disk_call(
        &mut self,
        node: &NodeId,
        trigger: &Trigger,
        on_call: OnDiskCall,
    ) -> Result<DiskTrap, NemesisError> {
        Ok(self.backend.trap_disk_call(node, trigger, on_call)?)
    }

    /// What `fault` would do if it were applied now.
    fn resolve(&self, fault: &FaultSpec) -> Result<(Effect, String), NemesisError> {
        self.effect_for(&self.narrow(fault)?)
    }

    /// Checks that `fault` is supported. For kinds that only some nodes qualify for (upgrades, downgrades and client
    /// faults), also resolves the target among those nodes.
    fn narrow(&self, fault: &FaultSpec) -> Result<FaultKind, NemesisError> {
        let ability = fault.kind.needs();
        self.supports(fault)
            .map_err(|why| NemesisError::Unsupported { ability, why })?;
        let mut kind = fault.kind.clone();
        match &mut kind {
            FaultKind::Upgrade { target } | FaultKind::Downgrade { target } => {
                *target = Target::Named(self.select_movable(&fault.kind, target)?);
            }
            FaultKind::Clients { target, .. } => {
                let proxied: Vec<NodeId> = self.proxies.keys().cloned().collect();
                let leader = target.needs_leader().then(|| self.leader()).flatten();
                *target = Target::Named(target.resolve(&proxied, leader.as_ref(), &mut self.rng())?);
            }
            _ => {}
        }
        Ok(kind)
    }

    fn effect_for(&self, kind: &FaultKind) -> Result<(Effect, String), NemesisError> {
        let leader = kind.needs_leader().then(|| self.leader()).flatten();
        Ok(Effect::resolve(
            kind,
            &self.nodes_for(kind),
            leader.as_ref(),
            &mut self.rng(),
        )?)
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
    ///
    /// # Errors
    /// If the cluster cannot be probed.
    pub fn status(&mut self) -> Result<Status, NemesisError> {
        self.notice_removals()?;
        let nodes = self.backend.nodes().to_vec();
        let states = nodes
            .iter()
            .map(|node| Ok((node.clone(), self.backend.state(node)?)))
            .collect::<Result<Vec<_>, NemesisError>>()?;
        let links = self.desired_links();
        let reach = self.backend.probe_links(&links, &all_pairs(&links))?;
        Ok(Status {
            backend: self.backend.name().to_owned(),
            leader: self.leader(),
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

    // ---- Applying faults ----

    /// Applies `fault` and verifies that it took effect. It stays until it is undone, which [`Nemesis::tick`] does after
    /// `lasting`.
    ///
    /// # Errors
    /// A [`NemesisError`]; the fault is then not active.
    pub fn inject(&mut self, fault: &FaultSpec, lasting: Option<Duration>) -> Result<Applied, NemesisError> {
        let instances = self.notice_removals()?;
        // Detect crashes first, so that they are not mistaken for kills by this fault.
        self.notice_crashes();
        if let (FaultKind::Action { name, target }, None) = (&fault.kind, &fault.trigger) {
            self.dependencies.note_action();
            return self.act(fault, name, target);
        }
        self.require_running(&fault.kind)?;
        let kind = self.narrow(fault)?;
        let (effect, description) = self.effect_for(&kind)?;
        self.choices += 1;
        let until = lasting.map(|lasting| Instant::now() + lasting);
        let until_ms = lasting.map(|lasting| since_1970_ms().saturating_add(millis(lasting)));
        let entry =
            self.journal
                .begin_on(instances.clone(), &fault.into(), &effect, &description, until_ms)?;
        let id = entry.id;
        // Snapshot the nodes and links, to decide later whether the fault could have any effect.
        let (mut states, links) = (BTreeMap::new(), self.desired_links());
        for node in self.backend.nodes().to_vec() {
            if let Ok(state) = self.backend.state(&node) {
                states.insert(node, state);
            }
        }
        let begun = Instant::now();
        self.active.push(Active {
            kind: kind.clone(),
            entry,
            instances,
            withdrawn: false,
            since: None,
            until,
            restarts: Vec::new(),
            later: Vec::new(),
        });
        let seen = self.apply_effect(id, &kind, &effect).and_then(|mut seen| {
            let mut effect = self.effect_of(id);
            effect.processes.retain(|_, change| !is_to_come(change));
            seen.extend(self.look(&effect)?);
            Ok(seen)
        });
        if let Some(active) = self.find_mut(id) {
            active.since = Some(Instant::now());
        }
        let seen = match seen {
            Ok(seen) => seen,
            Err(error) => {
                // Roll back a partly applied fault. If that fails, it stays active and in the journal, for
                // `heal` to retry.
                if let Err(also) = self.withdraw(id) {
                    tracing::warn!(%id, %also, "could not undo a partly applied fault");
                }
                return Err(error);
            }
        };
        let needs_process = !matches!(kind, FaultKind::Clients { .. } | FaultKind::Wipe { .. });
        let idle = needs_process && !effect.can_touch(&states, &links);
        let bit = !idle && !seen.is_empty() && seen.iter().all(Probe::as_wanted);
        let (effect, description) = self.find(id).map_or((effect, description), |active| {
            (active.entry.effect.clone(), active.entry.sentence.clone())
        });
        let is_done = self
            .active
            .iter()
            .all(|a| a.entry.id != id || a.restarts.is_empty());
        let over = fault.kind.is_momentary() && is_done && (bit || !fault.kind.is_replacement());
        if over {
            self.forget(id)?;
        }
        let applied = Applied {
            id,
            fault: fault.into(),
            description,
            effect,
            seen,
            bit,
            idle,
            over,
            took_ms: millis(begun.elapsed()),
        };
        self.notify(&Record::Applied(applied.clone()));
        Ok(applied)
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

    /// Performs the fault's one-time actions, then enforces the desired state.
    fn apply_effect(
        &mut self,
        id: FaultId,
        fault: &FaultKind,
        effect: &Effect,
    ) -> Result<Vec<Probe>, NemesisError> {
        let mut seen = Vec::new();
        let now = Instant::now();
        for (node, change) in &effect.processes {
            match change {
                ProcessChange::Restart { after } if is_to_come(change) => {
                    let active = self.find_mut(id).expect("the fault was just added");
                    active.restarts.push((now + after.0, node.clone()));
                }
                ProcessChange::Restart { .. } => seen.extend(self.restart(node)?),
                _ => {}
            }
        }
        if let Some(active) = self.find_mut(id) {
            active.restarts.sort();
        }
        for (node, change) in &effect.members {
            seen.push(self.change_member(node, *change)?);
        }
        for (node, fault) in &effect.disks {
            if let DiskFault::BitFlip { .. } = fault {
                self.damaged.insert(node.clone());
                seen.push(self.backend.set_disk(node, &[*fault])?);
            }
        }
        match fault {
            FaultKind::Stop { .. } | FaultKind::Upgrade { .. } | FaultKind::Downgrade { .. } => {
                for node in effect.processes.keys() {
                    seen.push(self.stop_node(fault, node)?);
                }
            }
            FaultKind::Clients {
                target: Target::Named(nodes),
                ..
            } if !nodes.is_empty() => {
                seen.push(self.await_affected_request(nodes));
            }
            _ => {}
        }
        let old_term = (*fault == FaultKind::KillElection).then(|| self.newest_term());
        seen.extend(self.enforce()?);
        for (node, damage) in &effect.damaged {
            let seed = self.seed ^ id.0.rotate_left(32);
            self.damaged.insert(node.clone());
            seen.push(match fault {
                FaultKind::Damage {
                    files: Some(files), ..
                } => self.backend.damage_files(node, *damage, files, seed)?,
                _ => self.backend.damage(node, *damage, seed)?,
            });
        }
        for node in effect
            .processes
            .keys()
            .filter(|_| matches!(fault, FaultKind::Wipe { .. }))
        {
            self.damaged.insert(node.clone());
            self.backend.wipe(node)?;
            seen.push(Probe::trial(node, "its data was deleted", true));
        }
        if let Some(term) = old_term {
            seen.push(self.kill_candidate(id, term)?);
        }
        Ok(seen)
    }

    fn restart(&mut self, node: &NodeId) -> Result<Vec<Probe>, NemesisError> {
        self.notice_crashes();
        let released = self.release(std::slice::from_ref(node), |_| true)?;
        let mut seen = Vec::new();
        let state = self.backend.state(node)?;
        // The node may have crashed since the last check, unless the nemesis is keeping it dead.
        if self.held.get(node).is_none_or(|held| held.is_alive()) {
            self.notice_death(node, state);
        }
        if state.is_alive() {
            // Mark it as killed first, so that it is started again even if a later step fails.
            self.held.insert(node.clone(), KILLED);
            self.backend.kill(node)?;
            let dead = self.backend.state(node)?;
            let as_wanted = !dead.is_alive();
            seen.push(Probe::Process {
                node: node.clone(),
                seen: dead,
                as_wanted,
            });
        }
        self.backend.start(node)?;
        self.started(node);
        self.notify_released(released, std::slice::from_ref(node))?;
        Ok(seen)
    }

    /// Reports as undone the faults that ended because all their nodes were released.
    fn notify_released(&mut self, released: Vec<Entry>, nodes: &[NodeId]) -> Result<(), NemesisError> {
        for entry in released {
            let seen = nodes.iter().map(|node| self.look_at_process(node));
            let seen: Vec<Probe> = seen.collect::<Result<_, _>>()?;
            self.notify(&Record::Undone(Undone {
                id: entry.id,
                fault: entry.fault,
                description: entry.sentence,
                healed: seen.iter().all(Probe::as_wanted),
                seen,
            }));
        }
        Ok(())
    }

    /// Removes `nodes` from the active process faults that `which` selects, and journals what remains. Returns the
    /// faults that became empty. Does not enforce the new state.
    fn release(
        &mut self,
        nodes: &[NodeId],
        which: impl Fn(&ProcessChange) -> bool,
    ) -> Result<Vec<Entry>, NemesisError> {
        let held = |change: &ProcessChange| !matches!(change, ProcessChange::Restart { .. }) && which(change);
        for active in &mut self.active {
            let before = active.entry.effect.processes.len();
            active
                .entry
                .effect
                .processes
                .retain(|node, change| !(nodes.contains(node) && held(change)));
            if active.entry.effect.processes.len() < before {
                self.journal.amend(active.entry.id, &active.entry.effect)?;
            }
        }
        let spent: Vec<Entry> = self
            .active
            .iter()
            .filter(|active| active.entry.effect == Effect::default() && !active.is_of_clients())
            .map(|active| active.entry.clone())
            .collect();
        for entry in &spent {
            self.forget(entry.id)?;
        }
        Ok(spent)
    }

    /// Resumes the paused nodes in `target`, whatever paused them, and returns their probes.
    ///
    /// # Errors
    /// If the target cannot be resolved, or a process cannot be resumed.
    pub fn resume(&mut self, target: &Target) -> Result<Vec<Probe>, NemesisError> {
        let nodes = self.select(target)?;
        self.choices += 1;
        let released = self.release(&nodes, |change| matches!(change, ProcessChange::Pause))?;
        self.enforce()?;
        for node in &nodes {
            if self.desired_state(node).is_none() && self.backend.state(node)? == NodeState::Paused {
                self.backend.resume(node)?;
            }
        }
        self.notify_released(released, &nodes)?;
        nodes.iter().map(|node| self.look_at_process(node)).collect()
    }

    // ---- Undoing faults ----

    /// Undoes one fault and verifies the result.
    ///
    /// # Errors
    /// If it is not active, or cannot be fully undone. In the latter case it is no longer enforced, and the undo is
    /// retried later.
    pub fn undo(&mut self, id: FaultId) -> Result<Undone, NemesisError> {
        // Detect exits while the fault that may explain them is still active.
        self.notice_crashes();
        let active = self.find(id).ok_or(NemesisError::NotInForce(id))?;
        let (entry, mut seen) = (active.entry.clone(), active.later.clone());
        // Report the skipped restarts, because the fault's description lists every node.
        let skipped = "not restarted: the rolling restart ended before its turn";
        for (_, node) in &active.restarts {
            seen.push(Probe::trial(node, skipped, true));
        }
        let undone = self.take_back(id).and_then(|mut seen| {
            seen.extend(self.look(&entry.effect)?);
            Ok(seen)
        });
        seen.extend(self.settle(id, undone)?);
        let healed = seen.iter().all(Probe::as_wanted);
        let undone = Undone {
            id,
            fault: entry.fault,
            description: entry.sentence,
            seen,
            healed,
        };
        self.notify(&Record::Undone(undone.clone()));
        Ok(undone)
    }

    /// Undoes a fault without notifying observers.
    fn withdraw(&mut self, id: FaultId) -> Result<Vec<Probe>, NemesisError> {
        let undone = self.take_back(id);
        self.settle(id, undone)
    }

    /// Removes a fault from the desired state, and enforces the rest.
    fn take_back(&mut self, id: FaultId) -> Result<Vec<Probe>, NemesisError> {
        let Some(at) = self.active.iter().position(|active| active.entry.id == id) else {
            return Ok(Vec::new());
        };
        self.active[at].withdrawn = true;
        self.active[at].restarts.clear();
        let effect = self.active[at].entry.effect.clone();
        self.dependencies.note_undo(&effect);
        // Enforce first, because a node must be running to rejoin. If the links' state is unknown, as after a crash,
        // this reapplies all of them.
        let mut seen = self.enforce()?;
        seen.extend(self.change_members_back(&effect)?);
        // Enforce again: a node that was started so that it could rejoin may have to be dead under another fault.
        if !effect.members.is_empty() {
            seen.extend(self.enforce()?);
        }
        Ok(seen)
    }

    /// Ends a fault in the journal if `undone` succeeded, and otherwise schedules a retry.
    fn settle(
        &mut self,
        id: FaultId,
        undone: Result<Vec<Probe>, NemesisError>,
    ) -> Result<Vec<Probe>, NemesisError> {
        match undone {
            Ok(seen) => {
                self.forget(id)?;
                Ok(seen)
            }
            Err(error) => {
                let stays = self.find_mut(id);
                let again = Some(Instant::now() + AGAIN);
                stays.into_iter().for_each(|active| active.until = again);
                Err(error)
            }
        }
    }

    /// Drops all faults without undoing them, because their cluster is gone. A new one must not inherit them.
    ///
    /// # Errors
    /// If the journal cannot be written.
    pub fn abandon(&mut self) -> Result<(), NemesisError> {
        self.held.clear();
        self.disks.clear();
        self.clocks.clear();
        self.damaged.clear();
        self.ids(|_| true).into_iter().try_for_each(|id| self.forget(id))
    }

    fn forget(&mut self, id: FaultId) -> Result<(), NemesisError> {
        self.journal.end(id)?;
        self.active.retain(|active| active.entry.id != id);
        Ok(())
    }

    /// Undoes every active fault, including those found in the journal, and verifies the whole cluster.
    ///
    /// # Errors
    /// The first error, after every fault has been tried.
    pub fn heal(&mut self) -> Result<Healed, NemesisError> {
        self.notice_removals()?;
        let mut undone = Vec::new();
        let mut failed = None;
        // Newest first, but membership changes last, because they need a healthy cluster.
        let of_members = self.ids(|active| !active.entry.effect.members.is_empty());
        let others = self.ids(|active| active.entry.effect.members.is_empty());
        for id in others.into_iter().rev().chain(of_members.into_iter().rev()) {
            match self.undo(id) {
                Ok(one) => undone.push(one),
                Err(error) => failed = failed.or(Some(error)),
            }
        }
        // Reapply the links even if they are believed to be healthy.
        self.laid = None;
        let enforced = self.enforce();
        if let Some(error) = failed {
            return Err(error);
        }
        enforced?;
        let mut seen = self.probe_all()?;
        for node in self.backend.nodes().to_vec() {
            if self.has_finished(&node) {
                continue;
            }
            // Recover nodes that no fault accounts for: those left paused, perhaps by a nemesis that crashed, and those
            // whose kill completed only after it had timed out.
            if self.desired_state(&node).is_none() {
                match self.backend.state(&node)? {
                    NodeState::Paused => self.backend.resume(&node)?,
                    NodeState::Dead { asked: true, .. } if !self.is_removed(&node) => {
                        self.backend.start(&node)?;
                        self.started(&node);
                    }
                    _ => {}
                }
            }
            seen.push(self.look_at_process(&node)?);
        }
        let healed = seen.iter().all(Probe::as_wanted);
        Ok(Healed { undone, seen, healed })
    }

    fn probe_all(&mut self) -> Result<Vec<Probe>, NemesisError> {
        let wanted = self.desired_links();
        let probes = self.backend.probe_links(&wanted, &all_pairs(&wanted))?;
        Ok(probes.into_iter().map(Probe::Link).collect())
    }

    // ---- Enforcing and verifying the desired state ----

    /// The desired state of the links: the sum of the active faults.
    pub fn desired_links(&self) -> LinkMatrix {
        let mut matrix = LinkMatrix::good(self.backend.nodes());
        for active in self.desired() {
            active.entry.effect.worsen(&mut matrix, active.elapsed());
        }
        matrix
    }

    /// The state that the active faults require of a node's process, or `None` if it should run.
    fn desired_state(&self, node: &NodeId) -> Option<NodeState> {
        let wants: Vec<NodeState> = self
            .desired()
            .filter_map(|active| active.entry.effect.wants(node, active.elapsed()))
            .collect();
        wants
            .iter()
            .find(|state| !state.is_alive())
            .or(wants.first())
            .copied()
    }

    /// Reconciles the cluster with the desired state. A failure on one node does not stop work on the others.
    ///
    /// # Errors
    /// The first error.
    fn enforce(&mut self) -> Result<Vec<Probe>, NemesisError> {
        let (mut seen, mut failed) = (Vec::new(), None);
        self.enforce_clients();
        let links = self.desired_links();
        if self.laid.as_ref() != Some(&links) {
            self.laid = None;
            match self.backend.set_links(&links) {
                Ok(()) => self.laid = Some(links.clone()),
                Err(error) => failed = Some(error.into()),
            }
        }
        // Sample all desired states at once. Killing takes time, during which a crash loop may change phase, and the
        // last nodes would then never be killed.
        let nodes = self.backend.nodes().to_vec();
        let desired: Vec<Option<NodeState>> = nodes.iter().map(|node| self.desired_state(node)).collect();
        for (node, desired) in nodes.iter().zip(desired) {
            // Disk and clock first: a node that exited on a disk fault must find a healthy disk when it restarts.
            let machine = self.enforce_machine(node).map(|probes| seen.extend(probes));
            let process = machine.and_then(|()| self.enforce_process(node, desired));
            match process {
                Ok(probe) => seen.extend(probe),
                Err(error) => failed = failed.or(Some(error)),
            }
        }
        // If each process has its own network namespace, a restart discards its link rules.
        if failed.is_none() && !links.is_good() && self.backend.forgot_links() {
            self.laid = None;
            self.backend.set_links(&links)?;
            self.laid = Some(links);
        }
        failed.map_or(Ok(seen), Err)
    }

    fn enforce_process(
        &mut self,
        node: &NodeId,
        desired: Option<NodeState>,
    ) -> Result<Option<Probe>, NemesisError> {
        let Some(want) = desired else {
            if let Some(held) = self.held.get(node).copied() {
                let was_paused = held == NodeState::Paused;
                let is = self.backend.state(node)?;
                match is {
                    NodeState::Paused => self.backend.resume(node)?,
                    // A process started since the pause may be running while the rest of the node is still stopped.
                    NodeState::Running if was_paused => self.backend.resume(node)?,
                    // Do not start a node that was removed from the cluster: it would only exit again.
                    NodeState::Dead { .. } if self.is_removed(node) => return Ok(None),
                    NodeState::Dead { .. } => {
                        // It was only paused, so its exit is unexpected.
                        if was_paused {
                            self.notice_death(node, is);
                        }
                        self.backend.start(node)?;
                        self.started(node);
                    }
                    NodeState::Running => {}
                }
                self.held.remove(node);
                self.crashed.remove(node);
            }
            return Ok(None);
        };
        let held = self.held.insert(node.clone(), want);
        let is = self.backend.state(node)?;
        if held.is_none() {
            // If the node crashed just before this fault, report that now. Later it would look like our kill.
            self.notice_death(node, is);
        }
        match (want, is) {
            (NodeState::Dead { .. }, is) => {
                // Cut the power even if it is already dead: its unsynced writes are still in the machine's cache.
                if let Some((cuts, torn)) = self.new_power_failure(node) {
                    let seen = self.backend.power_off(node, torn)?;
                    self.report_losses(node);
                    self.cut_off.extend(cuts);
                    return Ok(Some(seen));
                }
                if is.is_alive() {
                    self.backend.kill(node)?;
                    let is = self.backend.state(node)?;
                    self.notice_death(node, is);
                }
            }
            (_, NodeState::Running) => self.backend.pause(node)?,
            (_, NodeState::Paused) => {}
            (_, NodeState::Dead { .. }) => {
                // The fault that killed it was undone, but another fault requires it to be paused.
                if held.is_some_and(|held| !held.is_alive()) {
                    // It counts as killed until it has started.
                    self.held.insert(node.clone(), KILLED);
                    self.backend.start(node)?;
                    self.started(node);
                    self.held.insert(node.clone(), want);
                    self.backend.pause(node)?;
                }
            }
        }
        Ok(None)
    }

    /// Records that a node was restarted, so that a later exit is not attributed to an earlier fault.
    fn started(&mut self, node: &NodeId) {
        self.held.remove(node);
        self.crashed.remove(node);
        self.ended.remove(node);
        self.repaired_disks.remove(node);
    }

    /// The power failures of this node that are not injected yet, and whether any of them tears writes.
    fn new_power_failure(&self, node: &NodeId) -> Option<(Vec<(FaultId, NodeId)>, bool)> {
        let mut new = Vec::new();
        let mut any_torn = false;
        for active in self.desired() {
            let place = (active.entry.id, node.clone());
            if let Some(ProcessChange::PowerFailure { torn }) = active.entry.effect.processes.get(node)
                && !self.cut_off.contains(&place)
            {
                new.push(place);
                any_torn |= *torn;
            }
        }
        (!new.is_empty()).then_some((new, any_torn))
    }

    fn enforce_machine(&mut self, node: &NodeId) -> Result<Vec<Probe>, NemesisError> {
        let mut seen = Vec::new();
        let mut disk = DiskState::default();
        for active in self
            .desired()
            .filter(|active| active.entry.effect.disks.contains_key(node))
        {
            disk.add(&active.kind);
        }
        if self.disks.get(node).unwrap_or(&DiskState::default()) != &disk {
            if disk.holds_fsyncs {
                seen.push(self.backend.hold_fsyncs(node, &disk.faults)?);
                self.stalled.insert(node.clone());
            } else {
                seen.push(self.backend.set_disk(node, &disk.faults)?);
                if disk.may_end_its_node() {
                    self.stalled.remove(node);
                }
            }
            let was = self.disks.insert(node.clone(), disk).unwrap_or_default();
            if was.may_end_its_node() {
                self.repaired_disks.insert(node.clone(), Instant::now());
            }
        }
        let clock = self
            .desired()
            .filter_map(|active| active.entry.effect.clocks.get(node).copied())
            .last();
        if self.clocks.get(node).copied() != clock {
            seen.push(self.backend.set_clock(node, clock)?);
            match clock {
                Some(clock) => self.clocks.insert(node.clone(), clock),
                None => self.clocks.remove(node),
            };
        }
        Ok(seen)
    }

    /// Probes the links and processes that an effect touches.
    fn look(&mut self, effect: &Effect) -> Result<Vec<Probe>, NemesisError> {
        let mut seen = Vec::new();
        if !effect.links.is_empty() {
            let wanted = self.laid.clone().unwrap_or_else(|| self.desired_links());
            let pairs: Vec<_> = effect
                .links
                .iter()
                .map(|change| (change.from.clone(), change.to.clone()))
                .collect();
            seen.extend(
                self.backend
                    .probe_links(&wanted, &pairs)?
                    .into_iter()
                    .map(Probe::Link),
            );
        }
        for node in effect.processes.keys() {
            seen.push(self.look_at_process(node)?);
        }
        Ok(seen)
    }

    fn look_at_process(&mut self, node: &NodeId) -> Result<Probe, NemesisError> {
        let seen = self.backend.state(node)?;
        // Compare with the last enforced state: a crash loop may have changed phase since.
        let as_wanted = match self.held.get(node) {
            None => seen == NodeState::Running,
            Some(NodeState::Dead { .. }) => !seen.is_alive(),
            Some(wanted) => seen == *wanted,
        };
        Ok(Probe::Process {
            node: node.clone(),
            seen,
            as_wanted,
        })
    }

    // ---- Periodic work: expiry, flapping, rolling restarts and crash detection ----

    /// Does the work that is due: undoes expired faults, toggles flapping links and crash loops, continues rolling
    /// restarts, reapplies link rules that a restarted node lost, and detects crashes. Returns the time until more
    /// work is due, if any is scheduled.
    ///
    /// Call it often, or use a [`Ticker`](crate::Ticker).
    pub fn tick(&mut self) -> Option<Duration> {
        if let Err(error) = self.notice_removals() {
            self.trouble(format!("could not end the faults of removed containers: {error}"));
        }
        // Detect crashes before enforcing, which would hide the crash of a node that is about to be killed.
        self.notice_crashes();
        let now = Instant::now();
        for id in self.ids(|active| active.until.is_some_and(|until| until <= now)) {
            self.end(id);
        }
        self.restart_due(now);
        if self.backend.forgot_links() {
            self.laid = None;
        }
        let differs = self.laid.as_ref() != Some(&self.desired_links())
            || self.has_rhythm()
            || self.is_owed_a_start()
            || self.is_caller_due_to_start();
        if differs && self.again.is_none_or(|again| again <= now) {
            self.again = None;
            if let Err(error) = self.enforce() {
                self.again = Some(Instant::now() + AGAIN);
                self.trouble(format!("could not enforce the active faults: {error}"));
            }
        }
        self.next_due()
    }

    fn restart_due(&mut self, now: Instant) {
        let mut due = Vec::new();
        for active in &mut self.active {
            let id = active.entry.id;
            active.restarts.retain(|(at, node)| {
                let later = *at > now;
                if !later {
                    due.push((id, node.clone()));
                }
                later
            });
        }
        for (id, node) in due {
            match self.restart(&node) {
                Ok(seen) => {
                    if let Some(active) = self.find_mut(id) {
                        active.later.extend(seen);
                    }
                }
                Err(error) => self.trouble(format!("could not restart {node}: {error}")),
            }
        }
        let is_finished = |active: &Active| {
            matches!(active.kind, FaultKind::Restart { .. })
                && active.restarts.is_empty()
                && active.until.is_none()
        };
        for id in self.ids(is_finished) {
            self.end(id);
        }
    }

    /// Undoes an expired fault. A failure is reported, and retried later.
    fn end(&mut self, id: FaultId) {
        if let Err(error) = self.undo(id) {
            self.trouble(format!("could not undo {id}: {error}"));
        }
    }

    fn has_rhythm(&self) -> bool {
        let loops = |change: &ProcessChange| matches!(change, ProcessChange::CrashLoop { .. });
        self.desired()
            .any(|active| active.entry.effect.processes.values().any(loops))
    }

    /// Whether a node exited because of a disk fault and can now be restarted.
    fn is_owed_a_start(&self) -> bool {
        let ended = |node: &&NodeId| self.held.contains_key(*node) && !self.damaged.contains(*node);
        let mut repaired_disks = self.repaired_disks.keys().filter(ended);
        repaired_disks.any(|node| !self.has_failing_disk(node) && self.desired_state(node).is_none())
    }

    /// Reports nodes that exited on their own. An exit that a disk fault explains is not a crash, and the next
    /// enforcement restarts that node.
    fn notice_crashes(&mut self) {
        for node in self.backend.nodes().to_vec() {
            // Ignore a node that is being replaced. It may exit when a lagging member still takes it
            // for its removed predecessor.
            if self.is_outside(&node) {
                continue;
            }
            match self.backend.state(&node) {
                Ok(state @ NodeState::Dead { asked: false, .. })
                    if self.held.get(&node).is_none_or(|held| held.is_alive()) =>
                {
                    self.notice_death(&node, state);
                }
                Ok(state) if state.is_alive() && self.is_to_be_dead(&node) => self.kill_again(&node),
                Ok(NodeState::Running) => {
                    self.crashed.remove(&node);
                    self.ended.remove(&node);
                    // If a killed node runs again and no fault applies to it, stop holding it, so that a later exit
                    // counts as a crash. A paused node stays held, because it may only seem to run.
                    let was_dead = self.held.get(&node).is_some_and(|state| !state.is_alive());
                    if was_dead && self.desired_state(&node).is_none() {
                        self.held.remove(&node);
                    }
                    // The node has survived its disk fault. Expire the entry only when the node is seen
                    // running: one that is found dead may have exited at any time since the last check.
                    if self
                        .repaired_disks
                        .get(&node)
                        .is_some_and(|at| at.elapsed() >= LAST_WORDS)
                    {
                        self.repaired_disks.remove(&node);
                    }
                }
                _ => {}
            }
        }
    }

    /// Reports a node's unrequested exit, unless it was already reported.
    fn notice_death(&mut self, node: &NodeId, state: NodeState) {
        let NodeState::Dead { asked: false, status } = state else {
            return;
        };
        if self.crashed.contains_key(node) || self.is_outside(node) || self.dependencies.is_outside(node) {
            return;
        }
        let node = node.clone();
        if let Some((reason, certain)) = self.reason_to_end(&node, status) {
            self.held.entry(node.clone()).or_insert(KILLED);
            // A node that exited while paused is still held as paused, so every check gets here. Report it once.
            if !self.ended.insert(node.clone()) {
                return;
            }
            let lacks_dependency = self.lacks_dependency(&node);
            self.dependencies.note_exit(&node, lacks_dependency);
            let reason = reason.to_owned();
            self.notify(&Record::Ended {
                node,
                status,
                reason,
                certain,
            });
            return;
        }
        self.crashed.insert(node.clone(), state);
        self.notify(&Record::Crashed { node, status });
    }

    /// Whether the node was killed by a fault that still requires it to be dead.
    fn is_to_be_dead(&self, node: &NodeId) -> bool {
        let is_dead = |state: &NodeState| !state.is_alive();
        self.held.get(node).is_some_and(is_dead) && self.desired_state(node).as_ref().is_some_and(is_dead)
    }

    /// Kills a node that something else restarted during a kill fault.
    fn kill_again(&mut self, node: &NodeId) {
        let seen = "it was restarted during a kill fault; disable automatic restarts, for example by systemd";
        for active in &mut self.active {
            if active.entry.effect.processes.contains_key(node) {
                active.later.push(Probe::trial(node, seen, false));
            }
        }
        self.trouble(format!("{node}: {seen}"));
        if let Err(error) = self.backend.kill(node) {
            self.trouble(format!("could not kill {node} again: {error}"));
        }
    }

    /// The fault that allows a node to exit, if any, and whether it is certainly the cause. Damaged files are never a
    /// certain cause, because the node may read them at any time, or never.
    fn reason_to_end(&self, node: &NodeId, status: Option<EndStatus>) -> Option<(&'static str, bool)> {
        // A panic, an abort or a fatal signal is not a deliberate exit. Some exit codes are ambiguous: a Go panic, for
        // example, exits with 2.
        let broke = match status {
            Some(EndStatus::Exited(code)) => matches!(code, 101 | 129..=192),
            Some(EndStatus::Signaled(_)) => true,
            None => false,
        };
        let may_have_panicked = matches!(status, Some(EndStatus::Exited(2 | 255)));
        if self.stalled.contains(node)
            && (self.has_failing_disk(node) || self.repaired_disks.contains_key(node))
        {
            // Some systems exit by design when their disk stalls.
            Some(("its fsyncs were held", false))
        } else if self.has_failing_disk(node) {
            Some(("a disk fault is active", true))
        } else if self.repaired_disks.contains_key(node) {
            Some(("a disk fault had just ended", true))
        } else if self.is_removed(node) && !broke {
            Some(("it was removed from the cluster", !may_have_panicked))
        } else if self.lacks_dependency(node) && !broke {
            Some(("a dependency was unavailable", !may_have_panicked))
        } else if self.damaged.contains(node) {
            Some(("its files were damaged", false))
        } else {
            None
        }
    }

    fn has_failing_disk(&self, node: &NodeId) -> bool {
        self.disks.get(node).is_some_and(DiskState::may_end_its_node)
    }

    fn next_due(&self) -> Option<Duration> {
        let now = Instant::now();
        let mut due = Vec::new();
        for active in &self.active {
            due.extend(active.until.map(|until| until.saturating_duration_since(now)));
            due.extend(
                active
                    .restarts
                    .first()
                    .map(|(at, _)| at.saturating_duration_since(now)),
            );
            let elapsed = active.elapsed();
            due.extend(
                active
                    .entry
                    .effect
                    .rhythm
                    .map(|rhythm| rhythm.until_change(elapsed)),
            );
            for change in active.entry.effect.processes.values() {
                if let ProcessChange::CrashLoop { rhythm } = change {
                    due.push(rhythm.until_change(elapsed));
                }
            }
        }
        due.into_iter().min()
    }

    // ---- Removed containers: their faults end, so that new containers of the same names start healthy ----

    /// Takes each node whose instance is gone out of the faults that were applied to that instance. Returns the
    /// instances that exist now.
    ///
    /// # Errors
    /// If the journal cannot be written. Even then, the faults do not apply to the new instances.
    fn notice_removals(&mut self) -> Result<Instances, NemesisError> {
        let current = self.backend.instances();
        let mut changed: Vec<FaultId> = Vec::new();
        for active in &mut self.active {
            let is_gone = |node: &NodeId, instance: &mut String| current.get(node) != Some(instance);
            let gone: Instances = active.instances.extract_if(.., is_gone).collect();
            if gone.is_empty() {
                continue;
            }
            for node in gone.keys() {
                if active.entry.effect.processes.contains_key(node) {
                    self.held.remove(node);
                }
                active.release(node);
            }
            // Let the fault expire now, so that it is undone as usual: the remaining containers may
            // still have its rules.
            if active.instances.is_empty() || active.is_spent() {
                active.withdrawn = true;
                active.until = Some(Instant::now());
            }
            changed.push(active.entry.id);
        }
        for id in changed {
            self.laid = None;
            self.record_removal(id)?;
        }
        Ok(current)
    }

    fn record_removal(&mut self, id: FaultId) -> Result<(), NemesisError> {
        let effect = self.effect_of(id);
        let is_orphaned = |active: &Active| active.entry.id == id && active.instances.is_empty();
        if !self.active.iter().any(is_orphaned) {
            return Ok(self.journal.amend(id, &effect)?);
        }
        self.outside.retain(|node| !effect.members.contains_key(node));
        self.forget(id)?;
        self.trouble(format!(
            "fault {id} ended: the containers that it was applied to were removed"
        ));
        Ok(())
    }
}

/// Whether this is a delayed step of a rolling restart.
fn is_to_come(change: &ProcessChange) -> bool {
    matches!(change, ProcessChange::Restart { after } if after.0 > Duration::ZERO)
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
