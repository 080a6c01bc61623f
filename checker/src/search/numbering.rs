//! A small map from open operations to their calls.

use rustc_hash::FxHashMap;

use super::problem::CallId;
use crate::history::{Moments, OpId};

/// Maps each open operation to its call.
///
/// Operations that are open at once nearly always have nearby ids, so they are stored in a direct-mapped table. The
/// few that collide go into a hash map.
#[derive(Debug)]
pub(crate) struct Numbering {
    /// The direct-mapped table. Its length is a power of two.
    recent: Vec<(OpId, CallId)>,
    others: FxHashMap<OpId, CallId>,
}

const RECENT: usize = 256;

/// The maximum table size. Long histories get a larger table, as long as it fits in the L1 cache.
const MOST_RECENT: usize = 2048;

const NOBODY: OpId = OpId(u32::MAX);

impl Default for Numbering {
    fn default() -> Self {
        Numbering::with_room(RECENT)
    }
}

impl Numbering {
    /// An empty map, sized for these moments.
    pub(crate) fn of(moments: &Moments<'_>) -> Numbering {
        Numbering::with_room(
            (moments.len() / RECENT)
                .clamp(RECENT, MOST_RECENT)
                .next_power_of_two(),
        )
    }

    fn with_room(room: usize) -> Numbering {
        Numbering {
            recent: vec![(NOBODY, CallId(0)); room],
            others: FxHashMap::default(),
        }
    }

    #[inline]
    fn room(&mut self, op: OpId) -> &mut (OpId, CallId) {
        let at = op.0 as usize & (self.recent.len() - 1);
        &mut self.recent[at]
    }

    /// Removes all entries.
    pub(crate) fn clear(&mut self) {
        self.recent.fill((NOBODY, CallId(0)));
        self.others.clear();
    }

    #[inline]
    pub(crate) fn put(&mut self, op: OpId, call: CallId) {
        let room = self.room(op);
        if room.0 == NOBODY {
            *room = (op, call);
        } else {
            self.others.insert(op, call);
        }
    }

    #[inline]
    pub(crate) fn get(&mut self, op: OpId) -> Option<CallId> {
        let room = self.room(op);
        if room.0 == op {
            room.0 = NOBODY;
            return Some(room.1);
        }
        self.others.remove(&op)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whatever_is_open_is_found_once() {
        let mut numbering = Numbering::default();
        // Far more than the table holds, with several that map to the same entry.
        let open: Vec<u32> = (0..700).chain([RECENT as u32 * 9, RECENT as u32 * 10]).collect();
        for &op in &open {
            numbering.put(OpId(op), CallId(op + 1));
        }
        for &op in open.iter().rev() {
            assert_eq!(numbering.get(OpId(op)), Some(CallId(op + 1)), "operation {op}");
            assert_eq!(numbering.get(OpId(op)), None, "operation {op}, again");
        }
    }
}
