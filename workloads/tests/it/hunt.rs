//! Tests of `workloads hunt` and of the nodes' own assertions, on a small store in Python.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use serde_json::{Value, json};

use crate::leftovers::all_gone;
use crate::patience::wait_until;
use crate::program::{folder, said, workloads};
use crate::schema;

const FRAGILE: &str = "workloads/tests/data/fragile.toml";
/// Flags for a light load without power failures, because the store is slow and syncs nothing.
const GENTLY: &str = "--concurrency 4 --rate 60 --except power-failure";

/// Runs a command line that must exit with `code`, and returns its output.
fn exits(dir: &Path, line: &str, code: i32) -> String {
    let output = workloads(dir).args(line.split_whitespace()).output();
    let (exit, out, errors) = said(&output.expect("starts"));
    assert_eq!(exit, Some(code), "{line}: {out}{errors}");
    out + &errors
}

fn summary(out: &Path) -> Value {
    let bytes = fs::read(out.join("hunt.json")).unwrap_or_default();
    serde_json::from_slice(&bytes).unwrap_or_default()
}

/// The file of the store, with this shell script before each start of its node.
fn after_script(dir: &Path, script: &str) -> String {
    let data = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data");
    fs::write(
        dir.join("start.sh"),
        format!("{script}\nexec python3 {data}/fragile.py \"$1\" sound\n"),
    )
    .expect("written");
    let text = include_str!("../data/fragile.toml").replace(
        r#"["{program}", "{here}/fragile.py", "{data}", "{mode}"]"#,
        r#"["sh", "{here}/start.sh", "{data}"]"#,
    );
    fs::write(dir.join("store.toml"), text).expect("written");
    dir.join("store.toml").display().to_string()
}

#[test]
fn hunt_ends_at_its_budget_although_the_store_has_not_started() {
    let dir = folder();
    let system = after_script(dir.path(), "sleep 600");
    let out = exits(
        dir.path(),
        &format!("hunt --system {system} {GENTLY} --budget 2s"),
        2,
    );
    assert!(out.contains("UNKNOWN") && out.contains("--budget"), "{out}");
}

#[test]
fn a_bug_that_needs_a_fault_is_found_reduced_and_reproduced() {
    let dir = folder();
    let out = dir.path().join("hunt");
    let line = format!(
        "hunt --system {FRAGILE}:forgetful {GENTLY} --tries 1 --reduce-budget 20s --out {}",
        out.display()
    );
    let text = exits(dir.path(), &line, 1);
    let result = summary(&out);
    let finding = &result["finding"];
    assert_eq!(
        (&result["verdict"], &finding["anomaly"]),
        (&json!("invalid"), &json!("data-lost")),
        "{text}"
    );
    assert_eq!(finding["scenario"], "measure", "{text}");
    assert!(
        !text.contains("Checklist") && !text.contains("--budget"),
        "{text}"
    );
    let (early, _) = text.split_once("reducing `").expect("a reduction");
    assert!(early.contains("its report: "), "{text}");
    let reduced = &finding["reduced"];
    assert!(
        reduced["to"]["faults"].as_u64() < reduced["from"]["faults"].as_u64() || reduced["to"]["faults"] == 1,
        "{text}"
    );
    let (_, command) = reduced["again"]
        .as_str()
        .and_then(|it| it.split_once(" run --system"))
        .expect("a command");
    exits(dir.path(), &format!("run --system{command}"), 1);
    let replay = format!("replay {}", out.display());
    assert!(exits(dir.path(), &replay, 1).contains("REPRODUCED"));
    let fixed = format!("{replay} --quick --system {FRAGILE}");
    assert!(exits(dir.path(), &format!("{fixed} --jobs 3"), 0).contains("Now: 0 of "));
    exits(dir.path(), &format!("{fixed} --budget 1s"), 2);
    exits(dir.path(), &format!("{fixed} --budget 1s --bisect"), 125);
    let page = fs::read_to_string(out.join("hunt.html")).expect("a report");
    assert_eq!(page.matches("<tr><td><b>data-lost").count(), 1);
    assert!(!page.contains("Checklist"), "{page}");
    assert!(Path::new(finding["report"].as_str().expect("a path")).is_file());
    // Repeating the command only repeats the result.
    exits(dir.path(), &line, 1);
    assert_eq!(summary(&out), result);
}

#[test]
fn a_killed_hunt_resumes_and_a_sound_store_passes() {
    let dir = folder();
    let out = dir.path().join("hunt");
    let line = format!(
        "hunt --system {FRAGILE} {GENTLY} --time-limit 4s --runs 3 --out {}",
        out.display()
    );
    let command = workloads(dir.path())
        .args(line.split(' '))
        .stdout(Stdio::null())
        .spawn();
    let mut child = command.expect("starts");
    wait_until(
        || summary(&out)["runs"] == 1 && out.join("runs/current/history.jsonl").exists(),
        || format!("no second run began: {}", summary(&out)),
    );
    child.kill().and_then(|()| child.wait()).expect("killed");
    all_gone(dir.path());
    let before = summary(&out);
    let journal = || fs::read_to_string(out.join("trials.jsonl")).expect("a journal");
    let first_runs = journal();
    assert_eq!(
        (&before["verdict"], &before["finished"]),
        (&json!("unknown"), &json!(false))
    );

    let text = exits(dir.path(), &line, 2);
    let after = summary(&out);
    assert_eq!(
        (&after["runs"], journal().starts_with(&first_runs)),
        (&json!(3), true),
        "{text}"
    );
    assert!(
        text.contains("resuming") && after["faults"]["kill"].as_u64() > Some(0),
        "{text}"
    );
    // Three runs leave items of the checklist open.
    exits(dir.path(), &line.replace("--runs 3", "--runs 10"), 0);
    let refused = exits(dir.path(), &format!("{line} --seed 2"), 255);
    assert!(refused.contains("--fresh"), "{refused}");
}

#[test]
fn signal_postpones_a_confirmation_until_the_hunt_resumes() {
    for signal in ["KILL", "INT"] {
        let dir = folder();
        let (log, out) = (dir.path().join("log"), dir.path().join("hunt"));
        // Each of the first two nodes crashes once both runs are under load. Later nodes are sound.
        let script = format!(
            "starts={0}/starts; echo >> $starts\n\
             [ $(wc -l < $starts) -gt 2 ] || (until [ -s ../history.jsonl -a $(wc -l < $starts) = 2 ]; do sleep 0.1; done; kill -ABRT $$) &",
            dir.path().display()
        );
        let system = after_script(dir.path(), &script);
        let line = format!(
            "hunt --system {system} {GENTLY} --nemesis none --time-limit 3s --jobs 2 --runs 2 --out {}",
            out.display()
        );
        let mut command = workloads(dir.path());
        command
            .args(line.split(' '))
            .stdout(fs::File::create(&log).expect("created"));
        let mut child = command.spawn().expect("starts");
        let printed = || fs::read_to_string(&log).expect("created");
        wait_until(|| printed().contains("repeating it alone"), printed);
        let signal = format!("SIG{signal}")
            .parse::<nix::sys::signal::Signal>()
            .expect("a signal");
        nix::sys::signal::kill(nix::unistd::Pid::from_raw(child.id().cast_signed()), signal).expect("sent");
        child.wait().expect("it exits");
        all_gone(dir.path());

        // The resumed hunt confirms the finding if the bug shows again.
        fs::write(dir.path().join("starts"), "\n").expect("written");
        let text = exits(dir.path(), &format!("{line} --no-reduce"), 1);
        assert_eq!(text.matches("repeating it alone").count(), 1, "{text}");
        assert_eq!(
            fs::read_to_string(dir.path().join("starts")).expect("kept"),
            "\n\n",
            "{text}"
        );
    }
}

#[test]
fn end_of_the_budget_hides_no_stall() {
    let dir = folder();
    let system = after_script(
        dir.path(),
        "echo >> starts; [ $(wc -l < starts) = 1 ] || sleep 1000",
    );
    let text = exits(
        dir.path(),
        &format!("hunt --system {system} {GENTLY} --budget 8s --recovery 1s..20s --no-reduce"),
        1,
    );
    assert!(text.contains("no-recovery"), "{text}");
    all_gone(dir.path());
}

#[test]
fn end_of_the_budget_hides_no_stall_of_an_exercise() {
    let dir = folder();
    let system = after_script(
        dir.path(),
        "echo >> starts; [ $(wc -l < starts) = 1 ] || sleep 1000",
    );
    let exercise =
        "[exercise]\nrequests = ['GET /{key}/{number}']\ndump.requests.value = 'GET /{key}'\nsequences = 3\n";
    fs::write(&system, fs::read_to_string(&system).expect("written") + exercise).expect("writable");
    let flags = "--workload exercise --budget 8s --recovery 1s..20s --no-reduce";
    let text = exits(dir.path(), &format!("hunt --system {system} {GENTLY} {flags}"), 1);
    assert!(text.contains("no-recovery"), "{text}");
}

#[test]
fn final_reads_end_soon_after_a_violation() {
    let dir = folder();
    // Each request takes 10 ms, so the final reads of all keys would take half a minute.
    let system = crate::pacing::fragile_with(dir.path(), "[variant.drop.params]\nmode = 'drop'");
    let flags = "--nemesis none --keys 3000 --key-distribution zipf --rate 60";
    exits(dir.path(), &format!("run {system}:drop {flags}"), 1);
    let history = fs::read_to_string(dir.path().join("store/latest/history.jsonl")).expect("a history");
    assert!(history.contains(r#""unread":"#) && !history.contains(r#""unread":0"#));
}

#[test]
fn full_results_disk_is_named() {
    let dir = folder();
    let script =
        "mount -t tmpfs -o size=512k small $1 && exec $0 hunt --system tests/data/fragile.toml --out $1/hunt";
    let mut command = std::process::Command::new("unshare");
    command.args([
        "--map-root-user",
        "--mount",
        "sh",
        "-c",
        script,
        env!("CARGO_BIN_EXE_workloads"),
    ]);
    let (code, out, errors) = said(&command.arg(dir.path()).output().expect("starts"));
    assert!(code == Some(255) && errors.contains("is full"), "{out}{errors}");
}

#[test]
fn a_store_that_does_not_start_is_no_pass() {
    let dir = folder();
    let system = after_script(dir.path(), "echo no licence; exit 3");
    let text = exits(dir.path(), &format!("hunt --system {system}"), 255);
    assert!(
        text.contains("without a verdict") && text.contains("workloads doctor"),
        "{text}"
    );
    exits(
        dir.path(),
        &format!("hunt --system {system} --workload bank"),
        254,
    );
}

#[test]
fn a_failed_assertion_is_a_finding_even_if_a_restart_erases_it() {
    let assertion = |message: &str, condition: bool| {
        json!({"antithesis_assert": {
            "assert_type": "always", "hit": true, "must_hit": true, "condition": condition, "message": message,
            "location": {"file": "log.go", "begin_line": 7}, "details": {"index": 3},
        }})
    };
    // Like the Go and Rust SDKs, each start truncates the file. Only the second start fails.
    let script = format!(
        "echo >> starts; echo '{}\n{}' > $ANTITHESIS_SDK_LOCAL_OUTPUT\n\
         [ $(wc -l < starts) != 2 ] || echo '{}' >> $ANTITHESIS_SDK_LOCAL_OUTPUT",
        assertion("it starts", true),
        json!({"antithesis_assert": {"assert_type": "sometimes", "hit": false, "must_hit": true, "message": "it compacts"}}),
        assertion("the log is whole", false),
    );
    let dir = folder();
    let (system, out) = (after_script(dir.path(), &script), dir.path().join("hunt"));
    let text = exits(
        dir.path(),
        &format!(
            "hunt --system {system} {GENTLY} --no-reduce --out {}",
            out.display()
        ),
        1,
    );
    let result = summary(&out);
    assert_eq!(result["finding"]["anomaly"], "assertion", "{text}");
    assert_eq!(result["unreached_assertions"], json!(["it compacts"]), "{text}");

    let flags = "--workload register --nodes 1 --concurrency 4 --rate 60 --nemesis kill-one --time-limit 6s --keep-going";
    let text = exits(dir.path(), &format!("run --system {system} {flags}"), 1);
    assert!(
        text.contains("n1 failed the assertion \"the log is whole\" at log.go:7"),
        "{text}"
    );
    schema::history(&dir.path().join("store/latest/history.jsonl")).expect("as its schema says");
}

#[test]
fn a_store_that_restarts_more_slowly_than_planned_gets_all_its_faults() {
    let dir = folder();
    // The node's first two restarts are slow, but only in the third run, so that the hunt has measured quick ones.
    let script =
        "echo >> starts; case $(wc -l < starts) in 2|3) grep -q plans/3- ../test.toml && sleep 5;; esac";
    let system = after_script(dir.path(), script);
    let out = dir.path().join("hunt");
    let line = format!(
        "hunt --system {system} {GENTLY} --nemesis kill-all --runs 3 --out {}",
        out.display()
    );
    let text = exits(dir.path(), &line, 2);
    assert!(text.contains("the checklist is not complete"), "{text}");
    let result = summary(&out);
    let journal = fs::read_to_string(out.join("trials.jsonl")).expect("a journal");
    let last: Value = serde_json::from_str(journal.lines().last().expect("a run")).expect("JSON");
    let steps = last["experiment"]["faults"]["planned"]
        .as_array()
        .expect("steps")
        .len();
    assert_eq!(last["observation"]["faults"]["kill"], steps, "{text}");
    let planned_ms = last["experiment"]["length"]
        .as_str()
        .and_then(|length| length.parse::<nemesis::Span>().ok());
    let planned_ms = planned_ms.expect("a length").0.as_millis() as u64;
    assert!(
        last["observation"]["load_ms"].as_u64() > Some(planned_ms + 2000),
        "{text}"
    );
    assert_eq!(result["tally"]["valid"], 3, "{text}");
}

#[test]
fn a_check_between_faults_finds_a_loss_that_a_later_fault_hides() {
    // The first restart hides the data, and the second brings it back.
    let script = "echo >> starts; mkdir -p aside; case $(wc -l < starts) in 2) mv $1/k* aside;; 3) mv -n aside/* $1;; esac";
    let dir = folder();
    let system = after_script(dir.path(), script);
    let kill = |at| json!({"at": at, "lasting": "100ms", "recovery": "0s", "fault": {"fault": "kill", "target": "all"}});
    let (plan, path) = (
        json!({"seed": 1, "length": "6s", "steps": [kill("1s"), kill("4s")]}),
        dir.path().join("plan.json"),
    );
    fs::write(&path, plan.to_string()).expect("written");
    let line = format!(
        "run --system {system} --workload register --weights set:1 --concurrency 4 --rate 60 --keys 2 --ops-per-key 5 --plan {}",
        path.display()
    );
    exits(dir.path(), &line, 0);
    exits(dir.path(), &format!("{line} --check-gap 1s"), 1);
    let settings = fs::read_to_string(dir.path().join("store/latest/test.toml")).expect("settings");
    assert!(settings.contains("--check-gap 1s"), "{settings}");
}
