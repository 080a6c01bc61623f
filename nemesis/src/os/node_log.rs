//! The logs that successive processes share.

use std::fs::File;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// The line that precedes the output of a restarted process.
pub const RESTART_LINE: &str = "ordeal: restarting the node";

/// Appends [`RESTART_LINE`] to a log that is not empty. A log that cannot be written does not prevent the restart.
pub fn mark_restart(log: &Path) {
    if log.metadata().is_ok_and(|log| log.len() > 0) {
        let _ = append_to(log).and_then(|mut log| writeln!(log, "{RESTART_LINE}"));
    }
}

/// Opens or creates a log. It keeps what the file holds and follows no link, because the file may be the user's.
pub fn append_to(log: &Path) -> std::io::Result<File> {
    File::options()
        .create(true)
        .append(true)
        .custom_flags(nix::libc::O_NOFOLLOW)
        .open(log)
}
