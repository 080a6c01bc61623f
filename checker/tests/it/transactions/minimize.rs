//! A minimized history shows the same violation, and keeps the writers of the values that it reads.

use checker::history::History;
use checker::{Anomaly, CheckOptions, ReadOptions, Verdict, check, minimize};

/// Builds a serial history from lines of `process f key value -> value`. `-` means no key.
fn history_of(header: &str, lines: &str) -> History {
    let mut text = header.to_owned() + "\n";
    for line in lines.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let [process, f, key, values] = line.splitn(4, ' ').collect::<Vec<_>>()[..] else {
            panic!("{line:?} is no operation")
        };
        let (asked, answer) = values.split_once(" -> ").expect("an answer");
        let key = match key {
            "-" => String::new(),
            key => format!("\"key\":\"{key}\","),
        };
        for (kind, value) in [("invoke", asked), ("ok", answer)] {
            text += &format!(
                "{{\"process\":{process},\"type\":\"{kind}\",\"f\":\"{f}\",{key}\"value\":{value}}}\n"
            );
        }
    }
    History::read(text.as_bytes(), None, &ReadOptions::default()).expect("a history")
}

fn anomaly(history: &History) -> String {
    match check(history, &CheckOptions::default()).expect("judged").verdict {
        Verdict::Illegal(found) => match found.anomaly {
            Anomaly::Isolation(kind) => kind.to_string(),
            other => panic!("{other:?}"),
        },
        other => panic!("{other:?}"),
    }
}

/// Minimizes a history, asserts that it shows the same violation, and returns the number of operations left.
fn left(history: &History) -> usize {
    let options = CheckOptions::default();
    let analysis = check(history, &options).expect("judged");
    let (header, events) = minimize(history, &options, &analysis).expect("illegal");
    let small = History::from_events(header, events).expect("the events pair");
    assert_eq!(anomaly(&small), anomaly(history), "{:?}", small.events());
    small.len()
}

const LISTS: &str = r#"{"ordeal":1,"model":"list-append"}"#;

#[test]
fn the_writers_of_what_was_read_are_kept() {
    let stale = history_of(
        LISTS,
        r#"
        0 txn - [["append","y",7]] -> [["append","y",7]]
        0 txn - [["append","x",1]] -> [["append","x",1]]
        0 txn - [["append","x",2]] -> [["append","x",2]]
        1 txn - [["r","x",null]] -> [["r","x",[1]]]
        "#,
    );
    assert_eq!(anomaly(&stale), "G-single-realtime");
    assert_eq!(left(&stale), 3);
}

/// Two transactions form a cycle through the order of their appends, which only a third one reveals.
#[test]
fn whoever_shows_the_order_of_writes_is_kept() {
    let mut lines = String::new();
    for at in 0..50 {
        lines += &format!("5 txn - [[\"append\",\"z\",{at}]] -> [[\"append\",\"z\",{at}]]\n");
    }
    lines += r#"
        0 txn - [["append","x",1],["append","y",1]] -> [["append","x",1],["append","y",1]]
        1 txn - [["append","x",2],["append","y",2]] -> [["append","x",2],["append","y",2]]
        2 txn - [["r","x",null],["r","y",null]] -> [["r","x",[1,2]],["r","y",[2,1]]]
    "#;
    assert_eq!(left(&history_of(LISTS, &lines)), 3);
}

#[test]
fn every_model_keeps_what_it_must_know_to_find_the_same() {
    let bank = r#"
        0 read - null -> {"a":4,"b":6}
        0 read - null -> {"a":4,"b":5}
    "#;
    // The observed increments are kept.
    let numbers = r#"
        0 inc k null -> 1
        0 inc k null -> 2
        0 inc j null -> 1
        0 inc k null -> 3
        0 inc k null -> 4
        1 read k null -> 3
        1 read k null -> 2
    "#;
    // The writes that a watch reported are kept.
    let watches = r#"
        0 set x 1 -> 1
        0 set x 2 -> 2
        0 set x 3 -> 3
        1 watch - {"from":0} -> [[8,"x",1],[7,"x",2]]
    "#;
    for (model, lines, kept) in [
        (r#""bank","total-amount":10"#, bank, 1),
        (r#""monotonic""#, numbers, 5),
        (r#""watch""#, watches, 3),
    ] {
        let header = format!(r#"{{"ordeal":1,"model":{model}}}"#);
        assert_eq!(left(&history_of(&header, lines)), kept, "{header}");
    }
}
