//! One run as a child process: starting it, reading its output and forwarding signals.

use std::collections::BTreeMap;
use std::fs;
use std::io::Seek;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use nix::errno::Errno;
use nix::sys::prctl::set_pdeathsig;
use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::{Pid, getpid, getppid};
use ordeal_model::{Grade, Links, SLOT, in_memory};
use ordeal_runner::{TASK, TerminationSignals};
use tokio::io::{AsyncBufReadExt, AsyncRead, BufReader, Split};
use tokio::process::Command;
use tokio::runtime::Runtime;
use tokio::sync::{Notify, watch};

use super::job::{Job, Jobs};
use super::results::{Results, Verdict};
use super::stop::Stop;

/// How long to wait for a child's remaining output after it exits.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// Time allowed in addition to the load and the check, for cluster startup, healing and final reads.
const OVERHEAD: Duration = Duration::from_secs(240);

/// Starts runs as child processes. Creating it installs the handler for Ctrl-C.
///
/// Each run has its own process group, so a terminal's Ctrl-C reaches only this process, which forwards it. A run is
/// killed when this process dies, even by SIGKILL.
#[derive(Debug)]
pub(crate) struct Attempts {
    program: PathBuf,
    /// Additional environment variables for the runs.
    env: BTreeMap<String, String>,
    pub(super) runtime: Runtime,
    /// The number of termination signals received.
    signals: watch::Receiver<u32>,
    /// Whether to print an occasional progress line during a long run when the output is not a terminal.
    pub(super) has_heartbeat: bool,
    /// The value of `--jobs`, which limits how many clusters run at once.
    pub(super) jobs: Jobs,
}

/// A finished run.
#[derive(Debug)]
pub(crate) struct Ran {
    /// The exit code; `None` if the run was killed by a signal, for example after a timeout.
    pub code: Option<i32>,
    /// The run's directory, if it created one.
    pub folder: Option<PathBuf>,
    /// The run's results, if it reached a verdict.
    pub results: Option<Results>,
    /// The last message of its standard error in one line, or else the last line of its standard output.
    pub last_words: String,
    /// The total wall-clock time.
    pub took: Duration,
    /// The processor time of all its processes in seconds, if that was measured.
    pub processor_s: Option<f64>,
}

impl Ran {
    /// The verdict, from the exit code and the results.
    #[must_use]
    pub(crate) fn verdict(&self) -> Verdict {
        let Some(code) = self.code else {
            return Verdict::Broken(format!("killed after {:.0?}: {}", self.took, self.last_words));
        };
        match (
            u8::try_from(code).map_or(Grade::Broken, Grade::of_exit_code),
            &self.results,
        ) {
            (Grade::Pass, Some(_)) => Verdict::Valid,
            // A violation counts even if its results could not be written.
            (Grade::Fail, _) => Verdict::Illegal,
            (Grade::Inconclusive, Some(found)) if found.doubts.is_empty() => {
                Verdict::Unknown(vec![found.sentence.clone()])
            }
            (Grade::Inconclusive, Some(found)) => Verdict::Unknown(found.doubts.clone()),
            _ => Verdict::Broken(format!("exit code {code}: {}", self.last_words)),
        }
    }

    /// The name of the violation, if the run found one.
    pub(crate) fn anomaly(&self) -> Option<String> {
        let results = self.results.as_ref();
        results.filter(|_| self.verdict() == Verdict::Illegal)?.anomaly()
    }
}

/// How long a run with such limits may take before it counts as hung.
#[must_use]
pub(crate) fn bound(load: Duration, check: Duration) -> Duration {
    load + check + OVERHEAD
}

impl Attempts {
    /// Installs the signal handlers.
    ///
    /// # Errors
    /// When signals cannot be caught.
    pub(crate) fn new() -> Result<Self> {
        Self::of(std::env::current_exe().context("cannot find the path of this program")?)
    }

    /// Like [`Attempts::new`], but runs `program` instead of the current executable.
    fn of(program: PathBuf) -> Result<Self> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .context("cannot start the async runtime")?;
        let (count, signals) = watch::channel(0);
        let _within = runtime.enter();
        let mut termination_signals = TerminationSignals::hear()?;
        runtime.spawn(async move {
            loop {
                termination_signals.next().await;
                count.send_modify(|count| *count += 1);
            }
        });
        drop(_within);
        Ok(Self {
            program,
            env: BTreeMap::new(),
            runtime,
            signals,
            jobs: Jobs::ONE,
            has_heartbeat: false,
        })
    }

    pub(super) fn with_jobs(self, jobs: Jobs) -> Self {
        Self { jobs, ..self }
    }

    pub(super) fn with_heartbeat(self) -> Self {
        Self {
            has_heartbeat: true,
            ..self
        }
    }

    pub(super) fn with_env(self, env: BTreeMap<String, String>) -> Self {
        Self { env, ..self }
    }

    /// Whether a termination signal was received.
    #[must_use]
    pub(crate) fn interrupted(&self) -> bool {
        *self.signals.borrow() > 0
    }

    /// Whether a run must be discarded because of a termination signal. A run that found a violation is kept.
    #[must_use]
    pub(crate) fn cut_short(&self, ran: &Ran) -> bool {
        self.interrupted() && ran.verdict() != Verdict::Illegal
    }

    /// Runs `job` with the results directory `store`, which no other process may use
    /// meanwhile. The run is killed at the job's timeout. Signals are forwarded, so that it can shut down
    /// cleanly. `said` is called with each line of its standard output.
    ///
    /// # Errors
    /// When the program cannot be started or waited for.
    pub(crate) fn run(&self, job: &Job, store: &Path, said: impl FnMut(&str)) -> Result<Ran> {
        let links = Links {
            store: store.to_owned(),
            slot: None,
        };
        Ok(self
            .runtime
            .block_on(self.spawn(job, &links)?.follow(said))?
            .read(&links))
    }

    /// Starts a run as a child process. The kernel kills the child when the calling thread exits (`PR_SET_PDEATHSIG`),
    /// so call this from a thread that outlives the run.
    pub(super) fn spawn(&self, job: &Job, links: &Links) -> Result<Child> {
        // Remove the links to an earlier run, so that it is not mistaken for this one.
        links.remove()?;
        let mut command = Command::new(&self.program);
        command.args(&job.arguments).stdin(Stdio::null());
        if let Some(task) = job.timed_task() {
            let mut file = in_memory(task.to_line().as_bytes())?;
            file.rewind()?;
            command.arg(TASK).stdin(file);
        }
        command
            .arg("--store")
            .arg(&links.store)
            .env_remove(SLOT)
            .envs(links.slot.map(|slot| (SLOT, slot.to_string())))
            // The nodes are already built, so the child must not build them again.
            .env_remove("CARGO")
            .envs(&self.env)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .process_group(0)
            .kill_on_drop(true);
        let owner = getpid();
        let die_with_us = move || {
            set_pdeathsig(Signal::SIGKILL)?;
            // The parent may have exited before the death signal was set.
            if getppid() != owner {
                return Err(Errno::ESRCH.into());
            }
            Ok(())
        };
        // SAFETY: between fork and exec only prctl and getppid are called, which are safe there; nothing is
        // allocated and no lock is taken.
        unsafe { command.pre_exec(die_with_us) };
        let _within = self.runtime.enter();
        Ok(Child {
            process: command
                .spawn()
                .with_context(|| format!("cannot run {}", self.program.display()))?,
            job: job.clone(),
            links: links.clone(),
            signals: self.signals.clone(),
            kill: Arc::default(),
        })
    }
}

/// A run in progress.
pub(super) struct Child {
    process: tokio::process::Child,
    job: Job,
    links: Links,
    signals: watch::Receiver<u32>,
    /// Notify this to kill the run's process.
    pub(super) kill: Arc<Notify>,
}

/// How a run's process ended.
pub(super) struct Exit {
    code: Option<i32>,
    last_words: String,
    took: Duration,
    pub(super) at: Instant,
    /// Whether the parent command had received a termination signal by the time the run exited.
    pub(super) is_interrupted: bool,
}

impl Exit {
    /// Finds the run's folder and reads its results.
    pub(super) fn read(self, links: &Links) -> Ran {
        let Self {
            code,
            mut last_words,
            took,
            ..
        } = self;
        let folder = ["latest", "current"]
            .iter()
            .find_map(|name| fs::canonicalize(links.path(name)).ok());
        if links.slot.is_some() {
            // Ignore an error here. `spawn` removes the links again before the next run in this slot, and reports an
            // error if that fails.
            let _ = links.remove();
        }
        let results = match (&folder, code) {
            (Some(folder), Some(0..=2)) => Results::read(folder),
            (None, Some(0..=2)) => Err(anyhow!(
                "the run created no directory in {}",
                links.store.display()
            )),
            _ => Err(anyhow!("")),
        };
        let results = results
            .inspect_err(|error| {
                let why = format!("{error:#}");
                if !why.is_empty() {
                    last_words = format!("{last_words} ({why})");
                }
            })
            .ok();
        Ran {
            code,
            folder,
            results,
            last_words,
            took,
            processor_s: None,
        }
    }
}

impl Child {
    pub(super) fn id(&self) -> u32 {
        self.process.id().unwrap_or_default()
    }

    /// Waits for the run to exit, enforcing its time limits. Calls `said` with each line of its standard output.
    pub(super) async fn follow(self, mut said: impl FnMut(&str)) -> Result<Exit> {
        let Self {
            process: mut child,
            job,
            links,
            mut signals,
            kill: killed,
        } = self;
        let (begun, bound, mut start) = (Instant::now(), job.timeout, job.start_limit);
        let pid = child
            .id()
            .and_then(|id| i32::try_from(id).ok())
            .map(Pid::from_raw);
        let mut out = OutputLines::new(child.stdout.take());
        let mut errors = OutputLines::new(child.stderr.take());
        let (mut passed_on, mut stop) = (
            0,
            job.stop
                .map(|it| Box::pin(tokio::time::sleep_until(it.at().into()))),
        );
        let (mut last, mut last_error) = (String::new(), String::new());
        let deadline = tokio::time::sleep(start.unwrap_or(bound));
        tokio::pin!(deadline);
        let has_started = || {
            ["current", "latest"]
                .iter()
                .any(|it| links.path(it).join("history.jsonl").exists())
        };
        let status = loop {
            let (count, late) = tokio::select! {
                line = out.next(), if out.open() => {
                    if let Some(line) = line {
                        said(&line);
                        last = line;
                    }
                    continue;
                }
                line = errors.next(), if errors.open() => {
                    line.inspect(|line| add_error(&mut last_error, line));
                    continue;
                }
                status = child.wait() => break status.context("cannot wait for a run")?,
                () = killed.notified() => {
                    start = None;
                    (passed_on, true)
                }
                count = signals.wait_for(|count| *count > passed_on) => (count.map_or(0, |count| *count), false),
                Some(()) = async { stop.as_mut()?.await; Some(()) } => {
                    stop = None;
                    if matches!(job.stop, Some(Stop::Load(_))) && has_started() {
                        continue;
                    }
                    (passed_on, false)
                }
                () = &mut deadline => (passed_on, true),
            };
            let Some(pid) = pid else { continue };
            // Errors are ignored below: a run that has already exited needs no signal.
            if late {
                if let Some(start) = start.take() {
                    if has_started() {
                        deadline
                            .as_mut()
                            .reset(tokio::time::Instant::now() + bound.saturating_sub(start));
                        continue;
                    }
                    last_error = "the cluster did not start".to_owned();
                }
                let _ = killpg(pid, Signal::SIGKILL);
                deadline.as_mut().reset(tokio::time::Instant::now() + bound);
            } else {
                passed_on = count;
                let _ = kill(pid, Signal::SIGINT);
            }
        };
        let is_interrupted = *signals.borrow() > 0;
        let rest = async {
            while let Some(line) = out.next().await {
                said(&line);
                last = line;
            }
            while let Some(line) = errors.next().await {
                add_error(&mut last_error, &line);
            }
        };
        // Another process may keep the pipe open after the run has exited, so the wait is limited.
        let _ = tokio::time::timeout(DRAIN_TIMEOUT, rest).await;
        let words = [last_error, last].into_iter().find(|line| !line.is_empty());
        Ok(Exit {
            code: status.code(),
            last_words: words.unwrap_or_else(|| "no output".to_owned()),
            took: begun.elapsed(),
            at: Instant::now(),
            is_interrupted,
        })
    }
}

/// Keeps the last message of a standard error. Indented lines, such as the end of a node's log, continue a message.
fn add_error(message: &mut String, line: &str) {
    match line.starts_with(' ') && message.starts_with("workloads: ") {
        true => message.extend([" | ", line.trim_start()]),
        false => line.clone_into(message),
    }
}

/// The lines of a child's output. Invalid UTF-8 is replaced.
struct OutputLines<Pipe>(Option<Split<BufReader<Pipe>>>);

impl<Pipe: AsyncRead + Unpin> OutputLines<Pipe> {
    fn new(pipe: Option<Pipe>) -> Self {
        Self(pipe.map(|pipe| BufReader::new(pipe).split(b'\n')))
    }

    fn open(&self) -> bool {
        self.0.is_some()
    }

    /// The next non-empty line, or `None` at the end.
    async fn next(&mut self) -> Option<String> {
        loop {
            match self.0.as_mut()?.next_segment().await {
                Ok(Some(line)) if line.trim_ascii().is_empty() => {}
                Ok(Some(line)) => return Some(String::from_utf8_lossy(line.trim_ascii_end()).into_owned()),
                _ => self.0 = None,
            }
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::os::unix::fs::PermissionsExt;

    use ordeal_runner::RunSpec;

    use super::*;
    use crate::campaign::{Executor, Task};

    #[tokio::test]
    async fn output_continues_after_invalid_utf_8() {
        let mut lines = OutputLines::new(Some(&b"a\xff\r\n\nb"[..]));
        let read = [lines.next().await, lines.next().await, lines.next().await];
        assert_eq!(read, [Some("a\u{fffd}".to_owned()), Some("b".to_owned()), None]);
    }

    /// A fake `workloads` that runs this shell script, with its arguments in `$@` and its results directory in
    /// `$store`.
    pub(crate) fn program(folder: &Path, script: &str) -> Attempts {
        let path = folder.join("program");
        let text = format!("#!/bin/sh\nfor store; do :; done\n{script}\n");
        fs::write(&path, text).expect("written");
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).expect("allowed");
        Attempts::of(path).expect("made")
    }

    const BOUND: Duration = Duration::from_secs(100);

    fn bounded(timeout: Duration) -> Job {
        Job {
            task: Some(Task::run(RunSpec::default())),
            timeout,
            ..Job::default()
        }
    }

    fn run_job(attempts: &Attempts, store: &Path, job: Job) -> Ran {
        let ran = Executor {
            attempts,
            store,
            deadline: None,
        }
        .run(&Job {
            timeout: BOUND,
            ..job
        });
        ran.expect("it ran").expect("it was not interrupted")
    }

    #[test]
    fn a_run_is_heard_and_its_results_are_read() {
        let folder = tempfile::tempdir().expect("a folder");
        let store = folder.path().join("store");
        let script = r#"run=t/20261229T150452.728Z; mkdir -p $store/$run; ln -s $run $store/latest; echo "$1 begins"; cat; echo oops >&2
            echo '{"sentence":"s","analysis":{"operations":3},"conduct":{"load_end_ns":1,"end_ns":2}}' >$store/$run/results.json
            exit 1"#;
        let attempts = program(folder.path(), script);
        let mut heard = Vec::new();
        let ran = attempts
            .run(&bounded(BOUND), &store, |line| {
                heard.push(line.to_owned());
            })
            .expect("it ran");
        assert_eq!(
            heard,
            ["task begins", Task::run(RunSpec::default()).to_line().trim()]
        );
        assert_eq!((ran.code, ran.verdict()), (Some(1), Verdict::Illegal));
        assert_eq!(
            ran.folder,
            Some(fs::canonicalize(store.join("t/20261229T150452.728Z")).expect("there"))
        );
        // An earlier run's results are not mistaken for this one's.
        let attempts = program(folder.path(), "echo no TUN here >&2; exit 255");
        let ran = attempts.run(&bounded(BOUND), &store, |_| {}).expect("it ran");
        assert_eq!(
            ran.verdict(),
            Verdict::Broken("exit code 255: no TUN here".into())
        );
        assert_eq!(ran.folder, None);
    }

    #[test]
    fn only_a_run_that_has_not_started_is_killed_at_its_start_limit() {
        let folder = tempfile::tempdir().expect("a folder");
        let within = |millis| Job {
            start_limit: Some(Duration::from_millis(millis)),
            ..Job::default()
        };
        let ran = run_job(&program(folder.path(), "sleep 1000"), folder.path(), within(100));
        assert_eq!(ran.last_words, "the cluster did not start");
        let started = program(
            folder.path(),
            "mkdir $store/current; touch $store/current/history.jsonl; sleep 6; exit 7",
        );
        assert_eq!(run_job(&started, folder.path(), within(5000)).code, Some(7));
    }

    #[test]
    fn error_keeps_the_log_that_it_quotes() {
        let folder = tempfile::tempdir().expect("a folder");
        let script = r"printf 'note\nworkloads: n1 exited:\n    ImportError\n    bye\n' >&2; exit 255";
        let ran = program(folder.path(), script).run(&bounded(BOUND), folder.path(), |_| {});
        assert_eq!(
            ran.expect("it ran").last_words,
            "workloads: n1 exited: | ImportError | bye"
        );
    }

    #[test]
    fn deadline_stops_the_run_but_not_the_command() {
        let folder = tempfile::tempdir().expect("a folder");
        let attempts = program(folder.path(), "exec sleep 1000");
        let stop = Some(Stop::At(Instant::now() + Duration::from_millis(300)));
        let ran = run_job(
            &attempts,
            folder.path(),
            Job {
                stop,
                ..Job::default()
            },
        );
        assert!(ran.took < BOUND && !attempts.interrupted(), "{ran:?}");
    }

    #[test]
    fn deadline_leaves_a_run_alone_once_its_cluster_has_started() {
        let folder = tempfile::tempdir().expect("a folder");
        let script = "mkdir $store/current; touch $store/current/history.jsonl; sleep 6; exit 7";
        let job = Job {
            stop: Some(Stop::Load(Instant::now() + Duration::from_secs(5))),
            ..Job::default()
        };
        assert_eq!(
            run_job(&program(folder.path(), script), folder.path(), job).code,
            Some(7)
        );
    }

    #[test]
    fn a_run_that_hangs_is_killed() {
        let folder = tempfile::tempdir().expect("a folder");
        let attempts = program(folder.path(), "sleep 1000");
        let ran = attempts.run(&bounded(Duration::from_millis(300)), folder.path(), |_| {});
        let ran = ran.expect("it ran");
        assert!(matches!(ran.verdict(), Verdict::Broken(_)), "{ran:?}");
        assert!(!attempts.interrupted());
    }
}
