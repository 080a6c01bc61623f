//! Refuses the faults that a system does not promise to withstand. Every fault passes here, whoever has asked for it.

use std::collections::BTreeSet;

use super::{Nemesis, NemesisError};
use crate::fault::effect::{Effect, ProcessChange};
use crate::fault::target::Target;
use crate::fault::{Exclusions, FaultKind, FaultSpec};

/// How often a random target is drawn until it spares the excluded nodes.
const DRAWS: u64 = 32;

impl Nemesis {
    /// Refuses these faults from now on.
    pub fn exclude(&mut self, exclusions: Exclusions) {
        self.exclusions = exclusions;
    }

    /// Fails if `fault` is excluded whichever nodes it hits.
    pub(super) fn require_permitted(&self, fault: &FaultSpec) -> Result<(), NemesisError> {
        match self.exclusions.rule(fault) {
            Some(name) => Err(NemesisError::Excluded(name.to_owned())),
            None => Ok(()),
        }
    }

    /// The effect of `kind` and its description, on nodes at which it is permitted.
    pub(super) fn permitted_effect(&mut self, kind: &FaultKind) -> Result<(Effect, String), NemesisError> {
        let stream = self.choices;
        let is_random = matches!(
            kind.target(),
            Some(Target::One | Target::Minority | Target::Majority)
        );
        let mut drawn = self.draw_effect(kind);
        for draw in 1..DRAWS {
            if !is_random || !matches!(drawn, Err(NemesisError::Excluded(_))) {
                break;
            }
            self.choices = stream.wrapping_add(draw << 32);
            drawn = self.draw_effect(kind);
        }
        self.choices = stream;
        drawn
    }

    fn draw_effect(&self, kind: &FaultKind) -> Result<(Effect, String), NemesisError> {
        let (effect, description) = self.effect_for(kind)?;
        let hit = effect.processes.keys().chain(effect.disks.keys());
        let mut hit = BTreeSet::from_iter(hit.chain(effect.clocks.keys()).cloned());
        if hit.is_empty() {
            return Ok((effect, description));
        }
        if let Some(name) = self.exclusions.rule_at(kind, Target::Leader)
            && self.leader().is_some_and(|leader| hit.contains(&leader))
        {
            return Err(NemesisError::Excluded(name.to_owned()));
        }
        // Faults that overlap can take down more nodes than each of them may.
        if effect.processes.values().any(|it| *it != ProcessChange::Pause) {
            let active = self.desired().flat_map(|it| &it.entry.effect.processes);
            let down = active.filter(|(_, change)| **change != ProcessChange::Pause);
            hit.extend(down.map(|(node, _)| node.clone()));
        }
        match (self.exclusions).rule_at(kind, Target::Named(hit.into_iter().collect())) {
            Some(name) => Err(NemesisError::Excluded(name.to_owned())),
            None => Ok((effect, description)),
        }
    }
}
