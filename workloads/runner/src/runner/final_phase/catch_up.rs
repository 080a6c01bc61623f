//! After a violation, repeats the final reads while a node may still be catching up. The extra reads distinguish a
//! stale read from a lost write or a divergence.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use checker::history::History;
use ordeal_judge::Violated;
use ordeal_judge::fates::Backlog;
use ordeal_model::recorder::Recorder;
use tokio::sync::watch;

/// The pause before each additional round of final reads.
const PAUSE: Duration = Duration::from_secs(1);
/// How long to wait for the online checker to process the last of the final reads.
const CHECKER_LAG: Duration = Duration::from_millis(30);
const MOST_ROUNDS: usize = 20;

pub(crate) struct CatchUp {
    violation: watch::Receiver<Option<Violated>>,
    history: PathBuf,
    rounds: usize,
    /// The number of writes that the final reads had missed at the previous check. Comparing it with the current number
    /// shows whether the nodes are still catching up.
    missing: Option<usize>,
}

impl CatchUp {
    pub(crate) fn new(violation: watch::Receiver<Option<Violated>>, history: PathBuf) -> Self {
        Self {
            violation,
            history,
            rounds: 0,
            missing: None,
        }
    }

    /// Returns whether to repeat the final reads. Sleeps for `PAUSE` before it returns true.
    pub(crate) async fn needs_round(&mut self, recorder: &Recorder) -> Result<bool> {
        let is_needed = if self.rounds == 0 {
            // After a violation, always repeat the reads once, without checking whether any writes are missing. A
            // deposed leader may not have stepped down yet, and may return different values once it has.
            let is_violated = async { self.violation.wait_for(Option::is_some).await.is_ok() };
            tokio::time::timeout(CHECKER_LAG, is_violated).await == Ok(true)
        } else {
            recorder.flush()?;
            let path = self.history.clone();
            let read = move || History::open(path, &Default::default()).map(|it| Backlog::of(&it));
            // If the history cannot be read, just stop repeating. The final check will report the error.
            (tokio::task::spawn_blocking(read).await?).is_ok_and(|backlog| self.may_shrink(backlog))
        };
        if is_needed {
            self.rounds += 1;
            tokio::time::sleep(PAUSE).await;
        }
        Ok(is_needed)
    }

    fn may_shrink(&mut self, Backlog { missing, is_recent }: Backlog) -> bool {
        let has_shrunk = self
            .missing
            .replace(missing)
            .is_some_and(|before| missing < before);
        self.rounds < MOST_ROUNDS && missing > 0 && (is_recent || has_shrunk)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_repeat_while_the_backlog_is_recent_or_shrinks() {
        let mut catch_up = CatchUp::new(watch::channel(None).1, PathBuf::new());
        for (missing, is_recent, repeats) in [
            (9, true, true),
            (9, true, true),
            (5, false, true),
            (5, false, false),
            (0, false, false),
        ] {
            assert_eq!(catch_up.may_shrink(Backlog { missing, is_recent }), repeats);
        }
    }
}
