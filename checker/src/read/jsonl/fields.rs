//! The general parser for a line: it accepts all of JSON and reports errors.

use std::borrow::Cow;
use std::fmt;

use serde::Deserialize;
use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, Visitor};

use super::json::{self, ValueReader};
use crate::history::{
    Event, EventKind, Flaw, Name, Nanos, Process, ProcessId, Real, Value, is_client_function, reads, writes,
};
use crate::read::atom::whole;
use crate::read::names::{Role, is_process, take_synonym, take_value, without_colons};
use crate::read::stamp::{Stamp, Unit, displayed};

/// The fields parsed from a line.
#[derive(Debug, Default)]
pub(super) struct Fields {
    pub(super) index: Option<u64>,
    pub(super) time: Option<Stamp>,
    pub(super) process: Option<Process>,
    /// The name of a process that is neither a number nor the nemesis.
    pub(super) process_name: Option<Box<str>>,
    /// The value of the first field whose name is a synonym of `process`, such as `client`.
    process_alias: Option<Value>,
    /// The type, or the word that names none.
    pub(super) kind: Option<Result<EventKind, Box<str>>>,
    /// Whether the event's type starts with a capital letter, as in `INVOKE`. If so, the name of a built-in function is
    /// converted to lower case too.
    has_capitals: bool,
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

    /// Whether a line is a truncated event, such as a killed run leaves.
    pub(super) fn is_truncated(line: &[u8]) -> bool {
        let ends_early = |line: &[u8]| json::parse(line, FieldsReader).is_err_and(|error| error.is_eof());
        // A number that stops after its sign or point is reported as invalid; one more digit completes it.
        is_object(line) && (ends_early(line) || ends_early(&[line, b"0"].concat()))
    }

    fn set(&mut self, name: &str, value: Value) -> Result<(), String> {
        match (name, value) {
            ("key" | "error" | "rev" | "node" | "intended" | "index" | "time" | "f", Value::Nil) => {}
            // `jepsen.history` prints -1 for a field that is not set.
            ("index" | "time", Value::Int(-1)) => {}
            ("index", index) => self.index = Some(unsigned(index)?),
            ("time", time) => {
                let stamp = Stamp::of(&time).filter(|stamp| !stamp.is_negative());
                let wanted = || format!("must be a non-negative number or an RFC 3339 time, not {time}");
                self.time = Some(stamp.ok_or_else(wanted)?);
            }
            ("intended", time) => self.intended = displayed(&time).map(|time| time.0),
            ("process", Value::Str(name)) if &*name == "nemesis" => self.process = Some(Process::Nemesis),
            ("process", Value::Str(name)) => self.process_name = Some(name),
            ("process", id) => self.process = Some(Process::Client(ProcessId(unsigned(id)?))),
            ("type", Value::Str(word)) => {
                let kind = EventKind::from_word(&word.trim_start_matches(':').to_ascii_lowercase());
                self.has_capitals = word.starts_with(char::is_uppercase);
                self.kind = Some(kind.ok_or(word));
            }
            ("f", Value::Str(f)) => self.f = Some(f.into()),
            ("node", Value::Str(node)) => self.node = Some(node.into()),
            ("node", other) => self.node = Some(other.json_text()),
            ("type" | "f", other) => return Err(format!("must be a string, not {other}")),
            ("key", key) => self.key = Some(key),
            ("value", value) => self.value = Some(value),
            ("current", current) => self.current = Some(current),
            ("error", Value::Str(error)) => self.error = Some(error.into()),
            ("error", other) => self.error = Some(other.to_json().to_string()),
            ("rev", Value::Int(rev)) => self.rev = Some(rev),
            ("rev", other) => match unsigned(other.clone()).map(i64::try_from) {
                Ok(Ok(rev)) => self.rev = Some(rev),
                _ => drop(self.other.insert(name.to_owned(), other.to_json())),
            },
            (_, value) => {
                self.other.insert(name.to_owned(), value.to_json());
                if self.process.is_none() && is_process(name) {
                    self.process_alias.get_or_insert(value);
                }
            }
        }
        Ok(())
    }

    /// Fills in the fields that another recorder wrote under other names or in EDN's spelling.
    pub(super) fn adopt_synonyms(&mut self) -> Result<(), Flaw> {
        for (name, role, is_missing) in [
            ("time", Role::Time, self.time.is_none() && self.index.is_none()),
            ("type", Role::Type, self.kind.is_none()),
            ("f", Role::Function, self.f.is_none()),
            ("key", Role::Key, self.key.is_none()),
            ("error", Role::Error, self.error.is_none()),
        ] {
            if is_missing && let Some(value) = take_synonym(&mut self.other, |it| it == role) {
                self.set(name, value)
                    .map_err(|problem| Flaw::Field(format!("{name:?}: {problem}")))?;
            }
        }
        self.f = self.f.take().map(|f| f.trim_start_matches(':').to_owned());
        self.value.iter_mut().for_each(without_colons);
        Ok(())
    }

    /// Whether the line only marks a phase of the test, as `{"type":"info","stage":"load"}` does.
    pub(super) fn is_marker(&self) -> bool {
        let has_operation = match self.kind {
            Some(Ok(EventKind::Info)) => self.f.as_deref().is_some_and(is_client_function),
            Some(Ok(_)) => true,
            Some(Err(_)) | None => self.f.is_some() || self.value.is_some(),
        };
        !has_operation && self.process.is_none() && self.process_name.is_none() && self.key.is_none()
    }

    /// Converts whole floats to integers, so that `5.0` equals `5`, as it does in most languages.
    pub(super) fn equate_whole_numbers(&mut self) {
        fn equate(value: &mut Value) {
            match value {
                Value::Float(Real(number)) => {
                    *value = whole(*number).map_or(Value::Float(Real(*number)), Value::Int);
                }
                Value::List(elements) => elements.iter_mut().for_each(equate),
                Value::Map(entries) => entries.iter_mut().for_each(|(_, value)| equate(value)),
                _ => {}
            }
        }
        let values = [&mut self.key, &mut self.value, &mut self.current];
        values.into_iter().flatten().for_each(equate);
    }

    /// Converts a standalone line, which must have an index and a time, to an event.
    pub(super) fn into_event(self) -> Result<Event, Flaw> {
        let index = self.index.ok_or_else(|| missing("index"))?;
        let time = self.time.ok_or_else(|| missing("time"))?;
        let time = time.is_whole().then(|| time.nanos(Unit::NANOSECONDS)).flatten();
        let time = time.ok_or_else(|| Flaw::Field("\"time\" must be a 64-bit integer".to_owned()))?;
        self.into_event_at(index, time, false)
    }

    /// Converts to an event with the given index and time. With `has_synonyms`, another field may hold its value. That
    /// is always so for a read without a `value`.
    pub(super) fn into_event_at(
        mut self,
        index: u64,
        time: Nanos,
        has_synonyms: bool,
    ) -> Result<Event, Flaw> {
        let kind = self.kind.ok_or_else(|| missing("type"))?.map_err(|word| {
            Flaw::other_shape(format_args!(
                "\"type\": {word:?} is not one of invoke, ok, fail, info"
            ))
        })?;
        let process = self.process.ok_or_else(|| match &self.process_name {
            None => missing("process"),
            Some(name) => Flaw::Field(format!(
                "\"process\": must be a number or \"nemesis\" in a stream, not {name:?}; use `checker check` \
                 without --stream"
            )),
        })?;
        // Elle's histories leave out the function of a transaction.
        let has_steps = matches!(&self.value, Some(Value::List(steps)) if steps.iter().all(|step| step.as_list().is_some()));
        let f = self.f.or_else(|| has_steps.then(|| "txn".to_owned()));
        let f = f.ok_or_else(|| missing("f"))?;
        let f = self
            .has_capitals
            .then(|| in_lower_case(&f))
            .flatten()
            .unwrap_or(f);
        if self
            .value
            .as_ref()
            .map_or(has_synonyms || reads(&f), |it| has_synonyms && it.is_nil())
        {
            self.value = take_value(&mut self.other, kind, &f).or(self.value);
        }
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

/// Whether an event must have a value. A write's invocation must, because otherwise the response could be mistaken
/// for the written value.
pub(super) fn must_say_value(kind: EventKind, f: &str) -> bool {
    kind == EventKind::Invoke && writes(f)
}

/// Returns `f` in lower case if it names a built-in function when case is ignored, as `READ` does.
pub(in crate::read) fn in_lower_case(f: &str) -> Option<String> {
    Some(f.to_ascii_lowercase()).filter(|f| is_client_function(f))
}

pub(super) fn missing(what: &str) -> Flaw {
    Flaw::other_shape(format_args!("the event has no {what:?}"))
}

fn is_object(line: &[u8]) -> bool {
    line.trim_ascii_start().starts_with(b"{")
}

fn unsigned(value: Value) -> Result<u64, String> {
    match value {
        Value::Int(number) if number >= 0 => Ok(number as u64),
        Value::Float(Real(number)) if number >= 0.0 && whole(number).is_some() => Ok(number as u64),
        Value::Big(digits) => digits.parse().map_err(|_| format!("{digits} is out of range")),
        other => (other.as_str().and_then(|digits| digits.parse().ok()))
            .ok_or_else(|| format!("must be a non-negative integer, not {other}")),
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
        let has_process = fields.process.is_some() || fields.process_name.is_some();
        if let Some(process) = fields.process_alias.take().filter(|_| !has_process) {
            let set = fields.set("process", process);
            set.map_err(|problem| de::Error::custom(format!("the process {problem}")))?;
        }
        Ok(fields)
    }
}
