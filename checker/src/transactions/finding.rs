//! Collects anomalies, counting all of them and keeping a few examples.

use std::collections::BTreeMap;

use crate::history::{OpId, Value, abridged};
use crate::verdict::CycleEdge;
use crate::verdict::{AnomalyKind, Visibility};

/// One case of one kind of violation.
#[derive(Clone, Debug)]
pub(super) struct Finding {
    pub(super) key: Option<Value>,
    /// A human-readable explanation.
    pub(super) sentence: String,
    /// The transactions that the explanation names.
    pub(super) transactions: Vec<OpId>,
    /// The cycle, if it is one.
    pub(super) cycle: Vec<CycleEdge>,
}

/// All cases by their kind.
#[derive(Debug, Default)]
pub(super) struct Findings {
    kinds: BTreeMap<AnomalyKind, Cases>,
    /// The rule that the cases of [`Visibility::KIND`] break, unless a search for an order found them.
    pub(super) broken: Option<Visibility>,
}

#[derive(Debug, Default)]
pub(super) struct Cases {
    pub(super) count: usize,
    pub(super) examples: Vec<Finding>,
}

/// Maximum number of examples kept for each kind.
pub(super) const MAX_EXAMPLES: usize = 8;
/// Maximum number of transactions named in one explanation.
pub(super) const MOST_NAMED: usize = 8;

/// Formats IDs as `T1, T2 and T5`. A long list is cut off with a count of the rest.
pub(super) fn all_of(ids: impl ExactSizeIterator<Item = OpId>) -> String {
    let count = ids.len();
    let mut names: Vec<String> = ids.take(MOST_NAMED).map(|id| format!("T{id}")).collect();
    let last = match count.saturating_sub(MOST_NAMED) {
        0 => names.pop().unwrap_or_default(),
        more => format!("{more} more"),
    };
    match names.is_empty() {
        true => last,
        false => format!("{} and {last}", names.join(", ")),
    }
}

impl Findings {
    /// Counts a case, and keeps it as an example unless its kind has enough.
    pub(super) fn add(&mut self, kind: AnomalyKind, describe: impl FnOnce() -> Finding) {
        let cases = self.kinds.entry(kind).or_default();
        cases.count += 1;
        if cases.examples.len() < MAX_EXAMPLES {
            cases.examples.push(describe());
        }
    }

    pub(super) fn add_violations(&mut self, rule: Visibility, cases: Cases) {
        self.broken = Some(rule);
        self.kinds.insert(Visibility::KIND, cases);
    }

    /// Counts a case that resembles an earlier one, and keeps no example of it.
    pub(super) fn count(&mut self, kind: AnomalyKind) {
        self.kinds.entry(kind).or_default().count += 1;
    }

    pub(super) fn remove(&mut self, kind: AnomalyKind) {
        self.kinds.remove(&kind);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.kinds.is_empty()
    }

    pub(super) fn kinds(&self) -> Vec<AnomalyKind> {
        self.kinds.keys().copied().collect()
    }

    pub(super) fn into_kinds(self) -> impl Iterator<Item = (AnomalyKind, Cases)> {
        self.kinds.into_iter()
    }
}

impl Finding {
    pub(super) fn new(key: Option<Value>, sentence: String, transactions: Vec<OpId>) -> Finding {
        Finding {
            key,
            sentence: abridged(sentence),
            transactions,
            cycle: Vec::new(),
        }
    }
}
