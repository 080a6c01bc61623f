//! Replays the recorded changes to the nodes' files, to find out when each node had a copy of each searched value.
//!
//! A node has a copy while any of its files contains the value, so moving a value from a log into a snapshot does not
//! count as a loss. A temporary file counts only once it has been renamed, because a restarting store would ignore it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use checker::history::Nanos;
use nemesis::disk::{FileChange, FileEvent};
use ordeal_model::disks::DiskEvent;

use super::search::ValueMatcher;
use super::subject::Mentions;

const TEMPORARY: [&str; 4] = [".new", ".tmp", ".temp", ".part"];

/// The file in which a node has a value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Holding {
    pub(super) path: String,
    /// Whether the value has been synced in this file or in another.
    pub(super) is_synced: bool,
}

/// A change in one node's copy of a value: it was written, synced, moved to another file or removed.
#[derive(Debug, Clone)]
pub(super) struct Step<'a> {
    pub(super) at: Nanos,
    pub(super) event: &'a FileEvent,
    /// `None` if the event removed the node's last copy.
    pub(super) holding: Option<Holding>,
}

/// All changes to one node's copy of one value, in order of time.
#[derive(Debug, Clone, Default)]
pub(super) struct Track<'a>(pub(super) Vec<Step<'a>>);

impl<'a> Track<'a> {
    /// The last step up to `at`.
    pub(super) fn step(&self, at: Nanos) -> Option<&Step<'a>> {
        self.0.iter().rfind(|step| step.at <= at)
    }

    pub(super) fn holding(&self, at: Nanos) -> Option<&Holding> {
        self.step(at)?.holding.as_ref()
    }

    /// Returns the step that removed the node's last copy, if the node once had a copy but has none at `at`.
    pub(super) fn loss(&self, at: Nanos) -> Option<&Step<'a>> {
        self.step(at).filter(|step| step.holding.is_none())
    }
}

/// For each node, the track of each value that it ever had.
pub(super) struct Copies<'a>(Vec<Disk<'a>>);

#[derive(Default)]
struct Disk<'a> {
    /// The files that contain one of the values, by inode.
    files: BTreeMap<u64, File>,
    tracks: BTreeMap<i64, Track<'a>>,
}

#[derive(Default)]
struct File {
    path: String,
    occurrences: Vec<Occurrence>,
}

struct Occurrence {
    value: i64,
    bytes: Range<u64>,
    /// The number of the file call that wrote these bytes. `None` after a failed sync of the file, so that no later
    /// sync marks them as synced.
    call: Option<usize>,
    is_synced: bool,
}

/// The value to follow, and the cas operations that can put that value into a file without storing it.
pub(super) type Target<'m> = (i64, &'m Mentions);

impl<'a> Copies<'a> {
    pub(super) fn of(
        events: &'a [DiskEvent],
        nodes: usize,
        search: &ValueMatcher,
        target: Target<'_>,
    ) -> Self {
        let mut disks = Vec::from_iter((0..nodes).map(|_| Disk::default()));
        for event in events {
            if let Some(disk) = disks.get_mut(event.node) {
                disk.apply(event, search, target);
            }
        }
        Self(disks)
    }

    /// The value's track at each node.
    pub(super) fn tracks(&self, value: i64) -> Vec<Track<'a>> {
        let track = |disk: &Disk<'a>| disk.tracks.get(&value).cloned().unwrap_or_default();
        self.0.iter().map(track).collect()
    }
}

impl<'a> Disk<'a> {
    fn apply(
        &mut self,
        DiskEvent {
            at_ns, file: event, ..
        }: &'a DiskEvent,
        search: &ValueMatcher,
        target: Target<'_>,
    ) {
        let mut changed = BTreeSet::new();
        match event.inode {
            Some(inode) => {
                let file = self.files.entry(inode).or_default();
                file.apply(event, search, &mut changed);
                if file.occurrences.is_empty() {
                    self.files.remove(&inode);
                }
            }
            None => (self.files.values_mut()).for_each(|file| file.apply(event, search, &mut changed)),
        }
        for value in &changed {
            let holding = self.holding(*value, target);
            let track = &mut self.tracks.entry(*value).or_default().0;
            if track.last().and_then(|step| step.holding.as_ref()) != holding.as_ref() {
                let at = Nanos(*at_ns);
                track.push(Step { at, event, holding });
            }
        }
        // A logged cas may reach the file in several writes. Its expected value then looks like a copy until its new
        // value follows, so remove the steps that were recorded for that false copy.
        let (value, Mentions { companions, since }) = target;
        if !changed.is_disjoint(companions) && self.holding(value, target).is_none() {
            let track = &mut self.tracks.entry(value).or_default().0;
            let is_mention = |step: &mut Step<'_>| step.holding.is_some() && Some(step.at) > *since;
            while track.pop_if(is_mention).is_some() {}
        }
    }

    fn holding(&self, value: i64, (mentioned, mentions): Target<'_>) -> Option<Holding> {
        let has_copy = |file: &&File| {
            let count = |is_wanted: &dyn Fn(i64) -> bool| {
                file.occurrences.iter().filter(|it| is_wanted(it.value)).count()
            };
            !TEMPORARY.iter().any(|suffix| file.path.ends_with(suffix))
                && count(&|it| it == value)
                    > count(&|it| value == mentioned && mentions.companions.contains(&it))
        };
        let files = Vec::from_iter(self.files.values().filter(has_copy));
        let last = self
            .tracks
            .get(&value)
            .and_then(|track| track.0.last()?.holding.as_ref());
        let same = files
            .iter()
            .find(|file| last.is_some_and(|it| it.path == file.path));
        let mut occurrences = files.iter().flat_map(|file| &file.occurrences);
        Some(Holding {
            path: same.or(files.first())?.path.clone(),
            is_synced: occurrences.any(|it| it.value == value && it.is_synced),
        })
    }
}

impl File {
    /// Applies an event to this file, and adds the values whose occurrences it may have changed to `changed`.
    fn apply(&mut self, event: &FileEvent, search: &ValueMatcher, changed: &mut BTreeSet<i64>) {
        match &event.change {
            FileChange::Write { bytes, data_from, .. } => {
                let in_file = |place: usize| data_from.saturating_add(place as u64);
                let found = search.find(&event.data).into_iter();
                let found = found.map(|(value, at)| (value, in_file(at.start)..in_file(at.end)));
                self.overwrite(bytes, found.collect(), event.call, changed);
            }
            FileChange::Erase(bytes) => self.overwrite(bytes, Vec::new(), event.call, changed),
            FileChange::Rename => changed.extend(self.occurrences.iter().map(|it| it.value)),
            FileChange::Sync { bytes, began } => {
                for it in self.occurrences.iter_mut().filter(|it| !it.is_synced) {
                    let is_covered = bytes.start <= it.bytes.start && it.bytes.end <= bytes.end;
                    it.is_synced = is_covered && it.call.is_some_and(|call| call <= *began);
                    changed.insert(it.value);
                }
            }
            FileChange::FailedSync => self.occurrences.iter_mut().for_each(|it| it.call = None),
        }
        if event.inode.is_some() {
            self.path.clone_from(&event.path);
        }
    }

    /// Replaces the occurrences that overlap `bytes` by those `found` there. A synced occurrence stays synced if the
    /// same value is written again at the same offset.
    fn overwrite(
        &mut self,
        bytes: &Range<u64>,
        mut found: Vec<(i64, Range<u64>)>,
        call: usize,
        changed: &mut BTreeSet<i64>,
    ) {
        let overlaps = |other: &Range<u64>| other.start < bytes.end && bytes.start < other.end;
        found.retain(|(_, at)| overlaps(at));
        let mut synced = BTreeSet::new();
        for old in self.occurrences.extract_if(.., |it| overlaps(&it.bytes)) {
            changed.insert(old.value);
            synced.extend(old.is_synced.then_some((old.value, old.bytes.start)));
        }
        for (value, bytes) in found {
            changed.insert(value);
            self.occurrences.push(Occurrence {
                value,
                is_synced: synced.contains(&(value, bytes.start)),
                bytes,
                call: Some(call),
            });
        }
    }
}
