//! One simulation: one or two groups of three nodes, their clients, and the faults.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use checker::history::{Event, EventKind, Header, History, Nanos, ProcessId, Value};
use clap::{Args, FromArgMatches};
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1;
use hyper::{Method, Request};
use hyper_util::rt::TokioIo;
use kvnode::cli::NodeArgs;
use kvnode::config::Config;
use kvnode::env::rng::{random_u64, seeded};
use kvnode::env::{clock, net};
use kvnode::raft::Runtime;
use parking_lot::{Mutex, MutexGuard};
use rand::rngs::ChaCha12Rng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::json;
use turmoil::Sim;

/// The nodes of a world with one group, and with two.
pub(crate) const ONE_GROUP: Nodes = &["n1", "n2", "n3"];
pub(crate) const TWO_GROUPS: Nodes = &["n1", "n2", "n3", "n4", "n5", "n6"];
pub(crate) const GROUP_SIZE: usize = 3;
const CLIENTS: u64 = 5;
const KEYS: u64 = 3;
/// The times at which faults start, faults end, and the clients stop.
const FIRST: Duration = Duration::from_secs(2);
const CALM: Duration = Duration::from_secs(16);
const END: Duration = Duration::from_secs(20);
/// How long a client waits for an answer.
const TIMEOUT: Duration = Duration::from_secs(1);
/// turmoil advances each machine's clock by this step, one machine after another, so events within a tick
/// have no known order.
const TICK: Duration = Duration::from_millis(1);

type Nodes = &'static [&'static str];

/// The result of a simulation.
pub(crate) struct SimulationResult {
    pub(crate) history: History,
    /// The number of operations that succeeded or reported a mismatch.
    pub(crate) ok: usize,
    pub(crate) faults: usize,
    /// How often the operator saw all slots arrive in the other group.
    pub(crate) moves: usize,
}

/// All invocations and completions, unordered.
type Log = Arc<Mutex<Vec<Event>>>;

/// Runs the simulation for this seed, with these planted bugs.
pub(crate) fn live(seed: u64, nodes: Nodes, bugs: &[&str]) -> SimulationResult {
    let _exclusive = align_task_ids();
    seeded::begin(seed);
    let folder = tempfile::tempdir().expect("a temporary folder");
    let mut builder = turmoil::Builder::new();
    builder
        .rng_seed(seed)
        .epoch(UNIX_EPOCH + Duration::from_secs(1_800_000_000))
        .tick_duration(TICK)
        .simulation_duration(2 * END)
        .min_message_latency(TICK)
        .max_message_latency(Duration::from_millis(4))
        .enable_random_order()
        // The I/O driver is needed because nodes listen for signals.
        .enable_tokio_io();
    let mut sim = builder.build();
    let groups = nodes.chunks(GROUP_SIZE);
    for (group, &node) in groups.flat_map(|group| group.iter().map(move |node| (group, node))) {
        host(&mut sim, config(node, group, &folder.path().join(node), bugs));
    }
    let log = Log::default();
    let joined = Arc::new(AtomicBool::new(false));
    for client in 0..CLIENTS {
        let joined = joined.clone();
        let (log, rng) = (log.clone(), ChaCha12Rng::seed_from_u64(seed * CLIENTS + client));
        sim.client(format!("c{client}"), async move {
            // Wait until the second group has joined. Before that it is a separate cluster, with keys of its own.
            if nodes == TWO_GROUPS {
                while !joined.load(Ordering::Relaxed) {
                    clock::sleep(TICK).await;
                }
            }
            ask_on(client, nodes, rng, &log).await;
            Ok(())
        });
    }
    let moves = Arc::new(AtomicUsize::new(0));
    if nodes == TWO_GROUPS {
        let (rng, moves) = (ChaCha12Rng::seed_from_u64(seed.rotate_left(32)), moves.clone());
        sim.client("operator", async move {
            moves.store(move_slots(rng, &joined).await, Ordering::Relaxed);
            Ok(())
        });
    }
    let faults = run_with_faults(&mut sim, nodes, ChaCha12Rng::seed_from_u64(!seed));
    drop(sim);
    let events = std::mem::take(&mut *log.lock());
    let definite = |event: &&Event| event.kind == EventKind::Ok || event.error.as_deref() == Some("mismatch");
    SimulationResult {
        ok: events.iter().filter(definite).count(),
        history: in_order(events),
        faults,
        moves: moves.load(Ordering::Relaxed),
    }
}

/// Makes tokio's task ids repeat, modulo a power of two, in each simulation that holds the returned guard.
///
/// tokio numbers tasks with one counter for the whole process, and keeps them in a few lists, chosen by that number.
/// A killed node's tasks are dropped list by list, so the numbers decide the order in which its sockets close.
pub(crate) fn align_task_ids() -> MutexGuard<'static, ()> {
    /// A multiple of the number of lists.
    const ALIGNMENT: u64 = 1024;
    static RUNNING: Mutex<()> = Mutex::new(());
    let guard = RUNNING.lock();
    let runtime = tokio::runtime::Builder::new_current_thread().build();
    let runtime = runtime.expect("a runtime");
    let next_id = || runtime.spawn(async {}).id().to_string().parse::<u64>();
    while !next_id()
        .expect("a task id is a number")
        .is_multiple_of(ALIGNMENT)
    {}
    guard
}

/// Adds a machine that runs this node.
pub(crate) fn host(sim: &mut Sim<'_>, config: Config) {
    sim.host(config.id.to_string(), move || {
        let running = start(config.clone());
        async move { Ok(Runtime::scope(random_u64(), running).await?) }
    });
}

fn start(config: Config) -> kvnode::run::Running {
    let ready: kvnode::run::Ready = Box::new(|_| ());
    #[cfg(feature = "planted-bugs")]
    return kvnode::planted::run(config, ready);
    #[cfg(not(feature = "planted-bugs"))]
    kvnode::run::run_here(config, ready)
}

pub(crate) fn members(group: &[&str]) -> String {
    let members = group.iter().map(|node| format!("{node}={node}:8000:7000"));
    members.collect::<Vec<_>>().join(",")
}

pub(crate) fn config(node: &str, group: &[&str], data: &Path, bugs: &[&str]) -> Config {
    let cluster = members(group);
    let data = data.to_string_lossy();
    let mut words = vec![
        "kvnode",
        "--node",
        node,
        "--cluster",
        &cluster,
        "--data-dir",
        &data,
        "--listen-host",
        "0.0.0.0",
        "--insecure",
        // Frequent snapshots, so that a node that was down for a while is sent one.
        "--snapshot-every",
        "100",
        "--log-keep",
        "20",
    ];
    words.extend(bugs.iter().flat_map(|bug| ["--bug", bug]));
    let matches = NodeArgs::augment_args(clap::Command::new("kvnode")).get_matches_from(words);
    let node = NodeArgs::from_arg_matches(&matches).expect("flags of a node");
    node.plan(&matches).expect("settings that fit").config
}

/// A fault that the simulation can inject.
#[derive(Clone, Copy)]
enum Fault {
    /// A node is killed, and comes back.
    Killed(&'static str),
    /// A node is partitioned from the other nodes, but not from clients.
    CutOff(&'static str),
    /// Messages from the first node to the second are lost.
    Deaf(&'static str, &'static str),
    /// The groups cannot reach each other.
    GroupsApart,
}

impl Fault {
    fn any(nodes: Nodes, rng: &mut ChaCha12Rng) -> Fault {
        let (one, other) = (rng.random_range(0..nodes.len()), rng.random_range(1..nodes.len()));
        match rng.random_range(0..3 + u8::from(nodes == TWO_GROUPS)) {
            0 => Fault::Killed(nodes[one]),
            1 => Fault::CutOff(nodes[one]),
            2 => Fault::Deaf(nodes[one], nodes[(one + other) % nodes.len()]),
            _ => Fault::GroupsApart,
        }
    }

    fn begin(self, nodes: Nodes, sim: &mut Sim<'_>) {
        match self {
            Fault::Killed(node) => sim.crash(node),
            Fault::CutOff(node) => others(nodes, node).for_each(|other| sim.partition(node, other)),
            Fault::Deaf(from, to) => sim.partition_oneway(from, to),
            Fault::GroupsApart => across_groups().for_each(|(one, other)| sim.partition(one, other)),
        }
    }

    fn end(self, nodes: Nodes, sim: &mut Sim<'_>) {
        match self {
            Fault::Killed(node) => sim.bounce(node),
            Fault::CutOff(node) => others(nodes, node).for_each(|other| sim.repair(node, other)),
            Fault::Deaf(from, to) => sim.repair_oneway(from, to),
            Fault::GroupsApart => across_groups().for_each(|(one, other)| sim.repair(one, other)),
        }
    }
}

fn others(nodes: Nodes, node: &str) -> impl Iterator<Item = &'static str> {
    nodes.iter().copied().filter(move |other| *other != node)
}

fn across_groups() -> impl Iterator<Item = (&'static str, &'static str)> {
    let (first, second) = TWO_GROUPS.split_at(GROUP_SIZE);
    first
        .iter()
        .flat_map(move |one| second.iter().map(move |other| (*one, *other)))
}

/// Adds the second group, and moves all slots back and forth until the end. Returns how often they all arrived.
async fn move_slots(mut rng: ChaCha12Rng, joined: &AtomicBool) -> usize {
    let mut insist = async |route: &str, request: serde_json::Value| loop {
        assert!(now() < END + END / 2, "{route} did not finish after the faults");
        let node = TWO_GROUPS[..GROUP_SIZE].choose(&mut rng).expect("three nodes");
        let answer = clock::timeout(2 * TIMEOUT, ask(node, route, "", "", request.clone())).await;
        clock::sleep(Duration::from_millis(rng.random_range(20..200))).await;
        if matches!(answer, Ok(Ok((200, _)))) {
            break;
        }
    };
    insist(
        "cluster/groups",
        json!({"name": "g2", "members": members(&TWO_GROUPS[GROUP_SIZE..])}),
    )
    .await;
    joined.store(true, Ordering::Relaxed);
    let mut moves = 0;
    while now() < END {
        let to = ["g2", "g1"][moves % 2];
        insist(
            "cluster/shards/move",
            json!({"slots": "0-1023", "to": to, "wait": true}),
        )
        .await;
        moves += 1;
    }
    moves
}

/// Steps the simulation until all clients have finished, and returns the number of faults injected.
fn run_with_faults(sim: &mut Sim<'_>, nodes: Nodes, mut rng: ChaCha12Rng) -> usize {
    let (mut next, mut faults) = (FIRST, 0);
    let mut on: Option<Fault> = None;
    while !sim.step().unwrap_or_else(|error| panic!("a node ended: {error}")) {
        let now = sim.elapsed();
        if now < next {
            continue;
        }
        let mut after = |least, most| now + Duration::from_millis(rng.random_range(least..most));
        if let Some(fault) = on.take() {
            next = after(200, 1_200);
            fault.end(nodes, sim);
        } else if now < CALM {
            next = after(100, 2_000);
            let fault = Fault::any(nodes, &mut rng);
            fault.begin(nodes, sim);
            (on, faults) = (Some(fault), faults + 1);
        }
    }
    faults
}

/// Sends requests one at a time until the end.
async fn ask_on(client: u64, nodes: Nodes, mut rng: ChaCha12Rng, log: &Log) {
    // After an indeterminate operation, the client continues as a new process.
    let mut process = client;
    let mut number = 0;
    while now() < END {
        number += 1;
        let key = format!("k{}", rng.random_range(0..KEYS));
        let value = format!("{process}.{number}");
        let node = nodes.choose(&mut rng).expect("some nodes");
        let (f, asked, request) = match rng.random_range(0..4) {
            0 => (
                "set",
                Value::from(value.as_str()),
                json!({"key": key, "value": value}),
            ),
            1 => {
                let known = latest(log, &key);
                let (expected, new) = (known.clone().unwrap_or_default(), Value::from(value.as_str()));
                let request =
                    json!({"key": key, "expected": known.map(|known| known.to_json()), "value": value});
                ("cas", Value::List(vec![expected, new]), request)
            }
            _ => ("get", Value::Nil, json!(null)),
        };
        let event = |kind, value| {
            let mut event = Event::new(0, Nanos(0), ProcessId(process), kind, f, value);
            event.key = Some(Value::from(key.as_str()));
            event.node = Some((*node).to_owned());
            event
        };
        note(log, event(EventKind::Invoke, asked.clone()));
        let name = format!("c{client}:{number}");
        let mut answer = clock::timeout(TIMEOUT, ask(node, f, &key, &name, request.clone())).await;
        // Sometimes retry a successful write, as if its response had been lost. The retry must find the first attempt,
        // even in another group.
        if f != "get" && matches!(answer, Ok(Ok((200, _)))) && rng.random_bool(0.1) {
            clock::sleep(Duration::from_millis(rng.random_range(0..500))).await;
            let again = clock::timeout(TIMEOUT, ask(node, f, &key, &name, request)).await;
            if matches!(again, Ok(Ok((200 | 409, _)))) {
                answer = again;
            }
        }
        let completion = match answer {
            Ok(Ok((200, body))) if f == "get" => event(EventKind::Ok, Value::from(body["value"].clone())),
            Ok(Ok((200, _))) => event(EventKind::Ok, asked),
            Ok(Ok((404, _))) if f == "get" => event(EventKind::Ok, Value::Nil),
            Ok(Ok((409, body))) => Event {
                error: Some("mismatch".to_owned()),
                current: Some(Value::from(body["current"].clone())),
                ..event(EventKind::Fail, asked)
            },
            Ok(Ok((status, body))) if body["outcome"] == "not_applied" => Event {
                error: Some(format!("{status}")),
                ..event(EventKind::Fail, asked)
            },
            Ok(Err(Lost::Unsent)) => event(EventKind::Fail, asked),
            _ => event(EventKind::Info, asked),
        };
        if completion.kind == EventKind::Info {
            process += CLIENTS;
        }
        note(log, completion);
        clock::sleep(Duration::from_millis(rng.random_range(2..30))).await;
    }
}

/// The last value returned for a key, which a cas is likely to find.
fn latest(log: &Log, key: &str) -> Option<Value> {
    let log = log.lock();
    let of_key =
        |event: &&Event| event.kind == EventKind::Ok && event.key.as_ref() == Some(&Value::from(key));
    let last = log.iter().rev().find(of_key)?;
    match &last.value {
        Value::Nil => None,
        Value::List(pair) => pair.last().cloned(),
        value => Some(value.clone()),
    }
}

/// Why there is no answer.
#[derive(Debug)]
pub(crate) enum Lost {
    /// The request was never sent.
    Unsent,
    /// The request or the response was lost.
    Unheard,
}

pub(crate) async fn ask(
    node: &str,
    f: &str,
    key: &str,
    name: &str,
    request: serde_json::Value,
) -> Result<(u16, serde_json::Value), Lost> {
    let stream = net::connect(&format!("{node}:8000"))
        .await
        .map_err(|_| Lost::Unsent)?;
    let handshake = http1::handshake(TokioIo::new(stream)).await;
    let (mut sender, connection) = handshake.map_err(|_| Lost::Unsent)?;
    let connection = tokio::spawn(connection);
    let (method, target, body) = match f {
        "get" => (Method::GET, format!("/get?key={key}"), Bytes::new()),
        "status" | "ready" => (Method::GET, format!("/{f}"), Bytes::new()),
        f => (Method::POST, format!("/{f}"), Bytes::from(request.to_string())),
    };
    let request = Request::builder().method(method).uri(target).header("host", node);
    let request = request
        .header("idempotency-key", name)
        .header("content-type", "application/json")
        .body(Full::new(body));
    let answer = async {
        let answer = sender.send_request(request.expect("a request")).await.ok()?;
        let status = answer.status().as_u16();
        let body = answer.into_body().collect().await.ok()?.to_bytes();
        Some((status, serde_json::from_slice(&body).ok()?))
    };
    let answer = answer.await.ok_or(Lost::Unheard);
    connection.abort();
    answer
}

fn now() -> Duration {
    turmoil::sim_elapsed().expect("in a world")
}

/// Records an event, with invocations rounded to the start of their tick and completions to its end.
fn note(log: &Log, mut event: Event) {
    let tick = now().as_nanos() as u64 / TICK.as_nanos() as u64 * TICK.as_nanos() as u64;
    let into = if event.kind == EventKind::Invoke {
        0
    } else {
        TICK.as_nanos() as u64 - 1
    };
    event.time = Nanos(tick + into);
    log.lock().push(event);
}

fn in_order(mut events: Vec<Event>) -> History {
    events.sort_by_key(|event| event.time);
    for (index, event) in events.iter_mut().enumerate() {
        event.index = index as u64;
    }
    History::from_events(Header::for_model("kv"), events).expect("questions with their answers")
}
