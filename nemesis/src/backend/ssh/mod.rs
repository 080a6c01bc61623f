//! Backend for a cluster on other machines, reached by ssh. Experimental.
//!
//! Link faults use iptables and tc on the remote machines, with the same chain as in containers. Processes
//! are found, signalled and started with the commands from the cluster file. Nothing is installed, and only a
//! shell runs remotely. The rules match the nodes' addresses, so a user on another machine is never cut off.

mod command;
mod connection;
mod data;
mod pings;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::time::{Duration, Instant};

use rand::SeedableRng;
use rand::rngs::ChaCha8Rng;
use serde::{Deserialize, Serialize};

use crate::backend::linux::damage::{self, DataFile, Wound};
use crate::backend::linux::netfilter::{self, Addresses, Count, Counting};
use crate::backend::linux::prober;
use crate::backend::{Backend, BackendError, Unsupported, await_state, await_state_by};
use crate::fault::link::{Link, LinkMatrix};
use crate::fault::node::{ClusterNode, NodeId, NodeState};
use crate::fault::probe::{LinkProbe, Probe};
use crate::fault::{Ability, Damage};

use crate::os::shell::quoted;
use command::SshCommand;
use connection::{Line, Spare};
use data::DataDir;

/// The interval between checks for machines that have lost their rules.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A script that prints a machine's addresses, separated by whitespace.
const ADDRESSES: &str =
    "ip -o addr show scope global 2>/dev/null | awk '{ sub(\"/.*\", \"\", $4); print $4 }'; true";
/// A script that prints each file's length and path. The length excludes trailing zeros, which are unused
/// preallocated space. For awk, `tr` turns zero bytes into newlines, and newlines into an ordinary character.
const USED: &str = r#"for f; do printf "%s %s\n" "$(tr "\0\n" "\nx" <"$f" | LC_ALL=C awk "{ at += length + 1; if (length) end = at - 1 } END { print end + 0 }")" "$f"; done"#;
/// The polling interval for a remote process.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// How to reach the machines of a cluster and control its nodes. In the commands, `{node}` and `{address}`
/// are substituted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SshCluster {
    /// Additional ssh arguments, for example `["-i", "key", "-p", "2222"]`.
    #[serde(default)]
    pub options: Vec<String>,
    /// The login user. Default: the one in ssh's configuration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The ssh host of each node for which it differs from the node's address.
    #[serde(default)]
    pub hosts: BTreeMap<NodeId, String>,
    /// Run commands through `sudo`, for a user who is not root. It must not ask for a password.
    #[serde(default)]
    pub sudo: bool,
    /// A command that prints the node's pids, if any, for example `pgrep -x etcd`.
    pub pids: String,
    /// A command that starts the node and returns, for example `systemctl start etcd`.
    pub start: String,
    /// The absolute path of the node's data directory. Set it to allow faults that damage or delete the data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data: Option<String>,
}

/// Injects faults into machines over ssh.
#[derive(Debug)]
pub struct SshBackend {
    cluster: SshCluster,
    nodes: Vec<NodeId>,
    addresses: Addresses,
    lines: BTreeMap<NodeId, Line>,
    /// Nodes with an IPv6 address, which the rules do not cover.
    with_ipv6: BTreeSet<NodeId>,
    /// Nodes that we killed.
    asked: BTreeSet<NodeId>,
    /// Each machine's fingerprint when the rules were last installed.
    marks: BTreeMap<NodeId, Mark>,
    last_check: Instant,
    means: netfilter::Means,
}

/// A fingerprint of a machine, for detecting reboots and changes to our rules.
#[derive(Debug, PartialEq, Eq)]
struct Mark {
    /// The boot id, which changes on every boot.
    boot: String,
    /// How many iptables lines and how many qdiscs of ours the machine has.
    ours: String,
}

impl Mark {
    fn of(line: &Line) -> std::io::Result<Mark> {
        let (chain, root) = (netfilter::CHAIN, netfilter::ROOT);
        let printed = line.script(&format!(
            "cat /proc/sys/kernel/random/boot_id; iptables-save -t filter | grep -c {chain}; \
             tc qdisc show 2>/dev/null | grep -c ' {root} '; true"
        ))?;
        let (boot, ours) = printed.split_once('\n').unwrap_or((&printed, ""));
        Ok(Mark {
            boot: boot.to_owned(),
            ours: ours.to_owned(),
        })
    }
}

/// Why a cluster cannot be reached by ssh.
#[derive(Debug, thiserror::Error)]
pub enum SshError {
    /// A node's address is not an IPv4 address, which the rules require.
    #[error(
        "node {node}: {address:?} is not an IPv4 address, which the iptables rules on the other machines require"
    )]
    Address {
        /// The node.
        node: NodeId,
        /// The address in the cluster file.
        address: String,
    },
    /// A machine does not respond, or refuses the connection.
    #[error("cannot reach node {node} with `{command}`: {source}")]
    Unreachable {
        /// The node.
        node: NodeId,
        /// The ssh command line.
        command: String,
        /// The error that ssh reported.
        source: std::io::Error,
    },
}

impl SshBackend {
    /// Connects to every machine. An unreachable one causes only a warning, because the others may need
    /// healing.
    ///
    /// # Errors
    /// If no machine is reachable, or a node has no IPv4 address.
    pub fn connect(cluster: &SshCluster, nodes: &[ClusterNode]) -> Result<SshBackend, SshError> {
        let mut addresses = Addresses::new();
        let mut lines = BTreeMap::new();
        for node in nodes {
            let address = node.address.parse().map_err(|_| SshError::Address {
                node: node.id.clone(),
                address: node.address.clone(),
            })?;
            addresses.insert(node.id.clone(), vec![address]);
            lines.insert(node.id.clone(), Line::new(SshCommand::new(cluster, node)));
        }
        let mut backend = SshBackend {
            cluster: cluster.clone(),
            nodes: nodes.iter().map(|node| node.id.clone()).collect(),
            addresses,
            lines,
            with_ipv6: BTreeSet::new(),
            asked: BTreeSet::new(),
            marks: BTreeMap::new(),
            last_check: Instant::now(),
            means: netfilter::Means::default(),
        };
        let greeted = backend.everywhere(|_, line| line.script(ADDRESSES));
        let (mut reported, mut away) = (Vec::new(), Vec::new());
        for (node, greeted) in nodes.iter().zip(greeted) {
            match greeted {
                Ok(addresses) => reported.push((node.id.clone(), addresses)),
                Err(source) => away.push(SshError::Unreachable {
                    node: node.id.clone(),
                    command: backend.lines[&node.id].command.words.join(" "),
                    source,
                }),
            }
        }
        if reported.is_empty()
            && let Some(error) = away.pop()
        {
            return Err(error);
        }
        away.iter()
            .for_each(|error| crate::complain!("{error}; continuing without this node"));
        backend.learn_addresses(&reported);
        Ok(backend)
    }

    /// Records each machine's unique addresses, since nodes may communicate over any of them. An address that
    /// several machines share, such as a bridge's, cannot connect them and is ignored.
    fn learn_addresses(&mut self, reported: &[(NodeId, String)]) {
        let words = |text: &str| -> Vec<String> { text.split_whitespace().map(str::to_owned).collect() };
        let reported: Vec<(&NodeId, Vec<String>)> =
            reported.iter().map(|(node, text)| (node, words(text))).collect();
        for (node, words) in &reported {
            let is_own = |word: &&String| reported.iter().filter(|(_, all)| all.contains(word)).count() == 1;
            let known = self.addresses.entry((*node).clone()).or_default();
            for word in words.iter().filter(is_own) {
                match word.parse::<IpAddr>() {
                    Ok(IpAddr::V4(address)) if !known.contains(&address) => known.push(address),
                    Ok(IpAddr::V6(_)) => drop(self.with_ipv6.insert((*node).clone())),
                    _ => {}
                }
            }
        }
    }

    /// Runs `work` for all machines concurrently.
    fn everywhere<T: Send>(&self, work: impl Fn(&NodeId, &Line) -> T + Sync) -> Vec<T> {
        netfilter::everywhere(&self.nodes, |node| work(node, &self.lines[node]))
    }

    /// Like `everywhere`, for fallible work. Returns the first failing node's error, as "`what` node n1".
    fn gather<T: Send>(
        &self,
        what: &str,
        work: impl Fn(&NodeId, &Line) -> std::io::Result<T> + Sync,
    ) -> Result<BTreeMap<NodeId, T>, BackendError> {
        let mut all = BTreeMap::new();
        for (node, done) in self.nodes.iter().zip(self.everywhere(work)) {
            let done = done.map_err(BackendError::system(format!("{what} node {node}")))?;
            all.insert(node.clone(), done);
        }
        Ok(all)
    }

    fn line(&self, node: &NodeId) -> Result<&Line, BackendError> {
        self.lines
            .get(node)
            .ok_or_else(|| BackendError::UnknownNode(node.clone()))
    }

    fn filled(&self, text: &str, node: &NodeId) -> String {
        let address = self.addresses.get(node).and_then(|all| all.first());
        let address = address.map(Ipv4Addr::to_string).unwrap_or_default();
        text.replace("{node}", node.as_str())
            .replace("{address}", &address)
    }

    fn signal(
        &mut self,
        node: &NodeId,
        signal: &str,
        done: impl Fn(NodeState) -> bool,
    ) -> Result<(), BackendError> {
        // A process may have exited already, which is not an error. The resulting state is checked below.
        let script = self.for_each_process(node, &format!("kill -{signal} \"$p\" 2>/dev/null"));
        let what = format!("SIG{signal} to node {node}");
        let send = |ssh: &mut SshBackend| {
            let sent = ssh.line(node)?.script(&script);
            sent.map(drop).map_err(BackendError::system(&what))
        };
        send(self)?;
        // Signal again on each poll: a process may have forked just before it was signalled.
        await_state_by(self, node, &what, done, |ssh| {
            std::thread::sleep(POLL_INTERVAL);
            send(ssh)
        })
    }

    /// A script that runs `what` for each of the node's pids, `$p`. It fails if the pids command fails,
    /// except with exit code 1, which `pgrep` returns when it finds nothing.
    fn for_each_process(&self, node: &NodeId, what: &str) -> String {
        let pids = self.filled(&self.cluster.pids, node);
        format!(
            "found=$(exec 2>/dev/null; {pids}\n); code=$?; for p in $found; do {what}; done; \
             [ $code -le 1 ] || {{ echo \"the pids command in cluster.json exited with code $code\"; false; }}"
        )
    }

    fn try_everywhere(&self, ability: Ability) -> Result<(), Unsupported> {
        let tried = self.everywhere(|node, line| {
            netfilter::try_out(&Spare(line), ability)
                .map_err(|why| Unsupported::new(format!("on {node}: {}", why.reason), why.mend))
        });
        tried.into_iter().collect()
    }

    fn data(&self, node: &NodeId) -> Result<DataDir, BackendError> {
        let data = self.cluster.data.as_ref();
        let data = data.ok_or_else(|| BackendError::unsupported("ssh", Ability::Damage, node))?;
        DataDir::examine(self.line(node)?, &self.filled(data, node))
            .map_err(BackendError::system(format!("examining the data of node {node}")))
    }

    /// Refuses an unsafe data directory before any node is killed. Other errors are left to the fault itself.
    fn require_safe_data(&self, data: &str) -> Result<(), Unsupported> {
        let examined = self.everywhere(
            |node, line| match DataDir::examine(line, &self.filled(data, node)) {
                Err(error) if error.kind() == std::io::ErrorKind::InvalidInput => Err(Unsupported::new(
                    format!("on {node}, {error}"),
                    "set `data` to the absolute path of a directory that holds only the node's data",
                )),
                _ => Ok(()),
            },
        );
        examined.into_iter().collect()
    }

    /// What a wipe of `node` deletes and keeps, a line for each.
    pub(crate) fn wipe_lines(&self, node: &NodeId) -> Result<Vec<String>, BackendError> {
        Ok(self.data(node)?.wipe_lines())
    }

    fn counts(&self) -> Result<BTreeMap<NodeId, BTreeMap<Ipv4Addr, Count>>, BackendError> {
        self.gather("reading the iptables counters of", |_, line| {
            netfilter::counts(line)
        })
    }
}

impl Backend for SshBackend {
    fn name(&self) -> &'static str {
        "ssh"
    }

    fn nodes(&self) -> &[NodeId] {
        &self.nodes
    }

    fn can(&self, ability: Ability) -> Result<(), Unsupported> {
        match ability {
            Ability::Kill | Ability::Pause | Ability::Membership => Ok(()),
            Ability::Partition | Ability::Loss | Ability::Bandwidth | Ability::Links
                if let Some((node, other)) =
                    self.with_ipv6.iter().next().zip(self.with_ipv6.iter().nth(1)) =>
            {
                Err(Unsupported::new(
                    format!(
                        "the machines of {node} and {other} also have IPv6 addresses, which would bypass network faults"
                    ),
                    "remove those addresses, or disable IPv6 on the machines",
                ))
            }
            Ability::Partition | Ability::Loss | Ability::Bandwidth | Ability::Links => {
                self.means.once(ability, || self.try_everywhere(ability))
            }
            Ability::Damage if let Some(data) = &self.cluster.data => self.require_safe_data(data),
            Ability::Damage => Err(Unsupported::new(
                "the nodes' data directory is not configured",
                "add \"data\" to the backend in cluster.json",
            )),
            Ability::PowerFailure | Ability::Disk | Ability::Clock => Err(Unsupported::new(
                format!("the ssh backend does not support {ability} faults"),
                "run the cluster in the lab",
            )),
        }
    }

    fn set_links(&mut self, links: &LinkMatrix) -> Result<(), BackendError> {
        // While any link is faulty, count all packets on every machine, because we have no remote socket to
        // receive probes.
        let counting = if links.is_good() {
            Counting::Stopped
        } else {
            Counting::All
        };
        self.gather("installing network rules on the machine of", |node, line| {
            netfilter::lay(line, node, links, &self.addresses, counting)
        })?;
        self.marks.clear();
        if !links.is_good() {
            let marks = self.everywhere(|_, line| Mark::of(line));
            let known = self.nodes.iter().cloned().zip(marks);
            self.marks = known
                .filter_map(|(node, mark)| Some((node, mark.ok()?)))
                .collect();
        }
        self.last_check = Instant::now();
        Ok(())
    }

    fn probe_links(
        &mut self,
        wanted: &LinkMatrix,
        links: &[(NodeId, NodeId)],
    ) -> Result<Vec<LinkProbe>, BackendError> {
        let before = self.counts()?;
        let pings = self.gather("running ping on the machine of", |node, line| {
            let to = links.iter().filter(|(from, to)| from == node && to != node);
            let targets: Vec<(Ipv4Addr, Link)> = to
                .filter_map(|(from, to)| Some((self.addresses.get(to)?[0], *wanted.get(from, to)?)))
                .collect();
            if targets.is_empty() {
                return Ok(BTreeMap::new());
            }
            pings::ping(line, &targets)
        })?;
        let after = self.counts()?;
        let report = |(from, to): &(NodeId, NodeId)| {
            let link = *wanted.get(from, to)?;
            let (source, target) = (self.addresses.get(from)?[0], self.addresses.get(to)?[0]);
            let pings = pings.get(from)?.get(&target).copied().unwrap_or_default();
            let grown = |pick: fn(&Count) -> u64| {
                let of = |counts: &BTreeMap<NodeId, BTreeMap<Ipv4Addr, Count>>| {
                    counts.get(to)?.get(&source).map(pick)
                };
                of(&after).map(|after| after.saturating_sub(of(&before).unwrap_or(0)))
            };
            Some(judge(
                from,
                to,
                &link,
                &pings,
                grown(|c| c.stopped),
                grown(|c| c.passed),
            ))
        };
        Ok(links.iter().filter_map(report).collect())
    }

    fn forgot_links(&mut self) -> bool {
        if self.marks.is_empty() || self.last_check.elapsed() < CHECK_INTERVAL {
            return false;
        }
        self.last_check = Instant::now();
        let marks = self.everywhere(|_, line| Mark::of(line));
        let mut forgot = false;
        for (node, mark) in self.nodes.iter().zip(marks) {
            // Skip an unreachable machine, which may be rebooting.
            if let (Ok(mark), Some(laid)) = (mark, self.marks.get(node))
                && mark != *laid
            {
                let why = if mark.boot == laid.boot {
                    "its rules were changed"
                } else {
                    "it was rebooted"
                };
                tracing::warn!(%node, "reapplying network faults to a machine because {why}");
                forgot = true;
            }
        }
        forgot
    }

    fn state(&mut self, node: &NodeId) -> Result<NodeState, BackendError> {
        let look = "sed -e 's/.*) //' -e 's/ .*//' \"/proc/$p/stat\" 2>/dev/null";
        let script = self.for_each_process(node, look);
        let printed = self
            .line(node)?
            .script(&script)
            .map_err(BackendError::system(format!("reading the state of node {node}")))?;
        let alive: Vec<&str> = printed
            .split_whitespace()
            .filter(|state| !matches!(*state, "Z" | "X"))
            .collect();
        Ok(if alive.is_empty() {
            NodeState::Dead {
                asked: self.asked.contains(node),
                status: None,
            }
        } else if alive.iter().all(|state| matches!(*state, "T" | "t")) {
            NodeState::Paused
        } else {
            NodeState::Running
        })
    }

    fn kill(&mut self, node: &NodeId) -> Result<(), BackendError> {
        if self.state(node)?.is_alive() {
            self.asked.insert(node.clone());
        }
        self.signal(node, "KILL", |state| !state.is_alive())
    }

    fn start(&mut self, node: &NodeId) -> Result<(), BackendError> {
        if self.state(node)?.is_alive() {
            // A supervisor has restarted it already, so its next exit counts as a crash.
            self.asked.remove(node);
            return Ok(());
        }
        let start = self.filled(&self.cluster.start, node);
        // Use a subshell, so that an `exit` or `cd` in the command does not affect our shell.
        let started = self.line(node)?.script(&format!("( {start}\n)"));
        started.map_err(|error| BackendError::Start {
            node: node.clone(),
            why: error.to_string(),
            log: String::new(),
        })?;
        self.asked.remove(node);
        let what = format!("the start of node {node}");
        await_state(self, node, &what, NodeState::is_alive, POLL_INTERVAL)
    }

    fn pause(&mut self, node: &NodeId) -> Result<(), BackendError> {
        self.signal(node, "STOP", |state| state == NodeState::Paused)
    }

    fn resume(&mut self, node: &NodeId) -> Result<(), BackendError> {
        self.signal(node, "CONT", |state| state != NodeState::Paused)
    }

    fn damage(&mut self, node: &NodeId, damage: Damage, seed: u64) -> Result<Probe, BackendError> {
        let find = self.data(node)?.find();
        let line = self.line(node)?;
        let strike = || {
            let listed = line.script(&format!("{find} -type f -exec sh -c '{USED}' sh {{}} +"))?;
            let found: Vec<DataFile> = listed
                .lines()
                .filter_map(|line| line.split_once(' '))
                .filter_map(|(length, path)| {
                    let length = length.parse().ok()?;
                    let path = path.into();
                    Some(DataFile { path, length })
                })
                .collect();
            let mut rng = ChaCha8Rng::seed_from_u64(seed);
            let Some(wounds) = damage::choose(damage, &found, &mut rng) else {
                return Ok((false, damage::NOTHING.to_owned()));
            };
            let mut seen = true;
            for wound in &wounds {
                seen &= strike(line, wound)?;
            }
            Ok((seen, damage::describe(&wounds)))
        };
        let (as_wanted, seen) =
            strike().map_err(BackendError::system(format!("damaging files of node {node}")))?;
        Ok(Probe::trial(node, seen, as_wanted))
    }

    fn wipe(&mut self, node: &NodeId) -> Result<(), BackendError> {
        let find = self.data(node)?.find();
        self.line(node)?
            .script(&format!("{find} -delete"))
            .map(drop)
            .map_err(BackendError::system(format!(
                "wiping the data directory of node {node}"
            )))
    }
}

/// Damages one remote file. Returns whether reading it back confirms the damage.
fn strike(line: &Line, wound: &Wound) -> std::io::Result<bool> {
    match wound {
        Wound::Cut { path, length, .. } => {
            let path = quoted(&path.to_string_lossy());
            let now = line.script(&format!(
                "truncate -s {length} {path} && sync {path} && stat -c %s {path}"
            ))?;
            Ok(now.trim() == length.to_string())
        }
        Wound::Flip { path, offset, bit } => {
            let path = quoted(&path.to_string_lossy());
            let read = || {
                let byte = line.script(&format!("od -An -tu1 -j {offset} -N 1 {path}"))?;
                byte.trim().parse::<u8>().map_err(std::io::Error::other)
            };
            let flipped = read()? ^ (1 << bit);
            line.script(&format!(
                "printf '\\{flipped:03o}' | dd of={path} bs=1 seek={offset} conv=notrunc,fsync status=none"
            ))?;
            Ok(read()? == flipped)
        }
    }
}

/// Builds a link's probe result from ping's round-trip statistics and the receiver's one-way iptables
/// counters.
fn judge(
    from: &NodeId,
    to: &NodeId,
    link: &Link,
    pings: &pings::Pings,
    stopped: Option<u64>,
    passed: Option<u64>,
) -> LinkProbe {
    let sent = pings.sent;
    // `passed` is unknown if the receiver has no chain. All links are then good, so count ping's replies instead.
    let came = passed.map_or(pings.answered, |passed| u32::try_from(passed).unwrap_or(u32::MAX));
    let arrived = if link.cut {
        // Any sent packet that was not counted as dropped is assumed to have arrived.
        sent - u32::try_from(stopped.unwrap_or(0)).unwrap_or(u32::MAX).min(sent)
    } else {
        came.min(sent)
    };
    let shows = prober::is_shown(link.duplicate, sent, u64::from(pings.doubled))
        && prober::is_narrow(link, pings.rate);
    let as_wanted = sent > 0 && shows && prober::behaves(link, sent, arrived, pings.mean, stopped);
    LinkProbe {
        from: from.clone(),
        to: to.clone(),
        wanted: *link,
        sent,
        arrived,
        mean_us: pings
            .mean
            .map(|mean| u64::try_from(mean.as_micros()).unwrap_or(u64::MAX)),
        rate: pings.rate,
        stopped: stopped.filter(|_| !link.is_good()),
        as_wanted,
    }
}
