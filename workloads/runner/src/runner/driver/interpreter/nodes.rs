//! Chooses the nodes of a step.

use nemesis::fault::script::Step;
use nemesis::{NodeId, Target};

use super::{Chosen, Driver, RETRY, Stage};

impl Driver<'_> {
    /// The nodes of a name that a step has given, of a role, or of a node.
    pub(super) fn nodes_named(&self, stage: &Stage, name: &NodeId) -> Vec<NodeId> {
        let (deployment, meant) = (&self.run.config.system.deployment, stage.meant(name));
        match deployment.expand_roles(&Target::Named(meant.clone()), self.pacing.cluster.nodes.len()) {
            Target::Named(nodes) => nodes,
            _ => meant,
        }
    }

    /// Seeds the random choices of the next step.
    pub(super) fn turn_of(&self, stage: &Stage) -> u64 {
        (stage.seed).unwrap_or(self.number + ((stage.record.len() as u64) << 32))
    }

    async fn select(&self, stage: &Stage, target: &Target, turn: u64) -> Chosen {
        match target {
            Target::Named(names) => Ok(names.iter().flat_map(|it| self.nodes_named(stage, it)).collect()),
            Target::All => Ok(self.pacing.cluster.nodes.clone()),
            target => self
                .run
                .events
                .select(target, turn)
                .await
                .map_err(|error| format!("{error:#}")),
        }
    }

    /// The nodes that `at` and `not_at` leave.
    pub(super) async fn allowed(&self, stage: &Stage, step: &Step) -> Chosen {
        let turn = self.turn_of(stage);
        let mut nodes = self
            .select(stage, step.options.at.as_ref().unwrap_or(&Target::All), turn)
            .await?;
        if let Some(target) = &step.options.not_at {
            let excluded = self.select(stage, target, turn).await?;
            nodes.retain(|it| !excluded.contains(it));
        }
        Ok(nodes)
    }

    /// The allowed nodes of `target`. A step that is not optional waits for a leader.
    pub(super) async fn choose(&self, stage: &Stage, step: &Step, target: &Target) -> Chosen {
        let (end, turn) = (self.now() + self.limit_of(step), self.turn_of(stage));
        loop {
            let chosen = match (self.allowed(stage, step).await, target) {
                (Err(why), _) => Err(why),
                (Ok(mut allowed), Target::One) => {
                    allowed.retain(|node| self.may_strike(step, node));
                    let place = (self.run.config.seed as usize).wrapping_add(stage.record.len() * 7 / 3);
                    Ok(Vec::from_iter(
                        place.checked_rem(allowed.len()).map(|it| allowed[it].clone()),
                    ))
                }
                (Ok(allowed), Target::Leader) if step.options.optional => {
                    Ok(self.last_leader(stage, &allowed))
                }
                (Ok(allowed), target) => {
                    let nodes = self.select(stage, target, turn).await;
                    nodes.map(|nodes| nodes.into_iter().filter(|it| allowed.contains(it)).collect())
                }
            };
            let chosen = chosen.and_then(|it| {
                if it.is_empty() {
                    Err(format!("no node fits `{target}`"))
                } else {
                    Ok(it)
                }
            });
            let may_change =
                target.needs_leader() || step.options.not_at.as_ref().is_some_and(Target::needs_leader);
            if chosen.is_ok()
                || !may_change
                || step.options.optional
                || self.now() >= end
                || self.is_cut_short(stage)
            {
                return chosen;
            }
            self.sleep_until(self.now() + RETRY).await;
        }
    }

    /// Whether the user's exclusions let the fault of `step`, if it has one, hit `node`.
    fn may_strike(&self, step: &Step, node: &NodeId) -> bool {
        let mut leaders = self.run.observer.leaders().into_iter();
        let is_leader = leaders.any(|place| self.pacing.cluster.nodes[place] == *node);
        let fault = step.verb.fault(Target::One, &[]);
        fault.is_none_or(|it| self.run.config.exclusions.permit_at(&it, node, is_leader))
    }

    /// The one of the `allowed` nodes that has last claimed the highest term, without asking them.
    fn last_leader(&self, stage: &Stage, allowed: &[NodeId]) -> Vec<NodeId> {
        let (observer, places) = (&self.run.observer, self.places(allowed));
        let leaders = observer.leaders().into_iter().filter(|it| places.contains(it));
        let writers = Vec::from_iter(observer.writers(stage.mark.at.saturating_sub(RETRY)));
        let only_writer = writers
            .first()
            .filter(|it| writers.len() == 1 && places.contains(it));
        let leader = leaders
            .max_by_key(|it| observer.claim(*it).and_then(|it| it.term))
            .or(only_writer.copied());
        Vec::from_iter(leader.map(|it| self.pacing.cluster.nodes[it].clone()))
    }

    pub(super) fn places(&self, nodes: &[NodeId]) -> Vec<usize> {
        let cluster = &self.pacing.cluster.nodes;
        (0..cluster.len())
            .filter(|place| nodes.contains(&cluster[*place]))
            .collect()
    }
}
