//! The events of a table while they wait to be put in order. There are millions, so they are kept small.

use crate::history::{EventKind, ProcessId, Word};
use crate::read::stamp::Stamp;

/// An index that refers to nothing.
pub(super) const NONE: u32 = u32::MAX;

/// An invocation or a completion. Its indexes refer to the tables of its timeline.
#[derive(Clone, Copy, Debug)]
pub(super) struct Entry {
    pub(super) time: Stamp,
    /// 0 unless the actor is a client.
    pub(super) process: ProcessId,
    pub(super) key: Word,
    pub(super) value: Word,
    pub(super) line: u32,
    pub(super) rest: u32,
    pub(super) error: u32,
    pub(super) f: u16,
    pub(super) actor: Actor,
    pub(super) kind: EventKind,
}

const _: () = assert!(size_of::<Entry>() == 56);

/// The fields that most entries lack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Rest {
    pub(super) index: Option<u64>,
    pub(super) rev: Option<i64>,
    pub(super) current: Word,
    pub(super) node: u32,
    pub(super) labels: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) enum Actor {
    Client,
    Nemesis,
    Unnamed,
}

impl Entry {
    pub(super) fn owner(&self) -> (Actor, ProcessId) {
        (self.actor, self.process)
    }
}
