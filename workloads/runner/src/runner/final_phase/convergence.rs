//! Repeats the final reads of a system whose reads may be stale, until they show what it promises or its time is up.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use checker::CheckOptions;
use checker::history::{History, Nanos, Value};
use checker::{check_convergence, keys_with_losses};
use ordeal_judge::consistency::Consistency;
use ordeal_model::{FinalReads, Invocation};
use tokio::sync::watch;

use crate::runner::clients::workers::Workers;
use crate::runner::{FINAL_READS, READ_AGAIN};

/// The shortest pause between two rounds. Pauses grow with the wait, to keep the history short.
const PAUSE: Duration = Duration::from_millis(100);

/// Continues after a first round of `reads`. The system's time, `within`, began at `healed`.
pub(crate) async fn await_agreement(
    workers: &mut Workers,
    reads: impl Fn(usize) -> Vec<Invocation>,
    history: &Path,
    (promise, within): (Consistency, Duration),
    healed: Nanos,
) -> Result<()> {
    let (recorder, (_running, never)) = (workers.recorder.clone(), watch::channel(false));
    let waited = || Duration::from_nanos(recorder.now().0 - healed.0);
    let mut has_agreed = false;
    loop {
        recorder.flush()?;
        let path = history.to_owned();
        let pending = tokio::task::spawn_blocking(move || pending_keys(&path, promise)).await??;
        // Replicas that exchange their values between two reads seem to agree, so all keys are read once more.
        if (has_agreed || promise == Consistency::Durable) && pending.is_empty() {
            return Ok(());
        }
        has_agreed = pending.is_empty();
        let pause = if has_agreed {
            PAUSE
        } else {
            PAUSE.max(waited() / 4)
        };
        tokio::time::sleep(pause.min(within.saturating_sub(waited()))).await;
        let (is_last, now) = (waited() >= within, recorder.now());
        let due = |node| {
            let mut reads = reads(node);
            reads.retain(|read| has_agreed || pending.contains(&Value::from(read.key.as_str())));
            reads
        };
        let deadline = Nanos(now.0 + FINAL_READS.as_nanos() as u64);
        let round = FinalReads::new(due, workers.nodes.len(), now, READ_AGAIN, deadline);
        workers.work(round, never.clone()).await?;
        if is_last {
            return Ok(());
        }
    }
}

fn pending_keys(history: &Path, promise: Consistency) -> Result<BTreeSet<Value>> {
    let history = History::open(history, &Default::default())?;
    Ok(match promise {
        Consistency::Eventual(promise) => {
            check_convergence(&history, &CheckOptions::default(), promise)?.pending
        }
        _ => keys_with_losses(&history, &CheckOptions::default())?,
    })
}
