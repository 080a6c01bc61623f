//! Any command as the subject: `--run` is the load, its output the acknowledgements, and `--check` the oracle.

use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use nemesis::disk::{Image, Rules};
use nemesis::lab::internal::before_each_call;
use nemesis::lab::{Lab, LabHandle, LabOptions, NodeExtras, NodeSpec};
use nemesis::node::EndStatus;
use nemesis::{Backend, NodeId, NodeState};
use nix::sys::stat::Mode;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::recording::{CrashState, LIMIT, Load, Recording};
use super::subject::{Attempt, Cache, Profile, Subject, Tester, with_quote};
use super::workload::{Symptom, Violation};
use crate::record::folder::RunDir;

/// What `crash.json` and `finding.json` give as the system.
pub(super) const NAME: &str = "command";
/// Without a crash, each command may take the budget, and at least this long.
const LEAST_TIME: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(1);
/// The most bytes that the command may print.
const MOST_OUTPUT: usize = 64 << 20;

/// The shell commands of `--setup`, `--run` and `--check`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Commands {
    pub(super) setup: Option<String>,
    pub(super) run: String,
    pub(super) check: String,
}

pub(super) struct CommandSubject {
    commands: Commands,
    rules: Rules,
    /// How the check failed on each state, if it did.
    cache: Cache<Option<String>>,
}

impl CommandSubject {
    pub(super) fn new(commands: Commands, rules: Rules) -> Self {
        let cache = Cache::new();
        Self {
            commands,
            rules,
            cache,
        }
    }
}

impl Subject for CommandSubject {
    fn profile(&self) -> Profile {
        Profile {
            name: NAME.to_owned(),
            promise: "the check passes".to_owned(),
            disk: self.rules,
            ..Profile::default()
        }
    }

    fn tester<'a>(&'a self, dir: &RunDir, handle: &'a LabHandle) -> Result<Box<dyn Tester + 'a>> {
        let node = NodeId::numbered(1);
        let dir = dir.node(node.as_str())?.canonicalize()?;
        fs::create_dir_all(dir.join("data"))?;
        Ok(Box::new(Shell {
            subject: self,
            handle,
            node,
            dir,
            checker: None,
        }))
    }

    fn distinct_states(&self) -> usize {
        self.cache.count()
    }
}

/// Runs each command as the only node of a lab.
struct Shell<'a> {
    subject: &'a CommandSubject,
    handle: &'a LabHandle,
    node: NodeId,
    dir: PathBuf,
    /// The lab whose node is the check.
    checker: Option<Lab>,
}

/// Reads the command's standard output. The disk does so before each call, which orders the two exactly.
#[derive(Default)]
struct Output {
    pipe: Option<File>,
    bytes: usize,
    load: Load,
}

impl Output {
    fn drain(&mut self) {
        let mut piece = Vec::new();
        if let Some(pipe) = &self.pipe {
            // An empty pipe ends the read with `WouldBlock`.
            let _ = pipe
                .take((MOST_OUTPUT - self.bytes) as u64)
                .read_to_end(&mut piece);
        }
        if !piece.is_empty() {
            self.bytes += piece.len();
            self.load.output.push(piece);
            self.load.acknowledged.push(Instant::now());
        }
    }
}

impl Shell<'_> {
    /// Starts `command` in the data directory. `redirection` is relative to the directory above it.
    fn start(&self, handle: LabHandle, command: &str, redirection: &str, records: bool) -> Result<Lab> {
        let script = format!("exec {redirection} && cd ./data && exec sh -c \"$0\"");
        let spec = NodeSpec {
            id: self.node.clone(),
            program: "/bin/sh".into(),
            args: vec!["-c".into(), script.into(), command.into()],
            // Keep git from acting on a repository that contains the results directory.
            env: vec![("GIT_CEILING_DIRECTORIES".into(), self.dir.clone().into())],
            dir: self.dir.clone(),
            data: self.dir.join("data"),
            log: self.dir.join("node.log"),
            forward: Vec::new(),
        };
        let (mut extras, mut options) = (NodeExtras::default(), LabOptions::default());
        (extras.disk_rules, extras.record_limit) = (self.subject.rules, Some(LIMIT));
        options.simulated_disks = records;
        Ok(Lab::start_with(handle, &options, vec![(spec, extras)])?)
    }

    /// Waits for the command to exit, and kills what it has left running. Returns how it failed, if it did.
    fn wait(&self, lab: &Lab, limit: Duration, poll: impl Fn() -> Result<()>) -> Result<Option<String>> {
        let deadline = Instant::now() + limit;
        while lab.state(&self.node)?.is_alive() && Instant::now() < deadline {
            poll()?;
            std::thread::sleep(POLL);
        }
        let state = lab.state(&self.node)?;
        lab.backend().kill(&self.node)?;
        let how = match state {
            NodeState::Dead {
                status: Some(EndStatus::Exited(0)),
                ..
            } => return Ok(None),
            NodeState::Dead {
                status: Some(status), ..
            } => format!("fails with {status}"),
            _ => format!("does not finish within {limit:.0?}"),
        };
        Ok(Some(with_quote(how, &self.dir.join("node.log"))))
    }

    fn run(&self, limit: Duration) -> Result<Recording> {
        let (commands, pipe) = (&self.subject.commands, self.dir.join("stdout"));
        if let Some(setup) = &commands.setup {
            let lab = self.start(self.handle.isolate_thread(&[])?, setup, "", false)?;
            require_success("--setup", self.wait(&lab, limit, || Ok(()))?)?;
            fs::rename(self.dir.join("node.log"), self.dir.join("setup.log"))?;
        }
        nix::unistd::mkfifo(&pipe, Mode::S_IRWXU)
            .with_context(|| format!("cannot create {}", pipe.display()))?;
        let lab = self.start(self.handle.isolate_thread(&[])?, &commands.run, ">stdout", true)?;
        let output = Arc::new(Mutex::new(Output::default()));
        let hook = output.clone();
        before_each_call(&lab, Arc::new(move |_| hook.lock().drain()));
        // The shell starts the command only when the pipe has a reader.
        let mut reader = output.lock();
        reader.pipe = Some(
            File::options()
                .read(true)
                .custom_flags(nix::libc::O_NONBLOCK)
                .open(&pipe)?,
        );
        drop(reader);
        let poll = || {
            let mut output = output.lock();
            output.drain();
            ensure!(
                output.bytes < MOST_OUTPUT,
                "--run printed {} MiB; make it print less",
                MOST_OUTPUT >> 20
            );
            Ok(())
        };
        let failure = self.wait(&lab, limit, poll);
        fs::remove_file(pipe)?;
        require_success("--run", failure?)?;
        poll()?;
        let load = std::mem::take(&mut output.lock().load);
        Recording::new(Vec::from_iter(lab.take_trace(&self.node)), Vec::new(), load)
    }

    fn check(&mut self, data: &Image, input: &[Vec<u8>], limit: Duration) -> Result<Option<String>> {
        let isolate = || self.handle.isolate_thread(std::slice::from_ref(&self.dir));
        let handle = self.checker.is_none().then(isolate).transpose()?;
        data.save(&self.dir.join("data"))?;
        fs::write(self.dir.join("stdin"), input.concat())?;
        fs::write(self.dir.join("node.log"), "")?;
        let lab = match self.checker.clone() {
            Some(lab) => lab.backend().start(&self.node).map(|()| lab)?,
            None => self.start(
                handle.expect("just created"),
                &self.subject.commands.check,
                "<stdin",
                false,
            )?,
        };
        self.checker = Some(lab.clone());
        self.wait(&lab, limit, || Ok(()))
    }
}

fn require_success(what: &str, failure: Option<String>) -> Result<()> {
    let Some(how) = failure else { return Ok(()) };
    bail!(
        "without any crash, {what} {how}\nThe commands run in a new folder, without a network: prepare it with --setup, \
         and give your own files by their absolute paths"
    )
}

impl Tester for Shell<'_> {
    fn record(&mut self, budget: Duration) -> Result<Recording> {
        let limit = budget.max(LEAST_TIME);
        let mut recording = self.run(limit)?;
        let (trace, load) = (&recording.traces[0], &mut recording.load);
        ensure!(
            trace.describe().iter().any(|call| !call.is_sync),
            "--run changed nothing in its working directory, which is the only folder that loses power"
        );
        for (calls, input, when) in [(usize::MAX, &load.output[..], "after"), (0, &[], "before")] {
            let mut replay = trace.replay();
            replay.advance_to(calls);
            let started = Instant::now();
            let failure = self.check(&replay.image(&[]), input, limit)?;
            require_success(&format!("on the folder as it is {when} --run, --check"), failure)?;
            load.startup = load.startup.max(started.elapsed());
        }
        load.notes
            .push("not tested: files outside the working directory, and a crash during the check".to_owned());
        if load.output.is_empty() {
            let note = "--run printed nothing, so the check could not tell which changes had to be durable";
            load.notes.push(note.to_owned());
        }
        Ok(recording)
    }

    fn test(&mut self, state: &CrashState<'_>, attempt: Attempt) -> Result<Option<Violation>> {
        let (cache, input) = (&self.subject.cache, state.past.output);
        let check = || self.check(&state.data[0], input, state.generous_limit());
        Ok(cache
            .get(&state.data, input.len(), attempt, check)?
            .map(|how| Violation {
                symptom: Symptom::CheckFailed,
                text: format!("the check {how}"),
                is_delayed: false,
            }))
    }

    fn log(&self, lines: usize) -> String {
        let lines = self
            .checker
            .iter()
            .flat_map(|lab| lab.log_tail(&self.node, lines));
        lines
            .filter(|line| line != nemesis::internal::RESTART_LINE)
            .map(|line| line + "\n")
            .collect()
    }
}
