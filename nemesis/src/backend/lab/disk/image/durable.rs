//! Durability rules: the effects of fsync, power failures and bit flips on the image.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;

use rand::RngExt;

use super::{Errno, Image, Inode, Kind, Node, ROOT};
use crate::backend::lab::disk::pages::{PAGE, Pages, SECTOR};
use crate::backend::linux::damage::Wound;

/// Counts of what a power failure discarded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Lost {
    pub(crate) files: usize,
    pub(crate) pages: usize,
    pub(crate) names: usize,
    /// The number of written but unsynced sectors. Counted only in a torn power failure.
    pub(crate) unsynced_sectors: usize,
    /// How many of them survived nevertheless.
    pub(crate) torn_sectors: usize,
}

impl Image {
    /// Makes a file's contents and current names durable.
    pub(crate) fn sync(&mut self, inode: Inode) {
        if let Some(Node {
            kind: Kind::File { live, safe, dirty },
            changes,
            ..
        }) = self.nodes.get_mut(&inode)
        {
            safe.adopt_length(live);
            for number in std::mem::take(dirty) {
                safe.adopt(number, live);
            }
            changes.synced(!changes.sync_failed || live == safe);
        }
        self.sync_names_of(inode);
    }

    /// Models a failed fsync on Linux: the dirty pages are marked clean, so the next fsync succeeds without
    /// writing them (Rebello et al. 2020).
    pub(crate) fn forget_dirty(&mut self, inode: Inode) {
        if let Some(Node {
            kind: Kind::File { dirty, .. },
            changes,
            ..
        }) = self.nodes.get_mut(&inode)
        {
            changes.sync_failed |= !dirty.is_empty();
            dirty.clear();
        }
    }

    /// Makes a node's new names durable, and those of the directories above it.
    fn sync_names_of(&mut self, inode: Inode) {
        let (mut above, mut renamed) = (BTreeSet::new(), false);
        for (folder, node) in &mut self.nodes {
            if let Kind::Folder { live, safe } = &mut node.kind {
                for (name, _) in live.iter().filter(|(_, found)| **found == inode) {
                    if safe.insert(name.clone(), inode) != Some(inode) {
                        renamed = true;
                        above.extend((*folder != ROOT).then_some(*folder));
                    }
                }
            }
        }
        if renamed {
            self.forget_old_names_of(inode);
        }
        above.into_iter().for_each(|folder| self.sync_names_of(folder));
    }

    /// Removes a node's old durable names. A rename is atomic, so once the new name is durable the old one is
    /// gone.
    fn forget_old_names_of(&mut self, inode: Inode) {
        let folders = || {
            self.nodes.values().filter_map(|node| match &node.kind {
                Kind::Folder { live, .. } => Some(live),
                _ => None,
            })
        };
        if !folders().any(|live| live.values().any(|found| *found == inode)) {
            return;
        }
        for node in self.nodes.values_mut() {
            if let Kind::Folder { live, safe } = &mut node.kind {
                safe.retain(|name, found| *found != inode || live.get(name) == Some(found));
            }
        }
    }

    /// Makes a directory's entries durable, including removals.
    pub(crate) fn sync_folder(&mut self, folder: Inode) {
        let mut moved = BTreeSet::new();
        if let Some(Node {
            kind: Kind::Folder { live, safe },
            ..
        }) = self.nodes.get_mut(&folder)
        {
            let beyond = |one: &BTreeMap<OsString, Inode>, other: &BTreeMap<OsString, Inode>| {
                let new = one
                    .iter()
                    .filter(|(name, inode)| other.get(*name) != Some(*inode));
                new.map(|(_, inode)| *inode).collect::<Vec<_>>()
            };
            moved.extend(beyond(live, safe));
            moved.extend(beyond(safe, live));
            safe.clone_from(live);
        }
        // A rename between two directories becomes durable in both.
        for inode in moved {
            self.sync_names_of(inode);
            self.forget_old_names_of(inode);
        }
        self.sync_names_of(folder);
        self.collect();
    }

    /// Whether some file has more than one unsynced sector, so that a power failure can tear its writes.
    pub(crate) fn can_tear(&self) -> bool {
        self.nodes.values().any(|node| match &node.kind {
            Kind::File { live, safe, dirty } => unsynced(live, safe, dirty).len() > 1,
            Kind::Folder { .. } | Kind::Link(_) => false,
        })
    }

    /// Simulates a power failure by discarding everything that is not durable. With `torn`, some unsynced
    /// sectors survive, and a file's new length survives with probability 1/2.
    pub(crate) fn lose(&mut self, torn: Option<&mut impl RngExt>) -> Lost {
        let mut lost = Lost::default();
        let mut torn = torn;
        for node in self.nodes.values_mut() {
            node.opens = 0;
            match &mut node.kind {
                Kind::File { live, safe, dirty } => {
                    if let Some(rng) = torn.as_deref_mut()
                        && !dirty.is_empty()
                    {
                        let unsynced = unsynced(live, safe, dirty);
                        lost.unsynced_sectors += unsynced.len();
                        lost.torn_sectors += tear(live, safe, &unsynced, rng);
                    }
                    lost.files += usize::from(*live != *safe);
                    lost.pages += dirty.len();
                    live.clone_from(safe);
                    dirty.clear();
                }
                Kind::Folder { live, safe } => {
                    lost.names += live
                        .iter()
                        .filter(|(name, inode)| safe.get(*name) != Some(inode))
                        .count();
                    live.clone_from(safe);
                }
                Kind::Link(_) => {}
            }
        }
        self.node_mut(ROOT).expect("the root is never lost").opens = 1;
        self.collect();
        lost
    }

    /// Flips random bits in both the visible and the durable contents of files. Returns the inode and byte
    /// offset of each flip.
    pub(crate) fn flip(&mut self, bits: u32, rng: &mut impl RngExt) -> Vec<(Inode, u64)> {
        let files: Vec<(Inode, u64)> = self
            .nodes
            .iter()
            .filter_map(|(inode, node)| match &node.kind {
                Kind::File { live, safe, .. } => Some((*inode, live.used().min(safe.used()))),
                _ => None,
            })
            .filter(|(_, length)| *length > 0)
            .collect();
        let total: u64 = files.iter().map(|(_, length)| length).sum();
        let mut flipped = Vec::new();
        for _ in 0..if total == 0 { 0 } else { bits } {
            // Every byte is equally likely, except that trailing zeros are preallocated space and never
            // chosen.
            let mut byte = rng.random_range(0..total);
            let (inode, _) = *files
                .iter()
                .find(|(_, length)| match byte.checked_sub(*length) {
                    Some(rest) => {
                        byte = rest;
                        false
                    }
                    None => true,
                })
                .expect("the byte is within the total");
            let bit = byte * 8 + rng.random_range(0..8);
            if let Ok(Node {
                kind: Kind::File { live, safe, .. },
                ..
            }) = self.node_mut(inode)
                && live.flip(bit)
                && safe.flip(bit)
            {
                flipped.push((inode, byte));
            }
        }
        flipped
    }
}

impl Image {
    /// Damages a file and makes the damage durable.
    pub(crate) fn wound(&mut self, inode: Inode, wound: &Wound) -> Result<(), Errno> {
        match wound {
            Wound::Cut { length, .. } => self.resize(inode, *length)?,
            Wound::Flip { offset, bit, .. } => {
                let flip = |pages: &mut Pages| {
                    pages.flip(offset * 8 + u64::from(*bit));
                };
                self.change(inode, Pages::touched(*offset, 1), flip)?;
            }
        }
        self.sync(inode);
        Ok(())
    }

    /// Durably removes all files.
    pub(crate) fn clear(&mut self) {
        if let Ok(names) = self.names_mut(ROOT) {
            names.clear();
        }
        self.sync_folder(ROOT);
    }
}

/// The sectors that a sync would change, in order, as page number and index within the page.
fn unsynced(live: &Pages, safe: &Pages, dirty: &BTreeSet<u64>) -> Vec<(u64, usize)> {
    let sectors = dirty
        .iter()
        .flat_map(|number| (0..PAGE / SECTOR).map(move |sector| (*number, sector)));
    sectors
        .filter(|(number, sector)| live.sector(*number, *sector) != safe.sector(*number, *sector))
        .collect()
}

/// Lets some of the unsynced sectors survive, and returns how many. A disk may write sectors in any order,
/// but mostly follows the file's. So with probability 1/2 a proper, non-empty prefix of them survives (if
/// there are several). Otherwise each survives independently.
fn tear(live: &Pages, safe: &mut Pages, unsynced: &[(u64, usize)], rng: &mut impl RngExt) -> usize {
    let length_survives = rng.random_bool(0.5);
    let (old, new) = (safe.length(), live.length());
    let end = if length_survives { new } else { old };
    let start = |(number, sector): (u64, usize)| number * PAGE as u64 + (sector * SECTOR) as u64;
    let within: Vec<(u64, usize)> = unsynced.iter().copied().filter(|at| start(*at) < end).collect();
    let beginning = (within.len() > 1 && rng.random_bool(0.5)).then(|| rng.random_range(1..within.len()));
    let mut survived = 0;
    for (place, (number, sector)) in within.into_iter().enumerate() {
        if beginning.map_or_else(|| rng.random_bool(0.5), |count| place < count) {
            safe.adopt_sector(number, sector, live);
            survived += 1;
        }
    }
    if length_survives {
        safe.adopt_length(live);
    } else {
        // Discard anything beyond the old length.
        safe.resize(old);
    }
    survived
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use rand::SeedableRng;
    use rand::rngs::ChaCha8Rng;

    use super::*;

    fn image() -> Image {
        Image::new(0, 0)
    }

    fn create(image: &mut Image, folder: Inode, name: &str) -> Inode {
        image
            .make(folder, name.as_ref(), Node::file(0o644, 0, 0))
            .expect("a new name")
    }

    fn write(image: &mut Image, inode: Inode, offset: u64, text: &str) {
        let touched = Pages::touched(offset, text.len());
        image
            .change(inode, touched, |pages| pages.write(offset, text.as_bytes()))
            .expect("a file");
    }

    fn text(image: &Image, name: &str) -> Option<String> {
        let inode = image.lookup(ROOT, name.as_ref()).ok()?;
        Some(String::from_utf8_lossy(&image.file(inode).ok()?.read(0, 1 << 20)).into_owned())
    }

    const NEVER: Option<&mut ChaCha8Rng> = None;

    #[test]
    fn what_was_not_synced_is_lost_and_what_was_is_not() {
        let mut image = image();
        let log = create(&mut image, ROOT, "log");
        write(&mut image, log, 0, "synced ");
        image.sync(log);
        write(&mut image, log, 7, "unsynced");
        create(&mut image, ROOT, "never");
        assert_eq!(text(&image, "log").as_deref(), Some("synced unsynced"));
        let lost = image.lose(NEVER);
        assert_eq!(text(&image, "log").as_deref(), Some("synced "));
        assert_eq!(text(&image, "never"), None);
        assert_eq!((lost.files, lost.names), (1, 1));
    }

    /// A rename is atomic: whichever sync makes the new name durable also removes the old one, even in
    /// another directory.
    #[test]
    fn no_file_has_its_old_name_beside_its_new_one() {
        let syncs: [fn(&mut Image, Inode, Inode, Inode); 3] = [
            |image, file, _, _| image.sync(file),
            |image, _, from, _| image.sync_folder(from),
            |image, _, _, to| image.sync_folder(to),
        ];
        for sync in syncs {
            let mut image = image();
            let folder = |image: &mut Image, name: &str| {
                let node = Node::folder(0o755, 0, 0);
                image.make(ROOT, name.as_ref(), node).expect("a new name")
            };
            let (from, to) = (folder(&mut image, "from"), folder(&mut image, "to"));
            image.sync_folder(ROOT);
            let log = create(&mut image, from, "log.tmp");
            write(&mut image, log, 0, "synced");
            image.sync(log);
            image
                .rename((from, "log.tmp".as_ref()), (to, "log".as_ref()), true)
                .expect("renames");
            sync(&mut image, log, from, to);
            image.lose(NEVER);
            assert!(
                image.lookup(from, "log.tmp".as_ref()).is_err(),
                "it has another name"
            );
            assert_eq!(image.lookup(to, "log".as_ref()), Ok(log));
        }
    }

    #[test]
    fn a_rename_is_safe_only_after_its_folder_is_synced() {
        let mut image = image();
        let old = create(&mut image, ROOT, "snap");
        write(&mut image, old, 0, "old");
        image.sync(old);
        let new = create(&mut image, ROOT, "snap.tmp");
        write(&mut image, new, 0, "new");
        image.sync(new);
        image
            .rename((ROOT, "snap.tmp".as_ref()), (ROOT, "snap".as_ref()), true)
            .expect("renames");
        assert_eq!(text(&image, "snap").as_deref(), Some("new"));
        image.lose(NEVER);
        assert_eq!(
            text(&image, "snap").as_deref(),
            Some("old"),
            "the rename is undone"
        );
        assert_eq!(text(&image, "snap.tmp").as_deref(), Some("new"));
        image
            .rename((ROOT, "snap.tmp".as_ref()), (ROOT, "snap".as_ref()), true)
            .expect("renames");
        image.sync_folder(ROOT);
        image.lose(NEVER);
        assert_eq!(
            (text(&image, "snap").as_deref(), text(&image, "snap.tmp")),
            (Some("new"), None)
        );
    }

    #[test]
    fn a_synced_file_in_new_folders_is_found_again() {
        let mut image = image();
        let a = image
            .make(ROOT, "a".as_ref(), Node::folder(0o755, 0, 0))
            .expect("new");
        let b = image
            .make(a, "b".as_ref(), Node::folder(0o755, 0, 0))
            .expect("new");
        let file = create(&mut image, b, "file");
        image.sync(file);
        image.lose(NEVER);
        let b = image.lookup(a, "b".as_ref()).expect("kept");
        assert_eq!(image.lookup(b, "file".as_ref()), Ok(file));
    }

    #[test]
    fn an_unlink_is_undone_unless_synced_and_truncation_too() {
        let mut image = image();
        let file = create(&mut image, ROOT, "file");
        write(&mut image, file, 0, &"x".repeat(10_000));
        image.sync(file);
        image.resize(file, 10).expect("a file");
        image.unlink(ROOT, "file".as_ref()).expect("there");
        image.lose(NEVER);
        assert_eq!(text(&image, "file").map(|text| text.len()), Some(10_000));
        image.resize(file, 10).expect("a file");
        image.sync(file);
        image.resize(file, 5_000).expect("a file");
        image.sync(file);
        image.lose(NEVER);
        let text = text(&image, "file").expect("there");
        assert_eq!(
            (text.len(), text.trim_end_matches('\0').len()),
            (5_000, 10),
            "zeroes, not old bytes"
        );
    }

    #[test]
    fn a_failed_fsync_is_not_made_good_by_the_next_one() {
        let mut image = image();
        let file = create(&mut image, ROOT, "file");
        image.sync(file);
        write(&mut image, file, 0, "lost");
        image.forget_dirty(file);
        image.sync(file);
        image.lose(NEVER);
        assert_ne!(text(&image, "file").as_deref(), Some("lost"));
    }

    #[test]
    fn torn_writes_leave_whole_sectors_of_old_or_new() {
        let mut partly = 0;
        for seed in 0..50 {
            let mut rng = ChaCha8Rng::seed_from_u64(seed);
            let mut image = image();
            let file = create(&mut image, ROOT, "file");
            write(&mut image, file, 0, &"o".repeat(8192));
            image.sync(file);
            write(&mut image, file, 0, &"n".repeat(12_288));
            let lost = image.lose(Some(&mut rng));
            let bytes = image.file(file).expect("a file").read(0, 1 << 20);
            assert!(
                bytes.len() == 8192 || bytes.len() == 12_288,
                "seed {seed}: {}",
                bytes.len()
            );
            let mut new = 0;
            for sector in bytes.chunks(SECTOR) {
                assert!(
                    sector.iter().all(|byte| *byte == sector[0]),
                    "seed {seed}: a sector is torn"
                );
                new += usize::from(sector[0] == b'n');
            }
            assert_eq!(new, lost.torn_sectors, "seed {seed}");
            partly += usize::from(new > 0 && new < bytes.len() / SECTOR);
        }
        assert!(partly > 40, "torn only {partly} times of 50");
    }

    #[test]
    fn a_sector_alone_is_never_torn_and_of_several_mostly_the_first_survives_without_the_last() {
        // A preallocated log with `unsynced` bytes written after its synced part.
        let log = |unsynced: usize| {
            let mut image = image();
            let log = create(&mut image, ROOT, "log");
            image.resize(log, 65_536).expect("a file");
            write(&mut image, log, 0, &"o".repeat(300));
            image.sync(log);
            assert!(!image.can_tear(), "everything is synced");
            // Rewriting the same bytes changes nothing, so they do not count as unsynced.
            write(&mut image, log, 0, &"o".repeat(300));
            write(&mut image, log, 300, &"n".repeat(unsynced));
            image
        };
        let mut torn = 0;
        for seed in 0..50 {
            let mut rng = ChaCha8Rng::seed_from_u64(seed);
            let mut short = log(200);
            assert!(!short.can_tear(), "seed {seed}: one sector");
            assert_eq!(short.lose(Some(&mut rng)).unsynced_sectors, 1, "seed {seed}");
            let new = text(&short, "log").expect("there").matches('n').count();
            assert!(new == 0 || new == 200, "seed {seed}: {new} bytes of a sector");
            let mut long = log(1_300);
            assert!(long.can_tear(), "seed {seed}: four sectors");
            assert_eq!(long.lose(Some(&mut rng)).unsynced_sectors, 4, "seed {seed}");
            let left = text(&long, "log").expect("there");
            torn += usize::from(left[300..].starts_with('n') && left.matches('n').count() < 1_300);
        }
        assert!(torn > 25, "torn only {torn} times of 50");
    }

    #[test]
    fn flipped_bits_are_on_disk_and_seen() {
        let mut rng = ChaCha8Rng::seed_from_u64(9);
        let mut image = image();
        let file = create(&mut image, ROOT, "file");
        write(&mut image, file, 0, &"a".repeat(100));
        image.sync(file);
        assert_eq!(image.flip(3, &mut rng).len(), 3);
        let seen = image.file(file).expect("a file").read(0, 100);
        assert_ne!(seen, vec![b'a'; 100]);
        image.lose(NEVER);
        assert_eq!(image.file(file).expect("a file").read(0, 100), seen);
    }

    #[test]
    fn wounds_are_on_disk_and_nothing_outlives_a_wipe() {
        let mut image = image();
        let folder = Node::folder(0o755, 0, 0);
        let folder = image.make(ROOT, "deep".as_ref(), folder).expect("new");
        let file = create(&mut image, folder, "file");
        write(&mut image, file, 0, "abcd");
        let path = PathBuf::from("deep/file");
        assert_eq!(image.find(&path), Ok(file));
        let cut = Wound::Cut {
            path: path.clone(),
            length: 3,
            was: 4,
        };
        let (offset, bit) = (1, 0);
        for wound in [cut, Wound::Flip { path, offset, bit }] {
            image.wound(file, &wound).expect("a file");
        }
        image.lose(NEVER);
        assert_eq!(image.file(file).expect("a file").read(0, 9), b"acc");
        image.clear();
        image.lose(NEVER);
        assert!(image.is_empty() && image.node(folder).is_err() && image.node(file).is_err());
    }

    #[test]
    fn an_open_file_outlives_its_name() {
        let mut image = image();
        let file = create(&mut image, ROOT, "file");
        image.opened(file).expect("there");
        image.unlink(ROOT, "file".as_ref()).expect("there");
        write(&mut image, file, 0, "still here");
        image.closed(file);
        assert!(image.node(file).is_err(), "gone with its last handle");
    }
}
