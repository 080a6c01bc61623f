//! The command line: verdicts, exit codes and messages.

use std::process::{Command, Output};

const STALE: &str = r#"{:process 0, :type :invoke, :f :txn, :value [[:append :x 1]]}
{:process 0, :type :ok, :f :txn, :value [[:append :x 1]]}
{:process 1, :type :invoke, :f :txn, :value [[:r :x nil]]}
{:process 1, :type :ok, :f :txn, :value [[:r :x []]]}
"#;

fn checker(history: &str, flags: &[&str]) -> (Output, String) {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("history.edn");
    std::fs::write(&file, history).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_checker"));
    let output = command.arg("check").args(flags).arg(&file).output().unwrap();
    (output, file.display().to_string())
}

#[test]
fn a_stale_read_is_illegal_where_strictness_was_promised() {
    let (output, file) = checker(STALE, &[]);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert_eq!(
        String::from_utf8_lossy(&output.stdout),
        format!("illegal\t{file}\n")
    );
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(stderr.contains("G-single-realtime: stale read"), "{stderr}");
    assert!(
        stderr.contains("therefore not strong-snapshot-isolation"),
        "{stderr}"
    );
    assert!(stderr.contains("T1 = [r x []]"), "{stderr}");
    let (output, file) = checker(STALE, &["--consistency-models", "serializable"]);
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    assert_eq!(
        String::from_utf8_lossy(&output.stdout),
        format!("legal\t{file}\n")
    );
    assert!(String::from_utf8_lossy(&output.stderr).contains("G-single-realtime (1, allowed)"));
}

#[test]
fn everything_is_reported_as_json() {
    let (output, _) = checker(STALE, &["--json", "--quiet"]);
    let parsed: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(parsed["valid"], false);
    assert_eq!(parsed["model"], "list-append");
    assert_eq!(parsed["anomaly_types"], serde_json::json!(["G-single-realtime"]));
    assert_eq!(parsed["anomalies"][0]["cases"][0]["cycle"][0]["relation"], "rw");
    assert!(output.stderr.is_empty(), "{output:?}");
}

#[test]
fn results_go_to_a_file_and_are_proven_from_there() {
    let folder = tempfile::tempdir().unwrap();
    let place = |name: &str| folder.path().join(name).display().to_string();
    let legal = STALE.replace("[[:r :x []]]", "[[:r :x [1]]]");
    for (history, code, word, shown) in [(STALE, 1, "illegal", "invalid"), (&*legal, 0, "legal", "valid")] {
        let results = place("results.json");
        let (output, file) = checker(history, &["--output", &results]);
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        assert_eq!(
            String::from_utf8_lossy(&output.stdout),
            format!("{word}\t{file}\n")
        );
        let parsed: serde_json::Value =
            serde_json::from_str(&std::fs::read_to_string(&results).unwrap()).unwrap();
        assert_eq!(parsed["valid"], code == 0);
        let again = place("again.edn");
        std::fs::write(&again, history).unwrap();
        let proof = Command::new(env!("CARGO_BIN_EXE_checker"))
            .args(["verify-proof", &results, &again])
            .output()
            .unwrap();
        assert_eq!(proof.status.code(), Some(0), "{proof:?}");
        let stdout = String::from_utf8_lossy(&proof.stdout);
        assert!(
            stdout.starts_with(&format!("holds\t{results}\t{shown}: ")),
            "{stdout}"
        );
    }
}

#[test]
fn results_are_held_to_the_models_that_they_name() {
    let folder = tempfile::tempdir().unwrap();
    let place = |name: &str| folder.path().join(name).display().to_string();
    let (results, again) = (place("results.json"), place("again.edn"));
    std::fs::write(&again, STALE).unwrap();
    let (output, _) = checker(STALE, &["-c", "serializable", "-o", &results]);
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    for (insisting, code, says) in [
        (&[][..], 0, "so strong-session-serializable"),
        (&["-c", "serializable"], 0, "so strong-session-serializable"),
        (&["-c", "strict-serializable"], 1, "was requested"),
    ] {
        let proof = Command::new(env!("CARGO_BIN_EXE_checker"))
            .args(["verify-proof", &results, &again])
            .args(insisting)
            .output()
            .unwrap();
        assert_eq!(proof.status.code(), Some(code), "{proof:?}");
        assert!(String::from_utf8_lossy(&proof.stdout).contains(says), "{proof:?}");
    }
}

#[test]
fn a_full_disk_is_one_line_and_no_verdict() {
    let (output, _) = checker(STALE, &["--quiet", "-o", "/dev/full"]);
    assert_eq!(output.status.code(), Some(255), "{output:?}");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(stderr.lines().count(), 1, "{stderr}");
    assert!(stderr.starts_with("checker: /dev/full: "), "{stderr}");
}

#[test]
fn too_little_memory_is_unknown_and_says_how_to_go_on() {
    let (output, _) = checker(STALE, &["--memory-limit", "10"]);
    assert_eq!(output.status.code(), Some(2), "{output:?}");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(stderr.contains("--memory-limit"), "{stderr}");
}

#[test]
fn bad_arguments_and_bad_input_exit_alike() {
    let (output, _) = checker(STALE, &["-c", "serialisable"]);
    assert_eq!(output.status.code(), Some(254), "{output:?}");
    let (output, file) = checker(STALE, &["--model", "rw-register"]);
    assert_eq!(output.status.code(), Some(254), "{output:?}");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(
        stderr.contains(&format!("{file}:1: unknown function")),
        "{stderr}"
    );
    assert!(output.stdout.is_empty(), "{output:?}");
}

/// Checks a history, and verifies the results unless they are unknown. Returns the exit code and standard error.
fn proven(history: &str, flags: &[&str]) -> (i32, String) {
    let folder = tempfile::tempdir().unwrap();
    let place = |name: &str| folder.path().join(name).display().to_string();
    let (results, again) = (place("results.json"), place("again"));
    let (output, _) = checker(history, &[flags, &["-o", &results]].concat());
    let code = output.status.code().unwrap();
    if code < 2 {
        std::fs::write(&again, history).unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_checker"));
        let proof = command.args(["verify-proof", &results, &again]).output().unwrap();
        assert_eq!(proof.status.code(), Some(0), "{flags:?}: {proof:?}");
    }
    (code, String::from_utf8_lossy(&output.stderr).into_owned())
}

#[test]
fn named_anomalies_replace_the_default_model_and_add_to_a_given_one() {
    for (flags, code) in [
        (&["--anomalies", "G1"][..], 0),
        (&["--anomalies", "G0,G2,lost-update"], 0),
        (&["-c", "", "-a", "G-single-item"], 0),
        (&["-a", "G1,G-single-realtime"], 1),
        (&["-a", "G2-realtime", "-c", "serializable"], 1),
        (&["-a", "G1", "-c", "strict-serializable"], 1),
        (&["-a", "G7"], 254),
        (&["-a", "G1", "--model", "bank"], 254),
    ] {
        let (found, printed) = proven(STALE, flags);
        assert_eq!(found, code, "{flags:?}: {printed}");
    }
}

#[test]
fn a_history_in_which_nothing_succeeded_is_unknown() {
    for (model, f, value) in [
        ("list-append", "txn", "[[:append :x 1]]"),
        ("rw-register", "txn", "[[:w :x 1]]"),
        ("long-fork", "txn", "[[:w 1 1]]"),
        ("bank", "read", "nil"),
    ] {
        let event = |kind| format!("{{:process 0, :type :{kind}, :f :{f}, :value {value}}}\n");
        for outcome in ["info", "fail"] {
            let (code, printed) = proven(&(event("invoke") + &event(outcome)), &["--model", model]);
            assert_eq!(code, 2, "{model}: {printed}");
            assert!(printed.contains("no operation succeeded"), "{printed}");
        }
    }
}

#[test]
fn balances_may_be_decimal_or_floating_point() {
    for (before, amount, after, code) in [
        (["30.0", "70.0"], "9", ["39.0", "61.0"], 0),
        (["0.1", "0.7"], "0.2", ["0.3", "0.5"], 0),
        (
            ["0.1", "0.7"],
            "0.2",
            ["0.30000000000000004", "0.49999999999999994"],
            0,
        ),
        (
            ["0.10000000149011612", "0.699999988079071"],
            "0.2",
            ["0.30000001192092896", "0.5"],
            0,
        ),
        (["100000000.1", "0.7"], "0.1", ["100000000.19999999", "0.6"], 0),
        (
            [r#""10.50""#, r#""4.50""#],
            r#""0.25""#,
            [r#""10.75""#, r#""4.25""#],
            0,
        ),
        // A cent, or a satoshi, is lost; a transfer is lost; an account is overdrawn.
        (["0.1", "0.7"], "0.2", ["0.30000000000000004", "0.49"], 1),
        (["1.0", "1.0"], "0.5", ["1.5", "0.49999999"], 1),
        (["10.5", "4.5"], "0.25", ["10.5", "4.5"], 1),
        (["10.5", "0.5"], "0.51", ["11.01", "-0.01"], 1),
    ] {
        let read = |[one, two]: [&str; 2]| ("read", format!(r#"{{"0":{one},"1":{two}}}"#));
        let transfer = ("transfer", format!(r#"{{"from":1,"to":0,"amount":{amount}}}"#));
        let mut history = String::new();
        for (f, value) in [read(before), transfer, read(after)] {
            for kind in ["invoke", "ok"] {
                history +=
                    &format!("{{\"process\":0,\"type\":\"{kind}\",\"f\":\"{f}\",\"value\":{value}}}\n");
            }
        }
        let (found, printed) = proven(&history, &[]);
        assert_eq!(found, code, "{before:?} to {after:?}: {printed}");
    }
}
