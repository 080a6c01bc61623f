//! Options of a check, and the names of the models.

use std::str::FromStr;
use std::time::Duration;

use itertools::Itertools;
use serde::{Deserialize, Serialize};
use strum::{Display, IntoStaticStr, VariantArray};

use super::transaction_options::TransactionOptions;
use crate::history::{History, Value};

/// Options of a check. By default everything is taken from the history, there is no time limit, and the memory limit
/// depends on the available memory.
#[derive(Clone, Debug, Default)]
pub struct CheckOptions {
    /// The model. Default: the one named in the header, else one inferred from the functions.
    pub model: Option<ModelName>,
    /// The initial value of every key. Default: the header's, else nil, or 0 if an imported history requires it.
    pub init: Option<Value>,
    /// What a failed cas without an error means in an imported history. Default: [`CasFail::Noop`], as in Jepsen.
    pub cas_fail: Option<CasFail>,
    /// Give up after this long.
    pub time_limit: Option<Duration>,
    /// Give up when the linearizability search has not gained a percent of a key's operations for this long.
    pub stall_limit: Option<Duration>,
    /// Give up when the search holds more than this many bytes.
    pub memory_limit: Option<u64>,
    /// The number of threads. Default: one per processor.
    pub threads: Option<usize>,
    /// Whether to continue after the first violation.
    pub violations: Violations,
    /// How far to minimize and explain a violation.
    pub explain: Explain,
    /// Options for the transactional models.
    pub transactions: TransactionOptions,
}

impl CheckOptions {
    /// The initial value of every key in transactional models: from the options, else the header, else nil.
    pub(crate) fn init_of(&self, history: &History) -> Value {
        let configured = self.init.clone().or_else(|| history.header().init.clone());
        configured.unwrap_or_default()
    }

    /// The options for transactions, with the initial value.
    pub fn transactions_of(&self, history: &History) -> TransactionOptions {
        let mut options = self.transactions.clone();
        options
            .registers
            .init
            .get_or_insert_with(|| self.init_of(history));
        options.time_limit = options.time_limit.or(self.time_limit);
        options.memory_limit = options.memory_limit.or(self.memory_limit);
        options
    }
}

/// How many violations to look for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Violations {
    /// Stop at the first one.
    #[default]
    First,
    /// Check every subhistory.
    All,
}

/// What to do with a violation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Explain {
    /// Reduce it to a minimal counterexample and explain it.
    #[default]
    Minimal,
    /// Report only the completion at which the history becomes invalid. The counterexample has a few operations if
    /// the contradiction is evident without a search, and all of them otherwise.
    Prefix,
    /// Report only the verdict and the key, without proof or explanation. For callers that check many histories.
    Nothing,
    /// Like `Minimal`, but leave the slow part to [`explain_later`](crate::explain_later), so that the caller can report
    /// the verdict first. Only for the linearizability of registers.
    Later,
}

/// How to interpret a failed cas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, strum::EnumString)]
#[strum(serialize_all = "kebab-case")]
#[serde(rename_all = "lowercase")]
pub enum CasFail {
    /// The store compared and found another value: an observation.
    Mismatch,
    /// The request had no effect and reveals nothing about the value.
    Noop,
}

/// The built-in models.
#[derive(
    Clone,
    Copy,
    Debug,
    Display,
    PartialEq,
    Eq,
    Hash,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize,
    IntoStaticStr,
    VariantArray,
)]
#[strum(serialize_all = "kebab-case")]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum ModelName {
    /// One value, read and written.
    Register,
    /// One value, read, written, compared and set.
    CasRegister,
    /// One compare-and-set register per key.
    Kv,
    /// A set that is added to and read.
    Set,
    /// A number that is added to and read.
    Counter,
    /// A queue. The header's `queue` field selects `fifo` (the default) or `bag`.
    Queue,
    /// A lock.
    Lock,
    /// Several registers that one operation touches at once.
    MultiRegister,
    /// Transactions that append to lists and read them.
    ListAppend,
    /// Transactions that write registers and read them.
    RwRegister,
    /// Reads of groups of keys that are written one by one.
    LongFork,
    /// Transfers between accounts, and reads of all of them.
    Bank,
    /// Streams of changes among writes and reads of single keys.
    Watch,
    /// Numbers that are incremented and read, alone or together.
    Monotonic,
    /// A broker's queue with acknowledgements and redelivery. The header's `promise` field says what it guarantees.
    BrokerQueue,
    /// A Kafka-style log of sends and polls.
    KafkaLog,
    /// A user's own model or invariants, which only [`Program`](crate::program::Program) can check.
    Program,
    /// Ids that `generate` returns, each at most once for a key.
    UniqueIds,
    /// A queue from which every enqueued value must come out, in any order and at least once.
    TotalQueue,
    /// An ordered map with scans and deletes, alone or in transactions. Only [`check`](crate::check()) checks it.
    Scan,
    /// One value per key, with puts that require its version, as in the course MIT 6.5840.
    VersionedKv,
}

impl ModelName {
    /// Every model, in display order.
    pub const ALL: &'static [ModelName] = Self::VARIANTS;

    /// Whether operations are transactions, checked by [`crate::transactions`].
    pub fn is_transactional(self) -> bool {
        use ModelName::{Bank, ListAppend, LongFork, Monotonic, RwRegister, Scan, Watch};
        matches!(
            self,
            ListAppend | RwRegister | LongFork | Bank | Watch | Monotonic | Scan
        )
    }

    /// Whether this is a queue or a log, checked by [`crate::broker`].
    pub fn is_broker(self) -> bool {
        matches!(
            self,
            ModelName::BrokerQueue | ModelName::KafkaLog | ModelName::TotalQueue
        )
    }

    /// Whether the model can be checked only on the complete history, not on a part of it.
    pub(crate) fn needs_whole_history(self) -> bool {
        self.is_broker() || matches!(self, ModelName::Program | ModelName::UniqueIds)
    }

    /// Whether this is one of the models of single registers.
    pub fn is_register(self) -> bool {
        matches!(self, ModelName::Register | ModelName::CasRegister | ModelName::Kv)
    }

    /// The name on the command line and in headers.
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

impl FromStr for ModelName {
    type Err = String;

    /// Also accepts the names that Knossos and Maelstrom have for the same models.
    fn from_str(name: &str) -> Result<Self, String> {
        let ours = match name {
            "mutex" => "lock",
            "fifo-queue" => "queue",
            "lin-kv" => "kv",
            "kafka" => "kafka-log",
            "txn-list-append" => "list-append",
            "txn-rw-register" => "rw-register",
            other => other,
        };
        let found = ModelName::ALL.iter().find(|model| model.as_str() == ours);
        found.copied().ok_or_else(|| {
            let known = ModelName::ALL.iter().format(", ");
            format!("unknown model {name:?}; known models: {known}")
        })
    }
}
