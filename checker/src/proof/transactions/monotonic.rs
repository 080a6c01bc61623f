//! Verifies results of the monotonic model.
//!
//! An anomaly is verified from the operations that it names. A valid verdict is verified by sweeping the
//! history in time order and comparing the states that reads returned.

use std::collections::{BTreeMap, BTreeSet};

use itertools::Itertools;
use rustc_hash::FxHashMap;

use super::cases::ClaimedCase;
use crate::history::{History, NEVER, OpId, Outcome, ProcessId, Value, by_name};
use crate::proof::outcome::Fault;
use crate::sort::ColdSort;
use crate::verdict::{AnomalyKind, Evidence};

/// Placeholder for an observed value that is not a number.
const NO_NUMBER: i64 = i64::MIN;

/// A position in a [`Queue`]. The flag marks a read, which sorts after the increment that produced the same
/// number.
type Rank = (i64, bool);

/// An order that constrains when operations take effect.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Queue<'s> {
    Key(&'s Value),
    Process(ProcessId),
    Revisions,
    Time,
}

/// A successful operation and the number that it returned for each key.
struct Shown {
    by: OpId,
    process: ProcessId,
    /// The earliest point at which it can take effect: not before the increments that it shows were invoked.
    invoked: u32,
    completed: u32,
    /// `Some` for an increment, with its revision if one was reported.
    made: Option<Option<i64>>,
    numbers: BTreeMap<Value, i64>,
}

/// The increments and reads of a history.
pub(super) struct Numbers {
    shown: Vec<Shown>,
    /// By key, the sorted invocation positions of the increments that did not fail.
    asked: FxHashMap<Value, Vec<u32>>,
    /// By key, the known results of increments, and the invocation positions of those with unknown results.
    /// Both are sorted.
    makers: FxHashMap<Value, (Vec<i64>, Vec<u32>)>,
    /// Whether revisions are global, as opposed to counted per key or per partition.
    across: bool,
}

impl Numbers {
    pub(super) fn of(history: &History) -> Numbers {
        let mut numbers = Numbers {
            shown: Vec::new(),
            asked: FxHashMap::default(),
            makers: FxHashMap::default(),
            across: true,
        };
        for operation in history.operations() {
            let (key, output) = (operation.key(), operation.output());
            let increments = operation.f() == "inc";
            if increments && operation.outcome() != Outcome::Fail {
                let asked = numbers.asked.entry(by_name(key.clone().unwrap_or_default()));
                asked.or_default().push(operation.start());
                let makers = numbers.makers.entry(by_name(key.clone().unwrap_or_default()));
                let (known, unknown) = makers.or_default();
                match output.as_int().filter(|_| operation.outcome() == Outcome::Ok) {
                    Some(made) => known.push(made),
                    None => unknown.push(operation.start()),
                }
            }
            if operation.outcome() != Outcome::Ok {
                continue;
            }
            // A value that is not a number sorts below all numbers.
            let number = |value: &Value| match value {
                Value::Nil => 0,
                value => value.as_int().unwrap_or(NO_NUMBER),
            };
            let shown = match (output.as_map(), increments || key.is_some()) {
                (Some(entries), false) => entries
                    .iter()
                    .map(|(key, at)| (by_name(key.clone()), number(at)))
                    .collect(),
                _ => BTreeMap::from([(by_name(key.clone().unwrap_or_default()), number(&output))]),
            };
            numbers.shown.push(Shown {
                by: operation.id(),
                process: operation.process(),
                invoked: operation.start(),
                completed: operation.end(),
                made: increments.then(|| operation.told_rev()),
                numbers: shown,
            });
        }
        for asked in numbers.asked.values_mut() {
            asked.cold_sort();
        }
        for (known, unknown) in numbers.makers.values_mut() {
            known.cold_sort();
            unknown.cold_sort();
        }
        let made: Vec<(&Value, i64, i64)> = (numbers.shown.iter())
            .filter_map(|shown| {
                let (key, number) = shown.numbers.iter().next()?;
                Some((key, *number, shown.made.flatten()?))
            })
            .filter(|(_, number, _)| *number != NO_NUMBER)
            .collect();
        let revisions: BTreeSet<i64> = made.iter().map(|(_, _, rev)| *rev).collect();
        // The differences between each key's revisions and its numbers. With per-key revisions, the
        // difference is constant.
        let mut ahead: BTreeMap<&Value, BTreeSet<i64>> = BTreeMap::new();
        for (key, number, rev) in &made {
            ahead.entry(key).or_default().insert(rev.wrapping_sub(*number));
        }
        numbers.across = made.len() == revisions.len() && ahead.values().any(|ahead| ahead.len() > 1);
        for shown in numbers.shown.iter_mut().filter(|shown| shown.made.is_none()) {
            for (key, &number) in &shown.numbers {
                let nth = number.checked_sub(1).and_then(|nth| usize::try_from(nth).ok());
                let from = nth.and_then(|nth| numbers.asked.get(key)?.get(nth).copied());
                let from = from.filter(|&from| from < shown.completed);
                shown.invoked = shown.invoked.max(from.unwrap_or(0));
            }
        }
        numbers
    }

    /// Whether the increments in the history cannot have produced `number`.
    fn is_garbage(&self, key: &Value, number: i64, shown: &Shown) -> bool {
        let asked = self.asked.get(key).map_or(0, Vec::len);
        let least = i64::from(shown.made.is_some());
        let possible = self.makers_of(key, number, NEVER);
        number < least || usize::try_from(number).map_or(true, |number| number > asked.min(possible))
    }

    /// How many increments can have produced a number up to `number`: those known to have, plus those with
    /// unknown results that were invoked before `end`.
    fn makers_of(&self, key: &Value, number: i64, end: u32) -> usize {
        self.makers.get(key).map_or(0, |(known, unknown)| {
            known.partition_point(|&made| made <= number) + unknown.partition_point(|&invoked| invoked < end)
        })
    }

    /// Whether too few increments had been invoked for `number` when the operation completed.
    fn is_early(&self, key: &Value, number: i64, shown: &Shown) -> bool {
        let asked = self.asked.get(key).map_or(&[][..], Vec::as_slice);
        let by_then = asked.partition_point(|&invoked| invoked < shown.completed);
        let possible = self.makers_of(key, number, shown.completed);
        usize::try_from(number).is_ok_and(|number| number > by_then.min(possible))
    }

    /// Checks a case by the operations that it names.
    pub(super) fn check(&self, claimed: &ClaimedCase<'_>) -> Result<(), Fault> {
        let named: Vec<&Shown> = self
            .shown
            .iter()
            .filter(|shown| claimed.named.contains(&shown.by))
            .collect();
        let pair = |holds: &dyn Fn(&Shown, &Shown) -> bool| {
            named
                .iter()
                .any(|one| named.iter().any(|other| one.by != other.by && holds(one, other)))
        };
        // Reads write nothing and writes touch one key, so any order of snapshots and commits implies a
        // serial order.
        if let AnomalyKind::NoSerialOrder(respects) | AnomalyKind::NoSnapshotOrder(respects) = claimed.kind {
            return claimed.confirm(self.without_place(&named, respects).is_some());
        }
        let key = claimed.key.clone().map(by_name);
        let key = &key.ok_or_else(|| claimed.fault("names no key"))?;
        let at = |shown: &Shown| shown.numbers.get(key).copied();
        let before = |one: &Shown, other: &Shown| {
            let turned = one.process == other.process && one.by < other.by;
            one.completed != NEVER && (turned || one.completed < other.invoked)
        };
        let holds = match claimed.kind {
            AnomalyKind::GarbageRead => named
                .iter()
                .any(|shown| at(shown).is_some_and(|number| self.is_garbage(key, number, shown))),
            AnomalyKind::LostUpdate => pair(&|one, other| {
                let both = one.made.is_some() && other.made.is_some();
                both && at(one).is_some() && at(one) == at(other)
            }),
            AnomalyKind::StaleRead | AnomalyKind::NonMonotonic => pair(&|one, other| {
                let own = claimed.kind == AnomalyKind::StaleRead || one.process == other.process;
                let less = at(other) < at(one) || other.made.is_some() && at(other) == at(one);
                own && before(one, other) && less && at(other).is_some()
            }),
            AnomalyKind::LongFork => pair(&|one, other| {
                let ahead = |one: &Shown, other: &Shown| {
                    one.numbers
                        .values()
                        .zip(other.numbers.values())
                        .any(|(a, b)| a > b)
                };
                one.made.is_none()
                    && other.made.is_none()
                    && one.numbers.keys().eq(other.numbers.keys())
                    && at(one) > at(other)
                    && ahead(other, one)
            }),
            AnomalyKind::RevisionOrder => {
                pair(&|one, other| match (one.made.flatten(), other.made.flatten()) {
                    // Revisions increase with a key's number and, if they are global, with time.
                    (Some(early), Some(late)) => {
                        let after = at(one).is_some() && at(one) < at(other);
                        early >= late && (after || self.across && before(one, other) && at(other).is_some())
                    }
                    // An increment must also get a higher revision than any that an earlier read saw.
                    (None, Some(late)) => {
                        self.across
                            && one.made.is_none()
                            && before(one, other)
                            && at(other).is_some()
                            && newest(one, &named).is_some_and(|seen| seen >= late)
                    }
                    _ => false,
                }) || named
                    .iter()
                    .any(|shown| at(shown).is_some_and(|number| self.is_early(key, number, shown)))
                    || named.iter().any(|read| behind(read, &named, key))
            }
            _ => false,
        };
        claimed.confirm(holds)
    }

    /// Checks the whole history. Returns the number of operations checked, or the first invalid one and the
    /// reason.
    pub(super) fn verify(&self) -> Result<usize, (OpId, String)> {
        for shown in &self.shown {
            let garbage = shown.numbers.iter().find(|(key, number)| {
                self.is_garbage(key, **number, shown) || self.is_early(key, **number, shown)
            });
            if let Some((key, number)) = garbage {
                let problem = format!("key {key} cannot have been at {number} by then");
                return Err((shown.by, problem));
            }
        }
        self.verify_time()?;
        self.verify_states()?;
        self.verify_revisions()?;
        match self.without_place(&self.shown.iter().collect::<Vec<_>>(), Evidence::Realtime) {
            Some(by) => Err((by, "it fits no total order of the operations".to_owned())),
            None => Ok(self.shown.len()),
        }
    }

    /// Sorts the operations topologically: each takes effect once no operation precedes it in any of its
    /// queues. Returns the first one that never can.
    fn without_place(&self, some: &[&Shown], respects: Evidence) -> Option<OpId> {
        // Each queue has two sets: the operations that it still blocks, sorted by start rank, and the operations that
        // have not taken effect, sorted by end rank.
        let mut queues: BTreeMap<Queue<'_>, [BTreeSet<(Rank, usize)>; 2]> = BTreeMap::new();
        let mut held_by = vec![0_usize; some.len()];
        for (at, shown) in some.iter().enumerate() {
            for (queue, begin, end) in self.ranks(shown, respects) {
                let [held, left] = queues.entry(queue).or_default();
                held.insert((begin, at));
                left.insert((end, at));
                held_by[at] += 1;
            }
        }
        let mut moved: Vec<Queue<'_>> = queues.keys().copied().collect();
        while let Some(queue) = moved.pop() {
            let [held, left] = queues.entry(queue).or_default();
            let is_free = |(begin, _): &(Rank, usize)| left.first().is_none_or(|(end, _)| begin <= end);
            let Some((begin, at)) = held.first().copied().filter(is_free) else {
                continue;
            };
            held.remove(&(begin, at));
            moved.push(queue);
            held_by[at] -= 1;
            if held_by[at] == 0 {
                for (queue, _, end) in self.ranks(some[at], respects) {
                    let [_, left] = queues.entry(queue).or_default();
                    left.remove(&(end, at));
                    moved.push(queue);
                }
            }
        }
        held_by
            .iter()
            .position(|&queues| queues > 0)
            .map(|at| some[at].by)
    }

    /// The operation's queues, with its start and end rank in each.
    fn ranks<'s>(&self, shown: &'s Shown, respects: Evidence) -> Vec<(Queue<'s>, Rank, Rank)> {
        let at = |queue, rank| (queue, rank, rank);
        let place = |place: u32| (i64::from(place), false);
        let of_key = |(key, &number)| at(Queue::Key(key), (number, shown.made.is_none()));
        let mut ranks: Vec<_> = shown.numbers.iter().map(of_key).collect();
        if respects >= Evidence::Process {
            ranks.push(at(Queue::Process(shown.process), place(shown.by.0)));
        }
        if respects == Evidence::Realtime {
            ranks.push((Queue::Time, place(self.earliest(shown)), place(shown.completed)));
            let rev = shown.made.flatten().filter(|_| self.across);
            ranks.extend(rev.map(|rev| at(Queue::Revisions, (rev, false))));
        }
        ranks
    }

    /// The earliest point at which the operation, and enough indeterminate increments for its result, had
    /// been invoked.
    fn earliest(&self, shown: &Shown) -> u32 {
        let enough = |(key, &number): (&Value, &i64)| {
            let others = usize::try_from(number)
                .ok()?
                .checked_sub(self.makers_of(key, number, 0) + 1)?;
            self.makers.get(key)?.1.get(others).copied()
        };
        shown
            .numbers
            .iter()
            .filter_map(enough)
            .fold(shown.invoked, u32::max)
    }

    /// Checks real-time order: no operation sees less than one that completed before it began, and no number
    /// is produced twice.
    fn verify_time(&self) -> Result<(), (OpId, String)> {
        let mut moments: Vec<(u32, bool, &Shown)> = Vec::new();
        for shown in &self.shown {
            moments.push((shown.invoked, false, shown));
            moments.push((shown.completed, true, shown));
        }
        moments.cold_sort_by_key(|&(at, completes, _)| (at, completes));
        let mut seen: FxHashMap<&Value, i64> = FxHashMap::default();
        let mut made: FxHashMap<(&Value, i64), OpId> = FxHashMap::default();
        for (_, completes, shown) in moments {
            for (key, &number) in &shown.numbers {
                if completes {
                    let most = seen.entry(key).or_insert(number);
                    *most = number.max(*most);
                    continue;
                }
                let least = seen.get(key).copied().unwrap_or(i64::MIN);
                if number < least || shown.made.is_some() && number == least {
                    return Err((
                        shown.by,
                        format!("key {key} had been at {least} before, but it has {number}"),
                    ));
                }
                if shown.made.is_some()
                    && let Some(other) = made.insert((key, number), shown.by)
                {
                    return Err((
                        shown.by,
                        format!("T{other} also incremented key {key} to {number}"),
                    ));
                }
            }
        }
        self.verify_processes()
    }

    /// Checks process order, which follows the history regardless of timestamps.
    fn verify_processes(&self) -> Result<(), (OpId, String)> {
        let mut seen: FxHashMap<(ProcessId, &Value), i64> = FxHashMap::default();
        for shown in &self.shown {
            for (key, &number) in &shown.numbers {
                let most = seen.get(&(shown.process, key)).copied();
                let is_behind = |most: i64| number < most || shown.made.is_some() && number == most;
                if let Some(most) = most.filter(|&most| is_behind(most)) {
                    let problem = format!("its process had seen key {key} at {most}, and then at {number}");
                    return Err((shown.by, problem));
                }
                seen.insert((shown.process, key), number);
            }
        }
        Ok(())
    }

    /// Checks that of any two reads of the same keys, one is at least as high as the other on every key.
    fn verify_states(&self) -> Result<(), (OpId, String)> {
        let mut groups: BTreeMap<Vec<&Value>, Vec<&Shown>> = BTreeMap::new();
        for shown in self.shown.iter().filter(|shown| shown.made.is_none()) {
            groups
                .entry(shown.numbers.keys().collect())
                .or_default()
                .push(shown);
        }
        for reads in groups.values_mut() {
            // A read that is behind another on every key sorts before it.
            reads.cold_sort_by(|one, other| one.numbers.values().cmp(other.numbers.values()));
            for pair in reads.windows(2) {
                let later = pair[0].numbers.values().zip(pair[1].numbers.values());
                if later.into_iter().any(|(one, other)| one > other) {
                    let problem = format!(
                        "T{} and T{} each saw what the other missed",
                        pair[0].by, pair[1].by
                    );
                    return Err((pair[1].by, problem));
                }
            }
        }
        Ok(())
    }

    /// Checks that revisions increase with a key's numbers, and that a read includes every increment up to
    /// the newest revision that it shows.
    fn verify_revisions(&self) -> Result<(), (OpId, String)> {
        let mut by_key: BTreeMap<&Value, BTreeMap<i64, (i64, OpId)>> = BTreeMap::new();
        for shown in &self.shown {
            if let (Some(Some(rev)), Some((key, &number))) = (shown.made, shown.numbers.iter().next()) {
                by_key.entry(key).or_default().insert(number, (rev, shown.by));
            }
        }
        for (key, made) in &by_key {
            let mut pairs = made.values().tuple_windows();
            if let Some((_, &(_, by))) = pairs.find(|(one, next)| one.0 >= next.0) {
                let problem = format!("the revisions of key {key} do not increase with its value");
                return Err((by, problem));
            }
        }
        if !self.across {
            return Ok(()); // Revisions are per key.
        }
        let mut moments: Vec<(u32, bool, i64, OpId)> = Vec::new();
        for shown in &self.shown {
            let seen = |(key, number): (&Value, &i64)| Some(by_key.get(key)?.get(number)?.0);
            if let Some(Some(rev)) = shown.made {
                moments.push((shown.invoked, false, rev, shown.by));
                moments.push((shown.completed, true, rev, shown.by));
            } else if shown.made.is_none()
                && let Some(rev) = shown.numbers.iter().filter_map(seen).max()
            {
                moments.push((shown.completed, true, rev, shown.by));
            }
        }
        moments.cold_sort();
        let mut newest = None;
        for (_, completes, rev, by) in moments {
            if completes {
                newest = newest.max(Some(rev));
            } else if let Some(newest) = newest.filter(|newest| rev <= *newest) {
                let problem = format!("its revision {rev} is not above {newest}, which is older");
                return Err((by, problem));
            }
        }
        for read in self
            .shown
            .iter()
            .filter(|shown| shown.made.is_none() && shown.numbers.len() > 1)
        {
            let at = |(key, number): (&Value, &i64)| Some(by_key.get(key)?.get(number)?.0);
            let Some(newest) = read.numbers.iter().filter_map(at).max() else {
                continue;
            };
            for (key, number) in &read.numbers {
                let later = by_key.get(key).and_then(|made| made.range(number + 1..).next());
                if let Some((owed, (rev, _))) = later
                    && *rev <= newest
                {
                    return Err((
                        read.by,
                        format!(
                            "it shows revision {newest}, but not that key {key} was {owed} at revision {rev}"
                        ),
                    ));
                }
            }
        }
        Ok(())
    }
}

/// The revision and key of an increment.
fn made(shown: &Shown) -> Option<(i64, &Value)> {
    Some((shown.made.flatten()?, shown.numbers.iter().next()?.0))
}

/// The newest revision among the named increments whose results the read shows.
fn newest(read: &Shown, named: &[&Shown]) -> Option<i64> {
    let shows = |shown: &&Shown| {
        let (rev, of) = made(shown)?;
        (read.numbers.get(of) == shown.numbers.get(of)).then_some(rev)
    };
    named.iter().filter_map(shows).max()
}

/// Whether the read shows one named increment but misses another, of `key`, whose revision is no higher.
fn behind(read: &Shown, named: &[&Shown], key: &Value) -> bool {
    let newest = newest(read, named);
    let owed = |shown: &&Shown| {
        let (rev, of) = made(shown)?;
        (of == key && shown.numbers.get(key) > read.numbers.get(key)).then_some(rev)
    };
    read.made.is_none()
        && read.numbers.contains_key(key)
        && named.iter().filter_map(owed).any(|rev| Some(rev) <= newest)
}
