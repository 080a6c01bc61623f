//! A content-addressed cache of programs: `target/nodes/<profile>/kvnode-<prefix of its SHA-256>`.
//!
//! - An entry never changes: it is published atomically, by a rename.
//! - A process holds a shared lock on an entry for as long as it may start the program.
//! - Unused entries expire, and are removed on the next use of the cache.
//! - All of this happens under one exclusive lock, which is also held while a program is built.

use std::ffi::OsStr;
use std::fs::{self, File, FileTimes, Permissions, TryLockError};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, bail};

use super::cargo::HEARTBEAT;
use super::sha256;

/// The name of the lock file. It differs from any that a store would use, so that it can be told from the nodes' files.
pub const CACHE_LOCK: &str = ".ordeal-cache-lock";
/// How long an unused copy is kept. Frequent rebuilds leave many copies.
const UNUSED: Duration = Duration::from_secs(3600);
/// The number of hash digits in a file name.
const DIGITS: usize = 16;
/// How many times to try copying a program that changes during the copy.
const TRIES: usize = 5;
/// Time between two attempts to take the lock.
const RETRY: Duration = Duration::from_millis(20);

/// The cache directory.
#[derive(Debug)]
pub(super) struct Cache(PathBuf);

/// A guard that holds the cache's exclusive lock.
#[derive(Debug)]
pub(super) struct CacheLock {
    _lock: File,
}

/// A program that stays the same across restarts.
#[derive(Debug)]
pub(super) struct StableProgram {
    /// The path of the executable.
    pub(super) path: PathBuf,
    /// SHA-256 of its content, in hexadecimal.
    pub(super) sha256: String,
    /// The shared lock that prevents eviction; `None` for a program outside the cache.
    pub(super) in_use: Option<File>,
}

impl Cache {
    /// Opens the cache in `folder`, creating it if necessary.
    ///
    /// # Errors
    /// If the folder cannot be created.
    pub(super) fn open(folder: &Path) -> Result<Self> {
        fs::create_dir_all(folder).with_context(|| format!("cannot create {}", folder.display()))?;
        Ok(Self(folder.to_owned()))
    }

    /// Takes the exclusive lock, and reports that it is waiting for `holder` while another process has it.
    ///
    /// # Errors
    /// If the lock file cannot be opened or locked.
    pub(super) fn alone(&self, holder: &str) -> Result<CacheLock> {
        let path = self.0.join(CACHE_LOCK);
        let lock = || {
            let file = File::options().create(true).append(true).open(&path)?;
            let mut reported: Option<Instant> = None;
            loop {
                match file.try_lock() {
                    Ok(()) => break,
                    Err(TryLockError::WouldBlock) => {}
                    Err(TryLockError::Error(error)) => return Err(error),
                }
                if reported.is_none_or(|at| at.elapsed() >= HEARTBEAT) {
                    nemesis::complain!("waiting for {holder}");
                    reported = Some(Instant::now());
                }
                std::thread::sleep(RETRY);
            }
            Ok(CacheLock { _lock: file })
        };
        lock().with_context(|| format!("cannot lock {}", path.display()))
    }

    /// Copies a program into the cache unless it is there already, and locks the copy against eviction.
    ///
    /// # Errors
    /// If the program cannot be read or copied, or keeps changing.
    pub(super) fn keep(&self, program: &Path, _alone: &CacheLock) -> Result<StableProgram> {
        let name = program.file_name().and_then(OsStr::to_str).unwrap_or("node");
        for _ in 0..TRIES {
            let sha256 = sha256(program)?;
            let path = self.0.join(format!("{name}-{}", &sha256[..DIGITS]));
            // Replace a corrupted copy. Processes that are running it keep their open file.
            if !(path.is_file() && super::sha256(&path)? == sha256) {
                let part = self.0.join(format!("{name}.part"));
                copy(program, &part)
                    .with_context(|| format!("cannot copy {} to {}", program.display(), part.display()))?;
                if super::sha256(&part)? != sha256 {
                    continue;
                }
                fs::rename(&part, &path).with_context(|| format!("cannot write {}", path.display()))?;
            }
            let in_use = hold(&path).with_context(|| format!("cannot lock {}", path.display()))?;
            if let Err(error) = self.evict(name, &path) {
                tracing::debug!(%error, "cannot remove old copies of {name}");
            }
            return Ok(StableProgram {
                path,
                sha256,
                in_use: Some(in_use),
            });
        }
        bail!(
            "{} keeps changing; wait until its build has finished",
            program.display()
        )
    }

    /// Removes expired, unlocked copies of the program `name`, except `stays`.
    fn evict(&self, name: &str, stays: &Path) -> io::Result<()> {
        for entry in fs::read_dir(&self.0)? {
            let path = entry?.path();
            let ours = path
                .file_name()
                .and_then(OsStr::to_str)
                .and_then(|file| file.strip_prefix(name))
                .is_some_and(|rest| rest.starts_with('-') || rest == ".part");
            if !ours || path == stays {
                continue;
            }
            let file = File::open(&path)?;
            let age = SystemTime::now().duration_since(file.metadata()?.accessed()?);
            if age.is_ok_and(|age| age > UNUSED) && file.try_lock().is_ok() {
                fs::remove_file(&path)?;
            }
        }
        Ok(())
    }
}

/// Copies a program and makes the copy read-only.
fn copy(program: &Path, part: &Path) -> io::Result<()> {
    match fs::remove_file(part) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    fs::copy(program, part)?;
    fs::set_permissions(part, Permissions::from_mode(0o555))
}

/// Takes a shared lock on a copy, and updates its access time.
fn hold(path: &Path) -> io::Result<File> {
    let file = File::open(path)?;
    file.lock_shared()?;
    // Leave the modification time alone: a restart uses it to check that the program has not changed.
    file.set_times(FileTimes::new().set_accessed(SystemTime::now()))?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_copies_go_when_nobody_uses_them() {
        let folder = tempfile::tempdir().expect("a folder");
        let cache = Cache::open(&folder.path().join("shelf")).expect("made");
        let program = folder.path().join("node");
        let keep = |text: &str| {
            fs::write(&program, text).expect("written");
            cache
                .keep(&program, &cache.alone("nobody").expect("free"))
                .expect("kept")
        };
        let [used, unused, young] = ["used", "unused", "young"].map(keep);
        let long_ago = SystemTime::now() - 2 * UNUSED;
        for old in [&used, &unused] {
            File::open(&old.path)
                .and_then(|file| file.set_times(FileTimes::new().set_accessed(long_ago)))
                .expect("aged");
        }
        let let_go = |program: StableProgram| program.path;
        let (unused, young) = (let_go(unused), let_go(young));
        keep("another");
        assert!(used.path.exists() && !unused.exists() && young.exists());
        // Using a copy again resets its age.
        let path = let_go(used);
        keep("used");
        keep("another");
        assert!(path.exists());
        let left = fs::read_dir(&cache.0).expect("there").count();
        assert_eq!(left, 4, "three copies and the lock");
    }

    #[test]
    fn a_copy_that_was_damaged_is_replaced() {
        let folder = tempfile::tempdir().expect("a folder");
        let cache = Cache::open(folder.path()).expect("there");
        let alone = cache.alone("nobody").expect("free");
        let program = folder.path().join("node");
        fs::write(&program, "whole").expect("written");
        let kept = cache.keep(&program, &alone).expect("kept");
        fs::remove_file(&kept.path).expect("removed");
        fs::write(&kept.path, "dam").expect("written");
        let again = cache.keep(&program, &alone).expect("kept");
        assert_eq!(again.path, kept.path);
        assert_eq!(fs::read_to_string(&again.path).expect("read"), "whole");
    }
}
