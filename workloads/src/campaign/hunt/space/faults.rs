//! The faults that a hunt may inject into a cluster of one size.
//!
//! Every system is expected to withstand the faults of a default run, and so also their relatives: other shapes, targets
//! and timings. Clock faults, disk errors and damage are used only if the system file asks for them.

use anyhow::Result;
use nemesis::fault::{DiskFault, Event, HoldPoint, MembershipChange, Side, StormPart, Trigger};
use nemesis::plan::{FaultStep, specs_named};
use nemesis::{Ability, Exclusions, FaultKind, FaultSpec, NodeId, Shape, Target};
use ordeal_cluster::ClusterSpec;
use ordeal_model::{DriverKind, aimed_at_each};
use ordeal_runner::triggers::unsupported;
use ordeal_runner::{Settings, storm};

pub(crate) use ordeal_runner::killed;

/// Default faults, each with its related faults. Wherever the default fault is used, the related ones can be injected
/// too, and the system must tolerate them.
const RELATIVES: [(&str, &[&str]); 4] = [
    ("partition-one", &["partition", "one-way", "flap"]),
    ("kill-one", &["kill", "restart", "crash-loop"]),
    ("pause-one", &["pause"]),
    ("power-failure", &["slow-disk"]),
];
/// The link faults, which are used along with partitions if the cluster runs in the lab.
const LINKS: [&str; 5] = ["delay", "slow-leader", "loss", "duplicate", "reorder"];

/// The faults of the clients' connections, which every system on a network must withstand.
const OF_CLIENTS: [&str; 4] = ["lost-reply", "hang-up", "connection-reset", "late-request"];

/// A scenario that a hunt can run.
#[derive(Debug, Clone)]
pub(crate) struct Runnable {
    pub(crate) name: String,
    pub(crate) steps: u32,
}

/// The faults for one cluster size.
#[derive(Debug, Clone, Default)]
pub(crate) struct FaultSet {
    pub(crate) nodes: u8,
    /// The names of the nodes.
    pub(crate) names: Vec<NodeId>,
    /// The names of a default run's faults, except those that the hunt must not use.
    pub(crate) standard: Vec<String>,
    faults: Vec<FaultSpec>,
    /// The graceful stops. They can take long, so no scenario overlaps them with other faults.
    pub(crate) stops: Vec<FaultSpec>,
    /// For each role that only some nodes have, the process faults of each member.
    pub(crate) roles: Vec<Vec<FaultSpec>>,
    /// For each `[fault.NAME]`, those of its faults that the set has.
    pub(crate) own_faults: Vec<(String, Vec<FaultSpec>)>,
    pub(crate) own_scenarios: Vec<Runnable>,
    pub(crate) built_in_scenarios: Vec<Runnable>,
    /// The scenarios that fill the disks: under load, and during each operator action.
    pub(crate) full_disks: Vec<Runnable>,
    /// The parts that a storm may have.
    pub(crate) storm: Vec<StormPart>,
    /// Whether the system and its cluster allow the kills that a storm makes ([`StormPart::Kill`]).
    may_kill: bool,
    /// The families of holds that the user chose. `None` if the user chose no faults, which allows all.
    chosen_holds: Option<Vec<&'static str>>,
    /// Whether the hunt may hold functions, and so traces the nodes.
    pub(crate) may_hold_functions: bool,
    /// What the system does not promise to withstand.
    excluded: Exclusions,
    /// The names of the events that faults can wait for.
    events: Vec<&'static str>,
}

impl FaultSet {
    /// The faults of the run `config`. Unless the user chose them (`chosen`), adds related faults and the system's own.
    pub(crate) fn of(config: &Settings, chosen: bool, triggers: bool, excluded: Exclusions) -> Result<Self> {
        let spec = config.cluster_spec()?;
        let names = (spec.nodes()).unwrap_or_else(|| (1..=config.nodes).map(NodeId::numbered).collect());
        let mut all = config.families.concat();
        // Storms and holds have lists of their own.
        let holds = all.extract_if(.., |it| matches!(it.kind, FaultKind::Hold { .. }));
        let holds = Vec::from_iter(holds.map(|it| it.kind.family()));
        let named_storms = Vec::from_iter(all.extract_if(.., |it| storm::parts(it).is_some()));
        all.retain(|it| !matches!(it.kind, FaultKind::Script(_)));
        if !chosen && !spec.is_faultless() {
            all.extend(further(config, &spec, &names, &all));
        }
        let side = Side::Before;
        let mut events = vec![
            Event::LeaderChange,
            Event::Rejoin,
            Event::Log {
                pattern: ".".to_owned(),
            },
            Event::Rename { side, files: None },
        ];
        if !config.system.deployment.callers(config.nodes).is_empty() {
            events.push(Event::Exchange {
                with: Target::All,
                command: None,
            });
        }
        let is_observed = |event: &&Event| {
            let fault = FaultSpec::from(FaultKind::Pause { target: Target::All })
                .when(Trigger::new((*event).clone()));
            triggers
                && unsupported(config, &fault).is_none()
                && !(spec.is_on_loopback() && spec.cannot(&fault).is_some())
        };
        if triggers
            && !chosen
            && all
                .iter()
                .any(|fault| matches!(fault.kind, FaultKind::PowerFailure { .. }))
        {
            all.push(FaultKind::HoldFsync { target: Target::All }.into());
        }
        let mut set = Self {
            events: events.iter().filter(is_observed).map(Event::name).collect(),
            nodes: config.nodes as u8,
            may_kill: storm::allowed(config, &spec).contains(&StormPart::Kill),
            chosen_holds: chosen.then_some(holds),
            names,
            excluded,
            ..Self::default()
        };
        let of_function = FaultKind::hold(Target::All, HoldPoint::EachFunction, Vec::new()).into();
        set.may_hold_functions = triggers
            && set.may_hold(&of_function)
            && config.simulation.is_none()
            && set.permits(&of_function)
            && config.promises_recovery(&of_function)
            && unsupported(config, &of_function).is_none();
        // A worker without files does not notice its disk, so such faults go to each of the other nodes.
        let roles = Vec::from_iter(partial_roles(config));
        let has_role =
            |node: &NodeId, has_disk| roles.iter().any(|it| it.1 == has_disk && it.0.contains(node));
        let mut keepers = set.names.clone();
        keepers.retain(|node| has_role(node, true) || !has_role(node, false));
        if (1..set.names.len()).contains(&keepers.len()) {
            let of_disk = Vec::from_iter(all.extract_if(.., |it| {
                matches!(
                    it.kind,
                    FaultKind::Disk {
                        target: Target::One | Target::Minority,
                        ..
                    }
                ) && !is_damage(it)
                    && set.permits(it)
            }));
            all.extend(
                of_disk
                    .iter()
                    .flat_map(|it| keepers.iter().map(move |node| at_node(it, node))),
            );
        }
        let first = set.names[0].clone();
        let adapted = |fault: FaultSpec| match target(&fault) {
            // Damage is permanent, so damage to random nodes would soon reach a majority.
            Some(Target::One | Target::Minority) if is_damage(&fault) => at_node(&fault, &first),
            Some(Target::Named(_)) if !fault.kind.names(&first) => fault,
            Some(_) if config.nodes == 1 => aimed(&fault, Target::All),
            _ => fault,
        };
        for fault in all.into_iter().map(adapted) {
            let possible = (config.knows_leader() || !fault.needs_leader()) && spec.cannot(&fault).is_none();
            if possible && set.permits(&fault) && !set.faults.contains(&fault) {
                set.faults.push(fault);
            }
        }
        let deployment = &config.system.deployment;
        for name in deployment.faults.keys() {
            let faults = deployment
                .faults_named(name, config.nodes)
                .into_iter()
                .flatten()
                .map(adapted);
            let faults = faults.filter(|it| set.faults.contains(it)).collect();
            set.own_faults.push((name.clone(), faults));
        }
        let stop = |kill: &FaultSpec| {
            let stop = FaultSpec::from(FaultKind::Stop {
                target: killed(kill)?,
            });
            let is_kill = matches!(kill.kind, FaultKind::Kill { .. }) && kill.trigger.is_none();
            // `[scope]` and `--except` may speak only of kills, and mean any loss of a process.
            let is_promised = |fault: &FaultSpec| set.permits(fault) && config.promises_recovery(fault);
            let is_fair = !chosen
                && [kill, &stop, &aimed(&stop, Target::One)]
                    .into_iter()
                    .all(is_promised);
            (is_kill && is_fair && spec.cannot(&stop).is_none()).then_some(stop)
        };
        let of_one = |fault: &&FaultSpec| {
            config.nodes == 1 || matches!(target(fault), Some(Target::One | Target::Leader))
        };
        let stops = set.faults.iter().filter(of_one).filter_map(stop).collect();
        let of_member = |node: &NodeId, has_disk: bool| {
            let mut faults = set.named(&["pause-one", "kill-one", "power-failure"]);
            faults.retain(|it| {
                target(it) == Some(Target::One) && (has_disk || it.kind.needs() != Ability::PowerFailure)
            });
            let faults = faults.iter().map(|fault| at_node(fault, node));
            let faults = faults.filter(|fault| set.permits(fault));
            Vec::from_iter(faults.flat_map(|fault| stop(&fault).into_iter().chain([fault])))
        };
        let mut roles = Vec::new();
        for (members, has_disk) in partial_roles(config).filter(|_| matches!(spec, ClusterSpec::Lab(_))) {
            let faults = Vec::from_iter(members.iter().flat_map(|node| of_member(node, has_disk)));
            roles.extend((!faults.is_empty() && !roles.contains(&faults)).then_some(faults));
        }
        // A majority of the nodes means nothing if they have different roles.
        let is_wanted = !named_storms.is_empty() || !chosen && roles.is_empty();
        if is_wanted && config.nodes >= 3 && set.permits(&named("storm")[0]) {
            set.storm = set.storm_parts(config, &spec, &named_storms);
        }
        Ok(Self { stops, roles, ..set })
    }

    /// The parts that are made of the set's own faults, or all that the system allows if the user has named a storm.
    fn storm_parts(
        &self,
        config: &Settings,
        spec: &ClusterSpec,
        named_storms: &[FaultSpec],
    ) -> Vec<StormPart> {
        let at_save = &named("kill-at-save")[0];
        let has_disk = self.events.contains(&"rename") && !self.named(&["power-failure"]).is_empty();
        let may_trap = (has_disk || named_storms.contains(at_save)) && self.permits(at_save);
        let mut parts = storm::allowed(config, spec);
        parts.retain(|part| {
            let faults = storm::faults_of(*part);
            let is_used = !named_storms.is_empty()
                || *part == StormPart::Handover
                    && self
                        .faults
                        .iter()
                        .any(|it| it.kind.action() == Some(storm::STEP_DOWN))
                || *part == StormPart::LateConnection && !self.events.is_empty()
                || faults.first().is_none_or(|it| self.faults.contains(it));
            is_used
                && faults.iter().all(|it| self.permits(it))
                && (may_trap || *part != StormPart::KillAtSave)
        });
        parts
    }

    pub(crate) fn all(&self) -> &[FaultSpec] {
        &self.faults
    }

    /// The faults that have one of these names. A fault is repeated for each name that matches it.
    pub(crate) fn named(&self, names: &[&str]) -> Vec<FaultSpec> {
        let named = names.iter().flat_map(|name| named(name));
        named.filter(|fault| self.faults.contains(fault)).collect()
    }

    /// The names of the events that faults can wait for.
    pub(crate) fn events(&self) -> &[&'static str] {
        &self.events
    }

    /// Whether a fault can wait for this event.
    pub(crate) fn observes(&self, event: &Event) -> bool {
        self.events.contains(&event.name())
    }

    /// The set without some of its faults and events.
    pub(crate) fn without(&self, faults: impl Fn(&FaultSpec) -> bool, events: impl Fn(&str) -> bool) -> Self {
        let mut set = self.clone();
        for list in [&mut set.faults, &mut set.stops]
            .into_iter()
            .chain(&mut set.roles)
        {
            list.retain(|fault| !faults(fault));
        }
        set.events.retain(|event| !events(event));
        set
    }

    /// Returns the pauses that can make a lease expire. Each group of processes that may share a lock gets two turns,
    /// and a turn is a list of pauses that start together. The lock's holder is unknown, and another process must keep
    /// running to take the lock over, so a turn pauses half of a role's members, or all clients but one.
    pub(crate) fn lease_holders(&self) -> Vec<Vec<Vec<FaultSpec>>> {
        let clients = self
            .named(&["pause-client"])
            .into_iter()
            .map(|fault| vec![vec![fault]; 2]);
        let roles = self.roles.iter().filter_map(|faults| {
            let mut first = Vec::from_iter(faults.iter().filter(|fault| is_pause(fault)).cloned());
            let second = first.split_off(first.len() / 2);
            (!first.is_empty()).then(|| vec![first, second])
        });
        clients.chain(roles).collect()
    }

    /// Removes the faults that damage files.
    pub(crate) fn drop_damage(&mut self) {
        self.faults.retain(|fault| !is_damage(fault));
    }

    /// Whether the system promises to survive the loss of all nodes at once.
    pub(crate) fn survives_outage(&self) -> bool {
        self.faults.iter().any(|it| killed(it) == Some(Target::All))
    }

    /// Whether the system promises to survive any kill, and to recover from it.
    pub(crate) fn survives_kills(&self) -> bool {
        self.may_kill && self.survives_outage() && named("kill").iter().all(|it| self.permits(it))
    }

    /// Whether neither the fault nor a milder form of it is excluded.
    pub(crate) fn permits(&self, fault: &FaultSpec) -> bool {
        self.excluded.permit(fault)
    }

    /// Whether the user's choice of faults includes this hold.
    pub(crate) fn may_hold(&self, hold: &FaultSpec) -> bool {
        (self.chosen_holds.as_ref()).is_none_or(|families| families.contains(&hold.kind.family()))
    }

    /// Sorts the steps by time, and drops those that exceed the system's guarantees, alone or with earlier steps.
    pub(crate) fn restrict(&self, mut steps: Vec<FaultStep>) -> Vec<FaultStep> {
        steps.sort_by_key(|step| step.at);
        // A plan that damages a node gets no membership changes: a replaced node would be a second lost replica.
        let damages = steps.iter().any(|step| is_damage(&step.fault));
        // Overlapping crashes can take down every node, so allow them only if the system survives that.
        let may_overlap = |fault: &FaultSpec| match fault.kind {
            FaultKind::PowerFailure { .. } => self.faults.contains(&aimed(fault, Target::All)),
            _ => killed(fault).is_none() || self.survives_outage(),
        };
        let mut kept: Vec<FaultStep> = Vec::new();
        for step in steps {
            let is_down = |it: &FaultStep| killed(&it.fault).is_some() && it.at.0 + it.lasting.0 >= step.at.0;
            // A walk names the node of its trigger, and leaves time for the fault.
            let is_timed = step.fault.trigger.iter().all(|it| it.node != Target::All);
            if self.permits(&step.fault)
                && !(damages && matches!(step.fault.kind, FaultKind::Membership { .. }))
                && (may_overlap(&plain(&step.fault)) || is_timed && !kept.iter().any(is_down))
            {
                kept.push(step);
            }
        }
        kept
    }
}

/// The members of each role that only some nodes have, and whether they may keep files.
fn partial_roles(config: &Settings) -> impl Iterator<Item = (Vec<NodeId>, bool)> {
    let deployment = &config.system.deployment;
    // Those with clients come first: the default run has faults for each of the others.
    let mut roles = Vec::from_iter(&deployment.roles);
    roles.sort_by_key(|(_, role)| !role.clients);
    roles.into_iter().filter_map(|(name, role)| {
        let members = deployment.members(name, config.nodes)?;
        let mut words = role.command.iter().chain(role.env.values());
        let has_disk = role.command.is_empty() || words.any(|word| word.names("data"));
        (members.len() < config.nodes).then_some((members, has_disk))
    })
}

/// The relatives of the `usual` faults, membership changes, and the file's own faults.
fn further(config: &Settings, spec: &ClusterSpec, nodes: &[NodeId], usual: &[FaultSpec]) -> Vec<FaultSpec> {
    let has = |name: &str| named(name).iter().any(|fault| usual.contains(fault));
    let requests = &config.system.requests;
    let relatives = RELATIVES.iter().filter(|(standard, _)| has(standard));
    let mut names: Vec<&str> = relatives.flat_map(|(_, names)| names.iter().copied()).collect();
    if has("partition-one") && matches!(spec, ClusterSpec::Lab(_)) {
        let piped = config.system.driver == DriverKind::StdinJson;
        names.extend(LINKS.iter().filter(|name| !piped || **name != "reorder"));
    }
    if config.system.driver != DriverKind::StdinJson {
        names.extend(OF_CLIENTS);
    }
    // Only a user's own rule can be about what a client does while it holds a lock.
    if config.own.is_some() && config.system.client.is_some() && !config.system.is_embedded() {
        names.push("pause-client");
    }
    if config.nodes >= 3 && has("kill-leader") && requests.leader.is_some() {
        names.push("kill-election");
    }
    let mut faults: Vec<FaultSpec> = names.into_iter().flat_map(named).collect();
    // A cluster that outlives the hunt is not reconfigured or damaged unless the user names those faults.
    if !matches!(
        spec,
        ClusterSpec::Lab(_) | ClusterSpec::BuiltInCompose | ClusterSpec::Compose(_)
    ) {
        return faults;
    }
    let can_change = |fault: &FaultSpec| match fault.kind {
        FaultKind::Membership {
            change: MembershipChange::Transfer,
            ..
        } => config.system.can_transfer(),
        _ => config.system.can_change_members() && spec.can_rejoin(&config.system),
    };
    if config.nodes >= 3 {
        faults.extend(named("membership").into_iter().filter(can_change));
    }
    let deployment = &config.system.deployment;
    if matches!(spec, ClusterSpec::Lab(network) if network.has_switch()) {
        let servers = deployment
            .dependencies(config.nodes)
            .into_iter()
            .filter(|it| deployment.roles[&it.name].port.is_some());
        faults.extend(
            servers
                .filter_map(|it| aimed_at_each("lost-reply", &it.nodes))
                .flatten(),
        );
    }
    let own = (deployment.faults.keys()).filter_map(|name| deployment.faults_named(name, config.nodes));
    faults.extend(own.flatten().filter(|fault| match target(fault) {
        Some(Target::Named(named)) => named.iter().all(|node| nodes.contains(node)),
        _ => true,
    }));
    faults
}

/// The faults of a name in the catalogue.
pub(crate) fn named(name: &str) -> Vec<FaultSpec> {
    specs_named(name).unwrap_or_default()
}

/// The fault without its trigger.
pub(crate) fn plain(fault: &FaultSpec) -> FaultSpec {
    fault.kind.clone().into()
}

/// The nodes that a fault targets, unless it is a fault of the network.
pub(crate) fn target(fault: &FaultSpec) -> Option<Target> {
    fault.kind.target().cloned()
}

/// The same fault with another target. A partition isolates the target, if that is one node.
pub(crate) fn aimed(fault: &FaultSpec, target: Target) -> FaultSpec {
    let mut aimed = fault.clone();
    match (&mut aimed.kind, target) {
        // Triggered faults, actions and fsync holds keep their targets, which are part of their meaning.
        _ if fault.trigger.is_some() => {}
        (FaultKind::Action { .. } | FaultKind::HoldFsync { .. }, _) => {}
        (FaultKind::Partition { shape, .. }, Target::Leader) => *shape = Shape::Leader,
        (FaultKind::Partition { shape, .. }, Target::Named(nodes)) => {
            *shape = Shape::One(nodes.first().cloned());
        }
        (kind, target) => {
            if let Some(old) = kind.target_mut() {
                *old = target;
            }
        }
    }
    aimed
}

/// The same fault, aimed at this node.
pub(crate) fn at_node(fault: &FaultSpec, node: &NodeId) -> FaultSpec {
    aimed(fault, Target::Named(vec![node.clone()]))
}

/// Whether a fault is a pause without a trigger.
pub(crate) fn is_pause(fault: &FaultSpec) -> bool {
    matches!(fault.kind, FaultKind::Pause { .. }) && fault.trigger.is_none()
}

/// Whether a fault changes a node's files permanently.
pub(crate) fn is_damage(fault: &FaultSpec) -> bool {
    matches!(
        fault.kind,
        FaultKind::Damage { .. }
            | FaultKind::Wipe { .. }
            | FaultKind::Disk {
                disk: DiskFault::BitFlip { .. },
                ..
            }
    )
}
