//! Commands delete and replace only what Ordeal made, keep runs private, and run nothing foreign without consent.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::process::Command;

use crate::leaky::{LOAD, Project, expect};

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
