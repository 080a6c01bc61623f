//! Runs a command, and turns its outcome into an exit code.

use std::io::IsTerminal;
use std::path::PathBuf;
use std::process::ExitCode;

use nemesis::backend::kubernetes::PodsError;
use ordeal_cluster::embedded_host;
use ordeal_crash::{Crash, CrashArgs};
use ordeal_model::System;
use ordeal_model::owned::InTheWay;
use ordeal_runner::{RunSpec, Settings};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::format::debug_fn;

use super::command::{Command, interface};
use super::flags::{DoctorFlags, Parsed};
use super::short::SHORT_HELP;
use super::{ci, completion, doctor, export, in_pod, init, list, one_line, up};
use crate::campaign::kubernetes::serve_job_pod;
use crate::campaign::matrix::Matrix;
use crate::campaign::reduce::Failing;
use crate::campaign::replay::Replay;
use crate::campaign::{Task, control, soak};

/// The log filter if `RUST_LOG` is not set. FUSE logs an error when a killed node leaves a request behind.
const QUIET: &str = "warn,fuser=off";

/// Why a command failed.
enum CommandError {
    /// Bad arguments or input.
    Input(anyhow::Error),
    /// The harness failed.
    Harness(anyhow::Error),
}

impl CommandError {
    /// The failure of a command that starts clusters. A Kubernetes cluster that cannot be used is bad input.
    fn of_run(error: anyhow::Error) -> Self {
        if error.is::<PodsError>() {
            Self::Input(error)
        } else {
            Self::Harness(error)
        }
    }

    fn exit_code(&self) -> u8 {
        match self {
            Self::Input(_) => 254,
            Self::Harness(error) if error.is::<InTheWay>() => 254,
            Self::Harness(_) => 255,
        }
    }

    fn into_error(self) -> anyhow::Error {
        let (Self::Input(error) | Self::Harness(error)) = self;
        error
    }
}

/// The `workloads` program: runs the command in this process's arguments, and returns its exit code.
///
/// Call it before any thread is started, because a run enters namespaces.
pub fn main() -> ExitCode {
    if let Some(code) = nemesis::control::watchdog::serve_if_watchdog() {
        return code;
    }
    ordeal_model::declare_arguments();
    nemesis::os::out::set_filter(ordeal_model::redact_message);
    let outcome = match Command::parse(std::env::args_os()) {
        Ok(command) => execute(command),
        Err(error) if error.use_stderr() => Err(CommandError::Input(anyhow::anyhow!(one_line(&error)))),
        Err(help) => {
            // Only subcommands get the short help, because the top-level help is short already.
            let names_command = std::env::args_os().count() > 2;
            match SHORT_HELP
                .of(&help, interface(), std::env::args_os())
                .filter(|_| names_command)
            {
                Some(short) => nemesis::os::out::text(short),
                // A closed pipe is not an error.
                None => drop(help.print()),
            }
            Ok(0)
        }
    };
    ExitCode::from(outcome.unwrap_or_else(|failure| {
        let code = failure.exit_code();
        nemesis::complain!("workloads: {}", nemesis::os::out::chain(&failure.into_error()));
        code
    }))
}

fn execute(command: Command) -> Result<u8, CommandError> {
    use CommandError::{Harness, Input};

    // In a pod, the standard streams belong to the process that is attached.
    if !matches!(command, Command::InPod | Command::JobPod { .. }) {
        init_logging();
    }
    let success = |()| 0;
    match command {
        Command::Init(args) => init::write(&args).map(success).map_err(Input),
        Command::Doctor(Parsed(flags)) => examine(&flags),
        Command::Run(spec) => run(&configure(&spec)?),
        Command::Task(args) => perform(Task::receive().map_err(Input)?, args.store),
        Command::Hunt(Parsed(flags)) => flags
            .configure()
            .map_err(Input)?
            .run()
            .map_err(CommandError::of_run),
        Command::Soak { flags: args, jobs } => {
            soak::repeat(configure(&args.many.run)?, &args, jobs).map_err(CommandError::of_run)
        }
        Command::Matrix { flags: args, jobs } => {
            let matrix = Matrix::new(&args).map_err(Input)?;
            matrix.run(&args, jobs).map_err(CommandError::of_run)
        }
        Command::Crash(args) => explore(args),
        Command::Reduce {
            args,
            run_program,
            jobs,
        } => Failing::open(&args, run_program)
            .map_err(Input)?
            .reduce(&args, jobs)
            .map_err(Harness),
        Command::Replay(args) => Replay::open(&args).map_err(Input)?.run(&args).map_err(Harness),
        Command::Serve(args) => ordeal_report::run(&args).map_err(Input),
        Command::Analyze { args, run_program } => {
            ordeal_runner::analyze(&args.path, args.check_limit, run_program).map_err(Input)
        }
        Command::Export(args) => export::run(&args).map_err(Input),
        Command::Annotate(args) => ci::annotate(&args).map(success).map_err(Input),
        Command::Bundle { args, traffic } => ci::bundle(&args, traffic).map(success).map_err(Input),
        Command::Up(args) => up::start(&args, &find(&args.system)?)
            .map(success)
            .map_err(Harness),
        Command::Status(args) => up::status(&args.store).map(success).map_err(Harness),
        Command::Down(args) => up::down(&args.store).map(success).map_err(Harness),
        Command::List => Ok(print(list::text())),
        Command::Scenarios => Ok(print(ordeal_model::scenario::BUILT_IN.to_owned())),
        Command::Completion { shell } => Ok(print(completion::script(shell))),
        Command::EmbeddedHost(args) => embedded_host::host(&args).map_err(Harness),
        Command::EmbeddedRelay { address } => embedded_host::relay(address).map(success).map_err(Harness),
        Command::Control => control::serve().map(success).map_err(Harness),
        Command::InPod => in_pod().map(success).map_err(Input),
        Command::InGuest => ordeal_cluster::serve().map(success).map_err(Input),
        Command::JobPod { words } => serve_job_pod(&words).map_err(Harness),
    }
}

fn init_logging() {
    tracing_subscriber::fmt()
        .with_env_filter(EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new(QUIET)))
        .fmt_fields(debug_fn(|out, field, value| {
            let label = format!("{field}=").replace("message=", "");
            let text = ordeal_model::redact_message(&format!("{value:?}"));
            write!(out, "{label}{} ", nemesis::os::out::inert(&text))
        }))
        .with_writer(std::io::stderr)
        .with_ansi(std::io::stderr().is_terminal())
        .init();
}

fn print(text: String) -> u8 {
    nemesis::os::out::text(text);
    0
}

fn find(system: &str) -> Result<System, CommandError> {
    System::find(system).map_err(|error| CommandError::Input(error.into()))
}

fn configure(spec: &RunSpec) -> Result<Settings, CommandError> {
    Settings::new(spec).map_err(CommandError::Input)
}

fn run(config: &Settings) -> Result<u8, CommandError> {
    ordeal_runner::control::run(config).map_err(CommandError::of_run)
}

fn explore(args: CrashArgs) -> Result<u8, CommandError> {
    let crash = Crash::new(args).map_err(CommandError::Input)?;
    crash.run().map_err(CommandError::Harness)
}

/// Performs the task of a child process. Its secrets are redacted like those of a command line.
fn perform(task: Task, store: PathBuf) -> Result<u8, CommandError> {
    match task {
        Task::Run(spec, terms) => {
            ordeal_model::adopt_arguments(spec.arguments());
            let mut config = configure(&RunSpec { store, ..*spec })?;
            config.terms = terms;
            run(&config)
        }
        Task::Explore(args) => {
            ordeal_model::adopt_arguments(args.words());
            explore(CrashArgs { store, ..*args })
        }
    }
}

/// Performs the run of a pod. Returns only if the launcher's order cannot be read.
pub(super) fn in_pod() -> anyhow::Result<()> {
    in_pod::serve(|config| run(&config).map(drop).map_err(CommandError::into_error))
}

fn examine(DoctorFlags { args, placement }: &DoctorFlags) -> Result<u8, CommandError> {
    let system = find(args.system())?;
    if !args.check {
        placement.spec_alone(&system).map_err(CommandError::Input)?;
    }
    doctor::examine_system(args, &system, placement).map_err(CommandError::Harness)
}
