//! The `[workload.*]` tables: the programs that generate and check a user's own workloads.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use checker::program::{Program, ProgramError};
use nemesis::Span;
use serde::{Deserialize, Serialize};

use super::names::is_plain_name;
use super::problem::Problem;
use super::{Bindings, System, Template, check};

/// One `[workload.NAME]` table.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WorkloadProgram {
    /// Program and arguments.
    pub command: Vec<Template>,
    /// Added to the runner's environment.
    #[serde(default)]
    env: BTreeMap<String, Template>,
    /// How long the program may take for one response, in seconds.
    #[serde(default = "default_timeout_s")]
    timeout_s: u64,
    /// How long the final reads wait for the invariants to hold.
    settle: Option<Span>,
    /// Whether a pass requires that the program objects to some change of the history. Default: true.
    mutation_test: Option<bool>,
}

fn default_timeout_s() -> u64 {
    Program::TIMEOUT.as_secs()
}

/// The command of a workload program, with its placeholders filled in.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ProgramCommand {
    pub words: Vec<String>,
    env: BTreeMap<String, String>,
    timeout_s: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub settle: Option<Span>,
    /// False for a run that was recorded without the test, so that it keeps its verdict.
    #[serde(default)]
    pub mutation_test: bool,
    /// The working directory.
    #[serde(skip)]
    pub dir: PathBuf,
}

impl WorkloadProgram {
    pub(super) fn check(&self, name: &str, system: &System) -> Result<(), Problem> {
        let section = format!("workload.{name}");
        if !is_plain_name(name) {
            let message = "the name of a workload may contain only letters, digits, - and _";
            return Err(Problem::new(section, "", message));
        }
        if self.command.is_empty() {
            return Err(Problem::new(section, "command", "`command` must name a program"));
        }
        if self.timeout_s == 0 {
            return Err(Problem::new(
                section,
                "timeout_s",
                "`timeout_s` must be at least 1",
            ));
        }
        let params: Vec<&str> = system.params.keys().map(String::as_str).collect();
        let mut templates = self.command.iter().chain(self.env.values());
        templates.try_for_each(|template| check::known(&section, template, &[&["here"], &params]))
    }

    /// The command, to be run in the folder of the system file.
    pub fn command(&self, system: &System) -> ProgramCommand {
        let dir = system.here.as_deref().unwrap_or(Path::new("."));
        let bound = Bindings::of(&system.params).text("here", dir.to_string_lossy());
        let fill = |(name, text): (&String, &Template)| (name.clone(), text.fill(&bound));
        ProgramCommand {
            words: self.command.iter().map(|word| word.fill(&bound)).collect(),
            env: self.env.iter().map(fill).collect(),
            timeout_s: self.timeout_s,
            settle: self.settle,
            mutation_test: self.mutation_test.unwrap_or(true),
            dir: dir.to_owned(),
        }
    }
}

impl ProgramCommand {
    /// Starts the program for the first time in a run. Only this process prints warnings about its own code.
    pub(crate) fn start_first(&self) -> Result<Program, ProgramError> {
        self.start_with(|command| command)
    }

    /// Starts the program.
    pub fn start(&self) -> Result<Program, ProgramError> {
        self.start_with(|command| command.env("ORDEAL_WARNED", "1"))
    }

    /// Starts the program without its standard error, for histories that were altered.
    pub fn start_silently(&self) -> Result<Program, ProgramError> {
        self.start_with(|command| command.stderr(Stdio::null()))
    }

    fn start_with(&self, adjust: fn(&mut Command) -> &mut Command) -> Result<Program, ProgramError> {
        let this = self.clone();
        let command = move || {
            let first = this.words.first().map_or("", String::as_str);
            let mut command = match first.contains('/') {
                true => Command::new(this.dir.join(first)),
                false => Command::new(first),
            };
            adjust(&mut command)
                .args(this.words.iter().skip(1))
                .envs(&this.env)
                .current_dir(&this.dir);
            command
        };
        Program::start(command, Duration::from_secs(self.timeout_s))
    }
}
