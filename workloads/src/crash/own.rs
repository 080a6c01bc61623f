//! The load of a user's own workload: its first writes, judged by its program together with its final operations.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use anyhow::{Result, bail, ensure};
use checker::history::{Event, EventKind, Header, History, Nanos, ProcessId, Value};
use checker::program::{Generated, Program};
use checker::{CheckOptions, ModelName, Verdict};
use parking_lot::Mutex;

use super::workload::{Past, Step, Symptom, Violation, Workload};
use crate::generator::Invocation;
use crate::record::notation::IS_FINAL;
use crate::system::{Durability, SystemSpec};
use crate::workload::{OwnWorkload, invocation_of};

/// The steps, one letter each: `w` writes, `m` runs maintenance, `r` reopens and `k` kills.
const SCRIPT: &str = "wwwwwwwmwwwwrwwwwmwwwmwwkwwwmwr";
/// How many operations are generated to find those writes.
const GENERATED: usize = 1000;

pub(super) struct Own {
    workload: Arc<OwnWorkload>,
    steps: Vec<Step>,
    reads: Vec<Invocation>,
    /// The workload's program. It is started at the first check, in the lab.
    program: Mutex<Option<Program>>,
    failure: OnceLock<String>,
}

impl Own {
    pub(super) fn new(workload: Arc<OwnWorkload>, system: &SystemSpec, seed: u64) -> Result<Self> {
        let mut program = workload.command.start()?;
        let is_write = |operation: &Generated| !workload.reads.contains(&operation.f.as_str());
        let mut writes = program
            .generate(seed, 0, GENERATED)?
            .into_iter()
            .filter(is_write)
            .map(invocation_of);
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
        let reads = program.final_operations(&Vec::from_iter(keys))?;
        ensure!(
            !reads.is_empty() && !reads.iter().any(is_write),
            "`crash` observes the store through the workload's `final` operations: return some, and only from `reads`"
        );
        Ok(Self {
            steps,
            reads: reads.into_iter().map(invocation_of).collect(),
            workload,
            program: Mutex::default(),
            failure: OnceLock::new(),
        })
    }

    /// Why `recovered` is invalid, if it is. Assumes that the first `done` writes took effect, and that the others up
    /// to `sent` may have.
    fn objection(
        &self,
        past: Past<'_>,
        (done, sent): (usize, usize),
        recovered: &[Value],
    ) -> Result<Option<String>> {
        let writes = (past.writes[..sent].iter().enumerate())
            .map(|(place, write)| (write, past.results.get(place).filter(|_| place < done), false));
        let reads = self
            .reads
            .iter()
            .zip(recovered)
            .map(|(read, value)| (read, Some(value), true));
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
        let history = History::from_events(Header::for_model(ModelName::Program.as_str()), events)?;
        let program = &mut *self.program.lock();
        let program = match program {
            Some(program) => program,
            none => none.insert(self.workload.command.start()?),
        };
        match program.check(&history, &CheckOptions::default())?.verdict {
            Verdict::Illegal(found) => Ok(Some(found.sentence)),
            Verdict::Unknown(limit) => bail!("the workload program reached no verdict: {limit}"),
            Verdict::Linearizable(_) => Ok(None),
        }
    }

    fn violation(
        &self,
        past: Past<'_>,
        recovered: &[Value],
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
        Ok(
            (promise != Durability::Prefix || symptom != Symptom::LostWrite).then(|| Violation {
                symptom,
                text: format!("{summary}: {objection}"),
                is_delayed: false,
            }),
        )
    }
}

impl Workload for Own {
    fn steps(&self) -> Vec<Step> {
        self.steps.clone()
    }

    fn reads(&self) -> Vec<Invocation> {
        self.reads.clone()
    }

    /// There are no further writes, because a user's writes need not be safe to repeat.
    fn further_writes(&self) -> Vec<Invocation> {
        Vec::new()
    }

    fn check(&self, past: Past<'_>, recovered: &[Value], promise: Durability) -> Option<Violation> {
        if promise == Durability::Opens || self.failure.get().is_some() {
            return None;
        }
        let violation = self.violation(past, recovered, promise);
        violation
            .map_err(|error| self.failure.set(format!("{error:#}")))
            .ok()?
    }

    /// Accepts any results, because two results of a user's workload may differ and still mean the same. The store only
    /// has to open again.
    fn check_again(&self, _recovered: &[Value], _again: &[Value], _promise: Durability) -> Option<Violation> {
        None
    }

    fn own_reads(&self) -> Option<Arc<[&'static str]>> {
        Some(self.workload.reads.clone())
    }

    fn require_success(&self) -> Result<()> {
        self.failure.get().map_or(Ok(()), |error| bail!("{error}"))
    }
}
