//! Lists what a power failure has discarded, file by file.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Instant;

use super::image::{Image, Inode};
use super::model::Model;
use super::pages::PAGE;
use crate::fault::{Loss, LostFile};

impl Model {
    /// The files that a power failure changed, sorted by path. `left` is the image that the failure left, and is
    /// compared with the image that was visible before.
    pub(crate) fn losses(&self, left: &Image, now: Instant) -> Vec<LostFile> {
        let (before, after) = (self.named_files(&self.live), self.named_files(left));
        let paths_after: BTreeMap<Inode, &PathBuf> =
            after.iter().map(|(path, (inode, _))| (*inode, path)).collect();
        let was_deleted = |inode| self.live.node(inode).is_ok_and(|node| node.links == 0);
        let deleted = after
            .iter()
            .filter(|(path, (inode, _))| !before.contains_key(*path) && was_deleted(*inode));
        let mut synced = Vec::from_iter(
            self.files
                .iter()
                .filter_map(|(inode, it)| Some((it.synced_at?, inode))),
        );
        synced.sort_unstable();
        let mut files = Vec::new();
        for (path, (inode, named)) in before.iter().chain(deleted) {
            let Some(status) = self.files.get(inode) else {
                continue;
            };
            let named = named.unwrap_or(now);
            let (first, last, bytes) = status.unsynced.unwrap_or((named, named, 0));
            let keeps_name = after.get(path).is_some_and(|(found, _)| found == inode);
            let (loss, (first_change, last_change)) = match paths_after.get(inode) {
                _ if !before.contains_key(path) => (Loss::Deletion, (named, named)),
                _ if keeps_name && left.file(*inode) == self.live.file(*inode) => continue,
                _ if keeps_name && status.sync_failed => (Loss::FailedSync, (first, last)),
                _ if !status.was_synced => (Loss::File, (first, last)),
                _ if keeps_name && left.file(*inode) == self.durable.file(*inode) => {
                    (Loss::Writes, (first, last))
                }
                _ if keeps_name && self.keeps_a_write(left, *inode) => (Loss::Torn, (first, last)),
                _ if keeps_name => (Loss::Writes, (first, last)),
                Some(earlier) => (Loss::Rename((*earlier).clone()), (named, named)),
                None => (Loss::Name, (named, named)),
            };
            files.push(LostFile {
                path: path.clone(),
                loss,
                bytes,
                first_change,
                last_change,
                synced_elsewhere: synced.iter().rfind(|it| it.1 != inode).map(|it| it.0),
            });
        }
        files.sort_by(|one, other| one.path.cmp(&other.path));
        files
    }

    /// Describes how many directory entries, files and pages are lost in the image `left`. With `torn`, also reports
    /// how many unsynced sectors survived.
    pub(crate) fn describe_loss(&self, left: &Image, torn: bool) -> String {
        let names = self
            .live
            .walk()
            .into_iter()
            .filter(|(path, inode, _)| left.find(path) != Ok(*inode))
            .count();
        let (mut files, mut pages, mut sectors, mut lost_sectors) = (0, 0, 0, 0);
        for inode in self.files.keys().copied() {
            let (Ok(live), Ok(durable)) = (self.live.file(inode), self.durable.file(inode)) else {
                continue;
            };
            let (left, before) = (left.file(inode).unwrap_or(durable), pages);
            for (page, _) in self.changed_pages(inode) {
                let (unsynced, lost) = (
                    durable.differing_sectors(page, live),
                    left.differing_sectors(page, live),
                );
                pages += usize::from(!lost.is_empty());
                sectors += unsynced.len();
                lost_sectors += unsynced.iter().filter(|sector| lost.contains(sector)).count();
            }
            files += usize::from(pages > before);
        }
        let mut text = format!(
            "lost {names} directory entries and the unsynced writes of {files} files ({pages} pages)"
        );
        if torn {
            text += &format!(
                "; {} of {sectors} unsynced sectors survived",
                sectors - lost_sectors
            );
        }
        text
    }

    /// Whether `left` has any of a file's unsynced data, as opposed to only a new length.
    fn keeps_a_write(&self, left: &Image, inode: Inode) -> bool {
        let (Ok(left), Ok(durable)) = (left.file(inode), self.durable.file(inode)) else {
            return false;
        };
        let is_new = |page: u64| {
            !durable
                .page(page)
                .starts_with(&left.read(page * PAGE as u64, PAGE))
        };
        self.changed_pages(inode)
            .iter()
            .any(|(page, _)| left.has(*page) && is_new(*page))
    }

    /// Everything but the directories, by path. Each comes with the time of the last change to its name or to the name
    /// of a directory above it.
    fn named_files(&self, image: &Image) -> BTreeMap<PathBuf, (Inode, Option<Instant>)> {
        let (mut folders, mut files) = (BTreeMap::new(), BTreeMap::new());
        for (path, inode, node) in image.walk() {
            let above = path
                .parent()
                .and_then(|parent| folders.get(parent).copied())
                .flatten();
            let named = self
                .files
                .get(&inode)
                .and_then(|status| status.named_at)
                .max(above);
            if node.is_folder() {
                folders.insert(path, named);
            } else {
                files.insert(path, (inode, named));
            }
        }
        files
    }
}
