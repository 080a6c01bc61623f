//! The released types of the command line, for programs that embed `kvnode`. The program itself parses its arguments
//! with the types in `command.rs`, which take only the flags of `bench` from here.

use std::path::PathBuf;

use clap::{Parser, Subcommand};

use super::{AdminCommand, NodeArgs};
use crate::backup::args::{BackupArgs, RestoreArgs};
use crate::bench::Figure;
use crate::config::duration::Seconds;
use crate::secure::access::{AccessArgs, NodesArgs};
use crate::secure::tokens::Role;

/// A Raft-replicated HTTP key-value store.
///
/// Start every node with the same --cluster. The cluster bootstraps itself on the first start; restart a node
/// with the same flags.
#[derive(Debug, Parser)]
#[command(name = "kvnode", version = crate::VERSION, args_conflicts_with_subcommands = true)]
pub struct Cli {
    /// What to do instead of running a node.
    #[command(subcommand)]
    pub action: Option<Action>,
    /// How to run a node.
    #[command(flatten)]
    pub node: NodeArgs,
}

/// Things other than running a node.
#[derive(Debug, Subcommand)]
pub enum Action {
    /// Check a node's health: exit 0 if it responds, 1 if not.
    Health {
        /// The node's URL.
        #[arg(long, default_value = "http://127.0.0.1:8000")]
        url: String,
        /// Credentials.
        #[command(flatten)]
        access: AccessArgs,
    },
    /// Read and write keys: run one command, or start an interactive prompt.
    Client {
        /// Nodes to contact.
        #[command(flatten)]
        nodes: NodesArgs,
        /// The command: get K, set K=V, cas K OLD NEW, append K V, delete K, scan, watch, status, members.
        #[arg(trailing_var_arg = true)]
        words: Vec<String>,
    },
    /// Manage a cluster's membership, leadership, snapshots and shards.
    Admin {
        /// Nodes to contact.
        #[command(flatten)]
        nodes: NodesArgs,
        /// What to do.
        #[command(subcommand)]
        command: AdminCommand,
    },
    /// Benchmark kvnode on this machine, and compare its throughput with etcd's.
    Bench {
        /// Length of each measurement for throughput and shards, such as 5 (seconds), 500ms or 1m30s.
        #[arg(long, default_value_t = 5, value_name = "DURATION", value_parser = whole_seconds)]
        seconds: u64,
        /// Comma-separated connection counts for throughput and shards.
        #[arg(long, default_value = "1,16,64,256", value_delimiter = ',')]
        connections: Vec<usize>,
        /// The etcd executable. The comparison is skipped if it cannot be started.
        #[arg(long, default_value = "etcd")]
        etcd: PathBuf,
        /// Comma-separated measurements to run.
        #[arg(long, value_enum, default_value = "throughput", value_delimiter = ',')]
        figure: Vec<Figure>,
        /// Number of repetitions for start, and of failovers for failover and move.
        #[arg(long, default_value_t = 50)]
        rounds: usize,
        /// Number of keys for restart.
        #[arg(long, default_value_t = 1_000_000)]
        keys: usize,
        /// Number of writes for disk.
        #[arg(long, default_value_t = 10_000_000)]
        overwrites: usize,
        /// Number of connections for idle.
        #[arg(long, default_value_t = 10_000)]
        idle: usize,
        /// Length of the load for steady, half-load and availability, such as 600 (seconds) or 10m.
        #[arg(long, default_value_t = 600, value_name = "DURATION", value_parser = whole_seconds)]
        load_seconds: u64,
    },
    /// Back up a running cluster, or list or verify backups.
    Backup(Box<BackupArgs>),
    /// Restore a backup into the data directory of a new single-node cluster.
    Restore(Box<RestoreArgs>),
    /// Generate a bearer token. Prints the token on stdout, and its line for the --tokens file on stderr.
    Token {
        /// What the token allows.
        role: Role,
    },
    /// Describe and verify the data directory of a stopped node.
    Inspect {
        /// The data directory.
        directory: PathBuf,
    },
    /// List the bugs planted in this build, one name per line.
    #[cfg(feature = "planted-bugs")]
    Bugs,
}

/// A duration rounded up to fit the released `u64` fields of `Action::Bench`. `Benchmark` reads the exact value.
fn whole_seconds(text: &str) -> Result<u64, String> {
    text.parse().map(Seconds::ceil)
}
