//! Checks which faults this machine supports, and how to enable the rest.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use nix::errno::Errno;

use crate::backend::Unsupported;
use crate::backend::linux::netfilter::Means;
use crate::fault::Ability;
use crate::os::search_path::path_folders;

/// The flags of `docker run` that allow the whole lab. The dev container has the same.
const CONTAINER_FLAGS: &str = "--security-opt seccomp=unconfined --security-opt apparmor=unconfined \
                               --security-opt systempaths=unconfined --device /dev/net/tun --device /dev/fuse";

/// The machine under examination: the real one, or a mock in tests.
trait Host {
    /// The contents of a file.
    fn read(&self, path: &str) -> Option<String>;
    /// Whether there is such a file.
    fn exists(&self, path: &str) -> bool;
    /// Opens a driver's device file and checks that it is the expected kind of device.
    fn open(&self, path: &str) -> std::io::Result<()>;
    /// Runs a command, and returns its standard error if it fails. `None` if there is no such command.
    fn run(&self, command: &[&str]) -> Option<Result<(), String>>;
    /// Whether the kernel supports this kind of link fault.
    fn links(&self, ability: Ability) -> Result<(), Unsupported>;
    /// Whether the tracer can shift the clock of a process.
    fn shifts_clocks(&self) -> bool;
    /// Whether the kernel accepts a duplicating netem beside another netem.
    fn mixes_duplication(&self) -> Result<(), Unsupported>;
}

/// The local machine.
#[derive(Default)]
struct ThisMachine {
    means: Means,
}

impl Host for ThisMachine {
    fn shifts_clocks(&self) -> bool {
        super::linux::vdso::can_shift_clocks()
    }

    fn read(&self, path: &str) -> Option<String> {
        std::fs::read_to_string(path).ok()
    }

    fn exists(&self, path: &str) -> bool {
        Path::new(path).exists()
    }

    fn open(&self, path: &str) -> std::io::Result<()> {
        use std::os::unix::fs::{FileTypeExt, MetadataExt};
        let opened = std::fs::OpenOptions::new().read(true).write(true).open(path)?;
        let meta = opened.metadata()?;
        // Both drivers are miscellaneous devices, which have major number 10.
        if meta.file_type().is_char_device() && nix::sys::stat::major(meta.rdev()) == 10 {
            Ok(())
        } else {
            Err(std::io::Error::other("not the expected character device"))
        }
    }

    fn run(&self, command: &[&str]) -> Option<Result<(), String>> {
        let output = std::process::Command::new(command[0])
            .args(&command[1..])
            .stdin(std::process::Stdio::null())
            .output()
            .ok()?;
        let stderr = String::from_utf8_lossy(&output.stderr).trim().replace('\n', "; ");
        Some(if output.status.success() {
            Ok(())
        } else {
            Err(stderr)
        })
    }

    fn links(&self, ability: Ability) -> Result<(), Unsupported> {
        self.means.can(ability)
    }

    fn mixes_duplication(&self) -> Result<(), Unsupported> {
        crate::backend::linux::netfilter::can_mix_duplication()
    }
}

/// Capability numbers (linux/capability.h).
const CAP_NET_ADMIN: u32 = 12;
const CAP_SYS_ADMIN: u32 = 21;

/// Whether this process may create namespaces and devices without entering a user namespace.
pub fn can_administer() -> bool {
    administers(&ThisMachine::default())
}

fn administers(here: &impl Host) -> bool {
    let status = here.read("/proc/self/status").unwrap_or_default();
    let held = status.lines().find_map(|line| line.strip_prefix("CapEff:"));
    let held = held
        .and_then(|hex| u64::from_str_radix(hex.trim(), 16).ok())
        .unwrap_or(0);
    [CAP_NET_ADMIN, CAP_SYS_ADMIN]
        .into_iter()
        .all(|capability| held & (1 << capability) != 0)
}

/// A setting of this machine that is known to keep unprivileged users from creating namespaces.
pub fn known_restriction() -> Option<Unsupported> {
    restriction(&ThisMachine::default())
}

fn restriction(here: &impl Host) -> Option<Unsupported> {
    let is = |path: &str, value: &str| here.read(path).is_some_and(|text| text.trim() == value);
    if is("/proc/sys/kernel/apparmor_restrict_unprivileged_userns", "1") {
        return Some(Unsupported::new(
            "AppArmor restricts unprivileged user namespaces (Ubuntu's default)",
            "run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0",
        ));
    }
    if is("/proc/sys/kernel/unprivileged_userns_clone", "0") {
        return Some(Unsupported::new(
            "this kernel disables unprivileged user namespaces",
            "run: sudo sysctl -w kernel.unprivileged_userns_clone=1",
        ));
    }
    let none = |kind: &&str| is(&format!("/proc/sys/user/max_{kind}_namespaces"), "0");
    let kind = ["user", "net", "mnt", "pid"].into_iter().find(none)?;
    Some(Unsupported::new(
        format!("no {kind} namespaces are allowed on this machine"),
        format!("run: sudo sysctl -w user.max_{kind}_namespaces=15000"),
    ))
}

/// Explains why creating namespaces failed with `errno`.
pub fn why_no_namespaces(errno: Errno) -> Unsupported {
    no_namespaces(&ThisMachine::default(), errno)
}

fn no_namespaces(here: &impl Host, errno: Errno) -> Unsupported {
    if let Some(known) = restriction(here) {
        return known;
    }
    match errno {
        Errno::ENOSPC | Errno::EUSERS => Unsupported::new(
            "this machine's namespace limit is reached",
            "run: sudo sysctl -w user.max_user_namespaces=15000 user.max_net_namespaces=15000",
        ),
        Errno::EINVAL => Unsupported::new(
            "this kernel was built without the namespaces that the lab needs",
            "use a kernel with CONFIG_USER_NS, CONFIG_NET_NS and CONFIG_PID_NS, or --cluster docker",
        ),
        _ if in_container(here) => Unsupported::new(
            format!(
                "this container is not allowed to create namespaces ({})",
                errno.desc()
            ),
            container_advice(),
        ),
        _ => Unsupported::new(
            format!("cannot create namespaces ({})", errno.desc()),
            "run as root, or enable unprivileged user namespaces",
        ),
    }
}

fn container_advice() -> String {
    format!("start the container with: docker run {CONTAINER_FLAGS} (or docker run --privileged)")
}

/// Why the lab cannot change the settings of its own network namespaces.
pub(crate) fn why_no_sysctls() -> Unsupported {
    Unsupported::new(
        "/proc/sys is read-only, so the lab cannot route between nodes on localhost",
        container_advice(),
    )
}

/// Docker mounts /proc/sys read-only, and only an administrator may then mount another /proc for the lab.
fn writes_sysctls(here: &impl Host) -> Result<(), Unsupported> {
    let mounts = here.read("/proc/self/mounts").unwrap_or_default();
    if mounts.contains(" /proc/sys proc ro,") && !administers(here) {
        return Err(why_no_sysctls());
    }
    Ok(())
}

fn in_container(here: &impl Host) -> bool {
    let marked = ["/.dockerenv", "/run/.containerenv"]
        .iter()
        .any(|mark| here.exists(mark));
    marked
        || here
            .read("/proc/1/cgroup")
            .is_some_and(|cgroup| cgroup.contains("docker") || cgroup.contains("kubepods"))
}

/// Why the TUN driver cannot be used.
pub(crate) fn why_no_tun(path: &Path, error: &std::io::Error) -> Unsupported {
    why_no_driver("tun", "/dev/net/tun", path, error)
}

/// Why the FUSE driver cannot be used.
pub(crate) fn why_no_fuse(path: &Path, error: &std::io::Error) -> Unsupported {
    why_no_driver("fuse", "/dev/fuse", path, error)
}

fn why_no_driver(module: &str, device: &str, path: &Path, error: &std::io::Error) -> Unsupported {
    let path = path.display();
    match error.kind() {
        ErrorKind::NotFound => Unsupported::new(
            format!("{path} does not exist"),
            format!("run: sudo modprobe {module} (in a container: docker run --device {device})"),
        ),
        ErrorKind::PermissionDenied => Unsupported::new(
            format!("no permission to open {path}"),
            format!("run: sudo chmod 666 {path} (the usual mode)"),
        ),
        _ => Unsupported::new(format!("{path}: {error}"), format!("run: sudo modprobe {module}")),
    }
}

/// Checks that this process can enter containers' network namespaces and install rules there.
///
/// # Errors
/// If it lacks the privileges, or iptables is not installed.
pub fn can_cut_containers() -> Result<(), Unsupported> {
    cuts_containers(&ThisMachine::default())
}

fn cuts_containers(here: &impl Host) -> Result<(), Unsupported> {
    if !administers(here) {
        return Err(Unsupported::new(
            "cutting links between containers requires root",
            "run it with sudo, or run the cluster in the lab",
        ));
    }
    if finds_iptables(here) {
        return Ok(());
    }
    Err(Unsupported::new(
        "iptables-restore is not installed",
        "run: sudo apt-get install iptables",
    ))
}

pub(crate) fn has_iptables() -> bool {
    finds_iptables(&ThisMachine::default())
}

fn finds_iptables(here: &impl Host) -> bool {
    let system = ["/usr/sbin", "/sbin"].map(PathBuf::from);
    let there = |folder: PathBuf| here.exists(&folder.join("iptables-restore").to_string_lossy());
    path_folders().into_iter().chain(system).any(there)
}

/// The result of checking one prerequisite.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct Finding {
    /// What was examined.
    pub what: &'static str,
    /// What it is needed for.
    pub gives: &'static str,
    /// Why it does not work and how to fix it; `None` if it works.
    pub why_not: Option<Unsupported>,
}

/// Examines this machine. It changes nothing.
pub fn examine() -> Vec<Finding> {
    examined(&ThisMachine::default())
}

fn examined(here: &impl Host) -> Vec<Finding> {
    let finding = |what, gives, outcome: Result<(), Unsupported>| Finding {
        what,
        gives,
        why_not: outcome.err(),
    };
    let device = |path: &str, why_not: fn(&Path, &std::io::Error) -> Unsupported| {
        here.open(path).map_err(|error| why_not(Path::new(path), &error))
    };
    vec![
        finding("namespaces", "the lab", makes_namespaces(here)),
        finding(
            "/dev/net/tun",
            "the lab's switch (without it: --net iptables)",
            device("/dev/net/tun", why_no_tun),
        ),
        finding(
            "/dev/fuse",
            "simulated disks in the lab (without it: nemesis damage)",
            device("/dev/fuse", why_no_fuse),
        ),
        finding("/proc/sys", "nodes on localhost in the lab", writes_sysctls(here)),
        finding(
            "ptrace or libfaketime",
            "clock faults in the lab",
            changes_clocks(here),
        ),
        finding("docker", "compose clusters", docker(here)),
        finding(
            "iptables in containers",
            "partitions of compose clusters",
            cuts_containers(here),
        ),
        finding(
            "iptables statistic",
            "packet loss without the lab's switch",
            here.links(Ability::Loss),
        ),
        finding(
            "tc htb",
            "bandwidth limits without the lab's switch",
            here.links(Ability::Bandwidth),
        ),
        finding(
            "tc netem",
            "delay, duplication, reordering without the lab's switch",
            here.links(Ability::Links),
        ),
        finding(
            "tc netem, mixed",
            "duplication combined with other link faults without the lab's switch",
            here.mixes_duplication(),
        ),
        finding("ssh", "clusters on other machines", ssh(here)),
    ]
}

/// Tries to create the lab's namespaces in a child process that exits immediately.
fn makes_namespaces(here: &impl Host) -> Result<(), Unsupported> {
    const PLAIN: [&str; 5] = ["unshare", "--net", "--mount", "--pid", "--fork"];
    let unshare = |more: &[&str]| here.run(&[&PLAIN[..], more, &["true"]].concat());
    let as_user = || unshare(&["--user", "--map-current-user"]);
    if administers(here) && unshare(&[]) == Some(Ok(())) {
        return Ok(());
    }
    match as_user() {
        Some(Ok(())) => Ok(()),
        Some(Err(_)) => Err(no_namespaces(here, Errno::EPERM)),
        None => Err(Unsupported::new(
            "cannot test this because unshare is not installed",
            "run: sudo apt-get install util-linux",
        )),
    }
}

fn changes_clocks(here: &impl Host) -> Result<(), Unsupported> {
    if here.shifts_clocks() {
        return Ok(());
    }
    faketime(here).map(drop)
}

/// Returns the path of libfaketime.
///
/// # Errors
/// If it is not installed.
pub fn find_faketime() -> Result<PathBuf, Unsupported> {
    faketime(&ThisMachine::default())
}

fn faketime(here: &impl Host) -> Result<PathBuf, Unsupported> {
    let folders = [
        "/usr/lib/x86_64-linux-gnu/faketime",
        "/usr/lib/aarch64-linux-gnu/faketime",
        "/usr/lib64/faketime",
        "/usr/lib/faketime",
        "/usr/local/lib/faketime",
    ];
    let found = folders
        .iter()
        .map(|folder| format!("{folder}/libfaketimeMT.so.1"))
        .find(|path| here.exists(path));
    found.map(PathBuf::from).ok_or_else(|| {
        Unsupported::new(
            "clock faults need ptrace on x86-64, or else libfaketime",
            "run: sudo apt-get install libfaketime",
        )
    })
}

fn docker(here: &impl Host) -> Result<(), Unsupported> {
    match here.run(&["docker", "version", "--format", "{{.Server.Version}}"]) {
        Some(Ok(())) => Ok(()),
        Some(Err(message)) => Err(if message.contains("permission denied") {
            Unsupported::new(
                "no permission to use the Docker engine",
                "run: sudo usermod -aG docker $USER, and log in again",
            )
        } else {
            Unsupported::new(message, "run: sudo systemctl start docker")
        }),
        None => Err(Unsupported::new(
            "docker is not installed",
            "install Docker, or use the lab",
        )),
    }
}

fn ssh(here: &impl Host) -> Result<(), Unsupported> {
    match here.run(&["ssh", "-V"]) {
        Some(Ok(())) => Ok(()),
        _ => Err(Unsupported::new(
            "ssh is not installed",
            "run: sudo apt-get install openssh-client",
        )),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;

    /// A mock machine. Initially everything works.
    struct MockMachine {
        files: BTreeMap<String, String>,
        /// Devices that cannot be opened, and why.
        closed: BTreeMap<String, ErrorKind>,
        /// Commands that are not installed. Those in `failing` fail with the given message.
        missing: BTreeSet<&'static str>,
        failing: BTreeMap<&'static str, &'static str>,
    }

    const ROOT: &str = "Name:\tx\nCapEff:\t000001ffffffffff\n";
    const USER: &str = "Name:\tx\nCapEff:\t0000000000000000\n";

    impl MockMachine {
        fn new(status: &str) -> MockMachine {
            let mut machine = MockMachine {
                files: BTreeMap::new(),
                closed: BTreeMap::new(),
                missing: BTreeSet::new(),
                failing: BTreeMap::new(),
            };
            machine.file("/proc/self/status", status);
            machine.file("/usr/sbin/iptables-restore", "");
            machine.file("/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1", "");
            machine
        }

        fn file(&mut self, path: &str, text: &str) {
            self.files.insert(path.to_owned(), text.to_owned());
        }

        /// The failed checks, each with its reason and fix.
        fn lacks(&self) -> Vec<(&'static str, String)> {
            let findings = examined(self).into_iter();
            findings
                .filter_map(|finding| Some((finding.what, finding.why_not?.to_string())))
                .collect()
        }
    }

    impl Host for MockMachine {
        fn shifts_clocks(&self) -> bool {
            false
        }

        fn read(&self, path: &str) -> Option<String> {
            self.files.get(path).cloned()
        }

        fn exists(&self, path: &str) -> bool {
            self.files.contains_key(path)
        }

        fn open(&self, path: &str) -> std::io::Result<()> {
            self.closed.get(path).map_or(Ok(()), |kind| Err((*kind).into()))
        }

        fn run(&self, command: &[&str]) -> Option<Result<(), String>> {
            if self.missing.contains(command[0]) {
                return None;
            }
            // Only root may create namespaces without a user namespace.
            if command[0] == "unshare" && !command.contains(&"--user") && !administers(self) {
                return Some(Err("unshare failed: Operation not permitted".to_owned()));
            }
            let stderr = self.failing.get(command[0]);
            Some(stderr.map_or(Ok(()), |stderr| Err((*stderr).to_owned())))
        }

        fn links(&self, _: Ability) -> Result<(), Unsupported> {
            Ok(())
        }

        fn mixes_duplication(&self) -> Result<(), Unsupported> {
            Ok(())
        }
    }

    #[test]
    fn root_on_a_whole_machine_lacks_nothing() {
        assert_eq!(MockMachine::new(ROOT).lacks(), []);
    }

    #[test]
    fn a_plain_user_with_namespaces_has_all_of_the_lab() {
        let lacks = MockMachine::new(USER).lacks();
        assert_eq!(lacks.len(), 1, "{lacks:?}");
        assert_eq!(
            lacks[0],
            (
                "iptables in containers",
                "cutting links between containers requires root; run it with sudo, or run the cluster in the lab"
                    .to_owned()
            )
        );
    }

    /// The message of the `namespaces` check on a machine that forbids them.
    fn without_namespaces(mut machine: MockMachine) -> String {
        machine
            .failing
            .insert("unshare", "unshare failed: Operation not permitted");
        let lacks = machine.lacks();
        assert_eq!(lacks[0].0, "namespaces", "{lacks:?}");
        lacks[0].1.clone()
    }

    #[test]
    fn settings_that_forbid_namespaces_are_named_with_the_command_that_fixes_them() {
        for (path, value, fix) in [
            (
                "/proc/sys/kernel/apparmor_restrict_unprivileged_userns",
                "1\n",
                "sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0",
            ),
            (
                "/proc/sys/kernel/unprivileged_userns_clone",
                "0\n",
                "sudo sysctl -w kernel.unprivileged_userns_clone=1",
            ),
            (
                "/proc/sys/user/max_net_namespaces",
                "0\n",
                "sudo sysctl -w user.max_net_namespaces=15000",
            ),
        ] {
            let mut machine = MockMachine::new(USER);
            machine.file(path, value);
            let message = without_namespaces(machine);
            assert!(message.ends_with(fix), "{path}: {message}");
        }
        // The same settings with permissive values.
        let mut machine = MockMachine::new(USER);
        machine.file("/proc/sys/kernel/apparmor_restrict_unprivileged_userns", "0\n");
        machine.file("/proc/sys/kernel/unprivileged_userns_clone", "1\n");
        assert!(without_namespaces(machine).contains("run as root"));
    }

    #[test]
    fn root_in_a_container_is_advised_to_run_it_privileged() {
        for mark in ["/.dockerenv", "/run/.containerenv", "/proc/1/cgroup"] {
            let mut machine = MockMachine::new("CapEff:\t00000000a80425fb\n");
            machine.file(mark, "0::/docker/0123\n");
            let message = without_namespaces(machine);
            assert!(message.contains("docker run --privileged"), "{mark}: {message}");
        }
    }

    #[test]
    fn read_only_sysctls_are_reported_unless_the_lab_can_mount_its_own() {
        for (status, is_reported) in [(USER, true), (ROOT, false)] {
            let mut machine = MockMachine::new(status);
            machine.file("/proc/self/mounts", "proc /proc/sys proc ro,nosuid 0 0\n");
            let mut lacks = machine.lacks().into_iter();
            assert_eq!(
                lacks.any(|(_, why)| why.contains("systempaths=unconfined")),
                is_reported
            );
        }
    }

    #[test]
    fn advised_flags_are_those_of_the_dev_container() {
        let file = include_str!("../../../.devcontainer/devcontainer.json");
        let mut file: serde_json::Value = serde_json::from_str(file).expect("JSON");
        let flags: Vec<String> = serde_json::from_value(file["runArgs"].take()).expect("strings");
        let mut machine = MockMachine::new(USER);
        machine.file("/.dockerenv", "");
        let message = without_namespaces(machine);
        assert!(
            message.contains(&format!("docker run {} (or", flags.join(" "))),
            "{message}"
        );
        assert!(include_str!("../../../docs/install.md").contains(CONTAINER_FLAGS));
    }

    #[test]
    fn missing_kernel_support_is_distinguished_from_missing_permission() {
        let machine = MockMachine::new(USER);
        for (errno, expected) in [
            (Errno::ENOSPC, "namespace limit is reached"),
            (Errno::EINVAL, "CONFIG_USER_NS"),
            (Errno::EPERM, "run as root"),
        ] {
            let message = no_namespaces(&machine, errno).to_string();
            assert!(message.contains(expected), "{errno}: {message}");
        }
    }

    #[test]
    fn missing_and_inaccessible_devices_are_distinguished() {
        for (path, gone, closed) in [
            ("/dev/net/tun", "sudo modprobe tun", "sudo chmod 666 /dev/net/tun"),
            ("/dev/fuse", "sudo modprobe fuse", "sudo chmod 666 /dev/fuse"),
        ] {
            for (kind, expected) in [
                (ErrorKind::NotFound, gone),
                (ErrorKind::PermissionDenied, closed),
                (ErrorKind::Other, gone),
            ] {
                let mut machine = MockMachine::new(ROOT);
                machine.closed.insert(path.to_owned(), kind);
                let lacks = machine.lacks();
                assert_eq!((lacks.len(), lacks[0].0), (1, path), "{lacks:?}");
                assert!(lacks[0].1.contains(expected), "{kind}: {lacks:?}");
            }
        }
    }

    #[test]
    fn what_is_not_installed_comes_with_its_package() {
        let mut machine = MockMachine::new(ROOT);
        machine.files.retain(|path, _| path.starts_with("/proc"));
        machine.missing.extend(["docker", "ssh", "unshare"]);
        let reasons: Vec<String> = machine.lacks().into_iter().map(|(_, why)| why).collect();
        let message = reasons.join("\n");
        for expected in [
            "util-linux",
            "libfaketime",
            "install Docker",
            "iptables",
            "openssh-client",
        ] {
            assert!(message.contains(expected), "{expected}: {message}");
        }
    }

    #[test]
    fn a_stopped_engine_is_distinguished_from_an_inaccessible_one() {
        for (stderr, fix) in [
            (
                "Cannot connect to the Docker daemon",
                "sudo systemctl start docker",
            ),
            (
                "permission denied while trying to connect",
                "sudo usermod -aG docker",
            ),
        ] {
            let mut machine = MockMachine::new(ROOT);
            machine.failing.insert("docker", stderr);
            let lacks = machine.lacks();
            assert!(lacks[0].0 == "docker" && lacks[0].1.contains(fix), "{lacks:?}");
        }
    }
}
