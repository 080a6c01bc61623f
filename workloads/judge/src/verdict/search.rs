//! Decides the verdict of a hunt. Some fault plans are too harsh to give a conclusive result, so a hunt can pass even
//! if some of its runs are inconclusive.

use std::collections::BTreeSet;

use ordeal_model::{DoubtKind, Grade};

use super::Assessment;

/// A search passes only if at least one in every `PASSES_OF` runs has passed.
const PASSES_OF: usize = 3;

/// How one run affects the verdict of the search.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Contribution {
    NewBug,
    /// The run hit a known bug that may hide other bugs, so it counts neither for nor against a pass.
    KnownBug,
    Pass,
    /// The run ended before the system had recovered.
    Unrecovered,
    /// The store misbehaved, without enough evidence for a finding.
    Unconfirmed,
    /// A user-defined rule reached no verdict, so the run may have violated it.
    RuleOpen,
    /// The nodes' traffic bypassed the proxies that inject link faults. The same may have happened unnoticed in the
    /// other runs.
    Bypassed,
    /// The end of the budget stopped the run, so it counts neither for nor against a pass.
    CutShort,
    Inconclusive,
    Broken,
}

/// The state of a search.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    Running,
    Finished,
    Interrupted,
    /// It gave up, because run after run had no verdict.
    Broken,
}

pub struct HuntRuns<'a> {
    /// Each run, with the families of the faults that took effect in it.
    pub runs: Vec<(Contribution, BTreeSet<&'a str>)>,
    /// The result of the crash states, if they had a turn.
    pub crash_stage: Option<&'a Assessment>,
    /// Whether it has faults to inject.
    pub has_faults: bool,
    /// Whether some classic scenario has had no conclusive run.
    pub lacks_classics: bool,
    /// Whether the store promises a failover, and had none in a conclusive run.
    pub lacks_failover: bool,
    /// Whether the store promises durability, and keeps its files where no power failure reaches them.
    pub lacks_disk: bool,
    pub end: End,
}

/// The verdict of a search, with its reason. A variant's `usize` is the index of the run responsible.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Conclusion {
    Found(usize),
    FoundByCrashStage,
    Broken,
    Unfinished,
    Unrecovered(usize),
    Unconfirmed(usize),
    RuleOpen(usize),
    Bypassed(usize),
    CrashStageInconclusive,
    OnlyKnownBugs,
    TooFewPasses,
    NoPassWithFaults,
    MostFaultsUndecided,
    ClassicsUntried,
    NeverFailedOver,
    DurabilityUntested,
    Passed,
}

impl Conclusion {
    pub fn grade(self) -> Grade {
        match self {
            Self::Found(_) | Self::FoundByCrashStage => Grade::Fail,
            Self::Broken => Grade::Broken,
            Self::Passed => Grade::Pass,
            _ => Grade::Inconclusive,
        }
    }
}

/// Whether the doubts about a turn of crash states keep a hunt from passing. Running out of time does not.
pub fn prevents_pass(turn: &Assessment) -> bool {
    turn.doubts().iter().any(|it| it.kind != DoubtKind::OutOfTime)
}

impl HuntRuns<'_> {
    pub fn conclude(&self) -> Conclusion {
        let first = |wanted| self.runs.iter().position(|(it, _)| *it == wanted);
        let finished = self.runs.len() - self.count(Contribution::CutShort);
        let is_all = |wanted| self.count(wanted) > 0 && self.count(wanted) >= finished;
        let decided = self.faults(|it| it == Contribution::Pass);
        if let Some(run) = first(Contribution::NewBug) {
            Conclusion::Found(run)
        } else if self.crash_stage.is_some_and(|it| it.grade() == Grade::Fail) {
            Conclusion::FoundByCrashStage
        } else if self.end == End::Broken || self.end == End::Finished && is_all(Contribution::Broken) {
            Conclusion::Broken
        } else if self.end != End::Finished {
            Conclusion::Unfinished
        } else if let Some(run) = first(Contribution::Unrecovered) {
            Conclusion::Unrecovered(run)
        } else if let Some(run) = first(Contribution::Unconfirmed) {
            Conclusion::Unconfirmed(run)
        } else if let Some(run) = first(Contribution::RuleOpen) {
            Conclusion::RuleOpen(run)
        } else if let Some(run) = first(Contribution::Bypassed) {
            Conclusion::Bypassed(run)
        } else if self.crash_stage.is_some_and(prevents_pass) {
            Conclusion::CrashStageInconclusive
        } else if self.lacks_disk {
            Conclusion::DurabilityUntested
        } else if is_all(Contribution::KnownBug) {
            Conclusion::OnlyKnownBugs
        } else if self.lacks_classics || finished == 0 {
            Conclusion::ClassicsUntried
        } else if self.count(Contribution::Pass) * PASSES_OF < finished - self.count(Contribution::KnownBug) {
            Conclusion::TooFewPasses
        } else if self.has_faults && decided.is_empty() {
            Conclusion::NoPassWithFaults
        } else if self.undecided_faults().len() > decided.len() {
            Conclusion::MostFaultsUndecided
        } else if self.lacks_failover {
            Conclusion::NeverFailedOver
        } else {
            Conclusion::Passed
        }
    }

    pub fn count(&self, wanted: Contribution) -> usize {
        self.runs.iter().filter(|(it, _)| *it == wanted).count()
    }

    /// The fault families that took effect in some run, but never in a run that passed. Runs that hit a known bug or
    /// were cut short are ignored.
    pub fn undecided_faults(&self) -> Vec<&str> {
        let tried = self.faults(|it| !matches!(it, Contribution::KnownBug | Contribution::CutShort));
        Vec::from_iter(&tried - &self.faults(|it| it == Contribution::Pass))
    }

    fn faults(&self, is_wanted: impl Fn(Contribution) -> bool) -> BTreeSet<&str> {
        let runs = self.runs.iter().filter(|(it, _)| is_wanted(*it));
        runs.flat_map(|(_, faults)| faults).copied().collect()
    }
}
