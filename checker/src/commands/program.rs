//! Command-line arguments that name a user's own program.

use std::process::Command;
use std::time::Duration;

use checker::history::History;
use checker::program::Program;
use checker::{Analysis, CheckOptions};
use clap::Args;

use super::limits::duration;

/// The options that choose a built-in check, and so cannot be combined with a program.
const BUILT_IN: [&str; 10] = [
    "model",
    "init",
    "cas_fail",
    "promise",
    "retention",
    "ignore_nil_reads",
    "written_value",
    "group_size",
    "Replies",
    "Flags",
];

#[derive(Debug, Args)]
pub(crate) struct ProgramFlags {
    /// Check with your own model or invariants: a command, such as "python3 booking.py", that is split as by a
    /// shell. No program is ever run without this flag, even if a run's folder has one.
    #[arg(long, value_name = "COMMAND", conflicts_with_all = BUILT_IN)]
    program: Option<String>,
    /// How long the program may take for one response. Default: 30s.
    #[arg(long, value_name = "DURATION", value_parser = duration, requires = "program")]
    program_timeout: Option<Duration>,
}

impl ProgramFlags {
    pub(crate) fn are_given(&self) -> bool {
        self.program.is_some()
    }

    /// Checks a history with the program, if one is named.
    pub(crate) fn check(
        &self,
        history: &History,
        options: &CheckOptions,
    ) -> Result<Option<Analysis>, String> {
        let checked = self.start()?.map(|mut program| program.check(history, options));
        checked.transpose().map_err(|error| error.to_string())
    }

    /// Starts the program, if one is named.
    pub(crate) fn start(&self) -> Result<Option<Program>, String> {
        let Some(line) = &self.program else {
            return Ok(None);
        };
        // With `exec`, the process that is killed after a timeout is the program, not its shell.
        let script = format!("exec env {line}");
        let command = move || {
            let mut command = Command::new("sh");
            command.args(["-c", &script]);
            command
        };
        let program = Program::start(command, self.program_timeout.unwrap_or(Program::TIMEOUT));
        program.map(Some).map_err(|error| error.to_string())
    }
}
