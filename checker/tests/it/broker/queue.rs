//! The queue: scenarios under each promise, and a simulated broker.

use std::collections::{BTreeSet, VecDeque};

use checker::generate::seeds;
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value as Json, json};

use super::{Script, run, verdict};

/// Operations that do not overlap, separated by semicolons: a function, then optionally `?` if it is indeterminate or
/// `!` if it failed, then its value.
fn script(promise: &str, operations: &str) -> Script {
    let mut script = Script::new(json!({ "model": "broker-queue", "promise": promise }));
    let mut process = 0;
    for operation in operations.split(';').map(str::trim) {
        let (name, value) = operation.split_once(' ').unwrap_or((operation, "null"));
        let value: Json = serde_json::from_str(value).expect("JSON");
        let f = name.trim_end_matches(['?', '!']);
        let kind = match &name[f.len()..] {
            "?" => "info",
            "!" => "fail",
            _ => "ok",
        };
        let argument = if matches!(f, "publish" | "ack" | "enqueue") {
            value.clone()
        } else {
            Json::Null
        };
        script.event(process, "invoke", f, argument);
        script.event(process, kind, f, value);
        process += u64::from(kind == "info");
    }
    script
}

#[test]
fn each_promise_forbids_its_own_anomalies() {
    const AFTER_ACK: &str = "redelivered-after-ack";
    let scenarios = [
        ("publish 1; receive 1; ack 1; drain []", ["valid"; 3]),
        ("publish 1; publish 2; drain [2]", ["lost", "valid", "lost"]),
        (
            "publish 1; publish 2; receive 1; receive 2; ack 2; drain []",
            ["lost", "valid", "lost"],
        ),
        (
            "publish? 1; publish 2; receive 1; ack! 1; drain [2]",
            ["lost", "valid", "lost"],
        ),
        (
            "publish 1; publish 2; receive?; receive 2; ack 2; drain []",
            ["lost", "valid", "lost"],
        ),
        ("publish 1; drain [1, 7]", ["unexpected"; 3]),
        ("publish 1; publish! 2; drain [1, 2]", ["unexpected"; 3]),
        ("receive 1; publish 1; drain []", ["unexpected"; 3]),
        (
            "publish 1; receive 1; receive 1; ack 1; drain []",
            ["valid", "redelivered", "valid"],
        ),
        (
            "publish 1; receive 1; ack 1; drain [1]",
            ["valid", AFTER_ACK, AFTER_ACK],
        ),
        (
            "publish 1; receive 1; ack? 1; drain [1]",
            ["valid", "redelivered", "valid"],
        ),
        ("publish 1; receive 1; ack 1; ack 1; drain []", ["valid"; 3]),
        ("publish 1; drain [1, 1]", ["valid", "duplicated", "duplicated"]),
        (
            "publish 1; receive 1; receive 1; drain []",
            ["valid", "duplicated", "duplicated"],
        ),
        ("publish 1; receive 1; ack? 1; drain []", ["valid"; 3]),
        ("publish 1; publish? 2; publish? 3; drain [1, 3]", ["valid"; 3]),
        ("publish 1; receive 1; ack 1", ["valid"; 3]),
        ("publish 1; receive 1", ["valid"; 3]),
        // The verdict is unknown if a message may still be queued, or if an indeterminate operation may have taken it.
        ("publish 1; receive 1; ack! 1", ["unknown"; 3]),
        ("publish 1; publish 2; receive 1; ack 1", ["unknown"; 3]),
        ("publish 1; publish 2; drain? [1]", ["unknown"; 3]),
        ("publish 1; drain [1]; publish 2", ["unknown"; 3]),
        ("publish 1; publish 2; drain? [1]; drain [2]", ["valid"; 3]),
        (
            "publish 1; publish 2; drain?; drain [2]",
            ["unknown", "valid", "unknown"],
        ),
        (
            "publish 1; publish 2; receive?; drain [2]",
            ["unknown", "valid", "unknown"],
        ),
        (
            "publish 1; publish 2; publish 3; receive?; drain [2]",
            ["lost", "valid", "lost"],
        ),
        ("publish 1; drain []", ["lost", "unknown", "lost"]),
        ("publish! 1; drain []", ["unknown"; 3]),
    ];
    for (operations, expected) in scenarios {
        let found = ["at-least-once", "at-most-once", "exactly-once"]
            .map(|promise| verdict(&script(promise, operations).check()));
        assert_eq!(found, expected, "{operations}");
    }
}

#[test]
fn order_is_that_of_first_deliveries() {
    for (operations, expected) in [
        (
            "publish 1; publish 2; receive 2; ack 2; drain [1]",
            "out-of-order",
        ),
        ("publish 1; publish 2; drain [2, 1]", "out-of-order"),
        (
            "publish 1; publish 2; receive 1; receive 2; ack 2; drain [1]",
            "valid",
        ),
        ("publish 1; publish 2; receive 1; ack! 1; drain [2, 1]", "valid"),
        ("publish? 1; publish 2; drain [2, 1]", "valid"),
        (
            "publish 1; publish 2; receive?; receive 2; ack 2; drain [1]",
            "valid",
        ),
        (
            "publish 1; publish 2; receive 2; ack 2; receive?; drain [1]",
            "out-of-order",
        ),
        (
            "publish 1; publish 2; publish 3; receive?; receive 3; ack 3; drain [1, 2]",
            "out-of-order",
        ),
    ] {
        assert_eq!(
            verdict(&script("at-least-once,ordered", operations).check()),
            expected,
            "{operations}"
        );
        assert_eq!(
            verdict(&script("at-least-once", operations).check()),
            "valid",
            "{operations}"
        );
    }
}

/// A FIFO broker with four clients. An operation takes effect between its events, and its response may be lost, which
/// requeues what the client held. Returns the history, and whether the broker dropped a confirmed message.
fn simulate(seed: u64, drops: f64) -> (Script, bool) {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let mut script = Script::new(json!({ "model": "broker-queue", "promise": "exactly-once,ordered" }));
    let (mut ready, mut dropped) = (VecDeque::from([0]), false);
    for (kind, f, value) in [("invoke", "publish", 0), ("ok", "publish", 0)] {
        script.event(99, kind, f, json!(value));
    }
    // An acknowledgement in every history tells the checker that receiving does not consume.
    for kind in ["invoke", "fail"] {
        script.event(99, kind, "ack", json!(0));
    }
    let mut processes = [0, 1, 2, 3];
    let mut held: [Option<u64>; 4] = [None; 4];
    let mut open: [Option<(&str, Json, bool)>; 4] = Default::default();
    for turn in 1.. {
        let client = random.random_range(0..4);
        match open[client].take() {
            None if turn > 150 && open.iter().all(Option::is_none) => break,
            None if turn > 150 => {}
            None => {
                let (f, value) = match held[client] {
                    Some(message) => ("ack", json!(message)),
                    None if random.random_bool(0.6) => ("publish", json!(turn)),
                    None => ("receive", Json::Null),
                };
                script.event(processes[client], "invoke", f, value.clone());
                open[client] = Some((f, value, false));
            }
            Some((f, mut value, false)) if random.random_bool(0.95) => {
                match f {
                    "publish" if random.random_bool(drops) => {
                        dropped = true;
                        script.event(processes[client], "ok", f, value);
                        continue;
                    }
                    "publish" => ready.extend(value.as_u64()),
                    "ack" => held[client] = None,
                    _ => {
                        held[client] = ready.pop_front();
                        value = json!(held[client]);
                    }
                }
                open[client] = Some((f, value, true));
            }
            Some((f, value, true)) if random.random_bool(0.9) => {
                script.event(processes[client], "ok", f, value);
            }
            Some((f, ..)) => {
                script.event(processes[client], "info", f, Json::Null);
                processes[client] += 4;
                ready.extend(held[client].take());
            }
        }
    }
    ready.extend(held.into_iter().flatten());
    script.event(1000, "invoke", "drain", Json::Null);
    script.event(1000, "ok", "drain", json!(ready));
    (script, dropped)
}

/// Whether the four clients tried to acknowledge every message that was confirmed or delivered.
fn is_all_consumed(script: &Script) -> bool {
    let acks = || {
        script
            .0
            .iter()
            .filter(|event| event["f"] == "ack" && event["process"] != 99)
    };
    let mut known = script
        .0
        .iter()
        .filter(|event| event["type"] == "ok" && !event["value"].is_null());
    known.all(|event| acks().any(|ack| ack["value"] == event["value"]))
}

#[test]
fn a_simulated_broker_is_invalid_exactly_if_it_drops_a_message() {
    let mut seen = BTreeSet::new();
    for seed in seeds(0, crate::scaled(400)) {
        let (mut script, dropped) = simulate(seed, 0.02);
        let expected = if dropped { "lost" } else { "valid" };
        assert_eq!(verdict(&script.check()), expected, "seed {seed}");
        seen.insert(expected);
        script.0.pop();
        assert_eq!(
            verdict(&script.check()),
            if is_all_consumed(&script) {
                "valid"
            } else {
                "unknown"
            },
            "seed {seed}, with the drain cut short"
        );
    }
    assert_eq!(seen.len(), 2);
}

#[test]
fn malformed_queues_are_refused() {
    for (promise, operations, expected) in [
        ("at-least-once", "publish 1; publish 1", "also sent on line 2"),
        ("at-least-once", "publish 1; drain 1", "returns a list"),
        ("at-least-once", "publish 1; pop", "unknown function"),
        ("twice", "publish 1", "unknown promise"),
    ] {
        let error = script(promise, operations).try_check().expect_err(operations);
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn the_command_recognises_a_queue_and_takes_a_promise() {
    let mut script = script("", "publish 1; receive 1; ack 1; drain [1]");
    script.0.remove(0);
    let (code, printed) = run(&["check"], &script.text());
    assert!(
        code == 0 && printed.contains("redelivered-after-ack (1, allowed)"),
        "{printed}"
    );
    let strict = ["-m", "broker-queue", "--promise", "exactly-once"];
    for (command, expected) in [
        (&["check"][..], 1),
        (&["explain"], 1),
        (&["render", "-o", "-"], 0),
    ] {
        let (code, printed) = run(&[command, &strict].concat(), &script.text());
        assert!(
            code == expected && printed.contains("message 1 was redelivered after its ack"),
            "{printed}"
        );
    }
    assert_eq!(
        run(&["check", "--stream", "-m", "broker-queue"], &script.text()).0,
        0
    );
    for refused in [
        &["check", "-c", "sequential"][..],
        &["check", "--checker", "sequential"],
        &["minimize", "--promise", "exactly-once"],
    ] {
        let (code, printed) = run(refused, &script.text());
        assert_eq!(code, 254, "{refused:?}: {printed}");
    }
}

#[test]
fn a_timeout_excuses_order_only_if_redelivery_is_allowed() {
    for blind in ["receive?", "drain?"] {
        let operations = format!("publish 1; publish 2; {blind}; drain [2, 1]");
        assert_eq!(
            verdict(&script("at-most-once,ordered", &operations).check()),
            "out-of-order"
        );
        assert_eq!(
            verdict(&script("at-least-once,ordered", &operations).check()),
            "valid"
        );
    }
}

#[test]
fn a_pass_names_what_it_could_not_check() {
    for (operations, is_partial) in [
        ("publish 1; receive 1; ack 1", true),
        ("publish 1; receive 1; ack? 1; drain []", true),
        ("publish 1; receive 1; ack 1; drain []", false),
    ] {
        let (code, printed) = run(&["check"], &script("exactly-once", operations).text());
        assert_eq!(
            (code, printed.contains("only partly checked")),
            (0, is_partial),
            "{printed}"
        );
    }
}

#[test]
fn total_queue_counts_values_in_any_order() {
    for (operations, expected) in [
        ("enqueue 1; enqueue 2; dequeue 2; drain [2, 1]", "valid"),
        ("enqueue? 1; enqueue! 2; enqueue 3; dequeue 3; dequeue 2", "valid"),
        ("enqueue 1; enqueue 1; drain [1, 1]", "valid"),
        ("enqueue 1; enqueue 1; drain [1]", "lost"),
        ("enqueue 1; dequeue", "lost"),
        ("enqueue 1; dequeue! \"exhausted\"", "lost"),
        ("enqueue 1; enqueue 2; dequeue?; drain []", "lost"),
        ("enqueue 1; drain [1, 2]", "unexpected"),
        ("enqueue 1; enqueue 2; dequeue?; drain [2]", "unknown"),
        ("enqueue 1; drain [1]; enqueue 2; dequeue!", "unknown"),
        ("enqueue! 1; drain []", "unknown"),
    ] {
        let mut script = script("", operations);
        script.0[0] = json!({ "ordeal": 1, "model": "total-queue" });
        assert_eq!(verdict(&script.check()), expected, "{operations}");
    }
}
