//! Backup and restore.
//!
//! A backup is a folder with two objects. `snapshot.kv` is an ordinary snapshot, taken on a node that had
//! applied every write acknowledged before the backup began (ReadIndex), so it is a point-in-time copy.
//! `manifest.json` describes the snapshot, including its length and SHA-256, and is written last: a folder
//! without a manifest is an incomplete upload, not a backup.
//!
//! A restore creates the data directory of a **new** cluster. It has a new name, so that old and new nodes
//! refuse each other, and the restored node is its only member; others join with empty directories. Versions
//! continue, because the log resumes after the backup's index. Idempotency keys are kept, so requests in the
//! backup are not executed again. Writes acknowledged after the backup are lost.
//!
//! - `store` accesses the backup location: a folder, or an S3-compatible service;
//! - `transport` carries `object_store`'s requests over our own sockets and TLS;
//! - `upload` sends a snapshot and checks it on the way;
//! - `take` takes a backup, on request or for the node itself;
//! - `groups` does so for a sharded cluster;
//! - `periodic` takes backups on a schedule, on one node of the cluster;
//! - `restore` turns a backup into a data directory;
//! - `salvage` recovers the state from a stopped node's directory.

pub(crate) mod args;
mod groups;
pub(crate) mod periodic;
pub(crate) mod restore;
mod s3;
pub(crate) mod salvage;
pub(crate) mod store;
pub(crate) mod take;
pub mod transport;
pub(crate) mod upload;

use serde::{Deserialize, Serialize};

pub use crate::env::clock::utc;

/// Name of the object that holds the state.
pub const SNAPSHOT: &str = "snapshot.kv";
/// Name of the manifest object, whose presence marks a backup as complete.
pub const MANIFEST: &str = "manifest.json";
/// The format of the manifest and snapshot that this version writes and reads.
pub const FORMAT: u32 = 1;
/// The format of a sharded cluster's backup, which holds one backup of [`FORMAT`] for each group.
const SHARDED_FORMAT: u32 = 2;

/// The metadata of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// The [`FORMAT`] in which it was written.
    pub format: u32,
    /// The backup's name, which is also its folder's name.
    pub id: String,
    /// The name of the cluster that was backed up.
    pub cluster: String,
    /// When it was taken, in milliseconds since the Unix epoch by the writer's clock.
    pub taken_ms: u64,
    /// The same time in human-readable form, in UTC.
    pub taken: String,
    /// Version of the kvnode that wrote it.
    pub version: String,
    /// Term of the last entry in it.
    pub term: u64,
    /// Index of the last entry in it.
    pub index: u64,
    /// How many keys it has.
    pub keys: u64,
    /// Hash of the state, in hexadecimal, as `/status` reports it on a node at that index.
    pub state_hash: String,
    /// Length of the snapshot, bytes.
    pub bytes: u64,
    /// SHA-256 of the snapshot, in hexadecimal.
    pub sha256: String,
}

impl Manifest {
    fn is_sharded(&self) -> bool {
        self.format == SHARDED_FORMAT
    }
}

/// Generates a name for a backup. Names sort by time, to the millisecond.
fn fresh_id(taken_ms: u64) -> String {
    let time = crate::env::clock::timestamp(taken_ms).strftime("%Y%m%dT%H%M%S%3fZ");
    format!("{time}-{:08x}", crate::env::rng::random_u64() >> 32)
}

/// Whether a name has the format that [`fresh_id`] generates.
fn is_id(name: &str) -> bool {
    let of = |letter: char, kind: char| match kind {
        '0' => letter.is_ascii_digit(),
        'x' => letter.is_ascii_hexdigit(),
        other => letter == other,
    };
    let form = "00000000T000000000Z-xxxxxxxx";
    name.len() == form.len()
        && name
            .chars()
            .zip(form.chars())
            .all(|(letter, kind)| of(letter, kind))
}

/// An error caused by the user's input rather than by the environment.
fn input(what: String) -> anyhow::Error {
    anyhow::anyhow!(store::StoreError::Options(what))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_sort_by_time() {
        let id = fresh_id(1_795_272_000_123);
        assert!(id.starts_with("20261121T144000123Z-"), "{id}");
        assert!(
            is_id(&id) && !is_id("20261121T144000123Z-..") && !is_id("lost+found"),
            "{id}"
        );
        assert!(fresh_id(1_795_272_000_122) < id && id < fresh_id(1_795_272_000_124));
    }
}
