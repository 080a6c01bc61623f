//! The reader of Ordeal's JSON Lines format: a header line, then one event per line.
//!
//! Blocks of lines are parsed in parallel, and one thread assembles them in order. Errors therefore have the same
//! line and message as in a sequential read.

mod blocks;
mod clock;
mod cursor;
mod fast;
mod fields;
mod json;
mod parsed;

use std::io;
use std::sync::Mutex;

use rayon::prelude::*;

use super::source::Source;
use super::stamp::Stamp;
use super::{Renames, malformed, unreadable};
use crate::history::{
    Builder, Event, EventKind, FORM_VERSION, Flaw, Form, Header, History, HistoryError, ImportRules, Nanos,
    OrderBy, Pool, Process, ProcessId, RawEvent, Value, Word,
};
use crate::sort::ColdSort;
use blocks::{Block, Blocks};
pub(crate) use clock::Clock;
use fast::{Cell, PlainLine};
use fields::Fields;
pub(super) use fields::in_lower_case;
use parsed::{Parsed, ParsedLine};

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
    blocks: Blocks<'a>,
    /// The first block, and the offset of its first event.
    first: Option<(Block, usize)>,
    feeder: Feeder,
}

/// The number of blocks per thread in a batch.
const BLOCKS_PER_THREAD: usize = 3;
/// A batch stops growing at this many bytes, which matters when lines are very long.
const BATCH_BYTES: usize = 32 << 20;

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
                has_synonyms: source.options.rules == ImportRules::Current,
                renames: source.options.renames.clone(),
            },
            blocks: Blocks::new(source),
        }
    }

    /// Reads the header, if there is one. Must be called exactly once, before anything else.
    pub(crate) fn header(&mut self) -> Result<Option<Header>, HistoryError> {
        while let Some(block) = self.next_block(Vec::new())? {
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
                    self.first = Some((block, from));
                    return Ok(header);
                }
                self.feeder.line += 1;
                from += end + 1;
            }
            if block.too_long {
                self.first = Some((block, 0));
                return Ok(None);
            }
        }
        Ok(None)
    }

    /// The fields of the first event, unless its line is long or malformed.
    fn first_event(&self) -> Option<Fields> {
        let (block, from) = self.first.as_ref()?;
        let lines = block.bytes[*from..]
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
        let Some((block, from)) = self.first.take() else {
            return Ok(());
        };
        let mut batch = vec![Parsed::from(block, from, Parsed::default())];
        // Starting the threads would take longer than reading a short history.
        if self.blocks.is_empty() {
            return self.feeder.all(batch, sink).map(drop);
        }
        let mut rooms = Vec::new();
        while !batch.is_empty() {
            let (next, put) = rayon::join(
                || next_batch(&mut self.blocks, std::mem::take(&mut rooms)),
                || self.feeder.all(batch, sink),
            );
            rooms = put?;
            batch = next.map_err(|error| unreadable(self.feeder.name.as_deref(), error))?;
            if sink.is_done() {
                break;
            }
        }
        Ok(())
    }

    fn next_block(&mut self, room: Vec<u8>) -> Result<Option<Block>, HistoryError> {
        self.blocks
            .next(room)
            .map_err(|error| unreadable(self.feeder.name.as_deref(), error))
    }
}

/// Reads and parses the next blocks, and returns them in order. Each thread reads the block that it parses, for
/// cache locality.
fn next_batch(blocks: &mut Blocks<'_>, mut rooms: Vec<Parsed>) -> io::Result<Vec<Parsed>> {
    rooms.resize_with(BLOCKS_PER_THREAD * rayon::current_num_threads(), Parsed::default);
    let blocks = Mutex::new((0, blocks, 0));
    let next = |mut room: Parsed| {
        let (number, block) = {
            let mut source = blocks.lock().expect("reading does not panic");
            let (count, blocks, bytes) = &mut *source;
            if *bytes >= BATCH_BYTES {
                return Ok(None);
            }
            let block = blocks.next(std::mem::take(&mut room.bytes))?;
            *count += 1;
            *bytes += block.as_ref().map_or(0, |block| block.bytes.len());
            (*count, block)
        };
        Ok(block.map(|block| (number, Parsed::from(block, 0, room))))
    };
    let parsed: io::Result<Vec<Option<(usize, Parsed)>>> = rooms.into_par_iter().map(next).collect();
    let mut parsed: Vec<(usize, Parsed)> = parsed?.into_iter().flatten().collect();
    parsed.cold_sort_by_key(|&(number, _)| number);
    Ok(parsed.into_iter().map(|(_, parsed)| parsed).collect())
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
    /// Feeds a batch to the sink, and returns its buffers for reuse.
    fn all(&mut self, batch: Vec<Parsed>, sink: &mut impl Sink) -> Result<Vec<Parsed>, HistoryError> {
        let mut rooms = Vec::with_capacity(batch.len());
        for mut parsed in batch {
            let mut lines = std::mem::take(&mut parsed.lines);
            for (number, parsed_line) in lines.drain(..) {
                let line = self.line + u64::from(number);
                match parsed_line {
                    ParsedLine::Plain(plain) => self.plain(&parsed, plain, line, sink)?,
                    ParsedLine::Odd(fields) => self.odd(*fields, line, sink)?,
                }
                if sink.is_done() {
                    return Ok(rooms);
                }
            }
            parsed.lines = lines;
            if let Some((number, flaw)) = parsed.flaw.take() {
                return Err(malformed(
                    self.name.as_deref(),
                    self.line + u64::from(number),
                    flaw,
                ));
            }
            self.line += parsed.count;
            sink.check_memory(self.line)?;
            rooms.push(parsed.into_room());
        }
        Ok(rooms)
    }

    #[inline(always)]
    fn plain(
        &mut self,
        parsed: &Parsed,
        plain: PlainLine,
        line: u64,
        sink: &mut impl Sink,
    ) -> Result<(), HistoryError> {
        let time = self.time(plain.time, line)?;
        let pool = sink.pool();
        let rest = parsed.cells.rest(&plain);
        let key = match word(parsed, plain.key, pool) {
            Word::ABSENT => Word::ABSENT,
            key => pool.settled(key),
        };
        let (value, current) = (word(parsed, plain.value, pool), word(parsed, rest.current, pool));
        sink.push(RawEvent {
            line,
            index: plain.index,
            time,
            process: ProcessId(plain.process),
            kind: plain.kind,
            f: self.renames.apply(parsed.cells.name(plain.f)),
            key,
            value,
            error: rest.error.map(|error| parsed.cells.name(error)),
            current,
            rev: rest.rev,
            node: rest.node.map(|node| parsed.cells.name(node)),
            intended: rest.intended.map(Nanos),
        })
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

    #[inline(always)]
    fn time(&mut self, time: Option<u64>, line: u64) -> Result<Nanos, HistoryError> {
        let time = self.clock.time(time, line);
        time.map_err(|flaw| malformed(self.name.as_deref(), line, flaw))
    }
}

/// Interns a cell in a pool.
#[inline(always)]
fn word(parsed: &Parsed, cell: Cell, pool: &mut Pool) -> Word {
    match cell {
        Cell::Absent => Word::ABSENT,
        Cell::Word(word) => word,
        Cell::Text(at) => text(parsed, at, pool),
        Cell::Pair(at) => pair(parsed, at, pool),
        Cell::Steps(at) => parsed.cells.add_steps(at, pool),
    }
}

fn text(parsed: &Parsed, at: u32, pool: &mut Pool) -> Word {
    let text = parsed.cells.texts[at as usize];
    let bytes = &parsed.bytes[text.start as usize..text.end as usize];
    let string = std::str::from_utf8(bytes).expect("looked at when it was understood");
    pool.add_hashed_text(string, text.hash)
}

#[inline(never)]
fn pair(parsed: &Parsed, at: u32, pool: &mut Pool) -> Word {
    let (first, second) = parsed.cells.pairs[at as usize];
    let (first, second) = (word(parsed, first, pool), word(parsed, second, pool));
    pool.add_pair(first, second)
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
