//! Selects a run's faults: those named, or the default set as far as the cluster supports it.

use std::fmt;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use nemesis::backend::lab::{MAX_NODES, can_change_clock_of, can_shift_clocks};
use nemesis::fault::Trigger;
use nemesis::fault::target::Target;
use nemesis::plan::{FAULT_NAMES, FaultPlan, OVERRIDABLE_FAULT_NAMES, Preset, specs_named, triggered_names};
use nemesis::{Ability, Exclusions, FaultKind, FaultSpec, NodeId};
use ordeal_cluster::{ClusterSpec, pod_deletion};
use ordeal_judge::SKIPPED;
use ordeal_model::scenario::PREFIX;
use ordeal_model::{AnyWorkload, Bindings, Dependency, DriverKind, Durability, System, nearest, scenario};

use super::hold::Hold;
use super::names::{at_a_node, resolve};
use super::scope::{is_in_scope, refusal};
use super::triggers::holds_fsyncs;
use super::{ClusterKind, Settings, rebuilds};

/// The default faults. A run uses those that its cluster supports, together with those of the system file. In
/// measurements, these catch the most planted bugs in the least time (docs/evidence.md). They target leaders, and are
/// few enough for each to occur within thirty seconds.
pub const DEFAULT_FAULTS: &[&str] = &[
    "partition-leader",
    "partition-halves",
    "partition-one",
    "partition-bridge",
    "kill-leader",
    "kill-one",
    "kill-majority",
    "kill-all",
    "pause-leader",
    "pause-one",
    "power-failure",
    "torn-write",
];

/// The minimum number of nodes for which every partition shape is possible.
const PARTED: usize = 3;
/// The device that serves the simulated disks, which track what was synced.
const FUSE: &str = "/dev/fuse";

/// Why a run leaves out a fault that the user has excluded.
const EXCLUDED: &str = "excluded by [scope] or --except";

/// Why a run leaves out power failures although its store may keep files.
const NO_DATA: &str = "[node] does not use {data}, so no data is on the simulated disk";

/// Something that a run does not test.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LeftOut {
    /// A fault that cannot be injected, and why.
    Fault { name: String, why: String },
    /// A fault that the system promises to survive, and why this machine cannot inject it.
    Unavailable { name: String, why: String },
    /// All faults: the system file gives no way to inject them into a running cluster.
    Everything,
    /// All nodes but one, since they would be separate stores.
    OtherNodes,
    /// A free-form note from a caller of the library.
    Note(String),
}

impl LeftOut {
    /// The name of the fault, if it is one.
    pub fn fault(&self) -> Option<&str> {
        match self {
            Self::Fault { name, .. } | Self::Unavailable { name, .. } => Some(name),
            _ => None,
        }
    }

    /// What is left out, and why.
    pub fn reason(&self) -> String {
        match self {
            Self::Fault { name, why } | Self::Unavailable { name, why } => format!("{name} ({why})"),
            Self::Everything => {
                "no faults are injected: the system file has neither [external.ssh] nor [external.commands]"
                    .to_owned()
            }
            Self::OtherNodes => {
                "testing one node: the system file does not say how nodes find each other (use --nodes for more)"
                    .to_owned()
            }
            Self::Note(note) => note.clone(),
        }
    }
}

impl fmt::Display for LeftOut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.fault().map_or("", |_| SKIPPED), self.reason())
    }
}

/// Returns the error from opening the FUSE device, if any. Without FUSE, this machine cannot simulate disks.
pub fn fuse_error() -> Option<String> {
    let fuse = File::options().read(true).write(true).open(FUSE);
    fuse.err().map(|error| format!("{FUSE}: {error}"))
}

/// Reads a fault plan. If `load` is given, the plan must fit into that duration.
pub(super) fn planned(path: &Path, load: Option<Duration>) -> Result<(PathBuf, FaultPlan)> {
    let shown = path.display();
    let text = fs::read_to_string(path).with_context(|| format!("cannot read the fault plan {shown}"))?;
    let plan = FaultPlan::from_json(&text).with_context(|| format!("{shown}"))?;
    if let Some(load) = load.filter(|load| plan.calm_from().0 > *load) {
        bail!(
            "{shown}: its faults last until {}, longer than the load of {load:?}; increase --time-limit",
            plan.calm_from()
        );
    }
    let path = path.canonicalize().with_context(|| format!("{shown}"))?;
    Ok((path, plan))
}

impl Settings {
    /// What to change, if the store must keep its data when all nodes are killed, but hides its files from the default
    /// power failures.
    pub fn untested_durability(&self) -> Option<String> {
        let is_hidden = |it: &LeftOut| matches!(it, LeftOut::Unavailable { why, .. } if why == NO_DATA);
        let has_outage = self
            .families
            .iter()
            .flatten()
            .any(|it| killed(it) == Some(Target::All));
        (self.left_out.iter().any(is_hidden) && has_outage && self.is_in_lab() && fuse_error().is_none()).then(|| {
            "no power failure was tested, because the store does not keep its files in {data}. Use that placeholder in \
             [node], or add `except = [\"power-failure\"]` to [scope]"
                .to_owned()
        })
    }

    /// Each name in `--nemesis`, with the faults that it stands for. Empty for the default set, even if it is spelled out,
    /// as it is for the runs of a campaign.
    pub(crate) fn named_faults(&self) -> Result<Vec<(String, Vec<FaultSpec>)>> {
        if self.nemesis.is_empty() {
            return Ok(Vec::new());
        }
        let (system, nodes) = (&self.system, self.nodes);
        let spec = self.cluster_spec()?;
        if self.nemesis
            == default_set(
                self.workload,
                self.cluster,
                nodes,
                system,
                &spec,
                &self.exclusions,
            )
            .0
        {
            return Ok(Vec::new());
        }
        let (dependencies, mut remaining) = (spec.dependencies(system, nodes), self.families.iter());
        let named = self.nemesis.iter().filter_map(|name| {
            let count = families(
                std::slice::from_ref(name),
                system,
                nodes,
                &dependencies,
                &self.exclusions,
            )
            .ok()?
            .0
            .len();
            let faults: Vec<FaultSpec> = remaining.by_ref().take(count).flatten().cloned().collect();
            (!faults.is_empty()).then(|| (name.clone(), faults))
        });
        Ok(named.collect())
    }
}

/// The default faults for a run, and the reasons for those that are skipped.
pub(super) fn default_set(
    workload: AnyWorkload,
    cluster: ClusterKind,
    nodes: usize,
    system: &System,
    spec: &ClusterSpec,
    exclusions: &Exclusions,
) -> (Vec<String>, Vec<LeftOut>) {
    let leaderless = !can_find_leader(system);
    let at_leaders =
        |name: &str| specs_named(name).is_some_and(|faults| faults.iter().all(FaultSpec::needs_leader));
    let mut names = match workload.built_in().and_then(ordeal_model::Workload::faults) {
        Some(names) => names.to_vec(),
        None if workload == AnyWorkload::Exercise => {
            super::exercise::usual_faults(system, nodes, matches!(spec, ClusterSpec::Lab(_)))
        }
        None if !matches!(spec, ClusterSpec::Lab(_)) => DEFAULT_FAULTS.to_vec(),
        None => {
            let more = system.faults.iter().map(String::as_str);
            let more = more.filter(|name| !DEFAULT_FAULTS.contains(name));
            DEFAULT_FAULTS.iter().copied().chain(more).collect()
        }
    };
    let dependencies = spec.dependencies(system, nodes);
    let mut added = Vec::new();
    for dependency in dependencies
        .iter()
        .filter(|dependency| dependency.is_default && workload != AnyWorkload::Exercise)
    {
        added.extend(["kill", "pause", "partition"].map(|kind| format!("{kind}-{}", dependency.name)));
    }
    let has_upgrades = matches!(spec, ClusterSpec::Lab(_)) && !system.node.upgrades.is_empty();
    added.extend(has_upgrades.then(|| "upgrade".to_owned()));
    for name in &added {
        if !names.contains(&name.as_str()) {
            names.push(name);
        }
    }
    let piped = system.driver == DriverKind::StdinJson;
    let why_not = |name: &str| match name {
        "power-failure" | "torn-write" => no_power_failure(system, cluster),
        // Most nodes written for Maelstrom keep everything in memory.
        name if piped && name.starts_with("kill") => Some(
            "most stdin-json nodes lose their data when killed; name it in --nemesis if yours do not"
                .to_owned(),
        ),
        name if leaderless && at_leaders(name) => {
            Some(format!("the file of system {} has no [leader]", system.name))
        }
        name if specs_named(name).is_none() => None,
        name if (name.starts_with("partition") || name == "storm") && nodes < PARTED => {
            Some(format!("needs {PARTED} nodes, and the cluster has {nodes}"))
        }
        // A static build of `workloads` comes with a static kvnode. The next arm checks the programs of other systems.
        name if name.starts_with("clock")
            && cfg!(target_feature = "crt-static")
            && system.node.cargo.is_some()
            && !can_shift_clocks() =>
        {
            Some("this kvnode is statically linked, so libfaketime cannot change its clock".to_owned())
        }
        name if name.starts_with("clock") => {
            // Check both the command's first word and `program`, because the former may be just a shell.
            let programs = [program(system), system.program()];
            let refusal = programs.iter().find_map(|it| can_change_clock_of(it).err());
            refusal.map(|why| why.to_string())
        }
        // The only member cannot be removed or rebuilt, and there is no other node to transfer leadership to.
        "membership" | "wipe" if nodes < 2 => Some("needs 2 nodes, and the cluster has 1".to_owned()),
        _ => None,
    };
    let mut usual = Vec::new();
    let mut left_out = Vec::new();
    for name in names {
        let impossible = specs_named(name).and_then(|faults| faults.iter().find_map(|it| spec.cannot(it)));
        let needs_disk = specs_named(name).is_some_and(|faults| faults.iter().any(needs_disk));
        let no_disk = || why_not("power-failure").filter(|_| needs_disk);
        let unpromised = || {
            let faults = resolve(name, system, nodes, &dependencies)?;
            // `exercise` rebuilds a node that depends on where it writes, so that may be any of them.
            let may_hit_excluded = |fault: &FaultSpec| {
                let is_spared = |n| !exclusions.permit_at(&fault.kind, &NodeId::numbered(n), false);
                workload == AnyWorkload::Exercise && rebuilds(fault) && (1..=nodes).any(is_spared)
            };
            let is_excluded = faults
                .iter()
                .all(|it| !exclusions.permit(it) || may_hit_excluded(it));
            is_excluded.then(|| EXCLUDED.to_owned())
        };
        let is_promised = match name {
            _ if !matches!(spec, ClusterSpec::Lab(_)) || unpromised().is_some() => false,
            _ if leaderless && at_leaders(name) => false,
            _ if needs_disk || matches!(name, "power-failure" | "torn-write") => {
                !piped && system.defaults.durability == Durability::Acknowledged
            }
            _ => name.starts_with("clock") || why_not(name).is_none(),
        };
        match impossible
            .or_else(unpromised)
            .or_else(|| why_not(name))
            .or_else(no_disk)
        {
            None => usual.push(name.to_owned()),
            Some(why) if is_promised => left_out.push(LeftOut::Unavailable {
                name: name.to_owned(),
                why,
            }),
            Some(why) => left_out.push(LeftOut::Fault {
                name: name.to_owned(),
                why,
            }),
        }
    }
    (usual, left_out)
}

/// Why the nodes cannot lose power, if they cannot.
fn no_power_failure(system: &System, cluster: ClusterKind) -> Option<String> {
    let why = if system.driver == DriverKind::StdinJson {
        "stdin-json nodes have no simulated disk"
    } else if cluster == ClusterKind::Docker {
        "containers do not lose unsynced writes when killed"
    } else if system.defaults.durability != Durability::Acknowledged {
        "`durability` allows it to lose acknowledged writes; `workloads crash` checks that promise"
    } else if !system.uses_disk() {
        NO_DATA
    } else if system.defaults.is_simulated {
        return None;
    } else {
        return fuse_error();
    };
    Some(why.to_owned())
}

/// Whether a run in the lab with the default faults uses the simulated disk.
pub fn simulates_disk(system: &System) -> bool {
    let power_failure = FaultKind::PowerFailure {
        target: Target::One,
        torn: false,
    };
    no_power_failure(system, ClusterKind::Lab).is_none()
        && is_in_scope(system, MAX_NODES, &power_failure.into())
}

/// The nodes that a fault kills.
pub fn killed(fault: &FaultSpec) -> Option<Target> {
    match fault.kind {
        FaultKind::KillElection => Some(Target::Majority),
        FaultKind::Kill { .. }
        | FaultKind::Restart { .. }
        | FaultKind::CrashLoop { .. }
        | FaultKind::PowerFailure { .. } => fault.kind.target().cloned(),
        _ => None,
    }
}

/// Whether `fault` needs the simulated disk because it holds file calls, or because it has a trigger and either waits
/// for a disk call or cuts the power.
fn needs_disk(fault: &FaultSpec) -> bool {
    let waits = |trigger: &Trigger| {
        trigger.event.disk_call().is_some() || fault.kind.needs() == Ability::PowerFailure
    };
    holds_fsyncs(fault)
        || Hold::of(fault).is_some_and(|it| it.is_of_call())
        || fault.trigger.as_ref().is_some_and(waits)
}

/// The program that starts a node, as the system file names it. The path of one that cargo builds is not known yet.
fn program(system: &System) -> PathBuf {
    let program = system.program();
    let bound = Bindings::new()
        .text(
            "here",
            system.here.as_deref().unwrap_or(Path::new(".")).to_string_lossy(),
        )
        .text("program", program.to_string_lossy());
    (system.node.command.first()).map_or(program, |word| word.fill(&bound).into())
}

/// Whether the system file has a way to find the leader.
pub(super) fn can_find_leader(system: &System) -> bool {
    system.leader.is_some() || system.requests.leader.is_some()
}

/// Whether `name` is accepted by `--nemesis`: a fault, a family, a preset, a fault on one node, or `none`.
#[must_use]
pub fn is_fault(name: &str) -> bool {
    name == "none"
        || specs_named(name).is_some()
        || Preset::named(name).is_some()
        || at_a_node(name).is_some()
        || pod_deletion(name).is_some()
}

/// Whether the file of `system` makes `name` a fault.
pub fn is_fault_of(system: &System, name: &str) -> bool {
    system.deployment.faults_named(name, MAX_NODES).is_some()
}

/// Resolves the names given to `--nemesis`. Returns a family of faults for each name, the maximum number of concurrent
/// faults, and a note for each fault that is skipped because it is excluded, or the leader cannot be found. `none`
/// cannot be combined with other names.
pub(super) fn families(
    typed: &[String],
    system: &System,
    nodes: usize,
    dependencies: &[Dependency],
    exclusions: &Exclusions,
) -> Result<(Vec<Vec<FaultSpec>>, usize, Vec<LeftOut>)> {
    let deployment = &system.deployment;
    if typed == ["none"] {
        return Ok((Vec::new(), 1, Vec::new()));
    }
    let can_find_leader = can_find_leader(system);
    let mut families: Vec<Vec<FaultSpec>> = Vec::new();
    let mut at_once = 1;
    let mut left_out = Vec::new();
    for (i, name) in typed.iter().enumerate() {
        if typed[..i].contains(name) {
            bail!("fault `{name}` is named twice");
        }
        if let Some(Target::Named(named)) = deployment.faults.get(name).map(|fault| &fault.target)
            && let Some(unknown) = named.iter().find(|node| {
                !deployment.roles.contains_key(node.as_str())
                    && (1..=nodes).all(|n| NodeId::numbered(n) != **node)
            })
        {
            bail!("fault `{name}` targets {unknown}, but the cluster has only the nodes n1 to n{nodes}");
        }
        let mut named = if let Some(found) = resolve(name, system, nodes, dependencies) {
            if !can_find_leader && found.iter().all(FaultSpec::needs_leader) {
                bail!(
                    "fault `{name}` depends on the leader, but the file of system {} does not say how to find it: \
                     add [leader] to it, or choose a fault that targets any node",
                    system.name
                );
            }
            if nodes == 1 && found.iter().all(|it| matches!(it.kind, FaultKind::Wipe { .. })) {
                bail!("fault `{name}` would delete the only copy of the data; use --nodes 3");
            }
            vec![found]
        } else if let Some(name) = name.strip_prefix(PREFIX) {
            vec![vec![scenario::named(name, system, nodes)?]]
        } else if let Some(preset) = Preset::named(name) {
            at_once = at_once.max(preset.at_once);
            preset.specs()
        } else if let Some((node, fault)) = at_a_node(name) {
            if !(1..=nodes).contains(&node) {
                bail!("fault `{name}`: the cluster has only the nodes n1 to n{nodes}");
            }
            vec![vec![fault]]
        } else {
            let triggered = triggered_names();
            let meant = nearest(
                name,
                FAULT_NAMES.iter().chain(OVERRIDABLE_FAULT_NAMES).copied().chain(
                    triggered
                        .iter()
                        .chain(deployment.faults.keys())
                        .map(String::as_str),
                ),
            )
            .map_or(String::new(), |meant| format!(" (did you mean `{meant}`?)"));
            bail!("unknown fault `{name}`{meant}; see `workloads list`, or use `none` for no faults");
        };
        left_out.extend(drop_excluded(name, &mut named, exclusions)?);
        families.extend(named);
    }
    // A scenario is refused later, with its step.
    let is_aimed = |fault: &FaultSpec| fault.needs_leader() && fault.script().is_none();
    let needs_leader = families
        .iter()
        .flatten()
        .filter(|it| !can_find_leader && is_aimed(it));
    left_out.extend(needs_leader.map(|fault| LeftOut::Fault {
        name: fault.to_string(),
        why: format!("the file of system {} has no [leader]", system.name),
    }));
    if !can_find_leader {
        families
            .iter_mut()
            .for_each(|family| family.retain(|fault| !is_aimed(fault)));
        families.retain(|family| !family.is_empty());
    }
    Ok((families, at_once, left_out))
}

/// Removes the excluded faults from the `families` that `name` stands for, and returns a note for each. Fails if none
/// is left.
fn drop_excluded(
    name: &str,
    families: &mut Vec<Vec<FaultSpec>>,
    exclusions: &Exclusions,
) -> Result<Vec<LeftOut>> {
    let mut dropped = Vec::new();
    for family in families.iter_mut() {
        dropped.extend(family.extract_if(.., |fault| !exclusions.permit(fault)));
    }
    families.retain(|family| !family.is_empty());
    if let Some(rule) = dropped.first().and_then(|fault| exclusions.rule(fault))
        && families.is_empty()
    {
        bail!(refusal(name, rule));
    }
    let note = |fault: FaultSpec| LeftOut::Fault {
        name: fault.to_string(),
        why: EXCLUDED.to_owned(),
    };
    Ok(dropped.into_iter().map(note).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(words: &[&str]) -> Vec<String> {
        words.iter().map(|word| (*word).to_owned()).collect()
    }

    #[test]
    fn default_faults_are_in_the_catalogue() {
        for name in DEFAULT_FAULTS {
            assert!(specs_named(name).is_some(), "{name}");
        }
    }

    #[test]
    fn leader_faults_are_dropped_without_a_leader_query() {
        let knows = System::find("kvnode").expect("shipped");
        let mut silent = knows.clone();
        (silent.leader, silent.requests.leader) = (None, None);
        for typed in [names(&["partition", "pause"]), names(&["hostile"])] {
            let (all, _, nothing) = families(&typed, &knows, 5, &[], &Exclusions::default()).expect("known");
            assert!(all.iter().flatten().any(FaultSpec::needs_leader), "{typed:?}");
            assert_eq!(nothing, []);
            let (some, _, said) = families(&typed, &silent, 5, &[], &Exclusions::default()).expect("known");
            assert!(
                !some.is_empty() && !some.iter().flatten().any(FaultSpec::needs_leader),
                "{some:?}"
            );
            assert!(some.iter().all(|family| !family.is_empty()), "{some:?}");
            let said = said[0].to_string();
            assert!(
                said.starts_with("skipped, not passed: ") && said.contains("no [leader]"),
                "{said}"
            );
        }
        assert!(
            families(
                &names(&["pause-leader", "kill-n5"]),
                &knows,
                5,
                &[],
                &Exclusions::default()
            )
            .is_ok()
        );
        let error = families(&names(&["kill-n6"]), &knows, 5, &[], &Exclusions::default())
            .expect_err("there is none");
        assert!(error.to_string().contains("n1 to n5"), "{error}");
        let error = families(
            &names(&["pause", "pause-leader"]),
            &silent,
            5,
            &[],
            &Exclusions::default(),
        )
        .expect_err("asked for by name");
        assert!(error.to_string().contains("add [leader] to it"), "{error}");
    }
}
