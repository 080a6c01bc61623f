//! The nemesis itself: what is desired, kept on disk, enforced, and looked at.

mod apply;
mod election;
mod enforce;
mod instances;
pub mod journal;
mod membership;
pub mod ticker;
mod undo;
mod upkeep;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rand::SeedableRng;
use rand::rngs::ChaCha8Rng;

use crate::backend::admin::{AdminClient, View};
use crate::backend::{Backend, BackendError, Unsupported};
use crate::fault::effect::{Effect, ProcessChange};
use crate::fault::grudge::ShapeError;
use crate::fault::link::LinkMatrix;
use crate::fault::node::{EndStatus, NodeId, NodeState};
use crate::fault::probe::Probe;
use crate::fault::record::{Applied, FaultId, Healed, InForce, Record, Status, Undone};
use crate::fault::target::Target;
use crate::fault::{Ability, ClockFault, DiskFault, Fault, MembershipChange};
use crate::injector::journal::{Begun, Entry, Instances, Journal, JournalError};
use crate::plan::Plan;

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

/// Why a fault could not be applied or undone.
#[derive(Debug, thiserror::Error)]
pub enum NemesisError {
    /// It names unknown nodes, does not fit them, or wants a leader unknown now.
    #[error(transparent)]
    Shape(#[from] ShapeError),
    /// Such faults are not possible here.
    #[error("{ability} is not possible on this cluster: {why}")]
    Unsupported {
        /// What it needs.
        ability: Ability,
        /// Why not, and what would mend it.
        why: Unsupported,
    },
    /// The cluster refused. What had been applied was undone, if it could be.
    #[error(transparent)]
    Backend(#[from] BackendError),
    /// The journal cannot be used; nothing was applied.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// The cluster did not change its membership back. The fault stays in force.
    #[error(
        "{node} is not back where it was in the membership: {why}; mend the cluster, then run: nemesis heal"
    )]
    Membership {
        /// Whose membership.
        node: NodeId,
        /// What the cluster said.
        why: String,
    },
    /// A plan wants what cannot be done here: a line for each step.
    #[error("nothing was started: {} of the plan's steps cannot be done here:{}", .0.len(), .0.concat())]
    Plan(Vec<String>),
    /// No such fault is in force.
    #[error("no fault {0} is in force")]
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
    disks: BTreeMap<NodeId, Vec<DiskFault>>,
    clocks: BTreeMap<NodeId, ClockFault>,
    /// Nodes whose disk was mended after it had failed them, and when that was; until they were seen to have borne it, or
    /// were started on the good one.
    mended: BTreeMap<NodeId, Instant>,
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
    /// Whether its cluster is being taken down.
    over: Arc<AtomicBool>,
}

/// A fault in force.
struct Active {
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
            damaged: BTreeSet::new(),
            crashed: BTreeMap::new(),
            ended: BTreeSet::new(),
            outside: BTreeSet::new(),
            member_patience: MEMBER_PATIENCE,
            again: None,
            observers: Vec::new(),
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
        for (node, disk) in &entry.effect.disks {
            self.disks.entry(node.clone()).or_default().push(*disk);
        }
        self.damaged.extend(entry.effect.damaged.keys().cloned());
        self.clocks.extend(
            entry
                .effect
                .clocks
                .iter()
                .map(|(node, clock)| (node.clone(), *clock)),
        );
        let until = entry.until_ms.map(|until_ms| {
            let left = until_ms.saturating_sub(since_1970_ms());
            Instant::now() + Duration::from_millis(left)
        });
        self.active.push(Active {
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
        let mut outcomes = changes.map(|change| self.can_change_member(change));
        outcomes
            .iter()
            .position(Result::is_ok)
            .map_or_else(|| std::mem::replace(&mut outcomes[0], Ok(())), |_| Ok(()))
    }

    /// Whether this very fault can be applied here.
    ///
    /// # Errors
    /// Why not.
    pub fn can_do(&self, fault: &Fault) -> Result<(), Unsupported> {
        match fault {
            Fault::Membership { change, .. } => self.can_change_member(*change),
            fault => self.can(fault.needs()),
        }
    }

    /// Whether everything that a plan wants can be done here, and means something.
    ///
    /// # Errors
    /// All that cannot, at once: nothing has been started then.
    pub fn check(&self, plan: &Plan) -> Result<(), NemesisError> {
        let mut wrong: Vec<String> = Vec::new();
        for (number, step) in (1..).zip(&plan.steps) {
            // Any leader will do to find out whether the rest makes sense.
            let leader = self.backend.nodes().first();
            let why = match self.can_do(&step.fault) {
                Err(why) => why.to_string(),
                Ok(()) => match Effect::of(&step.fault, self.backend.nodes(), leader, &mut self.rng()) {
                    Err(error) => error.to_string(),
                    Ok(_) => continue,
                },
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

    /// What `fault` would do if it were applied now, without doing it: the
    /// same random choices, though another leader may have come by then.
    ///
    /// # Errors
    /// As [`Nemesis::apply`].
    pub fn preview(&self, fault: &Fault) -> Result<(Effect, String), NemesisError> {
        let ability = fault.needs();
        self.can_do(fault)
            .map_err(|why| NemesisError::Unsupported { ability, why })?;
        let leader = if fault.needs_leader() { self.leader() } else { None };
        Ok(Effect::of(
            fault,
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
        let pairs: Vec<_> = links
            .pairs()
            .map(|(from, to, _)| (from.clone(), to.clone()))
            .collect();
        let reach = self.backend.probe_links(&links, &pairs)?;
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
