//! Tests of the online checker against the offline one.

mod instants;
mod lines;
mod pieces;

use super::online::Online;
use super::*;
use crate::check::check;
use crate::generate::{Bug, Mix, Simulation, Values, seeds};
use crate::history::{EventKind, History, Nanos, ProcessId, Value};
use crate::properties::{cases, each_is_common, first_seed};
use crate::verdict::ModelName;
use crate::verdict::{Explain, Limit, Verdict};

fn word(verdict: &Verdict) -> &'static str {
    match verdict {
        Verdict::Linearizable(_) => "legal",
        Verdict::Illegal(_) => "illegal",
        Verdict::Unknown(_) => "unknown",
    }
}

fn monitor_of(model: &str, options: &CheckOptions) -> Monitor {
    Monitor::new(&Header::for_model(model), options).expect("a model")
}

fn online_of(header: Header, options: &CheckOptions, model: ModelName) -> Online {
    Online::new(Builder::new(header, Form::Ordeal, None), options, model)
}

/// Pushes an event that must be accepted.
fn push(monitor: &mut Monitor, event: &Event) -> Status {
    monitor.push(event).expect("an event")
}

fn plain() -> CheckOptions {
    CheckOptions {
        explain: Explain::Prefix,
        ..CheckOptions::default()
    }
}

/// The offline checker's verdict on these events.
fn expected(header: &Header, events: &[Event]) -> &'static str {
    let history = History::from_events(header.clone(), events.to_vec()).expect("a history");
    word(&check(&history, &plain()).expect("judged").verdict)
}

fn simulation(at: usize, seed: u64, operations: u64) -> Simulation {
    let bugs = [
        Bug::None,
        Bug::StaleReads(0.05),
        Bug::StaleReads(0.01),
        Bug::LostUpdates(0.05),
        Bug::SplitCas(0.1),
        Bug::Noise(0.02),
    ];
    Simulation {
        seed,
        operations,
        processes: 1 + seed % 6,
        keys: [1, 3, 8][at % 3],
        values: if at.is_multiple_of(4) {
            Values::Distinct
        } else {
            Values::Few(1 + at as u64 % 5)
        },
        mix: Mix {
            get: 3,
            set: 2,
            cas: 2,
            append: u32::from(at.is_multiple_of(5)),
            delete: u32::from(at.is_multiple_of(3)),
        },
        unknown: [0.0, 0.02, 0.1][at / 2 % 3],
        clock: [1, 1, 300_000, 1_000_000][at % 4],
        tells_current: at.is_multiple_of(2),
        bug: bugs[at % bugs.len()],
        ..Simulation::default()
    }
}

/// Options with a window so small that the monitor discards operations constantly.
fn forgetful(window: u64) -> CheckOptions {
    CheckOptions {
        memory_limit: Some(window * 256),
        explain: Explain::Prefix,
        ..CheckOptions::default()
    }
}

#[test]
fn the_monitor_says_what_the_checker_says() {
    let (mut checked, mut illegal, mut unknown) = (0u64, 0u64, 0u64);
    for (at, seed) in seeds(first_seed() + 41, cases() / 5).enumerate() {
        let simulation = simulation(at, seed, 40 + at as u64 % 300);
        let events: Vec<Event> = simulation.events().collect();
        let expected = expected(&simulation.header(), &events);
        let options = forgetful([64, 200, 600][at % 3]);
        let mut monitor = Monitor::new(&simulation.header(), &options).expect("a model");
        let mut violated = false;
        for event in &events {
            violated = matches!(push(&mut monitor, event), Status::Violated { .. });
            if violated {
                break;
            }
        }
        let found = monitor.finish().expect("judged").verdict;
        assert!(
            !violated || word(&found) == "illegal",
            "seed {seed}: noticed, and then not"
        );
        checked += 1;
        illegal += u64::from(word(&found) == "illegal");
        if word(&found) == "unknown" {
            // The window may be too small if outcomes are unknown, if the clock is so coarse that a process
            // invokes at the timestamp of its last completion, or if five concurrent appends leave 120
            // possible orders until the next read. In all other cases it must suffice.
            assert!(
                simulation.unknown > 0.0 || simulation.clock > 1 || simulation.mix.append > 0,
                "seed {seed}: {simulation:?}"
            );
            let Verdict::Unknown(Limit::Memory { stand, .. }) = found else {
                panic!("seed {seed}: {found:?}");
            };
            assert!(
                stand.explained < stand.of && stand.of > 0,
                "seed {seed}: {stand:?}"
            );
            unknown += 1;
            continue;
        }
        assert_eq!(word(&found), expected, "seed {seed}, {simulation:?}");
    }
    println!("{checked} judged, {illegal} illegal, {unknown} unknown");
    each_is_common(&[illegal, checked - illegal], checked, 6);
    each_is_common(&[checked - unknown], checked, 2);
}

/// Pushes events up to the first violation. After each, asserts that the window bounds the retained
/// operations, the log entries (two per operation) and the values (beyond a fixed allowance).
fn within_the_window(online: &mut Online, events: impl Iterator<Item = Event>, window: usize) -> usize {
    let mut count = 0;
    for event in events {
        count += 1;
        online.push_event(event, count as u64).expect("an event");
        let (operations, moments, values) = online.holds();
        assert!(
            operations <= window,
            "{operations} operations after {count} events"
        );
        assert!(moments <= 2 * window, "{moments} moments after {count} events");
        assert!(
            values <= (1 << 16) + 4 * window,
            "{values} values after {count} events"
        );
        if online.violated().is_some() {
            break;
        }
    }
    count
}

#[test]
fn what_has_passed_is_forgotten() {
    let simulation = Simulation {
        operations: 150_000,
        processes: 10,
        keys: 20,
        values: Values::Distinct,
        // Each cas adds a pair of values that is never written again.
        mix: Mix {
            get: 1,
            cas: 4,
            ..Mix::default()
        },
        ..Simulation::default()
    };
    let mut online = online_of(simulation.header(), &forgetful(8000), ModelName::Kv);
    within_the_window(&mut online, simulation.events(), 8000);
    assert_eq!(word(&online.finish().expect("judged").verdict), "legal");
}

/// Some operation is always in flight, so the value is never certain.
#[test]
fn a_key_without_a_pause_stays_within_the_window() {
    for bug in [Bug::None, Bug::StaleReads(0.0005)] {
        let simulation = Simulation {
            operations: 30_000,
            processes: 12,
            values: Values::Distinct,
            mix: Mix {
                get: 3,
                set: 2,
                ..Mix::default()
            },
            bug,
            ..Simulation::default()
        };
        let mut online = online_of(simulation.header(), &forgetful(1000), ModelName::CasRegister);
        within_the_window(&mut online, simulation.events(), 1000);
        let expected = if bug == Bug::None { "legal" } else { "illegal" };
        assert_eq!(word(&online.finish().expect("judged").verdict), expected);
    }
}

/// The monitor repeatedly looks ahead past open operations. That must stay a constant fraction of the work,
/// however much is retained.
#[test]
fn looking_ahead_costs_no_more_than_what_comes() {
    for processes in [3, 12, 40] {
        let simulation = Simulation {
            operations: 20_000,
            processes,
            values: Values::Distinct,
            mix: Mix {
                get: 3,
                set: 2,
                ..Mix::default()
            },
            ..Simulation::default()
        };
        let mut online = online_of(
            simulation.header(),
            &CheckOptions::default(),
            ModelName::CasRegister,
        );
        let events = within_the_window(&mut online, simulation.events(), 1 << 20);
        let looked_through = online.looked_through();
        assert!(
            looked_through <= 10 * events,
            "{processes} processes: {looked_through} of {events}"
        );
    }
}

/// A linear search of the open operations for each invocation would take 10^10 steps.
#[test]
fn very_many_open_writes_complete_in_order() {
    const OPEN: u64 = 100_000;
    let all = |kind, first| {
        let event = move |process| {
            let (at, id) = (first + process, ProcessId(process));
            Event::new(at, Nanos(at), id, kind, "set", Value::Int(process as i64))
        };
        (0..OPEN).map(event)
    };
    let mut online = online_of(
        Header::for_model("register"),
        &CheckOptions::default(),
        ModelName::Register,
    );
    for (event, line) in all(EventKind::Invoke, 0).chain(all(EventKind::Ok, OPEN)).zip(1..) {
        online.push_event(event, line).expect("an event");
    }
    assert_eq!(word(&online.finish().expect("judged").verdict), "legal");
}

/// A write without a response blocks all later events. The key must be reported as unknown instead of filling
/// memory.
#[test]
fn what_waits_for_an_answer_that_never_comes_is_given_up() {
    use EventKind::{Invoke, Ok};
    let event = |at: u64, process: u64, kind, value| {
        Event::new(at, Nanos(at), ProcessId(process), kind, "set", Value::Int(value))
    };
    let mut online = online_of(
        Header::for_model("register"),
        &forgetful(1000),
        ModelName::Register,
    );
    let others = (0..20_000).map(|at| {
        let kind = if at % 2 == 0 { Invoke } else { Ok };
        event(at + 1, 0, kind, at as i64 / 2)
    });
    let first = std::iter::once(event(0, 9, Invoke, -1));
    within_the_window(&mut online, first.chain(others), 1000);
    let Verdict::Unknown(Limit::Memory { stand, .. }) = online.finish().expect("judged").verdict else {
        panic!("nobody can know");
    };
    assert!(stand.explained < stand.of, "{stand:?}");
}

#[test]
fn a_late_violation_is_explained_from_the_window() {
    let simulation = Simulation {
        operations: 5000,
        processes: 3,
        keys: 4,
        values: Values::Distinct,
        ..Simulation::default()
    };
    let mut events: Vec<Event> = simulation.events().collect();
    let end = events.last().expect("events").clone();
    let mut read = |at: u64, kind, value| {
        let mut event = Event::new(
            end.index + at,
            Nanos(end.time.0 + at),
            ProcessId(1_000_000),
            kind,
            "get",
            value,
        );
        event.key = Some(Value::Int(2));
        events.push(event);
    };
    read(1, EventKind::Invoke, Value::Nil);
    read(2, EventKind::Ok, Value::Int(-7));
    // More events may share that timestamp until a later one arrives.
    read(3, EventKind::Invoke, Value::Nil);
    let options = CheckOptions {
        memory_limit: Some(256 * 1000),
        ..CheckOptions::default()
    };
    let mut monitor = Monitor::new(&simulation.header(), &options).expect("a model");
    for event in &events {
        push(&mut monitor, event);
    }
    let Status::Violated { key } = monitor.look() else {
        panic!("the value was never written");
    };
    assert_eq!(key, Some(Value::Int(2)));
    let Verdict::Illegal(found) = monitor.finish().expect("judged").verdict else {
        panic!("noticed, and then not");
    };
    assert!(found.sentence.contains("read 2=-7"), "{}", found.sentence);
    assert!(
        found.sentence.contains("here means that value"),
        "{}",
        found.sentence
    );
    assert!(
        found.operations.iter().any(|op| op.id.0 == 5000),
        "{:?}",
        found.operations
    );
}

#[test]
fn hundreds_of_open_operations_on_one_key_are_left_to_the_engines() {
    for bug in [Bug::None, Bug::StaleReads(0.01)] {
        let simulation = Simulation {
            operations: 4000,
            processes: 100,
            values: Values::Distinct,
            bug,
            ..Simulation::default()
        };
        let mut monitor = Monitor::new(&simulation.header(), &forgetful(10_000)).expect("a model");
        for event in simulation.events() {
            if push(&mut monitor, &event) != Status::Fine {
                break;
            }
        }
        let found = word(&monitor.finish().expect("judged").verdict);
        assert_eq!(found, if bug == Bug::None { "legal" } else { "illegal" });
    }
}

/// A valid history: a failed write spans an anchor, an indeterminate write follows, and two ties at one
/// timestamp trigger the offline search. Losing the indeterminate write would make the read of its value a
/// false positive.
#[test]
fn a_write_that_failed_hides_none_of_unknown_outcome() {
    use EventKind::{Fail, Info, Invoke, Ok};
    let (mut events, mut now): (Vec<Event>, u64) = (Vec::new(), 0);
    let put = |events: &mut Vec<Event>, at: u64, process: u64, kind, f: &'static str, value| {
        let index = events.len() as u64;
        events.push(Event::new(index, Nanos(at), ProcessId(process), kind, f, value));
    };
    let set = |events: &mut Vec<Event>, now: &mut u64, value: i64| {
        *now += 10;
        put(events, *now, 0, Invoke, "set", Value::Int(value));
        put(events, *now + 5, 0, Ok, "set", Value::Int(value));
    };
    (1..64).for_each(|value| set(&mut events, &mut now, value));
    put(&mut events, now + 7, 9, Invoke, "set", Value::Int(900));
    set(&mut events, &mut now, 64);
    put(&mut events, now + 7, 9, Fail, "set", Value::Int(900));
    put(&mut events, now + 8, 8, Invoke, "set", Value::Int(99));
    put(&mut events, now + 9, 8, Info, "set", Value::Int(99));
    for (process, at) in [(1, 11), (2, 12)] {
        put(&mut events, now + at, process, Invoke, "set", Value::Int(65));
    }
    for process in [1, 2] {
        put(&mut events, now + 20, process, Ok, "set", Value::Int(65));
        put(&mut events, now + 20, process, Invoke, "set", Value::Int(66));
    }
    for process in [1, 2] {
        put(
            &mut events,
            now + 20 + process,
            process,
            Ok,
            "set",
            Value::Int(66),
        );
    }
    now += 30;
    (67..100)
        .filter(|&value| value != 99)
        .for_each(|value| set(&mut events, &mut now, value));
    put(&mut events, now + 10, 0, Invoke, "get", Value::Nil);
    put(&mut events, now + 11, 0, Ok, "get", Value::Int(99));
    let mut monitor = monitor_of("register", &CheckOptions::default());
    for event in &events {
        assert_eq!(push(&mut monitor, event), Status::Fine, "{event:?}");
    }
    assert_eq!(monitor.look(), Status::Fine);
    assert_eq!(word(&monitor.finish().expect("judged").verdict), "legal");
}

/// Whether the monitor and the offline checker, respectively, find these events invalid.
fn accused(header: &Header, events: &[Event], options: &CheckOptions) -> (bool, bool) {
    let history = History::from_events(header.clone(), events.to_vec()).expect("a history");
    let illegal = word(&check(&history, &CheckOptions::default()).expect("judged").verdict) == "illegal";
    let mut monitor = Monitor::new(header, options).expect("a model");
    let seen = events
        .iter()
        .any(|event| push(&mut monitor, event) != Status::Fine);
    let verdict = monitor.finish().expect("judged").verdict;
    (seen || word(&verdict) == "illegal", illegal)
}

/// Failed writes do not affect the verdict, wherever they occur.
#[test]
fn writes_that_fail_change_nothing_for_the_monitor() {
    let (mut legal, mut illegal) = (0, 0);
    for (at, seed) in seeds(first_seed() ^ 0xfa11, crate::properties::scaled(60)).enumerate() {
        let mut simulation = simulation(at, seed, 500);
        simulation.keys = 1;
        let mut events = Vec::new();
        for (number, event) in simulation.events().enumerate() {
            let failing = ProcessId(5_000 + number as u64 / 7);
            let time = event.time;
            let of = |kind| Event::new(0, time, failing, kind, "set", Value::Int(-1));
            match number % 7 {
                1 => events.push(of(EventKind::Invoke)),
                5 => events.push(of(EventKind::Fail)),
                _ => {}
            }
            events.push(event);
        }
        for (index, event) in events.iter_mut().enumerate() {
            event.index = index as u64;
        }
        let (accused, expected) = accused(&simulation.header(), &events, &CheckOptions::default());
        assert_eq!(accused, expected, "seed {seed}");
        *(if expected { &mut illegal } else { &mut legal }) += 1;
    }
    each_is_common(&[legal, illegal], 60, 10);
}

/// With a coarse clock, one process runs many operations at one timestamp. They must stay ordered even after
/// the operations on other keys between them have been discarded.
#[test]
fn the_order_within_an_instant_outlives_what_is_forgotten() {
    let (mut legal, mut illegal) = (0, 0);
    // Only one history in several hundred hits this case; this seed does.
    let known = std::iter::once(1_807_713_374_999_798_118);
    for seed in known.chain(seeds(first_seed() ^ 0x71e5, crate::properties::scaled(499))) {
        let simulation = Simulation {
            seed,
            operations: 95,
            processes: 1,
            keys: 3,
            values: Values::Few(1),
            mix: Mix {
                get: 3,
                set: 2,
                cas: 2,
                append: 1,
                delete: 0,
            },
            clock: 1_000_000,
            bug: Bug::StaleReads(0.02),
            ..Simulation::default()
        };
        let events: Vec<Event> = simulation.events().collect();
        let (accused, expected) = accused(&simulation.header(), &events, &forgetful(64));
        assert_eq!(accused, expected, "seed {seed}");
        *(if expected { &mut illegal } else { &mut legal }) += 1;
    }
    each_is_common(&[legal, illegal], crate::properties::scaled(499) + 1, 10);
}

/// After tied events, the frontier is partial until the value is certain again. A read without a response
/// must not prevent that.
#[test]
fn a_read_without_an_answer_is_no_hindrance() {
    use EventKind::{Info, Invoke, Ok};
    let mut events: Vec<Event> = Vec::new();
    let mut add = |at_once: bool, process, kind, f, value| {
        let last = events.last().map_or(0, |event| event.time.0);
        let time = Nanos(if at_once { last } else { last + 10 });
        let process = ProcessId(process);
        events.push(Event::new(events.len() as u64, time, process, kind, f, value));
    };
    add(false, 1, Invoke, "set", Value::Int(65));
    add(false, 2, Invoke, "set", Value::Int(65));
    for process in [1, 2] {
        add(process == 2, process, Ok, "set", Value::Int(65));
        add(true, process, Invoke, "set", Value::Int(66));
    }
    add(false, 1, Ok, "set", Value::Int(66));
    add(false, 2, Ok, "set", Value::Int(66));
    add(false, 9, Invoke, "get", Value::Nil);
    add(false, 9, Info, "get", Value::Nil);
    for value in 100..300 {
        add(false, 0, Invoke, "set", Value::Int(value));
        add(false, 0, Ok, "set", Value::Int(value));
    }
    add(false, 0, Invoke, "get", Value::Nil);
    add(false, 0, Ok, "get", Value::Int(101));
    let found = accused(&Header::for_model("register"), &events, &forgetful(128));
    assert_eq!(found, (true, true));
}

/// Pushing after a violation or a rejected event returns the same result again.
#[test]
fn what_comes_after_the_end_of_the_question_changes_nothing() {
    use EventKind::{Invoke, Ok};
    let event =
        |at: u64, process: u64, kind, f, value| Event::new(at, Nanos(at), ProcessId(process), kind, f, value);
    for model in ["register", "queue"] {
        let (put, take) = if model == "queue" {
            ("enqueue", "dequeue")
        } else {
            ("set", "get")
        };
        // A completion without an invocation, in an otherwise valid history.
        let mut monitor = monitor_of(model, &forgetful(64));
        push(&mut monitor, &event(0, 0, Invoke, put, Value::Int(1)));
        let refused = monitor
            .push(&event(1, 5, Ok, take, Value::Int(1)))
            .expect_err("nobody asked");
        for at in 2..500 {
            let kind = if at % 2 == 0 { Ok } else { Invoke };
            let again = monitor
                .push(&event(at, 0, kind, put, Value::Int(1)))
                .expect_err("refused before");
            assert_eq!(again.to_string(), refused.to_string());
            assert_eq!(monitor.look(), Status::Fine);
        }
        let error = monitor.finish().expect_err("it was refused");
        assert_eq!(error.to_string(), refused.to_string());
    }
    // A well-formed invocation that the model does not support.
    let mut monitor = monitor_of("register", &forgetful(64));
    let refused = monitor
        .push(&event(0, 0, Invoke, "enqueue", Value::Int(1)))
        .expect_err("no queue");
    let again = monitor
        .push(&event(1, 0, Ok, "enqueue", Value::Int(1)))
        .expect_err("no queue");
    assert_eq!(again.to_string(), refused.to_string());
    // After a violation, even malformed events are ignored.
    let mut monitor = monitor_of("register", &forgetful(64));
    push(&mut monitor, &event(0, 0, Invoke, "get", Value::Nil));
    push(&mut monitor, &event(1, 0, Ok, "get", Value::Int(1)));
    let violated = push(&mut monitor, &event(2, 1, Invoke, "get", Value::Nil));
    assert_eq!(violated, Status::Violated { key: None });
    for at in 3..500 {
        let status = monitor.push(&event(at, at % 3, Ok, "set", Value::Int(1)));
        assert_eq!(status.expect("not looked at"), violated);
    }
    assert_eq!(word(&monitor.finish().expect("judged").verdict), "illegal");
}

/// Every append creates a longer string, and the earlier ones must be discarded.
#[test]
fn texts_that_grow_take_no_more_than_they_may() {
    const LIMIT: u64 = 256 << 10;
    let options = CheckOptions {
        memory_limit: Some(LIMIT),
        ..CheckOptions::default()
    };
    let mut monitor = monitor_of("kv", &options);
    let (mut index, mut most) = (0, 0);
    for _ in 0..1500 {
        for kind in [EventKind::Invoke, EventKind::Ok] {
            let piece = Value::from("sixteen letters,");
            let event = Event::new(index, Nanos(index), ProcessId(0), kind, "append", piece);
            assert_eq!(push(&mut monitor, &event), Status::Fine);
            index += 1;
        }
        if let Held::Online(online) = &monitor.held {
            most = most.max(online.builder.bytes());
        }
    }
    assert!(most > 0 && most < 2 * LIMIT, "{most} bytes");
    assert_eq!(word(&monitor.finish().expect("judged").verdict), "legal");
}
