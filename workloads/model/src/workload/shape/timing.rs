//! The timing of a load: rate, phases and limits.

use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;
use std::time::Duration;

use checker::history::Nanos;
use nemesis::Span;

use super::shaped::{Shaped, operation};
use crate::generator::{AnyGenerator, Arrivals, Limit, Only, Pace, Paced, Shared, Then, TimeLimit};
use crate::workload::Load;

/// The shortest phase. A shorter one would end before its first fault.
const SHORTEST: Duration = Duration::from_secs(1);
/// The allowed rates, in operations per second.
const RATES: RangeInclusive<f64> = 0.001..=1e6;

/// A part of the load with a rate of its own.
#[derive(Debug, Clone, PartialEq)]
pub struct Phase {
    /// How long it lasts; at least a second.
    pub length: Duration,
    /// The rate, in operations per second.
    pub rate: f64,
    /// The only operation of this phase, if it is restricted to one.
    pub f: Option<String>,
}

impl fmt::Display for Phase {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}:{}", Span(self.length), self.rate)?;
        self.f.iter().try_for_each(|f| write!(out, ":{f}"))
    }
}

impl FromStr for Phase {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut parts = text.splitn(3, ':');
        let (length, rate, f) = (parts.next().unwrap_or_default(), parts.next(), parts.next());
        let rate = rate.and_then(|rate| rate.parse().ok());
        let (Some(rate), true) = (rate.filter(|rate| RATES.contains(rate)), f != Some("")) else {
            return Err("use TIME:RATE, such as 10s:200, or 10s:200:get for a single operation".to_owned());
        };
        let Span(length) = length.parse::<Span>().map_err(|bad| bad.to_string())?;
        if length < SHORTEST {
            return Err("a phase must last at least a second".to_owned());
        }
        Ok(Self {
            length,
            rate,
            f: f.map(str::to_owned),
        })
    }
}

/// The schedule of a load.
#[derive(Debug, Clone)]
pub struct Timing {
    /// How long the load lasts.
    pub limit: Duration,
    /// The number of operations after which the load ends early.
    pub operations: Option<u64>,
    /// The rate, in operations per second.
    pub rate: f64,
    /// Phases with their own rates, repeated until the end. If there are any, `rate` is ignored.
    pub phases: Vec<Phase>,
    /// How to handle operations that fall due while every client is busy.
    pub pace: Pace,
    /// How operations are spaced in time.
    pub arrivals: Arrivals,
    /// The seed for random arrivals.
    pub seed: u64,
}

impl Timing {
    /// Applies this schedule to `load`, with random bursts of up to `largest` operations. Clients change phase
    /// independently, so a blocked one delays no other. Fails if a phase names an operation that the load lacks.
    pub fn in_bursts(&self, load: Box<dyn Load>, largest: u32) -> Result<Box<dyn Load>, String> {
        let known = load.shares();
        let load = Shared::new(load);
        let mut parts: Vec<AnyGenerator> = Vec::new();
        let mut due = 0.0;
        let mut shares: Vec<(&'static str, f64)> = known.iter().map(|(f, _)| (*f, 0.0)).collect();
        for (number, stretch) in (0..).zip(self.stretches()) {
            let Stretch {
                phase, begin, end, ..
            } = &stretch;
            let only = phase.f.as_deref().map(|f| operation(&known, f)).transpose()?;
            let inner: AnyGenerator = match only {
                Some((f, _)) => Box::new(Only::new(load.clone(), f)),
                None => Box::new(load.clone()),
            };
            let paced = Paced::new(inner, self.pace, phase.rate)
                .arriving(self.arrivals, self.seed.wrapping_add(number))
                .in_bursts(largest)
                .between(on_the_clock(*begin), on_the_clock(*end));
            parts.push(Box::new(paced));
            let count = stretch.due;
            due += count;
            for ((f, share), (_, known)) in shares.iter_mut().zip(&known) {
                if only.is_none_or(|(only, _)| only == *f) {
                    *share += known * count;
                }
            }
        }
        shares.retain(|(_, share)| *share > 0.0);
        shares.iter_mut().for_each(|(_, share)| *share /= due);
        let all = TimeLimit::new(Then::new(parts), on_the_clock(self.limit));
        Ok(Box::new(Shaped {
            generator: match self.operations {
                Some(operations) => Box::new(Limit::new(all, operations)),
                None => Box::new(all),
            },
            load,
            shares,
            reserved: Vec::new(),
        }))
    }

    /// The phases in order, repeated up to the time limit.
    fn stretches(&self) -> Vec<Stretch> {
        let whole = [Phase {
            length: self.limit,
            rate: self.rate,
            f: None,
        }];
        let phases = if self.phases.is_empty() {
            &whole[..]
        } else {
            &self.phases
        };
        let mut stretches = Vec::new();
        let mut begin = Duration::ZERO;
        let mut left = self.operations.map_or(f64::INFINITY, |count| count as f64);
        for phase in phases.iter().cycle() {
            if begin >= self.limit {
                break;
            }
            let end = (begin + phase.length).min(self.limit);
            let due = (phase.rate * (end - begin).as_secs_f64()).min(left);
            left -= due;
            stretches.push(Stretch {
                phase: phase.clone(),
                begin,
                end,
                due,
            });
            begin = end;
        }
        stretches
    }

    /// The number of scheduled operations, with each phase's rate capped at `most` per second.
    #[must_use]
    pub fn due(&self, most: f64) -> f64 {
        let due = |stretch: &Stretch| stretch.due * (most / stretch.phase.rate).min(1.0);
        self.stretches().iter().map(due).sum()
    }

    /// The minimum duration of the load: the time at which its last operation is due.
    #[must_use]
    pub fn at_least(&self) -> Duration {
        let stretches = self.stretches();
        let Some(last) = stretches.iter().rfind(|stretch| stretch.due > 0.0) else {
            return self.limit;
        };
        let lasts = Duration::from_secs_f64(last.due / last.phase.rate);
        (last.begin + lasts).min(last.end)
    }
}

/// One occurrence of a phase.
struct Stretch {
    phase: Phase,
    begin: Duration,
    end: Duration,
    /// How many operations are due in it.
    due: f64,
}

fn on_the_clock(time: Duration) -> Nanos {
    Nanos(time.as_nanos() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::generator::{Context, Generator, Next};
    use crate::system::Outcome;
    use crate::workload::shape::reserve::tests::{load, parsed};

    fn timing(phases: &[&str], operations: Option<u64>) -> Timing {
        Timing {
            limit: Duration::from_secs(10),
            operations,
            rate: 50.0,
            phases: parsed(phases),
            pace: Pace::Closed,
            arrivals: Arrivals::Even,
            seed: 3,
        }
    }

    /// The scheduled second and the name of each operation, for one client that gets instant responses.
    fn due(timing: &Timing) -> Vec<(u64, &'static str)> {
        let mut load = timing.in_bursts(load("cas-register"), 1).expect("known");
        let mut context = Context::at(0, 0, 0);
        let mut due = Vec::new();
        loop {
            match load.next(context) {
                Next::Invoke { at, invocation, .. } => {
                    context.now = context.now.max(at);
                    due.push((context.now.0 / 1_000_000_000, invocation.f));
                    load.update(context, &invocation, &Outcome::DONE);
                }
                Next::Wait { until } => context.now = until,
                Next::Done => return due,
            }
        }
    }

    #[test]
    fn phases_come_round_with_their_rates_and_their_operations() {
        let due = due(&timing(&["2s:10", "1s:100:set"], None));
        let in_second = |second| due.iter().filter(move |(at, _)| *at == second);
        for (second, expected) in [10, 10, 100, 10, 10, 100, 10, 10, 100, 10]
            .into_iter()
            .enumerate()
        {
            let found = in_second(second as u64).count();
            assert!(found.abs_diff(expected) <= 1, "second {second}: {found}");
        }
        assert!(in_second(5).all(|(_, f)| *f == "set"));
        assert!(due.iter().any(|(_, f)| *f == "get"));
    }

    #[test]
    fn a_load_without_phases_has_one_rate_and_ends_after_its_time_or_its_operations() {
        assert_eq!(due(&timing(&[], None)).len(), 500);
        assert_eq!(due(&timing(&[], Some(120))).len(), 120);
        assert_eq!(timing(&[], Some(120)).at_least(), Duration::from_millis(2400));
        assert_eq!(timing(&[], Some(9999)).at_least(), Duration::from_secs(10));
        assert!((timing(&["2s:10", "1s:100"], None).due(f64::INFINITY) - 370.0).abs() < 1e-9);
        assert!((timing(&["2s:10", "1s:100"], None).due(50.0) - 220.0).abs() < 1e-9);
        // With very unequal phases: 100 operations in the first, and the rest at 4000 per second.
        let uneven = timing(&["5s:20", "5s:4000"], Some(1100));
        assert_eq!(uneven.at_least(), Duration::from_millis(5250));
    }

    /// An open loop catches up on operations delayed by a stall, but not on those that could not be generated.
    #[test]
    fn a_phase_in_which_there_is_nothing_to_do_ends_in_an_open_loop_too() {
        let mut open = timing(&["1s:50:release", "1s:50:acquire"], None);
        open.pace = Pace::Open;
        let mut load = open.in_bursts(load("lock"), 1).expect("known");
        let mut context = Context::at(0, 0, 0);
        loop {
            match load.next(context) {
                Next::Invoke { invocation, .. } => break assert_eq!(invocation.f, "acquire"),
                Next::Wait { until } => context.now = until,
                Next::Done => panic!("nothing was ever asked"),
            }
        }
        assert!((1.0..1.1).contains(&context.now.as_seconds()), "{}", context.now);
    }

    #[test]
    fn shares_are_those_of_all_phases_together() {
        let load = |phases: &[&str]| {
            timing(phases, None)
                .in_bursts(load("register"), 1)
                .expect("known")
        };
        assert_eq!(load(&["1s:5:set"]).shares(), [("set", 0.5)]);
        // A phase that the operation limit never reaches gets no share.
        let cut = timing(&["1s:100:set", "1s:100:get"], Some(80))
            .in_bursts(crate::workload::shape::reserve::tests::load("register"), 1);
        assert_eq!(cut.expect("known").shares(), [("set", 0.5)]);
        // Half of the operations fall in the unrestricted phase.
        assert_eq!(
            load(&["1s:5:set", "1s:5"]).shares(),
            [("get", 0.25), ("set", 0.5)]
        );
    }

    #[test]
    fn a_phase_reads_as_it_is_written() {
        for text in ["10s:200", "1m30s:0.5:get"] {
            assert_eq!(text.parse::<Phase>().expect("understood").to_string(), text);
        }
        assert_eq!(
            "1.5s:7".parse::<Phase>().expect("understood").to_string(),
            "1s500ms:7"
        );
        for text in [
            "", "10s", "10s:", "10s:x", "10s:0", "x:5", "10s:5:", "500ms:5", "0s:5",
        ] {
            assert!(text.parse::<Phase>().is_err(), "{text}");
        }
        let unknown = timing(&["1s:5:cas"], None)
            .in_bursts(load("register"), 1)
            .err()
            .expect("refused");
        assert_eq!(unknown, "the workload has no `cas`; its operations are get, set");
    }
}
