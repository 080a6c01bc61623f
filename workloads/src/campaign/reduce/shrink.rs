//! The search for a smaller failing run: a pure function over plans and numbers.
//!
//! Faults are reduced by delta debugging (Zeller & Hildebrandt, "Simplifying and isolating failure-inducing input",
//! 2002), and numbers by trying the minimum and then halving. Errors are one-sided: an observed failure is real, but a
//! candidate that passed may fail another time. So the result has certainly failed, but may not be minimal.

use std::time::Duration;

use anyhow::Result;
use nemesis::plan::{Plan, Step};
use nemesis::{FaultSpec, Span};
use serde::{Deserialize, Serialize};

/// The shortest load that is tried.
const SHORTEST: Duration = Duration::from_secs(2);
/// The earliest start of the first fault.
const FIRST: Duration = Duration::from_millis(500);

/// The parameters that determine the size of a run.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Candidate {
    /// The faults.
    pub plan: Plan,
    /// The number of keys in use at any time.
    pub keys: usize,
    /// The number of clients.
    pub clients: usize,
    /// How long the load lasts.
    pub time_limit: Duration,
}

/// Whether a candidate fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Answer {
    /// It failed, this long after the start of the load.
    Fails(Duration),
    /// No failure was observed.
    Passes,
    /// The search must stop.
    Stop,
}

/// The result of a search.
#[derive(Debug, Clone, PartialEq)]
pub struct Shrunk {
    /// The smallest candidate that failed.
    pub best: Candidate,
    /// The larger candidates that failed, largest first, without the original run.
    pub larger: Vec<Candidate>,
    /// Whether everything was tried.
    pub complete: bool,
}

/// Searches for something smaller than `start`, which failed after `lasted`.
///
/// # Errors
/// The first error that `ask` returns.
pub fn shrink(
    start: Candidate,
    lasted: Duration,
    ask: impl FnMut(&Candidate) -> Result<Answer>,
) -> Result<Shrunk> {
    let mut search = Search {
        best: start,
        larger: Vec::new(),
        lasted,
        ask,
        stopped: false,
    };
    // Nothing after the violation contributed to it, and a shorter run speeds up all later steps.
    search.cut()?;
    if !search.offer(with(&search.best, Vec::new()))? {
        search.drop_unfired()?;
        search.fewer_faults()?;
    }
    search.number(|candidate| &mut candidate.clients)?;
    search.number(|candidate| &mut candidate.keys)?;
    search.earlier()?;
    search.cut()?;
    search.shorter()?;
    // The first entry, if any, is the original run.
    search.larger.drain(..search.larger.len().min(1));
    Ok(Shrunk {
        best: search.best,
        larger: search.larger,
        complete: !search.stopped,
    })
}

struct Search<Ask> {
    best: Candidate,
    /// The previous values of `best`.
    larger: Vec<Candidate>,
    lasted: Duration,
    ask: Ask,
    stopped: bool,
}

impl<Ask: FnMut(&Candidate) -> Result<Answer>> Search<Ask> {
    /// Tests a candidate, and returns whether it failed. If so, it becomes the best.
    fn offer(&mut self, candidate: Candidate) -> Result<bool> {
        if self.stopped || candidate == self.best {
            return Ok(false);
        }
        match (self.ask)(&candidate)? {
            Answer::Fails(lasted) => {
                self.larger.push(std::mem::replace(&mut self.best, candidate));
                self.lasted = lasted;
                return Ok(true);
            }
            Answer::Passes => {}
            Answer::Stop => self.stopped = true,
        }
        Ok(false)
    }

    /// Ends the run soon after the violation.
    fn cut(&mut self) -> Result<()> {
        let soon = self.lasted.mul_f64(1.25) + Duration::from_secs(1);
        let limit = Duration::from_secs(soon.as_secs_f64().ceil() as u64).max(SHORTEST);
        if limit < self.best.time_limit {
            self.offer(lasting(&self.best, limit))?;
        }
        Ok(())
    }

    /// Drops the steps whose triggers never fired in the original run.
    fn drop_unfired(&mut self) -> Result<()> {
        let unfired = |step: &Step| {
            let outcome = FaultSpec::from(&step.fault)
                .trigger
                .and_then(|trigger| trigger.outcome);
            outcome.is_some_and(|outcome| !outcome.fired)
        };
        let mut steps = self.best.plan.steps.clone();
        steps.retain(|step| !unfired(step));
        self.offer(with(&self.best, steps)).map(drop)
    }

    fn fewer_faults(&mut self) -> Result<()> {
        let mut parts = 2;
        while self.best.plan.steps.len() > 1 && !self.stopped {
            let steps = self.best.plan.steps.clone();
            let size = steps.len().div_ceil(parts);
            let mut smaller = false;
            for from in (0..steps.len()).step_by(size) {
                let mut rest = steps.clone();
                rest.drain(from..(from + size).min(steps.len()));
                if !rest.is_empty() && self.offer(with(&self.best, rest))? {
                    smaller = true;
                    break;
                }
            }
            if smaller {
                parts = (parts - 1).max(2);
            } else if size == 1 {
                break;
            } else {
                parts = (parts * 2).min(steps.len());
            }
        }
        Ok(())
    }

    fn number(&mut self, of: impl Fn(&mut Candidate) -> &mut usize) -> Result<()> {
        let smaller = |best: &Candidate, number: usize| {
            let mut candidate = best.clone();
            *of(&mut candidate) = number;
            candidate
        };
        if self.offer(smaller(&self.best, 1))? {
            return Ok(());
        }
        loop {
            let half = *of(&mut self.best) / 2;
            if half < 2 || !self.offer(smaller(&self.best, half))? {
                return Ok(());
            }
        }
    }

    /// Moves all faults to the beginning of the run.
    fn earlier(&mut self) -> Result<()> {
        let Some(first) = self.best.plan.steps.first() else {
            return Ok(());
        };
        let by = first.at.0.saturating_sub(FIRST);
        let limit = self.best.time_limit.saturating_sub(by);
        if by.is_zero() || limit < SHORTEST {
            return Ok(());
        }
        let mut steps = self.best.plan.steps.clone();
        for step in &mut steps {
            step.at = Span(step.at.0 - by);
        }
        self.offer(lasting(&with(&self.best, steps), limit)).map(|_| ())
    }

    fn shorter(&mut self) -> Result<()> {
        loop {
            let half = Duration::from_secs(self.best.time_limit.as_secs() / 2).max(SHORTEST);
            if half >= self.best.time_limit || !self.offer(lasting(&self.best, half))? {
                return Ok(());
            }
        }
    }
}

fn with(candidate: &Candidate, steps: Vec<Step>) -> Candidate {
    let mut smaller = candidate.clone();
    smaller.plan.steps = steps;
    smaller
}

/// The candidate with its load and its faults truncated at `limit`.
fn lasting(candidate: &Candidate, limit: Duration) -> Candidate {
    let mut shorter = candidate.clone();
    shorter.time_limit = limit;
    shorter.plan.length = Span(limit);
    shorter.plan.steps.retain(|step| step.at.0 < limit);
    for step in &mut shorter.plan.steps {
        step.lasting = Span(step.lasting.0.min(limit - step.at.0));
    }
    shorter
}

#[cfg(test)]
mod tests {
    use super::*;
    use nemesis::plan::faults_named;

    fn seconds(number: u64) -> Duration {
        Duration::from_secs(number)
    }

    /// Twenty faults in two minutes: every fourth a kill, the others pauses.
    fn start() -> Candidate {
        let fault = |name: &str| faults_named(name).expect("known")[0].clone();
        let steps = (0..20u64).map(|number| Step {
            at: Span(seconds(2 + number * 5)),
            fault: fault(if number % 4 == 3 { "kill" } else { "pause" }),
            lasting: Span(seconds(2)),
            recovery: Span(seconds(1)),
        });
        Candidate {
            plan: Plan {
                seed: 1,
                length: Span(seconds(120)),
                steps: steps.collect(),
            },
            keys: 10,
            clients: 30,
            time_limit: seconds(120),
        }
    }

    fn kills(candidate: &Candidate) -> Vec<Duration> {
        let kill = |step: &&Step| step.fault.name() == "kill";
        candidate
            .plan
            .steps
            .iter()
            .filter(kill)
            .map(|step| step.at.0)
            .collect()
    }

    /// Shrinks a run whose failures `fails` decides. Returns the result and the number of candidates tested.
    fn check(fails: impl Fn(&Candidate) -> Option<Duration>) -> (Candidate, usize) {
        let mut asked = 0;
        let lasted = fails(&start()).expect("it fails to begin with");
        let shrunk = shrink(start(), lasted, |candidate| {
            asked += 1;
            assert!(asked < 200, "it must come to an end");
            Plan::from_json(&candidate.plan.to_json()).expect("every plan can be carried out");
            Ok(fails(candidate).map_or(Answer::Passes, Answer::Fails))
        })
        .expect("no errors");
        assert!(
            shrunk.complete && fails(&shrunk.best).is_some(),
            "what is kept fails"
        );
        (shrunk.best, asked)
    }

    #[test]
    fn what_needs_no_faults_keeps_none() {
        let (best, asked) = check(|candidate| (candidate.clients > 1).then_some(seconds(1)));
        assert_eq!((best.plan.steps.len(), best.keys, best.clients), (0, 1, 3));
        assert_eq!(best.time_limit, SHORTEST);
        assert!(asked < 15, "{asked}");
    }

    #[test]
    fn two_faults_that_only_fail_together_are_found() {
        // The failure needs two kills and two keys.
        let (best, _) = check(|candidate| {
            let second = *kills(candidate).get(1)?;
            (candidate.keys >= 2 && second + seconds(1) < candidate.time_limit).then_some(second + seconds(1))
        });
        assert_eq!((best.plan.steps.len(), kills(&best).len(), best.keys), (2, 2, 2));
        assert_eq!(best.plan.steps[0].at.0, FIRST, "moved to the beginning");
        assert!(best.time_limit <= seconds(40), "{:?}", best.time_limit);
    }

    #[test]
    fn the_best_so_far_is_kept_when_nobody_may_ask_any_more() {
        let mut left = 2;
        let shrunk = shrink(start(), seconds(40), |candidate| {
            left -= 1;
            Ok(if left < 0 {
                Answer::Stop
            } else if candidate.plan.steps.is_empty() {
                Answer::Passes
            } else {
                Answer::Fails(seconds(40))
            })
        })
        .expect("no errors");
        assert!(!shrunk.complete);
        assert_eq!(shrunk.best.time_limit, seconds(51));
    }
}
