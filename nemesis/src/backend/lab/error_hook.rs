//! Errors at chosen calls: a hook sees each call that can fail, and decides its result.

use std::fmt;
use std::sync::Arc;

use nix::errno::Errno;

/// A call that has not taken effect yet.
#[derive(Clone, Debug, Default)]
pub struct PendingCall {
    /// The kind of call, such as `write` or `rename`. An `open` is only reported: the hook cannot make it fail.
    pub verb: &'static str,
    /// The file or directory that it concerns.
    pub path: String,
    /// The bytes of the file that a write covers.
    pub bytes: std::ops::Range<u64>,
    /// One entry for each new disk block that the call needs, in order. Entry `i` is the number of bytes that the call
    /// can still write if only the first `i` of those blocks are available.
    pub room: Vec<u64>,
    /// The number of blocks in use on the disk. Set only if the call needs a block or creates a file.
    pub used: u64,
    /// Whether the call writes past both the end of the file and any space that was preallocated for the file.
    pub appends: bool,
}

/// Returns a call's error, or else the most bytes that it may write.
type Decide = dyn Fn(PendingCall) -> Result<u64, Errno> + Send + Sync;

/// Decides which calls of a simulated disk fail.
#[derive(Clone)]
pub struct ErrorHook(pub(crate) Arc<Decide>);

impl ErrorHook {
    /// `decide` returns a call's error, or the most bytes that it may write.
    pub fn new(decide: impl Fn(PendingCall) -> nix::Result<u64> + Send + Sync + 'static) -> ErrorHook {
        ErrorHook(Arc::new(decide))
    }
}

impl fmt::Debug for ErrorHook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ErrorHook")
    }
}
