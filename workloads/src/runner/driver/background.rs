//! Holds the next fault until the background work of a user's own workload has been seen to resume. Otherwise a restart
//! could repair a worker that hangs, and the final reads would find all of its jobs done.

use std::time::Duration;

use checker::history::{History, Nanos};

use super::recovery::nanos;
use super::{Driver, TICK};
use crate::analysis::rule::{Backlog, Question};
use crate::workload::Load;

/// How long the work may take before the first fault, and at most a fifth of the load. Slower work is checked only at the
/// end of the run.
const CALM_LIMIT: Duration = Duration::from_secs(3);
/// After this long, the clients stop writing until the work resumes.
const QUIET_AFTER: Duration = Duration::from_secs(2);
/// A rule that takes longer would delay the faults too much.
const SLOWEST_RULE: Duration = Duration::from_secs(1);
/// The shortest and the longest pause between two rounds of reads.
const PAUSES: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(2));

impl Driver<'_> {
    /// Waits until the work of some writes since the last heal is done, and before a restart that of all earlier writes.
    /// Stops the load at the recovery limit, which leaves the verdict to the final reads and the rule.
    pub(super) async fn await_background_work(&mut self) {
        if let Some(mut backlog) = self
            .backlog
            .take()
            .filter(|_| self.must_recover() && !self.has_active_fault())
        {
            let was_quiet = self.read_in_rounds(&mut backlog).await;
            self.run.steering.send(Vec::new(), false);
            self.backlog = was_quiet.map(|_| backlog);
            if was_quiet == Some(true) {
                // The next fault should find work in progress.
                self.await_fresh_writes().await;
            }
        }
    }

    /// Returns whether the clients had to stop writing, or `None` if the work cannot be checked in this run.
    async fn read_in_rounds(&mut self, backlog: &mut Backlog) -> Option<bool> {
        let (config, began) = (self.run.config, self.now());
        let healed = self.run.observer.evidence().healed();
        let limit = match healed {
            None => CALM_LIMIT.min(config.time_limit / 5),
            Some(_) => (config.own.as_ref()?.command.settle)
                .map_or(self.pacing.recovery_limit(), |limit| limit.0)
                .max(config.system.defaults.beyond_timeouts().unwrap_or_default()),
        };
        let (mut history, mut is_quiet) = (self.history()?, false);
        while !self.stopped() {
            let waited = self.observe() - began;
            if waited > limit {
                healed?;
                self.say(&format!(
                    "background work is still unfinished after {waited:.0?}; stopping the load"
                ));
                self.run.stop.send_replace(true);
                break;
            }
            if healed.is_some() && waited > QUIET_AFTER && !std::mem::replace(&mut is_quiet, true) {
                self.say("waiting for background work to resume");
            }
            let question = Question {
                since: healed.unwrap_or(Nanos(0)),
                is_quiet,
                all_before: (healed.is_some() && self.is_restart_next()).then_some(nanos(began)),
            };
            let reads = self.run.steering.final_reads(0);
            let round = backlog.round(&history, reads, question, self.run.recorder.now())?;
            self.run.steering.send(round.reads.clone(), is_quiet);
            while self.run.steering.is_sending() && !self.stopped() && self.now() <= began + limit {
                self.sleep_until(self.now() + TICK).await;
            }
            let asked = self.now();
            history = self.history()?;
            if backlog.is_done(&history, &round)? {
                return (self.now() - asked < SLOWEST_RULE).then_some(is_quiet);
            }
            self.announce_extension(self.now());
            self.sleep_until(self.now() + (waited / 4).clamp(PAUSES.0, PAUSES.1))
                .await;
        }
        Some(is_quiet)
    }

    fn history(&self) -> Option<History> {
        self.run.recorder.flush().ok()?;
        History::open(&self.run.history, &Default::default()).ok()
    }
}
