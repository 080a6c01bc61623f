//! The description of a run, which is also the flags of `run`.

pub(super) mod cluster;
pub(super) mod flags;
pub(super) mod jobs;
pub(super) mod placement;
mod stored;
pub(crate) mod text;
pub(super) mod values;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use nemesis::fault::FilePattern;
use ordeal_cluster::{Branch, Isolation};
use ordeal_model::traffic::Keep;
use ordeal_model::{
    AnyWorkload, Arrivals, Bug, DurationRange, KeyChoice, KnownBug, Phase, Reserved, Weighed,
};
use serde::{Deserialize, Serialize};

use self::jobs::JobOptions;
use self::placement::Placement;
use self::text::Text;
use cluster::{ClusterKind, ClusterName};
use values::{count, duration, latency, positive, workload};

/// The longest that a run without `--time-limit` extends its load to, unless `--extend-to` is given.
pub const LONGEST_LOAD: Duration = Duration::from_secs(300);

// The headings of `--help`. They are printed in the order of their first flags, after the common flags, which have none.
pub(super) const FAULTS: &str = "Faults";
pub(super) const LOAD: &str = "Load";
pub(super) const CLUSTER: &str = "Cluster";
pub(super) const CHECKING: &str = "Checking and results";
const SIMULATION: &str = "Simulation";

/// A flag whose default depends on the system file or on other flags, or which a hunt varies. Its name is the flag's id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize, Deserialize)]
#[value(rename_all = "snake_case")]
#[serde(rename_all = "snake_case")]
pub enum Flag {
    Workload,
    Nemesis,
    Nodes,
    Concurrency,
    Rate,
    Seed,
    AtOnce,
    Arrivals,
    Keys,
    KeyDistribution,
    OpsPerKey,
    Timeout,
    Bursts,
}

// Each field is a flag of `run`, and is stored under that flag's id.
/// Everything that describes a run, apart from its system file.
#[derive(Debug, Clone, Args, Serialize, Deserialize)]
#[serde(default)]
pub struct RunSpec {
    /// System under test: a built-in name (see `list`) or the path of a system file
    #[arg(
        id = "system",
        long = "system",
        default_value = "kvnode",
        value_name = "NAME|FILE"
    )]
    #[serde(rename = "system")]
    pub system_name: String,
    /// Operations that the clients perform: a built-in workload (see `list`), or one of the system file. Default: that of
    /// the file, or else mix, or a simpler one if the system lacks its operations
    #[arg(long, default_value = "mix", hide_default_value = true, value_parser = workload, value_name = "NAME")]
    #[serde(with = "text")]
    pub workload: AnyWorkload,
    /// Comma-separated faults, or `none`. Default: partitions, kills, pauses and power failures (see `list`)
    #[arg(long, value_delimiter = ',', value_name = "FAULT,...")]
    pub nemesis: Vec<String>,
    /// Duration of the load, such as 30, 30s or 1m30s. Without this flag the load is extended, up to 5m, if a slow
    /// system needs that long for all faults. With or without it, the load waits for the system to recover at the end
    #[arg(long, default_value = "30s", value_parser = duration, value_name = "TIME")]
    #[serde(with = "text")]
    pub time_limit: Duration,
    /// Number of nodes. Default: the first number in `[scope]`. Without one, it is 5, or 1 if the system file does not
    /// say how nodes find each other
    #[arg(long, default_value_t = 5, hide_default_value = true, value_parser = count(50), value_name = "N")]
    pub nodes: usize,
    /// Number of clients, spread over the nodes. The system file can set another default
    #[arg(long, default_value_t = 30, value_parser = count(4096), value_name = "N")]
    pub concurrency: usize,
    /// Operations per second, across all clients. The default is 200 with --simulate, and 300 for an unoptimised kvnode.
    /// The system file can set another
    #[arg(long, default_value_t = 1500.0, default_value_if("simulate", "true", "200"), value_parser = positive, value_name = "N")]
    pub rate: f64,
    /// Seed for the operations and the faults. Default: random
    #[arg(long, default_value_t = 0, hide_default_value = true, value_name = "N")]
    pub seed: u64,

    /// Comma-separated faults to leave out, with their harsher forms, as `except` in `[scope]` does
    #[arg(long, value_delimiter = ',', value_name = "NAME,...", help_heading = FAULTS)]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub except: Vec<String>,
    /// Run this scenario of the system file, or a built-in one (see `scenarios`), instead of the default faults
    #[arg(long, conflicts_with_all = ["nemesis", "plan", "at_once"], value_name = "NAME", help_heading = FAULTS)]
    #[serde(skip)]
    pub scenario: Option<String>,
    /// Replay this fault plan (a run's plan.json) instead of generating one from the seed
    #[arg(id = "plan", long = "plan", conflicts_with_all = ["nemesis", "at_once"], value_name = "FILE", help_heading = FAULTS)]
    #[serde(rename = "plan", with = "text")]
    pub plan_file: Option<PathBuf>,
    /// Maximum number of faults active at once. Default: 1, or the preset's number
    #[arg(long, default_value_t = 1, hide_default_value = true, value_parser = count(8), value_name = "N", help_heading = FAULTS)]
    pub at_once: usize,

    /// Stop the load after this many operations, or at the time limit if that comes first
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..), value_name = "N", help_heading = LOAD)]
    pub ops: Option<u64>,
    /// Cycle through these rates, such as 10s:200,5s:4000. The phase 5s:500:get sends only `get`
    #[arg(long, conflicts_with = "rate", value_delimiter = ',', value_name = "TIME:RATE,...", help_heading = LOAD)]
    #[serde(with = "text")]
    pub phases: Vec<Phase>,
    /// Measure latency from each operation's scheduled start, so that stalls count (avoids coordinated omission)
    #[arg(long, help_heading = LOAD)]
    pub open_loop: bool,
    /// Send few requests while the run only waits, as for an election or a restart, and the full rate around each event. A
    /// hunt does this for its light loads
    #[arg(long, conflicts_with = "open_loop", help_heading = LOAD)]
    pub trickle: bool,
    /// Spacing of operations: even, stagger (random intervals) or burst:N (N at once)
    #[arg(long, default_value_t = Arrivals::Even, value_name = "HOW", help_heading = LOAD)]
    #[serde(with = "text")]
    pub arrivals: Arrivals,
    /// Dedicate clients to one operation, such as 4:get,2:cas. The other clients perform all operations
    #[arg(long, value_delimiter = ',', value_name = "N:OPERATION,...", help_heading = LOAD)]
    #[serde(with = "text")]
    pub reserve: Vec<Reserved>,
    /// Relative frequency of operations, such as get:9,set:1. Unlisted operations are not sent
    #[arg(long, value_delimiter = ',', value_name = "OPERATION:N,...", help_heading = LOAD)]
    #[serde(with = "text")]
    pub weights: Vec<Weighed>,
    /// Number of keys in use at a time
    #[arg(long, default_value_t = 10, value_parser = count(65_535), value_name = "N", help_heading = LOAD)]
    pub keys: usize,
    /// How keys are chosen: uniform, zipf, or zipf with an exponent, such as zipf:1.1
    #[arg(id = "key_distribution", long = "key-distribution", default_value_t = KeyChoice::Uniform, value_name = "HOW", help_heading = LOAD)]
    #[serde(rename = "key_distribution", with = "text")]
    pub key_choice: KeyChoice,
    /// Operations on a key before a new key replaces it; half as many if its value grows. With the default, some
    /// workloads use fewer, and a few keys are never replaced
    #[arg(id = "ops_per_key", long = "ops-per-key", default_value_t = 400, value_parser = clap::value_parser!(u32).range(1..), value_name = "N", help_heading = LOAD)]
    #[serde(rename = "ops_per_key")]
    pub operations_per_key: u32,
    /// Request timeout. A write that times out is recorded as indeterminate
    #[arg(long, default_value = "2s", value_parser = duration, value_name = "TIME", help_heading = LOAD)]
    #[serde(with = "text")]
    pub timeout: Duration,

    /// Where the cluster runs. Default: lab. Without this flag, a machine that forbids the lab uses loopback, if the system
    /// file allows that and ORDEAL_REQUIRE_LAB=1 is not set
    #[arg(id = "cluster", long = "cluster", value_name = "CLUSTER", help_heading = CLUSTER)]
    #[serde(rename = "cluster")]
    pub cluster_name: Option<ClusterName>,
    /// The lab's network: switch (in user space), iptables (a kernel bridge) or auto
    #[arg(long, default_value_t = nemesis::backend::lab::Net::Auto, value_name = "NET", help_heading = CLUSTER)]
    pub net: nemesis::backend::lab::Net,
    /// Run kvnode with this planted bug (see `list`); the run should be invalid
    #[arg(long, value_parser = |name: &str| Bug::typed(name).map(|bug| bug.name.to_owned()), value_name = "NAME", help_heading = CLUSTER)]
    pub bug: Option<String>,

    /// Continue to the time limit after the first violation
    #[arg(long, help_heading = CHECKING)]
    pub keep_going: bool,
    /// Time limit for the checker; if it is reached, the verdict is unknown
    #[arg(long, default_value = "60s", value_parser = duration, value_name = "TIME", help_heading = CHECKING)]
    #[serde(with = "text")]
    pub check_limit: Duration,
    /// Results directory
    #[arg(long, default_value = "store", env = "ORDEAL_STORE", value_name = "DIR", help_heading = CHECKING)]
    #[serde(skip)]
    pub store: PathBuf,

    /// Consistency model to check: linearizable, sequential, durable, causal, a session guarantee such as
    /// read-your-writes, eventual (replicas agree within 30s, or as in eventual:10s), or for transactions one of Elle's models, such as
    /// snapshot-isolation, or for a broker its promise, such as at-least-once,ordered. Default: the system file's, or linearizable
    #[arg(long, value_name = "NAME", help_heading = CHECKING)]
    pub consistency: Option<String>,
    /// Duration of each fault, such as 20s. With a range such as 1s..60s, a fault lasts at least 1s and waits up to 60s
    /// for a failover. Default: short faults that wait up to 30s
    #[arg(long, value_name = "TIME[..TIME]", help_heading = FAULTS)]
    #[serde(with = "text")]
    pub fault_duration: Option<DurationRange>,
    /// Time that the system serves requests between faults, such as 5s. With a range such as 5s..3m, errors that persist
    /// 3m after a fault are reported as a failure to recover. Default: measured
    #[arg(long, value_name = "TIME[..TIME]", help_heading = FAULTS)]
    #[serde(with = "text")]
    pub recovery: Option<DurationRange>,
    /// Without --time-limit, the longest that the load may last while faults are still due. Default: 5m
    #[arg(long, value_parser = duration, value_name = "TIME", help_heading = FAULTS)]
    #[serde(with = "text")]
    pub extend_to: Option<Duration>,
    /// In each gap of at least this length between the faults of --plan, wait until the system serves, and read the keys
    /// written since the last such gap through every node
    #[arg(long, value_parser = duration, value_name = "TIME", help_heading = CHECKING)]
    #[serde(with = "text")]
    pub check_gap: Option<Duration>,
    /// Send only reads for this long after the nodes have recovered from a fault, because the next write may repair what
    /// the fault has broken
    #[arg(long, value_parser = duration, value_name = "TIME", help_heading = FAULTS)]
    #[serde(with = "text")]
    pub quiet_period: Option<Duration>,
    /// Trace the functions whose name or source file contains this, such as a package or a crate, so that they can be held.
    /// Default: `functions` of the system file, if a function is to be held
    #[arg(long, value_parser = clap::builder::NonEmptyStringValueParser::new(), value_name = "PATTERN", help_heading = FAULTS)]
    pub functions: Option<String>,
    /// Accept the bug with this signature: it is reported, but only other findings fail the command. Repeatable
    #[arg(long, value_delimiter = ';', value_name = "SIGNATURE=REASON", help_heading = CHECKING)]
    #[serde(with = "text")]
    pub known_bug: Vec<KnownBug>,
    /// Repeat the requests and faults in this file, which a finding of the exercise workload has in its folder
    #[arg(long, value_name = "FILE", help_heading = LOAD)]
    #[serde(with = "text")]
    pub script: Option<PathBuf>,
    /// Audit the store at the end as if there had been a fault; for the control of a stall
    #[arg(id = "stall_control", long = "stall-control", hide = true)]
    #[serde(rename = "stall_control")]
    pub is_stall_control: bool,
    /// Let the files that match this pattern survive every power failure, to test whether a bug needs their loss
    #[arg(long, value_name = "GLOB", help_heading = FAULTS)]
    pub spare: Option<FilePattern>,
    /// Delete the nodes' data directories after a valid run; their logs are kept
    #[arg(long, help_heading = CHECKING)]
    pub discard_data: bool,
    /// Keep the traffic between nodes, and its diagram, for all runs or for none. Default: for runs that are not valid
    #[arg(long, value_name = "RUNS", help_heading = CHECKING)]
    pub capture: Option<Keep>,
    /// Show what became of a lost or missed write on each node's disk. Uses long values and the simulated disk. A hunt
    /// does this by default
    #[arg(long, help_heading = CHECKING)]
    pub trace_writes: bool,
    /// End the wait for background work as soon as the system is idle; for experiments
    #[arg(long, hide = true)]
    pub short_wait: bool,
    /// Send operations in random bursts of up to N, in place of --arrivals. Default: 1, for none; with --simulate and
    /// without --arrivals, at most the number of clients
    #[arg(long, default_value_t = 1, hide_default_value = true, value_parser = clap::value_parser!(u32).range(1..=4096), value_name = "N", help_heading = LOAD)]
    pub bursts: u32,
    /// Give a param one of its values in `[vary]`, or add BYTES to each value with `value_size=BYTES`. Repeatable
    #[arg(long, value_delimiter = ';', value_parser = <(String, String)>::from_text, value_name = "NAME=VALUE", help_heading = LOAD)]
    #[serde(with = "text")]
    pub param: Vec<(String, String)>,
    /// Run in a guest kernel with simulated time, so that the seed repeats the run exactly. Needs no privileges
    #[arg(long, help_heading = SIMULATION)]
    pub simulate: bool,
    /// Vary the guest's timing and randomness, but not the operations and the faults. Default: 0
    #[arg(long, requires = "simulate", value_name = "N", help_heading = SIMULATION)]
    pub timing_seed: Option<u64>,
    /// Usual time of a sync, and of a packet between nodes; the seed varies each. 0s for none. Default: 1ms
    #[arg(long, requires = "simulate", value_parser = latency, value_name = "TIME", help_heading = SIMULATION)]
    #[serde(with = "text")]
    pub guest_latency: Option<Duration>,
    /// The guest's memory, which also holds the nodes' data. Default: 3072
    #[arg(long, requires = "simulate", value_parser = clap::value_parser!(u32).range(64..=1 << 18), value_name = "MB", help_heading = SIMULATION)]
    pub guest_memory: Option<u32>,
    /// Real time after which a guest without progress counts as hung. Default: 2m
    #[arg(long, requires = "simulate", value_parser = duration, value_name = "TIME", help_heading = SIMULATION)]
    #[serde(with = "text")]
    pub guest_timeout: Option<Duration>,
    #[arg(long, requires = "simulate", hide = true)]
    #[serde(with = "text")]
    pub branch: Option<Branch>,
    /// The user's own cluster, if the run uses one.
    #[command(flatten)]
    #[serde(flatten)]
    pub placement: Placement,
    /// Whether `--time-limit` was omitted, so that the load may outlast its usual length.
    #[arg(skip)]
    pub open_ended: bool,
    /// The flags that were not given. [`Settings`](super::Settings) chooses their values, and leaves none.
    #[arg(skip)]
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub omitted: BTreeSet<Flag>,
    /// The flags of `--on kubernetes`, if a campaign was given them.
    #[arg(skip)]
    #[serde(skip)]
    pub jobs: Option<JobOptions>,
}

impl RunSpec {
    pub fn omits(&self, flag: Flag) -> bool {
        self.omitted.contains(&flag)
    }

    /// Marks `flag` as given, so that its field is kept. Returns the spec, to set that field.
    pub fn give(&mut self, flag: Flag) -> &mut Self {
        self.omitted.remove(&flag);
        self
    }

    /// Leaves the faults to the system file.
    pub fn omit_faults(&mut self) {
        self.nemesis.clear();
        self.omitted.insert(Flag::Nemesis);
    }

    /// Takes the faults from the plan in this file.
    pub fn follow_plan(&mut self, file: PathBuf) {
        (self.plan_file, self.nemesis, self.open_ended) = (Some(file), Vec::new(), true);
    }

    /// Replaces the system, and with it any planted bug.
    pub fn replace_system(&mut self, name: &str) {
        (self.system_name, self.bug) = (name.to_owned(), None);
    }

    /// Moves the run into a guest. A load at even intervals gets the bursts that are usual there.
    pub fn move_to_guest(&mut self) {
        if !std::mem::replace(&mut self.simulate, true) && self.bursts == 1 {
            self.omitted.extend([Flag::Arrivals, Flag::Bursts]);
        }
    }

    /// Whether a flag describes the keys or the operations, so that no other workload may replace the usual one.
    pub fn shapes_workload(&self) -> bool {
        let keys = [Flag::Keys, Flag::OpsPerKey, Flag::KeyDistribution];
        !(keys.into_iter().all(|it| self.omits(it)) && self.weights.is_empty() && self.reserve.is_empty())
    }

    pub fn cluster_kind(&self) -> ClusterKind {
        match self.cluster_name {
            None | Some(ClusterName::Lab | ClusterName::Loopback) => ClusterKind::Lab,
            Some(_) => ClusterKind::Docker,
        }
    }

    /// How local processes are isolated, if `--cluster` says so.
    fn isolation(&self) -> Option<Isolation> {
        match self.cluster_name? {
            ClusterName::Lab => Some(Isolation::Lab),
            ClusterName::Loopback => Some(Isolation::Loopback),
            _ => None,
        }
    }

    /// The longest that the load can take in real time, including any recovery limit that the user has set. Callers use
    /// it to decide when a run has hung. A simulated run enforces its own limits, so its bound is deliberately
    /// generous.
    pub fn longest_real_load(&self) -> Duration {
        let has_faults = !self.nemesis.is_empty() || self.plan_file.is_some() || self.script.is_some();
        let recovery = self.recovery.and_then(|range| range.max).unwrap_or_default();
        (self.load_limit(has_faults) + recovery) * if self.simulate { 100 } else { 1 }
    }

    pub(super) fn load_limit(&self, has_faults: bool) -> Duration {
        match self.open_ended && has_faults {
            true => self.time_limit.max(self.extend_to.unwrap_or(LONGEST_LOAD)),
            false => self.time_limit,
        }
    }
}
