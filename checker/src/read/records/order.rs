//! Puts the invocations and completions of records in order: by time, then by process, then as that process ran them.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use rayon::prelude::*;
use rustc_hash::FxHashMap;

use super::entry::{Actor, Entry};
use crate::history::{EventKind, History, ProcessId};
use crate::read::stamp::Stamp;

/// Fewer operations than this are sorted on one thread.
const WORTH_THREADS: usize = 1 << 14;

/// Operations, each an invocation and its completion, with the order of their invocations.
pub(super) struct Operations<'a> {
    all: &'a [[Entry; 2]],
    order: Vec<u32>,
    has_sessions: bool,
}

fn known_end([call, end]: &[Entry; 2]) -> Stamp {
    if end.kind == EventKind::Info {
        call.time
    } else {
        end.time
    }
}

impl<'a> Operations<'a> {
    /// Orders the operations. If those of one process overlap, the ids must mean something else, such as connections.
    /// Each operation then gets its own process, and `history` a note.
    pub(super) fn new(all: &'a mut [[Entry; 2]], history: &mut History) -> Operations<'a> {
        let mut calls = Vec::with_capacity(all.len());
        let mut last = None;
        let mut has_unnamed = false;
        for (operation, at) in all.iter().zip(0..) {
            calls.push((operation[0].time, at));
            last = last.max(Some(known_end(operation)));
            has_unnamed |= operation[0].actor == Actor::Unnamed;
        }
        let order = by_invocation(all, calls);
        if let Some([one, other]) = end_before_next_calls(all, &order, last.unwrap_or_default()) {
            let why = format!("the operations on lines {one} and {other} overlap but have the same process");
            history.notes.push(format!("{why}; processes are ignored"));
            history.lacks_sessions = Some(why);
        } else if has_unnamed {
            let mut calls = order.iter().map(|&at| all[at as usize][0]);
            let unnamed = calls.find(|call| call.actor == Actor::Unnamed);
            history.lacks_sessions =
                unnamed.map(|it| format!("the operation on line {} has no process", it.line));
        }
        let has_sessions = history.lacks_sessions.is_none();
        if !has_sessions {
            give_own_processes(all, &order);
        }
        Operations {
            all,
            order,
            has_sessions,
        }
    }

    /// All events, in no particular order.
    pub(super) fn entries(&self) -> &[Entry] {
        self.all.as_flattened()
    }

    /// All events in order. The invocations are in order already, so only the open operations are sorted.
    pub(super) fn events(&self) -> impl Iterator<Item = &'a Entry> {
        let rank =
            |entry: &Entry, place: usize| (entry.time, self.has_sessions.then(|| entry.owner()), place);
        let operation = |place: usize| Some(&self.all[*self.order.get(place)? as usize]);
        let mut open = BinaryHeap::new();
        let mut next = 0;
        std::iter::from_fn(move || match operation(next) {
            Some([call, end]) if open.peek().is_none_or(|Reverse(first)| rank(call, next) < *first) => {
                open.push(Reverse(rank(end, next)));
                next += 1;
                Some(call)
            }
            _ => {
                let Reverse((.., place)) = open.pop()?;
                operation(place).map(|[_, end]| end)
            }
        })
    }
}

/// Sorts `calls`, the times and places of the invocations, and returns the places.
fn by_invocation(all: &[[Entry; 2]], mut calls: Vec<(Stamp, u32)>) -> Vec<u32> {
    let tie = |at: u32| (all[at as usize][0].owner(), known_end(&all[at as usize]), at);
    let compare = |one: &(Stamp, u32), other: &(Stamp, u32)| {
        one.0.cmp(&other.0).then_with(|| tie(one.1).cmp(&tie(other.1)))
    };
    if calls.len() < WORTH_THREADS {
        calls.sort_unstable_by(compare);
    } else {
        calls.par_sort_unstable_by(compare);
    }
    let mut order = Vec::with_capacity(calls.len());
    order.extend(calls.iter().map(|&(_, at)| at));
    order
}

/// The return time of an indeterminate operation may lie far beyond the history, or after its client's next call. Moves
/// it back to that call or, if there is none, to `last`, the end of the history. Returns the lines of the first two operations
/// of a client that still overlap.
fn end_before_next_calls(all: &mut [[Entry; 2]], order: &[u32], last: Stamp) -> Option<[u32; 2]> {
    let mut next_calls = FxHashMap::default();
    let mut overlap = None;
    for &at in order.iter().rev() {
        let [call, end] = &mut all[at as usize];
        let next = next_calls.insert(call.owner(), (call.time, call.line));
        let next = next.filter(|_| call.actor != Actor::Unnamed);
        if end.kind == EventKind::Info {
            end.time = end.time.min(next.map_or(last, |(time, _)| time));
        }
        if let Some((_, line)) = next.filter(|&(time, _)| call.actor == Actor::Client && time < end.time) {
            overlap = Some([call.line, line]);
        }
    }
    overlap
}

fn give_own_processes(all: &mut [[Entry; 2]], order: &[u32]) {
    let mut number = 0;
    for &at in order {
        let operation = &mut all[at as usize];
        if operation[0].actor == Actor::Nemesis {
            continue;
        }
        for entry in operation {
            entry.actor = Actor::Client;
            entry.process = ProcessId(number);
        }
        number += 1;
    }
}
