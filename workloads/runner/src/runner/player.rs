//! Runs scripts under load, one after another, for a caller that chooses each from what the last one has shown.
//!
//! The load stops between two scripts. The run ends as any other does, with an audit and final reads.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use checker::history::{History, Nanos, Value};
use nemesis::backend::lab::Lab;
use nemesis::fault::script::Script;
use nemesis::plan::FaultStep;
use nemesis::{FaultKind, FaultPlan, FaultSpec, NodeId};
use ordeal_cluster::{Client, Exerciser, Provisioner, StartPlan, programs_folder};
use ordeal_judge::{FINAL, Plan};
use ordeal_model::{AnyWorkload, Invocation, Load, LoadJournal, Outcome, PADDED_EVERY, RunDir, System};
use tokio::runtime::Runtime;

use super::clients::sampled::Sampled;
use super::clients::steering::Steering;
use super::clients::workers::Workers;
use super::exercise::load::{SequenceLoad, TemplateNames};
use super::process::file_limit;
use super::process::progress::Live;
use super::process::signals::Signals;
use super::recording::Recording;
use super::{Run, runtime};
use crate::config::schedule::Schedule;
use crate::config::{LONGEST_LOAD, Settings};

/// How often a running script is checked for a reason to end it.
const POLL: Duration = Duration::from_millis(50);
/// A key that no workload uses.
const PROBE: &str = "probe";

/// A cluster with its clients and its history.
pub struct Player<'a> {
    pub(super) run: Run<'a>,
    pub(super) runtime: &'a Runtime,
    pub(super) recording: Recording,
    pub(super) workers: Workers,
    load: Option<Box<dyn Load>>,
    pub(super) steering: Steering,
    exerciser: Option<Arc<Exerciser>>,
    template_names: TemplateNames,
    /// The calls to the load, from which a trial continues it.
    pub journal: LoadJournal,
    /// When the nodes were first started.
    pub launched: Instant,
    /// How long they took to start.
    pub startup: Duration,
}

/// The parts of a player that exist before its history does.
pub(super) struct Launch<'a> {
    pub(super) run: Run<'a>,
    pub(super) runtime: &'a Runtime,
    pub(super) client: Client,
    pub(super) signals: Signals,
    live: Arc<Live>,
}

/// Starts a cluster on simulated disks, and stops it after `work`. The history is written to `dir`.
pub fn with_player<T>(
    config: &Settings,
    provisioner: &mut dyn Provisioner,
    dir: &RunDir,
    work: impl FnOnce(&mut Player<'_>) -> Result<T>,
) -> Result<T> {
    let faults = config.families.concat();
    let plan = StartPlan {
        watches_files: true,
        ..start_plan(config, dir, &faults)
    };
    with_cluster(config, provisioner, plan, None, |launch| {
        let Launch {
            run, runtime, client, ..
        } = &launch;
        let startup = runtime.block_on(run.await_cluster(client, &launch.signals))?;
        let exerciser = exerciser(config, dir)?.map(Arc::new);
        let template_names = TemplateNames::default();
        let mut sequences = None;
        if let Some(exerciser) = &exerciser {
            let drawn = runtime.block_on(exerciser.sequences(&run.cluster.serving()[0], config.seed))?;
            sequences = Some(Box::new(SequenceLoad::new(drawn, template_names.clone())) as Box<dyn Load>);
        }
        let journal = LoadJournal::default();
        let mut player = launch.record(None, startup, |load| journal.watch(sequences.unwrap_or(load)))?;
        if let Some(exerciser) = &exerciser {
            player.workers.client = player.workers.client.clone().exercising(exerciser.clone());
        }
        player.exerciser = exerciser;
        player.template_names = template_names;
        player.journal = journal;
        work(&mut player)
    })
}

pub(super) fn start_plan<'a>(
    config: &'a Settings,
    dir: &'a RunDir,
    faults: &'a [FaultSpec],
) -> StartPlan<'a> {
    StartPlan {
        system: &config.system,
        nodes: config.nodes,
        dir,
        seed: config.seed,
        faults,
        has_all_faults: false,
        functions: None,
        watches_files: false,
        owner: std::process::id(),
    }
}

/// Provisions a cluster without the node that is `absent`, and stops it after `work`.
pub(super) fn with_cluster<T>(
    config: &Settings,
    provisioner: &mut dyn Provisioner,
    plan: StartPlan<'_>,
    absent: Option<&NodeId>,
    work: impl FnOnce(Launch<'_>) -> Result<T>,
) -> Result<T> {
    file_limit::make_room(config.concurrency)?;
    let runtime = runtime()?;
    let live = Arc::new(Live::silent());
    let launched = Instant::now();
    let mut cluster = provisioner.start(&plan, &runtime)?;
    cluster.nemesis.lock().exclude(config.exclusions.clone());
    if let Some(node) = absent {
        cluster.leave_out(node);
    }
    let client = runtime.block_on(async { cluster.client(&config.system, config.timeout) })?;
    let result = work(Launch {
        run: Run {
            config,
            provisioner,
            cluster: &cluster,
            dir: plan.dir,
            schedule: &Schedule::of(config)?,
            named: Vec::new(),
            launched,
        },
        runtime: &runtime,
        client,
        signals: Signals::install(&runtime, &live)?,
        live,
    });
    cluster.stop();
    runtime.shutdown_background();
    result
}

impl<'a> Launch<'a> {
    /// Starts the history, or continues an `earlier` one. `adapt` gets the workload's generator.
    pub(super) fn record(
        self,
        earlier: Option<&History>,
        startup: Duration,
        adapt: impl FnOnce(Box<dyn Load>) -> Box<dyn Load>,
    ) -> Result<Player<'a>> {
        let Self { run, runtime, .. } = self;
        let _within = runtime.enter();
        // The scripts decide how much is done under load, so only the final phase has a minimum.
        let mut plan = run.plan();
        plan.minimum.retain(|it| it.phase == FINAL);
        let plan = Plan {
            minimum: plan.minimum,
            replicas: plan.replicas,
            ..Plan::default()
        };
        let mut header = run.header(plan, String::new());
        if let Some(earlier) = earlier {
            header.nodes.clone_from(&earlier.header().nodes);
        }
        let recording = run.start_recording(&header, earlier, &self.live)?;
        // The task ends with the runtime.
        run.watch_leaders(&self.client, &recording);
        let mut workers = run.workers(&self.client, &recording, &self.signals);
        let (load, steering) = run.steered_load(adapt);
        workers.steering = Some(steering.clone());
        Ok(Player {
            launched: run.launched,
            run,
            runtime,
            recording,
            workers,
            load: Some(load),
            steering,
            exerciser: None,
            template_names: TemplateNames::default(),
            journal: LoadJournal::default(),
            startup,
        })
    }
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

    /// The name of the template of each request of that sequence.
    pub fn templates(&self, prefix: &str) -> Vec<String> {
        self.template_names
            .lock()
            .get(prefix)
            .cloned()
            .unwrap_or_default()
    }

    /// Sends `request` to one node after another, until one accepts it. The history does not have it.
    pub fn is_accepted(&self, request: &Invocation) -> bool {
        self.served(&self.workers.system, request).is_some()
    }

    /// The result of `request` at the first node that accepts it.
    fn served(&self, system: &System, request: &Invocation) -> Option<Value> {
        let Workers { client, nodes, .. } = &self.workers;
        (nodes.iter()).find_map(|(_, node)| {
            match self.runtime.block_on(client.invoke(system, *node, request)) {
                Outcome::Ok { value, .. } => Some(value.unwrap_or_default()),
                _ => None,
            }
        })
    }

    /// Makes some of the load's values large from now on, if the store returns such a value whole. Returns whether it does.
    pub fn pad_some_values(&mut self) -> bool {
        let probe = |f, value| Invocation::new(f, PROBE, value);
        let patience = self.startup * 3 + Duration::from_secs(3);
        let soon = |is_done: &dyn Fn() -> bool| {
            let deadline = Instant::now() + patience;
            while !is_done() && Instant::now() < deadline {
                std::thread::sleep(POLL);
            }
        };
        // A refusal of the large value says something only once the store accepts writes.
        soon(&|| self.is_accepted(&probe("set", Value::Int(1))));
        let mut padded = System::clone(&self.workers.system);
        padded.pad_some_values();
        let large = Value::Int(PADDED_EVERY);
        if self.served(&padded, &probe("set", large.clone())).is_none() {
            return false;
        }
        let read = || self.served(&padded, &probe("get", Value::Nil));
        soon(&|| read().is_some_and(|it| ![Value::Nil, Value::Int(1)].contains(&it)));
        let is_whole = read() == Some(large);
        // The large value would make every snapshot larger.
        self.is_accepted(&probe("set", Value::Int(1)));
        if is_whole {
            self.workers.system = Arc::new(padded);
        }
        is_whole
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
        let config = &self.scripted(script);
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

    /// Whether the online checker has seen a violation.
    pub fn is_violated(&self) -> bool {
        self.recording.violation.borrow().is_some()
    }

    /// Ends the history. If `is_thorough` and no node has failed, an audit and the final reads come first. With
    /// `is_sampled`, those cover only some of many keys.
    pub fn finish(&mut self, is_thorough: bool, is_sampled: bool) -> Result<()> {
        let nothing = Script {
            name: String::new(),
            repeat: 1,
            steps: Vec::new(),
        };
        let config = &self.scripted(&nothing);
        let run = Run {
            config,
            schedule: &Schedule::of(config)?,
            named: Vec::new(),
            ..self.run
        };
        let recording = &self.recording;
        let load = self.load.take().context("the load has failed")?;
        let load: Box<dyn Load> = if is_sampled { Box::new(Sampled(load)) } else { load };
        let over = self.runtime.block_on(async {
            if !is_thorough || recording.faults.has_failed() {
                return Ok(None);
            }
            let mut driver = run.fault_driver(&self.workers, recording, self.startup, &self.steering);
            run.audit_and_read(&mut self.workers, &*load, &mut driver, recording)
                .await
        })?;
        recording.record_end(over, &self.workers.signals);
        recording.close(self.is_violated())
    }

    /// The settings of a run that begins `script` now.
    fn scripted(&self, script: &Script) -> Settings {
        let fault = FaultSpec::from(FaultKind::Script(script.clone()));
        let mut plan = FaultPlan::calm(self.run.config.seed, POLL);
        plan.steps
            .push(FaultStep::new(Duration::ZERO, fault.clone(), Duration::ZERO));
        let mut config = Settings {
            families: vec![vec![fault]],
            plan: Some((self.run.dir.path().to_owned(), plan)),
            ..self.run.config.clone()
        };
        config.time_limit = POLL;
        config.open_ended = true;
        config.extend_to = Some(Duration::from_nanos(self.recording.recorder.now().0) + LONGEST_LOAD);
        config
    }
}
