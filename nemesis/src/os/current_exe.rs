//! Starts another process of the running executable.

use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;

/// Returns a command that runs this executable, even if its file has since been replaced or removed, for
/// example by a build.
///
/// # Errors
/// If the executable's path cannot be determined.
pub fn this_program() -> io::Result<Command> {
    // This link refers to the running executable, even if another file is now at its path. The forked child, which
    // resolves the link, still runs the same executable.
    let mut command = Command::new("/proc/self/exe");
    command.arg0(std::env::current_exe()?);
    Ok(command)
}
