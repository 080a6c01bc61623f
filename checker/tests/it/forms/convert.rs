//! Converting a history to another format preserves its meaning.

use std::fs;
use std::path::{Path, PathBuf};

use checker::convert::{Explicit, Target};
use checker::generate::{Bug, Mix, Simulation, Values, seeds};
use checker::history::{History, Writer};
use checker::{CheckOptions, Explain, ModelName, ReadOptions, Tuples};

use super::{checker, own, read, word};

fn options(model: Option<ModelName>) -> CheckOptions {
    CheckOptions {
        model,
        explain: Explain::Prefix,
        ..CheckOptions::default()
    }
}

/// Writes a history in a format and reads it back.
fn converted(history: &History, target: Target, options: &CheckOptions) -> History {
    let mut out = Vec::new();
    let explicit = Explicit::of(history, options).expect("a model");
    explicit.write(target, &mut out).expect("memory takes everything");
    read(&out)
}

/// The parts of a history that decide its verdict, as strings.
fn gist(history: &History) -> Vec<String> {
    let name = |f: &str| match f {
        "get" | "read" => "get".to_owned(),
        "set" | "write" | "put" => "set".to_owned(),
        other => other.to_owned(),
    };
    let say = |op: checker::history::Operation<'_>| {
        format!(
            "{} {} {:?} {} -> {} {:?} {:?} {:?} {:?} {:?} {:?}",
            op.process(),
            name(op.f()),
            op.key(),
            op.input(),
            op.output(),
            op.outcome(),
            op.error(),
            op.current(),
            op.asked_rev(),
            op.told_rev(),
            op.node()
        )
    };
    history.operations().map(say).collect()
}

fn simulations(first: u64, count: u64) -> Vec<Simulation> {
    let bugs = [Bug::None, Bug::StaleReads(0.1), Bug::LostUpdates(0.1)];
    let one = |(at, seed): (usize, u64)| Simulation {
        seed,
        operations: 60,
        processes: 4,
        keys: 1 + at as u64 % 2,
        values: if at.is_multiple_of(3) {
            Values::Distinct
        } else {
            Values::Few(4)
        },
        mix: Mix {
            get: 3,
            set: 2,
            cas: 2,
            append: 0,
            delete: 1,
        },
        unknown: 0.05,
        tells_current: at.is_multiple_of(4),
        bug: bugs[at % bugs.len()],
        ..Simulation::default()
    };
    seeds(first, count).enumerate().map(one).collect()
}

#[test]
fn every_form_keeps_everything_that_decides() {
    for simulation in simulations(11, crate::scaled(60)) {
        let history = simulation.history().expect("a history");
        let plain = options(None);
        let verdict = word(&history, &plain);
        for target in [Target::JsonLines, Target::EdnVector, Target::EdnLines] {
            let again = converted(&history, target, &plain);
            assert_eq!(
                gist(&again),
                gist(&history),
                "seed {}, {target:?}",
                simulation.seed
            );
            assert_eq!(
                word(&again, &plain),
                verdict,
                "seed {}, {target:?}",
                simulation.seed
            );
            let back = converted(&again, Target::JsonLines, &plain);
            assert_eq!(
                gist(&back),
                gist(&history),
                "seed {}, {target:?} and back",
                simulation.seed
            );
        }
    }
}

/// The layout of `jepsen.independent`. The reader detects it from the header, or else needs an option.
#[test]
fn keys_go_into_values_and_come_out_again() {
    let keyed = simulations(13, 40)
        .into_iter()
        .filter(|simulation| simulation.keys > 1);
    let mut verdicts = Vec::new();
    for simulation in keyed {
        let history = simulation.history().expect("a history");
        let plain = options(None);
        let mut out = Vec::new();
        let explicit = Explicit::of(&history, &plain).expect("a model");
        let explicit = explicit.with_keys_in_values().expect("every operation has a key");
        explicit
            .write(Target::EdnLines, &mut out)
            .expect("memory takes everything");
        let written = super::text(&out);
        assert!(
            written.contains(":value [0 ") && !written.contains(":key"),
            "{written}"
        );
        let verdict = word(&history, &plain);
        let again = read(&out);
        assert_eq!(gist(&again), gist(&history), "seed {}", simulation.seed);
        assert_eq!(word(&again, &plain), verdict, "seed {}", simulation.seed);
        let (_, bare) = written.split_once('\n').expect("a header and more");
        let read_options = ReadOptions {
            tuples: Tuples::Independent,
            ..ReadOptions::default()
        };
        let again = History::read(bare.as_bytes(), None, &read_options).expect("a history");
        assert_eq!(gist(&again), gist(&history), "seed {}", simulation.seed);
        verdicts.push(verdict);
    }
    assert!(
        verdicts.contains(&"legal") && verdicts.contains(&"illegal"),
        "{verdicts:?}"
    );
}

#[test]
fn keys_go_into_values_of_edn_only_and_only_where_there_are_keys() {
    let keyed = checker(&[
        "convert",
        "--keys-in-values",
        "--to",
        "jsonl",
        &own("stale-read.jsonl"),
    ]);
    assert_eq!(keyed.status.code(), Some(254));
    assert!(super::text(&keyed.stderr).contains("only EDN"), "{keyed:?}");
    let bare = checker(&["convert", "--keys-in-values", "--to", "edn", &own("jepsen.edn")]);
    assert_eq!(bare.status.code(), Some(254));
    assert!(super::text(&bare.stderr).contains("has no key"), "{bare:?}");
    assert!(keyed.stdout.is_empty() && bare.stdout.is_empty());
}

#[test]
fn our_own_form_comes_back_byte_by_byte() {
    for simulation in simulations(12, 20) {
        let mut header = simulation.header();
        header.init = Some(checker::history::Value::Nil);
        let mut writer = Writer::new(Vec::new(), &header).expect("memory");
        for event in simulation.events() {
            writer.write(&event).expect("memory");
        }
        let written = writer.into_inner().expect("memory");
        let mut out = Vec::new();
        let explicit = Explicit::of(&read(&written), &options(None)).expect("a model");
        explicit.write(Target::JsonLines, &mut out).expect("memory");
        assert_eq!(
            super::text(&out),
            super::text(&written),
            "seed {}",
            simulation.seed
        );
    }
}

#[test]
fn strings_and_numbers_survive_edn() {
    let lines = r#"{"ordeal":1,"model":"kv"}
{"index":0,"time":1,"process":0,"type":"invoke","f":"set","key":"a \"b\"\n","value":"\\ \u0001 ä 😀"}
{"index":1,"time":2,"process":0,"type":"ok","f":"set","key":"a \"b\"\n","value":"\\ \u0001 ä 😀"}
{"index":2,"time":3,"process":0,"type":"invoke","f":"set","key":"k","value":{"x":[1.5,true,null,12345678901234567890]}}
{"index":3,"time":4,"process":"nemesis","type":"info","f":"cut it","value":{"n1":["n2"]},"why":"x"}
{"index":4,"time":5,"process":0,"type":"info","f":"set","key":"k","value":null,"error":"timed out","node":"n1"}
"#;
    let history = read(lines.as_bytes());
    let again = converted(&history, Target::EdnVector, &options(None));
    assert_eq!(gist(&again), gist(&history));
    assert_eq!(again.nemesis_events(), history.nemesis_events());
    assert_eq!(again.header().model.as_deref(), Some("kv"));
}

/// Both numbers round to the same 64-bit float.
#[test]
fn whole_numbers_keep_all_their_digits() {
    let (one, other) = ("1180591620717411303424", "1180591620717411303425");
    for (seen, expected) in [(one, "legal"), (other, "illegal")] {
        let lines = format!(
            r#"{{"ordeal":1,"model":"register","init":{one}}}
{{"index":0,"time":1,"process":0,"type":"invoke","f":"get","value":null}}
{{"index":1,"time":2,"process":0,"type":"ok","f":"get","value":{seen}}}
{{"index":2,"time":3,"process":0,"type":"invoke","f":"set","value":{other}}}
{{"index":3,"time":4,"process":0,"type":"ok","f":"set","value":{other}}}
{{"index":4,"time":5,"process":0,"type":"invoke","f":"get","value":null}}
{{"index":5,"time":6,"process":0,"type":"ok","f":"get","value":{other}}}
"#
        );
        let history = read(lines.as_bytes());
        let options = options(None);
        assert_eq!(word(&history, &options), expected);
        for target in [Target::JsonLines, Target::EdnVector] {
            let again = converted(&history, target, &options);
            assert_eq!(word(&again, &options), expected, "{target:?}");
            assert_eq!(again.header().init, history.header().init, "{target:?}");
        }
        // The results must still verify after a round trip through JSON.
        let analysis = checker::check(&history, &options).expect("judged");
        let results = serde_json::to_string(&analysis).expect("results");
        let proven = checker::verify(&results, &history, &options, checker::Required::Any);
        assert!(proven.is_ok(), "{proven:?}");
        // Without an initial value in the header, `--init` supplies it.
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("digits.jsonl").display().to_string();
        fs::write(&file, lines.replace(&format!(",\"init\":{one}"), "")).expect("a file");
        let code = checker(&["check", &file, "--init", one]).status.code();
        assert_eq!(code, Some(i32::from(expected == "illegal")));
    }
}

/// With a coarse clock, one process can complete and invoke several operations at the same timestamp.
#[test]
fn a_process_may_go_on_more_than_once_within_an_instant() {
    let mut lines = "{\"ordeal\":1,\"model\":\"register\"}\n".to_owned();
    for (time, kind, f, value) in [
        (1, "invoke", "set", "1"),
        (5, "ok", "set", "1"),
        (5, "invoke", "set", "2"),
        (5, "ok", "set", "2"),
        (5, "invoke", "get", "null"),
        (6, "ok", "get", "2"),
    ] {
        lines += &format!(
            "{{\"time\":{time},\"process\":0,\"type\":\"{kind}\",\"f\":\"{f}\",\"value\":{value}}}\n"
        );
    }
    let history = read(lines.as_bytes());
    let options = options(None);
    assert_eq!(word(&history, &options), "legal");
    assert_eq!(
        word(&converted(&history, Target::EdnVector, &options), &options),
        "legal"
    );
}

#[test]
fn a_key_value_log_is_what_porcupine_reads() {
    let lines = r#"{"ordeal":1,"model":"kv"}
{"index":0,"time":1,"process":0,"type":"invoke","f":"append","key":"0","value":"x 0 1 y"}
{"index":1,"time":2,"process":0,"type":"ok","f":"append","key":"0","value":"x 0 1 y"}
{"index":2,"time":3,"process":1,"type":"invoke","f":"get","key":"0","value":null}
{"index":3,"time":4,"process":1,"type":"ok","f":"get","key":"0","value":"x 0 1 y"}
"#;
    let mut out = Vec::new();
    let explicit = Explicit::of(&read(lines.as_bytes()), &options(None)).expect("a model");
    explicit.write(Target::KeyValueLog, &mut out).expect("sayable");
    let expected = r#"{:process 0, :type :invoke, :f :append, :key "0", :value "x 0 1 y"}
{:process 0, :type :ok, :f :append, :key "0", :value "x 0 1 y"}
{:process 1, :type :invoke, :f :get, :key "0", :value nil}
{:process 1, :type :ok, :f :get, :key "0", :value "x 0 1 y"}
"#;
    assert_eq!(super::text(&out), expected);
    assert_eq!(word(&read(&out), &options(None)), "legal");
}

/// In a key-value log, every value is a string and every key starts as the empty string. A history whose meaning
/// would change as a result is rejected.
#[test]
fn a_key_value_log_refuses_what_it_would_say_otherwise() {
    let convert = |init: &str, values: &[&str]| {
        let mut lines = format!("{{\"ordeal\":1,\"model\":\"kv\",\"init\":{init}}}\n");
        for value in values {
            for kind in ["invoke", "ok"] {
                lines += &format!(
                    "{{\"process\":0,\"type\":\"{kind}\",\"f\":\"set\",\"key\":\"a\",\"value\":{value}}}\n"
                );
            }
        }
        let explicit = Explicit::of(&read(lines.as_bytes()), &options(None)).expect("a model");
        let written = explicit.write(Target::KeyValueLog, Vec::new());
        written.map_err(|problem| problem.to_string())
    };
    for init in ["null", "\"\""] {
        assert_eq!(convert(init, &["1", "2"]), Ok(()));
    }
    for (init, values, why) in [
        ("\"a\"", &[][..], "the initial value \"a\""),
        ("0", &[], "the initial value 0"),
        ("null", &["1", "\"1\""], "value \"1\" as well as 1"),
        ("null", &["\"\""], "value \"\" as well as null"),
    ] {
        let refused = convert(init, values).expect_err("another history");
        assert!(refused.contains(why), "{refused}");
    }
}

/// Asserts that every history of a corpus keeps its verdict in every format.
fn keeps_verdicts(folder: &Path) -> usize {
    let list = fs::read_to_string(folder.join("expected.tsv")).expect("the list of expected verdicts");
    let mut converted_ones = 0;
    for line in list.lines().filter(|line| !line.is_empty()) {
        let [path, model, expected] = line.split('\t').collect::<Vec<_>>()[..] else {
            panic!("{line:?} is not a path, a model and a verdict")
        };
        let model = model.parse::<ModelName>().expect("a model");
        let history = History::open(folder.join(path), &ReadOptions::default()).expect("a history");
        let wanted = options(Some(model));
        // Two processes each complete and invoke at one timestamp. EDN orders only by line and cannot express that.
        let is_tied = path.contains("turns-within-an-instant");
        let targets =
            &[Target::JsonLines, Target::EdnVector, Target::EdnLines][..if is_tied { 1 } else { 3 }];
        for &target in targets {
            let again = converted(&history, target, &wanted);
            assert_eq!(word(&again, &options(None)), expected, "{path} as {target:?}");
        }
        converted_ones += 1;
    }
    converted_ones
}

#[test]
fn the_corpus_keeps_its_verdicts() {
    let here = PathBuf::from(env!("CARGO_MANIFEST_DIR"));
    assert!(keeps_verdicts(&here.join("tests/corpus")) >= 6);
}

#[test]
#[ignore = "needs the corpus"]
fn the_shared_corpus_keeps_its_verdicts() {
    assert!(keeps_verdicts(&crate::corpus::folder()) > 100);
}
