//! Tests the recovery rules that depend on the values of a workload's operations.

use serde_json::{Value, json};

use super::Liveness;
use crate::analysis::made_up::Run;
use crate::analysis::{Conduct, Coverage};

/// The first round after the kill, and the number of rounds.
const HEALED: i64 = 40;
const ROUNDS: i64 = 120;

/// Performs the operations of a run one after another.
struct Client {
    run: Run,
    now: i64,
}

impl Client {
    /// Adds an operation whose input and output are `value`, or which gets an error unless it `works`.
    fn send(&mut self, node: &str, f: &str, key: &str, value: Value, works: bool) {
        self.now += 2;
        let outcome = if works { "ok" } else { "fail" };
        self.run
            .operation(self.now, node, (f, key), value.clone(), (outcome, value));
        if !works {
            self.run.events.last_mut().expect("the completion").1["error"] = "503 broken".into();
        }
    }
}

/// Calls `round` every 100 ms with the round's number. Returns why the run is inconclusive, or "".
fn doubt(model: &str, round: impl Fn(&mut Client, i64)) -> String {
    let mut client = Client {
        run: Run::new(model, 2),
        now: 0,
    };
    for number in 0..ROUNDS {
        client.now = 100 * number;
        round(&mut client, number);
    }
    let measured =
        json!({"event": "measured", "startup_ms": 1, "recovery_limit_ms": 60_000, "planned_rate": 1});
    let run = client
        .run
        .stop("kill", &["n1", "n2"], (100 * HEALED - 20, 100 * HEALED - 10));
    let history = run.note(0, measured).load_over(100 * ROUNDS).history();
    match Liveness::of(&history, &Conduct::of(&history), &Coverage::of(&history)) {
        Liveness::Unremarkable => String::new(),
        Liveness::Doubtful { why, .. } => why,
        Liveness::Violated(incident) => panic!("{}", incident.headline),
    }
}

/// Asserts that the run has a doubt which contains `words` if a request keeps failing after the kill, and none if the
/// request recovers or has never worked. `round` gets the round's number, and whether the request works in it.
#[track_caller]
fn assert_only_stuck_is_doubtful(model: &str, words: &str, round: impl Fn(&mut Client, i64, bool)) {
    let failing_in = |rounds: std::ops::Range<i64>| {
        doubt(model, |it, number| round(it, number, !rounds.contains(&number)))
    };
    let stuck = failing_in(HEALED..ROUNDS);
    assert!(stuck.contains(words), "{stuck}");
    assert_eq!(failing_in(HEALED..2 * HEALED), "", "it recovered");
    assert_eq!(failing_in(0..ROUNDS), "", "it never worked");
}

fn write_one_key_and_two(client: &mut Client, number: i64, works: bool) {
    let [a, b] = ["a", "b"].map(|key| json!(["w", key, number]));
    for node in ["n1", "n2"] {
        client.send(node, "txn", "", json!([a]), true);
        client.send(node, "txn", "", json!([a, b]), works || node == "n1");
        client.send(node, "txn", "", json!([b]), true);
    }
}

#[test]
fn transactions_on_several_keys_must_commit_again() {
    assert_only_stuck_is_doubtful("rw-register", "writes several keys", write_one_key_and_two);
}

#[test]
fn shape_that_usually_fails_may_end_with_many_failures() {
    let round = |it: &mut Client, number| write_one_key_and_two(it, number, number % 6 == 0 && number < 105);
    assert_eq!(doubt("rw-register", round), "");
}

#[test]
fn queue_must_accept_a_second_element_again() {
    assert_only_stuck_is_doubtful("queue", "holds elements", |client, _, works| {
        client.send("n1", "enqueue", "k", json!(1), true);
        client.send("n1", "enqueue", "k", json!(2), works);
        client.send("n1", "dequeue", "k", json!(1), true);
        client.send("n1", "dequeue", "k", json!(works.then_some(2)), true);
    });
}

#[test]
fn keys_that_are_written_once_must_not_keep_failing() {
    assert_only_stuck_is_doubtful("long-fork", "writes each key once", |client, number, works| {
        client.send(
            "n1",
            "txn",
            "",
            json!([["w", number, 1]]),
            works || number % 3 > 0,
        );
    });
}

#[test]
fn each_node_of_a_broker_must_deliver_again() {
    assert_only_stuck_is_doubtful("broker-queue", "n2 delivered nothing", |client, _, works| {
        client.send("n1", "publish", "q", json!(1), true);
        client.send("n2", "receive", "q", json!(works.then_some(1)), true);
        client.send("n1", "receive", "q", json!(1), true);
    });
}

#[test]
fn each_queue_of_a_broker_must_deliver_again() {
    let failing_until = |end| {
        doubt("broker-queue", |client, number| {
            for (queue, works) in [("p", true), ("q", !(HEALED..end).contains(&number))] {
                client.send("n1", "publish", queue, json!(1), true);
                client.send("n1", "receive", queue, json!(works.then_some(1)), true);
            }
        })
    };
    assert!(failing_until(ROUNDS).contains("q delivered nothing"));
    assert_eq!(failing_until(2 * HEALED), "");
}

#[test]
fn empty_polls_count_only_while_messages_are_sent() {
    let with_sends_until = |end| {
        doubt("kafka-log", |client, number| {
            if number < end {
                client.send("n1", "send", "k", json!([["send", "k", [number, number]]]), true);
            }
            let entries = Vec::from_iter((number < HEALED).then_some([number, number]));
            client.send("n1", "poll", "k", json!([["poll", {"k": entries}]]), true);
        })
    };
    assert!(with_sends_until(ROUNDS).contains("n1 delivered nothing"));
    assert_eq!(with_sends_until(HEALED), "");
}
