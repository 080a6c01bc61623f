//! The EDN writer, for Jepsen, Knossos, Elle and Porcupine.

use std::io::{self, BufWriter, Write};

use rustc_hash::FxHashMap;

use super::{ConvertError, Explicit, Target, bank, hush, without_instants};
use crate::history::{Event, EventKind, Header, Process, Real, Value};

/// Writes a history. The header goes into a comment on the first line, which our own reader understands.
pub(crate) fn write(history: Explicit, target: Target, out: impl Write) -> Result<(), ConvertError> {
    let Explicit { header, mut events } = history;
    without_instants(&mut events)?;
    hush(&mut events);
    if header.model.as_deref() == Some("bank") {
        bank::as_in_jepsen(&header, &mut events);
    }
    // The header goes into a comment, which other readers ignore.
    let header_line = serde_json::to_string(&header.line()).map_err(io::Error::from)?;
    let mut out = BufWriter::with_capacity(1 << 16, out);
    match target {
        Target::KeyValueLog => {
            let mut table = StringTable::by(&header)?;
            table.grows = events.iter().any(|event| &*event.f == "append");
            for event in &events {
                key_value_line(&mut out, event, &mut table)?;
            }
        }
        Target::EdnVector => {
            writeln!(out, "; ordeal {header_line}")?;
            for (at, event) in events.iter().enumerate() {
                out.write_all(if at == 0 { b"[" } else { b"\n " })?;
                map(&mut out, event, &header)?;
            }
            out.write_all(if events.is_empty() { b"[]\n" } else { b"]\n" })?;
        }
        Target::EdnLines | Target::JsonLines => {
            writeln!(out, "; ordeal {header_line}")?;
            for event in &events {
                map(&mut out, event, &header)?;
                out.write_all(b"\n")?;
            }
        }
    }
    out.flush()?;
    Ok(())
}

/// One event as a map, in Jepsen's shape.
fn map(out: &mut impl Write, event: &Event, header: &Header) -> io::Result<()> {
    let process = match event.process {
        Process::Client(id) => id.to_string(),
        Process::Nemesis => ":nemesis".to_owned(),
    };
    write!(out, "{{:process {process}, :type :{}, :f ", event.kind.as_str())?;
    keyword(out, jepsen_name(event, header))?;
    if let Some(key) = &event.key {
        out.write_all(b", :key ")?;
        value(out, key)?;
    }
    out.write_all(b", :value ")?;
    match &event.value {
        Value::List(steps) if &*event.f == "txn" => transaction(out, steps)?,
        Value::Map(fields) if &*event.f == "transfer" => entries(out, fields, true)?,
        other => value(out, other)?,
    }
    if let Some(error) = &event.error {
        out.write_all(b", :error ")?;
        text(out, error)?;
    }
    if let Some(current) = &event.current {
        out.write_all(b", :current ")?;
        value(out, current)?;
    }
    if let Some(rev) = event.rev {
        write!(out, ", :rev {rev}")?;
    }
    if let Some(node) = &event.node {
        out.write_all(b", :node ")?;
        text(out, node)?;
    }
    if let Some(intended) = event.intended {
        write!(out, ", :intended {}", intended.0)?;
    }
    for (name, json) in &event.other {
        out.write_all(b", ")?;
        keyword(out, name)?;
        out.write_all(b" ")?;
        value(out, &Value::from(json.clone()))?;
    }
    write!(out, ", :time {}, :index {}}}", event.time.0, event.index)
}

/// Maps register functions to Jepsen's names. The EDN reader accepts both.
fn jepsen_name<'e>(event: &'e Event, header: &Header) -> &'e str {
    let register = matches!(header.model.as_deref(), Some("register" | "cas-register" | "kv"));
    match &*event.f {
        "get" if register => "read",
        "set" | "put" if register => "write",
        "compare-and-set" if register => "cas",
        other => other,
    }
}

/// Writes a transaction, with each step's function as a keyword.
fn transaction(out: &mut impl Write, steps: &[Value]) -> io::Result<()> {
    out.write_all(b"[")?;
    for (at, step) in steps.iter().enumerate() {
        out.write_all(if at == 0 { b"" } else { b" " })?;
        match step.as_list() {
            Some([Value::Str(f), rest @ ..]) => {
                out.write_all(b"[")?;
                keyword(out, f)?;
                for part in rest {
                    out.write_all(b" ")?;
                    value(out, part)?;
                }
                out.write_all(b"]")?;
            }
            _ => value(out, step)?,
        }
    }
    out.write_all(b"]")
}

/// Writes a keyword, or a string if the name is not a valid keyword.
fn keyword(out: &mut impl Write, name: &str) -> io::Result<()> {
    let plain =
        |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.' | '*' | '+' | '!' | '?' | '/');
    if !name.is_empty() && name.chars().all(plain) {
        write!(out, ":{name}")
    } else {
        text(out, name)
    }
}

fn value(out: &mut impl Write, what: &Value) -> io::Result<()> {
    match what {
        Value::Nil => out.write_all(b"nil"),
        Value::Bool(truth) => write!(out, "{truth}"),
        Value::Int(number) => write!(out, "{number}"),
        Value::Float(Real(number)) if number.is_finite() => write!(out, "{number:?}"),
        Value::Float(_) => out.write_all(b"##NaN"),
        Value::Big(digits) => write!(out, "{digits}N"),
        Value::Str(string) => text(out, string),
        Value::List(elements) => {
            out.write_all(b"[")?;
            for (at, element) in elements.iter().enumerate() {
                out.write_all(if at == 0 { b"" } else { b" " })?;
                value(out, element)?;
            }
            out.write_all(b"]")
        }
        Value::Map(map) => entries(out, map, false),
    }
}

/// A map. With `keywords`, its string keys are written as keywords.
fn entries(out: &mut impl Write, map: &[(Value, Value)], keywords: bool) -> io::Result<()> {
    out.write_all(b"{")?;
    for (at, (key, of)) in map.iter().enumerate() {
        out.write_all(if at == 0 { b"" } else { b", " })?;
        match key {
            Value::Str(name) if keywords => keyword(out, name)?,
            other => value(out, other)?,
        }
        out.write_all(b" ")?;
        value(out, of)?;
    }
    out.write_all(b"}")
}

fn text(out: &mut impl Write, string: &str) -> io::Result<()> {
    out.write_all(edn_string(string).as_bytes())
}

/// A string as an EDN literal, with its quotes.
pub fn edn_string(text: &str) -> String {
    let mut quoted = String::with_capacity(text.len() + 2);
    quoted.push('"');
    for c in text.chars() {
        match c {
            '"' => quoted.push_str("\\\""),
            '\\' => quoted.push_str("\\\\"),
            '\n' => quoted.push_str("\\n"),
            '\r' => quoted.push_str("\\r"),
            '\t' => quoted.push_str("\\t"),
            c if c.is_control() => quoted.push_str(&format!("\\u{:04x}", u32::from(c))),
            c => quoted.push(c),
        }
    }
    quoted.push('"');
    quoted
}

/// Writes one event in Porcupine's key-value log format, which has only successful gets, puts and appends of
/// strings. A missing key reads as the empty string.
fn key_value_line(out: &mut impl Write, event: &Event, table: &mut StringTable) -> Result<(), ConvertError> {
    let Process::Client(process) = event.process else {
        return Ok(());
    };
    let unsayable = |what: String| {
        ConvertError::Unsayable(format!(
            "event {}: a key-value log cannot express {what}",
            event.index
        ))
    };
    let f = match &*event.f {
        "get" | "read" => "get",
        "set" | "put" | "write" => "put",
        "append" => "append",
        other => return Err(unsayable(format!("{other:?}, only get, put and append"))),
    };
    if !matches!(event.kind, EventKind::Invoke | EventKind::Ok) {
        return Err(unsayable(format!(
            "{:?}: it holds only successful operations",
            event.kind.as_str()
        )));
    }
    table.key(event.key.as_ref()).map_err(unsayable)?;
    // Inputs come from invocations, and read results from completions.
    if f == "append" && event.kind == EventKind::Invoke && bare(&event.value).is_empty() {
        return Err(unsayable(
            "an empty append to a missing key: its keys start as the empty string".to_owned(),
        ));
    }
    if f != "append" && (f == "get") == (event.kind == EventKind::Ok) {
        table.value(&event.value).map_err(unsayable)?;
    }
    write!(
        out,
        "{{:process {process}, :type :{}, :f :{f}, :key ",
        event.kind.as_str()
    )?;
    text(out, &bare(event.key.as_ref().unwrap_or(&Value::Int(0))))?;
    out.write_all(b", :value ")?;
    if f == "get" && event.kind == EventKind::Invoke {
        out.write_all(b"nil")?;
    } else {
        text(out, &bare(&event.value))?;
    }
    out.write_all(b"}\n")?;
    Ok(())
}

/// Maps each string in a key-value log to its source value. Two values must not share a string, because that
/// would change the history.
#[derive(Default)]
struct StringTable {
    keys: FxHashMap<String, Option<Value>>,
    values: FxHashMap<String, Value>,
    /// Whether the history has appends. Then every value must already be a string.
    grows: bool,
}

impl StringTable {
    /// The format implies that every key starts as the empty string, so any other initial value is rejected.
    fn by(header: &Header) -> Result<StringTable, ConvertError> {
        let init = header.init.clone().unwrap_or_default();
        if !bare(&init).is_empty() {
            return Err(ConvertError::Unsayable(format!(
                "a key-value log cannot express the initial value {}: its keys start as the empty string; \
                 use jsonl or edn",
                init.json_text()
            )));
        }
        let mut table = StringTable::default();
        table.values.insert(String::new(), init);
        Ok(table)
    }

    fn key(&mut self, key: Option<&Value>) -> Result<(), String> {
        let text = bare(key.unwrap_or(&Value::Int(0)));
        let known = self.keys.entry(text).or_insert_with(|| key.cloned());
        match known.as_ref() == key {
            true => Ok(()),
            false => Err(both(
                "key",
                known.as_ref().unwrap_or(&Value::Nil),
                key.unwrap_or(&Value::Nil),
            )),
        }
    }

    fn value(&mut self, value: &Value) -> Result<(), String> {
        if self.grows && !matches!(value, Value::Str(_) | Value::Nil) {
            return Err(format!(
                "{} in a history with appends: it is not a string",
                value.json_text()
            ));
        }
        let known = self.values.entry(bare(value)).or_insert_with(|| value.clone());
        match known == value {
            true => Ok(()),
            false => Err(both("value", known, value)),
        }
    }
}

fn both(what: &str, one: &Value, other: &Value) -> String {
    format!(
        "{what} {} as well as {}: both become the same string",
        other.json_text(),
        one.json_text()
    )
}

fn bare(value: &Value) -> String {
    match value {
        Value::Nil => String::new(),
        Value::Str(string) => string.to_string(),
        other => other.json_text(),
    }
}
