//! Workload programs, written with the Python helper: generators, models, invariants, and programs that misbehave.

use std::process::{Command, Stdio};
use std::time::Duration;

use checker::generate::{Bug, Simulation, seeds};
use checker::history::{Event, EventKind, Header, History, Nanos, ProcessId, Value, Writer};
use checker::program::{Program, ProgramError};
use checker::{
    Analysis, Anomaly, CheckOptions, Counterexample, Proof, ReadOptions, Validity, Verdict, check,
};

const EXAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../clients/python");

fn python(arguments: Vec<String>, timeout: Duration) -> Result<Program, ProgramError> {
    let command = move || {
        let mut command = Command::new("python3");
        command.arg("-B").args(&arguments).stderr(Stdio::null());
        command
    };
    Program::start(command, timeout)
}

fn example(name: &str) -> Program {
    python(vec![format!("{EXAMPLES}/{name}")], Program::TIMEOUT).expect("it starts")
}

/// A workload with the functions `book`, `guests` and `txn`, and these further lines in its class.
fn source(lines: &[&str]) -> Vec<String> {
    let body = lines.join("\n ");
    let imports = "import os, random, time\nfrom ordeal_workload import *";
    let class = format!("class W(Workload):\n functions = ['book', 'guests', 'txn']\n {body}");
    vec!["-c".to_owned(), format!("{imports}\n{class}\nserve(W())")]
}

fn workload(lines: &[&str]) -> Program {
    python(source(lines), Program::TIMEOUT).expect("it starts")
}

/// Operations on one key that do not overlap, as (function, value, result). A result of `?` is indeterminate.
fn text(operations: &[(&'static str, &str, &str)]) -> Vec<u8> {
    let mut writer = Writer::new(Vec::new(), &Header::for_model("program")).expect("written");
    for (at, &(f, value, result)) in (0..).zip(operations) {
        let completion = if result == "?" {
            (EventKind::Info, "null")
        } else {
            (EventKind::Ok, result)
        };
        for (index, (kind, value)) in (2 * at..).zip([(EventKind::Invoke, value), completion]) {
            let value = Value::from_json(value).expect("JSON");
            let mut event = Event::new(index, Nanos(index * 1_000_000), ProcessId(at), kind, f, value);
            event.key = Some("show".into());
            writer.write(&event).expect("written");
        }
    }
    writer.into_inner().expect("written")
}

fn history(operations: &[(&'static str, &str, &str)]) -> History {
    History::read(&text(operations), None, &ReadOptions::default()).expect("a history")
}

const OVERSOLD: [(&str, &str, &str); 5] = [
    ("guests", "null", "[]"),
    ("book", "\"a\"", "true"),
    ("book", "\"b\"", "true"),
    ("book", "\"c\"", "true"),
    ("book", "\"d\"", "true"),
];

/// Checks a history, and requires that the proof of the verdict holds.
fn proved(program: &mut Program, history: &History) -> Analysis {
    let analysis = program
        .check(history, &CheckOptions::default())
        .expect("a verdict");
    let results = serde_json::to_string(&analysis).expect("JSON");
    let proof = program.verify(&results, history).expect("a proof");
    assert!(matches!(proof, Proof::Holds { .. }), "{proof:?}");
    analysis
}

fn violation(analysis: Analysis) -> Counterexample {
    match analysis.verdict {
        Verdict::Illegal(found) => *found,
        other => panic!("{other:?}"),
    }
}

#[test]
fn an_oversold_show_is_explained_in_the_models_terms() {
    let source = std::fs::read_to_string(format!("{EXAMPLES}/booking.py")).expect("the example");
    assert!(source.lines().count() <= 30);
    let mut booking = example("booking.py");
    let found = violation(proved(&mut booking, &history(&OVERSOLD)));
    assert!(found.minimal);
    let descriptions: Vec<&str> = found
        .operations
        .iter()
        .map(|operation| &*operation.said)
        .collect();
    assert_eq!(
        descriptions,
        ["a", "b", "c", "d"].map(|guest| format!("book show \"{guest}\" -> true"))
    );
    let expected = "book show \"d\" -> true (process 4, from 0.008 s to 0.009 s) is impossible: 3 of the show's 3 seats \
                    were taken; given book show \"a\" -> true";
    assert!(found.sentence.starts_with(expected), "{}", found.sentence);

    // An indeterminate booking may or may not have taken the last seat.
    for last in ["true", "false"] {
        let operations = [
            OVERSOLD[1],
            OVERSOLD[2],
            ("book", "\"c\"", "?"),
            ("book", "\"d\"", last),
        ];
        assert_eq!(
            proved(&mut booking, &history(&operations)).verdict.valid(),
            Validity::True
        );
    }
}

#[test]
fn a_seed_gives_the_same_operations_in_batches_of_any_size() {
    let mut booking = example("booking.py");
    let all = booking.generate(u64::MAX, 0, 3000).expect("operations");
    let mut parts = booking.generate(u64::MAX, 0, 7).expect("operations");
    parts.extend(booking.generate(u64::MAX, 7, 2993).expect("operations"));
    assert!(all.len() == 3000 && all == parts);
    assert_ne!(all, booking.generate(1, 0, 3000).expect("operations"));
    let last = booking
        .final_operations(&["show-1".to_owned()])
        .expect("operations");
    assert_eq!(
        (last.len(), &*last[0].f, last[0].key.as_deref()),
        (1, "guests", Some("show-1"))
    );

    let mut short = workload(&["def generate(self, random): return [('book', None, 1), ('sell', None, 1)]"]);
    assert_eq!(short.generate(0, 0, 1).expect("one")[0].key, None);
    assert!(matches!(
        short.generate(0, 1, 1),
        Err(ProgramError::Protocol { .. })
    ));
    assert_eq!(short.generate(0, 2, 1).expect("the end"), []);
    assert_eq!(short.final_operations(&[]).expect("none"), []);
}

#[test]
fn a_register_in_python_agrees_with_the_built_in_model() {
    let mut register = example("register.py");
    let mut invalid = 0;
    for seed in seeds(0, 1000) {
        let bugs = [
            Bug::None,
            Bug::StaleReads(0.3),
            Bug::LostUpdates(0.3),
            Bug::SplitCas(0.5),
            Bug::Noise(0.1),
        ];
        let simulation = Simulation {
            seed,
            operations: 20,
            processes: 3,
            keys: 1 + seed % 2,
            unknown: 0.1,
            bug: bugs[seed as usize % 5],
            ..Simulation::default()
        };
        let history = simulation.history().expect("a history");
        let expected = check(&history, &CheckOptions::default())
            .expect("a verdict")
            .verdict
            .valid();
        assert_eq!(
            proved(&mut register, &history).verdict.valid(),
            expected,
            "seed {seed}"
        );
        invalid += usize::from(expected == Validity::False);
    }
    assert!((100..900).contains(&invalid), "{invalid} were invalid");
}

#[test]
fn a_step_may_have_several_states() {
    let mut lossy = workload(&[
        "reads = ['guests']",
        "def step(self, state, op):",
        " if op.f == 'book': return AnyOf(state, op.value)",
        " op.expect(state); return state",
    ]);
    for (reads, expected) in [
        (["1", "1"], Validity::True),
        (["null", "null"], Validity::True),
        (["null", "1"], Validity::False),
    ] {
        let operations = [
            ("book", "1", "null"),
            ("guests", "null", reads[0]),
            ("guests", "null", reads[1]),
        ];
        assert_eq!(
            proved(&mut lossy, &history(&operations)).verdict.valid(),
            expected,
            "{reads:?}"
        );
    }
}

#[test]
fn an_invariant_names_its_operations() {
    let mut seats = workload(&[
        "def invariants(self, history):",
        " sold = [op for op in history if op.ok and op.result is True]",
        " if len(sold) > 3 and sold[0].before(sold[1]): yield f'{sold[0].key} has {len(sold)} guests', sold",
    ]);
    assert_eq!(
        proved(&mut seats, &history(&OVERSOLD[..4])).verdict.valid(),
        Validity::True
    );
    let oversold = history(&OVERSOLD);
    let analysis = proved(&mut seats, &oversold);
    let results = serde_json::to_string(&analysis).expect("JSON");
    let found = violation(analysis);
    assert_eq!(
        (found.anomaly, &*found.sentence),
        (Anomaly::Invariant, "show has 4 guests")
    );
    assert_eq!((found.operations.len(), found.key), (4, Some("show".into())));
    for forged in [
        results.replace("4 guests", "5 guests"),
        results.replace("\"valid\":false", "\"valid\":true,\"witness\":{}"),
    ] {
        assert!(
            matches!(seats.verify(&forged, &oversold), Ok(Proof::Wrong(_))),
            "{forged}"
        );
    }
}

#[test]
fn any_value_reaches_the_program_unchanged() {
    let value = r#"[["w","k",null],{"a":[1.5,"ü\n"],"big":123456789012345678901234567890}]"#;
    let mut echo = workload(&[
        "def invariants(self, history):",
        " yield __import__('json').dumps([[op.value, op.result] for op in history]), history",
    ]);
    let steps = r#"[["w","k",null]]"#;
    let history = history(&[("book", value, value), ("txn", steps, r#"[["w","k",1]]"#)]);
    let seen = Value::from_json(&violation(proved(&mut echo, &history)).sentence);
    assert_eq!(
        seen,
        Value::from_json(&format!(r#"[[{value},{value}],[{steps},[["w","k",1]]]]"#))
    );
}

#[test]
fn a_program_that_misbehaves_gives_an_error_and_no_verdict() {
    let step = "def step(self, state, op):";
    let cases: [(&[&str], &str); 10] = [
        (
            &[step, " os._exit(3)"],
            "stopped (exit status: 3) before its response to {\"f\":\"step\"",
        ),
        (&[step, " return 1 / 0"], "ZeroDivisionError"),
        (&[step, " return {1}"], "not JSON serializable"),
        (&[step, " return random.random()"], "not deterministic"),
        (
            &["n = 0", step, " self.n += 1; return self.n"],
            "not deterministic",
        ),
        (
            &["def invariants(self, history): yield str(os.getpid()), []"],
            "not deterministic",
        ),
        (
            &["def invariants(self, history): yield 'x', [Recorded('', 0, '', id=99)]"],
            "must list ids",
        ),
        (
            &["reads = ['book']", step, " return op.value"],
            "must not change the state",
        ),
        (
            &[
                step,
                " if state == 2: raise Reject",
                " return (state or 0) + (op.result is True)",
            ],
            "mishandles indeterminate",
        ),
        (&[], "checks nothing"),
    ];
    let oversold = history(&OVERSOLD);
    for (lines, expected) in cases {
        let error = workload(lines)
            .check(&oversold, &CheckOptions::default())
            .expect_err(expected);
        assert!(error.to_string().contains(expected), "{error}");
    }
    let error = example("register.py")
        .check(&oversold, &CheckOptions::default())
        .expect_err("another workload");
    assert!(
        error.to_string().contains("unknown function \"guests\""),
        "{error}"
    );
}

#[test]
fn a_program_that_hangs_or_breaks_the_protocol_is_stopped() {
    let shell = |script: String, timeout| {
        let command = move || {
            let mut command = Command::new("sh");
            command.args(["-c", &script]);
            command
        };
        Program::start(command, timeout)
    };
    let silent = shell("exec sleep 600".to_owned(), Duration::from_millis(50));
    assert!(matches!(silent, Err(ProgramError::Hung { .. })));
    let chatty = shell("echo hello".to_owned(), Program::TIMEOUT);
    assert!(matches!(chatty, Err(ProgramError::Protocol { .. })));
    let missing = Program::start(|| Command::new("/no/such/program"), Program::TIMEOUT);
    assert!(matches!(missing, Err(ProgramError::Start { .. })));

    // This request does not fit in a pipe, so even writing it must time out.
    let long = history(&[OVERSOLD[1]; 2000]);
    let greeting = r#"echo '{"ordeal":1,"offers":["invariants"],"functions":["book"]}'"#;
    let deaf = shell(format!("{greeting}; exec sleep 600"), Duration::from_secs(2));
    let checked = deaf.and_then(|mut deaf| deaf.check(&long, &CheckOptions::default()));
    assert!(matches!(checked, Err(ProgramError::Hung { .. })), "{checked:?}");
}

#[test]
fn the_commands_run_a_program_only_with_the_flag() {
    let folder = tempfile::tempdir().expect("a folder");
    std::fs::write(folder.path().join("history.jsonl"), text(&OVERSOLD)).expect("written");
    std::fs::copy(format!("{EXAMPLES}/booking.py"), folder.path().join("booking.py")).expect("copied");
    let run = |arguments: &str, program: bool| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_checker"));
        command.args(arguments.split(' ')).current_dir(folder.path());
        let output = command
            .args(["--program", "python3 booking.py"].iter().filter(|_| program))
            .output()
            .expect("it runs");
        let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        (output.status.code().expect("it exits"), printed)
    };
    for (arguments, program, code, expected) in [
        ("check .", false, 254, "name it with --program"),
        ("check --stream .", false, 254, "name it with --program"),
        ("check . -m kv", true, 254, "cannot be used with"),
        (
            "check . -o results.json",
            true,
            1,
            "3 of the show's 3 seats were taken",
        ),
        (
            "verify-proof results.json .",
            true,
            0,
            "no order explains the 4 operations",
        ),
        (
            "verify-proof results.json .",
            false,
            254,
            "name it with --program",
        ),
        ("explain .", true, 1, "This counterexample is minimal"),
        ("minimize .", true, 0, "4 of 5 operations"),
        ("render . -o -", true, 0, "book show &quot;d&quot; -&gt; true"),
        (
            "render . -o - --results results.json",
            false,
            0,
            "3 seats were taken",
        ),
        ("stats .", false, 0, "guests"),
    ] {
        let (found, printed) = run(arguments, program);
        assert!(
            found == code && printed.contains(expected),
            "{arguments}: {found}: {printed}"
        );
    }
}

#[test]
fn the_client_helper_calls_the_method_that_a_function_names() {
    let source = "from ordeal_client import *\nclass C(Client):\n def sell_out(self, key, value): return [key, value]\n\
                  print(C().other({'f': 'sell-out', 'key': 'k', 'value': 1}))\nC().other({'f': 'other'})";
    let output = Command::new("python3")
        .args(["-B", "-c", source])
        .current_dir(EXAMPLES)
        .output()
        .expect("it runs");
    assert_eq!(String::from_utf8_lossy(&output.stdout), "['k', 1]\n");
    assert!(String::from_utf8_lossy(&output.stderr).contains("Fail: the client does not implement `other`"));
}
