//! The results to draw, read from `checker check --json` or `results.json`.

use serde::Deserialize;
use thiserror::Error;

use crate::history::{History, OpId, Value};
use crate::verdict::{Analysis, Validity};

/// Why results cannot be drawn with a history.
#[derive(Debug, Error)]
pub enum RenderError {
    /// The results are not the output of a check.
    #[error("{0}; expected the output of `checker check --json` for one history, or a run's results.json")]
    Results(String),
    /// The results refer to operations that the history does not have.
    #[error(
        "the results refer to {told}, but the history has {held} operations: they belong to another history"
    )]
    Another {
        /// A description of what the results refer to.
        told: String,
        /// The number of operations in the history.
        held: usize,
    },
}

/// The results of a check, ready to be drawn with their history. The default has none.
#[derive(Clone, Debug, Default)]
pub struct Found {
    pub(super) valid: Option<Validity>,
    pub(super) model: Option<String>,
    /// The explanation of the violation, or the limit that was reached.
    pub(super) sentence: Option<String>,
    pub(super) anomaly: Option<String>,
    pub(super) key: Option<Value>,
    pub(super) core: Vec<Core>,
    pub(super) cycle: Vec<Edge>,
    pub(super) orders: Vec<Vec<OpId>>,
    /// The index of the event at which the history becomes invalid.
    pub(super) last_index: Option<u64>,
    pub(super) stuck: Vec<String>,
}

/// An operation of a counterexample.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct Core {
    pub(super) id: u32,
    #[serde(default)]
    pub(super) weakened: bool,
    #[serde(default)]
    pub(super) said: String,
}

/// A step of a cycle.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct Edge {
    pub(super) from: u32,
    pub(super) to: u32,
    #[serde(default)]
    pub(super) because: String,
}

impl Found {
    /// The results of an analysis of this history.
    ///
    /// # Errors
    /// [`RenderError::Another`] if it is the analysis of another history.
    pub fn of(analysis: &Analysis, history: &History) -> Result<Found, RenderError> {
        let json = serde_json::to_value(analysis).map_err(|error| RenderError::Results(error.to_string()))?;
        Found::read(json, history)
    }

    /// Parses results: one line of `checker check --json`, or a run's `results.json`.
    ///
    /// # Errors
    /// [`RenderError`] if they are something else, or belong to another history.
    pub fn from_json(text: &str, history: &History) -> Result<Found, RenderError> {
        let mut all = serde_json::Deserializer::from_str(text).into_iter::<serde_json::Value>();
        let first = all
            .next()
            .ok_or_else(|| RenderError::Results("the file is empty".to_owned()))?;
        let first = first.map_err(|error| RenderError::Results(error.to_string()))?;
        if all.next().is_some() {
            return Err(RenderError::Results("more than one result".to_owned()));
        }
        Found::read(first, history)
    }

    fn read(json: serde_json::Value, history: &History) -> Result<Found, RenderError> {
        let wrong = |error: serde_json::Error| RenderError::Results(error.to_string());
        // A run's results nest the check under `analysis`.
        let inner = json.get("analysis").filter(|inner| inner.is_object()).cloned();
        let results: Told = serde_json::from_value(inner.unwrap_or(json)).map_err(wrong)?;
        let valid = match &results.valid {
            serde_json::Value::Bool(true) => Validity::True,
            serde_json::Value::Bool(false) => Validity::False,
            serde_json::Value::String(word) if word == "unknown" => Validity::Unknown,
            other => return Err(RenderError::Results(format!("\"valid\" is {other}"))),
        };
        let mut found = Found {
            valid: Some(valid),
            model: results.model,
            sentence: results.sentence,
            orders: results.witness.map_or_else(Vec::new, |witness| {
                let orders = witness.orders.into_iter();
                orders
                    .map(|order| order.order.into_iter().map(OpId).collect())
                    .collect()
            }),
            ..Found::default()
        };
        let worst = results.anomalies.into_iter().find(|kind| kind.forbidden);
        let worst = worst.and_then(|kind| Some((kind.kind, kind.cases.into_iter().next()?)));
        if let Some(counterexample) = results.counterexample {
            found.take(counterexample);
        } else if let Some((kind, case)) = worst {
            found.anomaly = Some(kind);
            found.key = case.key;
            found.core = case.transactions;
            found.cycle = case.cycle;
        }
        if valid == Validity::Unknown && found.sentence.is_none() {
            found.sentence = results.unknown.map(|limit| match limit {
                serde_json::Value::String(text) => text,
                other => format!("no verdict: {other}"),
            });
        }
        found.belongs_to(history, results.operations, results.streamed)?;
        Ok(found)
    }

    fn take(&mut self, counterexample: Counterexample) {
        self.sentence = Some(counterexample.sentence);
        self.anomaly = counterexample.anomaly;
        self.key = counterexample.key;
        self.core = counterexample.operations;
        self.cycle = counterexample.cycle;
        self.last_index = counterexample.prefix.map(|prefix| prefix.last_index);
        self.stuck = counterexample.stuck;
    }

    /// Checks that the results match the history. A streamed check stops at the first violation, so it may have
    /// counted fewer operations.
    fn belongs_to(
        &self,
        history: &History,
        operations: Option<usize>,
        streamed: bool,
    ) -> Result<(), RenderError> {
        let held = history.len();
        let another = |told: String| Err(RenderError::Another { told, held });
        let fits = |count: usize| count == held || streamed && count < held;
        if let Some(count) = operations.filter(|&count| !fits(count)) {
            return another(format!("{count} operations"));
        }
        let named = self.core.iter().map(|core| core.id);
        let named = named.chain(self.cycle.iter().flat_map(|edge| [edge.from, edge.to]));
        let named = named.chain(self.orders.iter().flatten().map(|op| op.0));
        match named.max().filter(|&most| most as usize >= held) {
            Some(most) => another(format!("operation {most}")),
            None => Ok(()),
        }
    }
}

/// The fields of the results that the page uses.
#[derive(Deserialize)]
struct Told {
    valid: serde_json::Value,
    model: Option<String>,
    sentence: Option<String>,
    operations: Option<usize>,
    #[serde(default)]
    streamed: bool,
    counterexample: Option<Counterexample>,
    witness: Option<Orders>,
    unknown: Option<serde_json::Value>,
    #[serde(default)]
    anomalies: Vec<Kind>,
}

#[derive(Deserialize)]
struct Counterexample {
    sentence: String,
    anomaly: Option<String>,
    key: Option<Value>,
    #[serde(default)]
    operations: Vec<Core>,
    prefix: Option<Prefix>,
    #[serde(default)]
    cycle: Vec<Edge>,
    #[serde(default)]
    stuck: Vec<String>,
}

#[derive(Deserialize)]
struct Prefix {
    last_index: u64,
}

#[derive(Deserialize)]
struct Orders {
    #[serde(default)]
    orders: Vec<Order>,
}

#[derive(Deserialize)]
struct Order {
    #[serde(default)]
    order: Vec<u32>,
}

/// A kind of anomaly of transactions.
#[derive(Deserialize)]
struct Kind {
    kind: String,
    #[serde(default)]
    forbidden: bool,
    #[serde(default)]
    cases: Vec<Case>,
}

#[derive(Deserialize)]
struct Case {
    key: Option<Value>,
    #[serde(default)]
    cycle: Vec<Edge>,
    #[serde(default)]
    transactions: Vec<Core>,
}
