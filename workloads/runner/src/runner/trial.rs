//! The trial of a crash state: a run that starts on saved disks, and continues the history and the load that led to them.
//!
//! It records the failure of all nodes, starts them, and reads the keys before anything can overwrite them. It then plays
//! a script, and ends as any run does.

use std::time::{Duration, Instant};

use anyhow::Result;
use checker::history::{History, Nanos, Outcome as Recorded};
use nemesis::fault::effect::{Effect, ProcessChange};
use nemesis::fault::script::Script;
use nemesis::{Applied, FaultId, FaultKind, FaultSpec, NodeId, Record, Target, Undone};
use ordeal_cluster::Provisioner;
use ordeal_judge::{Entry, Note, is_mutation};
use ordeal_model::{Context, FinalReads, Invocation, Load, LoadCall, Outcome, RunDir, resume_load};

use super::clients::checks::is_plain_read;
use super::clients::sampled::sample;
use super::player::{Player, start_plan, with_cluster};
use crate::config::{LONGEST_LOAD, Settings};

/// The nemesis counts its faults from 1.
const CRASH: FaultId = FaultId(0);

/// What a trial continues, and how.
pub struct Trial<'a> {
    /// The history up to the crash.
    pub history: &'a History,
    /// The calls to the load up to then.
    pub calls: &'a [LoadCall],
    /// How the nodes failed.
    pub failure: ProcessChange,
    /// The nodes that start only once the others have been read, so that they cannot hide a loss.
    pub late: &'a [NodeId],
    /// How long they wait for that at most.
    pub delay: Duration,
    /// A node that stays down.
    pub absent: Option<&'a NodeId>,
    /// What follows the recovery.
    pub script: &'a Script,
    /// How long the first start of the cluster took.
    pub startup: Duration,
    /// Whether it reads only some of many keys, and ends at a violation without the reads that explain it.
    pub is_brief: bool,
}

impl Trial<'_> {
    /// Writes the trial's history and logs to `dir`. `provisioner` must have the saved disks. Returns whether the other
    /// nodes served without the late ones.
    pub fn perform(
        &self,
        config: &Settings,
        provisioner: &mut dyn Provisioner,
        dir: &RunDir,
    ) -> Result<bool> {
        let faults = [FaultSpec::from(FaultKind::Script(self.script.clone()))];
        let plan = start_plan(config, dir, &faults);
        with_cluster(config, provisioner, plan, self.absent, |launch| {
            let mut resumed = Ok(());
            let mut player = launch.record(Some(self.history), self.startup, |mut load| {
                resumed = resume_load(&mut *load, self.calls);
                load
            })?;
            resumed.map_err(anyhow::Error::msg)?;
            player.workers.first_process = self.first_free_process();
            self.inform_audit(&player);
            self.inform_observer(&player);
            let crash = self.record_crash(&player);
            let served_early = self.start_nodes(&mut player)?;
            record_undone(&player, crash);
            if await_ready(&player) {
                read(
                    &mut player,
                    &[],
                    config.least_recovery_limit(),
                    self.is_sampled(config),
                )?;
                if !has_failed(&player) {
                    player.play(self.script, Instant::now() + LONGEST_LOAD)?;
                }
            }
            let is_decided = self.is_brief && config.stops_at_violation() && player.is_violated();
            player.finish(!is_decided, self.is_sampled(config))?;
            Ok(served_early)
        })
    }

    fn is_sampled(&self, config: &Settings) -> bool {
        self.is_brief && config.is_linearizable()
    }

    fn first_free_process(&self) -> u64 {
        let processes = self.history.operations().map(|it| it.process().0 + 1);
        processes.max().unwrap_or_default()
    }

    /// Shows the audit which requests have worked, and which errors the store gave before any fault.
    fn inform_audit(&self, player: &Player<'_>) {
        let is_fault =
            |event: &&checker::history::Event| matches!(Entry::of(event), Entry::Note(Note::Begin {}));
        let mut first_fault = self
            .history
            .nemesis_events()
            .iter()
            .find(is_fault)
            .map(|it| it.time);
        for call in self.calls {
            let LoadCall::Update {
                caller,
                request,
                outcome,
            } = call
            else {
                continue;
            };
            let context = Context::from(caller);
            if first_fault.take_if(|at| *at <= context.now).is_some() {
                player.steering.auditor().disturb();
            }
            let name = self.history.header().nodes.get(context.node);
            let mut served = player.workers.nodes.iter();
            if let Some(node) = served.position(|(other, _)| Some(other) == name) {
                let context = Context { node, ..context };
                player.steering.completed(context, node, &request.into(), outcome);
            }
        }
        player.steering.auditor().disturb();
    }

    /// Shows the fault driver that the store has acknowledged writes, if it has.
    fn inform_observer(&self, player: &Player<'_>) {
        let mut acknowledged = self
            .history
            .operations()
            .filter(|it| it.outcome() == Recorded::Ok);
        let is_write =
            |f, input: &_| (player.workers.client.is_own_write(f)).unwrap_or_else(|| is_mutation(f, input));
        if let Some(write) = acknowledged.find(|it| is_write(it.f(), &it.input())) {
            let observer = &player.recording.observer;
            let at = write.invoked_at();
            observer.own_invoked(0, 0, &Invocation::new("", "", write.input()), Some(true), at);
            observer.completed(0, 0, &Outcome::DONE, at, at);
        }
    }

    /// Records the failure of all nodes, which has also ended the faults that were active. Returns its record.
    fn record_crash(&self, player: &Player<'_>) -> Applied {
        let mut active = Vec::new();
        for event in self.history.nemesis_events() {
            match Entry::of(event) {
                Entry::Record(Record::Applied(applied)) if !applied.over => active.push(applied),
                Entry::Record(Record::Undone(undone)) => active.retain(|it| it.id != undone.id),
                _ => {}
            }
        }
        let target = Target::All;
        let kind = match self.failure {
            ProcessChange::PowerFailure { torn } => FaultKind::PowerFailure { target, torn },
            _ => FaultKind::Kill { target },
        };
        let nodes = player.run.cluster.members.iter().map(|it| &it.id);
        let crash = Applied {
            id: CRASH,
            fault: kind.into(),
            description: "all nodes, at a crash point".to_owned(),
            effect: Effect {
                processes: nodes.map(|node| (node.clone(), self.failure)).collect(),
                ..Effect::default()
            },
            seen: Vec::new(),
            bit: true,
            idle: false,
            over: false,
            took_ms: 0,
        };
        Note::Begin {}.record(&player.recording.recorder, crash.fault.kind.name());
        record(player, &crash.fault, &Record::Applied(crash.clone()));
        active.into_iter().for_each(|it| record_undone(player, it));
        crash
    }

    /// Returns whether the other nodes served without the late ones.
    fn start_nodes(&self, player: &mut Player<'_>) -> Result<bool> {
        let (cluster, config) = (player.run.cluster, player.run.config);
        let start = |player: &Player<'_>, nodes| {
            let _within = player.runtime.enter();
            cluster.start_saved(nodes, &player.workers.client)
        };
        let nodes = cluster.members.iter().map(|it| it.id.clone());
        let early = Vec::from_iter(nodes.filter(|it| !self.late.contains(it)));
        start(player, &early)?;
        if self.late.is_empty() {
            return Ok(false);
        }
        let served_early = read(player, self.late, self.delay, self.is_sampled(config))?;
        start(player, self.late)?;
        Ok(served_early)
    }
}

fn has_failed(player: &Player<'_>) -> bool {
    player.recording.faults.has_failed() || player.run.config.stops_at_violation() && player.is_violated()
}

fn record(player: &Player<'_>, fault: &FaultSpec, record: &Record) {
    let value = serde_json::to_value(record).expect("a record is plain data");
    player.recording.recorder.nemesis(fault.kind.name(), value);
}

fn record_undone(player: &Player<'_>, applied: Applied) {
    let undone = Undone {
        id: applied.id,
        fault: applied.fault.clone(),
        description: applied.description,
        seen: Vec::new(),
        healed: true,
    };
    record(player, &applied.fault, &Record::Undone(undone));
}

/// Returns whether all nodes became ready. If not, the audit decides what that means.
fn await_ready(player: &Player<'_>) -> bool {
    let (cluster, config) = (player.run.cluster, player.run.config);
    let mut stop = player.recording.stop.subscribe();
    let ready = cluster.wait_ready_within(
        &config.system,
        &player.workers.client,
        config.least_recovery_limit(),
    );
    let is_ready = player.runtime.block_on(async {
        tokio::select! {
            ready = ready => ready.is_ok(),
            _ = stop.wait_for(|stop| *stop) => false,
            _ = player.workers.signals.first() => false,
        }
    });
    if is_ready {
        Note::Ready {}.record(&player.recording.recorder, "ready");
    } else {
        // Otherwise the nemesis would notice an exit only at its next tick.
        let _ = cluster.nemesis.lock().tick();
    }
    is_ready
}

/// Reads the keys through all nodes but the `skipped` ones. Returns whether there were reads, and all succeeded.
fn read(player: &mut Player<'_>, skipped: &[NodeId], patience: Duration, is_sampled: bool) -> Result<bool> {
    let mut reads = player.steering.final_reads(0);
    // The final operations of a user's workload may change anything.
    reads.retain(|it| is_plain_read(it) && player.run.config.own.is_none());
    let reads = if is_sampled { sample(reads) } else { reads };
    let mut workers = player.workers.clone();
    workers.steering = None;
    workers.follows_leader = false;
    workers.moves_sessions = false;
    workers.concurrency = workers.concurrency.max(workers.nodes.len());
    let is_skipped = |node: usize| skipped.iter().any(|it| it.as_str() == workers.nodes[node].0);
    let of_node = |node| {
        if is_skipped(node) {
            Vec::new()
        } else {
            reads.clone()
        }
    };
    let now = workers.recorder.now();
    let round = FinalReads::new(of_node, workers.nodes.len(), now, patience, Nanos(u64::MAX));
    let round = player
        .runtime
        .block_on(workers.work(round, player.recording.stop.subscribe()))?;
    player.workers.first_process = workers.first_process;
    Ok(!reads.is_empty() && round.unread() == 0)
}
