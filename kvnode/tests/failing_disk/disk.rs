//! A wrapper around the real disk that injects failures.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kvnode::env::fs::{Disk, DiskFile, RealDisk};

/// How a disk fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Failure {
    /// The Nth fsync fails, and those after it succeed, as the page cache's do.
    Fsync,
    /// There is no room for the first N new files.
    Full,
    /// No fsync comes back while there is a file called [`HANGS`] in the node's working directory.
    Hang,
    /// The same, but only for the files of the log.
    HangLog,
}

/// See [`Failure::Hang`].
pub(crate) const HANGS: &str = "hangs";

/// A disk that counts its calls to decide which ones fail.
#[derive(Clone)]
pub(crate) struct FailingDisk {
    failure: Failure,
    left: Arc<AtomicU64>,
}

impl FailingDisk {
    /// `number` is the N of `failure`, counted from 1.
    pub(crate) fn new(failure: Failure, number: u64) -> FailingDisk {
        FailingDisk {
            failure,
            left: Arc::new(AtomicU64::new(number)),
        }
    }

    fn sync(&self, path: &Path, sync: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        if self.failure == Failure::Fsync && self.left.fetch_sub(1, Ordering::Relaxed) == 1 {
            return Err(io::Error::other("the disk gave up"));
        }
        let is_of_log = path.extension().is_some_and(|extension| extension == "log");
        let may_hang = self.failure == Failure::Hang || (self.failure == Failure::HangLog && is_of_log);
        while may_hang && Path::new(HANGS).exists() {
            kvnode::env::clock::block(Duration::from_millis(10));
        }
        sync()
    }

    fn room(&self) -> io::Result<()> {
        let less = |left: u64| left.checked_sub(1);
        let full = self.failure == Failure::Full
            && self
                .left
                .try_update(Ordering::Relaxed, Ordering::Relaxed, less)
                .is_ok();
        match full {
            true => Err(io::ErrorKind::StorageFull.into()),
            false => Ok(()),
        }
    }
}

/// An open file on it.
pub(crate) struct FailingFile {
    disk: FailingDisk,
    path: PathBuf,
    file: Box<dyn DiskFile>,
}

impl Disk for FailingDisk {
    fn create_dir(&self, path: &Path) -> io::Result<()> {
        RealDisk.create_dir(path)
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        self.room()?;
        let file = RealDisk.create(path)?;
        Ok(Box::new(FailingFile {
            disk: self.clone(),
            path: path.to_owned(),
            file,
        }))
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        RealDisk.read(path)
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<PathBuf>> {
        RealDisk.list(directory)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealDisk.rename(from, to)
    }

    fn sync_dir(&self, directory: &Path) -> io::Result<()> {
        self.sync(directory, || RealDisk.sync_dir(directory))
    }
}

impl DiskFile for FailingFile {
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.file.write_at(bytes, offset)
    }

    fn sync(&self) -> io::Result<()> {
        self.disk.sync(&self.path, || self.file.sync())
    }

    fn reserve(&self, length: u64) -> io::Result<()> {
        self.file.reserve(length)
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.file.set_len(length)
    }
}
