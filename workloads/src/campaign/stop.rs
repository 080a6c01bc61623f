//! Decides when a run in progress is stopped because its campaign's budget has ended.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

use checker::history::Value;
use serde::Deserialize;

use crate::analysis::is_mutation;
use crate::runner::log_tail::LogTail;

/// How often the history is read.
const POLL: Duration = Duration::from_millis(50);

/// When a run gets a SIGINT.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Stop {
    At(Instant),
    /// When the system acknowledges a write that began after this instant. A run that is stopped during an outage cannot
    /// tell whether the system would have recovered.
    WhenServing(Instant),
}

impl Stop {
    /// Waits until the run in the results directory `store` is to be stopped.
    pub(super) async fn due(self, store: &Path) {
        let (Self::At(at) | Self::WhenServing(at)) = self;
        tokio::time::sleep_until(at.into()).await;
        if matches!(self, Self::WhenServing(_)) {
            next_write(&store.join("current/history.jsonl")).await;
        }
    }
}

/// Waits until a new write is acknowledged. The path exists only while the run records its history.
async fn next_write(history: &Path) {
    let Ok(mut tail) = LogTail::open(history) else {
        return;
    };
    let mut writers = Writers::default();
    while history.exists() {
        if std::iter::from_fn(|| tail.next_line()).any(|line| writers.is_acknowledgement(&line)) {
            return;
        }
        tokio::time::sleep(POLL).await;
    }
}

/// The processes that have a write in flight.
#[derive(Default)]
struct Writers(BTreeSet<u64>);

impl Writers {
    /// Takes the next line of a history, and returns whether it acknowledges one of the writes.
    fn is_acknowledgement(&mut self, line: &str) -> bool {
        #[derive(Deserialize)]
        struct ClientEvent {
            process: u64,
            #[serde(rename = "type")]
            kind: String,
            f: String,
            value: Option<Value>,
            /// Set in a user's own workload.
            #[serde(rename = "write?")]
            is_write: Option<bool>,
        }
        let Ok(event) = serde_json::from_str::<ClientEvent>(line) else {
            return false;
        };
        let was_writing = self.0.remove(&event.process);
        let input = event.value.unwrap_or(Value::Nil);
        if event.kind == "invoke" && event.is_write.unwrap_or_else(|| is_mutation(&event.f, &input)) {
            self.0.insert(event.process);
        }
        was_writing && event.kind == "ok"
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::io::Write;

    use tokio::time::timeout;

    use super::*;

    #[test]
    fn only_a_write_that_succeeds_is_an_acknowledgement() {
        for (operation, end, expected) in [
            (r#""f":"set","value":2"#, "ok", true),
            (r#""f":"txn","value":[["append",1,2]]"#, "ok", true),
            (r#""f":"book","write?":true"#, "ok", true),
            (r#""f":"set","value":2"#, "info", false),
            (r#""f":"set","value":2"#, "fail", false),
            (r#""f":"get","value":null"#, "ok", false),
            (r#""f":"txn","value":[["r",1,null]]"#, "ok", false),
            (r#""f":"report","write?":false"#, "ok", false),
        ] {
            let mut writers = Writers::default();
            assert!(!writers.is_acknowledgement(&format!(r#"{{"process":1,"type":"invoke",{operation}}}"#)));
            assert!(!writers.is_acknowledgement(r#"{"process":2,"type":"ok","f":"set"}"#));
            let end = format!(r#"{{"process":1,"type":"{end}","f":"any"}}"#);
            assert_eq!(writers.is_acknowledgement(&end), expected, "{operation} {end}");
        }
    }

    fn append_write(history: &Path, end: &str) {
        let mut file = (fs::File::options().append(true).create(true).open(history)).expect("opened");
        for kind in ["invoke", end] {
            writeln!(file, r#"{{"process":1,"type":"{kind}","f":"set"}}"#).expect("written");
        }
    }

    async fn assert_due_only_after(change: impl FnOnce(&Path)) {
        let store = tempfile::tempdir().expect("a folder");
        let history = store.path().join("current/history.jsonl");
        fs::create_dir(store.path().join("current")).expect("made");
        append_write(&history, "ok");
        let mut due = std::pin::pin!(Stop::WhenServing(Instant::now()).due(store.path()));
        for _ in 0..2 {
            assert!(timeout(POLL * 4, &mut due).await.is_err(), "due in an outage");
            append_write(&history, "info");
        }
        change(&history);
        timeout(Duration::from_secs(100), due).await.expect("due");
    }

    #[tokio::test]
    async fn run_is_stopped_when_its_outage_ends() {
        assert_due_only_after(|history| append_write(history, "ok")).await;
    }

    #[tokio::test]
    async fn run_is_stopped_when_it_no_longer_records() {
        assert_due_only_after(|history| fs::remove_file(history).expect("removed")).await;
    }
}
