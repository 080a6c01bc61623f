//! Runs the load once, on disks that record every call.

use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use checker::history::Value;
use nemesis::disk::{Image, Trace};
use nemesis::lab::LabHandle;

use super::store::{Store, Unusable};
use super::workload::{Past, Step, Workload};
use crate::generator::Invocation;
use crate::system::{Durability, Outcome, SystemSpec};

/// The most that one node may write during the load, in MiB. All of it is kept in memory.
const LIMIT_MIB: u64 = 1024;
/// How long a server gets to finish maintenance that it runs in the background.
const BACKGROUND: Duration = Duration::from_millis(300);

/// What the load did.
pub(super) struct Recording {
    /// The calls of each node's disk.
    pub(super) traces: Vec<Trace>,
    /// Each node's files outside its data directory.
    pub(super) dirs: Vec<Image>,
    pub(super) load: Load,
}

/// The client's side of a recording.
#[derive(Default)]
pub(super) struct Load {
    /// The writes that were not refused, in order.
    pub(super) writes: Vec<Invocation>,
    /// When each was sent.
    pub(super) sent: Vec<Instant>,
    /// When each was acknowledged. The last may not have been.
    pub(super) acknowledged: Vec<Instant>,
    /// What each acknowledged write returned.
    pub(super) results: Vec<Value>,
    /// The longest that the store took to start and be read.
    pub(super) startup: Duration,
    /// Why it ended before its last step, if the store failed.
    pub(super) failure: Option<String>,
    /// What else was not tested.
    pub(super) notes: Vec<String>,
}

/// Starts the store and performs the steps of `workload`. Call it on a thread of its own.
pub(super) fn record(
    mut store: Store<'_>,
    system: &SystemSpec,
    workload: &dyn Workload,
    handle: &LabHandle,
) -> Result<Recording> {
    let within = system.ready_within();
    let dirs = store.cluster.start_recording(handle, LIMIT_MIB << 20)?;
    let started = Instant::now();
    store.runtime.block_on(store.cluster.run_after_start(within))?;
    let opened = store.set_up(within).and_then(|()| store.open(within));
    let empty = opened.map_err(|Unusable { why, .. }| {
        let is_alone = store.cluster.members.len() == 1 && system.is_clustered();
        let advice = if is_alone {
            "\nIt has one node; if it needs a cluster, add --nodes 3"
        } else {
            ""
        };
        anyhow!(
            "the store does not start: {why}{advice}\n{}",
            store.cluster.logs(10).trim_end()
        )
    })?;
    let mut load = Load {
        startup: started.elapsed(),
        ..Load::default()
    };
    if let Some(violation) = workload.check(load.past(), &empty, Durability::Acknowledged) {
        return Err(anyhow!(
            "the store is not empty at its first start, so it may keep its files outside {{data}}: {}",
            violation.text
        ));
    }
    for step in workload.steps() {
        if !load.perform(step, &mut store, system, workload)? {
            break;
        }
    }
    store.cluster.kill()?;
    let traces = store.cluster.take_traces();
    ensure!(
        traces.iter().all(Trace::is_complete),
        "a node wrote more than {LIMIT_MIB} MiB during the load, which is the most that can be recorded; configure \
         the store with smaller or sparse files"
    );
    Ok(Recording { traces, dirs, load })
}

impl Load {
    fn past(&self) -> Past<'_> {
        Past {
            writes: &self.writes,
            acknowledged: self.acknowledged.len(),
            results: &self.results,
        }
    }

    /// Performs one step. Returns whether the load can continue.
    fn perform(
        &mut self,
        step: Step,
        store: &mut Store<'_>,
        system: &SystemSpec,
        workload: &dyn Workload,
    ) -> Result<bool> {
        if matches!(step, Step::Reopen | Step::Kill) && workload.own_reads().is_none() {
            self.require_readable(store, system, workload)?;
        }
        match step {
            Step::Write(write) => self.write(write, store),
            Step::Maintain => {
                if let Outcome::Fail { error } | Outcome::Info { error } =
                    store.write(&Invocation::new("maintain", "", Value::Nil))
                {
                    self.failure = Some(format!("`maintain` failed: {error}"));
                } else if !system.is_embedded() {
                    std::thread::sleep(BACKGROUND);
                }
            }
            Step::Reopen => {
                return store
                    .cluster
                    .shut_down()
                    .and_then(|()| self.restart(store, system, workload));
            }
            Step::Kill => {
                return store
                    .cluster
                    .kill()
                    .and_then(|()| self.restart(store, system, workload));
            }
        }
        Ok(self.failure.is_none())
    }

    /// Reads the running store. If it fails before any crash, every later failure would be blamed on the wrong cause.
    fn require_readable(
        &self,
        store: &mut Store<'_>,
        system: &SystemSpec,
        workload: &dyn Workload,
    ) -> Result<()> {
        let problem = match store.open(system.ready_within()) {
            Ok(state) => (workload.check(self.past(), &state, Durability::Acknowledged))
                .map(|violation| violation.text),
            Err(Unusable { why, .. }) => Some(why),
        };
        problem.map_or(Ok(()), |problem| {
            Err(anyhow!(
                "the running store does not return what was written, without any fault: {problem}\nIf it cannot hold \
                 strings of 9 KB, set `encode = \"int\"` in [values]. Otherwise check it with `workloads run --nemesis none`"
            ))
        })
    }

    fn write(&mut self, write: Invocation, store: &mut Store<'_>) {
        let (sent, f) = (Instant::now(), write.f);
        match store.write(&write) {
            Outcome::Ok { value, .. } => {
                self.acknowledged.push(Instant::now());
                self.results.push(value.unwrap_or_default());
            }
            Outcome::Info { error } => {
                self.failure = Some(format!("the outcome of a `{f}` is unknown: {error}"));
            }
            Outcome::Fail { error } => {
                return self.note(format!("the store refused a `{f}` of the load: {error}"));
            }
            Outcome::Mismatch { .. } => {
                return self.note(format!("the store refused a `{f}` of the load: mismatch"));
            }
        }
        self.writes.push(write);
        self.sent.push(sent);
    }

    fn note(&mut self, note: String) {
        if !self.notes.contains(&note) {
            self.notes.push(note);
        }
    }

    /// Starts the store again. Later writes can be checked only if it has kept all earlier ones.
    fn restart(
        &mut self,
        store: &mut Store<'_>,
        system: &SystemSpec,
        workload: &dyn Workload,
    ) -> Result<bool> {
        let started = Instant::now();
        store.cluster.start()?;
        let state = match store.open(system.ready_within()) {
            Ok(state) => state,
            Err(Unusable { why, .. }) => {
                self.failure = Some(format!("the store did not start again: {why}"));
                return Ok(false);
            }
        };
        self.startup = self.startup.max(started.elapsed());
        let promise = system.defaults.durability;
        if let Some(violation) = workload.check(self.past(), &state, promise) {
            self.failure = Some(format!("after a restart, {}", violation.text));
            return Ok(false);
        }
        if promise == Durability::Prefix
            && workload
                .check(self.past(), &state, Durability::Acknowledged)
                .is_some()
        {
            self.note(format!(
                "the load ended after {} writes, because a restart lost some of them",
                self.writes.len()
            ));
            return Ok(false);
        }
        Ok(true)
    }
}
