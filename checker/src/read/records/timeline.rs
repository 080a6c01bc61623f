//! Collects the events of records and puts them in order.

use std::collections::BTreeMap;

use rustc_hash::{FxHashMap, FxHashSet};

use super::described::{Described, Rare};
use super::entry::{Actor, Entry, NONE, Rest};
use super::omissions::Omissions;
use super::operation::{Assumption, MISSING_KEY, OMITTED_FALSE, function, outcome};
use super::order::Operations;
use super::row::{Row, is_zero};
use super::texts::{self, Types, is_number};
use crate::FxIndexSet;
use crate::history::replies::{is_missing_key_code, may_read_nil, means_missing_key};
use crate::history::{
    Builder, COUNTED_VERSIONS, Event, EventKind, Flaw, Form, Header, History, HistoryError, ImportRules,
    Labels, Layout, Meaning, Nanos, Operation, Outages, Outcome, ProcessId, RECIPE, RawEvent, TimeScale,
    Value, Word, is_cas, is_read, reads, request_of, with_replies, writes,
};
use crate::read::atom::atom;
use crate::read::ignored::Ignored;
use crate::read::names::{Role, unit_of};
use crate::read::stamp::{Stamp, Unit};
use crate::read::{ReadOptions, Source};

/// The events of a table, in the order of its rows.
pub(super) struct Timeline {
    builder: Builder,
    entries: Vec<Entry>,
    /// The rare fields of entries.
    rests: Vec<Rest>,
    labels: Vec<Labels>,
    functions: FxIndexSet<String>,
    /// Interned errors and nodes.
    texts: FxIndexSet<String>,
    /// Whether the entries are pairs of an invocation and its completion.
    is_paired: bool,
    /// Whether the records are structured as Porcupine's.
    is_nested: bool,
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

impl Timeline {
    pub(super) fn new(name: Option<String>, source: &Source<'_>) -> Timeline {
        let mut builder = Builder::new(Header::default(), Form::Ordeal, name);
        builder.memory_limit = source.options.memory();
        builder.history.rules = source.options.rules;
        Timeline {
            builder,
            entries: Vec::new(),
            rests: Vec::new(),
            labels: Vec::new(),
            functions: FxIndexSet::default(),
            is_nested: false,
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

    /// Skips a row that only marks a phase of the test.
    pub(super) fn skip_marker(&mut self, line: u64) {
        self.builder.skip_marker(line);
    }

    /// Whether a record that was added has this value.
    pub(super) fn has_value(&self, value: &Value) -> bool {
        self.builder.history.pool.find(value).is_some()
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
        if row.is_marker() {
            self.skip_marker(line);
            return Ok(());
        }
        self.is_nested |= row.is_nested;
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
        let was_seen = |value: &Value| self.has_value(value);
        let described = Described::operation(&mut row, omissions.has_versions, &was_seen, &self.options);
        self.add(described.map_err(|problem| self.refusal(line, problem))?, line)
    }

    fn assume(&mut self, assumption: Assumption, line: u64) {
        self.assumptions.entry(assumption).or_insert((0, line)).0 += 1;
    }

    /// Adds a row.
    pub(super) fn add(&mut self, row: Described, line: u64) -> Result<(), HistoryError> {
        if *self.has_times.get_or_insert(row.time.is_some()) != row.time.is_some() {
            return Err(self.refusal(line, "either every event has a time or none has"));
        }
        let (actor, process) = match &row.process {
            Value::Nil => (Actor::Unnamed, ProcessId(0)),
            Value::Int(id @ 0..) => (Actor::Client, ProcessId(*id as u64)),
            Value::Str(name) if name.trim_start_matches(':') == "nemesis" => (Actor::Nemesis, ProcessId(0)),
            Value::Str(name) => (Actor::Client, self.builder.process_named(name)),
            other => (Actor::Client, self.builder.process_named(&other.json_text())),
        };
        let f = self.function(&row.f, line)?;
        let pool = &mut self.builder.history.pool;
        let mut last = Entry {
            time: row.time.unwrap_or_default(),
            process,
            key: pool.add_key(Some(row.key).filter(|key| !key.is_nil())),
            value: pool.add(row.value),
            line: u32::try_from(line).unwrap_or(u32::MAX),
            rest: NONE,
            error: NONE,
            f,
            actor,
            kind: row.kind,
        };
        let mut rest_of_call = NONE;
        if let Some(error) = row.error {
            last.error = self.text(&error);
        }
        if let Some(rare) = row.rare {
            [rest_of_call, last.rest] = self.add_rare(*rare, row.call.is_some(), line);
        }
        if let Some(call) = row.call {
            self.is_paired = true;
            self.has_return |= call.has_return;
            let pool = &mut self.builder.history.pool;
            let value = match call.input {
                Some(input) => pool.add(input),
                None if row.f == "inc" => Word::NIL,
                None => request_of(pool, &row.f, last.value),
            };
            self.push(Entry {
                time: call.time,
                kind: EventKind::Invoke,
                value,
                error: NONE,
                rest: rest_of_call,
                ..last
            });
        }
        self.push(last);
        self.builder.check_memory(line)
    }

    /// Keeps the rare fields of a row. Returns their places for its invocation, if it `has_call`, and for its last event.
    fn add_rare(&mut self, rare: Rare, has_call: bool, line: u64) -> [u32; 2] {
        if let Some(assumption) = rare.assumption {
            self.assume(assumption, line);
        }
        if rare.version.is_some() {
            self.builder.history.declare(COUNTED_VERSIONS, true.into());
        }
        let mut labels = NONE;
        if !rare.labels.is_empty() {
            if self.labels.last() != Some(&rare.labels) {
                self.ignored.add(&rare.labels);
                self.builder.unpooled += rare.labels.bytes();
                self.labels.push(rare.labels);
            }
            labels = self.labels.len() as u32 - 1;
        }
        let last = Rest {
            index: rare.index,
            rev: rare.rev,
            current: rare
                .current
                .map_or(Word::ABSENT, |it| self.builder.history.pool.add(it)),
            node: rare.node.map_or(NONE, |node| self.text(&node)),
            labels,
        };
        let call = Rest {
            rev: rare.version,
            current: Word::ABSENT,
            ..last
        };
        [if has_call { self.keep(call) } else { NONE }, self.keep(last)]
    }

    fn keep(&mut self, rest: Rest) -> u32 {
        if self.rests.last() != Some(&rest) {
            self.builder.unpooled += size_of::<Rest>();
            self.rests.push(rest);
        }
        self.rests.len() as u32 - 1
    }

    fn function(&mut self, f: &str, line: u64) -> Result<u16, HistoryError> {
        let place = self.functions.get_index_of(f).unwrap_or_else(|| {
            self.builder.unpooled += f.len() + 64;
            self.functions.insert_full(f.to_owned()).0
        });
        let too_many = Flaw::TooMuch("more than 256 different functions");
        u16::try_from(place).map_err(|_| self.builder.malformed(line, too_many))
    }

    fn text(&mut self, text: &str) -> u32 {
        if let Some(known) = self.texts.get_index_of(text) {
            return known as u32;
        }
        self.builder.unpooled += text.len() + 64;
        self.texts.insert_full(text.to_owned()).0 as u32
    }

    fn push(&mut self, entry: Entry) {
        self.entries.push(entry);
        self.builder.unpooled += size_of::<Entry>();
    }

    /// Settles the types of cells, which CSV does not record. `whole` has the values such as `5.0`.
    pub(super) fn with_types(mut self, whole: &FxHashSet<Box<str>>) -> Timeline {
        let has_strings = self.restore_strings();
        if !has_strings && !whole.is_empty() {
            self.restore_integers(whole);
        }
        self
    }

    /// Converts numeric cells to strings where the file suggests it. Values become strings if the history has `append`
    /// operations. Keys and values also become strings if they appear in quotes inside collections. Returns whether the
    /// values are strings.
    fn restore_strings(&mut self) -> bool {
        let name = |entry: &Entry| self.functions[usize::from(entry.f)].as_str();
        let pool = &mut self.builder.history.pool;
        let mut keys = Types::default();
        let mut values = Types::default();
        // Pairs of small integers are frequent, and all show the same.
        let mut has_inline_pair = vec![false; self.functions.len()];
        for entry in &self.entries {
            let is_small = |word: Word| word.as_small().is_some();
            let is_inline_pair = pool
                .pair(entry.value)
                .is_some_and(|(one, other)| is_small(one) && is_small(other));
            let is_known =
                is_inline_pair && std::mem::replace(&mut has_inline_pair[usize::from(entry.f)], true);
            if !is_small(entry.value) && entry.value != Word::NIL && !is_known {
                texts::see(name(entry), &pool.value(entry.value), &mut keys, &mut values);
            }
        }
        let has_strings = values.are_strings() || self.functions.contains("append");
        let mut to_string = |word: &mut Word| {
            if let Some(number) = word.present().map(|word| pool.value(word)).filter(is_number) {
                *word = pool.add(Value::from(number.to_string()));
            }
        };
        if keys.are_strings() {
            self.entries
                .iter_mut()
                .for_each(|entry| to_string(&mut entry.key));
        }
        if has_strings {
            let entries = self
                .entries
                .iter_mut()
                .filter(|it| !matches!(name(it), "delete" | "del"));
            entries.for_each(|entry| to_string(&mut entry.value));
            self.rests
                .iter_mut()
                .for_each(|rest| to_string(&mut rest.current));
        }
        has_strings
    }

    /// Converts values such as `5.0` to integers, because pandas writes those of a column with gaps so. A number that was
    /// written in two spellings keeps them.
    fn restore_integers(&mut self, whole: &FxHashSet<Box<str>>) {
        let pool = &mut self.builder.history.pool;
        let integer = |value: &Value| atom(value.as_str().filter(|it| whole.contains(*it))?, false);
        let mut spellings = FxHashMap::default();
        let mut ambiguous = FxHashSet::default();
        for entry in self.entries.iter().filter(|it| it.kind == EventKind::Invoke) {
            let f = self.functions[usize::from(entry.f)].as_str();
            let written = match pool.pair(entry.value) {
                Some((_, new)) if is_cas(f) => new,
                _ if writes(f) => entry.value,
                _ => continue,
            };
            let value = pool.value(written);
            let number = integer(&value).unwrap_or(value);
            if *spellings.entry(number.clone()).or_insert(written) != written {
                ambiguous.insert(number);
            }
        }
        let convert = |value: &Value| integer(value).filter(|it| !ambiguous.contains(it));
        let values = self.entries.iter_mut().map(|entry| &mut entry.value);
        let words = values.chain(self.rests.iter_mut().map(|rest| &mut rest.current));
        for word in words.filter(|word| word.present().is_some()) {
            let mut value = pool.value(*word);
            if texts::replace(&mut value, &convert) {
                *word = pool.add(value);
            }
        }
    }

    pub(super) fn finish(mut self) -> Result<History, HistoryError> {
        let Some(first) = self.entries.first() else {
            return Err(self.refusal(1, "the table has no rows"));
        };
        if self.is_paired && !self.has_return && !self.options.is_part {
            let problem = format!("no operation has a return time beside its call time; {RECIPE}");
            return Err(self.refusal(first.line.into(), problem));
        }
        for (assumption, &(count, line)) in &self.assumptions {
            self.builder.history.notes.push(note(assumption, count, line));
        }
        self.builder
            .history
            .notes
            .extend(std::mem::take(&mut self.ignored).note());
        self.builder.irregular.allows_completions_only = true;
        let entries = std::mem::take(&mut self.entries);
        match self.is_paired {
            true => self.build_operations(entries),
            false => self.build_events(entries),
        }
    }

    fn build_events(mut self, mut entries: Vec<Entry>) -> Result<History, HistoryError> {
        let index = |entry: &Entry| self.rests.get(entry.rest as usize)?.index;
        let is_indexed = entries.iter().all(|entry| index(entry).is_some());
        if is_indexed {
            entries.sort_by_key(index);
        } else {
            entries.sort_by_key(|entry| entry.time);
        }
        if is_indexed || self.has_times != Some(true) {
            self.builder.history.form = Form::Edn;
        }
        let scale = scale(&entries, self.unit);
        self.build(entries.iter(), scale)
    }

    fn build_operations(mut self, mut entries: Vec<Entry>) -> Result<History, HistoryError> {
        let history = &mut self.builder.history;
        history.layout = Layout::Records;
        let operations = Operations::new(entries.as_chunks_mut().0, history);
        let scale = scale(operations.entries(), self.unit);
        let is_nested = self.is_nested;
        let mut history = with_missing_keys(self.build(operations.events(), scale)?)?;
        assume_zero_value(&mut history);
        history.guesses_init = history.header.init.is_some() && !is_nested;
        Ok(history)
    }

    fn build<'e>(
        mut self,
        entries: impl Iterator<Item = &'e Entry>,
        (origin, unit): (Stamp, Unit),
    ) -> Result<History, HistoryError> {
        let text = |number: u32| self.texts.get_index(number as usize).map(String::as_str);
        self.builder.history.scale = (self.has_times == Some(true)).then(|| TimeScale {
            is_named: self.unit == Some(unit),
            ..unit.counted_from(origin)
        });
        for entry in entries {
            let line = u64::from(entry.line);
            let time = entry.time.since(origin).nanos(unit);
            let out_of_range = || Flaw::TooMuch("the times span more than 64 bits");
            let time: Nanos = time.ok_or_else(|| self.builder.malformed(line, out_of_range()))?;
            let f = self.functions[usize::from(entry.f)].as_str();
            if entry.actor != Actor::Client {
                let value = self.builder.history.pool.value(entry.value);
                let event = Event::of_nemesis(self.builder.next_index(), time, entry.kind, f, value);
                self.builder.push_nemesis(event, line)?;
                continue;
            }
            let pool = &mut self.builder.history.pool;
            let value = if f == "txn" {
                pool.add_for(f, pool.value(entry.value))
            } else {
                entry.value
            };
            let rest = self.rests.get(entry.rest as usize);
            let operations = self.builder.history.len();
            self.builder.push(RawEvent {
                line,
                index: None,
                time,
                process: entry.process,
                kind: entry.kind,
                f,
                key: entry.key,
                value,
                error: text(entry.error),
                current: rest.map_or(Word::ABSENT, |it| it.current),
                rev: rest.and_then(|it| it.rev),
                node: rest.and_then(|it| text(it.node)),
                intended: None,
            })?;
            if let Some(labels) = rest.and_then(|it| self.labels.get(it.labels as usize))
                && self.builder.history.len() > operations
            {
                self.builder.label_last(labels.clone());
            }
            self.builder.check_memory(line)?;
        }
        self.builder.finish()
    }
}

/// The origin and the unit of times. The origin is 0, unless times are negative or count from 1970; then it is the
/// earliest time.
fn scale(entries: &[Entry], named: Option<Unit>) -> (Stamp, Unit) {
    let times = || entries.iter().map(|entry| entry.time);
    let mut first = times().next().unwrap_or_default();
    let mut last = first;
    let mut are_whole = true;
    for time in times() {
        first = first.min(time);
        last = last.max(time);
        are_whole &= time.is_whole();
    }
    // A time that was written as a date has already been converted to nanoseconds, whatever unit its column's name
    // gives. Scaling it by a coarser unit would overflow, so ignore the named unit if the times overflow in it.
    let fits = |unit: &Unit| last.is_negative() || last.nanos(*unit).is_some();
    let unit = named.filter(fits).unwrap_or_else(|| match are_whole {
        true => Unit::NANOSECONDS,
        false => Unit::of_fractional(last),
    });
    let is_relative = first.nanos(unit).is_some_and(|first| first.0 < 10_u64.pow(18));
    (if is_relative { Stamp::default() } else { first }, unit)
}

/// Turns the reads that failed with a code such as `ErrNoKey` into reads of nil, unless writes got that error too.
fn with_missing_keys(mut history: History) -> Result<History, HistoryError> {
    let says_so = |error: &str| is_missing_key_code(error) && means_missing_key(error);
    if history.rules < ImportRules::Current || !history.errors.iter().any(|error| says_so(error)) {
        return Ok(history);
    }
    let outages = Outages::of(&history);
    let found_no_key = |op: Operation<'_>, error: &str| {
        is_read(op.f()) && op.outcome() != Outcome::Ok && says_so(error) && !outages.explain(op, error)
    };
    let reads = history
        .operations()
        .filter(|op| op.error().is_some_and(|error| found_no_key(*op, error)));
    let lines = Vec::from_iter(reads.map(Operation::line));
    if let Some(&first) = lines.iter().min() {
        history.notes.push(note(MISSING_KEY, lines.len() as u64, first));
    }
    let meaning_of = |op: Operation<'_>, reply: &str| found_no_key(op, reply).then_some(Meaning::MissingKey);
    Ok(with_replies(history, false, meaning_of)?.0)
}

fn note(assumption: Assumption, count: u64, line: u64) -> String {
    format!("{assumption} ({count} in all; the first is on line {line})")
}

/// Assumes an initial value of `""` or 0 if some read returns it and no read returns nil, because Porcupine's
/// registers start with Go's zero value.
fn assume_zero_value(history: &mut History) {
    let is_of_register = |f: &str| writes(f) || matches!(f, "read" | "get" | "cas" | "compare-and-set");
    let may_find_no_key = || {
        let outages = std::cell::LazyCell::new(|| Outages::of(history));
        let is_of_outage = |op: Operation<'_>| op.error().is_some_and(|error| outages.explain(op, error));
        history
            .operations()
            .any(|op| may_read_nil(op) && !is_of_outage(op))
    };
    if !history.functions.iter().all(|f| is_of_register(f)) || may_find_no_key() {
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
