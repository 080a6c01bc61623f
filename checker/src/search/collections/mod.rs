//! Decision procedures for sets, queues and counters, tried before the general search.
//!
//! Each procedure sees only the intervals of the operations. If a process completes one operation and invokes the next
//! in the same instant (a tie), the two are ordered although their intervals overlap. A history with ties is therefore
//! tried twice. With intervals narrowed to keep that order, only a linearization is conclusive. With the original
//! intervals, a violation is conclusive.

mod counter;
mod queue;
mod remaining;
mod set;
mod timeline;

use super::budget::{Exhausted, Meter};
use crate::history::{Moments, OpId};
use crate::model::{Collection, Domain};
use crate::reference::replay;
use crate::sort::ColdSort;
use timeline::Timeline;

/// What a decision procedure found.
#[derive(Debug)]
pub(crate) enum Decision {
    Legal(Vec<OpId>),
    Illegal(Violation),
    /// A limit was reached. Holds the number of completed operations linearized.
    Exhausted(Exhausted, usize),
    /// The general search must decide.
    Undecided,
}

/// Operations that no order explains, even if all others are treated as indeterminate.
#[derive(Clone, Debug)]
pub(crate) struct Violation {
    pub(crate) operations: Vec<OpId>,
    /// The operations that have not yet been shown to be necessary. If all of them turn out to be necessary, the
    /// violation is minimal.
    pub(crate) doubtful: Vec<OpId>,
}

impl Violation {
    /// A violation that may not need all of its operations.
    fn among(operations: impl IntoIterator<Item = OpId>) -> Violation {
        let mut violation = Violation::minimal(operations);
        violation.doubtful.clone_from(&violation.operations);
        violation
    }

    fn minimal(operations: impl IntoIterator<Item = OpId>) -> Violation {
        let mut operations: Vec<OpId> = operations.into_iter().collect();
        operations.cold_sort();
        operations.dedup();
        Violation {
            operations,
            doubtful: Vec::new(),
        }
    }
}

/// Which answers the caller can use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Goal {
    Linearization,
    Verdict,
}

/// Decides the moments of a set, queue or counter. The caller replays a linearization before it reports one.
pub(crate) fn decide<D: Domain>(domain: &D, moments: &Moments<'_>, meter: &mut Meter<'_>) -> Decision {
    let Some(collection) = domain.collection() else {
        return Decision::Undecided;
    };
    let init = domain.init_value();
    let elements = init.items();
    let mut solve = |timeline: &Timeline<'_>, goal| match collection {
        Collection::Set => set::decide(timeline, elements),
        Collection::Counter => counter::decide(timeline, init.as_int().unwrap_or(0), goal, meter),
        Collection::Fifo | Collection::Bag => queue::decide(timeline, elements, collection, meter),
    };
    let timeline = Timeline::of(moments, elements.len());
    let Some(narrowed) = timeline.narrowed(moments) else {
        return solve(&timeline, Goal::Verdict);
    };
    if let decision @ (Decision::Legal(_) | Decision::Exhausted(..)) = solve(&narrowed, Goal::Linearization) {
        return decision;
    }
    match solve(&timeline, Goal::Verdict) {
        Decision::Legal(order) if replay(domain, moments, &order).is_err() => Decision::Undecided,
        // The procedure ignored the ties. With them, fewer operations may suffice, so do not claim minimality.
        Decision::Illegal(violation) => Decision::Illegal(Violation::among(violation.operations)),
        decision => decision,
    }
}

/// Sorts operations by linearization point. The sort is stable.
fn by_points<P: Ord + Copy>(mut points: Vec<(P, OpId)>) -> Vec<OpId> {
    points.sort_by_key(|&(point, _)| point);
    points.into_iter().map(|(_, op)| op).collect()
}
