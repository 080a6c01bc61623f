//! Measures how stale reads were, in time and in versions.
//!
//! Each read is compared with the write whose value it returned. A write has certainly taken effect by its own
//! completion or that of the first read of its value, whichever is earlier. Its value has certainly been replaced
//! once another write, invoked after that point, has taken effect too. A read invoked later is stale. Both measures
//! are lower bounds, the tightest that real time alone gives:
//! - **time**: from the earliest moment at which the value had certainly been replaced to the read's invocation;
//! - **versions**: the number of writes that certainly followed it and took effect before the read was invoked.
//!
//! Both are zero for a linearizable store. A staleness of k versions means that the store is not k-atomic, and one
//! of t milliseconds that it is not t-atomic (Golab, Li & Shah, "Analyzing consistency properties for fun and
//! profit", PODC 2011).
//!
//! A successful cas counts as a read of the expected value and a write. A failed cas that reported the current
//! value counts as a read. If a value was written more than once, the write that makes the read least stale is
//! used.

use std::collections::BTreeMap;

use rustc_hash::FxHashMap;
use serde::Serialize;

use super::quantiles::Quantiles;
use crate::explain;
use crate::history::{History, NEVER, Nanos, OpId, Operation, Value, Word};
use crate::model::{CheckError, Domain, Observed, Registers, registers};
use crate::sort::ColdSort;
use crate::verdict::{Asked, CheckOptions, ModelName, Validity};

/// Limits on the staleness of reads. Without limits, staleness is only reported.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct StaleLimits {
    /// The maximum staleness in milliseconds.
    pub ms: Option<f64>,
    /// The maximum staleness in versions.
    pub versions: Option<u64>,
}

/// How stale the reads of a history were.
#[derive(Clone, Debug, Serialize)]
pub struct StaleBound {
    /// False if a read exceeded a limit or returned a value whose write had not been invoked. Unknown if there were
    /// no reads.
    pub valid: Validity,
    /// The property that was checked: [`Asked::StaleBound`].
    pub question: Asked,
    /// The number of reads checked, including cas operations that succeeded or reported the current value.
    pub reads: usize,
    /// The number of stale reads.
    pub stale: usize,
    /// The number of reads of a value that was never written.
    pub phantoms: usize,
    /// The number of reads that completed before the write of their value was invoked.
    pub early: usize,
    /// The number of reads of a value that was written more than once.
    pub ambiguous: usize,
    /// The staleness of all reads in milliseconds.
    pub ms: Option<Quantiles<f64>>,
    /// The staleness of all reads in versions.
    pub versions: Option<Quantiles<u64>>,
    /// The staleness of the stale reads only, in milliseconds.
    pub stale_ms: Option<Quantiles<f64>>,
    /// The staleness of the stale reads only, in versions.
    pub stale_versions: Option<Quantiles<u64>>,
    /// The stalest reads, those most versions behind first.
    pub worst: Vec<StaleRead>,
    /// A sample of the reads of values whose write had not been invoked.
    pub impossible: Vec<StaleRead>,
}

/// One read with its staleness.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct StaleRead {
    /// The read.
    pub id: OpId,
    /// The index of its invocation.
    pub index: u64,
    /// A short description of the read.
    pub said: String,
    /// The staleness in milliseconds.
    pub ms: f64,
    /// The staleness in versions.
    pub versions: u64,
    /// The first write that certainly replaced its value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replaced_by: Option<OpId>,
}

/// The maximum number of reads listed individually.
const LISTED: usize = 16;

/// Measures the staleness of the reads of a history of registers.
///
/// # Errors
/// [`CheckError`] if the history has operations that registers do not support. Appends and cas by revision are
/// rejected too, because the history does not record their resulting state.
pub fn stale_bound(
    history: &History,
    options: &CheckOptions,
    limits: StaleLimits,
) -> Result<StaleBound, CheckError> {
    let domain = registers(history, options, options.model.unwrap_or(ModelName::Kv));
    domain.validate(history)?;
    let mut keys: BTreeMap<Word, Key> = BTreeMap::new();
    // Within one instant, the file order may differ from the checked event order.
    let mut operations: Vec<Operation<'_>> = history.operations().collect();
    operations.cold_sort_by_key(|operation| operation.start());
    for operation in operations {
        let key = keys.entry(operation.key_word()).or_default();
        key.take(&domain, operation).map_err(CheckError::NoMeasure)?;
    }
    let mut tally = Tally::default();
    for (_, key) in keys {
        key.check(history, &domain, &mut tally);
    }
    Ok(tally.conclude(history, &domain, limits))
}

/// A deadline by which something had certainly happened, as a position in the event order and as a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct By {
    place: u32,
    at: Nanos,
}

/// One write of a key.
#[derive(Clone, Copy, Debug)]
struct Write {
    op: OpId,
    invoked: u32,
    /// By when it had taken effect, if that is known.
    effect: Option<By>,
}

/// The reads and writes of one key.
#[derive(Debug, Default)]
struct Key {
    /// The writes, in invocation order.
    writes: Vec<Write>,
    writers: FxHashMap<Value, Vec<usize>>,
    reads: Vec<(OpId, Value)>,
}

impl Key {
    fn take(&mut self, domain: &Registers, operation: Operation<'_>) -> Result<(), String> {
        let record = operation.record();
        let Ok(Some(call)) = domain.call(operation, record.completed != NEVER) else {
            return Ok(());
        };
        let op = operation.id();
        let refuse = |what: &str| {
            let place = operation.history.place(operation);
            Err(format!("{place}: stale-bound cannot measure {what}"))
        };
        let known = call.result != Observed::Unknown;
        match (&*call.f, &call.result) {
            ("append", _) => return refuse("appends: a read shows several at once"),
            ("cas", _) if call.asked_rev.is_some() => return refuse("cas by revision"),
            ("get", Observed::Ok(seen, _)) => self.reads.push((op, seen.clone())),
            ("set", _) => self.write(operation, call.input.clone(), known),
            ("delete", _) => self.write(operation, Value::Nil, known),
            ("cas", Observed::Mismatch(current)) => {
                self.reads.extend(current.clone().map(|current| (op, current)));
            }
            ("cas", result) => {
                if let [expected, new] = call.input.items() {
                    if matches!(result, Observed::Ok(..)) {
                        self.reads.push((op, expected.clone()));
                    }
                    self.write(operation, new.clone(), known);
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn write(&mut self, operation: Operation<'_>, value: Value, known: bool) {
        let record = operation.record();
        let at = operation.completed_at();
        let effect = at.filter(|_| known).map(|at| By {
            place: record.completed,
            at,
        });
        self.writers.entry(value).or_default().push(self.writes.len());
        self.writes.push(Write {
            op: operation.id(),
            invoked: record.invoked,
            effect,
        });
    }

    /// Tightens the deadlines of writes: a value's only write has taken effect by the time that a read of it
    /// completes.
    fn effects_by_reads(&mut self, history: &History, init: &Value) {
        for (read, value) in self.reads.iter().filter(|(_, value)| value != init) {
            let Some([writer]) = self.writers.get(value).map(Vec::as_slice) else {
                continue;
            };
            let read = history.operation(*read);
            let write = &mut self.writes[*writer];
            // The read part of a cas observes the replaced value, never the cas's own write.
            if read.id() == write.op || read.end() < write.invoked {
                continue;
            }
            let by = By {
                place: read.end(),
                at: read.completed_at().unwrap_or_default(),
            };
            write.effect = Some(write.effect.map_or(by, |known| known.min(by)));
        }
    }

    fn check(mut self, history: &History, domain: &Registers, tally: &mut Tally) {
        self.effects_by_reads(history, &domain.rules.init);
        let replaced = Replaced::of(&self.writes);
        let mut questions: Vec<(u32, u32, usize)> = Vec::new();
        for (op, value) in &self.reads {
            tally.reads += 1;
            let read = history.operation(*op);
            let invoked = read.start();
            let mut candidates: Vec<Option<usize>> = Vec::new();
            if *value == domain.rules.init {
                candidates.push(None);
            }
            let writers = self.writers.get(value).map_or(&[][..], Vec::as_slice);
            // A cas cannot have read its own write.
            let others = writers.iter().filter(|&&writer| self.writes[writer].op != *op);
            candidates.extend(others.map(|&writer| Some(writer)));
            tally.ambiguous += usize::from(candidates.len() > 1);
            if candidates.is_empty() {
                tally.phantoms += 1;
                tally.impossible.push(*op);
                continue;
            }
            candidates.retain(|writer| writer.is_none_or(|writer| self.writes[writer].invoked < read.end()));
            if candidates.is_empty() {
                tally.early += 1;
                tally.impossible.push(*op);
                continue;
            }
            // Among the possible writers, use the one that was replaced last, or never, because it makes the read
            // least stale.
            let after = |writer: Option<usize>| match writer {
                // The initial value precedes every write.
                None => Some(0),
                Some(writer) => {
                    let write = &self.writes[writer];
                    let effect = write.effect?.place;
                    Some(self.writes.partition_point(|other| other.invoked <= effect) as u32)
                }
            };
            let first_after = candidates
                .into_iter()
                .map(after)
                .max_by_key(|place| place.unwrap_or(u32::MAX))
                .expect("there is one");
            let first = first_after.and_then(|place| replaced.earliest_from(place as usize));
            let stale = first.filter(|(by, _)| by.place < invoked);
            let number = tally.measured.len();
            tally.measured.push(Measured {
                read: *op,
                ms: stale.map_or(0.0, |(by, _)| {
                    read.invoked_at().0.saturating_sub(by.at.0) as f64 / 1e6
                }),
                versions: 0,
                replaced_by: stale.map(|(_, write)| self.writes[write].op),
            });
            if let (Some(_), Some(place)) = (stale, first_after) {
                questions.push((invoked, place, number));
            }
        }
        self.count_versions(questions, tally);
    }

    /// For each query (event position, write index, read number), counts the writes from that index on that had
    /// taken effect before that position.
    fn count_versions(&self, mut questions: Vec<(u32, u32, usize)>, tally: &mut Tally) {
        questions.sort_unstable();
        let mut effects: Vec<(u32, usize)> = self
            .writes
            .iter()
            .enumerate()
            .filter_map(|(at, write)| Some((write.effect?.place, at)))
            .collect();
        effects.sort_unstable();
        let mut effects = effects.into_iter().peekable();
        let mut counts = Counts::new(self.writes.len());
        let mut all = 0;
        for (before, from, number) in questions {
            while let Some((_, at)) = effects.next_if(|&(effect, _)| effect < before) {
                counts.add(at);
                all += 1;
            }
            tally.measured[number].versions = all - counts.below(from as usize);
        }
    }
}

/// For each suffix of the writes, the one that had certainly taken effect first, with its deadline.
struct Replaced {
    earliest: Vec<Option<(By, usize)>>,
}

impl Replaced {
    fn of(writes: &[Write]) -> Replaced {
        let mut earliest = vec![None; writes.len() + 1];
        for (at, write) in writes.iter().enumerate().rev() {
            let own = write.effect.map(|by| (by, at));
            earliest[at] = [own, earliest[at + 1]].into_iter().flatten().min();
        }
        Replaced { earliest }
    }

    fn earliest_from(&self, place: usize) -> Option<(By, usize)> {
        self.earliest[place]
    }
}

/// A Fenwick tree (Fenwick 1994) that counts the added indexes below a given one.
struct Counts {
    sums: Vec<u64>,
}

impl Counts {
    fn new(places: usize) -> Counts {
        Counts {
            sums: vec![0; places + 1],
        }
    }

    fn add(&mut self, place: usize) {
        let mut at = place + 1;
        while at < self.sums.len() {
            self.sums[at] += 1;
            at += at.isolate_lowest_one();
        }
    }

    fn below(&self, place: usize) -> u64 {
        let (mut at, mut sum) = (place, 0);
        while at > 0 {
            sum += self.sums[at];
            at -= at.isolate_lowest_one();
        }
        sum
    }
}

#[derive(Debug)]
struct Measured {
    read: OpId,
    ms: f64,
    versions: u64,
    replaced_by: Option<OpId>,
}

#[derive(Debug, Default)]
struct Tally {
    reads: usize,
    phantoms: usize,
    early: usize,
    ambiguous: usize,
    measured: Vec<Measured>,
    impossible: Vec<OpId>,
}

impl Tally {
    fn conclude(mut self, history: &History, domain: &Registers, limits: StaleLimits) -> StaleBound {
        let stale = || self.measured.iter().filter(|read| read.versions > 0);
        let too_stale = |read: &Measured| {
            limits.ms.is_some_and(|most| read.ms > most)
                || limits.versions.is_some_and(|most| read.versions > most)
        };
        let valid = if !self.impossible.is_empty() || self.measured.iter().any(too_stale) {
            Validity::False
        } else if self.reads == 0 {
            Validity::Unknown
        } else {
            Validity::True
        };
        let show = |op: OpId, ms: f64, versions: u64, replaced_by: Option<OpId>| StaleRead {
            id: op,
            index: history.operation(op).invoked_index(),
            said: explain::describe_operation(domain, history.operation(op)),
            ms,
            versions,
            replaced_by,
        };
        let ms = Quantiles::of(self.measured.iter().map(|read| read.ms).collect());
        let versions = Quantiles::of(self.measured.iter().map(|read| read.versions).collect());
        let stale_ms = Quantiles::of(stale().map(|read| read.ms).collect());
        let stale_versions = Quantiles::of(stale().map(|read| read.versions).collect());
        let stale = stale().count();
        self.measured.retain(|read| read.versions > 0);
        self.measured.cold_sort_by(|one, other| {
            (other.versions, other.ms)
                .partial_cmp(&(one.versions, one.ms))
                .expect("numbers")
        });
        let worst = self.measured.iter().take(LISTED);
        StaleBound {
            valid,
            question: Asked::StaleBound,
            reads: self.reads,
            stale,
            phantoms: self.phantoms,
            early: self.early,
            ambiguous: self.ambiguous,
            ms,
            versions,
            stale_ms,
            stale_versions,
            worst: worst
                .map(|read| show(read.read, read.ms, read.versions, read.replaced_by))
                .collect(),
            impossible: self
                .impossible
                .iter()
                .take(LISTED)
                .map(|&op| show(op, 0.0, 0, None))
                .collect(),
        }
    }
}
