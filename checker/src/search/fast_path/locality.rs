//! Copies one subhistory's operations together, for cache locality.

use crate::history::{History, Moments, OpId, Operation, Record};

/// An operation by its place among those of its subhistory, in the order of their invocations.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Nth(pub(crate) u32);

/// Operations of some moments, to be gone through more than once.
///
/// Those of one key lie far apart in a history, each on a page of its own, and whoever goes through them waits for memory at
/// every one. So that this happens once, and for many of them at a time, what verdicts hang on is copied together.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Near<'a> {
    moments: &'a Moments<'a>,
    /// Nothing if these are all operations of the history.
    ops: Option<&'a [OpId]>,
    /// Nothing if they lie side by side already, or are too many to stay near.
    records: Option<&'a [Record]>,
}

/// Room for what is copied, for one subhistory after another.
#[derive(Debug, Default)]
pub(crate) struct Copies {
    ops: Vec<OpId>,
    records: Vec<Record>,
}

/// More moments than this do not stay near.
const WORTH_COPYING: usize = 64 * 1024;

impl<'a> Near<'a> {
    pub(crate) fn of(moments: &'a Moments<'a>, room: &'a mut Copies) -> Near<'a> {
        let history = moments.history();
        room.ops.clear();
        room.ops.extend(moments.invoked());
        // Within one instant they need not be numbered in their order.
        let is_itself = |(nth, op): (usize, &OpId)| op.0 as usize == nth;
        if room.ops.len() == history.len() && room.ops.iter().enumerate().all(is_itself) {
            return Near {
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
        Near {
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
