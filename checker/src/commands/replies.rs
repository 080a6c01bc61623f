//! Command-line arguments that say what the responses in an imported history mean.

use checker::history::{Form, History, Meaning, Operation, Outcome, Value, unclear_replies, with_replies};
use checker::{CasFail, CheckOptions, ModelName, Validity, model_of};
use clap::Args;

use super::{about, inform};

/// How many different responses are tried with another meaning.
const MOST_TRIED: usize = 6;

/// Options for the responses to reads and cas operations on registers.
#[derive(Debug, Args)]
pub(crate) struct Replies {
    /// A read or cas whose error contains TEXT, such as 'not found', found that its key does not exist. '' stands for
    /// a failure without an error. May be repeated.
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    missing_key_error: Vec<String>,
    /// A cas whose error contains TEXT found another value. TEXT may also be a field of its completion, as in
    /// success=false, or '' for a failure without an error. May be repeated.
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    mismatch_error: Vec<String>,
    /// Do not interpret the responses in imported events that mean a missing key or a mismatch, such as
    /// key-does-not-exist and swapped=false.
    #[arg(long)]
    literal_responses: bool,
}

fn is_match(reply: &str, text: &str) -> bool {
    reply.contains(text) && reply.is_empty() == text.is_empty()
}

fn has_registers(history: &History, options: &CheckOptions) -> bool {
    model_of(history, options).is_ok_and(|model| model.is_register() || model == ModelName::Scan)
}

impl Replies {
    /// Rewrites the operations whose responses have a given or a certain meaning, and prints what it changed.
    pub(crate) fn apply(&self, history: History, options: &CheckOptions) -> Result<History, String> {
        let given = [
            (Meaning::MissingKey, &self.missing_key_error),
            (Meaning::Mismatch, &self.mismatch_error),
        ];
        let is_given = given.iter().any(|(_, texts)| !texts.is_empty());
        let is_automatic = history.header().model.is_none() && !self.literal_responses;
        if !((is_given || is_automatic) && has_registers(&history, options)) {
            let problem = "--missing-key-error and --mismatch-error apply only to registers";
            return if is_given {
                Err(about(&history, problem))
            } else {
                Ok(history)
            };
        }
        // With another initial value, a missing key may stand for that value, or for its loss.
        let starts_empty = (options.init.iter().chain(&history.header().init))
            .next()
            .is_none_or(Value::is_nil);
        let meaning_of = |operation: Operation<'_>, reply: &str| {
            let is_noop = options.cas_fail == Some(CasFail::Noop)
                && operation.outcome() != Outcome::Ok
                && matches!(operation.f(), "cas" | "compare-and-set");
            match given
                .iter()
                .find(|(_, texts)| texts.iter().any(|text| is_match(reply, text)))
            {
                Some((meaning, _)) => Some(*meaning),
                None if is_noop || !is_automatic => None,
                None => {
                    Meaning::certain(operation, reply).filter(|it| starts_empty || *it == Meaning::Mismatch)
                }
            }
        };
        let (history, notes) = with_replies(history, meaning_of).map_err(|error| error.to_string())?;
        let advice = if is_given {
            ""
        } else {
            "; --literal-responses turns this off"
        };
        for note in notes {
            inform(format_args!("warning: {}{advice}", about(&history, note)));
        }
        Ok(history)
    }
}

/// A warning for each response whose other meaning would reverse `verdict`, according to `recheck`.
pub(crate) fn other_meanings(
    history: &History,
    options: &CheckOptions,
    verdict: Validity,
    recheck: impl Fn(&History) -> Option<Validity>,
) -> Vec<String> {
    let (reversed, word) = match verdict {
        _ if history.header().model.is_some() || !has_registers(history, options) => return Vec::new(),
        Validity::Unknown => return Vec::new(),
        Validity::True => (Validity::False, "invalid"),
        Validity::False => (Validity::True, "valid"),
    };
    let mut unclear = unclear_replies(history, verdict == Validity::False);
    // In the other formats, --cas-fail decides about a failure without an error.
    unclear.retain(|(_, text)| !text.is_empty() || history.dialect() == Form::Ordeal);
    let warning = |(meaning, text): (Meaning, String)| {
        let (other, _) = with_replies(history.clone(), |_, reply| {
            is_match(reply, &text).then_some(meaning)
        })
        .ok()?;
        let (flag, what) = match meaning {
            Meaning::MissingKey => ("--missing-key-error", "the key does not exist"),
            Meaning::Mismatch => ("--mismatch-error", "the cas found another value"),
        };
        let response = if text.is_empty() {
            "a failure without an error"
        } else {
            "this response"
        };
        (recheck(&other)? == reversed)
            .then(|| format!("{word} with {flag} '{text}'; use that if {response} means that {what}"))
    };
    unclear.into_iter().take(MOST_TRIED).filter_map(warning).collect()
}
