//! The guest's first process: sets up its files, starts the run, and copies the run's folder out as it grows.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use nix::mount::{MsFlags, mount};
use nix::sys::resource::{Resource, setrlimit};
use serde::{Deserialize, Serialize};

use super::guest::{self, Extent, HEARTBEAT, OUT, STDERR, STDOUT};
use super::writes::Writes;

/// The descriptors that the kernel inherits. The first is also named in `nemesis/kernel/host_user.c`.
pub(super) const INPUTS_FD: i32 = 100;
pub(super) const ORDER_FD: i32 = 101;
pub(super) const OUT_FD: i32 = 102;
/// That of the first of [`Order::mounts`], which is this program.
pub(super) const MOUNTS_FD: i32 = 103;
pub(super) const BIN: &str = "/run/ordeal/bin";
pub(super) const PLAN: &str = "/run/ordeal/plan.json";
const INPUT: &str = "/run/ordeal/input";
/// The folders that start empty, if the host has them.
pub(super) const TEMPORARY: [&str; 3] = ["/run", "/tmp", "/var/tmp"];
pub(super) const STORE: &str = "/run/ordeal/store";
const PRELOAD: &str = "/run/ordeal/preload.so";
/// How often the heartbeat grows, and the history and the logs are copied out, in simulated time.
pub(super) const COPY_EVERY: Duration = Duration::from_millis(250);
/// A larger temporary file of the host stays read-only, to spare the guest's memory.
const LARGEST_COPY: u64 = 64 << 20;
/// The files of /etc that differ between machines with the same software.
const ETC: [(&str, &str); 13] = [
    (
        "passwd",
        "root:x:0:0::/tmp:/bin/sh\nuser:x:1000:1000::/tmp:/bin/sh\nnobody:x:65534:65534::/tmp:/bin/sh\n",
    ),
    ("group", "root:x:0:\nuser:x:1000:\nnogroup:x:65534:\n"),
    ("hosts", "127.0.0.1 localhost guest\n"),
    ("hostname", "guest\n"),
    ("nsswitch.conf", "passwd: files\ngroup: files\nhosts: files\n"),
    ("machine-id", "00000000000000000000000000000001\n"),
    ("ld.so.preload", PRELOAD),
    ("timezone", "UTC\n"),
    ("localtime", ""),
    ("resolv.conf", ""),
    ("host.conf", ""),
    ("gai.conf", ""),
    ("locale.alias", ""),
];

/// Everything that the host tells the guest.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Order {
    pub(super) arguments: Vec<String>,
    pub(super) input: String,
    pub(super) plan: Option<String>,
    pub(super) env: BTreeMap<String, String>,
    pub(super) directory: PathBuf,
    /// Where the guest sees each of the files and folders that the host passes.
    pub(super) mounts: Vec<PathBuf>,
}

/// The path of a descriptor of the kernel, while the guest still sees the host's /proc.
pub(super) fn passed(fd: i32) -> String {
    format!("/proc/self/fd/{fd}")
}

/// Returns only outside a guest.
pub fn serve() -> Result<()> {
    if std::process::id() == 1 {
        guest::power_off(guest::require_kernel().and_then(|()| run()));
    }
    bail!("this command is internal; use `workloads run --simulate`")
}

fn run() -> Result<i32> {
    let order: Order = serde_json::from_slice(&fs::read(passed(ORDER_FD))?)?;
    set_up(&order).context("cannot set up the guest")?;
    let create = |name| File::create(Path::new(OUT).join(name));
    let mut heartbeat = create(HEARTBEAT)?;
    guest::begin();
    let mut runner = Command::new(&order.mounts[0])
        .args(&order.arguments)
        .args(["--store", STORE])
        .env_clear()
        .envs(&order.env)
        .current_dir(&order.directory)
        .stdin(File::open(INPUT)?)
        .stdout(create(STDOUT)?)
        .stderr(create(STDERR)?)
        .spawn()?;
    let (writes, mut folder) = (Writes::new()?, None);
    loop {
        std::thread::sleep(COPY_EVERY);
        heartbeat.write_all(b".")?;
        let status = runner.try_wait()?;
        if folder.is_some() && status.is_none() && !writes.take() {
            continue;
        }
        let follow = |link| Path::new(STORE).join(link).canonicalize().ok();
        folder = folder.or_else(|| follow("current")).or_else(|| follow("latest"));
        if let Some(folder) = &folder {
            guest::copy_out(
                folder,
                status.map_or(Extent::Growth(&writes), |_| Extent::Results),
            )?;
        }
        if let Some(status) = status {
            return status
                .code()
                .with_context(|| format!("the runner ended with {status}"));
        }
    }
}

fn set_up(order: &Order) -> Result<()> {
    let attach = |kind: &str, target: &str, options: &str| {
        fs::create_dir_all(target).with_context(|| format!("the host has no {target}"))?;
        let mounted = mount(Some(kind), target, Some(kind), MsFlags::empty(), Some(options));
        mounted.with_context(|| format!("cannot mount {kind} on {target}"))
    };
    // At this size, a store never finds its disk full. The guest runs out of memory instead.
    for folder in TEMPORARY
        .into_iter()
        .filter(|it| Path::new(it).is_dir())
        .chain(["/dev/shm"])
    {
        attach("tmpfs", folder, "size=1t,nr_inodes=1g")?;
    }
    attach("hostfs", OUT, &passed(OUT_FD))?;
    for (fd, target) in (MOUNTS_FD..).zip(&order.mounts) {
        let source = passed(fd);
        let file = fs::metadata(&source)?;
        // A node may write to a temporary path, whether or not the host happens to have it.
        let is_temporary = !target.starts_with("/run/ordeal");
        fs::create_dir_all(target.with_file_name(""))?;
        if is_temporary && file.is_dir() {
            let [upper, work] = ["upper", "work"].map(|name| format!("/run/ordeal/{name}/{fd}"));
            [&upper, &work].into_iter().try_for_each(fs::create_dir_all)?;
            fs::set_permissions(&upper, file.permissions())?;
            let layers = format!("lowerdir={source},upperdir={upper},workdir={work}");
            attach("overlay", &target.to_string_lossy(), &layers)?;
        } else if is_temporary && file.len() <= LARGEST_COPY {
            fs::copy(&source, target)?;
        } else {
            match file.is_dir() {
                true => fs::create_dir(target)?,
                false => fs::write(target, "")?,
            }
            let none = None::<&str>;
            mount(Some(&*source), target, none, MsFlags::MS_BIND, none)?;
        }
    }
    fs::write(PLAN, order.plan.as_deref().unwrap_or_default())?;
    fs::write(INPUT, &order.input)?;
    fs::write(PRELOAD, guest::preload()?)?;
    fs::create_dir("/run/ordeal/etc")?;
    for (name, text) in ETC {
        fs::write(Path::new("/run/ordeal/etc").join(name), text)?;
    }
    attach("overlay", "/etc", "lowerdir=/run/ordeal/etc:/etc")?;
    attach("proc", "/proc", "")?;
    attach("sysfs", "/sys", "")?;
    attach("devpts", "/dev/pts", "")?;
    for (name, target) in [("fd", ""), ("stdin", "0"), ("stdout", "1"), ("stderr", "2")] {
        symlink(format!("/proc/self/fd/{target}"), format!("/dev/{name}"))?;
    }
    // A node that the kernel killed for lack of memory would look like a crash.
    fs::write("/proc/sys/vm/panic_on_oom", "2")?;
    fs::write("/proc/sys/vm/overcommit_memory", "1")?;
    fs::write("/proc/sys/kernel/hostname", "guest")?;
    setrlimit(Resource::RLIMIT_NOFILE, 1 << 16, 1 << 16)?;
    Ok(nemesis::backend::lab::loopback_up()?)
}
