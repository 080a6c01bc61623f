//! The load phase of a run: starts the clients and the fault driver, and stops them.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;

use super::driver::Driver;
use super::events::Events;
use super::named::NamedFaults;
use super::pacing::{Pacing, Topology};
use super::progress::Tally;
use super::recording::Recording;
use super::rereads::Rereads;
use super::signals::Signals;
use super::steering::{Steering, WithReads};
use super::workers::{Workers, client_threads};
use super::{BRIEF, GREATEST_RATE, Run, checks, driver, leader_probe};
use crate::analysis::Note;
use crate::analysis::consistency::Consistency;
use crate::client::{Client, Router};
use crate::config::Settings;
use crate::generator::{Arrivals, Pace};
use crate::record::folder::write_whole;
use crate::system::System;
use crate::workload::{Load, Timing};

/// The maximum request rate while the load is extended only to confirm that the system recovers.
const RECOVERY_RATE: f64 = 200.0;

impl Run<'_> {
    /// Creates the workers that perform the operations.
    pub(super) fn workers(&self, client: &Client, recording: &Recording, signals: &Signals) -> Workers {
        let nodes = Vec::from_iter(
            self.served()
                .map(|it| (it.id.to_string(), self.cluster.workload_address(it))),
        );
        Workers {
            system: Arc::new(System::clone(&self.config.system)),
            router: (self.config.system.sends_on()).then(|| Arc::new(Router::new(nodes.clone()))),
            nodes: nodes.into(),
            client: match self.config.workload.is_verbatim(&self.config.system) {
                true => client
                    .clone()
                    .verbatim(self.config.own.as_ref().map(|own| own.reads.clone())),
                false => client.clone(),
            },
            workload: self.config.workload,
            recorder: recording.recorder.clone(),
            tally: Arc::new(Tally::default()),
            observer: recording.observer.clone(),
            concurrency: self.config.concurrency,
            threads: client_threads(None),
            follows_leader: self.config.system.sends_on(),
            moves_sessions: Consistency::has_sessions(self.config.consistency.as_deref()),
            follows_storms: self.config.workload.model() == "kv"
                && Consistency::named(self.config.consistency.as_deref())
                    .is_ok_and(|it| it == Consistency::Linearizable),
            backoff: Arc::default(),
            first_process: 0,
            signals: signals.clone(),
        }
    }

    /// Starts recording each node's role, if the system file says how to find the leader.
    pub(super) fn watch_leaders(
        &self,
        client: &Client,
        recording: &Recording,
    ) -> Option<tokio::task::JoinHandle<()>> {
        let prober = self.cluster.leader_prober(&self.config.system, client)?;
        Some(leader_probe::watch(prober, self.config, recording))
    }

    pub(super) fn fault_driver(
        &self,
        workers: &Workers,
        recording: &Recording,
        startup: Duration,
        (load, steering): (&dyn Load, &Steering),
    ) -> Driver<'_> {
        let context = driver::Context {
            config: self.config,
            cluster: self.cluster,
            nemesis: self.cluster.nemesis.clone(),
            recorder: recording.recorder.clone(),
            live: recording.live.clone(),
            observer: recording.observer.clone(),
            history: self.dir.join("history.jsonl"),
            faults: recording.faults.clone(),
            steering: steering.clone(),
            shares: load.shares(),
            is_experiment: self.is_live_experiment(),
            stop: recording.stop.clone(),
            events: Events::new(
                self.cluster,
                &self.config.system,
                &workers.client,
                recording.observer.clone(),
                recording.recorder.clone(),
            ),
        };
        let topology = Topology {
            nodes: self
                .cluster
                .members
                .iter()
                .map(|member| member.id.clone())
                .collect(),
            clients: workers.nodes.len(),
            irreplaceable: (self.cluster.dependencies.iter())
                .filter(|dependency| dependency.nodes.len() == 1)
                .flat_map(|dependency| dependency.nodes.clone())
                .collect(),
            startup,
        };
        let mut pacing = Pacing::new(
            self.config,
            topology,
            recording.observer.clone(),
            self.schedule.clone(),
        );
        if self.is_live_experiment() {
            pacing.margin = BRIEF;
        }
        Driver::new(
            context,
            pacing,
            NamedFaults::new(self.config, self.named.clone(), self.schedule),
        )
    }

    /// Runs the load and the fault schedule concurrently. Returns the load, which is needed to generate the final
    /// reads.
    pub(super) async fn load_under_faults(
        &self,
        workers: &mut Workers,
        load: Box<dyn Load>,
        driver: &mut Driver<'_>,
        recording: &Recording,
    ) -> Result<Rereads> {
        let (client, signals, stop) = (workers.client.clone(), workers.signals.clone(), &recording.stop);
        let ready = || async {
            self.cluster
                .wait_ready_within(&self.config.system, &client, self.ready_again_within())
                .await
                .is_ok()
        };
        let config = self.config;
        let rereads = !config.is_shaped() && config.own.is_none();
        let load = Rereads::new(load, driver.returned(), rereads);
        let load = checks::Checks::new(
            load,
            driver.check.clone(),
            workers.nodes.len(),
            config.own.is_none(),
        );
        let load = WithReads {
            inner: load,
            steering: driver.steering(),
        };
        let load = async {
            let load = workers.work(load, stop.subscribe()).await;
            // The load has ended, so stop the faults too.
            stop.send_replace(true);
            Ok(load?.inner.inner)
        };
        // On a signal, stop at once, even if a fault is still being applied.
        let faults = async {
            tokio::select! {
                () = driver.carry_out(ready) => {}
                _ = signals.first() => { stop.send_replace(true); }
            }
        };
        tokio::join!(load, faults).0
    }

    /// Heals the faults that are still active. Then continues the load past its time and operation limits, until every
    /// operation that worked before the faults has been seen to work again.
    pub(super) async fn load_until_recovered(
        &self,
        workers: &mut Workers,
        mut load: Rereads,
        steering: Steering,
        driver: &mut Driver<'_>,
        recording: &Recording,
    ) -> Result<Box<dyn Load>> {
        if driver.must_recover() && driver.has_active_fault() {
            // Ignore a failure here: the final heal tries again, and reports the error if it persists.
            if self.heal_once().await.is_err() {
                return Ok(load.load);
            }
            driver.healed_late();
        }
        if !driver.lacks_evidence() {
            return Ok(load.load);
        }
        steering.restrict(load.load.shares().into_iter().map(|(f, _)| f).collect());
        let timing = Timing {
            limit: Duration::from_secs(u32::MAX.into()),
            operations: None,
            rate: self.config.slowest_rate().min(RECOVERY_RATE),
            phases: Vec::new(),
            pace: Pace::Closed,
            arrivals: Arrivals::Even,
            seed: 0,
        };
        load.resume(timing.of(Box::new(steering)).expect("it has no phases"));
        // Stop following the leader, because every node must get requests to show that it has recovered.
        workers.follows_leader = false;
        let (signals, stop) = (workers.signals.clone(), &recording.stop);
        let load = async {
            let load = workers.work(load, stop.subscribe()).await;
            stop.send_replace(true);
            Ok(load?.load)
        };
        let wait = async {
            tokio::select! {
                () = driver.await_last_evidence() => {}
                _ = signals.first() => { stop.send_replace(true); }
            }
        };
        tokio::join!(load, wait).0
    }

    /// Ends the fault schedule, and overwrites `plan.json` with the faults that were actually injected.
    pub(super) fn end_faults(&self, driver: &mut Driver<'_>, recording: &Recording, signals: &Signals) {
        let cut_short = recording.cut_short(signals, !self.config.stops_at_violation());
        let executed = driver.finish(cut_short.is_some());
        if let Err(error) = write_whole(&self.dir.join("plan.json"), executed.to_json().as_bytes()) {
            nemesis::complain!("{error:#}");
        }
    }

    /// Records the end of the load.
    pub(super) fn end_load(
        &self,
        load: &dyn Load,
        driver: &Driver<'_>,
        recording: &Recording,
        signals: &Signals,
    ) {
        let cut_short = recording.cut_short(signals, !self.config.stops_at_violation());
        let timing = self.config.timing();
        driver.record_measurements(timing.due(GREATEST_RATE) / timing.at_least().as_secs_f64());
        let over = Note::LoadOver { cut_short }.record(&recording.recorder, "load-over");
        if signals.came().is_none() {
            recording.live.say(&format!(
                "{:>6.1} s  load over; healing, then {} final reads through every node",
                over.as_seconds(),
                load.final_reads(0).len()
            ));
        }
    }

    /// Creates the load with its longest allowed time limit, and a handle that lets the fault driver steer it.
    pub(super) fn steered_load(&self) -> (Box<dyn Load>, Steering) {
        let config = Settings {
            time_limit: self.config.longest_load(),
            ..self.config.clone()
        };
        let mut steering = None;
        let load = config.load_through(|load| {
            Box::new(steering.insert(Steering::new(load, config.own.is_some())).clone())
        });
        load.ok().zip(steering).expect("checked with the settings")
    }
}
