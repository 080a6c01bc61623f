//! Keeps Ordeal from polling while nothing happens in a guest, where each wake-up costs real time and sleep costs none.

use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{AsRawFd, FromRawFd, RawFd};
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::errno::Errno;
use nix::{NixPath, libc};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use super::guest::is_inside;
use crate::record::recorder::Recorder;

const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// The pause between two polls. In a guest, it grows with the age of the history's last event.
pub(crate) fn pause(usual: Duration, recorder: &Recorder) -> Duration {
    match is_inside() {
        true => (recorder.quiet() / 4).min(LONGEST_PAUSE).max(usual),
        false => usual,
    }
}

/// Calls `read` at each `interval` until it returns `None`. A guest also waits for a write in one of `folders`.
pub(crate) async fn follow(folders: Vec<PathBuf>, interval: Duration, mut read: impl FnMut() -> Option<()>) {
    let watch = || {
        let writes = Writes::new().ok()?;
        folders.iter().try_for_each(|it| writes.watch(it)).ok()?;
        // SAFETY: `Writes` is the only owner of the descriptor, and keeps it open for as long as it lives.
        unsafe { AsyncFd::register_with_interest(writes, Interest::READABLE) }.ok()
    };
    let writes = is_inside().then(watch).flatten();
    while read().is_some() {
        tokio::time::sleep(interval).await;
        if let Some(writes) = &writes
            && let Ok(mut ready) = writes.readable().await
        {
            ready.clear_ready();
            writes.get_ref().take();
        }
    }
}

/// An inotify instance for the new and changed entries of folders.
pub(crate) struct Writes(File);

impl Writes {
    pub(super) fn new() -> io::Result<Self> {
        // SAFETY: the call takes no pointer.
        let fd = Errno::result(unsafe { libc::inotify_init1(libc::IN_NONBLOCK | libc::IN_CLOEXEC) })?;
        // SAFETY: the descriptor is new, and has no other owner.
        Ok(Self(unsafe { File::from_raw_fd(fd) }))
    }

    pub(super) fn watch(&self, folder: &Path) -> nix::Result<()> {
        let events = libc::IN_MODIFY | libc::IN_CREATE | libc::IN_MOVED_TO;
        // SAFETY: the path is a C string that outlives the call.
        let add = |path: &std::ffi::CStr| unsafe {
            libc::inotify_add_watch(self.as_raw_fd(), path.as_ptr(), events)
        };
        Errno::result(folder.with_nix_path(add)?).map(drop)
    }

    /// Whether anything was written since the last call.
    pub(super) fn take(&self) -> bool {
        std::iter::from_fn(|| (&self.0).read(&mut [0; 4096]).ok()).count() > 0
    }
}

impl AsRawFd for Writes {
    fn as_raw_fd(&self) -> RawFd {
        self.0.as_raw_fd()
    }
}
