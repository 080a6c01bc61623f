//! Injects and undoes faults when [`Pacing`] says so, and records them.
//!
//! A fault with a trigger waits for its event. Unless a plan is given, the driver provokes events that need a fault.

mod actions;
mod background;
mod hold;
mod interpreter;
mod recovery;
mod situation;
mod stage;
mod storm;
mod waits;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use nemesis::fault::grudge::ShapeError;
use nemesis::fault::script::Script;
use nemesis::fault::{Event, Trigger};
use nemesis::plan::FaultStep;
use nemesis::{Applied, FaultKind, FaultPlan, FaultSpec, Nemesis, NemesisError, Span};
use parking_lot::Mutex;
use tokio::sync::watch;

use self::background::Background;
use super::events::Events;
use super::faults::Watch;
use super::named::NamedFaults;
use super::observer::Observer;
use super::pacing::{Action, Ended, JUST_NOW, Pacing, SETTLE, whole_millis};
use super::points::Points;
use super::progress::Live;
use super::rereads::Returned;
use super::steering::Steering;
use super::takeover::Before;
use super::waiting::Waiting;
use super::{absent, checks};
use crate::analysis::rule::Backlog;
use crate::analysis::{Measurements, Note};
use crate::cluster::Cluster;
use crate::config::hold::Hold;
use crate::config::schedule::Turn;
use crate::config::{Settings, promises_recovery, storm as storm_config};
use crate::judge::may_be_known;
use crate::record::recorder::Recorder;
use crate::simulation::guest;

/// The driver's polling interval.
const TICK: Duration = Duration::from_millis(20);
/// The retry interval for a fault that needs a leader while there is none.
const RETRY: Duration = Duration::from_millis(100);
/// A fault that needs a leader waits for one for the fault's own duration plus this much.
const LEADERLESS: Duration = Duration::from_secs(3);
/// Writes that the system should acknowledge between two faults, so that each fault has new data to lose.
const FRESH_WRITES: u64 = 10;
/// Minimum downtime of a node to provoke a log line: long enough that it needs a snapshot to catch up.
const LONG_ABSENCE: Duration = Duration::from_secs(3);
/// The shortest delay of a plan's fault that is reported.
const LATE: Duration = Duration::from_millis(250);

/// The parts of the run that the driver uses.
pub(super) struct Context<'a> {
    pub(super) config: &'a Settings,
    pub(super) cluster: &'a Cluster,
    pub(super) nemesis: Arc<Mutex<Nemesis>>,
    pub(super) recorder: Arc<Recorder>,
    /// The path of the history file that `recorder` writes.
    pub(super) history: PathBuf,
    pub(super) live: Arc<Live>,
    pub(super) observer: Arc<Observer>,
    pub(super) events: Arc<Events>,
    pub(super) faults: Watch,
    pub(super) steering: Steering,
    /// Whether `reduce` or `replay` made the plan, which may leave too little time after its last fault.
    pub(super) is_experiment: bool,
    /// Set to true when the load ends, on time or early.
    pub(super) stop: watch::Sender<bool>,
}

/// Executes the fault schedule. All times are on the run's clock.
pub(super) struct Driver<'a> {
    run: Context<'a>,
    pub(super) pacing: Pacing<'a>,
    waiting: Vec<Waiting>,
    named: NamedFaults<'a>,
    actions: Vec<actions::Running>,
    /// The actions that failed, by index in `executed`.
    failed: Vec<usize>,
    /// What was applied, and when.
    executed: Vec<FaultStep>,
    /// The triggered faults with their outcomes, and the scripts as they were executed, by index in `executed`.
    outcomes: Vec<(usize, FaultSpec)>,
    /// The number of the next step in `plan.json`. It seeds the nemesis' choice of nodes.
    number: u64,
    /// Whether the extension of the load has been announced.
    announced: bool,
    /// Checks the background work of a user's own workload between faults. `None` if this run cannot check it.
    background: Option<Background>,
    /// When all nodes were ready after the last heal.
    ready_since: Option<Duration>,
    /// The time that audits and waits for background work have taken so far.
    waited: Duration,
    /// Whether the widths of the functions are still to be measured.
    needs_baseline: bool,
    points: Points,
    /// How many writes a node must miss to need a snapshot, as far as the run knows.
    missed_writes: u64,
    pub(super) check: checks::Request,
}

impl<'a> Driver<'a> {
    pub(super) fn new(run: Context<'a>, pacing: Pacing<'a>, named: NamedFaults<'a>) -> Self {
        let config = run.config;
        let may_read = !config.is_shaped() && config.phases.is_empty();
        let may_wait = pacing.is_paced()
            || config.check_gap.is_some()
            || config.extend_to.is_some() && !run.is_experiment;
        let own = (config.own.as_ref()).filter(|_| may_read && may_wait && !config.families.is_empty());
        Self {
            background: own
                .and_then(|own| {
                    let known = config.known_bugs();
                    Backlog::of(
                        own,
                        Box::new(move |found, history| may_be_known(found, history, &known)),
                    )
                })
                .map(Background::new),
            run,
            pacing,
            waiting: Vec::new(),
            named,
            actions: Vec::new(),
            failed: Vec::new(),
            executed: Vec::new(),
            outcomes: Vec::new(),
            number: 0,
            announced: false,
            ready_since: None,
            waited: Duration::ZERO,
            needs_baseline: !config.families.is_empty() && config.ops.is_none(),
            points: Points::default(),
            missed_writes: situation::WRITES,
            check: checks::Request::default(),
        }
    }

    /// Applies and undoes faults until the load ends, and stops a load that has no time limit. Faults still active then
    /// are left to the final heal. `ready` waits until all nodes are ready.
    pub(super) async fn carry_out<F: Future<Output = bool>>(&mut self, ready: impl Fn() -> F) {
        if self.run.config.is_stall_control {
            self.pretend_fault().await;
        }
        while !self.stopped() {
            self.measure_before_plan().await;
            let now = self.observe();
            if let Some(place) = self.actions.iter().position(actions::Running::is_finished) {
                self.finish_action(place).await;
                if self.is_calm() {
                    self.recover(ready()).await;
                }
                continue;
            }
            if let Some(until) = guest::branched() {
                self.end_branch(until).await;
                break;
            }
            if let Some(place) = self.due_trigger(now) {
                self.resolve_trigger(place, &ready).await;
                continue;
            }
            match self.pacing.next(now, !self.waiting.is_empty()) {
                Action::CutPower(place, why) => self.cut_power(place, &why).await,
                Action::End(place) => {
                    self.run
                        .steering
                        .set_quiet(self.run.config.quiet_period.is_some());
                    self.end(place).await;
                    self.run
                        .steering
                        .set_quiet(self.run.config.quiet_period.is_some() && self.is_calm());
                    if self.is_calm() {
                        self.recover(ready()).await;
                    }
                }
                Action::Recover if !self.is_calm() => {
                    // The recovery follows when the action ends.
                    self.pacing.recovery.is_owed = false;
                }
                Action::Start | Action::StartWhenServing if self.awaits_action() => self.tick(now).await,
                Action::Recover => self.recover(ready()).await,
                Action::Wait => self.tick(now).await,
                Action::StartWhenServing => {
                    if self.await_writes(now.saturating_sub(JUST_NOW)).await {
                        self.start_next(&ready).await;
                    }
                }
                Action::Start => {
                    if self.start_next(&ready).await {
                        continue;
                    }
                    if self.is_calm() && self.waiting.is_empty() {
                        break;
                    }
                    self.tick(now).await;
                }
            }
        }
        // A trapped disk call must not block the last operations.
        self.waiting.iter_mut().for_each(Waiting::release);
        while !self.actions.is_empty() {
            self.finish_action(0).await;
        }
        // If the load can be extended, the driver stops it here. An explicit time limit is enforced by the generator.
        if self.run.config.longest_load() > self.run.config.time_limit {
            self.sleep_until(self.run.config.time_limit).await;
            self.await_last_recovery().await;
            self.run.stop.send_replace(true);
        }
    }

    /// Extends the load of an experiment, or of a plan with `--extend-to`, until the system acknowledges a write. Nodes
    /// may be ready long before that, and the final reads would not notice a system that stays read-only.
    async fn await_last_recovery(&mut self) {
        self.observe();
        let config = self.run.config;
        if let Some(healed) = self.pacing.recovery.since
            && (self.run.is_experiment
                || config.plan.is_some() && config.extend_to.is_some() && !self.needs_repair())
            && self.is_recovery_promised()
            && self.await_writes(healed).await
        {
            self.sleep_until(self.now() + JUST_NOW).await;
            self.await_fresh_writes().await;
        }
    }

    /// After the branch of a simulated run: lets the active faults end as usual, starts no other, and stops the load.
    async fn end_branch(&mut self, until: Duration) {
        self.waiting.drain(..).for_each(|mut waiting| waiting.release());
        while !self.stopped()
            && let now = self.observe()
            && now < until
        {
            match self.pacing.next(now, false) {
                Action::CutPower(place, why) => self.cut_power(place, &why).await,
                Action::End(place) => self.end(place).await,
                _ => self.sleep_until(now + TICK).await,
            }
        }
        self.run.stop.send_replace(true);
    }

    /// The nodes whose fault has ended, through which the load rereads its recent keys.
    pub(super) fn returned(&self) -> Returned {
        self.run.events.returned.clone()
    }

    pub(super) fn steering(&self) -> Steering {
        self.run.steering.clone()
    }

    /// Whether the system file promises recovery from every fault so far.
    pub(super) fn is_recovery_promised(&self) -> bool {
        (self.executed.iter()).all(|step| promises_recovery(&self.run.config.system, &step.fault))
    }

    /// Records the open faults, and returns the plan as executed. Unless the load was `cut_short`,
    /// required faults that did not run are recorded as skipped.
    pub(super) fn finish(&mut self, cut_short: bool) -> FaultPlan {
        let now = self.observe();
        self.run.events.save_commands();
        for ended in self.pacing.end_all(now) {
            self.record_end(&ended);
            self.run.events.ended(&ended.effect);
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
        let (pacing, config) = (&self.pacing, self.run.config);
        let why = match pacing.recovery.since {
            _ if pacing.recovery.overdue.is_some() => "the system did not recover from an earlier one",
            Some(_) => {
                "the load ended while the system was under a fault or recovering from one; increase --time-limit"
            }
            None => "the load ended before it was due; increase --time-limit",
        };
        let mut skipped: Vec<&FaultSpec> = Vec::new();
        for fault in pacing.schedule.owed().filter(|_| !cut_short) {
            let had_turn = skipped.contains(&fault) || self.executed.iter().any(|step| step.fault == *fault);
            if !had_turn || !pacing.is_paced() {
                self.refuse(fault, why.to_owned());
                skipped.push(fault);
            }
        }
        for why in self.named.incomplete(now).into_iter().filter(|_| !cut_short) {
            Note::Incomplete { why }.record(&self.run.recorder, "incomplete");
        }
        let length = whole_millis(now).clamp(config.time_limit, pacing.load_limit());
        let mut plan = FaultPlan::calm(pacing.schedule.seed, length);
        plan.steps.clone_from(&self.executed);
        for (step, fault) in self.outcomes.drain(..) {
            plan.steps[step].fault = fault;
        }
        let mut places = 0..;
        plan.steps
            .retain(|_| places.next().is_some_and(|place| !self.failed.contains(&place)));
        let mut next = length;
        for step in plan.steps.iter_mut().rev() {
            step.at.0 = step.at.0.min(length);
            step.lasting.0 = step.lasting.0.min(length - step.at.0);
            step.recovery.0 = next.saturating_sub(step.at.0 + step.lasting.0);
            next = step.at.0;
        }
        plan
    }

    /// Records the measured startup and recovery times in the history, along with `rate`, the planned number of
    /// operations per second.
    pub(super) fn record_measurements(&self, rate: f64) {
        let (pacing, millis) = (&self.pacing, |duration: Duration| duration.as_millis() as u64);
        Note::Measured(Measurements {
            startup_ms: millis(pacing.cluster.startup),
            recovery_ms: pacing.recovery.slowest.map(millis),
            recovery_limit_ms: millis(pacing.recovery_limit()),
            planned_rate: rate.ceil() as u64,
            no_recovery_promised: !self.is_recovery_promised(),
        })
        .record(&self.run.recorder, "measured");
    }

    /// Starts tracking recovery from now. Called after healing the faults that were still active when the load ended.
    pub(super) fn healed_late(&mut self) {
        self.run.steering.auditor().disturb();
        self.pacing.recovery.since = Some(self.now());
    }

    /// Whether no fault is active and no action is running.
    fn is_calm(&self) -> bool {
        self.pacing.is_calm() && self.actions.is_empty()
    }

    /// Notes that the storm or script of `turn`, which began at `began`, has ended. The plan gets the script that was executed.
    fn end_script(
        &mut self,
        turn: &Turn,
        (step, began): (usize, Duration),
        executed: Script,
        shortfall: Option<String>,
    ) {
        self.named.stormed(&turn.fault, shortfall);
        self.number += 1;
        self.executed[step].lasting = Span(whole_millis(self.now() - began));
        self.outcomes.push((step, FaultKind::Script(executed).into()));
        self.pacing.started(turn, self.now().saturating_sub(turn.lasting));
    }

    fn stopped(&self) -> bool {
        *self.run.stop.borrow()
    }

    /// Updates the pacing from the observer, and returns the current time.
    fn observe(&mut self) -> Duration {
        let now = self.now();
        self.pacing.observe(now);
        if self.is_calm() {
            self.run.steering.auditor().heal(self.run.recorder.now());
        }
        now
    }

    /// Starts the next fault that is required or fits in the remaining time. Returns false if there is none.
    async fn start_next<F: Future<Output = bool>>(&mut self, ready: &impl Fn() -> F) -> bool {
        let is_held = self.pacing.is_paced() && self.is_calm() && self.pacing.has_turn(self.now());
        if is_held && !self.await_calm().await {
            return false;
        }
        if !self.pacing.is_paced() && self.is_calm() && self.waiting.is_empty() && !self.await_step().await {
            return false;
        }
        let now = self.now();
        let Some(turn) = self.pacing.take_turn(now) else {
            return false;
        };
        self.announce_extension(now + turn.lasting);
        let turn = match turn.fault.trigger.clone() {
            Some(trigger) => self.await_trigger(turn, trigger).await,
            None => Some(turn),
        };
        if let Some(turn) = turn {
            self.start(turn, ready).await;
        }
        // If the provoking fault was refused, there is nothing to wait for, and the trigger's timeout starts now.
        self.resume_countdowns();
        true
    }

    /// Injects a fault that has no trigger.
    async fn start<F: Future<Output = bool>>(&mut self, mut turn: Turn, ready: &impl Fn() -> F) {
        if actions::runs_in_background(&turn.fault) {
            return self.start_action(turn).await;
        }
        if storm_config::is_composite(&turn.fault) {
            match (&turn.fault.kind, Hold::of(&turn.fault)) {
                (FaultKind::Script(script), _) => self.run_script(&turn, script).await,
                (_, Some(hold)) => self.hold(&turn, &hold, ready).await,
                _ => {
                    self.storm(&turn, storm_config::parts(&turn.fault).unwrap_or_default())
                        .await;
                }
            }
            if self.is_calm() {
                self.recover(ready()).await;
            }
            return;
        }
        let now = self.now();
        let suspect = (self.waiting.is_empty())
            .then(|| self.pacing.next_suspect(&turn.fault, now))
            .flatten();
        // A given plan keeps its targets: a later step may repair the node, or depend on its absence.
        let mut absent = self.run.cluster.absent();
        absent.retain(|_| self.pacing.is_paced());
        let fault = suspect.as_ref().unwrap_or(&turn.fault);
        let fault = &match absent::avoid(fault, &self.pacing.cluster.nodes, &absent, self.number) {
            Ok(fault) => fault,
            Err(why) => {
                self.refuse(&turn.fault, why);
                return self.pacing.started(&turn, now);
            }
        };
        let deadline = now + turn.lasting + LEADERLESS;
        let Some(applied) = self.apply(fault, self.number, deadline).await else {
            self.number += u64::from(!self.pacing.is_paced());
            self.pacing.started(&turn, now);
            return;
        };
        self.number += 1;
        self.named.applied(&mut turn, &applied.0, applied.1.at);
        self.pacing.started(&turn, applied.1.at);
        self.report_delay("injecting", fault, now);
        let step = self.add_step(applied.1.at, fault, turn.lasting);
        if !self.activate(turn, step, applied, suspect.is_some()) && self.is_calm() {
            self.recover(ready()).await;
        }
    }

    /// Appends a step to the executed plan, and returns its index.
    fn add_step(&mut self, at: Duration, fault: &FaultSpec, lasting: Duration) -> usize {
        (self.executed).push(FaultStep::new(whole_millis(at), fault.clone(), lasting));
        self.executed.len() - 1
    }

    /// Starts to wait for a turn's event. Returns the turn that is to provoke it, if there is one.
    async fn await_trigger(&mut self, turn: Turn, trigger: Trigger) -> Option<Turn> {
        let (since, number) = (self.now(), self.number);
        self.number += 1;
        self.pacing.started(&turn, since);
        let step = self.add_step(since, &turn.fault, turn.lasting);
        let watcher = self.run.events.watch(&trigger, number).await;
        let provocation = (trigger.provoked_by()).filter(|_| self.pacing.is_paced() && watcher.is_ok());
        let least = if matches!(trigger.event, Event::Log { .. }) {
            LONG_ABSENCE
        } else {
            Duration::ZERO
        };
        let provocation = provocation.map(|kind| Turn {
            fault: kind.into(),
            lasting: turn.lasting.max(least),
            ..turn.clone()
        });
        // Wait at most for the time between the step's planned start and the time limit, even if it starts late.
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
            step,
            number,
            since,
            deadline: provocation.is_none().then_some(deadline),
            provoked: provocation.is_some(),
            watcher: watcher.map_err(|error| format!("{error:#}")),
        });
        provocation
    }

    /// Starts the timeouts of the triggers whose events were provoked, once no fault is active.
    fn resume_countdowns(&mut self) {
        let now = self.now();
        if self.is_calm() {
            (self.waiting.iter_mut()).for_each(|waiting| waiting.resume_countdown(now));
        }
    }

    /// The index of a waiting step whose fault is due, or whose trigger has timed out.
    fn due_trigger(&self, now: Duration) -> Option<usize> {
        (self.waiting.iter()).position(|waiting| waiting.due().is_some_and(|due| due <= now))
    }

    /// Injects the fault of a trigger that has fired, or records that it never did.
    async fn resolve_trigger<F: Future<Output = bool>>(&mut self, place: usize, ready: &impl Fn() -> F) {
        let (mut waiting, now) = (self.waiting.remove(place), self.now());
        let fired = waiting.fired().cloned();
        self.outcomes
            .push((waiting.step, waiting.recorded(fired.as_ref(), now)));
        let Some(fired) = fired else {
            self.refuse(&waiting.turn.fault, waiting.never_fired(now));
            self.pacing.recovery.is_owed |= waiting.provoked;
            return;
        };
        let fault = waiting
            .turn
            .fault
            .caused_by(&fired.node, &self.pacing.cluster.nodes);
        self.note_trap(&waiting);
        if actions::runs_in_background(&fault) {
            return self.start_triggered_action(waiting, fault, fired.detail).await;
        }
        self.explain(&waiting.turn.fault, &fired.detail);
        let deadline = now + waiting.turn.lasting + LEADERLESS;
        let applied = self.apply(&fault, waiting.number, deadline).await;
        // Release a trapped disk call only after the fault is injected.
        waiting.release();
        let Some(applied) = applied else {
            self.pacing.recovery.is_owed |= waiting.provoked;
            return;
        };
        self.named.applied(&mut waiting.turn, &applied.0, applied.1.at);
        self.pacing.fired(&waiting.turn, applied.1.at);
        self.report_delay("injecting", &fault, now);
        let turn = Turn {
            fault,
            ..waiting.turn
        };
        let is_active = self.activate(turn, waiting.step, applied, false);
        self.pacing.abandon_takeovers();
        if !is_active && self.is_calm() {
            self.recover(ready()).await;
        }
    }

    /// Cuts the power, and only then releases the held fsyncs.
    async fn cut_power(&mut self, place: usize, why: &str) {
        let (hold, outages) = self.pacing.outages(place);
        for outage in outages {
            self.explain(&hold, why);
            let Some(applied) = self.apply(&outage.0.fault, self.number, self.now()).await else {
                break;
            };
            self.pacing.activate_outage(outage, applied, self.now());
        }
        self.pacing.abandon_takeovers();
        self.end(place).await;
    }

    /// Tracks the applied fault of a step. Returns whether it must be undone before the load ends.
    fn activate(&mut self, turn: Turn, step: usize, applied: (Applied, Before), searching: bool) -> bool {
        if applied.0.over {
            self.run.events.ended(&applied.0.effect);
        }
        let is_active = self.pacing.activate(turn, step, applied, searching, self.now());
        if !is_active {
            self.executed[step].lasting = Span::default();
        }
        is_active
    }

    /// Undoes an active fault.
    async fn end(&mut self, place: usize) {
        let now = self.now();
        let ended = self.pacing.end(place, now);
        self.record_end(&ended);
        self.undo(ended.id).await;
        self.run.events.ended(&ended.effect);
        if let Some(step) = ended.step {
            self.report_delay("undoing", &self.executed[step].fault, now);
        }
    }

    async fn undo(&self, id: nemesis::FaultId) {
        let nemesis = self.run.nemesis.clone();
        let undone = tokio::task::spawn_blocking(move || nemesis.lock().undo(id)).await;
        if let Err(error) = undone.expect("the nemesis does not panic") {
            tracing::warn!(%error, "cannot undo a fault; the final heal will try again");
        }
    }

    /// Records the first fault of a plan that fell due while the driver was busy with `fault`, from `since` until now.
    fn report_delay(&self, doing: &str, fault: &FaultSpec, since: Duration) {
        let Some((due, edge, other)) = self.pacing.timetable().min_by_key(|(due, ..)| *due) else {
            return;
        };
        let delay = self.now().saturating_sub(due.max(since));
        if delay >= LATE {
            let why = format!("{doing} `{fault}` delayed the {edge} of `{other}` by at least {delay:.1?}");
            self.say(&why);
            Note::Delayed { why }.record(&self.run.recorder, "delayed");
        }
    }

    fn record_end(&mut self, ended: &Ended) {
        if let Some(step) = ended.step {
            self.executed[step].lasting = Span(ended.lasted);
        }
        if let Some(isolation) = ended.isolation {
            Note::Isolation(isolation).record(&self.run.recorder, "isolation");
        }
        if let Some(failover) = ended.slow_failover {
            self.say(&format!("the other nodes took over after {failover:.1?}"));
        }
    }

    /// Waits until all nodes are ready and, unless a plan is replayed, until the system has served for a while. A trigger
    /// that needs the driver interrupts the wait.
    async fn recover(&mut self, ready: impl Future<Output = bool>) {
        let healed = self.observe();
        self.pacing.recovery.since = Some(healed);
        let mut first_write = None;
        let interruption = async {
            while !self.stopped()
                && self.due_trigger(self.now()).is_none()
                && !self.pacing.is_trigger_next(self.now())
                && !self.pacing.is_straggling(healed, self.now())
            {
                if first_write.is_none() && !self.run.observer.writers(healed).is_empty() {
                    first_write = Some(self.now());
                }
                self.tick(self.now()).await;
            }
        };
        let is_ready = tokio::select! {
            is_ready = ready => Some(is_ready),
            () = interruption => None,
        };
        // A wait that timed out is not a recovery. If it counted as one, a stuck node would raise its own limit.
        if let (Some(false), Some(at)) = (is_ready, first_write) {
            self.pacing.observe(at);
        }
        self.pacing.recovery.is_owed = is_ready.is_none() && !self.pacing.is_straggling(healed, self.now());
        if let Some(is_ready) = is_ready {
            self.pacing.recovery.has_timed_out = !is_ready;
            self.resume_countdowns();
        }
        self.ready_since = (is_ready == Some(true)).then(|| self.now());
        if is_ready == Some(true) {
            Note::Ready {}.record(&self.run.recorder, "ready");
        }
        self.keep_quiet(healed).await;
        if !self.waiting.is_empty() {
            return;
        }
        if !self.pacing.is_paced() {
            if let Some(is_ready) = is_ready {
                self.resume_plan(is_ready).await;
            }
            if self.pacing.is_check_due(healed) && self.await_writes(healed).await {
                self.await_check().await;
                self.audit_and_resume().await;
                self.await_background_work().await;
            }
        } else if self.await_writes(healed).await {
            self.pacing.recovered(healed, self.now());
            self.await_fresh_writes().await;
        }
    }

    /// Restricts the load to reads until `--quiet-period` after the system can be expected to have recovered. `healed`
    /// is when the last fault was undone.
    async fn keep_quiet(&mut self, healed: Duration) {
        if let Some(period) = self.run.config.quiet_period {
            self.run.steering.set_quiet(true);
            // The nodes may be ready before they have a leader.
            let election = self
                .pacing
                .recovery
                .slowest_failover
                .unwrap_or(self.pacing.cluster.startup);
            self.sleep_until(self.now().max(healed + election) + period).await;
            self.run.steering.set_quiet(false);
        }
    }

    /// Asks the load to read its keys through every node (`--check-gap`). Waits for those reads, and then for new
    /// writes.
    async fn await_check(&mut self) {
        self.check.is_due.store(true, Ordering::Relaxed);
        let end = self.now() + checks::LIMIT;
        while self.check.is_due.load(Ordering::Relaxed) && self.observe() < end && !self.stopped() {
            self.sleep_until(self.now() + TICK).await;
        }
        self.await_fresh_writes().await;
    }

    /// Called when the wait for the nodes is over, in a run with a given plan and a load that can be extended. If the
    /// plan is behind, waits for new writes. If the nodes are still not ready after the time limit, stops the load.
    async fn resume_plan(&mut self, is_ready: bool) {
        let (now, config) = (self.now(), self.run.config);
        if !config.open_ended {
            return;
        }
        if is_ready && self.pacing.is_behind_plan(now) {
            self.announce_extension(now);
            self.await_fresh_writes().await;
        } else if !is_ready && now > config.time_limit {
            self.say("the nodes are not ready and the plan's time is over; stopping the load");
            self.run.stop.send_replace(true);
        }
    }

    /// Waits a short time for some more acknowledged writes.
    async fn await_fresh_writes(&mut self) {
        let (enough, end) = (self.run.observer.served() + FRESH_WRITES, self.now() + SETTLE);
        while self.run.observer.served() < enough && self.observe() < end && !self.stopped() {
            self.sleep_until(self.now() + TICK).await;
        }
    }

    /// Waits for the acknowledgement of a write that started at `since` or later. Returns false if the load ends first.
    /// Stops a load without a time limit once the recovery deadline has passed.
    ///
    /// The load itself may be what keeps the system from recovering, so a long wait becomes an audit.
    async fn await_writes(&mut self, since: Duration) -> bool {
        let mut audit_at = Some(since + recovery::SILENCE);
        while !self.stopped() {
            let now = self.observe();
            if self.run.observer.has_served(since) {
                return true;
            }
            self.pacing.recovery.since.get_or_insert(since);
            if audit_at.take_if(|at| now > *at).is_some() {
                self.audit().await;
                continue;
            }
            self.announce_extension(now);
            if self.run.config.open_ended && self.pacing.recovery_deadline().is_some_and(|end| now > end) {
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

    /// Announces, once, that the load is extended, if `until` is past its usual length.
    fn announce_extension(&mut self, until: Duration) {
        let (usual, longest) = (self.run.config.time_limit, self.run.config.longest_load());
        if until > usual && longest > usual && !std::mem::replace(&mut self.announced, true) {
            self.say(&format!("extending the load, to at most {}", Span(longest)));
            self.run.live.extend(longest);
        }
    }

    async fn apply(
        &mut self,
        fault: &FaultSpec,
        number: u64,
        deadline: Duration,
    ) -> Option<(Applied, Before)> {
        let applied = self
            .attempt(fault, number, deadline, |nemesis, fault| {
                nemesis.inject(fault, None)
            })
            .await?;
        self.note_overlap(&applied.0);
        Some(applied)
    }

    /// Starts a fault with `inject`. While there is no leader, one that needs a leader is tried again until `deadline`.
    async fn attempt<T: Send + 'static>(
        &self,
        fault: &FaultSpec,
        number: u64,
        deadline: Duration,
        inject: fn(&mut Nemesis, &FaultSpec) -> Result<T, NemesisError>,
    ) -> Option<(T, Before)> {
        loop {
            if guest::branched().is_some() {
                return None;
            }
            let before = Before::observe(&self.run.observer, self.now());
            self.run.steering.auditor().disturb();
            Note::Begin {}.record(&self.run.recorder, fault.kind.name());
            let (nemesis, wanted) = (self.run.nemesis.clone(), fault.clone());
            let apply = move || {
                let mut nemesis = nemesis.lock();
                nemesis.set_turn(number);
                inject(&mut nemesis, &wanted)
            };
            let applied = tokio::task::spawn_blocking(apply).await;
            let error = match applied.expect("the nemesis does not panic") {
                Ok(applied) => return Some((applied, before)),
                Err(error) => error,
            };
            let limit = deadline + self.pacing.recovery.slowest_failover.unwrap_or_default();
            let no_leader = matches!(error, NemesisError::Shape(ShapeError::NoLeader));
            if no_leader && self.now() < limit {
                self.sleep_until(self.now() + RETRY).await;
                if !self.stopped() {
                    continue;
                }
            }
            self.record_refusal(fault, error.to_string(), no_leader);
            return None;
        }
    }

    /// Records why the next fault is injected. `fault` is the one that waited for the event.
    fn explain(&self, fault: &FaultSpec, why: &str) {
        self.say(why);
        let note = Note::Triggered {
            fault: fault.clone(),
            why: why.to_owned(),
        };
        note.record(&self.run.recorder, fault.kind.name());
    }

    /// Records that a fault is not applied, and why.
    fn refuse(&self, fault: &FaultSpec, why: String) {
        self.record_refusal(fault, why, false);
    }

    fn record_refusal(&self, fault: &FaultSpec, why: String, no_leader: bool) {
        self.say(&format!("{fault} was not injected: {why}"));
        let note = Note::Refused {
            fault: fault.clone(),
            why,
            no_leader,
        };
        note.record(&self.run.recorder, fault.kind.name());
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
        let due = (self.pacing.appointments()).chain(self.waiting.iter().filter_map(Waiting::due));
        let tick = crate::simulation::idle::pause(TICK, &self.run.recorder);
        let next = due.filter(|due| *due > now).fold(now + tick, Duration::min);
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
