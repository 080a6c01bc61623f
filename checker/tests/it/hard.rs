//! Histories that are hard to decide: repeated values, and operations whose outcome is unknown.

use std::time::Duration;

use checker::generate::{Bug, Simulation, Values};
use checker::history::{Event, EventKind, History, Nanos, ProcessId, Value};
use checker::{CheckOptions, Explain, Limit, ReadOptions, Verdict, check, explain_later};

/// A history with stale reads of five values. `flags` are further ones of `checker generate`.
fn generated(flags: &str) -> History {
    let arguments = format!("generate --bug stale-reads --values 5 --processes 10 {flags}");
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_checker"));
    let output = command.args(arguments.split(' ')).output().expect("it runs");
    History::read(&output.stdout, None, &ReadOptions::default()).expect("a history")
}

#[test]
fn search_without_progress_ends_as_unknown() {
    let options = CheckOptions {
        stall_limit: Some(Duration::from_millis(200)),
        ..CheckOptions::default()
    };
    let never_ending = generated("--operations 20000 --seed 5 --unknown 0.01");
    let verdict = check(&never_ending, &options).expect("checked").verdict;
    let Verdict::Unknown(Limit::GivenUp { why }) = verdict else {
        panic!("{verdict:?}");
    };
    assert!(why.contains("no progress for 0.2 s"), "{why}");
}

#[test]
fn short_illegal_part_is_found_behind_a_hard_spot() {
    let history = generated("--operations 1500 --seed 14 --unknown 0.04");
    let mut events = history.events();
    // Each value is written twice, so that only a search sees the stale read.
    for (f, value) in [("set", 7), ("set", 8), ("set", 7), ("set", 8), ("get", 7)] {
        for kind in [EventKind::Invoke, EventKind::Ok] {
            let last = events.last().expect("events");
            let is_asking = (f, kind) == ("get", EventKind::Invoke);
            let value = if is_asking { Value::Nil } else { Value::Int(value) };
            let time = Nanos(last.time.0 + 1);
            events.push(Event::new(
                last.index + 1,
                time,
                ProcessId(1_000_000),
                kind,
                f,
                value,
            ));
        }
    }
    let history = History::from_events(history.header().clone(), events).expect("paired");
    let options = CheckOptions {
        explain: Explain::Later,
        ..CheckOptions::default()
    };
    let Verdict::Illegal(found) = check(&history, &options).expect("checked").verdict else {
        panic!("the last read is stale");
    };
    assert_eq!(found.operations[0].id.0 as usize, history.len() - 1);
}

#[test]
fn postponed_explanation_is_the_usual_one() {
    let mut postponed = 0;
    for seed in 0..8 {
        let simulation = Simulation {
            seed,
            operations: 10_000,
            keys: 1 + seed % 2,
            values: Values::Distinct,
            bug: Bug::StaleReads(0.05),
            ..Simulation::default()
        };
        let history = simulation.history().expect("a history");
        let usual = CheckOptions::default();
        let later = CheckOptions {
            explain: Explain::Later,
            ..CheckOptions::default()
        };
        let mut analysis = check(&history, &later).expect("checked");
        let expected = check(&history, &usual).expect("checked").verdict;
        postponed += usize::from(format!("{:?}", analysis.verdict) != format!("{expected:?}"));
        explain_later(&history, &usual, &mut analysis).expect("explained");
        assert_eq!(
            format!("{:?}", analysis.verdict),
            format!("{expected:?}"),
            "seed {seed}"
        );
    }
    assert!(postponed > 0);
}
