//! Starts a node and its background tasks, and shuts it down.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow};
use openraft::async_runtime::WatchReceiver;
use tokio::sync::mpsc;
use tracing::{info, warn};

use crate::api::{peer, server};
use crate::backup::periodic::make_backups;
use crate::backup::store::{Store, StoreError};
use crate::config::Config;
use crate::config::backup::Schedule;
use crate::config::timeout::Timeout;
use crate::env::fs::off_worker;
use crate::env::{clock, fs, net};
use crate::node::Node;
use crate::node::bootstrap::bootstrap;
use crate::node::membership;
use crate::node::service::Service;
use crate::raft::data_dir::{DataDir, DataDirError};
use crate::raft::hooks::{LogHooks, Seams};
use crate::raft::log::Room;
use crate::rpc::message::{Admin, Request};
use crate::secure::keyring::Keyring;
use crate::secure::pem::SecureError;
use crate::shard;
use crate::state::State;

/// How often to check whether a snapshot is due.
const SNAPSHOT_CHECK: Duration = Duration::from_millis(100);
/// The log size in bytes above which entries covered by a snapshot are purged.
const MAX_LOG_BYTES: u64 = 48 << 20;
/// The bytes of log that such a purge keeps.
const KEPT_LOG_BYTES: u64 = 8 << 20;
/// How long a stopping leader tries to transfer leadership.
const HAND_OVER: Timeout = Timeout::at_least_ms(2_000).round_trips(16);
/// How long the leader's disk may make no progress before leadership is transferred. Cloud disks occasionally
/// stall for a second or two.
const HANGING: Duration = Duration::from_secs(5);
/// How long a stopping node waits for requests in flight.
const FINISH: Timeout = Timeout::at_least_ms(2_000).round_trips(4).elections(2);
/// The file descriptors needed besides client connections: the log, snapshots and peers.
const SPARE_FILES: u64 = 1536;
/// How often free disk space is checked.
const DISK_CHECK: Duration = Duration::from_millis(500);
/// The bytes that client writes must leave free beyond the next snapshot, for votes and replicated entries.
/// It is capped at a tenth of the disk.
const RESERVE: u64 = 32 << 20;
/// The minimum log growth in bytes that justifies a snapshot when space is low.
const MIN_GAIN: u64 = 1 << 20;

/// Why a node exited.
#[derive(Debug, thiserror::Error)]
pub enum End {
    /// An address, directory or membership that it was given is unusable.
    #[error("{0:#}")]
    Input(anyhow::Error),
    /// Its disk failed, or Raft stopped.
    #[error("{0:#}")]
    Broken(anyhow::Error),
}

/// A node that runs until it is told to stop.
pub type Running = Pin<Box<dyn Future<Output = Result<(), End>> + Send>>;

/// A callback that runs once a node is listening.
pub type Ready = Box<dyn FnOnce(&Node) + Send>;

/// [`run`] with the real disk and the default hooks. It is not generic, so the node is compiled once, here,
/// rather than in each program that starts one.
pub fn run_here(config: Config, ready: Ready) -> Running {
    let wrap = std::convert::identity::<Arc<Node>>;
    Box::pin(run(config, Arc::new(fs::RealDisk), Seams::default(), wrap, ready))
}

/// Opens the data directory and serves until told to stop. `wrap` builds the [`Service`] around the node, and
/// `ready` is called once the node is listening.
///
/// # Errors
/// [`End`] if the node exits for any reason other than a signal.
pub async fn run<S: Service>(
    config: Config,
    disk: Arc<dyn fs::Disk>,
    seams: Seams,
    wrap: impl FnOnce(Arc<Node>) -> Arc<S>,
    ready: impl FnOnce(&Node),
) -> Result<(), End> {
    let data = opened(&config, disk, seams.keeping)
        .await
        .map_err(|error| End::Input(error.into()))?;
    let keyring = Arc::new(keyring(&config).map_err(|error| End::Input(error.into()))?);
    let backups = backups(&config).map_err(|error| End::Input(error.into()))?;
    raise_limit(config.max_connections);
    let (http_address, raft_address) = config.listen();
    let http_listener = net::listen(&http_address)
        .await
        .map_err(|error| End::Input(error.into()))?;
    let raft_listener = net::listen(&raft_address)
        .await
        .map_err(|error| End::Input(error.into()))?;
    let node = Node::start(config, keyring, data, seams.rules)
        .await
        .map_err(End::Input)?;
    info!(node = %node.id(), http = http_address, raft = raft_address, version = crate::VERSION, "listening");
    ready(&node);

    let service = wrap(node.clone());
    tokio::spawn(peer::serve(service.clone(), raft_listener));
    tokio::spawn(server::serve(service.clone(), http_listener));
    if let Some((schedule, store)) = backups {
        tokio::spawn(make_backups(service.clone(), schedule, store));
    }
    tokio::spawn(shard::reconcile::run(service.clone()));
    tokio::spawn(Node::let_keys_end(service));
    tokio::spawn(take_snapshots(node.clone()));
    tokio::spawn(watch_the_disk(node.clone()));
    tokio::spawn(leave_a_hanging_disk(node.clone()));
    tokio::spawn(node.keyring.clone().follow(hangups()));
    let bootstrapping = tokio::spawn(bootstrap(node.clone()));

    tokio::select! {
        signal = terminated() => {
            info!(signal, "stopping");
            // Transferring leadership first saves the others an election timeout.
            if node.is_leader() {
                let handed = clock::timeout(HAND_OVER.of(&node.config), membership::carry_out(&node, Admin::Transfer { to: None }));
                match handed.await {
                    Ok(Ok(())) => info!("transferred leadership"),
                    Ok(Err(error)) => info!(%error, "could not transfer leadership"),
                    Err(error) => info!(%error, "could not transfer leadership"),
                }
            }
            end_work(&node).await;
            let _ = node.raft.shutdown().await;
            Ok(())
        }
        why = consensus_stopped(node.clone()) => Err(End::Broken(why)),
        why = wiped(bootstrapping) => Err(End::Input(why)),
    }
}

/// Opens the data directory, waiting while the disk is full. A running node waits for space, so a restarted
/// one must not exit for lack of it.
async fn opened(
    config: &Config,
    disk: Arc<dyn fs::Disk>,
    keeping: Arc<dyn LogHooks>,
) -> Result<DataDir, DataDirError> {
    let mut warned = false;
    loop {
        match DataDir::open(config, disk.clone(), keeping.clone()) {
            Err(error) if error.is_full_disk() => {
                if !std::mem::replace(&mut warned, true) {
                    warn!(%error, "the disk is full: waiting for free space before starting");
                }
                clock::sleep(DISK_CHECK).await;
            }
            opened => return opened,
        }
    }
}

/// Finishes the requests in flight and accepts no new ones. Other nodes may keep forwarding requests until
/// they learn of the new leader, so this also waits for a quiet period.
async fn end_work(node: &Arc<Node>) {
    node.work.end();
    let heard_by_all = Duration::from_millis(2 * node.config.election_max_ms);
    if clock::timeout(FINISH.of(&node.config), node.work.quiet(heard_by_all))
        .await
        .is_err()
    {
        warn!(
            under_way = node.work.under_way(),
            "stopping with requests still in flight"
        );
    }
}

/// Reads the certificates and tokens of these settings.
///
/// # Errors
/// When one cannot be used, or other nodes would refuse this one.
pub fn keyring(config: &Config) -> Result<Keyring, SecureError> {
    Keyring::read(config.secure.clone(), &config.own().raft)
}

/// Opens the store for backups, if there are to be any.
///
/// # Errors
/// When its address or credentials cannot be used.
pub fn backups(config: &Config) -> Result<Option<(Schedule, Store)>, StoreError> {
    let Some(schedule) = &config.backup else {
        return Ok(None);
    };
    let store = Store::open(&schedule.store)?;
    Ok(Some((schedule.clone(), store)))
}

/// Raises the open-file limit to cover all connections, since the default is usually low.
fn raise_limit(connections: usize) {
    use nix::sys::resource::{Resource, getrlimit, setrlimit};
    let wanted = connections as u64 + SPARE_FILES;
    let Ok((soft, hard)) = getrlimit(Resource::RLIMIT_NOFILE) else {
        return;
    };
    if soft < wanted {
        let _ = setrlimit(Resource::RLIMIT_NOFILE, wanted.min(hard), hard);
    }
    if hard < wanted {
        warn!(
            max_connections = connections,
            open_files = hard,
            "the open-file limit is too low for max_connections: raise it (ulimit -n, LimitNOFILE=)"
        );
    }
}

/// A channel that receives a message on SIGHUP. The handler also keeps the signal from killing the node.
fn hangups() -> mpsc::Receiver<()> {
    use tokio::signal::unix::{SignalKind, signal};
    let (sender, hangups) = mpsc::channel(1);
    tokio::spawn(async move {
        let Ok(mut signals) = signal(SignalKind::hangup()) else {
            return std::future::pending().await;
        };
        while signals.recv().await.is_some() {
            // Signals are coalesced while one is pending.
            let _ = sender.try_send(());
        }
    });
    hangups
}

/// Completes only if the node must not take part in its cluster.
async fn wiped(
    bootstrapping: tokio::task::JoinHandle<Result<(), crate::node::bootstrap::BootstrapError>>,
) -> anyhow::Error {
    match bootstrapping.await {
        Ok(Ok(())) => std::future::pending().await,
        Ok(Err(error)) => error.into(),
        Err(panic) => panic.into(),
    }
}

/// Completes when openraft has stopped, as after a failed write, when the storage can no longer be trusted.
async fn consensus_stopped(node: Arc<Node>) -> anyhow::Error {
    let mut metrics = node.raft.metrics();
    loop {
        if let Err(fatal) = &metrics.borrow_watched().running_state {
            return anyhow!("stopping after a fatal Raft error: {fatal}");
        }
        if metrics.changed().await.is_err() {
            return anyhow!("stopping because Raft has shut down");
        }
    }
}

/// Monitors free disk space, so that writes are refused before the log runs out of it.
async fn watch_the_disk(node: Arc<Node>) {
    loop {
        let (path, snapshots) = (node.config.data_dir.clone(), node.machine.snapshots().clone());
        let next = node.machine.look(State::weight);
        let looked = off_worker(move || Ok((fs::space(&path)?, snapshots.unfinished()?))).await;
        let (room, spare) = match looked {
            Ok((Some(space), unfinished)) => {
                node.log.note_free(space.free);
                room(space, unfinished, next)
            }
            _ => (Room::Plenty, u64::MAX),
        };
        let before = node.log.note_room(room, spare);
        if (room, before) != (Room::Plenty, Room::Plenty)
            && let Some(leader) = node.leader().filter(|leader| leader != node.id())
        {
            // The report is repeated soon, so the reply does not matter.
            let report = Request::Room(node.log.room_to_report(room));
            let _ = clock::timeout(DISK_CHECK, node.ask(&leader, report)).await;
        }
        match room {
            Room::Plenty if before != room => info!("the disk has free space again"),
            Room::Little | Room::None if before == Room::Plenty => {
                warn!(
                    next_snapshot = next,
                    "the disk is nearly full: writes are refused"
                );
            }
            _ => {}
        }
        clock::sleep(DISK_CHECK).await;
    }
}

/// Transfers leadership when this node's disk hangs. No election would happen otherwise: heartbeats continue
/// and the followers commit without this disk, until its backlog grows so large that every write is refused.
async fn leave_a_hanging_disk(node: Arc<Node>) {
    let mut taken = (0, clock::now());
    loop {
        clock::sleep(DISK_CHECK).await;
        let behind = node.log.behind();
        let by_now = node.log.written().saturating_sub(behind);
        if behind == 0 || by_now != taken.0 || !node.is_leader() {
            taken = (by_now, clock::now());
        } else if taken.1.elapsed() >= HANGING {
            warn!(
                behind,
                "the disk has completed no write for {HANGING:?}: transferring leadership"
            );
            if let Err(error) = membership::carry_out(&node, Admin::Transfer { to: None }).await {
                warn!(%error, "could not transfer leadership");
            }
            taken.1 = clock::now();
        }
    }
}

/// Returns the disk's space level, and the bytes that may be written before the level drops.
///
/// `next` bytes are kept free for the next snapshot, of which `unfinished` bytes are already written. That snapshot
/// coexists with the previous one until it is complete. Without it the log cannot be purged, and the disk would stay
/// full. Only half of the remaining space may be written, because each write may also enlarge that snapshot.
fn room(space: fs::Space, unfinished: u64, next: u64) -> (Room, u64) {
    let reserve = RESERVE.min(space.all / 10);
    let spare = (space.free + unfinished).saturating_sub(reserve + next);
    let room = match spare {
        _ if space.free < reserve / 2 => Room::None,
        0 => Room::Little,
        _ => Room::Plenty,
    };
    (room, spare / 2)
}

/// Triggers a snapshot whenever enough has been written since the last, and purges the log once it is too
/// large to keep for lagging followers. When space is low, both happen as soon as they would free some.
async fn take_snapshots(node: Arc<Node>) {
    let config = &node.config;
    let (mut entries_seen, mut bytes_seen) = (node.machine.look(State::applied), 0);
    let mut live_seen = 0;
    let mut asked_to_go = None;
    // All nodes write the same log, so stagger their size thresholds. A snapshot slows the disk, and a whole
    // quorum should not be slow at once.
    let turn = u64::from(crc32fast::hash(node.id().as_str().as_bytes()) % 16);
    loop {
        clock::sleep(SNAPSHOT_CHECK).await;
        let (applied, live) = node.machine.look(|state| (state.applied(), state.bytes()));
        let entries = applied.saturating_sub(entries_seen);
        let bytes = node.log.written().saturating_sub(bytes_seen);
        let snapshot = node.metrics().snapshot.map(|log_id| log_id.index);
        let little = node.log.is_short_of_room();
        let by_entries = config.snapshot_every > 0 && entries >= config.snapshot_every;
        let makes_room = little && (bytes >= MIN_GAIN.max(live / 4) || live < live_seen / 4 * 3);
        let enough = config.snapshot_bytes.max(live);
        let is_due = entries > 0 && (by_entries || bytes >= enough + enough / 4 * turn / 16) || makes_room;
        if is_due {
            (entries_seen, bytes_seen, live_seen) = (applied, node.log.written(), live);
        }
        // openraft ignores a trigger while it writes another snapshot. When space is low, repeat the trigger until a
        // snapshot covers the index at which it was due. Entries applied since then do not justify another.
        let is_missing = little && snapshot.unwrap_or(0) < entries_seen;
        if (is_due || is_missing)
            && let Err(error) = node.raft.trigger().snapshot().await
        {
            warn!(%error, "cannot write a snapshot");
        }
        // openraft retains a fixed number of entries, but they may be large, so also limit the log by size.
        let most = match little {
            true => KEPT_LOG_BYTES,
            false => MAX_LOG_BYTES.max(config.snapshot_bytes),
        };
        if node.log.bytes() <= most {
            asked_to_go = None;
            node.log.give_up_sending(0);
            continue;
        }
        // openraft also retains every entry that a follower still lacks, however slow that follower is. If that has
        // blocked the last purge and the log is far too large or space is low, stop sending those entries.
        if let Some(asked) = asked_to_go
            && node.log.purged().is_none_or(|purged| purged.index < asked)
            && (little || node.log.bytes() > 2 * most.max(enough))
        {
            node.log.give_up_sending(asked);
        }
        asked_to_go = node.log.index_leaving(KEPT_LOG_BYTES).min(snapshot);
        if let Some(index) = asked_to_go
            && let Err(error) = node.raft.trigger().purge_log(index).await
        {
            warn!(%error, "cannot purge the log");
        }
    }
}

/// Waits for SIGINT or SIGTERM and returns its name. Once this is called, they no longer kill the process.
pub async fn terminated() -> &'static str {
    use tokio::signal::unix::{SignalKind, signal};
    let listen = |kind| signal(kind).context("cannot listen for signals");
    let (Ok(mut interrupt), Ok(mut terminate)) =
        (listen(SignalKind::interrupt()), listen(SignalKind::terminate()))
    else {
        return std::future::pending().await;
    };
    tokio::select! {
        _ = interrupt.recv() => "SIGINT",
        _ = terminate.recv() => "SIGTERM",
    }
}
