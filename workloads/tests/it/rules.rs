//! A user's own rule on a live service: the mutation test, background work, paused clients and the doctor.

use std::fs;
use std::path::Path;

use crate::program::{folder, said, workloads};

const SYSTEM: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/mocks/background/system.toml");
const BRIEF: &str = "--nodes 2 --rate 40 --concurrency 2 --timeout 10s --ops 40 --nemesis none --seed 1";

/// Runs a command line that must end with `code`, and print each of `texts`.
fn expect(dir: &Path, line: &str, code: i32, texts: &[&str]) {
    let (exit, out, errors) = said(&workloads(dir).args(line.split(' ')).output().expect("starts"));
    let out = out + &errors;
    assert_eq!(exit, Some(code), "{line}: {out}");
    assert!(texts.iter().all(|text| out.contains(text)), "{texts:?}: {out}");
}

#[test]
fn final_reads_wait_for_background_work() {
    let dir = folder();
    for (variant, workload, code, text) in [
        (
            "",
            "await-jobs",
            0,
            "held only after the final reads were repeated",
        ),
        ("", "once", 1, "performed only once"),
        (":slow", "briefly", 2, "still changing"),
        (":lossy", "briefly", 1, "job 5 never ran"),
    ] {
        let line = format!("run --system {SYSTEM}{variant} --workload {workload} {BRIEF}");
        expect(dir.path(), &line, code, &[text]);
    }
}

#[test]
fn unfinished_work_without_a_limit_is_a_finding_only_if_a_control_finishes_it() {
    let line = format!("run --system {SYSTEM}:lossy --workload await-jobs {BRIEF}");
    expect(folder().path(), &line, 2, &["Set `settle`"]);
    let flags =
        "--workload await-jobs --nodes 2 --rate 40 --concurrency 2 --timeout 10s --nemesis pause-n1 --seed 1";
    let line = format!("run --system {SYSTEM}:hung {flags}");
    expect(
        folder().path(),
        &line,
        1,
        &["repeated without faults", "never ran"],
    );
}

#[test]
fn next_fault_cannot_repair_background_work_that_hangs() {
    let flags =
        "--workload briefly --nodes 2 --rate 40 --concurrency 2 --timeout 10s --nemesis pause-n1 --seed 1";
    let line = format!("run --system {SYSTEM}:hung {flags}");
    expect(
        folder().path(),
        &line,
        1,
        &["background work is still unfinished", "never ran"],
    );
}

/// Runs `variant` of the mock, in which the worker takes the next job after each pause of the server. A `late` job
/// finishes after a delay, and a `held` job finishes only when the worker restarts.
fn with_restarts(variant: &str, flags: &str, code: i32, texts: &[&str]) {
    let line = format!(
        "run --system {SYSTEM}:{variant} --nodes 2 --rate 40 --concurrency 2 --timeout 10s --seed 1 {flags}"
    );
    expect(folder().path(), &line, code, texts);
}

const PAUSES_AND_KILLS: &str = "--nemesis pause-n1,kill-n2";
const HELD: [&str; 2] = ["background work is still unfinished", "never ran"];

#[test]
fn held_job_with_its_own_key_is_found_after_a_lease_has_expired() {
    let flags = format!("--workload each-job {PAUSES_AND_KILLS}");
    with_restarts("late-held", &flags, 1, &HELD);
}

#[test]
fn held_job_is_found_beside_a_known_bug() {
    let flags = format!("--workload noisy {PAUSES_AND_KILLS} --known-bug invariant:noisy=accepted");
    with_restarts("held", &flags, 1, &HELD);
}

#[test]
fn held_job_is_found_in_a_plan_that_may_be_extended() {
    let plan = Path::new(SYSTEM).with_file_name("pause-then-kill.json");
    let flags = format!("--workload briefly --plan {} --extend-to 1m", plan.display());
    with_restarts("held", &flags, 1, &HELD);
}

#[test]
fn jobs_that_wait_for_a_lease_only_delay_the_restarts() {
    let flags = format!("--workload each-job {PAUSES_AND_KILLS}");
    with_restarts("late", &flags, 0, &[]);
}

#[test]
fn restarts_wait_for_jobs_that_finish_only_while_the_clients_are_quiet() {
    let flags = format!("--workload each-job {PAUSES_AND_KILLS}");
    with_restarts("idle-held", &flags, 1, &HELD);
    with_restarts("idle", &flags, 0, &["waiting for background work to resume"]);
}

#[test]
fn run_of_a_blind_rule_is_unknown_also_when_analyzed_again() {
    let (dir, texts) = (folder(), ["may be unable to fail"]);
    expect(
        dir.path(),
        &format!("run --system {SYSTEM}:lossy --workload blind {BRIEF}"),
        2,
        &texts,
    );
    expect(dir.path(), "analyze --run-program", 2, &texts);
}

#[test]
fn paused_lease_holder_overwrites_unless_it_is_fenced() {
    let dir = folder();
    // The pauses outlast the timeout, which must not end a paused client.
    let flags = "--workload increments --nodes 2 --rate 40 --concurrency 4 --timeout 1s --nemesis pause-client \
                 --fault-duration 1500ms --recovery 500ms --seed 1 --time-limit";
    let line = |variant, time| format!("run --system {SYSTEM}{variant} {flags} {time}");
    expect(dir.path(), &line("", "8s"), 0, &["all but one are paused"]);
    expect(
        dir.path(),
        &line(":unfenced", "25s"),
        1,
        &["two clients counted to"],
    );
}

#[test]
fn doctor_runs_the_rule_and_watches_each_role() {
    let dir = folder();
    expect(
        dir.path(),
        &format!("doctor --system {SYSTEM} --timeout 10s"),
        0,
        &["may be unable to fail"],
    );
    let problems = [
        "[role.worker] node n2 exited",
        "no module named taks",
        "[workload.await-jobs] the rule rejects",
    ];
    expect(
        dir.path(),
        &format!("doctor --system {SYSTEM}:typo --timeout 10s"),
        1,
        &problems,
    );
}

#[test]
fn doctor_reports_a_rule_that_raises() {
    let dir = folder();
    let files = dir.path().join("booking");
    expect(dir.path(), &format!("init model {}", files.display()), 0, &[]);
    let rule = fs::read_to_string(files.join("booking.py")).expect("the rule");
    fs::write(files.join("booking.py"), rule.replace("state or []", "state[:]")).expect("written");
    let doctor = format!("doctor --system {}/system.toml", files.display());
    expect(dir.path(), &doctor, 1, &["[workload.seats]", "TypeError"]);
}

#[test]
#[ignore = "needs FUSE"]
fn held_fsyncs_allow_stateless_nodes() {
    let dir = folder();
    let files = dir.path().join("booking");
    expect(dir.path(), &format!("init model {}", files.display()), 0, &[]);
    let flags =
        "--nemesis hold-fsync --rate 100 --concurrency 4 --fault-duration 500ms --time-limit 15s --seed 1";
    expect(
        dir.path(),
        &format!("run --system {}/system.toml {flags}", files.display()),
        0,
        &[],
    );
}
