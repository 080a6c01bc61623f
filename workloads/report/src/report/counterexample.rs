//! The operations of a counterexample, in the form that the headline, the table and the drawing share.

use checker::history::{Nanos, OpId, Operation, Outcome as Ending};
use checker::{Anomaly, CoreOperation, Counterexample, Verdict};

use super::ReportInput;
use super::escape::shortened;
use crate::explain::Diagnosis;

/// The counterexample, if the verdict has one.
pub(super) fn counterexample<'a>(input: &ReportInput<'a>) -> Option<&'a Counterexample> {
    match input.analysis.map(|analysis| &analysis.verdict) {
        Some(Verdict::Illegal(found)) => Some(found),
        _ => None,
    }
}

/// One operation of the proof.
#[derive(Debug, Clone)]
pub(super) struct ProofOperation {
    pub(super) id: OpId,
    /// The index of its invocation in the history.
    pub(super) index: u64,
    pub(super) process: u64,
    pub(super) node: Option<String>,
    /// A description such as `read 4` or `write 5`.
    pub(super) said: String,
    pub(super) invoked: Nanos,
    pub(super) completed: Option<Nanos>,
    pub(super) look: Look,
    /// It was reported as failed.
    pub(super) failed: bool,
    /// The violation holds even if this operation took effect at another time, or never.
    pub(super) weakened: bool,
}

/// How an operation looks on the drawing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Look {
    /// It succeeded, and may have changed the state.
    Effect,
    /// It only observed the state.
    Observation,
    /// It is unknown whether and when it took effect.
    Unknown,
}

/// The operations in the order of their invocations.
pub(super) fn operations(found: &Counterexample) -> Vec<ProofOperation> {
    let mut operations: Vec<ProofOperation> = found.operations.iter().map(of).collect();
    // A write whose outcome does not matter is still part of the proof if its place in a cycle or in its process does.
    for operation in &mut operations {
        // A write that had failed is listed only if a read has seen it.
        operation.weakened &= !(operation.failed && found.anomaly == Anomaly::FailedWriteVisible);
        operation.weakened &=
            found.anomaly != Anomaly::NoOrder && found.cycle.iter().all(|edge| edge.from != operation.id);
    }
    operations.sort_by_key(|operation| (operation.invoked, operation.index));
    operations
}

/// Returns the operations that prove the headline. They come from the checker's counterexample, or from the diagnosis
/// if the counterexample is about a different write or a later read.
pub(super) fn shown(input: &ReportInput<'_>, diagnosis: Option<&Diagnosis>) -> Vec<ProofOperation> {
    match diagnosis.and_then(|it| it.example.as_ref()) {
        Some(example) if !example.proof.is_empty() => (example.proof.iter())
            .map(|id| recorded(input.history.operation(*id)))
            .collect(),
        _ => counterexample(input).map(operations).unwrap_or_default(),
    }
}

fn recorded(operation: Operation<'_>) -> ProofOperation {
    let (input, output) = (operation.input(), operation.output());
    let mut said = operation.f().to_owned();
    said.extend(
        operation
            .key()
            .map(|key| format!(" {}", shortened(&key.to_string(), 40))),
    );
    said += &match operation.current() {
        Some(current) => format!(" {input} found {current}"),
        None if input.is_nil() => format!(" -> {output}"),
        None if output.is_nil() => format!(" {input}"),
        None => format!(" {output}"),
    };
    let look = look(operation.outcome(), operation.f());
    ProofOperation {
        id: operation.id(),
        index: operation.invoked_index(),
        process: operation.process().0,
        node: operation.node().map(str::to_owned),
        said,
        invoked: operation.invoked_at(),
        completed: operation.completed_at().filter(|_| look != Look::Unknown),
        look,
        failed: operation.outcome() == Ending::Fail,
        weakened: false,
    }
}

fn look(outcome: Ending, f: &str) -> Look {
    match outcome {
        Ending::Info => Look::Unknown,
        Ending::Ok if !matches!(f, "get" | "read") => Look::Effect,
        Ending::Ok | Ending::Fail => Look::Observation,
    }
}

fn of(core: &CoreOperation) -> ProofOperation {
    let look = look(core.outcome, &core.f);
    ProofOperation {
        id: core.id,
        index: core.index,
        process: core.process.0,
        node: core.node.clone(),
        said: core.said.clone(),
        invoked: core.invoked_at,
        // The completion time of an indeterminate operation does not bound when it took effect.
        completed: core.completed_at.filter(|_| look != Look::Unknown),
        look,
        failed: core.outcome == Ending::Fail,
        weakened: core.weakened,
    }
}

impl ProofOperation {
    /// How it ended, in a word.
    pub(super) fn ending(&self) -> &'static str {
        match self.look {
            Look::Unknown => "unknown",
            Look::Observation | Look::Effect => "completed",
        }
    }
}

/// The interval on the run's clock that the operations span.
pub(super) fn reach(operations: &[ProofOperation]) -> Option<(Nanos, Nanos)> {
    let from = operations.iter().map(|operation| operation.invoked).min()?;
    let to = operations
        .iter()
        .map(|operation| operation.completed.unwrap_or(operation.invoked))
        .max()?;
    Some((from, to))
}

/// When the operations were invoked, and when the proof was complete.
pub(super) fn moments(operations: &[ProofOperation]) -> Vec<Nanos> {
    operations
        .iter()
        .map(|operation| operation.invoked)
        .chain(reach(operations).map(|(_, to)| to))
        .collect()
}
