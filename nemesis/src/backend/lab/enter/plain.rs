//! The lab's three processes on a machine without namespaces.
//!
//! There is no pid namespace whose end would kill the nodes. A reaper takes the place of init: it adopts every orphan,
//! and kills all its descendants once the runner or the outer process has exited. If the reaper is killed, the outer
//! process does that.

use std::os::fd::AsFd;
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::prctl::{set_child_subreaper, set_name, set_pdeathsig};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::signal::{SigHandler, SigSet, SigmaskHow, Signal, signal};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::{ForkResult, Pid, fork, getpid, getppid, setpgid};

use super::{EnterError, LabHandle, exit_code, failed, open_line, quit, remove_proxy_variables, supervise};
use crate::os::process_tree::{Member, descendants};

/// The limit on open files that the runner requests. A proxy has two for each connection.
const OPEN_FILES: u64 = 1 << 16;

/// Like [`enter`](super::enter), but the runner stays in the caller's namespaces.
pub fn enter_without_namespaces() -> Result<LabHandle, EnterError> {
    let (outer_line, line) = open_line()?;
    let (outer, earlier) = (getpid(), descendants(&[]));
    set_child_subreaper(true).map_err(failed("adopting orphaned processes"))?;
    // SAFETY: this process has one thread.
    if let ForkResult::Parent { child } = unsafe { fork() }.map_err(failed("forking the reaper"))? {
        drop(line);
        // The reaper does this too. Signals are forwarded to its group, which must exist whichever runs first.
        let _ = setpgid(child, child);
        let code = supervise(child, outer_line.as_fd());
        kill_descendants(&earlier);
        std::process::exit(code);
    }
    drop(outer_line);
    fork_runner(outer).map_err(failed("forking the runner"))?;
    Ok(LabHandle {
        line,
        has_namespaces: false,
    })
}

/// Becomes the reaper. Returns `Ok` only in the runner.
fn fork_runner(outer: Pid) -> Result<(), Errno> {
    let (reaper, mask) = (getpid(), SigSet::all().thread_swap_mask(SigmaskHow::SIG_SETMASK)?);
    setpgid(reaper, reaper)?;
    set_child_subreaper(true)?;
    set_pdeathsig(Signal::SIGCHLD)?;
    // SAFETY: this process has one thread.
    if let ForkResult::Parent { child } = unsafe { fork() }? {
        // With another name, the reaper survives `pkill workloads`.
        let _ = set_name(c"ordeal-reaper");
        let code = await_exit(outer, child);
        kill_descendants(&[]);
        quit(code);
    }
    set_pdeathsig(Signal::SIGKILL)?;
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, OPEN_FILES.clamp(soft, hard), hard)?;
    // SAFETY: this process has one thread, and ignoring a signal installs no handler.
    unsafe {
        remove_proxy_variables();
        signal(Signal::SIGTTOU, SigHandler::SigIgn)?;
    }
    mask.thread_set_mask()
}

/// Reaps orphans until the runner or the outer process has exited, and returns the exit code.
fn await_exit(outer: Pid, runner: Pid) -> i32 {
    while getppid() == outer {
        match waitpid(None, Some(WaitPidFlag::WNOHANG)) {
            Ok(WaitStatus::StillAlive) => drop(SigSet::from(Signal::SIGCHLD).wait()),
            Ok(status) if status.pid() == Some(runner) => return exit_code(status).unwrap_or(255),
            Err(Errno::ECHILD) => break,
            _ => {}
        }
    }
    255
}

/// Kills and reaps all descendants that may be signalled, except the `spared` ones and their own.
fn kill_descendants(spared: &[Member]) {
    let is_killed = |member: &&Member| nix::sys::signal::kill(member.pid, Signal::SIGKILL).is_ok();
    while descendants(spared).iter().filter(is_killed).count() > 0 {
        std::thread::sleep(Duration::from_millis(2));
    }
    while waitpid(None, Some(WaitPidFlag::WNOHANG)).is_ok_and(|status| status.pid().is_some()) {}
}
