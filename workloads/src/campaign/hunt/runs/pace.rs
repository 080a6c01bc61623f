//! The pace of the system under test, learned from the runs so far.

use std::time::Duration;

use ordeal_runner::Settings;

use super::experiment::Entry;

/// The duration assumed until one has been measured.
const ASSUMED: Duration = Duration::from_secs(1);

/// What is known of the system's failovers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Failover {
    /// None was seen yet, though the leader was isolated for this long.
    Unseen(Duration),
    After(Duration),
    /// No node took over within the limit, or none can.
    Never,
}

/// How long things take in the system under test.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Pace {
    pub(crate) startup: Duration,
    /// The time that a run takes in addition to its load.
    pub(crate) overhead: Duration,
    /// From the restart of all nodes to the first acknowledged write.
    pub(crate) restart: Duration,
    pub(crate) failover: Failover,
    /// The highest rate that the system can serve, in operations per second. Infinite until the system has served much
    /// less than a run requested.
    pub(crate) capacity: f64,
    /// The rate of the run that is being planned.
    pub(crate) rate: f64,
    /// The longest that a fault waits for a failover.
    pub(crate) limit: Duration,
    /// The minimum duration of a fault, if the user or the system file gives one.
    pub(crate) least_fault: Duration,
    /// The minimum time between two faults, from the same sources.
    pub(crate) least_rest: Duration,
}

impl Pace {
    /// The pace of a cluster of `nodes` nodes. What was not measured at that size is taken from the other sizes.
    pub(crate) fn of(past: &[Entry], nodes: u8, config: &Settings) -> Self {
        let typical = |measure: &dyn Fn(&Entry) -> Option<u64>| {
            let judged = || past.iter().filter(|entry| !entry.is_broken());
            median(
                judged()
                    .filter(|it| it.experiment.nodes == nodes)
                    .filter_map(measure),
            )
            .or_else(|| median(judged().filter_map(measure)))
        };
        let startup = typical(&|it| it.observation.startup_ms).unwrap_or(ASSUMED);
        let beside = |it: &Entry| (it.trial.wall_s * 1e3 - it.load().as_millis() as f64) as u64;
        let limit = config.fault_limit();
        let stalled = past.iter().filter_map(|it| it.observation.stalled_ms).max();
        let stalled = Duration::from_millis(stalled.unwrap_or(0));
        Self {
            startup,
            overhead: typical(&|it| (!it.is_finding() && !it.is_cut_short()).then(|| beside(it)))
                .unwrap_or(startup),
            restart: typical(&|it| it.observation.restart_ms).unwrap_or(startup),
            failover: match typical(&|it| it.observation.failover_ms.filter(|_| has_usual_settings(it)))
                .or_else(|| slowest_failover(past))
            {
                Some(took) => Failover::After(took),
                None if stalled >= limit || !config.may_fail_over() => Failover::Never,
                None => Failover::Unseen(stalled),
            },
            rate: config.rate,
            capacity: capacity(past, nodes),
            limit,
            least_fault: config.fault_duration.map_or(Duration::ZERO, |range| range.min),
            least_rest: config.recovery.map_or(Duration::ZERO, |range| range.min),
        }
    }

    /// Plans for the slowest failover so far, because other settings may lengthen the system's timeouts.
    pub(crate) fn expect_slowest_failover(&mut self, past: &[Entry]) {
        self.failover = slowest_failover(past).map_or(self.failover, Failover::After);
    }

    /// How long the system takes for this many operations, up to `most`.
    pub(crate) fn time_for(&self, operations: u32, most: Duration) -> Duration {
        let time = Duration::try_from_secs_f64(f64::from(operations) / self.rate.min(self.capacity));
        time.map_or(Duration::ZERO, |time| time.min(most))
    }

    /// How long a node must be away for the others to take over and serve without it.
    pub(crate) fn takeover(&self) -> Duration {
        match self.failover {
            Failover::After(took) => took.mul_f64(1.3) + Duration::from_millis(400),
            Failover::Unseen(_) | Failover::Never => ASSUMED * 2,
        }
    }
}

fn has_usual_settings(run: &Entry) -> bool {
    run.experiment.load.param.is_empty()
}

fn slowest_failover(past: &[Entry]) -> Option<Duration> {
    past.iter()
        .filter_map(|it| it.observation.failover_ms)
        .max()
        .map(Duration::from_millis)
}

/// Estimates the highest rate that a cluster of `nodes` can serve, from the busiest second of any past run. Returns
/// infinity unless some run requested much more than that. The nodes share one machine, so the rates of larger clusters
/// are scaled up.
fn capacity(past: &[Entry], nodes: u8) -> f64 {
    let expected =
        |it: &Entry| it.observation.peak_rate * u64::from(it.experiment.nodes.max(nodes)) / u64::from(nodes);
    let best = past.iter().map(expected).max().unwrap_or(0);
    let is_saturated = past
        .iter()
        .any(|it| (1..it.observation.planned_rate * 2 / 3).contains(&best));
    if is_saturated { best as f64 } else { f64::INFINITY }
}

/// The lower median of times in milliseconds.
fn median(millis: impl Iterator<Item = u64>) -> Option<Duration> {
    let mut millis: Vec<u64> = millis.collect();
    millis.sort_unstable();
    let middle = millis.get(millis.len().checked_sub(1)? / 2)?;
    Some(Duration::from_millis(*middle))
}
