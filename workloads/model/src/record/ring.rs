//! A queue with a size limit in bytes, which drops its oldest items.

use std::collections::VecDeque;

#[derive(Debug)]
pub struct Ring<T> {
    items: VecDeque<T>,
    /// The bytes that an item holds on the heap.
    heap_size: fn(&T) -> usize,
    free: usize,
    is_frozen: bool,
    /// Whether early items were dropped.
    pub(super) lacks_start: bool,
    /// Whether late items were refused.
    pub(super) lacks_end: bool,
}

impl<T> Ring<T> {
    pub(super) fn new(bytes: usize, heap_size: fn(&T) -> usize) -> Self {
        Self {
            items: VecDeque::new(),
            heap_size,
            free: bytes,
            is_frozen: false,
            lacks_start: false,
            lacks_end: false,
        }
    }

    pub fn push(&mut self, item: T) {
        let size = self.size(&item);
        self.lacks_end |= self.is_frozen && size > self.free;
        if self.lacks_end {
            return;
        }
        while size > self.free {
            self.lacks_start = true;
            let Some(oldest) = self.items.pop_front() else {
                return;
            };
            self.free += self.size(&oldest);
        }
        self.free -= size;
        self.items.push_back(item);
    }

    /// Drops no more items. Once the ring is full, it refuses all new ones.
    pub fn freeze(&mut self) {
        self.is_frozen = true;
    }

    /// Removes the items, oldest first. The ring accepts no more.
    pub(super) fn take(&mut self) -> VecDeque<T> {
        self.free = 0;
        std::mem::take(&mut self.items)
    }

    /// Counts the item's slot twice, because the queue grows by doubling.
    fn size(&self, item: &T) -> usize {
        2 * size_of::<T>() + (self.heap_size)(item)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ring_keeps_the_latest_items_until_it_is_frozen() {
        let mut ring = Ring::new(40, |item: &u8| usize::from(*item));
        [10, 11, 12, 13].into_iter().for_each(|item| ring.push(item));
        assert_eq!((ring.lacks_start, ring.lacks_end), (true, false));
        ring.freeze();
        // The last item would fit, but would follow a gap.
        [2, 20, 1].into_iter().for_each(|item| ring.push(item));
        assert!(ring.lacks_end);
        assert_eq!(ring.take(), [12, 13, 2]);
    }
}
