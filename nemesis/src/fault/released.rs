//! The adapter between [`FaultSpec`] and the released [`Fault`], whose variants are frozen.
//!
//! Released types and signatures hold a [`Fault`]. A newer fault with no variant there is encoded as the variant that
//! is scheduled the same way, with a target that is not a valid node name: its label, a space and its JSON. Only this
//! file knows the encoding, and no other file matches on a [`Fault`]. JSON and messages show the decoded fault.

use std::fmt;

use rand::RngExt;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::duration::Span;
use super::effect::{Effect, HELD_FSYNC};
use super::grudge::{Direction, Shape, ShapeError};
use super::kind::FaultKind;
use super::link::Link;
use super::node::NodeId;
use super::pattern::FilePattern;
use super::spec::FaultSpec;
use super::target::Target;
use super::trigger::{Fields, Trigger};
use super::{Ability, ClockFault, Damage, DiskFault, MembershipChange};

/// A fault as the first releases described it. Convert it to a [`FaultSpec`] before matching on it: later kinds and
/// triggers have no variant here.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(
    remote = "Self",
    tag = "fault",
    rename_all = "kebab-case",
    deny_unknown_fields
)]
pub enum Fault {
    /// Cuts links. Undone by restoring them.
    Partition {
        /// How the cluster is divided.
        shape: Shape,
        /// The directions of each link that are cut.
        #[serde(default)]
        direction: Direction,
    },
    /// Cuts and restores links repeatedly. Undone by leaving them restored.
    Flap {
        /// How the cluster is divided.
        shape: Shape,
        /// The directions of each link that are cut.
        #[serde(default)]
        direction: Direction,
        /// How long the links stay cut each time.
        down: Span,
        /// How long they stay open in between.
        up: Span,
    },
    /// Degrades links. Undone by restoring them.
    Links {
        /// The senders.
        from: Target,
        /// The receivers.
        to: Target,
        /// What happens to the packets.
        link: Link,
        /// Whether the opposite direction is degraded too.
        #[serde(default)]
        both: bool,
    },
    /// SIGKILL, and the node stays dead. Undone by starting it.
    Kill {
        /// The nodes that it targets.
        target: Target,
    },
    /// Kills the leader, and then the first node that becomes a candidate or the leader. Undone by starting both.
    KillElection,
    /// SIGSTOP. Undone by SIGCONT.
    Pause {
        /// The nodes that it targets.
        target: Target,
    },
    /// Sends SIGKILL and starts the nodes again at once. Nothing is left to undo.
    Restart {
        /// The nodes that it targets.
        target: Target,
        /// The time between two nodes; by default all restart together.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        rolling: Option<Span>,
    },
    /// Kills and starts nodes repeatedly. Undone by leaving them running.
    CrashLoop {
        /// The nodes that it targets.
        target: Target,
        /// How long it may run each time.
        up: Span,
        /// How long it stays dead each time.
        down: Span,
    },
    /// The machine loses power: SIGKILL, and what was not synced to disk is gone.
    /// Undone by starting it.
    PowerFailure {
        /// The nodes that it targets.
        target: Target,
        /// Whether some 512-byte sectors of the unsynced writes survive.
        #[serde(default)]
        torn: bool,
    },
    /// The disk misbehaves. Undone by repairing it, except for bits already flipped.
    Disk {
        /// The nodes that it targets.
        target: Target,
        /// What their disks do.
        disk: DiskFault,
    },
    /// Kills nodes and damages their files with ordinary file operations. Undone by starting them; the damage
    /// stays, and the nodes should detect it.
    Damage {
        /// The nodes that it targets.
        target: Target,
        /// The kind of damage.
        damage: Damage,
    },
    /// Skews wall clocks. Undone by resetting them.
    Clock {
        /// The nodes that it targets.
        target: Target,
        /// How their clocks are skewed.
        clock: ClockFault,
    },
    /// Changes the membership through the cluster's admin API. Undone by the opposite request.
    Membership {
        /// The nodes that it targets.
        target: Target,
        /// The membership change.
        change: MembershipChange,
    },
}

/// A fault that converts to a [`Fault`], and back with [`Fault::extended`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "fault", rename_all = "kebab-case", deny_unknown_fields)]
#[non_exhaustive]
pub enum ExtendedFault {
    /// An operator's action, such as a compaction, given to [`Nemesis::define_action`](crate::Nemesis::define_action).
    /// Nothing is left to undo.
    Action {
        /// The name that it was defined under.
        name: String,
        /// The nodes to perform it on.
        target: Target,
    },
    /// Like [`Fault::Damage`], but only to the files that match a pattern.
    Damage {
        /// The nodes whose files are damaged.
        target: Target,
        /// How they are damaged.
        damage: Damage,
        /// The files to choose from.
        files: FilePattern,
    },
    /// Every fsync waits until the fault is undone, and is then performed. Under load, `workloads` cuts the power if a
    /// write is acknowledged meanwhile.
    HoldFsync {
        /// The nodes whose fsyncs wait.
        target: Target,
    },
}

/// Defines both conversions for the variants that [`Fault`] and [`FaultKind`] have in common.
macro_rules! convert {
    ($($variant:ident { $($field:ident),* },)*) => {
        impl From<&Fault> for FaultSpec {
            fn from(fault: &Fault) -> Self {
                if let Some(spec) = fault.packed().and_then(|(_, json)| unpack(json)) {
                    return spec;
                }
                Self::from(match fault.clone() {
                    $(Fault::$variant { $($field),* } => FaultKind::$variant { $($field),* },)*
                    Fault::Damage { target, damage } => FaultKind::Damage { target, damage, files: None },
                })
            }
        }

        impl From<&FaultSpec> for Fault {
            fn from(spec: &FaultSpec) -> Self {
                match spec.kind.clone() {
                    _ if spec.trigger.is_some() => Self::Kill { target: pack(spec) },
                    $(FaultKind::$variant { $($field),* } => Self::$variant { $($field),* },)*
                    FaultKind::Damage { target, damage, files: None } => Self::Damage { target, damage },
                    FaultKind::Damage { damage, .. } => Self::Damage { target: pack(spec), damage },
                    FaultKind::HoldFsync { .. } => Self::Disk { target: pack(spec), disk: HELD_FSYNC },
                    FaultKind::Action { .. } => Self::Restart { target: pack(spec), rolling: None },
                    FaultKind::Clients { .. }
                    | FaultKind::Stop { .. }
                    | FaultKind::Upgrade { .. }
                    | FaultKind::Downgrade { .. }
                    | FaultKind::Storm { .. }
                    | FaultKind::Hold { .. }
                    | FaultKind::Wipe { .. } => Self::Kill { target: pack(spec) },
                }
            }
        }
    };
}

convert! {
    Partition { shape, direction },
    Flap { shape, direction, down, up },
    Links { from, to, link, both },
    Kill { target },
    KillElection {},
    Pause { target },
    Restart { target, rolling },
    CrashLoop { target, up, down },
    PowerFailure { target, torn },
    Disk { target, disk },
    Clock { target, clock },
    Membership { target, change },
}

/// Encodes `spec` as a target. The trigger is not validated here, so that [`Trigger::check`] can still
/// report an invalid one.
fn pack(spec: &FaultSpec) -> Target {
    let parts = (spec.trigger.clone().map(Fields::from), &spec.kind);
    let json = serde_json::to_string(&parts).expect("plain data");
    Target::Named(vec![NodeId::unchecked(format!("{} {json}", spec.label()))])
}

fn unpack(json: &str) -> Option<FaultSpec> {
    let (fields, kind): (Option<Fields>, FaultKind) = serde_json::from_str(json).ok()?;
    let trigger = fields.map(Fields::into_trigger).transpose().ok()?;
    Some(FaultSpec { kind, trigger })
}

impl From<ExtendedFault> for Fault {
    fn from(extended: ExtendedFault) -> Self {
        Self::from(&FaultSpec::from(match extended {
            ExtendedFault::Action { name, target } => FaultKind::Action { name, target },
            ExtendedFault::HoldFsync { target } => FaultKind::HoldFsync { target },
            ExtendedFault::Damage {
                target,
                damage,
                files,
            } => FaultKind::Damage {
                target,
                damage,
                files: Some(files),
            },
        }))
    }
}

impl Fault {
    /// The label and the JSON of a fault that has no variant here.
    fn packed(&self) -> Option<(&str, &str)> {
        let (Self::Kill { target }
        | Self::Restart { target, .. }
        | Self::Disk { target, .. }
        | Self::Damage { target, .. }) = self
        else {
            return None;
        };
        let Target::Named(nodes) = target else { return None };
        let packed = nodes.first()?.as_str();
        Some(packed.split_at(packed.find(" [")?))
    }

    fn spec(&self) -> FaultSpec {
        self.into()
    }

    /// See [`FaultKind::needs`].
    pub fn needs(&self) -> Ability {
        self.spec().kind.needs()
    }

    /// The reason why it would have no effect, if any.
    pub fn is_nothing(&self) -> Option<&'static str> {
        self.spec().kind.is_nothing()
    }

    /// See [`FaultKind::family`].
    pub fn family(&self) -> &'static str {
        self.spec().kind.family()
    }

    /// See [`FaultKind::name`].
    pub fn name(&self) -> &'static str {
        self.spec().kind.name()
    }

    /// See [`FaultSpec::needs_leader`].
    pub fn needs_leader(&self) -> bool {
        self.spec().needs_leader()
    }

    /// See [`FaultKind::is_momentary`].
    pub fn is_momentary(&self) -> bool {
        self.spec().kind.is_momentary()
    }

    /// See [`FaultSpec::label`].
    pub fn label(&self) -> &str {
        self.packed().map_or_else(|| self.family(), |(label, _)| label)
    }

    /// The name of the action, if it is one and has no trigger.
    pub fn action(&self) -> Option<&str> {
        let (label, _) = self.packed().filter(|_| matches!(self, Self::Restart { .. }))?;
        Some(label)
    }

    /// The extended fault that it was converted from, if any.
    pub fn extended(&self) -> Option<ExtendedFault> {
        let spec = Some(self.spec()).filter(|spec| spec.trigger.is_none())?;
        match spec.kind {
            FaultKind::Action { name, target } => Some(ExtendedFault::Action { name, target }),
            FaultKind::HoldFsync { target } => Some(ExtendedFault::HoldFsync { target }),
            FaultKind::Damage {
                target,
                damage,
                files,
            } => files.map(|files| ExtendedFault::Damage {
                target,
                damage,
                files,
            }),
            _ => None,
        }
    }

    /// See [`FaultSpec::when`].
    #[must_use]
    pub fn when(self, trigger: Trigger) -> Fault {
        Self::from(&self.spec().when(trigger))
    }

    /// The trigger that it waits for and the fault that follows, if it has a trigger.
    pub fn trigger(&self) -> Option<(Trigger, Fault)> {
        let mut spec = self.spec();
        Some((spec.trigger.take()?, Self::from(&spec)))
    }

    /// This fault with the targets `trigger` and `others` resolved, for an event that `node` caused. A fault that still
    /// has its trigger is returned unchanged.
    #[must_use]
    pub fn caused_by(&self, node: &NodeId, nodes: &[NodeId]) -> Fault {
        match self.spec() {
            spec if spec.trigger.is_some() => self.clone(),
            spec => Self::from(&spec.caused_by(node, nodes)),
        }
    }

    /// Whether it has no trigger and targets `others`, which depends on the size of the cluster.
    pub fn targets_others(&self) -> bool {
        let spec = self.spec();
        spec.trigger.is_none() && spec.targets_others()
    }

    /// The fault that was injected when the trigger fired in a recorded run, without the trigger. `None` if no trigger
    /// fired, or if the fault [targets the other nodes](Fault::targets_others).
    pub fn untriggered(&self) -> Option<Fault> {
        let (trigger, fault) = self.trigger()?;
        let node = trigger.outcome?.node?;
        (!fault.targets_others()).then(|| fault.caused_by(&node, &[]))
    }
}

impl Trigger {
    /// See [`Trigger::provoked_by`].
    pub fn provocation(&self) -> Option<Fault> {
        Some(Fault::from(&FaultSpec::from(self.provoked_by()?)))
    }
}

impl Effect {
    /// Makes every choice that `fault` leaves open, and describes the result.
    ///
    /// # Errors
    /// If it names unknown or overlapping nodes, does not fit the number of nodes, or needs a leader and none is known.
    pub fn of(
        fault: &Fault,
        nodes: &[NodeId],
        leader: Option<&NodeId>,
        rng: &mut impl RngExt,
    ) -> Result<(Effect, String), ShapeError> {
        Effect::resolve(&fault.spec().kind, nodes, leader, rng)
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.spec().fmt(f)
    }
}

impl fmt::Display for ExtendedFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Fault::from(self.clone()).fmt(f)
    }
}

// `remote = "Self"` on the type makes the derived functions inherent, so the traits are implemented here.
impl Serialize for Fault {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.spec().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Fault {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Fault, D::Error> {
        Ok(Self::from(&FaultSpec::deserialize(deserializer)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn extended_faults_are_saved_and_shown_as_themselves() {
        for (json, shown, label, needs_leader) in [
            (
                r#"{"fault":"action","name":"compact","target":"leader"}"#,
                "compact leader",
                "compact",
                true,
            ),
            (
                r#"{"fault":"damage","target":"n1,n3","damage":{"kind":"bit-flip","bits":2},"files":"a b/*.blk"}"#,
                "damage n1,n3: 2 bits flipped, in a b/*.blk",
                "damage",
                false,
            ),
            (
                r#"{"fault":"hold-fsync","target":"followers"}"#,
                "hold-fsync followers",
                "hold-fsync",
                true,
            ),
        ] {
            let fault: Fault = serde_json::from_str(json).expect("a fault");
            assert_eq!(serde_json::to_string(&fault).expect("plain data"), json);
            assert_eq!(fault.to_string(), shown);
            assert_eq!((fault.label(), fault.needs_leader()), (label, needs_leader));
        }
    }

    #[test]
    fn no_other_fault_is_read_as_an_extended_one() {
        let restart: Fault = serde_json::from_str(r#"{"fault":"restart","target":"n1"}"#).expect("a fault");
        assert_eq!((restart.extended(), restart.name()), (None, "restart"));
        for bad in [
            r#"{"fault":"restart","target":"one compact"}"#,
            r#"{"fault":"kill","target":"one","files":"*"}"#,
            r#"{"fault":"action","target":"one"}"#,
            "7",
        ] {
            assert!(serde_json::from_str::<Fault>(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn every_fault_survives_the_conversion_and_keeps_its_json() {
        for json in [
            r#"{"fault":"partition","shape":"halves","direction":"both"}"#,
            r#"{"fault":"kill-election"}"#,
            r#"{"fault":"clock","target":"one","clock":{"kind":"jump","offset_ms":-500}}"#,
            r#"{"fault":"damage","target":"one","damage":{"kind":"bit-flip","bits":2}}"#,
            r#"{"fault":"action","name":"compact","target":"others","when":{"event":"log","pattern":"a [b] [{"}}"#,
        ] {
            let spec: FaultSpec = serde_json::from_str(json).expect("a fault");
            let released = Fault::from(&spec);
            assert_eq!(FaultSpec::from(&released), spec);
            assert_eq!(released.label(), spec.label());
            assert_eq!(serde_json::to_string(&released).expect("plain data"), json);
        }
    }

    #[test]
    fn a_very_slow_disk_is_not_a_hold_of_fsyncs() {
        let json = serde_json::json!({"fault": "disk", "target": "one", "disk": HELD_FSYNC});
        let fault: Fault = serde_json::from_value(json).expect("a fault");
        assert_eq!((fault.family(), fault.extended()), ("slow-disk", None));
    }

    #[test]
    fn a_trigger_that_fired_gives_the_plain_fault() {
        let fault = |json: &str| serde_json::from_str::<Fault>(json).expect("a fault");
        let recorded = |outcome: &str| {
            let when = format!(r#"{{"event":"rejoin","outcome":{outcome}}}"#);
            fault(&format!(r#"{{"fault":"kill","target":"trigger","when":{when}}}"#)).untriggered()
        };
        let fired = recorded(r#"{"fired":true,"at":"1s","node":"n3"}"#);
        assert_eq!(fired, Some(fault(r#"{"fault":"kill","target":"n3"}"#)));
        assert_eq!(recorded(r#"{"fired":false}"#), None);
    }
}
