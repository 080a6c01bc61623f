//! The state of a disk after some calls: what is visible, what is durable, and what lies between.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::time::{Duration, Instant};

use nix::libc::{SYNC_FILE_RANGE_WAIT_AFTER, SYNC_FILE_RANGE_WAIT_BEFORE, SYNC_FILE_RANGE_WRITE};
use rand::RngExt;

use super::Rules;
use super::call::{Call, SyncScope};
use super::image::{Change, Image, Inode, Kind, Node};
use super::pages::{AtomicWrite, DirtyPage, PAGE, Pages, Version};

/// The age at which ext4 commits its journal. xfs waits longer.
const COMMIT_AFTER: Duration = Duration::from_secs(5);
/// The age at which Linux writes a dirty file back: the default of `vm.dirty_expire_centisecs`.
const WRITE_BACK_AFTER: Duration = Duration::from_secs(30);
const ALL_PAGES: Range<u64> = 0..u64::MAX;
/// To bound memory, a write replaces the latest version of a page that has this many...
const MOST_VERSIONS: usize = 8;
/// ...or whose file has more dirty pages than this.
const MOST_VERSIONED_PAGES: usize = 256;

/// The state of a disk. `live` is what a process sees, and `durable` is what survives any power failure.
///
/// Applying the whole journal and every dirty page to `durable` gives `live`, unless a sync has failed.
#[derive(Clone, Debug)]
pub(crate) struct Model {
    pub(super) rules: Rules,
    pub(crate) atomic_write: AtomicWrite,
    /// The number of the last call that may have committed the whole journal, as any sync may.
    pub(super) last_sync: usize,
    /// The number of calls so far.
    pub(super) calls: usize,
    pub(super) live: Image,
    pub(super) durable: Image,
    /// The changes that `durable` lacks, oldest first.
    pub(super) journal: VecDeque<Pending>,
    /// An index of the journal: the inode and the call of each change.
    journaled: BTreeSet<(Inode, usize)>,
    /// The call up to which the journal is durable.
    committed: usize,
    /// The pages whose latest version `sync_file_range` has sent to the device, and the call that waited for each.
    submitted: BTreeMap<(Inode, u64), Option<usize>>,
    /// Whether such a page has become durable without a sync of its own file.
    pub(super) relies_on_write_range: bool,
    pub(super) files: BTreeMap<Inode, Status>,
    /// Inodes that may have no name left.
    orphans: BTreeSet<Inode>,
    next_inode: Inode,
}

/// A change in the journal.
#[derive(Clone, Debug)]
pub(super) struct Pending {
    pub(super) call: usize,
    pub(super) at: Instant,
    pub(super) change: Change,
    /// Whether a sync has made this change durable although earlier ones are not. Only the POSIX rules allow that.
    pub(super) is_synced: bool,
    /// The modification times that were replaced between this change and the next. They return if it is lost.
    pub(super) former_times: BTreeMap<Inode, u64>,
}

/// What has happened to an inode.
#[derive(Clone, Debug, Default)]
pub(super) struct Status {
    /// The number of the call that made its last journaled change.
    changed: usize,
    /// The number of the last call that created it, or changed its length or its space through the journal.
    pub(super) reshaped: usize,
    /// The number of the last call that let its length overtake its appended data.
    pub(super) reordered: usize,
    /// The lengths that it can have although no write ended there, by the call that made each possible.
    pub(super) extra_lengths: BTreeMap<usize, u64>,
    /// The number of the call that last wrote to it.
    pub(super) written: usize,
    pub(super) dirty: BTreeMap<u64, DirtyPage>,
    /// When it became dirty.
    dirtied_at: Option<Instant>,
    /// When it was last created, renamed or deleted.
    pub(super) named_at: Option<Instant>,
    /// The times of the first and last writes that are not durable, and their size in bytes.
    pub(super) unsynced: Option<(Instant, Instant, u64)>,
    /// When a call last synced it, if it is a file.
    pub(super) synced_at: Option<Instant>,
    pub(super) was_synced: bool,
    pub(super) sync_failed: bool,
}

impl Model {
    /// A disk on which all of `image` is durable.
    pub(crate) fn new(image: Image, rules: Rules) -> Model {
        let status = Status {
            was_synced: true,
            ..Status::default()
        };
        Model {
            rules,
            atomic_write: AtomicWrite::default(),
            last_sync: 0,
            calls: 0,
            durable: image.clone(),
            journal: VecDeque::new(),
            journaled: BTreeSet::new(),
            committed: 0,
            submitted: BTreeMap::new(),
            relies_on_write_range: false,
            files: image.nodes.keys().map(|inode| (*inode, status.clone())).collect(),
            orphans: BTreeSet::new(),
            next_inode: image.nodes.keys().max().map_or(1, |last| last + 1),
            live: image,
        }
    }

    /// Replaces the contents. The kernel may remember inode numbers, so none is used again.
    pub(crate) fn restart(&mut self, image: Image) {
        *self = Model {
            next_inode: self.next_inode,
            atomic_write: self.atomic_write,
            ..Model::new(image, self.rules)
        };
    }

    /// What a process sees.
    pub(crate) fn live(&self) -> &Image {
        &self.live
    }

    pub(crate) fn calls(&self) -> usize {
        self.calls
    }

    pub(crate) fn new_inode(&mut self) -> Inode {
        self.next_inode += 1;
        self.next_inode - 1
    }

    /// Notes that a file's unsynced changes may have begun as early as `at`.
    pub(crate) fn backdate(&mut self, inode: Inode, at: Instant) {
        if let Some((first, ..)) = &mut self.status(inode).unsynced {
            *first = at.min(*first);
        }
    }

    /// Sets a modification time. It survives together with the journal so far.
    pub(crate) fn touch(&mut self, inode: Inode, modified_ns: u64) {
        if let (Some(last), Ok(node), Rules::Journaled) =
            (self.journal.back_mut(), self.live.node(inode), self.rules)
        {
            last.former_times.entry(inode).or_insert(node.modified_ns);
        }
        for image in [&mut self.live, &mut self.durable] {
            image
                .nodes
                .entry(inode)
                .and_modify(|node| node.modified_ns = modified_ns);
        }
    }

    pub(crate) fn apply(&mut self, call: &Call, now: Instant) {
        self.calls += 1;
        match call {
            Call::Create { inode, node, entry } => {
                self.live.nodes.insert(*inode, node.clone());
                self.durable.nodes.insert(*inode, node.clone());
                self.status(*inode).reshaped = self.calls;
                match entry.clone() {
                    Some(entry) => self.change(Change::Link { entry, inode: *inode }, now),
                    None => drop(self.orphans.insert(*inode)),
                }
            }
            Call::Change(change) => self.change(change.clone(), now),
            Call::Write {
                inode, offset, data, ..
            } => self.write(*inode, *offset, data, now),
            Call::Sync { inode, began, scope } => {
                self.sync(*inode, *began, scope);
                self.status(*inode).synced_at = self.live.file(*inode).ok().map(|_| now);
                self.flush_device(*began);
            }
            Call::FailedSync { inode } => {
                let status = self.status(*inode);
                status.sync_failed |= !status.dirty.is_empty();
                (status.dirty, status.dirtied_at) = Default::default();
                self.durable.change_file(*inode, Pages::zero_tail);
            }
            Call::Expose { inode, length } => {
                if self
                    .durable
                    .file(*inode)
                    .is_ok_and(|file| file.length() < *length)
                {
                    let status = self.files.entry(*inode).or_default();
                    status.extra_lengths.insert(self.calls, *length);
                    status.reordered = self.calls;
                }
            }
            Call::WriteRange { inode, pages, flags } => self.write_range(*inode, pages, *flags),
            Call::SyncAll => {
                self.commit(self.calls);
                for inode in Vec::from_iter(self.files.keys().copied()) {
                    self.sync(inode, self.calls, &SyncScope::All);
                }
            }
            Call::Commit => self.commit(self.calls),
            Call::WriteBack { inode } => {
                self.commit(self.files.get(inode).map_or(0, |status| status.reshaped));
                self.write_out(*inode, ALL_PAGES, self.calls, 0);
                self.submitted.retain(|(file, _), _| file != inode);
            }
        }
        if call.is_sync() {
            self.last_sync = self.calls;
        }
    }

    /// The journal commit and the write-backs that the kernel would have performed by itself by `now`.
    pub(crate) fn due(&self, now: Instant) -> Vec<Call> {
        let is_older = |at: Instant, age| now.saturating_duration_since(at) >= age;
        let commit = self
            .journal
            .front()
            .filter(|oldest| is_older(oldest.at, COMMIT_AFTER));
        let expired = (self.files.iter())
            .filter(|(_, status)| status.dirtied_at.is_some_and(|at| is_older(at, WRITE_BACK_AFTER)));
        let write_backs = expired.map(|(inode, _)| Call::WriteBack { inode: *inode });
        commit
            .map(|_| Call::Commit)
            .into_iter()
            .chain(write_backs)
            .collect()
    }

    /// The changes of one inode in the journal, oldest first.
    pub(super) fn changes_of(&self, inode: Inode) -> impl Iterator<Item = &Pending> {
        let calls = self.journaled.range((inode, 0)..=(inode, usize::MAX));
        calls.map(|(_, call)| &self.journal[self.journal.partition_point(|pending| pending.call < *call)])
    }

    fn status(&mut self, inode: Inode) -> &mut Status {
        self.files.entry(inode).or_default()
    }

    fn change(&mut self, change: Change, now: Instant) {
        let (call, inode, folders) = (self.calls, change.inode(), change.folders());
        let other = match change {
            Change::Rename { other, .. } => other,
            _ => None,
        };
        let shape = |image: &Image| {
            image
                .file(inode)
                .map(|file| (file.length(), file.allocated()))
                .unwrap_or_default()
        };
        let before = shape(&self.live);
        self.live.apply(&change);
        self.live.change_file(inode, Pages::zero_tail);
        for inode in [inode].into_iter().chain(other) {
            self.status(inode).changed = call;
            if !folders.is_empty() {
                self.status(inode).named_at = Some(now);
            }
            if self.live.node(inode).is_ok_and(|node| node.links == 0) {
                self.orphans.insert(inode);
            }
        }
        for folder in folders {
            self.status(folder).changed = call;
        }
        let discarded = change.discarded();
        if shape(&self.live) != before || !discarded.is_empty() && discarded.start < before.0 {
            self.status(inode).reshaped = call;
        }
        self.journaled.insert((inode, call));
        self.journal.push_back(Pending {
            call,
            at: now,
            change,
            is_synced: false,
            former_times: BTreeMap::new(),
        });
        if !discarded.is_empty() {
            self.discard(inode, &discarded, before.0, now);
        }
    }

    /// Accounts for bytes that a journaled change has removed from a file whose length was `before`.
    fn discard(&mut self, inode: Inode, bytes: &Range<u64>, before: u64, now: Instant) {
        let (first, freed) = (bytes.start / PAGE as u64, Pages::within(bytes));
        self.status(inode).note_write(0, now);
        if bytes.end < u64::MAX {
            // A hole keeps the length that its data gave the file.
            let length = self.live.file(inode).map_or(0, Pages::length);
            let holes = self.status(inode).dirty.range(freed).map(|(number, _)| *number);
            for number in Vec::from_iter(holes.filter(|number| number * (PAGE as u64) < length)) {
                self.note_version(inode, number, before, true);
            }
        } else if bytes.start < before && self.live.file(inode).is_ok_and(|file| file.has(first)) {
            // The rest of the last page is zeroed in place, which can reach the disk before the new length.
            self.note_version(inode, first, before, true);
        }
    }

    fn write(&mut self, inode: Inode, offset: u64, data: &[u8], now: Instant) {
        let Some(live) = self.live.file_mut(inode) else {
            return;
        };
        let (before, pages) = (live.length(), Pages::touched(offset, data.len()));
        live.write(offset, data);
        let padded = before.next_multiple_of(PAGE as u64);
        for number in pages {
            self.note_version(inode, number, before, offset.max(number * PAGE as u64) < before);
        }
        let status = self.files.entry(inode).or_default();
        status.written = self.calls;
        if before < padded && padded <= offset {
            status.extra_lengths.insert(self.calls, padded);
        }
        status.note_write(data.len(), now);
    }

    /// Adds the visible contents of a page to its versions. The file's length was `before` until this call.
    fn note_version(&mut self, inode: Inode, number: u64, before: u64, overwrites: bool) {
        let Ok(live) = self.live.file(inode) else { return };
        self.submitted.remove(&(inode, number));
        let clamp = |length: u64| length.clamp(number * PAGE as u64, (number + 1) * PAGE as u64);
        let mut version = Version {
            call: self.calls,
            bytes: live.snapshot(number),
            growth: clamp(before)..clamp(live.length()),
            overwrites,
        };
        let dirty = &mut self.files.entry(inode).or_default().dirty;
        let most = if dirty.len() > MOST_VERSIONED_PAGES {
            1
        } else {
            MOST_VERSIONS
        };
        let page = dirty.entry(number).or_insert(DirtyPage {
            first: self.calls,
            versions: Vec::new(),
        });
        let (is_full, changed) = (
            page.versions.len() >= most,
            self.journal.back().map_or(0, |last| last.call),
        );
        if let Some(last) = page.versions.pop_if(|last| is_full && last.call > changed) {
            version.growth.start = last.growth.start;
            version.overwrites |= last.overwrites;
        }
        page.versions.push(version);
    }

    fn sync(&mut self, inode: Inode, began: usize, scope: &SyncScope) {
        let (pages, has_metadata) = match scope.clone() {
            SyncScope::All => (ALL_PAGES, true),
            SyncScope::Data => (ALL_PAGES, false),
            SyncScope::Pages(pages) => (pages, false),
            SyncScope::Written { pages, has_metadata } => (pages, has_metadata),
        };
        let status = self.status(inode);
        status.was_synced = true;
        let needed = if has_metadata {
            status.changed.max(status.written.min(began))
        } else {
            status.reshaped
        };
        match self.rules {
            Rules::Journaled => self.commit(needed),
            Rules::Posix => self.commit_only(inode),
        }
        self.write_out(inode, pages, began, began);
    }

    fn write_range(&mut self, inode: Inode, pages: &Range<u64>, flags: u32) {
        let status = self.files.entry(inode).or_default();
        if status
            .dirty
            .keys()
            .next()
            .is_some_and(|lowest| *lowest < pages.start)
        {
            status.reordered = self.calls;
        }
        for (page, _) in status
            .dirty
            .range(pages.clone())
            .filter(|_| self.rules == Rules::Journaled)
        {
            if let Some(waited) = self.submitted.get_mut(&(inode, *page)) {
                let waits = flags & (SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WAIT_AFTER) != 0;
                *waited = waited.or(waits.then_some(self.calls));
            } else if flags & SYNC_FILE_RANGE_WRITE != 0 {
                let waits = flags & SYNC_FILE_RANGE_WAIT_AFTER != 0;
                self.submitted.insert((inode, *page), waits.then_some(self.calls));
            }
        }
    }

    /// Makes the pages durable that were in the device's cache when call `began` ended, if the journal locates them.
    fn flush_device(&mut self, began: usize) {
        for ((inode, number), waited) in std::mem::take(&mut self.submitted) {
            let (Some(status), Ok(durable)) = (self.files.get(&inode), self.durable.file(inode)) else {
                continue;
            };
            let Some(page) = status.dirty.get(&number) else {
                continue;
            };
            let is_in_place = durable.has(number) && page.end() <= durable.length();
            let is_located =
                |call| status.reshaped <= self.committed && (is_in_place || call <= self.committed);
            if waited.is_some_and(|call| call <= began && is_located(call)) {
                self.write_out(inode, number..number + 1, began, 0);
                self.relies_on_write_range = true;
            } else {
                self.submitted.insert((inode, number), waited);
            }
        }
    }

    /// Makes durable each page in `pages` that was already dirty when call `began` ended. Under the journaled rules, also
    /// commits the journal that gives them their space and length. That is all of it up to call `allocated`, unless an
    /// earlier commit may have included them.
    fn write_out(&mut self, inode: Inode, pages: Range<u64>, began: usize, allocated: usize) {
        let dirty = &mut self.status(inode).dirty;
        let written: Vec<(u64, DirtyPage)> = dirty.extract_if(pages, |_, page| page.first <= began).collect();
        let needs = |(number, page): &(u64, DirtyPage)| {
            let durable = self.durable.file(inode).ok()?;
            let grown = page
                .versions
                .iter()
                .find(|version| version.growth.end == page.end() && page.end() > durable.length());
            let filled = page
                .versions
                .iter()
                .find(|version| version.bytes.is_allocated() && !durable.has(*number));
            grown.into_iter().chain(filled).map(|version| version.call).max()
        };
        if let (Some(last), Rules::Journaled) = (written.iter().filter_map(needs).max(), self.rules) {
            self.commit(if last > self.last_sync {
                last.max(allocated)
            } else {
                last
            });
        }
        if let (Ok(live), Some(durable)) = (self.live.file(inode), self.durable.file_mut(inode)) {
            for (number, page) in written {
                durable.restore(number, &live.snapshot(number), page.end());
            }
        }
        let is_complete =
            |status: &Status| !status.sync_failed || self.live.file(inode) == self.durable.file(inode);
        if let Some(status) = self
            .files
            .get_mut(&inode)
            .filter(|status| status.dirty.is_empty())
        {
            status.dirtied_at = None;
            status.extra_lengths.clear();
            if is_complete(status) {
                (status.unsynced, status.sync_failed) = (None, false);
            }
        }
    }

    /// Makes the journal durable up to and including this call.
    fn commit(&mut self, call: usize) {
        self.committed = self.committed.max(call);
        while let Some(pending) = self
            .journal
            .pop_front_if(|oldest| oldest.call <= call || oldest.is_synced)
        {
            self.make_durable(&pending);
        }
    }

    /// Applies a change to the durable image, and removes the bytes that it discards from the older versions of pages.
    fn make_durable(&mut self, pending: &Pending) {
        let (inode, bytes) = (pending.change.inode(), pending.change.discarded());
        self.journaled.remove(&(inode, pending.call));
        let is_resize = matches!(pending.change, Change::Resize { .. });
        let grows = is_resize
            && self
                .durable
                .file(inode)
                .is_ok_and(|file| file.length() < bytes.start);
        self.durable.apply(&pending.change);
        let Some(status) = self.files.get_mut(&inode).filter(|_| !bytes.is_empty()) else {
            return;
        };
        status
            .extra_lengths
            .retain(|call, _| !is_resize || *call > pending.call);
        status.dirty.retain(|number, page| {
            let is_freed = Pages::within(&bytes).contains(number);
            page.versions
                .retain(|version| !is_freed || version.call >= pending.call);
            for version in page
                .versions
                .iter_mut()
                .filter(|version| is_resize && version.call < pending.call)
            {
                version.growth.end = version.growth.end.min(bytes.start);
                if grows {
                    version.bytes.truncate(version.growth.end - number * PAGE as u64);
                }
            }
            !page.versions.is_empty()
        });
    }

    /// Syncs an inode under the POSIX rules: makes its own changes durable and, for a directory, the changes to its
    /// entries. The rest of the journal stays pending.
    fn commit_only(&mut self, inode: Inode) {
        for mut pending in std::mem::take(&mut self.journal) {
            let folders = pending.change.folders();
            pending.is_synced |= folders.contains(&inode);
            if folders.is_empty() && pending.change.inode() == inode {
                self.make_durable(&pending);
            } else {
                self.journal.push_back(pending);
            }
        }
        self.commit(0);
    }

    /// Frees the inodes that are not open and that no power failure can bring back.
    pub(crate) fn collect(&mut self, is_open: impl Fn(Inode) -> bool) {
        let oldest = self.journal.front().map_or(usize::MAX, |pending| pending.call);
        let has_name = |image: &Image, inode| image.node(inode).is_ok_and(|node: &Node| node.links > 0);
        self.orphans.retain(|inode| {
            if has_name(&self.live, *inode) {
                return false;
            }
            let is_journaled = self
                .files
                .get(inode)
                .is_some_and(|status| status.changed >= oldest);
            if is_open(*inode) || is_journaled || has_name(&self.durable, *inode) {
                return true;
            }
            self.live.nodes.remove(inode);
            self.durable.nodes.remove(inode);
            self.files.remove(inode);
            false
        });
    }

    /// Flips random bits in both the visible and the durable contents of files. Returns the inode and byte offset of
    /// each flip.
    pub(crate) fn flip(&mut self, bits: u32, rng: &mut impl RngExt) -> Vec<(Inode, u64)> {
        // Every byte is equally likely, except that trailing zeros are preallocated space and never chosen.
        let length = |(inode, node): (&Inode, &Node)| match (&node.kind, self.durable.file(*inode)) {
            (Kind::File(live), Ok(durable)) if node.links > 0 => {
                Some((*inode, live.used().min(durable.used())))
            }
            _ => None,
        };
        let files: Vec<(Inode, u64)> = self.live.nodes.iter().filter_map(length).collect();
        let total: u64 = files.iter().map(|(_, length)| length).sum();
        let mut flipped = Vec::new();
        for _ in 0..if total == 0 { 0 } else { bits } {
            let (mut byte, mut place) = (rng.random_range(0..total), 0);
            while byte >= files[place].1 {
                byte -= files[place].1;
                place += 1;
            }
            let (inode, bit) = (files[place].0, byte * 8 + rng.random_range(0..8));
            for image in [&mut self.live, &mut self.durable] {
                image.change_file(inode, |pages| pages.flip(bit));
            }
            flipped.push((inode, byte));
        }
        flipped
    }

    /// Syncs a file, and then changes both its visible and its durable contents.
    pub(crate) fn damage(&mut self, inode: Inode, change: impl Fn(&mut Pages)) {
        self.sync(inode, self.calls, &SyncScope::All);
        self.live.change_file(inode, &change);
        self.durable.change_file(inode, &change);
    }
}

impl Status {
    fn note_write(&mut self, bytes: usize, now: Instant) {
        self.dirtied_at.get_or_insert(now);
        let (first, _, before) = self.unsynced.unwrap_or((now, now, 0));
        self.unsynced = Some((first, now, before + bytes as u64));
    }
}
