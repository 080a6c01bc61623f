//! Starts and stops the kvnode and etcd processes of a benchmark.

use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, bail};
use hyper::Method;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};

use super::load::Http;
use crate::client::Client;
use crate::env::{clock, fs, net};

/// How long a cluster may take to have a leader.
const READY: Duration = Duration::from_secs(15);
/// How often to poll for a leader.
const POLL: Duration = Duration::from_millis(50);
/// How often to poll for readiness, which is being timed.
const FAST_POLL: Duration = Duration::from_millis(2);
/// Clock ticks per second in the CPU times that Linux reports.
const TICKS: u64 = 100;

pub(super) struct Servers {
    commands: Vec<Command>,
    children: Vec<Child>,
    /// The index of the last known leader.
    leader: usize,
    /// Each node's client port.
    ports: Vec<u16>,
    folder: PathBuf,
    /// The kvnodes, as `--cluster` lists them.
    members: String,
}

impl Servers {
    fn new(ports: Vec<u16>, folder: &Path) -> Servers {
        Servers {
            commands: Vec::new(),
            children: Vec::new(),
            leader: 0,
            ports,
            folder: folder.to_owned(),
            members: String::new(),
        }
    }

    /// Starts three nodes of this executable and waits for a leader.
    pub(super) async fn kvnode(folder: &Path) -> anyhow::Result<Servers> {
        let mut servers = Servers::kvnodes(folder, 3)?;
        servers.find_leader().await?;
        Ok(servers)
    }

    /// Starts `count` nodes of this executable, without waiting for them.
    pub(super) fn kvnodes(folder: &Path, count: usize) -> anyhow::Result<Servers> {
        Servers::of_program(&this_program()?, folder, 1..=count)
    }

    /// Starts up to three nodes of `program`, without waiting for them. Each is named `n` plus its number.
    pub(super) fn of_program(
        program: &Path,
        folder: &Path,
        numbers: RangeInclusive<usize>,
    ) -> anyhow::Result<Servers> {
        let (http, raft) = ports()?;
        let member =
            |(node, number): (usize, usize)| format!("n{number}=127.0.0.1:{}:{}", http[node], raft[node]);
        let members: Vec<String> = numbers.clone().enumerate().map(member).collect();
        let mut servers = Servers::new(http, folder);
        servers.members = members.join(",");
        for (node, number) in numbers.enumerate() {
            let mut command = Command::new(program);
            command.args(["--node", &format!("n{number}"), "--cluster", &servers.members]);
            command.arg("--data-dir").arg(servers.data(node));
            let child = quiet(&mut command).spawn();
            let child = child.with_context(|| format!("cannot start {}", program.display()))?;
            servers.commands.push(command);
            servers.children.push(child);
        }
        Ok(servers)
    }

    /// Waits for a leader and returns its index.
    pub(super) async fn find_leader(&mut self) -> anyhow::Result<usize> {
        let leads = |port| async move {
            let status = ask(port, Method::GET, "/status", None).await?;
            Some(status["role"] == "leader")
        };
        self.leader = leader(&self.ports, leads).await?;
        Ok(self.leader)
    }

    /// Where a kvnode keeps its data.
    pub(super) fn data(&self, node: usize) -> PathBuf {
        self.folder.join(format!("kvnode-{}", node + 1))
    }

    /// A node's client address.
    pub(super) fn address(&self, node: usize) -> String {
        format!("127.0.0.1:{}", self.ports[node])
    }

    /// Kills a node with SIGKILL.
    pub(super) fn kill(&mut self, node: usize) -> anyhow::Result<()> {
        self.children[node].kill().context("cannot kill the node")?;
        self.children[node].wait().context("the node did not exit")?;
        Ok(())
    }

    /// Sends a node a signal.
    pub(super) fn signal(&self, node: usize, signal: Signal) -> anyhow::Result<()> {
        let pid = Pid::from_raw(self.children[node].id().try_into()?);
        kill(pid, signal).with_context(|| format!("cannot send {signal} to n{}", node + 1))
    }

    /// The kvnodes' term.
    pub(super) async fn term(&self) -> anyhow::Result<u64> {
        let mut terms = Vec::new();
        for &port in &self.ports {
            let status = ask(port, Method::GET, "/status", None).await;
            terms.extend(status.and_then(|status| status["term"].as_u64()));
        }
        terms.into_iter().max().context("no node reported its term")
    }

    /// Restarts a killed node and waits until it is ready.
    pub(super) async fn start(&mut self, node: usize) -> anyhow::Result<()> {
        self.children[node] = quiet(&mut self.commands[node])
            .spawn()
            .context("cannot start kvnode")?;
        self.ready(node).await
    }

    /// Waits until a kvnode says that it is ready.
    pub(super) async fn ready(&mut self, node: usize) -> anyhow::Result<()> {
        let deadline = clock::now() + READY;
        while !is_ready(self.ports[node]).await {
            if let Some(status) = self.children[node].try_wait()? {
                bail!("n{} exited before it was ready: {status}", node + 1);
            }
            if clock::now() >= deadline {
                bail!("n{} was not ready within {READY:?}", node + 1);
            }
            clock::sleep(FAST_POLL).await;
        }
        Ok(())
    }

    /// Starts a three-node etcd cluster.
    pub(super) async fn etcd(program: &Path, folder: &Path) -> anyhow::Result<Servers> {
        let (client, peer) = ports()?;
        let members: Vec<String> = (0..3)
            .map(|n| format!("n{}=http://127.0.0.1:{}", n + 1, peer[n]))
            .collect();
        let mut servers = Servers::new(client.clone(), folder);
        for n in 0..3 {
            let (client, peer) = (
                format!("http://127.0.0.1:{}", client[n]),
                format!("http://127.0.0.1:{}", peer[n]),
            );
            let mut command = Command::new(program);
            command
                .args(["--name", &format!("n{}", n + 1), "--data-dir"])
                .arg(folder.join(format!("etcd-{n}")))
                .args(["--listen-client-urls", &client])
                .args(["--advertise-client-urls", &client])
                .args(["--listen-peer-urls", &peer])
                .args(["--initial-advertise-peer-urls", &peer])
                .args(["--initial-cluster", &members.join(",")]);
            let child = quiet(&mut command).spawn();
            servers
                .children
                .push(child.with_context(|| format!("cannot start {}", program.display()))?);
        }
        let leader = leader(&client, |port| async move {
            let status = ask(port, Method::POST, "/v3/maintenance/status", Some(json!({}))).await?;
            Some(status["leader"].is_string() && status["leader"] == status["header"]["member_id"])
        });
        servers.leader = leader.await?;
        Ok(servers)
    }

    pub(super) fn members(&self) -> &str {
        &self.members
    }

    pub(super) fn leader(&self) -> usize {
        self.leader
    }

    /// The leader's client address.
    pub(super) fn leader_address(&self) -> String {
        self.address(self.leader)
    }

    /// The processor time that each node has used.
    pub(super) fn cpu(&self) -> Vec<Duration> {
        let ticks = self.children.iter().map(|child| {
            let stat = fs::read_if_there(Path::new(&format!("/proc/{}/stat", child.id()))).ok()??;
            let stat = String::from_utf8_lossy(&stat).into_owned();
            // Count fields from the end of the process name, which may contain any character.
            let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
            Some(fields.get(11)?.parse::<u64>().ok()? + fields.get(12)?.parse::<u64>().ok()?)
        });
        ticks
            .map(|ticks| Duration::from_millis(ticks.unwrap_or(0) * 1000 / TICKS))
            .collect()
    }

    /// The largest resident set size among the nodes, in MB.
    pub(super) fn memory_mb(&self) -> u64 {
        let resident = self.children.iter().filter_map(|child| {
            let status = fs::read_if_there(Path::new(&format!("/proc/{}/status", child.id()))).ok()??;
            let status = String::from_utf8_lossy(&status).into_owned();
            let line = status.lines().find(|line| line.starts_with("VmRSS:"))?;
            line.split_whitespace().nth(1)?.parse::<u64>().ok()
        });
        resident.max().unwrap_or(0) / 1024
    }
}

impl Drop for Servers {
    fn drop(&mut self) {
        for child in &mut self.children {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

fn quiet(command: &mut Command) -> &mut Command {
    command
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
}

pub(super) fn this_program() -> anyhow::Result<PathBuf> {
    std::env::current_exe().context("cannot find the kvnode executable")
}

/// The first line that a program prints for `--version`.
pub(super) fn version(program: &Path) -> anyhow::Result<String> {
    let output = Command::new(program)
        .arg("--version")
        .stdin(Stdio::null())
        .output();
    let output = output.with_context(|| format!("cannot start {}", program.display()))?;
    let text = String::from_utf8_lossy(&output.stdout);
    Ok(text.lines().next().unwrap_or_default().to_owned())
}

/// Different free ports for three nodes: those for clients, and those for peers.
fn ports() -> anyhow::Result<(Vec<u16>, Vec<u16>)> {
    let mut ports = Vec::new();
    while ports.len() < 6 {
        let port = net::free_port(0).context("no free port")?;
        if !ports.contains(&port) {
            ports.push(port);
        }
    }
    let peers = ports.split_off(3);
    Ok((ports, peers))
}

async fn leader<F: Future<Output = Option<bool>>>(
    ports: &[u16],
    leads: impl Fn(u16) -> F,
) -> anyhow::Result<usize> {
    let deadline = clock::now() + READY;
    while clock::now() < deadline {
        for (node, &port) in ports.iter().enumerate() {
            if leads(port).await == Some(true) {
                return Ok(node);
            }
        }
        clock::sleep(POLL).await;
    }
    bail!("no leader within {READY:?}")
}

async fn is_ready(port: u16) -> bool {
    let mut node = match Http::open(&format!("127.0.0.1:{port}")).await {
        Ok(node) => node,
        Err(_) => return false,
    };
    let asked = clock::timeout(Duration::from_secs(1), node.get("/ready".to_owned()));
    matches!(asked.await, Ok(Ok(())))
}

async fn ask(port: u16, method: Method, target: &str, body: Option<Value>) -> Option<Value> {
    let mut client = Client::new(vec![format!("http://127.0.0.1:{port}")]);
    let asked = clock::timeout(Duration::from_secs(1), client.ask(method, target, body.as_ref()));
    Some(asked.await.ok()?.ok()?.body)
}

/// The time from each SIGKILL of the leader to the next write.
pub(super) async fn failovers(rounds: usize, folder: &Path) -> anyhow::Result<Vec<Duration>> {
    let mut servers = Servers::kvnode(folder).await?;
    let mut took = Vec::new();
    for round in 0..rounds {
        let leader = servers.find_leader().await?;
        // A surviving node, which either becomes the leader or waits for the new one.
        let survivor = servers.address((leader + 1 + round % 2) % 3);
        let mut client = Http::open(&survivor).await?;
        client.get("/set?key=failover&value=before".to_owned()).await?;
        let begun = clock::now();
        servers.kill(leader)?;
        while client
            .get(format!("/set?key=failover&value={round}"))
            .await
            .is_err()
        {
            anyhow::ensure!(
                begun.elapsed() < Duration::from_secs(30),
                "no write succeeded within 30 s of killing the leader"
            );
            clock::sleep(Duration::from_millis(1)).await;
        }
        took.push(begun.elapsed());
        servers.start(leader).await?;
    }
    Ok(took)
}
