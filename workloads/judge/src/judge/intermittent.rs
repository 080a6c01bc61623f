//! Notices an operation that, since a fault, mostly fails under load. It may work well in an audit, which pauses the load.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use checker::history::{History, Operation, Outcome};
use ordeal_model::{Doubt, DoubtKind, ErrorCode, REQUEST, is_rejection, is_reply};

use super::recovery::audits;
use crate::analysis::Conduct;

/// An operation is suspect if it has this many errors for each success, and has failed again after this many successes.
const ERRORS_PER_SUCCESS: usize = 2;
const FEWEST_RELAPSES: usize = 8;
/// It must have had at most one error for this many successes before the first fault.
const SUCCESSES_PER_ERROR: usize = 10;
/// An operation that has passed an audit is suspect after this many repeated timeouts.
const FEWEST_TIMEOUTS: usize = 8;

/// The responses of one node to one function, while it was known to serve their keys.
#[derive(Default, Clone, Copy)]
struct Tally<'a> {
    successes: usize,
    errors: usize,
    /// How often an error followed a success.
    relapses: usize,
    error: &'a str,
}

impl<'a> Tally<'a> {
    /// `responses` are from one time without faults. A key counts only once it has worked, since its shard may still be
    /// recovering, and nothing counts after the last success, since another node may have taken over. The keys of
    /// `exercise` are too short-lived for the first condition.
    fn of(responses: &[Operation<'a>]) -> Self {
        let end = responses.iter().rposition(is_success).map_or(0, |last| last + 1);
        let mut tally = Self::default();
        let mut served = BTreeSet::new();
        let mut follows_success = false;
        for response in &responses[..end] {
            if is_success(response) {
                served.insert(response.key());
                tally.successes += 1;
                follows_success = true;
            } else if served.contains(&response.key()) || response.f() == REQUEST && !served.is_empty() {
                tally.errors += 1;
                tally.relapses += usize::from(follows_success);
                tally.error = response.error().unwrap_or_default();
                follows_success = false;
            }
        }
        tally
    }

    fn add(&mut self, earlier: Self) {
        self.successes += earlier.successes;
        self.errors += earlier.errors;
        self.relapses += earlier.relapses;
        if self.error.is_empty() {
            self.error = earlier.error;
        }
    }

    fn is_suspect(&self) -> bool {
        self.relapses >= FEWEST_RELAPSES && self.errors >= ERRORS_PER_SUCCESS * self.successes
    }
}

fn is_success(operation: &Operation<'_>) -> bool {
    operation.outcome() == Outcome::Ok
}

fn is_timeout(operation: &Operation<'_>) -> bool {
    operation.error() == Some("timeout")
}

/// Whether the request timed out, or got an error that no other client, and no other node's role, explains.
fn is_error(operation: &Operation<'_>) -> bool {
    let is_unexplained = |error: &str| match ErrorCode::of(error) {
        None => is_reply(error) && !is_rejection(error),
        Some(code) => code == ErrorCode::Unmatched,
    };
    // `exercise` records every error response as a refusal.
    let is_refused = operation.f() == REQUEST && operation.outcome() == Outcome::Fail;
    is_refused || is_timeout(operation) || operation.error().is_some_and(is_unexplained)
}

/// The times without an active fault, in nanoseconds. The first is that before any fault.
fn calm_periods(conduct: &Conduct) -> Vec<Range<u64>> {
    let applied = conduct.faults.iter().filter(|it| it.applied);
    let mut faults = Vec::from_iter(applied.map(|it| (it.from_ns, it.to_ns.unwrap_or(u64::MAX))));
    faults.sort_unstable();
    let mut periods = Vec::new();
    let mut healed = 0;
    for (from, to) in faults {
        if from >= healed {
            periods.push(healed..from);
        }
        healed = healed.max(to);
    }
    periods.push(healed..u64::MAX);
    periods
}

pub(super) fn doubt(history: &History, conduct: &Conduct) -> Option<Doubt> {
    let periods = calm_periods(conduct);
    let why = relapses(history, &periods).or_else(|| timeouts(history, conduct, &periods))?;
    let message = format!("since a fault, {why}. See its log. If the store is overloaded, lower --rate");
    Some(DoubtKind::Unconfirmed.because(message))
}

/// The times in which the load ran, with no fault active, on a store that had passed an audit since the last one.
fn audited_periods(history: &History, conduct: &Conduct, calm: &[Range<u64>]) -> Vec<Range<u64>> {
    let audits = Vec::from_iter(audits(history));
    let mut periods = Vec::new();
    for (place, (ended, audit)) in audits.iter().enumerate() {
        let Some(period) = calm[1..].iter().find(|it| it.contains(&ended.0)) else {
            continue;
        };
        let next = audits.get(place + 1);
        let paused = next.map_or(u64::MAX, |(at, it)| at.0.saturating_sub(it.lasted_ms * 1_000_000));
        if audit.failures.is_empty() {
            periods.push(ended.0..period.end.min(paused).min(conduct.load_end_ns));
        }
    }
    periods
}

/// The requests of one function in some period.
#[derive(Default, Clone, Copy)]
struct Waits {
    successes: usize,
    timeouts: usize,
    /// The timeouts of requests that were sent after another had timed out. One hiccup causes none.
    repeated: usize,
}

/// Describes a function that passes the audits, but times out whenever the load resumes.
fn timeouts(history: &History, conduct: &Conduct, calm: &[Range<u64>]) -> Option<String> {
    let mut periods = vec![calm[0].clone()];
    periods.extend(audited_periods(history, conduct, calm));
    let mut first_timeouts = vec![u64::MAX; periods.len()];
    let mut waits = BTreeMap::<&str, Vec<Waits>>::new();
    for operation in history.operations() {
        let sent = operation.invoked_at().0;
        let place = periods.partition_point(|it| it.start <= sent) - 1;
        let ended = operation.completed_at().map_or(u64::MAX, |it| it.0);
        if ended >= periods[place].end {
            continue;
        }
        let of_function = waits.entry(operation.f());
        let waits = &mut of_function.or_insert_with(|| vec![Waits::default(); periods.len()])[place];
        if is_success(&operation) {
            waits.successes += 1;
        } else if is_timeout(&operation) {
            waits.timeouts += 1;
            waits.repeated += usize::from(sent >= first_timeouts[place]);
            first_timeouts[place] = first_timeouts[place].min(ended);
        }
    }
    waits.retain(|_, it| it[0].timeouts * SUCCESSES_PER_ERROR < it[0].successes);
    for (f, by_period) in waits {
        let mut since = Waits::default();
        for period in by_period[1..].iter().rev() {
            since.successes += period.successes;
            since.timeouts += period.timeouts;
            since.repeated += period.repeated;
            if since.repeated >= FEWEST_TIMEOUTS && since.timeouts >= ERRORS_PER_SUCCESS * since.successes {
                return Some(format!(
                    "{f} works only while the load is paused: with no fault active, {} of {} requests timed out",
                    since.timeouts,
                    since.timeouts + since.successes
                ));
            }
        }
    }
    None
}

/// Describes a function that keeps failing again at a node, after it has worked there.
fn relapses(history: &History, periods: &[Range<u64>]) -> Option<String> {
    let mut responses = BTreeMap::<(&str, &str), Vec<Vec<Operation<'_>>>>::new();
    for operation in history.operations().filter(|it| is_success(it) || is_error(it)) {
        let place = periods.partition_point(|it| it.start <= operation.invoked_at().0) - 1;
        if operation
            .completed_at()
            .is_some_and(|at| at.0 < periods[place].end)
        {
            let subject = (operation.f(), operation.node().unwrap_or("a node"));
            let of_subject = (responses.entry(subject)).or_insert_with(|| vec![Vec::new(); periods.len()]);
            of_subject[place].push(operation);
        }
    }
    let was_reliable = |f: &str| {
        let mut before = Tally::default();
        for (_, by_period) in responses.iter().filter(|((other, _), _)| *other == f) {
            before.add(Tally::of(&by_period[0]));
        }
        before.errors * SUCCESSES_PER_ERROR <= before.successes
    };
    for ((f, node), by_period) in &responses {
        let mut since = Tally::default();
        for period in by_period[1..].iter().rev() {
            since.add(Tally::of(period));
            if since.is_suspect() && was_reliable(f) {
                return Some(format!(
                    "{f} at {node} works only now and then: with no fault active, {} of {} requests failed, such as \
                     with: {}",
                    since.errors,
                    since.errors + since.successes,
                    since.error
                ));
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::analysis::FaultRecord;

    /// Whether a run is doubted in which a fault lasts from request 100 to 200, and `works` gets each request's number.
    /// The store passes an audit before request 300.
    fn is_doubted(works: impl Fn(u64) -> bool, error: &str) -> bool {
        let mut text = "{\"ordeal\":1,\"model\":\"kv\"}\n".to_owned();
        for number in 0..600 {
            if number == 300 {
                let audit = json!({"event": "audit", "is_last": false, "lasted_ms": 0, "limit_ms": 1, "requests": 1, "widths": {}, "failures": []});
                let event = json!({"index": 600, "time": 599, "process": "nemesis", "type": "info", "f": "audit", "value": audit});
                text += &format!("{event}\n");
            }
            let kinds = ["invoke", if works(number) { "ok" } else { "fail" }];
            for (time, kind) in (2 * number..).zip(kinds) {
                let index = time + u64::from(number >= 300);
                let key = format!("k{}", number % 7);
                let mut event = json!({"index": index, "time": time, "process": 0, "type": kind, "f": "set", "key": key, "value": number, "node": "n1"});
                if kind == "fail" {
                    event["error"] = error.into();
                }
                text += &format!("{event}\n");
            }
        }
        let history = History::read(text.as_bytes(), None, &Default::default()).expect("a history");
        let fault = FaultRecord {
            nodes: BTreeSet::new(),
            kind: "kill".into(),
            family: "kill".into(),
            description: String::new(),
            from_ns: 200,
            to_ns: Some(400),
            applied: true,
            bit: true,
            seen: String::new(),
            healed: true,
            seen_healed: String::new(),
        };
        let conduct = Conduct {
            faults: vec![fault],
            load_end_ns: 1200,
            ..Conduct::default()
        };
        doubt(&history, &conduct).is_some()
    }

    #[test]
    fn operation_that_mostly_fails_since_a_fault_is_doubted() {
        for error in [
            "500 bad descriptor",
            "no rule matches: 500 bad descriptor",
            "timeout",
        ] {
            assert!(is_doubted(|it| it < 100 || it % 10 == 0, error), "{error}");
        }
    }

    #[test]
    fn timeouts_are_doubted_after_an_audit_but_not_before_it() {
        assert!(is_doubted(|it| it < 100 || it == 299, "timeout"));
        assert!(!is_doubted(|it| !(100..299).contains(&it), "timeout"));
        assert!(!is_doubted(|it| it == 0 || it == 299, "timeout"));
    }

    #[test]
    fn usual_errors_a_slow_shard_and_a_new_leader_are_not() {
        assert!(!is_doubted(|it| it % 10 == 0, "500 busy"));
        assert!(!is_doubted(
            |it| !(100..550).contains(&it) || it % 7 == 0,
            "503 shard is loading"
        ));
        assert!(!is_doubted(|it| !(230..=590).contains(&it), "503 not the leader"));
    }
}
