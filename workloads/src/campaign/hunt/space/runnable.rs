//! Which of the user's and the built-in scenarios a hunt can run.

use nemesis::FaultSpec;
use ordeal_model::scenario::{FULL_DISK, PREFIX, built_in};
use ordeal_runner::{Flag, RunSpec, Settings, simulates_disk};

use super::faults::{FaultSet, Runnable};

/// One of the user's scenarios that a hunt cannot run.
#[derive(Debug)]
pub(crate) struct Refused {
    pub(crate) name: String,
    pub(crate) why: String,
    /// Whether the user has ruled it out.
    pub(crate) is_excluded: bool,
}

/// Gives `set` the scenarios that the run `config` with this `spec` allows, and that `except` does not name. Returns the
/// user's other ones.
pub(crate) fn add_scenarios(
    set: &mut FaultSet,
    spec: &RunSpec,
    config: &Settings,
    except: &[String],
    has_typed_nodes: bool,
) -> Vec<Refused> {
    let (system, mut refused) = (&config.system, Vec::new());
    let runnable = |name: &String, is_allowed: &dyn Fn(&FaultSpec) -> bool| {
        let mut spec = spec.clone();
        spec.give(Flag::Nemesis).nemesis = vec![format!("{PREFIX}{name}")];
        let own = system.scenarios.get(name);
        if spec.omits(Flag::Workload) && own.is_none_or(|it| it.workload.is_none()) {
            spec.give(Flag::Workload).workload = config.workload;
        }
        if !has_typed_nodes && own.is_some_and(|it| it.nodes.is_some()) {
            spec.omitted.insert(Flag::Nodes);
        }
        let refusal = |why: String, is_excluded| Refused {
            name: name.clone(),
            why,
            is_excluded,
        };
        if except.contains(&spec.nemesis[0]) {
            return Err(refusal("it is excluded".to_owned(), true));
        }
        let run = Settings::for_system(system.clone(), &spec)
            .map_err(|error| refusal(format!("{error:#}"), false))?;
        let script = run
            .families
            .iter()
            .flatten()
            .find_map(|it| Some((it, it.script()?)));
        let (fault, script) =
            script.ok_or_else(|| refusal("this cluster gets no faults".to_owned(), true))?;
        match fault.scripted().find(|it| !is_allowed(it)) {
            Some(fault) => Err(refusal(format!("`{fault}` is excluded"), true)),
            None => Ok(Runnable {
                name: name.clone(),
                steps: script.repeat.saturating_mul(script.steps.len() as u32),
            }),
        }
    };
    let mut own = Vec::new();
    for name in system.scenarios.keys() {
        match runnable(name, &|fault| set.permits(fault)) {
            Ok(scenario) => own.push(scenario),
            Err(why) => refused.push(why),
        }
    }
    // The built-in ones await a new leader. They use only faults that the hunt has anyway.
    let names = built_in()
        .into_keys()
        .filter(|name| !system.scenarios.contains_key(name));
    let names = names.filter(|_| config.promises_failover() && set.nodes >= 3 && set.roles.is_empty());
    let built_in =
        Vec::from_iter(names.filter_map(|name| runnable(&name, &|it| set.all().contains(it)).ok()));
    let actions = set
        .own_faults
        .iter()
        .filter(|(_, faults)| faults.iter().any(|it| it.kind.action().is_some()));
    let names = std::iter::once(FULL_DISK.to_owned())
        .chain(actions.map(|(name, _)| format!("{FULL_DISK}.{name}")))
        .filter(|name| simulates_disk(system) && !system.scenarios.contains_key(name));
    let is_promised = |fault: &FaultSpec| set.permits(fault) && config.promises_recovery(fault);
    let full_disks = Vec::from_iter(names.filter_map(|name| runnable(&name, &is_promised).ok()));
    set.own_scenarios = own;
    set.built_in_scenarios = built_in;
    set.full_disks = full_disks;
    refused
}
