//! Each model, on histories small enough to check by reading them.

use std::process::Command;

use checker::history::{Event, EventKind, Header, History, Nanos, ProcessId, Value};
use checker::model::{Invocation, Model, Nondeterministic, Observed, PowerSet};
use checker::{CheckOptions, Limit, Verdict, check, check_model};

/// Builds a history from lines of process, type, function and value. Each line gets its own timestamp.
fn history(header: &str, lines: &str) -> History {
    let header = Header::from_line(header.as_bytes())
        .expect("a header")
        .expect("a header");
    let events = lines
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty())
        .enumerate();
    let events = events.map(|(at, line)| {
        let mut parts = line.splitn(4, ' ');
        let mut next = || parts.next().expect("process, type, function and value");
        let process = ProcessId(next().parse().expect("a process"));
        let kind = EventKind::from_word(next()).expect("a type");
        let f = next().to_owned();
        let value: serde_json::Value = serde_json::from_str(next()).expect("JSON");
        Event::new(
            at as u64,
            Nanos(at as u64 * 10),
            process,
            kind,
            f,
            Value::from(value),
        )
    });
    History::from_events(header, events.collect()).expect("events that pair")
}

fn assert_verdict(header: &str, lines: &str, legal: bool) {
    let found = check(&history(header, lines), &CheckOptions::default()).expect("a known model");
    assert_eq!(
        matches!(found.verdict, Verdict::Linearizable(_)),
        legal,
        "{header}\n{lines}\n{:?}",
        found.verdict
    );
}

#[test]
fn a_fifo_queue_gives_in_the_order_it_was_given() {
    let fifo = r#"{"ordeal":1,"model":"queue"}"#;
    let two = "0 invoke enqueue 1\n0 ok enqueue 1\n0 invoke enqueue 2\n0 ok enqueue 2\n";
    assert_verdict(
        fifo,
        &format!("{two}1 invoke dequeue null\n1 ok dequeue 1\n"),
        true,
    );
    assert_verdict(
        fifo,
        &format!("{two}1 invoke dequeue null\n1 ok dequeue 2\n"),
        false,
    );
    assert_verdict(
        fifo,
        &format!("{two}1 invoke dequeue null\n1 ok dequeue null\n"),
        false,
    );
    // Concurrent enqueues may take effect in either order.
    let both = "0 invoke enqueue 1\n1 invoke enqueue 2\n0 ok enqueue 1\n1 ok enqueue 2\n";
    assert_verdict(
        fifo,
        &format!("{both}2 invoke dequeue null\n2 ok dequeue 2\n"),
        true,
    );
    // An indeterminate dequeue may have taken the first element, but only one.
    let lost = format!("{two}1 invoke dequeue null\n1 info dequeue null\n");
    assert_verdict(
        fifo,
        &format!("{lost}2 invoke dequeue null\n2 ok dequeue 2\n"),
        true,
    );
    assert_verdict(
        fifo,
        &format!("{lost}2 invoke dequeue null\n2 ok dequeue null\n"),
        false,
    );
    // No element is dequeued twice.
    let twice = "1 invoke dequeue null\n1 ok dequeue 1\n1 invoke dequeue null\n1 ok dequeue 1\n";
    assert_verdict(fifo, &format!("{two}{twice}"), false);
}

#[test]
fn a_bag_gives_in_any_order() {
    let bag = r#"{"ordeal":1,"model":"queue","queue":"bag"}"#;
    let two = "0 invoke enqueue 1\n0 ok enqueue 1\n0 invoke enqueue 2\n0 ok enqueue 2\n";
    assert_verdict(
        bag,
        &format!("{two}1 invoke dequeue null\n1 ok dequeue 2\n"),
        true,
    );
    assert_verdict(
        bag,
        &format!("{two}1 invoke dequeue null\n1 ok dequeue 3\n"),
        false,
    );
    assert_verdict(
        bag,
        &format!("{two}1 invoke dequeue null\n1 ok dequeue null\n"),
        false,
    );
    // The indeterminate dequeue took one element, though it is not known which.
    let lost = format!("{two}1 invoke dequeue null\n1 info dequeue null\n2 invoke dequeue null\n");
    assert_verdict(
        bag,
        &format!("{lost}2 ok dequeue 1\n2 invoke dequeue null\n2 ok dequeue null\n"),
        true,
    );
    assert_verdict(
        bag,
        &format!("{lost}2 ok dequeue 1\n2 invoke dequeue null\n2 ok dequeue 2\n"),
        true,
    );
    assert_verdict(
        bag,
        &format!("{lost}2 ok dequeue 1\n2 invoke dequeue null\n2 ok dequeue 1\n"),
        false,
    );
}

#[test]
fn a_drain_dequeues_one_element_after_another_until_the_queue_is_empty() {
    let three: String = (1..=3)
        .map(|n| format!("0 invoke enqueue {n}\n0 ok enqueue {n}\n"))
        .collect();
    for (kind, unordered) in [("fifo", false), ("bag", true)] {
        let header = format!(r#"{{"ordeal":1,"model":"queue","queue":"{kind}"}}"#);
        let drained = |lines: &str, legal| {
            assert_verdict(&header, &format!("{three}1 invoke drain null\n{lines}"), legal);
        };
        drained("1 ok drain [1,2,3]", true);
        drained("1 ok drain [1,3,2]", unordered);
        drained("1 ok drain [1,2]", false);
        drained("1 ok drain [1,2,3,3]", false);
        drained("1 ok drain [1,2,3,4]", false);
        drained("2 invoke drain null\n1 ok drain [1,3]\n2 ok drain [2]", true);
        drained("1 info drain null\n2 invoke drain null\n2 ok drain [3]", true);
        drained("1 fail drain null\n2 invoke drain null\n2 ok drain [3]", false);
        let odd = history(&header, "1 invoke drain null\n1 ok drain 7");
        let refused = check(&odd, &CheckOptions::default()).expect_err("7 is not a list");
        assert!(refused.to_string().contains("returns a list"), "{refused}");
    }
}

#[test]
fn a_counter_reads_nil_until_something_is_added() {
    let counter = r#"{"ordeal":1,"model":"counter"}"#;
    let (add, nil) = (
        "0 invoke add 2\n0 ok add 2\n",
        "1 invoke read null\n1 ok read null\n",
    );
    assert_verdict(counter, &format!("{nil}{add}"), true);
    assert_verdict(counter, &format!("{add}{nil}"), false);
}

#[test]
fn a_counter_finds_the_sum_of_many_indeterminate_adds() {
    let counter = r#"{"ordeal":1,"model":"counter"}"#;
    let amounts = (1..=60).map(|n| 3 * n * n).chain([1]);
    let adds: String = amounts
        .map(|n| format!("{n} invoke add {n}\n{n} info add {n}\n"))
        .collect();
    for (sum, legal) in [(90_001, true), (90_002, false)] {
        assert_verdict(
            counter,
            &format!("{adds}0 invoke read null\n0 ok read {sum}"),
            legal,
        );
    }
}

#[test]
fn bench_measures_the_named_models_beside_kv_and_another_checker() {
    let checker = env!("CARGO_BIN_EXE_checker");
    let output = Command::new(checker)
        .args([
            "bench",
            "--repeat",
            "1",
            "--operations",
            "2000",
            "--against",
            checker,
        ])
        .args(["queue valid", "counter stale reads", "list-append"])
        .output()
        .expect("the command runs");
    assert!(output.status.success(), "{output:?}");
    let table = String::from_utf8_lossy(&output.stdout);
    let rows = table.lines().filter(|row| row.contains(" 2000 "));
    let verdicts = |row: &str| {
        let words = row.split_whitespace().filter(|word| word.ends_with("legal"));
        format!("{}: {}", row[..26].trim(), words.collect::<Vec<_>>().join(" "))
    };
    let expected = [
        "kv valid: legal legal",
        "queue valid: legal legal",
        "counter stale reads: illegal illegal",
        "list-append valid: legal legal",
    ];
    assert_eq!(rows.map(verdicts).collect::<Vec<_>>(), expected, "{table}");
}

#[test]
fn a_lock_has_one_owner() {
    let lock = r#"{"ordeal":1,"model":"lock"}"#;
    let held = "0 invoke acquire \"a\"\n0 ok acquire \"a\"\n";
    assert_verdict(
        lock,
        &format!("{held}1 invoke acquire \"b\"\n1 ok acquire \"b\"\n"),
        false,
    );
    assert_verdict(
        lock,
        &format!("{held}1 invoke release \"b\"\n1 ok release \"b\"\n"),
        false,
    );
    let freed = format!("{held}0 invoke release \"a\"\n0 ok release \"a\"\n");
    assert_verdict(
        lock,
        &format!("{freed}1 invoke acquire \"b\"\n1 ok acquire \"b\"\n"),
        true,
    );
    // A release of unknown outcome may have happened; one that failed did not.
    let perhaps = format!("{held}0 invoke release \"a\"\n0 info release \"a\"\n");
    assert_verdict(
        lock,
        &format!("{perhaps}1 invoke acquire \"b\"\n1 ok acquire \"b\"\n"),
        true,
    );
    let failed = format!("{held}0 invoke release \"a\"\n0 fail release \"a\"\n");
    assert_verdict(
        lock,
        &format!("{failed}1 invoke acquire \"b\"\n1 ok acquire \"b\"\n"),
        false,
    );
    assert_verdict(lock, "0 invoke release \"a\"\n0 ok release \"a\"\n", false);
}

#[test]
fn a_counter_adds_up() {
    let counter = r#"{"ordeal":1,"model":"counter","init":10}"#;
    let added = "0 invoke add 2\n0 ok add 2\n1 invoke add -1\n1 info add -1\n";
    assert_verdict(
        counter,
        &format!("{added}2 invoke read null\n2 ok read 12\n"),
        true,
    );
    assert_verdict(
        counter,
        &format!("{added}2 invoke read null\n2 ok read 11\n"),
        true,
    );
    assert_verdict(
        counter,
        &format!("{added}2 invoke read null\n2 ok read 10\n"),
        false,
    );
    // Once an indeterminate add has been observed, it stays in effect.
    let seen = format!("{added}2 invoke read null\n2 ok read 11\n2 invoke read null\n");
    assert_verdict(counter, &format!("{seen}2 ok read 12\n"), false);
}

#[test]
fn a_set_keeps_what_was_added() {
    let set = r#"{"ordeal":1,"model":"set"}"#;
    let added = "0 invoke add 1\n0 ok add 1\n1 invoke add 2\n1 info add 2\n";
    assert_verdict(set, &format!("{added}2 invoke read null\n2 ok read [1]\n"), true);
    assert_verdict(
        set,
        &format!("{added}2 invoke read null\n2 ok read [2,1]\n"),
        true,
    );
    assert_verdict(set, &format!("{added}2 invoke read null\n2 ok read []\n"), false);
    assert_verdict(
        set,
        &format!("{added}2 invoke read null\n2 ok read [1,3]\n"),
        false,
    );
    let seen = format!("{added}2 invoke read null\n2 ok read [1,2]\n3 invoke read null\n");
    assert_verdict(set, &format!("{seen}3 ok read [1]\n"), false);
}

#[test]
fn registers_that_change_together_are_read_together() {
    let many = r#"{"ordeal":1,"model":"multi-register","init":0}"#;
    let write = r#"[["write","x",1],["write","y",1]]"#;
    let wrote = format!(
        "0 invoke txn {write}\n0 ok txn {write}\n1 invoke txn [[\"read\",\"x\",null],[\"read\",\"y\",null]]\n"
    );
    assert_verdict(
        many,
        &format!("{wrote}1 ok txn [[\"read\",\"x\",1],[\"read\",\"y\",1]]\n"),
        true,
    );
    assert_verdict(
        many,
        &format!("{wrote}1 ok txn [[\"read\",\"x\",1],[\"read\",\"y\",0]]\n"),
        false,
    );
    assert_verdict(
        many,
        &format!("{wrote}1 ok txn [[\"read\",\"x\",0],[\"read\",\"y\",0]]\n"),
        false,
    );
    // An indeterminate write cannot take effect partially.
    let perhaps = wrote.replacen("0 ok", "0 info", 1);
    assert_verdict(
        many,
        &format!("{perhaps}1 ok txn [[\"read\",\"x\",0],[\"read\",\"y\",0]]\n"),
        true,
    );
    assert_verdict(
        many,
        &format!("{perhaps}1 ok txn [[\"read\",\"x\",0],[\"read\",\"y\",1]]\n"),
        false,
    );
}

#[test]
fn a_bank_keeps_its_total() {
    let bank = r#"{"ordeal":1,"model":"bank","total-amount":10}"#;
    let moved = "0 invoke transfer {\"from\":0,\"to\":1,\"amount\":5}\n0 ok transfer {\"from\":0,\"to\":1,\"amount\":5}\n";
    assert_verdict(
        bank,
        &format!("{moved}1 invoke read null\n1 ok read {{\"0\":5,\"1\":5}}\n"),
        true,
    );
    assert_verdict(
        bank,
        &format!("{moved}1 invoke read null\n1 ok read {{\"0\":5,\"1\":6}}\n"),
        false,
    );
    assert_verdict(
        bank,
        &format!("{moved}1 invoke read null\n1 ok read {{\"0\":-1,\"1\":11}}\n"),
        false,
    );
}

/// A coin that shows one side and keeps it.
struct Coin;

impl Nondeterministic for Coin {
    type State = Option<bool>;

    fn init(&self) -> Option<bool> {
        None
    }

    fn steps(&self, side: &Option<bool>, operation: &Invocation) -> Vec<Option<bool>> {
        match (&*operation.f, &operation.result) {
            ("toss", _) => vec![Some(true), Some(false)],
            (_, Observed::Ok(Value::Bool(seen), _)) if *side == Some(*seen) => vec![*side],
            (_, Observed::Ok(..)) => Vec::new(),
            _ => vec![*side],
        }
    }
}

#[test]
fn a_power_set_holds_all_that_may_be() {
    let looks = |first: bool, second: bool| {
        let lines = format!(
            "0 invoke toss null\n0 ok toss null\n1 invoke look null\n1 ok look {first}\n\
             1 invoke look null\n1 ok look {second}\n"
        );
        let history = history(r#"{"ordeal":1}"#, &lines);
        let found = check_model(&history, PowerSet(Coin), &CheckOptions::default()).expect("threads");
        matches!(found.verdict, Verdict::Linearizable(_))
    };
    assert!(looks(true, true) && looks(false, false));
    assert!(
        !looks(true, false) && !looks(false, true),
        "what was seen rules the other side out"
    );
}

/// A model that panics on some inputs.
struct Touchy;

impl Model for Touchy {
    type State = ();

    fn init(&self) {}

    fn step(&self, (): &(), operation: &Invocation) -> Option<()> {
        assert!(operation.f != "touch", "do not touch");
        Some(())
    }
}

#[test]
fn a_model_that_panics_is_named_and_the_verdict_unknown() {
    let history = history(r#"{"ordeal":1}"#, "0 invoke touch 1\n0 ok touch 1\n");
    let found = check_model(&history, Touchy, &CheckOptions::default()).expect("threads");
    let Verdict::Unknown(limit @ Limit::ModelPanicked { .. }) = found.verdict else {
        panic!("{:?}", found.verdict);
    };
    assert!(
        limit.to_string().starts_with("the model failed: do not touch"),
        "{limit}"
    );
}

#[test]
fn queues_and_locks_begin_with_what_the_header_says() {
    let first = "0 invoke dequeue null\n0 ok dequeue 1\n";
    let second = "0 invoke dequeue null\n0 ok dequeue 2\n";
    let empty = "0 invoke dequeue null\n0 ok dequeue null\n";
    for (kind, unordered) in [("fifo", false), ("bag", true)] {
        let two = format!(r#"{{"ordeal":1,"model":"queue","queue":"{kind}","init":[1,2]}}"#);
        assert_verdict(&two, &format!("{first}{second}{empty}"), true);
        assert_verdict(&two, &format!("{second}{first}"), unordered);
        assert_verdict(&two, &format!("{first}{first}"), false);
        assert_verdict(&two, empty, false);
        let none = format!(r#"{{"ordeal":1,"model":"queue","queue":"{kind}","init":null}}"#);
        assert_verdict(&none, empty, true);
    }
    let held = r#"{"ordeal":1,"model":"lock","init":"ann"}"#;
    assert_verdict(held, "0 invoke acquire \"bob\"\n0 ok acquire \"bob\"\n", false);
    assert_verdict(held, "0 invoke release \"ann\"\n0 ok release \"ann\"\n", true);
}

#[test]
fn a_model_that_starts_empty_rejects_another_initial_value() {
    for model in ["list-append", "long-fork", "bank", "watch", "monotonic"] {
        let check_with_init = |init: &str| {
            let header = format!(r#"{{"ordeal":1,"model":"{model}","init":{init}}}"#);
            check(&history(&header, ""), &CheckOptions::default())
        };
        assert!(check_with_init("null").is_ok(), "{model}");
        let refused = check_with_init("[1]")
            .expect_err("it cannot begin so")
            .to_string();
        assert!(
            refused.contains(model) && refused.contains("\"init\" is [1]"),
            "{refused}"
        );
    }
}

/// A missing account has the header's `untouched-balance` until a transfer involves it.
#[test]
fn a_bank_that_forgot_everything_does_not_add_up() {
    let bank = r#"{"ordeal":1,"model":"bank","total-amount":10,"untouched-balance":5}"#;
    let moved = "0 invoke transfer {\"from\":0,\"to\":1,\"amount\":5}\n0 ok transfer {\"from\":0,\"to\":1,\"amount\":5}\n";
    let nothing = "1 invoke read null\n1 ok read {\"0\":null,\"1\":null}\n";
    assert_verdict(bank, &format!("{nothing}{moved}"), true);
    assert_verdict(bank, &format!("{moved}{nothing}"), false);
}

/// Reads that never saw a write could not have shown a fork.
#[test]
fn a_store_that_stands_still_is_no_evidence_against_long_forks() {
    let forks = r#"{"ordeal":1,"model":"long-fork"}"#;
    let wrote =
        "0 invoke txn [[\"w\",1,1]]\n0 ok txn [[\"w\",1,1]]\n1 invoke txn [[\"r\",1,null],[\"r\",2,null]]\n";
    assert_verdict(
        forks,
        &format!("{wrote}1 ok txn [[\"r\",1,1],[\"r\",2,null]]\n"),
        true,
    );
    assert_verdict(
        forks,
        &format!("{wrote}1 ok txn [[\"r\",1,null],[\"r\",2,null]]\n"),
        false,
    );
}
