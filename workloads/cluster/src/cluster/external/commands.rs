//! A fault backend that runs the commands of `[external.commands]`.
//!
//! An exit code of 0 is no evidence that a fault took effect. A killed or paused node must also fail the `[ready]` request,
//! and a cut link the `reach` command. The command that undoes a fault is in the janitor's script before the fault's own
//! command starts.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use nemesis::fault::probe::LinkProbe;
use nemesis::{Ability, Backend, BackendError, Link, LinkMatrix, NodeId, NodeState, Unsupported};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use parking_lot::Mutex;
use tokio::runtime::Handle;

use super::endpoint::Endpoint;
use crate::client::Client;
use crate::cluster::janitor::Janitor;
use crate::cluster::provisioner::StartPlan;
use nemesis::os::shell::quoted;
use ordeal_model::{Bindings, CommandTemplate, FaultCommands, System};

/// How long a command may run.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);
/// A `reach` command that runs this long has not reached its peer.
const REACH_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a node may keep serving after its `kill` or `pause` command has returned.
const TAKES_EFFECT: Duration = Duration::from_secs(5);
/// How long a node must fail `[ready]` without a break to count as down.
const DOWN_FOR: Duration = Duration::from_millis(200);
/// Time between two checks of a condition.
const POLL: Duration = Duration::from_millis(20);
/// The commands and their output, in the run's folder.
const LOG: &str = "commands.log";

/// Whether the commands cover a kind of fault.
pub(super) fn can(commands: &FaultCommands, ability: Ability) -> Result<(), Unsupported> {
    let fix = match ability {
        Ability::Kill if commands.kill.is_some() => return Ok(()),
        Ability::Pause if commands.pause.is_some() => return Ok(()),
        Ability::Partition if commands.cut.is_some() => return Ok(()),
        Ability::Kill => "add `kill` and `start` to [external.commands], or use [external.ssh]",
        Ability::Pause => "add `pause` and `resume` to [external.commands], or use [external.ssh]",
        Ability::Partition => {
            "add `cut`, `restore` and `reach` to [external.commands], or use [external.ssh]"
        }
        _ => "use [external.ssh], or the lab",
    };
    let reason = format!("the system file gives no way to inject {ability} faults");
    Err(Unsupported::new(reason, fix))
}

/// A fault that a command injects, by the positions of its nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Injected {
    Cut(usize, usize),
    Pause(usize),
    Kill(usize),
}

/// What the backend shares with the cluster that owns it.
pub(super) struct Shared {
    /// `None` without commands, and once the run is over.
    janitor: Mutex<Option<Janitor>>,
    observer: OnceLock<(System, Client)>,
}

impl Shared {
    /// Provides the client that sends `[ready]`.
    pub(super) fn observe_with(&self, system: &System, client: &Client) {
        self.observer.get_or_init(|| (system.clone(), client.clone()));
    }

    /// Runs the undo commands that are still due. No fault can be injected afterwards.
    pub(super) fn close(&self) {
        drop(self.janitor.lock().take());
    }
}

/// Injects faults by running commands on this machine.
pub(super) struct CommandBackend {
    commands: FaultCommands,
    nodes: Vec<NodeId>,
    endpoints: Vec<Endpoint>,
    /// The system's params, and `here`.
    params: BTreeMap<String, String>,
    /// How long a node may take to listen after `start`.
    startup: Duration,
    log: PathBuf,
    /// Faults whose command was started and whose undo has not succeeded.
    active: BTreeSet<Injected>,
    shared: Arc<Shared>,
    runtime: Handle,
}

impl CommandBackend {
    pub(super) fn new(
        commands: FaultCommands,
        endpoints: &[Endpoint],
        plan: &StartPlan<'_>,
        runtime: &Handle,
    ) -> Result<Self> {
        let mut params = plan.system.params.clone();
        let here = plan.system.here.clone().unwrap_or_else(|| ".".into());
        params.insert("here".to_owned(), here.display().to_string());
        let janitor =
            (commands != FaultCommands::default()).then(|| Janitor::start(plan.dir.path(), COMMAND_TIMEOUT));
        let backend = Self {
            commands,
            nodes: endpoints.iter().map(Endpoint::node).collect(),
            endpoints: endpoints.to_vec(),
            params,
            startup: plan.system.ready_within(),
            log: plan.dir.join(LOG),
            active: BTreeSet::new(),
            shared: Arc::new(Shared {
                janitor: Mutex::new(janitor.transpose()?),
                observer: OnceLock::new(),
            }),
            runtime: runtime.clone(),
        };
        if plan
            .faults
            .iter()
            .any(|fault| fault.kind.needs() == Ability::Partition)
        {
            backend.check_reach()?;
        }
        Ok(backend)
    }

    pub(super) fn shared(&self) -> Arc<Shared> {
        self.shared.clone()
    }

    /// Checks that `reach` succeeds before any fault. If it always failed, it would confirm every partition.
    fn check_reach(&self) -> Result<()> {
        let good = LinkMatrix::good(&self.nodes);
        let pairs: Vec<_> = good
            .pairs()
            .map(|(from, to, _)| (from.clone(), to.clone()))
            .collect();
        if let Some(probe) = self.probe(&good, &pairs)?.iter().find(|probe| !probe.as_wanted) {
            bail!(
                "[external.commands] `reach` fails from {} to {} before any fault; see {}",
                probe.from,
                probe.to,
                self.log.display()
            );
        }
        Ok(())
    }

    fn place(&self, node: &NodeId) -> Result<usize, BackendError> {
        let place = self.nodes.iter().position(|other| other == node);
        place.ok_or_else(|| BackendError::UnknownNode(node.clone()))
    }

    /// The words of a command, for the node or link of `fault`.
    fn fill(&self, command: Option<&CommandTemplate>, fault: Injected) -> Vec<String> {
        let roles = match fault {
            Injected::Kill(node) | Injected::Pause(node) => vec![(node, ["node", "index", "host", "port"])],
            Injected::Cut(from, to) => vec![
                (from, ["from", "from_index", "from_host", "from_port"]),
                (to, ["to", "to_index", "to_host", "to_port"]),
            ],
        };
        let mut bound = Bindings::of(&self.params);
        for (place, [node, index, host, port]) in roles {
            let endpoint = &self.endpoints[place];
            bound = bound
                .text(node, endpoint.node().as_str())
                .text(index, endpoint.index.to_string())
                .text(host, &endpoint.host)
                .text(port, endpoint.address.port().to_string());
        }
        command
            .into_iter()
            .flatten()
            .map(|word| word.fill(&bound))
            .collect()
    }

    /// The commands that inject and undo a fault.
    fn commands_of(&self, fault: Injected) -> [Vec<String>; 2] {
        let it = &self.commands;
        let pair = match fault {
            Injected::Kill(_) => [&it.kill, &it.start],
            Injected::Pause(_) => [&it.pause, &it.resume],
            Injected::Cut(..) => [&it.cut, &it.restore],
        };
        pair.map(|command| self.fill(command.as_ref(), fault))
    }

    /// Writes the undo commands of the active faults to the janitor's script.
    fn journal(&self) -> Result<()> {
        let directory = std::env::current_dir().context("cannot find the working directory")?;
        let mut script = "# Undoes the faults that were active when the run ended.\nfailed=0\n".to_owned();
        writeln!(script, "cd {} || exit 1", quoted(&directory.to_string_lossy()))?;
        for fault in &self.active {
            let [_, undo] = self.commands_of(*fault);
            let seconds = COMMAND_TIMEOUT.as_secs();
            writeln!(script, "timeout {seconds} {} || failed=1", shell_line(&undo))?;
        }
        script.push_str("exit $failed\n");
        let janitor = self.shared.janitor.lock();
        let janitor = janitor.as_ref().context("the run is over")?;
        janitor.set_script((!self.active.is_empty()).then_some(&script))
    }

    /// A command whose output goes to the log file. A pipe would not do: a node that the command starts would keep it
    /// open.
    fn command(&self, words: &[String]) -> Result<(Command, File)> {
        let (program, args) = words
            .split_first()
            .context("the system file has no such command")?;
        let opened = File::options()
            .create(true)
            .read(true)
            .append(true)
            .open(&self.log);
        let mut log = opened.with_context(|| format!("cannot write {}", self.log.display()))?;
        log.write_all(format!("{} $ {}\n", jiff::Timestamp::now(), shell_line(words)).as_bytes())?;
        let mut command = Command::new(program);
        command
            .args(args)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log.try_clone()?);
        Ok((command, log))
    }

    /// Runs a command that must succeed.
    fn run(&self, words: &[String]) -> Result<()> {
        let (mut command, mut log) = self.command(words)?;
        let begun = log.stream_position()?;
        let mut janitor = self.shared.janitor.lock();
        let status = (janitor.as_mut().context("the run is over")?)
            .supervise(&mut command, |child| wait(child, COMMAND_TIMEOUT))
            .with_context(|| format!("cannot run `{}`", words[0]))?;
        let how = match status {
            Some(status) if status.success() => return Ok(()),
            Some(status) => status.to_string(),
            None => format!("still running after {COMMAND_TIMEOUT:?}"),
        };
        let mut output = Vec::new();
        log.seek(SeekFrom::Start(begun))?;
        log.take(1 << 16).read_to_end(&mut output)?;
        let output = String::from_utf8_lossy(&output);
        let last = output.lines().rfind(|line| !line.trim().is_empty());
        bail!(
            "`{}` failed ({how}): {}",
            shell_line(words),
            ordeal_model::redact(last.unwrap_or("no output"))
        )
    }

    /// Injects a fault unless it is active. One that fails or has no effect is undone at once.
    fn inject(&mut self, fault: Injected) -> Result<()> {
        if !self.active.insert(fault) {
            return Ok(());
        }
        let [words, _] = self.commands_of(fault);
        let injected = self
            .journal()
            .and_then(|()| self.run(&words))
            .and_then(|()| match fault {
                Injected::Kill(node) | Injected::Pause(node) if !self.goes_down(node) => bail!(
                    "`{}` succeeded, but the node still passes [ready] {TAKES_EFFECT:?} later",
                    shell_line(&words)
                ),
                _ => Ok(()),
            });
        if injected.is_err() && self.undo(fault).is_err() && self.is_unharmed(fault) {
            self.active.remove(&fault);
            self.journal()?;
        }
        injected
    }

    /// Undoes a fault if it is active.
    fn undo(&mut self, fault: Injected) -> Result<()> {
        if !self.active.contains(&fault) {
            return Ok(());
        }
        let [_, words] = self.commands_of(fault);
        self.run(&words)?;
        // Wait only until the node accepts connections. [ready] may need a quorum, and the other nodes may not have
        // been restarted yet.
        if let Injected::Kill(node) = fault
            && !eventually(self.startup, || self.endpoints[node].accepts_connections())
        {
            bail!(
                "`{}` succeeded, but {} accepts no connection {:?} later",
                shell_line(&words),
                self.endpoints[node].address,
                self.startup
            );
        }
        self.active.remove(&fault);
        self.journal()
    }

    /// Whether there is nothing to undo, so that a failure of the undo command does not matter.
    fn is_unharmed(&self, fault: Injected) -> bool {
        match fault {
            Injected::Kill(node) | Injected::Pause(node) => self.is_ready(node),
            Injected::Cut(from, to) => self.reaches(from, to).unwrap_or(false),
        }
    }

    fn is_ready(&self, node: usize) -> bool {
        self.shared.observer.get().is_none_or(|(system, client)| {
            let ready = client.is_ready(system, self.endpoints[node].address);
            self.runtime.block_on(ready).is_ok()
        })
    }

    fn goes_down(&self, node: usize) -> bool {
        let mut last_ready = Instant::now();
        eventually(TAKES_EFFECT, || {
            let ready = self.is_ready(node);
            if ready {
                last_ready = Instant::now();
            }
            !ready && last_ready.elapsed() >= DOWN_FOR
        })
    }

    fn reaches(&self, from: usize, to: usize) -> Result<bool> {
        let words = self.fill(self.commands.reach.as_ref(), Injected::Cut(from, to));
        let (mut command, _) = self.command(&words)?;
        let status = (command.process_group(0).spawn())
            .and_then(|child| wait(child, REACH_TIMEOUT))
            .with_context(|| format!("cannot run `{}`", words[0]))?;
        Ok(status.is_some_and(|status| status.success()))
    }

    /// Runs `reach` for these links, all at once.
    fn probe(&self, wanted: &LinkMatrix, links: &[(NodeId, NodeId)]) -> Result<Vec<LinkProbe>> {
        let probe = |(from, to): &(NodeId, NodeId)| -> Result<Option<LinkProbe>> {
            let (sender, receiver) = (self.place(from)?, self.place(to)?);
            let link: Link = *wanted.at(sender, receiver);
            let is_down = |node| self.process_state(node) != NodeState::Running;
            // `reach` needs a reply, so it cannot test a link to or from a node that is down, or an intact link whose
            // reverse direction is cut.
            if is_down(sender) || is_down(receiver) || !link.cut && wanted.at(receiver, sender).cut {
                return Ok(None);
            }
            let arrived = self.reaches(sender, receiver)?;
            Ok(Some(LinkProbe {
                from: from.clone(),
                to: to.clone(),
                wanted: link,
                sent: 1,
                arrived: arrived.into(),
                mean_us: None,
                rate: None,
                stopped: None,
                as_wanted: arrived != link.cut,
            }))
        };
        std::thread::scope(|scope| {
            let threads: Vec<_> = links.iter().map(|link| scope.spawn(|| probe(link))).collect();
            let results = threads
                .into_iter()
                .map(|it| it.join().expect("a probe does not panic"));
            results.filter_map(Result::transpose).collect()
        })
    }

    fn process_state(&self, node: usize) -> NodeState {
        if self.active.contains(&Injected::Kill(node)) {
            NodeState::Dead {
                asked: true,
                status: None,
            }
        } else if self.active.contains(&Injected::Pause(node)) {
            NodeState::Paused
        } else {
            NodeState::Running
        }
    }
}

impl Backend for CommandBackend {
    fn name(&self) -> &'static str {
        "external"
    }

    fn nodes(&self) -> &[NodeId] {
        &self.nodes
    }

    fn can(&self, ability: Ability) -> Result<(), Unsupported> {
        can(&self.commands, ability)
    }

    fn set_links(&mut self, links: &LinkMatrix) -> Result<(), BackendError> {
        let mut result = Ok(());
        for (from, to, link) in links.pairs() {
            let cut = Injected::Cut(self.place(from)?, self.place(to)?);
            // After a failure the remaining links are still restored, but no more are cut.
            let changed = match link.cut {
                true if result.is_ok() => self.inject(cut),
                true => Ok(()),
                false => self.undo(cut),
            };
            result = result.and(changed.map_err(refused(format!("the link from {from} to {to}"))));
        }
        result
    }

    fn probe_links(
        &mut self,
        wanted: &LinkMatrix,
        links: &[(NodeId, NodeId)],
    ) -> Result<Vec<LinkProbe>, BackendError> {
        match self.commands.reach {
            Some(_) => self
                .probe(wanted, links)
                .map_err(refused("probing links".to_owned())),
            None => Ok(Vec::new()),
        }
    }

    fn state(&mut self, node: &NodeId) -> Result<NodeState, BackendError> {
        Ok(self.process_state(self.place(node)?))
    }

    fn kill(&mut self, node: &NodeId) -> Result<(), BackendError> {
        // Resume the node first. While paused, it may not react to the command, and it already fails [ready], so the
        // kill could not be confirmed.
        self.resume(node)?;
        (self.inject(Injected::Kill(self.place(node)?))).map_err(refused(format!("killing {node}")))
    }

    fn start(&mut self, node: &NodeId) -> Result<(), BackendError> {
        (self.undo(Injected::Kill(self.place(node)?))).map_err(refused(format!("starting {node}")))
    }

    fn pause(&mut self, node: &NodeId) -> Result<(), BackendError> {
        (self.inject(Injected::Pause(self.place(node)?))).map_err(refused(format!("pausing {node}")))
    }

    fn resume(&mut self, node: &NodeId) -> Result<(), BackendError> {
        (self.undo(Injected::Pause(self.place(node)?))).map_err(refused(format!("resuming {node}")))
    }
}

fn refused(what: String) -> impl FnOnce(anyhow::Error) -> BackendError {
    move |error| BackendError::Refused {
        what,
        message: format!("{error:#}"),
    }
}

fn shell_line(words: &[String]) -> String {
    let words: Vec<String> = words.iter().map(|word| quoted(word)).collect();
    words.join(" ")
}

/// Whether `condition` becomes true within `timeout`.
fn eventually(timeout: Duration, mut condition: impl FnMut() -> bool) -> bool {
    let deadline = Instant::now() + timeout;
    while !condition() {
        if Instant::now() > deadline {
            return false;
        }
        std::thread::sleep(POLL);
    }
    true
}

/// Waits for the leader of a process group. After `timeout`, kills the group and returns `None`.
fn wait(mut child: Child, timeout: Duration) -> io::Result<Option<ExitStatus>> {
    if eventually(timeout, || !matches!(child.try_wait(), Ok(None))) {
        return child.wait().map(Some);
    }
    killpg(Pid::from_raw(child.id().cast_signed()), Signal::SIGKILL)?;
    child.wait().map(|_| None)
}
