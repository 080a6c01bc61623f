//! Key distributions: which key in use an operation gets.

use std::str::FromStr;

use rand::{Rng, RngExt};

use super::Zipf;

/// The default exponent of `zipf`, as in Zipf's law.
const LAW: f64 = 1.0;
/// The largest useful exponent: the first of ten keys then gets 999 of 1000 operations.
const STEEPEST: f64 = 10.0;

/// How operations are distributed over the keys in use.
#[derive(Debug, Clone, Copy, Default, PartialEq, derive_more::Display)]
pub enum KeyChoice {
    /// All keys are equally likely.
    #[default]
    #[display("uniform")]
    Uniform,
    /// The `n`-th key has a probability proportional to 1 / n^s, so a few keys are hot and most are cold.
    #[display("zipf:{_0}")]
    Zipf(f64),
}

impl KeyChoice {
    /// This distribution over the indexes `0..places`.
    ///
    /// # Panics
    /// When `places` is 0.
    #[must_use]
    pub(crate) fn among(self, places: usize) -> Places {
        assert!(places > 0, "a choice needs places");
        match self {
            Self::Uniform => Places::Evenly(places),
            Self::Zipf(exponent) => Places::Unevenly(Zipf::new(places, exponent)),
        }
    }
}

impl FromStr for KeyChoice {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let exponent = match text.split_once(':') {
            None if text == "uniform" => return Ok(Self::Uniform),
            None if text == "zipf" => Some(LAW),
            Some(("zipf", exponent)) => exponent.parse().ok(),
            _ => None,
        };
        exponent
            .filter(|exponent| *exponent > 0.0 && *exponent <= STEEPEST)
            .map(Self::Zipf)
            .ok_or_else(|| {
                format!("use uniform, zipf, or zipf:1.1 with an exponent above 0 and at most {STEEPEST}")
            })
    }
}

/// A [`KeyChoice`] applied to a fixed number of indexes.
#[derive(Debug, Clone)]
pub(crate) enum Places {
    Evenly(usize),
    Unevenly(Zipf),
}

impl Places {
    /// Draws an index, counted from 0.
    pub(crate) fn draw(&self, rng: &mut impl Rng) -> usize {
        match self {
            Self::Evenly(places) => rng.random_range(0..*places),
            Self::Unevenly(zipf) => zipf.draw(rng),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_choice_reads_as_it_is_written() {
        for (text, expected) in [
            ("uniform", Some(KeyChoice::Uniform)),
            ("zipf", Some(KeyChoice::Zipf(1.0))),
            ("zipf:1.1", Some(KeyChoice::Zipf(1.1))),
            ("zipf:0", None),
            ("zipf:11", None),
            ("zipf:nan", None),
            ("zipf:", None),
            ("uniform:2", None),
            ("pareto", None),
        ] {
            let read: Option<KeyChoice> = text.parse().ok();
            assert_eq!(read, expected, "{text}");
            if let Some(choice) = read {
                assert_eq!(choice.to_string().parse(), Ok(choice));
            }
        }
    }
}
