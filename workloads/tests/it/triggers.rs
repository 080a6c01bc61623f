//! Faults that wait for an event, and held fsyncs, on live clusters.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::Stdio;

use nemesis::fault::Outcome;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};

use crate::pacing::{FRAGILE, Run, fragile_with, latest_run, run};
use crate::program::{folder, workloads};

/// Writes a plan of steps `(at, lasting, fault)`, and returns the flag for it.
pub(crate) fn plan(dir: &Path, length: &str, steps: &[(&str, &str, Value)]) -> String {
    let step =
        |(at, lasting, fault): &_| json!({"at": at, "lasting": lasting, "recovery": "0s", "fault": fault});
    let steps: Vec<Value> = steps.iter().map(step).collect();
    let path = dir.join("given.json");
    fs::write(
        &path,
        json!({"seed": 1, "length": length, "steps": steps}).to_string(),
    )
    .expect("written");
    format!("--seed 1 --plan {}", path.display())
}

fn outcomes(run: &Run) -> Vec<Outcome> {
    let triggers = run
        .plan
        .steps
        .iter()
        .filter_map(|step| step.fault.trigger.clone());
    triggers
        .map(|trigger| trigger.outcome.expect("it is recorded"))
        .collect()
}

/// The descriptions of the faults that took effect.
fn injected(run: &Run) -> Vec<&str> {
    let faults = run.results["conduct"]["faults"]
        .as_array()
        .expect("a list")
        .iter();
    let injected = faults.filter(|fault| fault["bit"] == true);
    injected
        .map(|fault| fault["description"].as_str().expect("a string"))
        .collect()
}

/// A run that is interrupted as soon as it has printed `marker` so many `times`, however slow the machine is.
fn run_until(dir: &Path, flags: &str, marker: &str, times: usize) -> Run {
    let mut command = workloads(dir);
    command.arg("run").args(flags.split(' ')).stdout(Stdio::piped());
    let mut child = command.spawn().expect("starts");
    let (mut out, mut seen) = (String::new(), 0);
    for line in BufReader::new(child.stdout.take().expect("piped")).lines() {
        let line = line.expect("text");
        out += &format!("{line}\n");
        seen += usize::from(line.contains(marker));
        if line.contains(marker) && seen == times {
            kill(Pid::from_raw(child.id() as i32), Signal::SIGINT).expect("it runs");
        }
    }
    child.wait().expect("exits");
    assert!(seen >= times, "{flags}: {out}");
    latest_run(dir, out)
}

#[test]
fn held_fsyncs_catch_an_early_acknowledgement_and_pass_a_durable_store() {
    let flags =
        "--nemesis hold-fsync --rate 50 --weights get:4,set:1 --keys 2 --seed 1 --fault-duration 500ms";
    let dir = folder();
    let eager = run(dir.path(), &format!("{FRAGILE}:eager {flags}"), 1);
    let report = fs::read_to_string(dir.path().join("store/latest/report.html")).expect("a report");
    assert!(report.contains("power-failure n1: n1, because "), "{}", eager.out);

    let durable = run(
        dir.path(),
        &format!("{FRAGILE}:durable {flags} --time-limit 8s"),
        0,
    );
    assert!(
        !durable.out.contains("sent while fsyncs were held"),
        "{}",
        durable.out
    );
    assert!(
        durable
            .results
            .to_string()
            .contains("fsyncs that had been held: 1")
    );
}

#[test]
fn the_nodes_beside_a_held_majority_lose_power_too_and_return_last() {
    let dir = folder();
    let hold = json!({"fault": "hold-fsync", "target": "n1,n2"});
    let flags = plan(dir.path(), "2m", &[("500ms", "1m", hold)]);
    // Three independent nodes, which acknowledge writes at once.
    let store = FRAGILE.replace("--nodes 1", "--nodes 3 --rate 50 --keep-going");
    let cut = run_until(dir.path(), &format!("{store} {flags}"), "healed power-failure", 2);
    let events = [
        "acknowledged a write that was sent while fsyncs were held",
        "s  power-failure n1,n2:",
        "s  power-failure n3:",
        "healed hold-fsync",
        "healed power-failure n1,n2:",
        "healed power-failure n3:",
    ];
    let places = events.map(|event| cut.out.find(event));
    assert!(places[0].is_some() && places.is_sorted(), "{}", cut.out);
}

#[test]
fn a_node_with_held_fsyncs_can_be_paused_and_killed() {
    let dir = folder();
    let steps = [
        ("500ms", "1m", json!({"fault": "hold-fsync", "target": "all"})),
        ("1s", "200ms", json!({"fault": "pause", "target": "all"})),
        ("2s", "200ms", json!({"fault": "kill", "target": "all"})),
    ];
    let flags = plan(dir.path(), "2m", &steps);
    let held = run_until(
        dir.path(),
        &format!("{FRAGILE}:durable --rate 50 {flags}"),
        "healed kill",
        1,
    );
    assert_eq!(
        injected(&held),
        ["hold-fsync all: n1", "pause all: n1", "kill all: n1"]
    );
}

#[test]
fn a_fault_lands_inside_the_disk_call_and_a_replay_waits_for_it_again() {
    for (side, detail) in [
        ("before", "n1 was about to rename new to "),
        ("after", "n1 renamed new to "),
    ] {
        let dir = folder();
        let when = json!({"event": "rename", "side": side, "nth": 3});
        let kill = json!({"fault": "kill", "target": "trigger", "when": when});
        let mut flags = plan(dir.path(), "2m", &[("200ms", "100ms", kill)]);
        for _ in 0..2 {
            let killed = run_until(
                dir.path(),
                &format!("{FRAGILE} --rate 50 {flags}"),
                "healed kill",
                1,
            );
            let recorded = outcomes(&killed).remove(0).detail.expect("it fired");
            assert!(recorded.starts_with(detail), "{recorded}");
            let log = fs::read_to_string(dir.path().join("store/latest/n1/node.log")).expect("a log");
            let first_life = log
                .split_once(nemesis::os::node_log::RESTART_LINE)
                .expect("a restart")
                .0
                .trim_end();
            assert!(first_life.ends_with("renaming"), "the call returned: {log}");
            let recorded = dir.path().join("recorded.json");
            fs::write(&recorded, killed.plan.to_json()).expect("written");
            flags = format!("--plan {}", recorded.display());
        }
    }
}

#[test]
fn an_action_that_a_trigger_interrupts_has_taken_effect() {
    let dir = folder();
    let action =
        "[fault.compact.request]\npath = \"/compact\"\nrules = [{ outcome = \"ok\", status = \"200\" }]";
    let pause = json!({"fault": "pause", "target": "trigger", "when": {"event": "fsync"}});
    let compact = json!({"fault": "action", "name": "compact", "target": "n1"});
    let steps = plan(dir.path(), "6s", &[("1s", "100ms", pause), ("1s", "0s", compact)]);
    let flags = format!(
        "{} --nodes 1 --rate 50 --timeout 1s {steps}",
        fragile_with(dir.path(), action)
    );
    let run = run(dir.path(), &flags, 0);
    assert!(injected(&run).contains(&"compact n1: n1"), "{}", run.out);
}

#[test]
fn a_trigger_that_never_fires_is_reported_and_is_no_pass() {
    let dir = folder();
    let when = json!({"event": "log", "pattern": "^no such line$"});
    let steps = [
        (
            "300ms",
            "100ms",
            json!({"fault": "pause", "target": "trigger", "when": when}),
        ),
        ("500ms", "100ms", json!({"fault": "pause", "target": "one"})),
    ];
    let flags = plan(dir.path(), "3s", &steps);
    let missed = run(dir.path(), &format!("{FRAGILE} --rate 50 {flags}"), 2);
    assert_eq!(outcomes(&missed), [Outcome::default()]);
    assert_eq!(injected(&missed), ["pause one: n1"]);
    for expected in [
        "its trigger never fired",
        "pause-at-log faults were planned, but none took effect",
    ] {
        assert!(missed.out.contains(expected), "{}", missed.out);
    }
}

#[test]
fn faults_follow_an_election_and_a_log_line() {
    let dir = folder();
    let pause = |when| json!({"fault": "pause", "target": "trigger", "when": when});
    let steps = [
        (
            "1s",
            "100ms",
            pause(json!({"event": "leader-change", "node": "followers", "delay": "50ms"})),
        ),
        (
            "1s",
            "100ms",
            pause(json!({"event": "log", "pattern": "listening"})),
        ),
        ("1s", "3s", json!({"fault": "kill", "target": "leader"})),
    ];
    let flags = plan(dir.path(), "2m", &steps);
    let paused = run_until(
        dir.path(),
        &format!("--nodes 3 --rate 50 {flags}"),
        "healed pause",
        2,
    );
    let nodes = outcomes(&paused).into_iter().map(|it| it.node.expect("it fired"));
    let [elected, restarted] = &nodes.collect::<Vec<_>>()[..] else {
        panic!("two triggers: {}", paused.plan);
    };
    for expected in [
        format!("kill leader: {restarted}"),
        format!("pause {elected}: {elected}, because {elected} became the leader in term "),
        format!("pause {restarted}: {restarted}, because {restarted} logged: "),
    ] {
        assert!(
            injected(&paused).iter().any(|it| it.starts_with(&expected)),
            "{}",
            paused.out
        );
    }
}

#[test]
fn a_named_fault_provokes_its_event() {
    for (event, why) in [("rejoin", "n1 rejoined"), ("log:^start", "n1 logged: started")] {
        let dir = folder();
        let flags = format!("{FRAGILE} --nemesis kill-at-{event} --rate 50 --seed 1");
        let killed = run_until(dir.path(), &flags, "healed kill n1", 1);
        assert_eq!(
            injected(&killed)[..2],
            ["kill one: n1", &format!("kill n1: n1, because {why}")]
        );
        assert!(outcomes(&killed)[0].fired);
    }
}
