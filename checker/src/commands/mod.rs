//! What the command line offers, one file per command.

mod bench;
mod check;
mod convert;
mod cut;
mod explain;
mod follow;
mod generate;
mod input;
mod limits;
mod measures;
mod minimize;
mod output;
mod render;
mod stats;
mod transactions;
mod verify_proof;

use std::io::Write;

use clap::{CommandFactory, Subcommand};

/// Exit code for arguments or input that cannot be used.
pub(crate) const BAD_INPUT: u8 = 254;
/// Exit code for a failure of the checker itself.
pub(crate) const INTERNAL: u8 = 255;

/// The commands.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Judge histories: one line a file, `legal`, `illegal` or `unknown`, a tab, and the path.
    Check(check::Check),
    /// Judge a history while it is written, and stop at the first violation.
    ///
    /// Ends with the first violation, when nothing more comes, or by Ctrl-C. Of registers only what can still matter is held.
    Follow(follow::Follow),
    /// Draw a history and what was found about it as an HTML page.
    Render(render::Render),
    /// Write a history in another form.
    ///
    /// What a form leaves unsaid is made explicit (initial value, what a failed cas means), so that the verdict stays
    /// the same. Times of imported forms are for display only; in JSON Lines, where times decide, they are moved up
    /// where they do not grow. In EDN get and set of registers are called read and write.
    Convert(convert::Convert),
    /// Count what is in a history.
    ///
    /// Operations by function and outcome, keys, processes, concurrency, duration, rate, latencies and faults.
    Stats(stats::Stats),
    /// Cut a part out of a history that is a history itself.
    ///
    /// A part of a legal history is legal: what was cut away and may have had an effect stays as an operation of
    /// unknown outcome (info, error "cut"), which may have happened at any time, or never. Every violation in the part
    /// is one of the whole; a violation that needs what was cut away is not in the part.
    Cut(cut::Cut),
    /// Write the history of a simulated store.
    ///
    /// Events are written as they come about, so that memory does not grow with their number. One seed decides
    /// everything.
    Generate(generate::Generate),
    /// Tell a person what is wrong: the operations, a drawing, the contradiction, the faults.
    ///
    /// Exit codes: 0 legal, 1 illegal, 2 unknown (a limit ran out), 254 bad arguments or input.
    Explain(explain::Explain),
    /// Write the smallest history that shows the same violation.
    ///
    /// Exit codes: 0 written, 2 unknown (a limit ran out), 254 bad arguments or input, or nothing is illegal.
    Minimize(minimize::Minimize),
    /// Check again, without the engines, what a check has found.
    ///
    /// Results say which question they answer, and are held to it; --consistency-models insists on one. What else the check
    /// was told (--model, --init, --cas-fail, ...) must be told again.
    ///
    /// Exit codes: 0 the proof holds, 1 it is wrong, 2 it cannot be told, 254 bad arguments or input.
    VerifyProof(verify_proof::VerifyProof),
    /// Measure the checker on histories of simulated stores.
    Bench(bench::Bench),
    /// Print a completion script for a shell.
    Completion {
        /// Which shell.
        shell: clap_complete::Shell,
    },
}

/// Runs a command and says how to exit.
pub(crate) fn run(command: Command) -> u8 {
    match command {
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
        Command::Bench(bench) => bench.run(),
        Command::Completion { shell } => completion(shell),
    }
}

fn completion(shell: clap_complete::Shell) -> u8 {
    // Into memory first: the generator panics if its output is closed.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut crate::Arguments::command(), "checker", &mut script);
    match std::io::stdout().write_all(&script) {
        Err(error) if error.kind() != std::io::ErrorKind::BrokenPipe => {
            complain(format_args!("standard output: {error}"));
            INTERNAL
        }
        _ => 0,
    }
}

/// One line on stderr about what went wrong.
pub(crate) fn complain(problem: impl std::fmt::Display) {
    explain(format_args!("checker: {problem}"));
}

/// One line on stderr.
pub(crate) fn explain(line: impl std::fmt::Display) {
    // Nothing can be done if nobody listens.
    let _ = writeln!(std::io::stderr(), "{line}");
}
