//! Watchdog process that heals the cluster if its nemesis dies.
//!
//! The lab needs none: it ends with its owner. Containers and other machines, and
//! the rules in them, do not, so the owner starts a copy of its own program that
//! waits, at the other end of a pipe, for the owner to say goodbye or to be gone.

use std::io::{Read, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, ExitCode, Stdio};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use crate::control::attach::{Site, SiteError};
use crate::injector::journal::Journal;
use crate::os::current_exe::this_program;

/// Carries the order to be a watchdog.
const ORDER: &str = "NEMESIS_WATCHDOG";
/// What an owner says that has healed by itself.
const GOODBYE: u8 = b'.';
/// How long a machine may take to be reached again, and the dead owner's claims to be freed: healing meets both.
const PATIENCE: Duration = Duration::from_secs(300);
/// Longest time between two tries.
const PAUSE: Duration = Duration::from_secs(2);
/// Where it says, beside the journal, why it gave up.
const LOG: &str = "watchdog.log";

#[derive(Serialize, Deserialize)]
struct Order {
    site: Site,
    journal: PathBuf,
}

/// A watchdog, as its owner holds it.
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
        // A group of its own: a Ctrl-C meant for the owner must not end it.
        command.env(ORDER, order).process_group(0);
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        Ok(Watchdog {
            child: command.spawn()?,
        })
    }

    /// Ends it: the owner has healed, or leaves its faults in force on purpose.
    pub fn dismiss(mut self) {
        if let Some(mut line) = self.child.stdin.take() {
            let _ = line.write_all(&[GOODBYE]);
        }
        let _ = self.child.wait();
    }
}

/// If this process was started as a watchdog, is one and returns its exit code;
/// else returns `None` at once.
pub fn serve_if_watchdog() -> Option<ExitCode> {
    let order = std::env::var(ORDER).ok()?;
    let Ok(order) = serde_json::from_str::<Order>(&order) else {
        return Some(ExitCode::from(254));
    };
    let mut said = Vec::new();
    // Ends with the owner, whatever ended it.
    let heard = std::io::stdin().read_to_end(&mut said);
    if heard.is_ok() && said.contains(&GOODBYE) {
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
        PATIENCE,
        || order.site.open(&order.journal, 0),
        SiteError::is_passing,
        |nemesis| match nemesis.heal() {
            Ok(_) => Ok(()),
            // Nothing is left to heal.
            Err(_) if order.site.is_gone().unwrap_or(false) => Ok(()),
            Err(error) => Err(error.into()),
        },
    );
    match healed {
        // Nothing is left to heal, and the next cluster of its name must not meet these faults.
        _ if order.site.is_gone().unwrap_or(false) => {
            if let Ok((mut journal, entries)) = Journal::open(&order.journal) {
                entries.iter().for_each(|entry| drop(journal.end(entry.id)));
            }
            true
        }
        Err(error) => {
            let said = format!("{}: not healed: {error}; run: nemesis heal\n", order.site);
            let _ = std::fs::write(order.journal.with_file_name(LOG), said);
            false
        }
        Ok(()) => true,
    }
}

/// Opens a cluster, as soon as nobody else has it, and heals it, until that is done or
/// patience runs out; then says what hindered it last.
fn heal_within<C, E>(
    patience: Duration,
    mut open: impl FnMut() -> Result<C, E>,
    is_passing: impl Fn(&E) -> bool,
    mut heal: impl FnMut(&mut C) -> Result<(), E>,
) -> Result<(), E> {
    let deadline = Instant::now() + patience;
    let mut pause = Duration::from_millis(50);
    let mut was_open = false;
    loop {
        // Closed before the next try: others may want to heal it as well.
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

    /// Opened after so many times busy and healed after so many failures: whether it
    /// was, and how often each was tried.
    fn tried(patience: Duration, busy: u32, failing: u32) -> (bool, u32, u32) {
        let (mut opens, mut heals) = (0, 0);
        let open = || {
            opens += 1;
            if opens > busy { Ok(()) } else { Err("busy") }
        };
        let heal = |(): &mut ()| {
            heals += 1;
            if heals > failing { Ok(()) } else { Err("not yet") }
        };
        let healed = heal_within(patience, open, |error| *error == "busy", heal);
        (healed.is_ok(), opens, heals)
    }

    #[test]
    fn a_heal_that_fails_at_first_is_tried_again() {
        let long = Duration::from_secs(60);
        assert_eq!(tried(long, 0, 0), (true, 1, 1));
        assert_eq!(tried(long, 2, 3), (true, 6, 4));
        assert!(!tried(Duration::ZERO, 0, 1000).0);
        assert!(!tried(Duration::ZERO, 1000, 0).0);
        // What is not busy but gone will not come back.
        let gone = heal_within(long, || Err::<(), _>("gone"), |_| false, |()| Ok(()));
        assert_eq!(gone, Err("gone"));
    }
}
