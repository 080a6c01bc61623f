//! Builds histories for tests. Times are in seconds.

use checker::history::History;
use serde_json::{Value, json};

fn merged(base: &Value, more: &Value) -> Value {
    let fields = [base, more]
        .into_iter()
        .flat_map(|json| json.as_object().cloned());
    Value::Object(fields.flatten().collect())
}

/// The two events of an operation. The completion has the fields of `end` too.
pub(super) fn operation(from: u64, to: u64, fields: &Value, end: &Value) -> [(u64, Value); 2] {
    [
        (from, merged(fields, &json!({"type": "invoke"}))),
        (to, merged(fields, end)),
    ]
}

pub(super) fn nemesis(at: u64, value: &Value) -> (u64, Value) {
    (
        at,
        json!({"process": "nemesis", "type": "info", "f": "x", "value": value}),
    )
}

/// A history of the nodes n1 and n2, whose header has the fields of `header` too.
pub(super) fn history(header: &Value, mut events: Vec<(u64, Value)>) -> History {
    events.sort_by_key(|(second, _)| *second);
    let header = merged(
        &json!({"ordeal": 1, "model": "kv", "nodes": ["n1", "n2"]}),
        header,
    );
    let mut text = format!("{header}\n");
    for (index, (second, event)) in events.iter().enumerate() {
        let event = merged(event, &json!({"index": index, "time": second * 1_000_000_000}));
        text += &format!("{event}\n");
    }
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, text).expect("written");
    History::open(file.path(), &Default::default()).expect("a history")
}
