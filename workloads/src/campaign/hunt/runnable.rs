//! Which of the user's and the built-in scenarios a hunt can run.

use nemesis::FaultSpec;

use super::args::{Flags, configure};
use super::faults::{FaultSet, Runnable};
use crate::config::Settings;
use crate::system::scenario::{PREFIX, built_in};

/// Gives `set` the scenarios that the run `config` with these `flags` allows. Returns the user's other ones, each with
/// the reason.
pub(super) fn add_scenarios(set: &mut FaultSet, flags: &Flags, config: &Settings) -> Vec<(String, String)> {
    let (system, mut refused) = (&config.system, Vec::new());
    let runnable = |name: &String, is_allowed: &dyn Fn(&FaultSpec) -> bool| {
        let mut flags = flags.clone();
        flags.insert("nemesis".to_owned(), format!("{PREFIX}{name}"));
        flags.insert("workload".to_owned(), config.workload.name().to_owned());
        let run = configure(system, &flags).map_err(|error| format!("{error:#}"))?;
        let script = run
            .families
            .iter()
            .flatten()
            .find_map(|it| Some((it, it.script()?)));
        let (fault, script) = script.ok_or("this cluster gets no faults")?;
        match fault.scripted().find(|it| !is_allowed(it)) {
            Some(fault) => Err(format!("`{fault}` is excluded")),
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
            Err(why) => refused.push((format!("scenario {name}"), why)),
        }
    }
    // The built-in ones await a new leader. They use only faults that the hunt has anyway.
    let names = built_in()
        .into_keys()
        .filter(|name| !system.scenarios.contains_key(name));
    let names = names.filter(|_| config.promises_failover() && set.nodes >= 3 && set.roles.is_empty());
    let built_in =
        Vec::from_iter(names.filter_map(|name| runnable(&name, &|it| set.all().contains(it)).ok()));
    (set.own_scenarios, set.built_in_scenarios) = (own, built_in);
    refused
}
