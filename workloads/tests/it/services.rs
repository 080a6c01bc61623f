//! Workloads of a user's own, brokers, logs and native operations; and faults of dependencies, clients and versions.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use serde_json::Value;

use crate::program::{folder, said, workloads};
use crate::schema::Validator;

const SERVICES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/mocks/services/system.toml");
const LIGHT: &str = "--rate 150 --concurrency 4 --keys 2 --timeout 5s --seed 1";

/// Runs a command line that must end with `code`. Returns everything that it printed.
pub(crate) fn expect(dir: &Path, line: &str, code: i32) -> String {
    let (exit, out, errors) = said(&workloads(dir).args(line.split(' ')).output().expect("starts"));
    assert_eq!(exit, Some(code), "{line}: {out}{errors}");
    out + &errors
}

pub(crate) fn read(dir: &Path, name: &str) -> String {
    fs::read_to_string(dir.join("store/latest").join(name)).expect("a file of the run")
}

/// The results of the last run, after its files were compared with their schemas.
pub(crate) fn results(dir: &Path) -> Value {
    let lines = Validator::closed("history-line");
    for line in read(dir, "history.jsonl").lines() {
        assert_eq!(
            lines.check(&serde_json::from_str(line).expect("JSON"), line),
            Ok(())
        );
    }
    let [_, results] = ["plan", "results"].map(|name| {
        let json = serde_json::from_str(&read(dir, &format!("{name}.json"))).expect("JSON");
        assert_eq!(Validator::closed(name).check(&json, name), Ok(()));
        json
    });
    results
}

#[test]
fn the_booking_template_oversells_only_with_its_race_and_is_checked_again_only_on_request() {
    let dir = folder();
    let (dir, files) = (dir.path(), dir.path().join("booking"));
    expect(dir, &format!("init model {}", files.display()), 0);
    let system = format!("--system {}/system.toml", files.display());
    assert!(expect(dir, &format!("doctor {system}"), 0).contains("--workload seats"));

    let out = expect(
        dir,
        &format!("run {system} {LIGHT} --nemesis kill-db,partition-db --time-limit 8s"),
        0,
    );
    assert!(out.contains("the workload's rules hold, under faults)"), "{out}");
    results(dir);
    let out = expect(
        dir,
        &format!("run {system} {LIGHT} --nemesis kill-n1 --time-limit 5s"),
        0,
    );
    assert!(out.contains("never faulted: db"), "{out}");

    let race = format!("run {system}:race --nemesis none --time-limit 3s --concurrency 8 --seed 1");
    let out = expect(dir, &race, 1);
    assert!(
        out.contains("seats were taken, so book show-") && out.contains("needs no fault"),
        "{out}"
    );
    let sentence = results(dir)["analysis"]["counterexample"]["sentence"].clone();
    assert!(
        sentence.as_str().is_some_and(|it| it.contains("the show's")),
        "{sentence}"
    );

    fs::remove_dir_all(files).expect("removed");
    assert!(expect(dir, "analyze", 254).contains("--run-program"));
    expect(dir, "analyze --run-program", 1);
    assert_eq!(results(dir)["analysis"]["counterexample"]["sentence"], sentence);
}

#[test]
fn a_lost_reply_charges_twice_unless_the_service_recognises_the_retry() {
    let dir = folder();
    let flags = format!("{LIGHT} --nemesis lost-reply --time-limit 4s");
    expect(dir.path(), &format!("run --system {SERVICES} {flags}"), 0);
    let out = expect(dir.path(), &format!("run --system {SERVICES}:pay {flags}"), 1);
    assert!(
        out.contains("was charged") && out.contains("replies are lost"),
        "{out}"
    );
    results(dir.path());
}

#[test]
fn a_workload_that_crashes_or_does_not_exist_gives_no_verdict() {
    let dir = folder();
    let out = expect(
        dir.path(),
        &format!("run --system {SERVICES}:crash --nemesis none --concurrency 4"),
        255,
    );
    assert!(
        out.contains("out of ideas") && out.contains("no verdict"),
        "{out}"
    );
    let out = expect(
        dir.path(),
        &format!("run --system {SERVICES} --workload payment"),
        254,
    );
    assert!(
        out.contains("unknown workload `payment`") && out.contains(", payments"),
        "{out}"
    );
}

#[test]
fn each_native_workload_passes_a_correct_service_and_catches_its_flaw() {
    let dir = folder();
    expect(dir.path(), &format!("doctor --system {SERVICES} --timeout 5s"), 0);
    for (workload, flaw, headline) in [
        ("set", "set-add", ""),
        ("counter", "counter-add", ""),
        ("queue", "enqueue", ""),
        ("lock", "acquire", ""),
        ("unique-ids", "generate", "Duplicate id"),
        ("log", "send", "Lost message"),
        ("broker", "publish", "Lost message"),
        (
            "broker --consistency exactly-once",
            "ack",
            "Redelivery after an acknowledgement",
        ),
    ] {
        let flags = format!("{LIGHT} --nemesis none --time-limit 2s --workload {workload}");
        expect(dir.path(), &format!("run --system {SERVICES} {flags}"), 0);
        let out = expect(dir.path(), &format!("run --system {SERVICES}:{flaw} {flags}"), 1);
        assert!(out.contains(headline), "{out}");
        results(dir.path());
    }
}

#[test]
fn a_queue_is_delivered_at_least_once_whatever_happens_to_its_connections() {
    let dir = folder();
    let faults = "--nemesis lost-reply,hang-up,connection-reset --time-limit 12s";
    expect(
        dir.path(),
        &format!("run --system {SERVICES} {LIGHT} --workload broker {faults}"),
        0,
    );
    assert!(results(dir.path())["coverage"]["indeterminate"].as_u64() > Some(0));
}

#[test]
fn a_message_that_appears_in_a_drained_queue_is_not_lost() {
    let dir = folder();
    let flags = format!("{LIGHT} --workload broker --nemesis none --time-limit 2s");
    expect(dir.path(), &format!("run --system {SERVICES}:late {flags}"), 0);
    assert!(read(dir.path(), "history.jsonl").contains("the queue still holds messages"));
}

/// Writes kvnode's system file as `edit` changes it, and returns the flags of a small run on it.
fn on_kvnode(dir: &Path, edit: impl Fn(&str) -> String) -> String {
    let file = dir.join("edited.toml");
    fs::write(&file, edit(include_str!("../../../systems/kvnode.toml"))).expect("written");
    format!(
        "run --system {} --nodes 3 --workload register {LIGHT}",
        file.display()
    )
}

#[test]
fn nodes_are_upgraded_and_downgraded_one_at_a_time() {
    let dir = folder();
    let dir = dir.path();
    // This first run makes sure that kvnode is built, because the scripts below start it.
    expect(
        dir,
        &format!("run --nodes 1 --workload register {LIGHT} --nemesis none --time-limit 2s"),
        0,
    );
    let kvnode = Path::new(env!("CARGO_BIN_EXE_workloads")).with_file_name("kvnode");
    for version in ["old", "new"] {
        let script = format!(
            "#!/bin/sh\necho started {version} >&2\nexec {} \"$@\"\n",
            kvnode.display()
        );
        fs::write(dir.join(version), script).expect("written");
        fs::set_permissions(dir.join(version), fs::Permissions::from_mode(0o755)).expect("executable");
    }
    let versions = "program = '{here}/old'\nupgrades = ['{here}/new']";
    let run = on_kvnode(dir, |file| file.replace("cargo = \"kvnode\"", versions));
    expect(
        dir,
        &format!("{run} --nemesis upgrade,downgrade --fault-duration 300ms --recovery 500ms"),
        0,
    );
    results(dir);
    for node in ["n1", "n2", "n3"] {
        let log = read(dir, &format!("{node}/node.log"));
        let starts: Vec<&str> = log
            .lines()
            .filter_map(|line| line.strip_prefix("started "))
            .collect();
        assert!(starts.starts_with(&["old", "new", "old"]), "{node}: {starts:?}");
    }
}

#[test]
fn members_change_through_the_driver_and_the_shell() {
    let dir = folder();
    let tables = r#"
        [membership.members]
        shell = """python3 -c "from http.client import *; c = HTTPConnection('{address}:{port}'); \
            c.request('GET', '/cluster/members'); print(c.getresponse().read())" """
        [membership.add.request]
        method = "POST"
        path = "/cluster/members"
        json = { id = "{member}", http = "{member_address}:8000", raft = "{member_address}:9000" }
        rules = [{ outcome = "ok", status = "2xx" }]
        [membership.remove.request]
        method = "DELETE"
        path = "/cluster/members/{member}"
        rules = [{ outcome = "ok", status = "2xx" }]
    "#;
    let run = on_kvnode(dir.path(), |file| {
        let (start, end) = (file.find("[requests.members]"), file.find("[requests.transfer]"));
        [
            &file[..start.expect("a table")],
            tables,
            &file[end.expect("a table")..],
        ]
        .concat()
    });
    expect(
        dir.path(),
        &format!("{run} --nemesis membership --time-limit 15s"),
        0,
    );
    assert!(results(dir.path())["conduct"]["member_changes"].as_u64() > Some(0));
}

#[test]
fn crash_checks_each_state_with_a_workload_of_the_users_own() {
    let (dir, seats) = (folder(), SERVICES.replace("system.toml", "seats.toml"));
    let crash = |variant: &str| {
        format!("crash --system {seats}{variant} --skip-creation --writes 4 --budget 10m --enough 60")
    };
    expect(dir.path(), &crash(""), 0);
    let out = expect(dir.path(), &crash(":normal"), 1);
    assert!(
        out.contains("has lost the last") && out.contains("the show's guests were"),
        "{out}"
    );
    let finding = dir.path().join("store/latest/findings/1");
    expect(dir.path(), &format!("crash --replay {}", finding.display()), 1);
    let analyze = format!("analyze {}/trial", finding.display());
    assert!(expect(dir.path(), &analyze, 254).contains("--run-program"));
    expect(dir.path(), &format!("{analyze} --run-program"), 1);
}
