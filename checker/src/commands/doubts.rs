//! The rule for doubts: a history gets no verdict if it tested nothing, or if another reading of it reverses the verdict.

use std::time::Duration;

use checker::history::{
    Form, History, Meaning, Split, Unclear, Value, unclear_replies, with_numbers, with_replies,
};
use checker::{
    CheckOptions, Explain, ModelName, Untested, Validity, Violations, model_of, unfounded_init, untested,
};
use itertools::Itertools;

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
        let other_reading = match self.verdict {
            _ if is_literal || is_run => None,
            Validity::True => self.responses(),
            Validity::False => self
                .pairs()
                .or_else(|| self.types())
                .or_else(|| self.responses())
                .or_else(|| self.fields()),
            Validity::Unknown => None,
        };
        if self.verdict != Validity::True {
            return other_reading;
        }
        other_reading
            .or_else(|| self.untested())
            .or_else(|| self.initial_value())
    }

    fn untested(&self) -> Option<String> {
        let why = untested(self.history, self.options, self.is_timed)?;
        if self.has_published_pass(why) {
            super::inform(format_args!("warning: {}", super::about(self.history, why)));
            return None;
        }
        Some(why.to_string())
    }

    /// Whether Knossos or elle-cli has published a history like this one as valid: a single `cas-register` on which no
    /// operation succeeded, a `counter` that was never read, or a `bank` that was only read. Those keep their verdict if
    /// their model is given.
    fn has_published_pass(&self, why: Untested) -> bool {
        let is_like_theirs = match self.options.model {
            Some(ModelName::CasRegister) => why == Untested::NoSuccess,
            Some(ModelName::Counter) => why == Untested::NoRead,
            Some(ModelName::Bank) => {
                why == Untested::NoReadAfterWrite && self.history.operations().all(|op| op.f() == "read")
            }
            _ => false,
        };
        let is_plain = |op: checker::history::Operation<'_>| op.key().is_none() && op.error().is_none();
        is_like_theirs && self.history.dialect() != Form::Ordeal && self.history.operations().all(is_plain)
    }

    /// The options of a recheck.
    fn brief(&self) -> CheckOptions {
        brief(self.options, self.elapsed, Duration::from_secs(10))
    }

    /// What `other` is, unless it has the same verdict. A recheck that reaches its limit does not confirm the verdict.
    fn differs(&self, other: &History) -> Option<&'static str> {
        self.differs_with(other, &self.brief())
    }

    fn differs_with(&self, other: &History, options: &CheckOptions) -> Option<&'static str> {
        match (self.recheck)(other, options)? {
            same if same == self.verdict => None,
            Validity::True => Some("is valid"),
            Validity::False => Some("is invalid"),
            Validity::Unknown => Some("has no verdict"),
        }
    }

    fn initial_value(&self) -> Option<String> {
        let model = model_of(self.history, self.options).ok()?;
        let init = unfounded_init(self.history, self.options, model)?.json_text();
        let missing = CheckOptions {
            init: Some(Value::Nil),
            ..self.brief()
        };
        let is = self.differs_with(self.history, &missing)?;
        Some(format!(
            "the history is valid if keys start as {init}, but {is} if they start missing; say which with --init \
             '{init}' or --init nil"
        ))
    }

    fn fields(&self) -> Option<String> {
        self.history.header().model.is_none().then_some(())?;
        let splits = checker::splits(self.history);
        let split = splits.iter().find(|split| self.is_valid_in_parts(split))?;
        let fields = split.fields.iter().map(|it| format!("`{it}`")).join(" and ");
        Some(format!(
            "the history is valid when split by {fields}, which the checker ignores; if that selects the data, make \
             it a part of `key`; if it makes a write conditional, record a cas; if it is only a label, remove it"
        ))
    }

    /// Whether no part is invalid, and some part is valid and tested something.
    fn is_valid_in_parts(&self, split: &Split) -> bool {
        let options = CheckOptions {
            model: model_of(self.history, self.options).ok(),
            ..self.brief()
        };
        let mut is_tested = false;
        for part in split.parts(self.history) {
            let Ok(part) = part else { return false };
            match (self.recheck)(&part, &options) {
                Some(Validity::False) => return false,
                Some(Validity::True) => is_tested |= untested(&part, &options, self.is_timed).is_none(),
                Some(Validity::Unknown) | None => {}
            }
        }
        is_tested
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
                 record each value with one type and one spelling"
            ))
        })
    }

    fn responses(&self) -> Option<String> {
        let history = Some(self.history).filter(|it| it.header().model.is_none())?;
        let mut unclear = unclear_replies(history, self.verdict == Validity::True);
        // In the other formats, --cas-fail decides about a failure without an error.
        unclear.retain(|it| !it.text.is_empty() || history.dialect() == Form::Ordeal);
        if !unclear.is_empty() && !has_registers(history, self.options) {
            unclear.retain(|it| matches!(it.meaning, Meaning::Indeterminate | Meaning::NoEffect));
        }
        unclear.truncate(TOGETHER);
        let together = Some(&unclear[..]).filter(|all| all.len() > 1);
        unclear.chunks(1).take(ALONE).chain(together).find_map(|unclear| {
            let meanings = Vec::from_iter(unclear.iter().map(|it| (it.meaning, it.text.clone())));
            let other = with_replies(history.clone(), true, |operation, reply| {
                meaning_in(&meanings, operation, reply)
            });
            let is = self.differs(&other.ok()?.0)?;
            Some(format!("the history {is} with {}", advice(unclear)))
        })
    }
}

/// Names the flags that give responses their other meaning, and those that confirm the meaning they were checked with.
/// Each concerns only its own response, so that following the advice hides no other.
fn advice(unclear: &[Unclear]) -> String {
    let given = |meaning, it: &Unclear| format!("{} '{}'", flag(meaning), it.text);
    let flags = unclear.iter().map(|it| given(it.meaning, it)).join(" ");
    let condition = match unclear {
        [one] if one.text.is_empty() => {
            format!("a failure without an error means that {}", one.meaning.in_words())
        }
        [one] => format!("this response means that {}", one.meaning.in_words()),
        _ => "these responses have these meanings".to_owned(),
    };
    let confirming = unclear
        .iter()
        .filter_map(|it| Some(given(it.checked_as?, it)))
        .join(" ");
    match confirming.is_empty() {
        true => format!("{flags}; use that if {condition}, or else remove it from the file"),
        false => {
            format!("{flags}; use that if {condition}, or {confirming} if it says nothing about the key")
        }
    }
}
