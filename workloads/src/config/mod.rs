//! The validated settings of a run.

mod args;
mod display;
mod exercise;
mod faults;
mod fit;
pub(crate) mod hold;
mod load;
mod omitted;
mod scenario;
pub(crate) mod schedule;
pub(crate) mod storm;
#[cfg(test)]
mod tests;
pub(crate) mod triggers;
mod validate;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use nemesis::{FaultPlan, FaultSpec};

use crate::cluster::kubernetes::Link;
use crate::cluster::{LabNetwork, Provisioner};
use crate::finding::KnownBug;
use crate::generator::{Arrivals, KeyChoice, Pace};
use crate::record::traffic::Keep;
use crate::simulation::Simulation;
use crate::system::{DurationRange, System};
use crate::workload::{AnyWorkload, OwnWorkload, Phase, Reserved, Weighed};

pub(crate) use args::jobs::{JobOptions, Privilege, require_lab};
pub(crate) use args::placement::Placement;
pub(crate) use args::{ClusterKind, RunArgs};
pub(crate) use args::{duration, latest, workload};
pub(crate) use display::command_on;
pub(crate) use exercise::rebuilds;
pub use faults::DEFAULT_FAULTS;
pub(crate) use faults::is_fault;
pub(crate) use faults::{
    LeftOut, fuse_error, is_excluded, is_fault_of, is_in_scope, killed, of_a_dependency, promises_recovery,
    simulates_disk,
};
pub(crate) use fit::{prefers_write_once, unsupported_by};
pub(crate) use omitted::SHAPING_FLAGS;

/// The longest that a run without `--time-limit` extends its load to, unless `--extend-to` is given.
pub(crate) const LONGEST_LOAD: Duration = Duration::from_secs(300);
/// The minimum time that a system gets to recover after a heal, unless `--recovery` overrides it.
const RECOVERY_LIMIT: Duration = Duration::from_secs(60);

/// All settings of a run: its flags, with defaults from the system file. Written to `test.toml`.
#[derive(Debug, Clone)]
pub(crate) struct Settings {
    /// The system as the user named it: a built-in name or a path.
    pub(crate) system_name: String,
    pub(crate) system: System,
    pub(crate) workload: AnyWorkload,
    /// The program of the workload, if the system file defines it.
    pub(crate) own: Option<Arc<OwnWorkload>>,
    /// The file whose requests and faults the workload `exercise` repeats.
    pub(crate) script: Option<PathBuf>,
    /// The consistency model to check, if the flag or the file names one.
    pub(crate) consistency: Option<String>,
    /// The planted bug.
    pub(crate) bug: Option<String>,
    pub(crate) seed: u64,

    /// The names of the selected faults, families and presets.
    pub(crate) nemesis: Vec<String>,
    /// The faults that those names stand for. Each family is injected once before any is repeated.
    pub(crate) families: Vec<Vec<FaultSpec>>,
    /// The faults that this run cannot inject.
    pub(crate) left_out: Vec<LeftOut>,
    /// A given plan and its file; otherwise faults are drawn from the seed.
    pub(crate) plan: Option<(PathBuf, FaultPlan)>,
    /// The most faults that are active at once.
    pub(crate) at_once: usize,
    pub(crate) fault_duration: Option<DurationRange>,
    pub(crate) recovery: Option<DurationRange>,

    pub(crate) cluster: ClusterKind,
    /// The user's own cluster, if the run uses one.
    pub(crate) placement: Placement,
    /// The lab's kind of network.
    pub(crate) net: nemesis::backend::lab::Net,
    pub(crate) nodes: usize,
    /// The flags of `--on kubernetes`, if a campaign was given them.
    pub(crate) jobs: Option<JobOptions>,
    /// Set if the run takes place in a guest.
    pub(crate) simulation: Option<Simulation>,

    /// The usual length of the load.
    pub(crate) time_limit: Duration,
    /// Whether `--time-limit` was omitted, so that the load may last longer.
    pub(crate) open_ended: bool,
    pub(crate) extend_to: Option<Duration>,
    /// The keys are read through every node in each gap between a plan's faults that is at least this long.
    pub(crate) check_gap: Option<Duration>,
    /// The value of `--quiet-period`: how long the clients send only reads after the nodes have recovered from a fault.
    pub(crate) quiet_period: Option<Duration>,
    /// The value of `--functions`.
    pub(crate) functions: Option<String>,
    /// The number of operations after which the load ends early.
    pub(crate) ops: Option<u64>,
    /// Operations a second, unless there are `phases`.
    pub(crate) rate: f64,
    pub(crate) phases: Vec<Phase>,
    pub(crate) pace: Pace,
    pub(crate) arrivals: Arrivals,
    /// The size of the largest random burst. If it is 1, `arrivals` applies.
    pub(crate) bursts: u32,
    /// The number of clients.
    pub(crate) concurrency: usize,
    pub(crate) reserve: Vec<Reserved>,
    pub(crate) weights: Vec<Weighed>,
    /// The number of keys in use at any time.
    pub(crate) keys: usize,
    pub(crate) key_choice: KeyChoice,
    pub(crate) operations_per_key: u32,
    /// The timeout of a request.
    pub(crate) timeout: Duration,

    /// Whether the load continues after a violation.
    pub(crate) keep_going: bool,
    /// Whether the wait for background work ends as soon as the system is idle.
    pub(crate) short_wait: bool,
    /// The values of `--known-bug`.
    pub(crate) known_bug: Vec<KnownBug>,
    /// The checker's time limit.
    pub(crate) check_limit: Duration,
    /// The results directory.
    pub(crate) store: PathBuf,
    pub(crate) discard_data: bool,
    /// Whether the run is the control of a stall.
    pub(crate) is_stall_control: bool,
    /// The value of `--capture`.
    pub(crate) capture: Option<Keep>,
    /// Whether `--trace-writes` was given. See [`Self::traces_writes`].
    pub(crate) trace_writes: bool,
}

impl Settings {
    /// Reads the system file and checks the flags. Draws a seed if none was given.
    pub(crate) fn new(args: &RunArgs) -> Result<Self> {
        Self::for_system(System::find(&args.system)?, args)
    }

    /// Whether the user has specified which operations to send, or how many. If so, the run adds no extra reads between
    /// faults.
    pub(crate) fn is_shaped(&self) -> bool {
        self.ops.is_some() || !self.weights.is_empty() || !self.reserve.is_empty()
    }

    /// The rate of the slowest phase, or the overall rate if the load has no phases.
    pub(crate) fn slowest_rate(&self) -> f64 {
        let rates = self.phases.iter().map(|phase| phase.rate);
        rates.reduce(f64::min).unwrap_or(self.rate)
    }

    /// The recovery limit at the start of a run. The run raises it if the system turns out to be slow.
    pub(crate) fn least_recovery_limit(&self) -> Duration {
        let given = self.recovery.and_then(|range| range.max);
        given.unwrap_or(RECOVERY_LIMIT.max(self.system.ready_within()))
    }

    /// The provisioner that starts the cluster.
    pub(crate) fn provisioner(&self) -> Result<Box<dyn Provisioner>> {
        let pods = &self.placement.pods;
        // Only a campaign can fail this check. A single run asks for confirmation on the terminal, and reaches this
        // point only inside its pod.
        if pods.selector.is_some() && !pods.yes && !self.families.is_empty() && Link::get().is_none() {
            bail!("a campaign cannot ask before it injects faults into pods: add --yes");
        }
        let spec = self.placement.spec(self.cluster, self.net, &self.system)?;
        spec.provisioner(&self.system, self.bug.as_deref())
    }

    /// The accepted bugs of the flags and of the system file.
    pub(crate) fn known_bugs(&self) -> Vec<KnownBug> {
        [&self.known_bug[..], &self.system.known_bugs].concat()
    }

    /// Whether the online checker stops the load. It cannot tell a known bug from a new one.
    pub(crate) fn stops_at_violation(&self) -> bool {
        !self.keep_going && self.known_bugs().is_empty()
    }

    /// The longest that the load may last.
    pub(crate) fn longest_load(&self) -> Duration {
        if self.open_ended && !self.families.is_empty() {
            self.time_limit.max(self.extend_to.unwrap_or(LONGEST_LOAD))
        } else {
            self.time_limit
        }
    }

    /// The longest that the load can take in real time, including any recovery limit that the user has set. Callers use
    /// it to decide when a run has hung. A simulated run enforces its own limits, so its bound is deliberately
    /// generous.
    pub(crate) fn longest_real_load(&self) -> Duration {
        let recovery = self.recovery.and_then(|range| range.max).unwrap_or_default();
        (self.longest_load() + recovery) * if self.simulation.is_some() { 100 } else { 1 }
    }

    /// The longest that a fault waits for a failover.
    pub(crate) fn fault_limit(&self) -> Duration {
        let longest = |range: DurationRange| range.max.unwrap_or(range.min);
        self.fault_duration.map_or(schedule::FAULT_LIMIT, longest)
    }

    /// Whether the system file has a way to find the leader.
    pub(crate) fn knows_leader(&self) -> bool {
        faults::can_find_leader(&self.system)
    }

    /// Whether one node may hold a copy of another's data. The workers around a single server do not.
    pub(crate) fn has_replicas(&self) -> bool {
        let deployment = &self.system.deployment;
        let has_port = |place: usize| {
            deployment
                .roles_at(place)
                .any(|role| role.port.is_some() || role.command.is_empty())
        };
        let servers = (0..self.nodes).filter(|place| deployment.serves_clients(*place) || has_port(*place));
        self.knows_leader() || deployment.roles.is_empty() || servers.count() > 1
    }

    /// Whether the nodes are processes that the run starts on this machine.
    pub(crate) fn is_in_lab(&self) -> bool {
        self.cluster == ClusterKind::Lab && !self.placement.is_own()
    }

    /// Whether those processes run without namespaces.
    pub(crate) fn is_on_loopback(&self) -> bool {
        self.is_in_lab()
            && LabNetwork::choose(self.placement.isolation, self.net, &self.system) == LabNetwork::Loopback
    }

    /// Whether a fault should wait for other nodes to take over.
    pub(crate) fn may_fail_over(&self) -> bool {
        self.system.scope.failover.unwrap_or_else(|| self.has_replicas())
    }

    /// Whether a run in which no node ever takes over must not pass. Clients that stay at the first node expect no
    /// failover.
    pub(crate) fn promises_failover(&self) -> bool {
        let is_usable = self.system.clients == crate::system::Clients::All;
        (self.system.scope.failover).unwrap_or(is_usable && self.has_replicas())
    }

    /// The name of the test, which is its directory in the results directory: `kvnode-register`.
    pub(crate) fn test_name(&self) -> String {
        let mut name = format!("{}-{}", self.system.name, self.workload.name());
        if let Some(bug) = &self.bug {
            name.push_str(&format!("-bug-{bug}"));
        }
        name
    }
}

/// Joins the values of a list flag with commas.
fn joined(words: &[impl ToString]) -> String {
    let words: Vec<String> = words.iter().map(ToString::to_string).collect();
    words.join(",")
}

#[cfg(test)]
impl Settings {
    /// The settings of `workloads run` with these flags.
    pub(crate) fn typed(flags: &str) -> Result<Self> {
        Self::new(&RunArgs::parse(
            ["run"].into_iter().chain(flags.split_whitespace()),
        )?)
    }
}
