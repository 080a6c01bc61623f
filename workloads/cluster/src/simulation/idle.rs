//! Keeps Ordeal from polling while nothing happens in a guest, where each wake-up costs real time and sleep costs none.

use std::path::PathBuf;
use std::time::Duration;

use ordeal_model::recorder::Recorder;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use super::guest::is_inside;
use super::writes::Writes;

const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// The pause between two polls. In a guest, it grows with the age of the history's last event.
pub fn pause(usual: Duration, recorder: &Recorder) -> Duration {
    match is_inside() {
        true => (recorder.quiet() / 4).min(LONGEST_PAUSE).max(usual),
        false => usual,
    }
}

/// Calls `read` at each `interval` until it returns `None`. A guest also waits for a write in one of `folders`.
pub async fn follow(folders: Vec<PathBuf>, interval: Duration, mut read: impl FnMut() -> Option<()>) {
    let watch = || {
        let writes = Writes::new().ok()?;
        folders.iter().try_for_each(|it| writes.watch(it)).ok()?;
        // SAFETY: `Writes` is the only owner of the descriptor, and keeps it open for as long as it lives.
        unsafe { AsyncFd::register_with_interest(writes, Interest::READABLE) }.ok()
    };
    let writes = is_inside().then(watch).flatten();
    while read().is_some() {
        tokio::time::sleep(interval).await;
        if let Some(writes) = &writes
            && let Ok(mut ready) = writes.readable().await
        {
            ready.clear_ready();
            writes.get_ref().take();
        }
    }
}
