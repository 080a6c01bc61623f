//! Turns steps into reads and writes, and finds the results that are wrong in every order.

use std::collections::hash_map::Entry;

use rustc_hash::FxHashMap;

use super::steps::{self, KeyRange, Step, fields, is_like, wrong};
use super::{DELETE_RESULTS, KeyState, OrderKind, Part, ScanHistory, WrongResult};
use crate::history::{Flaw, History, HistoryError, NEVER, OpId, Operation, Outcome, Packed, Value};
use crate::verdict::{Anomaly, AnomalyKind};

struct Builder<'a> {
    history: &'a History,
    built: ScanHistory,
    keys: Vec<Packed<'a>>,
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
    groups: Vec<Vec<Part>>,
}

impl ScanHistory {
    /// Parses a history. Returns `None` once `fits` refuses a size in bytes.
    pub(crate) fn of(
        history: &History,
        kind: OrderKind,
        fits: &mut dyn FnMut(u64) -> bool,
    ) -> Result<Option<ScanHistory>, HistoryError> {
        let checks_deletes = history
            .header()
            .other
            .get(DELETE_RESULTS)
            .is_some_and(|it| *it == true);
        let packed = steps::pack(history);
        let mut values = packed.elements(3 * history.len()).iter();
        let (mut all, mut numbers) = (Vec::with_capacity(history.len()), FxHashMap::default());
        for operation in history.operations() {
            let three = [(); 3].map(|()| values.next().expect("three for each operation"));
            let parsed = steps::parse(operation, three, checks_deletes, &mut |key, step| {
                if !matches!(step, Step::Scan(_)) {
                    numbers.insert(key, 0_u32);
                }
                all.push((operation.id(), key, step));
            });
            parsed.map_err(|flaw| history.malformed(operation.id(), flaw))?;
        }
        let mut keys: Vec<Packed<'_>> = numbers.keys().copied().collect();
        keys.sort_by_cached_key(|key| key.to_value());
        numbers.extend(keys.iter().copied().zip(0_u32..));
        let mut builder = Builder::new(history, kind, keys);
        for of_one in all.chunk_by(|one, other| one.0 == other.0) {
            builder.op = of_one[0].0;
            for &(op, key, step) in of_one {
                builder
                    .step(key, step, &numbers)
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
        match (&self.keys[found.key as usize], &self.values[found.state as usize]) {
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

impl<'a> Builder<'a> {
    fn new(history: &'a History, kind: OrderKind, keys: Vec<Packed<'a>>) -> Self {
        Builder {
            history,
            built: ScanHistory {
                kind,
                keys: keys.iter().map(|key| key.to_value()).collect(),
                values: vec![Value::Nil; 4 * keys.len()],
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
            keys,
        }
    }

    fn step(
        &mut self,
        key: Packed<'a>,
        step: Step<'a>,
        numbers: &FxHashMap<Packed<'a>, u32>,
    ) -> Result<(), Flaw> {
        let found = match step {
            Step::Scan(result) => return self.scan(key, result),
            Step::Read(value) | Step::Write(value) if !value.is_nil() => self.state(numbers[&key], value),
            Step::Exists(true) => KeyState::existing(numbers[&key]),
            _ => KeyState::missing(numbers[&key]),
        };
        if self.built.kind.snapshots && matches!(step, Step::Delete) {
            let (op, before, _) = self.touched[found.key as usize];
            if op != self.op {
                self.built.blind_deletes.push((self.op, found.key));
            } else if before.is_missing() {
                return Ok(());
            }
        }
        if matches!(step, Step::Read(_) | Step::Exists(_)) {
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
            self.report(anomaly, like, self.keys[found.key as usize], &did, None);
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
        let entries = self.entries(result).ok_or_else(|| {
            wrong(
                "scan",
                "a result that is a list of [key, value] or of keys, or a map with keys of the written type",
                result,
            )
        })?;
        // A map promises no order, so its limit may have cut off any keys.
        let shows_gaps = result.elements().is_some() || entries.len() < range.limit;
        let mut next = range.start;
        for (at, &(key, value)) in entries.iter().enumerate() {
            let skipped = self.keys[next..range.end].iter().position(|&known| known == key);
            let Some(skipped) = skipped.filter(|_| at < range.limit) else {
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
                self.report(anomaly, AnomalyKind::GarbageRead, key, &did, None);
                return Ok(());
            };
            if shows_gaps {
                (next..next + skipped).for_each(|key| self.read(KeyState::missing(key as u32), true));
            }
            next += skipped + 1;
            let (key, value) = (next as u32 - 1, value.filter(|value| !value.is_nil()));
            let found = value.map_or(KeyState::existing(key), |value| self.state(key, value));
            self.read(found, true);
        }
        if entries.len() < range.limit {
            (next..range.end).for_each(|key| self.read(KeyState::missing(key as u32), true));
        }
        Ok(())
    }

    /// The keys and values that a scan returned, unless its result is malformed.
    fn entries(&self, result: Packed<'a>) -> Option<Vec<(Packed<'a>, Option<Packed<'a>>)>> {
        let Some(list) = result.elements() else {
            let entry = |(key, value): (Packed<'a>, Packed<'a>)| {
                is_like(&self.built.keys, &key.to_value()).then_some((key, Some(value)))
            };
            return if result.is_nil() {
                Some(Vec::new())
            } else {
                result.entries()?.map(entry).collect()
            };
        };
        let mut entries = Vec::with_capacity(list.len());
        for entry in list.iter() {
            entries.push(match fields(entry) {
                [Some(key), value, None] => (key, value),
                _ if entry.as_str().is_some() || entry.as_int().is_some() => (entry, None),
                _ => return None,
            });
        }
        Some(entries)
    }

    fn report(
        &mut self,
        anomaly: Anomaly,
        like: AnomalyKind,
        key: Packed<'_>,
        did: &str,
        writer: Option<OpId>,
    ) {
        if self.built.wrong.iter().all(|known| known.anomaly != anomaly) {
            self.built.wrong.push(WrongResult {
                anomaly,
                like,
                key: key.to_value(),
                sentence: format!(
                    "T{} (line {}) {did}",
                    self.op.0,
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
        if kind.per_key && writes.is_empty() {
            reads
                .chunks(1)
                .for_each(|read| self.add_part(operation, read, &[]));
        } else if kind.snapshots && !writes.is_empty() {
            // The first committer wins: the commit must find the marks that its snapshot left (Biswas & Enea 2019).
            let (keys, first) = (self.keys.len() as u32, self.built.values.len());
            self.built.values.resize(first + writes.len(), Value::Nil);
            let marks = writes.iter().zip(first as u32..).map(|(write, state)| KeyState {
                key: keys + write.key,
                state,
            });
            let marks: Vec<KeyState> = marks.collect();
            if reads.is_empty() {
                self.add_part(operation, &[], &[writes, &marks[..]].concat());
            } else {
                self.add_part(operation, reads, &marks);
                self.add_part(operation, &marks, writes);
            }
        } else if !all.is_empty() {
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
            invoked: operation.record().invoked,
            completed: operation.record().completed,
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
        for part in 0..self.built.parts.len() as u32 {
            let is_unwritten = |read: &&KeyState| !read.is_missing() && self.built.sources(**read).is_empty();
            let Some(&read) = self.built.reads(part).iter().find(is_unwritten) else {
                continue;
            };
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
                    format!("the failed T{} wrote", op.0),
                ),
                Some(op) => (
                    Anomaly::Isolation(AnomalyKind::G1b),
                    AnomalyKind::G1b,
                    format!("T{} wrote and then replaced", op.0),
                ),
            };
            self.op = self.built.part(part).op;
            let did = format!("found {}, which {who}", self.built.show(read));
            self.report(anomaly, like, self.keys[read.key as usize], &did, writer);
        }
        self.built
    }
}
