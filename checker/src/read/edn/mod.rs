//! The reader of Jepsen's histories in EDN or JSON: a vector or list of maps, or a sequence of maps.
//!
//! Events are added to the history as they are read, so the file is never held in memory. They are buffered only
//! if their indexes show that the file is out of order.

mod fast;
mod lines;
pub(super) mod parser;

use std::io::Read;

use itertools::Itertools;
use rustc_hash::FxHashMap;

use super::jsonl::{header_of, in_lower_case};
use super::names::{Role, is_process, take_synonym, take_value, without_colons};
use super::source::Source;
use super::stamp::displayed;
use super::{ReadOptions, Tuples, is_keyed_read, refuse_unsplit, unreadable};
use crate::FxIndexSet;
use crate::history::{
    Builder, Event, EventKind, Flaw, Form, History, HistoryError, ImportRules, Name, Nanos, Place, Process,
    ProcessId, RawEvent, Value, Word, merge, writes,
};
use crate::sort::ColdSort;
use parser::{ODD_MAP, Parser, Spot, Stop};

/// The prefix of the comment that holds the header of a history converted from Ordeal's format.
const HEADER_COMMENT: &str = "; ordeal ";

/// Whether the first operations have `[key value]` pairs as values, as `jepsen.independent` writes them.
pub(super) fn is_keyed(first: &[u8], options: &ReadOptions) -> bool {
    let mut parser = Parser::new(first);
    if parser.open_events().is_err() {
        return false;
    }
    while let Ok(Some('{')) = parser.peek() {
        let spot = parser.spot();
        let event = match event(&mut parser, spot, Tuples::Values, options) {
            Ok(Some(Numbered { event, .. })) => event,
            Ok(None) => continue,
            Err(_) => return false,
        };
        let begins = event.kind == EventKind::Invoke && event.process != Process::Nemesis;
        if let Some(keyed) = is_keyed_read(begins, &event.f, &event.value) {
            return keyed;
        }
    }
    false
}

/// Whether a text begins with a map, or with a bracket and then a map.
pub(super) fn begins_with_event(first: &[u8]) -> bool {
    let mut parser = Parser::new(first);
    let first = parser.open_events().and_then(|close| parser.next_event(close));
    matches!(first, Ok(Some(_)))
}

/// Reads a whole stream. The order is that of the indexes where every event has one, else that of the file.
pub(super) fn read(from: Source<'_>, name: Option<String>, tuples: Tuples) -> Result<History, HistoryError> {
    let memory_limit = from.options.memory();
    let options = from.options.clone();
    let mut parser = Parser::new(from);
    let to_error = |stop| stopped(&name, stop);
    let comment = parser.first_comment().map_err(to_error)?;
    let header = comment
        .as_deref()
        .and_then(|trimmed| trimmed.strip_prefix(HEADER_COMMENT));
    let header = header.map(|json| header_of(json.as_bytes())).transpose();
    let begin = Spot { line: 1, column: 1 };
    let mut header = header.map_err(|flaw| malformed(&name, begin, flaw))?.flatten();
    let converted = header.is_some();
    let setting = header
        .as_mut()
        .and_then(|header| header.other.remove(KEYS_IN_VALUES));
    let tuples = match setting {
        Some(setting) if setting == true => Tuples::Independent,
        _ => tuples,
    };
    let mut line = Line {
        builder: Builder::new(header.unwrap_or_default(), Form::Edn, name.clone()),
        name: &name,
        tuples,
        read: 0,
        same: 0,
        log: Log::Unseen,
        order: Order::Same,
        names: FxIndexSet::default(),
        valueless: FxHashMap::default(),
        has_invocations: false,
    };
    line.builder.memory_limit = memory_limit;
    line.builder.irregular.allows_completions_only = !converted;
    parser.keeps_floats = converted;
    let close = parser.open_events().map_err(to_error)?;
    let mut is_first = true;
    while let Some(spot) = parser.next_event(close).map_err(to_error)? {
        line.add(
            event(&mut parser, spot, tuples, &options).map_err(to_error)?,
            spot,
        )?;
        // The first event shows the syntax, and whether each event may have a line of its own.
        if std::mem::take(&mut is_first) {
            parser.peek().map_err(to_error)?;
            if parser.spot().line == spot.line + 1 {
                lines::read(&mut parser, &mut line, &options)?;
            }
        }
    }
    let is_log = line.log == Log::Lines && tuples == Tuples::Values && !converted;
    let is_unindexed_json =
        parser.is_json() && matches!(&line.order, Order::File(given) if given.is_empty()) && line.same == 0;
    let mut builder = line.end()?;
    if is_log {
        builder.history.form = Form::KeyValueLog;
    }
    let history = builder.finish()?;
    // The logs of several clients may have been concatenated, as in JSON Lines.
    let is_unordered = || {
        !history
            .events()
            .iter()
            .filter(|it| it.process != Process::Nemesis)
            .is_sorted_by_key(|it| it.time)
    };
    if is_unindexed_json && options.rules >= ImportRules::Release07 && is_unordered() {
        let notes = [
            history.notes.clone(),
            vec!["time goes backwards; events have no index and are ordered by time".to_owned()],
        ];
        if let Ok(ordered) = merge(vec![history.clone()]) {
            return Ok(History {
                notes: notes.concat(),
                ..ordered
            });
        }
    }
    Ok(history)
}

/// The error for a parser that stopped.
pub(super) fn stopped(name: &Option<String>, stop: Stop) -> HistoryError {
    match stop {
        Stop::Flaw(spot, flaw) => malformed(name, spot, flaw),
        Stop::Unreadable(error) => unreadable(name.as_deref(), error),
    }
}

fn malformed(name: &Option<String>, spot: Spot, flaw: Flaw) -> HistoryError {
    HistoryError::Malformed {
        place: Place {
            file: name.clone(),
            line: spot.line,
            column: spot.column(),
        },
        flaw,
    }
}

/// Orders events and adds them to a history.
struct Line<'a> {
    builder: Builder,
    name: &'a Option<String>,
    tuples: Tuples,
    /// How many events were read.
    read: u64,
    /// The number of leading events whose index equals their position.
    same: u64,
    log: Log,
    order: Order,
    /// The interned function names of buffered events.
    names: FxIndexSet<Name>,
    /// The open writes whose invocation has no `:value`. Their completion must have one.
    valueless: FxHashMap<Process, Spot>,
    has_invocations: bool,
}

/// Whether a history is a key-value log, in which an unwritten key holds the empty string.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Log {
    Unseen,
    Lines,
    Other,
}

/// Among this many function names, a linear search is faster than hashing.
const FEW_NAMES: usize = 16;

/// How the order of the file relates to the order of the indexes.
enum Order {
    /// So far every index equals its event's position, so these events are in order whatever follows.
    Same,
    /// Some events have no index, so the file's order applies. Holds the given indexes, to detect duplicates.
    File(FxHashMap<u64, Spot>),
    /// Every event has an index, but not equal to its position. These events are buffered and sorted at the end.
    Waiting(Vec<Waiting>),
}

/// A buffered event whose position is not known yet.
struct Waiting {
    spot: Spot,
    index: u64,
    event: Buffered,
}

enum Buffered {
    /// A client's event without any of the rarely used fields. `f` is a position in [`Line::names`].
    Plain {
        time: Nanos,
        process: ProcessId,
        kind: EventKind,
        f: u32,
        key: Word,
        value: Word,
    },
    Whole(Box<Event>),
}

impl Line<'_> {
    /// Takes the next map of the file: an event, or `None` for one that only marks a phase of the test.
    fn add(&mut self, numbered: Option<Numbered>, spot: Spot) -> Result<(), HistoryError> {
        let Some(numbered) = numbered else {
            self.builder.skip_marker(spot.line);
            return Ok(());
        };
        let event = &numbered.event;
        let begins = event.kind == EventKind::Invoke && event.process != Process::Nemesis;
        refuse_unsplit(self.tuples, begins, &event.f, &event.value)
            .map_err(|flaw| malformed(self.name, spot, flaw))?;
        self.join(numbered, spot)?;
        self.builder.check_memory(spot.line)
    }

    /// Whether [`Line::add_plain`] can take the next event, which has this index. `has_rare_fields` says whether it has
    /// a field that [`Buffered::Plain`] lacks.
    #[inline(always)]
    fn takes_plain(&self, index: Option<u64>, has_rare_fields: bool) -> bool {
        self.valueless.is_empty()
            && match self.order {
                Order::Same => index == Some(self.read),
                Order::File(_) => index.is_none(),
                Order::Waiting(_) => index.is_some() && !has_rare_fields,
            }
    }

    /// Takes a client's event that has a value, and that changes nothing about how the file is ordered.
    #[inline(always)]
    fn add_plain(&mut self, mut event: RawEvent<'_>, spot: Spot) -> Result<(), HistoryError> {
        self.has_invocations |= event.kind == EventKind::Invoke;
        if self.log != Log::Other {
            let is_text = self.builder.history.pool.text(event.value).is_some();
            self.see_log_line(
                event.kind,
                event.f,
                event.key != Word::ABSENT,
                is_text,
                event.value == Word::NIL,
            );
        }
        let number = self.read;
        self.read += 1;
        match &mut self.order {
            Order::Same => self.same += 1,
            Order::File(_) => event.index = Some(number),
            Order::Waiting(all) => {
                self.builder.unpooled += size_of::<Waiting>() + event.f.len();
                let known = self
                    .names
                    .iter()
                    .take(FEW_NAMES)
                    .position(|name| **name == *event.f);
                let f = known.unwrap_or_else(|| self.names.insert_full(Name::from(event.f.to_owned())).0);
                let RawEvent {
                    time,
                    process,
                    kind,
                    key,
                    value,
                    ..
                } = event;
                all.push(Waiting {
                    spot,
                    index: event.index.unwrap_or(number),
                    event: Buffered::Plain {
                        time,
                        process,
                        kind,
                        f: f as u32,
                        key,
                        value,
                    },
                });
                return Ok(());
            }
        }
        self.builder
            .push(event)
            .map(drop)
            .map_err(|error| at(error, spot))
    }

    /// Notes whether a client's event fits a key-value log: a get, put or append of a string, with a key. Only an `ok`
    /// event must have a value.
    fn see_log_line(&mut self, kind: EventKind, f: &str, has_key: bool, is_text: bool, is_nil: bool) {
        let says = is_text || is_nil && kind != EventKind::Ok;
        let fits = self.log != Log::Other && says && has_key && matches!(f, "get" | "put" | "append");
        self.log = if fits { Log::Lines } else { Log::Other };
    }

    fn join(&mut self, numbered: Numbered, spot: Spot) -> Result<(), HistoryError> {
        let Numbered {
            mut event,
            given,
            process_name,
            has_value,
        } = numbered;
        if let Some(name) = process_name {
            event.process = Process::Client(self.builder.process_named(&name));
        }
        self.has_invocations |= event.kind == EventKind::Invoke;
        if !has_value || !self.valueless.is_empty() {
            self.require_value(&event, has_value, spot)?;
        }
        if event.process != Process::Nemesis {
            let is_text = event.value.as_str().is_some();
            self.see_log_line(
                event.kind,
                &event.f,
                event.key.is_some(),
                is_text,
                event.value.is_nil(),
            );
        }
        let number = self.read;
        self.read += 1;
        match &mut self.order {
            Order::Same if given && event.index == number => self.same += 1,
            Order::Same if given => {
                self.order = Order::Waiting(Vec::new());
                return self.wait(event, spot);
            }
            Order::Same => self.order = Order::File(FxHashMap::default()),
            Order::Waiting(_) if given => return self.wait(event, spot),
            Order::Waiting(waiting) => {
                let waiting = std::mem::take(waiting);
                self.order = Order::File(FxHashMap::default());
                for (number, mut event) in (self.same..).zip(waiting) {
                    self.once(event.index, event.spot)?;
                    event.index = number;
                    self.take(event)?;
                }
            }
            Order::File(_) => {
                if given {
                    self.once(event.index, spot)?;
                }
            }
        }
        event.index = number;
        let pushed = self.builder.push_event(event, spot.line);
        pushed.map_err(|error| at(error, spot))
    }

    /// Rejects a missing `:value` that would otherwise be mistaken for a write or read of nil.
    fn require_value(&mut self, event: &Event, has_value: bool, spot: Spot) -> Result<(), HistoryError> {
        if event.process == Process::Nemesis {
            return Ok(());
        }
        let lacks = !has_value && (writes(&event.f) || event.f == "add");
        let lacking = match event.kind {
            EventKind::Invoke if lacks => self.valueless.insert(event.process, spot),
            EventKind::Invoke => None,
            kind => {
                let invoked = self.valueless.remove(&event.process);
                let invoked = invoked.or((!self.has_invocations).then_some(spot));
                invoked.filter(|_| lacks && kind != EventKind::Fail)
            }
        };
        lacking.map_or(Ok(()), |spot| Err(self.no_value(spot)))
    }

    fn no_value(&self, spot: Spot) -> HistoryError {
        let flaw = "this write has no :value; a write needs one, even if it is nil";
        malformed(self.name, spot, Flaw::Field(flaw.to_owned()))
    }

    /// Rejects a duplicate index.
    fn once(&mut self, index: u64, spot: Spot) -> Result<(), HistoryError> {
        let Order::File(given) = &mut self.order else {
            return Ok(());
        };
        if index < self.same || given.insert(index, spot).is_some() {
            return Err(malformed(self.name, spot, Flaw::IndexTwice(index)));
        }
        Ok(())
    }

    fn wait(&mut self, event: Event, spot: Spot) -> Result<(), HistoryError> {
        let is_plain = event.error.is_none()
            && event.current.is_none()
            && event.rev.is_none()
            && event.node.is_none()
            && event.intended.is_none()
            && event.other.is_empty();
        self.builder.unpooled += size_of::<Waiting>() + event.f.len();
        let index = event.index;
        let event = match event.process {
            Process::Client(process) if is_plain => {
                let f = self.names.insert_full(event.f.clone()).0 as u32;
                let pool = &mut self.builder.history.pool;
                let (key, value) = (pool.add_key(event.key), pool.add_for(&event.f, event.value));
                Buffered::Plain {
                    time: event.time,
                    process,
                    kind: event.kind,
                    f,
                    key,
                    value,
                }
            }
            _ => {
                self.builder.unpooled += size_of::<Event>() + event.heap_bytes();
                Buffered::Whole(Box::new(event))
            }
        };
        if let Order::Waiting(all) = &mut self.order {
            all.push(Waiting { spot, index, event });
        }
        Ok(())
    }

    /// Adds a buffered event to the history.
    fn take(&mut self, Waiting { spot, index, event }: Waiting) -> Result<(), HistoryError> {
        let pushed = match event {
            Buffered::Whole(event) => self.builder.push_event(Event { index, ..*event }, spot.line),
            Buffered::Plain {
                time,
                process,
                kind,
                f,
                key,
                value,
            } => {
                let raw = RawEvent {
                    line: spot.line,
                    index: Some(index),
                    time,
                    process,
                    kind,
                    f: &self.names[f as usize],
                    key,
                    value,
                    error: None,
                    current: Word::ABSENT,
                    rev: None,
                    node: None,
                    intended: None,
                };
                self.builder.push(raw).map(drop)
            }
        };
        pushed.map_err(|error| at(error, spot))
    }

    /// Finishes after the last event, and adds the buffered events in index order.
    fn end(mut self) -> Result<Builder, HistoryError> {
        if let Some(&spot) = self
            .valueless
            .values()
            .min_by_key(|spot| (spot.line, spot.column))
        {
            return Err(self.no_value(spot));
        }
        if let Order::Waiting(mut waiting) = std::mem::replace(&mut self.order, Order::Same) {
            waiting.cold_sort_by_key(|event| event.index);
            let twice = waiting.iter().find(|event| event.index < self.same);
            let mut pairs = waiting.iter().tuple_windows();
            let twice = twice.or_else(|| Some(pairs.find(|(one, next)| one.index == next.index)?.1));
            if let Some(event) = twice {
                return Err(malformed(self.name, event.spot, Flaw::IndexTwice(event.index)));
            }
            for event in waiting {
                self.take(event)?;
            }
        }
        Ok(self.builder)
    }
}

/// Adds the event's column to an error.
fn at(error: HistoryError, spot: Spot) -> HistoryError {
    match error {
        HistoryError::Malformed { mut place, flaw } => {
            place.column = spot.column();
            HistoryError::Malformed { place, flaw }
        }
        other => other,
    }
}

/// An event, and whether its index was given.
struct Numbered {
    event: Event,
    given: bool,
    /// The name of a process that is neither a number nor the nemesis.
    process_name: Option<String>,
    has_value: bool,
}

/// Parses the event that begins at `opened`. Returns `None` if the map only marks a phase of the test.
fn event<R: Read>(
    parser: &mut Parser<R>,
    opened: Spot,
    tuples: Tuples,
    options: &ReadOptions,
) -> Result<Option<Numbered>, Stop> {
    let field = |flaw: String| Stop::Flaw(opened, Flaw::Field(flaw));
    let mut process = None;
    let (mut kind, mut f, mut index, mut has_value) = (None, Value::Nil, None, false);
    let mut event = Event::new(0, Nanos(0), ProcessId(0), EventKind::Info, "", Value::Nil);
    // The first form in a verdict-relevant field that could be read only approximately. It is an error unless this is
    // a nemesis event.
    let mut defect = None;
    parser.skip();
    while !parser.closes('}', opened, 0)? {
        let spot = parser.spot();
        let Some(name) = parser.name()? else {
            let found = parser.value(1)?;
            return Err(Stop::Flaw(
                spot,
                Flaw::Field(format!("{found} is not a field name")),
            ));
        };
        let name: Field = name.parse().expect("any name is a field");
        if parser.peek()? == Some('}') {
            return Err(Stop::Flaw(opened, Flaw::Syntax(ODD_MAP.to_owned())));
        }
        let keeps_floats = parser.keeps_floats;
        parser.keeps_floats |= matches!(name, Field::Time);
        let (value, inexact) = parser.any_value(1)?;
        parser.keeps_floats = keeps_floats;
        if inexact.is_some() && matches!(name, Field::F | Field::Value | Field::Key | Field::Current) {
            defect = defect.or(inexact);
        }
        match name {
            Field::Process => process = Some(value),
            Field::Type => kind = Some(value),
            Field::F => f = value,
            Field::Value => (event.value, has_value) = (value, true),
            Field::Key => event.key = Some(value).filter(|key| !(key.is_nil() && parser.is_json())),
            // `jepsen.history` prints -1 for an index that is not set.
            Field::Index if matches!(value, Value::Nil | Value::Int(-1)) => {}
            Field::Index => index = Some(natural("an index", &value).map_err(field)?),
            Field::Time => event.time = displayed(&value).unwrap_or_default(),
            Field::Error => {
                let message = || value.as_str().map_or_else(|| value.to_string(), str::to_owned);
                event.error = (value != Value::Nil).then(message);
            }
            Field::Current => event.current = Some(value),
            Field::Rev => event.rev = value.as_int(),
            Field::Node => event.node = (!value.is_nil()).then(|| value.key_text()),
            Field::Intended => event.intended = natural("a time", &value).ok().map(Nanos),
            Field::Other(name) => {
                if process.is_none() && options.rules != ImportRules::Release05 && is_process(&name) {
                    process = Some(value.clone());
                }
                event.other.insert(name, value.to_json());
            }
        }
    }
    let has_synonyms = options.rules >= ImportRules::Release07 && !parser.keeps_floats;
    if has_synonyms {
        let mut synonym = |role| take_synonym(&mut event.other, |it| it == role);
        kind = kind.or_else(|| synonym(Role::Type));
        f = Some(f)
            .filter(|f| !f.is_nil())
            .or_else(|| synonym(Role::Function))
            .unwrap_or_default();
        event.key = event.key.or_else(|| synonym(Role::Key));
        if event.time == Nanos(0)
            && let Some(time) = synonym(Role::Time)
        {
            event.time = displayed(&time).unwrap_or_default();
        }
        without_colons(&mut event.value);
    }
    let has_capitals = kind
        .as_ref()
        .and_then(word)
        .is_some_and(|word| word.starts_with(char::is_uppercase));
    let kind = kind.map_or(Err("the event has no :type".to_owned()), |kind| self::kind(&kind));
    let has_operation = !f.is_nil() || event.key.is_some() || event.value.as_list().is_some();
    if process.is_none() && !has_operation && matches!(kind, Ok(EventKind::Info) | Err(_)) {
        return Ok(None);
    }
    let (process, process_name) = match process.unwrap_or_default() {
        Value::Nil => (Process::Client(ProcessId(0)), None),
        Value::Int(id @ 0..) => (Process::Client(ProcessId(id as u64)), None),
        name if word(&name) == Some("nemesis") => (Process::Nemesis, None),
        name => (Process::Client(ProcessId(0)), Some(name.key_text())),
    };
    event.process = process;
    event.kind = kind.map_err(|problem| Stop::Flaw(opened, Flaw::other_shape(problem)))?;
    event.index = index.unwrap_or(0);
    let is_remark = process == Process::Nemesis
        || process_name.is_some() && event.kind == EventKind::Info && !writes(word(&f).unwrap_or_default());
    if let Some(defect) = defect.filter(|_| !is_remark) {
        return Err(defect);
    }
    event.f = match f {
        Value::Str(name) if name.len() > 1 && name.starts_with(':') => Name::from(name[1..].to_owned()),
        Value::Str(name) if !name.is_empty() => Name::from(String::from(name)),
        Value::Nil if event.value.as_list().is_some() => Name::from("txn"),
        other if is_remark => Name::from(other.to_string()),
        Value::Nil => return Err(Stop::Flaw(opened, Flaw::other_shape("the event has no :f"))),
        other => return Err(field(format!("a function must be a keyword, not {other}"))),
    };
    if has_capitals && let Some(f) = in_lower_case(&event.f) {
        event.f = Name::from(f);
    }
    if let Some(new) = options
        .renames
        .get(&event.f)
        .filter(|_| process != Process::Nemesis)
    {
        event.f = Name::from(new.to_owned());
    }
    if has_synonyms
        && event.value.is_nil()
        && let Some(value) = take_value(&mut event.other, event.kind, &event.f)
    {
        (event.value, has_value) = (value, true);
    }
    if tuples == Tuples::Independent
        && process != Process::Nemesis
        && let Some([key, value]) = event.value.as_list()
    {
        let (key, value) = (key.clone(), value.clone());
        event.key = Some(key);
        event.value = value;
    }
    Ok(Some(Numbered {
        event,
        given: index.is_some(),
        process_name,
        has_value,
    }))
}

/// The fields of an event.
#[derive(strum::EnumString)]
#[strum(serialize_all = "lowercase")]
enum Field {
    Process,
    Type,
    F,
    Value,
    Key,
    Index,
    Time,
    Error,
    Current,
    Rev,
    Node,
    Intended,
    #[strum(default)]
    Other(String),
}

/// A keyword, which some JSON writers give with its colon.
fn word(value: &Value) -> Option<&str> {
    value.as_str().map(|word| word.strip_prefix(':').unwrap_or(word))
}

fn kind(value: &Value) -> Result<EventKind, String> {
    let kind = word(value).and_then(|word| {
        EventKind::from_word(word).or_else(|| EventKind::from_word(&word.to_ascii_lowercase()))
    });
    kind.ok_or_else(|| format!("type {value} is not one of :invoke, :ok, :fail, :info"))
}

fn natural(what: &str, value: &Value) -> Result<u64, String> {
    match value {
        Value::Int(number) => {
            u64::try_from(*number).map_err(|_| format!("{what} cannot be negative: {number}"))
        }
        other => (other.as_str().and_then(|digits| digits.parse().ok()))
            .ok_or_else(|| format!("{what} must be an integer, not {other}")),
    }
}

/// The header field of converted EDN that says whether values are `[key value]` pairs.
pub(crate) const KEYS_IN_VALUES: &str = "independent";
