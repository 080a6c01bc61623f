//! Phrases that all explanations share.

use super::facts::{Fact, Facts};
use super::words::Words;
use super::{Story, phrase};
use crate::history::{History, OpId, Operation, Value};
use crate::model::{Domain, Invocation};
use crate::sort::ColdSort;
use crate::verdict::Anomaly;

/// An explanation, and the operations that it involves besides the counterexample.
pub(crate) struct Explanation {
    pub(crate) sentence: String,
    pub(crate) anomaly: Anomaly,
    pub(crate) concerned: Vec<OpId>,
}

impl Explanation {
    pub(super) fn new(anomaly: Anomaly, sentence: String) -> Explanation {
        Explanation {
            sentence,
            anomaly,
            concerned: Vec::new(),
        }
    }

    pub(super) fn concerning(self, concerned: Vec<OpId>) -> Explanation {
        Explanation { concerned, ..self }
    }
}

pub(super) struct Explainer<'a> {
    pub(super) core: Vec<Fact<'a>>,
    /// All operations on the key, in the whole history.
    pub(super) facts: Facts<'a>,
    pub(super) init: Value,
    /// The operations of the cycle, if there is one.
    pub(super) cycle: Vec<OpId>,
    pub(super) stuck: OpId,
    pub(super) words: Words,
    /// Whether anything is appended.
    pub(super) appends: bool,
}

impl<'a> Explainer<'a> {
    pub(super) fn new<D: Domain>(history: &'a History, domain: &D, story: &Story<'_>) -> Explainer<'a> {
        let mut core: Vec<Fact<'a>> = story
            .core
            .iter()
            .filter_map(|&op| Fact::of(history, domain, op))
            .collect();
        core.cold_sort_by_key(Fact::start);
        Explainer {
            core,
            facts: Facts::of(history, domain, story.moments),
            init: domain.init_value(),
            cycle: story.cycle.iter().map(|edge| edge.from).collect(),
            stuck: story.stuck,
            words: Words::of(history),
            appends: history.knows("append"),
        }
    }

    /// Explains that the value was not lost, so the response was stale.
    pub(super) fn shown(&self, what: &str, later: &Fact<'_>) -> String {
        format!(
            "; {what} was not lost, since {}: the response was stale",
            self.did(later)
        )
    }

    /// Explains that the value was lost.
    pub(super) fn gone(&self, what: &str, looked: usize, last: &Fact<'_>) -> String {
        format!("; {what} is lost: {}", self.agree(looked, last))
    }

    pub(super) fn agree(&self, looked: usize, last: &Fact<'_>) -> String {
        match looked {
            1 => format!("{} as well", self.did(last)),
            _ => format!("{looked} other responses agree; in the last, {}", self.did(last)),
        }
    }

    /// Explains that two nodes have diverged permanently.
    pub(super) fn apart(&self, one: &Fact<'_>, other: &Fact<'_>) -> String {
        format!(
            "; after the last write, {}, but {}: the nodes hold different values",
            self.did(one),
            self.did(other)
        )
    }

    pub(super) fn init(&self) -> &Value {
        &self.init
    }

    /// `from 12.100 s to 12.200 s`.
    pub(super) fn when(&self, operation: Operation<'_>) -> String {
        self.words.when(operation)
    }

    /// `process 3 from 12.100 s to 12.200 s`.
    pub(super) fn who(&self, fact: &Fact<'_>) -> String {
        format!(
            "process {} {}",
            fact.operation.process(),
            self.words.when(fact.operation)
        )
    }

    /// `process 3 read k=4 through n2 from 12.310 s to 12.350 s`.
    pub(super) fn did(&self, fact: &Fact<'_>) -> String {
        did(&fact.call, fact.operation, &self.words)
    }
}

/// `process 3 read k=4 through n2 from 12.310 s to 12.350 s`.
pub(super) fn did(call: &Invocation, operation: Operation<'_>, words: &Words) -> String {
    let key = operation.key();
    let node = operation
        .node()
        .map(|node| format!(" via {node}"))
        .unwrap_or_default();
    let what = phrase(call, key.as_ref());
    format!(
        "process {} {what}{}{node} {}",
        operation.process(),
        words.revision(call),
        words.when(operation)
    )
}

/// An appended piece without its trailing comma, which would read as punctuation in an explanation.
pub(super) fn named(piece: &str) -> &str {
    piece
        .strip_suffix(',')
        .filter(|rest| !rest.is_empty())
        .unwrap_or(piece)
}
