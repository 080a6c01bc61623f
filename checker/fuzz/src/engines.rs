// Decodes arbitrary bytes as a small register history and asserts the properties of every verdict on it. Uses only
// the checker's public API: the register's semantics are implemented independently here.

use checker::history::{Event, EventKind, Header, History, Nanos, Operation, Outcome, ProcessId, Value};
use checker::{CheckOptions, StaleLimits, Verdict, check, sequential, stale_bound};

/// The maximum number of operations, so that brute force stays feasible.
const MOST: usize = 8;
/// The number of concurrent processes.
const WORKERS: u64 = 5;

/// Decodes two bytes per event: the first selects the process and the action, the second the values.
pub(crate) fn history(bytes: &[u8]) -> History {
    let mut events: Vec<Event> = Vec::new();
    let mut ids: Vec<u64> = (0..WORKERS).collect();
    let mut open: Vec<Option<(&'static str, Value)>> = vec![None; WORKERS as usize];
    let (mut invoked, mut time) = (0, 0);
    for &[what, values] in bytes.as_chunks().0 {
        let worker = usize::from(what) % WORKERS as usize;
        // Some events share an instant.
        time += u64::from(values >> 6 & 1);
        let small = |bits: u8| Value::Int(i64::from(bits & 3));
        let mut event = |kind, f: &'static str, value| {
            let index = events.len() as u64;
            events.push(Event::new(
                index,
                Nanos(time),
                ProcessId(ids[worker]),
                kind,
                f,
                value,
            ));
            events.len() - 1
        };
        match open[worker].take() {
            None if invoked == MOST => {}
            None => {
                invoked += 1;
                let (f, input) = match what >> 5 & 3 {
                    0 | 1 => ("get", Value::Nil),
                    2 => ("set", small(values)),
                    _ => ("cas", Value::List(vec![small(values), small(values >> 2)])),
                };
                event(EventKind::Invoke, f, input.clone());
                open[worker] = Some((f, input));
            }
            Some((f, input)) => match what >> 4 & 7 {
                0 => {
                    event(EventKind::Info, f, input);
                    ids[worker] += WORKERS;
                }
                1 if f == "cas" => {
                    let at = event(EventKind::Fail, f, input);
                    events[at].error = Some("mismatch".to_owned());
                    events[at].current = (values & 4 > 0).then(|| small(values));
                }
                1 => {
                    event(EventKind::Fail, f, input);
                }
                _ => {
                    let nothing = values >> 3 & 7 == 0;
                    let result = match f {
                        "get" if nothing => Value::Nil,
                        "get" => small(values),
                        _ => input,
                    };
                    event(EventKind::Ok, f, result);
                }
            },
        }
    }
    History::from_events(Header::for_model("cas-register"), events).expect("the events pair")
}

/// Checks the decoded history with every method. Returns whether it is linearizable.
///
/// # Panics
/// If two methods disagree, which is the failure that the fuzzer looks for.
pub(crate) fn cross_check(bytes: &[u8]) -> bool {
    let history = history(bytes);
    let expected = explained(&history);
    let options = CheckOptions::default();
    match check(&history, &options).expect("a register").verdict {
        Verdict::Linearizable(_) => assert!(expected, "legal, but no order explains it"),
        Verdict::Illegal(found) => {
            assert!(
                !expected,
                "illegal, but some order explains it: {}",
                found.sentence
            );
            assert!(
                found.minimal,
                "nothing limits the check, and its core is not minimal"
            );
        }
        Verdict::Unknown(limit) => panic!("nothing limits the check: {limit}"),
    }
    if expected {
        let weaker = sequential(&history, &options).expect("a register").verdict;
        assert!(
            matches!(weaker, Verdict::Linearizable(_)),
            "linearizable, and not sequentially consistent"
        );
        let stale = stale_bound(&history, &options, StaleLimits::default()).expect("a register");
        assert_eq!(
            stale.stale + stale.phantoms + stale.early,
            0,
            "linearizable, and not fresh"
        );
    }
    expected
}

/// Applies an operation to a value. Returns the new value, or `None` if the recorded result is impossible.
fn step(operation: Operation<'_>, value: &Value) -> Option<Value> {
    let input = operation.input();
    let pair = input.as_list().map(|pair| (pair[0].clone(), pair[1].clone()));
    match (operation.f(), operation.outcome(), pair) {
        ("get", Outcome::Ok, _) => (operation.output() == *value).then(|| value.clone()),
        ("set", ..) => Some(input),
        ("cas", Outcome::Fail, Some((expected, _))) => {
            let consistent = operation.current().is_none_or(|current| current == *value);
            (expected != *value && consistent).then(|| value.clone())
        }
        ("cas", _, Some((expected, new))) => (expected == *value).then_some(new),
        _ => Some(value.clone()),
    }
}

/// Whether some order of the operations respects real time and produces all recorded results.
fn explained(history: &History) -> bool {
    let counts = |operation: &Operation<'_>| match operation.outcome() {
        Outcome::Ok => true,
        // A failed cas observed another value, so it must be ordered too. Other failed operations had no effect.
        Outcome::Fail => operation.f() == "cas",
        Outcome::Info => operation.f() != "get",
    };
    let left: Vec<Operation<'_>> = history.operations().filter(counts).collect();
    any_order(&left, &Value::Nil)
}

fn any_order(left: &[Operation<'_>], value: &Value) -> bool {
    if left.iter().all(|operation| operation.outcome() == Outcome::Info) {
        return true;
    }
    (0..left.len()).any(|at| {
        let operation = left[at];
        let in_turn = left.iter().all(|other| !must_precede(*other, operation));
        let rest = || [&left[..at], &left[at + 1..]].concat();
        in_turn && step(operation, value).is_some_and(|next| any_order(&rest(), &next))
    })
}

/// Whether `one` completed before `other` was invoked. With equal timestamps the two are concurrent, unless they
/// belong to the same process.
fn must_precede(one: Operation<'_>, other: Operation<'_>) -> bool {
    let Some((completed, index)) = one.completed_at().zip(one.completed_index()) else {
        return false;
    };
    let one_process = one.process() == other.process() && index < other.invoked_index();
    one.outcome() != Outcome::Info && (completed < other.invoked_at() || one_process)
}
