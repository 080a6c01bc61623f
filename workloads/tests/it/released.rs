//! The files that users wrote or stored for a release still open. `ci/released` checks the rest.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use nemesis::plan::FaultPlan;
use workloads::System;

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

/// The .toml files in and below `folder`.
fn toml_files(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).expect("unpacked") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            files.extend(toml_files(&path));
        } else if path.extension().is_some_and(|extension| extension == "toml") {
            files.push(path);
        }
    }
    files
}

#[test]
fn system_files_open_with_all_their_variants() {
    for (release, count) in [
        ("846802c", 10),
        ("5551782", 21),
        ("bccdf68d", 33),
        ("96365427", 36),
        ("c9009e75", 42),
        ("b048e19e", 43),
        ("777c2567", 43),
        ("a3d6969a", 43),
        ("860800bc", 43),
    ] {
        let dir = folder();
        unpack(&format!("systems/{release}.tar.gz"), dir.path());
        let files = toml_files(dir.path());
        assert_eq!(files.len(), count);
        for file in files {
            let mut names = vec![file.display().to_string()];
            if file.starts_with(dir.path().join("systems")) && !file.ends_with("template.toml") {
                // A built-in system keeps its name and its variants.
                names.push(file.file_stem().expect("a name").display().to_string());
            }
            let text = fs::read_to_string(&file).expect("unpacked");
            let table: toml::Table = text.parse().expect("TOML");
            let variants = table.get("variant").and_then(toml::Value::as_table);
            let variants = variants.into_iter().flat_map(toml::Table::keys);
            let suffixes = variants.map(|variant| format!(":{variant}"));
            for suffix in suffixes.chain([String::new()]) {
                for name in &names {
                    if let Err(error) = System::find(&format!("{name}{suffix}")) {
                        panic!("{name}{suffix} of {release}: {error}");
                    }
                }
            }
        }
    }
}

#[test]
fn fault_plans_open_whole() {
    let dir = folder();
    for run in ["run-valid", "run-illegal", "run-triggered"] {
        unpack(&format!("data/{run}.tar.gz"), dir.path());
        let text = fs::read_to_string(dir.path().join(run).join("run/plan.json")).expect("unpacked");
        let plan = FaultPlan::from_json(&text).expect("a plan");
        let json = |text: &str| serde_json::from_str::<serde_json::Value>(text).expect("JSON");
        assert_eq!(json(&plan.to_json())["steps"], json(&text)["steps"]);
    }
}
