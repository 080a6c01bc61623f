//! Signal handling during a run: the first signal stops the load. The second exits, and so does a stop that hangs.
//!
//! The termination signals are Ctrl-C, SIGTERM, and SIGHUP unless `nohup` ignores it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use nix::sys::signal::Signal;
use tokio::runtime::Runtime;
use tokio::signal::unix::{Signal as Stream, SignalKind, signal};
use tokio::sync::watch;

use super::progress::Live;

/// The exit code for a harness failure or a forced exit.
const FAILURE: i32 = 255;
/// Signals this close together count as one: `timeout` signals the process, and then its group.
const SAME: Duration = Duration::from_millis(100);

/// How long a run may take to stop its cluster and check its history after a signal.
const STOP_LIMIT: Duration = Duration::from_secs(120);

/// Exits if the program still runs [`STOP_LIMIT`] after a signal. The thread shares no runtime or lock with the run, so it
/// works wherever the run hangs.
pub(crate) fn limit_the_stop() -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_io()
        .build()?;
    let mut signals = runtime.block_on(async { TerminationSignals::hear() })?;
    let watch = move || {
        let name = runtime.block_on(signals.next());
        std::thread::sleep(STOP_LIMIT);
        let message =
            format!("the run did not stop within {STOP_LIMIT:?} of {name}: exiting without a verdict\n");
        let _ = nix::unistd::write(std::io::stderr(), message.as_bytes());
        std::process::exit(FAILURE);
    };
    std::thread::Builder::new()
        .name("stop-limit".to_owned())
        .spawn(watch)?;
    Ok(())
}

/// A stream of termination signals.
#[derive(Debug)]
pub struct TerminationSignals {
    interrupt: Stream,
    terminate: Stream,
    hangup: Option<Stream>,
    last: Option<Instant>,
}

impl TerminationSignals {
    /// Installs the handlers. Must be called within a runtime.
    ///
    /// # Errors
    /// When signals cannot be caught.
    pub fn hear() -> Result<Self> {
        let is_ignored = nemesis::os::signals::is_ignored(Signal::SIGHUP);
        let hangup = (!is_ignored).then(|| signal(SignalKind::hangup())).transpose();
        Ok(Self {
            interrupt: signal(SignalKind::interrupt()).context("cannot catch Ctrl-C")?,
            terminate: signal(SignalKind::terminate()).context("cannot catch SIGTERM")?,
            hangup: hangup.context("cannot catch SIGHUP")?,
            last: None,
        })
    }

    /// Waits for the next signal, and returns its name.
    pub async fn next(&mut self) -> &'static str {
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

/// The signal state of a run. The first signal stops the run, and the second exits the program.
#[derive(Debug, Clone)]
pub(crate) struct Signals {
    first: watch::Receiver<Option<&'static str>>,
}

impl Signals {
    /// Installs the handlers.
    ///
    /// # Errors
    /// When signals cannot be caught.
    pub(crate) fn install(runtime: &Runtime, live: &Arc<Live>) -> Result<Self> {
        let _within = runtime.enter();
        let mut stream = TerminationSignals::hear()?;
        let (sender, first) = watch::channel(None);
        let live = live.clone();
        runtime.spawn(async move {
            loop {
                let name = stream.next().await;
                if sender.borrow().is_some() {
                    live.finish();
                    nemesis::complain!("{name} again: exiting without a verdict");
                    std::process::exit(FAILURE);
                }
                live.say(&format!(
                    "{name}: stopping the run and checking the history so far ({name} again exits at once)"
                ));
                sender.send_replace(Some(name));
            }
        });
        Ok(Self { first })
    }

    /// The name of the first signal, if one was received.
    pub(crate) fn came(&self) -> Option<String> {
        self.first.borrow().map(str::to_owned)
    }

    /// Waits for the first signal; returns its name.
    pub(crate) async fn first(&self) -> &'static str {
        let came = match self.first.clone().wait_for(Option::is_some).await {
            Ok(name) => *name,
            Err(_) => None,
        };
        match came {
            Some(name) => name,
            // The sender is gone, so the program is exiting.
            None => std::future::pending().await,
        }
    }
}
