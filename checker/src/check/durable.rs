//! Checks that the acknowledged writes of a run are in its final reads.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use rustc_hash::FxHashSet;

use super::check_key_first;
use crate::history::{EventKind, History, HistoryError, Operation, Outcome, Value, is_read};
use crate::model::{Builtin, CheckError, Domain, Set, model_of, returned};
use crate::verdict::{Analysis, Asked, CheckOptions, Limit, ModelName, Verdict, Witness};

/// The successful writes and final reads of one set, or of one key that is written once.
#[derive(Default)]
struct Operations<'a> {
    writes: Vec<Operation<'a>>,
    final_reads: Vec<Operation<'a>>,
}

/// The elements or the value that a read returned.
fn values(read: Operation<'_>, model: ModelName) -> Vec<Value> {
    match model {
        ModelName::Set => returned(read).into_owned(),
        _ => vec![read.output()],
    }
}

impl<'a> Operations<'a> {
    /// The last of the largest final reads, if some acknowledged write is missing from every final read.
    fn loss(&self, model: ModelName) -> Option<Operation<'a>> {
        let reads = self.final_reads.iter().copied();
        let survivors: FxHashSet<Value> = reads.clone().flat_map(|read| values(read, model)).collect();
        let is_lost = self
            .writes
            .iter()
            .any(|write| !survivors.contains(&write.input()));
        reads
            .max_by_key(|&read| values(read, model).len())
            .filter(|_| is_lost)
    }
}

type Keys<'a> = BTreeMap<Option<Value>, Operations<'a>>;

fn keys<'a>(history: &'a History, options: &CheckOptions) -> Result<(ModelName, Keys<'a>), CheckError> {
    let model = model_of(history, options)?;
    let mut written = FxHashSet::default();
    let mut writes = history
        .operations()
        .filter(|op| !is_read(op.f()) && op.outcome() != Outcome::Fail);
    if model == ModelName::Set {
        let domain = Set::domain(&Value::Nil).map_err(|problem| CheckError::Init { model, problem })?;
        domain.map(Builtin::Set).validate(history)?;
    } else if model != ModelName::Kv || !writes.all(|op| op.f() == "set" && written.insert(op.key())) {
        let problem =
            format!("durable applies to sets and to keys that are set once, not to this history of {model}");
        return Err(CheckError::NoMeasure(problem));
    }
    let later = history.nemesis.iter().skip_while(|event| event.f != "load-over");
    let load_over = later
        .filter(|event| event.f == "load-over" || event.f == "audit")
        .last();
    let mut keys = Keys::new();
    for operation in history.operations().filter(|op| op.outcome() == Outcome::Ok) {
        if !is_read(operation.f()) {
            keys.entry(operation.key()).or_default().writes.push(operation);
        } else if load_over.is_some_and(|event| event.time <= operation.invoked_at()) {
            keys.entry(operation.key())
                .or_default()
                .final_reads
                .push(operation);
        }
    }
    Ok((model, keys))
}

/// The keys for which [`durable`] finds a loss. Further reads of them may still return the missing writes.
///
/// # Errors
/// As for [`durable`].
pub fn keys_with_losses(history: &History, options: &CheckOptions) -> Result<BTreeSet<Value>, CheckError> {
    let (model, keys) = keys(history, options)?;
    let lacking = keys.into_iter().filter(|(_, key)| key.loss(model).is_some());
    Ok(lacking.filter_map(|(name, _)| name).collect())
}

/// Checks that each acknowledged write is in at least one final read of its key, whatever earlier reads returned.
///
/// Final reads are those after the run's `load-over` event and its last audit. The verdict is unknown if a written key
/// has none. A lost write comes with a counterexample to linearizability; a valid verdict has no witness.
///
/// # Errors
/// [`CheckError`] unless the history is one of sets, or of keys that are each set once.
pub fn durable(history: &History, options: &CheckOptions) -> Result<Analysis, CheckError> {
    let started = Instant::now();
    let (model, keys) = keys(history, options)?;
    if let Some(read) = keys.values().find_map(|key| key.loss(model)) {
        return check_key_first(&only_read(history, read)?, options, read.key().as_ref());
    }
    let verdict = if keys.values().any(|key| key.final_reads.is_empty()) {
        let why = "a key has no successful read after the load-over event, so a lost write could not be seen; \
                   repeat the run, or use --checker set-full";
        Verdict::Unknown(Limit::NoEvidence { why: why.to_owned() })
    } else {
        Verdict::Linearizable(Witness::default())
    };
    Ok(Analysis {
        question: Asked::SetFull,
        subhistories: keys.len(),
        elapsed: started.elapsed(),
        ..Analysis::new(verdict, model.as_str(), history.len())
    })
}

/// A copy of the history in which every read except `read` has failed. A counterexample of the copy therefore cannot
/// depend on another read that was merely stale. Operations keep their ids, so it is also a counterexample of the
/// original history.
fn only_read(history: &History, read: Operation<'_>) -> Result<History, HistoryError> {
    let mut events = history.events();
    for event in &mut events {
        if event.kind == EventKind::Ok && is_read(&event.f) && Some(event.index) != read.completed_index() {
            (event.kind, event.value) = (EventKind::Fail, Value::Nil);
        }
    }
    History::from_events(history.header().clone(), events)
}
