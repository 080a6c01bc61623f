//! One secret, and how it is found in text.

use std::borrow::Cow;
use std::cell::{Cell, OnceCell};

use regex_lite::Regex;

use super::patterns::is_mixed;

pub const STAND_IN: &str = "REDACTED";

/// Has the words of Ordeal's own formats and pages, which must stay as they are even if one is a password.
const VOCABULARY: &str = concat!(
    include_str!("../../../../docs/schema/history-line.schema.json"),
    include_str!("../../../../docs/schema/plan.schema.json"),
    include_str!("../../../../docs/schema/results.schema.json"),
    include_str!("../../../../docs/schema/system.schema.json"),
    include_str!("../../../report/src/report/page.css"),
    include_str!("../../../report/src/report/page.js"),
);
/// How URLs, string literals and markup write a character that is not a letter or a digit.
const ESCAPE: &str = r"(?:%[[:xdigit:]]{2})+|(?:\\+(?:u\w{4}|x\w{2}))+|\\+[nrt]|&#?\w+;|\+";

/// The kinds of text, from the one in which any word can be replaced to those that are most easily broken.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Text {
    /// A log line or an error of the system under test. It loses every secret, whatever its length.
    Store,
    /// Ordeal's messages and summaries, the strings of its results, and the user's own files.
    Prose,
    /// HTML, XML, and the names of fields.
    Markup,
    /// A history. Each secret has its own stand-in, so that values that differ still do.
    History,
}

#[derive(Debug, Clone)]
pub(super) struct Known {
    /// The text before the value, such as `://app:`. If it is empty, the value is replaced wherever it stands.
    before: String,
    pub(super) value: String,
    /// The last kind of text in which it is replaced.
    pub(super) reach: Text,
    pub(super) was_seen: Cell<bool>,
    number: usize,
    /// Its longest run of letters and digits, which every spelling has.
    anchor: String,
    pattern: OnceCell<Regex>,
}

impl Known {
    pub(super) fn new(before: &str, value: &str, number: usize) -> Self {
        let phrase = format!("{before}{value}");
        let is_number = phrase.bytes().all(|it| it.is_ascii_digit());
        let reach = match phrase.len() {
            _ if before.is_empty() && VOCABULARY.contains(value) => Text::Store,
            0..3 => Text::Store,
            3..6 if phrase.len() == 3 || !is_mixed(&phrase) => Text::Prose,
            6..11 if is_number => Text::Prose,
            _ => Text::History,
        };
        let runs = phrase.split(|c: char| !c.is_ascii_alphanumeric());
        Self {
            before: before.to_owned(),
            value: value.to_owned(),
            reach,
            was_seen: Cell::new(false),
            number,
            anchor: runs.max_by_key(|it| it.len()).unwrap_or_default().to_owned(),
            pattern: OnceCell::new(),
        }
    }

    /// Whether it could be part of another word by chance, and so counts only as a whole word.
    pub(super) fn is_plain(&self) -> bool {
        let is_odd = is_mixed(&self.value) || self.value.chars().skip(1).any(char::is_uppercase);
        self.value.len() < if is_odd { 6 } else { 11 }
    }

    /// Matches every spelling. The first group is the text to keep.
    fn pattern(&self) -> Regex {
        let spell = |text: &str| {
            String::from_iter(text.chars().map(|c| match c.is_ascii_alphanumeric() {
                true => c.to_string(),
                false => format!(r"(?:{ESCAPE}|\\*\x{{{:x}}})(?:&#8288;)?", u32::from(c)),
            }))
        };
        let is_edge = |c: char| self.is_plain() && c.is_ascii_alphanumeric();
        let start = match self.before.is_empty() && self.value.starts_with(is_edge) {
            true => r"\b|\\[nrt]|%\w\w|\B-p".to_owned(),
            false => spell(&self.before),
        };
        let end = if self.value.ends_with(is_edge) { r"\b" } else { "" };
        Regex::new(&format!("({start}){}{end}", spell(&self.value))).expect("a valid pattern")
    }

    pub(super) fn replace<'a>(&self, mut text: Cow<'a, str>, kind: Text) -> Cow<'a, str> {
        if kind > self.reach {
            return text;
        }
        if text.contains(&self.anchor) {
            let stand_in = match kind {
                Text::History => format!("${{1}}{STAND_IN}{}", self.number),
                _ => format!("${{1}}{STAND_IN}"),
            };
            let pattern = self.pattern.get_or_init(|| self.pattern());
            if let Cow::Owned(replaced) = pattern.replace_all(&text, stand_in) {
                self.was_seen.set(self.before.is_empty());
                text = replaced.into();
            }
        }
        // A quote may have been shortened in the middle of the secret.
        if kind == Text::Store
            && self.before.is_empty()
            && let Some(kept) = text.strip_suffix('…')
        {
            let mut starts = (4..self.value.len())
                .rev()
                .filter_map(|end| self.value.get(..end));
            if let Some(kept) = starts.find_map(|start| kept.strip_suffix(start)) {
                return format!("{kept}{STAND_IN}…").into();
            }
        }
        text
    }
}
