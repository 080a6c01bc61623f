//! What a hold needs from its run, and how to restrict it to the faults that the system allows. A hold is a fault that
//! blocks a node's file call, function or connection at a chosen `point`. The node reaches that point in a situation
//! (`during`), and stays held while an event (`meanwhile`) happens.

use nemesis::fault::script::{Point, Verb};
use nemesis::fault::{During, HoldPoint, Meanwhile, StormPart};
use nemesis::plan::specs_named;
use nemesis::{FaultKind, FaultSpec, Target};

use super::Settings;

/// The fields of [`FaultKind::Hold`].
#[derive(Debug, Clone, PartialEq)]
pub struct Hold {
    pub target: Target,
    pub point: HoldPoint,
    pub during: During,
    pub meanwhile: Vec<Meanwhile>,
    pub with: Vec<StormPart>,
    pub tried: Vec<(HoldPoint, Meanwhile)>,
}

fn part_for_situation(during: &During) -> Option<StormPart> {
    match during {
        During::Election | During::Snapshot => Some(StormPart::Partition),
        During::Restart => Some(StormPart::Kill),
        _ => None,
    }
}

fn part_for_event(meanwhile: &Meanwhile) -> Option<StormPart> {
    match meanwhile {
        Meanwhile::LeaderChange | Meanwhile::Again => Some(StormPart::Partition),
        Meanwhile::Kill => Some(StormPart::Kill),
        _ => None,
    }
}

impl Hold {
    pub fn of(fault: &FaultSpec) -> Option<Self> {
        let FaultKind::Hold {
            target,
            point,
            during,
            meanwhile,
            with,
            tried,
        } = fault.kind.clone()
        else {
            return None;
        };
        Some(Self {
            target,
            point,
            during,
            meanwhile,
            with,
            tried,
        })
    }

    pub fn fault(self) -> FaultSpec {
        let Self {
            target,
            point,
            during,
            meanwhile,
            with,
            tried,
        } = self;
        FaultKind::Hold {
            target,
            point,
            during,
            meanwhile,
            with,
            tried,
        }
        .into()
    }

    /// Whether this hold is a *sweep*: one that tries several combinations of a point and a `meanwhile` event in turn.
    pub(crate) fn is_sweep(&self) -> bool {
        self.has_each_point() || self.meanwhile.len() > 1
    }

    /// Whether the hold names no specific point, so that the run discovers the file calls or functions and tries each.
    fn has_each_point(&self) -> bool {
        matches!(self.point, HoldPoint::EachCall | HoldPoint::EachFunction)
    }

    pub fn is_of_function(&self) -> bool {
        matches!(self.point, HoldPoint::EachFunction | HoldPoint::Function { .. })
    }

    pub fn is_of_call(&self) -> bool {
        matches!(self.point, HoldPoint::EachCall | HoldPoint::Call { .. })
    }

    /// Whether this hold may inject `part`, through `with`, `during` or `meanwhile`.
    pub(crate) fn uses(&self, part: StormPart) -> bool {
        self.with.contains(&part)
            || part_for_situation(&self.during) == Some(part)
            || self.meanwhile.iter().any(|it| part_for_event(it) == Some(part))
    }

    /// The names of the operator actions that it runs.
    pub fn actions(&self) -> impl Iterator<Item = &String> {
        let of_events = self.meanwhile.iter().filter_map(|it| match it {
            Meanwhile::Action(name) => Some(name),
            _ => None,
        });
        let of_situation = if let During::Action(name) = &self.during {
            Some(name)
        } else {
            None
        };
        of_situation.into_iter().chain(of_events)
    }

    /// One representative fault for each additional kind that this hold uses: partition, kill, power failure, late
    /// connections or a user-defined action.
    pub fn companions(&self) -> Vec<FaultSpec> {
        let names = [
            (self.uses(StormPart::Partition), "partition-one"),
            (self.uses(StormPart::Kill), "kill-all"),
            (self.meanwhile.contains(&Meanwhile::PowerFailure), "power-failure"),
            (self.uses(StormPart::LateConnection), "late-connection"),
        ];
        let built_in = names
            .into_iter()
            .filter_map(|(is_used, name)| specs_named(name).filter(|_| is_used));
        let action = |name: &String| {
            FaultKind::Action {
                name: name.clone(),
                target: Target::One,
            }
            .into()
        };
        built_in
            .map(|mut faults| faults.remove(0))
            .chain(self.actions().map(action))
            .collect()
    }

    /// Returns this hold without the kinds of fault for whose names `keep` returns false. Its other parts are kept,
    /// unless they depend on a removed one.
    pub fn keeping(mut self, keep: impl Fn(&str) -> bool) -> Self {
        let keeps = |part: &StormPart| keep(&part.to_string());
        if !keep(&self.clone().fault().label()) {
            self.point = HoldPoint::Nothing;
        }
        if !part_for_situation(&self.during).iter().all(keeps)
            || matches!(&self.during, During::Action(name) if !keep(name))
        {
            self.during = During::Load;
        }
        self.with.retain(keeps);
        let (had_event, has_each_point) = (!self.meanwhile.is_empty(), self.has_each_point());
        self.meanwhile.retain(|event| match event {
            Meanwhile::PowerFailure => keep("power-failure"),
            Meanwhile::Action(name) => keep(name),
            Meanwhile::Reset => matches!(self.point, HoldPoint::Connection { .. }),
            Meanwhile::Again if !matches!(self.during, During::Election | During::Snapshot) => false,
            // During an election, `LeaderChange` would duplicate `Again`, so a sweep of all points omits it.
            Meanwhile::LeaderChange if self.during == During::Election && has_each_point => false,
            event => part_for_event(event).iter().all(keeps),
        });
        self.meanwhile
            .extend((had_event && self.meanwhile.is_empty()).then_some(Meanwhile::Load));
        self
    }

    /// Restricts this hold to the faults that the system allows: partitions and kills if they are in `parts`, and power
    /// failures if `may_cut_power` is set too. Returns `None` if `during` needs a fault that is not allowed.
    pub fn fitted(mut self, parts: &[StormPart], may_cut_power: bool) -> Option<Self> {
        self.with = vec![StormPart::Partition, StormPart::Kill];
        let during = self.during.clone();
        let hold = self.keeping(|kind| match kind {
            "partition" => parts.contains(&StormPart::Partition),
            "kill" => parts.contains(&StormPart::Kill),
            "power-failure" => may_cut_power && parts.contains(&StormPart::Kill),
            _ => true,
        });
        (hold.during == during).then_some(hold)
    }

    /// Returns why this hold cannot run with `config`, if it cannot. Whether the cluster is able to hold this kind of
    /// point, for example whether it has simulated disks, is not checked here.
    pub(super) fn problem(&self, config: &Settings) -> Option<String> {
        let unknown = self
            .actions()
            .find(|name| !config.system.deployment.faults.contains_key(*name));
        let is_connection = matches!(self.point, HoldPoint::Connection { .. });
        let why = if let Some(name) = unknown {
            return Some(format!(
                "the system file has no [fault.{name}]. Besides such actions, `during` takes load, election, snapshot \
                 and restart, and `meanwhile` takes load, kill, power-failure, leader-change, again and reset"
            ));
        } else if self.uses(StormPart::Partition) && config.nodes < 3 {
            "it needs a majority that can go on without a node; use --nodes 3"
        } else if self.is_of_function() && config.function_pattern().is_none() {
            "no function is traced; set `functions` in [node], or use --functions. `workloads doctor` suggests patterns"
        } else if is_connection && config.nodes < 2 {
            "the cluster has one node, and so no connection to hold; use --nodes"
        } else if self.meanwhile.contains(&Meanwhile::Reset) && !is_connection {
            "only a connection can be reset; remove `reset` from `meanwhile`"
        } else if self.meanwhile.contains(&Meanwhile::Again)
            && !matches!(self.during, During::Election | During::Snapshot)
        {
            "only an election or a snapshot transfer can happen again during a hold; change `during`"
        } else if self.with.iter().any(|it| {
            !matches!(
                it,
                StormPart::Partition | StormPart::Kill | StormPart::LateConnection
            )
        }) {
            "`with` takes only `partition`, `kill` and `late-connection`"
        } else {
            return None;
        };
        Some(why.to_owned())
    }
}

impl Settings {
    /// The pattern of the functions that may be held.
    pub fn function_pattern(&self) -> Option<&str> {
        (self.functions.as_deref()).or(self.system.node.functions.as_deref())
    }

    /// The points of the run's holds, and those that its scripts arm.
    fn hold_points(&self) -> impl Iterator<Item = &HoldPoint> {
        let faults = || self.families.iter().flatten();
        let of_holds = faults().filter_map(|it| match &it.kind {
            FaultKind::Hold { point, .. } => Some(point),
            _ => None,
        });
        let steps = faults().filter_map(FaultSpec::script).flat_map(|it| &it.steps);
        of_holds.chain(steps.filter_map(|step| match &step.verb {
            Verb::Arm(Point::Exact(point)) => Some(point),
            _ => None,
        }))
    }

    /// Whether the run holds a message that matches a pattern.
    pub(crate) fn holds_messages(&self) -> bool {
        (self.hold_points()).any(|it| {
            matches!(
                it,
                HoldPoint::Connection {
                    matching: Some(_),
                    ..
                }
            )
        })
    }

    /// Returns the pattern of the functions to trace. `None` unless `--functions` was given or the run holds a
    /// function.
    pub fn traced_functions(&self) -> Option<&str> {
        let is_function = |it: &HoldPoint| matches!(it, HoldPoint::EachFunction | HoldPoint::Function { .. });
        (self.function_pattern()).filter(|_| self.functions.is_some() || self.hold_points().any(is_function))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hold(fields: &str) -> Hold {
        let json = format!(r#"{{"fault":"hold","target":"n1",{fields}}}"#);
        Hold::of(&serde_json::from_str(&json).expect("a fault")).expect("a hold")
    }

    #[test]
    fn control_removes_one_kind_of_fault_and_keeps_the_rest() {
        let full =
            hold(r#""point":"before rename a","during":"snapshot","meanwhile":["kill"],"with":["kill"]"#);
        for (kind, expected) in [
            (
                "hold-call",
                r#""point":"none","during":"snapshot","meanwhile":["kill"],"with":["kill"]"#,
            ),
            (
                "kill",
                r#""point":"before rename a","during":"snapshot","meanwhile":["load"]"#,
            ),
            (
                "partition",
                r#""point":"before rename a","meanwhile":["kill"],"with":["kill"]"#,
            ),
        ] {
            assert_eq!(
                full.clone().keeping(|other| other != kind),
                hold(expected),
                "{kind}"
            );
        }
    }

    #[test]
    fn sweep_without_kills_has_no_restart_and_no_power_failure() {
        let sweeps = specs_named("hold-call").expect("a name");
        let fitted = sweeps
            .iter()
            .filter_map(|it| Hold::of(it)?.fitted(&[StormPart::Partition], true));
        let fitted = Vec::from_iter(fitted);
        assert_eq!(
            Vec::from_iter(fitted.iter().map(|it| it.during.clone())),
            [During::Load, During::Election, During::Snapshot]
        );
        for hold in fitted {
            assert_eq!(
                Vec::from_iter(hold.companions().iter().map(FaultSpec::label)),
                ["partition"]
            );
        }
    }
}
