//! One process of a client program, and the exchange of lines with it.
//!
//! The pipes are registered with a runtime only while a request waits, because a process outlives the runtimes of a
//! run's phases.

use std::ffi::OsString;
use std::fmt;
use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{ChildStdin, ChildStdout, Command, Stdio};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::sys::signal::{Signal, kill, killpg};
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid};
use nix::unistd::Pid;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout, timeout_at};

use super::Message;
use super::log::Source;
use super::pause::Group;

/// The longest response.
const LONGEST_LINE: usize = 16 << 20;
/// How often a new process is checked for having read its first request.
const START_POLL: Duration = Duration::from_millis(20);
/// How long after closing a pipe a process may take to exit, so that its status can be reported.
const EXIT_STATUS: Duration = Duration::from_secs(1);
/// How many characters of a program's output an error quotes.
const QUOTED: usize = 160;

/// How the program is started for one node.
#[derive(Debug, Clone)]
pub(crate) struct Launch {
    /// The node's name.
    pub node: String,
    pub program: PathBuf,
    pub args: Vec<String>,
    /// Added to the runner's environment.
    pub env: Vec<(OsString, OsString)>,
    /// The working directory.
    pub dir: PathBuf,
}

impl Launch {
    pub(super) fn command(&self) -> Command {
        let mut command = Command::new(&self.program);
        command
            .args(&self.args)
            .envs(self.env.iter().cloned())
            .current_dir(&self.dir);
        command
    }
}

/// The program and its first argument, which is often the script. Later ones may hold credentials.
impl fmt::Display for Launch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.program.display())?;
        match self.args.first().filter(|first| self.dir.join(first).is_file()) {
            Some(script) => write!(f, " {script}"),
            None => Ok(()),
        }
    }
}

/// Why there is no response. Each message is worded to follow the words "the client program".
#[derive(Debug, thiserror::Error)]
pub(super) enum NoResponse {
    /// The request was not written.
    #[error("{0}")]
    Unsent(String),
    #[error("did not respond within {0:?}")]
    Timeout(Duration),
    /// It crashed or wrote something that is not the response.
    #[error("{0}")]
    Protocol(String),
}

/// A running process. Dropping it kills its process group.
#[derive(Debug)]
pub(super) struct Child {
    group: Arc<Group>,
    /// Receives a description of how the process exited.
    exit: oneshot::Receiver<String>,
}

impl Child {
    pub(super) fn has_exited(&mut self) -> bool {
        self.exit.try_recv() != Err(oneshot::error::TryRecvError::Empty)
    }

    /// What became of a process that has closed its `pipe`.
    async fn gone(&mut self, pipe: &str) -> String {
        let exit = timeout(EXIT_STATUS, &mut self.exit)
            .await
            .ok()
            .and_then(Result::ok);
        exit.unwrap_or_else(|| format!("closed its standard {pipe}"))
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        let _ = killpg(self.group.pid, Signal::SIGKILL);
        // Also kill the process itself, in case it has left its group.
        let _ = kill(self.group.pid, Signal::SIGKILL);
    }
}

/// A request whose response has not been read.
#[derive(Debug, Clone, Copy)]
struct Pending {
    id: u64,
    timeout: Duration,
    /// When the request times out. `None` until a newly started process has read the request.
    deadline: Option<Instant>,
}

/// A process and its pipes.
#[derive(Debug)]
pub(super) struct Process {
    child: Child,
    stdin: ChildStdin,
    stdout: ChildStdout,
    /// The part of the request that has not been written.
    output: Vec<u8>,
    /// What has been read and not yet returned.
    input: Vec<u8>,
    pending: Option<Pending>,
    /// When the process was started, and how long it may take to read its first request. `None` once it has read it.
    starting: Option<(Instant, Duration)>,
}

impl Process {
    /// Starts `command`, which must create its own process group. A thread copies its standard error to `log`.
    pub(super) async fn start(command: Command, log: Source, limit: Duration) -> Result<Self, NoResponse> {
        let (report, started) = oneshot::channel();
        let thread = std::thread::Builder::new().name("client-log".into());
        let started = match thread.spawn(move || supervise(command, &log, report)) {
            Ok(_) => started.await.unwrap_or_else(|error| Err(io::Error::other(error))),
            Err(error) => Err(error),
        };
        let unsent = |error: io::Error| NoResponse::Unsent(format!("cannot be started: {error}"));
        let (child, stdin, stdout) = started.map_err(unsent)?;
        for pipe in [stdin.as_fd(), stdout.as_fd()] {
            fcntl(pipe, FcntlArg::F_SETFL(OFlag::O_NONBLOCK)).map_err(|errno| unsent(errno.into()))?;
        }
        Ok(Self {
            child,
            stdin,
            stdout,
            output: Vec::new(),
            input: Vec::new(),
            pending: None,
            starting: Some((Instant::now(), limit)),
        })
    }

    pub(super) fn group(&self) -> &Arc<Group> {
        &self.child.group
    }

    /// Closes its pipes, which asks it to exit.
    pub(super) fn close(self) -> Child {
        self.child
    }

    /// Completes an exchange whose future was dropped.
    pub(super) async fn discard_late_response(&mut self) -> Result<(), NoResponse> {
        match self.pending {
            Some(pending) => self.complete(pending).await.map(drop),
            None => Ok(()),
        }
    }

    /// Sends `request`, which has this `id`, and returns the response. The process is unusable after an error.
    pub(super) async fn exchange(
        &mut self,
        id: u64,
        request: &Message,
        timeout: Duration,
    ) -> Result<Message, NoResponse> {
        serde_json::to_writer(&mut self.output, request).expect("JSON can be written to memory");
        self.output.push(b'\n');
        let pending = Pending {
            id,
            timeout,
            deadline: self.starting.is_none().then(|| Instant::now() + timeout),
        };
        self.pending = Some(pending);
        self.child.group.sends();
        self.complete(pending).await
    }

    async fn complete(&mut self, mut pending: Pending) -> Result<Message, NoResponse> {
        let line = loop {
            let until = pending.deadline.unwrap_or_else(|| Instant::now() + START_POLL);
            match (timeout_at(until, self.transfer()).await, self.starting) {
                (Ok(Ok(line)), _) => break line,
                (Ok(Err(Broken::Input)), _) => {
                    return Err(NoResponse::Unsent(self.child.gone("input").await));
                }
                (Ok(Err(Broken::Output)), _) => {
                    return Err(NoResponse::Protocol(self.child.gone("output").await));
                }
                (Ok(Err(Broken::Other(why))), _) => return Err(NoResponse::Protocol(why)),
                // A paused program must live to act on what it believed before the pause.
                (Err(_), None) if self.child.group.was_paused_within(pending.timeout) => {
                    pending.deadline = Some(Instant::now() + START_POLL);
                }
                (Err(_), None) => return Err(NoResponse::Timeout(pending.timeout)),
                (Err(_), Some(_)) if !has_unread(&self.stdin) => {
                    pending.deadline = Some(Instant::now() + pending.timeout);
                    (self.pending, self.starting) = (Some(pending), None);
                }
                (Err(_), Some((since, limit))) if since.elapsed() > limit => {
                    return Err(NoResponse::Protocol(format!(
                        "did not read its standard input within {limit:?}"
                    )));
                }
                (Err(_), Some(_)) => {}
            }
        };
        (self.pending, self.starting) = (None, None);
        self.child.group.responded();
        response(&line, pending.id).map_err(NoResponse::Protocol)
    }

    /// Writes the rest of the request and reads one line. Dropping the future loses nothing.
    async fn transfer(&mut self) -> Result<Vec<u8>, Broken> {
        while !self.output.is_empty() {
            match self.stdin.write(&self.output) {
                Ok(written) => drop(self.output.drain(..written)),
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    ready(&self.stdin, Interest::WRITABLE).await?;
                }
                // A partly written request lacks its newline, so the program cannot act on it and it counts as unsent.
                Err(_) => return Err(Broken::Input),
            }
        }
        let mut searched = 0;
        loop {
            if let Some(end) = self.input[searched..].iter().position(|byte| *byte == b'\n') {
                return Ok(self.input.drain(..=searched + end).collect());
            }
            searched = self.input.len();
            if searched > LONGEST_LINE {
                return Err(Broken::Other(format!(
                    "wrote a line of more than {} MiB",
                    LONGEST_LINE >> 20
                )));
            }
            ready(&self.stdout, Interest::READABLE).await?;
            // Grow the buffer with the response, so that a short one takes little memory and a long one few reads.
            self.input.resize(searched + searched.clamp(1 << 10, 1 << 16), 0);
            let read = self.stdout.read(&mut self.input[searched..]);
            self.input
                .truncate(searched + read.as_ref().map_or(0, |read| *read));
            match read {
                Ok(0) => return Err(Broken::Output),
                Err(error) if error.kind() != ErrorKind::WouldBlock => return Err(error.into()),
                _ => {}
            }
        }
    }
}

/// Why a line could not be transferred.
enum Broken {
    Input,
    Output,
    Other(String),
}

impl From<io::Error> for Broken {
    fn from(error: io::Error) -> Self {
        Self::Other(format!("cannot be reached through its pipes: {error}"))
    }
}

async fn ready(pipe: &impl AsFd, interest: Interest) -> io::Result<()> {
    // SAFETY: the borrow keeps the descriptor open for as long as it is registered.
    let registered = unsafe { AsyncFd::register_with_interest(pipe.as_fd(), interest) }?;
    registered.ready(interest).await.map(drop)
}

/// Whether the pipe holds bytes that the process has not read.
fn has_unread(pipe: &ChildStdin) -> bool {
    let mut bytes: nix::libc::c_int = 0;
    // SAFETY: FIONREAD writes one int through the pointer.
    unsafe { nix::libc::ioctl(pipe.as_raw_fd(), nix::libc::FIONREAD, &raw mut bytes) };
    bytes > 0
}

/// Parses the response to request `id`.
fn response(line: &[u8], id: u64) -> Result<Message, String> {
    let quoted = || quote(&String::from_utf8_lossy(line.trim_ascii_end()));
    let Ok(response) = serde_json::from_slice::<Message>(line) else {
        return Err(format!(
            "wrote a line that is not a JSON object (logs belong on standard error): `{}`",
            quoted()
        ));
    };
    match response.get("id").and_then(serde_json::Value::as_f64) == Some(id as f64) {
        true => Ok(response),
        false => Err(format!(
            "responded to request {id} with the wrong id: `{}`",
            quoted()
        )),
    }
}

/// The start of a program's text, on one line.
pub(super) fn quote(text: &str) -> String {
    let printable = |c: char| if c.is_control() { ' ' } else { c };
    let mut chars = text.chars().map(printable);
    let mut quoted: String = chars.by_ref().take(QUOTED).collect();
    quoted.extend(chars.next().map(|_| '…'));
    quoted
}

type Started = io::Result<(Child, ChildStdin, ChildStdout)>;

/// Starts the process and stays until it is reaped: the kernel kills it if this thread dies with the runner.
fn supervise(mut command: Command, log: &Source, report: oneshot::Sender<Started>) {
    let die_with_us = || nix::sys::prctl::set_pdeathsig(Signal::SIGKILL).map_err(io::Error::from);
    // SAFETY: between fork and exec only one system call is made.
    unsafe { command.pre_exec(die_with_us) };
    let piped = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut process = match piped.spawn() {
        Ok(process) => process,
        Err(error) => return drop(report.send(Err(error))),
    };
    let pid = Pid::from_raw(process.id().cast_signed());
    let ((exited, exit), (unreaped, dropped)) = (oneshot::channel(), mpsc::channel());
    let child = Child {
        group: Group::new(pid, unreaped),
        exit,
    };
    let pipes = (
        process.stdin.take().expect("piped"),
        process.stdout.take().expect("piped"),
    );
    drop(report.send(Ok((child, pipes.0, pipes.1))));
    let cause = log.copy(process.stderr.take().expect("piped"));
    let status = match waitid(Id::Pid(pid), WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT) {
        Ok(WaitStatus::Exited(_, code)) => format!("exited with status {code}"),
        Ok(WaitStatus::Signaled(_, signal, _)) => format!("was killed by {signal}"),
        _ => "exited".to_owned(),
    };
    let _ = exited.send(match cause.is_empty() {
        true => status,
        false => format!("{status}: {}", quote(&cause)),
    });
    let _ = dropped.recv();
    let _ = process.wait();
}
