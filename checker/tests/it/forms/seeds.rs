//! Runs the fuzz targets' assertions on every seed and on random mutations of it.

#[allow(unreachable_pub, reason = "public where it is a crate of its own")]
#[path = "../../../fuzz/src/lib.rs"]
mod asserted;

use std::path::PathBuf;
use std::{env, fs, panic};

use rand::rngs::ChaCha8Rng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

type Asserts = fn(&[u8]);

const TARGETS: [(&str, Asserts); 7] = [
    ("jsonl", asserted::jsonl),
    ("json", asserted::whole),
    ("edn", asserted::whole),
    ("jepsen_log", asserted::whole),
    ("records", asserted::whole),
    ("packed", asserted::whole),
    ("line", asserted::line),
];

fn seeds(target: &str) -> Vec<Vec<u8>> {
    let folder = PathBuf::from(env!("CARGO_MANIFEST_DIR"))
        .join("fuzz/seeds")
        .join(target);
    let entries = fs::read_dir(folder).expect("seeds of the target");
    let mut seeds: Vec<Vec<u8>> = entries
        .map(|entry| fs::read(entry.expect("a seed").path()).expect("a seed"))
        .collect();
    seeds.sort();
    assert!(seeds.len() >= 2, "{target} has {} seeds", seeds.len());
    seeds
}

#[test]
fn seeds_hold() {
    for (target, asserts) in TARGETS {
        for bytes in seeds(target) {
            asserts(&bytes);
            // Truncated input must not cause a panic either.
            for end in 0..bytes.len().min(400) {
                asserts(&bytes[..end]);
            }
        }
    }
}

/// Tokens that are significant to some reader.
const PIECES: &str = "\" ' , ; : # #_ #< > #: ^ [ ] { } ( \\ \\u \t \n \r - . e9 M 0 -1 0.5 1e300 é \u{feff} nil null \
                      18446744073709551615 9223372036854775807 :ok :info invoke nemesis 2026-01-01T00:00:00+";

fn mutate(bytes: &mut Vec<u8>, seeds: &[Vec<u8>], random: &mut ChaCha8Rng) {
    let at = random.random_range(0..=bytes.len());
    let end = bytes.len().min(at + random.random_range(0..4));
    let line = |text: &[u8], random: &mut ChaCha8Rng| {
        let lines: Vec<&[u8]> = text.split_inclusive(|&byte| byte == b'\n').collect();
        lines.choose(random).map(|line| line.to_vec()).unwrap_or_default()
    };
    let (range, new) = match random.random_range(0..5) {
        0 => (at..end, Vec::new()),
        1 => (at..end, vec![random.random()]),
        2 => {
            let start = bytes[..at]
                .iter()
                .rposition(|&byte| byte == b'\n')
                .map_or(0, |end| end + 1);
            (start..start, line(seeds.choose(random).expect("a seed"), random))
        }
        _ => {
            let pieces: Vec<&str> = PIECES.split(' ').collect();
            (
                at..end,
                pieces.choose(random).expect("a piece").as_bytes().to_vec(),
            )
        }
    };
    bytes.splice(range, new);
}

/// `CHECKER_CASES` makes the run longer, and `CHECKER_SEED` repeats one.
#[test]
fn changed_seeds_hold() {
    let setting = |name, default| env::var(name).map_or(default, |text| text.parse().expect("a number"));
    let seed: u64 = setting("CHECKER_SEED", 28);
    println!("seed {seed}");
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    for (target, asserts) in TARGETS {
        let seeds = seeds(target);
        for _ in 0..setting("CHECKER_CASES", 1000) {
            let mut bytes = seeds.choose(&mut random).expect("a seed").clone();
            for _ in 0..random.random_range(1..4) {
                mutate(&mut bytes, &seeds, &mut random);
            }
            let holds = panic::catch_unwind(|| asserts(&bytes)).is_ok();
            assert!(holds, "{target}: {}", bytes.escape_ascii());
        }
    }
}
