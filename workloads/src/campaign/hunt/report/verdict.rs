//! The verdict of a hunt, and the budget that it would need.

use std::time::Duration;

use ordeal_judge::checklist::{Checklist, State};
use ordeal_judge::search;
use ordeal_judge::search::{Conclusion, Contribution, End};
use ordeal_model::Grade;
use serde::Serialize;

use crate::campaign::hunt::runs::experiment::Entry;
use crate::campaign::hunt::search::schedule::List;
use crate::campaign::hunt::search::{Choice, schedule};
use crate::campaign::hunt::turns::CrashStage;

/// The verdict of a hunt, as `hunt.json` names it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum HuntVerdict {
    Valid,
    Invalid,
    Unknown,
    Error,
}

impl From<Grade> for HuntVerdict {
    fn from(grade: Grade) -> Self {
        match grade {
            Grade::Pass | Grade::KnownOnly => Self::Valid,
            Grade::Fail => Self::Invalid,
            Grade::Inconclusive => Self::Unknown,
            Grade::Broken => Self::Error,
        }
    }
}

/// The verdict and its reason.
pub(crate) fn verdict(
    past: &[Entry],
    stage: Option<&CrashStage>,
    checklist: &Checklist,
    end: End,
) -> (Grade, String) {
    let search = search::HuntRuns {
        runs: past.iter().map(Entry::contribution).collect(),
        crash_stage: stage.map(|it| &it.assessment),
        checklist,
        end,
    };
    let conclusion = search.conclude();
    let of_stage = stage.and_then(CrashStage::problem).unwrap_or_default();
    let sentence = match conclusion {
        Conclusion::Found(run) => {
            let anomaly = past[run].trial.anomaly.as_deref().unwrap_or("a violation");
            format!("INVALID: found {anomaly} after {:.1} s", past[run].elapsed_s)
        }
        Conclusion::FoundByCrashStage => format!("INVALID: {of_stage}"),
        Conclusion::Broken => {
            let last = past.iter().rfind(|it| it.is_broken());
            let why = last.map_or_else(String::new, |it| it.trial.verdict.describe(None));
            format!("ERROR: the runs failed; check the system with `workloads doctor`. The last had {why}")
        }
        Conclusion::Unfinished => {
            "UNKNOWN: no bug is confirmed so far, but the hunt is not finished".to_owned()
        }
        Conclusion::Suspected(run) => {
            let trial = &past[run].trial;
            format!(
                "UNKNOWN: run {} ({}) is {}. Repeat it with: {}",
                run + 1,
                trial.folder.clone().unwrap_or_default().display(),
                trial.verdict.describe(None).trim_end_matches('.'),
                trial.again
            )
        }
        Conclusion::SuspectedByCrashStage => {
            format!("UNKNOWN: the crash states are inconclusive: {of_stage}")
        }
        Conclusion::OnlyKnownBugs => {
            "UNKNOWN: no run passed, and some met a known bug; leave out its fault or workload with --except"
                .to_owned()
        }
        Conclusion::Incomplete => {
            let open = checklist.rows().into_iter().filter(|it| it.state == State::Open);
            let mut advice = Vec::from_iter(open.map(|it| it.advice));
            advice.sort();
            advice.dedup();
            match &advice[..] {
                [only] => format!("UNKNOWN: the checklist is not complete. {only}"),
                _ => "UNKNOWN: the checklist is not complete. Each open item says what to change".to_owned(),
            }
        }
        Conclusion::Passed => passed(past, &search),
    };
    (conclusion.grade(), sentence)
}

fn passed(past: &[Entry], search: &search::HuntRuns<'_>) -> String {
    let known = search.count(Contribution::KnownBug);
    let has_known = past.iter().any(|it| it.trial.has_finding());
    let mut sentence = format!(
        "VALID: the checklist is complete, with no {}violation in {} finished runs, of which {} were conclusive",
        if has_known { "new " } else { "" },
        past.len() - known - search.count(Contribution::CutShort),
        search.count(Contribution::Pass),
    );
    if known > 0 {
        sentence += &format!(". {known} more met known bugs");
    }
    sentence
}

/// The budget, in seconds, with which a hunt that has searched for `elapsed` seconds would try all of a list. `None` if
/// no entry is waiting for its first try.
pub(crate) fn needed_budget(list: List, items: &[Choice<'_>], elapsed: f64, width: usize) -> Option<f64> {
    let slots = Vec::from_iter(items.iter().map(Choice::slot));
    let waiting = items.iter().filter(|it| it.list == list && !it.is_repeat());
    let rest = waiting.map(|it| it.cost).reduce(Duration::saturating_add)?;
    let longest = items
        .iter()
        .filter(|it| it.list == list)
        .map(|it| it.cost)
        .max()?;
    let shared = rest.as_secs_f64() / width as f64 / schedule::share(list, &slots);
    Some((elapsed + shared.max(longest.as_secs_f64())).round())
}

/// Returns the budget to recommend, in minutes, for a search that is expected to take `seconds`. It adds a margin,
/// because runs get longer with a larger budget.
pub(crate) fn advised_minutes(seconds: f64) -> f64 {
    (seconds * 1.15 / 60.0).ceil()
}
