//! The step that makes a chosen node the leader.

use std::time::Duration;

use nemesis::fault::script::{Step, Verb};
use nemesis::{NodeId, Target};

use super::stage::Mark;
use super::{Driver, Stage};
use crate::config::storm::STEP_DOWN;

/// The least time that the nodes get to agree on a leader before the next try.
const SETTLE: Duration = Duration::from_secs(1);

impl Driver<'_> {
    /// Asks for a handover if the system file has one. Otherwise cuts off one leader after another, until the node wins an
    /// election.
    pub(super) async fn lead(
        &mut self,
        stage: &mut Stage,
        step: &Step,
        nodes: &[NodeId],
    ) -> Result<(), String> {
        let [wanted] = self.places(nodes)[..] else {
            return Err("it needs exactly one node".to_owned());
        };
        let (observer, limit) = (self.run.observer.clone(), self.limit_of(step));
        let end = self.now() + limit;
        let only_leader = || {
            observer
                .leaders()
                .first()
                .copied()
                .filter(|_| observer.leaders().len() == 1)
        };
        loop {
            let left = end.saturating_sub(self.now());
            self.await_condition(stage, left, || only_leader().is_some())
                .await;
            match only_leader() {
                Some(leader) if leader == wanted => break,
                Some(leader) if self.now() < end && !self.is_cut_short(stage) => {
                    self.depose(stage, leader, wanted, end).await?;
                }
                _ => {
                    return Err(format!(
                        "{} did not become the leader in {limit:.0?}. If that takes longer, increase `within`",
                        nodes[0]
                    ));
                }
            }
        }
        stage.mark = Mark::new(self.now(), &observer);
        Ok(())
    }

    async fn depose(
        &mut self,
        stage: &Stage,
        leader: usize,
        wanted: usize,
        end: Duration,
    ) -> Result<(), String> {
        let observer = self.run.observer.clone();
        let mut own = Stage::seeded(self.turn_of(stage));
        let step = Step::from(Verb::Lead(Target::One));
        if self.run.config.system.can_transfer() {
            self.inject_step(&mut own, &step, self.action_at(STEP_DOWN, wanted).kind)
                .await?;
            self.await_condition(stage, SETTLE, || observer.leaders().contains(&wanted))
                .await;
            return Ok(());
        }
        let mut others = self.pacing.cluster.nodes.clone();
        let alone = Target::Named(vec![others.remove(leader)]);
        let cut = Verb::Isolate(Target::One)
            .fault(alone, &others)
            .expect("an isolation is a fault");
        self.inject_step(&mut own, &step, cut).await?;
        let has_successor = || observer.leaders().iter().any(|it| *it != leader);
        self.await_condition(stage, end.saturating_sub(self.now()), has_successor)
            .await;
        self.undo_faults(&mut own, true, |_| true).await;
        // The old leader must catch up, or it could not vote for the next one.
        let healed = self.now();
        let has_settled = || !observer.leaders().contains(&leader) && observer.has_served(healed);
        self.await_condition(stage, SETTLE, has_settled).await;
        Ok(())
    }
}
