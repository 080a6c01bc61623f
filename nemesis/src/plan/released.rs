//! The released plan types, which hold a [`Fault`]: adapters to [`FaultPlan`].

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{FaultPlan, FaultPlanOptions, FaultStep, PlanError, PlanEvent, Preset, specs_named};
use crate::backend::Unsupported;
use crate::fault::duration::Span;
use crate::fault::{Ability, Fault, FaultSpec};

/// See [`FaultStep`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Step {
    /// Its start, from the beginning of the run.
    pub at: Span,
    /// The fault.
    pub fault: Fault,
    /// The time until it is undone.
    pub lasting: Span,
    /// The time to recover after that.
    pub recovery: Span,
}

/// See [`FaultPlan`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    /// The seed that it was made from.
    pub seed: u64,
    /// The length of the whole run.
    pub length: Span,
    /// The steps, in order of time.
    pub steps: Vec<Step>,
}

/// See [`FaultPlanOptions`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PlanOptions {
    /// The faults to choose from, by family.
    pub families: Vec<Vec<Fault>>,
    /// Length of the whole run.
    pub length: Span,
    /// Fault-free time at the start.
    pub first: Span,
    /// Shortest and longest time that a fault is active.
    pub lasting: (Span, Span),
    /// Shortest and longest time to recover after a fault.
    pub recovery: (Span, Span),
    /// Fault-free time at the end.
    pub calm: Span,
    /// Maximum number of faults active at the same time.
    pub at_once: usize,
}

/// Implements a conversion between the two plan types.
macro_rules! convert {
    ($from:ident => $to:ident, $step:ident) => {
        impl From<&$from> for $to {
            fn from(plan: &$from) -> Self {
                let steps = plan.steps.iter().map(|step| $step {
                    at: step.at,
                    fault: (&step.fault).into(),
                    lasting: step.lasting,
                    recovery: step.recovery,
                });
                Self {
                    seed: plan.seed,
                    length: plan.length,
                    steps: steps.collect(),
                }
            }
        }
    };
}

convert!(Plan => FaultPlan, FaultStep);
convert!(FaultPlan => Plan, Step);

fn converted<'a, A, B: From<&'a A>>(faults: &'a [A]) -> Vec<B> {
    faults.iter().map(B::from).collect()
}

/// See [`specs_named`].
pub fn faults_named(name: &str) -> Option<Vec<Fault>> {
    Some(converted::<FaultSpec, _>(&specs_named(name)?))
}

impl Preset {
    /// See [`Preset::specs`].
    pub fn families(&self) -> Vec<Vec<Fault>> {
        self.specs().iter().map(|family| converted(family)).collect()
    }
}

impl PlanOptions {
    /// See [`FaultPlanOptions::for_length`].
    pub fn for_length(length: Duration, families: Vec<Vec<Fault>>) -> PlanOptions {
        let times = FaultPlanOptions::for_length(length, Vec::new());
        PlanOptions {
            families,
            length: times.length,
            first: times.first,
            lasting: times.lasting,
            recovery: times.recovery,
            calm: times.calm,
            at_once: times.at_once,
        }
    }
}

impl Plan {
    /// A plan without a fault.
    pub fn calm(seed: u64, length: Duration) -> Plan {
        Plan::from(&FaultPlan::calm(seed, length))
    }

    /// Generates the plan for `seed`.
    ///
    /// # Errors
    /// As [`FaultPlan::make`].
    pub fn make(seed: u64, options: &PlanOptions) -> Result<Plan, PlanError> {
        let options = FaultPlanOptions {
            families: options.families.iter().map(|family| converted(family)).collect(),
            length: options.length,
            first: options.first,
            lasting: options.lasting,
            recovery: options.recovery,
            calm: options.calm,
            at_once: options.at_once,
        };
        Ok(Plan::from(&FaultPlan::make(seed, &options)?))
    }

    /// The starts and ends of the steps, in order. At the same instant, ends come first.
    pub fn events(&self) -> Vec<(Span, PlanEvent)> {
        FaultPlan::from(self).events()
    }

    /// When the last fault ends.
    pub fn calm_from(&self) -> Span {
        FaultPlan::from(self).calm_from()
    }

    /// Every ability that this plan requires and `can` rejects, with the reason.
    pub fn unsupported(
        &self,
        can: impl Fn(Ability) -> Result<(), Unsupported>,
    ) -> Vec<(Ability, Unsupported)> {
        let mut needs: Vec<Ability> = self.steps.iter().map(|step| step.fault.needs()).collect();
        needs.sort();
        needs.dedup();
        needs
            .into_iter()
            .filter_map(|ability| can(ability).err().map(|why| (ability, why)))
            .collect()
    }

    /// See [`FaultPlan::to_json`].
    pub fn to_json(&self) -> String {
        FaultPlan::from(self).to_json()
    }

    /// Reads a plan.
    ///
    /// # Errors
    /// As [`FaultPlan::from_json`].
    pub fn from_json(text: &str) -> Result<Plan, PlanError> {
        Ok(Plan::from(&FaultPlan::from_json(text)?))
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        FaultPlan::from(self).fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_unsupported_abilities_are_reported_at_once() {
        let families = ["kill", "clock", "disk-full"].map(|name| faults_named(name).expect("a name"));
        let options = PlanOptions::for_length(Duration::from_secs(120), families.into());
        let plan = Plan::make(5, &options).expect("a plan");
        let can = |ability| match ability {
            Ability::Kill => Ok(()),
            _ => Err(Unsupported::new("no", "never")),
        };
        let missing: Vec<Ability> = plan
            .unsupported(can)
            .into_iter()
            .map(|(ability, _)| ability)
            .collect();
        assert_eq!(missing, [Ability::Disk, Ability::Clock]);
    }
}
