//! Commands delete and replace only what Ordeal made, keep runs private, and run nothing foreign without consent.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::process::{Command, Stdio};

use crate::leaky::{LOAD, Project, expect};
use crate::patience::wait_until;

const MINE: &str = r#"{"accuracy": 0.9}"#;

#[test]
fn a_campaign_refuses_a_folder_with_the_users_files_in_the_way() {
    let project = Project::new("");
    let commands = [
        (
            "hunt --system ./system.toml --budget 3s".to_owned(),
            "crash/dump hunt.md started/1.json functions.json",
        ),
        (format!("soak {LOAD} --runs 1"), "soak.md"),
        (
            "matrix --systems ./system.toml --workloads register --nemeses none".to_owned(),
            "matrix.json",
        ),
    ];
    for (command, own) in commands {
        for name in own
            .split(' ')
            .chain(["runs/baseline/monday/results.json", "trials.jsonl"])
        {
            let file = format!("out/{name}");
            project.write(&file, MINE);
            let said = project.expect(254, &format!("{command} --fresh --out out"));
            let top = name.split('/').next().expect("a name");
            assert!(said.contains(&format!("out/{top} is in the way")), "{said}");
            assert_eq!(project.read(&file), MINE);
            fs::remove_dir_all(project.path("out")).expect("removed");
        }
    }
}

#[test]
fn a_fresh_campaign_removes_its_runs_but_not_the_users_files_among_them() {
    let project = Project::new("");
    project.write("out/README", MINE);
    let soak = format!("soak {LOAD} --runs 1 --keep-all --out out --fresh");
    let run = || {
        project.expect(0, &soak);
        project.path("out/runs/latest").canonicalize().expect("a run")
    };
    let (first, second) = (run(), run());
    assert!(!first.exists());
    let theirs = [
        "notes.txt",
        "n1/notes.txt",
        "plots/plan.json",
        "../../baseline/monday/results.json",
    ];
    let theirs = theirs.map(|name| second.join(name).display().to_string());
    theirs.iter().for_each(|file| project.write(file, MINE));
    run();
    assert!(!second.join("history.jsonl").exists() && !second.join("n1/node.log").exists());
    assert_eq!(theirs.map(|file| project.read(&file)), [MINE; 4]);
    assert_eq!(project.read("out/README"), MINE);
}

#[test]
fn a_run_refuses_to_replace_the_users_latest_or_current() {
    let project = Project::new("");
    for name in ["store/latest", "store/current"] {
        project.write(name, MINE);
        assert!(project.expect(254, &format!("run {LOAD}")).contains(name));
        assert_eq!(project.read(name), MINE);
        fs::remove_file(project.path(name)).expect("removed");
        symlink("releases/v2", project.path(name)).expect("linked");
        assert!(project.expect(254, &format!("run {LOAD}")).contains(name));
        fs::remove_file(project.path(name)).expect("it is still there");
    }
}

#[test]
fn analyze_and_export_replace_only_their_own_files() {
    let project = Project::new("");
    project.expect(0, &format!("run {LOAD}"));
    for (command, names) in [
        (
            "analyze",
            "results.json report.html over-time.svg junit.xml summary.md",
        ),
        ("export", "history.edn knossos.edn results.edn"),
    ] {
        let command = format!("{command} store/latest");
        project.expect(0, &command);
        project.expect(0, &command);
        for file in names.split(' ').map(|name| format!("store/latest/{name}")) {
            let ours = project.read(&file);
            project.write(&file, MINE);
            assert!(project.expect(254, &command).contains(&file));
            assert_eq!(project.read(&file), MINE);
            project.write(&file, &ours);
        }
    }
}

#[test]
fn a_run_is_private_and_its_node_may_be_another_user() {
    let project = Project::new("user = 'nobody'\nfiles.'store.conf' = 'password = hunter2'");
    project.expect(0, &format!("run {LOAD}"));
    project.write("out/README", MINE);
    project.expect(0, &format!("soak {LOAD} --runs 1 --out out"));
    for name in [
        "store/latest",
        "out/runs/latest",
        "out/trials.jsonl",
        "out/soak.json",
    ] {
        let mode = project.path(name).metadata().expect(name).permissions().mode();
        assert_eq!(mode & 0o077, 0, "{name}");
    }
}

#[test]
fn a_copied_finding_needs_the_flag_without_a_terminal() {
    let project = Project::new("");
    for (fixture, command) in [
        ("finding-reduced", "reduce run"),
        ("crash-command", "crash --replay run/findings/1"),
    ] {
        let archive = format!(
            "{}/../ci/released/data/{fixture}.tar.gz",
            env!("CARGO_MANIFEST_DIR")
        );
        expect(
            0,
            Command::new("tar")
                .args(["-xf", &archive])
                .current_dir(project.path("")),
        );
        let said = expect(254, project.command(command).current_dir(project.path(fixture)));
        assert!(said.contains("add --run-program"), "{said}");
    }
}

#[test]
fn fresh_hunt_that_is_refused_deletes_nothing() {
    let project = Project::new("");
    let hunt = format!("hunt {LOAD} --runs 1 --out out");
    project.command(&hunt).output().expect("starts");
    project.write("out/crash/began", "1 2 1");
    let journal = fs::File::open(project.path("out/trials.jsonl")).expect("a journal");
    journal.lock().expect("locked, as by a running hunt");
    let refused = project
        .command(&format!("{hunt} --fresh"))
        .output()
        .expect("starts");
    assert!(
        String::from_utf8_lossy(&refused.stderr).contains("is in use"),
        "{refused:?}"
    );
    assert_eq!(project.read("out/crash/began"), "1 2 1");
}

#[test]
fn up_writes_through_no_link_in_the_results_directory() {
    let project = Project::new("");
    project.write("precious", MINE);
    fs::create_dir(project.path("store")).expect("made");
    symlink("../precious", project.path("store/.ordeal-up.log")).expect("linked");
    project.expect(0, "up --system ./system.toml --nodes 1");
    project.expect(0, "down");
    assert_eq!(project.read("precious"), MINE);
}

#[test]
fn run_whose_folder_is_deleted_ends_without_a_verdict() {
    let project = Project::new("");
    let mut run = project.command(&format!("run {}", LOAD.replace("1s", "3s")));
    let mut run = run.stdout(Stdio::null()).spawn().expect("starts");
    let has_begun = || project.path("store/current/history.jsonl").exists();
    wait_until(has_begun, || "the run has no history".to_owned());
    let is_deleted = || fs::remove_dir_all(project.path("store")).is_ok();
    wait_until(is_deleted, || "the folder cannot be deleted".to_owned());
    let has_ended = || run.try_wait().expect("a child").is_some();
    wait_until(has_ended, || "the run does not end".to_owned());
    assert_eq!(run.wait().expect("ended").code(), Some(255));
}
