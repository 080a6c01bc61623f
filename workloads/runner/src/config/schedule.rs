//! The order and minimum durations of a run's faults: a pure function of the settings.
//!
//! The driver stretches this schedule to the pace of the system under test.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use anyhow::{Context, Result};
use nemesis::plan::{FaultPlan, FaultPlanOptions, FaultStep};
use nemesis::{Direction, FaultKind, FaultSpec, NodeId, Shape, Span, Target};

use super::{LeftOut, Settings};

/// The maximum number of times that faults are shortened so that every family gets a turn.
const SHORTER: usize = 5;
/// Separates the schedule's random stream from the load's.
pub const STREAM: u64 = 0x6e65_6d65_7369_7321;
/// How long a fault waits for a failover, unless `--fault-duration` is given.
pub(crate) const FAULT_LIMIT: Duration = Duration::from_secs(30);
/// The minimum number of required faults in a run, however few families it has.
const FEWEST: usize = 6;
/// How many extra rounds through all families are planned: enough for every fault of the largest family to occur twice.
const ROUNDS: u32 = 16;
/// The families of which one fault outlasts the system's timeouts.
const OUTLASTING: [&str; 4] = ["pause-client", "pause", "kill", "partition"];

/// One fault of a schedule.
#[derive(Debug, Clone, PartialEq)]
pub struct Turn {
    pub fault: FaultSpec,
    /// Its minimum duration.
    pub lasting: Duration,
    /// The minimum time from its start to the start of the next turn.
    pub(crate) period: Duration,
    /// Whether the fault may be held, that is, kept active beyond `lasting` until the other nodes have taken over.
    pub may_hold: bool,
    /// Whether the run is incomplete without it. Other turns only fill the time that is left.
    pub(crate) owed: bool,
}

/// The faults of a run.
#[derive(Debug, Clone)]
pub struct Schedule {
    pub seed: u64,
    pub turns: VecDeque<Turn>,
    /// The time without faults at the start of the load.
    pub first: Duration,
    /// The time without faults at the end of the load.
    pub calm: Duration,
    /// The longest that a turn lasts if it is not held for a failover.
    pub short: Duration,
    /// The longest that a turn lasts if it is held for a failover.
    pub limit: Duration,
    pub(crate) at_once: usize,
}

impl Schedule {
    /// The plan that the run was given, or else the faults drawn from its seed.
    ///
    /// # Errors
    /// When the load is over before any fault could take effect.
    pub fn of(config: &Settings) -> Result<Self> {
        let limit = config.fault_limit();
        // The rounds of that workload say when each fault begins.
        let is_exercise = config.workload == ordeal_model::AnyWorkload::Exercise;
        if let Some((_, plan)) = config.plan.as_ref().filter(|_| !is_exercise) {
            return Ok(Self::replaying(plan, limit));
        }
        // A stream of its own, so that the load's choices do not shift it.
        let seed = config.seed ^ STREAM;
        if config.families.is_empty() || is_exercise {
            return Ok(Self::replaying(&FaultPlan::calm(seed, config.time_limit), limit));
        }
        // The shortest that the load can last. With --ops, it ends between this time and the time limit.
        let load = config.timing().at_least();
        let extends = config.open_ended && config.ops.is_none();
        let mut drawn = durations(config, load);
        let within_load = fit(seed, &mut drawn, config).map(|plan| plan.steps.len());
        let within_load = match extends {
            true => usize::MAX,
            false => within_load.with_context(|| too_short(config, load))?,
        };
        // Draw the plan again, long enough for the longest load. With the same seed, it starts with the same steps.
        let round = (drawn.lasting.1.0 + drawn.recovery.1.0) * config.families.len() as u32;
        drawn.length = Span(config.longest_load() + round * ROUNDS);
        let mut schedule = Self {
            calm: drawn.calm.0,
            short: drawn.lasting.1.0,
            at_once: config.at_once,
            ..Self::replaying(&FaultPlan::make(seed, &drawn)?, limit)
        };
        let rolling = schedule.roll_versions(config);
        schedule.prioritise(config, within_load);
        for turn in (schedule.turns.iter_mut().take(within_load))
            .filter(|turn| changes_version(&turn.fault))
            .take(rolling)
        {
            turn.owed = true;
        }
        schedule.outlast_timeouts(config, if extends { config.longest_load() } else { load });
        schedule.lengthen_storms(config, load);
        Ok(schedule)
    }

    /// Schedules each storm and each hold once, for a long time. Together they share the duration of the `load`
    /// equally, or a third of that duration if the run has other faults too.
    fn lengthen_storms(&mut self, config: &Settings, load: Duration) {
        let is_storm = |fault: &&FaultSpec| super::storm::is_composite(fault);
        let mut storms = Vec::from_iter(config.families.iter().flatten().filter(is_storm));
        let shares = storms.len()
            * if storms.len() == config.families.iter().flatten().count() {
                1
            } else {
                3
            };
        let time = load.saturating_sub(self.first + self.calm);
        self.turns.retain_mut(|turn| {
            let Some(place) = storms.iter().position(|storm| **storm == turn.fault) else {
                return !is_storm(&&turn.fault);
            };
            storms.remove(place);
            let lasting = Duration::from_millis(time.as_millis() as u64 / shares as u64);
            (turn.lasting, turn.period) = (lasting, lasting + turn.period.saturating_sub(turn.lasting));
            true
        });
    }

    /// Makes the last required turn of each kind of pause and outage outlast `longest_timeout`, as far as the `load` and
    /// `--fault-duration` allow.
    fn outlast_timeouts(&mut self, config: &Settings, load: Duration) {
        let is_allowed = |long: &Duration| config.fault_duration.is_none() || *long <= self.limit;
        let Some(long) = config.system.defaults.beyond_timeouts().filter(is_allowed) else {
            return;
        };
        let needed: Duration = self
            .turns
            .iter()
            .filter(|turn| turn.owed)
            .map(|turn| turn.period)
            .sum();
        let mut spare = load.saturating_sub(self.first + needed * 3 / 2 + self.calm);
        for family in OUTLASTING {
            let turn = (self.turns.iter_mut()).rfind(|turn| turn.owed && turn.fault.label() == family);
            if let Some(turn) = turn.filter(|turn| turn.lasting < long && long <= spare) {
                (turn.lasting, turn.period) = (long, turn.period + long - turn.lasting);
                spare -= long;
            }
        }
    }

    fn replaying(plan: &FaultPlan, limit: Duration) -> Self {
        let turn = |(place, step): (usize, &FaultStep)| Turn {
            fault: without_outcome(&step.fault),
            lasting: step.lasting.0,
            period: (plan.steps.get(place + 1))
                .map_or(step.lasting.0, |next| next.at.0.saturating_sub(step.at.0)),
            may_hold: false,
            owed: true,
        };
        Self {
            seed: plan.seed,
            turns: plan.steps.iter().enumerate().map(turn).collect(),
            first: plan.steps.first().map_or(Duration::ZERO, |step| step.at.0),
            calm: Duration::ZERO,
            short: Duration::ZERO,
            limit,
            at_once: usize::MAX,
        }
    }

    /// Orders the upgrades and downgrades so that all nodes reach the newest version, and then the oldest again. If the
    /// run has no downgrades, the turns after the last upgrade only stop a node. Returns the number of turns in one
    /// such round.
    fn roll_versions(&mut self, config: &Settings) -> usize {
        let steps = config.nodes * config.system.node.upgrades.len();
        let mut faults = config.families.iter().flatten();
        let returns = faults.any(|fault| matches!(fault.kind, FaultKind::Downgrade { .. }));
        let turns = self
            .turns
            .iter_mut()
            .filter(|turn| steps > 0 && changes_version(&turn.fault));
        for (number, turn) in turns.enumerate() {
            let target = Target::One;
            turn.fault.kind = match (number / steps, returns) {
                (1.., false) => FaultKind::Stop { target },
                (round, _) if round % 2 == 0 => FaultKind::Upgrade { target },
                _ => FaultKind::Downgrade { target },
            };
        }
        steps * (1 + usize::from(returns))
    }

    /// Moves a fault that removes the leader to the front, so that the run measures the failover time first. Then marks
    /// which of the first `within_load` turns are required.
    fn prioritise(&mut self, config: &Settings, within_load: usize) {
        let knows_leader = config.knows_leader();
        let finds_leader = |fault: &FaultSpec| match knows_leader {
            true => removes_leader(fault),
            false => aimed_at(fault, &NodeId::numbered(1)).is_some(),
        };
        let turns = &mut self.turns;
        let found = (0..turns.len()).filter(|place| finds_leader(&turns[*place].fault));
        if let Some(best) = found.min_by_key(|place| turns[*place].fault.kind.name() != "partition") {
            // Swap it with the first turn of its family before moving it, so that no other family is delayed.
            let fault = turns[best].fault.clone();
            let of_its_kind = turns
                .iter()
                .position(|turn| turn.fault.kind.family() == fault.kind.family());
            let first = of_its_kind.unwrap_or(best);
            turns[best].fault = std::mem::replace(&mut turns[first].fault, fault);
            turns.make_contiguous()[..=first].rotate_right(1);
        }
        let (mut families, mut leader_faults) = (BTreeSet::new(), Vec::new());
        for (place, turn) in turns.iter_mut().enumerate() {
            let family = (config.families.iter().enumerate())
                .position(|(number, family)| family.contains(&turn.fault) && !families.contains(&number));
            families.extend(family);
            let new_leader_fault = finds_leader(&turn.fault) && !leader_faults.contains(&turn.fault);
            leader_faults.extend(new_leader_fault.then(|| turn.fault.clone()));
            turn.owed = place < within_load && (place < FEWEST || family.is_some() || new_leader_fault);
            turn.may_hold = true;
        }
    }

    /// The faults that the run is required to inject.
    pub(crate) fn owed(&self) -> impl Iterator<Item = &FaultSpec> {
        self.turns.iter().filter(|turn| turn.owed).map(|turn| &turn.fault)
    }

    /// The turns that start within `length` if nothing is stretched.
    pub fn plan(&self, length: Duration) -> FaultPlan {
        let mut plan = FaultPlan::calm(self.seed, length);
        let mut at = self.first;
        for turn in &self.turns {
            if !turn.owed && at + turn.lasting + self.calm > length {
                continue;
            }
            let mut step = FaultStep::new(at, turn.fault.clone(), turn.lasting);
            step.recovery = Span(turn.period.saturating_sub(turn.lasting));
            plan.steps.push(step);
            plan.length = plan.length.max(Span(at + turn.lasting));
            at += turn.period;
        }
        plan
    }

    /// The faults that were asked for and have no turn, since the load is too short for all.
    pub fn skipped(&self, config: &Settings) -> Vec<LeftOut> {
        if config.plan.is_some() || config.workload == ordeal_model::AnyWorkload::Exercise {
            return Vec::new();
        }
        let has_turn = |family: &[FaultSpec]| self.owed().any(|fault| family.contains(fault));
        let missed = config.families.iter().filter(|family| !has_turn(family));
        let note = |family: &Vec<FaultSpec>| {
            let (first, others) = (&family[0], family.len() - 1);
            let more = if others > 0 {
                format!(" and {others} similar")
            } else {
                String::new()
            };
            LeftOut::Fault {
                name: format!("{first}{more}"),
                why: "the load is too short for all faults: increase --time-limit".to_owned(),
            }
        };
        let turns = self
            .turns
            .iter()
            .filter(|turn| turn.owed && OUTLASTING.contains(&turn.fault.label().as_str()));
        let longest = turns.map(|turn| turn.lasting).max();
        let is_short = longest.is_some() && longest < config.system.defaults.beyond_timeouts();
        let timeouts = is_short.then(|| LeftOut::Fault {
            name: "faults beyond `longest_timeout`".to_owned(),
            why: "increase --time-limit or --fault-duration".to_owned(),
        });
        missed.map(note).chain(timeouts).collect()
    }
}

/// Whether a fault is an upgrade or a downgrade.
pub fn changes_version(fault: &FaultSpec) -> bool {
    matches!(
        fault.kind,
        FaultKind::Upgrade { .. } | FaultKind::Downgrade { .. }
    )
}

/// A fault without the outcome that its trigger recorded in an earlier run.
fn without_outcome(fault: &FaultSpec) -> FaultSpec {
    let mut fault = fault.clone();
    if let Some(trigger) = &mut fault.trigger {
        trigger.outcome = None;
    }
    fault
}

/// Whether a fault cuts off, pauses or kills the leader, so that another node should take over.
pub fn removes_leader(fault: &FaultSpec) -> bool {
    match &fault.kind {
        _ if fault.trigger.is_some() => false,
        FaultKind::Partition { shape, direction } => *shape == Shape::Leader && *direction == Direction::Both,
        FaultKind::Kill { target }
        | FaultKind::Stop { target }
        | FaultKind::Pause { target }
        | FaultKind::PowerFailure { target, .. } => *target == Target::Leader,
        FaultKind::KillElection => true,
        _ => false,
    }
}

/// Retargets a partition, pause or kill of one random node at `node`. Returns `None` for other faults.
pub(crate) fn aimed_at(fault: &FaultSpec, node: &NodeId) -> Option<FaultSpec> {
    let target = Target::Named(vec![node.clone()]);
    let kind = match fault.kind {
        _ if fault.trigger.is_some() => None,
        FaultKind::Partition {
            shape: Shape::One(None),
            direction: Direction::Both,
        } => Some(FaultKind::Partition {
            shape: Shape::One(Some(node.clone())),
            direction: Direction::Both,
        }),
        FaultKind::Kill { target: Target::One } => Some(FaultKind::Kill { target }),
        FaultKind::Pause { target: Target::One } => Some(FaultKind::Pause { target }),
        _ => None,
    };
    kind.map(FaultSpec::from)
}

fn too_short(config: &Settings, load: Duration) -> String {
    match config.ops {
        Some(ops) if load < config.time_limit => format!(
            "{ops} operations take only {}, which is too short for faults; increase --ops, or use --nemesis \
             none",
            Span(Duration::from_millis(load.as_millis() as u64))
        ),
        _ => format!(
            "a load of {} is too short for faults; increase --time-limit",
            Span(load)
        ),
    }
}

/// The durations of faults and of the pauses between them, for a load of length `load`.
///
/// They are short: most bugs show when a fault starts or ends, so many short faults find more than a few long ones.
fn durations(config: &Settings, load: Duration) -> FaultPlanOptions {
    let part = |share: u32, least_ms: u64, most_ms: u64| {
        Span((load / share).clamp(Duration::from_millis(least_ms), Duration::from_millis(most_ms)))
    };
    let mut drawn = FaultPlanOptions::for_length(load, config.families.clone());
    drawn.first = part(30, 300, 2_000);
    drawn.lasting = (part(60, 400, 2_000), part(14, 900, 6_000));
    drawn.recovery = (part(150, 200, 1_000), part(50, 400, 3_000));
    drawn.calm = part(15, 500, 3_000);
    drawn.at_once = config.at_once;
    if let Some(range) = config.fault_duration {
        let longest = drawn.lasting.1.0.clamp(range.min, range.max.unwrap_or(range.min));
        drawn.lasting = (Span(range.min), Span(longest));
    }
    if let Some(range) = config.recovery {
        drawn.recovery = (Span(range.min), Span(range.min));
    }
    drawn
}

/// Draws a plan; while some family has no turn in it, shortens the durations and draws again.
fn fit(seed: u64, drawn: &mut FaultPlanOptions, config: &Settings) -> Result<FaultPlan> {
    let mut plan = FaultPlan::make(seed, drawn)?;
    for _ in 0..SHORTER {
        let has_turn = |family: &Vec<FaultSpec>| plan.steps.iter().any(|step| family.contains(&step.fault));
        if config.fault_duration.is_some() || drawn.families.iter().all(has_turn) {
            break;
        }
        for (least, most) in [&mut drawn.lasting, &mut drawn.recovery] {
            most.0 = least.0 + (most.0 - least.0) / 2;
        }
        plan = FaultPlan::make(seed, drawn)?;
    }
    Ok(plan)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn schedule(flags: &str, seed: u64) -> Result<(Settings, Schedule)> {
        let config = Settings::typed(&format!("--seed {seed} {flags}"))?;
        let schedule = Schedule::of(&config)?;
        Ok((config, schedule))
    }

    #[test]
    fn a_run_starts_with_the_leader_and_owes_every_family_a_turn() {
        for seed in 0..20 {
            let (config, schedule) = schedule("--nemesis partition,kill,pause", seed).expect("long enough");
            assert_eq!(
                schedule.turns[0].fault.to_string(),
                "partition leader",
                "seed {seed}"
            );
            let owed: Vec<String> = schedule.owed().map(ToString::to_string).collect();
            for fault in ["kill leader", "pause leader"] {
                assert!(owed.iter().any(|owed| owed == fault), "seed {seed}: {owed:?}");
            }
            assert!(owed.len() <= FEWEST + 2, "seed {seed}: {owed:?}");
            let plan = schedule.plan(config.time_limit);
            assert!(plan.steps.len() >= 13, "seed {seed}: {plan}");
        }
    }

    #[test]
    fn a_short_load_has_a_turn_for_each_family_or_is_refused() {
        for seed in 0..20 {
            let (config, schedule) =
                schedule("--nemesis partition,kill --time-limit 2.5s", seed).expect("long enough");
            assert_eq!(schedule.skipped(&config), [], "seed {seed}");
        }
        assert!(schedule("--nemesis kill --time-limit 0.5s", 1).is_err());
        assert!(schedule("--nemesis none --time-limit 0.5s", 1).is_ok());
        assert!(schedule("--nemesis kill --time-limit 30s --fault-duration 40s", 1).is_err());
    }

    #[test]
    fn one_fault_of_each_family_outlasts_the_timeout_or_is_reported() {
        for (flags, long) in [
            ("--rate 9", 2),
            ("--time-limit 8s", 0),
            ("--fault-duration 1s", 0),
        ] {
            let (mut config, _) = schedule(&format!("--nemesis kill,pause {flags}"), 1).expect(flags);
            config.system.defaults.longest_timeout = Some(Span::from_secs(10));
            let schedule = Schedule::of(&config).expect(flags);
            let outlasting = schedule
                .turns
                .iter()
                .filter(|turn| turn.owed && turn.lasting.as_secs() > 10);
            assert_eq!(outlasting.count(), long, "{flags}");
            assert_eq!(schedule.skipped(&config).is_empty(), long > 0, "{flags}");
        }
    }

    #[test]
    fn given_durations_are_kept_and_need_no_time_limit() {
        let (_, schedule) =
            schedule("--nemesis kill,pause --fault-duration 40s --recovery 3s", 1).expect("open");
        assert_eq!(schedule.limit, Duration::from_secs(40));
        assert!(schedule.owed().count() >= FEWEST);
        for turn in schedule.turns.iter().filter(|turn| turn.owed) {
            assert_eq!((turn.lasting.as_secs(), turn.period.as_secs()), (40, 43));
        }
    }

    #[test]
    fn faults_under_ops_are_drawn_up_to_the_time_limit() {
        let flags = "--nemesis pause-one --ops 1200 --rate 600 --time-limit 60s";
        let (config, schedule) = schedule(flags, 1).expect("long enough");
        assert!(schedule.plan(config.time_limit).calm_from() > Span::from_secs(55));
        assert!(schedule.owed().count() <= 2, "the load may be over after 2 s");
    }
}
