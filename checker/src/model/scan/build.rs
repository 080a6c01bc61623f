//! Turns steps into reads and writes, and finds the results that are wrong in every order.

use std::collections::hash_map::Entry;
use std::ops::Range;

use rustc_hash::FxHashMap;

use super::live::{KeyWrite, LiveKeys};
use super::page::Page;
use super::steps::{self, KeyRange, Step, Steps, wrong};
use super::{DIFFERS, Gaps, KeyState, OrderKind, Part, ScanHistory, WrongResult};
use crate::history::{Flaw, History, HistoryError, NEVER, OpId, Operation, Outcome, Packed, Value};
use crate::verdict::{Anomaly, AnomalyKind};

struct Builder<'a> {
    history: &'a History,
    built: ScanHistory,
    numbers: &'a FxHashMap<Packed<'a>, u32>,
    live: LiveKeys,
    /// By key, the states of its values.
    states: Vec<FxHashMap<Packed<'a>, u32>>,
    ranges: FxHashMap<Packed<'a>, KeyRange>,
    /// The operations whose writes must not be seen, by state.
    discarded: FxHashMap<u32, OpId>,
    /// By key, the last operation that touched it, the state in which it left it, and whether it wrote that.
    touched: Vec<(OpId, KeyState, bool)>,
    /// By key, the last operation that scanned it.
    scanned: Vec<OpId>,
    /// The current operation, its reads, and the keys that it has written.
    op: OpId,
    reads: Vec<KeyState>,
    written: Vec<u32>,
    /// A scan is normally recorded as reading an omitted key only if that key is live, meaning that it may exist at the
    /// time. These are the additional keys that the current operation's scans must read. `None` means all keys.
    needed: Option<Vec<u32>>,
    /// Whether the range of one of the current operation's scans contains a key that the scan did not return, even a
    /// key that cannot have existed at the time.
    has_gaps: bool,
    groups: Vec<Vec<Part>>,
}

impl ScanHistory {
    /// Parses a history. Returns `None` once `fits` refuses a size in bytes.
    pub(crate) fn of(
        history: &History,
        kind: OrderKind,
        gaps: Gaps<'_>,
        fits: &mut dyn FnMut(u64) -> bool,
    ) -> Result<Option<ScanHistory>, HistoryError> {
        let packed = steps::pack(history);
        let steps = Steps::of(history, &packed)?;
        let mut builder = Builder::new(history, kind, &steps);
        for of_one in steps.all.chunk_by(|one, other| one.0 == other.0) {
            (builder.op, builder.has_gaps) = (of_one[0].0, false);
            builder.live.advance_to(builder.op);
            builder.needed = match gaps {
                Gaps::Live(whole) if !whole.contains(&builder.op) => Some(Vec::new()),
                _ => None,
            };
            // The steps of a transaction must be consistent with each other, so its scans read every key that any of
            // its steps mentions, even a key that cannot exist at the time and would otherwise be skipped.
            if let Some(needed) = &mut builder.needed
                && of_one.len() > 1
                && of_one.iter().any(|it| matches!(it.2, Step::Scan(_)))
            {
                needed.extend(
                    of_one
                        .iter()
                        .flat_map(|&(_, key, step)| keys_of(&steps, key, step)),
                );
            }
            for &(op, key, step) in of_one {
                builder
                    .step(key, step)
                    .map_err(|flaw| history.malformed(op, flaw))?;
            }
            builder.end(history.operation(builder.op));
            let accesses = builder.built.accesses.len() as u64;
            if !fits(accesses * if kind.per_key { 128 } else { 32 }) || accesses > u64::from(NEVER / 4) {
                return Ok(None);
            }
        }
        Ok(Some(builder.finish()))
    }

    /// A state in words: `a = 1`, `a` or `no a`.
    pub(crate) fn show(&self, found: KeyState) -> String {
        match (
            &self.keys[found.key as usize],
            &self.values[(found.state & !DIFFERS) as usize],
        ) {
            (key, value) if found.is_mismatch() => format!("{key} != {value}"),
            (key, _) if found.is_missing() => format!("no key {key}"),
            (key, Value::Nil) => format!("key {key}"),
            (key, value) => format!("{key} = {value}"),
        }
    }

    fn index_sources(&mut self) {
        let each = |visit: &mut dyn FnMut(usize, u32)| {
            for part in (0..self.parts.len() as u32).rev() {
                for write in self.writes(part) {
                    visit(write.state as usize, part);
                    if (write.key as usize) < self.keys.len() {
                        visit(self.any_write(write.key), part);
                    }
                    if !write.is_missing() {
                        visit(KeyState::existing(write.key).state as usize, part);
                    }
                }
            }
        };
        let (mut first, mut total) = (vec![0_u32; self.values.len() + 1], 0);
        each(&mut |state, _| first[state] += 1);
        for count in &mut first {
            total += *count;
            *count = total;
        }
        let mut sources = vec![0; total as usize];
        each(&mut |state, part| {
            first[state] -= 1;
            sources[first[state] as usize] = part;
        });
        (self.sources, self.first_source) = (sources, first);
    }
}

/// The numbers of the keys that a step involves: its own key or, for a scan, the keys that the scan returned.
fn keys_of(steps: &Steps<'_>, key: Packed<'_>, step: Step<'_>) -> Vec<u32> {
    let Step::Scan(result) = step else {
        return vec![steps.numbers[&key]];
    };
    let entries = Page::parse(result, &steps.keys)
        .into_iter()
        .flat_map(|page| page.entries);
    entries
        .filter_map(|entry| steps.numbers.get(&entry.0).copied())
        .collect()
}

/// Lists the writes that can create a key, each with the time by which it had taken effect. If an indeterminate write
/// is its key's only write, it must have taken effect by the time the key was first observed to exist. An indeterminate
/// write is omitted if its key was never observed and its operation changes nothing else, because it can then be
/// assumed never to have taken effect.
fn key_writes(history: &History, steps: &Steps<'_>) -> Vec<KeyWrite> {
    let (mut writes, mut counts) = (Vec::new(), vec![0_u32; steps.keys.len()]);
    for &(op, key, step) in &steps.all {
        let record = history.operation(op).record();
        if matches!(step, Step::Write(_)) && record.outcome != Outcome::Fail {
            let (key, until) = (steps.numbers[&key], record.completed);
            counts[key as usize] += 1;
            writes.push(KeyWrite { op, key, until });
        }
    }
    if writes.iter().all(|write| write.until != NEVER) {
        return writes;
    }
    let (mut found_by, mut effects) = (vec![None::<u32>; steps.keys.len()], vec![0_u32; history.len()]);
    for &(op, key, step) in &steps.all {
        effects[op.0 as usize] += u32::from(matches!(step, Step::Write(_) | Step::Delete));
        let until = match step {
            Step::Read(value) if value.is_nil() => continue,
            Step::Write(_) | Step::Delete | Step::Exists(false) => continue,
            Step::Differs(_) | Step::Expects(_) => NEVER,
            Step::Read(_) | Step::Exists(true) | Step::Scan(_) => history.operation(op).end(),
        };
        for key in keys_of(steps, key, step) {
            found_by[key as usize] = Some(found_by[key as usize].unwrap_or(NEVER).min(until));
        }
    }
    writes.retain_mut(|write| {
        let (found_by, is_certain) = (found_by[write.key as usize], write.until != NEVER);
        if !is_certain && counts[write.key as usize] == 1 {
            write.until = found_by.unwrap_or(NEVER);
        }
        is_certain || found_by.is_some() || effects[write.op.0 as usize] > 1
    });
    writes
}

impl<'a> Builder<'a> {
    fn new(history: &'a History, kind: OrderKind, steps: &'a Steps<'a>) -> Self {
        let keys = &steps.keys;
        Builder {
            history,
            numbers: &steps.numbers,
            live: LiveKeys::new(history, keys.len(), key_writes(history, steps)),
            built: ScanHistory {
                kind,
                keys: keys.clone(),
                values: vec![Value::Nil; 5 * keys.len()],
                parts: Vec::new(),
                groups: Vec::new(),
                wrong: Vec::new(),
                blind_deletes: Vec::new(),
                accesses: Vec::new(),
                sources: Vec::new(),
                first_source: Vec::new(),
            },
            states: vec![FxHashMap::default(); keys.len()],
            ranges: FxHashMap::default(),
            discarded: FxHashMap::default(),
            touched: vec![(OpId(NEVER), KeyState::missing(0), false); keys.len()],
            scanned: vec![OpId(NEVER); keys.len()],
            op: OpId(0),
            reads: Vec::new(),
            written: Vec::new(),
            groups: vec![Vec::new(); if kind.per_key { keys.len() } else { 1 }],
            needed: None,
            has_gaps: false,
        }
    }

    fn step(&mut self, key: Packed<'a>, step: Step<'a>) -> Result<(), Flaw> {
        let found = match step {
            Step::Scan(result) => return self.scan(key, result),
            Step::Read(value) | Step::Write(value) | Step::Expects(value) | Step::Differs(value)
                if !value.is_nil() =>
            {
                self.state(self.numbers[&key], value)
            }
            Step::Exists(true) | Step::Differs(_) => KeyState::existing(self.numbers[&key]),
            _ => KeyState::missing(self.numbers[&key]),
        };
        if let Step::Differs(value) = step {
            let state = found.state | if value.is_nil() { 0 } else { DIFFERS };
            self.reads.push(KeyState { state, ..found });
            return Ok(());
        }
        if self.built.kind.snapshots && matches!(step, Step::Delete) {
            let (op, before, _) = self.touched[found.key as usize];
            if op != self.op {
                self.built.blind_deletes.push((self.op, found.key));
            } else if before.is_missing() {
                return Ok(());
            }
        }
        if matches!(step, Step::Read(_) | Step::Exists(_) | Step::Expects(_)) {
            self.read(found, false);
        } else {
            match std::mem::replace(&mut self.touched[found.key as usize], (self.op, found, true)) {
                (op, before, true) if op == self.op => self.discard(before),
                _ => self.written.push(found.key),
            }
        }
        Ok(())
    }

    fn state(&mut self, key: u32, value: Packed<'a>) -> KeyState {
        let state = *self.states[key as usize].entry(value).or_insert_with(|| {
            self.built.values.push(value.to_value());
            self.built.values.len() as u32 - 1
        });
        KeyState { key, state }
    }

    fn discard(&mut self, write: KeyState) {
        if !write.is_missing() {
            self.discarded
                .extend([write, KeyState::existing(write.key)].map(|it| (it.state, self.op)));
        }
    }

    fn read(&mut self, found: KeyState, by_scan: bool) {
        if by_scan {
            self.scanned[found.key as usize] = self.op;
        }
        let (op, before, is_own) = self.touched[found.key as usize];
        if op == self.op && found.accepts(before.state) {
            return;
        }
        if op == self.op && !before.accepts(found.state) {
            let is_phantom = self.scanned[found.key as usize] == op
                && !is_own
                && (before.is_missing() || found.is_missing());
            let like = if is_own || is_phantom {
                AnomalyKind::Internal
            } else {
                AnomalyKind::NonRepeatableRead
            };
            let anomaly = if is_phantom {
                Anomaly::Phantom
            } else {
                Anomaly::Isolation(like)
            };
            let did = format!(
                "{} {}, and a later {} of the same transaction found {}",
                if is_own { "left" } else { "found" },
                self.built.show(before),
                if by_scan { "scan" } else { "step" },
                self.built.show(found)
            );
            self.report(
                anomaly,
                like,
                self.built.keys[found.key as usize].clone(),
                &did,
                None,
            );
        }
        if op != self.op || !is_own {
            self.touched[found.key as usize] = (self.op, found, false);
            self.reads.push(found);
        }
    }

    fn scan(&mut self, request: Packed<'a>, result: Packed<'a>) -> Result<(), Flaw> {
        let range = match self.ranges.entry(request) {
            Entry::Occupied(known) => *known.get(),
            Entry::Vacant(new) => *new.insert(KeyRange::parse(request, &self.built.keys)?),
        };
        let Page {
            entries,
            is_ordered,
            continues,
        } = Page::parse(result, &self.built.keys).ok_or_else(|| {
            let wanted =
                "a result that is a list of [key, value] or of keys, or a map with keys of the written type";
            wrong("scan", wanted, result)
        })?;
        let is_complete = entries.len() < range.limit && !continues;
        // An incomplete page shows that keys are absent only up to its last entry. If the page is unordered (a map),
        // any key may have been cut off, so it shows no absences at all.
        let shown_until = match entries.last().and_then(|last| self.numbers.get(&last.0)) {
            _ if is_complete => range.end,
            Some(&last) if is_ordered => (last as usize).clamp(range.start, range.end),
            None if is_ordered && !entries.is_empty() => range.end,
            _ => range.start,
        };
        let mut omitted = self
            .candidates(range.start as u32..shown_until as u32)
            .into_iter()
            .peekable();
        let mut read_gap = |builder: &mut Self, gap: Range<usize>| {
            builder.has_gaps |= gap.start < gap.end.min(shown_until);
            while let Some(key) = omitted.next_if(|&key| (key as usize) < gap.end) {
                if key as usize >= gap.start {
                    builder.read(KeyState::missing(key), true);
                }
            }
        };
        let mut next = range.start;
        for (at, &(key, value)) in entries.iter().enumerate() {
            let place = self.numbers.get(&key).map(|&place| place as usize);
            let Some(place) = place.filter(|place| (next..range.end).contains(place) && at < range.limit)
            else {
                let (anomaly, how) = match self.built.keys.binary_search(&key.to_value()) {
                    _ if entries[..at].iter().any(|entry| entry.0 == key) => {
                        (Anomaly::RepeatedKey, " twice".to_owned())
                    }
                    Err(_) => (Anomaly::PhantomValue, ", which no client wrote".to_owned()),
                    Ok(place) if (range.start..next).contains(&place) => (
                        Anomaly::MisorderedKeys,
                        format!(" after key {}", self.built.keys[next - 1]),
                    ),
                    Ok(_) => (
                        Anomaly::UnrequestedKey,
                        format!(", beyond its request {}", request.to_value()),
                    ),
                };
                let did = format!("ran a scan that returned key {}{how}", key.to_value());
                self.report(anomaly, AnomalyKind::GarbageRead, key.to_value(), &did, None);
                return Ok(());
            };
            read_gap(self, next..place);
            next = place + 1;
            let (key, value) = (next as u32 - 1, value.filter(|value| !value.is_nil()));
            let found = value.map_or(KeyState::existing(key), |value| self.state(key, value));
            self.read(found, true);
        }
        read_gap(self, next..range.end);
        Ok(())
    }

    /// The keys in `range` that the current operation's scans must be recorded as reading, in ascending order: the keys
    /// that may exist during the operation, and those in `self.needed`.
    fn candidates(&self, range: Range<u32>) -> Vec<u32> {
        let Some(needed) = &self.needed else {
            return range.collect();
        };
        let completed = self.history.operation(self.op).end();
        let mut keys = Vec::from_iter(self.live.among(range.clone(), completed));
        keys.extend(needed.iter().filter(|key| range.contains(key)));
        keys.sort_unstable();
        keys.dedup();
        keys
    }

    fn report(&mut self, anomaly: Anomaly, like: AnomalyKind, key: Value, did: &str, writer: Option<OpId>) {
        if self.built.wrong.iter().all(|known| known.anomaly != anomaly) {
            self.built.wrong.push(WrongResult {
                anomaly,
                like,
                key,
                sentence: format!(
                    "T{} (line {}) {did}",
                    self.op,
                    self.history.operation(self.op).line()
                ),
                operations: writer.into_iter().chain([self.op]).collect(),
            });
        }
    }

    /// Adds the parts of the current operation.
    fn end(&mut self, operation: Operation<'_>) {
        let (mut all, kind) = (std::mem::take(&mut self.reads), self.built.kind);
        let count = all.len();
        while let Some(key) = self.written.pop() {
            match (self.touched[key as usize].1, operation.outcome()) {
                (write, Outcome::Fail) => self.discard(write),
                (write, _) => all.push(write),
            }
        }
        let (reads, writes) = all.split_at(count);
        let record = operation.record();
        for access in all.iter().filter(|access| access.is_missing()) {
            self.live
                .note_absence(access.key, record.invoked, record.completed);
        }
        if kind.per_key && writes.is_empty() {
            reads
                .chunk_by(|one, other| one.key == other.key)
                .for_each(|reads| self.add_part(operation, reads, &[]));
        } else if kind.snapshots && !writes.is_empty() {
            // The first committer wins: the commit must find the marks that its snapshot left (Biswas & Enea 2019).
            let (keys, first) = (self.built.keys.len() as u32, self.built.values.len());
            self.built.values.resize(first + writes.len(), Value::Nil);
            let marks = writes.iter().zip(first as u32..).map(|(write, state)| KeyState {
                key: keys + write.key,
                state,
            });
            let marks: Vec<KeyState> = marks.collect();
            if reads.is_empty() && !self.has_gaps || record.completed == NEVER {
                self.add_part(operation, reads, &[writes, &marks[..]].concat());
            } else {
                self.add_part(operation, reads, &marks);
                self.add_part(operation, &marks, writes);
            }
        } else if !all.is_empty() || self.has_gaps {
            self.add_part(operation, reads, writes);
        }
        all.clear();
        self.reads = all;
    }

    fn add_part(&mut self, operation: Operation<'_>, reads: &[KeyState], writes: &[KeyState]) {
        let all = &mut self.built.accesses;
        let start = all.len();
        all.extend_from_slice(reads);
        all.extend_from_slice(writes);
        let group = if self.built.kind.per_key {
            all[start].key
        } else {
            0
        };
        self.groups[group as usize].push(Part {
            op: self.op,
            process: operation.process().0,
            invoked: operation.start(),
            completed: operation.end(),
            accesses: [start as u32, (start + reads.len()) as u32, all.len() as u32],
        });
    }

    fn finish(mut self) -> ScanHistory {
        let built = &mut self.built;
        for (key, parts) in std::mem::take(&mut self.groups).into_iter().enumerate() {
            let (key, start) = (
                built.kind.per_key.then(|| built.keys[key].clone()),
                built.parts.len() as u32,
            );
            built.parts.extend(parts);
            built.groups.push((key, start..built.parts.len() as u32));
        }
        built.index_sources();
        let built = &self.built;
        let completed = (0..built.parts.len() as u32).filter(|&part| built.part(part).completed != NEVER);
        let reads = completed.flat_map(|part| built.reads(part).iter().map(move |&read| (part, read)));
        let is_unwritten =
            |read: KeyState| !read.is_missing() && !read.is_mismatch() && built.sources(read).is_empty();
        for (part, read) in Vec::from_iter(reads.filter(|it| is_unwritten(it.1))) {
            let writer = self.discarded.get(&read.state).copied();
            let (anomaly, like, who) = match writer {
                None => (
                    Anomaly::PhantomValue,
                    AnomalyKind::GarbageRead,
                    "no client wrote".to_owned(),
                ),
                Some(op) if self.history.operation(op).outcome() == Outcome::Fail => (
                    Anomaly::FailedWriteVisible,
                    AnomalyKind::G1a,
                    format!("the failed T{op} wrote"),
                ),
                Some(op) => (
                    Anomaly::Isolation(AnomalyKind::G1b),
                    AnomalyKind::G1b,
                    format!("T{op} wrote and then replaced"),
                ),
            };
            self.op = self.built.part(part).op;
            let did = format!("found {}, which {who}", self.built.show(read));
            self.report(
                anomaly,
                like,
                self.built.keys[read.key as usize].clone(),
                &did,
                writer,
            );
        }
        self.built
    }
}
