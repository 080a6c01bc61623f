//! Reads a system file into a [`System`], and checks it.

mod file;
mod loopback;
mod sizes;

use std::path::Path;

use super::custom_fault::CustomKind;
use super::grpc;
use super::membership::{MemberCall, MemberRequest};
use super::problem::{self, Problem};
use super::program;
use super::{DriverKind, Role, System, SystemError, check, embedded, shipped};
use crate::secrets;
pub(super) use file::RawSystem;
pub(super) use file::RunDefaults;
pub use file::{CONSISTENCY_MODEL, Revisions, ScanPromise};

/// The default rate and concurrency of a system with background workers. A backlog does not slow the clients down, so
/// the usual rate would queue far more work than the run can wait for.
const WORKERS_LOAD: (f64, u16) = (30.0, 4);

impl System {
    /// Finds a system by built-in name (`etcd`) or by path. A variant's name may follow after a colon
    /// (`etcd:serializable`).
    pub fn find(name_or_path: &str) -> Result<Self, SystemError> {
        let name_or_path = &shipped::canonical(name_or_path);
        let (base, variant) = match name_or_path.rsplit_once(':') {
            Some((base, variant)) if !variant.contains('/') => (base, Some(variant)),
            _ => (name_or_path.as_str(), None),
        };
        let spec = match shipped::text(base) {
            Some(text) => Self::parse(text, &shipped::path(base))?,
            None if !base.contains(['/', '.']) => {
                return Err(SystemError(shipped::unknown(base)));
            }
            None => Self::open(Path::new(base))?,
        };
        match variant {
            Some(variant) => spec.varied(variant),
            None => Ok(spec),
        }
    }

    /// Reads and checks the system file at `path`. An error names the file, the line and what was probably meant.
    pub fn open(path: &Path) -> Result<Self, SystemError> {
        let advice = "give the path of a system file, or a built-in name from `workloads list`";
        let unreadable = |error| SystemError(format!("{}: {error}; {advice}", path.display()));
        let text = std::fs::read_to_string(path).map_err(unreadable)?;
        // Do this first, because a syntax error quotes its line.
        secrets::all_secrets().declare(&text, &path.with_file_name(""));
        secrets::declare_arguments();
        let mut spec = Self::parse(&text, path)?;
        spec.login
            .password
            .iter()
            .for_each(|it| secrets::all_secrets().add(it.reveal()));
        secrets::all_secrets().allow(&format!("{} {}", spec.name, path.display()));
        spec.is_piped = !path.is_file();
        let folder = (path.parent()).filter(|folder| *folder != Path::new("") && !spec.is_piped);
        spec.here = folder.unwrap_or(Path::new(".")).canonicalize().ok();
        if let (Some(here), Some(identity)) = (&spec.here, &mut spec.login.identity) {
            *identity = identity.from_folder(here);
        }
        if let (Some(here), Some(ca)) = (&spec.here, &mut spec.tls.ca) {
            *ca = here.join(&ca);
        }
        spec.file = path.canonicalize().ok().filter(|_| !spec.is_piped);
        Ok(spec)
    }

    pub(super) fn parse(text: &str, path: &Path) -> Result<Self, SystemError> {
        let mut spec: Self = toml::from_str(text).map_err(|error| problem::syntax(path, text, &error))?;
        if spec.driver == DriverKind::StdinJson {
            for (name, operation) in shipped::maelstrom() {
                spec.operation.entry(name).or_insert(operation);
            }
        }
        spec.check().map_err(|problem| problem.locate(path, text))?;
        super::scenario::check(&mut spec.scenarios, &spec.deployment, text)
            .map_err(|problem| problem.locate(path, text))?;
        if !spec.workloads.is_empty() && spec.deployment.has_workers(text) {
            let variants = spec.variant.values_mut().map(|variant| &mut variant.defaults);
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
            embedded::deploy(self)?;
        }
        let is_program = self.driver.is_program();
        program::check(self)?;
        for (name, workload) in &self.workloads {
            workload.check(name, self)?;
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
        check::check(self)?;
        if let Some(replica) = &self.replica {
            check::check_replica(self, replica)?;
        }
        self.tls.check(self.driver)?;
        self.vary.check(self)?;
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
        for pattern in &self.fatal_log {
            let why = match regex_lite::Regex::new(pattern) {
                Ok(regex) if regex.is_match("") => "it matches every line".to_owned(),
                Ok(_) => continue,
                Err(error) => error.to_string(),
            };
            let message = format!("correct the regular expression `{pattern}` of `fatal_log`: {why}");
            return Err(Problem::new("", "fatal_log", message));
        }
        grpc::check(self)?;
        if let Some(client) = self.client.clone() {
            client.describe(self);
            self.replica = self.operation.remove("replica");
        }
        if let Some(exercise) = &self.exercise {
            exercise.check(self, is_program, self.replica.is_some())?;
        }
        self.external.check(self)?;
        (self.require_ports(self.sizes()[0].into()))
            .map_err(|message| Problem::new("node", "port", message))?;
        if self
            .node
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
    pub fn choose(&mut self, values: &[(String, String)]) -> anyhow::Result<()> {
        let mut vary = std::mem::take(&mut self.vary);
        let chosen = vary.choose(self, values);
        self.vary = vary;
        chosen.map_err(anyhow::Error::msg)
    }

    /// Where the file would describe the operation `f`.
    pub fn place_of_operation(&self, f: &str) -> String {
        match self.client {
            Some(_) => format!("`{f}` in `operations` of [client]"),
            None => format!("[operation.{f}]"),
        }
    }

    /// Whether `[membership]` or the client program has this request.
    pub fn has_member_call(&self, call: MemberCall) -> bool {
        self.deployment.membership.contains_key(&call)
            || self
                .client
                .as_ref()
                .is_some_and(|client| client.lists(call.function()))
    }

    /// The operations of the system, and then those of its variants, each with the name of its table.
    pub(super) fn operation_tables(&self) -> impl Iterator<Item = (String, &super::Operation)> {
        let own = self
            .operation
            .iter()
            .map(|(name, it)| (format!("operation.{name}"), it));
        own.chain(self.variant.iter().flat_map(|(variant, change)| {
            let named = move |(name, it)| (format!("variant.{variant}.operation.{name}"), it);
            change.operation.iter().map(named)
        }))
    }

    /// Whether the file has a way to add and to remove members.
    pub fn can_change_members(&self) -> bool {
        (self.requests.add.is_some() || self.has_member_call(MemberCall::Add))
            && (self.requests.remove.is_some() || self.has_member_call(MemberCall::Remove))
    }

    /// Whether the file has a way to transfer the leadership.
    pub fn can_transfer(&self) -> bool {
        self.requests.transfer.is_some() || self.has_member_call(MemberCall::Transfer)
    }

    /// The .proto files as `ordeal-drivers` takes them, if the system file names any.
    pub fn protos(&self) -> Option<String> {
        Some(self.grpc.as_ref()?.to_json(self).to_string())
    }

    /// Whether the store is a library that its client program opens.
    pub fn is_embedded(&self) -> bool {
        self.driver == DriverKind::Embedded
    }

    /// Whether any process of a node is given the node's disk.
    pub fn uses_disk(&self) -> bool {
        let node = &self.node;
        let mut templates = (node.command.iter())
            .chain(node.env.values())
            .chain(node.files.values())
            .chain(&node.before_start)
            .chain(node.args.templates())
            .chain(self.deployment.roles.values().flat_map(Role::templates));
        node.run_in_data || templates.any(|it| it.names("data"))
    }

    /// Fails if the file does not say how to start a node, which the lab needs.
    pub fn require_command(&self) -> anyhow::Result<()> {
        anyhow::ensure!(
            !self.node.is_absent() || !self.deployment.roles.is_empty(),
            "the file of system {} does not say how to start a node: add `command` to [node], or name a cluster \
             with --endpoints or --cluster compose",
            self.name
        );
        Ok(())
    }

    /// Fails if another process cannot read the file, as `command` requires.
    pub fn require_file(&self, command: &str) -> anyhow::Result<()> {
        anyhow::ensure!(
            !self.is_piped,
            "the file of system {} comes from a pipe, but {command} starts processes that read it again: save it, \
             and give its path",
            self.name
        );
        Ok(())
    }
}
