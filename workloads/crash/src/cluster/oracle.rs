//! Checks a restarted cluster against its history up to the crash.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use checker::history::{Event, EventKind, History, Nanos, Operation, ProcessId, Value};
use checker::program::Program;
use checker::{CheckOptions, Verdict};
use ordeal_cluster::{Client, Exerciser, states_of};
use ordeal_judge::consistency::Consistency;
use ordeal_model::notation::IS_FINAL;
use ordeal_model::{
    AnyWorkload, Clients, DUMP, Invocation, Member, Outcome, RunDir, WRITE_ONCE, divergences, invocation_of,
};
use ordeal_runner::{Settings, exerciser};
use tokio::runtime::Runtime;

use super::{name, sequences};
use crate::workload::{Symptom, Violation};

/// This many of the latest acknowledged writes are read, and as many of the older ones.
const SAMPLE: usize = 20;
/// The same for the sequences of `exercise`, each of which needs a dump.
const SEQUENCES: usize = 5;
/// The keys that are written before the late nodes start, and after.
pub(super) const PROBES: [&str; 2] = ["probe1", "probe2"];
/// How long a linearizable store may lack a write, although it has a later one. Another of its shards may have that.
const GRACE: Duration = Duration::from_secs(1);
/// How long the replicas get to reach the same index.
const LEVELLING: Duration = Duration::from_millis(300);

pub(super) struct Oracle<'a> {
    config: &'a Settings,
    runtime: Runtime,
    /// The program of a user's workload, once it has been needed.
    program: Option<Program>,
    exerciser: Option<Exerciser>,
    history: Vec<u8>,
    /// The greatest index, time and process in the history.
    last: (u64, u64, u64),
    /// The reads that observe the state. With the built-in load, each has the value that it must return.
    reads: Vec<(Invocation, Value)>,
    /// Whether the last of the [`PROBES`] has been acknowledged.
    has_written: bool,
}

/// Whether the clients' data can be checked. If not, a cluster only has to become ready.
pub(crate) fn checks_data(config: &Settings) -> bool {
    config.own.is_some() || config.workload == AnyWorkload::Sequences || writes_keys(config)
}

/// Whether the load is the built-in one.
fn writes_keys(config: &Settings) -> bool {
    config.workload.built_in() == Some(&WRITE_ONCE)
}

/// The last `count` of `all`, and as many of the earlier ones.
fn sample<T>(all: &[T], count: usize) -> impl Iterator<Item = &T> {
    let (older, latest) = all.split_at(all.len().saturating_sub(count));
    older
        .iter()
        .step_by(older.len().div_ceil(count).max(1))
        .chain(latest)
}

/// Whether the system promises that a read shows every acknowledged write. A dump shows only one replica.
pub(super) fn is_linearizable(config: &Settings) -> bool {
    config.workload != AnyWorkload::Sequences
        && Consistency::named(config.system.defaults.consistency.as_deref())
            .is_ok_and(|it| it == Consistency::Linearizable)
}

fn unavailable(why: &str) -> Violation {
    Violation::new(
        Symptom::DoesNotOpen,
        format!("the cluster does not serve in time: {why}"),
    )
}

impl<'a> Oracle<'a> {
    pub(super) fn new(config: &'a Settings, dir: &RunDir) -> Result<Self> {
        Ok(Self {
            config,
            runtime: tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()?,
            program: None,
            exerciser: exerciser(config, dir)?,
            history: Vec::new(),
            last: (0, 0, 0),
            reads: Vec::new(),
            has_written: false,
        })
    }

    /// How long wrong data must last to be a failure. Where replicas or background work may lag, that is `limit`.
    pub(super) fn grace(&self, limit: Duration) -> Duration {
        if self.config.own.is_none() && is_linearizable(self.config) {
            GRACE
        } else {
            limit
        }
    }

    /// How much longer a dump may lag.
    pub(super) fn settle(&self) -> Duration {
        sequences::settle(self.config) * u32::from(self.exerciser.is_some())
    }

    /// Prepares for a cluster that has crashed after `lines`.
    pub(super) fn expect(&mut self, lines: &[u8]) -> Result<()> {
        (self.history, self.has_written) = (lines.to_vec(), false);
        if !checks_data(self.config) {
            return Ok(());
        }
        let history = History::read(lines, None, &Default::default())?;
        let key = |key: Option<Value>| Some(key?.as_str()?.to_owned());
        if let Some(own) = &self.config.own {
            let times = history
                .operations()
                .map(|it| it.completed_at().unwrap_or(it.invoked_at()));
            let time = times
                .chain(history.nemesis_events().iter().map(|it| it.time))
                .max();
            let process = history.operations().map(|it| it.process().0).max();
            let events = lines.split(|byte| *byte == b'\n').count();
            self.last = (events as u64, time.map_or(0, |it| it.0), process.unwrap_or(0));
            let keys = BTreeSet::from_iter(history.operations().filter_map(|it| key(it.key())));
            let program = self.program.take().map_or_else(|| own.command.start(), Ok)?;
            let reads = self
                .program
                .insert(program)
                .final_operations(&Vec::from_iter(keys))?;
            self.reads = reads
                .into_iter()
                .map(|it| (invocation_of(it), Value::Nil))
                .collect();
            return Ok(());
        }
        let mut acknowledged = Vec::from_iter(history.operations());
        acknowledged
            .retain(|it| matches!(it.f(), "set" | DUMP) && it.outcome() == checker::history::Outcome::Ok);
        if self.exerciser.is_some() {
            let dumps = sample(&acknowledged, SEQUENCES);
            let read =
                |it: &Operation<'_>| Some((Invocation::new(DUMP, key(it.key())?, it.input()), it.output()));
            self.reads = dumps.filter_map(read).collect();
            return Ok(());
        }
        let sample = sample(&acknowledged, SAMPLE).filter_map(|it| Some((key(it.key())?, it.input())));
        let sample = [(PROBES[1].to_owned(), Value::Int(1))].into_iter().chain(sample);
        self.reads = sample
            .map(|(key, value)| (Invocation::new("get", key, Value::Nil), value))
            .collect();
        Ok(())
    }

    /// Whether `members` serve. The built-in load sends a write, so that they settle on one log.
    pub(super) fn serves(&self, client: &Client, members: &[Member]) -> bool {
        match (&self.config.own, self.reads.first()) {
            (Some(_), Some((read, _))) => self.send_to_any(client, members, read).is_ok(),
            _ => self.send_to_any(client, members, &probe(0)).is_ok(),
        }
    }

    /// Sends up to `count` more writes of the built-in load. The store may refuse them.
    pub(super) fn write_more(&self, client: &Client, members: &[Member], count: usize) {
        let write = |number| Invocation::new("set", format!("more{number}"), Value::Int(1));
        let count = count * usize::from(writes_keys(self.config));
        let _ = (0..count).try_for_each(|it| self.send_to_any(client, members, &write(it)).map(drop));
    }

    /// Checks once that `members` are ready, have all acknowledged writes, and agree.
    pub(super) fn objection(&mut self, client: &Client, members: &[Member]) -> Result<Option<Violation>> {
        let system = &self.config.system;
        for member in members {
            if let Err(error) = self.runtime.block_on(client.is_ready(system, member.client)) {
                let error = error.unwrap_or("nothing is listening".to_owned());
                return Ok(Some(unavailable(&format!(
                    "node {} is not ready: {error}",
                    member.id
                ))));
            }
        }
        let violation = match (&self.config.own, &self.exerciser) {
            (Some(_), _) => self.check_rules(client, members)?,
            (_, Some(exerciser)) => self.check_sequences(exerciser, client, members),
            _ if writes_keys(self.config) => self.check_keys(client, members),
            _ => None,
        };
        Ok(violation.or_else(|| {
            let states = self
                .runtime
                .block_on(states_of(members, system, client, LEVELLING));
            let (index, replicas) = divergences(&states).pop()?;
            let replicas = Vec::from_iter(replicas.iter().map(|(node, state)| format!("{node} has {state}")));
            let text = format!("the replicas differ at index {index}: {}", replicas.join(", "));
            Some(Violation::new(Symptom::WrongData, text))
        }))
    }

    /// Reads each key through every node that serves it. A node counts only once it has a write from after the crash.
    fn check_keys(&mut self, client: &Client, members: &[Member]) -> Option<Violation> {
        if !self.has_written {
            if let Err(why) = self.send_to_any(client, members, &probe(1)) {
                return Some(unavailable(&why));
            }
            self.has_written = true;
        }
        for (read, expected) in &self.reads {
            let (mut is_served, mut last_error) = (false, String::new());
            for member in self.served(members) {
                let (began, node) = (Instant::now(), &member.id);
                match self.send(client, member, read) {
                    Ok(found) if found == *expected => is_served = true,
                    Ok(_) if read.key == PROBES[1] => {
                        return Some(unavailable(&format!("node {node} does not catch up")));
                    }
                    Ok(found) => return Some(wrong_value(&read.key, (&found, expected), member)),
                    Err(error) if began.elapsed() >= self.config.timeout => return Some(unavailable(&error)),
                    Err(error) => last_error = error,
                }
            }
            if !is_served {
                return Some(unavailable(&last_error));
            }
        }
        None
    }

    /// Dumps each sequence at every node.
    fn check_sequences(
        &self,
        exerciser: &Exerciser,
        client: &Client,
        members: &[Member],
    ) -> Option<Violation> {
        let mut checks = self
            .reads
            .iter()
            .flat_map(|read| members.iter().map(move |it| (read, it)));
        checks.find_map(|((read, expected), member)| {
            match self
                .runtime
                .block_on(exerciser.dump_sequence(client, member, &read.key))
            {
                Ok(found) => sequences::difference(read, (&found, expected), member.id.as_str()),
                Err(why) => Some(unavailable(&format!(
                    "the dump of node {} failed: {why}",
                    member.id
                ))),
            }
        })
    }

    /// Sends the final operations of a user's workload, and has its program check them.
    fn check_rules(&mut self, client: &Client, members: &[Member]) -> Result<Option<Violation>> {
        let mut lines = self.history.clone();
        for (number, (read, _)) in (1..).zip(&self.reads) {
            let found = match self.send_to_any(client, members, read) {
                Ok(found) => found,
                Err(why) => return Ok(Some(unavailable(&why))),
            };
            for (half, kind, value) in [
                (0, EventKind::Invoke, read.value.clone()),
                (1, EventKind::Ok, found),
            ] {
                let (step, (index, time, process)) = (2 * number + half, self.last);
                let (time, process) = (Nanos(time + step * 1_000_000), ProcessId(process + number));
                let mut event = Event::new(index + step, time, process, kind, read.f, value);
                event.key = (!read.key.is_empty()).then(|| Value::from(read.key.as_str()));
                event.other.insert(IS_FINAL.to_owned(), true.into());
                serde_json::to_writer(&mut lines, &event)?;
                lines.push(b'\n');
            }
        }
        let Some(program) = &mut self.program else {
            return Ok(None);
        };
        let Some(objection) = objection_of(program, &lines)? else {
            return Ok(None);
        };
        if let Some(earlier) = objection_of(program, &self.history)? {
            bail!(
                "the store broke a rule of the workload before any crash state was checked; test it with `workloads run` first: {earlier}"
            );
        }
        let text = format!("the store breaks a rule of the workload: {objection}");
        Ok(Some(Violation::new(Symptom::WrongData, text)))
    }

    /// The members that clients use.
    fn served<'m>(&self, members: &'m [Member]) -> impl Iterator<Item = &'m Member> + use<'m> {
        let uses_all = self.config.system.clients == Clients::All;
        members.iter().filter(move |it| uses_all || it.id == name(0))
    }

    fn send_to_any(
        &self,
        client: &Client,
        members: &[Member],
        operation: &Invocation,
    ) -> Result<Value, String> {
        let first = Err("no node serves clients".to_owned());
        (self.served(members)).fold(first, |result, member| {
            result.or_else(|_| self.send(client, member, operation))
        })
    }

    fn send(&self, client: &Client, member: &Member, operation: &Invocation) -> Result<Value, String> {
        let error = match self
            .runtime
            .block_on(client.invoke(&self.config.system, member.client, operation))
        {
            Outcome::Ok { value, .. } => return Ok(value.unwrap_or_default()),
            Outcome::Fail { error } | Outcome::Info { error } => error,
            Outcome::Mismatch { .. } => "mismatch".to_owned(),
        };
        Err(format!("`{}` failed at node {}: {error}", operation.f, member.id))
    }
}

fn probe(number: usize) -> Invocation {
    Invocation::new("set", PROBES[number], Value::Int(1))
}

fn wrong_value(key: &str, (found, expected): (&Value, &Value), member: &Member) -> Violation {
    let (symptom, what) = match found {
        Value::Nil => (Symptom::LostWrite, "is missing".to_owned()),
        found => (Symptom::WrongData, format!("has the value {}", found.to_json())),
    };
    let (expected, node) = (expected.to_json(), &member.id);
    Violation::new(
        symptom,
        format!("{key} {what} at node {node}, although the write of {expected} was acknowledged"),
    )
}

fn objection_of(program: &mut Program, lines: &[u8]) -> Result<Option<String>> {
    match program
        .check(
            &History::read(lines, None, &Default::default())?,
            &CheckOptions::default(),
        )?
        .verdict
    {
        Verdict::Illegal(found) => Ok(Some(found.sentence)),
        Verdict::Unknown(limit) => bail!("the workload program reached no verdict: {limit}"),
        Verdict::Linearizable(_) => Ok(None),
    }
}
