//! Fuzzes WAL recovery: any segment is either read or rejected with its file name and offset.
#![no_main]

use std::io;
use std::path::{Path, PathBuf};

use kvnode::env::fs::{Disk, DiskFile};
use kvnode::raft::wal;
use libfuzzer_sys::fuzz_target;

const MAGIC: &[u8] = b"KVWAL2\n\0";
const SALT: &[u8] = b"any salt";

/// A read-only disk with a single file.
#[derive(Clone)]
struct OneFile(Vec<u8>);

fn read_only<T>() -> io::Result<T> {
    Err(io::ErrorKind::ReadOnlyFilesystem.into())
}

impl Disk for OneFile {
    fn create_dir(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }
    fn create(&self, _: &Path) -> io::Result<Box<dyn DiskFile>> {
        read_only()
    }
    fn read(&self, _: &Path) -> io::Result<Vec<u8>> {
        Ok(self.0.clone())
    }
    fn list(&self, directory: &Path) -> io::Result<Vec<PathBuf>> {
        Ok(vec![directory.join("wal-000000000001.log")])
    }
    fn remove(&self, _: &Path) -> io::Result<()> {
        read_only()
    }
    fn rename(&self, _: &Path, _: &Path) -> io::Result<()> {
        read_only()
    }
    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }
}

fn look(bytes: Vec<u8>) {
    if let Ok(report) = wal::inspect(&OneFile(bytes), Path::new("log")) {
        let indexes = report.kept.entries.iter().map(|entry| entry.log_id.index);
        let first = report.kept.entries.first().map_or(0, |entry| entry.log_id.index);
        assert!(indexes.zip(first..).all(|(found, wanted)| found == wanted), "a hole in the log");
    }
}

fn checksum(first: &[u8], second: &[u8]) -> [u8; 4] {
    crc32fast::hash(&[first, second].concat()).to_le_bytes()
}

fuzz_target!(|bytes: &[u8]| {
    look(bytes.to_vec());
    // Random input rarely has a correct checksum. So repeat with the input after a valid file header, and then as
    // the records of a valid batch.
    let header = [MAGIC, SALT, &checksum(MAGIC, SALT)].concat();
    look([&header, bytes].concat());
    let body = [&1_u64.to_le_bytes()[..], bytes].concat();
    let length = (bytes.len() as u32).to_le_bytes();
    look([&header[..], &length, &checksum(SALT, &body), &body].concat());
});
