//! [`Exclusions`]: the faults that a system does not promise to withstand, and their harsher forms.

use std::mem::discriminant;

use super::grudge::{Direction, Shape};
use super::node::NodeId;
use super::target::Target;
use super::{FaultKind, FaultSpec};

/// The faults that must not be injected into a cluster of one size.
#[derive(Clone, Debug, Default)]
pub struct Exclusions {
    /// Each fault, with the name under which the user has excluded it.
    faults: Vec<(String, FaultSpec)>,
    nodes: usize,
}

impl Exclusions {
    /// Excludes nothing from a cluster of this size.
    pub fn new(nodes: usize) -> Self {
        let faults = Vec::new();
        Self { faults, nodes }
    }

    /// Excludes the `faults` that `name` stands for.
    pub fn add(&mut self, name: &str, mut faults: Vec<FaultSpec>) {
        // Unlike the family `kill`, this name is about the outage and not about how the processes end.
        if name == "kill-all" {
            faults.push(FaultKind::Stop { target: Target::All }.into());
        }
        self.faults
            .extend(faults.into_iter().map(|fault| (name.to_owned(), fault)));
    }

    /// The name that excludes `fault` or a milder form of it. The steps of a script are not examined.
    pub fn rule(&self, fault: &FaultSpec) -> Option<&str> {
        let covers = |excluded: &FaultSpec| match excluded.trigger {
            Some(_) => excluded.label() == fault.label(),
            None => self.covers(&excluded.kind, &fault.kind),
        };
        let found = self.faults.iter().find(|(_, excluded)| covers(excluded));
        found.map(|(name, _)| name.as_str())
    }

    /// Whether neither `fault` nor a milder form of it is excluded.
    pub fn permit(&self, fault: &FaultSpec) -> bool {
        self.rule(fault).is_none()
    }

    /// The name that excludes a fault of this `kind` if it hits `target`.
    pub fn rule_at(&self, kind: &FaultKind, target: Target) -> Option<&str> {
        let mut aimed = kind.clone();
        if let FaultKind::Partition {
            shape: shape @ Shape::One(_),
            ..
        } = &mut aimed
            && target == Target::Leader
        {
            *shape = Shape::Leader;
        } else if let Some(old) = aimed.target_mut() {
            *old = target;
        }
        self.rule(&aimed.into())
    }

    /// Whether a fault of this `kind` may be aimed at `node`.
    pub fn permit_at(&self, kind: &FaultKind, node: &NodeId, is_leader: bool) -> bool {
        let named = self.rule_at(kind, Target::Named(vec![node.clone()]));
        let as_leader = self.rule_at(kind, Target::Leader).filter(|_| is_leader);
        named.or(as_leader).is_none()
    }

    /// Whether `fault` is `excluded`, or a harsher form of it.
    fn covers(&self, excluded: &FaultKind, fault: &FaultKind) -> bool {
        use FaultKind::*;
        match (excluded, fault) {
            // It ends in a power failure of all nodes.
            (Kill { .. } | PowerFailure { torn: false, .. }, HoldFsync { .. }) => true,
            (
                Kill {
                    target: Target::Leader,
                },
                KillElection,
            ) => true,
            (Kill { target }, KillElection) => self.includes(&Target::Majority, target),
            (Kill { target }, _) => fault.kills() && self.aims_at(fault, target),
            (Stop { target }, Stop { .. } | Upgrade { .. } | Downgrade { .. })
            | (PowerFailure { target, torn: false }, PowerFailure { .. })
            | (Pause { target }, Pause { .. }) => self.aims_at(fault, target),
            // A thread that is held misses its deadlines as a paused node does.
            (Pause { .. }, Hold { .. }) => fault.family() == "hold-function",
            (Hold { .. }, Links { link, .. }) => {
                excluded.family() == "hold-connection" && link.stall.is_some()
            }
            (Partition { shape, direction }, Partition { .. } | Flap { .. }) => {
                self.divides_like(fault, shape, *direction)
            }
            (Storm { with }, Storm { .. }) if with.is_empty() => true,
            (
                Links {
                    from: Target::All, ..
                },
                Links { .. },
            ) => excluded.family() == fault.family(),
            (Membership { target, change }, Membership { change: other, .. }) => {
                change == other && self.aims_at(fault, target)
            }
            (Action { name, .. }, Action { name: other, .. }) => name == other,
            // The catalogue names one node only so that no second replica is lost.
            (Wipe { .. }, Wipe { .. }) => true,
            (
                Damage { damage, files, .. },
                Damage {
                    damage: how,
                    files: which,
                    ..
                },
            ) => discriminant(damage) == discriminant(how) && (files.is_none() || files == which),
            (Restart { rolling: Some(_), .. }, Restart { rolling, .. }) => rolling.is_some(),
            _ => match excluded.target() {
                _ if excluded.family() != fault.family() => false,
                Some(target @ (Target::Leader | Target::Named(_))) => self.aims_at(fault, target),
                Some(_) => true,
                None => excluded == fault,
            },
        }
    }

    fn aims_at(&self, fault: &FaultKind, nodes: &Target) -> bool {
        fault.target().is_some_and(|target| self.includes(target, nodes))
    }

    /// Whether `target` is sure to select the `nodes`, or a group of their kind.
    fn includes(&self, target: &Target, nodes: &Target) -> bool {
        let count = target.count(self.nodes);
        let is_enough = match (nodes, target) {
            (Target::One, _) => true,
            (Target::Minority, _) => count > 1,
            (Target::Majority, _) => count > self.nodes / 2,
            (Target::Named(nodes), Target::Named(named)) => nodes.iter().all(|node| named.contains(node)),
            _ => false,
        };
        is_enough || target == nodes || count >= self.nodes
    }

    /// Whether `fault` cuts the links of this shape. A cut in both directions stands for cuts in one direction too.
    fn divides_like(&self, fault: &FaultKind, excluded: &Shape, excluded_direction: Direction) -> bool {
        let (FaultKind::Partition { shape, direction } | FaultKind::Flap { shape, direction, .. }) = fault
        else {
            return false;
        };
        let alone = match shape {
            Shape::One(node) => node.as_ref(),
            Shape::Groups(groups) => groups.iter().find(|it| it.len() == 1).and_then(|it| it.first()),
            _ => None,
        };
        let has_shape = match (excluded, shape) {
            (Shape::One(None), Shape::Leader) => true,
            (Shape::One(None), _) if alone.is_some() => true,
            (Shape::One(Some(node)), _) => alone == Some(node),
            (Shape::Majority, Shape::Groups(_)) => alone.is_none(),
            _ => excluded == shape,
        };
        has_shape && (excluded_direction == Direction::Both || excluded_direction == *direction)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::specs_named;

    #[test]
    fn excluded_fault_covers_its_harsher_forms() {
        for (name, nodes, json, is_excluded) in [
            ("kill-all", 3, r#""kill","target":"majority""#, false),
            ("kill-all", 2, r#""kill","target":"majority""#, true),
            ("kill-all", 1, r#""power-failure","target":"one""#, true),
            ("kill-all", 3, r#""restart","target":"n1,n2,n3""#, true),
            ("kill-all", 3, r#""stop","target":"all""#, true),
            ("kill-all", 3, r#""stop","target":"one""#, false),
            ("kill-majority", 3, r#""kill","target":"all""#, true),
            ("kill-majority", 5, r#""kill","target":"n1,n2""#, false),
            ("kill-leader", 3, r#""kill-election""#, true),
            ("kill-leader", 3, r#""kill","target":"one""#, false),
            ("kill", 3, r#""wipe","target":"n3""#, true),
            ("kill", 1, r#""stop","target":"all""#, false),
            ("stop", 3, r#""stop","target":"all""#, true),
            ("stop", 3, r#""upgrade","target":"n2""#, true),
            ("wipe", 3, r#""wipe","target":"n3""#, true),
            ("pause", 3, r#""pause","target":"all""#, true),
            (
                "power-failure",
                3,
                r#""power-failure","target":"n2","torn":true"#,
                true,
            ),
            ("power-failure", 3, r#""hold-fsync","target":"majority""#, true),
            ("power-failure", 3, r#""kill","target":"all""#, false),
            (
                "torn-write",
                3,
                r#""power-failure","target":"leader","torn":true"#,
                true,
            ),
            ("torn-write", 3, r#""power-failure","target":"all""#, false),
            ("partition", 5, r#""partition","shape":"n1,n2/n3,n4,n5""#, true),
            ("partition-one", 3, r#""partition","shape":"n2/n1,n3""#, true),
            ("partition-one", 3, r#""partition","shape":"halves""#, false),
            ("one-way", 3, r#""partition","shape":"one""#, false),
            (
                "hold-connection",
                3,
                r#""links","from":"all","to":"all","link":{"stall":"2s"}"#,
                true,
            ),
            (
                "member-change",
                3,
                r#""membership","target":"n2","change":"replace""#,
                true,
            ),
            (
                "member-change",
                3,
                r#""membership","target":"n2","change":"transfer""#,
                false,
            ),
            (
                "remove-minority",
                5,
                r#""membership","target":"one","change":"remove""#,
                false,
            ),
        ] {
            let fault = serde_json::from_str(&format!(r#"{{"fault":{json}}}"#)).expect(json);
            let mut exclusions = Exclusions::new(nodes);
            exclusions.add(name, specs_named(name).expect(name));
            let expected = is_excluded.then_some(name);
            assert_eq!(exclusions.rule(&fault), expected, "{json} on {nodes} nodes");
        }
    }

    #[test]
    fn every_name_excludes_its_own_faults() {
        let names = crate::plan::FAULT_NAMES
            .iter()
            .chain(crate::plan::OVERRIDABLE_FAULT_NAMES);
        for name in names {
            let faults = specs_named(name).expect(name);
            let mut exclusions = Exclusions::new(5);
            exclusions.add(name, faults.clone());
            assert!(!faults.iter().any(|fault| exclusions.permit(fault)), "{name}");
        }
    }
}
