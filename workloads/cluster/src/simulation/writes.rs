//! An inotify instance for the new and changed entries of folders.

use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{AsRawFd, FromRawFd, RawFd};
use std::path::Path;

use nix::errno::Errno;
use nix::{NixPath, libc};

pub struct Writes(File);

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
