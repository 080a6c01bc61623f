//! The commands of the `kvnode` program, and their help.

use std::path::PathBuf;

use clap::{Parser, Subcommand};
use clap_complete::Shell;

use super::shards::ShardCommand;
use super::{AdminCommand, NodeArgs};
use crate::backup::args::{BackupArgs, RestoreArgs};
use crate::bench::Benchmark;
use crate::secure::access::{AccessArgs, NodesArgs};
use crate::secure::tokens::Role;

/// A Raft-replicated HTTP key-value store.
///
/// Start every node with the same --cluster. The cluster bootstraps itself on the first start; restart a node
/// with the same flags.
#[derive(Debug, Parser)]
#[command(name = "kvnode", version = crate::VERSION, args_conflicts_with_subcommands = true)]
pub(super) struct Arguments {
    /// Without a command, the program runs a node.
    #[command(subcommand)]
    pub(super) command: Option<Command>,
    #[command(flatten)]
    pub(super) node: NodeArgs,
}

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Check a node's health: exit 0 if it responds, 1 if not.
    Health {
        /// The node's URL.
        #[arg(long, default_value = "http://127.0.0.1:8000")]
        url: String,
        #[command(flatten)]
        access: AccessArgs,
    },
    /// Read and write keys: run one command, or start an interactive prompt.
    ///
    /// The prompt's history is saved in kvnode/history under $XDG_STATE_HOME or ~/.local/state. Lines that
    /// start with a space are not saved.
    Client {
        #[command(flatten)]
        nodes: NodesArgs,
        /// Make `get` print the value alone instead of JSON.
        #[arg(long)]
        raw: bool,
        /// The command: get K, set K=V, cas K OLD NEW, append K V, delete K, scan, watch, status, members.
        #[arg(trailing_var_arg = true)]
        words: Vec<String>,
    },
    /// Manage a cluster's membership, leadership, snapshots and shards.
    Admin {
        #[command(flatten)]
        nodes: NodesArgs,
        #[command(subcommand)]
        command: Admin,
    },
    /// Benchmark kvnode on this machine, and compare its throughput with etcd's.
    #[command(after_help = "Examples:
  kvnode bench --connections 16 --seconds 10
  kvnode bench --connections 64 --repeat 5 --baseline old/kvnode
  kvnode bench --figure disk                          # 10 million writes: half an hour
  kvnode bench --figure disk --overwrites 200000      # a quick version of the same
  kvnode bench --figure steady,availability --load-seconds 20
  kvnode bench --figure half-load --load-seconds 20   # latency and follower lag
  kvnode bench --figure shards,move --connections 64,256
  kvnode bench --figure failover,start --rounds 10")]
    Bench(Benchmark),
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
    /// Print a completion script for a shell.
    Completion {
        /// The shell to generate completions for.
        shell: Shell,
    },
    /// List the bugs planted in this build, one name per line.
    #[cfg(feature = "planted-bugs")]
    Bugs,
}

#[derive(Debug, Subcommand)]
pub(super) enum Admin {
    #[command(flatten)]
    Cluster(AdminCommand),
    #[command(flatten)]
    Shards(ShardCommand),
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    fn parse(line: &str) -> Result<Option<Command>, clap::Error> {
        Arguments::try_parse_from(line.split(' ')).map(|arguments| arguments.command)
    }

    #[test]
    fn the_command_line_is_well_formed() {
        Arguments::command().debug_assert();
    }

    #[test]
    fn bench_durations_keep_their_fractions() {
        let benchmark = format!("{:?}", parse("kvnode bench --seconds 1.5s").unwrap());
        assert!(
            benchmark.contains("seconds: Seconds(1.5s)") && benchmark.contains("load_seconds: Seconds(600s)"),
            "{benchmark}"
        );
    }

    #[test]
    fn a_wrong_command_line_is_reported_in_one_line() {
        for (typed, expected) in [
            ("kvnode --prot 7", "unexpected argument '--prot'"),
            ("kvnode frobnicate", "unrecognized subcommand 'frobnicate'"),
        ] {
            let line = short_help::one_line(&parse(typed).expect_err("refused"));
            assert!(line.contains(expected), "{line}");
            assert!(!line.contains('\n') && !line.contains("Usage"), "{line}");
        }
    }
}
