//! Signal handling during a run: the first signal stops the load, the second exits.

use std::sync::Arc;

use anyhow::Result;
use tokio::runtime::Runtime;
use tokio::sync::watch;

use super::progress::Live;
use super::termination::TerminationSignals;

/// The harness failed, or was told to end at once.
const FAILURE: i32 = 255;

/// The signals that come from now on. The first is for the run to heed, the second ends the program.
#[derive(Debug, Clone)]
pub(super) struct Signals {
    first: watch::Receiver<Option<&'static str>>,
}

impl Signals {
    /// Begins to listen.
    ///
    /// # Errors
    /// When signals cannot be caught.
    pub(super) fn heed(runtime: &Runtime, live: &Arc<Live>) -> Result<Self> {
        let _within = runtime.enter();
        let mut wishes = TerminationSignals::hear()?;
        let (told, first) = watch::channel(None);
        let live = live.clone();
        runtime.spawn(async move {
            loop {
                let name = wishes.next().await;
                if told.borrow().is_some() {
                    live.finish();
                    nemesis::complain!("{name} again: exiting without a verdict");
                    std::process::exit(FAILURE);
                }
                live.say(&format!(
                    "{name}: stopping the run and checking the history so far ({name} again exits at once)"
                ));
                told.send_replace(Some(name));
            }
        });
        Ok(Self { first })
    }

    /// As they are after one has come.
    #[cfg(test)]
    pub(super) fn after(name: &'static str) -> Self {
        let (_, first) = watch::channel(Some(name));
        Self { first }
    }

    /// The name of the first signal, if any came yet.
    pub(super) fn came(&self) -> Option<String> {
        self.first.borrow().map(str::to_owned)
    }

    /// Waits for the first signal; returns its name.
    pub(super) async fn first(&self) -> &'static str {
        let came = match self.first.clone().wait_for(Option::is_some).await {
            Ok(name) => *name,
            Err(_) => None,
        };
        match came {
            Some(name) => name,
            // Nobody listens any more: the program is ending.
            None => std::future::pending().await,
        }
    }
}
