//! The structure that ARCHITECTURE.md describes: the layers within each crate, and how the crates are built.

mod imports;
mod rules;

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use imports::Imports;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// The folders of the crates that make up the program `workloads`.
const WORKLOADS: [&str; 7] = [
    "workloads/model",
    "workloads/cluster",
    "workloads/judge",
    "workloads/report",
    "workloads/runner",
    "workloads/crash",
    "workloads",
];

fn imports_of(package: &str) -> Imports {
    Imports::read(&Path::new(ROOT).join(package).join("src"))
}

#[test]
fn each_crate_has_ordered_layers_and_no_import_cycles() {
    let page = fs::read_to_string(Path::new(ROOT).join("ARCHITECTURE.md")).unwrap();
    for package in ["checker", "nemesis", "kvnode"].into_iter().chain(WORKLOADS) {
        let heading = format!("{package}\n");
        let section = page.split("\n### ").find(|it| it.starts_with(&heading)).unwrap();
        let table = section.split("\n## ").next().unwrap();
        let imports = imports_of(package);
        let mut violations = rules::cycles(&imports);
        // Its modules are one layer.
        if package != "workloads/crash" {
            violations.extend(rules::upward_imports(&imports, &rules::layers(table)));
        }
        assert!(violations.is_empty(), "{package}: {violations:#?}");
    }
}

#[test]
fn the_code_that_verifies_a_verdict_imports_nothing_from_the_search() {
    let imports = imports_of("checker");
    let proofs = imports.modules().filter(|it| it.len() == 2 && it[0] == "proof");
    let proofs: Vec<String> = proofs.map(|module| module.join("::")).collect();
    assert!(!proofs.is_empty());
    let trusted: Vec<&str> = proofs
        .iter()
        .map(String::as_str)
        .chain(["model", "reference"])
        .collect();
    let violations = rules::reaching(&imports, &trusted, &["search", "explain"]);
    assert!(violations.is_empty(), "{violations:#?}");
}

#[test]
fn the_rules_see_through_re_exports_and_macros_and_skip_tests() {
    let src = tempfile::tempdir().unwrap();
    fs::create_dir(src.path().join("high")).unwrap();
    for (file, text) in [
        ("lib.rs", "mod low; mod middle; mod high; pub use high::B as Top;"),
        (
            "low.rs",
            "pub fn f() { crate::middle::g(); } #[cfg(test)] mod tests { use crate::high::B; }",
        ),
        (
            "middle.rs",
            "pub fn g() { println!(\"crate::low {}\", crate::Top::NAME); }",
        ),
        ("high/mod.rs", "mod a; mod b; use a::A; pub use b::*;"),
        ("high/a.rs", "use super::{B, self as parent}; pub struct A;"),
        ("high/b.rs", "use super::A; pub struct B;"),
    ] {
        fs::write(src.path().join(file), text).unwrap();
    }
    let imports = Imports::read(src.path());
    assert_eq!(
        rules::upward_imports(&imports, &["middle", "low", "high"]),
        ["middle imports high::b::B::NAME, from the later layer high"]
    );
    assert_eq!(
        rules::cycles(&imports),
        ["cycle: high::a imports high::b::B; high::b imports high::a::A"]
    );
    assert_eq!(
        rules::reaching(&imports, &["low"], &["high"]),
        ["low imports middle::g; middle imports high::b::B::NAME"]
    );
}

/// The libraries that a build of these packages compiles, each with its features.
fn libraries(packages: &[&str], edges: &str) -> BTreeSet<String> {
    let output = Command::new(env!("CARGO"))
        .args([
            "tree",
            "--locked",
            "--edges",
            edges,
            "--prefix=none",
            "--format={p} [{f}]",
        ])
        .args(packages.iter().map(|name| format!("--package={name}")))
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .expect("cargo tree runs");
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let tree = String::from_utf8_lossy(&output.stdout);
    tree.lines()
        .map(|line| line.trim_end_matches(" (*)").to_owned())
        .collect()
}

#[test]
fn first_run_and_quick_tests_compile_each_dependency_once() {
    let all = ["checker", "kvnode", "nemesis", "workloads"];
    let together = libraries(&all, "normal,build,dev");
    let linked_together = libraries(&all, "normal,dev,no-proc-macro");
    for program in ["kvnode", "nemesis", "workloads"] {
        let linked = libraries(&[program], "normal,no-proc-macro");
        let mut twice = libraries(&[program], "normal,build");
        // A library that only macros use gets other flags than one that is also linked.
        twice.retain(|it| !together.contains(it) || linked.contains(it) != linked_together.contains(it));
        assert!(
            twice.is_empty(),
            "{program} alone builds these differently than with the rest and their tests; add them to support/shared-features/Cargo.toml: {twice:#?}"
        );
    }
}
