//! Follows the nodes' logs during a run.

use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use checker::history::Nanos;
use ordeal_cluster::idle;
use ordeal_judge::Note;
use ordeal_judge::node_log::{LOG, SIZES};
use ordeal_model::recorder::Recorder;
use tokio::task::JoinHandle;

use super::log_tail::LogTail;

/// How often the logs are polled.
const INTERVAL: Duration = Duration::from_millis(100);

/// Notes how the logs grow, and records each line with the text `snapshot_log` as a snapshot transfer.
pub(crate) fn follow(
    dir: &Path,
    nodes: &[String],
    snapshot_log: Option<String>,
    recorder: &Arc<Recorder>,
) -> JoinHandle<()> {
    let open = |node: &String| {
        let folder = dir.join(node);
        let tail = LogTail::open(&folder.join(LOG)).ok()?;
        Some((
            node.clone(),
            tail,
            File::create(folder.join(SIZES)).ok()?,
            u64::MAX,
        ))
    };
    let mut logs = Vec::from_iter(nodes.iter().filter_map(open));
    let (recorder, mut at) = (Arc::downgrade(recorder), Some(Nanos(0)));
    let mut poll = move || {
        let recorder = recorder.upgrade()?;
        let now = at.take().unwrap_or_else(|| recorder.now());
        for (node, tail, sizes, last) in &mut logs {
            let Some(size) = tail.size().filter(|size| *size != *last) else {
                continue;
            };
            *last = size;
            // Without this entry, a report only dates some lines later.
            let _ = sizes.write_all(format!("{} {size}\n", now.0).as_bytes());
            while let Some(text) = &snapshot_log
                && let Some(line) = tail.next_line()
            {
                if line.contains(text.as_str()) {
                    Note::SnapshotTransfer { node: node.clone() }.record(&recorder, "snapshot-transfer");
                }
            }
        }
        Some(())
    };
    poll();
    let folders = nodes.iter().map(|node| dir.join(node)).collect();
    tokio::spawn(idle::follow(folders, INTERVAL, poll))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use checker::history::{Header, History};
    use ordeal_judge::Coverage;
    use ordeal_judge::node_log::sizes;
    use ordeal_model::Situation;

    use super::*;

    #[tokio::test]
    async fn snapshot_counts_only_if_it_is_logged_during_the_run() {
        let dir = tempfile::tempdir().expect("a folder");
        let (folder, history) = (dir.path().join("n1"), dir.path().join("history.jsonl"));
        fs::create_dir(&folder).expect("created");
        let mut log = File::create(folder.join(LOG)).expect("created");
        log.write_all(b"restored 1\n").expect("written");
        let recorder = Arc::new(Recorder::create(&history, &Header::for_model("kv"), None).expect("created"));
        let task = follow(
            dir.path(),
            &["n1".to_owned()],
            Some("restored".to_owned()),
            &recorder,
        );
        log.write_all(b"other\nrestored 2\n").expect("written");
        while sizes(&folder).len() < 2 {
            tokio::time::sleep(INTERVAL / 10).await;
        }
        task.abort();
        recorder.flush().expect("written");
        let history = History::open(history, &Default::default()).expect("a history");
        assert_eq!(Coverage::of(&history).situations[&Situation::SnapshotTransfer], 1);
        assert!(matches!(sizes(&folder)[..], [(0, 11), (1.., 28)]));
    }
}
