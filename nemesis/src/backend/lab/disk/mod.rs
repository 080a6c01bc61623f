//! A simulated in-memory disk that tracks what was synced, mounted on a node's data directory.
//!
//! It can lose power, tear writes, fail, fill up, slow down, flip bits, and make fsyncs and renames wait.

pub(super) mod caller;
mod fs;
mod gate;
mod syscalls;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::OpenOptions;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use fuser::{BackgroundSession, Config, INodeNo, Notifier, Session, SessionACL};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use parking_lot::{Condvar, Mutex};
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use crate::backend::DiskTrap;
use crate::backend::lab::DiskSpec;
use crate::backend::lab::error_hook::ErrorHook;
use crate::backend::latch::Latch;
use crate::backend::linux::damage::{self, DataFile, Wound};
use crate::disk::{
    Call, CallLog, Change, Image, Inode, Kind, Model, Node, OnFileEvent, Pages, SyncScope, Trace, Unseen,
    Watcher,
};
use crate::fault::link::Probability;
use crate::fault::node::NodeId;
use crate::fault::{Damage, DiskFault, FilePattern, LostFile};
use gate::Gate;
pub(crate) use gate::Interrupt;

/// The number of threads per disk: enough that a slow fsync does not block other calls.
const THREADS: usize = 4;
/// The longest that [`Disk::be_busy`] waits for [`ENOUGH`] bytes to be written. They may never arrive: a log that is
/// waiting for an fsync buffers its writes in memory, where the disk cannot see them.
const GATHERING: Duration = Duration::from_millis(50);
/// Enough bytes for a torn write. With sixteen sectors, it is rare that all or none of them survive.
const ENOUGH: u64 = 16 * 512;
/// The maximum number of fsyncs that [`Disk::be_busy`] holds in turn while it waits for writes that can tear.
const GATHERINGS: usize = 6;
/// How often the disk looks for changes that the kernel would have written back.
const WRITE_BACK_EVERY: Duration = Duration::from_millis(100);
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

/// What a call does to a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallKind {
    /// It writes data.
    Write {
        /// How much.
        bytes: usize,
    },
    /// It makes something durable.
    Sync,
    /// It changes a name, a length or a file's space.
    Layout,
    /// Anything else.
    Other,
}

/// Runs before a call takes effect.
struct Hook(Arc<dyn Fn(CallKind) + Send + Sync>);

impl std::fmt::Debug for Hook {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Hook")
    }
}

/// The mutable state of a disk.
#[derive(Debug)]
struct State {
    model: Model,
    /// If calls are recorded: the trace so far, and the byte limit with which to start a new one.
    trace: Option<(Trace, u64)>,
    /// The trace up to the first wipe, which ends the recording.
    trace_before_wipe: Option<Trace>,
    log: Option<CallLog>,
    watcher: Option<Watcher>,
    hook: Option<Hook>,
    /// It takes the paths of calls from `log`.
    errors: Option<ErrorHook>,
    /// Reaches the kernel's cache while the disk is mounted.
    notifier: Option<Notifier>,
    /// The number of power failures. It is each file's generation, so that the kernel forgets what it knew of the
    /// file, such as a write error that it has yet to report.
    generation: u64,
    /// The files that a power failure leaves as they are.
    spared: Vec<FilePattern>,
    /// The open files that can have a writable memory map, each with the time since which it may hold unseen changes.
    mappable: BTreeMap<Inode, Instant>,
    /// When the disk next looks for changes to write back.
    next_write_back: Instant,
    /// The number of open handles of each file. An open file outlives its names.
    opens: BTreeMap<Inode, u32>,
    /// The files that were created without a name and have not been given one.
    unnamed: BTreeSet<Inode>,
    /// The file and scope of each `msync` or synchronous write in progress, by thread. FUSE sends a plain sync for them.
    range_syncs: BTreeMap<u32, (Inode, SyncScope)>,
    /// Sentences about the calls that the disk refused or cannot see.
    unmodelled: BTreeSet<String>,
    unseen: Unseen,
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

impl State {
    /// Applies a call. Any journal commit or write-back that the kernel would have made by now is applied first.
    fn perform(&mut self, call: Call) {
        if let Some(Hook(hook)) = &self.hook {
            match &call {
                Call::Write { is_mapped: true, .. } => {}
                Call::Write { data, .. } => hook(CallKind::Write { bytes: data.len() }),
                Call::Change(Change::Attributes { .. }) => hook(CallKind::Other),
                Call::Create { .. } | Call::Change(_) => hook(CallKind::Layout),
                call => hook(if call.is_sync() {
                    CallKind::Sync
                } else {
                    CallKind::Other
                }),
            }
        }
        let now = Instant::now();
        if now >= self.next_write_back && !self.off {
            self.write_back(now);
        }
        self.apply(call, now);
    }

    fn write_back(&mut self, now: Instant) {
        self.next_write_back = now + WRITE_BACK_EVERY;
        for call in self.model.due(now) {
            self.apply(call, now);
        }
        self.model.collect(|inode| self.opens.contains_key(&inode));
    }

    fn apply(&mut self, call: Call, now: Instant) {
        self.model.apply(&call, now);
        if let Some(log) = &mut self.log {
            log.push(&call, now);
        }
        if let Some(watcher) = &mut self.watcher {
            watcher.follow(&call, &self.model);
        }
        if let Some((trace, ..)) = &mut self.trace {
            trace.push(call, now);
        }
    }

    /// Sets a modification time, as a part of the last call.
    fn touch(&mut self, inode: Inode, modified_ns: u64) {
        self.model.touch(inode, modified_ns);
        if let Some((trace, _)) = &mut self.trace {
            trace.touch(inode, modified_ns);
        }
    }

    /// Applies `change`, which damages files without any call from the node, and reports the damage to the watcher.
    fn corrupt<T>(&mut self, change: impl FnOnce(&mut Model, &mut ChaCha8Rng) -> T) -> T {
        let before = self.model.live().clone();
        let result = change(&mut self.model, &mut self.rng);
        if let Some(watcher) = &mut self.watcher {
            watcher.follow_fault("injected damage", &before, self.model.live());
        }
        result
    }

    /// Replaces the disk's contents with `image`, all of which is durable. A recording starts again.
    fn restart(&mut self, image: Image, cause: &str) {
        if let Some(watcher) = &mut self.watcher {
            watcher.follow_fault(cause, self.model.live(), &image);
            watcher.follow_restart(cause);
        }
        if let Some(log) = &mut self.log {
            log.restart(&image);
        }
        self.model.restart(image);
        if let Some((trace, limit)) = &mut self.trace {
            *trace = Trace::new(self.model.clone(), *limit);
        }
        self.mappable.clear();
        self.opens.clear();
        self.unnamed.clear();
        self.range_syncs.clear();
    }

    /// Reports a call that is not modelled, once.
    fn report(&mut self, sentence: String) {
        if !self.unmodelled.contains(&sentence) {
            tracing::warn!("{sentence}");
            self.unmodelled.insert(sentence);
        }
    }
}

/// The state of a disk, with a condition variable for its changes.
#[derive(Debug)]
struct Shared {
    state: Mutex<State>,
    /// Notified when a sync is requested or may proceed, and on each write while a sync is held.
    changed: Condvar,
}

impl Shared {
    fn new(image: Image, spec: &DiskSpec, seed: u64) -> Arc<Shared> {
        let mut model = Model::new(image, spec.rules);
        model.atomic_write = spec.atomic_write;
        let state = State {
            trace: (spec.record_limit).map(|limit| (Trace::new(model.clone(), limit), limit)),
            trace_before_wipe: None,
            log: spec.errors.as_ref().map(|_| CallLog::new(model.live())),
            watcher: None,
            errors: spec.errors.clone(),
            model,
            hook: None,
            notifier: None,
            generation: 0,
            spared: spec.spared.clone(),
            mappable: BTreeMap::new(),
            next_write_back: Instant::now(),
            opens: BTreeMap::new(),
            unnamed: BTreeSet::new(),
            range_syncs: BTreeMap::new(),
            unmodelled: BTreeSet::new(),
            unseen: Unseen::default(),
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

    /// Invalidates the kernel's cache of these files. It first writes their changed memory maps, and so waits for the disk.
    fn drop_cached(&self, inodes: impl IntoIterator<Item = Inode>) {
        let Some(notifier) = self.state.lock().notifier.clone() else {
            return;
        };
        for inode in inodes {
            // Ignore errors: the kernel may not have the file cached at all.
            let _ = notifier.inval_inode(INodeNo(inode), 0, 0);
        }
    }

    /// Makes the changes in memory maps appear as writes.
    fn observe_maps(&self) {
        let inodes = Vec::from_iter(self.state.lock().mappable.keys().copied());
        self.drop_cached(inodes);
    }
}

/// A mounted disk. It is unmounted when dropped.
pub(crate) struct Disk {
    path: PathBuf,
    shared: Arc<Shared>,
    session: Option<BackgroundSession>,
    expects_holds: bool,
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
    pub(crate) fn mount(path: &Path, spec: &DiskSpec, seed: u64) -> std::io::Result<Disk> {
        std::fs::create_dir_all(path)?;
        let owner = std::fs::metadata(path)?;
        let (uid, gid) = (owner.uid(), owner.gid());
        let image = Image::load(path, &[])?;
        let path = &path.canonicalize()?;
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
        let shared = Shared::new(image, spec, seed);
        let mut config = Config::default();
        config.n_threads = Some(THREADS);
        let session = Session::from_fd(
            fs::Fs(Arc::clone(&shared)),
            OwnedFd::from(device),
            SessionACL::All,
            config,
        )
        .and_then(Session::spawn);
        shared.state.lock().notifier = session.as_ref().ok().map(BackgroundSession::notifier);
        match session {
            Ok(session) => Ok(Disk {
                path: path.to_owned(),
                shared,
                session: Some(session),
                expects_holds: spec.expects_holds,
            }),
            Err(error) => {
                let _ = umount2(path, MntFlags::MNT_DETACH);
                Err(error)
            }
        }
    }

    /// Whether the disk is empty, in which case disk faults have no effect.
    pub(crate) fn is_empty(&self) -> bool {
        self.shared.state.lock().model.live().is_empty()
    }

    /// Returns a function that installs the system-call filter on the thread that runs it. The disk then also sees the
    /// calls that FUSE does not deliver, for every process that this thread starts afterwards.
    pub(crate) fn interceptor(&self) -> impl FnOnce() + Send + use<> {
        let (shared, path) = (Arc::clone(&self.shared), self.path.clone());
        let expects_holds = self.expects_holds;
        move || syscalls::Interceptor { shared, path }.install(expects_holds)
    }

    pub(crate) fn before_each_call(&self, hook: Arc<dyn Fn(CallKind) + Send + Sync>) {
        self.shared.state.lock().hook = Some(Hook(hook));
    }

    pub(crate) fn observe_maps(&self) {
        self.shared.observe_maps();
    }

    /// Ends the recording, and returns it.
    pub(crate) fn take_trace(&self) -> Option<Trace> {
        let mut state = self.shared.state.lock();
        let running = state.trace.take().map(|(trace, _)| trace);
        let mut trace = state.trace_before_wipe.take().or(running)?;
        trace.unmodelled.clone_from(&state.unmodelled);
        trace.unseen = state.unseen.clone();
        Some(trace)
    }

    pub(crate) fn log_calls(&self) {
        let state = &mut *self.shared.state.lock();
        state.log = Some(CallLog::new(state.model.live()));
    }

    pub(crate) fn watch_files(&self, observer: OnFileEvent) {
        let state = &mut *self.shared.state.lock();
        state.watcher = Some(Watcher::new(state.model.live(), observer));
    }

    pub(crate) fn logged_calls(&self, most: usize) -> Vec<(Instant, String)> {
        self.shared
            .state
            .lock()
            .log
            .iter()
            .flat_map(|log| log.calls.range(log.calls.len().saturating_sub(most)..).cloned())
            .collect()
    }

    /// Makes every file and name durable. No file may be open.
    pub(crate) fn sync_all(&self) {
        let mut state = self.shared.state.lock();
        let image = state.model.image(&[]);
        state.restart(image, "a sync of all files");
    }

    /// Cuts the power. From now on writes and syncs fail, including syncs that are already waiting.
    pub(crate) fn power_off(&self) {
        let mut state = self.shared.state.lock();
        state.write_back(Instant::now());
        state.off = true;
        state.held = None;
        self.shared.changed.notify_all();
    }

    /// While `interrupt` is set, held and caught calls stop waiting, so that a signal can reach the node. `None` lets
    /// calls wait again.
    pub(crate) fn interrupt(&self, interrupt: Option<Interrupt>) {
        self.shared.state.lock().gate.interrupt = interrupt;
        self.shared.changed.notify_all();
    }

    /// Lets a hold's `latch` count this disk's calls and catch one of them, until the returned guard is dropped.
    pub(crate) fn watch_for_hold(&self, node: &NodeId, latch: &Arc<Latch>) -> DiskTrap {
        gate::watch(&self.shared, node, latch)
    }

    /// Builds up unsynced writes before a torn power failure. Holds one fsync while more writes accumulate,
    /// on the disk or in the node's memory. Then releases it and holds the next fsync indefinitely. If the
    /// unsynced writes are too small to tear, this repeats a few times. Waits up to
    /// `at_most` for each fsync.
    pub(crate) fn be_busy(&self, at_most: Duration) {
        let mut state = self.shared.state.lock();
        for gathered in 0..GATHERINGS {
            // A closed gate blocks every fsync before it gets here, so there is none to wait for.
            if state.gate.is_closed() {
                return;
            }
            let (asked, enough) = (state.asked, state.written + ENOUGH);
            state.held = Some(asked);
            self.shared.changed.notify_all();
            let idle = |state: &mut State| state.asked == asked;
            let waited = self.shared.changed.wait_while_for(&mut state, idle, at_most);
            if waited.timed_out() || gathered > 0 && state.model.can_tear() {
                return;
            }
            let little = |state: &mut State| state.written < enough;
            self.shared.changed.wait_while_for(&mut state, little, GATHERING);
        }
    }

    /// Restores the power once the node's processes have exited. Discards everything unsynced, or with `torn` a random
    /// part of it, and returns a description of the loss.
    pub(crate) fn power_on(&self, torn: bool) -> String {
        let mut state = self.shared.state.lock();
        (state.off, state.held) = (false, None);
        state.generation += 1;
        let State {
            model, rng, spared, ..
        } = &mut *state;
        let mut image = if torn {
            model.torn_image(rng)
        } else {
            model.image(&model.everything_lost())
        };
        for files in spared {
            image.spare(model.live(), |path| files.matches(path));
        }
        let mut text = model.describe_loss(&image, torn);
        state.lost = model.losses(&image, Instant::now());
        state.restart(image, "a power failure");
        for sentence in &state.unmodelled {
            text += &format!("; {sentence}");
        }
        text
    }

    /// The files that the last power failure changed.
    pub(crate) fn lost_files(&self) -> Vec<LostFile> {
        self.shared.state.lock().lost.clone()
    }

    /// One sentence for each kind of call that is not modelled.
    pub(crate) fn unmodelled_calls(&self) -> Vec<String> {
        self.shared.state.lock().unmodelled.iter().cloned().collect()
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
                    flipped = Some(state.corrupt(|model, rng| model.flip(*bits, rng)));
                }
            }
        }
        if let Some(flipped) = flipped {
            drop(state);
            if flipped.is_empty() {
                return Err("the disk holds no data to corrupt".to_owned());
            }
            self.shared.drop_cached(flipped.iter().map(|(inode, _)| *inode));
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
        let (inode, node) = (state.model.new_inode(), Node::file(0o600, 0, 0));
        state.opened(inode, nix::libc::O_WRONLY);
        state.perform(Call::Create {
            inode,
            node,
            entry: None,
        });
        drop(state);
        let chance = faults.read.or(faults.write).or(faults.fsync).get();
        // If failures are random, try often enough to see one.
        let tries = if chance > 0.0 {
            ((14.0 / chance) as usize).clamp(1, 100_000)
        } else {
            1
        };
        let mut slowest = Duration::ZERO;
        // Only the first attempt is delayed, because one slow fsync is enough to show the fault.
        let delay = |attempt| {
            if attempt == 0 {
                LONGEST_PROBE
            } else {
                Duration::ZERO
            }
        };
        let failed = (0..tries).find_map(|attempt| self.try_once(inode, delay(attempt), &mut slowest).err());
        self.shared.state.lock().closed(inode);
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
        let file = |(path, _, node): (PathBuf, Inode, &Node)| match &node.kind {
            Kind::File(pages) => Some(DataFile {
                path: self.path.join(path),
                length: pages.used(),
            }),
            _ => None,
        };
        let found: Vec<DataFile> = state.model.live().walk().into_iter().filter_map(file).collect();
        let found = damage::select(found, &self.path, files);
        let Some(wounds) = damage::choose(damage, &found, rng) else {
            return (false, damage::nothing(files));
        };
        let mut struck = Vec::new();
        for wound in &wounds {
            let below = wound.path().strip_prefix(&self.path).unwrap_or(wound.path());
            if let Ok(inode) = state.model.live().find(below) {
                let change = |pages: &mut Pages| match wound {
                    Wound::Cut { length, .. } => pages.resize(*length),
                    Wound::Flip { offset, bit, .. } => pages.flip(offset * 8 + u64::from(*bit)),
                };
                state.corrupt(|model, _| model.damage(inode, change));
                struck.push(inode);
            }
        }
        drop(state);
        self.shared.drop_cached(struck.iter().copied());
        (struck.len() == wounds.len(), damage::describe(&wounds))
    }

    /// Removes all files. Bypasses the kernel, like [`Disk::trial`].
    pub(crate) fn wipe(&self) {
        let mut state = self.shared.state.lock();
        if let Some((trace, _)) = state.trace.take() {
            state.trace_before_wipe = Some(trace);
        }
        let image = state.model.live().emptied();
        state.restart(image, "a wipe of the disk");
    }

    fn try_once(
        &self,
        inode: Inode,
        delay: Duration,
        slowest: &mut Duration,
    ) -> Result<(), nix::errno::Errno> {
        let started = Instant::now();
        let length = self.shared.state.lock().model.live().file(inode)?.length();
        self.shared.state.lock().write(inode, length, &[0; 128], false)?;
        fs::sync(&self.shared, Some((inode, SyncScope::All)), delay)?;
        self.shared.state.lock().read(inode, length, 128)?;
        *slowest = (*slowest).max(started.elapsed());
        Ok(())
    }

    /// Unmounts the disk and copies its contents to the underlying directory.
    pub(crate) fn unmount(&mut self) -> std::io::Result<()> {
        let Some(session) = self.session.take() else {
            return Ok(());
        };
        self.shared.state.lock().notifier = None;
        umount2(&self.path, MntFlags::MNT_DETACH)?;
        session.join()?;
        self.shared.state.lock().model.live().save(&self.path)
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        if let Err(error) = self.unmount() {
            tracing::warn!(%error, path = %self.path.display(), "could not unmount a simulated disk");
        }
    }
}

/// Derives a separate seed for each node's disk.
pub(crate) fn seed_of(seed: u64, place: usize) -> u64 {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    rng.set_stream(place as u64 + 1);
    rng.random()
}
