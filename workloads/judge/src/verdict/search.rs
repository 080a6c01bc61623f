//! Decides the verdict of a hunt. It passes if its checklist is complete, and no trial has left a finding or a suspicion.

use ordeal_model::Grade;

use super::Assessment;
use super::checklist::Checklist;

/// How one run affects the verdict of the search.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Contribution {
    NewBug,
    /// The run hit a known bug that may hide other bugs.
    KnownBug,
    Pass,
    /// The run has a doubt that no other run can remove.
    Suspicion,
    /// The end of the budget stopped the run.
    CutShort,
    /// The run has tested too little.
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
    pub runs: Vec<Contribution>,
    /// The result of the crash states, if they had a turn.
    pub crash_stage: Option<&'a Assessment>,
    pub checklist: &'a Checklist,
    pub end: End,
}

/// The verdict of a search, with its reason. A variant's `usize` is the index of the run responsible.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Conclusion {
    Found(usize),
    FoundByCrashStage,
    Broken,
    Unfinished,
    Suspected(usize),
    SuspectedByCrashStage,
    OnlyKnownBugs,
    Incomplete,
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

impl HuntRuns<'_> {
    pub fn conclude(&self) -> Conclusion {
        let first = |wanted| self.runs.iter().position(|it| *it == wanted);
        let finished = self.runs.len() - self.count(Contribution::CutShort);
        let is_all = |wanted| self.count(wanted) > 0 && self.count(wanted) >= finished;
        if let Some(run) = first(Contribution::NewBug) {
            Conclusion::Found(run)
        } else if self.crash_stage.is_some_and(|it| it.grade() == Grade::Fail) {
            Conclusion::FoundByCrashStage
        } else if self.end == End::Broken || self.end == End::Finished && is_all(Contribution::Broken) {
            Conclusion::Broken
        } else if self.end != End::Finished {
            Conclusion::Unfinished
        } else if let Some(run) = first(Contribution::Suspicion) {
            Conclusion::Suspected(run)
        } else if self.crash_stage.is_some_and(Assessment::has_suspicion) {
            Conclusion::SuspectedByCrashStage
        } else if self.count(Contribution::Pass) == 0 && self.count(Contribution::KnownBug) > 0 {
            Conclusion::OnlyKnownBugs
        } else if self.checklist.is_complete() {
            Conclusion::Passed
        } else {
            Conclusion::Incomplete
        }
    }

    pub fn count(&self, wanted: Contribution) -> usize {
        self.runs.iter().filter(|it| **it == wanted).count()
    }
}
