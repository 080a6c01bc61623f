//! Decides whether a system is recorded as a cluster, and with which load and scripts.

use std::time::Duration;

use anyhow::{Result, anyhow, bail, ensure};
use nemesis::backend::lab::MAX_NODES;
use nemesis::fault::script::{Script, Step};
use nemesis::{FaultKind, FaultSpec, Target};
use ordeal_model::scenario::{PREFIX, situations};
use ordeal_model::{AnyWorkload, DriverKind, Durability, System, WRITE_ONCE, Weighed};
use ordeal_runner::{ClusterName, Flag, RunSpec, Settings, promises_recovery, workload};

use crate::args::CrashArgs;
use crate::saved::Saved;
use crate::system::{lacks_key_values, operator_actions};

/// The value of `--scenario` that asks for the load of a single store.
pub const NO_SCENARIO: &str = "none";
/// The situations that the code treats specially.
pub(super) const LOAD: &str = "load";
pub(super) const CATCH_UP: &str = "catch-up";
pub(super) const SNAPSHOT: &str = "snapshot";
pub(super) const LONG_ABSENCE: &str = "long-absence";

pub(crate) struct Setup {
    /// The cluster and its load.
    pub(crate) config: Settings,
    /// The script of each situation, in order. The first has no fault.
    pub(super) scripts: Vec<Script>,
    /// Whether the scripts are the built-in ones.
    pub(super) is_built_in: bool,
    /// Notes about the situations that are left out.
    pub(super) skipped: Vec<String>,
}

/// Why the situations of `system` cannot be explored, if they cannot.
fn obstacle(system: &System) -> Option<&'static str> {
    let outage = FaultKind::Kill { target: Target::All }.into();
    if !system.is_clustered() {
        Some("the system file describes no cluster")
    } else if system.driver == DriverKind::StdinJson || !system.uses_disk() {
        Some("the nodes keep no files in {data}")
    } else if system.defaults.durability != Durability::Acknowledged {
        Some("`durability` is not \"acknowledged\"")
    } else if !promises_recovery(system, MAX_NODES, &outage) {
        Some("[scope] does not promise recovery from `kill-all`")
    } else {
        None
    }
}

impl Setup {
    /// `None` if the system, the flags or the finding to replay call for the load of a single store.
    pub(crate) fn new(system: &System, args: &CrashArgs, saved: Option<&Saved>) -> Result<Option<Self>> {
        let scenario = args.scenario.as_deref();
        if scenario == Some(NO_SCENARIO) || saved.is_some_and(|it| it.scene.is_none()) {
            return Ok(None);
        }
        let is_required = scenario.is_some() || saved.is_some();
        let config = match Self::settings(system, args, saved)? {
            Ok(config) => config,
            Err(why) if is_required => bail!("cannot record a cluster under a scenario, because {why}"),
            Err(_) => return Ok(None),
        };
        let own = config
            .families
            .iter()
            .flatten()
            .find_map(FaultSpec::script)
            .cloned();
        let mut setup = Self {
            config,
            scripts: Vec::new(),
            is_built_in: scenario.is_none(),
            skipped: Vec::new(),
        };
        setup.add(LOAD, None)?;
        match own {
            Some(script) => setup.scripts.push(recordable(script)?),
            None => setup.add_built_in()?,
        }
        Ok(Some(setup))
    }

    /// The settings of the recording, or why there can be none.
    fn settings(
        system: &System,
        args: &CrashArgs,
        saved: Option<&Saved>,
    ) -> Result<Result<Settings, &'static str>> {
        let sizes = system.sizes().into_iter().map(usize::from);
        let smallest = sizes
            .filter(|it| *it > 1 && system.require_size(*it).is_ok())
            .min();
        let nodes = (saved.map(|it| it.source.nodes).or(args.nodes.map(usize::from))).or(smallest);
        let has_keys = lacks_key_values(system).is_none();
        let named = saved.map_or(args.workload.clone(), |it| Some(it.source.workload.clone()?.name));
        let own = named.or_else(|| system.workloads.keys().next().filter(|_| !has_keys).cloned());
        let is_exercise = match &own {
            Some(name) => AnyWorkload::own(name).resolved(system) == AnyWorkload::Exercise,
            None => !has_keys && system.exercise.is_some(),
        };
        // By default, `exercise` tests each request of a single node.
        let is_chosen = own.is_some() && (args.nodes.is_some() || args.scenario.is_some() || saved.is_some());
        let nodes = match (obstacle(system), nodes) {
            (Some(why), _) => return Ok(Err(why)),
            _ if args.errors || args.writes.is_some() => {
                return Ok(Err("--errors and --writes have a load of their own"));
            }
            _ if is_exercise && !is_chosen => return Ok(Err("that needs --workload exercise")),
            (None, Some(nodes @ 2..)) => nodes,
            _ => return Ok(Err("it has one node")),
        };
        let mut spec = RunSpec {
            cluster_name: Some(ClusterName::Lab),
            system_name: args.system.clone().unwrap_or_else(|| system.name.clone()),
            keep_going: true,
            time_limit: Duration::from_secs(3600),
            open_ended: false,
            ..RunSpec::default()
        };
        spec.give(Flag::Nodes).nodes = nodes;
        spec.give(Flag::Seed).seed = args.seed;
        spec.give(Flag::Nemesis).nemesis =
            Vec::from_iter(args.scenario.iter().map(|it| format!("{PREFIX}{it}")));
        match own {
            _ if is_exercise => spec.give(Flag::Workload).workload = AnyWorkload::Sequences,
            Some(name) => spec.give(Flag::Workload).workload = workload(&name).map_err(anyhow::Error::msg)?,
            None if has_keys => {
                spec.give(Flag::Workload).workload = AnyWorkload::BuiltIn(&WRITE_ONCE);
                // The recording gets no verdict, and this workload has no rules for the weaker models.
                spec.consistency = Some("linearizable".to_owned());
                spec.weights = Vec::from([("set", 9), ("get", 1)].map(|(f, weight)| Weighed {
                    f: f.to_owned(),
                    weight,
                }));
            }
            None => {}
        }
        let config = Settings::for_system(system.clone(), &spec)?;
        Ok(Some(config)
            .filter(Settings::has_replicas)
            .ok_or("the system has no replicas"))
    }

    fn add_built_in(&mut self) -> Result<()> {
        if self.config.promises_failover() {
            self.add(
                if self.config.knows_leader() {
                    "election"
                } else {
                    "isolation"
                },
                None,
            )?;
        }
        for name in [SNAPSHOT, LONG_ABSENCE, CATCH_UP, "restart"] {
            self.add(name, None)?;
        }
        for action in Vec::from_iter(operator_actions(&self.config.system, self.config.nodes)) {
            self.add("action", Some(action))?;
        }
        // This comes last, because the recording of a node ends when its disk is wiped.
        if self.config.system.can_change_members() && self.config.nodes > 2 {
            self.add("members", None)?;
        }
        Ok(())
    }

    /// Adds a built-in situation, unless `[scope]` rules it out. An `action` goes before its steps, and gives it its name.
    fn add(&mut self, name: &str, action: Option<FaultKind>) -> Result<()> {
        let system = &self.config.system;
        let script = situations()[name].script(name, &system.deployment, self.config.nodes);
        let mut script = script.map_err(|(_, why)| anyhow!("the situation {name}: {why}"))?;
        if !self.config.knows_leader() {
            let spared = script.steps.iter_mut().flat_map(|it| &mut it.options.not_at);
            (spared.filter(|it| **it == Target::Leader))
                .for_each(|it| *it = Target::Named(vec![super::name(0)]));
        }
        if let Some(action) = action {
            script.name = format!("action {}", action.action().unwrap_or_default());
            script.steps.insert(0, Step::from(action));
        }
        let mut faults = script.faults().into_iter().flatten().map(FaultSpec::from);
        match faults.find(|it| !self.config.exclusions.permit(it) || !self.config.promises_recovery(it)) {
            Some(fault) => (self.skipped).push(format!(
                "not tested, because [scope] rules out `{fault}`: the situation `{}`",
                script.name
            )),
            None => self.scripts.push(script),
        }
        Ok(())
    }
}

/// Refuses a user's script whose states could not be started as they were.
fn recordable(script: Script) -> Result<Script> {
    let mut changes = 0;
    for (step, fault) in script.steps.iter().zip(script.faults()) {
        match fault {
            Some(FaultKind::Membership { .. }) => changes += script.repeat,
            None
            | Some(
                FaultKind::Partition { .. }
                | FaultKind::Links { .. }
                | FaultKind::Kill { .. }
                | FaultKind::Pause { .. }
                | FaultKind::Stop { .. }
                | FaultKind::Hold { .. }
                | FaultKind::Action { .. },
            ) => {}
            Some(_) => bail!(
                "scenario {}, {step}: `crash` records only kills, stops, pauses, network faults, operator actions and \
                 changes of members; remove this step",
                script.name
            ),
        }
    }
    ensure!(
        changes <= 1,
        "scenario {}: `crash` records one change of members; remove the others",
        script.name
    );
    Ok(script)
}
