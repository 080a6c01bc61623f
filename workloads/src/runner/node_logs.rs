//! Follows the nodes' logs during a run, and reads them at its end.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use checker::history::{History, Nanos};
use nemesis::Record;
use tokio::task::JoinHandle;

use super::log_tail::LogTail;
use crate::analysis::{Conduct, Entry, Incident, Note, Timeline, logged_failures};
use crate::record::recorder::Recorder;
use crate::report::{LogDigest, Moments};
use crate::simulation::idle;
use std::collections::BTreeSet;

const LOG: &str = "node.log";
/// The file that dates the lines without a timestamp. Each line has a time in nanoseconds, and the log's size then.
const SIZES: &str = "log-sizes.txt";
/// How often the logs are polled.
const INTERVAL: Duration = Duration::from_millis(100);

/// Notes how the logs grow, and records each line with the text `snapshot_log` as a snapshot transfer.
pub(super) fn follow(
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

pub(super) fn sizes(folder: &Path) -> Vec<(i64, u64)> {
    let parse = |line: &str| {
        let (at, size) = line.split_once(' ')?;
        at.parse().ok().zip(size.parse().ok())
    };
    let text = fs::read_to_string(folder.join(SIZES)).unwrap_or_default();
    text.lines().filter_map(parse).collect()
}

/// The failed checks in the nodes' logs, one for each signature. A line that `others` already quote is left out.
pub(super) fn failed_checks(
    dir: &Path,
    history: &History,
    conduct: &Conduct,
    others: &[Incident],
) -> Vec<Incident> {
    let mut incidents = Vec::new();
    for node in &history.header().nodes {
        let sizes = sizes(&dir.join(node));
        if let Ok(log) = File::open(dir.join(node).join(LOG)) {
            let time = |at: Option<i64>| Nanos(at.map_or(conduct.end_ns, |at| conduct.end_ns.min(at as u64)));
            let lines = LogDigest::timed_lines(log, &sizes).map(|(at, line)| (time(at), line));
            incidents.extend(logged_failures(history, conduct, node, lines));
        }
    }
    let quoted = Vec::from_iter(others.iter().flat_map(|it| it.occurrence().messages));
    let mut seen = BTreeSet::new();
    incidents.retain(|it| {
        let finding = it.occurrence();
        !finding.messages.iter().any(|line| quoted.contains(line))
            && seen.insert(finding.signature.to_string())
    });
    incidents
}

/// A note on the worst exception that a node logged, for a run without a finding.
pub(super) fn exception_note(dir: &Path, history: &History) -> Option<String> {
    let found = history.header().nodes.iter().filter_map(|node| {
        let folder = dir.join(node);
        Some((
            node,
            LogDigest::unhandled(File::open(folder.join(LOG)).ok()?, &sizes(&folder))?,
        ))
    });
    let (node, exception) = found.min_by_key(|(_, it)| it.handling)?;
    Some(format!("{node} logged {exception}. See {node}/{LOG}"))
}

/// The digests by node. Rejoins after `failed_at` are ignored. An unreadable log is omitted; its excerpt in the report
/// says why.
pub(super) fn digests(
    dir: &Path,
    history: &History,
    conduct: &Conduct,
    failed_at: Option<Nanos>,
) -> BTreeMap<String, LogDigest> {
    let header = history.header();
    let timeline = Timeline::of(history, conduct);
    let first_fault = conduct.faults.first().map(|it| Nanos(it.from_ns));
    let calm_until = first_fault.filter(|at| failed_at.is_none_or(|failed| *at < failed));
    let digest = |name: &String| {
        let crashed = history
            .nemesis_events()
            .iter()
            .find_map(|event| match Entry::of(event) {
                Entry::Record(Record::Crashed { node, .. }) if node.as_str() == name => Some(event.time),
                _ => None,
            });
        let moments = Moments {
            zone: Some(crate::simulation::log_zone(dir)),
            zero: header.started.as_ref().and_then(|started| started.parse().ok()),
            rejoined: timeline.last_rejoin(name, crashed.or(failed_at).unwrap_or(Nanos(u64::MAX))),
            crashed,
            calm_until: calm_until.unwrap_or_default(),
            sizes: sizes(&dir.join(name)),
        };
        let log = File::open(dir.join(name).join(LOG)).ok()?;
        Some((name.clone(), LogDigest::read(log, moments).ok()?))
    };
    header.nodes.iter().filter_map(digest).collect()
}

#[cfg(test)]
mod tests {
    use checker::history::Header;

    use super::*;
    use crate::analysis::Coverage;
    use crate::verdict::situation::Situation;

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
