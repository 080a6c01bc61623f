//! The line that a hunt prints for each run.

use ordeal_judge::search::Contribution;
use ordeal_model::DoubtKind;
use ordeal_runner::text::Text;

use crate::campaign::Verdict;
use crate::campaign::hunt::runs::experiment::{Entry, Experiment};
use crate::campaign::hunt::space::nodes;

/// The name of a run in the progress display.
pub(crate) fn label(experiment: &Experiment) -> String {
    let mut scenarios = experiment
        .script()
        .map_or_else(|| experiment.scenario.to_string(), str::to_owned);
    if !experiment.later.is_empty() {
        scenarios += &format!(" +{}", experiment.later.len());
    }
    format!(
        "{scenarios:16} {:13} {:7}",
        experiment.workload,
        nodes(experiment.nodes)
    )
}

/// The progress line of a finished run.
pub(crate) fn line(number: usize, entry: &Entry) -> String {
    let (seconds, observation) = (entry.elapsed_s as u64, &entry.observation);
    format!(
        "{:>3}:{:02} {number:>4}  {} {:>3} faults  {}{}",
        seconds / 60,
        seconds % 60,
        label(&entry.experiment),
        observation.faults.values().sum::<usize>(),
        result(entry),
        match entry.experiment.load.param.to_text() {
            params if params.is_empty() => params,
            params => format!("  ({params})"),
        }
    )
}

/// The verdict of a run with the start of its reason; the report has all of it.
pub(crate) fn result(entry: &Entry) -> String {
    match &entry.trial.verdict {
        Verdict::Unknown(_) if entry.is_finding() => entry.trial.anomaly.clone().unwrap_or_default(),
        Verdict::Unknown(_) if entry.contribution() == Contribution::CutShort => {
            "cut short by the budget".to_owned()
        }
        Verdict::Unknown(_) if entry.observation.doubts == [DoubtKind::CheckUndecided] => {
            "unknown: the check reached no verdict".to_owned()
        }
        Verdict::Unknown(reasons) => {
            let first = reasons.first().and_then(|reason| reason.split([':', ';']).next());
            let word = if entry.has_passed() {
                "valid in part"
            } else {
                "unknown"
            };
            format!(
                "{word}: {}",
                nemesis::os::out::one_line(first.unwrap_or_default())
            )
        }
        _ => nemesis::os::out::one_line(&entry.trial.line()),
    }
}
