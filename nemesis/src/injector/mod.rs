//! The fault injector, [`Nemesis`]: journals, applies, verifies and undoes faults.

mod action;
mod election;
pub(crate) mod journal;
mod losses;
mod membership;
mod released;
pub(crate) mod ticker;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rand::SeedableRng;
use rand::rngs::ChaCha8Rng;

use crate::backend::admin::AdminClient;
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

/// A process that we ended.
const KILLED: NodeState = NodeState::Dead {
    asked: true,
    status: None,
};
/// How long the cluster is asked who leads before a fault gives up on knowing.
const LEADER_PATIENCE: Duration = Duration::from_secs(1);
/// Time until something that could not be done is tried again.
const AGAIN: Duration = Duration::from_secs(2);
/// See [`Nemesis::set_member_patience`].
const MEMBER_PATIENCE: Duration = Duration::from_secs(20);
/// How long a node may take to end for an error of its disk.
const LAST_WORDS: Duration = Duration::from_secs(2);

/// Why a fault could not be applied or undone.
#[derive(Debug, thiserror::Error)]
pub enum NemesisError {
    /// It names unknown nodes, does not fit them, or wants a leader unknown now.
    #[error(transparent)]
    Shape(#[from] ShapeError),
    /// Such faults are not possible here.
    #[error("{ability} faults are not supported on this cluster: {why}")]
    Unsupported {
        /// What it needs.
        ability: Ability,
        /// The reason, and how to fix it.
        why: Unsupported,
    },
    /// The cluster refused. What had been applied was undone, if it could be.
    #[error(transparent)]
    Backend(#[from] BackendError),
    /// The journal cannot be used; nothing was applied.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// The cluster did not change its membership back. The fault stays in force.
    #[error("could not restore the membership of {node}: {why}; fix the cluster, then run: nemesis heal")]
    Membership {
        /// Whose membership.
        node: NodeId,
        /// What the cluster said.
        why: String,
    },
    /// A plan wants what cannot be done here: a line for each step.
    #[error("the plan was not started: {} of its steps cannot run on this cluster:{}", .0.len(), .0.concat())]
    Plan(Vec<String>),
    /// No such fault is in force.
    #[error("fault {0} is not active; `nemesis status` lists the active faults")]
    NotInForce(FaultId),
}

type Observer = Box<dyn FnMut(&Record) + Send>;

/// Applies faults to one cluster and undoes them.
///
/// What is desired is one full link matrix and a state for each node: the sum of
/// the faults in force. Applying a fault adds to the sum, undoing one takes it
/// away, and in both cases the difference between what is and what is desired is
/// enforced. So faults may overlap, and may be undone in any order.
///
/// Invariants:
/// - a fault is in the journal, on disk, before anything of it is done;
/// - it leaves the journal only after it has been undone, or its containers are gone;
/// - every application and every undoing has been looked at by probe.
pub struct Nemesis {
    backend: Box<dyn Backend>,
    asker: Option<AdminClient>,
    journal: Journal,
    seed: u64,
    /// Faults that choices have been made for: each has a stream of its own, so
    /// that what one needs does not change what the next one gets.
    choices: u64,
    active: Vec<Active>,
    /// The links as they were last laid; none if nobody knows.
    laid: Option<LinkMatrix>,
    /// Nodes that we hold down or stopped, disks and clocks that we hold wrong.
    held: BTreeMap<NodeId, NodeState>,
    /// Power failures that have struck, by fault and node.
    cut_off: BTreeSet<(FaultId, NodeId)>,
    disks: BTreeMap<NodeId, DiskState>,
    clocks: BTreeMap<NodeId, ClockFault>,
    /// Nodes whose disk was mended after it had failed them, and when that was; until they were seen to have borne it, or
    /// were started on the good one.
    mended: BTreeMap<NodeId, Instant>,
    /// Nodes whose last failing disk held their fsyncs.
    stalled: BTreeSet<NodeId>,
    /// Nodes whose files we damaged, for good.
    damaged: BTreeSet<NodeId>,
    crashed: BTreeMap<NodeId, NodeState>,
    /// Nodes that died by themselves for what we had done to them, once that was told.
    ended: BTreeSet<NodeId>,
    /// Nodes made new that the cluster has not taken in: nobody counts on them. The
    /// fault that did it is in force until it has.
    outside: BTreeSet<NodeId>,
    member_patience: Duration,
    /// When something is enforced again that could not be.
    again: Option<Instant>,
    observers: Vec<Observer>,
    loss_observers: Vec<losses::LossObserver>,
    actions: BTreeMap<String, action::Action>,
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
            // Bits are flipped once, and change no state.
            FaultKind::Disk { disk, .. } if !kind.is_momentary() => self.faults.push(*disk),
            _ => {}
        }
    }

    fn may_end_its_node(&self) -> bool {
        self.holds_fsyncs || self.faults.iter().any(DiskFault::may_end_its_node)
    }
}

/// A fault in force.
struct Active {
    kind: FaultKind,
    entry: Entry,
    /// The instances that it was applied to and that still exist; empty where the backend has none.
    instances: Instances,
    /// Whether it is to be undone and could not be, or not wholly: nothing of it is desired any more.
    withdrawn: bool,
    /// None while it is being struck: a rhythm begins once it has been seen to bite,
    /// however long that takes, or a slow machine would sleep through its first beat.
    since: Option<Instant>,
    until: Option<Instant>,
    /// Restarts still to come, soonest first.
    restarts: Vec<(Instant, NodeId)>,
    /// What was seen of restarts that came after it was applied.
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
        self.entry.effect == nothing
    }
}

impl Nemesis {
    /// A nemesis for the cluster behind `backend`, with its journal at
    /// `journal`. Faults found there (of a tool that crashed) are in force
    /// until undone: see [`Nemesis::heal`]. `seed` decides every random choice.
    ///
    /// # Errors
    /// If another nemesis holds the journal, or it is damaged or not writable.
    pub fn new(backend: Box<dyn Backend>, journal: &Path, seed: u64) -> Result<Nemesis, NemesisError> {
        let (journal, found) = Journal::open_with_instances(journal)?;
        let choices = journal.next();
        let mut nemesis = Nemesis {
            backend,
            asker: None,
            journal,
            seed,
            choices,
            active: Vec::new(),
            laid: None,
            held: BTreeMap::new(),
            cut_off: BTreeSet::new(),
            disks: BTreeMap::new(),
            clocks: BTreeMap::new(),
            mended: BTreeMap::new(),
            stalled: BTreeSet::new(),
            damaged: BTreeSet::new(),
            crashed: BTreeMap::new(),
            ended: BTreeSet::new(),
            outside: BTreeSet::new(),
            member_patience: MEMBER_PATIENCE,
            again: None,
            observers: Vec::new(),
            loss_observers: Vec::new(),
            actions: BTreeMap::new(),
            over: Arc::default(),
        };
        for begun in found {
            nemesis.adopt(begun);
        }
        nemesis.notice_removals()?;
        nemesis.leave_who_lives()?;
        Ok(nemesis)
    }

    /// Takes nodes that run out of earlier faults that wanted them dead: the machine was booted since, somebody started
    /// them, or the fault never came to strike. Whoever looks or heals now must not kill them.
    fn leave_who_lives(&mut self) -> Result<(), NemesisError> {
        let held_dead = self.held.iter().filter(|(_, held)| !held.is_alive());
        let held_dead: Vec<NodeId> = held_dead.map(|(node, _)| node.clone()).collect();
        // Of one that cannot be asked now nothing is known.
        let lives = |node: &NodeId| self.backend.state(node).is_ok_and(NodeState::is_alive);
        let alive: Vec<NodeId> = held_dead.into_iter().filter(lives).collect();
        if !alive.is_empty() {
            self.release(&alive, |change| !matches!(change, ProcessChange::Pause))?;
            self.held.retain(|node, _| !alive.contains(node));
        }
        Ok(())
    }

    /// Takes over a fault of an earlier nemesis, so that undoing it finds out
    /// what must be put right. Its appointment is kept.
    fn adopt(&mut self, Begun { entry, mut instances }: Begun) {
        // Older journals name no instances.
        if instances.is_empty() {
            instances = self.backend.instances();
        }
        for node in entry.effect.processes.keys() {
            // A restart that was cut short left its node dead.
            let state = entry.effect.wants(node, Duration::ZERO).unwrap_or(KILLED);
            // Of two faults the one that kills has prevailed.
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

    /// Tells it whom to ask about leaders and membership.
    pub fn set_asker(&mut self, asker: AdminClient) {
        self.asker = Some(asker);
    }

    /// Gives requests about membership, and the list of members to show them, so much
    /// time each. By default 20 s: a new member first copies all data.
    pub fn set_member_patience(&mut self, patience: Duration) {
        self.member_patience = patience;
    }

    /// Has `observer` told of everything that is done, seen or goes wrong, by
    /// whomever it was asked for (a schedule, a person at the control socket, a
    /// timer). It is called with the nemesis locked and must not call it back. Of nodes that have died by themselves
    /// before, and are dead, it is told at once.
    pub fn observe(&mut self, mut observer: impl FnMut(&Record) + Send + 'static) {
        for (node, state) in &self.crashed {
            let node = node.clone();
            let status = state.end_status();
            observer(&Record::Crashed { node, status });
        }
        self.observers.push(Box::new(observer));
    }

    /// Has chance choose, for the next fault, as it does at this place of a schedule: whatever befell the faults before
    /// it, it hits whom it hit the last time that the schedule was carried out.
    pub fn set_turn(&mut self, turn: u64) {
        self.choices = turn;
    }

    /// Turned true, it ends what is waited for just now, by whoever has the nemesis, and nothing is told any more:
    /// the cluster is being taken down.
    pub(crate) fn over(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.over)
    }

    /// Whether something that is waited for until `deadline` may still come.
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
    /// Why not.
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
            kind => self.can(kind.needs()),
        }
    }

    /// Whether everything that a plan wants can be done here, and means something.
    ///
    /// # Errors
    /// All that cannot, at once: nothing has been started then.
    pub fn check_plan(&self, plan: &FaultPlan) -> Result<(), NemesisError> {
        let mut wrong: Vec<String> = Vec::new();
        for (number, step) in (1..).zip(&plan.steps) {
            // Any leader will do to find out whether the rest makes sense.
            let leader = self.backend.nodes().first();
            let why = match self.supports(&step.fault) {
                Err(why) => why.to_string(),
                Ok(()) => {
                    match Effect::resolve(&step.fault.kind, self.backend.nodes(), leader, &mut self.rng()) {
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

    /// Who leads now, where the cluster can be asked and says so.
    pub fn leader(&self) -> Option<NodeId> {
        self.asker.as_ref()?.leader(LEADER_PATIENCE)
    }

    /// The nodes that `target` means now.
    ///
    /// # Errors
    /// If it names unknown nodes, or needs a leader and none is known.
    pub fn select(&self, target: &Target) -> Result<Vec<NodeId>, NemesisError> {
        let leader = target.needs_leader().then(|| self.leader()).flatten();
        Ok(target.resolve(self.backend.nodes(), leader.as_ref(), &mut self.rng())?)
    }

    /// See [`Backend::trap_disk_call`]. A trap is no fault, and is not journalled.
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
        let ability = fault.kind.needs();
        self.supports(fault)
            .map_err(|why| NemesisError::Unsupported { ability, why })?;
        let leader = if fault.needs_leader() { self.leader() } else { None };
        Ok(Effect::resolve(
            &fault.kind,
            self.backend.nodes(),
            leader.as_ref(),
            &mut self.rng(),
        )?)
    }

    /// The faults that are to be there.
    fn desired(&self) -> impl Iterator<Item = &Active> {
        self.active.iter().filter(|active| !active.withdrawn)
    }

    fn rng(&self) -> ChaCha8Rng {
        let mut rng = ChaCha8Rng::seed_from_u64(self.seed);
        rng.set_stream(self.choices);
        rng
    }

    /// The faults in force.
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

    /// Looks at the whole cluster: every process, every link, who leads.
    ///
    /// # Errors
    /// If it cannot be looked at.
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
        self.tell(&Record::Trouble { message });
    }

    fn tell(&mut self, record: &Record) {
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
        // Who died by itself must not be taken for one whom this fault killed.
        self.notice_crashes();
        if let (FaultKind::Action { name, target }, None) = (&fault.kind, &fault.trigger) {
            return self.act(fault, name, target);
        }
        let (effect, description) = self.resolve(fault)?;
        self.choices += 1;
        let until = lasting.map(|lasting| Instant::now() + lasting);
        let until_ms = lasting.map(|lasting| since_1970_ms().saturating_add(millis(lasting)));
        let entry =
            self.journal
                .begin_on(instances.clone(), &fault.into(), &effect, &description, until_ms)?;
        let id = entry.id;
        // To whom, and to what, it can still do something.
        let (mut states, links) = (BTreeMap::new(), self.desired_links());
        for node in self.backend.nodes().to_vec() {
            if let Ok(state) = self.backend.state(&node) {
                states.insert(node, state);
            }
        }
        let begun = Instant::now();
        self.active.push(Active {
            kind: fault.kind.clone(),
            entry,
            instances,
            withdrawn: false,
            since: None,
            until,
            restarts: Vec::new(),
            later: Vec::new(),
        });
        let seen = self.strike(id, &fault.kind, &effect).and_then(|mut seen| {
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
                // Half a fault is worse than none. If it cannot be taken back it
                // stays in force and in the journal, for heal to try again.
                if let Err(also) = self.withdraw(id) {
                    tracing::warn!(%id, %also, "could not undo a partly applied fault");
                }
                return Err(error);
            }
        };
        let idle = !effect.can_touch(&states, &links);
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
        self.tell(&Record::Applied(applied.clone()));
        Ok(applied)
    }

    /// What a fault in force means by now.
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

    /// The ids of the faults in force that are `wanted`, oldest first.
    fn ids(&self, wanted: impl Fn(&Active) -> bool) -> Vec<FaultId> {
        let wanted = self.active.iter().filter(|active| wanted(active));
        wanted.map(|active| active.entry.id).collect()
    }

    /// Does what is done once, then enforces what is desired.
    fn strike(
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
        // It may have died by itself since the last look, unless it was to be dead.
        if self.held.get(node).is_none_or(|held| held.is_alive()) {
            self.notice_death(node, state);
        }
        if state.is_alive() {
            // Whatever goes wrong from here on, it is ours to start again.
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
        self.tell_released(released, std::slice::from_ref(node))?;
        Ok(seen)
    }

    /// Tells of faults that ended because all of their nodes were taken out of them.
    fn tell_released(&mut self, released: Vec<Entry>, nodes: &[NodeId]) -> Result<(), NemesisError> {
        for entry in released {
            let seen = nodes.iter().map(|node| self.look_at_process(node));
            let seen: Vec<Probe> = seen.collect::<Result<_, _>>()?;
            self.tell(&Record::Undone(Undone {
                id: entry.id,
                fault: entry.fault,
                description: entry.sentence,
                healed: seen.iter().all(Probe::as_wanted),
                seen,
            }));
        }
        Ok(())
    }

    /// Takes `nodes` out of the process faults in force that `which` picks, and
    /// writes down what is left of them; returns those of which nothing is. It enforces nothing.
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
            .filter(|active| active.entry.effect == Effect::default())
            .map(|active| active.entry.clone())
            .collect();
        for entry in &spent {
            self.forget(entry.id)?;
        }
        Ok(spent)
    }

    /// Continues the paused ones among `target`, whatever paused them, and says
    /// what was seen.
    ///
    /// # Errors
    /// If the target cannot be resolved, or a process not be continued.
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
        self.tell_released(released, &nodes)?;
        nodes.iter().map(|node| self.look_at_process(node)).collect()
    }

    // ---- Undoing faults ----

    /// Undoes one fault and looks whether it is gone.
    ///
    /// # Errors
    /// If it is not in force, or cannot be undone wholly: then nothing more of it is done, and the rest is tried again
    /// in a while.
    pub fn undo(&mut self, id: FaultId) -> Result<Undone, NemesisError> {
        // While it still shows what they died of.
        self.notice_crashes();
        let active = self.find(id).ok_or(NemesisError::NotInForce(id))?;
        let (entry, mut seen) = (active.entry.clone(), active.later.clone());
        // What did not happen is told as well: the fault says that all of them are restarted.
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
        self.tell(&Record::Undone(undone.clone()));
        Ok(undone)
    }

    /// Undoes a fault of which nobody needs to hear.
    fn withdraw(&mut self, id: FaultId) -> Result<Vec<Probe>, NemesisError> {
        let undone = self.take_back(id);
        self.settle(id, undone)
    }

    /// Takes a fault out of what is desired, and enforces the rest.
    fn take_back(&mut self, id: FaultId) -> Result<Vec<Probe>, NemesisError> {
        let Some(at) = self.active.iter().position(|active| active.entry.id == id) else {
            return Ok(Vec::new());
        };
        self.active[at].withdrawn = true;
        self.active[at].restarts.clear();
        let effect = self.active[at].entry.effect.clone();
        // Processes first: who is to be a member again must run. Without knowing
        // what was laid, as after a crash, all links are laid again.
        let mut seen = self.enforce()?;
        seen.extend(self.change_members_back(&effect)?);
        // Who had to run to be taken back may be one whom another fault wants dead.
        if !effect.members.is_empty() {
            seen.extend(self.enforce()?);
        }
        Ok(seen)
    }

    /// Strikes a fault from the journal once it is undone. Where that failed, it is tried again in a while.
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

    /// The cluster is gone, and every fault with it: the next one of its name must not meet them.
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

    /// Undoes every fault in force, those found in the journal included, and
    /// looks at the whole cluster.
    ///
    /// # Errors
    /// The first thing that could not be undone, after trying all of them.
    pub fn heal(&mut self) -> Result<Healed, NemesisError> {
        self.notice_removals()?;
        let mut undone = Vec::new();
        let mut failed = None;
        // Newest first, but membership last: to change it the cluster must be well.
        let of_members = self.ids(|active| !active.entry.effect.members.is_empty());
        let others = self.ids(|active| active.entry.effect.members.is_empty());
        for id in others.into_iter().rev().chain(of_members.into_iter().rev()) {
            match self.undo(id) {
                Ok(one) => undone.push(one),
                Err(error) => failed = failed.or(Some(error)),
            }
        }
        // Lay good links even if nobody thinks that there are others.
        self.laid = None;
        let enforced = self.enforce();
        if let Some(error) = failed {
            return Err(error);
        }
        enforced?;
        let mut seen = self.probe_all()?;
        for node in self.backend.nodes().to_vec() {
            // Whoever paused it: perhaps one who did not live to resume it, and had struck that off already. And one who
            // died of us only after we had given up on that.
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

    /// The sum of the faults in force, for the links.
    pub fn desired_links(&self) -> LinkMatrix {
        let mut matrix = LinkMatrix::good(self.backend.nodes());
        for active in self.desired() {
            active.entry.effect.worsen(&mut matrix, active.elapsed());
        }
        matrix
    }

    /// The sum of the faults in force for one node's process; none if it may run.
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

    /// Makes what is be what is desired, as far as it can: what fails in one place is no reason to leave the others.
    ///
    /// # Errors
    /// The first that failed.
    fn enforce(&mut self) -> Result<Vec<Probe>, NemesisError> {
        let (mut seen, mut failed) = (Vec::new(), None);
        let links = self.desired_links();
        if self.laid.as_ref() != Some(&links) {
            self.laid = None;
            match self.backend.set_links(&links) {
                Ok(()) => self.laid = Some(links.clone()),
                Err(error) => failed = Some(error.into()),
            }
        }
        // One moment for all: killing takes time, in which a rhythm may turn, and those
        // who come last would never have their beat.
        let nodes = self.backend.nodes().to_vec();
        let desired: Vec<Option<NodeState>> = nodes.iter().map(|node| self.desired_state(node)).collect();
        for (node, desired) in nodes.iter().zip(desired) {
            // The machine first: who ended for a bad disk is to find a good one when it starts.
            let machine = self.enforce_machine(node).map(|probes| seen.extend(probes));
            let process = machine.and_then(|()| self.enforce_process(node, desired));
            match process {
                Ok(probe) => seen.extend(probe),
                Err(error) => failed = failed.or(Some(error)),
            }
        }
        // Who was started has its network anew where each process has its own.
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
                    // Something that came to it since may run, and hide that the rest of it stands still.
                    NodeState::Running if was_paused => self.backend.resume(node)?,
                    // It would end again.
                    NodeState::Dead { .. } if self.is_removed(node) => return Ok(None),
                    NodeState::Dead { .. } => {
                        // Nobody wanted it dead.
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
            // Just before its turn came: from now on it would be taken for one whom we killed.
            self.notice_death(node, is);
        }
        match (want, is) {
            (NodeState::Dead { .. }, is) => {
                // Also of one that is dead already: what it had not synced is in its machine's memory.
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
                // Held down by a fault now undone, and to be paused by another.
                if held.is_some_and(|held| !held.is_alive()) {
                    // Until that is done it is one whom we killed.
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

    /// Notes that a node was started anew: whatever ends it from here on is no work of ours.
    fn started(&mut self, node: &NodeId) {
        self.held.remove(node);
        self.crashed.remove(node);
        self.ended.remove(node);
        self.mended.remove(node);
    }

    /// The power failures of this node that have not struck yet, and whether one of them is torn.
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
                self.mended.insert(node.clone(), Instant::now());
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

    /// Looks at what an effect touches: is it as desired now?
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
        // As was enforced: what is desired may have turned with a rhythm since.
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

    /// Does what is due: undoes faults whose time is over, turns flapping links
    /// and crash loops, restarts the next of a rolling restart, lays rules again
    /// where a node came back without them, and notices nodes that died by
    /// themselves. Returns how long nothing more is due, if anything ever is.
    ///
    /// Whoever owns the nemesis calls it often, or has a
    /// [`Ticker`](crate::Ticker) do so.
    pub fn tick(&mut self) -> Option<Duration> {
        if let Err(error) = self.notice_removals() {
            self.trouble(format!("could not end the faults of removed containers: {error}"));
        }
        // Before anything is enforced: who is to be dead anyway would not be seen to have died by itself.
        self.notice_crashes();
        let now = Instant::now();
        for id in self.ids(|active| active.until.is_some_and(|until| until <= now)) {
            self.end(id);
        }
        self.restart_due(now);
        if self.backend.forgot_links() {
            self.laid = None;
        }
        let differs =
            self.laid.as_ref() != Some(&self.desired_links()) || self.has_rhythm() || self.is_owed_a_start();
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

    /// Undoes what is over; what cannot be undone now is tried again in a while.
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

    /// Whether a node ended for what was done to its disk, and nothing hinders it any more.
    fn is_owed_a_start(&self) -> bool {
        let ended = |node: &&NodeId| self.held.contains_key(*node) && !self.damaged.contains(*node);
        let mut mended = self.mended.keys().filter(ended);
        mended.any(|node| !self.has_failing_disk(node) && self.desired_state(node).is_none())
    }

    /// Tells of nodes that died by themselves. Who had reason to, by what we did to its disk, is no crash: it is
    /// ours to start again, with the next thing that is enforced.
    fn notice_crashes(&mut self) {
        for node in self.backend.nodes().to_vec() {
            // A member that lags may turn it away for what it remembers of the one before.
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
                    // Whoever started it: from now on its end is its own. Who was paused may only seem to run.
                    let was_dead = self.held.get(&node).is_some_and(|state| !state.is_alive());
                    if was_dead && self.desired_state(&node).is_none() {
                        self.held.remove(&node);
                    }
                    // Who lives as long as this has got over it. Who was not looked at for a while may have died at
                    // any moment of it, so that the time of this look says nothing.
                    if self
                        .mended
                        .get(&node)
                        .is_some_and(|at| at.elapsed() >= LAST_WORDS)
                    {
                        self.mended.remove(&node);
                    }
                }
                _ => {}
            }
        }
    }

    /// Tells of a node that died by itself, if this one did and nobody was told yet.
    fn notice_death(&mut self, node: &NodeId, state: NodeState) {
        let NodeState::Dead { asked: false, status } = state else {
            return;
        };
        if self.crashed.contains_key(node) || self.is_outside(node) {
            return;
        }
        let node = node.clone();
        if let Some((reason, certain)) = self.reason_to_end(&node, status) {
            self.held.entry(node.clone()).or_insert(KILLED);
            // Who was paused is held so still, and is seen dead at every look.
            if !self.ended.insert(node.clone()) {
                return;
            }
            let reason = reason.to_owned();
            self.tell(&Record::Ended {
                node,
                status,
                reason,
                certain,
            });
            return;
        }
        self.crashed.insert(node.clone(), state);
        self.tell(&Record::Crashed { node, status });
    }

    /// Whether a fault wants it dead, and it was killed for that.
    fn is_to_be_dead(&self, node: &NodeId) -> bool {
        let is_dead = |state: &NodeState| !state.is_alive();
        self.held.get(node).is_some_and(is_dead) && self.desired_state(node).as_ref().is_some_and(is_dead)
    }

    /// Somebody else has started a node that is to be dead.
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

    /// What we did to a node for which it does right to end, and whether that is certainly why it did: damaged files may
    /// be read at any time, or never.
    fn reason_to_end(&self, node: &NodeId, status: Option<EndStatus>) -> Option<(&'static str, bool)> {
        // A program that panics, aborts or is ended by a signal does not leave, it breaks. Some do that with codes that
        // others leave with, as Go does.
        let broke = match status {
            Some(EndStatus::Exited(code)) => matches!(code, 101 | 129..=192),
            Some(EndStatus::Signaled(_)) => true,
            None => false,
        };
        let may_have_panicked = matches!(status, Some(EndStatus::Exited(2 | 255)));
        if self.stalled.contains(node) && (self.has_failing_disk(node) || self.mended.contains_key(node)) {
            // Some stores exit when their disk stalls, by design.
            Some(("its fsyncs were held", false))
        } else if self.has_failing_disk(node) {
            Some(("a disk fault is active", true))
        } else if self.mended.contains_key(node) {
            Some(("a disk fault had just ended", true))
        } else if self.is_removed(node) && !broke {
            Some(("it was removed from the cluster", !may_have_panicked))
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
    /// If the journal cannot be written. The faults are off the new instances even then.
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
            // It ends as any other fault does, because the remaining containers may still have its rules.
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

/// A restart that has its turn later.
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

/// The wall clock, for appointments that must survive this process.
fn since_1970_ms() -> u64 {
    std::time::SystemTime::now()
        .duration_since(std::time::UNIX_EPOCH)
        .map_or(0, millis)
}
