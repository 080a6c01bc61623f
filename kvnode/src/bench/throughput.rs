//! The table of sets and gets per second: kvnode over HTTP and gRPC, etcd, and another build of kvnode.

use std::path::Path;
use std::time::Duration;

use anyhow::Context;

use super::load::{self, Kind, Target, Turn};
use super::servers::{Servers, version};
use super::{Benchmark, Tell, grpc};

const HTTP: &str = "kvnode";
const GRPC: &str = "kvnode gRPC";
const BASELINE: &str = "baseline";
const ETCD: &str = "etcd";
/// The rows that divide one store's rate by another's.
const RATIOS: [(&str, &str, &str); 3] = [
    ("ratio", HTTP, ETCD),
    ("ratio, gRPC", GRPC, ETCD),
    ("ratio to baseline", HTTP, BASELINE),
];

/// A cluster, and its name in the table.
struct Store {
    name: &'static str,
    servers: Servers,
}

/// One turn of one store.
struct Sample {
    turn: Turn,
    cpu: Duration,
    memory_mb: u64,
}

impl Store {
    async fn measure(&mut self, kind: Kind, connections: usize, limit: Duration) -> anyhow::Result<Sample> {
        if self.name != ETCD {
            self.servers.find_leader().await?;
        }
        let address = self.servers.leader_address();
        let target = match self.name {
            GRPC => Target::Grpc(address, grpc::KVNODE),
            ETCD => Target::Grpc(address, grpc::ETCD),
            _ => Target::Http(address),
        };
        let cpu = || self.servers.cpu().into_iter().sum::<Duration>();
        let before = cpu();
        let turn = load::turn(&target, kind, connections, limit).await?;
        Ok(Sample {
            turn,
            cpu: cpu().saturating_sub(before),
            memory_mb: self.servers.memory_mb(),
        })
    }
}

/// Measures every store, and passes each row to `emit` when it is ready.
pub(super) async fn table(benchmark: &Benchmark, folder: &Path, emit: Tell<'_>) -> anyhow::Result<()> {
    let mut stores = start(benchmark, folder, emit).await?;
    emit("| store | operation | connections | per second | p50 ms | p99 ms | CPU us/op | MB |")?;
    emit("|---|---|---|---|---|---|---|---|")?;
    for kind in [Kind::Set, Kind::Get] {
        for &connections in &benchmark.connections {
            let mut samples: Vec<_> = stores.iter().map(|store| (store.name, Vec::new())).collect();
            for _ in 0..benchmark.repeat {
                for (store, (_, samples)) in stores.iter_mut().zip(&mut samples) {
                    samples.push(store.measure(kind, connections, benchmark.seconds.0).await?);
                }
            }
            for (name, cells) in rows(samples) {
                emit(&format!("| {name} | {kind:?} | {connections} | {cells} |"))?;
            }
        }
    }
    Ok(())
}

async fn start(benchmark: &Benchmark, folder: &Path, emit: Tell<'_>) -> anyhow::Result<Vec<Store>> {
    let mut stores = Vec::new();
    for (name, subfolder) in [(HTTP, "http"), (GRPC, "grpc")] {
        let servers = Servers::kvnode(&folder.join(subfolder)).await?;
        stores.push(Store { name, servers });
    }
    if let Some(program) = &benchmark.baseline {
        let name = BASELINE;
        let mut servers = Servers::of_program(program, &folder.join(name), 1..=3)?;
        let context = || {
            format!(
                "--baseline {} does not run as a kvnode cluster",
                program.display()
            )
        };
        servers.find_leader().await.with_context(context)?;
        emit(&format!(
            "baseline: {} ({})",
            program.display(),
            version(program)?
        ))?;
        stores.push(Store { name, servers });
    }
    match Servers::etcd(&benchmark.etcd, folder).await {
        Ok(servers) => {
            emit(&version(&benchmark.etcd)?)?;
            stores.push(Store { name: ETCD, servers });
        }
        Err(error) => emit(&format!("skipping etcd: {error:#}"))?,
    }
    Ok(stores)
}

/// Builds the table's rows, each as a name and its last five cells. Each store gets a row for its median turn, and
/// another if any of its turns had errors. The ratios between stores follow.
fn rows(samples: Vec<(&'static str, Vec<Sample>)>) -> Vec<(&'static str, String)> {
    let (mut rows, mut rates) = (Vec::new(), Vec::new());
    for (name, mut samples) in samples {
        samples.sort_by(|one, other| one.turn.rate.total_cmp(&other.turn.rate));
        let Sample { turn, cpu, memory_mb } = &samples[samples.len() / 2];
        let cpu = cpu.as_micros() as f64 / turn.count.max(1) as f64;
        let (rate, p50, p99) = (turn.rate, turn.p50_ms, turn.p99_ms);
        rows.push((
            name,
            format!("{rate:.0} | {p50:.2} | {p99:.2} | {cpu:.0} | {memory_mb}"),
        ));
        let errors: usize = samples.iter().map(|sample| sample.turn.errors).sum();
        rows.extend((errors > 0).then(|| (name, format!("{errors} errors | | | |"))));
        rates.push((name, rate));
    }
    let rate = |wanted| {
        rates
            .iter()
            .find(|(name, _)| *name == wanted)
            .map(|(_, rate)| rate)
    };
    for (name, ours, theirs) in RATIOS {
        if let (Some(ours), Some(theirs)) = (rate(ours), rate(theirs)) {
            rows.push((name, format!("{:.2} x | | | |", ours / theirs)));
        }
    }
    rows
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_show_the_median_turn_and_every_error() {
        let sample = |(count, errors): (usize, usize)| Sample {
            turn: Turn {
                count,
                errors,
                p50_ms: 1.0,
                p99_ms: 2.0,
                rate: count as f64,
            },
            cpu: Duration::from_millis(9),
            memory_mb: 7,
        };
        let samples = vec![
            (GRPC, [(900, 0), (100, 4), (300, 0)].map(sample).into()),
            (ETCD, vec![sample((90, 0))]),
        ];
        let expected = [
            (GRPC, "300 | 1.00 | 2.00 | 30 | 7"),
            (GRPC, "4 errors | | | |"),
            (ETCD, "90 | 1.00 | 2.00 | 100 | 7"),
            ("ratio, gRPC", "3.33 x | | | |"),
        ];
        assert_eq!(
            rows(samples),
            expected.map(|(name, cells)| (name, cells.to_owned()))
        );
    }
}
