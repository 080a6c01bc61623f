//! Deserialization of a system file: everything in it becomes one [`SystemSpec`].

use std::collections::BTreeMap;
use std::time::Duration;

use nemesis::Span;
use nemesis::disk::Rules;
use nemesis::disk::internal::AtomicWrite;
use serde::{Deserialize, Serialize};

use super::SystemSpec;
use crate::finding::KnownBug;
use crate::system::custom_fault::CustomFault;
use crate::system::deployment::Deployment;
use crate::system::exercise::ExerciseTable;
use crate::system::external::ExternalFaults;
use crate::system::grpc::{self, Protos};
use crate::system::membership::{MemberCall, MemberRequest};
use crate::system::node::RawNode;
use crate::system::problem::Problem;
use crate::system::program::ClientProgram;
use crate::system::role::Role;
use crate::system::scope::Scope;
use crate::system::tls::Tls;
use crate::system::vary::Vary;
use crate::system::workloads::WorkloadProgram;
use crate::system::{
    Clients, DriverKind, Durability, DurationRange, LeaderProbe, Login, Operation, Ready, StateProbe, System,
    Values, Variant, requests,
};

/// The param that holds the name of the model that a run is checked against, in a file that sets `consistency`.
pub(crate) const CONSISTENCY_MODEL: &str = "consistency_model";

/// Settings of a run that a system file or one of its variants may give. Flags override them.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct RunDefaults {
    pub(crate) load: UsualLoad,
    pub(crate) consistency: Option<String>,
    pub(crate) fault_duration: Option<DurationRange>,
    pub(crate) recovery: Option<DurationRange>,
    /// The longest lease or timeout of the system.
    pub(crate) longest_timeout: Option<Span>,
    pub(crate) durability: Durability,
    /// The rules of the simulated disk.
    pub(crate) disk: Rules,
    pub(crate) atomic_write: AtomicWrite,
    /// The files that power failures leave as they are. Only `--spare` sets it.
    pub(crate) spare: Option<nemesis::fault::FilePattern>,
    /// Whether the nodes run in a guest, which has the devices that this machine may lack. Only `--simulate` sets it.
    pub(crate) is_simulated: bool,
}

impl RunDefaults {
    /// A time in which every timeout expires, and the system acts on that.
    pub(crate) fn beyond_timeouts(&self) -> Option<Duration> {
        // No run lasts a year, and the limit keeps sums of times from overflowing.
        let timeout = self.longest_timeout?.0.min(Duration::from_secs(365 * 86_400));
        Some(timeout + timeout / 4 + Duration::from_secs(2))
    }
}

/// The `[load]` table: defaults for the flags of the same names.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct UsualLoad {
    pub(crate) workload: Option<String>,
    pub(crate) rate: Option<f64>,
    pub(crate) concurrency: Option<u16>,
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
pub(crate) enum Revisions {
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
pub(crate) enum ScanPromise {
    /// A scan returns one state of its range.
    Snapshot,
    /// Each key is read at some time during the scan.
    PerKey,
}

/// The values of `driver`: those of [`DriverKind`], which is frozen by the public API, and later ones.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Driver {
    #[default]
    Http,
    Https,
    Redis,
    Postgres,
    Zookeeper,
    Nats,
    StdinJson,
    Program,
    Grpc,
    Grpcs,
    Embedded,
}

impl From<Driver> for DriverKind {
    fn from(driver: Driver) -> Self {
        match driver {
            Driver::Http | Driver::Program | Driver::Grpc | Driver::Embedded => Self::Http,
            Driver::Https | Driver::Grpcs => Self::Https,
            Driver::Redis => Self::Redis,
            Driver::Postgres => Self::Postgres,
            Driver::Zookeeper => Self::Zookeeper,
            Driver::Nats => Self::Nats,
            Driver::StdinJson => Self::StdinJson,
        }
    }
}

/// The fields are documented at [`System`].
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::system) struct RawSystem {
    name: String,
    #[serde(default)]
    about: String,
    #[serde(default)]
    driver: Driver,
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
    #[serde(default = "RawNode::absent")]
    node: RawNode,
    #[serde(default)]
    external: ExternalFaults,
    #[serde(default)]
    role: BTreeMap<String, Role>,
    #[serde(default)]
    fault: BTreeMap<String, CustomFault>,
    #[serde(default)]
    membership: BTreeMap<MemberCall, MemberRequest>,
    #[serde(default)]
    workload: BTreeMap<String, WorkloadProgram>,
    ready: Option<Ready>,
    setup: Option<Operation>,
    #[serde(default, deserialize_with = "requests::read")]
    requests: nemesis::requests::Requests,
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
    values: Values,
    #[serde(default)]
    operation: BTreeMap<String, Operation>,
    #[serde(default)]
    variant: BTreeMap<String, RawVariant>,
}

/// The fields are documented at [`Variant`].
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::system) struct RawVariant {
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

impl From<RawSystem> for SystemSpec {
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
        if matches!(raw.driver, Driver::Grpc | Driver::Grpcs) {
            raw.ready.iter_mut().for_each(grpc::adopt_ready);
        }
        let settings = |variant: &RawVariant| {
            let defaults = RunDefaults {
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
            };
            (defaults, variant.scope.as_ref().unwrap_or(&raw.scope).clone())
        };
        let variants = raw.variant.iter();
        Self {
            variant_settings: variants
                .map(|(name, variant)| (name.clone(), settings(variant)))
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
            known_bugs: raw.known_bug,
            external: raw.external,
            protocol: raw.driver,
            client: raw.client,
            grpc: raw.grpc,
            deployment: Deployment {
                before_start: raw.node.before_start.clone(),
                user: raw.node.user.clone(),
                after_start: raw.node.after_start.clone(),
                upgrades: raw.node.upgrades.clone(),
                rejoin: raw.node.rejoin.clone(),
                startup: raw.node.startup(),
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
            is_piped: false,
            base: System {
                name: raw.name,
                about: raw.about,
                driver: raw.driver.into(),
                login: raw.login,
                packages: raw.packages,
                faults: raw.faults,
                params: raw.params,
                clients: raw.clients,
                node: raw.node.into(),
                ready: raw.ready,
                setup: raw.setup,
                requests: raw.requests,
                leader: raw.leader,
                state: raw.state,
                values: raw.values,
                operation: raw.operation,
                variant: (raw.variant.into_iter())
                    .map(|(name, variant)| (name, variant.into()))
                    .collect(),
                here: None,
                file: None,
            },
        }
    }
}

impl From<RawSystem> for System {
    fn from(raw: RawSystem) -> Self {
        SystemSpec::from(raw).base
    }
}

impl From<RawVariant> for Variant {
    fn from(raw: RawVariant) -> Self {
        Self {
            about: raw.about,
            clients: raw.clients,
            params: raw.params,
            operation: raw.operation,
        }
    }
}
