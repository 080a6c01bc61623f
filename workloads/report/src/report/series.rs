//! Time series of a run: counts and latencies, gathered in one pass over the operations.

use std::collections::BTreeMap;

use hdrhistogram::Histogram;

use super::Outcome;
use super::scale::round_step;

/// The fields of an operation that the statistics need.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sample<'a> {
    pub(super) f: &'a str,
    pub(super) node: Option<&'a str>,
    pub(super) outcome: Outcome,
    pub(super) error: Option<&'a str>,
    /// When it was invoked, or was scheduled to be under an open-loop load. Latency is measured from here.
    pub(super) started: u64,
    /// When the client learned the outcome or gave up; `None` if the history ended first.
    pub(super) completed: Option<u64>,
}

/// How many operations ended in each way.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Counts {
    pub(super) ok: u64,
    pub(super) mismatch: u64,
    pub(super) fail: u64,
    pub(super) unknown: u64,
}

/// Counts and latencies of a group of operations.
#[derive(Debug, Clone)]
pub(super) struct Group {
    pub(super) counts: Counts,
    /// Latencies of `ok` and mismatch operations, in microseconds.
    pub(super) latency: Histogram<u32>,
}

/// One interval of the run's clock.
#[derive(Debug, Clone, Default)]
pub(super) struct Bucket {
    /// The operations that completed in this interval.
    pub(super) counts: Counts,
    /// p50, p95, p99 and the highest latency in nanoseconds, of the operations that started in this interval.
    latencies: BTreeMap<Timed, [u64; 4]>,
}

/// The operations that a latency figure covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timed {
    /// `ok` and mismatch together. Fast errors and client timeouts are excluded, because they would distort the figure.
    Answers,
    /// The operations with this outcome.
    Only(Outcome),
}

/// The statistics of a run.
#[derive(Debug, Default)]
pub(super) struct Series {
    /// The run's clock at the right edge, in nanoseconds; above 0.
    pub(super) end: u64,
    /// The width of a bucket in nanoseconds.
    pub(super) width: u64,
    pub(super) buckets: Vec<Bucket>,
    pub(super) all: Group,
    pub(super) by_f: BTreeMap<String, Group>,
    pub(super) by_node: BTreeMap<String, Group>,
    /// The errors of failed and indeterminate operations, most frequent first.
    pub(super) errors: Vec<ErrorCount>,
    /// The number of operations invoked during the load.
    pub(super) under_load: u64,
    /// The start and end of the longest interval of the load without an ok operation; `None` if there was no ok.
    pub(super) longest_silence: Option<(u64, u64)>,
}

/// One error, and how often it occurred.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ErrorCount {
    pub(super) f: String,
    pub(super) outcome: Outcome,
    pub(super) error: String,
    pub(super) times: u64,
    /// The mean and the maximum time until the error was returned, in nanoseconds.
    pub(super) mean: u64,
    pub(super) longest: u64,
}

/// Enough buckets to show a half-second fault in a one-minute run, and few enough to stay readable.
const MOST_BUCKETS: u64 = 160;

/// Enough buckets to show when a fault was injected, however few operations there are.
const FEWEST_BUCKETS: u64 = 40;

/// The average number of operations per bucket that keeps the rate from being mostly noise.
const ENOUGH: u64 = 40;

/// Histograms cover latencies from a microsecond to an hour with two significant digits, and take 13 kB each.
const LONGEST_US: u64 = 3_600_000_000;

/// The maximum number of distinct errors. Systems put addresses and numbers in their messages, so there can be many.
const MOST_REASONS: usize = 500;

impl Counts {
    fn add(&mut self, outcome: Outcome) {
        match outcome {
            Outcome::Ok => self.ok += 1,
            Outcome::Mismatch => self.mismatch += 1,
            Outcome::Fail => self.fail += 1,
            Outcome::Unknown => self.unknown += 1,
        }
    }

    pub(super) fn total(&self) -> u64 {
        self.ok + self.mismatch + self.fail + self.unknown
    }

    /// The number of `ok` and mismatch operations.
    pub(super) fn answered(&self) -> u64 {
        self.ok + self.mismatch
    }

    /// The count of each outcome, in display order.
    pub(super) fn each(&self) -> [(Outcome, u64); 4] {
        [
            (Outcome::Ok, self.ok),
            (Outcome::Mismatch, self.mismatch),
            (Outcome::Fail, self.fail),
            (Outcome::Unknown, self.unknown),
        ]
    }
}

impl Bucket {
    /// p50, p95, p99 and the maximum, in nanoseconds; `None` if no such operation started in this bucket.
    pub(super) fn latency(&self, timed: Timed) -> Option<[u64; 4]> {
        self.latencies.get(&timed).copied()
    }
}

impl Default for Group {
    fn default() -> Self {
        Self {
            counts: Counts::default(),
            latency: histogram(),
        }
    }
}

impl Group {
    fn add(&mut self, sample: &Sample<'_>) {
        self.counts.add(sample.outcome);
        if let Some(latency) = sample.latency_us(Timed::Answers) {
            self.latency.saturating_record(latency);
        }
    }

    /// The latency at this quantile, in nanoseconds.
    pub(super) fn quantile(&self, share: f64) -> Option<u64> {
        (!self.latency.is_empty()).then(|| self.latency.value_at_quantile(share) * 1000)
    }
}

impl Sample<'_> {
    /// The latency in microseconds, if the operation has completed and belongs to `timed`.
    fn latency_us(&self, timed: Timed) -> Option<u64> {
        let counts = match timed {
            Timed::Answers => matches!(self.outcome, Outcome::Ok | Outcome::Mismatch),
            Timed::Only(outcome) => self.outcome == outcome,
        };
        let taken = self.completed.filter(|_| counts)?.saturating_sub(self.started);
        Some((taken / 1000).clamp(1, LONGEST_US))
    }
}

impl Series {
    /// Aggregates about `number` samples. `end` is the length of the run; later times are clamped to it. `load_end` is
    /// when the load ended; no requests are sent between then and the final reads.
    pub(super) fn of<'a>(
        samples: impl Iterator<Item = Sample<'a>>,
        number: usize,
        end: u64,
        load_end: u64,
    ) -> Self {
        let end = end.max(1);
        let buckets = (number as u64 / ENOUGH).clamp(FEWEST_BUCKETS, MOST_BUCKETS);
        let width = (round_step(end as f64 / buckets as f64) as u64).max(1);
        let mut buckets = vec![Bucket::default(); end.div_ceil(width) as usize];
        let mut latencies: Vec<BTreeMap<Timed, Histogram<u32>>> = vec![BTreeMap::new(); buckets.len()];
        let bucket_of = |time: u64| ((time / width) as usize).min((end.div_ceil(width) - 1) as usize);
        let mut series = Self {
            end,
            width,
            ..Self::default()
        };
        let mut errors = BTreeMap::new();
        let mut answers = Vec::new();
        for sample in samples {
            series.all.add(&sample);
            let in_load = sample.started <= load_end;
            series.under_load += u64::from(in_load);
            group(&mut series.by_f, sample.f).add(&sample);
            if let Some(node) = sample.node {
                group(&mut series.by_node, node).add(&sample);
            }
            buckets[bucket_of(sample.completed.unwrap_or(end))]
                .counts
                .add(sample.outcome);
            for timed in [Timed::Answers, Timed::Only(sample.outcome)] {
                if let Some(latency) = sample.latency_us(timed) {
                    let latencies = latencies[bucket_of(sample.started)].entry(timed);
                    latencies.or_insert_with(histogram).saturating_record(latency);
                }
            }
            if let (Outcome::Ok, Some(at), true) = (sample.outcome, sample.completed, in_load) {
                answers.push(at);
            }
            if matches!(sample.outcome, Outcome::Fail | Outcome::Unknown) {
                count_error(&mut errors, &sample);
            }
        }
        let percentiles = |(timed, all): (Timed, Histogram<u32>)| {
            (
                timed,
                [0.5, 0.95, 0.99, 1.0].map(|share| all.value_at_quantile(share) * 1000),
            )
        };
        for (bucket, latencies) in buckets.iter_mut().zip(latencies) {
            bucket.latencies = latencies.into_iter().map(percentiles).collect();
        }
        series.buckets = buckets;
        series.errors = by_frequency(errors);
        series.longest_silence = longest_gap(answers);
        series
    }
}

fn histogram() -> Histogram<u32> {
    Histogram::new_with_bounds(1, LONGEST_US, 2).expect("1 to an hour of microseconds is a valid range")
}

/// The group with this name, created on first use. The lookup borrows the name, to avoid an allocation per operation.
fn group<'a>(groups: &'a mut BTreeMap<String, Group>, name: &str) -> &'a mut Group {
    if !groups.contains_key(name) {
        groups.insert(name.to_owned(), Group::default());
    }
    groups.get_mut(name).expect("made above")
}

/// How often a reason was given, and how long clients waited for it, in nanoseconds.
#[derive(Clone, Copy, Default)]
struct Waits {
    times: u64,
    sum: u64,
    longest: u64,
}

type Reasons<'a> = BTreeMap<(&'a str, Outcome, &'a str), Waits>;

fn count_error<'a>(errors: &mut Reasons<'a>, sample: &Sample<'a>) {
    let reason = sample.error.unwrap_or(match sample.completed {
        Some(_) => "no reason given",
        None => "still open when the history ended",
    });
    let key = (sample.f, sample.outcome, reason);
    let key = match errors.contains_key(&key) || errors.len() < MOST_REASONS {
        true => key,
        false => (sample.f, sample.outcome, "other reasons"),
    };
    let waits = errors.entry(key).or_default();
    let taken = sample
        .completed
        .unwrap_or(sample.started)
        .saturating_sub(sample.started);
    waits.times += 1;
    waits.sum += taken;
    waits.longest = waits.longest.max(taken);
}

fn by_frequency(errors: Reasons<'_>) -> Vec<ErrorCount> {
    let mut counted: Vec<ErrorCount> = errors
        .into_iter()
        .map(|((f, outcome, error), waits)| ErrorCount {
            f: f.to_owned(),
            outcome,
            error: error.to_owned(),
            times: waits.times,
            mean: waits.sum / waits.times.max(1),
            longest: waits.longest,
        })
        .collect();
    // The sort is stable, so ties stay in order of name.
    counted.sort_by_key(|e| std::cmp::Reverse(e.times));
    counted
}

/// The longest interval between two responses. The time before the first and after the last is excluded, because the
/// run may not have been sending requests then.
fn longest_gap(mut answers: Vec<u64>) -> Option<(u64, u64)> {
    answers.sort_unstable();
    answers
        .windows(2)
        .map(|pair| (pair[0], pair[1]))
        .max_by_key(|(from, to)| to - from)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: u64 = 1_000_000;

    fn sample(started: u64, completed: u64, outcome: Outcome) -> Sample<'static> {
        Sample {
            f: "get",
            node: Some("n1"),
            outcome,
            error: None,
            started,
            completed: Some(completed),
        }
    }

    #[test]
    fn every_operation_is_counted_once() {
        let samples = [
            sample(0, 2 * MS, Outcome::Ok),
            sample(10 * MS, 14 * MS, Outcome::Mismatch),
            Sample {
                error: Some("timeout"),
                ..sample(10 * MS, 900 * MS, Outcome::Unknown)
            },
            Sample {
                error: Some("timeout"),
                f: "set",
                ..sample(10 * MS, 900 * MS, Outcome::Unknown)
            },
            Sample {
                error: Some("timeout"),
                f: "set",
                ..sample(20 * MS, 900 * MS, Outcome::Unknown)
            },
            Sample {
                completed: None,
                node: None,
                ..sample(950 * MS, 0, Outcome::Unknown)
            },
            sample(990 * MS, 1000 * MS, Outcome::Ok),
        ];
        let series = Series::of(samples.iter().copied(), samples.len(), 1000 * MS, 1000 * MS);
        let expected = Counts {
            ok: 2,
            mismatch: 1,
            fail: 0,
            unknown: 4,
        };
        assert_eq!(series.all.counts, expected);
        assert_eq!(
            series.by_f["set"].counts.total() + series.by_f["get"].counts.total(),
            7
        );
        assert_eq!(series.by_node["n1"].counts.total(), 6);
        assert_eq!(series.buckets.iter().map(|b| b.counts.total()).sum::<u64>(), 7);
        assert_eq!(series.longest_silence, Some((2 * MS, 1000 * MS)));
        assert_eq!(series.all.latency.len(), 3, "giving up is no latency");
        assert_eq!(
            series.errors[0],
            ErrorCount {
                f: "set".into(),
                outcome: Outcome::Unknown,
                error: "timeout".into(),
                times: 2,
                mean: 885 * MS,
                longest: 890 * MS,
            }
        );
        assert_eq!(series.errors.iter().map(|e| e.times).sum::<u64>(), 4);
    }

    #[test]
    fn latency_stands_where_the_operation_started() {
        let slow = sample(100 * MS, 900 * MS, Outcome::Ok);
        let series = Series::of([slow].into_iter(), 1, 1000 * MS, 1000 * MS);
        let at = |time: u64| &series.buckets[(time / series.width) as usize];
        let [p50, _, _, highest] = at(100 * MS).latency(Timed::Answers).expect("one sample");
        for value in [p50, highest] {
            assert!(value.abs_diff(800 * MS) < 8 * MS, "{value}");
        }
        assert_eq!(at(100 * MS).counts.total(), 0);
        assert_eq!(at(900 * MS).counts.ok, 1);
    }

    #[test]
    fn each_outcome_has_latencies_of_its_own() {
        let taken = [
            (Outcome::Ok, 4),
            (Outcome::Mismatch, 8),
            (Outcome::Fail, 1),
            (Outcome::Unknown, 900),
        ];
        let samples = taken.map(|(outcome, ms)| sample(0, ms * MS, outcome));
        let series = Series::of(samples.into_iter(), samples.len(), 1000 * MS, 1000 * MS);
        let apart = taken.map(|(outcome, ms)| (Timed::Only(outcome), ms));
        for (timed, ms) in apart.into_iter().chain([(Timed::Answers, 8)]) {
            let [.., highest] = series.buckets[0].latency(timed).expect("a sample");
            assert!(highest.abs_diff(ms * MS) <= ms * MS / 100, "{timed:?}: {highest}");
        }
    }

    #[test]
    fn an_empty_history_has_a_scale_and_no_claim() {
        let series = Series::of(std::iter::empty(), 0, 0, 0);
        assert_eq!((series.end, series.buckets.len()), (1, 1));
        assert_eq!(series.all.quantile(0.5), None);
        assert_eq!(series.longest_silence, None);
    }

    #[test]
    fn reasons_are_capped_and_none_is_lost() {
        let texts: Vec<String> = (0..2 * MOST_REASONS).map(|n| format!("reason {n}")).collect();
        let samples = texts.iter().map(|text| Sample {
            error: Some(text),
            ..sample(0, 1, Outcome::Fail)
        });
        let series = Series::of(samples, 3, 0, 0);
        assert!(series.errors.len() <= MOST_REASONS + 1);
        assert_eq!(
            series.errors.iter().map(|e| e.times).sum::<u64>(),
            2 * MOST_REASONS as u64
        );
        assert_eq!(series.errors[0].error, "other reasons");
    }

    #[test]
    fn buckets_cover_the_run_however_long() {
        for end in [1, 999, 30_000 * MS, 86_400_000 * MS] {
            let series = Series::of(std::iter::empty(), 0, end, end);
            assert!(
                series.buckets.len() as u64 <= MOST_BUCKETS + 1,
                "{end}: {}",
                series.buckets.len()
            );
            assert!(series.width * series.buckets.len() as u64 >= end);
        }
    }
}
