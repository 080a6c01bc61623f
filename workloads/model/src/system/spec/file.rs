//! Deserialization of a system file: everything in it becomes one [`System`].

use std::collections::BTreeMap;
use std::time::Duration;

use nemesis::Span;
use nemesis::disk::{AtomicWrite, Rules};
use serde::{Deserialize, Serialize};

use crate::finding::KnownBug;
use crate::system::custom_fault::CustomFault;
use crate::system::deployment::Deployment;
use crate::system::exercise::ExerciseTable;
use crate::system::external::ExternalFaults;
use crate::system::grpc::Protos;
use crate::system::membership::{MemberCall, MemberRequest};
use crate::system::node::Node;
use crate::system::problem::Problem;
use crate::system::program::ClientProgram;
use crate::system::role::Role;
use crate::system::scenario::Scenarios;
use crate::system::scope::Scope;
use crate::system::tls::Tls;
use crate::system::vary::Vary;
use crate::system::workloads::WorkloadProgram;
use crate::system::{
    Clients, DriverKind, Durability, DurationRange, LeaderProbe, Login, Operation, Ready, StateProbe, System,
    Values, Variant,
};

/// The param that holds the name of the model that a run is checked against, in a file that sets `consistency`.
pub const CONSISTENCY_MODEL: &str = "consistency_model";

/// Settings of a run that a system file or one of its variants may give. Flags override them.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct RunDefaults {
    pub load: UsualLoad,
    pub consistency: Option<String>,
    pub fault_duration: Option<DurationRange>,
    pub recovery: Option<DurationRange>,
    /// The longest lease or timeout of the system.
    pub longest_timeout: Option<Span>,
    pub durability: Durability,
    /// The rules of the simulated disk.
    pub disk: Rules,
    pub atomic_write: AtomicWrite,
    /// The files that power failures leave as they are. Only `--spare` sets it.
    pub spare: Option<nemesis::fault::FilePattern>,
    /// Whether the nodes run in a guest, which has the devices that this machine may lack. Only `--simulate` sets it.
    pub is_simulated: bool,
}

impl RunDefaults {
    /// A time in which every timeout expires, and the system acts on that.
    pub fn beyond_timeouts(&self) -> Option<Duration> {
        // No run lasts a year, and the limit keeps sums of times from overflowing.
        let timeout = self.longest_timeout?.0.min(Duration::from_secs(365 * 86_400));
        Some(timeout + timeout / 4 + Duration::from_secs(2))
    }
}

/// The `[load]` table: defaults for the flags of the same names.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UsualLoad {
    pub workload: Option<String>,
    pub rate: Option<f64>,
    pub concurrency: Option<u16>,
}

impl UsualLoad {
    pub(super) fn check(&self) -> Result<(), Problem> {
        if self.rate.is_some_and(|rate| !(rate > 0.0 && rate <= 1e6)) {
            return Err(Problem::new(
                "load",
                "rate",
                "`rate` must be above 0 and at most 1000000",
            ));
        }
        if self
            .concurrency
            .is_some_and(|clients| !(1..=4096).contains(&clients))
        {
            return Err(Problem::new(
                "load",
                "concurrency",
                "`concurrency` must be from 1 to 4096",
            ));
        }
        Ok(())
    }
}

/// The values of `revisions`: the scope within which revisions are unique and increasing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Revisions {
    /// The writes to one key, until it is deleted.
    #[default]
    PerKey,
    /// All writes.
    Global,
    /// Nothing is promised.
    Unchecked,
}

/// The values of `scans`.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ScanPromise {
    /// A scan returns one state of its range.
    Snapshot,
    /// Each key is read at some time during the scan.
    PerKey,
}

/// The fields are documented at [`System`].
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::system) struct RawSystem {
    name: String,
    #[serde(default)]
    about: String,
    #[serde(default)]
    driver: DriverKind,
    client: Option<ClientProgram>,
    grpc: Option<Protos>,
    #[serde(default)]
    login: Login,
    #[serde(default)]
    tls: Tls,
    #[serde(default)]
    packages: Vec<String>,
    #[serde(default)]
    faults: Vec<String>,
    consistency: Option<String>,
    fault_duration: Option<DurationRange>,
    recovery: Option<DurationRange>,
    longest_timeout: Option<Span>,
    #[serde(default)]
    durability: Durability,
    #[serde(default)]
    disk: Rules,
    #[serde(default)]
    atomic_write: AtomicWrite,
    #[serde(default)]
    scope: Scope,
    #[serde(default)]
    load: UsualLoad,
    #[serde(default)]
    known_bug: Vec<KnownBug>,
    #[serde(default)]
    params: BTreeMap<String, String>,
    #[serde(default)]
    vary: Vary,
    #[serde(default)]
    clients: Clients,
    #[serde(default = "Node::absent")]
    node: Node,
    #[serde(default)]
    external: ExternalFaults,
    #[serde(default)]
    role: BTreeMap<String, Role>,
    #[serde(default)]
    fault: BTreeMap<String, CustomFault>,
    #[serde(default)]
    scenario: Scenarios,
    #[serde(default)]
    membership: BTreeMap<MemberCall, MemberRequest>,
    #[serde(default)]
    workload: BTreeMap<String, WorkloadProgram>,
    ready: Option<Ready>,
    setup: Option<Operation>,
    #[serde(default)]
    requests: nemesis::backend::admin::Requests,
    leader: Option<LeaderProbe>,
    state: Option<StateProbe>,
    replica: Option<Operation>,
    exercise: Option<ExerciseTable>,
    #[serde(default)]
    revisions: Revisions,
    #[serde(default)]
    retention: bool,
    #[serde(default)]
    parallel_runs: bool,
    #[serde(default)]
    exclusive_terms: bool,
    scans: Option<ScanPromise>,
    snapshot_log: Option<String>,
    #[serde(default)]
    fatal_log: Vec<String>,
    #[serde(default)]
    values: Values,
    #[serde(default)]
    operation: BTreeMap<String, Operation>,
    #[serde(default)]
    variant: BTreeMap<String, RawVariant>,
}

/// The fields are documented at [`Variant`].
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawVariant {
    #[serde(default)]
    about: String,
    clients: Option<Clients>,
    consistency: Option<String>,
    fault_duration: Option<DurationRange>,
    recovery: Option<DurationRange>,
    longest_timeout: Option<Span>,
    durability: Option<Durability>,
    disk: Option<Rules>,
    atomic_write: Option<AtomicWrite>,
    scope: Option<Scope>,
    #[serde(default)]
    params: BTreeMap<String, String>,
    #[serde(default)]
    operation: BTreeMap<String, Operation>,
}

impl From<RawSystem> for System {
    fn from(mut raw: RawSystem) -> Self {
        raw.node.complete_from(&raw.role);
        if let Some(model) = &raw.consistency {
            raw.params.insert(CONSISTENCY_MODEL.to_owned(), model.clone());
            for variant in raw.variant.values_mut() {
                let model = variant.consistency.clone();
                variant
                    .params
                    .extend(model.map(|it| (CONSISTENCY_MODEL.to_owned(), it)));
            }
        }
        let variant = |variant: RawVariant| Variant {
            defaults: RunDefaults {
                load: raw.load.clone(),
                consistency: variant.consistency.clone().or_else(|| raw.consistency.clone()),
                fault_duration: variant.fault_duration.or(raw.fault_duration),
                recovery: variant.recovery.or(raw.recovery),
                longest_timeout: variant.longest_timeout.or(raw.longest_timeout),
                durability: variant.durability.unwrap_or(raw.durability),
                disk: variant.disk.unwrap_or(raw.disk),
                atomic_write: variant.atomic_write.unwrap_or(raw.atomic_write),
                spare: None,
                is_simulated: false,
            },
            scope: variant.scope.unwrap_or_else(|| raw.scope.clone()),
            about: variant.about,
            clients: variant.clients,
            params: variant.params,
            operation: variant.operation,
        };
        Self {
            variant: (raw.variant.into_iter())
                .map(|(name, it)| (name, variant(it)))
                .collect(),
            defaults: RunDefaults {
                load: raw.load,
                consistency: raw.consistency,
                fault_duration: raw.fault_duration,
                recovery: raw.recovery,
                longest_timeout: raw.longest_timeout,
                durability: raw.durability,
                disk: raw.disk,
                atomic_write: raw.atomic_write,
                spare: None,
                is_simulated: false,
            },
            vary: raw.vary,
            tls: raw.tls,
            scope: raw.scope,
            scenarios: raw.scenario,
            known_bugs: raw.known_bug,
            external: raw.external,
            client: raw.client,
            grpc: raw.grpc,
            deployment: Deployment {
                membership: raw.membership,
                roles: raw.role,
                faults: raw.fault,
            },
            replica: raw.replica,
            exercise: raw.exercise,
            workloads: raw.workload,
            revisions: raw.revisions,
            retention: raw.retention,
            allows_parallel_runs: raw.parallel_runs,
            has_exclusive_terms: raw.exclusive_terms,
            scans: raw.scans,
            snapshot_log: raw.snapshot_log,
            fatal_log: raw.fatal_log,
            is_piped: false,
            name: raw.name,
            about: raw.about,
            driver: raw.driver,
            login: raw.login,
            packages: raw.packages,
            faults: raw.faults,
            params: raw.params,
            clients: raw.clients,
            node: raw.node,
            ready: raw.ready,
            setup: raw.setup,
            requests: raw.requests,
            leader: raw.leader,
            state: raw.state,
            values: raw.values,
            operation: raw.operation,
            here: None,
            file: None,
        }
    }
}
