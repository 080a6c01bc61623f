//! Tests of templates, dumps, comparisons and shrinking.

use std::collections::BTreeSet;

use checker::history::{Nanos, Outcome};
use nemesis::{FaultKind, FaultSpec, Target};
use rand::SeedableRng;
use rand::rngs::ChaCha12Rng;
use serde_json::{Value as Json, json};

use super::*;

fn request(name: &str) -> Request {
    Request {
        name: name.to_owned(),
        text: name.to_owned(),
        after: 0,
        is_accepted: true,
    }
}

fn kill() -> FaultSpec {
    FaultKind::Kill { target: Target::All }.into()
}

#[test]
fn templates_draw_each_choice_and_keep_json() {
    let drawn = |text: &str| {
        let pattern = Parser::new(ValueSets::new()).parse(text).expect(text);
        let mut random = ChaCha12Rng::seed_from_u64(1);
        Vec::from_iter(BTreeSet::from_iter(
            (0..99).map(|_| render(&pattern.draw(&[1], &mut random), "r1s2k")),
        ))
    };
    assert_eq!(
        drawn("X {key}{| {0|9}}"),
        ["X r1s2k1", "X r1s2k1 0", "X r1s2k1 9"]
    );
    assert_eq!(
        drawn(r#"{"k":"{key|base64}","o":{}}"#),
        [r#"{"k":"cjFzMmsx","o":{}}"#]
    );
    assert_eq!(drawn(r#"{{"id":{id}}} a || b \{"#), [r#"{"id":100002} a || b {"#]);
    assert_eq!(drawn("{blob:5000}")[0].len(), 5000);
}

#[test]
fn malformed_templates_are_refused() {
    let values = ValueSets::from([
        ("own".to_owned(), vec!["{own}".to_owned()]),
        ("none".to_owned(), Vec::new()),
    ]);
    for (text, why) in [
        ("{key", "never closed"),
        ("a}", "never opened"),
        ("{kye}", "unknown placeholder"),
        ("{own}", "itself"),
        ("{none}", "empty"),
    ] {
        assert!(
            Parser::new(values.clone())
                .parse(text)
                .expect_err(text)
                .contains(why),
            "{text}"
        );
    }
}

#[test]
fn changes_name_their_key_and_field() {
    let rules = DumpRules {
        ignore: &["age".to_owned()],
        unordered: &["/*/tags".to_owned()],
        keeps_earlier: false,
    };
    for (from, to, paths) in [
        (
            json!({"r1s0k1": {"age": 1, "tags": [1, 2]}, "r0s0k1": 1}),
            json!({"r1s0k1": {"age": 2, "tags": [2, 1]}}),
            "",
        ),
        (
            json!({"r1s0k1": {"list": [1, 2]}}),
            json!({"r1s0k1": {"list": [2, 1]}}),
            "/r1s0k1/list",
        ),
        (
            json!([{"k": "r1s0k1"}, {"k": "cjFzMmsx", "v": 1}]),
            json!([{"k": "cjFzMmsx", "v": 2}]),
            "/r1s0k1 /r1s2k1/v",
        ),
        (
            json!("age: 1\nrow r1s0k1 a"),
            json!("age: 2\nrow r1s0k1 b"),
            "/r1s0k1/0",
        ),
        (
            json!({"v": "x".repeat(999) + "a"}),
            json!({"v": "x".repeat(999) + "b"}),
            "/v",
        ),
    ] {
        let (mut from, to) = (rules.read(from, 1), rules.read(to, 1));
        assert_eq!(
            Vec::from_iter(from.changes(&to).into_iter().map(|it| it.path)).join(" "),
            paths
        );
        from.advance(&to.since(&from));
        assert_eq!(from, to);
    }
}

/// Plays a round of one request and a marker, after which n1 and n2 have these dumps. Returns whether n2 may be behind.
fn play(ledger: &mut Ledger, purpose: Purpose, (name, outcome): (&str, Outcome), dumps: [Json; 2]) -> bool {
    let round = ledger.rounds.len();
    ledger.mark(
        &Mark::Round {
            purpose,
            faults: Vec::new(),
            sequences: 1,
        },
        Nanos(0),
    );
    ledger.request(Owner { round, sequence: 0 }, request(name), outcome);
    ledger.request(Owner { round, sequence: 1 }, request("MARK"), Outcome::Ok);
    for (node, mut output) in ["n1", "n2"].into_iter().zip(dumps) {
        let position = output["at"].take();
        ledger.dump(
            node,
            Dump {
                position,
                ..DumpRules {
                    keeps_earlier: true,
                    ..DumpRules::default()
                }
                .read(output, round)
            },
        );
    }
    let comparison = Comparison {
        writer: "n1".to_owned(),
        after: 0,
        follows_requests: true,
    };
    let is_behind = ledger.assess(&comparison).1.is_some();
    ledger.mark(&Mark::Compare(comparison), Nanos(0));
    is_behind
}

const SET: (&str, Outcome) = ("SET", Outcome::Ok);

fn started(dumps: [Json; 2]) -> Ledger {
    let mut ledger = Ledger::default();
    play(&mut ledger, Purpose::Control, SET, dumps);
    ledger
}

#[test]
fn replica_differs_only_if_caught_up_and_nothing_is_pending() {
    for (outcome, at, replica, expected) in [
        (Outcome::Ok, json!(5), json!({"at": 5}), (false, 1)),
        (Outcome::Fail, json!(5), json!({"at": 5}), (false, 1)),
        (Outcome::Info, json!(5), json!({"at": 5}), (false, 0)),
        (Outcome::Ok, json!(5), json!({"at": 4}), (true, 0)),
        (Outcome::Ok, Json::Null, json!({"r1s1k1": 1}), (false, 1)),
        (Outcome::Ok, Json::Null, json!({}), (true, 0)),
    ] {
        let (mut ledger, shown) = (started([json!({}), json!({})]), format!("{outcome:?} {replica}"));
        let dumps = [json!({"at": at, "r1s0k1": 1, "r1s1k1": 1}), replica];
        let is_behind = play(&mut ledger, Purpose::Search, ("SET", outcome), dumps);
        assert_eq!((is_behind, ledger.findings().len()), expected, "{shown}");
    }
}

#[test]
fn key_of_an_earlier_round_is_compared_unless_it_may_still_change() {
    for (outcome, expected) in [(Outcome::Ok, vec!["/r1s0k1"]), (Outcome::Info, vec![])] {
        let mut ledger = started([json!({}), json!({})]);
        let whole = || json!({"at": 1, "r1s0k1": 1});
        play(&mut ledger, Purpose::Search, ("SET", outcome), [whole(), whole()]);
        for _ in 0..3 {
            play(&mut ledger, Purpose::Search, SET, [whole(), json!({"at": 1})]);
        }
        assert_eq!(
            Vec::from_iter(ledger.findings().iter().map(|it| &it.changes[0].path)),
            expected
        );
    }
}

#[test]
fn short_field_and_missing_key_have_different_words() {
    let read = |entry| DumpRules::default().read(json!({"r1s0k1": entry}), 1);
    let words = [json!({"n": "cjFzMmsx"}), Json::Null]
        .map(|it| read(json!({"n": "r1s2k1"})).changes(&read(it))[0].words());
    assert_eq!(
        words.each_ref().map(|it| it.trim()),
        ["n inner field", "whole entry"]
    );
}

#[test]
fn field_that_differs_without_requests_is_unstable() {
    let dumps = || [json!({"at": 1, "pid": 1}), json!({"at": 1, "pid": 2})];
    let mut ledger = started(dumps());
    play(&mut ledger, Purpose::Search, SET, dumps());
    assert!(ledger.findings().is_empty() && ledger.unstable.contains_key("/pid"));
}

#[test]
fn dump_that_only_echoes_keys_compares_nothing() {
    for (value, count) in [(Json::Null, 0), (json!(1), 1)] {
        let mut ledger = started([json!({"r0s0k1": null}), json!({"r0s0k1": null})]);
        play(
            &mut ledger,
            Purpose::Search,
            SET,
            [json!({"r1s0k1": value}), json!({"r1s0k1": value})],
        );
        assert_eq!(ledger.compared.len(), count);
    }
}

#[test]
fn shrunk_finding_stands_only_for_its_request_and_field() {
    let mut ledger = started([json!({}), json!({})]);
    for (purpose, name, field) in [
        (Purpose::Search, "A", "ttl"),
        (Purpose::Search, "B", "ttl"),
        (Purpose::Search, "A", "size"),
        (Purpose::Shrunk, "A", "ttl"),
    ] {
        let key = format!("r{}s0k1", ledger.rounds.len());
        play(
            &mut ledger,
            purpose,
            (name, Outcome::Ok),
            [1, 2].map(|it| json!({"at": 1, key.as_str(): {field: it}})),
        );
    }
    assert_eq!(
        Vec::from_iter(ledger.findings().iter().map(|it| it.round)),
        [4, 2, 3]
    );
    let originals = ledger.originals(&ledger.findings()[0]).expect("it is shrunk");
    assert_eq!(originals.rounds, ledger.rounds[1..2]);
}

#[test]
fn ignore_covers_inner_fields_and_is_not_advised_for_keys() {
    let gone = |path: &str| Change {
        path: path.to_owned(),
        from: "1".to_owned(),
        to: "missing".to_owned(),
    };
    for (pattern, expected) in [("ttl", true), ("/*/meta", true), ("size", false)] {
        assert_eq!(
            gone("/r1s0k1/meta/ttl").is_ignored(&[pattern.to_owned()]),
            expected,
            "{pattern}"
        );
    }
    assert_eq!(
        ["/r1s0k1/ttl", "/r1s0k1"].map(|it| gone(it).advice().contains("`ignore`")),
        [true, false]
    );
}

#[test]
fn shrinking_keeps_only_what_is_needed() {
    let case = |names: &str, faults| Case {
        faults,
        requests: names.split(' ').map(request).collect(),
    };
    let fails = |faults: &[FaultSpec], requests: &[Request]| {
        let mut rest = requests.iter();
        !faults.is_empty() && ["a", "b", "c"].iter().all(|name| rest.any(|it| it.name == *name))
    };
    let stop = FaultSpec::from(FaultKind::Stop { target: Target::All });
    let long = case("x a a y c b z b x c c y", vec![stop.clone(), stop.clone()]);
    let mut shrinker = Shrinker::new(String::new(), long.clone());
    while !shrinker.is_done {
        let candidates = shrinker.candidates(Some(&kill())).into_iter();
        shrinker.advance(
            candidates
                .map(|it| fails(&it.faults, &it.requests).then_some(it))
                .collect(),
        );
    }
    assert_eq!(shrinker.best, case("a b c", vec![kill()]));

    let rounds = [long, case("x y", vec![kill()])].map(|it| it.into_round(Purpose::Search));
    let mut script = Script {
        rounds: rounds.into(),
        ..Script::default()
    };
    let any = |script: &Script| {
        script
            .rounds
            .iter()
            .any(|it| fails(&it.faults, &it.sequences.concat()))
    };
    assert_eq!(minimize(&mut script, |it| Ok::<_, ()>(Some(any(it)))), Ok(true));
    assert_eq!(
        script.rounds,
        [case("a b c", vec![stop]).into_round(Purpose::Search)]
    );
}

#[test]
fn sequences_reuse_what_led_to_a_state() {
    let mut ledger = started([json!({}), json!({})]);
    play(
        &mut ledger,
        Purpose::Search,
        SET,
        [json!({"r1s0k1": 1}), json!({"r1s0k1": 1})],
    );
    let all = ["GET {key}", "DEL {key}"].map(|it| Parser::new(ValueSets::new()).parse(it).expect(it));
    let mut sequences = Sequences::new(Vec::new(), &all, &["DEL".to_owned()], 1).expect("one is left");
    sequences.learn(ledger.reached());
    let first = BTreeSet::from_iter((0..99).map(|_| sequences.draw().remove(0).name));
    assert_eq!(Vec::from_iter(first), ["GET", "SET"]);
}

#[test]
fn heartbeats_do_not_keep_a_replica_behind() {
    let mut ledger = started([json!({}), json!({})]);
    play(&mut ledger, Purpose::Search, SET, [json!({}), json!({})]);
    let comparison = Comparison {
        writer: "n1".to_owned(),
        after: 0,
        follows_requests: true,
    };
    for (node, at, differences) in [
        ("n1", 5, 0),
        ("n2", 3, 0),
        ("n1", 7, 0),
        ("n2", 4, 0),
        ("n2", 8, 1),
    ] {
        let dump = DumpRules::default().read(json!({"r1s0k1": node}), 1);
        ledger.dump(
            node,
            Dump {
                position: json!(at),
                ..dump
            },
        );
        assert_eq!(ledger.assess(&comparison).0.len(), differences, "{node} at {at}");
    }
}

#[test]
fn upgrade_may_add_fields_but_not_keys() {
    let upgrade = FaultSpec::from(FaultKind::Upgrade { target: Target::All });
    let wider = json!({"r1s0k1": {"old": 1, "new": 2}});
    for (fault, later, count) in [
        (upgrade.clone(), wider.clone(), 0),
        (kill(), wider, 1),
        (upgrade, json!({"r1s0k1": {"old": 1}, "r1s0k2": 1}), 1),
    ] {
        let mut ledger = started([json!({}), json!({})]);
        ledger.mark(
            &Mark::Round {
                purpose: Purpose::Search,
                faults: vec![fault],
                sequences: 1,
            },
            Nanos(0),
        );
        for (after, output) in [json!({"r1s0k1": {"old": 1}}), later].into_iter().enumerate() {
            for node in ["n1", "n2"] {
                ledger.dump(node, DumpRules::default().read(output.clone(), 1));
            }
            ledger.mark(
                &Mark::Compare(Comparison {
                    writer: "n1".to_owned(),
                    after,
                    follows_requests: after == 0,
                }),
                Nanos(0),
            );
        }
        assert_eq!(ledger.differences.len(), count);
    }
}

#[test]
fn different_templates_have_different_names() {
    let templates = [
        "PUT /{key}/in/out/add",
        "PUT /{key}/in/out/remove",
        "DEL {key} 1",
        "DEL {key} 2",
        "GET {key}",
        "GET {key}",
    ];
    let all = templates.map(|it| Parser::new(ValueSets::new()).parse(it).expect(it));
    let names = |except: &str| {
        let mut sequences = Sequences::new(Vec::new(), &all, &[except.to_owned()], 1).expect("some are left");
        Vec::from_iter(BTreeSet::from_iter(
            (0..99).flat_map(|_| sequences.draw()).map(|it| it.name),
        ))
        .join(" ")
    };
    assert_eq!(names("DEL"), "GET PUT-in-out/add PUT-in-out/remove");
    assert_eq!(names("PUT-in-out/add"), "DEL/1 DEL/2 GET PUT-in-out/remove");
}

#[test]
fn dump_request_fails_unless_it_has_shown_data() {
    let (data, echo) = ([json!("r0s0k1"), json!("a")], json!("r1s2k1"));
    for (responses, expected) in [
        (vec![Err("400"), Err("400")], Some("400")),
        (vec![Err("404"), Ok(&data[1]), Err("404")], None),
        (vec![Ok(&data[0]), Err("500"), Ok(&echo)], Some("500")),
        (vec![Ok(&data[0]), Ok(&echo)], None),
    ] {
        let mut found = Yield::default();
        responses.iter().for_each(|it| found.add(*it));
        assert_eq!(found.failure(), expected, "{responses:?}");
    }
}

#[test]
fn oversized_templates_are_refused_briefly() {
    let mut values = ValueSets::from([("v0".to_owned(), vec!["ha".to_owned()])]);
    values.extend((1..10).map(|it| (format!("v{it}"), vec![format!("{{v{}}}", it - 1).repeat(10)])));
    let nested = |inner: &str| (0..20).fold(inner.to_owned(), |inner, _| format!("{{{inner}|base64}}"));
    for (text, why) in [
        ("{v9}".to_owned(), "1 MiB"),
        ("x".repeat(2 << 20), "1 MiB"),
        (format!("{{{}}}", "x".repeat(99_999)), "unknown placeholder"),
        ("{a|{blob:16000000}}".repeat(5), "64 MiB"),
        (nested("{blob:1000000}"), "64 MiB"),
        ("{blob:1}".repeat(1001), "1000 blobs"),
    ] {
        let error = Parser::new(values.clone()).parse(&text).expect_err(why);
        assert!(error.contains(why) && error.len() < 600, "{error:.999}");
    }
    assert!(Parser::new(values).parse("{v3} {{blob:16000000}|base64}").is_ok());
}

#[test]
fn oversized_scripts_are_refused_briefly() {
    let long = "x".repeat(99_999);
    let round = |name: &str, text: &str| json!({"rounds": [{"sequences": [[{"name": name, "text": text}]]}]});
    for (script, why) in [
        (
            json!({"rounds": [{"sequences": vec![json!([]); 70_000]}]}),
            "70000 sequences",
        ),
        (json!({"rounds": vec![json!({}); 10_001]}), "10000 rounds"),
        (json!({"rounds": [], long.as_str(): 1}), "line 1 column"),
        (round(&long, ""), "name of a request"),
        (round("", &"{blob:16000000}".repeat(999)), "64 MiB"),
    ] {
        let error = format!(
            "{:#}",
            Script::parse(script.to_string().as_bytes()).expect_err(why)
        );
        assert!(error.contains(why) && error.len() < 600, "{error:.999}");
    }
}
