//! The `workloads` program. `command.rs` lists and parses the commands, and `execute.rs` runs them.

pub(crate) mod ci;
mod command;
mod completion;
pub(crate) mod doctor;
mod execute;
pub(crate) mod export;
mod flags;
mod hunt;
mod in_pod;
mod init;
mod jobs;
pub mod list;
mod short;
pub(crate) mod up;

pub(crate) use command::Command;
pub use execute::main;

/// What is wrong with a command line, and how to fix it, in one line.
#[must_use]
pub fn one_line(error: &clap::Error) -> String {
    nemesis::cli::one_line(error, "workloads")
}

/// Checks a command line, the program's name included, and does not run it.
pub fn check(words: Vec<String>) -> Result<(), clap::Error> {
    Command::parse(words).map(drop)
}

#[cfg(test)]
pub(crate) use flags::Parsed;
