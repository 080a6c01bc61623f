//! Checks a history against its model, and says how far the checker's verdict can be trusted.

use std::sync::Arc;

use anyhow::Result;
use checker::history::Nanos;
use checker::{Analysis, CheckOptions, Limit, Verdict};
use ordeal_model::{Doubt, DoubtKind};

use super::findings::PROVED_PART;
use super::interruptible::{GLANCE, checked};
use super::recovery::refused_keys_note;
use super::{Checked, Judgement, Run, suspicion};
use crate::analysis::{AnomalyRecord, Conduct, missing_commits, rule};

/// The headline of a run without an analysis.
pub const NOT_CHECKED: &str = "The history could not be checked";

/// What the checker has found. [`consistency::check`](crate::analysis::consistency::check) has verified its
/// counterexample.
pub(super) struct ModelCheck {
    pub analysis: Analysis,
    /// The signal that interrupted the check. Later steps then skip their slow checks.
    pub(super) interrupted: Option<String>,
    pub(super) notes: Vec<String>,
}

impl Run<'_> {
    pub(super) fn check_model(&self) -> Result<ModelCheck> {
        let (mut analysis, interrupted) =
            checked(self.history, self.options(false), self.program, self.signal)?;
        let program = self.program.filter(|_| interrupted.is_none());
        let notes = program.map(|it| rule::review_violation(it, self.history, &mut analysis));
        Ok(ModelCheck {
            analysis,
            interrupted,
            notes: notes.into_iter().flatten().collect(),
        })
    }

    pub(super) fn options(&self, is_interrupted: bool) -> CheckOptions {
        CheckOptions {
            time_limit: Some(if is_interrupted { GLANCE } else { self.limit }),
            ..CheckOptions::default()
        }
    }
}

impl Checked<'_> {
    /// Adds any reasons to doubt the checker's verdict. Adds an anomaly if the online checker reported a violation that
    /// the check of the whole history did not confirm, but a check of the affected key does.
    pub(super) fn review_model(
        &self,
        model: &ModelCheck,
        conduct: &Conduct,
        judgement: &mut Judgement<'_>,
    ) -> Result<()> {
        let (run, analysis, assessment) = (&self.run, &model.analysis, &mut judgement.assessment);
        assessment.add_doubts(undecided(Some(analysis)));
        assessment.add_doubts(model.interrupted.as_ref().map(|signal| {
            DoubtKind::Interrupted.because(format!(
                "the check was cut short: {signal}. Repeat it with `workloads analyze {}`",
                run.dir.display()
            ))
        }));
        if let Some(violated) = &conduct.violated {
            let is_interrupted = model.interrupted.is_some();
            let (options, signal) = (
                run.options(is_interrupted),
                run.signal.filter(|_| !is_interrupted),
            );
            let check = |part| Some(checked(&Arc::new(part), options, run.program, signal).ok()?.0);
            if let Some(sentence) = suspicion::proved(run.history, analysis, violated, check) {
                let kind = PROVED_PART.to_owned();
                judgement.anomalies.push(AnomalyRecord { kind, sentence });
                return Ok(());
            }
            assessment
                .add_doubts(suspicion::left(analysis, violated).map(|it| DoubtKind::Unconfirmed.because(it)));
        }
        if matches!(analysis.verdict, Verdict::Linearizable(_)) && assessment.doubts().is_empty() {
            assessment.add_doubts(
                missing_commits(run.history, conduct).map(|it| DoubtKind::Unconfirmed.because(it)),
            );
        }
        if let (Some(command), Verdict::Linearizable(_), []) =
            (run.program, &analysis.verdict, assessment.doubts())
        {
            let is_interrupted = || run.signal.and_then(|signal| signal()).is_some();
            let review = rule::review_pass(command, run.history, run.limit, &is_interrupted)?;
            assessment.add_doubts(review.doubt.map(|it| DoubtKind::CheckCannotFail.because(it)));
            judgement.notes.extend(review.notes);
            judgement.notes.extend(refused_keys_note(run.history, conduct));
        }
        Ok(())
    }
}

/// Why the run is inconclusive, if the checker reached no verdict.
pub fn undecided(analysis: Option<&Analysis>) -> Option<Doubt> {
    let Some(analysis) = analysis else {
        return Some(DoubtKind::CheckUndecided.because(NOT_CHECKED));
    };
    let Verdict::Unknown(limit) = &analysis.verdict else {
        return None;
    };
    Some(DoubtKind::CheckUndecided.because(match gave_up(limit) {
        (headline, Some(explanation)) => format!("{headline}: {explanation}"),
        (headline, None) => headline.to_owned(),
    }))
}

/// Why the checker has no verdict: a headline and, if there is more to say, an explanation.
pub fn gave_up(limit: &Limit) -> (&'static str, Option<String>) {
    let (headline, what, advice, stand) = match limit {
        Limit::Time { allowed, stand } => (
            "The checker ran out of time",
            format!("stopped after {}", nemesis::Span(*allowed)),
            ". Run `workloads analyze` with a larger --check-limit",
            stand,
        ),
        Limit::Memory { allowed, stand } => (
            "The checker ran out of memory",
            format!("stopped at {} MiB", allowed >> 20),
            "",
            stand,
        ),
        Limit::ModelPanicked { message, stand } => (
            "The checker's model failed",
            format!("it panicked ({message})"),
            "",
            stand,
        ),
        Limit::NoEvidence { why } => return ("The history has too little to check", Some(why.clone())),
        Limit::GivenUp { why } => return ("The checker gave up", Some(why.clone())),
        Limit::Stopped => return ("The check was interrupted", None),
    };
    let on_key = stand
        .key
        .as_ref()
        .map_or_else(String::new, |key| format!(" on key {key}"));
    let progress = format!("{} of {} completed operations{on_key}", stand.explained, stand.of);
    (headline, Some(format!("{what}, with {progress} ordered{advice}")))
}

/// The time span of the operations in the counterexample.
pub fn violation(analysis: &Analysis) -> Option<(Nanos, Nanos)> {
    let Verdict::Illegal(found) = &analysis.verdict else {
        return None;
    };
    let from = found
        .operations
        .iter()
        .map(|operation| operation.invoked_at)
        .min()?;
    let ends = found.operations.iter().filter(|operation| !operation.weakened);
    let to = ends
        .filter_map(|operation| operation.completed_at)
        .max()
        .unwrap_or(found.prefix.last_time);
    Some((from, to))
}
