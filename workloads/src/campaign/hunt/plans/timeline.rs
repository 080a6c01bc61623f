//! Builds a fault plan step by step, with times that fit the pace of the system.

use std::ops::Range;
use std::time::Duration;

use nemesis::fault::StormPart;
use nemesis::plan::FaultStep;
use nemesis::{FaultKind, FaultSpec, NodeId, Span, Target};
use ordeal_runner::triggers::holds_fsyncs;
use ordeal_runner::{Settings, changes_version, removes_leader, storm};
use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};

use crate::campaign::hunt::runs::experiment::{Entry, Faults, Random, Scenario};
use crate::campaign::hunt::runs::pace::{Failover, Pace};
use crate::campaign::hunt::space::Space;
use crate::campaign::hunt::space::faults::{FaultSet, is_damage, killed};

/// The duration of the load before the first fault, so that there is data to lose.
const WARM_UP: Duration = Duration::from_millis(500);
/// The operations that the system should serve between two faults.
const FRESH_OPERATIONS: u32 = 30;
/// The operations that a lagging node misses.
const MISSED_OPERATIONS: u32 = 1200;

/// A plan under construction.
pub(crate) struct Timeline<'a> {
    pub(crate) scenario: Scenario,
    pub(crate) space: &'a Space,
    pub(crate) faults: &'a FaultSet,
    pub(crate) pace: &'a Pace,
    pub(crate) random: &'a mut Random,
    pub(crate) config: &'a Settings,
    pub(crate) past: &'a [Entry],
    /// The number of earlier turns of this scenario.
    pub(crate) round: usize,
    /// When the next step starts.
    pub(crate) now: Duration,
    /// Stretches or shortens every time that is drawn.
    pub(crate) stretch: f64,
    /// No episode starts after this time.
    pub(crate) until: Duration,
    steps: Vec<FaultStep>,
}

impl<'a> Timeline<'a> {
    pub(crate) fn new(
        scenario: Scenario,
        faults: &'a FaultSet,
        pace: &'a Pace,
        space: &'a Space,
        until: Duration,
        random: &'a mut Random,
    ) -> Self {
        Self {
            faults,
            pace,
            random,
            scenario,
            space,
            config: &space.config,
            past: &[],
            round: 0,
            now: WARM_UP,
            stretch: 1.0,
            until,
            steps: Vec::new(),
        }
    }

    /// Whether another episode should start. A plan has at least two steps.
    pub(crate) fn has_time(&self) -> bool {
        self.now < self.until || self.steps.len() < 2
    }

    /// How many faults the plan has so far.
    pub(crate) fn count(&self) -> usize {
        self.steps.len()
    }

    /// The usable faults with these names; `None` if there is none.
    pub(crate) fn named(&self, names: &[&str]) -> Option<Vec<FaultSpec>> {
        self.usable(self.faults.named(names))
    }

    /// The usable faults that are `wanted`; `None` if there is none.
    pub(crate) fn matching(&self, wanted: impl Fn(&FaultSpec) -> bool) -> Option<Vec<FaultSpec>> {
        self.usable(
            self.faults
                .all()
                .iter()
                .filter(|it| wanted(it))
                .cloned()
                .collect(),
        )
    }

    /// Drops faults that remove the leader if the system never fails over: they would only make the run inconclusive.
    pub(crate) fn usable(&self, mut faults: Vec<FaultSpec>) -> Option<Vec<FaultSpec>> {
        faults.retain(|fault| self.pace.failover != Failover::Never || !removes_leader(fault));
        (!faults.is_empty()).then_some(faults)
    }

    /// A random one of `faults`.
    pub(crate) fn pick(&mut self, faults: &[FaultSpec]) -> FaultSpec {
        faults.choose(self.random).expect("there are faults").clone()
    }

    /// An endless cycle through the faults, in shuffled order.
    pub(crate) fn deck(&mut self, mut faults: Vec<FaultSpec>) -> impl Iterator<Item = FaultSpec> + use<> {
        faults.shuffle(self.random);
        faults.into_iter().cycle()
    }

    /// A random node.
    pub(crate) fn node(&mut self) -> NodeId {
        self.faults
            .names
            .choose(self.random)
            .expect("there are nodes")
            .clone()
    }

    pub(crate) fn chance(&mut self, probability: f64) -> bool {
        self.random.random_bool(probability)
    }

    pub(crate) fn millis(&mut self, range: Range<u64>) -> Duration {
        whole_millis(Duration::from_millis(self.random.random_range(range)).mul_f64(self.stretch))
    }

    /// How long a node must be away to fall far behind.
    pub(crate) fn lag(&mut self) -> Duration {
        let behind = self.pace.time_for(MISSED_OPERATIONS, Duration::from_secs(6));
        self.millis(900..1800).max(behind)
    }

    pub(crate) fn wait(&mut self, range: Range<u64>) {
        let time = self.millis(range);
        self.now += time;
    }

    /// Starts a fault now, and returns how long it lasts.
    pub(crate) fn start(&mut self, fault: FaultSpec, lasting: Duration) -> Duration {
        let lasting = match fault.kind.is_momentary() {
            true => Duration::ZERO,
            false => lasting.max(self.pace.least_fault),
        };
        self.steps.push(step(self.now, fault, lasting));
        lasting
    }

    /// Injects a fault for a suitable time, and lets the system recover from it.
    pub(crate) fn inject(&mut self, fault: FaultSpec) {
        let lasting = self.duration(&fault);
        self.inject_for(fault, lasting);
    }

    /// Injects a fault, and lets the system recover from it.
    pub(crate) fn inject_for(&mut self, fault: FaultSpec, lasting: Duration) {
        let recovery = self.recovery(&fault);
        let lasting = self.start(fault, lasting);
        self.now += lasting + recovery;
    }

    /// A duration for a fault. Most bugs show when a fault starts or ends, so most faults are short.
    pub(crate) fn duration(&mut self, fault: &FaultSpec) -> Duration {
        let has_failover = self.steps.iter().any(|step| removes_leader(&step.fault));
        let is_long = match fault.kind {
            // Some bugs need the old leader to return before a new one is elected.
            _ if removes_leader(fault) => !has_failover || self.chance(0.6),
            _ if holds_fsyncs(fault) => {
                let writes = self.pace.time_for(FRESH_OPERATIONS, Duration::from_secs(2));
                return self.millis(300..500).max(writes);
            }
            _ if killed(fault).is_some() && !matches!(fault.kind, FaultKind::CrashLoop { .. }) => {
                return self.millis(50..250);
            }
            FaultKind::Partition { .. } | FaultKind::Pause { .. } => self.chance(0.4),
            FaultKind::Damage { .. } | FaultKind::Stop { .. } => false,
            _ => return self.millis(800..1600),
        };
        match is_long {
            true => self.pace.takeover() + self.millis(0..400),
            false => self.millis(150..600),
        }
    }

    /// The time that the system needs after a fault ends to acknowledge new writes.
    pub(crate) fn recovery(&mut self, fault: &FaultSpec) -> Duration {
        let restart = match killed(fault) {
            Some(Target::All | Target::Majority) => self.pace.restart,
            None if matches!(fault.kind, FaultKind::Stop { .. }) => self.pace.restart,
            None if !is_damage(fault) => Duration::ZERO,
            _ => self.pace.restart / 3,
        };
        let serving = self.pace.time_for(FRESH_OPERATIONS, Duration::from_secs(3));
        restart + self.millis(250..550).max(serving).max(self.pace.least_rest)
    }

    /// Decides at random whether connections stall during this turn. They never do in a first turn, which times the
    /// system or ticks an item of the checklist, or in a system that need not withstand partitions.
    pub(crate) fn draws_stalls(&mut self) -> bool {
        let parts = [StormPart::Partition, StormPart::LateConnection];
        self.round > 0 && parts.iter().all(|it| self.faults.storm.contains(it)) && self.chance(0.5)
    }

    /// Lets connections stall from the first step to the end of the last, in half of the plans. Storms and holds
    /// arrange that themselves.
    fn add_stalls(&mut self, end: Duration) {
        // An operator's request may fail if a connection is late.
        let is_unfit = |it: &FaultStep| {
            storm::is_composite(&it.fault)
                || it.fault.kind.action().is_some()
                || matches!(it.fault.kind, FaultKind::Membership { .. })
                || changes_version(&it.fault)
        };
        if self.steps.is_empty() || self.steps.iter().any(is_unfit) || !self.draws_stalls() {
            return;
        }
        let failover = match self.pace.failover {
            Failover::After(took) => Some(took),
            _ => None,
        };
        let fault = FaultKind::late_connections(Span(whole_millis(storm::shortest_stall(failover))));
        self.steps
            .push(step(WARM_UP, fault.into(), end.saturating_sub(WARM_UP)));
    }

    /// The steps, and the length of the load; `None` if the system permits none of them.
    pub(crate) fn finish(mut self) -> Option<(Faults, Duration)> {
        let end = self.steps.iter().map(|step| step.at.0 + step.lasting.0).max();
        self.add_stalls(end.unwrap_or_default());
        let end = end.unwrap_or_default().max(self.now);
        let steps = self.faults.restrict(self.steps);
        (!steps.is_empty()).then_some((Faults::Planned(steps), whole_millis(end) + WARM_UP))
    }
}

/// A number in the range, such that each order of magnitude is equally likely.
pub(crate) fn log_uniform(range: Range<f64>, random: &mut Random) -> f64 {
    random.random_range(range.start.ln()..range.end.ln()).exp()
}

/// A step; its times are rounded to milliseconds.
fn step(at: Duration, fault: FaultSpec, lasting: Duration) -> FaultStep {
    FaultStep::new(whole_millis(at), fault, whole_millis(lasting))
}

pub(crate) fn whole_millis(time: Duration) -> Duration {
    Duration::from_millis(time.as_millis() as u64)
}
