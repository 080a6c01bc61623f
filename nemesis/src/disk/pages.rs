//! File contents as sparse copy-on-write pages, shared by the visible and the durable version.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use serde::Deserialize;

/// The page size in bytes.
pub(crate) const PAGE: usize = 4096;
/// The sector size in bytes. A disk writes a sector atomically.
pub(super) const SECTOR: usize = 512;

/// The size in bytes of the aligned blocks that a power failure does not tear.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "i64")]
pub struct AtomicWrite(pub(super) usize);

impl Default for AtomicWrite {
    fn default() -> Self {
        Self(SECTOR)
    }
}

impl TryFrom<i64> for AtomicWrite {
    type Error = String;

    fn try_from(bytes: i64) -> Result<Self, String> {
        match usize::try_from(bytes) {
            Ok(bytes @ SECTOR..=65536) if bytes.is_power_of_two() => Ok(Self(bytes)),
            _ => Err(format!(
                "`atomic_write` is {bytes}; it must be a power of two from 512 to 65536 bytes, such as 4096"
            )),
        }
    }
}

/// A file's contents. Missing pages read as zeros.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pages {
    length: u64,
    pages: BTreeMap<u64, Arc<Page>>,
    /// The pages that were allocated in advance, as disjoint ranges.
    reserved: Vec<Range<u64>>,
}

#[derive(Clone, Debug)]
struct Page {
    bytes: [u8; PAGE],
    hash: OnceLock<u64>,
}

/// The contents of one page at one time, or a hole.
#[derive(Clone, Debug)]
pub(super) struct Snapshot(Option<Arc<Page>>);

impl Snapshot {
    pub(super) fn bytes(&self) -> &[u8; PAGE] {
        self.0.as_ref().map_or(&[0; PAGE], |page| &page.bytes)
    }

    pub(super) fn is_allocated(&self) -> bool {
        self.0.is_some()
    }

    /// Zeroes everything after the first `length` bytes.
    pub(super) fn truncate(&mut self, length: u64) {
        if let Some(page) = self
            .0
            .as_mut()
            .filter(|_| length < PAGE as u64)
            .map(Arc::make_mut)
        {
            page.hash.take();
            page.bytes[length as usize..].fill(0);
        }
    }
}

impl PartialEq for Pages {
    fn eq(&self, other: &Pages) -> bool {
        let mut numbers = self.page_numbers().chain(other.page_numbers());
        self.length == other.length && numbers.all(|number| self.page(number) == other.page(number))
    }
}

impl Hash for Pages {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        hasher.write_u64(self.length);
        for (number, page) in &self.pages {
            let hash = || {
                let mut hasher = DefaultHasher::new();
                hasher.write(&page.bytes);
                hasher.finish()
            };
            (number, page.hash.get_or_init(hash)).hash(hasher);
        }
    }
}

impl Pages {
    pub(crate) fn length(&self) -> u64 {
        self.length
    }

    /// The length without trailing zeros.
    pub(crate) fn used(&self) -> u64 {
        let last = |(number, page): (&u64, &Arc<Page>)| {
            let last = page.bytes.iter().rposition(|byte| *byte != 0)?;
            Some(number * PAGE as u64 + last as u64 + 1)
        };
        self.pages.iter().rev().find_map(last).unwrap_or(0)
    }

    /// The number of allocated bytes.
    pub(crate) fn allocated(&self) -> u64 {
        let reserved: u64 = self.reserved.iter().map(|range| range.end - range.start).sum();
        let both: usize = self
            .reserved
            .iter()
            .map(|range| self.pages.range(range.clone()).count())
            .sum();
        (reserved + (self.pages.len() - both) as u64) * PAGE as u64
    }

    /// Allocates pages without writing them.
    pub(super) fn reserve(&mut self, mut pages: Range<u64>) {
        self.reserved.retain(|range| {
            let is_apart = range.end < pages.start || pages.end < range.start;
            if !is_apart {
                pages = pages.start.min(range.start)..pages.end.max(range.end);
            }
            is_apart
        });
        self.reserved.push(pages);
    }

    fn release(&mut self, pages: Range<u64>) {
        let rest = |range: &Range<u64>| {
            [
                range.start..range.end.min(pages.start),
                range.start.max(pages.end)..range.end,
            ]
        };
        self.reserved = self
            .reserved
            .iter()
            .flat_map(rest)
            .filter(|range| !range.is_empty())
            .collect();
    }

    /// Whether this page has been written.
    pub(crate) fn has(&self, number: u64) -> bool {
        self.pages.contains_key(&number)
    }

    /// The bytes of a page, regardless of the file's length.
    pub(super) fn page(&self, number: u64) -> &[u8; PAGE] {
        self.pages.get(&number).map_or(&[0; PAGE], |page| &page.bytes)
    }

    fn page_mut(&mut self, number: u64) -> &mut [u8; PAGE] {
        let zeros = || {
            Arc::new(Page {
                bytes: [0; PAGE],
                hash: OnceLock::new(),
            })
        };
        let page = Arc::make_mut(self.pages.entry(number).or_insert_with(zeros));
        page.hash.take();
        &mut page.bytes
    }

    /// The numbers of the pages that a write of `length` bytes at `offset` touches.
    pub(crate) fn touched(offset: u64, length: usize) -> Range<u64> {
        if length == 0 {
            return 0..0;
        }
        let page = PAGE as u64;
        offset / page..(offset + length as u64).div_ceil(page)
    }

    /// The numbers of the pages that lie wholly within `bytes`.
    pub(crate) fn within(bytes: &Range<u64>) -> Range<u64> {
        let first = bytes.start.div_ceil(PAGE as u64);
        first..first.max(bytes.end / PAGE as u64)
    }

    /// The numbers of the pages that have been written.
    pub(super) fn page_numbers(&self) -> impl Iterator<Item = u64> {
        self.pages.keys().copied()
    }

    /// Whether the page `number` was allocated in advance of any write, by `reserve`.
    pub(crate) fn is_reserved(&self, number: u64) -> bool {
        self.reserved.iter().any(|range| range.contains(&number))
    }

    /// The numbers of the pages that a write of `length` bytes at `offset` would have to allocate.
    pub(crate) fn missing(&self, offset: u64, length: usize) -> impl Iterator<Item = u64> {
        Pages::touched(offset, length).filter(|number| !self.has(*number) && !self.is_reserved(*number))
    }

    pub(crate) fn read(&self, offset: u64, length: usize) -> Vec<u8> {
        let end = self.length.min(offset.saturating_add(length as u64));
        let mut bytes = vec![0; end.saturating_sub(offset) as usize];
        for number in Pages::touched(offset, bytes.len()) {
            let Some(page) = self.pages.get(&number) else {
                continue;
            };
            let start = number * PAGE as u64;
            let (from, to) = (start.max(offset), (start + PAGE as u64).min(end));
            bytes[(from - offset) as usize..(to - offset) as usize]
                .copy_from_slice(&page.bytes[(from - start) as usize..(to - start) as usize]);
        }
        bytes
    }

    pub(crate) fn write(&mut self, offset: u64, bytes: &[u8]) {
        let end = offset + bytes.len() as u64;
        for number in Pages::touched(offset, bytes.len()) {
            let start = number * PAGE as u64;
            let (from, to) = (start.max(offset), (start + PAGE as u64).min(end));
            self.page_mut(number)[(from - start) as usize..(to - start) as usize]
                .copy_from_slice(&bytes[(from - offset) as usize..(to - offset) as usize]);
        }
        self.length = self.length.max(end);
    }

    /// Truncates the file, or extends it with zeros.
    pub(crate) fn resize(&mut self, length: u64) {
        if length != self.length {
            self.set_length(length);
        }
        self.zero_tail();
    }

    /// Resizes the file as a journal does: a truncation leaves the rest of the last page, for a write of that page to zero.
    /// On xfs those bytes return if a later page extends the file first. A truncation frees the space that was reserved
    /// past the new end, even if the length does not change.
    pub(super) fn set_length(&mut self, length: u64) {
        if length <= self.length {
            let keep = length.div_ceil(PAGE as u64);
            self.pages.split_off(&keep);
            self.release(keep..u64::MAX);
        } else {
            self.zero_tail();
        }
        self.length = length;
    }

    /// Zeroes the last page beyond the file's end.
    pub(super) fn zero_tail(&mut self) {
        let (last, within) = (self.length / PAGE as u64, (self.length % PAGE as u64) as usize);
        if self.has(last) {
            self.page_mut(last)[within..].fill(0);
        }
    }

    /// Zeroes a range without changing the length.
    pub(crate) fn punch(&mut self, offset: u64, length: u64) {
        let padded = self.length.next_multiple_of(PAGE as u64);
        let end = offset.saturating_add(length).min(padded).max(offset);
        for number in Pages::touched(offset, end.saturating_sub(offset) as usize) {
            let start = number * PAGE as u64;
            let (from, to) = (start.max(offset), (start + PAGE as u64).min(end));
            if to - from == PAGE as u64 {
                self.pages.remove(&number);
            } else if self.has(number) {
                self.page_mut(number)[(from - start) as usize..(to - start) as usize].fill(0);
            }
        }
        self.release(offset.div_ceil(PAGE as u64)..end / PAGE as u64);
    }

    pub(super) fn snapshot(&self, number: u64) -> Snapshot {
        Snapshot(self.pages.get(&number).cloned())
    }

    /// Extends the file to at least `end` bytes, and replaces what it has of one page.
    pub(super) fn restore(&mut self, number: u64, from: &Snapshot, end: u64) {
        self.length = self.length.max(end);
        let mut page = from.clone();
        if end < self.length {
            page.truncate(self.length.saturating_sub(number * PAGE as u64));
        }
        match page.0 {
            Some(page) => self.pages.insert(number, page),
            None => self.pages.remove(&number),
        };
    }

    /// The offsets of the sectors in which one page differs from another version of the file.
    pub(super) fn differing_sectors(&self, number: u64, other: &Pages) -> Vec<usize> {
        let differs =
            |at: &usize| self.page(number)[*at..at + SECTOR] != other.page(number)[*at..at + SECTOR];
        (0..PAGE).step_by(SECTOR).filter(differs).collect()
    }

    /// Flips the bit at this index, if the file is long enough.
    pub(crate) fn flip(&mut self, bit: u64) {
        if let [old] = self.read(bit / 8, 1)[..] {
            self.write(bit / 8, &[old ^ (1 << (bit % 8))]);
        }
    }
}

/// A page that was written and not synced. The kernel may have written any of its versions back.
#[derive(Clone, Debug)]
pub(super) struct DirtyPage {
    /// The first call that changed it.
    pub(super) first: usize,
    /// Oldest first, and never empty.
    pub(super) versions: Vec<Version>,
}

/// A page after one call.
#[derive(Clone, Debug)]
pub(super) struct Version {
    pub(super) call: usize,
    pub(super) bytes: Snapshot,
    /// The file's length before the call and after it, both clamped to this page.
    pub(super) growth: Range<u64>,
    /// Whether the call wrote below the file's former end.
    pub(super) overwrites: bool,
}

impl DirtyPage {
    /// Where the file's bytes in this page end.
    pub(super) fn end(&self) -> u64 {
        self.versions.last().map_or(0, |last| last.growth.end)
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::ChaCha8Rng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn pages_do_what_a_plain_vector_does() {
        for seed in 0..100 {
            let mut rng = ChaCha8Rng::seed_from_u64(seed);
            let (mut pages, mut plain) = (Pages::default(), Vec::<u8>::new());
            for _ in 0..200 {
                let offset = rng.random_range(0..20_000usize);
                let length = rng.random_range(0..9_000usize);
                match rng.random_range(0..4) {
                    0 | 1 => {
                        let byte = rng.random();
                        if length > 0 && plain.len() < offset + length {
                            plain.resize(offset + length, 0);
                        }
                        if length > 0 {
                            plain[offset..offset + length].fill(byte);
                            pages.write(offset as u64, &vec![byte; length]);
                        }
                    }
                    2 => {
                        plain.resize(offset, 0);
                        pages.resize(offset as u64);
                    }
                    _ => {
                        let end = (offset + length).min(plain.len());
                        if offset < end {
                            plain[offset..end].fill(0);
                        }
                        pages.punch(offset as u64, length as u64);
                    }
                }
                assert_eq!(pages.length(), plain.len() as u64, "seed {seed}");
                assert_eq!(pages.read(0, plain.len() + 10), plain, "seed {seed}");
            }
        }
    }
}
