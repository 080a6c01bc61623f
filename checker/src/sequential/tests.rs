//! Tests of sequential consistency, by scenario and against brute force.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::history::{Event, EventKind, Header, NEVER, Nanos, Outcome, Value};
use crate::model::{Guarded, Invocation, fragile, registers};
use crate::proof::Proof;
use crate::verdict::ModelName;

/// The value of an event. A read is invoked with nil, and -1 stands for reading nil.
fn value_of(f: &str, kind: EventKind, value: i64) -> Value {
    match (f, kind, value) {
        ("get", EventKind::Invoke, _) | ("get", _, -1) => Value::Nil,
        _ => Value::Int(value),
    }
}

/// Operations as (process, f, key, value): one after another in time.
fn one_by_one(steps: &[(u64, &'static str, &str, i64)]) -> History {
    let mut events = Vec::new();
    for &(process, f, key, value) in steps {
        for kind in [EventKind::Invoke, EventKind::Ok] {
            let index = events.len() as u64;
            let payload = value_of(f, kind, value);
            let mut event = Event::new(index, Nanos(index), ProcessId(process), kind, f, payload);
            event.key = Some(Value::from(key));
            events.push(event);
        }
    }
    History::from_events(Header::for_model("kv"), events).expect("valid")
}

fn verdict(history: &History) -> Verdict {
    sequential(history, &CheckOptions::default())
        .expect("judged")
        .verdict
}

#[test]
fn a_stale_read_is_sequentially_consistent_and_not_linearizable() {
    let history = one_by_one(&[(0, "set", "x", 1), (1, "get", "x", -1), (1, "get", "x", 1)]);
    assert!(matches!(
        check(&history, &CheckOptions::default()).expect("judged").verdict,
        Verdict::Illegal(_)
    ));
    let Verdict::Linearizable(witness) = verdict(&history) else {
        panic!("a stale read breaks no process's order")
    };
    assert_eq!(witness.orders[0].order, [OpId(1), OpId(0), OpId(2)]);
}

#[test]
fn a_process_does_not_go_back() {
    let history = one_by_one(&[
        (0, "set", "x", 1),
        (0, "set", "x", 2),
        (1, "get", "x", 2),
        (1, "get", "x", 1),
    ]);
    let Verdict::Illegal(found) = verdict(&history) else {
        panic!("process 1 went back")
    };
    assert!(found.minimal);
    assert_eq!(
        found.sentence,
        "no order consistent with process order explains these operations: process 0 wrote x=1, then wrote \
         x=2; process 1 read x=2, then read x=1"
    );
}

/// A process continues after a write without a response, as in the histories of other tools.
fn goes_on(seen: [i64; 3]) -> History {
    let row = |process, kind, f, value| (process, kind, f, value);
    let mut events = vec![
        row(0, EventKind::Invoke, "set", 1),
        row(0, EventKind::Info, "set", 1),
    ];
    for (process, value) in [0, 0, 1].into_iter().zip(seen) {
        events.extend([EventKind::Invoke, EventKind::Ok].map(|kind| row(process, kind, "get", value)));
    }
    let events = events
        .into_iter()
        .zip(0..)
        .map(|((process, kind, f, value), at)| {
            let payload = value_of(f, kind, value);
            Event::new(at, Nanos(at), ProcessId(process), kind, f, payload)
        });
    History::from_events(Header::for_model("register"), events.collect()).expect("valid")
}

#[test]
fn a_process_does_not_wait_for_what_got_no_answer() {
    // Linearizable, but only with the write after its own process's later reads.
    let Verdict::Linearizable(witness) = verdict(&goes_on([-1, -1, 1])) else {
        panic!("the write may take effect late")
    };
    assert_eq!(witness.orders[0].order, [1, 2, 0, 3].map(OpId));
    // Not linearizable, because the last read is stale, so the search must find the order.
    let Verdict::Linearizable(witness) = verdict(&goes_on([-1, 1, -1])) else {
        panic!("process 1 may have read before the write")
    };
    assert_eq!(witness.orders[0].order, [1, 3, 0, 2].map(OpId));
    // The process cannot see the value appear and then disappear.
    assert!(matches!(verdict(&goes_on([1, -1, 1])), Verdict::Illegal(_)));
}

/// Operations that share a timestamp may take effect in either order, independently for each key.
#[test]
fn what_is_in_order_for_each_key_may_be_in_none_for_all() {
    let event_at = |time, process, kind, f, key: &str, value| {
        let payload = value_of(f, kind, value);
        let mut event = Event::new(0, Nanos(time), ProcessId(process), kind, f, payload);
        event.key = Some(Value::from(key));
        event
    };
    let mut events = Vec::new();
    // Each process reads what the other writes right after its own read.
    for (time, kind, f, keys) in [
        (0, EventKind::Invoke, "get", ["x", "y"]),
        (5, EventKind::Ok, "get", ["x", "y"]),
        (5, EventKind::Invoke, "set", ["y", "x"]),
        (9, EventKind::Ok, "set", ["y", "x"]),
    ] {
        events.extend(
            (0..)
                .zip(keys)
                .map(|(process, key)| event_at(time, process, kind, f, key, 1)),
        );
    }
    for (index, event) in (0..).zip(&mut events) {
        event.index = index;
    }
    let history = History::from_events(Header::for_model("kv"), events).expect("valid");
    let options = CheckOptions::default();
    assert!(matches!(
        check(&history, &options).expect("judged").verdict,
        Verdict::Linearizable(_)
    ));
    assert!(matches!(verdict(&history), Verdict::Illegal(_)));
}

/// Each key is sequentially consistent by itself, both together are not: Dekker's algorithm gone wrong.
#[test]
fn keys_are_checked_together() {
    let history = one_by_one(&[
        (0, "set", "x", 1),
        (1, "set", "y", 1),
        (0, "get", "y", -1),
        (1, "get", "x", -1),
    ]);
    assert!(matches!(verdict(&history), Verdict::Illegal(_)));
}

#[test]
fn budgets_end_a_search_as_unknown() {
    // Twelve processes write two values alternately, and a reader sees more changes than there are writes.
    let mut steps: Vec<(u64, &str, &str, i64)> = Vec::new();
    for round in 0..12 {
        steps.extend((0..12).map(|process| (process, "set", "x", ((round + process) % 2) as i64)));
    }
    steps.extend((0..200).map(|turn| (20, "get", "x", turn % 2)));
    let history = one_by_one(&steps);
    let options = CheckOptions {
        memory_limit: Some(4_000_000),
        ..CheckOptions::default()
    };
    let found = sequential(&history, &options).expect("judged").verdict;
    assert!(
        matches!(found, Verdict::Unknown(Limit::Memory { .. })),
        "{found:?}"
    );
}

/// A register that counts its steps.
#[derive(Debug, Default)]
struct Counted {
    steps: AtomicUsize,
}

impl Model for Counted {
    type State = i64;

    fn init(&self) -> i64 {
        0
    }

    fn step(&self, state: &i64, operation: &Invocation) -> Option<i64> {
        self.steps.fetch_add(1, Ordering::Relaxed);
        let pair = operation.input.as_list()?;
        (pair[0].as_int() == Some(*state))
            .then(|| pair[1].as_int())
            .flatten()
    }
}

/// Thousands of processes with one cas each, mostly without a response. The last expects a value that is
/// never written.
fn cas_of_many(processes: u64) -> History {
    let pair = |process: u64| {
        Value::List(vec![
            Value::Int(process as i64 % 50),
            Value::Int(process as i64 % 49),
        ])
    };
    let wrong = Value::List(vec![Value::Int(-1), Value::Int(0)]);
    let all = (0..processes).map(|process| (process, EventKind::Invoke, pair(process)));
    let answered = (0..processes / 4).map(|process| (process, EventKind::Ok, pair(process)));
    let last = [EventKind::Invoke, EventKind::Ok].map(|kind| (processes, kind, wrong.clone()));
    let numbered = all.chain(last).chain(answered).zip(0..);
    let events = numbered.map(|((process, kind, value), at)| {
        Event::new(at, Nanos(at), ProcessId(process), kind, "cas", value)
    });
    History::from_events(Header::for_model("cas-register"), events.collect()).expect("the events pair")
}

/// A configuration of thousands of processes costs as much as thousands of small ones, and minimization runs
/// thousands of searches. All of that must count against the budget.
#[test]
fn no_step_is_taken_when_the_time_is_over() {
    let history = cas_of_many(4000);
    let domain = General {
        name: "custom",
        model: Guarded::new(Counted::default()),
        functions: &[],
        flaw: |_| None,
        collection: None,
        init: Value::Nil,
    };
    let (options, none) = (CheckOptions::default(), Budget::new(Some(Duration::ZERO), None));
    let question = Question {
        history: &history,
        options: &options,
        budget: &none,
    };
    let steps = || domain.model.steps.swap(0, Ordering::Relaxed);
    let verdict = question.check(&domain).expect("judged");
    assert!(
        matches!(verdict, Verdict::Unknown(Limit::Time { .. })),
        "{verdict:?}"
    );
    let taken = steps();
    assert!(
        taken as u64 <= search::EFFORT_PER_LOOK / 32,
        "{taken} steps were taken"
    );
    let all: Vec<OpId> = history.operations().map(crate::history::Operation::id).collect();
    let program = Program::new(&history, &domain, &all, None);
    let found = core::counterexample(&question, &domain, &program);
    assert_eq!(steps(), 0);
    assert!(!found.minimal);
    // The move budget applies even without a time limit.
    let mut program = Program::new(&history, &domain, &all, None);
    let limited = search(
        &mut program,
        &mut Budget::new(None, None).meter().with_move_limit(5000),
    );
    assert!(matches!(limited, Answer::Exhausted { .. }), "{limited:?}");
    let most = 5000 * 1024 + 2 * search::EFFORT_PER_LOOK;
    assert!(
        program.effort <= most,
        "{} words were gone through",
        program.effort
    );
}

/// Thousands of reads of the initial value each precede thousands of writes. Saturation then takes longer
/// than any search, and must obey the same budget.
#[test]
fn what_every_order_must_keep_to_is_not_looked_for_beyond_the_limit() {
    let batch = |kind, from: u64, f: &'static str, value: fn(u64) -> Value| {
        (from..from + 1500).map(move |process| (process, kind, f, value(process)))
    };
    let written = |process: u64| Value::Int(process as i64 + 1);
    let events = batch(EventKind::Invoke, 0, "set", written)
        .chain(batch(EventKind::Invoke, 1500, "get", |_| Value::Nil))
        .chain(batch(EventKind::Ok, 0, "set", written))
        .chain(batch(EventKind::Ok, 1500, "get", |_| Value::Nil));
    let events = events
        .zip(0..)
        .map(|((process, kind, f, value), at)| Event::new(at, Nanos(at), ProcessId(process), kind, f, value));
    let history = History::from_events(Header::for_model("register"), events.collect()).expect("they pair");
    let domain = registers(&history, &CheckOptions::default(), ModelName::Register);
    let all: Vec<OpId> = history.operations().map(crate::history::Operation::id).collect();
    let program = Program::new(&history, &domain, &all, None);
    let budget = Budget::new(None, None).at_most(10_000);
    saturation::saturate(&program, &domain, &mut budget.meter());
    assert!(budget.is_over(), "it was not counted");
}

/// Two readers see two writes in opposite orders, among so many unread writes that trying all orders is
/// infeasible.
#[test]
fn what_every_order_must_keep_to_is_found_without_trying_them() {
    let mut steps: Vec<(u64, &str, &str, i64)> = Vec::new();
    for round in 0..30 {
        steps.extend((0..20).map(|process| (process, "set", "z", (round * 20 + process) as i64)));
    }
    steps.extend([
        (0, "set", "x", 1),
        (1, "set", "y", 1),
        (30, "get", "x", 1),
        (30, "get", "y", -1),
        (31, "get", "y", 1),
        (31, "get", "x", -1),
    ]);
    let limited_search = |history: &History, order: &[OpId]| {
        let options = CheckOptions::default();
        let domain = registers(history, &options, ModelName::Kv);
        let mut program = Program::new(history, &domain, order, None);
        search(
            &mut program,
            &mut Budget::new(None, None).meter().with_move_limit(20_000),
        )
    };
    let history = one_by_one(&steps);
    let all: Vec<OpId> = history.operations().map(crate::history::Operation::id).collect();
    assert!(matches!(limited_search(&history, &all), Answer::Illegal));
    // If one reader sees both writes, the history is valid, and the constraints lead the search to an order.
    steps[605] = (31, "get", "x", 1);
    let history = one_by_one(&steps);
    assert!(matches!(limited_search(&history, &all), Answer::Legal(_)));
    let Verdict::Illegal(found) = verdict(&one_by_one(&{
        steps[605] = (31, "get", "x", -1);
        steps
    })) else {
        panic!("both saw the other's write missing")
    };
    assert!(found.minimal, "{}", found.sentence);
    assert_eq!(
        found.operations.iter().filter(|op| !op.weakened).count(),
        4,
        "{}",
        found.sentence
    );
}

/// Thousands of operations from dozens of processes on ten keys must be ordered without the search over
/// process positions.
#[test]
fn recorded_histories_are_arranged_without_trying_every_order() {
    for name in ["ack-before-commit", "follower-read", "cas-not-atomic"] {
        let path = format!(
            "{}/tests/corpus/recorded-{name}.jsonl",
            env!("CARGO_MANIFEST_DIR")
        );
        let history = History::open(path, &crate::ReadOptions::default()).expect("a recorded history");
        let domain = registers(&history, &CheckOptions::default(), ModelName::Kv);
        for mut program in Program::split(&history, &domain) {
            let found = search(
                &mut program,
                &mut Budget::new(None, None).meter().with_move_limit(5_000_000),
            );
            assert!(matches!(found, Answer::Legal(_)), "{name}: {found:?}");
        }
    }
}

/// A few processes with arbitrary results on two keys. For even seeds, each value is written once. A process
/// may continue after an indeterminate operation, as in the histories of other tools.
fn arbitrary(seed: u64) -> History {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let mut events: Vec<Event> = Vec::new();
    let mut retired = [false; 3];
    let mut open: Vec<(u64, &'static str, Value, Value)> = Vec::new();
    let mut left = random.random_range(2..=7);
    let distinct = seed.is_multiple_of(2);
    let mut written = 1;
    while left > 0 || !open.is_empty() {
        let index = events.len() as u64;
        let free: Vec<u64> = (0..3)
            .filter(|&p| !retired[p as usize] && open.iter().all(|(busy, ..)| *busy != p))
            .collect();
        if left > 0 && !free.is_empty() && (open.is_empty() || random.random()) {
            left -= 1;
            let process = free[random.random_range(0..free.len())];
            let f = ["get", "get", "set", "cas"][random.random_range(0..4)];
            let mut value = || match distinct {
                true => Value::Int(random.random_range(1..=written)),
                false => Value::Int(random.random_range(0..2)),
            };
            let input = match f {
                "get" => Value::Nil,
                _ if distinct => {
                    let expected = value();
                    written += 1;
                    match f {
                        "set" => Value::Int(written - 1),
                        _ => Value::List(vec![expected, Value::Int(written - 1)]),
                    }
                }
                "set" => value(),
                _ => Value::List(vec![value(), value()]),
            };
            let key = Value::from(["x", "y"][random.random_range(0..2)]);
            let mut event = Event::new(
                index,
                Nanos(index),
                ProcessId(process),
                EventKind::Invoke,
                f,
                input.clone(),
            );
            event.key = Some(key.clone());
            events.push(event);
            open.push((process, f, input, key));
        } else if open.is_empty() {
            // All have retired.
            break;
        } else {
            let (process, f, mut value, key) = open.remove(random.random_range(0..open.len()));
            let kind = [
                EventKind::Ok,
                EventKind::Ok,
                EventKind::Ok,
                EventKind::Fail,
                EventKind::Info,
            ][random.random_range(0..5)];
            retired[process as usize] = kind == EventKind::Info && random.random();
            if f == "get" {
                value = match random.random_range(0..3) {
                    0 => Value::Nil,
                    _ if distinct => Value::Int(random.random_range(1..=written)),
                    _ => Value::Int(random.random_range(0..2)),
                };
            }
            let mut event = Event::new(index, Nanos(index), ProcessId(process), kind, f, value);
            event.key = Some(key);
            if kind == EventKind::Fail {
                event.error = Some("mismatch".to_owned());
            }
            events.push(event);
        }
    }
    History::from_events(Header::for_model("kv"), events).expect("the events pair")
}

/// Tries every interleaving of the processes, with and without the indeterminate operations. `left` omits
/// operations without effect, which have no place in an order.
fn any_order(history: &History, domain: &Registers, order: &mut Vec<OpId>, left: &[Vec<OpId>]) -> bool {
    let is_unknown = |op: &OpId| history.operation(*op).outcome() == Outcome::Info;
    if left.iter().flatten().all(is_unknown) && replay_processes(history, domain, order).is_ok() {
        return true;
    }
    for process in 0..left.len() {
        // An indeterminate operation does not block its process. So the next operation can be any up to and including
        // the process's first one with a known outcome.
        let known = left[process].iter().position(|op| !is_unknown(op));
        let next = known.map_or(left[process].len(), |known| known + 1);
        for at in 0..next {
            let mut rest = left.to_vec();
            order.push(rest[process].remove(at));
            if any_order(history, domain, order, &rest) {
                return true;
            }
            order.pop();
        }
    }
    false
}

#[test]
fn the_search_agrees_with_every_order() {
    let mut verdicts = [0, 0];
    for seed in crate::generate::seeds(
        crate::properties::first_seed() ^ 0x5e9,
        crate::properties::cases() / 4,
    ) {
        let history = arbitrary(seed);
        let options = CheckOptions::default();
        let domain = registers(&history, &options, ModelName::Kv);
        let mut processes: Vec<Vec<OpId>> = vec![Vec::new(); 3];
        for operation in history.operations() {
            let call = domain.call(operation, operation.record().completed != NEVER);
            if call.expect("valid").is_some() {
                processes[operation.process().0 as usize].push(operation.id());
            }
        }
        let expected = any_order(&history, &domain, &mut Vec::new(), &processes);
        let found = sequential(&history, &options).expect("judged");
        let results = serde_json::to_string(&found).expect("JSON");
        let proof = crate::verify(&results, &history, &options, crate::Required::Any).expect("a claim");
        assert!(matches!(proof, Proof::Holds { .. }), "seed {seed}: {proof:?}");
        match found.verdict {
            Verdict::Linearizable(witness) => {
                assert!(expected, "seed {seed}: there is no order");
                let order = &witness.orders[0].order;
                assert!(
                    replay_processes(&history, &domain, order).is_ok(),
                    "seed {seed}: {order:?}"
                );
            }
            Verdict::Illegal(found) => {
                assert!(!expected, "seed {seed}: there is an order");
                assert!(found.minimal, "seed {seed}");
                let core = found.operations.iter().filter(|op| !op.weakened);
                let core: Vec<OpId> = core.map(|op| op.id).collect();
                let all: Vec<OpId> = history.operations().map(crate::history::Operation::id).collect();
                let illegal = |known: &[OpId]| {
                    let known = known.iter().copied().collect();
                    let mut program = Program::new(&history, &domain, &all, Some(&known));
                    matches!(
                        search(&mut program, &mut Budget::new(None, None).meter()),
                        Answer::Illegal
                    )
                };
                assert!(illegal(&core), "seed {seed}: the core {core:?} is legal");
                for at in 0..core.len() {
                    let mut less = core.clone();
                    less.remove(at);
                    assert!(!illegal(&less), "seed {seed}: the core {core:?} is not minimal");
                }
            }
            Verdict::Unknown(limit) => panic!("seed {seed}: {limit}"),
        }
        verdicts[usize::from(expected)] += 1;
    }
    println!("{} illegal, {} legal", verdicts[0], verdicts[1]);
    crate::properties::each_is_common(&verdicts, crate::properties::cases() / 4, 10);
}

#[test]
fn a_model_that_fails_leaves_the_verdict_unknown() {
    let history = fragile::history(&[("a", "add", 13, 13), ("a", "read", 0, 13)]);
    let question = Question {
        history: &history,
        options: &CheckOptions::default(),
        budget: &Budget::new(None, None),
    };
    let verdict = question.check(&fragile::domain()).expect("judged");
    let Verdict::Unknown(Limit::ModelPanicked { message, .. }) = verdict else {
        panic!("{verdict:?}");
    };
    assert_eq!(message, "thirteen is too much (at add 13)");
}
