//! Finds a function of a user's own workload that every node began to decline after a fault.
//!
//! To decline a request is to fail it definitely, with an error that does not indicate an outage. That may be correct,
//! as when a booking is refused because a show is sold out. The history cannot prove that such a refusal is a bug, so
//! it makes the run inconclusive rather than invalid.

use std::collections::{BTreeMap, BTreeSet};

use checker::history::{Nanos, Value};

use super::Healed;
use super::evidence::{MANY_DECLINES, Reply};
use super::recorded::{fault_log, requests};
use crate::analysis::numbers::seconds;

/// Correct declines begin at different times on different keys, as when shows sell out one by one. If requests for this
/// many keys start being declined at once, the system under test is the likely cause.
const MANY_KEYS: usize = 3;

/// A request that succeeded, or that was declined with `error`.
struct Attempt<'a> {
    from: Nanos,
    to: Nanos,
    key: Option<Value>,
    error: Option<&'a str>,
}

/// Finds the first series of consecutive declines that the state of the data is unlikely to explain. `attempts` are the
/// requests of one function, ordered by end time. `faults` holds the start and end of each fault.
///
/// A series qualifies if its error has not occurred before, and it lasts until the last attempt or until another fault.
/// In addition, one of two conditions must hold: the series begins just as a fault starts or ends; or it begins at any
/// time after the start of a fault, affects many keys and lasts until the last attempt.
fn suspicious<'a, 'b>(attempts: &'a [Attempt<'b>], faults: &[(Nanos, Nanos)]) -> Option<&'a [Attempt<'b>]> {
    let has_edge = |from, to| {
        faults
            .iter()
            .any(|it| [it.0, it.1].iter().any(|at| (from..=to).contains(at)))
    };
    let mut start = 0;
    attempts
        .chunk_by(|one, other| one.error.is_some() == other.error.is_some())
        .find(|series| {
            let (earlier, next) = (&attempts[..start], attempts.get(start + series.len()));
            start += series.len();
            let (Some(success), [first, .., last]) = (earlier.last(), series) else {
                return false;
            };
            if last.error.is_none() || series.len() < MANY_DECLINES {
                return false;
            }
            // Requests overlap, so a few may succeed after the first decline, and the same error may occur shortly
            // before the series. Ignore the last attempts before the series when deciding whether its error is new.
            let settled = &earlier[..earlier.len().saturating_sub(MANY_DECLINES)];
            let is_new = settled.iter().all(|it| it.error != last.error);
            let is_repaired = |next: &Attempt<'_>| {
                let mut later = faults.iter().filter(|(from, _)| *from > first.to);
                later.any(|(from, to)| *from <= next.to && last.from <= Nanos(to.0 + RESTART.0))
            };
            let keys = BTreeSet::from_iter(series.iter().filter_map(|it| it.key.as_ref()));
            let is_everywhere = keys.len() >= MANY_KEYS && faults.iter().any(|(from, _)| *from < first.to);
            is_new
                && next.is_none_or(is_repaired)
                && (has_edge(success.from, first.to) || next.is_none() && is_everywhere)
        })
}

/// How long after the end of a fault a restarted node may still be starting.
const RESTART: Nanos = Nanos(500_000_000);

impl Healed<'_> {
    /// Why the run is inconclusive, if the declined requests suggest that the store has stopped serving a function.
    pub(super) fn declined_function(&self) -> Option<String> {
        let log = fault_log(self.history);
        let faults = log.intervals().iter().filter(|it| it.record.applied);
        let faults =
            Vec::from_iter(faults.filter_map(|it| Some((Nanos(it.record.from_ns), Nanos(it.record.to_ns?)))));
        let mut functions = BTreeMap::<_, Vec<_>>::new();
        for (request, operation) in requests(self.history) {
            if matches!(request.reply, Reply::Success | Reply::Decline) {
                functions.entry(request.function.name).or_default().push(Attempt {
                    from: request.from,
                    to: request.to,
                    key: operation.key(),
                    error: (request.reply == Reply::Decline)
                        .then(|| operation.error().unwrap_or("no reason")),
                });
            }
        }
        functions.iter().find_map(|(function, attempts)| {
            let series = suspicious(attempts, &faults)?;
            let last = series.last()?;
            Some(format!(
                "after a fault, no {function} succeeded from {} to {}, and the nodes refused {} of them: {}. Check \
                 whether the store is stuck. If the refusal is correct, as for a show that is sold out, give it the \
                 outcome `mismatch`",
                seconds(series[0].to.0 / 1_000_000),
                seconds(last.to.0 / 1_000_000),
                series.len(),
                last.error?,
            ))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether `story` contains a suspicious series. Each character is an event, one second after the previous one: `+`
    /// is a success, `!` a decline, and brackets enclose a fault. `S` stands for 20 successes and `D` for 20 declines.
    /// The requests cycle through `keys` different keys.
    fn is_suspicious(story: &str, keys: u64) -> bool {
        let story = story.replace('S', &"+".repeat(20)).replace('D', &"!".repeat(20));
        let (mut attempts, mut faults) = (Vec::new(), Vec::<(Nanos, Nanos)>::new());
        for (second, event) in (0..).zip(story.chars()) {
            let at = Nanos(second * 1_000_000_000);
            match event {
                '[' => faults.push((at, at)),
                ']' => faults.last_mut().expect("a fault").1 = at,
                _ => attempts.push(Attempt {
                    from: at,
                    to: at,
                    key: Some(Value::Int((second % keys) as i64)),
                    error: (event == '!').then_some("403"),
                }),
            }
        }
        suspicious(&attempts, &faults).is_some()
    }

    #[test]
    fn declines_that_begin_with_a_fault_are_suspicious() {
        assert!(is_suspicious("S[]D", 1));
        assert!(is_suspicious("S[]D[]S", 1), "a restart repaired it");
        assert!(is_suspicious("S[]SD", 5), "on every key at once");
    }

    #[test]
    fn declines_that_the_data_explains_are_not_suspicious() {
        assert!(!is_suspicious("S[]SD[]D", 1), "one show was sold out");
        assert!(!is_suspicious("SD[]D", 5), "before any fault");
        assert!(!is_suspicious("S!S[]D", 5), "shows were sold out one by one");
        assert!(!is_suspicious("S[]DS[]S", 5), "it recovered by itself");
    }
}
