//! Pacing: when each operation is scheduled to start.

use std::str::FromStr;

use checker::history::Nanos;
use rand::rngs::ChaCha12Rng;
use rand::{RngExt, SeedableRng};

use super::{Context, Generator, Invocation, Next};
use crate::system::Outcome;

/// How to handle operations that become due while every worker is busy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pace {
    /// Closed loop: they are skipped, so a stalled system gets fewer requests.
    Closed,
    /// Open loop: they are sent late, and their latency counts from their scheduled start. This avoids coordinated
    /// omission (Tene 2013). The schedule starts when the first client requests an operation.
    Open,
}

/// How operations are spaced at a given rate.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, derive_more::Display)]
pub enum Arrivals {
    /// At equal intervals.
    #[default]
    #[display("even")]
    Even,
    /// At random intervals, from zero to twice the mean.
    #[display("stagger")]
    Stagger,
    /// In bursts of this size, which is at least 1.
    #[display("burst:{_0}")]
    Burst(u32),
}

impl FromStr for Arrivals {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let size = |size: &str| size.parse::<u32>().ok().filter(|size| *size > 0);
        match text.split_once(':') {
            None if text == "even" => Some(Self::Even),
            None if text == "stagger" => Some(Self::Stagger),
            Some(("burst", text)) => size(text).map(Self::Burst),
            _ => None,
        }
        .ok_or_else(|| "use even, stagger, or burst:N, where N is the size of a burst".to_owned())
    }
}

/// The longest time between two operations of a random burst.
const LONGEST_GAP_NS: f64 = 1e6;

/// At most `rate` operations a second.
#[derive(Debug)]
pub(crate) struct Paced<G> {
    inner: G,
    pace: Pace,
    arrivals: Arrivals,
    rng: ChaCha12Rng,
    interval_ns: f64,
    due_ns: f64,
    end_ns: f64,
    /// The number of operations scheduled in the current burst, which started at `burst_ns`.
    arrived: u32,
    burst_ns: f64,
    /// If above 1, each burst draws its size up to this, and the `gap_ns` between its operations.
    largest_burst: u32,
    gap_ns: f64,
}

impl<G> Paced<G> {
    /// Paces `inner` at `rate` operations a second, evenly spaced.
    ///
    /// # Panics
    /// When `rate` is not a positive number.
    #[must_use]
    pub(crate) fn new(inner: G, pace: Pace, rate: f64) -> Self {
        assert!(rate.is_finite() && rate > 0.0, "a rate is a positive number");
        Self {
            inner,
            pace,
            arrivals: Arrivals::Even,
            rng: ChaCha12Rng::seed_from_u64(0),
            interval_ns: 1e9 / rate,
            due_ns: 0.0,
            end_ns: f64::INFINITY,
            arrived: 0,
            burst_ns: 0.0,
            largest_burst: 1,
            gap_ns: 0.0,
        }
    }

    /// Sets the spacing, keeping the mean rate. `seed` determines random intervals.
    #[must_use]
    pub(crate) fn arriving(self, arrivals: Arrivals, seed: u64) -> Self {
        Self {
            arrivals,
            rng: ChaCha12Rng::seed_from_u64(seed),
            ..self
        }
    }

    /// Replaces the spacing with bursts of random size and density, unless `largest_burst` is 1.
    pub(crate) fn in_bursts(self, largest_burst: u32) -> Self {
        Self {
            largest_burst,
            ..self
        }
    }

    /// Schedules operations from `begin` up to but excluding `end`, on the run's clock. It never draws an operation
    /// from `inner` that it would drop. An open loop still sends its backlog after `end`.
    #[must_use]
    pub(crate) fn between(self, begin: Nanos, end: Nanos) -> Self {
        Self {
            due_ns: begin.0 as f64,
            end_ns: end.0 as f64,
            ..self
        }
    }

    /// When the next operation is due, after one that was due at `due_ns`.
    fn next_ns(&mut self, due_ns: f64) -> f64 {
        if self.largest_burst > 1 && self.arrived == 0 {
            self.arrivals = Arrivals::Burst(self.rng.random_range(1..=self.largest_burst));
            // Half of the bursts start at once, for races. In the others, a read may closely follow a write.
            self.gap_ns =
                self.rng.random_range(-1.0..1.0_f64).max(0.0) * self.interval_ns.min(LONGEST_GAP_NS);
        }
        match self.arrivals {
            Arrivals::Even => due_ns + self.interval_ns,
            Arrivals::Stagger => due_ns + self.rng.random_range(0.0..2.0) * self.interval_ns,
            Arrivals::Burst(size) => {
                if self.arrived == 0 {
                    self.burst_ns = due_ns;
                }
                self.arrived += 1;
                if self.arrived < size {
                    return due_ns + self.gap_ns;
                }
                self.arrived = 0;
                // Bursts are spaced from start to start, however long each one takes.
                self.burst_ns + f64::from(size) * self.interval_ns
            }
        }
    }
}

impl<G: Generator> Generator for Paced<G> {
    fn next(&mut self, context: Context) -> Next {
        let due_ns = match self.pace {
            Pace::Closed => self.due_ns.max(context.now.0 as f64),
            // Start the schedule at the first call, so that the clients' startup time does not count as latency.
            Pace::Open if self.due_ns == 0.0 => context.now.0 as f64,
            Pace::Open => self.due_ns,
        };
        if due_ns >= self.end_ns {
            return Next::Done;
        }
        match self.inner.next(context) {
            Next::Invoke { invocation, .. } => {
                self.due_ns = self.next_ns(due_ns);
                let due = Nanos(due_ns as u64);
                Next::Invoke {
                    at: due,
                    intended: (self.pace == Pace::Open).then_some(due),
                    invocation,
                }
            }
            // Past the end time, finish instead of waiting for the inner generator to supply the backlog.
            Next::Wait { .. } if context.now.0 as f64 >= self.end_ns => Next::Done,
            other => other,
        }
    }

    fn update(&mut self, context: Context, invocation: &Invocation, outcome: &Outcome) {
        self.inner.update(context, invocation, outcome);
    }
}

/// Ends when an operation would be due at `end` or later.
#[derive(Debug)]
pub(crate) struct TimeLimit<G> {
    inner: G,
    end: Nanos,
}

impl<G> TimeLimit<G> {
    /// Runs `inner` until `end` on the run's clock.
    #[must_use]
    pub(crate) fn new(inner: G, end: Nanos) -> Self {
        Self { inner, end }
    }
}

impl<G: Generator> Generator for TimeLimit<G> {
    fn next(&mut self, context: Context) -> Next {
        if context.now.0 >= self.end.0 {
            return Next::Done;
        }
        match self.inner.next(context) {
            Next::Invoke { at, .. } if at.0 >= self.end.0 => Next::Done,
            next => next,
        }
    }

    fn update(&mut self, context: Context, invocation: &Invocation, outcome: &Outcome) {
        self.inner.update(context, invocation, outcome);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::generator::at_once;
    use checker::history::Value;

    /// An endless sequence of reads.
    struct Endless;

    impl Generator for Endless {
        fn next(&mut self, context: Context) -> Next {
            at_once(context, Invocation::new("get", "k", Value::Nil))
        }
    }

    #[test]
    fn arrivals_read_as_they_are_written() {
        for (text, expected) in [
            ("even", Some(Arrivals::Even)),
            ("stagger", Some(Arrivals::Stagger)),
            ("burst:100", Some(Arrivals::Burst(100))),
            ("burst:0", None),
            ("burst", None),
            ("stagger:3", None),
            ("poisson", None),
        ] {
            let read: Option<Arrivals> = text.parse().ok();
            assert_eq!(read, expected, "{text}");
            if let Some(arrivals) = read {
                assert_eq!(arrivals.to_string().parse(), Ok(arrivals));
            }
        }
    }

    /// The start times of the first `count` operations of an open loop at 1000 a second, all requested at time zero.
    fn due_ms(arrivals: Arrivals, count: usize) -> Vec<f64> {
        let mut paced = Paced::new(Endless, Pace::Open, 1000.0).arriving(arrivals, 7);
        let context = Context::at(0, 0, 0);
        let due = (0..count).map(|_| match paced.next(context) {
            Next::Invoke { at, intended, .. } => {
                assert_eq!(intended, Some(at), "charged from when it was due");
                at.0 as f64 / 1e6
            }
            other => panic!("{other:?}"),
        });
        due.collect()
    }

    #[test]
    fn however_operations_arrive_the_rate_is_kept() {
        for arrivals in [Arrivals::Even, Arrivals::Stagger, Arrivals::Burst(50)] {
            let due = due_ms(arrivals, 10_001);
            let last = due.last().copied().expect("some");
            assert!((last - 10_000.0).abs() < 200.0, "{arrivals}: {last} ms");
            assert!(due.is_sorted(), "{arrivals}");
        }
        assert_eq!(due_ms(Arrivals::Burst(3), 7), [0.0, 0.0, 0.0, 3.0, 3.0, 3.0, 6.0]);
        let staggered = due_ms(Arrivals::Stagger, 1000);
        let gaps: Vec<f64> = staggered.windows(2).map(|pair| pair[1] - pair[0]).collect();
        assert!(gaps.iter().all(|gap| *gap < 2.0), "{gaps:?}");
        assert!(gaps.iter().any(|gap| *gap < 0.2) && gaps.iter().any(|gap| *gap > 1.8));
    }

    #[test]
    fn random_bursts_keep_the_rate_and_follow_the_seed() {
        let gaps_us = |seed| {
            let mut paced = Paced::new(Endless, Pace::Open, 100.0)
                .arriving(Arrivals::Even, seed)
                .in_bursts(20);
            let due = std::iter::successors(Some(0.0), |due| Some(paced.next_ns(*due)));
            let due = Vec::from_iter(due.take(1001));
            assert!(due.is_sorted() && (due[1000] - 10e9).abs() < 0.2e9, "seed {seed}");
            Vec::from_iter(due.windows(2).map(|pair| (pair[1] - pair[0]) as u64 / 1000))
        };
        let gaps = gaps_us(1);
        for range in [0..1, 1..1000, 5000..100_000, 100_000..200_001] {
            assert!(gaps.iter().any(|gap| range.contains(gap)), "{range:?}");
        }
        assert!(gaps == gaps_us(1) && gaps != gaps_us(2));
    }

    #[test]
    fn an_open_load_owes_nothing_from_before_its_clients_and_everything_after() {
        let due_ms = |begin_ms: u64| {
            let (begin, end) = (Nanos(begin_ms * 1_000_000), Nanos(1_000_000_000));
            let mut paced = Paced::new(Endless, Pace::Open, 1000.0).between(begin, end);
            [5, 100, 100].map(|now_ms| {
                let context = Context::at(now_ms * 1_000_000, 0, 0);
                match paced.next(context) {
                    Next::Invoke { intended, .. } => intended.expect("an open loop").0 / 1_000_000,
                    other => panic!("{other:?}"),
                }
            })
        };
        assert_eq!(due_ms(0), [5, 6, 7]);
        // If the schedule begins after time zero, it does not move for a late client: the system under test caused that
        // delay.
        assert_eq!(due_ms(2), [2, 3, 4]);
    }

    #[test]
    fn a_closed_load_that_was_held_up_does_not_make_up_for_missed_bursts() {
        let mut paced = Paced::new(Endless, Pace::Closed, 1000.0).arriving(Arrivals::Burst(2), 7);
        let mut at = |now_ms: u64| match paced.next(Context::at(now_ms * 1_000_000, 0, 0)) {
            Next::Invoke { at, .. } => at.0 / 1_000_000,
            other => panic!("{other:?}"),
        };
        let due: Vec<u64> = [0, 1, 1, 100, 101, 101].into_iter().map(&mut at).collect();
        assert_eq!(due, [0, 1, 2, 100, 101, 101]);
    }
}
