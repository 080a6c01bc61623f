//! Runs on real stores through `ordeal-drivers`: SQL transactions and gRPC.

use std::path::Path;

use serde_json::Value as Json;

use crate::program::{folder, said, workloads};

/// A load that ends after a number of operations, however slow the machine is.
const ENOUGH: &str = "--ops 400 --time-limit 3m --timeout 20s";

/// Runs one node without faults, expects the exit code, and returns what was printed.
fn run(dir: &Path, system: &str, more: &str, code: i32) -> String {
    let arguments = format!("--nodes 1 --nemesis none --concurrency 8 --rate 200 --seed 5 {more}");
    let mut command = workloads(dir);
    let output = command
        .args(["run", "--system", system])
        .args(arguments.split(' '))
        .output();
    let (exit, out, errors) = said(&output.expect("it starts"));
    assert_eq!(exit, Some(code), "{system} {arguments}: {out}{errors}");
    out + &errors
}

/// The values of the latest run's successful operations named `f`.
fn succeeded(dir: &Path, f: &str) -> Vec<Json> {
    let history = std::fs::read_to_string(dir.join("store/latest/history.jsonl")).expect("a history");
    let events = history
        .lines()
        .map(|line| serde_json::from_str::<Json>(line).expect("JSON"));
    let events = events.filter(|event| event["type"] == "ok" && event["f"] == f);
    events.map(|event| event["value"].clone()).collect()
}

#[test]
#[ignore = "needs mariadb"]
fn mariadb_loses_updates_at_repeatable_read_unless_snapshot_isolation_is_on() {
    let dir = folder();
    run(
        dir.path(),
        "mariadb:repeatable-read",
        "--workload bank --time-limit 3s",
        1,
    );
    run(
        dir.path(),
        "mariadb:snapshot-isolation",
        "--workload bank --time-limit 2s",
        0,
    );
    assert!(succeeded(dir.path(), "transfer").len() >= 5);
}

#[test]
#[ignore = "needs mariadb"]
fn the_doctor_runs_the_transactions_that_a_program_lists() {
    let dir = folder();
    let file = dir.path().join("mariadb.toml");
    // Without `setup` there are no tables.
    let text = include_str!("../../../systems/mariadb.toml").replace(", \"setup\"", "");
    std::fs::write(&file, text).expect("written");
    for (system, code, expected) in [
        (Path::new("mariadb"), 0, "✓ bank: read"),
        (&file, 1, "! list-append: txn"),
    ] {
        let output = workloads(dir.path())
            .args(["doctor", "--system"])
            .arg(system)
            .output();
        let (exit, out, errors) = said(&output.expect("it starts"));
        assert!(
            exit == Some(code) && out.contains(expected),
            "{exit:?}: {out}{errors}"
        );
    }
}

#[test]
#[ignore = "needs postgres"]
fn one_flag_selects_the_isolation_level_and_the_model() {
    let dir = folder();
    let system = "postgres:sessions:no-probes";
    run(
        dir.path(),
        system,
        "--keys 4 --workload rw-register --time-limit 2s",
        0,
    );
    assert!(succeeded(dir.path(), "txn").len() >= 20);
    // PostgreSQL's REPEATABLE READ allows write skew, and Adya's does not.
    let printed = run(
        dir.path(),
        system,
        "--keys 4 --consistency repeatable-read --time-limit 4s",
        1,
    );
    assert!(
        printed.contains("G2-item") && printed.contains("list-append"),
        "{printed}"
    );
}

#[test]
fn kvnode_serves_transactions_and_watches_over_grpc() {
    let dir = folder();
    run(
        dir.path(),
        "kvnode:grpc",
        &format!("--workload watch {ENOUGH}"),
        0,
    );
    let has_changes = |value: &Json| value.as_array().is_some_and(|changes| changes.len() > 1);
    assert!(succeeded(dir.path(), "watch").iter().any(has_changes));
    run(
        dir.path(),
        "kvnode:grpc",
        &format!("--workload list-append {ENOUGH}"),
        0,
    );
    assert!(!succeeded(dir.path(), "txn").is_empty());
}

#[test]
fn kvnode_serves_grpc_over_tls_to_a_client_with_a_certificate() {
    let dir = folder();
    let write = |name: &str, text: &str| std::fs::write(dir.path().join(name), text).expect("written");
    let own = rcgen::generate_simple_self_signed(["ordeal.example".to_owned()]).expect("a certificate");
    write("own.pem", &own.cert.pem());
    write("own.key", &own.signing_key.serialize_pem());
    let tls = r#""--insecure", "--tls-cert", "{here}/own.pem", "--tls-key", "{here}/own.key", "--client-ca", "{here}/own.pem","#;
    let text = include_str!("../../../systems/kvnode-grpc.toml")
        .replace(
            "driver = \"grpc\"",
            "driver = 'grpcs'\nlogin = { certificate = 'own.pem', key = 'own.key' }",
        )
        .replace("\"--insecure\",", tls);
    write(
        "tls.toml",
        &(text + "[tls]\nca = 'own.pem'\nserver_name = 'ordeal.example'"),
    );
    let file = dir.path().join("tls.toml");
    run(
        dir.path(),
        file.to_str().expect("UTF-8"),
        &format!("--workload register {ENOUGH}"),
        0,
    );
    assert!(!succeeded(dir.path(), "set").is_empty());
}

#[test]
#[ignore = "needs etcd"]
fn etcd_serves_writes_and_watches_over_grpc() {
    let dir = folder();
    run(dir.path(), "etcd:grpc", &format!("--workload watch {ENOUGH}"), 0);
    let has_changes = |value: &Json| value.as_array().is_some_and(|changes| changes.len() > 1);
    assert!(succeeded(dir.path(), "watch").iter().any(has_changes));
    assert!(!succeeded(dir.path(), "cas").is_empty());
}

#[test]
#[ignore = "needs etcd"]
fn a_grpc_request_that_does_not_fit_the_schema_stops_the_run_before_the_load() {
    let dir = folder();
    let file = dir.path().join("etcd.toml");
    std::fs::write(
        dir.path().join("etcd.proto"),
        include_str!("../../../systems/etcd.proto"),
    )
    .expect("written");
    for (from, to, expected) in [
        (
            "KV/Put",
            "KV/Set",
            "[operation.set]: unknown gRPC method `etcdserverpb.KV/Set`; choose from Range, Put",
        ),
        (
            "range_end",
            "end",
            "[operation.watch]: etcdserverpb.Watch/Watch: unknown gRPC field",
        ),
        ("grpc.proto", "#", "the server has no gRPC reflection"),
    ] {
        let text = include_str!("../../../systems/etcd-grpc.toml").replace(from, to);
        std::fs::write(&file, text).expect("written");
        let printed = run(dir.path(), file.to_str().expect("UTF-8"), "--time-limit 60s", 255);
        assert!(
            printed.lines().last().is_some_and(|line| line.contains(expected)),
            "{printed}"
        );
        assert!(!dir.path().join("store/latest/history.jsonl").exists());
    }
}
