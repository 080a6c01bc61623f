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
pub(crate) mod company;
mod doubt;
mod grade;
pub(crate) mod search;
pub(crate) mod situation;
#[cfg(test)]
mod tests;

pub(crate) use doubt::{Doubt, DoubtKind};
pub(crate) use grade::{Grade, Validity};

use crate::finding::{Contrast, Finding};

/// What one run or exploration has shown.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Assessment {
    pub(crate) findings: Vec<Finding>,
    /// The reasons why the run is inconclusive, ordered so that causes come before their consequences.
    doubts: Vec<Doubt>,
}

impl Assessment {
    pub(crate) fn new(findings: Vec<Finding>, doubts: impl IntoIterator<Item = Doubt>) -> Self {
        let mut assessment = Self {
            findings,
            doubts: Vec::new(),
        };
        assessment.add_doubts(doubts);
        assessment
    }

    pub(crate) fn doubts(&self) -> &[Doubt] {
        &self.doubts
    }

    pub(crate) fn has_doubt(&self, kind: DoubtKind) -> bool {
        self.doubts.iter().any(|it| it.kind == kind)
    }

    pub(crate) fn add_doubts(&mut self, doubts: impl IntoIterator<Item = Doubt>) {
        self.doubts.extend(doubts);
        self.doubts.sort_by_key(|it| it.kind);
    }

    /// The messages of the doubts that reports list. An undecided check is omitted, because a report shows it as the
    /// headline.
    pub(crate) fn listed_doubts(&self) -> Vec<String> {
        let listed = self
            .doubts
            .iter()
            .filter(|it| it.kind != DoubtKind::CheckUndecided);
        listed.map(|it| it.message.clone()).collect()
    }

    /// Removes the doubts that the known bugs explain. Call this after a control run, which omits the trigger of those
    /// bugs, has passed.
    pub(crate) fn resolve_by_control(&mut self) {
        let has_stopped = (self.findings.iter()).any(|it| it.known.is_some() && it.signature.stops_the_run());
        self.doubts.retain(|it| match it.kind {
            DoubtKind::HiddenByKnownBug => false,
            kind => !(has_stopped && kind.follows_from_a_stop()),
        });
    }

    /// Keeps the new findings of a run whose nodes had different addresses for each other only if its `control`, which
    /// had the same addresses everywhere, has found a bug too.
    pub(crate) fn apply_address_control(&mut self, control: Option<&Contrast>) {
        let why = match control {
            Some(Contrast::Skipped) => return,
            Some(Contrast::Finished { failures, .. }) if !failures.is_empty() => return,
            Some(Contrast::Finished { folder, .. }) => {
                format!(
                    "a control run without that change, and so without link faults, found nothing ({})",
                    folder.display()
                )
            }
            Some(Contrast::Inconclusive { reason }) => {
                format!("the control run without that change could not tell: {reason}")
            }
            None => "no control run without that change has finished".to_owned(),
        };
        self.findings.retain(|it| it.known.is_some());
        self.add_doubts([DoubtKind::AddressesChanged.because(format!(
            "to inject link faults, Ordeal gave each node other addresses for its peers, which breaks a correct store \
             that hashes them; {why}. Write {{advertise}} in `member` and wherever a node names itself, or use the \
             full lab"
        ))]);
    }

    /// Grades the run. Known bugs do not make it fail, but any doubt still makes it inconclusive.
    pub(crate) fn grade(&self) -> Grade {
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
    pub(crate) fn validity(&self) -> Validity {
        match self.grade() {
            Grade::Pass => Validity::Valid,
            _ if self.findings.is_empty() => Validity::Unknown,
            _ => Validity::Invalid,
        }
    }
}
