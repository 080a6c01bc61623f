//! Chooses the write to follow, the read that missed it, and the other writes that it is compared with.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use checker::history::{History, Nanos, OpId, Operation, Outcome, Value};
use ordeal_judge::{Key, Read, keys};
use ordeal_model::SEARCHABLE;
use ordeal_model::disks::Period;

/// The maximum number of sampled writes that are chosen evenly across the recorded period. It is also the number of
/// control values, which no client wrote.
const SAMPLES: usize = 40;
/// The number of additional samples: the writes with the longest time between the write and its last read.
const OLD_SAMPLES: usize = 10;

pub(super) struct Subject<'a> {
    pub(super) write: Operation<'a>,
    /// The written value. `None` if it is too short to search for, or if another write's value is the same apart from
    /// the last digit.
    pub(super) value: Option<i64>,
    /// The operation whose completion obliges later reads to show the write: the write itself, or else a read that
    /// returned it.
    pub(super) promise: Operation<'a>,
    /// The first read that missed it.
    pub(super) read: Operation<'a>,
    /// Whether a read that began after `read` returned the write.
    pub(super) came_back: bool,
    /// The writes that may have overwritten `write` before `read` ended, with their values if those are searchable.
    pub(super) successors: Vec<(Operation<'a>, Option<i64>)>,
    pub(super) mentions: Mentions,
    pub(super) samples: Vec<Sample<'a>>,
    /// Values that no client wrote. If one is found in a file, the search matches by chance and cannot be trusted.
    pub(super) controls: Vec<i64>,
}

/// The cas operations that expected the followed value, but were not seen to take effect. A log entry for such a cas
/// contains the value, but that occurrence is only a *mention*, not a stored copy.
pub(super) struct Mentions {
    /// The new values of these cas operations. For each occurrence of a new value, one occurrence of the followed value
    /// is discounted as a mention.
    pub(super) companions: BTreeSet<i64>,
    /// When the first of these cas operations was invoked.
    pub(super) since: Option<Nanos>,
}

/// An acknowledged write that no read missed.
#[derive(Clone, Copy)]
pub(super) struct Sample<'a> {
    pub(super) write: Operation<'a>,
    pub(super) value: i64,
    /// The last read that returned it.
    pub(super) last_read: Option<Operation<'a>>,
}

/// Returns the operation's completion time, or the largest possible time if it never completed.
pub(super) fn end(operation: Operation<'_>) -> Nanos {
    operation.completed_at().unwrap_or(Nanos(u64::MAX))
}

impl<'a> Subject<'a> {
    /// Builds the subject from the first write among `suspects` that a read missed, if there is one.
    pub(super) fn of(history: &'a History, suspects: &[OpId], period: Period) -> Option<Self> {
        let keys = keys(history);
        // Values are compared without their last digit, which a search in base64 may not see.
        let mut writers = BTreeMap::<i64, usize>::new();
        for value in history.operations().filter_map(written) {
            *writers.entry(value / 10).or_default() += 1;
        }
        let unique = |write: Operation<'_>| written(write).filter(|value| writers[&(value / 10)] == 1);
        let (key, place, (promise, read)) = suspects.iter().find_map(|id| {
            keys.iter().find_map(|key| {
                let place = key.writes.iter().position(|it| it.operation.id() == *id)?;
                Some((key, place, first_miss(key, place)?))
            })
        })?;
        let write = key.writes[place].operation;
        let is_successor = |(other, it): &(usize, Operation<'_>)| {
            let is_over = it.outcome() == Outcome::Ok && end(*it) < write.invoked_at();
            let is_older = *other == place || is_over || read.sources.contains(other);
            !key.is_collection && !is_older && it.invoked_at() < end(read.operation)
        };
        let successors = key.writes.iter().map(|it| it.operation).enumerate();
        let value = unique(write);
        let unwritten = (SEARCHABLE.step_by(104_729).skip(1)).filter(|it| !writers.contains_key(&(it / 10)));
        Some(Self {
            write,
            value,
            promise,
            read: read.operation,
            came_back: returning(key, place).any(|it| it.invoked_at() > end(read.operation)),
            successors: (successors.filter(is_successor).map(|(_, it)| (it, written(it)))).collect(),
            mentions: mentions(history, key, write),
            samples: samples(&keys, period, unique),
            controls: unwritten.take(SAMPLES).collect(),
        })
    }
}

/// The value that an operation writes, if it is searchable.
fn written(operation: Operation<'_>) -> Option<i64> {
    match (operation.f(), operation.input()) {
        ("cas", Value::List(pair)) => searchable(pair.get(1)?),
        (_, value) => searchable(&value),
    }
}

fn searchable(value: &Value) -> Option<i64> {
    let number = (value.as_int()).or_else(|| value.as_str()?.strip_suffix(',')?.parse().ok())?;
    SEARCHABLE.contains(&number).then_some(number)
}

/// The reads that returned the write at `place`.
fn returning<'a>(key: &Key<'a>, place: usize) -> impl Iterator<Item = Operation<'a>> {
    let reads = key.reads.iter().filter(move |read| read.sources.contains(&place));
    reads.map(|read| read.operation)
}

/// Returns the operation that obliges later reads to show the write at `place` (see `Subject::promise`), and the first
/// read that began after that operation and missed the write.
fn first_miss<'k, 'a>(key: &'k Key<'a>, place: usize) -> Option<(Operation<'a>, &'k Read<'a>)> {
    let write = &key.writes[place];
    let acknowledged = write.acknowledged_at().map(|_| write.operation);
    let returned = returning(key, place).min_by_key(|it| end(*it));
    acknowledged.into_iter().chain(returned).find_map(|promise| {
        let misses = |read: &&Read<'_>| read.operation.invoked_at() > end(promise) && key.lacks(read, place);
        let first = key
            .reads
            .iter()
            .filter(misses)
            .min_by_key(|it| end(it.operation))?;
        Some((promise, first))
    })
}

fn mentions(history: &History, key: &Key<'_>, write: Operation<'_>) -> Mentions {
    let expects = |cas: &Operation<'_>| {
        cas.f() == "cas" && cas.input().as_list().and_then(|it| searchable(it.first()?)) == written(write)
    };
    let was_returned = |cas: &Operation<'_>| {
        let place = key.writes.iter().position(|it| it.operation.id() == cas.id());
        place.is_some_and(|place| returning(key, place).next().is_some())
    };
    let all = history.operations().filter(expects);
    let all = Vec::from_iter(all.filter(|cas| cas.outcome() != Outcome::Ok && !was_returned(cas)));
    Mentions {
        companions: all.iter().copied().filter_map(written).collect(),
        since: all.first().map(|cas| cas.invoked_at()),
    }
}

fn samples<'a>(
    keys: &[Key<'a>],
    period: Period,
    unique: impl Fn(Operation<'_>) -> Option<i64>,
) -> Vec<Sample<'a>> {
    let mut all = Vec::new();
    for key in keys {
        let missed = key.missed();
        let mut last_reads = BTreeMap::new();
        for read in &key.reads {
            last_reads.extend(read.sources.iter().map(|place| (*place, read.operation)));
        }
        for (place, write) in key.writes.iter().enumerate() {
            let is_recorded = write.operation.invoked_at().0 >= period.from_ns
                && write.acknowledged_at().is_some_and(|at| at.0 <= period.to_ns);
            if let Some(value) = unique(write.operation).filter(|_| is_recorded && !missed.contains(&place)) {
                all.push(Sample {
                    write: write.operation,
                    value,
                    last_read: last_reads.get(&place).copied(),
                });
            }
        }
    }
    all.sort_by_key(|it| it.write.invoked_at());
    let spread = all.iter().step_by(all.len().div_ceil(SAMPLES).max(1));
    let mut chosen = BTreeMap::from_iter(spread.map(|it| (it.value, *it)));
    let age = |it: &Sample<'_>| Some(end(it.last_read?).0.saturating_sub(it.write.invoked_at().0));
    all.sort_by_key(|it| Reverse(age(it)));
    chosen.extend(all.iter().take(OLD_SAMPLES).map(|it| (it.value, *it)));
    chosen.into_values().collect()
}
