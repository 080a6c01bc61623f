//! Starts one node alone on a crash state, or the whole cluster.

use std::time::{Duration, Instant};

use anyhow::Result;
use nemesis::backend::lab::LabHandle;
use nemesis::disk::Image;
use ordeal_cluster::{Boot, Exerciser, Restartable};
use ordeal_judge::crash_state::{Failure, Violation};
use ordeal_model::{Doubt, DoubtKind, Outcome, Owner, abridged};
use ordeal_runner::{Settings, exerciser};
use tokio::runtime::Runtime;

use super::setup::Setup;
use super::state::{ClusterState, Patience};
use super::trial::{Trials, Tried};
use super::{name, sequences};
use crate::explore::LOG_LINES;
use crate::subject::{Place, logged_assertion, with_quote};
use crate::system::SystemSubject;

const POLL: Duration = Duration::from_millis(30);
/// A node has read its files once it is asleep at this many polls in a row.
const IDLE_POLLS: u32 = 4;

/// What shows that a node which starts alone has got as far as its files.
#[derive(Clone, Copy, Default)]
pub(super) struct Opening {
    /// How long it took to change a file in the recording.
    pub(super) after: Duration,
    /// Whether it becomes ready without its peers.
    pub(super) is_ready: bool,
}

/// One thread's copy of the cluster.
pub(super) struct Restarter<'a> {
    cluster: Restartable,
    handle: &'a LabHandle,
    pub(super) config: &'a Settings,
    trials: &'a Trials<'a>,
    runtime: Runtime,
    /// Set for the workload `exercise`, whose states are only started and dumped.
    exerciser: Option<Exerciser>,
}

impl<'a> Restarter<'a> {
    pub(super) fn new(
        subject: &SystemSubject,
        setup: &'a Setup,
        (dir, handle): Place<'a>,
        trials: &'a Trials<'a>,
    ) -> Result<Self> {
        Ok(Self {
            cluster: subject.restartable(dir, setup.config.timeout)?,
            handle,
            config: &setup.config,
            trials,
            runtime: tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()?,
            exerciser: exerciser(&setup.config, dir)?,
        })
    }

    /// Starts only the node of the scene. Returns how it fails before it has opened its files and fallen asleep.
    pub(super) fn screen(&mut self, state: &ClusterState<'_>, opening: Opening) -> Result<Option<Violation>> {
        let node = state.scene.node;
        self.start_alone(state)?;
        let began = Instant::now();
        let mut idle = 0;
        while idle < IDLE_POLLS && began.elapsed() < state.limit() && self.cluster.exit_of(node).is_none() {
            std::thread::sleep(POLL);
            let has_opened = began.elapsed() > opening.after && (!opening.is_ready || self.is_ready(node));
            let is_idle = has_opened && !self.cluster.lab()?.is_busy(&name(node));
            idle = if is_idle { idle + 1 } else { 0 };
        }
        let violation = self
            .exit_of(node)
            .or_else(|| Violation::of(logged_assertion(&self.cluster, &self.config.system)?));
        self.cluster.kill()?;
        Ok(violation)
    }

    /// Whether the node of the scene becomes ready alone, about as soon as the cluster did.
    pub(super) fn is_ready_alone(&mut self, state: &ClusterState<'_>) -> Result<bool> {
        self.start_alone(state)?;
        let deadline = Instant::now() + state.startup * 3 / 2;
        while !self.is_ready(state.scene.node) && Instant::now() < deadline {
            std::thread::sleep(POLL);
        }
        let is_ready = self.is_ready(state.scene.node);
        self.cluster.kill()?;
        Ok(is_ready)
    }

    /// Starts the cluster, and returns how it breaks its promise.
    pub(super) fn check(&mut self, state: &ClusterState<'_>, patience: Patience) -> Result<Tried> {
        if self.exerciser.is_none() {
            return self.trials.run(state, patience);
        }
        let present = Vec::from_iter((0..self.cluster.nodes()).filter(|it| state.scene.absent != Some(*it)));
        self.restore(state.dirs, &state.data, &present)?;
        let mut tried = self.await_dumps(state, &present, patience)?;
        tried.log = ordeal_model::redact(&self.cluster.logs(LOG_LINES));
        self.cluster.kill()?;
        Ok(tried)
    }

    /// Repeats the dumps of `exercise` until they are right, a node exits, or the time is up.
    fn await_dumps(&self, state: &ClusterState<'_>, present: &[usize], patience: Patience) -> Result<Tried> {
        let limit = match patience {
            Patience::Brief => state.limit(),
            Patience::Full => self.config.least_recovery_limit().max(state.limit()),
        };
        let began = Instant::now();
        let expected = sequences::expected_dumps(&state.scene.history)?;
        let mut tried = Tried::default();
        loop {
            tried.violation = present.iter().find_map(|it| self.wrong_dump(*it, &expected));
            tried.exited = present
                .iter()
                .copied()
                .find(|it| self.cluster.exit_of(*it).is_some());
            if let Some(node) = tried.exited {
                tried.violation = self.exit_of(node);
                return Ok(tried);
            }
            if tried.violation.is_none() {
                let doubt = expected.iter().find_map(|it| self.refusal(it, present, limit));
                tried.judged.assessment.add_doubts(doubt);
                return Ok(tried);
            }
            if began.elapsed() > limit + sequences::settle(self.config) {
                return Ok(tried);
            }
            std::thread::sleep((began.elapsed() / 8).clamp(POLL, POLL * 10));
        }
    }

    /// Repeats an accepted sequence, each time on new keys, until the store accepts it again. Returns a doubt if it has
    /// not done so within `limit`.
    fn refusal(
        &self,
        sequence: &sequences::ExpectedDump,
        present: &[usize],
        limit: Duration,
    ) -> Option<Doubt> {
        let (exerciser, began) = (self.exerciser.as_ref()?, Instant::now());
        let mut members = Vec::from_iter(&self.cluster.members);
        members.retain(|it| present.iter().any(|node| it.id == name(*node)));
        let send = |prefix: &str, text: &str| {
            let mut errors = Vec::new();
            for member in &members {
                match self
                    .runtime
                    .block_on(exerciser.send(&self.cluster.client, member.client, prefix, text))
                {
                    Outcome::Fail { error } | Outcome::Info { error } => {
                        errors.push(format!("{}: {error:.200}", member.id));
                    }
                    _ => return Ok(()),
                }
            }
            Err(format!("`{}` at {}", abridged(text), errors.join("; ")))
        };
        let mut owner = Owner::of(&sequence.prefix)?;
        loop {
            owner.sequence += 1;
            let why = sequence
                .texts()
                .try_for_each(|text| send(&owner.prefix(), text))
                .err()?;
            if began.elapsed() > limit {
                return Some(DoubtKind::Unrecovered.because(format!(
                    "the store keeps refusing a sequence that it had accepted: {why}. It may be full; test it with \
                     `workloads run --workload exercise`"
                )));
            }
            std::thread::sleep((began.elapsed() / 4).max(POLL));
        }
    }

    fn wrong_dump(&self, node: usize, expected: &[sequences::ExpectedDump]) -> Option<Violation> {
        let member = self.cluster.members.iter().find(|it| it.id == name(node))?;
        let unavailable = |why| {
            let node = member.id.to_string();
            Violation::of(Failure::Unavailable { node, why })
        };
        if !self.is_ready(node) {
            return unavailable("is not ready in time".to_owned());
        }
        expected.iter().find_map(|it| {
            let dump = (self.exerciser.as_ref()?).dump_sequence(&self.cluster.client, member, &it.prefix);
            match self.runtime.block_on(dump) {
                Ok(found) => Violation::of(it.seen(&found, member.id.as_str())),
                Err(why) => unavailable(format!("has no dump: {why}")),
            }
        })
    }

    /// A node that serves no clients counts as ready.
    fn is_ready(&self, node: usize) -> bool {
        let member = self.cluster.members.iter().find(|it| it.id == name(node));
        member.is_none_or(|it| {
            let ready = self.cluster.client.is_ready(&self.config.system, it.client);
            self.runtime.block_on(ready).is_ok()
        })
    }

    fn exit_of(&self, node: usize) -> Option<Violation> {
        let (how, log) = self.cluster.exit_of(node)?;
        Violation::of(Failure::of_exit(with_quote(how, log), log))
    }

    fn start_alone(&mut self, state: &ClusterState<'_>) -> Result<()> {
        let node = state.scene.node;
        let mut data = Vec::from_iter(state.data.iter().map(Image::emptied));
        data[node] = state.data[node].clone();
        self.restore(state.dirs, &data, &[node])
    }

    /// Gives all nodes their files, and starts those in `started`.
    fn restore(&mut self, dirs: &[Image], data: &[Image], started: &[usize]) -> Result<()> {
        self.cluster
            .start_on(self.handle, dirs, data, Boot::Deferred, None)?;
        started.iter().try_for_each(|it| self.cluster.start_node(*it))
    }
}
