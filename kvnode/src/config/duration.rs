//! The syntax of durations in flags and settings: `30` (seconds), `30s`, `500ms`, `1m30s`, `1.5s`.

use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use units::Span;

/// A duration whose unit defaults to seconds. In a TOML file it is a number or a string.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "toml::Value", into = "toml::Value")]
pub struct Seconds(pub Duration);

impl Seconds {
    /// Whole seconds, rounded up.
    pub(crate) fn ceil(self) -> u64 {
        self.0
            .as_secs()
            .saturating_add(u64::from(self.0.subsec_nanos() > 0))
    }
}

impl FromStr for Seconds {
    type Err = String;

    fn from_str(text: &str) -> Result<Seconds, String> {
        text.parse::<Span>()
            .map(|span| Seconds(span.0))
            .map_err(|error| error.to_string())
    }
}

impl TryFrom<toml::Value> for Seconds {
    type Error = String;

    fn try_from(value: toml::Value) -> Result<Seconds, String> {
        match value {
            toml::Value::String(text) => text.parse(),
            other => other.to_string().parse(),
        }
    }
}

impl From<Seconds> for toml::Value {
    fn from(Seconds(duration): Seconds) -> toml::Value {
        match i64::try_from(duration.as_secs()) {
            Ok(seconds) if duration.subsec_nanos() == 0 => seconds.into(),
            _ => Span(duration).to_string().into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_parses_and_survives_a_toml_round_trip() {
        let forms = ["30", "30s", "500ms", "1m30s", "2m", "1.5s", "1.5", "0"];
        let ms = [30_000, 30_000, 500, 90_000, 120_000, 1_500, 1_500, 0];
        for (text, ms) in forms.into_iter().zip(ms) {
            let expected = Seconds(Duration::from_millis(ms));
            assert_eq!(text.parse(), Ok(expected), "{text}");
            assert_eq!(Seconds::try_from(toml::Value::from(expected)), Ok(expected));
        }
    }

    #[test]
    fn anything_else_is_rejected_with_examples() {
        for text in ["", "soon", "-1", "-1s", "inf", "NaN", "1e3", "5 parsecs"] {
            assert!(text.parse::<Seconds>().unwrap_err().contains("1m30s"), "{text}");
        }
    }
}
