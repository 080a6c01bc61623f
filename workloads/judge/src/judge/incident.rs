//! A finding that does not come from the checker, with the facts that a report shows of it.

use std::collections::BTreeSet;

use checker::history::{History, Nanos, Operation, Outcome};
use ordeal_model::{IncidentKind, Signature};

use crate::Finding;
use crate::analysis::operations::mutates;
use crate::results::AnomalyRecord;

/// A finding, with the details that the report shows.
#[derive(Debug, Clone)]
pub struct Incident {
    pub finding: AnomalyRecord,
    /// A few words that name it.
    pub headline: String,
    /// What was observed, in time order.
    pub facts: Vec<(Nanos, String)>,
    /// The nodes that have stopped working, if it is known which.
    pub stuck: BTreeSet<String>,
    /// Its signature, if that says more than its kind and its sentence.
    pub signature: Option<Signature>,
    /// The signature and messages that are matched against known bugs. Set for a crash, a failed assertion or a failure
    /// to recover.
    pub(super) identity: Option<Finding>,
}

impl Incident {
    pub(super) fn new(
        kind: IncidentKind,
        headline: String,
        sentence: String,
        facts: Vec<(Nanos, String)>,
    ) -> Self {
        Self::named(kind.name().to_owned(), headline, sentence, facts)
    }

    pub(super) fn named(
        kind: String,
        headline: String,
        sentence: String,
        facts: Vec<(Nanos, String)>,
    ) -> Self {
        Self {
            finding: AnomalyRecord { kind, sentence },
            headline,
            facts,
            stuck: BTreeSet::new(),
            signature: None,
            identity: None,
        }
    }

    /// Converts the incident to a finding that can be matched against known bugs.
    pub fn occurrence(&self) -> Finding {
        let signature = || (self.signature.clone()).unwrap_or_else(|| Signature::new(&self.finding.kind));
        self.identity.clone().unwrap_or_else(|| Finding::new(signature()))
    }

    pub(super) fn with_stuck<'a>(mut self, nodes: impl IntoIterator<Item = &'a str>) -> Self {
        self.stuck.extend(nodes.into_iter().map(str::to_owned));
        self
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
