//! Starts another process of the running executable.

use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;

/// Starts another process of this very program, also where its file was replaced or removed since, as by a build.
///
/// # Errors
/// If the system does not say where it is.
pub fn this_program() -> io::Result<Command> {
    // What the kernel runs, whatever has its name now. In the new process, which is still a copy of this one, it is the same.
    let mut command = Command::new("/proc/self/exe");
    command.arg0(std::env::current_exe()?);
    Ok(command)
}
