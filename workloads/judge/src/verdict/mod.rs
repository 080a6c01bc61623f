//! Decides the verdict of every command. This module does no I/O and reads no clock.
//!
//! A run or an exploration is reduced to an [`Assessment`], whose [`Grade`] alone gives the exit code, the last line,
//! the JUnit tag and the level of an annotation. Commands with many runs apply one of three policies, which answer
//! different questions: did all runs pass ([`Grade::of_all`]), did a search find nothing ([`search`]), and is a bug
//! gone ([`absence`]). [`company`] decides whether a run that shared its machine with others counts at all.
//!
//! Invariants:
//! - Adding a doubt or a new finding never produces a pass.
//! - A grade depends on the kinds of the doubts, and never on their messages.

pub(crate) mod absence;
pub(crate) mod checklist;
pub(crate) mod company;
pub(crate) mod search;
#[cfg(test)]
mod tests;

use ordeal_model::{Doubt, DoubtKind, Grade, Validity};

use crate::finding::Finding;

/// What one run or exploration has shown.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Assessment {
    pub findings: Vec<Finding>,
    /// The reasons why the run is inconclusive, ordered so that causes come before their consequences.
    doubts: Vec<Doubt>,
}

impl Assessment {
    pub fn new(findings: Vec<Finding>, doubts: impl IntoIterator<Item = Doubt>) -> Self {
        let mut assessment = Self {
            findings,
            doubts: Vec::new(),
        };
        assessment.add_doubts(doubts);
        assessment
    }

    pub fn doubts(&self) -> &[Doubt] {
        &self.doubts
    }

    pub fn has_doubt(&self, kind: DoubtKind) -> bool {
        self.doubts.iter().any(|it| it.kind == kind)
    }

    /// Whether it has a doubt that other trials cannot remove.
    pub fn has_suspicion(&self) -> bool {
        self.doubts.iter().any(|it| it.kind.is_suspicion())
    }

    pub fn add_doubts(&mut self, doubts: impl IntoIterator<Item = Doubt>) {
        self.doubts.extend(doubts);
        self.doubts.sort_by_key(|it| it.kind);
    }

    /// The messages of the doubts that reports list. An undecided check is omitted, because a report shows it as the
    /// headline.
    pub fn listed_doubts(&self) -> Vec<String> {
        let listed = self
            .doubts
            .iter()
            .filter(|it| it.kind != DoubtKind::CheckUndecided);
        listed.map(|it| it.message.clone()).collect()
    }

    /// Removes the doubts that the known bugs explain. Call this after a control run, which omits the trigger of those
    /// bugs, has passed.
    pub fn resolve_by_control(&mut self) {
        let has_stopped = (self.findings.iter()).any(|it| it.known.is_some() && it.signature.stops_the_run());
        self.doubts.retain(|it| match it.kind {
            DoubtKind::HiddenByKnownBug => false,
            kind => !(has_stopped && kind.follows_from_a_stop()),
        });
    }

    /// Grades the run. Known bugs do not make it fail, but any doubt still makes it inconclusive.
    pub fn grade(&self) -> Grade {
        if self.findings.iter().any(|it| it.known.is_none()) {
            Grade::Fail
        } else if !self.doubts.is_empty() {
            Grade::Inconclusive
        } else if !self.findings.is_empty() {
            Grade::KnownOnly
        } else {
            Grade::Pass
        }
    }

    /// Whether the system kept its promises. Unlike `grade`, this counts known bugs as violations.
    pub fn validity(&self) -> Validity {
        match self.grade() {
            Grade::Pass => Validity::Valid,
            _ if self.findings.is_empty() => Validity::Unknown,
            _ => Validity::Invalid,
        }
    }
}
