//! Bisects a simulated run for the interval in which its failure became almost certain.

use std::time::{Duration, Instant};

use anyhow::Result;
use ordeal_cluster::Branch;
use ordeal_judge::Rate;
use ordeal_model::simulation::Onset;

use crate::campaign::Executor;
use crate::campaign::experiment::{Exact, Sequel, Subject};

/// How often the interval is halved.
const STEPS: usize = 5;
/// How much longer than the original a branch has to show the failure.
const GRACE: Duration = Duration::from_secs(3);

/// The onset of an exact finding, from its record or by runs that start within `budget`.
pub(super) fn find(
    subject: &Subject,
    executor: &Executor<'_>,
    branches: usize,
    budget: Duration,
) -> Result<Option<Onset>> {
    let started = Instant::now();
    let Some(mut exact) = Exact::open(subject, None, executor.store)? else {
        return Ok(None);
    };
    exact
        .record
        .onset
        .take_if(|it| !is_proof(it.branches, it.failed_before));
    if exact.record.onset.is_some()
        || !exact.record.exact && !matches!(exact.repeat(executor)?, Some((_, true)))
    {
        return Ok(exact.record.onset);
    }
    let end = subject.proof()[1];
    let until_ns = (end + GRACE).as_nanos() as u64;
    let run = |at_ns, seed| match started.elapsed() < budget {
        true => exact.branch(
            executor,
            Branch {
                at_ns,
                seed,
                until_ns,
            },
        ),
        false => Ok(None),
    };
    exact.record.onset = bisect(end.as_nanos() as u64, branches, run)?;
    match exact.record.onset {
        Some(onset) => nemesis::say!("  {onset}"),
        None if started.elapsed() >= budget => {
            nemesis::say!("  to find when it goes wrong, increase --reduce-budget");
        }
        None => nemesis::say!("  no instant was found that decides the failure"),
    }
    exact.record.write(&subject.folder)?;
    Ok(exact.record.onset)
}

/// Whether this many branches from each end are as much evidence as a needed fault takes.
fn is_proof(runs: usize, failed_before: usize) -> bool {
    Rate { failed: runs, runs }.rules_out(Rate {
        failed: failed_before,
        runs,
    })
}

/// `run(at, seed)` runs a branch. Returns `None` once that does, or if no interval is proven.
fn bisect(
    end_ns: u64,
    tries: usize,
    mut run: impl FnMut(u64, u64) -> Result<Option<Sequel>>,
) -> Result<Option<Onset>> {
    let branches = (tries..usize::MAX).find(|it| is_proof(*it, 0)).unwrap_or(tries);
    let mut seed = 0;
    // Whether `count` new branches all continue in this way. Those that chose the instant are no evidence for it.
    let mut all = |at: u64, count: usize, wanted: Sequel| {
        let (mut seen, mut fresh) = (0, 0);
        while seen < count {
            seed += 1;
            match run(at, at + seed)? {
                None => return Ok(None),
                Some(sequel) if sequel == wanted => seen += 1,
                Some(Sequel::FreshFailure) if wanted == Sequel::Passes && fresh < count => fresh += 1,
                Some(_) => return Ok(Some(false)),
            }
        }
        anyhow::Ok(Some(true))
    };
    // One pass shows that an instant is too early. One failure proves little, so the search may have to go back.
    let (mut earlier, mut later) = (vec![0], vec![end_ns]);
    let to_ns = loop {
        let (Some(&from_ns), Some(&to_ns)) = (earlier.last(), later.last()) else {
            return Ok(None);
        };
        let is_narrow = to_ns - from_ns <= (end_ns >> STEPS) + 1;
        let (at, count) = match is_narrow {
            true => (to_ns, branches),
            false => (u64::midpoint(from_ns, to_ns), 1),
        };
        match all(at, count, Sequel::SameFailure)? {
            None => return Ok(None),
            Some(true) if is_narrow => break to_ns,
            Some(true) => later.push(at),
            Some(false) => {
                earlier.push(at);
                later.retain(|later| *later > at);
            }
        }
    };
    // The failure may have been possible for a while before it became certain.
    for from_ns in earlier.into_iter().rev().take(2) {
        if all(from_ns, branches, Sequel::Passes)? == Some(true) {
            return Ok(Some(Onset {
                from_ns,
                to_ns,
                branches,
                failed_before: 0,
            }));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use rand::rngs::SmallRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    /// Of 2,000 seeds, those with a right and with a wrong interval. Before the decisive instant, a branch continues as
    /// `lucky` with this chance.
    fn intervals(chance: f64, lucky: Sequel) -> [usize; 2] {
        let mut counts = [0, 0];
        for seed in 0..2000 {
            let mut rng = SmallRng::seed_from_u64(seed);
            let decisive = if seed % 2 == 0 {
                3200
            } else {
                rng.random_range(1..3200)
            };
            let run = |at, _| {
                Ok(Some(match (at >= decisive, rng.random_bool(chance)) {
                    (true, _) => Sequel::SameFailure,
                    (false, true) => lucky,
                    (false, false) => Sequel::Passes,
                }))
            };
            if let Some(onset) = bisect(3200, 3, run).unwrap() {
                assert!(chance > 0.0 || onset.to_ns - onset.from_ns == 100, "seed {seed}");
                counts[usize::from(decisive <= onset.from_ns || onset.to_ns < decisive)] += 1;
            }
        }
        println!("{lucky:?} at {chance}, seeds 0..2000: right and wrong {counts:?}");
        counts
    }

    #[test]
    fn interval_holds_the_decisive_instant() {
        assert_eq!(intervals(0.0, Sequel::SameFailure), [2000, 0]);
        assert!(intervals(0.1, Sequel::SameFailure)[0] > 1600);
        assert!(matches!(intervals(0.4, Sequel::FreshFailure), [(1600..), 0]));
    }

    #[test]
    fn interval_is_invented_in_at_most_five_percent() {
        for chance in [0.1, 0.3, 0.5, 0.6, 0.7, 0.9] {
            assert!(intervals(chance, Sequel::SameFailure)[1] <= 100);
        }
    }

    #[test]
    fn no_interval_without_a_change_of_outcome() {
        for sequel in [
            Some(Sequel::SameFailure),
            Some(Sequel::FreshFailure),
            Some(Sequel::Passes),
            None,
        ] {
            assert_eq!(bisect(3200, 3, |_, _| Ok(sequel)).unwrap(), None);
        }
    }
}
