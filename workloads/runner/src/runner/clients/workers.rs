//! The workers: each sends one operation at a time to one node.
//!
//! They share a few threads, each with its own single-threaded runtime and connections. A client and its connection
//! task wake each other; on a multi-threaded runtime each wakeup may needlessly wake another thread, which costs more
//! than the request.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use checker::history::{Nanos, ProcessId};
use nemesis::os::scheduling::be_punctual;
use ordeal_cluster::{Client, Router};
use ordeal_judge::is_mutation;
use ordeal_model::recorder::Recorder;
use ordeal_model::{
    AnyWorkload, Context, ErrorCode, Generator, Invocation, Next, Outcome, Say, System, is_elsewhere,
    is_reply,
};
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;

use super::backoff::Backoff;
use super::steering::Steering;
use super::timer::AlarmClock;
use super::{attempts, scheduling};
use crate::runner::policy::observer::Observer;
use crate::runner::process::progress::Tally;
use crate::runner::process::signals::Signals;

/// How long a worker pauses after a failed operation.
const REFUSED_PAUSE: Duration = Duration::from_millis(20);

/// The least time that a worker that stays at a follower waits after a redirect.
const REDIRECTED_PAUSE: Duration = Duration::from_millis(250);

/// In a sharded system, the first worker of a node does not follow its redirect if the node has served it nothing for
/// this long. The history thus shows that a node without keys responds.
const UNSEEN_NS: u64 = 1_000_000_000;

/// What all workers of a run share.
#[derive(Debug, Clone)]
pub(crate) struct Workers {
    /// The system under test.
    pub system: Arc<System>,
    /// Names and client addresses of its nodes.
    pub nodes: Arc<[(String, SocketAddr)]>,
    /// Sends requests to the nodes.
    pub client: Client,
    /// Translates operations into requests.
    pub workload: AnyWorkload,
    /// Records invocations and completions.
    pub recorder: Arc<Recorder>,
    /// Counts the outcomes.
    pub tally: Arc<Tally>,
    /// Tracks for the fault driver whether the system serves.
    pub(crate) observer: Arc<Observer>,
    /// How many workers there are.
    pub concurrency: usize,
    /// How many threads they share.
    pub(crate) threads: usize,
    /// Whether only the leader serves, so that workers follow it. One worker stays at each node, to catch stale reads
    /// there.
    pub(crate) follows_leader: bool,
    /// Whether every second worker switches nodes after each operation, which is needed to test session guarantees.
    pub(crate) moves_sessions: bool,
    /// Whether each process of a client program is a session of its own. This overrides `moves_sessions`.
    pub(crate) pins_sessions: bool,
    /// Whether a storm may send any request to any node. It may not if the workload or its check depends on sessions.
    pub(crate) follows_storms: bool,
    /// Follows keys to their nodes, if the system has redirects.
    pub(crate) router: Option<Arc<Router>>,
    /// Paces the search for the leader.
    pub(crate) backoff: Arc<Backoff>,
    /// Replaces the load with probes during an audit. `None` if this phase has no audits.
    pub(crate) steering: Option<Steering>,
    /// The first process id that no worker used yet, for the next phase.
    pub(crate) first_process: u64,
    /// Reports termination signals.
    pub signals: Signals,
}

/// The number of client threads: by default one for every four CPUs, leaving the rest to the nodes, the lab's network
/// and the online checker. On two CPUs, one thread has a fifth more throughput than two.
pub(crate) fn client_threads(wanted: Option<u8>) -> usize {
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    wanted.map_or((processors / 4).max(1), usize::from)
}

impl Workers {
    /// Runs `generator` until it ends or `stop` becomes true, and returns it.
    ///
    /// Operations in flight are awaited, up to the client's timeout. After a signal they end at once, with an unknown
    /// outcome. A process id is never reused after an unknown outcome; the next phase starts above all used ids.
    ///
    /// # Errors
    /// When a worker panicked. That is a bug in the harness, and the run has no verdict.
    pub(crate) async fn work<G: Generator + 'static>(
        &mut self,
        generator: G,
        stop: watch::Receiver<bool>,
    ) -> Result<G> {
        let generator = Arc::new(Mutex::new(generator));
        self.backoff = Arc::default();
        let mut threads = Vec::new();
        for first in 0..self.threads.min(self.concurrency) {
            let (this, generator, stop) = (self.clone(), generator.clone(), stop.clone());
            let (mut waiting, end) = oneshot::channel();
            let work = move || {
                let next_free = this.share(first, generator, stop, &mut waiting);
                // The receiver may have been dropped.
                let _ = waiting.send(next_free);
            };
            std::thread::Builder::new()
                .name("clients".into())
                .spawn(work)
                .context("cannot start a client thread")?;
            threads.push(end);
        }
        for end in threads {
            let next_free = end.await.context("a client thread panicked")??;
            self.first_process = self.first_process.max(next_free);
        }
        let generator = Arc::into_inner(generator).context("a worker kept the generator")?;
        Ok(generator.into_inner())
    }

    /// Runs one thread's workers: `first`, `first + threads`, and so on. Stops early if the receiver of `waiting` is
    /// dropped. Returns a process id above all that they used.
    fn share<G: Generator + 'static>(
        mut self,
        first: usize,
        generator: Arc<Mutex<G>>,
        stop: watch::Receiver<bool>,
        waiting: &mut oneshot::Sender<Result<u64>>,
    ) -> Result<u64> {
        be_punctual();
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .context("cannot start the clients' runtime")?;
        runtime.block_on(async {
            // A connection is driven by the runtime that created it, so each thread needs its own client.
            self.client = self.client.afresh()?;
            let clock = AlarmClock::start().context("cannot create the clients' timer")?;
            let mut workers = JoinSet::new();
            for worker in (first..self.concurrency).step_by(self.threads) {
                let (mut this, clock) = (self.clone(), clock.clone());
                this.client = self.client.of_worker(worker);
                let (generator, stop) = (generator.clone(), stop.clone());
                workers.spawn(async move { this.worker(worker, &clock, &generator, stop).await });
            }
            let mut next_free = 0;
            loop {
                let ended = tokio::select! {
                    ended = workers.join_next() => ended,
                    () = waiting.closed() => None,
                };
                let Some(ended) = ended else { return Ok(next_free) };
                next_free = next_free.max(ended.context("a worker panicked")?);
            }
        })
    }

    /// Runs one worker. Returns a process id above all that it used.
    async fn worker<G: Generator>(
        &self,
        worker: usize,
        clock: &AlarmClock,
        generator: &Mutex<G>,
        mut stop: watch::Receiver<bool>,
    ) -> u64 {
        let stride = self.concurrency as u64;
        // One worker stays at each node, but at least half of the workers follow the leader.
        let roams = self.moves_sessions && !self.pins_sessions && worker % 2 == 1;
        let stays = roams || worker < self.nodes.len().min(self.concurrency / 2);
        // With fewer workers than nodes, workers rotate so that every node gets requests.
        let step = if roams {
            1
        } else {
            self.concurrency.min(self.nodes.len())
        };
        let (mut turn, mut leader) = (worker, worker);
        let mut seen = self.recorder.now();
        let mut process = self.first_process + worker as u64;
        let mut previous = None;
        let mut pinned = vec![None; self.nodes.len()];
        let interrupted = self.signals.first();
        tokio::pin!(interrupted);
        loop {
            if *stop.borrow() {
                break;
            }
            let is_sharded = self.router.as_ref().is_some_and(|router| router.is_sharded());
            let follows_leader = self.follows_leader && !is_sharded;
            let node = if follows_leader && !stays { leader } else { turn } % self.nodes.len();
            let context = Context {
                now: self.recorder.now(),
                worker,
                node,
                wanted: None,
            };
            let probe = self.steering.as_ref().and_then(|it| it.turn(context));
            let is_probe = probe.is_some();
            let (next, node) = probe.unwrap_or_else(|| (generator.lock().next(context), node));
            let (at, intended, invocation) = match next {
                Next::Invoke {
                    at,
                    intended,
                    invocation,
                } => (at, intended, invocation),
                Next::Wait { until } => {
                    if !self.sleep_until(clock, until, &mut stop).await {
                        break;
                    }
                    continue;
                }
                Next::Done => {
                    self.backoff.end();
                    break;
                }
            };
            if at > context.now && !self.sleep_until(clock, at, &mut stop).await {
                break;
            }
            let is_write = is_mutation(invocation.f, &invocation.value);
            // Drop a write that was generated just before a read-only (quiet) period began. It could repair the bad
            // state that the reads are meant to find.
            if is_write
                && !is_probe
                && self.follows_storms
                && self.steering.as_ref().is_some_and(Steering::is_quiet)
            {
                continue;
            }
            let routed = match self.route_in_storm(is_write, is_sharded || is_probe) {
                // A read that is due at once may be one that the run has added, and whose outcome it awaits.
                Some(None) if is_write || at > context.now => {
                    tokio::task::yield_now().await;
                    continue;
                }
                routed => routed.flatten(),
            };
            let node = routed.unwrap_or(node);
            let (name, _) = &self.nodes[node];
            scheduling::invokes();
            turn += if is_probe { 0 } else { step };
            // A probe must not carry a session to another node, or move a consumer's position in a log.
            let session = (node, is_probe && invocation.f == "poll");
            if let Some((was_probe, last)) = previous.replace((is_probe, session))
                && (is_probe || was_probe)
                && (last != session || session.1)
            {
                process += stride;
            }
            if self.pins_sessions && pinned[node].is_none() {
                pinned[node] = Some(process);
                process += stride;
            }
            let id = ProcessId(pinned[node].unwrap_or(process));
            let invoked = self.recorder.invoke(id, name, &invocation, intended);
            match self.client.is_own_write(invocation.f) {
                None => self.observer.invoked(worker, node, &invocation, invoked),
                writes => self
                    .observer
                    .own_invoked(worker, node, &invocation, writes, invoked),
            }
            let is_unseen = is_sharded && worker < self.nodes.len() && invoked.0 > seen.0 + UNSEEN_NS;
            // The router would take the many leaders of a storm for shards.
            let router = self
                .router
                .as_deref()
                .filter(|_| !is_unseen && !is_probe && routed.is_none());
            let (outcome, answered) = tokio::select! {
                biased;
                said = self.recorder.responses.keep((id.0, invoked), self.perform(router, node, &invocation)) => said,
                signal = &mut interrupted => {
                    let error = format!("interrupted by {signal} before a response");
                    let outcome = Outcome::Info { error };
                    self.recorder.complete(id, name, &invocation, &outcome);
                    break;
                }
            };
            let (name, _) = &self.nodes[answered];
            let completed = self.recorder.complete(id, name, &invocation, &outcome);
            self.observer
                .completed(worker, answered, &outcome, invoked, completed);
            if answered == node {
                seen = completed;
            }
            let since = intended.unwrap_or(invoked);
            self.tally.add(
                &outcome,
                Duration::from_nanos(completed.0.saturating_sub(since.0)),
            );
            let context = Context {
                now: completed,
                node,
                worker,
                wanted: None,
            };
            if !is_probe {
                generator.lock().update(context, &invocation, &outcome);
            }
            if let Some(steering) = &self.steering {
                steering.completed(context, answered, &invocation, &outcome);
            }
            if let (Some(node), Some(traffic)) = (routed, &mut *self.observer.storm.lock()) {
                traffic.completed(
                    node,
                    is_write,
                    matches!(outcome, Outcome::Ok { .. } | Outcome::Mismatch { .. }),
                );
            }
            let (Outcome::Fail { error } | Outcome::Info { error }) = &outcome else {
                if self.follows_leader {
                    self.backoff.succeeded(completed);
                }
                continue;
            };
            let follows_leader = follows_leader && routed.is_none();
            let is_redirected = follows_leader && is_elsewhere(error);
            let is_silent = ErrorCode::of(error).is_none() && !is_reply(error);
            let moves = !stays && !is_probe && (is_redirected || follows_leader && is_silent);
            leader += usize::from(moves);
            // Continue as a new process after an unknown outcome. Do so after a move too, because a session may not
            // carry over to another node.
            if moves || matches!(outcome, Outcome::Info { .. }) {
                process += stride;
            }
            // A client program that does not respond is restarted, and loses its session.
            if is_silent || matches!(outcome, Outcome::Info { .. }) {
                pinned[node] = None;
            }
            if matches!(outcome, Outcome::Fail { .. }) && !is_probe {
                let pause = if is_redirected && stays {
                    REDIRECTED_PAUSE.max(self.backoff.gap(completed))
                } else {
                    REFUSED_PAUSE
                };
                let until = Nanos(completed.0 + pause.as_nanos() as u64);
                self.sleep_until(clock, until, &mut stop).await;
            }
            let is_auditing = || {
                self.steering
                    .as_ref()
                    .is_some_and(|it| it.auditor().is_auditing())
            };
            while moves
                && !*stop.borrow()
                && !is_auditing()
                && !self.backoff.admits(completed, self.recorder.now())
            {
                let until = Nanos(self.recorder.now().0 + REFUSED_PAUSE.as_nanos() as u64);
                self.sleep_until(clock, until, &mut stop).await;
            }
        }
        // The operations of paused clients are awaited, and faults are healed only after that.
        self.client.end_pauses();
        // Ids are spaced by this phase's stride. The next phase may have more workers, so it starts above all of them.
        (process / stride + 1) * stride
    }

    /// The storm's choice of a node for a request, which may be none. Returns `None` if the worker chooses as usual.
    fn route_in_storm(&self, is_write: bool, has_own_node: bool) -> Option<Option<usize>> {
        let mut storm = self.observer.storm.lock();
        let traffic = storm.as_mut().filter(|_| self.follows_storms && !has_own_node)?;
        Some(traffic.route(is_write, &self.observer.leaders()))
    }

    /// Performs one operation, which may take several requests, and retries on other nodes if it is repeatable.
    /// Also returns the node that was tried last.
    async fn perform(
        &self,
        router: Option<&Router>,
        mut node: usize,
        invocation: &Invocation,
    ) -> (Outcome, usize) {
        if let Some(repeat) = &invocation.repeat {
            let send = |node| async move { self.ask(router, node, invocation).await.0 };
            return attempts::until_answered(send, self.nodes.len(), node, repeat).await;
        }
        let mut answers = Vec::new();
        loop {
            match self.workload.say(&self.system, invocation, &answers) {
                Say::Ask(asked) => {
                    let (outcome, answered) = self.ask(router, node, &asked).await;
                    answers.push(outcome);
                    node = answered;
                }
                Say::Over(outcome) => return (outcome, node),
            }
        }
    }

    /// Sends one request to a node. Also returns the node that responded.
    async fn ask(&self, router: Option<&Router>, node: usize, invocation: &Invocation) -> (Outcome, usize) {
        let send = |address| self.client.invoke(&self.system, address, invocation);
        match router {
            Some(router) => router.follow(node, invocation, send).await,
            None => (send(self.nodes[node].1).await, node),
        }
    }

    /// Sleeps until `at`. Returns false if the run was stopped meanwhile.
    async fn sleep_until(&self, clock: &AlarmClock, at: Nanos, stop: &mut watch::Receiver<bool>) -> bool {
        scheduling::waits();
        tokio::select! {
            () = clock.until(self.recorder.instant(at)) => true,
            _ = stop.wait_for(|stop| *stop) => false,
        }
    }
}
