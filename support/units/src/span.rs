//! Durations in flags and plan files: `30` (seconds), `30s`, `1.5s`, `500ms`, `1m30s`.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A duration whose text and serialised form is `10s`, `250ms`, `1m30s`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Span(pub Duration);

impl Span {
    /// A span of whole milliseconds.
    pub const fn from_millis(millis: u64) -> Span {
        Span(Duration::from_millis(millis))
    }

    /// A span of whole seconds.
    pub const fn from_secs(secs: u64) -> Span {
        Span(Duration::from_secs(secs))
    }
}

/// The text is not a duration.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a duration: write it as 30 (seconds), 30s, 500ms, 1m30s or 1h")]
pub struct BadSpan(String);

/// The units in which a span is printed, in nanoseconds.
const UNITS: [(&str, u64); 5] = [
    ("h", 3_600_000_000_000),
    ("m", 60_000_000_000),
    ("s", 1_000_000_000),
    ("ms", 1_000_000),
    ("us", 1_000),
];

impl FromStr for Span {
    type Err = BadSpan;

    fn from_str(text: &str) -> Result<Span, BadSpan> {
        parse(text.trim())
            .map(Span)
            .ok_or_else(|| BadSpan(text.to_owned()))
    }
}

/// A bare number of seconds, or a sum of terms such as `1m` and `30s`.
fn parse(mut text: &str) -> Option<Duration> {
    let is_numeric = |c: char| c.is_ascii_digit() || c == '.';
    if text.chars().all(is_numeric) {
        return term(text, "s");
    }
    let mut total = Duration::ZERO;
    while !text.is_empty() {
        let (number, rest) = text.split_at(text.find(|c| !is_numeric(c))?);
        let (unit, rest) = rest.split_at(rest.find(is_numeric).unwrap_or(rest.len()));
        total = total.checked_add(term(number, unit)?)?;
        text = rest;
    }
    Some(total)
}

/// `jiff` reads the unit but not the number, because it refuses `.5s` and `1.5d`.
fn term(number: &str, unit: &str) -> Option<Duration> {
    let unit: jiff::Span = format!("1{}", unit.trim_end()).parse().ok()?;
    let unit = unit.to_duration(jiff::SpanRelativeTo::days_are_24_hours()).ok()?;
    Duration::try_from_secs_f64(number.parse::<f64>().ok()? * unit.as_nanos() as f64 / 1e9).ok()
}

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut left = u64::try_from(self.0.as_nanos() / 1_000)
            .unwrap_or(u64::MAX / 1_000)
            .saturating_mul(1_000);
        if left == 0 {
            return f.pad("0s");
        }
        let mut text = String::new();
        for (unit, unit_ns) in UNITS {
            let whole = left / unit_ns;
            if whole > 0 {
                text += &format!("{whole}{unit}");
                left -= whole * unit_ns;
            }
        }
        f.pad(&text)
    }
}

impl TryFrom<String> for Span {
    type Error = BadSpan;

    fn try_from(text: String) -> Result<Span, BadSpan> {
        text.parse()
    }
}

impl From<Span> for String {
    fn from(span: Span) -> String {
        span.to_string()
    }
}

impl From<Duration> for Span {
    fn from(duration: Duration) -> Span {
        Span(duration)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_read_back() {
        for text in ["10s", "250ms", "1m30s", "2h", "1s500ms", "40us", "0s"] {
            assert_eq!(
                text.parse::<Span>().map(|span| span.to_string()).as_deref(),
                Ok(text)
            );
        }
    }

    #[test]
    fn numbers_may_be_bare_fractional_or_summed() {
        for (text, millis) in [
            ("30", 30_000),
            ("0", 0),
            ("0.5", 500),
            ("1.5s", 1_500),
            (".5s", 500),
            ("5.s", 5_000),
            ("0.001h", 3_600),
            ("2m", 120_000),
            ("1m 30s", 90_000),
            ("1d", 86_400_000),
        ] {
            assert_eq!(text.parse(), Ok(Span::from_millis(millis)), "{text}");
            let json = serde_json::from_value::<Span>(text.into());
            assert_eq!(json.ok(), Some(Span::from_millis(millis)), "{text}");
        }
    }

    #[test]
    fn what_is_no_duration_is_refused() {
        for text in [
            "",
            ".",
            "1m30",
            "1 30s",
            "nan",
            "s",
            "-1s",
            "1x",
            "1..2s",
            "1e9h",
            "99999999999999999999h",
        ] {
            assert!(text.parse::<Span>().is_err(), "{text:?}");
        }
    }
}
