//! Any command as the subject: `--run` is the load, its output the acknowledgements, and `--check` tests each state.

use std::collections::{BTreeSet, HashSet};
use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use nemesis::backend::lab::{Lab, LabHandle, LabOptions, NodeSpec};
use nemesis::disk::{Image, Rules, Spoil, spoiled};
use nemesis::fault::node::EndStatus;
use nemesis::os::search_path::{find_file, path_folders};
use nemesis::{Backend, NodeId, NodeState};
use nix::sys::stat::Mode;
use ordeal_judge::crash_state::{Failure, Violation, words};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::buffering::{self, UNBUFFERED_SHELL, unbuffered_variables};
use super::injection::Injection;
use super::recording::{CrashState, LIMIT, Load, Recording};
use super::stacks::Tracer;
use super::subject::{Attempt, Cache, Place, Profile, Rerun, Subject, Tester, with_quote};
use super::timeline::Timeline;
use nemesis::backend::lab::Launch;
use nemesis::os::shell::quoted;
use ordeal_model::program_copy::with_its_kind;
use ordeal_model::{RunDir, is_separator};
use ordeal_runner::RECOVERY_LIMIT;

/// What `crash.json` and `finding.json` give as the system.
pub(super) const NAME: &str = "command";
/// Without a crash, each command may take the budget, and at least this long.
const LEAST_TIME: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(1);
/// The most bytes that the command may print.
const MOST_OUTPUT: usize = 64 << 20;
/// To test the check, this many of the first and of the last files are also damaged one at a time.
const SPOILED_ALONE: usize = 4;
/// Words of a command's failure, and the advice for them.
const ADVICE: [(&str, &str); 3] = [
    ("does not finish", "If it needs longer, increase --budget"),
    (
        "unreachable|resolve|name resolution|connection refused",
        "The commands have no network",
    ),
    (
        "no such file|not found|cannot open|no module",
        "The commands run in a new folder: prepare it with --setup, and give your own files by their absolute paths",
    ),
];
const ONLY_ON_A_COPY: &str = "It passes on the original folder. Each state is a copy, with other inode numbers and change \
                              times, and without the processes of --run: make --check independent of those";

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
    cache: Cache<Option<Violation>>,
    /// The words that a message of the check may have taken from the data.
    data_words: OnceLock<HashSet<String>>,
    /// Whether `--run` is started with unbuffered output.
    is_unbuffered: AtomicBool,
}

impl CommandSubject {
    pub(super) fn new(commands: Commands, rules: Rules) -> Self {
        let cache = Cache::new();
        Self {
            commands,
            rules,
            cache,
            data_words: OnceLock::new(),
            is_unbuffered: AtomicBool::new(false),
        }
    }

    fn shell<'a>(&'a self, dir: &RunDir, handle: &'a LabHandle) -> Result<Shell<'a>> {
        let node = NodeId::numbered(1);
        let dir = dir.node(node.as_str())?.canonicalize()?;
        fs::create_dir_all(dir.join("data"))?;
        Ok(Shell {
            subject: self,
            handle,
            node,
            dir,
            checker: None,
            tracer: None,
            injection: None,
        })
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
        Ok(Box::new(self.shell(dir, handle)?))
    }

    fn files(&self) -> Result<Vec<PathBuf>> {
        let (Commands { setup, run, check }, path) = (&self.commands, path_folders());
        let words = setup
            .iter()
            .chain([run, check])
            .flat_map(|it| it.split(is_separator).chain(it.split(['"', '\''])));
        Ok(words
            .filter_map(|word| find_file(word, &path))
            .flat_map(|file| with_its_kind(&file))
            .collect())
    }

    /// Tests the check itself. If it has failed, it must still pass on the intact folder. Otherwise it must fail on a
    /// damaged one.
    fn doubt(
        &self,
        (dir, handle): Place<'_>,
        timeline: &Timeline<'_>,
        has_failed: bool,
    ) -> Result<Option<String>> {
        let (mut shell, end) = (self.shell(dir, handle)?, timeline.calls.len());
        let [before, after] = [0, end].map(|point| timeline.state(&timeline.at(point), &[], end));
        let mut check = |image: &Image| shell.check(image, after.past.output, after.generous_limit());
        let (before, after) = (&before.data[0], &after.data[0]);
        if has_failed {
            let Some(how) = check(after)? else { return Ok(None) };
            bail!(
                "without any crash, --check now {}\n  It passed on the same files before: make it independent of its earlier runs",
                shell.quote(how)
            );
        }
        // A check that rejects the first files, given all the output, relies on that output.
        if let Some(why) = timeline.recording.load.late_output
            && check(before)?.is_some()
        {
            return Ok(Some(format!("durability was not tested, because {why}")));
        }
        let changes = timeline.calls.iter().filter(|(_, call)| !call.is_sync);
        let inodes = Vec::from_iter(BTreeSet::from_iter(changes.filter_map(|(_, call)| call.inode)));
        let mut damages = vec![
            (after, Spoil::Empty),
            (after, Spoil::Garble),
            (after, Spoil::Halve),
            (after, Spoil::Clip),
        ];
        // A check of names alone is enough only if no crash can leave a file incomplete under its final name.
        if spoiled(after, &exposed_files(timeline), Spoil::Empty).is_none() {
            damages.extend([(after, Spoil::Remove), (before, Spoil::Remove)]);
        }
        let mut damaged = damages
            .into_iter()
            .flat_map(|(image, how)| {
                let alone = inodes
                    .chunks(1)
                    .filter_map(move |inode| spoiled(image, inode, how));
                let ends = alone
                    .clone()
                    .take(SPOILED_ALONE)
                    .chain(alone.rev().take(SPOILED_ALONE));
                spoiled(image, &inodes, how).into_iter().chain(ends)
            })
            .chain([before.clone()]);
        let mut seen = HashSet::new();
        while let Some(image) = damaged.find(|image| seen.insert(image.digest())) {
            if check(&image)?.is_some() {
                return Ok(None);
            }
        }
        let doubt = "the check cannot fail: it passes even if the files that --run changed are emptied or damaged. Make \
                     --check read them, and keep the data in the working directory";
        Ok(Some(doubt.to_owned()))
    }

    fn forget(&self) {
        self.cache.clear();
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
    tracer: Option<Arc<Tracer>>,
    injection: Option<Arc<Injection>>,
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
        let is_unbuffered = records && self.subject.is_unbuffered.load(Relaxed);
        let shell = if is_unbuffered { UNBUFFERED_SHELL } else { "sh" };
        let script = format!("exec {redirection} && cd ./data && exec {shell} -c \"$0\"");
        let args = vec!["-c".into(), script.into(), command.into()];
        // Keep git from acting on a repository that contains the results directory.
        let env = vec![("GIT_CEILING_DIRECTORIES".into(), self.dir.clone().into())];
        let mut spec = NodeSpec::new(
            self.node.clone(),
            self.dir.clone(),
            Launch::new("/bin/sh".into(), args, env),
        );
        if is_unbuffered {
            spec.main().env.extend(unbuffered_variables());
        }
        let mut options = LabOptions::default();
        if let Some(tracer) = self.tracer.as_ref().filter(|_| records) {
            tracer.wrap(&mut spec);
        }
        (spec.disk.rules, spec.disk.record_limit) = (self.subject.rules, Some(LIMIT));
        if let Some(injection) = self.injection.as_ref().filter(|_| records) {
            injection.attach(0, &mut spec);
            injection.tracer.iter().for_each(|tracer| tracer.wrap(&mut spec));
        }
        options.simulated_disks = records;
        Ok(Lab::start(handle, &options, vec![spec])?)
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
        Ok(Some(how))
    }

    fn quote(&self, how: String) -> String {
        with_quote(how, &self.dir.join("node.log"))
    }

    /// How a command failed, with the limit of the lab that its error points to, if any.
    fn explain(&self, how: String) -> String {
        let log = fs::read(self.dir.join("node.log")).unwrap_or_default();
        let text = format!("{how} {}", String::from_utf8_lossy(&log)).to_lowercase();
        let advice = ADVICE
            .iter()
            .find(|(signs, _)| signs.split('|').any(|sign| text.contains(sign)));
        self.quote(how)
            + &advice
                .map(|(_, advice)| format!("\n  {advice}"))
                .unwrap_or_default()
    }

    /// Like [`Self::run`], in a folder that no other thread sees.
    fn run_apart(&self, command: &str, limit: Duration) -> Result<Recording> {
        super::on_thread(|| {
            self.handle.isolate_thread(std::slice::from_ref(&self.dir))?;
            fs::create_dir(self.dir.join("data"))?;
            self.run(command, limit)
        })
    }

    /// Why the check fails after an uninterrupted run.
    fn explain_check(&self, how: String, limit: Duration) -> Result<String> {
        let Commands { run, check, .. } = &self.subject.commands;
        let both = format!(
            "sh -c {} >../stdin && sh -c {} <../stdin",
            quoted(run),
            quoted(check)
        );
        Ok(match self.run_apart(&both, limit)?.load.failure {
            Some(_) => self.explain(how),
            None => format!("{}\n  {ONLY_ON_A_COPY}", self.quote(how)),
        })
    }

    /// Runs `--setup`, and records `command`. The load says how that failed, if it did.
    fn run(&self, command: &str, limit: Duration) -> Result<Recording> {
        let pipe = self.dir.join("stdout");
        if let Some(setup) = &self.subject.commands.setup {
            let lab = self.start(self.handle.isolate_thread(&[])?, setup, "", false)?;
            if let Some(how) = self.wait(&lab, limit, || Ok(()))? {
                bail!("without any crash, --setup {}", self.explain(how));
            }
            fs::rename(self.dir.join("node.log"), self.dir.join("setup.log"))?;
        }
        nix::unistd::mkfifo(&pipe, Mode::S_IRWXU)
            .with_context(|| format!("cannot create {}", pipe.display()))?;
        let lab = self.start(self.handle.isolate_thread(&[])?, command, ">stdout", true)?;
        let output = Arc::new(Mutex::new(Output::default()));
        let (hook, tracer) = (output.clone(), self.tracer.clone());
        lab.before_each_call(Arc::new(move |call| {
            tracer.iter().for_each(|tracer| tracer.before_change(call));
            hook.lock().drain();
        }));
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
        let started = Instant::now();
        let failure = self.wait(&lab, limit, poll);
        output.lock().load.timed_out = started.elapsed() >= limit;
        fs::remove_file(pipe)?;
        poll()?;
        let mut load = std::mem::take(&mut output.lock().load);
        load.failure = failure?.map(|how| match self.injection {
            Some(_) => format!("--run {}", self.quote(how)),
            None => self.explain(how),
        });
        Recording::new(Vec::from_iter(lab.take_trace(&self.node)), Vec::new(), load)
    }

    fn check(&mut self, data: &Image, input: &[Vec<u8>], limit: Duration) -> Result<Option<String>> {
        let isolate = || self.handle.isolate_thread(std::slice::from_ref(&self.dir));
        let handle = self.checker.is_none().then(isolate).transpose()?;
        data.save_exactly(&self.dir.join("data"))?;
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

/// The written files, sorted, except those that were then synced and renamed.
fn exposed_files(timeline: &Timeline<'_>) -> Vec<u64> {
    let (mut exposed, mut unsynced) = (BTreeSet::new(), BTreeSet::new());
    for (_, call) in &timeline.calls {
        match (call.verb, call.inode) {
            ("write", Some(inode)) => {
                exposed.insert(inode);
                unsynced.insert(inode);
            }
            ("fsync" | "fdatasync", Some(inode)) => _ = unsynced.remove(&inode),
            ("syncfs", _) => unsynced.clear(),
            ("rename" | "link", Some(inode)) if !unsynced.contains(&inode) => _ = exposed.remove(&inode),
            _ => {}
        }
    }
    Vec::from_iter(exposed)
}

/// The names that the command gave to files, and the words in which the lines of its output differ.
fn data_words(timeline: &Timeline<'_>) -> HashSet<String> {
    let output = timeline.recording.load.output.concat();
    let output = String::from_utf8_lossy(&output);
    let mut printed = HashSet::<_>::from_iter(words(&output));
    printed.retain(|word| !output.lines().all(|line| line.contains(word)));
    timeline.new_names().chain(printed).map(str::to_owned).collect()
}

impl Tester for Shell<'_> {
    fn record(&mut self, budget: Duration) -> Result<Recording> {
        let limit = budget.max(LEAST_TIME);
        let recording = self.run(&self.subject.commands.run, limit)?;
        let (trace, load) = (&recording.traces[0], &recording.load);
        if let Some(how) = &load.failure {
            let refused = String::from_iter(trace.unmodelled().flat_map(|it| ["\n  note: ", it]));
            bail!("without any crash, --run {how}{refused}");
        }
        ensure!(
            trace.describe().iter().any(|call| !call.is_sync),
            "--run changed nothing in its working directory, which is the only folder that loses power"
        );
        let (mut recording, is_unbuffered) = buffering::earliest(recording, |is_unbuffered| {
            self.subject.is_unbuffered.store(is_unbuffered, Relaxed);
            self.run_apart(&self.subject.commands.run, limit)
        })?;
        self.subject.is_unbuffered.store(is_unbuffered, Relaxed);
        let (trace, load) = (&recording.traces[0], &mut recording.load);
        for (calls, input, when) in [(usize::MAX, &load.output[..], "after"), (0, &[], "before")] {
            let mut replay = trace.replay();
            replay.advance_to(calls);
            let started = Instant::now();
            if let Some(how) = self.check(&replay.image(&[]), input, limit)? {
                let why = match calls {
                    0 => {
                        self.quote(how)
                            + "\n  A crash can leave that state too: require only what --run has printed"
                    }
                    _ => self.explain_check(how, limit)?,
                };
                bail!("without any crash, on the folder as it is {when} --run, --check {why}");
            }
            load.startup = load.startup.max(started.elapsed());
        }
        load.notes
            .push("not tested: files outside the working directory, and a crash during the check".to_owned());
        Ok(recording)
    }

    fn record_again(&mut self, rerun: &Rerun) -> Result<Recording> {
        self.tracer.clone_from(&rerun.tracer);
        self.run(&self.subject.commands.run, rerun.limit)
    }

    fn record_with(
        &mut self,
        injection: &Arc<Injection>,
        first: &Timeline<'_>,
        limit: Duration,
    ) -> Result<Recording> {
        self.injection = Some(injection.clone());
        let mut recording = self.run_apart(&self.subject.commands.run, limit)?;
        recording.load.startup = first.recording.load.startup;
        Ok(recording)
    }

    fn calibrate(&mut self, timeline: &Timeline<'_>, _: usize) -> Result<()> {
        self.subject.data_words.get_or_init(|| data_words(timeline));
        Ok(())
    }

    fn test(&mut self, state: &CrashState<'_>, attempt: Attempt) -> Result<Option<Violation>> {
        let (subject, input) = (self.subject, state.past.output);
        subject.cache.get(&state.data, input, attempt, || {
            let limit = match attempt {
                Attempt::Cached => state.generous_limit(),
                Attempt::Fresh => state.generous_limit().max(RECOVERY_LIMIT),
            };
            let Some(status) = self.check(&state.data[0], input, limit)? else {
                return Ok(None);
            };
            let quote = self.quote(status.clone());
            let log = self.dir.join("node.log");
            Ok(Violation::of(Failure::of_check(
                status,
                quote,
                &log,
                subject.data_words.get(),
            )))
        })
    }

    fn log(&self, lines: usize) -> String {
        let lines = self
            .checker
            .iter()
            .flat_map(|lab| lab.log_tail(&self.node, lines));
        lines
            .filter(|line| line != nemesis::os::node_log::RESTART_LINE)
            .map(|line| ordeal_model::redact(&line) + "\n")
            .collect()
    }
}
