//! The subcommands, one file each.

mod address_space;
mod bench;
mod broker;
mod check;
mod conventions;
mod convert;
mod cut;
mod doubts;
mod explain;
mod follow;
mod generate;
mod hints;
mod input;
mod limits;
mod measures;
mod minimize;
mod output;
mod program;
mod render;
mod replies;
mod short;
mod stats;
mod transactions;
mod unread;
mod verify_proof;

use std::io::Write;

use checker::history::{History, abridged};
use clap::{CommandFactory, Subcommand};
use itertools::Itertools;

pub(crate) use short::SHORT_HELP;

use output::printed;

/// Exit code for arguments or input that cannot be used.
pub(crate) const BAD_INPUT: u8 = 254;
/// Exit code for a failure of the checker itself.
pub(crate) const INTERNAL: u8 = 255;

/// The commands.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Check histories.
    ///
    /// Prints one line per file: `legal` (valid), `illegal` (invalid) or `unknown`, a tab, and the path.
    /// Explanations go to standard error.
    Check(check::Check),
    /// Check a history while it is being written, and stop at the first violation.
    ///
    /// Also stops when the file stops growing, or on Ctrl-C. For register models, operations that can no longer
    /// matter are dropped from memory.
    Follow(follow::Follow),
    /// Render a history and its verdict as an interactive HTML page.
    Render(render::Render),
    /// Convert a history to another format.
    ///
    /// Whatever the input format leaves implicit (the initial value, the meaning of a failed cas) is made
    /// explicit, so the verdict stays the same. Timestamps order events in JSON Lines but not in imported
    /// formats, so they are raised where they do not increase. In EDN, a register's get and set become read and
    /// write.
    Convert(convert::Convert),
    /// Print statistics about a history.
    ///
    /// Operations by function and outcome, keys, processes, concurrency, duration, rate, latencies and faults.
    Stats(stats::Stats),
    /// Extract part of a history by time, key, process or index.
    ///
    /// Any part of a valid history is valid: a removed operation that may have had an effect is kept as
    /// indeterminate (type info, error "cut"). So every violation in the part is a violation of the whole, but
    /// a violation that depends on removed operations disappears.
    Cut(cut::Cut),
    /// Generate the history of a simulated system.
    ///
    /// The output is streamed, so memory does not grow with its length. The same seed gives the same history.
    Generate(generate::Generate),
    /// Explain a violation: its operations, a timeline, the dependency cycle and the active faults.
    ///
    /// Exit codes: 0 valid, 1 invalid, 2 unknown (a limit was reached), 254 bad arguments or input.
    Explain(explain::Explain),
    /// Write the smallest history that shows the same violation.
    ///
    /// Exit codes: 0 written, 2 unknown (a limit was reached), 254 bad arguments, bad input or a valid history.
    Minimize(minimize::Minimize),
    /// Verify a check's results against the history, independently of the search.
    ///
    /// Verifies the consistency model recorded in the results. Use --consistency-models to require a specific
    /// one. Repeat any other options given to the check (--model, --init, --cas-fail, ...).
    ///
    /// Exit codes: 0 the proof holds, 1 it is wrong, 2 undecided, 254 bad arguments or input.
    VerifyProof(verify_proof::VerifyProof),
    /// Benchmark the checker on generated histories.
    Bench(bench::Bench),
    /// Print a completion script for a shell.
    Completion {
        /// The shell to generate the script for.
        shell: clap_complete::Shell,
    },
}

/// Runs a command and returns the exit code.
pub(crate) fn run(command: Command) -> u8 {
    address_space::fit();
    let ran = match command {
        Command::Check(check) => check.run(),
        Command::Follow(follow) => follow.run(),
        Command::Render(render) => render.run(),
        Command::Convert(convert) => convert.run(),
        Command::Stats(stats) => stats.run(),
        Command::Cut(cut) => cut.run(),
        Command::Generate(generate) => generate.run(),
        Command::Explain(explain) => explain.run(),
        Command::Minimize(minimize) => minimize.run(),
        Command::VerifyProof(verify) => verify.run(),
        Command::Bench(bench) => Ok(bench.run()),
        Command::Completion { shell } => Ok(completion(shell)),
    };
    ran.unwrap_or_else(refuse)
}

/// Reports bad arguments or input, and returns the exit code.
fn refuse(problem: impl std::fmt::Display) -> u8 {
    complain(problem);
    BAD_INPUT
}

fn completion(shell: clap_complete::Shell) -> u8 {
    // Generate the script in memory first, because `clap_complete` panics if its output is closed.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut crate::Arguments::command(), "checker", &mut script);
    printed(std::io::stdout().write_all(&script), 0)
}

/// Prefixes a problem with the history's file name.
fn about(history: &History, problem: impl std::fmt::Display) -> String {
    match history.file() {
        Some(file) => format!("{file}: {problem}"),
        None => problem.to_string(),
    }
}

/// Prints an error on stderr.
pub(crate) fn complain(problem: impl std::fmt::Display) {
    inform(format_args!("checker: {problem}"));
}

/// Prints a line about a file on stderr.
fn note(file: &std::path::Path, line: impl std::fmt::Display) {
    inform(format_args!("{}: {line}", file.display()));
}

/// Prints a warning on stderr about a verdict that may mislead.
fn warn(file: &std::path::Path, warning: impl std::fmt::Display) {
    inform(format_args!("warning: {}: {warning}", file.display()));
}

/// Prints one line on stderr.
pub(crate) fn inform(line: impl std::fmt::Display) {
    // A failure to write to stderr cannot be reported.
    let _ = writeln!(std::io::stderr(), "{}", printable(&abridged(line.to_string())));
}

/// Escapes control characters, so that names from a history cannot send commands to the terminal.
pub(crate) fn printable(line: &str) -> String {
    let mut escaped = String::with_capacity(line.len());
    for character in line.chars() {
        match character.is_control() {
            true => escaped.extend(character.escape_debug()),
            false => escaped.push(character),
        }
    }
    escaped
}

/// [`printable`] for a text of several lines.
pub(crate) fn printable_lines(text: &str) -> String {
    text.split('\n').map(printable).join("\n")
}
