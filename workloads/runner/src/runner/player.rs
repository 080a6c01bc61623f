//! Runs scripts under load, one after another, for a caller that chooses each from what the last one has shown.
//!
//! The load stops between two scripts. There are no final reads and no verdict.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use checker::history::{Nanos, Value};
use nemesis::backend::lab::Lab;
use nemesis::fault::script::Script;
use nemesis::plan::FaultStep;
use nemesis::{FaultKind, FaultPlan, FaultSpec};
use ordeal_cluster::{Exerciser, Provisioner, StartPlan, programs_folder};
use ordeal_model::{AnyWorkload, Invocation, Load, Outcome, RunDir};
use tokio::runtime::Runtime;

use super::clients::steering::Steering;
use super::clients::workers::Workers;
use super::exercise::load::SequenceLoad;
use super::process::file_limit;
use super::process::progress::Live;
use super::process::signals::Signals;
use super::recording::Recording;
use super::{Run, runtime};
use crate::config::Settings;
use crate::config::schedule::Schedule;

/// How often a running script is checked for a reason to end it.
const POLL: Duration = Duration::from_millis(50);

/// A cluster that is ready, with its clients and its history.
pub struct Player<'a> {
    run: Run<'a>,
    runtime: &'a Runtime,
    recording: Recording,
    workers: Workers,
    load: Option<Box<dyn Load>>,
    steering: Steering,
    exerciser: Option<Arc<Exerciser>>,
    /// How long the cluster took to start.
    pub startup: Duration,
}

/// Starts a cluster on simulated disks, and stops it after `work`. The history is written to `dir`.
pub fn with_player<T>(
    config: &Settings,
    provisioner: &mut dyn Provisioner,
    dir: &RunDir,
    work: impl FnOnce(&mut Player<'_>) -> Result<T>,
) -> Result<T> {
    file_limit::make_room(config.concurrency)?;
    let (runtime, live, launched) = (runtime()?, Arc::new(Live::silent()), Instant::now());
    let plan = StartPlan {
        system: &config.system,
        nodes: config.nodes,
        dir,
        seed: config.seed,
        faults: &config.families.concat(),
        has_all_faults: false,
        functions: None,
        watches_files: true,
        owner: std::process::id(),
    };
    let cluster = provisioner.start(&plan, &runtime)?;
    cluster.nemesis.lock().exclude(config.exclusions.clone());
    let signals = Signals::install(&runtime, &live)?;
    let run = Run {
        config,
        provisioner,
        cluster: &cluster,
        dir,
        schedule: &Schedule::of(config)?,
        named: Vec::new(),
        launched,
    };
    let exerciser = exerciser(config, dir)?.map(Arc::new);
    let mut player = runtime.block_on(async {
        let client = cluster.client(&config.system, config.timeout)?;
        let startup = run.await_cluster(&client, &signals).await?;
        let recording = run.start_recording(&live)?;
        // The task ends with the runtime.
        run.watch_leaders(&client, &recording);
        let (mut workers, mut sequences) = (run.workers(&client, &recording, &signals), None);
        if let Some(exerciser) = &exerciser {
            workers.client = client.clone().exercising(exerciser.clone());
            let drawn = exerciser.sequences(&cluster.serving()[0], config.seed).await?;
            sequences = Some(Box::new(SequenceLoad::new(drawn)) as Box<dyn Load>);
        }
        let (load, steering) = run.steered_load(sequences);
        workers.steering = Some(steering.clone());
        anyhow::Ok(Player {
            run,
            runtime: &runtime,
            recording,
            workers,
            load: Some(load),
            steering,
            exerciser,
            startup,
        })
    })?;
    let result = work(&mut player);
    drop(player);
    cluster.stop();
    runtime.shutdown_background();
    result
}

/// `None` unless the load is that of `[exercise]`.
pub fn exerciser(config: &Settings, dir: &RunDir) -> Result<Option<Exerciser>> {
    if config.workload != AnyWorkload::Sequences {
        return Ok(None);
    }
    let here = programs_folder(&config.system, dir)?;
    Ok(Exerciser::new(&config.system, &here, config.nodes))
}

impl Player<'_> {
    /// What each node shows of the sequence of `[exercise]` whose keys start with `prefix`.
    pub fn dumps(&self, prefix: &str) -> Result<Vec<Value>, String> {
        let exerciser = self.exerciser.as_ref().ok_or("the load has no sequences")?;
        let dump =
            |member| (self.runtime).block_on(exerciser.dump_sequence(&self.workers.client, member, prefix));
        self.run.cluster.serving().iter().map(dump).collect()
    }

    /// Sends `request` to one node after another, until one accepts it. The history does not have it.
    pub fn is_accepted(&self, request: &Invocation) -> bool {
        let Workers {
            client,
            system,
            nodes,
            ..
        } = &self.workers;
        let mut outcomes =
            (nodes.iter()).map(|(_, node)| self.runtime.block_on(client.invoke(system, *node, request)));
        outcomes.any(|it| matches!(it, Outcome::Ok { .. }))
    }

    pub fn lab(&self) -> Result<Lab> {
        self.run.cluster.lab().context("the nodes are not in the lab")
    }

    /// The instant of a time in the history.
    pub fn instant(&self, time: Nanos) -> Instant {
        self.recording.recorder.instant(time)
    }

    /// Runs `script`, waits until the system has recovered, and flushes the history. Returns early at `deadline`, or if a
    /// node crashes.
    pub fn play(&mut self, script: &Script, deadline: Instant) -> Result<()> {
        let fault = FaultSpec::from(FaultKind::Script(script.clone()));
        let mut plan = FaultPlan::calm(self.run.config.seed, POLL);
        plan.steps
            .push(FaultStep::new(Duration::ZERO, fault.clone(), Duration::ZERO));
        let mut config = Settings {
            families: vec![vec![fault]],
            plan: Some((self.run.dir.path().to_owned(), plan)),
            ..self.run.config.clone()
        };
        (config.spec.time_limit, config.spec.open_ended) = (POLL, true);
        let config = &config;
        let run = Run {
            config,
            schedule: &Schedule::of(config)?,
            named: Vec::new(),
            ..self.run
        };
        let (recording, load) = (&self.recording, self.load.take().context("the load has failed")?);
        recording.stop.send_replace(false);
        let end_early = async {
            while Instant::now() < deadline && !recording.faults.has_failed() {
                tokio::time::sleep(POLL).await;
            }
            recording.stop.send_replace(true);
            std::future::pending().await
        };
        self.load = Some(self.runtime.block_on(async {
            let mut driver = run.fault_driver(&self.workers, recording, self.startup, &self.steering);
            tokio::select! {
                load = run.load_under_faults(&mut self.workers, load, &mut driver, recording) => load,
                never = end_early => never,
            }
        })?);
        if let Some(signal) = self.workers.signals.came() {
            bail!("{signal} during the recording");
        }
        Ok(recording.recorder.flush()?)
    }
}
