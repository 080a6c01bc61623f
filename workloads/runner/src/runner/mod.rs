//! Runs one test, from starting the cluster to the verdict.
//!
//! The order is fixed: start the cluster, wait until it is ready, run the load and the fault schedule, heal, audit,
//! wait until it is ready again, read every key through every node, compare the replicas, stop the cluster, check the
//! history, write the report. Ctrl-C stops the cluster at any point and briefly checks the history so far. A second
//! Ctrl-C exits the program, which also ends the lab.

pub(crate) mod analyze;
mod clients;
mod driver;
mod exercise;
mod final_phase;
mod launch;
mod load;
pub(crate) mod player;
mod policy;
pub(crate) mod process;
mod recording;
pub(crate) mod trial;

pub use analyze::analyze;
pub use launch::simulated::{guest_inputs, run_to_stop};
pub use policy::points::{UNTRIED_FILE, Untried, mark_as_tried};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use ordeal_cluster::{Client, Cluster, Link, Provisioner, StartPlan, guest};
use ordeal_judge::Note;
use ordeal_model::disks::DiskRecord;
use ordeal_model::{AnyWorkload, Clients, Load, Member, RunDir, program_copy, write_whole};

use crate::config::Settings;
use crate::config::schedule::Schedule;
use analyze::node_data;
use analyze::{closing_line, conclude, report_is_in};
use clients::workers::Workers;
use driver::{Driver, events};
use launch::{pods, simulated};
use process::progress::Live;
use process::pulse::Pulse;
use process::signals::Signals;
use process::{file_limit, signals};
use recording::Recording;
use recording::inspector::Inspector;
use recording::{disk_capture, probes};

/// How long a node may go without a successful final read. The final reads as a whole get this long, or as long as the
/// load if that is longer, since a long load writes more keys.
const FINAL_READS: Duration = Duration::from_secs(20);
/// Replaces [`FINAL_READS`] if a node is known not to respond. The run cannot be valid then, so waiting is pointless.
const READ_AGAIN: Duration = Duration::from_secs(5);
/// How long to wait for a healed cluster after a violation. The wait is short, as the final reads only add detail.
const READY_AGAIN: Duration = Duration::from_secs(5);
/// What an experiment adds to each wait once the recovery limit has passed. It needs the verdict, and no details.
const BRIEF: Duration = Duration::from_millis(300);
/// The highest rate, in operations per second, that [`LEAST_SHARE`] is applied to. A system may not reach a higher one.
const GREATEST_RATE: f64 = 2500.0;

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
    provisioner.enter(&config.system)?;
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
        has_all_faults: true,
        functions: config.traced_functions(),
        watches_files: config.traces_writes(),
        owner,
    };
    let cluster = provisioner.start(&plan, &runtime).and_then(|mut cluster| {
        cluster.nemesis.lock().exclude(config.exclusions.clone());
        cluster.proxy_clients(plan.faults, plan.system, &dir)?;
        Ok(cluster)
    });
    let live = Arc::new(Live::new(config.time_limit));
    let signals = Signals::install(&runtime, &live)?;
    signals::limit_the_stop()?;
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
        return outcome.map(|_| 0);
    }
    let disks =
        outcome.with_context(|| format!("no verdict; the run's files are in {}", dir.path().display()))?;
    let program = config.program();
    let code = conclude(dir.path(), config.check_limit, program, Some(&signals), disks)?;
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
    config.save(dir.path())?;
    let program = config.program();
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

impl Run<'_> {
    /// Runs the test, from a cluster whose processes have started until the history is complete. Returns the recorded
    /// changes to the nodes' files, if the run traced them.
    async fn go(self, signals: &Signals, live: &Arc<Live>) -> Result<Option<DiskRecord>> {
        if let Some(lab) = self.cluster.lab().filter(|_| self.config.holds_messages()) {
            lab.decode_messages(Box::new(ordeal_report::diagram::LiveDecoder::default()));
        }
        let client = self.cluster.client(&self.config.system, self.config.timeout)?;
        let startup = self.await_cluster(&client, signals).await?;

        let header = self.header(self.plan(), self.config.again());
        let recording = self.start_recording(&header, None, live)?;
        let _capture = self.start_capture(&recording);
        let disks = self.start_disk_capture(&recording);
        let inspector = Inspector::start(self.cluster, &recording.recorder, self.dir.path());
        let mut workers = self.workers(&client, &recording, signals);
        let leader_watch = self.watch_leaders(&client, &recording);
        let limit = self.config.least_recovery_limit();
        let probes = probes::watch(self.cluster, &recording.recorder, &recording.faults, limit);
        if let Some(why) = self.config.untested_durability() {
            Note::Incomplete { why }.record(&recording.recorder, "incomplete");
        }
        let pulse = Pulse::start(&recording.recorder, live, &workers.tally, recording.stop.clone())?;
        let over = match self.config.workload {
            AnyWorkload::Exercise => self.exercise(&workers, &recording, startup).await?,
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
        self.save_function_coverage();
        recording.close(violated)?;
        Ok(disks.map(disk_capture::DiskCapture::finish))
    }

    /// Runs the load under its faults, and then the final phase. Returns the note of that, unless a signal or the
    /// deadline came.
    async fn load_and_read(
        &self,
        workers: &mut Workers,
        recording: &Recording,
        signals: &Signals,
        startup: Duration,
    ) -> Result<Option<Note>> {
        let (load, steering) = self.steered_load(|load| load);
        let mut driver = self.fault_driver(workers, recording, startup, &steering);
        // Without faults, a fixed number of operations or a very high rate is a measurement, which an audit would distort.
        let is_measurement = self.config.ops.is_some() || self.config.rate > GREATEST_RATE;
        workers.steering = (!self.config.families.is_empty() || !is_measurement).then_some(steering);

        let load = self
            .load_under_faults(workers, load, &mut driver, recording)
            .await?;
        self.end_faults(&mut driver, recording, signals);
        self.audit_and_read(workers, &*load, &mut driver, recording).await
    }

    /// Ends the load, and runs the last audit and the final phase.
    async fn audit_and_read(
        &self,
        workers: &mut Workers,
        load: &dyn Load,
        driver: &mut Driver<'_>,
        recording: &Recording,
    ) -> Result<Option<Note>> {
        let signals = &workers.signals.clone();
        // Whether the run has already failed, so that an audit cannot change its verdict. A violation is enough only
        // if no known bugs are listed. Otherwise the violation may be a known bug, and the rest of the run must still
        // be checked.
        let is_decided = || {
            recording.violation.borrow().is_some() && self.config.known_bugs().is_empty()
                || recording.node_failure().is_some()
        };
        self.end_load(load, recording, signals);
        // Reset `stop` before checking for a violation, so that one that arrives after the check still stops the audit.
        recording.stop.send_replace(false);
        if !is_decided() && recording.failure(signals, true).is_none() {
            self.last_audit(workers, driver, recording).await?;
        }
        recording.stop.send_replace(true);
        workers.steering = None;
        let timing = self.config.timing();
        driver.record_measurements(timing.due(GREATEST_RATE) / timing.at_least().as_secs_f64());

        if recording.is_late() {
            return Ok(None);
        }
        let is_abandoned = !driver.is_recovery_promised() && driver.pacing.recovery.overdue.is_some();
        let decided = is_decided() || is_abandoned;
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

    /// A simulated experiment must keep the timing of its finding.
    fn is_live_experiment(&self) -> bool {
        self.config.terms.is_experiment && self.config.simulation.is_none()
    }

    /// How long the cluster may take to be ready after a fault. An experiment waits no longer than its recovery limit.
    fn ready_again_within(&self) -> Duration {
        let limit = self
            .config
            .recovery
            .and_then(|range| range.max)
            .filter(|_| self.config.terms.is_experiment);
        let of_probes = probes::time_to_fail(self.cluster, self.config.least_recovery_limit());
        (self.config.system.ready_within())
            .max(of_probes.unwrap_or_default())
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
}
