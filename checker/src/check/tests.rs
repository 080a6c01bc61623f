//! Tests of failing models, and regression histories.

use super::*;
use crate::generate::{Bug, Simulation};
use crate::history::EventKind::{self, Invoke, Ok};
use crate::history::{Event, Header, Nanos, ProcessId};
use crate::model::fragile;

fn asked(history: &History) -> Analysis {
    let options = CheckOptions {
        violations: Violations::All,
        ..CheckOptions::default()
    };
    let question = Question {
        history,
        options: &options,
        budget: &Budget::new(None, None),
        first: None,
    };
    question.run(&fragile::domain(), false).expect("judged")
}

#[test]
fn a_key_on_which_the_model_fails_is_unknown() {
    let history = fragile::history(&[("a", "add", 13, 13), ("b", "add", 1, 1), ("b", "read", 0, 1)]);
    let Verdict::Unknown(limit @ Limit::ModelPanicked { .. }) = asked(&history).verdict else {
        panic!("nobody can say");
    };
    assert_eq!(
        limit.to_string(),
        "the model failed: thirteen is too much (at add 13), key a: 0 of 1 completed operations \
         linearized; fix the model"
    );
}

#[test]
fn a_violation_of_another_key_is_worse_than_a_model_that_fails_and_is_one_if_it_cannot_be_explained() {
    let history = fragile::history(&[("a", "add", 13, 13), ("b", "add", 1, 1), ("b", "read", 0, 5)]);
    let analysis = asked(&history);
    let Verdict::Illegal(found) = analysis.verdict else {
        panic!("{:?}", analysis.verdict);
    };
    assert_eq!(
        found.sentence,
        "no order explains the operations on key b; the model failed while the explanation was built: \
         words fail me (in Model::describe)"
    );
    assert_eq!(analysis.illegal_keys, [Value::from("b")]);
}

/// Two operations append the same string. One append is deleted unobserved, so only the other explains the read.
/// The search must not treat the two as interchangeable.
#[test]
fn an_append_that_left_no_trace_is_not_taken_for_one_that_did() {
    let text = || Value::from("0 ");
    let events = [
        (1, Invoke, "get", Value::Nil),
        (3, Invoke, "set", Value::Int(0)),
        (4, Invoke, "delete", Value::Nil),
        (3, Ok, "set", Value::Int(0)),
        (0, Invoke, "append", text()),
        (4, Ok, "delete", Value::Nil),
        (4, Invoke, "append", text()),
        (1, Ok, "get", text()),
        (0, Ok, "append", text()),
        (4, Ok, "append", text()),
        (3, Invoke, "get", Value::Nil),
        (3, Ok, "get", text()),
    ];
    let events = events.into_iter().zip(0..);
    is_linearizable(events.map(|((process, kind, f, value), time)| (time, process, kind, f, value)));
}

/// One process completes an operation and invokes the next at the same time as another process invokes one. The
/// file order of these events then differs from their position in the checked order.
#[test]
fn operations_need_not_be_numbered_in_their_order() {
    is_linearizable([
        (0, 1, Invoke, "set", Value::Int(1)),
        (10, 1, Ok, "set", Value::Int(1)),
        (10, 1, Invoke, "get", Value::Nil),
        (10, 2, Invoke, "set", Value::Int(2)),
        (11, 2, Ok, "set", Value::Int(2)),
    ]);
}

/// Asserts that a register history is linearizable. Each event is (time, process, kind, function, value).
fn is_linearizable(events: impl IntoIterator<Item = (u64, u64, EventKind, &'static str, Value)>) {
    let events = events.into_iter().zip(0..);
    let events = events.map(|((time, process, kind, f, value), index)| {
        Event::new(index, Nanos(time), ProcessId(process), kind, f, value)
    });
    let history = History::from_events(Header::for_model("register"), events.collect());
    let history = history.expect("the events pair");
    let verdict = check(&history, &CheckOptions::default()).expect("judged").verdict;
    assert!(matches!(verdict, Verdict::Linearizable(_)), "{verdict:?}");
}

#[test]
fn the_counterexample_is_about_the_key_that_was_asked_for_first() {
    let mut events = Vec::new();
    for (key, read) in [("a", Value::Int(1)), ("b", Value::Int(2)), ("fine", Value::Nil)] {
        for (kind, value) in [(Invoke, Value::Nil), (Ok, read)] {
            let index = events.len() as u64;
            let mut event = Event::new(index, Nanos(index), ProcessId(0), kind, "get", value);
            event.key = Some(Value::from(key));
            events.push(event);
        }
    }
    let history = History::from_events(Header::for_model("kv"), events).expect("a history");
    for (first, expected) in [("a", "a"), ("b", "b"), ("fine", "a"), ("absent", "a")] {
        let analysis = check_key_first(&history, &CheckOptions::default(), Some(&Value::from(first)));
        let Verdict::Illegal(found) = analysis.expect("checked").verdict else {
            panic!("nobody wrote what was read");
        };
        assert_eq!(found.key, Some(Value::from(expected)), "{first} first");
    }
}

#[test]
fn a_key_that_is_hard_to_decide_does_not_delay_a_violation_on_another() {
    let hard = Simulation {
        seed: 1,
        operations: 20_000,
        processes: 10,
        unknown: 0.02,
        bug: Bug::LostUpdates(0.05),
        ..Simulation::default()
    };
    let mut events = Vec::from_iter(hard.events());
    events
        .iter_mut()
        .for_each(|it| it.key = Some(Value::from("hard")));
    let end = events.last().expect("there are events").time;
    for (kind, value) in [(Invoke, Value::Nil), (Ok, Value::Int(1))] {
        let mut event = Event::new(events.len() as u64, end, ProcessId(1 << 20), kind, "get", value);
        event.key = Some(Value::from("plain"));
        events.push(event);
    }
    let history = History::from_events(Header::for_model("kv"), events).expect("a history");
    let (options, budget) = (
        CheckOptions::default(),
        Budget::new(None, None).at_most(1_000_000),
    );
    let question = Question {
        history: &history,
        options: &options,
        budget: &budget,
        first: None,
    };
    let analysis = with_domain(
        &history,
        &model_settings(&history, &options, ModelName::Kv),
        question,
    );
    let Verdict::Illegal(found) = analysis.expect("a domain").expect("checked").verdict else {
        panic!("the value that was read was never written");
    };
    assert_eq!(found.key, Some(Value::from("plain")));
    assert!(!budget.is_over());
}
