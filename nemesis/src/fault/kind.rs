//! The kinds of fault, and the properties of each.
//!
//! No `match` here has a wildcard, so the compiler asks for every property of a new kind.
#![deny(clippy::wildcard_enum_match_arm)]

pub mod script;

use std::fmt;

use serde::{Deserialize, Serialize};

use self::script::Script;
use super::grudge::{Direction, Shape};
use super::link::{Link, Probability};
use super::node::NodeId;
use super::pattern::FilePattern;
use super::target::Target;
use super::{
    Ability, ClientFault, ClockFault, Damage, DiskFault, During, HoldPoint, Meanwhile, MembershipChange,
    StormPart,
};
use units::Span;

/// What a fault does, and to which nodes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "fault", rename_all = "kebab-case", deny_unknown_fields)]
pub enum FaultKind {
    /// Cuts links until it is undone.
    Partition {
        /// How the cluster is divided.
        shape: Shape,
        /// The directions of each link that are cut.
        #[serde(default)]
        direction: Direction,
    },
    /// Cuts and restores links in turn.
    Flap {
        /// How the cluster is divided.
        shape: Shape,
        /// The directions of each link that are cut.
        #[serde(default)]
        direction: Direction,
        /// How long the links stay cut each time.
        down: Span,
        /// How long they work in between.
        up: Span,
    },
    /// Degrades the links from some nodes to others.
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
    /// Sends SIGKILL. The nodes start again when it is undone.
    Kill {
        /// The nodes to kill.
        target: Target,
    },
    /// Kills the leader, and then the first node that becomes a candidate or the leader.
    KillElection,
    /// Sends SIGSTOP, and SIGCONT when it is undone.
    Pause {
        /// The nodes to pause.
        target: Target,
    },
    /// Sends SIGKILL and starts the nodes again at once. Nothing is left to undo.
    Restart {
        /// The nodes to restart.
        target: Target,
        /// The time between two nodes; by default all restart together.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        rolling: Option<Span>,
    },
    /// Kills and starts nodes in turn.
    CrashLoop {
        /// The nodes to kill.
        target: Target,
        /// How long they run each time.
        up: Span,
        /// How long they stay down each time.
        down: Span,
    },
    /// Sends SIGKILL and discards what was not synced to disk.
    PowerFailure {
        /// The nodes that lose power.
        target: Target,
        /// Whether some 512-byte sectors of the unsynced writes survive.
        #[serde(default)]
        torn: bool,
    },
    /// Makes disks fail or slow down. Flipped bits stay when it is undone.
    Disk {
        /// The nodes whose disks are affected.
        target: Target,
        /// What the disks do.
        disk: DiskFault,
    },
    /// Makes every fsync wait until it is undone. Under load, `workloads` cuts the power if a write is acknowledged
    /// meanwhile.
    HoldFsync {
        /// The nodes whose fsyncs wait.
        target: Target,
    },
    /// Kills nodes and damages their files. The damage stays when they start again.
    Damage {
        /// The nodes whose files are damaged.
        target: Target,
        /// The kind of damage.
        damage: Damage,
        /// The files to choose from; all by default.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        files: Option<FilePattern>,
    },
    /// Makes wall clocks wrong.
    Clock {
        /// The nodes whose clocks are wrong.
        target: Target,
        /// How they are wrong.
        clock: ClockFault,
    },
    /// Changes the membership through the cluster's own requests. Undone by the opposite request.
    Membership {
        /// The nodes whose membership changes.
        target: Target,
        /// The change.
        change: MembershipChange,
    },
    /// Performs an operator's action, such as a compaction. Nothing is left to undo.
    Action {
        /// The name that was given to [`Nemesis::define_action`](crate::Nemesis::define_action).
        name: String,
        /// The nodes to perform it on.
        target: Target,
    },
    /// Disturbs some of the requests that clients send through [`Nemesis::proxy_clients`](crate::Nemesis::proxy_clients).
    Clients {
        /// The nodes whose clients are affected.
        target: Target,
        /// What happens to a request.
        clients: ClientFault,
    },
    /// Sends SIGTERM and waits for the exit. The nodes start again when it is undone.
    Stop {
        /// The nodes to stop.
        target: Target,
    },
    /// Like [`Self::Stop`], but the nodes start again with their next version.
    Upgrade {
        /// The nodes to upgrade. `one` is a node with the oldest version.
        target: Target,
    },
    /// Like [`Self::Stop`], but the nodes start again with their previous version.
    Downgrade {
        /// The nodes to downgrade. `one` is a node with the newest version.
        target: Target,
    },
    /// Kills nodes and empties their disks. They stay members, and start again when it is undone.
    Wipe {
        /// The nodes that lose their disks.
        target: Target,
    },
    /// Goes from one bare majority to the next, as fast as the system elects leaders. It follows the progress of a load,
    /// so only `workloads` can run it.
    Storm {
        /// What it does. If this is empty, the run draws a mix from its seed.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        with: Vec<StormPart>,
    },
    /// Steps that inject faults and wait for events. Like a storm, it needs a load.
    Script(Script),
    /// Delays one file call, connection or thread of a node, while the rest of the node keeps running. The nemesis
    /// alone supports only a specific `point`, with `during` set to the load, and with no `meanwhile` event except the
    /// load or a reset. Every other hold needs a run of `workloads`.
    Hold {
        /// The nodes to watch. The first that reaches the point is held.
        target: Target,
        /// What is held.
        point: HoldPoint,
        /// The situation in which the node reaches the point.
        #[serde(default)]
        during: During,
        /// What happens while the node is held. If there are several events, each gets a hold of its own, in turn. If
        /// there are none, the hold lasts for the duration of its step in the plan.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        meanwhile: Vec<Meanwhile>,
        /// Which of `partition` and `kill` the run may inject, besides the faults that `during` and `meanwhile`
        /// require. The run uses them to cause a snapshot transfer, and after the hold to make the node the leader and
        /// to restart it, so that clients read its state. With `late-connection`, connections stall meanwhile.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        with: Vec<StormPart>,
        /// The pairs of a point and an event that were tried already. The run tries all other pairs first.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        tried: Vec<(HoldPoint, Meanwhile)>,
    },
}

/// The `target` of a kind, as a shared or mutable reference to match `$kind`.
macro_rules! target_of {
    ($kind:expr) => {
        match $kind {
            Self::Kill { target }
            | Self::Pause { target }
            | Self::Restart { target, .. }
            | Self::CrashLoop { target, .. }
            | Self::PowerFailure { target, .. }
            | Self::Disk { target, .. }
            | Self::HoldFsync { target }
            | Self::Damage { target, .. }
            | Self::Clock { target, .. }
            | Self::Membership { target, .. }
            | Self::Clients { target, .. }
            | Self::Stop { target }
            | Self::Upgrade { target }
            | Self::Downgrade { target }
            | Self::Wipe { target }
            | Self::Hold { target, .. }
            | Self::Action { target, .. } => Some(target),
            Self::Partition { .. }
            | Self::Flap { .. }
            | Self::Links { .. }
            | Self::KillElection
            | Self::Script(_)
            | Self::Storm { .. } => None,
        }
    };
}

/// What a fault leaves to be undone.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Lasting {
    /// Nothing.
    Momentary,
    /// Some nodes are down, stopped or unreachable for the whole time.
    Isolating,
    /// Anything else.
    Degrading,
}

impl FaultKind {
    /// A hold that waits for `point` under ordinary load, without first injecting a fault to cause an election or a
    /// similar situation.
    pub fn hold(target: Target, point: HoldPoint, meanwhile: Vec<Meanwhile>) -> Self {
        Self::Hold {
            target,
            point,
            during: During::Load,
            meanwhile,
            with: Vec::new(),
            tried: Vec::new(),
        }
    }

    /// Any connection between two nodes may stall, for `shortest` or several times as long.
    pub fn late_connections(shortest: Span) -> Self {
        Self::Links {
            from: Target::All,
            to: Target::All,
            link: Link {
                stall: Some(shortest),
                ..Link::default()
            },
            both: true,
        }
    }

    /// The `f` of its events in a history.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Partition { .. } => "partition",
            Self::Flap { .. } => "flap",
            Self::Links { .. } => "links",
            Self::Kill { .. } => "kill",
            Self::KillElection => "kill-election",
            Self::Pause { .. } => "pause",
            Self::Restart { .. } => "restart",
            Self::CrashLoop { .. } => "crash-loop",
            Self::PowerFailure { .. } => "power-failure",
            Self::Disk { .. } | Self::HoldFsync { .. } => "disk",
            Self::Damage { .. } => "damage",
            Self::Clock { .. } => "clock",
            Self::Membership { .. } => "membership",
            Self::Action { .. } => "action",
            Self::Clients { .. } => "clients",
            Self::Stop { .. } => "stop",
            Self::Upgrade { .. } => "upgrade",
            Self::Downgrade { .. } => "downgrade",
            Self::Wipe { .. } => "wipe",
            Self::Storm { .. } => "storm",
            Self::Script(_) => "script",
            Self::Hold { .. } => "hold",
        }
    }

    /// The name by which users select it, such as `loss` or `torn-write`. Several families may share a [name](Self::name).
    pub fn family(&self) -> &'static str {
        match self {
            Self::Links { link, .. } => link.family(),
            Self::PowerFailure { torn: true, .. } => "torn-write",
            Self::HoldFsync { .. } => "hold-fsync",
            Self::Clients { clients, .. } => clients.name(),
            Self::Hold { point, .. } => match point {
                HoldPoint::Nothing => "hold",
                HoldPoint::EachCall | HoldPoint::Call { .. } => "hold-call",
                HoldPoint::Connection { .. } => "hold-connection",
                HoldPoint::EachFunction | HoldPoint::Function { .. } => "hold-function",
            },
            Self::Disk { disk, .. } => match disk {
                DiskFault::Full => "disk-full",
                DiskFault::Errors { .. } => "disk-error",
                DiskFault::Slow { .. } => "slow-disk",
                DiskFault::BitFlip { .. } => "bit-flip",
            },
            Self::Partition { .. }
            | Self::Flap { .. }
            | Self::Kill { .. }
            | Self::KillElection
            | Self::Pause { .. }
            | Self::Restart { .. }
            | Self::CrashLoop { .. }
            | Self::PowerFailure { .. }
            | Self::Damage { .. }
            | Self::Clock { .. }
            | Self::Membership { .. }
            | Self::Stop { .. }
            | Self::Upgrade { .. }
            | Self::Downgrade { .. }
            | Self::Wipe { .. }
            | Self::Script(_)
            | Self::Storm { .. }
            | Self::Action { .. } => self.name(),
        }
    }

    /// The name of the action, if it is one.
    pub fn action(&self) -> Option<&str> {
        let Self::Action { name, .. } = self else {
            return None;
        };
        Some(name)
    }

    /// The backend ability that it requires.
    pub fn needs(&self) -> Ability {
        match self {
            Self::Partition { .. } | Self::Flap { .. } | Self::Storm { .. } => Ability::Partition,
            Self::Script(script) => {
                let mut needs = script.faults().into_iter().flatten().map(|it| it.needs());
                needs
                    .find(|it| matches!(it, Ability::Partition | Ability::Links))
                    .unwrap_or(Ability::Kill)
            }
            Self::Links { link, .. } if *link == Link::CUT => Ability::Partition,
            Self::Links { link, .. } => link.needs(),
            Self::KillElection | Self::Kill { .. } | Self::Restart { .. } | Self::CrashLoop { .. } => {
                Ability::Kill
            }
            Self::Pause { .. } => Ability::Pause,
            Self::PowerFailure { .. } => Ability::PowerFailure,
            Self::Disk { .. } | Self::HoldFsync { .. } => Ability::Disk,
            Self::Stop { .. } | Self::Upgrade { .. } | Self::Downgrade { .. } => Ability::Kill,
            Self::Damage { .. } | Self::Wipe { .. } => Ability::Damage,
            Self::Clock { .. } => Ability::Clock,
            Self::Hold { point, .. } => match point {
                HoldPoint::Nothing => Ability::Kill,
                HoldPoint::EachCall | HoldPoint::Call { .. } => Ability::Disk,
                HoldPoint::Connection { .. } => Ability::Partition,
                HoldPoint::EachFunction | HoldPoint::Function { .. } => Ability::Pause,
            },
            // The backend has no part in these.
            Self::Membership { .. } | Self::Action { .. } | Self::Clients { .. } => Ability::Membership,
        }
    }

    /// The nodes that it targets. Faults of the network and of an election have no single target.
    pub fn target(&self) -> Option<&Target> {
        target_of!(self)
    }

    /// See [`Self::target`].
    pub fn target_mut(&mut self) -> Option<&mut Target> {
        target_of!(self)
    }

    /// Whether it refers to `node` by name.
    pub fn names(&self, node: &NodeId) -> bool {
        let names = |target: &Target| matches!(target, Target::Named(nodes) if nodes.contains(node));
        if let Self::Partition { shape, .. } | Self::Flap { shape, .. } = self {
            return *shape == Shape::One(Some(node.clone()))
                || matches!(shape, Shape::Groups(groups) if groups.concat().contains(node));
        }
        matches!(self, Self::Links { from, to, .. } if names(from) || names(to))
            || self.target().is_some_and(names)
    }

    /// Whether the leader must be known before it can be applied.
    pub(crate) fn needs_leader(&self) -> bool {
        match self {
            Self::Partition { shape, .. } | Self::Flap { shape, .. } => *shape == Shape::Leader,
            Self::Links { from, to, .. } => from.needs_leader() || to.needs_leader(),
            Self::KillElection => true,
            Self::Storm { .. } => false,
            Self::Script(script) => script.faults().iter().flatten().any(Self::needs_leader),
            Self::Hold { target, point, .. } => {
                target.needs_leader()
                    || matches!(point, HoldPoint::Connection { to, .. } if to.needs_leader())
            }
            Self::Kill { target }
            | Self::Pause { target }
            | Self::Restart { target, .. }
            | Self::CrashLoop { target, .. }
            | Self::PowerFailure { target, .. }
            | Self::Disk { target, .. }
            | Self::HoldFsync { target }
            | Self::Damage { target, .. }
            | Self::Clock { target, .. }
            | Self::Membership { target, .. }
            | Self::Clients { target, .. }
            | Self::Stop { target }
            | Self::Upgrade { target }
            | Self::Downgrade { target }
            | Self::Wipe { target }
            | Self::Action { target, .. } => target.needs_leader(),
        }
    }

    fn lasting(&self) -> Lasting {
        match self {
            Self::Restart { .. }
            | Self::Action { .. }
            | Self::Disk {
                disk: DiskFault::BitFlip { .. },
                ..
            }
            | Self::Membership {
                change: MembershipChange::Transfer | MembershipChange::Replace,
                ..
            } => Lasting::Momentary,
            Self::Partition { .. }
            | Self::Kill { .. }
            | Self::KillElection
            | Self::Pause { .. }
            | Self::Stop { .. }
            | Self::Upgrade { .. }
            | Self::Downgrade { .. }
            | Self::Wipe { .. }
            | Self::PowerFailure { .. } => Lasting::Isolating,
            Self::Flap { .. }
            | Self::Links { .. }
            | Self::CrashLoop { .. }
            | Self::Disk { .. }
            | Self::HoldFsync { .. }
            | Self::Damage { .. }
            | Self::Clock { .. }
            | Self::Clients { .. }
            | Self::Script(_)
            | Self::Storm { .. }
            | Self::Hold { .. }
            | Self::Membership { .. } => Lasting::Degrading,
        }
    }

    /// Whether it sends SIGKILL to the nodes of its target.
    pub(crate) fn kills(&self) -> bool {
        matches!(
            self,
            Self::Kill { .. }
                | Self::Restart { .. }
                | Self::CrashLoop { .. }
                | Self::PowerFailure { .. }
                | Self::Damage { .. }
                | Self::Wipe { .. }
        )
    }

    /// Whether it leaves nothing to undo.
    pub fn is_momentary(&self) -> bool {
        self.lasting() == Lasting::Momentary
    }

    /// Whether it takes its nodes out of the cluster while it is active, so that the others should take over.
    pub fn isolates(&self) -> bool {
        self.lasting() == Lasting::Isolating
    }

    /// The reason why it would have no effect, if any.
    pub(crate) fn is_nothing(&self) -> Option<&'static str> {
        const SAME_CLOCK: &str = "it leaves the clock unchanged";
        const NO_BITS: &str = "it flips no bits";
        let (is_nothing, why) = match self {
            Self::Links { link, .. } if link.stall == Some(Span::default()) => (true, "its stall is zero"),
            Self::Links { link, .. } => (link.is_good(), "it leaves the links unchanged"),
            Self::Flap { down, .. } | Self::CrashLoop { down, .. } => {
                (down.0.is_zero(), "its down time is zero")
            }
            Self::Disk { disk, .. } => match *disk {
                DiskFault::Full => return None,
                DiskFault::Errors { read, write, fsync } => (
                    [read, write, fsync] == [Probability::NEVER; 3],
                    "all failure probabilities are zero",
                ),
                DiskFault::Slow { fsync } => (fsync.0.is_zero(), "the fsync delay is zero"),
                DiskFault::BitFlip { bits } => (bits == 0, NO_BITS),
            },
            Self::Damage { damage, .. } => match *damage {
                Damage::Truncate { bytes } => (bytes == 0, "it truncates no bytes"),
                Damage::BitFlip { bits } => (bits == 0, NO_BITS),
            },
            Self::Clock { clock, .. } => match *clock {
                ClockFault::Strobe { offset_ms: 0, .. } => (true, SAME_CLOCK),
                ClockFault::Strobe { period, .. } => (period.0.is_zero(), "its period is zero"),
                ClockFault::Jump { offset_ms } => (offset_ms == 0, SAME_CLOCK),
                ClockFault::Rate { rate } => (rate == 1.0, SAME_CLOCK),
            },
            Self::Partition { .. }
            | Self::Kill { .. }
            | Self::KillElection
            | Self::Pause { .. }
            | Self::Restart { .. }
            | Self::PowerFailure { .. }
            | Self::HoldFsync { .. }
            | Self::Membership { .. }
            | Self::Clients { .. }
            | Self::Stop { .. }
            | Self::Upgrade { .. }
            | Self::Downgrade { .. }
            | Self::Wipe { .. }
            | Self::Script(_)
            | Self::Storm { .. }
            | Self::Hold { .. }
            | Self::Action { .. } => return None,
        };
        is_nothing.then_some(why)
    }

    /// Whether it replaces a machine, which is complete only when the cluster has accepted the new one.
    pub(crate) fn is_replacement(&self) -> bool {
        matches!(self, Self::Membership { change, .. } if *change == MembershipChange::Replace)
    }
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let way = |direction: &Direction| match direction {
            Direction::Both => "",
            Direction::Out => " one-way (out)",
            Direction::In => " one-way (in)",
        };
        match self {
            Self::Partition { shape, direction } => write!(f, "partition {shape}{}", way(direction)),
            Self::Flap {
                shape,
                direction,
                down,
                up,
            } => write!(f, "flap {shape}{}, {down} cut and {up} open", way(direction)),
            Self::Links { from, to, link, both } => {
                let arrow = if *both { "<->" } else { "->" };
                write!(f, "links {from} {arrow} {to}: {link}")
            }
            Self::Kill { target } => write!(f, "kill {target}"),
            Self::KillElection => f.write_str("kill-election"),
            Self::Pause { target } => write!(f, "pause {target}"),
            Self::Restart { target, rolling } => {
                write!(f, "restart {target}")?;
                rolling.map_or(Ok(()), |gap| write!(f, ", rolling every {gap}"))
            }
            Self::CrashLoop { target, up, down } => write!(f, "crash-loop {target}, {up} up and {down} dead"),
            Self::PowerFailure { target, torn } => {
                let torn = if *torn { ", torn writes" } else { "" };
                write!(f, "power-failure {target}{torn}")
            }
            Self::Disk { target, disk } => write!(f, "disk {target}: {disk}"),
            Self::HoldFsync { target } => write!(f, "hold-fsync {target}"),
            Self::Damage {
                target,
                damage,
                files,
            } => {
                write!(f, "damage {target}: {damage}")?;
                files.as_ref().map_or(Ok(()), |files| write!(f, ", in {files}"))
            }
            Self::Clock { target, clock } => write!(f, "clock {target}: {clock}"),
            Self::Membership { target, change } => {
                let verb = match change {
                    MembershipChange::Add => "add",
                    MembershipChange::Remove => "remove",
                    MembershipChange::Transfer => "transfer leadership to",
                    MembershipChange::Replace => "replace",
                };
                write!(f, "{verb} {target}")
            }
            Self::Script(script) => write!(f, "script {}", script.name),
            Self::Storm { with } if with.is_empty() => f.write_str("storm"),
            Self::Storm { with } => {
                let parts = Vec::from_iter(with.iter().map(ToString::to_string));
                write!(f, "storm with {}", parts.join(", "))
            }
            Self::Hold {
                target,
                point,
                during,
                meanwhile,
                with,
                ..
            } => {
                match point {
                    HoldPoint::Nothing if *target == Target::All => f.write_str("hold nothing")?,
                    HoldPoint::Nothing => write!(f, "hold nothing at {target}")?,
                    HoldPoint::EachCall => write!(f, "hold {target} at each file call")?,
                    HoldPoint::EachFunction => write!(f, "hold {target} at each function")?,
                    HoldPoint::Call { .. } | HoldPoint::Connection { .. } | HoldPoint::Function { .. } => {
                        write!(f, "hold {target} {point}")?;
                    }
                }
                if *during != During::Load {
                    write!(f, ", during {during}")?;
                }
                match &meanwhile[..] {
                    [only] if *only != Meanwhile::Load => write!(f, ", while {only}")?,
                    _ => {}
                }
                with.iter().try_for_each(|part| write!(f, ", with {part}"))
            }
            Self::Action { name, target } => write!(f, "{name} {target}"),
            Self::Clients { target, clients } => write!(f, "clients of {target}: {clients}"),
            Self::Stop { target }
            | Self::Upgrade { target }
            | Self::Downgrade { target }
            | Self::Wipe { target } => {
                write!(f, "{} {target}", self.name())
            }
        }
    }
}
