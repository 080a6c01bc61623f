//! The names of keys: `r3s7k1` is key 1 of sequence 7 in round 3. They are also valid names of tables and streams.

use std::sync::LazyLock;

use regex_lite::Regex;

/// The most keys of one sequence.
pub const KEYS: usize = 3;

static KEY: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"r\d{1,9}s\d{1,9}k\d*").expect("a constant"));

/// The sequence that a key belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Owner {
    pub round: usize,
    pub sequence: usize,
}

impl Owner {
    /// The owner of the first key in `text`.
    pub fn of(text: &str) -> Option<Self> {
        let mut numbers = keys_in(text).next()?[1..].split(['s', 'k']);
        Some(Self {
            round: numbers.next()?.parse().ok()?,
            sequence: numbers.next()?.parse().ok()?,
        })
    }

    pub fn prefix(self) -> String {
        format!("{}{}k", round_prefix(self.round), self.sequence)
    }
}

pub fn round_prefix(round: usize) -> String {
    format!("r{round}s")
}

pub(super) fn keys_in(text: &str) -> impl Iterator<Item = &str> {
    KEY.find_iter(text).map(|found| found.as_str())
}

pub(super) fn without_keys(text: &str) -> String {
    KEY.replace_all(text, "").into_owned()
}
