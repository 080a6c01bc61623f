//! The reader of tables: one record for each operation, with its call and return times, as JSON, EDN or CSV.
//!
//! Records may come in any order, so all are collected, and their events are then sorted by time. CSV may also have
//! one row for each event.

mod course;
mod csv;
mod described;
mod entry;
mod marks;
mod omissions;
mod operation;
mod order;
mod python;
mod row;
mod split;
mod table;
mod texts;
mod timeline;

use super::edn::parser::Parser;
use super::edn::stopped;
use super::names::Role;
use super::source::Source;
use super::{LOOKED_AT, unreadable};
use crate::history::{EventKind, Flaw, History, HistoryError, ImportRules, Value};
pub use omissions::Omissions;
use operation::event_kind;
pub(crate) use table::Table;
pub(super) use table::read_csv;
use timeline::Timeline;

/// Whether the first map of a text has a call time, and is neither a header nor an event. Maps that only mark a phase
/// of the test do not count.
pub(super) fn begins_with_record(first: &[u8]) -> bool {
    let mut parser = Parser::new(first);
    let Ok(close) = parser.open_events() else {
        return false;
    };
    let is_telling = |(name, _): &(Value, Value)| {
        let name = name.as_str().unwrap_or_default();
        name == "ordeal" || matches!(Role::of(name), Some(Role::Call | Role::Process | Role::Function))
    };
    let entries = loop {
        match parser.next_event(close).map(|spot| spot.map(|_| parser.value(0))) {
            Ok(Some(Ok(Value::Map(entries)))) if entries.iter().any(is_telling) => break entries,
            Ok(Some(Ok(_))) => {}
            _ => return false,
        }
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
///
/// The first records usually show what the recorder leaves out. If a later one shows more, the file is read again.
pub(super) fn read_maps(mut source: Source<'_>, name: Option<String>) -> Result<History, HistoryError> {
    let options = source.options.clone();
    let mut omissions = options.omissions.clone();
    let first = source
        .peek(LOOKED_AT)
        .map_err(|error| unreadable(name.as_deref(), error))?;
    omissions.survey(first, &options);
    source.can_rewind = options.rules >= ImportRules::Release07 && !options.is_part;
    let mut timeline = collect_maps(&mut source, &name, &omissions);
    let may_differ = match &timeline {
        Ok(timeline) => timeline.seen != omissions,
        Err(error) => matches!(
            error,
            HistoryError::Malformed {
                flaw: Flaw::Field(_),
                ..
            }
        ),
    };
    if may_differ && source.can_rewind {
        omissions.survey(source.rewind(), &options);
        timeline = collect_maps(source.rewind(), &name, &omissions);
    }
    drop(source);
    timeline?.finish()
}

fn collect_maps(
    source: &mut Source<'_>,
    name: &Option<String>,
    omissions: &Omissions,
) -> Result<Timeline, HistoryError> {
    let mut timeline = Timeline::new(name.clone(), source);
    let mut parser = Parser::new(source);
    let stopped = |stop| stopped(name, stop);
    let close = parser.open_events().map_err(stopped)?;
    while let Some(spot) = parser.next_event(close).map_err(stopped)? {
        let Value::Map(entries) = parser.value(0).map_err(stopped)? else {
            unreachable!("an event begins with a brace");
        };
        if timeline.is_empty() {
            timeline.find_unit(entries.iter().filter_map(|(name, _)| name.as_str()));
        }
        timeline.add_map(entries, spot.line, omissions)?;
    }
    Ok(timeline)
}
