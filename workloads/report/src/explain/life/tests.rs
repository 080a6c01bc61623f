use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use nemesis::disk::{FileChange, FileEvent};
use ordeal_model::disks::DiskEvent;
use serde_json::json;

use super::Story::*;
use super::*;
use crate::made_up::{MS, Run};

const VALUE: i64 = 7_654_321;
const LATER: i64 = 8_765_432;
const LOG: (u64, &str) = (2, "log");
const SNAPSHOT: (u64, &str) = (3, "snapshot");
const EVERY_NODE: [usize; 3] = [0, 1, 2];

/// A run of three nodes. n1 acknowledges `VALUE` at 1001 ms, and n3 misses it at 2000 ms. Ten earlier writes reach every
/// log in time.
struct Cluster {
    run: Run,
    events: Vec<DiskEvent>,
    period: Period,
    spell: fn(i64) -> Vec<u8>,
}

fn earlier(number: i64) -> i64 {
    2_000_003 + number * 111_110
}

impl Cluster {
    fn new() -> Self {
        Self::spelling(|value| format!("[{value}]").into_bytes())
    }

    fn spelling(spell: fn(i64) -> Vec<u8>) -> Self {
        let mut cluster = Self {
            run: Run::new("kv", 3),
            events: Vec::new(),
            period: Period {
                from_ns: 0,
                to_ns: u64::MAX,
            },
            spell,
        };
        for number in 0..10 {
            let (at, value) = (10 + number * 10, earlier(number));
            cluster.run.set(at, "n1", &format!("e{number}"), value);
            cluster.store(at, &EVERY_NODE, LOG, value);
        }
        cluster.run.set(1000, "n1", "k", VALUE);
        cluster.run.get(2000, "n3", "k", json!(null));
        cluster
    }

    fn change(
        &mut self,
        at: i64,
        nodes: &[usize],
        (inode, path): (u64, &str),
        change: FileChange,
        data: &[u8],
    ) -> &mut Self {
        for node in nodes {
            let file = FileEvent {
                inode: Some(inode),
                path: path.to_owned(),
                change: change.clone(),
                cause: "a call".to_owned(),
                is_fault: false,
                call: at as usize,
                data: data.to_vec(),
            };
            let (at_ns, node) = ((at * MS + MS / 2) as u64, *node);
            self.events.push(DiskEvent { at_ns, node, file });
        }
        self
    }

    /// Writes a value at an offset that grows with the time, so that nothing is overwritten.
    fn write(&mut self, at: i64, nodes: &[usize], file: (u64, &str), value: i64) -> &mut Self {
        let (data, data_from) = ((self.spell)(value), at as u64 * 100);
        let change = FileChange::Write {
            bytes: data_from..data_from + data.len() as u64,
            data_from,
            is_mapped: false,
        };
        self.change(at, nodes, file, change, &data)
    }

    fn store(&mut self, at: i64, nodes: &[usize], file: (u64, &str), value: i64) -> &mut Self {
        let (bytes, began) = (0..u64::MAX, at as usize);
        self.write(at, nodes, file, value);
        self.change(at, nodes, file, FileChange::Sync { bytes, began }, &[])
    }

    /// Removes what was written to the log from `since` on.
    fn truncate(&mut self, at: i64, nodes: &[usize], since: u64) -> &mut Self {
        self.change(at, nodes, LOG, FileChange::Erase(since * 100..u64::MAX), &[])
    }

    fn life(&mut self) -> Life {
        let history = self.run.history();
        let write = history.operations().find(|it| it.input().as_int() == Some(VALUE));
        self.events.sort_by_key(|it| it.at_ns);
        let (period, events) = (self.period, self.events.clone());
        let suspects = [write.expect("the write").id()];
        Life::of(&history, &suspects, &DiskRecord { period, events }, &[]).expect("a miss")
    }

    fn story(&mut self) -> Option<Story> {
        self.life().story
    }
}

fn texts(life: &Life, node: &str) -> Vec<String> {
    let own = life.events.iter().filter(|it| it.node == node);
    own.map(|it| it.text.clone()).collect()
}

#[test]
fn acknowledgement_before_a_majority_has_copies_is_the_first_story() {
    let life = Cluster::new()
        .store(1000, &[0], LOG, VALUE)
        .store(1002, &[1], LOG, VALUE)
        .life();
    assert_eq!(life.story, Some(TooFewCopies));
    let acknowledgement = "acknowledged it when 1 of 3 nodes had written it, and 1 had synced it";
    assert_eq!(
        texts(&life, "n1")[1..],
        ["wrote it to log", "synced it", acknowledgement]
    );
}

#[test]
fn acknowledgement_of_a_dropped_entry_also_points_to_the_responses() {
    let mut cluster = Cluster::new();
    assert!(
        !cluster
            .store(1000, &[0], LOG, VALUE)
            .life()
            .sentence
            .contains("dropped")
    );
    cluster
        .truncate(1000, &[0], 1000)
        .events
        .last_mut()
        .expect("the truncation")
        .at_ns += 1000;
    assert!(cluster.life().sentence.ends_with("whose entries were dropped"));
}

#[test]
fn cas_that_missed_the_write_is_blamed_if_it_was_acknowledged_too_early() {
    for (holders, story) in [(&[2][..], TooFewCopies), (&[1, 2], ReaderHadCopy)] {
        let mut cluster = Cluster::new();
        cluster.run.write(1500, "n3", "cas", "k", json!([null, LATER]));
        cluster.store(1000, &EVERY_NODE, LOG, VALUE);
        assert_eq!(cluster.store(1500, holders, LOG, LATER).story(), Some(story));
    }
}

#[test]
fn early_acknowledgement_after_a_change_of_leader_also_points_to_elections() {
    for (elected_at, is_named) in [(1000, true), (1200, false)] {
        let mut cluster = Cluster::new();
        cluster.run.role(0, "n2", "follower", 1);
        cluster.run.role(elected_at, "n2", "leader", 2);
        let life = cluster.store(1000, &[0], LOG, VALUE).life();
        assert_eq!(life.story, Some(TooFewCopies));
        assert_eq!(life.sentence.contains("elections"), is_named, "{life:?}");
    }
}

#[test]
fn early_cas_after_a_change_of_leader_also_points_to_the_responses() {
    let mut cluster = Cluster::new();
    cluster.run.role(0, "n2", "follower", 1);
    cluster.run.role(1200, "n2", "leader", 2);
    cluster.run.write(1500, "n3", "cas", "k", json!([null, LATER]));
    cluster.store(1000, &EVERY_NODE, LOG, VALUE);
    let life = cluster.store(1500, &[2], LOG, LATER).life();
    assert_eq!(life.story, Some(TooFewCopies));
    assert!(life.sentence.contains("whose entries were dropped"), "{life:?}");
}

#[test]
fn late_copies_are_no_evidence_in_a_store_that_always_writes_late() {
    let mut cluster = Cluster::new();
    cluster.events.iter_mut().for_each(|it| it.at_ns += 5 * MS as u64);
    assert_eq!(
        cluster.store(1005, &[0, 1], LOG, VALUE).story(),
        Some(ReaderLackedCopy)
    );
}

#[test]
fn unsynced_copies_count_as_too_few_only_if_the_power_failed() {
    let mut cluster = Cluster::new();
    assert_eq!(
        cluster.write(1000, &EVERY_NODE, LOG, VALUE).story(),
        Some(ReaderHadCopy)
    );
    assert_eq!(
        cluster.truncate(1500, &EVERY_NODE, 1000).story(),
        Some(CopiesErased)
    );
    let truncations = cluster.events.iter_mut().rev().take(3);
    truncations.for_each(|it| it.file.is_fault = true);
    assert_eq!(cluster.story(), Some(TooFewCopies));
}

#[test]
fn sync_covers_neither_a_later_write_nor_one_whose_sync_has_failed() {
    let (mut cluster, bytes) = (Cluster::new(), 0..u64::MAX);
    let sync = |began| FileChange::Sync {
        bytes: bytes.clone(),
        began,
    };
    cluster.write(1000, &EVERY_NODE, LOG, VALUE);
    cluster.change(1100, &[0], LOG, sync(999), &[]);
    cluster.change(1100, &[1], LOG, FileChange::FailedSync, &[]);
    let life = cluster.change(1200, &[1, 2], LOG, sync(1100), &[]).life();
    let synced = life.events.iter().filter(|it| it.kind == EventKind::Synced);
    assert_eq!(Vec::from_iter(synced.map(|it| &it.node)), ["n3"]);
}

#[test]
fn catching_up_is_suspected_only_if_the_reader_never_gets_a_copy() {
    let mut cluster = Cluster::new();
    let sentence = cluster.store(1000, &[0, 1], LOG, VALUE).life().sentence;
    assert!(sentence.contains("catches up"), "{sentence}");
    let sentence = cluster.store(5000, &[2], LOG, VALUE).life().sentence;
    assert!(sentence.ends_with("leadership before a read"), "{sentence}");
}

#[test]
fn reader_without_a_copy_is_told_apart_from_erased_copies() {
    let mut cluster = Cluster::new();
    assert_eq!(
        cluster.store(1000, &[0, 1], LOG, VALUE).story(),
        Some(ReaderLackedCopy)
    );
    let life = cluster.truncate(1500, &[1], 1000).life();
    assert_eq!(life.story, Some(CopiesErased));
    assert_eq!(
        texts(&life, "n2"),
        ["wrote it to log", "synced it", "lost it (a call)"]
    );
}

#[test]
fn erased_write_that_outlived_its_leader_also_points_to_the_commit_rule() {
    for (elected_at, is_named) in [(1000, true), (1200, false)] {
        let mut cluster = Cluster::new();
        cluster.run.role(0, "n2", "follower", 1);
        cluster.run.role(elected_at, "n2", "leader", 2);
        let life = (cluster
            .store(1000, &[0, 1], LOG, VALUE)
            .truncate(1500, &[0, 1], 1000))
        .life();
        assert_eq!(life.story, Some(CopiesErased));
        assert_eq!(life.sentence.contains("commit rule"), is_named, "{life:?}");
    }
}

#[test]
fn story_points_to_no_code_if_a_restart_could_explain_the_copies() {
    let mut cluster = Cluster::new();
    cluster
        .store(1000, &[0, 1], LOG, VALUE)
        .truncate(1500, &[0, 1], 1000);
    assert!(cluster.life().sentence.contains("Look at"));
    cluster.run.stop("kill", &["n2"], (1200, 1400));
    let sentence = cluster.life().sentence;
    assert!(
        sentence.contains("kill") && !sentence.contains("Look at"),
        "{sentence}"
    );
}

#[test]
fn copy_that_moves_into_a_snapshot_is_not_erased() {
    let mut cluster = Cluster::new();
    cluster.store(1000, &EVERY_NODE, LOG, VALUE);
    cluster.store(1400, &EVERY_NODE, (SNAPSHOT.0, "snapshot.tmp"), VALUE);
    assert_eq!(
        cluster.truncate(1500, &EVERY_NODE, 1000).story(),
        Some(CopiesErased)
    );
    let life = cluster
        .change(1450, &EVERY_NODE, SNAPSHOT, FileChange::Rename, &[])
        .life();
    assert_eq!(life.story, Some(ReaderHadCopy));
    assert_eq!(
        texts(&life, "n2"),
        ["wrote it to log", "synced it", "kept it in snapshot"]
    );
}

#[test]
fn value_that_a_snapshot_replaces_by_a_later_one_is_not_erased() {
    let mut cluster = Cluster::new();
    cluster.run.set(1200, "n1", "k", LATER);
    cluster
        .store(1000, &[0, 1], LOG, VALUE)
        .store(1400, &[0, 1], SNAPSHOT, LATER);
    assert_eq!(
        cluster.truncate(1500, &[0, 1], 1000).story(),
        Some(ReaderLackedCopy)
    );
    assert_eq!(cluster.store(1600, &[2], SNAPSHOT, LATER).story(), None);
}

#[test]
fn copies_may_be_in_a_compressed_snapshot_if_a_node_returns_what_it_has_erased() {
    let mut cluster = Cluster::new();
    cluster
        .store(1000, &EVERY_NODE, LOG, VALUE)
        .truncate(1500, &EVERY_NODE, 0);
    assert_eq!(cluster.story(), Some(CopiesErased));
    cluster.run.get(3000, "n1", "e1", earlier(1));
    let life = cluster.life();
    assert_eq!(life.story, None);
    assert!(life.events.iter().all(|it| it.kind != EventKind::Lost));
}

#[test]
fn logged_cas_that_expects_the_value_is_no_copy() {
    let mut cluster = Cluster::new();
    let cas = json!([VALUE, LATER]);
    cluster
        .run
        .operation(1500, "n3", ("cas", "k"), cas.clone(), ("info", cas));
    cluster.store(1000, &[0, 1], LOG, VALUE);
    let life = cluster
        .write(1500, &[2], LOG, VALUE)
        .store(1501, &[2], LOG, LATER)
        .life();
    assert_eq!(life.story, Some(ReaderLackedCopy));
    assert_eq!(texts(&life, "n3").len(), 1);
}

#[test]
fn values_are_found_in_base64_hex_and_binary() {
    let spellings: [fn(i64) -> Vec<u8>; 4] = [
        |value| {
            STANDARD
                .encode(format!("{}{value}!", "x".repeat(value as usize / 10 % 3)))
                .into_bytes()
        },
        |value| String::from_iter(value.to_string().bytes().map(|it| format!("{it:x}"))).into_bytes(),
        |value| value.to_le_bytes().to_vec(),
        |value| value.to_be_bytes().to_vec(),
    ];
    for spell in spellings {
        let mut cluster = Cluster::spelling(spell);
        assert_eq!(
            cluster.store(1000, &EVERY_NODE, LOG, VALUE).story(),
            Some(ReaderHadCopy)
        );
    }
}

#[test]
fn nothing_is_claimed_about_copies_that_cannot_be_followed() {
    let reason = |cluster: &mut Cluster| {
        let life = cluster.life();
        assert_eq!((life.story, life.events), (None, Vec::new()));
        life.sentence
    };
    let mut encrypted = Cluster::spelling(|value| (value ^ 0x5a5a_5a5a).to_le_bytes().to_vec());
    assert!(reason(&mut encrypted).contains("0 of 10 other acknowledged values"));
    assert!(reason(Cluster::new().store(500, &[0], LOG, VALUE)).contains("by chance"));
    for (from, to) in [(1001, 9000), (0, 2000)] {
        let mut cluster = Cluster::new();
        (cluster.period.from_ns, cluster.period.to_ns) = (from * MS as u64, to * MS as u64);
        assert!(reason(&mut cluster).contains("covers only"));
    }
    let mut mapped = Cluster::new();
    if let FileChange::Write { is_mapped, .. } = &mut mapped.events[0].file.change {
        *is_mapped = true;
    }
    assert!(reason(&mut mapped).contains("memory maps"));
}

#[test]
fn no_majority_applies_if_values_do_not_reach_every_node() {
    let mut cluster = Cluster::new();
    assert_eq!(cluster.store(1000, &[0], LOG, VALUE).story(), Some(TooFewCopies));
    cluster.events.retain(|it| it.node != 1);
    assert_eq!(cluster.story(), None);
}

#[test]
fn no_majority_applies_to_shards_even_if_moves_take_values_to_every_node() {
    let mut cluster = Cluster::new();
    cluster.run.role(0, "n1", "leader", 1);
    assert_eq!(cluster.store(1000, &[0], LOG, VALUE).story(), Some(TooFewCopies));
    cluster.run.role(1, "n2", "leader", 1);
    assert_eq!(cluster.story(), None);
}

#[test]
fn copies_that_are_erased_before_the_promise_were_still_written() {
    let mut cluster = Cluster::new();
    cluster
        .store(1000, &EVERY_NODE, LOG, VALUE)
        .truncate(1000, &EVERY_NODE, 1000);
    let truncations = cluster.events.iter_mut().rev().take(3);
    truncations.for_each(|it| it.at_ns += 1000);
    let life = cluster.life();
    assert_eq!(life.story, Some(CopiesErased));
    let acknowledgement = "acknowledged it when 3 of 3 nodes had written it, and 3 had synced it";
    assert!(
        texts(&life, "n1").contains(&acknowledgement.to_owned()),
        "{life:?}"
    );
}

#[test]
fn value_that_is_found_nowhere_has_no_story_if_others_are_missing_too() {
    let mut cluster = Cluster::new();
    for number in 10..30 {
        let (at, value) = (10 + number * 10, earlier(number));
        cluster.run.set(at, "n1", &format!("e{number}"), value);
        cluster.store(at, &EVERY_NODE, LOG, value);
    }
    assert_eq!(cluster.story(), Some(TooFewCopies));
    cluster.events.drain(..6);
    assert!(cluster.life().sentence.contains("neither were 1 of 30"));
}

#[test]
fn counts_are_of_visible_copies_if_a_node_shows_no_values() {
    let mut cluster = Cluster::new();
    cluster
        .store(1000, &[0], LOG, VALUE)
        .events
        .retain(|it| it.node == 0);
    let life = cluster.life();
    assert!(
        texts(&life, "n1")[3].contains("1 of 3 nodes had visibly written it"),
        "{life:?}"
    );
    assert!(texts(&life, "n3")[0].contains("no visible copy"), "{life:?}");
}
