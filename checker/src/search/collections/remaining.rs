//! The operations that a search has not taken yet.

use std::iter;

/// A linked list of indexes. Removed entries must be restored in reverse order.
pub(super) struct Remaining {
    /// The previous and the next entry. The list is circular, and its head is the last entry.
    links: Vec<(u32, u32)>,
}

impl Remaining {
    pub(super) fn new(count: usize, order: impl IntoIterator<Item = u32>) -> Remaining {
        let mut links = vec![(0, 0); count + 1];
        let mut last = count as u32;
        for at in order.into_iter().chain([count as u32]) {
            links[last as usize].1 = at;
            links[at as usize].0 = last;
            last = at;
        }
        Remaining { links }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = u32> {
        let head = self.links.len() as u32 - 1;
        let mut at = head;
        iter::from_fn(move || {
            at = self.links[at as usize].1;
            (at != head).then_some(at)
        })
    }

    pub(super) fn remove(&mut self, at: u32) {
        let (previous, next) = self.links[at as usize];
        self.links[previous as usize].1 = next;
        self.links[next as usize].0 = previous;
    }

    pub(super) fn restore(&mut self, at: u32) {
        let (previous, next) = self.links[at as usize];
        self.links[previous as usize].1 = at;
        self.links[next as usize].0 = at;
    }

    pub(super) fn set(&mut self, at: u32, is_there: bool) {
        if is_there {
            self.restore(at);
        } else {
            self.remove(at);
        }
    }

    /// Puts `new`, which is not in the list, in the place of `old`.
    pub(super) fn replace(&mut self, old: u32, new: u32) {
        self.links[new as usize] = self.links[old as usize];
        self.restore(new);
    }
}
