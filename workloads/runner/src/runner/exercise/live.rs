//! The `Testbed` of a real run: sends requests to the run's cluster, takes its dumps, and records both in the history.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use checker::history::{self, Nanos, ProcessId, Value};
use nemesis::{FaultSpec, Target};
use ordeal_cluster::{Cluster, Exerciser, programs_folder};
use ordeal_judge::{FailingRequest, Note};
use ordeal_model::{
    AnyWorkload, Clients, DUMP, Dump, EXERCISE, Invocation, Load, Mark, Outcome, Owner, Request, Response,
    round_prefix,
};
use tokio::sync::watch;
use tokio::task::{JoinSet, spawn_blocking};

use super::load::{Quota, ScenarioLoad, ScenarioRequests, invocation_of, kind_and_error};
use super::testbed::Testbed;
use crate::config::{Settings, rebuilds};
use crate::runner::clients::steering::{Steered, Steering};
use crate::runner::clients::workers::Workers;
use crate::runner::driver::rounds::{Injection, RoundFaults};
use crate::runner::{Recording, Run};

pub(super) struct LiveTestbed<'a> {
    pub(super) exerciser: Arc<Exerciser>,
    pub(super) faults: RoundFaults<'a>,
    scenario_load: ScenarioLoad,
    /// The same load at the run's rate. `None` from the start of a scenario until its end.
    paced_load: Option<Box<dyn Load>>,
    steering: Steering,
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
    pub(super) fn new(
        run: &'a Run<'a>,
        workers: &'a Workers,
        recording: &'a Recording,
        startup: Duration,
    ) -> Result<Self> {
        let config = run.config;
        let here = programs_folder(&config.system, run.dir)?;
        let exerciser =
            Exerciser::new(&config.system, &here, config.nodes).context("there is no [exercise]")?;
        let scenario_load = ScenarioLoad::default();
        let (paced_load, steering) = pace(run, &scenario_load);
        Ok(Self {
            exerciser: Arc::new(exerciser),
            faults: RoundFaults::new(run.fault_driver(workers, recording, startup, &steering)),
            scenario_load,
            paced_load: Some(paced_load),
            steering,
            config,
            cluster: run.cluster,
            workers,
            recording,
            processes: Vec::from_iter(1..=config.concurrency as u64),
            last_dump: Dump::default(),
            sending: (config.script.is_some() && !config.terms.is_experiment).then(|| config.longest_load()),
        })
    }

    /// Why the run is inconclusive, if it has ended during a scenario.
    pub(super) fn unfinished_scenario(&self) -> Option<String> {
        let why = "the load ended before the scenario's last step. Unless the store has failed, increase or omit \
                   --time-limit, or increase --extend-to";
        self.paced_load.is_none().then(|| why.to_owned())
    }

    /// Aims a wipe at a replica, and a fault of any one node at the writer.
    fn aim(&self, planned: &FaultSpec, writer: usize) -> Result<FaultSpec> {
        let mut fault = planned.clone();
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
        Ok(fault)
    }

    /// The workers of a scenario's load, with process ids that the history does not have yet.
    fn scenario_workers(&self) -> Workers {
        let mut workers = self.workers.clone();
        workers.client = workers.client.exercising(self.exerciser.clone());
        workers.steering = Some(self.steering.clone());
        workers.first_process = self.processes.iter().max().map_or(1, |last| last + 1);
        workers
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

    async fn await_leader(&mut self) -> Result<()> {
        let deadline = Instant::now() + self.patience();
        let is_expected = self.config.system.clients == Clients::All && self.config.knows_leader();
        while is_expected && self.leader().await?.is_none() && Instant::now() < deadline {
            self.sleep(Duration::from_millis(50)).await;
        }
        Ok(())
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
                        let invocation = invocation_of(owner, &request);
                        let from = recorder.invoke(ProcessId(process), &node, &invocation, None);
                        let mut outcome = exerciser
                            .send(&client, address, &invocation.key, &request.text)
                            .await;
                        abridge(&mut outcome);
                        let (kind, error) = kind_and_error(&outcome);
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

    async fn dump(
        &mut self,
        node: usize,
        keys: (usize, usize),
        older: &[(usize, usize)],
    ) -> Result<(Dump, usize), String> {
        let (recorder, member) = (&self.workers.recorder, &self.cluster.serving()[node]);
        let invocation = Invocation::new(DUMP, round_prefix(keys.0), Value::Nil);
        recorder.invoke(ProcessId(0), member.id.as_str(), &invocation, None);
        let dump_of = |keys| self.exerciser.dump(&self.workers.client, member, keys);
        let whole = async {
            let (mut dump, size) = dump_of(keys).await?;
            for older in older {
                if !dump.has_round(older.0) {
                    dump.add_round(older.0, dump_of(*older).await?.0);
                }
            }
            Ok::<_, String>((dump, size))
        };
        let result = whole.await;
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

    async fn inject(&mut self, fault: &FaultSpec, writer: usize) -> Result<Injection> {
        let aimed = self.aim(fault, writer)?;
        self.faults.inject(fault, &aimed).await
    }

    async fn run_scenario(
        &mut self,
        scenario: &FaultSpec,
        writer: usize,
        requests: ScenarioRequests,
    ) -> Result<(Injection, Vec<Response>)> {
        // Without [leader], nothing says that another node passes its writes on.
        let only_node = (!self.config.knows_leader()).then_some(writer);
        let script = scenario.script().context("the fault is not a scenario")?;
        let quota = Quota::new(
            script,
            requests.compared.len(),
            self.recording.faults.changes.clone(),
        );
        self.scenario_load.begin(requests, only_node, quota);
        let load = Steered {
            inner: self.paced_load.take().context("the load has failed")?,
            steering: self.steering.clone(),
        };
        let mut workers = self.scenario_workers();
        let is_over = watch::Sender::new(false);
        let sending = async {
            let load = workers.work(load, is_over.subscribe()).await;
            if !*is_over.borrow() {
                self.recording.stop.send_replace(true);
            }
            load
        };
        let steps = async {
            self.faults.run_scenario(script).await;
            is_over.send_replace(true);
        };
        let (load, ()) = tokio::join!(sending, steps);
        self.paced_load = Some(load?.inner);
        ensure!(
            !*self.recording.stop.borrow(),
            "the load ended before the dumps after `{scenario}`"
        );
        self.processes = Vec::from_iter((workers.first_process..).take(self.processes.len()));
        let injection = self.faults.await_nodes(scenario).await?;
        Ok((injection, self.scenario_load.take_responses()))
    }

    fn patience(&self) -> Duration {
        self.faults.patience()
    }

    fn pass_audit(&mut self, lasted: Duration) {
        self.faults.pass_audit(lasted);
    }

    fn fail_audit(&mut self, lasted: Duration, failure: FailingRequest) {
        self.faults.fail_audit(lasted, failure);
    }

    async fn clear(&mut self, node: usize, keys: (usize, usize)) {
        let address = self.cluster.serving()[node].client;
        for keys in [keys].into_iter().chain(self.scenario_load.take_other_keys()) {
            for template in &self.exerciser.table.clear {
                // Ignore errors: leftover data only takes up space.
                let _ = self
                    .exerciser
                    .query(&self.workers.client, address, template, keys)
                    .await;
            }
        }
    }

    fn has_queued(&self) -> bool {
        self.exerciser.has_queued()
    }
}

/// Gives `load` the run's rate and its longest time limit, and returns the handle through which the driver steers it.
fn pace(run: &Run<'_>, load: &ScenarioLoad) -> (Box<dyn Load>, Steering) {
    let mut config = run.config.clone();
    config.workload = AnyWorkload::Sequences;
    // `--ops` counts the requests of the rounds, and no parameter changes those of the load.
    config.ops = None;
    config.system.vary.chosen.clear();
    let run = Run {
        config: &config,
        named: Vec::new(),
        ..*run
    };
    run.steered_load(|_| Box::new(load.clone()))
}

/// Truncates the value of a successful response in place, to keep the history small.
fn abridge(outcome: &mut Outcome) {
    if let Outcome::Ok { value, .. } = outcome {
        let text = format!("{:.80}", value.take().unwrap_or_default().to_json().to_string());
        *value = Some(Value::List(vec![Value::from(text.as_str())]));
    }
}
