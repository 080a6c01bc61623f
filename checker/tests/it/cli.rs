//! The command's output and exit codes.

use std::path::PathBuf;
use std::process::{Command, Output};

fn checker(arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_checker"))
        .args(arguments)
        .output()
        .expect("the command runs")
}

fn own(name: &str) -> String {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
        .join("tests/corpus")
        .join(name)
        .display()
        .to_string()
}

fn text(bytes: &[u8]) -> &str {
    std::str::from_utf8(bytes).expect("text")
}

#[test]
fn one_line_a_file_and_the_worst_exit_code() {
    let (legal, illegal) = (own("touching-intervals.jsonl"), own("stale-read.jsonl"));
    let output = checker(&["check", &legal, &illegal]);
    assert_eq!(
        text(&output.stdout),
        format!("legal\t{legal}\nillegal\t{illegal}\n")
    );
    assert_eq!(output.status.code(), Some(1));
    assert_eq!(checker(&["check", &legal]).status.code(), Some(0));
}

#[test]
fn a_violation_is_explained_in_a_sentence() {
    let illegal = own("stale-read.jsonl");
    let output = checker(&["check", &illegal]);
    let expected = format!(
        "{illegal}: process 3 read k=4 via n2 from 12.310 s to 12.350 s, but process 1 wrote k=5 via n1 \
         from 12.150 s to 12.200 s, before the former began, and nothing wrote 4 after it (4 had been written by \
         process 0 from 12.000 s to 12.010 s); 5 was not lost, since process 3 read k=5 via n1 from 12.360 \
         s to 12.380 s: the response was stale\n"
    );
    assert_eq!(text(&output.stderr), expected);
}

#[test]
fn control_characters_from_a_history_are_escaped() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("history.jsonl");
    let history = std::fs::read_to_string(own("stale-read.jsonl")).expect("a history");
    std::fs::write(&file, history.replace("\"n2\"", r#""n\u001b[2J\u009b""#)).expect("written");
    for command in ["check", "explain"] {
        let output = checker(&[command, &file.display().to_string()]);
        let printed = [text(&output.stdout), text(&output.stderr)].concat();
        assert!(printed.contains(r"via n\u{1b}[2J\u{9b} from"), "{printed:?}");
        assert!(!printed.contains(['\u{1b}', '\u{9b}']), "{printed:?}");
    }
}

#[test]
fn what_cannot_be_checked_exits_254() {
    for arguments in [
        &["check"][..],
        &["check", "--no-such-flag", "x"],
        &["check", "--model", "frob", "x"],
        &["check", "--cas-fail", "perhaps", "x"],
        &["check", "--time-limit", "soon", "x"],
        &["check", "/no/such/file"],
        &["frobnicate"],
    ] {
        let output = checker(arguments);
        assert_eq!(output.status.code(), Some(254), "{arguments:?}");
        assert!(!output.stderr.is_empty(), "{arguments:?} says nothing");
        assert!(output.stdout.is_empty(), "{arguments:?} prints a verdict");
    }
    assert_eq!(checker(&["--help"]).status.code(), Some(0));
    assert_eq!(checker(&["--version"]).status.code(), Some(0));
}

#[test]
fn options_decide_what_a_history_leaves_unspecified() {
    let folder = tempfile::tempdir().expect("a folder for a history");
    let path = folder.path().join("h.edn");
    std::fs::write(&path, FAILED_CAS).expect("the history can be written");
    let path = path.display().to_string();
    assert_eq!(
        checker(&["check", &path]).status.code(),
        Some(2),
        "in EDN a failed cas says nothing"
    );
    assert_eq!(
        checker(&["check", "--cas-fail", "mismatch", "--init", "0", &path])
            .status
            .code(),
        Some(1)
    );
    assert_eq!(
        checker(&["check", "--cas-fail", "mismatch", "--init", "5", &path])
            .status
            .code(),
        Some(0)
    );
}

/// Writes a history to a temporary directory. The file exists as long as the directory is kept.
fn written(name: &str, history: &str) -> (tempfile::TempDir, String) {
    let folder = tempfile::tempdir().expect("a folder for a history");
    let path = folder.path().join(name);
    std::fs::write(&path, history).expect("the history can be written");
    (folder, path.display().to_string())
}

const FAILED_CAS: &str = "{:process 0 :type :invoke :f :cas :value [0 1]}
    {:process 0 :type :fail :f :cas :value [0 1]}
    {:process 0 :type :invoke :f :write :value 2}
    {:process 0 :type :ok :f :write :value 2}
    {:process 0 :type :invoke :f :cas :value [0 1]}
    {:process 0 :type :fail :f :cas :value [0 1]}
";
const STALE_TRANSACTION: &str = "{:process 0 :type :invoke :f :txn :value [[:append :x 1]]}\n\
    {:process 0 :type :ok :f :txn :value [[:append :x 1]]}\n\
    {:process 1 :type :invoke :f :txn :value [[:r :x nil]]}\n\
    {:process 1 :type :ok :f :txn :value [[:r :x []]]}\n";

/// Every command that shows a verdict accepts every option that affects it.
#[test]
fn commands_that_check_take_the_same_options() {
    let (_folder, cas) = written("cas.edn", FAILED_CAS);
    let (_other, stale) = written("stale.edn", STALE_TRANSACTION);
    for (arguments, code) in [
        (&["--cas-fail", "mismatch", "--init", "0", &cas][..], 1),
        (&["--cas-fail", "mismatch", "--init", "5", &cas], 0),
        (&["-c", "strict-serializable", &stale], 1),
        (&["-c", "serializable", &stale], 0),
        (&["--memory-limit", "10", &stale], 2),
        (&["--time-limit", "0", &stale], 2),
    ] {
        let run = |command: &str| checker(&[&[command], arguments].concat());
        for command in ["check", "explain"] {
            let output = run(command);
            assert_eq!(
                output.status.code(),
                Some(code),
                "{command} {arguments:?}: {output:?}"
            );
        }
        // A valid history cannot be minimized.
        let minimal = match code {
            1 => 0,
            0 => 254,
            unknown => unknown,
        };
        let output = run("minimize");
        assert_eq!(
            output.status.code(),
            Some(minimal),
            "minimize {arguments:?}: {output:?}"
        );
        let page = checker(&[&["render", "-o", "-"], arguments].concat());
        assert_eq!(page.status.code(), Some(0), "render {arguments:?}: {page:?}");
        let word = ["legal", "illegal", "unknown"][code as usize];
        assert!(
            text(&page.stdout).to_lowercase().contains(word),
            "render {arguments:?}"
        );
    }
    let read = "{\"ordeal\":1,\"model\":\"register\"}\n\
        {\"index\":0,\"time\":1,\"process\":0,\"type\":\"invoke\",\"f\":\"get\",\"value\":null}\n\
        {\"index\":1,\"time\":2,\"process\":0,\"type\":\"ok\",\"f\":\"get\",\"value\":5}\n\
        {\"index\":2,\"time\":3,\"process\":0,\"type\":\"invoke\",\"f\":\"set\",\"value\":6}\n\
        {\"index\":3,\"time\":4,\"process\":0,\"type\":\"ok\",\"f\":\"set\",\"value\":6}\n\
        {\"index\":4,\"time\":5,\"process\":0,\"type\":\"invoke\",\"f\":\"get\",\"value\":null}\n\
        {\"index\":5,\"time\":6,\"process\":0,\"type\":\"ok\",\"f\":\"get\",\"value\":6}\n";
    let (_folder, read) = written("read.jsonl", read);
    for (arguments, code) in [(&[][..], 1), (&["--init", "5"], 0)] {
        let output = checker(&[&["follow", "--idle", "0", &read], arguments].concat());
        assert_eq!(output.status.code(), Some(code), "{output:?}");
    }
    // `follow` checks transactions against the requested consistency model.
    let (_folder, edn) = written("stale.edn", STALE_TRANSACTION);
    let (_folder, lines) = written(
        "stale.jsonl",
        text(&checker(&["convert", "--to", "jsonl", &edn]).stdout),
    );
    for (asked, code) in [
        ("strict-serializable", 1),
        ("serializable", 0),
        ("sequential", 254),
    ] {
        let output = checker(&["follow", "--json", "--idle", "0", "-c", asked, &lines]);
        assert_eq!(output.status.code(), Some(code), "{asked}: {output:?}");
        let stdout = text(&output.stdout);
        let json = serde_json::from_str::<serde_json::Value>(stdout).unwrap_or_default();
        assert_eq!(
            json["file"].as_str(),
            (code != 254).then_some(&*lines),
            "{stdout}"
        );
    }
}

/// A last line still counts if it has no newline, index or time.
#[test]
fn follow_reads_what_check_reads() {
    let events = "{\"process\":0,\"type\":\"invoke\",\"f\":\"get\",\"value\":null}\n\
        {\"process\":0,\"type\":\"ok\",\"f\":\"get\",\"value\":5}";
    let header = "{\"ordeal\":1,\"model\":\"register\"}\n";
    let (_folder, read) = written("read.jsonl", &format!("{header}{events}"));
    let (_other, cut) = written("cut.jsonl", &format!("{header}{}", &events[..events.len() - 3]));
    let (_third, wrong) = written(
        "wrong.jsonl",
        &format!("{header}{}\n", events.replace("invoke", "ok")),
    );
    for (file, code) in [(&read, 1), (&cut, 2), (&wrong, 254)] {
        let outcomes = [&["check"][..], &["follow", "--idle", "0"]].map(|command| {
            let output = checker(&[command, &[file]].concat());
            assert_eq!(output.status.code(), Some(code), "{command:?} {file}: {output:?}");
            text(&output.stderr).to_owned()
        });
        assert!(code != 254 || outcomes[0] == outcomes[1], "{outcomes:?}");
    }
}

/// Elle's consistency model names are accepted where they apply.
#[test]
fn what_is_to_be_satisfied_fits_the_history_or_is_refused() {
    let register = own("stale-read.jsonl");
    let (_folder, transactions) = written("stale.edn", STALE_TRANSACTION);
    for (asked, of_register, of_transactions) in [
        ("linearizable", 1, 254),
        ("sequential", 0, 254),
        ("strict-serializable", 1, 1),
        ("session-serializable", 0, 0),
        ("1SR", 254, 0),
        ("read-committed", 254, 0),
        ("causal", 0, 0),
        ("read-your-writes", 0, 0),
        ("PRAM", 254, 254),
    ] {
        for (history, code) in [(&register, of_register), (&transactions, of_transactions)] {
            for command in ["check", "explain"] {
                let output = checker(&[command, "-c", asked, history]);
                assert_eq!(
                    output.status.code(),
                    Some(code),
                    "{command} -c {asked}: {output:?}"
                );
                let stderr = text(&output.stderr);
                assert!(code != 254 || stderr.lines().count() == 1, "{stderr}");
            }
        }
    }
}

/// Silently ignoring an option would mislead the user.
#[test]
fn options_that_play_no_part_are_refused() {
    let own = own("stale-read.jsonl");
    let (_folder, cas) = written("cas.edn", FAILED_CAS);
    let (_other, transactions) = written("stale.edn", STALE_TRANSACTION);
    for (arguments, why) in [
        (&["check", "--cas-fail", "mismatch", &own][..], "imported"),
        (&["check", "--cas-fail", "mismatch", &transactions], "list-append"),
        (&["check", "--independent", &own], "\"key\""),
        (&["check", "--init", "5", &transactions], "list-append"),
        (&["check", "--total-amount", "5", &own], "bank"),
        (&["check", "-", "-"], "once"),
        (&["verify-proof", "-", "-"], "cannot both"),
        (&["check", "--unwritten", "garbage", &transactions], "rw-register"),
        (&["check", "--stale-ms", "5", &own], "stale-bound"),
        (
            &["check", "--no-stale", "--checker", "stale-bound", &own],
            "set-full",
        ),
        (&["check", "--all", "-c", "sequential", &own], "together"),
        (&["check", "--all", "--checker", "sequential", &own], "together"),
        (
            &["check", "--checker", "sequential", "-c", "serializable", &own],
            "cannot be used",
        ),
        (&["check", "--stream", "-c", "sequential", &own], "cannot be used"),
        (&["explain", "--independent", &own], "\"key\""),
        (
            &["check", "--checker", "stale-bound", "--time-limit", "5", &own],
            "single pass",
        ),
        (
            &["check", "--checker", "set-full", "--model", "kv", &own],
            "model set",
        ),
        (&["follow", "--total-amount", "5", "--idle", "0", &own], "bank"),
        (&["generate", "--share", "0.5"], "--bug"),
        (&["generate", "--bug", "split-cas", "--mix", "get,set"], "cas"),
        (&["bench", "--longest", "4"], "--plot"),
        (&["bench", "no such case"], "10000 operations"),
        (
            &["convert", "--to", "edn", "--init", "5", &transactions],
            "list-append",
        ),
        (&["render", "--unjudged", "--init", "5", &cas], "cannot be used"),
        (
            &["render", "--results", "none.json", "--time-limit", "5", &cas],
            "cannot be used",
        ),
    ] {
        let output = checker(arguments);
        assert_eq!(output.status.code(), Some(254), "{arguments:?}: {output:?}");
        let stderr = text(&output.stderr);
        assert!(
            stderr.contains(why) && stderr.lines().count() == 1,
            "{arguments:?}: {stderr}"
        );
        assert!(output.stdout.is_empty(), "{arguments:?} prints a verdict");
    }
}

#[test]
fn the_analysis_is_json() {
    let output = checker(&[
        "check",
        "--json",
        &own("stale-read.jsonl"),
        &own("touching-intervals.jsonl"),
    ]);
    let mut lines = text(&output.stdout)
        .lines()
        .map(|line| serde_json::from_str::<serde_json::Value>(line).expect("JSON"));
    let illegal = lines.next().expect("a line for the first file");
    assert_eq!(illegal["file"], own("stale-read.jsonl"));
    assert_eq!(illegal["valid"], false);
    assert_eq!(illegal["counterexample"]["anomaly"], "stale-read");
    assert_eq!(
        illegal["counterexample"]["operations"].as_array().map(Vec::len),
        Some(3)
    );
    let legal = lines.next().expect("a line for the second file");
    assert_eq!(legal["file"], own("touching-intervals.jsonl"));
    assert_eq!(legal["valid"], true);
    assert_eq!(
        legal["witness"]["orders"][0]["order"].as_array().map(Vec::len),
        Some(3)
    );
}

#[test]
fn follow_stops_at_the_first_violation() {
    let illegal = own("stale-read.jsonl");
    let output = checker(&["follow", "--idle", "0", &illegal]);
    assert_eq!(text(&output.stdout), format!("illegal\t{illegal}\n"));
    assert_eq!(output.status.code(), Some(1));
    let legal = own("touching-intervals.jsonl");
    assert_eq!(checker(&["follow", "--idle", "0", &legal]).status.code(), Some(0));
}

/// `follow` stops at the violation, but its results can be rendered with the whole history.
#[test]
fn what_was_found_while_following_is_drawn() {
    let folder = tempfile::tempdir().expect("a folder");
    let place = |name: &str| folder.path().join(name).display().to_string();
    let (history, results, page) = (place("h.jsonl"), place("results.json"), place("page.html"));
    let mut lines = std::fs::read_to_string(own("stale-read.jsonl")).expect("a history");
    for (index, kind) in [(9, "invoke"), (10, "ok")] {
        let time = 13_000_000_000_u64 + index;
        lines += &format!(
            "{{\"index\":{index},\"time\":{time},\"process\":0,\"type\":\"{kind}\",\"f\":\"set\",\"key\":\"k\",\"value\":6}}\n"
        );
    }
    std::fs::write(&history, &lines).expect("a file");
    let followed = checker(&["follow", "--json", "--idle", "0", &history]);
    assert_eq!(followed.status.code(), Some(1));
    std::fs::write(&results, &followed.stdout).expect("a file");
    let drawn = |history: &str| checker(&["render", "--results", &results, "-o", &page, history]);
    assert_eq!(drawn(&history).status.code(), Some(0), "{:?}", drawn(&history));
    // The results cannot belong to a history that is shorter than the part that was read.
    let output = drawn(&own("cut-off.jsonl"));
    assert_eq!(output.status.code(), Some(254), "{output:?}");
}

/// If the time limit came before the end of the history, there is nothing to prove for any property.
#[test]
fn what_was_given_up_while_following_is_undecided() {
    let folder = tempfile::tempdir().expect("a folder");
    let place = |name: &str| folder.path().join(name).display().to_string();
    let (history, results) = (place("h.jsonl"), place("results.json"));
    let append = r#"[["append","x",1]]"#;
    for (model, f, value) in [
        ("list-append", "txn", append),
        ("counter", "add", "1"),
        ("register", "set", "1"),
    ] {
        let event = |time: u64, kind: &str| {
            format!("{{\"time\":{time},\"process\":0,\"type\":\"{kind}\",\"f\":\"{f}\",\"value\":{value}}}\n")
        };
        let lines =
            format!("{{\"ordeal\":1,\"model\":\"{model}\"}}\n") + &event(1, "invoke") + &event(2, "ok");
        std::fs::write(&history, lines).expect("a file");
        let followed = checker(&[
            "follow",
            "--json",
            "--idle",
            "86400",
            "--time-limit",
            "0.1",
            &history,
        ]);
        assert_eq!(followed.status.code(), Some(2), "{followed:?}");
        std::fs::write(&results, &followed.stdout).expect("a file");
        let proof = checker(&["verify-proof", &results, &history]);
        assert_eq!(proof.status.code(), Some(2), "{model}: {proof:?}");
        let stdout = text(&proof.stdout);
        assert!(stdout.contains("the verdict is unknown"), "{model}: {stdout}");
    }
}

#[test]
fn a_proof_is_checked_again() {
    let folder = tempfile::tempdir().expect("a folder for results");
    let results = folder.path().join("results.json").display().to_string();
    let illegal = own("stale-read.jsonl");
    let checked = checker(&["check", "--json", &illegal]);
    std::fs::write(&results, &checked.stdout).expect("results can be written");
    let output = checker(&["verify-proof", &results, &illegal]);
    assert_eq!(
        text(&output.stdout),
        format!("holds\t{results}\tinvalid: no order explains the 3 operations\n")
    );
    assert_eq!(output.status.code(), Some(0));
    let forged = text(&checked.stdout).replace(
        "\"output\":4,\"invoked_at\":12310000000",
        "\"output\":6,\"invoked_at\":12310000000",
    );
    std::fs::write(&results, forged).expect("results can be written");
    let output = checker(&["verify-proof", &results, &illegal]);
    assert_eq!(output.status.code(), Some(1), "{}", text(&output.stdout));
    std::fs::write(&results, "{}").expect("results can be written");
    assert_eq!(
        checker(&["verify-proof", &results, &illegal]).status.code(),
        Some(254)
    );
    assert_eq!(
        checker(&["verify-proof", "/no/such/file", &illegal])
            .status
            .code(),
        Some(254)
    );
}

/// A proof of another property than the requested one is rejected.
#[test]
fn a_proof_is_of_what_was_asked() {
    let stale = own("stale-read.jsonl");
    let folder = tempfile::tempdir().expect("a folder for results");
    let results = folder.path().join("results.json").display().to_string();
    for (asked, other, verdict) in [
        ("sequential", "linearizable", "legal"),
        ("linearizable", "sequential", "illegal"),
    ] {
        let check = checker(&["check", "-q", "-c", asked, "-o", &results, &stale]);
        assert_eq!(text(&check.stdout), format!("{verdict}\t{stale}\n"));
        for (wanted, code) in [(&[][..], 0), (&["-c", asked], 0), (&["-c", other], 1)] {
            let output = checker(&[&["verify-proof", &results, &stale], wanted].concat());
            assert_eq!(
                output.status.code(),
                Some(code),
                "{asked}, {wanted:?}: {output:?}"
            );
        }
    }
}

#[test]
fn a_minimized_history_is_illegal_by_itself() {
    let folder = tempfile::tempdir().expect("a folder for a history");
    let small = folder.path().join("small.jsonl").display().to_string();
    for name in [
        "stale-read.jsonl",
        "recorded-cas-not-atomic.jsonl",
        "same-process-same-instant.jsonl",
        "failed-write-appears.jsonl",
        "queue-that-began-with-more.jsonl",
    ] {
        let output = checker(&["minimize", &own(name), "-o", &small]);
        assert_eq!(output.status.code(), Some(0), "{name}: {}", text(&output.stderr));
        assert_eq!(checker(&["check", &small]).status.code(), Some(1), "{name}");
        let written = std::fs::read_to_string(&small).expect("a history");
        assert!(written.lines().count() < 12, "{name} is not small:\n{written}");
        let header = written.lines().next().expect("a header");
        assert!(header.contains("comment") && header.contains(name), "{header}");
    }
    assert_eq!(
        checker(&["minimize", &own("touching-intervals.jsonl")])
            .status
            .code(),
        Some(254)
    );
}

/// Minimizing must not make a correct read look wrong. So the writes that it may have read are kept, even if the
/// violation does not need them.
#[test]
fn a_minimized_history_accuses_the_same_operation() {
    let folder = tempfile::tempdir().expect("a folder for a history");
    let [whole, small] = ["whole", "small"].map(|name| folder.path().join(name).display().to_string());
    let events = [
        r#"{"ordeal":1,"model":"register"}"#,
        r#"{"time":0,"process":0,"type":"invoke","f":"set","value":1}"#,
        r#"{"time":1,"process":0,"type":"ok","f":"set","value":1}"#,
        r#"{"time":2,"process":1,"type":"invoke","f":"set","value":3}"#,
        r#"{"time":5,"process":0,"type":"invoke","f":"get"}"#,
        r#"{"time":6,"process":0,"type":"ok","f":"get","value":3}"#,
        r#"{"time":7,"process":0,"type":"invoke","f":"get"}"#,
        r#"{"time":8,"process":0,"type":"ok","f":"get","value":1}"#,
    ];
    std::fs::write(&whole, events.join("\n")).expect("written");
    assert_eq!(
        checker(&["minimize", &whole, "-o", &small]).status.code(),
        Some(0)
    );
    for path in [&whole, &small] {
        let printed = checker(&["check", path]);
        let printed = [printed.stdout, printed.stderr].concat();
        let printed = text(&printed);
        assert!(printed.contains("process 0 read 1"), "{printed}");
    }
}

/// A process read another's two writes in reverse order, which is invalid only because of process order.
#[test]
fn a_process_order_violation_is_explained_and_minimized() {
    let mut history = "{\"ordeal\":1,\"model\":\"register\"}\n".to_owned();
    let steps = [
        (0, "set", 1),
        (0, "set", 2),
        (0, "set", 3),
        (1, "get", 2),
        (1, "get", 1),
    ];
    for (at, (process, f, value)) in steps.into_iter().enumerate() {
        for (index, kind) in [(2 * at, "invoke"), (2 * at + 1, "ok")] {
            history += &format!(
                "{{\"index\":{index},\"time\":{index},\"process\":{process},\"type\":\"{kind}\",\"f\":\"{f}\",\"value\":{value}}}\n"
            );
        }
    }
    let (folder, history) = written("backwards.jsonl", &history);
    let small = folder.path().join("small.jsonl").display().to_string();
    let output = checker(&["minimize", "-c", "sequential", &history, "-o", &small]);
    assert_eq!(output.status.code(), Some(0), "{}", text(&output.stderr));
    let events = std::fs::read_to_string(&small).expect("a history");
    assert_eq!(
        events.lines().count(),
        9,
        "the third write plays no part:\n{events}"
    );
    let output = checker(&["check", "-c", "sequential", &small]);
    assert_eq!(output.status.code(), Some(1), "{}", text(&output.stderr));
    let output = checker(&["explain", "-c", "sequential", &history]);
    let printed = text(&output.stdout);
    assert!(
        !printed.contains("any time") && !printed.contains("whenever"),
        "{printed}"
    );
    for part in [
        "treated as indeterminate, in process order",
        "Omitted: 3 writes (the violation holds whether or not they took effect).",
    ] {
        assert!(printed.contains(part), "{printed}");
    }
}

#[test]
fn a_violation_is_drawn_for_a_terminal() {
    let output = checker(&["explain", &own("stale-read.jsonl")]);
    let printed = text(&output.stdout);
    assert_eq!(output.status.code(), Some(1));
    assert!(
        printed.contains("  process 3    read k=4") && printed.contains("|-"),
        "{printed}"
    );
    assert!(
        printed.contains("each operation must precede the next"),
        "{printed}"
    );
    assert!(
        printed.contains("read 4 by process 3 cannot go next: the value is 5"),
        "{printed}"
    );
    assert!(printed.contains("partition"), "the fault is told: {printed}");
    let legal = checker(&["explain", &own("touching-intervals.jsonl")]);
    assert_eq!(legal.status.code(), Some(0));
}

#[test]
fn output_replaces_no_history_and_keeps_its_permissions() {
    use std::os::unix::fs::PermissionsExt;

    let input = own("touching-intervals.jsonl");
    let history = std::fs::read_to_string(&input).expect("read");
    for command in ["check", "explain", "stats", "render"] {
        let (_folder, output) = written("first.jsonl", &history);
        let run = || checker(&[command, "-o", &output, &input]).status.code();
        assert_eq!(run(), Some(254), "{command}");
        assert_eq!(std::fs::read_to_string(&output).expect("kept"), history);
        std::fs::write(&output, "").expect("emptied");
        std::fs::set_permissions(&output, PermissionsExt::from_mode(0o600)).expect("made private");
        assert_eq!([run(), run()], [Some(0); 2], "{command}");
        let mode = std::fs::metadata(&output).expect("written").permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "{command}");
    }
}

#[test]
fn default_page_replaces_only_an_earlier_page() {
    let (folder, page) = written("history.html", "<p>Our history</p>");
    let history = folder.path().join("h.jsonl");
    std::fs::write(&history, "{\"ordeal\":1,\"model\":\"register\"}\n").expect("written");
    let render = || {
        let mut command = Command::new(env!("CARGO_BIN_EXE_checker"));
        command
            .args(["render", "--unjudged", "h.jsonl"])
            .current_dir(folder.path());
        command.output().expect("starts").status.code()
    };
    assert_eq!(render(), Some(254));
    assert_eq!(
        std::fs::read_to_string(&page).expect("kept"),
        "<p>Our history</p>"
    );
    std::fs::remove_file(page).expect("removed");
    assert_eq!([render(), render()], [Some(0); 2]);
}
