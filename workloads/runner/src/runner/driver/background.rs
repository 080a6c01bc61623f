//! Delays the next fault until the background work of a user's own workload, such as queued jobs, has been seen to
//! resume. Otherwise that fault could restart a hung worker, which would then finish its jobs before the final reads
//! and so hide the bug.

use std::time::Duration;

use checker::history::{History, Nanos};
use ordeal_judge::rule::{Backlog, Question};
use ordeal_model::Load;

use super::recovery::nanos;
use super::{Driver, TICK};

/// How long the first fault may be delayed while the background work caused by the run's first writes finishes. The
/// delay is also capped at a fifth of the load's time limit.
const CALM_LIMIT: Duration = Duration::from_secs(3);
/// If background work has not resumed after this long, the clients stop writing until it does.
const QUIET_AFTER: Duration = Duration::from_secs(2);
/// If a round of reads and its check take longer than this, checking before every fault is too expensive. From then on,
/// the driver waits for background work only before faults that restart a process.
const SLOW_ROUND: Duration = Duration::from_secs(1);
/// The shortest and the longest pause between two rounds of reads.
const PAUSES: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(2));
/// Asks whether the background work caused by the run's first writes is done.
const FIRST_WRITES: Question = Question {
    since: Nanos(0),
    is_quiet: false,
    all_before: None,
    reads_all_keys: false,
};

/// What the driver knows about the background work of a run.
pub(super) struct Background {
    backlog: Backlog,
    /// When the background work caused by the first writes was seen to be done. While this is `None`, the workload's
    /// rule may be unable to detect finished work while the clients write, so the driver waits for background work only
    /// before faults that restart a process.
    first_seen: Option<Duration>,
    /// Whether the background work or its check is slow. If so, the driver waits for the work only before faults that
    /// restart a process.
    is_slow: bool,
}

impl Background {
    pub(super) fn new(backlog: Backlog) -> Self {
        Self {
            backlog,
            first_seen: None,
            is_slow: false,
        }
    }
}

impl Driver<'_> {
    /// Samples the writes since the last heal, and waits until the background work that they caused is done. If the
    /// next fault restarts a process, also waits for the work of all earlier writes. If the work is still unfinished at
    /// the recovery limit, stops the load without reporting a finding: the workload's rule decides later, from the
    /// final reads, whether the run is valid.
    pub(super) async fn await_background_work(&mut self) {
        if self.background.is_some()
            && self.must_recover()
            && !self.has_active_fault()
            && let Some(mut background) = self.background.take()
        {
            let was_quiet = self.read_in_rounds(&mut background).await;
            self.run.steering.send(Vec::new(), false);
            self.background = was_quiet.map(|_| background);
            if was_quiet == Some(true) {
                // The clients stopped writing during the wait. Let them write again before the next fault, so that the
                // fault hits work in progress.
                self.await_fresh_writes().await;
            }
        }
    }

    /// Repeats rounds of reads until the background work is done or the wait ends. Returns whether the clients had to
    /// stop writing, or `None` if the work cannot be checked in this run.
    async fn read_in_rounds(&mut self, background: &mut Background) -> Option<bool> {
        let (config, healed) = (self.run.config, self.run.steering.auditor().healed());
        if background.first_seen.is_none() {
            self.await_first_work(background, healed.is_none()).await?;
        }
        let Some(since) = healed else { return Some(false) };
        let (is_unseen, first_seen) = (
            background.first_seen.is_none(),
            background.first_seen.unwrap_or_default(),
        );
        let limit = (config.own.as_ref()?.command.settle)
            .map_or(self.pacing.recovery_limit().max(2 * first_seen), |limit| limit.0)
            .max(config.system.defaults.beyond_timeouts().unwrap_or_default());
        let (began, mut is_quiet) = (self.now(), false);
        while !self.stopped() && (!(background.is_slow || is_unseen) || self.is_restart_next()) {
            let waited = self.observe() - began;
            self.make_up_for(waited);
            if waited > QUIET_AFTER && !std::mem::replace(&mut is_quiet, true) {
                self.say("waiting for background work to resume");
            }
            let question = Question {
                since,
                is_quiet,
                all_before: self.is_restart_next().then_some(nanos(began)),
                reads_all_keys: is_unseen,
            };
            if self.ask(background, question, limit).await? {
                break;
            }
            if waited > limit {
                self.say(&format!(
                    "background work is still unfinished after {waited:.0?}; stopping the load"
                ));
                self.run.stop.send_replace(true);
                break;
            }
            self.announce_extension(self.now());
            self.sleep_until(self.now() + (waited / 4).clamp(PAUSES.0, PAUSES.1))
                .await;
        }
        self.waited += self.now() - began;
        Some(is_quiet)
    }

    /// Checks whether the background work of the first writes is done. Retries for a short time if `is_calm` (no fault
    /// has been injected yet), and otherwise checks once.
    async fn await_first_work(&mut self, background: &mut Background, is_calm: bool) -> Option<()> {
        let end = self.now() + CALM_LIMIT.min(self.run.config.time_limit / 5) * u32::from(is_calm);
        while !self.ask(background, FIRST_WRITES, CALM_LIMIT).await? {
            if self.observe() >= end || self.stopped() {
                return Some(());
            }
            self.sleep_until(self.now() + 2 * PAUSES.0).await;
        }
        background.first_seen = Some(self.now());
        background.is_slow |= !is_calm;
        Some(())
    }

    /// Sends one round of reads, and waits up to `limit` for them to complete. Returns whether they show that the
    /// background work in `question` is done, or `None` if that cannot be checked.
    async fn ask(
        &mut self,
        background: &mut Background,
        question: Question,
        limit: Duration,
    ) -> Option<bool> {
        let (began, reads) = (self.now(), self.run.steering.final_reads(0));
        let history = self.history()?;
        let round = (background.backlog).round(&history, reads, question, self.run.recorder.now())?;
        self.run.steering.send(round.reads.clone(), question.is_quiet);
        let end = self.now() + limit;
        while self.run.steering.is_sending() && !self.stopped() && self.now() <= end {
            self.sleep_until(self.now() + TICK).await;
        }
        let is_done = background.backlog.is_done(&self.history()?, &round)?;
        if is_done && self.now() - began > SLOW_ROUND && !std::mem::replace(&mut background.is_slow, true) {
            self.say(
                "checking background work is slow, so only restarts wait for it; if the system has none, set \
                 `settle = \"0s\"` in its [workload] table",
            );
        }
        Some(is_done)
    }

    fn history(&self) -> Option<History> {
        self.run.recorder.flush().ok()?;
        History::open(&self.run.history, &Default::default()).ok()
    }
}
