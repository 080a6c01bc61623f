//! The load phase of a run: starts the clients and the fault driver, and stops them.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use nemesis::fault::HoldPoint;
use nemesis::plan::FaultPlan;
use ordeal_cluster::{Client, Router};
use ordeal_judge::consistency::Consistency;
use ordeal_judge::{Note, sessions};
use ordeal_model::functions::FunctionCoverage;
use ordeal_model::{Load, LoadOptions, System, write_whole};

use super::clients::checks;
use super::clients::rereads::Rereads;
use super::clients::steering::{Steered, Steering};
use super::clients::trickle::Trickle;
use super::clients::workers::{Workers, client_threads};
use super::driver::Driver;
use super::driver::events::Events;
use super::policy::audit;
use super::policy::named::NamedFaults;
use super::policy::pacing::{Pacing, Topology};
use super::process::progress::Tally;
use super::process::signals::Signals;
use super::recording::Recording;
use super::recording::leader_probe;
use super::{BRIEF, Run, driver};
use crate::config::hold::Hold;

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
            pins_sessions: sessions::are_pinned(&self.config.system, self.config.consistency.as_deref()),
            follows_storms: self.config.follows_storms(),
            backoff: Arc::default(),
            steering: None,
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
        steering: &Steering,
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
    ) -> Result<Box<dyn Load>> {
        let (client, signals, stop) = (workers.client.clone(), workers.signals.clone(), &recording.stop);
        let ready = || async {
            self.cluster
                .wait_ready_within(&self.config.system, &client, self.ready_again_within())
                .await
                .is_ok()
        };
        let config = self.config;
        let rereads = !config.is_shaped() && config.own.is_none();
        let observer = config.trickle.then(|| recording.observer.clone());
        let load = Trickle::new(load, observer, recording.recorder.clone());
        let load = Rereads::new(Box::new(load), driver.returned(), rereads);
        let load = checks::Checks::new(
            load,
            driver.check.clone(),
            workers.nodes.len(),
            config.own.is_none(),
        );
        let load = Steered {
            inner: load,
            steering: driver.steering(),
        };
        let load = async {
            let load = tokio::select! {
                load = workers.work(load, stop.subscribe()) => load,
                never = recording.end_at_deadline(self.config.terms) => match never {},
            };
            // The load has ended, so stop the faults too.
            stop.send_replace(true);
            Ok(load?.inner.inner.load)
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

    /// Ends the fault schedule, and overwrites `plan.json` with the faults that were actually injected.
    pub(super) fn end_faults(&self, driver: &mut Driver<'_>, recording: &Recording, signals: &Signals) {
        let cut_short = recording.cut_short(signals, !self.config.stops_at_violation());
        let executed = driver.finish(cut_short.is_some());
        if let Err(error) = write_whole(&self.dir.join("plan.json"), executed.to_json().as_bytes()) {
            nemesis::complain!("{error:#}");
        }
    }

    /// Saves which of the traced functions ran, and which of them the executed plan has held.
    pub(super) fn save_function_coverage(&self) {
        let Some(pattern) = self.config.traced_functions() else {
            return;
        };
        let plan = std::fs::read_to_string(self.dir.join("plan.json")).unwrap_or_default();
        let steps = FaultPlan::from_json(&plan)
            .into_iter()
            .flat_map(|plan| plan.steps);
        let held = steps.filter_map(|step| match Hold::of(&step.fault)?.point {
            HoldPoint::Function { name } => Some(name),
            _ => None,
        });
        let traced = tokio::task::block_in_place(|| self.cluster.nemesis.lock().traced_functions());
        let coverage = FunctionCoverage::new(pattern, traced, &held.collect());
        nemesis::say!("  functions: {}", coverage.line());
        if let Err(error) = coverage.write(self.dir.path()) {
            nemesis::complain!("{error:#}");
        }
    }

    /// Records the end of the load.
    pub(super) fn end_load(&self, load: &dyn Load, recording: &Recording, signals: &Signals) {
        let cut_short = recording.cut_short(signals, !self.config.stops_at_violation());
        let over = Note::LoadOver { cut_short }.record(&recording.recorder, "load-over");
        if signals.came().is_none() {
            recording.live.say(&format!(
                "{:>6.1} s  load over; healing, then {} final reads through every node",
                over.as_seconds(),
                load.final_reads(0).len()
            ));
        }
    }

    /// Creates the load with its longest allowed time limit, and a handle that lets the fault driver steer it. `adapt`
    /// gets the workload's own generator.
    pub(super) fn steered_load(
        &self,
        adapt: impl FnOnce(Box<dyn Load>) -> Box<dyn Load>,
    ) -> (Box<dyn Load>, Steering) {
        let mut config = self.config.clone();
        config.time_limit = config.longest_load();
        let mut steering = None;
        let load = config.load_through(|load| {
            let load = adapt(load);
            let keys = LoadOptions::for_system(
                &config.system,
                config.seed,
                config.keys,
                config.operations_per_key,
            );
            let auditor = audit::Auditor::new(audit::Options {
                workload: config.workload.built_in(),
                own_reads: config
                    .own
                    .as_ref()
                    .map(|own| own.reads.clone())
                    .unwrap_or_default(),
                functions: load.shares().into_iter().map(|(f, _)| f).collect(),
                nodes: self.served().map(|it| it.id.to_string()).collect(),
                workers: config.concurrency,
                allows_new_keys: keys.chosen_life().is_none(),
                allows_stale_reads: Consistency::named(config.consistency.as_deref())
                    .is_ok_and(|it| it != Consistency::Linearizable),
            });
            Box::new(steering.insert(Steering::new(load, auditor, config.ops)).clone())
        });
        load.ok().zip(steering).expect("checked with the settings")
    }
}
