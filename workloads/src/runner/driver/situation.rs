//! Brings about the situation of a hold: an election, a snapshot transfer, a restart or an operator action.

use std::time::Duration;

use nemesis::fault::{During, Event, StormPart, Trigger};
use nemesis::{Applied, Direction, FaultKind, Shape, Target};

use super::Driver;
use super::actions::Action;
use super::storm::Storm;
use crate::config::hold::Hold;
use crate::runner::events::Watcher;
use crate::system::System;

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
    /// The kill or partition that keeps the node away. Undoing it starts the restart or the snapshot transfer.
    absence: Option<Applied>,
    /// The signal that the situation has happened. An election has none: it is detected by a write that the new
    /// majority acknowledges.
    sign: Option<Sign>,
}

enum Sign {
    Event(Watcher),
    Action(Box<Action>),
    /// The total number of acknowledged writes to wait for.
    Writes(u64),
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

    /// Injects a fault, and returns its record.
    pub(super) async fn inject_now(&mut self, fault: FaultKind) -> Option<Applied> {
        Some(self.apply(&fault.into(), self.number, self.now()).await?.0)
    }

    /// Undoes `fault`, if there is one, and announces that its nodes have returned, so that the load rereads keys
    /// through them.
    pub(super) async fn bring_back(&self, fault: Option<Applied>) {
        if let Some(fault) = fault {
            self.undo(fault.id).await;
            self.run.events.ended(&fault.effect);
        }
    }

    pub(super) async fn restart(&mut self, target: Target) {
        let kill = self.inject_now(FaultKind::Kill { target }).await;
        self.bring_back(kill).await;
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
        let absence = match during {
            During::Restart => {
                self.inject_now(FaultKind::Kill {
                    target: self.target_of([node]),
                })
                .await
            }
            During::Snapshot => {
                let shape = Shape::One(Some(self.pacing.cluster.nodes[node].clone()));
                let cut = self
                    .inject_now(FaultKind::Partition {
                        shape,
                        direction: Direction::Both,
                    })
                    .await;
                self.await_more_writes(storm, self.missed_writes).await;
                // Restart the other nodes, to force a snapshot transfer. Many systems keep a long log in memory, but
                // after a restart have only the entries since their last snapshot.
                if hold.uses(StormPart::Kill) && !self.is_cut_short(&storm.stage) {
                    self.restart(self.target_of(self.all_but(node))).await;
                    self.await_more_writes(storm, 1).await;
                }
                cut
            }
            _ => None,
        };
        Situation {
            during: during.clone(),
            node,
            absence,
            sign: None,
        }
    }

    /// Begins a situation, and returns without waiting for it.
    pub(super) async fn begin(&mut self, storm: &mut Storm, situation: &mut Situation) {
        let node = situation.node;
        situation.sign = match &situation.during {
            During::Election => {
                let round = storm.rounds.first(node);
                self.begin_round(storm, &round).await;
                None
            }
            During::Snapshot => {
                let pattern = transfer_pattern(&self.run.config.system);
                self.watch_node(Event::Log { pattern }, node).await
            }
            During::Restart => self.watch_node(Event::Rejoin, node).await,
            During::Action(name) => self
                .begin_action_of(self.action_at(name, node), self.number, self.now())
                .await
                .map(|it| Sign::Action(it.into())),
            _ => Some(Sign::Writes(self.run.observer.acknowledged() + WRITES)),
        };
        self.bring_back(situation.absence.take()).await;
    }

    async fn watch_node(&self, event: Event, node: usize) -> Option<Sign> {
        let mut trigger = Trigger::new(event);
        trigger.node = self.target_of([node]);
        self.run
            .events
            .watch(&trigger, self.number)
            .await
            .ok()
            .map(Sign::Event)
    }

    pub(super) fn has_happened(&self, storm: &Storm, situation: &Situation) -> bool {
        let observer = &self.run.observer;
        match &situation.sign {
            Some(Sign::Event(watcher)) => watcher.fired().is_some(),
            Some(Sign::Action(action)) => action.is_finished(),
            Some(Sign::Writes(enough)) => observer.acknowledged() >= *enough,
            None => observer
                .writers(storm.since)
                .iter()
                .any(|node| !storm.rounds.behind.contains(node)),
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
    pub(super) async fn finish_situation(&mut self, storm: &mut Storm, situation: Situation, was_held: bool) {
        self.heal(storm).await;
        if let Some(Sign::Action(action)) = situation.sign {
            self.end_action(Some(*action), was_held.then_some("a hold")).await;
        }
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
