//! Runs the faults of a run, and records them.
//!
//! The `interpreter` takes steps. A scenario is a list of them, and these modules produce them: `turns`, `triggers` and
//! `actions` from a schedule or a plan, `storm` from its rounds, `hold` from a point and its `situation`, and `rounds`
//! from the workload `exercise`.

mod actions;
mod background;
mod calm;
pub(super) mod events;
mod hold;
mod interpreter;
mod recovery;
pub(super) mod rounds;
mod situation;
mod storm;
mod triggers;
mod turns;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use nemesis::fault::script::Script;
use nemesis::plan::FaultStep;
use nemesis::{FaultId, FaultKind, FaultPlan, FaultSpec, Nemesis, Span};
use ordeal_cluster::Cluster;
use ordeal_judge::rule::Backlog;
use ordeal_judge::{Isolation, Measurements, Note, may_be_known};
use ordeal_model::recorder::Recorder;
use parking_lot::Mutex;
use tokio::sync::watch;

use self::background::Background;
use self::interpreter::Stage;
use self::triggers::Waiting;
use super::clients::checks;
use super::clients::rereads::Returned;
use super::clients::steering::Steering;
use super::policy::named::NamedFaults;
use super::policy::observer::Observer;
use super::policy::pacing::{Pacing, whole_millis};
use super::policy::points::Points;
use super::process::progress::Live;
use super::recording::faults::Watch;
use crate::config::Settings;
use crate::config::schedule::Turn;
use events::Events;

/// The driver's polling interval.
const TICK: Duration = Duration::from_millis(20);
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
    /// The stage of each turn whose fault is active.
    stages: BTreeMap<FaultId, Stage>,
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
            stages: BTreeMap::new(),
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

    /// The nodes whose fault has ended, through which the load rereads its recent keys.
    pub(super) fn returned(&self) -> Returned {
        self.run.events.returned.clone()
    }

    pub(super) fn steering(&self) -> Steering {
        self.run.steering.clone()
    }

    /// Whether the system file promises recovery from every fault so far.
    pub(super) fn is_recovery_promised(&self) -> bool {
        (self.executed.iter()).all(|step| self.run.config.promises_recovery(&step.fault))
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

    /// Appends a step to the executed plan, and returns its index.
    fn add_step(&mut self, at: Duration, fault: &FaultSpec, lasting: Duration) -> usize {
        (self.executed).push(FaultStep::new(whole_millis(at), fault.clone(), lasting));
        self.executed.len() - 1
    }

    /// Announces, once, that the load is extended, if `until` is past its usual length.
    fn announce_extension(&mut self, until: Duration) {
        let (usual, longest) = (self.run.config.time_limit, self.run.config.longest_load());
        if until > usual && longest > usual && !std::mem::replace(&mut self.announced, true) {
            self.say(&format!("extending the load, to at most {}", Span(longest)));
            self.run.live.extend(longest);
        }
    }

    /// Records a fault that has `lasted` this long, and the `failover` that it has forced.
    fn record_failover(&mut self, lasted: Duration, failover: Option<Duration>, aimed: bool) {
        let recovery = &mut self.pacing.recovery;
        recovery.slowest_failover = recovery.slowest_failover.max(failover);
        let millis = |time: Duration| time.as_millis() as u64;
        let isolation = Isolation {
            aimed,
            lasted_ms: millis(lasted),
            failover_ms: failover.map(millis),
            limit_ms: millis(self.pacing.schedule.limit),
        };
        Note::Isolation(isolation).record(&self.run.recorder, "isolation");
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
        let tick = ordeal_cluster::idle::pause(TICK, &self.run.recorder);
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
