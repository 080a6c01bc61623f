//! One process of a program: requests and responses as JSON lines, with a timeout.

use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::PermissionsExt;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use tempfile::TempDir;

use super::error::{ProgramError, shortened};
use crate::history::Value;

/// The longest response, in bytes.
const LONGEST: usize = 64 << 20;
/// How long to wait for a process to exit after it has closed its output.
const EXITING: Duration = Duration::from_secs(1);

/// A request without its id: the other fields of a JSON object, as text.
pub(super) struct Request(pub(super) String);

impl Request {
    /// The request, for a message.
    pub(super) fn quoted(&self) -> String {
        format!("{{{}}}", shortened(&self.0))
    }

    fn awaited(&self) -> String {
        format!("its response to {}", self.quoted())
    }

    /// The error for a response that has the wrong form.
    pub(super) fn refuse(&self, problem: &str, response: &Value) -> ProgramError {
        ProgramError::protocol(&self.awaited(), problem, &response.json_text())
    }

    /// A field of the response that must be a list, or `null`, which is how Go encodes an empty one.
    pub(super) fn list<'a>(&self, response: &'a Value, name: &str) -> Result<&'a [Value], ProgramError> {
        let list = response.field(name).and_then(|value| match value {
            Value::Nil => Some(&[][..]),
            other => other.as_list(),
        });
        list.ok_or_else(|| self.refuse(&format!("{name:?} must be a list"), response))
    }

    /// The error for a response that the second process did not repeat.
    pub(super) fn differs(&self, first: &str, second: &str) -> ProgramError {
        ProgramError::NotDeterministic {
            request: self.quoted(),
            first: shortened(first),
            second: shortened(second),
        }
    }
}

pub(super) struct Process {
    child: Child,
    input: ChildStdin,
    output: ChildStdout,
    timeout: Duration,
    next_id: i64,
    /// The requests to send, of which the first `sent` bytes are written.
    outgoing: Vec<u8>,
    sent: usize,
    /// The bytes that were read and not yet returned as a line.
    incoming: Vec<u8>,
}

impl Process {
    /// Starts a process, and returns it with its first line.
    pub(super) fn start(mut command: Command, timeout: Duration) -> Result<(Process, String), ProgramError> {
        let name = command.get_program().display().to_string();
        let unstarted = |problem| ProgramError::Start {
            command: name.clone(),
            problem,
        };
        // The helper's folder is deleted when this function returns. That is safe, because a Python program has
        // imported the helper by the time it sends its greeting.
        let _helper = offer_python_helper(&mut command);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().map_err(unstarted)?;
        let mut process = Process {
            input: child.stdin.take().expect("it is piped"),
            output: child.stdout.take().expect("it is piped"),
            child,
            timeout,
            next_id: 0,
            outgoing: Vec::new(),
            sent: 0,
            incoming: Vec::new(),
        };
        fcntl(&process.input, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))
            .map_err(|errno| unstarted(errno.into()))?;
        let greeting = process.line(|| "its greeting".to_owned())?;
        Ok((process, greeting))
    }

    pub(super) fn call(&mut self, request: &Request) -> Result<Value, ProgramError> {
        Ok(self.exchange(std::slice::from_ref(request))?.remove(0))
    }

    /// Sends the requests without waiting in between, and returns their responses.
    pub(super) fn exchange(&mut self, requests: &[Request]) -> Result<Vec<Value>, ProgramError> {
        let ids = self.next_id..;
        self.next_id += requests.len() as i64;
        self.outgoing.drain(..std::mem::take(&mut self.sent));
        for (id, request) in ids.clone().zip(requests) {
            writeln!(self.outgoing, "{{\"id\":{id},{}}}", request.0).expect("a vector takes everything");
        }
        ids.zip(requests)
            .map(|(id, request)| self.response(id, request))
            .collect()
    }

    fn response(&mut self, id: i64, request: &Request) -> Result<Value, ProgramError> {
        let line = self.line(|| request.awaited())?;
        let refuse = |problem: &str| ProgramError::protocol(&request.awaited(), problem, &line);
        let response = Value::from_json(&line)
            .map_err(|problem| refuse(&format!("{problem} (write logs to standard error)")))?;
        if response.field("id") != Some(&Value::Int(id)) {
            return Err(refuse(&format!("expected an object whose \"id\" is {id}")));
        }
        match response.field("error").filter(|error| !error.is_nil()) {
            None => Ok(response),
            Some(error) => Err(ProgramError::Failed {
                request: request.quoted(),
                message: error.as_str().map_or_else(|| error.json_text(), str::to_owned),
            }),
        }
    }

    /// Reads the next line, and writes pending requests meanwhile.
    fn line(&mut self, awaited: impl Fn() -> String) -> Result<String, ProgramError> {
        let started = Instant::now();
        let mut searched = 0;
        loop {
            if let Some(length) = memchr::memchr(b'\n', &self.incoming[searched..]) {
                let line = String::from_utf8(self.incoming[..searched + length].to_vec());
                self.incoming.drain(..=searched + length);
                return line.map_err(|error| {
                    let sent = String::from_utf8_lossy(error.as_bytes());
                    ProgramError::protocol(&awaited(), "the line is not UTF-8", &sent)
                });
            }
            searched = self.incoming.len();
            if searched > LONGEST {
                let sent = String::from_utf8_lossy(&self.incoming[..1024]);
                return Err(ProgramError::protocol(
                    &awaited(),
                    "the line exceeds 64 MiB",
                    &sent,
                ));
            }
            let Some(left) = self.timeout.checked_sub(started.elapsed()) else {
                return Err(ProgramError::Hung {
                    awaited: awaited(),
                    timeout: self.timeout,
                });
            };
            if let Err(error) = self.transfer(left) {
                return Err(ProgramError::Crashed {
                    awaited: awaited(),
                    status: self.status().unwrap_or_else(|| error.to_string()),
                });
            }
        }
    }

    /// Writes what the pipe takes, then waits up to `limit` for output or for room to write more.
    fn transfer(&mut self, limit: Duration) -> io::Result<()> {
        if self.sent < self.outgoing.len() {
            match self.input.write(&self.outgoing[self.sent..]) {
                Ok(count) => self.sent += count,
                Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
                Err(error) => return Err(error),
            }
        }
        let mut pipes = [
            PollFd::new(self.output.as_fd(), PollFlags::POLLIN),
            PollFd::new(self.input.as_fd(), PollFlags::POLLOUT),
        ];
        let watched = 1 + usize::from(self.sent < self.outgoing.len());
        let limit = PollTimeout::try_from(limit).unwrap_or(PollTimeout::MAX);
        match poll(&mut pipes[..watched], limit) {
            Ok(_) | Err(Errno::EINTR) => {}
            Err(errno) => return Err(errno.into()),
        }
        if pipes[0].any() == Some(true) {
            let mut buffer = [0; 8192];
            match self.output.read(&mut buffer)? {
                0 => return Err(io::Error::other("it closed its output")),
                count => self.incoming.extend_from_slice(&buffer[..count]),
            }
        }
        Ok(())
    }

    /// The exit status, if the process exits soon.
    fn status(&mut self) -> Option<String> {
        let started = Instant::now();
        while started.elapsed() < EXITING {
            if let Some(status) = self.child.try_wait().ok()? {
                return Some(status.to_string());
            }
            thread::sleep(Duration::from_millis(2));
        }
        None
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Both fail only if the process is already gone.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Appends a temporary folder with the Python helper to the command's `PYTHONPATH`. A failure is not an error, since
/// most programs can do without, and Python itself reports a missing module.
fn offer_python_helper(command: &mut Command) -> Option<TempDir> {
    const SOURCE: &str = include_str!("../../../clients/python/ordeal_workload.py");
    let folder = tempfile::Builder::new()
        .prefix("ordeal-helper-")
        .permissions(fs::Permissions::from_mode(0o700))
        .tempdir()
        .ok()?;
    fs::write(folder.path().join("ordeal_workload.py"), SOURCE).ok()?;
    let before = match command.get_envs().find(|(name, _)| *name == "PYTHONPATH") {
        Some((_, value)) => value.map(ToOwned::to_owned),
        None => env::var_os("PYTHONPATH"),
    };
    let paths = before
        .iter()
        .flat_map(env::split_paths)
        .chain([folder.path().to_owned()]);
    command.env("PYTHONPATH", env::join_paths(paths).ok()?);
    Some(folder)
}
