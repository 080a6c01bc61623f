//! Talks to a store that has just started: waits for it, reads it and writes to it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::Result;
use checker::history::Value;
use nemesis::backend::lab::LabHandle;
use nemesis::disk::{Image, Trace};
use nemesis::{FaultKind, Target};
use ordeal_cluster::embedded_host::{NOT_RUNNING, RESET};
use ordeal_cluster::{Boot, Client, Exerciser, Restartable, act};
use ordeal_judge::Debt;
use ordeal_judge::crash_state::{Observed, Read, Recovery, Seen, Unusable};
use ordeal_model::{Clients, DUMP, Dump, Invocation, Outcome, System};
use ordeal_runner::is_in_scope;
use tokio::runtime::Runtime;
use tokio::sync::Notify;

use super::recording::{CrashState, LIMIT};
use super::subject::{logged_assertion, with_quote};
use super::workload::{Step, Workload};

/// The shortest and the longest pause between two attempts.
const PAUSES: (Duration, Duration) = (Duration::from_millis(1), Duration::from_millis(50));

/// The number of clients that write concurrently.
pub(super) const CLIENTS: usize = 4;
/// The longest that a client waits for its cue. The store may never sync.
const CUE_TIMEOUT: Duration = Duration::from_millis(100);

/// The time between two reads of a store that may be doing background work.
const WATCH_PAUSE: Duration = Duration::from_millis(200);

/// The outcome of a request of `[exercise]` that the store refuses.
pub(super) const REFUSED: Outcome = Outcome::Ok {
    value: None,
    rev: None,
};

/// One thread's copy of the system under test.
pub(super) struct Store<'a> {
    pub(super) cluster: Restartable,
    pub(super) handle: &'a LabHandle,
    pub(super) system: &'a System,
    pub(super) workload: &'a dyn Workload,
    pub(super) runtime: Runtime,
    /// Set for the workload `exercise`, with its seed.
    pub(super) exerciser: Option<(Exerciser, u64)>,
    /// The operator actions that the load includes.
    pub(super) actions: &'a [String],
    /// The error of the last request of `[exercise]` that was refused.
    pub(super) refusal: parking_lot::Mutex<Option<String>>,
    /// The user's own functions of which every write failed after the last recovery, each with its error.
    pub(super) unserved: BTreeMap<&'static str, String>,
    /// The member that gets the next request.
    place: usize,
    /// The failed attempts since this was last reset.
    failures: u32,
    /// Whether the fork server is still running after it has killed the store's program.
    is_parked: bool,
}

/// A request.
#[derive(Clone, Copy)]
enum Request<'a> {
    /// A readiness probe of the member at this index.
    Ready(usize),
    Setup,
    /// An operation that may be repeated whatever its outcome.
    Idempotent(&'a Invocation),
}

impl<'a> Store<'a> {
    pub(super) fn new(
        cluster: Restartable,
        handle: &'a LabHandle,
        system: &'a System,
        workload: &'a dyn Workload,
    ) -> Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        Ok(Self {
            cluster,
            handle,
            system,
            workload,
            exerciser: None,
            actions: &[],
            refusal: parking_lot::Mutex::default(),
            unserved: BTreeMap::new(),
            runtime,
            place: 0,
            failures: 0,
            is_parked: false,
        })
    }

    /// The steps of the load. The operator actions come before its first restart.
    pub(super) fn steps(&self) -> Vec<Step> {
        let mut steps = self.workload.steps();
        let stop = FaultKind::Stop { target: Target::All }.into();
        if !is_in_scope(self.system, self.cluster.nodes(), &stop) {
            let reopens = steps.iter_mut().filter(|it| matches!(it, Step::Reopen));
            reopens.for_each(|it| *it = Step::Kill);
        }
        let restart = steps
            .iter()
            .position(|it| matches!(it, Step::Reopen | Step::Kill));
        let place = restart.unwrap_or(steps.len());
        steps.splice(place..place, self.actions.iter().cloned().map(Step::Action));
        steps
    }

    /// Performs an operator action at the first node.
    pub(super) fn act(&self, name: &str) -> Result<(), String> {
        let (kind, cluster) = (&self.system.deployment.faults[name].kind, &self.cluster);
        let folder = cluster.specs[0].dir.parent().ok_or("the node has no folder")?;
        (self.runtime).block_on(act(
            self.system,
            kind,
            (&cluster.client, &cluster.members[0]),
            folder,
        ))
    }

    /// Starts the store on `state` and reads it; then writes, kills it, starts it and reads it again. Each start may take
    /// `limit`. A store that `is_full` gets no writes. Also returns whether the running store refused one.
    pub(super) fn recover(
        &mut self,
        state: &CrashState<'_>,
        (reads, is_full): (&[Read], bool),
        limit: Duration,
        start: Boot,
    ) -> Result<(Recovery, bool)> {
        if self.is_parked && start == Boot::Forked {
            self.cluster.replace_data(&state.data)?;
        } else {
            self.cluster
                .start_on(self.handle, state.dirs, &state.data, start, None)?;
        }
        let first = self.open(reads, limit);
        let deadline = Instant::now() + limit;
        let mut writes = if is_full || first.is_err() {
            Vec::new()
        } else {
            self.workload.further_writes(state.past)
        };
        let is_own = self.workload.own_reads().is_some();
        let mut results = Vec::new();
        self.unserved.clear();
        let written = (first.clone()).and_then(|_| {
            if is_own {
                (writes, results) = self.write_once(&writes)?;
                return Ok(());
            }
            writes
                .iter()
                .try_for_each(|write| self.write_reliably(write, deadline))
        });
        let is_refused = first.is_ok() && written.as_ref().is_err_and(|why| !why.has_exited);
        self.kill(start, written.as_ref().err(), limit)?;
        let again = match written {
            Ok(()) => self.cluster.start().map(|()| self.open(reads, limit))?,
            Err(unusable) => Err(unusable),
        };
        let mut recovery = Recovery {
            first,
            further: writes.into_iter().map(|it| (it.f, it.key, it.value)).collect(),
            results,
            again,
            assertion: None,
        };
        if self.workload.lag(self.system).is_some() {
            self.await_background_work(state, &mut recovery, reads, limit)?;
        }
        self.kill(start, recovery.again.as_ref().err(), limit)?;
        recovery.assertion = logged_assertion(&self.cluster, self.system);
        // A fork server would keep this log for the next state.
        self.is_parked &= recovery.assertion.is_none();
        Ok((recovery, is_refused))
    }

    /// Sends each of a user's own writes once, since it need not be safe to repeat. Returns the indeterminate ones, and then
    /// the acknowledged ones with their results.
    fn write_once(&mut self, writes: &[Invocation]) -> Result<(Vec<Invocation>, Vec<Value>), Unusable> {
        let (mut open, mut done, mut results) = (Vec::new(), Vec::new(), Vec::new());
        let mut served = BTreeSet::new();
        for write in writes {
            match self.write(write) {
                Outcome::Ok { value, .. } => {
                    served.insert(write.f);
                    done.push(write.clone());
                    results.push(value.unwrap_or_default());
                }
                Outcome::Mismatch { .. } => _ = served.insert(write.f),
                Outcome::Fail { error } => _ = self.unserved.insert(write.f, error),
                Outcome::Info { error } => {
                    self.unserved.insert(write.f, error);
                    open.push(write.clone());
                }
            }
            self.require_running()?;
        }
        self.unserved.retain(|f, _| !served.contains(f));
        Ok(([open, done].concat(), results))
    }

    fn require_running(&self) -> Result<(), Unusable> {
        self.cluster.exit().map_or(Ok(()), |(how, log)| {
            Err(Unusable {
                why: with_quote(how, log),
                timed_out: false,
                has_exited: true,
            })
        })
    }

    /// Repeats the second reads of `recovery` for at most `limit`, while only those break the rule.
    fn await_background_work(
        &mut self,
        state: &CrashState<'_>,
        recovery: &mut Recovery,
        reads: &[Read],
        limit: Duration,
    ) -> Result<()> {
        let promise = self.workload.promise(state.past, self.system.defaults.durability);
        let deadline = Instant::now() + limit;
        while recovery.again.is_ok() && Instant::now() < deadline {
            let violation = promise.check(Seen::Recovery(recovery.clone().into()))?;
            if violation.is_none_or(|it| !it.is_delayed) {
                break;
            }
            std::thread::sleep(WATCH_PAUSE);
            recovery.again = self.open(reads, limit);
        }
        Ok(())
    }

    /// The control of a refusal: whether a new store, without any crash, fails to take the further writes together with
    /// twice the writes of `state`. The margin covers limits that depend on the layout of the files.
    pub(super) fn lacks_room(&mut self, state: &CrashState<'_>, empty: &[Image]) -> Result<bool> {
        let copies = state.past.writes.iter().map(|write| {
            let key = if write.key.is_empty() {
                String::new()
            } else {
                format!("{}x", write.key)
            };
            Invocation::new(write.f, key, write.value.clone())
        });
        let mut writes = [&self.workload.further_writes(state.past), state.past.writes].concat();
        writes.extend(copies);
        self.is_parked = false;
        self.cluster.discard_lab()?;
        self.cluster
            .start_on(self.handle, state.dirs, empty, Boot::First, None)?;
        self.start_in_turn()?;
        let within = self.system.ready_within();
        self.runtime.block_on(self.cluster.run_after_start(within))?;
        let is_refused = self.set_up(within).is_ok()
            && writes.iter().any(|write| {
                let deadline = Instant::now() + state.generous_limit();
                self.write_reliably(write, deadline).is_err()
            });
        let is_running = self.cluster.exit().is_none();
        self.cluster.kill()?;
        self.cluster.discard_lab()?;
        Ok(is_refused && is_running)
    }

    /// Whether the results of the reads change within `wait` of a start on `state`, although the store gets no write.
    /// The change may come before the first read, so a result also counts if it `is_repaired`.
    pub(super) fn changes_by_itself(
        &mut self,
        state: &CrashState<'_>,
        wait: Duration,
        is_repaired: impl Fn(&Observed) -> Result<bool>,
    ) -> Result<bool> {
        let reads = self.workload.reads(state.past)?;
        let watch = |store: &mut Self| {
            let Ok(first) = store.open(&reads, state.generous_limit()) else {
                return Ok(false);
            };
            let deadline = Instant::now() + wait;
            let mut has_changed = is_repaired(&first)?;
            while !has_changed && Instant::now() < deadline {
                std::thread::sleep(WATCH_PAUSE);
                has_changed = store
                    .open(&reads, state.generous_limit())
                    .is_ok_and(|it| it != first);
            }
            Ok(has_changed)
        };
        self.recording(state, Boot::Restart, watch)?.0
    }

    /// Starts the store on `state` and returns its calls until it has been read, or why it does not open.
    pub(super) fn record_recovery(&mut self, state: &CrashState<'_>) -> Result<Result<Vec<Trace>, Unusable>> {
        let reads = self.workload.reads(state.past)?;
        let (opened, traces) = self.recording(state, Boot::Restart, |store| {
            store.open(&reads, state.generous_limit())
        })?;
        Ok(opened.map(|_| traces))
    }

    /// Starts the store on `state`, and kills it after `work`. Also returns its calls.
    pub(super) fn recording<T>(
        &mut self,
        state: &CrashState<'_>,
        start: Boot,
        work: impl FnOnce(&mut Self) -> T,
    ) -> Result<(T, Vec<Trace>)> {
        self.is_parked = false;
        self.cluster.discard_lab()?;
        self.cluster
            .start_on(self.handle, state.dirs, &state.data, start, Some(LIMIT))?;
        let result = work(self);
        self.cluster.kill()?;
        let traces = self.cluster.take_traces();
        self.cluster.discard_lab()?;
        Ok((result, traces))
    }

    /// Kills the store, but keeps a fork server that still responds.
    fn kill(&mut self, start: Boot, failure: Option<&Unusable>, limit: Duration) -> Result<()> {
        let reset = Invocation::new(RESET, "", Value::Nil);
        self.is_parked = start == Boot::Forked
            && failure.is_none_or(|unusable| !unusable.timed_out)
            && self
                .attempt(Request::Idempotent(&reset), Instant::now() + limit)
                .is_some_and(|result| result.is_ok());
        if self.is_parked {
            Ok(())
        } else {
            self.cluster.kill()
        }
    }

    /// See [`Restartable::start_in_turn`].
    pub(super) fn start_in_turn(&self) -> Result<()> {
        self.runtime.block_on(self.cluster.start_in_turn(self.system))
    }

    /// Waits until every node is ready and `[setup]` has succeeded.
    pub(super) fn set_up(&mut self, limit: Duration) -> Result<(), Unusable> {
        let deadline = Instant::now() + limit;
        self.await_ready(deadline)?;
        self.send(Request::Setup, deadline).map(drop)
    }

    /// Waits until the store serves, and reads it.
    pub(super) fn open(&mut self, reads: &[Read], limit: Duration) -> Result<Observed, Unusable> {
        let deadline = Instant::now() + limit;
        self.await_ready(deadline)?;
        if self.cluster.members.len() > 1 && self.workload.own_reads().is_none() {
            // A replica may lag, so the reads go to a node that has accepted a write.
            self.send(
                Request::Idempotent(&Invocation::new("set", "probe", Value::Int(1))),
                deadline,
            )?;
        }
        let observe = |read: &Read| {
            let operation = Invocation::new(read.0, &read.1, read.2.clone());
            Ok((
                read.clone(),
                self.send(Request::Idempotent(&operation), deadline)?,
            ))
        };
        reads.iter().map(observe).collect()
    }

    fn await_ready(&mut self, deadline: Instant) -> Result<(), Unusable> {
        self.place = 0;
        (0..self.cluster.members.len())
            .try_for_each(|place| self.send(Request::Ready(place), deadline).map(drop))
    }

    /// Sends a write once to each node, until one does not refuse it.
    pub(super) fn write(&mut self, write: &Invocation) -> Outcome {
        let mut attempts = self.cluster.members.len();
        loop {
            let outcome = self.runtime.block_on(self.invoke(write));
            attempts -= 1;
            if !matches!(outcome, Outcome::Fail { .. }) {
                return outcome;
            }
            self.next_node();
            if attempts == 0 {
                return outcome;
            }
        }
    }

    /// [`CLIENTS`] further clients, each with its own connection. `None` if the store does not serve them all at once.
    pub(super) fn connect_clients(&self) -> Result<Option<Vec<Client>>> {
        let clients = (1..=CLIENTS).map(|number| self.cluster.client.of_worker(number).afresh());
        let clients = clients.collect::<Result<Vec<_>, _>>()?;
        let reads = vec![Invocation::new("get", "probe", Value::Nil); CLIENTS];
        let responses = self.send_together(&clients, &reads, CLIENTS, &Notify::new());
        Ok(responses
            .iter()
            .all(|(outcome, _)| matches!(outcome, Outcome::Ok { .. }))
            .then_some(clients))
    }

    /// Sends one operation from each client: the first `leaders` at once, and the others on `cue`. Returns each outcome
    /// with the time of its arrival.
    pub(super) fn send_together(
        &self,
        clients: &[Client],
        operations: &[Invocation],
        leaders: usize,
        cue: &Notify,
    ) -> [(Outcome, Instant); CLIENTS] {
        let address = self.cluster.members[self.place].client;
        let send = |number: usize| {
            let cue = cue.notified();
            async move {
                if number >= leaders {
                    let _ = tokio::time::timeout(CUE_TIMEOUT, cue).await;
                }
                (
                    clients[number]
                        .invoke(self.system, address, &operations[number])
                        .await,
                    Instant::now(),
                )
            }
        };
        self.runtime
            .block_on(async { tokio::join!(send(0), send(1), send(2), send(3)).into() })
    }

    async fn invoke(&self, operation: &Invocation) -> Outcome {
        let (client, member) = (&self.cluster.client, &self.cluster.members[self.place]);
        match (&self.exerciser, operation.value.as_str()) {
            (Some((exerciser, _)), _) if operation.f == DUMP => {
                match exerciser.dump(client, member, super::exercise::ROUND).await {
                    Ok((mut dump, _)) => {
                        dump.position.take();
                        Outcome::told(Value::from(dump.since(&Dump::default())))
                    }
                    Err(error) => Outcome::fail(error),
                }
            }
            (Some((exerciser, _)), Some(text)) => {
                match exerciser.send(client, member.client, &operation.key, text).await {
                    // A refused request may have changed the state too.
                    Outcome::Fail { error } => {
                        *self.refusal.lock() = Some(error);
                        REFUSED
                    }
                    outcome => outcome,
                }
            }
            _ => client.invoke(self.system, member.client, operation).await,
        }
    }

    fn next_node(&mut self) {
        if self.system.clients == Clients::All {
            self.place = (self.place + 1) % self.cluster.members.len();
        }
    }

    /// Repeats a write until its successes have made up for its failures, as an audit does. A write that is not
    /// idempotent may take effect several times.
    fn write_reliably(&mut self, write: &Invocation, deadline: Instant) -> Result<(), Unusable> {
        let (mut debt, mut pause) = (Debt::default(), Duration::ZERO);
        loop {
            self.failures = 0;
            self.send(Request::Idempotent(write), deadline)?;
            debt.add_failures(self.failures);
            debt.add_success();
            if debt.is_paid() {
                return Ok(());
            }
            // The store may limit its rate.
            if self.failures > 0 {
                std::thread::sleep(pause);
                pause = (pause * 2).clamp(PAUSES.1, Duration::from_secs(1));
            }
        }
    }

    /// Repeats a request until it succeeds, a node exits or the time is up.
    fn send(&mut self, request: Request<'_>, deadline: Instant) -> Result<Value, Unusable> {
        let (started, mut last, mut is_set_up) = (Instant::now(), "no response".to_owned(), false);
        loop {
            let error = match self.attempt(request, deadline) {
                Some(Ok(value)) => return Ok(value),
                Some(Err(error)) => Some(error),
                None => None,
            };
            self.require_running()?;
            let Some(error) = error.filter(|_| Instant::now() < deadline) else {
                return Err(Unusable {
                    why: format!("it did not serve in time: {last}"),
                    timed_out: true,
                    has_exited: false,
                });
            };
            // The crash may have come before the effects of `[setup]` were durable, so run it again.
            let needs_setup =
                matches!(request, Request::Idempotent(_)) && self.system.setup.is_some() && !is_set_up;
            if needs_setup {
                is_set_up = self
                    .attempt(Request::Setup, deadline)
                    .is_some_and(|result| result.is_ok());
            }
            // An embedded store is ready as soon as it runs, so waiting does not make its errors go away.
            if self.system.is_embedded() && !error.contains(NOT_RUNNING) && !(needs_setup && is_set_up) {
                return Err(Unusable {
                    why: error,
                    timed_out: false,
                    has_exited: false,
                });
            }
            last = error;
            self.failures += 1;
            if !matches!(request, Request::Ready(_)) {
                self.next_node();
            }
            std::thread::sleep((started.elapsed() / 8).clamp(PAUSES.0, PAUSES.1));
        }
    }

    /// The result of one attempt; `None` if the time is up first.
    fn attempt(&self, request: Request<'_>, deadline: Instant) -> Option<Result<Value, String>> {
        let (client, system, members) = (&self.cluster.client, self.system, &self.cluster.members);
        let address = members[self.place].client;
        let exchange = async {
            match (request, &system.setup) {
                (Request::Ready(place), _) => {
                    let ready = client.is_ready(system, members[place].client).await;
                    ready.map_err(|error| error.unwrap_or("nothing is listening".to_owned()))?;
                }
                (Request::Setup, Some(setup)) => {
                    client
                        .set_up(system, setup, address, self.cluster.nodes())
                        .await?;
                }
                (Request::Setup, None) => {}
                (Request::Idempotent(operation), _) => match self.invoke(operation).await {
                    Outcome::Ok { value, .. } => return Ok(value.unwrap_or_default()),
                    Outcome::Fail { error } | Outcome::Info { error } => {
                        return Err(format!("`{}` failed: {error}", operation.f));
                    }
                    // An earlier attempt may have taken effect. The reads after the next start show whether it has.
                    Outcome::Mismatch { .. } if matches!(operation.f, "cas" | "delete") => {}
                    Outcome::Mismatch { .. } => {
                        return Err(format!("`{}` failed: mismatch", operation.f));
                    }
                },
            }
            Ok(Value::Nil)
        };
        self.runtime
            .block_on(async { tokio::time::timeout_at(deadline.into(), exchange).await.ok() })
    }
}
