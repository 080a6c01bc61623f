//! Starts a guest, shows its output, and ends it if it hangs.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::Read;
use std::os::fd::AsRawFd;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use nix::errno::Errno;
use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};
use nix::sys::prctl::set_pdeathsig;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::signal::Signal;
use nix::unistd::{Pid, getpid, getppid};
use ordeal_model::in_memory;
use sha2::{Digest, Sha256};

use super::guest::{EXCHANGE, EXIT_CODE, HEARTBEAT, LATENCY, PROGRESS, STDERR, STDOUT, STOP, STOPPED};
use super::init::{COPY_EVERY, INPUTS_FD, MOUNTS_FD, passed};
use super::inputs::{Inputs, SEARCH_PATHS};
use super::options::Simulation;
use super::{IN_GUEST, spin};

const KERNEL: &str = "ordeal-linux";
const KERNEL_LOG: &str = "guest/kernel.log";
const INPUTS: &str = "guest/inputs";
/// The kernel mixes its command line into its random pool, so any change here changes every run.
const COMMAND_LINE: &str = "seccomp=on time-travel=inf-cpu time-travel-start=1800000000000000000 root=/dev/root \
    rootfstype=hostfs ro con=null stderr=1 console=stderr loglevel=4 uml_dir=. umid=kernel noreboot";
const POLL: Duration = Duration::from_millis(50);
/// The real time between two lines of progress.
const PROGRESS_EVERY: Duration = Duration::from_secs(5);

/// Finds the guest kernel.
pub fn kernel() -> Result<PathBuf> {
    ensure!(cfg!(target_arch = "x86_64"), "--simulate works only on x86-64");
    ensure!(
        Path::new("/run").is_dir(),
        "--simulate requires the folder /run; create it, even if it stays empty"
    );
    let variable = |name| {
        std::env::var_os(name)
            .filter(|it| !it.is_empty())
            .map(PathBuf::from)
    };
    let cache = variable("XDG_CACHE_HOME").or(variable("HOME").map(|home| home.join(".cache")));
    let places = match variable("ORDEAL_KERNEL") {
        Some(given) => vec![given],
        None => vec![
            std::env::current_exe()?.with_file_name(KERNEL),
            cache.unwrap_or_default().join("ordeal").join(KERNEL),
        ],
    };
    let found = places.iter().find(|path| path.is_file()).with_context(|| {
        format!(
            "--simulate requires the guest kernel, which is not at {}. In a checkout of Ordeal, run: nemesis/kernel/build",
            Vec::from_iter(places.iter().map(|path| path.display().to_string())).join(" or ")
        )
    })?;
    Ok(std::path::absolute(found)?)
}

/// One boot.
pub struct Guest<'a> {
    pub inputs: &'a Inputs,
    pub options: &'a Simulation,
    pub seed: u64,
    /// The run's folder.
    pub run: &'a Path,
}

impl Guest<'_> {
    /// Performs the run. Returns why it is incomplete, if it is. An error is one that the run itself reported.
    pub fn run(&self, interrupted: &AtomicBool) -> Result<Option<String>> {
        fs::create_dir(self.run.join(EXCHANGE))?;
        fs::write(self.run.join(STOP), serde_json::to_vec(&self.options.stop)?)?;
        let mut output = File::create_new(self.run.join(STDOUT))?;
        let core = claim_core();
        let mut kernel =
            (self.start(core.as_ref().map(|(set, _)| *set))).context("cannot start the guest")?;
        let ended = self.watch(&mut kernel, &mut output, interrupted);
        let _ = kernel.kill();
        kernel.wait()?;
        if let Some(why) = ended? {
            return Ok(Some(why));
        }
        let errors = self.inputs.for_host(&self.read(STDERR), self.run);
        let (warnings, error) = errors.split_once("workloads: ").unwrap_or((&errors, "see above"));
        warnings.lines().for_each(|line| nemesis::complain!("{line}"));
        match self.read(EXIT_CODE).parse() {
            Ok(0) if self.options.stop.is_some() => bail!("the run ended before that time"),
            Ok(0 | 1 | STOPPED) => Ok(None),
            Ok(_) => Err(anyhow!("in the guest: {}", error.trim())),
            Err(_) => Ok(Some(self.why_it_died())),
        }
    }

    /// Whether the guest's command has exited with 1, as `doctor` does if it finds a problem.
    pub fn found_problems(&self) -> bool {
        self.read(EXIT_CODE) == "1"
    }

    /// A sentence about the programs that have spun for long.
    pub fn spinning(&self) -> Option<String> {
        spin::note(&self.read(KERNEL_LOG))
    }

    fn read(&self, name: &str) -> String {
        String::from_utf8_lossy(&fs::read(self.run.join(name)).unwrap_or_default()).into_owned()
    }

    fn start(&self, core: Option<CpuSet>) -> Result<Child> {
        // In the order of their numbers, from `INPUTS_FD`. The order stays off the disk, since it may hold a password.
        let mut files = vec![
            File::create(self.run.join(INPUTS))?,
            in_memory(&serde_json::to_vec(&self.inputs.order)?)?,
            File::open(self.run)?,
        ];
        for source in &self.inputs.sources {
            files.push(File::open(source).with_context(|| format!("cannot read {}", source.display()))?);
        }
        ensure!(
            files.iter().all(|file| file.as_raw_fd() < INPUTS_FD),
            "too many files are open"
        );
        let log = File::create(self.run.join(KERNEL_LOG))?;
        let mut command = Command::new(kernel()?);
        command
            .arg0(KERNEL)
            .arg(format!("mem={}M", self.options.memory_mb))
            .args(COMMAND_LINE.split_whitespace())
            .args([&format!("init={}", passed(MOUNTS_FD)), "--", IN_GUEST])
            .env_clear()
            // The kernel finds the top of its stack by its environment, which therefore must not be empty.
            .env("LANG", "C")
            .current_dir(self.run.join(EXCHANGE))
            .stdin(in_memory(&self.control())?)
            .stdout(log.try_clone()?)
            .stderr(log);
        let (parent, (_, most_files)) = (getpid(), getrlimit(Resource::RLIMIT_NOFILE)?);
        let prepare = move || {
            set_pdeathsig(Signal::SIGKILL)?;
            if getppid() != parent {
                return Err(Errno::ESRCH.into());
            }
            for (number, file) in (INPUTS_FD..).zip(&files) {
                // SAFETY: nothing in the child uses a descriptor with that number.
                Errno::result(unsafe { nix::libc::dup2(file.as_raw_fd(), number) })?;
            }
            setrlimit(Resource::RLIMIT_CORE, 0, 0)?;
            setrlimit(Resource::RLIMIT_NOFILE, most_files, most_files)?;
            // The kernel and the guest's processes take turns. That is fastest on one core, and without preemption.
            let _ = core.map(|core| sched_setaffinity(Pid::from_raw(0), &core));
            nemesis::os::scheduling::be_patient();
            Ok(())
        };
        // SAFETY: the closure only makes system calls. It allocates nothing and takes no lock.
        unsafe { command.pre_exec(prepare) };
        Ok(command.spawn()?)
    }

    /// The kernel's `struct ordeal_control`.
    fn control(&self) -> Vec<u8> {
        let Simulation {
            timing_seed,
            branch,
            stop,
            ..
        } = self.options;
        let [at, seed, until] = branch.map_or([u64::MAX; 3], |it| [it.at_ns, it.seed, it.until_ns]);
        let stop = stop.as_ref().map_or(u64::MAX, |stop| stop.at.as_nanos() as u64);
        [self.seed, *timing_seed, at, seed, until, stop]
            .map(u64::to_ne_bytes)
            .concat()
    }

    /// Prints the run's output until the kernel exits, or returns why it must be killed.
    fn watch(
        &self,
        kernel: &mut Child,
        output: &mut File,
        interrupted: &AtomicBool,
    ) -> Result<Option<String>> {
        let (mut text, mut beats, mut since) = (Vec::new(), 0_u64, Instant::now());
        let (mut spinning, mut shown) = (None, Instant::now());
        loop {
            let has_exited = kernel.try_wait()?.is_some();
            output.read_to_end(&mut text)?;
            while let Some(end) = text.iter().position(|byte| *byte == b'\n') {
                let line = String::from_utf8_lossy(&text[..end]);
                match line.strip_prefix(PROGRESS) {
                    Some(_) if shown.elapsed() < PROGRESS_EVERY => {}
                    Some(progress) => {
                        nemesis::say!("{progress}");
                        shown = Instant::now();
                    }
                    // The output of `replay --exec` stays as it is.
                    None if self.options.stop.is_some() => nemesis::say!("{line}"),
                    None => nemesis::say!("{}", self.inputs.for_host(&line, self.run)),
                }
                text.drain(..=end);
            }
            if self.options.stop.is_none() && shown.elapsed() > 3 * PROGRESS_EVERY {
                nemesis::say!(
                    "  the guest has simulated {:.1} s since it booted",
                    COPY_EVERY.as_secs_f64() * beats as f64
                );
                shown = Instant::now();
            }
            let now = self.run.join(HEARTBEAT).metadata().map_or(0, |file| file.len());
            if has_exited {
                return Ok(None);
            } else if interrupted.load(Ordering::Relaxed) {
                return Ok(Some("a signal stopped the guest".to_owned()));
            } else if now != beats {
                (beats, since) = (now, Instant::now());
                spinning = spinning.or_else(|| self.spinning().inspect(|note| nemesis::say!("  {note}")));
            } else if since.elapsed() > self.options.timeout {
                let cause = spin::stuck(&self.read(KERNEL_LOG))
                    .map(|it| format!(": {it} loops without a system call"));
                return Ok(Some(format!(
                    "the guest made no progress for {}{}. If it is only slow, increase --guest-timeout",
                    nemesis::Span(self.options.timeout),
                    cause.unwrap_or_default()
                )));
            }
            std::thread::sleep(POLL);
        }
    }

    fn why_it_died(&self) -> String {
        let log = self.read(KERNEL_LOG);
        if log.contains("Out of memory") {
            return format!(
                "the guest ran out of memory ({} MB); increase --guest-memory",
                self.options.memory_mb
            );
        }
        let after = |mark| log.split_once(mark)?.1.lines().next();
        let reason = after("ordeal: ")
            .or(after("not syncing: "))
            .unwrap_or("its kernel exited");
        format!("the guest failed: {reason} (see {KERNEL_LOG} in the run's folder)")
    }

    /// The kernel and the host's files that the guest has looked at, by the guest's name for them.
    pub fn files_read(&self) -> Result<BTreeMap<PathBuf, PathBuf>> {
        let lines = self.read(INPUTS);
        let paths = BTreeSet::from_iter(lines.lines())
            .into_iter()
            .filter_map(|line| self.resolve(line));
        let files = paths.filter(|(_, host)| host.is_file() && !host.is_symlink());
        Ok(files.chain([(KERNEL.into(), kernel()?)]).collect())
    }

    /// See [`Record::layout`](super::Record::layout).
    pub fn layout(&self) -> BTreeMap<String, String> {
        let describe = |line: &str| {
            let (guest, host) = self.resolve(line)?;
            let name = guest.display().to_string();
            if line.ends_with("/.") {
                let names = Vec::from_iter(host.read_dir().ok()?.flatten().map(|entry| entry.file_name()));
                let digest = Sha256::digest(format!("{names:?}"));
                Some((
                    name + "/*",
                    digest[..8].iter().map(|byte| format!("{byte:02x}")).collect(),
                ))
            } else if let Ok(target) = host.read_link() {
                Some((name, format!("link to {}", target.display())))
            } else {
                host.is_dir().then(|| (name, "folder".to_owned()))
            }
        };
        self.read(INPUTS).lines().filter_map(describe).collect()
    }

    /// The guest's and the host's path for one that the kernel has reported.
    fn resolve(&self, line: &str) -> Option<(PathBuf, PathBuf)> {
        let path = PathBuf::from_iter(&Path::new("/").join(line));
        let mut mounts = (MOUNTS_FD..)
            .map(passed)
            .zip(self.inputs.order.mounts.iter().zip(&self.inputs.sources));
        let mounted = mounts.find_map(|(fd, (guest, host))| {
            let rest = path.strip_prefix(fd).ok()?;
            Some((
                guest.iter().chain(rest).collect(),
                host.canonicalize().ok()?.iter().chain(rest).collect(),
            ))
        });
        mounted.or_else(|| (!path.starts_with("/proc")).then(|| (path.clone(), path.clone())))
    }

    /// The variables that the guest's run depends on.
    pub fn settings(&self) -> impl Iterator<Item = (String, String)> {
        let order = &self.inputs.order;
        let is_path = |(name, _): &(String, String)| {
            name == "PATH" || name == LATENCY || SEARCH_PATHS.contains(&name.as_str())
        };
        order.env.clone().into_iter().filter(is_path)
    }

    /// Deletes the files that only explain a guest's failure.
    pub fn tidy(&self) {
        let _ = fs::remove_dir_all(self.run.join(EXCHANGE));
    }
}

/// A core that no other guest uses, with the socket name that reserves it.
fn claim_core() -> Option<(CpuSet, UnixDatagram)> {
    let allowed = sched_getaffinity(Pid::from_raw(0)).ok()?;
    // Guests in different containers do not see each other's names, so start where the host has placed this process.
    let first = nix::sched::sched_getcpu().ok()?;
    let cores = (first..CpuSet::count()).chain(0..first);
    cores
        .filter(|core| allowed.is_set(*core) == Ok(true))
        .find_map(|core| {
            let name = SocketAddr::from_abstract_name(format!("ordeal-guest-{core}")).ok()?;
            let mut set = CpuSet::new();
            set.set(core).ok()?;
            Some((set, UnixDatagram::bind_addr(&name).ok()?))
        })
}
