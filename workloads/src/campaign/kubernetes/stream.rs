//! One `kubectl exec` of a pod's collector, read by a thread of its own.

use std::fs::{self, File};
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Stdio};
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use nemesis::backend::kubernetes::{Kubectl, KubectlError};
use parking_lot::Mutex;

use super::archive::unpack;
use super::manifest::CONTAINER;
use super::protocol::{HOME, Message, PodResult, Reply, SUBCOMMAND, VERSION, receive, send};

/// A collector sends a line every second. After this long without a byte, the connection is taken to be dead.
const SILENCE: Duration = Duration::from_secs(60);

pub(super) enum Event {
    Progress(String),
    /// An outcome whose archive, if it has one, is unpacked in `files`. The pod keeps it until `recorded` is used.
    Delivered {
        outcome: PodResult,
        files: PathBuf,
        recorded: Sender<()>,
    },
    /// An outcome whose archive was cut off.
    Truncated(PodResult),
    /// The last event of a stream. `error` is kubectl's, if the pod sent nothing.
    Closed {
        pod: String,
        error: Option<KubectlError>,
    },
    /// The results cannot be written, or the pod's output cannot be read.
    Failed(anyhow::Error),
}

/// Dropping it stops kubectl.
pub(super) struct Stream {
    child: Child,
    /// Since when the thread has been waiting for a byte.
    waiting: Arc<Mutex<Option<Instant>>>,
}

impl Stream {
    /// Starts collecting from `pod` into a folder in `incoming`. `done` has the keys that the pod need not run.
    pub(super) fn open(
        kubectl: &Kubectl,
        pod: &str,
        follow: bool,
        done: Vec<String>,
        incoming: &Path,
        events: Sender<Event>,
    ) -> Result<Self> {
        let mode = if follow { "follow" } else { "collect" };
        let container = format!("--container={CONTAINER}");
        let mut command = kubectl.command(&["exec", "--stdin", &container, pod, "--"]);
        command.args(["workloads", SUBCOMMAND, VERSION, mode, HOME]);
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut child = command.spawn().map_err(KubectlError::Missing)?;
        let waiting = Arc::new(Mutex::new(Some(Instant::now())));
        let mut reader = Reader {
            input: child.stdin.take().expect("piped"),
            output: BufReader::new(Timed(child.stdout.take().expect("piped"), waiting.clone())),
            files: incoming.join(pod),
            events,
            heard: false,
        };
        let mut stderr = child.stderr.take().expect("piped");
        let errors = std::thread::spawn(move || io::read_to_string(&mut stderr).unwrap_or_default());
        let pod = pod.to_owned();
        std::thread::spawn(move || {
            let last = match reader.read(done) {
                Err(error) => Event::Failed(error.context(format!("cannot collect from pod {pod}"))),
                Ok(()) => {
                    let error = || KubectlError::from_stderr("exec", &errors.join().unwrap_or_default());
                    let error = (!reader.heard).then(error);
                    Event::Closed { pod, error }
                }
            };
            let _ = reader.events.send(last);
        });
        Ok(Self { child, waiting })
    }

    /// Stops kubectl if the pod has been silent for too long, which leads to [`Event::Closed`].
    pub(super) fn close_if_silent(&mut self) {
        if self.waiting.lock().is_some_and(|since| since.elapsed() > SILENCE) {
            let _ = self.child.kill();
        }
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

struct Reader {
    input: ChildStdin,
    output: BufReader<Timed>,
    files: PathBuf,
    events: Sender<Event>,
    heard: bool,
}

impl Reader {
    /// Returns when the stream ends. A failed write needs no handling: the next read ends the stream.
    fn read(&mut self, done: Vec<String>) -> Result<()> {
        let _ = send(&mut self.input, &Reply::Done(done));
        while let Some(message) = receive(&mut self.output)? {
            self.heard = true;
            match message {
                Message::Progress(line) => drop(self.events.send(Event::Progress(line))),
                Message::PodResult(outcome) if !self.download(outcome.bytes)? => {
                    let _ = self.events.send(Event::Truncated(outcome));
                }
                Message::PodResult(outcome) => {
                    let ((recorded, is_recorded), files) = (channel(), self.files.clone());
                    let _ = self.events.send(Event::Delivered {
                        outcome,
                        files,
                        recorded,
                    });
                    if is_recorded.recv().is_err() {
                        break;
                    }
                    let _ = send(&mut self.input, &Reply::Recorded);
                }
            }
        }
        Ok(())
    }

    /// Unpacks the next `bytes` bytes, and returns whether all of them arrived.
    fn download(&mut self, bytes: u64) -> Result<bool> {
        let _ = fs::remove_dir_all(&self.files);
        if bytes == 0 {
            return Ok(true);
        }
        // Saved first, so that a broken connection is not mistaken for a full disk.
        let path = self.files.with_extension("gz");
        let mut archive = self.output.by_ref().take(bytes);
        let saved = File::create(&path).and_then(|mut file| io::copy(&mut archive, &mut file));
        let is_whole = saved.with_context(|| format!("cannot write {}", path.display()))? == bytes;
        if is_whole {
            unpack(File::open(&path)?, &self.files)?;
        }
        fs::remove_file(path)?;
        Ok(is_whole)
    }
}

/// A pipe that records since when a read has been blocked.
struct Timed(ChildStdout, Arc<Mutex<Option<Instant>>>);

impl Read for Timed {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        *self.1.lock() = Some(Instant::now());
        let read = self.0.read(buffer);
        *self.1.lock() = None;
        read
    }
}
