//! The process of one Maelstrom node, and its standard input and output.

use std::fs::OpenOptions;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use nemesis::fault::node::EndStatus;
use nemesis::{BackendError, NodeId, NodeState, ProcessTree};
use parking_lot::{Condvar, Mutex};

use super::{Message, Network};

/// How long a signal may take to have its effect.
const PATIENCE: Duration = Duration::from_secs(10);
/// The longest accepted line, in bytes, so that a broken node cannot exhaust the runner's memory.
const LONGEST_LINE: u64 = 4 << 20;

/// What a node is started from.
#[derive(Debug)]
pub(super) struct Start {
    pub(super) id: NodeId,
    /// Program and arguments.
    pub(super) words: Vec<String>,
    pub(super) env: Vec<(String, String)>,
    pub(super) dir: PathBuf,
    /// Where its standard error goes.
    pub(super) log: PathBuf,
    /// The `init` message.
    pub(super) hello: Message,
}

/// A node's process.
#[derive(Debug)]
pub(super) struct Process {
    start: Start,
    network: Arc<Network>,
    tree: ProcessTree,
    life: Arc<(Mutex<Life>, Condvar)>,
}

#[derive(Debug)]
enum Life {
    Alive { pid: i32, asked: bool },
    Dead { asked: bool, status: Option<EndStatus> },
}

impl Process {
    pub(super) fn new(start: Start, network: Arc<Network>) -> Self {
        let dead = Life::Dead {
            asked: true,
            status: None,
        };
        Self {
            start,
            network,
            tree: ProcessTree::default(),
            life: Arc::new((Mutex::new(dead), Condvar::new())),
        }
    }

    pub(super) fn id(&self) -> &NodeId {
        &self.start.id
    }

    pub(super) fn log(&self) -> &Path {
        &self.start.log
    }

    /// Starts the process unless it is running, and sends it the `init` message.
    pub(super) fn start(&self) -> Result<(), BackendError> {
        let mut life = self.life.0.lock();
        if matches!(*life, Life::Alive { .. }) {
            return Ok(());
        }
        let mut child = self.spawn().map_err(|error| BackendError::Start {
            node: self.start.id.clone(),
            why: format!("{}: {error}", self.start.words[0]),
            log: String::new(),
        })?;
        let pid = i32::try_from(child.id()).expect("a pid fits in an i32");
        *life = Life::Alive { pid, asked: false };
        let (input, lines) = channel();
        // Queue `init` before connecting the node: the protocol requires it to be the first message.
        let _ = input.send(self.start.hello.line());
        self.network.plug_in(&self.start.id, input);
        let stdin = child.stdin.take().expect("piped");
        let stdout = child.stdout.take().expect("piped");
        let thread = |what: &str| std::thread::Builder::new().name(format!("{}-{what}", self.start.id));
        let failed = || BackendError::system(format!("starting a thread for node {}", self.start.id));
        thread("in")
            .spawn(move || write_lines(stdin, &lines))
            .map_err(failed())?;
        let (network, id) = (self.network.clone(), self.start.id.clone());
        thread("out")
            .spawn(move || listen(stdout, &network, &id))
            .map_err(failed())?;
        drop(life);
        let (network, id, life) = (self.network.clone(), self.start.id.clone(), self.life.clone());
        thread("end")
            .spawn(move || wait_for_end(child, &network, &id, &life))
            .map_err(failed())?;
        Ok(())
    }

    fn spawn(&self) -> std::io::Result<Child> {
        nemesis::os::node_log::mark_restart(&self.start.log);
        let log = OpenOptions::new()
            .create(true)
            .append(true)
            .open(&self.start.log)?;
        let mut command = Command::new(&self.start.words[0]);
        self.tree.prepare(&mut command);
        command
            .args(&self.start.words[1..])
            .envs(self.start.env.iter().cloned())
            .current_dir(&self.start.dir)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(log)
            .spawn()
    }

    /// The state of the process.
    pub(super) fn state(&self) -> NodeState {
        match *self.life.0.lock() {
            Life::Dead { asked, status } => NodeState::Dead { asked, status },
            Life::Alive { pid, .. } if self.tree.is_paused(pid) => NodeState::Paused,
            Life::Alive { .. } => NodeState::Running,
        }
    }

    /// Sends SIGKILL to the process and its descendants, and waits until they have exited.
    pub(super) fn kill(&self) -> Result<(), BackendError> {
        let mut life = self.life.0.lock();
        if let Life::Alive { pid, asked } = &mut *life {
            // Set before the signal, so that the exit is not mistaken for a crash.
            *asked = true;
            self.tree.kill(Some(*pid)).map_err(self.refused("SIGKILL"))?;
            let alive = |life: &mut Life| matches!(life, Life::Alive { .. });
            if self.life.1.wait_while_for(&mut life, alive, PATIENCE).timed_out() {
                return Err(self.late("the exit"));
            }
        }
        drop(life);
        self.until("the exit of the child processes", || {
            self.tree.kill(None).map_err(self.refused("SIGKILL"))
        })
    }

    /// Sends SIGSTOP or SIGCONT to the process and its descendants, and waits until that has taken effect.
    pub(super) fn set_paused(&self, paused: bool) -> Result<(), BackendError> {
        self.until(if paused { "the pause" } else { "the resumption" }, || {
            let Life::Alive { pid, .. } = *self.life.0.lock() else {
                return Err(BackendError::Refused {
                    what: format!("node {}", self.start.id),
                    message: "it is not running; start it with `nemesis restart`".into(),
                });
            };
            match paused {
                true => self.tree.pause(pid).map_err(self.refused("SIGSTOP"))?,
                false => self.tree.resume(pid).map_err(self.refused("SIGCONT"))?,
            }
            Ok(self.tree.is_paused(pid) == paused)
        })
    }

    fn until(&self, what: &str, done: impl Fn() -> Result<bool, BackendError>) -> Result<(), BackendError> {
        let deadline = Instant::now() + PATIENCE;
        while !done()? {
            if Instant::now() > deadline {
                return Err(self.late(what));
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        Ok(())
    }

    fn refused(&self, signal: &str) -> impl FnOnce(std::io::Error) -> BackendError {
        BackendError::system(format!("{signal} to node {}", self.start.id))
    }

    fn late(&self, what: &str) -> BackendError {
        BackendError::Late {
            what: format!("{what} of node {}", self.start.id),
            waited: PATIENCE,
        }
    }
}

/// Writes the network's messages to the node until either side closes.
fn write_lines(mut stdin: impl Write, lines: &Receiver<String>) {
    for line in lines {
        if writeln!(stdin, "{line}").and_then(|()| stdin.flush()).is_err() {
            return;
        }
    }
}

/// Forwards the node's messages until it exits. Malformed lines are dropped, with a warning for the first.
fn listen(stdout: impl std::io::Read, network: &Arc<Network>, id: &NodeId) {
    use std::io::Read;
    let mut reader = BufReader::new(stdout);
    let mut said = false;
    loop {
        let mut line = Vec::new();
        match reader.by_ref().take(LONGEST_LINE).read_until(b'\n', &mut line) {
            Ok(0) | Err(_) => return,
            Ok(_) => {}
        }
        match serde_json::from_slice::<Message>(&line) {
            Ok(message) => network.heard(id, message),
            Err(error) if !std::mem::replace(&mut said, true) => {
                let shown = String::from_utf8_lossy(&line)
                    .chars()
                    .take(120)
                    .collect::<String>();
                tracing::warn!(
                    "node {id} wrote a line that is not a Maelstrom message ({error}): {}; write debug output \
                     to standard error",
                    shown.trim_end()
                );
            }
            Err(_) => {}
        }
    }
}

fn wait_for_end(mut child: Child, network: &Network, id: &NodeId, life: &(Mutex<Life>, Condvar)) {
    let status = child.wait().ok().and_then(|status| {
        let code = status.code().map(EndStatus::Exited);
        code.or(status.signal().map(EndStatus::Signaled))
    });
    network.unplug(id);
    let mut now = life.0.lock();
    let asked = matches!(*now, Life::Alive { asked: true, .. });
    *now = Life::Dead { asked, status };
    life.1.notify_all();
}
