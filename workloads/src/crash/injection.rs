//! The calls of a load that can fail, and the injection of an error into one of them.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Instant;

use nemesis::lab::NodeExtras;
use nemesis::lab::internal::{PendingCall, fail_calls};
use nix::errno::Errno;
use parking_lot::Mutex;

use super::names::pattern;
use super::stacks::Tracer;

const PAGE: u64 = 4096;
/// The kernel splits a write into parts of about this size.
const LARGEST_WRITE: u64 = (1 << 20) - PAGE;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DiskError {
    /// A write takes only a part of its bytes. The rest can be written.
    Short,
    /// ENOSPC. A write is first cut short, as on a real disk.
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
    /// Its number among the node's calls with this verb: those on the same `file`, and all of them.
    pub(super) nth: [usize; 2],
}

impl Site {
    pub(super) fn errors(&self) -> &'static [DiskError] {
        match self.call.room {
            Some(_) if self.part() > 0 => &[DiskError::Short, DiskError::Full, DiskError::Io],
            Some(_) => &[DiskError::Full, DiskError::Io],
            None => &[DiskError::Io],
        }
    }

    /// The length of a short write.
    fn part(&self) -> u64 {
        (self.call.bytes.end - self.call.bytes.start).midpoint(self.call.room.unwrap_or(0))
    }

    /// The call with `error`, as a noun phrase.
    pub(super) fn describe(&self, error: DiskError) -> String {
        let PendingCall {
            verb, path, bytes, ..
        } = &self.call;
        let part = format!("{} of {} bytes", self.part(), bytes.end - bytes.start);
        match error {
            DiskError::Short => format!("a short write to `{path}` ({part})"),
            DiskError::Full if self.part() > 0 => format!("a full disk after {part} of a write to `{path}`"),
            DiskError::Full => format!("ENOSPC from the {verb} of `{path}`"),
            DiskError::Io => format!("EIO from the {verb} of `{path}`"),
        }
    }
}

/// Watches the disks during one run of the load. Without a target, it lists their calls.
#[derive(Default)]
pub(super) struct Injection {
    /// A call of an earlier run.
    pub(super) target: Option<Site>,
    /// `None` in a control, whose load ends as if the target had failed.
    pub(super) error: Option<DiskError>,
    /// The files of that earlier run. Any other has a random name.
    pub(super) files: Arc<HashSet<String>>,
    pub(super) tracer: Option<Arc<Tracer>>,
    pub(super) progress: Mutex<Progress>,
}

#[derive(Default)]
pub(super) struct Progress {
    pub(super) sites: Vec<Site>,
    counts: HashMap<(usize, &'static str, Option<String>), usize>,
    previous: PendingCall,
    hit: Option<Site>,
    /// The error that the next call of the same kind gets too.
    pending: Option<Errno>,
}

impl Injection {
    pub(super) fn attach(self: &Arc<Self>, node: usize, extras: &mut NodeExtras) {
        let own = self.clone();
        fail_calls(extras, move |call| own.decide(node, call));
    }

    /// The call that corresponds to the target, once it has been made.
    pub(super) fn hit(&self) -> Option<Site> {
        self.progress.lock().hit.clone()
    }

    fn decide(&self, node: usize, call: PendingCall) -> Result<u64, Errno> {
        let progress = &mut *self.progress.lock();
        if let Some(hit) = &progress.hit {
            let is_same = (hit.node, hit.call.verb, &hit.call.path) == (node, call.verb, &call.path);
            let error = progress.pending.filter(|_| is_same);
            // The kernel repeats a failed read, so reads fail until the program does something else.
            progress.pending.take_if(|_| is_same != (hit.call.verb == "read"));
            return error.map_or(Ok(u64::MAX), Err);
        }
        // The program would not see the error of a later part of a write that the kernel has split.
        let PendingCall { path, bytes, .. } = std::mem::replace(&mut progress.previous, call.clone());
        let continues = path == call.path && !bytes.is_empty() && bytes.end == call.bytes.start;
        if continues
            && bytes.end.is_multiple_of(PAGE)
            && !(PAGE..LARGEST_WRITE).contains(&(bytes.end - bytes.start))
        {
            return Ok(u64::MAX);
        }
        let (file, at) = (pattern(&call.path), Instant::now());
        let nth = [Some(file.clone()), None].map(|file| {
            *progress
                .counts
                .entry((node, call.verb, file))
                .and_modify(|count| *count += 1)
                .or_default()
        });
        let site = Site {
            node,
            call,
            at,
            file,
            nth,
        };
        let Some(target) = &self.target else {
            progress.sites.push(site);
            return Ok(u64::MAX);
        };
        let is_due = match self.files.contains(&site.file) {
            true => site.file == target.file && nth[0] >= target.nth[0],
            false => nth[1] == target.nth[1],
        };
        let is_possible = self.error.is_none_or(|error| site.errors().contains(&error));
        if (node, site.call.verb) != (target.node, target.call.verb) || !is_due || !is_possible {
            return Ok(u64::MAX);
        }
        self.tracer.iter().for_each(|tracer| tracer.before_call());
        let (result, pending) = match self.error {
            None => (Ok(u64::MAX), None),
            Some(DiskError::Short) => (Ok(site.part()), None),
            Some(DiskError::Full) if site.part() > 0 => (Ok(site.part()), Some(Errno::ENOSPC)),
            Some(DiskError::Full) => (Err(Errno::ENOSPC), None),
            Some(DiskError::Io) => (Err(Errno::EIO), (site.call.verb == "read").then_some(Errno::EIO)),
        };
        (progress.hit, progress.pending) = (Some(site), pending);
        result
    }
}
