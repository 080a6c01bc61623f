//! Matches the reads of a history with its writes, key by key: which read shows which write, and which misses it.
//!
//! A key is either a register, whose writes replace each other, or a collection, whose writes add up. Only real-time order
//! is used, so a read misses a write only if no linearization could put the read first.

mod queue;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use checker::history::{History, Nanos, Operation, Outcome, Value};

const NEVER: Nanos = Nanos(u64::MAX);

/// A write that was acknowledged, or whose outcome is unknown.
pub struct Write<'a> {
    pub operation: Operation<'a>,
    value: Value,
    adds: bool,
    /// When it had certainly taken effect.
    effective_by: Nanos,
}

impl Write<'_> {
    pub fn acknowledged_at(&self) -> Option<Nanos> {
        let operation = self.operation;
        operation
            .completed_at()
            .filter(|_| operation.outcome() == Outcome::Ok)
    }
}

/// A response that shows the state of a key.
pub struct Read<'a> {
    pub operation: Operation<'a>,
    value: Value,
    /// Whether the operation went on to replace that state, as a successful cas does.
    replaces: bool,
    /// The writes that it returned, as indexes into [`Key::writes`].
    pub sources: HashSet<usize>,
    /// How recent the returned state is. For a register, the time by which the value had certainly been written. For a
    /// collection, the time at which the write of its newest element was invoked.
    as_of: Nanos,
    /// The read must show every write acknowledged before this time. It is the read's invocation or, for a dequeue, the
    /// invocation of the returned element's enqueue if that is earlier.
    horizon: Nanos,
}

/// The operations on one key, by invocation.
#[derive(Default)]
pub struct Key<'a> {
    pub writes: Vec<Write<'a>>,
    pub reads: Vec<Read<'a>>,
    pub is_collection: bool,
    /// If this is one element of a queue: the nodes that acknowledged later elements.
    pub(super) later_writers: BTreeSet<Option<&'a str>>,
}

impl Key<'_> {
    /// The indexes of the acknowledged writes that some read misses.
    pub fn missed(&self) -> BTreeSet<usize> {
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

    pub fn misses(&self, read: &Read<'_>, place: usize) -> bool {
        self.writes[place]
            .acknowledged_at()
            .is_some_and(|at| at < read.horizon)
            && self.lacks(read, place)
    }

    /// Whether `read` returns a state from before the write at `place`.
    pub fn lacks(&self, read: &Read<'_>, place: usize) -> bool {
        !read.sources.contains(&place)
            && (self.is_collection || read.as_of <= self.writes[place].operation.invoked_at())
    }

    /// Whether `read` shows the write at `place`. For a register, returning a later write also counts, if that write
    /// had taken effect before `cutoff`.
    pub fn shows(&self, read: &Read<'_>, place: usize, cutoff: Nanos) -> bool {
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
        // For each write, the one that took effect last among it and the earlier writes of its value.
        let mut newest = Vec::from_iter(0..self.writes.len());
        for pair in by_value.values().flat_map(|places| places.windows(2)) {
            if self.writes[newest[pair[0]]].effective_by > self.writes[pair[1]].effective_by {
                newest[pair[1]] = newest[pair[0]];
            }
        }
        for read in &mut self.reads {
            let is_possible = |place: &usize| {
                Some(self.writes[*place].operation.invoked_at()) < read.operation.completed_at()
            };
            let possible = &writers(read)[..writers(read).partition_point(is_possible)];
            let source = possible.last().map(|place| newest[*place]);
            read.as_of = match source {
                Some(place) => self.writes[place].effective_by,
                None if read.value.is_nil() => Nanos(0),
                None => NEVER,
            };
            read.sources.extend(source);
        }
    }
}

/// Finds the reads of a key that concern one write, without a pass over all of them.
pub(super) struct ReadIndex<'k, 'a> {
    key: &'k Key<'a>,
    /// For each read, the time by which it and all reads before it had ended.
    ended_by: Vec<Nanos>,
    /// For each read, the index of the next read that returned an older state, or else the number of reads.
    next_older: Vec<usize>,
}

impl<'k, 'a> ReadIndex<'k, 'a> {
    pub(super) fn of(key: &'k Key<'a>) -> Self {
        let reads = &key.reads;
        let ended_by = reads.iter().scan(Nanos(0), |latest, read| {
            *latest = read.operation.completed_at().unwrap_or(NEVER).max(*latest);
            Some(*latest)
        });
        let mut next_older = vec![reads.len(); reads.len()];
        for (index, read) in reads.iter().enumerate().rev() {
            let mut next = index + 1;
            while reads.get(next).is_some_and(|it| it.as_of >= read.as_of) {
                next = next_older[next];
            }
            next_older[index] = next;
        }
        Self {
            key,
            ended_by: ended_by.collect(),
            next_older,
        }
    }

    /// The reads that miss the write at `place`.
    pub(super) fn misses(&self, place: usize) -> impl Iterator<Item = &'k Read<'a>> {
        let written = self.key.writes[place].operation.invoked_at();
        (self.not_newer(self.first_open(written), written)).filter(move |read| self.key.misses(read, place))
    }

    /// The reads that [show](Key::shows) the write at `place`, in two parts. The first part has only reads that ended
    /// before `split`.
    pub(super) fn sightings(
        &self,
        place: usize,
        cutoff: Nanos,
        split: Nanos,
    ) -> (
        impl DoubleEndedIterator<Item = &'k Read<'a>>,
        impl Iterator<Item = &'k Read<'a>>,
    ) {
        let write = &self.key.writes[place];
        let first = self.first_open(write.operation.invoked_at());
        let split = self.first_open(split).max(first);
        let shows = move |read: &&Read<'_>| self.key.shows(read, place, cutoff);
        let later = self.not_newer(split, write.effective_by.max(cutoff));
        (
            self.key.reads[first..split].iter().filter(shows),
            later.filter(shows),
        )
    }

    /// The index of the first read that had not ended before `at`. A collection's reads can show a write at any time,
    /// and need not be in order, so none of them is skipped.
    pub(super) fn first_open(&self, at: Nanos) -> usize {
        (self.ended_by).partition_point(|ended| *ended < at && !self.key.is_collection)
    }

    /// The reads from index `next` on, except those of a register that returned a state newer than `as_of`.
    fn not_newer(&self, mut next: usize, as_of: Nanos) -> impl Iterator<Item = &'k Read<'a>> {
        std::iter::from_fn(move || {
            while self.key.reads.get(next)?.as_of > as_of && !self.key.is_collection {
                next = self.next_older[next];
            }
            next += 1;
            Some(&self.key.reads[next - 1])
        })
    }
}

/// The keys of a history whose workload has registers, collections or queues. Each element of a queue is a key.
pub fn keys(history: &History) -> Vec<Key<'_>> {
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
    let Keys { by_name, opaque } = keys;
    let mut all = Vec::new();
    for (name, mut key) in by_name.into_iter().filter(|(name, _)| !opaque.contains(name)) {
        if key.resolve() {
            match dequeues.get(&name) {
                Some(dequeues) => all.extend(queue::elements(key.writes, dequeues)),
                None => all.push(key),
            }
        }
    }
    all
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

#[cfg(test)]
mod tests {
    use checker::generate::{Bug, Simulation, Values};

    use super::*;

    fn ids<'r, 'a: 'r>(reads: impl Iterator<Item = &'r Read<'a>>) -> Vec<checker::history::OpId> {
        reads.map(|read| read.operation.id()).collect()
    }

    #[test]
    fn read_index_finds_the_same_reads_as_a_full_pass() {
        let mut misses = 0;
        for seed in 0..24 {
            let simulation = Simulation {
                seed,
                operations: 200,
                unknown: 0.1,
                clock: [1, 500_000][seed as usize % 2],
                values: [Values::Distinct, Values::Few(5), Values::Distinct][seed as usize % 3],
                bug: [Bug::StaleReads(0.3), Bug::LostUpdates(0.3)][seed as usize / 12],
                ..Simulation::default()
            };
            let history = simulation.history().expect("a valid history");
            let key = &keys(&history)[0];
            let index = ReadIndex::of(key);
            for place in 0..key.writes.len() {
                let expected = ids(key.reads.iter().filter(|read| key.misses(read, place)));
                assert_eq!(ids(index.misses(place)), expected, "seed {seed}");
                misses += expected.len();
                for cutoff in key.reads.iter().step_by(20).map(|it| it.operation.invoked_at()) {
                    let expected = ids(key.reads.iter().filter(|read| key.shows(read, place, cutoff)));
                    let (early, late) = index.sightings(place, cutoff, cutoff);
                    let early = early.inspect(|it| assert!(it.operation.completed_at() < Some(cutoff)));
                    assert_eq!(ids(early.chain(late)), expected, "seed {seed}");
                }
            }
        }
        assert!(misses > 100, "{misses}");
    }
}
