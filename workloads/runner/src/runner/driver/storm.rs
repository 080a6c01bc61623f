//! Turns the rounds of a storm into steps for the interpreter. The executed plan gets those steps, so that a replay
//! takes them again.

use std::time::Duration;

use nemesis::fault::script::{Condition, Load, Point, Script, Step, Verb};
use nemesis::fault::{MembershipChange, StormPart};
use nemesis::{FaultKind, NodeId, Span, Target};

use super::Driver;
use super::interpreter::Stage;
use crate::config::schedule::Turn;
use crate::config::storm::{ROUNDS, STEP_DOWN, shortest_stall};
use crate::runner::policy::pacing::whole_millis;
use crate::runner::policy::storm::rounds::{Change, Progress, Round, Rounds};
use crate::runner::policy::storm::saves::Saves;
use crate::runner::policy::takeover::SHORTEST_GAP;

/// A storm of fewer rounds is incomplete.
const FEWEST_ROUNDS: u32 = 3;
/// The shortest time that a round waits for progress.
const LEAST_TIMEOUT: Duration = Duration::from_secs(1);
/// The part of a node's startup time that [`can_afford_restart`] treats as free, because a storm would wait about as
/// long for an election anyway.
const QUICK_START: Duration = Duration::from_secs(2);
/// How long a round waits, once its majority is serving, for a node to reach an untried step of saving its state: until
/// this many writes are acknowledged or this much time has passed.
const SAVE_WITHIN: (u64, Duration) = (400, Duration::from_secs(12));
/// The number of reads that [`Progress::Reads`] waits for.
const READS: u64 = 20;
/// How much longer a replay waits for the call at which the storm has killed a node.
const SAVE_AGAIN: Duration = Duration::from_secs(3);

/// The state of a storm in progress. Its faults and points have a new name each.
pub(super) struct Storm {
    pub(super) rounds: Rounds,
    pub(super) stage: Stage,
    /// The faults of the current round, and the current delay.
    active: Vec<NodeId>,
    delay: Option<NodeId>,
    /// The fault that stalls connections, while it is active.
    stalls: Option<NodeId>,
    /// The nodes that the last round has left together.
    majority: Vec<usize>,
    /// When the current round began.
    pub(super) since: Duration,
    /// How long each round took that made progress, in ascending order.
    takeovers: Vec<Duration>,
    /// How long the first failover took. `None` until the storm has looked for one, and zero if it saw none.
    failover: Option<Duration>,
    /// How many rounds in a row have made none.
    pub(super) misses: u32,
    /// When the storm should end.
    pub(super) end: Duration,
    /// How many nodes were killed while they saved.
    save_kills: u32,
    names: u32,
}

impl Storm {
    /// How long a round waits for progress. The time grows after each miss, so that even a slow system gets to serve.
    pub(super) fn timeout(&self, limit: Duration) -> Duration {
        let usual = self.takeovers.get(self.takeovers.len() * 3 / 4);
        usual.zip(self.failover).map_or(limit, |(usual, failover)| {
            (LEAST_TIMEOUT.max(*usual * 3).max(failover * 2) * (1 << self.misses.min(8))).min(limit)
        })
    }

    fn target(&self, nodes: &[usize]) -> Target {
        Target::Named(self.rounds.names(nodes))
    }
}

/// Whether a storm can afford another restart: all its restarts, including that one, may cost at most half of the
/// `elapsed` time. A system that starts slowly would otherwise spend the storm restarting, and hold no elections.
fn can_afford_restart(restarts: u32, startup: Duration, elapsed: Duration) -> bool {
    startup.saturating_sub(QUICK_START) * (restarts + 1) <= elapsed / 2
}

/// A step that waits for `condition`, for a limited time.
pub(super) fn wait(condition: Condition, within: Duration) -> Step {
    Step::from(Verb::Await(condition)).within(within)
}

impl Driver<'_> {
    /// Returns the initial state of a storm with these `parts`, and has the load follow the leaders.
    pub(super) async fn begin_storm(&mut self, turn: &Turn, parts: &[StormPart]) -> Storm {
        let stage = self.new_stage(turn).await;
        let (config, nodes) = (self.run.config, &self.pacing.cluster.nodes);
        let mut storm = Storm {
            rounds: Rounds::new(parts, nodes, config.seed ^ self.number.rotate_left(32)),
            active: Vec::new(),
            delay: None,
            stalls: None,
            majority: Vec::from_iter(0..nodes.len()),
            since: stage.began.saturating_sub(LEAST_TIMEOUT),
            takeovers: Vec::new(),
            failover: None,
            misses: 0,
            end: stage.began + turn.lasting,
            save_kills: 0,
            names: 0,
            stage,
        };
        self.take(&mut storm, Verb::Load(Load::Leaders)).await;
        self.take(&mut storm, Verb::HoldPackets(parts.contains(&StormPart::Hold)))
            .await;
        storm
    }

    /// Takes a step, and returns whether it succeeded. A storm goes on in any case.
    pub(super) async fn take(&mut self, storm: &mut Storm, step: impl Into<Step>) -> bool {
        self.attempt_step(&mut storm.stage, step).await
    }

    /// Takes a step under a new name, and returns that name if it succeeded.
    async fn take_named(&mut self, storm: &mut Storm, step: impl Into<Step>) -> Option<NodeId> {
        storm.names += 1;
        let name: NodeId = format!("f{}", storm.names).parse().ok()?;
        self.take(storm, step.into().named(name.clone()))
            .await
            .then_some(name)
    }

    /// Runs the storm of `turn` to its end. No other fault starts or ends meanwhile.
    pub(super) async fn storm(&mut self, turn: &Turn, parts: &[StormPart]) {
        let mut storm = self.begin_storm(turn, parts).await;
        let (config, began) = (self.run.config, storm.stage.began);
        let step = self.add_step(began, &turn.fault, turn.lasting);
        let kills_at_saves = parts.contains(&StormPart::KillAtSave);
        let fewest = if self.pacing.is_paced() && !kills_at_saves {
            ROUNDS
        } else {
            FEWEST_ROUNDS
        };
        self.measure_failover(&mut storm).await;
        let mut restarts = 0;
        // More rounds do not help a system that has stopped making progress.
        while !self.is_cut_short(&storm.stage)
            && (self.now() < storm.end
                || storm.rounds.count < fewest && storm.misses as usize <= storm.takeovers.len().min(1))
        {
            self.announce_extension(self.now());
            let mut round = storm.rounds.next(self.latest_leader(&storm));
            if !can_afford_restart(restarts, self.pacing.cluster.startup, self.now() - began) {
                round = round.without_restarts();
            }
            restarts += u32::from(!round.restarts.is_empty());
            if round.until == Progress::Reads && !config.follows_storms() {
                round.until = Progress::Write;
            }
            // A change of members and a start of all nodes may need every connection. So may a bare majority, which
            // therefore gets them back after a round without progress.
            let needs_connections = matches!(round.change, Some(Change::Removal(_)))
                || round.restarts.len() == self.pacing.cluster.nodes.len()
                || storm.misses > 0;
            let stalls = parts.contains(&StormPart::LateConnection) && !needs_connections;
            self.set_stalls(&mut storm, stalls).await;
            self.note_leader(&mut storm);
            match kills_at_saves {
                true => self.kill_at_save(&mut storm, &round).await,
                false => self.play(&mut storm, &round).await,
            }
        }
        self.clear(&mut storm.stage).await;
        let shortfall = match storm.rounds.count {
            count @ ..FEWEST_ROUNDS => Some(format!("the storm ended in round {count}. Check that the system fails over, or give a longer --time-limit")),
            _ if kills_at_saves && storm.save_kills == 0 => Some(
                "no node renamed, truncated or deleted a file during the storm. Make the system take snapshots more often".to_owned(),
            ),
            _ => None,
        };
        let executed = Script {
            name: "storm".to_owned(),
            repeat: 1,
            steps: storm.stage.record,
        };
        self.end_script(turn, (step, began), executed, shortfall);
    }

    /// Records which node of the last majority leads. In a replay, the leader of that majority takes this node's place.
    fn note_leader(&self, storm: &mut Storm) {
        let Some(leader) = self.latest_leader(storm).filter(|it| storm.majority.contains(it)) else {
            return;
        };
        let mut step = Step::from(Verb::Pick(Target::Leader));
        (step.options.at, step.options.optional) = (Some(storm.target(&storm.majority)), true);
        step.options.name = Some(self.pacing.cluster.nodes[leader].clone());
        storm.stage.note(step, self.now());
    }

    /// Undoes the faults of the storm's rounds.
    pub(super) async fn heal(&mut self, storm: &mut Storm) {
        for name in std::mem::take(&mut storm.active)
            .into_iter()
            .chain(storm.delay.take())
        {
            self.take(storm, Verb::Heal(name.to_string())).await;
        }
    }

    /// The node that claims the highest term, or else the only one that has acknowledged writes in this round.
    pub(super) fn latest_leader(&self, storm: &Storm) -> Option<usize> {
        let observer = &self.run.observer;
        let writers = observer.writers(storm.since);
        let rank = |node: &usize| {
            (
                observer.claim(*node).and_then(|it| it.term),
                !storm.rounds.behind.contains(node),
            )
        };
        let only_writer = writers
            .first()
            .filter(|_| writers.len() == 1 && self.run.config.system.sends_on());
        observer
            .leaders()
            .into_iter()
            .max_by_key(rank)
            .or(only_writer.copied())
    }

    /// Plays the first round, which cuts off the leader until another node has taken over. If the leader is unknown, it
    /// cuts off one node after another, until the writes stall.
    async fn measure_failover(&mut self, storm: &mut Storm) {
        let mut failover = None;
        for suspect in 0..self.pacing.cluster.nodes.len() {
            if self.is_cut_short(&storm.stage) {
                break;
            }
            let leader = self.latest_leader(storm);
            let round = storm.rounds.first(leader.unwrap_or(suspect));
            storm.takeovers.clear();
            self.note_leader(storm);
            self.play(storm, &round).await;
            let took = storm.takeovers.first().copied();
            if round.faults.is_empty() {
                break;
            } else if leader.is_some() || took.is_none_or(|took| took >= SHORTEST_GAP) {
                self.record_failover(self.now() - storm.since, took, leader.is_some());
                failover = took;
                break;
            }
            storm.rounds.is_blind = suspect + 1 == self.pacing.cluster.nodes.len();
        }
        storm.failover = Some(failover.unwrap_or_default());
    }

    /// Takes the failover time from earlier faults of the run, or else measures it.
    pub(super) async fn learn_failover(&mut self, storm: &mut Storm) {
        match self.pacing.recovery.slowest_failover {
            Some(took) => (storm.takeovers, storm.failover) = (vec![took], Some(took)),
            None => self.measure_failover(storm).await,
        }
        self.heal(storm).await;
    }

    pub(super) async fn play(&mut self, storm: &mut Storm, round: &Round) {
        self.begin_round(storm, round).await;
        let removal = self.request_change(storm, round).await;
        self.await_progress(storm, round).await;
        if let Some(removal) = removal {
            self.take(storm, Verb::Heal(removal.to_string())).await;
        }
        let least = self
            .run
            .config
            .fault_duration
            .map_or(Duration::ZERO, |range| range.min);
        let dwell = round.dwell.max((storm.since + least).saturating_sub(self.now()));
        if !dwell.is_zero() {
            self.take(storm, Verb::Await(Condition::Time(Span(whole_millis(dwell)))))
                .await;
        }
    }

    /// Starts this round's leadership handover or member removal, if it has one. Returns the name of a removal, which
    /// the caller must heal.
    async fn request_change(&mut self, storm: &mut Storm, round: &Round) -> Option<NodeId> {
        match round.change? {
            Change::Handover(node) => {
                self.take(storm, self.action_at(STEP_DOWN, node).kind).await;
                None
            }
            Change::Removal(node) => {
                let (target, change) = (storm.target(&[node]), MembershipChange::Remove);
                self.take_named(storm, FaultKind::Membership { target, change })
                    .await
            }
        }
    }

    /// Whether connections between the nodes stall, each for as long as the measured failover or several times that.
    pub(super) async fn set_stalls(&mut self, storm: &mut Storm, is_on: bool) {
        if !is_on && let Some(name) = storm.stalls.take() {
            self.take(storm, Verb::Heal(name.to_string())).await;
        } else if is_on && storm.stalls.is_none() {
            let failover = storm.failover.filter(|it| !it.is_zero());
            let fault = FaultKind::late_connections(Span(whole_millis(shortest_stall(failover))));
            storm.stalls = self.take_named(storm, fault).await;
        }
    }

    /// Injects the faults of a round before it undoes those of the last, so that no node catches up in between.
    pub(super) async fn begin_round(&mut self, storm: &mut Storm, round: &Round) {
        if round.until == Progress::Reads {
            self.take(storm, Verb::Load(Load::Reads)).await;
        }
        let mut ending = std::mem::take(&mut storm.active);
        for fault in &round.faults {
            let name = self.take_named(storm, fault.clone()).await;
            storm.active.extend(name);
        }
        if !round.restarts.is_empty() {
            let kill = Verb::Kill(storm.target(&round.restarts));
            ending.splice(..0, self.take_named(storm, kill).await);
        }
        (storm.since, storm.majority) = (self.now(), round.majority.clone());
        for name in ending
            .into_iter()
            .chain(storm.delay.take_if(|_| round.delay.is_some()))
        {
            self.take(storm, Verb::Heal(name.to_string())).await;
        }
        if let Some(delay) = &round.delay {
            storm.delay = self.take_named(storm, delay.clone()).await;
        }
    }

    /// Waits for the progress that a round asks for, or until a node is caught while it saves.
    async fn await_progress(&mut self, storm: &mut Storm, round: &Round) {
        let is_split = round
            .faults
            .iter()
            .any(|it| matches!(it, FaultKind::Partition { .. }));
        let has_clients = round
            .majority
            .iter()
            .any(|node| *node < self.pacing.cluster.clients);
        let condition = match round.until {
            Progress::Nothing => return,
            Progress::Reads => Condition::Read,
            Progress::Write if has_clients => Condition::Write,
            Progress::Write | Progress::Leader => Condition::Progress,
        };
        let mut timeout = storm.timeout(self.pacing.schedule.limit);
        // After a restart of all nodes, allow the longest timeout. Some systems start only while all nodes are
        // connected, so the next partition must not come early.
        if round.restarts.len() == self.pacing.cluster.nodes.len() {
            timeout = self.pacing.schedule.limit;
        }
        if !round.restarts.is_empty() {
            timeout += self.pacing.cluster.startup;
        }
        let at = (is_split && condition != Condition::Read).then(|| storm.target(&round.majority));
        let mut progress = wait(condition, timeout);
        progress.options.at = at;
        progress.options.count = (condition == Condition::Read).then_some(READS);
        if self.take(storm, progress).await {
            storm.takeovers.push(self.now() - storm.since);
            storm.takeovers.sort();
            storm.misses = 0;
        } else {
            storm.misses += u32::from(!storm.stage.is_at_call());
        }
        if condition == Condition::Read {
            self.take(storm, Verb::Load(Load::Leaders)).await;
        }
    }

    /// Plays a round until a node of its majority reaches an untried step of saving. Kills that node, and makes it lead.
    async fn kill_at_save(&mut self, storm: &mut Storm, round: &Round) {
        self.begin_round(storm, round).await;
        storm.stage.saves.lock().is_serving = false;
        let mut arm = Step::from(Verb::Arm(Point::Save));
        arm.options.at = Some(storm.target(&round.majority));
        let release = Verb::Release(
            self.take_named(storm, arm)
                .await
                .map_or_else(String::new, |it| it.to_string()),
        );
        self.await_progress(storm, round).await;
        storm.stage.saves.lock().is_serving = true;
        // Stay in this round so that a node has time to take a snapshot. Steps such as saving a vote recur in every
        // round, so a new round would catch one of those first.
        let mut writes = wait(
            Condition::Write,
            SAVE_WITHIN.1.min(storm.end.saturating_sub(self.now())),
        );
        writes.options.count = Some(SAVE_WITHIN.0);
        self.take(storm, writes).await;
        let Some((name, what, _)) = storm.stage.saves.lock().caught.clone() else {
            // Every step that the system takes has had its turn, so start again.
            self.take(storm, release).await;
            *storm.stage.saves.lock() = Saves::default();
            return;
        };
        let node = self.place_of(&name);
        let target = storm.target(&[node]);
        self.explain(
            &FaultKind::Kill {
                target: target.clone(),
            }
            .into(),
            &format!("{name} {what}"),
        );
        self.take(storm, wait(Condition::Point, SAVE_AGAIN).named(name))
            .await;
        let kill = self.take_named(storm, Verb::Kill(target)).await;
        self.take(storm, release).await;
        storm.save_kills += 1;
        match kill {
            // The node can be made to lead only once it has a write that the minority lacks.
            Some(kill) if self.run.observer.writers(storm.since).is_empty() => {
                self.take(storm, Verb::Heal(kill.to_string())).await;
                self.await_progress(
                    storm,
                    &Round {
                        restarts: vec![node],
                        ..round.clone()
                    },
                )
                .await;
            }
            // It stays down until the next cut, so that its old leader cannot repair it.
            kill => storm.active.extend(kill),
        }
        let succession = storm.rounds.succession(node);
        self.play(storm, &succession).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_slow_restarts_are_rationed() {
        let [quick, slow, elapsed] = [1, 12, 50].map(Duration::from_secs);
        assert!(can_afford_restart(100, quick, Duration::ZERO));
        assert!(!can_afford_restart(0, slow, Duration::ZERO));
        assert!(can_afford_restart(1, slow, elapsed));
        assert!(!can_afford_restart(2, slow, elapsed));
    }
}
