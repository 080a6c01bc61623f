//! The rule for doubts: a history gets no verdict if it tested nothing, or if another reading of it reverses the verdict.

use std::time::Duration;

use checker::history::{Form, History, Meaning, unclear_replies, with_numbers, with_replies};
use checker::{CheckOptions, Explain, Validity, Violations, ignored_argument, untested};

use super::replies::{flag, has_registers, meaning_in};

/// How many different responses are tried with another meaning: all together, and each alone.
const TOGETHER: usize = 64;
const ALONE: usize = 6;

/// Returns `options` adjusted for a recheck, which needs only the verdict. It may take `allowed`, or a few times as long
/// as the `original` check.
pub(super) fn brief(options: &CheckOptions, original: Duration, allowed: Duration) -> CheckOptions {
    CheckOptions {
        explain: Explain::Nothing,
        violations: Violations::First,
        time_limit: Some(
            options
                .time_limit
                .unwrap_or(Duration::MAX)
                .min(allowed.max(3 * original)),
        ),
        ..options.clone()
    }
}

/// A verdict, and the means to check other readings of its history.
pub(super) struct Checked<'a> {
    pub(super) history: &'a History,
    pub(super) options: &'a CheckOptions,
    pub(super) verdict: Validity,
    /// Whether the property depends on real time.
    pub(super) is_timed: bool,
    pub(super) elapsed: Duration,
    /// Checks the same property of another history. `None` if that cannot be checked.
    pub(super) recheck: &'a dyn Fn(&History, &CheckOptions) -> Option<Validity>,
}

impl Checked<'_> {
    /// Why the verdict does not stand, if it does not. With `is_literal`, no other reading is tried.
    pub(super) fn doubt(&self, is_literal: bool) -> Option<String> {
        let is_run = self.history.header().seed.is_some();
        let other_reading = || match self.verdict {
            _ if is_literal || is_run => None,
            Validity::True => self.responses(),
            Validity::False => self
                .pairs()
                .or_else(|| self.types())
                .or_else(|| self.responses())
                .or_else(|| self.arguments()),
            Validity::Unknown => None,
        };
        let doubt = other_reading().map(|doubt| format!("{doubt}, or else use --literal-responses"));
        doubt.or_else(|| self.untested())
    }

    /// Knossos and elle-cli, which need a model, pass a history that tested nothing. Their histories keep that verdict
    /// if a model is given.
    fn untested(&self) -> Option<String> {
        (self.verdict == Validity::True).then_some(())?;
        let why = untested(self.history, self.options, self.is_timed)?;
        if self.options.model.is_some() && self.history.dialect() != Form::Ordeal {
            super::inform(format_args!("warning: {}", super::about(self.history, why)));
            return None;
        }
        Some(why.to_owned())
    }

    /// What `other` is, unless it has the same verdict. A recheck that reaches its limit does not confirm the verdict.
    fn differs(&self, other: &History) -> Option<&'static str> {
        match (self.recheck)(other, &brief(self.options, self.elapsed, Duration::from_secs(10)))? {
            same if same == self.verdict => None,
            Validity::True => Some("is valid"),
            Validity::False => Some("is invalid"),
            Validity::Unknown => Some("has no verdict"),
        }
    }

    fn arguments(&self) -> Option<String> {
        let field = ignored_argument(self.history)?;
        Some(format!(
            "the history is invalid without the field `{field}`, which the checker does not understand; if it selects \
             the data, make it a part of `key`, and if it makes a write conditional, record a cas"
        ))
    }

    fn pairs(&self) -> Option<String> {
        self.history.has_pairs().then_some(())?;
        let is = self.differs(&self.history.clone().split_pairs().ok()?)?;
        Some(format!(
            "the history {is} with --independent; use that if each value is a [key value] pair"
        ))
    }

    fn types(&self) -> Option<String> {
        [false, true].into_iter().find_map(|in_keys| {
            let (other, number, line) = with_numbers(self.history, in_keys)?;
            let is = self.differs(&other)?;
            Some(format!(
                "the history {is} if strings such as \"{number}\" (line {line}) equal the numbers, such as {number}; \
                 record each value with one type"
            ))
        })
    }

    fn responses(&self) -> Option<String> {
        let history = Some(self.history).filter(|it| it.header().model.is_none())?;
        let mut unclear = unclear_replies(history, self.verdict == Validity::True);
        // In the other formats, --cas-fail decides about a failure without an error.
        unclear.retain(|(_, text)| !text.is_empty() || history.dialect() == Form::Ordeal);
        if !unclear.is_empty() && !has_registers(history, self.options) {
            unclear.retain(|(meaning, _)| matches!(meaning, Meaning::Indeterminate | Meaning::NoEffect));
        }
        unclear.truncate(TOGETHER);
        let together = Some(&unclear[..]).filter(|all| all.len() > 1);
        unclear
            .chunks(1)
            .take(ALONE)
            .chain(together)
            .find_map(|meanings| {
                let other = with_replies(history.clone(), true, |operation, reply| {
                    meaning_in(meanings, operation, reply)
                });
                let is = self.differs(&other.ok()?.0)?;
                let flags = Vec::from_iter(
                    meanings
                        .iter()
                        .map(|(meaning, text)| format!("{} '{text}'", flag(*meaning))),
                );
                let condition = match meanings {
                    [(meaning, text)] if text.is_empty() => {
                        format!("a failure without an error means that {}", meaning.in_words())
                    }
                    [(meaning, _)] => format!("this response means that {}", meaning.in_words()),
                    _ => "these responses have these meanings".to_owned(),
                };
                Some(format!(
                    "the history {is} with {}; use that if {condition}",
                    flags.join(" ")
                ))
            })
    }
}
