//! Named faults and presets, as used by `--nemesis` and `nemesis plan`.

use super::triggered;
use crate::fault::grudge::{Direction, Shape};
use crate::fault::link::{Delay, Distribution, Link, Probability};
use crate::fault::node::NodeId;
use crate::fault::target::Target;
use crate::fault::{
    ClientFault, ClockFault, Damage, DiskFault, During, FaultKind, FaultSpec, HoldPoint, Meanwhile,
    MembershipChange, StormPart,
};
use units::Span;

/// A named set of faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Preset {
    /// Its name.
    pub name: &'static str,
    /// The names of its faults.
    pub faults: &'static [&'static str],
    /// Maximum number of faults active at the same time.
    pub at_once: usize,
    /// What it is for.
    pub purpose: &'static str,
}

/// Every preset.
pub static PRESETS: [Preset; 8] = [
    Preset {
        name: "gentle",
        faults: &["partition-one", "kill-one", "pause-one"],
        at_once: 1,
        purpose: "one node at a time, so a quorum always remains",
    },
    Preset {
        name: "standard",
        faults: &["partition", "kill", "pause"],
        at_once: 1,
        purpose: "all partition shapes, kills and pauses, but no power failures",
    },
    Preset {
        name: "hostile",
        faults: &[
            "partition",
            "one-way",
            "flap",
            "kill",
            "pause",
            "crash-loop",
            "delay",
            "loss",
            "duplicate",
            "reorder",
        ],
        at_once: 2,
        purpose: "network and process faults, two at once",
    },
    Preset {
        name: "power",
        faults: &[
            "power-failure",
            "torn-write",
            "kill-all",
            "disk-full",
            "disk-error",
            "slow-disk",
        ],
        at_once: 1,
        purpose: "power failures and disk faults",
    },
    Preset {
        name: "network",
        faults: &[
            "partition",
            "one-way",
            "flap",
            "delay",
            "loss",
            "duplicate",
            "reorder",
            "corrupt",
            "bandwidth",
        ],
        at_once: 2,
        purpose: "all network faults, and no others",
    },
    Preset {
        name: "churn",
        faults: &["membership", "partition-one", "kill-one"],
        at_once: 2,
        purpose: "membership changes while nodes fail",
    },
    Preset {
        name: "triggered",
        faults: &[
            "hold-fsync",
            "torn-write-at-fsync",
            "kill-at-rejoin",
            "power-failure-at-rejoin",
            "power-failure-at-leader-change",
        ],
        at_once: 1,
        purpose: "crashes during syncs, recoveries and elections",
    },
    Preset {
        name: "fsync-errors",
        faults: &["fsync-error", "power-failure"],
        at_once: 1,
        purpose: "failed fsyncs, then power failures that lose the pages of those fsyncs",
    },
];

/// The names that [`specs_named`] accepts besides [`triggered_names`](triggered::triggered_names), for help and
/// messages.
pub const FAULT_NAMES: [&str; 42] = [
    "partition",
    "partition-one",
    "partition-minority",
    "partition-halves",
    "partition-majority",
    "partition-majorities-ring",
    "partition-bridge",
    "partition-leader",
    "partition-random",
    "one-way",
    "flap",
    "delay",
    "slow-leader",
    "loss",
    "duplicate",
    "reorder",
    "corrupt",
    "bandwidth",
    "kill",
    "kill-one",
    "kill-leader",
    "kill-majority",
    "kill-all",
    "kill-election",
    "pause",
    "pause-one",
    "pause-leader",
    "restart",
    "rolling-restart",
    "crash-loop",
    "power-failure",
    "torn-write",
    "disk-full",
    "disk-error",
    "slow-disk",
    "bit-flip",
    "damage-truncate",
    "damage-bit-flip",
    "clock",
    "clock-leader",
    "membership",
    "remove-minority",
];

/// Further names that [`specs_named`] accepts. A fault of the same name in a system file takes precedence.
pub const OVERRIDABLE_FAULT_NAMES: &[&str] = &[
    "lost-reply",
    "hang-up",
    "connection-reset",
    "late-request",
    Link::LATE_CONNECTION,
    "stop",
    "upgrade",
    "downgrade",
    "wipe",
    "pause-client",
    "storm",
    "kill-at-save",
    "hold-call",
    "hold-connection",
    "hold-function",
    "handover",
    "member-change",
];

impl Preset {
    /// The preset of this name.
    pub fn named(name: &str) -> Option<&'static Preset> {
        PRESETS.iter().find(|preset| preset.name == name)
    }

    /// Its faults, as one family for each name.
    pub fn specs(&self) -> Vec<Vec<FaultSpec>> {
        self.faults.iter().filter_map(|name| specs_named(name)).collect()
    }
}

/// The faults that a fault or family name stands for, or `None` if the name is unknown. Presets have separate
/// names (see [`Preset::named`]); `membership` is both a preset and a family.
pub fn specs_named(name: &str) -> Option<Vec<FaultSpec>> {
    let shapes = |shapes: &[Shape], direction: Direction| -> Vec<FaultKind> {
        shapes
            .iter()
            .map(|shape| FaultKind::Partition {
                shape: shape.clone(),
                direction,
            })
            .collect()
    };
    let all_links = |link: Link| {
        vec![FaultKind::Links {
            from: Target::All,
            to: Target::All,
            link,
            both: true,
        }]
    };
    let share = |share: f64| Probability::new(share).expect("a constant share");
    let kill = |target: Target| FaultKind::Kill { target };
    let pause = |target: Target| FaultKind::Pause { target };
    let restart = |target: Target, rolling: Option<Span>| FaultKind::Restart { target, rolling };
    let power = |target: Target, torn: bool| FaultKind::PowerFailure { target, torn };
    let disk = |target: Target, disk: DiskFault| FaultKind::Disk { target, disk };
    let damage = |target: Target, damage: Damage| FaultKind::Damage {
        target,
        damage,
        files: None,
    };
    let clock = |target: Target, clock: ClockFault| FaultKind::Clock { target, clock };
    let jumps = |target: Target| {
        [60_000, -60_000].map(|offset_ms| clock(target.clone(), ClockFault::Jump { offset_ms }))
    };
    let member = |target: Target, change: MembershipChange| FaultKind::Membership { target, change };
    let delay = |mean: u64, jitter: u64| {
        let distribution = Distribution::Normal;
        Some(Delay {
            mean: Span::from_millis(mean),
            jitter: Span::from_millis(jitter),
            distribution,
        })
    };
    let clients = |clients: ClientFault| {
        vec![FaultKind::Clients {
            target: Target::All,
            clients,
        }]
    };
    // Builds one hold for each situation. A run later drops the situations and the `meanwhile` events that need a fault
    // that the system under test does not allow.
    let holds = |point: HoldPoint, situations: &[During], meanwhile: &[Meanwhile]| {
        let hold = |during: &During| FaultKind::Hold {
            target: Target::All,
            point: point.clone(),
            during: during.clone(),
            meanwhile: meanwhile.to_vec(),
            with: Vec::new(),
            tried: Vec::new(),
        };
        situations.iter().map(hold).collect()
    };
    let both = Direction::Both;
    let kinds = match name {
        "partition" => shapes(
            &[
                Shape::One(None),
                Shape::Minority,
                Shape::Halves,
                Shape::Majority,
                Shape::MajoritiesRing,
                Shape::Bridge,
                Shape::Leader,
                Shape::Random,
            ],
            both,
        ),
        "partition-one" => shapes(&[Shape::One(None)], both),
        "partition-minority" => shapes(&[Shape::Minority], both),
        "partition-halves" => shapes(&[Shape::Halves], both),
        "partition-majority" => shapes(&[Shape::Majority], both),
        "partition-majorities-ring" => shapes(&[Shape::MajoritiesRing], both),
        "partition-bridge" => shapes(&[Shape::Bridge], both),
        "partition-leader" => shapes(&[Shape::Leader], both),
        "partition-random" => shapes(&[Shape::Random], both),
        "one-way" => {
            let two = [Shape::One(None), Shape::Leader];
            [shapes(&two, Direction::Out), shapes(&two, Direction::In)].concat()
        }
        "flap" => vec![FaultKind::Flap {
            shape: Shape::Halves,
            direction: both,
            down: Span::from_millis(300),
            up: Span::from_millis(300),
        }],
        "delay" => all_links(Link {
            delay: delay(30, 15),
            ..Link::default()
        }),
        "slow-leader" => vec![FaultKind::Links {
            from: Target::Leader,
            to: Target::All,
            link: Link {
                delay: delay(100, 30),
                ..Link::default()
            },
            both: true,
        }],
        "loss" => all_links(Link {
            loss: share(0.1),
            ..Link::default()
        }),
        "duplicate" => all_links(Link {
            duplicate: share(0.2),
            ..Link::default()
        }),
        "reorder" => all_links(Link {
            delay: delay(10, 5),
            reorder: share(0.2),
            ..Link::default()
        }),
        "corrupt" => all_links(Link {
            corrupt: share(0.05),
            ..Link::default()
        }),
        "bandwidth" => all_links(Link {
            bandwidth: Some(1_000_000),
            ..Link::default()
        }),
        Link::LATE_CONNECTION => vec![FaultKind::late_connections(Span::from_millis(500))],
        "kill" => vec![
            kill(Target::One),
            kill(Target::Leader),
            kill(Target::Minority),
            kill(Target::Majority),
            kill(Target::All),
        ],
        "kill-one" => vec![kill(Target::One)],
        "kill-leader" => vec![kill(Target::Leader)],
        "kill-majority" => vec![kill(Target::Majority)],
        "kill-all" => vec![kill(Target::All)],
        "kill-election" => vec![FaultKind::KillElection],
        "pause" => vec![
            pause(Target::One),
            pause(Target::Leader),
            pause(Target::Minority),
            pause(Target::Majority),
        ],
        "pause-one" => vec![pause(Target::One)],
        "pause-leader" => vec![pause(Target::Leader)],
        "restart" => vec![restart(Target::One, None), restart(Target::All, None)],
        "rolling-restart" => vec![restart(Target::All, Some(Span::from_secs(2)))],
        "crash-loop" => vec![FaultKind::CrashLoop {
            target: Target::Minority,
            up: Span::from_millis(700),
            down: Span::from_millis(300),
        }],
        "power-failure" => vec![
            power(Target::One, false),
            power(Target::Majority, false),
            power(Target::All, false),
        ],
        "torn-write" => vec![power(Target::One, true), power(Target::All, true)],
        "disk-full" => vec![
            disk(Target::One, DiskFault::Full),
            disk(Target::Leader, DiskFault::Full),
        ],
        "disk-error" => vec![disk(
            Target::One,
            DiskFault::Errors {
                read: Probability::NEVER,
                write: share(0.2),
                fsync: share(0.2),
            },
        )],
        "fsync-error" => {
            let (read, write, fsync) = (Probability::NEVER, Probability::NEVER, share(0.2));
            [Target::One, Target::All]
                .map(|target| disk(target, DiskFault::Errors { read, write, fsync }))
                .into()
        }
        "slow-disk" => {
            let fsync = Span::from_millis(100);
            vec![
                disk(Target::One, DiskFault::Slow { fsync }),
                disk(Target::Leader, DiskFault::Slow { fsync }),
            ]
        }
        "bit-flip" => vec![disk(Target::One, DiskFault::BitFlip { bits: 1 })],
        "damage-truncate" => vec![damage(Target::One, Damage::Truncate { bytes: 64 })],
        "damage-bit-flip" => vec![damage(Target::One, Damage::BitFlip { bits: 1 })],
        "clock" => {
            let [ahead, back] = jumps(Target::Minority);
            let fast = clock(Target::One, ClockFault::Rate { rate: 1.5 });
            let strobe = ClockFault::Strobe {
                offset_ms: 500,
                period: Span::from_millis(200),
            };
            vec![ahead, back, fast, clock(Target::One, strobe)]
        }
        "clock-leader" => jumps(Target::Leader).to_vec(),
        "remove-minority" => vec![member(Target::Minority, MembershipChange::Remove)],
        "membership" => vec![
            member(Target::One, MembershipChange::Remove),
            member(Target::One, MembershipChange::Transfer),
            member(Target::One, MembershipChange::Replace),
        ],
        "handover" => vec![member(Target::One, MembershipChange::Transfer)],
        "member-change" => vec![
            member(Target::One, MembershipChange::Remove),
            member(Target::One, MembershipChange::Replace),
        ],
        "hold-call" => holds(
            HoldPoint::EachCall,
            &[During::Load, During::Election, During::Snapshot, During::Restart],
            &[
                Meanwhile::Again,
                Meanwhile::Kill,
                Meanwhile::LeaderChange,
                Meanwhile::PowerFailure,
                Meanwhile::Load,
            ],
        ),
        "hold-connection" => holds(
            HoldPoint::Connection {
                to: Target::All,
                matching: None,
            },
            &[During::Load, During::Election, During::Snapshot],
            &[
                Meanwhile::Again,
                Meanwhile::LeaderChange,
                Meanwhile::Reset,
                Meanwhile::Kill,
                Meanwhile::Load,
            ],
        ),
        "hold-function" => holds(
            HoldPoint::EachFunction,
            &[During::Load, During::Election, During::Snapshot, During::Restart],
            &[
                Meanwhile::LeaderChange,
                Meanwhile::Load,
                Meanwhile::Again,
                Meanwhile::Kill,
                Meanwhile::PowerFailure,
            ],
        ),
        "hold-fsync" => [Target::All, Target::Majority]
            .map(|target| FaultKind::HoldFsync { target })
            .into(),
        "lost-reply" => clients(ClientFault::LostReply),
        "hang-up" => clients(ClientFault::HangUp),
        "connection-reset" => clients(ClientFault::ConnectionReset),
        // The delay is longer than the clients' default timeout.
        "late-request" => clients(ClientFault::LateRequest {
            delay: Span::from_secs(3),
        }),
        "pause-client" => clients(ClientFault::Pause),
        "stop" => [Target::One, Target::Leader]
            .map(|target| FaultKind::Stop { target })
            .into(),
        "upgrade" => vec![FaultKind::Upgrade { target: Target::One }],
        "downgrade" => vec![FaultKind::Downgrade { target: Target::One }],
        // Always wipe the same node: wiping one node after another could destroy every copy of the data.
        "wipe" => vec![FaultKind::Wipe {
            target: Target::Named(vec![NodeId::numbered(1)]),
        }],
        "storm" => vec![FaultKind::Storm { with: Vec::new() }],
        "kill-at-save" => vec![FaultKind::Storm {
            with: vec![StormPart::Partition, StormPart::KillAtSave],
        }],
        _ => return triggered::named(name),
    };
    Some(kinds.into_iter().map(FaultSpec::from).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_stands_for_something() {
        let names = [
            FAULT_NAMES.map(str::to_owned).into(),
            OVERRIDABLE_FAULT_NAMES.iter().map(ToString::to_string).collect(),
            triggered::triggered_names(),
        ]
        .concat();
        for name in &names {
            assert!(
                specs_named(name).is_some_and(|faults| !faults.is_empty()),
                "{name}"
            );
        }
        for preset in PRESETS.iter() {
            for name in preset.faults {
                assert!(
                    names.iter().any(|known| known == name),
                    "{} of {}",
                    name,
                    preset.name
                );
            }
            assert_eq!(Preset::named(preset.name), Some(preset));
            assert_eq!(preset.specs().len(), preset.faults.len());
        }
        assert_eq!(specs_named("nonsense"), None);
    }
}
