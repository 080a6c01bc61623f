//! Command-line arguments for time, memory and thread limits.

use std::time::Duration;

use checker::history::History;
use checker::{Analysis, CheckError, CheckOptions, sequential};
use clap::Args;

/// Limits of a search. Reaching one makes the verdict unknown.
#[derive(Debug, Args)]
pub(crate) struct Limits {
    /// Stop with the verdict unknown after this long (30, 30s, 500ms, 1m30s).
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub(crate) time_limit: Option<Duration>,
    /// Stop with the verdict unknown when the history, or the search, takes this much memory (512M, 2G).
    /// Default: three quarters of the free memory, and at most half of what `ulimit -v` leaves.
    #[arg(long, value_name = "BYTES", value_parser = bytes)]
    pub(crate) memory_limit: Option<u64>,
    /// Number of threads. Default: one per CPU.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) threads: Option<u16>,
}

impl Limits {
    /// Returns `options` with these limits applied.
    pub(crate) fn of(&self, options: CheckOptions) -> CheckOptions {
        CheckOptions {
            time_limit: self.time_limit,
            memory_limit: self.memory_limit,
            threads: self.threads.map(usize::from),
            ..options
        }
    }

    /// Whether any limit was given.
    pub(crate) fn are_given(&self) -> bool {
        self.time_limit.is_some() || self.memory_limit.is_some() || self.threads.is_some()
    }
}

/// The default time limit for sequential consistency, which is impractically slow to check on some histories.
const SEQUENTIAL: Duration = Duration::from_secs(60);

/// Checks sequential consistency, with a default time limit of one minute.
pub(crate) fn in_order(history: &History, options: &CheckOptions) -> Result<Analysis, CheckError> {
    let limited = CheckOptions {
        time_limit: options.time_limit.or(Some(SEQUENTIAL)),
        ..options.clone()
    };
    sequential(history, &limited)
}

/// A duration: `30` (seconds), `1.5s`, `500ms`, `1m30s`.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    let duration = match text.strip_suffix('s').unwrap_or(text).parse() {
        Ok(seconds) => Duration::try_from_secs_f64(seconds).ok(),
        // `humantime` would read `1 30s` as 130 seconds.
        Err(_) => humantime::parse_duration(text)
            .ok()
            .filter(|_| !text.contains(' ')),
    };
    duration.ok_or_else(|| "expected a duration such as 30 (seconds), 30s, 500ms or 1m30s".to_owned())
}

/// Bytes, as in `512M`, `2G` or `1000000`.
pub(crate) fn bytes(text: &str) -> Result<u64, String> {
    let wanted = || "expected a size such as 512M, 2G or 1000000".to_owned();
    let upper = text.trim_end_matches(['B', 'b', 'i']).to_ascii_uppercase();
    let (digits, unit) = match upper.strip_suffix(['K', 'M', 'G', 'T']) {
        None => (&*upper, 1),
        Some(digits) => {
            let unit = match upper.as_bytes()[digits.len()] {
                b'K' => 1 << 10,
                b'M' => 1 << 20,
                b'G' => 1 << 30,
                _ => 1u64 << 40,
            };
            (digits, unit)
        }
    };
    let number: u64 = digits.parse().map_err(|_| wanted())?;
    number.checked_mul(unit).ok_or_else(wanted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations() {
        let seconds = [
            ("30", 30.0),
            ("30s", 30.0),
            ("1.5s", 1.5),
            (".5", 0.5),
            ("1e3", 1000.0),
            ("0", 0.0),
        ];
        for (text, seconds) in seconds
            .into_iter()
            .chain([("500ms", 0.5), ("1m30s", 90.0), ("2m", 120.0)])
        {
            assert_eq!(duration(text), Ok(Duration::from_secs_f64(seconds)), "{text}");
        }
        for text in ["", "s", "-1", "inf", "nan", "soon", "1 30s", "1m30"] {
            assert!(duration(text).is_err(), "{text}");
        }
    }
}
