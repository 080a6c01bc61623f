//! The runs of a reduction, and what they prove about the finding's cause.
//!
//! One bug can show in several ways. Another symptom is a *companion* of the finding in a recipe if it has never appeared
//! without that recipe's kinds of fault. Its runs then count as failures, but only in a recipe that has also shown the
//! finding's own symptom. So the search never follows another bug.

use std::collections::BTreeSet;
use std::time::Duration;

use ordeal_judge::{Finding, Rate, Recurrence, listed};
use ordeal_model::{Signature, includes, weaker};

use crate::campaign::experiment::{Change, Recipe};

/// The most files that are spared, one at a time.
const MOST_FILES: usize = 6;
/// The most runs with a companion that count for each with the finding itself. A rare bug cannot borrow the evidence of a
/// frequent one.
const COMPANIONS: usize = 2;
/// The fewest runs of a control that prove anything, however long they are.
const FEWEST_PASSES: usize = 3;
/// No fault is blamed before a run of this length without faults. A fault may only hasten what the load alone causes.
pub(super) const LONG_CALM: Duration = Duration::from_secs(15);

#[derive(Debug, Clone)]
pub(super) struct Ledger {
    pub(super) runs: Vec<(Recipe, Recurrence)>,
    /// The finding's own recipe, then each failing recipe that replaced the one before.
    pub(super) adopted: Vec<Recipe>,
}

impl Ledger {
    pub(super) fn new(original: Recipe) -> Self {
        Self {
            runs: Vec::new(),
            adopted: vec![original],
        }
    }

    pub(super) fn best(&self) -> &Recipe {
        self.adopted.last().expect("the original stays")
    }

    /// Whether some adopted recipe has passed.
    pub(super) fn needs_luck(&self) -> bool {
        self.adopted
            .iter()
            .flat_map(|recipe| self.outcomes(recipe))
            .any(|outcome| *outcome == Recurrence::Passed)
    }

    /// The recipe that shows a fix soonest. It keeps the original's nodes and load: a run in which some node serves no
    /// client can fail, but never pass.
    pub(super) fn to_replay(&self) -> &Recipe {
        let whole = self.alike().filter(|it| it.size() == self.adopted[0].size());
        let costs =
            whole.filter_map(|it| Some((it.length() * *self.rate(it).passes_for_fix()?.end() as u32, it)));
        costs
            .min_by_key(|(cost, _)| *cost)
            .map_or(self.best(), |(_, recipe)| recipe)
    }

    pub(super) fn outcomes<'a>(&'a self, recipe: &'a Recipe) -> impl Iterator<Item = &'a Recurrence> {
        let runs = self.runs.iter().filter(move |(other, _)| other == recipe);
        runs.map(|(_, outcome)| outcome)
    }

    fn is_companion(&self, symptom: &Signature, recipe: &Recipe) -> bool {
        let mut showing = (self.runs.iter()).filter(|(_, outcome)| outcome.others().contains(symptom));
        let kinds = recipe.kinds();
        !kinds.is_empty() && showing.all(|(other, _)| kinds.iter().all(|kind| has(other, kind)))
    }

    fn has_companion(&self, outcome: &Recurrence, recipe: &Recipe) -> bool {
        outcome.others().iter().any(|it| self.is_companion(it, recipe))
    }

    /// How often a recipe has shown the finding or its companions.
    pub(super) fn rate(&self, recipe: &Recipe) -> Rate {
        let is_companion =
            |it: &&Recurrence| !matches!(it, Recurrence::Failed(_)) && self.has_companion(it, recipe);
        let (companions, others): (Vec<_>, Vec<_>) = self.outcomes(recipe).partition(is_companion);
        let own = Rate::of(others);
        let runs = companions.len().min(own.failed * COMPANIONS);
        own.plus(Rate { failed: runs, runs })
    }

    /// The runs of a control and of its longer forms, and how many passes of the control they are worth.
    pub(super) fn passes(&self, control: &Recipe) -> (Rate, usize) {
        let (mut rate, mut worth) = (Rate::default(), 0.0);
        for (recipe, outcome) in &self.runs {
            let Some(times) = recipe.multiple_of(control) else {
                continue;
            };
            rate = rate.plus(Rate::of([outcome]));
            match outcome {
                Recurrence::Passed | Recurrence::PassedDespite(_) => worth += times,
                // It may have hidden the finding, so it cancels a pass.
                Recurrence::AnotherBug(_) => worth -= 1.0,
                Recurrence::Failed(_)
                | Recurrence::Missed(_)
                | Recurrence::Inconclusive(_)
                | Recurrence::Broken(_) => {}
            }
        }
        (
            rate,
            if rate.runs < FEWEST_PASSES {
                0
            } else {
                worth as usize
            },
        )
    }

    pub(super) fn has_long_calm(&self) -> bool {
        let mut passes = self.runs.iter().filter(|(_, outcome)| outcome.is_pass());
        passes.any(|(recipe, _)| recipe.plan.steps.is_empty() && recipe.length() >= LONG_CALM)
    }

    /// Whether the runs show that the best recipe needs each of its kinds of fault.
    pub(super) fn knows_needs(&self) -> bool {
        (self.best().kinds().iter()).all(|kind| self.cure(&self.control_of(kind)).is_some())
    }

    /// Whether most runs of a recipe say nothing about the finding, so that more would be wasted.
    pub(super) fn is_futile(&self, recipe: &Recipe) -> bool {
        let (rate, all) = (self.rate(recipe), self.outcomes(recipe).count());
        // The original has failed before.
        let credit = rate.runs + 2 * (rate.failed + usize::from(*recipe == self.adopted[0]));
        // A recipe that shows a companion may yet show the finding.
        let is_close = self.outcomes(recipe).any(|it| self.has_companion(it, recipe));
        all - rate.runs >= credit + if is_close { 4 } else { 2 }
    }

    /// The same for a control. It is meant to pass, so a pass despite another symptom tells as much as any.
    pub(super) fn is_futile_control(&self, control: &Recipe) -> bool {
        let (telling, all) = (
            Rate::of(self.outcomes(control)).runs,
            self.outcomes(control).count(),
        );
        // Each of these has made the next run's faults longer.
        let missed = self
            .outcomes(control)
            .filter(|it| matches!(it, Recurrence::Missed(_)));
        self.is_futile(control) && all - telling >= telling + 2 + missed.take(3).count()
    }

    /// The recipes that have shown the bug.
    fn failing(&self) -> impl Iterator<Item = &Recipe> {
        let failed = self
            .runs
            .iter()
            .filter(|(_, outcome)| matches!(outcome, Recurrence::Failed(_)));
        failed.map(|(recipe, _)| recipe).chain(&self.adopted[..1])
    }

    /// The control that shows whether the best recipe needs its faults of this kind.
    fn control_of(&self, kind: &str) -> Change {
        let change = Change::Weaker(kind.to_owned());
        match self.best().with(&change) {
            // Where a pause is not possible, no fault is the next weaker thing to a kill.
            Some(control) if kind != "kill" || !self.is_futile_control(&control) => change,
            _ => Change::Without(kind.to_owned()),
        }
    }

    /// The controls that explain the best recipe, the most telling first.
    pub(super) fn controls(&self) -> Vec<Change> {
        let kinds = self.best().kinds();
        let mut seen = BTreeSet::new();
        let lost = self
            .alike()
            .flat_map(|recipe| self.outcomes(recipe))
            .flat_map(|outcome| match outcome {
                Recurrence::Failed(failure) => &failure.lost_files[..],
                _ => &[],
            });
        let files = lost.filter(|file| seen.insert(*file)).take(MOST_FILES);
        let mut files = Vec::from_iter(files.cloned().map(Change::Spare));
        if let Some(decisive) = files.iter().find(|file| self.cure(file).is_some()) {
            files = vec![decisive.clone()];
        }
        let details = [Change::OneTarget, Change::Untriggered].into_iter();
        let details = details.flat_map(|change| kinds.iter().cloned().map(change));
        kinds
            .iter()
            .map(|kind| self.control_of(kind))
            .chain(self.best().params.keys().cloned().map(Change::Reset))
            .chain(files)
            .chain(details)
            .collect()
    }

    /// The adopted recipes with the same kinds of fault as the best. Their controls count for it too.
    fn alike(&self) -> impl Iterator<Item = &Recipe> {
        let kinds = self.best().kinds();
        self.adopted.iter().filter(move |recipe| recipe.kinds() == kinds)
    }

    /// Whether the bug has appeared in spite of this change.
    pub(super) fn survives(&self, change: &Change) -> bool {
        match change {
            Change::Without(kind) | Change::Weaker(kind) => {
                if self.failing().any(|recipe| !has(recipe, kind)) {
                    return true;
                }
            }
            Change::OneTarget(_) | Change::Untriggered(_) | Change::Spare(_) | Change::Reset(_) => {}
        }
        let fails =
            |it: &Recurrence| matches!(it, Recurrence::Failed(_)) || self.has_companion(it, self.best());
        self.alike()
            .filter_map(|recipe| recipe.with(change))
            .any(|control| self.outcomes(&control).any(fails))
    }

    /// The rates without and with the change, if they show that it makes the bug go away.
    pub(super) fn cure(&self, change: &Change) -> Option<(Rate, Rate)> {
        let rates = |recipe: &Recipe| {
            let (bug, (cured, runs)) = (self.rate(recipe), self.passes(&recipe.with(change)?));
            bug.rules_out(Rate { runs, ..cured }).then_some((bug, cured))
        };
        match change {
            // Either of two settings may be enough, so a failure of a recipe that had more does not count.
            Change::Reset(_) if self.survives(change) => rates(self.best()),
            Change::Reset(_) => self.alike().find_map(rates),
            _ => (self.alike().find_map(rates)).filter(|_| self.has_long_calm() && !self.survives(change)),
        }
    }

    /// The finding with the signature and the evidence that the runs support.
    pub(super) fn explain(&self, mut finding: Finding) -> Finding {
        finding.signature = finding.all_symptoms().remove(0);
        (finding.evidence, finding.symptoms) = (Vec::new(), Vec::new());
        let calm = self
            .runs
            .iter()
            .filter(|(recipe, _)| self.best().params.keys().all(|it| recipe.params.contains_key(it)))
            .filter(|(recipe, _)| recipe.plan.steps.is_empty());
        let calm = Rate::of(calm.map(|(_, outcome)| outcome));
        if self.failing().any(|recipe| recipe.plan.steps.is_empty()) {
            finding.signature = finding.signature.needing([]);
            finding
                .evidence
                .extend((calm.failed > 0).then(|| format!("Needs no fault ({calm}).")));
        } else if self.rate(self.best()).failed > 0 {
            self.controls()
                .iter()
                .for_each(|change| self.add_evidence(change, &mut finding));
            finding
                .evidence
                .extend((calm.runs > 0).then(|| format!("Not seen without faults ({calm}).")));
            self.add_symptoms(&mut finding);
        }
        let (best, rate) = (self.best(), self.rate(self.best()));
        for (name, value) in &self.adopted[0].params {
            let is_optional = self.failing().any(|it| !it.params.contains_key(name));
            finding
                .evidence
                .push(match self.cure(&Change::Reset(name.clone())) {
                    Some((bug, cured)) => {
                        format!("Needs `{name}={value}` ({bug}). Gone with its default ({cured}).")
                    }
                    None if is_optional => format!("Also fails without `{name}={value}`."),
                    None => format!("Too few runs show whether it needs `{name}={value}`."),
                });
        }
        finding
            .evidence
            .extend((rate.failed > 0).then(|| format!("Smallest failing run: {best} ({rate}).")));
        finding
    }

    /// Adds the symptoms that came and went with the needed faults, and names those that need less.
    fn add_symptoms(&self, finding: &mut Finding) {
        let best = self.best();
        if finding.signature.needs != Some(best.kinds()) {
            return;
        }
        let (mut symptoms, mut unrelated) = (vec![finding.signature.symptom()], Vec::new());
        for (recipe, outcome) in &self.runs {
            for other in outcome.others() {
                let list = match self.is_companion(other, best) {
                    true if self.alike().any(|it| it == recipe) => &mut symptoms,
                    true => continue,
                    false => &mut unrelated,
                };
                list.extend((!list.contains(other)).then(|| other.clone()));
            }
        }
        if let ([_, _, ..], Some(leading)) = (&symptoms[..], Signature::leading(&symptoms)) {
            finding.signature = finding.signature.showing_as(leading);
            let others = symptoms.iter().filter(|it| *it != leading);
            let others = Vec::from_iter(others.map(|it| finding.signature.showing_as(it)));
            finding
                .evidence
                .push(format!("Also shows as {}.", listed(&others)));
            finding.symptoms = symptoms;
        }
        if !unrelated.is_empty() {
            let unrelated = listed(&unrelated);
            finding.evidence.push(format!(
                "Other runs showed {unrelated}, which may be another bug."
            ));
        }
    }

    fn add_evidence(&self, change: &Change, finding: &mut Finding) {
        let sentence = match (change, self.cure(change)) {
            (Change::Without(kind) | Change::Weaker(kind), Some((bug, cured))) => {
                finding
                    .signature
                    .needs
                    .get_or_insert_default()
                    .insert(kind.clone());
                match weaker(kind).filter(|_| matches!(change, Change::Weaker(_))) {
                    Some(weaker) => format!(
                        "Needs {} ({bug}). A {} is not enough ({cured}).",
                        named(kind),
                        weaker.replace('-', " ")
                    ),
                    // The sentence on the runs without faults follows.
                    None if self.best().kinds().len() == 1 => format!("Needs {} ({bug}).", named(kind)),
                    None => format!("Needs {} ({bug}). Gone without it ({cured}).", named(kind)),
                }
            }
            (Change::Without(kind) | Change::Weaker(kind), None) => {
                let doubt = match self.survives(change) {
                    true => "also without it",
                    false => "too few runs show whether it is needed",
                };
                format!(
                    "Fails with {} ({}), but {doubt}.",
                    named(kind),
                    self.rate(self.best())
                )
            }
            (Change::Spare(files), Some((_, cured))) => {
                finding.signature.file = Some(files.clone());
                format!("Gone when `{files}` survives ({cured}).")
            }
            (Change::OneTarget(kind), Some((_, cured))) => {
                format!("Gone when {} hits only one node ({cured}).", named(kind))
            }
            (Change::Untriggered(kind), Some((_, cured))) => {
                format!("Gone when {} does not wait for its event ({cured}).", named(kind))
            }
            (Change::Reset(_), _) | (_, None) => return,
        };
        finding.evidence.push(sentence);
    }
}

/// Whether a recipe has a fault of this kind, or a stronger one.
fn has(recipe: &Recipe, kind: &str) -> bool {
    recipe.kinds().iter().any(|fault| includes(fault, kind))
}

/// A kind of fault as a noun.
fn named(kind: &str) -> String {
    match kind {
        "kill" | "pause" | "partition" | "power-failure" | "torn-write" | "wipe" => {
            format!("a {}", kind.replace('-', " "))
        }
        _ => format!("the fault `{kind}`"),
    }
}
