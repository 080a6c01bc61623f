//! What a lab node runs, and on what kind of disk.

use std::ffi::OsString;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use super::ErrorHook;
use crate::disk::{AtomicWrite, Rules};
use crate::fault::FilePattern;
use crate::fault::node::NodeId;

/// A program to run on a node, in the node's directory and network, with its output in the node's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Launch {
    /// The program.
    pub program: PathBuf,
    /// Its arguments.
    pub args: Vec<OsString>,
    /// Environment variables besides the inherited ones. Proxy variables are not inherited.
    pub env: Vec<(OsString, OsString)>,
    /// The user that it runs as, if not the lab's own.
    pub user: Option<String>,
    /// If set, these arguments replace `args` at the node's first start, and at the first start after a data wipe.
    pub first_args: Option<Vec<OsString>>,
}

impl Launch {
    /// A program with its arguments and additional environment.
    pub fn new(program: PathBuf, args: Vec<OsString>, env: Vec<(OsString, OsString)>) -> Launch {
        Launch {
            program,
            args,
            env,
            user: None,
            first_args: None,
        }
    }
}

impl fmt::Display for Launch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.program.display())?;
        let mut args = self.args.iter().map(|arg| arg.to_string_lossy());
        args.try_for_each(|arg| write!(f, " {}", arg.trim().replace('\n', "; ")))
    }
}

/// Everything that a node runs.
#[derive(Clone, Debug)]
pub struct Commands {
    /// Run in order before the node's first start, and again after its data was wiped. Each must succeed. What they
    /// write to a simulated disk is synced.
    pub prepare: Vec<Launch>,
    /// The processes of each version, which are started, paused and killed together. The first one leads their process
    /// group. When any of them exits, the node has exited, and the others are killed.
    pub versions: Vec<Vec<Launch>>,
}

impl From<Launch> for Commands {
    fn from(program: Launch) -> Commands {
        Commands {
            prepare: Vec::new(),
            versions: vec![vec![program]],
        }
    }
}

/// How a node's simulated disk behaves.
#[derive(Clone, Debug, Default)]
pub struct DiskSpec {
    /// What it guarantees about unsynced changes.
    pub rules: Rules,
    /// If set, it records the calls after [`Commands::prepare`], up to this many bytes.
    pub record_limit: Option<u64>,
    /// The size of the blocks that it writes atomically.
    pub atomic_write: AtomicWrite,
    /// The files that a power failure leaves as they are.
    pub spared: Vec<FilePattern>,
    /// Decides each call that can fail.
    pub errors: Option<ErrorHook>,
    /// Whether renames and deletions are intercepted, so that a hold can block one of them without blocking the other
    /// calls in the same folder.
    pub expects_holds: bool,
}

/// A mapping from a port on the host's loopback to a port of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Forwarding {
    /// The node's port.
    pub port: u16,
    /// The host's port; 0 selects any free port.
    pub host_port: u16,
}

/// A node to be run in the lab.
#[derive(Clone, Debug)]
pub struct NodeSpec {
    /// Its name.
    pub id: NodeId,
    /// What it runs. Node addresses are known in advance: see [`address_of`](super::address_of).
    pub commands: Commands,
    /// What it runs instead once its data was wiped.
    pub rejoin: Option<Commands>,
    /// How long each of [`Commands::prepare`] may take.
    pub prepare_within: Duration,
    /// Its working directory, created if missing.
    pub dir: PathBuf,
    /// Its data directory. Faults may damage the contents, and replacing the node deletes them. A simulated
    /// disk is mounted here.
    pub data: PathBuf,
    /// The file that its standard output and standard error are appended to.
    pub log: PathBuf,
    /// Its simulated disk, if the lab has those.
    pub disk: DiskSpec,
    /// The ports to forward from the host's loopback.
    pub forward: Vec<Forwarding>,
    /// The ports of 127.0.0.1 on which the other nodes and the runner reach this node. Two nodes must not share one.
    pub localhost_ports: Vec<u16>,
    /// Whether its commands use its data directory as their working directory.
    pub runs_in_data: bool,
    /// Whether it stays stopped when the lab starts, until the caller starts it through the backend.
    pub is_deferred: bool,
    /// The pattern of the functions to trace, so that they can be held.
    pub functions: Option<String>,
}

impl NodeSpec {
    /// A node whose data and log are in `dir`.
    pub fn new(id: NodeId, dir: PathBuf, commands: impl Into<Commands>) -> NodeSpec {
        NodeSpec {
            id,
            commands: commands.into(),
            rejoin: None,
            prepare_within: Duration::from_secs(30),
            data: dir.join("data"),
            log: dir.join("node.log"),
            dir,
            disk: DiskSpec::default(),
            forward: Vec::new(),
            localhost_ports: Vec::new(),
            runs_in_data: false,
            is_deferred: false,
            functions: None,
        }
    }

    /// The first process of its first version.
    pub fn main(&mut self) -> &mut Launch {
        &mut self.commands.versions[0][0]
    }

    /// Makes its first start like a restart: it is not deferred, and has the usual arguments.
    pub fn start_as_restarted(&mut self) {
        self.is_deferred = false;
        for launch in &mut self.commands.versions[0] {
            launch.first_args = None;
        }
    }
}
