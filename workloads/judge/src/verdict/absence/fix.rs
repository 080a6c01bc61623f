//! Decides whether a change has fixed a bug.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use anyhow::Result;
use ordeal_model::{Grade, Signature, Situation, fault_kind, includes};
use serde::{Deserialize, Serialize};

use super::{Observation, Rate, Recurrence, Required};

/// A rate is measured until this many runs have failed.
const FAILURES: usize = 3;
/// Once the bug is back, its rate is measured in at most this many runs.
const MOST_MEASURED: usize = 10;
/// The maximum number of runs of a changed system if the bug's reproduction rate is unknown. These runs can show that
/// the bug is still there, but without a rate, no number of passes can prove a fix.
const MOST_UNMEASURED: usize = 3;
/// Precedes the fingerprint of a system that has failed and then only passed, perhaps after a fix in another file.
const SET_ASIDE: char = '?';

/// What earlier runs have shown about a bug.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Evidence {
    /// By the system's fingerprint, followed by the `place` of the runs.
    pub rates: BTreeMap<String, Rate>,
    #[serde(default)]
    pub required: Required,
    /// Empty where the finding was made. In a copy, it is `@` and a name for that copy.
    #[serde(skip)]
    pub place: String,
}

impl Evidence {
    /// The fingerprint, place and rate of each system that has failed.
    fn affected(&self) -> impl Iterator<Item = ((&str, &str), Rate)> {
        let failed = self.rates.iter().filter(|(_, rate)| rate.failed > 0);
        failed.map(|(key, rate)| (key.split_at(key.find('@').unwrap_or(key.len())), *rate))
    }

    /// The rate in this place, on the systems that have the bug.
    pub fn rate(&self) -> Rate {
        let here = self.affected().filter(|((_, place), _)| *place == self.place);
        here.map(|(_, rate)| rate).sum()
    }

    pub fn add_rate(&mut self, system: &str, more: Rate) {
        let rate = self.rates.entry(format!("{system}{}", self.place)).or_default();
        *rate = rate.plus(more);
    }

    fn has_failed(&self, system: &str) -> bool {
        self.affected().any(|((it, _), _)| it == system)
    }

    /// Counts the passes that were set aside, except those of one system.
    fn count_set_aside(&mut self, except: Option<&str>) {
        for (key, more) in std::mem::take(&mut self.rates) {
            let counted = key
                .strip_prefix(SET_ASIDE)
                .filter(|it| it.split('@').next() != except);
            let rate = self.rates.entry(counted.unwrap_or(&key).to_owned()).or_default();
            *rate = rate.plus(more);
        }
    }

    /// Passes are recorded too. They count once that system fails.
    fn add(&mut self, system: &str, run: &Observation) {
        self.add_rate(system, Rate::of([&run.outcome]));
        if run.outcome.is_failure() {
            self.required.add_failure(&run.reached);
        }
    }
}

/// A condition of [`Decision::Gone`] that the user has set aside.
#[derive(Debug, Clone, PartialEq)]
pub enum Waiver {
    Situation(Situation),
    /// The fix is in a file that the fingerprint does not cover.
    ChangedFiles,
    /// The system file describes the finding's check differently, and that check is no weaker.
    ChangedCheck,
}

impl FromStr for Waiver {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        match name {
            "changed-files" => Ok(Self::ChangedFiles),
            "changed-check" => Ok(Self::ChangedCheck),
            _ => name.parse().map(Self::Situation),
        }
    }
}

impl fmt::Display for Waiver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Situation(situation) => situation.fmt(f),
            Self::ChangedFiles => f.write_str("changed-files"),
            Self::ChangedCheck => f.write_str("changed-check"),
        }
    }
}

/// What a decision depends on besides the runs.
pub struct Terms<'a> {
    pub waived: &'a [Waiver],
    /// Whether the system is known to have the files of the finding's own run.
    pub is_untouched: bool,
    /// Whether the system's files are known to have changed since the bug was found. This is always false for a copy of
    /// the finding, and for a system outside the lab, whose files Ordeal cannot see.
    pub is_changed: bool,
    /// Whether there is time for more than the fewest passes.
    pub has_spare_time: &'a dyn Fn() -> bool,
    /// The kinds of fault that experiments have shown the bug to need.
    pub needs: &'a [String],
    /// Is told after each run how far the decision has come, once the bug's rate is known.
    pub report: &'a dyn Fn(Progress),
}

/// How many runs have passed, and how many must.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Progress {
    pub runs: usize,
    pub passes: usize,
    /// The fewest passes that show a fix.
    pub fewest: usize,
    /// The passes after which the replay ends, as long as it has the time.
    pub wanted: usize,
}

impl Terms<'_> {
    /// What a pass of `target` must reach. The failing runs may share a situation by chance. So one that no experiment
    /// has shown to be needed is required only while most runs lack it, as they do if a change has removed it.
    fn required(&self, evidence: &Evidence, target: &Side<'_>) -> Required {
        let is_needed = |it: &Situation| matches!(it, Situation::Fault(family) if self.needs.iter().any(|need| includes(fault_kind(family), need)));
        let is_usual = |situation: &Situation| {
            let reached = target.runs.iter().filter(|it| it.reached.contains(situation));
            reached.count() >= target.runs.len().div_ceil(2).max(1)
        };
        let is_waived = |it: &Situation| self.waived.contains(&Waiver::Situation(it.clone()));
        (evidence.required).only(|it| !is_waived(it) && (is_needed(it) || !is_usual(it)))
    }
}

/// Makes one run, which tries to reach these situations. Returns `None` if the budget has ended.
type Run<'a> = dyn FnMut(&Required) -> Result<Option<Observation>> + 'a;

/// A system under test, and its runs in this replay.
pub struct Side<'a> {
    pub run: Box<Run<'a>>,
    pub fingerprint: String,
    pub runs: Vec<Observation>,
}

impl Side<'_> {
    /// `None` if no more can be run.
    fn run_once(&mut self, required: &Required) -> Result<Option<Observation>> {
        if self.obstacle(required).is_some() {
            return Ok(None);
        }
        let run = (self.run)(required)?;
        self.runs.extend(run.clone());
        Ok(run)
    }

    fn rate(&self, required: &Required) -> Rate {
        self.runs.iter().map(|it| Rate::of([&required.judge(it)])).sum()
    }

    /// Counts the passing runs that kept the seed and the fault times with which the bug's rate was measured. That rate
    /// applies only to such runs, because a varied run may show the bug much less often.
    fn exact_passes(&self, required: &Required) -> usize {
        self.runs
            .iter()
            .filter(|it| !it.is_varied && required.judge(it).is_pass())
            .count()
    }

    /// The last outcome, if so many runs in a row have neither passed nor failed that more would be wasted.
    fn obstacle(&self, required: &Required) -> Option<Recurrence> {
        let outcomes = self.runs.iter().rev().map(|it| required.judge(it));
        let mut wasted = outcomes.take_while(|it| Rate::of([it]).runs == 0);
        let last = wasted.next()?;
        let limit = match last {
            Recurrence::Broken(_) => 2,
            // A situation may take luck, or a longer fault.
            Recurrence::Missed(_) => 8,
            _ => 5,
        };
        (wasted.count() + 1 >= limit + self.rate(required).runs).then_some(last)
    }
}

#[derive(Debug, Clone, PartialEq)]
pub enum Decision {
    Back,
    Gone,
    AnotherBug(Vec<Signature>),
    /// The runs could not have shown the bug. The last had this outcome.
    Untested(Recurrence),
    /// The finding is from elsewhere, and has not failed on this machine.
    NotReproducedHere,
    /// The system has failed with the same files.
    Unchanged,
    /// The system's rule or consistency model now accepts the finding's history.
    WeakerCheck,
    /// The declarations that the finding rests on have changed, so the system may no longer be checked for it.
    ChangedCheck,
    /// The bug has never come back, so its rate is not known.
    Unmeasured,
    /// A run failed while other runs were in progress, but did not fail when repeated on its own.
    Unconfirmed,
    /// The budget ran out too early. Accepting the fix takes `needed` passing runs with the finding's own seed and
    /// fault times, but there were only `exact` such runs.
    TooFewPasses {
        needed: usize,
        exact: usize,
    },
}

impl Decision {
    pub fn grade(&self) -> Grade {
        match self {
            Self::Back => Grade::Fail,
            Self::Gone => Grade::Pass,
            _ => Grade::Inconclusive,
        }
    }
}

/// Runs `target`, and adds to the evidence what that and the `original` show. Also returns the rate without the runs
/// of `target`, and the rate of those.
pub fn decide(
    evidence: &mut Evidence,
    target: &mut Side<'_>,
    mut original: Option<Side<'_>>,
    terms: &Terms<'_>,
) -> Result<(Decision, Rate, Rate)> {
    evidence.count_set_aside(Some(&target.fingerprint));
    while let Some(run) = target.run_once(&terms.required(evidence, target))?
        && !run.outcome.is_failure()
    {
        if let Some(original) = &mut original
            && evidence.rate().failed < FAILURES
            && let Some(run) = original.run_once(&Required::default())?
        {
            evidence.add(&original.fingerprint, &run);
        }
        if terms.is_changed
            && original.is_none()
            && evidence.rate().failed == 0
            && target.runs.len() >= MOST_UNMEASURED
        {
            break;
        }
        // A rate from elsewhere proves nothing, but tells when to give up.
        let rate = match evidence.rate() {
            Rate { failed: 0, .. } => evidence.affected().map(|(_, rate)| rate).sum(),
            here => here,
        };
        let Some(passes) = rate.passes_for_fix() else {
            continue;
        };
        let required = terms.required(evidence, target);
        let progress = Progress {
            runs: target.runs.len(),
            passes: target.rate(&required).runs,
            fewest: *passes.start(),
            wanted: *if (terms.has_spare_time)() {
                passes.end()
            } else {
                passes.start()
            },
        };
        if progress.passes >= progress.wanted && target.exact_passes(&required) >= progress.fewest {
            break;
        }
        (terms.report)(progress);
    }
    let (before, decision) = (evidence.rate(), conclude(evidence, target, terms));
    let mut system = target.fingerprint.clone();
    if decision != Decision::Back && evidence.has_failed(&system) {
        system.insert(0, SET_ASIDE);
    }
    for run in &target.runs {
        evidence.add(&system, run);
    }
    if decision == Decision::Back {
        evidence.count_set_aside(None);
        measure(evidence, target)?;
    }
    Ok((decision, before, target.rate(&terms.required(evidence, target))))
}

fn conclude(evidence: &Evidence, target: &Side<'_>, terms: &Terms<'_>) -> Decision {
    let required = terms.required(evidence, target);
    let now = target.rate(&required);
    if now.failed > 0 {
        return Decision::Back;
    }
    if let Some(run) = target.runs.iter().find(|it| !it.outcome.others().is_empty()) {
        return Decision::AnotherBug(run.outcome.others().to_vec());
    }
    let last = target.runs.last().filter(|_| now.runs == 0);
    if let Some(outcome) = (target.obstacle(&required)).or(last.map(|it| required.judge(it))) {
        return Decision::Untested(outcome);
    }
    let has_failed = terms.is_untouched || evidence.has_failed(&target.fingerprint);
    match evidence.rate().passes_for_fix() {
        None if evidence.place.is_empty() => Decision::Unmeasured,
        None => Decision::NotReproducedHere,
        Some(_) if has_failed && !terms.waived.contains(&Waiver::ChangedFiles) => Decision::Unchanged,
        Some(passes) if target.exact_passes(&required) < *passes.start() => Decision::TooFewPasses {
            needed: *passes.start(),
            exact: target.exact_passes(&required),
        },
        Some(_) => Decision::Gone,
    }
}

/// Measures the rate on a system that has the bug. Once that has been fixed in place, it is too late.
pub fn measure(evidence: &mut Evidence, target: &mut Side<'_>) -> Result<()> {
    while evidence.rate().failed < FAILURES
        && evidence.rate().runs.max(target.runs.len()) < MOST_MEASURED
        && let Some(run) = target.run_once(&Required::default())?
    {
        evidence.add(&target.fingerprint, &run);
    }
    Ok(())
}
