//! Tries every order of a few parts of a history of scans.
//!
//! The other parts can only help: a read may also find its state if one of them could have left it just before. What the
//! key held is then gone, so later reads need such help too.

use rustc_hash::FxHashSet;

use crate::history::NEVER;
use crate::model::scan::{KeyState, ScanHistory};
use crate::verdict::Evidence;

/// The state of a key that an outside part has overwritten.
const GONE: u32 = u32::MAX;

/// A read and its part.
pub(crate) type PartRead = (u32, KeyState);

/// The conditions under which a write from outside the searched parts can explain a read. The read must come after the
/// parts in `after`, which precede that write. It must come before the parts in `hiding`, which follow that write and
/// overwrite it. Both fields are bit masks of parts.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Help {
    after: u128,
    hiding: u128,
}

/// What a part needs and does. Sets of parts are bit masks, and keys are places in a list of states.
struct Move {
    after: u128,
    reads: Vec<(usize, KeyState, Vec<Help>)>,
    writes: Vec<(usize, u32)>,
}

pub(crate) fn reads_of(history: &ScanHistory, parts: &[u32]) -> Vec<PartRead> {
    parts
        .iter()
        .flat_map(|&part| history.reads(part).iter().map(move |&read| (part, read)))
        .collect()
}

/// Whether some order of `parts` explains `reads`. Returns `None` if `effort` runs out.
pub(crate) fn has_order(
    history: &ScanHistory,
    parts: &[u32],
    reads: &[PartRead],
    respects: Evidence,
    effort: &mut usize,
) -> Option<bool> {
    (parts.len() <= 128 && *effort > 0).then_some(())?;
    let mut keys: Vec<u32> = reads.iter().map(|(_, read)| read.key).collect();
    keys.sort_unstable();
    keys.dedup();
    let place = |access: &KeyState| keys.binary_search(&access.key).ok();
    let those = |test: &dyn Fn(u32) -> bool| {
        parts
            .iter()
            .rfold(0_u128, |set, &part| (set << 1) | u128::from(test(part)))
    };
    let read = |&(reader, read): &PartRead| {
        let mut outside = history.sources(read).to_vec();
        outside.retain(|&source| {
            !history.precedes(reader, source, respects)
                && !parts.contains(&source)
                && history.explains(source, read)
        });
        let hiding = |sources: &[u32]| {
            those(&|writer| {
                let precedes = |&source: &u32| history.precedes(source, writer, respects);
                history.writes(writer).iter().any(|write| write.key == read.key)
                    && sources.iter().rev().all(precedes)
            })
        };
        let mut helps = Vec::new();
        if history.part(reader).completed == NEVER {
            // The reader is an indeterminate cas. It never completes, so the filter above removed no source for
            // starting too late. A late source may still be unusable, because a part that reads the cas's write may
            // have to precede that source. So record for each source separately which parts precede it.
            helps.extend(outside.iter().map(|&source| Help {
                after: those(&|part| history.precedes(part, source, respects)),
                hiding: hiding(&[source]),
            }));
            helps.sort_unstable();
            helps.dedup();
        } else if !outside.is_empty() {
            helps.push(Help {
                after: 0,
                hiding: hiding(&outside),
            });
        }
        Some((place(&read)?, read, helps))
    };
    let moves = parts.iter().map(|&part| Move {
        after: those(&|other| history.precedes(other, part, respects)),
        reads: reads.iter().filter(|it| it.0 == part).filter_map(read).collect(),
        writes: history
            .writes(part)
            .iter()
            .filter_map(|it| Some((place(it)?, it.state)))
            .collect(),
    });
    let moves: Vec<Move> = moves.collect();
    let completed = those(&|part| history.part(part).completed != NEVER);
    let start: Vec<u32> = keys.iter().map(|&key| KeyState::missing(key).state).collect();
    let (mut stack, mut seen) = (vec![(0_u128, start)], FxHashSet::default());
    while let Some((done, states)) = stack.pop() {
        if completed & !done == 0 {
            return Some(true);
        }
        *effort = effort.checked_sub(1 + states.len() / 16)?;
        let is_there = |key: usize, read: KeyState| states[key] != GONE && read.accepts(states[key]);
        let finds = |(key, read, helps): &(usize, KeyState, Vec<Help>)| {
            is_there(*key, *read)
                || helps
                    .iter()
                    .any(|help| help.hiding & done == 0 && help.after & !done == 0)
        };
        let is_ready = |&at: &usize| {
            (done >> at) & 1 == 0 && moves[at].after & !done == 0 && moves[at].reads.iter().all(finds)
        };
        let ready: Vec<usize> = (0..moves.len()).rev().filter(is_ready).collect();
        // A part that changes nothing gains nothing by waiting.
        let helped = |at: usize| moves[at].reads.iter().filter(|it| !is_there(it.0, it.1));
        let reader = ready
            .iter()
            .find(|&&at| moves[at].writes.is_empty() && helped(at).all(|it| states[it.0] == GONE));
        for &at in reader.map_or(&ready[..], std::slice::from_ref) {
            let mut next = (done | (1 << at), states.clone());
            helped(at).for_each(|it| next.1[it.0] = GONE);
            moves[at]
                .writes
                .iter()
                .for_each(|&(key, state)| next.1[key] = state);
            if seen.insert(next.clone()) {
                stack.push(next);
            }
        }
    }
    Some(false)
}
