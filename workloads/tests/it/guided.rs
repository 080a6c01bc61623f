//! The guided start: `init`, and the doctor's choices and advice.

use std::path::Path;

use crate::program::{folder, said, workloads};

const PICKY: &str = "workloads/tests/mocks/picky.toml";

/// The exit code and all output of `workloads` with these words.
fn typed(dir: &Path, words: &str) -> (Option<i32>, String) {
    let output = workloads(dir).args(words.split(' ')).output().expect("starts");
    let (code, out, errors) = said(&output);
    (code, out + &errors)
}

/// The words of the command that an output ends with.
fn next_step(out: &str) -> &str {
    let next = out.lines().find_map(|line| line.strip_prefix("next: workloads "));
    next.unwrap_or_else(|| panic!("no next step in: {out}"))
}

#[test]
fn the_doctor_finds_a_node_count_and_the_leader_and_suggests_a_run_that_works() {
    let dir = folder();
    let (code, out) = typed(dir.path(), &format!("doctor --timeout 1s {PICKY}"));
    assert_eq!(code, Some(0), "{out}");
    assert!(out.contains("5 nodes are up and ready; examining n5"), "{out}");
    let run = next_step(&out);
    assert!(run.contains("--nodes 5 --workload register"), "{run}");
    // The faults are replaced only to keep the test short.
    let (run, _) = run.split_once(" --nemesis partition,pause").expect("no kills");
    let (code, out) = typed(
        dir.path(),
        &format!("{run} --nemesis none --time-limit 2s --rate 200 --seed 1"),
    );
    assert_eq!(code, Some(0), "{out}");
}

#[test]
fn a_system_that_never_starts_is_reported_with_its_log() {
    let dir = folder();
    let (code, out) = typed(dir.path(), &format!("doctor {PICKY}:never"));
    assert_eq!(code, Some(255), "{out}");
    assert_eq!(out.matches("at least 99 nodes are required").count(), 1, "{out}");
}

#[test]
fn check_validates_the_rules_and_starts_nothing() {
    let dir = folder();
    let (code, out) = typed(dir.path(), &format!("doctor --check {PICKY}:never"));
    assert_eq!(code, Some(0), "{out}");
    let (code, out) = typed(dir.path(), &format!("doctor --check {PICKY}:unsafe"));
    assert_eq!(code, Some(1), "{out}");
    assert!(out.contains("[operation.set] unsafe rule"), "{out}");
    assert!(!dir.path().join("store").exists());
}

#[test]
fn the_templates_for_the_lab_lead_through_the_doctor_to_a_valid_run() {
    for template in ["http", "program"] {
        let dir = folder();
        let (code, out) = typed(dir.path(), &format!("init {template} {}", dir.path().display()));
        assert_eq!(code, Some(0), "{out}");
        let (code, out) = typed(dir.path(), next_step(&out));
        assert_eq!(code, Some(0), "{out}");
        let run = next_step(&out);
        assert!(!run.contains("--nemesis"), "the sample must suit all faults");
        let short = "--nemesis none --time-limit 2s --rate 100 --concurrency 3 --seed 1";
        let (code, out) = typed(dir.path(), &format!("{run} {short}"));
        assert_eq!(code, Some(0), "{out}");
    }
}

#[test]
fn every_template_is_a_valid_file_and_overwrites_nothing() {
    for template in ["http", "raft", "grpc", "program", "compose", "model"] {
        let dir = folder();
        let (init, file) = (
            format!("init {template} {}", dir.path().display()),
            dir.path().join("system.toml"),
        );
        assert_eq!(typed(dir.path(), &init).0, Some(0));
        let (code, out) = typed(dir.path(), &format!("doctor --check {}", file.display()));
        assert_eq!(code, Some(0), "{out}");
        std::fs::write(&file, "edited").expect("written");
        let (code, out) = typed(dir.path(), &init);
        assert!(code == Some(254) && out.contains("system.toml exists"), "{out}");
        assert_eq!(std::fs::read_to_string(&file).expect("there"), "edited");
    }
}

#[test]
fn advice_about_a_client_program_names_no_rules() {
    let dir = folder();
    typed(dir.path(), &format!("init program {}", dir.path().display()));
    let client = dir.path().join("client.py");
    let text = std::fs::read_to_string(&client).expect("written");
    let does_nothing = "def cas(self, *_):\n        pass\n\n    def other_name(";
    std::fs::write(&client, text.replace("def cas(", does_nothing)).expect("written");
    let doctor = format!("doctor --nodes 1 {}/system.toml", dir.path().display());
    let (code, out) = typed(dir.path(), &doctor);
    assert_eq!(code, Some(1), "{out}");
    assert!(
        out.contains("[client] get afterwards read 2") && !out.contains("rule"),
        "{out}"
    );
}
