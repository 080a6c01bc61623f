//! Command-line arguments.

use std::path::PathBuf;

use clap::{Parser, Subcommand, ValueEnum};

use crate::backend::kubernetes::{PodFlags, Role};
use crate::backend::lab::Net;
use crate::fault::link::{Bandwidth, Distribution, Probability};
use crate::fault::record::FaultId;
use crate::fault::target::Target;
use crate::fault::{FilePattern, MembershipChange};
use units::Span;

/// Inject faults into a running cluster, verify that they took effect, and undo them.
#[derive(Debug, Parser)]
#[command(
    name = "nemesis",
    version,
    mut_args = |arg: clap::Arg| if arg.is_positional() { arg } else { arg.global(true) },
    after_help = "Examples:\n  nemesis                          show the cluster's status\n  nemesis partition halves         split the cluster in two\n  nemesis partition n1,n2/n3,n4,n5 --for 10s\n  nemesis kill leader\n  nemesis heal\n  nemesis kill etcd-1 --for 10s --namespace test --selector app=etcd\n\nExit codes: 0 done and verified; 1 done, but verification failed; 254 bad input; 255 error."
)]
pub(super) struct Args {
    /// The cluster's cluster.json, or its directory [default: store/current in this directory or a parent]
    #[arg(long, global = true, value_name = "PATH")]
    pub(super) cluster: Option<PathBuf>,
    /// Target this Docker Compose project instead of a cluster.json
    #[arg(long, global = true, value_name = "NAME", conflicts_with = "cluster")]
    pub(super) project: Option<String>,
    /// Print results as JSON
    #[arg(long, global = true)]
    pub(super) json: bool,
    /// Show what would be done without doing it
    #[arg(long, global = true)]
    pub(super) dry_run: bool,
    #[command(flatten)]
    pub(super) pods: PodFlags,
    #[command(subcommand)]
    pub(super) verb: Option<Verb>,
}

/// How long a fault lasts.
#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub(super) struct Lasting {
    /// Undo the fault automatically after this time (30, 500ms, 1m30s), even after this command exits
    #[arg(long = "for", value_name = "TIME")]
    pub(super) lasting: Option<Span>,
}

/// The arguments of a fault that needs only its nodes.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct Aimed {
    /// Node names (n1,n3), or one, minority, majority, all, leader, followers
    pub(super) target: Target,
    #[command(flatten)]
    pub(super) lasting: Lasting,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum Way {
    /// Drop packets sent by the first group
    Out,
    /// Drop packets sent to the first group
    In,
}

#[derive(Clone, Debug, Subcommand)]
pub(super) enum Verb {
    /// Show node states, connectivity, the leader and active faults
    #[command(after_help = "Example: nemesis status --json")]
    Status,
    /// Show the status repeatedly
    #[command(after_help = "Example: nemesis watch --every 500ms")]
    Watch {
        /// Refresh interval
        #[arg(long, default_value = "1s")]
        every: Span,
    },
    /// Partition the network
    #[command(
        after_help = "Examples:\n  nemesis partition one n2 --one-way\n  nemesis partition n1,n2/n3,n4,n5 --for 10s"
    )]
    Partition {
        /// one [NODE], minority, halves, majority, majorities-ring, bridge, leader, random, or groups like n1,n2/n3,n4,n5
        #[arg(required = true, value_name = "SPEC")]
        spec: Vec<String>,
        /// Cut one direction only: packets from the first group (out) or to it (in)
        #[arg(long, value_name = "out|in", num_args = 0..=1, require_equals = true, default_missing_value = "out")]
        one_way: Option<Way>,
        #[command(flatten)]
        lasting: Lasting,
    },
    /// Partition and reconnect the network repeatedly
    #[command(after_help = "Example: nemesis flap halves --down 300ms --up 1s --for 30s")]
    Flap {
        /// The partition's shape; see `nemesis partition --help`
        #[arg(required = true, value_name = "SPEC")]
        spec: Vec<String>,
        /// How long each partition lasts
        #[arg(long, default_value = "300ms")]
        down: Span,
        /// Time between partitions
        #[arg(long, default_value = "300ms")]
        up: Span,
        #[command(flatten)]
        lasting: Lasting,
    },
    /// Delay, drop, duplicate, reorder, corrupt or throttle packets between nodes
    #[command(
        after_help = "Examples:\n  nemesis links all all --delay 50ms --jitter 20ms\n  nemesis links leader all --loss 10% --for 20s\n  nemesis links n1 n2 --bandwidth 1mbit"
    )]
    Links {
        /// Senders: node names (n1,n3), or one, minority, majority, all, leader, followers
        from: Target,
        /// Receivers, in the same form
        to: Target,
        /// Mean delay
        #[arg(long)]
        delay: Option<Span>,
        /// Variation of the delay around its mean
        #[arg(long, requires = "delay")]
        jitter: Option<Span>,
        /// Distribution of the delay: uniform, normal or pareto
        #[arg(long, requires = "jitter", default_value = "uniform", value_parser = distribution)]
        distribution: Distribution,
        /// Fraction of packets to drop (10% or 0.1)
        #[arg(long)]
        loss: Option<Probability>,
        /// Fraction of packets to duplicate
        #[arg(long)]
        duplicate: Option<Probability>,
        /// Fraction of packets to reorder
        #[arg(long)]
        reorder: Option<Probability>,
        /// Fraction of packets in which to flip one bit
        #[arg(long)]
        corrupt: Option<Probability>,
        /// Bandwidth limit (1mbit, 512kbit)
        #[arg(long)]
        bandwidth: Option<Bandwidth>,
        /// Now and then, stall one TCP connection for one to six times this long (lab only)
        #[arg(long)]
        stall: Option<Span>,
        /// Apply to the reverse direction too
        #[arg(long)]
        both: bool,
        #[command(flatten)]
        lasting: Lasting,
    },
    /// Kill nodes with SIGKILL; they stay down until healed, restarted or --for expires
    #[command(after_help = "Example: nemesis kill n3 --for 10s")]
    Kill(Aimed),
    /// Kill the leader, then the first node that becomes a candidate to replace it
    #[command(after_help = "Example: nemesis kill-election --for 10s")]
    KillElection {
        #[command(flatten)]
        lasting: Lasting,
    },
    /// Delete the nodes' pods in Kubernetes, and wait until they are replaced
    #[command(after_help = "Example: nemesis delete-pod etcd-1 --namespace test --selector app=etcd")]
    DeletePod {
        /// Pod names (etcd-0,etcd-2), or one, minority, majority, all
        target: Target,
    },
    /// Stop nodes gracefully, with SIGTERM
    #[command(after_help = "Example: nemesis stop leader --for 5s")]
    Stop(Aimed),
    /// Stop nodes gracefully; they start again with their next version
    #[command(after_help = "Example: nemesis upgrade one --for 1s")]
    Upgrade(Aimed),
    /// Stop nodes gracefully; they start again with their previous version
    #[command(after_help = "Example: nemesis downgrade one --for 1s")]
    Downgrade(Aimed),
    /// Kill nodes and delete their data permanently, without removing them from the cluster
    #[command(
        after_help = "Outside the lab, it lists the data first, and needs --yes or a confirmation on the terminal. External and shared volumes are kept.\n\nExample: nemesis wipe n1 --for 1s"
    )]
    Wipe(Aimed),
    /// Pause nodes with SIGSTOP; they keep their memory and sockets but stop responding
    #[command(after_help = "Example: nemesis pause leader --for 5s")]
    Pause(Aimed),
    /// Resume paused nodes with SIGCONT, including nodes that another tool paused
    #[command(after_help = "Example: nemesis resume all")]
    Resume {
        /// Node names (n1,n3), or one, minority, majority, all, leader, followers
        target: Target,
    },
    /// Kill nodes with SIGKILL and start them again; also starts dead nodes
    #[command(after_help = "Examples:\n  nemesis restart n3\n  nemesis restart all --rolling 2s")]
    Restart {
        /// Node names (n1,n3), or one, minority, majority, all, leader, followers
        target: Target,
        /// Restart one node at a time, at this interval
        #[arg(long, value_name = "TIME")]
        rolling: Option<Span>,
    },
    /// Kill and restart nodes repeatedly
    #[command(after_help = "Example: nemesis crash-loop n2 --up 1s --down 500ms --for 20s")]
    CrashLoop {
        /// Node names (n1,n3), or one, minority, majority, all, leader, followers
        target: Target,
        /// How long the nodes run in each cycle
        #[arg(long, default_value = "1s")]
        up: Span,
        /// How long they stay down in each cycle
        #[arg(long, default_value = "500ms")]
        down: Span,
        #[command(flatten)]
        lasting: Lasting,
    },
    /// Kill nodes and discard their unsynced writes (requires a lab with simulated disks)
    #[command(after_help = "Example: nemesis power-failure all --torn --for 3s")]
    PowerFailure {
        /// Node names (n1,n3), or one, minority, majority, all, leader, followers
        target: Target,
        /// Tear writes: keep a random part of the unsynced changes
        #[arg(long)]
        torn: bool,
        #[command(flatten)]
        lasting: Lasting,
    },
    /// Make a disk full, failing, slow or corrupt (requires a lab with simulated disks)
    #[command(
        after_help = "Examples:\n  nemesis disk n1 full\n  nemesis disk leader error --fsync 20%\n  nemesis disk n2 slow --fsync-time 100ms\n  nemesis disk n3 bit-flip --bits 3"
    )]
    Disk {
        /// Node names (n1,n3), or one, minority, majority, all, leader, followers
        target: Target,
        #[command(subcommand)]
        disk: DiskVerb,
    },
    /// Make one file call, connection or thread of a node wait (requires a lab)
    #[command(
        after_help = "A file call requires simulated disks, and a function `workloads up --functions`.\n\nExamples:\n  nemesis hold leader before fsync '*.wal' --for 5s\n  nemesis hold n1 connection to n2 --for 2s --reset"
    )]
    Hold {
        /// Node names (n1,n3), or one, minority, majority, all, leader, followers
        target: Target,
        /// before|after write|fsync|rename|truncate|delete [FILES], connection [to NODES], or function NAME
        #[arg(required = true)]
        point: Vec<String>,
        /// Reset the connection when the hold ends, instead of delivering its bytes
        #[arg(long)]
        reset: bool,
        #[command(flatten)]
        lasting: Lasting,
    },
    /// Kill nodes and damage their data files; undoing restarts them but does not repair the files
    #[command(
        after_help = "Outside the lab, it lists the data first, and needs --yes or a confirmation on the terminal.\n\nExamples:\n  nemesis damage n1 truncate --bytes 100\n  nemesis damage leader bit-flip --bits 3 --for 5s"
    )]
    Damage {
        /// Node names (n1,n3), or one, minority, majority, all, leader, followers
        target: Target,
        /// Damage only the files that match this glob, such as '*.wal' (requires the lab)
        #[arg(long, global = true, value_name = "PATTERN")]
        files: Option<FilePattern>,
        #[command(subcommand)]
        damage: DamageVerb,
    },
    /// Skew the wall clock of nodes (requires a lab with --clocks)
    #[command(
        after_help = "Examples:\n  nemesis clock n1 jump --ms 60000\n  nemesis clock minority rate 1.5 --for 30s\n  nemesis clock one strobe --ms -500 --period 200ms"
    )]
    Clock {
        /// Node names (n1,n3), or one, minority, majority, all, leader, followers
        target: Target,
        #[command(subcommand)]
        clock: ClockVerb,
    },
    /// Change membership or leadership through the cluster's admin API
    #[command(
        after_help = "Examples:\n  nemesis member remove n3\n  nemesis member transfer n2\n  nemesis member replace n4"
    )]
    Member {
        /// The change to make
        change: MembershipChange,
        /// Node names (n1,n3), or one, minority, majority, all, leader, followers
        target: Target,
        #[command(flatten)]
        lasting: Lasting,
    },
    /// Undo one fault
    #[command(after_help = "Example: nemesis undo 3")]
    Undo {
        /// The fault's number, as shown by `nemesis status`
        #[arg(value_parser = |text: &str| text.trim_start_matches('#').parse().map(FaultId))]
        id: FaultId,
    },
    /// Undo all faults, including those left by a crashed run, and verify every node and link
    #[command(after_help = "Example: nemesis heal")]
    Heal,
    /// Generate a fault schedule from a seed and print it
    #[command(
        after_help = "Examples:\n  nemesis plan --preset hostile --length 60s --seed 7\n  nemesis plan --faults kill,partition --save > plan.json"
    )]
    Plan(PlanArgs),
    /// Run a saved fault schedule against the running cluster
    #[command(after_help = "Example: nemesis play plan.json")]
    Play {
        /// A plan file, as printed by `nemesis plan --save`
        file: PathBuf,
    },
    /// Check which faults this machine supports, and show how to enable the rest
    #[command(after_help = "Example: nemesis doctor")]
    Doctor,
    /// Run a program on every node of a lab (a local cluster in network namespaces) until Ctrl-C
    Lab(LabArgs),
    /// Print a completion script for a shell
    #[command(
        after_help = "Example: nemesis completion bash > ~/.local/share/bash-completion/completions/nemesis"
    )]
    Completion {
        /// The shell to generate it for
        shell: clap_complete::Shell,
    },
    /// Keep faults in place on containers or ssh hosts, and undo them when they expire (internal)
    #[command(hide = true)]
    Warden {
        /// The cluster, as a line of JSON
        site: String,
    },
    /// Inject faults inside a pod, as an ephemeral container (internal)
    #[command(hide = true)]
    Agent { role: Role },
}

#[derive(Clone, Debug, Subcommand)]
pub(super) enum DiskVerb {
    /// Fail every write that needs space with ENOSPC
    Full {
        #[command(flatten)]
        lasting: Lasting,
    },
    /// Fail reads, writes or fsyncs with EIO
    Error {
        /// Probability that a read fails (20% or 0.2)
        #[arg(long, default_value = "0%")]
        read: Probability,
        /// Probability that a write fails
        #[arg(long, default_value = "0%")]
        write: Probability,
        /// Probability that an fsync fails
        #[arg(long, default_value = "0%")]
        fsync: Probability,
        #[command(flatten)]
        lasting: Lasting,
    },
    /// Slow down fsync
    Slow {
        /// Extra latency of each fsync
        #[arg(long, default_value = "100ms")]
        fsync_time: Span,
        #[command(flatten)]
        lasting: Lasting,
    },
    /// Flip random bits in the data files; cannot be undone
    BitFlip {
        /// Number of bits to flip
        #[arg(long, default_value_t = 1)]
        bits: u32,
    },
}

#[derive(Clone, Debug, Subcommand)]
pub(super) enum DamageVerb {
    /// Truncate one random data file
    Truncate {
        /// Number of bytes to remove from its end
        #[arg(long, default_value_t = 64)]
        bytes: u64,
        #[command(flatten)]
        lasting: Lasting,
    },
    /// Flip random bits in the data files
    BitFlip {
        /// Number of bits to flip
        #[arg(long, default_value_t = 1)]
        bits: u32,
        #[command(flatten)]
        lasting: Lasting,
    },
}

#[derive(Clone, Debug, Subcommand)]
pub(super) enum ClockVerb {
    /// Shift the clock by a fixed offset
    Jump {
        /// Offset in milliseconds; a negative one sets the clock back
        #[arg(long, allow_negative_numbers = true)]
        ms: i64,
        #[command(flatten)]
        lasting: Lasting,
    },
    /// Make the clock run faster or slower
    Rate {
        /// Clock seconds per real second, from 0.01 to 100
        rate: f64,
        #[command(flatten)]
        lasting: Lasting,
    },
    /// Switch the clock between an offset and the true time, repeatedly
    Strobe {
        /// Offset in milliseconds
        #[arg(long, allow_negative_numbers = true)]
        ms: i64,
        /// Time between switches
        #[arg(long, default_value = "200ms")]
        period: Span,
        #[command(flatten)]
        lasting: Lasting,
    },
}

/// Arguments of `nemesis plan`.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct PlanArgs {
    /// A set of faults: gentle, standard, hostile, power, network or churn
    #[arg(long)]
    pub(super) preset: Option<String>,
    /// Comma-separated faults: partition, kill, pause, delay, ...
    #[arg(long, value_delimiter = ',')]
    pub(super) faults: Vec<String>,
    /// Length of the run
    #[arg(long, default_value = "30s")]
    pub(super) length: Span,
    /// Random seed; the same seed gives the same plan
    #[arg(long, default_value_t = 0)]
    pub(super) seed: u64,
    /// Maximum number of faults active at the same time
    #[arg(long)]
    pub(super) at_once: Option<usize>,
    /// Print the plan as JSON, for `nemesis play`
    #[arg(long)]
    pub(super) save: bool,
}

/// Arguments of `nemesis lab`.
#[derive(Clone, Debug, clap::Args)]
#[command(
    after_help = "The placeholders {node}, {address}, {data}, {nodes} and {addresses} in the program's arguments are replaced for each node.\n\nExample:\n  nemesis lab --nodes 3 --port 8000 -- python3 -m http.server 8000"
)]
pub(super) struct LabArgs {
    /// Number of nodes
    #[arg(long, default_value_t = 5)]
    pub(super) nodes: usize,
    /// Forward this port of every node to 127.0.0.1 on the host; may be repeated
    #[arg(long)]
    pub(super) port: Vec<u16>,
    /// First host port to forward from; 0 picks free ports
    #[arg(long, default_value_t = 0)]
    pub(super) host_port: u16,
    /// Directory for logs, data and the control socket
    #[arg(long, default_value = "store/current")]
    pub(super) dir: PathBuf,
    /// Random seed
    #[arg(long, default_value_t = 0)]
    pub(super) seed: u64,
    /// Network between the nodes: switch (in user space), iptables (a kernel bridge), or auto
    #[arg(long, default_value_t = Net::Auto)]
    pub(super) net: Net,
    /// Put each node's data directory on a simulated disk, for power failures and disk faults
    #[arg(long)]
    pub(super) disks: bool,
    /// Enable clock faults
    #[arg(long)]
    pub(super) clocks: bool,
    /// The program and its arguments
    #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
    pub(super) command: Vec<String>,
}

fn distribution(text: &str) -> Result<Distribution, String> {
    serde_json::from_value(text.into()).map_err(|_| "use uniform, normal or pareto".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_arguments_are_consistent() {
        use clap::CommandFactory as _;
        Args::command().debug_assert();
    }

    #[test]
    fn every_verb_shows_how_it_is_used_and_the_example_is_right() {
        use clap::CommandFactory as _;
        let mut examples = 0;
        for verb in Args::command()
            .get_subcommands()
            .filter(|verb| !verb.is_hide_set())
        {
            let help = verb.get_after_help().map(ToString::to_string).unwrap_or_default();
            assert!(help.contains("Example"), "{} has no example", verb.get_name());
            for line in help.split(['\n', ':']).map(str::trim) {
                let Some(line) = line
                    .split(" > ")
                    .next()
                    .filter(|line| line.starts_with("nemesis "))
                else {
                    continue;
                };
                examples += 1;
                let parsed = Args::try_parse_from(line.split(' '));
                assert!(parsed.is_ok(), "{line}: {}", parsed.expect_err("it is wrong"));
            }
        }
        assert!(examples >= 25, "only {examples} examples");
    }
}
