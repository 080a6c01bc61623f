//! Classification of violations, with an example and near misses for each anomaly.

use checker::history::{Event, EventKind, Header, History, Nanos, ProcessId, Value};
use checker::{CheckOptions, Counterexample, Proof, Verdict, check, verify};
use serde_json::{Value as Json, json};

/// An operation on the key: start, end, node, function, argument and result.
struct Did(u64, u64, &'static str, &'static str, Json, Json);

/// The result of an indeterminate operation.
fn info() -> Json {
    json!("INFO")
}

/// The result of an operation that definitely failed.
fn fail() -> Json {
    json!("FAIL")
}

/// The result of a cas that found `current` instead of the expected value.
fn found(current: Json) -> Json {
    json!({ "mismatch": current })
}

fn history(operations: &[Did]) -> History {
    let mut events: Vec<(u64, bool, Event)> = Vec::new();
    for (process, Did(from, to, node, f, input, result)) in operations.iter().enumerate() {
        let value = Value::from(input.clone());
        let mut event = Event::new(
            0,
            Nanos(from * 1_000_000),
            ProcessId(process as u64),
            EventKind::Invoke,
            *f,
            value,
        );
        event.key = Some(Value::from("k"));
        let mut ended = event.clone();
        events.push((*from, false, event));
        ended.time = Nanos(to * 1_000_000);
        ended.node = Some((*node).to_owned());
        if *result == info() {
            ended.kind = EventKind::Info;
        } else if *result == fail() {
            ended.kind = EventKind::Fail;
            ended.error = Some("no leader".to_owned());
        } else if let Some(current) = result.get("mismatch") {
            ended.kind = EventKind::Fail;
            ended.error = Some("mismatch".to_owned());
            ended.current = Some(Value::from(current.clone()));
        } else {
            ended.kind = EventKind::Ok;
            if *f == "get" {
                ended.value = Value::from(result.clone());
            }
        }
        events.push((*to, true, ended));
    }
    events.sort_by_key(|(at, ends, _)| (*at, *ends));
    let events = events.into_iter().enumerate().map(|(index, (.., mut event))| {
        event.index = index as u64;
        event
    });
    History::from_events(Header::for_model("kv"), events.collect()).expect("a history")
}

fn counterexample_of(operations: &[Did]) -> Counterexample {
    let history = history(operations);
    let analysis = check(&history, &CheckOptions::default()).expect("checked");
    // The proof verifier rebuilds the same explanation.
    let json = serde_json::to_value(&analysis).expect("plain data");
    let proof = verify(
        &json.to_string(),
        &history,
        &CheckOptions::default(),
        checker::Required::Any,
    )
    .expect("a proof");
    assert!(matches!(proof, Proof::Holds { .. }), "{proof:?}");
    match analysis.verdict {
        Verdict::Illegal(found) => *found,
        other => panic!("illegal, not {other:?}"),
    }
}

/// Asserts the anomaly's name, and that the explanation contains `says`.
fn is(operations: &[Did], anomaly: &str, says: &str) {
    let found = counterexample_of(operations);
    let name = serde_json::to_value(found.anomaly).expect("a name");
    assert_eq!(name, anomaly, "{}", found.sentence);
    assert!(found.sentence.contains(says), "{says}: {}", found.sentence);
}

fn set(from: u64, to: u64, value: i64) -> Did {
    Did(from, to, "n1", "set", json!(value), json!("ok"))
}

fn get(from: u64, to: u64, node: &'static str, value: Json) -> Did {
    Did(from, to, node, "get", Json::Null, value)
}

fn append(from: u64, to: u64, piece: &str) -> Did {
    Did(from, to, "n1", "append", json!(piece), json!("ok"))
}

fn cas(from: u64, to: u64, old: Json, new: i64) -> Did {
    Did(from, to, "n1", "cas", json!([old, new]), json!("ok"))
}

#[test]
fn an_old_answer_is_a_stale_read_when_the_new_value_turns_up_later() {
    let stale = [
        set(0, 1, 4),
        set(2, 3, 5),
        get(4, 5, "n2", json!(4)),
        get(6, 7, "n3", json!(5)),
    ];
    is(&stale, "stale-read", "5 was not lost");
    // Reading a later write also shows that nothing was lost.
    let replaced = [
        set(0, 1, 4),
        set(2, 3, 5),
        get(4, 5, "n2", json!(4)),
        set(6, 7, 6),
        get(8, 9, "n3", json!(6)),
    ];
    is(&replaced, "stale-read", "the response was stale");
    // One node keeps returning the old value, but other nodes show that the write was not lost.
    let slow = [
        set(0, 1, 4),
        set(2, 3, 5),
        get(4, 5, "n2", json!(4)),
        get(6, 7, "n3", json!(5)),
        get(8, 9, "n2", json!(4)),
        get(10, 11, "n2", json!(5)),
    ];
    is(&slow, "stale-read", "was not lost");
}

#[test]
fn an_old_answer_is_a_lost_write_when_everybody_agrees_on_it_from_then_on() {
    let lost = [
        set(0, 1, 4),
        set(2, 3, 5),
        get(4, 5, "n2", json!(4)),
        get(6, 7, "n3", json!(4)),
        get(8, 9, "n1", json!(4)),
    ];
    is(&lost, "lost-write", "5 is lost: 2 other responses agree");
    // The value was read once and is lost afterwards.
    let seen = [
        set(0, 1, 4),
        set(2, 3, 5),
        get(4, 5, "n1", json!(5)),
        get(6, 7, "n2", json!(4)),
        get(8, 9, "n1", json!(4)),
    ];
    is(&seen, "lost-write", "5 is lost");
}

#[test]
fn nodes_that_still_disagree_when_nobody_writes_have_diverged() {
    let apart = [
        set(0, 1, 4),
        set(2, 3, 5),
        get(4, 5, "n2", json!(4)),
        get(6, 7, "n1", json!(5)),
        get(8, 9, "n2", json!(4)),
    ];
    is(&apart, "divergence", "the nodes hold different values");
    // The same reads, but writes have not stopped yet, so n2 may only be lagging.
    let late = [
        set(0, 1, 4),
        set(2, 3, 5),
        get(4, 5, "n2", json!(4)),
        get(6, 7, "n1", json!(5)),
        get(8, 9, "n2", json!(4)),
        set(10, 11, 6),
    ];
    is(&late, "stale-read", "was not lost");
}

#[test]
fn a_deleted_value_that_stays_is_resurrected() {
    let delete = || Did(2, 3, "n1", "delete", Json::Null, json!("ok"));
    let back = [
        set(0, 1, 4),
        delete(),
        get(4, 5, "n2", json!(4)),
        get(6, 7, "n3", json!(4)),
    ];
    is(&back, "resurrected-value", "4 is back");
    let stale = [
        set(0, 1, 4),
        delete(),
        get(4, 5, "n2", json!(4)),
        get(6, 7, "n3", Json::Null),
    ];
    is(&stale, "stale-read", "was not lost");
}

#[test]
fn two_cas_at_once_on_one_value_are_not_atomic_but_one_after_the_other_the_first_is_lost() {
    let both = [set(0, 1, 1), cas(2, 5, json!(1), 2), cas(3, 6, json!(1), 3)];
    is(&both, "non-atomic-cas", "both succeeded on the same value");
    let lost = [
        set(0, 1, 1),
        cas(2, 3, json!(1), 2),
        cas(4, 5, json!(1), 3),
        get(6, 7, "n2", json!(3)),
    ];
    is(&lost, "lost-write", "2 is lost");
}

#[test]
fn a_cas_that_wrote_over_what_came_between_is_not_atomic() {
    // 5 was written during the cas, yet the cas replaced 1 with 2.
    let torn = [
        set(0, 1, 1),
        cas(2, 9, json!(1), 2),
        set(3, 4, 5),
        get(5, 6, "n1", json!(5)),
        get(10, 11, "n1", json!(2)),
    ];
    is(&torn, "non-atomic-cas", "");
    // The cas is correct; the read is stale.
    let stale = [
        set(0, 1, 1),
        cas(2, 3, json!(1), 2),
        get(4, 5, "n2", json!(1)),
        get(6, 7, "n1", json!(2)),
    ];
    is(&stale, "stale-read", "2 was not lost");
}

#[test]
fn a_value_of_a_failed_write_is_distinguished_from_one_never_written() {
    let failed = [
        Did(0, 1, "n1", "set", json!(4), fail()),
        get(2, 3, "n2", json!(4)),
    ];
    is(
        &failed,
        "failed-write-visible",
        "from 0.000 s to 0.001 s was reported as failed",
    );
    let refused = [
        set(0, 1, 1),
        Did(2, 3, "n1", "cas", json!([7, 4]), found(json!(1))),
        get(4, 5, "n2", json!(4)),
    ];
    is(
        &refused,
        "divergence",
        "from 0.002 s to 0.003 s would have, but it failed, reporting 1 instead of the expected value",
    );
    let twice = [
        set(0, 1, 7),
        Did(2, 3, "n1", "cas", json!([7, 4]), found(json!(4))),
        get(4, 5, "n2", json!(4)),
    ];
    is(&twice, "failed-write-visible", "no client wrote 4");
    let nobody = [set(0, 1, 1), get(2, 3, "n2", json!(4))];
    is(&nobody, "phantom-value", "no client ever wrote 4");
    let text = [
        append(0, 1, "1,"),
        Did(2, 3, "n1", "append", json!("2,"), fail()),
        get(4, 5, "n2", json!("1,2,")),
    ];
    is(&text, "failed-write-visible", "was reported as failed");
}

#[test]
fn a_piece_that_stands_twice_was_applied_twice() {
    let twice = [
        append(0, 1, "1,"),
        append(2, 3, "2,"),
        get(4, 5, "n1", json!("1,2,1,")),
    ];
    is(&twice, "duplicate", "contains 1, twice, but it was appended once");
    // An indeterminate append may take effect at any time, but only once.
    let unknown = [
        Did(0, 1, "n1", "append", json!("1,"), info()),
        append(2, 3, "2,"),
        get(4, 5, "n1", json!("1,2,1,")),
    ];
    is(&unknown, "duplicate", "appended once");
    // A piece does not match inside a longer one.
    let phantom = [append(0, 1, "1,"), get(2, 3, "n1", json!("1,11,"))];
    is(&phantom, "phantom-value", "no client had appended 11,");
}

#[test]
fn a_text_that_lacks_a_piece_is_stale_lost_or_of_a_node_that_went_another_way() {
    let begun = || vec![append(0, 1, "1,"), append(2, 3, "2,")];
    let with = |reads: Vec<Did>| [begun(), reads].into_iter().flatten().collect::<Vec<_>>();
    let stale = with(vec![get(4, 5, "n2", json!("1,")), get(6, 7, "n2", json!("1,2,"))]);
    is(&stale, "stale-read", "; 2 was not lost");
    let lost = with(vec![get(4, 5, "n2", json!("1,")), get(6, 7, "n3", json!("1,"))]);
    is(&lost, "lost-write", "; 2 is lost");
    // The read has the second piece but not the first, so it is not merely stale.
    let gap = with(vec![get(4, 5, "n2", json!("2,")), get(6, 7, "n3", json!("1,2,"))]);
    is(&gap, "divergence", "");
    let order = with(vec![
        get(4, 5, "n2", json!("2,1,")),
        get(6, 7, "n3", json!("1,2,")),
    ]);
    assert_eq!(
        serde_json::to_value(counterexample_of(&order).anomaly).expect("a name"),
        "divergence"
    );
}

#[test]
fn a_read_string_that_shrinks_is_classified_by_what_becomes_of_it() {
    let unknown = || Did(0, 1, "n1", "append", json!("1,"), info());
    let back = [
        unknown(),
        get(2, 3, "n1", json!("1,")),
        get(4, 5, "n2", Json::Null),
    ];
    is(&back, "reads-go-backwards", "lacks 1, but");
    let stale = [
        unknown(),
        get(2, 3, "n1", json!("1,")),
        get(4, 5, "n2", Json::Null),
        get(6, 7, "n2", json!("1,")),
    ];
    is(&stale, "stale-read", "; 1 was not lost");
}
