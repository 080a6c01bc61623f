//! The structure that ARCHITECTURE.md describes: dependencies between the crates, and layers within each.

mod imports;
mod rules;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command;

use imports::Imports;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

fn imports_of(package: &str) -> Imports {
    Imports::read(&Path::new(ROOT).join(package).join("src"))
}

#[test]
fn each_crate_has_ordered_layers_and_no_import_cycles() {
    let page = fs::read_to_string(Path::new(ROOT).join("ARCHITECTURE.md")).unwrap();
    for package in ["checker", "nemesis", "kvnode", "workloads"] {
        let heading = format!("{package}\n");
        let section = page.split("\n### ").find(|it| it.starts_with(&heading)).unwrap();
        let table = section.split("\n## ").next().unwrap();
        let imports = imports_of(package);
        let mut violations = rules::upward_imports(&imports, &rules::layers(table));
        violations.extend(rules::cycles(&imports));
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
fn judge_imports_only_what_reads_a_stored_run() {
    let allowed = [
        "analysis",
        "cluster",
        "exercise",
        "finding",
        "judge",
        "logs",
        "record",
        "simulation",
        "system",
        "verdict",
        "workload",
    ];
    let mut edges = imports_of("workloads").edges();
    edges.retain(|(from, to), _| from.first().is_some_and(|it| it == "judge") && !allowed.contains(&&*to[0]));
    assert!(edges.is_empty(), "{edges:#?}");
}

#[test]
fn only_the_judge_constructs_findings() {
    let src = Path::new(ROOT).join("workloads/src");
    let constructs =
        regex_lite::Regex::new(r"\b(Finding::(new|default)\(|Incident::new\(|[=(|] ?Finding \{)").unwrap();
    let mut builders = BTreeSet::new();
    for module in imports_of("workloads").modules().filter(|it| !it.is_empty()) {
        let stem = src.join(module.join("/"));
        let text = fs::read_to_string(stem.with_extension("rs"))
            .or_else(|_| fs::read_to_string(stem.join("mod.rs")));
        if constructs.is_match(text.unwrap().split("\n#[cfg(test)]\nmod tests {").next().unwrap()) {
            builders.insert(if module[0] == "judge" {
                module[0].clone()
            } else {
                module.join("::")
            });
        }
    }
    // The second defines the type.
    assert_eq!(builders, ["judge", "finding"].map(str::to_owned).into());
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

/// `workloads` depends on `checker` and `nemesis`; those and `kvnode` depend on no other program. Dependencies of tests
/// are listed apart.
#[test]
fn crate_arrows_point_one_way() {
    let output = Command::new(env!("CARGO"))
        .args(["metadata", "--format-version=1", "--no-deps", "--offline"])
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .expect("cargo metadata runs");
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let metadata: serde_json::Value = serde_json::from_slice(&output.stdout).expect("cargo metadata is JSON");
    let packages = metadata["packages"].as_array().expect("packages");
    let ours: BTreeSet<&str> = packages.iter().filter_map(|p| p["name"].as_str()).collect();
    let arrows = |tests: bool| -> BTreeMap<&str, BTreeSet<&str>> {
        let of = |package: &'_ serde_json::Value| {
            let dependencies = package["dependencies"].as_array().into_iter().flatten();
            let to = dependencies
                .filter(|dependency| (dependency["kind"] == "dev") == tests)
                .filter_map(|dependency| dependency["name"].as_str())
                .filter_map(|name| ours.get(name).copied());
            to.collect()
        };
        let all = packages.iter();
        all.map(|package| {
            (
                package["name"].as_str().expect("a package has a name"),
                of(package),
            )
        })
        .collect()
    };
    let expected = BTreeMap::from([
        ("browser", BTreeSet::new()),
        ("checker", BTreeSet::from(["short-help", "units"])),
        (
            "kvnode",
            BTreeSet::from(["shared-features", "short-help", "units"]),
        ),
        (
            "nemesis",
            BTreeSet::from(["shared-features", "short-help", "units"]),
        ),
        ("ordeal-drivers", BTreeSet::from(["shared-features"])),
        ("shared-features", BTreeSet::new()),
        ("short-help", BTreeSet::new()),
        ("units", BTreeSet::new()),
        (
            "workloads",
            BTreeSet::from(["checker", "nemesis", "shared-features", "short-help", "units"]),
        ),
    ]);
    assert_eq!(arrows(false), expected);
    let expected = BTreeMap::from([
        ("browser", BTreeSet::new()),
        ("checker", BTreeSet::from(["browser"])),
        // It checks the histories of simulated clusters.
        ("kvnode", BTreeSet::from(["checker"])),
        ("nemesis", BTreeSet::new()),
        ("ordeal-drivers", BTreeSet::new()),
        ("shared-features", BTreeSet::new()),
        ("short-help", BTreeSet::new()),
        ("units", BTreeSet::new()),
        ("workloads", BTreeSet::from(["browser"])),
    ]);
    assert_eq!(arrows(true), expected);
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
