//! The verifier accepts the results of every command, format and property. It accepts them for another history only if
//! they are also true of that history.

use std::path::Path;
use std::process::{Command, Output};

use checker::generate::{Bug, Mix, Simulation, Values};
use checker::history::{Event, EventKind, Header, History, Nanos, ProcessId, Value, Writer};
use checker::{Analysis, CheckError, CheckOptions, Proof, Validity, Violations, check, sequential, verify};
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value as Json, json};

type Question = fn(&History, &CheckOptions) -> Result<Analysis, CheckError>;

/// A random function with its argument and any plausible result.
fn did(model: &str, rng: &mut ChaCha8Rng) -> (&'static str, Json, Json) {
    let first = rng.random::<bool>();
    let (one, two) = (rng.random_range(0..3), rng.random_range(1..3));
    let output = match one {
        0 => Json::Null,
        _ => json!(one),
    };
    match (model, first) {
        ("kv" | "register" | "cas-register", true) => ("get", Json::Null, output),
        ("kv" | "register" | "cas-register", false) if one == 0 => ("cas", json!([1, 2]), json!([1, 2])),
        ("kv" | "register" | "cas-register", false) => ("set", json!(two), json!(two)),
        ("set", true) => {
            let seen = [vec![], vec![1], vec![2], vec![1, 2]];
            ("read", Json::Null, json!(seen[rng.random_range(0..4)]))
        }
        ("counter", true) => ("read", Json::Null, json!(rng.random_range(0..4))),
        ("set" | "counter", false) => ("add", json!(two), json!(two)),
        ("queue", true) => ("dequeue", Json::Null, output),
        ("queue", false) => ("enqueue", json!(two), json!(two)),
        ("lock", first) => (if first { "acquire" } else { "release" }, json!(two), json!(two)),
        ("multi-register", first) => {
            let (read, write) = if first { ("x", "y") } else { ("y", "x") };
            let steps = |seen: Json| json!([["read", read, seen], ["write", write, two]]);
            ("txn", steps(Json::Null), steps(output))
        }
        (other, _) => panic!("{other}"),
    }
}

/// A few operations by three processes, with random outcomes.
fn random(header: &Json, seed: u64) -> History {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let model = header["model"].as_str().expect("a model");
    let mut events: Vec<Event> = Vec::new();
    let mut open: Vec<(u64, &'static str, Json, Json, Option<Value>)> = Vec::new();
    let mut left = rng.random_range(2..6);
    let mut fresh = 3;
    let mut free: Vec<u64> = vec![0, 1, 2];
    while left > 0 || !open.is_empty() {
        let at = events.len() as u64;
        let mut event = |process, kind, f: &'static str, value: &Json, key: &Option<Value>| {
            let value = Value::from(value.clone());
            let mut event = Event::new(at, Nanos(at), ProcessId(process), kind, f, value);
            event.key.clone_from(key);
            events.push(event);
        };
        if left > 0 && !free.is_empty() && (open.is_empty() || rng.random()) {
            left -= 1;
            let process = free.swap_remove(rng.random_range(0..free.len()));
            let (f, asked, output) = did(model, &mut rng);
            let key = (model == "kv").then(|| Value::from(["a", "b"][rng.random_range(0..2)]));
            event(process, EventKind::Invoke, f, &asked, &key);
            open.push((process, f, asked, output, key));
            continue;
        }
        let (process, f, asked, output, key) = open.swap_remove(rng.random_range(0..open.len()));
        match rng.random_range(0..8) {
            0 => {
                event(process, EventKind::Info, f, &asked, &key);
                free.push(fresh);
                fresh += 1;
            }
            1 => {
                event(process, EventKind::Fail, f, &asked, &key);
                free.push(process);
            }
            _ => {
                event(process, EventKind::Ok, f, &output, &key);
                free.push(process);
            }
        }
    }
    let header = Header::from_line(header.to_string().as_bytes());
    let header = header.expect("a header").expect("a header");
    History::from_events(header, events).expect("they pair")
}

#[test]
fn results_hold_of_their_history_and_of_others_only_if_they_are_true() {
    let all = CheckOptions {
        violations: Violations::All,
        ..CheckOptions::default()
    };
    let (mut own, mut alike) = ([0, 0], 0);
    for header in [
        json!({"ordeal": 1, "model": "kv"}),
        json!({"ordeal": 1, "model": "cas-register"}),
        json!({"ordeal": 1, "model": "set"}),
        json!({"ordeal": 1, "model": "counter"}),
        json!({"ordeal": 1, "model": "queue"}),
        json!({"ordeal": 1, "model": "queue", "queue": "bag"}),
        json!({"ordeal": 1, "model": "lock"}),
        json!({"ordeal": 1, "model": "multi-register"}),
    ] {
        for (name, ask) in [
            ("linearizable", check as Question),
            ("sequential", sequential as Question),
        ] {
            let found: Vec<(History, String, bool)> = (0..60)
                .map(|seed| {
                    let history = random(&header, seed);
                    let found = ask(&history, &all).expect("judged");
                    let legal = found.verdict.valid() == Validity::True;
                    (history, serde_json::to_string(&found).expect("JSON"), legal)
                })
                .collect();
            for (at, (history, _, legal)) in found.iter().enumerate() {
                for (from, (_, results, claimed)) in found.iter().enumerate() {
                    let context =
                        || format!("{header}, {name}: results of seed {from}, seed {at}: {results}");
                    let proof = verify(results, history, &all, checker::Required::Any).expect("results");
                    match proof {
                        Proof::Holds { .. } if at == from => own[usize::from(*legal)] += 1,
                        Proof::Holds { .. } => {
                            assert_eq!(claimed, legal, "{}", context());
                            alike += 1;
                        }
                        Proof::Wrong(_) if at != from => {}
                        _ => panic!("{}\n{proof:?}", context()),
                    }
                }
            }
        }
    }
    println!("{own:?} illegal and legal ones proven, {alike} proofs hold of other histories as well");
    assert!(
        own.iter().all(|&count| count > 100) && alike > 0,
        "{own:?}, {alike}"
    );
}

fn checker(arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_checker"))
        .args(arguments)
        .output()
        .expect("the command runs")
}

fn text(bytes: &[u8]) -> &str {
    std::str::from_utf8(bytes).expect("text")
}

/// Simulated histories, some of them broken.
fn simulated() -> Vec<Simulation> {
    let of = |seed, keys, values, bug| Simulation {
        seed,
        operations: 120,
        keys,
        values,
        unknown: 0.03,
        bug,
        ..Simulation::default()
    };
    vec![
        of(1, 1, Values::Few(3), Bug::None),
        of(2, 4, Values::Distinct, Bug::None),
        of(3, 4, Values::Distinct, Bug::StaleReads(0.1)),
        of(4, 3, Values::Few(4), Bug::LostUpdates(0.2)),
        of(5, 1, Values::Distinct, Bug::SplitCas(0.3)),
        Simulation {
            mix: Mix {
                get: 2,
                append: 1,
                ..Mix::default()
            },
            unknown: 0.0,
            ..of(6, 3, Values::Distinct, Bug::StaleReads(0.1))
        },
    ]
}

fn write(simulation: &Simulation, path: &Path) {
    let file = std::fs::File::create(path).expect("a file");
    let mut writer = Writer::new(file, &simulation.header()).expect("a header");
    for event in simulation.events() {
        writer.write(&event).expect("written");
    }
    writer.into_inner().expect("written");
}

#[test]
fn every_command_and_form_is_accepted() {
    let folder = tempfile::tempdir().expect("a folder");
    let place = |name: &str| folder.path().join(name).display().to_string();
    let results = place("results.json");
    let (mut held, mut codes) = (0, [0; 3]);
    for (number, simulation) in simulated().iter().enumerate() {
        let own = place(&format!("{number}.jsonl"));
        write(simulation, Path::new(&own));
        let (edn, pairs, log) = (
            place(&format!("{number}.edn")),
            place(&format!("{number}-pairs.edn")),
            place(&format!("{number}.log")),
        );
        let mut files = vec![(&own, None), (&edn, None)];
        assert_eq!(checker(&["convert", &own, &edn]).status.code(), Some(0));
        if simulation.keys > 1 {
            let output = checker(&["convert", "--keys-in-values", &own, &pairs]);
            assert_eq!(output.status.code(), Some(0), "{output:?}");
            files.push((&pairs, Some("--independent")));
        }
        if simulation.mix.append > 0 {
            let output = checker(&["convert", "--to", "kv-log", &own, &log]);
            assert_eq!(output.status.code(), Some(0), "{output:?}");
            files.push((&log, None));
        }
        for (file, reading) in files {
            for asked in [
                &[][..],
                &["--all"],
                &["--checker", "sequential", "--time-limit", "20"],
                &["--stream", "--memory-limit", "20K"],
            ] {
                let streams = asked.contains(&"--stream");
                if streams && !file.ends_with("jsonl") {
                    continue;
                }
                let mut arguments = vec!["check", "-q", "-o", &results, file];
                arguments.extend(asked.iter().chain(&reading));
                let verdict = checker(&arguments);
                let mut arguments = vec!["verify-proof", &results, file];
                arguments.extend(reading);
                let proof = checker(&arguments);
                let context = || {
                    let written = std::fs::read_to_string(&results).expect("results");
                    format!("{file} {asked:?}: {verdict:?}\n{proof:?}\n{written}")
                };
                let verdict = verdict.status.code().expect("a code");
                codes[usize::try_from(verdict).expect("a verdict")] += 1;
                match proof.status.code() {
                    Some(0) => held += 1,
                    Some(2) if streams || verdict == 2 => {}
                    // The counterexample was not minimized in time, and is too large to verify.
                    Some(2) if context().contains(r#""minimal":false"#) => {}
                    _ => panic!("{}", context()),
                }
            }
        }
    }
    println!("{codes:?} legal, illegal and unknown; {held} held");
    assert!(codes[0] > 10 && codes[1] > 10 && held > 40, "{codes:?}, {held}");
}

#[test]
fn of_several_histories_each_finds_its_results() {
    let folder = tempfile::tempdir().expect("a folder");
    let place = |name: &str| folder.path().join(name).display().to_string();
    let results = place("results.json");
    let files: Vec<String> = (0..4).map(|number| place(&format!("{number}.jsonl"))).collect();
    for (simulation, file) in simulated().iter().zip(&files) {
        write(simulation, Path::new(file));
    }
    let mut arguments = vec!["check", "-q", "-o", &results];
    arguments.extend(files.iter().map(String::as_str));
    checker(&arguments);
    for file in &files {
        let proof = checker(&["verify-proof", &results, file]);
        assert_eq!(proof.status.code(), Some(0), "{proof:?}");
    }
    // A moved history is matched by its file name. A renamed one cannot be matched.
    let (moved, other) = (folder.path().join("moved"), place("other.jsonl"));
    std::fs::create_dir(&moved).expect("a folder");
    let moved = moved.join("2.jsonl").display().to_string();
    std::fs::copy(&files[2], &moved).expect("copied");
    std::fs::copy(&files[2], &other).expect("copied");
    let proof = checker(&["verify-proof", &results, &moved]);
    assert_eq!(proof.status.code(), Some(0), "{proof:?}");
    let proof = checker(&["verify-proof", &results, &other]);
    assert_eq!(proof.status.code(), Some(254), "{proof:?}");
    assert!(text(&proof.stderr).contains("0 of them name"), "{proof:?}");
}

#[test]
fn an_answer_to_another_question_is_refused_where_one_is_insisted_on() {
    let folder = tempfile::tempdir().expect("a folder");
    let place = |name: &str| folder.path().join(name).display().to_string();
    let (file, results) = (place("stale.jsonl"), place("results.json"));
    // A stale read is sequentially consistent, but not linearizable.
    let lines = [
        json!({"ordeal": 1, "model": "kv"}),
        json!({"index": 0, "time": 0, "process": 0, "type": "invoke", "f": "set", "key": "x", "value": 1}),
        json!({"index": 1, "time": 1, "process": 0, "type": "ok", "f": "set", "key": "x", "value": 1}),
        json!({"index": 2, "time": 2, "process": 1, "type": "invoke", "f": "get", "key": "x", "value": null}),
        json!({"index": 3, "time": 3, "process": 1, "type": "ok", "f": "get", "key": "x", "value": null}),
    ];
    let lines: Vec<String> = lines.iter().map(ToString::to_string).collect();
    std::fs::write(&file, lines.join("\n")).expect("written");
    let output = checker(&["check", "-c", "sequential", "-o", &results, &file]);
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    for (insisting, code, says) in [
        (None, 0, "sequentially consistent"),
        (Some("sequential"), 0, "sequentially consistent"),
        (
            Some("linearizable"),
            1,
            "question: sequential, but linearizable was requested",
        ),
    ] {
        let mut arguments = vec!["verify-proof", &results, &file];
        arguments.extend(insisting.iter().flat_map(|model| ["-c", model]));
        let proof = checker(&arguments);
        assert_eq!(proof.status.code(), Some(code), "{proof:?}");
        assert!(text(&proof.stdout).contains(says), "{proof:?}");
    }
}
