//! Builds histories for tests. Times are in seconds, except in [`Run`].

use checker::history::History;
use serde_json::{Value, json};

use super::Conduct;

fn merged(base: &Value, more: &Value) -> Value {
    let fields = [base, more]
        .into_iter()
        .flat_map(|json| json.as_object().cloned());
    Value::Object(fields.flatten().collect())
}

/// The two events of an operation. The completion has the fields of `end` too.
pub(crate) fn operation(from: u64, to: u64, fields: &Value, end: &Value) -> [(u64, Value); 2] {
    [
        (from, merged(fields, &json!({"type": "invoke"}))),
        (to, merged(fields, end)),
    ]
}

pub(crate) fn nemesis(at: u64, value: &Value) -> (u64, Value) {
    (
        at,
        json!({"process": "nemesis", "type": "info", "f": "x", "value": value}),
    )
}

/// A history of the nodes n1 and n2, whose header has the fields of `header` too.
pub(crate) fn history(header: &Value, mut events: Vec<(u64, Value)>) -> History {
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

pub(crate) const MS: i64 = 1_000_000;

/// A history builder. Times are in milliseconds, and each operation takes one.
#[derive(Clone)]
pub(crate) struct Run {
    pub header: Value,
    pub events: Vec<(i64, Value)>,
}

impl Run {
    pub(crate) fn new(model: &str, nodes: usize) -> Self {
        let nodes: Vec<String> = (1..=nodes).map(|number| format!("n{number}")).collect();
        Self {
            header: json!({"ordeal": 1, "model": model, "nodes": nodes, "total-amount": 60, "untouched-balance": 20}),
            events: Vec::new(),
        }
    }

    pub(crate) fn operation(
        &mut self,
        at: i64,
        node: &str,
        (f, key): (&str, &str),
        input: Value,
        (outcome, output): (&str, Value),
    ) -> &mut Self {
        let process = self.events.len();
        for (at, kind, value) in [(at, "invoke", input), (at + 1, outcome, output)] {
            let mut event = json!({"process": process, "type": kind, "f": f, "value": value, "node": node});
            if !key.is_empty() {
                event["key"] = key.into();
            }
            self.events.push((at, event));
        }
        self
    }

    pub(crate) fn write(&mut self, at: i64, node: &str, f: &str, key: &str, value: Value) -> &mut Self {
        self.operation(at, node, (f, key), value.clone(), ("ok", value))
    }

    pub(crate) fn set(&mut self, at: i64, node: &str, key: &str, value: i64) -> &mut Self {
        self.write(at, node, "set", key, value.into())
    }

    pub(crate) fn get(&mut self, at: i64, node: &str, key: &str, value: impl Into<Value>) -> &mut Self {
        self.operation(at, node, ("get", key), Value::Null, ("ok", value.into()))
    }

    pub(crate) fn note(&mut self, at: i64, value: Value) -> &mut Self {
        self.events.push((
            at,
            json!({"process": "nemesis", "type": "info", "f": "x", "value": value}),
        ));
        self
    }

    pub(crate) fn fault(&mut self, (from, to): (i64, i64), fault: Value, effect: Value) -> &mut Self {
        let id = self.events.len();
        self.note(from, json!({"event": "applied", "id": id, "fault": fault, "description": "", "effect": effect, "seen": [], "bit": true, "over": false}));
        self.note(to, json!({"event": "undone", "id": id, "fault": fault, "description": "", "seen": [], "healed": true}))
    }

    /// `kind` is `kill`, `pause` or `power-failure`.
    pub(crate) fn stop(&mut self, kind: &str, nodes: &[&str], span: (i64, i64)) -> &mut Self {
        let (mut fault, mut change) = (json!({"fault": kind, "target": "all"}), json!({"process": kind}));
        if kind == "power-failure" {
            (fault["torn"], change["torn"]) = (false.into(), false.into());
        }
        let processes: serde_json::Map<_, _> = nodes
            .iter()
            .map(|node| ((*node).to_owned(), change.clone()))
            .collect();
        self.fault(span, fault, json!({"processes": processes}))
    }

    /// Each file is a path, a kind of loss, and the times of its first and last change.
    pub(crate) fn lose(&mut self, at: i64, node: &str, files: &[(&str, &str, i64, i64)]) -> &mut Self {
        let file = |(path, lost, from, to): &(&str, &str, i64, i64)| json!({"path": path, "lost": lost, "bytes": 36, "earlier_path": "tmp", "from_ns": from * MS, "to_ns": to * MS});
        let files: Vec<Value> = files.iter().map(file).collect();
        self.note(
            at,
            json!({"event": "disk-loss", "node": node, "files": files, "omitted": 0}),
        )
    }

    pub(crate) fn role(&mut self, at: i64, node: &str, role: &str, term: u64) -> &mut Self {
        self.note(
            at,
            json!({"event": "standing", "node": node, "role": role, "term": term}),
        )
    }

    pub(crate) fn load_over(&mut self, at: i64) -> &mut Self {
        self.note(at, json!({"event": "load-over", "cut_short": null}))
    }

    pub(crate) fn history(&mut self) -> History {
        self.events.sort_by_key(|(at, _)| *at);
        let mut text = format!("{}\n", self.header);
        for (index, (at, event)) in self.events.iter_mut().enumerate() {
            (event["index"], event["time"]) = (index.into(), (*at * MS).into());
            text += &format!("{event}\n");
        }
        let history = History::read(text.as_bytes(), None, &Default::default()).expect("a history");
        assert_eq!(Conduct::of(&history).unknown_events, 0, "{text}");
        history
    }
}
