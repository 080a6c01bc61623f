//! Collects the events of records and puts them in order.

use std::collections::BTreeMap;

use super::course::{of_course, put_as_cas};
use super::omissions::Omissions;
use super::operation::{
    Assumption, Meaning, OMITTED_FALSE, argument, error, event_kind, function, is_delete, only_writes,
    outcome, result,
};
use super::row::{Row, is_zero};
use super::texts::{self, Types, is_number};
use crate::FxIndexSet;
use crate::history::replies::may_read_nil;
use crate::history::{
    Builder, COUNTED_VERSIONS, Event, EventKind, Flaw, Form, Header, History, HistoryError, ImportRules,
    Nanos, Outcome, ProcessId, RECIPE, RawEvent, TimeScale, Value, Word, is_scan, reads, request_of, writes,
};
use crate::read::ignored::Ignored;
use crate::read::names::{Role, unit_of, without_colons};
use crate::read::stamp::{Stamp, Unit};
use crate::read::{ReadOptions, Source};

/// The events of a table, in the order of its rows.
pub(super) struct Timeline {
    builder: Builder,
    entries: Vec<Entry>,
    /// Interned function names, errors and nodes.
    texts: FxIndexSet<String>,
    /// Whether the entries are pairs of an invocation and its completion.
    is_paired: bool,
    /// Whether any operation has a return time, or a status that explains why it has none.
    has_return: bool,
    /// Whether the entries have times; without them they are in the order of their rows or indexes.
    has_times: Option<bool>,
    /// The time unit given by the names of the time columns, as in `call_ms`.
    unit: Option<Unit>,
    options: ReadOptions,
    /// What the records that were added show about omitted fields.
    pub(super) seen: Omissions,
    ignored: Ignored,
    /// For each assumption, the number of records that needed it and the line of the first.
    assumptions: BTreeMap<Assumption, (u64, u64)>,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    time: Stamp,
    index: Option<u64>,
    line: u64,
    actor: Actor,
    kind: EventKind,
    f: u32,
    key: Word,
    value: Word,
    error: Option<u32>,
    current: Word,
    rev: Option<i64>,
    node: Option<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Actor {
    Client(ProcessId),
    Nemesis,
    Unnamed,
}

impl Timeline {
    pub(super) fn new(name: Option<String>, source: &Source<'_>) -> Timeline {
        let mut builder = Builder::new(Header::default(), Form::Ordeal, name);
        builder.memory_limit = source.options.memory();
        Timeline {
            builder,
            entries: Vec::new(),
            texts: FxIndexSet::default(),
            is_paired: false,
            has_return: false,
            has_times: None,
            unit: None,
            options: source.options.clone(),
            seen: Omissions::default(),
            ignored: Ignored::default(),
            assumptions: BTreeMap::new(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Takes the unit of the times from the names of the columns.
    pub(super) fn find_unit<'a>(&mut self, mut names: impl Iterator<Item = &'a str>) {
        self.unit = names.find_map(unit_of);
    }

    pub(super) fn refusal(&self, line: u64, problem: impl Into<String>) -> HistoryError {
        self.builder.malformed(line, Flaw::Field(problem.into()))
    }

    /// Skips a row that only marks a phase of the test. Returns whether it is one.
    pub(super) fn skips(&mut self, row: &Row, line: u64) -> bool {
        let roles = [Role::Call, Role::Process, Role::Function, Role::Key, Role::Value];
        let is_marker = roles.iter().all(|&role| row.get(role).is_none());
        is_marker.then(|| self.builder.skip_marker(line)).is_some()
    }

    /// Adds a JSON object or an EDN map with call and return times.
    pub(super) fn add_map(
        &mut self,
        entries: Vec<(Value, Value)>,
        line: u64,
        omissions: &Omissions,
    ) -> Result<(), HistoryError> {
        // The source keeps the record's text, which is about this long.
        self.builder.unpooled += entries.iter().map(|(_, value)| value.bytes()).sum::<usize>();
        let row = Row::of_map(entries, &self.options, &self.builder.history.pool);
        let mut row = row.map_err(|problem| self.refusal(line, problem))?;
        if self.skips(&row, line) {
            return Ok(());
        }
        let f = function(&row, &self.options.renames).unwrap_or_default();
        self.seen.see(&row, &f);
        let has_result = reads(&f) && !row.get(Role::Output).or(row.get(Role::Value)).is_none_or(is_zero);
        let stated = row.get(Role::Outcome).or(row.get(Role::Status)).and_then(outcome);
        let is_settled = has_result || matches!(stated, Some(EventKind::Fail | EventKind::Info));
        for flag in omissions.omitted(&row, &f) {
            if is_settled || self.options.rules == ImportRules::Release05 {
                continue;
            }
            // A write that has no output at all may have succeeded.
            if writes(&f) && !row.has(Role::Output) {
                row.replies.push(format!(
                    "{}=absent",
                    if flag == Role::Applied { "applied" } else { "ok" }
                ));
            } else {
                row.set(flag, Value::Bool(false));
                self.assume(OMITTED_FALSE, line);
            }
        }
        self.add_operation(row, line, omissions.has_versions)
    }

    fn assume(&mut self, assumption: Assumption, line: u64) {
        self.assumptions.entry(assumption).or_insert((0, line)).0 += 1;
    }

    /// Adds the fields that interpreting `row` did not use to the warning about ignored fields.
    fn ignore_rest(&mut self, row: &Row, f: &str) {
        let output = row
            .get(Role::Output)
            .filter(|it| only_writes(f) && it.as_map().is_some());
        let unused = row.unused(only_writes(f) || is_delete(f));
        for (path, value) in unused.chain(output.map(|it| ("output", it))) {
            self.ignored.add(path, &value.to_json());
        }
    }

    /// Adds a record with call and return times. `has_versions` says whether the history is one of MIT 6.5840.
    pub(super) fn add_operation(
        &mut self,
        mut row: Row,
        line: u64,
        has_versions: bool,
    ) -> Result<(), HistoryError> {
        let (call, returned) = interval(&row).map_err(|problem| self.refusal(line, problem))?;
        self.has_return |=
            row.has(Role::Return) || row.get(Role::Status).or(row.get(Role::Outcome)).is_some();
        let version = put_as_cas(&mut row, &self.options);
        if version.is_some() {
            self.builder.history.declare(COUNTED_VERSIONS, true.into());
        }
        let is_of_course = has_versions && self.options.rules == ImportRules::Current;
        let meaning = match is_of_course
            .then(|| of_course(&mut row, returned.is_some(), &self.options))
            .flatten()
        {
            Some(meaning) => meaning,
            None => Meaning::of(
                &mut row,
                returned.is_some(),
                &self.builder.history.pool,
                &self.options,
            )
            .map_err(|problem| self.refusal(line, problem))?,
        };
        (self.is_paired, self.has_times) = (true, Some(true));
        if let Some(assumption) = meaning.assumption {
            self.assume(assumption, line);
        }
        let mut completion = self.entry(&mut row, line, meaning.kind, &meaning.f, meaning.output);
        completion.error = meaning.error.map(|error| self.text(&error));
        completion.time = returned.unwrap_or(call);
        let pool = &mut self.builder.history.pool;
        let invocation = Entry {
            time: call,
            kind: EventKind::Invoke,
            value: match meaning.input {
                Some(mut input) => {
                    without_colons(&mut input);
                    pool.add(input)
                }
                None if meaning.f == "inc" => Word::NIL,
                None => request_of(pool, &meaning.f, completion.value),
            },
            error: None,
            current: Word::ABSENT,
            rev: version,
            ..completion
        };
        self.push(invocation)?;
        self.push(completion)
    }

    /// Adds a row that is an invocation or a completion.
    pub(super) fn add_event(&mut self, mut row: Row, line: u64) -> Result<(), HistoryError> {
        let entry = self
            .event(&mut row, line)
            .map_err(|problem| self.refusal(line, problem))?;
        self.push(entry)
    }

    fn event(&mut self, row: &mut Row, line: u64) -> Result<Entry, String> {
        let kind = row.take(Role::Type).unwrap_or_default();
        let kind =
            event_kind(&kind).ok_or_else(|| format!("type {kind} is not one of invoke, ok, fail, info"))?;
        if row.get(Role::Function).is_none() || row.get(Role::Process).is_none() {
            return Err(format!("the event has no process or no function; {RECIPE}"));
        }
        let outcomes = [Role::Status, Role::Outcome, Role::Success];
        if outcomes.iter().any(|&role| row.get(role).is_some()) {
            return Err("the outcome of an event belongs in its type: ok, fail or info".to_owned());
        }
        let f = function(row, &self.options.renames)?;
        let result = result(row, &f).filter(|_| kind != EventKind::Invoke);
        let value = match reads(&f) || f == "txn" {
            true => row.take_first(&[Role::Output, Role::Value, Role::Input]),
            false if result.is_some() => result,
            false if kind == EventKind::Ok && is_scan(&f) => row.take_first(&[Role::Output, Role::Value]),
            false => Some(argument(row, &f)?),
        };
        let value = value.ok_or("the table has no \"value\" column")?;
        let mut entry = self.entry(row, line, kind, &f, value);
        entry.error = error(row, &self.options).map(|error| self.text(&error));
        let time = row
            .get(Role::Time)
            .map(|time| stamp("the time", time))
            .transpose()?;
        if *self.has_times.get_or_insert(time.is_some()) != time.is_some() {
            return Err("either every event has a time or none has".to_owned());
        }
        entry.time = time.unwrap_or_default();
        if let Some(index) = row.get(Role::Index) {
            let natural = index.as_int().and_then(|index| u64::try_from(index).ok());
            entry.index =
                Some(natural.ok_or_else(|| format!("an index must be a non-negative integer, not {index}"))?);
        }
        Ok(entry)
    }

    fn entry(&mut self, row: &mut Row, line: u64, kind: EventKind, f: &str, mut value: Value) -> Entry {
        without_colons(&mut value);
        self.ignore_rest(row, f);
        let actor = match row.get(Role::Process) {
            None => Actor::Unnamed,
            Some(Value::Int(id @ 0..)) => Actor::Client(ProcessId(*id as u64)),
            Some(Value::Str(name)) if name.trim_start_matches(':') == "nemesis" => Actor::Nemesis,
            Some(Value::Str(name)) => Actor::Client(self.builder.process_named(name)),
            Some(other) => Actor::Client(self.builder.process_named(&other.json_text())),
        };
        let node = row.get(Role::Node).map(|node| self.text(&node.to_string()));
        let f = self.text(f);
        let pool = &mut self.builder.history.pool;
        Entry {
            time: Stamp::default(),
            index: None,
            line,
            actor,
            kind,
            f,
            key: pool.add_key(row.take(Role::Key).filter(|key| !key.is_nil())),
            value: pool.add(value),
            error: None,
            current: row
                .take(Role::Current)
                .map_or(Word::ABSENT, |current| pool.add(current)),
            rev: row.get(Role::Rev).and_then(Value::as_int),
            node,
        }
    }

    fn text(&mut self, text: &str) -> u32 {
        if let Some(known) = self.texts.get_index_of(text) {
            return known as u32;
        }
        self.builder.unpooled += text.len() + 64;
        self.texts.insert_full(text.to_owned()).0 as u32
    }

    fn push(&mut self, entry: Entry) -> Result<(), HistoryError> {
        self.entries.push(entry);
        self.builder.unpooled += size_of::<Entry>();
        self.builder.check_memory(entry.line)
    }

    /// Converts numeric cells to strings where the file suggests it, because CSV does not say whether 12 is a number or
    /// a string. Values become strings if the history has `append` operations. Keys and values also become strings if
    /// they appear in quotes inside collections.
    pub(super) fn with_strings(mut self) -> Timeline {
        let name = |entry: &Entry| self.texts[entry.f as usize].as_str();
        let (pool, mut keys, mut values) =
            (&mut self.builder.history.pool, Types::default(), Types::default());
        for entry in &self.entries {
            texts::see(name(entry), &pool.value(entry.value), &mut keys, &mut values);
        }
        let has_strings = values.are_strings() || self.texts.contains("append");
        for entry in &mut self.entries {
            let has_strings = has_strings && !matches!(name(entry), "delete" | "del");
            for (word, is_string) in [
                (&mut entry.key, keys.are_strings()),
                (&mut entry.value, has_strings),
                (&mut entry.current, has_strings),
            ] {
                if let Some(number) = word
                    .present()
                    .filter(|_| is_string)
                    .map(|word| pool.value(word))
                    .filter(is_number)
                {
                    *word = pool.add(Value::from(number.to_string()));
                }
            }
        }
        self
    }

    pub(super) fn finish(mut self) -> Result<History, HistoryError> {
        let Some(first) = self.entries.first() else {
            return Err(self.refusal(1, "the table has no rows"));
        };
        if self.is_paired && !self.has_return && !self.options.is_part {
            let problem = format!("no operation has a return time beside its call time; {RECIPE}");
            return Err(self.refusal(first.line, problem));
        }
        for (assumption, &(count, line)) in &self.assumptions {
            let note = format!("{assumption} ({count} in all; the first is on line {line})");
            self.builder.history.notes.push(note);
        }
        self.builder
            .history
            .notes
            .extend(std::mem::take(&mut self.ignored).note());
        let is_indexed = self.entries.iter().all(|entry| entry.index.is_some());
        if self.is_paired {
            self.order_each_process();
        }
        if is_indexed {
            self.entries.sort_by_key(|entry| entry.index);
        } else {
            self.entries.sort_by_key(|entry| entry.time);
        }
        if is_indexed || self.has_times != Some(true) {
            self.builder.history.form = Form::Edn;
        }
        self.builder.irregular.allows_completions_only = true;
        let is_paired = self.is_paired;
        let mut history = self.build()?;
        if is_paired {
            assume_zero_value(&mut history);
        }
        Ok(history)
    }

    /// Sorts each process's operations, whose order breaks ties between equal times. If the operations of one process
    /// overlap, the ids must mean something else, such as connections, and each operation gets its own process.
    fn order_each_process(&mut self) {
        let (operations, _) = self.entries.as_chunks_mut::<2>();
        let known_end = |[call, end]: &[Entry; 2]| {
            if end.kind == EventKind::Info {
                call.time
            } else {
                end.time
            }
        };
        operations.sort_by_key(|it| (it[0].actor, it[0].time, known_end(it)));
        // The return time of an indeterminate operation may lie far beyond the history, or after its client's next
        // call. Clamp it to that next call or, if there is none, to the end of the history.
        let last = operations.iter().map(known_end).max().unwrap_or_default();
        let mut next = None::<Entry>;
        for [call, end] in operations.iter_mut().rev() {
            let own = next
                .replace(*call)
                .filter(|it| it.actor == call.actor && it.actor != Actor::Unnamed);
            if end.kind == EventKind::Info {
                end.time = end.time.min(own.map_or(last, |it| it.time));
            }
        }
        let overlap = operations.windows(2).find(|pair| {
            let ([_, end], [call, _]) = (&pair[0], &pair[1]);
            matches!(call.actor, Actor::Client(_)) && call.actor == end.actor && call.time < end.time
        });
        let history = &mut self.builder.history;
        if let Some([[one, _], [other, _]]) = overlap {
            let (one, other) = (one.line, other.line);
            let why = format!("the operations on lines {one} and {other} overlap but have the same process");
            history.notes.push(format!("{why}; processes are ignored"));
            history.lacks_sessions = Some(why);
        } else if let Some([call, _]) = operations.iter().find(|[call, _]| call.actor == Actor::Unnamed) {
            history.lacks_sessions = Some(format!("the operation on line {} has no process", call.line));
        }
        if history.lacks_sessions.is_some() {
            operations.sort_by_key(|[call, _]| call.time);
            let clients = operations
                .iter_mut()
                .filter(|[call, _]| call.actor != Actor::Nemesis);
            for (number, [call, end]) in (0..).zip(clients) {
                call.actor = Actor::Client(ProcessId(number));
                end.actor = call.actor;
            }
        }
    }

    fn build(mut self) -> Result<History, HistoryError> {
        let text = |number: u32| self.texts[number as usize].as_str();
        let (origin, unit) = scale(&self.entries, self.unit);
        self.builder.history.scale = (self.has_times == Some(true)).then(|| TimeScale {
            is_named: self.unit == Some(unit),
            ..unit.counted_from(origin)
        });
        for entry in &self.entries {
            let Entry { line, kind, .. } = *entry;
            let time = entry.time.since(origin).nanos(unit);
            let out_of_range = || Flaw::TooMuch("the times span more than 64 bits");
            let time: Nanos = time.ok_or_else(|| self.builder.malformed(line, out_of_range()))?;
            let f = text(entry.f);
            let Actor::Client(process) = entry.actor else {
                let value = self.builder.history.pool.value(entry.value);
                let event = Event::of_nemesis(self.builder.next_index(), time, kind, f, value);
                self.builder.push_nemesis(event, line)?;
                continue;
            };
            let pool = &mut self.builder.history.pool;
            let value = if f == "txn" {
                pool.add_for(f, pool.value(entry.value))
            } else {
                entry.value
            };
            self.builder.push(RawEvent {
                line,
                index: None,
                time,
                process,
                kind,
                f,
                key: entry.key,
                value,
                error: entry.error.map(text),
                current: entry.current,
                rev: entry.rev,
                node: entry.node.map(text),
                intended: None,
            })?;
            self.builder.check_memory(line)?;
        }
        self.builder.finish()
    }
}

fn stamp(what: &str, value: &Value) -> Result<Stamp, String> {
    Stamp::of(value).ok_or_else(|| format!("{what} must be a number or an RFC 3339 time, not {value}"))
}

/// The call time, and the return time unless it is one of the usual ways to say "never".
fn interval(row: &Row) -> Result<(Stamp, Option<Stamp>), String> {
    let call = stamp(
        "the call time",
        row.get(Role::Call)
            .ok_or_else(|| format!("the record has no call time; {RECIPE}"))?,
    )?;
    let is_never = |time: &&Value| {
        let word = time.as_str().unwrap_or_default().trim_start_matches(['#', '+']);
        word.eq_ignore_ascii_case("inf")
            || word.eq_ignore_ascii_case("infinity")
            || word.starts_with("0001-01-01")
    };
    let returned = row.get(Role::Return).filter(|time| !is_never(time));
    match returned.map(|time| stamp("the return time", time)).transpose()? {
        Some(time)
            if time >= Stamp::whole(i64::MAX)
                || time <= Stamp::default() && time < call && !call.is_negative() =>
        {
            Ok((call, None))
        }
        Some(time) if time < call && !time.is_whole() => Err(
            "the return time is before the call time; if times have thousands separators, remove them"
                .to_owned(),
        ),
        Some(time) if time < call => Err("the return time is before the call time".to_owned()),
        returned => Ok((call, returned)),
    }
}

/// The origin and the unit of times. The origin is 0, unless times are negative or count from 1970; then it is the
/// earliest time.
fn scale(entries: &[Entry], named: Option<Unit>) -> (Stamp, Unit) {
    let times = || entries.iter().map(|entry| entry.time);
    let (first, last) = (
        times().min().unwrap_or_default(),
        times().max().unwrap_or_default(),
    );
    // A time that was written as a date has already been converted to nanoseconds, whatever unit its column's name
    // gives. Scaling it by a coarser unit would overflow, so ignore the named unit if the times overflow in it.
    let fits = |unit: &Unit| last.is_negative() || last.nanos(*unit).is_some();
    let unit = named
        .filter(fits)
        .unwrap_or_else(|| match times().all(Stamp::is_whole) {
            true => Unit::NANOSECONDS,
            false => Unit::of_fractional(last),
        });
    let is_relative = first.nanos(unit).is_some_and(|first| first.0 < 10_u64.pow(18));
    (if is_relative { Stamp::default() } else { first }, unit)
}

/// Assumes an initial value of `""` or 0 if some read returns it and no read returns nil, because Porcupine's
/// registers start with Go's zero value.
fn assume_zero_value(history: &mut History) {
    let is_of_register = |f: &str| writes(f) || matches!(f, "read" | "get" | "cas" | "compare-and-set");
    if !history.functions.iter().all(|f| is_of_register(f)) || history.operations().any(may_read_nil) {
        return;
    }
    let was_read = |value: &Value| {
        let word = history.pool_word(value);
        let mut results = history
            .operations()
            .filter(|op| op.outcome() == Outcome::Ok && reads(op.f()));
        results.any(|operation| Some(operation.record().output) == word)
    };
    let zero = [Value::from(""), Value::Int(0)].into_iter().find(was_read);
    if let Some(zero) = zero {
        history.notes.push(format!(
            "the initial value is taken to be {zero} unless --init is given"
        ));
        history.header.init = Some(zero);
    }
}
