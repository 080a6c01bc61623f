//! Brings about the situation of a hold: an election, a snapshot transfer, a restart or an operator action.

use std::time::Duration;

use nemesis::fault::script::{Condition, Point, Verb};
use nemesis::fault::{During, Event, StormPart, Trigger};
use nemesis::{Direction, FaultKind, FaultSpec, NodeId, Shape, Target};
use ordeal_model::System;

use super::Driver;
use super::interpreter::Stage;
use super::storm::Storm;
use crate::config::hold::Hold;

/// A guess at what a node logs while it receives a snapshot, but not while it takes its own.
const TRANSFER: &str =
    r#"(?i)(install|appl[yi]|receiv|restor|load|incoming)[^"]{0,40}snapshot|\b(re)?sync\b"#;
/// The number of acknowledged writes after which the situation `During::Load` counts as having happened. Also the
/// initial guess of how many writes a node must miss to need a snapshot.
pub(super) const WRITES: u64 = 300;
/// The longest wait for those writes.
const WRITES_WITHIN: Duration = Duration::from_secs(8);

/// A situation that is ready to begin, or has begun.
pub(super) struct Situation {
    during: During,
    /// The node that the situation is about. In an election, this is the old leader.
    pub(super) node: usize,
    /// Its steps. Healing their kill or partition starts the restart or the snapshot transfer.
    stage: Stage,
    /// The number of acknowledged writes at which the load alone counts as having happened.
    writes: u64,
}

/// The pattern of the log line that shows a snapshot transfer. The guess is used only if the system file names no line,
/// because it can match an unrelated one. A hold would then stop waiting before the snapshot has arrived.
fn transfer_pattern(system: &System) -> String {
    (system.snapshot_log.as_deref()).map_or(TRANSFER.to_owned(), regex_lite::escape)
}

impl Driver<'_> {
    pub(super) fn target_of(&self, nodes: impl IntoIterator<Item = usize>) -> Target {
        Target::Named(Vec::from_iter(
            nodes
                .into_iter()
                .map(|node| self.pacing.cluster.nodes[node].clone()),
        ))
    }

    pub(super) fn all_but(&self, node: usize) -> impl Iterator<Item = usize> + use<> {
        (0..self.pacing.cluster.nodes.len()).filter(move |other| *other != node)
    }

    pub(super) fn place_of(&self, node: &NodeId) -> usize {
        let place = self.pacing.cluster.nodes.iter().position(|it| it == node);
        place.expect("only the cluster's nodes are watched")
    }

    /// The operator action `name`. It runs on `node` if the system file does not define it, or
    /// if its target is `One`, `Minority` or `Followers`. Otherwise it keeps the target from the system file.
    pub(super) fn action_at(&self, name: &str, node: usize) -> FaultSpec {
        let config = self.run.config;
        let of_file = config
            .system
            .deployment
            .faults
            .get(name)
            .and(config.system.deployment.faults_named(name, config.nodes));
        let built_in = FaultKind::Action {
            name: name.to_owned(),
            target: Target::One,
        };
        let mut fault = of_file
            .and_then(|mut faults| faults.pop())
            .unwrap_or(built_in.into());
        if let Some(target @ (Target::One | Target::Minority | Target::Followers)) = fault.kind.target_mut() {
            *target = self.target_of([node]);
        }
        fault
    }

    pub(super) async fn restart(&mut self, target: Target) {
        let mut stage = Stage::seeded(self.number);
        self.attempt_step(&mut stage, Verb::Kill(target)).await;
        self.heal_all(&mut stage).await;
    }

    /// Waits for this many more acknowledged writes, for a limited time.
    pub(super) async fn await_more_writes(&self, storm: &Storm, count: u64) {
        let enough = self.run.observer.acknowledged() + count;
        self.await_condition(&storm.stage, WRITES_WITHIN, || {
            self.run.observer.acknowledged() >= enough
        })
        .await;
    }

    /// Sets up a situation: kills `node` before a restart, or partitions it until it has fallen behind before a
    /// snapshot transfer. Call this before arming the hold, so that the hold catches none of these steps.
    pub(super) async fn prepare(
        &mut self,
        storm: &Storm,
        hold: &Hold,
        during: &During,
        node: usize,
    ) -> Situation {
        let mut stage = Stage::seeded(self.number);
        match during {
            During::Restart => {
                self.attempt_step(&mut stage, Verb::Kill(self.target_of([node])))
                    .await;
            }
            During::Snapshot => {
                let shape = Shape::One(Some(self.pacing.cluster.nodes[node].clone()));
                let direction = Direction::Both;
                self.attempt_step(&mut stage, FaultKind::Partition { shape, direction })
                    .await;
                self.await_more_writes(storm, self.missed_writes).await;
                // Restart the other nodes, to force a snapshot transfer. Many systems keep a long log in memory, but
                // after a restart have only the entries since their last snapshot.
                if hold.uses(StormPart::Kill) && !self.is_cut_short(&storm.stage) {
                    self.restart(self.target_of(self.all_but(node))).await;
                    self.await_more_writes(storm, 1).await;
                }
            }
            _ => {}
        }
        Situation {
            during: during.clone(),
            node,
            stage,
            writes: u64::MAX,
        }
    }

    /// Begins a situation, and returns without waiting for it.
    pub(super) async fn begin(&mut self, storm: &mut Storm, situation: &mut Situation) {
        let (node, stage) = (situation.node, &mut situation.stage);
        let event = match &situation.during {
            During::Snapshot => Event::Log {
                pattern: transfer_pattern(&self.run.config.system),
            },
            During::Restart => Event::Rejoin,
            During::Election => {
                let round = storm.rounds.first(node);
                return self.begin_round(storm, &round).await;
            }
            During::Action(name) => {
                self.attempt_step(stage, self.action_at(name, node).kind).await;
                return;
            }
            During::Load => {
                situation.writes = self.run.observer.acknowledged() + WRITES;
                return;
            }
        };
        let mut trigger = Trigger::new(event);
        trigger.node = self.target_of([node]);
        self.attempt_step(stage, Verb::Arm(Point::Event(trigger.into())))
            .await;
        self.heal_all(stage).await;
    }

    pub(super) fn has_happened(&self, storm: &Storm, situation: &Situation) -> bool {
        let observer = &self.run.observer;
        let stage = &situation.stage;
        match situation.during {
            During::Load => observer.acknowledged() >= situation.writes,
            During::Snapshot | During::Restart if stage.is_armed() => stage.fired().is_some(),
            During::Action(_) if stage.action_began().is_some() => stage.has_finished_action(),
            _ => (observer.writers(storm.since).iter()).any(|node| !storm.rounds.behind.contains(node)),
        }
    }

    /// Waits until the situation has happened, `is_enough` returns true, or a timeout passes.
    pub(super) async fn await_situation(
        &self,
        storm: &Storm,
        situation: &Situation,
        is_enough: impl Fn() -> bool,
    ) {
        let limit = storm.timeout(self.pacing.schedule.limit).min(WRITES_WITHIN * 2);
        let timeout = match situation.during {
            During::Election => limit,
            During::Snapshot | During::Restart => limit + self.pacing.cluster.startup,
            _ => WRITES_WITHIN / 2,
        };
        self.await_condition(&storm.stage, timeout, || {
            is_enough() || self.has_happened(storm, situation)
        })
        .await;
    }

    /// Undoes the faults of a situation. If the situation is an operator action, also waits for the action and records
    /// it. The action is allowed to fail if a node `was_held`.
    pub(super) async fn finish_situation(
        &mut self,
        storm: &mut Storm,
        mut situation: Situation,
        was_held: bool,
    ) {
        self.heal(storm).await;
        if was_held {
            situation
                .stage
                .interrupt_action(&self.pacing.cluster.nodes, "a hold");
        }
        self.attempt_step(&mut situation.stage, Verb::Await(Condition::Action))
            .await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_line_of_the_system_file_shows_a_transfer() {
        let etcd = System::find("etcd").expect("built in");
        let pattern = regex_lite::Regex::new(&transfer_pattern(&etcd)).expect("a valid pattern");
        assert!(pattern.is_match("7a22 [commit: 452] restored snapshot [index: 452, term: 4]"));
        assert!(!pattern.is_match("read indexes queueing up and waiting to be in sync with leader"));
    }
}
