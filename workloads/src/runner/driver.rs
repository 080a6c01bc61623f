//! Injects a schedule of faults at the pace of the system under test.
//!
//! A fault that isolates a minority is held until the other nodes have taken over; after a slow failover the same fault
//! comes once more, too short for one. The next fault starts when the system serves again. A plan given with `--plan`
//! keeps its own times, unless the system recovers much later than planned.
//!
//! A fault with a trigger waits for its event. Unless a plan is given, the driver provokes events that need a fault.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use nemesis::effect::Effect;
use nemesis::fault::{Event, Trigger};
use nemesis::grudge::ShapeError;
use nemesis::plan::{Plan, Step};
use nemesis::{Applied, Fault, FaultId, Nemesis, NemesisError, NodeId, Span, Target};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::events::Events;
use super::held_fsync::{Hold, bystanders};
use super::observer::Observer;
use super::progress::Live;
use super::sides::{Nodes, quorum_side};
use super::takeover::{Before, Takeover};
use super::waiting::Waiting;
use crate::analysis::{Measurements, Note};
use crate::config::schedule::{Schedule, Turn, aimed_at, removes_leader};
use crate::config::triggers::holds_fsyncs;
use crate::config::{RunConfig, RunOptions};
use crate::record::recorder::Recorder;

/// How often the driver looks at the cluster.
const TICK: Duration = Duration::from_millis(20);
/// How often a fault that needs a leader is tried while there is none.
const RETRY: Duration = Duration::from_millis(100);
/// How much longer than its own duration such a fault waits for a leader.
const LEADERLESS: Duration = Duration::from_secs(3);
/// The longest that a fault goes on after a failover, and that a system is left alone after a recovery.
const SETTLE: Duration = Duration::from_secs(5);
/// A system that recovers faster than this gets no extra time before the next fault.
const QUICK: Duration = Duration::from_secs(1);
/// Writes that the system should acknowledge between two faults, so that each fault has new data to lose.
const FRESH_WRITES: u64 = 10;
/// The system serves if it acknowledged a write that started at most this long ago.
const JUST_NOW: Duration = Duration::from_millis(500);
/// What applying and undoing a fault is expected to take.
const OVERHEAD: Duration = Duration::from_secs(1);
/// The least time after a heal that a system may return errors, unless `--recovery` gives another.
const RECOVERY_LIMIT: Duration = Duration::from_secs(60);
/// The same as a multiple of the system's slowest start, failover or recovery.
const RECOVERY_FACTOR: u32 = 5;
/// While the other nodes serve, a plan waits for a node for this multiple of the startup time.
const STRAGGLER_FACTOR: u32 = 3;
/// How long nodes are without power after a write was acknowledged while their fsyncs were held.
const OUTAGE: Duration = Duration::from_millis(200);
/// Steps of a plan that start within this time start together.
const TOGETHER: Duration = Duration::from_millis(100);
/// The least that a node is down to provoke a log line: long enough to fall behind by a snapshot.
const LONG_ABSENCE: Duration = Duration::from_secs(3);

/// What the driver needs of the runner.
pub(super) struct Context<'a> {
    pub(super) config: &'a RunConfig,
    pub(super) options: &'a RunOptions,
    pub(super) nemesis: Arc<Mutex<Nemesis>>,
    pub(super) recorder: Arc<Recorder>,
    pub(super) live: Arc<Live>,
    pub(super) observer: Arc<Observer>,
    pub(super) events: Arc<Events>,
    /// Turns true when the load ends, in time or early.
    pub(super) stop: watch::Sender<bool>,
    pub(super) nodes: Vec<NodeId>,
    /// Clients use this many of the nodes, from the first on.
    pub(super) clients: usize,
    /// How long the cluster took to start.
    pub(super) startup: Duration,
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

impl Active {
    fn lasted(&self, now: Duration) -> Duration {
        whole_millis(now - whole_millis(self.started))
    }
}

/// Why a fault is active.
enum Purpose {
    /// It is the step at this place of the executed plan.
    Step(usize),
    /// It holds fsyncs. Its step keeps the planned length, however early the power fails.
    Hold(Hold),
    /// It is the power failure that ends a hold.
    Outage,
    /// The same on nodes that were not held, which stay down until the others acknowledge a write.
    Bystanders,
}

/// All times are on the run's clock.
pub(super) struct Driver<'a> {
    run: Context<'a>,
    schedule: Schedule,
    active: Vec<Active>,
    waiting: Vec<Waiting>,
    /// What was applied, and when.
    executed: Vec<Step>,
    /// By their place in `executed`, the faults with a trigger and its outcome.
    outcomes: Vec<(usize, Fault)>,
    /// Whether a trigger interrupted the wait for the system to recover.
    owes_recovery: bool,
    /// Seeds the nemesis' choice of nodes: the number of a step in `plan.json`.
    number: u64,
    next_start: Duration,
    /// Up to when delays are already added to `next_start`.
    delayed_until: Duration,
    /// Since when no fault is active and no write was acknowledged.
    recovering: Option<Duration>,
    slowest_recovery: Option<Duration>,
    slowest_failover: Option<Duration>,
    /// Faults that were held to the limit in vain, and are not held again.
    futile: Vec<Fault>,
    /// For a system without `[leader]`: by kind of fault, the nodes that may be the leader and were not tried yet.
    suspects: BTreeMap<&'static str, Nodes>,
    /// Whether a search tried every node and none was missed for long.
    leaderless: bool,
    /// How many writes were acknowledged when each fault started.
    progress: Vec<u64>,
    announced: bool,
}

impl<'a> Driver<'a> {
    pub(super) fn new(run: Context<'a>, schedule: Schedule) -> Self {
        Self {
            run,
            next_start: schedule.first,
            schedule,
            active: Vec::new(),
            waiting: Vec::new(),
            executed: Vec::new(),
            outcomes: Vec::new(),
            owes_recovery: false,
            number: 0,
            delayed_until: Duration::ZERO,
            recovering: None,
            slowest_recovery: None,
            slowest_failover: None,
            futile: Vec::new(),
            suspects: BTreeMap::new(),
            leaderless: false,
            progress: Vec::new(),
            announced: false,
        }
    }

    /// Applies and undoes faults until the load ends, and ends a load without a time limit. What is active then is left to
    /// the final heal. `ready` waits until all nodes are ready.
    pub(super) async fn carry_out<F: Future<Output = bool>>(&mut self, ready: impl Fn() -> F) {
        while !self.stopped() {
            let now = self.observe();
            if let Some(place) = self.due_trigger(now) {
                self.resolve_trigger(place, &ready).await;
            } else if let Some((place, why)) = self.broken_hold(now) {
                self.cut_power(place, &why).await;
            } else if let Some(place) = self.active.iter().position(|it| self.is_over(it, now)) {
                self.end(place).await;
                if self.active.is_empty() {
                    self.recover(ready()).await;
                }
            } else if self.owes_recovery && self.active.is_empty() && !self.is_trigger_next(now) {
                self.recover(ready()).await;
            } else if now < self.next_start || !self.has_room(now) {
                self.tick(now).await;
            } else if self.is_paced() && self.active.is_empty() && self.is_waiting_for_service(now) {
                if !self.await_writes(now.saturating_sub(JUST_NOW)).await {
                    break;
                }
                self.start_next(&ready).await;
            } else if !self.start_next(&ready).await {
                if self.active.is_empty() && self.waiting.is_empty() {
                    break;
                }
                self.tick(now).await;
            }
        }
        // A caught disk call must not hold up the last operations.
        self.waiting.iter_mut().for_each(Waiting::release);
        // Without a time limit the load ends here; an explicit one is left to the generator.
        if self.run.options.longest_load(self.run.config) > self.run.config.time_limit {
            self.sleep_until(self.run.config.time_limit).await;
            self.run.stop.send_replace(true);
        }
    }

    /// Records what is still open and what was measured; returns the plan that was really carried out. Unless the load
    /// was `cut_short`, the faults that the run still owes are recorded as skipped.
    pub(super) fn finish(&mut self, cut_short: bool, rate: f64) -> Plan {
        let now = self.observe();
        for active in std::mem::take(&mut self.active) {
            self.record_end(&active, now);
            self.recovering = Some(now);
        }
        for waiting in std::mem::take(&mut self.waiting) {
            self.outcomes
                .push((waiting.step, waiting.recorded(waiting.fired(), now)));
            match waiting.fired() {
                _ if cut_short => {}
                Some(_) => self.refuse(
                    &waiting.turn.fault,
                    "the load ended just after its trigger fired".to_owned(),
                ),
                None => self.refuse(&waiting.turn.fault, waiting.never_fired(now)),
            }
        }
        let why = match self.recovering {
            Some(_) => "the load ended while the system was under a fault or recovering from one",
            None => "the load ended before it was due",
        };
        let mut skipped: Vec<&Fault> = Vec::new();
        for fault in self.schedule.owed().filter(|_| !cut_short) {
            let had_turn = skipped.contains(&fault) || self.executed.iter().any(|step| step.fault == *fault);
            if !had_turn || !self.is_paced() {
                self.refuse(fault, format!("{why}; increase --time-limit"));
                skipped.push(fault);
            }
        }
        let millis = |duration: Duration| duration.as_millis() as u64;
        Note::Measured(Measurements {
            startup_ms: millis(self.run.startup),
            recovery_ms: self.slowest_recovery.map(millis),
            recovery_limit_ms: millis(self.recovery_limit()),
            planned_rate: rate.ceil() as u64,
        })
        .record(&self.run.recorder, "measured");
        let config = self.run.config;
        let length = whole_millis(now).clamp(config.time_limit, self.run.options.longest_load(config));
        let mut plan = Plan::calm(self.schedule.seed, length);
        plan.steps = std::mem::take(&mut self.executed);
        for (step, fault) in self.outcomes.drain(..) {
            plan.steps[step].fault = fault;
        }
        let mut next = length;
        for step in plan.steps.iter_mut().rev() {
            step.at.0 = step.at.0.min(length);
            step.lasting.0 = step.lasting.0.min(length - step.at.0);
            step.recovery.0 = next.saturating_sub(step.at.0 + step.lasting.0);
            next = step.at.0;
        }
        plan
    }

    /// Until when a system that has not served since the last heal is given time to recover.
    pub(super) fn recovery_deadline(&self) -> Option<Duration> {
        // Requests must still start and end after the limit.
        let margin = self.run.config.timeout + SETTLE;
        Some(self.recovering? + self.recovery_limit() + margin)
    }

    fn recovery_limit(&self) -> Duration {
        let given = self.run.options.recovery.and_then(|range| range.max);
        let least = given.unwrap_or(RECOVERY_LIMIT.max(self.run.config.system.ready_within()));
        let measured = self.slowest_recovery.max(self.slowest_failover);
        least.max(measured.unwrap_or_default().max(self.run.startup) * RECOVERY_FACTOR)
    }

    fn is_paced(&self) -> bool {
        self.run.config.plan.is_none()
    }

    fn stopped(&self) -> bool {
        *self.run.stop.borrow()
    }

    /// Takes in what the clients have seen; returns the time.
    fn observe(&mut self) -> Duration {
        let now = self.now();
        let observer = &self.run.observer;
        for takeover in self.active.iter_mut().filter_map(|it| it.takeover.as_mut()) {
            takeover.observe(observer, now);
        }
        if let Some(healed) = self
            .recovering
            .take_if(|healed| !observer.writers(*healed).is_empty())
        {
            self.slowest_recovery = self.slowest_recovery.max(Some(now - healed));
        }
        now
    }

    fn is_over(&self, active: &Active, now: Duration) -> bool {
        let is_held = |takeover: &Takeover| {
            // Faults that overlap it may have taken the quorum away.
            let effects: Vec<&Effect> = self.active.iter().map(|it| &it.effect).collect();
            let dwell = self.run.config.timeout.min(SETTLE);
            let waits = self.run.config.workload.needs.contains(&"lock");
            !takeover.is_complete(&self.run.observer, dwell, waits, now)
                && !quorum_side(&self.run.nodes, &effects).is_disjoint(&takeover.others)
        };
        let is_held = match active.purpose {
            Purpose::Bystanders => self.run.observer.writers(active.due).is_empty(),
            _ => active.takeover.as_ref().is_some_and(is_held),
        };
        now >= active.due && (now >= active.deadline || !is_held)
    }

    /// Whether another fault may start beside the active ones.
    fn has_room(&self, now: Duration) -> bool {
        let is_outage = |it: &Active| matches!(it.purpose, Purpose::Outage | Purpose::Bystanders);
        if self.active.iter().any(is_outage) && !self.is_trigger_next(now)
            || self.is_paced() && !self.waiting.is_empty()
        {
            return false;
        }
        if !self.is_paced() || self.active.is_empty() {
            return true;
        }
        // The first failover is measured without interference.
        let measures = |it: &Active| {
            self.slowest_failover.is_none() && it.takeover.as_ref().is_some_and(|takeover| takeover.aimed)
        };
        // Overlap tests nothing once the system has served under none of the last faults.
        let earlier = self.progress.iter().rev().nth(self.schedule.at_once);
        self.active.len() < self.schedule.at_once
            && !self.active.iter().any(|it| now >= it.due || measures(it))
            && earlier != Some(&self.run.observer.acknowledged())
    }

    fn is_waiting_for_service(&self, now: Duration) -> bool {
        let wanted = |turn: &Turn| self.is_wanted(turn, now);
        self.run.observer.writers(now.saturating_sub(JUST_NOW)).is_empty()
            && self.schedule.turns.iter().any(wanted)
    }

    fn is_wanted(&self, turn: &Turn, now: Duration) -> bool {
        match turn.owed {
            true => now < self.run.options.longest_load(self.run.config),
            false => now + turn.lasting + self.schedule.calm / 2 <= self.run.config.time_limit,
        }
    }

    /// How much longer the load may last than the faults that are still owed need.
    fn spare_time(&self) -> Duration {
        let each = OVERHEAD + self.slowest_recovery.unwrap_or_default();
        let owed = self.schedule.turns.iter().filter(|turn| turn.owed);
        let needed: Duration = owed.map(|turn| turn.period.max(turn.lasting) + each).sum();
        let end = match self.run.config.ops {
            Some(_) => self.run.config.time_limit,
            None => self.run.options.longest_load(self.run.config),
        };
        end.saturating_sub(self.now() + needed + self.schedule.calm)
    }

    /// Starts the next fault that is owed or that there is time for; false if there is none.
    async fn start_next<F: Future<Output = bool>>(&mut self, ready: &impl Fn() -> F) -> bool {
        let now = self.now();
        let Some(place) = self.schedule.turns.iter().position(|it| self.is_wanted(it, now)) else {
            return false;
        };
        let turn = self
            .schedule
            .turns
            .drain(..=place)
            .next_back()
            .expect("it was found");
        self.announce_extension(now + turn.lasting);
        let turn = match turn.fault.trigger() {
            Some((trigger, fault)) => self.await_trigger(turn, trigger, fault).await,
            None => Some(turn),
        };
        if let Some(turn) = turn {
            self.start(turn, ready).await;
        }
        // The provoking fault may have been refused.
        self.resume_countdowns();
        true
    }

    /// Injects a fault that has no trigger.
    async fn start<F: Future<Output = bool>>(&mut self, turn: Turn, ready: &impl Fn() -> F) {
        let now = self.now();
        let suspect = self
            .waiting
            .is_empty()
            .then(|| self.next_suspect(&turn.fault))
            .flatten();
        let fault = suspect.as_ref().unwrap_or(&turn.fault);
        let Some((applied, before)) = self
            .apply(fault, self.number, now + turn.lasting + LEADERLESS)
            .await
        else {
            self.number += u64::from(!self.is_paced());
            self.next_start = now + turn.period;
            return;
        };
        self.number += 1;
        self.next_start = before.at + turn.period;
        let step = self.add_step(before.at, fault, turn.lasting);
        if !self.activate(turn, step, applied, before, suspect.is_some()) && self.active.is_empty() {
            self.recover(ready()).await;
        }
    }

    /// Appends a step to the executed plan, and returns its place.
    fn add_step(&mut self, at: Duration, fault: &Fault, lasting: Duration) -> usize {
        self.executed.push(Step {
            at: Span(whole_millis(at)),
            fault: fault.clone(),
            lasting: Span(lasting),
            recovery: Span::default(),
        });
        self.executed.len() - 1
    }

    /// Starts to wait for a turn's event. Returns the turn that is to provoke it, if there is one.
    async fn await_trigger(&mut self, turn: Turn, trigger: Trigger, fault: Fault) -> Option<Turn> {
        let (since, number) = (self.now(), self.number);
        self.number += 1;
        self.next_start = since + turn.period;
        let step = self.add_step(since, &turn.fault, turn.lasting);
        let watcher = self.run.events.watch(&trigger, number).await;
        let provocation = trigger
            .provocation()
            .filter(|_| self.is_paced() && watcher.is_ok());
        let least = if matches!(trigger.event, Event::Log { .. }) {
            LONG_ABSENCE
        } else {
            Duration::ZERO
        };
        let provocation = provocation.map(|fault| Turn {
            fault,
            lasting: turn.lasting.max(least),
            ..turn.clone()
        });
        // A step that starts late still has the time that its plan left it, and no more.
        let config = self.run.config;
        let planned = (config.plan.as_ref()).and_then(|(_, plan)| plan.steps.get(number as usize));
        let left = planned.map(|step| config.time_limit.saturating_sub(step.at.0));
        let limits = trigger.within.map(|within| within.0).into_iter().chain(left);
        let deadline = match watcher {
            Ok(_) => since + limits.min().unwrap_or(config.time_limit),
            Err(_) => since,
        };
        self.waiting.push(Waiting {
            turn,
            trigger,
            fault,
            step,
            number,
            since,
            deadline: provocation.is_none().then_some(deadline),
            provoked: provocation.is_some(),
            watcher: watcher.map_err(|error| format!("{error:#}")),
        });
        provocation
    }

    /// Once the system is ready again, the events that were provoked have a limited time to come.
    fn resume_countdowns(&mut self) {
        let now = self.now();
        if self.active.is_empty() {
            self.waiting.iter_mut().for_each(|it| it.resume_countdown(now));
        }
    }

    /// A waiting step whose fault is due, or whose time is over.
    fn due_trigger(&self, now: Duration) -> Option<usize> {
        self.waiting
            .iter()
            .position(|it| it.due().is_some_and(|due| due <= now))
    }

    /// Whether the next step of a given plan is due and only starts to wait, so that a recovery must not delay it. One
    /// that starts together with a timed fault waits for an effect of that fault, and so stays with it.
    fn is_trigger_next(&self, now: Duration) -> bool {
        let turns = &self.schedule.turns;
        if self.is_paced()
            || now < self.next_start
            || !turns.front().is_some_and(|it| self.is_wanted(it, now))
        {
            return false;
        }
        let waits = turns.iter().take_while(|turn| turn.fault.trigger().is_some());
        let periods: Vec<Duration> = waits.map(|turn| turn.period).collect();
        periods.len() == turns.len() || periods.iter().sum::<Duration>() >= TOGETHER
    }

    /// Injects the fault of a trigger that has fired, or records that it never did.
    async fn resolve_trigger<F: Future<Output = bool>>(&mut self, place: usize, ready: &impl Fn() -> F) {
        let (mut waiting, now) = (self.waiting.remove(place), self.now());
        let fired = waiting.fired().cloned();
        self.outcomes
            .push((waiting.step, waiting.recorded(fired.as_ref(), now)));
        let Some(fired) = fired else {
            self.refuse(&waiting.turn.fault, waiting.never_fired(now));
            self.owes_recovery |= waiting.provoked;
            return;
        };
        let fault = waiting.fault.caused_by(&fired.node, &self.run.nodes);
        self.explain(&waiting.turn.fault, &fired.detail);
        let deadline = now + waiting.turn.lasting + LEADERLESS;
        let applied = self.apply(&fault, waiting.number, deadline).await;
        // Only now does a caught disk call go on.
        waiting.release();
        let Some((applied, before)) = applied else {
            self.owes_recovery |= waiting.provoked;
            return;
        };
        if self.is_paced() {
            self.next_start = self.next_start.max(before.at + waiting.turn.period);
        }
        let turn = Turn {
            fault,
            ..waiting.turn
        };
        let is_active = self.activate(turn, waiting.step, applied, before, false);
        self.abandon_takeovers();
        if !is_active && self.active.is_empty() {
            self.recover(ready()).await;
        }
    }

    /// Stops following the failovers that a triggered fault has made impossible: their absence says nothing.
    fn abandon_takeovers(&mut self) {
        let effects: Vec<&Effect> = self.active.iter().map(|it| &it.effect).collect();
        let quorum = quorum_side(&self.run.nodes, &effects);
        for active in &mut self.active {
            (active.takeover).take_if(|it| it.failover().is_none() && quorum.is_disjoint(&it.others));
        }
    }

    /// A hold of fsyncs during which a write was acknowledged, and the reason to cut the power.
    fn broken_hold(&self, now: Duration) -> Option<(usize, String)> {
        self.active.iter().enumerate().find_map(|(place, active)| {
            let Purpose::Hold(hold) = &active.purpose else {
                return None;
            };
            Some((
                place,
                hold.reason(&self.run.observer, &self.run.nodes, now >= active.due)?,
            ))
        })
    }

    /// Cuts the power, and only then releases the held fsyncs.
    async fn cut_power(&mut self, place: usize, why: &str) {
        let held: Vec<NodeId> = self.active[place].effect.disks.keys().cloned().collect();
        let others = bystanders(&self.run.nodes, &held);
        let turn = self.active[place].turn.clone();
        let patience = SETTLE.max(
            2 * self
                .slowest_failover
                .max(self.slowest_recovery)
                .unwrap_or_default(),
        );
        for (nodes, purpose) in [(held, Purpose::Outage), (others, Purpose::Bystanders)] {
            if nodes.is_empty() {
                continue;
            }
            let fault = Fault::PowerFailure {
                target: Target::Named(nodes),
                torn: false,
            };
            self.explain(&turn.fault, why);
            let Some((applied, before)) = self.apply(&fault, self.number, self.now()).await else {
                break;
            };
            let due = self.now() + OUTAGE;
            self.active.push(Active {
                id: applied.id,
                effect: applied.effect,
                turn: Turn {
                    fault,
                    ..turn.clone()
                },
                purpose,
                started: before.at,
                due,
                deadline: due + patience,
                takeover: None,
                searching: false,
            });
        }
        self.abandon_takeovers();
        self.end(place).await;
    }

    /// Takes in the applied fault of a step. Returns whether it is to be undone before the load ends.
    fn activate(
        &mut self,
        turn: Turn,
        step: usize,
        applied: Applied,
        before: Before,
        searching: bool,
    ) -> bool {
        self.recovering = None;
        self.progress.push(self.run.observer.acknowledged());
        if applied.over {
            self.run.events.ended(&applied.effect);
        }
        if applied.over || turn.lasting.is_zero() {
            self.executed[step].lasting = Span::default();
            return false;
        }
        let (started, run) = (before.at, &self.run);
        let purpose = match holds_fsyncs(&applied.fault) {
            true => Purpose::Hold(Hold::new(before.acknowledged, self.now())),
            false => Purpose::Step(step),
        };
        let aimed = removes_leader(&turn.fault);
        let takeover = Takeover::of(&applied, &run.nodes, run.clients, aimed, before, self.now());
        let futile = |fault: &Fault| *fault == turn.fault || !aimed && fault.name() == turn.fault.name();
        let holds = turn.may_hold
            && takeover.as_ref().is_some_and(Takeover::is_visible)
            && !self.futile.iter().any(futile);
        let longest = match holds {
            false => turn.lasting,
            true if aimed || searching && self.search_is_binding(&turn.fault) => self.schedule.limit,
            // It must not cost other faults their turns.
            true => self.schedule.limit.min(turn.lasting + self.spare_time()),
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

    /// Whether a search for the leader counts as a fault aimed at it: that of `partition-one`, when it was asked for by
    /// that name or by default.
    fn search_is_binding(&self, fault: &Fault) -> bool {
        let mut families = self.run.config.families.iter();
        fault.name() == "partition" && families.any(|family| family.iter().eq([fault]))
    }

    /// Without `[leader]`, a fault of one random node tries the nodes in turn until it meets the leader.
    fn next_suspect(&mut self, fault: &Fault) -> Option<Fault> {
        let nodes = &self.run.nodes;
        if !self.is_paced() || self.leaderless || nodes.len() < 2 || self.run.config.knows_leader() {
            return None;
        }
        aimed_at(fault, &nodes[0])?;
        let writers = self.run.observer.writers(self.now().saturating_sub(JUST_NOW));
        let suspects = (self.suspects.entry(fault.name())).or_insert_with(|| (0..nodes.len()).collect());
        let node = *suspects.intersection(&writers).next().or(suspects.first())?;
        suspects.remove(&node);
        aimed_at(fault, &nodes[node])
    }

    /// Undoes an active fault, and adapts the schedule to what it showed.
    async fn end(&mut self, place: usize) {
        let active = self.active.remove(place);
        let now = self.now();
        self.next_start += now.saturating_sub(active.due.max(self.delayed_until));
        self.delayed_until = now;
        self.record_end(&active, now);
        if let Some(takeover) = active.takeover.as_ref().filter(|_| self.is_paced()) {
            self.adapt(&active, takeover, now);
        }
        let (nemesis, id) = (self.run.nemesis.clone(), active.id);
        let undone = tokio::task::spawn_blocking(move || nemesis.lock().undo(id)).await;
        if let Err(error) = undone.expect("the nemesis does not panic") {
            tracing::warn!(%error, "cannot undo a fault; the final heal will try again");
        }
        self.run.events.ended(&active.effect);
    }

    fn record_end(&mut self, active: &Active, now: Duration) {
        if let Purpose::Step(step) = active.purpose {
            self.executed[step].lasting = Span(active.lasted(now));
        }
        let Some(takeover) = &active.takeover else { return };
        self.slowest_failover = self.slowest_failover.max(takeover.failover());
        let binding = active.searching && self.search_is_binding(&active.turn.fault);
        if let Some(isolation) = takeover.summary(self.schedule.limit, binding, now) {
            Note::Isolation(isolation).record(&self.run.recorder, "isolation");
        }
    }

    fn adapt(&mut self, active: &Active, takeover: &Takeover, now: Duration) {
        let turn = &active.turn;
        if active.lasted(now) >= self.schedule.limit {
            self.futile.push(turn.fault.clone());
        }
        if let Some(failover) = takeover.failover().filter(|it| *it > self.schedule.short) {
            self.say(&format!("the other nodes took over after {failover:.1?}"));
            // Other bugs need the old leader to return before the failover.
            let extends = self.run.options.open_ended && self.run.config.ops.is_none();
            let next = self.schedule.turns.iter_mut().find(|it| it.fault == turn.fault);
            if let Some(next) = next.filter(|_| turn.may_hold) {
                let longer = (failover / 2).saturating_sub(next.lasting);
                (next.lasting, next.period) = (next.lasting + longer, next.period + longer);
                next.may_hold = false;
                next.owed |= extends && takeover.aimed;
            }
        }
        if active.searching {
            let has_time = self.spare_time() > turn.period + OVERHEAD;
            let suspects = self.suspects.entry(turn.fault.name()).or_default();
            if takeover.found_leader(self.schedule.short, now) {
                suspects.clear();
            } else if suspects.is_empty() {
                self.leaderless = true;
            } else if has_time {
                self.schedule.turns.push_front(turn.clone());
            }
        }
    }

    /// Waits until all nodes are ready and, unless a plan is replayed, until the system has served for a while. A trigger
    /// that needs the driver interrupts the wait.
    async fn recover(&mut self, ready: impl Future<Output = bool>) {
        let healed = self.now();
        self.recovering = Some(healed);
        let interruption = async {
            while !self.stopped()
                && self.due_trigger(self.now()).is_none()
                && !self.is_trigger_next(self.now())
                && !self.is_straggling(healed)
            {
                self.tick(self.now()).await;
            }
        };
        let is_ready = tokio::select! {
            is_ready = ready => Some(is_ready),
            () = interruption => None,
        };
        self.owes_recovery = is_ready.is_none() && !self.is_straggling(healed);
        if is_ready.is_some() {
            self.resume_countdowns();
        }
        if is_ready == Some(true) {
            Note::Ready {}.record(&self.run.recorder, "ready");
        }
        if !self.waiting.is_empty() {
            return;
        }
        if !self.is_paced() {
            if let Some(is_ready) = is_ready {
                self.resume_plan(is_ready).await;
            }
            return;
        }
        if !self.await_writes(healed).await {
            return;
        }
        // A system that is slow to recover is also slow to catch up.
        let serving = self.now();
        let rest = match (self.run.options.recovery, serving - healed) {
            (Some(range), _) => range.min,
            (None, took) if took < QUICK => Duration::ZERO,
            (None, took) => took.min(SETTLE),
        };
        self.next_start = self.next_start.max(serving + rest);
        self.await_fresh_writes().await;
    }

    /// Whether a given plan should go on without the nodes that are not ready. A node that never catches up is a state
    /// in which further faults lose data, so the plan must not spend its time waiting.
    fn is_straggling(&self, healed: Duration) -> bool {
        let (now, observer) = (self.now(), &self.run.observer);
        // Only a cluster that the run has started has a startup time.
        !self.is_paced()
            && !self.run.options.placement.is_own()
            && now > healed + self.run.startup * STRAGGLER_FACTOR + QUICK
            && !observer.writers(now.saturating_sub(JUST_NOW)).is_empty()
    }

    /// Continues a given plan after the wait for the nodes, if the load can be extended for it.
    async fn resume_plan(&mut self, is_ready: bool) {
        let (now, config) = (self.now(), self.run.config);
        if !self.run.options.open_ended {
            return;
        }
        let due = match self.schedule.turns.is_empty() {
            true => config.time_limit,
            false => self.next_start,
        };
        if is_ready && now > due + QUICK {
            // The recovery took the time in which the plan meant the system to serve.
            self.announce_extension(now);
            self.await_fresh_writes().await;
        } else if !is_ready && now > config.time_limit {
            self.say("the nodes are not ready and the plan's time is over; stopping the load");
            self.run.stop.send_replace(true);
        }
    }

    /// Waits a short time for some more acknowledged writes.
    async fn await_fresh_writes(&mut self) {
        let (enough, end) = (
            self.run.observer.acknowledged() + FRESH_WRITES,
            self.now() + SETTLE,
        );
        while self.run.observer.acknowledged() < enough && self.observe() < end && !self.stopped() {
            self.sleep_until(self.now() + TICK).await;
        }
    }

    /// Waits for the acknowledgement of a write that started at `since` or later. Returns false when the load ends first;
    /// a load without a time limit is ended once the system has had its time to recover.
    async fn await_writes(&mut self, since: Duration) -> bool {
        while !self.stopped() {
            let now = self.observe();
            if !self.run.observer.writers(since).is_empty() {
                return true;
            }
            self.recovering.get_or_insert(since);
            self.announce_extension(now);
            if self.run.options.open_ended && self.recovery_deadline().is_some_and(|end| now > end) {
                self.say(&format!(
                    "no write was acknowledged for {:.0?}; stopping the load",
                    now - since
                ));
                self.run.stop.send_replace(true);
            }
            self.sleep_until(now + TICK).await;
        }
        false
    }

    /// Says once that the load outlasts its usual length, if it will go on `until` then.
    fn announce_extension(&mut self, until: Duration) {
        let usual = self.run.config.time_limit;
        let longest = self.run.options.longest_load(self.run.config);
        if until > usual && longest > usual && !std::mem::replace(&mut self.announced, true) {
            self.say(&format!("extending the load, to at most {}", Span(longest)));
            self.run.live.extend(longest);
        }
    }

    /// Applies a fault. While there is no leader, one that needs a leader is tried again until `deadline`.
    async fn apply(&self, fault: &Fault, number: u64, deadline: Duration) -> Option<(Applied, Before)> {
        loop {
            let before = Before::observe(&self.run.observer, self.now());
            Note::Begin {}.record(&self.run.recorder, fault.name());
            let (nemesis, wanted) = (self.run.nemesis.clone(), fault.clone());
            let apply = move || {
                let mut nemesis = nemesis.lock();
                nemesis.set_turn(number);
                nemesis.apply(&wanted)
            };
            let applied = tokio::task::spawn_blocking(apply).await;
            let error = match applied.expect("the nemesis does not panic") {
                Ok(applied) => return Some((applied, before)),
                Err(error) => error,
            };
            let patience = deadline + self.slowest_failover.unwrap_or_default();
            if matches!(error, NemesisError::Shape(ShapeError::NoLeader)) && self.now() < patience {
                self.sleep_until(self.now() + RETRY).await;
                if !self.stopped() {
                    continue;
                }
            }
            self.refuse(fault, error.to_string());
            return None;
        }
    }

    /// Records why the next fault is injected. `fault` is the one that waited for the event.
    fn explain(&self, fault: &Fault, why: &str) {
        self.say(why);
        let note = Note::Triggered {
            fault: fault.clone(),
            why: why.to_owned(),
        };
        note.record(&self.run.recorder, fault.name());
    }

    /// Records that a fault is not applied, and why.
    fn refuse(&self, fault: &Fault, why: String) {
        self.say(&format!("{fault} was not injected: {why}"));
        let note = Note::Refused {
            fault: fault.clone(),
            why,
        };
        note.record(&self.run.recorder, fault.name());
    }

    fn say(&self, line: &str) {
        self.run
            .live
            .say(&format!("{:>6.1} s  {line}", self.now().as_secs_f64()));
    }

    fn now(&self) -> Duration {
        Duration::from_nanos(self.run.recorder.now().0)
    }

    /// Sleeps for at most a tick: until something is due, a trigger fires or the load ends.
    async fn tick(&self, now: Duration) {
        let due = self.active.iter().map(|it| it.due).chain([self.next_start]);
        let due = due.chain(self.waiting.iter().filter_map(Waiting::due));
        let next = due.filter(|due| *due > now).fold(now + TICK, Duration::min);
        tokio::select! {
            () = self.sleep_until(next) => {}
            () = self.run.events.changed() => {}
        }
    }

    /// Sleeps until `at`, or until the load ends.
    async fn sleep_until(&self, at: Duration) {
        let mut stop = self.run.stop.subscribe();
        let stopped = stop.wait_for(|stop| *stop);
        let _ = tokio::time::timeout(at.saturating_sub(self.now()), stopped).await;
    }
}

fn whole_millis(time: Duration) -> Duration {
    Duration::from_millis(time.as_millis() as u64)
}
