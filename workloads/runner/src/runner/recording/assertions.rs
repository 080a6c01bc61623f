//! Records the assertions that nodes report through the Antithesis SDK's local output.
//!
//! Some SDKs truncate the file when their process starts, so it is followed during the run instead of read at its end.
//! A child process inherits the file's name and truncates it too. Its parent then keeps writing at its old
//! offset: after NUL bytes, or in the middle of what the child wrote. The format is that of
//! <https://antithesis.com/docs/using_antithesis/sdk/fallback/>: one JSON object a line.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ordeal_cluster::{assertion_files, idle};
use ordeal_judge::{Assertion, Note, is_about_io};
use ordeal_model::recorder::Recorder;
use ordeal_model::redact;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::watch;

/// How often the files are read.
const INTERVAL: Duration = Duration::from_millis(20);
/// The most characters that are kept of an assertion's details.
const DETAILS: usize = 500;

/// Follows the assertion files of all nodes.
pub(crate) struct Assertions {
    state: Mutex<State>,
    recorder: Arc<Recorder>,
    /// Set to true when an assertion fails.
    stop: Option<watch::Sender<bool>>,
}

#[derive(Default)]
struct State {
    /// The nodes and their directories.
    nodes: Vec<(String, PathBuf)>,
    files: BTreeMap<(String, PathBuf), Tail>,
    /// The node, message and result of each recorded assertion, to drop the duplicates that a restarted node reports.
    recorded: BTreeSet<(String, String, bool)>,
    /// The messages of the assertions that a test should reach.
    declared: BTreeSet<String>,
    /// The first node whose assertion failed.
    failed: Option<String>,
}

impl Assertions {
    /// Follows the files of the `nodes` in the run's directory until the result is dropped.
    pub(crate) fn follow(
        dir: &Path,
        nodes: impl Iterator<Item = String>,
        recorder: Arc<Recorder>,
        stop: Option<watch::Sender<bool>>,
    ) -> Arc<Self> {
        let state = State {
            nodes: nodes.map(|node| (node.clone(), dir.join(node))).collect(),
            ..State::default()
        };
        let folders = state.nodes.iter().map(|(_, dir)| dir.clone()).collect();
        let assertions = Arc::new(Self {
            state: Mutex::new(state),
            recorder,
            stop,
        });
        let weak = Arc::downgrade(&assertions);
        let read = move || weak.upgrade().map(|assertions| assertions.read());
        tokio::spawn(idle::follow(folders, INTERVAL, read));
        assertions
    }

    /// Records what the nodes have reported since the last call.
    pub(crate) fn read(&self) {
        let state = &mut *self.state.lock();
        for (node, dir) in &state.nodes {
            for path in assertion_files(dir) {
                (state.files.entry((node.clone(), path.clone()))).or_insert_with(|| Tail::new(path));
            }
        }
        for ((node, _), tail) in &mut state.files {
            let lines = tail.lines().unwrap_or_default();
            state.declared.extend(declared_in(&lines));
            for assertion in assertions_in(node, &lines) {
                if !(state.recorded).insert((node.clone(), assertion.message.clone(), assertion.failed)) {
                    continue;
                }
                // One about I/O may only report a disk fault, which the analysis decides.
                let failed = assertion.failed && !is_about_io(&assertion.text());
                Note::Assertion(assertion).record(&self.recorder, "assertion");
                if let Some(stop) = self.stop.as_ref().filter(|_| failed) {
                    state.failed.get_or_insert_with(|| node.clone());
                    stop.send_replace(true);
                }
            }
        }
    }

    /// Reads the files for the last time, from their start.
    pub(crate) fn finish(&self) {
        self.state.lock().files.clear();
        self.read();
        let State {
            mut declared,
            recorded,
            ..
        } = std::mem::take(&mut *self.state.lock());
        declared.retain(|message| !recorded.iter().any(|it| it.1 == *message));
        if !declared.is_empty() {
            let assertions = declared.into_iter().collect();
            Note::Unreached { assertions }.record(&self.recorder, "unreached");
        }
    }

    /// Why the load was stopped, if an assertion failed.
    pub(crate) fn ended_by(&self) -> Option<String> {
        (self.state.lock().failed.as_ref()).map(|node| format!("an assertion failed on {node}"))
    }
}

/// The assertions in these lines that were reached.
fn assertions_in(node: &str, lines: &[u8]) -> Vec<Assertion> {
    let text = String::from_utf8_lossy(lines);
    let objects = text.lines().flat_map(objects_in);
    objects.filter_map(|object| parse(node, &object)).collect()
}

/// The messages of the assertions in these lines that a test should reach.
fn declared_in(lines: &[u8]) -> Vec<String> {
    let text = String::from_utf8_lossy(lines);
    let message = |object: Value| {
        let assert = object
            .get("antithesis_assert")
            .filter(|it| it["must_hit"] == true)?;
        Some(assert["message"].as_str()?.to_owned())
    };
    text.lines().flat_map(objects_in).filter_map(message).collect()
}

/// Parses a line as a JSON object. If two processes have written to the line, returns its intact assertions.
fn objects_in(line: &str) -> Vec<Value> {
    if let Ok(whole) = serde_json::from_str(line.trim_start_matches('\0')) {
        return vec![whole];
    }
    let object_with_key_at = |(at, _)| {
        let start = line[..at].rfind('{')?;
        let mut values = serde_json::Deserializer::from_str(&line[start..]).into_iter();
        values.next()?.ok()
    };
    let keys = line.match_indices("\"antithesis_assert\"");
    keys.filter_map(object_with_key_at).collect()
}

/// The assertion in a line, if it was reached. A `sometimes` counts as reached when its condition holds.
fn parse(node: &str, line: &Value) -> Option<Assertion> {
    let assert = line
        .get("antithesis_assert")
        .filter(|assert| assert["hit"] == true)?;
    let failed = match assert["assert_type"].as_str()? {
        "always" => assert["condition"] == false,
        "reachability" => assert["must_hit"] == false,
        "sometimes" if assert["condition"] == true => false,
        _ => return None,
    };
    let (location, details) = (&assert["location"], &assert["details"]);
    Some(Assertion {
        node: node.to_owned(),
        message: assert["message"].as_str().or(assert["id"].as_str())?.to_owned(),
        failed,
        location: (location["file"].as_str()).map(|file| format!("{file}:{}", location["begin_line"])),
        details: (failed && !details.is_null())
            .then(|| redact(&details.to_string()).chars().take(DETAILS).collect()),
    })
}

/// A file that grows, and may be truncated and written again.
struct Tail {
    path: PathBuf,
    /// The end of the last whole line that was read.
    offset: u64,
    /// The bytes before `offset`. If they have changed, the file was truncated or overwritten.
    last: Vec<u8>,
}

impl Tail {
    /// How many bytes before `offset` are compared to detect a rewrite. A change further back is caught when the run
    /// ends, and the file is read again from its start.
    const COMPARED: usize = 1 << 20;

    fn new(path: PathBuf) -> Self {
        Self {
            path,
            offset: 0,
            last: Vec::new(),
        }
    }

    /// The complete lines added since the last call.
    fn lines(&mut self) -> std::io::Result<Vec<u8>> {
        let mut file = File::open(&self.path)?;
        let mut there = vec![0; self.last.len()];
        if file
            .read_exact_at(&mut there, self.offset - self.last.len() as u64)
            .is_err()
            || there != self.last
        {
            (self.offset, self.last) = (0, Vec::new());
        }
        let mut bytes = Vec::new();
        file.seek(SeekFrom::Start(self.offset))?;
        file.read_to_end(&mut bytes)?;
        bytes.truncate(
            bytes
                .iter()
                .rposition(|byte| *byte == b'\n')
                .map_or(0, |end| end + 1),
        );
        self.offset += bytes.len() as u64;
        self.last.extend(&bytes);
        self.last.drain(..self.last.len().saturating_sub(Self::COMPARED));
        Ok(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_a_broken_always_and_a_reached_unreachable_fail() {
        // Each case has the type, `hit`, `must_hit` and `condition`, then whether the assertion failed (`None` if it
        // was not reached).
        for (kind, hit, must_hit, condition, expected) in [
            ("always", true, true, true, Some(false)),
            ("always", true, true, false, Some(true)),
            ("always", true, false, false, Some(true)),
            ("always", false, true, false, None),
            ("sometimes", true, true, true, Some(false)),
            ("sometimes", true, true, false, None),
            ("reachability", true, true, true, Some(false)),
            ("reachability", true, false, false, Some(true)),
            ("reachability", false, false, false, None),
        ] {
            let line = json!({"antithesis_assert": {
                "assert_type": kind, "hit": hit, "must_hit": must_hit, "condition": condition, "message": "m",
            }});
            let parsed = parse("n1", &line);
            assert_eq!(parsed.map(|it| it.failed), expected, "{line}");
        }
        for other in [
            r#"{"antithesis_sdk": {}}"#,
            r#"{"antithesis_assert": 7}"#,
            "{\"anti",
            "",
        ] {
            assert_eq!(assertions_in("n1", other.as_bytes()), []);
        }
    }

    #[test]
    fn a_failure_is_found_when_a_parent_and_its_child_share_the_file() {
        use std::io::Write;
        let failure = |message: &str| {
            let assert =
                json!({"assert_type": "always", "hit": true, "condition": false, "message": message});
            format!("{}\n", json!({ "antithesis_assert": assert }))
        };
        let padding = |length: usize| format!("{}\n", json!({ "event": "x".repeat(length) }));
        // The child's first line ends before the parent's offset, or after it.
        for (of_parent, of_child) in [(20_000, 10), (500, 20_000)] {
            let folder = tempfile::tempdir().expect("a folder");
            let mut tail = Tail::new(folder.path().join("output"));
            let path = tail.path.clone();
            let mut write = |file: &mut File, line: String| -> Vec<String> {
                file.write_all(line.as_bytes()).expect("written");
                let found = assertions_in("n1", &tail.lines().expect("read"));
                found.into_iter().map(|assertion| assertion.message).collect()
            };
            let mut parent = File::create(&path).expect("created");
            write(&mut parent, padding(of_parent));
            let mut child = File::create(&path).expect("truncated");
            write(&mut child, padding(of_child));
            assert_eq!(write(&mut parent, failure("parent")), ["parent"]);
            assert!(write(&mut child, failure("child")).contains(&"child".to_owned()));
        }
    }

    #[test]
    fn a_file_is_read_in_whole_lines_and_again_after_a_truncation() {
        let folder = tempfile::tempdir().expect("a folder");
        let mut tail = Tail::new(folder.path().join("output"));
        for (contents, new) in [
            ("one\ntw", "one\n"),
            ("one\ntwo\n", "two\n"),
            ("one\ntwo\n", ""),
            ("three\nfour\n", "three\nfour\n"),
            ("five\n", "five\n"),
        ] {
            std::fs::write(&tail.path, contents).expect("written");
            assert_eq!(tail.lines().expect("read"), new.as_bytes(), "{contents}");
        }
    }
}
