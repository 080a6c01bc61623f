//! `workloads crash` and embedded stores.

use std::fs;
use std::path::Path;

use serde_json::Value as Json;

use crate::program::{folder, said, workloads};

/// Writes the system file of `tests/data/journal.py` with one of its bugs, and returns its path.
fn journal(dir: &Path, bug: &str, top: &str) -> String {
    let (file, script) = (
        dir.join("journal.toml"),
        concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/journal.py"),
    );
    let text = format!(
        "name = \"journal\"\ndriver = \"embedded\"\n{top}\n[client]\n\
         command = [\"python3\", \"-S\", \"{script}\", \"{{data}}\", \"{bug}\"]\noperations = [\"get\", \"set\", \"maintain\"]\n"
    );
    fs::write(&file, text).expect("writable");
    file.display().to_string()
}

/// Runs a command that must exit with `code`, and returns its output.
fn expect(dir: &Path, words: &str, code: i32) -> String {
    let (exit, out, errors) = said(&workloads(dir).args(words.split(' ')).output().expect("it runs"));
    assert_eq!(exit, Some(code), "{words}\n{out}{errors}");
    out + &errors
}

/// Explores every state of a short load, and returns `crash.json`.
fn explore(dir: &Path, system: &str, code: i32) -> Json {
    expect(
        dir,
        &format!("crash --system {system} --budget 10m --writes 24"),
        code,
    );
    results(dir)
}

fn results(dir: &Path) -> Json {
    serde_json::from_slice(&fs::read(dir.join("store/latest/crash.json")).expect("written")).expect("JSON")
}

/// The only finding for a bug of the journal.
fn finding(dir: &Path, bug: &str) -> Json {
    let results = explore(dir, &journal(dir, bug, ""), 1);
    assert_eq!(
        results["findings"].as_array().map(Vec::len),
        Some(1),
        "{results:#}"
    );
    results["findings"][0].clone()
}

fn cause(finding: &Json) -> &str {
    finding["cause"].as_str().expect("a sentence")
}

#[test]
#[ignore = "needs FUSE"]
fn a_store_that_relies_on_syncfs_is_valid_in_all_its_states() {
    let dir = folder();
    let results = explore(dir.path(), &journal(dir.path(), "none", ""), 0);
    assert_eq!(results["states_left"], 0, "{results:#}");
    assert!(
        results["recovery_states_checked"].as_u64() > Some(0),
        "{results:#}"
    );
    assert!(
        results["states_checked"].as_u64() > results["calls"].as_u64(),
        "{results:#}"
    );
}

#[test]
#[ignore = "needs FUSE"]
fn a_rename_without_a_sync_is_one_finding_that_names_the_file_and_replays() {
    let dir = folder();
    let finding = finding(dir.path(), "unsynced-snapshot");
    let cause = cause(&finding);
    assert!(
        cause.starts_with("`snapshot` must be durable before call "),
        "{cause}"
    );
    assert!(
        cause.ends_with("(rename `snapshot` from snapshot.tmp)"),
        "{cause}"
    );
    let report = fs::read_to_string(dir.path().join("store/latest/report.html")).expect("written");
    assert!(report.contains("class=\"window\"") && report.contains("class=\"lost\""));
    let moved = dir.path().join("moved");
    fs::rename(finding["folder"].as_str().expect("a path"), &moved).expect("it exists");
    let out = expect(
        dir.path(),
        &format!("crash --replay {} --run-program", moved.display()),
        1,
    );
    assert!(
        out.contains("invalid: the store does not open") && out.contains("JSONDecodeError"),
        "{out}"
    );
}

#[test]
#[ignore = "needs FUSE"]
fn stop_on_first_shortens_only_a_search_with_a_finding_and_without_known_bugs() {
    let dir = folder();
    let search = |bug: &str, flags: &str, code: i32| {
        let system = journal(dir.path(), bug, "");
        explore(dir.path(), &format!("{system} --stop-on-first{flags}"), code)
    };
    let stopped = search("unsynced-snapshot", "", 1);
    assert!(
        cause(&stopped["findings"][0]).starts_with("`snapshot` must be durable before call "),
        "{stopped:#}"
    );
    assert!(
        stopped["points_checked"].as_u64() < stopped["points"].as_u64(),
        "{stopped:#}"
    );
    for whole in [
        search("unsynced-snapshot", " --known-bug=stale-read=other", 1),
        search("none", "", 0),
    ] {
        assert_eq!(whole["points_checked"], whole["points"], "{whole:#}");
    }
}

#[test]
#[ignore = "needs FUSE"]
fn own_workload_writes_after_a_recovery() {
    let dir = folder();
    let rule = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/cells.py");
    let workload = format!("workload.cells.command = ['python3', '{rule}']");
    let crash = |bug: &str| {
        let system = journal(dir.path(), bug, &workload);
        format!("crash --system {system} --workload cells --writes 24 --enough 0 --stop-on-first")
    };
    expect(dir.path(), &crash("none"), 0);
    let out = expect(dir.path(), &crash("torn-tail"), 1);
    assert!(out.contains("further writes"), "{out}");
    let out = expect(dir.path(), &crash("read-only-after-tear"), 2);
    assert!(out.contains("but not after a recovery"), "{out}");
}

#[test]
#[ignore = "needs FUSE"]
fn lost_key_outside_the_sample_is_found_and_replays() {
    let dir = folder();
    let system = journal(dir.path(), "drops-a-key", "");
    let flags = "--writes 200 --enough 0 --stop-on-first";
    expect(dir.path(), &format!("crash --system {system} {flags}"), 1);
    let finding = &results(dir.path())["findings"][0]["folder"];
    let replay = format!("crash --replay {}", finding.as_str().expect("a path"));
    expect(dir.path(), &replay, 1);
}

#[test]
#[ignore = "needs FUSE"]
fn a_torn_tail_that_shows_only_after_further_writes_is_found() {
    let finding = finding(folder().path(), "torn-tail");
    assert!(
        cause(&finding).starts_with("recovery must cope with a torn write: `log` "),
        "{finding}"
    );
    assert!(
        finding["effect"].to_string().contains("further writes"),
        "{finding}"
    );
}

#[test]
#[ignore = "needs FUSE"]
fn shortest_search_does_not_pass_a_store_that_mishandles_a_torn_write() {
    let dir = folder();
    let system = journal(dir.path(), "torn-tail", "");
    let out = expect(
        dir.path(),
        &format!("crash --system {system} --budget 10m --writes 8 --enough 0"),
        1,
    );
    assert!(out.contains("needs torn-write"), "{out}");
}

#[test]
#[ignore = "needs FUSE"]
fn a_write_that_stays_in_memory_needs_only_a_kill() {
    let dir = folder();
    let finding = finding(dir.path(), "buffered");
    assert_eq!(finding["kill_is_enough"], true);

    let trial = finding["trial"].as_str().expect("a path");
    let out = expect(dir.path(), &format!("analyze {trial}"), 1);
    assert!(
        out.contains(finding["effect"].as_str().expect("a clause")),
        "{out}"
    );
    assert!(out.contains("Signature: lost-write needs kill"), "{out}");
    // The verdict comes from the folder: a weaker promise there allows the loss.
    let history = Path::new(trial).join("history.jsonl");
    let weaker = (fs::read_to_string(&history).expect("written"))
        .replace(r#""durability":"acknowledged""#, r#""durability":"opens""#);
    fs::write(history, weaker).expect("writable");
    expect(dir.path(), &format!("analyze {trial}"), 2);
}

#[test]
#[ignore = "needs FUSE"]
fn a_gap_between_two_renames_is_blamed_on_the_first() {
    let finding = finding(folder().path(), "two-renames");
    let cause = cause(&finding);
    assert!(
        cause.starts_with("recovery must cope with a crash") && cause.contains("rename `snapshot.old`"),
        "{cause}"
    );
}

#[test]
#[ignore = "needs FUSE"]
fn a_store_that_is_wrong_before_any_crash_gets_no_finding() {
    let dir = folder();
    let words = format!("crash --system {}", journal(dir.path(), "truncates", ""));
    let out = expect(dir.path(), &words, 255);
    assert!(
        out.contains("does not return what was written, without any fault"),
        "{out}"
    );
}

#[test]
#[ignore = "needs FUSE"]
fn a_run_asks_an_embedded_store_for_maintenance_and_its_faults_strike_the_program() {
    let dir = folder();
    let flags = "--workload register --nemesis power-failure --recovery 200ms..2s --time-limit 4s --rate 300 --seed 1";
    expect(
        dir.path(),
        &format!("run --system {} {flags}", journal(dir.path(), "no-sync", "")),
        1,
    );
    let system = journal(dir.path(), "none", "");
    expect(
        dir.path(),
        &format!("run --system {system} --workload register --nemesis none --ops 400 --rate 1000"),
        0,
    );
    let log = fs::read_to_string(dir.path().join("store/latest/n1/node.log")).expect("written");
    assert!(log.contains("maintained"), "{log}");
}

#[test]
#[ignore = "needs FUSE"]
fn the_embedded_template_loses_its_last_commit_with_a_rollback_journal_and_a_hunt_finds_that() {
    let dir = folder();
    let path = dir.path().display();
    expect(dir.path(), &format!("init embedded {path}"), 0);
    let out = expect(
        dir.path(),
        &format!("hunt --system {path}/system.toml:rollback --budget 50s"),
        1,
    );
    assert!(out.contains("the unlink of `db-journal`"), "{out}");
}

#[test]
#[ignore = "needs FUSE"]
fn hunt_reports_a_failure_whose_diagnosis_outlasts_the_budget() {
    let dir = folder();
    let system = journal(dir.path(), "hangs-on-leftover", "");
    let out = expect(
        dir.path(),
        &format!("hunt --system {system} --budget 30s --jobs 1 --no-reduce"),
        1,
    );
    assert!(out.contains("Bug 1: does-not-open"), "{out}");
}

#[test]
#[ignore = "needs FUSE"]
fn store_that_recovers_slowly_from_a_crash_state_is_valid() {
    let dir = folder();
    let system = journal(dir.path(), "slow-on-leftover", "");
    let flags = "--writes 2 --budget 10m --enough 20 --jobs 8";
    expect(dir.path(), &format!("crash --system {system} {flags}"), 0);
}

#[test]
#[ignore = "needs FUSE"]
fn unsafe_repair_is_found_by_a_second_power_failure() {
    let dir = folder();
    let system = journal(dir.path(), "unsafe-repair", "");
    expect(
        dir.path(),
        &format!("crash --system {system} --writes 2 --budget 10m"),
        1,
    );
    let finding = &results(dir.path())["findings"][0];
    assert!(
        finding["first_failure"].is_u64() && cause(finding).contains("truncate `log` to 0"),
        "{finding}"
    );
    expect(
        dir.path(),
        &format!("crash --replay {}", finding["folder"].as_str().expect("a path")),
        1,
    );
}

#[test]
#[ignore = "needs FUSE"]
fn load_grows_until_the_store_compacts() {
    let dir = folder();
    let system = journal(
        dir.path(),
        "late-compaction",
        "scope.except = [\"power-failure\"]",
    );
    let out = expect(dir.path(), &format!("crash --system {system} --budget 30s"), 1);
    assert!(out.contains("(truncate `log` to 0 bytes)"), "{out}");
}

#[test]
#[ignore = "needs FUSE"]
fn data_outside_the_disk_gives_no_verdict_under_a_weak_promise() {
    let dir = folder();
    let system = journal(dir.path(), "outside", "durability = \"prefix\"");
    let out = expect(dir.path(), &format!("crash --system {system} --writes 2"), 255);
    assert!(out.contains("outside {data}"), "{out}");
}

/// Writes the system file of `tests/data/log_server.py` with one of its bugs, and returns its path.
fn log_server(dir: &Path, bug: &str) -> String {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/log_server.py");
    let (file, rules) = (
        dir.join("server.toml"),
        "rules = [{ outcome = 'ok', status = '200'",
    );
    let text = format!(
        "name = 'server'\ndriver = 'redis'\nscope.except = ['torn-write']\nready.command = ['PING']\n\
         node = {{ command = ['python3', '-S', '{script}', '{{data}}', '{bug}'], port = 6379 }}\n\
         operation.get = {{ command = ['GET', '{{key}}'], {rules}, value = '' }}] }}\n\
         operation.set = {{ command = ['SET', '{{key}}', '{{value}}'], {rules} }}] }}\n"
    );
    fs::write(&file, text).expect("writable");
    file.display().to_string()
}

#[test]
#[ignore = "needs FUSE"]
fn server_is_invalid_after_one_early_response_or_a_wrong_group_commit() {
    for (bug, writes) in [("early", 4), ("group", 32)] {
        let dir = folder();
        let file = log_server(dir.path(), bug);
        let out = expect(dir.path(), &format!("crash --system {file} --writes {writes}"), 1);
        assert!(
            out.contains("`log` must be durable before the write is acknowledged"),
            "{out}"
        );
    }
}

#[test]
#[ignore = "needs FUSE"]
fn server_that_gives_concurrent_writers_an_unclassified_error_is_valid() {
    let dir = folder();
    let file = log_server(dir.path(), "busy");
    let line = format!("crash --system {file} --writes 28 --budget 10m --enough 20");
    let out = expect(dir.path(), &line, 0);
    assert!(!out.contains("ended early"), "{out}");
}

#[test]
#[ignore = "needs FUSE"]
fn server_that_dies_in_the_load_or_in_one_recovery_does_not_pass() {
    let dir = folder();
    let once = format!("aborts-once:{}/starts", dir.path().display());
    for (bug, flags, reason) in [
        (
            "dies-when-grown",
            "--budget 10m --enough 20",
            "the load ended early",
        ),
        (
            &once,
            "--budget 10m --writes 16",
            "once, but not again on the same state",
        ),
    ] {
        let file = log_server(dir.path(), bug);
        let out = expect(dir.path(), &format!("crash --system {file} --jobs 1 {flags}"), 2);
        assert!(out.contains(reason) && out.contains("SIGABRT"), "{out}");
    }
}

#[test]
#[ignore = "needs FUSE"]
fn refusal_after_a_recovery_is_a_finding_only_if_a_new_store_has_room() {
    for (bug, writes, code) in [("quota", 32, 0), ("read-only-after-tear", 4, 1)] {
        let dir = folder();
        let file = log_server(dir.path(), bug);
        let text = fs::read_to_string(&file).unwrap();
        let text = text
            .replace("scope.except = ['torn-write']", "recovery = '1s..2s'")
            .replace("'200' }]", "'200' }, { outcome = 'fail', contains = 'no room' }]");
        fs::write(&file, text).unwrap();
        let line = format!("crash --system {file} --budget 10m --writes {writes}");
        let line = if code == 0 {
            line + " --enough 30"
        } else {
            line + " --stop-on-first"
        };
        let out = expect(dir.path(), &line, code);
        assert!(out.contains("no room"), "{out}");
    }
}

#[test]
#[ignore = "needs FUSE"]
fn fatal_line_in_the_log_of_a_single_store_is_a_finding() {
    let dir = folder();
    let file = log_server(dir.path(), "complains");
    let text = fs::read_to_string(&file).unwrap();
    fs::write(&file, format!("fatal_log = ['^FATAL']\n{text}")).unwrap();
    let line = format!("crash --system {file} --budget 10m --writes 2 --enough 5");
    let out = expect(dir.path(), &line, 1);
    assert!(
        out.contains("checksum mismatch in the index") && out.contains("`assertion"),
        "{out}"
    );
}

#[test]
#[ignore = "needs FUSE"]
fn server_that_aborts_as_it_stops_passes_only_if_stops_are_excluded() {
    let dir = folder();
    let file = log_server(dir.path(), "aborts-as-it-stops");
    let line = format!("crash --system {file} --budget 10m --writes 16");
    let out = expect(dir.path(), &line, 2);
    assert!(out.contains("asked to stop, it exited with SIGABRT"), "{out}");
    expect(dir.path(), &format!("{line} --except stop"), 0);
}

/// Replaces the file `f` safely.
const REPLACE: &str = "echo new >t; sync t; mv t f; sync .; echo saved";
/// Requires `f` to be whole, and to be new once the command has printed a line.
const IS_WHOLE: &str = "if read -r _; then grep -q new f; else grep -q . f; fi";

/// Explores `run` in a folder that has the file `f`. It must exit with `code`.
fn command(dir: &Path, run: &str, check: &str, flags: &[&str], code: i32) -> String {
    let words = ["crash", "--setup", "echo old >f", "--run", run, "--check", check];
    let mut program = workloads(dir);
    program.env_remove("PYTHONUNBUFFERED").args(words).args(flags);
    let (exit, out, errors) = said(&program.output().expect("it runs"));
    assert_eq!(exit, Some(code), "{run}\n{out}{errors}");
    out + &errors
}

#[test]
#[ignore = "needs FUSE"]
fn command_is_checked_against_what_it_had_printed() {
    let dir = folder();
    command(dir.path(), REPLACE, IS_WHOLE, &[], 0);
    let early = "echo new >t; sync t; mv t f; echo saved; sync .";
    let out = command(dir.path(), early, IS_WHOLE, &[], 1);
    assert!(
        out.contains("must be durable before the command prints \"saved\""),
        "{out}"
    );
    let finding = &results(dir.path())["findings"][0];
    expect(
        dir.path(),
        &format!("crash --replay {}", finding["folder"].as_str().expect("a path")),
        1,
    );
    let out = expect(
        dir.path(),
        &format!("analyze {}", finding["trial"].as_str().expect("a path")),
        1,
    );
    assert!(out.contains("the check fails with exit code"), "{out}");
    let known = ["--known-bug", "check-failed needs power-failure in f=reported"];
    assert!(command(dir.path(), early, IS_WHOLE, &known, 0).contains("Known bug: reported"));
}

#[test]
#[ignore = "needs FUSE"]
fn replay_without_the_script_of_the_check_is_unknown() {
    let dir = folder();
    let script = dir.path().join("check.sh");
    fs::write(&script, IS_WHOLE).expect("writable");
    command(
        dir.path(),
        "echo new >f",
        &format!("sh {}", script.display()),
        &[],
        1,
    );
    fs::remove_file(script).expect("it exists");
    let out = expect(
        dir.path(),
        &format!("crash --replay {}/store/latest/findings/1", dir.path().display()),
        2,
    );
    assert!(out.contains("check.sh, which is missing"), "{out}");
}

#[test]
#[ignore = "needs FUSE"]
fn finding_names_the_file_that_remains_and_quotes_a_panic() {
    let dir = folder();
    let run = "t=$(mktemp -p .); echo new >$t; ln $t object; rm $t; ln -sf object f";
    let check = "grep -q . f || ! printf '%s\\n' \"thread 'main' panicked at a.rs:1:1:\" 'f is empty' 'note: run with'";
    command(dir.path(), run, check, &[], 1);
    let finding = &results(dir.path())["findings"][0];
    assert_eq!(finding["files"][0]["path"], "object", "{finding}");
    assert!(finding["effect"].to_string().contains("f is empty"), "{finding}");
}

#[test]
#[ignore = "needs FUSE"]
fn pass_names_a_memory_map_and_requires_every_kind_of_point() {
    let dir = folder();
    let run =
        "python3 -S -c 'import mmap, os; m = mmap.mmap(os.open(\"f\", 2), 0); m[:3] = b\"new\"; m.flush()'";
    assert!(command(dir.path(), run, IS_WHOLE, &[], 0).contains("within the memory map of `f`"));
    let slow = format!("sleep 0.1; {IS_WHOLE}");
    let out = command(dir.path(), REPLACE, &slow, &["--budget=50ms", "--jobs=1"], 2);
    assert!(out.contains("kinds of crash point were not checked"), "{out}");
}

#[test]
#[ignore = "needs FUSE"]
fn command_that_fails_without_a_crash_is_an_error() {
    for (run, check, expected) in [
        (REPLACE, "grep old f", "after --run, --check fails"),
        (REPLACE, "grep new f", "before --run, --check fails"),
        ("rm missing", IS_WHOLE, "--run fails"),
        (
            "stat -c %i f >i",
            "test $(stat -c %i f) = $(cat i)",
            "other inode numbers",
        ),
        ("cat f", "true", "--run changed nothing"),
    ] {
        let out = command(folder().path(), run, check, &[], 255);
        assert!(out.contains(expected), "{out}");
    }
}

/// The signatures of the findings that no known bug accepts, without their call sites.
fn new_signatures(dir: &Path) -> Vec<String> {
    let without_sites = |signature: String| {
        let (head, sites) = signature.split_once(" from ").unwrap_or((&signature, ""));
        format!("{head}{}", &sites[sites.find(':').unwrap_or(sites.len())..])
    };
    printed_signatures(dir).into_iter().map(without_sites).collect()
}

/// The signatures of the findings that no known bug accepts.
fn printed_signatures(dir: &Path) -> Vec<String> {
    let findings = results(dir)["findings"].as_array().expect("a list").clone();
    let new = findings.iter().filter(|it| it["known"].is_null());
    new.map(|it| it["signature"].as_str().expect("text").to_owned())
        .collect()
}

#[test]
#[ignore = "needs FUSE"]
fn required_states_show_one_rename_without_a_sync() {
    let run = "for n in 1 2 3 4 5 6; do echo $n >t; test $n = 4 || sync t; mv t f; done";
    let out = command(
        folder().path(),
        run,
        "grep -q '[o0-9]' f",
        &["--enough=0", "--jobs=1"],
        1,
    );
    assert!(
        out.contains("`f` must be durable before call 15 (rename"),
        "{out}"
    );
}

#[test]
#[ignore = "needs FUSE"]
fn pass_requires_a_check_that_notices_damage() {
    for (run, check, code) in [
        ("echo saving >log", "grep -q old f", 2),
        ("mv f g", "true", 2),
        (REPLACE, "test -e f", 0),
        ("echo new >t; mv t f", "test -e f", 2),
        (
            "echo a >data; sync; echo b >mark",
            "! grep -q b mark || grep -q a data",
            0,
        ),
    ] {
        let out = command(folder().path(), run, check, &[], code);
        assert_eq!(out.contains("the check cannot fail"), code == 2, "{out}");
    }
}

#[test]
#[ignore = "needs FUSE"]
fn checks_that_share_a_file_cause_no_finding() {
    let dir = folder();
    let lock = dir.path().join("lock").display().to_string();
    let check = format!("mkdir {lock} && sleep .05 && rmdir {lock} && grep -q . f");
    command(dir.path(), REPLACE, &check, &["--jobs=3"], 0);
    let leaves_it = format!("mkdir {lock} && test ! -e t && rmdir {lock}");
    let out = command(dir.path(), REPLACE, &leaves_it, &["--jobs=1"], 255);
    assert!(out.contains("independent of its earlier runs"), "{out}");
}

#[test]
#[ignore = "needs FUSE"]
fn known_bug_hides_no_other_fault_or_failure() {
    let dir = folder();
    let check = "case $(cat f)/$(cat) in /*) echo nothing left;; pa/*) echo half a record;; paid/done) echo lost;; *) exit 0;; esac; false";
    let known = [
        "--known-bug",
        "check-failed needs kill in f: nothing left=reported",
    ];
    command(
        dir.path(),
        "printf pa >f; printf id >>f; sync; echo 2 >>f; echo done",
        check,
        &known,
        1,
    );
    assert_eq!(
        new_signatures(dir.path()),
        [
            "check-failed needs kill in f: half a record",
            "check-failed needs power-failure in f: lost"
        ]
    );
    let out = command(dir.path(), "echo new >f; sync", check, &known, 0);
    assert!(out.contains("not checked: other bugs in `f`"), "{out}");
}

#[test]
#[ignore = "needs FUSE"]
fn required_state_is_checked_again_with_the_known_file_spared() {
    let dir = folder();
    for (known, other) in [("a", "b"), ("b", "a")] {
        let bug = format!("--known-bug=check-failed needs power-failure in {known}=reported");
        let run = ": >a; : >b; sync; echo 1 >>a; echo 1 >>b; echo done";
        command(
            dir.path(),
            run,
            "! read -r _ || test -s a -a -s b",
            &[&bug, "--enough=0", "--jobs=1"],
            1,
        );
        assert_eq!(
            new_signatures(dir.path()),
            [format!("check-failed needs power-failure in {other}")]
        );
    }
}

#[test]
#[ignore = "needs FUSE"]
fn one_missing_sync_is_one_finding_with_its_line() {
    let dir = folder();
    let script = dir.path().join("save.py");
    let source = "import os\nos.mkdir('stage')\nfor name in 'one', 'two':\n    \
                  open(f'stage/part-{name}', 'wb', 0).write(b'x')\nos.rename('stage', 'live')\n";
    fs::write(&script, source).expect("writable");
    let (run, check) = (
        format!("python3 {}", script.display()),
        "! find . -path './live/*' -empty | grep -q .",
    );
    let out = command(dir.path(), &run, check, &["--budget=10m"], 1);
    assert!(out.contains("save.py:4") && out.contains("save.py:5"), "{out}");
    let signature = "check-failed needs power-failure in live/part-*";
    assert_eq!(new_signatures(dir.path()), [signature]);
    command(
        dir.path(),
        &run,
        check,
        &[&format!("--known-bug={signature}=reported"), "--enough=0"],
        0,
    );
}

#[test]
#[ignore = "needs FUSE"]
fn random_name_stays_out_of_the_signature() {
    let dir = folder();
    let run = "n=$(mktemp -u seg-XXXXXXXXXXXX | tr 0-9A-Z g-pa-z); echo x >$n; ln -sf $n f";
    command(
        dir.path(),
        run,
        "test -s f || ! echo $(readlink f) is empty",
        &[],
        1,
    );
    assert_eq!(
        new_signatures(dir.path()),
        ["check-failed needs power-failure in seg-*: * is empty"]
    );
}

#[test]
fn bad_input_is_refused() {
    let dir = folder();
    let system = journal(dir.path(), "none", "");
    for (words, expected) in [
        (format!("crash --system {system} --nodes 3"), "remove --nodes"),
        ("crash --run true".to_owned(), "--check"),
        ("crash --run true --check=".to_owned(), "the command is empty"),
        (
            format!("crash --system {system} --check true"),
            "cannot be used with",
        ),
        (
            format!("run --system {system} --nodes 3"),
            "an embedded store is one process",
        ),
        (
            format!("crash --system {system} --bug no-fsync"),
            "only with kvnode",
        ),
        (
            format!("crash --replay {}", dir.path().display()),
            "takes the folder of a finding",
        ),
    ] {
        let out = expect(dir.path(), &words, 254);
        assert!(out.contains(expected), "{out}");
    }
}

#[test]
#[ignore = "needs FUSE"]
fn ignored_disk_error_is_found_and_a_reported_one_is_valid() {
    let (dir, errors) = (folder(), ["--errors", "--budget=10m"]);
    let (dir, careful) = (dir.path(), format!("set -e; {REPLACE}"));
    assert!(command(dir, &careful, IS_WHOLE, &[], 0).contains("add --errors"));
    assert!(command(dir, &careful, IS_WHOLE, &errors, 0).contains("none is left"));
    let short = "python3 -S -c 'import os; os.write(1, b\"new\\n\")'";
    for (old, new, expected) in [
        ("sync t", "sync t || :", "disk-error in t at fsync"),
        ("sync .", "sync . || :", "disk-error in . at fsync"),
        ("echo new", short, "disk-full in t at write"),
    ] {
        let (run, signature) = (
            careful.replace(old, new),
            format!("check-failed needs {expected}"),
        );
        command(dir, &run, IS_WHOLE, &errors, 1);
        assert_eq!(new_signatures(dir), [signature.as_str()]);
        expect(
            dir,
            &format!("crash --replay {}/store/latest/findings/1", dir.display()),
            1,
        );
        command(
            dir,
            &run,
            IS_WHOLE,
            &["--errors", "--known-bug", &format!("{signature}=reported")],
            0,
        );
    }
}

#[test]
#[ignore = "needs FUSE"]
fn store_is_blamed_for_a_short_write_only_if_it_passes_without_it() {
    for (bug, code, expected) in [
        ("none", 1, "needs disk-full in log at write"),
        ("buffered", 2, "without a disk error"),
    ] {
        let dir = folder();
        let system = journal(dir.path(), bug, "scope.except = ['disk-error']");
        let out = expect(
            dir.path(),
            &format!("crash --errors --system {system} --writes 2 --budget 10m"),
            code,
        );
        assert!(out.contains(expected), "{out}");
    }
}

#[test]
#[ignore = "needs FUSE"]
fn store_must_not_serve_without_its_data_after_a_disk_error() {
    for (bug, expected) in [
        ("skips-snapshot", "needs disk-error in snapshot at read"),
        ("forgets", "without a restart, "),
    ] {
        let dir = folder();
        let system = journal(dir.path(), bug, "scope.except = ['disk-full']");
        let out = expect(
            dir.path(),
            &format!("crash --errors --system {system} --writes 2 --budget 10m"),
            1,
        );
        assert!(out.contains(expected), "{out}");
    }
}

#[test]
#[ignore = "needs FUSE"]
fn calls_of_an_operator_action_get_disk_errors() {
    let dir = folder();
    let file = log_server(dir.path(), "none");
    let action =
        "fault.compact.request = { command = ['COMPACT'], rules = [{ outcome = 'ok', status = '200' }] }\n";
    fs::write(&file, fs::read_to_string(&file).expect("written") + action).expect("writable");
    let line = format!("crash --errors --system {file} --except disk-error --writes 2 --budget 10m");
    let out = expect(dir.path(), &line, 1);
    assert!(out.contains("needs disk-full in new at write"), "{out}");
}

#[test]
#[ignore = "needs FUSE"]
fn recovery_that_always_fails_is_not_blamed_on_a_call() {
    for bug in ["stale-lock", "empties-log"] {
        let finding = finding(folder().path(), bug);
        assert!(
            cause(&finding).contains("a kill between two requests"),
            "{finding}"
        );
    }
}

#[test]
#[ignore = "needs FUSE"]
fn released_signature_of_a_failing_recovery_still_matches() {
    for (file, code) in [("log", 0), ("index", 1)] {
        let dir = folder();
        let known =
            format!("known_bug = [{{ signature = 'lost-write needs kill in {file}', reason = 'reported' }}]");
        explore(dir.path(), &journal(dir.path(), "empties-log", &known), code);
    }
}

#[test]
#[ignore = "needs FUSE"]
fn known_loss_does_not_hide_a_store_that_does_not_open() {
    let dir = folder();
    let known = "known_bug = [{ signature = 'lost-write needs kill', reason = 'reported' }]";
    let results = explore(
        dir.path(),
        &journal(dir.path(), "buffered-and-empties-snapshot", known),
        1,
    );
    assert_eq!(
        new_signatures(dir.path()),
        ["does-not-open needs kill in snapshot"],
        "{results:#}"
    );
}

#[test]
#[ignore = "needs FUSE"]
fn replay_repeats_the_given_finding_and_not_one_of_an_earlier_replay() {
    let dir = folder();
    let check = "! find . -name '[fg]' -empty | grep -q .";
    command(dir.path(), "echo new >t; mv t f", check, &[], 1);
    let finding = dir.path().join("store/latest/findings/1");
    let mut other = workloads(&finding.join("replays"));
    fs::create_dir_all(finding.join("replays")).expect("writable");
    other.args([
        "crash",
        "--setup=true",
        "--run=echo new >t; mv t g",
        "--check",
        check,
    ]);
    assert_eq!(said(&other.output().expect("it runs")).0, Some(1));
    let out = expect(dir.path(), &format!("replay {}", finding.display()), 1);
    assert!(
        out.contains("replaying `check-failed needs power-failure in f"),
        "{out}"
    );
}

#[test]
#[ignore = "needs FUSE"]
fn finding_lists_each_call_site_of_its_file_pattern() {
    let dir = folder();
    let script = dir.path().join("save.py");
    let save = |name| format!("open('t', 'wb', 0).write(b'x'); os.rename('t', '{name}')\n");
    fs::write(&script, format!("import os\n{}{}", save("f1"), save("f2"))).expect("writable");
    let (run, check) = (
        format!("python3 {}", script.display()),
        "! find . -name 'f?' -empty | grep -q .",
    );
    let out = command(dir.path(), &run, check, &["--budget=10m"], 1);
    assert!(out.contains("save.py:2") && out.contains("save.py:3"), "{out}");
}

/// Writes a Python program, and returns the command that runs it.
fn python(dir: &Path, source: &str) -> String {
    let script = dir.join("app.py");
    fs::write(&script, format!("import os\n{source}\n")).expect("writable");
    format!("python3 {}", script.display())
}

#[test]
#[ignore = "needs FUSE"]
fn accepted_call_site_survives_moved_lines_and_hides_no_other() {
    let dir = folder();
    let (dir, check) = (dir.path(), "grep -q . f");
    let save = "def save():\n    open('t', 'wb', 0).write(b'x'); os.rename('t', 'f'); os.sync()\n";
    command(dir, &python(dir, &format!("{save}save()")), check, &[], 1);
    let [signature] = &printed_signatures(dir)[..] else {
        panic!("{:#}", results(dir));
    };
    let known = format!("--known-bug={signature}=reported");
    command(
        dir,
        &python(dir, &format!("\n\n{save}\nsave()")),
        check,
        &[&known],
        0,
    );
    let run = python(dir, &format!("{save}def other(): save()\nsave()\nother()"));
    let out = command(dir, &run, check, &[&known], 1);
    assert!(
        out.contains("Known bug: reported") && out.contains("from other (app.py:4)"),
        "{out}"
    );
    let broad = "--known-bug=check-failed needs power-failure in f=reported";
    let out = command(dir, &run, check, &[broad], 0);
    assert!(
        out.contains("accepts every call site. It covered `check-failed"),
        "{out}"
    );
}

#[test]
#[ignore = "needs FUSE"]
fn accepted_frequent_call_site_does_not_hide_a_rare_one() {
    let dir = folder();
    let (dir, check) = (dir.path(), "grep -q . f");
    let program = |rare: u32| {
        let save = "def save():\n    open('t', 'wb', 0).write(b'x'); os.rename('t', 'f'); os.sync()\n";
        let calls = format!("for i in range(100):\n    save()\n    if i == {rare}: other()");
        python(dir, &format!("{save}def other(): save()\n{calls}"))
    };
    command(dir, &program(100), check, &["--budget=5s"], 1);
    let known = format!("--known-bug={}=reported", printed_signatures(dir)[0]);
    // With `--enough`, the search stops as soon as it has checked one point of each kind.
    let flags = [&known, "--enough=1", "--budget=10m"];
    command(dir, &program(100), check, &flags, 0);
    let out = command(dir, &program(57), check, &flags, 1);
    assert!(out.contains("from other (app.py:4)"), "{out}");
}

#[test]
#[ignore = "needs FUSE"]
fn accepted_call_site_of_a_store_does_not_hide_one_that_first_appears_later() {
    let dir = folder();
    let dir = dir.path();
    // Python's frames are recorded only without `-S`.
    let traced = |bug| {
        let system = journal(dir, bug, "");
        let text = fs::read_to_string(&system).expect("written");
        fs::write(&system, text.replace("\"-S\", ", "")).expect("writable");
        system
    };
    explore(dir, &traced("unsynced-snapshot"), 1);
    let known = format!("--known-bug={}=reported", printed_signatures(dir)[0]);
    let system = traced("late-unsynced-snapshot");
    let mut crash = workloads(dir);
    crash.args(["crash", "--system", &system, &known, "--enough=1", "--budget=5m"]);
    let (exit, out, errors) = said(&crash.output().expect("it runs"));
    assert_eq!(exit, Some(1), "{out}{errors}");
    assert!(
        out.contains("Known bug: reported") && out.contains("from set (journal.py"),
        "{out}"
    );
}

#[test]
#[ignore = "needs FUSE"]
fn buffered_output_is_unbuffered_unless_that_changes_it() {
    let dir = folder();
    let (dir, check) = (dir.path(), "grep -q old f && ! grep -vxFf f");
    let source = "f = open('f', 'ab', 0); f.write(b'new\\n'); print('new'); os.fsync(f.fileno())";
    let out = command(dir, &python(dir, source), check, &[], 1);
    assert!(out.contains("before the command prints \"new\""), "{out}");
    let reordered = python(dir, &format!("{source}; os.write(1, b'old\\n')"));
    assert!(command(dir, &reordered, check, &[], 2).contains("durability was not tested"));
    command(dir, &reordered, "grep -q old f", &[], 0);
}

#[test]
#[ignore = "needs FUSE"]
fn full_disk_fails_a_retry_and_spares_allocated_blocks() {
    let dir = folder();
    let (dir, errors) = (dir.path(), ["--errors", "--budget=10m"]);
    let rewrite = python(dir, "with open('f', 'w') as f: f.write('new')");
    assert!(command(dir, &rewrite, IS_WHOLE, &errors, 1).contains("a disk that stays full"));
    let append = python(
        dir,
        "os.write(os.open('f', os.O_WRONLY | os.O_APPEND), b'new\\n')",
    );
    command(
        dir,
        &append,
        "grep -q old f && ! grep -vxE 'old|new' f",
        &errors,
        0,
    );
}

#[test]
#[ignore = "needs FUSE"]
fn rare_call_site_is_required_despite_random_names() {
    let dir = folder();
    let source = "import tempfile
def save(is_careful):
    file, name = tempfile.mkstemp(prefix='.f.', dir=tempfile.mkdtemp(prefix='stage-', dir='.'))
    if is_careful: assert os.write(file, b'new') == 3
    else: os.write(file, b'new')
    os.rename(name, 'f'); assert os.path.getsize('f') == 3
for n in range(9): save(n != 4)";
    let (run, flags) = (
        python(dir.path(), source),
        ["--errors", "--enough=0", "--budget=10m"],
    );
    let run = format!("{run} || :");
    let out = command(dir.path(), &run, "grep -qE 'old|new' f", &flags, 1);
    assert!(out.contains("written in save (app.py:6)"), "{out}");
}

#[test]
#[ignore = "needs FUSE"]
fn each_ignored_error_is_one_finding() {
    let dir = folder();
    let (dir, check) = (dir.path(), "grep -qs old f g h");
    command(dir, "cp f g; rm f", check, &["--errors", "--budget=10m"], 1);
    let [signature] = &printed_signatures(dir)[..] else {
        panic!("{:#}", results(dir));
    };
    let flags = [
        "--errors",
        "--budget=10m",
        &format!("--known-bug={signature}=reported"),
    ];
    command(dir, "cp f g; rm f", check, &flags, 0);
    command(dir, "cp f g; rm f; cat g >h; rm g", check, &flags, 1);
    assert_eq!(printed_signatures(dir).len(), 1, "{:#}", results(dir));
}

#[test]
#[ignore = "needs FUSE"]
fn check_sees_a_read_only_directory() {
    let check = "! grep -q done || test $(stat -c %a a) = 555";
    command(folder().path(), "mkdir -m 555 a; sync; echo done", check, &[], 0);
}

/// Changes two pages of the mapped file `f` on a thread, syncs only the first, and acknowledges both.
const SHORT_MSYNC: &str = "python3 -S -c \"import mmap, threading; f = open('f', 'r+b'); m = mmap.mmap(f.fileno(), 0); \
    m[0:3] = b'one'; m[8192:8195] = b'two'; t = threading.Thread(target=m.flush, args=(0, 4096)); t.start(); t.join(); open('done', 'w')\"";
const HAS_BOTH_PAGES: &str = "[ ! -e done ] || grep -q two f";

/// Like [`command`], but below `wrapper`, and with four pages in `f`.
fn wrapped(wrapper: &[&str], run: &str, check: &str, code: i32) -> String {
    let dir = folder();
    let output = std::process::Command::new(wrapper[0])
        .args(&wrapper[1..])
        .args([
            env!("CARGO_BIN_EXE_workloads"),
            "crash",
            "--setup",
            "yes old | head -c 16384 >f",
        ])
        .args(["--run", run, "--check", check])
        .env("ORDEAL_STORE", dir.path().join("store"))
        .output();
    let (exit, out, errors) = said(&output.expect("it runs"));
    assert_eq!(exit, Some(code), "{run}\n{out}{errors}");
    out
}

#[test]
#[ignore = "needs FUSE"]
fn verdict_is_unknown_if_it_depends_on_unseen_calls() {
    let listener = [
        "python3",
        concat!(env!("CARGO_MANIFEST_DIR"), "/tests/mocks/listener.py"),
    ];
    let is_whole = "grep -qxE 'old|new' f";
    for (run, check, code) in [
        ("echo new >g; sync -f g; mv g f", is_whole, 2),
        (SHORT_MSYNC, HAS_BOTH_PAGES, 2),
        ("echo new >g; sync g; mv g f", is_whole, 0),
        ("echo new >f", is_whole, 1),
    ] {
        let out = wrapped(&listener, run, check, code);
        assert!(
            code != 2 || out.contains("cannot be seen here: a parent process"),
            "{out}"
        );
    }
}

#[test]
#[ignore = "needs FUSE"]
fn run_does_not_accuse_a_store_whose_syncfs_cannot_be_seen() {
    let dir = folder();
    let flags = "--workload register --nemesis power-failure --recovery 200ms..2s --time-limit 4s --rate 300 --seed 1";
    let output = std::process::Command::new("python3")
        .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/mocks/listener.py"))
        .args([env!("CARGO_BIN_EXE_workloads"), "run", "--system"])
        .arg(journal(dir.path(), "none", ""))
        .args(flags.split(' '))
        .env("ORDEAL_STORE", dir.path().join("store"))
        .output();
    let (exit, out, errors) = said(&output.expect("it runs"));
    assert_eq!(exit, Some(2), "{out}{errors}");
    assert!(out.contains("followed a power failure, but"), "{out}");
}

#[test]
#[ignore = "needs FUSE"]
fn msync_range_is_seen_through_the_proc_of_an_outer_namespace() {
    // As in a container, a masked file keeps the lab from mounting a /proc of its own.
    let mask = "mount --bind /dev/null /proc/version && exec unshare --map-root-user --mount \"$@\"";
    let container = ["unshare", "--map-root-user", "--mount", "sh", "-c", mask, "-"];
    wrapped(&container, SHORT_MSYNC, HAS_BOTH_PAGES, 1);
}

const FOUNDED: &str = "--system workloads/tests/mocks/founded.toml";

#[test]
#[ignore = "needs FUSE"]
fn nodes_bootstrap_and_join_only_at_their_first_start() {
    for flags in ["--nodes 2", "--nodes 1 --errors"] {
        let out = expect(
            folder().path(),
            &format!("crash {FOUNDED} --writes 1 --budget 10m {flags}"),
            0,
        );
        assert!(
            out.contains("failures before the first acknowledged write"),
            "{out}"
        );
    }
}

#[test]
#[ignore = "needs FUSE"]
fn lost_write_of_a_bootstrapped_store_is_found_and_replays() {
    let dir = folder();
    let out = expect(
        dir.path(),
        &format!("crash {FOUNDED}:unsynced --nodes 1 --writes 3"),
        1,
    );
    assert!(out.contains("lost write") && !out.contains("a member"), "{out}");
    assert!(out.contains("founded.py:"), "the finding names its code: {out}");
    let finding = dir.path().join("store/latest/findings/1");
    let out = expect(dir.path(), &format!("crash --replay {}", finding.display()), 1);
    assert!(!out.contains("a member"), "{out}");
}
