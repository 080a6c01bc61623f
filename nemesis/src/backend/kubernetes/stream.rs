//! JSON lines over `kubectl attach`, with a lease.
//!
//! The outer end, [`Stream`], sends an empty line every two seconds. The container's end, [`LeasedInput`], ends when the
//! stream is closed or silent, so that a container never outlives the command that started it by more than the lease.

use std::io::{self, BufRead, BufReader, ErrorKind, Write};
use std::process::{Child, ChildStdin, Stdio};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use nix::sys::signal::{SigSet, Signal};
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::kubectl::Kubectl;

const HEARTBEAT: Duration = Duration::from_secs(2);
/// How long a container waits for the next line before it treats its input as ended.
const LEASE: Duration = Duration::from_secs(20);
/// Like [`LEASE`], for the first line.
const FIRST_LEASE: Duration = Duration::from_secs(60);
/// How long a container may take to exit after its input is closed.
const CLOSING: Duration = Duration::from_secs(10);

/// The standard streams of a container that was started with `stdin` and `stdinOnce`.
#[derive(Debug)]
pub struct Stream {
    kubectl: Mutex<Child>,
    input: Arc<Mutex<Option<ChildStdin>>>,
    lines: Mutex<Receiver<String>>,
    stderr: Mutex<Option<JoinHandle<()>>>,
}

impl Stream {
    /// Attaches to a running container. `on_stderr` gets each line of its standard error, and of kubectl's.
    ///
    /// # Errors
    /// If kubectl cannot be started.
    pub fn attach(
        kubectl: &Kubectl,
        pod: &str,
        container: &str,
        mut on_stderr: impl FnMut(String) + Send + 'static,
    ) -> io::Result<Stream> {
        let mut command = kubectl.command(&["attach", pod, "--container", container, "--stdin", "--quiet"]);
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut child = command.spawn()?;
        let (stdout, stderr) = (
            child.stdout.take().expect("piped"),
            child.stderr.take().expect("piped"),
        );
        let (sender, lines) = channel();
        std::thread::spawn(move || lines_of(stdout).try_for_each(|line| sender.send(line)));
        let stderr = std::thread::spawn(move || lines_of(stderr).for_each(&mut on_stderr));
        let input = Arc::new(Mutex::new(child.stdin.take()));
        let beating = input.clone();
        std::thread::spawn(move || {
            while write_line(&beating, "").is_ok() {
                std::thread::sleep(HEARTBEAT);
            }
        });
        Ok(Stream {
            kubectl: Mutex::new(child),
            input,
            lines: Mutex::new(lines),
            stderr: Mutex::new(Some(stderr)),
        })
    }

    /// Sends one message.
    ///
    /// # Errors
    /// If the stream has ended.
    pub fn send(&self, message: &impl Serialize) -> io::Result<()> {
        write_line(&self.input, &serde_json::to_string(message)?)
    }

    /// The next message.
    ///
    /// # Errors
    /// `TimedOut`, `UnexpectedEof` at the end of the stream, or `InvalidData`.
    pub fn receive<T: DeserializeOwned>(&self, timeout: Duration) -> io::Result<T> {
        match self.lines.lock().recv_timeout(timeout) {
            Ok(line) => {
                serde_json::from_str(&line).map_err(|error| io::Error::new(ErrorKind::InvalidData, error))
            }
            Err(RecvTimeoutError::Timeout) => Err(io::Error::new(
                ErrorKind::TimedOut,
                format!("no response within {timeout:?}"),
            )),
            Err(RecvTimeoutError::Disconnected) => {
                Err(io::Error::new(ErrorKind::UnexpectedEof, "the connection ended"))
            }
        }
    }

    pub(super) fn is_open(&self) -> bool {
        matches!(self.kubectl.lock().try_wait(), Ok(None))
    }

    /// Closes the container's input, and waits until it has exited and its standard error is read.
    pub fn close(&self) {
        // Lock with a timeout, because a blocked writer holds the lock until kubectl is killed below.
        drop(self.input.try_lock_for(HEARTBEAT).map(|mut input| input.take()));
        let deadline = Instant::now() + CLOSING;
        while self.is_open() && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(10));
        }
        let mut kubectl = self.kubectl.lock();
        let _ = kubectl.kill();
        let _ = kubectl.wait();
        if let Some(reader) = self.stderr.lock().take() {
            while !reader.is_finished() && Instant::now() < deadline {
                std::thread::sleep(Duration::from_millis(1));
            }
        }
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.close();
    }
}

fn write_line(input: &Mutex<Option<ChildStdin>>, line: &str) -> io::Result<()> {
    let mut input = input.lock();
    let input = input.as_mut().ok_or(ErrorKind::BrokenPipe)?;
    input.write_all(format!("{line}\n").as_bytes())
}

fn lines_of(pipe: impl io::Read) -> impl Iterator<Item = String> {
    let lines = BufReader::new(pipe).split(b'\n').map_while(Result::ok);
    lines.map(|line| String::from_utf8_lossy(&line).into_owned())
}

/// The lines of standard input, until it is closed or the lease expires.
#[derive(Debug)]
pub struct LeasedInput {
    /// `None` marks the end of the input.
    lines: Receiver<Option<String>>,
    sender: Sender<Option<String>>,
    lease: Duration,
}

impl LeasedInput {
    /// Starts reading standard input.
    pub fn start() -> LeasedInput {
        let (sender, lines) = channel();
        let reader = sender.clone();
        std::thread::spawn(move || {
            lines_of(io::stdin())
                .map(Some)
                .chain([None])
                .try_for_each(|line| reader.send(line))
        });
        LeasedInput {
            lines,
            sender,
            lease: FIRST_LEASE,
        }
    }

    /// Like [`Self::start`], and SIGTERM ends it too. Call it before any thread is started.
    pub(super) fn until_terminated() -> io::Result<LeasedInput> {
        let signals = SigSet::from(Signal::SIGTERM);
        signals.thread_block()?;
        let input = LeasedInput::start();
        let sender = input.sender.clone();
        std::thread::spawn(move || signals.wait().map(|_| sender.send(None)));
        Ok(input)
    }
}

impl Iterator for LeasedInput {
    type Item = String;

    fn next(&mut self) -> Option<String> {
        loop {
            let line = self.lines.recv_timeout(self.lease).ok()??;
            self.lease = LEASE;
            if !line.is_empty() {
                return Some(line);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_input_skips_heartbeats_and_ends_in_silence() {
        let (sender, lines) = channel();
        let mut input = LeasedInput {
            lines,
            sender: sender.clone(),
            lease: FIRST_LEASE,
        };
        for line in ["", "a"] {
            sender.send(Some(line.to_owned())).expect("sent");
        }
        assert_eq!((input.next().as_deref(), input.lease), (Some("a"), LEASE));
        input.lease = Duration::from_millis(1);
        assert_eq!(input.next(), None);
    }
}
