//! What became of each acknowledged write that a read missed: whether it was lost, or only hidden.
//!
//! Reads at a node that is cut off from the majority prove neither: it may miss a committed write, or show one that
//! will be rolled back.

use std::collections::{BTreeMap, BTreeSet};

use checker::history::{History, Nanos, OpId, Operation, Outcome};

use super::operations::mutates;
use super::timeline::Timeline;
use super::versions::{Key, Read, keys};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fate {
    /// It never appeared again, and the system went on without it.
    Lost,
    /// Some nodes have it and others went on without it.
    Diverged,
    /// It was overwritten, or its key was not read again, before its fate could be determined.
    Undecided,
    /// The system still had it after the miss.
    Hidden,
}

/// An acknowledged write that at least one read missed.
pub(super) struct MissedWrite<'a> {
    pub(super) write: Operation<'a>,
    pub(super) fate: Fate,
    /// The operations that missed it, by invocation.
    pub(super) misses: Vec<Operation<'a>>,
    /// The first miss at a node that was not isolated; if all were isolated, the first miss.
    pub(super) first_miss: Operation<'a>,
    /// The last moment before that miss at which the system may still have had it.
    pub(super) present_at: Nanos,
    /// Whether a read showed later elements of its collection without it, which a node that merely lags never does.
    pub(super) left_gap: bool,
    /// Whether the node of the first miss returned it afterwards.
    pub(super) caught_up: bool,
    /// When a node first returned it that missed it later, which a node that merely lags never does.
    pub(super) retracted_after: Option<Nanos>,
    /// Whether an undecided write is probably lost. That takes two things: it was missed more than once or after a
    /// restart, and it was missed at the leader or at a majority of the nodes.
    pub(super) is_suspect: bool,
    /// The operations that show its fate: the write, its first and last miss, the last read that returned it and, for
    /// a register, the older write that the first miss returned.
    pub(super) witnesses: Vec<Operation<'a>>,
}

/// Every missed write, by invocation. The final reads start at `load_end`. A system that does not promise `real_time`
/// order is allowed to hide writes, so for it only the lost ones are returned.
pub(super) fn missed_writes<'a>(
    history: &'a History,
    timeline: &Timeline<'_>,
    load_end: Nanos,
    real_time: bool,
) -> Vec<MissedWrite<'a>> {
    // A transaction counts once, with the worst fate of its writes.
    let mut by_id: BTreeMap<OpId, MissedWrite<'a>> = BTreeMap::new();
    for key in keys(history) {
        for place in key.missed() {
            let missed = trace(&key, place, timeline, load_end);
            let id = missed.write.id();
            if by_id.get(&id).is_none_or(|known| missed.fate < known.fate) {
                by_id.insert(id, missed);
            }
        }
    }
    let mut all: Vec<MissedWrite<'a>> = by_id.into_values().collect();
    if !real_time {
        all.retain(|missed| missed.fate == Fate::Lost);
    }
    // An overwrite hides the fate of a register write. If no missed write ever reappeared, count the suspects as lost.
    let came_back =
        |missed: &MissedWrite<'_>| missed.fate == Fate::Hidden && !timeline.is_isolated(missed.first_miss);
    if !all.iter().any(came_back) {
        for missed in all.iter_mut().filter(|missed| missed.is_suspect) {
            missed.fate = Fate::Lost;
        }
    }
    all
}

/// The writes that only some nodes kept, if the `proof` misses one of them. Where stale reads are allowed, that tells a
/// replica that breaks the model from one that may lag.
pub(super) fn proved_divergence<'a>(
    history: &'a History,
    timeline: &Timeline<'_>,
    load_end: Nanos,
    proof: &[Operation<'_>],
) -> Vec<MissedWrite<'a>> {
    let mut all = missed_writes(history, timeline, load_end, true);
    all.retain(|missed| missed.fate == Fate::Diverged);
    let is_proved = all
        .iter()
        .flat_map(|missed| &missed.misses)
        .any(|miss| proof.iter().any(|it| it.id() == miss.id()));
    if is_proved { all } else { Vec::new() }
}

fn trace<'a>(key: &Key<'a>, place: usize, timeline: &Timeline<'_>, load_end: Nanos) -> MissedWrite<'a> {
    let write = key.writes[place].operation;
    let start = |read: &Read<'_>| read.operation.invoked_at();
    let is_connected = |read: &&Read<'_>| start(read) >= load_end || !timeline.is_isolated(read.operation);
    let all_misses: Vec<&Read<'a>> = key.reads.iter().filter(|read| key.misses(read, place)).collect();
    let misses: Vec<&Read<'a>> = all_misses.iter().copied().filter(is_connected).collect();
    let first_miss = misses.first().unwrap_or(&all_misses[0]).operation;
    let shows = |read: &&Read<'_>| key.shows(read, place, first_miss.invoked_at());
    let sightings: Vec<&Read<'a>> = key.reads.iter().filter(shows).filter(is_connected).collect();

    let finals = final_states(key, place, &misses, &sightings, load_end);
    let ends_with = |has: bool| finals.values().any(|found| *found == has);
    // A node that stays the only writer, and never misses the write, has not been replaced: the others may only lag.
    let successors = key.writes[place + 1..]
        .iter()
        .filter(|it| it.acknowledged_at().is_some());
    let is_sole_writer = BTreeSet::from_iter(successors.map(|it| it.operation.node()))
        == BTreeSet::from([write.node()])
        && all_misses.iter().all(|it| it.operation.node() != write.node());
    // An overwritten write is not lost just because some nodes end with an even older value.
    let final_reads = key.reads.iter().filter(|read| start(read) >= load_end);
    let final_nodes = BTreeSet::from_iter(final_reads.map(|read| read.operation.node()));
    let is_kept =
        finals.len() * 2 <= final_nodes.len() || is_sole_writer && final_nodes.contains(&write.node());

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
    // If the cluster kept a later write of the node that was cut off, it may have kept this one too.
    let kept_successor = || {
        let sources = key
            .reads
            .iter()
            .filter(is_connected)
            .flat_map(|read| &read.sources);
        let mut later = sources
            .filter(|source| **source > place)
            .map(|source| key.writes[*source].operation);
        later.any(|it| it.outcome() == Outcome::Ok && it.node() == write.node() && timeline.is_cut_off(it))
    };
    let fate = match misses.last() {
        _ if ends_with(true) && ends_with(false) || gap_at_one_node => Fate::Diverged,
        Some(last) if seen_after(last).is_some() => Fate::Hidden,
        Some(_) if ends_with(false) && is_kept && gap.is_none() => Fate::Diverged,
        Some(_) if ends_with(false) || gap.is_some() => Fate::Lost,
        Some(_)
            if sightings.is_empty() && timeline.is_cut_off(write) && !is_sole_writer && !kept_successor() =>
        {
            Fate::Lost
        }
        // The write was seen after its first miss, so it survived. The later misses are put down to a lagging node.
        Some(_) if seen_after(misses[0]).is_some() => Fate::Hidden,
        None if !timeline.is_isolated(write) || !sightings.is_empty() => Fate::Hidden,
        _ => Fate::Undecided,
    };

    let nodes: BTreeSet<_> = misses.iter().map(|read| read.operation.node()).collect();
    let must_have_it = |read: &&Read<'_>| {
        let leader = timeline.leader_at(start(read));
        leader.is_some_and(|leader| Some(&*leader.node) == read.operation.node())
    };
    let mut stops = timeline.faults.iter().filter(|fault| fault.stops_nodes());
    let follows_restart = stops.any(|fault| fault.overlaps(write.invoked_at(), first_miss.invoked_at()));
    let before_miss = sightings.iter().map(|read| start(read));
    let before_miss = before_miss.filter(|at| *at < first_miss.invoked_at());
    let older = misses
        .first()
        .unwrap_or(&all_misses[0])
        .sources
        .iter()
        .filter(|_| !key.is_collection);
    let mut witnesses = vec![write, first_miss];
    witnesses.extend(older.map(|source| key.writes[*source].operation));
    witnesses.extend(
        misses
            .last()
            .into_iter()
            .chain(sightings.last())
            .map(|read| read.operation),
    );
    // A node may forward writes and serve reads itself, so only reads are compared.
    let is_read = |read: &&&Read<'_>| !mutates(read.operation);
    let last_misses: BTreeMap<_, _> = (all_misses.iter().filter(is_read))
        .map(|read| (read.operation.node(), start(read)))
        .collect();
    let retracted = sightings.iter().filter(is_read).filter(|read| {
        let last_miss = last_misses.get(&read.operation.node()).copied();
        read.operation.completed_at() < last_miss
    });
    MissedWrite {
        retracted_after: retracted.map(|read| start(read)).min(),
        witnesses,
        write,
        fate,
        misses: all_misses.iter().map(|read| read.operation).collect(),
        first_miss,
        present_at: before_miss.fold(write.invoked_at(), Nanos::max),
        caught_up: sightings
            .iter()
            .any(|it| it.operation.node() == first_miss.node() && start(it) > first_miss.invoked_at()),
        left_gap: key.is_collection && gap.is_some(),
        is_suspect: fate == Fate::Undecided
            && (misses.len() > 1 || follows_restart)
            && (timeline.is_majority(nodes.len()) && !is_sole_writer || misses.iter().any(must_have_it)),
    }
}

/// Whether each node's last final read shows the write at `place`.
fn final_states<'a>(
    key: &Key<'a>,
    place: usize,
    misses: &[&Read<'a>],
    sightings: &[&Read<'a>],
    load_end: Nanos,
) -> BTreeMap<Option<&'a str>, bool> {
    let start = |read: &Read<'_>| read.operation.invoked_at();
    let mut finals: Vec<(&Read<'a>, bool)> = misses.iter().map(|read| (*read, false)).collect();
    finals.extend(sightings.iter().map(|read| (*read, true)));
    finals.retain(|(read, _)| start(read) >= load_end);
    // A node that returns a newer value afterwards may only have been catching up.
    let has_moved_on = |miss: &Read<'_>| {
        let mut later = key
            .reads
            .iter()
            .filter(|read| Some(start(read)) > miss.operation.completed_at());
        later.any(|read| read.operation.node() == miss.operation.node() && !key.misses(read, place))
    };
    finals.retain(|(read, has)| *has || !has_moved_on(read));
    finals.sort_by_key(|(read, _)| start(read));
    finals
        .iter()
        .map(|(read, has)| (read.operation.node(), *has))
        .collect()
}
