//! The `checker` program.

mod commands;

use std::io::Write;
use std::panic::{self, AssertUnwindSafe};
use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::{CommandFactory, Parser};
use short_help::one_line;

/// Checks recorded histories for linearizability and transactional anomalies, and proves the verdict.
///
/// Exit codes: 0 valid, 1 invalid, 2 unknown (a limit was reached), 254 bad arguments or input, 255
/// internal error.
#[derive(Debug, Parser)]
#[command(name = "checker", version)]
struct Arguments {
    #[command(subcommand)]
    command: commands::Command,
}

fn main() -> ExitCode {
    let arguments = match Arguments::try_parse() {
        Ok(arguments) => arguments,
        Err(error) => {
            if error.use_stderr() && error.kind() != ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand {
                eprintln!("checker: {}; see `checker --help`", one_line(&error));
            } else if let Some(help) =
                commands::SHORT_HELP.of(&error, Arguments::command(), std::env::args_os())
            {
                let _ = std::io::stdout().write_all(help.as_bytes());
            } else {
                // Nothing can be done if even the help cannot be printed.
                let _ = error.print();
            }
            return ExitCode::from(if error.use_stderr() {
                commands::BAD_INPUT
            } else {
                0
            });
        }
    };
    let code = panic::catch_unwind(AssertUnwindSafe(|| commands::run(arguments.command)));
    ExitCode::from(code.unwrap_or_else(|_| {
        commands::complain("internal error (see above); please report it");
        commands::INTERNAL
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_usage_error_is_reported_in_one_line() {
        for (typed, expected) in [
            ("checker chek x", "unrecognized subcommand 'chek'"),
            ("checker check", "were not provided: <"),
            ("checker check x --modell kv", "unexpected argument '--modell'"),
        ] {
            let error = Arguments::try_parse_from(typed.split(' ')).expect_err("refused");
            let line = one_line(&error);
            assert!(line.contains(expected), "{line}");
            assert!(!line.contains('\n') && !line.contains("Usage"), "{line}");
        }
    }
}
