//! Merges the flags with the system file, and refuses combinations that cannot run.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, bail};
use nemesis::fault::MembershipChange;
use nemesis::{FaultKind, FaultPlan, FaultSpec};
use rand::RngExt;

use super::args::jobs::require_lab;
use super::args::placement;
use super::args::{ClusterKind, RunArgs};
use super::faults::{LeftOut, families, planned, usual};
use super::fit::{fitting_workload, unsupported_by};
use super::schedule::Schedule;
use super::{Settings, schedule, triggers};
use crate::cluster::{ClusterSpec, DOCKER_NODES, loopback_reason};
use crate::generator::{Arrivals, Pace};
use crate::simulation;
use crate::system::scenario::PREFIX;
use crate::system::{CONSISTENCY_MODEL, System};
use crate::workload::{AnyWorkload, OwnWorkload};

/// The shortest load of a scenario. The load goes on until its last step.
const SHORTEST_SCENARIO: Duration = Duration::from_secs(5);

impl Settings {
    /// Like [`Self::new`], with the file that `args` names already read.
    pub(crate) fn for_system(mut system: System, args: &RunArgs) -> Result<Self> {
        if args.jobs.is_some() {
            require_lab(args.cluster)?;
        }
        if args.simulate {
            check_simulation(&system, args)?;
        }
        system.choose(&args.param)?;
        system.defaults.is_simulated = args.simulate;
        system.defaults.spare.clone_from(&args.spare);
        if let Some(model) = &args.consistency {
            system.params.insert(CONSISTENCY_MODEL.to_owned(), model.clone());
        }
        let args = &args.with_usual_load(&system)?;
        let workload = choose_workload(&system, args)?;
        let spec = args.placement.spec(args.cluster, args.net, &system)?;
        let mut args = placement::fitted(args, &spec)?;
        let is_alone = system.scope.nodes.is_empty() && !system.is_clustered();
        let picks_nodes = args.picks_nodes && matches!(spec, ClusterSpec::Lab(_));
        if picks_nodes && (is_alone || system.fixes_sizes()) {
            args.nodes = system.sizes()[0];
        }
        let args = &args;
        check_size(&system, args, &spec)?;
        let mut faults = ChosenFaults::of(workload, &system, args, &spec)?;
        faults
            .left_out
            .extend((picks_nodes && is_alone).then_some(LeftOut::OtherNodes));
        faults.check(workload, &system, &spec)?;
        if let Some(why) = unsupported_by(workload, &system) {
            bail!(why);
        }
        if matches!(spec, ClusterSpec::BuiltInCompose) {
            check_built_in_compose(&system, args)?;
        }
        check_flags(&system, args)?;
        let mut config = Self::from_flags(workload, system, args, faults)?;
        config.complete(args, &spec)?;
        Ok(config)
    }

    fn from_flags(
        workload: AnyWorkload,
        system: System,
        args: &RunArgs,
        faults: ChosenFaults,
    ) -> Result<Self> {
        let replayed = faults.plan.as_ref().map(|(_, plan)| plan);
        let time_limit = match replayed {
            Some(plan) if args.open_ended && !plan.length.0.is_zero() => plan.length.0,
            _ if args.open_ended && faults.names.iter().any(|it| it.starts_with(PREFIX)) => SHORTEST_SCENARIO,
            _ => args.time_limit,
        };
        // By default, a plan is replayed with the seed of the run that recorded it, because that seed chose each
        // fault's nodes.
        let recorded_seed = replayed.map(|plan| plan.seed ^ schedule::STREAM);
        let seed = args
            .seed
            .or(recorded_seed.filter(|seed| u32::try_from(*seed).is_ok()));
        Ok(Self {
            own: None,
            script: args.script.as_ref().map(std::path::absolute).transpose()?,
            consistency: consistency(&system, args),
            fault_duration: args.fault_duration.or(system.defaults.fault_duration),
            recovery: args.recovery.or(system.defaults.recovery),
            known_bug: args.known_bug.clone(),
            placement: args.placement.clone(),
            jobs: args.jobs.clone(),
            open_ended: args.open_ended,
            extend_to: args.extend_to,
            check_gap: args.check_gap,
            quiet_period: args.quiet_period,
            functions: args.functions.clone(),
            discard_data: args.discard_data,
            capture: args.capture,
            is_stall_control: args.stall_control,
            trace_writes: args.trace_writes,
            simulation: args.simulation(),
            system_name: args.system.clone(),
            system,
            workload,
            nemesis: faults.names.into_iter().filter(|name| *name != "none").collect(),
            left_out: faults.left_out,
            families: faults.families,
            plan: faults.plan,
            at_once: args.at_once.map_or(faults.at_once, usize::from),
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
            short_wait: args.short_wait,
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
        })
    }

    /// Derives the settings that depend on the others, and checks that the load and the faults can be planned.
    fn complete(&mut self, args: &RunArgs, spec: &ClusterSpec) -> Result<()> {
        self.mix_storms(spec)?;
        self.fit_holds(spec);
        self.adapt_to_exercise()?;
        self.bursts = self.largest_burst(args);
        self.own = OwnWorkload::examine(self.workload, &self.system, self.seed)?;
        if let Err(why) = self.load() {
            bail!(why);
        }
        let actions = Vec::from_iter(self.system.deployment.faults.keys().map(String::as_str));
        crate::finding::validate(&self.known_bugs(), &actions).map_err(anyhow::Error::msg)?;
        super::scenario::check(self, spec)?;
        triggers::check(self)?;
        Schedule::of(self)?;
        Ok(())
    }

    /// The value of `--bursts`, or its default. Simulated runs use bursts by default. In the simulation's guest
    /// machine, operations complete so quickly that they would never overlap if they were evenly spaced.
    pub(super) fn largest_burst(&self, args: &RunArgs) -> u32 {
        // Long gaps between the bursts would leave short faults without load.
        let usual = ((self.slowest_rate() / 4.0) as u32)
            .max(4)
            .min(self.concurrency as u32);
        let is_usual = args.simulate && args.picks_arrivals && self.arrivals == Arrivals::Even;
        args.bursts.unwrap_or(if is_usual { usual } else { 1 })
    }
}

/// The faults of a run: those of `--plan`, those of `--nemesis`, or the standard set.
struct ChosenFaults {
    plan: Option<(PathBuf, FaultPlan)>,
    names: Vec<String>,
    families: Vec<Vec<FaultSpec>>,
    at_once: usize,
    left_out: Vec<LeftOut>,
}

impl ChosenFaults {
    fn of(workload: AnyWorkload, system: &System, args: &RunArgs, spec: &ClusterSpec) -> Result<Self> {
        let plan = args
            .plan
            .as_deref()
            .map(|path| planned(path, (!args.open_ended).then_some(args.time_limit)))
            .transpose()?;
        let (names, mut left_out) = match &plan {
            Some(_) => (Vec::new(), Vec::new()),
            None if args.nemesis.is_empty() && spec.is_faultless() => (Vec::new(), vec![LeftOut::Everything]),
            None if args.nemesis.is_empty() => usual(workload, args, system, spec),
            None => (args.nemesis.clone(), Vec::new()),
        };
        let (mut families, at_once, leaderless) = match &plan {
            Some((_, plan)) => (
                vec![plan.steps.iter().map(|step| step.fault.clone()).collect()],
                1,
                Vec::new(),
            ),
            None => families(
                &names,
                system,
                args.nodes.into(),
                &spec.dependencies(system, args.nodes.into()),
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
        if let (None, Some(nodes)) = (&plan, spec.nodes()) {
            placement::rename_targets(&mut families, &nodes);
        }
        Ok(Self {
            plan,
            names,
            families,
            at_once,
            left_out,
        })
    }

    /// Refuses a fault that the cluster cannot take, and a workload that lacks the faults that it needs.
    fn check(&self, workload: AnyWorkload, system: &System, spec: &ClusterSpec) -> Result<()> {
        let faults = || self.families.iter().flatten();
        for fault in faults().filter(|it| it.script().is_none()) {
            if let Some(why) = spec.cannot(fault) {
                if spec.is_on_loopback() {
                    bail!("cannot inject `{fault}`: {}", loopback_reason());
                }
                bail!("cannot inject `{fault}` into the running cluster: {why}");
            }
        }
        let removes = |fault: &FaultSpec| matches!(fault.kind, FaultKind::Membership { change, .. } if change != MembershipChange::Transfer);
        if let Some(fault) = faults().find(|it| removes(it) && !spec.can_rejoin(system)) {
            bail!(
                "cannot inject `{fault}`: the node could not return, because `rejoin.params` of [node] works only in the lab"
            );
        }
        let changes_members = |fault: &FaultSpec| matches!(fault.kind, FaultKind::Membership { .. });
        if workload.is_about_members() && !faults().any(changes_members) {
            let why = self
                .left_out
                .iter()
                .find(|left| left.fault() == Some("membership"));
            bail!(
                "the {} workload needs membership changes, but the run has no such fault: {}",
                workload.name(),
                why.map_or(
                    "add `membership` to --nemesis, or omit --nemesis".to_owned(),
                    LeftOut::to_string
                )
            );
        }
        Ok(())
    }
}

fn consistency(system: &System, args: &RunArgs) -> Option<String> {
    let default = system.defaults.consistency.clone();
    args.consistency.clone().or(default)
}

fn choose_workload(system: &System, args: &RunArgs) -> Result<AnyWorkload> {
    let [is_omitted, ..] = args.picks_load;
    let named = match args.script {
        Some(_) if is_omitted => AnyWorkload::Exercise,
        _ => args.workload.resolved(system),
    };
    fitting_workload(named, is_omitted, consistency(system, args).as_deref(), system)
}

fn check_simulation(system: &System, args: &RunArgs) -> Result<()> {
    if args.cluster != ClusterKind::Lab
        || args.placement.is_own()
        || args.net == nemesis::backend::lab::Net::Iptables
    {
        bail!("--simulate runs local processes on the lab's switch: remove --cluster, --endpoints and --net");
    }
    system.require_file("--simulate")?;
    simulation::kernel()?;
    Ok(())
}

fn check_size(system: &System, args: &RunArgs, spec: &ClusterSpec) -> Result<()> {
    if system.is_embedded() && (args.nodes > 1 || !matches!(spec, ClusterSpec::Lab(_))) {
        bail!("an embedded store is one process in the lab: remove --nodes, --cluster and --endpoints");
    }
    if !args.placement.is_own() {
        system
            .require_size(args.nodes.into())
            .map_err(anyhow::Error::msg)?;
    }
    Ok(())
}

/// Refuses the flags that the shipped `docker-compose.yml` cannot honour.
fn check_built_in_compose(system: &System, args: &RunArgs) -> Result<()> {
    if usize::from(args.nodes) != DOCKER_NODES {
        bail!(
            "docker-compose.yml has {DOCKER_NODES} nodes: remove --nodes {}",
            args.nodes
        );
    }
    if args.net != nemesis::backend::lab::Net::Auto {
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
    Ok(())
}

/// Checks `--timeout` and `--bug`.
fn check_flags(system: &System, args: &RunArgs) -> Result<()> {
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
    Ok(())
}
