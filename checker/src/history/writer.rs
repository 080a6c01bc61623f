//! Writes the JSON Lines form: a header, then one event a line.

use std::io::{self, Write};

use serde::Serialize;
use serde::ser::{SerializeMap, Serializer};

use super::event::{Event, Process};
use super::header::Header;
use super::value::Exact;

/// Writes a history as it grows.
///
/// Lines are buffered. Call [`Writer::flush`] regularly, so that the history of a killed run can still be checked
/// up to its last line. The writer does not validate events; the reader does.
#[derive(Debug)]
pub struct Writer<W: Write> {
    out: W,
    line: Vec<u8>,
}

/// The buffer is written out when it reaches this many bytes.
const BUFFER: usize = 64 * 1024;

impl<W: Write> Writer<W> {
    /// Begins a history with its header.
    ///
    /// # Errors
    /// Any error from the underlying writer.
    pub fn new(out: W, header: &Header) -> io::Result<Self> {
        let mut writer = Writer {
            out,
            line: Vec::with_capacity(BUFFER + 1024),
        };
        writer.put(&header.line())?;
        Ok(writer)
    }

    /// Adds one event.
    ///
    /// # Errors
    /// Any error from the underlying writer.
    pub fn write(&mut self, event: &Event) -> io::Result<()> {
        self.put(event)
    }

    /// Writes all buffered lines to the underlying writer and flushes it.
    ///
    /// # Errors
    /// Any error from the underlying writer. Unwritten data stays buffered, and the next call retries it.
    pub fn flush(&mut self) -> io::Result<()> {
        self.hand_on()?;
        self.out.flush()
    }

    /// Flushes and returns the underlying writer.
    ///
    /// # Errors
    /// Any error from the underlying writer.
    pub fn into_inner(mut self) -> io::Result<W> {
        self.flush()?;
        Ok(self.out)
    }

    fn put(&mut self, what: &impl Serialize) -> io::Result<()> {
        serde_json::to_writer(&mut self.line, what)?;
        self.line.push(b'\n');
        if self.line.len() >= BUFFER {
            self.hand_on()
        } else {
            Ok(())
        }
    }

    fn hand_on(&mut self) -> io::Result<()> {
        while !self.line.is_empty() {
            match self.out.write(&self.line) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(count) => drop(self.line.drain(..count)),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

impl Serialize for Process {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Process::Client(id) => serializer.serialize_u64(id.0),
            Process::Nemesis => serializer.serialize_str("nemesis"),
        }
    }
}

impl Serialize for Event {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("index", &self.index)?;
        map.serialize_entry("time", &self.time)?;
        map.serialize_entry("process", &self.process)?;
        map.serialize_entry("type", &self.kind)?;
        map.serialize_entry("f", &self.f)?;
        if let Some(key) = &self.key {
            map.serialize_entry("key", &Exact(key))?;
        }
        map.serialize_entry("value", &Exact(&self.value))?;
        if let Some(error) = &self.error {
            map.serialize_entry("error", error)?;
        }
        if let Some(current) = &self.current {
            map.serialize_entry("current", &Exact(current))?;
        }
        if let Some(rev) = &self.rev {
            map.serialize_entry("rev", rev)?;
        }
        if let Some(node) = &self.node {
            map.serialize_entry("node", node)?;
        }
        if let Some(intended) = &self.intended {
            map.serialize_entry("intended", intended)?;
        }
        for (name, value) in &self.other {
            map.serialize_entry(name, value)?;
        }
        map.end()
    }
}
