//! Reports how the contents of a disk's files change, so that an observer can track which files hold a given value.
//! Writes to a file that has no directory entry are left out.
//!
//! Every other change to the contents is reported, whether a call or a fault makes it, so an observer needs no copy of
//! the files.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::call::{Call, SyncScope};
use super::image::{Change, Image, Inode, Kind};
use super::model::Model;
use super::pages::{PAGE, Pages};
use super::trace::Paths;

/// How many of a file's bytes before and after a write are reported with it. This lets an observer find a string of at
/// most this length even if several writes each wrote a part of it.
const MARGIN: u64 = 16;
const ALL_BYTES: Range<u64> = 0..u64::MAX;

/// One change of one file. A call may make several.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileEvent {
    /// The file, or `None` for a sync of all files.
    pub inode: Option<u64>,
    /// Its path after the change.
    pub path: String,
    /// What happened to it.
    pub change: FileChange,
    /// The call or the fault, in words.
    pub cause: String,
    /// Whether the cause is a fault.
    pub is_fault: bool,
    /// The sequence number of the call on its disk, or 0 for a fault. The numbering restarts whenever the lab makes the
    /// whole disk durable, as after a power failure.
    pub call: usize,
    /// For a write: the written bytes, with up to `MARGIN` bytes of the file on each side. Empty for other changes.
    #[serde(skip)]
    pub data: Vec<u8>,
}

/// What happened to a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FileChange {
    /// Some bytes were written.
    Write {
        /// Their offsets.
        bytes: Range<u64>,
        /// The offset in the file at which [`FileEvent::data`] starts.
        data_from: u64,
        /// Whether the process had changed them in a memory map, at an unknown earlier time.
        is_mapped: bool,
    },
    /// These bytes were removed, or are zeros now.
    Erase(Range<u64>),
    /// It has a new path.
    Rename,
    /// Some writes became durable.
    Sync {
        /// The offsets that the sync covers.
        bytes: Range<u64>,
        /// The number of the last call before the sync began. The sync covers no later write.
        began: usize,
    },
    /// A sync failed. The writes so far do not become durable, even if a later sync succeeds.
    FailedSync,
}

/// A callback that receives each event. The disk serves no calls while it runs, so it must be quick.
pub type OnFileEvent = Box<dyn Fn(FileEvent) + Send + Sync>;

/// Turns the calls and faults of one disk into events.
pub(crate) struct Watcher {
    paths: Paths,
    observer: OnFileEvent,
}

impl fmt::Debug for Watcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Watcher")
    }
}

/// What the events of one call or fault share.
struct Origin {
    cause: String,
    is_fault: bool,
    call: usize,
}

impl Watcher {
    pub(crate) fn new(image: &Image, observer: OnFileEvent) -> Self {
        let paths = Paths::of(image);
        Self { paths, observer }
    }

    /// Reports a call that `model` has just applied.
    pub(crate) fn follow(&mut self, call: &Call, model: &Model) {
        let mut cause = self.paths.describe(call);
        cause.truncate(cause.trim_end().len());
        let origin = Origin {
            cause,
            is_fault: false,
            call: model.calls(),
        };
        let sync = |bytes, began| FileChange::Sync { bytes, began };
        match call {
            Call::Write {
                inode,
                offset,
                data,
                is_mapped,
            } => {
                if let Some(file) = named_file(model.live(), *inode) {
                    let bytes = *offset..offset + data.len() as u64;
                    self.write(&origin, *inode, file, bytes, *is_mapped);
                }
            }
            Call::Change(change) => self.follow_change(&origin, change, model),
            Call::Sync { inode, began, scope } if model.live().file(*inode).is_ok() => {
                let bytes = match scope {
                    SyncScope::All | SyncScope::Data => ALL_BYTES,
                    SyncScope::Pages(pages) | SyncScope::Written { pages, .. } => {
                        pages.start * PAGE as u64..pages.end.saturating_mul(PAGE as u64)
                    }
                };
                self.report(&origin, Some(*inode), sync(bytes, *began));
            }
            Call::WriteBack { inode } => self.report(&origin, Some(*inode), sync(ALL_BYTES, origin.call)),
            Call::SyncAll => self.report(&origin, None, sync(ALL_BYTES, origin.call)),
            Call::FailedSync { inode } => self.report(&origin, Some(*inode), FileChange::FailedSync),
            _ => {}
        }
    }

    fn follow_change(&mut self, origin: &Origin, change: &Change, model: &Model) {
        let image = model.live();
        let unlinked = match *change {
            Change::Link { inode, .. } => {
                // Writes to a file without a name are not reported, so report its whole contents now that it has one.
                if let Some(file) = named_file(image, inode) {
                    self.compare(origin, inode, &Pages::default(), file);
                }
                if model.files.get(&inode).is_some_and(|it| it.dirty.is_empty()) {
                    let (bytes, began) = (ALL_BYTES, origin.call);
                    self.report(origin, Some(inode), FileChange::Sync { bytes, began });
                }
                None
            }
            Change::Unlink { inode, .. } => Some(inode),
            Change::Rename { inode, other, .. } => {
                self.report(origin, Some(inode), FileChange::Rename);
                other
            }
            Change::Resize { inode, .. } | Change::Punch { inode, .. } => {
                self.report(origin, Some(inode), FileChange::Erase(change.discarded()));
                None
            }
            Change::Reserve { .. } | Change::Attributes { .. } => None,
        };
        let Some(inode) = unlinked else { return };
        if image.node(inode).is_ok_and(|node| node.links > 0) {
            self.report(origin, Some(inode), FileChange::Rename);
        } else {
            self.report(origin, Some(inode), FileChange::Erase(ALL_BYTES));
            self.paths.forget(inode);
        }
    }

    /// Reports that a fault has changed the contents from `before` to `after`.
    pub(crate) fn follow_fault(&mut self, fault: &str, before: &Image, after: &Image) {
        let origin = Origin {
            cause: fault.to_owned(),
            is_fault: true,
            call: 0,
        };
        let (old_paths, empty) = (std::mem::take(&mut self.paths), Pages::default());
        self.paths = Paths::of(after);
        // Report first the files whose path the fault has changed or restored, as when it undoes a deletion. Otherwise,
        // a value that such a file holds could briefly seem to be in no file at all.
        let mut kept = Vec::from_iter(named_files(after));
        kept.sort_by_key(|(inode, _)| old_paths.get(*inode) == self.paths.get(*inode));
        for (inode, file) in kept {
            self.report(&origin, Some(inode), FileChange::Rename);
            self.compare(&origin, inode, named_file(before, inode).unwrap_or(&empty), file);
        }
        for (inode, _) in named_files(before).filter(|(inode, _)| named_file(after, *inode).is_none()) {
            self.report(&origin, Some(inode), FileChange::Erase(ALL_BYTES));
        }
    }

    /// Reports a sync of all files, because everything that has survived `fault` is now durable.
    pub(crate) fn follow_restart(&self, fault: &str) {
        let origin = Origin {
            cause: fault.to_owned(),
            is_fault: true,
            call: 0,
        };
        let (bytes, began) = (ALL_BYTES, usize::MAX);
        self.report(&origin, None, FileChange::Sync { bytes, began });
    }

    /// Reports the pages in which two versions of a file differ.
    fn compare(&self, origin: &Origin, inode: Inode, before: &Pages, after: &Pages) {
        let common = before.length().min(after.length());
        if after.length() < before.length() {
            self.report(origin, Some(inode), FileChange::Erase(common..u64::MAX));
        }
        for number in BTreeSet::from_iter(before.page_numbers().chain(after.page_numbers())) {
            let bytes = number * PAGE as u64..((number + 1) * PAGE as u64).min(after.length());
            if !bytes.is_empty() && (bytes.end > common || before.page(number) != after.page(number)) {
                self.write(origin, inode, after, bytes, false);
            }
        }
    }

    fn write(&self, origin: &Origin, inode: Inode, file: &Pages, bytes: Range<u64>, is_mapped: bool) {
        let data_from = bytes.start.saturating_sub(MARGIN);
        let data = file.read(data_from, (bytes.end + MARGIN - data_from) as usize);
        // Report a write of only zeros as an erasure. Such writes preallocate space, and as writes they would displace
        // more useful events from the observer's memory.
        if data.iter().all(|byte| *byte == 0) {
            return self.report(origin, Some(inode), FileChange::Erase(bytes));
        }
        let change = FileChange::Write {
            bytes,
            data_from,
            is_mapped,
        };
        (self.observer)(FileEvent {
            data,
            ..self.event(origin, Some(inode), change)
        });
    }

    fn report(&self, origin: &Origin, inode: Option<Inode>, change: FileChange) {
        (self.observer)(self.event(origin, inode, change));
    }

    fn event(&self, origin: &Origin, inode: Option<Inode>, change: FileChange) -> FileEvent {
        FileEvent {
            inode,
            path: inode.map(|inode| self.paths.get(inode)).unwrap_or_default(),
            change,
            cause: origin.cause.clone(),
            is_fault: origin.is_fault,
            call: origin.call,
            data: Vec::new(),
        }
    }
}

fn named_file(image: &Image, inode: Inode) -> Option<&Pages> {
    match image.node(inode).ok()? {
        node if node.links == 0 => None,
        node => match &node.kind {
            Kind::File(pages) => Some(pages),
            _ => None,
        },
    }
}

fn named_files(image: &Image) -> impl Iterator<Item = (Inode, &Pages)> {
    (image.nodes.keys()).filter_map(|inode| Some((*inode, named_file(image, *inode)?)))
}
