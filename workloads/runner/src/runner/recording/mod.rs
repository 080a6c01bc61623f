//! Records the history of a run, and tracks the conditions that can end the load early.

pub(super) mod assertions;
pub(super) mod capture;
pub(super) mod disk_capture;
pub(super) mod faults;
pub(super) mod header;
pub(super) mod inspector;
pub(super) mod leader_probe;
pub(super) mod log_tail;
pub(super) mod node_logs;
pub(super) mod online;
pub(super) mod probes;

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, Result};
use checker::history::{Header, History};
use ordeal_judge::{Note, Violated};
use ordeal_model::Ring;
use ordeal_model::recorder::Recorder;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::Run;
use super::policy::observer::Observer;
use super::process::progress::Live;
use super::process::signals::Signals;
use crate::config::RunTerms;
use assertions::Assertions;
use faults::Watch;

/// The error of the operations that a crash state has interrupted.
const ALL_FAILED: &str = "all nodes failed before a response";
const BUDGET_ENDED: &str = "the budget ended";

/// The history being written, and everything that may end the load early.
pub(super) struct Recording {
    pub(super) recorder: Arc<Recorder>,
    pub(super) live: Arc<Live>,
    /// Set to true when the load ends, on time or early.
    pub(super) stop: watch::Sender<bool>,
    /// The online checker's first violation.
    pub(super) violation: watch::Receiver<Option<Violated>>,
    pub(super) faults: Watch,
    pub(super) observer: Arc<Observer>,
    pub(super) assertions: Arc<Assertions>,
    pub(super) logs: tokio::task::JoinHandle<()>,
    is_late: AtomicBool,
}

impl Recording {
    /// Why the load was stopped, if a node crashed, reported lost data or failed an assertion.
    pub(super) fn node_failure(&self) -> Option<String> {
        (self.assertions.ended_by())
            .or_else(|| self.faults.ended_by())
            .or_else(|| self.observer.ended_by())
    }

    /// Freezes `ring` as soon as a violation is detected, so that later items cannot evict those that explain it.
    pub(super) fn freeze_at_violation<T: Send + 'static>(&self, ring: Arc<Mutex<Ring<T>>>) {
        let mut violation = self.violation.clone();
        tokio::spawn(async move {
            if violation.wait_for(Option::is_some).await.is_ok() {
                ring.lock().freeze();
            }
        });
    }

    /// Ends the load when the budget of the campaign that started this run ends, and then waits for ever.
    pub(super) async fn end_at_deadline(&self, terms: RunTerms) -> Infallible {
        if let Some(left) = terms.time_left() {
            tokio::time::sleep(left).await;
            if !self.stop.send_replace(true) {
                self.note_deadline();
            }
        }
        std::future::pending().await
    }

    /// Notes that the deadline has ended the load.
    pub(super) fn note_deadline(&self) {
        self.is_late.store(true, Ordering::Relaxed);
        self.live
            .say("the budget has ended: stopping the load, and waiting for the store to recover");
    }

    /// Whether the deadline has ended the load.
    pub(super) fn is_late(&self) -> bool {
        self.is_late.load(Ordering::Relaxed)
    }

    /// Why the load ended early, if it did.
    pub(super) fn cut_short(&self, signals: &Signals, keep_going: bool) -> Option<String> {
        (self.failure(signals, keep_going)).or_else(|| self.is_late().then(|| BUDGET_ENDED.to_owned()))
    }

    /// Like [`Self::cut_short`], without the deadline. Flushes the history to find out whether it can be written.
    pub(super) fn failure(&self, signals: &Signals, keep_going: bool) -> Option<String> {
        if let Err(error) = self.recorder.flush() {
            return Some(format!("the history cannot be written: {error}"));
        }
        let violation = || self.violation.borrow().as_ref().map(ToString::to_string);
        (signals.came())
            .or_else(|| violation().filter(|_| !keep_going))
            .or_else(|| self.node_failure())
    }

    /// Records how the run ended. `over` is the final phase's note. If it is `None`, records that a signal or the
    /// deadline cut the run short.
    pub(super) fn record_end(&self, over: Option<Note>, signals: &Signals) {
        self.assertions.finish();
        self.logs.abort();
        // Record the online checker's violation, because the final check may time out before it reaches that key.
        if let Some(found) = self.violation.borrow().clone() {
            Note::Violated(found).record(&self.recorder, "violation");
        }
        match over {
            Some(over) => over.record(&self.recorder, "over"),
            None => Note::CutShort {
                by: self
                    .cut_short(signals, false)
                    .unwrap_or_else(|| BUDGET_ENDED.to_owned()),
            }
            .record(&self.recorder, "cut-short"),
        };
    }

    /// Flushes the rest of the history. If the run has `violated` its model, a write error is printed instead of
    /// returned, because the part already written may be enough to prove the violation.
    pub(super) fn close(&self, violated: bool) -> Result<()> {
        self.live.finish();
        let flushed = self.recorder.flush().context(
            "cannot write the end of the history; make room on the disk, then check the written part with \
             `workloads analyze`",
        );
        match flushed {
            Err(error) if violated => {
                nemesis::complain!("{error:#}");
                Ok(())
            }
            flushed => flushed,
        }
    }
}

impl Run<'_> {
    /// Creates the history, which starts the run's clock, and connects the online checker and the nemesis to it. A trial
    /// continues the `earlier` history.
    pub(super) fn start_recording(
        &self,
        header: &Header,
        earlier: Option<&History>,
        live: &Arc<Live>,
    ) -> Result<Recording> {
        let stop = watch::Sender::new(false);
        let stop_early = (!self.config.keep_going).then(|| stop.clone());
        let judge = online::judge(
            header,
            self.config.stops_at_violation().then(|| stop.clone()),
            live,
        )?;
        let path = self.dir.join("history.jsonl");
        let recorder = match earlier {
            Some(earlier) => Recorder::resume(&path, header, Some(judge.events), earlier, ALL_FAILED)?,
            None => Recorder::create(&path, header, Some(judge.events))?,
        };
        let recorder = Arc::new(recorder);
        let observer = Arc::new(Observer::new(stop_early.clone()));
        let faults = Watch::new(
            recorder.clone(),
            live.clone(),
            observer.clone(),
            stop_early.clone(),
        );
        faults.over(
            &mut self.cluster.nemesis.lock(),
            &self.cluster.members,
            self.cluster.lab(),
        );
        let nodes = self.cluster.members.iter().map(|member| member.id.to_string());
        let snapshot_log = self.config.system.snapshot_log.clone();
        Ok(Recording {
            logs: node_logs::follow(self.dir.path(), &header.nodes, snapshot_log, &recorder),
            assertions: Assertions::follow(
                self.dir.path(),
                nodes,
                recorder.clone(),
                self.config.stops_at_violation().then(|| stop.clone()),
            ),
            recorder,
            live: live.clone(),
            is_late: AtomicBool::new(false),
            stop,
            violation: judge.violated,
            faults,
            observer,
        })
    }
}
