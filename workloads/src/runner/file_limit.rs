//! Raises the limit on open files for the clients' connections.

use std::fs::File;
use std::os::fd::RawFd;

use anyhow::{Context, Result, bail};
use nix::fcntl::{FcntlArg, fcntl};
use nix::sys::resource::{Resource, getrlimit, setrlimit};

/// Files that are open besides the clients' connections: logs, the lab's devices, the history, libraries.
const BESIDES: u64 = 512;

/// Asks for as many open files as so many clients may need.
///
/// # Errors
/// When the system does not allow so many: a client without a connection would say that of the store.
pub(super) fn make_room(clients: usize) -> Result<()> {
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE).context("cannot raise the limit on open files")?;
    if let Some(limit) = enough(clients as u64, soft, hard)? {
        setrlimit(Resource::RLIMIT_NOFILE, limit, hard).context("cannot raise the limit on open files")?;
    }
    Ok(())
}

/// Has the kernel's table of open files grow now to what [`make_room`] allowed so many clients.
///
/// Left to itself it doubles when it is full, and in a process with threads whoever opens that file waits for a grace
/// period of RCU, tens of milliseconds (Linux, `expand_fdtable`). Clients open connections when the store is slow, which
/// would be charged for it. A child does not inherit the size: this is for the process that is in the lab.
///
/// # Errors
/// When no room was made.
pub(super) fn reserve(clients: usize) -> Result<()> {
    let last = RawFd::try_from(needed(clients as u64) - 1)?;
    let any = File::open("/dev/null").context("/dev/null")?;
    fcntl(&any, FcntlArg::F_DUPFD_CLOEXEC(last))
        .and_then(nix::unistd::close)
        .with_context(|| format!("cannot reserve file descriptors for {clients} clients"))
}

fn needed(clients: u64) -> u64 {
    // One that is in use, and one to another node that waits for the next turn.
    2 * clients + BESIDES
}

/// The limit to be asked for; none where the present one will do.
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
