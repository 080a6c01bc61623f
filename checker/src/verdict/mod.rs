//! Verdicts with their witnesses and counterexamples, and the options of a check.

mod anomaly;
mod broker;
mod consistency;
mod options;
mod transaction_options;

use std::fmt;
use std::time::Duration;

use serde::ser::SerializeMap;
use serde::{Deserialize, Serialize, Serializer};

use crate::history::NEVER;
use crate::history::{History, Nanos, OpId, Operation, Outcome, ProcessId, Value};

pub use anomaly::{AnomalyKind, Evidence, Relation, Shape};
pub use broker::{BrokerAnomaly, QueuePromise};
pub use consistency::{ConsistencyModel, Visibility};
pub(crate) use consistency::{boundary, partial_check};
pub use options::{CasFail, CheckOptions, Explain, ModelName, Violations};
pub(crate) use transaction_options::OwnAppends;
pub use transaction_options::{BankOptions, RegisterOptions, TransactionOptions, Unwritten};

/// Whether a history is linearizable.
///
/// When verdicts are merged, invalid takes precedence over unknown, and unknown over valid. Unknown never counts as
/// success.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    /// The history is linearizable, as the witness shows.
    Linearizable(Witness),
    /// The history is not linearizable, as the counterexample shows.
    Illegal(Box<Counterexample>),
    /// There is no verdict: a limit was reached, or the history has too little evidence.
    Unknown(Limit),
}

/// One linearization per key: an order in which the operations, taking effect atomically, explain all results.
///
/// Indeterminate operations that an order omits did not take effect.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Witness {
    /// One order per subhistory.
    pub orders: Vec<Linearization>,
}

/// The order of one subhistory.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Linearization {
    /// The key, in histories that split by key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<Value>,
    /// The operations in the order in which they take effect.
    pub order: Vec<OpId>,
}

/// A violation, reduced to as few operations as possible.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Counterexample {
    /// A human-readable explanation of what was observed and why it is impossible.
    pub sentence: String,
    /// The kind of violation, such as `stale-read`.
    pub anomaly: Anomaly,
    /// The key, in histories that split by key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<Value>,
    /// The initial value that was assumed.
    pub init: Value,
    /// The operations that contradict each other, in invocation order. Weakening or dropping any one that is not
    /// marked as weakened leaves a valid history. Weakened operations on the same values are listed too, to show
    /// that they cannot resolve the contradiction.
    pub operations: Vec<CoreOperation>,
    /// The prefix of the history that is already invalid.
    pub prefix: Prefix,
    /// The number of state-changing operations that were weakened, that is, treated as indeterminate. The violation
    /// holds whether they take effect at any time after their invocation or never. For sequential consistency, they
    /// take effect at their position in process order or never.
    pub weakened: usize,
    /// The number of read-only operations that were omitted.
    pub dropped: usize,
    /// Whether it was proved that no further operation can be weakened or omitted. The proof has a fixed move
    /// budget, so the result is the same on every machine unless a time limit expires first.
    pub minimal: bool,
    /// Descriptions of the most recent nemesis events before the violation.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub faults: Vec<String>,
    /// A cycle of operations, each of which must precede the next. Empty if there is none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub cycle: Vec<CycleEdge>,
    /// Why none of the open operations could take effect next, at the point where the search stopped.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub stuck: Vec<String>,
}

/// The end of the history prefix that contains a violation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Prefix {
    /// The index of the last event needed.
    pub last_index: u64,
    /// The time of that event.
    pub last_time: Nanos,
}

impl Prefix {
    /// The prefix that ends with the completion of `last`. It is empty if there is none.
    pub(crate) fn until(last: Option<Operation<'_>>) -> Prefix {
        Prefix {
            last_index: last.and_then(Operation::completed_index).unwrap_or(0),
            last_time: last.and_then(Operation::completed_at).unwrap_or_default(),
        }
    }
}

/// One operation of a counterexample.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct CoreOperation {
    /// Its number in the history.
    pub id: OpId,
    /// The index of its invocation.
    pub index: u64,
    /// The process that invoked it.
    pub process: ProcessId,
    /// The function.
    pub f: String,
    /// The argument.
    pub input: Value,
    /// The result, or nil if there was none.
    pub output: Value,
    /// When it was invoked.
    pub invoked_at: Nanos,
    /// When it completed, if it did.
    pub completed_at: Option<Nanos>,
    /// The outcome.
    pub outcome: Outcome,
    /// Whether it is treated as indeterminate, because the violation does not depend on its recorded outcome.
    pub weakened: bool,
    /// The node that received the request or sent the response.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// A short description, such as `write 5`, `read 4` or `cas 4 to 5`.
    pub said: String,
}

impl CoreOperation {
    /// Builds the entry for an operation, with its description.
    pub(crate) fn of(operation: Operation<'_>, weakened: bool, said: String) -> CoreOperation {
        CoreOperation {
            id: operation.id(),
            index: operation.invoked_index(),
            process: operation.process(),
            f: operation.f().to_owned(),
            input: operation.input(),
            output: operation.output(),
            invoked_at: operation.invoked_at(),
            completed_at: operation.completed_at(),
            outcome: operation.outcome(),
            weakened,
            node: operation.node().map(str::to_owned),
            said,
        }
    }
}

/// One step of a cycle: an operation that must come before the next one of the cycle.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct CycleEdge {
    /// The earlier operation.
    pub from: OpId,
    /// The later operation.
    pub to: OpId,
    /// Why: `completed before it was invoked`, `wrote what it read`, ...
    pub because: String,
    /// For transactions, the kind of dependency of the later one on the earlier one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub relation: Option<Relation>,
}

/// Kinds of violation, by their common names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Anomaly {
    /// A read returned a value that had been overwritten before the read began.
    StaleRead,
    /// A later read returned an older value than an earlier read.
    ReadsGoBackwards,
    /// A read returned a value that had not been written.
    PhantomValue,
    /// A read returned a value before its write was invoked.
    ReadFromTheFuture,
    /// A write that was acknowledged or observed has disappeared, although nothing overwrote it.
    LostWrite,
    /// A write that was requested once took effect more than once.
    Duplicate,
    /// A deleted or overwritten value reappeared permanently.
    ResurrectedValue,
    /// A value was observed although its write was reported as failed.
    FailedWriteVisible,
    /// Nodes applied different changes, so their responses cannot come from a single sequence of states.
    Divergence,
    /// Two cas succeeded on one value.
    NonAtomicCas,
    /// A cas succeeded although the value cannot have been the expected one.
    WrongCas,
    /// A cas reported a mismatch although the value cannot have been another one.
    WrongMismatch,
    /// None of the above: no order explains these operations.
    #[default]
    NoOrder,
    /// An invariant of a user's program is violated.
    Invariant,
    /// A transaction saw only some of another one's writes.
    FracturedRead,
    /// A read missed an earlier write of its own process.
    MissedOwnWrite,
    /// The writes of one process were seen in another order.
    WritesOutOfOrder,
    /// A read missed a write on which an observed one depends.
    CausalityViolation,
    /// A scan or a read did not find a key that existed.
    MissingKey,
    /// A scan or a read found a key that had been deleted.
    ResurrectedKey,
    /// A scan returned a key twice.
    RepeatedKey,
    /// A scan returned its keys out of order.
    MisorderedKeys,
    /// A scan returned a key outside its range, or more keys than its limit.
    UnrequestedKey,
    /// A scan mixed two states.
    TornScan,
    /// Another transaction changed which keys are in a range that a transaction scanned.
    Phantom,
    /// A delete was wrong about whether its key existed.
    WrongDelete,
    /// A transaction isolation anomaly.
    #[serde(untagged)]
    Isolation(AnomalyKind),
    /// An anomaly of a broker's queue or log.
    #[serde(untagged)]
    Broker(BrokerAnomaly),
}

/// Why a check ended without a verdict, and how far it got.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(tag = "limit", rename_all = "kebab-case")]
pub enum Limit {
    /// [`crate::CheckOptions::time_limit`] was reached.
    Time {
        /// The time limit.
        #[serde(serialize_with = "seconds")]
        allowed: Duration,
        /// The progress of the search.
        stand: Stand,
    },
    /// [`crate::CheckOptions::memory_limit`] was reached.
    Memory {
        /// The memory limit in bytes.
        allowed: u64,
        /// The progress of the search.
        stand: Stand,
    },
    /// The model panicked.
    ModelPanicked {
        /// The panic message.
        message: String,
        /// The progress of the search.
        stand: Stand,
    },
    /// The history has too little evidence for a verdict.
    NoEvidence {
        /// A description of what is missing.
        why: String,
    },
    /// Part of the check was abandoned.
    GivenUp {
        /// Which part, why, and what to do about it.
        why: String,
    },
    /// The search was cancelled because another search had already decided the verdict.
    Stopped,
}

/// The progress of a search that ended without a verdict.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Stand {
    /// The key of the subhistory.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<Value>,
    /// The number of completed operations linearized so far. Indeterminate operations are not counted.
    pub explained: usize,
    /// The total number of completed operations in the subhistory.
    pub of: usize,
}

impl Stand {
    /// The progress of a search that has linearized nothing.
    pub(crate) fn at_start(history: &History) -> Stand {
        let of = history.operations().filter(|op| op.end() != NEVER).count();
        Stand {
            of,
            ..Stand::default()
        }
    }
}

/// The property that was checked, which determines what a valid verdict means.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, strum::Display)]
#[strum(serialize_all = "kebab-case")]
#[serde(rename_all = "kebab-case")]
pub enum Asked {
    /// Does each key have a valid order of operations that respects real time?
    Linearizable,
    /// Is there one valid order of all operations that respects each process's order?
    Sequential,
    /// Is the whole history free of the anomalies that its model forbids? For transactions, the consistency models
    /// decide which those are; for a queue, its promise; for a program, its invariants.
    Transactions,
    /// Was any element of a set lost?
    SetFull,
    /// How stale were the reads?
    StaleBound,
}

/// The result of a check.
#[derive(Clone, Debug, Serialize)]
pub struct Analysis {
    /// The verdict with its proof.
    #[serde(flatten, serialize_with = "verdict_fields")]
    pub verdict: Verdict,
    /// The property that was checked.
    pub question: Asked,
    /// The consistency models that transactions were checked against. Empty for other checks.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub consistency_models: Vec<ConsistencyModel>,
    /// The name of the model.
    pub model: String,
    /// The initial value that was assumed.
    pub init: Value,
    /// Whether the initial value was guessed from the history. Reports should mention this.
    pub init_guessed: bool,
    /// How many client operations the history has.
    pub operations: usize,
    /// The number of independently checked subhistories (one per key).
    pub subhistories: usize,
    /// Whether the history was checked as a stream, and was either not read to the end or partly discarded. If so,
    /// the result covers only what was read, and a counterexample starts at a point where the value was known.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub streamed: bool,
    /// The keys with violations, if [`Violations::All`] was requested.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub illegal_keys: Vec<Value>,
    /// What a valid verdict does not show.
    #[serde(skip)]
    pub notes: Vec<String>,
    /// The duration of the check.
    #[serde(rename = "seconds", serialize_with = "seconds")]
    pub elapsed: Duration,
}

impl Analysis {
    /// Whether the property that was checked depends on real time.
    pub fn is_timed(&self) -> bool {
        self.question == Asked::Linearizable || self.consistency_models.iter().any(|it| it.is_timed())
    }

    /// The result of a check that looks for anomalies in the whole history, without a search.
    pub(crate) fn of_invariants(history: &History, model: ModelName, verdict: Verdict) -> Analysis {
        Analysis {
            question: Asked::Transactions,
            ..Analysis::new(verdict, model.as_str(), history.len())
        }
    }

    /// The result of a linearizability check of a whole history that starts from nil. Other checks override the fields
    /// that differ.
    pub fn new(verdict: Verdict, model: &str, operations: usize) -> Analysis {
        Analysis {
            verdict,
            model: model.to_owned(),
            operations,
            consistency_models: Vec::new(),
            init: Value::Nil,
            init_guessed: false,
            subhistories: 1,
            streamed: false,
            illegal_keys: Vec::new(),
            notes: Vec::new(),
            elapsed: Duration::ZERO,
            question: Asked::Linearizable,
        }
    }
}

/// States the limit, the progress made, and what to do next.
impl fmt::Display for Limit {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (what, how, stand) = match self {
            Limit::Time { allowed, stand } => (
                format!("no verdict within {} s", allowed.as_secs_f64()),
                "increase --time-limit",
                stand,
            ),
            Limit::Memory { allowed, stand } => (
                format!("no verdict within {allowed} bytes"),
                "increase --memory-limit",
                stand,
            ),
            Limit::ModelPanicked { message, stand } => {
                (format!("the model failed: {message}"), "fix the model", stand)
            }
            Limit::NoEvidence { why } | Limit::GivenUp { why } => return out.write_str(why),
            Limit::Stopped => return out.write_str("stopped before a verdict was reached"),
        };
        write!(out, "{what}")?;
        if let Some(key) = &stand.key {
            write!(out, ", key {key}")?;
        }
        write!(
            out,
            ": {} of {} completed operations linearized; {how}",
            stand.explained, stand.of
        )
    }
}

impl Verdict {
    /// The valid verdict whose witness is one order.
    pub(crate) fn ordered(key: Option<Value>, order: Vec<OpId>) -> Verdict {
        let orders = vec![Linearization { key, order }];
        Verdict::Linearizable(Witness { orders })
    }

    /// The `valid` field of `results.json`.
    pub fn valid(&self) -> Validity {
        match self {
            Verdict::Linearizable(_) => Validity::True,
            Verdict::Illegal(_) => Validity::False,
            Verdict::Unknown(_) => Validity::Unknown,
        }
    }

    /// The exit code of every binary: 0 valid, 1 invalid, 2 unknown.
    pub fn exit_code(&self) -> u8 {
        self.valid().exit_code()
    }

    /// The worse of two verdicts: invalid, then unknown, then valid. Two valid verdicts combine their witnesses.
    pub fn merge(self, other: Verdict) -> Verdict {
        match (self, other) {
            (Verdict::Linearizable(mut one), Verdict::Linearizable(two)) => {
                one.orders.extend(two.orders);
                Verdict::Linearizable(one)
            }
            (Verdict::Illegal(found), _) | (_, Verdict::Illegal(found)) => Verdict::Illegal(found),
            (Verdict::Unknown(Limit::Stopped), Verdict::Unknown(limit))
            | (Verdict::Unknown(limit), _)
            | (_, Verdict::Unknown(limit)) => Verdict::Unknown(limit),
        }
    }
}

/// `true`, `false` or `"unknown"`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Validity {
    /// The history is valid.
    True,
    /// The history is invalid.
    False,
    /// There is no verdict.
    Unknown,
}

impl Validity {
    /// The exit code of every binary: 0 valid, 1 invalid, 2 unknown.
    pub fn exit_code(self) -> u8 {
        match self {
            Validity::True => 0,
            Validity::False => 1,
            Validity::Unknown => 2,
        }
    }
}

impl Serialize for Validity {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Validity::True => serializer.serialize_bool(true),
            Validity::False => serializer.serialize_bool(false),
            Validity::Unknown => serializer.serialize_str("unknown"),
        }
    }
}

/// Serializes `valid`, followed by the witness, counterexample or limit.
fn verdict_fields<S: Serializer>(verdict: &Verdict, serializer: S) -> Result<S::Ok, S::Error> {
    let mut fields = serializer.serialize_map(Some(2))?;
    fields.serialize_entry("valid", &verdict.valid())?;
    match verdict {
        Verdict::Linearizable(witness) => fields.serialize_entry("witness", witness)?,
        Verdict::Illegal(found) => fields.serialize_entry("counterexample", found)?,
        Verdict::Unknown(limit) => fields.serialize_entry("unknown", limit)?,
    }
    fields.end()
}

pub(crate) fn seconds<S: Serializer>(duration: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_f64(duration.as_secs_f64())
}
