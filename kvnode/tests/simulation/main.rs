//! Deterministic simulation of clusters: one thread, a simulated network and clock (turmoil), and one seed
//! that determines the run. A simulated minute takes about a second, and every failure is reproducible.
//!
//! The nodes run the production code, except for `kvnode::env`. Their disks are real and keep what a killed
//! node had written; power loss is tested by the lab (`nemesis`) and `tests/failing_disk`.
//!
//!     SIMULATIONS=200 SIMULATION_SEED=7 ci/simulation

mod slow_links;
mod world;

use checker::{CheckOptions, Verdict, check};
use world::{ONE_GROUP, SimulationResult, TWO_GROUPS, live};

/// A whole number from the environment.
fn setting(name: &str, otherwise: u64) -> u64 {
    let value = std::env::var(name).ok();
    value.map_or(otherwise, |value| value.parse().expect("a whole number"))
}

/// Checks a history, and returns whether it is linearizable, with an explanation.
fn check_history(run: &SimulationResult) -> (bool, String) {
    let analysis = check(&run.history, &CheckOptions::default()).expect("a history that can be judged");
    match analysis.verdict {
        Verdict::Linearizable(_) => (true, "linearizable".to_owned()),
        Verdict::Illegal(found) => (false, found.sentence.clone()),
        Verdict::Unknown(why) => panic!("nobody knows: {why}"),
    }
}

#[test]
fn one_group_is_linearizable_under_faults() {
    all_are_linearizable(ONE_GROUP);
}

#[test]
fn two_groups_are_linearizable_while_slots_move() {
    all_are_linearizable(TWO_GROUPS);
}

fn all_are_linearizable(nodes: &'static [&'static str]) {
    let first = setting("SIMULATION_SEED", 1);
    let (mut ok, mut faults) = (0, 0);
    for seed in first..first + setting("SIMULATIONS", 10) {
        let run = live(seed, nodes, &[]);
        let (valid, explanation) = check_history(&run);
        println!(
            "seed {seed}: {} operations of {} ok, {} faults, {} moves of all slots: {explanation}",
            run.ok,
            run.history.len(),
            run.faults,
            run.moves
        );
        assert!(valid, "seed {seed}: {explanation}");
        assert!(
            nodes == ONE_GROUP || run.moves > 1,
            "seed {seed}: slots hardly moved"
        );
        (ok, faults) = (ok + run.ok, faults + run.faults);
    }
    assert!(
        ok > 100 * faults && faults > 0,
        "{ok} operations, {faults} faults"
    );
}

/// Tokio draws its own random numbers from the seed only if it is built with `--cfg tokio_unstable`.
#[test]
#[ignore = "needs the build of ci/simulation"]
fn the_same_seed_gives_the_same_history() {
    let seed = setting("SIMULATION_SEED", 1);
    for nodes in [ONE_GROUP, TWO_GROUPS] {
        let [one, other] = [(); 2].map(|()| live(seed, nodes, &[]).history.events());
        assert!(one.len() > 100, "seed {seed}: only {} events", one.len());
        let differs = one.iter().zip(&other).find(|(one, other)| one != other);
        assert!(
            one.len() == other.len() && differs.is_none(),
            "seed {seed}: {differs:?}"
        );
    }
}

/// The positive control: a clean result means nothing unless the simulation finds planted bugs.
#[cfg(feature = "planted-bugs")]
#[test]
fn what_is_wrong_is_found() {
    let first = setting("SIMULATION_SEED", 1);
    for (bug, nodes) in [
        ("follower-read", ONE_GROUP),
        ("leader-local-read", ONE_GROUP),
        ("ack-before-commit", ONE_GROUP),
        ("write-after-handover", TWO_GROUPS),
        ("move-without-sessions", TWO_GROUPS),
    ] {
        let mut seeds = first..first + 40;
        let found = seeds.find_map(|seed| {
            let (valid, explanation) = check_history(&live(seed, nodes, &[bug]));
            (!valid).then(|| println!("{bug}, seed {seed}: {explanation}"))
        });
        assert!(found.is_some(), "{bug} was not found from seed {first} on");
    }
}
