//! A simulated in-memory disk that tracks what was synced, mounted on a node's data directory.
//!
//! It can lose power, tear writes, fail, fill up, slow down, flip bits, and make fsyncs and renames wait.

mod fs;
mod gate;
mod image;
mod pages;

use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use fuser::{BackgroundSession, Config, INodeNo, Session, SessionACL};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use parking_lot::{Condvar, Mutex};
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use crate::backend::linux::damage::{self, Found};
use crate::backend::{DiskTrap, OnDiskCall};
use crate::fault::link::Probability;
use crate::fault::{Damage, DiskFault, FilePattern, LostFile, Trigger};
use gate::Gate;
pub(crate) use gate::Interrupt;
use image::{Image, Inode, Kind, Node, ROOT};
use pages::Pages;

/// The number of threads per disk: enough that a slow fsync does not block other calls.
const THREADS: usize = 4;
/// How long a busy disk waits for writes to accumulate if fewer than [`ENOUGH`] bytes arrive. A log that is
/// waiting for an fsync buffers its writes in memory, where the disk cannot see them.
const GATHERING: Duration = Duration::from_millis(50);
/// Enough bytes for a torn write: of sixteen sectors, it is rare that all or none survive.
const ENOUGH: u64 = 16 * 512;
/// The maximum number of fsyncs that a busy disk holds while waiting for more than one unsynced sector.
const GATHERINGS: usize = 4;
/// The device of the FUSE driver.
pub(crate) const DEVICE: &str = "/dev/fuse";

/// The longest that a probe waits for a slow fsync.
const LONGEST_PROBE: Duration = Duration::from_secs(1);

/// The active disk faults.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Faults {
    full: bool,
    read: Probability,
    write: Probability,
    fsync: Probability,
    slow: Duration,
}

/// The mutable state of a disk.
#[derive(Debug)]
struct State {
    image: Image,
    faults: Faults,
    rng: ChaCha8Rng,
    syncs: u64,
    /// The number of injected failures.
    refused: u64,
    /// The number of file syncs requested.
    asked: u64,
    /// The number of bytes written.
    written: u64,
    /// While this is set, new syncs wait until its value changes, as in the queue of a busy disk.
    held: Option<u64>,
    /// Whether the power is off. Writes and syncs then fail.
    off: bool,
    gate: Gate,
    /// The files that the last power failure changed.
    lost: Vec<LostFile>,
}

/// The state of a disk, with a condition variable for its changes.
#[derive(Debug)]
struct Shared {
    state: Mutex<State>,
    /// Notified when a sync is requested or may proceed, and on each write while a sync is held.
    changed: Condvar,
}

impl Shared {
    fn new(image: Image, seed: u64) -> Arc<Shared> {
        let state = State {
            image,
            faults: Faults::default(),
            rng: ChaCha8Rng::seed_from_u64(seed),
            syncs: 0,
            refused: 0,
            asked: 0,
            written: 0,
            held: None,
            off: false,
            gate: Gate::default(),
            lost: Vec::new(),
        };
        Arc::new(Shared {
            state: Mutex::new(state),
            changed: Condvar::new(),
        })
    }
}

/// A mounted disk. It is unmounted when dropped.
pub(crate) struct Disk {
    path: PathBuf,
    shared: Arc<Shared>,
    session: Option<BackgroundSession>,
}

impl std::fmt::Debug for Disk {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Disk")
            .field("path", &self.path)
            .finish_non_exhaustive()
    }
}

impl Disk {
    /// Mounts a disk at `path`, creating the directory if needed. Its existing contents are copied to the
    /// disk and are durable.
    pub(crate) fn mount(path: &Path, seed: u64) -> std::io::Result<Disk> {
        std::fs::create_dir_all(path)?;
        let owner = std::fs::metadata(path)?;
        let (uid, gid) = (owner.uid(), owner.gid());
        let mut image = Image::new(uid, gid);
        load(&mut image, path, ROOT)?;
        let device = OpenOptions::new()
            .read(true)
            .write(true)
            .custom_flags(nix::libc::O_CLOEXEC)
            .open(DEVICE)?;
        let options = format!(
            "fd={},rootmode=40000,user_id={uid},group_id={gid},default_permissions,allow_other",
            device.as_raw_fd()
        );
        let flags = MsFlags::MS_NODEV | MsFlags::MS_NOSUID;
        mount(
            Some("ordeal-disk"),
            path,
            Some("fuse"),
            flags,
            Some(options.as_str()),
        )?;
        let shared = Shared::new(image, seed);
        let mut config = Config::default();
        config.n_threads = Some(THREADS);
        let session = Session::from_fd(
            fs::Fs(Arc::clone(&shared)),
            OwnedFd::from(device),
            SessionACL::All,
            config,
        )
        .and_then(Session::spawn);
        match session {
            Ok(session) => Ok(Disk {
                path: path.to_owned(),
                shared,
                session: Some(session),
            }),
            Err(error) => {
                let _ = umount2(path, MntFlags::MNT_DETACH);
                Err(error)
            }
        }
    }

    /// Whether the disk is empty, in which case disk faults have no effect.
    pub(crate) fn is_empty(&self) -> bool {
        self.shared.state.lock().image.is_empty()
    }

    /// Makes every file and name durable.
    pub(crate) fn sync_all(&self) {
        let image = &mut self.shared.state.lock().image;
        let paths = image.walk().into_iter().map(|(path, _)| path);
        let inodes: Vec<Inode> = paths.filter_map(|path| image.find(&path).ok()).collect();
        for inode in inodes.into_iter().chain([ROOT]) {
            image.sync(inode);
            image.sync_folder(inode);
        }
    }

    /// Cuts the power. From now on writes and syncs fail, including syncs that are already waiting.
    pub(crate) fn power_off(&self) {
        let mut state = self.shared.state.lock();
        state.off = true;
        state.held = None;
        self.shared.changed.notify_all();
    }

    /// Ends the waiting of held and caught calls while a signal is delivered; `None` lets calls wait again.
    pub(crate) fn interrupt(&self, interrupt: Option<Interrupt>) {
        self.shared.state.lock().gate.interrupt = interrupt;
        self.shared.changed.notify_all();
    }

    /// Sets a trap for the call that `trigger` waits for.
    pub(crate) fn set_trap(&self, trigger: &Trigger, on_call: OnDiskCall) -> DiskTrap {
        gate::set_trap(&self.shared, trigger, on_call)
    }

    /// Builds up unsynced writes before a torn power failure. Holds one fsync while more writes accumulate,
    /// on the disk or in the node's memory. Then releases it and holds the next fsync indefinitely. A single
    /// sector cannot tear, so if no more than that is unsynced, this repeats a few times. Waits up to
    /// `at_most` for each fsync.
    pub(crate) fn be_busy(&self, at_most: Duration) {
        let mut state = self.shared.state.lock();
        for gathered in 0..GATHERINGS {
            // The gate blocks every fsync before it reaches this queue.
            if state.gate.is_closed() {
                return;
            }
            let (asked, enough) = (state.asked, state.written + ENOUGH);
            state.held = Some(asked);
            self.shared.changed.notify_all();
            let idle = |state: &mut State| state.asked == asked;
            let waited = self.shared.changed.wait_while_for(&mut state, idle, at_most);
            if waited.timed_out() || gathered > 0 && state.image.can_tear() {
                return;
            }
            let little = |state: &mut State| state.written < enough;
            self.shared.changed.wait_while_for(&mut state, little, GATHERING);
        }
    }

    /// Restores the power once the node's processes have exited. Discards everything unsynced, and returns a
    /// description of the loss.
    pub(crate) fn power_on(&self, torn: bool) -> String {
        let mut state = self.shared.state.lock();
        (state.off, state.held) = (false, None);
        let State { image, rng, .. } = &mut *state;
        let (lost, files) = image.lose_and_list(torn.then_some(rng), Instant::now());
        state.lost = files;
        let mut text = format!(
            "lost {} directory entries and the unsynced writes of {} files ({} pages)",
            lost.names, lost.files, lost.pages
        );
        if torn {
            let (survived, of) = (lost.torn_sectors, lost.unsynced_sectors);
            text += &format!("; {survived} of {of} unsynced sectors survived");
        }
        text
    }

    /// The files that the last power failure changed.
    pub(crate) fn lost_files(&self) -> Vec<LostFile> {
        self.shared.state.lock().lost.clone()
    }

    /// Replaces the active faults. A bit flip is instead applied immediately, leaves the active faults
    /// unchanged, and returns a description of the flipped locations.
    pub(crate) fn set_faults(
        &self,
        faults: &[DiskFault],
        holds_fsyncs: bool,
    ) -> Result<Option<String>, String> {
        let mut state = self.shared.state.lock();
        let mut sum = Faults::default();
        let mut flipped = None;
        for fault in faults {
            match fault {
                DiskFault::Full => sum.full = true,
                DiskFault::Errors { read, write, fsync } => {
                    sum.read = sum.read.or(*read);
                    sum.write = sum.write.or(*write);
                    sum.fsync = sum.fsync.or(*fsync);
                }
                DiskFault::Slow { fsync } => sum.slow += fsync.0,
                DiskFault::BitFlip { bits } => {
                    let State { image, rng, .. } = &mut *state;
                    flipped = Some(image.flip(*bits, rng));
                }
            }
        }
        if let Some(flipped) = flipped {
            drop(state);
            if flipped.is_empty() {
                return Err("the disk holds no data to corrupt".to_owned());
            }
            self.drop_cached(&flipped);
            let places: Vec<String> = flipped
                .iter()
                .map(|(inode, byte)| format!("byte {byte} of inode {inode}"))
                .collect();
            return Ok(Some(format!("flipped a bit in {}", places.join(", "))));
        }
        state.faults = sum;
        state.gate.holds_fsyncs = holds_fsyncs;
        self.shared.changed.notify_all();
        Ok(None)
    }

    /// Invalidates the kernel's cache of these files.
    fn drop_cached(&self, changed: &[(Inode, u64)]) {
        let Some(session) = &self.session else { return };
        for (inode, _) in changed {
            // It may not have the file cached at all.
            let _ = session.notifier().inval_inode(INodeNo(*inode), 0, 0);
        }
    }

    /// Verifies the faults by writing, syncing and reading an unnamed file. Returns whether the disk behaved
    /// as intended, and a description. The calls use the handlers that serve the node but bypass the kernel:
    /// a process that is killed with a file open on its own FUSE mount would deadlock.
    pub(crate) fn trial(&self) -> (bool, String) {
        let mut state = self.shared.state.lock();
        if state.gate.holds_fsyncs {
            return (true, "its disk holds every fsync".to_owned());
        }
        let held = std::mem::take(&mut state.gate.held_fsyncs);
        drop(state);
        let (meant, seen) = self.try_calls();
        match held {
            0 => (meant, seen),
            held => (meant, format!("fsyncs that had been held: {held}; {seen}")),
        }
    }

    fn try_calls(&self) -> (bool, String) {
        let mut state = self.shared.state.lock();
        let faults = state.faults;
        let inode = state.image.anonymous();
        drop(state);
        let chance = faults.read.or(faults.write).or(faults.fsync).get();
        // If failures are random, try often enough to see one.
        let tries = if chance > 0.0 {
            ((14.0 / chance) as usize).clamp(1, 100_000)
        } else {
            1
        };
        let mut slowest = Duration::ZERO;
        // One slow fsync shows the delay.
        let delay = |attempt| {
            if attempt == 0 {
                LONGEST_PROBE
            } else {
                Duration::ZERO
            }
        };
        let failed = (0..tries).find_map(|attempt| self.try_once(inode, delay(attempt), &mut slowest).err());
        self.shared.state.lock().image.closed(inode);
        match failed {
            Some(errno) => {
                let meant = match errno {
                    nix::errno::Errno::ENOSPC => faults.full,
                    nix::errno::Errno::EIO => chance > 0.0,
                    _ => false,
                };
                (
                    meant,
                    format!("a test write, fsync and read failed: {}", errno.desc()),
                )
            }
            None if faults.slow > LONGEST_PROBE => (
                !faults.full && chance == 0.0 && slowest >= LONGEST_PROBE,
                format!("a test fsync was still waiting after {LONGEST_PROBE:?}"),
            ),
            None => {
                let meant = !faults.full && chance == 0.0 && slowest >= faults.slow;
                (
                    meant,
                    format!(
                        "a test write, fsync and read succeeded in {} us",
                        slowest.as_micros()
                    ),
                )
            }
        }
    }

    /// Damages the visible and the durable contents of files. Returns whether that succeeded, and a
    /// description. Bypasses the kernel, like [`Disk::trial`].
    pub(crate) fn damage(
        &self,
        damage: Damage,
        files: Option<&FilePattern>,
        rng: &mut ChaCha8Rng,
    ) -> (bool, String) {
        let mut state = self.shared.state.lock();
        let image = &mut state.image;
        let file = |(path, node): (PathBuf, &Node)| match &node.kind {
            Kind::File { live, .. } => Some(Found {
                path: self.path.join(path),
                length: live.used(),
            }),
            _ => None,
        };
        let found: Vec<Found> = image.walk().into_iter().filter_map(file).collect();
        let found = damage::select(found, &self.path, files);
        let Some(wounds) = damage::choose(damage, &found, rng) else {
            return (false, damage::nothing(files));
        };
        let mut struck = Vec::new();
        for wound in &wounds {
            let below = wound.path().strip_prefix(&self.path).unwrap_or(wound.path());
            if let Ok(inode) = image.find(below)
                && image.wound(inode, wound).is_ok()
            {
                struck.push((inode, 0));
            }
        }
        drop(state);
        self.drop_cached(&struck);
        (struck.len() == wounds.len(), damage::told(&wounds))
    }

    /// Removes all files. Bypasses the kernel, like [`Disk::trial`].
    pub(crate) fn wipe(&self) {
        self.shared.state.lock().image.clear();
    }

    fn try_once(
        &self,
        inode: Inode,
        delay: Duration,
        slowest: &mut Duration,
    ) -> Result<(), nix::errno::Errno> {
        let started = Instant::now();
        let length = self.shared.state.lock().image.file(inode)?.length();
        self.shared.state.lock().write(inode, length, &[0; 128])?;
        fs::sync(&self.shared, inode, delay)?;
        self.shared.state.lock().read(inode, length, 128)?;
        *slowest = (*slowest).max(started.elapsed());
        Ok(())
    }

    /// Unmounts the disk and copies its contents to the underlying directory.
    pub(crate) fn unmount(&mut self) -> std::io::Result<()> {
        let Some(session) = self.session.take() else {
            return Ok(());
        };
        umount2(&self.path, MntFlags::MNT_DETACH)?;
        session.join()?;
        save_all(&self.path, &self.shared.state.lock().image)
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        if let Err(error) = self.unmount() {
            tracing::warn!(%error, path = %self.path.display(), "could not unmount a simulated disk");
        }
    }
}

/// Loads a directory of the real file system into the image.
fn load(image: &mut Image, path: &Path, folder: Inode) -> std::io::Result<()> {
    for entry in std::fs::read_dir(path)? {
        let entry = entry?;
        let meta = entry.metadata()?;
        let mode = (meta.permissions().mode() & 0o7777) as u16;
        let (uid, gid) = (meta.uid(), meta.gid());
        let node = if meta.is_dir() {
            Node::folder(mode, uid, gid)
        } else if meta.is_symlink() {
            Node::new(Kind::Link(std::fs::read_link(entry.path())?), mode, uid, gid)
        } else if meta.is_file() {
            Node::file(mode, uid, gid)
        } else {
            continue;
        };
        let inode = image.make(folder, &entry.file_name(), node)?;
        if meta.is_dir() {
            load(image, &entry.path(), inode)?;
        } else if meta.is_file() {
            let bytes = std::fs::read(entry.path())?;
            image.change(inode, Pages::touched(0, bytes.len()), |pages| {
                pages.write(0, &bytes);
            })?;
        }
        image.sync(inode);
    }
    image.sync_folder(folder);
    Ok(())
}

/// Makes a directory of the real file system mirror the image.
fn save_all(path: &Path, image: &Image) -> std::io::Result<()> {
    let all: BTreeMap<PathBuf, &Node> = image.walk().into_iter().collect();
    clear(path, Path::new(""), &all)?;
    // Directories sort before their contents.
    all.iter()
        .try_for_each(|(below, node)| save(&path.join(below), node))
}

/// Removes the real files that were deleted from the image or changed their type. Types that an image cannot
/// hold, such as sockets, are kept.
fn clear(path: &Path, below: &Path, kept: &BTreeMap<PathBuf, &Node>) -> std::io::Result<()> {
    for entry in std::fs::read_dir(path.join(below))? {
        let entry = entry?;
        let (found, below) = (entry.file_type()?, below.join(entry.file_name()));
        let same = match kept.get(&below).map(|node| &node.kind) {
            Some(Kind::Folder { .. }) => found.is_dir(),
            Some(Kind::File { .. }) => found.is_file(),
            Some(Kind::Link(target)) => found.is_symlink() && std::fs::read_link(entry.path())? == *target,
            None => !(found.is_dir() || found.is_file() || found.is_symlink()),
        };
        match (same, found.is_dir()) {
            (true, true) => clear(path, &below, kept)?,
            (true, false) => {}
            (false, true) => std::fs::remove_dir_all(entry.path())?,
            (false, false) => std::fs::remove_file(entry.path())?,
        }
    }
    Ok(())
}

/// Writes one node to the real file system.
fn save(path: &Path, node: &Node) -> std::io::Result<()> {
    match &node.kind {
        Kind::Folder { .. } => std::fs::create_dir_all(path),
        Kind::Link(target) => match std::os::unix::fs::symlink(target, path) {
            Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => Ok(()),
            other => other,
        },
        Kind::File { live, .. } => {
            // Keep the file sparse: a preallocated 64 MB log holds little data.
            let file = OpenOptions::new()
                .create(true)
                .write(true)
                .truncate(true)
                .open(path)?;
            file.set_len(live.length())?;
            for number in live.page_numbers(0) {
                let offset = number * pages::PAGE as u64;
                std::os::unix::fs::FileExt::write_all_at(&file, &live.read(offset, pages::PAGE), offset)?;
            }
            Ok(())
        }
    }
}

/// Derives a separate seed for each node's disk.
pub(crate) fn seed_of(seed: u64, place: usize) -> u64 {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    rng.set_stream(place as u64 + 1);
    rng.random()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::ffi::OsStr;

    #[test]
    fn what_was_removed_meanwhile_is_not_left_below() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let path = folder.path();
        for (name, text) in [
            ("kept", "old"),
            ("removed", "old"),
            ("sub/removed", "old"),
            ("now-a-folder", "old"),
        ] {
            std::fs::create_dir_all(path.join(name).parent().expect("a folder")).expect("writable");
            std::fs::write(path.join(name), text).expect("writable");
        }
        std::fs::create_dir_all(path.join("gone/deep")).expect("writable");
        std::os::unix::fs::symlink("old", path.join("link")).expect("writable");
        let _socket = std::os::unix::net::UnixListener::bind(path.join("socket")).expect("a socket");
        let mut image = Image::new(0, 0);
        load(&mut image, path, ROOT).expect("loads");

        let of = |image: &Image, folder, name: &str| image.lookup(folder, OsStr::new(name)).expect("there");
        let kept = of(&image, ROOT, "kept");
        image
            .change(kept, Pages::touched(0, 3), |pages| pages.write(0, b"new"))
            .expect("written");
        for name in ["removed", "now-a-folder", "link"] {
            image.unlink(ROOT, OsStr::new(name)).expect("removed");
        }
        let sub = of(&image, ROOT, "sub");
        image.unlink(sub, OsStr::new("removed")).expect("removed");
        let gone = of(&image, ROOT, "gone");
        image.rmdir(gone, OsStr::new("deep")).expect("removed");
        image.rmdir(ROOT, OsStr::new("gone")).expect("removed");
        image
            .make(ROOT, OsStr::new("now-a-folder"), Node::folder(0o755, 0, 0))
            .expect("made");
        let link = Node::new(Kind::Link("new".into()), 0o777, 0, 0);
        image.make(ROOT, OsStr::new("link"), link).expect("made");
        save_all(path, &image).expect("saves");

        let mut left: Vec<String> = std::fs::read_dir(path)
            .expect("readable")
            .map(|entry| {
                entry
                    .expect("an entry")
                    .file_name()
                    .to_string_lossy()
                    .into_owned()
            })
            .collect();
        left.sort();
        assert_eq!(left, ["kept", "link", "now-a-folder", "socket", "sub"]);
        assert_eq!(std::fs::read(path.join("kept")).expect("readable"), b"new");
        assert_eq!(
            std::fs::read_link(path.join("link")).expect("a link"),
            Path::new("new")
        );
        assert_eq!(std::fs::read_dir(path.join("sub")).expect("readable").count(), 0);
        assert_eq!(
            std::fs::read_dir(path.join("now-a-folder"))
                .expect("readable")
                .count(),
            0
        );
    }
}
