use super::expired_sessions::Departed;
use super::sessions::{ANSWER_MS, CLIENT_MS, Client, MAX_CLIENTS};
use super::*;
use crate::state::command::{Expected, RequestId};

fn versioned(value: &str, version: u64) -> Versioned {
    Versioned {
        value: value.into(),
        version,
        expires_ms: None,
    }
}

fn set(key: &str, value: &str) -> Operation {
    Operation::Set {
        key: key.into(),
        value: value.into(),
        ttl_ms: None,
    }
}

fn brief(key: &str, ttl_ms: u64) -> Operation {
    Operation::Set {
        key: key.into(),
        value: "v".into(),
        ttl_ms: Some(ttl_ms),
    }
}

fn delete(key: &str) -> Operation {
    Operation::Delete { key: key.into() }
}

fn txn(compare: &[(&str, Expected)], then: Vec<Operation>, otherwise: Vec<Operation>) -> Operation {
    let owned = |(key, expected): &(&str, Expected)| ((*key).into(), expected.clone());
    Operation::Txn(Arc::new(Txn {
        compare: compare.iter().map(owned).collect(),
        then,
        otherwise,
    }))
}

fn request_id(client: &str, number: u64) -> RequestId {
    RequestId {
        client: client.into(),
        number,
    }
}

fn cas(key: &str, expected: Expected, value: &str) -> Operation {
    Operation::Cas {
        key: key.into(),
        expected,
        value: value.into(),
    }
}

fn append(key: &str, value: &str) -> Operation {
    Operation::Append {
        key: key.into(),
        value: value.into(),
    }
}

/// Applies commands one after another.
#[derive(Default)]
struct Replica {
    state: State,
    changes: Changes,
    clock_ms: u64,
}

impl Replica {
    fn apply(&mut self, operation: Operation) -> Outcome {
        self.apply_as(None, operation)
    }

    fn request(&mut self, client: &str, number: u64, operation: Operation) -> Outcome {
        self.apply_as(Some(request_id(client, number)), operation)
    }

    fn apply_as(&mut self, request: Option<RequestId>, operation: Operation) -> Outcome {
        let index = self.state.applied() + 1;
        let command = Command {
            operation,
            request,
            stamp_ms: self.clock_ms,
        };
        self.state.apply(1, index, &command, &mut self.changes)
    }

    /// The same state, made from what a snapshot holds.
    fn rebuilt(&self) -> State {
        let state = &self.state;
        let sessions = Sessions::from_parts(
            state
                .sessions()
                .answers()
                .map(|(request, answer)| (request.clone(), answer.clone())),
            state
                .sessions()
                .clients()
                .map(|(name, client)| (name.clone(), client.clone())),
            Departed::from_words(state.sessions().departed().words()).unwrap(),
        );
        let entries = state.entries().map(|(key, entry)| (key.clone(), entry.clone()));
        State::from_parts(state.applied(), state.clock_ms(), entries, sessions)
    }
}

#[test]
fn a_cas_writes_only_what_it_expected() {
    let mut replica = Replica::default();
    let mismatch = |current: Option<Versioned>| Outcome::Mismatch { current };
    for (expected, value, outcome) in [
        (Expected::Value("a".into()), "b", mismatch(None)),
        (Expected::Absent, "a", Outcome::Written),
        (Expected::Absent, "x", mismatch(Some(versioned("a", 2)))),
        (Expected::Version(1), "x", mismatch(Some(versioned("a", 2)))),
        (Expected::Version(2), "b", Outcome::Written),
        (Expected::Value("b".into()), "c", Outcome::Written),
    ] {
        let operation = cas("k", expected, value);
        assert_eq!(replica.apply(operation.clone()), outcome, "{operation:?}");
    }
    assert_eq!(replica.state.get("k"), Some(&versioned("c", 6)));
}

#[test]
fn append_and_delete() {
    let mut replica = Replica::default();
    assert_eq!(replica.apply(append("k", "a")), Outcome::Written);
    assert_eq!(replica.apply(append("k", "b")), Outcome::Written);
    assert_eq!(replica.state.get("k"), Some(&versioned("ab", 2)));
    assert_eq!(
        replica.apply(append("k", &"x".repeat(MAX_VALUE_BYTES - 1))),
        Outcome::TooLong
    );
    assert_eq!(
        replica.apply(append("k", &"x".repeat(MAX_VALUE_BYTES - 2))),
        Outcome::Written
    );
    assert_eq!(replica.apply(delete("k")), Outcome::Deleted(true));
    assert_eq!(replica.apply(delete("k")), Outcome::Deleted(false));
    assert_eq!(
        (replica.state.len(), replica.state.bytes(), replica.state.get("k")),
        (0, 0, None)
    );
}

#[test]
fn a_repeated_request_is_answered_but_not_executed() {
    let mut replica = Replica::default();
    let repeated = |index, outcome| Outcome::Repeated {
        term: 1,
        index,
        outcome: Box::new(outcome),
    };
    // In any order: 7 before 3 before 5.
    for (number, index) in [(7, 1), (3, 2), (5, 3)] {
        assert_eq!(
            replica.request("c", number, append("k", &number.to_string())),
            Outcome::Written,
            "{index}"
        );
    }
    for (number, index) in [(7, 1), (3, 2), (5, 3)] {
        let again = replica.request("c", number, append("k", &number.to_string()));
        assert_eq!(again, repeated(index, Outcome::Written));
    }
    assert_eq!(replica.state.get("k").unwrap().value, "735".into());
    assert_eq!(replica.request("c", 7, append("k", "other")), Outcome::Reused);
    assert_eq!(replica.request("d", 7, append("k", "d")), Outcome::Written);
    // A mismatch is stored like any other response, even though the comparison would now hold.
    let wrong = cas("new", Expected::Value("1".into()), "2");
    assert_eq!(
        replica.request("c", 9, wrong.clone()),
        Outcome::Mismatch { current: None }
    );
    replica.apply(set("new", "1"));
    assert_eq!(
        replica.request("c", 9, wrong),
        repeated(9, Outcome::Mismatch { current: None })
    );
}

#[test]
fn what_is_forgotten_is_refused_and_never_executed_again() {
    let mut replica = Replica::default();
    replica.request("c", 5, append("k", "5"));
    replica.clock_ms = ANSWER_MS;
    replica.apply(Operation::Tick);
    assert_eq!(replica.request("c", 5, append("k", "5")), Outcome::Forgotten);
    assert_eq!(
        replica.request("c", 4, append("k", "4")),
        Outcome::Forgotten,
        "perhaps it was executed"
    );
    assert_eq!(replica.request("c", 6, append("k", "6")), Outcome::Written);
    assert_eq!(replica.state.get("k").unwrap().value, "56".into());
    // The client is remembered however long it is inactive, while there is room.
    replica.clock_ms += 1000 * CLIENT_MS;
    assert_eq!(replica.request("c", 6, append("k", "6")), Outcome::Forgotten);
    assert_eq!(replica.request("c", 7, append("k", "7")), Outcome::Written);
    assert_eq!(replica.state.get("k").unwrap().value, "567".into());
}

/// An evicted client retries a request that was already answered.
#[test]
fn whoever_made_room_is_refused_for_ever() {
    let mut replica = Replica {
        clock_ms: 1,
        ..Replica::default()
    };
    assert_eq!(replica.request("first", 1, append("k", "1")), Outcome::Written);
    let crowd = (1..MAX_CLIENTS).map(|n| {
        let client = Client {
            forgotten: None,
            heard_ms: 2,
        };
        (format!("crowd{n}").into(), client)
    });
    let sessions = replica.state.sessions();
    let known = |(name, client): (&Arc<str>, &Client)| (name.clone(), client.clone());
    let clients: Vec<_> = sessions.clients().map(known).chain(crowd).collect();
    let answers: Vec<_> = sessions
        .answers()
        .map(|(request, answer)| (request.clone(), answer.clone()))
        .collect();
    let sessions = Sessions::from_parts(answers, clients, Departed::default());
    let entries: Vec<_> = replica
        .state
        .entries()
        .map(|(key, entry)| (key.clone(), entry.clone()))
        .collect();
    replica.state = State::from_parts(1, 1, entries, sessions);

    replica.clock_ms = CLIENT_MS;
    assert_eq!(
        replica.request("late", 1, append("k", "late")),
        Outcome::TooManyClients,
        "nobody was silent for long enough"
    );
    replica.clock_ms += 1;
    assert_eq!(replica.request("late", 1, append("k", "late")), Outcome::Written);
    assert_eq!(replica.request("first", 1, append("k", "1")), Outcome::Forgotten);
    assert_eq!(replica.request("first", 9, append("k", "9")), Outcome::Forgotten);
    let mut again = Replica {
        state: replica.rebuilt(),
        ..replica
    };
    assert_eq!(again.state.digest(), replica.state.digest());
    again.clock_ms += 1000 * CLIENT_MS;
    assert_eq!(again.request("first", 1, append("k", "1")), Outcome::Forgotten);
    assert_eq!(again.state.get("k").unwrap().value, "1late".into());
}

#[test]
fn keys_end_by_the_replicated_clock() {
    let mut replica = Replica {
        clock_ms: 1000,
        ..Replica::default()
    };
    replica.apply(brief("a", 10));
    replica.apply(brief("b", 20));
    replica.apply(brief("c", 10));
    replica.apply(set("c", "stays"));
    assert_eq!(replica.state.next_end_ms(), Some(1010));
    replica.clock_ms = 1009;
    replica.apply(Operation::Tick);
    assert_eq!(replica.state.len(), 3);
    replica.clock_ms = 1010;
    replica.changes.clear();
    replica.apply(Operation::Tick);
    assert_eq!(
        replica.changes,
        [Change {
            key: "a".into(),
            value: None
        }]
    );
    assert_eq!(
        replica.apply(cas("a", Expected::Absent, "again")),
        Outcome::Written
    );
    // A clock that goes back changes nothing.
    replica.clock_ms = 0;
    replica.apply(append("b", "2"));
    assert_eq!(replica.state.clock_ms(), 1010);
    replica.clock_ms = 1020;
    replica.apply(Operation::Tick);
    assert_eq!(
        (replica.state.get("b"), replica.state.next_end_ms()),
        (None, None)
    );
}

/// Expired keys awaiting removal are invisible to reads and writes, and a replica restored from a snapshot
/// continues to remove them.
#[test]
fn many_keys_that_end_at_once_are_removed_in_turns() {
    let mut replica = Replica::default();
    let keys = 2 * MOST_ENDS + 10;
    for n in 0..keys {
        replica.apply(brief(&format!("k{n:05}"), 10));
    }
    replica.clock_ms = 10;
    replica.changes.clear();
    replica.apply(Operation::Tick);
    assert_eq!(replica.changes.len(), MOST_ENDS);
    assert!(replica.state.next_end_ms() <= Some(10), "there is more to do");
    let last = format!("k{:05}", keys - 1);
    assert_eq!(replica.state.get(&last), None);
    assert_eq!(replica.state.scan("", None).count(), 0);
    assert_eq!(replica.apply(delete(&last)), Outcome::Deleted(false));
    replica.changes.clear();
    assert_eq!(
        replica.apply(cas(&last, Expected::Absent, "new")),
        Outcome::Written
    );
    // A watcher sees the expiry before the new value.
    let of_last = replica.changes.iter().filter(|change| *change.key == *last);
    let values: Vec<_> = of_last.map(|change| change.value.as_deref()).collect();
    assert_eq!(values, [None, Some("new")]);
    let mut other = Replica {
        state: replica.rebuilt(),
        changes: Changes::new(),
        clock_ms: replica.clock_ms,
    };
    for replica in [&mut replica, &mut other] {
        replica.apply(Operation::Tick);
        assert_eq!((replica.state.len(), replica.state.next_end_ms()), (1, None));
    }
    assert_eq!(replica.state.digest(), other.state.digest());
    assert_eq!(replica.state.get(&last).map(|entry| &*entry.value), Some("new"));
}

#[test]
fn a_transaction_does_all_or_nothing() {
    let mut replica = Replica::default();
    replica.apply(set("a", "1"));
    let holds = [("a", Expected::Value("1".into())), ("b", Expected::Absent)];
    let steps = vec![
        set("b", "2"),
        append("b", "3"),
        Operation::Get { key: "b".into() },
    ];
    let otherwise = vec![Operation::Get { key: "a".into() }];
    let done = replica.apply(txn(&holds, steps.clone(), otherwise.clone()));
    let read = Outcome::Read(Some(versioned("23", 2)));
    assert_eq!(
        done,
        Outcome::Txn {
            succeeded: true,
            steps: vec![Outcome::Written, Outcome::Written, read]
        }
    );
    let not = replica.apply(txn(&holds, steps, otherwise));
    let read = Outcome::Read(Some(versioned("1", 1)));
    assert_eq!(
        not,
        Outcome::Txn {
            succeeded: false,
            steps: vec![read]
        }
    );
    let (before, digest) = (replica.state.len(), replica.state.digest());
    replica.changes.clear();
    let long = txn(
        &[],
        vec![set("c", "x"), append("a", &"x".repeat(MAX_VALUE_BYTES))],
        vec![],
    );
    assert_eq!(replica.apply(long), Outcome::TooLong);
    assert_eq!((replica.state.len(), replica.state.digest()), (before, digest));
    assert!(replica.changes.is_empty());
}

#[test]
fn a_transaction_that_would_answer_too_much_does_nothing() {
    let mut replica = Replica::default();
    let value = "x".repeat(MAX_VALUE_BYTES);
    replica.apply(set("big", &value));
    let digest = replica.state.digest();
    let reads = |count: usize| {
        let read = Operation::Get { key: "big".into() };
        txn(&[], [vec![set("a", "1")], vec![read; count]].concat(), vec![])
    };
    assert_eq!(replica.apply(reads(5)), Outcome::TooMuchRead);
    assert_eq!(replica.state.digest(), digest);
    assert!(matches!(replica.apply(reads(4)), Outcome::Txn { .. }));
}

/// A small append counts with the full size of the value.
#[test]
fn a_transaction_that_would_write_too_much_does_nothing() {
    let mut replica = Replica::default();
    replica.apply(set("long", &"x".repeat(MAX_VALUE_BYTES - 10)));
    let digest = replica.state.digest();
    let appends = |count: usize| txn(&[], vec![append("long", "y"); count], vec![]);
    assert_eq!(replica.apply(appends(5)), Outcome::TooMuchWritten);
    assert_eq!(replica.state.digest(), digest);
    assert!(matches!(replica.apply(appends(4)), Outcome::Txn { .. }));
}

#[test]
fn scans_are_in_order_and_can_be_continued() {
    let mut replica = Replica::default();
    for key in ["b2", "a", "b", "b1", "c"] {
        replica.apply(set(key, "v"));
    }
    let keys = |prefix: &str, after: Option<&str>| -> Vec<String> {
        replica
            .state
            .scan(prefix, after)
            .map(|(key, _)| key.to_string())
            .collect()
    };
    assert_eq!(keys("b", None), ["b", "b1", "b2"]);
    assert_eq!(keys("b", Some("b1")), ["b2"]);
    assert_eq!(keys("", Some("b2")), ["c"]);
    assert_eq!(keys("b", Some("a")), ["b", "b1", "b2"]);
    assert!(keys("d", None).is_empty());
}

/// Rebuilding from a snapshot's contents always gives the same state.
#[test]
fn the_digest_is_that_of_the_parts_however_they_came_about() {
    let mut replica = Replica::default();
    for n in 0..500_u64 {
        let key = format!("k{}", n % 13);
        replica.clock_ms = n * 20_000;
        let operation = match n % 5 {
            0 => Operation::Set {
                key: key.as_str().into(),
                value: n.to_string().into(),
                ttl_ms: Some(n % 7 * 9_000),
            },
            1 => append(&key, "x"),
            2 => delete(&key),
            3 => cas(&key, Expected::Absent, "new"),
            _ => set(&key, "plain"),
        };
        let request = (n % 3 == 0).then(|| request_id(&format!("c{}", n % 4), n));
        replica.apply_as(request, operation);
        if n % 50 == 49 {
            let rebuilt = replica.rebuilt();
            assert_eq!(rebuilt.digest(), replica.state.digest(), "after {n}");
            assert_eq!(rebuilt.bytes(), replica.state.bytes());
            assert_eq!(rebuilt.next_end_ms(), replica.state.next_end_ms());
        }
    }
    let mut other = replica.rebuilt();
    let command = Command::new(set("k0", "other"));
    other.apply(1, other.applied() + 1, &command, &mut Changes::new());
    assert_ne!(other.digest(), replica.state.digest());
}

#[test]
#[should_panic(expected = "log entry 2 applied after 2")]
fn an_entry_applied_twice_is_no_state() {
    let mut state = State::default();
    state.apply(1, 2, &Command::new(set("k", "v")), &mut Changes::new());
    state.apply(1, 2, &Command::new(set("k", "v")), &mut Changes::new());
}

/// Commands that do not grow the data, or that would not be executed, pass any limit.
#[test]
fn only_what_makes_the_data_larger_outgrows_a_limit() {
    let mut replica = Replica::default();
    replica.apply(set("k", "1234"));
    replica.request("c", 1, append("k", "5678"));
    let state = &replica.state;
    assert_eq!(state.bytes(), 9);
    // Allow for the existing key's overhead.
    let outgrows = |limit, operation| state.outgrows(KEY_BYTES + limit, &Command::new(operation));
    assert!(outgrows(9, set("l", "")));
    assert!(outgrows(9 + KEY_BYTES, set("l", "")), "many short keys take much");
    assert!(!outgrows(10 + KEY_BYTES, set("l", "")));
    assert!(outgrows(9, append("k", "9")));
    assert!(!outgrows(9, cas("k", Expected::Absent, "123456789")), "it fails");
    assert!(!outgrows(10, append("k", "9")));
    assert!(!outgrows(1, set("k", "87654321")), "as long as before");
    assert!(!outgrows(1, delete("k")));
    let again = Command {
        request: Some(request_id("c", 1)),
        ..Command::new(append("k", "5678"))
    };
    assert!(
        !state.outgrows(KEY_BYTES + 9, &again),
        "it is answered, not done again"
    );
}

#[test]
fn many_answers_that_are_old_at_once_are_forgotten_in_turns() {
    let mut sessions = Sessions::default();
    let request = |number| request_id("c", number);
    for number in 0..10 {
        sessions.keep(
            &request(number),
            &Operation::Tick,
            (1, number, 0),
            &Outcome::Written,
        );
    }
    sessions.expire(ANSWER_MS, 4);
    let says = |number| sessions.verdict(&request(number), &Operation::Tick, ANSWER_MS);
    assert_eq!(says(3), Some(Outcome::Forgotten));
    assert!(matches!(says(4), Some(Outcome::Repeated { .. })));
    sessions.expire(ANSWER_MS, 100);
    let last = sessions.verdict(&request(9), &Operation::Tick, ANSWER_MS);
    assert_eq!(last, Some(Outcome::Forgotten));
}
