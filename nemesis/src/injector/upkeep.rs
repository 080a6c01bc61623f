//! What must be done between faults: expiries, rhythms, rolling restarts, crashes.

use super::*;

/// How long a node may take to end for an error of its disk.
const LAST_WORDS: Duration = Duration::from_secs(2);

impl Nemesis {
    /// Does what is due: undoes faults whose time is over, turns flapping links
    /// and crash loops, restarts the next of a rolling restart, lays rules again
    /// where a node came back without them, and notices nodes that died by
    /// themselves. Returns how long nothing more is due, if anything ever is.
    ///
    /// Whoever owns the nemesis calls it often, or has a
    /// [`Ticker`](crate::Ticker) do so.
    pub fn tick(&mut self) -> Option<Duration> {
        if let Err(error) = self.notice_removals() {
            self.trouble(format!("ending the faults of removed containers: {error}"));
        }
        // Before anything is enforced: who is to be dead anyway would not be seen to have died by itself.
        self.notice_crashes();
        let now = Instant::now();
        let over: Vec<FaultId> = self
            .active
            .iter()
            .filter(|active| active.until.is_some_and(|until| until <= now))
            .map(|active| active.entry.id)
            .collect();
        for id in over {
            self.end(id);
        }
        self.restart_due(now);
        if self.backend.forgot_links() {
            self.laid = None;
        }
        let differs =
            self.laid.as_ref() != Some(&self.desired_links()) || self.has_rhythm() || self.is_owed_a_start();
        if differs && self.again.is_none_or(|again| again <= now) {
            self.again = None;
            if let Err(error) = self.enforce() {
                self.again = Some(Instant::now() + AGAIN);
                self.trouble(format!("enforcing what is desired: {error}"));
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
                    let active = self.active.iter_mut().find(|active| active.entry.id == id);
                    active
                        .into_iter()
                        .for_each(|active| active.later.extend(seen.clone()));
                }
                Err(error) => self.trouble(format!("restarting {node}: {error}")),
            }
        }
        let is_finished = |active: &&Active| {
            matches!(active.entry.fault, Fault::Restart { .. })
                && active.restarts.is_empty()
                && active.until.is_none()
        };
        let finished: Vec<FaultId> = self
            .active
            .iter()
            .filter(is_finished)
            .map(|active| active.entry.id)
            .collect();
        for id in finished {
            self.end(id);
        }
    }

    /// Undoes what is over; what cannot be undone now is tried again in a while.
    fn end(&mut self, id: FaultId) {
        if let Err(error) = self.undo(id) {
            self.trouble(format!("undoing {id}: {error}"));
        }
    }

    fn has_rhythm(&self) -> bool {
        let loops = |change: &ProcessChange| matches!(change, ProcessChange::CrashLoop { .. });
        self.desired()
            .any(|active| active.entry.effect.processes.values().any(loops))
    }

    /// Whether a node ended for what was done to its disk, and nothing hinders it any more.
    fn is_owed_a_start(&self) -> bool {
        let ended = |node: &&NodeId| self.held.contains_key(*node) && !self.damaged.contains(*node);
        let mut mended = self.mended.keys().filter(ended);
        mended.any(|node| !self.has_failing_disk(node) && self.desired_state(node).is_none())
    }

    /// Tells of nodes that died by themselves. Who had reason to, by what we did to its disk, is no crash: it is
    /// ours to start again, with the next thing that is enforced.
    pub(super) fn notice_crashes(&mut self) {
        for node in self.backend.nodes().to_vec() {
            // A member that lags may turn it away for what it remembers of the one before.
            if self.is_outside(&node) {
                continue;
            }
            match self.backend.state(&node) {
                Ok(state @ NodeState::Dead { asked: false, .. })
                    if self.held.get(&node).is_none_or(|held| held.is_alive()) =>
                {
                    self.notice_death(&node, state);
                }
                Ok(state) if state.is_alive() && self.is_to_be_dead(&node) => self.kill_again(&node),
                Ok(NodeState::Running) => {
                    self.crashed.remove(&node);
                    self.ended.remove(&node);
                    // Whoever started it: from now on its end is its own. Who was paused may only seem to run.
                    let was_dead = self.held.get(&node).is_some_and(|state| !state.is_alive());
                    if was_dead && self.desired_state(&node).is_none() {
                        self.held.remove(&node);
                    }
                    // Who lives as long as this has got over it. Who was not looked at for a while may have died at
                    // any moment of it, so that the time of this look says nothing.
                    if self
                        .mended
                        .get(&node)
                        .is_some_and(|at| at.elapsed() >= LAST_WORDS)
                    {
                        self.mended.remove(&node);
                    }
                }
                _ => {}
            }
        }
    }

    /// Tells of a node that died by itself, if this one did and nobody was told yet.
    pub(super) fn notice_death(&mut self, node: &NodeId, state: NodeState) {
        let NodeState::Dead { asked: false, status } = state else {
            return;
        };
        if self.crashed.contains_key(node) || self.is_outside(node) {
            return;
        }
        let node = node.clone();
        if let Some((reason, certain)) = self.reason_to_end(&node, status) {
            self.held.entry(node.clone()).or_insert(KILLED);
            // Who was paused is held so still, and is seen dead at every look.
            if !self.ended.insert(node.clone()) {
                return;
            }
            let reason = reason.to_owned();
            self.tell(&Record::Ended {
                node,
                status,
                reason,
                certain,
            });
            return;
        }
        self.crashed.insert(node.clone(), state);
        self.tell(&Record::Crashed { node, status });
    }

    /// Whether a fault wants it dead, and it was killed for that.
    fn is_to_be_dead(&self, node: &NodeId) -> bool {
        let is_dead = |state: &NodeState| !state.is_alive();
        self.held.get(node).is_some_and(is_dead) && self.desired_state(node).as_ref().is_some_and(is_dead)
    }

    /// Somebody else has started a node that is to be dead.
    fn kill_again(&mut self, node: &NodeId) {
        let seen = "it was started while it was to be dead: does something look after it, such as systemd?";
        for active in &mut self.active {
            if active.entry.effect.processes.contains_key(node) {
                active.later.push(Probe::Trial {
                    node: node.clone(),
                    seen: seen.to_owned(),
                    as_wanted: false,
                });
            }
        }
        self.trouble(format!("{node}: {seen}"));
        if let Err(error) = self.backend.kill(node) {
            self.trouble(format!("killing {node} again: {error}"));
        }
    }

    /// What we did to a node for which it does right to end, and whether that is certainly why it did: damaged files may
    /// be read at any time, or never.
    fn reason_to_end(&self, node: &NodeId, status: Option<EndStatus>) -> Option<(&'static str, bool)> {
        // A program that panics, aborts or is ended by a signal does not leave, it breaks. Some do that with codes that
        // others leave with, as Go does.
        let broke = match status {
            Some(EndStatus::Exited(code)) => matches!(code, 101 | 129..=192),
            Some(EndStatus::Signaled(_)) => true,
            None => false,
        };
        let may_have_panicked = matches!(status, Some(EndStatus::Exited(2 | 255)));
        if self.has_failing_disk(node) {
            Some(("its disk fails", true))
        } else if self.mended.contains_key(node) {
            Some(("its disk failed until just now", true))
        } else if self.is_removed(node) && !broke {
            Some(("it is a member no more", !may_have_panicked))
        } else if self.damaged.contains(node) {
            Some(("its files were damaged", false))
        } else {
            None
        }
    }

    fn has_failing_disk(&self, node: &NodeId) -> bool {
        let fails = |disks: &Vec<DiskFault>| disks.iter().any(DiskFault::may_end_its_node);
        self.disks.get(node).is_some_and(fails)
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
