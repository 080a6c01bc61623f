//! Decides when faults start and end. It does no I/O and reads no clock: the [driver](super::driver) passes the time in.
//!
//! A fault that isolates a minority is held until the other nodes have taken over. After a slow failover the fault is
//! repeated, too briefly for a failover. The next fault starts when the system serves again. A plan given with `--plan`
//! keeps its own times, unless the system recovers much later than planned.
//!
//! All times are on the run's clock.

mod leader_search;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use nemesis::fault::effect::Effect;
use nemesis::{Applied, FaultId, FaultKind, FaultSpec, NodeId};
use ordeal_judge::Isolation;

use super::held_fsync::{Hold, bystanders};
use super::observer::Observer;
use super::sides::quorum_side;
use super::takeover::{Before, Takeover};
use crate::config::Settings;
use crate::config::schedule::{Schedule, Turn, aimed_at, removes_leader};
use crate::config::triggers::holds_fsyncs;
use leader_search::LeaderSearch;

/// The longest that a fault continues after a failover, and the longest rest after a recovery.
pub(crate) const SETTLE: Duration = Duration::from_secs(5);
/// A system that recovers faster than this gets no extra time before the next fault.
const QUICK: Duration = Duration::from_secs(1);
/// The system counts as serving if it acknowledged a write that started at most this long ago.
pub(crate) const JUST_NOW: Duration = Duration::from_millis(500);
/// The expected time to apply and undo a fault.
const OVERHEAD: Duration = Duration::from_secs(1);
/// The recovery limit is at least this multiple of the system's slowest start, failover or recovery.
const RECOVERY_FACTOR: u32 = 5;
/// How long the faults wait for a node that is not ready while the others serve, as a multiple of the startup time.
const STRAGGLER_FACTOR: u32 = 3;
/// Steps of a plan that start less than this far apart count as starting together.
const TOGETHER: Duration = Duration::from_millis(100);

/// The cluster under test.
pub(crate) struct Topology {
    pub nodes: Vec<NodeId>,
    /// The number of nodes that clients use, counted from the first.
    pub clients: usize,
    /// The dependencies that have no replica to take over.
    pub(crate) irreplaceable: Vec<NodeId>,
    /// How long the cluster took to start.
    pub startup: Duration,
}

/// The driver's next action.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// Cut the power for the given reason, then end the fsync hold at this index of the active faults.
    CutPower(usize, String),
    /// Undo the active fault at this index.
    End(usize),
    /// Wait for the recovery that a trigger interrupted.
    Recover,
    /// Nothing is due.
    Wait,
    /// Start the next fault once a write is acknowledged.
    StartWhenServing,
    /// Start the next fault.
    Start,
}

/// Why a fault is active.
enum Purpose {
    /// It is the step at this index of the executed plan.
    Step(usize),
    /// It holds fsyncs. Its step keeps the planned length, however early the power fails.
    Hold(Hold),
}

/// A fault that is applied.
struct Active {
    id: FaultId,
    effect: Effect,
    turn: Turn,
    purpose: Purpose,
    started: Duration,
    /// When it ends, unless it is held.
    due: Duration,
    /// When it ends at the latest.
    deadline: Duration,
    takeover: Option<Takeover>,
    /// Whether it is part of a search for the leader.
    searching: bool,
}

/// A fault that has ended, with its measurements.
pub(crate) struct Ended {
    pub id: FaultId,
    pub effect: Effect,
    /// Its index in the executed plan, if that step should record how long it `lasted`.
    pub step: Option<usize>,
    pub lasted: Duration,
    pub isolation: Option<Isolation>,
    /// How long the failover took, if that was longer than a fault usually lasts.
    pub(crate) slow_failover: Option<Duration>,
}

/// How the system has recovered so far.
#[derive(Default)]
pub(crate) struct Recovery {
    /// When the last fault was healed, if no write has been acknowledged since.
    pub since: Option<Duration>,
    /// Whether a trigger interrupted the wait for recovery.
    pub is_owed: bool,
    /// Whether the last complete wait for the nodes ended with one of them not ready.
    pub(crate) has_timed_out: bool,
    pub(crate) slowest: Option<Duration>,
    pub(crate) slowest_failover: Option<Duration>,
    /// The duration of the longest audit that the system has passed.
    slowest_audit: Option<Duration>,
    /// When the system failed an audit, if it did.
    pub(crate) overdue: Option<Duration>,
}

/// The policy for one run's faults.
pub(crate) struct Pacing<'a> {
    config: &'a Settings,
    pub cluster: Topology,
    observer: Arc<Observer>,
    pub schedule: Schedule,
    active: Vec<Active>,
    next_start: Duration,
    /// Faults that end late postpone `next_start`. It already includes such delays up to this time, so that overlapping
    /// ones are not counted twice.
    delayed_until: Duration,
    pub recovery: Recovery,
    search: LeaderSearch,
    /// Faults that stayed active for the longest failover time without causing one. They are not prolonged again.
    futile: Vec<FaultSpec>,
    /// How many writes were acknowledged when each fault started.
    progress: Vec<u64>,
    /// How long a stall is observed beyond the recovery limit and one timeout.
    pub(crate) margin: Duration,
    /// How much later the load ends, to make up for waits for recovery.
    pub overtime: Duration,
}

impl<'a> Pacing<'a> {
    pub(crate) fn new(
        config: &'a Settings,
        cluster: Topology,
        observer: Arc<Observer>,
        schedule: Schedule,
    ) -> Self {
        Self {
            config,
            cluster,
            observer,
            next_start: schedule.first,
            schedule,
            active: Vec::new(),
            delayed_until: Duration::ZERO,
            recovery: Recovery::default(),
            search: LeaderSearch::default(),
            futile: Vec::new(),
            progress: Vec::new(),
            margin: SETTLE,
            overtime: Duration::ZERO,
        }
    }

    /// Whether the faults follow the system's pace, and not the times of a given plan.
    pub(crate) fn is_paced(&self) -> bool {
        self.config.plan.is_none()
    }

    /// Whether no fault is active.
    pub(crate) fn is_calm(&self) -> bool {
        self.active.is_empty()
    }

    /// Updates the failover and recovery measurements from the observer.
    pub(crate) fn observe(&mut self, now: Duration) {
        let (observer, recovery) = (&self.observer, &mut self.recovery);
        for takeover in self
            .active
            .iter_mut()
            .filter_map(|active| active.takeover.as_mut())
        {
            takeover.observe(observer, now);
        }
        if let Some(healed) = recovery.since.take_if(|healed| observer.has_served(*healed)) {
            recovery.slowest = recovery.slowest.max(Some(now - healed));
        }
    }

    /// What to do now. `awaits_trigger` is whether a step waits for its event.
    pub(crate) fn next(&self, now: Duration, awaits_trigger: bool) -> Action {
        if let Some((place, why)) = self.broken_hold(now) {
            Action::CutPower(place, why)
        } else if let Some(place) = self.active.iter().position(|active| self.is_over(active, now)) {
            Action::End(place)
        } else if self.recovery.is_owed && self.is_calm() && !self.is_trigger_next(now) {
            Action::Recover
        } else if now < self.next_start || self.is_paced() && awaits_trigger || !self.has_room(now) {
            Action::Wait
        } else if self.is_paced() && self.is_calm() && !self.is_serving(now) && self.has_turn(now) {
            Action::StartWhenServing
        } else {
            Action::Start
        }
    }

    /// The times at which [`Self::next`] may change even if the clients report nothing new.
    pub(crate) fn appointments(&self) -> impl Iterator<Item = Duration> {
        self.active
            .iter()
            .map(|active| active.due)
            .chain([self.next_start])
    }

    /// When each active fault is due to end and the next one to start, in a given plan. Paced faults have no fixed times.
    pub(crate) fn timetable(&self) -> impl Iterator<Item = (Duration, &'static str, &FaultSpec)> {
        let ends = self.active.iter().map(|it| (it.due, "end", &it.turn.fault));
        let start = self
            .schedule
            .turns
            .front()
            .map(|turn| (self.next_start, "start", &turn.fault));
        ends.chain(start).filter(|_| !self.is_paced())
    }

    fn is_serving(&self, now: Duration) -> bool {
        self.observer.has_served(now.saturating_sub(JUST_NOW))
    }

    /// The nodes that can still form a quorum under the active faults, and these other `effects`.
    fn quorum<'e>(&'e self, mut effects: Vec<&'e Effect>) -> super::sides::Nodes {
        effects.extend(self.active.iter().map(|active| &active.effect));
        quorum_side(&self.cluster.nodes, &effects)
    }

    fn is_over(&self, active: &Active, now: Duration) -> bool {
        let is_held = |takeover: &Takeover| {
            let dwell = self.config.timeout.min(SETTLE);
            let waits = self.config.workload.needs("lock");
            // Stop holding the fault if overlapping faults have left no quorum that could take over.
            !takeover.is_complete(&self.observer, dwell, waits, now)
                && !self.quorum(Vec::new()).is_disjoint(&takeover.others)
        };
        let is_held = active.takeover.as_ref().is_some_and(is_held);
        now >= active.due && (now >= active.deadline || !is_held)
    }

    /// Whether another fault may start beside the active ones.
    fn has_room(&self, now: Duration) -> bool {
        if !self.is_paced() || self.is_calm() {
            return true;
        }
        // Start no further fault while the first failover is being measured.
        let measures = |active: &Active| {
            self.recovery.slowest_failover.is_none()
                && active.takeover.as_ref().is_some_and(|takeover| takeover.aimed)
        };
        // Overlapping more faults tests nothing if no write was acknowledged under the last ones.
        let earlier = self.progress.iter().rev().nth(self.schedule.at_once);
        self.active.len() < self.schedule.at_once
            && !self
                .active
                .iter()
                .any(|active| now >= active.due || measures(active))
            && earlier != Some(&self.observer.acknowledged())
    }

    /// Whether the schedule still has a fault that may start at `now` or later.
    pub(crate) fn has_turn(&self, now: Duration) -> bool {
        self.next_turn(now).is_some()
    }

    /// Returns the next scheduled fault that may still start. Unlike [`Pacing::take_turn`], leaves it in the schedule.
    pub(crate) fn next_turn(&self, now: Duration) -> Option<&Turn> {
        self.schedule.turns.iter().find(|turn| self.is_wanted(turn, now))
    }

    fn is_wanted(&self, turn: &Turn, now: Duration) -> bool {
        if turn.owed {
            now < self.load_limit()
        } else {
            now + turn.lasting + self.schedule.calm / 2 <= self.config.time_limit
        }
    }

    /// The latest end of the load.
    pub(crate) fn load_limit(&self) -> Duration {
        self.config.longest_load() + self.overtime
    }

    /// When the load could end if it had only the first `count` of the faults that must still run.
    fn earliest_end(&self, now: Duration, count: usize) -> Duration {
        let each = OVERHEAD + self.recovery.slowest.unwrap_or_default();
        let owed = self.schedule.turns.iter().filter(|turn| turn.owed);
        let needed: Duration = owed
            .take(count)
            .map(|turn| turn.period.max(turn.lasting) + each)
            .sum();
        now + needed + self.schedule.calm
    }

    /// The load time that remains after reserving time for the faults that must still run.
    fn spare_time(&self, now: Duration) -> Duration {
        let end = match self.config.ops {
            Some(_) => self.config.time_limit,
            None => self.load_limit(),
        };
        end.saturating_sub(self.earliest_end(now, usize::MAX))
    }

    /// How much of the time that the run has `waited` must be made up for, so that `count` more of the faults that
    /// must run still fit.
    pub(crate) fn overtime_after(&self, waited: Duration, now: Duration, count: usize) -> Duration {
        if !self.is_paced() || waited < QUICK || count == 0 {
            return self.overtime;
        }
        let lacking = self
            .earliest_end(now, count)
            .saturating_sub(self.config.longest_load());
        whole_millis(lacking.min(waited)).max(self.overtime)
    }

    /// Whether the next step of a given plan is due and only arms a trigger. Such a step must not wait for a recovery.
    ///
    /// False if a timed fault starts together with the trigger. The trigger waits for that fault's effect, so the two
    /// must not be separated.
    pub(crate) fn is_trigger_next(&self, now: Duration) -> bool {
        let turns = &self.schedule.turns;
        if self.is_paced()
            || now < self.next_start
            || !turns.front().is_some_and(|turn| self.is_wanted(turn, now))
        {
            return false;
        }
        let waits = turns.iter().take_while(|turn| turn.fault.trigger.is_some());
        let periods: Vec<Duration> = waits.map(|turn| turn.period).collect();
        periods.len() == turns.len() || periods.iter().sum::<Duration>() >= TOGETHER
    }

    // ---- Starting faults ----

    /// Removes and returns the next turn that is required or fits in the remaining time.
    pub(crate) fn take_turn(&mut self, now: Duration) -> Option<Turn> {
        let place = self
            .schedule
            .turns
            .iter()
            .position(|turn| self.is_wanted(turn, now))?;
        self.schedule.turns.drain(..=place).next_back()
    }

    /// Notes that a turn started, or was refused, at `at`.
    pub(crate) fn started(&mut self, turn: &Turn, at: Duration) {
        self.next_start = at + turn.period;
    }

    /// Notes that the fault of a turn with a trigger was injected at `at`.
    pub(crate) fn fired(&mut self, turn: &Turn, at: Duration) {
        if self.is_paced() {
            self.next_start = self.next_start.max(at + turn.period);
        }
    }

    /// Aims `fault` at the next node that may be the leader, unless other faults will find that node.
    pub(crate) fn next_suspect(&mut self, fault: &FaultSpec, now: Duration) -> Option<FaultSpec> {
        if !self.is_paced() {
            return None;
        }
        let exclusions = &self.config.exclusions;
        if self.config.knows_leader() {
            // Faults of one random node could miss the leader every time.
            let is_untested = self.config.promises_failover()
                && self.recovery.slowest_failover.is_none()
                && self.futile.is_empty()
                && !self.config.families.iter().flatten().any(removes_leader);
            let leader = self.observer.leaders().first().copied().filter(|_| is_untested)?;
            let leader = &self.cluster.nodes[leader];
            let is_permitted = |it: &FaultSpec| exclusions.permit_at(&it.kind, leader, true);
            return aimed_at(fault, leader).filter(is_permitted);
        }
        let writers = self.observer.writers(now.saturating_sub(JUST_NOW));
        self.search.next(fault, &self.cluster.nodes, &writers, exclusions)
    }

    /// Whether a leader search with this fault counts as a fault aimed at the leader. It does for
    /// `partition-one`, and for a kill or a pause of one node if the run has no other fault.
    fn search_is_binding(&self, fault: &FaultSpec) -> bool {
        let mut families = self.config.families.iter();
        let is_alone = self.config.promises_failover() && (families.len() == 1 || self.config.knows_leader());
        is_alone
            || matches!(fault.kind, FaultKind::Partition { .. }) && families.any(|it| it.iter().eq([fault]))
    }

    /// Tracks the applied fault of the executed plan's `step`. Returns whether it must be undone before the load ends.
    pub(crate) fn activate(
        &mut self,
        turn: Turn,
        step: usize,
        (applied, before): (Applied, Before),
        searching: bool,
        now: Duration,
    ) -> bool {
        self.recovery.since = None;
        self.progress.push(self.observer.acknowledged());
        if applied.over || turn.lasting.is_zero() {
            return false;
        }
        let (started, cluster, fault) = (before.at, &self.cluster, &turn.fault);
        let purpose = if holds_fsyncs(fault) {
            Purpose::Hold(Hold::new(before.acknowledged, now))
        } else {
            Purpose::Step(step)
        };
        let aimed = removes_leader(fault);
        let takeover =
            Takeover::of(&applied, &cluster.nodes, cluster.clients, aimed, before, now).filter(|takeover| {
                let is_left =
                    |node: &NodeId| takeover.others.iter().any(|place| cluster.nodes[*place] == *node);
                let mut needed = cluster
                    .irreplaceable
                    .iter()
                    .filter(|node| cluster.nodes.contains(node));
                self.config.may_fail_over() && fault.kind.isolates() && needed.all(is_left)
            });
        // To its peers, a paused node is as silent as one that is cut off.
        let is_silence =
            |it: &FaultSpec| it.kind.name() != "kill" && aimed_at(it, &cluster.nodes[0]).is_some();
        let is_alike = |earlier: &FaultSpec| {
            earlier.kind.name() == fault.kind.name()
                || self.recovery.slowest_failover.is_none()
                    && is_silence(earlier)
                    && fault.kind.name() == "pause"
        };
        let futile = |earlier: &FaultSpec| earlier == fault || !aimed && is_alike(earlier);
        let holds = turn.may_hold
            && takeover.as_ref().is_some_and(Takeover::is_visible)
            && !self.futile.iter().any(futile);
        let longest = if !holds {
            turn.lasting
        } else if aimed || searching && self.search_is_binding(fault) {
            self.schedule.limit
        } else {
            // Holding it must not use up the time that other faults need.
            self.schedule.limit.min(turn.lasting + self.spare_time(now))
        };
        self.active.push(Active {
            id: applied.id,
            effect: applied.effect,
            purpose,
            started,
            due: started + turn.lasting,
            deadline: started + longest,
            turn,
            takeover,
            searching,
        });
        true
    }

    /// Stops waiting for failovers that a later fault has made impossible, since their absence proves nothing. `more` has
    /// the effects of the faults that belong to no turn.
    pub(crate) fn abandon_takeovers(&mut self, more: Vec<&Effect>) {
        let quorum = self.quorum(more);
        for active in &mut self.active {
            (active.takeover)
                .take_if(|takeover| takeover.failover().is_none() && quorum.is_disjoint(&takeover.others));
        }
    }

    // ---- Held fsyncs ----

    /// The index of an fsync hold during which a write was acknowledged, and the reason to cut the power.
    fn broken_hold(&self, now: Duration) -> Option<(usize, String)> {
        self.active.iter().enumerate().find_map(|(place, active)| {
            let Purpose::Hold(hold) = &active.purpose else {
                return None;
            };
            let why = hold.reason(&self.observer, &self.cluster.nodes, now >= active.due)?;
            Some((place, why))
        })
    }

    /// The fault of the hold at `place`, and the nodes that lose power at its end: the held ones, and then any others.
    pub(crate) fn outage(&self, place: usize) -> (FaultSpec, Vec<Vec<NodeId>>) {
        let hold = &self.active[place];
        let held: Vec<NodeId> = hold.effect.disks.keys().cloned().collect();
        let others = bystanders(&self.cluster.nodes, &held);
        let groups = [held, others].into_iter().filter(|nodes| !nodes.is_empty());
        (hold.turn.fault.clone(), groups.collect())
    }

    /// How long those others wait for the held nodes to acknowledge a write.
    pub(crate) fn longest_outage(&self) -> Duration {
        SETTLE.max(2 * self.slowest())
    }

    // ---- Ending faults ----

    /// Ends the active fault at `place`, and adapts the schedule to its measurements.
    pub(crate) fn end(&mut self, place: usize, now: Duration) -> Ended {
        let active = self.active.remove(place);
        self.postpone(active.due, now);
        let mut ended = self.measure(&active, now);
        if let Some(takeover) = active.takeover.as_ref().filter(|_| self.is_paced()) {
            if ended.lasted >= self.schedule.limit
                && (active.turn.lasting < self.schedule.limit || takeover.failover().is_none())
            {
                self.futile.push(active.turn.fault.clone());
            }
            ended.slow_failover = takeover.failover().filter(|took| *took > self.schedule.short);
            if let Some(failover) = ended.slow_failover.filter(|_| active.turn.may_hold) {
                self.repeat_without_failover(&active.turn.fault, failover, takeover.aimed);
            }
            if active.searching && !self.config.knows_leader() {
                let found = takeover.found_leader(self.schedule.short, now);
                let has_time = self.spare_time(now) > active.turn.period + OVERHEAD;
                if self.search.tried(&active.turn.fault, found) && has_time {
                    leader_search::retry(&active.turn, &mut self.schedule.turns);
                }
            }
        }
        ended
    }

    /// Delays the next turn, because a fault that was `due` to end has lasted until `now`.
    pub(crate) fn postpone(&mut self, due: Duration, now: Duration) {
        self.next_start += now.saturating_sub(due.max(self.delayed_until));
        self.delayed_until = now;
    }

    /// Ends every active fault, because the load has ended.
    pub(crate) fn end_all(&mut self, now: Duration) -> Vec<Ended> {
        let active = std::mem::take(&mut self.active);
        if !active.is_empty() {
            self.recovery.since = Some(now);
        }
        active.iter().map(|active| self.measure(active, now)).collect()
    }

    fn measure(&mut self, active: &Active, now: Duration) -> Ended {
        let takeover = active.takeover.as_ref();
        let slowest = &mut self.recovery.slowest_failover;
        *slowest = takeover.and_then(Takeover::failover).max(*slowest);
        let binding = active.searching && self.search_is_binding(&active.turn.fault);
        Ended {
            id: active.id,
            effect: active.effect.clone(),
            step: match active.purpose {
                Purpose::Step(step) => Some(step),
                _ => None,
            },
            lasted: whole_millis(now - whole_millis(active.started)),
            isolation: takeover.and_then(|takeover| takeover.summary(self.schedule.limit, binding, now)),
            slow_failover: None,
        }
    }

    /// Makes the next turn of `fault` end halfway through a failover. Some bugs need the old leader to return
    /// that early.
    fn repeat_without_failover(&mut self, fault: &FaultSpec, failover: Duration, aimed: bool) {
        let extends = self.config.open_ended && self.config.ops.is_none();
        if let Some(next) = self.schedule.turns.iter_mut().find(|turn| turn.fault == *fault) {
            let longer = (failover / 2).saturating_sub(next.lasting);
            (next.lasting, next.period) = (next.lasting + longer, next.period + longer);
            next.may_hold = false;
            next.owed |= extends && aimed;
        }
    }

    // ---- Recovery ----

    /// The slowest failover or recovery so far.
    fn slowest(&self) -> Duration {
        let recovery = &self.recovery;
        recovery
            .slowest
            .max(recovery.slowest_failover)
            .unwrap_or_default()
    }

    /// How long after a heal the system may fail requests.
    pub(crate) fn recovery_limit(&self) -> Duration {
        let least = self.config.least_recovery_limit();
        let slowest = self
            .slowest()
            .max(self.recovery.slowest_audit.unwrap_or_default());
        least.max(slowest.max(self.cluster.startup) * RECOVERY_FACTOR)
    }

    /// How long an audit retries a request.
    pub(crate) fn patience(&self) -> Duration {
        self.recovery_limit() + self.margin
    }

    /// Records that the system has passed an audit that took this long.
    pub(crate) fn audited(&mut self, took: Duration) {
        self.recovery.slowest_audit = self.recovery.slowest_audit.max(Some(took));
    }

    /// The time by which the system must recover. `None` if the system has served requests since the last heal, and has
    /// failed no audit.
    pub(crate) fn recovery_deadline(&self) -> Option<Duration> {
        (self.recovery.overdue).or_else(|| Some(self.deadline_after(self.recovery.since?)))
    }

    /// The recovery deadline of a system or node that has made no progress since `since`.
    pub(crate) fn deadline_after(&self, since: Duration) -> Duration {
        // Leave time for requests to start and finish after the limit.
        since + self.recovery_limit() + self.config.timeout + self.margin
    }

    /// Called when the system serves again after the heal at `healed`. Schedules a rest before the next fault. The rest
    /// grows with the recovery time, because a system that recovers slowly also catches up slowly.
    pub(crate) fn recovered(&mut self, healed: Duration, now: Duration) {
        let rest = match (self.config.recovery, now - healed) {
            (Some(range), _) => range.min,
            (None, took) if took < QUICK => Duration::ZERO,
            (None, took) => took.min(SETTLE),
        };
        self.next_start = self.next_start.max(now + rest);
    }

    /// Whether the faults should continue without the nodes that are not ready. Further faults can expose data loss
    /// while a node lags, so a given plan must not spend its time waiting. Paced faults wait in full only once.
    pub(crate) fn is_straggling(&self, healed: Duration, now: Duration) -> bool {
        // This does not apply to the user's own cluster, whose startup time the run has not measured.
        (!self.is_paced() || self.recovery.has_timed_out)
            && !self.config.placement.is_own()
            && now > healed + self.cluster.startup * STRAGGLER_FACTOR + QUICK
            && self.is_serving(now)
    }

    /// Whether the time from `healed` to the next fault is long enough for `--check-gap`.
    pub(crate) fn is_check_due(&self, healed: Duration) -> bool {
        (self.config.check_gap).is_some_and(|gap| self.next_start >= healed + gap)
    }

    /// Whether a recovery used up the time in which a given plan expected the system to serve.
    pub(crate) fn is_behind_plan(&self, now: Duration) -> bool {
        let due = if self.schedule.turns.is_empty() {
            self.config.time_limit
        } else {
            self.next_start
        };
        now > due + QUICK
    }
}

pub(crate) fn whole_millis(time: Duration) -> Duration {
    Duration::from_millis(time.as_millis() as u64)
}
