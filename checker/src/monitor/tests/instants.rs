//! Tests of the online checker on events with equal timestamps.

use std::thread;
use std::time::{Duration, Instant};

use super::{monitor_of, push, word};
use crate::history::EventKind::{self, Invoke, Ok};
use crate::history::{Event, Header, Nanos, ProcessId, Value};
use crate::monitor::{Monitor, Status};
use crate::verdict::CheckOptions;

fn event(index: u64, time: u64, process: u64, kind: EventKind, f: &'static str, value: Value) -> Event {
    Event::new(index, Nanos(time), ProcessId(process), kind, f, value)
}

/// With a coarse clock, a read completes at the timestamp at which its write is invoked, and the recorder
/// pauses between the two events. No pause, however long, may order them.
#[test]
fn a_pause_within_an_instant_accuses_nobody() {
    let models = [("register", "get", "set"), ("queue", "dequeue", "enqueue")];
    let mut all = models.map(|(model, take, put)| {
        let mut monitor =
            Monitor::looking_always(&Header::for_model(model), &CheckOptions::default()).expect("a model");
        push(&mut monitor, &event(0, 0, 0, Invoke, take, Value::Nil));
        push(&mut monitor, &event(1, 100, 0, Ok, take, Value::Int(2)));
        (monitor, put)
    });
    let begun = Instant::now();
    while begun.elapsed() < Duration::from_millis(1500) {
        for (monitor, put) in &mut all {
            assert_eq!(monitor.look(), Status::Fine, "before {put}");
        }
        thread::sleep(Duration::from_millis(20));
    }
    for (mut monitor, put) in all {
        for event in [
            event(2, 100, 1, Invoke, put, Value::Int(2)),
            event(3, 200, 1, Ok, put, Value::Int(2)),
        ] {
            assert_eq!(monitor.push(&event).expect("an event"), Status::Fine, "{event:?}");
            assert_eq!(monitor.look(), Status::Fine, "{event:?}");
        }
        assert_eq!(word(&monitor.finish().expect("judged").verdict), "legal", "{put}");
    }
}

/// Events at the latest timestamp are not checked yet, so `fine_until` must not cover them.
#[test]
fn nothing_is_reported_valid_before_it_is_checked() {
    for (model, take) in [("register", "get"), ("queue", "dequeue")] {
        let mut monitor =
            Monitor::looking_always(&Header::for_model(model), &CheckOptions::default()).expect("a model");
        let mut say = |event: Event| {
            monitor.push(&event).expect("an event");
            (monitor.look(), monitor.fine_until())
        };
        assert_eq!(
            say(event(0, 5, 0, Invoke, take, Value::Nil)),
            (Status::Fine, None)
        );
        let (status, until) = say(event(1, 6, 0, Ok, take, Value::Int(7)));
        assert_eq!(status, Status::Fine);
        assert!(until <= Some(Nanos(5)), "{model}: {until:?}");
        let violated = Status::Violated { key: None };
        assert_eq!(say(event(2, 7, 0, Invoke, take, Value::Nil)), (violated, None));
    }
}

/// A later nemesis event ends a timestamp, just as a client event does.
#[test]
fn a_fault_that_comes_later_ends_an_instant() {
    let mut monitor = monitor_of("register", &CheckOptions::default());
    let mut fault = event(2, 7, 0, EventKind::Info, "kill", Value::Nil);
    fault.process = crate::history::Process::Nemesis;
    for event in [
        event(0, 5, 0, Invoke, "get", Value::Nil),
        event(1, 6, 0, Ok, "get", Value::Int(7)),
    ] {
        assert_eq!(monitor.push(&event).expect("an event"), Status::Fine);
    }
    let violated = Status::Violated { key: None };
    assert_eq!(monitor.push(&fault).expect("an event"), violated);
}

/// Indeterminate appends of even lengths, then a read of odd length. No subset explains the read, but trying
/// them all exceeds the budget of a look. The result is then unknown, and `fine_until` must not advance.
#[test]
fn what_the_engines_gave_up_is_not_called_fine() {
    let mut header = Header::for_model("register");
    header.init = Some("".into());
    let mut monitor = Monitor::new(&header, &CheckOptions::default()).expect("a model");
    let mut index = 0;
    let mut push = |monitor: &mut Monitor, process, kind, f, value| {
        let event = event(index, index, process, kind, f, value);
        index += 1;
        assert_eq!(monitor.push(&event).expect("an event"), Status::Fine, "{event:?}");
    };
    push(&mut monitor, 0, Invoke, "get", Value::Nil);
    push(&mut monitor, 0, Ok, "get", "".into());
    push(&mut monitor, 0, Invoke, "get", Value::Nil);
    assert_eq!(monitor.look(), Status::Fine);
    assert_eq!(monitor.fine_until(), Some(Nanos(1)));
    for process in 1..=20_u64 {
        let piece = "a".repeat(2 * process as usize);
        push(&mut monitor, process, Invoke, "append", piece.as_str().into());
        push(
            &mut monitor,
            process,
            EventKind::Info,
            "append",
            piece.as_str().into(),
        );
    }
    push(&mut monitor, 0, Ok, "get", "a".repeat(101).as_str().into());
    push(&mut monitor, 0, Invoke, "get", Value::Nil);
    assert_eq!(monitor.look(), Status::Fine, "it takes too long to know");
    assert_eq!(monitor.fine_until(), Some(Nanos(1)));
}
