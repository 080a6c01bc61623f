//! Chooses the parts of a storm, within what the cluster supports and the system promises to withstand.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, bail};
use nemesis::fault::{HoldPoint, StormPart};
use nemesis::plan::specs_named;
use nemesis::{FaultKind, FaultSpec};
use ordeal_cluster::ClusterSpec;
use ordeal_judge::consistency::Consistency;
use ordeal_model::DriverKind;
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use super::Settings;
use super::faults::simulates_disk;
use super::hold::Hold;

/// The highest default rate of a storm. At a higher one, snapshots replace the logs that leaders should repair.
pub(crate) const RATE: f64 = 300.0;
/// The default number of clients in a storm. Many of them wait at leaders that are cut off.
pub const CLIENTS: u16 = 96;
/// The number of rounds that a storm should have, however slow the system is.
pub const ROUNDS: u32 = 24;
/// The name of the operator action that a storm runs to make the leader hand over its leadership. If the system file
/// has no such action, the storm sends the `transfer` request instead.
pub const STEP_DOWN: &str = "step-down";

/// Each part, the share of storms that have it, and the names of the faults that it amounts to. A node that restarts in
/// a bare majority may have the only other copy of a write, so any kill needs a system that survives all kills.
const PARTS: [(StormPart, f64, &[&str]); 13] = [
    (
        StormPart::Partition,
        1.0,
        &[
            "partition-one",
            "partition-leader",
            "partition-minority",
            "partition-majority",
            "partition-halves",
        ],
    ),
    (StormPart::OneWay, 0.4, &["one-way"]),
    (StormPart::Bridge, 0.3, &["partition-bridge"]),
    (StormPart::Hold, 0.7, &[]),
    (StormPart::Delay, 0.85, &["delay"]),
    (StormPart::Pause, 0.3, &["pause-one", "pause-leader"]),
    (StormPart::Kill, 0.6, &["kill"]),
    (StormPart::KillAll, 0.25, &["kill"]),
    (StormPart::KillAtSave, 0.0, &["kill"]),
    (StormPart::Rest, 0.3, &[]),
    (StormPart::LateConnection, 0.5, &["late-connection"]),
    (StormPart::Handover, 0.5, &["handover"]),
    (StormPart::MemberChange, 0.2, &["member-change"]),
];

/// The shortest stall of a connection, in a store whose `failover` takes this long, if that is known.
pub fn shortest_stall(failover: Option<Duration>) -> Duration {
    failover.map_or(Duration::from_secs(1), |it| it.max(Duration::from_millis(100)))
}

/// The parts of a fault, if it is a storm.
pub fn parts(fault: &FaultSpec) -> Option<&[StormPart]> {
    match &fault.kind {
        FaultKind::Storm { with } => Some(with),
        _ => None,
    }
}

/// The faults that a part amounts to. They are all of one family.
pub fn faults_of(part: StormPart) -> Vec<FaultSpec> {
    let names = PARTS.iter().filter(|row| row.0 == part).flat_map(|row| row.2);
    names.filter_map(|name| specs_named(name)).flatten().collect()
}

/// Whether a fault is a storm, a hold or a script, which the run composes of other faults as the load makes progress.
pub fn is_composite(fault: &FaultSpec) -> bool {
    matches!(
        fault.kind,
        FaultKind::Storm { .. } | FaultKind::Hold { .. } | FaultKind::Script(_)
    )
}

/// Returns one representative fault for each kind that a storm, a hold or a script injects. For any other fault, returns that
/// fault alone. The history records the injected faults under these families.
pub fn components(fault: &FaultSpec) -> Vec<FaultSpec> {
    let example = |part: &StormPart| faults_of(*part).into_iter().next();
    match (parts(fault), Hold::of(fault)) {
        (Some(parts), _) => {
            let mut parts = parts.to_vec();
            parts.sort_by_key(|part| *part != StormPart::Partition);
            parts.iter().filter_map(example).collect()
        }
        (_, Some(hold)) => {
            let own = (hold.point != HoldPoint::Nothing).then(|| fault.clone());
            own.into_iter().chain(hold.companions()).collect()
        }
        _ if fault.script().is_some() => {
            let mut seen = BTreeSet::new();
            fault.scripted().filter(|it| seen.insert(it.label())).collect()
        }
        _ => vec![fault.clone()],
    }
}

/// The parts that a storm of this run may draw.
pub fn allowed(config: &Settings, cluster: &ClusterSpec) -> Vec<StormPart> {
    let system = &config.system;
    let is_fair = |fault: &FaultSpec| {
        config.exclusions.permit(fault) && config.promises_recovery(fault) && cluster.cannot(fault).is_none()
    };
    let has_switch = cluster.can_hold_connections();
    let is_supported = |part: &StormPart| match part {
        StormPart::Hold | StormPart::Delay => has_switch,
        StormPart::LateConnection => has_switch && system.driver != DriverKind::StdinJson,
        StormPart::Handover => match system.deployment.faults_named(STEP_DOWN, config.nodes) {
            Some(actions) => actions.iter().all(is_fair),
            None => system.can_transfer(),
        },
        // Change the membership only in a lab cluster, because any other cluster may outlive the run.
        StormPart::MemberChange => system.can_change_members() && matches!(cluster, ClusterSpec::Lab(_)),
        // Most nodes written for Maelstrom keep everything in memory.
        StormPart::Kill | StormPart::KillAll | StormPart::KillAtSave => {
            system.driver != DriverKind::StdinJson
        }
        _ => true,
    };
    let all = PARTS.iter().map(|row| row.0).filter(is_supported);
    all.filter(|part| faults_of(*part).iter().all(is_fair)).collect()
}

/// Draws the parts of one storm from those that are `allowed`.
pub fn mix(allowed: &[StormPart], random: &mut ChaCha8Rng) -> Vec<StormPart> {
    let drawn = PARTS.iter().filter(|row| random.random_bool(row.1));
    drawn
        .map(|row| row.0)
        .filter(|part| allowed.contains(part))
        .collect()
}

impl Settings {
    /// Restricts each hold that `--nemesis` names to the faults that the system and the cluster allow, and drops the
    /// holds that cannot run without other faults.
    pub(super) fn fit_holds(&mut self, cluster: &ClusterSpec) {
        if self.plan.is_some() || !self.families.iter().flatten().any(|it| Hold::of(it).is_some()) {
            return;
        }
        let (mut parts, may_cut_power) = (allowed(self, cluster), simulates_disk(&self.system));
        parts.retain(|part| *part != StormPart::Partition || self.nodes >= 3 && self.may_fail_over());
        let may_cut_power = may_cut_power && !cluster.is_on_loopback();
        for family in &mut self.families {
            let fit = |fault: FaultSpec| match Hold::of(&fault) {
                Some(hold) => hold.fitted(&parts, may_cut_power).map(Hold::fault),
                None => Some(fault),
            };
            *family = std::mem::take(family).into_iter().filter_map(fit).collect();
        }
    }

    /// Whether a storm may choose the node of each request, and withhold writes. It may not if the workload or its check
    /// depends on sessions.
    pub(crate) fn follows_storms(&self) -> bool {
        self.workload.model() == "kv"
            && Consistency::named(self.consistency.as_deref()).is_ok_and(|it| it == Consistency::Linearizable)
    }

    /// Draws the parts of each storm that does not list its own.
    pub(super) fn mix_storms(&mut self, cluster: &ClusterSpec) -> Result<()> {
        let is_open = |fault: &FaultSpec| parts(fault).is_some_and(<[_]>::is_empty);
        if !self.families.iter().flatten().any(is_open) {
            return Ok(());
        }
        let with = mix(&allowed(self, cluster), &mut ChaCha8Rng::seed_from_u64(self.seed));
        if !with.contains(&StormPart::Partition) {
            bail!(
                "a storm needs partitions, which [scope] of system {} rules out: choose another fault",
                self.system.name
            );
        }
        let steps = self.plan.iter_mut().flat_map(|(_, plan)| &mut plan.steps);
        let faults = steps
            .map(|step| &mut step.fault)
            .chain(self.families.iter_mut().flatten());
        for fault in faults.filter(|fault| is_open(fault)) {
            fault.kind = FaultKind::Storm { with: with.clone() };
        }
        Ok(())
    }
}
