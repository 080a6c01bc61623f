//! Recognises the errors of an outage. A plain write does not depend on what its key holds, so an error that it gets
//! cannot report a missing key or a mismatch.

use itertools::Itertools;
use rustc_hash::FxHashSet;

use super::replies::{failure_replies, is_plain_write};
use super::{History, ImportRules, Operation, Outcome};

/// The errors that the plain writes of a history got.
#[derive(Debug, Default)]
pub struct Outages(FxHashSet<String>);

impl Outages {
    /// Collects them. Releases before 0.8 did not, so there are none under their rules.
    pub fn of(history: &History) -> Outages {
        let mut outages = Outages::default();
        if history.rules < ImportRules::Current {
            return outages;
        }
        // A delete may be told that its key is missing.
        let is_blind = |f: &str| is_plain_write(f) && !matches!(f, "delete" | "del");
        let failed = history.operations().filter(|it| it.outcome() != Outcome::Ok);
        for write in failed.filter(|it| is_blind(it.f())) {
            for reply in failure_replies(write) {
                // Go leaves these fields false in every write.
                if !matches!(&*reply, "found=false" | "exists=false") {
                    outages.0.insert(pattern(write, &reply));
                }
            }
        }
        outages
    }

    /// Whether a plain write failed with the same reply as this operation.
    pub fn explain(&self, operation: Operation<'_>, reply: &str) -> bool {
        !self.0.is_empty()
            && operation.outcome() != Outcome::Ok
            && self.0.contains(&pattern(operation, reply))
    }

    /// Whether the error of a plain write contains `text`.
    pub(super) fn mention(&self, text: &str) -> bool {
        let text = words(text).join(" ");
        self.0.iter().any(|error| error.contains(&text))
    }
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|it: char| !it.is_alphanumeric() && !".-_".contains(it));
    words.filter(|word| !word.is_empty())
}

/// A reply without what differs from one request to the next: the function, the key, addresses, ids and the names of
/// nodes. Other numbers stay, since they may be codes.
pub(super) fn pattern(operation: Operation<'_>, reply: &str) -> String {
    let key = operation.key().map(|key| key.key_text());
    let mut follows_address = false;
    let mut kept = Vec::new();
    for word in words(reply) {
        let numbers = word.split(|it: char| !it.is_ascii_digit());
        let numbers = Vec::from_iter(numbers.filter(|digits| !digits.is_empty()));
        let is_name = matches!(numbers[..], [digits] if digits.len() < 3 && digits != word);
        let is_port = follows_address && numbers == [word];
        follows_address = is_name || numbers.len() > 1;
        let is_request = word.eq_ignore_ascii_case(operation.f()) || key.as_deref() == Some(word);
        if !(follows_address || is_port || is_request) {
            kept.push(word);
        }
    }
    kept.join(" ")
}
