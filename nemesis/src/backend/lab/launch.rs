//! What a lab node runs besides the program of its [`NodeSpec`](super::NodeSpec).

use std::ffi::OsString;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use crate::disk::Rules;
use crate::disk::internal::AtomicWrite;
use crate::fault::FilePattern;

/// A program to run on a node, in the node's directory and network, with its output in the node's log.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Launch {
    /// The program.
    pub program: PathBuf,
    /// Its arguments.
    pub args: Vec<OsString>,
    /// Environment variables besides the inherited ones.
    pub env: Vec<(OsString, OsString)>,
    /// The user that it runs as, if not the lab's own.
    pub(super) user: Option<String>,
    /// If set, these arguments replace `args` at the node's first start, and at the first start after a data wipe.
    pub(super) first_args: Option<Vec<OsString>>,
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

/// The additional processes of a node, and the commands that initialise it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeExtras {
    /// Started, paused and killed together with the node's program. When any of them exits, the node has exited, and the
    /// others are killed.
    pub processes: Vec<Launch>,
    /// Run in order before the node's first start, and again after its data was wiped. Each must succeed. What they
    /// write to a simulated disk is synced.
    pub prepare: Vec<Launch>,
    /// How long each of `prepare` may take.
    pub prepare_within: Duration,
    /// For each later version of the node, all of its processes. The first one replaces the node's program.
    pub upgrades: Vec<Vec<Launch>>,
    /// The rules of its simulated disk.
    pub disk_rules: Rules,
    /// If set, its simulated disk records the calls after `prepare`, up to this many bytes.
    pub record_limit: Option<u64>,
    pub(super) atomic_write: AtomicWrite,
    /// The files that a power failure leaves as they are.
    pub(super) spared: Vec<FilePattern>,
    pub(super) errors: Option<super::error_hook::ErrorHook>,
    /// What it runs instead once its data was wiped.
    pub(super) rejoin: Option<Commands>,
    /// The user of the node's program.
    pub(super) user: Option<String>,
    /// If set, these arguments replace the usual ones of the node's program at its first start, and at the first start
    /// after a data wipe.
    pub(super) first_args: Option<Vec<OsString>>,
    /// The ports of 127.0.0.1 on which the other nodes and the runner reach this node.
    pub(super) localhost_ports: Vec<u16>,
    /// Whether the node's commands use its data directory as their working directory.
    pub(super) runs_in_data: bool,
    /// Whether the node stays stopped when the lab starts, until the caller starts it.
    pub(super) is_deferred: bool,
    /// Whether its renames and deletions are intercepted, so that one can be held.
    pub(super) expects_holds: bool,
    /// The pattern of the functions to trace.
    pub(super) functions: Option<String>,
}

/// Everything that a node runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Commands {
    /// See [`NodeExtras::prepare`].
    pub(super) prepare: Vec<Launch>,
    /// For each version, the program that leads the process group, and the node's other processes.
    pub(super) versions: Vec<Vec<Launch>>,
}

impl Default for NodeExtras {
    fn default() -> NodeExtras {
        NodeExtras {
            processes: Vec::new(),
            prepare: Vec::new(),
            upgrades: Vec::new(),
            prepare_within: Duration::from_secs(30),
            disk_rules: Rules::default(),
            record_limit: None,
            atomic_write: AtomicWrite::default(),
            spared: Vec::new(),
            errors: None,
            rejoin: None,
            user: None,
            first_args: None,
            localhost_ports: Vec::new(),
            runs_in_data: false,
            is_deferred: false,
            expects_holds: false,
            functions: None,
        }
    }
}
