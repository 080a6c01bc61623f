//! The operations of a subhistory as intervals.

use crate::history::{History, Moments, NEVER, OpId, Operation, Outcome};
use crate::model::Role;

/// The interval in which an operation took effect. An indeterminate one may take effect at any time after it began.
///
/// All invocations and completions have distinct times. Linearization point `t` lies just after the one with time `t`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Interval {
    pub(super) op: OpId,
    pub(super) role: Role,
    pub(super) invoked: u32,
    /// [`NEVER`] if the operation is indeterminate.
    pub(super) completed: u32,
}

impl Interval {
    pub(super) fn is_required(&self) -> bool {
        self.completed != NEVER
    }
}

/// Every operation that did not fail, by invocation.
#[derive(Debug)]
pub(super) struct Timeline<'h> {
    pub(super) history: &'h History,
    pub(super) intervals: Vec<Interval>,
}

impl<'h> Timeline<'h> {
    /// The timeline of a subhistory. Reserves time 0, and two more times for each of the `initial` elements.
    pub(super) fn of(moments: &Moments<'h>, initial: usize) -> Timeline<'h> {
        let history = moments.history();
        let roles = Role::all(history);
        let start = 2 * initial as u32 + 1;
        let mut intervals = Vec::with_capacity(moments.operations());
        for operation in moments.invoked().map(|op| history.operation(op)) {
            let record = operation.record();
            let completed = match record.outcome {
                Outcome::Fail => continue,
                Outcome::Ok if moments.has_completed(operation) => start + record.completed,
                Outcome::Ok | Outcome::Info => NEVER,
            };
            intervals.push(Interval {
                op: operation.id(),
                role: roles[usize::from(record.f)],
                invoked: start + record.invoked,
                completed,
            });
        }
        Timeline { history, intervals }
    }

    pub(super) fn operation(&self, interval: &Interval) -> Operation<'h> {
        self.history.operation(interval.op)
    }

    /// The operations that must take effect.
    pub(super) fn required(&self) -> impl Iterator<Item = OpId> {
        let required = self.intervals.iter().filter(|interval| interval.is_required());
        required.map(|interval| interval.op)
    }

    /// The same operations, with intervals narrowed so that tied operations no longer overlap. `None` if there is no
    /// tie. Within an instant, the events of ties keep their order in the file. Other invocations go before them, and
    /// other completions after them.
    pub(super) fn narrowed(&self, moments: &Moments<'_>) -> Option<Timeline<'h>> {
        if !moments.has_ties() {
            return None;
        }
        let mut intervals = self.intervals.clone();
        intervals.sort_by_key(|interval| interval.op);
        let required = |op| {
            let at = intervals.binary_search_by_key(&op, |interval| interval.op).ok()?;
            intervals[at].is_required().then_some(at)
        };
        // Marks the events that are part of a tie. Interval `i` has its invocation at `2 i` and its completion at
        // `2 i + 1`.
        let mut tied = vec![false; 2 * intervals.len()];
        for (at, interval) in intervals.iter().enumerate() {
            if let Some(before) = moments.after(interval.op, required) {
                (tied[2 * at], tied[2 * before + 1]) = (true, true);
            }
        }
        if !tied.contains(&true) {
            return None;
        }
        let times = intervals
            .iter()
            .flat_map(|interval| [interval.invoked, interval.completed]);
        let mut ends: Vec<(u32, u32)> = times.zip(0..).filter(|&(time, _)| time != NEVER).collect();
        ends.sort_unstable();
        let ops: Vec<OpId> = intervals.iter().map(|interval| interval.op).collect();
        let event = |end: u32| {
            let margin = self.history.operation(ops[end as usize / 2]).margin();
            match end % 2 {
                0 => (margin.invoked_at, margin.invoked_index),
                _ => (margin.completed_at, margin.completed_index),
            }
        };
        for instant in ends.chunk_by(|one, other| event(one.1).0 == event(other.1).0) {
            if !instant.iter().any(|&(_, end)| tied[end as usize]) {
                continue;
            }
            let mut order: Vec<u32> = instant.iter().map(|&(_, end)| end).collect();
            order.sort_by_key(|&end| (if tied[end as usize] { 1 } else { end % 2 * 2 }, event(end).1));
            for (end, &(time, _)) in order.into_iter().zip(instant) {
                let interval = &mut intervals[end as usize / 2];
                match end % 2 {
                    0 => interval.invoked = time,
                    _ => interval.completed = time,
                }
            }
        }
        intervals.sort_by_key(|interval| interval.invoked);
        Some(Timeline {
            history: self.history,
            intervals,
        })
    }
}
