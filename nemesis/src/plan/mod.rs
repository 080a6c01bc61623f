//! Fault schedules, generated from a seed.
//!
//! A plan is a list of steps, each with a start time, a fault, a duration and a recovery time. Steps name targets
//! ("the leader", "a minority"), which the nemesis resolves to nodes when the step is due, also from a seed. Every
//! plan ends with a fault-free period.

mod catalogue;
mod triggered;

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use rand::rngs::ChaCha8Rng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use serde::{Deserialize, Serialize};

use crate::fault::{FaultKind, FaultSpec, Trigger};
use units::Span;

pub use catalogue::{FAULT_NAMES, OVERRIDABLE_FAULT_NAMES, PRESETS, Preset, specs_named};
pub use triggered::triggered_names;

/// One step of a plan.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FaultStep {
    /// Start time within the run. A fault with a [trigger](FaultSpec::trigger) starts to wait for its event then.
    pub at: Span,
    /// The fault to inject.
    pub fault: FaultSpec,
    /// How long until it is undone. Zero for momentary faults.
    pub lasting: Span,
    /// Time from the undo until another fault may take its slot.
    pub recovery: Span,
}

impl FaultStep {
    /// A step without time to recover after it.
    pub fn new(at: Duration, fault: FaultSpec, lasting: Duration) -> FaultStep {
        FaultStep {
            at: Span(at),
            fault,
            lasting: Span(lasting),
            recovery: Span::default(),
        }
    }
}

/// A schedule of faults.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FaultPlan {
    /// The seed that it was made from.
    pub seed: u64,
    /// Length of the whole run, including the fault-free period after the last step.
    pub length: Span,
    /// The steps, ordered by start time.
    pub steps: Vec<FaultStep>,
}

/// Options for generating a plan.
#[derive(Clone, Debug, PartialEq)]
pub struct FaultPlanOptions {
    /// The faults to choose from, grouped by family (all variants of `kill` are one family). Every family is used
    /// before any repeats, starting with one of each kind. Faults within a family also take turns.
    pub families: Vec<Vec<FaultSpec>>,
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

impl FaultPlanOptions {
    /// Scales the times to a run of this length. A fault lasts a tenth to a fifth of it (at most 15 s), recovery
    /// takes about half as long, and the last sixth (at most 10 s) is fault-free.
    pub fn for_length(length: Duration, families: Vec<Vec<FaultSpec>>) -> FaultPlanOptions {
        let part = |share: u32, most_ms: u64| Span((length / share).min(Duration::from_millis(most_ms)));
        FaultPlanOptions {
            families,
            length: Span(length),
            first: part(15, 5_000),
            lasting: (part(10, 5_000), part(5, 15_000)),
            recovery: (part(20, 3_000), part(10, 8_000)),
            calm: part(6, 10_000),
            at_once: 1,
        }
    }
}

/// Why a plan cannot be generated or read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct PlanError(String);

impl FaultPlan {
    /// A plan without a fault.
    pub fn calm(seed: u64, length: Duration) -> FaultPlan {
        FaultPlan {
            seed,
            length: Span(length),
            steps: Vec::new(),
        }
    }

    /// Generates the plan for `seed`.
    ///
    /// # Errors
    /// If there is no fault to choose from, or no time for one.
    pub fn make(seed: u64, options: &FaultPlanOptions) -> Result<FaultPlan, PlanError> {
        options.check()?;
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let end = options.length.0.saturating_sub(options.calm.0);
        let mut families: Vec<Deck<&FaultSpec>> = options.families.iter().map(Deck::new).collect();
        let mut turns = Deck::new(0..families.len());
        turns.left = first_turns(&options.families, &mut rng);
        let mut steps: Vec<FaultStep> = Vec::new();
        // The time at which each of the `at_once` slots is free again.
        let mut free = vec![options.first.0; options.at_once];
        for place in free.iter_mut().skip(1) {
            *place += between(options.recovery, &mut rng);
        }
        loop {
            let place = (0..free.len())
                .min_by_key(|place| free[*place])
                .expect("at least one place");
            let fault = families[turns.deal(&mut rng)].deal(&mut rng).clone();
            let momentary = fault.kind.is_momentary() && !is_rolling(&fault.kind);
            let lasting = if momentary {
                Duration::ZERO
            } else {
                between(options.lasting, &mut rng)
            };
            let recovery = between(options.recovery, &mut rng);
            let at = free[place];
            if at + lasting > end {
                break;
            }
            free[place] = at + lasting + recovery;
            steps.push(FaultStep {
                at: Span(at),
                fault,
                lasting: Span(lasting),
                recovery: Span(recovery),
            });
        }
        if steps.is_empty() {
            let message = format!(
                "no fault fits into a run of {}: it needs {} before the first fault, {} for the fault and {} of final recovery; make the run longer",
                options.length, options.first, options.lasting.0, options.calm
            );
            return Err(PlanError(message));
        }
        steps.sort_by_key(|step| step.at);
        Ok(FaultPlan {
            seed,
            length: options.length,
            steps,
        })
    }

    /// Adds, after each step with a trigger, the fault that provokes its event.
    pub(crate) fn add_provocations(&mut self) {
        let with_provocation = |step: FaultStep| {
            let target = step.fault.trigger.as_ref().and_then(Trigger::provoked_by);
            let provocation = target.map(|target| FaultStep {
                fault: FaultKind::Kill { target }.into(),
                ..step.clone()
            });
            std::iter::once(step).chain(provocation)
        };
        self.steps = self.steps.drain(..).flat_map(with_provocation).collect();
    }

    /// When the last fault ends.
    pub fn calm_from(&self) -> Span {
        Span(
            self.steps
                .iter()
                .map(|step| step.at.0 + step.lasting.0)
                .max()
                .unwrap_or(Duration::ZERO),
        )
    }

    /// The plan as JSON, one step per line, for [`FaultPlan::from_json`].
    pub fn to_json(&self) -> String {
        let steps: Vec<String> = self
            .steps
            .iter()
            .map(|step| format!("  {}", serde_json::to_string(step).expect("plain data")))
            .collect();
        let steps = if steps.is_empty() {
            "[]".to_owned()
        } else {
            format!("[\n{}\n]", steps.join(",\n"))
        };
        format!(
            "{{\"seed\":{},\"length\":\"{}\",\"steps\":{steps}}}\n",
            self.seed, self.length
        )
    }

    /// Reads a plan back.
    ///
    /// # Errors
    /// If the input is malformed, or its steps are out of order or outlast the run.
    pub fn from_json(text: &str) -> Result<FaultPlan, PlanError> {
        let text = text.trim_start_matches('\u{feff}');
        let plan: FaultPlan = serde_json::from_str(text)
            .map_err(|error| PlanError(format!("plan, line {}: {error}", error.line())))?;
        for (k, step) in plan.steps.iter().enumerate() {
            let wrong = |message: &str| Err(PlanError(format!("step {} of the plan: {message}", k + 1)));
            if k > 0 && step.at < plan.steps[k - 1].at {
                return wrong("it starts earlier than the previous step");
            }
            if step.at.0.saturating_add(step.lasting.0) > plan.length.0 {
                return wrong("it ends after the plan's length");
            }
        }
        Ok(plan)
    }
}

/// Deals items in random order, each once before any repeats.
struct Deck<T> {
    all: Vec<T>,
    left: Vec<T>,
}

impl<T: Copy> Deck<T> {
    fn new(all: impl IntoIterator<Item = T>) -> Deck<T> {
        Deck {
            all: all.into_iter().collect(),
            left: Vec::new(),
        }
    }

    fn deal(&mut self, rng: &mut ChaCha8Rng) -> T {
        if self.left.is_empty() {
            self.left.clone_from(&self.all);
            self.left.shuffle(rng);
        }
        self.left.pop().expect("nobody asks an empty deck")
    }
}

impl FaultPlanOptions {
    fn check(&self) -> Result<(), PlanError> {
        if self.families.is_empty() || self.families.iter().any(Vec::is_empty) || self.at_once == 0 {
            return Err(PlanError(
                "a plan requires at least one fault, no empty fault family, and at least one fault at a time"
                    .to_owned(),
            ));
        }
        for (what, (from, to)) in [
            ("the fault duration", self.lasting),
            ("the recovery time", self.recovery),
        ] {
            if from > to {
                return Err(PlanError(format!(
                    "{what} ranges from {from} to {to}: write the shorter duration first"
                )));
            }
        }
        // Otherwise time would never advance, and generation would not terminate.
        if self.lasting.1.0 + self.recovery.1.0 == Duration::ZERO
            || self.recovery.1.0 == Duration::ZERO
                && self
                    .families
                    .iter()
                    .flatten()
                    .all(|fault| fault.kind.is_momentary())
        {
            return Err(PlanError(
                "the fault duration or the recovery time must be above zero".to_owned(),
            ));
        }
        Ok(())
    }
}

/// The order of the families in the first round, reversed for popping: one family of each kind, then the rest. A run
/// may name many families of one kind and end before all are used. With this order it skips one of several kills, for
/// example, rather than its only pause.
fn first_turns(families: &[Vec<FaultSpec>], rng: &mut ChaCha8Rng) -> Vec<usize> {
    let mut turns: Vec<usize> = (0..families.len()).collect();
    turns.shuffle(rng);
    let mut known = BTreeSet::new();
    let (first, rest): (Vec<_>, Vec<_>) = turns
        .into_iter()
        .partition(|family| known.insert(families[*family][0].kind.family()));
    first.into_iter().chain(rest).rev().collect()
}

/// A random duration in the range, in whole milliseconds.
fn between((from, to): (Span, Span), rng: &mut ChaCha8Rng) -> Duration {
    let millis = |span: Span| u64::try_from(span.0.as_millis()).unwrap_or(u64::MAX);
    Duration::from_millis(rng.random_range(millis(from)..=millis(to)))
}

fn is_rolling(kind: &FaultKind) -> bool {
    matches!(kind, FaultKind::Restart { rolling: Some(_), .. })
}

impl fmt::Display for FaultPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "plan for seed {}, {} long, no faults after {}",
            self.seed,
            self.length,
            self.calm_from()
        )?;
        for step in &self.steps {
            if step.lasting.0 > Duration::ZERO {
                writeln!(f, "  at {:<10} for {:<10} {}", step.at, step.lasting, step.fault)?;
            } else {
                writeln!(f, "  at {:<10} once {:>9} {}", step.at, "", step.fault)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(names: &[&str], secs: u64, at_once: usize) -> FaultPlanOptions {
        let families = names.iter().map(|name| specs_named(name).expect("a name"));
        FaultPlanOptions {
            at_once,
            ..FaultPlanOptions::for_length(Duration::from_secs(secs), families.collect())
        }
    }

    #[test]
    fn a_plan_keeps_its_promises_whatever_the_seed() {
        for seed in 0..300 {
            for at_once in 1..=3 {
                let options = options(&["partition", "kill", "pause", "restart"], 60, at_once);
                let plan = FaultPlan::make(seed, &options).expect("a plan");
                assert_eq!(
                    plan,
                    FaultPlan::make(seed, &options).expect("a plan"),
                    "seed {seed}"
                );
                assert!(
                    plan.calm_from().0 + options.calm.0 <= options.length.0,
                    "seed {seed}: {plan}"
                );
                assert!(
                    plan.steps.iter().all(|step| step.at >= options.first),
                    "seed {seed}: {plan}"
                );
                let active_at = |at: Span| {
                    let steps = plan.steps.iter();
                    steps
                        .filter(|it| it.at <= at && at.0 < it.at.0 + it.lasting.0)
                        .count()
                };
                let most = plan.steps.iter().map(|it| active_at(it.at)).max().unwrap_or(0);
                assert!(most <= at_once, "seed {seed}: {most} at once");
            }
        }
    }

    #[test]
    fn every_family_has_its_turn_before_any_comes_again_and_so_has_each_of_its_faults() {
        let names = ["kill", "pause-one", "power-failure"];
        for seed in 0..50 {
            let options = options(&names, 600, 1);
            let plan = FaultPlan::make(seed, &options).expect("a plan");
            assert!(plan.steps.len() > 30, "seed {seed}: {plan}");
            let of = |step: &FaultStep| {
                let mut families = options.families.iter();
                families
                    .position(|family| family.contains(&step.fault))
                    .expect("asked for")
            };
            for turn in plan.steps.chunks_exact(names.len()) {
                let mut met: Vec<usize> = turn.iter().map(of).collect();
                met.sort_unstable();
                assert_eq!(met, [0, 1, 2], "seed {seed}: {plan}");
            }
            for (number, family) in options.families.iter().enumerate() {
                let steps: Vec<&FaultStep> = plan.steps.iter().filter(|step| of(step) == number).collect();
                for turn in steps.chunks_exact(family.len()) {
                    for fault in family {
                        let met = turn.iter().any(|step| step.fault == *fault);
                        assert!(met, "seed {seed}: {fault} is missing: {plan}");
                    }
                }
            }
        }
    }

    #[test]
    fn every_kind_has_its_turn_first_however_many_families_it_has() {
        let names = [
            "kill-one",
            "kill-leader",
            "kill-majority",
            "partition-one",
            "partition-leader",
            "pause-one",
        ];
        for seed in 0..50 {
            let plan = FaultPlan::make(seed, &options(&names, 600, 1)).expect("a plan");
            let kinds: BTreeSet<&str> = plan.steps[..3]
                .iter()
                .map(|step| step.fault.kind.family())
                .collect();
            assert_eq!(kinds.len(), 3, "seed {seed}: {plan}");
        }
    }

    #[test]
    fn a_plan_is_saved_and_replayed() {
        let plan = FaultPlan::make(5, &options(&["partition", "kill", "clock", "disk-full"], 60, 2))
            .expect("a plan");
        let with_mark = format!("\u{feff}{}", plan.to_json());
        assert_eq!(FaultPlan::from_json(&with_mark).as_ref(), Ok(&plan));
        assert_eq!(FaultPlan::from_json(&plan.to_json()), Ok(plan));
        assert_eq!(
            FaultPlan::from_json(&FaultPlan::calm(1, Duration::from_secs(5)).to_json())
                .expect("none")
                .steps,
            []
        );
    }

    #[test]
    fn what_is_no_plan_is_refused_with_its_place() {
        let refused = |plan: Result<FaultPlan, PlanError>, start: &str| {
            let error = plan.unwrap_err().to_string();
            assert!(error.starts_with(start), "{error}");
        };
        refused(FaultPlan::from_json("{\n\"seed\":1,\n\"x\":2}"), "plan, line 3:");
        let late = r#"{"seed":1,"length":"5s","steps":[
            {"at":"4s","fault":{"fault":"kill","target":"one"},"lasting":"2s","recovery":"0s"}]}"#;
        refused(FaultPlan::from_json(late), "step 1 of the plan:");
        refused(
            FaultPlan::make(0, &options(&["kill"], 0, 1)),
            "the fault duration or the recovery time",
        );
        let none = FaultPlanOptions::for_length(Duration::from_secs(60), Vec::new());
        refused(FaultPlan::make(0, &none), "a plan requires");
        let hollow = FaultPlanOptions::for_length(Duration::from_secs(60), vec![Vec::new()]);
        refused(FaultPlan::make(0, &hollow), "a plan requires");
    }
}
