//! Options for checking transactions.

use std::time::Duration;

use super::anomaly::{AnomalyKind, Evidence, Shape};
use super::consistency::ConsistencyModel;
use crate::history::{Form, History, Value};

/// Options for checking a history of transactions.
#[derive(Clone, Debug)]
pub struct TransactionOptions {
    /// The consistency models. Anomalies that they forbid make a history invalid; others are only reported.
    pub consistency_models: Vec<ConsistencyModel>,
    /// Further anomalies to forbid in lists and registers, as with Elle's option of that name.
    pub anomalies: Vec<AnomalyKind>,
    /// Assumptions about registers. Lists need none.
    pub registers: RegisterOptions,
    /// Options for bank histories.
    pub bank: BankOptions,
    /// Stop searching for cycles this long after the start of the check.
    pub time_limit: Option<Duration>,
    /// Give up if the dependencies would take more than this many bytes.
    pub memory_limit: Option<u64>,
}

impl Default for TransactionOptions {
    fn default() -> Self {
        TransactionOptions {
            consistency_models: vec![ConsistencyModel::StrictSerializable],
            anomalies: Vec::new(),
            registers: RegisterOptions::default(),
            bank: BankOptions::default(),
            time_limit: None,
            memory_limit: None,
        }
    }
}

impl TransactionOptions {
    /// Whether such an anomaly is forbidden, by a consistency model or by name.
    pub(crate) fn forbids(&self, kind: AnomalyKind) -> bool {
        self.consistency_models.iter().any(|model| model.forbids(kind))
            || self.anomalies.iter().any(|&named| kind.implies(named))
    }

    /// Whether every history that satisfies `model` is valid under these options.
    pub(crate) fn are_met_by(&self, model: ConsistencyModel) -> bool {
        let models = &self.consistency_models;
        models.iter().all(|&weaker| model.implies(weaker))
            && self.anomalies.iter().all(|&kind| model.forbids(kind))
    }

    /// How to interpret a transaction's reads of its own appends.
    pub(crate) fn own_appends(&self) -> OwnAppends {
        match self.forbids(AnomalyKind::LostUpdate) {
            true => OwnAppends::Placed,
            false => OwnAppends::Pending,
        }
    }

    /// Whether the versions of a register must follow `evidence` (process order or real time). `Some(true)` if the
    /// options assume so, `Some(false)` if any other order would create a forbidden cycle, and `None` if they need
    /// not.
    pub(crate) fn orders_versions(&self, evidence: Evidence) -> Option<bool> {
        let given = match evidence {
            Evidence::Data => return None,
            Evidence::Process => self.registers.sequential_keys,
            Evidence::Realtime => self.registers.linearizable_keys,
        };
        let forbids = |shape| self.forbids(AnomalyKind::Cycle(shape, evidence));
        (given || forbids(Shape::G1c) && forbids(Shape::GSingle)).then_some(given)
    }
}

/// How to interpret a transaction's read of its own uncommitted appends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OwnAppends {
    /// The appends keep the position at which they were read. Placing another transaction's appends before them
    /// would be a lost update.
    Placed,
    /// Their position is not final. Only the elements before them form a version of the list.
    Pending,
}

/// Assumptions about registers.
#[derive(Clone, Debug, Default)]
pub struct RegisterOptions {
    /// The initial value of every key. Default: the header's, else nil.
    pub init: Option<Value>,
    /// How to treat values that no transaction wrote. Default: [`Unwritten::Garbage`] in Ordeal's format, and
    /// [`Unwritten::Outside`] in imported histories, which may be excerpts.
    pub unwritten: Option<Unwritten>,
    /// Assume that each key alone is sequentially consistent: processes see its versions in order.
    pub sequential_keys: bool,
    /// Assume that each key alone is linearizable: its versions are in real-time order.
    pub linearizable_keys: bool,
}

impl RegisterOptions {
    /// The value of every key before the run.
    pub(crate) fn init_of(&self, history: &History) -> Value {
        let configured = self.init.clone().or_else(|| history.header().init.clone());
        configured.unwrap_or_default()
    }
}

/// How to treat a value that no transaction in the history wrote.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::EnumString, strum::IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum Unwritten {
    /// Reading it is an anomaly.
    Garbage,
    /// It was written before the run, so it is a version of its key that precedes every write.
    Outside,
}

impl Unwritten {
    /// The setting for this history: the caller's, else the header's, else the default for its format.
    pub(crate) fn of(history: &History, configured: Option<Unwritten>) -> Unwritten {
        let header = history.declared("unwritten").and_then(|name| name.as_str());
        configured.unwrap_or(match (header, history.dialect()) {
            (Some("outside"), _) => Unwritten::Outside,
            (Some("garbage"), _) | (_, Form::Ordeal) => Unwritten::Garbage,
            _ => Unwritten::Outside,
        })
    }

    /// The setting as it is written to the header of a rewritten history.
    pub(crate) fn name_of(history: &History, configured: Option<Unwritten>) -> &'static str {
        Unwritten::of(history, configured).into()
    }
}

/// Options for bank histories.
#[derive(Clone, Debug, Default)]
pub struct BankOptions {
    /// The sum of all balances. Default: the header's `total-amount`, else the sum in the first read.
    pub total: Option<i64>,
    /// Whether an account may fall below zero.
    pub allow_negative_balances: bool,
}
