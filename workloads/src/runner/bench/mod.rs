//! The `bench` command: measures the runner's own overhead.
//!
//! Both measurements use the same path as a run: generator, pacing, client, recorder and online checker.
//!
//! - **Throughput.** Clients send requests to kvnode in the lab as fast as they can. CPU time is reported by thread
//!   and by process.
//! - **Added latency.** Clients send requests at a steady rate to mock nodes (`stand_in`), which record when each
//!   request arrived and when its response was written. The time from the scheduled start to the arrival, and from
//!   the response to its recording, is the overhead of the runner and the kernel. The machine's baseline latency is
//!   measured just before (`floor`).

mod floor;
mod processors;
mod stand_in;

use std::collections::HashMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use checker::history::{Header, History, Nanos};
use clap::Args;
use hdrhistogram::Histogram;
use tokio::runtime::Runtime;
use tokio::sync::watch;

use super::progress::{Live, Tally};
use super::signals::Signals;
use super::workers::{Workers, client_threads};
use super::{Pulse, file_limit, online};
use crate::client::Client;
use crate::cluster::binary::Binary;
use crate::cluster::{self, Cluster, LabSpec, StartPlan};
use crate::config::{duration, positive};
use crate::generator::{Pace, Paced, TimeLimit};
use crate::record::folder::RunDir;
use crate::record::recorder::Recorder;
use crate::system::System;
use crate::workload::{AnyWorkload, Load, LoadOptions, Workload};
use processors::Usage;
use stand_in::{Seen, StandIns};

/// The workload: half sets and half gets.
const WORKLOAD: &str = "register";
/// Keys in use at any time.
const KEYS: usize = 64;
/// Operations after which a key retires.
const OPERATIONS_PER_KEY: u32 = 400;
/// The clients' request timeout.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Flags of `bench`.
#[derive(Debug, Clone, Args)]
pub struct BenchArgs {
    /// Number of kvnodes, and of mock nodes
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=50), value_name = "N")]
    pub nodes: u8,
    /// Number of clients, spread over the nodes
    #[arg(long, default_value_t = 128, value_parser = clap::value_parser!(u16).range(1..=4096), value_name = "N")]
    pub concurrency: u16,
    /// Number of threads that the clients share. Default: as in `run`, one for every four CPUs
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..=64), value_name = "N")]
    pub client_threads: Option<u8>,
    /// Operations per second sent to the mock nodes
    #[arg(long, default_value_t = 5000.0, value_parser = positive, value_name = "N")]
    pub rate: f64,
    /// Duration of each measurement
    #[arg(long, default_value = "10s", value_parser = duration, value_name = "TIME")]
    pub time_limit: Duration,
    /// The lab's network: switch (in user space), iptables (a kernel bridge) or auto
    #[arg(long, default_value_t = nemesis::backend::lab::Net::Auto, value_name = "NET")]
    pub net: nemesis::backend::lab::Net,
    /// Results directory
    #[arg(long, default_value = "store", env = "ORDEAL_STORE", value_name = "DIR")]
    pub store: PathBuf,
}

/// Measures and prints latency and throughput. Returns the exit code 0.
///
/// # Errors
/// When the cluster cannot be started, or the harness fails.
pub fn run(args: &BenchArgs) -> Result<u8> {
    let owner = std::process::id();
    let system = System::find("kvnode")?;
    let binary = Binary::of(&system, None)?;
    let seat = cluster::enter()?;
    // The mock nodes' ends of the connections are in this process too.
    let ends = 2 * usize::from(args.concurrency);
    file_limit::make_room(ends)?;
    file_limit::reserve(ends)?;
    let dir = RunDir::create(&args.store, "bench", jiff::Timestamp::now())?;
    let runtime = super::runtime()?;
    let bench = Bench {
        args,
        system,
        signals: Signals::install(&runtime, &Arc::new(Live::new(args.time_limit)))?,
        runtime,
    };
    let plan = LabSpec {
        start: StartPlan {
            system: &bench.system,
            nodes: usize::from(args.nodes),
            dir: &dir,
            seed: 1,
            faults: &[],
            has_all_faults: false,
            functions: None,
            watches_files: false,
            owner,
        },
        binary: &binary,
        bug: None,
        net: args.net,
        host_port: None,
    };
    // Measure latency first, because the machine is still busy for a while after a cluster stops.
    let fastest = bench.added(&dir.join("added.jsonl")).and_then(|added| {
        nemesis::say!("{added}");
        let cluster = Cluster::launch(seat, &plan, &bench.runtime)?;
        let fastest = bench.fastest(&cluster, &dir.join("fastest.jsonl"));
        cluster.stop();
        fastest
    });
    dir.release()
        .context("cannot update the links in the results directory")?;
    nemesis::say!("{}", fastest?);
    Ok(0)
}

struct Bench<'a> {
    args: &'a BenchArgs,
    system: System,
    signals: Signals,
    runtime: Runtime,
}

impl Bench<'_> {
    /// Measures throughput, and returns the report.
    fn fastest(&self, cluster: &Cluster, history: &Path) -> Result<String> {
        let client = cluster.client(&self.system, TIMEOUT)?;
        self.runtime.block_on(cluster.wait_ready(&self.system, &client))?;
        let nodes = cluster
            .members
            .iter()
            .map(|member| (member.id.to_string(), member.client));
        let before = Usage::now()?;
        let done = self.load(nodes.collect(), history, None)?;
        let mut used = Usage::now()?.since(&before);
        let each = |used: Duration| used.as_secs_f64() * 1e6 / done.count as f64;
        let mut text = format!(
            "throughput, {} kvnodes in the lab and {} unthrottled clients: {} operations in {:.1} s, {:.0} a second\n  \
             CPUs used: runner {:.2} ({:.1} us an operation), nodes {:.2} ({:.1} us)",
            self.args.nodes,
            self.args.concurrency,
            done.count,
            done.took.as_secs_f64(),
            done.count as f64 / done.took.as_secs_f64(),
            used.ours.as_secs_f64() / done.took.as_secs_f64(),
            each(used.ours),
            used.others.as_secs_f64() / done.took.as_secs_f64(),
            each(used.others),
        );
        text.push_str(&stolen(&used, done.took));
        // The client threads may have exited already, so derive their time from the process total.
        used.threads.remove("clients");
        let others: Duration = used.threads.values().sum();
        let clients = ("clients".to_owned(), used.ours.saturating_sub(others));
        for (thread, used) in used.threads.into_iter().chain([clients]) {
            text.push_str(&format!("\n    {thread}: {:.1} us an operation", each(used)));
        }
        Ok(text)
    }

    /// Measures the latency that the runner adds to an operation, and returns the report.
    fn added(&self, history: &Path) -> Result<String> {
        let signals = &self.signals;
        let bare = floor::lateness(self.args.rate, self.args.time_limit, || signals.came().is_some());
        let mut floor = histogram()?;
        for late in bare.context("cannot measure the machine's baseline latency")? {
            floor.saturating_record(late.as_nanos() as u64);
        }
        let stand_ins = StandIns::start(usize::from(self.args.nodes))?;
        let so_far = Usage::now()?;
        let done = self.load(stand_ins.nodes(), history, Some(self.args.rate))?;
        let used = Usage::now()?.since(&so_far);
        let seen = stand_ins.end();
        let (whole, before, after) =
            added(&History::open(history, &Default::default())?, done.started, &seen)?;
        let line = |what: &str, histogram: &Histogram<u64>| {
            let at = |q| histogram.value_at_quantile(q) as f64 / 1e3;
            format!(
                "\n  {what}: p50 {:.0} us, p99 {:.0} us, p99.9 {:.0} us, max {:.0} us",
                at(0.5),
                at(0.99),
                at(0.999),
                histogram.max() as f64 / 1e3
            )
        };
        Ok(format!(
            "latency, against mock nodes that respond at once: {} operations a second scheduled, {:.0} \
             completed{}{}{}{}{}",
            self.args.rate,
            done.count as f64 / done.took.as_secs_f64(),
            line("added by the runner", &whole),
            line(
                "of that, from the scheduled start until the node had the request",
                &before
            ),
            line("and from the response until it was recorded", &after),
            stolen(&used, done.took),
            line(
                "baseline without the runner, for a scheduled byte to reach another thread",
                &floor
            ),
        ))
    }

    /// Runs the load: in an open loop at `rate` if given, and otherwise unthrottled.
    fn load(&self, nodes: Vec<(String, SocketAddr)>, history: &Path, rate: Option<f64>) -> Result<Done> {
        let workload = Workload::named(WORKLOAD).context("the workload")?;
        let header = Header {
            nodes: nodes.iter().map(|(name, _)| name.clone()).collect(),
            ..Header::for_model(workload.model)
        };
        let live = Arc::new(Live::new(self.args.time_limit));
        let judge = online::judge(&header, None, &live)?;
        let recorder = Arc::new(Recorder::create(history, &header, Some(judge.events))?);
        let tally = Arc::new(Tally::default());
        let mut workers = Workers {
            system: Arc::new(System::clone(&self.system)),
            nodes: nodes.into(),
            client: Client::new(TIMEOUT)?,
            workload: AnyWorkload::BuiltIn(workload),
            recorder: recorder.clone(),
            tally: tally.clone(),
            observer: Arc::default(),
            concurrency: usize::from(self.args.concurrency),
            threads: client_threads(self.args.client_threads),
            follows_leader: false,
            moves_sessions: false,
            pins_sessions: false,
            follows_storms: false,
            router: None,
            backoff: Arc::default(),
            steering: None,
            first_process: 0,
            signals: self.signals.clone(),
        };
        let options = LoadOptions::for_system(&self.system, 1, KEYS, OPERATIONS_PER_KEY);
        let load: Box<dyn Load> = (workload.load)(&options);
        let end = Nanos(self.args.time_limit.as_nanos() as u64);
        let (stop, stopped) = watch::channel(false);
        let pulse = Pulse::start(&recorder, &live, &tally, stop)?;
        let begun = Instant::now();
        self.runtime.block_on(async {
            match rate {
                Some(rate) => drop(
                    workers
                        .work(TimeLimit::new(Paced::new(load, Pace::Open, rate), end), stopped)
                        .await?,
                ),
                None => drop(workers.work(TimeLimit::new(load, end), stopped).await?),
            }
            anyhow::Ok(())
        })?;
        let took = begun.elapsed();
        drop(pulse);
        live.finish();
        recorder.flush().context("the history cannot be written")?;
        if let Some(name) = self.signals.came() {
            bail!("{name}: nothing was measured");
        }
        if let Some(violated) = judge.violated.borrow().as_ref() {
            bail!("{violated}, in {}", history.display());
        }
        let counts = tally.counts();
        if counts.ok < counts.total() * 99 / 100 {
            bail!(
                "of {} operations only {} succeeded: nothing was measured",
                counts.total(),
                counts.ok
            );
        }
        Ok(Done {
            count: counts.total(),
            took,
            started: recorder.instant(Nanos(0)),
        })
    }
}

/// The totals of a finished load.
struct Done {
    count: u64,
    took: Duration,
    /// When the history's clock began.
    started: Instant,
}

/// A report line on steal time, which affects both measurements. Empty if there was none.
fn stolen(used: &Usage, took: Duration) -> String {
    if used.stolen.is_zero() {
        return String::new();
    }
    format!(
        "\n  CPU time stolen by the hypervisor: {} ms, {:.1} % of one CPU",
        used.stolen.as_millis(),
        100.0 * used.stolen.as_secs_f64() / took.as_secs_f64()
    )
}

/// A histogram of nanoseconds up to a minute, with three significant digits.
fn histogram() -> Result<Histogram<u64>> {
    Histogram::new_with_bounds(1, 60_000_000_000, 3).context("a histogram")
}

/// The overhead of each set in nanoseconds: in total, before its request arrived, and after its response was written.
fn added(
    history: &History,
    started: Instant,
    seen: &HashMap<(String, String), Seen>,
) -> Result<(Histogram<u64>, Histogram<u64>, Histogram<u64>)> {
    let (mut whole, mut before, mut after) = (histogram()?, histogram()?, histogram()?);
    let since =
        |at: Instant| u64::try_from(at.saturating_duration_since(started).as_nanos()).unwrap_or(u64::MAX);
    for operation in history.operations().filter(|operation| operation.f() == "set") {
        let key = operation.key().and_then(|key| key.as_str().map(str::to_owned));
        let Some((key, completed)) = key.zip(operation.completed_at()) else {
            continue;
        };
        let Some(seen) = seen.get(&(key, operation.input().to_string())) else {
            continue;
        };
        let due = operation.intended().unwrap_or(operation.invoked_at());
        let first = since(seen.arrived).saturating_sub(due.0);
        let second = completed.0.saturating_sub(since(seen.answered));
        whole.saturating_record(first + second);
        before.saturating_record(first);
        after.saturating_record(second);
    }
    if whole.len() < 1000 {
        bail!(
            "only {} operations could be traced, and 1000 are needed: increase --rate or --time-limit",
            whole.len()
        );
    }
    Ok((whole, before, after))
}
