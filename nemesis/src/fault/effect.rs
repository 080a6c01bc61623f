//! A fault resolved to specific links, processes, disks and clocks.

use std::collections::BTreeMap;
use std::time::Duration;

use rand::RngExt;
use serde::{Deserialize, Serialize};

use crate::fault::grudge::{Grudge, ShapeError, grudge};
use crate::fault::link::{Link, LinkChange, LinkMatrix};
use crate::fault::node::{NodeId, NodeState, join};
use crate::fault::target::Target;
use crate::fault::{ClockFault, Damage, DiskFault, FaultKind, MembershipChange};
use units::Span;

/// How the released formats represent held fsyncs in [`Effect::disks`]. It is never decoded back: a disk may really
/// be this slow, so only the fault's kind shows that fsyncs are held.
pub(crate) const HELD_FSYNC: DiskFault = DiskFault::Slow {
    fsync: Span::from_secs(24 * 60 * 60),
};

/// A fault with every choice resolved. It is journalled before it is applied, so that any process that opens the
/// journal can undo it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Effect {
    /// Links that change.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<LinkChange>,
    /// If set, the link changes are switched on and off on this cycle.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rhythm: Option<Rhythm>,
    /// Processes that are killed, stopped or restarted.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub processes: BTreeMap<NodeId, ProcessChange>,
    /// Disks that misbehave.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub disks: BTreeMap<NodeId, DiskFault>,
    /// Files that are damaged. Their nodes are killed, and stay dead: see `processes`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub damaged: BTreeMap<NodeId, Damage>,
    /// Clocks that are skewed.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub clocks: BTreeMap<NodeId, ClockFault>,
    /// Membership changes.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub members: BTreeMap<NodeId, MembershipChange>,
}

/// A repeating on/off cycle that starts with the on phase.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rhythm {
    /// How long the fault is on in each cycle.
    pub on: Span,
    /// How long the fault is off in each cycle.
    pub off: Span,
}

impl Rhythm {
    /// Whether the fault is on at `elapsed` after its start.
    pub fn is_on(&self, elapsed: Duration) -> bool {
        let period = (self.on.0 + self.off.0).as_nanos().max(1);
        elapsed.as_nanos() % period < self.on.0.as_nanos()
    }

    /// Time until it next changes, counted from `elapsed`.
    pub fn until_change(&self, elapsed: Duration) -> Duration {
        let period = (self.on.0 + self.off.0).as_nanos().max(1);
        let at = elapsed.as_nanos() % period;
        let next = if at < self.on.0.as_nanos() {
            self.on.0.as_nanos()
        } else {
            period
        };
        Duration::from_nanos(u64::try_from(next - at).unwrap_or(u64::MAX))
    }
}

/// What happens to a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "process", rename_all = "kebab-case")]
pub enum ProcessChange {
    /// Killed; stays dead.
    Kill,
    /// Paused with SIGSTOP.
    Pause,
    /// Killed and started again.
    Restart {
        /// The delay before this node's restart. Nonzero only in rolling restarts.
        after: Span,
    },
    /// Killed and started repeatedly.
    CrashLoop {
        /// The cycle; the process is dead during the on phase.
        rhythm: Rhythm,
    },
    /// Killed, and what was not synced is lost; stays dead.
    PowerFailure {
        /// Whether some unsynced sectors survive.
        torn: bool,
    },
}

impl Effect {
    /// Makes every choice that `fault` leaves open.
    ///
    /// # Errors
    /// If it names unknown or overlapping nodes, does not fit the number of
    /// nodes, or needs a leader and none is known.
    pub fn resolve(
        fault: &FaultKind,
        nodes: &[NodeId],
        leader: Option<&NodeId>,
        rng: &mut impl RngExt,
    ) -> Result<(Effect, String), ShapeError> {
        if let Some(why) = fault.is_nothing() {
            return Err(ShapeError::Nothing(why));
        }
        let mut effect = Effect::default();
        let target = match fault {
            // The second target, the candidate, is known only after the leader is dead.
            FaultKind::KillElection => Some(&Target::Leader),
            other => other.target(),
        };
        let hit = target.map_or(Ok(Vec::new()), |target| target.resolve(nodes, leader, rng))?;
        let mut sentence = join(&hit);
        match fault {
            FaultKind::Partition { shape, direction } | FaultKind::Flap { shape, direction, .. } => {
                let grudge = grudge(shape, *direction, nodes, leader, rng)?;
                effect.links = cut_links(&grudge);
                sentence = grudge.sentence;
                if let FaultKind::Flap { down, up, .. } = fault {
                    effect.rhythm = Some(Rhythm { on: *down, off: *up });
                }
            }
            FaultKind::Links { from, to, link, both } => {
                let from = from.resolve(nodes, leader, rng)?;
                let to = to.resolve(nodes, leader, rng)?;
                effect.links = worsened_links(&from, &to, link, *both);
                let arrow = if *both { "<->" } else { "->" };
                sentence = format!("{} {arrow} {}", join(&from), join(&to));
            }
            FaultKind::Kill { .. }
            | FaultKind::KillElection
            | FaultKind::Stop { .. }
            | FaultKind::Upgrade { .. }
            | FaultKind::Downgrade { .. }
            | FaultKind::Wipe { .. } => effect.processes = each(&hit, ProcessChange::Kill),
            FaultKind::Pause { .. } => effect.processes = each(&hit, ProcessChange::Pause),
            FaultKind::CrashLoop { up, down, .. } => {
                let rhythm = Rhythm { on: *down, off: *up };
                effect.processes = each(&hit, ProcessChange::CrashLoop { rhythm });
            }
            FaultKind::PowerFailure { torn, .. } => {
                effect.processes = each(&hit, ProcessChange::PowerFailure { torn: *torn });
            }
            FaultKind::Restart { rolling, .. } => {
                let gap = rolling.map_or(Duration::ZERO, |gap| gap.0);
                let restarts = (0..).map(|k| ProcessChange::Restart { after: Span(gap * k) });
                effect.processes = hit.into_iter().zip(restarts).collect();
            }
            FaultKind::Disk { disk, .. } => effect.disks = each(&hit, *disk),
            FaultKind::HoldFsync { .. } => effect.disks = each(&hit, HELD_FSYNC),
            FaultKind::Action { .. } | FaultKind::Clients { .. } | FaultKind::Hold { .. } => {}
            FaultKind::Damage { damage, .. } => {
                effect.processes = each(&hit, ProcessChange::Kill);
                effect.damaged = each(&hit, *damage);
            }
            FaultKind::Storm { .. } | FaultKind::Script(_) => {
                return Err(ShapeError::Nothing(
                    "only the steps of a storm or a script have effects",
                ));
            }
            FaultKind::Clock { clock, .. } => effect.clocks = each(&hit, *clock),
            FaultKind::Membership { change, .. } => effect.members = each(&hit, *change),
        }
        Ok((effect, sentence))
    }

    /// Adds this effect, as it is at `elapsed` after its start, to the desired links in `matrix`.
    pub fn worsen(&self, matrix: &mut LinkMatrix, elapsed: Duration) {
        if self.rhythm.is_some_and(|rhythm| !rhythm.is_on(elapsed)) {
            return;
        }
        for change in &self.links {
            matrix.worsen(&change.from, &change.to, &change.link);
        }
    }

    /// Whether it can have any effect, given these node and link states. Killing, pausing, slowing or isolating a
    /// dead node has none, nor has pausing a paused node or delaying a cut link.
    pub fn can_touch(&self, states: &BTreeMap<NodeId, NodeState>, links: &LinkMatrix) -> bool {
        let living = |node: &NodeId| states.get(node).is_some_and(|state| state.is_alive());
        let strikes = |(node, change): (&NodeId, &ProcessChange)| match change {
            ProcessChange::Restart { .. } | ProcessChange::PowerFailure { .. } => true,
            ProcessChange::Pause => states.get(node) == Some(&NodeState::Running),
            _ => living(node),
        };
        let spoils =
            |(node, disk): (&NodeId, &DiskFault)| matches!(disk, DiskFault::BitFlip { .. }) || living(node);
        !self.damaged.is_empty()
            || !self.members.is_empty()
            || self.disks.iter().any(spoils)
            || self.clocks.keys().any(living)
            || self.processes.iter().any(strikes)
            || self.links.iter().any(|change| {
                let open = links.get(&change.from, &change.to).is_some_and(|link| !link.cut);
                open && living(&change.from) && living(&change.to)
            })
    }

    /// The state that it requires of `node` at `elapsed` after its start, if any.
    pub fn wants(&self, node: &NodeId, elapsed: Duration) -> Option<NodeState> {
        let dead = NodeState::Dead {
            asked: true,
            status: None,
        };
        match self.processes.get(node)? {
            ProcessChange::Kill | ProcessChange::PowerFailure { .. } => Some(dead),
            ProcessChange::Pause => Some(NodeState::Paused),
            ProcessChange::CrashLoop { rhythm } => rhythm.is_on(elapsed).then_some(dead),
            ProcessChange::Restart { .. } => None,
        }
    }
}

/// The same change for each of the nodes.
fn each<T: Copy>(nodes: &[NodeId], change: T) -> BTreeMap<NodeId, T> {
    nodes.iter().map(|node| (node.clone(), change)).collect()
}

fn cut_links(grudge: &Grudge) -> Vec<LinkChange> {
    grudge
        .cuts
        .iter()
        .map(|(from, to)| LinkChange {
            from: from.clone(),
            to: to.clone(),
            link: Link::CUT,
        })
        .collect()
}

fn worsened_links(from: &[NodeId], to: &[NodeId], link: &Link, both: bool) -> Vec<LinkChange> {
    let mut changes: Vec<LinkChange> = Vec::new();
    let mut add = |from: &NodeId, to: &NodeId| {
        let seen = changes
            .iter()
            .any(|change| change.from == *from && change.to == *to);
        if from != to && !seen {
            changes.push(LinkChange {
                from: from.clone(),
                to: to.clone(),
                link: *link,
            });
        }
    };
    for from in from {
        for to in to {
            add(from, to);
            if both {
                add(to, from);
            }
        }
    }
    changes
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;
    use rand::rngs::ChaCha8Rng;

    use super::*;

    #[test]
    fn a_rhythm_begins_with_on_and_knows_when_it_changes() {
        let rhythm = Rhythm {
            on: Span::from_millis(30),
            off: Span::from_millis(10),
        };
        for (at, on, left) in [
            (0, true, 30),
            (29, true, 1),
            (30, false, 10),
            (39, false, 1),
            (40, true, 30),
        ] {
            let at = Duration::from_millis(at);
            assert_eq!(rhythm.is_on(at), on, "{at:?}");
            assert_eq!(rhythm.until_change(at), Duration::from_millis(left), "{at:?}");
        }
    }

    #[test]
    fn links_are_worsened_once_each_and_never_to_the_node_itself() {
        let nodes: Vec<NodeId> = (1..=3).map(NodeId::numbered).collect();
        let fault = FaultKind::Links {
            from: Target::All,
            to: Target::All,
            link: Link::CUT,
            both: true,
        };
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let (effect, _) = Effect::resolve(&fault, &nodes, None, &mut rng).expect("it fits");
        assert_eq!(effect.links.len(), 6);
        let mut matrix = LinkMatrix::good(&nodes);
        effect.worsen(&mut matrix, Duration::ZERO);
        assert_eq!(matrix.worsened().count(), 6);
    }

    #[test]
    fn what_is_hidden_behind_another_fault_touches_nothing() {
        let nodes: Vec<NodeId> = (1..=2).map(NodeId::numbered).collect();
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let mut of = |fault: &FaultKind| Effect::resolve(fault, &nodes, None, &mut rng).expect("it fits").0;
        let links = of(&FaultKind::Links {
            from: Target::All,
            to: Target::All,
            link: Link::CUT,
            both: true,
        });
        let pause = of(&FaultKind::Pause { target: Target::All });
        let all = |state: NodeState| {
            nodes
                .iter()
                .map(|node| (node.clone(), state))
                .collect::<BTreeMap<_, _>>()
        };
        let good = LinkMatrix::good(&nodes);
        let mut cut = good.clone();
        links.worsen(&mut cut, Duration::ZERO);
        assert!(
            links.can_touch(&all(NodeState::Running), &good)
                && !links.can_touch(&all(NodeState::Running), &cut)
        );
        assert!(
            pause.can_touch(&all(NodeState::Running), &cut)
                && !pause.can_touch(&all(NodeState::Paused), &cut)
        );
    }

    #[test]
    fn a_rolling_restart_takes_one_after_the_other() {
        let nodes: Vec<NodeId> = (1..=3).map(NodeId::numbered).collect();
        let fault = FaultKind::Restart {
            target: Target::All,
            rolling: Some(Span::from_secs(2)),
        };
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let (effect, sentence) = Effect::resolve(&fault, &nodes, None, &mut rng).expect("it fits");
        let after: Vec<ProcessChange> = effect.processes.values().copied().collect();
        let expected = [0, 2, 4].map(|secs| ProcessChange::Restart {
            after: Span::from_secs(secs),
        });
        assert_eq!((after, sentence.as_str()), (expected.to_vec(), "n1, n2, n3"));
    }
}
