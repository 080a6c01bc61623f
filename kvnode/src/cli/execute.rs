//! Runs a command or a node, and turns the outcome into an exit code.

use std::process::ExitCode;
use std::time::Duration;

use clap::error::ErrorKind;
use clap::{ArgMatches, CommandFactory, FromArgMatches};
use clap_complete::Shell;
use nix::sys::stat::{Mode, umask};
use short_help::one_line;
use tokio::runtime::Runtime;

use super::command::{Admin, Arguments, Command};
use super::short::SHORT_HELP;
use super::{LogFormat, NodeArgs, NodePlan, console, health, inspect};
use crate::backup::args::{backup, restore};
use crate::backup::store::StoreError;
use crate::bench::Benchmark;
use crate::client::Client;
use crate::env::out;
use crate::run::End;

/// Bad arguments or input.
const INPUT: u8 = 254;
/// The node itself failed.
const BROKEN: u8 = 255;

/// The `kvnode` program: runs the node or the command in this process's arguments, and returns its exit code.
pub fn main() -> ExitCode {
    // Data directories, backups and temporary files hold the stored values.
    umask(Mode::S_IRWXG | Mode::S_IRWXO);
    let matches = Arguments::command().try_get_matches();
    let (arguments, matches) =
        match matches.and_then(|matches| Ok((Arguments::from_arg_matches(&matches)?, matches))) {
            Ok(parsed) => parsed,
            Err(error) => return refuse(&error),
        };
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build();
    let runtime = match runtime {
        Ok(runtime) => runtime,
        Err(error) => return failed(BROKEN, &error),
    };
    match arguments.command {
        Some(command) => execute(&runtime, command),
        None if arguments.node.check_config => check(arguments.node, &matches),
        None => match arguments.node.plan(&matches) {
            Ok(plan) => serve(runtime, plan),
            Err(mistakes) => failed(INPUT, &mistakes),
        },
    }
}

/// Prints what is wrong with the command line, or the help or version that it asks for.
fn refuse(error: &clap::Error) -> ExitCode {
    if error.use_stderr() && error.kind() != ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand {
        return failed(INPUT, &format_args!("{}; see `kvnode --help`", one_line(error)));
    }
    match SHORT_HELP.of(error, Arguments::command(), std::env::args_os()) {
        Some(help) => drop(out::line(help.trim_end())),
        None => drop(error.print()),
    }
    ExitCode::from(if error.use_stderr() { INPUT } else { 0 })
}

fn execute(runtime: &Runtime, command: Command) -> ExitCode {
    match command {
        Command::Health { url, access } => match access.read() {
            Ok(access) => ExitCode::from(u8::from(!runtime.block_on(health::alive(&access, &url)))),
            Err(error) => failed(INPUT, &error),
        },
        Command::Client { nodes, raw, words } => match nodes.client() {
            Ok(client) => talk(runtime, client, words, raw),
            Err(error) => failed(INPUT, &error),
        },
        Command::Admin { nodes, command } => match nodes.client() {
            Ok(client) => exit_code(runtime.block_on(administer(client.patient(), command))),
            Err(error) => failed(INPUT, &error),
        },
        Command::Bench(benchmark) => exit_code(runtime.block_on(measure(benchmark))),
        Command::Backup(args) => exit_code(runtime.block_on(backup(*args))),
        Command::Restore(args) => exit_code(runtime.block_on(restore(*args))),
        Command::Token { role } => {
            let (token, line) = crate::secure::tokens::fresh(role);
            let printed = out::line(token);
            out::complain(line);
            exit_code(printed.map(|()| true))
        }
        Command::Inspect { directory } => match inspect::inspect(&directory) {
            Ok(report) => {
                let code = exit_code(out::line(report.found.join("\n")).map(|()| true));
                let complain = |damage| failed(INPUT, &format_args!("{damage:#}"));
                report.damage.iter().fold(code, |_, damage| complain(damage))
            }
            Err(error) => failed(INPUT, &format_args!("{error:#}")),
        },
        Command::Completion { shell } => completion(shell),
        #[cfg(feature = "planted-bugs")]
        Command::Bugs => exit_code(crate::planted::names().try_for_each(out::line).map(|()| true)),
    }
}

async fn administer(mut client: Client, command: Admin) -> anyhow::Result<bool> {
    match command {
        Admin::Cluster(command) => console::carry_out(&mut client, command.line()).await,
        Admin::Shards(command) => command.execute(&mut client).await,
    }
}

async fn measure(benchmark: Benchmark) -> anyhow::Result<bool> {
    let mut print = |line: &str| out::more(line);
    // A signal must not leave the benchmark's servers behind.
    tokio::select! {
        measured = benchmark.run(&mut print) => measured.map(|()| true),
        signal = crate::run::terminated() => Err(anyhow::anyhow!("interrupted by {signal}")),
    }
}

fn completion(shell: Shell) -> ExitCode {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Arguments::command(), "kvnode", &mut script);
    exit_code(out::line(String::from_utf8_lossy(&script).trim_end()).map(|()| true))
}

/// Prints the settings, or everything that is wrong with them and the files that they name.
fn check(node: NodeArgs, matches: &ArgMatches) -> ExitCode {
    let plan = match node.plan(matches) {
        Ok(plan) => plan,
        Err(mistakes) => {
            let complain = |mistake| out::complain(format_args!("kvnode: {mistake}"));
            mistakes.iter().for_each(complain);
            return ExitCode::from(INPUT);
        }
    };
    let own = crate::raft::data_dir::incarnation(&plan.config).map_err(|error| error.to_string());
    let read = own.and_then(|_| crate::run::keyring(&plan.config).map_err(|error| error.to_string()));
    match read.and_then(|_| crate::run::backups(&plan.config).map_err(|error| error.to_string())) {
        Ok(_) => exit_code(out::line(plan.effective.trim_end()).map(|()| true)),
        Err(error) => failed(INPUT, &error),
    }
}

fn talk(runtime: &Runtime, mut client: Client, mut words: Vec<String>, raw: bool) -> ExitCode {
    let output = if raw {
        console::Output::Raw
    } else {
        console::Output::Json.taken_from(&mut words)
    };
    if words.is_empty() {
        return exit_code(console::session(runtime, &mut client, output));
    }
    match console::parse(&words) {
        Ok(line) => exit_code(runtime.block_on(console::execute(&mut client, line, output))),
        Err(error) => failed(INPUT, &format_args!("{error:#}")),
    }
}

/// Maps success to 0 and a refusal to 1, and prints an error.
fn exit_code(answer: anyhow::Result<bool>) -> ExitCode {
    match answer {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) if error.is::<out::Gone>() => ExitCode::SUCCESS,
        Err(error) => {
            let code = if is_input(&error) { INPUT } else { BROKEN };
            failed(code, &format_args!("{error:#}"))
        }
    }
}

/// Whether the error is due to bad arguments or input.
fn is_input(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(StoreError::Options(_)))
}

fn serve(runtime: Runtime, plan: NodePlan) -> ExitCode {
    let logs = tracing_subscriber::fmt()
        .with_env_filter(plan.log)
        // The subscriber would report its own errors with `eprintln!`, which panics once standard error is closed.
        .log_internal_errors(false)
        .with_writer(std::io::stderr);
    match plan.log_format {
        LogFormat::Text => logs.with_ansi(false).init(),
        LogFormat::Json => logs.json().init(),
    }
    let say_where = plan.scratch.is_some();
    let ready = move |node: &crate::node::Node| {
        if say_where {
            let scheme = if node.keyring.http().is_some() {
                "https"
            } else {
                "http"
            };
            // The node keeps serving even if standard output is closed.
            let _ = out::line(format_args!("{scheme}://{}", node.config.own().http));
        }
    };
    // The main thread only waits; all work runs on the single worker thread.
    #[cfg(feature = "planted-bugs")]
    let node = crate::planted::run(plan.config, Box::new(ready));
    #[cfg(not(feature = "planted-bugs"))]
    let node = crate::run::run_here(plan.config, Box::new(ready));
    let ended = runtime.block_on(runtime.spawn(node));
    // Stop the remaining tasks, so that the exit reason is the last line logged. The timeout covers a hung
    // disk.
    runtime.shutdown_timeout(Duration::from_secs(1));
    match ended {
        Ok(Ok(())) => ExitCode::SUCCESS,
        Ok(Err(end @ End::Input(_))) => failed(INPUT, &end),
        Ok(Err(end @ End::Broken(_))) => failed(BROKEN, &end),
        Err(panic) => failed(BROKEN, &panic),
    }
}

fn failed(code: u8, why: &dyn std::fmt::Display) -> ExitCode {
    out::complain(format_args!("kvnode: {why}"));
    ExitCode::from(code)
}
