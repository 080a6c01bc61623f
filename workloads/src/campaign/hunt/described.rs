//! The scenarios and faults that a system file describes by name: which of them a hunt can run, and which it has.

use std::collections::BTreeSet;
use std::time::Duration;

use nemesis::FaultSpec;

use super::args::{Flags, configure};
use super::experiment::{Entry, Faults};
use super::faults::FaultSet;
use super::timeline::Timeline;
use crate::config::Settings;
use crate::config::scenario::{faults_of, script_of};
use crate::system::scenario::{PREFIX, built_in};

/// The time that is planned for a step. A run goes on until its last step, however long that takes.
const STEP: Duration = Duration::from_millis(300);

/// A scenario that a hunt can run.
#[derive(Debug, Clone)]
pub(super) struct Runnable {
    pub(super) name: String,
    steps: u32,
}

impl Runnable {
    fn faults(&self) -> Faults {
        Faults::Paced(format!("{PREFIX}{}", self.name))
    }

    /// Whether it has had a conclusive run, and how many runs it has had.
    pub(super) fn progress(&self, past: &[Entry]) -> (bool, usize) {
        let runs = past.iter().filter(|it| it.experiment.faults == self.faults());
        (runs.clone().any(Entry::is_conclusive), runs.count())
    }
}

/// Gives `set` the scenarios that the run `config` with these `flags` allows. Returns the user's other ones, each with
/// the reason.
pub(super) fn add_scenarios(set: &mut FaultSet, flags: &Flags, config: &Settings) -> Vec<(String, String)> {
    let (system, mut refused) = (&config.system, Vec::new());
    let runnable = |name: &String, is_allowed: &dyn Fn(&FaultSpec) -> bool| {
        let mut flags = flags.clone();
        flags.insert("nemesis".to_owned(), format!("{PREFIX}{name}"));
        flags.insert("workload".to_owned(), config.workload.name().to_owned());
        let run = configure(system, &flags).map_err(|error| format!("{error:#}"))?;
        let script = run.families.iter().flatten().find_map(script_of);
        let script = script.ok_or("this cluster gets no faults")?;
        match faults_of(script).find(|it| !is_allowed(it)) {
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

/// Plans one of the user's scenarios.
pub(super) fn own_scenario(plan: Timeline<'_>) -> Option<(Faults, Duration)> {
    least_tried(&plan.faults.own_scenarios, plan.past)
}

pub(super) fn built_in_scenario(plan: Timeline<'_>) -> Option<(Faults, Duration)> {
    least_tried(&plan.faults.built_in_scenarios, plan.past)
}

fn least_tried(scenarios: &[Runnable], past: &[Entry]) -> Option<(Faults, Duration)> {
    let next = scenarios.iter().min_by_key(|it| it.progress(past))?;
    Some((
        next.faults(),
        (STEP * next.steps).clamp(STEP * 10, crate::config::LONGEST_LOAD),
    ))
}

/// The names of the file's scenarios and faults that the hunt can use, and of those that a conclusive run has had.
pub(super) fn reach(set: &FaultSet, past: &[Entry]) -> (BTreeSet<String>, BTreeSet<String>) {
    let has_had = |run: &Entry, fault: &FaultSpec| {
        // A label names an action exactly, but only the family of any other fault.
        let is_planned = run
            .experiment
            .plan()
            .is_some_and(|plan| plan.steps.iter().any(|it| it.fault == *fault));
        run.is_conclusive()
            && run.observation.faults.contains_key(&fault.label())
            && (is_planned || fault.kind.action().is_some())
    };
    let faults = set.own_faults.iter().filter(|(_, faults)| !faults.is_empty());
    let faults = faults.map(|(name, faults)| {
        (
            name,
            faults.iter().any(|it| past.iter().any(|run| has_had(run, it))),
        )
    });
    let scenarios = set.own_scenarios.iter().map(|it| (&it.name, it.progress(past).0));
    let all = Vec::from_iter(faults.chain(scenarios));
    let names = |only_tried: bool| {
        all.iter()
            .filter(|it| it.1 || !only_tried)
            .map(|it| it.0.clone())
            .collect()
    };
    (names(false), names(true))
}
