//! Progress reports of searches that take long.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::model::{Collection, Domain};

type Report = fn(&str);

/// The seconds before the first report, and the function that gets the reports.
static REPORT: OnceLock<(u64, Report)> = OnceLock::new();

/// Makes every later check in this process report a search that has run for `seconds`, and again whenever that time has
/// doubled. The function gets one line that says how far the search has come and names a faster check. Only the first
/// call has an effect.
pub fn report_progress(seconds: u64, report: fn(&str)) {
    REPORT.get_or_init(|| (seconds, report));
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Progress {
    pub(super) percent: usize,
    /// When the search reached this percentage, counted from the start of the check.
    pub(super) since: Duration,
    pub(super) advice: &'static str,
}

/// Reports for all searches of one check.
#[derive(Debug)]
pub(super) struct Reporter {
    report: fn(&str),
    /// The time of the next report, in seconds since the check began.
    due: AtomicU64,
}

impl Reporter {
    pub(super) fn new(seconds: u64, report: fn(&str)) -> Reporter {
        Reporter {
            report,
            due: AtomicU64::new(seconds),
        }
    }

    pub(super) fn installed() -> Option<Reporter> {
        REPORT
            .get()
            .map(|&(seconds, report)| Reporter::new(seconds, report))
    }

    pub(super) fn report_if_due(&self, elapsed: Duration, progress: Progress, stall_limit: Option<Duration>) {
        let Progress { percent, advice, .. } = progress;
        let seconds = elapsed.as_secs();
        let next = |due| (seconds >= due).then_some(2 * seconds);
        if self
            .due
            .try_update(Ordering::Relaxed, Ordering::Relaxed, next)
            .is_ok()
        {
            let end = match stall_limit {
                Some(limit) => format!("the search ends after {} s without progress", limit.as_secs()),
                None => "--time-limit ends the search".to_owned(),
            };
            (self.report)(&format!(
                "still searching after {seconds} s, {percent}% linearized; {advice}; {end}"
            ));
        }
    }
}

/// Names a faster check for histories of a model.
pub(super) fn advice<D: Domain>(domain: &D) -> &'static str {
    match domain.collection() {
        Some(Collection::Set) => "--checker set-full finds lost elements in one pass",
        Some(Collection::Counter) => {
            "a counter whose adds all have the same amount is checked without a search"
        }
        Some(Collection::Fifo | Collection::Bag) => {
            "a queue with distinct values and distinct timestamps is checked without a search"
        }
        None if domain.compares_values() => {
            "if written values are distinct, --checker stale-bound finds stale reads in one pass"
        }
        None => "a part of the history from `checker cut` is faster to check",
    }
}
