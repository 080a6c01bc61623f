//! The flags of `run`, and the value parsers that all commands share.

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use clap::{Args, ValueEnum};
use nemesis::Span;

use crate::generator::{Arrivals, KeyChoice};
use crate::system::planted_bugs::Bug;
use crate::system::{WEEK, is_workload_name};
use crate::workload::{AnyWorkload, Phase, Reserved, Weighed, Workload};

// The headings of `--help`. They are printed in the order of their first flags, after the common flags, which have none.
pub(super) const FAULTS: &str = "Faults";
pub(super) const LOAD: &str = "Load";
pub(super) const CLUSTER: &str = "Cluster";
pub(super) const CHECKING: &str = "Checking and results";

/// Where a cluster runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum ClusterKind {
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
pub struct RunArgs {
    /// System under test: a built-in name (see `list`) or the path of a system file
    #[arg(long, default_value = "kvnode", value_name = "NAME|FILE")]
    pub system: String,
    /// Operations that the clients perform: a built-in workload (see `list`), or one of the system file. Default: that of
    /// the file, or else mix, or a simpler one if the system lacks its operations
    #[arg(long, default_value = "mix", hide_default_value = true, value_parser = workload, value_name = "NAME")]
    pub workload: &'static Workload,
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
    #[arg(long, default_value_t = nemesis::lab::Net::Auto, value_name = "NET", help_heading = CLUSTER)]
    pub net: nemesis::lab::Net,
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
}

/// The latest run in the results directory: that of `ORDEAL_STORE`, or the default.
pub(crate) fn latest() -> PathBuf {
    let store = std::env::var_os("ORDEAL_STORE").unwrap_or_else(|| "store".into());
    PathBuf::from(store).join("latest")
}

/// A built-in workload, or one that the system file must define.
pub(crate) fn workload(name: &str) -> Result<&'static Workload, String> {
    let own = || is_workload_name(name).then(|| AnyWorkload::own(name).released());
    (Workload::named(name).or_else(own)).ok_or_else(|| "unknown workload; see `workloads list`".to_owned())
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
