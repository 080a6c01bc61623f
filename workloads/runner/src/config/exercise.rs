//! The settings of the workload `exercise`, whose faults and scenarios come between two dumps of an idle store.

use anyhow::{Result, ensure};
use nemesis::fault::MembershipChange;
use nemesis::{Exclusions, FaultKind, FaultSpec, Target};
use ordeal_model::{AnyWorkload, CustomKind, Durability, Script, System};

/// The most sequences that are sent at once.
const MOST_CLIENTS: usize = 8;

/// The names of its default faults.
pub(super) fn usual_faults(system: &System, nodes: usize, is_lab: bool) -> Vec<&str> {
    let is_kept = system.uses_disk() || !is_lab;
    let mut names = Vec::new();
    if let Some(listed) = system.exercise.as_ref().and_then(|it| it.faults.as_ref()) {
        names.extend(listed.iter().map(String::as_str));
    } else {
        let actions = system
            .deployment
            .faults
            .iter()
            .filter(|(_, it)| !matches!(it.kind, CustomKind::Damage(..)));
        names.extend(
            (is_kept && system.defaults.durability == Durability::Acknowledged).then_some("kill-all"),
        );
        names.extend(is_kept.then_some("stop"));
        names.extend(actions.map(|(name, _)| name.as_str()));
        names.extend(["power-failure", "wipe"].into_iter().filter(|_| is_lab));
    }
    names.retain(|name| nodes > 1 || *name != "wipe");
    names
}

/// Whether a fault makes a node fetch all data from the others.
pub(crate) fn rebuilds(fault: &FaultSpec) -> bool {
    matches!(
        fault.kind,
        FaultKind::Wipe { .. }
            | FaultKind::Membership {
                change: MembershipChange::Replace,
                ..
            }
    )
}

/// The fault of a family that leaves the least to hide a difference behind.
fn representative(family: &[FaultSpec], exclusions: &Exclusions) -> Option<FaultSpec> {
    let best = family
        .iter()
        .find(|it| rebuilds(it) || it.kind.target() == Some(&Target::All));
    let fault = best.or(family.first())?.clone();
    let mut of_all = fault.clone();
    if let FaultKind::Stop { target } | FaultKind::Upgrade { target } = &mut of_all.kind
        && !matches!(target, Target::Named(_))
    {
        *target = Target::All;
    }
    Some(if exclusions.permit(&of_all) { of_all } else { fault })
}

impl super::Settings {
    /// Leaves one fault in each family, and refuses what the workload cannot do.
    pub(super) fn adapt_to_exercise(&mut self) -> Result<()> {
        if self.workload != AnyWorkload::Exercise {
            ensure!(self.script.is_none(), "--script requires --workload exercise");
            return Ok(());
        }
        ensure!(
            self.placement.endpoints.is_empty() && self.placement.pods.selector.is_none(),
            "the exercise workload sends arbitrary requests, so it runs only on a cluster that Ordeal starts"
        );
        ensure!(
            self.weights.is_empty() && self.reserve.is_empty() && self.phases.is_empty(),
            "the exercise workload draws its own requests: remove --weights, --reserve and --phases"
        );
        let faults = match (&self.script, &self.plan) {
            (Some(_), _) if self.is_stall_control => Vec::new(),
            (Some(path), _) => Script::read(path)?.faults().cloned().collect(),
            (None, Some(_)) => self.families.concat(),
            (None, None) => Vec::from_iter(
                self.families
                    .iter()
                    .filter_map(|it| representative(it, &self.exclusions)),
            ),
        };
        self.families.clear();
        // Each family needs only one of its faults.
        self.left_out
            .retain(|it| !it.fault().is_some_and(|name| name.ends_with(" leader")));
        for fault in faults {
            let is_step = [
                "kill",
                "restart",
                "stop",
                "power-failure",
                "upgrade",
                "action",
                "script",
            ]
            .contains(&fault.kind.name());
            ensure!(
                fault.trigger.is_none() && (is_step || rebuilds(&fault) && self.nodes > 1),
                "the exercise workload cannot use `{fault}`: it compares an idle store across kill, stop, \
                 power-failure, upgrade, an action, the wipe of a replica, or a scenario"
            );
            if !self.families.concat().contains(&fault) {
                self.families.push(vec![fault]);
            }
        }
        self.concurrency = if self.system.is_embedded() {
            1
        } else {
            self.concurrency.min(MOST_CLIENTS)
        };
        Ok(())
    }
}
