//! The calls of a load that can fail, and the injection of an error into one of them.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use nemesis::backend::lab::PendingCall;
use nix::errno::Errno;
use parking_lot::Mutex;

use super::names::StableNames;
use super::stacks::{Stack, Tracer};
use nemesis::backend::lab::{ErrorHook, NodeSpec};

const PAGE: u64 = 4096;
/// The kernel splits a write into parts of about this size.
const LARGEST_WRITE: u64 = (1 << 20) - PAGE;
/// The disk stays full for at most this duration and this number of refused calls, so that a program that waits for
/// free space eventually finishes.
const LONGEST_FULL: (Duration, usize) = (Duration::from_secs(10), 1000);
/// How many calls after an injected error are recorded. They are used to find where the load resumes.
const LATER_CALLS: usize = 100;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum DiskError {
    /// A write takes only a part of its bytes. The rest can be written.
    Short,
    /// The disk fills up and stays full: a call gets ENOSPC if it needs more blocks than the program has freed since
    /// the disk filled up. A write that partly fits becomes a short write, and ENOSPC follows when the rest is written.
    StaysFull,
    /// Like `StaysFull`, but only until the program has seen ENOSPC once.
    Full,
    Io,
}

impl DiskError {
    /// The fault that causes it, as signatures and `[scope]` name it.
    pub(super) fn fault(self) -> &'static str {
        if self == Self::Io {
            "disk-error"
        } else {
            "disk-full"
        }
    }
}

/// One call of a load.
#[derive(Debug, Clone)]
pub(super) struct Site {
    pub(super) node: usize,
    pub(super) call: PendingCall,
    pub(super) at: Instant,
    /// The pattern of its path.
    pub(super) file: String,
    /// How many earlier calls on the same node have the same verb and `file`. Together with those, this count
    /// identifies the same call in another run of the load.
    pub(super) nth: usize,
    pub(super) stack: Option<Arc<Stack>>,
    /// Whether this call appears to continue a write that the kernel has split. If such a call fails, the program sees
    /// a short write instead of the error.
    is_rest: bool,
    /// Whether the call appends to a file whose earlier writes needed new blocks. Even if this append fits into the
    /// file's last block, the same code could need a new block when the file has a different length.
    grows: bool,
}

impl Site {
    /// The errors to inject at this call. [`DiskError::Full`] is not listed: it is tried after `StaysFull`, and only if
    /// `StaysFull` refused further calls after the program had seen ENOSPC. Otherwise the two errors would have the
    /// same effect.
    pub(super) fn errors(&self) -> &'static [DiskError] {
        use DiskError::{Io, Short, StaysFull};
        let needs_space = !self.call.room.is_empty() || self.call.verb == "create";
        match (needs_space, self.length() > 1) {
            _ if self.call.verb == "open" => &[],
            (true, _) if self.is_rest => &[Short, StaysFull],
            (true, true) => &[Short, StaysFull, Io],
            (true, false) => &[StaysFull, Io],
            (false, true) if self.grows => &[Short, Io],
            (false, _) => &[Io],
        }
    }

    fn length(&self) -> u64 {
        self.call.bytes.end - self.call.bytes.start
    }

    /// The smallest number of free blocks with which this write partly succeeds, and the number of bytes then written.
    fn cut(&self) -> Option<(u64, u64)> {
        let mut rooms = (0..).zip(self.call.room.iter().copied());
        rooms.find(|(_, room)| *room > 0 && !self.is_rest)
    }

    /// Whether `error` cuts this write short in the middle of a block. A full disk never does that, so the error only
    /// tests whether the program checks the number of bytes written.
    pub(super) fn is_probe(&self, error: DiskError) -> bool {
        error == DiskError::Short && !self.is_rest && self.cut().is_none()
    }

    /// The length of a short write.
    fn part(&self) -> u64 {
        self.cut().map_or(self.length() / 2, |(_, room)| room)
    }

    /// The number of calls that must be refused before the program sees ENOSPC. Refusing the remainder of a split write
    /// only produces a short write, so that case takes a second refusal.
    fn refusals_until_seen(&self) -> usize {
        1 + usize::from(self.is_rest)
    }

    /// The call with `error`, as a noun phrase.
    pub(super) fn describe(&self, error: DiskError) -> String {
        let PendingCall {
            verb, path, bytes, ..
        } = &self.call;
        let part = match self.is_rest {
            true => format!("up to byte {}", bytes.start),
            false => format!("{} of {} bytes", self.part(), self.length()),
        };
        let full = match self.is_rest || self.cut().is_some() {
            true => format!("ENOSPC after a short write to `{path}` ({part})"),
            false => format!("ENOSPC from the {verb} of `{path}`"),
        };
        match error {
            DiskError::Short => format!("a short write to `{path}` ({part})"),
            DiskError::StaysFull => format!("{full} on a disk that stays full"),
            DiskError::Full => full,
            DiskError::Io => format!("EIO from the {verb} of `{path}`"),
        }
    }
}

/// Counts a run's calls in order to fill in the `file` and `nth` fields of each `Site`.
#[derive(Default)]
pub(super) struct Counter(HashMap<(usize, &'static str, String), usize>);

impl Counter {
    pub(super) fn number(&mut self, site: &mut Site, names: &StableNames) {
        site.file = names.pattern(&site.call.path);
        let count = self
            .0
            .entry((site.node, site.call.verb, site.file.clone()))
            .or_default();
        (site.nth, *count) = (*count, *count + 1);
    }
}

/// A disk that has run out of space.
struct FullDisk {
    /// The size of the disk in blocks.
    capacity: u64,
    /// Whether creating a file fails too. This is tracked separately because a new file needs an inode, but usually no
    /// block.
    lacks_inodes: bool,
    refused: usize,
    /// Space becomes available again after this many refused calls or at this time, whichever comes first.
    until: (usize, Instant),
}

impl FullDisk {
    /// A disk that fills up at `site`.
    fn new(site: &Site, refusals: usize) -> Self {
        Self {
            capacity: site.call.used + site.cut().map_or(0, |(free, _)| free),
            lacks_inodes: site.call.verb == "create",
            refused: 0,
            until: (refusals, site.at + LONGEST_FULL.0),
        }
    }

    fn decide(&mut self, call: &PendingCall) -> Result<u64, Errno> {
        let room = match call.verb {
            _ if self.refused >= self.until.0 || Instant::now() > self.until.1 => None,
            "create" if self.lacks_inodes => Some(&0),
            _ => call.room.get(self.capacity.saturating_sub(call.used) as usize),
        };
        if room == Some(&0) {
            self.refused += 1;
            return Err(Errno::ENOSPC);
        }
        Ok(room.map_or(u64::MAX, |room| *room))
    }
}

/// Watches the disks during one run of the load. Without a target, it lists their calls.
#[derive(Default)]
pub(super) struct Injection {
    /// A call of an earlier run.
    pub(super) target: Option<Site>,
    /// `None` in a control, whose load ends as if the target had failed.
    pub(super) error: Option<DiskError>,
    pub(super) names: Arc<StableNames>,
    /// Captures the stack of the target call or, without a target, the stacks of all calls until `traces_until`.
    pub(super) tracer: Option<Arc<Tracer>>,
    pub(super) traces_until: Option<Instant>,
    pub(super) progress: Mutex<Progress>,
}

#[derive(Default)]
pub(super) struct Progress {
    pub(super) sites: Vec<Site>,
    /// The verb and the file pattern of each call that the affected node made after the error, up to `LATER_CALLS`.
    pub(super) later: Vec<(&'static str, String)>,
    counter: Counter,
    previous: PendingCall,
    /// The (node, path) of each file for which a write has needed a new block.
    growing: HashSet<(usize, String)>,
    hit: Option<Site>,
    full: Option<FullDisk>,
    fails_reads: bool,
}

impl Progress {
    /// Builds the `Site` of a call. Returns `None` if the call continues a write that the kernel has split and needs no
    /// new block, because the program would not see an error injected there.
    fn site(&mut self, node: usize, call: PendingCall) -> Option<Site> {
        let PendingCall { path, bytes, .. } = std::mem::replace(&mut self.previous, call.clone());
        let continues = path == call.path && !bytes.is_empty() && bytes.end == call.bytes.start;
        let is_rest = continues
            && bytes.end.is_multiple_of(PAGE)
            && !(PAGE..LARGEST_WRITE).contains(&(bytes.end - bytes.start));
        let file = (node, call.path.clone());
        let grows = call.appends && self.growing.contains(&file);
        self.growing
            .extend((call.verb == "write" && !call.room.is_empty()).then_some(file));
        (!is_rest || !call.room.is_empty()).then(|| Site {
            node,
            call,
            at: Instant::now(),
            file: String::new(),
            nth: 0,
            stack: None,
            is_rest,
            grows,
        })
    }
}

impl Injection {
    pub(super) fn attach(self: &Arc<Self>, node: usize, spec: &mut NodeSpec) {
        let own = self.clone();
        spec.disk.errors = Some(ErrorHook::new(move |call| own.decide(node, call)));
    }

    /// The call that corresponds to the target, once it has been made.
    pub(super) fn hit(&self) -> Option<Site> {
        self.progress.lock().hit.clone()
    }

    /// Whether a full disk refused a call after the program had seen ENOSPC.
    pub(super) fn has_refused_again(&self) -> bool {
        let Progress { hit, full, .. } = &*self.progress.lock();
        (hit.as_ref().zip(full.as_ref())).is_some_and(|(hit, full)| full.refused > hit.refusals_until_seen())
    }

    fn decide(&self, node: usize, call: PendingCall) -> Result<u64, Errno> {
        let progress = &mut *self.progress.lock();
        if let Some(hit) = &progress.hit {
            if node != hit.node || call.verb == "open" {
                return Ok(u64::MAX);
            }
            if progress.later.len() < LATER_CALLS {
                progress.later.push((call.verb, self.names.pattern(&call.path)));
            }
            // The kernel repeats a failed read, so reads fail until the program does something else.
            progress.fails_reads &= (call.verb, &call.path) == ("read", &hit.call.path);
            return match &mut progress.full {
                Some(full) => full.decide(&call),
                None if progress.fails_reads => Err(Errno::EIO),
                None => Ok(u64::MAX),
            };
        }
        let Some(mut site) = progress.site(node, call) else {
            return Ok(u64::MAX);
        };
        let Some(target) = &self.target else {
            if self.traces_until.is_some_and(|end| site.at < end) {
                self.tracer.iter().for_each(|tracer| tracer.before_call());
            }
            site.at = Instant::now();
            progress.sites.push(site);
            return Ok(u64::MAX);
        };
        progress.counter.number(&mut site, &self.names);
        let is_due = (node, site.call.verb, &site.file) == (target.node, target.call.verb, &target.file)
            && site.nth >= target.nth;
        let listed = self.error.map(|it| {
            if it == DiskError::Full {
                DiskError::StaysFull
            } else {
                it
            }
        });
        if !is_due || listed.is_some_and(|error| !site.errors().contains(&error)) {
            return Ok(u64::MAX);
        }
        self.tracer.iter().for_each(|tracer| tracer.before_call());
        let mut fill = |refusals| {
            progress
                .full
                .insert(FullDisk::new(&site, refusals))
                .decide(&site.call)
        };
        let result = match self.error {
            None => Ok(u64::MAX),
            Some(DiskError::Short) if site.is_rest => fill(1),
            Some(DiskError::Short) => Ok(site.part()),
            Some(DiskError::StaysFull) => fill(LONGEST_FULL.1),
            Some(DiskError::Full) => fill(site.refusals_until_seen()),
            Some(DiskError::Io) => Err(Errno::EIO),
        };
        progress.fails_reads = result.is_err() && site.call.verb == "read";
        progress.hit = Some(site);
        result
    }
}

#[cfg(test)]
mod tests {
    use super::DiskError::{Full, Io, Short, StaysFull};
    use super::*;

    const ALL: Result<u64, Errno> = Ok(u64::MAX);
    const NO_SPACE: Result<u64, Errno> = Err(Errno::ENOSPC);

    /// An append to a disk on which `used` blocks are in use.
    fn append(bytes: std::ops::Range<u64>, used: u64) -> PendingCall {
        let blocks = bytes.start.div_ceil(PAGE)..bytes.end.div_ceil(PAGE);
        PendingCall {
            verb: "write",
            path: "log".to_owned(),
            room: blocks.map(|block| block * PAGE - bytes.start).collect(),
            bytes,
            used,
            appends: true,
        }
    }

    fn survey(calls: &[PendingCall]) -> Vec<Site> {
        let (mut progress, mut counter) = (Progress::default(), Counter::default());
        let mut sites = Vec::from_iter(calls.iter().filter_map(|call| progress.site(0, call.clone())));
        sites
            .iter_mut()
            .for_each(|site| counter.number(site, &StableNames::default()));
        sites
    }

    /// Injects `error` at the call with index `place`, and returns the result of every call.
    fn results(calls: &[PendingCall], place: usize, error: DiskError) -> Vec<Result<u64, Errno>> {
        let injection = Injection {
            target: Some(survey(calls).swap_remove(place)),
            error: Some(error),
            ..Injection::default()
        };
        calls
            .iter()
            .map(|call| injection.decide(0, call.clone()))
            .collect()
    }

    #[test]
    fn full_disk_cuts_at_a_block_and_refuses_until_space_is_freed() {
        let calls = [
            append(100..9000, 5),
            append(0..10, 5),
            append(0..10, 5),
            append(10..20, 5),
            append(0..9000, 4),
        ];
        assert_eq!(
            results(&calls, 0, StaysFull),
            [Ok(3996), NO_SPACE, NO_SPACE, ALL, Ok(PAGE)]
        );
        assert_eq!(results(&calls, 0, Full), [Ok(3996), NO_SPACE, ALL, ALL, ALL]);
    }

    #[test]
    fn program_sees_enospc_after_a_split_write() {
        let rest = append(PAGE..5000, 1);
        let calls = [append(4000..PAGE, 1), rest.clone(), rest.clone(), rest];
        assert_eq!(results(&calls, 1, Full), [ALL, NO_SPACE, NO_SPACE, ALL]);
        assert_eq!(results(&calls, 1, Short), [ALL, NO_SPACE, ALL, ALL]);
    }

    #[test]
    fn write_that_needs_no_block_is_never_refused_for_space() {
        let errors = |calls: &[PendingCall]| survey(calls).last().expect("a call").errors();
        assert_eq!(errors(&[append(16..32, 1), append(32..48, 1)]), [Io]);
        assert_eq!(errors(&[append(0..16, 0), append(16..32, 1)]), [Short, Io]);
    }
}
