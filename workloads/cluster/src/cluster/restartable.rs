//! A cluster in the lab that has no nemesis, and is started again and again on other data. Each thread can have one.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use nemesis::backend::lab::{Lab, LabHandle, LabOptions, NodeSpec};
use nemesis::disk::{Image, Trace};
use nemesis::{Backend, NodeId, NodeState, ShutdownLog};
use nix::mount::{MntFlags, umount2};
use ordeal_model::{System, embedded};

use super::joining::await_leader;
use super::lab::{DATA, LabSpec, roles, spec, stops};
use super::placeholders::endpoint;
use super::saved::{renewed_files, restore_dir};
use super::shell::{self, Script};
use super::{Member, READY_EVERY, STOPPING, ask_to_stop, binary, programs};
use crate::client::Client;
use crate::client::embedded::{FORKS, python_script};
use crate::client::grpc::Grpc;
use crate::client::program::Programs;

/// What a node's directory holds besides its data and the logs that Ordeal writes.
pub fn other_files(dir: &Path) -> Result<Image> {
    let load = || Image::load(dir, &[DATA, "node.log", "log-sizes.txt", shell::LOG]);
    // Try twice, because a running node may remove a file while its directory is being read.
    Ok(load().or_else(|_| load())?)
}

/// How the nodes are started on their data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Boot {
    /// As a new cluster, with `args.bootstrap` and `args.join`. It needs a new lab, and [`Restartable::start_in_turn`].
    First,
    Restart,
    /// A restart in which the program runs under a fork server.
    Forked,
    /// A restart in which each node waits for [`Restartable::start_node`].
    Deferred,
}

/// What the nodes run, and how one thread reaches them.
pub struct Restartable {
    /// What the nodes will run in the next lab.
    pub specs: Vec<NodeSpec>,
    /// The nodes that serve clients.
    pub members: Vec<Member>,
    pub client: Client,
    after_start: Vec<(NodeId, Script)>,
    allows_extra_key: bool,
    stops: Vec<Vec<String>>,
    /// For each node, the files that replace those of a restored directory.
    pinned: Vec<Vec<(PathBuf, Vec<u8>)>>,
    programs: Option<Arc<Programs>>,
    lab: Option<Lab>,
}

impl Restartable {
    /// Writes the nodes' directories, and starts nothing. Requests time out after `timeout`.
    pub fn new(plan: &LabSpec<'_>, timeout: Duration) -> Result<Self> {
        let (system, nodes) = (plan.start.system, plan.start.nodes);
        let deployment = &system.deployment;
        let mut specs = (0..nodes)
            .map(|place| spec(plan, deployment, place))
            .collect::<Result<Vec<_>>>()?;
        specs.iter_mut().for_each(|spec| spec.forward.clear());
        if system.is_embedded() {
            // Regular maintenance by the host would keep the store from ever starting its own.
            let (args, mut is_the_hosts) = (&mut specs[0].main().args, true);
            args.retain(|word| {
                is_the_hosts &= word != "--";
                !(is_the_hosts && word == "--maintain")
            });
        }
        let member = |place| Member {
            id: NodeId::numbered(place + 1),
            address: endpoint(system, place).ip().to_string(),
            client: endpoint(system, place),
            host: None,
            log: None,
        };
        let members: Vec<Member> = (0..nodes)
            .filter(|place| deployment.serves_clients(*place))
            .map(member)
            .collect();
        let programs = programs::prepare(system, &members, plan.start.dir, None)?;
        let grpc = system
            .rpcs()
            .next()
            .map(|_| Grpc::new(binary::drivers()?, system))
            .transpose()?;
        let client = match &programs {
            Some(programs) => Client::of_programs(programs.clone(), system, timeout)?.of_worker(0),
            None => Client::with_tls(system.driver, system.login.clone(), &system.tls, timeout)?
                .with_grpc(grpc.as_ref()),
        };
        let roles = roles(plan, deployment)?;
        Ok(Self {
            specs,
            members,
            client,
            after_start: roles.after_start.into_inner(),
            allows_extra_key: roles.allows_extra_key,
            stops: stops(plan)?,
            programs,
            pinned: vec![Vec::new(); nodes],
            lab: None,
        })
    }

    /// Starts the nodes for the first time, on disks that each record up to `limit` bytes. From then on, the cluster
    /// belongs to the calling thread.
    pub fn start_recording(&mut self, handle: &LabHandle, limit: u64) -> Result<()> {
        let handle = handle.isolate_thread(&[]).context("cannot create namespaces")?;
        self.start_lab(handle, Boot::First, Some(limit))
    }

    /// Starts the deferred nodes of a new cluster, each once the node before it is ready and there is a leader. A node
    /// that never becomes ready is left for the caller to report.
    pub async fn start_in_turn(&self, system: &System) -> Result<()> {
        if !system.node.in_turn() {
            return Ok(());
        }
        let lab = self.lab()?;
        for (previous, node) in lab.nodes().iter().zip(&lab.nodes()[1..]) {
            let deadline = Instant::now() + system.ready_within();
            if let Some(member) = self.members.iter().find(|member| member.id == *previous) {
                while self.client.is_ready(system, member.client).await.is_err() && Instant::now() < deadline
                {
                    if matches!(lab.state(previous)?, NodeState::Dead { .. }) {
                        return Ok(());
                    }
                    tokio::time::sleep(READY_EVERY).await;
                }
            }
            await_leader(system, &self.client, &self.members, self.allows_extra_key).await;
            lab.backend().start(node)?;
        }
        Ok(())
    }

    /// What each node's directory holds besides its data and its log.
    pub fn load_dirs(&self) -> Result<Vec<Image>> {
        self.dirs().iter().map(|dir| other_files(dir)).collect()
    }

    fn start_lab(&mut self, handle: LabHandle, boot: Boot, record_limit: Option<u64>) -> Result<()> {
        let mut specs = self.specs.clone();
        for spec in &mut specs {
            spec.disk.record_limit = record_limit;
            if boot != Boot::First {
                spec.start_as_restarted();
                spec.is_deferred = boot == Boot::Deferred;
            }
        }
        let options = LabOptions {
            simulated_disks: record_limit.is_some(),
            ..LabOptions::default()
        };
        self.lab = Some(Lab::start(handle, &options, specs)?);
        Ok(())
    }

    pub fn lab(&self) -> Result<&Lab> {
        self.lab.as_ref().context("the nodes have not been started")
    }

    /// Runs the `after_start` commands, each until it succeeds.
    pub async fn run_after_start(&self, within: Duration) -> Result<()> {
        for (node, script) in &self.after_start {
            let deadline = Instant::now() + within;
            while let Err(why) = script.run(within).await {
                if Instant::now() > deadline {
                    bail!("`after_start` of node {node} did not succeed within {within:?}: {why}");
                }
                tokio::time::sleep(READY_EVERY).await;
            }
        }
        Ok(())
    }

    /// Takes the file-system calls that each node's disk has recorded.
    pub fn take_traces(&self) -> Vec<Trace> {
        let lab = self.lab.iter();
        lab.flat_map(|lab| lab.nodes().iter().filter_map(|node| lab.take_trace(node)))
            .collect()
    }

    /// Makes [`Self::start_on`] keep each node's files with these `names` as they are now.
    pub fn pin(&mut self, names: &[String]) -> Result<()> {
        let each = self.specs.iter().map(|spec| renewed_files(spec, names));
        self.pinned = each.collect::<Result<_>>()?;
        Ok(())
    }

    /// Removes the lab of [`Self::start_on`], with its directories and the client's connections to it.
    pub fn discard_lab(&mut self) -> Result<()> {
        if let Some(lab) = self.lab.take() {
            lab.stop();
            self.client.restart_workers();
            self.client = self.client.afresh()?;
            self.dirs()
                .iter()
                .try_for_each(|dir| umount2(dir, MntFlags::MNT_DETACH))?;
        }
        Ok(())
    }

    /// Whether the store is embedded in a program that a fork server can run.
    pub fn can_fork(&self) -> bool {
        let args = &self.specs[0].commands.versions[0][0].args;
        let program = args
            .iter()
            .position(|word| word == "--")
            .map(|place| &args[place + 1..]);
        args.first().is_some_and(|first| first == embedded::HOST) && program.and_then(python_script).is_some()
    }

    /// Replaces the nodes' data. No process may have it open.
    pub fn replace_data(&self, data: &[Image]) -> Result<()> {
        let mut each = self.specs.iter().zip(data);
        each.try_for_each(|(spec, data)| data.save(&spec.data))
            .context("cannot write a state of the disk to memory")
    }

    /// Starts each node with its entry of `dirs` as its directory and its entry of `data` as its data.
    ///
    /// If there is no lab, the calling thread gets one whose directories are in memory. With `record_limit`, that lab's
    /// disks record their calls.
    pub fn start_on(
        &mut self,
        handle: &LabHandle,
        dirs: &[Image],
        data: &[Image],
        boot: Boot,
        record_limit: Option<u64>,
    ) -> Result<()> {
        self.kill()?;
        let handle = self.lab.is_none().then(|| handle.isolate_thread(&self.dirs()));
        let handle = handle.transpose().context("cannot create namespaces")?;
        self.specs
            .iter_mut()
            .for_each(|spec| spec.commands.prepare.clear());
        for ((spec, dir), pinned) in self.specs.iter().zip(dirs).zip(&self.pinned) {
            restore_dir(spec, dir, pinned)?;
            if boot == Boot::Forked {
                std::fs::write(spec.dir.join(FORKS), "")?;
            }
        }
        self.replace_data(data)?;
        match handle {
            Some(handle) => self.start_lab(handle, boot, record_limit),
            None if boot == Boot::Deferred => self
                .client
                .afresh()
                .map(|it| self.client = it)
                .map_err(Into::into),
            None => self.start(),
        }
    }

    pub fn start_node(&self, place: usize) -> Result<()> {
        Ok(self.lab()?.backend().start(&self.specs[place].id)?)
    }

    /// Starts the nodes again. The client gets new connections.
    pub fn start(&mut self) -> Result<()> {
        self.client = self.client.afresh()?;
        (self.lab.iter())
            .try_for_each(|lab| lab.nodes().iter().try_for_each(|node| lab.backend().start(node)))?;
        Ok(())
    }

    pub fn kill(&self) -> Result<()> {
        (self.lab.iter())
            .try_for_each(|lab| lab.nodes().iter().try_for_each(|node| lab.backend().kill(node)))?;
        Ok(())
    }

    /// Asks the nodes to stop, with `stop` of `[node]` and SIGTERM. Returns the [exit](Self::exit) of the first that may
    /// have crashed as it did so. `read_log` classifies what a log has gained since it had the given size.
    pub fn shut_down(&self, read_log: impl Fn(&Path, u64) -> ShutdownLog) -> Option<(String, &Path)> {
        let lab = self.lab.as_ref()?;
        let size_of = |node| lab.log(node)?.metadata().ok().map(|it| it.len());
        let sizes = Vec::from_iter(self.specs.iter().map(|spec| size_of(&spec.id)));
        ask_to_stop(&self.stops);
        lab.nodes().iter().for_each(|node| lab.terminate(node, STOPPING));
        (0..self.nodes()).find_map(|place| {
            let node = &self.specs[place].id;
            let Ok(NodeState::Dead { status, .. }) = lab.state(node) else {
                return None;
            };
            let log = read_log(lab.log(node)?, sizes[place].unwrap_or_default());
            let has_failed = log.is_crash(status) || log.is_suspect(status);
            self.exit_of(place).filter(|_| has_failed)
        })
    }

    /// How the first node that has exited did so, and the path of its log.
    pub fn exit(&self) -> Option<(String, &Path)> {
        (0..self.nodes()).find_map(|place| self.exit_of(place))
    }

    /// Like [`Self::exit`], for one node.
    pub fn exit_of(&self, place: usize) -> Option<(String, &Path)> {
        let (lab, node) = (self.lab.as_ref()?, &self.specs[place].id);
        let Ok(NodeState::Dead { status, .. }) = lab.state(node) else {
            return None;
        };
        let who = if lab.nodes().len() == 1 {
            "it".to_owned()
        } else {
            format!("node {node}")
        };
        let how = status.map(|status| format!(" with {status}")).unwrap_or_default();
        Some((format!("{who} exited{how}"), lab.log(node)?))
    }

    /// The last lines of each node's log.
    pub fn logs(&self, lines: usize) -> String {
        let of = |lab: &Lab, node: &NodeId| -> String {
            lab.log_tail(node, lines)
                .iter()
                .map(|line| format!("{node} | {line}\n"))
                .collect()
        };
        self.lab
            .iter()
            .flat_map(|lab| lab.nodes().iter().map(move |node| of(lab, node)))
            .collect()
    }

    pub fn nodes(&self) -> usize {
        self.specs.len()
    }

    fn dirs(&self) -> Vec<PathBuf> {
        self.specs.iter().map(|spec| spec.dir.clone()).collect()
    }
}

impl Drop for Restartable {
    fn drop(&mut self) {
        self.lab.iter().for_each(Lab::stop);
        self.programs.iter().for_each(|programs| programs.stop());
    }
}
