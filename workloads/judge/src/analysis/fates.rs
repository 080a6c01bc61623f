//! What became of each acknowledged write that a read missed: whether it was lost, or only hidden.
//!
//! A write counts as lost only if it is still missing after recovery. Nodes count as diverged only if they still
//! disagree after they have had time to catch up. Reads at a node that is cut off from the majority prove nothing: the
//! node may miss a committed write, or return one that will be rolled back.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use checker::history::{History, Nanos, OpId, Operation, Outcome};

use super::summary::Conduct;
use super::timeline::Timeline;
use super::versions::{Key, Read, ReadIndex, keys};

/// How long a node gets to catch up with a write, in nanoseconds. The time starts when the write is acknowledged or
/// when the node last rejoins, whichever is later.
const CATCH_UP_NS: u64 = 5_000_000_000;
/// If at least this many cas operations miss a write and no read misses any, the bug is assumed to be in the cas
/// comparison, and the writes are not reported as missed. See `is_missed_only_by_cas`.
const MANY_MISSES: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fate {
    /// It never appeared again, and the system went on without it.
    Lost,
    /// Some nodes have the write or a later one, and others still lack it after they have had time to catch up.
    Diverged,
    /// It was overwritten, or its key was not read again, before its fate could be determined.
    Undecided,
    /// The system still had it after the miss.
    Hidden,
}

/// An acknowledged write that at least one read missed.
pub struct MissedWrite<'a> {
    pub write: Operation<'a>,
    pub fate: Fate,
    /// Whether any read returned it. Otherwise its fate is inferred, for example from reads of later writes.
    pub was_returned: bool,
    /// The operations that missed it, by invocation.
    pub misses: Vec<Operation<'a>>,
    /// The first miss at a node that was not isolated; if all were isolated, the first miss.
    pub first_miss: Operation<'a>,
    /// The miss that ended first, at any node.
    pub earliest_miss: Operation<'a>,
    /// The miss by which the write's fate was settled, so that no later fault is needed to explain that fate. For a
    /// lost or diverged write, this is the first miss at a node that was not isolated after which the write stayed
    /// missing. Otherwise it is `earliest_miss`.
    pub decisive_miss: Operation<'a>,
    /// Whether a later write replaced this one while it was missing. No read can then show that it is gone for good.
    pub is_overwritten: bool,
    /// The last moment before `first_miss` at which the system may still have had the write.
    pub(crate) present_at: Nanos,
    /// Whether the write's fate is undecided but it looks lost: a partitioned node acknowledged it, or the leader or a
    /// majority missed it.
    pub is_suspect: bool,
    /// If a node missed the write after restarting, and the leader or a majority missed the write from then on: the
    /// time at which that node was stopped.
    missed_after_stop: Option<Nanos>,
    /// Whether a read shows that a later write was applied to a state that lacked this write.
    is_built_over: bool,
    /// One entry for each node whose final reads all miss the write: true if that node has had time to catch up.
    lagging: Vec<bool>,
    /// The operations that prove the write's fate: the write itself, `earliest_miss` and `decisive_miss`, the older
    /// writes that those two reads returned, a read that returned this write and, if the write diverged, its last miss.
    pub witnesses: Vec<Operation<'a>>,
}

/// Summarizes the writes that the final reads have missed so far, but that may still appear if the reads are repeated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Backlog {
    /// The number of missing writes. A write counts once for each node that lacks it.
    pub missing: usize,
    /// Whether some node that lacks a write has not yet had time to catch up.
    pub is_recent: bool,
}

impl Backlog {
    /// Computes the backlog of `history`. Returns an empty backlog if the history already proves a loss that
    /// replication delay cannot explain, because repeating the final reads would then be pointless.
    pub fn of(history: &History) -> Self {
        let conduct = Conduct::of(history);
        let all = missed_writes(history, &Timeline::of(history, &conduct), &conduct, true);
        let came_back = all.iter().any(|it| it.fate == Fate::Hidden);
        let is_proved =
            |it: &MissedWrite<'_>| it.is_built_over || it.missed_after_stop.is_some() && !came_back;
        let has_loss = all.iter().any(|it| it.fate == Fate::Lost && is_proved(it));
        let mut lagging = all.iter().filter(|_| !has_loss).flat_map(|it| &it.lagging);
        Self {
            missing: lagging.clone().count(),
            is_recent: lagging.any(|had_time| !had_time),
        }
    }
}

/// Every missed write, in order of invocation. A system that does not promise `real_time` order may hide writes
/// temporarily, so for such a system only the lost writes are returned.
pub(crate) fn missed_writes<'a>(
    history: &'a History,
    timeline: &Timeline<'_>,
    conduct: &Conduct,
    real_time: bool,
) -> Vec<MissedWrite<'a>> {
    // A transaction counts once, with the worst fate of its writes.
    let mut by_id: BTreeMap<OpId, MissedWrite<'a>> = BTreeMap::new();
    let load_end = super::summary::final_reads_start(history, conduct);
    let keys = keys(history);
    for key in &keys {
        let summary = LazyCell::new(|| KeySummary::of(key, load_end));
        for place in key.missed() {
            let missed = trace(key, &summary, place, timeline, conduct, load_end);
            let id = missed.write.id();
            if by_id.get(&id).is_none_or(|known| missed.fate < known.fate) {
                by_id.insert(id, missed);
            }
        }
    }
    let mut all: Vec<MissedWrite<'a>> = by_id.into_values().collect();
    if is_missed_only_by_cas(history, &all) {
        all.clear();
    }
    if !real_time {
        all.retain(|missed| missed.fate == Fate::Lost);
    }
    // A write that is lost at a restart is often overwritten before the final reads, which leaves its fate undecided. A
    // node that recovers slowly also misses writes after a restart, but some of those reappear later. So if no missed
    // write ever reappeared, count the writes that were missed after a restart as lost. An overwritten write had little
    // time to reappear, so it needs more evidence: more than one read must have missed a write, and no newer write may
    // have survived the restart.
    let came_back = (all.iter()).any(|it| it.fate == Fate::Hidden && !timeline.is_isolated(it.first_miss));
    let misses = BTreeSet::from_iter(all.iter().flat_map(|it| &it.misses).map(|it| it.id()));
    let returned = LazyCell::new(|| last_returned(&keys));
    for missed in all.iter_mut().filter(|it| it.fate == Fate::Undecided) {
        if let Some(stop) = missed.missed_after_stop.filter(|_| !came_back)
            && (!missed.is_overwritten || misses.len() > 1 && !has_newer_survivor(missed, stop, &returned))
        {
            missed.fate = Fate::Lost;
        }
        missed.is_suspect &=
            missed.fate == Fate::Undecided && (!came_back || timeline.is_cut_off(missed.write));
    }
    all
}

/// Returns each acknowledged write that some read returned, paired with the invocation time of the last such read. The
/// writes are sorted by their own invocation.
fn last_returned<'a>(keys: &[Key<'a>]) -> Vec<(Operation<'a>, Nanos)> {
    let mut returned = BTreeMap::new();
    for key in keys {
        for read in &key.reads {
            let writes = read.sources.iter().map(|place| &key.writes[*place]);
            for write in writes.filter(|it| it.acknowledged_at().is_some()) {
                returned.insert(
                    write.operation.id(),
                    (write.operation, read.operation.invoked_at()),
                );
            }
        }
    }
    returned.into_values().collect()
}

/// Whether some write that was made after `missed` and acknowledged before the node's `stop` was still being returned
/// by reads once `missed` had gone missing. A restart usually loses the newest writes, so such a survivor suggests a
/// slow recovery rather than a loss.
fn has_newer_survivor(missed: &MissedWrite<'_>, stop: Nanos, returned: &[(Operation<'_>, Nanos)]) -> bool {
    let first =
        returned.partition_point(|(write, _)| Some(write.invoked_at()) <= missed.write.completed_at());
    let mut newer = (returned[first..].iter()).take_while(|(write, _)| write.invoked_at() < stop);
    newer.any(|(write, seen)| write.completed_at() < Some(stop) && *seen >= missed.first_miss.invoked_at())
}

/// Whether many writes were missed, but only ever by successful cas operations, although the history has more reads
/// than cas operations. If the writes were lost, some reads would have missed them too, so the bug is in the cas
/// comparison.
fn is_missed_only_by_cas(history: &History, missed: &[MissedWrite<'_>]) -> bool {
    let is_ok = |it: Operation<'_>, f| it.f() == f && it.outcome() == Outcome::Ok;
    let count = |f| history.operations().filter(|it| is_ok(*it, f)).count();
    let misses = || missed.iter().flat_map(|it| &it.misses);
    misses().all(|it| is_ok(*it, "cas"))
        && BTreeSet::from_iter(misses().map(|it| it.id())).len() >= MANY_MISSES
        && count("get") > count("cas")
}

/// The writes that only some nodes kept, if the `proof` misses one of them. Where stale reads are allowed, that tells a
/// replica that breaks the model from one that may lag.
pub(crate) fn proved_divergence<'a>(
    history: &'a History,
    timeline: &Timeline<'_>,
    conduct: &Conduct,
    proof: &[Operation<'_>],
) -> Vec<MissedWrite<'a>> {
    let mut all = missed_writes(history, timeline, conduct, true);
    all.retain(|missed| missed.fate == Fate::Diverged);
    let is_proved = all
        .iter()
        .flat_map(|missed| &missed.misses)
        .any(|miss| proof.iter().any(|it| it.id() == miss.id()));
    if is_proved { all } else { Vec::new() }
}

/// What `trace` needs to know about a whole key. It is computed once, because a key can have many missed writes.
struct KeySummary<'k, 'a> {
    reads: ReadIndex<'k, 'a>,
    /// The number of final reads at each node.
    final_reads: BTreeMap<Option<&'a str>, usize>,
    /// The index of the last write that each node acknowledged.
    last_writes: BTreeMap<Option<&'a str>, usize>,
    /// For each write, the last acknowledgement of any write after it.
    replaced_at: Vec<Option<Nanos>>,
    /// For each write, whether any read returned it.
    is_returned: Vec<bool>,
}

impl<'k, 'a> KeySummary<'k, 'a> {
    fn of(key: &'k Key<'a>, load_end: Nanos) -> Self {
        let (mut final_reads, mut is_returned) = (BTreeMap::new(), vec![false; key.writes.len()]);
        for read in &key.reads {
            if read.operation.invoked_at() >= load_end {
                *final_reads.entry(read.operation.node()).or_default() += 1;
            }
            read.sources.iter().for_each(|place| is_returned[*place] = true);
        }
        let (mut last_writes, mut replaced_at) = (BTreeMap::new(), vec![None; key.writes.len()]);
        let mut latest = None;
        for (place, write) in key.writes.iter().enumerate().rev() {
            replaced_at[place] = latest;
            latest = latest.max(write.acknowledged_at());
            if write.acknowledged_at().is_some() {
                last_writes.entry(write.operation.node()).or_insert(place);
            }
        }
        Self {
            reads: ReadIndex::of(key),
            final_reads,
            last_writes,
            replaced_at,
            is_returned,
        }
    }
}

fn trace<'a>(
    key: &Key<'a>,
    summary: &KeySummary<'_, 'a>,
    place: usize,
    timeline: &Timeline<'_>,
    conduct: &Conduct,
    load_end: Nanos,
) -> MissedWrite<'a> {
    let write = key.writes[place].operation;
    let start = |read: &Read<'_>| read.operation.invoked_at();
    let is_connected = |read: &&Read<'_>| start(read) >= load_end || !timeline.is_isolated(read.operation);
    let all_misses: Vec<&Read<'a>> = summary.reads.misses(place).collect();
    let misses: Vec<&Read<'a>> = all_misses.iter().copied().filter(is_connected).collect();
    let first_miss = misses.first().unwrap_or(&all_misses[0]).operation;
    // Of the sightings that ended before both the first miss and the final reads, only the last one matters.
    let split = start(all_misses[0]).min(load_end);
    let (mut early, late) = summary.reads.sightings(place, first_miss.invoked_at(), split);
    let last_early = early.rfind(is_connected).into_iter();
    let sightings: Vec<&Read<'a>> = last_early.chain(late.filter(is_connected)).collect();

    let finals = final_states(&summary.final_reads, &misses, &sightings, load_end);
    let ends_with = |has: bool| finals.values().any(|found| *found == has);
    // A node that stays the only writer, and never misses the write, has not been replaced: the others may only lag.
    let later_writers = summary.last_writes.iter().filter(|(_, last)| **last > place);
    let later_writers = later_writers.map(|(node, _)| node).chain(&key.later_writers);
    let is_sole_writer =
        later_writers.eq([&write.node()]) && all_misses.iter().all(|it| it.operation.node() != write.node());
    // An overwritten write is not lost just because some nodes end with an even older value.
    let is_kept = finals.len() < summary.final_reads.len();

    let seen_after = |miss: &Read<'_>| {
        let later = |sighting: &&&Read<'_>| sighting.operation.completed_at() > Some(start(miss));
        sightings
            .iter()
            .rfind(later)
            .map(|sighting| sighting.operation.node())
    };
    let gap = misses.iter().rfind(|read| key.builds_over(read, place));
    // A replica that merely lags returns a prefix of a collection, never one with a gap.
    let gap_at_one_node = gap.is_some_and(|gap| {
        let node = gap.operation.node();
        key.is_collection
            && finals.get(&node) != Some(&true)
            && seen_after(gap).is_some_and(|other| other != node)
    });
    // Whether a node still missed the write after it had time to catch up. This takes at least two misses, because a
    // single read may be stale.
    let had_time = |node: Option<&str>| {
        let own = Vec::from_iter(misses.iter().filter(|it| it.operation.node() == node));
        let [_, .., last] = own[..] else { return false };
        let rejoin = node.and_then(|node| timeline.last_rejoin(node, start(last)));
        (write.completed_at().max(rejoin)).is_some_and(|since| since.0 + CATCH_UP_NS <= start(last).0)
    };
    let lagging = finals.iter().filter(|(_, has)| !**has);
    let lagging = Vec::from_iter(lagging.map(|(node, _)| had_time(*node)));
    let is_at_leader = |read: &&Read<'_>| {
        let leader = timeline.leader_at(start(read));
        leader.is_some_and(|leader| Some(&*leader.node) == read.operation.node())
    };
    // Do not declare a write lost while a node has not recovered, because that node may hold the only copy. The
    // exception is a write that a final read at the leader misses.
    let has_recovered = conduct.not_ready.is_empty() && conduct.crashes.is_empty()
        || misses.iter().any(|it| start(it) >= load_end && is_at_leader(it));
    let is_elsewhere = ends_with(true) || is_kept && gap.is_none();
    let fate = match misses.last() {
        _ if gap_at_one_node || is_elsewhere && lagging.contains(&true) => Fate::Diverged,
        Some(last) if ends_with(true) || seen_after(last).is_some() => Fate::Hidden,
        Some(_) if gap.is_some() || ends_with(false) && !is_kept && has_recovered => Fate::Lost,
        // The write was seen after its first miss, so it survived. The later misses are put down to a lagging node.
        Some(_) if seen_after(misses[0]).is_some() => Fate::Hidden,
        None if !timeline.is_isolated(write) || !sightings.is_empty() => Fate::Hidden,
        _ => Fate::Undecided,
    };

    let is_widespread = |misses: &[&Read<'_>]| {
        let nodes = BTreeSet::from_iter(misses.iter().map(|read| read.operation.node()));
        timeline.is_majority(nodes.len()) && !is_sole_writer || misses.iter().any(is_at_leader)
    };
    let stop_before = |read: &&Read<'_>| {
        let stop = timeline.last_stop(read.operation.node()?, start(read))?;
        (stop.overlaps(write.invoked_at(), first_miss.invoked_at())).then_some(Nanos(stop.record.from_ns))
    };
    let recovered = misses.iter().position(|read| stop_before(read).is_some());
    let missed_after_stop = (recovered.filter(|first| is_widespread(&misses[*first..])))
        .and_then(|first| stop_before(&misses[first]));
    let before_miss = sightings.iter().map(|read| start(read));
    let before_miss = before_miss.filter(|at| *at < first_miss.invoked_at());
    let earliest = first_to_end(all_misses.iter().copied()).unwrap_or(all_misses[0]);
    let decisive = decisive_miss(fate, &misses, &sightings).unwrap_or(earliest);
    let last_miss = all_misses[all_misses.len() - 1];
    let later_reads = &key.reads[summary.reads.first_open(start(last_miss))..];
    let is_newer = |read: &Read<'_>| start(read) > start(last_miss) && !key.lacks(read, place);
    let is_overwritten = fate == Fate::Undecided
        && !key.is_collection
        && (summary.replaced_at[place] > Some(start(last_miss)) || later_reads.iter().any(is_newer));

    let sighting = match fate {
        Fate::Hidden => sightings.iter().find(|read| start(read) > start(decisive)),
        _ => sightings.last(),
    };
    let confirmation = misses.last().filter(|_| fate == Fate::Diverged);
    let mut witnesses = vec![write, earliest.operation, decisive.operation];
    if !key.is_collection {
        let older = earliest.sources.iter().chain(&decisive.sources);
        witnesses.extend(older.map(|source| key.writes[*source].operation));
    }
    witnesses.extend(
        sighting
            .into_iter()
            .chain(confirmation)
            .map(|read| read.operation),
    );
    MissedWrite {
        witnesses,
        earliest_miss: earliest.operation,
        decisive_miss: decisive.operation,
        is_overwritten,
        write,
        fate,
        was_returned: summary.is_returned[place],
        misses: all_misses.iter().map(|read| read.operation).collect(),
        first_miss,
        present_at: before_miss.fold(write.invoked_at(), Nanos::max),
        is_suspect: fate == Fate::Undecided
            && (misses.len() > 1 && is_widespread(&misses)
                || ends_with(false) && !is_kept
                || sightings.is_empty() && timeline.is_cut_off(write)),
        missed_after_stop,
        is_built_over: gap.is_some(),
        lagging,
    }
}

fn first_to_end<'r, 'a>(reads: impl Iterator<Item = &'r Read<'a>>) -> Option<&'r Read<'a>> {
    reads.min_by_key(|read| read.operation.completed_at())
}

/// Returns the first of the `misses` after which no read returned the write again: at any node if the write is lost, or
/// at the same node if it diverged. `None` for the other fates.
fn decisive_miss<'r, 'a>(
    fate: Fate,
    misses: &[&'r Read<'a>],
    sightings: &[&Read<'a>],
) -> Option<&'r Read<'a>> {
    let mut last_seen = BTreeMap::new();
    let place = |read: &Read<'a>| read.operation.node().filter(|_| fate == Fate::Diverged);
    for read in sightings {
        last_seen.insert(place(read), read.operation.invoked_at());
    }
    let stays_missing =
        |miss: &&Read<'a>| last_seen.get(&place(miss)).copied() < miss.operation.completed_at();
    first_to_end(misses.iter().copied().filter(stays_missing))
        .filter(|_| matches!(fate, Fate::Lost | Fate::Diverged))
}

/// Maps each node to whether any of its final reads shows a write. A node is omitted if its final reads neither show the
/// write nor all miss it. `final_reads` is the number of final reads at each node.
fn final_states<'a>(
    final_reads: &BTreeMap<Option<&'a str>, usize>,
    misses: &[&Read<'a>],
    sightings: &[&Read<'a>],
    load_end: Nanos,
) -> BTreeMap<Option<&'a str>, bool> {
    let final_node =
        |read: &&Read<'a>| (read.operation.invoked_at() >= load_end).then(|| read.operation.node());
    let mut final_misses = BTreeMap::new();
    for node in misses.iter().filter_map(final_node) {
        *final_misses.entry(node).or_insert(0) += 1;
    }
    // Ignore a miss if another final read at the same node does not miss the write. That node was only catching up, or
    // served a stale read.
    final_misses.retain(|node, count| final_reads[node] == *count);
    let mut finals = BTreeMap::from_iter(final_misses.into_keys().map(|node| (node, false)));
    finals.extend(sightings.iter().filter_map(final_node).map(|node| (node, true)));
    finals
}
