//! What the verdict of a user's own workload is worth. Its program, the rule, is asked about altered copies of the
//! history: with changed results (`sensitivity.rs`), with only the last round of final reads (`settling.rs`), and with
//! definite outcomes in place of indeterminate ones.

mod backlog;
mod edited;
mod errors;
mod mutation;
mod sensitivity;
mod settling;
#[cfg(test)]
mod tests;

use std::time::Duration;

use anyhow::Result;
use checker::history::{EventKind, History, Outcome};
use checker::program::Program;
use checker::program::{Violation, violations};
use checker::{Analysis, Anomaly, Limit, Verdict};
use ordeal_model::ProgramCommand;

pub use backlog::{Backlog, Question};
use edited::{Op, history_of, ops_of, usual_results};
pub use sensitivity::MutationTest;
pub use settling::Settling;
pub(crate) use settling::unfinished_work;

/// What to add to a verdict.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Review {
    /// Why a pass is inconclusive.
    pub doubt: Option<String>,
    pub notes: Vec<String>,
}

/// Reviews a valid verdict.
pub fn review_pass(
    command: &ProgramCommand,
    history: &History,
    limit: Duration,
    is_interrupted: &dyn Fn() -> bool,
) -> Result<Review> {
    let test = MutationTest {
        command,
        limit,
        only_final: false,
        is_interrupted,
    };
    let mut review = test.run(history)?;
    review.notes.extend(settling::note_on_pass(command, history));
    Ok(review)
}

/// Returns notes on a violated invariant. Makes the verdict unknown if the system was still working off a backlog.
pub fn review_violation(command: &ProgramCommand, history: &History, analysis: &mut Analysis) -> Vec<String> {
    if !matches!(&analysis.verdict, Verdict::Illegal(found) if found.anomaly == Anomaly::Invariant) {
        return Vec::new();
    }
    let Ok(mut program) = command.start_silently() else {
        return Vec::new();
    };
    let mut notes = Vec::new();
    match settling::explain(command, &mut program, history) {
        Some(settling::Explanation::Backlog(why)) => {
            analysis.verdict = Verdict::Unknown(Limit::GivenUp { why });
            return notes;
        }
        Some(settling::Explanation::Note(note)) => notes.push(note),
        None => {}
    }
    notes.extend(note_on_timeouts(&mut program, history));
    notes
}

/// The violations among `ops`. `None` if the rule fails, which it may do on a history that no run can record.
fn violations_of(program: &mut Program, ops: &[Op]) -> Option<Vec<Violation>> {
    violations(program, &history_of(ops).ok()?).ok()
}

/// Says how the first violation depends on indeterminate operations, if it does. A correct rule accepts a history if
/// any outcome of those operations would make it valid.
fn note_on_timeouts(program: &mut Program, history: &History) -> Option<String> {
    history.operations().find(|op| op.outcome() == Outcome::Info)?;
    let shown = violations(program, history).ok()?.into_iter().next()?;
    let is_related = |other: &Violation| {
        shown.operations.is_empty() || other.operations.iter().any(|id| shown.operations.contains(id))
    };
    let ops = ops_of(history);
    let results = usual_results(&ops);
    let variants = results.values().map(Vec::len).max().unwrap_or(1);
    for variant in [None].into_iter().chain((0..variants).map(Some)) {
        let mut resolved = ops.clone();
        for op in resolved.iter_mut().filter(|op| op.kind() == EventKind::Info) {
            let usual = results.get(op.f()).map_or(&[][..], Vec::as_slice);
            match variant {
                None => op.fail(),
                Some(variant) => op.succeed(usual.get(variant).or(usual.first())),
            }
        }
        if violations_of(program, &resolved).is_some_and(|found| !found.iter().any(is_related)) {
            return Some(format!(
                "This violation rests on timed-out operations: it disappears if they all {}. An operation of type \
                 `info` may or may not have taken effect, so the rule must allow for both",
                variant.map_or("failed", |_| "succeeded")
            ));
        }
    }
    let named = shown.operations.iter().map(|id| history.operation(*id));
    let count = named.filter(|op| op.outcome() == Outcome::Info).count();
    (count > 0).then(|| {
        format!(
            "Timed-out operations in this violation: {count}. Check that the rule allows for each of them both to \
             take effect and not to"
        )
    })
}
