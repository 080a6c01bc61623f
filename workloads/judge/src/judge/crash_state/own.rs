//! The rule of a user's own workload: its program checks the writes together with the final operations.

use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Result, bail};
use checker::history::{Event, EventKind, Header, History, Nanos, ProcessId, Value};
use checker::program::{Program, ProgramError};
use checker::{CheckOptions, ModelName, Verdict};
use ordeal_model::notation::IS_FINAL;
use ordeal_model::{Invocation, ProgramCommand};

use super::{Deviation, Observed, Past, Recovery};
use crate::rule::MutationTest;

/// The time limit of the rule's mutation test.
const MUTATION_LIMIT: Duration = Duration::from_secs(60);

pub struct OwnRule {
    pub command: ProgramCommand,
    /// It is started at the first request, which is made in the lab.
    program: Mutex<Option<Program>>,
}

impl OwnRule {
    pub fn new(command: ProgramCommand) -> Self {
        Self {
            command,
            program: Mutex::default(),
        }
    }

    pub fn with_program<T>(
        &self,
        request: impl FnOnce(&mut Program) -> Result<T, ProgramError>,
    ) -> Result<T> {
        Ok(match &mut *self.program.lock().expect("no thread has panicked") {
            Some(program) => request(program)?,
            none => request(none.insert(self.command.start()?))?,
        })
    }

    /// Why `recovered` is invalid, if it is. Assumes that the first `done` writes took effect, and that the others up
    /// to `sent` may have.
    fn objection(
        &self,
        past: Past<'_>,
        (done, sent): (usize, usize),
        recovered: &Observed,
    ) -> Result<Option<String>> {
        self.check(&history(writes(past, (done, sent)), recovered)?)
    }

    /// Why the store may not hold `again` after the further writes of `recovery`, if it may not.
    pub(super) fn later_objection(
        &self,
        past: Past<'_>,
        recovery: &Recovery,
        again: &Observed,
    ) -> Result<Option<String>> {
        let mut writes = writes(past, (past.acknowledged, past.writes.len()));
        let open = recovery.further.len().saturating_sub(recovery.results.len());
        let results = std::iter::repeat_n(None, open).chain(recovery.results.iter().map(Some));
        for ((f, key, value), result) in recovery.further.iter().zip(results) {
            writes.push((Invocation::new(f, key, value.clone()), result));
        }
        self.check(&history(writes, again)?)
    }

    fn check(&self, history: &History) -> Result<Option<String>> {
        match self
            .with_program(|program| program.check(history, &CheckOptions::default()))?
            .verdict
        {
            Verdict::Illegal(found) => Ok(Some(found.sentence)),
            Verdict::Unknown(limit) => bail!("the workload program reached no verdict: {limit}"),
            Verdict::Linearizable(_) => Ok(None),
        }
    }

    pub(super) fn deviation(&self, past: Past<'_>, recovered: &Observed) -> Result<Option<Deviation>> {
        let Some(objection) = self.objection(past, (past.acknowledged, past.writes.len()), recovered)? else {
            return Ok(None);
        };
        let deviation = |is_prefix, summary: &str| Deviation {
            is_prefix,
            text: format!("{summary}: {objection}"),
            request: None,
        };
        let all = past.acknowledged;
        for done in (0..all).rev() {
            if self.objection(past, (done, done), recovered)?.is_none() {
                let summary = format!(
                    "the store has lost the last {} of {all} acknowledged writes",
                    all - done
                );
                return Ok(Some(deviation(true, &summary)));
            }
        }
        Ok(Some(deviation(false, "the store breaks a rule of the workload")))
    }

    /// Why it may be unable to fail. Only the final reads see a recovered state, so it must object to a change of those.
    pub fn doubt(&self, past: Past<'_>, found: &Observed) -> Result<Option<String>> {
        let test = MutationTest {
            command: &self.command,
            limit: MUTATION_LIMIT,
            only_final: true,
            is_interrupted: &|| false,
        };
        let history = history(writes(past, (past.acknowledged, past.writes.len())), found)?;
        Ok(test.run(&history)?.doubt)
    }
}

/// A write, with its result if it has succeeded.
type Write<'a> = (Invocation, Option<&'a Value>);

/// The first `sent` writes, of which the first `done` succeeded.
fn writes(past: Past<'_>, (done, sent): (usize, usize)) -> Vec<Write<'_>> {
    (past.writes[..sent].iter().enumerate())
        .map(|(place, write)| (write.clone(), past.results.get(place).filter(|_| place < done)))
        .collect()
}

/// The `writes`, and then the final reads that found `recovered`.
fn history(writes: Vec<Write<'_>>, recovered: &Observed) -> Result<History> {
    let writes = writes.iter().map(|(write, result)| (write, *result, false));
    let reads = Vec::from_iter(
        recovered
            .iter()
            .map(|((f, key, value), _)| Invocation::new(f, key, value.clone())),
    );
    let reads = reads
        .iter()
        .zip(recovered)
        .map(|(read, (_, value))| (read, Some(value), true));
    let mut events = Vec::new();
    for (process, (invocation, result, is_final)) in (0..).zip(writes.chain(reads)) {
        let completion = match result {
            Some(result) => (EventKind::Ok, result),
            None => (EventKind::Info, &invocation.value),
        };
        for (kind, value) in [(EventKind::Invoke, &invocation.value), completion] {
            let index = events.len() as u64;
            let mut event = Event::new(
                index,
                Nanos(index * 1_000_000),
                ProcessId(process),
                kind,
                invocation.f,
                value.clone(),
            );
            event.key = (!invocation.key.is_empty()).then(|| Value::from(invocation.key.as_str()));
            event
                .other
                .extend(is_final.then(|| (IS_FINAL.to_owned(), true.into())));
            events.push(event);
        }
    }
    Ok(History::from_events(
        Header::for_model(ModelName::Program.as_str()),
        events,
    )?)
}
