//! The faults of the workload `exercise`. Its rounds say when each begins, so it has no schedule.

use std::time::Duration;

use anyhow::{Result, ensure};
use nemesis::fault::script::Script;
use nemesis::{FaultKind, FaultPlan, FaultSpec};
use ordeal_judge::{Audit, FailingRequest, Note};
use tokio::task::spawn_blocking;

use super::Driver;
use super::interpreter::Stage;
use super::recovery::record_suspended_nodes;
use super::turns::fault_step;
use crate::config::schedule::Turn;
use crate::runner::policy::pacing::whole_millis;

/// A cluster may refuse to take a member back until the others have been connected for a while.
const UNDO_WITHIN: Duration = Duration::from_secs(30);

/// The state of the cluster after a fault has been undone.
pub(in crate::runner) enum Injection {
    /// The fault could not be injected.
    Refused,
    /// Every node is ready again.
    Recovered,
    /// A node is still running, but has not become ready within the recovery limit.
    NotReady {
        node: String,
        error: String,
        lasted: Duration,
    },
}

/// Gives the interpreter one fault at a time.
pub(in crate::runner) struct RoundFaults<'a> {
    driver: Driver<'a>,
}

impl<'a> RoundFaults<'a> {
    pub(in crate::runner) fn new(driver: Driver<'a>) -> Self {
        Self { driver }
    }

    /// Injects `aimed`, undoes it, and waits for the nodes. The executed plan gets `planned`, which names no node.
    pub(in crate::runner) async fn inject(
        &mut self,
        planned: &FaultSpec,
        aimed: &FaultSpec,
    ) -> Result<Injection> {
        let driver = &mut self.driver;
        let began = driver.now();
        let mut stage = Stage::seeded(driver.number);
        stage.undo_within = UNDO_WITHIN;
        let step = fault_step(aimed, Duration::ZERO);
        if driver.perform(&mut stage, &step).await.is_err() {
            return Ok(Injection::Refused);
        }
        driver.number += 1;
        driver.add_step(began, planned, Duration::ZERO);
        driver.heal_all(&mut stage).await;
        self.await_nodes(planned).await
    }

    /// Takes the steps of a scenario, once its load has had a write acknowledged.
    pub(in crate::runner) async fn run_scenario(&mut self, script: &Script) {
        let driver = &mut self.driver;
        let turn = Turn {
            fault: FaultKind::Script(script.clone()).into(),
            lasting: driver.run.config.time_limit,
            period: Duration::ZERO,
            may_hold: false,
            owed: true,
        };
        // If the wait ends the run instead, the interpreter records the first step as missed.
        driver.await_writes(driver.now()).await;
        driver.run_script(&turn, script).await;
    }

    /// Waits until all nodes are ready after `fault`.
    pub(in crate::runner) async fn await_nodes(&mut self, fault: &FaultSpec) -> Result<Injection> {
        let run = &self.driver.run;
        let nemesis = run.nemesis.clone();
        let is_calm = spawn_blocking(move || nemesis.lock().faults_if_calm().is_some()).await?;
        ensure!(is_calm, "cannot undo `{fault}`");
        let healed = self.driver.now();
        let patience = self.patience();
        let ready = run
            .cluster
            .wait_ready_within(&run.config.system, &run.events.client, patience)
            .await;
        let lasted = self.driver.now() - healed;
        if let Err(error) = ready {
            let Some(node) = run.cluster.absent().pop().filter(|_| lasted >= patience) else {
                return Err(error);
            };
            return Ok(Injection::NotReady {
                node: node.to_string(),
                error: format!("{error:#}"),
                lasted,
            });
        }
        Note::Ready {}.record(&run.recorder, "ready");
        let recovery = &mut self.driver.pacing.recovery;
        recovery.slowest = recovery.slowest.max(Some(lasted));
        Ok(Injection::Recovered)
    }

    /// How long a request may fail before it has failed an audit.
    pub(in crate::runner) fn patience(&self) -> Duration {
        self.driver.pacing.patience()
    }

    /// Notes that the store has recovered after this long.
    pub(in crate::runner) fn pass_audit(&mut self, lasted: Duration) {
        self.driver.pacing.audited(lasted);
    }

    /// Records a request that has failed for this long. The rounds may go on.
    pub(in crate::runner) fn fail_audit(&self, lasted: Duration, failure: FailingRequest) {
        let driver = &self.driver;
        driver.say("the recovery limit has passed");
        record_suspended_nodes(&driver.run);
        let audit = Audit::of_one(failure, lasted, driver.pacing.recovery_limit());
        Note::Audit(audit).record(&driver.run.recorder, "audit");
        // The judge must know whether the faults so far promise a recovery. Later ones may not.
        driver.record_measurements(0.0);
    }

    /// Records the measurements, and returns the plan as executed.
    pub(in crate::runner) fn finish(&mut self, is_cut_short: bool) -> FaultPlan {
        let driver = &mut self.driver;
        driver.record_measurements(0.0);
        // The rounds that shrink a finding come after the time limit.
        driver.pacing.overtime = whole_millis(driver.now()).saturating_sub(driver.run.config.longest_load());
        driver.finish(is_cut_short)
    }
}
