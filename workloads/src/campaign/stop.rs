//! Decides when a run in progress is stopped because its campaign's budget has ended.

use std::time::{Duration, Instant};

use tokio::time::{sleep, sleep_until};

use crate::record::folder::Links;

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
    /// The earliest time at which the run may be stopped.
    pub(super) fn at(self) -> Instant {
        let (Self::At(at) | Self::UnlessRecording { at, .. }) = self;
        at
    }

    /// Waits until it is time to stop the run. `links` locates the run's history.
    pub(super) async fn due(self, links: Links) {
        sleep_until(self.at().into()).await;
        // The link is removed when the history is complete.
        let history = links.path("current").join("history.jsonl");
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

    fn links(store: &tempfile::TempDir) -> Links {
        Links {
            store: store.path().to_owned(),
            slot: None,
        }
    }

    #[tokio::test]
    async fn run_that_records_is_stopped_only_after_its_history_and_the_grace_period() {
        let store = tempfile::tempdir().expect("a folder");
        let current = store.path().join("current");
        fs::create_dir(&current).expect("made");
        fs::write(current.join("history.jsonl"), "").expect("written");
        let (at, grace) = (Instant::now(), POLL * 4);
        let mut due = std::pin::pin!(Stop::UnlessRecording { at, grace }.due(links(&store)));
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
        let due = Stop::UnlessRecording { at, grace }.due(links(&store));
        timeout(BOUND, due).await.expect("due");
    }
}
