//! Measurements of a sharded cluster: each node's share of the work and the data, and availability while slots move.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, ensure};
use hyper::Method;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::load::{FILL_TIMEOUT, FILLERS, Http, VALUE_BYTES, at};
use super::servers::{Servers, failovers, this_program};
use super::{Benchmark, Tell};
use crate::client::Client;
use crate::env::clock;
use crate::state::slots::{SLOTS, Slot, slot_of};

pub(super) const SHARES_METHOD: &str = "one group of three nodes against two groups of three with half of the slots \
    each, measured alternately; the same keys with 64-byte values, and the same number of clients; each client has one \
    set in flight, and sends it to the leader of the key's group. CPU time is each node's own, divided by the sets of \
    the whole cluster; data is the metric kvnode_state_bytes. Leaders are compared with the leader, and followers with \
    the mean follower. All nodes share this machine's CPUs, so the rate does not show how the cluster scales. The two \
    groups are loaded at once, and then in turn with half of the clients each, so that they do not compete for the CPUs";
pub(super) const MOVE_METHOD: &str = "two groups of three; half of the slots move with all the filled keys, while 16 \
    clients write at full speed to the other slots in both groups and never retry; 32 of the moving slots each have a \
    client that writes every 10 ms, and a slot's unavailability is the longest time between two of its successes. \
    Failovers are then measured as for the figure `failover`";

/// The slots that change groups in [`moves`].
const UPPER_HALF: Range<Slot> = SLOTS / 2..SLOTS;
/// Clients that write to slots that do not move.
const BYSTANDERS: usize = 16;
/// Moving slots whose availability is measured.
const PROBES: usize = 32;
/// The pause between two writes of a probe, and between attempts at anything else.
const PAUSE: Duration = Duration::from_millis(10);
/// How long a move may take.
const MOVE_TIMEOUT: Duration = Duration::from_secs(300);
/// How often to poll for a move's completion.
const POLL: Duration = Duration::from_millis(100);

/// One group, or two.
struct Cluster {
    groups: Vec<Servers>,
    /// The slots of the second group.
    second: Range<Slot>,
}

impl Cluster {
    /// Starts a cluster. Unless `second` is empty, it has a second group, which gets those slots.
    async fn start(folder: &Path, second: Range<Slot>) -> anyhow::Result<Cluster> {
        let groups = vec![Servers::kvnode(&folder.join("g1")).await?];
        let mut cluster = Cluster { groups, second };
        if !cluster.second.is_empty() {
            let mut group = Servers::of_program(&this_program()?, &folder.join("g2"), 4..=6)?;
            group.find_leader().await?;
            let added = json!({ "name": "g2", "members": group.members() });
            cluster.groups.push(group);
            cluster
                .admin(Method::POST, "/cluster/groups", Some(added))
                .await?;
            cluster.move_to_second(cluster.second.clone()).await?;
        }
        Ok(cluster)
    }

    async fn admin(&self, method: Method, target: &str, body: Option<Value>) -> anyhow::Result<Value> {
        let mut client = Client::new(vec![format!("http://{}", self.groups[0].leader_address())]).patient();
        let answer = client.ask(method, target, body.as_ref()).await;
        let answer = answer.with_context(|| format!("{target} failed"))?;
        ensure!(answer.status.is_success(), "{target} returned {}", answer.body);
        Ok(answer.body)
    }

    /// Moves slots, and waits until they have arrived.
    async fn move_to_second(&self, slots: Range<Slot>) -> anyhow::Result<()> {
        let request = json!({ "slots": format!("{}-{}", slots.start, slots.end - 1), "to": "g2" });
        self.admin(Method::POST, "/cluster/shards/move", Some(request))
            .await?;
        self.table_once("the move", |table| table["pending"] == 0)
            .await
            .map(drop)
    }

    /// The table of groups and slots, as soon as it satisfies a condition.
    async fn table_once(&self, what: &str, holds: impl Fn(&Value) -> bool) -> anyhow::Result<Value> {
        let begun = clock::now();
        loop {
            let table = self.admin(Method::GET, "/cluster/shards", None).await?;
            if holds(&table) {
                return Ok(table);
            }
            ensure!(
                begun.elapsed() < MOVE_TIMEOUT,
                "{what} did not end within {MOVE_TIMEOUT:?}: {table}"
            );
            clock::sleep(POLL).await;
        }
    }

    async fn writers(&mut self, count: usize) -> anyhow::Result<Vec<Writer>> {
        for group in &mut self.groups {
            group.find_leader().await?;
        }
        let mut writers = Vec::new();
        for _ in 0..count {
            let mut leaders = Vec::new();
            for group in &self.groups {
                leaders.push(Http::open(&group.leader_address()).await?);
            }
            let (second, value) = (self.second.clone(), "v".repeat(VALUE_BYTES));
            writers.push(Writer {
                leaders,
                second,
                value,
            });
        }
        Ok(writers)
    }

    async fn fill(&mut self, keys: &Arc<[String]>) -> anyhow::Result<()> {
        let mut tasks = JoinSet::new();
        for (first, mut writer) in self.writers(FILLERS).await?.into_iter().enumerate() {
            let keys = keys.clone();
            tasks.spawn(async move {
                for key in keys.iter().skip(first).step_by(FILLERS) {
                    let begun = clock::now();
                    while let Err(error) = writer.set(key).await {
                        ensure!(begun.elapsed() < FILL_TIMEOUT, "cannot write {key}: {error}");
                        clock::sleep(PAUSE).await;
                    }
                }
                Ok(())
            });
        }
        tasks.join_all().await.into_iter().collect()
    }

    /// Starts clients that write their share of `keys` over and over, with a pause after each write.
    async fn load(
        &mut self,
        clients: usize,
        keys: &Arc<[String]>,
        pause: Option<Duration>,
    ) -> anyhow::Result<Load> {
        let mut load = Load::default();
        for (first, mut writer) in self.writers(clients).await?.into_iter().enumerate() {
            let (keys, stop) = (keys.clone(), load.stop.clone());
            load.tasks.spawn(async move {
                let (mut tally, mut succeeded) = (Tally::default(), clock::now());
                for number in (first..).step_by(clients) {
                    let result = writer.set(&keys[number % keys.len()]).await;
                    tally.longest_gap = tally.longest_gap.max(succeeded.elapsed());
                    match result {
                        Ok(()) => (tally.written, succeeded) = (tally.written + 1, clock::now()),
                        Err(_) => tally.failed += 1,
                    }
                    if stop.load(Ordering::Relaxed) {
                        break;
                    }
                    if let Some(pause) = pause.or(result.is_err().then_some(PAUSE)) {
                        clock::sleep(pause).await;
                    }
                }
                tally
            });
        }
        Ok(load)
    }

    /// A value for each node, group by group, with the leader's first.
    fn by_role<T>(&self, of_group: impl Fn(&Servers) -> Vec<T>) -> Vec<Vec<T>> {
        let ordered = |group: &Servers| {
            let mut values = of_group(group);
            values.swap(0, group.leader());
            values
        };
        self.groups.iter().map(ordered).collect()
    }

    /// Writes at full speed to each part of the keys in turn, with that part's share of the clients.
    async fn turn(
        &mut self,
        clients: usize,
        parts: &[Arc<[String]>],
        length: Duration,
    ) -> anyhow::Result<Turn> {
        let (mut tally, mut took) = (Tally::default(), Duration::ZERO);
        let mut spent = self.by_role(|_| vec![Duration::ZERO; 3]);
        for keys in parts {
            let load = self.load(clients.div_ceil(parts.len()), keys, None).await?;
            let (begun, before) = (clock::now(), self.by_role(Servers::cpu).concat());
            clock::sleep(length).await;
            tally = tally.and(load.finish().await);
            took += begun.elapsed();
            let after = self.by_role(Servers::cpu).concat();
            for (node, spent) in spent.iter_mut().flatten().enumerate() {
                *spent += after[node].saturating_sub(before[node]);
            }
        }
        ensure!(tally.written > 0, "no set succeeded");
        let per_set = |spent: &Duration| spent.as_micros() as f64 / tally.written as f64;
        Ok(Turn {
            rate: tally.written as f64 / took.as_secs_f64(),
            failed: tally.failed,
            cpu: spent
                .iter()
                .map(|group| group.iter().map(per_set).collect())
                .collect(),
        })
    }

    /// The megabytes of data that each node holds, group by group.
    async fn data(&mut self) -> anyhow::Result<Vec<Vec<f64>>> {
        let mut data = Vec::new();
        for group in &mut self.groups {
            let mut nodes = Vec::new();
            for node in 0..3 {
                // A node is ready once it has applied every acknowledged write.
                group.ready(node).await?;
                let mut client = Http::open(&group.address(node)).await?;
                let metrics = client.ask("/metrics".to_owned()).await?;
                let metrics = String::from_utf8_lossy(&metrics);
                let bytes = metrics
                    .lines()
                    .find_map(|line| line.strip_prefix("kvnode_state_bytes "));
                nodes.push(bytes.context("no metric kvnode_state_bytes")?.parse::<f64>()? / 1e6);
            }
            data.push(nodes);
        }
        Ok(data)
    }
}

/// A client that sends each key to the leader of its group.
struct Writer {
    leaders: Vec<Http>,
    second: Range<Slot>,
    value: String,
}

impl Writer {
    async fn set(&mut self, key: &str) -> io::Result<()> {
        let leader = &mut self.leaders[usize::from(self.second.contains(&slot_of(key)))];
        leader.get(format!("/set?key={key}&value={}", self.value)).await
    }
}

/// Running clients.
#[derive(Default)]
struct Load {
    tasks: JoinSet<Tally>,
    stop: Arc<AtomicBool>,
}

#[derive(Default)]
struct Tally {
    written: usize,
    failed: usize,
    /// The longest time that one client went without a success.
    longest_gap: Duration,
}

impl Tally {
    fn and(self, other: Tally) -> Tally {
        Tally {
            written: self.written + other.written,
            failed: self.failed + other.failed,
            longest_gap: self.longest_gap.max(other.longest_gap),
        }
    }
}

impl Load {
    async fn finish(self) -> Tally {
        self.stop.store(true, Ordering::Relaxed);
        let tallies = self.tasks.join_all().await.into_iter();
        tallies.fold(Tally::default(), Tally::and)
    }
}

struct Turn {
    rate: f64,
    failed: usize,
    /// Each node's CPU time in microseconds per set, in the order of [`Cluster::by_role`].
    cpu: Vec<Vec<f64>>,
}

/// Generates `count` keys in these slots.
fn keys_in(slots: Range<Slot>, count: usize) -> Arc<[String]> {
    let keys = (0_u64..).map(|number| format!("key-{number}"));
    keys.filter(|key| slots.contains(&slot_of(key)))
        .take(count)
        .collect()
}

/// Compares each node of two groups with a node of one group.
pub(super) async fn shares(benchmark: &Benchmark, folder: &Path, emit: Tell<'_>) -> anyhow::Result<()> {
    let keys = keys_in(0..SLOTS, benchmark.shard_keys);
    let mut one = Cluster::start(&folder.join("one"), 0..0).await?;
    let mut two = Cluster::start(&folder.join("two"), UPPER_HALF).await?;
    one.fill(&keys).await?;
    two.fill(&keys).await?;
    emit("| each node's | one group | two groups | largest ratio |")?;
    emit("|---|---|---|---|")?;
    let name = format!("MB of data, {} keys", keys.len());
    emit(&row(&name, &one.data().await?[0], &two.data().await?))?;
    let all = [keys.clone()];
    let halves = [0..UPPER_HALF.start, UPPER_HALF].map(|slots| {
        let half = keys.iter().filter(|key| slots.contains(&slot_of(key)));
        half.cloned().collect::<Arc<[String]>>()
    });
    ensure!(
        halves.iter().all(|half| !half.is_empty()),
        "one of the groups has no key; increase --shard-keys"
    );
    let length = benchmark.seconds.0;
    for &clients in &benchmark.connections {
        let mut turns = [Vec::new(), Vec::new(), Vec::new()];
        for _ in 0..benchmark.repeat {
            turns[0].push(one.turn(clients, &all, length).await?);
            turns[1].push(two.turn(clients, &all, length).await?);
            turns[2].push(two.turn(clients, &halves, length).await?);
        }
        let [one, together, apart] = turns.map(|mut turns| {
            let failed = turns.iter().map(|turn| turn.failed).sum();
            turns.sort_by(|one, other| one.rate.total_cmp(&other.rate));
            Turn {
                failed,
                ..turns.swap_remove(turns.len() / 2)
            }
        });
        for (how, two) in [("at once", together), ("in turn", apart)] {
            let name = format!(
                "CPU us/set, leader first; {clients} clients, groups {how}, {:.0} and {:.0} sets/s, {} failed",
                one.rate,
                two.rate,
                one.failed + two.failed
            );
            emit(&row(&name, &one.cpu[0], &two.cpu))?;
        }
    }
    Ok(())
}

/// A row that compares each of the `sharded` nodes with the `single` group's node in the same role.
fn row(name: &str, single: &[f64], sharded: &[Vec<f64>]) -> String {
    let follower = (single[1] + single[2]) / 2.0;
    let ratios = sharded
        .iter()
        .flat_map(|group| [group[0] / single[0], group[1] / follower, group[2] / follower]);
    let cell = |group: &[f64]| format!("{:.1}, {:.1}, {:.1}", group[0], group[1], group[2]);
    let cells: Vec<String> = sharded.iter().map(|group| cell(group)).collect();
    format!(
        "| {name} | {} | {} | {:.2} |",
        cell(single),
        cells.join("; "),
        ratios.fold(0.0, f64::max)
    )
}

/// Moves half of the slots under load, and compares their unavailability with a failover.
pub(super) async fn moves(benchmark: &Benchmark, folder: &Path, emit: Tell<'_>) -> anyhow::Result<()> {
    let mut cluster = Cluster::start(folder, 0..SLOTS / 4).await?;
    let count = benchmark.shard_keys;
    cluster.fill(&keys_in(UPPER_HALF, count)).await?;
    let probed = UPPER_HALF.step_by(UPPER_HALF.len() / PROBES);
    let probed = probed.map(|slot| keys_in(slot..slot + 1, 1)[0].clone()).collect();
    let staying = keys_in(0..UPPER_HALF.start, 1000);
    let probes = cluster.load(PROBES, &probed, Some(PAUSE)).await?;
    let bystanders = cluster.load(BYSTANDERS, &staying, None).await?;
    let begun = clock::now();
    cluster.move_to_second(UPPER_HALF).await?;
    let took = begun.elapsed().as_secs_f64();
    // Keep the load running while the first group removes its copies of the moved keys.
    clock::sleep(Duration::from_secs(1)).await;
    let (probes, bystanders) = tokio::join!(probes.finish(), bystanders.finish());
    // Poll, because the listing has no key count for a group that is slow to respond.
    let table = cluster
        .table_once("counting the keys", |table| table["groups"][1]["keys"].is_u64())
        .await?;
    drop(cluster);
    let arrived = table["groups"][1]["keys"].as_u64();
    ensure!(
        arrived >= Some(count as u64),
        "the second group does not have the {count} keys: {table}"
    );

    let ms = |duration: Duration| duration.as_secs_f64() * 1e3;
    emit(&format!(
        "{count} keys moved in {took:.1} s; other slots: {} of {} sets failed, longest gap {:.0} ms",
        bystanders.failed,
        bystanders.failed + bystanders.written,
        ms(bystanders.longest_gap)
    ))?;
    let mut took = failovers(benchmark.rounds, &folder.join("failover")).await?;
    took.sort_unstable();
    let (gap, failover) = (ms(probes.longest_gap), at(&took, 0.5));
    emit(&format!(
        "moving slots: {} of {} sets failed, unavailable for at most {gap:.0} ms: {:.2} times the median failover of \
         {failover:.0} ms",
        probes.failed,
        probes.failed + probes.written,
        gap / failover
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_are_compared_in_their_role() {
        let sharded = [vec![20.0, 5.0, 5.0], vec![22.0, 7.0, 4.0]];
        assert_eq!(
            row("CPU", &[40.0, 9.0, 11.0], &sharded),
            "| CPU | 40.0, 9.0, 11.0 | 20.0, 5.0, 5.0; 22.0, 7.0, 4.0 | 0.70 |"
        );
    }
}
