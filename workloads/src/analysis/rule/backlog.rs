//! Tells during the load whether background work is still being done.
//!
//! A few recent writes are sampled, and the final reads are performed as ordinary operations. The rule is then asked
//! about a copy of the history in which those reads are final, and all other writes are indeterminate. It can therefore
//! insist only on the work of the sampled writes.
//!
//! That shows that some worker is alive. Another may hang while it holds a job, so a round can also ask for the work of
//! all writes up to a given time.

use std::collections::{BTreeMap, HashSet};

use checker::history::{EventKind, History, Nanos, Operation, Outcome, Process, ProcessId, Value};
use checker::program::Program;
use checker::program::internal::{Violation, violations};

use super::edited::{Op, history_of, ops_of};
use super::settling::unordered;
use crate::analysis::findings::may_be_known;
use crate::analysis::operations::mutates;
use crate::finding::KnownBug;
use crate::generator::Invocation;
use crate::record::notation::IS_FINAL;
use crate::workload::OwnWorkload;

/// How many writes are sampled.
const SAMPLE: usize = 3;
/// Above the process ids of any run.
const UNUSED_PROCESS: u64 = 1 << 31;

/// The rule of a workload whose final operations only read.
pub(crate) struct Backlog {
    program: Program,
    reads: Vec<&'static str>,
    /// A known bug may lose work, for which nothing should wait.
    known: Vec<KnownBug>,
    /// When the previous round started, and its results.
    previous: Option<(Nanos, Vec<Value>)>,
    /// The work of the writes that ended before this time has been seen.
    confirmed: Nanos,
}

/// Which writes a round asks about.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Question {
    /// The sample is of the first writes since this time, or of the last ones if the load `is_quiet`.
    pub(crate) since: Nanos,
    /// Whether the load has stopped writing.
    pub(crate) is_quiet: bool,
    /// If set, the work of every write that ended before this time must be done too.
    pub(crate) all_before: Option<Nanos>,
}

/// The reads that show whether the work of some writes is done.
pub(crate) struct Round {
    question: Question,
    /// The ids of the sampled writes.
    sample: Vec<usize>,
    pub(crate) reads: Vec<Invocation>,
    /// The keys of the final reads that it leaves out.
    unread: HashSet<String>,
    /// No read starts before this time.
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
    pub(crate) fn of(workload: &OwnWorkload, known: Vec<KnownBug>) -> Option<Self> {
        let may_lag = workload.command.settle.is_none_or(|limit| !limit.0.is_zero());
        (workload.has_invariants && may_lag).then_some(())?;
        Some(Self {
            program: workload.command.start_silently().ok()?,
            reads: workload.reads.to_vec(),
            known,
            previous: None,
            confirmed: Nanos(0),
        })
    }

    /// Plans a round at `now`. `None` if the `final_operations` cannot be used during the load.
    pub(crate) fn round(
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
            .partition(|it| others.contains(&it.key));
        Some(Round {
            question,
            sample: sample.iter().map(|it| it.id().0 as usize).collect(),
            reads,
            unread: unread.into_iter().map(|it| it.key).collect(),
            from: now,
        })
    }

    /// Whether `round` shows the work that it asked about. `None` if the rule fails.
    pub(crate) fn is_done(&mut self, history: &History, round: &Round) -> Option<bool> {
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
        // Only background work can change a result while no client writes.
        let is_busy = (self.previous.replace((round.from, results.clone()))).is_some_and(|(from, before)| {
            before != results && writes(history).all(|it| it.completed_at().is_some_and(|at| at < from))
        });
        let ops = ops_of(history);
        let mut messages = |is_kept: &dyn Fn(Operation<'_>) -> bool| {
            let edited = history_of(&as_if_final(history, &ops, &reads, is_kept)).ok()?;
            let is_new = |it: &Violation| !may_be_known(it, &edited, &self.known);
            let found = violations(&mut self.program, &edited).ok()?;
            Some(Vec::from_iter(
                found.into_iter().filter(is_new).map(|it| it.message),
            ))
        };
        // A violation that does not depend on the chosen writes is left to the final check.
        let mut has_work_of = |is_kept: &dyn Fn(Operation<'_>) -> bool| {
            let found = messages(is_kept)?;
            Some(found.is_empty() || found == messages(&|_| false)?)
        };
        let is_sampled = |it: Operation<'_>| round.sample.contains(&(it.id().0 as usize));
        // A rule that compares totals may hold only for all writes together.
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
    /// The last success of each of its reads, if each has one.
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

/// The writes of a history, of which only those that are kept are known to have succeeded, and `reads` marked as final.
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

/// `op` as if its success had not been reported. Its process must then end, so it gets one of its own.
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
