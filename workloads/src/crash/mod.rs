//! `workloads crash`: opens a store on the states that a power failure could leave after each of its file-system calls.
//!
//! `record.rs` runs a short [`Workload`] once. `timeline.rs` lists the states between the calls, and `rounds.rs` orders
//! them. `explore.rs` starts the store on each (`store.rs`) and minimises the failures, which `cause.rs` words and groups.
//! The method follows ALICE (Pillai et al., OSDI 2014) and PACE (Alagappan et al., OSDI 2016).

mod cause;
mod explore;
mod key_value;
mod own;
mod page;
mod record;
mod results;
mod rounds;
mod saved;
mod store;
mod timeline;
mod workload;

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::ScopedJoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use nemesis::disk::Rules;
use nemesis::lab::{LabHandle, Net};

use crate::cluster::binary::Binary;
use crate::cluster::{self, LabSpec, Restartable, StartPlan};
use crate::config::duration;
use crate::record::folder::{RunDir, write_whole};
use crate::runner::last_line;
use crate::runner::signals::TerminationSignals;
use crate::system::planted_bugs::Bug;
use crate::system::{DriverKind, SystemSpec};
use crate::workload::OwnWorkload;
use explore::{Explorer, Plan};
use key_value::KeyValue;
use own::Own;
use results::Results;
use saved::{Saved, SavedWorkload};
use store::{Start, Store};
use timeline::Timeline;
use workload::{Past, Workload};

/// The file with the verdict, in the exploration's folder.
pub(crate) const RESULTS: &str = "crash.json";
/// The timeout of a request.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Flags of `crash`.
#[derive(Debug, Clone, Args)]
pub(crate) struct CrashArgs {
    /// Built-in system or system file, with an optional :VARIANT. Default: kvnode, or that of the replayed finding
    #[arg(long, value_name = "NAME|FILE")]
    system: Option<String>,
    /// A workload of the system file. Default: sets, appends and transactions on a few keys, or else the file's first
    #[arg(long, value_name = "NAME")]
    workload: Option<String>,
    /// Time for checking states, after the load has been recorded
    #[arg(long, default_value = "1m", value_parser = duration, value_name = "TIME")]
    budget: Duration,
    /// Number of nodes, which all lose power at the same instant. Default: the fewest that the system allows
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..=50), value_name = "N")]
    nodes: Option<u8>,
    /// Seed for the values and for the order of the states
    #[arg(long, default_value_t = 1, value_name = "N")]
    seed: u64,
    /// Rules of the disk. Default: `disk` of the system file, or journaled
    #[arg(long, value_enum, value_name = "RULES")]
    disk: Option<Rules>,
    /// Leave out the states before the first acknowledged write
    #[arg(long)]
    skip_creation: bool,
    /// States to check at once. Default: one for each processor, or two for a server
    #[arg(long, value_name = "N")]
    jobs: Option<NonZeroUsize>,
    /// Run kvnode with this planted bug (see `list`)
    #[arg(long, value_parser = Bug::typed, value_name = "NAME")]
    bug: Option<&'static Bug>,
    /// Start the store on the state in this finding's folder, and check it again
    #[arg(long, value_name = "DIR", conflicts_with_all = ["workload", "budget", "nodes", "seed", "disk", "skip_creation", "jobs"])]
    replay: Option<PathBuf>,
    /// Results directory
    #[arg(long, default_value = "store", env = "ORDEAL_STORE", value_name = "DIR")]
    store: PathBuf,
}

/// An exploration or a replay whose settings are valid.
pub(crate) struct Crash {
    args: CrashArgs,
    system: SystemSpec,
    /// The system as `--system` names it from any directory.
    system_name: String,
    bug: Option<String>,
    nodes: usize,
    workload: Box<dyn Workload>,
    /// The name and seed of `workload`, if it is the user's own.
    own: Option<SavedWorkload>,
    /// The finding to replay, and its folder.
    saved: Option<(Saved, PathBuf)>,
}

/// Why the states of `system` cannot be explored, if they cannot.
pub(crate) fn unsupported(system: &SystemSpec) -> Option<String> {
    let name = &system.name;
    if system.driver == DriverKind::StdinJson || !system.uses_disk() {
        return Some(format!(
            "system {name} keeps no files in {{data}}, so a power failure has nothing to lose"
        ));
    }
    lacks_key_values(system).filter(|_| system.workloads.is_empty())
}

/// Why `system` cannot run the built-in load, if it cannot.
fn lacks_key_values(system: &SystemSpec) -> Option<String> {
    let name = &system.name;
    let missing = ["get", "set"]
        .into_iter()
        .find(|f| !system.operation.contains_key(*f));
    missing.map(|f| format!("`crash` needs the operation `{f}`, which the file of system {name} lacks"))
}

impl Crash {
    pub(crate) fn new(args: CrashArgs) -> Result<Self> {
        let read = |folder: &PathBuf| anyhow::Ok((Saved::read(folder)?, folder.canonicalize()?));
        let saved = args.replay.as_ref().map(read).transpose()?;
        let replayed = saved.as_ref().map(|(saved, _)| saved);
        let typed = args
            .system
            .as_deref()
            .or(replayed.map(|saved| &*saved.system))
            .unwrap_or("kvnode");
        let mut system = SystemSpec::find(typed)?;
        system.require_command()?;
        if let Some(why) = unsupported(&system) {
            bail!(why);
        }
        system.defaults.disk = args.disk.unwrap_or(system.defaults.disk);
        let variant = typed
            .rsplit_once(':')
            .map(|(_, variant)| variant)
            .filter(|variant| !variant.contains('/'));
        let system_name = match (&system.file, variant) {
            (Some(file), Some(variant)) => format!("{}:{variant}", file.display()),
            (Some(file), None) => file.display().to_string(),
            (None, _) => typed.to_owned(),
        };
        let fits = |nodes: usize| system.deployment.require_fit(&system.node, nodes);
        let fewest = system
            .sizes()
            .into_iter()
            .map(usize::from)
            .filter(|nodes| fits(*nodes).is_ok())
            .min();
        let nodes = replayed
            .map(|saved| saved.nodes)
            .or(args.nodes.map(usize::from))
            .or(fewest)
            .unwrap_or(1);
        fits(nodes).map_err(anyhow::Error::msg)?;
        ensure!(
            nodes == 1 || system.is_clustered(),
            "the nodes of system {} do not know of each other: remove --nodes",
            system.name
        );
        let saved_bug = replayed
            .filter(|_| args.system.is_none())
            .and_then(|saved| saved.bug.clone());
        let bug = args.bug.map(|bug| bug.name.to_owned()).or(saved_bug);
        ensure!(
            bug.is_none() || system.node.cargo.is_some(),
            "--bug works only with kvnode, not with {}",
            system.name
        );
        let first_own = || lacks_key_values(&system).and(system.workloads.keys().next().cloned());
        let own = match replayed {
            Some(saved) => saved.workload.clone(),
            None => (args.workload.clone().or_else(first_own)).map(|name| SavedWorkload {
                name,
                seed: args.seed,
            }),
        };
        let workload: Box<dyn Workload> = match &own {
            Some(SavedWorkload { name, seed }) => {
                let program = OwnWorkload::examine(crate::workload::Workload::own(name), &system, *seed)?;
                let missing = || format!("the file of system {} has no [workload.{name}]", system.name);
                Box::new(Own::new(program.with_context(missing)?, &system, *seed)?)
            }
            None => Box::new(KeyValue::new(&system, args.seed)),
        };
        Ok(Self {
            args,
            system,
            system_name,
            bug,
            nodes,
            workload,
            own,
            saved,
        })
    }

    /// Returns the exit code: 0 valid, 1 invalid, 2 unknown. Call it before any thread is started.
    pub(crate) fn run(&self) -> Result<u8> {
        let binary = Binary::of(&self.system, self.bug.as_deref())?;
        let handle = cluster::enter()?;
        let code = match &self.saved {
            Some((saved, folder)) => self.replay(saved, folder, &binary, &handle)?,
            None => {
                let bug = self
                    .bug
                    .as_ref()
                    .map(|bug| format!("-bug-{bug}"))
                    .unwrap_or_default();
                let name = format!("{}-crash{bug}", self.system.name);
                let dir = RunDir::create(&self.args.store, &name, jiff::Timestamp::now())?;
                nemesis::say!("{name}: seed {}, {}", self.args.seed, dir.path().display());
                let code = self.explore(&dir, &binary, &handle);
                dir.finish()
                    .context("cannot update the links in the results directory")?;
                code.with_context(|| format!("no verdict; the files are in {}", dir.path().display()))?
            }
        };
        nemesis::say!("{}", last_line(code));
        Ok(code)
    }

    /// A copy of the system that has not been started.
    fn store(&self, dir: &RunDir, binary: &Binary) -> Result<Store<'_>> {
        let start = StartPlan {
            system: &self.system,
            nodes: self.nodes,
            dir,
            seed: self.args.seed,
            faults: &[],
            owner: std::process::id(),
        };
        let plan = LabSpec {
            start,
            binary,
            bug: self.bug.as_deref(),
            net: Net::Auto,
            host_port: None,
        };
        let mut cluster = Restartable::new(&plan, TIMEOUT)?;
        if let Some(reads) = self.workload.own_reads() {
            cluster.client = cluster.client.clone().verbatim(Some(reads));
        }
        Store::new(cluster, &self.system, &*self.workload)
    }

    fn explore(&self, dir: &RunDir, binary: &Binary, handle: &LabHandle) -> Result<u8> {
        let (started, system, workload) = (Instant::now(), &self.system, &*self.workload);
        let store = self.store(dir, binary)?;
        let recording = std::thread::scope(|scope| {
            join(scope.spawn(|| record::record(store, system, workload, handle)))
        })?;
        workload.require_success()?;
        let timeline = &Timeline::new(&recording);
        write_whole(&dir.join("calls.txt"), page::calls(timeline).as_bytes())?;
        ensure!(
            !timeline.calls.is_empty(),
            "the store wrote nothing to {{data}}; make it keep its files there"
        );
        nemesis::say!(
            "{:>6.1} s  recorded {} calls for {} writes",
            started.elapsed().as_secs_f64(),
            timeline.calls.len(),
            timeline.acknowledged.len()
        );

        let interrupted = &*watch_signals()?;
        let first_point = timeline
            .acknowledged
            .first()
            .filter(|_| self.args.skip_creation)
            .map_or(0, |point| *point);
        let (seed, deadline) = (self.args.seed, Instant::now() + self.args.budget);
        let explorer = Explorer::new(Plan {
            timeline,
            system,
            workload,
            first_point,
            seed,
            started,
            deadline,
            interrupted,
        });
        // A server spends much of its start waiting, for an election or the like.
        let usual = std::thread::available_parallelism().map_or(1, usize::from)
            * if system.is_embedded() { 1 } else { 2 };
        let jobs = self.args.jobs.map_or(usual, usize::from);
        let stores = (0..jobs)
            .map(|_| self.store(dir, binary))
            .collect::<Result<Vec<_>>>()?;
        std::thread::scope(|scope| {
            let work = |mut store: Store<'_>| {
                store
                    .cluster
                    .isolate(handle)
                    .and_then(|()| explorer.work(&mut store))
            };
            let threads: Vec<_> = stores
                .into_iter()
                .map(|store| scope.spawn(move || work(store)))
                .collect();
            threads.into_iter().try_for_each(join)
        })?;
        let explored = explorer.finish();
        workload.require_success()?;

        for (place, finding) in explored.findings.iter().enumerate() {
            Saved::write(
                &results::folder_of(dir.path(), place),
                finding,
                timeline,
                &self.system_name,
                self.bug.as_deref(),
                self.own.clone(),
            )?;
        }
        let (seconds, is_interrupted) = (
            started.elapsed().as_secs_f64(),
            interrupted.load(Ordering::Relaxed),
        );
        let results = Results::new(
            &results::Context {
                system,
                timeline,
                dir: dir.path(),
                seed,
                seconds,
                is_interrupted,
            },
            &explored,
        );
        write_whole(&dir.join(RESULTS), &serde_json::to_vec_pretty(&results)?)?;
        let report = dir.join("report.html");
        write_whole(&report, page::html(&results, timeline).as_bytes())?;
        nemesis::say!("{}report: {}", results.text(), report.display());
        Ok(results.verdict as u8)
    }

    fn replay(&self, saved: &Saved, folder: &Path, binary: &Binary, handle: &LabHandle) -> Result<u8> {
        let [data, files] = saved.images(folder)?;
        // A store may have recorded its own path in its files. So replay it in its original directory, unless the
        // finding has been moved out of there.
        let original = folder
            .ancestors()
            .nth(2)
            .filter(|dir| dir.join(RESULTS).is_file());
        let dir = match original {
            Some(dir) => RunDir::existing(dir),
            None => RunDir::create(
                &self.args.store,
                &format!("{}-replay", self.system.name),
                jiff::Timestamp::now(),
            )?,
        };
        let mut store = self.store(&dir, binary)?;
        nemesis::say!("replaying on {}: {}", self.system.name, saved.cause);
        let recover = move || {
            store.cluster.isolate(handle)?;
            let recovery = store.recover(
                &files,
                &data,
                explore::generous_limit(saved.startup.0),
                Start::Fresh,
            )?;
            anyhow::Ok((recovery, store.cluster.logs(20)))
        };
        let recovered = std::thread::scope(|scope| join(scope.spawn(recover)));
        dir.release()?;
        let (recovery, logs) = recovered?;
        let (past, promise) = (
            Past {
                writes: &saved.writes(),
                acknowledged: saved.acknowledged,
                results: &saved.results(),
            },
            self.system.defaults.durability,
        );
        let violation = recovery.check(&*self.workload, past, promise);
        self.workload.require_success()?;
        match &violation {
            Some(violation) => nemesis::say!("{logs}invalid: {}", violation.text),
            None => nemesis::say!("{logs}valid: in this state, the store {}", promise.promise()),
        }
        Ok(u8::from(violation.is_some()))
    }
}

fn join<T>(thread: ScopedJoinHandle<'_, T>) -> T {
    thread
        .join()
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// A flag that the first termination signal sets. The second ends the process.
fn watch_signals() -> Result<Arc<AtomicBool>> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let mut signals = runtime.block_on(async { TerminationSignals::hear() })?;
    let interrupted = Arc::new(AtomicBool::new(false));
    let flag = interrupted.clone();
    std::thread::spawn(move || {
        nemesis::say!("{}: stopping", runtime.block_on(signals.next()));
        flag.store(true, Ordering::Relaxed);
        runtime.block_on(signals.next());
        std::process::exit(255);
    });
    Ok(interrupted)
}
