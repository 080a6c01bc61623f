//! Names the fields of an imported history that the checker does not use, since they may change what an operation
//! means.

use std::collections::BTreeSet;

use serde_json::Value as Json;

use super::names::{is_process, letters};
use crate::history::{History, Outcome, writes};

/// The maximum number of field paths that are collected for the warning.
const MOST_NAMED: usize = 100;

const NOTE: &str = "these fields are ignored: ";
/// The names of fields that may be a part of the key, or that make a write conditional or temporary.
const ARGUMENTS: &str = "path table bucket namespace collection database db tenant object resource keyname keyid row column \
                         nx xx ifabsent ifexists ifnotexists ifmatch ifnonematch condition ttl expire expiry";

/// An ignored field of `history` that may change what its operations mean.
pub fn ignored_argument(history: &History) -> Option<&str> {
    let paths = history
        .notes
        .iter()
        .filter_map(|note| Some(note.split_once(NOTE)?.1));
    paths.flat_map(|it| it.split(", ")).find(|path| {
        let name = letters(path.rsplit('.').next().unwrap_or(path));
        ARGUMENTS.split_whitespace().any(|it| it == name)
    })
}

/// The paths of ignored fields, such as `Input.Options.TTL`.
#[derive(Debug, Default)]
pub(super) struct Ignored(BTreeSet<String>);

impl Ignored {
    /// Adds the field at `path`, or the fields inside it if it has any.
    pub(super) fn add(&mut self, path: &str, value: &Json) {
        match value {
            _ if self.0.len() == MOST_NAMED || path.is_empty() => {}
            Json::Object(fields) if !fields.is_empty() => {
                for (name, value) in fields {
                    self.add(&format!("{path:.200}.{name}"), value);
                }
            }
            Json::Array(items) if !items.is_empty() => items.iter().for_each(|item| self.add(path, item)),
            _ => drop(self.0.insert(format!("{path:.200}"))),
        }
    }

    /// Collects the unrecognized fields of writes, deletes and cas operations. Skips the completion event of a cas,
    /// because its fields are interpreted as replies, such as `swapped=false`.
    pub(super) fn of_events(history: &History) -> Ignored {
        let mut ignored = Ignored::default();
        for operation in history.operations() {
            let is_write = writes(operation.f()) || matches!(operation.f(), "delete" | "del");
            let is_cas = matches!(operation.f(), "cas" | "compare-and-set");
            let invocation = (is_write || is_cas).then(|| operation.invoked_index());
            let is_acknowledged = is_write && operation.outcome() == Outcome::Ok;
            let completion = operation.completed_index().filter(|_| is_acknowledged);
            let events = [invocation, completion].into_iter();
            let fields = events.filter_map(|index| history.other.get(&index?)).flatten();
            for (name, value) in fields.filter(|(name, _)| !is_process(name)) {
                ignored.add(name, value);
            }
        }
        ignored
    }

    pub(super) fn note(self) -> Option<String> {
        let names = Vec::from_iter(self.0).join(", ");
        (!names.is_empty()).then(|| format!("{NOTE}{names}"))
    }
}
