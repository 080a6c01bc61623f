//! Delays or drops a history's completions, as a slower client would.

use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};
use rustc_hash::FxHashMap;

use crate::history::{Event, EventKind, Nanos, Process, ProcessId};

/// The probability that a completion is delayed, dropped or made indeterminate.
const OTHERWISE: f64 = 0.08;
/// The maximum delay of a completion, in events.
const LATEST: usize = 150;
/// The factor by which times are scaled, to leave room for delayed completions between two instants.
const APART: u64 = 1000;

/// Delays some completions of a history in Ordeal's format, or makes them indeterminate. A valid history stays
/// valid, because intervals only widen and no indeterminate operation becomes required.
pub(crate) fn late(events: &[Event], seed: u64) -> Vec<Event> {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    // A process cannot invoke an operation while its completion is delayed, so its later operations move to a new
    // process.
    let mut others: FxHashMap<ProcessId, ProcessId> = FxHashMap::default();
    let mut waiting: Vec<(usize, Event)> = Vec::new();
    let mut all: Vec<Event> = Vec::with_capacity(events.len());
    let release = |all: &mut Vec<Event>, waiting: &mut Vec<(usize, Event)>, now: usize| {
        for (_, mut event) in waiting.extract_if(.., |(due, _)| *due <= now) {
            event.time = Nanos(all.last().map_or(0, |last| last.time.0 + 1));
            all.push(event);
        }
    };
    for (at, event) in events.iter().enumerate() {
        if at > 0 && events[at - 1].time != event.time {
            release(&mut all, &mut waiting, at);
        }
        let mut event = event.clone();
        event.time = Nanos(event.time.0 * APART);
        if let Process::Client(process) = event.process {
            event.process = Process::Client(*others.get(&process).unwrap_or(&process));
            if event.kind != EventKind::Invoke && random.random_bool(OTHERWISE) {
                others.insert(process, ProcessId(1 << 40 | at as u64));
                match random.random_range(0..4) {
                    0 => continue,
                    1 => event.kind = EventKind::Info,
                    _ => {
                        waiting.push((at + random.random_range(1..LATEST), event));
                        continue;
                    }
                }
            }
        }
        all.push(event);
    }
    release(&mut all, &mut waiting, usize::MAX);
    for (index, event) in all.iter_mut().enumerate() {
        event.index = index as u64;
    }
    all
}
