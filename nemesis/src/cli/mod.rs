//! The `nemesis` command.
//!
//! Exit codes: 0 done and verified; 1 done, but verification failed (a cut link passed packets, a node did not
//! recover); 254 bad arguments, an unknown node or no such cluster; 255 any other error.

mod args;
mod connect;
mod deletion;
#[cfg(test)]
mod docs_test;
mod faults;
mod lab;
mod pods;
mod short;
mod show;
mod usage_error;

use std::io::IsTerminal;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use clap::error::ErrorKind;
use clap::{CommandFactory, Parser};

use crate::backend::doctor;
use crate::backend::kubernetes::serve_agent;
use crate::control::protocol::{Answer, Question};
use crate::fault::FaultSpec;
use crate::injector::NemesisError;
use crate::plan::{FaultPlan, FaultPlanOptions, PRESETS, Preset, specs_named};
use units::Span;

use args::{Args, PlanArgs, Verb};
use connect::Connection;

pub use usage_error::one_line;

/// Bad arguments or input.
const BAD_INPUT: u8 = 254;
/// Any other error.
const INTERNAL: u8 = 255;
/// Done, but verification failed.
const NOT_AS_WANTED: u8 = 1;

/// An error that the user can fix by changing the arguments.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct BadInput(String);

fn bad(message: impl std::fmt::Display) -> anyhow::Error {
    BadInput(message.to_string()).into()
}

/// The folder in which wardens keep their journals and sockets.
fn state_folder() -> PathBuf {
    let state = std::env::var_os("XDG_STATE_HOME").map(PathBuf::from);
    let home = || {
        std::env::var_os("HOME")
            .map_or(PathBuf::from("/tmp"), PathBuf::from)
            .join(".local/state")
    };
    state.unwrap_or_else(home).join("ordeal/nemesis")
}

/// Parses the arguments, runs the command, and returns the exit code.
pub fn main() -> ExitCode {
    let args = match Args::try_parse() {
        Ok(args) => args,
        Err(error) => {
            if error.use_stderr() && error.kind() != ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand {
                crate::complain!("nemesis: {}", one_line(&error, "nemesis"));
            } else if let Some(help) = short::SHORT_HELP.of(&error, Args::command(), std::env::args_os()) {
                crate::os::out::text(help);
            } else {
                // Nothing can be done if even the help cannot be printed.
                let _ = error.print();
            }
            return ExitCode::from(if error.use_stderr() { BAD_INPUT } else { 0 });
        }
    };
    if args.dry_run && matches!(args.verb, Some(Verb::Lab(_))) {
        return report(Err(bad(
            "--dry-run applies only to injecting and undoing faults, not to `lab`",
        )));
    }
    match &args.verb {
        // These must run before anything that might start a thread.
        Some(Verb::Lab(lab)) => return report(lab::run(lab)),
        Some(Verb::Agent { role }) => return report(serve_agent(*role).map(|()| true).map_err(Into::into)),
        _ => {}
    }
    init_logging();
    report(run(&args))
}

fn init_logging() {
    tracing_subscriber::fmt()
        .with_writer(std::io::stderr)
        .with_env_filter(tracing_subscriber::EnvFilter::from_default_env())
        .without_time()
        .init();
}

fn report(outcome: anyhow::Result<bool>) -> ExitCode {
    match outcome {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::from(NOT_AS_WANTED),
        Err(error) => {
            crate::complain!("nemesis: {}", crate::os::out::chain(&error));
            ExitCode::from(if error.is::<BadInput>() {
                BAD_INPUT
            } else {
                INTERNAL
            })
        }
    }
}

/// Runs the command. Returns whether verification succeeded.
fn run(args: &Args) -> anyhow::Result<bool> {
    let mut question = match args.verb.as_ref().unwrap_or(&Verb::Status) {
        Verb::Status => Question::Status,
        Verb::Watch { every } => return watch(args, *every),
        Verb::Resume { target } => Question::Resume {
            target: target.clone(),
        },
        Verb::Undo { id } => Question::Undo { id: *id },
        Verb::Heal => Question::Heal,
        Verb::Doctor => {
            let findings = doctor::examine();
            show::findings(&findings, args.json);
            return Ok(true);
        }
        Verb::Plan(plan) => return print_plan(plan),
        Verb::Play { file } => return play(args, file),
        Verb::Completion { shell } => {
            clap_complete::generate(*shell, &mut Args::command(), "nemesis", &mut std::io::stdout());
            return Ok(true);
        }
        Verb::Warden { site } => return connect::warden(site),
        fault => {
            let (kind, lasting) = fault.fault().map_err(bad)?;
            let fault = FaultSpec::from(kind);
            if args.dry_run {
                Question::Preview { fault }
            } else {
                Question::Apply { fault, lasting }
            }
        }
    };
    let mut connection = Connection::reach(args, matches!(question, Question::Apply { .. }))?;
    let undoes = matches!(
        question,
        Question::Undo { .. } | Question::Resume { .. } | Question::Heal
    );
    if args.dry_run && undoes {
        return would_undo(&question, connection.ask(&Question::Status)?, args.json);
    }
    deletion::confirm_fault(args, &mut connection, &mut question)?;
    let answer = connection.ask(&question)?;
    let healed = matches!(&answer, Answer::Healed(healed) if healed.healed);
    let done = finish(&question, answer, args.json)?;
    if healed && !args.json {
        return still_runs(&mut connection);
    }
    Ok(done)
}

/// How long after healing the nodes are checked again. A node that detects damaged files has exited by then.
const MOMENT: Duration = Duration::from_secs(1);

/// Prints the nodes that have exited since the cluster was healed. Returns true if there are none.
fn still_runs(connection: &mut Connection) -> anyhow::Result<bool> {
    std::thread::sleep(MOMENT);
    let Answer::Status(status) = connection.ask(&Question::Status)? else {
        return Ok(true);
    };
    let ended: Vec<_> = status
        .nodes
        .iter()
        .filter(|(_, state)| !state.is_alive())
        .collect();
    for (node, state) in &ended {
        crate::say!("but {node} exited again and is {state}; see its log");
    }
    Ok(ended.is_empty())
}

/// Prints what `question` would undo, given the cluster's status in `answer`.
fn would_undo(question: &Question, answer: Answer, json: bool) -> anyhow::Result<bool> {
    let Answer::Status(status) = answer else {
        return finish(question, answer, json);
    };
    let meant: Vec<_> = match question {
        Question::Undo { id } => status.faults.iter().filter(|fault| fault.id == *id).collect(),
        Question::Resume { .. } => Vec::new(),
        _ => status.faults.iter().collect(),
    };
    if let Question::Undo { id } = question
        && meant.is_empty()
    {
        return Err(bad(NemesisError::NotInForce(*id)));
    }
    if json {
        crate::say!("{}", serde_json::to_string(&meant)?);
    } else {
        crate::os::out::text(show::would_undo(question, &meant, &status));
    }
    Ok(true)
}

fn finish(question: &Question, answer: Answer, json: bool) -> anyhow::Result<bool> {
    if let Answer::Refused { message, bad_input } = answer {
        return Err(if bad_input {
            bad(message)
        } else {
            anyhow::anyhow!(message)
        });
    }
    if json {
        crate::say!("{}", serde_json::to_string(&answer)?);
    } else {
        show::answer(question, &answer);
    }
    Ok(match answer {
        Answer::Applied(applied) => applied.bit,
        Answer::Undone(undone) => undone.healed,
        Answer::Healed(healed) => healed.healed,
        Answer::Resumed { seen } => seen.iter().all(crate::fault::probe::Probe::as_wanted),
        _ => true,
    })
}

fn watch(args: &Args, every: Span) -> anyhow::Result<bool> {
    loop {
        let mut connection = Connection::reach(args, false)?;
        let answer = connection.ask(&Question::Status)?;
        if std::io::stdout().is_terminal() && !args.json {
            // Move the cursor home and clear the screen.
            crate::os::out::text("\x1b[H\x1b[2J");
        }
        finish(&Question::Status, answer, args.json)?;
        drop(connection);
        if !crate::os::out::is_read() {
            return Ok(true);
        }
        std::thread::sleep(every.0.max(Duration::from_millis(100)));
    }
}

fn print_plan(args: &PlanArgs) -> anyhow::Result<bool> {
    let mut families = Vec::new();
    let mut at_once = args.at_once;
    if let Some(name) = &args.preset {
        let preset = Preset::named(name).ok_or_else(|| {
            let known: Vec<&str> = PRESETS.iter().map(|preset| preset.name).collect();
            bad(format!("unknown preset {name}: use {}", known.join(", ")))
        })?;
        families = preset.specs();
        at_once = at_once.or(Some(preset.at_once));
    }
    for name in &args.faults {
        let known = [
            crate::plan::FAULT_NAMES.join(", "),
            crate::plan::OVERRIDABLE_FAULT_NAMES.join(", "),
            crate::plan::triggered_names().join(", "),
        ]
        .join(", ");
        families.push(specs_named(name).ok_or_else(|| bad(format!("unknown fault {name}: use {known}")))?);
    }
    if families.is_empty() {
        families = Preset::named("standard").expect("there is a standard").specs();
    }
    let options = FaultPlanOptions {
        at_once: at_once.unwrap_or(1),
        ..FaultPlanOptions::for_length(args.length.0, families)
    };
    let mut plan = FaultPlan::make(args.seed, &options).map_err(bad)?;
    plan.add_provocations();
    if args.save {
        crate::os::out::text(plan.to_json());
    } else {
        crate::os::out::text(&plan);
    }
    Ok(true)
}

/// Runs a plan against the running cluster, in real time.
fn play(args: &Args, file: &std::path::Path) -> anyhow::Result<bool> {
    let text = std::fs::read_to_string(file).with_context(|| format!("plan {}", file.display()));
    let plan = FaultPlan::from_json(&text.map_err(|error| bad(format!("{error:#}")))?)
        .map_err(|error| bad(format!("{}: {error}", file.display())))?;
    if args.dry_run {
        crate::os::out::text(&plan);
        return Ok(true);
    }
    let mut connection = Connection::reach(args, true)?;
    let check = Question::Check { plan: plan.clone() };
    finish(&check, connection.ask(&check)?, args.json)?;
    deletion::confirm_plan(args, &mut connection, &plan)?;
    let started = std::time::Instant::now();
    let mut as_wanted = true;
    for step in &plan.steps {
        std::thread::sleep(step.at.0.saturating_sub(started.elapsed()));
        let lasting = (step.lasting.0 > Duration::ZERO).then_some(step.lasting);
        let question = Question::Apply {
            fault: step.fault.clone(),
            lasting,
        };
        // A step can fail, for example if there is no leader. Still run the remaining steps and heal.
        let done = connection
            .ask(&question)
            .and_then(|answer| finish(&question, answer, args.json));
        as_wanted &= done.unwrap_or_else(|error| {
            crate::complain!("{}: {error:#}", step.fault);
            false
        });
    }
    std::thread::sleep(plan.calm_from().0.saturating_sub(started.elapsed()));
    let answer = connection.ask(&Question::Heal)?;
    Ok(finish(&Question::Heal, answer, args.json)? && as_wanted)
}
