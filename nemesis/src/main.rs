//! Entry point of the `nemesis` command.

use std::process::ExitCode;

fn main() -> ExitCode {
    nemesis::control::watchdog::serve_if_watchdog().unwrap_or_else(nemesis::cli::main)
}
