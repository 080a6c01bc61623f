//! The situations without which a pass says nothing about a bug.

use std::collections::BTreeSet;

use ordeal_model::Situation;
use serde::{Deserialize, Serialize};

use super::{Observation, Recurrence};

/// What the failing runs had in common, apart from what the defect itself may have caused. `None` before the first.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Required(Option<BTreeSet<Situation>>);

impl Required {
    /// A run of an older version has recorded nothing, and is ignored.
    pub fn add_failure(&mut self, reached: &BTreeSet<Situation>) {
        if !reached.is_empty() {
            let common = self.0.get_or_insert_with(|| reached.clone());
            common.retain(|it| it.survives_fix() && reached.contains(it));
        }
    }

    pub fn only(&self, keep: impl Fn(&Situation) -> bool) -> Self {
        let mut part = self.clone();
        part.0.iter_mut().for_each(|common| common.retain(&keep));
        part
    }

    /// The run's outcome, or [`Recurrence::Missed`] if it passed without one of the situations.
    pub fn judge(&self, run: &Observation) -> Recurrence {
        let missed = self.0.iter().flat_map(|common| common.difference(&run.reached));
        match Vec::from_iter(missed.cloned()) {
            missed if run.outcome.is_pass() && !missed.is_empty() => Recurrence::Missed(missed),
            _ => run.outcome.clone(),
        }
    }
}
