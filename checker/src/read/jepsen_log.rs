//! The reader of Jepsen's log lines: `INFO  jepsen.util - 0 :invoke :read nil`.

use std::io::{BufRead, BufReader, Read};

use memchr::memmem;

use super::edn::parser::{Parser, Stop};
use super::{LOGGER, Tuples, is_keyed_read, refuse_unsplit, unreadable};
use crate::history::{
    Builder, Event, EventKind, Flaw, Form, Header, History, HistoryError, Nanos, Process, ProcessId,
    RawEvent, Value, Word,
};

/// So much of a log is read at once.
const PIECE: usize = 128 * 1024;
/// The longest line of an operation, in bytes: what a small packed file unpacks to must not fill memory.
const LONGEST: u64 = 64 << 20;

/// Whether the first operations of a log bear keys in their values, as `jepsen.independent` writes them.
pub(super) fn is_keyed(first: &[u8]) -> bool {
    let logger = memmem::Finder::new(LOGGER);
    let asked = first.split(|&byte| byte == b'\n').find_map(|line| {
        let said = std::str::from_utf8(&line[logger.find(line)? + LOGGER.len()..]).ok()?;
        let (_, kind, f, value) = words(operation(said))?;
        let value = Parser::new(value.as_bytes()).value(0).ok()?;
        is_keyed_read(kind == ":invoke", f.strip_prefix(':')?, &value)
    });
    asked == Some(true)
}

/// What a line says after the name of the logger, which ends in a colon or goes on with a dash.
fn operation(said: &str) -> &str {
    let said = said.strip_prefix(':').unwrap_or(said);
    said.trim_start_matches([' ', '-', '\t'])
}

/// Process, type and function of an operation, and all that follows.
fn words(said: &str) -> Option<(&str, &str, &str, &str)> {
    let mut words = said.split_ascii_whitespace();
    let (who, kind, f) = (words.next()?, words.next()?, words.next()?);
    let after = words.next().map_or("", |value| {
        &said[value.as_ptr() as usize - said.as_ptr() as usize..]
    });
    Some((who, kind, f, after))
}

/// Reads a log line by line; lines of other loggers, whatever they hold, are passed over.
pub(super) fn read(from: impl Read, name: Option<String>, tuples: Tuples) -> Result<History, HistoryError> {
    let mut builder = Builder::new(Header::default(), Form::JepsenLog, name.clone());
    let logger = memmem::Finder::new(LOGGER);
    let mut lines = BufReader::with_capacity(PIECE, from);
    let (mut line, mut number) = (Vec::new(), 0);
    let failed = |error| unreadable(name.as_deref(), error);
    loop {
        line.clear();
        let read = lines.by_ref().take(LONGEST).read_until(b'\n', &mut line);
        if read.map_err(failed)? == 0 {
            if builder.next_index() == 0 {
                let flaw = Flaw::Syntax(format!(
                    "this log contains no Jepsen operations (logger {LOGGER})"
                ));
                return Err(builder.malformed(number.max(1), flaw));
            }
            return builder.finish();
        }
        number += 1;
        let found = logger.find(&line);
        if line.len() as u64 == LONGEST && !line.ends_with(b"\n") {
            if found.is_some() {
                let flaw = Flaw::TooMuch("the line exceeds the limit of 64 MiB");
                return Err(builder.malformed(number, flaw));
            }
            lines.skip_until(b'\n').map_err(failed)?;
        }
        let Some(found) = found else { continue };
        let said = std::str::from_utf8(&line[found + LOGGER.len()..]);
        let said = said.map_err(|_| builder.malformed(number, Flaw::Syntax("not UTF-8".to_owned())))?;
        if !said.ends_with('\n') {
            let flaw = "the last line has no newline and may be truncated; add one if it is complete, or remove \
                 the line";
            return Err(builder.malformed(number, Flaw::Syntax(flaw.to_owned())));
        }
        let said = said.trim_end_matches(['\r', '\n']);
        push(&mut builder, operation(said), number, tuples)?;
    }
}

/// One operation: process, type, function, value, and whatever follows, as for instance an error.
fn push(builder: &mut Builder, said: &str, line: u64, tuples: Tuples) -> Result<(), HistoryError> {
    let Some((who, kind, f, after)) = words(said) else {
        return Ok(());
    };
    let process = match who.parse() {
        Ok(id) => Process::Client(ProcessId(id)),
        Err(_) if who == ":nemesis" => Process::Nemesis,
        Err(_) => return Ok(()),
    };
    let (Some(kind), Some(f)) = (kind.strip_prefix(':'), f.strip_prefix(':')) else {
        return Ok(());
    };
    let Some(kind) = EventKind::from_word(kind) else {
        let flaw = Flaw::Field(format!("type :{kind} is not one of :invoke, :ok, :fail, :info"));
        return Err(builder.malformed(line, flaw));
    };
    if f.is_empty() {
        let flaw = Flaw::Field("the operation has no function".to_owned());
        return Err(builder.malformed(line, flaw));
    }
    match process {
        Process::Client(process) => {
            let error = error_of(kind, after);
            let value = word(builder, after).map_err(|flaw| builder.malformed(line, Flaw::Syntax(flaw)))?;
            let said = builder.history.pool.value(value);
            refuse_unsplit(tuples, kind == EventKind::Invoke, f, &said)
                .map_err(|flaw| builder.malformed(line, flaw))?;
            let pool = &mut builder.history.pool;
            let (key, value) = match pool.pair(value).filter(|_| tuples == Tuples::Independent) {
                Some((key, value)) => (pool.settled(key), value),
                None => (Word::ABSENT, value),
            };
            let raw = RawEvent {
                line,
                index: None,
                time: Nanos(0),
                process,
                kind,
                f,
                key,
                value,
                error: error.as_deref(),
                current: Word::ABSENT,
                rev: None,
                node: None,
                intended: None,
            };
            builder.push(raw).map(drop)
        }
        Process::Nemesis => {
            let index = builder.next_index();
            let said = Value::from(after);
            let event = Event::of_nemesis(index, Nanos(0), kind, f, said);
            builder.push_nemesis(event, line)
        }
    }
}

/// What comes after the value of an operation that failed, or whose outcome is unknown.
fn error_of(kind: EventKind, after: &str) -> Option<String> {
    if matches!(kind, EventKind::Invoke | EventKind::Ok) {
        return None;
    }
    let mut parser = Parser::new(after.as_bytes());
    parser.value(0).ok()?;
    match parser.peek() {
        Ok(None) => return None,
        Ok(Some(_)) => {}
        Err(_) => return Some(after.to_owned()),
    }
    match parser.value(0) {
        Ok(Value::Nil) => None,
        Ok(error) => Some(error.as_str().map_or_else(|| error.to_string(), str::to_owned)),
        // Exceptions are printed as they please.
        Err(_) => Some(after.to_owned()),
    }
}

fn word(builder: &mut Builder, after: &str) -> Result<Word, String> {
    if after.is_empty() {
        return Ok(Word::NIL);
    }
    if let Some(word) = after.parse().ok().and_then(Word::small) {
        return Ok(word);
    }
    let value = Parser::new(after.as_bytes())
        .value(0)
        .map_err(|stop| match stop {
            Stop::Flaw(_, flaw) => flaw.to_string(),
            Stop::Unreadable(error) => error.to_string(),
        })?;
    Ok(builder.history.pool.add(value))
}
