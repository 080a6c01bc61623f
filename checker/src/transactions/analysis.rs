//! The result of checking transactions.

use std::time::Duration;

use serde::Serialize;

use super::budget::WorkBudget;
use super::finding::{Finding, Findings};
use super::order::TransactionOrder;
use crate::history::{History, OpId, Outcome, Value};
use crate::sort::ColdSort;
use crate::verdict::CycleEdge;
use crate::verdict::{
    AnomalyKind, Asked, ConsistencyModel, CoreOperation, TransactionOptions, Validity, Visibility, boundary,
    partial_check, seconds,
};

/// The full result of checking a transactional history.
#[derive(Clone, Debug, Serialize)]
pub struct TransactionAnalysis {
    /// Whether the history satisfies the requested consistency models.
    pub valid: Validity,
    /// The property that was checked: always [`Asked::Transactions`].
    pub question: Asked,
    /// An explanation of the worst forbidden anomaly.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sentence: Option<String>,
    /// The kind of history: `list-append`, `rw-register`, `long-fork`, `bank`, `watch` or `monotonic`.
    pub model: &'static str,
    /// The requested consistency models.
    pub consistency_models: Vec<ConsistencyModel>,
    /// The anomalies that were forbidden by name, besides those of the consistency models.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub forbidden_anomalies: Vec<AnomalyKind>,
    /// How many operations the history has.
    pub operations: usize,
    /// The kinds of anomalies found, forbidden or not.
    pub anomaly_types: Vec<AnomalyKind>,
    /// The anomalies with their cases, forbidden ones first.
    pub anomalies: Vec<Anomalies>,
    /// The weakest consistency models that the history certainly does not satisfy.
    pub not: Vec<ConsistencyModel>,
    /// Stronger ones, which it therefore does not satisfy either.
    pub also_not: Vec<ConsistencyModel>,
    /// An order of the transactions that proves a valid verdict. Without one, the verdict means only that no
    /// forbidden anomaly was found: the models may allow histories that have no order, or the search for one
    /// was abandoned.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub witness: Option<TransactionOrder>,
    /// Without a witness, the proof of read atomic, causal or prefix consistency.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) commit_order: Option<Vec<OpId>>,
    /// Why the verdict is unknown, if it is.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unknown: Option<String>,
    /// Whether the verdict is unknown because a search was abandoned.
    #[serde(skip)]
    pub(super) gave_up: bool,
    /// Notes on the assumptions and limits of the check.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
    /// Duration of the check.
    #[serde(rename = "seconds", serialize_with = "seconds")]
    pub elapsed: Duration,
}

/// All cases of one kind.
#[derive(Clone, Debug, Serialize)]
pub struct Anomalies {
    /// The kind, by Elle's name.
    pub kind: AnomalyKind,
    /// A one-line description of the kind.
    pub meaning: &'static str,
    /// Whether the requested models or anomaly names forbid it.
    pub forbidden: bool,
    /// Number of cases. For cycles, the number of strongly connected components that contain one.
    pub count: usize,
    /// Example cases, the shortest cycles first.
    pub cases: Vec<Case>,
}

/// One occurrence of an anomaly, with its explanation.
#[derive(Clone, Debug, Serialize)]
pub struct Case {
    /// A human-readable explanation. Transactions are written as `T` followed by their operation number.
    pub sentence: String,
    /// The key involved, if there is a single one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<Value>,
    /// The edges, if the case is a cycle. Each transaction precedes the next, and the last precedes the
    /// first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub cycle: Vec<CycleEdge>,
    /// The transactions that the explanation names.
    pub transactions: Vec<CoreOperation>,
}

pub(super) const NOTHING_SUCCEEDED: &str =
    "no operation succeeded, so the history shows nothing; check that the clients reach the system";

/// The parts of a result other than its findings.
pub(super) struct Frame<'a> {
    pub(super) history: &'a History,
    pub(super) model: &'static str,
    pub(super) options: &'a TransactionOptions,
    /// Kinds whose search was abandoned, so that they may be present although none was found.
    pub(super) given_up: Vec<AnomalyKind>,
    /// Why the history is inconclusive even if no anomaly was found.
    pub(super) doubt: Option<String>,
    /// A description of the time or memory limit that stopped the check.
    pub(super) exhausted: Option<String>,
    pub(super) witness: Option<TransactionOrder>,
    pub(super) notes: Vec<String>,
    pub(super) elapsed: Duration,
}

impl<'a> Frame<'a> {
    /// Creates the frame of a check that uses no dependency graph.
    pub(super) fn without_graph(
        history: &'a History,
        model: &'static str,
        options: &'a TransactionOptions,
        budget: &WorkBudget,
    ) -> Frame<'a> {
        Frame {
            history,
            model,
            options,
            given_up: Vec::new(),
            doubt: None,
            exhausted: options.ran_out(history, budget),
            witness: None,
            notes: Vec::new(),
            elapsed: budget.elapsed(),
        }
    }
}

impl TransactionAnalysis {
    /// Derives the verdict from the findings.
    pub(super) fn new(
        frame: Frame<'_>,
        findings: Findings,
        describe: impl Fn(OpId) -> String,
    ) -> TransactionAnalysis {
        let kinds = findings.kinds();
        let visibility = Visibility::required_by(frame.model, &frame.options.consistency_models);
        let breaks_rule = |kind| kind == Visibility::KIND && visibility.is_some();
        let forbidden = |kind| breaks_rule(kind) || frame.options.forbids(kind);
        let broken = findings.broken;
        let (not, also_not) = boundary(&kinds, broken);
        let mut anomalies: Vec<Anomalies> = findings
            .into_kinds()
            .map(|(kind, cases)| Anomalies {
                kind,
                meaning: broken
                    .filter(|_| breaks_rule(kind))
                    .map_or(kind.meaning(), |rule| rule.violation().1),
                forbidden: forbidden(kind),
                count: cases.count,
                cases: cases
                    .examples
                    .into_iter()
                    .map(|finding| Case::new(frame.history, finding, &describe))
                    .collect(),
            })
            .collect();
        anomalies.cold_sort_by_key(|found| !found.forbidden);
        let bad = anomalies.first().filter(|found| found.forbidden);
        let sentence = bad.map(|found| format!("{}: {}", found.kind, found.cases[0].sentence));
        let unknown = frame
            .given_up
            .iter()
            .find(|&&kind| bad.is_none() && forbidden(kind))
            .map(|kind| {
                format!("the search for {kind} was abandoned: it reached the search limit or --time-limit")
            })
            .or(frame.exhausted.filter(|_| bad.is_none()));
        let gave_up = unknown.is_some();
        let succeeded = frame
            .history
            .operations()
            .any(|operation| operation.outcome() == Outcome::Ok);
        let doubt = frame.doubt.or((!succeeded).then(|| NOTHING_SUCCEEDED.to_owned()));
        let unknown = unknown.or(doubt.filter(|_| bad.is_none()));
        let valid = match (bad, &unknown) {
            (Some(_), _) => Validity::False,
            (None, Some(_)) => Validity::Unknown,
            (None, None) => Validity::True,
        };
        let mut analysis = TransactionAnalysis {
            valid,
            question: Asked::Transactions,
            sentence,
            model: frame.model,
            consistency_models: frame.options.consistency_models.clone(),
            forbidden_anomalies: frame.options.anomalies.clone(),
            operations: frame.history.len(),
            anomaly_types: kinds,
            anomalies,
            not,
            also_not,
            witness: frame.witness.filter(|_| valid == Validity::True),
            commit_order: None,
            unknown,
            gave_up,
            notes: frame.notes,
            elapsed: frame.elapsed,
        };
        analysis.notes.extend(analysis.partial_note());
        analysis
    }

    /// The note for a valid verdict under a consistency model that is only partly checked.
    pub fn partial_note(&self) -> Option<String> {
        partial_check(self.model, &self.consistency_models, self.witness.is_some())
            .filter(|_| self.valid == Validity::True)
    }
}

impl Case {
    fn new(history: &History, finding: Finding, describe: &impl Fn(OpId) -> String) -> Case {
        let transactions = finding
            .transactions
            .iter()
            .map(|&id| CoreOperation::of(history.operation(id), false, describe(id)));
        Case {
            sentence: finding.sentence,
            key: finding.key,
            cycle: finding.cycle,
            transactions: transactions.collect(),
        }
    }
}
