//! The load of a user's own workload: its first writes, judged by its program together with its final operations.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use checker::history::{Event, EventKind, Header, History, Nanos, ProcessId, Value};
use checker::program::{Generated, Program, ProgramError};
use checker::{CheckOptions, ModelName, Verdict};
use ordeal_judge::rule::MutationTest;
use ordeal_model::notation::IS_FINAL;
use ordeal_model::{Durability, Invocation, OwnWorkload, System, invocation_of};
use parking_lot::Mutex;

use super::workload::{Observed, Past, Read, Step, Symptom, Violation, Workload};

/// The steps, one letter each: `w` writes, `m` runs maintenance, `r` reopens and `k` kills.
const SCRIPT: &str = "wwwwwwwmwwwwrwwwwmwwwmwwkwwwmwr";
/// How many operations are generated at a time.
const GENERATED: usize = 1000;
/// The most writes of the load, unless the user sets its size. The program checks all of them for each state.
const WRITES: usize = 250;
/// The time limit of the rule's mutation test.
const MUTATION_LIMIT: Duration = Duration::from_secs(60);

pub(super) struct Own {
    workload: Arc<OwnWorkload>,
    steps: Vec<Step>,
    /// The keys of the steps.
    keys: BTreeSet<String>,
    growth: Vec<Invocation>,
    /// The workload's program. It is started at the first check, in the lab.
    program: Mutex<Option<Program>>,
}

impl Own {
    pub(super) fn new(
        workload: Arc<OwnWorkload>,
        system: &System,
        seed: u64,
        size: Option<usize>,
    ) -> Result<Self> {
        let mut program = workload.command.start()?;
        let is_write = |operation: &Generated| !workload.reads.contains(&operation.f.as_str());
        let (mut writes, size) = (Vec::new(), size.unwrap_or(WRITES).max(SCRIPT.len()));
        for from in (0..).step_by(GENERATED) {
            let (before, operations) = (writes.len(), program.generate(seed, from, GENERATED)?);
            let is_last = operations.len() < GENERATED;
            writes.extend(operations.into_iter().filter(is_write).map(invocation_of));
            if is_last || writes.len() == before || writes.len() >= size {
                break;
            }
        }
        let mut writes = writes.into_iter().take(size);
        let mut keys = BTreeSet::new();
        let step = |letter| match letter {
            'm' => system
                .operation
                .contains_key("maintain")
                .then_some(Step::Maintain),
            'r' => Some(Step::Reopen),
            'k' => Some(Step::Kill),
            _ => writes
                .next()
                .inspect(|write| keys.extend([write.key.clone()]))
                .map(Step::Write),
        };
        let steps = SCRIPT.chars().filter_map(step).collect();
        keys.remove("");
        let reads = program.final_operations(&Vec::from_iter(keys.clone()))?;
        ensure!(
            !reads.is_empty() && !reads.iter().any(is_write),
            "`crash` observes the store through the workload's `final` operations: return some, and only from `reads`"
        );
        Ok(Self {
            steps,
            keys,
            growth: writes.collect(),
            workload,
            program: Mutex::default(),
        })
    }

    fn with_program<T>(&self, request: impl FnOnce(&mut Program) -> Result<T, ProgramError>) -> Result<T> {
        Ok(match &mut *self.program.lock() {
            Some(program) => request(program)?,
            none => request(none.insert(self.workload.command.start()?))?,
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
        let history = history(past, (done, sent), recovered)?;
        match self
            .with_program(|program| program.check(&history, &CheckOptions::default()))?
            .verdict
        {
            Verdict::Illegal(found) => Ok(Some(found.sentence)),
            Verdict::Unknown(limit) => bail!("the workload program reached no verdict: {limit}"),
            Verdict::Linearizable(_) => Ok(None),
        }
    }

    fn violation(
        &self,
        past: Past<'_>,
        recovered: &Observed,
        promise: Durability,
    ) -> Result<Option<Violation>> {
        let Some(objection) = self.objection(past, (past.acknowledged, past.writes.len()), recovered)? else {
            return Ok(None);
        };
        let (mut symptom, mut summary) = (
            Symptom::WrongData,
            "the store breaks a rule of the workload".to_owned(),
        );
        for done in (0..past.acknowledged).rev() {
            if self.objection(past, (done, done), recovered)?.is_none() {
                let (lost, all) = (past.acknowledged - done, past.acknowledged);
                (symptom, summary) = (
                    Symptom::LostWrite,
                    format!("the store has lost the last {lost} of {all} acknowledged writes"),
                );
                break;
            }
        }
        Ok((promise != Durability::Prefix || symptom != Symptom::LostWrite)
            .then(|| Violation::new(symptom, format!("{summary}: {objection}"))))
    }
}

/// The first `sent` writes, of which the first `done` succeeded, and then the final reads that found `recovered`.
fn history(past: Past<'_>, (done, sent): (usize, usize), recovered: &Observed) -> Result<History> {
    let writes = (past.writes[..sent].iter().enumerate())
        .map(|(place, write)| (write, past.results.get(place).filter(|_| place < done), false));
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

impl Workload for Own {
    fn steps(&self) -> Vec<Step> {
        self.steps.clone()
    }

    fn growth(&self, number: usize) -> Option<Invocation> {
        self.growth.get(number).cloned()
    }

    fn reads(&self, past: Past<'_>) -> Result<Vec<Read>> {
        let mut keys = self.keys.clone();
        keys.extend(past.writes.iter().map(|write| write.key.clone()));
        keys.remove("");
        let reads = self.with_program(|program| program.final_operations(&Vec::from_iter(keys)))?;
        Ok(reads
            .into_iter()
            .map(invocation_of)
            .map(|read| (read.f, read.key, read.value))
            .collect())
    }

    /// There are no further writes, because a user's writes need not be safe to repeat.
    fn check(&self, past: Past<'_>, recovered: &Observed, promise: Durability) -> Result<Option<Violation>> {
        if promise == Durability::Opens {
            return Ok(None);
        }
        self.violation(past, recovered, promise)
    }

    /// Only the final reads see a recovered state, so the rule must object to a change of those.
    fn doubt(&self, past: Past<'_>, found: &Observed) -> Result<Option<String>> {
        let test = MutationTest {
            command: &self.workload.command,
            limit: MUTATION_LIMIT,
            only_final: true,
            is_interrupted: &|| false,
        };
        Ok(test
            .run(&history(past, (past.acknowledged, past.writes.len()), found)?)?
            .doubt)
    }

    fn own_reads(&self) -> Option<Arc<[&'static str]>> {
        Some(self.workload.reads.clone())
    }
}
