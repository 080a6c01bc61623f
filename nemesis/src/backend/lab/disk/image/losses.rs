//! Lists what a power failure discards from the image, file by file.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Instant;

use rand::RngExt;

use super::durable::Lost;
use super::{Image, Inode, Kind, ROOT};
use crate::backend::lab::disk::pages::Pages;
use crate::fault::{Loss, LostFile};

/// The times of a file's changes that a power failure could undo.
#[derive(Clone, Debug, Default)]
pub(super) struct Changes {
    /// When it was last created, renamed or deleted.
    named: Option<Instant>,
    /// The times of the first and last writes that are not durable.
    written: Option<(Instant, Instant)>,
    bytes: u64,
    was_synced: bool,
    pub(super) sync_failed: bool,
}

impl Changes {
    /// A sync succeeded. `is_complete` is false if it left out the writes of a sync that had failed.
    pub(super) fn synced(&mut self, is_complete: bool) {
        self.was_synced = true;
        if is_complete {
            (self.written, self.bytes, self.sync_failed) = (None, 0, false);
        }
    }
}

impl Image {
    /// Notes that a file's contents or length changed.
    pub(crate) fn note_write(&mut self, inode: Inode, bytes: usize, now: Instant) {
        if let Ok(node) = self.node_mut(inode) {
            let first = node.changes.written.map_or(now, |(first, _)| first);
            node.changes.written = Some((first, now));
            node.changes.bytes += bytes as u64;
        }
    }

    /// Notes that a file or folder was created, renamed or deleted.
    pub(crate) fn note_name(&mut self, inode: Inode, now: Instant) {
        if let Ok(node) = self.node_mut(inode) {
            node.changes.named = Some(now);
        }
    }

    /// As [`Image::lose`], and lists the files that it changed, by path.
    pub(crate) fn lose_and_list(
        &mut self,
        torn: Option<&mut impl RngExt>,
        now: Instant,
    ) -> (Lost, Vec<LostFile>) {
        let (live, safe) = (self.files(false), self.files(true));
        let safe_paths: BTreeMap<Inode, &PathBuf> =
            safe.iter().map(|(path, (inode, _))| (*inode, path)).collect();
        let live_inodes: BTreeSet<Inode> = live.values().map(|(inode, _)| *inode).collect();
        let deleted = safe
            .iter()
            .filter(|(path, (inode, _))| !live.contains_key(*path) && !live_inodes.contains(inode));
        let mut files = Vec::new();
        // The files that keep their name: index in `files`, inode, visible contents and durable contents.
        let mut unsynced: Vec<(usize, Inode, Pages, Pages)> = Vec::new();
        for (path, (inode, named)) in live.iter().chain(deleted) {
            let Ok(node) = self.node(*inode) else { continue };
            let changes = &node.changes;
            let named = named.unwrap_or(now);
            let written = changes.written.unwrap_or((named, named));
            let keeps_name = safe.get(path).is_some_and(|(found, _)| found == inode);
            let (loss, (first_change, last_change)) = match (&node.kind, safe_paths.get(inode)) {
                _ if !live.contains_key(path) => (Loss::Deletion, (named, named)),
                (Kind::File { live, safe, .. }, _) if keeps_name && live != safe => {
                    unsynced.push((files.len(), *inode, live.clone(), safe.clone()));
                    let loss = if changes.sync_failed {
                        Loss::FailedSync
                    } else if changes.was_synced {
                        Loss::Writes
                    } else {
                        Loss::File
                    };
                    (loss, written)
                }
                _ if keeps_name => continue,
                (_, Some(earlier)) if changes.was_synced => {
                    (Loss::Rename((*earlier).clone()), (named, named))
                }
                _ if changes.was_synced => (Loss::Name, (named, named)),
                _ => (Loss::File, written),
            };
            files.push(LostFile {
                path: path.clone(),
                loss,
                bytes: changes.bytes,
                first_change,
                last_change,
            });
        }
        let lost = self.lose(torn);
        for (place, inode, live, safe) in unsynced.into_iter().rev() {
            match self.file(inode) {
                Ok(left) if *left == live => drop(files.remove(place)),
                Ok(left) if *left != safe && files[place].loss == Loss::Writes => {
                    files[place].loss = Loss::Torn;
                }
                _ => {}
            }
        }
        for node in self.nodes.values_mut() {
            node.changes.synced(true);
        }
        files.sort_by(|one, other| one.path.cmp(&other.path));
        (lost, files)
    }

    /// The visible or the durable files and links by path. Each comes with the time of the last change to its
    /// name or to the name of a directory above it.
    fn files(&self, durable: bool) -> BTreeMap<PathBuf, (Inode, Option<Instant>)> {
        let (mut files, mut visited) = (BTreeMap::new(), BTreeSet::new());
        let mut open = vec![(PathBuf::new(), ROOT, None)];
        while let Some((path, inode, above)) = open.pop() {
            let Ok(node) = self.node(inode) else { continue };
            let named = node.changes.named.max(above);
            if let Kind::Folder { live, safe } = &node.kind {
                // Folders that were moved into each other and synced in part can form a cycle.
                if visited.insert(inode) {
                    let names = if durable { safe } else { live };
                    open.extend(names.iter().map(|(name, inode)| (path.join(name), *inode, named)));
                }
            } else {
                files.insert(path, (inode, named));
            }
        }
        files
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rand::SeedableRng;
    use rand::rngs::ChaCha8Rng;

    use super::super::Node;
    use super::*;

    struct Disk {
        image: Image,
        start: Instant,
    }

    impl Disk {
        fn new() -> Self {
            Self {
                image: Image::new(0, 0),
                start: Instant::now(),
            }
        }

        fn at(&self, second: u64) -> Instant {
            self.start + Duration::from_secs(second)
        }

        fn create(&mut self, name: &str, bytes: usize, second: u64) -> Inode {
            let made = self.image.make(ROOT, name.as_ref(), Node::file(0o644, 0, 0));
            let inode = made.expect("a new name");
            self.image.note_name(inode, self.at(second));
            self.append(inode, bytes, second);
            inode
        }

        fn append(&mut self, inode: Inode, bytes: usize, second: u64) {
            let end = self.image.file(inode).expect("a file").length();
            let write = |pages: &mut Pages| pages.write(end, &vec![b'x'; bytes]);
            let written = self.image.change(inode, Pages::touched(end, bytes), write);
            written.expect("a file");
            self.image.note_write(inode, bytes, self.at(second));
        }

        /// Path, loss, bytes, and the seconds of the first and the last lost change.
        fn lose(&mut self, torn: Option<&mut ChaCha8Rng>) -> Vec<(String, Loss, u64, u64, u64)> {
            let (_, files) = self.image.lose_and_list(torn, self.at(99));
            let second = |at: Instant| (at - self.start).as_secs();
            let row = |file: LostFile| {
                let (first, last) = (second(file.first_change), second(file.last_change));
                (
                    file.path.display().to_string(),
                    file.loss,
                    file.bytes,
                    first,
                    last,
                )
            };
            files.into_iter().map(row).collect()
        }
    }

    #[test]
    fn each_kind_of_loss_is_listed_with_its_path_size_and_time() {
        let mut disk = Disk::new();
        let [_, log, renamed, deleted, failed] = ["safe", "log", "a.tmp", "old", "failed"].map(|name| {
            let inode = disk.create(name, 10, 1);
            disk.image.sync(inode);
            inode
        });
        disk.create("empty", 5, 2);
        disk.image.sync_folder(ROOT);
        disk.create("id", 36, 3);
        disk.append(log, 7, 4);
        disk.append(log, 8, 5);
        let moved = disk
            .image
            .rename((ROOT, "a.tmp".as_ref()), (ROOT, "a".as_ref()), true);
        moved.expect("renamed");
        disk.image.note_name(renamed, disk.at(6));
        disk.image.note_name(deleted, disk.at(7));
        disk.image.unlink(ROOT, "old".as_ref()).expect("deleted");
        disk.append(failed, 9, 8);
        disk.image.forget_dirty(failed);
        disk.image.sync(failed);
        let row = |path: &str, loss, bytes, first, last| (path.to_owned(), loss, bytes, first, last);
        assert_eq!(
            disk.lose(None),
            [
                row("a", Loss::Rename("a.tmp".into()), 0, 6, 6),
                row("empty", Loss::File, 5, 2, 2),
                row("failed", Loss::FailedSync, 9, 8, 8),
                row("id", Loss::File, 36, 3, 3),
                row("log", Loss::Writes, 15, 4, 5),
                row("old", Loss::Deletion, 0, 7, 7),
            ]
        );
        disk.append(log, 1, 10);
        assert_eq!(disk.lose(None), [row("log", Loss::Writes, 1, 10, 10)]);
    }

    #[test]
    fn a_synced_file_whose_old_name_was_taken_has_lost_its_name_and_not_its_data() {
        let mut disk = Disk::new();
        let old = disk.create("log", 10, 1);
        disk.image.sync(old);
        let moved = disk
            .image
            .rename((ROOT, "log".as_ref()), (ROOT, "log.1".as_ref()), true);
        moved.expect("renamed");
        disk.image.note_name(old, disk.at(2));
        let new = disk.create("log", 10, 3);
        disk.image.sync(new);
        assert_eq!(disk.lose(None), [("log.1".to_owned(), Loss::Name, 0, 2, 2)]);
    }

    #[test]
    fn a_file_is_torn_only_if_a_part_of_its_writes_survived() {
        let mut seen = BTreeSet::new();
        for seed in 0..40 {
            let mut disk = Disk::new();
            let log = disk.create("log", 512, 1);
            disk.image.sync(log);
            disk.append(log, 1024, 2);
            let listed = disk.lose(Some(&mut ChaCha8Rng::seed_from_u64(seed)));
            let left = disk.image.file(log).expect("a file").read(0, 4096);
            let expected = match left.len() {
                512 => Some(Loss::Writes),
                _ if left.contains(&0) => Some(Loss::Torn),
                _ => None,
            };
            assert_eq!(listed.first().map(|row| &row.1), expected.as_ref(), "seed {seed}");
            seen.insert(format!("{expected:?}"));
        }
        assert_eq!(seen.len(), 3, "{seen:?}");
    }
}
