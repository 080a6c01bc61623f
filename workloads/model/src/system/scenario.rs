//! `[scenario.NAME]`: steps that a user has written, and the built-in scenarios.

use nemesis::fault::Event;
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU8;

use anyhow::{Context, anyhow};
use nemesis::backend::lab::MAX_NODES;
use nemesis::fault::script::{Condition, Fault, Point, Script, Step, Verb};
use nemesis::plan::specs_named;
use nemesis::{FaultKind, FaultSpec, NodeId, Target};
use serde::Deserialize;
use toml::Spanned;

use super::System;
use super::deployment::Deployment;
use super::problem::{Problem, nearest};

/// The built-in scenarios, in the notation of a system file.
pub const BUILT_IN: &str = include_str!("../../../../systems/scenarios/built-in.toml");
/// In `--nemesis`, this precedes the name of a scenario.
pub const PREFIX: &str = "scenario:";

/// The built-in scenario that fills the disks. A dot and the name of an operator action may follow.
pub const FULL_DISK: &str = "full-disk";

/// The most steps that a scenario may list.
const MOST_STEPS: usize = 10_000;

pub(crate) type Scenarios = BTreeMap<String, Scenario>;

#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scenario {
    repeat: Option<u32>,
    steps: Vec<Spanned<Step>>,
    /// What it needs in place of the system's usual settings.
    pub workload: Option<String>,
    pub rate: Option<f64>,
    pub nodes: Option<NonZeroU8>,
    /// The line of each step in its system file.
    #[serde(skip)]
    pub lines: Vec<usize>,
}

pub fn built_in() -> Scenarios {
    parse(BUILT_IN)
}

/// The scenarios that bring about the situations of `workloads crash`.
pub fn situations() -> Scenarios {
    parse(include_str!("../../../../systems/scenarios/situations.toml"))
}

fn parse(text: &str) -> Scenarios {
    let mut file: BTreeMap<String, Scenarios> = toml::from_str(text).expect("tested");
    file.remove("scenario").unwrap_or_default()
}

/// The scenario `name` of the system file, or else the built-in one.
pub fn named(name: &str, system: &System, nodes: usize) -> anyhow::Result<FaultSpec> {
    let mut built_in = built_in();
    for action in system.deployment.faults.keys() {
        let scenario = built_in[FULL_DISK].with_action(action);
        built_in.insert(format!("{FULL_DISK}.{action}"), scenario);
    }
    let found = system.scenarios.get(name).or(built_in.get(name));
    let found = found.with_context(|| {
        let names = BTreeSet::from_iter(built_in.keys().chain(system.scenarios.keys()).map(String::as_str));
        format!(
            "unknown scenario `{name}`; choose from {}",
            Vec::from_iter(names).join(", ")
        )
    })?;
    let script = found.script(name, &system.deployment, nodes);
    let script = script.map_err(|(step, why)| anyhow!("{}: {why}", place(system, name, step)))?;
    Ok(FaultKind::Script(script).into())
}

/// Names a step in a message.
pub fn place(system: &System, name: &str, step: usize) -> String {
    let line = system.scenarios.get(name).and_then(|it| it.lines.get(step));
    let line = line.map(|line| format!(" (line {line} of the system file)"));
    format!("scenario {name}, step {}{}", step + 1, line.unwrap_or_default())
}

/// Notes where the steps of the `scenarios` are in `text`, and refuses their first mistake.
pub(super) fn check(scenarios: &mut Scenarios, deployment: &Deployment, text: &str) -> Result<(), Problem> {
    let line_ends = Vec::from_iter(text.match_indices('\n').map(|(at, _)| at));
    let line = |step: &Spanned<Step>| line_ends.partition_point(|end| *end < step.span().start) + 1;
    for (name, scenario) in scenarios {
        scenario.lines = scenario.steps.iter().map(line).collect();
        scenario.check(name, deployment)?;
    }
    Ok(())
}

impl Scenario {
    /// The same steps, with `action` in the background after the first fault. It may fail.
    fn with_action(&self, action: &str) -> Self {
        let mut step = Step::from(Verb::Fault(Fault::Named(action.to_owned())));
        step.options.optional = true;
        let is_fault = |it: &Spanned<Step>| matches!(it.get_ref().verb, Verb::Fault(_));
        let place = self.steps.iter().position(is_fault).map_or(0, |first| first + 1);
        let mut scenario = self.clone();
        scenario.steps.insert(place, Spanned::new(0..0, step));
        scenario
    }

    fn check(&self, name: &str, deployment: &Deployment) -> Result<(), Problem> {
        let section = format!("scenario.{name}");
        if name.parse::<NodeId>().is_err() {
            return Err(Problem::new(
                section,
                "",
                "use only letters, digits, `-`, `_` and `.` in its name",
            ));
        }
        if self.repeat == Some(0) {
            return Err(Problem::new(section, "repeat", "it must be at least 1"));
        }
        if self.rate.is_some_and(|it| !(it.is_finite() && it > 0.0)) {
            return Err(Problem::new(section, "rate", "it must be a positive number"));
        }
        if self.steps.is_empty() {
            return Err(Problem::new(
                section,
                "steps",
                "it has no steps; add some, or remove it",
            ));
        }
        if self.steps.len() > MOST_STEPS {
            let count = self.steps.len();
            let why =
                format!("it has {count} steps, and the limit is {MOST_STEPS}; use `repeat`, or split it");
            return Err(Problem::new(section, "steps", why));
        }
        let script = self.script(name, deployment, MAX_NODES);
        script
            .map(drop)
            .map_err(|(place, why)| Problem::new(section, "", why).at_line(self.lines[place]))
    }

    /// Its script for a cluster of this size, or else the index of a wrong step and what is wrong.
    pub fn script(
        &self,
        name: &str,
        deployment: &Deployment,
        nodes: usize,
    ) -> Result<Script, (usize, String)> {
        let mut known = Known {
            deployment,
            nodes,
            names: BTreeSet::new(),
            is_armed: false,
            active: BTreeSet::new(),
        };
        let steps = self.steps.iter().enumerate();
        let steps =
            steps.map(|(place, step)| known.resolve(step.get_ref().clone()).map_err(|why| (place, why)));
        Ok(Script {
            name: name.to_owned(),
            repeat: self.repeat.unwrap_or(1),
            steps: steps.collect::<Result<_, _>>()?,
        })
    }
}

/// What the earlier steps of a scenario have introduced.
struct Known<'a> {
    deployment: &'a Deployment,
    nodes: usize,
    names: BTreeSet<String>,
    is_armed: bool,
    /// The names of the faults that are sure to be active; `None` for those without a name.
    active: BTreeSet<Option<String>>,
}

impl Known<'_> {
    fn is_node(&self, name: &str) -> bool {
        self.deployment.roles.contains_key(name)
            || (1..=self.nodes).any(|it| NodeId::numbered(it).as_str() == name)
    }

    fn require(&self, name: &str) -> Result<(), String> {
        if self.is_node(name) || self.names.contains(name) {
            return Ok(());
        }
        let words = self.names.iter().map(String::as_str).chain([
            "all",
            "leader",
            "followers",
            "majority",
            "minority",
        ]);
        let meant = nearest(name, words).map(|it| format!(" (did you mean `{it}`?)"));
        Err(format!(
            "`{name}` is no node of the cluster, and no earlier step gives that name with `as`{}",
            meant.unwrap_or_default()
        ))
    }

    /// Checks a step, and replaces the name of a fault by that fault.
    fn resolve(&mut self, mut step: Step) -> Result<Step, String> {
        if let Verb::Fault(Fault::Named(name)) = &step.verb {
            step.verb = Verb::Fault(Fault::Exact(self.fault(name, step.options.at.take())?.into()));
        }
        let Step { verb, options } = &step;
        let named = std::cell::RefCell::new(Vec::new());
        let note = |name: &NodeId| {
            named.borrow_mut().push(name.to_string());
            vec![name.clone()]
        };
        let trigger = match verb {
            Verb::Arm(Point::Event(trigger)) => Some(trigger),
            _ => None,
        };
        let watched = trigger.map(|it| &it.node);
        for target in [
            verb.target(),
            options.at.as_ref(),
            options.not_at.as_ref(),
            watched,
        ]
        .into_iter()
        .flatten()
        {
            let _ = FaultKind::Pause {
                target: target.clone(),
            }
            .renamed(&note);
        }
        verb.fault(Target::One, &[]).map(|fault| fault.renamed(&note));
        named.take().iter().try_for_each(|name| self.require(name))?;
        match verb {
            Verb::Heal(name) if name != "all" => {
                self.require(name)?;
                // A name that no fault has heals the faults of its nodes, which are not known yet.
                if !self.active.remove(&Some(name.clone())) {
                    self.active.clear();
                }
            }
            Verb::Release(name) | Verb::Reset(name) if name != "all" => self.require(name)?,
            Verb::Await(Condition::Point) if !self.is_armed => {
                return Err("no point is armed; add `arm` before it".to_owned());
            }
            Verb::Pick(_) if options.name.is_none() => {
                return Err("`pick` only names nodes; add `as`".to_owned());
            }
            Verb::Audit(false) => return Err("`audit = false` does nothing; remove the step".to_owned()),
            Verb::Audit(true) if !self.active.is_empty() => {
                return Err("an audit needs a cluster without faults; add `heal` before it".to_owned());
            }
            Verb::Await(_) if options.count == Some(0) => return Err("`count` must be at least 1".to_owned()),
            Verb::Arm(Point::Event(it)) if it.within.is_some() || !it.delay.0.is_zero() => {
                return Err("an armed event takes no `within` or `delay`; use steps with `await`".to_owned());
            }
            Verb::Arm(_) => self.is_armed = true,
            Verb::Isolate(_) | Verb::Kill(_) | Verb::Pause(_) | Verb::Stop(_) | Verb::PowerFailure(_) => {
                self.active.insert(options.name.as_ref().map(NodeId::to_string));
            }
            Verb::Heal(_) | Verb::Restart(_) => self.active.clear(),
            _ => {}
        }
        if options.at.is_some() && options.at == options.not_at {
            return Err("`at` and `not_at` leave no node; remove one".to_owned());
        }
        let pattern = match trigger.map(|it| &it.event) {
            Some(Event::Log { pattern }) => Some(pattern.as_str()),
            _ => options.pattern.as_deref(),
        };
        if let Some(Err(error)) = pattern.map(regex_lite::Regex::new) {
            return Err(format!("`pattern` is not a regular expression: {error}"));
        }
        if let Some(name) = options.name.as_ref().map(NodeId::as_str) {
            if self.is_node(name) || !matches!(name.parse(), Ok(Target::Named(_))) {
                return Err(format!(
                    "`{name}` already stands for some nodes; choose another name for `as`"
                ));
            }
            self.names.insert(name.to_owned());
        }
        Ok(step)
    }

    /// The first fault that `name` stands for, aimed `at` these nodes.
    fn fault(&self, name: &str, at: Option<Target>) -> Result<FaultKind, String> {
        let faults = self
            .deployment
            .faults_named(name, self.nodes)
            .or_else(|| specs_named(name));
        let first = faults.and_then(|it| it.into_iter().next());
        let mut fault = first.ok_or_else(|| format!("unknown fault `{name}`; see `workloads list`"))?;
        if fault.trigger.is_some()
            || matches!(
                fault.kind,
                FaultKind::Storm { .. } | FaultKind::Hold { .. } | FaultKind::HoldFsync { .. }
            )
        {
            return Err(format!(
                "`{name}` has steps of its own; write them with `arm` and `await`"
            ));
        }
        if let Some(at) = at {
            *fault
                .kind
                .target_mut()
                .ok_or_else(|| format!("`{name}` chooses its own nodes; remove `at`"))? = at;
        }
        Ok(fault.kind)
    }
}
