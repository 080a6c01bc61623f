//! Link faults through the kernel: iptables cuts and drops; tc delays, duplicates, corrupts, reorders and throttles.
//!
//! The docker and ssh backends always use these, and the lab can use them instead of its switch. A node's
//! rules are installed in its own network namespace: incoming packets are dropped at `INPUT` ([`chain`]), and
//! outgoing packets are degraded at its device ([`queues`]). Both match only the nodes' addresses, so clients
//! are unaffected. Installing is idempotent, and leaves no rules behind when all links are good.

mod chain;
mod queues;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;
use std::net::Ipv4Addr;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use parking_lot::Mutex;

use crate::backend::Unsupported;
use crate::fault::Ability;
use crate::fault::link::{Link, LinkMatrix};
use crate::fault::node::NodeId;
use crate::fault::probe::LinkProbe;
use crate::os::namespace::Namespace;

pub(crate) use chain::{CHAIN, Count, Counting, counts};
pub(crate) use queues::ROOT;

/// Runs administrative commands in a node's network namespace.
pub(crate) trait Shell {
    /// Runs a command to completion and returns its output.
    ///
    /// # Errors
    /// If it could not be run, or failed. The error includes its message.
    fn run(&self, command: &[&str], input: Option<&str>) -> std::io::Result<String>;

    /// The remote TCP port of our own connection, if we reach the node over its network. The rules never
    /// block it, since we could not remove them otherwise.
    fn entrance(&self) -> Option<u16> {
        None
    }
}

/// The addresses of each node: a node may have one in each of several networks.
pub(crate) type Addresses = BTreeMap<NodeId, Vec<Ipv4Addr>>;

/// Installs the rules for all links to and from one node.
pub(crate) fn lay(
    shell: &impl Shell,
    node: &NodeId,
    links: &LinkMatrix,
    addresses: &Addresses,
    counting: Counting,
) -> std::io::Result<()> {
    let peers = |pick: &dyn Fn(&NodeId) -> Option<Link>| -> Vec<(Ipv4Addr, Link)> {
        let others = addresses.iter().filter(|(other, _)| *other != node);
        others
            .filter_map(|(other, addresses)| Some((addresses, pick(other)?)))
            .flat_map(|(addresses, link)| addresses.iter().map(move |address| (*address, link)))
            .collect()
    };
    let incoming = peers(&|other| links.get(other, node).copied());
    let sent = peers(&|other| links.get(node, other).copied());
    chain::lay(shell, &incoming, counting)?;
    queues::lay(shell, &sent)
}

/// Runs `work` on all `places` concurrently, and returns the results in order.
pub(crate) fn everywhere<P: Send, T: Send>(
    places: impl IntoIterator<Item = P>,
    work: impl Fn(P) -> T + Sync,
) -> Vec<T> {
    let work = &work;
    std::thread::scope(|scope| {
        let places = places.into_iter();
        let all: Vec<_> = places.map(|place| scope.spawn(move || work(place))).collect();
        let done = all.into_iter().map(|thread| {
            thread
                .join()
                .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        });
        done.collect()
    })
}

/// Adds the receivers' drop counts to the probes of cut links. A cut is confirmed only if packets were
/// dropped.
pub(crate) fn count_in(
    probes: &mut [LinkProbe],
    addresses: &Addresses,
    counts_of: impl Fn(&NodeId) -> std::io::Result<BTreeMap<Ipv4Addr, Count>> + Sync,
) -> std::io::Result<()> {
    let receivers: BTreeSet<&NodeId> = probes
        .iter()
        .filter_map(|probe| probe.wanted.cut.then_some(&probe.to))
        .collect();
    let of_each = everywhere(receivers.iter().copied(), counts_of);
    let known: BTreeMap<NodeId, BTreeMap<Ipv4Addr, Count>> = receivers
        .into_iter()
        .cloned()
        .zip(of_each)
        .map(|(node, counts)| Ok((node, counts?)))
        .collect::<std::io::Result<_>>()?;
    for probe in probes.iter_mut().filter(|probe| probe.wanted.cut) {
        let of = |address: &Ipv4Addr| known[&probe.to].get(address).map_or(0, |count| count.stopped);
        let stopped = addresses
            .get(&probe.from)
            .map_or(0, |addresses| addresses.iter().map(of).sum());
        probe.stopped = Some(stopped);
        probe.as_wanted &= stopped > 0;
    }
    Ok(())
}

/// The link faults that the local kernel supports, detected by trying them in a temporary network namespace.
#[derive(Debug, Default)]
pub(crate) struct Means {
    tried: Mutex<BTreeMap<Ability, Result<(), Unsupported>>>,
}

impl Means {
    /// Checks that the kernel supports this kind of link fault.
    ///
    /// # Errors
    /// The reason why it does not, with a fix.
    pub(crate) fn can(&self, ability: Ability) -> Result<(), Unsupported> {
        self.once(ability, || in_spare_network(|| try_out(&Here, ability)))
    }

    /// The result of `trial`, which runs only the first time that `ability` is asked for.
    pub(crate) fn once(
        &self,
        ability: Ability,
        trial: impl FnOnce() -> Result<(), Unsupported>,
    ) -> Result<(), Unsupported> {
        self.tried.lock().entry(ability).or_insert_with(trial).clone()
    }
}

/// Checks that this kernel can duplicate packets on one link of a node while another link of that node
/// is degraded differently.
pub(crate) fn can_mix_duplication() -> Result<(), Unsupported> {
    in_spare_network(|| try_mixed_duplication(&Here))
}

fn try_mixed_duplication(shell: &impl Shell) -> Result<(), Unsupported> {
    try_out(shell, Ability::Links)?;
    let link = queues::sample(Ability::Links);
    let other = Link { delay: None, ..link };
    queues::try_on_loopback(shell, [link, other]).map_err(|error| queues::no_mixed_duplication(&error))
}

fn in_spare_network(trial: impl FnOnce() -> Result<(), Unsupported> + Send) -> Result<(), Unsupported> {
    let tried = Namespace::new(|| Ok(trial()));
    match tried {
        Ok((_, outcome)) => outcome,
        Err(error) => Err(Unsupported::new(
            format!("cannot create a network namespace to test it in ({error})"),
            "run it with sudo, or run the cluster in the lab",
        )),
    }
}

/// Tries a kind of link fault on the loopback device of an otherwise unused network namespace.
pub(crate) fn try_out(shell: &impl Shell, ability: Ability) -> Result<(), Unsupported> {
    let shape = |link: &Link| queues::try_on_loopback(shell, [*link; 2]);
    let cut = |link: Link| chain::lay(shell, &[(Ipv4Addr::new(192, 0, 2, 1), link)], Counting::Stopped);
    match ability {
        Ability::Partition => cut(Link::CUT).map_err(|error| no_iptables(&error)),
        Ability::Loss => cut(queues::sample(Ability::Loss)).map_err(|error| {
            Unsupported::new(
                format!("iptables cannot drop packets at random ({error})"),
                "use a kernel with xt_statistic (modprobe xt_statistic), or the lab's switch",
            )
        }),
        Ability::Bandwidth => shape(&queues::sample(Ability::Bandwidth)).map_err(|error| {
            Unsupported::new(
                format!("tc cannot limit bandwidth ({error})"),
                "use a kernel with sch_htb and cls_u32 (modprobe sch_htb cls_u32), or the lab's switch",
            )
        }),
        _ => shape(&queues::sample(Ability::Links)).map_err(|error| {
            Unsupported::new(
                format!(
                    "this kernel has no netem, so packets cannot be delayed, duplicated or reordered ({error})"
                ),
                "use a kernel with sch_netem (modprobe sch_netem), or the lab's switch",
            )
        }),
    }
}

fn no_iptables(error: &std::io::Error) -> Unsupported {
    if error.kind() == std::io::ErrorKind::NotFound {
        return Unsupported::new(
            "iptables-restore is not installed",
            "run: sudo apt-get install iptables",
        );
    }
    Unsupported::new(
        format!("iptables does not work ({error})"),
        "use a kernel with nf_tables or ip_tables (modprobe ip_tables), or the lab's switch",
    )
}

/// The network namespace of the calling thread.
pub(crate) struct Here;

impl Shell for Here {
    fn run(&self, command: &[&str], input: Option<&str>) -> std::io::Result<String> {
        spawn(command, input)
    }
}

impl Shell for Namespace {
    fn run(&self, command: &[&str], input: Option<&str>) -> std::io::Result<String> {
        self.inside(|| spawn(command, input))
    }
}

fn spawn(command: &[&str], input: Option<&str>) -> std::io::Result<String> {
    // Administrative tools are often not on a user's PATH.
    let path = std::env::var("PATH").unwrap_or_default() + ":/usr/sbin:/sbin";
    let mut child = Command::new(command[0]);
    child
        .args(&command[1..])
        .env("PATH", path)
        .stdin(if input.is_some() {
            Stdio::piped()
        } else {
            Stdio::null()
        })
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    // SAFETY: between fork and exec only system calls are made, no memory is
    // allocated and no lock is taken.
    unsafe { child.pre_exec(keep_capabilities) };
    let mut child = child.spawn()?;
    if let (Some(input), Some(mut stdin)) = (input, child.stdin.take()) {
        // If the command exits without reading its input, its standard error explains why.
        let _ = stdin.write_all(input.as_bytes());
    }
    let output = child.wait_with_output()?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let message = String::from_utf8_lossy(&output.stderr).trim().replace('\n', "; ");
    Err(std::io::Error::other(format!("{}: {message}", command.join(" "))))
}

/// Lets the program that is about to be executed inherit this process's network capabilities. An unprivileged
/// user has them in a user namespace, but would lose them on exec because its uid there is not 0.
fn keep_capabilities() -> std::io::Result<()> {
    use nix::libc;
    #[repr(C)]
    struct Header {
        version: u32,
        pid: i32,
    }
    const VERSION_3: u32 = 0x2008_0522;
    const CAP_NET_ADMIN: u32 = 12;
    const CAP_NET_RAW: u32 = 13;
    const RAISE: libc::c_ulong = 2;
    let header = Header {
        version: VERSION_3,
        pid: 0,
    };
    // Effective, permitted, inheritable; the low words first, then the high ones.
    let mut sets = [[0u32; 3]; 2];
    // SAFETY: both pointers refer to memory of the size that version 3 requires.
    if unsafe { libc::syscall(libc::SYS_capget, &raw const header, sets.as_mut_ptr()) } != 0 {
        return Ok(());
    }
    let wanted = (1 << CAP_NET_ADMIN) | (1 << CAP_NET_RAW);
    sets[0][2] |= sets[0][1] & wanted;
    // SAFETY: as above, and the kernel only reads. If it refuses, the program fails with its own error
    // message.
    unsafe {
        libc::syscall(libc::SYS_capset, &raw const header, sets.as_ptr());
        for capability in [CAP_NET_ADMIN, CAP_NET_RAW] {
            libc::prctl(libc::PR_CAP_AMBIENT, RAISE, libc::c_ulong::from(capability), 0, 0);
        }
    }
    Ok(())
}

#[cfg(test)]
pub(crate) mod tests {

    use super::*;

    /// A mock shell that records its commands, and fails those that contain the word `lacks`.
    pub(crate) struct MockShell {
        pub(crate) lacks: &'static str,
        mixes_duplication: bool,
        ran: Mutex<Vec<String>>,
    }

    impl MockShell {
        pub(crate) fn lacking(lacks: &'static str) -> MockShell {
            MockShell {
                lacks,
                mixes_duplication: true,
                ran: Mutex::default(),
            }
        }

        /// A machine whose kernel refuses a duplicating netem beside another netem.
        pub(crate) fn refusing_mixed_duplication() -> MockShell {
            MockShell {
                mixes_duplication: false,
                ..MockShell::lacking("no such word")
            }
        }

        /// The commands run since the last call, with their input.
        pub(crate) fn ran(&self) -> String {
            std::mem::take(&mut *self.ran.lock()).concat()
        }
    }

    impl Shell for MockShell {
        fn run(&self, command: &[&str], input: Option<&str>) -> std::io::Result<String> {
            let line = format!("$ {}\n{}", command.join(" "), input.unwrap_or_default());
            self.ran.lock().push(line.clone());
            if line.contains(self.lacks) {
                return Err(std::io::Error::other("Error: Specified qdisc kind is unknown."));
            }
            if !self.mixes_duplication && line.contains("duplicate") && line.matches("netem").count() > 1 {
                let message = "Error: netem: cannot mix duplicating netems with other netems in tree.";
                return Err(std::io::Error::other(message));
            }
            Ok(match command {
                ["ip", ..] => "10.0.0.2 dev eth0 src 10.0.0.1 uid 0\n".to_owned(),
                ["tc", "qdisc", "show"] => "qdisc noqueue 0: dev eth0 root refcnt 2\n".to_owned(),
                _ => String::new(),
            })
        }
    }

    #[test]
    fn a_kernel_without_netem_is_detected_and_reported() {
        let shell = MockShell::lacking("netem");
        let why = try_out(&shell, Ability::Links).expect_err("there is no netem");
        assert_eq!(
            why.to_string(),
            "this kernel has no netem, so packets cannot be delayed, duplicated or reordered \
             (Error: Specified qdisc kind is unknown.); \
             use a kernel with sch_netem (modprobe sch_netem), or the lab's switch"
        );
        let ran = shell.ran();
        assert!(ran.contains("netem limit 100000 delay 1000us 0us reorder 10% duplicate 10% corrupt 10%"));
        assert!(
            ran.ends_with("$ tc qdisc del dev lo root\n"),
            "nothing is left of the trial: {ran}"
        );
        // The other faults are still supported.
        for ability in [Ability::Partition, Ability::Loss, Ability::Bandwidth] {
            assert_eq!(try_out(&shell, ability), Ok(()), "{ability}");
        }
        let shell = MockShell::lacking("statistic");
        let why = try_out(&shell, Ability::Loss).expect_err("there is no xt_statistic");
        assert!(why.mend.contains("modprobe xt_statistic"), "{why}");
        assert_eq!(try_out(&shell, Ability::Links), Ok(()));
    }

    #[test]
    fn a_kernel_that_cannot_mix_duplicating_netems_is_detected_and_keeps_its_other_faults() {
        let shell = MockShell::refusing_mixed_duplication();
        assert_eq!(try_out(&shell, Ability::Links), Ok(()));
        let why = try_mixed_duplication(&shell).expect_err("two netems");
        assert!(
            why.reason.starts_with("this kernel refuses a duplicating netem"),
            "{why}"
        );
        assert_eq!(try_mixed_duplication(&MockShell::lacking("no such word")), Ok(()));
    }

    #[test]
    fn everywhere_returns_results_in_input_order() {
        assert_eq!(everywhere([3, 1, 2], |place| place * 10), [30, 10, 20]);
    }
}
