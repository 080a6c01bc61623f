//! Bisects a simulated run for the interval in which its failure became almost certain.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::campaign::Executor;
use crate::campaign::experiment::{Exact, Subject};
use crate::simulation::{Branch, Onset};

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
    if exact.record.onset.is_some()
        || !exact.record.exact && !matches!(exact.repeat(executor)?, Some((_, true)))
    {
        return Ok(exact.record.onset);
    }
    let end = subject.proof()[1];
    let until_ns = (end + GRACE).as_nanos() as u64;
    let fails = |at_ns, seed| match started.elapsed() < budget {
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
    exact.record.onset = bisect(end.as_nanos() as u64, branches, fails)?;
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

/// `fails(at, seed)` runs a branch. Returns `None` once that does, or if every branch fails from the start.
fn bisect(
    end_ns: u64,
    branches: usize,
    mut fails: impl FnMut(u64, u64) -> Result<Option<bool>>,
) -> Result<Option<Onset>> {
    let mut outcomes = BTreeMap::<u64, Vec<bool>>::new();
    // The number of failures among the first `count` branches at an instant.
    let mut failures = |at: u64, count: usize| {
        let seen = outcomes.entry(at).or_default();
        while seen.len() < count {
            let Some(failed) = fails(at, at + seen.len() as u64)? else {
                return Ok(None);
            };
            seen.push(failed);
        }
        anyhow::Ok(Some(seen[..count].iter().filter(|failed| **failed).count()))
    };
    // One pass shows that an instant is too early. One failure proves little, so the search may have to go back.
    let (mut from_ns, mut later) = (0, vec![end_ns]);
    while let Some(&to_ns) = later.last() {
        let is_narrow = to_ns - from_ns <= (end_ns >> STEPS) + 1;
        let (at, count) = if is_narrow {
            (to_ns, branches)
        } else {
            (from_ns.midpoint(to_ns), 1)
        };
        match failures(at, count)? {
            None => break,
            Some(failed) if failed < count => {
                from_ns = at;
                later.retain(|later| *later > at);
            }
            Some(_) if !is_narrow => later.push(at),
            Some(_) => {
                let before = failures(from_ns, branches)?.filter(|failed| *failed < branches);
                return Ok(before.map(|failed_before| Onset {
                    from_ns,
                    to_ns,
                    branches,
                    failed_before,
                }));
            }
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interval_holds_the_decisive_instant_despite_lucky_failures() {
        for decisive in [1, 777, 1600, 3200] {
            for lucky in [0, 1] {
                let fails = |at, seed: u64| Ok(Some(at >= decisive || seed - at < lucky));
                let onset = bisect(3200, 3, fails).unwrap().unwrap();
                assert!(
                    onset.from_ns < decisive && decisive <= onset.to_ns,
                    "{decisive}: {onset:?}"
                );
                assert_eq!(
                    (onset.to_ns - onset.from_ns, onset.failed_before as u64),
                    (100, lucky)
                );
            }
        }
    }

    #[test]
    fn no_interval_without_a_change_of_outcome() {
        for outcome in [Some(true), Some(false), None] {
            assert_eq!(bisect(3200, 3, |_, _| Ok(outcome)).unwrap(), None);
        }
    }
}
