//! The description of a run ([`RunSpec`]), and what follows from it and the system file ([`Settings`]).

pub(crate) mod checks;
mod display;
mod exercise;
mod faults;
mod fit;
pub(crate) mod hold;
mod load;
mod names;
mod omitted;
mod scenario;
pub(crate) mod schedule;
pub(crate) mod scope;
mod spec;
pub(crate) mod storm;
mod task;
#[cfg(test)]
mod tests;
pub(crate) mod triggers;
mod validate;

use std::ops::{Deref, DerefMut};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use nemesis::{Exclusions, FaultPlan, FaultSpec};
use ordeal_cluster::{ClusterSpec, LabNetwork, Link, Provisioner, Simulation};
use ordeal_model::{DurationRange, KnownBug, OwnWorkload, System};

pub(crate) use exercise::rebuilds;
pub use faults::DEFAULT_FAULTS;
pub use faults::{LeftOut, fuse_error, is_fault, is_fault_of, killed, simulates_disk};
pub use fit::{prefers_write_once, unsupported_by};
pub use scope::{exclusions, is_in_scope, is_workload, promises_recovery};
pub use spec::cluster::{ClusterKind, ClusterName};
pub use spec::flags::command_on;
pub use spec::jobs::{JobOptions, Privilege, require_lab};
pub use spec::placement::Placement;
pub(crate) use spec::text;
pub use spec::values::{duration, latest, workload};
pub use spec::{Flag, LONGEST_LOAD, RunSpec};
pub use task::{RunTerms, TASK, Task};

/// The minimum time that a system gets to recover after a heal, unless `--recovery` overrides it.
pub const RECOVERY_LIMIT: Duration = Duration::from_secs(60);

/// How long `system` may take to recover, unless `--recovery` says otherwise.
pub fn default_recovery_limit(system: &System) -> Duration {
    let own = system.defaults.recovery.and_then(|range| range.max);
    own.unwrap_or(RECOVERY_LIMIT.max(system.ready_within()))
}

/// A run that has been checked against its system file. It dereferences to its spec.
#[derive(Debug, Clone)]
pub struct Settings {
    /// The spec with a value for each omitted flag, so that it gives the same run on any machine.
    pub spec: RunSpec,
    pub system: System,
    /// The program of the workload, if the system file defines it.
    pub own: Option<Arc<OwnWorkload>>,
    /// The faults that the names in `nemesis` stand for. Each family is injected once before any is repeated.
    pub families: Vec<Vec<FaultSpec>>,
    /// The faults that `[scope]` and `--except` rule out. The nemesis refuses them.
    pub exclusions: Exclusions,
    /// The faults that this run cannot inject.
    pub left_out: Vec<LeftOut>,
    /// A given plan and its file; otherwise faults are drawn from the seed.
    pub plan: Option<(PathBuf, FaultPlan)>,
    pub cluster: ClusterKind,
    /// Set if the run takes place in a guest.
    pub simulation: Option<Simulation>,
    pub terms: RunTerms,
}

impl Deref for Settings {
    type Target = RunSpec;

    fn deref(&self) -> &RunSpec {
        &self.spec
    }
}

impl DerefMut for Settings {
    fn deref_mut(&mut self) -> &mut RunSpec {
        &mut self.spec
    }
}

impl Settings {
    /// Reads the system file and checks the spec. Draws a seed if none was given.
    pub fn new(spec: &RunSpec) -> Result<Self> {
        Self::for_system(System::find(&spec.system_name)?, spec)
    }

    /// Whether the user has specified which operations to send, or how many. If so, the run adds no extra reads between
    /// faults.
    pub(crate) fn is_shaped(&self) -> bool {
        self.ops.is_some() || !self.weights.is_empty() || !self.reserve.is_empty()
    }

    /// The program of a user's own workload.
    pub fn program(&self) -> Option<&ordeal_model::ProgramCommand> {
        self.own.as_ref().map(|own| &own.command)
    }

    /// The recovery limit at the start of a run. The run raises it if the system turns out to be slow.
    pub fn least_recovery_limit(&self) -> Duration {
        let given = self.recovery.and_then(|range| range.max);
        given.unwrap_or(default_recovery_limit(&self.system))
    }

    /// Where the nodes come from. Reads the compose file, or connects to the endpoints.
    pub fn cluster_spec(&self) -> Result<ClusterSpec> {
        self.placement.spec(self.cluster, self.net, &self.system)
    }

    /// The provisioner that starts the cluster.
    pub fn provisioner(&self) -> Result<Box<dyn Provisioner>> {
        let pods = &self.placement.pods;
        // Only a campaign can fail this check. A single run asks for confirmation on the terminal, and reaches this
        // point only inside its pod.
        if pods.selector.is_some() && !pods.yes && !self.families.is_empty() && Link::get().is_none() {
            bail!("a campaign cannot ask before it injects faults into pods: add --yes");
        }
        self.cluster_spec()?
            .provisioner(&self.system, self.bug.as_deref())
    }

    /// The accepted bugs of the flags and of the system file.
    pub fn known_bugs(&self) -> Vec<KnownBug> {
        [&self.known_bug[..], &self.system.known_bugs].concat()
    }

    /// Whether the cluster promises to serve again by itself after `fault`.
    pub fn promises_recovery(&self, fault: &FaultSpec) -> bool {
        promises_recovery(&self.system, self.nodes, fault)
    }

    /// Whether every read must show all acknowledged writes, and is checked on its own.
    pub fn is_linearizable(&self) -> bool {
        use ordeal_judge::consistency::Consistency;
        self.workload.built_in().is_some()
            && Consistency::named(self.consistency.as_deref()).is_ok_and(|it| it == Consistency::Linearizable)
    }

    /// Whether the online checker stops the load. It cannot tell a known bug from a new one.
    pub(crate) fn stops_at_violation(&self) -> bool {
        !self.keep_going && self.known_bugs().is_empty()
    }

    /// The longest that the load may last.
    pub fn longest_load(&self) -> Duration {
        self.load_limit(!self.families.is_empty())
    }

    /// The longest that a fault waits for a failover.
    pub fn fault_limit(&self) -> Duration {
        let longest = |range: DurationRange| range.max.unwrap_or(range.min);
        self.fault_duration.map_or(schedule::FAULT_LIMIT, longest)
    }

    /// Whether the system file has a way to find the leader.
    pub fn knows_leader(&self) -> bool {
        faults::can_find_leader(&self.system)
    }

    /// Whether one node may hold a copy of another's data. The workers around a single server do not.
    pub fn has_replicas(&self) -> bool {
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
    pub fn is_in_lab(&self) -> bool {
        self.cluster == ClusterKind::Lab && !self.placement.is_own()
    }

    /// Whether those processes run without namespaces.
    pub fn is_on_loopback(&self) -> bool {
        self.is_in_lab()
            && LabNetwork::choose(self.placement.isolation, self.net, &self.system) == LabNetwork::Loopback
    }

    /// Whether a fault should wait for other nodes to take over.
    pub fn may_fail_over(&self) -> bool {
        self.system.scope.failover.unwrap_or_else(|| self.has_replicas())
    }

    /// Whether a run in which no node ever takes over must not pass. Clients that stay at the first node expect no
    /// failover.
    pub fn promises_failover(&self) -> bool {
        let is_usable = self.system.clients == ordeal_model::Clients::All;
        (self.system.scope.failover).unwrap_or(is_usable && self.has_replicas())
    }

    /// The name of the test, which is its directory in the results directory: `kvnode-register`.
    pub fn test_name(&self) -> String {
        let mut name = format!("{}-{}", self.system.name, self.workload.name());
        if let Some(bug) = &self.bug {
            name.push_str(&format!("-bug-{bug}"));
        }
        name
    }
}

impl Settings {
    /// The settings of `workloads run` with these flags, which have no quotes. The tests of several crates use it.
    pub fn typed(flags: &str) -> Result<Self> {
        Self::new(&RunSpec::parse(
            ["run"].into_iter().chain(flags.split_whitespace()),
        )?)
    }
}
