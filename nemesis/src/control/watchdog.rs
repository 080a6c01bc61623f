//! Watchdog process that heals the cluster if its nemesis dies.
//!
//! The lab needs none, because it stops with its owner. Containers and remote hosts outlive the owner, and so do
//! their firewall rules. The owner therefore starts a copy of its own executable, which reads a pipe until the
//! owner dismisses it or dies.

use std::io::{Read, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, ExitCode, Stdio};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use crate::control::attach::{Site, SiteError};
use crate::injector::journal::Journal;
use crate::os::current_exe::this_program;

/// The environment variable that makes a process a watchdog. It holds an [`Order`] as JSON.
const ORDER: &str = "NEMESIS_WATCHDOG";
/// The byte that the owner sends to dismiss the watchdog.
const GOODBYE: u8 = b'.';
/// How long to retry healing. Hosts may be unreachable for a while, and the dead owner's locks take time to clear.
const HEAL_TIMEOUT: Duration = Duration::from_secs(300);
/// Maximum backoff between attempts.
const PAUSE: Duration = Duration::from_secs(2);
/// The file next to the journal that records why healing failed.
const LOG: &str = "watchdog.log";

#[derive(Serialize, Deserialize)]
struct Order {
    site: Site,
    journal: PathBuf,
}

/// The owner's handle to a watchdog process.
#[derive(Debug)]
pub struct Watchdog {
    child: Child,
}

impl Watchdog {
    /// Starts a watchdog for the nemesis of this cluster and journal. The program
    /// that calls this must call [`serve_if_watchdog`] first thing in its `main`.
    ///
    /// # Errors
    /// If this program cannot be started a second time.
    pub fn start(site: &Site, journal: &Path) -> std::io::Result<Watchdog> {
        let order = Order {
            site: site.clone(),
            journal: std::path::absolute(journal)?,
        };
        let order = serde_json::to_string(&order).expect("an order is plain data");
        let mut command = this_program()?;
        // Use a separate process group, so that a Ctrl-C for the owner does not reach the watchdog.
        command.env(ORDER, order).process_group(0);
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        Ok(Watchdog {
            child: command.spawn()?,
        })
    }

    /// Stops the watchdog without healing: the owner has healed, or leaves its faults active on purpose.
    pub fn dismiss(mut self) {
        if let Some(mut line) = self.child.stdin.take() {
            let _ = line.write_all(&[GOODBYE]);
        }
        let _ = self.child.wait();
    }
}

/// Runs the watchdog and returns its exit code, if this process was started as one. Otherwise returns `None`.
pub fn serve_if_watchdog() -> Option<ExitCode> {
    let order = std::env::var(ORDER).ok()?;
    let Ok(order) = serde_json::from_str::<Order>(&order) else {
        return Some(ExitCode::from(254));
    };
    let mut input = Vec::new();
    // The pipe closes when the owner exits, for whatever reason.
    let read = std::io::stdin().read_to_end(&mut input);
    if read.is_ok() && input.contains(&GOODBYE) {
        return Some(ExitCode::SUCCESS);
    }
    Some(if heal(&order) {
        ExitCode::SUCCESS
    } else {
        ExitCode::from(255)
    })
}

fn heal(order: &Order) -> bool {
    let healed = heal_within(
        HEAL_TIMEOUT,
        || order.site.open(&order.journal, 0),
        SiteError::is_passing,
        |nemesis| match nemesis.heal() {
            Ok(_) => Ok(()),
            // Ignore the error if the cluster is gone, because nothing is left to heal.
            Err(_) if order.site.is_gone().unwrap_or(false) => Ok(()),
            Err(error) => Err(error.into()),
        },
    );
    match healed {
        // The cluster is gone. Clear the journal, so that a new cluster of the same name does not inherit its faults.
        _ if order.site.is_gone().unwrap_or(false) => {
            if let Ok((mut journal, entries)) = Journal::open(&order.journal) {
                entries.iter().for_each(|begun| drop(journal.end(begun.entry.id)));
            }
            true
        }
        Err(error) => {
            let message = format!("{}: not healed: {error}; run: nemesis heal\n", order.site);
            let log = crate::os::node_log::append_to(&order.journal.with_file_name(LOG));
            let _ = log.and_then(|mut log| log.write_all(message.as_bytes()));
            false
        }
        Ok(()) => true,
    }
}

/// Opens a cluster and heals it, retrying until that succeeds or `timeout` expires. Returns the last error.
fn heal_within<C, E>(
    timeout: Duration,
    mut open: impl FnMut() -> Result<C, E>,
    is_passing: impl Fn(&E) -> bool,
    mut heal: impl FnMut(&mut C) -> Result<(), E>,
) -> Result<(), E> {
    let deadline = Instant::now() + timeout;
    let mut pause = Duration::from_millis(50);
    let mut was_open = false;
    loop {
        // Close the cluster between attempts, because another process may want to heal it too.
        let error = match open().map(|mut cluster| heal(&mut cluster)) {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(error)) => {
                was_open = true;
                error
            }
            Err(error) if was_open || is_passing(&error) => error,
            Err(error) => return Err(error),
        };
        if Instant::now() > deadline {
            return Err(error);
        }
        std::thread::sleep(pause);
        pause = (pause * 2).min(PAUSE);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Heals a cluster that is busy `busy` times and fails to heal `failing` times. Returns whether it was healed,
    /// and the number of attempts to open and to heal it.
    fn tried(timeout: Duration, busy: u32, failing: u32) -> (bool, u32, u32) {
        let (mut opens, mut heals) = (0, 0);
        let open = || {
            opens += 1;
            if opens > busy { Ok(()) } else { Err("busy") }
        };
        let heal = |(): &mut ()| {
            heals += 1;
            if heals > failing { Ok(()) } else { Err("not yet") }
        };
        let healed = heal_within(timeout, open, |error| *error == "busy", heal);
        (healed.is_ok(), opens, heals)
    }

    #[test]
    fn a_heal_that_fails_at_first_is_tried_again() {
        let long = Duration::from_secs(60);
        assert_eq!(tried(long, 0, 0), (true, 1, 1));
        assert_eq!(tried(long, 2, 3), (true, 6, 4));
        assert!(!tried(Duration::ZERO, 0, 1000).0);
        assert!(!tried(Duration::ZERO, 1000, 0).0);
        // A permanent error is not retried.
        let gone = heal_within(long, || Err::<(), _>("gone"), |_| false, |()| Ok(()));
        assert_eq!(gone, Err("gone"));
    }
}
