//! The decision, against scripted systems whose true rates are known.

use ordeal_model::Signature;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::finding::Finding;

const SEEDS: u64 = 2000;
const PATIENT: Terms<'static> = Terms {
    waived: &[],
    is_untouched: false,
    is_changed: false,
    has_spare_time: &|| true,
    needs: &[],
    report: &|_| (),
};
const HURRIED: Terms<'static> = Terms {
    has_spare_time: &|| false,
    ..PATIENT
};

fn observed(fails: bool, reached: &[&str]) -> Observation {
    Observation {
        outcome: if fails {
            Recurrence::Failed(Reproduction::default())
        } else {
            Recurrence::Passed
        },
        reached: reached.iter().map(|it| it.parse().expect(it)).collect(),
        is_varied: false,
    }
}

fn side(name: &str, mut runs: impl Iterator<Item = Observation> + 'static) -> Side<'static> {
    Side {
        run: Box::new(move |_| Ok(runs.next())),
        fingerprint: name.to_owned(),
        runs: Vec::new(),
    }
}

fn repeating(name: &str, runs: Vec<Observation>) -> Side<'static> {
    side(name, runs.into_iter().cycle().take(500))
}

fn flaky(name: &str, rate: f64, seed: u64) -> Side<'static> {
    let mut rng = SmallRng::seed_from_u64(seed);
    side(name, (0..500).map(move |_| observed(rng.random_bool(rate), &[])))
}

fn sound(name: &str) -> Side<'static> {
    flaky(name, 0.0, 0)
}

fn measured(failed: usize, runs: usize) -> Evidence {
    let mut evidence = Evidence::default();
    evidence.add_rate("old", Rate { failed, runs });
    evidence
}

/// The decision, and the number of runs.
fn replay(evidence: &mut Evidence, mut target: Side<'_>, terms: &Terms<'_>) -> (Decision, usize) {
    (
        decide(evidence, &mut target, None, terms).unwrap().0,
        target.runs.len(),
    )
}

/// The share of the seeds that give GONE. Even ones replay before the change, and odd ones give `--original`.
fn gone(before: f64, now: f64, terms: &Terms<'_>, seeds: u64) -> f64 {
    let is_gone = |seed: &u64| {
        let (mut evidence, mut old) = (Evidence::default(), Some(flaky("old", before, !seed)));
        if let Some(old) = old.take_if(|_| seed.is_multiple_of(2)) {
            replay(&mut evidence, old, terms);
        }
        decide(&mut evidence, &mut flaky("new", now, *seed), old, terms)
            .unwrap()
            .0
            == Decision::Gone
    };
    let share = (0..seeds).filter(is_gone).count() as f64 / seeds as f64;
    println!("rate {before}, then {now}, seeds 0..{seeds}: GONE in {share}");
    share
}

#[test]
fn passes_with_unchanged_files_lower_the_rate_only_for_another_system() {
    let mut evidence = measured(3, 3);
    let waived = Terms {
        waived: &[Waiver::ChangedFiles],
        ..HURRIED
    };
    assert_eq!(
        replay(&mut evidence, sound("old"), &HURRIED),
        (Decision::Unchanged, 10)
    );
    assert_eq!(replay(&mut evidence, sound("old"), &waived), (Decision::Gone, 10));
    replay(&mut evidence, sound("new"), &HURRIED);
    assert_eq!(evidence.rate().runs, 23);
}

#[test]
fn unchanged_rate_is_gone_in_under_one_percent_even_without_spare_time() {
    for rate in [0.05, 0.1, 0.2, 0.3, 0.5, 0.9] {
        assert!(gone(rate, rate, &HURRIED, SEEDS) < 0.01);
    }
}

#[test]
fn certain_bug_that_drops_to_a_tenth_is_gone_in_at_most_five_percent() {
    assert!(gone(1.0, 0.1, &PATIENT, 2 * SEEDS) <= 0.05);
}

#[test]
fn real_fix_is_gone() {
    for rate in [0.5, 1.0] {
        assert!(gone(rate, 0.0, &PATIENT, 100) > 0.98);
    }
}

#[test]
fn budget_lowers_the_passes_but_never_below_ten() {
    let after = |budget, terms| {
        let target = side("new", std::iter::repeat_n(observed(false, &[]), budget));
        replay(&mut measured(20, 20), target, terms)
    };
    assert_eq!(after(99, &PATIENT), (Decision::Gone, 30));
    assert_eq!(after(99, &HURRIED), (Decision::Gone, 10));
    assert_eq!(after(12, &PATIENT), (Decision::Gone, 12));
    assert_eq!(
        after(9, &PATIENT),
        (Decision::TooFewPasses { needed: 10, exact: 9 }, 9)
    );
}

#[test]
fn varied_passes_do_not_count_towards_the_fewest() {
    let varied = Observation {
        is_varied: true,
        ..observed(false, &[])
    };
    let after = |budget, terms| {
        let runs = [observed(false, &[]), varied.clone()]
            .into_iter()
            .cycle()
            .take(budget);
        replay(&mut measured(20, 20), side("new", runs), terms)
    };
    assert_eq!(after(99, &PATIENT), (Decision::Gone, 30));
    assert_eq!(after(99, &HURRIED), (Decision::Gone, 19));
    assert_eq!(
        after(18, &PATIENT),
        (Decision::TooFewPasses { needed: 10, exact: 9 }, 18)
    );
}

#[test]
fn changed_system_without_a_rate_gets_only_a_few_runs() {
    let changed = Terms {
        is_changed: true,
        ..PATIENT
    };
    assert_eq!(
        replay(&mut Evidence::default(), sound("new"), &changed),
        (Decision::Unmeasured, 3)
    );
    assert_eq!(
        replay(&mut measured(3, 3), sound("new"), &changed),
        (Decision::Gone, 30)
    );
    let original = Some(flaky("old", 0.5, 1));
    let (decision, ..) = decide(&mut Evidence::default(), &mut sound("new"), original, &changed).unwrap();
    assert_eq!(decision, Decision::Gone);
}

#[test]
fn unchanged_files_are_never_gone_unless_waived() {
    let decision = |name, is_untouched, waived: &[Waiver]| {
        let terms = Terms {
            waived,
            is_untouched,
            ..PATIENT
        };
        replay(&mut measured(3, 3), sound(name), &terms).0
    };
    assert_eq!(decision("old", false, &[]), Decision::Unchanged);
    assert_eq!(decision("new", true, &[]), Decision::Unchanged);
    assert_eq!(decision("old", true, &[Waiver::ChangedFiles]), Decision::Gone);
}

#[test]
fn passes_prove_nothing_until_the_bug_has_failed_here() {
    let copied = Evidence {
        place: "@copy".to_owned(),
        ..measured(3, 3)
    };
    for (mut evidence, first) in [
        (Evidence::default(), (Decision::Unmeasured, 500)),
        (copied, (Decision::NotReproducedHere, 30)),
    ] {
        assert_eq!(replay(&mut evidence, sound("new"), &PATIENT), first);
        assert_eq!(
            replay(&mut evidence, flaky("old", 1.0, 1), &PATIENT),
            (Decision::Back, 3)
        );
        assert_eq!(
            replay(&mut evidence, sound("new"), &PATIENT),
            (Decision::Gone, 30)
        );
    }
}

#[test]
fn pass_needs_what_all_failures_reached_except_the_defect() {
    let mut evidence = Evidence::default();
    let failures = ["overlap", "recovery"].map(|it| observed(true, &["failover", "unsynced-data-lost", it]));
    replay(&mut evidence, repeating("old", failures.into()), &PATIENT);
    let mut after = |reached: &[&str], waived: &[Waiver]| {
        let runs = reached.iter().map(|it| observed(false, &[it])).collect();
        replay(
            &mut evidence,
            repeating("new", runs),
            &Terms { waived, ..PATIENT },
        )
    };
    let missed = Recurrence::Missed(vec!["failover".parse().unwrap()]);
    assert_eq!(after(&["overlap"], &[]), (Decision::Untested(missed), 8));
    assert_eq!(after(&["overlap", "failover"], &[]), (Decision::Gone, 30));
    assert_eq!(
        after(&["overlap", "overlap", "failover"], &[]),
        (Decision::Gone, 90)
    );
    assert_eq!(
        after(&["overlap"], &["failover".parse().unwrap()]),
        (Decision::Gone, 30)
    );
}

#[test]
fn pass_without_a_fault_that_the_bug_needs_never_counts() {
    let mut evidence = measured(3, 3);
    evidence
        .required
        .add_failure(&observed(true, &["fault:kill"]).reached);
    let runs = vec![observed(false, &["fault:kill"]), observed(false, &["overlap"])];
    let reports = std::cell::RefCell::new(Vec::new());
    let terms = Terms {
        needs: &["kill".to_owned()],
        report: &|it| reports.borrow_mut().push((it.passes, it.fewest, it.wanted)),
        ..PATIENT
    };
    assert_eq!(
        replay(&mut evidence, repeating("new", runs), &terms),
        (Decision::Gone, 59)
    );
    assert_eq!(reports.borrow()[..3], [(1, 10, 30), (1, 10, 30), (2, 10, 30)]);
}

#[test]
fn run_that_was_not_checked_to_its_end_is_no_pass() {
    let crash = [Finding::new(Signature::new("crash"))];
    let unchecked = |known: &[_]| Recurrence::of(&crash, |_| false, known, Err("cut short".to_owned()));
    let broken = Recurrence::Broken("no such program".to_owned());
    for (outcome, expected) in [
        (
            unchecked(&[]),
            (Decision::AnotherBug(vec![Signature::new("crash")]), 5),
        ),
        (
            unchecked(&["crash=reported".parse().unwrap()]),
            (
                Decision::Untested(Recurrence::Inconclusive("cut short".to_owned())),
                5,
            ),
        ),
        (broken.clone(), (Decision::Untested(broken), 2)),
    ] {
        let target = repeating("new", vec![outcome.into()]);
        assert_eq!(replay(&mut measured(5, 5), target, &PATIENT), expected);
    }
}
