//! What Ordeal's processes do inside a guest: requests to its kernel, and the copying of files to the host.

use std::fs::{self, File};
use std::io::{self, Seek, SeekFrom, Write};
use std::os::unix::fs::symlink;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use nemesis::backend::lab::Lab;
use nix::time::{ClockId, clock_gettime};

use super::AFTER_EXEC;
use super::options::Stop;
use super::writes::Writes;

/// The variable that is set in a guest.
pub(super) const MARK: &str = "ORDEAL_GUEST";
/// The variable with the usual latency of links and disks, in microseconds.
pub(super) const LATENCY: &str = "ORDEAL_GUEST_LATENCY";
/// The run's folder on the host. It is the only one that the guest can write to.
pub(super) const OUT: &str = "/run/ordeal/out";
/// The subfolder of [`OUT`] through which host and guest communicate, and its files.
pub(super) const EXCHANGE: &str = "guest";
pub(super) const STDOUT: &str = "guest/stdout.log";
pub(super) const STDERR: &str = "guest/stderr.log";
pub(super) const HEARTBEAT: &str = "guest/heartbeat";
pub(super) const EXIT_CODE: &str = "guest/exit-code";
pub(super) const STOP: &str = "guest/stop.json";
/// Starts a line of progress. Only the host knows the real time, so it decides which of them to print.
pub(super) const PROGRESS: &str = "ordeal-progress:";
/// The exit code of a run that has reached its [`Stop`].
pub(super) const STOPPED: i32 = -1;
/// The files of the guest's run that the host has its own of, or that mean nothing there.
const NOT_COPIED: [&str; 5] = [
    "cluster.json",
    "origin.json",
    "test.toml",
    "workload",
    "workload.json",
];

/// The version of [`Request`], as in `nemesis/kernel/guest.c`.
const INTERFACE: i64 = 1;

enum Request {
    Version,
    /// Copies the library that every program is to load.
    Preload,
    /// From now on, system calls take time and may stall.
    Begin,
    /// Gives the start of the run's clock. Returns at the stop, when time and all other processes stand still.
    AwaitStop,
    Thaw,
    /// Returns 0 before the branch, and then when the load ends.
    Branch,
    PowerOff,
    /// Sets the usual duration of a sync, in microseconds.
    DiskLatency,
}

fn request(request: Request, first: usize, second: usize) -> i64 {
    // SAFETY: no other kernel has this call. Only `Preload` writes to memory, and its caller passes a buffer.
    unsafe { nix::libc::syscall(0x4f52, request as usize, first, second) }
}

pub fn is_inside() -> bool {
    std::env::var_os(MARK).is_some()
}

/// [`PROGRESS`] in a guest, and otherwise nothing.
pub fn progress_mark() -> &'static str {
    if is_inside() { PROGRESS } else { "" }
}

pub(super) fn require_kernel() -> Result<()> {
    ensure!(
        request(Request::Version, 0, 0) == INTERFACE && request(Request::DiskLatency, 0, 0) == 0,
        "this is not the guest kernel of this version of Ordeal; build that with nemesis/kernel/build"
    );
    Ok(())
}

pub(super) fn preload() -> Result<Vec<u8>> {
    let mut library = vec![0; 1 << 16];
    let length = request(Request::Preload, library.as_mut_ptr() as usize, library.len());
    library.truncate(
        length
            .try_into()
            .context("the kernel has no library to preload")?,
    );
    Ok(library)
}

pub(super) fn begin() {
    request(Request::Begin, 0, 0);
}

/// From now on, syncs and packets between nodes take time.
pub fn start_latency(lab: Option<&Lab>) {
    let micros = std::env::var(LATENCY)
        .ok()
        .and_then(|it| it.parse().ok())
        .unwrap_or(0_u64);
    request(Request::DiskLatency, micros as usize, 0);
    if let Some(lab) = lab {
        lab.set_link_latency(micros);
    }
}

/// Once the run has passed its [`Branch`](super::Branch), when its load is to end.
pub fn branched() -> Option<Duration> {
    let until = is_inside().then(|| request(Request::Branch, 0, 0))?;
    (until > 0).then(|| Duration::from_nanos(until.unsigned_abs()))
}

/// Blocks until the run, whose clock reads `now`, reaches its stop. Without one, it never returns.
pub fn await_stop(now: Duration) -> Result<Stop> {
    let zero = Duration::from(clock_gettime(ClockId::CLOCK_MONOTONIC)?).saturating_sub(now);
    request(Request::AwaitStop, zero.as_nanos() as usize, 0);
    Ok(serde_json::from_slice(&fs::read(Path::new(OUT).join(STOP))?)?)
}

/// Lets the nodes run on after the stop.
pub fn thaw() {
    request(Request::Thaw, 0, 0);
}

/// Ends the guest after its stop.
pub fn end_stop(outcome: Result<()>) {
    let outcome = outcome.inspect_err(|error| nemesis::complain!("workloads: {error:#}"));
    power_off(Ok(outcome.map_or(255, |()| STOPPED)));
}

/// Ends the guest with the run's exit code, or with a failure of its own.
pub(super) fn power_off(outcome: Result<i32>) {
    let report = |code: i32| Ok(fs::write(Path::new(OUT).join(EXIT_CODE), code.to_string())?);
    if let Err(error) = outcome.and_then(report) {
        let log = File::options().write(true).open("/dev/kmsg");
        let _ = log.and_then(|mut log| log.write_all(format!("<0>ordeal: {error:#}\n").as_bytes()));
        // The kernel prints its log only in a panic, which the exit of init causes.
        std::process::exit(255);
    }
    request(Request::PowerOff, 0, 0);
}

/// How much of a run's folder is copied.
#[derive(Clone, Copy)]
pub enum Extent<'a> {
    /// What the history and the logs have gained. Their folders are watched from then on.
    Growth(&'a Writes),
    /// Everything except for the nodes' data.
    Results,
    WithData,
}

/// Copies the run's folder to the host.
pub fn copy_out(run: &Path, extent: Extent<'_>) -> Result<()> {
    copy_folder(run, Path::new(OUT), 0, extent).context("cannot copy the run's files out of the guest")
}

/// Copies a node's folder to the host once more, beside the copy that was made at the stop.
pub fn copy_out_after_exec(run: &Path, node: &str) -> Result<()> {
    let to = Path::new(OUT).join(AFTER_EXEC).join(node);
    copy_folder(&run.join(node), &to, 1, Extent::WithData)
        .context("cannot copy the command's files out of the guest")
}

fn copy_folder(from: &Path, to: &Path, depth: usize, extent: Extent<'_>) -> io::Result<()> {
    fs::create_dir_all(to)?;
    if let Extent::Growth(writes) = extent {
        writes.watch(from)?;
    }
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (name, kind) = (entry.file_name(), entry.file_type()?);
        let (from, to) = (entry.path(), to.join(&name));
        let grows = depth < 2 && (name == "history.jsonl" || name == "node.log");
        let is_left_out = match extent {
            _ if depth == 0 && NOT_COPIED.iter().any(|it| name == *it) => true,
            Extent::Growth(_) => {
                !(grows || depth == 0 && (kind.is_dir() || name == "plan.json" && !to.exists()))
            }
            Extent::Results => depth == 1 && name == "data",
            Extent::WithData => false,
        };
        if is_left_out {
            continue;
        }
        let copied = if kind.is_dir() {
            copy_folder(&from, &to, depth + 1, extent)
        } else if kind.is_symlink() {
            from.read_link().and_then(|target| symlink(target, to))
        } else if kind.is_file() {
            copy_file(&from, &to, grows)
        } else {
            Ok(())
        };
        match copied {
            // A running node may have deleted it.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            copied => copied?,
        }
    }
    Ok(())
}

fn copy_file(from: &Path, to: &Path, grows: bool) -> io::Result<()> {
    let mut original = File::open(from)?;
    let mut copy = File::options()
        .create(true)
        .write(true)
        .truncate(!grows)
        .open(to)?;
    original.seek(SeekFrom::Start(copy.seek(SeekFrom::End(0))?))?;
    io::copy(&mut original, &mut copy).map(drop)
}
