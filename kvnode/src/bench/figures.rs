//! Measurements other than throughput: start, failover and restart times, disk, memory and availability.

use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::signal::Signal;

use super::load::{self, Http, Target, at};
use super::servers::{Servers, failovers};
use super::{Benchmark, Tell, shards, throughput};
use crate::env::fs::DiskFile;
use crate::env::worker::aside;
use crate::env::{clock, fs};

/// What can be measured.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Figure {
    /// Sets and gets per second, compared with etcd.
    Throughput,
    /// Time from start to ready, for a single node with an empty data directory.
    Start,
    /// Time from SIGKILL of the leader to the next successful write.
    Failover,
    /// Restart time and memory use with many keys.
    Restart,
    /// Disk use after many overwrites, compared with the live data.
    Disk,
    /// Memory used by idle connections.
    Idle,
    /// Number of elections under full load, without faults.
    Steady,
    /// Write latency and follower lag at half of the maximum throughput.
    HalfLoad,
    /// Availability for a retrying client while the followers take turns being paused for 5 s of every 10.
    Availability,
    /// Each node's CPU time and data in two groups, compared with one group.
    Shards,
    /// Availability while slots move under load, compared with a failover.
    Move,
}

/// The number of connections that saturates two CPUs.
const LOADED: usize = 64;
/// A retrying client must succeed at least once in each window of this length.
const WINDOW: Duration = Duration::from_millis(100);
/// How long a follower is paused, and how long it then runs.
const STILL: Duration = Duration::from_secs(5);

/// How long the maximum throughput is measured.
const MOST: Duration = Duration::from_secs(5);
/// The pause between two samples of follower lag.
const LAG_POLL: Duration = Duration::from_millis(5);
/// How often disk use is sampled.
const SAMPLE: Duration = Duration::from_millis(500);
/// Keys that are overwritten again and again.
const OVERWRITTEN: usize = 1_000_000;
/// The approximate size of a filled key and its value, in bytes.
const ALIVE_BYTES: usize = 64 + 11;

impl Figure {
    /// Describes the method and its caveats.
    pub(super) fn method(self) -> &'static str {
        match self {
            Figure::Throughput => {
                "three fresh nodes of each system on loopback, fsync on; 64-byte values over 1,000 keys; closed loop \
                 with one request in flight per connection, all to the leader; kvnode over HTTP/1.1 and gRPC, etcd \
                 over gRPC, measured alternately. Client and servers share this machine's CPUs, and the latencies are subject \
                 to coordinated omission"
            }
            Figure::Start => {
                "time from starting one node with an empty data directory to its first 200 from /ready"
            }
            Figure::Failover => {
                "the leader of three nodes gets SIGKILL, and one client retries a write on a surviving node every \
                 millisecond; default timeouts, no other load"
            }
            Figure::Restart => "three nodes, filled over 128 connections; a follower is killed and restarted",
            Figure::Disk => {
                "three nodes, written at full speed over 128 connections; each node's allocated disk blocks are \
                 sampled every 500 ms and at the end; live data is a 64-byte value and about 11 bytes of key per \
                 distinct key"
            }
            Figure::Idle => {
                "resident memory of the largest node before and after opening the connections, each idle after one request"
            }
            Figure::Steady => {
                "three nodes, continuous sets over 64 connections; elections are counted as the increase of the \
                 term. Other load on this machine can cause elections too"
            }
            Figure::HalfLoad => {
                "three nodes; 64 connections find the maximum rate in 5 s, then send half of it, with latency \
                 measured from each set's scheduled start. For follower lag, another client sets a key every 5 ms \
                 and measures the time from the acknowledgement until both followers serve that index"
            }
            Figure::Availability => {
                "three nodes; the followers take turns being paused (SIGSTOP) for 5 s of every 10; one client sends \
                 the leader about 20 sets per 100 ms window. Unlike a partition, a pause also stops the follower's \
                 disk I/O. A separate file is fsynced continuously to identify windows lost to stalls of this \
                 machine's disk"
            }
            Figure::Shards => shards::SHARES_METHOD,
            Figure::Move => shards::MOVE_METHOD,
        }
    }
}

/// Measures one figure, and passes its lines to `emit`.
pub(super) async fn measure(
    figure: Figure,
    benchmark: &Benchmark,
    folder: &Path,
    emit: Tell<'_>,
) -> anyhow::Result<()> {
    let load = benchmark.load_seconds.0;
    let line = match figure {
        Figure::Throughput => return throughput::table(benchmark, folder, emit).await,
        Figure::Shards => return shards::shares(benchmark, folder, emit).await,
        Figure::Move => return shards::moves(benchmark, folder, emit).await,
        Figure::Start => start(benchmark.rounds, folder).await?,
        Figure::Failover => format!(
            "SIGKILL of the leader to the next write: {}",
            spread(failovers(benchmark.rounds, &folder.join("failover")).await?)
        ),
        Figure::Restart => restart(benchmark.keys, folder).await?,
        Figure::Disk => disk(benchmark.overwrites, folder).await?,
        Figure::Idle => idle(benchmark.idle, folder).await?,
        Figure::Steady => steady(load, folder).await?,
        Figure::HalfLoad => half_load(load, folder).await?,
        Figure::Availability => availability(load, folder).await?,
    };
    emit(&line)
}

async fn start(rounds: usize, folder: &Path) -> anyhow::Result<String> {
    let mut took = Vec::new();
    for round in 0..rounds {
        let begun = clock::now();
        let mut servers = Servers::kvnodes(&folder.join(format!("start-{round}")), 1)?;
        servers.ready(0).await?;
        took.push(begun.elapsed());
    }
    Ok(format!("start to ready, one node: {}", spread(took)))
}

async fn restart(keys: usize, folder: &Path) -> anyhow::Result<String> {
    let mut servers = Servers::kvnode(&folder.join("restart")).await?;
    let leader = servers.find_leader().await?;
    load::fill(&servers.address(leader), keys, keys).await?;
    let full = servers.memory_mb();
    let node = (leader + 1) % 3;
    servers.kill(node)?;
    let begun = clock::now();
    servers.start(node).await?;
    let took = begun.elapsed();
    Ok(format!(
        "{keys} keys of 64 bytes: restart to ready in {:.2} s; memory before {full} MB, after {} MB",
        took.as_secs_f64(),
        servers.memory_mb()
    ))
}

async fn disk(overwrites: usize, folder: &Path) -> anyhow::Result<String> {
    let mut servers = Servers::kvnode(&folder.join("disk")).await?;
    let leader = servers.find_leader().await?;
    let address = servers.address(leader);
    let (begun, mut most, mut memory) = (clock::now(), 0, 0);
    let filling = load::fill(&address, overwrites, OVERWRITTEN);
    tokio::pin!(filling);
    loop {
        tokio::select! {
            filled = &mut filling => break filled?,
            () = clock::sleep(SAMPLE) => {
                for node in 0..3 {
                    most = most.max(fs::bytes_below(&servers.data(node))?);
                }
                memory = memory.max(servers.memory_mb());
            }
        }
    }
    let took = begun.elapsed().as_secs_f64();
    let alive = OVERWRITTEN.min(overwrites) * ALIVE_BYTES;
    let bytes = fs::bytes_below(&servers.data(leader))?;
    let times = |bytes: u64| bytes as f64 / alive.max(1) as f64;
    Ok(format!(
        "{overwrites} writes over {OVERWRITTEN} keys in {took:.0} s: {:.1} MB on disk ({:.1}x the live data), peak \
         {:.1} MB ({:.1}x), {:.1} MB live; memory {} MB, peak {memory} MB",
        bytes as f64 / 1e6,
        times(bytes),
        most as f64 / 1e6,
        times(most),
        alive as f64 / 1e6,
        servers.memory_mb()
    ))
}

async fn idle(connections: usize, folder: &Path) -> anyhow::Result<String> {
    let (_, most) = getrlimit(Resource::RLIMIT_NOFILE).context("cannot raise the open-file limit")?;
    // The nodes inherit the raised limit.
    setrlimit(Resource::RLIMIT_NOFILE, most, most).context("cannot raise the open-file limit")?;
    let mut servers = Servers::kvnode(&folder.join("idle")).await?;
    let leader = servers.find_leader().await?;
    let (address, before) = (servers.address(leader), servers.memory_mb());
    let mut open = Vec::new();
    for number in 0..connections {
        // A node allocates a connection's buffers for its first request.
        let used = async {
            let mut connection = Http::open(&address).await?;
            connection.get("/health".to_owned()).await.map(|()| connection)
        };
        open.push(
            used.await
                .with_context(|| format!("connection {number} of {connections}"))?,
        );
    }
    let after = servers.memory_mb();
    Ok(format!(
        "{} idle connections: {} MB more ({before} MB before, {after} MB with them)",
        open.len(),
        after.saturating_sub(before)
    ))
}

async fn steady(load: Duration, folder: &Path) -> anyhow::Result<String> {
    let servers = Servers::kvnode(&folder.join("steady")).await?;
    let before = servers.term().await?;
    let turn = load::turn(
        &Target::Http(servers.leader_address()),
        load::Kind::Set,
        LOADED,
        load,
    )
    .await?;
    let elections = servers.term().await? - before;
    Ok(format!(
        "{} s of full load ({LOADED} connections, {:.0} sets/s, p99 {:.1} ms, {} errors): {elections} elections",
        load.as_secs_f64(),
        turn.rate,
        turn.p99_ms,
        turn.errors
    ))
}

async fn half_load(load: Duration, folder: &Path) -> anyhow::Result<String> {
    let mut servers = Servers::kvnode(&folder.join("half-load")).await?;
    let leader = servers.find_leader().await?;
    let most = load::turn(
        &Target::Http(servers.leader_address()),
        load::Kind::Set,
        LOADED,
        MOST,
    )
    .await?;
    let rate = most.rate / 2.0;
    let address = servers.address(leader);
    let followers = [1, 2].map(|step| servers.address((leader + step) % 3));
    let (paced, lags) = tokio::join!(
        load::paced(&address, rate, LOADED, load),
        lags(&address, &followers, load)
    );
    let ((took, failed), lags) = (paced?, lags?);
    Ok(format!(
        "{rate:.0} sets/s for {} s, half of the maximum ({failed} failed): latency {}; follower lag {}",
        load.as_secs_f64(),
        tail(took),
        tail(lags)
    ))
}

/// Repeatedly measures the time from a write's acknowledgement until both followers have applied it.
async fn lags(leader: &str, followers: &[String; 2], load: Duration) -> anyhow::Result<Vec<Duration>> {
    let mut writer = Http::open(leader).await?;
    let [one, other] = followers;
    let (mut one, mut other) = (Http::open(one).await?, Http::open(other).await?);
    let (begun, mut lags) = (clock::now(), Vec::new());
    while begun.elapsed() < load {
        let answer = writer.ask("/set?key=lag&value=x".to_owned()).await?;
        let acknowledged = clock::now();
        let answer: serde_json::Value = serde_json::from_slice(&answer).context("invalid response")?;
        let target = format!("/get?key=lag&level=stale&min_index={}", answer["index"]);
        let (one, other) = tokio::join!(one.get(target.clone()), other.get(target));
        one.and(other).context("cannot read from a follower")?;
        lags.push(acknowledged.elapsed());
        clock::sleep(LAG_POLL).await;
    }
    Ok(lags)
}

async fn availability(load: Duration, folder: &Path) -> anyhow::Result<String> {
    let mut servers = Servers::kvnode(&folder.join("availability")).await?;
    let leader = servers.find_leader().await?;
    let before = servers.term().await?;
    let mut client = Http::open(&servers.address(leader)).await?;
    let begun = clock::now();
    let probe = folder.join("probe");
    let disk = aside(move || stalls(&probe, begun + load));
    let (mut windows, mut missed, mut longest, mut last) = (0_u64, Vec::new(), Duration::ZERO, begun);
    let mut still = None;
    while begun.elapsed() < load {
        let phase = begun.elapsed().as_secs() / STILL.as_secs();
        let follower = (leader + 1 + (phase / 2) as usize % 2) % 3;
        match (phase % 2, still) {
            (1, None) => {
                servers.signal(follower, Signal::SIGSTOP)?;
                still = Some(follower);
            }
            (0, Some(stopped)) => {
                servers.signal(stopped, Signal::SIGCONT)?;
                still = None;
            }
            _ => {}
        }
        let opened = clock::now();
        let window = opened + WINDOW;
        let mut any = false;
        while let Some(left) = window.checked_duration_since(clock::now()) {
            let asked = client.get("/set?key=available&value=x".to_owned());
            match clock::timeout(left, asked).await {
                Ok(Ok(())) => {
                    any = true;
                    longest = longest.max(last.elapsed());
                    last = clock::now();
                    // Pace the client to about twenty requests per window.
                    clock::sleep(WINDOW / 20).await;
                }
                // Reconnect, abandoning the request in flight.
                Ok(Err(_)) | Err(_) => client = Http::open(&servers.address(leader)).await?,
            }
        }
        windows += 1;
        if !any {
            missed.push((opened, window));
        }
    }
    if let Some(stopped) = still {
        servers.signal(stopped, Signal::SIGCONT)?;
    }
    let stalls = disk.await??;
    let of_the_disk = missed
        .iter()
        .filter(|(opened, closed)| stalls.iter().any(|(from, to)| from < closed && opened < to))
        .count();
    let share = |missed: usize| 100.0 - missed as f64 * 100.0 / windows.max(1) as f64;
    Ok(format!(
        "a follower paused for 5 s of every 10, for {} s: available in {:.3}% of {windows} windows of 100 ms \
         ({} missed, {of_the_disk} of them during a disk stall of 50 ms or more; {:.3}% excluding those), \
         longest gap {:.0} ms, {} elections",
        load.as_secs_f64(),
        share(missed.len()),
        missed.len(),
        share(missed.len() - of_the_disk),
        longest.as_secs_f64() * 1e3,
        servers.term().await? - before
    ))
}

/// The intervals in which the disk alone delayed a small write by half a window or more.
fn stalls(path: &Path, until: clock::Instant) -> std::io::Result<Vec<(clock::Instant, clock::Instant)>> {
    let file = fs::create(path)?;
    let mut stalls = Vec::new();
    loop {
        let from = clock::now();
        if from > until {
            return Ok(stalls);
        }
        DiskFile::write_at(&file, &[1; 64], 0)?;
        DiskFile::sync(&file)?;
        if from.elapsed() >= WINDOW / 2 {
            stalls.push((from, clock::now()));
        }
        clock::block(WINDOW / 5);
    }
}

/// Median, 99th percentile and worst of many durations.
fn tail(mut took: Vec<Duration>) -> String {
    took.sort_unstable();
    let [p50, p99, worst] = [0.5, 0.99, 1.0].map(|share| at(&took, share));
    format!(
        "p50 {p50:.1} ms, p99 {p99:.1} ms, worst {worst:.1} ms of {}",
        took.len()
    )
}

/// Median, 90th percentile and worst of some durations.
fn spread(mut took: Vec<Duration>) -> String {
    took.sort_unstable();
    let [median, p90, worst] = [0.5, 0.9, 1.0].map(|share| at(&took, share));
    format!(
        "median {median:.0} ms, p90 {p90:.0} ms, worst {worst:.0} ms of {}",
        took.len()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_spread_is_of_what_was_measured() {
        let took = (1..=10).rev().map(Duration::from_millis).collect();
        assert_eq!(spread(took), "median 6 ms, p90 10 ms, worst 10 ms of 10");
        let many = (1..=1000).map(Duration::from_micros).collect();
        assert_eq!(tail(many), "p50 0.5 ms, p99 1.0 ms, worst 1.0 ms of 1000");
        assert_eq!(spread(Vec::new()), "median 0 ms, p90 0 ms, worst 0 ms of 0");
    }
}
