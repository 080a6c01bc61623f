//! Finds keys on which a function of a user's own workload has been declined ever since a fault, while other keys work.
//!
//! A correct decline, such as "sold out", follows from the data, and so begins or ends at any time. A decline that
//! begins and ends only with faults makes the run inconclusive.

use std::collections::{BTreeMap, BTreeSet};

use super::Healed;
use super::calm::Calm;
use super::evidence::{MANY_DECLINES, Reply};
use super::recorded::requests;
use crate::analysis::incident::node_of;

/// A request that succeeded or was declined.
#[derive(Clone, Copy)]
struct Attempt {
    /// Identifies the function and the key.
    target: usize,
    node: usize,
    /// How often a fault had started or ended before the request began, and before it ended.
    phases: (usize, usize),
    /// The kind of the error, if the request was declined.
    error: Option<u64>,
    /// Whether no fault was active, and the function worked at that time.
    is_calm: bool,
}

/// The errors that began or ended on a key without a fault in between. With `is_per_node`, only the requests to the
/// same node are compared.
fn spontaneous(attempts: &[Attempt], is_per_node: bool) -> BTreeSet<u64> {
    let mut latest = BTreeMap::new();
    let changes = attempts.iter().filter_map(|it| {
        let before = latest.insert((it.target, is_per_node.then_some(it.node)), it)?;
        before
            .error
            .xor(it.error)
            .filter(|_| before.phases.0 == it.phases.1)
    });
    changes.collect()
}

/// Returns the index of the last decline that only faults explain, in a cluster of `nodes` nodes.
fn suspicious(attempts: &[Attempt], nodes: usize) -> Option<usize> {
    let (of_data, mut usual) = (spontaneous(attempts, true), spontaneous(attempts, false));
    usual.extend(
        attempts
            .iter()
            .filter(|it| it.phases.1 == 0)
            .filter_map(|it| it.error),
    );
    let successes = attempts.iter().filter(|it| it.error.is_none());
    let served = BTreeSet::from_iter(successes.map(|it| (it.target, it.phases.1)));
    // The declines in periods in which their key never worked, by key, error and the key's latest success.
    let (mut worked, mut declines) = (BTreeMap::new(), BTreeMap::<_, Vec<_>>::new());
    for (index, it) in attempts.iter().enumerate() {
        match it.error {
            None => _ = worked.insert(it.target, index),
            Some(error) if it.is_calm && !served.contains(&(it.target, it.phases.1)) => {
                let series = (it.target, error, worked.get(&it.target).copied());
                declines.entry(series).or_default().push(index);
            }
            Some(_) => {}
        }
    }
    declines.retain(|(_, error, worked), all| {
        // An error that predates the faults, or that only some nodes return, may mean "not the owner". It is suspicious
        // only if the key once worked and every node now returns it.
        let is_ownerless =
            BTreeSet::from_iter(all.iter().map(|index| attempts[*index].node)).len() == nodes.max(2);
        !of_data.contains(error)
            && match usual.contains(error) {
                true => worked.is_some() && is_ownerless,
                false => worked.is_some() || all.len() >= MANY_DECLINES,
            }
    });
    let all = Vec::from_iter(declines.into_values().flatten());
    all.iter().copied().max().filter(|_| all.len() >= MANY_DECLINES)
}

impl Healed<'_> {
    /// Why the run is inconclusive, if the declined requests suggest that some keys are stuck.
    pub(super) fn declined_keys(&self) -> Option<String> {
        let mut requests = requests(self.history);
        requests.iter().find(|(it, _)| it.reply == Reply::Decline)?;
        let calm = Calm::new(self.history, &requests);
        requests.retain(|(it, operation)| {
            matches!(it.reply, Reply::Success | Reply::Decline) && operation.key().is_some()
        });
        let mut targets = BTreeMap::new();
        let attempts = requests.iter().map(|(request, operation)| {
            let next = targets.len();
            Attempt {
                target: *targets.entry((request.function, operation.key())).or_insert(next),
                node: request.node,
                phases: (calm.phase(request.from), calm.phase(request.to)),
                error: (request.reply == Reply::Decline).then(|| request.error.unwrap_or_default()),
                is_calm: calm.was_served_anywhere_around(request),
            }
        });
        let (_, last) = requests[suspicious(&Vec::from_iter(attempts), self.history.header().nodes.len())?];
        Some(format!(
            "after a fault, every {} of {} was refused while other keys worked, last at {}: {}. Check whether \
             that key is stuck. If the refusal is correct, as for a show that is sold out, give it the outcome `mismatch`",
            last.f(),
            last.key()?,
            node_of(last),
            last.error().unwrap_or("no reason"),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// In `story`, a lowercase letter is a success on that key, an uppercase letter is a decline, `*` is many declines
    /// of `a`, and `|` is a fault. `0` and `1` choose the node of the next requests.
    fn is_suspicious(story: &str) -> bool {
        let (mut attempts, mut phase, mut node) = (Vec::new(), 0, 0);
        for letter in story.replace('*', &"A".repeat(MANY_DECLINES)).bytes() {
            match letter {
                b'|' => phase += 1,
                b'0' | b'1' => node = (letter - b'0').into(),
                _ => attempts.push(Attempt {
                    target: letter.to_ascii_lowercase().into(),
                    node,
                    phases: (phase, phase),
                    error: letter.is_ascii_uppercase().then_some(1),
                    is_calm: true,
                }),
            }
        }
        suspicious(&attempts, 2).is_some()
    }

    #[test]
    fn refusal_of_a_non_owner_is_suspicious_only_if_every_node_gives_it() {
        assert!(is_suspicious("0a1A|0*1A"));
        assert!(!is_suspicious("0a1A|0*"), "node 1 may have taken over");
        assert!(!is_suspicious("0a1A|0*1a"));
    }

    #[test]
    fn declines_that_begin_and_end_only_with_faults_are_suspicious() {
        assert!(is_suspicious("ab|*b"));
        assert!(is_suspicious("b|*b"), "it was first used after the fault");
        assert!(is_suspicious("ab|*b|a"), "the next fault repaired the key");
    }

    #[test]
    fn declines_that_the_data_may_explain_are_not_suspicious() {
        assert!(!is_suspicious("ab|a*"), "it sold out later");
        assert!(!is_suspicious("ab|*bB"), "another key sold out later");
        assert!(!is_suspicious("aB|*"), "the error occurred before the fault");
        assert!(!is_suspicious("ab|*a"), "it recovered");
        assert!(!is_suspicious("a|BCDEFGHIJKLMN"), "each key is used once");
    }
}
