//! Carries out a storm. The history gets each of its faults, and the executed plan gets one step for all of them.

use std::sync::Arc;
use std::time::Duration;

use nemesis::backend::lab::Catcher;
use nemesis::fault::{HoldPoint, MembershipChange, StormPart};
use nemesis::{ArmedHold, FaultId, FaultKind, FaultSpec, Span, Target};
use parking_lot::Mutex;

use super::Driver;
use super::actions::Action;
use super::recovery::CALM_START;
use crate::analysis::{Isolation, Note};
use crate::config::schedule::Turn;
use crate::config::storm::{ROUNDS, STEP_DOWN};
use crate::runner::pacing::whole_millis;
use crate::runner::storm::rounds::{Change, Progress, Round, Rounds};
use crate::runner::storm::saves::Saves;
use crate::runner::storm::traffic::Traffic;
use crate::runner::takeover::SHORTEST_GAP;
use crate::simulation::guest;

/// How often a round checks its progress.
const POLL: Duration = Duration::from_millis(2);
/// A storm of fewer rounds is incomplete.
const FEWEST_ROUNDS: u32 = 3;
/// The shortest time that a round waits for progress.
const LEAST_TIMEOUT: Duration = Duration::from_secs(1);
/// The part of a node's startup time that [`can_afford_restart`] treats as free, because a storm would wait about as
/// long for an election anyway.
const QUICK_START: Duration = Duration::from_secs(2);
/// The number of reads that [`Progress::Reads`] waits for.
const READS: u32 = 20;
/// How long a round waits, once its majority is serving, for a node to reach an untried step of saving its state: until
/// this many writes are acknowledged or this much time has passed.
const SAVE_WITHIN: (u64, Duration) = (400, Duration::from_secs(12));

/// The state of a storm in progress.
pub(super) struct Storm {
    pub(super) rounds: Rounds,
    /// The faults of the current round, and the current delay.
    active: Vec<FaultId>,
    delay: Option<FaultId>,
    late: Vec<LateConnection>,
    /// The latest leadership handover action, kept until its result is recorded.
    handover: Option<Action>,
    /// When the current round began.
    pub(super) since: Duration,
    /// How long each round took that made progress, in ascending order.
    takeovers: Vec<Duration>,
    /// How long the first failover took. `None` until the storm has looked for one, and zero if it saw none.
    failover: Option<Duration>,
    /// How many rounds in a row have made none.
    pub(super) misses: u32,
    /// When the storm should end, and when the load ends at the latest.
    pub(super) end: Duration,
    deadline: Duration,
    saves: Arc<Mutex<Saves>>,
    /// How many nodes were killed while they saved.
    save_kills: u32,
}

/// A hold that delays a connection between two nodes. It may not have caught a connection yet.
struct LateConnection {
    hold: ArmedHold,
    fault: FaultSpec,
    /// The number of half rounds until the hold is released.
    left: u32,
}

impl Storm {
    /// How long a round waits for progress. The time grows after each miss, so that even a slow system gets to serve.
    pub(super) fn timeout(&self, limit: Duration) -> Duration {
        let usual = self.takeovers.get(self.takeovers.len() * 3 / 4);
        usual.zip(self.failover).map_or(limit, |(usual, failover)| {
            (LEAST_TIMEOUT.max(*usual * 3).max(failover * 2) * (1 << self.misses.min(8))).min(limit)
        })
    }
}

/// Whether a storm can afford another restart: all its restarts, including that one, may cost at most half of the
/// `elapsed` time. A system that starts slowly would otherwise spend the storm restarting, and hold no elections.
fn can_afford_restart(restarts: u32, startup: Duration, elapsed: Duration) -> bool {
    startup.saturating_sub(QUICK_START) * (restarts + 1) <= elapsed / 2
}

impl Driver<'_> {
    /// Returns the initial state of a storm with these `parts`, and switches the clients to the storm's routing of
    /// requests.
    pub(super) async fn begin_storm(&mut self, turn: &Turn, parts: &[StormPart]) -> Storm {
        if self.executed.is_empty() && self.await_writes(Duration::ZERO).await {
            self.measure_widths(self.now() + CALM_START.min(turn.lasting / 6))
                .await;
        }
        let (config, began, cluster) = (self.run.config, self.now(), &self.pacing.cluster);
        let storm = Storm {
            rounds: Rounds::new(parts, &cluster.nodes, config.seed ^ self.number.rotate_left(32)),
            active: Vec::new(),
            delay: None,
            late: Vec::new(),
            handover: None,
            since: began.saturating_sub(LEAST_TIMEOUT),
            takeovers: Vec::new(),
            failover: None,
            misses: 0,
            end: began + turn.lasting,
            deadline: config.longest_load().saturating_sub(self.pacing.schedule.calm),
            saves: Arc::default(),
            save_kills: 0,
        };
        self.set_storm(true, parts.contains(&StormPart::Hold));
        storm
    }

    /// Runs the storm of `turn` to its end. No other fault starts or ends meanwhile.
    pub(super) async fn storm(&mut self, turn: &Turn, parts: &[StormPart]) {
        let mut storm = self.begin_storm(turn, parts).await;
        let (config, began) = (self.run.config, self.now());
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
        while !self.is_cut_short(&storm)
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
            match kills_at_saves {
                true => self.kill_at_save(&mut storm, &round).await,
                false => self.play(&mut storm, &round).await,
            }
        }
        self.heal(&mut storm).await;
        self.end_action(storm.handover.take(), Some("the storm")).await;
        self.set_storm(false, false);
        let shortfall = match storm.rounds.count {
            count @ ..FEWEST_ROUNDS => Some(format!("the storm ended in round {count}. Check that the system fails over, or give a longer --time-limit")),
            _ if kills_at_saves && storm.save_kills == 0 => Some(
                "no node renamed, truncated or deleted a file during the storm. Make the system take snapshots more often".to_owned(),
            ),
            _ => None,
        };
        self.named.stormed(&turn.fault, shortfall);
        self.number += 1;
        self.executed[step].lasting = Span(whole_millis(self.now() - began));
        self.pacing.started(turn, self.now().saturating_sub(turn.lasting));
    }

    /// Undoes all faults of the storm.
    pub(super) async fn heal(&self, storm: &mut Storm) {
        self.release_connections(storm, |_| true).await;
        for id in std::mem::take(&mut storm.active)
            .into_iter()
            .chain(storm.delay.take())
        {
            self.undo(id).await;
        }
    }

    pub(super) fn set_storm(&self, routes_requests: bool, holds_packets: bool) {
        let (config, clients) = (self.run.config, self.pacing.cluster.clients);
        let traffic = || Traffic::new(clients, config.concurrency, config.system.sends_on());
        *self.run.observer.storm.lock() = routes_requests.then(traffic);
        if let Some(lab) = self.run.cluster.lab() {
            lab.hold_cut_packets(holds_packets);
        }
    }

    fn traffic<T>(&self, access: impl FnOnce(&mut Traffic) -> T) -> T {
        access(
            self.run
                .observer
                .storm
                .lock()
                .as_mut()
                .expect("a storm is in progress"),
        )
    }

    pub(super) fn is_cut_short(&self, storm: &Storm) -> bool {
        self.stopped() || self.now() >= storm.deadline || guest::branched().is_some()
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
            if self.is_cut_short(storm) {
                break;
            }
            let leader = self.latest_leader(storm);
            let round = storm.rounds.first(leader.unwrap_or(suspect));
            storm.takeovers.clear();
            self.play(storm, &round).await;
            let took = storm.takeovers.first().copied();
            if round.faults.is_empty() {
                break;
            } else if leader.is_some() || took.is_none_or(|took| took >= SHORTEST_GAP) {
                self.record_failover(storm, took, leader.is_some());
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

    fn record_failover(&mut self, storm: &Storm, failover: Option<Duration>, aimed: bool) {
        let recovery = &mut self.pacing.recovery;
        recovery.slowest_failover = recovery.slowest_failover.max(failover);
        let millis = |time: Duration| time.as_millis() as u64;
        let isolation = Isolation {
            aimed,
            lasted_ms: millis(self.now() - storm.since),
            failover_ms: failover.map(millis),
            limit_ms: millis(self.pacing.schedule.limit),
        };
        Note::Isolation(isolation).record(&self.run.recorder, "isolation");
    }

    pub(super) async fn play(&mut self, storm: &mut Storm, round: &Round) {
        self.begin_round(storm, round).await;
        self.turn_late_connections(storm, round).await;
        let change = self.request_change(storm, round).await;
        self.await_progress(storm, round).await;
        self.turn_late_connections(storm, round).await;
        self.end_action(storm.handover.take_if(|it| it.is_finished()), None)
            .await;
        if let Some(removal) = change {
            self.release_connections(storm, |_| true).await;
            self.undo(removal).await;
        }
        let least = self
            .run
            .config
            .fault_duration
            .map_or(Duration::ZERO, |range| range.min);
        self.sleep_until((self.now() + round.dwell).max(storm.since + least))
            .await;
    }

    /// Starts this round's leadership handover or member removal, if it has one. For a removal, returns the fault's ID,
    /// which the caller must undo.
    async fn request_change(&mut self, storm: &mut Storm, round: &Round) -> Option<FaultId> {
        match round.change? {
            Change::Handover(node) => {
                self.end_action(storm.handover.take(), Some("the storm")).await;
                let system = &self.run.config.system;
                if !system.deployment.faults.contains_key(STEP_DOWN) {
                    self.run.nemesis.lock().define_handover(STEP_DOWN);
                }
                storm.handover = self.begin_action(STEP_DOWN, node).await;
                None
            }
            Change::Removal(node) => {
                self.release_connections(storm, |_| true).await;
                let (target, change) = (self.target_of([node]), MembershipChange::Remove);
                self.inject(FaultKind::Membership { target, change }).await
            }
        }
    }

    /// Counts down the held connections, releases those that are due, and may start to hold another. Called twice in
    /// each round.
    async fn turn_late_connections(&self, storm: &mut Storm, round: &Round) {
        storm.late.iter_mut().for_each(|late| late.left -= 1);
        self.release_connections(storm, |late| late.left == 0).await;
        // Hold no connection until the first round has measured the failover time, which a hold could distort.
        if let Some((link, left)) = storm
            .rounds
            .late_connection(&round.majority)
            .filter(|_| storm.failover.is_some())
        {
            let [from, to] = link.map(|node| Target::Named(storm.rounds.names(&[node])));
            let fault = FaultKind::hold(from, HoldPoint::Connection { to }, Vec::new()).into();
            storm.late.extend(
                self.arm(&fault, &[])
                    .await
                    .map(|hold| LateConnection { hold, fault, left }),
            );
        }
    }

    /// Releases the connection holds that `is_due` selects. Those that caught a connection are recorded in the history.
    async fn release_connections(&self, storm: &mut Storm, is_due: fn(&LateConnection) -> bool) {
        for late in Vec::from_iter(storm.late.extract_if(.., |it| is_due(it))) {
            if let Some(id) = self.report_hold(late.hold, &late.fault).await {
                self.undo(id).await;
            }
        }
    }

    /// Injects the faults of a round before it undoes those of the last, so that no node catches up in between.
    pub(super) async fn begin_round(&mut self, storm: &mut Storm, round: &Round) {
        self.traffic(|it| it.only_reads = (round.until == Progress::Reads).then_some(0));
        let mut ending = std::mem::take(&mut storm.active);
        for fault in &round.faults {
            storm.active.extend(self.inject(fault.clone()).await);
        }
        if !round.restarts.is_empty() {
            let target = Target::Named(storm.rounds.names(&round.restarts));
            ending.splice(..0, self.inject(FaultKind::Kill { target }).await);
        }
        // Reads from before the restart do not count.
        self.traffic(|it| it.only_reads = it.only_reads.and(Some(0)));
        storm.since = self.now();
        for id in ending
            .into_iter()
            .chain(storm.delay.take_if(|_| round.delay.is_some()))
        {
            self.undo(id).await;
        }
        if let Some(delay) = &round.delay {
            storm.delay = self.inject(delay.clone()).await;
        }
    }

    pub(super) async fn inject(&mut self, fault: FaultKind) -> Option<FaultId> {
        let (applied, _) = self.apply(&fault.into(), self.number, self.now()).await?;
        Some(applied.id)
    }

    /// Waits for the progress that a round asks for, or until a node is caught while it saves.
    async fn await_progress(&self, storm: &mut Storm, round: &Round) {
        let (observer, since) = (&self.run.observer, storm.since);
        let is_split = round
            .faults
            .iter()
            .any(|it| matches!(it, FaultKind::Partition { .. }));
        let earlier_claims = observer.claims();
        let is_new_leader = |node: &usize| {
            round.majority.contains(node) && observer.claim(*node) != earlier_claims.get(node).copied()
        };
        let has_written = || {
            observer
                .writers(since)
                .iter()
                .any(|node| !is_split || round.majority.contains(node))
        };
        let has_clients = round
            .majority
            .iter()
            .any(|node| *node < self.pacing.cluster.clients);
        let has_progress = || match round.until {
            Progress::Nothing => true,
            Progress::Reads => self.traffic(|it| it.only_reads >= Some(READS)),
            Progress::Write if has_clients => has_written(),
            Progress::Write | Progress::Leader => {
                observer.leaders().iter().any(is_new_leader) || has_written()
            }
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
        if round.until == Progress::Leader {
            self.traffic(|it| it.electing.clone_from(&round.majority));
        }
        // A bare majority may be unable to progress without a connection that is held, so release the holds if it
        // stalls.
        if !storm.late.is_empty() && !self.await_condition(storm, timeout / 3, has_progress).await {
            self.release_connections(storm, |_| true).await;
        }
        if !self.await_condition(storm, timeout, has_progress).await {
            storm.misses += u32::from(storm.saves.lock().caught.is_none());
        } else if round.until != Progress::Nothing {
            storm.takeovers.push(self.now() - since);
            storm.takeovers.sort();
            storm.misses = 0;
        }
        self.traffic(|it| (it.electing, it.only_reads) = (Vec::new(), None));
    }

    /// Returns whether `is_met` became true within `timeout`, and before a node was caught while it saves.
    pub(super) async fn await_condition(
        &self,
        storm: &Storm,
        timeout: Duration,
        is_met: impl Fn() -> bool,
    ) -> bool {
        let end = self.now() + timeout;
        while !is_met() {
            if self.now() >= end || self.is_cut_short(storm) || storm.saves.lock().caught.is_some() {
                return false;
            }
            self.sleep_until(self.now() + POLL).await;
        }
        true
    }

    /// Plays a round until a node of its majority reaches an untried step of saving. Kills that node, and makes it lead.
    async fn kill_at_save(&mut self, storm: &mut Storm, round: &Round) {
        self.begin_round(storm, round).await;
        let trap = |&node: &usize| {
            let saves = storm.saves.clone();
            let catches: Catcher = Box::new(move |step| saves.lock().catches(node, step));
            self.run
                .cluster
                .lab()?
                .trap_calls(&self.pacing.cluster.nodes[node], catches)
        };
        storm.saves.lock().is_serving = false;
        let traps = Vec::from_iter(round.majority.iter().filter_map(trap));
        self.await_progress(storm, round).await;
        storm.saves.lock().is_serving = true;
        let observer = &self.run.observer;
        let enough = observer.acknowledged() + SAVE_WITHIN.0;
        // Stay in this round so that a node has time to take a snapshot. Steps such as saving a vote recur in every
        // round, so a new round would catch one of those first.
        let is_over = || observer.acknowledged() >= enough || self.now() >= storm.end;
        self.await_condition(storm, SAVE_WITHIN.1, is_over).await;
        let Some((node, what)) = storm.saves.lock().caught.clone() else {
            // Every step that the system takes has had its turn, so start again.
            drop(traps);
            *storm.saves.lock() = Saves::default();
            return;
        };
        let name = self.pacing.cluster.nodes[node].clone();
        let kill = FaultKind::Kill {
            target: Target::Named(vec![name.clone()]),
        };
        self.explain(&kill.clone().into(), &format!("{name} {what}"));
        let kill = self.inject(kill).await;
        drop(traps);
        storm.saves.lock().caught = None;
        storm.save_kills += 1;
        match kill {
            // The node can be made to lead only once it has a write that the minority lacks.
            Some(kill) if self.run.observer.writers(storm.since).is_empty() => {
                self.undo(kill).await;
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
