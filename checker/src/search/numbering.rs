//! A small map from open operations to their calls.

use rustc_hash::FxHashMap;

use super::problem::CallId;
use crate::history::{Moments, OpId};

/// Which call an operation that has not completed became.
///
/// What is open at once was nearly always invoked close together: those find room by their number, the few that
/// do not are looked up.
#[derive(Debug)]
pub(crate) struct Numbering {
    /// As many as a power of two.
    recent: Vec<(OpId, CallId)>,
    others: FxHashMap<OpId, CallId>,
}

const RECENT: usize = 256;

/// Long histories are worth more room, as long as it stays in the nearest cache.
const MOST_RECENT: usize = 2048;

const NOBODY: OpId = OpId(u32::MAX);

impl Default for Numbering {
    fn default() -> Self {
        Numbering::with_room(RECENT)
    }
}

impl Numbering {
    /// Room for the calls of these moments by their operations.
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

    /// Forgets whatever has not completed.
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
        // Far more than have room by their number, and some of them of one remainder.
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
