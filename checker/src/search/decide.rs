//! Decides one subhistory, trying the cheapest method first. Every linearization found is replayed.

use rustc_hash::FxHashSet;

use super::budget::{Exhausted, Meter};
use super::collections::{self, Decision, Violation};
use super::compile::Compile;
use super::dfs::order::order;
use super::dfs::{self, Answer};
use super::fast_path::FastPath;
use super::fast_path::locality::{Copies, LocalOps};
use super::precheck::{self, texts};
use super::problem::{Blocks, CallId, Machine, Moment, Packed, Problem};
use super::{progress, unique_values};
use crate::history::{History, Moments, OpId};
use crate::model::ModelFailure;
use crate::reference::{must_count, replay};
use crate::verdict::Stand;

/// Buffers of the fast path, reused from one subhistory to the next.
#[derive(Debug, Default)]
pub(crate) struct Room {
    copies: Copies,
    fast_path: FastPath,
}

/// A linearization, if the fast path finds one. `None` proves nothing.
pub(crate) fn try_fast_path<D: Compile>(
    domain: &D,
    moments: &Moments<'_>,
    room: &mut Room,
) -> Option<Vec<OpId>> {
    let local = LocalOps::of(moments, &mut room.copies);
    let order = domain.fast_path(&local, &mut room.fast_path)?;
    let order: Vec<OpId> = order.into_iter().map(|nth| local.op(nth)).collect();
    let replayed = replay(domain, moments, &order);
    assert_eq!(replayed, Ok(()), "the fast path's order must replay");
    Some(order)
}

/// The result of searching one subhistory.
pub(crate) enum Finding {
    Legal(Vec<OpId>),
    Illegal(Lead),
    Exhausted(Exhausted, Stand),
    /// The model panicked.
    Failed(ModelFailure),
}

/// The starting point for explaining a violation.
pub(crate) enum Lead {
    /// The completion of this operation cannot be explained.
    Stuck(OpId),
    /// The decision procedure of a collection found these operations.
    Violation(Violation),
}

pub(crate) fn search_one<D: Compile>(
    history: &History,
    domain: &D,
    moments: &Moments<'_>,
    room: &mut Room,
    meter: &mut Meter<'_>,
) -> Finding {
    meter.advise(progress::advice(domain));
    match collections::decide(domain, moments, meter) {
        Decision::Legal(order) => {
            let replayed = replay(domain, moments, &order);
            assert_eq!(replayed, Ok(()), "a collection's order must replay");
            return Finding::Legal(order);
        }
        Decision::Illegal(violation) => return Finding::Illegal(Lead::Violation(violation)),
        Decision::Exhausted(limit, explained) => {
            let of = moments
                .invoked()
                .filter(|&op| must_count(domain, moments, op))
                .count();
            let stand = Stand {
                key: None,
                explained: explained.min(of),
                of,
            };
            return Finding::Exhausted(limit, stand);
        }
        Decision::Undecided => {}
    }
    // Most histories are valid, and the fast path finds their linearization.
    if let Some(order) = try_fast_path(domain, moments, room) {
        return Finding::Legal(order);
    }
    if let Some(stuck) = early_violation(history, domain, moments, meter) {
        return Finding::Illegal(Lead::Stuck(stuck));
    }
    let mut problem = domain.compile(history, moments);
    let first_completed = |problem: &Problem<D::Compiled<'_>>| {
        let completed = problem.moments.iter().find_map(|moment| match moment.moment() {
            Moment::Completed(call) => Some(problem.call(call).op),
            Moment::Invoked(_) => None,
        });
        completed.expect("without a completion everything is legal")
    };
    match unique_values::decide(&problem) {
        Blocks::Legal(calls) => {
            let order: Vec<OpId> = calls.into_iter().map(|call| problem.call(call).op).collect();
            let replayed = replay(domain, moments, &order);
            assert_eq!(replayed, Ok(()), "the order of blocks must replay");
            return Finding::Legal(order);
        }
        // The first completion is only a starting point. The explanation will locate the violation.
        Blocks::Illegal => return Finding::Illegal(Lead::Stuck(first_completed(&problem))),
        Blocks::NotApplicable => {}
    }
    let found = |problem: &mut Problem<D::Compiled<'_>>, steps: &[dfs::Step]| {
        let order = order(problem, steps);
        let replayed = replay(domain, moments, &order);
        assert_eq!(replayed, Ok(()), "the engine's own order must replay");
        Finding::Legal(order)
    };
    // Many of the remaining histories are valid too, so try a short search first.
    if let Some(steps) = dfs::search_briefly(&mut problem, meter) {
        return found(&mut problem, &steps);
    }
    if let Some(found) = texts::find(domain, moments) {
        let ops = found.operations.into_iter();
        let last = ops.max_by_key(|op| history.operation(*op).record().completed);
        return Finding::Illegal(Lead::Stuck(last.expect("a contradiction has operations")));
    }
    if let Some(witness) = precheck::find(&problem) {
        let witness: FxHashSet<OpId> = witness.into_iter().map(|call| problem.call(call).op).collect();
        let alone = Moments::some(history, moments.packed(), &witness);
        // Confirm the contradiction by searching only its operations, which is cheap. Report just the last of them,
        // since the explanation finds the rest again.
        if is_illegal(history, domain, &alone, meter) == Some(true) {
            let last = witness
                .into_iter()
                .max_by_key(|op| history.operation(*op).record().completed);
            return Finding::Illegal(Lead::Stuck(last.expect("a contradiction has operations")));
        }
    }
    match dfs::search_and_sweep(&mut problem, meter) {
        Answer::Legal(steps) => found(&mut problem, &steps),
        Answer::Illegal { furthest } => Finding::Illegal(Lead::Stuck(completed_at(&problem, furthest))),
        Answer::Exhausted { limit, furthest } => Finding::Exhausted(limit, stand(&problem, furthest)),
    }
}

fn completed_at<M: Machine>(problem: &Problem<M>, at: usize) -> OpId {
    match problem.moments[at].moment() {
        Moment::Completed(call) => problem.call(call).op,
        Moment::Invoked(_) => unreachable!("only a completion can fail to be explained"),
    }
}

/// The length of the first prefix that is searched on its own, in moments.
const SHORTEST_PREFIX: usize = 1024;
/// Each prefix is this many times as long as the one before, and the whole subhistory at least as many times the last.
const PREFIX_GROWTH: usize = 8;
/// The moves that the search of a prefix may make for each of its moments.
const MOVES_PER_PREFIX_MOMENT: u64 = 32;

/// The operation at which a short prefix of a long subhistory of registers is not linearizable. A broken system usually
/// shows that early, and the rest then need not be compiled. `None` proves nothing.
fn early_violation<D: Compile>(
    history: &History,
    domain: &D,
    moments: &Moments<'_>,
    meter: &Meter<'_>,
) -> Option<OpId> {
    let mut length = SHORTEST_PREFIX;
    while <D::Compiled<'_> as Machine>::COMMON && length * PREFIX_GROWTH <= moments.len() {
        let packed = &moments.packed()[..length];
        let complete: FxHashSet<OpId> = Moments::all(history, packed).completed().collect();
        let mut problem = domain.compile(history, &Moments::some(history, packed, &complete));
        // Distinct values are decided in one pass over the whole.
        if unique_values::decide(&problem) != Blocks::NotApplicable {
            return None;
        }
        match dfs::search(
            &mut problem,
            &mut meter.aside(MOVES_PER_PREFIX_MOMENT * length as u64),
        ) {
            Answer::Legal(_) => length *= PREFIX_GROWTH,
            Answer::Illegal { furthest } => return Some(completed_at(&problem, furthest)),
            Answer::Exhausted { .. } => return None,
        }
    }
    None
}

/// The progress of a search whose furthest position in the moments was `furthest`.
fn stand<M: Machine>(problem: &Problem<M>, furthest: usize) -> Stand {
    let completed = |moments: &[Packed]| {
        let moments = moments.iter().map(|packed| packed.moment());
        moments
            .filter(|moment| matches!(moment, Moment::Completed(_)))
            .count()
    };
    Stand {
        key: None,
        explained: completed(&problem.moments[..furthest]),
        of: completed(&problem.moments),
    }
}

/// The number of moments whose compilation takes as long as one move of a search.
pub(crate) const MOMENTS_PER_MOVE: u64 = 4;
/// The same for the decision procedure of a collection.
const COLLECTION_MOMENTS_PER_MOVE: u64 = 12;

/// Whether the moments are not linearizable, or `None` if the budget ran out.
pub(crate) fn is_illegal<D: Compile>(
    history: &History,
    domain: &D,
    moments: &Moments<'_>,
    meter: &mut Meter<'_>,
) -> Option<bool> {
    if domain.collection().is_some() {
        if !meter.prepare(moments.len() as u64 / COLLECTION_MOMENTS_PER_MOVE) {
            return None;
        }
        match collections::decide(domain, moments, meter) {
            Decision::Legal(_) => return Some(false),
            Decision::Illegal(_) => return Some(true),
            Decision::Exhausted(..) => return None,
            Decision::Undecided => {}
        }
    }
    let found = way_through(history, domain, moments, meter, |_, _| ());
    found.map(|found| found.is_none())
}

/// A linearization of the moments, `Some(None)` if there is none, or `None` if the budget ran out.
pub(crate) fn explanation<D: Compile>(
    history: &History,
    domain: &D,
    moments: &Moments<'_>,
    meter: &mut Meter<'_>,
) -> Option<Option<Vec<OpId>>> {
    way_through(history, domain, moments, meter, |problem, way| match way {
        Way::Blocks(calls) => calls.iter().map(|&call| problem.call(call).op).collect(),
        Way::Steps(steps) => order(problem, &steps),
    })
}

/// A linearization in the representation of the search that found it.
enum Way {
    Blocks(Vec<CallId>),
    Steps(Vec<dfs::Step>),
}

fn way_through<'h, D: Compile, T>(
    history: &'h History,
    domain: &'h D,
    moments: &Moments<'h>,
    meter: &mut Meter<'_>,
    finish: impl FnOnce(&mut Problem<D::Compiled<'h>>, Way) -> T,
) -> Option<Option<T>> {
    if !meter.prepare(moments.packed().len() as u64 / MOMENTS_PER_MOVE) {
        return None;
    }
    let mut problem = domain.compile(history, moments);
    match unique_values::decide(&problem) {
        Blocks::Legal(calls) => return Some(Some(finish(&mut problem, Way::Blocks(calls)))),
        Blocks::Illegal => return Some(None),
        Blocks::NotApplicable => {}
    }
    match dfs::search(&mut problem, meter) {
        Answer::Legal(steps) => Some(Some(finish(&mut problem, Way::Steps(steps)))),
        Answer::Illegal { .. } => Some(None),
        Answer::Exhausted { .. } => None,
    }
}
