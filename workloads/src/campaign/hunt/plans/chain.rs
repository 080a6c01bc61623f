//! Joins scenarios into the plan of one run, so that they share a cluster.
//!
//! The scenarios also share one history, which begins with the empty cluster. So the checker knows every write that the
//! cluster ever received, and the run's command reproduces a finding together with the scenarios before it.

use std::time::Duration;

use nemesis::fault::DiskFault;
use nemesis::plan::FaultStep;
use nemesis::{FaultKind, Span};
use ordeal_model::System;
use ordeal_runner::promises_recovery;

use crate::campaign::hunt::runs::experiment::{Scenario, Stage};
use crate::campaign::hunt::space::faults::is_damage;

/// The run's `--check-gap`. The gap between two scenarios is longer than this, so the run reads the keys through every
/// node after each scenario.
pub(crate) const CHECK_GAP: Duration = Duration::from_millis(1200);
/// The time between two scenarios, in addition to the second that their own plans leave.
const BETWEEN: Duration = Duration::from_millis(600);

/// The plan of one scenario.
pub(crate) struct Link {
    pub(crate) scenario: Scenario,
    pub(crate) steps: Vec<FaultStep>,
    pub(crate) length: Duration,
}

impl Link {
    /// Whether this scenario must be the last of its run, because the cluster may have lost a replica or stopped
    /// serving after it. A further scenario could then exceed what the system promises to withstand.
    fn is_final(&self, system: &System, nodes: u8) -> bool {
        self.steps.iter().any(|FaultStep { fault, .. }| {
            is_damage(fault)
                || !promises_recovery(system, nodes.into(), fault)
                || matches!(
                    fault.kind,
                    FaultKind::Membership { .. }
                        | FaultKind::Disk {
                            disk: DiskFault::Full | DiskFault::Errors { .. },
                            ..
                        }
                )
        })
    }
}

/// The scenarios of one run.
pub(crate) struct Chain<'a> {
    system: &'a System,
    nodes: u8,
    links: Vec<Link>,
}

impl<'a> Chain<'a> {
    pub(crate) fn new(system: &'a System, nodes: u8, first: Link) -> Self {
        Self {
            system,
            nodes,
            links: vec![first],
        }
    }

    pub(crate) fn length(&self) -> Duration {
        self.links
            .iter()
            .map(|link| link.length + BETWEEN)
            .sum::<Duration>()
            - BETWEEN
    }

    /// Adds a scenario at the end, or just before the one that must be last. Drops it if both must be last, or if the
    /// run would then outlast `limit`.
    pub(crate) fn offer(&mut self, link: Link, limit: Duration) {
        let is_closed = self
            .links
            .last()
            .is_some_and(|last| last.is_final(self.system, self.nodes));
        if !(is_closed && link.is_final(self.system, self.nodes))
            && self.length() + BETWEEN + link.length <= limit
        {
            self.links.insert(self.links.len() - usize::from(is_closed), link);
        }
    }

    /// The scenarios in order, and the steps of them all.
    pub(crate) fn finish(self) -> (Vec<Stage>, Vec<FaultStep>) {
        let (mut stages, mut steps, mut start) = (Vec::new(), Vec::new(), Duration::ZERO);
        for link in self.links {
            stages.push(Stage {
                scenario: link.scenario,
                step: steps.len(),
            });
            for mut step in link.steps {
                step.at = Span(start + step.at.0);
                steps.push(step);
            }
            start += link.length + BETWEEN;
        }
        (stages, steps)
    }
}
