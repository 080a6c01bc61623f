//! Finds a function that fails in one of its cases after a fault, while it works in the others. The cases are a request
//! for a key that does not exist, and a cas that should mismatch.
//!
//! The load cannot repeat such a case at will, so the run cannot prove that it is stuck, and is inconclusive.

use std::collections::{BTreeMap, HashMap, HashSet};

use checker::history::{Nanos, Operation, Outcome, Value};

use super::calm::Calm;
use super::evidence::{BASIC, Reply, Request};
use super::recorded::requests;
use super::refusals::refusal;
use super::series::MANY_FAILURES;
use super::{FEWEST_FAILURES, Healed};
use crate::analysis::incident::node_of;
use crate::record::notation::IS_WRITE;
use crate::system::{is_reply, reply_status};

/// Retries change the mix of cases for a while, so this factor is far above what chance alone would need.
const OVERDUE: usize = 24;
/// The usual gap between two mismatches counts as at least this many successes, because mismatches are frequent only
/// while clients contend.
const SHORTEST_GAP: usize = 4;

/// What a request shows about one case of its function.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sign {
    Works,
    Fails,
    /// The function worked in another case.
    OtherWorks,
    OtherFails,
}

/// The requests since the case last worked.
#[derive(Default)]
struct Gap {
    failures: usize,
    other_successes: usize,
    /// The index and the fault-free period of the last failure.
    last: Option<(usize, usize)>,
}

/// Returns the index of the last failure of a case that worked, and then only failed until the next fault or the end of
/// the run. Each sign comes with its fault-free period.
///
/// The failures must be more than twice as many as in the longest series in the other cases, so that a flaky store is
/// not suspected. If `is_guessed`, a failure may belong to any case. The case must then also have been absent for
/// `OVERDUE` times as long as usual. Without `is_guessed`, `FEWEST_FAILURES` failures suffice, if the case never works
/// again and no other case ever fails.
fn lost_case(signs: &[(Sign, usize)], is_guessed: bool) -> Option<usize> {
    let others = signs.split(|(sign, _)| *sign == Sign::OtherWorks);
    let series = others.map(|it| it.iter().filter(|(sign, _)| *sign == Sign::OtherFails).count());
    let longest = series.max().unwrap_or_default();
    let (mut gap, mut successes, mut other_successes) = (Gap::default(), 0, 0);
    let end = (Sign::Works, usize::MAX);
    for (index, &(sign, period)) in signs.iter().chain([&end]).enumerate() {
        match sign {
            // A burst of failures may be an outage of the whole node, so it counts once.
            Sign::Fails if is_guessed && index > 0 && signs[index - 1].0 != Sign::OtherWorks => {}
            Sign::Fails => (gap.failures, gap.last) = (gap.failures + 1, Some((index, period))),
            Sign::OtherWorks => gap.other_successes += 1,
            Sign::OtherFails => {}
            Sign::Works => {
                let is_overdue = gap.other_successes * successes
                    >= OVERDUE * other_successes.max(SHORTEST_GAP * successes);
                let needed = match index == signs.len() && longest == 0 && !is_guessed {
                    true => FEWEST_FAILURES as usize,
                    false => MANY_FAILURES.max(2 * longest + 1),
                };
                let is_lost = successes > 0 && gap.failures >= needed && (is_overdue || !is_guessed);
                if let Some((last, _)) = gap
                    .last
                    .filter(|(_, failed)| is_lost && (1..period).contains(failed))
                {
                    return Some(last);
                }
                (successes, other_successes) = (successes + 1, other_successes + gap.other_successes);
                gap = Gap::default();
            }
        }
    }
    None
}

/// For each of the `requests`, which are in the order of their starts, whether its key was probably absent.
fn absences(requests: &[(Request<'_>, Operation<'_>)]) -> Vec<bool> {
    // For each key that may have been written: when its last write ended, and whether that was a lone delete.
    let mut written = HashMap::<_, (Nanos, bool)>::new();
    let is_absent = |(request, operation): &(Request<'_>, Operation<'_>)| {
        let before = written.get(&request.key).copied();
        let is_alone = before.is_none_or(|(end, _)| end <= request.from);
        if request.function.writes && operation.outcome() != Outcome::Fail {
            let is_deleted = is_alone && operation.f() == "delete" && operation.outcome() == Outcome::Ok;
            let end = before.map_or(request.to, |(end, _)| end.max(request.to));
            // An error status probably means that the write had no effect.
            if !matches!(request.reply, Reply::Failure | Reply::Contended)
                || !operation.error().is_some_and(is_reply)
            {
                written.insert(request.key, (end, is_deleted));
            }
        }
        is_alone && before.is_none_or(|(_, is_deleted)| is_deleted)
    };
    requests.iter().map(is_absent).collect()
}

impl Healed<'_> {
    /// Why the run is inconclusive, if a built-in function stopped working in one of its cases.
    pub(super) fn failing_case(&self) -> Option<String> {
        let mut requests = requests(self.history);
        let calm = Calm::new(self.history, &requests);
        requests.retain(|(it, operation)| {
            it.key.is_some() && BASIC.contains(&it.function.name) && operation.said(IS_WRITE).is_none()
        });
        requests.sort_by_key(|(it, _)| it.from);
        // Timeouts, broken connections and errors that also occurred before the first fault say nothing about a case.
        let first = requests
            .iter()
            .filter(|(it, _)| it.reply == Reply::Failure && calm.faults_begun(it.to) == 0);
        let usual = HashSet::<_>::from_iter(first.filter_map(|(_, operation)| refusal(*operation)));
        // A cas that consists of a read and a write may fail after a successful read, instead of mismatching.
        let hides_mismatches = requests.iter().any(|(it, operation)| {
            let status = operation.error().and_then(reply_status);
            it.function.name == "cas"
                && matches!(it.reply, Reply::Failure | Reply::Contended)
                && matches!(status, Some((..300, _)))
        });
        // The signs and operations of each function and case, at all nodes together and at each one.
        let mut cases = BTreeMap::<_, (Vec<_>, Vec<_>)>::new();
        for ((request, operation), is_absent) in requests.iter().zip(absences(&requests)) {
            let (f, has_failed) = (request.function.name, request.reply == Reply::Failure);
            if request.reply == Reply::Redirect || has_failed && !calm.was_served_around(request) {
                continue;
            }
            let is_case = match (f, has_failed) {
                (_, true) if refusal(*operation).is_none_or(|it| usual.contains(&it)) => false,
                ("cas", true) => !hides_mismatches,
                ("cas", false) => request.reply == Reply::Answer,
                ("get", false) => operation.output() == Value::Nil,
                _ => is_absent,
            };
            let sign = match (is_case, has_failed) {
                (true, false) => Sign::Works,
                (true, true) => Sign::Fails,
                (false, false) => Sign::OtherWorks,
                (false, true) => Sign::OtherFails,
            };
            for node in [None, Some(request.node)] {
                let (signs, operations) = cases.entry((node, f)).or_default();
                signs.push((sign, calm.faults_begun(request.to)));
                operations.push(*operation);
            }
        }
        cases.into_iter().find_map(|((_, f), (signs, operations))| {
            let last = operations[lost_case(&signs, f == "cas")?];
            let case = match f {
                "cas" => "no cas mismatched any more, and many failed instead".to_owned(),
                _ => format!("every {f} of a key that did not exist failed, while other keys worked"),
            };
            Some(format!(
                "after a fault, {case}; the last such {f} of {} at {} failed: {}. Check whether the store still handles \
                 that case",
                last.key()?,
                node_of(last),
                last.error().unwrap_or("no response"),
            ))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// In `story`, `c` is a success in the case and `o` in another, capitals are failures, and `|` is a fault.
    fn is_lost(story: &str, is_guessed: bool) -> bool {
        let signs = story.split('|').enumerate().flat_map(|(period, part)| {
            part.chars().map(move |letter| match letter {
                'c' => (Sign::Works, period),
                'C' => (Sign::Fails, period),
                'o' => (Sign::OtherWorks, period),
                _ => (Sign::OtherFails, period),
            })
        });
        lost_case(&Vec::from_iter(signs), is_guessed).is_some()
    }

    #[test]
    fn case_that_only_fails_until_the_next_fault_is_lost() {
        let failing = "Co".repeat(12);
        assert!(is_lost(&format!("co|{failing}"), false));
        assert!(
            is_lost(&format!("co|{failing}|c"), false),
            "the next fault repaired it"
        );
        assert!(!is_lost(&format!("co|{failing}c"), false), "it recovered");
        assert!(!is_lost(&format!("o|{failing}"), false), "it never worked");
        assert!(!is_lost(&format!("co{failing}|c"), false), "no fault preceded it");
        assert!(
            !is_lost(&format!("co|OOOOOOo{failing}"), false),
            "the store is flaky"
        );
    }

    #[test]
    fn few_failures_suffice_if_the_case_never_works_again_in_a_reliable_store() {
        assert!(is_lost("co|CoCo|Co", false));
        assert!(!is_lost("co|CoCoCo|c", false), "it may have been slow to recover");
        assert!(!is_lost("co|OoCoCoCo", false), "other requests fail too");
    }

    #[test]
    fn guessed_case_must_be_absent_for_much_longer_than_usual() {
        assert!(is_lost(&format!("oocooc|{}", "Coooo".repeat(24)), true));
        let burst = "C".repeat(24) + &"o".repeat(96);
        assert!(!is_lost(&format!("oocooc|o{burst}"), true));
        assert!(!is_lost(&format!("oocooc|{}", "Cooo".repeat(24)), true));
    }
}
