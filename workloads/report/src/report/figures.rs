//! Counts and latencies of a run, for `results.json`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::ReportInput;
use super::series::Group;

/// The statistics of a run.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Figures {
    /// All operations.
    pub all: Figure,
    /// The operations of each kind, by name.
    pub by_f: BTreeMap<String, Figure>,
    /// The number of operations invoked during the load; the others are final reads.
    pub under_load: u64,
}

/// The counts and latencies of a group of operations.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Figure {
    /// The number of operations that succeeded.
    pub ok: u64,
    /// The number of cas operations that found another value.
    pub mismatch: u64,
    /// The number of operations that failed and had no effect.
    pub fail: u64,
    /// The number of operations whose outcome is unknown.
    pub unknown: u64,
    /// The median latency of `ok` and mismatch operations, in milliseconds; null if there were none.
    pub p50_ms: Option<f64>,
    /// The 95th percentile of the same latencies.
    pub p95_ms: Option<f64>,
    /// The 99th percentile of the same latencies.
    pub p99_ms: Option<f64>,
    /// The maximum of the same latencies.
    pub max_ms: Option<f64>,
}

impl Figure {
    fn of(group: &Group) -> Self {
        let quantile = |share| group.quantile(share).map(|nanos| nanos as f64 / 1e6);
        Self {
            ok: group.counts.ok,
            mismatch: group.counts.mismatch,
            fail: group.counts.fail,
            unknown: group.counts.unknown,
            p50_ms: quantile(0.5),
            p95_ms: quantile(0.95),
            p99_ms: quantile(0.99),
            max_ms: quantile(1.0),
        }
    }
}

/// Computes the statistics of a run.
#[must_use]
pub fn figures(input: &ReportInput<'_>) -> Figures {
    let series = input.series();
    Figures {
        all: Figure::of(&series.all),
        by_f: series
            .by_f
            .iter()
            .map(|(f, group)| (f.clone(), Figure::of(group)))
            .collect(),
        under_load: series.under_load,
    }
}
