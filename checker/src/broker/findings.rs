//! The results of a broker's check, and how findings become a verdict.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::explain::{Words, own_terms, reported};
use crate::history::{History, OpId, Value};
use crate::verdict::{Analysis, Anomaly, BrokerAnomaly, Limit, ModelName, Verdict, Witness};

/// The number of cases that are described for each anomaly.
const DESCRIBED: usize = 8;

/// The result of checking a queue or a log.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct BrokerAnalysis {
    /// The verdict. Its counterexample is the first case of the first forbidden finding.
    #[serde(flatten)]
    pub analysis: Analysis,
    /// The promise that a queue was checked against.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub promise: Option<String>,
    /// The numbers of messages that were `attempted`, `confirmed` by the broker and `delivered`, and of those that
    /// were `recovered`: delivered after an indeterminate publish.
    pub messages: BTreeMap<&'static str, usize>,
    /// Every anomaly that occurred, whether or not it is forbidden.
    pub findings: Vec<Finding>,
    /// [`Analysis::notes`], for the JSON output.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) notes: Vec<String>,
}

/// The cases of one anomaly.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Finding {
    /// The anomaly.
    pub anomaly: BrokerAnomaly,
    /// Whether it makes the history invalid.
    pub forbidden: bool,
    /// The number of cases.
    pub count: usize,
    /// The first cases, one sentence each.
    pub cases: Vec<String>,
}

/// One case of an anomaly, in words.
pub(super) struct Described {
    pub(super) sentence: String,
    pub(super) key: Option<Value>,
    pub(super) operations: Vec<OpId>,
}

/// Collects the findings of a check.
pub(super) struct Findings<'h> {
    history: &'h History,
    found: BTreeMap<BrokerAnomaly, (Finding, Described)>,
    /// The first recorded reason why the history is inconclusive.
    doubt: Option<String>,
    notes: Vec<String>,
}

/// Names operations in sentences.
#[derive(Clone, Copy)]
pub(super) struct Names<'h> {
    history: &'h History,
    words: Words,
}

impl<'h> Names<'h> {
    pub(super) fn of(history: &'h History) -> Names<'h> {
        let words = Words::of(history);
        Names { history, words }
    }

    /// `the publish by process 3 via n1 from 1.200 s to 1.210 s`.
    pub(super) fn the(self, op: OpId) -> String {
        let operation = self.history.operation(op);
        let node = operation
            .node()
            .map(|node| format!(" via {node}"))
            .unwrap_or_default();
        let (f, process) = (operation.f(), operation.process());
        format!(
            "the {f} by process {process}{node} {}",
            self.words.when(operation)
        )
    }
}

impl<'h> Findings<'h> {
    pub(super) fn new(history: &'h History) -> Findings<'h> {
        Findings {
            history,
            found: BTreeMap::new(),
            doubt: None,
            notes: Vec::new(),
        }
    }

    /// Records all cases of an anomaly, of which only the first are described.
    pub(super) fn add<C>(
        &mut self,
        anomaly: BrokerAnomaly,
        forbidden: bool,
        cases: &[C],
        describe: impl Fn(&C) -> Described,
    ) {
        let Some(first) = cases.first() else { return };
        let finding = Finding {
            anomaly,
            forbidden,
            count: cases.len(),
            cases: cases
                .iter()
                .take(DESCRIBED)
                .map(|case| describe(case).sentence)
                .collect(),
        };
        self.found.insert(anomaly, (finding, describe(first)));
    }

    /// Records a reason why the history is inconclusive. The verdict is then unknown, unless a forbidden anomaly
    /// makes it invalid.
    pub(super) fn doubt(&mut self, why: Option<String>) {
        self.doubt = self.doubt.take().or(why);
    }

    /// Records a limit of the check, which is reported with a valid verdict.
    pub(super) fn note(&mut self, limit: String) {
        self.notes.push(limit);
    }

    /// Builds the result. `messages` has the numbers of messages attempted, confirmed, delivered and recovered.
    pub(super) fn finish(self, model: ModelName, keys: usize, messages: [usize; 4]) -> BrokerAnalysis {
        let worst = self.found.values().find(|(finding, _)| finding.forbidden);
        let verdict = match (worst, self.doubt) {
            (Some((finding, case)), _) => {
                let sentence = match finding.count {
                    1 => case.sentence.clone(),
                    count => format!("{} ({count} cases in all)", case.sentence),
                };
                let (anomaly, key) = (Anomaly::Broker(finding.anomaly), case.key.clone());
                let found = reported(self.history, anomaly, sentence, key, &case.operations, own_terms);
                Verdict::Illegal(Box::new(found))
            }
            (None, Some(why)) => Verdict::Unknown(Limit::NoEvidence { why }),
            (None, None) => Verdict::Linearizable(Witness::default()),
        };
        let names = ["attempted", "confirmed", "delivered", "recovered"];
        let is_valid = matches!(verdict, Verdict::Linearizable(_));
        let notes = if is_valid { self.notes } else { Vec::new() };
        BrokerAnalysis {
            notes: notes.clone(),
            analysis: Analysis {
                subhistories: keys,
                notes,
                ..Analysis::of_invariants(self.history, model, verdict)
            },
            promise: None,
            messages: names.into_iter().zip(messages).collect(),
            findings: self.found.into_values().map(|(finding, _)| finding).collect(),
        }
    }
}
