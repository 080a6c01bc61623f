//! Repeats a run without the trigger of its known bug, or without overwrites, since another bug may have the same symptom.
//!
//! A control is an ordinary run with the same known bugs. If it meets one, it has a control of its own. Each takes a
//! fault, a file or the overwrites away, so this ends.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use ordeal_judge::{Control, KnownBugRequest, Observation, Recurrence, Required, Trigger, principal};
use ordeal_model::Validity;
use ordeal_model::{AnyWorkload, Situation, WRITE_ONCE, fault_kind, includes};
use ordeal_runner::{Flag, RunSpec};

use super::Controls;
use crate::campaign::Verdict;
use crate::campaign::experiment::{Change, Recipe};

/// A result or an overlap that a run had less often than this may be missing from its control by chance.
const FREQUENT: u64 = 20;
/// What an inconclusive control gets in its second and last attempt.
const MORE_LOAD: Duration = Duration::from_secs(10);

/// A run that must pass.
struct Variant {
    recipe: Recipe,
    has_same_load: bool,
    /// How it differs from the original, and what it therefore cannot show.
    change: String,
    blind_spot: String,
}

fn write_once(spec: &mut RunSpec) {
    spec.give(Flag::Workload).workload = AnyWorkload::BuiltIn(&WRITE_ONCE);
    spec.weights.clear();
    spec.reserve.clear();
}

pub(super) fn run(controls_of: &Controls<'_>, request: &KnownBugRequest) -> Result<Control> {
    let (config, attempts) = (controls_of.config, controls_of.attempts);
    let original = controls_of.recipe(request.is_complete)?;
    let cluster = config.cluster_spec()?;
    let is_possible = |recipe: &Recipe| {
        let mut new = recipe
            .faults()
            .into_iter()
            .filter(|it| !original.faults().contains(it));
        new.all(|fault| {
            // Do not add a pause to the `exercise` workload. That workload only compares the data of an idle system
            // before and after a fault, so a pause would test nothing.
            let is_refused = config.workload == AnyWorkload::Exercise && fault.kind.name() == "pause";
            !is_refused && config.exclusions.permit(fault) && cluster.cannot(fault).is_none()
        })
    };
    let mut variants = Vec::new();
    if let Some(trigger) = &request.trigger {
        for recipe in controls(&original, trigger, is_possible) {
            ensure!(
                recipe != original,
                "its fault is not in the run's plan, so no control run can leave it out"
            );
            let (change, blind_spot) = difference(&original, &recipe, trigger);
            variants.push(Variant {
                recipe,
                has_same_load: true,
                change,
                blind_spot,
            });
        }
    }
    let (mut evidence, mut not_checked) = (Vec::new(), Vec::new());
    let mut excluded = config.except.iter().chain(&config.system.scope.except);
    if request.may_hide_loss && excluded.any(|it| it == WRITE_ONCE.name) {
        not_checked.push(format!("a `lost-write`, since {} is excluded", WRITE_ONCE.name));
    } else if request.may_hide_loss {
        variants.push(Variant {
            recipe: original.clone(),
            has_same_load: false,
            change: format!("with the workload {}", WRITE_ONCE.name),
            blind_spot: "a `lost-write` that needs a key to be written twice".to_owned(),
        });
    }
    for (number, variant) in (1..).zip(variants) {
        let Variant {
            recipe,
            has_same_load,
            change,
            blind_spot,
        } = variant;
        nemesis::say!("  a known bug may hide another, so the run is repeated {change}");
        let adjust = |spec: &mut RunSpec| {
            if !has_same_load {
                write_once(spec);
            }
        };
        let run = |recipe: &Recipe| controls_of.run(recipe, &number.to_string(), adjust);
        let mut ran = run(&recipe)?;
        // A pass takes more operations after the last fault than a failure does.
        let is_unknown = ran
            .results
            .as_ref()
            .is_some_and(|it| it.valid == Validity::Unknown);
        if is_unknown && !attempts.interrupted() {
            ran = run(&recipe.lasting(recipe.length() + MORE_LOAD))?;
        }
        let verdict = ran.verdict();
        let failure = || format!("the control run {change} is {}", verdict.describe(None));
        let (results, folder) = ran.results.zip(ran.folder).with_context(failure)?;
        if let Some(new) = principal(&results.findings).filter(|it| it.known.is_none()) {
            let mut finding = Box::new(new.clone());
            finding.evidence.push(format!(
                "A control run {change} still fails, so the known signature does not explain this."
            ));
            let folder = folder.strip_prefix(&request.folder)?.to_owned();
            return Ok(Control::Failed { finding, folder });
        }
        ensure!(verdict == Verdict::Valid, failure());
        // A control that met a known bug has passed through its own control.
        if has_same_load && Control::read(&folder).is_none() {
            let reached = results
                .situations
                .into_iter()
                .flatten()
                .map(|(it, _)| it)
                .collect();
            let outcome = required(request, &original, &recipe).judge(&Observation {
                reached,
                ..Recurrence::Passed.into()
            });
            ensure!(
                outcome.is_pass(),
                "the control run {change} is no pass: {outcome}"
            );
        }
        evidence.push(format!("A control run {change} finds nothing new."));
        not_checked.push(blind_spot);
        for finding in results.findings {
            evidence.extend(finding.evidence);
            not_checked.extend(finding.not_checked);
        }
    }
    Ok(Control::Passed {
        evidence,
        not_checked,
    })
}

/// The runs that must pass: one with the file spared, or else one for each fault of the trigger. A fault is weakened
/// until it no longer triggers the bug, and is left out if it has no weaker form that `is_possible`.
fn controls(original: &Recipe, trigger: &Trigger, is_possible: impl Fn(&Recipe) -> bool) -> Vec<Recipe> {
    // A run can spare only one pattern.
    if trigger.file.is_some() && original.spare.is_none() {
        return vec![Recipe {
            spare: trigger.file.clone(),
            ..original.clone()
        }];
    }
    let without = |need: &String| {
        let mut recipe = original.clone();
        while let Some(kind) = recipe.kinds().into_iter().find(|kind| includes(kind, need)) {
            let weaker = recipe.with(&Change::Weaker(kind.clone())).filter(&is_possible);
            recipe = weaker
                .or(recipe.with(&Change::Without(kind)))
                .expect("it has such a fault");
        }
        recipe
    };
    trigger.faults.iter().map(without).collect()
}

/// How a control differs from the original, and what it therefore cannot show.
fn difference(original: &Recipe, control: &Recipe, trigger: &Trigger) -> (String, String) {
    if let Some(file) = control.spare.as_ref().filter(|_| original.spare.is_none()) {
        return (
            format!("with {file} spared"),
            format!("other bugs that need the loss of {file}"),
        );
    }
    let listed = |kinds: BTreeSet<String>| Vec::from_iter(kinds).join(" or ");
    let (before, after) = (original.kinds(), control.kinds());
    let change = match listed(&after - &before) {
        added if added.is_empty() => format!("without {}", listed(&before - &after)),
        added => format!("with {added} in place of {}", listed(&before - &after)),
    };
    (
        change,
        format!(
            "other bugs that need {}",
            listed(&(&before | &trigger.faults) - &after)
        ),
    )
}

/// What the original reached, apart from the effects of the faults that were taken away.
fn required(request: &KnownBugRequest, original: &Recipe, control: &Recipe) -> Required {
    let is_kept = |(situation, count): &(&Situation, &u64)| match situation {
        Situation::Fault(family) => control.kinds().contains(fault_kind(family)),
        Situation::Overlap | Situation::Result { .. } => **count >= FREQUENT,
        _ => control.plan == original.plan && **count > 1,
    };
    let mut required = Required::default();
    required.add_failure(
        &request
            .reached
            .iter()
            .filter(is_kept)
            .map(|(it, _)| it.clone())
            .collect(),
    );
    required.only(Situation::survives_fix)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_takes_away_the_trigger_and_no_more() {
        let original = Recipe::example(&["torn-write", "partition"]);
        for (faults, file, can_pause, expected) in [
            ("power-failure", Some("wal"), true, "with wal spared"),
            (
                "torn-write",
                None,
                true,
                "with power-failure in place of torn-write",
            ),
            ("kill", None, true, "with pause in place of torn-write"),
            ("kill", None, false, "without torn-write"),
            (
                "partition+power-failure",
                None,
                true,
                "without partition; with kill in place of torn-write",
            ),
        ] {
            let trigger = Trigger {
                faults: faults.split('+').map(String::from).collect(),
                file: file.map(String::from),
            };
            let controls = controls(&original, &trigger, |it| {
                can_pause || !it.kinds().contains("pause")
            });
            let changes = controls.iter().map(|it| difference(&original, it, &trigger).0);
            assert_eq!(Vec::from_iter(changes).join("; "), expected);
        }
    }
}
