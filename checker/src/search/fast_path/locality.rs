//! Copies one subhistory's operations together, for cache locality.

use crate::history::{History, Moments, OpId, Operation, Record};

/// The index of an operation within its subhistory, in invocation order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Nth(pub(crate) u32);

/// The operations of a subhistory, arranged for repeated traversal.
///
/// The records of one key are scattered through the history, so each access is a cache miss. Copying them together
/// incurs those misses once, and lets them overlap.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LocalOps<'a> {
    moments: &'a Moments<'a>,
    /// The operation ids, or `None` if the subhistory is the whole history in id order.
    ops: Option<&'a [OpId]>,
    /// The copied records, or `None` if they are already contiguous or too many to stay in the cache.
    records: Option<&'a [Record]>,
}

/// Buffers for the copies, reused from one subhistory to the next.
#[derive(Debug, Default)]
pub(crate) struct Copies {
    ops: Vec<OpId>,
    records: Vec<Record>,
}

/// The records of a subhistory with more moments than this would not stay in the cache.
const WORTH_COPYING: usize = 64 * 1024;

impl<'a> LocalOps<'a> {
    pub(crate) fn of(moments: &'a Moments<'a>, room: &'a mut Copies) -> LocalOps<'a> {
        let history = moments.history();
        room.ops.clear();
        room.ops.extend(moments.invoked());
        // Within one instant, operation ids may differ from the event order.
        let is_itself = |(nth, op): (usize, &OpId)| op.0 as usize == nth;
        if room.ops.len() == history.len() && room.ops.iter().enumerate().all(is_itself) {
            return LocalOps {
                moments,
                ops: None,
                records: None,
            };
        }
        room.records.clear();
        let worth_copying = moments.len() <= WORTH_COPYING;
        if worth_copying {
            let records = room.ops.iter().map(|op| history.records[op.0 as usize]);
            room.records.extend(records);
        }
        LocalOps {
            moments,
            ops: Some(&room.ops),
            records: worth_copying.then_some(&room.records),
        }
    }

    pub(crate) fn history(&self) -> &'a History {
        self.moments.history()
    }

    pub(crate) fn moments(&self) -> &'a Moments<'a> {
        self.moments
    }

    #[inline]
    pub(crate) fn op(&self, nth: Nth) -> OpId {
        self.ops.map_or(OpId(nth.0), |ops| ops[nth.0 as usize])
    }

    #[inline]
    pub(crate) fn operation(&self, nth: Nth) -> Operation<'a> {
        match self.records {
            Some(records) => self.history().copied(self.op(nth), &records[nth.0 as usize]),
            None => self.history().operation(self.op(nth)),
        }
    }
}
