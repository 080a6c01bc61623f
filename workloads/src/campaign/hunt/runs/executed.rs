//! What became of a run's plan: how far it got, which triggers fired, and which fault led to the violation.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::Duration;

use nemesis::plan::{FaultPlan, FaultStep};
use nemesis::{FaultKind, FaultSpec};
use ordeal_judge::Control;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The course of one run.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Executed {
    /// How many steps of the given plan it got through.
    pub(crate) steps: usize,
    /// The names of the events that fired a trigger.
    pub(crate) fired: BTreeSet<String>,
    /// The names of the events that a trigger waited for in vain.
    pub(crate) unfired: BTreeSet<String>,
    /// The faults that waited for an event, with their outcomes.
    pub(crate) points: Vec<FaultSpec>,
    /// The holds that the run tried.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) holds: Vec<FaultSpec>,
    /// `None` unless the run is invalid, and a fault preceded the violation.
    pub(crate) suspect: Option<Suspect>,
    /// Whether the checker found the history valid. The run may still be inconclusive.
    pub(crate) is_history_valid: bool,
    /// Whether it passed despite known bugs, with all its faults. The search need not avoid those.
    pub(crate) passed_despite_bugs: bool,
}

/// The fault that the diagnosis blames, or else the last one before the violation.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Suspect {
    /// Its family, or the name of its action or script.
    pub(crate) label: String,
    /// The number of steps of the given plan up to and including it.
    pub(crate) steps: usize,
}

impl Executed {
    /// Reads the run in `folder`, which was given the steps `planned`.
    pub(crate) fn read(folder: &Path, planned: &[FaultStep], has_passed: bool) -> Option<Self> {
        let plan = FaultPlan::from_json(&fs::read_to_string(folder.join("plan.json")).ok()?).ok()?;
        let results: Value = serde_json::from_slice(&fs::read(folder.join("results.json")).ok()?).ok()?;
        let mut course = Self::of(planned, &plan.steps, &results);
        if has_passed && results["valid"] == false && Control::read(folder).is_none() {
            (course.passed_despite_bugs, course.suspect) = (true, None);
        }
        Some(course)
    }

    /// Matches the `executed` steps with the `planned` ones. `executed` has the real times, and lacks the steps that
    /// were refused.
    fn of(planned: &[FaultStep], executed: &[FaultStep], results: &Value) -> Self {
        let blamed = results["diagnosis"]["fault"]["from_ns"]
            .as_u64()
            .map(Duration::from_nanos);
        let violated = results["violation"]["at_s"].as_f64().map(Duration::from_secs_f64);
        let until = blamed.or(violated).unwrap_or(Duration::MAX);
        let mut course = Self {
            is_history_valid: results["analysis"]["valid"] == true,
            ..Self::default()
        };
        let mut latest = Duration::ZERO;
        for step in executed {
            // A planned sweep is executed as one step for each hold that it tries, so any executed hold matches any
            // planned one.
            let is_hold = |step: &FaultStep| matches!(step.fault.kind, FaultKind::Hold { .. });
            course.holds.extend(is_hold(step).then(|| step.fault.clone()));
            let is_same = |other: &FaultStep| match (&other.fault.kind, &step.fault.kind) {
                (FaultKind::Storm { .. }, FaultKind::Script(_)) => true,
                (planned, executed) => planned == executed || is_hold(other) && is_hold(step),
            };
            let skipped = planned[course.steps..].iter().position(is_same);
            course.steps += skipped.map_or(0, |skipped| skipped + 1);
            let mut injected = Some(step.at.0);
            if let Some(trigger) = &step.fault.trigger {
                injected = trigger.outcome.as_ref().and_then(|outcome| Some(outcome.at?.0));
                let events = if injected.is_some() {
                    &mut course.fired
                } else {
                    &mut course.unfired
                };
                course.points.push(step.fault.clone());
                events.insert(trigger.event.name().to_owned());
            }
            if let Some(at) = injected.filter(|at| results["valid"] == false && (latest..=until).contains(at))
            {
                latest = at;
                // A storm is executed as a script with the name `storm`.
                let label = match &step.fault.kind {
                    FaultKind::Script(script) => script.name.clone(),
                    _ => crate::campaign::hunt::space::faults::plain(&step.fault).label(),
                };
                course.suspect = Some(Suspect {
                    label,
                    steps: course.steps,
                });
            }
        }
        course
    }
}

#[cfg(test)]
mod tests {
    use nemesis::fault::{Event, Trigger};
    use serde_json::json;

    use super::*;
    use crate::campaign::hunt::space::faults::named;

    #[test]
    fn the_suspect_is_found_in_a_plan_that_slipped_and_lost_a_step() {
        let step =
            |second, name| FaultStep::new(Duration::from_secs(second), named(name).remove(0), Duration::ZERO);
        let names = [
            "kill-one",
            "kill-leader",
            "pause-one",
            "kill-all",
            "partition-one",
            "kill-one",
        ];
        let planned: Vec<_> = (1..)
            .zip(names)
            .map(|(second, name)| step(second, name))
            .collect();
        let mut executed = [
            step(1, "kill-one"),
            step(10, "pause-one"),
            step(20, "kill-all"),
            step(30, "partition-one"),
        ];
        executed[2].fault.trigger = Some(Trigger::new(Event::Rejoin));
        let suspect = |results| {
            let course = Executed::of(&planned, &executed, &results);
            assert_eq!((course.steps, course.unfired), (5, ["rejoin".to_owned()].into()));
            course.suspect.map(|suspect| (suspect.label, suspect.steps))
        };
        let at = |second: f64| json!({"valid": false, "violation": {"at_s": second}});
        assert_eq!(suspect(at(25.0)), Some(("pause".to_owned(), 3)));
        assert_eq!(suspect(at(0.5)), None);
        assert_eq!(suspect(json!({"valid": true})), None);
        let mut blamed = at(35.0);
        blamed["diagnosis"] = json!({"fault": {"from_ns": 1_000_400_000}});
        assert_eq!(suspect(blamed), Some(("kill".to_owned(), 1)));
    }

    #[test]
    fn storm_is_the_suspect_although_it_is_executed_as_a_script() {
        let step = |fault| FaultStep::new(Duration::ZERO, fault, Duration::from_secs(9));
        let script = json!({"fault": "script", "name": "storm", "repeat": 1, "steps": [{"kill": "n1"}]});
        let executed = [step(serde_json::from_value(script).expect("a script"))];
        let planned = [step(named("storm").remove(0))];
        let suspect = Executed::of(&planned, &executed, &json!({"valid": false})).suspect;
        let label = planned[0].fault.label();
        assert_eq!(suspect, Some(Suspect { label, steps: 1 }));
    }
}
