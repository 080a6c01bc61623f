//! The parsers of values that all commands share.

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::RangedU64ValueParser;
use nemesis::Span;
use ordeal_model::{AnyWorkload, WEEK, Workload, is_plain_name};

/// The latest run in the results directory: that of `ORDEAL_STORE`, or the default.
pub fn latest() -> PathBuf {
    let store = std::env::var_os("ORDEAL_STORE").unwrap_or_else(|| "store".into());
    PathBuf::from(store).join("latest")
}

/// A built-in workload, or one that the system file must define.
pub fn workload(name: &str) -> Result<AnyWorkload, String> {
    let own = || is_plain_name(name).then(|| AnyWorkload::own(name));
    (Workload::named(name).map(AnyWorkload::BuiltIn).or_else(own))
        .ok_or_else(|| "unknown workload; see `workloads list`".to_owned())
}

/// A [`Span`] above zero and of at most a week.
pub fn duration(text: &str) -> Result<Duration, String> {
    match text.parse::<Span>().map_err(|error| error.to_string())? {
        Span(duration) if !duration.is_zero() && duration <= WEEK => Ok(duration),
        _ => Err("it must be above 0 and at most a week".to_owned()),
    }
}

pub(crate) fn positive(text: &str) -> Result<f64, String> {
    match text.parse::<f64>() {
        Ok(rate) if rate.is_finite() && rate > 0.0 && rate <= 1e6 => Ok(rate),
        _ => Err("it must be a number above 0, at most 1000000".to_owned()),
    }
}

pub(super) fn count(most: u64) -> RangedU64ValueParser<usize> {
    (1..=most).into()
}

/// The kernel counts twenty times a latency in 32 bits of microseconds.
pub(super) fn latency(text: &str) -> Result<Duration, String> {
    match text.parse::<Span>().map_err(|error| error.to_string())? {
        Span(latency) if latency <= Duration::from_secs(120) => Ok(latency),
        _ => Err("it must be at most 2m".to_owned()),
    }
}
