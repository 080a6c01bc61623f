//! Tests of the online checker on late, indeterminate and missing events.

use std::io::{self, Read};

use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use super::{expected, forgetful, plain, simulation, word};
use crate::check;
use crate::generate::seeds;
use crate::history::{Event, Header, History, Writer};
use crate::monitor::{Monitor, Status};
use crate::properties::{cases, each_is_common, first_seed, late};
use crate::read::ReadOptions;
use crate::verdict::CheckOptions;

/// Feeds a monitor batches of random size, with a look after each. Returns the verdict and whether a
/// violation was detected before the end.
fn check_in_batches(
    header: &Header,
    mut events: &[Event],
    options: &CheckOptions,
    seed: u64,
) -> (&'static str, bool) {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let mut monitor = Monitor::new(header, options).expect("a model");
    let mut violated = false;
    while !events.is_empty() && !violated {
        let (piece, rest) = events.split_at(random.random_range(1..=events.len().min(60)));
        for event in piece {
            violated = monitor.push(event).expect("an event") != Status::Fine;
        }
        violated = violated || monitor.look() != Status::Fine;
        assert!(!violated || monitor.fine_until().is_none());
        events = rest;
    }
    let verdict = monitor.finish().expect("judged").verdict;
    assert!(
        !violated || word(&verdict) == "illegal",
        "seed {seed}: noticed, and then not"
    );
    (word(&verdict), violated)
}

#[test]
fn what_comes_late_or_never_changes_nothing_for_the_monitor() {
    let (mut legal, mut illegal, mut early, mut unknown) = (0, 0, 0, 0);
    for (at, seed) in seeds(first_seed() ^ 0x1a7e, cases() / 5).enumerate() {
        let simulation = simulation(at, seed, 40 + at as u64 % 300);
        let (header, before): (_, Vec<Event>) = (simulation.header(), simulation.events().collect());
        let events = late(&before, seed);
        let whole = expected(&header, &events);
        assert!(
            whole == "legal" || expected(&header, &before) == "illegal",
            "seed {seed}: what comes late excuses, and accuses nobody"
        );
        let (found, violated) = check_in_batches(&header, &events, &plain(), seed);
        assert_eq!(found, whole, "seed {seed}, {simulation:?}");
        early += u64::from(violated);
        // A small window discards much, but any definite verdict must still be right.
        let (found, violated) = check_in_batches(&header, &events, &forgetful([64, 200, 600][at % 3]), seed);
        early += u64::from(violated);
        match found {
            "unknown" => unknown += 1,
            found => assert_eq!(found, whole, "seed {seed}, {simulation:?}"),
        }
        match whole {
            "legal" => legal += 1,
            _ => illegal += 1,
        }
    }
    println!("{legal} legal, {illegal} illegal, {early} of 2 each noticed early, {unknown} unknown");
    each_is_common(&[legal, illegal, early], legal + illegal, 6);
    each_is_common(&[legal + illegal - unknown], legal + illegal, 2);
}

/// A reader that returns chunks of random size.
struct Pieces<'a> {
    rest: &'a [u8],
    random: ChaCha8Rng,
}

impl Read for Pieces<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let most = self.rest.len().min(into.len());
        let count = if most == 0 {
            0
        } else {
            self.random.random_range(1..=most.min(5000))
        };
        let (piece, rest) = self.rest.split_at(count);
        into[..count].copy_from_slice(piece);
        self.rest = rest;
        Ok(count)
    }
}

/// A killed run leaves a history that can end anywhere, even in the middle of a line.
#[test]
fn a_truncated_stream_is_checked_up_to_its_end() {
    let (mut legal, mut illegal) = (0, 0);
    for (at, seed) in seeds(first_seed() ^ 0xc07, cases() / 10).enumerate() {
        let simulation = simulation(at, seed, 40 + at as u64 % 300);
        let mut writer = Writer::new(Vec::new(), &simulation.header()).expect("memory");
        let events: Vec<Event> = simulation.events().collect();
        for event in &late(&events, seed) {
            writer.write(event).expect("memory");
        }
        let lines = writer.into_inner().expect("memory");
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        // Keep the header, which names the model.
        let header = lines.iter().position(|&byte| byte == b'\n').expect("a line") + 1;
        let there = &lines[..random.random_range(header..=lines.len())];
        let whole = History::read(there, None, &ReadOptions::default()).expect("a history");
        let is_untested = crate::untested(&whole, &plain(), true).is_some();
        let whole = word(&check(&whole, &plain()).expect("judged").verdict);
        let expected = if whole == "legal" && is_untested {
            "unknown"
        } else {
            whole
        };
        let pieces = Pieces { rest: there, random };
        let found = Monitor::stream(pieces, None, |_| Ok(plain())).expect("judged");
        assert_eq!(
            word(&found.verdict),
            expected,
            "seed {seed}, {} bytes",
            there.len()
        );
        match whole {
            "legal" => legal += 1,
            _ => illegal += 1,
        }
    }
    each_is_common(&[legal, illegal], legal + illegal, 8);
}
