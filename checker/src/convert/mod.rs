//! Converts a history to another format without changing its verdict.
//!
//! Each format has implicit rules: the initial value, the meaning of a failed cas, and whether timestamps order
//! events or are only for display. Every conversion therefore goes through Ordeal's own format, which makes these
//! rules explicit.

mod bank;
mod edn;
mod knossos;

use std::io::{self, Write};
use std::time::Duration;

use rustc_hash::FxHashSet;
use thiserror::Error;

use crate::check::check;
use crate::history::{
    Event, EventKind, Form, Header, History, HistoryError, Nanos, Operation, Outcome, Process, Value, Writer,
    writes,
};
use crate::model::{CheckError, Function, choose_init, is_mismatch, model_of, model_settings};
use crate::read::KEYS_IN_VALUES;
use crate::sort::ColdSort;
use crate::verdict::{CheckOptions, Explain, ModelName, Unwritten};

pub use edn::edn_string;

/// An output format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// Ordeal's JSON Lines format.
    JsonLines,
    /// EDN, a vector of maps.
    EdnVector,
    /// EDN, one map per line.
    EdnLines,
    /// EDN, one map per line, with only the fields and functions of Porcupine's key-value logs.
    KeyValueLog,
}

/// Why a history could not be converted.
#[derive(Debug, Error)]
pub enum ConvertError {
    /// The history's model is neither named nor inferable.
    #[error(transparent)]
    Check(Box<CheckError>),
    /// The history is malformed for the target format.
    #[error(transparent)]
    History(#[from] HistoryError),
    /// The target format cannot express something in the history.
    #[error("{0}")]
    Unsayable(String),
    /// Writing failed.
    #[error("{0}")]
    Io(#[from] io::Error),
}

impl From<CheckError> for ConvertError {
    fn from(error: CheckError) -> ConvertError {
        ConvertError::Check(Box::new(error))
    }
}

/// A history in Ordeal's format, with the implicit rules of its source format made explicit.
#[derive(Clone, Debug)]
pub struct Explicit {
    /// The header, with model and initial value.
    pub header: Header,
    /// The events, in order.
    pub events: Vec<Event>,
}

impl Explicit {
    /// Makes explicit what the history's format and the options imply. The timestamps of an imported history are
    /// only for display, so they are raised where they do not increase.
    ///
    /// # Errors
    /// [`CheckError`] if no model is named and none can be inferred.
    pub fn of(history: &History, options: &CheckOptions) -> Result<Explicit, CheckError> {
        let model = model_of(history, options)?;
        // Reject unsupported values now: with the model in the header, the output could not be read back.
        history.refuse_other_values(model.as_str())?;
        let mut header = history.header().clone();
        header.model = Some(model.as_str().to_owned());
        header.init = Some(settled_init(history, options, model));
        if model == ModelName::RwRegister {
            let unwritten = Unwritten::name_of(history, options.transactions.registers.unwritten);
            header.other.insert("unwritten".to_owned(), unwritten.into());
        }
        let mut events = history.events();
        if history.form() != Form::Ordeal {
            grow(&mut events);
        }
        let rules = model_settings(history, options, model).rules;
        let failed = history
            .operations()
            .filter(|operation| operation.outcome() == Outcome::Fail)
            .filter(|operation| Function::named(operation.f()) == Some(Function::Cas))
            .filter(|operation| is_mismatch(*operation, &rules));
        let mut mismatches: Vec<u64> = failed.filter_map(Operation::completed_index).collect();
        mismatches.cold_sort();
        for event in &mut events {
            if mismatches.binary_search(&event.index).is_ok() {
                event.error = Some("mismatch".to_owned());
            }
        }
        Ok(Explicit { header, events })
    }

    /// Moves each key into a `[key value]` pair, as `jepsen.independent` does, and records that in the header.
    /// The result can be written only as EDN.
    ///
    /// # Errors
    /// [`ConvertError::Unsayable`] if an operation has no key.
    pub fn with_keys_in_values(mut self) -> Result<Explicit, ConvertError> {
        hush(&mut self.events);
        let clients = self.events.iter_mut();
        for event in clients.filter(|event| event.process != Process::Nemesis) {
            let Some(key) = event.key.take() else {
                return Err(ConvertError::Unsayable(format!(
                    "event {}: {} has no key to put into its value",
                    event.index, event.f
                )));
            };
            let value = std::mem::take(&mut event.value);
            event.value = Value::List(vec![key, value]);
        }
        self.header.other.insert(KEYS_IN_VALUES.to_owned(), true.into());
        Ok(self)
    }

    /// Writes the history.
    ///
    /// # Errors
    /// [`ConvertError::Unsayable`] if the format cannot express the history; [`ConvertError::Io`].
    pub fn write(self, target: Target, out: impl Write) -> Result<(), ConvertError> {
        let edn = matches!(target, Target::EdnVector | Target::EdnLines);
        if !edn && self.header.other.contains_key(KEYS_IN_VALUES) {
            let problem = "only EDN can hold keys in values; the other formats have a key field";
            return Err(ConvertError::Unsayable(problem.to_owned()));
        }
        match target {
            Target::JsonLines => {
                let mut writer = Writer::new(out, &self.header)?;
                for event in &self.events {
                    writer.write(event)?;
                }
                writer.flush()?;
                Ok(())
            }
            Target::EdnVector | Target::EdnLines | Target::KeyValueLog => edn::write(self, target, out),
        }
    }
}

/// How long a conversion may search to choose between two initial values.
const SETTLING: Duration = Duration::from_secs(10);

/// The initial value that a check would use.
fn settled_init(history: &History, options: &CheckOptions, model: ModelName) -> Value {
    let init = choose_init(history, options, model);
    if init.alternative.is_none() {
        return init.value;
    }
    let options = CheckOptions {
        time_limit: options.time_limit.or(Some(SETTLING)),
        explain: Explain::Prefix,
        ..options.clone()
    };
    check(history, &options).map_or(init.value, |analysis| analysis.init)
}

/// Clears the response to every write of nil. Some EDN logs give the written value only in the completion, so a
/// reader would mistake any other response for the written value.
pub(crate) fn hush(events: &mut [Event]) {
    let mut of_nil: FxHashSet<Process> = FxHashSet::default();
    for event in events {
        if event.kind != EventKind::Invoke {
            if of_nil.remove(&event.process) {
                event.value = Value::Nil;
            }
        } else if writes(&event.f) && event.value.is_nil() {
            of_nil.insert(event.process);
        }
    }
}

/// Makes timestamps strictly increasing. In imported formats, the order of events decides the verdict.
fn grow(events: &mut [Event]) {
    let mut last: Option<Nanos> = None;
    for event in events {
        if let Some(last) = last
            && event.time <= last
        {
            event.time = Nanos(last.0 + 1);
        }
        last = Some(event.time);
    }
}

/// Puts invocations before completions among events with equal timestamps, for formats that order events only by
/// position. Indexes stay increasing.
///
/// A process that completes one operation and invokes the next at the same timestamp keeps that order. The result
/// is: the other invocations, its completion, its remaining events, the other completions.
///
/// # Errors
/// If two processes do this at the same timestamp, because no total order is then equivalent.
pub(crate) fn without_instants(events: &mut [Event]) -> Result<(), ConvertError> {
    for instant in events.chunk_by_mut(|one, other| one.time == other.time) {
        let (time, count) = (instant[0].time, instant.len());
        if count == 1 {
            continue;
        }
        let mut completed: FxHashSet<Process> = FxHashSet::default();
        let mut goes_on: FxHashSet<Process> = FxHashSet::default();
        for event in instant.iter().filter(|event| event.process != Process::Nemesis) {
            if event.kind != EventKind::Invoke {
                completed.insert(event.process);
            } else if completed.contains(&event.process) {
                goes_on.insert(event.process);
            }
        }
        if goes_on.len() > 1 {
            return Err(ConvertError::Unsayable(format!(
                "{} processes complete one operation and invoke the next at the same time ({} ns), which \
                 only JSON Lines can express",
                goes_on.len(),
                time.0
            )));
        }
        let indexes: Vec<u64> = instant.iter().map(|event| event.index).collect();
        let mut before: FxHashSet<Process> = FxHashSet::default();
        let mut turns: Vec<u8> = Vec::with_capacity(count);
        for event in instant.iter() {
            let own = goes_on.contains(&event.process);
            turns.push(match event.kind {
                _ if event.process == Process::Nemesis => 0,
                EventKind::Invoke if own && before.contains(&event.process) => 2,
                EventKind::Invoke => 0,
                _ if own && before.insert(event.process) => 1,
                // A later event of the same process.
                _ if own => 2,
                _ => 3,
            });
        }
        let mut turns = turns.into_iter();
        instant.sort_by_cached_key(|_| turns.next().expect("one for each"));
        for (event, index) in instant.iter_mut().zip(indexes) {
            event.index = index;
        }
    }
    Ok(())
}
