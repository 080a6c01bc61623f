//! Tests of the log checker that the comparison with brute force does not cover: final polls, extra event fields,
//! formats and malformed input.

use serde_json::{Value as Json, json};

use super::{Script, counts, run, verdict};

/// Values 10, 11 and 12 at offsets 0, 2 and 4 of key 7.
fn sent() -> Script {
    let mut script = Script::new(json!({ "model": "kafka-log" }));
    for n in 0..3 {
        script.event(0, "invoke", "send", json!([["send", 7, 10 + n]]));
        script.event(0, "ok", "send", json!([["send", 7, [2 * n, 10 + n]]]));
    }
    script
}

impl Script {
    /// Polls the messages with these indexes, and returns the completion.
    fn poll(&mut self, indexes: &[u64]) -> &mut Json {
        let pairs: Vec<Json> = indexes.iter().map(|n| json!([2 * n, 10 + n])).collect();
        self.event(1, "invoke", "poll", json!([["poll"]]));
        self.event(1, "ok", "poll", json!([["poll", { "7": pairs }]]))
    }

    fn assign(&mut self, f: &str, seeks: bool) {
        self.event(1, "invoke", f, json!([7]))["seek-to-beginning?"] = json!(seeks);
        self.event(1, "ok", f, json!([7]));
    }
}

#[test]
fn an_unseen_value_is_lost_only_after_a_final_poll_found_the_end() {
    let mut script = sent();
    script.poll(&[0, 1]);
    script.poll(&[]);
    assert_eq!(verdict(&script.check()), "unknown");
    script.poll(&[])["final?"] = json!(true);
    assert_eq!(verdict(&script.check()), "unseen");
    script.poll(&[2]);
    assert_eq!(verdict(&script.check()), "valid");
}

#[test]
fn an_indeterminate_poll_may_have_taken_a_value_unless_a_consumer_began_before_it() {
    for (seeks, expected) in [(false, "unknown"), (true, "lost-write")] {
        let mut script = sent();
        script.event(2, "invoke", "poll", json!([["poll"]]));
        script.assign("assign", seeks);
        script.poll(&[1, 2]);
        assert_eq!(verdict(&script.check()), expected);
    }
}

#[test]
fn a_consumer_may_move_after_a_seek_a_rebalance_or_a_subscribe() {
    for (f, seeks, expected) in [
        ("assign", false, "nonmonotonic-poll"),
        ("assign", true, "valid"),
        ("subscribe", false, "valid"),
    ] {
        let mut script = sent();
        script.poll(&[0, 1, 2]);
        script.assign(f, seeks);
        script.poll(&[0]);
        assert_eq!(verdict(&script.check()), expected, "{f} {seeks}");
    }
    for (key, expected) in [(7, "valid"), (8, "int-nonmonotonic-poll")] {
        let mut script = sent();
        script.poll(&[0, 1, 2, 0])["rebalance-log"] = json!([{ "keys": [key] }]);
        assert_eq!(verdict(&script.check()), expected);
    }
}

#[test]
fn a_poll_is_read_alike_in_any_order_of_its_keys() {
    let mut script = sent();
    script.poll(&[0, 2])["value"][0][1]["8"] = json!([]);
    let swapped = script
        .text()
        .replace(r#""7":[[0,10],[4,12]],"8":[]"#, r#""8":[],"7":[[0,10],[4,12]]"#);
    assert_ne!(swapped, script.text());
    let convert = |text: &str| run(&["convert", "--to", "jsonl"], text);
    assert_eq!(convert(&swapped).0, 0, "{}", convert(&swapped).1);
    assert!(convert(&swapped).1.contains(r#"{"7":[[0,10],[4,12]],"8":[]}"#));
    assert_eq!(
        counts(&script.check()),
        [("lost-write", 1), ("int-poll-skip", 1)].into()
    );
    assert!(
        run(&["check"], &swapped)
            .1
            .contains("found lost-write (1), int-poll-skip (1)")
    );
}

#[test]
fn jepsens_edn_is_recognised() {
    let history = "
        {:index 0 :process 0 :type :invoke :f :assign :value [:x] :seek-to-beginning? true}
        {:index 1 :process 0 :type :ok :f :assign :value [:x]}
        {:index 2 :process 0 :type :invoke :f :txn :value [[:send :x :a] [:send :x :b]]}
        {:index 3 :process 0 :type :ok :f :txn :value [[:send :x [0 :a]] [:send :x [5 :b]]]}
        {:index 4 :process 1 :type :invoke :f :crash}
        {:index 5 :process 1 :type :info :f :crash}
        {:index 6 :process 2 :type :invoke :f :poll :value [[:poll]]}
        {:index 7 :process 0 :type :invoke :f :poll :value [[:poll]]}
        {:index 8 :process 0 :type :ok :f :poll :value [[:poll {:x [[5 :b]]}]]}";
    for arguments in [&["check"][..], &["check", "-m", "kafka"]] {
        let (code, printed) = run(arguments, history);
        assert!(
            code == 1 && printed.contains("on key x, a (offset 0) was lost"),
            "{printed}"
        );
    }
    assert_eq!(
        run(&["check"], &history.replace("{:x [[5", "{:x [[0 :a] [5")).0,
        0
    );
}

#[test]
fn malformed_logs_are_refused() {
    for (f, value, expected) in [
        ("send", json!([["send", 7, 10]]), "also sent on line 2"),
        ("send", json!(5), "a list of [send key value]"),
        (
            "send",
            json!([["send", 7, ["x", 1]]]),
            "a list of [send key value]",
        ),
        ("poll", json!([["poll", [1]]]), "a list of [send key value]"),
        ("assign", json!(7), "a list of keys"),
        ("commit", json!(7), "unknown function"),
    ] {
        let mut script = sent();
        script.event(1, "invoke", f, value);
        let error = script.try_check().expect_err(f);
        assert!(error.contains(expected), "{error}");
    }
}

/// After [`sent`], one consumer's operations. Digits are the indexes that a poll returns, `-` is an empty poll, `end` a
/// final one, and `?` one without a result. `n1:01` is a read of the whole log through a node, as a run records it.
fn story(operations: &str) -> Script {
    let mut script = sent();
    let indexes = |word: &str| -> Vec<u64> {
        word.chars()
            .filter_map(|it| it.to_digit(10))
            .map(u64::from)
            .collect()
    };
    for (process, word) in (2..).zip(operations.split(' ')) {
        match (word, word.split_once(':')) {
            ("rewind", _) => script.assign("assign", true),
            ("end", _) => script.poll(&[])["final?"] = json!(true),
            ("?", _) => script.poll(&[])["value"] = json!([["poll"]]),
            (_, Some((node, held))) => {
                let pairs: Json = indexes(held).iter().map(|n| json!([2 * n, 10 + n])).collect();
                script.event(process, "invoke", "poll", json!([["poll"], ["poll"]]))["node"] = json!(node);
                let polls = json!([["poll", { "7": pairs }], ["poll", { "7": [] }]]);
                script.event(process, "ok", "poll", polls)["final?"] = json!(true);
            }
            _ => {
                script.poll(&indexes(word));
            }
        }
    }
    script
}

#[test]
fn a_read_from_the_beginning_holds_every_message_unless_it_expired() {
    for (operations, expected, with_retention) in [
        ("012 rewind - 01 2 end", "valid", "valid"),
        ("012 rewind 12", "lost-write", "valid"),
        ("012 rewind 01 end", "lost-write", "lost-write"),
        ("012 rewind 01 end 2", "valid", "valid"),
        ("012 rewind - end", "lost-write", "valid"),
        ("012 rewind end", "unknown", "unknown"),
        ("012 rewind -", "unknown", "unknown"),
        ("rewind end", "unknown", "unknown"),
        ("012 n1:2", "lost-write", "valid"),
        ("012 n1:", "lost-write", "valid"),
        ("n1:", "unseen", "unknown"),
        ("012 n1:02", "int-poll-skip", "int-poll-skip"),
        ("0 2 n1:2", "lost-write", "valid"),
        ("0 2 n1:12", "lost-write", "poll-skip"),
        ("n1:012 n2:12", "lost-write", "valid"),
        ("n1:012 n2:01", "unknown", "unknown"),
        ("n2:01 n1:012 n2:012", "valid", "valid"),
        ("12 rewind ?", "unknown", "unknown"),
        ("012 rewind ?", "unknown", "unknown"),
        ("0 ? 2 n1:012", "valid", "valid"),
    ] {
        let mut script = story(operations);
        assert_eq!(verdict(&script.check()), expected, "{operations}");
        script.0[0]["retention"] = json!(true);
        assert_eq!(
            verdict(&script.check()),
            with_retention,
            "{operations}, with retention"
        );
    }
}

#[test]
fn retention_is_a_flag_or_a_boolean_and_is_named_in_a_pass() {
    let mut script = story("012 n1:2");
    let (code, printed) = run(&["check", "--retention"], &script.text());
    assert!(code == 0 && printed.contains("deleted 2 of 3"), "{printed}");
    script.0[0]["retention"] = json!("7d");
    assert!(
        script
            .try_check()
            .expect_err("refused")
            .contains("use true or false")
    );
}

#[test]
fn sends_may_go_back_after_their_key_was_unassigned() {
    for (f, kind, key, expected) in [
        ("subscribe", "ok", 8, false),
        ("assign", "info", 8, false),
        ("assign", "fail", 8, true),
        ("assign", "ok", 7, true),
    ] {
        let mut script = sent();
        script.event(0, "invoke", f, json!([key]));
        script.event(0, kind, f, json!([key]));
        script.event(0, "invoke", "send", json!([["send", 7, 20]]));
        script.event(0, "ok", "send", json!([["send", 7, [1, 20]]]));
        assert_eq!(
            counts(&script.check()).contains_key("nonmonotonic-send"),
            expected,
            "{f} {kind} {key}"
        );
    }
}

#[test]
fn torn_transaction_is_found_without_offsets() {
    let (half, rest, end) = (
        json!(["poll", {"a": [[0, 1]]}]),
        json!(["poll", {"b": [[1, 3]]}]),
        json!(["poll", {"b": []}]),
    );
    let whole = json!(["poll", {"b": [[0, 2], [1, 3]]}]);
    for (f, polls, expected) in [
        ("txn", json!([[half], [rest], [end]]), "unseen"),
        ("txn", json!([[half, rest, end]]), "unseen"),
        // It may have committed after the end of `b` was read.
        ("txn", json!([[rest, end, half]]), "unknown"),
        ("txn", json!([[rest, end], [half]]), "unknown"),
        ("txn", json!([[rest, end]]), "valid"),
        ("txn", json!([[half, whole, end]]), "valid"),
        ("send", json!([[half, rest, end]]), "valid"),
    ] {
        let mut script = Script::new(json!({ "model": "kafka-log" }));
        script.event(0, "invoke", f, json!([["send", "a", 1], ["send", "b", 2]]));
        script.event(1, "invoke", "send", json!([["send", "b", 3]]));
        script.event(1, "ok", "send", json!([["send", "b", [1, 3]]]));
        for steps in polls.as_array().expect("a list") {
            script.event(
                2,
                "invoke",
                "poll",
                json!(vec![["poll"]; steps.as_array().expect("a list").len()]),
            );
            script.event(2, "ok", "poll", steps.clone())["final?"] = json!(true);
        }
        assert_eq!(verdict(&script.check()), expected, "{f} {polls}");
    }
}
