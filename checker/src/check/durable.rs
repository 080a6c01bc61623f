//! Checks that the acknowledged adds of a run are in its final reads.

use std::collections::BTreeMap;
use std::time::Instant;

use rustc_hash::FxHashSet;

use super::check_key_first;
use crate::history::{EventKind, History, HistoryError, Operation, Outcome, Value};
use crate::model::{Builtin, CheckError, Domain, Set, model_of, returned};
use crate::verdict::{Analysis, Asked, CheckOptions, Limit, ModelName, Verdict, Witness};

/// The successful adds and final reads of one set.
#[derive(Default)]
struct Operations<'a> {
    adds: Vec<Operation<'a>>,
    final_reads: Vec<Operation<'a>>,
}

impl<'a> Operations<'a> {
    /// The largest final read, if some acknowledged add is missing from every final read.
    fn loss(&self) -> Option<Operation<'a>> {
        let reads = self.final_reads.iter().copied();
        let survivors: FxHashSet<Value> = reads
            .clone()
            .flat_map(|read| returned(read).into_owned())
            .collect();
        let is_lost = self.adds.iter().any(|add| !survivors.contains(&add.input()));
        reads.max_by_key(|&read| returned(read).len()).filter(|_| is_lost)
    }
}

/// Checks that each acknowledged add is in at least one final read of its set, whatever earlier reads returned.
///
/// Final reads are those after the run's `load-over` event and its last audit. The verdict is unknown if a set has
/// none. A lost add comes with a counterexample to linearizability; a valid verdict has no witness.
///
/// # Errors
/// [`CheckError`] if the history is not one of sets.
pub fn durable(history: &History, options: &CheckOptions) -> Result<Analysis, CheckError> {
    let started = Instant::now();
    let model = model_of(history, options)?;
    if model != ModelName::Set {
        let problem = format!("durable applies to model set, not to {model}");
        return Err(CheckError::NoMeasure(problem));
    }
    let domain = Set::domain(&Value::Nil).map_err(|problem| CheckError::Init { model, problem })?;
    let domain = domain.map(Builtin::Set);
    domain
        .validate(history)
        .map_err(|(op, flaw)| history.malformed(op, flaw))?;
    let later = history.nemesis.iter().skip_while(|event| event.f != "load-over");
    let load_over = later
        .filter(|event| event.f == "load-over" || event.f == "audit")
        .last();
    let mut sets: BTreeMap<Option<Value>, Operations<'_>> = BTreeMap::new();
    for operation in history.operations().filter(|op| op.outcome() == Outcome::Ok) {
        if operation.f() == "add" {
            sets.entry(operation.key()).or_default().adds.push(operation);
        } else if load_over.is_some_and(|event| event.time <= operation.invoked_at()) {
            sets.entry(operation.key())
                .or_default()
                .final_reads
                .push(operation);
        }
    }
    if let Some(read) = sets.values().find_map(Operations::loss) {
        return check_key_first(&only_read(history, read)?, options, read.key().as_ref());
    }
    let verdict = if sets.values().any(|set| set.final_reads.is_empty()) {
        let why = "a set has no successful read after the load-over event, so a lost write could not be seen; \
                   repeat the run, or use --checker set-full";
        Verdict::Unknown(Limit::NoEvidence { why: why.to_owned() })
    } else {
        Verdict::Linearizable(Witness::default())
    };
    Ok(Analysis {
        question: Asked::SetFull,
        subhistories: sets.len(),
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
        if event.kind == EventKind::Ok && event.f == "read" && Some(event.index) != read.completed_index() {
            (event.kind, event.value) = (EventKind::Fail, Value::Nil);
        }
    }
    History::from_events(history.header().clone(), events)
}
