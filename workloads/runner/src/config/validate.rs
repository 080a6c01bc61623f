//! Merges a spec with the system file, and refuses combinations that cannot run.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, bail};
use nemesis::fault::MembershipChange;
use nemesis::{Exclusions, FaultKind, FaultPlan, FaultSpec};
use ordeal_cluster::{ClusterSpec, DOCKER_NODES, loopback_reason};
use ordeal_model::scenario::PREFIX;
use ordeal_model::{AnyWorkload, Bug, CONSISTENCY_MODEL, OwnWorkload, System};
use rand::RngExt;

use super::faults::{LeftOut, default_set, families, planned};
use super::fit::{fitting_workload, unsupported_by};
use super::schedule::Schedule;
use super::scope::{exclusions, refusal};
use super::spec::cluster::ClusterKind;
use super::spec::jobs::require_lab;
use super::spec::{Flag, RunSpec, placement};
use super::storm;
use super::{Settings, schedule, triggers};

/// The shortest load of a scenario. The load goes on until its last step.
const SHORTEST_SCENARIO: Duration = Duration::from_secs(5);

impl Settings {
    /// Like [`Self::new`], with the file that `spec` names already read.
    pub fn for_system(mut system: System, spec: &RunSpec) -> Result<Self> {
        let mut spec = spec.clone();
        if spec.jobs.is_some() {
            require_lab(spec.cluster_kind())?;
        }
        if spec.simulate {
            check_simulation(&system, &spec)?;
        }
        system.choose(&spec.param)?;
        spec.param = system.vary.chosen.clone().into_iter().collect();
        system.defaults.is_simulated = spec.simulate;
        system.defaults.spare.clone_from(&spec.spare);
        if let Some(model) = &spec.consistency {
            system.params.insert(CONSISTENCY_MODEL.to_owned(), model.clone());
        }
        system.scope.except.extend_from_slice(&spec.except);
        spec.take_defaults(&system)?;
        spec.workload = choose_workload(&system, &spec)?;
        let cluster = spec.place(&system)?;
        let is_alone = system.scope.nodes.is_empty() && !system.is_clustered();
        let picks_nodes = spec.omits(Flag::Nodes) && matches!(cluster, ClusterSpec::Lab(_));
        if picks_nodes && (is_alone || system.fixes_sizes()) {
            spec.nodes = system.sizes()[0].into();
        }
        check_size(&system, &spec, &cluster)?;
        let dependencies = cluster.dependencies(&system, spec.nodes);
        let exclusions = exclusions(&system.scope.except, &system, spec.nodes, &dependencies)?;
        let mut faults = ChosenFaults::of(&system, &spec, &cluster, &exclusions)?;
        faults
            .left_out
            .extend((picks_nodes && is_alone).then_some(LeftOut::OtherNodes));
        faults.check(spec.workload, &system, &cluster)?;
        if let Some(why) = unsupported_by(spec.workload, &system) {
            bail!(why);
        }
        if matches!(cluster, ClusterSpec::BuiltInCompose) {
            check_built_in_compose(&system, &spec)?;
        }
        check_flags(&system, &spec)?;
        faults.fill(&mut spec);
        let mut config = Self {
            system,
            own: None,
            terms: super::RunTerms::default(),
            families: faults.families,
            exclusions,
            left_out: faults.left_out,
            plan: faults.plan,
            cluster: spec.cluster_kind(),
            simulation: spec.simulation(),
            spec,
        };
        config.complete(&cluster)?;
        Ok(config)
    }

    /// Derives the settings that depend on the others, and checks that the load and the faults can be planned.
    fn complete(&mut self, cluster: &ClusterSpec) -> Result<()> {
        self.script = self.script.as_ref().map(std::path::absolute).transpose()?;
        self.arrivals = (self.workload.built_in()).map_or(self.arrivals, |it| it.arrivals(self.arrivals));
        self.guest_latency = self.simulation.as_ref().map(|it| it.latency);
        self.mix_storms(cluster)?;
        self.fit_holds(cluster);
        self.adapt_to_exercise()?;
        for fault in self.families.iter().flatten() {
            if let Some(rule) = self.exclusions.rule(fault) {
                bail!(refusal(&fault.to_string(), rule));
            }
            for part in storm::parts(fault).into_iter().flatten() {
                if let Some(rule) = storm::faults_of(*part)
                    .iter()
                    .find_map(|it| self.exclusions.rule(it))
                {
                    bail!(refusal(&format!("storm with {part}"), rule));
                }
            }
        }
        self.bursts = self.largest_burst();
        self.trace_writes = self.traces_writes();
        self.omitted.clear();
        self.own = OwnWorkload::examine(self.workload, &self.system, self.seed)?;
        if let Err(why) = self.load() {
            bail!(why);
        }
        let actions = Vec::from_iter(self.system.deployment.faults.keys().map(String::as_str));
        ordeal_model::validate(&self.known_bugs(), &actions).map_err(anyhow::Error::msg)?;
        super::scenario::check(self, cluster)?;
        triggers::check(self)?;
        Schedule::of(self)?;
        Ok(())
    }
}

/// The faults of a run: those of `--plan`, those of `--nemesis`, or the default set.
struct ChosenFaults {
    plan: Option<(PathBuf, FaultPlan)>,
    names: Vec<String>,
    families: Vec<Vec<FaultSpec>>,
    at_once: usize,
    left_out: Vec<LeftOut>,
}

impl ChosenFaults {
    fn of(system: &System, spec: &RunSpec, cluster: &ClusterSpec, exclusions: &Exclusions) -> Result<Self> {
        let plan = spec
            .plan_file
            .as_deref()
            .map(|path| planned(path, (!spec.open_ended).then_some(spec.time_limit)))
            .transpose()?;
        let (names, mut left_out) = match &plan {
            Some(_) => (Vec::new(), Vec::new()),
            None if spec.omits(Flag::Nemesis) && cluster.is_faultless() => {
                (Vec::new(), vec![LeftOut::Everything])
            }
            None if spec.omits(Flag::Nemesis) => default_set(
                spec.workload,
                spec.cluster_kind(),
                spec.nodes,
                system,
                cluster,
                exclusions,
            ),
            None => (spec.nemesis.clone(), Vec::new()),
        };
        let (mut families, at_once, skipped) = match &plan {
            Some((_, plan)) => (
                vec![plan.steps.iter().map(|step| step.fault.clone()).collect()],
                1,
                Vec::new(),
            ),
            None => families(
                &names,
                system,
                spec.nodes,
                &cluster.dependencies(system, spec.nodes),
                exclusions,
            )?,
        };
        left_out.extend(skipped);
        left_out.extend(
            spec.workload
                .ignored_key_life(spec.operations_per_key)
                .map(LeftOut::Note),
        );
        left_out.extend(
            (system.scope.failover == Some(false) && !families.is_empty()).then(|| LeftOut::Fault {
                name: "failover".to_owned(),
                why: "excluded by [scope]".to_owned(),
            }),
        );
        if let (None, Some(nodes)) = (&plan, cluster.nodes()) {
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

    /// Records the faults in `spec`, and fills in the omitted flags that depend on them.
    fn fill(&self, spec: &mut RunSpec) {
        let replayed = self.plan.as_ref().map(|(_, plan)| plan);
        spec.plan_file = self.plan.as_ref().map(|(path, _)| path.clone());
        spec.nemesis = self
            .names
            .iter()
            .filter(|name| *name != "none")
            .cloned()
            .collect();
        spec.time_limit = match replayed {
            Some(plan) if spec.open_ended && !plan.length.0.is_zero() => plan.length.0,
            _ if spec.open_ended && self.names.iter().any(|it| it.starts_with(PREFIX)) => SHORTEST_SCENARIO,
            _ => spec.time_limit,
        };
        if spec.omits(Flag::AtOnce) || replayed.is_some() {
            spec.at_once = self.at_once;
        }
        if spec.omits(Flag::Seed) {
            // A plan is replayed with the seed of the run that recorded it, because that seed chose each fault's nodes.
            let recorded = replayed.map(|plan| plan.seed ^ schedule::STREAM);
            // Short enough to be easy to retype.
            let random = || rand::make_rng::<rand::rngs::ChaCha12Rng>().random_range(0..1_000_000);
            spec.seed = recorded
                .filter(|seed| u32::try_from(*seed).is_ok())
                .unwrap_or_else(random);
        }
    }

    /// Refuses a fault that the cluster cannot take, and a workload that lacks the faults that it needs.
    fn check(&self, workload: AnyWorkload, system: &System, cluster: &ClusterSpec) -> Result<()> {
        let faults = || self.families.iter().flatten();
        for fault in faults().filter(|it| it.script().is_none()) {
            if let Some(why) = cluster.cannot(fault) {
                if cluster.is_on_loopback() {
                    bail!("cannot inject `{fault}`: {}", loopback_reason());
                }
                bail!("cannot inject `{fault}` into the running cluster: {why}");
            }
        }
        let removes = |fault: &FaultSpec| matches!(fault.kind, FaultKind::Membership { change, .. } if change != MembershipChange::Transfer);
        if let Some(fault) = faults().find(|it| removes(it) && !cluster.can_rejoin(system)) {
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

fn choose_workload(system: &System, spec: &RunSpec) -> Result<AnyWorkload> {
    let is_omitted = spec.omits(Flag::Workload);
    let named = match spec.script {
        Some(_) if is_omitted => AnyWorkload::Exercise,
        _ => spec.workload.resolved(system),
    };
    fitting_workload(named, is_omitted, spec.consistency.as_deref(), system)
}

fn check_simulation(system: &System, spec: &RunSpec) -> Result<()> {
    if spec.cluster_kind() != ClusterKind::Lab
        || spec.placement.is_own()
        || spec.net == nemesis::backend::lab::Net::Iptables
    {
        bail!("--simulate runs local processes on the lab's switch: remove --cluster, --endpoints and --net");
    }
    system.require_file("--simulate")?;
    ordeal_cluster::kernel()?;
    Ok(())
}

fn check_size(system: &System, spec: &RunSpec, cluster: &ClusterSpec) -> Result<()> {
    if system.is_embedded() && (spec.nodes > 1 || !matches!(cluster, ClusterSpec::Lab(_))) {
        bail!("an embedded store is one process in the lab: remove --nodes, --cluster and --endpoints");
    }
    if !spec.placement.is_own() {
        system.require_size(spec.nodes).map_err(anyhow::Error::msg)?;
    }
    Ok(())
}

/// Refuses the flags that the shipped `docker-compose.yml` cannot honour.
fn check_built_in_compose(system: &System, spec: &RunSpec) -> Result<()> {
    if spec.nodes != DOCKER_NODES {
        bail!(
            "docker-compose.yml has {DOCKER_NODES} nodes: remove --nodes {}",
            spec.nodes
        );
    }
    if spec.net != nemesis::backend::lab::Net::Auto {
        bail!("containers use Docker's network: remove --net {}", spec.net);
    }
    if spec.bug.is_some() {
        bail!("the Docker image has no planted bugs: remove --bug or --cluster docker");
    }
    if system.name != "kvnode" {
        bail!(
            "docker-compose.yml runs only kvnode: remove --system {}, or use --cluster compose with your own \
             --compose-file",
            spec.system_name
        );
    }
    Ok(())
}

/// Checks `--timeout` and `--bug`.
fn check_flags(system: &System, spec: &RunSpec) -> Result<()> {
    if spec.timeout >= Duration::from_secs(60) {
        bail!(
            "--timeout {:?} is too long: it must be less than a minute",
            spec.timeout
        );
    }
    if spec.bug.is_some() && system.node.cargo.is_none() {
        bail!("--bug works only with kvnode, not with {}", system.name);
    }
    if let Some(bug) = spec
        .bug
        .as_deref()
        .and_then(Bug::named)
        .filter(|bug| bug.preset.is_sharded() && system.name == "kvnode")
    {
        bail!("{} shows only when slots move: use {}", bug.name, bug.preset);
    }
    Ok(())
}
