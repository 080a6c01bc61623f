//! Files and directories.
#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

use std::fs::TryLockError;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

pub use std::fs::File;

/// The disk operations that the log and snapshots use, as a trait so that tests can inject failures.
pub trait Disk: Send + Sync + 'static {
    /// Creates a directory and its parents.
    ///
    /// # Errors
    /// Any I/O error.
    fn create_dir(&self, path: &Path) -> io::Result<()>;
    /// Creates a file, or empties it.
    ///
    /// # Errors
    /// Any I/O error.
    fn create(&self, path: &Path) -> io::Result<Box<dyn DiskFile>>;
    /// Reads a whole file.
    ///
    /// # Errors
    /// Any I/O error.
    fn read(&self, path: &Path) -> io::Result<Vec<u8>>;
    /// The files of a directory.
    ///
    /// # Errors
    /// Any I/O error.
    fn list(&self, directory: &Path) -> io::Result<Vec<PathBuf>>;
    /// Removes a file.
    ///
    /// # Errors
    /// Any I/O error.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Renames a file within its directory. The rename is durable after the next [`Disk::sync_dir`].
    ///
    /// # Errors
    /// Any I/O error.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Makes the names in a directory durable.
    ///
    /// # Errors
    /// Any I/O error.
    fn sync_dir(&self, directory: &Path) -> io::Result<()>;
}

/// An open file of a [`Disk`].
pub trait DiskFile: Send + 'static {
    /// Writes all bytes at an offset.
    ///
    /// # Errors
    /// Any I/O error. Some of the bytes may have been written.
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
    /// Makes what was written durable.
    ///
    /// # Errors
    /// Any I/O error. It is then unknown which writes are durable.
    fn sync(&self) -> io::Result<()>;
    /// Truncates or extends the file.
    ///
    /// # Errors
    /// Any I/O error.
    fn set_len(&self, length: u64) -> io::Result<()>;
    /// Preallocates the file to `length` bytes of zeros, so that later writes into that range change no
    /// metadata and their sync need not wait for the journal. The zeros are durable after the next sync.
    ///
    /// # Errors
    /// Any I/O error; many file systems do not support this. The file is then unchanged.
    fn reserve(&self, length: u64) -> io::Result<()>;
}

/// The disk of this machine.
#[derive(Debug, Clone, Copy, Default)]
pub struct RealDisk;

impl Disk for RealDisk {
    fn create_dir(&self, path: &Path) -> io::Result<()> {
        create_dir_all(path)
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(create(path)?))
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        std::fs::read(path)
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<PathBuf>> {
        list(directory)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        remove_by_parts(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        std::fs::rename(from, to)
    }

    fn sync_dir(&self, directory: &Path) -> io::Result<()> {
        sync_dir(directory)
    }
}

/// A block of zeros for filling preallocated space.
static ZEROS: [u8; 64 << 10] = [0; 64 << 10];

impl DiskFile for File {
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        std::os::unix::fs::FileExt::write_all_at(self, bytes, offset)
    }

    fn sync(&self) -> io::Result<()> {
        self.sync_data()
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        File::set_len(self, length)
    }

    fn reserve(&self, length: u64) -> io::Result<()> {
        use nix::fcntl::{FallocateFlags, fallocate};
        let offset = |bytes: u64| bytes.try_into().map_err(io::Error::other);
        let from = self.metadata()?.len();
        let room = length.saturating_sub(from);
        if room == 0 {
            return Ok(());
        }
        fallocate(self, FallocateFlags::empty(), offset(from)?, offset(room)?)?;
        // Preallocated blocks are marked as unwritten. Unless they are zeroed now, the first write to each
        // would have to update that mark through the file system's journal.
        let mut at = from;
        while at < length {
            let zeros = &ZEROS[..ZEROS.len().min((length - at) as usize)];
            std::os::unix::fs::FileExt::write_all_at(self, zeros, at)?;
            at += zeros.len() as u64;
        }
        Ok(())
    }
}

/// Takes an exclusive lock on the lock file at `path`, held until the returned file is dropped.
///
/// # Errors
/// If another process holds the lock, or on an I/O error.
pub fn lock(path: &Path) -> io::Result<File> {
    let file = File::options()
        .create(true)
        .truncate(false)
        .write(true)
        .open(path)?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(io::Error::new(
            io::ErrorKind::ResourceBusy,
            "another kvnode uses this directory: stop it first",
        )),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

/// Whether another process holds the [`lock`] at `path`. Modifies nothing.
pub fn is_locked(path: &Path) -> bool {
    let tried = File::open(path).map(|file| file.try_lock_shared());
    matches!(tried, Ok(Err(TryLockError::WouldBlock)))
}

/// The capacity of a disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Space {
    /// The bytes available to this process.
    pub free: u64,
    /// The total size in bytes.
    pub all: u64,
}

/// The space on the disk that holds `path`; `None` if its file system does not report it.
///
/// # Errors
/// As `statvfs`.
pub fn space(path: &Path) -> io::Result<Option<Space>> {
    let stat = nix::sys::statvfs::statvfs(path).map_err(io::Error::from)?;
    let unit = stat.fragment_size();
    let space = Space {
        free: stat.blocks_available().saturating_mul(unit),
        all: stat.blocks().saturating_mul(unit),
    };
    Ok(Some(space).filter(|space| space.all > 0))
}

/// Creates `path` and its parents.
///
/// # Errors
/// As `std::fs::create_dir_all`.
pub fn create_dir_all(path: &Path) -> io::Result<()> {
    std::fs::create_dir_all(path)
}

/// The whole file, or `None` when there is none.
///
/// # Errors
/// Anything but the file's absence.
pub fn read_if_there(path: &Path) -> io::Result<Option<Vec<u8>>> {
    match std::fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// A file's modification time and length, used to detect that it was replaced.
pub type Mark = (std::time::SystemTime, u64);

/// The [`Mark`] of the file at `path`, following symlinks; `None` if there is no such file.
pub fn mark(path: &Path) -> Option<Mark> {
    let about = std::fs::metadata(path).ok()?;
    Some((about.modified().ok()?, about.len()))
}

/// Opens `path` for reading.
///
/// # Errors
/// As `File::open`.
pub fn open(path: &Path) -> io::Result<File> {
    File::open(path)
}

/// Creates `path`, or empties it, for reading and writing.
///
/// # Errors
/// As `OpenOptions::open`.
pub fn create(path: &Path) -> io::Result<File> {
    File::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(true)
        .open(path)
}

/// Makes the names in `directory` durable: without it a rename may be undone by a
/// power failure although the file's bytes are safe.
///
/// # Errors
/// If the open or the fsync fails.
pub fn sync_dir(directory: &Path) -> io::Result<()> {
    File::open(directory)?.sync_all()
}

/// Renames within one directory and makes the new name durable.
///
/// # Errors
/// If the rename or the directory's fsync fails.
pub fn rename_durably(from: &Path, to: &Path) -> io::Result<()> {
    std::fs::rename(from, to)?;
    to.parent().map_or(Ok(()), sync_dir)
}

/// Replaces a small file atomically: a crash leaves either the old contents or the new.
///
/// # Errors
/// If the write, an fsync or the rename fails.
pub fn write_durably(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let aside = path.with_extension("kvnode-tmp");
    let mut file = create(&aside)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    rename_durably(&aside, path)
}

/// Runs blocking work on a thread that may block.
///
/// # Errors
/// If `work` fails or panics.
pub async fn off_worker<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    super::worker::aside(work).await.map_err(io::Error::other)?
}

/// Opens a file with a shared lock, so that it stays fully readable even if it is removed meanwhile.
///
/// # Errors
/// Any I/O error; `NotFound` if the file is already being removed.
pub fn open_to_the_end(path: &Path) -> io::Result<File> {
    let file = open(path)?;
    match file.try_lock_shared() {
        Err(TryLockError::WouldBlock) => Err(io::ErrorKind::NotFound.into()),
        // Without lock support, a concurrent removal may truncate the file.
        Ok(()) | Err(TryLockError::Error(_)) => Ok(file),
    }
}

/// The number of bytes by which a large file is truncated in each step of its removal.
const PART: u64 = 16 << 20;
/// The pause between those steps, which lets other I/O proceed.
const BETWEEN_PARTS: Duration = Duration::from_millis(10);

/// The name of a large file while it is being removed. Any remainder is deleted when its directory is next
/// opened.
pub const LEAVING: &str = "leaving.tmp";

/// Removes a file, truncating a large one in steps: removing 400 MB at once can delay every sync on the disk
/// by 0.4 s. This is slow, so do not call it on a thread that others wait for. A file opened with
/// [`open_to_the_end`] is not truncated.
fn remove_by_parts(path: &Path) -> io::Result<()> {
    let mut length = std::fs::symlink_metadata(path).map_or(0, |file| file.len());
    if length > 2 * PART {
        // Rename first: after a crash, a truncated file under its own name would look damaged.
        let leaving = path.with_file_name(LEAVING);
        rename_durably(path, &leaving)?;
        let file = File::options().write(true).open(&leaving)?;
        if matches!(file.try_lock(), Err(TryLockError::WouldBlock)) {
            return remove(&leaving);
        }
        while length > PART {
            length -= PART;
            File::set_len(&file, length)?;
            super::clock::block(BETWEEN_PARTS);
        }
        return remove(&leaving);
    }
    remove(path)
}

/// Removes a file; its absence is no error.
///
/// # Errors
/// Anything but the file's absence.
pub fn remove(path: &Path) -> io::Result<()> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Removes a directory if it is empty. It is no error if it is absent, or not empty.
///
/// # Errors
/// Any other I/O error.
pub fn remove_empty_dir(path: &Path) -> io::Result<()> {
    match std::fs::remove_dir(path) {
        Err(error)
            if ![io::ErrorKind::NotFound, io::ErrorKind::DirectoryNotEmpty].contains(&error.kind()) =>
        {
            Err(error)
        }
        _ => Ok(()),
    }
}

/// Takes all access to `path` from other users.
///
/// # Errors
/// Any I/O error, such as when `path` belongs to another user.
pub fn make_private(path: &Path) -> io::Result<()> {
    use std::os::unix::fs::PermissionsExt;
    match std::fs::metadata(path)?.permissions().mode() {
        mode if mode & 0o077 == 0 => Ok(()),
        mode => std::fs::set_permissions(path, PermissionsExt::from_mode(mode & !0o077)),
    }
}

/// Whether the error means that the disk is full or a quota is exceeded.
pub fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

/// The files of `directory`, sorted by name.
///
/// # Errors
/// As `std::fs::read_dir`.
pub fn list(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths = std::fs::read_dir(directory)?
        .map(|entry| entry.map(|entry| entry.path()))
        .collect::<io::Result<Vec<_>>>()?;
    paths.sort();
    Ok(paths)
}

/// Bytes that the files below `directory` take on the disk.
///
/// # Errors
/// As `std::fs::read_dir`. Files that disappear during the scan count as empty.
pub fn bytes_below(directory: &Path) -> io::Result<u64> {
    use std::os::unix::fs::MetadataExt;
    let mut bytes = 0;
    for path in list(directory)? {
        match std::fs::symlink_metadata(&path) {
            Ok(about) if about.is_dir() => bytes += bytes_below(&path)?,
            Ok(about) => bytes += about.blocks() * 512,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whoever_reads_a_large_file_has_it_whole() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("large");
        let length = 3 * PART;
        File::create(&path)
            .and_then(|file| file.set_len(length))
            .expect("made");
        let reading = open_to_the_end(&path).expect("opened");
        remove_by_parts(&path).expect("removed");
        assert_eq!(reading.metadata().expect("open").len(), length);
        assert_eq!(list(folder.path()).expect("a folder"), [] as [PathBuf; 0]);
    }
}
