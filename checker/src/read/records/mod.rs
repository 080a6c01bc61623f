//! The reader of tables: one record for each operation, with its call and return times, as JSON, EDN or CSV.
//!
//! Records may come in any order, so all are collected, and their events are then sorted by time. CSV may also have
//! one row for each event.

mod csv;
mod marks;
mod operation;
mod python;
mod roles;
mod texts;
mod timeline;

use std::io::BufReader;

use super::edn::parser::Parser;
use super::edn::stopped;
use super::source::Source;
use super::{LOOKED_AT, unreadable};
use crate::history::{EventKind, Flaw, History, HistoryError, Value};
pub(crate) use csv::Table;
use csv::{Columns, Rows, Stop};
use operation::event_kind;
use roles::Role;
use timeline::Timeline;

/// Whether the first map of a text has a call time, and is neither a header nor an event.
pub(super) fn begins_with_record(first: &[u8]) -> bool {
    let mut parser = Parser::new(first);
    let begins = parser.open_events().and_then(|close| parser.next_event(close));
    let Ok(Some(Ok(Value::Map(entries)))) = begins.map(|spot| spot.map(|_| parser.value(0))) else {
        return false;
    };
    let field = |role| {
        let mut entries = entries.iter();
        entries.find(|(name, _)| name.as_str().and_then(Role::of) == Some(role))
    };
    let has_return = field(Role::Return).or(field(Role::Reply)).is_some();
    let is_event = match field(Role::Type).and_then(|(_, kind)| event_kind(kind)) {
        Some(EventKind::Invoke) => true,
        Some(_) => !has_return,
        None => false,
    };
    let is_header = entries.iter().any(|(name, _)| name.as_str() == Some("ordeal"));
    field(Role::Call).is_some() && !is_event && !is_header
}

/// Reads JSON objects or EDN maps, in an array or one after another.
pub(super) fn read_maps(mut source: Source<'_>, name: Option<String>) -> Result<History, HistoryError> {
    let mut timeline = Timeline::new(name.clone(), &source);
    let first = source.peek(LOOKED_AT);
    let mut parser = Parser::new(first.map_err(|error| unreadable(name.as_deref(), error))?);
    let close = parser.open_events().ok().flatten();
    while let Ok(Some(_)) = parser.next_event(close)
        && let Ok(Value::Map(entries)) = parser.value(0)
    {
        timeline.preview(entries);
    }
    let mut parser = Parser::new(source);
    let stopped = |stop| stopped(&name, stop);
    let close = parser.open_events().map_err(stopped)?;
    while let Some(spot) = parser.next_event(close).map_err(stopped)? {
        let Value::Map(entries) = parser.value(0).map_err(stopped)? else {
            unreachable!("an event begins with a brace");
        };
        if timeline.is_empty() {
            timeline.find_unit(entries.iter().filter_map(|(name, _)| name.as_str()));
        }
        timeline.add_map(entries, spot.line)?;
    }
    timeline.finish()
}

/// Reads a table whose header was found.
pub(super) fn read_csv(
    source: Source<'_>,
    name: Option<String>,
    table: Table,
) -> Result<History, HistoryError> {
    let mut timeline = Timeline::new(name.clone(), &source);
    let mut rows = Rows::new(BufReader::new(source), table.separator);
    let skipped = rows.skip_lines(table.preamble);
    skipped.map_err(|error| unreadable(name.as_deref(), error))?;
    let mut next = || match rows.next() {
        Ok(cells) => Ok(cells.map(|cells| (cells, rows.line))),
        Err(Stop::Flaw(flaw)) => Err(super::malformed(name.as_deref(), rows.line, flaw)),
        Err(Stop::Unreadable(error)) => Err(unreadable(name.as_deref(), error)),
    };
    let (names, header) = next()?.unwrap_or_default();
    timeline.find_unit(names.iter().map(String::as_str));
    let mut columns =
        Columns::new(names, table.separator).map_err(|problem| timeline.refusal(header, problem))?;
    while let Some((cells, line)) = next()? {
        match columns
            .row(cells)
            .map_err(|problem| timeline.refusal(line, problem))?
        {
            None => {}
            Some(row) if columns.has(Role::Call) => timeline.add_operation(row, line)?,
            Some(row) => timeline.add_event(row, line)?,
        }
    }
    if let Some((what, number)) = columns.ambiguous_number() {
        let problem = format!(
            "the {what} {number:?} may have a decimal mark or a thousands separator; remove thousands separators, \
             or write all fractions with the same mark and four digits"
        );
        return Err(super::malformed(name.as_deref(), header, Flaw::Field(problem)));
    }
    timeline.with_strings().finish()
}
