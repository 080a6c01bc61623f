//! Limits stop a long check. The verdict is then unknown, with the limit reached, where, and what to do next.
//!
//! These histories are far too hard for any search, and even for one step of it. If a loop ignored its budget, the
//! test would never finish.

use std::io::Write;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use checker::history::{Event, EventKind, Header, History, Nanos, ProcessId, Value};
use checker::{CheckOptions, Limit, Monitor, Verdict, check, sequential};

/// An event: process, kind, function and value.
type Row = (u64, EventKind, &'static str, Value);

fn history(header: Header, rows: Vec<Row>) -> History {
    let events = rows
        .into_iter()
        .zip(0..)
        .map(|((process, kind, f, value), at)| Event::new(at, Nanos(at), ProcessId(process), kind, f, value));
    History::from_events(header, events.collect()).expect("the events pair")
}

/// `count` calls of `f` that stay open while the events in `meanwhile` happen, and complete at the end.
fn among_open(count: u64, f: &'static str, input: impl Fn(u64) -> Value, meanwhile: Vec<Row>) -> Vec<Row> {
    let all = |kind| {
        let rows = (0..count).map(|process| (process, kind, f, input(process)));
        rows.collect::<Vec<_>>()
    };
    [all(EventKind::Invoke), meanwhile, all(EventKind::Ok)].concat()
}

/// Concurrent operations that return these results.
fn together(first: u64, f: &'static str, answers: Vec<Value>) -> Vec<Row> {
    let asked = (first..)
        .zip(&answers)
        .map(|(process, _)| (process, EventKind::Invoke, f, Value::Nil));
    let completions = (first..)
        .zip(answers.clone())
        .map(|(process, answer)| (process, EventKind::Ok, f, answer));
    asked.chain(completions).collect()
}

fn numbers(which: impl Iterator<Item = u64>) -> Value {
    Value::List(which.map(|number| Value::Int(number as i64)).collect())
}

/// The number of operations that are open at once.
const OPEN: u64 = 10_000;

fn number(number: u64) -> Value {
    Value::Int(number as i64)
}

/// While very many enqueues are open, the values of the last 20 are dequeued concurrently. Then values that were
/// enqueued twice come out in the wrong order, which a search finds only after trying every subset of those dequeues.
fn queue() -> History {
    let dequeue = |value| together(OPEN, "dequeue", vec![number(value)]);
    let enqueue =
        |value| [EventKind::Invoke, EventKind::Ok].map(|kind| (OPEN, kind, "enqueue", number(value)));
    let last = (0..20).map(|turn| number(OPEN - 1 - turn));
    let dequeues = together(OPEN, "dequeue", last.collect()).into_iter();
    let repeated = [OPEN, OPEN, OPEN + 1, OPEN + 1].into_iter().flat_map(enqueue);
    let meanwhile = dequeues
        .chain(repeated)
        .chain([OPEN + 1, OPEN].into_iter().flat_map(dequeue));
    history(
        Header::for_model("queue"),
        among_open(OPEN, "enqueue", number, meanwhile.collect()),
    )
}

/// Two concurrent reads that return disjoint sets.
fn set() -> History {
    let half = |odd: u64| numbers((0..OPEN / 2).map(move |at| 2 * at + odd));
    let reads = together(OPEN, "read", vec![half(0), half(1)]);
    history(Header::for_model("set"), among_open(OPEN, "add", number, reads))
}

/// A read of an impossible sum: it has the form 4n + 2, but one open add is of 1 and all the many others are of
/// multiples of 4.
fn counter() -> History {
    let sum = together(OPEN, "read", vec![Value::Int(123_456_790)]);
    let amount = |at| {
        number(if at == OPEN - 1 {
            1
        } else {
            at * at % 99_991 * 4 + 4
        })
    };
    history(Header::for_model("counter"), among_open(OPEN, "add", amount, sum))
}

/// Histories that no rule decides directly: a search must order thousands of open operations.
fn hard() -> [(&'static str, History); 2] {
    [("queue", queue()), ("counter", counter())]
}

#[test]
fn a_time_limit_ends_every_search_however_much_is_open() {
    for (model, history) in hard() {
        let options = CheckOptions {
            time_limit: Some(Duration::from_millis(50)),
            ..CheckOptions::default()
        };
        let begun = Instant::now();
        let verdict = check(&history, &options).expect("judged").verdict;
        println!("{model}: {} after {:?}", word(&verdict), begun.elapsed());
        let Verdict::Unknown(limit @ Limit::Time { .. }) = verdict else {
            panic!("{model}: {verdict:?}");
        };
        let message = limit.to_string();
        assert!(message.starts_with("no verdict within 0.05 s: "), "{message}");
        assert!(
            message.ends_with(" completed operations linearized; increase --time-limit"),
            "{message}"
        );
    }
}

fn word(verdict: &Verdict) -> &'static str {
    match verdict {
        Verdict::Linearizable(_) => "legal",
        Verdict::Illegal(_) => "illegal",
        Verdict::Unknown(_) => "unknown",
    }
}

#[test]
fn a_time_limit_ends_the_question_of_processes_too() {
    for (model, history) in hard().into_iter().chain([("set", set())]) {
        let options = CheckOptions {
            time_limit: Some(Duration::from_millis(50)),
            ..CheckOptions::default()
        };
        let begun = Instant::now();
        let verdict = sequential(&history, &options).expect("judged").verdict;
        println!("{model}: {} after {:?}", word(&verdict), begun.elapsed());
        assert!(
            matches!(verdict, Verdict::Unknown(Limit::Time { .. })),
            "{model}: {verdict:?}"
        );
    }
}

#[test]
fn a_memory_limit_ends_every_search_and_names_the_key() {
    let history = queue();
    let events = history.events().into_iter().map(|mut event| {
        event.key = Some(Value::from("jobs"));
        event
    });
    let history = History::from_events(history.header().clone(), events.collect()).expect("the events pair");
    let options = CheckOptions {
        memory_limit: Some(8 << 20),
        ..CheckOptions::default()
    };
    let verdict = check(&history, &options).expect("judged").verdict;
    let Verdict::Unknown(limit @ Limit::Memory { .. }) = verdict else {
        panic!("{verdict:?}");
    };
    let message = limit.to_string();
    assert!(
        message.starts_with("no verdict within 8388608 bytes, key jobs: "),
        "{message}"
    );
    assert!(
        message.ends_with(" of 10026 completed operations linearized; increase --memory-limit"),
        "{message}"
    );
}

#[test]
fn the_command_says_unknown_and_exits_2() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("queue.jsonl");
    let history = queue();
    let mut writer = checker::history::Writer::new(Vec::new(), history.header()).expect("memory");
    for event in history.events() {
        writer.write(&event).expect("memory");
    }
    std::fs::write(&file, writer.into_inner().expect("memory")).expect("a file");
    for limit in [["--time-limit", "0.05"], ["--memory-limit", "8M"]] {
        let output = Command::new(env!("CARGO_BIN_EXE_checker"))
            .arg("check")
            .args(limit)
            .arg(&file)
            .output()
            .expect("the command runs");
        assert_eq!(output.status.code(), Some(2), "{limit:?}");
        let (stdout, stderr) = (
            String::from_utf8_lossy(&output.stdout),
            String::from_utf8_lossy(&output.stderr),
        );
        assert!(stdout.starts_with("unknown\t"), "{stdout}");
        // A slow build or machine also prints progress.
        let messages = stderr.lines().filter(|line| !line.contains("still searching"));
        assert_eq!(messages.count(), 1, "{stderr}");
        assert!(stderr.contains(&format!("increase {}", limit[0])), "{stderr}");
    }
}

/// The same string is appended many times, and read at the end.
#[test]
fn a_text_of_many_equal_pieces_is_put_together_in_one_go() {
    const PIECES: u64 = 100_000;
    let append = [EventKind::Invoke, EventKind::Ok].map(|kind| (0, kind, "append", Value::from("a")));
    let appends = std::iter::repeat_n(append, PIECES as usize).flatten();
    let text = Value::from("a".repeat(PIECES as usize));
    let read = [
        (0, EventKind::Invoke, "get", Value::Nil),
        (0, EventKind::Ok, "get", text),
    ];
    let mut header = Header::for_model("register");
    header.init = Some(Value::from(""));
    let history = history(header, appends.chain(read).collect());
    let verdict = check(&history, &CheckOptions::default()).expect("judged").verdict;
    assert_eq!(word(&verdict), "legal", "{verdict:?}");
}

/// More events might still arrive, so `follow` reports unknown at the time limit, even if no input arrives at all.
#[test]
fn following_ends_in_time() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("growing.jsonl");
    let rows = [EventKind::Invoke, EventKind::Ok].map(|kind| (0, kind, "set", Value::Int(1)));
    let history = history(Header::for_model("register"), rows.to_vec());
    let mut writer = checker::history::Writer::new(Vec::new(), history.header()).expect("memory");
    for event in history.events() {
        writer.write(&event).expect("memory");
    }
    let lines = writer.into_inner().expect("memory");
    std::fs::write(&file, &lines).expect("a file");
    for (place, comes) in [
        (file.as_os_str(), true),
        ("-".as_ref(), true),
        ("-".as_ref(), false),
    ] {
        let mut follow = Command::new(env!("CARGO_BIN_EXE_checker"))
            .args(["follow", "--idle", "86400", "--time-limit", "0.3"])
            .arg(place)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("the command runs");
        // Keep standard input open until the command has exited, so that the history never ends.
        let mut input = follow.stdin.take().expect("piped");
        if comes {
            input.write_all(&lines).expect("a few lines fit");
        }
        let output = follow.wait_with_output().expect("it ends");
        drop(input);
        assert_eq!(output.status.code(), Some(2), "{output:?}");
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(stderr.contains("no verdict within 0.3 s: "), "{stderr}");
        assert!(stderr.ends_with("increase --time-limit\n"), "{stderr}");
    }
}

/// If the time limit stops a stream, the unread part could hold anything.
#[test]
fn a_stream_ends_in_time() {
    let file = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/corpus/touching-intervals.jsonl"
    );
    let options = CheckOptions {
        time_limit: Some(Duration::ZERO),
        ..CheckOptions::default()
    };
    let verdict = Monitor::stream(std::fs::File::open(file).expect("the file"), None, |_| {
        Ok(options.clone())
    })
    .expect("judged")
    .verdict;
    assert!(
        matches!(verdict, Verdict::Unknown(Limit::Time { .. })),
        "{verdict:?}"
    );
}

/// A search keeps every state, and here each state is one element longer than the last. Unless the states share
/// memory, they take gigabytes.
#[test]
fn long_sets_queues_and_registers_take_little_memory() {
    const COUNT: u64 = 20_000;
    const CLIENTS: u64 = 5;
    let put = |f: &'static str, what: fn(u64) -> Value| {
        let turn = move |first: u64| {
            let all = move |kind| (0..CLIENTS).map(move |client| (client, kind, f, what(first + client)));
            all(EventKind::Invoke).chain(all(EventKind::Ok))
        };
        (0..COUNT / CLIENTS).flat_map(move |round| turn(round * CLIENTS))
    };
    let write = |at| Value::List(vec![Value::List(vec!["write".into(), number(at), number(at)])]);
    let read = together(0, "read", vec![numbers((0..COUNT).rev())]);
    let dequeue = |element| together(0, "dequeue", vec![number(element)]);
    let bag = Header {
        other: serde_json::Map::from_iter([("queue".to_owned(), "bag".into())]),
        ..Header::for_model("queue")
    };
    for (header, rows) in [
        (Header::for_model("set"), put("add", number).chain(read).collect()),
        (
            Header::for_model("queue"),
            put("enqueue", number)
                .chain((0..COUNT).flat_map(dequeue))
                .collect(),
        ),
        (
            bag,
            put("enqueue", number)
                .chain((0..COUNT).rev().flat_map(dequeue))
                .collect(),
        ),
        (Header::for_model("multi-register"), put("txn", write).collect()),
    ] {
        let history = history(header, rows);
        let options = CheckOptions {
            memory_limit: Some(200 << 20),
            ..CheckOptions::default()
        };
        let verdict = check(&history, &options).expect("judged").verdict;
        assert_eq!(word(&verdict), "legal", "{verdict:?}");
    }
}

/// Models other than registers must keep the whole history.
#[test]
fn a_stream_that_is_held_whole_ends_where_there_is_no_room() {
    let adds = (0..20_000).flat_map(|at| {
        let kinds = [EventKind::Invoke, EventKind::Ok];
        kinds.map(|kind| (0, kind, "add", number(at)))
    });
    let history = history(Header::for_model("set"), adds.collect());
    let options = CheckOptions {
        memory_limit: Some(1 << 20),
        ..CheckOptions::default()
    };
    let mut monitor = Monitor::new(history.header(), &options).expect("a model");
    let mut lines = checker::history::Writer::new(Vec::new(), history.header()).expect("memory");
    for event in history.events() {
        monitor.push(&event).expect("an event");
        lines.write(&event).expect("memory");
    }
    let lines = lines.into_inner().expect("memory");
    let streamed = Monitor::stream(&*lines, None, |_| Ok(options));
    for outcome in [monitor.finish(), streamed] {
        let analysis = outcome.expect("judged");
        let Verdict::Unknown(limit @ Limit::Memory { .. }) = &analysis.verdict else {
            panic!("{:?}", analysis.verdict);
        };
        assert!(limit.to_string().ends_with("increase --memory-limit"), "{limit}");
        assert!(analysis.operations < 20_000, "all were held");
    }
}
