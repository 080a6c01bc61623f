//! Periodic work: expiry, flapping and rolling restarts.

use std::time::{Duration, Instant};

use super::{AGAIN, Active, Nemesis};
use crate::fault::FaultKind;
use crate::fault::effect::ProcessChange;
use crate::fault::node::NodeId;
use crate::fault::record::FaultId;

impl Nemesis {
    /// Does the work that is due: undoes expired faults, toggles flapping links and crash loops, continues rolling
    /// restarts, reapplies link rules that a restarted node lost, and detects crashes. Returns the time until more
    /// work is due, if any is scheduled.
    ///
    /// Call it often, or use a [`Ticker`](crate::Ticker).
    pub fn tick(&mut self) -> Option<Duration> {
        if let Err(error) = self.notice_removals() {
            self.trouble(format!("could not end the faults of removed containers: {error}"));
        }
        // Detect crashes before enforcing, which would hide the crash of a node that is about to be killed.
        self.notice_crashes();
        let now = Instant::now();
        for id in self.ids(|active| active.until.is_some_and(|until| until <= now)) {
            self.end(id);
        }
        self.restart_due(now);
        if self.backend.forgot_links() {
            self.laid = None;
        }
        let differs = self.laid.as_ref() != Some(&self.desired_links())
            || self.has_rhythm()
            || self.is_owed_a_start()
            || self.is_caller_due_to_start()
            || self.is_supervised_due_to_start();
        if differs && self.again.is_none_or(|again| again <= now) {
            self.again = None;
            if let Err(error) = self.enforce() {
                self.again = Some(Instant::now() + AGAIN);
                self.trouble(format!("could not enforce the active faults: {error}"));
            }
        }
        self.next_due()
    }

    fn restart_due(&mut self, now: Instant) {
        let mut due = Vec::new();
        for active in &mut self.active {
            let id = active.entry.id;
            active.restarts.retain(|(at, node)| {
                let later = *at > now;
                if !later {
                    due.push((id, node.clone()));
                }
                later
            });
        }
        for (id, node) in due {
            match self.restart(&node) {
                Ok(seen) => {
                    if let Some(active) = self.find_mut(id) {
                        active.later.extend(seen);
                    }
                }
                Err(error) => self.trouble(format!("could not restart {node}: {error}")),
            }
        }
        let is_finished = |active: &Active| {
            matches!(active.kind, FaultKind::Restart { .. })
                && active.restarts.is_empty()
                && active.until.is_none()
        };
        for id in self.ids(is_finished) {
            self.end(id);
        }
    }

    /// Undoes an expired fault. A failure is reported, and retried later.
    fn end(&mut self, id: FaultId) {
        if let Err(error) = self.undo(id) {
            self.trouble(format!("could not undo {id}: {error}"));
        }
    }

    fn has_rhythm(&self) -> bool {
        let loops = |change: &ProcessChange| matches!(change, ProcessChange::CrashLoop { .. });
        self.desired()
            .any(|active| active.entry.effect.processes.values().any(loops))
    }

    /// Whether a node exited because of a disk fault and can now be restarted.
    fn is_owed_a_start(&self) -> bool {
        let ended = |node: &&NodeId| self.held.contains_key(*node) && !self.damaged.contains(*node);
        let mut repaired_disks = self.repaired_disks.keys().filter(ended);
        repaired_disks.any(|node| !self.has_failing_disk(node) && self.desired_state(node).is_none())
    }

    fn next_due(&self) -> Option<Duration> {
        let now = Instant::now();
        let mut due = Vec::new();
        for active in &self.active {
            due.extend(active.until.map(|until| until.saturating_duration_since(now)));
            due.extend(
                active
                    .restarts
                    .first()
                    .map(|(at, _)| at.saturating_duration_since(now)),
            );
            let elapsed = active.elapsed();
            due.extend(
                active
                    .entry
                    .effect
                    .rhythm
                    .map(|rhythm| rhythm.until_change(elapsed)),
            );
            for change in active.entry.effect.processes.values() {
                if let ProcessChange::CrashLoop { rhythm } = change {
                    due.push(rhythm.until_change(elapsed));
                }
            }
        }
        due.into_iter().min()
    }
}
