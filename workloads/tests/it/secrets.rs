//! Secrets reach neither the terminal, nor results, reports, annotations or bundles.

use std::process::Command;

use crate::leaky::{KEY, LOAD, Project, expect, text_below};

/// Every character class of it needs an escape somewhere.
const AWKWARD: &str = "Zq81 h&h\"T2/é";
const REPORTS: [&str; 5] = [
    "report.html",
    "summary.md",
    "junit.xml",
    "results.json",
    "history.jsonl",
];

fn assert_clean(place: &str, text: &str, secrets: &[&str]) {
    for secret in secrets {
        let line = text.lines().find(|line| line.contains(secret));
        assert!(
            line.is_none(),
            "{place} has {secret}: {:.500}",
            line.unwrap_or_default()
        );
    }
}

#[test]
fn a_crash_is_reported_without_its_secrets() {
    let project = Project::new("env.DB_PASSWORD = 'marzipan'\nenv.PIN_PASSWORD = 'jq'");
    let with_secrets = |line: &str| -> Command {
        let mut command = project.command(line);
        let last_line =
            "FATAL: lost pg://app:${USER_PART}9x@db with $APP_PASSWORD or $DB_PASSWORD or $PIN_PASSWORD";
        command.envs([
            ("APP_PASSWORD", AWKWARD),
            ("USER_PART", "Unnamed"),
            ("DIE", last_line),
        ]);
        command
    };
    let secrets = [
        "Zq81",
        "marzipan",
        "Unnamed9x",
        "or jq",
        "with jq",
        KEY,
        "bWU6bWFyemlwYW4",
    ];
    let check = |command: &str, said: String| {
        assert!(said.contains("FATAL: lost pg://app:REDACTED@db"), "{said}");
        assert_clean(command, &said, &secrets);
        for name in REPORTS {
            assert_clean(name, &project.read(&format!("store/latest/{name}")), &secrets);
        }
    };
    check("run", expect(1, &mut with_secrets(&format!("run {LOAD}"))));
    // Later commands do not have the variables.
    check("analyze", project.expect(1, "analyze store/latest"));
    check(
        "annotate",
        project.expect(0, "annotate --form github --summary page.md"),
    );
    assert_clean("the job's page", &project.read("page.md"), &secrets);
    project.expect(0, "bundle --out bundle");
    assert_clean("the bundle", &text_below(&project.path("bundle")), &secrets);

    let soak = format!("soak {LOAD} --runs 1 --no-reduce --out out");
    assert_clean("soak", &expect(1, &mut with_secrets(&soak)), &secrets);
    for name in ["out/soak.md", "out/soak.json"] {
        assert_clean(name, &project.read(name), &secrets);
    }
}

#[test]
fn a_bundle_leaves_out_declared_and_suspected_secrets() {
    let project = Project::new("env.DB_PASSWORD = 'marzipan'");
    project.expect(0, &format!("run {LOAD}"));
    let said = project.expect(0, "bundle --out bundle");
    assert!(said.contains("system/gossip is left out"), "{said}");
    let text = text_below(&project.path("bundle"));
    assert!(text.contains("login for operator with REDACTED"));
    assert_clean("the bundle", &text, &[KEY, "marzipan", "Undeclared42"]);
}

#[test]
fn passwords_that_are_ordinary_words_change_no_verdict() {
    let words = [
        "ok",
        "true",
        "valid",
        "register",
        "leaky",
        "2",
        "value",
        "connection",
    ];
    let variables = words.map(|word| {
        format!(
            "env.{}_PASSWORD = '{word}'\n",
            word.to_uppercase().replace('2', "N")
        )
    });
    let project = Project::new(&variables.concat());
    project.expect(0, &format!("run {LOAD}"));
    let results: serde_json::Value =
        serde_json::from_str(&project.read("store/latest/results.json")).expect("JSON");
    assert_eq!(
        (&results["valid"], &results["test"]),
        (&true.into(), &"leaky-register".into())
    );
    project.expect(0, "bundle --out bundle");
    let script = "mkdir again && gzip -cd bundle/*/*/history.jsonl.gz >again/history.jsonl";
    expect(
        0,
        Command::new("sh")
            .args(["-c", script])
            .current_dir(project.path("")),
    );
    project.expect(0, "analyze again");

    // This is the signature that the crash has if nothing is redacted.
    let mut command = project.command(&format!("run {LOAD}"));
    command.args(["--known-bug", "crash: lost the connection with * again=reported"]);
    let output = command
        .env("DIE", "FATAL: lost the connection with 2 again")
        .output()
        .expect("starts");
    let results: serde_json::Value =
        serde_json::from_str(&project.read("store/latest/results.json")).expect("JSON");
    assert_eq!(results["findings"][0]["known"], "reported", "{output:?}");
}
