//! Termination signals: Ctrl-C, SIGTERM, and SIGHUP unless `nohup` ignores it.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use nix::sys::signal::Signal;
use tokio::signal::unix::{Signal as Stream, SignalKind, signal};

/// What comes so soon after a signal is the same wish: `timeout` signals the process, and then its group.
const SAME: Duration = Duration::from_millis(100);

/// The wishes that come from now on.
#[derive(Debug)]
pub(crate) struct TerminationSignals {
    interrupt: Stream,
    terminate: Stream,
    hangup: Option<Stream>,
    last: Option<Instant>,
}

impl TerminationSignals {
    /// Begins to listen. Call it within a runtime.
    ///
    /// # Errors
    /// When signals cannot be caught.
    pub(crate) fn hear() -> Result<Self> {
        let is_ignored = nemesis::signals::is_ignored(Signal::SIGHUP);
        let hangup = (!is_ignored).then(|| signal(SignalKind::hangup())).transpose();
        Ok(Self {
            interrupt: signal(SignalKind::interrupt()).context("cannot catch Ctrl-C")?,
            terminate: signal(SignalKind::terminate()).context("cannot catch SIGTERM")?,
            hangup: hangup.context("cannot catch SIGHUP")?,
            last: None,
        })
    }

    /// Waits for the next; returns the name of its signal.
    pub(crate) async fn next(&mut self) -> &'static str {
        loop {
            let hung_up = async {
                match &mut self.hangup {
                    Some(hangup) => hangup.recv().await,
                    None => std::future::pending().await,
                }
            };
            let name = tokio::select! {
                _ = self.interrupt.recv() => "Ctrl-C",
                _ = self.terminate.recv() => "SIGTERM",
                _ = hung_up => "SIGHUP",
            };
            let before = self.last.replace(Instant::now());
            if before.is_none_or(|before| before.elapsed() > SAME) {
                return name;
            }
        }
    }
}
