//! Starts one node, or the whole cluster, on a crash state.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Result;
use nemesis::backend::lab::LabHandle;
use nemesis::disk::Image;
use ordeal_cluster::{Boot, Restartable};
use ordeal_judge::ExitLog;
use ordeal_model::Member;
use ordeal_runner::Settings;

use super::oracle::Oracle;
use super::setup::Setup;
use super::{Scene, name};
use crate::command::constant_words;
use crate::subject::{Place, with_quote};
use crate::system::SystemSubject;
use crate::workload::{CheckFailure, Symptom, Violation};

const NO_START: &str = "does not open";
const POLL: Duration = Duration::from_millis(30);
/// A node has read its files once it is asleep at this many polls in a row.
const IDLE_POLLS: u32 = 4;
/// A node that exits is started again, since it may have lacked its peers. It fails at this many exits.
const EXITS: u32 = 3;

pub(super) struct ClusterState<'a> {
    pub(super) data: Vec<Image>,
    /// The nodes' other files.
    pub(super) dirs: &'a [Image],
    pub(super) scene: Scene,
    /// How long the first start of the cluster took.
    pub(super) startup: Duration,
}

impl ClusterState<'_> {
    /// How long a start may take before it is suspect.
    fn limit(&self) -> Duration {
        self.startup * 3 + Duration::from_secs(3)
    }
}

/// How long a check waits for a failure to go away.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Patience {
    Brief,
    /// As long as a run would. A finding requires this.
    Full,
}

/// One thread's copy of the cluster.
pub(super) struct Restarter<'a> {
    cluster: Restartable,
    handle: &'a LabHandle,
    pub(super) config: &'a Settings,
    oracle: Oracle<'a>,
    /// Whether the nodes that started first served without the late ones, in the last check.
    pub(super) served_early: bool,
    /// The node whose exit failed the last check.
    pub(super) exited: Option<usize>,
    /// Whether a node may exit for lack of its peers.
    pub(super) needs_peers: bool,
}

impl<'a> Restarter<'a> {
    pub(super) fn new(subject: &SystemSubject, setup: &'a Setup, (dir, handle): Place<'a>) -> Result<Self> {
        Ok(Self {
            cluster: subject.restartable(dir, setup.config.timeout)?,
            handle,
            config: &setup.config,
            oracle: Oracle::new(&setup.config, dir)?,
            served_early: false,
            exited: None,
            needs_peers: true,
        })
    }

    /// Starts only the node of the scene. Returns how it exits, if it does so before it falls asleep.
    pub(super) fn screen(&mut self, state: &ClusterState<'_>) -> Result<Option<Violation>> {
        let node = state.scene.node;
        let mut data = Vec::from_iter(state.data.iter().map(Image::emptied));
        data[node] = state.data[node].clone();
        self.restore(state.dirs, &data, &[node])?;
        let (deadline, mut idle) = (Instant::now() + state.limit(), 0);
        let exit = loop {
            std::thread::sleep(POLL);
            idle = if self.cluster.lab()?.is_busy(&name(node)) {
                0
            } else {
                idle + 1
            };
            let exit = self.cluster.exit_of(node).map(|it| exit_violation(NO_START, it));
            if exit.is_some() || idle >= IDLE_POLLS || Instant::now() > deadline {
                break exit;
            }
        };
        self.cluster.kill()?;
        Ok(exit)
    }

    /// Starts the cluster, and returns how it breaks its promise.
    pub(super) fn check(
        &mut self,
        state: &ClusterState<'_>,
        patience: Patience,
    ) -> Result<Option<Violation>> {
        let scene = &state.scene;
        let present = Vec::from_iter((0..self.cluster.nodes()).filter(|it| scene.absent != Some(*it)));
        let early = Vec::from_iter(present.iter().copied().filter(|it| !scene.late.contains(it)));
        self.restore(state.dirs, &state.data, &early)?;
        self.oracle.expect(&scene.history)?;
        let (members, deadline) = (self.members(&early, scene), Instant::now() + state.limit());
        (self.served_early, self.exited) = (false, None);
        while !scene.late.is_empty() && !self.served_early && Instant::now() < deadline {
            if early.iter().any(|it| self.cluster.exit_of(*it).is_some()) {
                break;
            }
            std::thread::sleep(POLL);
            self.served_early = self.oracle.serves(&self.cluster.client, &members);
        }
        scene
            .late
            .iter()
            .try_for_each(|it| self.cluster.start_node(*it))?;
        let mut violation = self.await_recovery(state, &present, patience);
        if matches!(violation, Ok(None)) && scene.further_writes > 0 {
            let members = self.members(&present, scene);
            (self.oracle).write_more(&self.cluster.client, &members, scene.further_writes);
            self.exited = present
                .iter()
                .copied()
                .find(|it| self.cluster.exit_of(*it).is_some());
            violation = match self.exited.and_then(|it| self.cluster.exit_of(it)) {
                Some(exit) => Ok(Some(exit_violation(
                    "opens, but fails under further writes",
                    exit,
                ))),
                None => self.await_recovery(state, &present, patience),
            };
        }
        self.cluster.kill()?;
        violation
    }

    /// Repeats the oracle's check until it passes, or a failure has lasted long enough.
    fn await_recovery(
        &mut self,
        state: &ClusterState<'_>,
        present: &[usize],
        patience: Patience,
    ) -> Result<Option<Violation>> {
        let (began, members) = (Instant::now(), self.members(present, &state.scene));
        // How long the nodes may fail to serve, may return wrong data, and may exit for lack of their peers.
        let (limit, grace, gathering) = match patience {
            Patience::Brief => {
                let grace = self.oracle.grace(state.limit()) / 4 + self.oracle.settle();
                (state.limit(), grace, state.startup)
            }
            Patience::Full => {
                let limit = self.config.least_recovery_limit().max(state.limit());
                (
                    limit,
                    self.oracle.grace(limit) + self.oracle.settle(),
                    state.limit(),
                )
            }
        };
        let (mut exits, mut wrong_since) = (vec![0; self.cluster.nodes()], None);
        loop {
            let objection = self.oracle.objection(&self.cluster.client, &members)?;
            let is_wrong = objection
                .as_ref()
                .is_some_and(|it| it.symptom != Symptom::DoesNotOpen);
            wrong_since = wrong_since.or(Some(Instant::now())).filter(|_| is_wrong);
            if wrong_since.is_some_and(|it| it.elapsed() >= grace) {
                return Ok(objection);
            }
            let mut have_exited = false;
            for place in present {
                if let Some(exit) = self.cluster.exit_of(*place) {
                    exits[*place] += 1;
                    if exits[*place] >= EXITS && (!self.needs_peers || began.elapsed() > gathering) {
                        self.exited = Some(*place);
                        return Ok(Some(exit_violation(NO_START, exit)));
                    }
                    have_exited = true;
                    self.cluster.start_node(*place)?;
                }
            }
            if objection.is_none() && !have_exited || !is_wrong && began.elapsed() > limit {
                return Ok(objection);
            }
            std::thread::sleep((began.elapsed() / 8).clamp(POLL, POLL * 10));
        }
    }

    /// Gives all nodes their files, and starts those in `first`.
    fn restore(&mut self, dirs: &[Image], data: &[Image], first: &[usize]) -> Result<()> {
        self.cluster
            .start_on(self.handle, dirs, data, Boot::Deferred, None)?;
        first.iter().try_for_each(|it| self.cluster.start_node(*it))
    }

    /// Those of `places` that serve clients, beginning with the node of the scene.
    fn members(&self, places: &[usize], scene: &Scene) -> Vec<Member> {
        let mut members = self.cluster.members.clone();
        members.retain(|member| places.iter().any(|it| name(*it) == member.id));
        members.sort_by_key(|member| member.id != name(scene.node));
        members
    }

    pub(super) fn log(&self, lines: usize) -> String {
        ordeal_model::redact(&self.cluster.logs(lines))
    }
}

fn exit_violation(what: &str, (how, log): (String, &Path)) -> Violation {
    let line = ExitLog::read(log).and_then(ExitLog::line).unwrap_or_default();
    let text = format!("the store {what}: {}", with_quote(how, log));
    Violation {
        check: Some(CheckFailure {
            status: "exited".to_owned(),
            words: constant_words(&line, None),
            line,
        }),
        ..Violation::new(Symptom::DoesNotOpen, text)
    }
}
