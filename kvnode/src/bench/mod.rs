//! `kvnode bench`: benchmarks kvnode on this machine, and compares its throughput with etcd's.
//!
//! The program prints the method and the caveats of each [`Figure`]. etcd is measured over gRPC because its JSON
//! gateway is slower. CPU time is the servers' alone, and memory is what they hold at the end of a turn.

mod figures;
mod grpc;
mod load;
mod servers;
mod shards;
mod throughput;

use std::path::PathBuf;

use clap::builder::RangedU64ValueParser;

use crate::config::duration::Seconds;
use figures::Figure;

/// A callback for each line of output. An error from it stops the benchmark.
type Tell<'a> = &'a mut dyn FnMut(&str) -> anyhow::Result<()>;

/// The flags of `kvnode bench`.
#[derive(Debug, clap::Args)]
pub(crate) struct Benchmark {
    /// Length of each measurement for throughput and shards, such as 5 (seconds), 500ms or 1m30s.
    #[arg(long, default_value = "5", value_name = "DURATION")]
    seconds: Seconds,
    /// Comma-separated connection counts for throughput and shards.
    #[arg(long, default_value = "1,16,64,256", value_delimiter = ',')]
    connections: Vec<usize>,
    /// The etcd executable. The comparison is skipped if it cannot be started.
    #[arg(long, default_value = "etcd")]
    etcd: PathBuf,
    /// Number of repetitions for start, and of failovers for failover and move.
    #[arg(long, default_value_t = 50)]
    rounds: usize,
    /// Number of keys for restart.
    #[arg(long, default_value_t = 1_000_000)]
    keys: usize,
    /// Number of writes for disk.
    #[arg(long, default_value_t = 10_000_000)]
    overwrites: usize,
    /// Number of connections for idle.
    #[arg(long, default_value_t = 10_000)]
    idle: usize,
    /// Length of the load for steady, half-load and availability, such as 600 (seconds) or 10m.
    #[arg(long, default_value = "600", value_name = "DURATION")]
    load_seconds: Seconds,
    /// Comma-separated measurements to run.
    #[arg(long, value_enum, default_value = "throughput", value_delimiter = ',')]
    figure: Vec<Figure>,
    /// Another kvnode executable to compare the throughput with.
    #[arg(long, value_name = "PROGRAM")]
    baseline: Option<PathBuf>,
    /// Measure each row of a table so many times, alternately, and report the median.
    #[arg(long, default_value_t = 1, value_name = "N", value_parser = positive())]
    repeat: usize,
    /// Number of keys for shards and move.
    #[arg(long, default_value_t = 100_000, value_name = "N", value_parser = positive())]
    shard_keys: usize,
}

fn positive() -> RangedU64ValueParser<usize> {
    RangedU64ValueParser::new().range(1..)
}

impl Benchmark {
    /// Runs the benchmark, passing each line to `emit` as it is ready.
    pub(crate) async fn run(mut self, emit: Tell<'_>) -> anyhow::Result<()> {
        self.rounds = self.rounds.max(1);
        if self.seconds.0.is_zero() {
            self.seconds.0 = std::time::Duration::from_secs(1);
        }
        for &figure in &self.figure {
            let folder = tempfile::tempdir()?;
            emit(&format!("method: {}", figure.method()))?;
            figures::measure(figure, &self, folder.path(), emit).await?;
        }
        Ok(())
    }
}
