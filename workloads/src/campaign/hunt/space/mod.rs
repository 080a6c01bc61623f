//! The search space: the workloads, cluster sizes and faults that a system supports and promises to withstand.

pub(super) mod faults;
pub(super) mod runnable;

use std::time::Duration;

use anyhow::{Result, bail};
use checker::ModelName;
use nemesis::backend::lab::MAX_NODES;
use nemesis::plan::specs_named;
use nemesis::{Ability, FaultSpec};
use ordeal_cluster::{NOT_ON_LOOPBACK, loopback_reason};
use ordeal_model::{AnyWorkload, LoadOptions, Stress, System, WRITE_ONCE, Workload};
use ordeal_runner::{
    ClusterKind, Flag, LeftOut, RunSpec, Settings, exclusions, is_workload, prefers_write_once, workload,
};

use super::args::HuntArgs;
use faults::{FaultSet, is_damage};

/// The workloads that most runs use, in order of preference. They expose the most effects of faults.
const MAIN: [&str; 6] = ["mix", "append", "cas-register", "register", "list-append", "set"];
/// The operations that those workloads test.
const BASIC: [&str; 5] = ["get", "set", "cas", "delete", "append"];

/// The smallest budget at which long pauses are tried early although the system file gives no `longest_timeout`. In a
/// smaller budget they would displace most other scenarios, to test a lease that may not exist.
const LEASE_BUDGET: Duration = Duration::from_secs(180);

/// A workload that the system can run.
#[derive(Debug, Clone)]
pub(super) struct Supported {
    pub(super) workload: AnyWorkload,
    /// The operations of its history.
    pub(super) operations: Vec<&'static str>,
    /// Whether it tests a feature that the main workload does not, such as watches or transactions.
    pub(super) is_distinct: bool,
    /// The kind of stress under which the workload is first tried. `None` if other workloads already cover its feature.
    pub(super) stress: Option<Stress>,
}

impl Supported {
    pub(super) fn is_exercise(&self) -> bool {
        self.workload == AnyWorkload::Exercise
    }

    pub(super) fn is_transactional(&self) -> bool {
        self.workload.needs("txn")
            && self
                .workload
                .model()
                .parse()
                .is_ok_and(ModelName::is_transactional)
    }
}

/// Everything that a hunt chooses from.
#[derive(Debug)]
pub(super) struct Space {
    /// The spec that every run starts from. The search chooses what it omits.
    pub(super) pins: RunSpec,
    /// The names in `--nemesis`, if it was given.
    pub(super) chosen_faults: Option<Vec<String>>,
    /// Whether the command line sets the rate. That of the system file is among the pins too.
    pub(super) is_rate_typed: bool,
    pub(super) budget: Duration,
    /// A run of the main workload on the preferred cluster size.
    pub(super) config: Settings,
    /// The main workload first.
    pub(super) workloads: Vec<Supported>,
    /// The faults for each cluster size, the preferred size first.
    pub(super) sizes: Vec<FaultSet>,
    /// Whether each client is a process.
    pub(super) has_client_program: bool,
    /// Whether `workloads crash` tries the kills and power failures at the file calls of each situation, so that holds need not.
    pub(super) has_crash_states: bool,
    /// What is not tested, and why.
    pub(super) skipped: Vec<(String, String)>,
    /// The user's scenarios that the usual cluster cannot run.
    pub(super) refused_scenarios: Vec<runnable::Refused>,
    /// The names in `--except` and in `[scope]`.
    except: Vec<String>,
}

impl Space {
    /// The search space, restricted by the user's flags (`typed`) and the exclusions.
    pub(super) fn new(typed: &RunSpec, args: &HuntArgs) -> Result<Self> {
        let mut system = System::find(&typed.system_name)?;
        // The probes below have no exclusions, so that a hunt keeps the relatives of an excluded fault. Its runs have all.
        let of_file = std::mem::take(&mut system.scope.except);
        let except = [&typed.except[..], &of_file].concat();
        let is_rate_typed = !typed.omits(Flag::Rate) || !typed.phases.is_empty();
        let (mut pins, usual) = (typed.clone(), &system.defaults.load);
        if let Some(rate) = usual.rate.filter(|_| !is_rate_typed) {
            pins.give(Flag::Rate).rate = rate;
        }
        if let Some(clients) = usual.concurrency.filter(|_| typed.omits(Flag::Concurrency)) {
            pins.give(Flag::Concurrency).concurrency = clients.into();
        }
        // `--time-limit` applies only to the search's runs: a short probe run could not fit the default faults.
        let mut probe = pins.clone();
        probe.except.clear();
        (probe.time_limit, probe.open_ended) = (RunSpec::default().time_limit, true);

        let (mut usable, mut refusal) = (Vec::new(), None);
        for nodes in sizes(typed, &system) {
            let mut probe = probe.clone();
            if let Some(nodes) = nodes {
                probe.give(Flag::Nodes).nodes = nodes.into();
            }
            match main_run(&system, &probe, &except) {
                Ok(run) => usable.push((probe, run)),
                Err(error) => refusal = refusal.or(Some(error)),
            }
        }
        let Some((probe, mut config)) = usable.first().cloned() else {
            return Err(refusal.expect("some size was tried"));
        };
        config.system.scope.except = of_file;
        let chosen = !typed.omits(Flag::Nemesis);
        let mut scoped = probe.clone();
        scoped.except.clone_from(&typed.except);
        run_of(&config.system, &scoped, config.workload.name())?;
        let mut sizes = Vec::new();
        for (_, run) in &usable {
            let dependencies = run.cluster_spec()?.dependencies(&system, MAX_NODES);
            let excluded = exclusions(&except, &system, run.nodes, &dependencies)?;
            sizes.push(FaultSet::of(run, chosen, !args.no_triggers, excluded)?);
        }
        let mut refused = Vec::new();
        for (set, (probe, config)) in sizes.iter_mut().zip(&usable) {
            set.standard = standard_faults(set, probe, config);
            if !chosen {
                let has_typed_nodes = !typed.omits(Flag::Nodes);
                refused.push(runnable::add_scenarios(
                    set,
                    probe,
                    config,
                    &except,
                    has_typed_nodes,
                ));
            }
        }
        let refused_scenarios = refused.into_iter().next().unwrap_or_default();
        let mut refused = Vec::new();
        let unused = sizes[0]
            .own_faults
            .iter()
            .filter(|(name, faults)| faults.is_empty() && !except.contains(name));
        let why = "[scope] excludes it, or this cluster gets it only if --nemesis names it";
        refused.extend(
            unused
                .filter(|_| !chosen)
                .map(|(name, _)| (name.clone(), why.to_owned())),
        );
        if config.nodes > 1 {
            // Try a single node only if the system survives an outage, which every crash of that node is. Do not damage
            // the files of clusters below three nodes, which lack the replicas to repair them from.
            let survives = sizes[0].survives_outage();
            sizes.retain(|set| set.nodes > 1 || survives);
            let small = sizes[1..].iter_mut().filter(|set| set.nodes < 3);
            small.for_each(FaultSet::drop_damage);
        }

        // A single node has no leader election and no links to cut, so do not list those faults as skipped.
        let needs_peers =
            |fault: &FaultSpec| fault.needs_leader() || fault.kind.needs() == Ability::Partition;
        let is_pointless =
            |name: &str| specs_named(name).is_some_and(|faults| faults.iter().all(needs_peers));
        let notes = (config.left_out.iter())
            .filter(|left| config.nodes > 1 || !left.fault().is_some_and(is_pointless))
            .filter_map(|left| match left {
                LeftOut::Fault { name, why } | LeftOut::Unavailable { name, why } => {
                    Some((name.clone(), why.clone()))
                }
                LeftOut::Everything => Some(("faults".to_owned(), left.reason())),
                _ => None,
            });
        let is_alone = typed.omits(Flag::Nodes) && config.nodes == 1 && system.scope.nodes.is_empty();
        let alone = "the system file does not say how they find each other; use --nodes";
        let notes = is_alone
            .then(|| ("several nodes".to_owned(), alone.to_owned()))
            .into_iter()
            .chain(notes)
            .chain(
                config
                    .is_on_loopback()
                    .then(|| (NOT_ON_LOOPBACK.to_owned(), loopback_reason())),
            );
        let workloads = workloads(&probe, &config, &except);
        let is_sent = |f: &str| {
            workloads
                .iter()
                .any(|it| it.operations.contains(&f) || it.workload.needs(f))
        };
        if config.own.is_none() && typed.omits(Flag::Workload) {
            let unsent = BASIC
                .into_iter()
                .filter(|f| system.operation.contains_key(*f) && !is_sent(f));
            let why = "no workload of this hunt sends it; see `workloads list`";
            refused.extend(unsent.map(|f| (format!("operation {f}"), why.to_owned())));
        }
        pins.omit_faults();
        Ok(Self {
            workloads,
            skipped: notes
                .chain(refused)
                .chain(except.iter().map(|name| (name.clone(), "excluded".to_owned())))
                .collect(),
            refused_scenarios,
            except,
            has_client_program: system.client.is_some(),
            has_crash_states: false,
            pins,
            chosen_faults: chosen.then(|| typed.nemesis.clone()),
            is_rate_typed,
            budget: args.budget(),
            config,
            sizes,
        })
    }

    /// Whether a run gets a low rate, so that the simulation can skip its idle time. `waits` is whether its scenario
    /// spends most of its time waiting.
    pub(super) fn is_mostly_idle(&self, waits: bool) -> bool {
        waits && self.config.simulation.is_some() && !self.is_rate_typed
    }

    /// Returns how many runs with lease-outlasting faults the hunt schedules early. Zero unless the system is likely to
    /// have leases.
    pub(super) fn lease_runs(&self) -> usize {
        let holders = self.sizes[0].lease_holders().len();
        match (self.config.system.defaults.longest_timeout, &self.config.own) {
            (Some(_), _) => holders + 2,
            (None, Some(_)) if self.budget >= LEASE_BUDGET => holders.max(1),
            (None, _) => 0,
        }
    }

    /// Whether the system file shows that one node takes over from another, before any run has.
    pub(super) fn expects_failover(&self) -> bool {
        let config = &self.config;
        (config.system.scope.failover).unwrap_or(config.knows_leader() || config.system.sends_on())
    }

    /// Whether a workload should replace the main one in storms.
    pub(super) fn is_for_storms(&self, supported: &Supported) -> bool {
        let config = &self.config;
        let is_replaced = |main| prefers_write_once(main, config.consistency.as_deref(), &config.system);
        supported.workload.built_in() == Some(&WRITE_ONCE)
            && !self.pins.shapes_workload()
            && config.workload.built_in().is_some_and(is_replaced)
    }

    /// Whether `--except` or `[scope]` has this name.
    pub(super) fn excludes(&self, name: &str) -> bool {
        self.except.iter().any(|it| it == name)
    }

    /// Whether the store has a leader and promises a failover, and the hunt has a fault that forces one.
    pub(super) fn must_fail_over(&self) -> bool {
        let set = &self.sizes[0];
        self.config.knows_leader()
            && self.config.promises_failover()
            && set.nodes > 2
            && set
                .all()
                .iter()
                .any(|fault| fault.needs_leader() && fault.kind.isolates())
    }

    /// The length of every run, if the user gave one.
    pub(super) fn length(&self) -> Option<Duration> {
        (!self.pins.open_ended).then_some(self.pins.time_limit)
    }
}

/// Formats a number of nodes, as in `1 node` or `3 nodes`.
pub(super) fn nodes(count: u8) -> String {
    format!("{count} node{}", if count == 1 { "" } else { "s" })
}

/// The names of the faults of the run `config`, which was made from `spec`, without those that `set` excludes. Damage is
/// left to its own scenario, which confines it to one node.
fn standard_faults(set: &FaultSet, spec: &RunSpec, config: &Settings) -> Vec<String> {
    let is_allowed =
        |run: &Settings| (run.families.iter().flatten()).all(|fault| set.permits(fault) && !is_damage(fault));
    let is_allowed_alone = |name: &String| {
        let mut spec = spec.clone();
        spec.give(Flag::Nemesis).nemesis = vec![name.clone()];
        run_of(&config.system, &spec, config.workload.name()).is_ok_and(|run| is_allowed(&run))
    };
    let mut names = config.nemesis.clone();
    if !is_allowed(config) {
        names.retain(is_allowed_alone);
    }
    names
}

/// The values of `--nodes` to try; `None` leaves the flag unchanged.
fn sizes(typed: &RunSpec, system: &System) -> Vec<Option<u8>> {
    let elsewhere = typed.cluster_kind() != ClusterKind::Lab || !typed.placement.endpoints.is_empty();
    if elsewhere || !typed.omits(Flag::Nodes) {
        return vec![None];
    }
    system.sizes().into_iter().map(Some).collect()
}

/// The run of this workload, if the system supports it under its consistency model.
fn run_of(system: &System, spec: &RunSpec, name: &str) -> Result<Settings> {
    let mut spec = spec.clone();
    spec.give(Flag::Workload).workload = workload(name).map_err(anyhow::Error::msg)?;
    Settings::for_system(system.clone(), &spec)
}

/// A run of the workload that the user gave, or else of the best one that the system supports.
fn main_run(system: &System, spec: &RunSpec, except: &[String]) -> Result<Settings> {
    if !spec.omits(Flag::Workload) {
        return Settings::for_system(system.clone(), spec);
    }
    let mut refusal = None;
    let usual = system.defaults.load.workload.as_deref();
    if let Some(name) = usual.filter(|name| !except.iter().any(|it| it == name)) {
        return run_of(system, spec, name).or_else(|_| Settings::for_system(system.clone(), spec));
    }
    for name in MAIN
        .into_iter()
        .chain(AnyWorkload::all_of(system).map(AnyWorkload::name))
    {
        match run_of(system, spec, name) {
            Ok(run) if !except.iter().any(|it| it == run.workload.name()) => return Ok(run),
            Ok(_) => {}
            Err(error) => refusal = refusal.or(Some(error)),
        }
    }
    match refusal.filter(|_| !except.iter().any(|name| is_workload(name, system))) {
        Some(error) => Err(error),
        None => bail!("no workload is left to run: exclude fewer"),
    }
}

fn workloads(spec: &RunSpec, main: &Settings, except: &[String]) -> Vec<Supported> {
    let system = &main.system;
    let has_fixed_keys = !spec.omits(Flag::OpsPerKey);
    let runs = |workload: &AnyWorkload| {
        spec.omits(Flag::Workload)
            && *workload != main.workload
            // It checks no consistency model, so it is not what a user who names one asks for.
            && (*workload != AnyWorkload::Exercise || spec.consistency.is_none())
            // With `--ops-per-key`, the system may have only the keys that the user's flags lead to. So skip the
            // workloads that choose their own keys.
            && (!has_fixed_keys || !workload.chooses_own_keys())
            // Membership workloads are not needed: the search adds membership changes to every workload.
            && !workload.is_about_members()
            && !except.iter().any(|name| name == workload.name())
            && run_of(system, spec, workload.name()).is_ok_and(|config| config.workload == *workload)
    };
    let supported = |workload: AnyWorkload| {
        let options = LoadOptions::for_system(system, 0, main.keys, main.operations_per_key);
        let shares = workload
            .built_in()
            .map(|it| it.load_for(system, &options).shares());
        let tests_more =
            |it: &Workload| !it.is_over_cas(system) && it.needs.iter().any(|f| !BASIC.contains(f));
        let is_distinct = workload != main.workload && workload.built_in().is_none_or(tests_more);
        Supported {
            workload,
            operations: shares.into_iter().flatten().map(|(f, _)| f).collect(),
            is_distinct,
            stress: is_distinct.then(|| workload.built_in().map_or(Stress::Actions, Workload::stress)),
        }
    };
    let others = AnyWorkload::all_of(system).filter(runs);
    let mut all: Vec<Supported> = std::iter::once(main.workload)
        .chain(others)
        .map(supported)
        .collect();
    // Sort the transactional workloads last. They all test one feature, while each of the others tests its own.
    all[1..].sort_by_key(Supported::is_transactional);
    // A list-append workload finds most of the bugs that the other transactional workloads find. Move the first one
    // ahead of them, and clear their `stress`, so that they are tried last.
    if let Some(best) = all
        .iter()
        .position(|it| it.is_distinct && it.workload.model() == "list-append")
    {
        let first = all[1..].partition_point(|it| !it.is_transactional()) + 1;
        all.swap(first.min(best), best);
        all[first + 1..].iter_mut().for_each(|it| it.stress = None);
    }
    all
}
