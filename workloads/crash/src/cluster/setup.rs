//! Decides whether a system is recorded as a cluster, and with which load and scripts.

use std::time::Duration;

use anyhow::{Result, anyhow, bail, ensure};
use nemesis::backend::lab::MAX_NODES;
use nemesis::fault::script::{Script, Step};
use nemesis::{FaultKind, FaultSpec, Target};
use ordeal_judge::consistency::Consistency;
use ordeal_model::scenario::{PREFIX, situations};
use ordeal_model::{
    AnyWorkload, DriverKind, Durability, Load, PADDING, System, WRITE_ONCE, Weighed, Workload, can_pad,
    is_write,
};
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

/// The operations on each key.
const KEY_LIFE: u32 = 8;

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
fn obstacle(system: &System, nodes: usize) -> Option<&'static str> {
    let outage = FaultKind::Kill { target: Target::All }.into();
    if nodes > 1 && !system.is_clustered() {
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
        let nodes = (saved.map(|it| it.source.nodes).or(args.nodes.map(usize::from)))
            .or(smallest.filter(|_| system.is_clustered()))
            .unwrap_or(1);
        let has_keys = lacks_key_values(system).is_none();
        let named = match saved {
            // Findings of version 2 do not name the built-in workload.
            Some(saved) => (saved.source.workload.as_ref().map(|it| it.name.clone()))
                .or_else(|| has_keys.then(|| WRITE_ONCE.name.to_owned())),
            None => args.workload.clone(),
        };
        let is_built_in =
            |name: &String| Workload::named(name).is_some() && !system.workloads.contains_key(name);
        let named = named.or_else(|| system.workloads.keys().next().filter(|_| !has_keys).cloned());
        let is_exercise = match &named {
            Some(name) => AnyWorkload::own(name).resolved(system) == AnyWorkload::Exercise,
            None => !has_keys && system.exercise.is_some(),
        };
        let settle = named
            .as_ref()
            .and_then(|it| system.workloads.get(it)?.command(system).settle);
        // The load of a single store has no other built-in workload, and does not wait for background work.
        let needs_trials = named.as_ref().map_or(!has_keys && !is_exercise, is_built_in)
            || settle.is_some_and(|it| !it.0.is_zero());
        // By default, `exercise` tests each request of a single node.
        let is_chosen =
            named.is_some() && (args.nodes.is_some() || args.scenario.is_some() || saved.is_some());
        let why_not = match obstacle(system, nodes) {
            Some(why) => Some(why),
            None if args.errors || args.writes.is_some() => {
                Some("--errors and --writes have a load of their own")
            }
            None if is_exercise && !is_chosen => Some("that needs --workload exercise"),
            None if nodes == 1
                && !needs_trials
                && (is_exercise || args.scenario.is_none() && saved.is_none()) =>
            {
                Some("it has one node")
            }
            None => None,
        };
        match (why_not, &named) {
            (Some(why), Some(name)) if is_built_in(name) => {
                bail!("cannot record the workload {name}, because {why}")
            }
            (Some(why), _) => return Ok(Err(why)),
            (None, _) => {}
        }
        let mut spec = RunSpec {
            cluster_name: Some(ClusterName::Lab),
            system_name: args.system.clone().unwrap_or_else(|| system.name.clone()),
            keep_going: true,
            time_limit: Duration::from_secs(3600),
            open_ended: false,
            ..RunSpec::default()
        };
        spec.give(Flag::Nodes).nodes = nodes;
        let saved_seed = saved.and_then(|it| Some(it.source.workload.as_ref()?.seed));
        spec.give(Flag::Seed).seed = saved_seed.unwrap_or(args.seed);
        spec.known_bug.clone_from(&args.known_bug);
        spec.give(Flag::Nemesis).nemesis =
            Vec::from_iter(args.scenario.iter().map(|it| format!("{PREFIX}{it}")));
        let is_weak =
            Consistency::named(system.defaults.consistency.as_deref())? != Consistency::Linearizable;
        let named = named.or_else(|| (has_keys && is_weak).then(|| WRITE_ONCE.name.to_owned()));
        if is_exercise {
            spec.give(Flag::Workload).workload = AnyWorkload::Sequences;
        } else if let Some(name) = &named {
            spec.give(Flag::Workload).workload = workload(name).map_err(anyhow::Error::msg)?;
        }
        // A weaker model may allow the loss of a write, which `durability` does not.
        if is_weak && spec.workload.built_in() == Some(&WRITE_ONCE) {
            spec.consistency = Some("durable".to_owned());
        }
        let mut config = Settings::for_system(system.clone(), &spec)?;
        favour_writes(&mut config)?;
        Ok(Some(config)
            .filter(|it| nodes == 1 || it.has_replicas() || it.own.is_some())
            .ok_or("the system has no replicas"))
    }

    /// Whether some values of the load should be large, if the store takes them. Only a write that crosses a page can tear.
    pub(super) fn wants_large_values(&self) -> bool {
        let Settings { system, .. } = &self.config;
        let operations = |load: Box<dyn Load>| Vec::from_iter(load.shares().iter().map(|(f, _)| *f));
        self.config.workload.built_in().is_some()
            && self.config.load().is_ok_and(|load| can_pad(&operations(load)))
            && system.has_strings()
            && !system.params.contains_key(PADDING)
            && !system
                .scope
                .except
                .iter()
                .any(|it| it == "torn-write" || it == "power-failure")
    }

    /// Whether `node` is the only one with one of its roles, so that the store may not serve without it.
    fn is_indispensable(&self, node: usize) -> bool {
        let deployment = &self.config.system.deployment;
        deployment.roles_at(node).any(|role| {
            let has_it = |other: &usize| deployment.roles_at(*other).any(|it| std::ptr::eq(it, role));
            (0..self.config.nodes).filter(has_it).count() == 1
        })
    }

    /// The nodes that stay up in the situations of a store without `[leader]`. n1 may be its leader.
    fn spared_nodes(&self) -> Vec<usize> {
        (0..self.config.nodes)
            .filter(|it| *it == 0 || self.is_indispensable(*it))
            .collect()
    }

    /// Whether the store can serve while one of its servers is away.
    fn has_peers(&self) -> bool {
        let config = &self.config;
        config.nodes > 1
            && config.has_replicas()
            && (config.knows_leader() || self.spared_nodes().len() < config.nodes)
    }

    fn add_built_in(&mut self) -> Result<()> {
        let has_peers = self.has_peers();
        let can_spare_one = self.config.knows_leader() || !self.is_indispensable(0);
        if has_peers && can_spare_one && self.config.promises_failover() {
            self.add(
                if self.config.knows_leader() {
                    "election"
                } else {
                    "isolation"
                },
                None,
            )?;
        }
        let lags = if has_peers {
            &[SNAPSHOT, LONG_ABSENCE, CATCH_UP][..]
        } else {
            &["growth"]
        };
        for name in lags.iter().chain(&["restart"]) {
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
            let nodes = Target::Named(self.spared_nodes().into_iter().map(super::name).collect());
            (spared.filter(|it| **it == Target::Leader)).for_each(|it| *it = nodes.clone());
        }
        if !self.has_peers() {
            // Any one node might be a worker without files.
            let targets = script.steps.iter_mut().filter_map(|it| it.verb.target_mut());
            targets
                .filter(|it| **it == Target::One)
                .for_each(|it| *it = Target::All);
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

/// Makes a load of single keys mostly write, and replace its keys so soon that later writes hide few losses.
fn favour_writes(config: &mut Settings) -> Result<()> {
    let is_write_once = config.workload.built_in() == Some(&WRITE_ONCE);
    if !is_write_once && !config.workload.takes_any_values() {
        return Ok(());
    }
    if !is_write_once {
        config.operations_per_key = KEY_LIFE;
        // This gives long values, by which a snapshot transfer is recognised.
        config.trace_writes = true;
    }
    let shares = config.load().map_err(anyhow::Error::msg)?.shares();
    let weighed = |(f, _): (&str, f64)| Weighed {
        f: f.to_owned(),
        weight: if f == "set" { 6 } else { 1 + u16::from(is_write(f)) },
    };
    config.weights = shares.into_iter().map(weighed).collect();
    Ok(())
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
