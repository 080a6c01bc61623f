//! A cluster of local processes in the lab's namespaces, or on loopback.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use nemesis::backend::lab::{
    self, Addresses, Forwarding, Lab, LabHandle, LabOptions, Launch, NodeSpec, Reservation,
};
use nemesis::control::cluster_file::BackendKind;
use nemesis::{Ability, FaultSpec, NodeId, NodeState};
use regex_lite::Regex;
use tokio::runtime::Runtime;

use super::binary::Binary;
use super::network::{LabNetwork, routing, with_loopback_advice};
use super::placeholders::{self, Viewer, endpoint};
use super::provisioner::{Provisioned, Provisioner, StartPlan};
use super::roles::{LivenessProbe, Probe, Roles};
use super::saved::SavedDisks;
use super::shell::{self, Script};
use super::{Cluster, Member, assertion_output, binary};
use crate::simulation::HINT;
use nemesis::backend::lab::{Commands, DiskSpec};
use ordeal_model::{ARGS, Bindings, Deployment, Role, System, Template};

/// Starts local processes, as `[node]` says.
pub struct LabProvisioner {
    binary: Binary,
    /// The path and SHA-256 of each later version.
    upgrades: Vec<(PathBuf, String)>,
    package: Option<String>,
    bug: Option<String>,
    network: LabNetwork,
    seat: Option<LabHandle>,
    adapt: Option<Box<Adapt>>,
    saved: Option<SavedDisks>,
}

/// Changes what a node runs, or its disk.
pub(crate) type Adapt = dyn Fn(&mut NodeSpec);

impl LabProvisioner {
    pub(super) fn new(system: &System, bug: Option<&str>, network: LabNetwork) -> Result<Self> {
        let hashed = |path: PathBuf| anyhow::Ok((path.clone(), binary::sha256(&path)?));
        Ok(Self {
            binary: Binary::of(system, bug)?,
            upgrades: upgrades(system)?.into_iter().map(hashed).collect::<Result<_>>()?,
            package: binary::installed_package(system),
            bug: bug.map(str::to_owned),
            network,
            seat: None,
            adapt: None,
            saved: None,
        })
    }

    /// For a caller that is already in the lab, and has the program.
    pub fn entered(seat: LabHandle, binary: Binary, bug: Option<String>, adapt: Box<Adapt>) -> Self {
        Self {
            binary,
            upgrades: Vec::new(),
            package: None,
            bug,
            network: LabNetwork::Namespaces(lab::Net::Auto),
            seat: Some(seat),
            adapt: Some(adapt),
            saved: None,
        }
    }

    /// Makes the nodes wait on these disks for [`Cluster::start_saved`].
    pub fn on_disks(mut self, saved: SavedDisks) -> Self {
        self.saved = Some(saved);
        self
    }
}

impl Provisioner for LabProvisioner {
    fn versions(&self) -> Vec<(&'static str, String)> {
        let program = match self.binary.version.as_str() {
            "" => self.binary.path.display().to_string(),
            version => version.to_owned(),
        };
        let mut versions = vec![
            ("node program", program),
            ("its SHA-256", self.binary.sha256.clone()),
        ];
        let upgrades: Vec<String> = (self.upgrades.iter())
            .map(|(path, hash)| format!("{} (SHA-256 {hash})", path.display()))
            .collect();
        versions.extend((!upgrades.is_empty()).then(|| ("upgrades", upgrades.join(", "))));
        versions.extend(self.package.clone().map(|package| ("installed package", package)));
        versions
    }

    fn fingerprint(&self) -> String {
        let upgrades = self.upgrades.iter().map(|(_, hash)| hash);
        upgrades.fold(self.binary.sha256.clone(), |all, hash| all + " " + hash)
    }

    /// The caller's process stays outside the lab, and exits with the code of the one inside.
    fn enter(&mut self, system: &System) -> Result<()> {
        self.seat = Some(self.network.enter(system)?);
        Ok(())
    }

    fn start(&mut self, plan: &StartPlan<'_>, runtime: &Runtime) -> Result<Cluster> {
        let plan = LabSpec {
            start: *plan,
            binary: &self.binary,
            bug: self.bug.as_deref(),
            net: match self.network {
                LabNetwork::Namespaces(net) => net,
                LabNetwork::Loopback => lab::Net::Auto,
            },
            host_port: None,
            adapt: self.adapt.as_deref(),
            saved: self.saved.as_ref(),
        };
        Cluster::launch(
            self.seat.take().context("the lab was not entered")?,
            &plan,
            runtime,
        )
    }
}

impl Provisioned for Lab {
    fn lab(&self) -> Option<Lab> {
        Some(self.clone())
    }

    fn is_dead(&self, node: &NodeId) -> Result<bool> {
        Ok(matches!(self.state(node)?, NodeState::Dead { .. }))
    }

    fn log_tail(&self, node: &NodeId, lines: usize) -> Vec<String> {
        Lab::log_tail(self, node, lines)
    }

    fn stop(&mut self, _healed: bool) {
        Lab::stop(self);
    }
}

/// The folder of a node's data, in the node's own folder.
pub(super) const DATA: &str = "data";

/// What a lab cluster is made from.
pub struct LabSpec<'a> {
    pub start: StartPlan<'a>,
    pub binary: &'a Binary,
    /// The planted bug to enable.
    pub bug: Option<&'a str>,
    pub net: lab::Net,
    /// The first node's port on the host's loopback; the other nodes get the next ones. Default: any free ports.
    pub host_port: Option<u16>,
    pub adapt: Option<&'a Adapt>,
    pub saved: Option<&'a SavedDisks>,
}

impl Cluster {
    pub fn lab(&self) -> Option<Lab> {
        self.deployment.lab()
    }

    /// Starts a cluster in the lab; returns when its processes run, not when they are ready.
    ///
    /// # Errors
    /// When the machine lacks something or a node does not start.
    pub(super) fn in_lab(seat: LabHandle, plan: &LabSpec<'_>) -> Result<Self> {
        (plan.start.system.require_size(plan.start.nodes)).map_err(anyhow::Error::msg)?;
        if seat.has_namespaces {
            return Self::start_nodes(seat, plan, None);
        }
        let mut system = plan.start.system.clone();
        let ports =
            (0..plan.start.nodes).map(|place| Vec::from_iter(BTreeSet::from_iter(system.ports_of(place))));
        let reservation = Addresses::reserve(ports.collect(), system.node.localhost, routing(&plan.start))?;
        system.node.addresses = Some(reservation.addresses.clone());
        let start = StartPlan {
            system: &system,
            ..plan.start
        };
        Self::start_nodes(seat, &LabSpec { start, ..*plan }, Some(reservation))
    }

    fn start_nodes(seat: LabHandle, plan: &LabSpec<'_>, loopback: Option<Reservation>) -> Result<Self> {
        let deployment = &plan.start.system.deployment;
        let specs = (0..plan.start.nodes).map(|place| spec(plan, deployment, place));
        let mut specs = specs.collect::<Result<Vec<_>>>()?;
        if let Some(adapt) = plan.adapt {
            specs.iter_mut().for_each(adapt);
        }
        if let Some(saved) = plan.saved {
            saved.restore(&mut specs)?;
        }
        // Simulated disks and fake clocks have overhead, so enable them only if a fault needs them.
        let wants = |abilities: &[Ability]| {
            plan.start.faults.iter().any(|fault| match &fault.kind {
                nemesis::FaultKind::Script(script) => script
                    .faults()
                    .iter()
                    .flatten()
                    .any(|it| abilities.contains(&it.needs())),
                kind => abilities.contains(&kind.needs()),
            })
        };
        if wants(&[Ability::Clock]) {
            // Check the program itself here. The lab checks only the command's first word, which may be a shell.
            lab::can_change_clock_of(&plan.binary.path).context("clock faults are not possible here")?;
        }
        let watches_disk = |fault: &FaultSpec| match &fault.kind {
            nemesis::FaultKind::Storm { with } => with.contains(&nemesis::fault::StormPart::KillAtSave),
            nemesis::FaultKind::Script(script) => script.holds_calls(),
            nemesis::FaultKind::Hold { meanwhile, .. } => {
                meanwhile.contains(&nemesis::fault::Meanwhile::PowerFailure)
            }
            _ => (fault.trigger.iter()).any(|trigger| trigger.event.disk_call().is_some()),
        };
        let options = LabOptions {
            seed: plan.start.seed,
            net: plan.net,
            simulated_disks: plan.start.watches_files
                || wants(&[Ability::Disk, Ability::PowerFailure])
                || plan.start.faults.iter().any(watches_disk),
            fake_clocks: wants(&[Ability::Clock]),
            ..LabOptions::default()
        };
        let started = match loopback {
            Some(reservation) => lab::start_on_loopback(seat, reservation, options.seed, specs),
            None => Lab::start(seat, &options, specs),
        };
        let lab = started.map_err(|error| match error {
            lab::LabError::Unsupported(_) => {
                with_loopback_advice(&format!("{error} ({HINT})"), plan.start.system)
            }
            error => error.into(),
        })?;
        let mut places: Vec<usize> = (0..plan.start.nodes).collect();
        places.sort_by_key(|place| !deployment.serves_clients(*place));
        let members = places.into_iter().map(|place| {
            let (id, client) = (NodeId::numbered(place + 1), endpoint(plan.start.system, place));
            Member {
                address: client.ip().to_string(),
                client,
                host: lab.forwarded(&id, client.port()),
                log: lab.log(&id).map(Path::to_owned),
                id,
            }
        });
        let members = members.collect();
        let backend = Box::new(lab.backend());
        let replies = lab.replies();
        let parts = super::Parts {
            deployment: Box::new(lab),
            backend,
            backend_kind: BackendKind::Lab,
            members,
            stops: stops(plan)?,
            seed: plan.start.seed,
            owner: plan.start.owner,
        };
        let mut cluster = Self::assemble(parts, plan.start.system, plan.start.dir)?;
        cluster.roles = roles(plan, deployment)?;
        if plan.saved.is_some() {
            cluster.roles.deferred.get_mut().clear();
            cluster.roles.after_start.get_mut().clear();
        }
        let mut nemesis = cluster.nemesis.lock();
        nemesis.lose_replies_with(replies);
        if plan.start.system.scope.exits_on_stall {
            nemesis.expect_exits_on_stall();
        }
        for (node, policy) in &cluster.roles.supervised {
            nemesis.supervise(node, *policy);
        }
        drop(nemesis);
        Ok(cluster.with_dependencies(deployment.dependencies(plan.start.nodes)))
    }
}

/// The programs of the later versions.
fn upgrades(system: &System) -> Result<Vec<PathBuf>> {
    let find = |word| binary::find(&system.fill_program(word), system.here.as_deref());
    let programs: Result<_> = system.node.upgrades.iter().map(find).collect();
    programs.context("`upgrades` of [node]")
}

/// The processes and the initialisation commands of the node at `place`, for the version whose `{program}` is bound.
/// `once` holds the extra arguments for the node's first start.
fn processes(
    plan: &LabSpec<'_>,
    deployment: &Deployment,
    place: usize,
    dir: &Path,
    bound: &Bindings<'_>,
    once: &[String],
) -> Result<Commands> {
    let (mut prepare, mut processes) = (Vec::new(), Vec::new());
    let (startup, files) = (&plan.start.system.node, &plan.start.system.node.files);
    if startup.run_in_data && !files.is_empty() {
        let args = files.keys().map(|name| dir.join(name).into()).chain([".".into()]);
        prepare.push(Launch::new("cp".into(), args.collect(), Vec::new()));
    }
    let always = arguments(
        if place == 0 {
            &startup.args.first
        } else {
            &startup.args.others
        },
        bound,
    );
    for part in parts(plan, deployment, place, bound) {
        let mut env = part.env(plan);
        let user = part
            .role
            .and_then(|role| role.user.as_ref())
            .or(plan.start.system.node.user.as_ref());
        let launch = |program, args, env| Launch {
            user: user.cloned(),
            ..Launch::new(program, args, env)
        };
        if let Some(script) = part.before_start {
            let args = vec!["-ec".into(), script.fill_shell(&part.bound).into()];
            prepare.push(launch(shell::SH.into(), args, env.clone()));
        }
        let bug = plan
            .bug
            .filter(|_| processes.is_empty() && !part.command.is_empty());
        let words_with = |further: &[String]| {
            let words = part.command_line(further).into_iter().map(OsString::from);
            words.chain(bug.into_iter().flat_map(|bug| ["--bug".into(), bug.into()]))
        };
        let mut words = words_with(&always);
        if let Some(program) = words.next() {
            let program = binary::find(Path::new(&program), plan.start.system.here.as_deref())?;
            assertion_output::request(&mut env, dir, processes.len() + 1);
            let first_args =
                (!once.is_empty()).then(|| words_with(&[&always, once].concat()).skip(1).collect());
            processes.push(Launch {
                first_args,
                ..launch(program, words.collect(), env)
            });
        }
    }
    ensure!(
        !processes.is_empty(),
        "[node] has no `command`, so the nodes cannot be started"
    );
    Ok(Commands {
        prepare,
        versions: vec![processes],
    })
}

fn arguments(words: &[Template], bound: &Bindings<'_>) -> Vec<String> {
    words.iter().flat_map(|word| word.fill_arguments(bound)).collect()
}

/// What the node at `place` runs.
pub(super) fn spec(plan: &LabSpec<'_>, deployment: &Deployment, place: usize) -> Result<NodeSpec> {
    let (system, startup) = (plan.start.system, &plan.start.system.node);
    let (dir, bound) = create_node_dir(plan, place)?;
    let versions = |bound: &Bindings<'_>, once: Vec<String>| {
        let mut commands = processes(plan, deployment, place, &dir, bound, &once)?;
        for program in upgrades(system)? {
            let bound = bound.clone().text("program", program.to_string_lossy());
            commands
                .versions
                .extend(processes(plan, deployment, place, &dir, &bound, &once)?.versions);
        }
        anyhow::Ok(commands)
    };
    let (bootstrap, join) = (&startup.args.bootstrap, &startup.args.join);
    let commands = versions(
        &bound,
        arguments(if place == 0 { bootstrap } else { join }, &bound),
    )?;
    let mut spec = NodeSpec::new(NodeId::numbered(place + 1), dir.clone(), commands);
    if plan.start.system.node.rejoin.is_some() || startup.args.has_first_start() {
        let params = plan
            .start
            .system
            .node
            .rejoin
            .iter()
            .flat_map(|rejoin| &rejoin.params);
        let bound = params.fold(bound, |bound, (name, text)| {
            bound.named(name.clone(), text.as_str())
        });
        // These arguments are for a node that rejoins after its data was wiped. The first node must not bootstrap a
        // second cluster then, so it joins through the second node, unless it is the only node.
        let once = match plan.start.nodes {
            1 => arguments(bootstrap, &bound),
            _ => arguments(
                join,
                &placeholders::with_first(
                    system,
                    bound.clone(),
                    Viewer::Node(place),
                    usize::from(place == 0),
                ),
            ),
        };
        spec.rejoin = Some(versions(&bound, once)?);
    }
    if startup.localhost {
        spec.localhost_ports = system.ports_of(place);
    }
    Ok(NodeSpec {
        prepare_within: system.ready_within(),
        disk: DiskSpec {
            rules: system.defaults.disk,
            atomic_write: system.defaults.atomic_write,
            spared: Vec::from_iter(system.defaults.spare.clone()),
            expects_holds: plan.start.faults.iter().any(|it| it.kind.family() == "hold-call"),
            ..DiskSpec::default()
        },
        forward: vec![Forwarding {
            port: endpoint(system, place).port(),
            host_port: plan.host_port.map_or(0, |first| first + place as u16),
        }],
        runs_in_data: startup.run_in_data,
        is_deferred: startup.in_turn() && place > 0,
        functions: plan.start.functions.map(str::to_owned),
        ..spec
    })
}

/// The command and scripts that `[node]` or one role contributes to a node.
struct Part<'a> {
    command: &'a [Template],
    role: Option<&'a Role>,
    before_start: Option<&'a Template>,
    after_start: Option<&'a Template>,
    bound: Bindings<'a>,
}

impl Part<'_> {
    /// Builds the command line. For the command of `[node]`, the `further` arguments replace `{args...}`, or are
    /// appended if it has no such placeholder.
    fn command_line(&self, further: &[String]) -> Vec<String> {
        let mut words = arguments(self.command, &self.bound.clone().json(ARGS, further.into()));
        if self.role.is_none() && !self.command.iter().any(|word| word.names(ARGS)) {
            words.extend_from_slice(further);
        }
        words
    }

    /// The environment of `[node]`, with that of the role.
    fn env(&self, plan: &LabSpec<'_>) -> Vec<(OsString, OsString)> {
        let all = (plan.start.system.node.env.iter()).chain(self.role.iter().flat_map(|role| &role.env));
        all.map(|(name, value)| (name.into(), value.fill(&self.bound).into()))
            .collect()
    }
}

/// The part of `[node]`, and those of the roles of the node at `place`.
fn parts<'a>(
    plan: &'a LabSpec<'_>,
    deployment: &'a Deployment,
    place: usize,
    bound: &Bindings<'a>,
) -> Vec<Part<'a>> {
    let own = Part {
        command: &plan.start.system.node.command,
        role: None,
        before_start: plan.start.system.node.before_start.as_ref(),
        after_start: plan.start.system.node.after_start.as_ref(),
        bound: bound.clone(),
    };
    let of_roles = deployment.roles_at(place).map(|role| Part {
        command: &role.command,
        role: Some(role),
        before_start: role.before_start.as_ref(),
        after_start: role.after_start.as_ref(),
        bound: match role.port {
            Some(port) => bound.clone().text("port", port.to_string()),
            None => bound.clone(),
        },
    });
    std::iter::once(own).chain(of_roles).collect()
}

/// What must be waited for besides `[ready]`.
pub(super) fn roles(plan: &LabSpec<'_>, deployment: &Deployment) -> Result<Roles> {
    let system = plan.start.system;
    let has = |f: &str| system.operation.contains_key(f);
    let mut roles = Roles {
        allows_extra_key: has("set") && !has("scan") && system.setup.is_none() && system.workloads.is_empty(),
        loopback: plan.start.system.node.addresses.as_ref().map(|it| it.routing),
        ..Roles::default()
    };
    for place in 0..plan.start.nodes {
        let id = NodeId::numbered(place + 1);
        let socket = |viewer, port| placeholders::socket(system, viewer, place, port);
        let own = system
            .ports_of(place)
            .into_iter()
            .map(|port| socket(Viewer::Node(place), port));
        roles.sockets.insert(id.clone(), own.collect());
        if plan.start.system.node.in_turn() && place > 0 {
            roles.deferred.get_mut().push(id.clone());
        }
        roles.internal += usize::from(!deployment.serves_clients(place));
        let ports = deployment.roles_at(place).filter_map(|role| role.port);
        (roles.probes).extend(ports.map(|port| (id.clone(), Probe::Port(socket(Viewer::Client, port)))));
        let dir = plan.start.dir.node(id.as_str())?;
        let policy = deployment.roles_at(place).filter_map(|role| role.restart).max();
        roles.supervised.extend(policy.map(|policy| (id.clone(), policy)));
        for part in parts(
            plan,
            deployment,
            place,
            &bindings(plan, Viewer::Client, place, &dir),
        ) {
            let script = |text: &Template, env| Script {
                text: text.fill_shell(&part.bound),
                dir: dir.clone(),
                log: plan.start.dir.join(shell::LOG),
                env,
            };
            let after_start = part
                .after_start
                .map(|text| (id.clone(), script(text, Vec::new())));
            roles.after_start.get_mut().extend(after_start);
            // Probes run side by side, so each node's have their own log.
            let probe = |text| Script {
                log: dir.join(shell::LOG),
                ..script(text, part.env(plan))
            };
            if let Some(ready) = part.role.and_then(|role| role.ready.as_ref()) {
                let pattern = ready.log.as_deref().map(Regex::new).transpose()?;
                let probes = pattern.map(|pattern| Probe::Log(dir.join("node.log"), pattern));
                let probes = probes
                    .into_iter()
                    .chain(ready.shell.as_ref().map(probe).map(Probe::Shell));
                roles.probes.extend(probes.map(|probe| (id.clone(), probe)));
            }
            if let Some(alive) = part.role.and_then(|role| role.alive.as_ref()) {
                roles.probes.push((id.clone(), Probe::Shell(probe(&alive.shell))));
                roles.liveness.push(LivenessProbe {
                    node: id.clone(),
                    script: probe(&alive.shell),
                    within: alive.within_s.map(|it| Duration::from_secs(it.get().into())),
                    is_supervised: policy.is_some(),
                });
            }
        }
    }
    Ok(roles)
}

/// Creates a node's folder, files and data directory. Returns the folder and the placeholder bindings.
pub(super) fn create_node_dir<'a>(plan: &'a LabSpec<'_>, place: usize) -> Result<(PathBuf, Bindings<'a>)> {
    let id = NodeId::numbered(place + 1);
    let dir = plan
        .start
        .dir
        .node(id.as_str())
        .with_context(|| format!("cannot create the directory of node {id}"))?;
    let mut bound = bindings(plan, Viewer::Node(place), place, &dir);
    if plan.start.system.is_embedded() {
        bound = bound.text(
            "here",
            super::programs_folder(plan.start.system, plan.start.dir)?.to_string_lossy(),
        );
    }
    for (name, text) in &plan.start.system.node.files {
        let path = dir.join(name);
        std::fs::write(&path, text.fill(&bound))
            .with_context(|| format!("cannot write {} of node {id}", path.display()))?;
    }
    std::fs::create_dir_all(dir.join(DATA))
        .with_context(|| format!("cannot create the data directory of node {id}"))?;
    Ok((dir, bound))
}

/// The command that asks each node to stop, where the system has one.
pub(super) fn stops(plan: &LabSpec<'_>) -> Result<Vec<Vec<String>>> {
    let Some(words) = &plan.start.system.node.stop else {
        return Ok(Vec::new());
    };
    let each = (0..plan.start.nodes).map(|place| {
        let dir = plan.start.dir.node(NodeId::numbered(place + 1).as_str())?;
        let bound = bindings(plan, Viewer::Client, place, &dir);
        Ok(words.iter().map(|word| word.fill(&bound)).collect())
    });
    each.collect()
}

/// The placeholder bindings for a node's templates.
fn bindings<'a>(plan: &'a LabSpec<'_>, viewer: Viewer, place: usize, dir: &Path) -> Bindings<'a> {
    let here = plan.start.system.here.as_deref().unwrap_or(Path::new("."));
    placeholders::of_node(plan.start.system, plan.start.nodes, viewer, place)
        .text("here", here.to_string_lossy())
        .text("program", plan.binary.path.to_string_lossy())
        .text("data", dir.join(DATA).to_string_lossy())
        .json(ARGS, Vec::<String>::new().into())
}
