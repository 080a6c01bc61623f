//! A finding that does not come from the checker, with the facts that a report shows of it.

use checker::history::{History, Nanos, Operation, Outcome};

use super::coverage::mutates;
use crate::finding::IncidentKind;
use crate::record::results::Finding;

/// A finding, with the details that the report shows.
pub(crate) struct Incident {
    pub(crate) finding: Finding,
    /// A few words that name it.
    pub(crate) headline: String,
    /// What was observed, in time order.
    pub(crate) facts: Vec<(Nanos, String)>,
}

impl Incident {
    pub(super) fn new(
        kind: IncidentKind,
        headline: String,
        sentence: String,
        facts: Vec<(Nanos, String)>,
    ) -> Self {
        let kind = kind.name().to_owned();
        Self {
            finding: Finding { kind, sentence },
            headline,
            facts,
        }
    }
}

pub(super) fn is_write(operation: Operation<'_>) -> bool {
    mutates(operation)
}

/// The last write that was acknowledged before `until`, as a fact.
pub(super) fn last_write(history: &History, until: Nanos) -> Option<(Nanos, String)> {
    let writes = history
        .operations()
        .filter(|it| it.outcome() == Outcome::Ok && is_write(*it));
    let writes = writes.filter_map(|it| Some((it.completed_at().filter(|at| *at < until)?, it)));
    let (at, write) = writes.max_by_key(|(at, _)| *at)?;
    Some((
        at,
        format!("{} acknowledged a write ({})", node_of(write), write.f()),
    ))
}

pub(super) fn node_of(operation: Operation<'_>) -> &str {
    operation.node().unwrap_or("a node")
}
