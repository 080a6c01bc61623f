//! The fields of an imported history that the checker does not use.

use std::collections::BTreeSet;

use super::names::is_process;
use crate::history::{History, Labels, MOST_FIELDS, Outcome, Split, is_cas, writes};

/// The ways to split a history by its ignored fields. A field that names the process is not one of them, and neither are
/// the marks that models look for.
pub fn splits(history: &History) -> Vec<Split> {
    Split::all(history, |path| {
        !is_process(path) && !matches!(path, "final?" | "seek-to-beginning?" | "rebalance-log")
    })
}

/// The paths of ignored fields, such as `Input.Options.TTL`.
#[derive(Debug, Default)]
pub(super) struct Ignored(BTreeSet<String>);

impl Ignored {
    pub(super) fn add(&mut self, labels: &Labels) {
        for (path, _) in labels.iter() {
            if self.0.len() < MOST_FIELDS && !self.0.contains(path) {
                self.0.insert(path.to_owned());
            }
        }
    }

    /// Collects the unrecognized fields of writes, deletes and cas operations. Skips the completion event of a cas,
    /// because its fields are interpreted as replies, such as `swapped=false`.
    pub(super) fn of_events(history: &History) -> Ignored {
        let mut ignored = Ignored::default();
        for operation in history.operations() {
            let is_write = writes(operation.f()) || matches!(operation.f(), "delete" | "del");
            let invocation = (is_write || is_cas(operation.f())).then(|| operation.invoked_index());
            let is_acknowledged = is_write && operation.outcome() == Outcome::Ok;
            let completion = operation.completed_index().filter(|_| is_acknowledged);
            let events = [invocation, completion].into_iter();
            let fields = events.filter_map(|index| history.other.get(&index?)).flatten();
            let mut labels = Labels::default();
            for (name, value) in fields.filter(|(name, _)| !is_process(name)) {
                labels.add(name, value);
            }
            ignored.add(&labels);
        }
        ignored
    }

    pub(super) fn note(self) -> Option<String> {
        let names = Vec::from_iter(self.0).join(", ");
        (!names.is_empty()).then(|| format!("these fields are ignored: {names}"))
    }
}
