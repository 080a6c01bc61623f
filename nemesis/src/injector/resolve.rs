//! Decides whether a fault is supported, and which nodes and links it affects.

use super::{LEADER_TIMEOUT, Nemesis, NemesisError};
use crate::backend::Unsupported;
use crate::fault::effect::Effect;
use crate::fault::node::NodeId;
use crate::fault::target::Target;
use crate::fault::{Ability, ClientFault, FaultKind, FaultSpec, MembershipChange};
use crate::plan::FaultPlan;

impl Nemesis {
    /// Whether faults that need `ability` can be applied here.
    ///
    /// # Errors
    /// The reason why they cannot.
    pub fn can(&self, ability: Ability) -> Result<(), Unsupported> {
        if ability != Ability::Membership {
            return self.backend.can(ability);
        }
        let changes = [
            MembershipChange::Add,
            MembershipChange::Remove,
            MembershipChange::Transfer,
        ];
        let [add, remove, transfer] = changes.map(|change| self.can_change_member(change));
        add.or_else(|why| remove.or(transfer).map_err(|_| why))
    }

    /// Whether this fault can be applied here.
    pub fn supports(&self, fault: &FaultSpec) -> Result<(), Unsupported> {
        match &fault.kind {
            _ if fault.trigger.is_some() => Err(Unsupported::new(
                "the nemesis alone does not wait for events",
                "run the plan with `workloads run --plan`",
            )),
            FaultKind::Storm { .. } => Err(Unsupported::new(
                "a storm follows the progress of a load, which the nemesis alone does not have",
                "use `workloads run --nemesis storm`",
            )),
            FaultKind::Script(_) => Err(Unsupported::new(
                "a script follows the progress of a load, which the nemesis alone does not have",
                "run the plan with `workloads run --plan`",
            )),
            FaultKind::Hold { .. } => self.can_hold(&fault.kind),
            FaultKind::Action { name, .. } => self.can_act(name),
            FaultKind::Damage { files: Some(_), .. } if !self.backend.selects_files() => {
                Err(Unsupported::new(
                    format!(
                        "the {} backend cannot select files by a pattern",
                        self.backend.name()
                    ),
                    "remove `files`, or run the cluster in the lab",
                ))
            }
            FaultKind::Membership { change, .. } => self.can_change_member(*change),
            FaultKind::Clients { clients, .. } => self.can_reach_clients(*clients),
            FaultKind::Stop { .. } => self.can_stop(1),
            FaultKind::Upgrade { .. } | FaultKind::Downgrade { .. } => self.can_stop(2),
            FaultKind::Links { link, .. } => self.backend.can_degrade(link),
            kind => self.can(kind.needs()),
        }
    }

    /// Checks that every step of a plan is supported here and would have an effect.
    ///
    /// # Errors
    /// Every step that cannot run. Nothing is applied.
    pub fn check_plan(&self, plan: &FaultPlan) -> Result<(), NemesisError> {
        let mut wrong: Vec<String> = Vec::new();
        for (number, step) in (1..).zip(&plan.steps) {
            // Any node can stand in for the leader when validating a step.
            let leader = self.backend.nodes().first();
            let why = match self.supports(&step.fault) {
                Err(why) => why.to_string(),
                Ok(()) => {
                    match Effect::resolve(
                        &step.fault.kind,
                        &self.nodes_for(&step.fault.kind),
                        leader,
                        &mut self.rng(),
                    ) {
                        Err(error) => error.to_string(),
                        Ok(_) => continue,
                    }
                }
            };
            wrong.push(format!("\n  step {number}, {}: {why}", step.fault));
        }
        if wrong.is_empty() {
            return Ok(());
        }
        Err(NemesisError::Plan(wrong))
    }

    /// The current leader, if the cluster reports one.
    pub fn leader(&self) -> Option<NodeId> {
        self.admin.as_ref()?.leader(LEADER_TIMEOUT)
    }

    /// The nodes that `target` selects now.
    ///
    /// # Errors
    /// If it names unknown nodes, or needs a leader and none is known.
    pub fn select(&self, target: &Target) -> Result<Vec<NodeId>, NemesisError> {
        let leader = target.needs_leader().then(|| self.leader()).flatten();
        let nodes = match target {
            Target::Named(_) => self.backend.nodes().to_vec(),
            _ => self.members(),
        };
        Ok(target.resolve(&nodes, leader.as_ref(), &mut self.rng())?)
    }

    /// What `fault` would do if it were applied now.
    pub(crate) fn resolve(&self, fault: &FaultSpec) -> Result<(Effect, String), NemesisError> {
        self.effect_for(&self.narrow(fault)?)
    }

    /// Checks that `fault` is supported. For kinds that only some nodes qualify for (upgrades, downgrades and client
    /// faults), also resolves the target among those nodes.
    pub(super) fn narrow(&self, fault: &FaultSpec) -> Result<FaultKind, NemesisError> {
        let ability = fault.kind.needs();
        self.supports(fault)
            .map_err(|why| NemesisError::Unsupported { ability, why })?;
        let mut kind = fault.kind.clone();
        match &mut kind {
            FaultKind::Upgrade { target } | FaultKind::Downgrade { target } => {
                *target = Target::Named(self.select_movable(&fault.kind, target)?);
            }
            FaultKind::Clients { target, clients } => {
                let proxied: Vec<NodeId> = match clients {
                    ClientFault::LostReplyToNode => self.members(),
                    _ => self.proxies.keys().cloned().collect(),
                };
                let leader = target.needs_leader().then(|| self.leader()).flatten();
                *target = Target::Named(target.resolve(&proxied, leader.as_ref(), &mut self.rng())?);
            }
            _ => {}
        }
        Ok(kind)
    }

    pub(super) fn effect_for(&self, kind: &FaultKind) -> Result<(Effect, String), NemesisError> {
        let leader = kind.needs_leader().then(|| self.leader()).flatten();
        Ok(Effect::resolve(
            kind,
            &self.nodes_for(kind),
            leader.as_ref(),
            &mut self.rng(),
        )?)
    }
}
