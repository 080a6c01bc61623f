//! Benchmark of the runner's own overhead, measured from outside `workloads run`.
//!
//! ```text
//! cargo bench -p workloads --bench runner -- --concurrency 64
//! ```
//!
//! - **Added latency.** Clients send requests at a steady rate to mock nodes (`stand_in`), which record how long they
//!   took. The rest of the time from a request's scheduled start to its recorded completion is the overhead of the
//!   runner and the kernel. The machine's baseline latency is measured just before (`floor`).
//! - **Throughput.** Clients send requests to kvnode in the lab as fast as they can. CPU time is reported by thread.

mod floor;
mod processors;
mod stand_in;

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use checker::history::{History, Outcome};
use clap::Parser;

use processors::Usage;
use stand_in::StandIns;

/// The system file of the mock nodes.
const MOCKS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/benches/runner/stand_in.toml");

#[derive(Parser)]
struct Args {
    /// Number of kvnodes, and of mock nodes
    #[arg(long, default_value_t = 3)]
    nodes: usize,
    /// Number of clients, spread over the nodes
    #[arg(long, default_value_t = 128)]
    concurrency: u16,
    /// Operations per second sent to the mock nodes
    #[arg(long, default_value_t = 5000.0)]
    rate: f64,
    /// Duration of each measurement
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(3..))]
    seconds: u64,
    /// The lab's network: switch, iptables or auto
    #[arg(long, default_value = "auto")]
    net: String,
    /// Cargo passes this
    #[arg(long, hide = true)]
    bench: bool,
}

fn main() -> Result<()> {
    let (args, folder) = (Args::parse(), tempfile::tempdir()?);
    // Measure latency first, because the machine is still busy for a while after a cluster stops.
    latency(&args, &folder.path().join("latency"))?;
    throughput(&args, &folder.path().join("throughput"))
}

/// Starts a run of half sets and half gets.
fn start(args: &Args, store: &Path, flags: &[&str]) -> Result<Child> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_workloads"));
    command
        .args([
            "run",
            "--workload",
            "register",
            "--nemesis",
            "none",
            "--keys",
            "64",
            "--seed",
            "1",
        ])
        .arg(format!("--concurrency={}", args.concurrency))
        .arg(format!("--time-limit={}s", args.seconds))
        .args(flags)
        .arg("--store")
        .arg(store);
    Ok(command.stdout(Stdio::null()).spawn()?)
}

/// Waits for a run, and returns its history. An unknown verdict is accepted, because a run may fall short of its rate.
fn finish(mut run: Child, store: &Path) -> Result<History> {
    let status = run.wait()?;
    ensure!(matches!(status.code(), Some(0 | 2)), "the run failed ({status})");
    let history = History::open(store.join("latest/history.jsonl"), &Default::default())?;
    let all = history.operations().len();
    let ok = history
        .operations()
        .filter(|it| it.outcome() == Outcome::Ok)
        .count();
    ensure!(
        ok > all * 99 / 100,
        "of {all} operations only {ok} succeeded: nothing was measured"
    );
    Ok(history)
}

/// Operations a second, without the final reads.
fn rate_of(history: &History, args: &Args) -> f64 {
    let end = Duration::from_secs(args.seconds);
    let load = history
        .operations()
        .filter(|it| Duration::from_nanos(it.invoked_at().0) < end);
    load.count() as f64 / end.as_secs_f64()
}

fn latency(args: &Args, store: &Path) -> Result<()> {
    let baseline = floor::lateness(args.rate, Duration::from_secs(args.seconds))?;
    let stand_ins = StandIns::start(args.nodes)?;
    let (endpoints, rate, stolen) = (
        stand_ins.endpoints(),
        args.rate.to_string(),
        processors::stolen()?,
    );
    let flags = [
        "--system",
        MOCKS,
        "--endpoints",
        &endpoints,
        "--open-loop",
        "--rate",
        &rate,
    ];
    let history = finish(start(args, store, &flags)?, store)?;
    let served = stand_ins.end();
    let results: serde_json::Value =
        serde_json::from_slice(&std::fs::read(store.join("latest/results.json"))?)?;
    // The history omits this prefix.
    let prefix = results["settings"]["key prefix"]
        .as_str()
        .context("the run has no key prefix")?;
    let added = history
        .operations()
        .filter(|it| it.f() == "set")
        .filter_map(|set| {
            let in_node = served.get(&(
                format!("{prefix}{}", set.key()?.as_str()?),
                set.input().to_string(),
            ))?;
            let due = set.intended().unwrap_or(set.invoked_at());
            Some(Duration::from_nanos(set.completed_at()?.0.saturating_sub(due.0)).saturating_sub(*in_node))
        });
    let added = Vec::from_iter(added);
    ensure!(
        added.len() >= 1000,
        "only {} operations could be traced, and 1000 are needed: increase --rate or --seconds",
        added.len()
    );
    println!(
        "latency, against mock nodes that respond at once: {rate} operations a second scheduled, {} completed",
        rate_of(&history, args).round()
    );
    println!("  added by the runner: {}", percentiles(added));
    println!(
        "  baseline, for a scheduled byte to reach another thread: {}",
        percentiles(baseline)
    );
    println!(
        "  CPU time stolen by the hypervisor: {:?}",
        processors::stolen()? - stolen
    );
    Ok(())
}

fn percentiles(mut times: Vec<Duration>) -> String {
    times.sort_unstable();
    let [p50, p99, p999, max] =
        [0.5, 0.99, 0.999, 1.0].map(|share| times[((times.len() - 1) as f64 * share) as usize].as_micros());
    format!("p50 {p50} us, p99 {p99} us, p99.9 {p999} us, max {max} us")
}

fn throughput(args: &Args, store: &Path) -> Result<()> {
    let nodes = args.nodes.to_string();
    let mut run = start(
        args,
        store,
        &["--nodes", &nodes, "--net", &args.net, "--rate", "1000000"],
    )?;
    while !store.join("current/history.jsonl").exists() && run.try_wait()?.is_none() {
        std::thread::sleep(Duration::from_millis(10));
    }
    // Stop sampling while the load is still on, because the clients' threads exit with it.
    let sampled = Duration::from_secs(args.seconds - 1);
    let (before, stolen) = (Usage::of(run.id()), processors::stolen()?);
    std::thread::sleep(sampled);
    let (after, stolen) = (Usage::of(run.id()), processors::stolen()? - stolen);
    let rate = rate_of(&finish(run, store)?, args);
    println!(
        "throughput, {nodes} kvnodes in the lab and {} unthrottled clients: {rate:.0} operations a second",
        args.concurrency
    );
    for ((program, thread), used) in after.context("the run has ended early")?.since(&before?) {
        let cpus = used.as_secs_f64() / sampled.as_secs_f64();
        println!(
            "  {program}, {thread}: {cpus:.2} CPUs, {:.1} us an operation",
            cpus * 1e6 / rate
        );
    }
    println!("  CPU time stolen by the hypervisor: {stolen:?}");
    Ok(())
}
