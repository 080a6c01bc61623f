//! The search and its evidence, against simulated bugs.

use ordeal_judge::Reproduction;
use ordeal_model::{Signature, includes};
use rand::rngs::ChaCha12Rng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::campaign::experiment::Change;

const FAULTS: [&str; 8] = [
    "pause",
    "clock",
    "kill",
    "partition",
    "pause",
    "torn-write",
    "partition",
    "clock",
];

fn stored(what: &str) -> Finding {
    serde_json::from_value(serde_json::json!({"signature": Signature::new(what)})).expect(what)
}

/// How many faults of a recipe include this kind.
fn count(recipe: &Recipe, kind: &str) -> i32 {
    recipe
        .plan
        .steps
        .iter()
        .filter(|step| includes(&step.fault.label(), kind))
        .count() as i32
}

fn ledger() -> Ledger {
    Ledger::new(Recipe::example(&FAULTS))
}

/// Searches for `budget` simulated seconds. Returns the finding, and the seconds left.
fn search(
    ledger: &mut Ledger,
    mut budget: f64,
    mut outcome: impl FnMut(&Recipe) -> Recurrence,
) -> (Finding, f64) {
    let mut runner = |recipe: &Recipe| {
        nemesis::FaultPlan::from_json(&recipe.plan.to_json()).expect("every plan can be run");
        let cost = recipe.length().as_secs_f64() + 1.0;
        Ok((cost <= budget).then(|| {
            budget -= cost;
            outcome(recipe)
        }))
    };
    let proof_start = Duration::from_secs(26);
    let search = Reducer {
        runner: &mut runner,
        ledger,
        proof_start,
        tries: 3,
        is_cut_short: false,
    };
    search.run().expect("no errors");
    (ledger.explain(stored("lost-write")), budget)
}

/// A bug with this chance in each run.
fn bug(seed: u64, chance: impl Fn(&Recipe) -> f64) -> impl FnMut(&Recipe) -> Recurrence {
    let mut rng = ChaCha12Rng::seed_from_u64(seed);
    move |recipe| match rng.random_bool(chance(recipe)) {
        true if count(recipe, "power-failure") > 0 => Recurrence::Failed(Reproduction {
            lost_files: vec!["stats".into(), "wal".into()],
            others: Vec::new(),
        }),
        true => Recurrence::Failed(Reproduction::default()),
        false => Recurrence::Passed,
    }
}

fn unsynced_log(recipe: &Recipe) -> f64 {
    let hits_all = recipe
        .faults()
        .iter()
        .all(|it| it.kind.target() != Some(&nemesis::Target::One));
    f64::from(count(recipe, "power-failure") > 0 && hits_all && recipe.spare.as_deref() != Some("wal"))
}

#[test]
fn certain_bug_gets_its_weakest_fault_and_its_file_within_three_minutes() {
    let (finding, _) = search(&mut ledger(), 170.0, bug(1, unsynced_log));
    assert_eq!(
        finding.signature.to_string(),
        "lost-write needs power-failure in wal"
    );
    assert_eq!(
        finding.evidence[..3],
        [
            "Needs a power failure (5 of 5). A kill is not enough (0 of 3).",
            "Gone when `wal` survives (0 of 3).",
            "Gone when a power failure hits only one node (0 of 3).",
        ]
    );
}

#[test]
fn forecast_names_most_runs_before_the_search_asks_for_them() {
    let (proof_start, outcomes) = (Duration::from_secs(26), Vec::new());
    let mut forecast = Forecast {
        start: ledger(),
        proof_start,
        tries: 3,
        outcomes,
    };
    let (mut outcome, mut expected, mut hits) = (bug(1, unsynced_log), Vec::new(), 0);
    let (_, left) = search(&mut ledger(), 1e4, |recipe| {
        hits += usize::from(expected.contains(recipe));
        expected = forecast.following(4);
        assert!(expected.len() <= 4);
        let outcome = outcome(recipe);
        forecast.outcomes.push(Some(outcome.clone()));
        outcome
    });
    let runs = forecast.outcomes.len();
    assert!(left > 0.0 && hits * 2 > runs, "{hits} of {runs}");
}

#[test]
fn resumed_search_ends_like_an_uninterrupted_one() {
    let (mut whole, mut resumed) = (ledger(), ledger());
    let (expected, _) = search(&mut whole, 1e4, bug(1, unsynced_log));
    assert_eq!(
        (
            whole.best().plan.steps.len(),
            whole.best().nodes,
            whole.best().clients
        ),
        (1, 1, 1)
    );
    let replayed = whole.to_replay();
    assert_eq!(
        (replayed.plan.steps.len(), replayed.nodes, replayed.clients),
        (1, 3, 8)
    );
    let mut resume = |budget| {
        resumed.adopted.truncate(1);
        search(&mut resumed, budget, bug(1, unsynced_log))
    };
    assert_eq!(resume(60.0).0.signature.needs, None);
    assert_eq!(resume(1e4).0.signature, expected.signature);
    assert_eq!(resume(1e4).1, 1e4, "nothing is left to run");
}

#[test]
fn two_faults_that_fail_only_together_are_both_needed() {
    let both = |recipe: &Recipe| f64::from(count(recipe, "kill") > 0 && count(recipe, "partition") > 0);
    let (finding, _) = search(&mut ledger(), 600.0, bug(1, both));
    assert_eq!(finding.signature.to_string(), "lost-write needs kill+partition");
}

#[test]
fn fault_that_only_hastens_a_bug_is_not_blamed() {
    let slow = |recipe: &Recipe| f64::from(count(recipe, "partition") > 0 || recipe.length().as_secs() >= 14);
    for budget in (20..300).step_by(20) {
        let needs = search(&mut ledger(), budget.into(), bug(1, slow))
            .0
            .signature
            .needs;
        assert!(needs.map_or(budget < 180, |needs| needs.is_empty()), "{budget} s");
    }
}

#[test]
fn rare_bug_has_its_fault_repeated_and_no_other_is_blamed() {
    let rare = |recipe: &Recipe| 1.0 - 0.75_f64.powi(count(recipe, "partition"));
    let (mut explained, mut raised) = (0, 0);
    for seed in 0..40 {
        let mut ledger = ledger();
        let signature = search(&mut ledger, 900.0, bug(seed, rare))
            .0
            .signature
            .to_string();
        assert!(
            "lost-write needs partition".starts_with(&signature),
            "seed {seed}: {signature}"
        );
        explained += usize::from(signature.contains("needs"));
        raised += usize::from(rare(ledger.best()) > 0.5);
    }
    assert!(
        explained >= 30 && raised >= 30,
        "{explained} explained, {raised} raised"
    );
}

#[test]
fn another_bug_is_neither_followed_nor_counted_as_a_pass() {
    let mut ledger = ledger();
    let (finding, _) = search(&mut ledger, 900.0, |recipe| {
        match count(recipe, "power-failure") {
            0 => Recurrence::AnotherBug(vec![Signature::new("crash")]),
            _ => Recurrence::Failed(Reproduction::default()),
        }
    });
    assert_eq!(Vec::from_iter(ledger.best().kinds()), ["power-failure"]);
    assert_eq!(finding.signature.needs, None);
}

#[test]
fn bug_that_never_returns_uses_the_budget_and_has_no_evidence() {
    let (finding, left) = search(&mut ledger(), 2000.0, |_| Recurrence::Passed);
    assert!(left < 46.0, "{left}");
    assert_eq!(finding, stored("lost-write"));
}

/// Searches for three minutes for a finding with the symptom `own`. Each fault of the kind `needed` causes the bug with
/// this `chance`, as one of the `symptoms`. A run costs 3 s besides its load, and stops soon after its violation.
fn explained(seed: u64, own: &str, needed: &str, chance: f64, symptoms: &[&str]) -> Finding {
    let (mut rng, mut left) = (ChaCha12Rng::seed_from_u64(seed), 180.0);
    let mut runner = |recipe: &Recipe| {
        if recipe.length().as_secs_f64() + 1.0 > left {
            return Ok(None);
        }
        let mut steps = recipe.plan.steps.iter();
        let hit = steps.find(|step| includes(&step.fault.label(), needed) && rng.random_bool(chance));
        left -= 3.0
            + hit
                .map_or(recipe.length(), |step| step.at.0 + step.lasting.0)
                .as_secs_f64();
        Ok(Some(
            match hit.map(|_| symptoms[rng.random_range(0..symptoms.len())]) {
                None => Recurrence::Passed,
                Some(symptom) if symptom == own => Recurrence::Failed(Reproduction::default()),
                Some(other) => Recurrence::AnotherBug(vec![Signature::new(other)]),
            },
        ))
    };
    let mut ledger = Ledger::new(Recipe::example(&["pause", "clock", "kill", needed]));
    let search = Reducer {
        runner: &mut runner,
        ledger: &mut ledger,
        proof_start: Duration::from_secs(16),
        tries: 3,
        is_cut_short: false,
    };
    search.run().expect("no errors");
    ledger.explain(stored(own))
}

#[test]
fn bug_that_needs_luck_or_has_several_symptoms_is_usually_explained_within_three_minutes() {
    let several = ["lost-write", "divergence", "lost-write", "crash", "divergence"];
    let mut counts = Vec::new();
    for (own, needed, chance, symptoms) in [
        ("lost-write", "partition", 0.6, &several[..1]),
        ("lost-write", "power-failure", 0.6, &several[..1]),
        ("lost-write", "power-failure", 1.0, &several),
        ("divergence", "power-failure", 1.0, &several),
        ("divergence", "partition", 0.8, &several),
    ] {
        let found =
            Vec::from_iter((0..40).map(|seed| explained(seed, own, needed, chance, symptoms).signature));
        let is_right = |it: &Signature| it.needs.iter().all(|needs| needs.iter().eq([needed]));
        assert!(found.iter().all(is_right), "seeds 0..40: {found:?}");
        let expected = format!("lost-write needs {needed}");
        counts.push(found.iter().filter(|it| it.to_string() == expected).count());
    }
    assert!(counts.iter().all(|count| *count > 26), "seeds 0..40: {counts:?}");
}

/// A ledger in which one power failure had these outcomes, and a kill and no fault had that of `control` three times each.
fn recorded(outcomes: &[Recurrence], control: &Recurrence) -> Finding {
    let best = Recipe::example(&["power-failure"]);
    let mut ledger = Ledger::new(best.clone());
    ledger
        .runs
        .extend(outcomes.iter().map(|it| (best.clone(), it.clone())));
    for recipe in [
        Recipe::example(&["kill"]),
        best.without_faults(Duration::from_secs(20)),
    ] {
        ledger.runs.extend(vec![(recipe, control.clone()); 3]);
    }
    ledger.explain(stored("divergence"))
}

#[test]
fn symptom_belongs_to_the_bug_only_if_it_needs_the_same_faults() {
    let lost = || vec![Signature::new("lost-write")];
    let (own, other) = (
        Recurrence::Failed(Reproduction::default()),
        Recurrence::AnotherBug(lost()),
    );
    let mixed = |owns, others| [vec![own.clone(); owns], vec![other.clone(); others]].concat();

    let one = recorded(&mixed(2, 3), &Recurrence::Passed);
    assert_eq!(one.signature.to_string(), "lost-write needs power-failure");
    assert_eq!(one.symptoms, ["divergence", "lost-write"].map(Signature::new));
    assert!(
        one.evidence
            .contains(&"Also shows as `divergence needs power-failure`.".to_owned())
    );

    let rare = recorded(&mixed(1, 20), &Recurrence::Passed);
    assert_eq!(
        (rare.signature, rare.symptoms),
        (Signature::new("divergence"), vec![])
    );

    let despite = Recurrence::PassedDespite(lost());
    assert_eq!(recorded(&mixed(2, 3), &despite).signature.needs, None);
    let two = recorded(&mixed(5, 3), &despite);
    assert_eq!(two.signature.to_string(), "divergence needs power-failure");
    assert!(
        two.symptoms.is_empty()
            && two
                .evidence
                .concat()
                .contains("`lost-write`, which may be another bug")
    );
}

#[test]
fn weaker_fault_that_rarely_causes_the_bug_is_tried_again_before_the_end() {
    // Only the third kill in a row loses a write.
    let rare = |it: &Recipe| f64::from(count(it, "power-failure") > 0 || count(it, "kill") >= 3);
    let (finding, _) = search(&mut ledger(), 900.0, bug(1, rare));
    assert_eq!(finding.signature.to_string(), "lost-write needs kill");
}

#[test]
fn control_that_passes_despite_another_symptom_is_run_until_it_is_conclusive() {
    let best = Recipe::example(&["torn-write"]).compact(Duration::from_millis(1500));
    let control = best
        .with(&Change::Weaker("torn-write".into()))
        .expect("a power failure");
    let other = || vec![Signature::new("divergence")];
    let mut ledger = Ledger::new(best);
    // After the first run, the other symptom is accepted and the load goes on.
    ledger
        .runs
        .push((control.clone(), Recurrence::AnotherBug(other())));
    ledger
        .runs
        .extend(vec![(control.clone(), Recurrence::PassedDespite(other())); 3]);
    let (finding, _) = search(&mut ledger, 60.0, |recipe| {
        match (count(recipe, "torn-write"), count(recipe, "power-failure")) {
            (0, 0) => Recurrence::Passed,
            (0, _) => Recurrence::PassedDespite(other()),
            _ => Recurrence::Failed(Reproduction::default()),
        }
    });
    assert_eq!(finding.signature.to_string(), "lost-write needs torn-write");
}

/// Searches until the bug shows without faults, or for three minutes. A run costs 4 s besides its load.
fn needs(original: &Recipe, mut outcome: impl FnMut(&Recipe) -> Recurrence) -> (Vec<String>, Ledger) {
    let (mut ledger, mut left) = (Ledger::new(original.clone()), 180.0);
    let mut runner = |recipe: &Recipe| {
        let cost = recipe.length().as_secs_f64() + 4.0;
        Ok((cost <= left).then(|| outcome(recipe)).inspect(|it| {
            left -= if it.is_failure() && recipe.plan.steps.is_empty() {
                left
            } else {
                cost
            };
        }))
    };
    let search = Reducer {
        runner: &mut runner,
        ledger: &mut ledger,
        proof_start: original.length(),
        tries: 3,
        is_cut_short: false,
    };
    search.run().expect("no errors");
    let signature = ledger.explain(stored("lost-write")).signature;
    (signature.needs.into_iter().flatten().collect(), ledger)
}

/// Asserts that at most 5% of the seeds blame the fault for a bug that has this chance in any run.
fn assert_rarely_blamed(chance: f64) {
    let originals = [Recipe::example(&["partition"]), Recipe::example(&["kill"])];
    let is_blamed = |seed: &u64| {
        !needs(&originals[*seed as usize % 2], bug(*seed, |_| chance))
            .0
            .is_empty()
    };
    let blamed = (0..1000).filter(is_blamed).count();
    println!("chance {chance}, seeds 0..1000: {blamed} invented needs");
    assert!(blamed <= 50);
}

#[test]
fn need_is_rarely_invented_for_a_rare_bug() {
    assert_rarely_blamed(0.1);
}

#[test]
fn need_is_rarely_invented_for_an_occasional_bug() {
    assert_rarely_blamed(0.3);
}

#[test]
fn need_is_rarely_invented_for_a_frequent_bug() {
    assert_rarely_blamed(0.5);
    assert_rarely_blamed(0.7);
}

#[test]
fn bug_that_needs_its_original_timing_is_explained_before_any_smaller_load() {
    let original = Recipe::example(&["clock", "pause", "partition"]).lasting(Duration::from_secs(15));
    let is_warm = |it: &Recipe| {
        it.only("partition")
            .plan
            .steps
            .iter()
            .any(|step| step.at.0.as_secs() >= 12)
    };
    let (needs, ledger) = needs(&original, bug(1, |it| f64::from(is_warm(it))));
    let runs = Vec::from_iter(ledger.runs.iter().map(|(recipe, it)| format!("{recipe}: {it}")));
    assert_eq!(needs, ["partition"], "{runs:#?}");
    assert!(ledger.runs[2].1.is_failure(), "{runs:#?}");
}

#[test]
fn only_the_setting_that_matters_is_kept() {
    for needs_kill in [true, false] {
        let mut ledger = ledger();
        ledger.adopted[0].params = ["cache", "compress", "segment"]
            .map(|name| (name.to_owned(), "1".to_owned()))
            .into();
        let chance = |it: &Recipe| {
            f64::from(it.params.contains_key("compress") && (!needs_kill || count(it, "kill") > 0))
        };
        let evidence = search(&mut ledger, 600.0, bug(1, chance)).0.evidence.join(" ");
        assert_eq!(
            Vec::from_iter(ledger.best().params.keys()),
            ["compress"],
            "{evidence}"
        );
        assert!(
            evidence.contains("Needs `compress=1`") && evidence.contains("Also fails without `cache=1`"),
            "{evidence}"
        );
    }
}

#[test]
fn storm_is_reduced_by_its_parts_and_its_length() {
    use crate::campaign::experiment::Change;

    let mut recipe = Recipe::example(&["kill-at-save"]);
    recipe.plan.steps[0].lasting = nemesis::Span::from_secs(8);
    assert_eq!(Vec::from_iter(recipe.kinds()), ["kill", "partition"]);
    let milder = recipe
        .with(&Change::Without("kill".to_owned()))
        .expect("it has kills");
    assert_eq!(milder.faults()[0].to_string(), "storm with partition");
    assert_eq!(milder.only("kill").plan.steps, []);
    assert_eq!(
        recipe.lasting(Duration::from_secs(5)).plan.steps[0]
            .lasting
            .0
            .as_secs(),
        3
    );
}
