//! The general parser for a line: it accepts all of JSON and reports errors.

use std::borrow::Cow;
use std::fmt;

use serde::Deserialize;
use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, Visitor};

use super::json::{self, ValueReader};
use crate::history::{Event, EventKind, Flaw, Name, Nanos, Process, ProcessId, Value, writes};

/// The fields of a line as they are met.
#[derive(Debug, Default)]
pub(super) struct Fields {
    pub(super) index: Option<u64>,
    pub(super) time: Option<u64>,
    pub(super) process: Option<Process>,
    pub(super) kind: Option<EventKind>,
    pub(super) f: Option<String>,
    pub(super) key: Option<Value>,
    pub(super) value: Option<Value>,
    pub(super) error: Option<String>,
    pub(super) current: Option<Value>,
    pub(super) rev: Option<i64>,
    pub(super) node: Option<String>,
    pub(super) intended: Option<u64>,
    pub(super) other: serde_json::Map<String, serde_json::Value>,
}

impl Fields {
    /// Reads a line to its end.
    pub(super) fn read(line: &[u8]) -> Result<Fields, Flaw> {
        if !is_object(line) {
            return Err(Flaw::Syntax(
                "expected an event, which is a JSON object".to_owned(),
            ));
        }
        json::parse(line, FieldsReader).map_err(|error| Flaw::Syntax(json::message(&error)))
    }

    /// Whether a line is the beginning of an event, as a killed run leaves it.
    pub(super) fn is_truncated(line: &[u8]) -> bool {
        let ends_early = |line: &[u8]| json::parse(line, FieldsReader).is_err_and(|error| error.is_eof());
        // A number that stops after its sign or point is reported as invalid; one more digit completes it.
        is_object(line) && (ends_early(line) || ends_early(&[line, b"0"].concat()))
    }

    fn set(&mut self, name: &str, value: Value) -> Result<(), String> {
        match (name, value) {
            ("key" | "error" | "rev" | "node" | "intended", Value::Nil) => {}
            ("index", index) => self.index = Some(unsigned(index)?),
            ("time", time) => self.time = Some(unsigned(time)?),
            ("intended", time) => self.intended = Some(unsigned(time)?),
            ("process", Value::Str(name)) if &*name == "nemesis" => self.process = Some(Process::Nemesis),
            ("process", Value::Str(name)) => {
                return Err(format!("must be a number or \"nemesis\", not {name:?}"));
            }
            ("process", id) => self.process = Some(Process::Client(ProcessId(unsigned(id)?))),
            ("type", Value::Str(word)) => {
                let kind = EventKind::from_word(&word);
                self.kind =
                    Some(kind.ok_or_else(|| format!("{word:?} is not one of invoke, ok, fail, info"))?);
            }
            ("f", Value::Str(f)) => self.f = Some(f.into()),
            ("node", Value::Str(node)) => self.node = Some(node.into()),
            ("type" | "f" | "node", other) => return Err(format!("must be a string, not {other}")),
            ("key", key) => self.key = Some(key),
            ("value", value) => self.value = Some(value),
            ("current", current) => self.current = Some(current),
            ("error", Value::Str(error)) => self.error = Some(error.into()),
            ("error", other) => self.error = Some(other.to_json().to_string()),
            ("rev", Value::Int(rev)) => self.rev = Some(rev),
            ("rev", other) => return Err(format!("must be an integer, not {other}")),
            (_, value) => drop(self.other.insert(name.to_owned(), value.to_json())),
        }
        Ok(())
    }

    /// The event of a line that stands for itself.
    pub(super) fn into_event(self) -> Result<Event, Flaw> {
        let index = self.index.ok_or_else(|| missing("index"))?;
        let time = Nanos(self.time.ok_or_else(|| missing("time"))?);
        self.into_event_at(index, time)
    }

    /// The event, where index and time are known from elsewhere.
    pub(super) fn into_event_at(self, index: u64, time: Nanos) -> Result<Event, Flaw> {
        let process = self.process.ok_or_else(|| missing("process"))?;
        let kind = self.kind.ok_or_else(|| missing("type"))?;
        let f = self.f.ok_or_else(|| missing("f"))?;
        if self.value.is_none() && process != Process::Nemesis && must_say_value(kind, &f) {
            return Err(Flaw::Field(format!(
                "the invocation of {f:?} has no \"value\": a write needs one, even if it is null"
            )));
        }
        Ok(Event {
            index,
            time,
            process,
            kind,
            f: Name::from(f),
            key: self.key,
            value: self.value.unwrap_or_default(),
            error: self.error,
            current: self.current,
            rev: self.rev,
            node: self.node,
            intended: self.intended.map(Nanos),
            other: self.other,
        })
    }
}

/// Whether an event must have a value: of a write that said none, the `ok` might seem to say what was written.
pub(super) fn must_say_value(kind: EventKind, f: &str) -> bool {
    kind == EventKind::Invoke && writes(f)
}

pub(super) fn missing(what: &str) -> Flaw {
    Flaw::Field(format!("the event has no {what:?}"))
}

fn is_object(line: &[u8]) -> bool {
    line.trim_ascii_start().starts_with(b"{")
}

fn unsigned(value: Value) -> Result<u64, String> {
    match value {
        Value::Int(number) if number >= 0 => Ok(number as u64),
        Value::Big(digits) => digits.parse().map_err(|_| format!("{digits} is out of range")),
        other => Err(format!("must be a non-negative integer, not {other}")),
    }
}

struct FieldsReader(ValueReader);

/// Borrowed unless it has escapes.
#[derive(Deserialize)]
struct FieldName<'a>(#[serde(borrow)] Cow<'a, str>);

impl<'de> DeserializeSeed<'de> for FieldsReader {
    type Value = Fields;

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<Fields, D::Error> {
        json.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for FieldsReader {
    type Value = Fields;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("an event as a JSON object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Fields, A::Error> {
        let mut fields = Fields::default();
        while let Some(FieldName(name)) = map.next_key()? {
            let set = fields.set(&name, map.next_value_seed(self.0)?);
            set.map_err(|problem| de::Error::custom(format!("{name:?}: {problem}")))?;
        }
        Ok(fields)
    }
}
