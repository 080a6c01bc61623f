//! The flags of `run`, and the value parsers that all commands share.

pub(super) mod jobs;
pub(super) mod placement;

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use clap::{Args, ValueEnum};
use nemesis::Span;
use nemesis::fault::FilePattern;

use self::jobs::JobOptions;
use self::placement::Placement;
use crate::finding::KnownBug;
use crate::generator::{Arrivals, KeyChoice};
use crate::record::traffic::Keep;
use crate::simulation::Branch;
use crate::system::planted_bugs::Bug;
use crate::system::{DurationRange, WEEK, is_workload_name};
use crate::workload::{AnyWorkload, Phase, Reserved, Weighed, Workload};

// The headings of `--help`. They are printed in the order of their first flags, after the common flags, which have none.
pub(super) const FAULTS: &str = "Faults";
pub(super) const LOAD: &str = "Load";
pub(super) const CLUSTER: &str = "Cluster";
pub(super) const CHECKING: &str = "Checking and results";
const SIMULATION: &str = "Simulation";

/// Where a cluster runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum ClusterKind {
    /// Local processes in Linux namespaces; needs no root and no other software.
    Lab,
    /// The containers of docker-compose.yml; needs Docker, and root for iptables.
    Docker,
}

/// Parses `--cluster`. `compose` and `kubernetes` map to [`ClusterKind::Docker`], and use the user's own containers.
/// [`Placement`](super::Placement) tells them apart, and `loopback` from `lab`.
fn cluster_kind() -> impl TypedValueParser<Value = ClusterKind> {
    let compose =
        PossibleValue::new("compose").help("The containers of your own --compose-file; needs the same");
    let kubernetes = PossibleValue::new("kubernetes")
        .help("The existing pods of --namespace and --selector; needs kubectl");
    let loopback = PossibleValue::new("loopback")
        .help("Plain processes behind TCP proxies; needs no namespaces, and has fewer faults");
    let kinds = ClusterKind::value_variants()
        .iter()
        .filter_map(ValueEnum::to_possible_value);
    PossibleValuesParser::new(kinds.chain([loopback, compose, kubernetes])).map(|name| match name.as_str() {
        "lab" | "loopback" => ClusterKind::Lab,
        _ => ClusterKind::Docker,
    })
}

/// Flags of `run`.
#[derive(Debug, Clone, Args)]
pub(crate) struct RunArgs {
    /// System under test: a built-in name (see `list`) or the path of a system file
    #[arg(long, default_value = "kvnode", value_name = "NAME|FILE")]
    pub system: String,
    /// Operations that the clients perform: a built-in workload (see `list`), or one of the system file. Default: that of
    /// the file, or else mix, or a simpler one if the system lacks its operations
    #[arg(long, default_value = "mix", hide_default_value = true, value_parser = workload, value_name = "NAME")]
    pub workload: AnyWorkload,
    /// Comma-separated faults, or `none`. Default: the standard set (see `list`)
    #[arg(long, value_delimiter = ',', value_name = "FAULT,...")]
    pub nemesis: Vec<String>,
    /// Duration of the load, such as 30, 30s or 1m30s. Without this flag the load is extended, up to 5m, if a slow
    /// system needs that long for all faults. With or without it, the load waits for the system to recover at the end
    #[arg(long, default_value = "30s", value_parser = duration, value_name = "TIME")]
    pub time_limit: Duration,
    /// Number of nodes. Default: the first number in `[scope]`. Without one, it is 5, or 1 if the system file does not
    /// say how nodes find each other
    #[arg(long, default_value_t = 5, hide_default_value = true, value_parser = clap::value_parser!(u8).range(1..=50), value_name = "N")]
    pub nodes: u8,
    /// Number of clients, spread over the nodes. The system file can set another default
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u16).range(1..=4096), value_name = "N")]
    pub concurrency: u16,
    /// Operations per second, across all clients. The default is 200 with --simulate, and 300 for an unoptimised kvnode.
    /// The system file can set another
    #[arg(long, default_value_t = 1500.0, default_value_if("simulate", "true", "200"), value_parser = positive, value_name = "N")]
    pub rate: f64,
    /// Seed for the operations and the faults. Default: random
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,

    /// Run this scenario of the system file, or a built-in one (see `scenarios`), instead of the standard faults
    #[arg(long, conflicts_with_all = ["nemesis", "plan", "at_once"], value_name = "NAME", help_heading = FAULTS)]
    pub(crate) scenario: Option<String>,
    /// Replay this fault plan (a run's plan.json) instead of generating one from the seed
    #[arg(long, conflicts_with_all = ["nemesis", "at_once"], value_name = "FILE", help_heading = FAULTS)]
    pub plan: Option<PathBuf>,
    /// Maximum number of faults active at once. Default: 1, or the preset's number
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..=8), value_name = "N", help_heading = FAULTS)]
    pub at_once: Option<u8>,

    /// Stop the load after this many operations, or at the time limit if that comes first
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..), value_name = "N", help_heading = LOAD)]
    pub ops: Option<u64>,
    /// Cycle through these rates, such as 10s:200,5s:4000. The phase 5s:500:get sends only `get`
    #[arg(long, conflicts_with = "rate", value_delimiter = ',', value_name = "TIME:RATE,...", help_heading = LOAD)]
    pub phases: Vec<Phase>,
    /// Measure latency from each operation's scheduled start, so that stalls count (avoids coordinated omission)
    #[arg(long, help_heading = LOAD)]
    pub open_loop: bool,
    /// Spacing of operations: even, stagger (random intervals) or burst:N (N at once)
    #[arg(long, default_value_t = Arrivals::Even, value_name = "HOW", help_heading = LOAD)]
    pub arrivals: Arrivals,
    /// Dedicate clients to one operation, such as 4:get,2:cas. The other clients perform all operations
    #[arg(long, value_delimiter = ',', value_name = "N:OPERATION,...", help_heading = LOAD)]
    pub reserve: Vec<Reserved>,
    /// Relative frequency of operations, such as get:9,set:1. Unlisted operations are not sent
    #[arg(long, value_delimiter = ',', value_name = "OPERATION:N,...", help_heading = LOAD)]
    pub weights: Vec<Weighed>,
    /// Number of keys in use at a time
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u16).range(1..), value_name = "N", help_heading = LOAD)]
    pub keys: u16,
    /// How keys are chosen: uniform, zipf, or zipf with an exponent, such as zipf:1.1
    #[arg(long, default_value_t = KeyChoice::Uniform, value_name = "HOW", help_heading = LOAD)]
    pub key_distribution: KeyChoice,
    /// Operations on a key before a new key replaces it; half as many if its value grows. With the default, some
    /// workloads use fewer, and a few keys are never replaced
    #[arg(long, default_value_t = 400, value_parser = clap::value_parser!(u32).range(1..), value_name = "N", help_heading = LOAD)]
    pub ops_per_key: u32,
    /// Request timeout. A write that times out is recorded as indeterminate
    #[arg(long, default_value = "2s", value_parser = duration, value_name = "TIME", help_heading = LOAD)]
    pub timeout: Duration,

    /// Where the cluster runs. Without this flag, a machine that forbids the lab uses loopback, if the system file allows
    /// that and ORDEAL_REQUIRE_LAB=1 is not set
    #[arg(long, value_parser = cluster_kind(), default_value = "lab", help_heading = CLUSTER)]
    pub cluster: ClusterKind,
    /// The lab's network: switch (in user space), iptables (a kernel bridge) or auto
    #[arg(long, default_value_t = nemesis::backend::lab::Net::Auto, value_name = "NET", help_heading = CLUSTER)]
    pub net: nemesis::backend::lab::Net,
    /// Run kvnode with this planted bug (see `list`); the run should be invalid
    #[arg(long, value_parser = Bug::typed, value_name = "NAME", help_heading = CLUSTER)]
    pub bug: Option<&'static Bug>,

    /// Continue to the time limit after the first violation
    #[arg(long, help_heading = CHECKING)]
    pub keep_going: bool,
    /// Time limit for the checker; if it is reached, the verdict is unknown
    #[arg(long, default_value = "60s", value_parser = duration, value_name = "TIME", help_heading = CHECKING)]
    pub check_limit: Duration,
    /// Results directory
    #[arg(long, default_value = "store", env = "ORDEAL_STORE", value_name = "DIR", help_heading = CHECKING)]
    pub store: PathBuf,

    /// Consistency model to check: linearizable, sequential, durable, causal, a session guarantee such as
    /// read-your-writes, eventual (replicas agree within 30s, or as in eventual:10s), or for transactions one of Elle's models, such as
    /// snapshot-isolation, or for a broker its promise, such as at-least-once,ordered. Default: the system file's, or linearizable
    #[arg(long, value_name = "NAME", help_heading = CHECKING)]
    pub consistency: Option<String>,
    /// Duration of each fault, such as 20s. With a range such as 1s..60s, a fault lasts at least 1s and waits up to 60s
    /// for a failover. Default: short faults that wait up to 30s
    #[arg(long, value_name = "TIME[..TIME]", help_heading = FAULTS)]
    pub fault_duration: Option<DurationRange>,
    /// Time that the system serves requests between faults, such as 5s. With a range such as 5s..3m, errors that persist
    /// 3m after a fault are reported as a failure to recover. Default: measured
    #[arg(long, value_name = "TIME[..TIME]", help_heading = FAULTS)]
    pub recovery: Option<DurationRange>,
    /// Without --time-limit, the longest that the load may last while faults are still due. Default: 5m
    #[arg(long, value_parser = duration, value_name = "TIME", help_heading = FAULTS)]
    pub extend_to: Option<Duration>,
    /// In each gap of at least this length between the faults of --plan, wait until the system serves, and read the keys
    /// written since the last such gap through every node
    #[arg(long, value_parser = duration, value_name = "TIME", help_heading = CHECKING)]
    pub(crate) check_gap: Option<Duration>,
    /// Send only reads for this long after the nodes have recovered from a fault, because the next write may repair what
    /// the fault has broken
    #[arg(long, value_parser = duration, value_name = "TIME", help_heading = FAULTS)]
    pub(crate) quiet_period: Option<Duration>,
    /// Trace the functions whose name or source file contains this, such as a package or a crate, so that they can be held.
    /// Default: `functions` of the system file, if a function is to be held
    #[arg(long, value_parser = clap::builder::NonEmptyStringValueParser::new(), value_name = "PATTERN", help_heading = FAULTS)]
    pub(crate) functions: Option<String>,
    /// Accept the bug with this signature: it is reported, but only other findings fail the command. Repeatable
    #[arg(long, value_delimiter = ';', value_name = "SIGNATURE=REASON", help_heading = CHECKING)]
    pub(crate) known_bug: Vec<KnownBug>,
    /// Repeat the requests and faults in this file, which a finding of the exercise workload has in its folder
    #[arg(long, value_name = "FILE", help_heading = LOAD)]
    pub(crate) script: Option<PathBuf>,
    /// Start no control run. Experiments use it, since they look for one finding only
    #[arg(long, hide = true)]
    pub(crate) no_control: bool,
    /// Audit the store at the end as if there had been a fault; for the control of a stall
    #[arg(long, hide = true)]
    pub(crate) stall_control: bool,
    /// Let the files that match this pattern survive every power failure, to test whether a bug needs their loss
    #[arg(long, value_name = "GLOB", help_heading = FAULTS)]
    pub(crate) spare: Option<FilePattern>,
    /// Delete the nodes' data directories after a valid run; their logs are kept
    #[arg(long, help_heading = CHECKING)]
    pub discard_data: bool,
    /// Keep the traffic between nodes, and its diagram, for all runs or for none. Default: for runs that are not valid
    #[arg(long, value_name = "RUNS", help_heading = CHECKING)]
    pub(crate) capture: Option<Keep>,
    /// Show what became of a lost or missed write on each node's disk. Uses long values and the simulated disk. A hunt
    /// does this by default
    #[arg(long, help_heading = CHECKING)]
    pub(crate) trace_writes: bool,
    /// End the wait for background work as soon as the system is idle; for experiments
    #[arg(long, hide = true)]
    pub(crate) short_wait: bool,
    /// Send operations in random bursts of up to N, in place of --arrivals. Default: 1, for none; with --simulate and
    /// without --arrivals, at most the number of clients
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=4096), value_name = "N", help_heading = LOAD)]
    pub(crate) bursts: Option<u32>,
    /// Give a param one of its values in `[vary]`, or add BYTES to each value with `value_size=BYTES`. Repeatable
    #[arg(long, value_delimiter = ';', value_parser = param, value_name = "NAME=VALUE", help_heading = LOAD)]
    pub(crate) param: Vec<(String, String)>,
    /// Run in a guest kernel with simulated time, so that the seed repeats the run exactly. Needs no privileges
    #[arg(long, help_heading = SIMULATION)]
    pub(crate) simulate: bool,
    /// Vary the guest's timing and randomness, but not the operations and the faults. Default: 0
    #[arg(long, requires = "simulate", value_name = "N", help_heading = SIMULATION)]
    pub(crate) timing_seed: Option<u64>,
    /// Usual time of a sync, and of a packet between nodes; the seed varies each. 0s for none. Default: 1ms
    #[arg(long, requires = "simulate", value_parser = latency, value_name = "TIME", help_heading = SIMULATION)]
    pub(crate) guest_latency: Option<Duration>,
    /// The guest's memory, which also holds the nodes' data. Default: 3072
    #[arg(long, requires = "simulate", value_parser = clap::value_parser!(u32).range(64..=1 << 18), value_name = "MB", help_heading = SIMULATION)]
    pub(crate) guest_memory: Option<u32>,
    /// Real time after which a guest without progress counts as hung. Default: 2m
    #[arg(long, requires = "simulate", value_parser = duration, value_name = "TIME", help_heading = SIMULATION)]
    pub(crate) guest_timeout: Option<Duration>,
    #[arg(long, requires = "simulate", hide = true)]
    pub(crate) branch: Option<Branch>,
    /// The user's own cluster, if the run uses one.
    #[command(flatten)]
    pub placement: Placement,
    /// Whether `--time-limit` was omitted, so that the load may outlast its usual length.
    #[arg(skip)]
    pub open_ended: bool,
    /// Whether `--nodes` was omitted, so that the system file decides.
    #[arg(skip)]
    pub(crate) picks_nodes: bool,
    /// Whether `--workload`, `--rate` and `--concurrency` were omitted, so that `[load]` of the system file decides.
    #[arg(skip)]
    pub(crate) picks_load: [bool; 3],
    /// Whether one of [`SHAPING_FLAGS`](super::SHAPING_FLAGS) was given, so that no other workload may replace the usual one.
    #[arg(skip)]
    pub(crate) shapes_workload: bool,
    /// Whether `--arrivals` was omitted.
    #[arg(skip)]
    pub(crate) picks_arrivals: bool,
    /// The flags of `--on kubernetes`, if a campaign was given them.
    #[arg(skip)]
    pub(crate) jobs: Option<JobOptions>,
}

/// The latest run in the results directory: that of `ORDEAL_STORE`, or the default.
pub(crate) fn latest() -> PathBuf {
    let store = std::env::var_os("ORDEAL_STORE").unwrap_or_else(|| "store".into());
    PathBuf::from(store).join("latest")
}

/// A built-in workload, or one that the system file must define.
pub(crate) fn workload(name: &str) -> Result<AnyWorkload, String> {
    let own = || is_workload_name(name).then(|| AnyWorkload::own(name));
    (Workload::named(name).map(AnyWorkload::BuiltIn).or_else(own))
        .ok_or_else(|| "unknown workload; see `workloads list`".to_owned())
}

/// A [`Span`] above zero and of at most a week.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    match text.parse::<Span>().map_err(|error| error.to_string())? {
        Span(duration) if !duration.is_zero() && duration <= WEEK => Ok(duration),
        _ => Err("it must be above 0 and at most a week".to_owned()),
    }
}

pub(crate) fn positive(text: &str) -> Result<f64, String> {
    match text.parse::<f64>() {
        Ok(rate) if rate.is_finite() && rate > 0.0 && rate <= 1e6 => Ok(rate),
        _ => Err("it must be a number above 0, at most 1000000".to_owned()),
    }
}

fn param(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("write NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

/// The kernel counts twenty times a latency in 32 bits of microseconds.
fn latency(text: &str) -> Result<Duration, String> {
    match text.parse::<Span>().map_err(|error| error.to_string())? {
        Span(latency) if latency <= Duration::from_secs(120) => Ok(latency),
        _ => Err("it must be at most 2m".to_owned()),
    }
}
