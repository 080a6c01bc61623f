//! Runs the whole workload on simulated stores whose bugs are known, and checks the verdict of its history.

use std::collections::BTreeSet;
use std::time::Duration;

use nemesis::fault::script::Script;
use nemesis::{FaultKind, FaultSpec, Target};
use ordeal_judge::{Baseline, Conduct, Coverage, Exercised, Finding, incidents};
use ordeal_model::{Contrast, KnownBug, Parser, Sequences, ValueSets};
use rand::rngs::ChaCha12Rng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::options::Options;
use super::round::Exerciser;
use super::simulated::{Bug, Quirks, Simulated, TEMPLATES};

const SECOND: Duration = Duration::from_secs(1);

#[derive(Debug)]
struct Verdict {
    /// `new` holds the signatures of the findings that match no known bug, and `known` holds those of the other
    /// findings.
    new: Vec<String>,
    known: Vec<String>,
    doubts: Vec<String>,
}

impl Verdict {
    fn passes(&self) -> bool {
        self.new.is_empty() && self.doubts.is_empty()
    }

    fn names(&self, text: &str) -> bool {
        self.new.iter().any(|it| it.contains(text))
    }
}

fn kill() -> FaultSpec {
    FaultKind::Kill { target: Target::All }.into()
}

/// The options of a search of about three rounds.
fn options(store: &Simulated) -> Options {
    Options {
        nodes: store.names(),
        sequences: 12,
        faults: vec![kill()],
        time_limit: 1000 * SECOND,
        longest_load: 1000 * SECOND,
        ops: Some(150),
        settle: store.quirks.stall + Duration::from_millis(20),
        has_settle: true,
        catch_up: 30 * SECOND,
        ..Options::default()
    }
}

fn run_with(store: Simulated, options: Options, templates: &[&str], seed: u64) -> Verdict {
    run_with_control(store, options, templates, seed, Some(&Contrast::Skipped))
}

fn run_with_control(
    store: Simulated,
    options: Options,
    templates: &[&str],
    seed: u64,
    control: Option<&Contrast>,
) -> Verdict {
    println!(
        "seed {seed}: {} nodes, {:?}, {:?}",
        store.nodes, store.bugs, store.quirks
    );
    let patterns = Vec::from_iter(
        templates
            .iter()
            .map(|it| Parser::new(ValueSets::new()).parse(it).expect(it)),
    );
    let mut sequences = Sequences::new(Vec::new(), &patterns, &[], seed).expect("there are requests");
    let mut session = Exerciser::new(store, options);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .build()
        .expect("a runtime");
    let ended = runtime.block_on(async {
        session.search(&mut sequences).await?;
        session.shrink().await
    });
    session.testbed.record_measurements();
    let history = session.testbed.history();
    let exercised = Exercised::of(&history).expect("its model is exercise");
    let (found, unrecovered) = incidents(
        &history,
        &Conduct::of(&history),
        &Coverage::of(&history),
        Baseline::Control(control),
        exercised.incidents(),
        |_| None,
    );
    let signatures = found.iter().map(|it| it.occurrence().signature);
    let is_known = |it: &String| {
        let finding: Finding = serde_json::from_value(serde_json::json!({"signature": it})).expect(it);
        session
            .options
            .known
            .iter()
            .any(|bug| finding.fits(&bug.signature))
    };
    let (known, new) = signatures.map(String::from).partition(is_known);
    let ended = Vec::from_iter(ended.err().map(|it| format!("{it:#}")));
    let unrecovered = Vec::from_iter(unrecovered.map(|it| it.message));
    let doubts = [unrecovered, ended, session.doubts, exercised.doubts()].concat();
    Verdict { new, known, doubts }
}

fn run(store: Simulated, known: &[String], seed: u64) -> Verdict {
    let accept = |it: &String| format!("{it}=accepted").parse::<KnownBug>().expect(it);
    let options = Options {
        known: known.iter().map(accept).collect(),
        ..options(&store)
    };
    run_with(store, options, &TEMPLATES, seed)
}

/// Yields `count` seeds, each with a random number generator. The variable `EXERCISE_CASES` overrides `count`.
fn seeds(count: u64) -> impl Iterator<Item = (u64, ChaCha12Rng)> {
    let count = std::env::var("EXERCISE_CASES").map_or(count, |it| it.parse().expect("a number"));
    (0..count).map(|seed| (seed, ChaCha12Rng::seed_from_u64(seed)))
}

fn quirks(random: &mut ChaCha12Rng) -> Quirks {
    Quirks {
        stall: SECOND * 2 * random.random_range(0..2),
        loading: SECOND * 45 * random.random_range(0..2),
        timeouts: random.random_bool(0.3).then_some(97),
        has_digest: random.random(),
        ..Quirks::default()
    }
}

#[test]
fn correct_store_passes_however_slow() {
    for (seed, mut random) in seeds(12) {
        let store = Simulated::new(random.random_range(1..3), quirks(&mut random), Vec::new());
        let verdict = run(store, &[], seed);
        assert!(verdict.passes(), "{verdict:?}");
    }
}

#[test]
fn round_is_sent_again_if_the_store_was_still_read_only() {
    for (seed, _) in seeds(16) {
        let quirks = Quirks {
            read_only: 5 * SECOND,
            ..Quirks::default()
        };
        let store = Simulated::new(1, quirks, Vec::new());
        let stop = FaultKind::Stop { target: Target::All }.into();
        let options = Options {
            faults: vec![kill(), stop],
            time_limit: Duration::from_millis(3000),
            ..options(&store)
        };
        let verdict = run_with(store, options, &[TEMPLATES[0], TEMPLATES[4]], seed);
        assert!(verdict.passes(), "{verdict:?}");
    }
}

#[test]
fn store_that_stays_broken_after_any_fault_is_invalid() {
    for (seed, mut random) in seeds(16) {
        // Depending on `ops`, the search injects one fault or three, and `fault` is the number of the one that breaks
        // the store. That fault may be the last one, or may be followed by one that repairs the store.
        let (fault, ops) = *[(1, 1), (1, 150), (2, 150), (3, 150)]
            .choose(&mut random)
            .expect("some");
        let op = *["set", "label", "delete", ""].choose(&mut random).expect("some");
        let (bug, signature) = match seed % 4 {
            0 => (Bug::Unreadable(fault), "no-recovery at dump".to_owned()),
            1 => (Bug::Hangs(fault), "no-recovery at start".to_owned()),
            _ => (
                Bug::Refuses {
                    op,
                    fault,
                    until_restart: random.random(),
                },
                format!("no-recovery at {}", if op.is_empty() { "requests" } else { op }),
            ),
        };
        let store = Simulated::new(random.random_range(1..3), quirks(&mut random), vec![bug]);
        let options = Options {
            ops: Some(ops * 3),
            sequences: 30,
            ..options(&store)
        };
        let mut verdict = run_with(store, options, &TEMPLATES, seed);
        // `motd` has no key, so it is probed first and gets a separate finding. Ignore that finding if the store
        // refuses every request.
        verdict.new.retain(|it| !op.is_empty() || !it.contains("motd"));
        assert!(verdict.names(&signature) && verdict.new.len() == 1, "{verdict:?}");
    }
}

#[test]
fn request_that_is_stuck_only_on_old_keys_or_large_values_is_invalid() {
    for bug in [Bug::FreezesOldKeys, Bug::RefusesLargeWords] {
        let store = Simulated::new(1, Quirks::default(), vec![bug]);
        let options = Options {
            ops: Some(1500),
            sequences: 30,
            ..options(&store)
        };
        let verdict = run_with(
            store,
            options,
            &["set {key} {a|b|c|{blob:2000}}", "label {key} {word}"],
            1,
        );
        assert!(verdict.names("no-recovery at set"), "{bug:?}: {verdict:?}");
    }
}

#[test]
fn store_that_promises_no_recovery_is_unknown() {
    let refuses = Bug::Refuses {
        op: "label",
        fault: 1,
        until_restart: false,
    };
    for bug in [Bug::Unreadable(1), Bug::Hangs(1), refuses] {
        let mut store = Simulated::new(1, Quirks::default(), vec![bug]);
        store.unpromised_from = Some(1);
        let options = options(&store);
        let verdict = run_with(store, options, &TEMPLATES, 1);
        assert!(
            verdict.new.is_empty() && verdict.doubts[0].contains("`no_recovery`"),
            "{verdict:?}"
        );
    }
}

const REFUSES_LABEL: Bug = Bug::Refuses {
    op: "label",
    fault: 1,
    until_restart: false,
};

#[test]
fn stall_without_a_control_is_unknown() {
    for bug in [Bug::Unreadable(1), Bug::Hangs(1), REFUSES_LABEL] {
        let store = Simulated::new(1, Quirks::default(), vec![bug]);
        let options = options(&store);
        let verdict = run_with_control(store, options, &TEMPLATES, 1, None);
        assert!(
            verdict.new.is_empty() && verdict.doubts[0].contains("no control run"),
            "{verdict:?}"
        );
    }
}

#[test]
fn later_fault_without_a_promise_excuses_no_stall() {
    let mut store = Simulated::new(1, Quirks::default(), vec![REFUSES_LABEL]);
    store.unpromised_from = Some(2);
    let verdict = run(store, &[], 1);
    assert!(verdict.names("no-recovery at label"), "{verdict:?}");
}

/// The options of a search whose only fault is a scenario.
fn scenario_options(store: &Simulated) -> Options {
    let script = Script {
        name: "story".to_owned(),
        repeat: 1,
        steps: Vec::new(),
    };
    Options {
        faults: vec![FaultKind::Script(script).into()],
        ..options(store)
    }
}

fn run_scenario(nodes: usize, quirks: Quirks, bugs: &[Bug], seed: u64) -> Verdict {
    let store = Simulated::new(nodes, quirks, bugs.to_vec());
    let options = scenario_options(&store);
    run_with(store, options, &TEMPLATES, seed)
}

#[test]
fn correct_store_passes_a_scenario() {
    for (seed, mut random) in seeds(12) {
        let quirks = Quirks {
            scenario_lag: SECOND * 50 * random.random_range(0..2),
            half_applies: random.random(),
            ..quirks(&mut random)
        };
        let verdict = run_scenario(random.random_range(1..3), quirks, &[], seed);
        assert!(verdict.passes(), "{verdict:?}");
    }
}

#[test]
fn scenario_finds_changed_keys_missed_writes_and_stalls() {
    for (bug, signature) in [
        (Bug::Mangles("set", ""), "state-differs: value"),
        (Bug::MissesScenario, "state-differs"),
        (REFUSES_LABEL, "no-recovery at label"),
        (Bug::Unreadable(1), "no-recovery at dump"),
        (Bug::Hangs(1), "no-recovery at start"),
    ] {
        let verdict = run_scenario(2, Quirks::default(), &[bug], 1);
        assert!(verdict.names(signature), "{bug:?}: {verdict:?}");
    }
}

#[test]
fn writes_of_a_scenario_that_every_replica_loses_prevent_a_pass() {
    let verdict = run_scenario(2, Quirks::default(), &[Bug::LosesScenario], 1);
    let is_doubted = verdict.doubts.iter().any(|it| it.contains("may be lost"));
    assert!(is_doubted, "{verdict:?}");
}

#[test]
fn loss_of_the_first_round_is_found_in_a_later_one() {
    for bugs in [Vec::new(), vec![Bug::ForgetsOldData]] {
        let mut store = Simulated::new(2, Quirks::default(), bugs.clone());
        store.keeps_data = true;
        let verdict = run(store, &[], 1);
        assert_eq!(verdict.passes(), bugs.is_empty(), "{verdict:?}");
        assert_eq!(verdict.names("state-differs"), !bugs.is_empty(), "{verdict:?}");
    }
}

#[test]
fn request_that_fails_only_after_another_is_found() {
    for (seed, _) in seeds(4) {
        let store = Simulated::new(1, Quirks::default(), vec![Bug::RefusesOverwrites]);
        let options = Options {
            sequences: 30,
            ops: Some(450),
            ..options(&store)
        };
        let verdict = run_with(store, options, &TEMPLATES, seed);
        assert!(verdict.names("no-recovery at set"), "{verdict:?}");
    }
}

#[test]
fn field_that_other_keys_change_makes_a_scenario_unknown() {
    let quirks = Quirks {
        has_revision: true,
        ..Quirks::default()
    };
    let verdict = run_scenario(1, quirks, &[], 1);
    let has_advice = verdict
        .doubts
        .iter()
        .any(|it| it.contains("\"/revision/*\" to `ignore`"));
    assert!(verdict.new.is_empty() && has_advice, "{verdict:?}");
}

#[test]
fn stall_after_a_scenario_is_unknown_if_the_store_needs_clearing() {
    let store = Simulated::new(1, Quirks::default(), vec![REFUSES_LABEL]);
    let options = Options {
        clears: true,
        ..scenario_options(&store)
    };
    let verdict = run_with(store, options, &TEMPLATES, 1);
    assert!(
        verdict.new.is_empty() && verdict.doubts[0].contains("filled the store"),
        "{verdict:?}"
    );
}

#[test]
fn scenario_that_gets_no_round_prevents_a_pass() {
    let store = Simulated::new(1, Quirks::default(), Vec::new());
    let mut options = scenario_options(&store);
    options.faults.insert(0, kill());
    options.ops = Some(1);
    let verdict = run_with(store, options, &TEMPLATES, 1);
    assert_eq!(
        verdict.doubts,
        ["the load ended before the round of `script story`"]
    );
}

#[test]
fn known_bug_is_accepted_alone_and_hides_no_other() {
    let bugs = [
        ("set", "c"),
        ("set", ""),
        ("append", ""),
        ("tag", ""),
        ("label", ""),
        ("motd", ""),
    ];
    for (seed, mut random) in seeds(8) {
        let (first, second) = loop {
            // The first three seeds test the hardest pair: both bugs change the same field, and `append` needs an
            // earlier `set`.
            if seed < 3 {
                break (bugs[0], bugs[2]);
            }
            let [first, second] = [(); 2].map(|()| *bugs.choose(&mut random).expect("some"));
            // Skip the pair in which every `set` is corrupted, because that hides the corruption of `append`.
            if first.0 != second.0 && !BTreeSet::from([first, second]).is_superset(&[bugs[1], bugs[2]].into())
            {
                break (first, second);
            }
        };
        let on_replica = second.0 != "motd" && first.0 != "motd" && random.random_bool(0.3);
        let bug = |(op, end)| {
            if on_replica {
                Bug::ReplicaMangles(op, end)
            } else {
                Bug::Mangles(op, end)
            }
        };
        let quirks = Quirks::default();
        let store = |bugs: &[_]| {
            Simulated::new(
                1 + usize::from(on_replica),
                quirks,
                bugs.iter().copied().map(bug).collect(),
            )
        };
        let search = |bugs: &[_], known: &[String]| {
            let known = known
                .iter()
                .map(|it| format!("{it}=accepted").parse().expect(it))
                .collect();
            let options = Options {
                known,
                ops: Some(400),
                sequences: 30,
                ..options(&store(bugs))
            };
            run_with(store(bugs), options, &TEMPLATES, seed)
        };
        let printed = search(&[first], &[]).new;
        assert_eq!(printed.len(), 1, "{printed:?}");
        let alone = search(&[first], &printed);
        assert!(alone.passes() && alone.known == printed, "{alone:?}");
        let both = search(&[first, second], &printed);
        assert!(both.names(second.0), "{both:?}");
    }
}

#[test]
fn digest_of_the_keys_is_no_second_finding() {
    let quirks = Quirks {
        has_digest: true,
        ..Quirks::default()
    };
    for (nodes, bug) in [(1, Bug::Mangles("set", "")), (2, Bug::ReplicaMangles("set", ""))] {
        let verdict = run(Simulated::new(nodes, quirks, vec![bug]), &[], 1);
        assert!(
            verdict.new.len() == 1 && verdict.names("at set: value"),
            "{verdict:?}"
        );
    }
}

#[test]
fn run_is_unknown_if_most_requests_never_take_effect() {
    for (templates, passes) in [
        (&["set {key} a", "tag {key} a", "patch {key} a"], true),
        (&["set {key} a", "put {key} a", "patch {key} a"], false),
    ] {
        let store = Simulated::new(1, Quirks::default(), Vec::new());
        let options = options(&store);
        let verdict = run_with(store, options, templates, 1);
        let doubt = verdict
            .doubts
            .iter()
            .any(|it| it.contains("2 of 3 requests") && it.contains("no such route"));
        assert!(verdict.passes() == passes && doubt != passes, "{verdict:?}");
    }
}

#[test]
fn rate_limit_does_not_hide_ignored_writes() {
    let quirks = Quirks {
        rate_limit: Some(200),
        ..Quirks::default()
    };
    for seed in 1..=3 {
        let verdict = run(Simulated::new(1, quirks, vec![Bug::IgnoresWrites(23)]), &[], seed);
        let is_doubted = verdict.doubts.iter().any(|it| it.contains("had another effect"));
        assert!(is_doubted, "seed {seed}: {verdict:?}");
    }
}

#[test]
fn writes_that_every_node_ignores_after_a_fault_prevent_a_pass() {
    for (nodes, every) in [(1, 1), (3, 1), (1, 23), (3, 23)] {
        let verdict = run(
            Simulated::new(nodes, Quirks::default(), vec![Bug::IgnoresWrites(every)]),
            &[],
            1,
        );
        let is_doubted = verdict.doubts.iter().any(|it| it.contains("had another effect"));
        assert!(is_doubted, "{verdict:?}");
    }
}
