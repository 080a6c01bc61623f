//! Known bugs against known truth: one bug of `fragile.py` is accepted while another is switched on too.
//!
//! With `ORDEAL_ALL_PAIRS` set, every ordered pair and every single bug is tried.

use std::fs;
use std::path::Path;

use crate::pacing::fragile_with;
use crate::program::{folder, said, workloads};
use crate::schema;

/// A switch of the store, its signature, and the blind spots that would excuse a run for missing it.
type Bug = (&'static str, &'static str, &'static [&'static str]);

const STALE: Bug = ("stale", "stale-read needs no fault", &["`stale-read`"]);
const GARBLE: Bug = ("garble:0.2", "phantom-value needs no fault", &[]);
const REFUSE: Bug = ("refuse:0.3", "failed-write-visible needs no fault", &[]);
const DROP: Bug = ("drop:0.5", "lost-write needs no fault", &["`lost-write`"]);
const FORGET: Bug = (
    "forget",
    "lost-write needs kill",
    &["need kill", "show as `lost-write`"],
);
const LOSS: &[&str] = &["power-failure", "show as `lost-write`"];
const EVEN: Bug = ("lazy-even", "lost-write needs power-failure in even.log", LOSS);
const ODD: Bug = ("lazy-odd", "lost-write needs power-failure in odd.log", LOSS);
const METRICS: Bug = ("nil-metrics", "crash needs kill at main.metrics", &[]);
const RAFT: Bug = ("nil-raft", "crash needs kill at main.raft", &["need kill"]);
const WEDGED: Bug = ("wedged", "no-recovery needs kill", &["need kill"]);

/// The pause waits until the store is back, so that a slow restart leaves the run conclusive.
const PLAN: &str = r#"{"seed":1,"length":"4s","steps":[
    {"at":"2s","lasting":"100ms","recovery":"0s","fault":{"fault":"power-failure","target":"all"}},
    {"at":"3s","lasting":"100ms","recovery":"0s","fault":{"fault":"pause","target":"all"}}]}"#;

/// The exit code and the output of `run` with `accepted` known, on a store that also has `other`.
fn run(dir: &Path, accepted: Bug, other: Bug) -> (i32, String) {
    let variant = format!(
        "[variant.both.params]\nmode = 'durable {} {}'",
        accepted.0, other.0
    );
    let flags = format!(
        "run {}:both --keys 6 --rate 60 --seed 1 --recovery 500ms..20s --plan",
        fragile_with(dir, &variant)
    );
    fs::write(dir.join("plan.json"), PLAN).expect("written");
    let mut command = workloads(dir);
    command.args(flags.split(' ')).arg(dir.join("plan.json"));
    let output = command
        .arg(format!("--known-bug={}=accepted", accepted.1))
        .output();
    let (code, out, errors) = said(&output.expect("starts"));
    (code.expect("not killed"), out + &errors)
}

#[test]
#[ignore = "needs FUSE"]
fn control_decides_between_two_bugs_with_one_symptom() {
    let dir = folder();
    let latest = dir.path().join("store/latest");
    let (code, out) = run(dir.path(), EVEN, ODD);
    assert!(
        code == 1 && out.contains("with even.log spared still fails"),
        "{out}"
    );
    assert!(
        fs::read_to_string(latest.join("test.toml"))
            .expect("a run")
            .contains("--spare")
    );

    let (code, out) = run(dir.path(), EVEN, EVEN);
    assert!(
        code == 0 && out.contains("Not checked: other bugs that need the loss of even.log"),
        "{out}"
    );
    schema::results(&latest.join("results.json")).expect("as its schema says");
    let analyzed = || {
        said(
            &workloads(dir.path())
                .arg("analyze")
                .arg(&latest)
                .output()
                .expect("starts"),
        )
        .0
    };
    assert_eq!(analyzed(), Some(0));
    fs::remove_file(latest.join("control.json")).expect("it had a control");
    assert_eq!(analyzed(), Some(2));
}

#[test]
#[ignore = "needs FUSE"]
fn accepted_bug_hides_no_other() {
    let all = [
        STALE, GARBLE, REFUSE, DROP, FORGET, EVEN, ODD, METRICS, RAFT, WEDGED,
    ];
    let pairs = match std::env::var_os("ORDEAL_ALL_PAIRS") {
        Some(_) => all.map(|accepted| all.map(|other| (accepted, other))).concat(),
        None => vec![(STALE, FORGET)],
    };
    let failure = |&(accepted, other): &(Bug, Bug)| {
        let (code, out) = run(folder().path(), accepted, other);
        let mut blind_spots = out.lines().filter(|line| line.contains("Not checked: "));
        let named = blind_spots.find(|line| other.2.iter().any(|it| line.contains(it)));
        let title = format!("{} accepted, with {}: exit {code}", accepted.0, other.0);
        println!("{title} {}", named.unwrap_or_default());
        let is_right = match accepted == other {
            true => code == 0,
            false => code == 1 || code == 0 && named.is_some(),
        };
        (!is_right).then(|| format!("{title}\n{out}"))
    };
    // The runs mostly wait.
    let failures = std::thread::scope(|threads| {
        let start = |part: &'static [(Bug, Bug)]| {
            threads.spawn(move || String::from_iter(part.iter().filter_map(failure)))
        };
        let running = Vec::from_iter(pairs.leak().chunks(25).map(start));
        String::from_iter(running.into_iter().map(|it| it.join().expect("no panic")))
    });
    assert!(failures.is_empty(), "{failures}");
}

#[test]
#[ignore = "needs FUSE"]
fn accepted_stale_read_has_a_control_without_overwrites() {
    let dir = folder();
    let (code, out) = run(dir.path(), STALE, STALE);
    assert!(
        code == 0 && out.contains("with the workload write-once finds nothing new"),
        "{out}"
    );
    let (code, out) = run(dir.path(), STALE, EVEN);
    assert!(code == 1 && out.contains("lost-write"), "{out}");
}
