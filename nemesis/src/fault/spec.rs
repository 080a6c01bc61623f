//! [`FaultSpec`]: a kind of fault, and the event that it waits for.

use std::collections::BTreeSet;
use std::fmt;

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};

use super::grudge::Shape;
use super::hold::HoldPoint;
use super::kind::FaultKind;
use super::kind::script::Script;
use super::node::NodeId;
use super::target::Target;
use super::trigger::{Event, OTHERS, TRIGGER, Trigger};

/// One fault, as a value that can be planned, printed, saved and replayed.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct FaultSpec {
    /// What it does.
    #[serde(flatten)]
    pub kind: FaultKind,
    /// The event that it waits for. Without one it is injected when its step is due.
    #[serde(rename = "when", skip_serializing_if = "Option::is_none")]
    pub trigger: Option<Trigger>,
}

impl From<FaultKind> for FaultSpec {
    fn from(kind: FaultKind) -> Self {
        Self { kind, trigger: None }
    }
}

impl FaultSpec {
    /// This fault, injected when `trigger` fires. It replaces a trigger that the fault already has.
    #[must_use]
    pub fn when(self, trigger: Trigger) -> Self {
        Self {
            kind: self.kind,
            trigger: Some(trigger),
        }
    }

    /// Its [family](FaultKind::family) or the name of its action, followed by its event: `kill-at-rejoin`.
    pub fn label(&self) -> String {
        let label = self.kind.action().unwrap_or_else(|| self.kind.family());
        match &self.trigger {
            Some(trigger) => format!("{label}-at-{}", trigger.event.name()),
            None => label.to_owned(),
        }
    }

    /// Whether the fault or its trigger depends on which node is the leader.
    pub fn needs_leader(&self) -> bool {
        let watches = |trigger: &Trigger| trigger.event == Event::LeaderChange || trigger.node.needs_leader();
        self.kind.needs_leader() || self.trigger.as_ref().is_some_and(watches)
    }

    /// The fault to inject when `node` has caused the event: without the trigger, and with the targets `trigger` and
    /// `others` resolved.
    #[must_use]
    pub fn caused_by(&self, node: &NodeId, nodes: &[NodeId]) -> Self {
        let meant = |name: &NodeId| match name.as_str() {
            TRIGGER => vec![node.clone()],
            OTHERS => nodes.iter().filter(|other| *other != node).cloned().collect(),
            _ => vec![name.clone()],
        };
        self.kind.renamed(&meant).into()
    }

    /// Its script, if it is one.
    pub fn script(&self) -> Option<&Script> {
        match &self.kind {
            FaultKind::Script(script) => Some(script),
            _ => None,
        }
    }

    /// The faults that it injects, if it is a script.
    pub fn scripted(&self) -> impl Iterator<Item = Self> {
        self.script()
            .into_iter()
            .flat_map(Script::faults)
            .flatten()
            .map(Self::from)
    }

    /// Whether it targets `others`, which depends on the size of the cluster.
    pub fn targets_others(&self) -> bool {
        let (node, other) = (Trigger::node_id(), NodeId::unchecked("any-other-node".to_owned()));
        self.caused_by(&node, &[other]) != self.caused_by(&node, &[])
    }
}

impl FaultKind {
    /// The fault with each name of a node replaced by the nodes that are `meant` by it.
    #[must_use]
    pub fn renamed(&self, meant: &dyn Fn(&NodeId) -> Vec<NodeId>) -> Self {
        let resolve = |named: &mut Vec<NodeId>| {
            let (mut resolved, mut seen) = (Vec::from_iter(named.iter().flat_map(meant)), BTreeSet::new());
            if resolved != *named {
                resolved.retain(|node| seen.insert(node.clone()));
                *named = resolved;
            }
        };
        let aim = |target: &mut Target| {
            if let Target::Named(named) = target {
                resolve(named);
            }
        };
        let mut kind = self.clone();
        match &mut kind {
            Self::Partition { shape, .. } | Self::Flap { shape, .. } => match shape {
                Shape::One(Some(alone)) if alone.as_str() != OTHERS => {
                    *alone = meant(alone).pop().unwrap_or(alone.clone());
                }
                Shape::Groups(groups) => groups.iter_mut().for_each(resolve),
                _ => {}
            },
            Self::Links { from, to, .. } => [from, to].into_iter().for_each(aim),
            Self::Hold {
                target,
                point: HoldPoint::Connection { to, .. },
                ..
            } => [target, to].into_iter().for_each(aim),
            other => other.target_mut().into_iter().for_each(aim),
        }
        kind
    }
}

impl fmt::Display for FaultSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.trigger {
            Some(trigger) => write!(f, "{} {trigger}", self.kind),
            None => self.kind.fmt(f),
        }
    }
}

// Implemented manually, because derived code cannot both flatten `kind` and refuse unknown fields.
impl<'de> Deserialize<'de> for FaultSpec {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut json = serde_json::Value::deserialize(deserializer)?;
        let when = json.as_object_mut().and_then(|fields| fields.remove("when"));
        let kind = FaultKind::deserialize(json).map_err(D::Error::custom)?;
        let trigger = when.map(Trigger::deserialize).transpose();
        let trigger = trigger.map_err(|error| D::Error::custom(format!("in `when`: {error}")))?;
        Ok(Self { kind, trigger })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault::Ability;

    fn fault(json: &str) -> FaultSpec {
        serde_json::from_str(json).unwrap_or_else(|error| panic!("{json}: {error}"))
    }

    #[test]
    fn a_triggered_fault_is_saved_and_shown_as_itself() {
        for (json, shown, label, needs) in [
            (
                r#"{"fault":"pause","target":"trigger","when":{"event":"log","pattern":"a [b] \"c\"","nth":2,"delay":"20ms"}}"#,
                r#"pause trigger 20ms after a node logs /a [b] "c"/, occurrence 2"#,
                "pause-at-log",
                Ability::Pause,
            ),
            (
                r#"{"fault":"power-failure","target":"all","torn":true,"when":{"event":"rename","side":"after","files":"*.db","node":"n2","within":"3s","outcome":{"fired":false}}}"#,
                "power-failure all, torn writes after n2 renames *.db",
                "torn-write-at-rename",
                Ability::PowerFailure,
            ),
            (
                r#"{"fault":"pause","target":"trigger","when":{"event":"exchange","node":"worker","with":"db","command":"LPOP","nth":2}}"#,
                "pause trigger after an exchange of worker with db for LPOP, occurrence 2",
                "pause-at-exchange",
                Ability::Pause,
            ),
            (
                r#"{"fault":"action","name":"compact","target":"others","when":{"event":"rejoin"}}"#,
                "compact others after a node rejoins",
                "compact-at-rejoin",
                Ability::Membership,
            ),
        ] {
            let fault = fault(json);
            assert_eq!(serde_json::to_string(&fault).expect("plain data"), json);
            assert_eq!([fault.to_string(), fault.label()], [shown, label]);
            assert_eq!(fault.kind.needs(), needs);
        }
    }

    #[test]
    fn targets_are_resolved_to_the_node_of_the_event() {
        let nodes: Vec<NodeId> = (1..=3).map(NodeId::numbered).collect();
        for (json, shown) in [
            (r#"{"fault":"kill","target":"trigger,n1"}"#, "kill n2,n1"),
            (r#"{"fault":"kill","target":"leader"}"#, "kill leader"),
            (r#"{"fault":"hold-fsync","target":"others"}"#, "hold-fsync n1,n3"),
            (
                r#"{"fault":"partition","shape":"one trigger"}"#,
                "partition one n2",
            ),
            (
                r#"{"fault":"partition","shape":"trigger/others"}"#,
                "partition n2/n1,n3",
            ),
        ] {
            assert_eq!(fault(json).caused_by(&nodes[1], &nodes).to_string(), shown);
            assert_eq!(fault(json).targets_others(), json.contains("others"), "{json}");
        }
    }

    #[test]
    fn a_bad_trigger_is_refused_with_the_reason() {
        for (when, reason) in [
            (r#""rejoin""#, "expected an object such as"),
            (r#"{"event":"fsyncs"}"#, "unknown event `fsyncs`: use log,"),
            (r#"{"event":"log"}"#, "requires `pattern`"),
            (r#"{"event":"log","pattern":""}"#, "`pattern` is empty"),
            (r#"{"event":"rejoin","side":"after"}"#, "`rejoin` has no `side`"),
            (r#"{"event":"fsync","pattern":"x"}"#, "`fsync` has no `pattern`"),
            (r#"{"event":"fsync","nth":0}"#, "counts from 1"),
            (r#"{"event":"fsync","delay":"1s"}"#, "takes no `delay`"),
            (r#"{"event":"exchange","delay":"1s"}"#, "takes no `delay`"),
            (r#"{"event":"rejoin","with":"db"}"#, "`rejoin` has no `with`"),
            (r#"{"event":"exchange","command":"lpop q"}"#, "one word"),
            (r#"{"event":"rejoin","within":"0s"}"#, "cannot fire"),
            (r#"{"event":"rejoin","count":2}"#, "unknown field `count`"),
        ] {
            let json = format!(r#"{{"fault":"kill","target":"one","when":{when}}}"#);
            let error = serde_json::from_str::<FaultSpec>(&json)
                .expect_err(when)
                .to_string();
            assert!(error.contains(reason), "{when}: {error}");
        }
    }
}
