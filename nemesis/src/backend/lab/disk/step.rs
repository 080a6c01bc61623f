//! The steps of a file call at which it can wait, and what ends such a wait early.

use std::path::PathBuf;

use crate::fault::{FileCall as Call, Side};

/// The moment just before or just after the disk performs a call.
#[derive(Clone, Copy, Debug)]
pub struct CallStep<'a> {
    /// The kind of call.
    pub call: Call,
    /// Whether this step is before or after the disk performs the call.
    pub side: Side,
    /// Its file, or the old and the new name of a rename.
    pub paths: &'a [PathBuf],
}

impl std::fmt::Display for CallStep<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (verb, past) = match self.call {
            Call::Fsync => ("sync", "synced"),
            Call::Rename => ("rename", "renamed"),
            Call::Truncate => ("truncate", "truncated"),
            Call::Delete => ("delete", "deleted"),
            Call::Write => ("write to", "wrote to"),
        };
        let names = match self.paths {
            [] => "an unlinked file".to_owned(),
            paths => Vec::from_iter(paths.iter().map(|path| path.display().to_string())).join(" to "),
        };
        match self.side {
            Side::Before => write!(f, "was about to {verb} {names}"),
            Side::After => write!(f, "{past} {names}"),
        }
    }
}

/// What happens to blocked calls while a signal is delivered to the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Interrupt {
    /// They fail without being performed. Only for a node that was sent SIGKILL, and so never sees the error.
    Fail,
    /// They are performed.
    Complete,
}
