//! Items for Ordeal's own programs. They may change in any release.

pub use crate::broker::log::RETENTION;
use crate::broker::{self, BrokerAnalysis};
pub use crate::convergence::{Convergence, check_convergence};
pub use crate::history::abridge::abridged;
pub use crate::history::merge::{Outline, merge};
pub use crate::history::replies::{Meaning, unclear_replies, with_replies};
pub use crate::history::retype::with_numbers;
use crate::history::{Form, History};
pub use crate::model::eventual::Eventual;
pub use crate::model::scan::{DELETE_RESULTS, SCANS, is_continuation};
pub use crate::model::shapes::refuse_other_shapes;
pub use crate::proof::{verify_eventual, verify_under};
pub use crate::read::{ReadMode, open_in_mode};
use crate::transactions::TransactionAnalysis;
pub use crate::transactions::visibility::check_visibility;
pub use crate::verdict::Visibility;
use crate::verdict::{Analysis, CheckOptions, Validity, Verdict, partial_check};

/// Sets a field of a history's header.
pub fn declare(history: &mut History, field: &str, value: serde_json::Value) {
    history.header.other.insert(field.to_owned(), value);
}

/// The format whose conventions a history follows. For merged files, that is the format of the files.
pub fn dialect(history: &History) -> Form {
    history.dialect()
}

/// If the history does not record which operations belong to the same session, returns the reason.
pub fn lacks_sessions(history: &History) -> Option<&str> {
    history.lacks_sessions.as_deref()
}

/// What a broker's valid verdict does not show.
pub fn broker_notes(result: &BrokerAnalysis) -> &[String] {
    &result.notes
}

/// The note for a valid verdict under a consistency model that is only partly checked.
pub fn consistency_note(analysis: &Analysis) -> Option<String> {
    let Verdict::Linearizable(witness) = &analysis.verdict else {
        return None;
    };
    partial_check(
        &analysis.model,
        &analysis.consistency_models,
        !witness.orders.is_empty(),
    )
}

/// Like [`consistency_note`], for the full results of transactions.
pub fn transactions_note(analysis: &TransactionAnalysis) -> Option<String> {
    partial_check(
        analysis.model,
        &analysis.consistency_models,
        analysis.witness.is_some(),
    )
    .filter(|_| analysis.valid == Validity::True)
}

/// What a run's valid verdict does not show. An [`Analysis`] has no notes, so the history may be checked again.
pub fn notes(history: &History, analysis: &Analysis) -> Vec<String> {
    let recorded = history.header.other.get("consistency");
    if let Some(Ok(promise)) = recorded.and_then(|name| Eventual::named(name.as_str()?)) {
        let checked = check_convergence(history, &CheckOptions::default(), promise);
        return Vec::from_iter(checked.ok().and_then(|it| it.note));
    }
    match broker::check(history, &CheckOptions::default()) {
        Ok(result) => result.notes,
        Err(_) => Vec::from_iter(consistency_note(analysis)),
    }
}
