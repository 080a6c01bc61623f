//! A small index of the keys that one transaction has touched.

/// Numbers the keys of one transaction. It is reused across transactions, so each costs only as much as it
/// has steps.
pub(super) struct Met {
    transaction: u32,
    /// For each key, the last transaction that touched it and the key's number in that transaction.
    last: Vec<(u32, u32)>,
    count: u32,
}

impl Met {
    pub(super) fn of_keys(keys: usize) -> Met {
        Met {
            transaction: 0,
            last: vec![(0, 0); keys],
            count: 0,
        }
    }

    /// Starts a new transaction.
    pub(super) fn begin(&mut self) {
        self.transaction += 1;
        self.count = 0;
    }

    /// The key's number in the current transaction, and whether this is its first use there.
    pub(super) fn meet(&mut self, key: u32) -> (usize, bool) {
        let last = &mut self.last[key as usize];
        let new = last.0 != self.transaction;
        if new {
            *last = (self.transaction, self.count);
            self.count += 1;
        }
        (last.1 as usize, new)
    }
}
