//! Command-line arguments that say what the responses in an imported history mean.

use checker::history::{History, Meaning, Operation, Outages, Outcome, Value, with_replies};
use checker::{CasFail, CheckOptions, ModelName, model_of};
use clap::Args;

use super::{about, inform};

/// Options for the responses in an imported history.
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
    /// An operation whose error or response contains TEXT, such as ErrWrongLeader, may or may not have taken effect.
    /// May be repeated.
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    indeterminate_error: Vec<String>,
    /// An operation whose error or response contains TEXT, such as applied=false, had no effect. May be repeated.
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    no_effect_error: Vec<String>,
    /// Take each imported operation as it was recorded, apart from the flags above. Responses such as
    /// key-does-not-exist are not interpreted, and unclear ones do not make the verdict unknown. This can
    /// hide a lost key.
    #[arg(long)]
    pub(super) literal_responses: bool,
}

/// The meaning of a reply to an operation, by the first of `meanings` whose text it contains.
pub(super) fn meaning_in(
    meanings: &[(Meaning, String)],
    operation: Operation<'_>,
    reply: &str,
) -> Option<Meaning> {
    let matching = meanings
        .iter()
        .filter(|(_, text)| reply.contains(text) && reply.is_empty() == text.is_empty());
    matching
        .map(|(meaning, _)| *meaning)
        .find(|it| it.applies_to(operation))
}

/// The flag that gives a reply this meaning.
pub(super) fn flag(meaning: Meaning) -> &'static str {
    match meaning {
        Meaning::MissingKey => "--missing-key-error",
        Meaning::Mismatch => "--mismatch-error",
        Meaning::Indeterminate => "--indeterminate-error",
        Meaning::NoEffect => "--no-effect-error",
    }
}

pub(super) fn has_registers(history: &History, options: &CheckOptions) -> bool {
    model_of(history, options).is_ok_and(|model| model.is_register() || model == ModelName::Scan)
}

impl Replies {
    /// Rewrites the operations whose responses have a given or a certain meaning, and prints what it changed.
    pub(crate) fn apply(&self, history: History, options: &CheckOptions) -> Result<History, String> {
        let given = [
            (Meaning::MissingKey, &self.missing_key_error),
            (Meaning::Mismatch, &self.mismatch_error),
            (Meaning::Indeterminate, &self.indeterminate_error),
            (Meaning::NoEffect, &self.no_effect_error),
        ];
        let given = given
            .iter()
            .flat_map(|(meaning, texts)| texts.iter().map(|text| (*meaning, text.clone())));
        let given = Vec::from_iter(given);
        let is_given = !given.is_empty();
        if !(self.missing_key_error.is_empty() && self.mismatch_error.is_empty()
            || has_registers(&history, options))
        {
            return Err(about(
                &history,
                "--missing-key-error and --mismatch-error apply only to registers",
            ));
        }
        let is_automatic =
            history.header().model.is_none() && !self.literal_responses && has_registers(&history, options);
        if !(is_given || is_automatic) {
            return Ok(history);
        }
        // With another initial value, a missing key may stand for that value, or for its loss.
        let starts_empty = (options.init.iter().chain(&history.header().init))
            .next()
            .is_none_or(Value::is_nil);
        let outages = Outages::of(&history);
        let meaning_of = |operation: Operation<'_>, reply: &str| {
            let is_noop = options.cas_fail == Some(CasFail::Noop)
                && operation.outcome() != Outcome::Ok
                && matches!(operation.f(), "cas" | "compare-and-set");
            let certain =
                || Meaning::certain(operation, reply).filter(|it| starts_empty || *it == Meaning::Mismatch);
            let applies = || is_automatic && !is_noop && !outages.explain(operation, reply);
            meaning_in(&given, operation, reply).or_else(|| certain().filter(|_| applies()))
        };
        let (history, notes) =
            with_replies(history, is_given, meaning_of).map_err(|error| error.to_string())?;
        for note in notes {
            inform(format_args!("warning: {}", about(&history, note)));
        }
        Ok(history)
    }
}
