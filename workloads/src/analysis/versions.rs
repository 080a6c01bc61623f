//! Matches the reads of a history with its writes, key by key: which read shows which write, and which misses it.
//!
//! A key is either a register, whose writes replace each other, or a collection, whose writes add up. Only real-time order
//! is used, so a read misses a write only if no linearization could put the read first.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use checker::history::{History, Nanos, Operation, Outcome, Value};

const NEVER: Nanos = Nanos(u64::MAX);

/// A write that was acknowledged, or whose outcome is unknown.
pub(crate) struct Write<'a> {
    pub(crate) operation: Operation<'a>,
    value: Value,
    adds: bool,
    /// When it had certainly taken effect.
    effective_by: Nanos,
}

impl Write<'_> {
    pub(crate) fn acknowledged_at(&self) -> Option<Nanos> {
        let operation = self.operation;
        operation
            .completed_at()
            .filter(|_| operation.outcome() == Outcome::Ok)
    }
}

/// A response that shows the state of a key.
pub(crate) struct Read<'a> {
    pub(crate) operation: Operation<'a>,
    value: Value,
    /// Whether the operation went on to replace that state, as a successful cas does.
    replaces: bool,
    /// The writes that it returned, as indexes into [`Key::writes`].
    pub(crate) sources: HashSet<usize>,
    /// How recent the returned state is. For a register, the time by which the value had certainly been written. For a
    /// collection, the time at which the write of its newest element was invoked.
    as_of: Nanos,
    /// The read must show every write acknowledged before this time. It is the read's invocation or, for a dequeue, the
    /// invocation of the returned element's enqueue if that is earlier.
    horizon: Nanos,
}

/// The operations on one key, by invocation.
#[derive(Default)]
pub(crate) struct Key<'a> {
    pub(crate) writes: Vec<Write<'a>>,
    pub(crate) reads: Vec<Read<'a>>,
    pub(crate) is_collection: bool,
}

impl Key<'_> {
    /// The indexes of the acknowledged writes that some read misses.
    pub(crate) fn missed(&self) -> BTreeSet<usize> {
        let mut missed = BTreeSet::new();
        for read in &self.reads {
            let invoked_before = |at: Nanos| {
                self.writes
                    .partition_point(|write| write.operation.invoked_at() < at)
            };
            let from = if self.is_collection {
                0
            } else {
                invoked_before(read.as_of)
            };
            let candidates = from..invoked_before(read.operation.invoked_at());
            missed.extend(candidates.filter(|write| self.misses(read, *write)));
        }
        missed
    }

    pub(crate) fn misses(&self, read: &Read<'_>, place: usize) -> bool {
        self.writes[place]
            .acknowledged_at()
            .is_some_and(|at| at < read.horizon)
            && self.lacks(read, place)
    }

    /// Whether `read` returns a state from before the write at `place`.
    pub(crate) fn lacks(&self, read: &Read<'_>, place: usize) -> bool {
        !read.sources.contains(&place)
            && (self.is_collection || read.as_of <= self.writes[place].operation.invoked_at())
    }

    /// Whether `read` shows the write at `place`. For a register, returning a later write also counts, if that write
    /// had taken effect before `cutoff`.
    pub(crate) fn shows(&self, read: &Read<'_>, place: usize, cutoff: Nanos) -> bool {
        let is_successor = |source: &usize| *source > place && self.writes[*source].effective_by < cutoff;
        read.sources.contains(&place)
            || !self.is_collection && !self.misses(read, place) && read.sources.iter().any(is_successor)
    }

    /// Whether a read that misses a write also proves that a later write was applied to a state without it.
    pub(crate) fn builds_over(&self, read: &Read<'_>, place: usize) -> bool {
        read.replaces || self.is_collection && self.writes[place].effective_by < read.as_of
    }

    /// Finds the sources of the reads. Returns false if the key is neither a register nor a collection.
    fn resolve(&mut self) -> bool {
        self.is_collection = self.writes.iter().any(|write| write.adds);
        if self.writes.iter().any(|write| write.adds != self.is_collection) {
            return false;
        }
        let mut by_value: HashMap<Value, Vec<usize>> = HashMap::new();
        for (place, write) in self.writes.iter().enumerate() {
            by_value.entry(write.value.clone()).or_default().push(place);
        }
        if self.is_collection {
            self.resolve_elements(&by_value);
        } else {
            self.resolve_values(&by_value);
        }
        true
    }

    fn resolve_elements(&mut self, by_value: &HashMap<Value, Vec<usize>>) {
        for read in &mut self.reads {
            let elements = match std::mem::take(&mut read.value) {
                Value::List(elements) => elements,
                Value::Str(text) => text.split_inclusive(',').map(Value::from).collect(),
                _ => Vec::new(),
            };
            let sources = elements.iter().filter_map(|element| by_value.get(element));
            read.sources = sources.flatten().copied().collect();
            let newest = read.sources.iter().max();
            read.as_of = newest.map_or(Nanos(0), |newest| self.writes[*newest].operation.invoked_at());
        }
    }

    fn resolve_values(&mut self, by_value: &HashMap<Value, Vec<usize>>) {
        let writers = |read: &Read<'_>| by_value.get(&read.value).map_or(&[][..], Vec::as_slice);
        for read in self.reads.iter().filter(|read| !read.value.is_nil()) {
            if let ([only], Some(seen)) = (writers(read), read.operation.completed_at()) {
                let write = &mut self.writes[*only];
                write.effective_by = write.effective_by.min(seen);
            }
        }
        for read in &mut self.reads {
            let possible = |place: &&usize| {
                let write = self.writes[**place].operation;
                Some(write.invoked_at()) < read.operation.completed_at()
            };
            let sources = writers(read).iter().filter(possible);
            let source = sources.max_by_key(|place| self.writes[**place].effective_by);
            read.as_of = match source {
                Some(place) => self.writes[*place].effective_by,
                None if read.value.is_nil() => Nanos(0),
                None => NEVER,
            };
            read.sources.extend(source);
        }
    }
}

/// The keys of a history whose workload has registers, collections or queues.
pub(crate) fn keys(history: &History) -> Vec<Key<'_>> {
    let model = history.header().model.as_deref().unwrap_or_default();
    let mut keys = Keys::default();
    let mut dequeues: BTreeMap<Value, Vec<Operation<'_>>> = BTreeMap::new();
    for operation in history.operations() {
        let key = operation.key().unwrap_or_default();
        match (operation.f(), operation.input()) {
            _ if matches!(model, "bank" | "counter" | "lock" | "scan") => break,
            ("get" | "read", _) => match operation.output() {
                Value::Map(values) if model == "monotonic" => {
                    values
                        .into_iter()
                        .for_each(|(key, value)| keys.read(operation, key, value, false));
                }
                value => keys.read(operation, key, value, false),
            },
            ("set" | "write" | "put", value) => keys.write(operation, key, value, false),
            ("delete", _) => keys.write(operation, key, Value::Nil, false),
            ("add" | "enqueue", element) => keys.write(operation, key, element, true),
            ("append", piece) if piece.as_str().is_some_and(|piece| piece.ends_with(',')) => {
                keys.write(operation, key, piece, true);
            }
            ("cas", Value::List(pair)) if pair.len() == 2 => {
                // A cas that compares revisions does not show the key's value, so it does not count as a read.
                if operation.asked_rev().is_none() {
                    keys.read(operation, key.clone(), pair[0].clone(), true);
                }
                if let Some(current) = operation.current() {
                    keys.push_read(operation, key.clone(), current, false);
                }
                keys.write(operation, key, pair[1].clone(), false);
            }
            ("inc", _) => {
                if let Some(number) = operation.output().as_int() {
                    let before = if number == 1 {
                        Value::Nil
                    } else {
                        Value::Int(number - 1)
                    };
                    keys.read(operation, key.clone(), before, true);
                    keys.write(operation, key, Value::Int(number), false);
                }
            }
            ("txn", steps) => keys.transaction(operation, steps),
            ("dequeue", _) => dequeues.entry(key).or_default().push(operation),
            ("watch", _) => {}
            _ => drop(keys.opaque.insert(key)),
        }
    }
    for (key, dequeues) in dequeues {
        keys.dequeues(&key, &dequeues);
    }
    let Keys { by_name, opaque } = keys;
    let known = by_name.into_iter().filter(|(name, _)| !opaque.contains(name));
    known
        .filter_map(|(_, mut key)| key.resolve().then_some(key))
        .collect()
}

#[derive(Default)]
struct Keys<'a> {
    by_name: BTreeMap<Value, Key<'a>>,
    /// Keys with operations whose effect is not known here.
    opaque: HashSet<Value>,
}

impl<'a> Keys<'a> {
    fn write(&mut self, operation: Operation<'a>, key: Value, value: Value, adds: bool) {
        let effective_by = match operation.outcome() {
            Outcome::Ok => operation.completed_at().unwrap_or(NEVER),
            Outcome::Info => NEVER,
            Outcome::Fail => return,
        };
        self.by_name.entry(key).or_default().writes.push(Write {
            operation,
            value,
            adds,
            effective_by,
        });
    }

    fn read(&mut self, operation: Operation<'a>, key: Value, value: Value, replaces: bool) {
        if operation.outcome() == Outcome::Ok {
            self.push_read(operation, key, value, replaces);
        }
    }

    fn push_read(&mut self, operation: Operation<'a>, key: Value, value: Value, replaces: bool) {
        self.by_name.entry(key).or_default().reads.push(Read {
            operation,
            value,
            replaces,
            sources: HashSet::new(),
            as_of: NEVER,
            horizon: operation.invoked_at(),
        });
    }

    /// Treats each successful dequeue of a FIFO queue as a read that returns all elements that may have been dequeued
    /// by then.
    ///
    /// That read misses any other element that was enqueued before the one that the dequeue returned. If the dequeue
    /// found the queue empty, the read misses every other element.
    fn dequeues(&mut self, key: &Value, dequeues: &[Operation<'a>]) {
        let with_outcome = |outcome| {
            dequeues
                .iter()
                .filter(move |dequeue| dequeue.outcome() == outcome)
        };
        let queue = self.by_name.entry(key.clone()).or_default();
        let taken_at = |write: &Write<'_>| {
            let taker = with_outcome(Outcome::Ok).find(|dequeue| dequeue.output() == write.value);
            taker.map(|dequeue| dequeue.invoked_at())
        };
        let mut taken: Vec<Option<Nanos>> = queue.writes.iter().map(taken_at).collect();
        // Each indeterminate dequeue may have taken one of the acknowledged elements that were never returned.
        let untaken = (taken.iter_mut().zip(&queue.writes))
            .filter(|(at, write)| at.is_none() && write.acknowledged_at().is_some());
        for ((at, _), dequeue) in untaken.zip(with_outcome(Outcome::Info)) {
            *at = Some(dequeue.invoked_at());
        }
        for &dequeue in with_outcome(Outcome::Ok) {
            let is_taken = |(_, at): &(_, &Option<Nanos>)| at.is_some() && **at < dequeue.completed_at();
            let elements = queue.writes.iter().zip(&taken).filter(is_taken);
            let returned = queue.writes.iter().find(|write| write.value == dequeue.output());
            let enqueued_at = returned.map_or(NEVER, |write| write.operation.invoked_at());
            queue.reads.push(Read {
                operation: dequeue,
                value: Value::List(elements.map(|(write, _)| write.value.clone()).collect()),
                replaces: false,
                sources: HashSet::new(),
                as_of: NEVER,
                horizon: enqueued_at.min(dequeue.invoked_at()),
            });
        }
    }

    /// Takes the writes of a transaction, and its reads of keys that it had not written yet.
    fn transaction(&mut self, operation: Operation<'a>, asked: Value) {
        let steps = match operation.output() {
            steps @ Value::List(_) if operation.outcome() == Outcome::Ok => steps,
            _ => asked,
        };
        let mut written = HashSet::new();
        for step in steps.as_list().unwrap_or_default() {
            let Some([f, key, value]) = step.as_list() else {
                continue;
            };
            match f.as_str() {
                Some("r") if written.contains(key) => {}
                Some("r") => self.read(operation, key.clone(), value.clone(), false),
                f => {
                    written.insert(key);
                    self.write(operation, key.clone(), value.clone(), f == Some("append"));
                }
            }
        }
    }
}
