//! Separates the output of a node's successive processes, which share one log.

use std::fs::File;
use std::io::Write;
use std::path::Path;

/// The line that precedes the output of a restarted process.
pub const RESTART_LINE: &str = "ordeal: restarting the node";

/// Appends [`RESTART_LINE`] to a log that is not empty. A log that cannot be written does not prevent the restart.
pub fn mark_restart(log: &Path) {
    if log.metadata().is_ok_and(|log| log.len() > 0) {
        let _ = File::options()
            .append(true)
            .open(log)
            .and_then(|mut log| writeln!(log, "{RESTART_LINE}"));
    }
}
