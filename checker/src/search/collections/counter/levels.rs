//! Groups the reads of a growing counter by value into levels, and lists the adds that are open at each level.

use std::ops::Range;

use super::operations::Counter;

/// The reads of one value.
pub(super) struct Level {
    /// The range in [`Levels::reads`].
    pub(super) reads: Range<usize>,
    /// The last invocation of a read of at most this value. The value includes every add that completed before then.
    pub(super) earliest: u32,
    /// The first completion of a read of at least this value. The value includes no add that was invoked after then.
    pub(super) latest: u32,
    /// The part of the value that open and indeterminate adds must make up.
    pub(super) slack: i64,
    /// The least slack of this and all later levels.
    pub(super) room: i64,
    open: Range<usize>,
}

/// Stands in for an add's index in the previous level if the add was not open there.
pub(super) const NEW: u8 = u8::MAX;

pub(super) struct Levels {
    /// The levels, sorted by value.
    pub(super) all: Vec<Level>,
    /// The indexes of the reads, sorted by value.
    pub(super) reads: Vec<u32>,
    /// The average time from one read to the next.
    pub(super) read_interval: f32,
    open: Vec<(u32, u8)>,
}

impl Levels {
    /// `None` if there is no read, or a level has more open adds than a `u128` has bits.
    pub(super) fn of(counter: &Counter) -> Option<Levels> {
        let (adds, order) = (&counter.adds.all, counter.read_order());
        let read = |&at: &u32| &counter.reads.all[at as usize];
        let mut all: Vec<Level> = Vec::new();
        let (mut completed, mut sum, mut earliest) = (counter.adds.by_completion().peekable(), 0, 0);
        for same in order.chunk_by(|one, other| read(one).value == read(other).value) {
            earliest = same.iter().map(|at| read(at).invoked).fold(earliest, u32::max);
            while let Some(add) = completed.next_if(|add| add.completed < earliest) {
                sum += add.value;
            }
            let (first, slack) = (
                all.last().map_or(0, |level| level.reads.end),
                read(&same[0]).value - sum,
            );
            all.push(Level {
                reads: first..first + same.len(),
                earliest,
                latest: same.iter().map(|at| read(at).completed).min()?,
                slack,
                room: slack,
                open: 0..0,
            });
        }
        for at in (1..all.len()).rev() {
            all[at - 1].latest = all[at - 1].latest.min(all[at].latest);
            all[at - 1].room = all[at - 1].room.min(all[at].room);
        }
        let (mut open, mut previous): (Vec<(u32, u8)>, Range<usize>) = (Vec::new(), 0..0);
        let mut invoked = adds.iter().zip(0..).filter(|(add, _)| add.value != 0).peekable();
        for level in &mut all {
            let start = open.len();
            for (place, at) in previous.enumerate() {
                if adds[open[at].0 as usize].completed > level.earliest {
                    open.push((open[at].0, place as u8));
                }
            }
            while let Some((add, at)) = invoked.next_if(|(add, _)| add.invoked < level.latest) {
                open.extend((add.completed > level.earliest).then_some((at, NEW)));
            }
            if open.len() - start > u128::BITS as usize {
                return None;
            }
            open[start..].sort_by_key(|&(at, _)| adds[at as usize].completed);
            level.open = start..open.len();
            previous = level.open.clone();
        }
        let span = counter.reads.all.last()?.completed - counter.reads.all.first()?.invoked;
        Some(Levels {
            all,
            read_interval: span as f32 / order.len() as f32,
            reads: order,
            open,
        })
    }

    /// The nonzero adds that may come before or after a level's reads, in completion order. Each is (index of the
    /// add, index in the previous level's list).
    pub(super) fn open(&self, level: &Level) -> &[(u32, u8)] {
        &self.open[level.open.clone()]
    }
}
