//! Draws the rounds of a storm, without I/O or a clock.
//!
//! Most rounds cut the leader off from a new bare majority, before the nodes of the last minority have caught up. The
//! logs therefore differ at each election, and every new leader has something to repair.

use std::ops::Range;
use std::time::Duration;

use nemesis::fault::StormPart;
use nemesis::fault::link::{Delay, Distribution, Link};
use nemesis::{Direction, FaultKind, NodeId, Shape, Span, Target};
use rand::rngs::ChaCha8Rng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};

/// The links get another delay after this many rounds.
const DELAY_EVERY: u32 = 8;
/// The delays in milliseconds. They give a cut the time to fall between a message and the next.
const DELAY_MS: Range<f64> = 4.0..30.0;
/// All nodes restart in the second round, and again after this many.
const OUTAGE_EVERY: u32 = 16;
/// How long a round lasts after its progress, in milliseconds: from less than a round trip to hundreds of writes.
const DWELL_MS: Range<f64> = 15.0..900.0;
/// Replaces [`DWELL_MS`] if writes continue whichever node is cut off, so that a write does not show that an election
/// has finished. Some of these rounds outlast the usual failure detectors.
const BLIND_DWELL_MS: Range<f64> = 100.0..10_000.0;
/// How soon the next round interrupts a handover, in milliseconds.
const INTERRUPT_MS: Range<f64> = 2.0..120.0;
/// How long clients read from a node that was made to lead.
const READING: Duration = Duration::from_millis(300);

/// The progress that a round waits for, among the nodes of its majority.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::runner) enum Progress {
    Nothing,
    /// A new claim to lead, or else an acknowledged write.
    Leader,
    Write,
    /// Successful reads. No write is sent before them, since it might repair a node that did not replay its log.
    Reads,
}

/// A request to the cluster about one of its nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::runner) enum Change {
    /// Leadership is handed over to this node.
    Handover(usize),
    /// The node is removed, and added again once the others have acknowledged a write.
    Removal(usize),
}

/// One step of a storm. Nodes are identified by their index in the cluster.
#[derive(Debug, Clone, PartialEq)]
pub(in crate::runner) struct Round {
    pub(in crate::runner) majority: Vec<usize>,
    /// The faults that replace those of the previous round.
    pub(in crate::runner) faults: Vec<FaultKind>,
    /// A delay that replaces the previous one.
    pub(in crate::runner) delay: Option<FaultKind>,
    /// The nodes that are killed and started again as the round begins.
    pub(in crate::runner) restarts: Vec<usize>,
    /// The handover or member removal to request once the faults of the previous round have ended.
    pub(in crate::runner) change: Option<Change>,
    pub(in crate::runner) until: Progress,
    /// How long it lasts after that.
    pub(in crate::runner) dwell: Duration,
}

impl Round {
    /// The same round, in which no node is killed.
    pub(in crate::runner) fn without_restarts(mut self) -> Self {
        self.restarts.clear();
        if self.until == Progress::Reads {
            self.until = Progress::Write;
        }
        self
    }
}

/// The generator of one storm's rounds.
pub(in crate::runner) struct Rounds {
    parts: Vec<StormPart>,
    nodes: Vec<NodeId>,
    random: ChaCha8Rng,
    /// How many rounds [`Self::next`] has drawn.
    pub(in crate::runner) count: u32,
    /// The nodes outside the last majority.
    pub(in crate::runner) behind: Vec<usize>,
    /// Whether the last round ended as soon as it had a leader.
    has_just_voted: bool,
    /// Whether the writes go on whichever node is cut off, as when each queue or shard has a leader of its own.
    pub(in crate::runner) is_blind: bool,
}

impl Rounds {
    pub(in crate::runner) fn new(parts: &[StormPart], nodes: &[NodeId], seed: u64) -> Self {
        Self {
            parts: parts.to_vec(),
            nodes: nodes.to_vec(),
            random: ChaCha8Rng::seed_from_u64(seed),
            count: 0,
            behind: Vec::new(),
            has_just_voted: false,
            is_blind: false,
        }
    }

    /// Restarts the sequence of rounds, and returns its first: a plain partition that cuts off `leader`.
    pub(in crate::runner) fn first(&mut self, leader: usize) -> Round {
        self.count = 0;
        self.next(Some(leader))
    }

    /// The next round. The first is a plain partition that waits for a write, and so measures the failover time.
    pub(in crate::runner) fn next(&mut self, leader: Option<usize>) -> Round {
        let number = self.count;
        self.count += 1;
        let mut order = Vec::from_iter(0..self.nodes.len());
        order.shuffle(&mut self.random);
        let leader = leader.or(order.iter().copied().find(|node| !self.behind.contains(node)));
        let prefers_behind = self.random.random_bool(0.4);
        order.sort_by_key(|node| {
            (
                Some(*node) == leader,
                prefers_behind && !self.behind.contains(node),
            )
        });
        let mut round = self.split(&order);
        round.dwell = self.log_uniform(if self.is_blind { BLIND_DWELL_MS } else { DWELL_MS });
        if number % OUTAGE_EVERY == 1 && self.parts.contains(&StormPart::KillAll) {
            (round.majority, round.restarts, round.faults) = (order.clone(), order, Vec::new());
            if number == 1 || self.random.random_bool(0.5) {
                round.until = Progress::Reads;
            }
        } else if let Some(change) = self.change(order[0]).filter(|_| number > 0) {
            (round.majority, round.faults, round.change) = (order, Vec::new(), Some(change));
            match change {
                Change::Handover(_) if self.random.random_bool(0.5) => {
                    (round.until, round.dwell) = (Progress::Nothing, self.log_uniform(INTERRUPT_MS));
                }
                Change::Handover(_) => round.until = Progress::Leader,
                Change::Removal(_) => {}
            }
        } else if number > 0 && self.chance(StormPart::Rest, 0.25) {
            (round.majority, round.faults) = (order, Vec::new());
        } else if number > 0 && !self.parts.contains(&StormPart::KillAtSave) {
            self.vary(&mut round, &order);
        }
        if number.is_multiple_of(DELAY_EVERY) && self.parts.contains(&StormPart::Delay) {
            round.delay = Some(self.delay());
        }
        self.has_just_voted = round.dwell.is_zero();
        round
    }

    /// Decides at random whether a round hands leadership to `node`, removes it, or does neither. `node` is not the
    /// leader, and may be behind.
    fn change(&mut self, node: usize) -> Option<Change> {
        let handover = self
            .chance(StormPart::Handover, 0.2)
            .then_some(Change::Handover(node));
        handover.or(self
            .chance(StormPart::MemberChange, 0.1)
            .then_some(Change::Removal(node)))
    }

    /// Returns a round whose majority includes both `node` and `leader`. A [succession](Self::succession) round can
    /// then make `node` the leader.
    pub(in crate::runner) fn around(&mut self, node: usize, leader: Option<usize>) -> Round {
        let mut order = Vec::from_iter(0..self.nodes.len());
        order.shuffle(&mut self.random);
        order.sort_by_key(|other| *other != node && Some(*other) != leader);
        Round {
            dwell: Duration::ZERO,
            ..self.split(&order)
        }
    }

    /// A round that joins `heir`, a node of the last majority, to the last minority. If that majority acknowledged a
    /// write, no other node of the new one has it. However the system elects, `heir` must then lead.
    pub(in crate::runner) fn succession(&mut self, heir: usize) -> Round {
        let mut order = Vec::from_iter(0..self.nodes.len());
        order.sort_by_key(|node| (*node != heir, !self.behind.contains(node)));
        self.split(&order)
    }

    /// A round that separates the first nodes of `order`, a bare majority, from the rest.
    fn split(&mut self, order: &[usize]) -> Round {
        let (majority, minority) = order.split_at(order.len() / 2 + 1);
        self.behind = minority.to_vec();
        Round {
            majority: majority.to_vec(),
            faults: self.partition(&[minority, majority], Direction::Both),
            delay: None,
            restarts: Vec::new(),
            change: None,
            until: Progress::Write,
            dwell: READING,
        }
    }

    /// Draws the pace, the shape and the process faults of a round. The leader is the last node of `order`.
    fn vary(&mut self, round: &mut Round, order: &[usize]) {
        let (majority, minority) = order.split_at(round.majority.len());
        match self.random.random_range(0..20) {
            0 => round.until = Progress::Nothing,
            1..=6 => (round.until, round.dwell) = (Progress::Leader, Duration::ZERO),
            7..=12 => round.until = Progress::Leader,
            _ => {}
        }
        let mut groups = vec![minority, majority];
        if self.chance(StormPart::Bridge, 0.2) {
            // The old leader may keep a quorum through the bridge, and then no election follows.
            (groups[1], round.until) = (&majority[1..], Progress::Write);
            round.majority = order.to_vec();
        } else if self.random.random_bool(0.2) {
            groups = minority.rchunks(1).chain([majority]).collect();
        }
        let direction = match self.chance(StormPart::OneWay, 0.4) {
            false => Direction::Both,
            true if self.random.random_bool(0.7) => Direction::Out,
            true => Direction::In,
        };
        if direction == Direction::In {
            // The followers still hear the leader, so there may be no progress to wait for.
            (round.until, round.dwell) = (Progress::Nothing, self.log_uniform(DWELL_MS));
        }
        round.faults = self.partition(&groups, direction);
        // A node has the most to forget just after it has voted.
        if self.chance(StormPart::Kill, if self.has_just_voted { 0.6 } else { 0.2 }) {
            round.restarts = match self.random.random_bool(0.4) {
                true => majority.to_vec(),
                false => Vec::from_iter(order.choose(&mut self.random).copied()),
            };
        } else if self.chance(StormPart::Pause, 0.4) {
            let node = Vec::from_iter(minority.choose(&mut self.random).copied());
            let target = Target::Named(self.names(&node));
            round.faults.push(FaultKind::Pause { target });
        }
    }

    fn partition(&self, groups: &[&[usize]], direction: Direction) -> Vec<FaultKind> {
        let shape = Shape::Groups(groups.iter().map(|group| self.names(group)).collect());
        let is_wanted = self.parts.contains(&StormPart::Partition);
        Vec::from_iter(is_wanted.then_some(FaultKind::Partition { shape, direction }))
    }

    fn delay(&mut self) -> FaultKind {
        let mean = self.log_uniform(DELAY_MS).as_millis() as u64;
        let delay = Some(Delay {
            mean: Span::from_millis(mean),
            jitter: Span::from_millis(mean / 2),
            distribution: Distribution::Uniform,
        });
        FaultKind::Links {
            from: Target::All,
            to: Target::All,
            link: Link {
                delay,
                ..Link::default()
            },
            both: true,
        }
    }

    /// The names of some nodes, in the cluster's order.
    pub(in crate::runner) fn names(&self, group: &[usize]) -> Vec<NodeId> {
        let places = (0..self.nodes.len()).filter(|place| group.contains(place));
        places.map(|place| self.nodes[place].clone()).collect()
    }

    /// Whether this round has `part`. It draws in any case, so that a storm without the part is otherwise similar.
    fn chance(&mut self, part: StormPart, probability: f64) -> bool {
        self.random.random_bool(probability) && self.parts.contains(&part)
    }

    fn log_uniform(&mut self, millis: Range<f64>) -> Duration {
        Duration::from_millis(self.random.random_range(millis.start.ln()..millis.end.ln()).exp() as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn storm(parts: &[StormPart], nodes: usize) -> Rounds {
        Rounds::new(parts, &Vec::from_iter((1..=nodes).map(NodeId::numbered)), 1)
    }

    #[test]
    fn each_round_has_a_bare_majority_without_the_leader_and_only_the_given_parts() {
        for nodes in 3..=7 {
            let (mut rounds, mut leader) = (storm(&[StormPart::Partition], nodes), 0);
            for _ in 0..200 {
                let round = rounds.next(Some(leader));
                assert_eq!(round.majority.len(), nodes / 2 + 1);
                assert!(!round.majority.contains(&leader), "{round:?}");
                assert!(matches!(
                    round.faults[..],
                    [FaultKind::Partition {
                        direction: Direction::Both,
                        ..
                    }]
                ));
                assert!(round.restarts.is_empty() && round.delay.is_none(), "{round:?}");
                leader = round.majority[0];
            }
        }
    }

    #[test]
    fn majority_changes_in_each_round_if_the_leader_is_unknown() {
        let mut rounds = storm(&[StormPart::Partition], 5);
        let all = Vec::from_iter((0..200).map(|_| rounds.next(None).majority));
        assert!(
            all.windows(2)
                .all(|pair| rounds.names(&pair[0]) != rounds.names(&pair[1]))
        );
    }

    #[test]
    fn some_cuts_last_for_seconds_only_if_writes_do_not_show_the_elections() {
        for is_blind in [false, true] {
            let mut rounds = storm(&[StormPart::Partition], 3);
            rounds.is_blind = is_blind;
            let longest = (0..50).map(|_| rounds.next(None).dwell).max();
            assert_eq!(longest > Some(Duration::from_secs(5)), is_blind);
        }
    }

    #[test]
    fn heir_is_the_only_node_in_both_majorities() {
        for nodes in [3, 5] {
            let mut rounds = storm(&[StormPart::Partition], nodes);
            let before = rounds.next(Some(0)).majority;
            let mut both = rounds.succession(before[1]).majority;
            both.retain(|node| before.contains(node));
            assert_eq!(both, [before[1]]);
        }
    }

    #[test]
    fn first_restart_of_all_nodes_is_followed_by_reads() {
        let mut rounds = storm(&[StormPart::Partition, StormPart::KillAll], 3);
        let [_, outage] = [0, 1].map(|leader| rounds.next(Some(leader)));
        assert_eq!((outage.restarts.len(), outage.until), (3, Progress::Reads));
    }
}
