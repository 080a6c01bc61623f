//! The settings of a run that experiments vary, and the ways to vary them.

use std::collections::BTreeSet;
use std::fmt;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use nemesis::fault::Meanwhile;
use nemesis::fault::script::{Condition, Script, Verb};
use nemesis::plan::{FaultPlan, FaultStep};
use nemesis::{FaultKind, FaultSpec, Span, Target};
use ordeal_model::{AnyWorkload, DEFAULT, Params, assignments, fault_kind, weaker, write_whole};
use ordeal_runner::{Hold, RunSpec, storm};
use serde::{Deserialize, Serialize};

const SECOND: Duration = Duration::from_secs(1);
/// The shortest load.
const SHORTEST: Duration = Duration::from_secs(2);
/// The load that follows a fault, in which its effect shows.
const AFTERMATH: Duration = Duration::from_secs(2);
/// The most that is added to a fault which the violation cut short.
const MARGIN: Duration = Duration::from_secs(2);
/// Faults are not repeated beyond this length.
const LONGEST_REPEATED: Duration = Duration::from_secs(60);
/// A slow system may extend a recipe's load to this multiple.
const EXTENSION: u32 = 6;
/// Faults that outlast their step. Closer together or repeated, they would break a correct system too.
const PERMANENT: [&str; 6] = ["wipe", "damage", "bit-flip", "membership", "upgrade", "downgrade"];

/// The part of a [`RunSpec`] that experiments vary, with its plan. The rest stays that of the finding.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Recipe {
    /// The faults, and the length of the load. A step's `recovery` is how long its trigger is expected to wait.
    pub(crate) plan: FaultPlan,
    pub(crate) nodes: usize,
    pub(crate) clients: usize,
    pub(crate) keys: usize,
    /// The pattern of the files that survive power failures.
    pub(crate) spare: Option<String>,
    /// The settings that do not have their defaults.
    #[serde(default, skip_serializing_if = "Params::is_empty")]
    pub(crate) params: Params,
}

/// A difference between a recipe and its control. Faults are selected by their kind.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Change {
    Without(String),
    Weaker(String),
    /// The faults hit one node instead of most.
    OneTarget(String),
    /// The faults do not wait for their events.
    Untriggered(String),
    Spare(String),
    /// This setting has its default.
    Reset(String),
}

fn kind_of(step: &FaultStep) -> String {
    fault_kind(&step.fault.label()).to_owned()
}

fn end_of(step: &FaultStep) -> Duration {
    step.at.0 + step.recovery.0 + step.lasting.0
}

fn whole_millis(time: Duration) -> Duration {
    Duration::from_millis(time.as_millis() as u64)
}

impl Recipe {
    /// The run `spec` with the faults of `plan`.
    pub(crate) fn of(spec: &RunSpec, plan: FaultPlan) -> Self {
        Self {
            plan,
            nodes: spec.nodes,
            clients: spec.concurrency,
            keys: spec.keys,
            params: spec.param.iter().cloned().collect(),
            spare: spec.spare.as_ref().map(ToString::to_string),
        }
    }

    /// The spec that runs this recipe in place of `original`. The plan is written to the file `plan`.
    pub(crate) fn apply(&self, original: &RunSpec, plan: &Path) -> Result<RunSpec> {
        write_whole(plan, self.plan.to_json().as_bytes())?;
        let spare = self.spare.as_deref().map(str::parse).transpose();
        let mut spec = RunSpec {
            nodes: self.nodes,
            keys: self.keys,
            concurrency: self.clients,
            time_limit: self.length(),
            extend_to: original
                .extend_to
                .map(|limit| limit.max(self.length() * EXTENSION)),
            param: self.params.clone().into_iter().collect(),
            spare: spare.map_err(anyhow::Error::msg)?,
            ..original.clone()
        };
        spec.follow_plan(plan.to_owned());
        // `churn` is the default load with membership changes, and refuses to run without them.
        if spec.workload.is_about_members() && !self.kinds().contains("membership") {
            spec.workload = AnyWorkload::BuiltIn(DEFAULT);
        }
        if spec.reserve.iter().map(|it| it.clients).sum::<usize>() > self.clients {
            spec.reserve.clear();
        }
        Ok(spec)
    }

    pub(crate) fn length(&self) -> Duration {
        self.plan.length.0
    }

    pub(crate) fn kinds(&self) -> BTreeSet<String> {
        let faults = self
            .plan
            .steps
            .iter()
            .flat_map(|step| storm::components(&step.fault));
        faults
            .map(|fault| fault_kind(&fault.label()).to_owned())
            .collect()
    }

    /// The distinct faults, in order.
    pub(crate) fn faults(&self) -> Vec<&FaultSpec> {
        let mut seen = BTreeSet::new();
        let all = self.plan.steps.iter().map(|step| &step.fault);
        all.filter(|fault| seen.insert(fault.to_string())).collect()
    }

    /// Its nodes, clients and keys.
    pub(crate) fn size(&self) -> [usize; 3] {
        [self.nodes, self.clients, self.keys]
    }

    /// How many runs of `other` one run of this is worth, if it has the same faults and load and is no shorter.
    pub(crate) fn multiple_of(&self, other: &Self) -> Option<f64> {
        let setting = |it: &Self| (it.size(), it.spare.clone(), it.params.clone());
        let time = self.length().div_duration_f64(other.length());
        let times = match other.plan.steps.len() {
            0 => time,
            steps => time.min(self.plan.steps.len() as f64 / steps as f64),
        };
        (times >= 1.0 && setting(self) == setting(other) && self.faults() == other.faults()).then_some(times)
    }

    /// The part of an executed plan that can have caused a violation at `at`.
    pub(crate) fn until(&self, at: Duration) -> Self {
        let mut part = self.clone();
        part.plan.steps.retain_mut(|step| {
            shorten_script(step, at.saturating_sub(step.at.0) + MARGIN);
            let outcome = step
                .fault
                .trigger
                .as_mut()
                .and_then(|trigger| trigger.outcome.take());
            let injected = outcome.map_or(Some(step.at), |outcome| outcome.at);
            step.recovery.0 = injected.unwrap_or_default().0.saturating_sub(step.at.0);
            // The run stopped at its violation. The next may need the fault for longer.
            let needed = at.saturating_sub(step.at.0 + step.recovery.0);
            if needed <= step.lasting.0 {
                let margin = (needed / 2).min(MARGIN);
                step.lasting = step.lasting.max(Span(whole_millis(needed + margin)));
            }
            injected.is_some_and(|injected| injected.0 <= at)
        });
        let healed = part.plan.steps.iter().map(end_of).max().unwrap_or_default();
        let length = at.min(self.length()).mul_f64(1.25).max(healed) + SECOND;
        let longest = self.length().max(part.plan.calm_from().0);
        part.lasting(Duration::from_secs_f64(length.as_secs_f64().ceil()).min(longest))
    }

    /// The recipe with a load of this length, and the faults that fit into it. A storm or a script is shortened to fit.
    pub(crate) fn lasting(&self, length: Duration) -> Self {
        let length = whole_millis(length.max(SHORTEST));
        let mut recipe = self.clone();
        recipe.plan.steps.retain_mut(|step| {
            if storm::parts(&step.fault).is_some() && step.at.0 < length {
                step.lasting.0 = step.lasting.0.min(length - step.at.0);
            }
            if step.at.0 < length {
                shorten_script(step, length - step.at.0);
            }
            step.at.0 + step.lasting.0 <= length
        });
        recipe.plan.length = Span(length);
        recipe
    }

    /// The recipe with the selected faults active for `more` time. All starts and ends keep their order.
    pub(super) fn holding(&self, more: Duration, select: impl Fn(&FaultSpec) -> bool) -> Self {
        let held = (self.plan.steps.iter()).filter(|it| !it.lasting.0.is_zero() && select(&it.fault));
        let ends = BTreeSet::from_iter(held.map(|step| step.at.0 + step.lasting.0));
        let delayed = |time: Duration| time + more * ends.range(..=time).count() as u32;
        let mut recipe = self.clone();
        for step in &mut recipe.plan.steps {
            let (start, end) = (delayed(step.at.0), delayed(step.at.0 + step.lasting.0));
            (step.at.0, step.lasting.0) = (start, end - start);
        }
        recipe.plan.length.0 = delayed(self.length());
        recipe
    }

    /// Returns a copy of the recipe in which every fault starts `delay` later, and the plan is that much longer.
    pub(crate) fn delayed(&self, delay: Duration) -> Self {
        let mut recipe = self.clone();
        recipe.plan.steps.iter_mut().for_each(|step| step.at.0 += delay);
        recipe.plan.length.0 += delay;
        recipe
    }

    /// The recipe with only some of its steps, at their old times.
    pub(crate) fn keeping(&self, keep: impl Fn(usize, &FaultStep) -> bool) -> Self {
        let mut recipe = self.clone();
        let kept = self
            .plan
            .steps
            .iter()
            .enumerate()
            .filter(|(place, step)| keep(*place, step));
        recipe.plan.steps = kept.map(|(_, step)| step.clone()).collect();
        recipe
    }

    pub(crate) fn only(&self, kind: &str) -> Self {
        self.keeping_kinds(|other| other == kind)
    }

    /// Returns the recipe with only the kinds of fault that `keep` accepts. A storm, a hold or a script combines several kinds,
    /// and loses only the parts that `keep` rejects.
    fn keeping_kinds(&self, keep: impl Fn(&str) -> bool) -> Self {
        let mut recipe = self.clone();
        recipe.plan.steps.retain_mut(|step| {
            if let Some(hold) = Hold::of(&step.fault) {
                step.fault = hold.keeping(&keep).fault();
                return !storm::components(&step.fault).is_empty();
            }
            if let FaultKind::Script(script) = &mut step.fault.kind {
                keep_kinds(script, &keep);
                return !storm::components(&step.fault).is_empty();
            }
            let FaultKind::Storm { with } = &mut step.fault.kind else {
                return keep(&kind_of(step));
            };
            with.retain(|part| storm::faults_of(*part).iter().all(|it| keep(it.kind.family())));
            !storm::components(&step.fault).is_empty()
        });
        recipe
    }

    pub(crate) fn without_faults(&self, length: Duration) -> Self {
        self.keeping(|_, _| false).lasting(length)
    }

    fn has_permanent_faults(&self) -> bool {
        self.kinds().iter().any(|kind| PERMANENT.contains(&kind.as_str()))
    }

    /// The recipe without its idle time, except for `lead` before the first fault.
    pub(crate) fn compact(&self, lead: Duration) -> Self {
        let mut recipe = self.clone();
        let (mut busy_until, mut saved) = (lead, Duration::ZERO);
        for (place, step) in recipe.plan.steps.iter_mut().enumerate() {
            if place == 0 || !self.has_permanent_faults() {
                saved += (step.at.0 - saved).saturating_sub(busy_until);
            }
            step.at.0 -= saved;
            busy_until = busy_until.max(end_of(step) + AFTERMATH);
        }
        recipe.lasting(busy_until.min(self.length()))
    }

    /// The recipe three times in a row, so that a run has more chances to fail.
    pub(crate) fn repeated(&self) -> Option<Self> {
        let mut recipe = self.lasting(self.length() * 3);
        for shift in [self.length(), self.length() * 2] {
            recipe
                .plan
                .steps
                .extend(self.plan.steps.iter().cloned().map(|mut step| {
                    step.at.0 += shift;
                    step
                }));
        }
        (recipe.length() <= LONGEST_REPEATED && !self.has_permanent_faults()).then_some(recipe)
    }

    /// The recipe on one node, unless a fault of some nodes would then become one of all.
    pub(crate) fn on_one_node(&self) -> Option<Self> {
        let hits_all = |fault: &&FaultSpec| fault.kind.target() == Some(&Target::All);
        self.faults().iter().all(hits_all).then(|| Self {
            nodes: 1,
            ..self.clone()
        })
    }

    /// `None` if the change does not apply.
    pub(crate) fn with(&self, change: &Change) -> Option<Self> {
        let edit = |kind: &str, edit: &dyn Fn(&mut FaultStep)| {
            let mut recipe = self.clone();
            recipe
                .plan
                .steps
                .iter_mut()
                .filter(|step| kind_of(step) == kind && !storm::is_composite(&step.fault))
                .for_each(edit);
            recipe.plan.length = recipe.plan.length.max(recipe.plan.calm_from());
            recipe
        };
        let changed = match change {
            Change::Without(kind) => self.keeping_kinds(|other| other != kind),
            Change::Weaker(kind) => {
                let mut recipe = edit(kind, &weaken);
                for step in recipe.plan.steps.iter_mut().filter(|_| kind == "power-failure") {
                    if let FaultKind::Hold { meanwhile, .. } = &mut step.fault.kind
                        && *meanwhile == [Meanwhile::PowerFailure]
                    {
                        *meanwhile = vec![Meanwhile::Kill];
                    }
                }
                recipe
            }
            Change::OneTarget(kind) => edit(kind, &|step| {
                if let (2.., Some(target @ (Target::All | Target::Majority))) =
                    (self.nodes, step.fault.kind.target_mut())
                {
                    *target = Target::One;
                }
            }),
            Change::Untriggered(kind) => edit(kind, &|step| {
                let nodes = Vec::from_iter((1..=self.nodes).map(nemesis::NodeId::numbered));
                step.fault = step.fault.caused_by(&nemesis::NodeId::numbered(1), &nodes);
            }),
            Change::Reset(name) => {
                let mut recipe = self.clone();
                recipe.params.remove(name);
                recipe
            }
            Change::Spare(files) => Self {
                spare: Some(files.clone()),
                ..self.clone()
            },
        };
        (changed != *self).then_some(changed)
    }
}

/// Makes a script last at most this long: one with times loses its last steps, and any other some of its rounds.
fn shorten_script(step: &mut FaultStep, lasting: Duration) {
    if let FaultKind::Script(script) = &mut step.fault.kind
        && lasting < step.lasting.0
    {
        script
            .steps
            .retain(|it| it.options.began.is_none_or(|began| began.0 <= lasting));
        script.repeat = (f64::from(script.repeat) * lasting.div_duration_f64(step.lasting.0))
            .ceil()
            .max(1.0) as u32;
        step.lasting.0 = whole_millis(lasting);
    }
}

/// Removes the steps of the kinds of fault that `keep` rejects. A step that names nodes still does so, and no wait can
/// rely on the missing faults.
fn keep_kinds(script: &mut Script, keep: impl Fn(&str) -> bool) {
    let is_kept =
        |fault: Option<FaultKind>| fault.is_none_or(|it| keep(fault_kind(&FaultSpec::from(it).label())));
    let kept = Vec::from_iter(script.faults().into_iter().map(is_kept));
    let (has_lost, mut kept) = (kept.contains(&false), kept.into_iter());
    script.steps.retain_mut(|step| {
        if has_lost
            && matches!(step.verb, Verb::Await(it) if !matches!(it, Condition::Time(_)))
            && !step.options.optional
        {
            step.options.optional = true;
            step.options.within.get_or_insert(Span(AFTERMATH * 2));
        }
        // Without its fault, a correct store does what is forbidden.
        let is_moot = has_lost && matches!(step.verb, Verb::Forbid(_));
        let is_kept = kept.next().unwrap_or(true) && !is_moot;
        match step.verb.target().filter(|_| step.options.name.is_some()) {
            Some(target) if !is_kept && step.options.began.is_none() => {
                step.verb = Verb::Pick(target.clone());
            }
            _ => return is_kept,
        }
        true
    });
}

fn weaken(step: &mut FaultStep) {
    let target = step.fault.kind.target().cloned().unwrap_or(Target::Leader);
    step.fault.kind = match weaker(&kind_of(step)) {
        Some("power-failure") => FaultKind::PowerFailure { target, torn: false },
        Some("stop") => FaultKind::Stop { target },
        Some("kill") => FaultKind::Kill { target },
        Some("pause") => FaultKind::Pause { target },
        _ => return,
    };
    if step.lasting.0.is_zero() {
        step.lasting = Span(SECOND);
    }
}

impl fmt::Display for Recipe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let many = |count: usize, noun: &str| format!("{count} {noun}{}", if count == 1 { "" } else { "s" });
        let (faults, steps) = (self.faults(), self.plan.steps.len());
        let names = match faults.len() {
            0 => vec!["no faults".to_owned()],
            1..=3 => faults.iter().map(ToString::to_string).collect(),
            _ => Vec::from_iter(self.kinds()),
        };
        f.write_str(&names.join(" + "))?;
        if steps > names.len() {
            write!(f, " ({steps} faults)")?;
        }
        self.spare
            .iter()
            .try_for_each(|files| write!(f, ", sparing {files}"))?;
        assignments(&self.params)
            .iter()
            .try_for_each(|params| write!(f, ", with {params}"))?;
        let sizes = [
            many(self.nodes, "node"),
            many(self.clients, "client"),
            many(self.keys, "key"),
        ];
        write!(f, "; {}, {:.1} s", sizes.join(", "), self.length().as_secs_f64())
    }
}

#[cfg(test)]
impl Recipe {
    /// A fault of all nodes every 5 seconds, for each of these kinds.
    pub(crate) fn example(kinds: &[&str]) -> Self {
        let mut plan = FaultPlan::calm(1, SECOND * 5 * (kinds.len() as u32 + 1));
        for (place, kind) in (0..).zip(kinds) {
            let mut fault = nemesis::plan::specs_named(kind).expect(kind)[0].clone();
            if let Some(target) = fault.kind.target_mut() {
                *target = Target::All;
            }
            plan.steps
                .push(FaultStep::new(SECOND * (2 + 5 * place), fault, SECOND));
        }
        Self {
            plan,
            nodes: 3,
            clients: 8,
            keys: 4,
            spare: None,
            params: Params::new(),
        }
    }
}
