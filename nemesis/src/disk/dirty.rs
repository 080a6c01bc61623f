//! The unsynced versions of a file's pages, and the contents that a selection of them leaves.

use std::collections::BTreeMap;
use std::ops::Range;

use super::Rules;
use super::image::Inode;
use super::model::{Model, Pending};
use super::pages::{DirtyPage, PAGE, Pages, Version};

/// What has reached the disk of one file's unsynced data. By default, everything.
#[derive(Clone, Debug, Default)]
pub(super) struct Survivors {
    /// For a page, the first call whose version is lost.
    pub(super) lost_from: BTreeMap<u64, usize>,
    /// From this call on, writes get neither space nor a new length.
    pub(super) unallocated_from: Option<usize>,
    /// The file has the longest possible length up to this one, instead of that of its surviving data.
    pub(super) length: Option<u64>,
}

impl Model {
    pub(super) fn dirty(&self, inode: Inode) -> impl Iterator<Item = (u64, &DirtyPage)> {
        let pages = self
            .files
            .get(&inode)
            .into_iter()
            .flat_map(|status| &status.dirty);
        pages.map(|(number, page)| (*number, page))
    }

    /// The greatest length that a file can have without this version of a page. The kernel writes appended data back
    /// in order, and before it records the new length. `None` if the version can be lost on its own.
    pub(super) fn needed_beyond(&self, inode: Inode, number: u64, version: &Version) -> Option<u64> {
        let (status, page) = (self.files.get(&inode)?, PAGE as u64);
        if version.growth.is_empty() || version.call <= status.reordered {
            return None;
        }
        // ext4 records growth within a file's last block at once. So a commit exposes zeros, if the data is lost.
        let is_exposed = version.call < self.last_sync && version.growth.start > number * page;
        Some(if is_exposed {
            (number + 1) * page
        } else {
            version.growth.start
        })
    }

    /// The first lost change of the journal on which a file's later allocations depend, or `usize::MAX`.
    pub(super) fn first_lost_for(&self, inode: Inode, is_lost: &dyn Fn(&Pending) -> bool) -> usize {
        let first = match self.rules {
            // The lost changes are the end of the journal.
            Rules::Journaled => self
                .journal
                .get(self.journal.partition_point(|pending| !is_lost(pending))),
            Rules::Posix => self
                .changes_of(inode)
                .find(|pending| !pending.change.discarded().is_empty() && is_lost(pending)),
        };
        first.map_or(usize::MAX, |pending| pending.call)
    }

    /// Replays a file's surviving versions and journaled changes on its durable contents, in their order.
    pub(super) fn contents(
        &self,
        inode: Inode,
        is_lost: &dyn Fn(&Pending) -> bool,
        survivors: &Survivors,
    ) -> Pages {
        let mut file = self.durable.file(inode).cloned().unwrap_or_default();
        let cut = self.first_lost_for(inode, is_lost);
        let cut = cut.min(survivors.unallocated_from.unwrap_or(usize::MAX));
        let mut changes = self.changes_of(inode).peekable();
        let mut versions: Vec<(u64, &Version)> = self
            .dirty(inode)
            .flat_map(|(number, page)| page.versions.iter().map(move |version| (number, version)))
            .collect();
        versions.sort_by_key(|(_, version)| version.call);
        // The possible lengths, the journaled one first, and the limit that lost appends put on them.
        let (mut lengths, mut limit) = (vec![file.length()], u64::MAX);
        let mut resized = 0;
        // A later write to these pages went to a new block, which the file does not get.
        let mut moved: Vec<Range<u64>> = Vec::new();
        for next in versions.into_iter().map(Some).chain([None]) {
            while let Some(pending) =
                changes.next_if(|pending| next.is_none_or(|(_, next)| pending.call <= next.call))
            {
                if is_lost(pending) {
                    moved.push(Pages::within(&pending.change.discarded()));
                } else if pending.change.apply_to(&mut file) {
                    (lengths, limit, resized) = (vec![file.length()], u64::MAX, pending.call);
                }
            }
            let Some((number, version)) = next else { break };
            let survives = survivors
                .lost_from
                .get(&number)
                .is_none_or(|lost| version.call < *lost);
            if version.call < cut {
                lengths.push(version.growth.end);
                if survives {
                    file.restore(number, &version.bytes, version.growth.end);
                } else if version.growth.end > lengths[0] {
                    limit = limit.min(self.needed_beyond(inode, number, version).unwrap_or(u64::MAX));
                }
            } else if survives && file.has(number) && !moved.iter().any(|pages| pages.contains(&number)) {
                file.restore(number, &version.bytes, 0);
            }
        }
        let extra = self.files[&inode].extra_lengths.iter();
        lengths.extend(extra.filter_map(|(call, length)| (resized..cut).contains(call).then_some(length)));
        let limit = limit.min(survivors.length.unwrap_or(file.length()));
        let possible = lengths.iter().copied().filter(|length| *length <= limit);
        file.resize(possible.fold(lengths[0], u64::max));
        file
    }
}
