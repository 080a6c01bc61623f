//! Tests that a history gets the same verdict in every format that can express it.

use std::collections::{BTreeMap, BTreeSet};

use checker::generate::seeds;
use checker::history::History;
use checker::{CheckOptions, ModelName, Proof, check, verify};
use serde_json::{Value as Json, json};

use crate::broker::run;
use crate::samples::{self, Sample, read};
use crate::transactions::setting;

fn lines(rows: impl IntoIterator<Item = impl std::fmt::Display>) -> String {
    rows.into_iter().map(|row| format!("{row}\n")).collect()
}

/// A value in EDN or in Python's syntax.
fn literal(value: &Json, is_python: bool) -> String {
    let all = |parts: Vec<String>| parts.join(if is_python { ", " } else { " " });
    match value {
        Json::Null => ["nil", "None"][usize::from(is_python)].to_owned(),
        Json::Bool(truth) if is_python => ["False", "True"][usize::from(*truth)].to_owned(),
        Json::String(text) if is_python => format!("'{text}'"),
        Json::Array(elements) => format!(
            "[{}]",
            all(elements.iter().map(|it| literal(it, is_python)).collect())
        ),
        Json::Object(entries) => {
            let entry = |(name, value): (&String, &Json)| match is_python {
                true => format!("'{name}': {}", literal(value, true)),
                false if name.starts_with(char::is_alphabetic) => {
                    format!(":{name} {}", literal(value, false))
                }
                false => format!("{name:?} {}", literal(value, false)),
            };
            format!("{{{}}}", all(entries.iter().map(entry).collect()))
        }
        other => other.to_string(),
    }
}

fn csv(rows: &[Json], is_python: bool) -> String {
    let columns = BTreeSet::from_iter(
        rows.iter()
            .flat_map(|row| row.as_object().expect("an object").keys().cloned()),
    );
    let cell = |value: Option<&Json>| match value {
        None => String::new(),
        Some(Json::String(text)) => text.clone(),
        Some(value) if is_python => format!("\"{}\"", literal(value, true)),
        Some(value) => format!("\"{}\"", value.to_string().replace('"', "\"\"")),
    };
    let row = |row: &Json| Vec::from_iter(columns.iter().map(|name| cell(row.get(name)))).join(",");
    lines(
        [Vec::from_iter(columns.iter().cloned()).join(",")]
            .into_iter()
            .chain(rows.iter().map(row)),
    )
}

/// Merges each invocation and its completion into one record with call and return times.
fn records(events: &[Json]) -> Vec<Json> {
    let (mut records, mut open) = (Vec::new(), BTreeMap::new());
    for event in events {
        let process = event["process"].to_string();
        if event["type"] == "invoke" {
            open.insert(process, records.len());
            records.push(json!({"client": event["process"], "op": event["f"], "input": event["value"], "call": event["time"]}));
            if let Some(key) = event.get("key") {
                records.last_mut().expect("just added")["key"] = key.clone();
            }
            continue;
        }
        let record: &mut Json = &mut records[open[&process]];
        for (field, name) in [
            ("value", "output"),
            ("time", "return"),
            ("type", "status"),
            ("error", "error"),
            ("current", "current"),
            ("rev", "rev"),
        ] {
            if let Some(value) = event.get(field) {
                record[name] = value.clone();
            }
        }
    }
    records
}

/// Converts a record to Porcupine's layout, in which the function and the key are fields of the input.
fn nested(record: &Json) -> Json {
    let mut record = record.clone();
    let fields = record.as_object_mut().expect("an object");
    let mut input = match fields.remove("input") {
        Some(range @ Json::Object(_)) => range,
        value => json!({"value": value}),
    };
    for name in ["op", "key"] {
        if let Some(value) = fields.remove(name) {
            input[name] = value;
        }
    }
    if let Some(output) = fields.remove("output") {
        fields.insert("Output".to_owned(), json!({"value": output}));
    }
    fields.insert("Input".to_owned(), input);
    record
}

/// Serializes the events in every format that can represent all of their fields. Returns (format name, text) pairs.
fn formats(events: &[Json]) -> Vec<(&'static str, String)> {
    let has = |field: &str| events.iter().any(|event| event.get(field).is_some());
    let mut shouted = events.to_vec();
    for event in &mut shouted {
        event["type"] = json!(event["type"].as_str().map(str::to_uppercase));
    }
    let mut all = vec![
        ("JSON Lines", lines(events)),
        ("upper-case types", lines(&shouted)),
        ("JSON array", format!("{:#}", json!(shouted))),
        (
            "wrapped events",
            json!({"about": {"nodes": [1]}, "history": events, "took": 1}).to_string(),
        ),
        ("EDN", lines(events.iter().map(|event| literal(event, false)))),
    ];
    if has("final?") {
        return all;
    }
    let records = records(events);
    all.extend([
        ("CSV of events", csv(events, false)),
        ("records", lines(&records)),
        (
            "wrapped records",
            format!("{:#}", json!({"meta": {"clients": 3}, "ops": records})),
        ),
        ("nested records", lines(records.iter().map(nested))),
        ("CSV of records", csv(&records, false)),
        ("CSV from Python", csv(&records, true)),
    ]);
    if !["key", "rev", "current"].into_iter().any(has) {
        let line = |event: &Json| {
            let [kind, f, error] =
                ["type", "f", "error"].map(|field| event[field].as_str().unwrap_or_default());
            let (time, process, value) = (&event["time"], &event["process"], literal(&event["value"], false));
            format!("[ {time}.5 ] {process} :{kind} :{f} {value} {error}")
        };
        all.push(("log", lines(events.iter().map(line))));
    }
    all
}

fn verdict(history: &History, options: &CheckOptions, context: &str) -> Json {
    let results = json!(check(history, options).unwrap_or_else(|error| panic!("{error}\n{context}")));
    let proof = verify(&results.to_string(), history, options, checker::Required::Any).expect(context);
    assert!(!matches!(proof, Proof::Wrong(_)), "{proof:?}\n{context}");
    results["valid"].clone()
}

#[test]
fn every_model_has_one_verdict_in_every_format() {
    let mut seen = BTreeSet::new();
    for seed in seeds(
        setting("CHECKER_SEED", 1),
        setting("CHECKER_CASES", 1000).div_ceil(50),
    ) {
        for sample in samples::all(seed)
            .iter()
            .filter(|sample| !sample.events.is_empty())
        {
            let Sample { model, header, .. } = sample;
            let expected = verdict(&read(&sample.text()), &sample.options(), &sample.text());
            for (format, text) in formats(&sample.numbered()) {
                let (mut history, context) =
                    (read(&text), format!("seed {seed}, {header}, {format}\n{text}"));
                for (field, value) in header.as_object().expect("an object") {
                    history.declare(field, value.clone());
                }
                let options = CheckOptions {
                    model: Some(*model),
                    ..sample.options()
                };
                assert_eq!(verdict(&history, &options, &context), expected, "{context}");
            }
            seen.extend(expected.as_bool().map(|is_valid| (*model, is_valid)));
        }
    }
    // Expect a valid and an invalid sample of every model except `program`, which has no samples.
    assert_eq!(seen.len(), 2 * (ModelName::ALL.len() - 1), "{seen:?}");
}

/// Builds a sequential history as JSON Lines without a header. Each operation is given as [function, key, input,
/// output].
fn events(operations: &Json) -> String {
    let operations = operations.as_array().expect("a list").iter();
    lines(operations.flat_map(|it| {
        [("invoke", &it[2]), ("ok", &it[3])].map(
            |(kind, value)| json!({"process": 0, "type": kind, "f": it[0], "key": it[1], "value": value}),
        )
    }))
}

#[test]
fn scans_are_read_as_people_write_them() {
    let scan = |request: Json, result: Json| {
        events(&json!([
            ["set", "a", 1, 1],
            ["set", "b", 2, 2],
            ["scan", null, request, result]
        ]))
    };
    let table = |rows: &str| format!("client,op,key,prefix,limit,value,output,call,return\n{rows}");
    let digits = |result: &str| {
        table(&format!(
            "0,put,9,,,7,,1,2\n0,put,10,,,8,,3,4\n0,scan,,,,,\"{result}\",5,6\n"
        ))
    };
    for (history, code) in [
        (
            scan(
                json!({"limit": 0, "to": ""}),
                json!([{"key": "a", "value": 1}, {"Key": "b", "Value": 2}]),
            ),
            0,
        ),
        (scan(json!({"limit": 0}), json!([{"key": "a", "value": 1}])), 1),
        (
            scan(
                json!(null),
                json!([{"key": "a", "value": 1}, {"key": "b", "value": 1}]),
            ),
            1,
        ),
        (scan(json!(null), json!({"keys": ["a"], "IsTruncated": true})), 0),
        (scan(json!(null), json!({"keys": ["a"], "IsTruncated": false})), 1),
        (scan(json!(null), json!({"entries": ["b"], "more": true})), 1),
        (scan(json!(null), json!({"entries": [], "error": "timeout"})), 254),
        (digits("[('10', '8'), ('9', '7')]"), 0),
        (digits("[(9, '7'), (10, '8')]"), 0),
        (digits("[('10', '7'), ('9', '7')]"), 1),
        (
            table("0,put,a,,,1,,1,2\n0,put,b,,,1,,3,4\n0,scan,,b,1,[b],,5,6\n"),
            0,
        ),
        (
            table("0,put,a,,,1,,1,2\n0,delete,a,,,,,3,4\n0,scan,,,,,[a],5,6\n"),
            1,
        ),
        (
            table("0,put,a,,,1,,1,2\n0,delete,a,,,,,3,4\n0,txn,,,,,[[scan nil [a]]],5,6\n")
                .replace("0,put,a,,,1,", "0,txn,,,,[[w a 1]],")
                .replace("0,delete,a,,,,", "0,txn,,,,[[delete a nil]],"),
            1,
        ),
    ] {
        let (exit, printed) = run(&["check"], &history);
        assert_eq!(exit, code, "{history}{printed}");
    }
}

#[test]
fn results_of_another_shape_are_refused_and_other_types_are_named() {
    let register = |results: [Json; 2]| {
        json!([
            ["write", null, 7, 7],
            ["read", null, null, results[0]],
            ["read", null, null, results[1]]
        ])
    };
    for (operations, code, words) in [
        (
            register([json!({"value": 7}), json!({"value": 7})]),
            254,
            ":3: this read returned {\"value\":7}",
        ),
        (register([json!(7), json!([7])]), 1, "no client ever wrote"),
        (
            register([json!("7"), json!("7")]),
            2,
            "record each value with one type",
        ),
        (
            json!([["inc", null, 4, {"5": 1}], ["read", null, null, {"4": 1}]]),
            254,
            ":1: this inc returned",
        ),
        (
            json!([["add", null, 1, 1], ["read", null, null, [{"id": 1}]]]),
            254,
            "a list of values",
        ),
        (
            json!([["add", null, 1, 1], ["read", null, null, ["1"]]]),
            2,
            "\"1\" (line 3)",
        ),
        (json!([["set", 1, 5, 5], ["get", "1", null, 5]]), 2, "one type"),
        (
            json!([
                ["txn", null, [["append", 1, 1]], [["append", 1, 1]]],
                ["txn", null, [["r", 1, null]], [["r", 1, ["1"]]]]
            ]),
            2,
            "one type",
        ),
    ] {
        let (exit, printed) = run(&["check"], &events(&operations));
        assert!(
            exit == code && printed.contains(words),
            "{operations}: {exit}, {printed}"
        );
    }
    let (exit, printed) = run(&["check"], &events(&register([json!("7"), json!("8")])));
    assert!(exit == 1 && !printed.contains("one type"), "{printed}");
}

#[test]
fn a_wrapper_must_have_one_known_list() {
    let record = json!([{"op": "get", "value": 1, "call": 1, "return": 2}]);
    for (wrapper, words) in [
        (json!({"steps": record}), "any-other-shape"),
        (json!({"events": record, "ops": record}), "a second list"),
    ] {
        for text in [format!("{wrapper}"), format!("{wrapper:#}")] {
            let (exit, printed) = run(&["check"], &text);
            assert!(exit == 254 && printed.contains(words), "{text}: {printed}");
        }
    }
}

#[test]
fn messages_quote_little_of_their_input() {
    let wrong_range = events(&json!([
        ["set", "a", 1, 1],
        ["scan", null, vec!["a b"; 20_000], []]
    ]));
    let garbage = events(&json!([
        ["set", "a", [1], [1]],
        ["get", "a", null, vec![1; 20_000]]
    ]));
    let mut chain = events(&json!([["set", 0, 1, 1]]));
    for process in 1..=2000 {
        let last = if process == 2000 {
            json!(["get", 0, null, null])
        } else {
            json!(["set", process, 1, 1])
        };
        chain += &events(&json!([["get", process - 1, null, 1], last]))
            .replace("\"process\":0", &format!("\"process\":{process}"));
    }
    for (arguments, history, code, words) in [
        (&["check"][..], wrong_range, 254, "bytes left out"),
        (&["check"], garbage, 1, "bytes left out"),
        (&["check", "-c", "causal"], chain, 1, "process 2000 read"),
    ] {
        let (exit, printed) = run(arguments, &history);
        let longest = printed.lines().map(str::len).max();
        assert!(
            exit == code && printed.contains(words) && longest < Some(800),
            "{exit}: {printed:.2000}"
        );
    }
}
