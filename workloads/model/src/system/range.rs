//! A duration or a range of durations, as flags and system files write it: `18s`, `1s..60s`.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use nemesis::Span;
use serde::Deserialize;

/// Longer than any run.
pub const WEEK: Duration = Duration::from_secs(7 * 86_400);

/// `MIN` or `MIN..MAX`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct DurationRange {
    pub min: Duration,
    /// Absent where a single duration was written.
    pub max: Option<Duration>,
}

impl FromStr for DurationRange {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let duration = |part: &str| match part.parse::<Span>().map_err(|error| error.to_string())? {
            Span(duration) if (Duration::from_millis(1)..=WEEK).contains(&duration) => Ok(duration),
            _ => Err(format!("`{part}` must be between 1ms and a week")),
        };
        let (min, max) = match text.split_once("..") {
            Some((min, max)) => (duration(min)?, Some(duration(max)?)),
            None => (duration(text)?, None),
        };
        if max.is_some_and(|max| max < min) {
            return Err(format!(
                "`{text}` ends before it begins: write the shorter duration first"
            ));
        }
        Ok(Self { min, max })
    }
}

impl TryFrom<String> for DurationRange {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl fmt::Display for DurationRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", Span(self.min))?;
        self.max.map_or(Ok(()), |max| write!(f, "..{}", Span(max)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_parsed_and_printed() {
        for (text, printed) in [("18", "18s"), ("1.5s", "1s500ms"), ("500ms..90", "500ms..1m30s")] {
            let range: DurationRange = text.parse().expect(text);
            assert_eq!(range.to_string(), printed);
            assert_eq!(printed.parse(), Ok(range));
        }
        for text in ["", "0", "0s..1s", "5s..", "..5s", "9s..2s", "soon", "-1s", "999h"] {
            assert!(text.parse::<DurationRange>().is_err(), "{text}");
        }
    }
}
