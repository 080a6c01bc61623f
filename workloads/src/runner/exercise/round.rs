//! Plays one round on the cluster, and records it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use checker::history::{self, ProcessId, Value};
use nemesis::plan::FaultStep;
use nemesis::{FaultPlan, FaultSpec, Target};
use serde_json::json;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::sleep;

use crate::analysis::Note;
use crate::client::exercise::{Exerciser, TOO_LARGE};
use crate::cluster::{Cluster, Member, programs_folder};
use crate::config::{Settings, rebuilds};
use crate::exercise::{
    Change, Comparison, DUMP, Dump, EXERCISE, IDLE, Ledger, Mark, Owner, REQUEST, Request, Round,
    round_prefix,
};
use crate::generator::Invocation;
use crate::runner::Run;
use crate::runner::workers::Workers;
use crate::system::{Clients, Outcome};

/// The default of `settle` for a server.
const SETTLE: Duration = Duration::from_secs(3);
/// The least time that nodes get to catch up.
const CATCH_UP: Duration = Duration::from_secs(30);
const POLL: (Duration, Duration) = (Duration::from_millis(20), Duration::from_millis(500));

pub(super) struct Session<'a> {
    pub(super) config: &'a Settings,
    pub(super) exerciser: Arc<Exerciser>,
    pub(super) ledger: Ledger,
    pub(super) marker: Vec<Request>,
    pub(super) executed: FaultPlan,
    /// The size of the last dump, in bytes.
    pub(super) dump_size: usize,
    cluster: &'a Cluster,
    workers: &'a Workers,
    writer: &'a Member,
    /// The process of each client. Process 0 takes the dumps.
    processes: Vec<u64>,
    /// The number of the round, and that of its sequences and markers.
    keys: (usize, usize),
    last_dump: Dump,
}

impl<'a> Session<'a> {
    pub(super) fn new(run: &Run<'a>, workers: &'a Workers) -> Result<Self> {
        let (config, cluster) = (run.config, run.cluster);
        let here = programs_folder(&config.system, run.dir)?;
        let exerciser =
            Exerciser::new(&config.system, &here, config.nodes).context("there is no [exercise]")?;
        Ok(Self {
            config,
            exerciser: Arc::new(exerciser),
            ledger: Ledger::default(),
            marker: Vec::new(),
            executed: FaultPlan::calm(run.schedule.seed, config.time_limit),
            dump_size: 0,
            cluster,
            workers,
            writer: &cluster.serving()[0],
            processes: Vec::from_iter(1..=config.concurrency as u64),
            keys: (0, 0),
            last_dump: Dump::default(),
        })
    }

    pub(super) fn now(&self) -> Duration {
        Duration::from_millis(self.workers.recorder.now().0 / 1_000_000)
    }

    fn mark(&mut self, mark: &Mark) {
        let at = Note::Exercise(mark.clone()).record(&self.workers.recorder, EXERCISE);
        self.ledger.mark(mark, at);
    }

    /// Plays a round, and compares once more after `wait` unless that is zero.
    pub(super) async fn play(&mut self, round: &Round, wait: Duration) -> Result<()> {
        let sequences = round.sequences.len();
        self.keys = (self.ledger.rounds.len(), sequences + round.faults.len() + 1);
        self.mark(&Mark::Round {
            purpose: round.purpose,
            faults: round.faults.clone(),
            sequences,
        });
        for after in 0..=round.faults.len() {
            let due = |all: &Vec<Request>| Vec::from_iter(all.iter().filter(|it| it.after == after).cloned());
            let due = Vec::from_iter(round.sequences.iter().map(due));
            if after == 0 || due.iter().any(|it| !it.is_empty()) {
                self.find_writer().await?;
                self.send(0, &due).await;
                // One node needs no marker, whose sync would also save a request that lacks its own.
                let needs_marker = self.marker.is_empty() && self.cluster.serving().len() > 1;
                if needs_marker && self.keys.0 > 0 && self.dump(self.writer).await.is_ok() {
                    self.marker = self
                        .ledger
                        .visible_sequence(self.writer.id.as_str())
                        .unwrap_or_default();
                }
                let marker = [self.marker.clone()];
                self.send(sequences + after, &marker).await;
                self.compare(after, true).await?;
            }
            if let Some(fault) = round.faults.get(after) {
                if !self.inject(fault).await? {
                    break;
                }
                self.compare(after + 1, false)
                    .await
                    .with_context(|| format!("after `{fault}`"))?;
            }
        }
        if !wait.is_zero() {
            sleep(wait).await;
            self.compare(round.faults.len(), false).await?;
        }
        for template in self.exerciser.table.clear.iter().filter(|_| self.keys.0 > 0) {
            // What remains only takes up room.
            let _ = self
                .exerciser
                .query(&self.workers.client, self.writer.client, template, self.keys)
                .await;
        }
        Ok(())
    }

    async fn find_writer(&mut self) -> Result<()> {
        if self.config.system.clients == Clients::All && self.config.knows_leader() {
            let (cluster, nemesis) = (self.cluster, self.cluster.nemesis.clone());
            let leader =
                spawn_blocking(move || nemesis.lock().select(&Target::Leader).unwrap_or_default()).await?;
            self.writer = cluster
                .serving()
                .iter()
                .find(|it| leader.contains(&it.id))
                .unwrap_or(self.writer);
        }
        Ok(())
    }

    /// Sends the sequences, which are numbered from `first`. Each ends at a request with an unknown outcome.
    async fn send(&mut self, first: usize, sequences: &[Vec<Request>]) {
        let (mut tasks, clients, round) = (JoinSet::new(), self.processes.len(), self.keys.0);
        for (worker, mut process) in self.processes.iter().copied().enumerate() {
            let own = Vec::from_iter(
                (first..)
                    .zip(sequences)
                    .skip(worker)
                    .step_by(clients)
                    .map(|(n, it)| (n, it.clone())),
            );
            let (exerciser, client) = (self.exerciser.clone(), self.workers.client.of_worker(worker));
            let (recorder, tally) = (self.workers.recorder.clone(), self.workers.tally.clone());
            let (node, address) = (self.writer.id.to_string(), self.writer.client);
            tasks.spawn(async move {
                let mut done = Vec::new();
                for (sequence, requests) in own {
                    let owner = Owner { round, sequence };
                    for request in requests {
                        let invocation =
                            Invocation::new(REQUEST, owner.prefix(), Value::from(json!(request)));
                        let from = recorder.invoke(ProcessId(process), &node, &invocation, None);
                        let mut outcome = exerciser
                            .send(&client, address, &invocation.key, &request.text)
                            .await;
                        let kind = abridge(&mut outcome);
                        let to = recorder.complete(ProcessId(process), &node, &invocation, &outcome);
                        tally.add(&outcome, Duration::from_nanos(to.0 - from.0));
                        done.push((owner, request, kind));
                        if kind == history::Outcome::Info {
                            process += clients as u64;
                            break;
                        }
                    }
                }
                (worker, process, done)
            });
        }
        for (worker, process, done) in tasks.join_all().await {
            self.processes[worker] = process;
            for (owner, request, kind) in done {
                self.ledger.request(owner, request, kind);
            }
        }
    }

    /// Injects a fault, undoes it and waits for the nodes. Returns false if it could not be injected.
    async fn inject(&mut self, planned: &FaultSpec) -> Result<bool> {
        let (mut fault, recorder, at) = (planned.clone(), &self.workers.recorder, self.now());
        let replica = self.cluster.serving().iter().rfind(|it| it.id != self.writer.id);
        match fault.kind.target_mut() {
            Some(target) if rebuilds(planned) => {
                *target = Target::Named(vec![replica.context("there is no replica")?.id.clone()]);
            }
            Some(target @ Target::One) => *target = Target::Named(vec![self.writer.id.clone()]),
            _ => {}
        }
        Note::Begin {}.record(recorder, fault.kind.name());
        let (shared, wanted) = (self.cluster.nemesis.clone(), fault.clone());
        let inject =
            move || nemesis::internal::inject(&mut shared.lock(), &wanted).map_err(|it| it.to_string());
        let applied = match spawn_blocking(inject).await? {
            Ok(applied) => applied,
            Err(why) => {
                Note::Refused {
                    fault,
                    why,
                    no_leader: false,
                }
                .record(recorder, planned.kind.name());
                return Ok(false);
            }
        };
        self.executed
            .steps
            .push(FaultStep::new(at, planned.clone(), Duration::ZERO));
        // A cluster may refuse to take a member back until the others have been connected for a while.
        while !applied.over
            && let (shared, id) = (self.cluster.nemesis.clone(), applied.id)
            && let Err(error) = spawn_blocking(move || shared.lock().undo(id).map(drop)).await?
        {
            anyhow::ensure!(self.now() < at + CATCH_UP, "cannot undo `{fault}`: {error}");
            sleep(POLL.1).await;
        }
        self.cluster
            .wait_ready(&self.config.system, &self.workers.client)
            .await?;
        Note::Ready {}.record(recorder, "ready");
        Ok(true)
    }

    /// Returns a change since the node's last dump.
    async fn dump(&mut self, member: &Member) -> Result<Option<Change>, String> {
        let (workers, node) = (self.workers, member.id.as_str());
        let invocation = Invocation::new(DUMP, round_prefix(self.keys.0), Value::Nil);
        workers.recorder.invoke(ProcessId(0), node, &invocation, None);
        let result = self.exerciser.dump(&workers.client, member, self.keys).await;
        let outcome = match &result {
            Ok((dump, _)) => Outcome::told(Value::from(dump.since(&self.last_dump))),
            Err(error) => Outcome::fail(error.clone()),
        };
        workers
            .recorder
            .complete(ProcessId(0), node, &invocation, &outcome);
        (self.last_dump, self.dump_size) = result?;
        Ok(self.ledger.dump(node, self.last_dump.clone()))
    }

    /// Dumps every node until all agree, or until they have caught up and stopped changing.
    async fn compare(&mut self, after: usize, follows_requests: bool) -> Result<()> {
        let (config, cluster, writer) = (self.config, self.cluster, self.writer.id.to_string());
        let comparison = Comparison {
            writer,
            after,
            follows_requests,
        };
        let usual = if config.system.is_embedded() {
            POLL.0
        } else {
            SETTLE
        };
        let settle = self.exerciser.table.settle.map_or(usual, |it| it.0);
        let least = match follows_requests {
            true if self.keys.0 == 1 && config.script.is_none() => Some(IDLE),
            true if cluster.serving().len() == 1 => Some(Duration::ZERO),
            _ => None,
        };
        let (started, mut stable_since, mut own_changes) = (Instant::now(), None::<Instant>, 0);
        loop {
            let (polled, mut obstacle) = (Instant::now(), None);
            for member in cluster.serving() {
                match self.dump(member).await {
                    Err(error) if error == TOO_LARGE => {
                        bail!(
                            "the dump of {} is refused: {error}. Dump only the keys that start with {{prefix}}, print \
                         digests of large values, or lower `sequences`",
                            member.id
                        )
                    }
                    Err(error) => obstacle = Some(format!("the dump of {} fails: {error}", member.id)),
                    Ok(Some(change)) if stable_since.is_some() => {
                        own_changes += usize::from(member.id == self.writer.id && follows_requests);
                        obstacle = Some(change.advice());
                    }
                    Ok(_) => {}
                }
            }
            let (differences, behind) = self.ledger.assess(&comparison);
            let obstacle = obstacle.or(behind.map(|(node, change)| {
                format!(
                    "{node} differs in {}, but may not have caught up. If it has, check `position` of [exercise]",
                    change.path
                )
            }));
            let hold = least.max((!differences.is_empty()).then_some(settle));
            let is_late = started.elapsed() > config.system.ready_within().max(CATCH_UP) + settle
                || own_changes > 3 && started.elapsed() > settle.max(SETTLE);
            match obstacle {
                Some(why) if is_late => bail!(why),
                Some(_) => stable_since = None,
                None if hold <= stable_since.map(|it| polled - it) => break,
                None => {}
            }
            stable_since.get_or_insert_with(Instant::now);
            sleep(
                (started.elapsed() / 4)
                    .max(hold.unwrap_or_default())
                    .clamp(POLL.0, POLL.1),
            )
            .await;
        }
        self.mark(&Mark::Compare(comparison));
        Ok(())
    }
}

/// Cuts a response to what the history keeps of it. Returns the kind of the outcome.
fn abridge(outcome: &mut Outcome) -> history::Outcome {
    match outcome {
        Outcome::Ok { value, .. } => {
            let text = format!("{:.80}", value.take().unwrap_or_default().to_json().to_string());
            *value = Some(Value::List(vec![Value::from(text.as_str())]));
            history::Outcome::Ok
        }
        Outcome::Info { .. } => history::Outcome::Info,
        Outcome::Fail { .. } | Outcome::Mismatch { .. } => history::Outcome::Fail,
    }
}
