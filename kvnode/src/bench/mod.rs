//! `kvnode bench`: benchmarks kvnode on this machine, and compares its throughput with etcd's.
//!
//! The program prints the method and the caveats of each [`Figure`]. etcd is measured over gRPC because its JSON
//! gateway is slower. CPU time is the servers' alone, and memory is what they hold at the end of a turn.

mod args;
mod figures;
mod grpc;
mod load;
mod servers;
mod shards;
mod throughput;

use std::fmt::Write;
use std::path::PathBuf;
use std::time::Duration;

pub use args::with_all_flags;
pub use figures::{Amounts, Figure};

/// What to measure.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The duration of each timed measurement (a turn).
    pub turn: Duration,
    /// Numbers of connections.
    pub connections: Vec<usize>,
    /// The etcd executable. The comparison is skipped if it cannot be started.
    pub etcd: PathBuf,
    /// What to measure, in this order.
    pub figures: Vec<Figure>,
    /// The sizes of the measurements.
    pub amounts: Amounts,
}

/// A callback for each line of output. An error from it stops the benchmark.
pub type Tell<'a> = &'a mut dyn FnMut(&str) -> anyhow::Result<()>;

/// Runs the benchmark, passing each line to `emit` as it is ready, and returns the whole table.
///
/// # Errors
/// If a kvnode cluster cannot be started, or `emit` fails.
pub async fn bench(plan: &Plan, emit: Tell<'_>) -> anyhow::Result<String> {
    let benchmark = Benchmark {
        plan: plan.clone(),
        measurements: plan.figures.iter().copied().map(Measurement::Figure).collect(),
        baseline: None,
        repeat: 1,
        shard_keys: 0,
    };
    benchmark.run(emit).await
}

/// The values of `--figure`. [`Figure`] is part of the released API and cannot gain variants.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Measurement {
    Figure(Figure),
    Shards,
    Move,
}

/// Everything that `kvnode bench` was asked to do: a [`Plan`], plus the settings that `Plan` has no fields for.
#[derive(Debug, Clone)]
pub struct Benchmark {
    /// The basic settings. `plan.figures` is ignored in favour of `measurements`.
    plan: Plan,
    measurements: Vec<Measurement>,
    /// Another kvnode program to compare the throughput with.
    baseline: Option<PathBuf>,
    /// The number of turns that are measured for each row of a table.
    repeat: usize,
    /// The number of keys to write in a sharded cluster, and also the number to move between groups.
    shard_keys: usize,
}

impl Benchmark {
    /// Like [`bench()`].
    ///
    /// # Errors
    /// If a kvnode cluster cannot be started, or `emit` fails.
    pub async fn run(&self, emit: Tell<'_>) -> anyhow::Result<String> {
        let mut all = String::new();
        for &measurement in &self.measurements {
            let folder = tempfile::tempdir()?;
            emit(&format!("method: {}", measurement.method()))?;
            let mut result = |line: &str| {
                let _ = writeln!(all, "{line}");
                emit(line)
            };
            match measurement {
                Measurement::Figure(Figure::Throughput) => {
                    throughput::table(self, folder.path(), &mut result).await?;
                }
                Measurement::Shards => shards::shares(self, folder.path(), &mut result).await?,
                Measurement::Move => shards::moves(self, folder.path(), &mut result).await?,
                Measurement::Figure(other) => {
                    result(&figures::figure(other, &self.plan.amounts, folder.path()).await?)?;
                }
            }
        }
        Ok(all)
    }
}

impl Measurement {
    fn method(self) -> &'static str {
        match self {
            Measurement::Figure(figure) => figure.method(),
            Measurement::Shards => shards::SHARES_METHOD,
            Measurement::Move => shards::MOVE_METHOD,
        }
    }
}
