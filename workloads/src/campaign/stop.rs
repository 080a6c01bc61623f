//! Decides when a run in progress is stopped because its campaign's budget has ended.

use std::path::Path;
use std::time::{Duration, Instant};

use tokio::time::{sleep, sleep_until};

/// How often a run is looked at.
const POLL: Duration = Duration::from_millis(50);

/// When a run gets a SIGINT.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Stop {
    At(Instant),
    /// At this instant, unless the run is recording its history. It then finishes that, and has `grace` for its check.
    /// Without its final reads, a run shows neither whether the system recovered nor what it lost.
    UnlessRecording {
        at: Instant,
        grace: Duration,
    },
}

impl Stop {
    /// Waits until the run in the results directory `store` is to be stopped.
    pub(super) async fn due(self, store: &Path) {
        let (Self::At(at) | Self::UnlessRecording { at, .. }) = self;
        sleep_until(at.into()).await;
        // The link is removed when the history is complete.
        let history = store.join("current/history.jsonl");
        if let Self::UnlessRecording { grace, .. } = self
            && history.exists()
        {
            while history.exists() {
                sleep(POLL).await;
            }
            sleep(grace).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use tokio::time::timeout;

    use super::*;

    const BOUND: Duration = Duration::from_secs(100);

    #[tokio::test]
    async fn run_that_records_is_stopped_only_after_its_history_and_the_grace_period() {
        let store = tempfile::tempdir().expect("a folder");
        let current = store.path().join("current");
        fs::create_dir(&current).expect("made");
        fs::write(current.join("history.jsonl"), "").expect("written");
        let (at, grace) = (Instant::now(), POLL * 4);
        let mut due = std::pin::pin!(Stop::UnlessRecording { at, grace }.due(store.path()));
        assert!(timeout(grace * 2, &mut due).await.is_err(), "due while recording");
        let recorded = Instant::now();
        fs::remove_dir_all(current).expect("removed");
        timeout(BOUND, due).await.expect("due");
        assert!(recorded.elapsed() >= grace);
    }

    #[tokio::test]
    async fn run_that_starts_or_checks_is_stopped_at_once() {
        let store = tempfile::tempdir().expect("a folder");
        let (at, grace) = (Instant::now(), BOUND * 2);
        let due = Stop::UnlessRecording { at, grace }.due(store.path());
        timeout(BOUND, due).await.expect("due");
    }
}
