//! Client programs: one process for each client and node, which exchanges JSON lines with the runner.
//!
//! [`Programs`] owns the processes and knows nothing about operations; [`Session`] sends operations through it.

mod log;
mod pause;
mod process;
mod session;

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use nemesis::ProcessTree;
use parking_lot::Mutex;
use serde_json::{Map, Value as Json};
use tokio::time::Instant;

use super::Lost;
use log::Log;
use pause::Pauses;
pub(crate) use process::Launch;
use process::{NoResponse, Process};
pub(super) use session::Session;

/// The pause before a program that crashed or broke the protocol is started again.
const BACKOFF: Duration = Duration::from_millis(100);
/// How long a program that has never responded may keep failing. The grace is for programs that connect at startup, and
/// so crash until their node listens.
const GRACE: Duration = Duration::from_secs(3);
/// How long programs have to exit after their standard input is closed, and again after they are killed.
const EXITING: Duration = Duration::from_millis(500);

/// The timeout of `teardown` at one node.
const TEARDOWN_TIMEOUT: Duration = Duration::from_secs(10);

/// A request or a response.
pub(crate) type Message = Map<String, Json>;

/// The owner of a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, derive_more::Display)]
pub(crate) enum Owner {
    /// The runner, for `ready`, `setup`, `leader` and the doctor.
    #[display("runner")]
    Runner,
    /// The client with this number.
    #[display("client {_0}")]
    Client(usize),
}

/// Holds one process, which serves one request at a time.
#[derive(Debug, Default)]
struct Slot {
    process: Option<Process>,
    not_before: Option<Instant>,
}

/// The failures of a program that has not responded to any request yet.
#[derive(Debug)]
struct Failing {
    /// The time of the first failure that was not a timeout.
    since: Option<Instant>,
    last: String,
}

type SharedSlot = Arc<tokio::sync::Mutex<Slot>>;

/// All client processes of one cluster. They are started on demand, and may be used from any runtime.
#[derive(Debug)]
pub(crate) struct Programs {
    launches: Mutex<Arc<HashMap<SocketAddr, Launch>>>,
    /// The id of the run, which every request carries.
    run: String,
    /// The node whose response to `setup` asked for a `teardown`.
    teardown_node: Mutex<Option<SocketAddr>>,
    /// How long a new process may take to read its first request.
    start_limit: Duration,
    log: Arc<Log>,
    tree: ProcessTree,
    pauses: Pauses,
    slots: Mutex<HashMap<(Owner, SocketAddr), SharedSlot>>,
    /// The id of the next request. It is not reset when a process restarts, or else a program that always returns the
    /// same id could match the first request after every restart.
    next_id: AtomicU64,
    responded: AtomicBool,
    warned: AtomicBool,
    stopped: AtomicBool,
    failing: Mutex<Option<Failing>>,
}

impl Programs {
    /// `launches` says how to start the program for each node. Standard error goes to the file `log`.
    pub(crate) fn new(
        launches: HashMap<SocketAddr, Launch>,
        run: &str,
        start_limit: Duration,
        log: &Path,
    ) -> io::Result<Self> {
        Ok(Self {
            launches: Mutex::new(Arc::new(launches)),
            run: run.to_owned(),
            teardown_node: Mutex::default(),
            start_limit,
            log: Arc::new(Log::create(PathBuf::from(log))?),
            tree: ProcessTree::default(),
            pauses: Pauses::default(),
            slots: Mutex::default(),
            next_id: AtomicU64::new(1),
            responded: AtomicBool::new(false),
            warned: AtomicBool::new(false),
            stopped: AtomicBool::new(false),
            failing: Mutex::default(),
        })
    }

    /// Sends `request`, with a new `id`, to the process of `owner` for `node`, and returns what `parse` makes of the
    /// response. After a timeout, a crash or a response that is malformed or that `parse` refuses, the process is killed,
    /// and the next request starts another. The time that a process takes to start is not part of `timeout`.
    ///
    /// The future may be dropped: the next request then waits for the late response, and discards it.
    pub(crate) async fn exchange<T>(
        &self,
        owner: Owner,
        node: SocketAddr,
        mut request: Message,
        timeout: Duration,
        parse: impl FnOnce(Message) -> Result<T, String>,
    ) -> Result<T, Lost> {
        // Take the slot before the launches; `relaunch` updates them in the opposite order. That way, a slot that
        // `relaunch` leaves in the map is never used with an outdated launch.
        let slot = self.slots.lock().entry((owner, node)).or_default().clone();
        let launches = self.launches.lock().clone();
        let launch = launches.get(&node);
        let launch = launch.ok_or_else(|| Lost::unsent(format!("no node has the address {node}")))?;
        let slot = &mut *slot.lock().await;
        if let Some(process) = &mut slot.process
            && let Err(failure) = process.discard_late_response().await
        {
            self.kill(slot, owner, launch, &failure);
        }
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        request.insert("id".to_owned(), id.into());
        request.insert("run".to_owned(), self.run.as_str().into());
        let process = match &mut slot.process {
            Some(process) => process,
            None => match self.start(slot.not_before, owner, launch).await {
                Ok(process) => {
                    if let Owner::Client(client) = owner {
                        self.pauses.add(client, node, process.group());
                    }
                    slot.process.insert(process)
                }
                Err(failure) => return Err(self.kill(slot, owner, launch, &failure)),
            },
        };
        let response = process.exchange(id, &request, timeout).await;
        match response.and_then(|response| parse(response).map_err(NoResponse::Protocol)) {
            Ok(parsed) => {
                self.responded.store(true, Ordering::Relaxed);
                Ok(parsed)
            }
            Err(failure) => Err(self.kill(slot, owner, launch, &failure)),
        }
    }

    /// Replaces the launches, and ends the processes for the nodes that have `moved`, each after its current request.
    pub(crate) fn relaunch(&self, launches: HashMap<SocketAddr, Launch>, moved: &[SocketAddr]) {
        *self.launches.lock() = Arc::new(launches);
        self.slots.lock().retain(|(_, node), _| !moved.contains(node));
    }

    /// Ends the processes of the clients, each after its current request.
    pub(crate) fn end_clients(&self) {
        self.slots.lock().retain(|(owner, _), _| *owner == Owner::Runner);
    }

    /// Pauses all clients of `nodes` but one, and resumes the others. Returns how many processes are paused.
    pub(crate) fn pause_clients_of(&self, nodes: &[SocketAddr]) -> usize {
        self.pauses.set(nodes)
    }

    /// Resumes all clients for good.
    pub(crate) fn end_pauses(&self) {
        self.pauses.end();
    }

    async fn start(
        &self,
        not_before: Option<Instant>,
        owner: Owner,
        launch: &Launch,
    ) -> Result<Process, NoResponse> {
        if let Some(moment) = not_before {
            tokio::time::sleep_until(moment).await;
        }
        if self.stopped.load(Ordering::Relaxed) {
            return Err(NoResponse::Unsent("was stopped".to_owned()));
        }
        let mut command = launch.command();
        self.tree.prepare(&mut command);
        let source = self.log.source(format!("{} {owner}", launch.node));
        Process::start(command, source, self.start_limit).await
    }

    /// Kills the process of `slot`, records why, and returns what that means for its request.
    fn kill(&self, slot: &mut Slot, owner: Owner, launch: &Launch, failure: &NoResponse) -> Lost {
        slot.process = None;
        let is_timeout = matches!(failure, NoResponse::Timeout(_));
        slot.not_before = (!is_timeout).then(|| Instant::now() + BACKOFF);
        let error = format!("the client program {failure}");
        self.log
            .line(&format!("{} {owner}", launch.node), &format!("ordeal: {error}"));
        if !self.responded.load(Ordering::Relaxed) {
            let failing = &mut *self.failing.lock();
            let since = failing.as_ref().and_then(|failing| failing.since);
            *failing = Some(Failing {
                since: since.or((!is_timeout).then(Instant::now)),
                last: format!("the client program `{launch}` {failure}"),
            });
        } else if !is_timeout
            && !self.stopped.load(Ordering::Relaxed)
            && !self.warned.swap(true, Ordering::Relaxed)
        {
            nemesis::complain!(
                "  {error}; it is restarted, and {} lists each restart",
                self.log.path().display()
            );
        }
        match failure {
            NoResponse::Timeout(_) => Lost::underway("timeout"),
            NoResponse::Unsent(_) => Lost::unsent(error),
            NoResponse::Protocol(_) => Lost::underway(error),
        }
    }

    /// Why the program is unusable, if it has never responded and has either failed for a while or run `out_of_time`.
    pub(crate) fn unusable(&self, out_of_time: bool) -> Option<String> {
        let failing = self.failing.lock();
        let failing = failing
            .as_ref()
            .filter(|_| !self.responded.load(Ordering::Relaxed))?;
        let persists = failing.since.is_some_and(|since| since.elapsed() > GRACE);
        (persists || out_of_time).then(|| {
            format!(
                "{}; it must respond to `ready` even while its node is down (its log: {})",
                failing.last,
                self.log.path().display()
            )
        })
    }

    /// Sends `teardown`, which removes what `setup` created, if the program asked for one. Tries each node in turn, and
    /// prints a warning if it fails at all of them.
    pub(crate) fn tear_down(self: &Arc<Self>) {
        let Some(first) = self.teardown_node.lock().take() else {
            return;
        };
        let mut nodes: Vec<SocketAddr> = self.launches.lock().keys().copied().collect();
        nodes.sort_by_key(|node| (*node != first, *node));
        let session = Session {
            programs: self.clone(),
            owner: Owner::Runner,
            timeout: TEARDOWN_TIMEOUT,
            knows_leader: false,
        };
        let try_each_node = async {
            let mut first_error = None;
            for node in nodes {
                // Twice the timeout, because the process may still be busy with another request.
                let request = session.probe(node, "teardown", Json::Null);
                match tokio::time::timeout(2 * TEARDOWN_TIMEOUT, request).await {
                    Ok(Ok(_)) => return None,
                    Ok(Err(error)) => first_error.get_or_insert(error),
                    Err(_) => first_error.get_or_insert("timeout".to_owned()),
                };
            }
            first_error
        };
        // On a thread of its own, because the caller may be inside a runtime.
        let run = || match tokio::runtime::Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => runtime.block_on(try_each_node),
            Err(error) => Some(error.to_string()),
        };
        if let Ok(Some(error)) = std::thread::scope(|scope| scope.spawn(run).join()) {
            nemesis::complain!(
                "warning: `teardown` failed: {error}; remove what `setup` created for run {} yourself",
                self.run
            );
        }
    }

    /// Closes every program's standard input, and soon afterwards kills whatever they have left running.
    pub(crate) fn stop(&self) {
        self.stopped.store(true, Ordering::Relaxed);
        self.pauses.end();
        let slots = std::mem::take(&mut *self.slots.lock());
        let idle = slots
            .values()
            .filter_map(|slot| slot.try_lock().ok()?.process.take());
        let mut closed: Vec<_> = idle.map(Process::close).collect();
        wait_until(|| closed.iter_mut().all(process::Child::has_exited));
        drop(closed);
        wait_until(|| self.tree.kill(None).unwrap_or(true));
    }
}

/// Polls `condition` for at most [`EXITING`].
fn wait_until(mut condition: impl FnMut() -> bool) {
    let deadline = std::time::Instant::now() + EXITING;
    while !condition() && std::time::Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(5));
    }
}
