//! The files that users wrote or stored for the released version still open. `ci/released` checks the rest.

use std::fs;
use std::path::Path;
use std::process::Command;

use nemesis::plan::Plan;
use workloads::system::System;

use crate::program::folder;

fn unpack(archive: &str, into: &Path) {
    let archive = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../ci/released")
        .join(archive);
    let tar = Command::new("tar")
        .arg("-xzf")
        .arg(archive)
        .current_dir(into)
        .status();
    assert!(tar.expect("tar starts").success());
}

#[test]
fn system_files_open_with_all_their_variants() {
    let dir = folder();
    unpack("systems.tar.gz", dir.path());
    let shipped = fs::read_dir(dir.path().join("systems")).expect("unpacked");
    let examples = [
        "docs/tutorial/notes.toml",
        "workloads/examples/maelstrom/maelstrom.toml",
    ];
    let files: Vec<_> = shipped
        .map(|entry| entry.expect("an entry").path())
        .chain(examples.map(|file| dir.path().join(file)))
        .collect();
    assert_eq!(files.len(), 10);
    for file in files {
        let system = System::open(&file).unwrap_or_else(|error| panic!("{error}"));
        for variant in system.variant.keys() {
            System::find(&format!("{}:{variant}", file.display())).unwrap_or_else(|error| panic!("{error}"));
        }
    }
}

#[test]
fn fault_plans_open_whole() {
    let dir = folder();
    for run in ["run-valid", "run-illegal"] {
        unpack(&format!("data/{run}.tar.gz"), dir.path());
        let text = fs::read_to_string(dir.path().join(run).join("run/plan.json")).expect("unpacked");
        let plan = Plan::from_json(&text).expect("a plan");
        let json = |text: &str| serde_json::from_str::<serde_json::Value>(text).expect("JSON");
        assert_eq!(json(&plan.to_json())["steps"], json(&text)["steps"]);
    }
}
