//! The released interface of the search, for callers that test candidates themselves.

use std::time::Duration;

use anyhow::Result;
use nemesis::plan::Plan;
use serde::{Deserialize, Serialize};

use super::ledger::Ledger;
use super::search::Search;
use crate::campaign::experiment::Recipe;
use crate::verdict::absence::Outcome;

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
    mut ask: impl FnMut(&Candidate) -> Result<Answer>,
) -> Result<Shrunk> {
    let candidate = |recipe: &Recipe| Candidate {
        plan: (&recipe.plan).into(),
        keys: recipe.keys,
        clients: recipe.clients,
        time_limit: recipe.length(),
    };
    let mut whole = Recipe {
        plan: (&start.plan).into(),
        nodes: 1,
        clients: start.clients,
        keys: start.keys,
        spare: None,
        params: [].into(),
    };
    whole.plan.length.0 = start.time_limit;
    // `ask` does its own repeating, so each candidate is asked about once.
    let mut answers = vec![(whole.clone(), Answer::Fails(lasted))];
    let mut runner = |recipe: &Recipe| -> Result<Option<Outcome>> {
        let answer = match answers
            .iter()
            .find(|(asked, answer)| asked == recipe || *answer == Answer::Stop)
        {
            Some((_, answer)) => *answer,
            None if recipe.length() > start.time_limit
                || recipe.plan.steps.len() > start.plan.steps.len() =>
            {
                Answer::Passes
            }
            None => ask(&candidate(recipe))?,
        };
        answers.push((recipe.clone(), answer));
        Ok(match answer {
            Answer::Fails(_) => Some(Outcome::Failed(Default::default())),
            Answer::Passes => Some(Outcome::Passed),
            Answer::Stop => None,
        })
    };
    let part = whole.until(lasted);
    let part_fails = matches!(runner(&part)?, Some(Outcome::Failed(_)));
    let mut ledger = Ledger::new(if part_fails { part } else { whole.clone() });
    let search = Search {
        runner: &mut runner,
        ledger: &mut ledger,
        proof_start: lasted,
        tries: 1,
        is_cut_short: false,
    };
    let complete = search.run()?;
    let mut larger = Vec::from_iter(
        ledger
            .adopted
            .iter()
            .filter(|recipe| **recipe != whole)
            .map(candidate),
    );
    Ok(Shrunk {
        best: larger.pop().unwrap_or(start),
        larger,
        complete,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use nemesis::Span;
    use nemesis::plan::{Step, faults_named};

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
        assert_eq!(best.time_limit, seconds(2));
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
        assert_eq!(best.plan.steps[0].at.0, seconds(1) / 2, "moved to the beginning");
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
