//! The reader of Ordeal's JSON Lines format: a header line, then one event per line.

mod clock;
mod fast;
mod fields;
mod json;
mod parsed;

use super::blocks::{Block, Blocks, Next};
use super::source::Source;
use super::stamp::Stamp;
use super::{Renames, malformed, unreadable};
use crate::history::{
    Builder, Event, EventKind, FORM_VERSION, Flaw, Form, Header, History, HistoryError, ImportRules, OrderBy,
    Pool, Process, ProcessId, RawEvent, Value,
};
pub(crate) use clock::Clock;
use fields::Fields;
pub(super) use fields::in_lower_case;
use parsed::{Json, Parsed, ParsedLine};

/// Reads a whole history. A truncated last line, such as a killed run leaves, is skipped.
pub(super) fn read(source: Source<'_>, name: Option<String>) -> Result<History, HistoryError> {
    let memory_limit = source.options.memory();
    let mut lines = JsonLines::new(source, name.clone());
    let header = lines.header()?;
    let is_foreign = header.is_none();
    let mut builder = Builder::new(header.unwrap_or_default(), Form::Ordeal, name);
    builder.memory_limit = memory_limit;
    let first = lines.first_event();
    if first.as_ref().is_some_and(|event| event.time.is_none()) {
        builder.history.scale = None;
    } else if let Clock::Fractional(unit) = lines.feeder.clock {
        builder.history.scale = Some(unit.counted_from(Stamp::default()));
    }
    if is_foreign {
        builder.irregular.allows_completions_only = true;
        builder.irregular.order = Some(match first {
            Some(Fields { index: None, .. }) => OrderBy::Time,
            _ => OrderBy::Index,
        });
    }
    lines.feed(&mut builder)?;
    if builder.history.other.values().any(|it| it.contains_key("rev")) {
        let note = "revisions that are not integers are ignored";
        builder.history.notes.push(note.to_owned());
    }
    builder.finish()
}

/// A consumer of events, which receives them in order.
pub(crate) trait Sink: Send {
    /// The pool that stores the events' values.
    fn pool(&mut self) -> &mut Pool;

    /// The index for an event that has none.
    fn next_index(&self) -> u64;

    /// Takes an event of a client.
    fn push(&mut self, event: RawEvent<'_>) -> Result<(), HistoryError>;

    /// Takes any event.
    fn push_event(&mut self, event: Event, line: u64) -> Result<(), HistoryError>;

    /// Whether it needs no more events.
    fn is_done(&self) -> bool {
        false
    }

    /// The id for a process name, if it supports named processes.
    fn process_named(&mut self, _name: &str) -> Option<ProcessId> {
        None
    }

    /// Skips a line that only marks a phase of the test. Returns `false` if it does not accept such lines.
    fn skip_marker(&mut self, _line: u64) -> bool {
        false
    }

    /// Fails at this line if the memory limit is exceeded.
    fn check_memory(&self, _line: u64) -> Result<(), HistoryError> {
        Ok(())
    }
}

impl Sink for Builder {
    fn pool(&mut self) -> &mut Pool {
        &mut self.history.pool
    }

    fn next_index(&self) -> u64 {
        Builder::next_index(self)
    }

    #[inline(always)]
    fn push(&mut self, event: RawEvent<'_>) -> Result<(), HistoryError> {
        Builder::push(self, event).map(drop)
    }

    fn push_event(&mut self, event: Event, line: u64) -> Result<(), HistoryError> {
        Builder::push_event(self, event, line)
    }

    fn process_named(&mut self, name: &str) -> Option<ProcessId> {
        Some(Builder::process_named(self, name))
    }

    fn skip_marker(&mut self, line: u64) -> bool {
        Builder::skip_marker(self, line);
        true
    }

    fn check_memory(&self, line: u64) -> Result<(), HistoryError> {
        Builder::check_memory(self, line)
    }
}

/// Reads JSON Lines and feeds the events to a sink.
#[derive(Debug)]
pub(crate) struct JsonLines<'a> {
    blocks: Blocks<Source<'a>>,
    /// The first block, from its first event on.
    first: Option<Block>,
    feeder: Feeder,
}

impl<'a> JsonLines<'a> {
    /// Creates a reader. `name` is used in error messages.
    pub(crate) fn new(source: Source<'a>, name: Option<String>) -> JsonLines<'a> {
        JsonLines {
            first: None,
            feeder: Feeder {
                name,
                line: 0,
                clock: Clock::NotSeen,
                is_foreign: false,
                has_synonyms: source.options.rules >= ImportRules::Release07,
                renames: source.options.renames.clone(),
            },
            blocks: Blocks::new(Vec::new(), source),
        }
    }

    /// Reads the header, if there is one. Must be called exactly once, before anything else.
    pub(crate) fn header(&mut self) -> Result<Option<Header>, HistoryError> {
        while let Some(mut block) = self.next_block()? {
            if block.too_long {
                self.first = Some(block);
                return Ok(None);
            }
            let mut from = 0;
            while from < block.bytes.len() {
                let rest = &block.bytes[from..];
                let end = memchr::memchr(b'\n', rest).unwrap_or(rest.len());
                let line = &rest[..end];
                if !line.iter().all(u8::is_ascii_whitespace) {
                    let header = header_of(line)
                        .map_err(|flaw| malformed(self.feeder.name.as_deref(), self.feeder.line + 1, flaw))?;
                    if header.is_some() {
                        self.feeder.line += 1;
                        from = (from + end + 1).min(block.bytes.len());
                    }
                    self.feeder.is_foreign = header.is_none();
                    self.feeder.has_synonyms &= header.is_none();
                    self.feeder.clock = Clock::of_first(&block.bytes[from..]);
                    block.bytes.drain(..from);
                    self.first = Some(block);
                    return Ok(header);
                }
                self.feeder.line += 1;
                from += end + 1;
            }
        }
        Ok(None)
    }

    /// The fields of the first event, unless its line is long or malformed.
    fn first_event(&self) -> Option<Fields> {
        let lines = self
            .first
            .as_ref()?
            .bytes
            .split(|&byte| byte == b'\n')
            .take_while(|line| line.len() < 1 << 20);
        let mut events = lines.filter_map(|line| Fields::read(line).ok());
        let mut first = events.find(|it| !it.is_marker())?;
        if self.feeder.has_synonyms {
            first.adopt_synonyms().ok()?;
        }
        Some(first)
    }

    /// Feeds every event to a sink.
    ///
    /// # Errors
    /// The error of the first line that is not an event or that the sink rejects.
    pub(crate) fn feed(mut self, sink: &mut impl Sink) -> Result<(), HistoryError> {
        let name = self.feeder.name.clone();
        let consume = |block: &Block, parsed: &mut Parsed| self.feeder.block(block, parsed, sink);
        self.blocks.parse_all(self.first, name.as_deref(), &Json, consume)
    }

    fn next_block(&mut self) -> Result<Option<Block>, HistoryError> {
        self.blocks
            .next(Vec::new())
            .map_err(|error| unreadable(self.feeder.name.as_deref(), error))
    }
}

/// Puts parsed lines into a sink, one after another.
#[derive(Debug)]
struct Feeder {
    name: Option<String>,
    /// The number of lines consumed.
    line: u64,
    clock: Clock,
    /// Whether the file has no header, which means that another recorder wrote it.
    is_foreign: bool,
    /// Whether fields may have other names than in Ordeal's format.
    has_synonyms: bool,
    renames: Renames,
}

impl Feeder {
    fn block(
        &mut self,
        block: &Block,
        parsed: &mut Parsed,
        sink: &mut impl Sink,
    ) -> Result<Next, HistoryError> {
        for (number, parsed_line) in parsed.lines.drain(..) {
            let line = self.line + u64::from(number);
            match parsed_line {
                ParsedLine::Plain(plain) => {
                    let time = self.clock.time(plain.time, line);
                    let time = time.map_err(|flaw| malformed(self.name.as_deref(), line, flaw))?;
                    let event = parsed.cells.event(&block.bytes, &plain, line, sink.pool());
                    let f = self.renames.apply(event.f);
                    sink.push(RawEvent { time, f, ..event })?;
                }
                ParsedLine::Odd(fields) => self.odd(*fields, line, sink)?,
            }
            if sink.is_done() {
                return Ok(Next::StopAt(block.bytes.len()));
            }
        }
        if let Some((number, flaw)) = parsed.flaw.take() {
            return Err(malformed(
                self.name.as_deref(),
                self.line + u64::from(number),
                flaw,
            ));
        }
        self.line += parsed.count;
        sink.check_memory(self.line)?;
        Ok(Next::Continue)
    }

    fn odd(&mut self, mut fields: Fields, line: u64, sink: &mut impl Sink) -> Result<(), HistoryError> {
        if self.has_synonyms {
            let adopted = fields.adopt_synonyms();
            adopted.map_err(|flaw| malformed(self.name.as_deref(), line, flaw))?;
        }
        if (self.is_foreign || fields.kind == Some(Ok(EventKind::Info)))
            && fields.is_marker()
            && sink.skip_marker(line)
        {
            return Ok(());
        }
        let time = self.clock.stamp(fields.time, line);
        let time = time.map_err(|flaw| malformed(self.name.as_deref(), line, flaw))?;
        if let Some(name) = &fields.process_name {
            fields.process = sink.process_named(name).map(Process::Client);
        }
        if self.is_foreign {
            fields.equate_whole_numbers();
        }
        if let Some(new) = fields.f.as_ref().and_then(|f| self.renames.get(f))
            && fields.process != Some(Process::Nemesis)
        {
            fields.f = Some(new.to_owned());
        }
        let index = fields.index.unwrap_or_else(|| sink.next_index());
        let event = fields.into_event_at(index, time, self.has_synonyms);
        sink.push_event(
            event.map_err(|flaw| malformed(self.name.as_deref(), line, flaw))?,
            line,
        )
    }
}

/// The header, if the line is one rather than an event.
pub(super) fn header_of(line: &[u8]) -> Result<Option<Header>, Flaw> {
    let names = |name: &str| memchr::memmem::find(line, name.as_bytes()).is_some();
    if !names("\"ordeal\"") {
        return Ok(None);
    }
    let mut json: serde_json::Value = match serde_json::from_slice(line) {
        Ok(json) => json,
        // Let the event parser report the error.
        Err(_) if names("\"type\"") => return Ok(None),
        Err(error) => return Err(Flaw::Syntax(format!("the header is not JSON: {error}"))),
    };
    // Only top-level fields count: either word may also occur inside a value.
    let is_header = json.get("ordeal").is_some() && json.get("type").is_none();
    if !is_header {
        return Ok(None);
    }
    let version = json["ordeal"].as_u64();
    if version != Some(FORM_VERSION) {
        let flaw = format!(
            "unsupported history format version {}; this checker reads version {FORM_VERSION}",
            json["ordeal"]
        );
        return Err(Flaw::Field(flaw));
    }
    for (name, value) in json.as_object_mut().into_iter().flatten() {
        match (name.as_str(), value) {
            ("nodes", serde_json::Value::Array(nodes)) => nodes.iter_mut().for_each(quote_number),
            ("started" | "system", value) => quote_number(value),
            _ => {}
        }
    }
    let mut header: Header =
        serde_json::from_value(json).map_err(|error| Flaw::Field(format!("the header: {error}")))?;
    header.other.remove("ordeal");
    if header.init.is_some() {
        // Parse `init` again exactly, because serde_json rounds integers beyond 64 bits.
        let fields = Value::from_json(&String::from_utf8_lossy(line)).map_err(Flaw::Syntax)?;
        let mut fields = fields.as_map().unwrap_or_default().iter();
        let field = fields.find(|(name, _)| name.as_str() == Some("init"));
        header.init = field.map(|(_, init)| init.clone());
    }
    Ok(Some(header))
}

fn quote_number(value: &mut serde_json::Value) {
    if value.is_number() {
        *value = value.to_string().into();
    }
}

/// Parses the event on line `number`. `index` is used if the line has none.
pub(crate) fn event_of(line: &[u8], number: u64, index: u64, clock: &mut Clock) -> Result<Event, Flaw> {
    let fields = Fields::read(line)?;
    let time = clock.stamp(fields.time, number)?;
    let index = fields.index.unwrap_or(index);
    fields.into_event_at(index, time, false)
}

impl Event {
    /// Parses one line of Ordeal's format, which must have an index and a time.
    ///
    /// # Errors
    /// If the line is not a valid event.
    pub fn from_line(line: &[u8]) -> Result<Event, Flaw> {
        Fields::read(line)?.into_event()
    }
}

impl Header {
    /// Parses the first line of Ordeal's format. `None` if it is not a header; it may then be an event.
    ///
    /// # Errors
    /// If the header is malformed.
    pub fn from_line(line: &[u8]) -> Result<Option<Header>, Flaw> {
        header_of(line)
    }
}
