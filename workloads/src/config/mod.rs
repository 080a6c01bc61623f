//! The validated settings of a run.

mod args;
mod display;
mod exercise;
mod faults;
mod jobs;
mod options;
mod placement;
mod released;
pub(crate) mod schedule;
pub(crate) mod triggers;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use nemesis::fault::MembershipChange;
use nemesis::{FaultKind, FaultPlan, FaultSpec};
use rand::RngExt;

use crate::analysis::consistency::Consistency;
use crate::cluster::kubernetes::Link;
use crate::cluster::{ClusterSpec, DOCKER_NODES, Provisioner};
use crate::finding::KnownBug;
use crate::generator::{Arrivals, KeyChoice, Pace};
use crate::simulation::{self, Simulation};
use crate::system::vary::{VALUE_SIZE, can_pad};
use crate::system::{CONSISTENCY_MODEL, DurationRange, SystemSpec, is_write};
use crate::workload::{
    AnyWorkload, Load, LoadOptions, OwnWorkload, Phase, Reserved, Timing, Weighed, Workload, reserve, weigh,
};
use schedule::Schedule;

pub use args::{ClusterKind, RunArgs};
pub(crate) use args::{duration, latest, positive, workload};
pub(crate) use display::command_on;
pub(crate) use exercise::rebuilds;
pub(crate) use faults::fuse_error;
pub use faults::{DEFAULT_FAULTS, is_fault};
pub(crate) use faults::{
    LeftOut, is_excluded, is_fault_of, is_in_scope, killed, of_a_dependency, promises_recovery,
    simulates_disk,
};
use faults::{families, planned, usual};
pub(crate) use jobs::{JobOptions, Privilege, require_lab};
pub use options::RunOptions;
pub use placement::Placement;
pub use released::{RunConfig, unspeakable};

/// Gives the weighted choice of operations its own random stream, so that it does not affect the load's other choices.
const WEIGHTS_STREAM: u64 = 0x7765_6967_6874_7321;
/// Gives the intervals between operations their own random stream.
const ARRIVALS_STREAM: u64 = 0x6172_7269_7661_6c73;
/// The longest that a run without `--time-limit` extends its load to, unless `--extend-to` is given.
const LONGEST_LOAD: Duration = Duration::from_secs(300);

/// All settings of a run: its flags, with defaults from the system file. Written to `test.toml`.
#[derive(Debug, Clone)]
pub(crate) struct Settings {
    /// The system as the user named it: a built-in name or a path.
    pub(crate) system_name: String,
    pub(crate) system: SystemSpec,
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
    pub(crate) net: nemesis::lab::Net,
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
}

impl Settings {
    /// Reads the system file and checks the flags. Draws a seed if none was given.
    pub(crate) fn new(args: &RunArgs, options: &RunOptions) -> Result<Self> {
        Self::for_system(SystemSpec::find(&args.system)?, args, options)
    }

    /// Like [`Self::new`], with the file that `args` names already read.
    pub(crate) fn for_system(mut system: SystemSpec, args: &RunArgs, options: &RunOptions) -> Result<Self> {
        if options.jobs.is_some() {
            require_lab(args.cluster)?;
        }
        if options.simulate {
            if args.cluster != ClusterKind::Lab
                || options.placement.is_own()
                || args.net == nemesis::lab::Net::Iptables
            {
                bail!(
                    "--simulate runs local processes on the lab's switch: remove --cluster, --endpoints and --net"
                );
            }
            system.require_file("--simulate")?;
            simulation::kernel()?;
        }
        system.choose(&options.param)?;
        system.defaults.is_simulated = options.simulate;
        system.defaults.spare.clone_from(&options.spare);
        if let Some(model) = &options.consistency {
            system.params.insert(CONSISTENCY_MODEL.to_owned(), model.clone());
        }
        let consistency = options
            .consistency
            .clone()
            .or(system.defaults.consistency.clone());
        let args = &options.with_usual_load(args, &system)?;
        let [is_omitted, ..] = options.picks_load;
        let workload = fitting_workload(
            match options.script {
                Some(_) if is_omitted => AnyWorkload::Exercise,
                _ => AnyWorkload::from_released(args.workload).resolved(&system),
            },
            is_omitted,
            consistency.as_deref(),
            &system,
        )?;
        let spec = options.placement.spec(args.cluster, args.net, &system)?;
        let mut args = placement::fitted(args, &spec)?;
        let is_alone = system.scope.nodes.is_empty() && !system.is_clustered();
        let picks_nodes = options.picks_nodes && matches!(spec, ClusterSpec::Lab(_));
        if picks_nodes && (is_alone || system.fixes_sizes()) {
            args.nodes = system.sizes()[0];
        }
        let args = &args;
        if system.is_embedded() && (args.nodes > 1 || !matches!(spec, ClusterSpec::Lab(_))) {
            bail!("an embedded store is one process in the lab: remove --nodes, --cluster and --endpoints");
        }
        if !options.placement.is_own() {
            system
                .require_size(args.nodes.into())
                .map_err(anyhow::Error::msg)?;
        }
        let plan = args
            .plan
            .as_deref()
            .map(|path| planned(path, (!options.open_ended).then_some(args.time_limit)))
            .transpose()?;
        let (typed, mut left_out) = match &plan {
            Some(_) => (Vec::new(), Vec::new()),
            None if args.nemesis.is_empty() && spec.is_faultless() => (Vec::new(), vec![LeftOut::Everything]),
            None if args.nemesis.is_empty() => usual(workload, args, &system, &spec),
            None => (args.nemesis.clone(), Vec::new()),
        };
        let (mut families, at_once, leaderless) = match &plan {
            Some((_, plan)) => (
                vec![plan.steps.iter().map(|step| step.fault.clone()).collect()],
                1,
                Vec::new(),
            ),
            None => families(
                &typed,
                &system,
                args.nodes.into(),
                &spec.dependencies(&system, args.nodes.into()),
            )?,
        };
        left_out.extend(leaderless);
        left_out.extend(workload.ignored_key_life(args.ops_per_key).map(LeftOut::Note));
        left_out.extend(
            (system.scope.failover == Some(false) && !families.is_empty()).then(|| LeftOut::Fault {
                name: "failover".to_owned(),
                why: "excluded by [scope]".to_owned(),
            }),
        );
        left_out.extend((picks_nodes && is_alone).then_some(LeftOut::OtherNodes));
        if let (None, Some(names)) = (&plan, spec.nodes()) {
            placement::rename_targets(&mut families, &names);
        }
        for fault in families.iter().flatten() {
            if let Some(why) = spec.cannot(fault) {
                bail!("cannot inject `{fault}` into the running cluster: {why}");
            }
        }
        let removes = |fault: &FaultSpec| matches!(fault.kind, FaultKind::Membership { change, .. } if change != MembershipChange::Transfer);
        if let Some(fault) = families
            .iter()
            .flatten()
            .find(|it| removes(it) && !spec.can_rejoin(&system))
        {
            bail!(
                "cannot inject `{fault}`: the node could not return, because `rejoin.params` of [node] works only in the lab"
            );
        }
        let changes_members = |fault: &FaultSpec| matches!(fault.kind, FaultKind::Membership { .. });
        if workload.is_about_members() && !families.iter().flatten().any(changes_members) {
            let why = left_out.iter().find(|left| left.fault() == Some("membership"));
            bail!(
                "the {} workload needs membership changes, but the run has no such fault: {}",
                workload.name(),
                why.map_or(
                    "add `membership` to --nemesis, or omit --nemesis".to_owned(),
                    LeftOut::to_string
                )
            );
        }
        let at_once = args.at_once.map_or(at_once, usize::from);
        if let Some(why) = unsupported_by(workload, &system) {
            bail!(why);
        }
        if matches!(spec, ClusterSpec::BuiltInCompose) {
            if usize::from(args.nodes) != DOCKER_NODES {
                bail!(
                    "docker-compose.yml has {DOCKER_NODES} nodes: remove --nodes {}",
                    args.nodes
                );
            }
            if args.net != nemesis::lab::Net::Auto {
                bail!("containers use Docker's network: remove --net {}", args.net);
            }
            if args.bug.is_some() {
                bail!("the Docker image has no planted bugs: remove --bug or --cluster docker");
            }
            if system.name != "kvnode" {
                bail!(
                    "docker-compose.yml runs only kvnode: remove --system {}, or use --cluster compose with your own \
                     --compose-file",
                    args.system
                );
            }
        }
        if args.timeout >= Duration::from_secs(60) {
            bail!(
                "--timeout {:?} is too long: it must be less than a minute",
                args.timeout
            );
        }
        if args.bug.is_some() && system.node.cargo.is_none() {
            bail!("--bug works only with kvnode, not with {}", system.name);
        }
        if let Some(bug) = args
            .bug
            .filter(|bug| bug.preset.is_sharded() && system.name == "kvnode")
        {
            bail!("{} shows only when slots move: use {}", bug.name, bug.preset);
        }
        let replayed = plan.as_ref().map(|(_, plan)| plan);
        let time_limit = match replayed {
            Some(plan) if options.open_ended && !plan.length.0.is_zero() => plan.length.0,
            _ => args.time_limit,
        };
        // By default, a plan is replayed with the seed of the run that recorded it, because that seed chose each
        // fault's nodes.
        let recorded_seed = replayed.map(|plan| plan.seed ^ schedule::STREAM);
        let seed = args
            .seed
            .or(recorded_seed.filter(|seed| u32::try_from(*seed).is_ok()));
        let mut config = Self {
            own: None,
            script: options.script.as_ref().map(std::path::absolute).transpose()?,
            consistency,
            fault_duration: options.fault_duration.or(system.defaults.fault_duration),
            recovery: options.recovery.or(system.defaults.recovery),
            known_bug: options.known_bug.clone(),
            placement: options.placement.clone(),
            jobs: options.jobs.clone(),
            open_ended: options.open_ended,
            extend_to: options.extend_to,
            check_gap: options.check_gap,
            discard_data: options.discard_data,
            simulation: options.simulation(),
            system_name: args.system.clone(),
            system,
            workload,
            nemesis: typed.into_iter().filter(|name| *name != "none").collect(),
            left_out,
            families,
            plan,
            at_once,
            cluster: args.cluster,
            net: args.net,
            time_limit,
            ops: args.ops,
            rate: args.rate,
            phases: args.phases.clone(),
            pace: if args.open_loop { Pace::Open } else { Pace::Closed },
            arrivals: (workload.built_in()).map_or(args.arrivals, |it| it.arrivals(args.arrivals)),
            concurrency: usize::from(args.concurrency),
            reserve: args.reserve.clone(),
            bursts: 1,
            short_wait: options.short_wait,
            weights: args.weights.clone(),
            nodes: usize::from(args.nodes),
            // Short enough to be easy to retype.
            seed: seed
                .unwrap_or_else(|| rand::make_rng::<rand::rngs::ChaCha12Rng>().random_range(0..1_000_000)),
            keys: usize::from(args.keys),
            key_choice: args.key_distribution,
            operations_per_key: args.ops_per_key,
            timeout: args.timeout,
            keep_going: args.keep_going,
            bug: args.bug.map(|bug| bug.name.to_owned()),
            check_limit: args.check_limit,
            store: args.store.clone(),
        };
        config.adapt_to_exercise()?;
        config.bursts = config.largest_burst(options);
        config.own = OwnWorkload::examine(config.workload, &config.system, config.seed)?;
        if let Err(why) = config.load() {
            bail!(why);
        }
        let actions = Vec::from_iter(config.system.deployment.faults.keys().map(String::as_str));
        crate::finding::validate(&config.known_bugs(), &actions).map_err(anyhow::Error::msg)?;
        triggers::check(&config)?;
        Schedule::of(&config)?;
        Ok(config)
    }

    /// The value of `--bursts`, or its default. A guest is so fast that evenly spaced operations would never overlap.
    fn largest_burst(&self, options: &RunOptions) -> u32 {
        // Long gaps between the bursts would leave short faults without load.
        let usual = ((self.slowest_rate() / 4.0) as u32)
            .max(4)
            .min(self.concurrency as u32);
        let is_usual = options.simulate && options.picks_arrivals && self.arrivals == Arrivals::Even;
        options.bursts.unwrap_or(if is_usual { usual } else { 1 })
    }

    /// Whether the user has specified the operations or their number, so that the run adds no reads between faults.
    pub(crate) fn is_shaped(&self) -> bool {
        self.ops.is_some() || !self.weights.is_empty() || !self.reserve.is_empty()
    }

    /// The rate of the slowest phase, or else of the whole load.
    pub(crate) fn slowest_rate(&self) -> f64 {
        let rates = self.phases.iter().map(|phase| phase.rate);
        rates.reduce(f64::min).unwrap_or(self.rate)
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

    /// The same in real time, with a recovery limit that the user has set. A simulated run has its own limits, so this is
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

    /// The generator of the clients' operations and their timing.
    ///
    /// # Errors
    /// When more clients are reserved than exist, the workload lacks a requested operation, or nothing is written.
    pub(crate) fn load(&self) -> Result<Box<dyn Load>, String> {
        self.load_through(|load| load)
    }

    /// Like [`Self::load`], where the operations pass through `wrap` before they are timed.
    pub(crate) fn load_through(
        &self,
        wrap: impl FnOnce(Box<dyn Load>) -> Box<dyn Load>,
    ) -> Result<Box<dyn Load>, String> {
        let options = LoadOptions {
            choice: self.key_choice,
            ..LoadOptions::for_system(&self.system, self.seed, self.keys, self.operations_per_key)
        };
        let flawed = |flag: &'static str, typed: String| move |why: String| format!("{flag} {typed}: {why}");
        let load = match (self.workload, &self.own) {
            (AnyWorkload::BuiltIn(workload), _) if !self.families.is_empty() => {
                workload.with_lasting_keys(&self.system, &options)
            }
            (AnyWorkload::BuiltIn(workload), _) => workload.load_for(&self.system, &options),
            // It has its own runner, so this load is empty.
            (AnyWorkload::Exercise, _) => return Ok((self.workload.released().load)(&options)),
            (AnyWorkload::Own(_), Some(own)) => own.load(self.seed),
            (AnyWorkload::Own(name), None) => {
                return Err(format!("the program of [workload.{name}] was not started"));
            }
        };
        let operations = Vec::from_iter(load.shares().iter().map(|(f, _)| *f));
        if self.system.vary.chosen.contains_key(VALUE_SIZE) && (self.own.is_some() || !can_pad(&operations)) {
            return Err(
                "`value_size` works only with workloads of registers, such as mix: remove it from --param"
                    .to_owned(),
            );
        }
        let load = weigh(load, &self.weights, self.seed ^ WEIGHTS_STREAM)
            .map_err(flawed("--weights", joined(&self.weights)))?;
        let load = reserve(load, &self.reserve, self.concurrency)
            .map_err(flawed("--reserve", joined(&self.reserve)))?;
        let load = self
            .timing()
            .in_bursts(wrap(load), self.bursts)
            .map_err(flawed("--phases", joined(&self.phases)))?;
        if self.own.is_none() && !load.shares().iter().any(|(f, _)| is_write(f)) {
            return Err(
                "the clients would only read or remove data, which tests nothing: include a write operation"
                    .to_owned(),
            );
        }
        Ok(load)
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

    /// Whether its nodes are processes that the run starts on this machine.
    pub(crate) fn is_in_lab(&self) -> bool {
        self.cluster == ClusterKind::Lab && !self.placement.is_own()
    }

    /// Whether a fault should wait for other nodes to take over.
    pub(crate) fn may_fail_over(&self) -> bool {
        self.system.scope.failover.unwrap_or_else(|| self.has_replicas())
    }

    /// The schedule of the operations.
    pub(crate) fn timing(&self) -> Timing {
        Timing {
            limit: self.time_limit,
            operations: self.ops,
            rate: self.rate,
            phases: self.phases.clone(),
            pace: self.pace,
            arrivals: self.arrivals,
            seed: self.seed ^ ARRIVALS_STREAM,
        }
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

/// The workload to run: the given one, unless it is the default and cannot test this system or consistency model.
fn fitting_workload(
    given: AnyWorkload,
    is_omitted: bool,
    consistency: Option<&str>,
    system: &SystemSpec,
) -> Result<AnyWorkload> {
    let consistency = Consistency::named(consistency)?;
    let built_in = |name| Workload::named(name).expect("a built-in workload");
    let named = |name| AnyWorkload::BuiltIn(built_in(name));
    if let Some(name) = system
        .workloads
        .keys()
        .find(|name| *name != "scan" && Workload::named(name).is_some())
    {
        bail!(
            "[workload.{name}] of system {} has the name of a built-in workload: rename it",
            system.name
        );
    }
    let is_usable =
        |workload: &AnyWorkload| workload.is_verbatim(system) && unsupported_by(*workload, system).is_none();
    let own_first = AnyWorkload::all_of(system)
        .filter(is_usable)
        .min_by_key(|workload| workload.built_in().is_some());
    let workload = match built_in("list-append") {
        // Files had workloads named `scan` before it was built in.
        _ if system.workloads.contains_key(given.name()) => AnyWorkload::own(given.name()),
        _ if !given.is_default() => given,
        _ if matches!(consistency, Consistency::Queue(_)) => named("broker"),
        // The default workload overwrites its values, so it cannot show that every write has survived.
        _ if consistency == Consistency::Durable => named("set"),
        _ if matches!(consistency, Consistency::Sessions(_) | Consistency::Eventual(_))
            && system.operation.contains_key("get") =>
        {
            named("register")
        }
        // The client program runs transactions but has no `get`, so it cannot run the default workload.
        lists if lists.is_interactive(system) && !system.operation.contains_key("get") => {
            AnyWorkload::BuiltIn(lists)
        }
        _ => own_first
            .or_else(|| {
                let simpler = ["cas-register", "register"]
                    .map(named)
                    .into_iter()
                    .chain([AnyWorkload::Exercise]);
                simpler
                    .filter(|_| is_omitted)
                    .find(|it| unsupported_by(*it, system).is_none())
            })
            .filter(|_| unsupported_by(given, system).is_some())
            .unwrap_or(given),
    };
    if workload.needs("scan")
        && consistency != Consistency::Linearizable
        && matches!(system.scans, Some(crate::system::ScanPromise::PerKey))
    {
        bail!("per-key scans can be checked only with --consistency linearizable");
    }
    if workload != AnyWorkload::Exercise {
        consistency.require_fit(workload.name(), workload.model())?;
    }
    if matches!(consistency, Consistency::Eventual(_))
        && workload.name() == "set"
        && !workload.is_verbatim(system)
    {
        bail!(
            "under eventual consistency, concurrent appends may overwrite each other, so the set workload needs the operations set-add and set-read; add them, or use --workload register"
        );
    }
    Ok(workload)
}

/// Why `system` cannot run `workload`, if it cannot.
pub(crate) fn unsupported_by(workload: AnyWorkload, system: &SystemSpec) -> Option<String> {
    match workload.resolved(system) { AnyWorkload::BuiltIn(workload) => missing_operation(workload, system),
AnyWorkload::Exercise => system.exercise.is_none().then(|| format!("the exercise workload needs [exercise] in the file of system {}; see `workloads init exercise`", system.name)),
        AnyWorkload::Own(name) => (!system.workloads.contains_key(name)).then(|| {
            let names = Vec::from_iter(AnyWorkload::all_of(system).map(AnyWorkload::name));
            format!("unknown workload `{name}`; choose from {}", names.join(", "))
        }),
    }
}

/// What the file of `system` lacks for a built-in workload.
fn missing_operation(workload: &Workload, system: &SystemSpec) -> Option<String> {
    if workload.name == "scan" {
        let has_range = |scan: &crate::system::Operation| {
            scan.names("prefix") || scan.names("to") && (scan.names("from") || scan.names("after"))
        };
        let lacks = match system.operation.get("scan") {
            _ if system.scans.is_none() => {
                Some("an operation `scan`, and its promise `scans = \"snapshot\"` or `\"per-key\"`,")
            }
            Some(scan) if system.client.is_none() && !has_range(scan) => {
                Some("{prefix}, or {from} and {to}, in [operation.scan]")
            }
            _ => None,
        };
        if let Some(what) = lacks {
            return Some(format!(
                "the scan workload needs {what} in the file of system {}",
                system.name
            ));
        }
    }
    if workload.is_interactive(system) || workload.is_native(system) {
        return None;
    }
    let is_program = || system.client.is_some();
    let missing = |f: &&&str| !(system.operation.contains_key(**f) || **f == "create" && system.can_begin());
    if let Some(f) = workload.needs.iter().find(missing)
        && !workload.is_over_cas(system)
    {
        let or = match workload.model {
            "list-append" | "rw-register" if is_program() => ", or `get` and `cas`,",
            "list-append" | "rw-register" => {
                ", or [operation.get] and an [operation.cas] that can expect a missing key,"
            }
            _ => "",
        };
        let without = match (*f, workload.name) {
            ("cas", name) if name != "register" => "; `--workload register` needs no cas",
            _ => "",
        };
        let what = system.place_of_operation(f);
        let native: Vec<&str> = workload
            .native_operations()
            .iter()
            .map(|(_, name)| *name)
            .collect();
        let without = match native.is_empty() {
            true => without.to_owned(),
            false => format!(
                "{without}; the system's own operations also do: {}",
                native.join(", ")
            ),
        };
        return Some(format!(
            "the {} workload needs {what}{or} in the file of system {}{without}",
            workload.name, system.name
        ));
    }
    if workload.is_about_members() && !system.can_change_members() {
        return Some(format!(
            "the {} workload needs [requests.add] and [requests.remove] in the file of system {}, or the same in [membership]",
            workload.name, system.name
        ));
    }
    if workload.begins_by_cas() && !system.can_begin() {
        return Some(format!(
            "the {} workload needs a cas that can create a key: add [operation.create] to the file of system \
             {}, or use {{old}} in the JSON body of [operation.cas], where it is null for a missing key",
            workload.name, system.name
        ));
    }
    let lacks_rev = |f: &&&str| matches!(**f, "set" | "delete") && !system.operation[**f].tells_revisions();
    if workload.model == "watch"
        && let Some(f) = workload.needs.iter().find(lacks_rev)
    {
        return Some(format!(
            "the {} workload needs `rev` in the ok rule of [operation.{f}] in the file of system {}",
            workload.name, system.name
        ));
    }
    (workload.name == "retries" && !system.operation["append"].can_repeat()).then(|| {
        let what = match is_program() {
            true => "`idempotent = true` in [client]",
            false => "a header with {request} in [operation.append]",
        };
        format!(
            "the retries workload needs {what} of the file of system {}",
            system.name
        )
    })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::cli::{Cli, Command, parse};
    use crate::system::System;
    use clap::Parser;

    #[test]
    fn simulated_run_has_bursts_and_latency_unless_it_was_recorded_without() {
        let timing = |flags: &str, is_recorded| {
            let line = format!("workloads run --simulate{flags}");
            let (_, mut options) = parse(line.split(' ').map(str::to_owned)).expect("understood");
            if is_recorded {
                options.keep_recorded_timing();
            }
            let mut run = typed("run --rate 200");
            (run.bursts, run.simulation) = (run.largest_burst(&options), options.simulation());
            let shown = run.options().map(|(name, value)| format!("--{name} {value}"));
            Vec::from_iter(shown).join(" ")
        };
        let usual = "--bursts 30 --guest-latency 1ms";
        assert_eq!(timing("", false), usual);
        assert_eq!(timing(&format!(" {usual}"), true), usual);
        assert_eq!(
            timing(" --arrivals even", false),
            "--bursts 1 --guest-latency 1ms"
        );
        assert_eq!(timing("", true), "--bursts 1 --guest-latency 0s");
    }

    fn config(words: &[String]) -> Settings {
        let (cli, options) = parse([&["workloads".to_owned()], words].concat()).expect("understood");
        let args = match cli.command {
            Some(Command::Run(args)) => args,
            Some(Command::Soak(args)) => args.many.run,
            _ => cli.run,
        };
        Settings::new(&args, &options).expect("fits together")
    }

    fn typed(line: &str) -> Settings {
        config(&line.split(' ').map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn options_survive_the_command_that_repeats_a_run() {
        let options = |run: &Settings| {
            (
                run.options().collect::<Vec<_>>(),
                run.discard_data,
                run.open_ended,
            )
        };
        for (line, open_ended) in [
            ("--consistency sequential --fault-duration 1s..9s", true),
            ("run --recovery 2s --discard-data --time-limit 30s", false),
            ("soak --discard-data", true),
        ] {
            let first = typed(line);
            assert_eq!(first.open_ended, open_ended, "{line}");
            assert_ne!(options(&first), (Vec::new(), false, open_ended), "{line}");
            assert_eq!(options(&config(&first.arguments())), options(&first), "{line}");
        }
    }

    #[test]
    fn load_comes_from_the_flags_then_the_file_then_its_operations() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("s.toml");
        let load = |more: &str, flags: &str| {
            let text = r#"
                name = "s"
                node = { command = ["true"], port = 1 }
                ready.path = "/"
                operation.get = { path = "/{key}", rules = [{ outcome = "ok", value = "" }] }
                operation.set = { path = "/{key}/{value}", rules = [{ outcome = "ok" }] }
            "#;
            fs::write(&path, format!("{text}{more}")).expect("written");
            let run = typed(&format!("run --system {}{flags}", path.display()));
            (run.workload.name(), run.rate, run.concurrency)
        };
        let bundled = if cfg!(debug_assertions) { 300.0 } else { 1500.0 };
        assert_eq!(
            (typed("run").rate, typed("run --rate 1500").rate),
            (bundled, 1500.0)
        );
        let usual = "load = { workload = 'register', rate = 7, concurrency = 2 }";
        assert_eq!(load("", ""), ("register", 1500.0, 30));
        assert_eq!(load(usual, ""), ("register", 7.0, 2));
        assert_eq!(
            load(usual, " --rate 1500 --concurrency 30"),
            ("register", 1500.0, 30)
        );
    }

    #[test]
    fn without_the_flag_the_system_file_decides_the_nodes_and_the_faults() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("s.toml");
        let text = r#"
            name = "alone"
            variant.scoped.scope = { nodes = [2, 4], except = ["kill-all"] }
            node = { command = ["true"], port = 1 }
            ready.path = "/"
            operation.get = { path = "/{key}", rules = [{ outcome = "ok", value = "" }] }
            operation.set = { path = "/{key}/{value}", rules = [{ outcome = "ok" }] }
        "#;
        fs::write(&path, text).expect("written");
        let nodes = |rest: &str| {
            typed(&format!(
                "run --workload register --system {}{rest}",
                path.display()
            ))
            .nodes
        };
        assert_eq!([nodes(""), nodes(":scoped"), nodes(" --nodes 5")], [1, 2, 5]);
        assert_eq!(typed("run").nodes, 5);
        let faults = typed(&format!(
            "run --workload register --system {}:scoped",
            path.display()
        ))
        .nemesis;
        let has = |name: &str| faults.iter().any(|fault| fault == name);
        assert!(has("kill-one") && !has("kill-all"), "{faults:?}");
    }

    #[test]
    fn a_membership_change_with_a_trigger_is_churn() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("plan.json");
        let fault =
            r#"{"fault":"membership","target":"one","change":"remove","when":{"event":"leader-change"}}"#;
        let step = format!(r#"{{"at":"1s","fault":{fault},"lasting":"1s","recovery":"0s"}}"#);
        fs::write(&path, format!(r#"{{"seed":1,"length":"5s","steps":[{step}]}}"#)).expect("written");
        let settings = typed(&format!("run --workload churn --plan {}", path.display()));
        assert_eq!(settings.families[0][0].label(), "membership-at-leader-change");
    }

    #[test]
    fn a_flag_overrides_the_variant_which_overrides_the_file() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("s.toml");
        let text = format!(
            "consistency = \"sequential\"\nfault_duration = \"1s\"\nrecovery = \"2s\"\n{}\n[variant.v]\nrecovery = \"3s\"",
            include_str!("../../../systems/kvnode.toml")
        );
        fs::write(&path, text).expect("written");
        let values = |rest: &str| {
            let settings = typed(&format!("run --system {}{rest}", path.display()));
            settings.options().map(|(_, value)| value).collect::<Vec<_>>()
        };
        assert_eq!(values(""), ["sequential", "1s", "2s"]);
        assert_eq!(values(":v"), ["sequential", "1s", "3s"]);
        assert_eq!(
            values(":v --recovery 4s --consistency linearizable"),
            ["linearizable", "1s", "4s"]
        );
    }

    #[test]
    fn the_arguments_of_a_run_give_the_same_run() {
        let folder = tempfile::tempdir().expect("a folder");
        let plan = folder.path().join("it's a plan.json");
        let text = r#"{"seed":1,"length":"5s","steps":[
            {"at":"1s","fault":{"fault":"kill","target":"one"},"lasting":"2s","recovery":"0s"}]}"#;
        fs::write(&plan, text).expect("written");
        let plan = plan.to_str().expect("text");
        let cases: [&[&str]; 7] = [
            &["--nemesis", "none"],
            &[
                "--phases",
                "2s:50,1s:900:set",
                "--weights",
                "get:3,set:1",
                "--ops",
                "700",
            ],
            &[
                "--arrivals",
                "burst:50",
                "--reserve",
                "4:get,1:set",
                "--key-distribution",
                "zipf:1.1",
            ],
            &[
                "--nemesis",
                "kill,pause",
                "--at-once",
                "2",
                "--keep-going",
                "--net",
                "switch",
            ],
            // This preset defaults to two concurrent faults.
            &["--nemesis", "network", "--at-once", "1"],
            &["--plan", plan, "--bug", "no-fsync", "--check-limit", "90"],
            &[
                "--workload",
                "append",
                "--open-loop",
                "--rate",
                "0.5",
                "--timeout",
                "1500ms",
                "--nemesis",
                "kill",
            ],
        ];
        for words in cases {
            let words: Vec<String> = ["run", "--seed", "7", "--time-limit", "3.5s"]
                .iter()
                .chain(words)
                .map(|word| (*word).to_owned())
                .collect();
            let first = config(&words);
            let second = config(&first.arguments());
            assert_eq!(first.to_toml(), second.to_toml(), "{words:?}");
            assert_eq!(first.settings(), second.settings(), "{words:?}");
            assert_eq!(first.families, second.families, "{words:?}");
            assert_eq!(
                (first.at_once, first.keep_going, first.net),
                (second.at_once, second.keep_going, second.net)
            );
        }
    }

    #[test]
    fn a_run_that_names_no_faults_has_the_usual_ones_and_those_of_the_systems_file() {
        let given = |words: &[&str]| {
            let config = config(&[&names(&["run"]), &names(words)[..]].concat());
            let skipped = (config.left_out.iter()).filter_map(|left| left.fault().map(str::to_owned));
            let mut names: Vec<String> = skipped.chain(config.nemesis.clone()).collect();
            names.sort_unstable();
            names
        };
        let of_kvnode = System::find("kvnode").expect("shipped").faults;
        assert!(!of_kvnode.is_empty());
        let mut all = [names(DEFAULT_FAULTS), of_kvnode].concat();
        all.sort_unstable();
        assert_eq!(given(&[]), all);
        assert!(all.len() <= 15, "each must come in thirty seconds");
        let mut usual = names(DEFAULT_FAULTS);
        usual.sort_unstable();
        assert_eq!(given(&["--cluster", "docker"]), usual);
        assert_eq!(given(&["--system", "etcd"]), usual);
        assert_eq!(given(&["--nemesis", "kill"]), ["kill"]);
        assert_eq!(
            given(&["--workload", "churn"]),
            ["kill-one", "membership", "partition-one"]
        );
        let maelstrom = "examples/maelstrom/maelstrom.toml";
        let bearable = config(&names(&["run", "--system", maelstrom])).nemesis;
        assert!(
            bearable
                .iter()
                .all(|name| name.starts_with("partition") || name.starts_with("pause")),
            "{bearable:?}"
        );
        assert!(bearable.len() > 3, "{bearable:?}");
    }

    #[test]
    fn what_the_nodes_program_or_their_number_rules_out_is_skipped() {
        let folder = tempfile::tempdir().expect("a folder");
        // An ELF file that asks for no dynamic linker.
        let mut program = vec![0; 64];
        program[..6].copy_from_slice(b"\x7fELF\x02\x01");
        fs::write(folder.path().join("store"), program).expect("written");
        let file = folder.path().join("static.toml");
        let system = r#"
            name = "static"
            faults = ["clock-leader"]
            [node]
            command = ["{here}/store"]
            port = 1
            [ready]
            path = "/"
            [requests.leader]
            url = "{url}/leader"
            pointer = "/leader"
            [operation.get]
            path = "/{key}"
            rules = [{ outcome = "ok", value = "" }]
            [operation.set]
            method = "PUT"
            path = "/{key}"
            body = "{value}"
            rules = [{ outcome = "ok" }]
        "#;
        fs::write(&file, system).expect("written");
        let skips = |words: &[&str], fault: &str| {
            let config = config(&names(words));
            assert!(
                config.left_out.iter().any(|left| left.fault() == Some(fault)),
                "{:?}",
                config.left_out
            );
            assert!(!config.nemesis.iter().any(|name| name == fault));
        };
        let file = file.to_str().expect("text");
        skips(
            &["run", "--workload", "register", "--system", file],
            "clock-leader",
        );
        skips(
            &["run", "--workload", "register", "--nodes", "2"],
            "partition-one",
        );
    }

    #[test]
    fn load_shaping_flags_are_reported_and_invalid_ones_rejected() {
        let typed = |words: &[&str]| names(&[&["run", "--workload", "register"], words].concat());
        let shaped = typed(&[
            "--arrivals",
            "burst:50",
            "--reserve",
            "4:get",
            "--key-distribution",
            "zipf",
            "--rate",
            "10",
        ]);
        let settings: std::collections::BTreeMap<String, String> =
            config(&shaped).settings().into_iter().collect();
        assert_eq!(
            settings["rate"],
            "10 operations a second, closed loop, in bursts of 50"
        );
        assert_eq!(settings["clients"], "30 (reserved: 4:get)");
        assert_eq!(settings["keys"], "10 at a time, 400 operations each, zipf:1");
        for (words, expected) in [
            (
                ["--ops", "1000"],
                "1000 operations take only 666ms, which is too short for faults",
            ),
            (
                ["--reserve", "31:get"],
                "--reserve 31:get: 31 clients are reserved",
            ),
            (
                ["--weights", "get:1,cas:2"],
                "--weights get:1,cas:2: the workload has no `cas`",
            ),
            (
                ["--phases", "5s:9,5s:7:cas"],
                "--phases 5s:9,5s:7:cas: the workload has no `cas`",
            ),
            (
                ["--weights", "get:1"],
                "the clients would only read or remove data",
            ),
            (
                ["--weights", "delete:1"],
                "--weights delete:1: the workload has no `delete`",
            ),
            (
                ["--reserve", "30:get"],
                "the clients would only read or remove data",
            ),
            (
                ["--phases", "1s:1:get"],
                "the clients would only read or remove data",
            ),
        ] {
            let words = [vec!["workloads".to_owned()], typed(&words)].concat();
            let Some(Command::Run(args)) = Cli::try_parse_from(words).expect("understood").command else {
                panic!("a run")
            };
            let refused = RunConfig::new(&args).expect_err(expected).to_string();
            assert!(refused.starts_with(expected), "{refused}");
        }
    }

    #[test]
    fn members_that_never_change_are_no_churn() {
        let refused = |words: &[&str]| {
            let words = [&["workloads", "run", "--workload", "churn"], words].concat();
            let Some(Command::Run(args)) = Cli::try_parse_from(words).expect("understood").command else {
                panic!("a run")
            };
            RunConfig::new(&args).expect_err("refused").to_string()
        };
        let named = refused(&["--nemesis", "kill"]);
        assert!(
            named.ends_with("add `membership` to --nemesis, or omit --nemesis"),
            "{named}"
        );
        let left_out = refused(&["--nodes", "1"]);
        assert!(
            left_out.ends_with("membership (needs 2 nodes, and the cluster has 1)"),
            "{left_out}"
        );
    }

    fn names(words: &[&str]) -> Vec<String> {
        words.iter().map(|word| (*word).to_owned()).collect()
    }
}
