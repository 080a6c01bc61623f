//! Small tables that the checkers share.

use rustc_hash::FxHashMap;

use crate::history::Packed;

/// Maps a value and a scope, such as the number of its key, to a number.
#[derive(Default)]
pub(super) struct Numbers<'a>(FxHashMap<(u32, Packed<'a>), u32>);

impl<'a> Numbers<'a> {
    /// Returns the value's existing number, or assigns and returns `new`.
    pub(super) fn put(&mut self, under: u32, value: Packed<'a>, new: u32) -> u32 {
        *self.0.entry((under, value)).or_insert(new)
    }
}

/// Appends to the vector under a number, growing the table as needed.
pub(super) fn push_under<T: Clone>(table: &mut Vec<Vec<T>>, under: u32, item: T) {
    let at = under as usize;
    if at >= table.len() {
        table.resize(at + 1, Vec::new());
    }
    table[at].push(item);
}
