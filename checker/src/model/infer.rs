//! Chooses the model of a history from the options, its header or its operations.

use itertools::Itertools;
use rustc_hash::FxHashMap;
use thiserror::Error;

use super::dispatch::ModelSettings;
use super::domain::Registers;
use super::init::choose_init;
use super::register::{Function, RegisterRules};
use crate::history::{COUNTED_VERSIONS, History, HistoryError, Operation, Value, Word};
use crate::verdict::{CasFail, CheckOptions, ModelName};

/// The functions of a broker's queue.
pub(crate) const QUEUE_FUNCTIONS: [&str; 4] = ["publish", "receive", "ack", "drain"];
/// The functions of a Kafka-style log.
pub(crate) const LOG_FUNCTIONS: [&str; 7] = [
    "send",
    "poll",
    "txn",
    "assign",
    "subscribe",
    "crash",
    "debug-topic-partitions",
];

/// Why a history could not be checked.
#[derive(Debug, Error)]
pub enum CheckError {
    /// The history is malformed or has an operation that the model does not support.
    #[error(transparent)]
    History(#[from] HistoryError),
    /// The history or the caller names a model that does not exist.
    #[error("{0}")]
    UnknownModel(String),
    /// No model was named, and none matches the functions of the history.
    #[error(
        "cannot infer a model from the history's functions ({functions}); use --model, or --rename if they are known by other names"
    )]
    NoModel {
        /// The functions of the history.
        functions: String,
    },
    /// The model does not accept the initial value.
    #[error("model {model}: {problem}")]
    Init {
        /// The model.
        model: ModelName,
        /// What is wrong with the value.
        problem: String,
    },
    /// The requested number of threads could not be started.
    #[error("cannot start {0} threads")]
    Threads(usize),
    /// The requested check does not apply to this history. The message gives the location and reason.
    #[error("{0}")]
    NoMeasure(String),
}

/// The model for a history: taken from the options, else from the header, else inferred from its functions.
/// Registers become [`ModelName::Scan`] if they are scanned, or deleted in transactions.
///
/// # Errors
/// [`CheckError::UnknownModel`] if the header names an unknown model, [`CheckError::NoModel`] if none can be
/// inferred, and [`CheckError::Init`] if the header gives an initial value for a model that has none.
pub fn model_of(history: &History, options: &CheckOptions) -> Result<ModelName, CheckError> {
    let model = match named_or_suggested(history, options) {
        Ok(ModelName::Register | ModelName::CasRegister | ModelName::Kv | ModelName::RwRegister)
        | Err(CheckError::NoModel { .. })
            if super::scan::is_needed(history) =>
        {
            ModelName::Scan
        }
        model => model?,
    };
    if let Some(init) = &history.header().init
        && !may_begin_with(model, init)
    {
        let problem =
            format!("this model has no initial value, but the header's \"init\" is {init}; remove it");
        return Err(CheckError::Init { model, problem });
    }
    // An unknown queue kind must not silently default to FIFO.
    match history.declared("queue") {
        Some(kind) if model == ModelName::Queue && !matches!(kind.as_str(), Some("fifo" | "bag")) => {
            let place = history
                .file()
                .map_or_else(String::new, |file| format!("{file}:1: "));
            let problem = format!("{place}\"queue\" is {kind}, and must be \"fifo\" or \"bag\"");
            Err(CheckError::UnknownModel(problem))
        }
        _ => Ok(model),
    }
}

/// Whether the model accepts this initial value. An unsupported one must not be silently ignored, because reads of
/// it would be reported as values that were never written.
fn may_begin_with(model: ModelName, init: &Value) -> bool {
    let nothing = match model {
        ModelName::ListAppend => init.as_list().is_some_and(<[Value]>::is_empty),
        _ if model.needs_whole_history() => false,
        _ => !model.is_transactional() || model == ModelName::RwRegister,
    };
    nothing || *init == Value::Nil
}

fn named_or_suggested(history: &History, options: &CheckOptions) -> Result<ModelName, CheckError> {
    if let Some(model) = options.model {
        return Ok(model);
    }
    if let Some(name) = &history.header().model {
        return name.parse().map_err(|problem| {
            CheckError::UnknownModel(match history.file() {
                Some(file) => format!("{file}:1: {problem}"),
                None => problem,
            })
        });
    }
    of_steps(history)
        .or_else(|| of_functions(history))
        .ok_or_else(|| CheckError::NoModel {
            functions: history.functions.iter().join(", "),
        })
}

/// The model that supports all functions of a history.
fn of_functions(history: &History) -> Option<ModelName> {
    let all = |names: &[&str]| history.functions.iter().all(|f| names.contains(&&**f));
    let returns_map = |op: Operation<'_>| op.output().as_map().is_some();
    // A counter adds numbers and reads a number.
    let suggests_set = |op: Operation<'_>| match op.f() {
        "add" => !matches!(op.input(), Value::Int(_) | Value::Float(_)),
        _ => op.output().as_list().is_some(),
    };
    Some(if history.knows("watch") {
        ModelName::Watch
    } else if history.knows("transfer") && all(&["read", "transfer", "txn"])
        || all(&["read"]) && history.operations().any(returns_map)
    {
        ModelName::Bank
    } else if history.functions.iter().all(|f| Function::named(f).is_some()) {
        match history.keys.iter().any(|key| *key != Word::ABSENT) {
            true => ModelName::Kv,
            false => ModelName::CasRegister,
        }
    } else if history.knows("put-if-version") {
        ModelName::VersionedKv
    } else if all(&["inc", "read"]) {
        ModelName::Monotonic
    } else if all(&["acquire", "release", "read"]) {
        ModelName::Lock
    } else if all(&["enqueue", "dequeue", "drain"]) {
        ModelName::Queue
    } else if all(&["add", "read"]) {
        match history.operations().any(suggests_set) {
            true => ModelName::Set,
            false => ModelName::Counter,
        }
    } else if history.knows("publish") && all(&QUEUE_FUNCTIONS) {
        ModelName::BrokerQueue
    } else if all(&LOG_FUNCTIONS) && history.operations().any(sends_or_polls) {
        ModelName::KafkaLog
    } else {
        return None;
    })
}

/// Whether an operation's first step is `[:send key value]` or `[:poll]`.
fn sends_or_polls(operation: Operation<'_>) -> bool {
    let input = operation.input();
    let f = input
        .items()
        .first()
        .and_then(|step| step.items().first()?.as_str());
    matches!(f, Some("send" | "poll"))
}

/// The model of a history whose values are lists of steps such as `[:w 1 2]`. Jepsen's workloads call such an operation
/// `txn`, or name it after its steps.
fn of_steps(history: &History) -> Option<ModelName> {
    let all = |names: &[&str]| history.functions.iter().all(|f| names.contains(&&**f));
    let has_steps = |op: Operation<'_>| op.f() == "txn" || steps(&op.input()).next().is_some();
    if history.is_empty()
        || !all(&["txn", "read", "write", "append", "r", "w"])
        || !(all(&["txn"]) || history.operations().all(has_steps))
    {
        return None;
    }
    let by_step = |op: Operation<'_>| {
        let (input, output) = (op.input(), op.output());
        steps(&input).chain(steps(&output)).find_map(|(f, ..)| match f {
            "append" => Some(ModelName::ListAppend),
            "w" => Some(ModelName::RwRegister),
            "read" | "write" => Some(ModelName::MultiRegister),
            _ => None,
        })
    };
    let reads_list = |op: Operation<'_>| steps(&op.output()).any(|(.., value)| value.as_list().is_some());
    let has_any = |op: Operation<'_>| steps(&op.input()).next().is_some();
    match history.operations().find_map(by_step) {
        Some(ModelName::RwRegister) | None if all(&["read", "write"]) && writes_keys_once(history) => {
            Some(ModelName::LongFork)
        }
        Some(model) => Some(model),
        None if history.operations().any(reads_list) => Some(ModelName::ListAppend),
        None => history.operations().any(has_any).then_some(ModelName::RwRegister),
    }
}

/// Whether each key is only ever given one value, as in the long-fork workload.
fn writes_keys_once(history: &History) -> bool {
    let mut written: FxHashMap<Value, Value> = FxHashMap::default();
    history.operations().all(|op| {
        steps(&op.input())
            .filter(|&(f, ..)| f == "w")
            .all(|(_, key, value)| *written.entry(key.clone()).or_insert_with(|| value.clone()) == *value)
    })
}

/// The function, key and value of each step of a transaction.
fn steps(value: &Value) -> impl Iterator<Item = (&str, &Value, &Value)> {
    let steps = value.items().iter();
    steps.filter_map(|step| match step.as_list()? {
        [Value::Str(f), key, value] if matches!(&**f, "r" | "w" | "append" | "read" | "write") => {
            Some((&**f, key, value))
        }
        _ => None,
    })
}

/// Resolves the initial value and cas setting of a check, with defaults for what the options and header omit.
pub(crate) fn model_settings(history: &History, options: &CheckOptions, model: ModelName) -> ModelSettings {
    let rules = RegisterRules {
        init: choose_init(history, options, model).value,
        cas_fail: options.cas_fail.unwrap_or(CasFail::Noop),
        counts_versions: history.declares(COUNTED_VERSIONS),
    };
    ModelSettings { model, rules }
}

/// The register domain for a history.
pub(crate) fn registers(history: &History, options: &CheckOptions, model: ModelName) -> Registers {
    model_settings(history, options, model).registers()
}
