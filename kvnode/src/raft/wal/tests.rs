use openraft::EntryPayload;
use openraft::vote::leader_id_std::CommittedLeaderId;
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::raft::mem_disk::{Failure, MemDisk};
use crate::state::command::{Command, Operation};

/// Writes a batch and tidies up, as the log does.
fn commit(wal: &mut Wal, records: &[Record]) -> io::Result<()> {
    wal.commit(records).and_then(|()| wal.tidy())
}

fn log_id(term: u64, index: u64) -> LogId {
    LogId::new(CommittedLeaderId::new(term), index)
}

fn entry(index: u64, value: &str) -> Entry {
    let operation = Operation::Set {
        key: "k".into(),
        value: value.into(),
        ttl_ms: None,
    };
    Entry::new(log_id(1, index), EntryPayload::Normal(Command::new(operation)))
}

/// A simple model of the log's contents.
#[derive(Debug, Default, Clone, PartialEq)]
struct Model {
    vote: Option<Vote>,
    purged: Option<LogId>,
    entries: Vec<Entry>,
}

impl Model {
    fn next(&self) -> u64 {
        let purged = self.purged.map_or(0, |log_id| log_id.index + 1);
        self.entries.last().map_or(purged, |entry| entry.index() + 1)
    }

    fn apply(&mut self, records: &[Record]) {
        for record in records {
            match record.clone() {
                Record::Vote(vote) => self.vote = Some(vote),
                Record::Append(entry) => self.entries.push(entry),
                Record::TruncateFrom(index) => self.entries.retain(|entry| entry.index() < index),
                Record::Purge(log_id) => {
                    self.entries.retain(|entry| entry.index() > log_id.index);
                    self.purged = Some(log_id);
                }
                Record::Committed(_) | Record::Rules(_) => {}
            }
        }
    }

    fn of(kept: &Kept) -> Model {
        Model {
            vote: kept.vote.clone(),
            purged: kept.purged,
            entries: kept.entries.clone(),
        }
    }

    /// A random batch that is valid in the current state.
    fn some_batch(&self, rng: &mut ChaCha8Rng) -> Vec<Record> {
        let mut after = self.clone();
        let mut records = Vec::new();
        for _ in 0..rng.random_range(1..4) {
            let first = after.purged.map_or(0, |log_id| log_id.index + 1);
            let record = match rng.random_range(0..10) {
                0 => Record::Vote(Vote::new(rng.random_range(0..9), "n1".parse().expect("a name"))),
                1 if after.next() > first => Record::TruncateFrom(rng.random_range(first..after.next())),
                2 if after.next() > first => Record::Purge(log_id(1, rng.random_range(first..after.next()))),
                3 => Record::Committed(Some(log_id(1, after.next()))),
                _ => Record::Append(entry(after.next(), &"v".repeat(rng.random_range(0..300)))),
            };
            after.apply(std::slice::from_ref(&record));
            records.push(record);
        }
        records
    }
}

fn open(disk: &MemDisk) -> Result<(Wal, Kept), WalError> {
    let (mut wal, kept) = Wal::open(Arc::new(disk.clone()), Path::new("log"))?;
    wal.segment_bytes = 2000;
    Ok((wal, kept))
}

/// Runs one seed until the first failure, and returns the successive models. The second to last is the
/// acknowledged state.
fn run(disk: &MemDisk, seed: u64, batches: usize) -> Vec<Model> {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let mut models = vec![Model::default()];
    let Ok((mut wal, _)) = open(disk) else {
        return models;
    };
    for _ in 0..batches {
        let mut model = models.last().expect("one").clone();
        let records = model.some_batch(&mut rng);
        model.apply(&records);
        let mut written = commit(&mut wal, &records);
        if written
            .as_ref()
            .is_err_and(|error| error.kind() == io::ErrorKind::StorageFull)
        {
            written = commit(&mut wal, &records);
        }
        if written.is_err() {
            models.push(model);
            return models;
        }
        models.push(model);
        if rng.random_bool(0.3) && wal.seal().is_err() {
            break;
        }
    }
    models.push(models.last().expect("one").clone());
    models
}

/// Injects each kind of failure at each disk call, then cuts the power. Acknowledged batches must survive,
/// and the batch in progress must be atomic.
#[test]
fn whatever_fails_nothing_acknowledged_is_lost() {
    for seed in 0..12 {
        let quiet = MemDisk::default();
        run(&quiet, seed, 60);
        let calls = quiet.calls();
        assert!(calls > 100, "the run must do something");
        for at in 1..=calls {
            for failure in [Failure::Error, Failure::Torn, Failure::Full] {
                let disk = MemDisk::failing(at, failure);
                let models = run(&disk, seed, 60);
                let mut rng = ChaCha8Rng::seed_from_u64(seed ^ at as u64);
                disk.crash(&mut rng);
                let name = format!("seed {seed}, call {at}, {failure:?}");
                let (_, kept) = open(&disk).unwrap_or_else(|error| panic!("{name}: {error}"));
                let found = Model::of(&kept);
                let [.., acknowledged, last] = &models[..] else {
                    assert_eq!(found, Model::default(), "{name}");
                    continue;
                };
                assert!(
                    found == *acknowledged || found == *last,
                    "{name}: found {found:#?}"
                );
                // A second recovery gives the same result.
                assert_eq!(Model::of(&open(&disk).expect("a second time").1), found, "{name}");
            }
        }
    }
}

/// A process stops at any call without power loss, so the next one reads even unsynced writes. It trusts
/// them, so they must survive a later power loss.
#[test]
fn what_a_start_finds_outlasts_the_power() {
    for seed in 0..12 {
        let quiet = MemDisk::default();
        run(&quiet, seed, 60);
        for at in 1..=quiet.calls() {
            for failure in [Failure::Error, Failure::Torn, Failure::Lost] {
                let disk = MemDisk::failing(at, failure);
                run(&disk, seed, 60);
                disk.restart();
                let name = format!("seed {seed}, call {at}, {failure:?}");
                let found = open(&disk).unwrap_or_else(|error| panic!("{name}: {error}")).1;
                disk.crash(&mut ChaCha8Rng::seed_from_u64(seed ^ at as u64));
                let (_, left) =
                    open(&disk).unwrap_or_else(|error| panic!("{name}, then power went: {error}"));
                assert_eq!(Model::of(&left), Model::of(&found), "{name}");
            }
        }
    }
}

/// A cleanly closed and sealed log of several files.
fn closed_log() -> (MemDisk, Model) {
    let disk = MemDisk::default();
    let (mut wal, _) = open(&disk).expect("a fresh log");
    let mut model = Model::default();
    for index in 0..40 {
        let records = [Record::Append(entry(index, &"v".repeat(80)))];
        commit(&mut wal, &records).expect("a batch");
        model.apply(&records);
    }
    wal.seal().expect("a seal");
    assert!(disk.paths().len() > 2);
    (disk, model)
}

/// Damage to any synced byte is reported and stops the node. Only the seal itself may be truncated.
#[test]
fn damage_is_never_taken_for_a_torn_tail() {
    let (disk, model) = closed_log();
    for path in disk.paths() {
        let bytes = disk.read(&path).expect("the file");
        let length = bytes.iter().rposition(|byte| *byte != 0).expect("a batch") + 1;
        for at in 0..bytes.len() {
            let damaged = disk.copy();
            damaged.edit(&path, |bytes| bytes[at] ^= 1 << (at % 8));
            match open(&damaged) {
                Err(WalError::Damaged {
                    path: named, offset, ..
                }) => {
                    assert_eq!(named, path);
                    assert!(offset as usize <= at, "damage at {at} is said to be at {offset}");
                }
                Err(error) => panic!("byte {at} of {}: {error}", path.display()),
                Ok((_, kept)) => {
                    assert_eq!(
                        Model::of(&kept),
                        model,
                        "byte {at} of {} was lost",
                        path.display()
                    );
                    assert!(
                        at >= length - HEAD,
                        "damage at byte {at} of {} went unnoticed",
                        path.display()
                    );
                }
            }
        }
    }
}

/// A value can look like a batch: without the salt, this string is a valid one.
#[test]
fn a_value_is_no_proof_that_a_batch_was_synced() {
    let letters = "\0\0\0\0P:?9E\0\0\u{1}\0\0\0\0";
    let unsalted = [b"KVWAL1\n\0", letters.as_bytes()].concat();
    let (salt, first) = Salt::of(&unsalted).expect("an old file");
    assert_eq!(batch::read(&unsalted, first, salt), Some((0x0100_0045, &[][..])));
    let disk = MemDisk::default();
    let (mut wal, _) = open(&disk).expect("a fresh log");
    let small = Record::Append(entry(0, "v"));
    commit(&mut wal, std::slice::from_ref(&small)).expect("a batch");
    let path = disk.paths().pop().expect("a file");
    let used = wal.length as usize;
    commit(&mut wal, &[Record::Append(entry(1, &letters.repeat(50)))]).expect("a batch");
    for torn in (used + 1..used + 800).step_by(7) {
        let cut = disk.copy();
        cut.edit(&path, |bytes| bytes.truncate(torn));
        let (_, kept) = open(&cut).unwrap_or_else(|error| panic!("cut to {torn}: {error}"));
        assert_eq!(kept.entries.len(), 1, "cut to {torn}");
    }
}

/// Unsalted files are still read, and the log continues in new files.
#[test]
fn files_without_a_salt_are_read() {
    let disk = MemDisk::default();
    let path = Path::new("log").join("wal-000000000001.log");
    let (salt, _) = Salt::of(b"KVWAL1\n\0").expect("an old file");
    let records = [Record::Append(entry(0, "v"))];
    let bytes = [&salt.beginning()[..], &batch::encode(1, &records, salt)].concat();
    disk.create(&path)
        .and_then(|file| file.write_at(&bytes, 0))
        .expect("a file");
    for entries in 1..4 {
        let (mut wal, kept) = open(&disk).expect("it opens");
        assert_eq!(kept.entries.len(), entries);
        commit(&mut wal, &[Record::Append(entry(entries as u64, "v"))]).expect("a batch");
    }
}

/// Wherever a file is cut, recovery truncates it at a batch boundary.
#[test]
fn a_torn_tail_is_cut() {
    let (disk, model) = closed_log();
    let path = disk.paths().pop().expect("a file");
    let length = disk.read(&path).expect("the file").len();
    let mut left = Vec::new();
    for keep in 0..length {
        let cut = disk.copy();
        cut.edit(&path, |bytes| bytes.truncate(keep));
        let (mut wal, kept) = open(&cut).unwrap_or_else(|error| panic!("cut to {keep}: {error}"));
        let found = Model::of(&kept);
        assert_eq!(
            found.entries,
            model.entries[..found.entries.len()],
            "cut to {keep}"
        );
        left.push(found.entries.len());
        // The log goes on from there.
        commit(&mut wal, &[Record::Append(entry(found.next(), "more"))]).expect("a batch");
        assert_eq!(
            open(&cut).expect("again").1.entries.len(),
            found.entries.len() + 1
        );
    }
    assert!(
        left.is_sorted() && left.last() == Some(&model.entries.len()),
        "{left:?}"
    );
}

/// Unused preallocated space is removed, and is not reported as a torn tail.
#[test]
fn unused_room_is_cut_off() {
    let (disk, model) = closed_log();
    let path = disk.paths().pop().expect("a file");
    let before = inspect(&disk, Path::new("log")).expect("a whole log");
    assert!(
        !before.files.iter().any(|file| file.contains("torn")),
        "{before:?}"
    );
    let with_room = disk.read(&path).expect("the file");
    assert!(with_room.ends_with(&[0; 100]), "room is taken ahead");
    let (_, kept) = open(&disk).expect("it opens");
    assert_eq!(Model::of(&kept), model);
    let without = disk.read(&path).expect("the file");
    assert!(without.len() + 100 < with_room.len());
    assert!(with_room.starts_with(&without));
}

/// Only small batches preallocate; a large one leaves no space after it.
#[test]
fn a_large_batch_takes_no_room_ahead() {
    let disk = MemDisk::default();
    let (mut wal, _) = Wal::open(Arc::new(disk.clone()), Path::new("log")).expect("a fresh log");
    let path = disk.paths().pop().expect("a file");
    let (small, large) = ("v".repeat(80), "v".repeat(LARGE_BYTES as usize));
    let (mut model, mut index) = (Model::default(), 0);
    let mut commit = |value: &str| {
        let records = [Record::Append(entry(index, value))];
        index += 1;
        commit(&mut wal, &records).expect("a batch");
        model.apply(&records);
        let bytes = disk.read(&path).expect("the file");
        let used = bytes.iter().rposition(|byte| *byte != 0).expect("a batch") + 1;
        (bytes.len() - used) as u64
    };
    // Nothing is preallocated here. The margin allows for a few zeros at the end of the record itself.
    assert!(commit(&large) < 16);
    assert!(commit(&small) > LARGE_BYTES);
    // Large batches use up the preallocated space, and then grow the file.
    let left = (0..).map(|_| commit(&large)).find(|left| *left < LARGE_BYTES);
    assert!(left.is_some());
    assert!(commit(&large) < 16);
    assert!(commit(&small) > LARGE_BYTES);
    assert_eq!(
        Model::of(&Wal::open(Arc::new(disk), Path::new("log")).expect("it opens").1),
        model
    );
}

#[test]
fn files_that_hold_only_what_was_purged_go() {
    let disk = MemDisk::default();
    let (mut wal, _) = open(&disk).expect("a fresh log");
    let vote = Vote::new(7, "n2".parse().expect("a name"));
    commit(&mut wal, &[Record::Vote(vote.clone())]).expect("a batch");
    for index in 0..2000 {
        commit(&mut wal, &[Record::Append(entry(index, &"v".repeat(80)))]).expect("a batch");
        if index % 50 == 49 {
            commit(&mut wal, &[Record::Purge(log_id(1, index - 40))]).expect("a batch");
        }
    }
    let left = disk.paths().len();
    assert!((2..8).contains(&left), "{left} files are left");
    // The remaining files are removed without waiting for a rotation.
    commit(&mut wal, &[Record::Purge(log_id(1, 1989))]).expect("a batch");
    assert!(disk.paths().len() < left);
    let (_, kept) = open(&disk).expect("it opens");
    assert_eq!((kept.vote, kept.purged), (Some(vote), Some(log_id(1, 1989))));
    assert_eq!(kept.entries.len(), 10);
}

#[test]
fn entries_of_other_rules_are_known_until_a_snapshot_stands_for_them() {
    let disk = MemDisk::default();
    let (mut wal, _) = open(&disk).expect("a fresh log");
    let tick = Entry::new(log_id(1, 2), EntryPayload::Normal(Command::new(Operation::Tick)));
    let old = [entry(0, "v"), entry(1, "v"), tick].map(Record::Append);
    let old = [&[Record::Rules(RULES - 1)][..], &old].concat();
    commit(&mut wal, &old).expect("a batch");
    drop(wal);
    let files = || {
        disk.paths()
            .into_iter()
            .map(|path| (disk.read(&path).expect("a file"), path))
            .collect::<Vec<_>>()
    };
    let before = files();
    let refused = Wal::open_if(Arc::new(disk.clone()), Path::new("log"), |kept| {
        match kept.of_other_rules {
            Some(other) => Err(WalError::OtherRules {
                path: PathBuf::new(),
                index: other.index,
            }),
            None => Ok(()),
        }
    });
    assert!(matches!(refused, Err(WalError::OtherRules { index: 1, .. })));
    assert_eq!(files(), before, "the version that wrote it can still read it");
    let (mut wal, kept) = open(&disk).expect("it opens");
    assert_eq!(kept.of_other_rules, Some(log_id(1, 1)));
    commit(&mut wal, &[Record::Append(entry(3, "v"))]).expect("a batch");
    drop(wal);
    let (mut wal, kept) = open(&disk).expect("it opens");
    assert_eq!(
        kept.of_other_rules,
        Some(log_id(1, 1)),
        "what came since is of ours"
    );
    commit(&mut wal, &[Record::Purge(log_id(1, 1))]).expect("a batch");
    drop(wal);
    assert_eq!(open(&disk).expect("it opens").1.of_other_rules, None);
}

#[test]
fn what_is_left_of_a_file_that_was_being_removed_is_no_damage() {
    let disk = MemDisk::default();
    let (mut wal, _) = open(&disk).expect("a fresh log");
    commit(&mut wal, &[Record::Append(entry(0, "v"))]).expect("a batch");
    drop(wal);
    let leaving = Path::new("log").join(LEAVING);
    let file = disk.create(&leaving).expect("a file");
    file.write_at(&[7; 100], 0).expect("room");
    assert_eq!(open(&disk).expect("it opens").1.entries.len(), 1);
    assert!(!disk.paths().contains(&leaving));
}
