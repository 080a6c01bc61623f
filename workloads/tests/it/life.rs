//! Tests `--trace-writes`, which shows what became of a lost write on each node's disk, on the small Raft store.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use crate::program::folder;
use crate::services::{expect, read, results};
use crate::storms::{SYSTEM, store};

/// Makes the store log when a value enters its files or leaves them, with the times before and after the calls.
const SELF_LOGGING: (&str, &str) = (
    "class Raft:",
    r#"
import re, time

class Disk(Disk):
    files = {}

    def append(self, name, records, flag=os.O_APPEND):
        start = time.monotonic_ns()
        super().append(name, records, flag)
        if flag == os.O_APPEND:
            self.note(start, name, self.files.get(name, set()), records)

    def replace(self, name, records):
        start = time.monotonic_ns()
        super().replace(name, records)
        self.note(start, name, set(), records)

    def note(self, start, name, kept, records):
        before = set().union(*self.files.values())
        self.files[name] = kept | set(re.findall(r"\d{7}", json.dumps(records)))
        after = set().union(*self.files.values())
        for value in before ^ after:
            for kind in ["wrote", "synced"] if value in after else ["lost"]:
                print("copy", value, kind, start, time.monotonic_ns(), flush=True)

class Raft:"#,
);

/// Runs the store, with `change` applied to its source and the bug `reply-by-index`, under a storm of partitions, and
/// returns the output. The store loses a write within a few rounds, which ends the run early.
fn lose_a_write(dir: &Path, change: (&str, &str), flags: &str) -> String {
    let storm = json!({"fault": "storm", "with": ["partition", "hold"]});
    let plan = json!({"seed": 1, "length": "5m", "steps": [{"at": "1s", "lasting": "290s", "recovery": "0s", "fault": storm}]});
    fs::write(dir.join("plan.json"), plan.to_string()).unwrap();
    let (run, plan) = (store(dir, SYSTEM, change), dir.join("plan.json"));
    let line = format!(
        "{run}:reply-by-index --plan {} --trace-writes {flags}",
        plan.display()
    );
    expect(dir, &line, 1)
}

fn life(dir: &Path) -> Value {
    results(dir)["diagnosis"]["life"].take()
}

#[test]
#[ignore = "needs FUSE"]
fn timeline_agrees_with_the_stores_own_log_and_can_be_rebuilt() {
    let dir = folder();
    let dir = dir.path();
    let out = lose_a_write(dir, SELF_LOGGING, "--workload write-once --concurrency 30");
    let found = life(dir);
    assert_eq!(found["story"], "too-few-copies", "{out}");
    assert!(out.contains("Look at the commit rule"), "{out}");

    // The store's clock differs from the history's by an unknown constant. Some offset between `least` and `most` must
    // place every event of the timeline within the call that the store logged for it.
    let (mut least, mut most, mut kinds) = (i64::MIN, i64::MAX, Vec::new());
    let events = found["events"].as_array().unwrap();
    for node in ["n1", "n2", "n3"] {
        let is_on_disk = |it: &&Value| ["wrote", "synced", "lost"].iter().any(|kind| it["kind"] == *kind);
        let shown = Vec::from_iter(events.iter().filter(|it| it["node"] == node).filter(is_on_disk));
        let (log, prefix) = (
            read(dir, &format!("{node}/node.log")),
            format!("copy {} ", found["value"]),
        );
        let logged = Vec::from_iter(log.lines().filter_map(|line| line.strip_prefix(&prefix)));
        assert!(shown.len() <= logged.len(), "{shown:?} {logged:?}");
        // The timeline ends with the read, so it may omit only the calls that ended later.
        for line in &logged[shown.len()..] {
            let end: i64 = line.rsplit(' ').next().unwrap().parse().unwrap();
            most = most.min(end - events.last().unwrap()["at_ns"].as_i64().unwrap());
        }
        for (event, line) in shown.iter().zip(logged) {
            let words = Vec::from_iter(line.split(' '));
            assert_eq!(event["kind"], words[0], "{shown:?}");
            let offset = |word: &str| word.parse::<i64>().unwrap() - event["at_ns"].as_i64().unwrap();
            (least, most) = (least.max(offset(words[1])), most.min(offset(words[2])));
            kinds.push(words[0].to_owned());
        }
    }
    assert!(
        least <= most && kinds.iter().any(|it| it == "lost"),
        "{least} {most} {out}"
    );

    let link = format!("&amp;search={}", found["value"]);
    assert!(read(dir, "report.html").contains(&link));
    let (run, bundle) = (dir.join("store/latest"), dir.join("bundle"));
    expect(
        dir,
        &format!("bundle {} --out {}", run.display(), bundle.display()),
        0,
    );
    let list = fs::read_to_string(bundle.join("bundle.txt")).unwrap();
    assert!(
        list.contains("results.json") && !list.contains("disks.bin"),
        "{list}"
    );

    let analyze = format!("analyze {}", run.display());
    expect(dir, &analyze, 1);
    assert_eq!(life(dir), found);
    fs::write(run.join("disks.bin"), "damaged").unwrap();
    assert!(expect(dir, &analyze, 1).contains("disks.bin cannot be read"));
}

#[test]
#[ignore = "needs FUSE"]
fn store_that_scrambles_its_files_gets_no_story() {
    let dir = folder();
    let scrambled = (
        r#"b"".join(map(encode, records))"#,
        r#"bytes(it ^ 0x55 for it in b"".join(map(encode, records)))"#,
    );
    let out = lose_a_write(dir.path(), scrambled, "--workload write-once --concurrency 30");
    assert!(out.contains("values cannot be seen in the nodes' files"), "{out}");
    let found = life(dir.path());
    assert_eq!([&found["story"], &found["events"]], [&Value::Null, &json!([])]);
}

#[test]
#[ignore = "needs FUSE"]
fn valid_run_stores_no_record_and_values_are_long_only_if_the_system_allows_it() {
    for (scope, is_long) in [("[scope]", true), ("[scope]\nmax_value = 65535", false)] {
        let dir = folder();
        let run = store(dir.path(), &SYSTEM.replace("[scope]", scope), ("", ""));
        expect(
            dir.path(),
            &format!("{run} --nemesis none --time-limit 3s --trace-writes"),
            0,
        );
        let history = read(dir.path(), "history.jsonl");
        let events = history
            .lines()
            .map(|line| serde_json::from_str::<Value>(line).unwrap());
        let largest = events
            .filter(|it| it["f"] == "set")
            .filter_map(|it| it["value"].as_i64())
            .max();
        assert_eq!(largest.unwrap() > 65535, is_long, "{largest:?}");
        let files = fs::read_dir(dir.path().join("store/latest")).unwrap();
        assert!(
            files
                .flatten()
                .all(|it| !it.file_name().to_string_lossy().contains("disks"))
        );
    }
}
