//! What "valid" says of a store: as much as was asked of it, and no more.

use checker::{Analysis, Asked};

use super::scale::count;

/// What the store was found to be: `linearizable`, or what else was asked.
pub(crate) fn promise(analysis: &Analysis) -> String {
    match (analysis.question, &*analysis.model) {
        (Asked::Transactions, "bank") => "all accounts add up".to_owned(),
        (Asked::Transactions, "long-fork") => "no long fork".to_owned(),
        (Asked::Transactions, "watch") => "watched without a gap".to_owned(),
        (Asked::Transactions, "monotonic") => "monotonic".to_owned(),
        (Asked::Transactions, _) => {
            let models = analysis.consistency_models.iter();
            let names: Vec<String> = models.map(|model| model.as_str().replace('-', " ")).collect();
            names.join(" and ")
        }
        (Asked::Sequential, _) => "sequentially consistent".to_owned(),
        (Asked::SetFull, _) => "durable".to_owned(),
        _ => "linearizable".to_owned(),
    }
}

/// A promise that was kept, in a sentence that says what would not have shown.
pub(super) fn kept(analysis: &Analysis) -> String {
    let operations = count(analysis.operations as u64);
    let what = match (analysis.question, &*analysis.model) {
        (Asked::Transactions, "bank") => format!(
            "{operations} transactions, and every read of all accounts showed the same total, and in each account what \
             the transfers can have left there."
        ),
        (Asked::Transactions, "long-fork") => format!(
            "{operations} transactions, and all reads can agree on one order of the writes. A write that was lost for \
             everybody would not show."
        ),
        (Asked::Transactions, "watch") => format!(
            "{operations} operations. Whoever watched was told of every change, once and in order, and no read was stale."
        ),
        (Asked::Transactions, "monotonic") => {
            format!(
                "{operations} operations. No number was made twice, and none that was read ever went back."
            )
        }
        (Asked::Transactions, _) => {
            format!("{operations} transactions, and nothing among them that this rules out.")
        }
        (Asked::Sequential, _) => format!(
            "{operations} operations fit one order that keeps each client's own. Stale reads would not show, nor a lost \
             write that no later operation depends on."
        ),
        (Asked::SetFull, _) => format!(
            "{operations} operations, and every acknowledged write was read at the end. Reads during the load were not \
             checked."
        ),
        _ => format!(
            "{operations} operations{}, and for each one a moment between its invocation and its answer at which it took \
             effect, such that every answer is right.",
            match analysis.subhistories {
                0 | 1 => String::new(),
                keys => format!(" on {} keys", count(keys as u64)),
            },
        ),
    };
    format!("{}: {what}", capital(&promise(analysis)))
}

/// As the beginning of a sentence.
pub(crate) fn capital(words: &str) -> String {
    let mut letters = words.chars();
    let first = letters.next().map(|first| first.to_uppercase().to_string());
    first.unwrap_or_default() + letters.as_str()
}
