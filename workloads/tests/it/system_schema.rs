//! Tests that `docs/schema/system.schema.json` accepts the shipped system files and has the keys of the Rust types.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use serde_json::{Value, json};
use workloads::System;

use crate::schema::{Validator, published};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// One step from a value to a value inside it.
#[derive(Debug, Clone)]
enum Step {
    Key(String),
    Item,
}

/// The names that the parser says it expects when `value` is at `path` of a system file.
fn expected_by_parser(path: &[Step], value: Value) -> BTreeSet<String> {
    let file = path.iter().rev().fold(value, |inner, step| match step {
        Step::Key(key) => Value::Object([(key.clone(), inner)].into_iter().collect()),
        Step::Item => Value::Array(vec![inner]),
    });
    let error = serde_json::from_value::<System>(file).expect_err("refused");
    let error = error.to_string();
    let (_, names) = error
        .split_once("`nonsense`, expected")
        .unwrap_or_else(|| panic!("{path:?}: {error}"));
    names.split('`').skip(1).step_by(2).map(str::to_owned).collect()
}

/// Compares every table and enumeration in `schema` with the parser's. `seen` collects the references followed.
fn compare(root: &Value, schema: &Value, path: &[Step], seen: &mut BTreeSet<String>) {
    let below = |step: Step| [path, &[step]].concat();
    if let Some(reference) = schema["$ref"].as_str() {
        seen.insert(reference.to_owned());
        // Operations are recursive. This depth reaches the keys of a rule in a step of a variant's operation.
        if path.len() <= 8 {
            let definition = root.pointer(&reference[1..]).expect("a definition");
            compare(root, definition, path, seen);
        }
    }
    if let Some(values) = schema["enum"].as_array() {
        let values = values.iter().filter_map(Value::as_str);
        let values: BTreeSet<String> = values.map(str::to_owned).collect();
        assert_eq!(values, expected_by_parser(path, json!("nonsense")), "{path:?}");
    }
    if let Some(properties) = schema["properties"].as_object() {
        let keys: BTreeSet<String> = properties.keys().cloned().collect();
        assert_eq!(keys, expected_by_parser(path, json!({"nonsense": 1})), "{path:?}");
        assert_eq!(schema["additionalProperties"], false, "{path:?}");
        for (key, property) in properties {
            let description = property["description"].as_str().unwrap_or_default();
            assert!(!description.is_empty(), "{path:?}: `{key}` has no description");
            compare(root, property, &below(Step::Key(key.clone())), seen);
        }
    }
    if schema["additionalProperties"].is_object() {
        let entry = below(Step::Key("any".to_owned()));
        compare(root, &schema["additionalProperties"], &entry, seen);
    }
    if schema["items"].is_object() {
        compare(root, &schema["items"], &below(Step::Item), seen);
    }
}

#[test]
fn the_schema_has_exactly_the_keys_of_the_parser() {
    let schema = published("system");
    let mut seen = BTreeSet::new();
    compare(&schema, &schema, &[], &mut seen);
    let definitions = schema["$defs"].as_object().expect("definitions");
    assert_eq!(seen.len(), definitions.len(), "only {seen:?} are used");
}

#[test]
fn every_shipped_system_matches_the_schema() {
    let root = Path::new(ROOT);
    let entries = fs::read_dir(root.join("systems")).expect("the systems");
    let mut files: Vec<_> = entries.map(|entry| entry.expect("an entry").path()).collect();
    files.retain(|file| file.extension().is_some_and(|extension| extension == "toml"));
    assert!(files.len() > 10, "{files:?}");
    files.push(root.join("ci/bugs/redis.toml"));
    files.push(root.join("clients/kvnode.toml"));
    files.push(root.join("docs/tutorial/notes.toml"));
    files.push(root.join("workloads/templates/raft/system.toml"));
    files.push(root.join("workloads/examples/maelstrom/maelstrom.toml"));
    let validator = Validator::closed("system");
    for file in files {
        let text = fs::read_to_string(&file).expect("a system file");
        let value: Value = toml::from_str(&text).expect("TOML");
        assert_eq!(validator.check(&value, &file.display().to_string()), Ok(()));
    }
}

#[test]
fn the_schema_rejects_mistakes() {
    let validator = Validator::closed("system");
    for bad in [
        json!({}),
        json!({"name": "a", "driver": "htp"}),
        json!({"name": "a", "node": {"port": "8000"}}),
        json!({"name": "a", "operation": {"get": {"rules": [{"outcome": "ok", "staus": 200}]}}}),
    ] {
        assert!(validator.check(&bad, "bad").is_err(), "{bad}");
    }
}
