//! The ordered log of a disk's calls, and its replay.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::path::PathBuf;
use std::time::Instant;

use super::call::{Call, SyncScope};
use super::image::{Change, Entry, Image, Inode};
use super::model::Model;
use super::pages::PAGE;
use super::states::Deviation;

/// What a call costs in memory besides its data, in bytes.
const CALL_BYTES: u64 = 256;

/// Every call that changed a disk, in order.
#[derive(Debug)]
pub struct Trace {
    start: Model,
    calls: Vec<(Instant, Call)>,
    /// The modification times that were set, by the number of calls before them and the inode.
    times: BTreeMap<(usize, Inode), u64>,
    /// The bytes that may still be recorded; `None` once a call did not fit.
    room: Option<u64>,
    pub(crate) unmodelled: BTreeSet<String>,
    pub(crate) unseen: Unseen,
}

/// The calls that a disk could not observe, each with the reason and the remedy.
#[derive(Clone, Debug, Default)]
pub(crate) struct Unseen {
    /// `sync`, `syncfs` and `sync_file_range`.
    pub(crate) syncs: Option<String>,
    /// The range of an `msync`, which then looks like `fdatasync`.
    pub(crate) ranges: Option<String>,
}

/// The start of the sentence by which a disk reports that it may take synced data for unsynced. Histories record it.
pub const UNSEEN_SYNCS: &str = "the simulated disk sees neither `sync`, `syncfs`";

/// A call, in words.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TracedCall {
    /// When it took effect.
    pub at: Instant,
    /// What it did, such as `write` or `rename`.
    pub verb: &'static str,
    /// The file or directory that it concerns.
    pub inode: Option<u64>,
    /// The path of that inode after the call, or its last path.
    pub path: String,
    /// The offset and length, the former name, or the like.
    pub detail: String,
    /// The number of bytes that it writes.
    pub bytes: usize,
    /// Whether it makes something durable.
    pub is_sync: bool,
    /// Whether it writes back a memory map. The process had made that change at an unknown, earlier time.
    pub is_mapped: bool,
    /// Whether it is the start of a write that the kernel has split, so that the next call is its rest.
    pub is_split: bool,
}

impl Trace {
    pub(crate) fn new(start: Model, limit: u64) -> Trace {
        Trace {
            start,
            times: BTreeMap::new(),
            calls: Vec::new(),
            room: Some(limit),
            unmodelled: BTreeSet::new(),
            unseen: Unseen::default(),
        }
    }

    pub(crate) fn push(&mut self, call: Call, at: Instant) {
        let data = if let Call::Write { data, .. } = &call {
            data.len()
        } else {
            0
        };
        self.room = self
            .room
            .and_then(|room| room.checked_sub(CALL_BYTES + data as u64));
        if self.room.is_some() {
            self.calls.push((at, call));
        }
    }

    /// Records a modification time, as a part of the last call.
    pub(crate) fn touch(&mut self, inode: Inode, modified_ns: u64) {
        self.times.insert((self.calls.len(), inode), modified_ns);
    }

    /// Whether all calls fitted into the limit on recorded bytes.
    pub fn is_complete(&self) -> bool {
        self.room.is_some()
    }

    /// Sentences about the calls that the disk refused or could not see.
    pub fn unmodelled(&self) -> impl Iterator<Item = &str> {
        self.unmodelled.iter().map(String::as_str)
    }

    /// Whether a file that is written through a memory map gets a sync that may have been an `msync`.
    pub(super) fn may_have_msync(&self) -> bool {
        let (mut mapped, mut synced) = (BTreeSet::new(), BTreeSet::new());
        for (_, call) in &self.calls {
            match call {
                Call::Write { inode, is_mapped, .. } if *is_mapped => mapped.insert(inode),
                Call::Sync { inode, scope, .. } if *scope == SyncScope::Data => synced.insert(inode),
                _ => continue,
            };
        }
        !mapped.is_disjoint(&synced)
    }

    /// The disk before the first call.
    pub fn replay(&self) -> Replay<'_> {
        Replay {
            trace: self,
            model: self.start.clone(),
        }
    }

    /// The calls in words. Call number 1 comes first.
    pub fn describe(&self) -> Vec<TracedCall> {
        let mut paths = Paths::of(&self.start.live);
        let describe = |(place, (at, call)): (usize, &(Instant, Call))| {
            let (verb, inode, detail) = paths.follow(call);
            TracedCall {
                at: *at,
                verb,
                inode,
                path: paths.of_call(call, inode),
                detail,
                bytes: if let Call::Write { data, .. } = call {
                    data.len()
                } else {
                    0
                },
                is_sync: call.is_sync(),
                is_mapped: matches!(call, Call::Write { is_mapped: true, .. }),
                is_split: self
                    .calls
                    .get(place + 1)
                    .is_some_and(|(_, next)| is_split(call, next)),
            }
        };
        self.calls.iter().enumerate().map(describe).collect()
    }
}

/// Whether `call` and `next` look like two parts of one write. FUSE sends the first page of a write separately if that
/// page is not cached and the write covers only its end.
fn is_split(call: &Call, next: &Call) -> bool {
    let (
        Call::Write {
            inode, offset, data, ..
        },
        Call::Write {
            inode: other,
            offset: rest,
            ..
        },
    ) = (call, next)
    else {
        return false;
    };
    inode == other
        && offset + data.len() as u64 == *rest
        && rest.is_multiple_of(PAGE as u64)
        && data.len() < PAGE
}

/// The latest calls to a disk in words. Unlike a [`Trace`], it holds no data and outlasts power failures.
#[derive(Debug, Default)]
pub(crate) struct CallLog {
    pub(crate) paths: Paths,
    pub(crate) calls: VecDeque<(Instant, String)>,
}

impl CallLog {
    const MOST_CALLS: usize = 100_000;

    pub(crate) fn new(image: &Image) -> Self {
        let (paths, calls) = (Paths::of(image), VecDeque::new());
        Self { paths, calls }
    }

    /// Continues on a disk with these contents.
    pub(crate) fn restart(&mut self, image: &Image) {
        self.paths = Paths::of(image);
    }

    pub(crate) fn push(&mut self, call: &Call, at: Instant) {
        if self.calls.len() == Self::MOST_CALLS {
            self.calls.pop_front();
        }
        self.calls.push_back((at, self.paths.describe(call)));
    }
}

/// The names of each inode, the latest last. An inode that has lost all its names keeps the last.
#[derive(Debug, Default)]
pub(crate) struct Paths(BTreeMap<Inode, Vec<Entry>>);

impl Paths {
    pub(super) fn of(image: &Image) -> Paths {
        let mut paths = Paths::default();
        for (path, inode, _) in image.walk() {
            paths.rename(inode, None, image.entry_of(&path).as_ref());
        }
        paths
    }

    fn rename(&mut self, inode: Inode, from: Option<&Entry>, to: Option<&Entry>) {
        let names = self.0.entry(inode).or_default();
        names.extend(to.cloned());
        if names.len() > 1 {
            names.retain(|name| Some(name) != from);
        }
    }

    pub(crate) fn get(&self, inode: Inode) -> String {
        match self.0.get(&inode).and_then(|names| names.last()) {
            Some(entry) => self.of_entry(entry),
            None if inode == super::ROOT => ".".to_owned(),
            None => "(unnamed)".to_owned(),
        }
    }

    /// Drops the last name of an inode that has been deleted.
    pub(super) fn forget(&mut self, inode: Inode) {
        self.0.remove(&inode);
    }

    /// Updates the paths with any name that `call` creates or changes, and returns a description of the call.
    pub(super) fn describe(&mut self, call: &Call) -> String {
        let (verb, inode, detail) = self.follow(call);
        format!("{verb} {} {detail}", self.of_call(call, inode))
    }

    fn of_call(&self, call: &Call, inode: Option<Inode>) -> String {
        match call {
            Call::Change(Change::Unlink { entry, .. }) => self.of_entry(entry),
            _ => inode.map(|inode| self.get(inode)).unwrap_or_default(),
        }
    }

    pub(crate) fn of_entry(&self, entry: &Entry) -> String {
        let above = std::iter::successors(Some(entry), |entry| self.0.get(&entry.folder)?.last());
        let names: Vec<_> = above.take(self.0.len() + 1).map(|entry| &entry.name).collect();
        PathBuf::from_iter(names.into_iter().rev()).display().to_string()
    }

    /// Notes the names that `call` gives. Returns its verb, inode and detail.
    fn follow(&mut self, call: &Call) -> (&'static str, Option<Inode>, String) {
        let (verb, inode, detail) = match call {
            Call::Create { inode, node, entry } => {
                self.rename(*inode, None, entry.as_ref());
                (
                    if node.is_folder() { "mkdir" } else { "create" },
                    *inode,
                    String::new(),
                )
            }
            Call::Change(change) => {
                let (verb, detail) = self.follow_change(change);
                (verb, change.inode(), detail)
            }
            Call::Write {
                inode, offset, data, ..
            } => ("write", *inode, format!("{} bytes at {offset}", data.len())),
            Call::Sync { inode, scope, .. } => {
                let range = |pages: &Range<u64>| format!("pages {} to {}", pages.start, pages.end - 1);
                match scope {
                    SyncScope::All => ("fsync", *inode, String::new()),
                    SyncScope::Data => ("fdatasync", *inode, String::new()),
                    SyncScope::Pages(pages) => ("msync", *inode, range(pages)),
                    SyncScope::Written { pages, .. } => ("sync", *inode, range(pages)),
                }
            }
            Call::WriteRange { inode, pages, .. } => {
                ("sync_file_range", *inode, format!("from page {}", pages.start))
            }
            Call::Expose { inode, length } => ("fallocate", *inode, format!("up to byte {length}")),
            Call::FailedSync { inode } => ("failed fsync", *inode, String::new()),
            Call::WriteBack { inode } => ("write-back", *inode, "by the kernel".to_owned()),
            Call::SyncAll => return ("syncfs", None, String::new()),
            Call::Commit => return ("journal commit", None, "by the kernel".to_owned()),
        };
        (verb, Some(inode), detail)
    }

    fn follow_change(&mut self, change: &Change) -> (&'static str, String) {
        match change {
            Change::Link { entry, inode } => {
                self.rename(*inode, None, Some(entry));
                ("link", String::new())
            }
            Change::Unlink { entry, inode } => {
                self.rename(*inode, Some(entry), None);
                ("unlink", String::new())
            }
            Change::Rename {
                from,
                to,
                inode,
                other,
                is_exchange,
            } => {
                self.rename(*inode, Some(from), Some(to));
                if let Some(other) = other {
                    self.rename(*other, Some(to), is_exchange.then_some(from));
                }
                (
                    if *is_exchange { "exchange" } else { "rename" },
                    format!("from {}", self.of_entry(from)),
                )
            }
            Change::Resize { length, .. } => ("truncate", format!("to {length} bytes")),
            Change::Punch { bytes, .. } => (
                "punch",
                format!("{} bytes at {}", bytes.end - bytes.start, bytes.start),
            ),
            Change::Reserve { pages, .. } => ("fallocate", format!("{} pages", pages.end - pages.start)),
            Change::Attributes { .. } => ("setattr", String::new()),
        }
    }
}

/// The state of a disk after a prefix of a [`Trace`]'s calls. Clones share their data.
#[derive(Clone, Debug)]
pub struct Replay<'a> {
    trace: &'a Trace,
    pub(super) model: Model,
}

impl Replay<'_> {
    /// Applies calls until `calls` of them have been applied, or the trace ends.
    pub fn advance_to(&mut self, calls: usize) {
        for (at, call) in self.trace.calls.iter().take(calls).skip(self.model.calls) {
            self.model.apply(call, *at);
            let call = self.model.calls;
            for ((_, inode), time) in self.trace.times.range((call, 0)..(call + 1, 0)) {
                self.model.touch(*inode, *time);
            }
        }
    }

    /// The possible deviations: one list for the journal and one for each dirty file. A state takes at most one from
    /// each list. The first deviation in each list loses the most.
    pub fn choices(&self) -> Vec<Vec<Deviation>> {
        self.model.choices()
    }

    /// Returns `state` with its implied losses spelled out: a file whose data depends on a lost journal change gets a
    /// deviation of its own.
    pub fn explicit(&self, state: &[Deviation]) -> Vec<Deviation> {
        self.model.explicit(state)
    }

    /// The contents of the disk in `state`.
    pub fn image(&self, state: &[Deviation]) -> Image {
        self.model.image(state)
    }

    /// The first call whose effect `deviation` loses.
    pub fn first_lost_call(&self, deviation: Deviation) -> usize {
        if let Deviation::JournalFrom { call } | Deviation::Change { call } = deviation {
            return call;
        }
        let pages = deviation
            .inode()
            .into_iter()
            .flat_map(|inode| self.model.changed_pages(inode));
        pages
            .map(|(_, dirty)| dirty.first)
            .min()
            .unwrap_or(self.model.calls)
    }
}

impl Replay<'_> {
    /// A path that a file has at this point, or else one that a power failure would give back to it.
    pub fn path_of(&self, inode: u64) -> Option<String> {
        let images = [&self.model.live, &self.model.durable];
        let path = images.into_iter().find_map(|image| image.path_of(inode))?;
        Some(path.display().to_string())
    }

    /// Whether a power failure at this point can leave `wanted`, apart from owners and times.
    pub fn can_leave(&self, wanted: &Image) -> bool {
        self.model.can_leave(wanted)
    }

    /// Whether some data is durable only because `sync_file_range` wrote it before another file was synced.
    pub fn relies_on_write_range(&self) -> bool {
        self.model.relies_on_write_range
    }
}

impl Trace {
    /// If the trace may lack calls of `sync` and `syncfs`: the reason, and the remedy.
    pub fn unseen_syncs(&self) -> Option<&str> {
        self.unseen.syncs.as_deref()
    }

    /// If the trace may have a sync of a whole file in place of an `msync` of a part: the reason, and the remedy.
    pub fn unseen_ranges(&self) -> Option<&str> {
        self.unseen.ranges.as_deref().filter(|_| self.may_have_msync())
    }
}
