//! The encoding of the write-ahead log's file headers and batches.

use super::Record;
use crate::env::rng::random_u64;

/// The magic bytes at the start of a file, followed by the salt and a checksum of both.
const MAGIC: &[u8; 8] = b"KVWAL2\n\0";
/// The magic bytes of the older, unsalted format, in which the batches follow immediately.
const UNSALTED: &[u8; 8] = b"KVWAL1\n\0";
/// Bytes before the first batch.
const BEGINNING: usize = 20;
/// Length, checksum and number of a batch.
pub(crate) const HEAD: usize = 16;

/// A per-file salt for the checksums. Without it, a client could write a value that looks like a batch, and a
/// torn write before it would be mistaken for damage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Salt(Option<[u8; 8]>);

impl Salt {
    /// A random salt.
    pub(crate) fn fresh() -> Salt {
        Salt(Some(random_u64().to_le_bytes()))
    }

    /// The checksum of these bytes.
    pub(crate) fn sum(self, bytes: &[u8]) -> u32 {
        let mut sum = crc32fast::Hasher::new();
        sum.update(self.0.as_ref().map_or(&[][..], |salt| &salt[..]));
        sum.update(bytes);
        sum.finalize()
    }

    /// The header of a file with this salt.
    pub(crate) fn beginning(self) -> Vec<u8> {
        let Some(salt) = self.0 else {
            return UNSALTED.to_vec();
        };
        let mut bytes = [&MAGIC[..], &salt].concat();
        bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
        bytes
    }

    /// A file's salt and the offset of its first batch; `None` if its header is unreadable.
    pub(crate) fn of(file: &[u8]) -> Option<(Salt, usize)> {
        if file.starts_with(UNSALTED) {
            return Some((Salt(None), UNSALTED.len()));
        }
        let salt = Salt(Some(file.get(8..16)?.try_into().ok()?));
        file.starts_with(&salt.beginning()).then_some((salt, BEGINNING))
    }

    /// Whether a file with an unreadable header holds no more than that header and the first batch, which are
    /// written together. If so, a crash interrupted its creation and nothing was lost. `next` is that batch's
    /// number.
    pub(crate) fn was_just_begun(file: &[u8], next: u64) -> bool {
        let used = file
            .iter()
            .rposition(|byte| *byte != 0)
            .map_or(0, |last| last + 1);
        let first = file
            .get(BEGINNING..BEGINNING + 4)
            .and_then(|length| length.try_into().ok());
        let length = first.map_or(0, u32::from_le_bytes) as usize;
        used <= BEGINNING + HEAD + length && find(file, 0, next, Salt(None)).is_none()
    }
}

/// Encodes a batch.
pub(crate) fn encode(number: u64, records: &[Record], salt: Salt) -> Vec<u8> {
    let mut bytes = vec![0; HEAD];
    bytes[8..].copy_from_slice(&number.to_le_bytes());
    for record in records {
        postcard::to_extend(record, &mut bytes).expect("our types encode");
    }
    let (length, sum) = ((bytes.len() - HEAD) as u32, salt.sum(&bytes[8..]));
    bytes[..4].copy_from_slice(&length.to_le_bytes());
    bytes[4..8].copy_from_slice(&sum.to_le_bytes());
    bytes
}

/// The number and the records of the batch at `offset`, if a whole one is there.
pub(crate) fn read(bytes: &[u8], offset: usize, salt: Salt) -> Option<(u64, &[u8])> {
    let head = bytes.get(offset..offset + HEAD)?;
    let length = u32::from_le_bytes(head[..4].try_into().ok()?) as usize;
    let sum = u32::from_le_bytes(head[4..8].try_into().ok()?);
    let number = u64::from_le_bytes(head[8..].try_into().ok()?);
    let end = offset.checked_add(HEAD)?.checked_add(length)?;
    let body = bytes.get(offset + 8..end)?;
    (salt.sum(body) == sum).then_some((number, &body[8..]))
}

/// Finds the first intact batch from `offset` on with a number above `torn`. Such a batch proves that the
/// earlier ones were synced.
pub(crate) fn find(bytes: &[u8], offset: usize, torn: u64, salt: Salt) -> Option<usize> {
    // Batch numbers are consecutive, so offsets with an implausible number are skipped without computing a
    // checksum.
    let plausible = |at: &usize| {
        let number = bytes
            .get(at + 8..at + 16)
            .and_then(|bytes| bytes.try_into().ok())
            .map(u64::from_le_bytes);
        number.is_some_and(|number| number > torn && number - torn < 1 << 32)
    };
    (offset..bytes.len().saturating_sub(HEAD - 1))
        .filter(plausible)
        .find(|at| read(bytes, *at, salt).is_some())
}
