//! An in-memory disk for tests, with injected failures and power loss.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use rand::RngExt;
use rand::rngs::ChaCha8Rng;

use crate::env::fs::{Disk, DiskFile};

/// A disk in memory that knows what was synced, and can fail.
#[derive(Clone, Default)]
pub(super) struct MemDisk(Arc<Mutex<Mem>>);

#[derive(Default)]
struct Mem {
    files: BTreeMap<PathBuf, MemFileData>,
    /// Renames that are not durable yet: source, destination, and the file that was replaced.
    renamed: Vec<(PathBuf, PathBuf, Option<MemFileData>)>,
    calls: usize,
    fail: Option<(usize, Failure)>,
}

/// Bytes of a page.
const PAGE: usize = 64;

#[derive(Default, Clone)]
struct MemFileData {
    cached: Vec<u8>,
    synced: Vec<u8>,
    /// The pages that the next sync writes. It assumes that the others are on disk.
    dirty: BTreeSet<usize>,
    named: bool,
}

impl MemFileData {
    fn resize(&mut self, length: usize) {
        self.soil(self.cached.len(), length);
        self.cached.resize(length, 0);
    }

    fn soil(&mut self, from: usize, to: usize) {
        self.dirty.extend(from / PAGE..to.div_ceil(PAGE));
    }

    fn sync(&mut self) {
        self.synced.resize(self.cached.len(), 0);
        for page in std::mem::take(&mut self.dirty) {
            let end = self.cached.len().min((page + 1) * PAGE);
            let start = end.min(page * PAGE);
            self.synced[start..end].copy_from_slice(&self.cached[start..end]);
        }
    }
}

/// How a call fails.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Failure {
    /// The call fails, and all later ones (the machine is going down).
    Error,
    /// The call fails after half its bytes were written, and all later ones.
    Torn,
    /// Like `Error`, but a failed sync marks its pages clean without writing them.
    Lost,
    /// This one call finds the disk full after half its bytes.
    Full,
}

impl Mem {
    /// Counts a call, and returns the failure to inject, if any.
    fn call(&mut self) -> Option<Failure> {
        self.calls += 1;
        match self.fail {
            Some((at, failure)) if self.calls == at => Some(failure),
            Some((at, failure)) if self.calls > at && failure != Failure::Full => Some(Failure::Error),
            _ => None,
        }
    }
}

fn failed(failure: Failure) -> io::Error {
    match failure {
        Failure::Full => io::ErrorKind::StorageFull.into(),
        Failure::Error | Failure::Torn | Failure::Lost => io::Error::other("the disk fails"),
    }
}

impl MemDisk {
    /// A disk whose call number `at`, counted from 1, fails with `failure`.
    pub(super) fn failing(at: usize, failure: Failure) -> MemDisk {
        let disk = MemDisk::default();
        disk.0.lock().fail = Some((at, failure));
        disk
    }

    /// How many calls there were.
    pub(super) fn calls(&self) -> usize {
        self.0.lock().calls
    }

    /// Simulates a process restart without power loss: all writes remain visible.
    pub(super) fn restart(&self) {
        self.0.lock().fail = None;
    }

    /// Simulates power loss: each unsynced page is randomly kept or lost.
    pub(super) fn crash(&self, rng: &mut ChaCha8Rng) {
        let mut mem = self.0.lock();
        let mem = &mut *mem;
        // Undo a random number of the most recent renames.
        while rng.random_bool(0.5)
            && let Some((from, to, over)) = mem.renamed.pop()
        {
            if let Some(file) = mem.files.remove(&to) {
                mem.files.insert(from, file);
            }
            mem.files.extend(over.map(|file| (to, file)));
        }
        mem.renamed.clear();
        mem.files.retain(|_, file| file.named || rng.random_bool(0.5));
        for file in mem.files.values_mut() {
            let length = rng.random_range(file.synced.len().min(file.cached.len())..=file.cached.len());
            let mut left = file.cached[..length].to_vec();
            for (page, bytes) in left.chunks_mut(PAGE).enumerate() {
                if !file.dirty.contains(&page) || rng.random_bool(0.5) {
                    // This page never reached the disk: it holds what was synced, or nothing.
                    for (n, byte) in bytes.iter_mut().enumerate() {
                        *byte = file.synced.get(page * PAGE + n).copied().unwrap_or(0);
                    }
                }
            }
            for (left, synced) in left.iter().zip(&file.synced) {
                // Only preallocated space is ever overwritten.
                assert!(
                    left == synced || *synced == 0,
                    "the test's disk must keep what was synced"
                );
            }
            *file = MemFileData {
                cached: left.clone(),
                synced: left,
                dirty: BTreeSet::new(),
                named: true,
            };
        }
        mem.fail = None;
    }

    /// The files on it.
    pub(super) fn paths(&self) -> Vec<PathBuf> {
        self.0.lock().files.keys().cloned().collect()
    }

    /// Modifies a file directly, bypassing the `Disk` interface.
    pub(super) fn edit(&self, path: &Path, edit: impl FnOnce(&mut Vec<u8>)) {
        let mut mem = self.0.lock();
        edit(&mut mem.files.get_mut(path).expect("the file").cached);
    }

    /// A copy that shares nothing.
    pub(super) fn copy(&self) -> MemDisk {
        MemDisk(Arc::new(Mutex::new(Mem {
            files: self.0.lock().files.clone(),
            ..Mem::default()
        })))
    }
}

/// An open file on a `MemDisk`.
pub(super) struct MemFile {
    disk: MemDisk,
    path: PathBuf,
}

impl Disk for MemDisk {
    fn create_dir(&self, _path: &Path) -> io::Result<()> {
        Ok(())
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        let mut mem = self.0.lock();
        if let Some(failure) = mem.call() {
            return Err(failed(failure));
        }
        mem.files.insert(path.to_owned(), MemFileData::default());
        Ok(Box::new(MemFile {
            disk: self.clone(),
            path: path.to_owned(),
        }))
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        Ok(self.0.lock().files[path].cached.clone())
    }

    fn list(&self, _directory: &Path) -> io::Result<Vec<PathBuf>> {
        Ok(self.paths())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let mut mem = self.0.lock();
        if let Some(failure) = mem.call() {
            return Err(failed(failure));
        }
        mem.files.remove(path);
        Ok(())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut mem = self.0.lock();
        if let Some(failure) = mem.call() {
            return Err(failed(failure));
        }
        let file = mem.files.remove(from).expect("the file");
        let over = mem.files.insert(to.to_owned(), file);
        mem.renamed.push((from.to_owned(), to.to_owned(), over));
        Ok(())
    }

    fn sync_dir(&self, _directory: &Path) -> io::Result<()> {
        let mut mem = self.0.lock();
        if let Some(failure) = mem.call() {
            return Err(failed(failure));
        }
        mem.files.values_mut().for_each(|file| file.named = true);
        mem.renamed.clear();
        Ok(())
    }
}

impl DiskFile for MemFile {
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let mut mem = self.disk.0.lock();
        let failure = mem.call();
        let wrote = match failure {
            None => bytes.len(),
            Some(Failure::Error | Failure::Lost) => 0,
            Some(Failure::Torn | Failure::Full) => bytes.len() / 2,
        };
        let file = mem.files.get_mut(&self.path).expect("the file");
        let start = offset as usize;
        file.resize(file.cached.len().max(start + wrote));
        file.soil(start, start + wrote);
        file.cached[start..start + wrote].copy_from_slice(&bytes[..wrote]);
        failure.map_or(Ok(()), |failure| Err(failed(failure)))
    }

    fn sync(&self) -> io::Result<()> {
        let mut mem = self.disk.0.lock();
        let failure = mem.call();
        let file = mem.files.get_mut(&self.path).expect("the file");
        match failure {
            None => file.sync(),
            Some(Failure::Lost) => file.dirty.clear(),
            Some(_) => {}
        }
        failure.map_or(Ok(()), |failure| Err(failed(failure)))
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        let mut mem = self.disk.0.lock();
        let file = mem.files.get_mut(&self.path).expect("the file");
        file.resize(length as usize);
        Ok(())
    }

    fn reserve(&self, length: u64) -> io::Result<()> {
        let mut mem = self.disk.0.lock();
        if let Some(failure) = mem.call() {
            return Err(failed(failure));
        }
        let file = mem.files.get_mut(&self.path).expect("the file");
        let length = file.cached.len().max(length as usize);
        file.resize(length);
        Ok(())
    }
}
