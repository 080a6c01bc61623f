//! The state of a disk after some calls: what is visible, what is durable, and what lies between.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::time::{Duration, Instant};

use rand::RngExt;

use super::Rules;
use super::call::{Call, SyncScope};
use super::image::{Change, Image, Inode, Kind, Node};
use super::pages::{PAGE, Pages};

/// The age at which ext4 commits its journal. xfs waits longer.
const COMMIT_AFTER: Duration = Duration::from_secs(5);
/// The age at which Linux writes a dirty file back: the default of `vm.dirty_expire_centisecs`.
const WRITE_BACK_AFTER: Duration = Duration::from_secs(30);
const ALL_PAGES: Range<u64> = 0..u64::MAX;

/// The state of a disk. `live` is what a process sees, and `durable` is what survives any power failure.
///
/// Applying the whole journal and every dirty page to `durable` gives `live`, unless a sync has failed.
#[derive(Clone, Debug)]
pub(crate) struct Model {
    pub(super) rules: Rules,
    /// The number of calls so far.
    pub(super) calls: usize,
    pub(super) live: Image,
    pub(super) durable: Image,
    /// The changes that `durable` lacks, oldest first.
    pub(super) journal: VecDeque<Pending>,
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
}

/// What has happened to an inode.
#[derive(Clone, Debug, Default)]
pub(super) struct Status {
    /// The number of the call that made its last journaled change.
    changed: usize,
    /// The number of the call that last resized it or punched a hole in it.
    reshaped: usize,
    /// The number of the call that last wrote to it.
    written: usize,
    pub(super) dirty: BTreeMap<u64, DirtyPage>,
    /// When it became dirty.
    dirtied_at: Option<Instant>,
    /// When it was last created, renamed or deleted.
    pub(super) named_at: Option<Instant>,
    /// The times of the first and last writes that are not durable, and their size in bytes.
    pub(super) unsynced: Option<(Instant, Instant, u64)>,
    pub(super) was_synced: bool,
    pub(super) sync_failed: bool,
}

/// A page that was written and not synced.
#[derive(Clone, Copy, Debug)]
pub(super) struct DirtyPage {
    /// The first and the last call that wrote it.
    pub(super) first: usize,
    pub(super) last: usize,
    /// The file's length after the last of those calls, capped at the end of this page.
    pub(super) end: u64,
    /// Whether it only replaces durable bytes, and so needs nothing from the journal.
    pub(super) is_overwrite: bool,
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
            calls: 0,
            durable: image.clone(),
            journal: VecDeque::new(),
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

    /// Sets a modification time. Times are not part of the model: the latest always survives.
    pub(crate) fn touch(&mut self, inode: Inode, modified_ns: u64) {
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
                self.files.insert(*inode, Status::default());
                match entry.clone() {
                    Some(entry) => self.change(Change::Link { entry, inode: *inode }, now),
                    None => drop(self.orphans.insert(*inode)),
                }
            }
            Call::Change(change) => self.change(change.clone(), now),
            Call::Write {
                inode, offset, data, ..
            } => self.write(*inode, *offset, data, now),
            Call::Sync { inode, began, scope } => self.sync(*inode, *began, scope),
            Call::FailedSync { inode } => {
                let status = self.status(*inode);
                status.sync_failed |= !status.dirty.is_empty();
                (status.dirty, status.dirtied_at) = Default::default();
            }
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
            }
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

    fn status(&mut self, inode: Inode) -> &mut Status {
        self.files.entry(inode).or_default()
    }

    fn change(&mut self, change: Change, now: Instant) {
        let (call, inode, folders) = (self.calls, change.inode(), change.folders());
        let other = match change {
            Change::Rename { other, .. } => other,
            _ => None,
        };
        self.live.apply(&change);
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
        match &change {
            Change::Resize { length, .. } => self.discard(inode, *length..u64::MAX, now),
            Change::Punch { bytes, .. } => self.discard(inode, bytes.clone(), now),
            _ => {}
        }
        self.journal.push_back(Pending {
            call,
            at: now,
            change,
            is_synced: false,
        });
    }

    /// Accounts for bytes that a journaled change has removed from a file.
    fn discard(&mut self, inode: Inode, bytes: Range<u64>, now: Instant) {
        let (call, page) = (self.calls, PAGE as u64);
        let length = self.live.file(inode).map_or(0, Pages::length);
        let status = self.status(inode);
        status.reshaped = call;
        status.note_write(0, now);
        status.dirty.retain(|number, dirty| {
            let (start, end) = (number * page, (number + 1) * page);
            if start < bytes.end && bytes.start < end {
                (dirty.last, dirty.end, dirty.is_overwrite) = (call, end.min(length), false);
            }
            start < bytes.start || bytes.end < end
        });
    }

    fn write(&mut self, inode: Inode, offset: u64, data: &[u8], now: Instant) {
        let (Some(live), Ok(durable)) = (self.live.file_mut(inode), self.durable.file(inode)) else {
            return;
        };
        live.write(offset, data);
        let (call, oldest) = (self.calls, self.journal.front().map(|pending| pending.call));
        let status = self.files.entry(inode).or_default();
        let is_reshaped = oldest.is_some_and(|oldest| oldest <= status.reshaped);
        for number in Pages::touched(offset, data.len()) {
            let end = live.length().min((number + 1) * PAGE as u64);
            let is_overwrite = !is_reshaped && end <= durable.length() && durable.has(number);
            let page = DirtyPage {
                first: call,
                last: call,
                end,
                is_overwrite,
            };
            let dirty = status.dirty.entry(number).or_insert(page);
            (dirty.last, dirty.end) = (call, end);
            dirty.is_overwrite &= is_overwrite;
        }
        status.written = call;
        status.dirtied_at.get_or_insert(now);
        status.note_write(data.len(), now);
    }

    fn sync(&mut self, inode: Inode, began: usize, scope: &SyncScope) {
        let status = self.status(inode);
        status.was_synced = true;
        let (mut needed, mut pages) = (status.changed, ALL_PAGES);
        match scope {
            SyncScope::All => needed = needed.max(status.written.min(began)),
            SyncScope::Data => {}
            SyncScope::Pages(range) => pages = range.clone(),
        }
        match self.rules {
            Rules::Journaled => self.commit(needed),
            Rules::Posix => self.commit_only(inode),
        }
        // The kernel allocates space when it writes the data out, which is after every call that preceded the sync. So
        // a page that needs space commits the journal at least up to `began`.
        self.write_out(inode, pages, began, began);
    }

    /// Makes durable each page in `pages` that was already dirty when call `began` ended. Under the journaled rules, if
    /// one of them is not a plain overwrite, also commits the journal at least up to call `allocated`.
    fn write_out(&mut self, inode: Inode, pages: Range<u64>, began: usize, allocated: usize) {
        let dirty = &mut self.status(inode).dirty;
        let written: Vec<(u64, DirtyPage)> = dirty.extract_if(pages, |_, page| page.first <= began).collect();
        let allocating = written.iter().filter(|(_, page)| !page.is_overwrite);
        if let Some(last) = allocating.map(|(_, page)| page.last).max()
            && self.rules == Rules::Journaled
        {
            self.commit(last.max(allocated));
        }
        if let (Ok(live), Some(durable)) = (self.live.file(inode), self.durable.file_mut(inode)) {
            for (number, page) in written {
                durable.adopt(number, live, page.end);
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
            if is_complete(status) {
                (status.unsynced, status.sync_failed) = (None, false);
            }
        }
    }

    /// Makes the journal durable up to and including this call.
    fn commit(&mut self, call: usize) {
        while let Some(pending) = self
            .journal
            .pop_front_if(|oldest| oldest.call <= call || oldest.is_synced)
        {
            self.durable.apply(&pending.change);
        }
    }

    /// Syncs an inode under the POSIX rules: makes its own changes durable and, for a directory, the changes to its
    /// entries. The rest of the journal stays pending.
    fn commit_only(&mut self, inode: Inode) {
        let durable = &mut self.durable;
        self.journal.retain_mut(|pending| {
            let folders = pending.change.folders();
            pending.is_synced |= folders.contains(&inode);
            let is_own = folders.is_empty() && pending.change.inode() == inode;
            if is_own {
                durable.apply(&pending.change);
            }
            !is_own
        });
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
        let (first, _, before) = self.unsynced.unwrap_or((now, now, 0));
        self.unsynced = Some((first, now, before + bytes as u64));
    }
}
