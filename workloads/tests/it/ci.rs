//! Tests of ci/action/run with the real program: annotations, summary, bundle and exit code.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::program::{folder, said, workloads};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

struct Said {
    code: Option<i32>,
    out: String,
    errors: String,
    outputs: String,
    summary: String,
}

/// Runs the script on a run with this history, as GitHub would.
fn judged(dir: &Path, history: &str, flags: &[&str]) -> Said {
    let run = dir.join("store/kvnode-register/1");
    fs::create_dir_all(run.join("n1")).expect("a folder");
    let history = Path::new(ROOT).join("checker/tests/corpus").join(history);
    fs::copy(history, run.join("history.jsonl")).expect("copied");
    fs::write(run.join("n1/node.log"), "listening\n").expect("written");
    let run = run.to_str().expect("text").to_owned();
    call(dir, &[flags, &["--", "analyze", &run]].concat())
}

fn call(dir: &Path, arguments: &[&str]) -> Said {
    let text = |name: &str| fs::read_to_string(dir.join(name)).unwrap_or_default();
    let output = Command::new(Path::new(ROOT).join("ci/action/run"))
        .args(["--program", env!("CARGO_BIN_EXE_workloads"), "--out"])
        .arg(out(dir))
        .args(arguments)
        .env("ORDEAL_STORE", dir.join("store"))
        .env("GITHUB_ACTIONS", "true")
        .env("GITHUB_OUTPUT", dir.join("outputs"))
        .env("GITHUB_STEP_SUMMARY", dir.join("summary"))
        .stdin(Stdio::null())
        .output()
        .expect("the script starts");
    Said {
        code: output.status.code(),
        out: String::from_utf8_lossy(&output.stdout).into_owned(),
        errors: String::from_utf8_lossy(&output.stderr).into_owned(),
        outputs: text("outputs"),
        summary: text("summary"),
    }
}

fn out(dir: &Path) -> PathBuf {
    dir.join("artifacts")
}

#[test]
fn an_illegal_run_is_an_error_beside_the_change() {
    let dir = tempfile::tempdir().expect("a folder");
    let said = judged(dir.path(), "recorded-follower-read.jsonl", &[]);
    assert_eq!(said.code, Some(1), "{}{}", said.out, said.errors);
    let remark = said.out.lines().find(|line| line.starts_with("::error "));
    let remark = remark.unwrap_or_else(|| panic!("no remark: {}", said.out));
    assert!(
        remark.contains("in kvnode-register-bug-follower-read::Invalid: ")
            && remark.contains("%0Areproduce with: cargo run"),
        "{remark}"
    );
    assert!(
        said.outputs.contains("verdict=illegal\nexit-code=1\n"),
        "{}",
        said.outputs
    );
    assert!(said.summary.contains("❌"), "{}", said.summary);
    for file in [
        "results.json",
        "summary.md",
        "junit.xml",
        "report.html",
        "history.jsonl.gz",
        "n1/node.log.gz",
    ] {
        let path = out(dir.path()).join("kvnode-register/1").join(file);
        assert!(path.is_file(), "{file}: {}", said.out);
    }
    assert!(out(dir.path()).join("bundle.txt").is_file());
}

#[test]
fn an_inconclusive_run_fails_by_default() {
    let warned = tempfile::tempdir().expect("a folder");
    let failed = tempfile::tempdir().expect("a folder");
    // The history is valid so far, but truncated.
    let history = "cut-off.jsonl";
    let warned = judged(warned.path(), history, &["--unknown", "warn"]);
    let failed = judged(failed.path(), history, &[]);
    assert_eq!((warned.code, failed.code), (Some(0), Some(2)), "{}", failed.out);
    for said in [&warned, &failed] {
        assert!(
            said.out.contains("::warning title=Ordeal%3A unknown"),
            "{}",
            said.out
        );
        assert!(
            said.outputs.contains("verdict=unknown\nexit-code=2\n"),
            "{}",
            said.outputs
        );
    }
}

#[test]
fn what_cannot_be_done_is_said_before_or_after_the_run() {
    let dir = tempfile::tempdir().expect("a folder");
    let said = call(dir.path(), &["--", "run", "--no-such-flag"]);
    assert_eq!(said.code, Some(254), "{}", said.out);
    assert!(
        said.out.contains("::error title=Ordeal::exit code 254"),
        "{}",
        said.out
    );
    assert!(said.outputs.contains("verdict=bad-input"), "{}", said.outputs);
    let said = call(dir.path(), &["--caps", "1MB"]);
    assert_eq!(said.code, Some(254));
    assert!(said.errors.contains("unknown argument --caps"), "{}", said.errors);
    // A cap that is too small is rejected before the run, not after it.
    let said = call(dir.path(), &["--cap", "90kB", "--", "list"]);
    assert_eq!(said.code, Some(254), "{}", said.out);
    assert!(
        said.errors.contains("the minimum is") && said.out.is_empty(),
        "{}{}",
        said.errors,
        said.out
    );
    assert!(
        said.outputs.contains("verdict=bad-input\nexit-code=254\n"),
        "{}",
        said.outputs
    );
    // A failure to save the bundle does not hide the verdict.
    let said = judged(dir.path(), "stale-read.jsonl", &["--out", "/proc/no-folder"]);
    assert_eq!(said.code, Some(1), "{}", said.out);
    assert!(
        said.outputs.contains("verdict=illegal\nexit-code=1\n") && said.errors.contains("could not be saved"),
        "{}{}",
        said.outputs,
        said.errors
    );
    fs::create_dir_all(out(dir.path()).join("already")).expect("made");
    let said = call(dir.path(), &["--", "list"]);
    assert_eq!(said.code, Some(254));
    assert!(said.errors.contains("is not empty"), "{}", said.errors);
}

/// A store that never syncs. It reads a file that its system file names by an absolute path.
const CARELESS: &str = r#"#!/usr/bin/env python3
import os, sys
from pathlib import Path
from ordeal_client import Client, serve
print("logging in with", os.environ["DB_PASSWORD"], Path(sys.argv[2]).read_text(), file=sys.stderr)
class Store(Client):
    def ready(self):
        return True
    def get(self, key):
        file = Path(sys.argv[1], key)
        return eval(file.read_text() or "None") if file.exists() else None
    def set(self, key, value):
        Path(sys.argv[1], key).write_text(repr(value))
serve(Store())
"#;

#[test]
#[ignore = "needs FUSE"]
fn crash_finding_is_annotated_and_its_bundle_replays_without_the_originals() {
    let (dir, project) = (folder(), folder());
    let here = project.path().display();
    let system = format!(
        "name = 'careless'\ndriver = 'embedded'\nparams.conf = '{here}/a.conf'\n[client]\n\
         command = ['./client.py', '{{data}}', '{{conf}}', 'own.pem']\n\
         env.DB_PASSWORD = 'hunter2'\noperations = ['get', 'set']"
    );
    let key = "-----BEGIN PRIVATE KEY-----\nhunter2";
    for (name, text) in [
        ("s.toml", &*system),
        ("client.py", CARELESS),
        ("a.conf", ""),
        ("own.pem", key),
    ] {
        fs::write(project.path().join(name), text).expect("written");
    }
    let shell = |folder: &Path, script: &str| {
        said(
            &Command::new("sh")
                .args(["-ec", script])
                .current_dir(folder)
                .output()
                .expect("sh"),
        )
        .1
    };
    shell(project.path(), "chmod +x client.py");
    let ran = call(
        dir.path(),
        &[
            "--",
            "crash",
            "--jobs=1",
            "--writes=1",
            &format!("--system={here}/s.toml"),
        ],
    );
    assert_eq!(ran.code, Some(1), "{}{}", ran.out, ran.errors);
    for line in [
        "title=Ordeal%3A finding 1 in careless::",
        "%0Asignature: ",
        "%0Acommand: workloads crash --system ",
        "/system/client.py",
        "system/own.pem is left out",
    ] {
        assert!(ran.out.contains(line), "{line}: {}{}", ran.out, ran.errors);
    }
    assert!(
        ran.summary.contains("❌ Crash test of careless"),
        "{}",
        ran.summary
    );
    let all = shell(&out(dir.path()), "find . -type f -exec gzip -cdf {} +");
    assert!(all.contains("logging in with REDACTED") && !all.contains("hunter2"));

    drop(project);
    // An artifact's zip archive loses modes and empty folders.
    shell(
        dir.path(),
        "rm -r store; find . -type f -exec chmod 644 {} + -o -empty -delete",
    );
    let replay = |flags: &[&str]| {
        said(
            &workloads(dir.path())
                .arg("replay")
                .arg(out(dir.path()))
                .args(flags)
                .output()
                .expect("starts"),
        )
    };
    let (code, _, errors) = replay(&[]);
    assert!(code == Some(254) && errors.contains("--run-program"), "{errors}");
    let (code, out, errors) = replay(&["--run-program"]);
    assert!(code == Some(1) && !out.contains("Traceback"), "{out}{errors}");
}

#[test]
fn hunt_report_leads_the_summary_and_is_bundled() {
    let dir = folder();
    let hunt = "-- hunt --system tests/mocks/founded.toml --nodes 1 --nemesis kill --budget 10s --no-reduce";
    let said = call(dir.path(), &Vec::from_iter(hunt.split(' ')));
    assert!(
        said.summary.starts_with("### Hunt in "),
        "{}{}",
        said.out,
        said.errors
    );
    let mut hunts = fs::read_dir(out(dir.path()).join("hunt")).expect("bundled");
    let hunt = hunts.next().expect("one hunt").expect("readable").path();
    let report = fs::read_to_string(hunt.join("hunt.md")).expect("bundled");
    assert!(
        report.starts_with("### Hunt in ") && hunt.join("hunt.json").is_file(),
        "{report}"
    );
}

#[test]
fn lab_is_required_unless_the_user_has_chosen() {
    let dir = folder();
    // With `sh` as the program, this script answers the wrapper's `bundle --help`.
    fs::write(dir.path().join("bundle"), "").expect("written");
    for (given, expected) in [(None, "[1]"), (Some("0"), "[0]"), (Some(""), "[]")] {
        let output = Command::new(Path::new(ROOT).join("ci/action/run"))
            .args([
                "--program",
                "/bin/sh",
                "--",
                "-c",
                "echo \"[$ORDEAL_REQUIRE_LAB]\"",
            ])
            .current_dir(dir.path())
            .env_remove("GITHUB_OUTPUT")
            .env_remove("ORDEAL_REQUIRE_LAB")
            .envs(given.map(|value| ("ORDEAL_REQUIRE_LAB", value)))
            .output();
        let (_, out, errors) = said(&output.expect("the script starts"));
        assert!(out.starts_with(expected), "{out}{errors}");
    }
}
