//! [`SystemSpec`]: everything that a system file says, read and checked once.

mod file;
mod loopback;
mod sizes;

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::path::Path;

use super::custom_fault::CustomKind;
use super::deployment::Deployment;
use super::exercise::ExerciseTable;
use super::external::ExternalFaults;
use super::grpc::{self, Protos};
use super::membership::{MemberCall, MemberRequest};
use super::problem::{self, Problem};
use super::program::{self, ClientProgram};
use super::scope::Scope;
use super::tls::Tls;
use super::vary::Vary;
use super::workloads::WorkloadProgram;
use super::{DriverKind, Operation, System, SystemError, check, embedded, shipped};
pub(crate) use file::{CONSISTENCY_MODEL, Revisions, ScanPromise};
use file::{Driver, RunDefaults};
pub(super) use file::{RawSystem, RawVariant};

/// The default rate and concurrency of a system with background workers. A backlog does not slow the clients down, so
/// the usual rate would queue far more work than the run can wait for.
const WORKERS_LOAD: (f64, u16) = (30.0, 4);

/// A system under test. It dereferences to the released [`System`], which holds the sections of the first release.
#[derive(Debug, Clone)]
pub(crate) struct SystemSpec {
    pub(super) base: System,
    /// Defaults for runs.
    pub(crate) defaults: RunDefaults,
    /// The `[external]` table.
    pub(crate) external: ExternalFaults,
    /// The driver that the file names. [`System::driver`] cannot represent every driver, and is HTTP for the others.
    pub(crate) protocol: Driver,
    /// The `[client]` table.
    pub(crate) client: Option<ClientProgram>,
    /// The `[grpc]` table.
    pub(crate) grpc: Option<Protos>,
    /// Roles, shell commands and the file's own faults.
    pub(crate) deployment: Deployment,
    /// The `[tls]` table.
    pub(crate) tls: Tls,
    /// The `[vary]` table, without the params that the variant sets.
    pub(crate) vary: Vary,
    /// The `[scope]` table.
    pub(crate) scope: Scope,
    /// The `[[known_bug]]` tables.
    pub(crate) known_bugs: Vec<crate::finding::KnownBug>,
    /// The `[replica]` table.
    pub(crate) replica: Option<Operation>,
    /// The `[exercise]` table.
    pub(crate) exercise: Option<ExerciseTable>,
    /// The `[workload.*]` tables.
    pub(crate) workloads: BTreeMap<String, WorkloadProgram>,
    pub(crate) revisions: Revisions,
    /// Whether a log may delete its oldest messages.
    pub(crate) retention: bool,
    /// Whether several clusters of this system can run in the lab at once, because they share no file and no server.
    pub(crate) allows_parallel_runs: bool,
    /// Whether at most one node may lead in each term.
    pub(crate) has_exclusive_terms: bool,
    /// What scans promise. Without it, an operation `scan` belongs to a workload of the user.
    pub(crate) scans: Option<ScanPromise>,
    /// A part of the line that a node logs when it receives a snapshot.
    pub(crate) snapshot_log: Option<String>,
    /// Whether the text came from a pipe, which no other process can read again.
    pub(crate) is_piped: bool,
    /// The `defaults` and `scope` of each variant.
    pub(super) variant_settings: BTreeMap<String, (RunDefaults, Scope)>,
}

impl SystemSpec {
    /// See [`System::find`].
    pub(crate) fn find(name_or_path: &str) -> Result<Self, SystemError> {
        let name_or_path = &shipped::canonical(name_or_path);
        let (base, variant) = match name_or_path.rsplit_once(':') {
            Some((base, variant)) if !variant.contains('/') => (base, Some(variant)),
            _ => (name_or_path.as_str(), None),
        };
        let mut spec = match shipped::text(base) {
            Some(text) => Self::parse(text, &shipped::path(base))?,
            None if !base.contains(['/', '.']) => {
                let message = shipped::unknown(base);
                return Err(SystemError::Variant { message });
            }
            None => Self::open(Path::new(base))?,
        };
        if let Some(variant) = variant {
            if let Some(variant) = spec.base.variant.get(variant) {
                spec.vary
                    .values
                    .retain(|name, _| !variant.params.contains_key(name));
            }
            spec.base = spec.base.varied(variant)?;
            spec.use_settings_of(variant);
        }
        Ok(spec)
    }

    /// See [`System::open`].
    pub(crate) fn open(path: &Path) -> Result<Self, SystemError> {
        let text = std::fs::read_to_string(path).map_err(|source| SystemError::Read {
            path: path.to_owned(),
            source,
        })?;
        let mut spec = Self::parse(&text, path)?;
        spec.is_piped = !path.is_file();
        let folder = (path.parent()).filter(|folder| *folder != Path::new("") && !spec.is_piped);
        let system = &mut spec.base;
        system.here = folder.unwrap_or(Path::new(".")).canonicalize().ok();
        if let (Some(here), Some(identity)) = (&system.here, &mut system.login.identity) {
            *identity = identity.from_folder(here);
        }
        if let (Some(here), Some(ca)) = (&system.here, &mut spec.tls.ca) {
            *ca = here.join(&ca);
        }
        system.file = path.canonicalize().ok().filter(|_| !spec.is_piped);
        Ok(spec)
    }

    pub(super) fn parse(text: &str, path: &Path) -> Result<Self, SystemError> {
        let raw: RawSystem = toml::from_str(text).map_err(|error| problem::syntax(path, text, &error))?;
        let mut spec = Self::from(raw);
        if spec.driver == DriverKind::StdinJson {
            for (name, operation) in shipped::maelstrom() {
                spec.operation.entry(name).or_insert(operation);
            }
        }
        spec.check().map_err(|problem| problem.locate(path, text))?;
        if !spec.workloads.is_empty() && spec.deployment.has_workers(text) {
            let variants = spec.variant_settings.values_mut().map(|(defaults, _)| defaults);
            for defaults in variants.chain([&mut spec.defaults]) {
                defaults.load.rate.get_or_insert(WORKERS_LOAD.0);
                defaults.load.concurrency.get_or_insert(WORKERS_LOAD.1);
            }
        }
        Ok(spec)
    }

    /// Checks every section. For a client program, also adds the stand-in tables that say what it can do.
    fn check(&mut self) -> Result<(), Problem> {
        if self.is_embedded() {
            embedded::deploy(&mut self.base, &self.deployment, self.client.as_mut())?;
        }
        let is_program = matches!(self.protocol, Driver::Program | Driver::Embedded);
        let system = &mut self.base;
        let has_workloads = !self.workloads.is_empty();
        program::check(
            system,
            &self.deployment,
            is_program,
            self.client.as_ref(),
            has_workloads,
        )?;
        for (name, workload) in &self.workloads {
            workload.check(name, system)?;
        }
        let mut faults = self.deployment.faults.iter();
        if is_program
            && let Some((name, _)) = faults.find(|(_, fault)| matches!(fault.kind, CustomKind::Request(_)))
        {
            let message = "a client program cannot send this request: use `shell` instead";
            return Err(Problem::new(format!("fault.{name}"), "", message));
        }
        let mut calls = self.deployment.membership.iter();
        if is_program && let Some((call, _)) = calls.find(|(_, how)| matches!(how, MemberRequest::Request(_)))
        {
            let message = format!(
                "a client program cannot send this request: use `shell`, or list `{}` in [client]",
                call.function()
            );
            return Err(Problem::new(call.section(), "", message));
        }
        check::check(system, &self.deployment, is_program, has_workloads)?;
        if let Some(replica) = &self.replica {
            check::check_replica(system, replica, is_program)?;
        }
        self.tls.check(system.driver, is_program)?;
        self.vary.check(system)?;
        self.scope.check(&self.deployment)?;
        self.defaults.load.check()?;
        if self
            .snapshot_log
            .as_ref()
            .is_some_and(|text| text.trim().is_empty())
        {
            let message = "`snapshot_log` is empty: give a part of the line that a node logs when it receives a snapshot";
            return Err(Problem::new("", "snapshot_log", message));
        }
        grpc::check(system, matches!(self.protocol, Driver::Grpc | Driver::Grpcs))?;
        if let Some(client) = &self.client {
            client.describe(system);
            self.replica = system.operation.remove("replica");
        }
        if let Some(exercise) = &self.exercise {
            exercise.check(system, is_program, self.replica.is_some())?;
        }
        self.external.check(system)?;
        (self.require_ports(self.sizes()[0].into()))
            .map_err(|message| Problem::new("node", "port", message))?;
        if self
            .deployment
            .rejoin
            .as_ref()
            .is_some_and(|it| it.empty_disk || it.add_first)
            && !self.can_change_members()
        {
            let message = "`empty_disk` and `add_first` need a way to change members: add `add` and `remove` to [membership]";
            return Err(Problem::new("node", "rejoin", message));
        }
        Ok(())
    }

    /// Applies the values of `--param`.
    pub(crate) fn choose(&mut self, values: &[(String, String)]) -> anyhow::Result<()> {
        self.vary
            .choose(&mut self.base, values)
            .map_err(anyhow::Error::msg)
    }

    fn use_settings_of(&mut self, variant: &str) {
        if let Some(settings) = self.variant_settings.remove(variant) {
            (self.defaults, self.scope) = settings;
        }
    }

    /// Rebuilds the full spec of a [`System`] passed to the public API, by reading its other sections from its file.
    pub(crate) fn from_released(system: &System) -> Result<Self, SystemError> {
        let variant_of = |base: &str| system.name.strip_prefix(base)?.strip_prefix('-');
        let is_base = |base: &&&str| system.name == **base || variant_of(base).is_some();
        let mut spec = match (&system.file, shipped::NAMES.iter().rfind(is_base)) {
            (Some(path), _) => Self::open(path)?,
            (None, Some(base)) => Self::find(base)?,
            (None, None) => return Ok(Self::bare(system)),
        };
        if let Some(variant) = variant_of(&spec.name) {
            spec.use_settings_of(variant);
        }
        spec.base = system.clone();
        Ok(spec)
    }

    /// A spec with only the sections that [`System`] holds.
    pub(crate) fn bare(system: &System) -> Self {
        Self {
            base: system.clone(),
            defaults: RunDefaults::default(),
            external: ExternalFaults::default(),
            protocol: Driver::default(),
            client: None,
            grpc: None,
            deployment: Deployment::default(),
            tls: Tls::default(),
            vary: Vary::default(),
            scope: Scope::default(),
            known_bugs: Vec::new(),
            replica: None,
            exercise: None,
            workloads: BTreeMap::new(),
            revisions: Revisions::default(),
            retention: false,
            allows_parallel_runs: false,
            has_exclusive_terms: false,
            scans: None,
            snapshot_log: None,
            is_piped: false,
            variant_settings: BTreeMap::new(),
        }
    }

    /// Where the file would describe the operation `f`.
    pub(crate) fn place_of_operation(&self, f: &str) -> String {
        match self.client {
            Some(_) => format!("`{f}` in `operations` of [client]"),
            None => format!("[operation.{f}]"),
        }
    }

    /// Whether `[membership]` or the client program has this request.
    pub(crate) fn has_member_call(&self, call: MemberCall) -> bool {
        self.deployment.membership.contains_key(&call)
            || self
                .client
                .as_ref()
                .is_some_and(|client| client.lists(call.function()))
    }

    /// Whether the file has a way to add and to remove members.
    pub(crate) fn can_change_members(&self) -> bool {
        (self.requests.add.is_some() || self.has_member_call(MemberCall::Add))
            && (self.requests.remove.is_some() || self.has_member_call(MemberCall::Remove))
    }

    /// Whether the file has a way to transfer the leadership.
    pub(crate) fn can_transfer(&self) -> bool {
        self.requests.transfer.is_some() || self.has_member_call(MemberCall::Transfer)
    }

    /// The .proto files as `ordeal-drivers` takes them, if the system file names any.
    pub(crate) fn protos(&self) -> Option<String> {
        Some(self.grpc.as_ref()?.to_json(self).to_string())
    }

    /// Whether the store is a library that its client program opens.
    pub(crate) fn is_embedded(&self) -> bool {
        self.protocol == Driver::Embedded
    }

    /// Whether any process of a node is given the node's disk.
    pub(crate) fn uses_disk(&self) -> bool {
        self.node.uses_disk() || self.deployment.uses_disk()
    }

    /// Fails if the file does not say how to start a node, which the lab needs.
    pub(crate) fn require_command(&self) -> anyhow::Result<()> {
        anyhow::ensure!(
            !self.node.is_absent() || !self.deployment.roles.is_empty(),
            "the file of system {} does not say how to start a node: add `command` to [node], or name a cluster \
             with --endpoints or --cluster compose",
            self.name
        );
        Ok(())
    }

    /// Fails if another process cannot read the file, as `command` requires.
    pub(crate) fn require_file(&self, command: &str) -> anyhow::Result<()> {
        anyhow::ensure!(
            !self.is_piped,
            "the file of system {} comes from a pipe, but {command} starts processes that read it again: save it, \
             and give its path",
            self.name
        );
        Ok(())
    }
}

impl Deref for SystemSpec {
    type Target = System;

    fn deref(&self) -> &System {
        &self.base
    }
}

impl DerefMut for SystemSpec {
    fn deref_mut(&mut self) -> &mut System {
        &mut self.base
    }
}
