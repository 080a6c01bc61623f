//! Tests short scripts of calls against every state that each can leave. `ci/checks/disk-model` compares the
//! model with real file systems.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::fault::Loss;

struct Story {
    model: Model,
    now: Instant,
}

impl Story {
    /// Runs a script on an empty disk. In `write FILE PAGE LETTERS` each letter fills a page.
    fn new(rules: Rules, script: &str) -> Story {
        let mut story = Story {
            model: Model::new(Image::empty(0, 0), rules),
            now: Instant::now(),
        };
        story.run(script);
        story
    }

    fn inode(&self, path: &str) -> Inode {
        self.model
            .live
            .find(Path::new(path.trim_start_matches('.')))
            .expect(path)
    }

    fn entry(&self, path: &str) -> Entry {
        let (folder, name) = path.rsplit_once('/').unwrap_or((".", path));
        Entry {
            folder: self.inode(folder),
            name: name.into(),
        }
    }

    fn run(&mut self, script: &str) {
        for line in script.split(';') {
            let number = |text: &str| text.parse::<u64>().expect(line);
            let began = self.model.calls();
            let call = match line.split_whitespace().collect::<Vec<_>>()[..] {
                [verb @ ("create" | "mkdir"), path] => Call::Create {
                    inode: self.model.new_inode(),
                    node: if verb == "mkdir" {
                        Node::folder(0o755, 0, 0)
                    } else {
                        Node::file(0o644, 0, 0)
                    },
                    entry: Some(self.entry(path)),
                },
                ["write", path, page, letters] => Call::Write {
                    inode: self.inode(path),
                    offset: number(page) * PAGE as u64,
                    data: letters.bytes().flat_map(|letter| [letter; PAGE]).collect(),
                    is_mapped: false,
                },
                ["fsync", path] => Call::Sync {
                    inode: self.inode(path),
                    began,
                    scope: SyncScope::All,
                },
                ["fdatasync", path] => Call::Sync {
                    inode: self.inode(path),
                    began,
                    scope: SyncScope::Data,
                },
                ["slow-fsync", path] => Call::Sync {
                    inode: self.inode(path),
                    began: began - 1,
                    scope: SyncScope::All,
                },
                ["msync", path, page] => Call::Sync {
                    inode: self.inode(path),
                    began,
                    scope: SyncScope::Pages(number(page)..number(page) + 1),
                },
                ["put", path, offset, text] => Call::Write {
                    inode: self.inode(path),
                    offset: number(offset),
                    data: text.into(),
                    is_mapped: false,
                },
                ["write-back", path, page, ref flags @ ..] => Call::WriteRange {
                    inode: self.inode(path),
                    pages: number(page)..u64::MAX,
                    flags: flags.first().map_or(7, |flags| number(flags) as u32),
                },
                ["cut", path, bytes] => Call::Change(Change::Resize {
                    inode: self.inode(path),
                    length: number(bytes),
                }),
                ["expose", path, bytes] => Call::Expose {
                    inode: self.inode(path),
                    length: number(bytes),
                },
                ["fail", path] => Call::FailedSync {
                    inode: self.inode(path),
                },
                ["syncfs"] => Call::SyncAll,
                ["unlink", path] => Call::Change(Change::Unlink {
                    entry: self.entry(path),
                    inode: self.inode(path),
                }),
                ["truncate", path, pages] => Call::Change(Change::Resize {
                    inode: self.inode(path),
                    length: number(pages) * PAGE as u64,
                }),
                [verb @ ("rename" | "exchange"), from, to] => Call::Change(Change::Rename {
                    from: self.entry(from),
                    to: self.entry(to),
                    inode: self.inode(from),
                    other: self.model.live.find(Path::new(to)).ok(),
                    is_exchange: verb == "exchange",
                }),
                ["wait", seconds] => {
                    self.now += Duration::from_secs(number(seconds));
                    self.model
                        .due(self.now)
                        .iter()
                        .for_each(|call| self.model.apply(call, self.now));
                    continue;
                }
                _ => panic!("unknown step {line}"),
            };
            self.model.apply(&call, self.now);
            self.model.collect(|_| false);
        }
    }

    fn states(&self) -> BTreeSet<String> {
        self.images().iter().map(show).collect()
    }

    /// Every contents that a power failure can leave of a file.
    fn contents(&self, path: &str) -> BTreeSet<Vec<u8>> {
        let read = |image: &Image| image.file(self.inode(path)).expect(path).read(0, usize::MAX);
        self.images().iter().map(read).collect()
    }

    fn images(&self) -> Vec<Image> {
        let mut states = vec![Vec::new()];
        for choices in self.model.choices() {
            let with = |state: &Vec<Deviation>| {
                choices
                    .iter()
                    .map(|choice| [&state[..], &[*choice]].concat())
                    .collect::<Vec<_>>()
            };
            states.extend(states.iter().flat_map(with).collect::<Vec<_>>());
        }
        states.iter().map(|state| self.model.image(state)).collect()
    }
}

/// Each file, with the first byte of each page.
fn show(image: &Image) -> String {
    let file = |(path, inode, _): (std::path::PathBuf, Inode, &Node)| {
        let bytes = image.file(inode).ok()?.read(0, usize::MAX);
        let letters: String = bytes
            .chunks(PAGE)
            .map(|page| char::from(page[0].max(b'0')))
            .collect();
        Some(format!("{}={letters}", path.display()))
    };
    Vec::from_iter(image.walk().into_iter().filter_map(file)).join(" ")
}

/// Checks the states, separated by `|`, that each script can leave on a disk that holds `f=o`.
fn check(rules: Rules, stories: &[(&str, &str)]) {
    for (script, expected) in stories {
        let story = Story::new(rules, &format!("create f; write f 0 o; syncfs; {script}"));
        let expected: BTreeSet<String> = expected.split('|').map(|state| state.trim().to_owned()).collect();
        assert_eq!(story.states(), expected, "{script}");
    }
}

#[test]
fn written_range_is_durable_after_a_wait_and_a_later_sync() {
    let commit = "create g; fsync g";
    check(
        Rules::Journaled,
        &[
            (&format!("write f 1 a; write-back f 0; {commit}"), "f=oa g="),
            (
                &format!("write f 1 a; write-back f 0 2; write-back f 0 1; {commit}"),
                "f=oa g=",
            ),
            (
                &format!("write f 1 a; write-back f 0 3; {commit}"),
                "f=o g= | f=oa g=",
            ),
            (
                &format!("write f 1 a; write-back f 0 5; {commit}"),
                "f=o g= | f=oa g=",
            ),
            (
                &format!("write f 0 a; write-back f 0; write f 1 b; {commit}"),
                "f=a g= | f=ab g=",
            ),
            ("write f 0 a; write-back f 0", "f=o | f=a"),
            // This sync flushes the device, but has nothing to commit.
            ("write f 0 ab; write-back f 0; fsync .", "f=a | f=ab"),
        ],
    );
    check(
        Rules::Posix,
        &[("write f 0 a; write-back f 0; fsync .", "f=o | f=a")],
    );
}

#[test]
fn names_persist_in_order_and_a_sync_commits_the_earlier_ones() {
    check(
        Rules::Journaled,
        &[
            ("rename f g; create f; write f 0 n; fsync f", "f=n g=o"),
            ("rename f g; create f", "f=o | g=o | f= g=o"),
            ("create t; write t 0 n; fsync t; rename t f", "f=o t=n | f=n"),
            ("create t; write t 0 n; rename t f; fsync .", "f= | f=n"),
            (
                "create t; write t 0 n; rename t g; write f 1 x; fdatasync f",
                "f=ox g= | f=ox g=n",
            ),
            ("create g; write f 0 n; fdatasync f", "f=n | f=n g="),
            ("create g; write f 0 n; fsync f", "f=n g="),
            (
                "create g; write g 0 n; fsync g; exchange f g",
                "f=o g=n | f=n g=o",
            ),
            (
                "mkdir d; create d/g; write d/g 0 n; fsync d/g; unlink f",
                "d/g=n f=o | d/g=n",
            ),
            ("truncate f 0; write f 0 n", "f=o | f= | f=n"),
            ("create g; write f 1 x", "f=o | f=o g= | f=ox g="),
        ],
    );
}

#[test]
fn appended_pages_survive_as_a_prefix_and_others_in_any_order() {
    check(
        Rules::Journaled,
        &[
            ("write f 1 ab", "f=o | f=oa | f=oab"),
            ("write f 0 ab", "f=o | f=a | f=ab | f=ob"),
            (
                "truncate f 3; fsync f; write f 1 ab",
                "f=o00 | f=oa0 | f=o0b | f=oab",
            ),
            (
                "write f 1 ab; write-back f 2",
                "f=o | f=o0 | f=oa | f=o00 | f=oa0 | f=o0b | f=oab",
            ),
            ("write f 1 ab; write-back f 1", "f=o | f=oa | f=oab"),
            ("write f 0 a; write f 0 b", "f=o | f=a | f=b"),
            (
                "write f 1 oo; fsync f; write f 0 abc",
                "f=ooo | f=aoo | f=obo | f=ooc | f=abo | f=aoc | f=obc | f=abc",
            ),
            ("write f 1 a; write f 2 b; slow-fsync f", "f=oa | f=oab"),
            ("write f 1 o; fsync f; write f 0 ab; msync f 1", "f=ob | f=ab"),
            ("write f 0 a; fail f; fsync f; wait 60", "f=o"),
            ("write f 1 a; fail f; write f 2 b; fsync f", "f=o0b"),
            ("create g; write g 0 n; write f 0 a; syncfs", "f=a g=n"),
        ],
    );
}

#[test]
fn an_overwrite_survives_without_the_journal() {
    check(
        Rules::Journaled,
        &[
            ("truncate f 2; write f 0 n", "f=o | f=n | f=o0 | f=n0"),
            ("write f 0 n; truncate f 0", "f=o | f=n | f="),
            ("rename f g; write g 0 n; fdatasync g", "f=n | g=n"),
        ],
    );
    let story = Story::new(Rules::Journaled, "create f; put f 0 old; fsync f; put f 0 longer");
    assert_eq!(
        story.contents("f"),
        ["old", "lon", "longer"].map(Vec::from).into()
    );
}

#[test]
fn a_commit_exposes_a_lost_append_to_the_last_block_as_zeros() {
    let mut story = Story::new(Rules::Journaled, "create f; put f 0 a; fsync f; put f 1 b");
    assert_eq!(story.contents("f"), ["a", "ab"].map(Vec::from).into());
    story.run("create g; fsync g");
    assert_eq!(story.contents("f"), ["a", "a\0", "ab"].map(Vec::from).into());
}

#[test]
fn partial_pages_leave_the_states_seen_on_ext4_and_xfs() {
    for (script, starts) in [
        ("put f 2 cd; expose f 3", "ab ab0 ab00 abc abcd"),
        ("put f 4096 x; msync f 0", "ab ab00"),
        ("cut f 1", "a a0 ab"),
        ("cut f 1; put f 4096 x; msync f 1", "a000 ab00"),
        ("cut f 1; cut f 2; create g; fsync g", "a0"),
        ("cut f 1; fsync f; put f 4096 x; msync f 1", "a000"),
    ] {
        let story = Story::new(
            Rules::Journaled,
            &format!("create f; put f 0 ab; fsync f; {script}"),
        );
        let start = |bytes: Vec<u8>| {
            String::from_iter(bytes.into_iter().take(4).map(|byte| char::from(byte.max(b'0'))))
        };
        let found = BTreeSet::from_iter(story.contents("f").into_iter().map(start));
        assert_eq!(Vec::from_iter(found).join(" "), starts, "{script}");
    }
}

#[test]
fn writes_tear_only_between_atomic_units() {
    let mut story = Story::new(Rules::Journaled, "create f; write f 0 oo; fsync f; write f 0 nn");
    for (unit, states) in [(512, 18), (2048, 6), (4096, 4), (8192, 2)] {
        story.model.atomic_write = (unit as i64).try_into().expect("valid");
        let contents = story.contents("f");
        assert_eq!(contents.len(), states, "{unit}");
        let mut units = contents.iter().flat_map(|bytes| bytes.chunks(unit));
        assert!(units.all(|bytes| bytes[0] == bytes[unit - 1]), "{unit}");
    }
    for unit in [-512, 0, 256, 1000, 1 << 17] {
        assert!(AtomicWrite::try_from(unit).is_err(), "{unit}");
    }
}

#[test]
fn can_leave_accepts_exactly_the_states_of_whole_pages() {
    let mut story = Story::new(
        Rules::Journaled,
        "create f; write f 0 o; fsync f; write f 0 n; write f 1 ab",
    );
    story.model.atomic_write = 4096.try_into().expect("valid");
    assert!(story.images().iter().all(|image| story.model.can_leave(image)));
    for script in [
        "fsync f",
        "write f 0 x",
        "write f 0 n; write f 2 b",
        "write f 0 o; create g",
    ] {
        let other = Story::new(Rules::Journaled, &format!("create f; {script}"));
        assert!(!story.model.can_leave(&other.model.live), "{script}");
    }
}

#[test]
fn spared_files_keep_their_data_and_names_while_others_lose_theirs() {
    let script = "create t; create old.wal; create f; syncfs; rename f g; mkdir d; create d/x; \
                  write t 0 n; rename t d/new.wal; unlink old.wal";
    let model = Story::new(Rules::Journaled, script).model;
    let mut left = model.image(&model.everything_lost());
    left.spare(&model.live, |path| {
        path.extension().is_some_and(|end| end == "wal")
    });
    assert_eq!(show(&left), "d/new.wal=n f=");
}

#[test]
fn the_kernel_commits_names_after_5_seconds_and_data_after_30() {
    check(
        Rules::Journaled,
        &[
            ("create g; write g 0 n; wait 4", "f=o | f=o g= | f=o g=n"),
            ("create g; write g 0 n; wait 29", "f=o g= | f=o g=n"),
            ("create g; write g 0 n; wait 30", "f=o g=n"),
        ],
    );
}

#[test]
fn under_the_posix_rules_only_its_directory_makes_a_name_durable() {
    check(
        Rules::Posix,
        &[
            ("create g; write g 0 n; fsync g", "f=o | f=o g=n"),
            ("create g; write g 0 n; fsync g; fsync .", "f=o g=n"),
            ("create g; unlink f", "f=o | f=o g= | g= | "),
            ("create g; truncate f 0; write f 0 n; fsync f", "f=n | f=n g="),
            ("mkdir d; create d/g; fsync d", "f=o | d/g= f=o"),
        ],
    );
}

#[test]
fn after_random_calls_nothing_lost_is_what_was_visible_and_a_synced_file_has_no_other_contents() {
    for seed in 0..200 {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let rules = if seed % 2 == 0 {
            Rules::Journaled
        } else {
            Rules::Posix
        };
        let mut story = Story::new(rules, "create a");
        for _ in 0..40 {
            let [name, other] = [(); 2].map(|()| ["a", "b", "c"][rng.random_range(0..3)]);
            let (page, letter) = (rng.random_range(0..3), char::from(rng.random_range(b'a'..=b'z')));
            let step = match rng.random_range(0..10) {
                _ if story.model.live.find(Path::new(name)).is_err() => format!("create {name}"),
                0 => format!("unlink {name}"),
                1 if name != other => format!("rename {name} {other}"),
                2 => format!("truncate {name} {page}"),
                3 => format!("fdatasync {name}"),
                4 => format!("wait {}", page * 10),
                5 => format!("fsync {name}"),
                _ => format!("write {name} {page} {letter}{letter}"),
            };
            story.run(&step);
            let model = &story.model;
            assert_eq!(show(&model.image(&[])), show(&model.live), "seed {seed}");
            if step.starts_with("fdatasync") {
                let inode = story.inode(name);
                assert_eq!(model.durable.file(inode), model.live.file(inode), "seed {seed}");
                assert!(model.changed_pages(inode).is_empty(), "seed {seed}");
            }
            if step.starts_with("fsync") && rules == Rules::Journaled {
                let left = model.torn_image(&mut rng);
                let inode = left.find(Path::new(name)).expect("its name is durable");
                assert_eq!(
                    left.file(inode),
                    model.live.file(story.inode(name)),
                    "seed {seed}"
                );
            }
        }
        story.run("syncfs");
        assert_eq!(story.model.choices(), Vec::<Vec<Deviation>>::new(), "seed {seed}");
        assert!(
            story.model.live.nodes.len() <= 4,
            "seed {seed}: deleted files are freed"
        );
    }
}

#[test]
fn a_torn_write_splits_only_an_overwritten_page_and_only_between_sectors() {
    let overwritten = Story::new(Rules::Journaled, "create f; write f 0 o; fsync f; write f 0 n");
    let appended = Story::new(Rules::Journaled, "create f; fsync f; write f 0 n");
    assert!(overwritten.model.can_tear() && !appended.model.can_tear());
    let survivors = |story: &Story| -> BTreeSet<usize> {
        let image = |seed| story.model.torn_image(&mut ChaCha8Rng::seed_from_u64(seed));
        let bytes = |seed| image(seed).file(story.inode("f")).expect("a file").read(0, PAGE);
        (0..400)
            .map(|seed| bytes(seed).iter().filter(|byte| **byte == b'n').count())
            .collect()
    };
    assert_eq!(
        survivors(&overwritten),
        (0..=8).map(|sectors| sectors * 512).collect()
    );
    assert_eq!(survivors(&appended), [0, PAGE].into());
}

#[test]
fn each_kind_of_loss_is_listed_with_its_path_and_size() {
    let setup = "create safe; create log; create a.tmp; create old; create failed; write failed 0 o; syncfs";
    let mut story = Story::new(Rules::Journaled, setup);
    story.run("write failed 0 n; fail failed; fsync failed; create id; write id 0 x; write log 0 ab");
    story.run("rename a.tmp a; unlink old");
    let losses = |state: &[Deviation]| -> Vec<(String, Loss, u64)> {
        let files = story
            .model
            .losses(&story.model.image(state), story.now)
            .into_iter();
        files
            .map(|file| (file.path.display().to_string(), file.loss, file.bytes))
            .collect()
    };
    let row = |path: &str, loss, bytes| (path.to_owned(), loss, bytes);
    let failed = row("failed", Loss::FailedSync, 4096);
    let all = [
        row("a", Loss::Rename("a.tmp".into()), 0),
        failed.clone(),
        row("id", Loss::File, 4096),
        row("log", Loss::Writes, 8192),
        row("old", Loss::Deletion, 0),
    ];
    assert_eq!(losses(&story.model.everything_lost()), all);
    let tail = Deviation::Tail {
        inode: story.inode("log"),
        page: 1,
    };
    assert_eq!(losses(&[tail]), [failed, row("log", Loss::Torn, 8192)]);
}

#[test]
fn flipped_bits_and_damage_are_both_visible_and_durable() {
    let mut story = Story::new(Rules::Journaled, "create f; write f 0 ab; fsync f");
    let (inode, before) = (story.inode("f"), story.model.live.digest());
    assert_eq!(story.model.flip(3, &mut ChaCha8Rng::seed_from_u64(9)).len(), 3);
    assert_ne!(story.model.live.digest(), before);
    story.model.damage(inode, |pages| pages.resize(5000));
    let left = story.model.image(&story.model.everything_lost());
    assert_eq!(left.digest(), story.model.live.digest());
    assert_eq!(left.file(inode).map(Pages::length), Ok(5000));
}

#[test]
fn an_image_replaces_a_directory_and_is_read_back_the_same() {
    let [from, to] = [(); 2].map(|()| tempfile::tempdir().expect("a folder"));
    let path = |name: &str| from.path().join(name);
    std::fs::create_dir(path("sub")).expect("writable");
    std::fs::write(path("sub/file"), "text").expect("writable");
    std::fs::hard_link(path("sub/file"), path("same")).expect("writable");
    std::os::unix::fs::symlink("nowhere", path("link")).expect("writable");
    let _socket = std::os::unix::net::UnixListener::bind(path("socket")).expect("a socket");
    std::fs::create_dir_all(to.path().join("gone/deep")).expect("writable");
    let image = Image::load(from.path(), &[]).expect("readable");
    image.save(to.path()).expect("writable");
    let copy = Image::load(to.path(), &[]).expect("readable");
    assert_eq!((copy.digest(), copy.walk().len()), (image.digest(), 5));
    assert_eq!(copy.find(Path::new("same")), copy.find(Path::new("sub/file")));
    assert_ne!(
        Image::load(to.path(), &["link"]).expect("readable").digest(),
        image.digest()
    );
}

#[test]
fn a_trace_stops_at_its_limit() {
    let mut trace = Trace::new(Model::new(Image::empty(0, 0), Rules::Journaled), 1000);
    trace.push(Call::SyncAll, Instant::now());
    assert!(trace.is_complete());
    trace.push(
        Call::Write {
            inode: 2,
            offset: 0,
            data: vec![0; 1000],
            is_mapped: false,
        },
        Instant::now(),
    );
    trace.push(Call::SyncAll, Instant::now());
    assert_eq!((trace.is_complete(), trace.describe().len()), (false, 1));
}
