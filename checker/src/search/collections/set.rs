//! Decides a grow-only set in log-linear time. Elements may be added more than once.
//!
//! The results of the reads must form a chain under inclusion, which fixes the order of the reads and, for each add,
//! the read that it must follow. Every operation then takes the earliest point that this order allows.

use super::timeline::{Interval, Timeline};
use super::{Decision, Violation, by_points};
use crate::history::{NEVER, OpId, Value};
use crate::model::{Numbering, Role, returned, slot};

struct Read {
    interval: Interval,
    /// The distinct elements returned.
    elements: Vec<u32>,
}

struct Set {
    /// The number of initial elements. They are numbered first, from 0.
    initial: u32,
    /// The adds in invocation order, each with its element.
    adds: Vec<(Interval, u32)>,
    /// By element, when its first add was invoked: 0 for initial elements, [`NEVER`] if there is none.
    requested: Vec<u32>,
    reads: Vec<Read>,
}

pub(super) fn decide(timeline: &Timeline<'_>, init: &[Value]) -> Decision {
    let mut set = Set::of(timeline, init);
    set.reads.sort_by_key(|read| read.interval.completed);
    // Single reads are checked first. A pair found after that is minimal, since neither operation is a violation alone.
    let violation = match set.impossible_read() {
        Some(read) => Violation::minimal([read]),
        None => match set.missed_element().map_or_else(|| set.linearize(), Err) {
            Ok(order) => return Decision::Legal(order),
            Err(pair) => Violation::minimal(pair),
        },
    };
    Decision::Illegal(violation)
}

impl Set {
    fn of(timeline: &Timeline<'_>, init: &[Value]) -> Set {
        let mut numbering = Numbering::new(timeline.history, timeline.intervals.len());
        for element in init {
            numbering.value(element);
        }
        let initial = numbering.count();
        let (mut adds, mut reads) = (Vec::new(), Vec::new());
        // Used to drop duplicates within a read: for each element, the last read that returned it, counted from 1.
        let mut marks: Vec<u32> = Vec::new();
        for &interval in &timeline.intervals {
            let operation = timeline.operation(&interval);
            if interval.role == Role::Insert {
                adds.push((interval, numbering.word(operation.record().input)));
            } else if interval.is_required() {
                let mark = reads.len() as u32 + 1;
                let mut elements: Vec<u32> = returned(operation)
                    .iter()
                    .map(|one| numbering.value(one))
                    .collect();
                elements.retain(|&element| std::mem::replace(slot(&mut marks, element), mark) != mark);
                reads.push(Read { interval, elements });
            }
        }
        let mut requested = vec![NEVER; numbering.count()];
        requested[..initial].fill(0);
        for &(add, element) in &adds {
            requested[element as usize] = add.invoked.min(requested[element as usize]);
        }
        Set {
            initial: initial as u32,
            adds,
            requested,
            reads,
        }
    }

    /// Finds a read that lacks an initial element, or that returned an element before any add of it was invoked.
    fn impossible_read(&self) -> Option<OpId> {
        let impossible = |read: &&Read| {
            let initial = read.elements.iter().filter(|&&element| element < self.initial);
            let early = |&element: &u32| self.requested[element as usize] > read.interval.completed;
            initial.count() < self.initial as usize || read.elements.iter().any(early)
        };
        self.reads.iter().find(impossible).map(|read| read.interval.op)
    }

    /// An add or read that shows an element to be present, and a later read without it.
    fn missed_element(&self) -> Option<[OpId; 2]> {
        let mut present = vec![(NEVER, OpId(0)); self.requested.len()];
        let mut show = |interval: &Interval, element: u32| {
            let since = &mut present[element as usize];
            *since = (interval.completed, interval.op).min(*since);
        };
        self.adds.iter().for_each(|(add, element)| show(add, *element));
        for read in &self.reads {
            read.elements
                .iter()
                .for_each(|&element| show(&read.interval, element));
        }
        let mut times: Vec<u32> = present.iter().map(|&(since, _)| since).collect();
        times.sort_unstable();
        let read = self.reads.iter().find(|read| {
            let is_due = |since: u32| since < read.interval.invoked;
            let due = read
                .elements
                .iter()
                .filter(|&&element| is_due(present[element as usize].0));
            due.count() < times.partition_point(|&since| is_due(since))
        })?;
        for &element in &read.elements {
            present[element as usize].0 = NEVER;
        }
        let (_, shown_by) = present.into_iter().min()?;
        Some([shown_by, read.interval.op])
    }

    /// A linearization, or else two reads that contradict each other, or a read and an add that it should have seen.
    fn linearize(&mut self) -> Result<Vec<OpId>, [OpId; 2]> {
        self.reads
            .sort_by_key(|read| (read.elements.len(), read.interval.invoked));
        // `levels` holds, for each element, the number of reads that precede its first appearance, or `unseen`.
        let unseen = self.reads.len() as u32;
        let mut levels = vec![unseen; self.requested.len()];
        // Entry `n` is the earliest time by which the first `n` reads can have taken effect, and the read that forces
        // it.
        let mut earliest = vec![(0, OpId(0))];
        let mut points = Vec::with_capacity(self.adds.len() + self.reads.len());
        for (level, read) in self.reads.iter().enumerate() {
            let (mut time, mut known) = (read.interval.invoked, 0);
            for &element in &read.elements {
                known += usize::from(levels[element as usize] != unseen);
                levels[element as usize] = levels[element as usize].min(level as u32);
                time = time.max(self.requested[element as usize]);
            }
            if let Some(smaller) = self.reads[..level]
                .last()
                .filter(|last| known < last.elements.len())
            {
                return Err([smaller.interval.op, read.interval.op]);
            }
            earliest.push(match earliest[level] {
                before if before.0 >= time => before,
                _ => (time, read.interval.op),
            });
            points.push(((earliest[level + 1].0, 2 * level as u32 + 1), read.interval.op));
        }
        for &(add, element) in &self.adds {
            let level = if element < self.initial {
                0
            } else {
                levels[element as usize]
            };
            let (time, read) = earliest[level as usize];
            if add.completed < time {
                return Err([add.op, read]);
            }
            let is_seen = level != unseen && add.invoked == self.requested[element as usize];
            if add.is_required() || is_seen {
                points.push(((time.max(add.invoked), 2 * level), add.op));
            }
        }
        Ok(by_points(points))
    }
}
