//! The verdict of a hunt, and what it still lacks for a pass.

use std::time::Duration;

use ordeal_judge::search;
use ordeal_judge::search::{Conclusion, Contribution, End};
use ordeal_model::{DoubtKind, Grade, Situation};
use serde::Serialize;

use crate::campaign::Verdict;
use crate::campaign::hunt::Hunt;
use crate::campaign::hunt::crash::Absence;
use crate::campaign::hunt::runs::experiment::Entry;
use crate::campaign::hunt::search::schedule::List;
use crate::campaign::hunt::search::{Item, schedule};
use crate::campaign::hunt::turns::{CrashStage, Turn, Turns};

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

/// What a hunt must test before it can pass, and has not.
#[derive(Default)]
pub(crate) struct Gaps {
    pub(crate) has_faults: bool,
    /// The classic scenarios that have had no conclusive run, and the remedy.
    pub(crate) classics: Option<String>,
    pub(crate) lacks_failover: bool,
    /// Why the store's durability was not tested, and the remedy.
    pub(crate) durability: Option<String>,
}

impl Gaps {
    /// `needed_s` is the budget that suffices to try everything once.
    pub(crate) fn of(
        hunt: &Hunt,
        past: &[Entry],
        turns: &Turns,
        items: &[Item<'_>],
        needed_s: Option<f64>,
    ) -> Self {
        let missed = Vec::from_iter(items.iter().filter(|it| it.is_classic && !it.is_done));
        let failure = past.iter().rfind(|it| !it.is_conclusive() && !it.is_cut_short());
        let remedy = match (failure, needed_s) {
            (Some(run), _) if !missed.iter().any(|it| it.is_owed()) => {
                format!("The last of them is {}", run.trial.verdict.describe(None))
            }
            _ if hunt.args.runs.is_some_and(|runs| past.len() >= runs as usize) => "Omit --runs".to_owned(),
            (_, Some(needed_s)) => format!("Omit --budget, or use --budget {}m", advised_minutes(needed_s)),
            (_, None) => "Omit --budget".to_owned(),
        };
        let names = Vec::from_iter(missed.iter().map(|it| it.name.as_str())).join(", ");
        let has_failed_over = |it: &Entry| it.observation.situations.contains_key(&Situation::Failover);
        let has_waited = |it: &Entry| it.observation.doubts.contains(&DoubtKind::NeverFailedOver);
        Self {
            has_faults: hunt.space.has_faults(),
            durability: (hunt.space.config.untested_durability())
                .filter(|_| hunt.space.chosen_faults.is_none())
                .or_else(|| unchecked_crash_states(hunt, turns)),
            classics: (!missed.is_empty())
                .then(|| format!("these classic scenarios had no conclusive run: {names}. {remedy}")),
            lacks_failover: (hunt.space.must_fail_over() || past.iter().any(has_waited))
                && !past.iter().any(has_failed_over),
        }
    }
}

/// Why a hunt that has no `--budget` lacks the crash states that a pass requires, and the remedy.
fn unchecked_crash_states(hunt: &Hunt, turns: &Turns) -> Option<String> {
    if hunt.args.budget.is_some() || !turns.judged.iter().all(Turn::is_unfinished) {
        return None;
    }
    let remedy = "To pass without them, add --except power-failure";
    match &hunt.crash {
        Ok(_) => Some(format!(
            "the crash states that a pass requires were not all checked; run `workloads crash` with a larger --budget. {remedy}"
        )),
        Err(Absence::Impossible(why)) => Some(format!("no crash state was checked, because {why}. {remedy}")),
        Err(Absence::Excluded(_)) => None,
    }
}

/// The verdict and its reason.
pub(crate) fn verdict(past: &[Entry], stage: Option<&CrashStage>, gaps: &Gaps, end: End) -> (Grade, String) {
    let runs = past.iter().map(|it| {
        (
            it.contribution(),
            it.observation.faults.keys().map(String::as_str).collect(),
        )
    });
    let search = search::HuntRuns {
        runs: runs.collect(),
        crash_stage: stage.map(|it| &it.assessment),
        has_faults: gaps.has_faults,
        lacks_classics: gaps.classics.is_some(),
        lacks_failover: gaps.lacks_failover,
        lacks_disk: gaps.durability.is_some(),
        end,
    };
    let (passes, known) = (
        search.count(Contribution::Pass),
        search.count(Contribution::KnownBug),
    );
    let cut = search.count(Contribution::CutShort);
    let last_failure = past
        .iter()
        .rfind(|entry| !entry.has_passed() && !entry.is_cut_short());
    let why = last_failure.map_or_else(String::new, |entry| entry.trial.verdict.describe(None));
    let (conclusion, undecided) = (search.conclude(), search.undecided_faults().join(" or "));
    let of_stage = stage.and_then(CrashStage::problem).unwrap_or_default();
    let sentence = match conclusion {
        Conclusion::Found(run) => {
            let anomaly = past[run].trial.anomaly.as_deref().unwrap_or("a violation");
            format!("INVALID: found {anomaly} after {:.1} s", past[run].elapsed_s)
        }
        Conclusion::FoundByCrashStage => format!("INVALID: {of_stage}"),
        Conclusion::Broken => {
            format!("ERROR: the runs failed; check the system with `workloads doctor`. The last had {why}")
        }
        Conclusion::Unfinished => {
            "UNKNOWN: no bug is confirmed so far, but the hunt is not finished".to_owned()
        }
        Conclusion::ClassicsUntried => match &gaps.classics {
            Some(why) => format!("UNKNOWN: {why}"),
            None => "UNKNOWN: the budget ended before any run did; omit --budget".to_owned(),
        },
        Conclusion::Unrecovered(run) => format!(
            "UNKNOWN: run {} ended while the system had not recovered; repeat it with a longer --extend-to or \
             --time-limit: {}",
            run + 1,
            past[run].trial.again
        ),
        Conclusion::Unconfirmed(run) => format!(
            "UNKNOWN: run {} ({}) is {}",
            run + 1,
            past[run].trial.folder.clone().unwrap_or_default().display(),
            past[run].trial.verdict.describe(None)
        ),
        Conclusion::RuleOpen(run) => format!(
            "UNKNOWN: run {} may have broken the rule. {}",
            run + 1,
            past[run].trial.sentence
        ),
        Conclusion::Bypassed(run) => format!(
            "UNKNOWN: link faults were not tested, because the nodes may bypass the proxies. Use the full lab, or see \
             the advice of run {} ({})",
            run + 1,
            past[run].trial.folder.clone().unwrap_or_default().display()
        ),
        Conclusion::CrashStageInconclusive => format!("UNKNOWN: the crash states are inconclusive: {of_stage}"),
        Conclusion::DurabilityUntested => format!("UNKNOWN: {}", gaps.durability.clone().unwrap_or_default()),
        Conclusion::OnlyKnownBugs => {
            "UNKNOWN: every run met a known bug; leave out its fault or workload with --except".to_owned()
        }
        Conclusion::TooFewPasses => format!(
            "UNKNOWN: only {passes} of {} runs were valid. The last of the others: {why}",
            past.len() - cut
        ),
        Conclusion::NoPassWithFaults => {
            "UNKNOWN: no run with faults was valid; increase --budget or --runs".to_owned()
        }
        Conclusion::MostFaultsUndecided => {
            format!("UNKNOWN: every run with {undecided} was inconclusive; increase --budget or --runs")
        }
        Conclusion::NeverFailedOver => {
            "UNKNOWN: no node ever took over from the leader. If none should, add `failover = false` to [scope]; if a \
             failover is slow, wait longer, as with --fault-duration 1s..2m"
                .to_owned()
        }
        Conclusion::Passed => {
            let has_known = past.iter().any(|it| !it.is_finding() && it.trial.has_finding());
            let mut sentence = format!(
                "VALID: no {}violation in {} finished runs, of which {passes} were conclusive",
                if has_known { "new " } else { "" },
                past.len() - known - cut,
            );
            let is_partial = |it: &&Entry| it.has_passed() && matches!(it.trial.verdict, Verdict::Unknown(_));
            if let partial @ 1.. = past.iter().filter(is_partial).count() {
                sentence += &format!(" ({partial} only for the faults that took effect)");
            }
            if known > 0 {
                sentence += &format!(". {known} more met known bugs, and do not count as passes");
            }
            if !undecided.is_empty() {
                sentence += &format!(". Every run with {undecided} was inconclusive");
            }
            if !of_stage.is_empty() {
                sentence += &format!(". The crash states were left unfinished: {of_stage}");
            }
            sentence
        }
    };
    (conclusion.grade(), sentence)
}

/// The budget, in seconds, with which a hunt that has searched for `elapsed` seconds would try all of a list. `None` if
/// no entry is waiting for its first try.
pub(crate) fn needed_budget(list: List, items: &[Item<'_>], elapsed: f64, width: usize) -> Option<f64> {
    let slots = Vec::from_iter(items.iter().map(Item::slot));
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
