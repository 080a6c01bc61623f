//! Tests of the search, with made-up results in place of real runs.

use std::collections::BTreeSet;

use nemesis::fault::Event;
use nemesis::{Ability, FaultSpec, NodeId, Target};

use super::experiment::Scenario;
use super::faults::{is_damage, killed, plain, target};
use super::summary::{Outcome, verdict};
use super::*;
use crate::campaign::tally::tests::trial;
use crate::config::schedule::removes_leader;

fn hunt(flags: &str) -> Result<Hunt> {
    crate::cli::hunt(format!("workloads hunt {flags}").split_whitespace()).expect("well-formed")
}

/// A valid run of a system that fails over in half a second.
fn passed(experiment: Experiment) -> Entry {
    let mut observation = Observation {
        startup_ms: Some(500),
        failover_ms: (experiment.scenario == Scenario::Failover).then_some(500),
        ..Observation::default()
    };
    observation
        .faults
        .extend(experiment.plan().map(|_| ("kill".to_owned(), 1)));
    Entry {
        trial: Trial {
            wall_s: experiment.length.0.as_secs_f64() + 1.0,
            ..trial(experiment.seed, Verdict::Valid)
        },
        experiment,
        observation,
        elapsed_s: 0.0,
    }
}

/// Simulates the first `runs` runs of a hunt. Each result is a pass, modified by `change`.
fn simulate(hunt: &Hunt, runs: usize, change: impl Fn(&mut Entry)) -> Vec<Entry> {
    let mut past = Vec::new();
    for _ in 0..runs {
        let next = Search::new(&hunt.space, &hunt.args, &past).candidates().next();
        let mut entry = passed(next.expect("there is a run"));
        change(&mut entry);
        past.push(entry);
    }
    past
}

fn runs(flags: &str, runs: usize) -> Vec<Entry> {
    simulate(&hunt(flags).expect(flags), runs, |_| {})
}

/// Every planned fault, without its trigger, and the size of its cluster.
fn faults(past: &[Entry]) -> Vec<(FaultSpec, u8)> {
    let of_run = |entry: &Entry| {
        let (steps, nodes) = (
            entry.experiment.plan().map(|plan| plan.steps),
            entry.experiment.nodes,
        );
        steps
            .into_iter()
            .flatten()
            .map(move |step| (plain(&step.fault), nodes))
    };
    past.iter().flat_map(of_run).collect()
}

fn values<T: Ord>(past: &[Entry], of: impl Fn(&Experiment) -> T) -> BTreeSet<T> {
    past.iter().map(|entry| of(&entry.experiment)).collect()
}

#[test]
fn run_accepts_every_experiment() {
    let folder = tempfile::tempdir().expect("a folder");
    for flags in [
        "",
        "--system etcd",
        "--system mariadb --nodes 1",
        "--system valkey --consistency durable",
        "--workload register --time-limit 6s --concurrency 2 --phases 1s:50,1s:500",
    ] {
        let hunt = hunt(flags).expect(flags);
        for entry in simulate(&hunt, 32, |_| {}) {
            let (experiment, left) = (&entry.experiment, Duration::from_secs(20));
            let configured = hunt.configure(experiment, &folder.path().join("plan.json"), left);
            let config = configured.unwrap_or_else(|error| panic!("{flags}: {error:#}: {experiment:?}"));
            assert!(
                config.longest_load() <= left.max(experiment.length.0),
                "{flags}: {experiment:?}"
            );
        }
    }
}

#[test]
fn the_sweep_reaches_every_feature_and_operator_action() {
    let past = runs("--system etcd", 28);
    assert_eq!(past[0].experiment.scenario, Scenario::Quiet);
    let pairs = values(&past, |it| (it.scenario, it.workload.clone(), it.nodes));
    for (scenario, workload, nodes) in [
        (Scenario::Actions, "watch-delete", 3),
        (Scenario::Actions, "lease", 3),
        (Scenario::Actions, "create", 3),
        (Scenario::Quiet, "list-append", 3),
        (Scenario::Failover, "mix", 3),
        (Scenario::Outage, "mix", 1),
        (Scenario::Absence, "long-watch", 3),
        (Scenario::Tears, "list-append", 1),
    ] {
        assert!(
            pairs.contains(&(scenario, workload.to_owned(), nodes)),
            "{scenario:?}, {workload}: {pairs:?}"
        );
    }
    let faults = faults(&past);
    let actions: BTreeSet<&str> = faults
        .iter()
        .filter_map(|(fault, _)| fault.kind.action())
        .collect();
    assert!(
        actions.is_superset(&["compact", "defragment"].into()),
        "{actions:?}"
    );
}

#[test]
fn the_sweep_leaves_time_for_a_second_round() {
    let past = runs("", 20);
    let count = |wanted: fn(&Experiment) -> bool| past.iter().filter(|it| wanted(&it.experiment)).count();
    assert_eq!(
        count(|it| it.scenario == Scenario::Disks),
        1,
        "the sweep's last run"
    );
    assert_eq!(count(|it| it.scenario == Scenario::Absence), 1);
    assert_eq!(count(|it| it.workload == "bank"), 0);
    assert!(runs("", 150).iter().any(|it| it.experiment.workload == "bank"));
}

#[test]
fn elections_are_slow_and_the_writes_between_them_are_not() {
    let past = runs("--workload mix", 8);
    let elections = past
        .iter()
        .find(|it| it.experiment.scenario == Scenario::Elections);
    let steps = elections
        .and_then(|it| it.experiment.plan())
        .expect("it has run")
        .steps;
    assert!(steps.len() >= 8, "{steps:?}");
    for (episode, next) in steps.chunks(2).zip(steps.chunks(2).skip(1)) {
        let (slow, crash) = (&episode[0], &episode[1]);
        assert!(
            killed(&slow.fault).is_none() && killed(&crash.fault).is_some(),
            "{steps:?}"
        );
        assert!(slow.at == crash.at && slow.lasting >= crash.lasting, "{steps:?}");
        assert!(slow.at.0 + slow.lasting.0 < next[0].at.0, "{steps:?}");
    }
}

#[test]
fn nothing_exceeds_what_the_system_promises() {
    for (fault, _) in faults(&runs("--system etcd", 150)) {
        assert!(
            !is_damage(&fault) && !["clock", "disk-error"].contains(&fault.kind.family()),
            "{fault}"
        );
    }
    let mut damages = faults(&runs("--system nats", 150));
    damages.retain(|(fault, _)| is_damage(fault));
    assert!(!damages.is_empty());
    for (fault, nodes) in damages {
        assert!(nodes >= 3, "{fault}");
        assert_eq!(target(&fault), Some(Target::Named(vec![NodeId::numbered(1)])));
    }
    let durable = runs("--system valkey --consistency durable", 30);
    assert_eq!(
        values(&durable, |it| it.workload.clone()),
        ["set".to_owned()].into()
    );
    let alone = runs("--system tests/data/fragile.toml", 30);
    assert_eq!(values(&alone, |it| it.nodes), [1].into());
}

#[test]
fn an_excluded_fault_is_left_out_with_its_harsher_forms() {
    let past = runs("--except kill-all,watch", 150);
    assert!(
        past.iter()
            .all(|it| it.experiment.nodes > 1 && it.experiment.workload != "watch")
    );
    assert!(
        faults(&past)
            .iter()
            .all(|(fault, _)| killed(fault) != Some(Target::All))
    );
    for (fault, _) in faults(&runs("--except power-failure", 150)) {
        assert!(fault.kind.needs() != Ability::PowerFailure, "{fault}");
    }
    let refused = hunt("--except power-failur").expect_err("refused").to_string();
    assert!(refused.contains("did you mean `power-failure`?"), "{refused}");
}

#[test]
fn the_scope_of_a_system_file_limits_the_search() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("scoped.toml");
    let scope = "[scope]\nnodes = [5]\nexcept = [\"pause\"]\n[variant.small]\nscope.nodes = [2]\n";
    fs::write(
        &path,
        format!("{}{scope}", include_str!("../../../../systems/kvnode.toml")),
    )
    .expect("written");
    let past = runs(&format!("--system {}", path.display()), 60);
    assert_eq!(values(&past, |it| it.nodes), [5].into());
    assert!(
        faults(&past)
            .iter()
            .all(|(fault, _)| fault.kind.family() != "pause")
    );
    let small = runs(&format!("--system {}:small", path.display()), 20);
    assert_eq!(values(&small, |it| it.nodes), [2].into());
}

#[test]
fn typed_flags_hold_for_every_run() {
    let folder = tempfile::tempdir().expect("a folder");
    let hunt = hunt("--workload append --nodes 5 --rate 77 --nemesis pause-one").expect("valid");
    let past = simulate(&hunt, 20, |_| {});
    for entry in &past {
        let config = hunt
            .configure(&entry.experiment, &folder.path().join("plan"), Duration::MAX)
            .expect("valid");
        assert_eq!(
            (config.workload.name, config.nodes, config.rate),
            ("append", 5, 77.0)
        );
        assert!(
            config
                .families
                .concat()
                .iter()
                .all(|fault| fault.kind.family() == "pause")
        );
    }
    assert!(!faults(&past).is_empty());
}

#[test]
fn faults_grow_until_they_outlast_a_slow_failover() {
    let slow = |entry: &mut Entry| {
        let length = entry.experiment.length.0.as_millis() as u64;
        if entry.experiment.scenario == Scenario::Failover {
            entry.observation.failover_ms = (length > 12_000).then_some(12_000);
            entry.observation.stalled_ms = Some(length).filter(|_| length <= 12_000);
        }
    };
    let past = simulate(&hunt("--system etcd").expect("valid"), 30, slow);
    assert!(
        past[..5]
            .iter()
            .any(|entry| entry.observation.failover_ms.is_some())
    );
    let relay = past.iter().find(|it| it.experiment.scenario == Scenario::Relay);
    let steps = relay
        .and_then(|it| it.experiment.plan())
        .expect("it has run")
        .steps;
    assert!(
        steps
            .iter()
            .all(|step| removes_leader(&step.fault) && step.lasting.0.as_secs() >= 12),
        "{steps:?}"
    );
}

#[test]
fn a_size_that_does_not_start_is_tried_once() {
    let broken = |entry: &mut Entry| {
        if entry.experiment.nodes == 3 {
            entry.trial.verdict = Verdict::Broken("not ready".to_owned());
        }
    };
    let past = simulate(&hunt("--system etcd").expect("valid"), 40, broken);
    assert_eq!(past.iter().filter(|entry| entry.is_broken()).count(), 1);
}

#[test]
fn faults_wait_for_events_unless_triggers_are_off() {
    let events = |flags: &str| {
        let past = runs(flags, 120);
        let plans = past.iter().filter_map(|it| it.experiment.plan());
        let steps = plans.flat_map(|plan| plan.steps);
        steps
            .filter_map(|step| Some(step.fault.trigger.as_ref()?.event.clone()))
            .collect::<Vec<_>>()
    };
    let pattern = "[Ss]napshot".to_owned();
    let all = events("--workload mix");
    for event in [Event::LeaderChange, Event::Rejoin, Event::Log { pattern }] {
        assert!(all.contains(&event), "{event:?}");
    }
    assert_eq!(events("--workload mix --no-triggers"), []);
}

#[test]
fn a_single_node_gets_no_fault_while_it_is_down() {
    let past = runs("--system valkey --nodes 1", 120);
    let mixed = past.iter().filter(|it| it.experiment.scenario == Scenario::Mixed);
    let steps: Vec<_> = mixed
        .filter_map(|it| it.experiment.plan())
        .map(|it| it.steps)
        .collect();
    assert!(steps.len() > 2);
    for pair in steps.iter().flat_map(|steps| steps.windows(2)) {
        let is_up = killed(&pair[0].fault).is_none() || pair[0].at.0 + pair[0].lasting.0 <= pair[1].at.0;
        assert!(is_up, "{pair:?}");
    }
}

#[test]
fn the_seed_decides_the_runs() {
    let experiments = |flags| {
        runs(flags, 5)
            .into_iter()
            .map(|it| it.experiment)
            .collect::<Vec<_>>()
    };
    assert_eq!(experiments("--seed 2"), experiments("--seed 2"));
    assert_ne!(experiments("--seed 2"), experiments("--seed 3"));
}

#[test]
fn a_hunt_that_tested_little_is_no_pass() {
    // The first run has no faults.
    let all = runs("--nemesis kill-all", 7);
    let outcome = |verdicts: &str, end| {
        let mut past = all[..verdicts.len()].to_vec();
        for (entry, letter) in past.iter_mut().zip(verdicts.chars()) {
            entry.trial.verdict = match letter {
                'v' => Verdict::Valid,
                'i' => Verdict::Illegal,
                'u' => Verdict::Unknown(vec!["too few".to_owned()]),
                _ => Verdict::Broken("no TUN".to_owned()),
            };
        }
        verdict(&past, true, end).0
    };
    for (verdicts, end, expected) in [
        ("vvubv", End::Finished, Outcome::Valid),
        ("vv", End::Interrupted, Outcome::Unknown),
        ("v", End::Finished, Outcome::Unknown),
        ("uuu", End::Finished, Outcome::Unknown),
        ("vvuuuuu", End::Finished, Outcome::Unknown),
        ("", End::Finished, Outcome::Unknown),
        ("bb", End::Finished, Outcome::Error),
        ("vvbb", End::Broken, Outcome::Error),
        ("bui", End::Interrupted, Outcome::Invalid),
    ] {
        assert_eq!(outcome(verdicts, end), expected, "{verdicts}");
    }
}

#[test]
fn a_fault_that_was_in_no_conclusive_run_is_not_tested() {
    let hunt = hunt("").expect("the default");
    let mut past = simulate(&hunt, 4, |_| {});
    past[2].observation.faults.insert("power-failure".to_owned(), 3);
    let report = |past: &[Entry]| {
        let out = Path::new("hunt");
        let summary = Summary::of(hunt.name(), &hunt.args, &hunt.space, past, out, End::Finished);
        let (_, untested) = summary.facts().pop().expect("a last topic");
        [&summary.sentence, &untested].map(|text| text.contains("power-failure"))
    };
    assert_eq!(report(&past), [false, false]);
    past[2].trial.verdict = Verdict::Unknown(vec!["too few".to_owned()]);
    assert_eq!(report(&past), [true, true]);
    assert_eq!(verdict(&past, true, End::Finished).0, Outcome::Valid);
    past[2].observation.faults.insert("torn-write".to_owned(), 1);
    assert_eq!(verdict(&past, true, End::Finished).0, Outcome::Unknown);
}
