//! Imported histories: guessed readings, warnings, and the models of Knossos, elle-cli and Maelstrom.

use std::fs;
use std::process::Command;

/// The fields of each event. Events are separated by `;`, and written as `process type f value`. The type `do` is an
/// invocation and its `ok`, where `argument -> result` gives them different values.
fn events(script: &str) -> Vec<[&str; 4]> {
    let mut events = Vec::new();
    for step in script.split(';').map(str::trim).filter(|step| !step.is_empty()) {
        let fields: Vec<&str> = step.splitn(4, ' ').collect();
        let [process, kind, f, value] = fields[..] else {
            panic!("{step:?} is not `process type f value`")
        };
        let (argument, result) = value.split_once(" -> ").unwrap_or((value, value));
        match kind {
            "do" => events.extend([[process, "invoke", f, argument], [process, "ok", f, result]]),
            "ok" | "invoke" => events.push([process, kind, f, value]),
            _ => events.extend([[process, "invoke", f, argument], [process, kind, f, result]]),
        }
    }
    events
}

fn edn(script: &str) -> String {
    let line = |[p, kind, f, value]: [&str; 4]| {
        format!("{{:process {p}, :type :{kind}, :f :{f}, :value {value}}}\n")
    };
    format!("[{}]", events(script).into_iter().map(line).collect::<String>())
}

fn log(script: &str) -> String {
    let line = |[p, kind, f, value]: [&str; 4]| format!("INFO  jepsen.util - {p}\t:{kind}\t:{f}\t{value}\n");
    events(script).into_iter().map(line).collect()
}

fn jsonl(script: &str) -> String {
    let line = |[p, kind, f, value]: [&str; 4]| {
        let value = value.replace(' ', ",").replace("nil", "null");
        format!("{{\"process\":{p},\"type\":\"{kind}\",\"f\":\"{f}\",\"value\":{value}}}\n")
    };
    events(script).into_iter().map(line).collect()
}

/// Runs commands on a history in the file `h`, and returns the last one's exit code and everything it printed.
fn run(history: &str, commands: &[&str]) -> (i32, String) {
    let folder = tempfile::tempdir().expect("a folder");
    fs::write(folder.path().join("h"), history).expect("written");
    let mut last = (0, String::new());
    for command in commands {
        let output = Command::new(env!("CARGO_BIN_EXE_checker"))
            .current_dir(folder.path())
            .args(command.split_whitespace())
            .output()
            .expect("the command runs");
        let printed = String::from_utf8([output.stdout, output.stderr].concat()).expect("text");
        last = (output.status.code().expect("an exit code"), printed);
    }
    last
}

/// Asserts the exit code of `checker check`, and that it prints `expected`. Returns all that it printed.
#[track_caller]
fn assert_check(history: &str, flags: &str, code: i32, expected: &str) -> String {
    let (found, printed) = run(history, &[&format!("check {flags} h")]);
    assert!(
        found == code && printed.contains(expected),
        "{flags}: exit code {found}\n{printed}\n{history}"
    );
    printed
}

/// Asserts the verdict, that its proof holds, and that a conversion keeps it.
#[track_caller]
fn assert_proven(history: &str, flags: &str, code: i32) {
    assert_check(history, flags, code, "");
    let verified = run(
        history,
        &[
            &format!("check {flags} -o r h"),
            &format!("verify-proof {flags} r h"),
        ],
    );
    assert_eq!(verified.0, 0, "{}\n{history}", verified.1);
    let converted = run(history, &[&format!("convert {flags} h c.jsonl"), "check c.jsonl"]);
    assert_eq!(converted.0, code, "{}\n{history}", converted.1);
}

/// A history that is valid only with the initial value 0. It takes a search to see that: there is a write of 0, but
/// it cannot explain both reads.
const NEEDS_ZERO: &str = "9 info write 0; 0 do read nil -> 0; 0 do write 1; 0 do read nil -> 0";

#[test]
fn the_log_and_the_edn_of_a_run_get_the_same_proven_verdict() {
    for (script, code) in [
        ("0 info cas [nil 2]; 1 do read nil -> 2", 0),
        ("0 info cas [0 2]; 1 do read nil -> 2", 0),
        (
            "0 info cas [nil 2]; 1 do read nil -> 2; 1 do write 0; 1 do read nil -> 0",
            0,
        ),
        ("0 do read nil -> 0; 0 do cas [0 1]; 0 do cas [1 2]", 0),
        (NEEDS_ZERO, 0),
        ("0 do write 1; 1 fail cas [1 2]; 0 do read nil -> 1", 0),
        ("0 do read nil; 0 do read nil -> 0", 1),
        ("0 do write 1; 0 do read nil -> 0", 1),
        ("0 do write 1; 0 do read nil", 1),
        (
            "0 info cas [nil 2]; 1 info cas [0 3]; 2 do read nil -> 2; 2 do read nil -> 3",
            1,
        ),
    ] {
        assert_proven(&edn(script), "", code);
        assert_proven(&log(script), "", code);
    }
}

#[test]
fn a_violation_is_explained_under_the_initial_value_that_fits_longest() {
    let history = edn(&format!("{NEEDS_ZERO}; 0 do write 2; 0 do read nil -> 77"));
    assert!(assert_check(&history, "", 1, "read 77").contains("assumed the initial value 0"));
    assert_proven(&history, "", 1);
}

#[test]
fn a_stated_initial_value_is_not_replaced() {
    assert_check(&edn(NEEDS_ZERO), "--init nil", 1, "");
    assert_check(&jsonl(NEEDS_ZERO), "", 1, "valid with --init '0'");
    let verified = run(&edn(NEEDS_ZERO), &["check -o r h", "verify-proof --init nil r h"]);
    assert_eq!(verified.0, 1, "{}", verified.1);
    // The history shows nil, so a counterexample that assumes 0 proves nothing.
    let verified = run(
        &edn("0 do read nil"),
        &["check --init 0 -o r h", "verify-proof r h"],
    );
    assert_eq!(verified.0, 1, "{}", verified.1);
}

#[test]
fn sequential_consistency_and_multi_register_try_both_initial_values() {
    let stale = "0 do write 0; 0 do write 1; 0 do read nil -> 1; 1 do read nil -> 0; 1 do write 2";
    assert_check(&edn(&format!("{NEEDS_ZERO}; {stale}")), "-c sequential", 0, "");
    let own_order = "0 do read nil -> 1; 1 do write 0; 2 do cas [0 1]; 1 do read nil -> 0; 3 do cas [0 5]";
    assert_check(&edn(own_order), "-c sequential", 0, "initial value 0");
    let reads_zero = "0 do txn [[:read :x nil]] -> [[:read :x 0]]";
    let reads_own = "0 do txn [[:write :x 1] [:read :x nil]] -> [[:write :x 1] [:read :x 1]]";
    assert_proven(&edn(&format!("{reads_zero}; {reads_own}")), "", 0);
    assert_proven(&edn(&format!("0 do txn [[:write :x 1]]; {reads_zero}")), "", 1);
}

#[test]
fn a_flag_is_named_only_if_it_changes_the_verdict() {
    for (script, flag, value) in [
        (
            "0 do read nil -> 7; 0 do cas [7 8]; 0 do cas [8 9]",
            "--init",
            "7",
        ),
        (
            "0 do read nil -> 7; 0 do add 1; 0 do read nil -> 8",
            "--init",
            "7",
        ),
        (
            "0 do write 1; 0 do read nil; 0 do read nil -> 1",
            "--ignore-nil-reads",
            "",
        ),
        (
            "0 do txn [[:write 1 2]]; 0 do txn [[:read 1 nil]]; 0 do txn [[:read 1 nil]] -> [[:read 1 2]]",
            "--ignore-nil-reads",
            "",
        ),
        (
            "0 do write [1 2]; 0 do write [3 4]; 0 do read [1 2]",
            "--independent",
            "",
        ),
    ] {
        let code = if flag == "--independent" { 2 } else { 1 };
        assert_check(&edn(script), "", code, &format!("valid with {flag}"));
        assert_proven(&edn(script), &format!("{flag} {value}"), 0);
    }
    let broken = edn("0 do read nil -> 7; 0 do write 1; 0 do read nil; 0 do read nil -> 7");
    assert!(!assert_check(&broken, "", 1, "").contains("valid with"));
    assert_proven(&broken, "--init 7 --ignore-nil-reads", 1);
    let failed_cas = log("0 do write 1; 1 fail cas [1 2]; 0 do read nil -> 1");
    assert_check(&failed_cas, "", 0, "warning: h: invalid with --cas-fail mismatch");
    assert_proven(&failed_cas, "--cas-fail mismatch", 1);
    assert!(
        !assert_check(
            &log("0 do cas [nil 1]; 1 fail cas [3 2]; 1 do read nil -> 1"),
            "",
            0,
            ""
        )
        .contains("warning")
    );
}

#[test]
fn pairs_are_split_in_every_format() {
    for format in [edn, log, jsonl] {
        for (script, code) in [
            (
                "0 do write [1 5]; 0 do write [2 6]; 1 do read [1 nil] -> [1 5]",
                0,
            ),
            (
                "0 do write [1 5]; 0 do write [2 6]; 1 do read [1 nil] -> [1 6]",
                1,
            ),
            ("0 do write [1 5]; 0 do write [2 6]; 1 do cas [1 [5 7]]", 0),
            ("0 do write [1 5]; 0 do write [2 6]; 1 do cas [1 [6 7]]", 1),
            (
                "0 do enqueue [1 5]; 0 do enqueue [2 6]; 1 do dequeue [2 nil] -> [2 6]",
                0,
            ),
            // One register that holds lists.
            ("0 do write [1 5]; 0 do write [2 6]; 1 do read nil -> [1 5]", 1),
            ("0 do cas [nil 1]; 0 do cas [1 [2 6]]", 0),
            ("0 do cas [nil [1 5]]; 0 do cas [[1 5] [2 6]]", 0),
        ] {
            assert_proven(&format(script), "", code);
        }
        assert_check(&format("0 do cas [1 [nil 5]] -> [2 [nil 5]]"), "", 254, "key");
        assert_check(
            &format("0 do write [1 5]; 1 do read [1 nil] -> [1 5]"),
            "--independent",
            0,
            "",
        );
    }
    let pairs = jsonl("0 do write [1 5]; 0 do write [2 6]; 1 do read [1 nil] -> [1 5]");
    assert_check(&pairs, "--stream --model register", 1, "--independent");
    assert_check(&edn("0 do add [1 5]"), "--model counter", 254, "--independent");
}

#[test]
fn a_write_that_completes_with_the_value_read_needs_a_rule() {
    let stored = edn("0 do write 1 -> {:v 1}; 1 do read nil -> {:v 1}");
    assert_check(&stored, "", 254, "--written-value ok");
    assert_proven(&stored, "--written-value ok", 0);
    assert_proven(&stored, "--written-value invoke", 1);
    // A completion that holds a response or the previous value does not affect the verdict.
    assert_proven(&edn("0 do write 1 -> \"OK\"; 1 do read nil -> 1"), "", 0);
    assert_proven(
        &edn("0 do write 1 -> 0; 0 do write 2 -> 1; 1 do read nil -> 1"),
        "",
        1,
    );
}

#[test]
fn a_history_that_tested_nothing_is_unknown() {
    for (script, warning) in [
        ("", "no client operations"),
        ("0 fail write 1; 1 info read nil", "no operation succeeded"),
        ("0 do write 1; 1 fail read nil", "no read succeeded"),
        ("0 do add \"a\"; 1 info read nil", "no read succeeded"),
        ("0 do enqueue 1", "no read succeeded"),
        ("0 do acquire nil", "no read follows a write"),
        ("0 do cas [nil 1]", "no read follows a write"),
        ("0 do txn [[:write 1 2]]", "no read succeeded"),
    ] {
        assert_check(&edn(script), "", 2, warning);
    }
    // Only the kinds of history that Knossos and elle-cli have published as valid keep that verdict.
    for (script, model, code, reason) in [
        (
            "0 fail write 1",
            "cas-register",
            0,
            "warning: h: no operation succeeded",
        ),
        ("0 do add 1", "counter", 0, "warning: h: no read succeeded"),
        ("0 do write 1", "register", 2, "no read succeeded"),
        ("0 fail write 1", "lin-kv", 2, "no operation succeeded"),
        ("0 fail read [1 nil]", "cas-register", 2, "no operation succeeded"),
        ("0 fail add 1", "counter", 2, "no operation succeeded"),
    ] {
        assert_check(&edn(script), &format!("-m {model}"), code, reason);
    }
    assert_check(&jsonl("0 do write 1"), "-m register", 2, "no read succeeded");
    let stale = jsonl("0 do write 1; 0 do write 2; 1 do read nil -> 1");
    assert_check(&stale, "", 1, "");
    assert_check(
        &stale.replace('}', ",\"time\":5}"),
        "",
        2,
        "h: all operations have the same time",
    );
    for script in [
        "0 do write 1; 1 do read nil -> 1",
        "0 do acquire nil; 0 do release nil",
        "0 do cas [nil 1]; 0 do cas [1 2]",
    ] {
        assert_eq!(assert_check(&edn(script), "--quiet", 0, ""), "legal\th\n");
    }
}

#[test]
fn the_model_names_of_other_tools_select_the_same_rules() {
    let reordered = "0 do enqueue 1; 0 do enqueue 2; 0 do dequeue nil -> 2";
    let late = "0 do add 1; 1 do read nil -> []; 1 do read nil -> [1]";
    let writes = "0 do write 1; 0 do write 2; 1 do read nil ->";
    for (model, script, code) in [
        ("mutex", "0 do acquire nil; 1 do acquire nil", 1),
        ("knossos-mutex", "0 do acquire nil; 0 do release nil", 0),
        ("fifo-queue", reordered, 1),
        ("unordered-queue", reordered, 0),
        ("unordered-queue", "0 do enqueue 1; 0 do dequeue nil -> 2", 1),
        ("set", late, 1),
        ("jepsen-set-full", late, 0),
        ("g-set", "0 do add 1; 1 do read nil -> []", 1),
        ("comments", &format!("{writes} [1]"), 0),
        ("comments", &format!("{writes} [2]"), 1),
        (
            "comments",
            "0 invoke write 1; 1 do write 2; 0 ok write 1; 1 do read nil -> [2]",
            0,
        ),
        ("comments", "0 do write 1", 2),
        ("sequential", "0 do write 4; 1 do read 4 -> [4 [nil \"4_0\"]]", 0),
        ("sequential", "0 do write 4; 1 do read 4 -> [4 [\"4_1\" nil]]", 1),
        ("sequential", "0 do read nil -> 1", 254),
        ("pn-counter", "0 do add 1", 2),
        ("lww-counter", "0 do add 1", 254),
    ] {
        assert_check(&edn(script), &format!("-m {model}"), code, "");
    }
    let group = edn("0 do write [[:w 1 1]]; 1 do read [[:r 1 nil] [:r 2 nil]] -> [[:r 1 1] [:r 2 nil]]");
    assert_check(&group, "-m long-fork --group-size 2", 0, "");
    assert_check(&group, "-m long-fork --group-size 3", 254, "reads 2 keys");
    assert_proven(&edn(reordered), "--model unordered-queue", 0);
    assert_check(
        &edn(late),
        "--model set-full --checker sequential",
        254,
        "--checker",
    );
    assert_check(&edn(late), "--ignore-nil-reads", 254, "registers");
}

#[test]
fn maelstrom_broadcast_and_unique_ids_are_recognised() {
    let late = edn("0 do broadcast 1; 1 do read nil -> []; 1 do read nil -> [1]");
    assert_check(&late, "", 0, "stale");
    assert_check(&late, "--no-stale", 1, "");
    assert_check(&edn("0 do broadcast 1; 1 do read nil -> []"), "", 1, "lost: 1");
    let ids = "0 do generate nil -> [1 2]; 1 info generate nil; 2 do generate nil -> [1 3]";
    assert_check(&edn(ids), "--json", 0, r#""question":"unique-ids""#);
    assert_check(
        &edn(&format!("{ids}; 3 do generate nil -> [1 2]")),
        "",
        1,
        "as did process 0",
    );
    assert_check(&edn("0 info generate nil"), "", 2, "nothing was tested");
    assert_eq!(run(&edn(ids), &["check -o r h", "verify-proof r h"]).0, 2);
}

#[test]
fn the_model_is_inferred_from_steps_and_values() {
    for (script, model) in [
        (
            "0 do write [[:w 1 1]]; 1 do txn [[:r 1 nil]] -> [[:r 1 1]]",
            "rw-register",
        ),
        (
            "0 do write [[:w 1 1]]; 0 do write [[:w 1 2]]; 0 do read [[:r 1 nil]] -> [[:r 1 2]]",
            "rw-register",
        ),
        (
            "0 do write [[:w 1 1]]; 0 do read [[:r 1 nil]] -> [[:r 1 1]]",
            "long-fork",
        ),
        (
            "0 do append [[:append 1 1]]; 0 do read [[:r 1 nil]] -> [[:r 1 [1]]]",
            "list-append",
        ),
        ("0 do txn [[:r 1 nil]] -> [[:r 1 []]]", "list-append"),
        ("0 do txn [[:r 1 nil]]", "rw-register"),
        (
            "0 do txn [[:write 1 1]]; 0 do txn [[:read 1 nil]] -> [[:read 1 1]]",
            "multi-register",
        ),
        ("0 do w 1; 0 do r nil -> 1", "cas-register"),
        ("0 do add \"a\"", "set"),
        ("0 do add 2; 0 do read nil -> 2", "counter"),
    ] {
        let (_, printed) = run(&edn(script), &["check --json h"]);
        assert!(
            printed.contains(&format!(r#""model":"{model}""#)),
            "{script}: {printed}"
        );
    }
}

#[test]
fn a_counter_does_not_wrap_around() {
    let (max, min) = (i64::MAX, i64::MIN);
    for (script, code) in [
        (format!("0 do add {max}; 0 do add 1; 0 do read nil -> {min}"), 1),
        (
            format!("0 do add {min}; 1 info add -1; 0 do read nil -> {max}"),
            1,
        ),
        (
            format!("0 do add {max}; 0 do add {max}; 0 do add 2; 0 do read nil -> 0"),
            1,
        ),
        (
            format!(
                "0 do add {max}; 0 do add 2; 0 do add -3; 0 do read nil -> {}",
                max - 1
            ),
            0,
        ),
    ] {
        assert_proven(&edn(&script), "", code);
        assert_check(&jsonl(&script), "-m counter --stream", code, "");
        assert_check(&edn(&script), "-m pn-counter", code, "");
    }
}

#[test]
fn an_eventual_counter_is_checked_by_its_final_reads() {
    let load = "0 do add 5; 1 do add -2; 2 info add 10; 3 fail add 100; 1 do read nil -> -2";
    let ending = |count: i64| format!("{load}; 0 do read nil -> 3; 1 do read nil -> {count}");
    for (count, code) in [(3, 0), (13, 0), (8, 1), (103, 1), (-2, 1)] {
        let marked = edn(&format!(
            "{load}; 0 do read nil -> 3 :final? true; 1 do read nil -> {count} :final? true"
        ));
        let expected = if code == 0 {
            "legal"
        } else {
            "in a final read, but the acknowledged adds bring the count to 3"
        };
        assert!(assert_check(&marked, "", code, expected).contains("checked as pn-counter"));
        assert_check(&marked, "-m counter", 1, "");
        assert_check(&marked, "-m g-counter", code, expected);
        assert_check(&log(&ending(count)), "-m pn-counter", code, expected);
    }
    assert_check(&log(&ending(3)), "", 1, "valid with --model pn-counter");
    assert_check(
        &edn(&format!("{load}; 1 do add 1")),
        "-m pn-counter",
        2,
        "no final read succeeded",
    );
    let unanswered = edn(&format!("{load}; 0 info read nil :final? true"));
    assert_check(&unanswered, "-m pn-counter", 2, "no final read succeeded");
    assert_check(
        &edn("0 do add 1; 0 do read nil -> [1]"),
        "-m pn-counter",
        254,
        "an integer",
    );
}

#[test]
fn functions_are_renamed_in_every_format() {
    let locks = "0 do lock 0; 0 do unlock 0; 1 do lock 1; 2 do lock 2";
    let flags = "--rename lock=acquire,:unlock=:release";
    for history in [edn(locks), log(locks), jsonl(locks)] {
        assert_check(&history, "-m lock", 254, "use --rename");
        assert_proven(&history, flags, 1);
    }
    // The readers use the new names to find keys and to tell arguments from results.
    for (seen, code) in [(1, 0), (2, 1)] {
        let keyed = format!("0 do store [7 1]; 0 do store [8 2]; 1 do fetch [7 nil] -> [7 {seen}]");
        for history in [edn(&keyed), log(&keyed), jsonl(&keyed)] {
            assert_proven(&history, "--rename store=write,fetch=read", code);
        }
        let table = format!("op,value,call,return\n1,1,1,2\nFetch,{seen},3,4\n");
        assert_proven(&table, "--rename 1=put,fetch=get", code);
    }
    let swapped = "0 do read 1; 0 do write nil -> 1";
    assert_proven(&jsonl(swapped), "--rename read=write,write=read", 0);
    assert_check(&edn(locks), "--rename lock", 254, "expected OLD=NEW");
    assert_check(&edn(locks), "--rename a=b,a=c", 254, "renamed twice");
}

#[test]
fn a_bank_may_read_a_vector_of_balances() {
    let bank = |from: u8, after: &str| {
        let transfer = format!("0 do transfer {{:from {from} :to 0 :amount 3}}");
        edn(&format!(
            "0 do read nil -> [10 10 10]; {transfer}; 0 do read nil -> {after}"
        ))
    };
    assert_check(&bank(1, "[13 7 10]"), "", 0, "");
    for wrong in ["[13 10 10]", "[13 10 7]", "[13 nil 10]", "[13 17]"] {
        assert_proven(&bank(1, wrong), "", 1);
    }
    assert_check(&bank(3, "[13 10 7]"), "", 254, "names account 3");
}

#[test]
fn the_single_pass_checkers_explain_an_invalid_verdict() {
    let stale = "0 do write 1; 0 do write 2; 0 do read nil -> 1";
    for (script, flags, sentence) in [
        (
            "0 do broadcast 4; 1 do read nil -> [4 4]",
            "",
            "element 4 is duplicated",
        ),
        (
            "0 do add 4; 1 do read nil -> []",
            "-m set-full",
            "element 4 was lost",
        ),
        (
            "0 fail add 4; 1 do read nil -> [4]",
            "-m set-full",
            "element 4 was read, but",
        ),
        (
            "0 do add 4; 1 do read nil -> []; 1 do read nil -> [4]",
            "-m set-full --no-stale",
            "element 4 was missing",
        ),
        (
            "0 do generate nil -> 4; 1 do generate nil -> 4",
            "",
            "process 1 (line 3) got the id 4",
        ),
        (
            stale,
            "--checker stale-bound --stale-versions 0",
            "a read was 1 versions behind",
        ),
        ("0 do read nil -> 4", "--checker stale-bound", "event 0 "),
    ] {
        assert_check(&edn(script), flags, 1, &format!("h: {sentence}"));
        assert_check(
            &edn(script),
            &format!("{flags} --json -q"),
            1,
            &format!("\"sentence\":\"{sentence}"),
        );
    }
}

/// A run's history whose header records a consistency model.
fn recorded(model: &str, consistency: &str, script: &str) -> String {
    let events = jsonl(script).replace(":9,\"type\":\"info\"", ":\"nemesis\",\"type\":\"info\"");
    let timed = events
        .lines()
        .zip(0..)
        .map(|(line, at)| format!("{{\"index\":{at},\"time\":{at},{}\n", &line[1..]));
    let header = format!("{{\"ordeal\":1,\"model\":\"{model}\",\"consistency\":\"{consistency}\"}}\n");
    timed
        .filter(|line| !line.contains(":9,\"type\":\"invoke\""))
        .fold(header, |text, line| text + &line)
}

#[test]
fn a_run_is_checked_against_the_model_that_it_recorded() {
    let stale = recorded("kv", "sequential", "0 do set 1; 1 do get nil");
    assert_check(&stale, "", 0, "checked as sequential");
    assert_proven(&stale, "", 0);
    assert_check(&stale, "-c linearizable", 1, "");
    assert_check(&stale, "--checker linearizable", 1, "");
    assert_check(&stale, "--stream", 254, "needs a complete history");
    assert_eq!(run(&stale, &["explain h"]).0, 0);

    let script = r#"0 do txn [["w" 1 1]]; 1 do txn [["r" 1 nil]]"#;
    let stale = recorded("rw-register", "serializable", script);
    assert_proven(&stale, "", 0);
    assert_check(&stale, "--stream", 0, "");
    assert_eq!(run(&stale, &["follow --idle 0 h"]).0, 0);
    assert_check(&stale, "-c strict-serializable", 1, "");
    assert_check(&recorded("rw-register", "linearizable", script), "", 1, "");
    assert_check(
        &recorded("rw-register", "eventual", script),
        "",
        254,
        "use -c to override",
    );
}

#[test]
fn a_durable_run_is_checked_by_its_final_reads() {
    let durable = |ending: &str| {
        recorded(
            "set",
            "durable",
            &format!("0 do add 1; 0 do add 2; 1 do read nil -> []; 9 info load-over nil; {ending}"),
        )
    };
    let kept = durable("0 do read nil -> [1]; 1 do read nil -> [2]");
    assert_check(&kept, "", 0, "checked as durable");
    assert_check(&kept, "-c linearizable", 1, "");
    let lost = durable("0 do read nil -> [1]; 1 do read nil -> [1]");
    assert_proven(&lost, "", 1);
    assert_eq!(run(&lost, &["minimize -o m h", "check m"]).0, 1);
    let audited = durable("0 do read nil -> [1 2]; 9 info audit nil; 1 do read nil -> [1]");
    assert_check(&audited, "", 1, "");
    assert_check(&durable("0 info read nil"), "", 2, "no successful read after");
    assert_check(&edn("0 do write 1"), "-c durable", 254, "applies to model set");
}
