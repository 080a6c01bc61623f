//! Raises the limit on open files for the clients' connections.

use std::fs::File;
use std::os::fd::RawFd;

use anyhow::{Context, Result, bail};
use nix::fcntl::{FcntlArg, fcntl};
use nix::sys::resource::{Resource, getrlimit, setrlimit};

/// File descriptors reserved for everything but client connections: logs, lab devices, the history, libraries.
const BESIDES: u64 = 512;

/// Raises the limit on open files to what this many clients may need.
///
/// # Errors
/// When the hard limit is too low. Failed connections would otherwise be blamed on the system under test.
pub(crate) fn make_room(clients: usize) -> Result<()> {
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE).context("cannot raise the limit on open files")?;
    if let Some(limit) = enough(clients as u64, soft, hard)? {
        setrlimit(Resource::RLIMIT_NOFILE, limit, hard).context("cannot raise the limit on open files")?;
    }
    Ok(())
}

/// Grows the kernel's file descriptor table up front, to the size that [`make_room`] allowed for these clients.
///
/// Otherwise the table doubles when it is full, and in a multi-threaded process that `open` waits tens of milliseconds
/// for an RCU grace period (Linux, `expand_fdtable`). Clients open connections when the system is slow, so the wait
/// would count as its latency. A child does not inherit the size, so call this in the process that is in the lab.
///
/// # Errors
/// When the limit on open files is too low.
pub(crate) fn reserve(clients: usize) -> Result<()> {
    let last = RawFd::try_from(needed(clients as u64) - 1)?;
    let any = File::open("/dev/null").context("/dev/null")?;
    fcntl(&any, FcntlArg::F_DUPFD_CLOEXEC(last))
        .and_then(nix::unistd::close)
        .with_context(|| format!("cannot reserve file descriptors for {clients} clients"))
}

fn needed(clients: u64) -> u64 {
    // Each client has one connection in use, and one idle connection to another node.
    2 * clients + BESIDES
}

/// The limit to request, or `None` if the current one is enough.
fn enough(clients: u64, soft: u64, hard: u64) -> Result<Option<u64>> {
    let wanted = needed(clients);
    if wanted > hard {
        bail!(
            "{clients} clients need {wanted} open files, but the limit is {hard}: raise it (ulimit -Hn), or \
             lower --concurrency"
        );
    }
    Ok((wanted > soft).then_some(wanted))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_of_open_files_has_grown_before_anybody_connects() {
        make_room(1000).and_then(|()| reserve(1000)).expect("room");
        let status = std::fs::read_to_string("/proc/self/status").expect("/proc");
        let size = status.lines().find_map(|line| line.strip_prefix("FDSize:"));
        let size: u64 = size.expect("told").trim().parse().expect("a number");
        assert!(size >= 2512, "{size}");
    }

    #[test]
    fn thousands_of_clients_get_room_or_a_word_about_it() {
        assert_eq!(enough(30, 1024, 4096).expect("room"), None);
        assert_eq!(enough(4000, 1024, 1 << 20).expect("room"), Some(8512));
        let refused = enough(4000, 1024, 4096).expect_err("no room").to_string();
        assert!(
            refused.contains("8512") && refused.contains("--concurrency"),
            "{refused}"
        );
    }
}
