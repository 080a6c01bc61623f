//! Proves that a suffix of a subhistory is not linearizable, whatever preceded it.
//!
//! The beam search uses this to prove a violation locally (see `Search::refute`). Once the location is known, this
//! costs a small fraction of a full search.

use super::Search;
use super::mask::{Mask, Narrow, Wide};
use crate::search::budget::{Exhausted, Meter};
use crate::search::problem::{Machine, Problem};

/// Tries to prove that the moments from `from` on are not linearizable, trying at most `tries` configurations per
/// completion. Returns the completion at which that is certain. `None` proves nothing.
///
/// # Errors
/// [`Exhausted`] if the meter ran out.
pub(crate) fn refute<M: Machine>(
    problem: &mut Problem<M>,
    from: usize,
    tries: usize,
    meter: &mut Meter<'_>,
) -> Result<Option<usize>, Exhausted> {
    let slots = problem.slots();
    match slots.1 {
        0..=64 if M::COMMON => with::<M, Narrow<1>>(problem, slots, from, tries, meter),
        65..=128 if M::COMMON => with::<M, Narrow<2>>(problem, slots, from, tries, meter),
        129..=256 if M::COMMON => with::<M, Narrow<4>>(problem, slots, from, tries, meter),
        _ => with::<M, Wide>(problem, slots, from, tries, meter),
    }
}

fn with<M: Machine, B: Mask>(
    problem: &mut Problem<M>,
    (slots, count): (Vec<u32>, usize),
    from: usize,
    tries: usize,
    meter: &mut Meter<'_>,
) -> Result<Option<usize>, Exhausted> {
    let end = problem.moments.len();
    let mut search = Search::<M, B>::new(problem, slots, count);
    search.refute(from, end, tries, 0, meter)
}
