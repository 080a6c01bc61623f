//! The `Testbed` of a real run: sends requests, takes dumps and injects faults on the run's cluster, and records all of
//! these in the history.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use checker::history::{self, Nanos, ProcessId, Value};
use nemesis::plan::FaultStep;
use nemesis::{FaultPlan, FaultSpec, Target};
use ordeal_cluster::{Cluster, Exerciser, programs_folder};
use ordeal_judge::Note;
use ordeal_model::{
    Clients, DUMP, Dump, EXERCISE, Invocation, Mark, Outcome, Owner, REQUEST, Request, Response, round_prefix,
};
use serde_json::json;
use tokio::task::{JoinSet, spawn_blocking};

use super::testbed::{Injection, Testbed};
use crate::config::{Settings, rebuilds};
use crate::runner::clients::workers::Workers;
use crate::runner::{Recording, Run};

/// How long to keep retrying when the cluster refuses to undo a fault, and the delay between attempts.
const UNDOING: (Duration, Duration) = (Duration::from_secs(30), Duration::from_millis(500));

pub(super) struct LiveTestbed<'a> {
    pub(super) exerciser: Arc<Exerciser>,
    pub(super) executed: FaultPlan,
    config: &'a Settings,
    cluster: &'a Cluster,
    workers: &'a Workers,
    recording: &'a Recording,
    /// The history process id of each client. Process 0 is reserved for the dumps.
    processes: Vec<u64>,
    last_dump: Dump,
    /// How much of the time limit remains for sending a script's requests. `None` means that no limit applies here:
    /// either the run has no script, or it was started by `reduce` or `replay`, which have their own time budgets.
    sending: Option<Duration>,
}

impl<'a> LiveTestbed<'a> {
    pub(super) fn new(run: &Run<'a>, workers: &'a Workers, recording: &'a Recording) -> Result<Self> {
        let config = run.config;
        let here = programs_folder(&config.system, run.dir)?;
        let exerciser =
            Exerciser::new(&config.system, &here, config.nodes).context("there is no [exercise]")?;
        Ok(Self {
            exerciser: Arc::new(exerciser),
            executed: FaultPlan::calm(run.schedule.seed, config.time_limit),
            config,
            cluster: run.cluster,
            workers,
            recording,
            processes: Vec::from_iter(1..=config.concurrency as u64),
            last_dump: Dump::default(),
            sending: (config.script.is_some() && !config.terms.is_experiment).then(|| config.longest_load()),
        })
    }

    /// Makes the nemesis check for exited nodes now. Otherwise it would notice an exit only at its next tick, when the
    /// run may be over.
    pub(super) async fn notice_exits(&self) -> Result<()> {
        let nemesis = self.cluster.nemesis.clone();
        Ok(spawn_blocking(move || _ = nemesis.lock().tick()).await?)
    }
}

impl Testbed for LiveTestbed<'_> {
    fn now(&self) -> Duration {
        Duration::from_millis(self.workers.recorder.now().0 / 1_000_000)
    }

    async fn sleep(&mut self, time: Duration) {
        tokio::time::sleep(time).await;
    }

    fn say(&self, line: &str) {
        (self.recording.live).say(&format!("{:>6.1} s  {line}", self.now().as_secs_f64()));
    }

    fn mark(&mut self, mark: &Mark) -> Nanos {
        Note::Exercise(mark.clone()).record(&self.workers.recorder, EXERCISE)
    }

    async fn leader(&mut self) -> Result<Option<usize>> {
        if self.config.system.clients != Clients::All || !self.config.knows_leader() {
            return Ok(None);
        }
        let nemesis = self.cluster.nemesis.clone();
        let leader =
            spawn_blocking(move || nemesis.lock().select(&Target::Leader).unwrap_or_default()).await?;
        Ok(self
            .cluster
            .serving()
            .iter()
            .position(|it| leader.contains(&it.id)))
    }

    async fn send(&mut self, node: usize, sequences: Vec<(Owner, Vec<Request>)>) -> Result<Vec<Response>> {
        let (mut tasks, clients, member) = (
            JoinSet::new(),
            self.processes.len(),
            &self.cluster.serving()[node],
        );
        let (started, limit) = (Instant::now(), self.sending);
        for (worker, mut process) in self.processes.iter().copied().enumerate() {
            let own = Vec::from_iter(sequences.iter().skip(worker).step_by(clients).cloned());
            let (exerciser, client) = (self.exerciser.clone(), self.workers.client.of_worker(worker));
            let (recorder, tally) = (self.workers.recorder.clone(), self.workers.tally.clone());
            let (node, address) = (member.id.to_string(), member.client);
            tasks.spawn(async move {
                let mut responses = Vec::new();
                for (owner, requests) in own {
                    for request in requests {
                        if limit.is_some_and(|it| started.elapsed() > it) {
                            return (worker, process, None);
                        }
                        let invocation =
                            Invocation::new(REQUEST, owner.prefix(), Value::from(json!(request)));
                        let from = recorder.invoke(ProcessId(process), &node, &invocation, None);
                        let mut outcome = exerciser
                            .send(&client, address, &invocation.key, &request.text)
                            .await;
                        let (kind, error) = abridge(&mut outcome);
                        let to = recorder.complete(ProcessId(process), &node, &invocation, &outcome);
                        tally.add(&outcome, Duration::from_nanos(to.0 - from.0));
                        responses.push((
                            to,
                            Response {
                                owner,
                                request,
                                outcome: kind,
                                error,
                            },
                        ));
                        if kind == history::Outcome::Info {
                            process += clients as u64;
                            break;
                        }
                    }
                }
                (worker, process, Some(responses))
            });
        }
        let mut all = Vec::new();
        for (worker, process, responses) in tasks.join_all().await {
            self.processes[worker] = process;
            all.extend(
                responses.context(
                    "the script's requests take longer than the time limit: increase --time-limit",
                )?,
            );
        }
        self.sending = limit.map(|it| it.saturating_sub(started.elapsed()));
        all.sort_by_key(|(at, _)| *at);
        Ok(all.into_iter().map(|(_, response)| response).collect())
    }

    async fn dump(&mut self, node: usize, keys: (usize, usize)) -> Result<(Dump, usize), String> {
        let (recorder, member) = (&self.workers.recorder, &self.cluster.serving()[node]);
        let invocation = Invocation::new(DUMP, round_prefix(keys.0), Value::Nil);
        recorder.invoke(ProcessId(0), member.id.as_str(), &invocation, None);
        let result = self.exerciser.dump(&self.workers.client, member, keys).await;
        let outcome = match &result {
            Ok((dump, _)) => {
                let previous = std::mem::replace(&mut self.last_dump, dump.clone());
                Outcome::told(Value::from(dump.since(&previous)))
            }
            Err(error) => Outcome::fail(error.clone()),
        };
        recorder.complete(ProcessId(0), member.id.as_str(), &invocation, &outcome);
        result
    }

    async fn inject(&mut self, planned: &FaultSpec, writer: usize, limit: Duration) -> Result<Injection> {
        let (mut fault, recorder, at) = (planned.clone(), &self.workers.recorder, self.now());
        let writer = &self.cluster.serving()[writer].id;
        let replica = self.cluster.serving().iter().rfind(|it| it.id != *writer);
        let may_strike_writer = self.config.exclusions.permit_at(&planned.kind, writer, true);
        match fault.kind.target_mut() {
            Some(target) if rebuilds(planned) => {
                *target = Target::Named(vec![replica.context("there is no replica")?.id.clone()]);
            }
            Some(target @ Target::One) if may_strike_writer => *target = Target::Named(vec![writer.clone()]),
            _ => {}
        }
        Note::Begin {}.record(recorder, fault.kind.name());
        let (shared, wanted) = (self.cluster.nemesis.clone(), fault.clone());
        let inject = move || shared.lock().inject(&wanted, None).map_err(|it| it.to_string());
        let applied = match spawn_blocking(inject).await? {
            Ok(applied) => applied,
            Err(why) => {
                Note::Refused {
                    fault,
                    why,
                    no_leader: false,
                }
                .record(recorder, planned.kind.name());
                return Ok(Injection::Refused);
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
            ensure!(self.now() < at + UNDOING.0, "cannot undo `{fault}`: {error}");
            tokio::time::sleep(UNDOING.1).await;
        }
        let undone = Instant::now();
        let ready = (self.cluster).wait_ready_within(&self.config.system, &self.workers.client, limit);
        if let Err(error) = ready.await {
            let late = self.cluster.absent().pop().filter(|_| undone.elapsed() >= limit);
            let Some(node) = late else { return Err(error) };
            return Ok(Injection::NotReady {
                node: node.to_string(),
                error: format!("{error:#}"),
            });
        }
        Note::Ready {}.record(recorder, "ready");
        Ok(Injection::Recovered)
    }

    async fn clear(&mut self, node: usize, keys: (usize, usize)) {
        let address = self.cluster.serving()[node].client;
        for template in &self.exerciser.table.clear {
            // Ignore errors: leftover data only takes up space.
            let _ = self
                .exerciser
                .query(&self.workers.client, address, template, keys)
                .await;
        }
    }

    fn has_queued(&self) -> bool {
        self.exerciser.has_queued()
    }
}

/// Truncates the value of a successful response in place, to keep the history small. Returns the kind of the outcome,
/// and its error text (empty for a success).
fn abridge(outcome: &mut Outcome) -> (history::Outcome, String) {
    match outcome {
        Outcome::Ok { value, .. } => {
            let text = format!("{:.80}", value.take().unwrap_or_default().to_json().to_string());
            *value = Some(Value::List(vec![Value::from(text.as_str())]));
            (history::Outcome::Ok, String::new())
        }
        Outcome::Info { error } => (history::Outcome::Info, error.clone()),
        Outcome::Fail { error } => (history::Outcome::Fail, error.clone()),
        Outcome::Mismatch { .. } => (history::Outcome::Fail, "mismatch".to_owned()),
    }
}
