//! Groups the failures on each key into series, and tells the series of a stuck key from those of a flaky store.

use std::collections::{BTreeMap, BTreeSet};

use super::FEWEST_FAILURES;

/// The run is inconclusive only if the suspicious keys have at least this many failures in all.
pub(crate) const MANY_FAILURES: usize = 12;
/// An error has ceased once this many attempts have followed it before the next fault.
const CEASED_AFTER: usize = 100;

/// A request to one key. Failures are included only if no fault was active.
#[derive(Clone, Copy)]
pub(super) struct Attempt {
    /// Identifies the request. A transaction makes one attempt for each of its keys.
    pub(super) request: usize,
    /// Identifies the function and the key, and possibly the node.
    pub(super) target: usize,
    /// The number of faults that had begun when the request ended.
    pub(super) period: usize,
    pub(super) node: usize,
    /// The kind of the error, if the request failed.
    pub(super) error: Option<u64>,
}

/// Consecutive failures on one key, as indices of attempts.
type Series = Vec<usize>;

/// Splits the failures into the series that recovered by themselves, and those that lasted until a fault or the end.
pub(super) fn split_series(attempts: &[Attempt]) -> (Vec<Series>, Vec<Series>) {
    let (mut open, mut recovered, mut stuck) = (BTreeMap::<usize, Series>::new(), Vec::new(), Vec::new());
    for (index, attempt) in attempts.iter().enumerate() {
        if attempt.error.is_some() {
            open.entry(attempt.target).or_default().push(index);
        } else if let Some(series) = open.remove(&attempt.target) {
            match series.last() {
                Some(last) if attempts[*last].period == attempt.period => recovered.push(series),
                _ => stuck.push(series),
            }
        }
    }
    stuck.extend(open.into_values());
    (recovered, stuck)
}

/// Like [`split_series`], but if a series spans a fault, only its last part counts as having recovered by itself.
pub(super) fn split_at_faults(attempts: &[Attempt]) -> (Vec<Series>, Vec<Series>) {
    let (mut recovered, mut stuck) = split_series(attempts);
    for series in &mut recovered {
        let parts = series.chunk_by(|one, next| attempts[*one].period == attempts[*next].period);
        let mut parts = Vec::from_iter(parts.map(Vec::from));
        *series = parts.pop().unwrap_or_default();
        stuck.extend(parts);
    }
    (recovered, stuck)
}

/// The errors from which some key has recovered, each with the periods in which it ceased. A shard that is slow to load
/// returns such an error, and the load may replace its keys before they work.
fn transient_errors(attempts: &[Attempt], recovered: &[Series]) -> BTreeSet<(Option<u64>, usize)> {
    let errors = BTreeSet::from_iter(recovered.iter().flatten().map(|index| attempts[*index].error));
    let mut last = BTreeMap::new();
    for (index, it) in attempts
        .iter()
        .enumerate()
        .filter(|(_, it)| errors.contains(&it.error))
    {
        last.insert((it.error, it.period), index);
    }
    last.retain(|(_, period), index| {
        attempts
            .get(*index + CEASED_AFTER)
            .is_some_and(|it| it.period == *period)
    });
    last.into_keys().collect()
}

/// Returns the indices of the failed `attempts` on keys that never worked again, or only after the next fault. An error
/// that also occurred before the first fault may come from a node that does not own the key, so it counts only if the
/// key failed at all `nodes`.
///
/// A series of failures counts only if it is more than twice as long as any series that recovered by itself. A flaky or
/// slowly recovering store has many of those. Returns nothing if one of the stuck keys failed before the first fault
/// and never worked, because the store may reject keys by design.
pub(super) fn unrecovered(attempts: &[Attempt], nodes: usize) -> Vec<usize> {
    let (recovered, mut stuck) = split_series(attempts);
    let usual = BTreeSet::from_iter(attempts.iter().filter(|it| it.period == 0).map(|it| it.error));
    let transient = transient_errors(attempts, &recovered);
    stuck.retain_mut(|series| {
        let is_everywhere =
            BTreeSet::from_iter(series.iter().map(|index| attempts[*index].node)).len() >= nodes;
        series.retain(|index| {
            let Attempt { error, period, .. } = attempts[*index];
            !transient.contains(&(error, period)) && (is_everywhere || !usual.contains(&error))
        });
        series.len() >= FEWEST_FAILURES as usize
    });
    // A transaction with one stuck key fails on its other keys too, which does not make the store flaky.
    let explained = BTreeSet::from_iter(stuck.iter().flatten().map(|index| attempts[*index].request));
    let is_stray = |index: &&usize| {
        let it = attempts[**index];
        !explained.contains(&it.request) && !transient.contains(&(it.error, it.period))
    };
    let lengths = recovered
        .iter()
        .map(|series| series.iter().filter(is_stray).count());
    let longest_recovered = lengths.max().unwrap_or_default();
    stuck.retain(|series| series.len() > 2 * longest_recovered);
    let worked = BTreeSet::from_iter(
        attempts
            .iter()
            .filter(|it| it.error.is_none())
            .map(|it| it.target),
    );
    let is_by_design =
        |index: &usize| attempts[*index].period == 0 && !worked.contains(&attempts[*index].target);
    let mut failures = stuck.concat();
    if failures.iter().any(is_by_design) {
        return Vec::new();
    }
    failures.retain(|index| attempts[*index].period > 0);
    failures.sort_unstable();
    if failures.len() < MANY_FAILURES {
        Vec::new()
    } else {
        failures
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Counts the suspicious failures in `story`. A lowercase letter is a success on that key, an uppercase letter is a
    /// failure, and `|` is a fault. `+` joins the keys of a transaction, and `@` moves on to the next node.
    fn suspicious(story: &str) -> usize {
        let (mut attempts, mut period, mut request, mut node) = (Vec::new(), 0, 0, 0);
        for letter in story.bytes() {
            match letter {
                b'|' => period += 1,
                b'@' => node += 1,
                b'+' => request -= 1,
                _ => {
                    request += 1;
                    attempts.push(Attempt {
                        request,
                        target: letter.to_ascii_lowercase().into(),
                        period,
                        node,
                        error: letter.is_ascii_uppercase().then_some(1),
                    });
                }
            }
        }
        unrecovered(&attempts, node + 1).len()
    }

    #[test]
    fn key_that_only_the_next_fault_repairs_is_suspicious() {
        let stuck = "Ab".repeat(12);
        assert_eq!(suspicious(&format!("a|{stuck}|a")), 12);
        assert_eq!(suspicious(&format!("a|{stuck}|Aa")), 0, "it is slow to recover");
    }

    #[test]
    fn usual_error_counts_only_if_the_key_fails_at_every_node() {
        let stuck = "Ab".repeat(12);
        assert_eq!(suspicious(&format!("Cc|{stuck}@b")), 0);
        assert_eq!(suspicious(&format!("Cc|{stuck}@A")), 13);
    }

    #[test]
    fn error_that_ceases_is_excused_if_some_key_has_recovered_from_it() {
        let (stuck, calm) = ("Ab".repeat(12), "b".repeat(CEASED_AFTER));
        assert_eq!(suspicious(&format!("a|{stuck}Cc{calm}")), 0);
        assert_eq!(suspicious(&format!("a|{stuck}{calm}")), 12);
    }

    #[test]
    fn keys_that_fail_in_transactions_with_a_stuck_key_do_not_hide_it() {
        assert_eq!(suspicious(&format!("ab|{}b", "A+Bc".repeat(12))), 12);
        assert_eq!(
            suspicious(&format!("ab|{}b", "ABc".repeat(12))),
            0,
            "b failed by itself"
        );
    }

    #[test]
    fn keys_that_fail_after_a_fault_and_never_work_again_are_suspicious() {
        let stuck = "ABCd".repeat(4);
        assert_eq!(suspicious(&format!("abc|{stuck}")), 12);
        assert_eq!(suspicious(&format!("abc|{stuck}a")), 0, "one of them recovered");
        assert_eq!(
            suspicious(&format!("Abc|{stuck}")),
            0,
            "it failed without a fault"
        );
        assert_eq!(suspicious(&format!("abc|EEe{stuck}")), 0, "the store is flaky");
        assert_eq!(suspicious("a|ABCDEFGHIJKLMNOPz"), 0, "each key failed once");
    }
}
