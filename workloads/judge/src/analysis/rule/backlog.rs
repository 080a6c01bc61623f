//! Checks during the load whether the system is still doing its background work, such as running the jobs that writes
//! have queued.
//!
//! The check runs in rounds. Each round samples a few recent writes, and sends the workload's final reads as ordinary
//! operations. The user's rule (the workload's invariants) then checks a copy of the history in which those reads are
//! marked as final and all writes outside the sample are indeterminate. An indeterminate write may never have happened,
//! so the rule can require only the background work of the sampled writes.
//!
//! A sample shows only that some worker is alive. Another worker may hang while it holds a job, so a round can also
//! require the work of all writes up to a given time.

use std::collections::{BTreeMap, HashSet};

use checker::history::{EventKind, History, Nanos, Operation, Outcome, Process, ProcessId, Value};
use checker::program::Program;
use checker::program::{Violation, violations};
use ordeal_model::notation::IS_FINAL;
use ordeal_model::{Invocation, OwnWorkload};

use super::edited::{Op, history_of, ops_of};
use super::settling::unordered;
use crate::analysis::operations::mutates;

/// The maximum number of writes that one round samples.
const SAMPLE: usize = 3;
/// The first process id for indeterminate copies of writes. It is higher than any process id of a real run.
const UNUSED_PROCESS: u64 = 1 << 31;

/// Checks background work with the user's rule. This requires a workload whose final operations are all reads.
pub struct Backlog {
    program: Program,
    reads: Vec<&'static str>,
    /// Violations that match these bugs are ignored: a known bug may lose work, and waiting for that work is pointless.
    is_known: IsKnown,
    /// When the previous round started, and the values that its reads returned.
    previous: Option<(Nanos, Vec<Value>)>,
    /// The background work of all writes that ended before this time is known to be done.
    confirmed: Nanos,
}

/// Selects the writes whose background work a round checks.
#[derive(Debug, Clone, Copy)]
pub struct Question {
    /// Only writes that started at or after this time are sampled: the earliest ones, or the latest ones if `is_quiet`.
    pub since: Nanos,
    /// Whether the load has stopped writing.
    pub is_quiet: bool,
    /// If set, the work of every write that ended before this time must be done too.
    pub all_before: Option<Nanos>,
    /// Whether to send every final read. If false, the round skips the keys that were written only by writes that it
    /// does not check.
    pub reads_all_keys: bool,
}

/// One round of the check: the sampled writes, and the reads that show whether their background work is done.
pub struct Round {
    question: Question,
    /// The ids of the sampled writes.
    sample: Vec<usize>,
    pub reads: Vec<Invocation>,
    /// The keys whose final reads this round skips.
    unread: HashSet<String>,
    /// When the round was planned. Reads that started earlier do not belong to it.
    from: Nanos,
}

fn key_of(operation: Operation<'_>) -> String {
    let key = operation.key().unwrap_or_default();
    key.as_str().unwrap_or_default().to_owned()
}

fn writes(history: &History) -> impl Iterator<Item = Operation<'_>> {
    history.operations().filter(|it| mutates(*it))
}

impl Backlog {
    /// `None` if the workload has no invariants or allows no background work.
    pub fn of(workload: &OwnWorkload, is_known: IsKnown) -> Option<Self> {
        let may_lag = workload.command.settle.is_none_or(|limit| !limit.0.is_zero());
        (workload.has_invariants && may_lag).then_some(())?;
        Some(Self {
            program: workload.command.start_silently().ok()?,
            reads: workload.reads.to_vec(),
            is_known,
            previous: None,
            confirmed: Nanos(0),
        })
    }

    /// Plans a round at `now`. `None` if the `final_operations` cannot be used during the load.
    pub fn round(
        &self,
        history: &History,
        final_operations: Vec<Invocation>,
        question: Question,
        now: Nanos,
    ) -> Option<Round> {
        let only_reads = final_operations.iter().all(|it| self.reads.contains(&it.f));
        (only_reads && !final_operations.is_empty()).then_some(())?;
        let done = || writes(history).filter(|it| it.outcome() == Outcome::Ok);
        let mut sample = Vec::from_iter(done().filter(|it| it.invoked_at() >= question.since));
        if question.is_quiet {
            sample.reverse();
        }
        sample.truncate(SAMPLE);
        let mut others: HashSet<String> = writes(history).map(key_of).filter(|it| !it.is_empty()).collect();
        sample.iter().for_each(|it| _ = others.remove(&key_of(*it)));
        let unconfirmed = Some(self.confirmed)..question.all_before;
        for write in done().filter(|it| unconfirmed.contains(&it.completed_at())) {
            others.remove(&key_of(write));
        }
        let (unread, reads): (Vec<_>, _) = final_operations
            .into_iter()
            .partition(|it| !question.reads_all_keys && others.contains(&it.key));
        Some(Round {
            question,
            sample: sample.iter().map(|it| it.id().0 as usize).collect(),
            reads,
            unread: unread.into_iter().map(|it| it.key).collect(),
            from: now,
        })
    }

    /// Whether the reads of `round` show that the requested background work is done. `None` if the rule could not be
    /// run.
    pub fn is_done(&mut self, history: &History, round: &Round) -> Option<bool> {
        let Question {
            is_quiet, all_before, ..
        } = round.question;
        let Some(reads) = round
            .results(history)
            .filter(|reads| !reads.is_empty() && (is_quiet || !round.sample.is_empty()))
        else {
            return Some(false);
        };
        let results = Vec::from_iter(reads.iter().map(|it| unordered(it.output())));
        // If the results changed since the previous round while no client wrote, background work must be in progress.
        let is_busy = (self.previous.replace((round.from, results.clone()))).is_some_and(|(from, before)| {
            before != results && writes(history).all(|it| it.completed_at().is_some_and(|at| at < from))
        });
        let ops = ops_of(history);
        let mut messages = |is_kept: &dyn Fn(Operation<'_>) -> bool| {
            let edited = history_of(&as_if_final(history, &ops, &reads, is_kept)).ok()?;
            let is_new = |it: &Violation| !(self.is_known)(it, &edited);
            let found = violations(&mut self.program, &edited).ok()?;
            Some(Vec::from_iter(
                found.into_iter().filter(is_new).map(|it| it.message),
            ))
        };
        // Checks whether the work of the writes that `is_kept` selects is done. If the rule reports the same violations
        // when no write is selected, they are unrelated to that work and are left to the check at the end of the run.
        let mut has_work_of = |is_kept: &dyn Fn(Operation<'_>) -> bool| {
            let found = messages(is_kept)?;
            Some(found.is_empty() || found == messages(&|_| false)?)
        };
        let is_sampled = |it: Operation<'_>| round.sample.contains(&(it.id().0 as usize));
        // Once the load has stopped writing, also accept the round if the rule holds with all writes selected. A rule
        // that compares totals may fail for a sample even though all work is done.
        let Some(end) = all_before else {
            return Some(is_busy || has_work_of(&is_sampled)? || is_quiet && has_work_of(&|_| true)?);
        };
        let is_due = |it: Operation<'_>| it.completed_at() < Some(end) && !round.unread.contains(&key_of(it));
        let is_done = has_work_of(&|it| is_due(it) || is_sampled(it))?
            || is_quiet && round.unread.is_empty() && has_work_of(&|_| true)?;
        if is_done {
            self.confirmed = end;
        }
        Some(is_done)
    }
}

impl Round {
    /// The latest successful result of each of the round's reads, or `None` if some read has not succeeded.
    fn results<'a>(&self, history: &'a History) -> Option<Vec<Operation<'a>>> {
        let recent =
            (history.operations()).filter(|it| it.invoked_at() >= self.from && it.outcome() == Outcome::Ok);
        let latest = BTreeMap::from_iter(recent.map(|it| ((it.f(), key_of(it), it.input()), it)));
        let result = |read: &Invocation| {
            latest
                .get(&(read.f, read.key.clone(), read.value.clone()))
                .copied()
        };
        self.reads.iter().map(result).collect()
    }
}

/// Builds the operations that the rule checks: all writes of the history, followed by `reads` marked as final.
/// Successful writes for which `is_kept` returns false are made indeterminate.
fn as_if_final(
    history: &History,
    ops: &[Op],
    reads: &[Operation<'_>],
    is_kept: &dyn Fn(Operation<'_>) -> bool,
) -> Vec<Op> {
    let writes = writes(history).map(|it| {
        let id = it.id().0 as usize;
        match is_kept(it) {
            true => ops[id].clone(),
            false => indeterminate(&ops[id], id),
        }
    });
    let reads = reads.iter().map(|it| {
        let mut read = ops[it.id().0 as usize].clone();
        read.invocation.other.insert(IS_FINAL.to_owned(), true.into());
        read
    });
    writes.chain(reads).collect()
}

/// Returns a copy of `op` in which a success is replaced by a timeout. A process cannot continue after a timeout, so
/// the copy gets its own process id.
fn indeterminate(op: &Op, id: usize) -> Op {
    let mut op = op.clone();
    if op.kind() == EventKind::Ok {
        op.complete(EventKind::Info, op.invocation.value.clone(), Some("timeout"));
        for event in [&mut op.invocation].into_iter().chain(&mut op.completion) {
            event.process = Process::Client(ProcessId(UNUSED_PROCESS + id as u64));
        }
    }
    op
}

/// Whether the user has accepted a violation of the rule as a known bug.
type IsKnown = Box<dyn Fn(&Violation, &History) -> bool + Send>;
