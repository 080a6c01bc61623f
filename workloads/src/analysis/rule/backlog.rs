//! Tells during the load whether background work is still being done.
//!
//! A few recent writes are sampled, and the final reads are performed as ordinary operations. The rule is then asked
//! about a copy of the history in which those reads are final, and all other writes are indeterminate. It can therefore
//! insist only on the work of the sampled writes.

use std::collections::HashSet;

use checker::history::{EventKind, History, Nanos, OpId, Operation, Outcome, Process, ProcessId, Value};
use checker::program::Program;

use super::edited::{Op, ops_of};
use super::settling::unordered;
use super::violations_of;
use crate::analysis::operations::mutates;
use crate::generator::Invocation;
use crate::record::notation::IS_FINAL;
use crate::workload::OwnWorkload;

/// How many writes are sampled.
const SAMPLE: usize = 3;
/// The most reads of one round.
const MOST_READS: usize = 20;
/// Above the process ids of any run.
const UNUSED_PROCESS: u64 = 1 << 31;

/// The rule of a workload whose final operations only read.
pub(crate) struct Backlog {
    program: Program,
    reads: Vec<&'static str>,
    /// When the previous round started, and its results.
    previous: Option<(Nanos, Vec<Value>)>,
}

/// The reads that show whether the work of some writes is done.
pub(crate) struct Round {
    /// The ids of the writes.
    sample: Vec<usize>,
    pub(crate) reads: Vec<Invocation>,
    /// No read starts before this time.
    from: Nanos,
    /// Whether the load has stopped writing.
    is_quiet: bool,
    /// Whether its reads cover every key.
    is_whole: bool,
}

/// What a round shows about the background work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Progress {
    Stalled,
    /// The work of the sampled writes is done, but not that of some old ones. A worker may hang while it holds them.
    LeavesOldWork,
    /// The results change, although no client writes.
    Busy,
    /// The work of the sampled writes is done.
    Working,
}

fn key_of(operation: Operation<'_>) -> String {
    let key = operation.key().unwrap_or_default();
    key.as_str().unwrap_or_default().to_owned()
}

impl Backlog {
    /// `None` if the workload has no invariants or allows no background work.
    pub(crate) fn of(workload: &OwnWorkload) -> Option<Self> {
        let may_lag = workload.command.settle.is_none_or(|limit| !limit.0.is_zero());
        (workload.has_invariants && may_lag).then_some(())?;
        Some(Self {
            program: workload.command.start_silently().ok()?,
            reads: workload.reads.to_vec(),
            previous: None,
        })
    }

    /// Plans a round at `now`, for the first writes since `since`, or for the last ones if the load `is_quiet`. `None` if
    /// the `final_operations` cannot be used during the load.
    pub(crate) fn round(
        &self,
        history: &History,
        mut final_operations: Vec<Invocation>,
        (since, now): (Nanos, Nanos),
        is_quiet: bool,
    ) -> Option<Round> {
        (final_operations.iter().all(|it| self.reads.contains(&it.f))).then_some(())?;
        let writes = || history.operations().filter(|it| mutates(*it));
        let mut sample =
            Vec::from_iter(writes().filter(|it| it.outcome() == Outcome::Ok && it.invoked_at() >= since));
        if is_quiet {
            sample.reverse();
        }
        sample.truncate(SAMPLE);
        let mut others: HashSet<String> = writes().map(key_of).collect();
        sample.iter().for_each(|it| _ = others.remove(&key_of(*it)));
        let all = final_operations.len();
        final_operations.retain(|it| it.key.is_empty() || !others.contains(&it.key));
        (1..=MOST_READS).contains(&final_operations.len()).then(|| Round {
            sample: sample.iter().map(|it| it.id().0 as usize).collect(),
            is_whole: final_operations.len() == all,
            reads: final_operations,
            from: now,
            is_quiet,
        })
    }

    /// What `round` shows. Writes that ended before `old` count as old. `None` if the rule fails.
    pub(crate) fn progress(&mut self, history: &History, round: &Round, old: Nanos) -> Option<Progress> {
        let recent = history
            .operations()
            .filter(|it| it.invoked_at() >= round.from && it.outcome() == Outcome::Ok);
        let recent = Vec::from_iter(recent);
        let found = round.reads.iter().map(|read| {
            let is_it = |it: &&Operation<'_>| {
                it.f() == read.f && key_of(**it) == read.key && it.input() == read.value
            };
            recent.iter().rfind(is_it).copied()
        });
        let Some(reads) = found
            .collect::<Option<Vec<_>>>()
            .filter(|_| round.is_quiet || !round.sample.is_empty())
        else {
            return Some(Progress::Stalled);
        };
        let results = Vec::from_iter(reads.iter().map(|it| unordered(it.output())));
        // Only background work can change a result while no client writes.
        if let Some((from, before)) = self.previous.replace((round.from, results.clone()))
            && before != results
            && (history.operations().filter(|it| mutates(*it)))
                .all(|it| it.completed_at().is_some_and(|at| at < from))
        {
            return Some(Progress::Busy);
        }
        let ops = ops_of(history);
        let mut messages = |is_kept: &dyn Fn(usize) -> bool| {
            let writes = history
                .operations()
                .filter(|it| mutates(*it))
                .map(|it| it.id().0 as usize);
            let writes = writes.map(|id| {
                if is_kept(id) {
                    ops[id].clone()
                } else {
                    indeterminate(&ops[id], id)
                }
            });
            let reads = reads.iter().map(|it| {
                let mut read = ops[it.id().0 as usize].clone();
                read.invocation.other.insert(IS_FINAL.to_owned(), true.into());
                read
            });
            let found = violations_of(&mut self.program, &Vec::from_iter(writes.chain(reads)))?;
            Some(Vec::from_iter(found.into_iter().map(|it| it.message)))
        };
        // A violation that does not depend on the sample is left to the final check.
        let sampled = messages(&|id| round.sample.contains(&id))?;
        let is_working = sampled.is_empty()
            || sampled == messages(&|_| false)?
            || round.is_quiet && messages(&|_| true)?.is_empty();
        if !is_working {
            return Some(Progress::Stalled);
        }
        let is_old = |id: usize| history.operation(OpId(id as u32)).completed_at() < Some(old);
        let left = if round.is_whole && old > Nanos(0) {
            messages(&is_old)?
        } else {
            Vec::new()
        };
        Some(match left.is_empty() || left == messages(&|_| false)? {
            true => Progress::Working,
            false => Progress::LeavesOldWork,
        })
    }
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
