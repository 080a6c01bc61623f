//! Runs one test, from starting the cluster to the verdict.
//!
//! The order is fixed: start the cluster, wait until it is ready, run the load and the fault schedule, heal, wait
//! until it is ready again, read every key through every node, compare the replicas, stop the cluster, check the
//! history, write the report. Ctrl-C stops the cluster at any point and briefly checks the history so far. A second
//! Ctrl-C exits the program, which also ends the lab.

mod absent;
mod analyze;
mod assertions;
mod attempts;
mod backoff;
pub mod bench;
mod catch_up;
mod checks;
pub(crate) mod control;
mod convergence;
mod driver;
mod events;
mod exercise;
pub(crate) mod exit_log;
mod faults;
mod file_limit;
mod follow_up;
mod held_fsync;
mod inspector;
mod json;
mod leader_probe;
mod log_tail;
mod named;
mod node_data;
mod node_logs;
mod observer;
mod online;
mod pacing;
mod pods;
mod probes;
pub(crate) mod progress;
mod pulse;
mod rereads;
mod scheduling;
mod sides;
pub(crate) mod signals;
mod simulated;
mod steering;
mod suspicion;
mod takeover;
mod timer;
mod waiting;
mod workers;

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use checker::broker::QueuePromise;
use checker::history::{Header, Nanos};
use parking_lot::Mutex;
use tokio::sync::watch;

pub(crate) use analyze::analyze_with;
use analyze::closing_line;
pub use analyze::{analyze, last_line};
pub(crate) use simulated::{guest_inputs, run_to_stop};

use crate::analysis::consistency::{self, Consistency};
use crate::analysis::rule::Settling;
use crate::analysis::{
    DEPENDENCIES, FEWEST_OPERATIONS, FINAL, LOAD, Minimum, Note, OPERATORS, OWN_NODES, Plan, Violated,
    revision_order,
};
use crate::client::{Client, Router};
use crate::cluster::kubernetes::Link;
use crate::cluster::{Cluster, Member, Provisioner, StartPlan};
use crate::config::schedule::Schedule;
use crate::config::{RunConfig, RunOptions, Settings};
use crate::generator::{Arrivals, FinalReads, Invocation, Pace};
use crate::record::folder::{RunDir, write_whole};
use crate::record::recorder::Recorder;
use crate::record::{notation, program_copy};
use crate::simulation::guest;
use crate::system::{Clients, Revisions, System};
use crate::workload::{AnyWorkload, BROKER, Drain, Load, Timing};
use analyze::{RunMetadata, conclude, report_is_in};
use assertions::Assertions;
use driver::Driver;
use events::Events;
use faults::Watch;
use inspector::Inspector;
use named::NamedFaults;
use observer::Observer;
use pacing::{Pacing, Topology};
use progress::{Live, Tally};
use pulse::Pulse;
use rereads::Rereads;
use signals::Signals;
use steering::Steering;
use workers::{Workers, client_threads};

/// How long to retry a final heal that fails.
const HEALING: Duration = Duration::from_secs(5);
/// The interval between those retries.
const HEAL_AGAIN: Duration = Duration::from_secs(1);
/// How long a node may go without a successful final read. The final reads as a whole get this long, or as long as the
/// load if that is longer, since a long load writes more keys.
const FINAL_READS: Duration = Duration::from_secs(20);
/// Replaces [`FINAL_READS`] if a node is known not to respond. The run cannot be valid then, so waiting is pointless.
const READ_AGAIN: Duration = Duration::from_secs(5);
/// How long to wait for a healed cluster after a violation. The wait is short, as the final reads only add detail.
const READY_AGAIN: Duration = Duration::from_secs(5);
/// How long replicas may take to reach the same applied index.
const LEVEL: Duration = Duration::from_secs(5);
/// Replaces [`LEVEL`] if a node is not ready, since it is unlikely to catch up.
const LEVEL_AGAIN: Duration = Duration::from_secs(1);
/// What an experiment adds to each wait once the recovery limit has passed. It needs the verdict, and no details.
const BRIEF: Duration = Duration::from_millis(300);
/// The fraction of the planned operations that must succeed for the run to be conclusive.
const LEAST_SHARE: f64 = 0.02;
/// The highest rate, in operations per second, that [`LEAST_SHARE`] is applied to. A system may not reach a higher one.
const GREATEST_RATE: f64 = 2500.0;
/// The highest rate of a load that continues only to see the system recover.
const RECOVERY_RATE: f64 = 200.0;
/// The longest that final reads wait for a system to recover.
const LONGEST_RECOVERY: Duration = Duration::from_secs(180);

/// Runs a test, and returns its exit code: 0 valid, 1 invalid, 2 unknown.
///
/// # Errors
/// When the cluster could not be started, or the harness failed. There is no verdict then.
pub fn run(config: &RunConfig) -> Result<u8> {
    run_with(config, &RunOptions::default())
}

/// Like [`run`], with further options. A program that injects faults over ssh must call
/// [`nemesis::watchdog::serve_if_watchdog`] at the start of its `main`.
///
/// # Errors
/// As [`run`].
pub fn run_with(config: &RunConfig, options: &RunOptions) -> Result<u8> {
    execute(&Settings::from_released(config, options)?)
}

/// See [`run`].
pub(crate) fn execute(config: &Settings) -> Result<u8> {
    if config.placement.pods.selector.is_some() && Link::get().is_none() {
        return pods::run(config);
    }
    if let Some(options) = &config.simulation {
        return simulated::run(config, options);
    }
    let owner = std::process::id();
    file_limit::make_room(config.concurrency)?;
    let mut provisioner = config.provisioner()?;
    let named = config.named_faults()?;
    provisioner.enter()?;
    file_limit::reserve(config.concurrency)?;
    let dir = create_folder(config)?;
    let runtime = runtime()?;
    let launched = Instant::now();
    let plan = StartPlan {
        system: &config.system,
        nodes: config.nodes,
        dir: &dir,
        seed: config.seed,
        faults: &config.families.concat(),
        owner,
    };
    let cluster = provisioner.start(&plan, &runtime).and_then(|mut cluster| {
        cluster.proxy_clients(plan.faults, plan.system, &dir)?;
        Ok(cluster)
    });
    let live = Arc::new(Live::new(config.time_limit));
    let signals = Signals::install(&runtime, &live)?;
    let outcome = cluster.and_then(|cluster| {
        let outcome = plan_faults(config, &cluster, &dir).and_then(|schedule| {
            let run = Run {
                config,
                provisioner: &*provisioner,
                cluster: &cluster,
                dir: &dir,
                schedule: &schedule,
                named,
                launched,
            };
            runtime.block_on(run.go(&signals, &live))
        });
        cluster.stop();
        config.own.as_ref().map(|own| own.require_success()).transpose()?;
        outcome
    });
    let latest = dir.finish();
    if Link::get().is_some() || guest::is_inside() {
        // This process runs in a pod or a guest. The process that launched it checks the history.
        runtime.shutdown_background();
        return outcome.map(|()| 0);
    }
    outcome.with_context(|| format!("no verdict; the run's files are in {}", dir.path().display()))?;
    let program = config.own.as_ref().map(|own| &own.command);
    let code = conclude(dir.path(), config.check_limit, program, Some(&signals))?;
    // On a full disk the links cannot be updated, but the verdict must still be reported.
    let folder = latest.unwrap_or_else(|error| {
        nemesis::complain!("cannot update the links in the results directory: {error}");
        dir.path().to_owned()
    });
    if let Some(line) = node_data::tidy(dir.path(), config.nodes, code == 0, config.discard_data) {
        nemesis::say!("{line}");
    }
    report_is_in(&folder);
    nemesis::say!("{}", closing_line(code, &folder));
    // Do not wait for interrupted tasks; they end with the process.
    runtime.shutdown_background();
    Ok(code)
}

/// Creates the folder of a run, with its settings, and announces the run.
fn create_folder(config: &Settings) -> Result<RunDir> {
    let dir = RunDir::create(&config.store, &config.test_name(), jiff::Timestamp::now())?;
    if guest::is_inside() {
        return Ok(dir);
    }
    write_whole(&dir.join("test.toml"), config.to_toml().as_bytes())?;
    let program = config.own.as_ref().map(|own| &own.command);
    program
        .map(|command| program_copy::keep(command, dir.path()))
        .transpose()?;
    nemesis::say!(
        "{}: seed {}, {}",
        config.test_name(),
        config.seed,
        dir.path().display()
    );
    if cfg!(debug_assertions) {
        nemesis::say!("  this build is unoptimised: use --release or an installation for real hunts");
    }
    config.left_out.iter().for_each(|note| nemesis::say!("  {note}"));
    let longest = config.longest_load();
    if longest > config.time_limit {
        nemesis::say!(
            "  no --time-limit: the load lasts {}, or up to {} if a slow system needs that long for all faults",
            nemesis::Span(config.time_limit),
            nemesis::Span(longest)
        );
    }
    Ok(dir)
}

/// The runtime for everything except the clients, which have their own threads (see `workers`).
fn runtime() -> Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .thread_name("runner")
        .enable_all()
        .build()
        .context("cannot start the tokio runtime")
}

struct Run<'a> {
    config: &'a Settings,
    provisioner: &'a dyn Provisioner,
    cluster: &'a Cluster,
    dir: &'a RunDir,
    schedule: &'a Schedule,
    named: Vec<(String, Vec<nemesis::FaultSpec>)>,
    /// When the cluster was started.
    launched: Instant,
}

/// Generates the fault schedule, or takes the given plan, and checks that the cluster supports it. `plan.json` holds
/// the schedule until the load ends, and then the faults as executed.
fn plan_faults(config: &Settings, cluster: &Cluster, dir: &RunDir) -> Result<Schedule> {
    let schedule = Schedule::of(config)?;
    let plan = schedule.plan(config.time_limit);
    events::check_plan(&plan, &cluster.nemesis.lock(), &config.system.deployment)?;
    write_whole(&dir.join("plan.json"), plan.to_json().as_bytes())?;
    for note in schedule.skipped(config) {
        nemesis::say!("  {note}");
    }
    Ok(schedule)
}

/// The history being written, and everything that may end the load early.
struct Recording {
    recorder: Arc<Recorder>,
    live: Arc<Live>,
    /// Set to true when the load ends, on time or early.
    stop: watch::Sender<bool>,
    /// The online checker's first violation.
    violation: watch::Receiver<Option<Violated>>,
    faults: Watch,
    observer: Arc<Observer>,
    assertions: Arc<Assertions>,
    logs: tokio::task::JoinHandle<()>,
}

impl Recording {
    /// Why the load was stopped, if a node crashed, reported lost data or failed an assertion.
    fn node_failure(&self) -> Option<String> {
        (self.assertions.ended_by())
            .or_else(|| self.faults.ended_by())
            .or_else(|| self.observer.ended_by())
    }

    /// Why the load ended early, if it did. Flushes the history to find out whether it can be written.
    fn cut_short(&self, signals: &Signals, keep_going: bool) -> Option<String> {
        if let Err(error) = self.recorder.flush() {
            return Some(format!("the history cannot be written: {error}"));
        }
        let violation = || self.violation.borrow().as_ref().map(ToString::to_string);
        (signals.came())
            .or_else(|| violation().filter(|_| !keep_going))
            .or_else(|| self.node_failure())
    }

    /// Records how the run ended: with the note of the final phase, or else by a signal.
    fn record_end(&self, over: Option<Note>, signals: &Signals) {
        self.assertions.finish();
        self.logs.abort();
        // Record the online checker's violation, because the final check may time out before it reaches that key.
        if let Some(found) = self.violation.borrow().clone() {
            Note::Violated(found).record(&self.recorder, "violation");
        }
        match over {
            Some(over) => over.record(&self.recorder, "over"),
            None => Note::CutShort {
                by: signals.came().unwrap_or_default(),
            }
            .record(&self.recorder, "cut-short"),
        };
    }

    /// Flushes the rest of the history. After a violation a failure is only printed: the written part may prove it.
    fn close(&self, violated: bool) -> Result<()> {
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
    /// The test itself, from a cluster whose processes have started to a complete history.
    async fn go(self, signals: &Signals, live: &Arc<Live>) -> Result<()> {
        let client = self.cluster.client(&self.config.system, self.config.timeout)?;
        let startup = self.await_cluster(&client, signals).await?;

        let recording = self.start_recording(live)?;
        let inspector = Inspector::start(self.cluster, &recording.recorder, self.dir.path());
        let mut workers = self.workers(&client, &recording, signals);
        let leader_watch = self.watch_leaders(&client, &recording);
        let probes = probes::watch(self.cluster, &recording.recorder, &recording.faults);
        let pulse = Pulse::start(&recording.recorder, live, &workers.tally, recording.stop.clone())?;
        let over = match self.config.workload {
            AnyWorkload::Exercise => self.exercise(&workers, &recording).await?,
            _ => {
                self.load_and_read(&mut workers, &recording, signals, startup)
                    .await?
            }
        };
        let violated = recording.violation.borrow().is_some();

        // Heal here, so that the history shows it. `Cluster::stop` tries again, and reports a failure.
        if over.is_none() && self.cluster.outlives_run() {
            let _ = self.heal_once().await;
        }

        leader_watch.iter().for_each(tokio::task::JoinHandle::abort);
        drop(probes);
        recording.record_end(over, signals);
        drop(pulse);
        inspector.iter().try_for_each(Inspector::save_disk_calls)?;
        recording.close(violated)
    }

    /// Runs the load under its faults, and then the final phase. Returns the note of that, unless a signal came.
    async fn load_and_read(
        &self,
        workers: &mut Workers,
        recording: &Recording,
        signals: &Signals,
        startup: Duration,
    ) -> Result<Option<Note>> {
        let (load, steering) = self.steered_load();
        let mut driver = self.fault_driver(workers, recording, startup, (&*load, &steering));

        let load = self
            .load_under_faults(workers, load, &mut driver, recording)
            .await?;
        self.end_faults(&mut driver, recording, signals);
        // A violation may be a known bug, and then the rest of the run still counts.
        let is_decided = || {
            recording.violation.borrow().is_some() && self.config.known_bugs().is_empty()
                || recording.node_failure().is_some()
        };
        // Reset the signal first, so that a violation from now on still stops the load.
        recording.stop.send_replace(false);
        let load = match is_decided() || recording.cut_short(signals, true).is_some() {
            true => load.load,
            false => {
                self.load_until_recovered(workers, load, steering, &mut driver, recording)
                    .await?
            }
        };
        recording.stop.send_replace(true);
        self.end_load(&*load, &driver, recording, signals);

        let decided = is_decided();
        let awaits_recovery = !decided && !self.config.families.is_empty() && driver.is_recovery_promised();
        let recovery = awaits_recovery.then_some(&driver.pacing);
        // The final reads go to every node.
        workers.follows_leader = false;
        let final_reads = |node| load.final_reads(node);
        let over = tokio::select! {
            over = self.heal_and_read(workers, final_reads, recovery, &recording.violation, decided) => Some(over?),
            _ = signals.first() => None,
        };
        Ok(over)
    }

    /// Waits until the cluster is ready and set up, and prints its addresses. Returns how long it took to start.
    async fn await_cluster(&self, client: &Client, signals: &Signals) -> Result<Duration> {
        let system = &self.config.system;
        let ready = async {
            self.cluster.wait_ready(system, client).await?;
            self.cluster.set_up(system, client).await?;
            let startup = self.launched.elapsed();
            if let Some(request) = self
                .config
                .workload
                .built_in()
                .and_then(|it| it.preparation(system))
            {
                self.cluster.prepare(system, client, &request).await?;
            }
            let nodes: Vec<_> = self
                .served()
                .map(|member| self.cluster.workload_address(member))
                .collect();
            client.start_workers(self.config.concurrency, &nodes).await;
            anyhow::Ok(startup)
        };
        let startup = tokio::select! {
            ready = ready => ready?,
            name = signals.first() => {
                bail!("{name} while the cluster was starting: nothing was recorded, so there is nothing to check")
            }
        };
        for member in &self.cluster.members {
            if let Some(host) = member.host.filter(|_| !guest::is_inside()) {
                nemesis::say!("  {} {}://{host}", member.id, system.driver.scheme());
            }
        }
        if let Some(prefix) = self.cluster.key_prefix() {
            nemesis::say!("  all keys start with {prefix}");
        }
        Ok(startup)
    }

    /// Creates the history, which starts the run's clock, and connects the online checker and the nemesis to it.
    fn start_recording(&self, live: &Arc<Live>) -> Result<Recording> {
        let stop = watch::Sender::new(false);
        let stop_early = (!self.config.keep_going).then(|| stop.clone());
        let header = self.header();
        let judge = online::judge(
            &header,
            self.config.stops_at_violation().then(|| stop.clone()),
            live,
        )?;
        let recorder = Recorder::create(&self.dir.join("history.jsonl"), &header, Some(judge.events))?;
        let recorder = Arc::new(recorder);
        let faults = Watch::new(recorder.clone(), live.clone(), stop_early.clone());
        faults.over(&mut self.cluster.nemesis.lock(), &self.cluster.members);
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
            stop,
            violation: judge.violated,
            faults,
            observer: Arc::new(Observer::new(stop_early)),
        })
    }

    /// A simulated experiment must keep the timing of its finding.
    fn is_live_experiment(&self) -> bool {
        control::is_experiment() && self.config.simulation.is_none()
    }

    /// How long the cluster may take to be ready after a fault. An experiment waits no longer than its recovery limit.
    fn ready_again_within(&self) -> Duration {
        let limit = self
            .config
            .recovery
            .and_then(|range| range.max)
            .filter(|_| control::is_experiment());
        self.config
            .system
            .ready_within()
            .min(limit.unwrap_or(Duration::MAX))
    }

    /// The nodes that clients use.
    fn served(&self) -> impl Iterator<Item = &Member> {
        self.cluster
            .serving()
            .iter()
            .take(match self.config.system.clients {
                Clients::All => usize::MAX,
                Clients::First => 1,
            })
    }

    /// Creates the workers that perform the operations.
    fn workers(&self, client: &Client, recording: &Recording, signals: &Signals) -> Workers {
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
            backoff: Arc::default(),
            first_process: 0,
            signals: signals.clone(),
        }
    }

    /// Starts recording each node's role, if the system file says how to find the leader.
    fn watch_leaders(&self, client: &Client, recording: &Recording) -> Option<tokio::task::JoinHandle<()>> {
        let prober = self.cluster.leader_prober(&self.config.system, client)?;
        Some(leader_probe::watch(
            prober,
            recording.recorder.clone(),
            recording.observer.clone(),
        ))
    }

    fn fault_driver(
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

    /// Runs the load and the schedule of faults side by side. Returns the load, which knows what to read at the end.
    async fn load_under_faults(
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
        let load = async {
            let load = workers.work(load, stop.subscribe()).await;
            // The load has ended, so stop the faults too.
            stop.send_replace(true);
            Ok(load?.inner)
        };
        // A signal does not wait for a fault that is being applied.
        let faults = async {
            tokio::select! {
                () = driver.carry_out(ready) => {}
                _ = signals.first() => { stop.send_replace(true); }
            }
        };
        tokio::join!(load, faults).0
    }

    /// Heals the faults that are still active, and continues the load beyond its limits until everything that worked
    /// before them has been seen to work again.
    async fn load_until_recovered(
        &self,
        workers: &mut Workers,
        mut load: Rereads,
        steering: Steering,
        driver: &mut Driver<'_>,
        recording: &Recording,
    ) -> Result<Box<dyn Load>> {
        if driver.must_recover() && driver.has_active_fault() {
            // The final heal tries again, and reports the failure.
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
        // Each node must get requests.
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

    /// Ends the schedule, and replaces `plan.json` with the faults as they were really injected.
    fn end_faults(&self, driver: &mut Driver<'_>, recording: &Recording, signals: &Signals) {
        let cut_short = recording.cut_short(signals, !self.config.stops_at_violation());
        let executed = driver.finish(cut_short.is_some());
        if let Err(error) = write_whole(&self.dir.join("plan.json"), executed.to_json().as_bytes()) {
            nemesis::complain!("{error:#}");
        }
    }

    /// Records the end of the load.
    fn end_load(&self, load: &dyn Load, driver: &Driver<'_>, recording: &Recording, signals: &Signals) {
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

    /// The final phase: heals, reads every key through every node, and compares the replicas. If a violation or a node
    /// failure has `decided` the run, unresponsive nodes get a short timeout. Otherwise a node that does not serve is
    /// retried until the deadline that `recovery` gives.
    async fn heal_and_read(
        &self,
        workers: &mut Workers,
        last: impl Fn(usize) -> Vec<Invocation>,
        recovery: Option<&Pacing<'_>>,
        violation: &watch::Receiver<Option<Violated>>,
        decided: bool,
    ) -> Result<Note> {
        let (recorder, node_count) = (&workers.recorder.clone(), workers.nodes.len());
        let mut patience = self.ready_again_within();
        let deadline = recovery.and_then(Pacing::recovery_deadline);
        let is_overdue = self.is_live_experiment()
            && deadline.is_some_and(|it| it < Duration::from_nanos(recorder.now().0));
        if is_overdue {
            patience = BRIEF;
        } else if decided || recovery.is_some_and(|pacing| pacing.recovery.overdue.is_some()) {
            patience = patience.min(READY_AGAIN);
        }
        let (not_ready, healed) = self.heal(&workers.client, patience, recorder).await;
        // The run can no longer be valid, so do not wait long for unresponsive nodes.
        let hopeless = !not_ready.is_empty() && recovery.is_none();
        for node in self.cluster.absent().iter().map(ToString::to_string) {
            Note::Absent { node }.record(recorder, "absent");
        }
        let ready = Note::Healed { not_ready }.record(recorder, "healed");
        // Read through every node, even if the load had fewer workers.
        workers.concurrency = workers.concurrency.max(node_count);
        let load_lasted = Duration::from_nanos(recorder.now().0).min(self.config.longest_load());
        // The final reads have their own deadline, and need no stop signal.
        let (_running, never) = watch::channel(false);
        let settling =
            (self.config.own.as_ref()).and_then(|own| Settling::of(own, &last(0), self.config.short_wait));
        let settling = settling.map(|it| it.outlasting(self.config.system.defaults.beyond_timeouts()));
        if settling.is_none() {
            recorder.start_final_phase();
        }
        let drain = async |workers: &mut Workers| {
            // A broker keeps a message from other consumers for as long as the one that received it is connected.
            workers.client.restart_workers();
            let drain = Drain::new(last(0), recorder.now());
            anyhow::Ok(workers.work(drain, never.clone()).await?.is_complete())
        };
        let is_drained =
            self.config.workload.built_in() == Some(&BROKER) && !hopeless && drain(workers).await?;
        let reading = |patience: Duration| {
            let now = recorder.now();
            let in_all = patience.max(self.config.time_limit).max(load_lasted);
            let deadline = Nanos(now.0.saturating_add(in_all.as_nanos() as u64));
            FinalReads::new(&last, node_count, now, patience, deadline)
        };
        let now = Duration::from_nanos(recorder.now().0);
        let mut reads = reading(if hopeless { READ_AGAIN } else { FINAL_READS });
        if let Some(pacing) = recovery {
            let deadline = match pacing.recovery_deadline() {
                // The recovery deadline passed during the load, so give the final reads only a short time.
                Some(deadline) if deadline < healed => {
                    reads = reading(if is_overdue { BRIEF } else { READ_AGAIN });
                    deadline
                }
                _ => pacing.deadline_after(healed).min(now + LONGEST_RECOVERY),
            };
            reads = reads.awaiting_nodes_until(Nanos(deadline.as_nanos() as u64));
        }
        let mut reads = workers.work(reads, never.clone()).await?;
        if let Ok(Consistency::Eventual(promise)) = Consistency::named(self.config.consistency.as_deref())
            && !decided
        {
            let history = self.dir.join("history.jsonl");
            convergence::await_agreement(workers, &last, &history, promise, ready).await?;
        }
        // A node that did not respond in one round is unlikely to respond in the next.
        let again = |earlier: &FinalReads| {
            reading(if earlier.unread() > 0 {
                READ_AGAIN
            } else {
                FINAL_READS
            })
        };
        if let Some(settling) = settling {
            let settling = Arc::new(Mutex::new(settling));
            while let Some(pause) = self.pause_between_rounds(&settling, recorder).await {
                tokio::time::sleep(pause).await;
                reads = workers.work(again(&reads), never.clone()).await?;
            }
            recorder.start_final_phase();
            reads = workers.work(again(&reads), never.clone()).await?;
        }
        // A message can appear in a drained queue, as when an indeterminate publish takes effect late. The final reads
        // only count messages, so drain again.
        if is_drained && reads.unread() > 0 && drain(workers).await? {
            reads = workers.work(reading(FINAL_READS), never.clone()).await?;
        }
        let mut catch_up = catch_up::CatchUp::new(violation.clone(), self.dir.join("history.jsonl"));
        while catch_up.needs_round(recorder).await? {
            reads = workers.work(again(&reads), never.clone()).await?;
        }
        let patience = if hopeless || is_overdue {
            LEVEL_AGAIN
        } else {
            LEVEL
        };
        let replicas = self
            .cluster
            .compare_replicas(&self.config.system, &workers.client, patience)
            .await;
        Ok(Note::Over {
            unread: reads.unread() as u64,
            replicas,
        })
    }

    /// Calls [`Settling::pause`] on another thread, so that a signal need not wait for the workload's program.
    async fn pause_between_rounds(
        &self,
        settling: &Arc<Mutex<Settling>>,
        recorder: &Recorder,
    ) -> Option<Duration> {
        recorder.flush().ok()?;
        let (settling, history) = (settling.clone(), self.dir.join("history.jsonl"));
        let pause = tokio::task::spawn_blocking(move || settling.lock().pause(&history));
        pause.await.ok()?
    }

    fn header(&self) -> Header {
        let config = self.config;
        let mut header = Header {
            seed: Some(config.seed),
            started: Some(jiff::Timestamp::now().to_string()),
            system: Some(config.system.name.clone()),
            nodes: self
                .cluster
                .members
                .iter()
                .map(|member| member.id.to_string())
                .collect(),
            ..Header::for_model(config.workload.model())
        };
        for (name, value) in config.workload.built_in().iter().flat_map(|it| it.header) {
            header.other.insert((*name).to_owned(), (*value).into());
        }
        match (
            Consistency::named(config.consistency.as_deref()),
            &config.consistency,
        ) {
            (Ok(Consistency::Queue(promise)), _) => {
                (header.other).insert(QueuePromise::HEADER_FIELD.to_owned(), promise.to_string().into());
            }
            (_, Some(name)) => {
                (header.other).insert(consistency::HEADER_FIELD.to_owned(), name.as_str().into());
            }
            (_, None) => {}
        }
        if let Some(own) = &config.own {
            header
                .other
                .insert(notation::READS.to_owned(), own.reads.to_vec().into());
        }
        if config.workload.needs("scan") {
            (header.other).insert(
                checker::internal::SCANS.to_owned(),
                serde_json::json!(config.system.scans),
            );
            (header.other).insert(checker::internal::DELETE_RESULTS.to_owned(), true.into());
        }
        if config.workload == AnyWorkload::Exercise {
            (header.other).insert(notation::READS.to_owned(), vec![crate::exercise::DUMP].into());
        }
        if config.system.retention {
            (header.other).insert(checker::internal::RETENTION.to_owned(), true.into());
        }
        if config.system.revisions != Revisions::default() {
            let scope = serde_json::to_value(config.system.revisions).expect("a name");
            header
                .other
                .insert(revision_order::HEADER_FIELD.to_owned(), scope);
        }
        if !self.cluster.dependencies.is_empty() {
            let dependencies = self.cluster.dependencies.iter();
            let nodes = dependencies.map(|it| (it.name.clone(), serde_json::json!(it.nodes)));
            header.other.insert(DEPENDENCIES.to_owned(), nodes.collect());
        }
        let own = config.system.deployment.own_nodes(config.nodes);
        if (1..config.nodes).contains(&own.len()) {
            header.other.insert(OWN_NODES.to_owned(), own.into());
        }
        let operators = config
            .system
            .deployment
            .roles
            .iter()
            .filter(|(_, role)| role.operator);
        let operators = Vec::from_iter(operators.map(|(name, _)| name.as_str()));
        if !operators.is_empty() {
            header.other.insert(OPERATORS.to_owned(), operators.into());
        }
        let mut versions = vec![("ordeal", env!("CARGO_PKG_VERSION").to_owned())];
        versions.extend(self.provisioner.versions());
        versions.push(("kernel", analyze::kernel()));
        versions.push((
            "processors",
            std::thread::available_parallelism()
                .map_or(0, usize::from)
                .to_string(),
        ));
        let mut settings = config.settings();
        settings.extend((self.cluster.key_prefix()).map(|prefix| ("key prefix".to_owned(), prefix)));
        let metadata = RunMetadata {
            test: config.test_name(),
            plan: self.plan(),
            settings,
            versions: versions
                .into_iter()
                .map(|(name, value)| (name.to_owned(), value))
                .collect(),
            again: config.again(),
            known_bugs: config.known_bugs(),
            addresses: self
                .cluster
                .members
                .iter()
                .map(|member| member.client.to_string())
                .collect(),
            notes: (config.left_out.iter().chain(&self.schedule.skipped(config)))
                .map(ToString::to_string)
                .collect(),
        };
        metadata.into_header(&mut header);
        header
    }

    /// What the run must do to be conclusive: some of each operation under faults, and the final reads.
    fn plan(&self) -> Plan {
        let config = self.config;
        if config.workload == AnyWorkload::Exercise {
            let faults = config
                .families
                .iter()
                .flatten()
                .map(nemesis::FaultSpec::label)
                .collect();
            return Plan {
                faults,
                ..Plan::default()
            };
        }
        let (load, timing) = (config.load().expect("checked with the settings"), config.timing());
        let planned = timing.due(GREATEST_RATE);
        let of = |share: f64| ((planned * share * LEAST_SHARE) as u64).max(FEWEST_OPERATIONS);
        let shares = load.shares();
        let part = |(f, part, share): (&str, &'static str, f64)| {
            let of_f = shares.iter().find(|(known, _)| *known == f);
            of_f.map(|(_, all)| (part, all * share))
        };
        let parts = load.parts().into_iter().filter_map(part);
        let while_loaded = shares
            .iter()
            .copied()
            .chain(parts)
            .map(|(f, share)| (LOAD, f, of(share)));
        let asked = match config.system.clients {
            Clients::All if !config.system.sends_on() => self.cluster.serving().len() as u64,
            Clients::All | Clients::First => 1,
        };
        let after = load.final_reads(0).first().map(|read| match read.f {
            // Require only one successful watch, because a node may legitimately have compacted its changes. Ordinary
            // final reads still check the keys.
            "watch" => (FINAL, read.f, 1),
            f => (FINAL, f, asked),
        });
        let minimum = while_loaded.chain(after);
        let minimum = minimum.map(|(phase, f, ok)| Minimum {
            phase: phase.to_owned(),
            f: f.to_owned(),
            ok,
        });
        let mut faults: Vec<String> = self.schedule.owed().map(nemesis::FaultSpec::label).collect();
        faults.sort();
        faults.dedup();
        Plan {
            faults,
            minimum: minimum.collect(),
            everywhere: config.system.clients == Clients::All
                && !config.system.sends_on()
                && self.cluster.serving().len() == self.cluster.members.len(),
            takes_over: config.system.clients == Clients::All
                && config.system.sends_on()
                && config.may_fail_over(),
            churn: config.workload.is_about_members(),
            replicas: self.cluster.compared_replicas(&config.system),
        }
    }

    /// Creates the load at its longest, and the handle by which the fault driver steers it.
    fn steered_load(&self) -> (Box<dyn Load>, Steering) {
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

    /// Undoes all faults, verifies the cluster, and waits up to `patience` until it is ready. Returns the problems
    /// found, and when the faults were undone.
    async fn heal(
        &self,
        client: &Client,
        patience: Duration,
        recorder: &Recorder,
    ) -> (Vec<String>, Duration) {
        let begun = Instant::now();
        let mut healed = self.heal_once().await;
        // The Docker engine or a host may fail only temporarily.
        while healed.is_err() && begun.elapsed() < HEALING {
            tokio::time::sleep(HEAL_AGAIN).await;
            healed = self.heal_once().await;
        }
        let undone = Duration::from_nanos(recorder.now().0);
        let mut not_well = healed.unwrap_or_else(|refused| vec![refused]);
        let ready = self
            .cluster
            .wait_ready_within(&self.config.system, client, patience);
        if let Err(error) = ready.await {
            not_well.push(format!("{error:#}"));
        }
        (not_well, undone)
    }

    /// Heals once, and returns the probes that did not match.
    async fn heal_once(&self) -> Result<Vec<String>, String> {
        let nemesis = self.cluster.nemesis.clone();
        let healed = tokio::task::spawn_blocking(move || nemesis.lock().heal()).await;
        match healed.expect("the nemesis does not panic") {
            Ok(healed) => {
                let seen = healed.seen.iter().filter(|probe| !probe.as_wanted());
                Ok(seen.map(ToString::to_string).collect())
            }
            Err(error) => Err(error.to_string()),
        }
    }
}
