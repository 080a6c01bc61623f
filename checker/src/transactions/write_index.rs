//! Finds a write by its key and value.
//!
//! The writes of each key are sorted by fingerprint. A history works on few keys at a time, so these lookups stay in the
//! cache, while each lookup in one hash table of all writes would miss it.

use crate::history::Packed;

/// An index from key and value to write number. It stores only fingerprints, so its methods take a function that
/// returns the key and value of a write.
#[derive(Default)]
pub(super) struct WriteIndex {
    /// The start of each key's entries in `entries`, followed by the end of the last key's.
    starts: Vec<u32>,
    /// Fingerprints of values, each with its write.
    entries: Vec<(u64, u32)>,
}

impl WriteIndex {
    pub(super) fn new<'a>(
        keys: usize,
        writes: u32,
        written: impl Fn(u32) -> (u32, Packed<'a>),
    ) -> WriteIndex {
        let mut starts = vec![0_u32; keys + 1];
        for write in 0..writes {
            starts[written(write).0 as usize + 1] += 1;
        }
        for key in 0..keys {
            starts[key + 1] += starts[key];
        }
        let mut next = starts.clone();
        let mut entries = vec![(0, 0); writes as usize];
        for write in 0..writes {
            let (key, value) = written(write);
            entries[next[key as usize] as usize] = (value.fingerprint(), write);
            next[key as usize] += 1;
        }
        for ends in starts.windows(2) {
            entries[ends[0] as usize..ends[1] as usize].sort_unstable();
        }
        WriteIndex { starts, entries }
    }

    /// The first write of this value to this key.
    #[inline]
    pub(super) fn find<'a>(
        &self,
        key: u32,
        value: Packed<'_>,
        written: impl Fn(u32) -> (u32, Packed<'a>),
    ) -> Option<u32> {
        let (key, wanted) = (key as usize, value.fingerprint());
        let entries = &self.entries[self.starts[key] as usize..self.starts[key + 1] as usize];
        let first = entries.partition_point(|&(fingerprint, _)| fingerprint < wanted);
        let alike = entries[first..]
            .iter()
            .take_while(|&&(fingerprint, _)| fingerprint == wanted);
        alike
            .map(|&(_, write)| write)
            .find(|&write| value.is_short() || written(write).1 == value)
    }

    /// The first write that repeats an earlier one, and that one.
    pub(super) fn duplicate<'a>(&self, written: impl Fn(u32) -> (u32, Packed<'a>)) -> Option<(u32, u32)> {
        let alike = self.entries.windows(2).filter(|pair| pair[0].0 == pair[1].0);
        let repeated = alike.filter_map(|pair| {
            let (write, (key, value)) = (pair[1].1, written(pair[1].1));
            let first = self.find(key, value, &written)?;
            (first != write).then_some((write, first))
        });
        repeated.min()
    }
}
